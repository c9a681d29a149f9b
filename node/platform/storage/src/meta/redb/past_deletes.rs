//! Reads a delete back from its records, and compares it with the present.
//!
//! The records of a delete are neighbours in their author's sequence, so the cost is that of the delete and not of the
//! repository. 0.6.0 set no marks. Of its deletes, an image's tags have the image's moment, and its parts follow soon.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use protocol::delete_hold::RETENTION_ACTOR;
use protocol::deletion::DeletionMark;
use protocol::record::governed::LabelAssignmentKey;
use protocol::record::value::{ManifestValue, Value};
use protocol::record::{RecordId, RecordKey, RecordKind, ScopeId, StoredRecord};
use protocol::selection::attachment_subject;
use protocol::view::{Topic, TopicView, VersionState};
use protocol::{Digest, RepositoryName, Tag, Timestamp};
use redb::ReadableTable;

use super::claims::manifest_value;
use super::failure::Failure;
use super::records::{NumberRow, VersionRow};
use super::tables::{StoredRepository, Tables};
use super::{records, tables};
use crate::meta::deletion::{Deletion, FoundDelete, PartRole, PastDelete, TakenManifest};
use crate::meta::rows::{EntryRow, TagRow};
use crate::meta::{Listing, TagVersion, actor_name, entry};

/// The time after an image's delete in which 0.6.0 deleted its parts and labels.
const UNMARKED_WITHIN: Duration = Duration::from_secs(60);

/// The most records in each direction that are read beyond those that certainly have the delete's mark or moment.
const MAX_PASSED: usize = 256;

/// The most records of one delete that are read in each direction.
const MAX_RECORDS: usize = 200_000;

/// The state of a deleted tag's name, for the image that had it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TagClaim {
    /// The tag is deleted, and named the image last.
    Free,
    /// It names the image.
    Set,
    /// It names another image, did so last, or waits for a gate to name one.
    Taken,
}

impl<T: ReadableTable<&'static [u8], &'static [u8]>> Tables<T> {
    pub(super) fn topic_number(&self, topic: &Topic) -> Result<Option<u64>, Failure> {
        self.topics.number(&records::topic(topic))
    }

    pub(super) fn view_of(&self, topic: &Topic) -> Result<TopicView, Failure> {
        Ok(self.topic_number(topic)?.map_or(Ok(None), |number| self.kept.view_of(number))?.unwrap_or_default())
    }

    /// The last version of a topic that is no delete.
    pub(super) fn last_version(&self, topic: &Topic) -> Result<Option<StoredRecord>, Failure> {
        self.view_of(topic)?.said.map(|said| self.library().promised_id(&said.id)).transpose()
    }

    /// The greatest head of a topic that is a delete.
    pub(super) fn deleting_head(&self, topic: &Topic) -> Result<Option<StoredRecord>, Failure> {
        let Some(number) = self.topic_number(topic)? else { return Ok(None) };
        self.kept.heads_of(number, true, 1)?.first().map(|head| self.library().promised_id(&head.id)).transpose()
    }

    /// The delete that is in force for a topic, or else the one that its live version follows.
    pub(super) fn last_delete(&self, topic: &Topic) -> Result<Option<StoredRecord>, Failure> {
        let Some(live) = self.view_of(topic)?.live else { return self.deleting_head(topic) };
        self.greatest_before(&self.library().promised_id(&live)?, true)
    }

    /// The greatest valid record that one follows, among the deletes or among the others.
    fn greatest_before(&self, stored: &StoredRecord, deletes: bool) -> Result<Option<StoredRecord>, Failure> {
        let mut greatest = None;
        for id in stored.record.body().into_iter().flat_map(|body| &body.prev) {
            let state = self.valid_state(id)?.filter(|state| state.deletes == deletes);
            greatest = greatest.max(state.map(|state| state.rank));
        }
        greatest.map(|rank| self.library().promised_id(&rank.id)).transpose()
    }

    /// The state of a record, unless it is absent or void.
    fn valid_state(&self, id: &RecordId) -> Result<Option<VersionState>, Failure> {
        let Some(NumberRow { number, place: Some(place) }) = self.numbers.get(&id.0)? else { return Ok(None) };
        let row: Option<VersionRow> = self.kept.get(&records::version(&place, number))?;
        Ok(row.and_then(|row| row.standing(*id)).filter(|state| state.void.is_none()))
    }

    /// Whether a delete is a head, and no version of its topic is live.
    fn is_in_effect(&self, delete: &StoredRecord) -> Result<bool, Failure> {
        let Some(topic) = Topic::of(&delete.record) else { return Ok(false) };
        Ok(self.valid_state(&delete.record.id())?.is_some_and(|state| state.head) && self.view_of(&topic)?.is_deleted())
    }

