//! The delete hold in the embedded engine; see [`crate::meta::holds`].

use std::collections::BTreeSet;

use api_types::deleted::HoldTotals;
use protocol::delete_hold::{HoldCause, has_had_peers};
use protocol::record::{RecordKind, ScopeId};
use protocol::view::{ProjectFacts, Topic};
use protocol::{Digest, Timestamp};
use redb::ReadableTable;

use super::failure::Failure;
use super::tables::{StoredRepository, Tables, View};
use super::writing::Writing;
use super::{MetaStore, tables};
use crate::meta::closed::ClosedProject;
use crate::meta::holds::{HoldParts, ManifestHold, hold_key};
use crate::meta::rows::{HeldRow, ManifestRow, PartsRow, TagRow};
use crate::meta::{
    AuditContext, EventDetail, GovernedChange, GovernedKind, LinkOf, MetaError, MetaFuture, Operation, rows,
};

impl Writing<'_> {
    /// Records that a stored manifest lost a tag. If a retention rule deletes it, its hold counts from this time.
    pub(super) fn record_untagged(
        &mut self,
        at: &StoredRepository,
        digest: &Digest,
        due: Timestamp,
    ) -> Result<(), Failure> {
        if self.tables.manifests.has(&tables::item(at, digest))? {
            self.keep_until(digest, due.max(self.author_state.last.moment()))?;
        }
        Ok(())
    }

    /// Puts a stored manifest on hold, before its rows are dropped.
    pub(super) fn begin_hold(
        &mut self,
        scope: ScopeId,
        at: &StoredRepository,
        digest: &Digest,
        due: Timestamp,
    ) -> Result<(), Failure> {
        let me = self.author.key();
        let Some(manifest) = self.tables.manifest_bytes.raw(&digest.to_key())? else { return Ok(()) };
        if let Some(earlier) = self.tables.delete_holds.get(&hold_key(&scope, &at.name, digest))? {
            self.end_hold(&earlier)?;
        }
        let item = tables::item(at, digest);
        let row: ManifestRow = self.tables.manifests.promised(&item)?;
        let mut parts = HoldParts { manifest: manifest.to_vec(), blobs: Vec::new() };
        for blob in self.tables.parts.promised::<PartsRow>(&item)?.blobs {
            if self.tables.links.has(&tables::item(at, &blob))? {
                parts.blobs.push(blob);
            }
        }
        let topic = Topic::manifest(scope, &at.name, digest);
        let mut cause = self.view(|view, set, trust| HoldCause::of(view, set, trust, me, &topic))?;
        // A referrer is in use without a tag.
        cause.by_retention &= row.subject.is_none();
        let stored: HeldRow = self.tables.held.promised(&digest.to_key())?;
        let hold = ManifestHold {
            project: scope,
            repository: at.name.clone(),
            digest: *digest,
            media_type: row.media_type,
            size: row.total,
            pushed: row.pushed,
            start: cause.start(
                due,
                self.author_state.last.moment(),
                stored.keep.max(stored.blob.committed).max(row.pushed),
            ),
            is_own: cause.is_own && self.is_local_act || !has_had_peers(&self.trust, me),
            by_retention: cause.by_retention,
        };
        for kept in hold.kept(&parts) {
            let count = self.tables.delete_hold_pins.number(&kept.to_key())?.unwrap_or_default();
            self.tables.delete_hold_pins.put_raw(&kept.to_key(), &(count + 1).to_be_bytes())?;
        }
        for child in hold.children(&parts) {
            self.tables.delete_hold_children.mark(&tables::join(&[&child, &digest.to_key()]))?;
        }
        self.tables.delete_hold_order.mark(&hold.order())?;
        self.tables.delete_hold_parts.put(&hold.key(), &parts)?;
        self.tables.delete_holds.put(&hold.key(), &hold)
    }

    /// Restores those of these manifests that are on hold. All are alive and not stored.
    pub(super) fn restore_held(
        &mut self,
        missing: BTreeSet<(ScopeId, StoredRepository, Digest)>,
        due: Timestamp,
    ) -> Result<(), Failure> {
        let mut held = Vec::new();
        for (scope, at, digest) in missing {
            let hold: Option<ManifestHold> = self.tables.delete_holds.get(&hold_key(&scope, &at.name, &digest))?;
            held.extend(hold.map(|hold| (at, hold)));
        }
        // Children first: the size of an index includes theirs.
        held.sort_by_key(|(_, hold)| hold.size);
        for (at, hold) in held {
            let parts: HoldParts = self.tables.delete_hold_parts.promised(&hold.key())?;
            let Some(publish) = hold.restoring(&parts, due) else { continue };
            for blob in &parts.blobs {
                let row: HeldRow = self.tables.held.promised(&blob.to_key())?;
                self.link(&at, blob, row.blob, due, hold.pushed)?;
            }
            // A new push writes the manifest's rows itself, with its own time.
            if self.pushing == Some(hold.digest) {
                self.end_hold(&hold)?;
                continue;
            }
            let before: HeldRow = self.tables.held.promised(&hold.digest.to_key())?;
            if self.receive(&hold.project, &at, &publish)? {
                // No new file was written, so a quarantine remains.
                self.tables.held.put(&hold.digest.to_key(), &before)?;
                self.end_hold(&hold)?;
            }
        }
        Ok(())
    }

    /// See [`MetaStore::release_hold`].
    fn end_hold(&mut self, hold: &ManifestHold) -> Result<Vec<Digest>, Failure> {
        let key = hold.key();
        if self.tables.delete_holds.get::<ManifestHold>(&key)?.as_ref() != Some(hold) {
            return Ok(Vec::new());
        }
        let parts: HoldParts = self.tables.delete_hold_parts.promised(&key)?;
        self.tables.delete_holds.remove(&key)?;
        self.tables.delete_hold_parts.remove(&key)?;
        self.tables.delete_hold_order.remove(&hold.order())?;
        for child in hold.children(&parts) {
            self.tables.delete_hold_children.remove(&tables::join(&[&child, &hold.digest.to_key()]))?;
        }
        let kept = hold.kept(&parts);
        for digest in &kept {
            let key = digest.to_key();
            match self.tables.delete_hold_pins.number(&key)?.unwrap_or_default() {
                0 | 1 => drop(self.tables.delete_hold_pins.remove(&key)?),
                count => self.tables.delete_hold_pins.put_raw(&key, &(count - 1).to_be_bytes())?,
            }
            if !self.tables.is_held(digest)? {
                self.nominate(Timestamp(0), digest, None)?;
            }
        }
        Ok(kept)
    }
}

