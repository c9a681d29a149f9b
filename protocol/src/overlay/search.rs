//! A walk that visits each site of the roster once, in an order others cannot predict. [`Search`] owns the position.

use std::time::Duration;

use crate::identity::NodeKey;
use crate::rng::SeededRandom;
use crate::roster::Roster;

/// The delay before repeating a walk that left slots unfilled. It doubles up to [`MOST_GAP`].
const FIRST_GAP: Duration = Duration::from_secs(30);
const MOST_GAP: Duration = Duration::from_secs(5 * 60);

/// The walk.
#[derive(Debug)]
pub(super) struct Search {
    count: usize,
    at: usize,
    step: usize,
    left: usize,
    again: Duration,
    gap: Duration,
    /// Whether a walk has come to its end since the roster changed.
    pub(super) is_through: bool,
}

impl Search {
    pub(super) const fn new() -> Self {
        Self { count: 0, at: 0, step: 1, left: 0, again: Duration::ZERO, gap: FIRST_GAP, is_through: false }
    }

    /// Resets the walk after a roster change.
    pub(super) const fn reset(&mut self) {
        *self = Self::new();
    }

    /// Starts a walk if the delay since the last one has passed.
    pub(super) fn wake(&mut self, now: Duration, roster: &dyn Roster, draw: &mut SeededRandom) {
        if self.left > 0 || now < self.again {
            return;
        }
        self.count = roster.count();
        self.left = self.count;
        self.at = draw.below(self.count);
        self.step = 1;
        // A step coprime to the count reaches every site, and most steps are coprime.
        for _ in 0..16 {
            let step = 1 + draw.below(self.count);
            if divisor(step, self.count) == 1 {
                self.step = step;
                break;
            }
        }
    }

    /// The next site; `None` at the end.
    pub(super) fn next(&mut self, now: Duration, roster: &dyn Roster) -> Option<NodeKey> {
        self.left = self.left.checked_sub(1)?;
        if self.left == 0 {
            self.is_through = true;
            self.again = now + self.gap;
            self.gap = (self.gap * 2).min(MOST_GAP);
        }
        let number = self.at;
        self.at = (self.at + self.step) % self.count.max(1);
        roster.nth(number)
    }
}

const fn divisor(mut a: usize, mut b: usize) -> usize {
    while b != 0 {
        (a, b) = (b, a % b);
    }
    a
}
