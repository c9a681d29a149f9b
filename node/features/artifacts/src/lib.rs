//! Browsing: lists and searches of repositories and artifacts, their details, labels, copies and the history of tags.
//!
//! Reads here never count as pulls. Each response has a budget for the manifests and configs that it parses.

mod cached;
mod changes;
mod chart;
mod copy;
mod deletes;
mod describe;
mod description;
mod files;
mod history;
mod inspect;
mod label_kind;
mod labels;
mod listing;
mod pages;
mod pasted;
pub mod repositories;
mod search;
mod survey;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

use std::sync::Arc;

use audit::AuditTrail;
use base::workers::TaskScope;
use cache::ProxyCache;
use content::Content;
use gates::Gates;
use model::Model;
use projects::Projects;
use protocol::io::Clock;
use registry::{Core, Registry};
use site::Site;
use storage::{DiskSpace, Store};
use tokio::sync::{Mutex, Semaphore};
use transfer::Transfers;
use wiring::Handles;

pub use changes::TagWrite;
pub use chart::ChartPart;
pub use copy::{Copied, CopySource};
pub use deletes::MAX_NAMED;
pub use describe::{Child, MADE_BY, Platform, SBOM_TYPES, accessory_kind};
pub use description::typed_description;
pub use files::ArtifactText;
pub use history::{MOST, RecordsError, history_entry};
pub use inspect::contents::{InspectedImage, MAX_DOCUMENT};
pub use inspect::transfers::TransferFilter;
pub use label_kind::LabelKind;
pub use listing::{Artifact, ArtifactExtras, HARBOR_SBOM, LIST_TAGS, READ_ARTIFACT};
pub use pasted::PastedReference;
pub use repositories::{LIST_REPOSITORIES, RepositoryQuery, survey};
pub use search::terms::SearchTerms;
pub use survey::{Candidate, SearchedFields, SurveySink};

/// Lists, describes, labels and copies artifacts.
#[derive(Clone, Debug)]
pub struct Artifacts {
    store: Arc<Store>,
    disk: DiskSpace,
    model: Arc<Model>,
    site: Arc<Site>,
    transfers: Transfers,
    cache: ProxyCache,
    audit: Arc<AuditTrail>,
    projects: Arc<Projects>,
    content: Arc<Content>,
    gates: Arc<Gates>,
    registry: Arc<Registry>,
    clock: Arc<dyn Clock>,
    scope: TaskScope,
    /// Held from counting a user's saved searches until the new one is stored.
    saving_search: Arc<Mutex<()>>,
    fingerprints: Arc<search::fingerprint::Fingerprints>,
    /// Bounds the archives that are unpacked at once.
    unpacking: Arc<Semaphore>,
}

impl Artifacts {
    /// Creates the service.
    #[must_use]
    pub fn new(node: &Handles, core: &Core) -> Arc<Self> {
        Arc::new(wiring::service! {
            ..node { store, disk, model, site, transfers, cache, audit, clock, scope },
            ..core { projects, content, gates, registry },
            saving_search: Arc::default(),
            fingerprints: Arc::default(),
            unpacking: Arc::new(Semaphore::new(chart::AT_ONCE)),
        })
    }
}