    /// The target of a tag before this delete.
    fn target_before(&self, delete: &StoredRecord) -> Result<Option<Digest>, Failure> {
        Ok(self.greatest_before(delete, false)?.and_then(|version| TagVersion::read(&version).ok()?.digest))
    }

    /// The target of a tag's last version that is no delete.
    pub(super) fn last_target(&self, topic: &Topic) -> Result<Option<Digest>, Failure> {
        Ok(self.last_version(topic)?.and_then(|version| TagVersion::read(&version).ok()?.digest))
    }

    /// The value of a manifest's last push.
    pub(super) fn last_value(&self, topic: &Topic) -> Result<Option<ManifestValue>, Failure> {
        Ok(self.last_version(topic)?.as_ref().and_then(manifest_value))
    }

    pub(super) fn tag_claim(
        &self,
        (scope, at): (ScopeId, &StoredRepository),
        tag: &Tag,
        digest: Digest,
    ) -> Result<TagClaim, Failure> {
        if let Some(row) = self.tags.get::<TagRow>(&tables::tag(at, tag))? {
            return Ok(if row.digest == digest { TagClaim::Set } else { TagClaim::Taken });
        }
        // A tag that was pushed since and waits for a gate would be dropped if its name were set now.
        let pending = Topic { scope, kind: RecordKind::HELD_TAG, key: RecordKey::tag(&at.name, tag) };
        let pending = self.entries.get::<EntryRow>(&entry::key(&pending))?.and_then(|row| row.value);
        if let Some(Ok(Value::HeldTag(pending))) = pending.map(|value| Value::read(RecordKind::HELD_TAG, &value))
            && pending.previous.is_none()
            && pending.digest.is_some_and(|awaited| awaited != digest)
        {
            return Ok(TagClaim::Taken);
        }
        let is_last = self.last_target(&Topic::tag(scope, &at.name, tag))? == Some(digest);
        Ok(if is_last { TagClaim::Free } else { TagClaim::Taken })
    }

    /// Lists the manifests of a repository that have records, alive or not.
    pub(super) fn recorded_manifests(
        &self,
        scope: ScopeId,
        name: &RepositoryName,
        after: Option<&Digest>,
        most: usize,
    ) -> Result<Listing<Digest>, Failure> {
        let after = after.map(Digest::to_key);
        self.topics
            .page(&records::manifests_of(&scope, name), after.as_deref(), most, |key, _| Ok(Digest::from_key(key)))
    }

    /// The valid deletes that an author wrote together with this one, which is among them.
    fn written_with(&self, delete: &StoredRecord) -> Result<Vec<StoredRecord>, Failure> {
        let NumberRow { number, place } = self.numbers.promised(&delete.record.id().0)?;
        let Some(place) = place else { return Ok(Vec::new()) };
        let prefix = tables::join(&[&place.author.to_be_bytes(), &place.position.incarnation.0.to_be_bytes()]);
        let start = tables::join(&[&place.position.seq.to_be_bytes(), &number.to_be_bytes()]);
        let is_marked = DeletionMark::of(delete).is_some();
        let moment = delete.record.time().moment();
        let mut found = vec![delete.clone()];
        for is_forward in [false, true] {
            let (mut key, mut passed) = (start.clone(), 0);
            for _ in 0..MAX_RECORDS {
                let next = if is_forward {
                    self.places.page(&prefix, Some(&key), 1, |rest, _| Ok(Some(rest.to_vec())))?.items.pop()
                } else {
                    self.places.last_below(&prefix, &key)?
                };
                let Some(next) = next else { break };
                key = next;
                let number = key.get(size_of::<u64>()..).and_then(records::read_number);
                let number = number.ok_or_else(|| self.places.damaged(&key, "the position can't be read"))?;
                let other = self.library().promised(number)?;
                let written = other.record.time().moment();
                let is_member = is_same_delete(delete, &other);
                // A record about the level of the mesh may lie between those of one transaction.
                let has_ended = if is_marked {
                    !is_member && other.record.scope() == delete.record.scope()
                } else {
                    written < moment || written > moment.plus(UNMARKED_WITHIN)
                };
                passed += usize::from(if is_marked { !is_member } else { written != moment });
                if has_ended || passed > MAX_PASSED {
                    break;
                }
                if is_member && self.valid_state(&other.record.id())?.is_some_and(|state| state.deletes) {
                    found.push(other);
                }
            }
        }
        Ok(found)
    }
}

fn account(stored: &StoredRecord) -> Option<&str> {
    Some(actor_name(&stored.record.body()?.actor).trim_start_matches(RETENTION_ACTOR))
}

/// Whether two records may be of one delete. Without marks their times have to tell the rest.
fn is_same_delete(one: &StoredRecord, other: &StoredRecord) -> bool {
    let id = |stored| DeletionMark::of(stored).map(|mark| mark.id);
    one.record.author() == other.record.author()
        && one.record.scope() == other.record.scope()
        && id(one) == id(other)
        && (id(one).is_some() || account(one) == account(other))
}

