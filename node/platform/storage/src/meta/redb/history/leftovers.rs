//! State that depends on records which leave: what must outlive them, and what goes with the last of them.

use std::collections::BTreeSet;

use protocol::identity::NodeKey;
use protocol::record::{Record, RecordKind, StoredRecord};
use protocol::trust::MeshTrust;
use protocol::view::{Topic, ViewStore as _};
use protocol::{Digest, RepositoryName, Tag, Timestamp};

use super::{FORMER, HistoryStep};
use crate::meta::redb::failure::Failure;
use crate::meta::redb::tables::StoredRepository;
use crate::meta::redb::writing::Writing;
use crate::meta::redb::{records, tables};
use crate::meta::rows::{EntryRow, ProjectRow};
use crate::meta::{MetaError, MetaStore, TagVersion, entry};

/// Most former targets that are kept of one tag.
const MAX_FORMER: usize = 16;

/// The stored manifests that a tag's removed versions named, newest first, each with its time and author.
type FormerTargets = Vec<(Digest, Timestamp, NodeKey)>;

fn former(tag: &Topic) -> Vec<u8> {
    tables::join(&[FORMER, &records::topic(tag)])
}

impl MetaStore {
    /// The last manifests stored here that a tag named in versions which cuts removed, newest first. Those that a stolen
    /// site set are left out.
    pub fn former_targets(&self, name: &RepositoryName, tag: &Tag) -> Result<Vec<(Digest, Timestamp)>, MetaError> {
        self.read(|view| {
            let project = view.projects()?.get::<ProjectRow>(name.project_str().as_bytes())?;
            let Some(ProjectRow { scope, .. }) = project else { return Ok(Vec::new()) };
            view.history()?.former_targets(&Topic::tag(scope, name, tag), &self.trust())
        })
    }
}

impl<T: redb::ReadableTable<&'static [u8], &'static [u8]>> tables::Rows<T> {
    pub(in crate::meta::redb) fn former_targets(
        &self,
        tag: &Topic,
        trust: &MeshTrust,
    ) -> Result<Vec<(Digest, Timestamp)>, Failure> {
        let mut targets: FormerTargets = self.get(&former(tag))?.unwrap_or_default();
        targets.retain(|(.., author)| trust.compromised_since(author).is_none());
        Ok(targets.into_iter().map(|(digest, at, _)| (digest, at)).collect())
    }
}

