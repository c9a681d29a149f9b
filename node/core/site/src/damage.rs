//! The exchange by which a site reports that another sent it a bad piece of a blob. The sender then checks its own copy.
//!
//! One frame and no answer. State: [`DamageChecks`], in memory.

use std::sync::Arc;
use std::time::Duration;

use mesh::ports::BlobRights as _;
use protocol::Digest;
use protocol::identity::NodeKey;
use protocol::io::Clock;
use protocol::record::ScopeId;
use storage::recheck::Rechecks;
use tokio::sync::Semaphore;

use crate::blobs::SiteBlobs;
use crate::rpc::{Callers, Message, PeerProtocol, PeerProtocols, Route};

/// The protocol.
pub const DAMAGED: PeerProtocol<(ScopeId, Digest), ()> = PeerProtocol {
    head: "damaged/1",
    callers: Callers::Members,
    request: Message::canonical(256),
    reply: Message::NONE,
    route: Route::Separate,
    timeout: Duration::from_secs(20),
};

/// A blob is read at most once in this time, whatever peers report.
const AGAIN: Duration = Duration::from_secs(600);

/// Most reports that wait.
const MAX_WAITING: usize = 256;

/// Checks the blobs that peers report.
#[derive(Debug)]
pub struct DamageChecks {
    blobs: Arc<SiteBlobs>,
    waiting: Semaphore,
    checks: Arc<Rechecks>,
}

impl DamageChecks {
    /// Adds the handler. `rate` is in bytes a second.
    pub fn register(blobs: Arc<SiteBlobs>, clock: Arc<dyn Clock>, rate: u64, protocols: &mut PeerProtocols) {
        let checks = Rechecks::new(Arc::clone(&blobs.store), clock, blobs.scope.clone(), rate, AGAIN);
        let this = Arc::new(Self { blobs, waiting: Semaphore::new(MAX_WAITING), checks });
        protocols.add_streaming(&DAMAGED, &this, async |this, peer, report, _| {
            this.receive(peer, report);
            Ok(())
        });
    }

    /// Receives a report. The stream ends at once, so the peer learns nothing from it.
    fn receive(self: &Arc<Self>, peer: NodeKey, (scope, digest): (ScopeId, Digest)) {
        let this = Arc::clone(self);
        self.blobs.scope.spawn("check of a reported blob", async move {
            let Ok(_slot) = this.waiting.try_acquire() else { return };
            if this.blobs.may_give(&peer, &scope, &digest).await.unwrap_or(false) {
                this.check(peer, digest).await;
            }
        });
    }

    async fn check(&self, peer: NodeKey, digest: Digest) {
        let site = self.blobs.site.name_of(&peer);
        match self.checks.check(digest).await {
            Some(true) => {
                tracing::warn!(site, %digest, "another site reported a bad piece, and this site's copy is damaged")
            }
            Some(false) => {
                tracing::warn!(site, %digest, "another site reported a bad piece, but the blob matches its digest")
            }
            None => {}
        }
    }
}
