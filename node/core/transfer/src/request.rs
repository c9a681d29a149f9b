//! Requests to one site: the link to it, the detection of a dead link, and the blame for bad answers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use base::cost::Mutex;
use mesh::exchange::{self, PeerBlobAnswer, PeerBlobError, PeerBlobRequest, Supply};
use mesh::link::{Lane, Link, LinkTransport};
use mesh::member::MeshMember;
use protocol::identity::NodeKey;
use site::damage;

use crate::helpers::LAN_ANSWERS;
use crate::{SourceError, TrafficLink, Transfers};

/// The timeout for connecting to a site, including an introduction or a relay.
const REACH: Duration = Duration::from_secs(6);

/// The silence after which a link is dialled anew, if that is more than four round trips. A source that waits for data
/// itself answers sooner.
const SILENCE: Duration = Duration::from_secs(3);

/// The interval between checks of a link.
const LOOK: Duration = Duration::from_millis(250);

/// The failure of a request.
#[derive(Clone, Debug)]
pub(super) enum RequestError {
    /// The link has died, and there is a new one.
    Relinked,
    /// The site can't be reached.
    Unreachable(String),
    /// The site sent a bad response. The flag says whether that has made it or its copy a suspect.
    Fault(PeerBlobError, bool),
}

impl From<RequestError> for SourceError {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Relinked => Self::Unreachable("the link to a site keeps breaking".into()),
            RequestError::Unreachable(why) => Self::Unreachable(why),
            RequestError::Fault(fault, _) => Self::Broken(fault.to_string()),
        }
    }
}

/// A site that is asked for one blob.
#[derive(Debug)]
pub(super) struct PeerSource {
    fetch: Transfers,
    member: Arc<MeshMember>,
    pub(super) site: NodeKey,
    pub(super) name: String,
    /// The copies that it is asked for.
    pub(super) supply: Supply,
    link: Mutex<Option<Link>>,
    /// The new links since the last response. Each doubles the timeout, since the site may merely be slow.
    redials: AtomicU32,
}

impl PeerSource {
    pub(super) fn new(fetch: &Transfers, member: &Arc<MeshMember>, site: NodeKey, supply: Supply) -> Arc<Self> {
        let (name, link, redials) = (fetch.0.parts.site.name_of(&site), Mutex::default(), AtomicU32::default());
        Arc::new(Self { fetch: fetch.clone(), member: Arc::clone(member), site, name, supply, link, redials })
    }

    /// The link that is in use, if there is one.
    pub(super) fn link(&self) -> Option<Link> {
        self.link.lock().clone()
    }

    /// Whether that link is a circuit through a third site.
    pub(super) fn is_relayed(&self) -> bool {
        self.link().is_some_and(|link| link.path() == LinkTransport::Relay)
    }

    async fn dial(&self, timeout: Duration) -> Result<Link, RequestError> {
        // The dial outlasts this wait: over slow links a circuit takes longer, and the next attempt finds it.
        let (member, site, scope) = (Arc::clone(&self.member), self.site, self.fetch.0.parts.scope.clone());
        let dial = self.fetch.0.parts.scope.run("dial of a source", async move {
            tokio::select! {
                link = member.link(site) => link.map_err(|why| why.to_string()),
                () = scope.stopping() => Err("this node is stopping".into()),
            }
        });
        let reached = self.fetch.0.parts.clock.within(timeout, dial).await.ok_or("it does not answer".to_owned());
        let reached = reached.and_then(|reached| reached.map_err(|lost| lost.to_string())?);
        reached.map_err(|why| RequestError::Unreachable(format!("{} can't be reached: {why}", self.name)))
    }

    /// An open link to the site.
    pub(super) async fn connect(&self) -> Result<Link, RequestError> {
        if let Some(link) = self.link().filter(|link| link.end().is_none()) {
            return Ok(link);
        }
        let link = self.dial(REACH).await?;
        Ok(self.link.lock().insert(link).clone())
    }

