//! Reads events after a cursor: from the records in their order of arrival, and from the audit log.

use std::collections::VecDeque;

use api_types::webhooks::{RegistryEvent, RegistryEventPage, RegistryEventType};
use auth::policy::{Permission, Resource, Verb, Visibility};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use protocol::record::{HybridTime, ScopeId};
use serde::{Deserialize, Serialize};
use storage::meta::MetaError;

use crate::{EventError, Webhooks, from_audit, from_records};

/// Records, and entries of the audit log, that are read at once.
const PAGE: usize = 256;

/// The most pages read for one response, and the number of events at which it stops.
const PAGES_FOR_ANSWER: usize = 64;
const EVENTS_IN_ANSWER: usize = 500;

/// The purpose string for sealing cursors.
const CURSOR_PURPOSE: &str = "cursor of events";

/// The read position in both sources.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct EventCursor {
    pub(super) records: u64,
    pub(super) audit: u64,
}

/// An event with its position.
#[derive(Debug)]
pub(super) struct FoundEvent {
    pub(super) event: RegistryEvent,
    pub(super) scope: ScopeId,
    /// The sequence number of its record; `None` for an audit entry.
    pub(super) record: Option<u64>,
    /// The time its record was written.
    written: Option<HybridTime>,
    /// Whether it happened at this site.
    pub(super) is_own: bool,
    /// The cursor after it.
    cursor: EventCursor,
}

#[derive(Debug)]
pub(super) struct EventBatch {
    pub(super) events: Vec<FoundEvent>,
    pub(super) cursor: EventCursor,
    pub(super) more: bool,
    purged: bool,
}

impl EventBatch {
    /// The events, with those of records in the order in which they were written. The others stay where they are.
    pub(super) fn in_written_order(&self) -> Vec<&FoundEvent> {
        let mut sorted: Vec<_> = self.events.iter().filter(|found| found.written.is_some()).collect();
        sorted.sort_by_key(|found| found.written);
        let mut sorted = sorted.into_iter();
        self.events
            .iter()
            .filter_map(|found| if found.written.is_some() { sorted.next() } else { Some(found) })
            .collect()
    }
}

/// The events on one page of one source. Of their cursors only this source's half is set.
#[derive(Default)]
struct SourcePage {
    events: VecDeque<FoundEvent>,
    end: u64,
    more: bool,
    purged: bool,
}

/// A caller's event query.
#[derive(Clone, Debug, Default)]
pub struct EventQuery {
    /// A cursor, `start` or `now`.
    pub since: String,
    /// Only of this project.
    pub project: Option<String>,
    /// Only of these types, unless it is empty.
    pub types: Vec<RegistryEventType>,
}

/// Derives an event's id from the hash of its record or entry.
pub(super) fn event_id(hash: &str) -> String {
    blake3::hash(hash.as_bytes()).to_hex()[..32].to_owned()
}

impl Webhooks {
    /// The events after a cursor, of the projects whose log the caller may read.
    pub async fn events(&self, visibility: &Visibility, query: &EventQuery) -> Result<RegistryEventPage, EventError> {
        const READ: Permission = Permission::new(Resource::Log, Verb::List);
        let mut cursor = match query.since.as_str() {
            "start" => EventCursor::default(),
            "now" => EventCursor { records: self.store.meta().last_cursor()?, audit: self.audit.log().last() },
            sealed => self.open_cursor(sealed).ok_or(EventError::Cursor)?,
        };
        let mut page = RegistryEventPage { more: true, ..RegistryEventPage::default() };
        for _ in 0..PAGES_FOR_ANSWER {
            let batch = self.read_events(cursor).await?;
            (cursor, page.more, page.purged) = (batch.cursor, batch.more, page.purged || batch.purged);
            for FoundEvent { event, scope, cursor, .. } in batch.events {
                let is_wanted = query.project.as_ref().is_none_or(|project| *project == event.project)
                    && (query.types.is_empty() || query.types.contains(&event.kind));
                let is_visible = || {
                    self.model.read(|snapshot| {
                        snapshot.project_of(&scope).is_some_and(|it| visibility.has(snapshot, READ, &it.name))
                    })
                };
                if is_wanted && is_visible() {
                    page.events.push(RegistryEvent { cursor: self.seal_cursor(cursor), ..event });
                }
            }
            if !page.more || page.events.len() >= EVENTS_IN_ANSWER {
                break;
            }
            base::workers::yield_now().await;
        }
        // After a crash, the numbers of unsynced records are used again.
        self.store.meta().sync_records().await?;
        page.cursor = self.seal_cursor(cursor);
        Ok(page)
    }

    /// A mark that changes when there may be new events.
    #[must_use]
    pub fn event_mark(&self) -> (u64, u64) {
        (*self.store.meta().commits().borrow(), self.audit.log().last())
    }

