//! Asks other sites for the parts of images. State: one survey.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use mesh::exchange::MAX_ASKED;
use mesh::member::CandidateGround;
use protocol::identity::NodeKey;
use protocol::overlay::Role;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;
use protocol::{Digest, RepositoryName};
use site::keep::KeepRequest;
use site::roster::SiteRoster;
use site::rpc::CallError;
use site_state::PARTS_ROUND;

use super::sole_holders::{region_of, sole_region};
use crate::Placement;
use crate::walk::ImageBatch;

/// Sites that are asked at the same time.
const AT_ONCE: usize = 16;

/// Most sites that are asked for an image because a policy sends it there.
const MAX_PLACED: usize = 4;

/// Most further sites that are asked whether a second region has a batch.
const MAX_ABROAD: usize = 64;

/// For each part, the sites that are known to have it, this one included.
pub(super) type PartHolders = BTreeMap<Digest, Vec<NodeKey>>;

/// The queries to other sites during one walk.
pub(super) struct CopySurvey<'a> {
    placement: &'a Placement,
    pub(super) roster: Arc<SiteRoster>,
    /// The departing site. If set, only the copies of sites that stay and may keep them count.
    departing: Option<NodeKey>,
    /// The other sites: the authorities, and then the connected ones first.
    peers: Vec<NodeKey>,
    /// Sites that did not respond, and are not queried again.
    pub(super) offline: BTreeSet<NodeKey>,
    /// Sites that have confirmed that they are not leaving.
    staying: BTreeSet<NodeKey>,
    /// The result of [`Self::placed_sites`], which reads a whole repository and so is kept for its next batches.
    placed: BTreeMap<Digest, BTreeSet<NodeKey>>,
    /// Its repository, and the number of sites that were offline then.
    placed_for: Option<(RepositoryName, usize)>,
    /// The sites that were likely to have a part of the last batch.
    likely: BTreeSet<NodeKey>,
    /// Whether any policy may send the surveyed images. Otherwise their repository need not be read.
    pub(super) follows_policies: bool,
}

impl<'a> CopySurvey<'a> {
    pub(super) async fn new(placement: &'a Placement, departing: Option<NodeKey>) -> Self {
        let mut peers = placement.site.neighbours(|peer| Some(*peer) != departing).await;
        let roster = placement.site.records().present();
        peers.sort_by_key(|peer| !roster.administers(peer));
        let (offline, staying, placed, placed_for) = Default::default();
        let likely = BTreeSet::new();
        Self {
            placement,
            roster,
            departing,
            peers,
            offline,
            staying,
            placed,
            placed_for,
            likely,
            follows_policies: true,
        }
    }

    /// The other sites whose copies of a repository count.
    pub(super) fn holders(&self, scope: &ScopeId, repository: &RepositoryName) -> Vec<NodeKey> {
        let may_keep = |peer: &NodeKey| {
            self.roster.may_hold(peer, scope)
                && (self.departing.is_none() || self.placement.projects.check_region_of(peer, repository).is_ok())
        };
        self.peers.iter().copied().filter(may_keep).collect()
    }

    pub(super) fn offline_names(&self) -> Vec<String> {
        let names: BTreeSet<String> = self.offline.iter().map(|peer| self.placement.site.name_of(peer)).collect();
        names.into_iter().collect()
    }

    /// Finds two holders of each part of a batch, if it has them. All authorities are asked.
    pub(super) async fn copies_of(&mut self, batch: &ImageBatch) -> PartHolders {
        let me = self.roster.me();
        let mut holders =
            PartHolders::from_iter(batch.parts().map(|it| (it.digest, Vec::from_iter(it.is_here.then_some(me)))));
        let mut copies = holders.iter().map(|(part, sites)| (*part, sites.len())).collect();
        for (site, parts) in self.add_copies(batch, &mut copies, 2).await {
            parts.into_iter().for_each(|part| holders.entry(part).or_default().push(site));
        }
        holders
    }

    /// Adds to the result of [`Self::copies_of`] a holder in a second region, for each part that seems to be in only one.
    pub(super) async fn add_second_regions(&mut self, batch: &ImageBatch, holders: &mut PartHolders) {
        let roster = Arc::clone(&self.roster);
        let candidates = self.candidates_abroad(batch).await;
        for group in candidates.chunks(AT_ONCE) {
            let question = |peer: &NodeKey| {
                let region = region_of(&roster, peer);
                let is_open = |sites: &[NodeKey]| sole_region(&roster, sites).is_some_and(|it| Some(it) != region);
                (*peer, holders.iter().filter(|(_, sites)| is_open(sites)).map(|(part, _)| *part).collect())
            };
            let questions = group.iter().map(question).collect();
            for (peer, held) in self.ask(batch.scope, questions).await {
                held.into_iter().for_each(|part| holders.entry(part).or_default().push(peer));
            }
        }
    }

