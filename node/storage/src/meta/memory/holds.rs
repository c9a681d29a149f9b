//! The delete hold in the in-memory engine; see [`crate::meta::holds`].

use std::collections::{BTreeMap, BTreeSet};

use protocol::delete_hold::{HoldCause, holds_deletes};
use protocol::record::{RecordKind, RecordLookup as _, ScopeId};
use protocol::view::Topic;
use protocol::{Digest, RepositoryName, Tag, Timestamp};
use wire::deleted::HoldTotals;

use super::{Manifest, MemoryMeta, State};
use crate::meta::closed::ClosedProject;
use crate::meta::holds::{HoldParts, HoldStore, ManifestHold, by_retention, hold_key};
use crate::meta::{Act, Answer, EventDetail, LinkOf, MetaError, TagVersion};

/// All holds by key, and the targets of the live tags after the last change.
#[derive(Debug, Default)]
pub(super) struct Holds {
    all: BTreeMap<Vec<u8>, (ManifestHold, HoldParts)>,
    tagged: BTreeSet<(LinkOf, Tag, Digest)>,
}

impl Holds {
    pub(super) fn keeps_referrers(&self, at: &LinkOf, subject: &Digest) -> bool {
        self.all.get(&hold_key(&at.project, &at.repository, subject)).is_some_and(|(hold, _)| hold.keeps_referrers())
    }

    pub(super) fn keeps(&self, digest: &Digest) -> bool {
        self.all.values().any(|(hold, parts)| hold.kept(parts).contains(digest))
    }
}

impl State {
    /// Returns the `most` greatest heads of each tag of a project.
    fn tag_heads(&self, scope: ScopeId, most: usize) -> Vec<(RepositoryName, Tag, TagVersion)> {
        let mut found = Vec::new();
        for (repository, tag) in self.records.keys(&scope, RecordKind::TAG).iter().filter_map(|key| key.as_tag()) {
            let heads = self.view.heads(&Topic::tag(scope, &repository, &tag)).into_iter().take(most);
            let versions = heads.filter_map(|id| TagVersion::read(&self.records.get(&id)?).ok());
            found.extend(versions.map(|version| (repository.clone(), tag.clone(), version)));
        }
        found
    }

    /// Records which stored manifests lost a tag.
    pub(super) fn note_untagged(&mut self, due: Timestamp) {
        if !holds_deletes(&self.trust, self.author.key()) {
            return;
        }
        let mut tagged = BTreeSet::new();
        for (_, project) in
            self.bound_scopes().into_iter().filter(|(_, scope)| !self.view.is_let_go(&self.records, scope))
        {
            for (repository, tag, version) in self.tag_heads(project, usize::MAX) {
                tagged.extend(version.digest.map(|digest| (LinkOf { repository, project }, tag, digest)));
            }
        }
        for (at, _, digest) in std::mem::take(&mut self.holds.tagged).difference(&tagged) {
            if self.repositories.get(at).is_some_and(|content| content.manifests.contains_key(digest)) {
                self.keep_until(digest, due.max(self.pen.last.moment()));
            }
        }
        self.holds.tagged = tagged;
    }

    /// Deletes an untagged manifest with a record that attributes the delete to a retention rule.
    pub(super) fn delete_by_retention(
        &mut self,
        repository: &RepositoryName,
        digest: &Digest,
        due: Timestamp,
        act: &Act,
    ) -> Result<(), MetaError> {
        let Some(scope) = self.scope(&repository.project()) else { return Ok(()) };
        self.say(Topic::manifest(scope, repository, digest), None, due, &by_retention(act))?;
        self.tell(
            act,
            EventDetail::ManifestDeleted { repository: repository.clone(), digest: *digest, tags: Vec::new() },
        );
        Ok(())
    }

    /// Puts a manifest on hold that has just left its repository.
    pub(super) fn begin_hold(&mut self, at: &LinkOf, manifest: &Manifest, due: Timestamp, is_local_act: bool) {
        let (me, digest) = (self.author.key(), manifest.stored.digest);
        let Some(stored) = self.held.get(&digest).filter(|_| holds_deletes(&self.trust, me)) else { return };
        let topic = Topic::manifest(at.project, &at.repository, &digest);
        let mut cause = HoldCause::of(&self.view, &self.records, &self.trust, me, &topic);
        cause.by_retention &= manifest.subject.is_none();
        let hold = ManifestHold {
            project: at.project,
            repository: at.repository.clone(),
            digest,
            media_type: manifest.stored.media_type.clone(),
            size: manifest.total,
            pushed: manifest.pushed,
            start: cause.start(due, self.pen.last.moment(), stored.keep.max(stored.row.committed).max(manifest.pushed)),
            is_own: cause.is_own && is_local_act,
            by_retention: cause.by_retention,
        };
        let is_linked =
            |blob: &Digest| self.repositories.get(at).is_some_and(|content| content.links.contains_key(blob));
        let blobs = manifest.pins.iter().copied().filter(is_linked).collect();
        self.holds.all.insert(hold.key(), (hold, HoldParts { manifest: manifest.stored.bytes.to_vec(), blobs }));
    }

