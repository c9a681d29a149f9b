//! Other sites as a source of one download.
//!
//! A source is sought among the sites behind the same uplink and those that fetch for this one (`helpers`), and then among
//! all that may hold the project (`search`). `stripes` takes the bytes from it, and from further sources.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use base::cost::Mutex;
use mesh::exchange::{BlobOffer, PeerBlobRequest, PeerBlobStream, Supply, SwarmTerms};
use mesh::link::Link;
use mesh::member::MeshMember;
use protocol::ContentRoot;
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;
use protocol::slice::TreeNode;
use protocol::transfer::{FIRST_RANGE, ReceiverState, Referral, SMALL_BLOB};
use protocol::tree::GROUP;
use site::blobs::repository_scope;

use crate::helpers::AwaitedHelper;
use crate::rate_limited::Throttle;
use crate::request::PeerSource;
use crate::source::{ContentSource, ContentStream, Proof, SourceError, SourceFuture, WantedContent};
use crate::stripes::Stripes;
use crate::turns::Turns;
use crate::{FetchBasis, TrafficLink, TransferTrail, Transfers};

/// The sites of a project. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Peers {
    pub(super) fetch: Transfers,
    pub(super) member: Arc<MeshMember>,
    pub(super) throttle: Throttle,
    /// The sites for which this download runs. They are not asked to fetch.
    pub(super) passed: Vec<NodeKey>,
    /// In place of an upstream: the sites that are asked to fetch from it, before any that has the blob is sought.
    pub(super) fetchers: Option<Vec<NodeKey>>,
    history: Arc<Mutex<History>>,
}

/// The history of one download's sources.
#[derive(Debug, Default)]
pub(super) struct History {
    /// The sites that sent bytes: the single root under which all came, and whether they claimed to have checked the
    /// digest.
    pub(super) gave: BTreeMap<NodeKey, (Option<ContentRoot>, bool)>,
    /// The bytes that they sent.
    pub(super) bytes: u64,
    /// The length of the blob.
    pub(super) size: u64,
    /// Sources whose link broke, and that have not answered since.
    pub(super) cut_off: BTreeSet<NodeKey>,
    /// Sites that were to fetch for this one and did not deliver.
    pub(super) failed_helpers: BTreeSet<NodeKey>,
    /// All sources that failed. The first failure of each is worth a new search.
    pub(super) failed: BTreeSet<NodeKey>,
    /// Whether a new search would end at another site.
    pub(super) has_another: bool,
    /// Whether a delta was refused or has failed.
    pub(super) wants_whole: bool,
    /// A source that its own machine holds back. Its rate says nothing about the link.
    pub(super) busy_source: Option<NodeKey>,
}

impl History {
    /// Records bytes that a site sent under a root.
    pub(super) fn received(&mut self, site: NodeKey, root: Option<ContentRoot>, vouches: bool, bytes: u64) {
        let gave = self.gave.entry(site).or_insert((root, false));
        *gave = (gave.0.filter(|known| Some(*known) == root), gave.1 || vouches);
        self.bytes += bytes;
    }

    /// The proof of a piece, unless earlier bytes came under another root: they would not match its nodes.
    pub(super) fn proof(&self, root: Option<ContentRoot>, path: &[TreeNode]) -> Option<Proof> {
        let is_one_root = self.gave.values().all(|(known, _)| *known == root);
        Some(Proof { root: root.filter(|_| is_one_root)?, path: path.to_vec() })
    }

    /// Records whether a search has reached a site. The download waits for a site that was a source before.
    pub(super) fn answered(&mut self, site: NodeKey, is_reached: bool) {
        if is_reached {
            self.cut_off.remove(&site);
        } else if self.gave.contains_key(&site) || self.failed.contains(&site) {
            self.cut_off.insert(site);
        }
    }
}

/// One search for a source.
pub(super) struct Search<'a> {
    pub(super) wanted: &'a WantedContent,
    pub(super) project: ScopeId,
    pub(super) request: PeerBlobRequest,
    pub(super) trail: &'a TransferTrail,
}

/// A site that has the blob, or is getting it.
pub(super) struct Found {
    pub(super) source: Arc<PeerSource>,
    pub(super) offer: BlobOffer,
    /// The answer to the first range, if one was asked for.
    pub(super) first: Option<FirstRange>,
    /// Sites that may have it too.
    pub(super) others: Vec<NodeKey>,
    /// The position in the queue of the site, if the search has taken one.
    pub(super) turns: Option<Turns>,
    pub(super) helper: Option<AwaitedHelper>,
}

