//! Plans and writes the deletes of images. Every remover and the preview use this planner, and differ only in their rules.
//!
//! The records of one image's delete are signed in a row and carry one mark, by which [`super::past_deletes`] finds them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use protocol::deletion::DeletionMark;
use protocol::record::governed::LabelAssignmentKey;
use protocol::record::{GrantAction, RecordId, RecordKey, RecordKind, ScopeId};
use protocol::selection::SUFFIXES;
use protocol::view::Topic;
use protocol::{Digest, RepositoryName, Tag, Timestamp};
use redb::ReadableTable;

use super::claims::manifest_value;
use super::failure::Failure;
use super::tables;
use super::tables::{StoredRepository, Tables, Writable};
use super::writing::Writing;
use crate::meta::deletion::{DeleteImage, Deletion, PartRole, TakenManifest};
use crate::meta::holds::by_retention;
use crate::meta::rows::{self, EntryRow, ManifestRow, TagRow};
use crate::meta::{AuditContext, DeletedManifest, EventDetail, MetaError, author, entry};

/// The most manifests in one delete. Further parts stay, as untagged manifests.
const MAX_MANIFESTS: usize = 10_000;

/// A manifest that could go along with another.
#[derive(Debug)]
pub(super) struct Part<'a> {
    pub(super) digest: Digest,
    pub(super) role: PartRole,
    /// The manifest with which it would go.
    pub(super) owner: Digest,
    /// Its tags, without the one that attaches it.
    pub(super) tags: &'a [Tag],
}

/// A remover's choice among the parts of an image.
pub(super) struct PartRules<'a> {
    /// The endings of the tags by which attachments go along.
    pub(super) suffixes: &'a [&'a str],
    /// The manifests that stay with all their tags.
    pub(super) spared: &'a BTreeSet<Digest>,
    /// Whether a part goes, given that no remaining index names it.
    pub(super) takes: &'a dyn Fn(&Part<'_>) -> Result<bool, Failure>,
}

/// The origin of a delete, as far as its records tell it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DeleteCause {
    /// A person or a retention rule chose the image.
    Image,
    /// The image has been untagged for long enough.
    Untagged,
    /// The whole repository goes.
    Repository,
}

/// Plans deletes in one repository. Each plan assumes that the earlier ones are carried out.
pub(super) struct DeletePlanner<'a, T> {
    tables: &'a Tables<T>,
    at: &'a StoredRepository,
    /// The start of the keys of the repository's labels, if it has any and this site may remove them.
    labels: Option<Vec<u8>>,
    gone: BTreeSet<Digest>,
    gone_tags: BTreeSet<Tag>,
}