impl<T: ReadableTable<&'static [u8], &'static [u8]>> Tables<T> {
    /// See [`ManifestHold::keeps_referrers`].
    pub(super) fn hold_keeps_referrers(&self, at: &StoredRepository, subject: &Digest) -> Result<bool, Failure> {
        let Some(scope) = self.meant(at.name.project_str())? else { return Ok(false) };
        let hold: Option<ManifestHold> = self.delete_holds.get(&hold_key(&scope, &at.name, subject))?;
        Ok(hold.is_some_and(|hold| hold.keeps_referrers()))
    }
}

impl View {
    fn hold_page(&self, after: Option<&ManifestHold>, limit: usize) -> Result<Vec<(ManifestHold, bool)>, Failure> {
        let (holds, children) = (self.delete_holds()?, self.delete_hold_children()?);
        let mut page = Vec::new();
        self.delete_hold_order()?.scan(&[], after.map(ManifestHold::order).as_deref(), |order, _| {
            let key = order.get(size_of::<u64>()..).unwrap_or_default();
            page.push((holds.promised(key)?, children.any(key)?));
            Ok(page.len() < limit)
        })?;
        Ok(page)
    }

    fn count_holds(&self, limit: usize) -> Result<HoldTotals, Failure> {
        let tables = self.all()?;
        let pins = tables.delete_hold_pins.page(&[], None, limit, |key, _| Ok(Digest::from_key(key)))?;
        let mut totals =
            HoldTotals { manifests: tables.delete_holds.count()?, more: pins.more, ..HoldTotals::default() };
        for digest in pins.items {
            if !tables.is_needed(&digest)? {
                totals.bytes += tables.held.promised::<HeldRow>(&digest.to_key())?.blob.size;
            }
        }
        Ok(totals)
    }

    fn closed(&self, most_tags: usize) -> Result<Vec<ClosedProject>, Failure> {
        let (tables, mut closed) = (self.all()?, Vec::new());
        for (name, scope) in self.scopes()? {
            let Some(facts) = tables.facts.get(&scope.0)?.filter(ProjectFacts::is_closed) else { continue };
            let unseen = tables.held_scopes.has(&tables::named(&name, &scope))?;
            let closings = facts.closings().collect();
            let mut project = ClosedProject { name, scope, closings, unseen, tags: BTreeSet::new() };
            if let Some(number) = tables.project_number(&scope)?.filter(|_| unseen && most_tags > 0) {
                tables.tags.scan(&number.key(), None, |key, row| {
                    let tag = tables::text(key).and_then(|key| key.split_once('\0')).and_then(|(repository, tag)| {
                        Some((rows::decode::<TagRow>(row).ok()?.pushed, repository.parse().ok()?, tag.parse().ok()?))
                    });
                    project.add_tag(tag.ok_or_else(|| tables.tags.damaged(key, "the tag can't be read"))?, most_tags);
                    Ok(true)
                })?;
            }
            closed.push(project);
        }
        Ok(closed)
    }
}

