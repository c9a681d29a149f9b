//! An upstream as a source of a download.

use std::sync::Arc;
use std::time::Duration;

use base::workers::slots::Tenant;
use bytes::Bytes;
use client::{UpstreamBlobStream, UpstreamError};
use model::UpstreamEntry;
use protocol::io::Clock;
use protocol::transfer::TransferClass;
use transfer::{
    ContentSource, ContentStream, Pieces, SourceError, SourceFuture, SourceGround, SourceReply, TrafficLink,
    TransferTrail, WantedContent,
};

use crate::Inner;
use crate::shares::{Share, Turn};

/// One upstream's repository.
#[derive(Debug)]
pub(super) struct FromUpstream {
    pub(super) mirror: Arc<Inner>,
    pub(super) upstream: UpstreamEntry,
    /// Its position among the project's upstreams.
    pub(super) rank: usize,
    pub(super) proxied: crate::ProxiedRepository,
    /// Its project's limits.
    pub(super) share: Arc<Share>,
}

struct Coming {
    incoming: UpstreamBlobStream,
    clock: Arc<dyn Clock>,
    share: Arc<Share>,
    /// The time at which the next bytes may be read.
    due: Duration,
    _turn: Turn,
    upstream: String,
    trail: TransferTrail,
}

fn failed(error: &UpstreamError) -> SourceError {
    if error.is_passing() {
        SourceError::Unreachable(error.to_string())
    } else {
        SourceError::Broken(error.to_string())
    }
}

impl FromUpstream {
    async fn ask(
        &self,
        wanted: &WantedContent,
        from: u64,
        trail: &TransferTrail,
    ) -> Result<ContentStream, SourceError> {
        let clock = Arc::clone(&self.mirror.parts.clock);
        let turn = self.share.turn(&*clock, self.proxied.tenant).await?;
        let client = self.mirror.direct_client(&self.upstream, &self.proxied).await.map_err(|error| failed(&error))?;
        let incoming = client.blob(&self.proxied.remote, &wanted.digest, wanted.size, from).await;
        if incoming.as_ref().is_err_and(crate::route::is_outage) {
            self.mirror.begin_outage(&self.proxied, false);
        }
        let incoming = incoming.map_err(|error| failed(&error))?;
        let incoming = incoming.ok_or_else(|| SourceError::Absent(self.upstream.name.clone()))?;
        let (size, at) = (incoming.size(), incoming.offset());
        let share = Arc::clone(&self.share);
        Ok(ContentStream {
            size,
            at,
            pieces: Box::new(Coming {
                incoming,
                clock,
                share,
                due: Duration::ZERO,
                _turn: turn,
                upstream: self.upstream.name.clone(),
                trail: trail.handle(),
            }),
        })
    }
}

impl ContentSource for FromUpstream {
    fn announce(&self, trail: &TransferTrail) {
        trail.consider(&self.upstream.name, SourceGround::Upstream(self.rank), SourceReply::NotAsked);
    }

    fn open<'a>(
        &'a self,
        wanted: &'a WantedContent,
        from: u64,
        trail: &'a TransferTrail,
    ) -> SourceFuture<'a, ContentStream> {
        Box::pin(async move {
            trail.replied(&self.upstream.name, SourceReply::Pending);
            let answer = self.ask(wanted, from, trail).await;
            trail.replied(&self.upstream.name, SourceReply::of(&answer));
            answer
        })
    }

    fn tenant(&self) -> Option<Tenant> {
        Some(self.proxied.tenant)
    }

    fn misled(&self, wanted: &WantedContent) {
        tracing::warn!(upstream = self.upstream.name, digest = %wanted.digest, "a blob of an upstream does not match its digest");
    }
}

impl Pieces for Coming {
    fn next(&mut self) -> SourceFuture<'_, Option<Bytes>> {
        Box::pin(async move {
            let early = self.due.saturating_sub(self.clock.monotonic());
            if !early.is_zero() {
                self.clock.sleep(early).await;
            }
            let bytes = self.incoming.next().await.map_err(|error| failed(&error))?;
            let now = self.clock.monotonic();
            let len = bytes.as_ref().map_or(0, Bytes::len);
            self.due = now + self.share.take(now, len);
            self.trail.received_from(&self.upstream, TrafficLink::Upstream, TransferClass::Pull, len as u64);
            Ok(bytes)
        })
    }
}
