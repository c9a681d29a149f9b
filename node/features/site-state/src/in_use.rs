//! The subject "images in use". Views read the sites' reports, and ask only where there is none. A deletion always asks.
//! A site tells only the digests of projects that the other may hold.
//!
//! State: a local value for each site that has sets, and each site's [`LastKept`].

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use api_types::in_use::{InUseFigures, SiteInUse};
use api_types::sites::{SiteOverview, SiteState};
use base::backoff::Backoff;
use model::ProjectEntry;
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;
use protocol::{Digest, Timestamp};
use serde::{Deserialize, Serialize};
use site::rpc::{CallError, Callers, FanOut, Message, PeerProtocol, PeerProtocols, Responder, Route};
use storage::local_table;
use storage::meta::local_table::LocalRow;
use storage::meta::{MetaError, MetaStore};

use crate::known::{Fit, Stored};
use crate::reports::{REPEAT, REPEAT_METERED, Section};
use crate::{Known, Reach, SiteStates, Survey, fingerprint};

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

/// The state of a site's sets of images in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SetState {
    /// It has none.
    Absent,
    /// They name all images in use.
    Current,
    /// Other images may be in use too.
    Stale,
}

#[derive(Debug, Serialize, Deserialize)]
enum Frame {
    Digests(Vec<Digest>),
    Reporters(Vec<String>),
    End(SetState),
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

/// The images in use at a site.
#[derive(Debug)]
pub struct SiteUse {
    /// Their manifests and blocked layers.
    pub digests: BTreeSet<Digest>,
    /// The state of its sets.
    pub sets: SetState,
    /// For [`Request::Kept`], the nodes that it knows to have sets. Only authorities get their figures.
    reporters: BTreeSet<String>,
}

impl Survey<'_> {
    /// The images in use at sites, in one project or in all. An authority leaves out the sites that have reported no sets.
    #[base::boxed]
    pub async fn images_in_use(
        &self,
        sites: &[NodeKey],
        project: Option<ScopeId>,
        reach: Reach,
    ) -> Result<BTreeMap<NodeKey, Known<SiteUse>>, MetaError> {
        let states = &self.states;
        let figures = states.received_figures()?;
        let is_authority = states.site.administers();
        let mut reported = self.reported_use(project)?;
        let mut all = BTreeMap::new();
        let mut asked = Vec::new();
        for site in sites.iter().filter(|site| *site != self.view.me()) {
            let counted = figures.get(&site.to_string()).map(|it| {
                let value = SiteUse { digests: BTreeSet::new(), sets: SetState::Stale, reporters: BTreeSet::new() };
                Stored { value, at: it.as_of, fit: Fit::Partial }
            });
            let stored = reported.remove(site).or(counted);
            if stored.is_some() || !is_authority {
                let (known, is_asked) = self.recall(site, reach, stored);
                asked.extend(is_asked.then_some(*site));
                all.insert(*site, known);
            }
        }
        let blocked = states.model.read(|it| it.security().denied().keys().take(IN_FRAME).copied().collect());
        let request = Request::InUse { project, blocked };
        let mut responses = states.ask_about_use(asked.clone(), &request).await;
        for site in asked {
            all.entry(site).and_modify(|known| known.answer(responses.remove(&site)));
        }
        all.insert(*self.view.me(), Known::Live(states.use_here(&request, &|_| true).await?));
        Ok(all)
    }

    fn reported_use(&self, project: Option<ScopeId>) -> Result<BTreeMap<NodeKey, Stored<SiteUse>>, MetaError> {
        let blocks = self.states.blocks_hash();
        let mut all = BTreeMap::new();
        for (site, report) in &self.received {
            let node = &report.node;
            let Some(figures) = node.sets else { continue };
            let is_whole = report.is_complete && node.blocks == blocks && !node.is_use_truncated;
            let is_stale = figures.stale || node.has_unknown || project.is_some() && node.has_unplaced;
            let sets = if is_stale { SetState::Stale } else { SetState::Current };
            let value = SiteUse { digests: BTreeSet::new(), sets, reporters: BTreeSet::new() };
            all.insert(*site, Stored { value, at: report.at, fit: if is_whole { Fit::Settled } else { Fit::Partial } });
        }
        let start = project.map_or_else(|| Section::IN_USE.into(), |_| Section::in_use_key(project));
        for (site, section) in self.states.reported_sections(&start)? {
            if let (Some(stored), Section::InUse(_, digests)) = (all.get_mut(&site), section) {
                stored.value.digests.extend(digests);
            }
        }
        Ok(all)
    }
}

