//! State of which a node has exactly one, and which code without a handle of that node must reach: the counters of its
//! sockets, and its log.
//!
//! In the program this is a plain static. The tests in virtual time run several nodes in one process, and each of those
//! gets a value of its own.

#[cfg(any(test, feature = "testing"))]
mod simulated;

use std::ops::Deref;
use std::sync::LazyLock;

#[cfg(any(test, feature = "testing"))]
pub use simulated::enter;

/// A static value of the node's process.
#[derive(Debug)]
pub struct ProcessLocal<T: 'static> {
    value: LazyLock<T>,
    #[cfg(any(test, feature = "testing"))]
    simulated: simulated::Values<T>,
}

impl<T> ProcessLocal<T> {
    /// A value that `initial` makes at its first use.
    pub const fn new(initial: fn() -> T) -> Self {
        Self {
            value: LazyLock::new(initial),
            #[cfg(any(test, feature = "testing"))]
            simulated: simulated::Values::new(initial),
        }
    }
}

impl<T> Deref for ProcessLocal<T> {
    type Target = T;

    fn deref(&self) -> &T {
        #[cfg(any(test, feature = "testing"))]
        if let Some(value) = self.simulated.current() {
            return value;
        }
        &self.value
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    #[test]
    fn simulated_processes_do_not_share_a_value() {
        static COUNT: ProcessLocal<AtomicU32> = ProcessLocal::new(AtomicU32::default);
        assert_eq!(COUNT.fetch_add(1, Ordering::Relaxed), 0);
        for (process, before) in [(1, 0), (2, 0), (1, 1)] {
            enter(process);
            assert_eq!(COUNT.fetch_add(1, Ordering::Relaxed), before);
        }
    }
}
