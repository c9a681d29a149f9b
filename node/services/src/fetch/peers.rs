//! Other sites as a source: who is likely to have a blob is asked first, the next one soon after, and the first that has
//! it gives it, in pieces that prove themselves.
//!
//! Content counts as absent only when every site that may hold the project has said so.
//!
//! State: [`LinkShares`] owns the places at each site.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use ground::cost::Mutex;
use ground::workers::places::{Party, WorkLimits, WorkSlot, WorkSlots};
use mesh::exchange::{self, PeerBlobAnswer, PeerBlobError, PeerBlobRequest, PeerBlobStream};
use mesh::link::Link;
use mesh::member::{MeshMember, SitePresence};
use protocol::RepositoryName;
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;
use protocol::seam::Clock;
use protocol::tree::GROUP;
use tokio::sync::mpsc;

use super::candidates::ASKED;
use super::paced::{AllowedRange, CurrentPace, Throttle};
use super::source::{ContentSource, ContentStream, Pieces, SourceError, SourceFuture, WantedContent};
use super::{Fetch, FetchBasis, SourceReply, TransferTrail};
use crate::mesh::blobs::repository_scope;
use crate::mesh::{damage, some};

/// How long one site is waited for before the next is asked as well.
pub(super) const HEDGE: Duration = Duration::from_millis(400);

/// The same for a paced download. Two sites that both answer would spend its budget twice.
const PACED_HEDGE: Duration = Duration::from_secs(2);

/// How long the way to a site may take, with an introduction: one that is there is reached by then.
const REACH: Duration = Duration::from_secs(6);

/// How long a link may give no answer before another one to the same site is tried.
pub(super) const DOUBT: Duration = Duration::from_secs(4);

/// Longest wait for all of them.
const ANSWERS: Duration = Duration::from_secs(20);

/// A site answers only so many requests of a link at once, in order of arrival. One place stays free for small content.
const FROM_SITE: WorkLimits = WorkLimits::for_pulls(exchange::AT_ONCE - 1, exchange::AT_ONCE * 3 / 4);

/// Each project's share of the downloads from one site.
#[derive(Debug, Default)]
pub(super) struct LinkShares(Mutex<BTreeMap<NodeKey, WorkSlots>>);

impl LinkShares {
    /// Small content needs no place.
    async fn take(&self, peer: NodeKey, project: ScopeId, size: Option<u64>) -> Result<Option<WorkSlot>, SourceError> {
        if size.is_some_and(|size| size <= GROUP as u64) {
            return Ok(None);
        }
        let places = {
            let mut by_site = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            by_site.entry(peer).or_insert_with(|| WorkSlots::new(FROM_SITE)).clone()
        };
        places.take(Party::Project(project)).await.map(Some).map_err(|full| SourceError::Unreachable(full.to_string()))
    }
}

/// The sites of a project.
#[derive(Debug)]
pub(super) struct Peers {
    fetch: Fetch,
    member: Arc<MeshMember>,
    /// Who gave bytes of the download at hand.
    gave: Mutex<Vec<NodeKey>>,
    /// Whether a site has become a suspect since the download last asked.
    has_new_suspect: Arc<AtomicBool>,
    throttle: Throttle,
}

/// A site that has it.
struct Found {
    place: Option<WorkSlot>,
    peer: NodeKey,
    link: Link,
    incoming: Box<PeerBlobStream>,
}

impl Fetch {
    /// Whether a site that may hold this repository's images is known to be away.
    pub async fn misses_a_site(&self, repository: &RepositoryName) -> bool {
        let Some(scope) = self.scope_of(repository) else { return false };
        self.away(&scope).await.is_some()
    }

    /// The sites that may have what is in a project and are away, by name.
    async fn away(&self, scope: &ScopeId) -> Option<String> {
        let site = &self.0.parts.site;
        let (picture, roster) = (site.member()?.picture().await?, site.records().present());
        let is_away = |seen: &&SitePresence| !seen.fresh && seen.link.is_none() && roster.may_hold(&seen.key, scope);
        let away: Vec<String> = picture.sites.iter().filter(is_away).map(|seen| site.name_of(&seen.key)).collect();
        (!away.is_empty()).then(|| some(away.iter().map(String::as_str)))
    }

