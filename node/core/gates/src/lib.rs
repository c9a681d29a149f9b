//! Pull admission: signatures, verdicts, gates and denied digests. Facts are cached; decisions are made at each pull.
//!
//! `rules` reads a project's rules from the directory, `facts` gathers the facts about an image, and `judge` compares
//! the two. Every path to content goes through `admit`.

mod admit;
pub mod content;
mod denials;
mod evidence;
mod explain;
mod facts;
mod follow;
mod held;
mod judge;
mod memo;
mod report;
mod rules;
mod signatures;
pub mod verdicts;
mod words;

use std::sync::atomic::AtomicU64;

pub use admit::PullRefusal;
pub use held::MAX_HELD_TAGS;
pub use report::DryRunQuery;
pub(in crate::registry) use rules::{CONTENT_TRUST, enforces_gates, format_of_kind};
pub use rules::{KeptAllowlist, SYSTEM_ALLOWLIST, needs_verdicts};

/// The caches of this module. All of them may be emptied at any moment.
#[derive(Debug, Default)]
pub(super) struct SecurityState {
    rules: rules::RulesMemo,
    facts: facts::FactsMemo,
    signatures: signatures::SignatureMemos,
    upstream: evidence::UpstreamEvidence,
    hints: admit::AdmissionHints,
    /// Counts changes of facts that happen without a commit.
    generation: AtomicU64,
    denied_blobs: tokio::sync::Mutex<denials::DeniedBlobs>,
    tagging: held::TaggingLocks,
}
