//! Images in use across the mesh. Views read the sites' reports, and ask only where there is none. A deletion always asks.
//! A site tells only the digests of projects that the other may hold.
//!
//! State: a local value for each site that has sets, and each site's [`LastKept`].

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use api_types::in_use::{ImageUsage, InUseFigures, SiteInUse};
use api_types::sites::{SiteOverview, SiteState};
use auth::policy::{FleetPermit, ProjectPermit};
use base::backoff::Backoff;
use model::ProjectEntry;
use protocol::identity::NodeKey;
use protocol::placement::PlacedSite;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;
use protocol::{Digest, Timestamp};
use serde::{Deserialize, Serialize};
use site::rpc::{CallError, Callers, FanOut, Message, PeerProtocol, PeerProtocols, Responder, Route};
use storage::local_table;
use storage::meta::local_table::LocalRow;
use storage::meta::{MetaError, MetaStore};

use crate::Placement;
use crate::reports::{REPEAT, REPEAT_METERED, Section};
use crate::sync::fingerprint;

const IN_USE: PeerProtocol<Request, Frame> = PeerProtocol {
    head: "in-use/1",
    callers: Callers::Members,
    request: Message::json(64 * 1024),
    reply: Message::json(64 * 1024).streamed(8 << 20),
    route: Route::Routine,
    timeout: Duration::from_secs(6),
};

// A site whose figures are unreadable still has sets, and counts as stale.
local_table!(FIGURES: SiteInUse = "site-in-use ", JSON, Assume(SiteInUse { figures: InUseFigures::default(), as_of: Timestamp(0) }));
// By project and node.
local_table!(LAST_KEPT: LastKept = "site-kept ", JSON, Fail);

const ROUND: FanOut = FanOut { concurrency: 32, round: Duration::from_secs(15) };

/// The most digests of a frame, and of all answers.
const IN_FRAME: usize = 400;
const MAX_DIGESTS: usize = 500_000;