/// Whether the delete of a tag is a part of that of its target.
pub(super) fn went_with(tag: &StoredRecord, manifest: &StoredRecord) -> bool {
    let is_marked = DeletionMark::of(tag).is_some();
    is_same_delete(tag, manifest) && (is_marked || tag.record.time().moment() == manifest.record.time().moment())
}

/// A tag's delete, with the target that it had.
#[derive(Clone, Debug)]
struct TagDelete {
    tag: Tag,
    digest: Digest,
    record: StoredRecord,
}

/// The deletes that were written together in one repository, by the manifest that they belong to.
#[derive(Debug, Default)]
struct Written {
    /// The time of the delete around which they were read.
    moment: Timestamp,
    manifests: BTreeMap<Digest, StoredRecord>,
    tags: BTreeMap<Digest, Vec<TagDelete>>,
    attachments: BTreeMap<Digest, Vec<TagDelete>>,
    referrers: BTreeMap<Digest, Vec<Digest>>,
    labels: BTreeMap<Digest, Vec<(u32, StoredRecord)>>,
}

/// A manifest whose share of a delete is still to be read.
struct Visit {
    digest: Digest,
    role: PartRole,
    written: Rc<Written>,
    with_tags: bool,
}

/// Reads the deletes of one repository.
pub(super) struct DeleteReader<'a, T> {
    tables: &'a Tables<T>,
    scope: ScopeId,
    at: StoredRepository,
    /// The deletes that were read last. Those of a whole run of 0.6.0 are one group.
    last: Option<Rc<Written>>,
}

impl<'a, T: ReadableTable<&'static [u8], &'static [u8]>> DeleteReader<'a, T> {
    pub(super) const fn new(tables: &'a Tables<T>, scope: ScopeId, at: StoredRepository) -> Self {
        Self { tables, scope, at, last: None }
    }

    fn topic(&self, digest: &Digest) -> Topic {
        Topic::manifest(self.scope, &self.at.name, digest)
    }

    /// The last delete of a manifest.
    pub(super) fn of_manifest(&mut self, digest: Digest) -> Result<FoundDelete, Failure> {
        let topic = self.topic(&digest);
        let has_push = self.tables.view_of(&topic)?.said.is_some();
        match self.tables.last_delete(&topic)?.filter(|_| has_push) {
            Some(delete) => self.read(digest, &delete).map(FoundDelete::Found),
            None if self.tables.listed(&self.at, &digest)?.is_some() => Ok(FoundDelete::NotDeleted),
            None => Ok(FoundDelete::Unknown),
        }
    }

    /// The last delete of a tag. It includes that of the image, if the tag went with it or the image is deleted too.
    pub(super) fn of_tag(&mut self, tag: &Tag) -> Result<FoundDelete, Failure> {
        let topic = Topic::tag(self.scope, &self.at.name, tag);
        let is_live = self.tables.view_of(&topic)?.live.is_some();
        let delete = self.tables.last_delete(&topic)?;
        let target = match &delete {
            Some(delete) if is_live => self.tables.target_before(delete)?,
            Some(_) => self.tables.last_target(&topic)?,
            None => None,
        };
        let Some((delete, image)) = delete.zip(target) else {
            return Ok(if is_live { FoundDelete::NotDeleted } else { FoundDelete::Unknown });
        };
        let claim = self.tables.tag_claim((self.scope, &self.at), tag, image)?;
        if claim == TagClaim::Taken {
            return Ok(FoundDelete::TagTaken(image));
        }
        let is_gone = self.tables.listed(&self.at, &image)?.is_none();
        let of_image = self.tables.last_delete(&self.topic(&image))?;
        let mut past = PastDelete { image, record: None, deletion: Deletion::default(), taken_tags: Vec::new() };
        if of_image.is_some_and(|of_image| is_gone || went_with(&delete, &of_image))
            && let FoundDelete::Found(found) = self.of_manifest(image)?
        {
            past = found;
        }
        if claim == TagClaim::Free && past.deletion.tags.iter().all(|(taken, _)| taken != tag) {
            past.deletion.tags.push((tag.clone(), image));
        }
        Ok(FoundDelete::Found(past))
    }