impl MetaStore {
    /// Lists up to `limit` holds after `after`, by start time, each with whether an index on hold references it.
    pub fn holds(&self, after: Option<ManifestHold>, limit: usize) -> Result<Vec<(ManifestHold, bool)>, MetaError> {
        self.read(|view| view.hold_page(after.as_ref(), limit))
    }

    /// The hold of a manifest.
    pub fn hold_of(&self, place: &LinkOf, digest: &Digest) -> Result<Option<ManifestHold>, MetaError> {
        self.read(|view| view.delete_holds()?.get(&hold_key(&place.project, &place.repository, digest)))
    }

    /// The blobs that a hold retains; none if it has ended.
    pub fn blobs_on_hold(&self, hold: &ManifestHold) -> Result<Vec<Digest>, MetaError> {
        self.read(|view| {
            Ok(view.delete_hold_parts()?.get(&hold.key())?.map_or_else(Vec::new, |it: HoldParts| it.blobs))
        })
    }

    /// Ends a hold and returns the digests it retained, or none if it has ended or restarted since it was read. Bytes
    /// that no repository holds become candidates due at time 0.
    /// An `early` end has a cause and a time, which go to the audit log in the same transaction.
    pub(crate) fn release_hold(
        &self,
        hold: ManifestHold,
        early: Option<(&'static str, Timestamp)>,
    ) -> MetaFuture<'_, Vec<Digest>> {
        self.write(move |writing| {
            let kept = writing.end_hold(&hold)?;
            if let Some((cause, at)) = early.filter(|_| !kept.is_empty()) {
                let act =
                    AuditContext { actor: "portolan".into(), at, request: "hold".into(), via: Default::default() };
                let change = GovernedChange {
                    kind: GovernedKind::Item(RecordKind::MANIFEST),
                    operation: Operation::Purge,
                    name: format!("{}:{}", hold.repository, hold.digest),
                    project: Some(hold.repository.project()),
                    before: None,
                    after: Some(serde_json::json!({ "cause": cause }).to_string()),
                };
                writing.emit_in(Some(hold.project), &act, EventDetail::Governed(Box::new(change)))?;
            }
            Ok(kept)
        })
    }

    /// Whether a hold keeps a blob that no live manifest needs, or a child that is on hold.
    pub(crate) fn hold_takes_space(&self, hold: &ManifestHold) -> Result<bool, MetaError> {
        self.read(|view| {
            let tables = view.all()?;
            let Some(parts) = tables.delete_hold_parts.get::<HoldParts>(&hold.key())? else { return Ok(false) };
            let blobs = parts.blobs.iter().map(|blob| tables.is_needed(blob).map(|is_needed| !is_needed));
            let children = hold.children(&parts).into_iter().map(|child| tables.delete_holds.has(&child));
            blobs.chain(children).find(|found| !matches!(found, Ok(false))).unwrap_or(Ok(false))
        })
    }

    /// The digests that a hold keeps and no live manifest needs, with their sizes.
    pub(crate) fn space_on_hold(&self, hold: &ManifestHold) -> Result<Vec<(Digest, u64)>, MetaError> {
        self.read(|view| {
            let tables = view.all()?;
            let parts = tables.delete_hold_parts.get::<HoldParts>(&hold.key())?;
            let mut sizes = Vec::new();
            for digest in parts.map(|parts| hold.kept(&parts)).unwrap_or_default() {
                if !tables.is_needed(&digest)?
                    && let Some(row) = tables.held.get::<HeldRow>(&digest.to_key())?
                {
                    sizes.push((digest, row.blob.size));
                }
            }
            Ok(sizes)
        })
    }

    /// The number of holds, and the size of the first `limit` digests on hold that no live manifest needs.
    pub fn hold_totals(&self, limit: usize) -> Result<HoldTotals, MetaError> {
        self.read(|view| view.count_holds(limit))
    }

    /// All deleted projects, by name. Those with unseen pushes come with at most `tags` of their tags.
    pub fn closed_projects(&self, tags: usize) -> Result<Vec<ClosedProject>, MetaError> {
        self.read(|view| view.closed(tags))
    }
}
