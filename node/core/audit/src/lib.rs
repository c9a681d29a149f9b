//! The audit trail: entries for actions that do not change the store, queries of the log, and the change feed.
//!
//! Changes of the store write their entries in their own transaction; see [`storage::audit`]. Writing an entry never
//! blocks. The feed tells open consoles which kinds of resources to reload, and reveals nothing that a caller may not see.

mod events;
mod feed;
mod log;

use std::sync::Arc;

use model::Model;
use protocol::io::{Clock, Entropy};
use storage::audit::Audit;

pub use events::SiteEvent;
pub use feed::{Hint, HintsSince};
pub use log::{Attempt, AuditQuery, RefusedRequest};

/// The audit log and the change feed of a node.
#[derive(Debug)]
pub struct AuditTrail {
    log: Arc<Audit>,
    model: Arc<Model>,
    clock: Arc<dyn Clock>,
    feed: feed::ChangeFeed,
}

impl AuditTrail {
    /// Creates the service.
    #[must_use]
    pub fn new(log: Arc<Audit>, model: Arc<Model>, clock: Arc<dyn Clock>, entropy: &dyn Entropy) -> Arc<Self> {
        Arc::new(Self { log, model, clock, feed: feed::ChangeFeed::new(entropy) })
    }

    /// The whole log. The caller has checked a permit, or is the node itself.
    #[must_use]
    pub const fn log(&self) -> &Arc<Audit> {
        &self.log
    }
}