    /// Restores held manifests that are alive again.
    pub(super) fn restore_held(&mut self, due: Timestamp) {
        let mut held: Vec<_> = self.holds.all.values().cloned().collect();
        held.sort_by_key(|(hold, _)| hold.size);
        for (hold, parts) in held {
            let at = LinkOf { repository: hold.repository.clone(), project: hold.project };
            let Some(publish) = hold.restoring(&parts, due).filter(|_| self.pinned(&at).contains(&hold.digest)) else {
                continue;
            };
            self.note_repository(&at, hold.pushed);
            for blob in &parts.blobs {
                self.lease(&at, blob, due);
            }
            let before = self.held.remove(&hold.digest);
            self.keep(&at, &publish);
            self.held.extend(before.map(|row| (hold.digest, row)));
            self.end_hold(&hold);
        }
    }

    fn end_hold(&mut self, hold: &ManifestHold) -> Vec<Digest> {
        let Some((_, parts)) = self.holds.all.get(&hold.key()).filter(|(found, _)| found == hold) else {
            return Vec::new();
        };
        let kept = hold.kept(parts);
        self.holds.all.remove(&hold.key());
        for digest in &kept {
            if !self.is_held(digest) {
                self.nominate(Timestamp(0), digest, None);
            }
        }
        kept
    }
}

impl HoldStore for MemoryMeta {
    fn holds(&self, after: Option<ManifestHold>, limit: usize) -> Answer<'_, Vec<(ManifestHold, bool)>> {
        self.answer(|state| {
            let children: BTreeSet<_> =
                state.holds.all.values().flat_map(|(hold, parts)| hold.children(parts)).collect();
            let mut all: Vec<_> =
                state.holds.all.iter().map(|(key, (hold, _))| (hold.clone(), children.contains(key))).collect();
            all.retain(|(hold, _)| after.as_ref().is_none_or(|after| hold.order() > after.order()));
            all.sort_by_key(|(hold, _)| hold.order());
            all.truncate(limit);
            all
        })
    }

    fn hold_of<'a>(&'a self, place: &'a LinkOf, digest: &'a Digest) -> Answer<'a, Option<ManifestHold>> {
        let key = hold_key(&place.project, &place.repository, digest);
        self.answer(|state| state.holds.all.get(&key).map(|(hold, _)| hold.clone()))
    }

    fn release_hold(&self, hold: ManifestHold) -> Answer<'_, Vec<Digest>> {
        self.answer(|state| state.end_hold(&hold))
    }

    fn hold_totals(&self, limit: usize) -> Answer<'_, HoldTotals> {
        self.answer(|state| {
            let kept: Vec<_> = state.held.iter().filter(|(digest, _)| state.holds.keeps(digest)).collect();
            let unneeded = kept.iter().take(limit).filter(|(digest, _)| !state.is_needed(digest));
            let (manifests, bytes) = (state.holds.all.len() as u64, unneeded.map(|(_, held)| held.row.size).sum());
            HoldTotals { manifests, bytes, more: kept.len() > limit, ..HoldTotals::default() }
        })
    }

    fn closed_projects(&self, tags: usize) -> Answer<'_, Vec<ClosedProject>> {
        self.answer(|state| {
            let closed = state.bound_scopes().into_iter().filter_map(|(name, scope)| {
                let seen = state.view.project(&state.records, &scope).filter(|seen| !seen.closings.is_empty())?;
                let (closings, unseen) = (seen.closings, seen.unseen);
                let mut project = ClosedProject { name, scope, closings, unseen, tags: BTreeSet::new() };
                for (repository, tag, version) in state.tag_heads(scope, usize::from(unseen)) {
                    project.add_tag((version.at, repository, tag), tags);
                }
                Some(project)
            });
            closed.collect()
        })
    }
}