#[derive(Debug, Serialize, Deserialize)]
enum Request {
    /// Asks for the manifests and blocked layers in use, in one project or in all. A block may not have arrived yet.
    InUse { project: Option<ScopeId>, blocked: BTreeSet<Digest> },
    /// Asks for the versions that the sets protect.
    Kept(ScopeId),
    /// Those versions have changed at the sender, in these projects. An authority asks for them.
    Changed(Vec<ScopeId>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Reports {
    Absent,
    Current,
    Stale,
}

#[derive(Debug, Serialize, Deserialize)]
enum Frame {
    Digests(Vec<Digest>),
    Reporters(Vec<String>),
    End(Reports),
}

/// The time for which a site's last answer outlives the site, so that its replacement finds the images.
const REPLACEMENT: Duration = Duration::from_secs(30 * 86_400);

/// The versions that a site's sets protected in one project, by its last answer.
#[derive(Debug, Serialize, Deserialize)]
struct LastKept {
    digests: BTreeSet<Digest>,
    /// The time at which the node was first found missing from the project's sites.
    gone: Option<Timestamp>,
}

/// The projects of one [`Request::Changed`]. Each costs a round trip within its timeout.
const MAX_CHANGED: usize = 2;
/// The digests of one project that are stored for it.
const MAX_ANNOUNCED: usize = 20_000;
const ANNOUNCE_BACKOFF: Backoff = Backoff::seconds(2, 6 * 3600);

/// The state of one authority's knowledge of this site's sets.
#[derive(Clone, Debug, Default)]
pub(crate) struct Announced {
    /// The protected versions that it has fetched, and the back-off after a failure.
    versions: BTreeSet<(ScopeId, Digest)>,
    due: Duration,
    delay: Duration,
}

/// The row for a site's reported figures, unless they are stored.
pub(crate) fn figures_row(
    meta: &MetaStore,
    site: NodeKey,
    figures: Option<InUseFigures>,
    as_of: Timestamp,
) -> Option<LocalRow> {
    let is_stored = FIGURES.get(meta, &site.to_string()).is_ok_and(|stored| stored.map(|it| it.figures) == figures);
    (!is_stored)
        .then(|| figures.map_or(FIGURES.removal(site), |figures| FIGURES.row(site, &SiteInUse { figures, as_of })))
}

/// A site's answer.
struct Answer {
    digests: BTreeSet<Digest>,
    /// For [`Request::Kept`], the nodes that it knows to have sets. Only authorities get their figures.
    reporters: BTreeSet<String>,
    reports: Reports,
    /// Whether asking the site would add nothing.
    is_whole: bool,
}

impl Placement {
    /// The figures of these sites, by node. Only an authority has those of others.
    pub fn in_use_at(&self, sites: &[SiteOverview]) -> Result<BTreeMap<String, SiteInUse>, MetaError> {
        let (received, reports, now) = (self.received_figures()?, self.received_reports(), self.clock.now());
        let of = |site: &SiteOverview| {
            if site.here {
                return Some(SiteInUse { figures: self.in_use_figures()?, as_of: now });
            }
            let mut last = *received.get(&site.node).filter(|_| site.state() != SiteState::Removed)?;
            let report = site.node.parse().ok().and_then(|key| reports.get(&key)).filter(|it| it.is_current());
            last.as_of = report.map_or(last.as_of, |it| it.at);
            let is_old = now.since(last.as_of) > 3 * if site.metered { REPEAT_METERED } else { REPEAT };
            last.figures.stale |= !site.is_online() || report.is_none() && is_old;
            Some(last)
        };
        Ok(sites.iter().filter_map(|site| Some((site.node.clone(), of(site)?))).collect())
    }

    /// The sites at which any image is in use.
    pub async fn image_usage(&self, _permit: &FleetPermit) -> Result<ImageUsage, MetaError> {
        let sites = self.content.placement_view().await.sites().to_vec();
        self.usage_at(sites, None, true).await
    }

    /// The same from the stored reports alone, and the number of all sites.
    pub async fn reported_image_usage(&self, _permit: &FleetPermit) -> Result<(ImageUsage, u64), MetaError> {
        let sites = self.content.placement_view().await.sites().to_vec();
        let count = sites.len() as u64;
        Ok((self.usage_at(sites, None, false).await?, count))
    }

    /// The sites at which the images of a project are in use.
    pub async fn image_usage_in(&self, permit: &ProjectPermit) -> Result<ImageUsage, MetaError> {
        let sites = self.content.placement_view().await.sites_for(permit.project()).cloned().collect();
        self.usage_at(sites, Some(permit.project().scope), true).await
    }

    /// The versions in a project that any site's sets protect, and the sites with sets that did not answer. For a site that is
    /// silent or being replaced, its last answer counts.
    pub async fn kept_at_sites(&self, project: &ProjectEntry) -> Result<(BTreeSet<Digest>, Vec<NodeKey>), MetaError> {
        let mut sites: Vec<_> = self.content.placement_view().await.sites_for(project).map(|site| site.key).collect();
        let request = Request::Kept(project.scope);
        let own = self.use_here(&request, &|_| true).await?;
        let mut answers = self.ask_about_use(sites.clone(), &request).await;
        let remembered = self.remember_kept(project.scope, &sites, &answers).await?;
        answers.insert(self.site.records().present().me(), own);
        let reporters: BTreeSet<_> = answers.values().flat_map(|answer| &answer.reporters).collect();
        sites.retain(|site| !answers.contains_key(site) && reporters.contains(&site.to_string()));
        Ok((answers.into_values().flat_map(|answer| answer.digests).chain(remembered).collect(), sites))
    }

    /// Stores the answers that have changed, and returns the digests of the earlier ones that still count.
    async fn remember_kept(
        &self,
        project: ScopeId,
        sites: &[NodeKey],
        answers: &BTreeMap<NodeKey, Answer>,
    ) -> Result<BTreeSet<Digest>, MetaError> {
        let (meta, prefix, now) = (self.store.meta(), format!("{project} "), self.clock.now());
        let (mut known, mut rows) = (BTreeMap::from_iter(LAST_KEPT.list(meta, &prefix)?), Vec::new());
        for (site, Answer { digests, .. }) in answers {
            if known.remove(&site.to_string()).map(|last| last.digests).unwrap_or_default() != *digests {
                rows.push(LAST_KEPT.row(format!("{prefix}{site}"), &LastKept { digests: digests.clone(), gone: None }));
            }
        }
        let mut digests = BTreeSet::new();
        for (node, mut last) in known {
            let Ok(node) = node.parse::<NodeKey>() else { continue };
            let (key, gone) = (format!("{prefix}{node}"), (!sites.contains(&node)).then(|| last.gone.unwrap_or(now)));
            if gone.is_some_and(|gone| now.since(gone) > REPLACEMENT) {
                rows.push(LAST_KEPT.removal(key));
                continue;
            } else if std::mem::replace(&mut last.gone, gone) != gone {
                rows.push(LAST_KEPT.row(key, &last));
            }
            digests.extend(last.digests);
        }
        if !rows.is_empty() {
            self.store.make_room();
            meta.put_locals(rows).await?;
        }
        Ok(digests)
    }

    /// The answers that follow from the sites' reports. One is stale unless it is known to be current and whole.
    async fn reported_use(&self, project: Option<ScopeId>) -> Result<BTreeMap<NodeKey, Answer>, MetaError> {
        let (mut received, blocks, mut answers) = (self.received_reports(), self.blocks_hash(), BTreeMap::new());
        received.retain(|_, report| report.node.sets.is_some());
        let sites = if received.is_empty() { Vec::new() } else { self.site.site_states().await.sites };
        for site in sites {
            let Some((key, report)) = site.node.parse().ok().and_then(|key| received.get_key_value(&key)) else {
                continue;
            };
            let node = &report.node;
            let is_whole = report.is_current() && site.is_online() && node.blocks == blocks && !node.is_use_truncated;
            let is_stale =
                node.sets.is_some_and(|it| it.stale) || node.has_unknown || project.is_some() && node.has_unplaced;
            let reports = if is_whole && !is_stale { Reports::Current } else { Reports::Stale };
            answers.insert(*key, Answer { digests: BTreeSet::new(), reporters: BTreeSet::new(), reports, is_whole });
        }
        let start = project.map_or_else(|| Section::IN_USE.into(), |_| Section::in_use_key(project));
        for (site, section) in self.reported_sections(&start)? {
            if let (Some(answer), Section::InUse(_, digests)) = (answers.get_mut(&site), section) {
                answer.digests.extend(digests);
            }
        }
        Ok(answers)
    }

    /// A hash of the blocked digests.
    pub(crate) fn blocks_hash(&self) -> u64 {
        let blocked = self.model.read(|snapshot| Arc::clone(snapshot.security().denied()));
        blocked.keys().map(fingerprint).fold(0, u64::wrapping_add)
    }

    async fn usage_at(
        &self,
        sites: Vec<PlacedSite>,
        project: Option<ScopeId>,
        may_ask: bool,
    ) -> Result<ImageUsage, MetaError> {
        let blocked = self.model.read(|snapshot| snapshot.security().denied().keys().take(IN_FRAME).copied().collect());
        let (received, request) = (self.received_figures()?, Request::InUse { project, blocked });
        let (is_authority, mut answers) = (self.site.administers(), self.reported_use(project).await?);
        let has_sent = |site: &NodeKey| received.contains_key(&site.to_string());
        let may_have_sets = |site: &NodeKey| has_sent(site) || !is_authority;
        let needs_asking =
            |site: &NodeKey| may_ask && may_have_sets(site) && answers.get(site).is_none_or(|it| !it.is_whole);
        let asked = sites.iter().map(|site| site.key).filter(needs_asking).collect();
        answers.extend(self.ask_about_use(asked, &request).await);
        let own = self.use_here(&request, &|_| true).await?;
        answers.insert(self.site.records().present().me(), own);
        let mut usage = ImageUsage::default();
        for PlacedSite { key, name, .. } in sites {
            match answers.remove(&key) {
                None if may_have_sets(&key) => {
                    usage.reporting += u64::from(has_sent(&key));
                    usage.unknown.push(name);
                }
                None | Some(Answer { reports: Reports::Absent, .. }) => usage.without_reports.push(name),
                Some(Answer { digests, reports, .. }) => {
                    usage.reporting += 1;
                    for digest in digests {
                        usage.sites.entry(digest.to_string()).or_default().push(name.clone());
                    }
                    usage.unknown.extend((reports == Reports::Stale).then_some(name));
                }
            }
        }
        Ok(usage)
    }

    fn received_figures(&self) -> Result<BTreeMap<String, SiteInUse>, MetaError> {
        Ok(FIGURES.list(self.store.meta(), "")?.into_iter().collect())
    }

    /// Has an authority remember the protected versions, since this site may be silent when it next deletes.
    #[base::boxed]
    pub(crate) async fn announce_kept(&self, site: NodeKey, last: &mut Announced) {
        let (Ok(mut kept), roster) = (self.all_kept_versions().await, self.site.records().present()) else { return };
        kept.retain(|it| roster.may_hold(&site, &it.scope) && self.cache.proxied(&it.repository).is_none());
        let versions = BTreeSet::from_iter(kept.into_iter().map(|it| (it.scope, it.digest)));
        let changed: BTreeSet<_> = versions.symmetric_difference(&last.versions).map(|(scope, _)| *scope).collect();
        if changed.is_empty() || self.clock.monotonic() < last.due || !self.can_call(site).await {
            return;
        }
        for projects in Vec::from_iter(changed).chunks(MAX_CHANGED) {
            if self.ask_one_about_use(site, &Request::Changed(projects.to_vec()), &AtomicUsize::new(0)).await.is_err() {
                last.delay = ANNOUNCE_BACKOFF.after(last.delay);
                last.due = self.clock.monotonic() + last.delay;
                return;
            }
            last.versions.retain(|(scope, _)| !projects.contains(scope));
            last.versions.extend(versions.iter().filter(|(scope, _)| projects.contains(scope)));
            last.delay = Duration::ZERO;
        }
    }

    /// Asks a site for its protected versions in a project, and stores the answer.
    async fn fetch_kept(&self, site: NodeKey, project: ScopeId) -> io::Result<()> {
        let is_known = self.model.read(|snapshot| snapshot.project_of(&project).is_some());
        if !is_known || !self.site.administers() || !self.site.records().present().may_hold(&site, &project) {
            return Ok(());
        }
        let answer = self.ask_one_about_use(site, &Request::Kept(project), &AtomicUsize::new(0)).await;
        let last = LastKept {
            digests: answer.map_err(io::Error::other)?.digests.into_iter().take(MAX_ANNOUNCED).collect(),
            gone: None,
        };
        LAST_KEPT.put(self.store.meta(), format!("{project} {site}"), &last).await.map_err(io::Error::other)
    }

    /// Those of the other sites that are not known to be offline: first the connected ones, then those recently seen.
    pub(crate) async fn reachable(&self, mut sites: Vec<NodeKey>) -> Vec<NodeKey> {
        let shown = if sites.is_empty() { Vec::new() } else { self.site.site_states().await.sites };
        let reachable = shown.into_iter().filter(|site| !site.here && site.may_answer());
        let ranks = BTreeMap::from_iter(reachable.map(|site| (site.node, (site.path.is_none(), !site.fresh))));
        sites.retain(|site| ranks.contains_key(&site.to_string()));
        sites.sort_by_cached_key(|site| ranks.get(&site.to_string()).copied());
        sites
    }

    /// Their complete answers.
    #[base::boxed]
    async fn ask_about_use(&self, sites: Vec<NodeKey>, request: &Request) -> BTreeMap<NodeKey, Answer> {
        let (sites, total) = (self.reachable(sites).await, AtomicUsize::new(0));
        let responses =
            ROUND.call_many(&*self.clock, sites, |site| Box::pin(self.ask_one_about_use(site, request, &total))).await;
        responses.into_iter().filter_map(|(site, response)| Some((site, response.ok()?))).collect()
    }

    /// `total` counts the digests of all answers.
    async fn ask_one_about_use(
        &self,
        site: NodeKey,
        request: &Request,
        total: &AtomicUsize,
    ) -> Result<Answer, CallError> {
        if total.load(Ordering::Relaxed) >= MAX_DIGESTS {
            return Err(CallError::NotAsked);
        }
        let mut call = self.site.call_stream(&IN_USE, site, request).await?;
        let (mut digests, mut reporters) = (BTreeSet::new(), BTreeSet::new());
        loop {
            match call.reply().await? {
                Frame::Digests(more) => digests.extend(more),
                Frame::Reporters(more) => reporters.extend(more),
                Frame::End(reports) => {
                    total.fetch_add(digests.len() + reporters.len(), Ordering::Relaxed);
                    return Ok(Answer { digests, reporters, reports, is_whole: true });
                }
            }
        }
    }

    /// The manifests in use here, and the layers that are blocked here or in `blocked`, by project.
    pub(crate) async fn digests_in_use(
        &self,
        blocked: &BTreeSet<Digest>,
    ) -> Result<BTreeMap<Option<ScopeId>, BTreeSet<Digest>>, MetaError> {
        let (sets, mut all) = (self.loaded_sets().await?, BTreeMap::<_, BTreeSet<Digest>>::new());
        for (scope, used) in sets.values().flat_map(|set| &set.used).filter(|(_, used)| !used.manifests.is_empty()) {
            let layers = used.blobs.iter().filter(|it| blocked.contains(*it) || self.gates.is_denied(it));
            all.entry(*scope).or_default().extend(used.manifests.iter().chain(layers));
        }
        Ok(all)
    }

    pub(crate) fn has_unknown_in_use(&self) -> bool {
        self.in_use.sets().values().flat_map(|set| set.used.values()).any(|used| used.has_unknown)
    }

    /// This site's answer, for the projects that `is_shown` admits.
    async fn use_here(
        &self,
        request: &Request,
        is_shown: &(dyn Fn(Option<ScopeId>) -> bool + Sync),
    ) -> Result<Answer, MetaError> {
        let (sets, mut digests) = (self.loaded_sets().await?, BTreeSet::<Digest>::new());
        let mut is_stale = sets.values().any(|set| set.stored.is_stale(self.clock.now()));
        let mut reporters = BTreeSet::new();
        match request {
            Request::Kept(project) if is_shown(Some(*project)) => {
                digests.extend(self.kept_versions(*project).await?.iter().map(|version| version.digest));
                reporters.extend(self.received_figures()?.into_keys());
            }
            Request::Kept(_) | Request::Changed(_) => {}
            Request::InUse { project, blocked } => {
                is_stale |= self.has_unknown_in_use();
                for (scope, used) in self.digests_in_use(blocked).await? {
                    // An image whose name leads to no project may be one of this project.
                    is_stale |= project.is_some() && scope.is_none();
                    if (project.is_none() || *project == scope) && is_shown(scope) {
                        digests.extend(used);
                    }
                }
            }
        }
        let reports = if is_stale { Reports::Stale } else { Reports::Current };
        Ok(Answer {
            digests,
            reporters,
            reports: if sets.is_empty() { Reports::Absent } else { reports },
            is_whole: true,
        })
    }

    pub(super) fn register_usage(self: &Arc<Self>, protocols: &mut PeerProtocols) {
        protocols.add_streaming(&IN_USE, self, Self::answer_about_use);
    }

    async fn answer_about_use(
        self: Arc<Self>,
        peer: NodeKey,
        request: Request,
        responder: Responder<Frame>,
    ) -> io::Result<()> {
        if let Request::Changed(projects) = &request {
            for project in projects.iter().take(MAX_CHANGED) {
                self.fetch_kept(peer, *project).await?;
            }
        }
        let roster = self.site.records().present();
        let is_shown = |scope: Option<ScopeId>| scope.map_or(roster.holds_all(&peer), |it| roster.may_hold(&peer, &it));
        let Answer { digests, reporters, reports, .. } =
            self.use_here(&request, &is_shown).await.map_err(io::Error::other)?;
        let mut frames: Vec<_> =
            Vec::from_iter(digests).chunks(IN_FRAME).map(|it| Frame::Digests(it.to_vec())).collect();
        frames.extend(Vec::from_iter(reporters).chunks(IN_FRAME).map(|it| Frame::Reporters(it.to_vec())));
        frames.push(Frame::End(reports));
        responder.finish(frames).await
    }
}
