//! The last pulls of a project's images at all sites that may hold it. Each site is queried when a run needs them.
//!
//! A site reports ages and not times, so a wrong clock there does not make a recent pull look old. Only complete
//! responses count.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use base::cost::Mutex;
use base::workers::slot_pools::without_slot;
use base::workers::yield_now;
use model::ProjectEntry;
use protocol::deployment::NeededImage;
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::retention::LastPulls;
use protocol::roster::Roster as _;
use protocol::{Digest, ProjectName, RepositoryName, Timestamp, canonical};
use serde::{Deserialize, Serialize};
use site::rpc::{CallError, Callers, FanOut, Message, PeerProtocol, PeerProtocols, Responder, Route};
use storage::Store;
use storage::error::InternalError;
use storage::meta::{ArtifactOrder, ListingRange, MetaError, RepositoryOrder};

use super::rules_of;
use crate::Lifecycle;

/// A response has room for over a million images.
const PULLS: PeerProtocol<Question, Frame> = PeerProtocol {
    head: "pulls/1",
    callers: Callers::Members,
    request: Message::canonical(512),
    reply: Message::canonical(64 * 1024).streamed(64 << 20),
    route: Route::Separate,
    timeout: Duration::from_secs(120),
};

/// Stands in place of an age for an image that a deployment names. As a pull it would displace real ones in the rules.
const NEEDED: u64 = u64::MAX;

const ROUND: FanOut = FanOut { concurrency: 32, round: Duration::MAX };

/// The timeout for connecting to a site.
const CONNECT: Duration = Duration::from_secs(10);

/// The most pulls in one frame.
const IN_FRAME: usize = 512;

const EVERYTHING: ListingRange = ListingRange { offset: 0, limit: usize::MAX };

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Question {
    project: ScopeId,
    /// The greatest age of a pull that matters, in seconds.
    within: u64,
}

/// Manifests of a repository with the seconds since their last pull.
type Ages = (RepositoryName, Vec<(Digest, u64)>);

#[derive(Debug, Serialize, Deserialize)]
enum Frame {
    Pulls(Ages),
    /// The last frame, with the fingerprint of the retention rules that the site has.
    End([u8; 32]),
}

/// The combined responses of the sites.
#[derive(Debug, Default)]
pub(super) struct SitePulls {
    /// The last pull of each manifest at any site that answered.
    pub(super) last: BTreeMap<RepositoryName, LastPulls>,
    /// The versions that the sets of any site protect, by its last answer.
    pub(super) in_use: Arc<BTreeSet<Digest>>,
    /// The images that the deployments at other sites name.
    pub(super) needed: BTreeSet<NeededImage>,
    /// The sites that did not answer, and without which nothing is deleted.
    pub(super) awaited: Vec<String>,
    /// The other sites that did not answer.
    pub(super) passed_over: Vec<String>,
    /// The authorities whose rules differ, which means that a change is still replicating.
    pub(super) disagreeing: Vec<String>,
}

impl SitePulls {
    fn add(&mut self, answer: Vec<Ages>, now: Timestamp) {
        for (repository, ages) in answer {
            let known = self.last.entry(repository.clone()).or_default();
            for (digest, age) in ages {
                if age == NEEDED {
                    self.needed.insert(NeededImage { repository: repository.clone(), digest });
                    continue;
                }
                let at = Timestamp(now.0.saturating_sub(age.saturating_mul(1000)));
                known.entry(digest).and_modify(|last| *last = at.max(*last)).or_insert(at);
            }
        }
    }
}

async fn read_ages(store: &Store, project: &ProjectName, within: u64, now: Timestamp) -> Result<Vec<Ages>, MetaError> {
    let age = |pulled: Option<Timestamp>| pulled.map(|at| now.since(at).as_secs()).filter(|age| *age <= within);
    let (meta, mut found) = (store.meta(), Vec::new());
    let repositories = meta.shown_repositories(Some(project), RepositoryOrder::Name, EVERYTHING)?.items;
    for repository in repositories.into_iter().filter(|it| age(it.last_pull).is_some()) {
        let page = meta.artifacts(&repository.name, ArtifactOrder::Digest, EVERYTHING)?;
        let views = page.into_iter().flat_map(|page| page.items);
        let ages: Vec<_> = views.filter_map(|view| Some((view.digest, age(view.pulled)?))).collect();
        found.extend(ages.chunks(IN_FRAME).map(|part| (repository.name.clone(), part.to_vec())));
        yield_now().await;
    }
    Ok(found)
}

impl Lifecycle {
    /// The pulls at this site. An image counts as pulled for as long as it is in use.
    async fn pulls_here(&self, project: &ProjectEntry, within: u64) -> Result<Vec<Ages>, InternalError> {
        self.placement.record_pulls().await?;
        let (store, name, now) = (Arc::clone(&self.store), project.name.clone(), self.clock.now());
        let read = move || async move { read_ages(&store, &name, within, now).await };
        let mut pulls = self.scope.drive("read the pulls of a project", read).await??;
        self.placement.review_images_in_use().await?;
        for kept in self.placement.kept_versions(project.scope).await? {
            pulls.push((kept.repository, vec![(kept.digest, now.since(kept.left.unwrap_or(now)).as_secs())]));
        }
        Ok(pulls)
    }

