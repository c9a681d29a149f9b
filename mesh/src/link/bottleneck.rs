//! The bottleneck of a QUIC sender: its path, or its busy machine. The receiver sees the same rate from both. Pure.

/// The late rounds in a row that prove a busy machine. Every machine stalls now and then.
const LATE_ROUNDS: u32 = 3;

/// The factor on the rate from which a round is part of the slow start, in which even a thin path is idle.
const GROWTH: f64 = 1.2;

/// The factor by which a round must exceed the rate of a full path to disprove it.
const DISPROOF: u64 = 2;

/// The rates of a sender that its machine holds back, in bytes per second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeldBack {
    /// The rate that it reaches.
    pub rate: u64,
    /// The rate at which its path was last full, if it ever was.
    pub path_rate: Option<u64>,
}

/// The limit of one round trip.
#[derive(Clone, Copy, Debug)]
pub(super) enum Limit {
    /// The path queued or dropped packets.
    Path,
    /// The sender woke late, and the path was idle.
    Machine,
    /// The sender kept up, and the path was idle.
    Window,
}

/// The evidence of the rounds in which a sender had data.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Bottleneck {
    late_rounds: u32,
    rate: u64,
    path_rate: Option<u64>,
}

impl Bottleneck {
    /// Records a round, with the best recent delivery rate.
    pub(super) fn add(&mut self, limit: Limit, rate: u64) {
        let is_growing = rate as f64 > GROWTH * self.rate as f64;
        self.rate = rate;
        self.path_rate = match limit {
            Limit::Path => Some(rate),
            Limit::Machine | Limit::Window => self.path_rate.filter(|known| rate / DISPROOF <= *known),
        };
        self.late_rounds = match limit {
            Limit::Machine if !is_growing => self.late_rounds.saturating_add(1),
            Limit::Machine | Limit::Path | Limit::Window => 0,
        };
    }

    pub(super) fn held_back(&self) -> Option<HeldBack> {
        (self.late_rounds >= LATE_ROUNDS).then_some(HeldBack { rate: self.rate, path_rate: self.path_rate })
    }
}
