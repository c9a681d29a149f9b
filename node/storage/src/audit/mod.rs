//! The audit log: a tamper-evident list of actions and their actors, in commit order.
//!
//! Entries come from two sources. A store event is written in the same transaction as its change (the outbox of
//! [`MetaStore`](super::meta::MetaStore)), so none is lost or invented. Log-ins, refusals and pulls have no transaction
//! and come through [`AuditSink`], which never blocks and counts the entries that it drops. [`AuditLog::drain`] moves
//! both into append-only files, `audit/<first position>.jsonl`, one JSON object per line.
//!
//! - [`entry`]: what a line says, and how its chain value follows from the line before;
//! - [`log`]: appending, and what a crash left;
//! - [`verify()`]: walks everything and names the first place where it was changed;
//! - [`purge`]: removing old entries so that the rest still proves itself;
//! - [`sink`]: the queue of what is no transaction, and which types are switched off;
//! - `pulls`: summaries of pulls;
//! - [`index`]: finding entries; can be made again from the files at any time;
//! - [`parameters`]: how a purge is requested;
//! - [`handle`]: all of it, for the floors above.
//!
//! State: this room owns the directory `audit/` and the settings whose names begin with `audit.`.

mod bound;
pub mod entry;
mod export;
pub mod handle;
pub mod index;
mod lines;
pub mod log;
#[cfg(test)]
mod measure_tests;
pub mod parameters;
mod pulls;
pub mod purge;
pub mod sink;
#[cfg(test)]
mod tests;
pub mod verify;
pub mod words;

use std::io;

use super::meta::MetaError;

pub use entry::{AuditDraft, AuditEntry, AuditEvent, AuditOutcome, Chain};
pub use export::export;
pub use handle::{Audit, AuditParts};
pub use index::{AuditFilter, AuditIndex, AuditOrder, AuditPage, TextMatch};
pub use log::{AuditLog, HEAD, Head};
pub use parameters::{LONGEST_RETENTION, PurgeParameters};
pub use pulls::PullKind;
pub use purge::{PurgeReport, PurgeRules};
pub use sink::AuditSink;
pub use verify::{AuditChainReport, verify};
pub use words::{AuditResource, EventType};

/// Why the audit log could not be written or read.
#[derive(Debug, thiserror::Error)]
pub enum AuditError {
    /// The disk.
    #[error("the audit log can't be written: {0}")]
    Io(#[from] io::Error),
    /// The outbox, or a setting.
    #[error(transparent)]
    Meta(#[from] MetaError),
    /// An entry that can't be written as JSON.
    #[error("an entry can't be written as JSON: {0}")]
    Json(#[from] serde_json::Error),
    /// The store takes no writes.
    #[error("the store is read-only: {0}")]
    ReadOnly(String),
    /// The index. It can be made again from the files.
    #[error("the index of the audit log failed: {0}")]
    Index(String),
    /// Files that are not as they should be, where that can't be passed over.
    #[error("the audit log is damaged: {0}. See `portolan audit verify`")]
    Damaged(String),
    /// A purge that was asked to stop.
    #[error("the purge was stopped before it removed anything")]
    Stopped,
    /// The task that did it ended without an answer.
    #[error(transparent)]
    Lost(#[from] ground::workers::LostTask),
}
