//! Reads and writes of manifests and blobs **before any gate**, wherever the bytes are: on this disk, at another site,
//! or behind the proxy cache.
//!
//! Only the registry and the features get a [`Content`]. The crates `server` and `rest` do not depend on this one, so a
//! request handler can't bypass the gates.

mod age;
mod attached;
mod blobs;
mod completion;
mod copy_plan;
mod deployments;
mod errors;
mod foreign_layers;
mod home;
mod image_parts;
mod indexes;
mod lookup;
mod manifests;
mod placement_view;
mod proxied;
mod remote;
mod stored;
mod summaries;

use std::sync::Arc;

use base::workers::TaskScope;
use cache::ProxyCache;
use model::Model;
use projects::Projects;
use protocol::io::Clock;
use site::Site;
use storage::Store;
use transfer::Transfers;
use wiring::{Handles, Registrations};

pub use age::ManifestPushes;
pub use attached::{COSIGN_SIGNATURE, MAX_LOOKED, is_signature_type};
pub use blobs::{Blob, BlobError, ReadableBlob};
pub use completion::{FetchObstacle, FetchedImage, ImageFetch};
pub use copy_plan::{CopyError, CopyPlan};
pub use deployments::{NeededParts, StoredDeployments};
pub use errors::{ArtifactError, MAX_DESCRIPTION, MAX_HELD_TAGS, MAX_TAGS, PullRefusal, TagError, proven, sentence};
pub use image_parts::{ANY_PLATFORM, ImagePart, ImageParts, MAX_PLATFORMS, PartRole, PlatformParts, Purpose};
pub use indexes::indexes_of;
pub use manifests::ManifestError;
pub use placement_view::{PlacementView, platforms_of};
pub use remote::{SMALL_BLOB, manifests_unavailable};
pub use storage::keep::{KeepReason, Remover};
pub use stored::MAX_CONFIG;

/// Ungated access to manifests and blobs.
#[derive(Clone, Debug)]
pub struct Content {
    store: Arc<Store>,
    model: Arc<Model>,
    site: Arc<Site>,
    transfers: Transfers,
    cache: ProxyCache,
    projects: Arc<Projects>,
    clock: Arc<dyn Clock>,
    scope: TaskScope,
    home_tags: Arc<home::HomeShares>,
    foreign_layers: Arc<foreign_layers::ForeignLayers>,
    lookups: Arc<lookup::Lookups>,
    unseen_sites: Arc<placement_view::UnseenSites>,
    site_list: Arc<placement_view::SiteList>,
}

impl Content {
    /// Creates the service.
    #[must_use]
    pub fn new(node: &Handles, projects: &Arc<Projects>) -> Arc<Self> {
        Arc::new(wiring::service! {
            ..node { store, model, site, transfers, cache, clock, scope },
            projects: Arc::clone(projects),
            home_tags: Arc::default(),
            foreign_layers: Arc::default(),
            lookups: Arc::default(),
            unseen_sites: Arc::default(), site_list: Arc::default(),
        })
    }

    /// Adds the service's background work and peer protocols to a node.
    pub fn register(self: &Arc<Self>, node: &mut Registrations) {
        node.worker("foreign layers", self, async |this| this.locate_foreign_layers().await);
        node.protocols.add(&lookup::LOOKUP, self, async |this, peer, lookup| this.serve_lookup(peer, lookup).await);
        node.protocols.add(&site::home::TAGS, self, async |this, peer, request| {
            Ok(site::home::serve(&*this, &this.site, peer, request).await)
        });
    }
}