    /// The images that the deployments at this site name. No record has their lists, and a peer may lack their manifests.
    async fn needed_here(&self, project: &ProjectEntry) -> Result<Vec<Ages>, InternalError> {
        let deployments = self.content.stored_deployments(&project.name).await?;
        let mut needed = BTreeMap::<_, BTreeSet<_>>::new();
        for image in deployments.into_values().flat_map(BTreeMap::into_values).flatten() {
            needed.entry(image.repository).or_default().insert((image.digest, NEEDED));
        }
        let mut frames = Vec::new();
        for (repository, ages) in needed {
            frames.extend(Vec::from_iter(ages).chunks(IN_FRAME).map(|part| (repository.clone(), part.to_vec())));
        }
        Ok(frames)
    }

    /// The pulls at this site in the form of all sites' responses.
    pub(super) async fn pulls_at_this_site(
        &self,
        project: &ProjectEntry,
        within: Duration,
    ) -> Result<SitePulls, InternalError> {
        let mut pulls = SitePulls::default();
        pulls.add(self.pulls_here(project, within.as_secs()).await?, self.clock.now());
        Ok(pulls)
    }

    /// A hash that is equal at sites with the same retention rules for a project.
    pub(super) fn retention_fingerprint(&self, project: &ProjectEntry) -> [u8; 32] {
        let rules = self.model.read(|snapshot| rules_of(snapshot, project));
        let versions: Vec<_> = rules.iter().map(|rule| (rule.id, rule.updated, rule.unclear)).collect();
        blake3::derive_key("portolan retention rules 1", &canonical::encode(&versions))
    }

    /// Queries this site and all others that may hold the project. A site with sets must also answer for those.
    pub(super) async fn pulls_at_all_sites(
        &self,
        project: &ProjectEntry,
        within: Duration,
    ) -> Result<SitePulls, InternalError> {
        let (view, roster) = (self.content.placement_view().await, self.site.records().present());
        let others = view.sites_for(project).filter(|site| site.key != *view.me());
        let mut silent: BTreeMap<NodeKey, String> = others.map(|site| (site.key, site.name.clone())).collect();
        let question = Question { project: project.scope, within: within.as_secs() };
        let shown = if silent.is_empty() { Vec::new() } else { self.site.shown().await.sites };
        let away = shown.iter().filter(|site| !site.may_answer()).filter_map(|site| site.node.parse().ok());
        let away: BTreeSet<NodeKey> = away.collect();
        let asked = silent.keys().filter(|site| !away.contains(site)).copied().collect();
        let (merged, rules) = (Mutex::new(SitePulls::default()), self.retention_fingerprint(project));
        let round = ROUND.call_many(&*self.clock, asked, |site| Box::pin(self.add_pulls_of(site, question, &merged)));
        // A dry run releases its list slot meanwhile. If too many are waiting, the sites count as unresponsive.
        let responses = tokio::select! {
            responses = without_slot(round) => responses.unwrap_or_default(),
            () = self.scope.stopping() => BTreeMap::new(),
        };
        let mut pulls = std::mem::take(&mut *merged.lock());
        let (in_use, unknown) = self.placement.kept_at_sites(project).await?;
        pulls.in_use = Arc::new(in_use);
        for (site, response) in responses.into_iter().filter(|(site, _)| !unknown.contains(site)) {
            let Ok(theirs) = response else { continue };
            pulls.disagreeing.extend(silent.remove(&site).filter(|_| theirs != rules && roster.administers(&site)));
        }
        pulls.add(self.pulls_here(project, question.within).await?, self.clock.now());
        let without = self.sites_done_without(project);
        for (site, name) in silent {
            let is_passed_over = !without.is_empty() && roster.is_one_of(&site, &without);
            if is_passed_over { &mut pulls.passed_over } else { &mut pulls.awaited }.push(name);
        }
        Ok(pulls)
    }

    /// Merges a site's complete response, and returns the fingerprint of its rules.
    async fn add_pulls_of(
        &self,
        site: NodeKey,
        question: Question,
        merged: &Mutex<SitePulls>,
    ) -> Result<[u8; 32], CallError> {
        let call = self.clock.within(CONNECT, self.site.call_stream(&PULLS, site, &question)).await;
        let (mut call, mut pulls) = (call.ok_or(CallError::TimedOut)??, Vec::new());
        loop {
            match call.reply().await? {
                Frame::Pulls(ages) => pulls.push(ages),
                Frame::End(rules) => {
                    merged.lock().add(pulls, self.clock.now());
                    return Ok(rules);
                }
            }
        }
    }

    pub(crate) fn register_pulls(self: &Arc<Self>, protocols: &mut PeerProtocols) {
        protocols.add_streaming(&PULLS, self, Self::answer_with_pulls);
    }

    /// A project that the peer may not hold is treated like an unknown one: the stream ends without a response.
    async fn answer_with_pulls(
        self: Arc<Self>,
        peer: NodeKey,
        Question { project, within }: Question,
        responder: Responder<Frame>,
    ) -> io::Result<()> {
        let project = self.model.read(|snapshot| snapshot.project_of(&project).cloned());
        let Some(project) = project.filter(|it| self.site.records().present().may_hold(&peer, &it.scope)) else {
            return Ok(());
        };
        let pulls = {
            let _turn = self.pull_reports.acquire().await.map_err(io::Error::other)?;
            let mut pulls = self.pulls_here(&project, within).await.map_err(io::Error::other)?;
            pulls.extend(self.needed_here(&project).await.map_err(io::Error::other)?);
            pulls
        };
        let end = Frame::End(self.retention_fingerprint(&project));
        responder.finish(pulls.into_iter().map(Frame::Pulls).chain([end]).collect()).await
    }
}