impl SiteStates {
    /// The figures of these sites, by node. Only an authority has those of others.
    pub fn in_use_at(&self, sites: &[SiteOverview]) -> Result<BTreeMap<String, SiteInUse>, MetaError> {
        let (received, reports, now) = (self.received_figures()?, self.received_reports(), self.clock.now());
        let of = |site: &SiteOverview| {
            if site.here {
                return Some(SiteInUse { figures: self.local.set_figures()?, as_of: now });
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
        answers: &BTreeMap<NodeKey, SiteUse>,
    ) -> Result<BTreeSet<Digest>, MetaError> {
        let (meta, prefix, now) = (self.store.meta(), format!("{project} "), self.clock.now());
        let (mut known, mut rows) = (BTreeMap::from_iter(LAST_KEPT.list(meta, &prefix)?), Vec::new());
        for (site, SiteUse { digests, .. }) in answers {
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

    /// A hash of the blocked digests.
    pub(crate) fn blocks_hash(&self) -> u64 {
        let blocked = self.model.read(|snapshot| Arc::clone(snapshot.security().denied()));
        blocked.keys().map(fingerprint).fold(0, u64::wrapping_add)
    }

    fn received_figures(&self) -> Result<BTreeMap<String, SiteInUse>, MetaError> {
        Ok(FIGURES.list(self.store.meta(), "")?.into_iter().collect())
    }

    /// Has an authority remember the protected versions, since this site may be silent when it next deletes.
    #[base::boxed]
    pub(crate) async fn announce_kept(&self, site: NodeKey, last: &mut Announced) {
        let (Ok(mut kept), roster) = (self.local.kept_digests().await, self.site.records().present()) else { return };
        kept.retain(|it| roster.may_hold(&site, &it.scope) && !it.is_cached);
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

    /// Their complete answers.
    #[base::boxed]
    async fn ask_about_use(&self, sites: Vec<NodeKey>, request: &Request) -> BTreeMap<NodeKey, SiteUse> {
        let (sites, total) = (self.reachable(sites).await, AtomicUsize::new(0));
        self.requests.inc_by(sites.len() as u64);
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
    ) -> Result<SiteUse, CallError> {
        if total.load(Ordering::Relaxed) >= MAX_DIGESTS {
            return Err(CallError::NotAsked);
        }
        let mut call = self.site.call_stream(&IN_USE, site, request).await?;
        let (mut digests, mut reporters) = (BTreeSet::new(), BTreeSet::new());
        loop {
            match call.reply().await? {
                Frame::Digests(more) => digests.extend(more),
                Frame::Reporters(more) => reporters.extend(more),
                Frame::End(sets) => {
                    total.fetch_add(digests.len() + reporters.len(), Ordering::Relaxed);
                    return Ok(SiteUse { digests, sets, reporters });
                }
            }
        }
    }

    /// This site's answer, for the projects that `is_shown` admits.
    async fn use_here(
        &self,
        request: &Request,
        is_shown: &(dyn Fn(Option<ScopeId>) -> bool + Sync),
    ) -> Result<SiteUse, MetaError> {
        let mut answer = SiteUse { digests: BTreeSet::new(), sets: SetState::Absent, reporters: BTreeSet::new() };
        let mut is_stale = false;
        match request {
            Request::Kept(project) if is_shown(Some(*project)) => {
                let kept = self.local.kept_digests().await?;
                answer.digests.extend(kept.iter().filter(|it| it.scope == *project).map(|it| it.digest));
                answer.reporters.extend(self.received_figures()?.into_keys());
            }
            Request::Kept(_) | Request::Changed(_) => {}
            Request::InUse { project, blocked } => {
                let used = self.local.used_images(blocked).await?;
                is_stale = used.has_unknown;
                for (scope, digests) in used.digests {
                    // An image whose name leads to no project may be one of this project.
                    is_stale |= project.is_some() && scope.is_none();
                    if (project.is_none() || *project == scope) && is_shown(scope) {
                        answer.digests.extend(digests);
                    }
                }
            }
        }
        if let Some(figures) = self.local.set_figures() {
            answer.sets = if is_stale || figures.stale { SetState::Stale } else { SetState::Current };
        }
        Ok(answer)
    }

    pub(crate) fn register_usage(self: &Arc<Self>, protocols: &mut PeerProtocols) {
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
        let SiteUse { digests, sets, reporters } =
            self.use_here(&request, &is_shown).await.map_err(io::Error::other)?;
        let mut frames: Vec<_> =
            Vec::from_iter(digests).chunks(IN_FRAME).map(|it| Frame::Digests(it.to_vec())).collect();
        frames.extend(Vec::from_iter(reporters).chunks(IN_FRAME).map(|it| Frame::Reporters(it.to_vec())));
        frames.push(Frame::End(sets));
        responder.finish(frames).await
    }
}