impl<'a, T: ReadableTable<&'static [u8], &'static [u8]>> DeletePlanner<'a, T> {
    pub(super) fn new(
        tables: &'a Tables<T>,
        (scope, at): (ScopeId, &'a StoredRepository),
        with_labels: bool,
    ) -> Result<Self, Failure> {
        let key = RecordKey::named(&format!("{}@", at.name));
        let prefix = entry::key(&Topic { scope, kind: RecordKind::LABELLED, key });
        let labels = (with_labels && tables.entries.any(&prefix)?).then_some(prefix);
        Ok(Self { tables, at, labels, gone: BTreeSet::new(), gone_tags: BTreeSet::new() })
    }

    /// Whether an earlier plan takes the manifest.
    pub(super) fn has(&self, digest: &Digest) -> bool {
        self.gone.contains(digest)
    }

    /// Whether an index that stays names the manifest.
    pub(super) fn is_needed(&self, digest: &Digest) -> Result<bool, Failure> {
        Ok(!self.tables.parents.digests(&tables::item(self.at, digest))?.is_subset(&self.gone))
    }

    /// Plans the delete of a manifest with its tags and labels.
    pub(super) fn alone(&mut self, digest: Digest) -> Result<Deletion, Failure> {
        let mut deletion = Deletion::default();
        let tags = self.remaining_tags(&digest)?;
        self.take(&mut deletion, TakenManifest { digest, role: PartRole::Image, artifact_type: None }, tags)?;
        Ok(deletion)
    }

    /// Plans the same, with all parts that the rules take.
    pub(super) fn with_parts(&mut self, digest: Digest, rules: &PartRules<'_>) -> Result<Deletion, Failure> {
        let mut deletion = self.alone(digest)?;
        let mut owners = VecDeque::from([digest]);
        while let Some(owner) = owners.pop_front() {
            for (digest, role) in self.parts_of(&mut deletion, &owner, rules)? {
                if deletion.manifests.len() == MAX_MANIFESTS || self.has(&digest) || rules.spared.contains(&digest) {
                    continue;
                }
                let Some(row) = self.tables.listed(self.at, &digest)? else { continue };
                let tags = self.remaining_tags(&digest)?;
                if self.is_needed(&digest)? || !(rules.takes)(&Part { digest, role, owner, tags: &tags })? {
                    continue;
                }
                let artifact_type = row.subject.and(row.artifact_type);
                self.take(&mut deletion, TakenManifest { digest, role, artifact_type }, tags)?;
                owners.push_back(digest);
            }
        }
        Ok(deletion)
    }

    /// Lists the parts of a manifest, and takes the tags that attach them.
    fn parts_of(
        &mut self,
        deletion: &mut Deletion,
        owner: &Digest,
        rules: &PartRules<'_>,
    ) -> Result<Vec<(Digest, PartRole)>, Failure> {
        let children = self.tables.children.digests(&tables::item(self.at, owner))?;
        let mut parts = Vec::from_iter(children.into_iter().map(|child| (child, PartRole::Platform)));
        let referrer = |key: &[u8], _: &[u8]| Ok(tables::text(key).and_then(|text| text.parse::<Digest>().ok()));
        let referrers =
            self.tables.referrers.page(&tables::referrers(self.at, owner), None, MAX_MANIFESTS, referrer)?;
        parts.extend(referrers.items.into_iter().map(|digest| (digest, PartRole::Referrer)));
        let stem = owner.to_string().replace(':', "-");
        if !self.tables.tags.any(&tables::join(&[&tables::repository(self.at), stem.as_bytes()]))? {
            return Ok(parts);
        }
        for tag in rules.suffixes.iter().filter_map(|suffix| format!("{stem}{suffix}").parse::<Tag>().ok()) {
            let Some(TagRow { digest, .. }) = self.tables.tags.get(&tables::tag(self.at, &tag))? else { continue };
            if !rules.spared.contains(&digest) && self.gone_tags.insert(tag.clone()) {
                deletion.tags.push((tag, digest));
                parts.push((digest, PartRole::Attachment));
            }
        }
        Ok(parts)
    }

    fn remaining_tags(&self, digest: &Digest) -> Result<Vec<Tag>, Failure> {
        let mut tags = self.tables.tags_naming(self.at, digest)?;
        tags.retain(|tag| !self.gone_tags.contains(tag));
        Ok(tags)
    }

    fn take(&mut self, deletion: &mut Deletion, manifest: TakenManifest, tags: Vec<Tag>) -> Result<(), Failure> {
        let digest = manifest.digest;
        self.gone.insert(digest);
        deletion.manifests.push(manifest);
        deletion.tags.extend(tags.iter().map(|tag| (tag.clone(), digest)));
        self.gone_tags.extend(tags);
        let Some(labels) = &self.labels else { return Ok(()) };
        let prefix = tables::join(&[labels, format!("{digest}\0").as_bytes()]);
        let labels = self.tables.entries.page(&prefix, None, usize::MAX, |id, row| {
            let is_set = rows::decode::<EntryRow>(row)?.value.is_some();
            Ok(tables::text(id).and_then(|id| id.parse::<u32>().ok()).filter(|_| is_set))
        })?;
        deletion.labels.extend(labels.items.into_iter().map(|id| (digest, id)));
        Ok(())
    }

    /// Plans a person's delete of an image. `may_untag`: whether this site writes the project's tags.
    pub(super) fn image(&mut self, delete: &DeleteImage, may_untag: bool) -> Result<Deletion, Failure> {
        let is_mutable = |tag: &Tag| delete.immutable.rule_for(&delete.repository, tag.as_str()).is_none();
        let takes = |part: &Part<'_>| {
            Ok(part.tags.is_empty() || part.role == PartRole::Referrer && may_untag && part.tags.iter().all(is_mutable))
        };
        let suffixes: &[&str] = if may_untag { &SUFFIXES } else { &[] };
        self.with_parts(delete.digest, &PartRules { suffixes, spared: &delete.spared, takes: &takes })
    }
}

