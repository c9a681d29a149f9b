//! The row `distant`: pulls, pushes and commands across a long round trip, each beside a peer or a control.

use super::Rig;
use super::sheet::Case;
use crate::report::Bar;

mod busy;
pub(super) mod commands;
pub(super) mod pull;
pub(super) mod push;

/// The round trip of the emulated lines, in milliseconds.
const ROUND_TRIP: u64 = 100;

/// The most rounds, because the slower side of one takes up to half a minute.
const MAX_ROUNDS: usize = 3;

/// A figure of a subject and of its control, with the bar of their ratio.
struct Comparison<T> {
    /// The name and the setting of the subject, and then those of the control.
    sides: [(&'static str, T); 2],
    /// The name of the figure, such as `rate`.
    figure: &'static str,
    unit: &'static str,
    bar: Bar,
}

impl<T: Copy> Comparison<T> {
    /// Measures both sides in turns, and reports their ratio and their figures.
    fn run(&self, rig: &Rig<'_>, case: &Case<'_>, mut measure: impl FnMut(T) -> f64) {
        let mut rounds = Vec::new();
        for round in 0..rig.plan.rounds.min(MAX_ROUNDS) {
            let mut values = [0.0; 2];
            for side in [round % 2, (round + 1) % 2] {
                values[side] = measure(self.sides[side].1);
            }
            rounds.push(values);
        }
        let [(subject, _), (control, _)] = self.sides;
        let ratios = rounds.iter().map(|[subject, control]| subject / control);
        case.rounds(&format!("{} of {subject} / that of {control}", self.figure), Some(self.bar), ratios);
        for (side, (name, _)) in self.sides.iter().enumerate() {
            case.rounds(&format!("{}, {name}", self.unit), None, rounds.iter().map(|values| values[side]));
        }
    }
}
