//! The records in their order of arrival, for the services that follow them.

use base::workers::yield_now;
use protocol::record::StoredRecord;

use super::pager::PAGE;
use super::{MetaError, MetaStore};

/// A reader of the records after a cursor. It yields between pages, so that a long backlog holds up no other task.
#[derive(Debug)]
pub struct RecordFeed<'a> {
    meta: &'a MetaStore,
    cursor: u64,
    has_read: bool,
}

impl RecordFeed<'_> {
    /// The next records, each with its cursor; `None` if there are no more for now.
    pub async fn next_page(&mut self) -> Result<Option<Vec<(u64, StoredRecord)>>, MetaError> {
        if std::mem::replace(&mut self.has_read, true) {
            yield_now().await;
        }
        let page = self.meta.records_after(self.cursor, PAGE)?;
        let Some((last, _)) = page.last() else { return Ok(None) };
        self.cursor = *last;
        Ok(Some(page))
    }

    /// The next record, which stays unread.
    pub fn peek(&self) -> Result<Option<(u64, StoredRecord)>, MetaError> {
        Ok(self.meta.records_after(self.cursor, 1)?.pop())
    }

    /// The cursor of the last record that was read.
    #[must_use]
    pub const fn cursor(&self) -> u64 {
        self.cursor
    }

    /// Visits all remaining records, and returns the last cursor.
    pub async fn drain(mut self, visit: &mut (dyn FnMut(u64, &StoredRecord) + Send)) -> Result<u64, MetaError> {
        while let Some(page) = self.next_page().await? {
            page.iter().for_each(|(cursor, stored)| visit(*cursor, stored));
        }
        Ok(self.cursor)
    }
}

impl MetaStore {
    /// Reads the records after a cursor; 0 is the start.
    #[must_use]
    pub const fn feed(&self, cursor: u64) -> RecordFeed<'_> {
        RecordFeed { meta: self, cursor, has_read: false }
    }

    /// The cursor of the newest matching record among the last `distance`, or else of the last record.
    pub async fn recent_cursor(
        &self,
        distance: u64,
        matches: &(dyn Fn(&StoredRecord) -> bool + Sync),
    ) -> Result<u64, MetaError> {
        let last = self.last_cursor()?;
        for back in (0..distance.min(last)).step_by(PAGE) {
            let page = self.records_after((last - back).saturating_sub(PAGE as u64), PAGE)?;
            if let Some((cursor, _)) = page.iter().rfind(|(_, stored)| matches(stored)) {
                return Ok(*cursor);
            }
            yield_now().await;
        }
        Ok(last)
    }
}
