//! Dry runs: a private copy of the model, which takes the model's place for one task.
//!
//! The task runs the ordinary operations, so a dry run has no rules of its own, and each change sees the earlier ones.
//! Code with an effect outside the model must ask [`is_dry_run`] first. A spawned task is no part of the dry run.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use protocol::record::value::Value;
use protocol::view::Topic;
use storage::Store;
use storage::meta::{MetaError, TopicEntry, Write};

use crate::current::CurrentSnapshot;
use crate::{Model, ModelError, ModelSnapshot};

/// The most bytes that one dry run may write.
const MAX_BYTES: usize = 16 << 20;
/// The bytes counted for an entry besides its value.
const ENTRY_BYTES: usize = 256;

/// The next change number. No real snapshot reaches it, so a cache keyed by that number never confuses the two.
static NEXT_CHANGE: AtomicU64 = AtomicU64::new(1 << 63);

tokio::task_local! {
    static ACTIVE: Arc<DryRun>;
}

/// A copy of the model, with the changes that were tried on it.
#[derive(Debug)]
pub struct DryRun {
    pub(super) snapshot: CurrentSnapshot,
    pub(super) turn: tokio::sync::Mutex<()>,
    bytes: AtomicUsize,
}

/// Whether the current task is in a dry run.
#[must_use]
pub fn is_dry_run() -> bool {
    active().is_some()
}

pub(super) fn active() -> Option<Arc<DryRun>> {
    ACTIVE.try_with(Arc::clone).ok()
}

impl DryRun {
    /// Copies the model.
    #[must_use]
    pub fn of(model: &Model) -> Arc<Self> {
        let (turn, bytes) = Default::default();
        Arc::new(Self { snapshot: CurrentSnapshot::new(model.read(ModelSnapshot::clone)), turn, bytes })
    }

    /// Runs `work`, which then reads and changes this copy.
    pub async fn run<T>(self: Arc<Self>, work: impl Future<Output = T>) -> T {
        ACTIVE.scope(self, work).await
    }

    /// Applies the writes of one change to the copy.
    pub(super) fn commit(&self, store: &Store, writes: Vec<Write>) -> Result<(), ModelError> {
        let mut entries = Vec::new();
        for write in writes {
            let (topic, bytes) = self.version(store, write)?;
            if self.bytes.fetch_add(ENTRY_BYTES + bytes.as_ref().map_or(0, Vec::len), Ordering::Relaxed) > MAX_BYTES {
                return Err(ModelError::Refused("too many changes for one dry run: split them".into()));
            }
            let (meta, trust) = (store.meta(), store.meta().trust());
            let level = trust.levels(meta.author()).check_write(&meta.membership().grant, topic.kind, bytes.as_deref());
            level.map_err(MetaError::Level)?;
            let value = bytes.map(|bytes| Value::read(topic.kind, &bytes)).transpose();
            let value = value.map_err(|_| ModelError::Invalid(format!("this {} can't be stored", topic.kind)))?;
            entries.push(TopicEntry { at: NEXT_CHANGE.fetch_add(1, Ordering::Relaxed), topic, value });
        }
        self.snapshot.update(|snapshot| snapshot.take_all(entries));
        Ok(())
    }

    /// The topic of a write, and its value afterwards.
    fn version(&self, store: &Store, write: Write) -> Result<(Topic, Option<Vec<u8>>), ModelError> {
        match write {
            Write::Put(topic, bytes) => Ok((topic, Some(bytes))),
            Write::Delete(topic) => Ok((topic, None)),
            Write::Close { project, full } => {
                let repositories = store.meta().project_totals(&project)?.repositories;
                if repositories > 0 && !full {
                    return Err(ModelError::Full(repositories));
                }
                let scope = self.snapshot.get().project(&project).ok_or(ModelError::Absent("project"))?.scope;
                Ok((Topic::project(scope), None))
            }
            Write::Reopen(_) | Write::ReopenScope(_) | Write::Discard(_) => {
                Err(ModelError::Refused("a dry run can't change a deleted project".into()))
            }
        }
    }
}