    /// Other sites, when this one takes part in a mesh.
    pub(super) fn peers(&self) -> Option<Arc<dyn ContentSource>> {
        self.throttled_peers(Throttle::default())
    }

    /// The same for a download that may have a pace.
    pub(super) fn throttled_peers(&self, throttle: Throttle) -> Option<Arc<dyn ContentSource>> {
        let member = Arc::clone(self.0.parts.site.member()?);
        Some(Arc::new(Peers {
            fetch: self.clone(),
            member,
            gave: Mutex::default(),
            has_new_suspect: Arc::default(),
            throttle,
        }))
    }
}

impl Peers {
    fn clock(&self) -> &Arc<dyn Clock> {
        &self.fetch.0.parts.clock
    }

    async fn look_for(
        &self,
        wanted: &WantedContent,
        (scope, asked_as): (ScopeId, ScopeId),
        (offset, range): (u64, &AllowedRange),
        trail: &TransferTrail,
    ) -> Result<Found, SourceError> {
        let candidates = self.fetch.sites_to_ask(&self.member, wanted, scope, range.pace.as_deref(), trail).await;
        let is_paced = range.pace.is_some();
        let name = |peer: &NodeKey| self.fetch.0.parts.site.name_of(peer);
        let request = PeerBlobRequest {
            scope: asked_as,
            digest: wanted.digest,
            size: wanted.size,
            root: wanted.root,
            offset,
            length: range.length,
        };
        let (asked, mut next) = (candidates.len(), candidates.iter().copied().peekable());
        let (tell, mut told) = mpsc::channel(ASKED);
        let (mut waiting, mut unreachable) = (0_usize, None);
        let mut late = self.clock().sleep(ANSWERS);
        loop {
            // One more each time round: after an answer that was none, or when that takes long.
            if let Some(peer) = next.next() {
                waiting += 1;
                trail.replied(&name(&peer), SourceReply::Pending);
                self.ask_one(peer, (!is_paced).then_some(scope), request.clone(), tell.clone());
            } else if waiting == 0 {
                break;
            }
            // A suspect must not win the race against a sound site that is merely further away.
            let is_suspect = |peer: &NodeKey| self.fetch.0.suspects.has(*peer, wanted.digest, self.clock().monotonic());
            let hedge = match next.peek() {
                Some(peer) if is_suspect(peer) => DOUBT,
                Some(_) | None if is_paced => PACED_HEDGE,
                Some(_) | None => HEDGE,
            };
            tokio::select! {
                Some((peer, answer)) = told.recv() => {
                    waiting -= 1;
                    trail.replied(&name(&peer), SourceReply::of(&answer));
                    match answer {
                        Ok(found) => return Ok(found),
                        Err(SourceError::Absent(_)) => {}
                        Err(SourceError::Unreachable(why) | SourceError::Broken(why)) => unreachable = Some(why),
                    }
                }
                () = self.clock().sleep(hedge), if next.len() > 0 => {}
                () = &mut late => {
                    unreachable = Some("the sites that may have it do not answer".into());
                    break;
                }
            }
        }
        // Who is known to be away is not asked, and may have it.
        let away = self.fetch.away(&scope).await;
        // So may a site beyond the first few, or one that came back during the search.
        let roster = self.fetch.0.parts.site.records().present();
        let is_unasked =
            |peer: &&NodeKey| **peer != roster.me() && roster.may_hold(peer, &scope) && !candidates.contains(peer);
        let unasked =
            roster.keys().iter().find(is_unasked).map(|peer| format!("{} was not asked: try again", name(peer)));
        let unreachable = unreachable.or(unasked);
        Err(match (away, unreachable) {
            (Some(away), _) => {
                SourceError::Unreachable(format!("no reachable site has it, and {away} can't be reached"))
            }
            (None, Some(why)) => SourceError::Unreachable(why),
            (None, None) => SourceError::Absent(format!("the mesh ({asked} sites asked)")),
        })
    }

