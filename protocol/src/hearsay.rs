//! What time it is, by what other sites say: for a site whose own clock is behind. Pure; holds no state.
//!
//! Who lies about the time should gain as little as possible. So the least is believed that both the authorities and
//! most of those that answer agree to, and nothing at all when neither an authority nor three sites answer.

use crate::Timestamp;

/// So many have to answer before most of them are worth more than one.
pub const QUORUM: usize = 3;

/// What a site says the time is, by a clock of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeClaim {
    /// The time, as of the moment at which all are compared.
    pub moment: Timestamp,
    /// Whether it is an authority, whose word can end a site anyway.
    pub authority: bool,
}

/// The time that can be believed; `None` when too few answer.
#[must_use]
pub fn agreed(said: &[TimeClaim]) -> Option<Timestamp> {
    let by_authorities = said.iter().filter(|one| one.authority).map(|one| one.moment).min();
    let mut moments: Vec<Timestamp> = said.iter().map(|one| one.moment).collect();
    moments.sort_unstable();
    // The lower of two in the middle.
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
        /// Fewer than half can't take a site further than the others would.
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

        /// Nor can anybody, whoever they are, go beyond an authority that says the truth.
        #[test]
        fn one_honest_authority_holds_everybody_back(liars in prop::collection::vec((any::<u64>(), any::<bool>()), 0..8)) {
            let liars = liars.iter().map(|(moment, authority)| said(*moment, *authority));
            let all: Vec<TimeClaim> = std::iter::once(said(NOW, true)).chain(liars).collect();
            prop_assert!(agreed(&all).is_some_and(|moment| moment <= Timestamp(NOW)));
        }
    }
}
