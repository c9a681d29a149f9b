//! Safeguards against compromised neighbours. Tests disable each one to show its purpose.

/// One safeguard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Guard {
    /// Slots are reserved by kind, and of each kind for peers this site chose.
    Shares,
    /// Inbound slots go by lottery, not by arrival order.
    Lots,
    /// Isolated peers are accepted as leaves.
    Alone,
    /// Every second candidate is drawn from the roster, not from those that peers named.
    Roster,
}

/// The enabled safeguards: all of them, except in tests.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Guards {
    left_out: &'static [Guard],
}

impl Guards {
    pub(super) fn has(self, guard: Guard) -> bool {
        !self.left_out.contains(&guard)
    }

    #[cfg(test)]
    pub(super) const fn without(left_out: &'static [Guard]) -> Self {
        Self { left_out }
    }
}