    /// Asks one site, for as long as anybody waits. Paced downloads are few and mostly rest: they use no `project`'s share.
    fn ask_one(
        &self,
        peer: NodeKey,
        project: Option<ScopeId>,
        request: PeerBlobRequest,
        tell: mpsc::Sender<(NodeKey, Result<Found, SourceError>)>,
    ) {
        let (fetch, member) = (self.fetch.clone(), Arc::clone(&self.member));
        self.fetch.0.parts.scope.spawn("question for a blob", async move {
            let asked = async {
                let link = async || {
                    let reached = tokio::select! {
                        reached = member.link(peer) => reached.map_err(|why| why.to_string()),
                        () = fetch.0.parts.clock.sleep(REACH) => Err("it does not answer".into()),
                    };
                    let name = || fetch.0.parts.site.name_of(&peer);
                    reached.map_err(|why| SourceError::Unreachable(format!("{} can't be reached: {why}", name())))
                };
                let first = link().await?;
                let place = match project {
                    Some(project) => fetch.0.link_shares.take(peer, project, request.size).await?,
                    None => None,
                };
                // A peer that was killed leaves links which look alive for a while.
                let outcome = tokio::select! {
                    outcome = fetch.ask(&first, request.clone()) => Some(outcome),
                    () = fetch.0.parts.clock.sleep(DOUBT) => None,
                };
                match outcome {
                    Some(Ok(incoming)) => return Ok(Found { place, peer, link: first, incoming }),
                    // One that ended just as it was asked says nothing of the site.
                    Some(Err(SourceError::Broken(_))) if first.end().is_some() => {}
                    Some(Err(why)) => return Err(why),
                    None => {}
                }
                member.doubt(&first);
                let link = link().await?;
                let incoming = fetch.ask(&link, request).await?;
                Ok(Found { place, peer, link, incoming })
            };
            let answer = tokio::select! {
                answer = asked => answer,
                () = tell.closed() => return,
            };
            drop(tell.send((peer, answer)).await);
        });
    }
}

impl Fetch {
    /// Asks a peer for a part. One that has the blob under another root than is claimed gives it under its own: the digest
    /// decides in the end.
    async fn ask(&self, link: &Link, mut request: PeerBlobRequest) -> Result<Box<PeerBlobStream>, SourceError> {
        loop {
            match exchange::ask(link, &request).await {
                Ok(PeerBlobAnswer::Here(incoming)) => return Ok(incoming),
                Ok(PeerBlobAnswer::OtherRoot) if request.root.is_some() => request.root = None,
                Ok(PeerBlobAnswer::NotHere | PeerBlobAnswer::OtherRoot) => {
                    return Err(SourceError::Absent("a site".into()));
                }
                Err(fault) => return Err(self.failed(link, &request, &fault).0),
            }
        }
    }

    /// The error of a failed request, and whether it has made the site or its copy a suspect.
    fn failed(&self, link: &Link, request: &PeerBlobRequest, fault: &PeerBlobError) -> (SourceError, bool) {
        let (peer, digest, now) = (link.peer(), request.digest, self.0.parts.clock.monotonic());
        let is_bad_copy = matches!(fault, PeerBlobError::Piece(_));
        // The expected size comes from a manifest, whose author can write any number.
        let is_new = fault.is_lie()
            && !matches!(fault, PeerBlobError::Size { .. })
            && self.0.suspects.add(peer, is_bad_copy.then_some(digest), now);
        if is_new {
            let site = self.0.parts.site.name_of(&peer);
            tracing::warn!(site, %digest, %fault, "a site sent invalid data, and is asked last for a while");
        }
        if is_new && is_bad_copy {
            let (report, late) =
                (damage::report(link.clone(), request.scope, digest), self.0.parts.clock.sleep(ANSWERS));
            self.0.parts.scope.spawn("report of a damaged blob", async move {
                tokio::select! {
                    () = report => {}
                    () = late => {}
                }
            });
        }
        (SourceError::Broken(fault.to_string()), is_new)
    }
}

