//! The state of other sites: the only code that reads their reports or asks them for it.
//!
//! A [`Survey`] takes sites and a subject: a tag, policies, images, or the images in use. For each site it returns a
//! [`Known`]: a live value, a reported one with its time, or the reason why there is none. `known` has the one rule for
//! when a site is asked. [`standing`] turns such a value into the verdict from which every view counts.
//!
//! The stored reports and the protocols are private. Deletions get only live answers, from [`SiteStates::live_parts`] and
//! [`SiteStates::kept_at_sites`]. This site's own state comes from a [`LocalState`].

mod images;
mod in_use;
mod known;
mod local;
mod nodes;
mod parts;
mod policies;
mod progress;
mod reports;
pub mod standing;
mod survey;
mod tags;

use std::ops::Deref;
use std::sync::Arc;

use audit::AuditTrail;
use base::telemetry::{Counter, MetricSource, Scrape};
use base::workers::TaskScope;
use content::Content;
use model::Model;
use projects::Projects;
use protocol::io::Clock;
use site::Site;
use storage::Store;
use wiring::{Handles, Registrations};

pub use images::{ImageDetail, ImageQuery, ImageState};
pub use in_use::{SetState, SiteUse};
pub use known::{Known, Reach, Reason};
pub use local::{KeptDigest, LocalState, LocalTags, LocalUse};
pub use nodes::NodeState;
pub use parts::{PARTS_ROUND, PARTS_TIMEOUT, PartQuery};
pub use policies::{PolicyQuery, PolicyReport};
pub use progress::{ImageReport, MAX_LAGGING, MAX_NAMED, PolicyKey, Progress, SoughtImage, StoredImages, policy_key};
pub use reports::{NodeHealth, ReportedAmounts};
pub use survey::Survey;
pub use tags::{ReportedTag, ServedTag, TagQuery};

/// The reports of other sites, and the parts of this site's report that services hand in.
#[derive(Debug)]
pub struct ReportStore {
    store: Arc<Store>,
    model: Arc<Model>,
    site: Arc<Site>,
    audit: Arc<AuditTrail>,
    projects: Arc<Projects>,
    content: Arc<Content>,
    clock: Arc<dyn Clock>,
    scope: TaskScope,
    state: reports::ReportsState,
    /// The requests that were sent to other sites.
    requests: Counter,
}

impl ReportStore {
    /// Creates the store. It reads nothing yet.
    #[must_use]
    pub fn new(node: &Handles, projects: &Arc<Projects>, content: &Arc<Content>) -> Arc<Self> {
        Arc::new(wiring::service! {
            ..node { store, model, site, audit, clock, scope },
            projects: Arc::clone(projects),
            content: Arc::clone(content),
            state: reports::ReportsState::new(node.clock.monotonic()),
            requests: Counter::default(),
        })
    }
}

impl MetricSource for ReportStore {
    async fn collect(&self, out: &mut Scrape) {
        let help = "Requests to other sites for their policies, tags, images and images in use";
        out.counter("portolan_site_state_requests", help, self.requests.get());
    }
}

/// The reports together with this site's own state. The owner of that state keeps only the [`ReportStore`], so that neither
/// keeps the other alive.
#[derive(Clone, Debug)]
pub struct SiteStates {
    reports: Arc<ReportStore>,
    local: Arc<dyn LocalState>,
}

impl Deref for SiteStates {
    type Target = ReportStore;

    fn deref(&self) -> &ReportStore {
        &self.reports
    }
}

impl SiteStates {
    /// Joins the two.
    #[must_use]
    pub fn new(reports: Arc<ReportStore>, local: Arc<dyn LocalState>) -> Self {
        Self { reports, local }
    }

    /// Adds the delivery of reports and the peer protocols to a node.
    pub fn register(self: &Arc<Self>, node: &mut Registrations) {
        node.metrics(&self.reports);
        self.register_usage(&mut node.protocols);
        self.register_served_tags(&mut node.protocols);
        self.register_policy_status(&mut node.protocols);
        self.register_reports(node);
    }
}

/// A hash that is the same in all versions.
pub fn fingerprint(value: &impl serde::Serialize) -> u64 {
    blake3::hash(&serde_json::to_vec(value).unwrap_or_default())
        .as_bytes()
        .first_chunk()
        .map_or(0, |word| u64::from_le_bytes(*word))
}
