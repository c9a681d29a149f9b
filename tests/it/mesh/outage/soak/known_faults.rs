//! The product's known faults, and what the soak leaves out because of them. A fix removes its row.

use tests::fleet::{HQ, HUB, METERED, SHOP, SMALL, STANDBY, STRAY};

pub(super) const EVERYWHERE: &[usize] = &[HQ, STANDBY, HUB, SHOP, SMALL, METERED, STRAY];

/// An action, and the sites at which it is switched off.
const SWITCHED_OFF: &[(&str, &[usize])] = &[];

pub(super) fn excluded_sites(action: &str) -> &'static [usize] {
    SWITCHED_OFF.iter().find(|row| row.0 == action).map_or(&[], |row| row.1)
}
