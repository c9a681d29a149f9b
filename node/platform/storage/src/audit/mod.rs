//! The audit log: a tamper-evident list of actions and their actors, in commit order.
//!
//! Entries come from two sources. A store event is written in the same transaction as its change (the outbox of
//! [`MetaStore`](super::meta::MetaStore)), so none is lost or invented. Log-ins, refusals and pulls have no transaction
//! and come through [`AuditSink`], which never blocks and counts the entries that it drops. [`AuditLog::drain`] moves
//! both into append-only files, `audit/<first position>.jsonl`, one JSON object per line.
//!
//! - [`entry`]: the line format and the hash chain;
//! - [`log`]: appending and crash recovery;
//! - [`verify()`]: checks the whole log and reports the first change;
//! - [`purge`]: removes old entries and keeps the rest verifiable;
//! - [`sink`]: the queue for entries without a transaction, and the disabled types;
//! - `pulls`: summaries of pulls;
//! - `names`: the names of an entry's image;
//! - [`index`]: queries; can be rebuilt from the files at any time;
//! - [`copies`]: the changes of other sites, at an authority;
//! - [`parameters`]: the parameters of a purge;
//! - [`handle`]: the facade for higher layers.
//!
//! State: this module owns the directory `audit/` and the settings whose names begin with `audit.`.

mod changes;
pub mod copies;
pub mod entry;
pub mod event_types;
mod export;
pub mod handle;
pub mod index;
mod lines;
pub mod log;
#[cfg(test)]
mod measure_tests;
mod names;
pub mod parameters;
mod pulls;
pub mod purge;
pub mod sink;
mod size_limit;
#[cfg(test)]
mod tests;
pub mod verify;

use std::io;

use super::meta::MetaError;

pub use entry::{AuditDraft, AuditEntry, AuditEvent, AuditOutcome, Chain};
pub use event_types::{AuditResource, EventType};
pub use export::export;
pub use handle::{Audit, AuditParts};
pub use index::{AuditFilter, AuditIndex, AuditOrder, AuditPage, TextMatch};
pub use log::{AuditLog, HEAD, Head};
pub use names::{AuditedImage, tags_by_entry};
pub use parameters::{LONGEST_RETENTION, PurgeParameters};
pub use pulls::PullKind;
pub use purge::{PurgeReport, PurgeRules};
pub use sink::AuditSink;
pub use verify::{AuditChainReport, verify};

/// An error in writing or reading the audit log.
#[derive(Debug, thiserror::Error)]
pub enum AuditError {
    /// An I/O error.
    #[error("the audit log can't be written: {0}")]
    Io(#[from] io::Error),
    /// Access to the outbox or a setting failed.
    #[error(transparent)]
    Meta(#[from] MetaError),
    /// An entry that can't be written as JSON.
    #[error("an entry can't be written as JSON: {0}")]
    Json(#[from] serde_json::Error),
    /// The store is read-only.
    #[error("the store is read-only: {0}")]
    ReadOnly(String),
    /// The index failed. It can be rebuilt from the files.
    #[error("the index of the audit log failed: {0}")]
    Index(String),
    /// The log files are damaged in a way that can't be skipped.
    #[error("the audit log is damaged: {0}. See `portolan audit verify`")]
    Damaged(String),
    /// The purge was cancelled.
    #[error("the purge was stopped before it removed anything")]
    Stopped,
    /// The task ended without a result.
    #[error(transparent)]
    Lost(#[from] base::workers::LostTask),
}
