//! The exchange by which a site reports that another sent it a bad piece of a blob. The sender then checks its own copy.
//!
//! One frame and no answer. A site of 0.3.0 drops the stream. State: [`DamageChecks`], in memory.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use mesh::link::{Exchange, Link};
use mesh::ports::BlobRights as _;
use protocol::identity::NodeKey;
use protocol::io::Clock;
use protocol::record::ScopeId;
use protocol::{Digest, canonical};
use storage::recheck::Rechecks;
use tokio::sync::Semaphore;

use crate::blobs::SiteBlobs;

/// The head of the exchange.
pub const HEAD: &[u8] = b"damaged/1";

const MAX_REPORT: usize = 256;

/// The longest wait for the frame.
const RECEIVE: Duration = Duration::from_secs(10);

/// A blob is read at most once in this time, whatever peers report.
const AGAIN: Duration = Duration::from_secs(600);

/// Most reports that wait.
const MAX_WAITING: usize = 256;

/// Reports to the peer of a link that its copy of a blob may be damaged.
pub async fn report(link: Link, scope: ScopeId, digest: Digest) {
    let sent = async {
        let (mut send, _recv) = link.open(HEAD).await?;
        send.send(canonical::encode(&(scope, digest)).into()).await?;
        send.finish().await
    };
    if let Err(error) = sent.await {
        tracing::debug!(%digest, %error, "a damaged blob could not be reported to its source");
    }
}

/// Checks the blobs that peers report.
#[derive(Debug)]
pub struct DamageChecks {
    blobs: Arc<SiteBlobs>,
    clock: Arc<dyn Clock>,
    waiting: Semaphore,
    checks: Arc<Rechecks>,
}

impl DamageChecks {
    /// `rate` is in bytes a second.
    #[must_use]
    pub fn new(blobs: Arc<SiteBlobs>, clock: Arc<dyn Clock>, rate: u64) -> Arc<Self> {
        let checks = Rechecks::new(Arc::clone(&blobs.store), Arc::clone(&clock), blobs.scope.clone(), rate, AGAIN);
        Arc::new(Self { blobs, clock, waiting: Semaphore::new(MAX_WAITING), checks })
    }

    /// Receives a report. The stream ends at once, so the peer learns nothing from it.
    pub(super) async fn serve(self: &Arc<Self>, peer: NodeKey, Exchange { mut recv, .. }: Exchange) -> io::Result<()> {
        recv.allow(2 * MAX_REPORT as u64);
        let frame = tokio::select! {
            frame = recv.next_within(MAX_REPORT) => frame.map_err(io::Error::other)?,
            () = self.clock.sleep(RECEIVE) => None,
        };
        let report = frame.and_then(|bytes| canonical::decode::<(ScopeId, Digest)>(&bytes).ok());
        let ((scope, digest), this) = (report.ok_or(io::ErrorKind::InvalidData)?, Arc::clone(self));
        self.blobs.scope.spawn("check of a reported blob", async move {
            let Ok(_slot) = this.waiting.try_acquire() else { return };
            if this.blobs.may_give(&peer, &scope, &digest).await.unwrap_or(false) {
                this.check(peer, digest).await;
            }
        });
        Ok(())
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