impl Writing<'_> {
    fn repository_of(&self, topic: &Topic, name: RepositoryName) -> Result<Option<StoredRepository>, Failure> {
        Ok(self.tables.project_number(&topic.scope)?.map(|project| StoredRepository { project, name }))
    }

    fn manifest_of(&self, topic: &Topic) -> Result<Option<(StoredRepository, Digest)>, Failure> {
        let key = topic.key.as_manifest().filter(|_| topic.kind == RecordKind::MANIFEST);
        key.map_or(Ok(None), |(name, digest)| Ok(self.repository_of(topic, name)?.map(|at| (at, digest))))
    }

    /// Writes a record, unless this site may not. A refusal precedes all writes, and must not hold up the cut.
    fn try_to_write(&mut self, topic: Topic, value: Option<&[u8]>, step: &HistoryStep) -> Result<(), Failure> {
        match self.write_record(topic, value, step.due, &step.act) {
            Ok(_) | Err(Failure::Refused(_)) => Ok(()),
            Err(failure) => Err(failure),
        }
    }

    /// Saves what a live manifest still needs of a record that is about to leave the view.
    pub(super) fn save_what_is_needed(&mut self, held: &StoredRecord, step: &HistoryStep) -> Result<(), Failure> {
        let Some(topic) = Topic::of(&held.record) else { return Ok(()) };
        if topic.kind == RecordKind::TAG {
            self.save_former_target(&topic, held)?;
            return self.save_untagged_time(&topic, held);
        }
        let Some((at, digest)) = self.manifest_of(&topic)? else { return Ok(()) };
        if !self.is_named(&at, &digest)? {
            return Ok(());
        }
        // The cut's author did not know this site's index or tag, which keeps the deleted manifest alive. Only the
        // push is repeated: the cut may be forged, and its revocation would not undo a delete signed by this site.
        let said = self.view(|view, _, _| view.topic(&topic).said)?;
        if said.is_some_and(|said| said.id == held.record.id())
            && held.value.is_some()
            && self.is_named_by_this_site(&topic, &at, digest)?
        {
            self.try_to_write(topic, held.value.as_deref(), step)?;
        }
        Ok(())
    }

    /// A site that can't fetch a tag's newest image falls back to an earlier one, however long ago the tag moved.
    fn save_former_target(&mut self, topic: &Topic, held: &StoredRecord) -> Result<(), Failure> {
        let state = self.view(|view, _, _| view.kept().version(&held.record.id()))?;
        let version = TagVersion::read(held).ok().filter(|_| state.is_some_and(|state| state.void.is_none()));
        let Some((version, (name, _))) = version.zip(topic.key.as_tag()) else { return Ok(()) };
        let Some(digest) = version.digest else { return self.tables.history.remove(&former(topic)).map(drop) };
        let Some(at) = self.repository_of(topic, name)? else { return Ok(()) };
        if !self.tables.manifests.has(&tables::item(&at, &digest))? {
            return Ok(());
        }
        let mut targets: FormerTargets = self.tables.history.get(&former(topic))?.unwrap_or_default();
        // A repeated version stands for a rollback. That is all that is left of one if an older site wrote the head.
        let withdraws = targets.first().is_some_and(|(last, ..)| version.line.withdrawn_at(last).is_some());
        targets.retain(|(known, ..)| *known != digest || version.line.is_empty() || withdraws);
        targets.insert(0, (digest, version.at, held.record.author()));
        targets.dedup_by_key(|(known, ..)| *known);
        targets.truncate(MAX_FORMER);
        self.tables.history.put(&former(topic), &targets)
    }

    /// Retention counts an untagged image's age from the time its last tag left it, which may be longer than a window.
    fn save_untagged_time(&mut self, topic: &Topic, held: &StoredRecord) -> Result<(), Failure> {
        let digest = TagVersion::read(held).ok().and_then(|version| version.digest);
        let Some(((name, _), digest)) = topic.key.as_tag().zip(digest) else { return Ok(()) };
        let Some(at) = self.repository_of(topic, name)? else { return Ok(()) };
        if self.tables.listed(&at, &digest)?.is_none() {
            return Ok(());
        }
        // A site that was away never gets the version that followed.
        let next = self.tables.followers_of(&held.record.id())?.iter().map(Record::time).max();
        let (key, left) = (tables::item(&at, &digest), next.unwrap_or(self.author_state.last).moment());
        if self.tables.untagged_times.get::<Timestamp>(&key)? < Some(left) {
            self.tables.untagged_times.put(&key, &left)?;
        }
        Ok(())
    }

    /// Whether a live tag or index of this site that no cut names leads to a manifest.
    fn is_named_by_this_site(&mut self, of: &Topic, at: &StoredRepository, digest: Digest) -> Result<bool, Failure> {
        let (mut open, mut seen, mut names) = (vec![digest], BTreeSet::from([digest]), super::CutNames::default());
        while let Some(digest) = open.pop() {
            let (tags, parents) =
                (self.tags_of(at, &digest)?, self.tables.parents.digests(&tables::item(at, &digest))?);
            let tags = tags.iter().map(|tag| Topic::tag(of.scope, &at.name, tag));
            for topic in tags.chain(parents.iter().map(|parent| Topic::manifest(of.scope, &at.name, parent))) {
                let Some(live) = self.view(|view, _, _| view.topic(&topic).live)? else { continue };
                let live = self.tables.library().promised_id(&live)?.record;
                if live.author() == self.author.key() && names.fate(&self.tables, &live)? == super::Fate::Stays {
                    return Ok(true);
                }
            }
            open.extend(parents.into_iter().filter(|parent| seen.insert(*parent)));
        }
        Ok(false)
    }

    /// Removes the rows that refer to a manifest's record by number. The next `follow` describes the manifest anew.
    pub(super) fn release_description(&mut self, record: &Record) -> Result<(), Failure> {
        let Some(topic) = Topic::of(record) else { return Ok(()) };
        let Some((at, digest)) = self.manifest_of(&topic)? else { return Ok(()) };
        if self.described_by(&at, &digest)? == Some(self.tables.place_of(&record.id())?.0) {
            self.follow_remote(&topic.scope, &at, &digest, false)?;
        }
        Ok(())
    }

    /// Removes what is left of a topic that has had no record for a window.
    pub(super) fn clean_up_after(&mut self, topic: &Topic, step: &HistoryStep) -> Result<(), Failure> {
        if self.tables.topics.has(&records::topic(topic))? {
            return Ok(());
        }
        self.tables.history.remove(&former(topic))?;
        self.forget_deleted_rows(topic)?;
        // The row of the latest change stays: amendments are based on its number.
        if let Some(EntryRow { at, value: None }) = self.tables.entries.get(&entry::key(topic))?
            && at < self.totals.entries
        {
            self.tables.entry_changes.remove(&tables::position(at))?;
            self.tables.entries.remove(&entry::key(topic))?;
        }
        let Some((at, digest)) = self.manifest_of(topic)? else { return Ok(()) };
        if !self.trust.may_cut(&self.author.key(), &self.author.membership().grant) || self.is_named(&at, &digest)? {
            return Ok(());
        }
        let labels = format!("{}@{digest}\0", at.name);
        for (kind, prefix) in [(RecordKind::VERDICT, topic.key.as_bytes()), (RecordKind::LABELLED, labels.as_bytes())] {
            let found = self.view(|view, _, _| view.kept().topics(&topic.scope, kind, prefix))?;
            for (key, _) in found.into_iter().filter(|(_, view)| view.live.is_some()) {
                self.try_to_write(Topic { scope: topic.scope, kind, key }, None, step)?;
            }
        }
        Ok(())
    }
}