    /// Collects what went with a manifest, and is still deleted for that reason.
    fn read(&mut self, image: Digest, delete: &StoredRecord) -> Result<PastDelete, Failure> {
        let record = self.tables.is_in_effect(delete)?.then(|| delete.clone());
        let mut past = PastDelete { image, record, deletion: Deletion::default(), taken_tags: Vec::new() };
        let written = self.written(&image, delete)?;
        let mut open = VecDeque::from([Visit { digest: image, role: PartRole::Image, written, with_tags: true }]);
        let (mut seen, mut seen_tags) = (BTreeSet::new(), BTreeSet::new());
        while let Some(Visit { digest, role, written, with_tags }) = open.pop_front() {
            let Some(delete) = written.manifests.get(&digest).filter(|_| seen.insert(digest)) else { continue };
            let Some(value) = self.tables.last_value(&self.topic(&digest))? else { continue };
            if self.tables.is_in_effect(delete)? {
                let artifact_type =
                    self.tables.deleted_manifest_row(&self.at, &digest)?.and_then(|row| row.artifact_type);
                past.deletion.manifests.push(TakenManifest { digest, role, artifact_type });
            }
            for (label, record) in written.labels.get(&digest).into_iter().flatten() {
                if self.tables.is_in_effect(record)? {
                    past.deletion.labels.push((digest, *label));
                }
            }
            let own = written.tags.get(&digest).into_iter().flatten();
            let attaching = || written.attachments.get(&digest).into_iter().flatten();
            for tag in own.filter(|tag| with_tags && went_with(&tag.record, delete)).chain(attaching()) {
                if seen_tags.insert(tag.tag.clone()) {
                    self.add_tag(&mut past, tag)?;
                }
            }
            let visit = |digest, role| Visit { digest, role, written: Rc::clone(&written), with_tags: true };
            let referrers = written.referrers.get(&digest).into_iter().flatten();
            open.extend(referrers.map(|referrer| visit(*referrer, PartRole::Referrer)));
            open.extend(attaching().map(|tag| visit(tag.digest, PartRole::Attachment)));
            for child in value.children {
                if written.manifests.contains_key(&child) {
                    open.push_back(visit(child, PartRole::Platform));
                } else if self.tables.listed(&self.at, &child)?.is_none()
                    && let Some(delete) = self.tables.deleting_head(&self.topic(&child))?
                {
                    // Another delete took a child that the index needs. Its tags are that delete's own matter.
                    let written = self.written(&child, &delete)?;
                    open.push_back(Visit { digest: child, role: PartRole::Platform, written, with_tags: false });
                }
            }
        }
        past.deletion.tags.sort();
        past.taken_tags.sort();
        Ok(past)
    }

    fn add_tag(&self, past: &mut PastDelete, delete: &TagDelete) -> Result<(), Failure> {
        let TagDelete { tag, digest, record } = delete;
        match self.tables.tag_claim((self.scope, &self.at), tag, *digest)? {
            TagClaim::Free if self.tables.is_in_effect(record)? => past.deletion.tags.push((tag.clone(), *digest)),
            // A later delete of the restored tag stands.
            TagClaim::Free | TagClaim::Set => {}
            TagClaim::Taken => past.taken_tags.push(tag.clone()),
        }
        Ok(())
    }

    /// The deletes that were written with that of a manifest.
    fn written(&mut self, digest: &Digest, delete: &StoredRecord) -> Result<Rc<Written>, Failure> {
        let moment = delete.record.time().moment();
        let has_it = |written: &&Rc<Written>| {
            written.moment == moment
                && written.manifests.get(digest).is_some_and(|known| known.record.id() == delete.record.id())
        };
        if let Some(written) = self.last.as_ref().filter(has_it) {
            return Ok(Rc::clone(written));
        }
        let mut written = Written { moment, ..Written::default() };
        for record in self.tables.written_with(delete)? {
            self.sort_in(&mut written, record)?;
        }
        Ok(Rc::clone(self.last.insert(Rc::new(written))))
    }

    fn sort_in(&self, written: &mut Written, record: StoredRecord) -> Result<(), Failure> {
        let Some(topic) = Topic::of(&record.record) else { return Ok(()) };
        let name = &self.at.name;
        match topic.kind {
            RecordKind::MANIFEST => {
                let Some((_, digest)) = topic.key.as_manifest().filter(|(of, _)| of == name) else { return Ok(()) };
                if let Some(subject) = self.tables.last_value(&topic)?.and_then(|value| value.subject) {
                    written.referrers.entry(subject).or_default().push(digest);
                }
                written.manifests.entry(digest).or_insert(record);
            }
            RecordKind::TAG => {
                let Some((_, tag)) = topic.key.as_tag().filter(|(of, _)| of == name) else { return Ok(()) };
                let Some(digest) = self.tables.target_before(&record)? else { return Ok(()) };
                let delete = TagDelete { tag, digest, record };
                if let Some(subject) = attachment_subject(delete.tag.as_str()) {
                    written.attachments.entry(subject).or_default().push(delete.clone());
                }
                written.tags.entry(digest).or_default().push(delete);
            }
            RecordKind::LABELLED => {
                if let Some(key) = LabelAssignmentKey::read(&topic.key).filter(|key| key.repository == *name) {
                    written.labels.entry(key.digest).or_default().push((key.label, record));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
