//! Prefetching of manifests: all of them, or those that belong to images stored here.

use std::sync::Arc;
use std::time::Duration;

use base::config::KeptManifests;
use base::workers::report;
use protocol::identity::NodeKey;
use protocol::record::{GrantAction, ScopeId};
use protocol::trust::MeshTrust;
use storage::meta::{MetaError, MetaStore, Pager};
use tokio::sync::Semaphore;

use crate::Transfers;

/// Manifests fetched at the same time.
const AT_ONCE: usize = 8;

/// The interval between checks for retries while nothing is written here.
const LOOK: Duration = Duration::from_secs(20);

/// Whether a site may admit others to the mesh. Such a site keeps all manifests unless it is configured otherwise.
pub(super) fn is_authority(trust: &MeshTrust, node: &NodeKey) -> bool {
    trust.sound_grants(node).any(|grant| trust.allows(&grant, GrantAction::Issue, &ScopeId::trust(trust.mesh()), None))
}

impl Transfers {
    /// Fetches the manifests that this site keeps, as long as it is polled.
    pub async fn follow(&self, kept: KeptManifests) {
        let meta = self.0.parts.store.meta();
        let (mut commits, slots) = (meta.commits(), Arc::new(Semaphore::new(AT_ONCE)));
        loop {
            if self.0.parts.site.member().is_some() {
                let all = match kept {
                    KeptManifests::Auto => is_authority(&meta.trust(), &meta.author()),
                    KeptManifests::All => true,
                    KeptManifests::Used => false,
                };
                report("the list of missing manifests can't be read", self.start_due(all, &slots).await);
            }
            if let Some(Err(_)) = self.0.parts.clock.within(LOOK, commits.changed()).await {
                return;
            }
        }
    }

    async fn start_due(&self, all: bool, slots: &Arc<Semaphore>) -> Result<(), MetaError> {
        let list = if all { MetaStore::absent_manifests } else { MetaStore::wanted_manifests };
        let mut manifests = Pager::new(|last, limit| list(self.0.parts.store.meta(), last.cloned(), limit));
        while let Some(page) = manifests.next_page().await? {
            for item in page.into_iter().filter(|(repository, _)| self.check_region(repository).is_ok()) {
                if self.0.manifests.retry_at(&item).is_none_or(|due| due <= self.0.parts.clock.monotonic()) {
                    self.start_in_turn(item, slots).await;
                }
            }
        }
        Ok(())
    }
}
