//! Pull admission: signatures, verdicts, gates and denied digests. Facts are cached; decisions are made at each pull.
//!
//! `rules` reads a project's rules from the model, `facts` gathers the facts about an image, and `evaluate` compares
//! the two. Every path to content goes through `admit`.
//!
//! Sites hand blobs to each other without asking the gates, so each site enforces them for its own clients.

mod admit;
mod ahead;
mod content;
mod denials;
mod evaluate;
mod evidence;
mod exception_kind;
mod explain;
mod facts;
mod follow;
mod format;
mod gate_kind;
mod memo;
mod pending_tags;
mod report;
mod rules;
mod signatures;
mod trust_entry_kind;
mod verdicts;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use ::content::Content;
use audit::AuditTrail;
use base::workers::TaskScope;
use cache::ProxyCache;
use model::Model;
use projects::Projects;
use protocol::io::Clock;
use protocol::{Digest, RepositoryName};
use site::Site;
use storage::Store;
use tokio::sync::mpsc;
use transfer::Transfers;
use wiring::{Handles, Registrations};

pub use ahead::{EvidenceSource, Refusal, RefusalKind};
pub use content::{ContentClass, why_unscannable};
pub use exception_kind::ExceptionKind;
pub use gate_kind::GateKind;
pub use report::DryRunQuery;
pub use rules::{KeptAllowlist, SYSTEM_ALLOWLIST, allowlist_expiry, enforces_gates, needs_verdicts};
pub use trust_entry_kind::TrustEntryKind;
pub use verdicts::{SiteVerdict, epoch_topic, verdict_topic};

/// Decides whether an image may be pulled or tagged.
#[derive(Clone, Debug)]
pub struct Gates {
    store: Arc<Store>,
    model: Arc<Model>,
    site: Arc<Site>,
    transfers: Transfers,
    cache: ProxyCache,
    audit: Arc<AuditTrail>,
    projects: Arc<Projects>,
    content: Arc<Content>,
    clock: Arc<dyn Clock>,
    scope: TaskScope,
    state: Arc<GateState>,
    scan_requests: mpsc::Sender<(RepositoryName, Digest)>,
}

impl Gates {
    /// Creates the service.
    #[must_use]
    pub fn new(
        node: &Handles,
        projects: &Arc<Projects>,
        content: &Arc<Content>,
        scan_requests: mpsc::Sender<(RepositoryName, Digest)>,
    ) -> Arc<Self> {
        Arc::new(wiring::service! {
            ..node { store, model, site, transfers, cache, audit, clock, scope },
            projects: Arc::clone(projects),
            content: Arc::clone(content),
            state: Arc::default(),
            scan_requests,
        })
    }

    /// Adds the service's background work and peer protocols to a node.
    pub fn register(self: &Arc<Self>, node: &mut Registrations) {
        node.worker("signatures", self, async |this| this.follow_signatures().await);
        node.worker("held tags", self, async |this| this.follow_held_tags().await);
    }
}

/// The caches of this module. All of them may be emptied at any moment.
#[derive(Debug, Default)]
pub(crate) struct GateState {
    rules: rules::RulesMemo,
    facts: facts::FactsMemo,
    signatures: signatures::SignatureMemos,
    upstream: evidence::UpstreamEvidence,
    hints: admit::AdmissionHints,
    /// Counts changes of facts that happen without a commit.
    generation: AtomicU64,
    denied_blobs: tokio::sync::Mutex<denials::DeniedBlobs>,
    tagging: pending_tags::TaggingLocks,
}
