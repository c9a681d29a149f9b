//! Image changes with old timestamps that reached this site only recently. State: one run's read cursor.
//!
//! A record's timestamp comes from its author's clock, which may have been weeks behind. So the deletion of untagged
//! images waits until a change has also been known here for long enough.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::record::RecordKind;
use protocol::record::StoredRecord;
use protocol::{RepositoryName, Timestamp};
use storage::meta::MetaError;

use crate::Lifecycle;

/// A record that took less than this to arrive is never late. Arrivals are known only roughly.
const ON_TIME: Duration = Duration::from_secs(24 * 60 * 60);

/// The records of other sites that are dated before a moment, and are not known to have been here by then.
#[derive(Debug)]
pub(super) struct LateRecords {
    moment: Timestamp,
    /// The read cursor, in the store's order of arrival.
    place: u64,
    /// The earliest and the latest date in each repository.
    dates: BTreeMap<RepositoryName, (Timestamp, Timestamp)>,
}

impl LateRecords {
    /// Whether a late record of the repository may bear a date from `first` to `last`.
    pub(super) fn any_between(&self, repository: &RepositoryName, first: Timestamp, last: Timestamp) -> bool {
        self.dates.get(repository).is_some_and(|(earliest, latest)| first <= *latest && *earliest <= last)
    }
}

impl Lifecycle {
    /// Returns the records that have this age by their timestamps, but not by their arrival.
    pub(super) async fn late_records(&self, age: Duration) -> Result<LateRecords, MetaError> {
        let age = u64::try_from(age.max(ON_TIME).as_millis()).unwrap_or(u64::MAX);
        let moment = Timestamp(self.clock.now().0.saturating_sub(age));
        let mut late = LateRecords { moment, place: self.site.arrived_by(moment)?, dates: BTreeMap::new() };
        self.read_late_records(&mut late).await?;
        Ok(late)
    }

    /// Adds those that have arrived since the last call.
    pub(super) async fn read_late_records(&self, late: &mut LateRecords) -> Result<(), MetaError> {
        let meta = self.store.meta();
        if !self.has_had_peers() {
            return Ok(());
        }
        let mut visit = |_, StoredRecord { record, .. }: &StoredRecord| {
            let date = record.time().moment();
            let body = record.body().filter(|_| record.author() != meta.author() && date <= late.moment);
            let repository = body.and_then(|body| match body.kind {
                RecordKind::MANIFEST => Some(body.key.as_manifest()?.0),
                RecordKind::TAG => Some(body.key.as_tag()?.0),
                _ => None,
            });
            if let Some(repository) = repository {
                let (earliest, latest) = late.dates.entry(repository).or_insert((date, date));
                (*earliest, *latest) = (date.min(*earliest), date.max(*latest));
            }
        };
        late.place = meta.feed(late.place).drain(&mut visit).await?;
        Ok(())
    }

    /// Whether this node's mesh has had a second site.
    pub(super) fn has_had_peers(&self) -> bool {
        protocol::delete_hold::has_had_peers(&self.store.meta().trust(), self.store.meta().author())
    }
}
