//! Removes old back-ups, and the files that no back-up needs.
//!
//! A running back-up relies on files that no index names yet, so it must not overlap with a removal. Each side writes a marker
//! and then looks for the other's: at least one of two sees it and gives way. The marker of a killed process expires.

use std::collections::BTreeSet;
use std::time::Duration;

use protocol::io::Clock;

use super::{BackupStore, CONTENT, blob_name};
use crate::backup::{BackupError, Location};

const MARKERS: &str = "markers";

/// The kind of work that a marker announces.
#[derive(Clone, Copy)]
struct Activity {
    name: &'static str,
    lifetime: Duration,
}

const WRITING: Activity = Activity { name: "writing", lifetime: Duration::from_secs(20 * 3600) };
const PRUNING: Activity = Activity { name: "pruning", lifetime: Duration::from_secs(15 * 60) };

/// Files removed between two looks at the time.
const BATCH: usize = 1000;

/// A file `markers/ACTIVITY-TIME-RANDOM`, removed on drop.
pub(super) struct Marker<'a> {
    location: &'a Location,
    name: String,
}

impl<'a> Marker<'a> {
    pub(super) fn for_writing(location: &'a Location, clock: &dyn Clock) -> Result<Self, BackupError> {
        Self::place(location, clock, WRITING, PRUNING)?.ok_or_else(|| BackupError::Busy(location.to_string()))
    }

    /// Returns `None` if another process is at the `excluded` activity.
    fn place(
        location: &'a Location,
        clock: &dyn Clock,
        own: Activity,
        excluded: Activity,
    ) -> Result<Option<Self>, BackupError> {
        let now = clock.now().0;
        let marker = Self { location, name: format!("{MARKERS}/{}-{now}-{}", own.name, location.io.random_name()) };
        location.put(&marker.name, own.name.into())?;
        let is_current = |name: &String| {
            let time = name.split('-').nth(1).and_then(|time| time.parse().ok());
            time.is_some_and(|time| Duration::from_millis(now.abs_diff(time)) < excluded.lifetime)
        };
        let others = location.list(MARKERS)?.into_keys().filter(|name| name.contains(excluded.name));
        let (current, expired): (Vec<_>, Vec<_>) = others.partition(is_current);
        location.delete(&expired)?;
        Ok(current.is_empty().then_some(marker))
    }
}

impl Drop for Marker<'_> {
    fn drop(&mut self) {
        // If this fails, the marker expires.
        drop(self.location.delete(std::slice::from_ref(&self.name)));
    }
}

impl BackupStore {
    /// Removes all but the newest `keep` back-ups. Their files stay until a later call if another back-up is running.
    ///
    /// # Errors
    /// [`BackupError`]. No file is removed while a back-up that stays can't be read.
    pub fn prune(&self, keep: usize, clock: &dyn Clock) -> Result<(), BackupError> {
        if !self.is_labelled()? {
            return Ok(());
        }
        // Listed before the marker, since it takes long. Only the indexes must be current.
        let mut unused = self.content_beyond_newest()?;
        for folder in [self.sealed.chunks.as_str(), self.sealed.indexes.as_str()] {
            unused.extend(self.location.list(folder)?.into_keys());
        }
        let (began, marker) = (clock.now(), Marker::place(&self.location, clock, PRUNING, WRITING)?);
        for number in self.sealed.keep_newest(keep)? {
            let index = self.sealed.index(number)?;
            for chunk in &index.blobs {
                for (digest, _) in self.blobs_in(chunk)? {
                    unused.remove(&blob_name(&digest));
                }
            }
            for name in index.chunks().cloned().chain([self.sealed.index_name(number)]) {
                unused.remove(&name);
            }
        }
        let is_alone = || marker.is_some() && clock.now().since(began) < PRUNING.lifetime / 2;
        let unused: Vec<_> = unused.into_iter().collect();
        unused.chunks(BATCH).take_while(|_| is_alone()).try_for_each(|batch| self.location.delete(batch))
    }

    /// Lists the content that the newest back-up does not name, by reading both lists side by side. A listing in another
    /// order yields more.
    fn content_beyond_newest(&self) -> Result<BTreeSet<String>, BackupError> {
        let newest = self.sealed.numbers()?.pop().map(|number| self.sealed.index(number)).transpose()?;
        let mut chunks = newest.unwrap_or_default().blobs.into_iter();
        let (mut named, mut others) = (BTreeSet::<String>::new(), BTreeSet::new());
        self.location.each_file(CONTENT, &mut |name, _| {
            while named.last().is_none_or(|last| *last < name)
                && let Some(chunk) = chunks.next()
            {
                named = self.blobs_in(&chunk)?.iter().map(|(digest, _)| blob_name(digest)).collect();
            }
            if !named.contains(&name) {
                others.insert(name);
            }
            Ok(())
        })?;
        Ok(others)
    }
}
