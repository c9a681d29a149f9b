//! A budget for large answers that wait in memory until their client reads them. State: the bytes of each party.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;

use crate::workers::places::Party;

/// Answers up to this size are not counted.
pub(super) const SMALL: u64 = 64 << 10;

/// Unread bytes from which further large answers are refused: for one party, and in all.
const EACH_PARTY: u64 = 64 << 20;
const IN_ALL: u64 = 256 << 20;

/// The unread bytes of each party that has any.
#[derive(Clone, Debug, Default)]
pub(super) struct UnreadAnswers(Arc<Mutex<HashMap<Party, u64>>>);

/// One answer's part of the budget, returned when dropped.
#[derive(Debug)]
pub(super) struct UnreadShare {
    budget: UnreadAnswers,
    party: Party,
    bytes: u64,
}

impl UnreadAnswers {
    /// `None` when the budget is used up. A party that has read everything always gets its next answer.
    pub(super) fn take(&self, party: Party, bytes: u64) -> Option<UnreadShare> {
        let mut unread = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if unread.get(&party).is_some_and(|own| *own >= EACH_PARTY || unread.values().sum::<u64>() >= IN_ALL) {
            return None;
        }
        *unread.entry(party).or_default() += bytes;
        Some(UnreadShare { budget: self.clone(), party, bytes })
    }
}

impl UnreadShare {
    /// Ties the share to the bytes, which the connection holds longer than their body.
    pub(super) fn tie(self, bytes: Bytes) -> Bytes {
        struct Counted {
            bytes: Bytes,
            _share: UnreadShare,
        }
        impl AsRef<[u8]> for Counted {
            fn as_ref(&self) -> &[u8] {
                &self.bytes
            }
        }
        Bytes::from_owner(Counted { bytes, _share: self })
    }
}

impl Drop for UnreadShare {
    fn drop(&mut self) {
        let mut unread = self.budget.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(left @ 1..) = unread.remove(&self.party).map(|own| own - self.bytes) {
            unread.insert(self.party, left);
        }
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt as _;

    use super::*;
    use crate::http::body::Body;

    #[tokio::test]
    async fn a_party_that_does_not_read_waits_and_others_do_not() {
        let budget = UnreadAnswers::default();
        let take = |user| budget.take(Party::User(user), EACH_PARTY / 2);
        let _first = take(1).unwrap();
        let in_connection = Body::full("answer").counted(take(1).unwrap()).frame().await;
        assert!(take(1).is_none() && take(2).is_some());
        drop(in_connection);
        assert!(take(1).is_some());
        let _crowd: Vec<_> = (2..10).map(|user| take(user).unwrap()).collect();
        assert!(take(1).is_none() && take(10).is_some());
    }
}
