//! The last pulls of a project's images at all sites that may hold it. Each site is queried when a run needs them.
//!
//! A site reports ages and not times, so a wrong clock there does not make a recent pull look old. Only complete
//! responses count.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use base::cost::Mutex;
use base::workers::slot_pools::without_slot;
use base::workers::yield_now;
use mesh::link::Exchange;
use model::ProjectEntry;
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::retention::LastPulls;
use protocol::roster::Roster as _;
use protocol::{Digest, ProjectName, RepositoryName, Timestamp, canonical};
use serde::{Deserialize, Serialize};
use site::services::PULLS_HEAD;
use storage::Store;
use storage::error::InternalError;
use storage::meta::{ArtifactOrder, ListingRange, MetaError, RepositoryOrder};
use tokio::sync::mpsc;

use super::rules_of;
use super::schedule::sites_done_without;
use crate::Lifecycle;

/// Sites queried concurrently.
const AT_ONCE: usize = 32;

/// Timeouts for connecting to a site, and for its whole response.
const CONNECT: Duration = Duration::from_secs(10);
const ANSWER: Duration = Duration::from_secs(120);

/// The most pulls in one frame, the most bytes of a frame, and the most bytes of a response: over a million images.
const IN_FRAME: usize = 512;
const MAX_FRAME: usize = 64 * 1024;
const MAX_ANSWER: u64 = 64 << 20;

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
            let known = self.last.entry(repository).or_default();
            for (digest, age) in ages {
                let at = Timestamp(now.0.saturating_sub(age.saturating_mul(1000)));
                known.entry(digest).and_modify(|last| *last = at.max(*last)).or_insert(at);
            }
        }
    }
}