    /// Seals a cursor. Plain positions would reveal the activity of other projects, and another site would accept them.
    fn seal_cursor(&self, cursor: EventCursor) -> String {
        let plain = [cursor.records.to_be_bytes(), cursor.audit.to_be_bytes()].concat();
        let sealed = self.store.meta().sealer().seal(&*self.entropy, CURSOR_PURPOSE, &plain);
        // With a letter in front, it never looks like a flag on a command line.
        format!("c{}", URL_SAFE_NO_PAD.encode(sealed.unwrap_or_default()))
    }

    fn open_cursor(&self, text: &str) -> Option<EventCursor> {
        let sealed = URL_SAFE_NO_PAD.decode(text.strip_prefix('c')?).ok()?;
        let plain = self.store.meta().sealer().open(CURSOR_PURPOSE, &sealed)?;
        let (records, audit) = (*plain.first_chunk()?, *plain.last_chunk()?);
        Some(EventCursor { records: u64::from_be_bytes(records), audit: u64::from_be_bytes(audit) })
    }

    /// One page of each source, merged by time. Each source keeps its own order.
    pub(super) async fn read_events(&self, from: EventCursor) -> Result<EventBatch, MetaError> {
        // Read the audit log first, so that the records include the push of every pull in it.
        let mut audit = self.audit_page(from.audit).await;
        let mut records = self.record_page(from.records).await?;
        let (mut events, mut cursor) = (Vec::new(), from);
        loop {
            let next = match (records.events.front(), audit.events.front()) {
                (Some(record), Some(entry)) if entry.event.time < record.event.time => audit.events.pop_front(),
                (Some(_), Some(_)) => records.events.pop_front(),
                // The next page of the other source may have earlier events.
                (Some(_), None) if !audit.more => records.events.pop_front(),
                (None, Some(_)) if !records.more => audit.events.pop_front(),
                (_, _) => None,
            };
            let Some(found) = next else { break };
            cursor.records = cursor.records.max(found.cursor.records);
            cursor.audit = cursor.audit.max(found.cursor.audit);
            events.push(FoundEvent { cursor, ..found });
        }
        if records.events.is_empty() {
            cursor.records = records.end;
        }
        if audit.events.is_empty() {
            cursor.audit = audit.end;
        }
        Ok(EventBatch { events, cursor, more: records.more || audit.more, purged: audit.purged })
    }

    async fn record_page(&self, after: u64) -> Result<SourcePage, MetaError> {
        let mut feed = self.store.meta().feed(after);
        let mut records = feed.next_page().await?.unwrap_or_default();
        let count = records.len();
        // One more, which may be the tag of the last manifest.
        records.extend(feed.peek()?);
        let mut page = SourcePage { end: after, more: records.len() > count, ..SourcePage::default() };
        if !records.is_empty() {
            self.model.refresh()?;
        }
        let tagged = from_records::tagged_in(&records);
        for placed @ (place, held) in records.iter().take(count) {
            page.end = *place;
            page.events.extend(self.event_of_record(placed, &tagged)?.map(|event| FoundEvent {
                event,
                scope: held.record.scope(),
                record: Some(*place),
                written: Some(held.record.time()),
                is_own: held.record.author() == self.store.meta().author(),
                cursor: EventCursor { records: *place, audit: 0 },
            }));
        }
        Ok(page)
    }

    /// An audit log that can't be read holds back its own events only.
    async fn audit_page(&self, after: u64) -> SourcePage {
        let entries = self.audit.log().after(after, PAGE).await.unwrap_or_else(|error| {
            tracing::debug!(%error, "events of the audit log can't be read now");
            Vec::new()
        });
        let mut page = SourcePage { end: after, more: entries.len() == PAGE, ..SourcePage::default() };
        let (site, mesh_wide) = (self.site.name(), self.model.read(model::ModelSnapshot::mesh_wide));
        for entry in entries {
            page.purged |= after > 0 && entry.seq != page.end + 1;
            page.end = entry.seq;
            if let Some(event) = from_audit::event_of(&entry, &site)
                && let Some(scope) = if event.kind.is_of_problem() { Some(mesh_wide) } else { entry.told.scope }
            {
                let cursor = EventCursor { records: 0, audit: entry.seq };
                page.events.push_back(FoundEvent { event, scope, record: None, written: None, is_own: true, cursor });
            }
        }
        page
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn records_that_arrived_newest_first_are_put_in_order() {
        let found = |(id, written): (&str, Option<u64>)| FoundEvent {
            event: super::super::payload::test_event("team", "ann", "shop", protocol::Timestamp(0), id.into()),
            scope: ScopeId([0; 32]),
            record: None,
            written: written.map(HybridTime),
            is_own: false,
            cursor: EventCursor::default(),
        };
        let events = Vec::from([("c", Some(3)), ("pull", None), ("b", Some(2)), ("a", Some(1))].map(found));
        let batch = EventBatch { events, cursor: EventCursor::default(), more: false, purged: false };
        let ids: Vec<_> = batch.in_written_order().into_iter().map(|found| found.event.id.as_str()).collect();
        assert_eq!(ids, ["a", "pull", "b", "c"]);
    }
}
