//! Sites that sent invalid data. They are asked last, and never left out: leaving one out would turn its content into a 404.
//!
//! A bad piece counts only against that site's copy of that blob, since disks rot. A breach of the protocol counts against
//! the site.

use std::collections::BTreeMap;
use std::time::Duration;

use base::cost::Mutex;
use protocol::Digest;
use protocol::identity::NodeKey;

const SUSPECTED_FOR: Duration = Duration::from_secs(600);

/// Most entries of one site. Beyond that the site itself is suspected.
const MAX_COPIES: usize = 64;

/// The monotonic time until which a site (`None`) or its copy of a blob is suspected. The roster bounds the sites.
#[derive(Debug, Default)]
pub(super) struct Suspects(Mutex<BTreeMap<(NodeKey, Option<Digest>), Duration>>);

impl Suspects {
    /// Suspects a site's copy of a blob, or with `None` the site. Returns whether that is new.
    pub(super) fn add(&self, site: NodeKey, blob: Option<Digest>, now: Duration) -> bool {
        let mut all = self.0.lock();
        all.retain(|_, until| *until > now);
        let blob = blob.filter(|_| all.keys().filter(|(known, _)| *known == site).count() < MAX_COPIES);
        all.insert((site, blob), now + SUSPECTED_FOR).is_none()
    }

    pub(super) fn has(&self, site: NodeKey, blob: Digest, now: Duration) -> bool {
        let all = self.0.lock();
        [None, Some(blob)].iter().any(|blob| all.get(&(site, *blob)).is_some_and(|until| *until > now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bad_copy_says_nothing_of_other_blobs_unless_there_are_many() {
        let (suspects, site, now) = (Suspects::default(), NodeKey([1; 32]), Duration::ZERO);
        let blob = |n: usize| Digest::sha256(&n.to_be_bytes());
        assert!(suspects.add(site, Some(blob(0)), now) && !suspects.add(site, Some(blob(0)), now));
        assert!(suspects.has(site, blob(0), now) && !suspects.has(site, blob(0), SUSPECTED_FOR));
        assert!(!suspects.has(site, blob(1), now) && !suspects.has(NodeKey([2; 32]), blob(0), now));
        (1..=MAX_COPIES).for_each(|n| assert!(suspects.add(site, Some(blob(n)), now)));
        assert!(suspects.has(site, blob(999), now));
    }
}