    /// The unmetered sites with a region that may have a batch: hubs, likely holders, and the receivers of its pushes.
    async fn candidates_abroad(&self, batch: &ImageBatch) -> Vec<NodeKey> {
        let Some(member) = self.placement.site.member() else { return Vec::new() };
        let online = member.online().await.map(|picture| picture.sites).unwrap_or_default();
        let hubs = online.iter().filter(|site| matches!(site.role, Some(Role::Peer | Role::Hub))).map(|site| site.key);
        let receivers = self.placement.registry.copy_receivers(&batch.repository).await;
        let mut seen = BTreeSet::new();
        let is_candidate = |peer: &NodeKey| {
            self.roster.may_hold(peer, &batch.scope)
                && self.roster.place(peer).is_some_and(|place| !place.is_metered && !place.region.is_empty())
                && !self.offline.contains(peer)
                && *peer != self.roster.me()
                && seen.insert(*peer)
        };
        hubs.chain(receivers).chain(self.likely.iter().copied()).filter(is_candidate).take(MAX_ABROAD).collect()
    }

    /// Adds the copies at other sites to those parts of a batch that `copies` lists, until each has `enough`. Likely
    /// holders are asked first, and all others only for parts without any copy: so a healthy mesh dials few sites.
    /// Returns the sites that were counted, with their parts.
    pub(super) async fn add_copies(
        &mut self,
        batch: &ImageBatch,
        copies: &mut BTreeMap<Digest, usize>,
        enough: usize,
    ) -> BTreeMap<NodeKey, BTreeSet<Digest>> {
        let mut keepers = BTreeMap::<_, BTreeSet<_>>::new();
        let holders = self.holders(&batch.scope, &batch.repository);
        let likely = self.likely_parts(batch, &holders, copies).await;
        self.likely = likely.keys().copied().collect();
        for (asks_likely, needed) in [(true, enough), (false, 1)] {
            for group in holders.chunks(AT_ONCE) {
                let mut questions = Vec::new();
                for peer in group.iter().filter(|peer| !self.offline.contains(peer)) {
                    let is_likely = |part: &Digest| likely.get(peer).is_some_and(|parts| parts.contains(part));
                    let open = copies.iter().filter(|(part, count)| **count < needed && is_likely(part) == asks_likely);
                    questions.push((*peer, open.map(|(part, _)| *part).collect()));
                }
                for (peer, held) in self.ask(batch.scope, questions).await {
                    if !held.is_empty() && self.is_staying(peer, batch).await {
                        keepers.entry(peer).or_default().extend(held.iter().copied());
                        held.into_iter().for_each(|part| *copies.entry(part).or_default() += 1);
                    }
                }
            }
        }
        keepers
    }

    /// For each site, the parts of the images that it announces, has pushed or gets by a policy. An authority may well
    /// have any.
    async fn likely_parts(
        &mut self,
        batch: &ImageBatch,
        holders: &[NodeKey],
        wanted: &BTreeMap<Digest, usize>,
    ) -> BTreeMap<NodeKey, BTreeSet<Digest>> {
        let mut likely = BTreeMap::<NodeKey, BTreeSet<Digest>>::new();
        let Some(member) = self.placement.site.member().filter(|_| !wanted.is_empty()) else { return likely };
        let authorities: Vec<NodeKey> = holders.iter().copied().filter(|peer| self.roster.administers(peer)).collect();
        let subject = Some((batch.repository.clone(), self.offline.len()));
        if self.follows_policies && self.placed_for != subject {
            self.placed = self.placed_sites(&batch.repository).await.unwrap_or_default();
            self.placed_for = subject;
        }
        for image in &batch.images {
            if !image.parts.iter().any(|part| wanted.contains_key(&part.digest)) {
                continue;
            }
            let pushers = self.placement.transfers.pushers_of(&batch.repository, &image.digest).unwrap_or_default();
            let candidates = member.candidates(batch.scope, vec![image.digest]).await.into_iter();
            let hinted = candidates.filter(|(_, ground)| *ground == CandidateGround::Hint).map(|(peer, _)| peer);
            let placed = self.placed.remove(&image.digest).unwrap_or_default();
            for peer in hinted.chain(pushers).chain(placed).chain(authorities.iter().copied()) {
                likely.entry(peer).or_default().extend(image.parts.iter().map(|part| part.digest));
            }
        }
        likely
    }

