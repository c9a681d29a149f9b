//! Tracks pinned blobs that were reported to pushers as existing. Such a response writes nothing, because a delete
//! retains bytes for as long as it may be relied on. Only an urgent garbage collection needs to know about it.
//!
//! State: one entry per digest and repository, until a manifest that references the blob arrives there. It is lost on
//! restart, after which any older blob may have been reported.

use std::collections::BTreeMap;
use std::time::Duration;

use base::cost::Mutex;
use protocol::{Digest, RepositoryName, Timestamp};

/// Maximum digests tracked, about 10 MB. Beyond that, all blobs count as reported.
const MOST: usize = 1 << 16;

#[derive(Debug)]
pub(super) struct Told(Mutex<Answers>);

#[derive(Debug)]
struct Answers {
    /// All responses since this time are tracked.
    since: Timestamp,
    /// The time until which each response is relied on.
    until: BTreeMap<(Digest, [u8; 32]), Timestamp>,
}

fn key(repository: &RepositoryName, digest: &Digest) -> (Digest, [u8; 32]) {
    (*digest, blake3::hash(repository.as_str().as_bytes()).into())
}

impl Told {
    pub(super) fn new(now: Timestamp) -> Self {
        Self(Mutex::new(Answers { since: now, until: BTreeMap::new() }))
    }

    /// Records that a client is about to get a response that the blob exists.
    pub(super) fn record(&self, repository: &RepositoryName, digest: &Digest, until: Timestamp, now: Timestamp) {
        let mut answers = self.0.lock();
        if answers.until.len() >= MOST {
            answers.until.retain(|_, until| *until > now);
        }
        if answers.until.len() >= MOST {
            (answers.since, answers.until) = (now, BTreeMap::new());
        }
        let known = answers.until.entry(key(repository, digest)).or_insert(until);
        *known = until.max(*known);
    }

    /// The time until which a pusher to this repository relies on the blob.
    pub(super) fn until(&self, repository: &RepositoryName, digest: &Digest) -> Option<Timestamp> {
        self.0.lock().until.get(&key(repository, digest)).copied()
    }

    /// Records that no pusher to this repository relies on the blob any more.
    pub(super) fn forget(&self, repository: &RepositoryName, digest: &Digest) {
        self.0.lock().until.remove(&key(repository, digest));
    }

    /// Whether a blob committed at `committed` may have been reported as existing less than `lease` ago.
    pub(super) fn may_be_relied_on(
        &self,
        digest: &Digest,
        committed: Timestamp,
        lease: Duration,
        now: Timestamp,
    ) -> bool {
        let is_reported =
            self.0.lock().until.range((*digest, [0; 32])..=(*digest, [0xff; 32])).any(|(_, until)| *until > now);
        is_reported || self.is_unknown(committed, lease, now)
    }

    /// Whether such a response may have preceded the tracking.
    pub(super) fn is_unknown(&self, committed: Timestamp, lease: Duration, now: Timestamp) -> bool {
        let since = self.0.lock().since;
        committed < since && since.plus(lease) > now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_told_or_may_have_been_is_relied_on_for_its_time() {
        let (told, lease) = (Told::new(Timestamp(1000)), Duration::from_millis(100));
        let [one, other] = [b"one", b"two"].map(|bytes| Digest::sha256(bytes));
        told.record(&"a/b".parse().unwrap(), &one, Timestamp(1150), Timestamp(1050));
        for (digest, committed, now, relied_on) in [
            (&one, 1000, 1149, true),
            (&one, 1000, 1150, false),
            (&other, 1000, 1001, false),
            (&other, 999, 1099, true),
            (&other, 999, 1100, false),
        ] {
            let found = told.may_be_relied_on(digest, Timestamp(committed), lease, Timestamp(now));
            assert_eq!(found, relied_on, "{digest} of {committed} at {now}");
        }
    }

    #[test]
    fn what_is_too_much_to_remember_counts_as_told() {
        let (told, lease) = (Told::new(Timestamp(0)), Duration::from_millis(100));
        for n in 0..=MOST {
            told.record(&"a/b".parse().unwrap(), &Digest::sha256(&n.to_be_bytes()), Timestamp(600), Timestamp(500));
        }
        let first = Digest::sha256(&0_usize.to_be_bytes());
        assert!(told.may_be_relied_on(&first, Timestamp(5), lease, Timestamp(501)));
        assert!(!told.may_be_relied_on(&first, Timestamp(5), lease, Timestamp(600)));
    }
}
