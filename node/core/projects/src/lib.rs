//! Projects: their creation and settings, quotas, immutable tags, and the regions to which their bytes are confined.
//!
//! [`Projects`] reads no content, so request handlers may use it.

mod callers;
mod copy_demand;
pub mod defaults;
mod deleted;
mod immutable;
mod immutable_rule_kind;
mod manage;
pub mod metadata;
mod names_for_sites;
mod quota_kind;
mod residency;
mod retention_schedule;

use std::sync::Arc;

use audit::AuditTrail;
use model::Model;
use protocol::io::{Clock, Entropy};
use site::Site;
use storage::Store;
use transfer::Transfers;
use wiring::Handles;

pub use copy_demand::CopyDemand;
pub use deleted::or_skipped;
pub use immutable::immutable_in;
pub use immutable_rule_kind::ImmutableRuleKind;
pub use manage::NewProject;
pub use metadata::{
    ALLOWLIST, COMPLETE_PULLS, IN_PATH, PACED_COPIES, PUSH_COPIES, PUSH_REGIONS, RETENTION_SCHEDULE,
    RETENTION_WITHOUT_SITES, SCANNER, TAG_FALLBACK, TAG_HOME, all, normal, push_copies, push_regions,
};
pub use quota_kind::QuotaKind;
pub use retention_schedule::{cron_of, normal_schedule};

/// Projects and the rules that follow from their settings.
#[derive(Clone, Debug)]
pub struct Projects {
    store: Arc<Store>,
    model: Arc<Model>,
    site: Arc<Site>,
    transfers: Transfers,
    audit: Arc<AuditTrail>,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
}

impl Projects {
    /// Creates the service.
    #[must_use]
    pub fn new(node: &Handles) -> Arc<Self> {
        let projects: Arc<Self> = Arc::new(wiring::service! {
            ..node { store, model, site, transfers, audit, clock, entropy },
        });
        node.site.reserves_names_with(Arc::<Self>::downgrade(&projects));
        projects
    }
}