    /// For each image, some of the unmetered sites to which policies send it. Their hints stay in their own regions.
    async fn placed_sites(&self, name: &RepositoryName) -> Option<BTreeMap<Digest, BTreeSet<NodeKey>>> {
        let (service, view) = (self.placement, self.placement.content.placement_view().await);
        let project = service.model.read(|snapshot| snapshot.project(&name.project()).cloned())?;
        if view.rules().of_project(&project).is_empty() {
            return None;
        }
        let images = service.wanted_inventory(view.rules(), name, &[]).await.ok()?.images;
        let mut open: BTreeSet<NodeKey> = self.peers.iter().copied().collect();
        open.retain(|site| !self.offline.contains(site) && self.roster.place(site).is_some_and(|it| !it.is_metered));
        let mut placed = BTreeMap::<Digest, BTreeSet<NodeKey>>::new();
        view.for_project(&project).everywhere(name.path(), &images, service.clock.now(), |to| {
            let Some(image) = images.get(to.image).filter(|_| !to.rule.depends_on_pulls()) else { return };
            let sites = placed.entry(image.digest).or_default();
            if sites.len() < MAX_PLACED && open.contains(&to.site.key) {
                sites.insert(to.site.key);
            }
        });
        Some(placed)
    }

    /// Queries sites concurrently and returns the parts that each has. A site that does not respond is marked offline.
    pub(super) async fn ask(
        &mut self,
        scope: ScopeId,
        mut questions: Vec<(NodeKey, Vec<Digest>)>,
    ) -> Vec<(NodeKey, Vec<Digest>)> {
        questions.retain(|(_, parts)| !parts.is_empty());
        let (placement, departing, mut questions) = (self.placement, self.departing, BTreeMap::from_iter(questions));
        let survey = PARTS_ROUND.call_many(&*placement.clock, questions.keys().copied().collect(), |peer| {
            // A departure relies on the answers, so it always asks.
            let reuses = departing.is_none() && (placement.site.is_metered(&peer) || placement.site.is_metered_here());
            Box::pin(parts_at(placement, peer, scope, questions.remove(&peer).unwrap_or_default(), reuses))
        });
        let mut all = Vec::new();
        for (peer, response) in survey.await {
            if let Ok(held) = response {
                self.offline.remove(&peer);
                all.push((peer, held));
            } else {
                self.offline.insert(peer);
            }
        }
        all
    }

    /// Whether a site's copies outlast the departure. A leaving site makes no promise, not even for an empty list of
    /// blobs, and it starts to refuse before it queries others. So two sites that leave together never rely on each
    /// other.
    async fn is_staying(&mut self, peer: NodeKey, batch: &ImageBatch) -> bool {
        if self.departing.is_none() || self.staying.contains(&peer) {
            return true;
        }
        let manifests = batch.images.iter().take(1).map(|image| (image.digest, Vec::new())).collect();
        let request = KeepRequest { scope: batch.scope, repository: batch.repository.clone(), manifests };
        match self.placement.site.ask_to_keep(peer, &request).await.unwrap_or_default().first() {
            Some(is_given) => self.staying.extend(is_given.then_some(peer)),
            None => self.offline.extend([peer]),
        }
        self.staying.contains(&peer)
    }
}

/// Returns those of the parts that a site has.
async fn parts_at(
    placement: &Placement,
    peer: NodeKey,
    scope: ScopeId,
    parts: Vec<Digest>,
    reuses: bool,
) -> Result<Vec<Digest>, CallError> {
    let earlier = &placement.copies.metered_answers;
    let [mut held, parts] = if reuses { earlier.lock().split(peer, scope, &parts) } else { [Vec::new(), parts] };
    for some in parts.chunks(MAX_ASKED) {
        let had = placement.reports.parts_at(peer, scope, some).await?;
        if reuses {
            earlier.lock().record(peer, scope, some, &had, placement.clock.monotonic());
        }
        held.extend(some.iter().zip(had).filter(|(_, had)| *had).map(|(part, _)| *part));
    }
    Ok(held)
}