impl<T: ReadableTable<&'static [u8], &'static [u8]>> Tables<T> {
    /// The time of a manifest's last push. A restore is no push, but can't date it before this site first listed it.
    pub(super) fn last_push(
        &self,
        scope: ScopeId,
        at: &StoredRepository,
        digest: &Digest,
        row: &ManifestRow,
    ) -> Result<Timestamp, Failure> {
        let Some(said) = self.view_of(&Topic::manifest(scope, &at.name, digest))?.said else { return Ok(row.pushed) };
        let written = said.time.moment();
        if written <= row.pushed {
            return Ok(written);
        }
        let value = manifest_value(&self.library().promised_id(&said.id)?);
        Ok(value.map_or(written, |value| value.pushed(written)).max(row.pushed))
    }
}

pub(super) fn label_topic(scope: ScopeId, repository: &RepositoryName, digest: Digest, label: u32) -> Topic {
    let key = LabelAssignmentKey { repository: repository.clone(), digest, label }.to_key();
    Topic { scope, kind: RecordKind::LABELLED, key }
}

/// Groups items by their manifest.
fn by_manifest<V>(items: impl Iterator<Item = (Digest, V)>) -> BTreeMap<Digest, Vec<V>> {
    let mut groups = BTreeMap::<Digest, Vec<V>>::new();
    for (digest, item) in items {
        groups.entry(digest).or_default().push(item);
    }
    groups
}

/// Whether a site may write the records of labels, as only an authority does.
pub(super) fn sets_labels(author: &author::Author, trust: &protocol::trust::MeshTrust) -> bool {
    let grant = author.membership().grant;
    grant == RecordId::NONE || trust.allows(&grant, GrantAction::Administer, &ScopeId::mesh_wide(trust.mesh()), None)
}

