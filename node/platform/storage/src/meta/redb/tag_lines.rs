//! Reads a tag's [`TagLine`] from its records, and makes the line of its next record.

use protocol::record::value::{ManifestValue, TagValue};
use protocol::record::{KindValue as _, ScopeId, StoredRecord};
use protocol::release::belongs_to;
use protocol::selection::attachment_subject;
use protocol::tag_line::{TagLine, TagStep};
use protocol::trust::MeshTrust;
use protocol::view::Topic;
use protocol::{Digest, RepositoryName, Tag, Timestamp};
use redb::ReadableTable;

use super::failure::Failure;
use super::records;
use super::tables::Tables;
use super::writing::Writing;
use crate::meta::{MAX_HEADS, MetaError, MetaStore};

/// The most records from which a line is rebuilt.
const MAX_STEPS: usize = 256;

type TagName<'a> = (ScopeId, &'a RepositoryName, &'a Tag);

/// The version and the line of a record that sets a tag.
fn recorded(stored: &StoredRecord) -> Option<(Digest, TagLine)> {
    let tag = TagValue::from_bytes(stored.value.as_deref()?).ok()?;
    let mut line = tag.line.bounded();
    // Sites check the time of a record, but not those in its line.
    line.withdrawn.iter_mut().for_each(|(_, at)| *at = stored.record.time().moment().min(*at));
    Some((tag.digest?, line))
}

impl<T: ReadableTable<&'static [u8], &'static [u8]>> Tables<T> {
    /// The children of an index, also of a deleted one.
    fn recorded_children(&self, (scope, name, _): TagName<'_>, digest: &Digest) -> Result<Vec<Digest>, Failure> {
        let number = self.topics.number(&records::topic(&Topic::manifest(scope, name, digest)))?;
        let said = number.map_or(Ok(None), |it| self.kept.view_of(it))?.and_then(|view| view.said);
        let stored = said.map(|it| self.library().promised_id(&it.id)).transpose()?;
        Ok(stored.and_then(|it| ManifestValue::from_bytes(&it.value?).ok()).map(|it| it.children).unwrap_or_default())
    }

    /// The line of a tag, before `next` is set. It is empty if the next record needs none.
    fn tag_line(&self, tag: TagName<'_>, trust: &MeshTrust, next: Option<Digest>) -> Result<TagLine, Failure> {
        let topic = Topic::tag(tag.0, tag.1, tag.2);
        let Some(number) = self.topics.number(&records::topic(&topic))? else { return Ok(TagLine::default()) };
        let view = self.kept.view_of(number)?.unwrap_or_default();
        let index = next.map_or(Ok(Vec::new()), |next| self.recorded_children(tag, &next))?;
        if let Some(live) = view.live.filter(|_| view.heads + view.deletes == 1 && view.voids == 0)
            && let Some((digest, line)) = recorded(&self.library().promised_id(&live)?)
            && (!line.is_empty() || next == Some(digest))
            && (index.is_empty() || !belongs_to(&digest, &self.recorded_children(tag, &digest)?, &index))
        {
            return Ok(line);
        }
        let step = |(digest, line), at| -> Result<_, Failure> {
            let children = self.recorded_children(tag, &digest)?;
            Ok(TagStep { digest, children, at, line, is_void: false, is_head: false })
        };
        let (heads, mut versions) = (self.kept.heads_of(number, false, MAX_HEADS)?, self.kept.versions_of(number)?);
        versions.sort_unstable_by_key(|(row, number)| (row.time, *number));
        let (skipped, mut steps) = (versions.len().saturating_sub(MAX_STEPS), Vec::new());
        for (digest, at) in self.history.former_targets(&topic, trust)?.into_iter().rev().filter(|_| skipped == 0) {
            steps.push((false, step((digest, TagLine::default()), at)?));
        }
        for (row, number) in &versions[skipped..] {
            let stored = self.library().promised(*number)?;
            let (id, Some(version)) = (stored.record.id(), recorded(&stored)) else { continue };
            let is_void = row.standing(id).is_none_or(|it| it.void.is_some());
            let is_head = heads.iter().any(|head| head.id == id);
            steps.push((view.live == Some(id), TagStep { is_void, is_head, ..step(version, row.time.moment())? }));
        }
        // A slow clock must not put a record before those that it follows.
        steps.sort_by_key(|(is_live, step)| (*is_live, step.is_head));
        Ok(TagLine::replay(&Vec::from_iter(steps.into_iter().map(|(_, step)| step)), &index))
    }
}

impl Writing<'_> {
    /// The line for a record that sets a tag.
    pub(super) fn next_line(
        &self,
        tag: TagName<'_>,
        digest: Digest,
        rollback: Option<Timestamp>,
    ) -> Result<TagLine, Failure> {
        if attachment_subject(tag.2.as_str()).is_some() {
            return Ok(TagLine::default());
        }
        // A rollback withdraws the current version even if that is a part of its target.
        let mut line = self.tables.tag_line(tag, &self.trust, rollback.is_none().then_some(digest))?;
        if !line.is_empty() {
            line.release(digest, rollback);
        }
        Ok(line.bounded())
    }
}

impl MetaStore {
    /// The line of a tag. It goes on after a delete, since Harbor's API moves a tag by deleting it first.
    pub fn tag_line(&self, name: &RepositoryName, tag: &Tag) -> Result<TagLine, MetaError> {
        self.read(|view| {
            let tables = view.all()?;
            let Some((scope, _)) = tables.named(name)? else { return Ok(TagLine::default()) };
            tables.tag_line((scope, name, tag), &self.trust(), None)
        })
    }
}