pub(super) struct FirstRange {
    /// The time of the request.
    pub(super) asked: Duration,
    pub(super) answer: Result<(Link, Box<PeerBlobStream>), Referral>,
}

impl Found {
    pub(super) const fn new(source: Arc<PeerSource>, offer: BlobOffer) -> Self {
        Self { source, offer, first: None, others: Vec::new(), turns: None, helper: None }
    }
}

impl Transfers {
    /// Other sites, when this one takes part in a mesh.
    pub(super) fn peers(&self, throttle: Throttle, passed: Vec<NodeKey>) -> Option<Peers> {
        let member = Arc::clone(self.0.parts.site.member()?);
        Some(Peers { fetch: self.clone(), member, throttle, passed, fetchers: None, history: Arc::default() })
    }

    /// Other sites as a source of an upstream's blobs: those behind this site's uplink, and authorities for deltas.
    #[must_use]
    pub fn neighbours(&self) -> Option<Arc<dyn ContentSource>> {
        Some(Arc::new(self.peers(Throttle::default(), Vec::new())?))
    }

    /// Other sites in place of an upstream that this one can't or must not ask.
    pub fn through_sites(&self, fetchers: Vec<NodeKey>) -> Option<Arc<dyn ContentSource>> {
        Some(Arc::new(Peers { fetchers: Some(fetchers), ..self.peers(Throttle::default(), Vec::new())? }))
    }

    /// This node's site.
    #[must_use]
    pub fn site(&self) -> &Arc<site::Site> {
        &self.0.parts.site
    }

    /// The kind of link to a site, by the labels of both.
    pub(super) fn link_to(&self, site: &NodeKey) -> TrafficLink {
        let roster = self.0.parts.site.records().present();
        match (roster.place(&roster.me()), roster.place(site)) {
            (Some(here), Some(there)) if here.uplink.is_some() && here.uplink == there.uplink => TrafficLink::Lan,
            (Some(here), Some(there)) if here.region == there.region => TrafficLink::Region,
            _ => TrafficLink::Remote,
        }
    }

    /// Whether a site pays for its traffic by the byte.
    pub(super) fn is_metered(&self, site: &NodeKey) -> bool {
        self.0.parts.site.records().present().place(site).is_none_or(|place| place.is_metered)
    }

    /// Whether this site does.
    #[must_use]
    pub fn is_metered_here(&self) -> bool {
        self.is_metered(&self.0.parts.store.meta().author())
    }
}

