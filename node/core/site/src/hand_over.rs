//! The exchange by which a site has another fetch an image whole, or asks whether it has it.
//!
//! One request; then the bytes received so far, at intervals; then the outcome. A site that does not know the head
//! drops the stream.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use protocol::identity::NodeKey;
use protocol::record::{RecordId, ScopeId};
use protocol::roster::Roster as _;
use protocol::{Digest, RepositoryName};
use serde::{Deserialize, Serialize};

use crate::keep::CopyKeeper;
use crate::membership::Site;
use crate::rpc::{Callers, Message, PeerProtocol, Responder, Route};

/// A request has room for a record of each manifest of the largest image. Each reply starts the timeout again.
pub const HAND_OVER: PeerProtocol<HandOverRequest, Reply> = PeerProtocol {
    head: "hand-over/1",
    callers: Callers::Members,
    request: Message::canonical(256 * 1024),
    reply: Message::canonical(4096).streamed(16 << 20),
    route: Route::Separate,
    timeout: Duration::from_secs(15),
};

/// Most characters of a reason.
const MAX_REASON: usize = 500;

/// The interval between progress reports.
const REPORT_EVERY: Duration = Duration::from_secs(1);

/// The longest time that a site may report the same number of bytes.
const STALLED: Duration = Duration::from_secs(300);

/// An image that a site is asked to hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandOverRequest {
    /// The scope of the project.
    pub scope: ScopeId,
    /// The repository.
    pub repository: RepositoryName,
    /// The digest of the image's manifest.
    pub image: Digest,
    /// The site to fetch the missing parts from first; `None`: fetch nothing.
    pub source: Option<NodeKey>,
    /// For the copy of a push: the records that the site must hold too. Referrers are left out then, because each is a
    /// push of its own.
    pub records: Vec<RecordId>,
}

/// `Ok` if the image is whole at the site; otherwise the reason.
pub type HandOverOutcome = Result<(), String>;

/// A hand-over that is under way at the receiver.
pub type HandOverFuture<'a> = Pin<Box<dyn Future<Output = HandOverOutcome> + Send + 'a>>;

/// A frame of the response.
#[derive(Debug, Serialize, Deserialize)]
pub enum Reply {
    /// The bytes fetched so far.
    Received(u64),
    /// The site has the image.
    Whole,
    /// The site does not have it, for this reason.
    Failed(String),
}

impl Site {
    /// Sends a request to a site, and keeps `received` at the bytes that it reports. `None`: it did not answer to the end.
    pub async fn ask_to_take(
        &self,
        peer: NodeKey,
        request: &HandOverRequest,
        received: &AtomicU64,
    ) -> Option<HandOverOutcome> {
        let (member, clock) = (self.member()?, self.clock());
        let mut call = self.call_stream(&HAND_OVER, peer, request).await.ok()?;
        let mut moved = clock.monotonic();
        loop {
            call.set_timeout(HAND_OVER.timeout);
            let reply = call.reply().await.ok()?;
            // Marks the link as in use, so that it is kept during a long transfer.
            drop(clock.within(HAND_OVER.timeout, Box::pin(member.link(peer))).await);
            match reply {
                Reply::Whole => return Some(Ok(())),
                Reply::Failed(reason) => return Some(Err(reason.chars().take(MAX_REASON).collect())),
                Reply::Received(bytes) if received.swap(bytes, Ordering::Relaxed) != bytes => moved = clock.monotonic(),
                Reply::Received(_) if clock.monotonic() > moved + STALLED => {
                    return Some(Err(format!("nothing arrived for {} s", STALLED.as_secs())));
                }
                Reply::Received(_) => {}
            }
        }
    }
}

/// Answers a peer. The work ends when the peer hangs up.
pub async fn serve(
    keeper: &dyn CopyKeeper,
    site: &Site,
    peer: NodeKey,
    request: HandOverRequest,
    mut responder: Responder<Reply>,
) -> io::Result<()> {
    let roster = site.records().present();
    let is_metered = roster.place(&roster.me()).is_some_and(|place| place.is_metered);
    let mesh = *site.records().trust().mesh();
    let is_project =
        ![ScopeId::trust(&mesh), ScopeId::mesh_wide(&mesh), ScopeId::personal(&mesh)].contains(&request.scope);
    let outcome = if !is_project || !roster.may_hold(&peer, &request.scope) {
        // The same answer for a project that exists and for one that does not.
        Err("it does not share the project with the asking site".to_owned())
    } else if request.source.is_some_and(|source| source != peer && !site.is_authority_over(&peer, &source)) {
        Err("only an authority hands over the images of another site".to_owned())
    } else if request.source.is_some_and(|source| !roster.shares_uplink(&source))
        && is_metered
        && !roster.administers(&peer)
    {
        Err("it is metered, and fetches only at the request of an authority".to_owned())
    } else {
        let received = Arc::new(AtomicU64::new(0));
        let mut taking = keeper.take_over(request, Arc::clone(&received));
        loop {
            if let Some(outcome) = site.clock().within(REPORT_EVERY, &mut taking).await {
                break outcome;
            }
            responder.send(&Reply::Received(received.load(Ordering::Relaxed))).await?;
        }
    };
    let reply = match outcome {
        Ok(()) => Reply::Whole,
        Err(reason) => Reply::Failed(reason.chars().take(MAX_REASON).collect()),
    };
    responder.finish(vec![reply]).await
}
