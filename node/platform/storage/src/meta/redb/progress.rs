//! The progress of a copy of the metadata, by which the file, its snapshots and the audit log are compared.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use protocol::io::File;
use redb::{Builder, ReadableDatabase};

use super::backend::Frozen;
use super::failure::{Failure, is_damage};
use super::tables::{LOG, PEN, TOTALS, View};
use crate::meta::rows::Totals;

/// Page cache size. Each page is read once.
const CACHE: usize = 8 << 20;

/// The counters that each change advances. Of two copies with one history, the greater is the newer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Progress {
    /// The position of the last event, which the audit log has too.
    pub events: u64,
    records: u64,
}

impl From<Totals> for Progress {
    fn from(totals: Totals) -> Self {
        Self { events: totals.next_event.saturating_sub(1), records: totals.numbers }
    }
}

/// The outcome of the check of a database file.
#[derive(Clone, Debug)]
pub enum FileState {
    /// With the cause.
    Damaged(String),
    /// A node has last written it alone.
    Sound(Progress),
    /// It was restored on purpose or follows a cluster's log, so it may be older than the files beside it.
    Copy(Progress),
    /// The disk fails, or the format is unknown. Opening the store reports that.
    Unread,
}

impl FileState {
    /// Checks a file without changing it. `is_thorough` verifies every page.
    #[must_use]
    pub fn of(file: Arc<dyn File>, is_thorough: bool) -> Self {
        let Ok(frozen) = Frozen::new(file) else { return Self::Unread };
        let read = || -> Result<Self, Failure> {
            let database = Builder::new()
                .set_cache_size(CACHE)
                .set_check_integrity_on_open(is_thorough)
                .create_with_backend(frozen)?;
            let view = View(database.begin_read()?);
            let (author, progress) = (view.author()?, view.totals()?.get::<Totals>(TOTALS)?.unwrap_or_default().into());
            Ok(if author.has(PEN)? && !author.has(LOG)? { Self::Sound(progress) } else { Self::Copy(progress) })
        };
        match catch_unwind(AssertUnwindSafe(read)) {
            Err(_) => Self::Damaged("the engine panics on it".into()),
            Ok(Err(Failure::Engine(error))) if is_damage(&error) => Self::Damaged(error.to_string()),
            Ok(state) => state.unwrap_or(Self::Unread),
        }
    }

    /// Its progress, if it could be read.
    #[must_use]
    pub const fn progress(&self) -> Option<Progress> {
        if let Self::Sound(progress) | Self::Copy(progress) = self { Some(*progress) } else { None }
    }
}
