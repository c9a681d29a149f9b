//! The node's budget for the growth of HTTP/2 windows. State: the bytes in use, and the number of their holders.

use std::sync::Arc;

use base::cost::Mutex;

/// The growth of all connections together.
pub(super) const BUDGET: u32 = 64 << 20;

/// The budget of all listeners. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct WindowBudget(Arc<Mutex<Usage>>);

#[derive(Debug, Default)]
struct Usage {
    bytes: u32,
    shares: u32,
}

/// One connection's part of the budget, returned when dropped.
#[derive(Debug)]
pub(super) struct WindowShare {
    budget: WindowBudget,
    bytes: u32,
}

impl WindowBudget {
    /// Opens an empty share.
    pub(super) fn share(&self) -> WindowShare {
        self.0.lock().shares += 1;
        WindowShare { budget: self.clone(), bytes: 0 }
    }

    #[cfg(test)]
    pub(super) fn used(&self) -> u32 {
        self.0.lock().bytes
    }
}

impl WindowShare {
    pub(super) const fn bytes(&self) -> u32 {
        self.bytes
    }

    /// Takes as much of `wanted` as is free, up to an equal part. Earlier connections thus make room for later ones.
    pub(super) fn resize(&mut self, wanted: u32) {
        let mut usage = self.budget.0.lock();
        let of_others = usage.bytes - self.bytes;
        self.bytes = wanted.min(BUDGET / usage.shares).min(BUDGET - of_others);
        usage.bytes = of_others + self.bytes;
    }
}

impl Drop for WindowShare {
    fn drop(&mut self) {
        let mut usage = self.budget.0.lock();
        usage.bytes -= self.bytes;
        usage.shares -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_stay_within_the_budget_and_become_equal() {
        let budget = WindowBudget::default();
        let mut first = budget.share();
        first.resize(u32::MAX);
        let mut second = budget.share();
        second.resize(u32::MAX);
        assert_eq!((first.bytes(), second.bytes()), (BUDGET, 0));
        first.resize(u32::MAX);
        second.resize(u32::MAX);
        assert_eq!((first.bytes(), second.bytes()), (BUDGET / 2, BUDGET / 2));
        drop(first);
        assert_eq!(budget.used(), BUDGET / 2);
        second.resize(u32::MAX);
        assert_eq!(second.bytes(), BUDGET);
    }
}
