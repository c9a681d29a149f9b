//! An estimate of the time from the clocks of peers, for a site whose own clock is behind.
//!
//! To limit the gain from lying, the estimate is the earliest time that both the authorities and a majority of the
//! responding peers support. There is no estimate unless an authority or three sites respond.

use crate::Timestamp;

/// The number of responses needed before a majority counts.
pub const QUORUM: usize = 3;

/// The time that a site reports from its own clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeClaim {
    /// The reported time, adjusted to the moment at which all claims are compared.
    pub moment: Timestamp,
    /// Whether the site is an authority, which could revoke a site anyway.
    pub authority: bool,
}

/// Returns the time that can be trusted, or `None` if too few sites responded.
#[must_use]
pub fn agreed(said: &[TimeClaim]) -> Option<Timestamp> {
    let by_authorities = said.iter().filter(|one| one.authority).map(|one| one.moment).min();
    let mut moments: Vec<Timestamp> = said.iter().map(|one| one.moment).collect();
    moments.sort_unstable();
    // The lower median.
    let middle = moments.len().saturating_sub(1) / 2;
    let by_most = moments.get(middle).copied().filter(|_| moments.len() >= QUORUM);
    match (by_authorities, by_most) {
        (Some(one), Some(other)) => Some(one.min(other)),
        (one, other) => one.or(other),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NOW: u64 = 1_000_000;

    fn said(moment: u64, authority: bool) -> TimeClaim {
        TimeClaim { moment: Timestamp(moment), authority }
    }

    #[test]
    fn one_authority_is_enough_and_one_or_two_others_are_not() {
        assert_eq!(agreed(&[]), None);
        assert_eq!(agreed(&[said(NOW, true)]), Some(Timestamp(NOW)));
        assert_eq!(agreed(&[said(NOW, false), said(NOW, false)]), None);
        assert_eq!(agreed(&[said(NOW, false), said(NOW + 1, false), said(NOW + 2, false)]), Some(Timestamp(NOW + 1)));
        assert_eq!(agreed(&[said(9 * NOW, false), said(NOW, true)]), Some(Timestamp(NOW)));
    }

    #[test]
    fn an_authority_whose_clock_is_ahead_leads_nobody_astray_who_hears_others() {
        assert_eq!(agreed(&[said(9 * NOW, true), said(NOW, true)]), Some(Timestamp(NOW)));
        assert_eq!(agreed(&[said(9 * NOW, true), said(NOW, false), said(NOW, false)]), Some(Timestamp(NOW)));
    }

    proptest! {
        /// A minority cannot move a site's time beyond what the others report.
        #[test]
        fn a_minority_takes_nobody_ahead(
            honest in prop::collection::vec((NOW..NOW + 100, any::<bool>()), 2..8),
            liars in prop::collection::vec((any::<u64>(), any::<bool>()), 0..8),
        ) {
            let liars = &liars[..liars.len().min(honest.len() - 1)];
            let all: Vec<TimeClaim> = honest.iter().chain(liars).map(|(moment, authority)| said(*moment, *authority)).collect();
            if let Some(moment) = agreed(&all).filter(|_| all.len() >= QUORUM) {
                prop_assert!(moment < Timestamp(NOW + 100));
            }
        }

        /// No set of liars can move the time beyond that of an honest authority.
        #[test]
        fn one_honest_authority_holds_everybody_back(liars in prop::collection::vec((any::<u64>(), any::<bool>()), 0..8)) {
            let liars = liars.iter().map(|(moment, authority)| said(*moment, *authority));
            let all: Vec<TimeClaim> = std::iter::once(said(NOW, true)).chain(liars).collect();
            prop_assert!(agreed(&all).is_some_and(|moment| moment <= Timestamp(NOW)));
        }
    }
}
