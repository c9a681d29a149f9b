//! The exchange by which a site reports that another sent it a bad piece of a blob. The sender then checks its own copy.
//!
//! One frame and no answer. A site of 0.3.0 drops the stream. State: [`DamageChecks`], in memory.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use mesh::link::{Exchange, Link};
use mesh::ports::BlobRights as _;
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::seam::Clock;
use protocol::{Digest, canonical};
use storage::scrub::Scrub;
use tokio::sync::{Mutex, Semaphore};

use super::blobs::SiteBlobs;

/// The head of the exchange.
pub const HEAD: &[u8] = b"damaged/1";

const MAX_REPORT: usize = 256;

/// The longest wait for the frame.
const RECEIVE: Duration = Duration::from_secs(10);

/// A blob is read at most once in this time, whatever peers report.
const AGAIN: Duration = Duration::from_secs(600);

/// Most blobs that are checked in that time, and most reports that wait.
const MAX_CHECKS: usize = 256;

/// Tells the peer of a link that its copy of a blob may be damaged.
pub(crate) async fn report(link: Link, scope: ScopeId, digest: Digest) {
    let sent = async {
        let (mut send, _recv) = link.open(HEAD).await?;
        send.send(canonical::encode(&(scope, digest)).into()).await?;
        send.finish().await
    };
    if let Err(error) = sent.await {
        tracing::debug!(%digest, %error, "a damaged blob could not be reported to its source");
    }
}

/// Checks the blobs that peers report, one at a time and at the rate of a scrub.
#[derive(Debug)]
pub struct DamageChecks {
    blobs: Arc<SiteBlobs>,
    clock: Arc<dyn Clock>,
    rate: u64,
    waiting: Semaphore,
    /// When each blob was last checked. Held during a check.
    checked: Mutex<BTreeMap<Digest, Duration>>,
}

impl DamageChecks {
    /// `rate` is in bytes a second.
    #[must_use]
    pub fn new(blobs: Arc<SiteBlobs>, clock: Arc<dyn Clock>, rate: u64) -> Arc<Self> {
        Arc::new(Self { blobs, clock, rate, waiting: Semaphore::new(MAX_CHECKS), checked: Mutex::default() })
    }

    /// Takes a report. The stream ends at once, so the peer learns nothing from it.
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
        let (mut checked, now) = (self.checked.lock().await, self.clock.monotonic());
        checked.retain(|_, at| now < *at + AGAIN);
        if checked.len() >= MAX_CHECKS || checked.contains_key(&digest) {
            return;
        }
        checked.insert(digest, now);
        let SiteBlobs { store, site, scope, .. } = &*self.blobs;
        let (scrub, site) =
            (Scrub::new(Arc::clone(store), Arc::clone(&self.clock), scope.clone(), self.rate), site.name_of(&peer));
        match scrub.check(&digest).await {
            Ok(found) if found.quarantined + found.missing > 0 => {
                tracing::warn!(site, %digest, "another site reported a bad piece, and this site's copy is damaged");
            }
            Ok(_) => {
                tracing::warn!(site, %digest, "another site reported a bad piece, but the blob matches its digest")
            }
            Err(error) => tracing::error!(site, %digest, %error, "a blob that another site reported can't be checked"),
        }
    }
}