    /// Returns once a link has been silent for too long, and a dial beside it has brought another one or has failed.
    async fn silence(&self, link: &Link) -> RequestError {
        let clock = &self.fetch.0.parts.clock;
        let mut heard = (clock.monotonic(), None);
        loop {
            clock.sleep(LOOK).await;
            let (now, received) = (clock.monotonic(), Some(link.received()));
            let patience = SILENCE.max(4 * link.round_trip()) * (1 << self.redials.load(Ordering::Relaxed).min(3));
            if received != heard.1 {
                heard = (now, received);
            } else if self.link().is_some_and(|current| !current.is(link)) {
                // Another request has found it dead.
                return RequestError::Relinked;
            } else if now > heard.0 + patience {
                self.member.doubt(link);
                let is_near = self.fetch.link_to(&self.site) == TrafficLink::Lan && !self.is_relayed();
                match self.dial(if is_near { LAN_ANSWERS } else { REACH }).await {
                    _ if Some(link.received()) != received => {}
                    // A leaf is not dialled, and gets the time that the dial would have taken.
                    Ok(same) if same.is(link) && clock.monotonic() < heard.0 + patience + SILENCE => {}
                    Ok(same) if same.is(link) => {
                        return RequestError::Unreachable(format!("{} does not answer", self.name));
                    }
                    Ok(new) => {
                        // A control link is only a fallback, and may be as dead.
                        let is_dialled = new.lane() == Lane::Blob;
                        let old = self.link.lock().replace(new);
                        self.redials
                            .fetch_add((is_dialled && old.is_some_and(|old| old.is(link))).into(), Ordering::Relaxed);
                        return RequestError::Relinked;
                    }
                    Err(error) => return error,
                }
            }
        }
    }

    /// Runs an exchange of `request` on a link, for as long as that is alive.
    pub(super) async fn watch<T>(
        &self,
        link: &Link,
        request: &PeerBlobRequest,
        exchange: impl Future<Output = Result<T, PeerBlobError>>,
    ) -> Result<T, RequestError> {
        let outcome = tokio::select! {
            biased;
            outcome = exchange => outcome,
            error = Box::pin(self.silence(link)) => return Err(error),
        };
        match outcome {
            Ok(value) => {
                self.redials.store(0, Ordering::Relaxed);
                Ok(value)
            }
            Err(fault) if link.end().is_some() && !fault.is_lie() => {
                if self.link().is_some_and(|known| known.is(link)) && self.redials.fetch_add(1, Ordering::Relaxed) > 8 {
                    return Err(RequestError::Unreachable(format!("the link to {} keeps breaking", self.name)));
                }
                self.connect().await?;
                Err(RequestError::Relinked)
            }
            Err(fault) => Err(RequestError::Fault(fault, self.blame(link, request, &fault))),
        }
    }

    /// Sends a request, once more if the link has died.
    pub(super) async fn ask(&self, request: &PeerBlobRequest) -> Result<(Link, PeerBlobAnswer), RequestError> {
        let mut request = request.clone();
        request.terms.supply = self.supply.clone();
        loop {
            let link = self.connect().await?;
            match self.watch(&link, &request, exchange::ask(&link, &request)).await {
                Err(RequestError::Relinked) if self.redials.load(Ordering::Relaxed) <= 3 => {}
                answer => return Ok((link, answer?)),
            }
        }
    }

    /// Returns whether a fault has made the site or its copy a suspect.
    fn blame(&self, link: &Link, request: &PeerBlobRequest, fault: &PeerBlobError) -> bool {
        let (inner, digest, is_bad_copy) = (&self.fetch.0, request.digest, matches!(fault, PeerBlobError::Piece(_)));
        // The expected size comes from a manifest, whose author can write any number.
        let is_new = fault.is_lie()
            && !matches!(fault, PeerBlobError::Size { .. })
            && inner.suspects.add(self.site, is_bad_copy.then_some(digest), inner.parts.clock.monotonic());
        if is_new {
            tracing::warn!(site = self.name, %digest, %fault, "a site sent invalid data, and is asked last for a while");
        }
        if is_new && is_bad_copy {
            let report = inner.parts.site.call_stream(&damage::DAMAGED, link, &(request.scope, digest));
            inner.parts.scope.spawn("report of a damaged blob", async move { drop(report.await) });
        }
        is_new
    }
}