impl Peers {
    pub(super) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock()
    }

    pub(super) fn now(&self) -> Duration {
        self.fetch.0.parts.clock.monotonic()
    }

    pub(super) fn source(&self, site: NodeKey, supply: Supply) -> Arc<PeerSource> {
        PeerSource::new(&self.fetch, &self.member, site, supply)
    }

    /// Whether a site may learn of a blob and be trusted with it, although it is not known to have it.
    pub(super) fn may_ask(&self, site: &NodeKey, wanted: &WantedContent) -> bool {
        *site != self.fetch.0.parts.store.meta().author()
            && !self.passed.contains(site)
            && !self.fetch.0.suspects.has(*site, wanted.digest, self.now())
            && wanted.project.is_some_and(|project| self.fetch.may_hold(site, &project, &wanted.repository))
    }

    /// The current terms for a request.
    pub(super) fn terms(&self, state: ReceiverState, is_part: bool) -> SwarmTerms {
        let is_metered = self.fetch.is_metered_here();
        let upload = if is_metered { 0 } else { self.member.upload_rate() };
        // A metered site dials no other receiver.
        let state = ReceiverState { insists: state.insists || is_metered, ..state };
        SwarmTerms { supply: Supply::Stored, class: self.throttle.class(), state, upload, is_part }
    }

    /// Opens the bytes from `bytes.start` on; `bytes.end` is `u64::MAX` for all of them. Only a whole blob is fetched
    /// through other sites, or waits for a busy one.
    async fn open_range(
        &self,
        wanted: &WantedContent,
        bytes: Range<u64>,
        trail: &TransferTrail,
    ) -> Result<ContentStream, SourceError> {
        let (project, scope) = match (&wanted.basis, wanted.project) {
            (FetchBasis::Project(project), _) => (*project, *project),
            (&FetchBasis::Repository(project, _), _) | (FetchBasis::Upstream(_), Some(project)) => {
                (project, repository_scope(&project, &wanted.repository))
            }
            (FetchBasis::Upstream(_), None) => return Err(SourceError::Absent("the mesh".into())),
        };
        let (at, is_part) = (bytes.start - bytes.start % GROUP as u64, bytes.end != u64::MAX);
        let end = bytes.end.checked_next_multiple_of(GROUP as u64).unwrap_or(u64::MAX);
        let left = wanted.size.map(|size| size.min(end).saturating_sub(at).max(u64::from(!is_part)));
        let length = left.filter(|left| *left <= SMALL_BLOB).unwrap_or(FIRST_RANGE);
        let mut allowed = self.throttle.allow(&self.fetch, at..at + length, wanted.size).await?;
        let bases = if is_part { None } else { Some(self.bases(wanted, at).await) };
        if matches!(bases, Some(Ok(_))) {
            allowed.shorten(0);
        }
        let request = PeerBlobRequest {
            scope,
            digest: wanted.digest,
            size: wanted.size,
            root: wanted.root,
            offset: at,
            length: allowed.length,
            terms: self.terms(ReceiverState { progress: at, insists: is_part, ..ReceiverState::default() }, is_part),
        };
        let search = Search { wanted, project, request, trail };
        let found = match self.nearby(&search, !is_part).await {
            Some(found) => found,
            None if self.fetchers.is_some() => self.through_fetcher(&search, !is_part).await?,
            None if matches!(wanted.basis, FetchBasis::Upstream(_)) => {
                let Some(hub) = (if is_part { None } else { self.through_hub(&search).await }) else {
                    drop(bases.and_then(|bases| self.delta_terms(wanted, None, bases, trail)));
                    return Err(SourceError::Absent("the mesh".into()));
                };
                hub
            }
            None => self.search(&search, !is_part).await.inspect_err(|_| self.history().failed_helpers.clear())?,
        };
        tracing::debug!(site = found.source.name, digest = %wanted.digest, at, "a blob comes from another site");
        let size = found.offer.size;
        self.history().size = size;
        let link = found.source.link().filter(|_| !is_part);
        if let Some(terms) = bases.and_then(|bases| self.delta_terms(wanted, link.as_ref(), bases, trail)) {
            return Ok(self.delta(&search, found, terms));
        }
        let stripes = Box::new(Stripes::new(self, search, end.min(size), found, allowed));
        Ok(ContentStream { size, at, pieces: self.measured(stripes, link, wanted, trail, at) })
    }
}

impl ContentSource for Peers {
    fn open<'a>(
        &'a self,
        wanted: &'a WantedContent,
        from: u64,
        trail: &'a TransferTrail,
    ) -> SourceFuture<'a, ContentStream> {
        Box::pin(self.open_range(wanted, from..u64::MAX, trail))
    }

    fn open_part<'a>(
        &'a self,
        wanted: &'a WantedContent,
        part: Range<u64>,
        trail: &'a TransferTrail,
    ) -> SourceFuture<'a, ContentStream> {
        Box::pin(async move {
            // No digest vouches for a part, so a root must.
            let unproven = || SourceError::Absent("the mesh".into());
            let stream = self.open_range(wanted.root.map(|_| wanted).ok_or_else(unproven)?, part, trail).await?;
            if stream.pieces.proof().map(|proof| proof.root) == wanted.root { Ok(stream) } else { Err(unproven()) }
        })
    }

    /// Assigns blame for a digest mismatch. If all bytes came under one root, every site that vouched for it has lied.
    /// Otherwise the wrong bytes can't be attributed, and the sites that deviated from the root in the records become
    /// suspects for this blob only.
    fn misled(&self, wanted: &WantedContent) {
        let History { gave, bytes, size, .. } = std::mem::take(&mut *self.history());
        let roots: BTreeSet<_> = gave.values().map(|(root, _)| *root).collect();
        let is_proven = bytes >= size && (gave.len() == 1 || roots.len() == 1 && !roots.contains(&None));
        for (site, (root, has_vouched)) in gave {
            if is_proven && has_vouched || !is_proven && (root.is_none() || root != wanted.root) {
                tracing::warn!(site = self.fetch.0.parts.site.name_of(&site), digest = %wanted.digest, "a site sent the wrong blob");
                self.fetch.0.suspects.add(site, (!is_proven).then_some(wanted.digest), self.now());
            }
        }
    }

    fn has_another_source(&self) -> bool {
        std::mem::take(&mut self.history().has_another)
    }

    fn awaits_link(&self) -> bool {
        let roster = self.fetch.0.parts.site.records().present();
        self.history().cut_off.iter().any(|site| roster.place(site).is_some())
    }
}