async fn read_ages(store: &Store, project: &ProjectName, within: u64, now: Timestamp) -> Result<Vec<Ages>, MetaError> {
    let age = |pulled: Option<Timestamp>| pulled.map(|at| now.since(at).as_secs()).filter(|age| *age <= within);
    let (meta, mut found) = (store.meta(), Vec::new());
    let repositories = meta.shown_repositories(Some(project), RepositoryOrder::Name, EVERYTHING).await?.items;
    for repository in repositories.into_iter().filter(|it| age(it.last_pull).is_some()) {
        let page = meta.artifacts(&repository.name, ArtifactOrder::Digest, EVERYTHING).await?;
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

    /// The manifests that some site uses, or serves in place of a tag's newest version. The error says why they are unknown.
    pub(crate) async fn needed_at_sites(&self, name: &RepositoryName) -> Result<BTreeSet<Digest>, String> {
        let project = self.model.read(|snapshot| snapshot.project(&name.project()).cloned());
        let Some(project) = project else { return Ok(BTreeSet::new()) };
        let (mut needed, unknown) = self.placement.kept_at_sites(&project).await.map_err(|error| error.to_string())?;
        let (without, roster) = (sites_done_without(&project), self.site.records().present());
        if let Some(site) = unknown.iter().find(|site| without.is_empty() || !roster.is_one_of(site, &without)) {
            return Err(format!("{} has images in use, and does not answer", self.site.name_of(site)));
        }
        needed.extend(Box::pin(self.placement.fallbacks_at_sites(name)).await.map_err(|error| error.to_string())?);
        Ok(needed)
    }

    /// A hash that is equal at sites with the same retention rules for a project.
    pub(super) fn retention_fingerprint(&self, project: &ProjectEntry) -> [u8; 32] {
        let rules = self.model.read(|snapshot| rules_of(snapshot, project));
        let versions: Vec<_> = rules.iter().map(|rule| (rule.id, rule.updated, rule.unclear)).collect();
        blake3::derive_key("portolan retention rules 1", &canonical::encode(&versions))
    }

    /// Queries this site and all others that may hold the project.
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
        let mut answers = self.ask_for_pulls(asked, question);
        let (mut pulls, rules) = (SitePulls::default(), self.retention_fingerprint(project));
        // A dry run releases its list slot meanwhile. If too many are waiting, the remaining sites count as
        // unresponsive.
        while let Ok(Some((site, answer, theirs))) = without_slot(answers.recv()).await {
            pulls.add(answer, self.clock.now());
            pulls.disagreeing.extend(silent.remove(&site).filter(|_| theirs != rules && roster.administers(&site)));
        }
        pulls.add(self.pulls_here(project, question.within).await?, self.clock.now());
        let without = sites_done_without(project);
        for (site, name) in silent {
            let is_passed_over = !without.is_empty() && roster.is_one_of(&site, &without);
            if is_passed_over { &mut pulls.passed_over } else { &mut pulls.awaited }.push(name);
        }
        Ok(pulls)
    }

    /// Queries the sites, and yields complete responses as they arrive.
    fn ask_for_pulls(
        &self,
        sites: VecDeque<NodeKey>,
        question: Question,
    ) -> mpsc::Receiver<(NodeKey, Vec<Ages>, [u8; 32])> {
        let (tell, told) = mpsc::channel(1);
        let (tasks, sites) = (sites.len().min(AT_ONCE), Arc::new(Mutex::new(sites)));
        for _ in 0..tasks {
            let (this, sites, tell) = (self.clone(), Arc::clone(&sites), tell.clone());
            self.scope.spawn("ask sites for their pulls", async move {
                let next = || sites.lock().pop_front();
                while let Some(site) = next() {
                    let answer = tokio::select! {
                        answer = Box::pin(this.ask_site_for_pulls(site, question)) => answer,
                        () = this.clock.sleep(ANSWER) => Err(io::ErrorKind::TimedOut.into()),
                        () = this.scope.stopping() => return,
                        () = tell.closed() => return,
                    };
                    match answer {
                        Ok((pulls, rules)) => drop(tell.send((site, pulls, rules)).await),
                        Err(error) => tracing::debug!(?site, %error, "a site did not tell its pulls"),
                    }
                }
            });
        }
        told
    }

    async fn ask_site_for_pulls(&self, site: NodeKey, question: Question) -> io::Result<(Vec<Ages>, [u8; 32])> {
        let member = self.site.member().ok_or(io::ErrorKind::NotConnected)?;
        let (mut send, mut recv) = tokio::select! {
            opened = member.open(site, PULLS_HEAD) => opened?,
            () = self.clock.sleep(CONNECT) => return Err(io::ErrorKind::TimedOut.into()),
        };
        recv.allow(MAX_ANSWER);
        send.send(canonical::encode(&question).into()).await.map_err(io::Error::other)?;
        send.finish().await.map_err(io::Error::other)?;
        let mut pulls = Vec::new();
        loop {
            let frame = recv.next_within(MAX_FRAME).await.map_err(io::Error::other)?;
            match canonical::decode(&frame.ok_or(io::ErrorKind::UnexpectedEof)?).map_err(io::Error::other)? {
                Frame::Pulls(ages) => pulls.push(ages),
                Frame::End(rules) => return Ok((pulls, rules)),
            }
        }
    }

    /// A project that the peer may not hold is treated like an unknown one: the stream ends without a response.
    pub(crate) async fn answer_with_pulls(
        &self,
        peer: NodeKey,
        Exchange { mut send, mut recv, .. }: Exchange,
    ) -> io::Result<()> {
        recv.allow(1024);
        let frame = tokio::select! {
            frame = recv.next_within(512) => frame.map_err(io::Error::other)?,
            () = self.clock.sleep(CONNECT) => None,
        };
        let question = frame.and_then(|frame| canonical::decode::<Question>(&frame).ok());
        let Question { project, within } = question.ok_or(io::ErrorKind::InvalidData)?;
        let project = self.model.read(|snapshot| snapshot.project_of(&project).cloned());
        let Some(project) = project.filter(|it| self.site.records().present().may_hold(&peer, &it.scope)) else {
            return Ok(());
        };
        let pulls = {
            let _turn = self.pull_reports.acquire().await.map_err(io::Error::other)?;
            self.pulls_here(&project, within).await.map_err(io::Error::other)?
        };
        for frame in pulls.into_iter().map(Frame::Pulls).chain([Frame::End(self.retention_fingerprint(&project))]) {
            send.send(canonical::encode(&frame).into()).await.map_err(io::Error::other)?;
        }
        send.finish().await.map_err(io::Error::other)
    }
}