impl ContentSource for Peers {
    fn open<'a>(
        &'a self,
        wanted: &'a WantedContent,
        from: u64,
        trail: &'a TransferTrail,
    ) -> SourceFuture<'a, ContentStream> {
        Box::pin(async move {
            let (project, scope) = match &wanted.ground {
                FetchBasis::Project(project) => (*project, *project),
                FetchBasis::Repository(project, name) => (*project, repository_scope(project, name)),
                FetchBasis::Upstream(_) => return Err(SourceError::Absent("the mesh".into())),
            };
            let at = from - from % GROUP as u64;
            let range = self.throttle.allow(&self.fetch, wanted.size.map(|size| size.saturating_sub(at))).await?;
            let Found { place, peer, link, incoming } =
                self.look_for(wanted, (project, scope), (at, &range), trail).await?;
            tracing::debug!(?peer, digest = %wanted.digest, from, "a blob comes from another site");
            self.gave.lock().unwrap_or_else(PoisonError::into_inner).push(peer);
            let (size, root) = (incoming.size(), incoming.root());
            let request = PeerBlobRequest {
                scope,
                digest: wanted.digest,
                size: Some(size),
                root: Some(root),
                offset: at,
                length: range.length,
            };
            let (throttle, charged) = (self.throttle.clone(), range.spend());
            let (fetch, has_new_suspect) = (self.fetch.clone(), Arc::clone(&self.has_new_suspect));
            let pieces = FromPeer { fetch, link, request, incoming, throttle, charged, has_new_suspect, _place: place };
            Ok(ContentStream { size, at, pieces: Box::new(pieces) })
        })
    }

    fn misled(&self, wanted: &WantedContent) {
        // Its pieces were those of the root it named, and the whole was another blob: one of them lied.
        let now = self.clock().monotonic();
        for peer in self.gave.lock().unwrap_or_else(PoisonError::into_inner).drain(..) {
            tracing::warn!(?peer, digest = %wanted.digest, "a site sent the wrong blob");
            self.fetch.0.suspects.add(peer, None, now);
        }
    }

    fn has_another_source(&self) -> bool {
        self.has_new_suspect.swap(false, Ordering::Relaxed)
    }
}

/// A blob of one site, range by range.
struct FromPeer {
    fetch: Fetch,
    link: Link,
    request: PeerBlobRequest,
    incoming: Box<PeerBlobStream>,
    throttle: Throttle,
    /// The pace that allowed the present range.
    charged: CurrentPace,
    has_new_suspect: Arc<AtomicBool>,
    _place: Option<WorkSlot>,
}

impl Pieces for FromPeer {
    fn next(&mut self) -> SourceFuture<'_, Option<Bytes>> {
        Box::pin(async move {
            let size = self.incoming.size();
            loop {
                let piece = tokio::select! {
                    biased;
                    why = self.throttle.halted() => return Err(why),
                    piece = self.incoming.next() => piece,
                };
                match piece {
                    Ok(Some(piece)) => {
                        if let Some(pace) = &self.charged {
                            let bytes = piece.bytes.len() as u64;
                            pace.arrived(&self.request.digest, piece.at + bytes, bytes);
                        }
                        self.fetch.0.received_from_sites.fetch_add(piece.bytes.len() as u64, Ordering::Relaxed);
                        return Ok(Some(piece.bytes));
                    }
                    Ok(None) => {}
                    Err(fault) => {
                        let (error, is_new) = self.fetch.failed(&self.link, &self.request, &fault);
                        self.has_new_suspect.fetch_or(is_new, Ordering::Relaxed);
                        return Err(error);
                    }
                }
                self.request.offset += self.request.length;
                if self.request.offset >= size {
                    return Ok(None);
                }
                let range = self.throttle.allow(&self.fetch, Some(size - self.request.offset)).await?;
                self.request.length = range.length;
                self.incoming = self.fetch.ask(&self.link, self.request.clone()).await?;
                self.charged = range.spend();
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn one_project_leaves_places_at_a_site_to_others() {
        let (shares, site, busy) = (LinkShares::default(), NodeKey([1; 32]), ScopeId([1; 32]));
        let mut running = Vec::new();
        for _ in 0..exchange::AT_ONCE {
            tokio::select! {
                biased;
                place = shares.take(site, busy, None) => running.push(place),
                () = std::future::ready(()) => {}
            }
        }
        assert_eq!(running.len(), FROM_SITE.places_each);
        assert!(shares.take(site, busy, Some(500)).await.is_ok());
        assert!(shares.take(site, ScopeId([2; 32]), None).await.is_ok());
    }
}
