//! The state of the simulation. Only the thread whose turn it is uses it, so its lock never waits.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use crate::MachineId;
use crate::network::Network;
use crate::process::Processes;
use crate::scheduler::{Inheritance, Threads};

static WORLD: OnceLock<Mutex<World>> = OnceLock::new();

pub(crate) struct World {
    pub(crate) now: Duration,
    pub(crate) time_limit: Duration,
    /// The seconds by which the calendar clocks of some machines are ahead.
    pub(crate) clock_errors: BTreeMap<MachineId, i64>,
    pub(crate) threads: Threads,
    pub(crate) processes: Processes,
    pub(crate) network: Network,
    /// The randomness that programs ask for.
    pub(crate) entropy: Random,
    pub(crate) trace: blake3::Hasher,
    pub(crate) inherit: fn() -> Inheritance,
}

pub(crate) fn create(seed: u64, time_limit: Duration, inherit: fn() -> Inheritance) {
    let world = World {
        now: Duration::ZERO,
        time_limit,
        clock_errors: BTreeMap::new(),
        threads: Threads::new(Random::new(seed, "threads")),
        processes: Processes::new(),
        network: Network::new(Random::new(seed, "network")),
        entropy: Random::new(seed, "entropy"),
        trace: blake3::Hasher::new(),
        inherit,
    };
    assert!(WORLD.set(Mutex::new(world)).is_ok(), "a process has only one simulation");
}

/// Locks the world. While it is held, call no function that this crate replaces.
pub(crate) fn world() -> MutexGuard<'static, World> {
    WORLD.get().expect("the simulation has started").lock().unwrap_or_else(PoisonError::into_inner)
}

/// A stream of random bytes. Each purpose has its own, so that one more draw for it changes no other.
pub(crate) struct Random(blake3::OutputReader);

impl Random {
    fn new(seed: u64, purpose: &str) -> Self {
        Self(blake3::Hasher::new().update(&seed.to_le_bytes()).update(purpose.as_bytes()).finalize_xof())
    }

    pub(crate) fn fill(&mut self, bytes: &mut [u8]) {
        self.0.fill(bytes);
    }

    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        let mut bytes = [0; 8];
        self.fill(&mut bytes);
        u64::from_le_bytes(bytes) % bound
    }
}
