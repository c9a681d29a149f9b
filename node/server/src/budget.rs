//! A budget for large bodies in memory: unread responses, or collected requests. State: the bytes of each party.

use std::collections::HashMap;
use std::sync::Arc;

use base::cost::Mutex;
use base::workers::slots::Tenant;
use bytes::Bytes;

/// Bodies up to this size are not counted.
pub(super) const SMALL: u64 = 64 << 10;

/// Bytes from which further large bodies are refused: for one party, and in all.
const EACH_PARTY: u64 = 64 << 20;
const IN_ALL: u64 = 256 << 20;

/// The bytes of each party that has any.
#[derive(Clone, Debug, Default)]
pub struct MemoryBudget(Arc<Mutex<HashMap<Tenant, u64>>>);

/// One body's part of the budget, returned when dropped.
#[derive(Debug)]
pub struct MemoryShare {
    budget: MemoryBudget,
    tenant: Tenant,
    bytes: u64,
}

impl MemoryBudget {
    /// Takes a share; `None` when the budget is used up. The same amount again is reserved for parties that hold
    /// nothing.
    pub fn take(&self, tenant: Tenant, bytes: u64) -> Option<MemoryShare> {
        let mut held = self.0.lock();
        let own = held.get(&tenant).copied().unwrap_or_default();
        if own >= EACH_PARTY || held.values().sum::<u64>() >= if own == 0 { 2 * IN_ALL } else { IN_ALL } {
            return None;
        }
        *held.entry(tenant).or_default() += bytes;
        Some(MemoryShare { budget: self.clone(), tenant, bytes })
    }
}

impl MemoryShare {
    /// Ties the share to the bytes, which can outlive their request.
    pub(super) fn tie(self, bytes: Bytes) -> Bytes {
        struct Counted {
            bytes: Bytes,
            _share: MemoryShare,
        }
        impl AsRef<[u8]> for Counted {
            fn as_ref(&self) -> &[u8] {
                &self.bytes
            }
        }
        Bytes::from_owner(Counted { bytes, _share: self })
    }
}

impl Drop for MemoryShare {
    fn drop(&mut self) {
        let mut held = self.budget.0.lock();
        if let Some(left @ 1..) = held.remove(&self.tenant).map(|own| own - self.bytes) {
            held.insert(self.tenant, left);
        }
    }
}

#[cfg(test)]
mod tests {

    use http_body_util::BodyExt as _;

    use super::*;
    use crate::body::Body;

    #[tokio::test]
    async fn a_party_that_does_not_read_waits_and_others_do_not() {
        let budget = MemoryBudget::default();
        let take = |user| budget.take(Tenant::User(user), EACH_PARTY / 2);
        let _first = take(1).unwrap();
        let in_connection = Body::full("answer").counted(take(1).unwrap()).frame().await;
        assert!(take(1).is_none() && take(2).is_some());
        drop(in_connection);
        assert!(take(1).is_some());
        let _crowd: Vec<_> = (2..10).map(|user| take(user).unwrap()).collect();
        assert!(take(1).is_none() && take(10).is_some());
        assert_eq!((10..100).filter_map(take).collect::<Vec<_>>().len(), 7, "new parties have a bound too");
    }
}
