//! The records that undo a delete. Each repeats the deleted version, and states the time that it had.
//!
//! The rows follow as for any record: [`super::holds`] returns the bytes, and [`super::deleted_rows`] the local values.

use std::collections::BTreeSet;

use protocol::record::value::TagValue;
use protocol::record::{RecordId, ScopeId, ValueLayout as _};
use protocol::selection::attachment_subject;
use protocol::view::Topic;
use protocol::{Digest, Tag};

use super::claims::manifest_value;
use super::deletion::{label_topic, sets_labels};
use super::failure::Failure;
use super::past_deletes::TagClaim;
use super::tables::StoredRepository;
use super::writing::Writing;
use crate::meta::deletion::{Deletion, RestoreDeletions, RestoreOutcome};
use crate::meta::{EventDetail, author};

impl Writing<'_> {
    /// See [`crate::meta::MetaStore::restore`].
    pub(super) fn restore_deletions(&mut self, restore: &RestoreDeletions) -> Result<RestoreOutcome, Failure> {
        let RestoreDeletions { repository, project, deletions, due, act } = restore;
        let named = self.tables.named(repository)?.filter(|(scope, _)| scope == project);
        let Some((scope, at)) = named else { return Ok(RestoreOutcome::NoProject) };
        let era = match self.tagging(scope, deletions.iter().any(|deletion| !deletion.tags.is_empty()))? {
            Ok(era) => era,
            Err(site) => return Ok(RestoreOutcome::NotHome(site)),
        };
        let mut restored = Deletion::default();
        let mut records = Vec::new();
        let mut signed = BTreeSet::new();
        // A peer may get the records in several batches, so parts precede their image, and signatures its tags.
        for manifest in deletions.iter().flat_map(|deletion| deletion.manifests.iter().rev()) {
            if !signed.contains(&manifest.digest)
                && let Some(record) = self.sign_manifest_again(scope, &manifest.digest, restore)?
            {
                records.push(record);
                signed.insert(manifest.digest);
                restored.manifests.push(manifest.clone());
            }
        }
        restored.manifests.reverse();

        let labels = BTreeSet::from_iter(deletions.iter().flat_map(|deletion| deletion.labels.iter().copied()));
        let may_label = sets_labels(self.author, &self.trust);
        let labels_left = if may_label { 0 } else { labels.len() };
        for (digest, label) in labels.into_iter().filter(|_| may_label) {
            let topic = label_topic(scope, repository, digest, label);
            if self.tables.view_of(&topic)?.is_deleted()
                && (signed.contains(&digest) || self.tables.listed(&at, &digest)?.is_some())
                && let Some(value) = self.tables.last_version(&topic)?.and_then(|version| version.value)
            {
                records.push(self.sign_version(topic, Some(&value), *due, act)?);
                restored.labels.push((digest, label));
            }
        }

        let mut tags = Vec::from_iter(deletions.iter().flat_map(|deletion| &deletion.tags));
        tags.sort_by_key(|(tag, _)| (attachment_subject(tag.as_str()).is_none(), tag));
        tags.dedup_by_key(|(tag, _)| tag.clone());
        let mut taken_tags = Vec::new();
        for (tag, digest) in tags {
            match self.tables.tag_claim((scope, &at), tag, *digest)? {
                TagClaim::Free if signed.contains(digest) || self.tables.listed(&at, digest)?.is_some() => {
                    records.push(self.sign_tag_again((scope, &at), (tag, *digest), era, restore)?);
                    restored.tags.push((tag.clone(), *digest));
                }
                TagClaim::Free | TagClaim::Set => {}
                TagClaim::Taken => taken_tags.push(tag.clone()),
            }
        }
        self.apply_own(&records, *due, act)?;
        Ok(RestoreOutcome::Done { restored, taken_tags, labels_left })
    }

    /// Signs the last push of a manifest again, if the manifest is deleted.
    fn sign_manifest_again(
        &mut self,
        scope: ScopeId,
        digest: &Digest,
        restore: &RestoreDeletions,
    ) -> Result<Option<RecordId>, Failure> {
        let RestoreDeletions { repository, due, act, .. } = restore;
        let topic = Topic::manifest(scope, repository, digest);
        if !self.tables.view_of(&topic)?.is_deleted() {
            return Ok(None);
        }
        let Some(pushed) = self.tables.last_version(&topic)? else { return Ok(None) };
        let Some(value) = manifest_value(&pushed) else { return Ok(None) };
        let value = author::fitted(value.restoring(pushed.record.time().moment()));
        let record = self.sign_version(topic, Some(&value), *due, act)?;
        let what = EventDetail::ManifestPushed { repository: repository.clone(), digest: *digest, tags: Vec::new() };
        self.emit_in(Some(scope), act, what)?;
        Ok(Some(record))
    }

    fn sign_tag_again(
        &mut self,
        (scope, at): (ScopeId, &StoredRepository),
        (tag, digest): (&Tag, Digest),
        era: author::Era,
        restore: &RestoreDeletions,
    ) -> Result<RecordId, Failure> {
        let topic = Topic::tag(scope, &at.name, tag);
        let pushed = self.tables.last_version(&topic)?.and_then(|version| {
            let (value, _) = TagValue::decode(version.value.as_deref()?).ok()?;
            Some(value.pushed(version.record.time().moment()))
        });
        let line = self.next_line((scope, &at.name, tag), digest, None)?;
        let value = author::restored(digest, era, line, pushed.unwrap_or(restore.act.at));
        let record = self.sign_version(topic, Some(&value), restore.due, &restore.act)?;
        let what = EventDetail::TagDecided { repository: at.name.clone(), tag: tag.clone(), digest };
        self.emit_in(Some(scope), &restore.act, what)?;
        Ok(record)
    }
}