impl<'t> Writing<'t> {
    pub(super) fn planner<'a>(
        &'a self,
        scope: ScopeId,
        at: &'a StoredRepository,
    ) -> Result<DeletePlanner<'a, Writable<'t>>, Failure> {
        DeletePlanner::new(&self.tables, (scope, at), sets_labels(self.author, &self.trust))
    }

    /// See [`crate::meta::MetaStore::delete_manifest`].
    pub(super) fn delete_manifest(
        &mut self,
        repository: &RepositoryName,
        digest: &Digest,
        due: Timestamp,
        act: &AuditContext,
    ) -> Result<DeletedManifest, Failure> {
        let Some((scope, at)) = self.tables.named(repository)? else { return Ok(DeletedManifest::Absent) };
        if self.tables.listed(&at, digest)?.is_none() {
            return Ok(DeletedManifest::Absent);
        }
        let deletion = self.planner(scope, &at)?.alone(*digest)?;
        self.delete_chosen((scope, &at), digest, deletion, due, act)
    }

    /// See [`crate::meta::MetaStore::delete_image`].
    pub(super) fn delete_image(
        &mut self,
        delete: &DeleteImage,
        due: Timestamp,
        act: &AuditContext,
    ) -> Result<DeletedManifest, Failure> {
        let named = self.tables.named(&delete.repository)?.filter(|(scope, _)| *scope == delete.project);
        let Some((scope, at)) = named else { return Ok(DeletedManifest::Absent) };
        if self.tables.listed(&at, &delete.digest)?.is_none() {
            return Ok(DeletedManifest::Absent);
        }
        // An index that was pushed since the caller's check keeps the image alive, so its parts stay too.
        if self.tables.parents.any(&tables::item(&at, &delete.digest))? {
            return self.delete_manifest(&delete.repository, &delete.digest, due, act);
        }
        let era = self.tagging(scope, true)?.ok();
        let mut deletion = self.planner(scope, &at)?.image(delete, era.is_some())?;
        let foreign = self.foreign_parts((scope, &at), &deletion, era.unwrap_or_default())?;
        if !foreign.is_empty() {
            let delete = DeleteImage { spared: &delete.spared | &foreign, ..delete.clone() };
            deletion = self.planner(scope, &at)?.image(&delete, era.is_some())?;
        }
        self.delete_chosen((scope, &at), &delete.digest, deletion, due, act)
    }

    /// The manifests that this site may not delete or untag, since it has no right to delete what others pushed.
    fn foreign_parts(
        &mut self,
        (scope, at): (ScopeId, &StoredRepository),
        deletion: &Deletion,
        era: author::Era,
    ) -> Result<BTreeSet<Digest>, Failure> {
        let (author, untagged) = (self.author, author::tagged(None, era));
        let manifests = deletion.manifests.iter().skip(1);
        let manifests = manifests.map(|part| (part.digest, Topic::manifest(scope, &at.name, &part.digest), None));
        let tags =
            deletion.tags.iter().map(|(tag, digest)| (*digest, Topic::tag(scope, &at.name, tag), Some(&*untagged)));
        self.view(|view, set, trust| {
            let is_foreign = |(_, topic, value): &(Digest, Topic, Option<&[u8]>)| {
                let prepared = author.prepare(view, set, trust, topic, *value);
                matches!(prepared, Err(MetaError::Content(refusal)) if refusal.is_for_authority())
            };
            manifests.chain(tags).filter(is_foreign).map(|(digest, ..)| digest).collect()
        })
    }

    fn delete_chosen(
        &mut self,
        (scope, at): (ScopeId, &StoredRepository),
        digest: &Digest,
        deletion: Deletion,
        due: Timestamp,
        act: &AuditContext,
    ) -> Result<DeletedManifest, Failure> {
        if let Err(site) = self.tagging(scope, !deletion.tags.is_empty())? {
            return Ok(DeletedManifest::NotHome(site));
        }
        let tags = deletion.tags.iter().filter(|(_, target)| target == digest).map(|(tag, _)| tag.clone()).collect();
        self.delete_all((scope, at), &[deletion], DeleteCause::Image, due, act)?;
        let kept_by = self.tables.parents.digests(&tables::item(at, digest))?.pop_first();
        Ok(DeletedManifest::Done { tags, kept_by })
    }

    /// Carries out the plans of one planner, in one change of the view. The caller has checked that this site writes
    /// the project's tags, if a plan has any.
    pub(super) fn delete_all(
        &mut self,
        (scope, at): (ScopeId, &StoredRepository),
        deletions: &[Deletion],
        cause: DeleteCause,
        due: Timestamp,
        act: &AuditContext,
    ) -> Result<(), Failure> {
        let tags = || deletions.iter().flat_map(|deletion| &deletion.tags);
        let has_tags = tags().next().is_some();
        if has_tags {
            let immutable = self.view(|view, set, _| view.immutable_tags(set, &scope))?;
            tags().try_for_each(|(tag, digest)| immutable.check((&at.name, tag), *digest, None))?;
        }
        let era = self.tagging(scope, has_tags)?.unwrap_or_default();
        let signer = if cause == DeleteCause::Untagged { by_retention(act) } else { act.clone() };
        let repository = (cause == DeleteCause::Repository).then_some(act.at);
        let mut records = Vec::new();
        for deletion in deletions {
            let id = self.author_state.seq;
            let mut tags = by_manifest(deletion.tags.iter().map(|(tag, digest)| (*digest, tag.clone())));
            let mut labels = by_manifest(deletion.labels.iter().copied());
            for TakenManifest { digest, role, .. } in &deletion.manifests {
                let mark = DeletionMark { id, is_part: *role != PartRole::Image, repository };
                let marked = author::marked(&signer, mark);
                let tags = tags.remove(digest).unwrap_or_default();
                // Webhooks find the tags of a deleted manifest right before its record.
                for tag in &tags {
                    let value = author::untagged_with(mark, era);
                    records.push(self.sign_version(Topic::tag(scope, &at.name, tag), Some(&value), due, act)?);
                }
                records.push(self.sign_version(Topic::manifest(scope, &at.name, digest), None, due, &marked)?);
                for label in labels.remove(digest).unwrap_or_default() {
                    records.push(self.sign_version(
                        label_topic(scope, &at.name, *digest, label),
                        None,
                        due,
                        &marked,
                    )?);
                }
                let what = EventDetail::ManifestDeleted { repository: at.name.clone(), digest: *digest, tags };
                self.emit_in(Some(scope), act, what)?;
            }
            for (digest, tag) in
                tags.into_iter().flat_map(|(digest, tags)| tags.into_iter().map(move |tag| (digest, tag)))
            {
                let value = author::untagged_with(DeletionMark { id, is_part: true, repository }, era);
                records.push(self.sign_version(Topic::tag(scope, &at.name, &tag), Some(&value), due, act)?);
                self.emit_in(Some(scope), act, EventDetail::TagDeleted { repository: at.name.clone(), tag, digest })?;
            }
        }
        self.apply_own(&records, due, act)
    }
}
