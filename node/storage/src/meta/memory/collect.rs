//! Blob unlinking and garbage collection in the in-memory engine.

use std::collections::BTreeSet;

use protocol::{Digest, RepositoryName, Timestamp};

use super::State;
use crate::meta::prune::{PruneBlobs, PrunedBlobs};
use crate::meta::{Act, Candidate, EventDetail, UnlinkedBlob, Verdict, Waiting, count_waiting, is_cache_lease};

impl State {
    pub(super) fn unlink(&mut self, name: &RepositoryName, digest: &Digest, due: Timestamp, act: &Act) -> UnlinkedBlob {
        let repository = self.named(name).and_then(|at| self.repositories.get_mut(&at));
        let Some(repository) = repository else { return UnlinkedBlob::Absent };
        if !repository.links.contains_key(digest) {
            return UnlinkedBlob::Absent;
        }
        if let Some(by) = repository.pinned_by(digest) {
            return UnlinkedBlob::Pinned { by };
        }
        repository.links.remove(digest);
        self.orphan(digest, due);
        self.tell(act, EventDetail::BlobUnlinked { repository: name.clone(), digest: *digest });
        UnlinkedBlob::Done
    }

    pub(super) fn prune_blobs(&mut self, prune: &PruneBlobs) -> PrunedBlobs {
        let mut pruned = PrunedBlobs::new();
        let Some(at) = self.named(&prune.repository).filter(|at| at.project == prune.project) else { return pruned };
        for blob in &prune.blobs {
            let Some(content) = self.repositories.get_mut(&at) else { break };
            let pins = content.manifests.iter().filter(|(_, it)| it.pins.contains(blob)).map(|(by, _)| *by).collect();
            if content.links.get(blob).is_some_and(|lease| *lease <= prune.act.at) && prune.releases(&pins) {
                content.links.remove(blob);
                self.orphan(blob, prune.act.at);
                pruned.extend(self.held.get(blob).map(|held| (*blob, held.row.size)));
            }
        }
        if let Some(event) = prune.event(&pruned) {
            self.tell(&prune.act, event);
        }
        pruned
    }

    pub(super) fn judge(&self, candidate: &Candidate, now: Timestamp) -> Verdict {
        let digest = &candidate.digest;
        let Some(held) = self.held.get(digest) else { return Verdict::Needed };
        let size = held.row.size;
        let Some(at) = &candidate.link else {
            return match self.is_held(digest) {
                true => Verdict::Needed,
                false if held.keep > now => Verdict::Leased(held.keep),
                false => Verdict::Free { size },
            };
        };
        let Some(repository) = self.repositories.get(at) else { return Verdict::Needed };
        match repository.links.get(digest) {
            None => Verdict::Needed,
            Some(_) if repository.pinned_by(digest).is_some() => Verdict::Needed,
            Some(lease) if held.keep.max(*lease) > now => Verdict::Leased(held.keep.max(*lease)),
            Some(_) => {
                let others = self.repositories.iter().any(|(other, r)| other != at && r.holds(digest));
                if others || self.holds.keeps(digest) || repository.manifests.contains_key(digest) {
                    Verdict::Unlink
                } else {
                    Verdict::Free { size }
                }
            }
        }
    }

    pub(super) fn waiting(&self, now: Timestamp, limit: usize) -> Waiting {
        let (mut waiting, mut seen) =
            (Waiting { more: self.candidates.len() > limit, ..Waiting::default() }, BTreeSet::new());
        for candidate in self.candidates.iter().take(limit) {
            let digest = candidate.digest;
            let Verdict::Leased(until) = self.judge(candidate, now) else { continue };
            if !is_cache_lease(until, now) && !self.is_needed(&digest) && !self.holds.keeps(&digest) {
                let size = self.held.get(&digest).map(|held| held.row.size);
                count_waiting(&mut waiting, size.filter(|_| seen.insert(digest)), until);
            }
        }
        waiting
    }

    /// Whether any manifest pins this digest or has it as its own.
    pub(super) fn is_needed(&self, digest: &Digest) -> bool {
        self.repositories.values().any(|content| {
            let is_pinned = content.links.contains_key(digest) && content.pinned_by(digest).is_some();
            is_pinned || content.manifests.contains_key(digest)
        })
    }

    pub(super) fn end_keep(&mut self, digest: &Digest, until: Timestamp) -> bool {
        let Some(held) = self.held.get_mut(digest).filter(|held| held.keep == until) else { return false };
        held.keep = Timestamp(0);
        true
    }

    pub(super) fn collect(&mut self, candidate: &Candidate, now: Timestamp) -> Verdict {
        let verdict = self.judge(candidate, now);
        self.candidates.remove(candidate);
        match &verdict {
            Verdict::Needed => {}
            Verdict::Leased(until) => self.nominate(*until, &candidate.digest, candidate.link.as_ref()),
            Verdict::Unlink | Verdict::Free { .. } => {
                let repository = candidate.link.as_ref().and_then(|at| self.repositories.get_mut(at));
                if let Some(repository) = repository {
                    repository.links.remove(&candidate.digest);
                }
                if matches!(verdict, Verdict::Free { .. }) {
                    self.held.remove(&candidate.digest);
                }
            }
        }
        verdict
    }
}
