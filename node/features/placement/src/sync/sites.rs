//! The progress of policies at all sites. A site is asked unless its stored report has the answer.
//!
//! A site reports only on scopes that the requesting site may hold. With each policy it sends a fingerprint of its
//! state, so that a response which predates a push or an edit is recognised.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use api_types::replication_status::{PolicyAtSite, PolicyStatus, ReplicationState as State, ReplicationStatus};
use auth::policy::{AdminPermit, FleetPermit};
use base::workers::slots::WorkSlot;
use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::placement::{PlacedSite, PlacementRule};
use protocol::record::ScopeId;
use protocol::roster::Roster as _;
use serde::{Deserialize, Serialize};
use serde_json::json;
use site::rpc::{CallError, Callers, FanOut, Message, PeerProtocol, PeerProtocols, Responder, Route};
use storage::audit::{AuditEvent, AuditResource};
use storage::meta::Operation;

use super::PolicyKey;
use super::last_known::{LastReport, StoredImages, is_moving};
use super::status::MAX_LAGGING;
use super::work_queue::{PolicyWork, WorkQueue};
use crate::reports::polls::VERSION;
use crate::{Placement, Reach};

const PLACEMENT: PeerProtocol<Question, Report> = PeerProtocol {
    head: "placement/1",
    callers: Callers::Members,
    request: Message::json(240 * 1024).checked(Question::is_bounded),
    reply: Message::json(16 * 1024).streamed(17 << 20),
    route: Route::Routine,
    timeout: Duration::from_secs(6),
};

const ROUND: FanOut = FanOut { concurrency: 32, round: Duration::from_secs(10) };

/// The most policies in one request.
const MAX_POLICIES: usize = 1024;

/// The number and interval of checks for a policy that a site should start but has not received yet.
const LOOKS: usize = 15;
const LOOK: Duration = Duration::from_millis(200);

/// The most bytes of a site's version.
pub(crate) const MAX_VERSION: usize = 64;

/// The policies that a status covers, and the sites to poll.
#[derive(Clone, Copy, Debug, Default)]
pub struct StatusQuery<'a> {
    /// Only policies of this name.
    pub policy: Option<&'a str>,
    /// Only the policies of this project.
    pub project: Option<&'a str>,
    /// The sites that are asked.
    pub reach: Reach,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Question {
    /// Each with the time of its version.
    policies: Vec<(PolicyKey, Timestamp)>,
    /// If set, starts the policies for the images pushed up to this time.
    start: Option<Timestamp>,
}

impl Question {
    fn is_bounded(&self) -> bool {
        let keys: BTreeSet<_> = self.policies.iter().map(|(key, _)| key).collect();
        keys.len() == self.policies.len() && keys.len() <= MAX_POLICIES
    }
}

/// One frame of a response. There is one per requested policy, in the same order.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Report {
    /// `None` if the site does not know the policy, or has not evaluated its latest changes.
    pub(crate) basis: Option<u64>,
    pub(super) figures: PolicyAtSite,
    pub(super) stored: Option<StoredImages>,
    /// The version of the site. An authority of 0.6.0 reads it from a site whose reports are overdue.
    version: Option<String>,
}

impl Report {
    /// Another site's report, within the limits that an honest one keeps.
    pub(super) fn bounded(mut self) -> Self {
        self.figures.lagging.truncate(MAX_LAGGING);
        self.figures.held = self.figures.held.min(self.figures.wanted);
        self
    }
}

impl WorkQueue {
    pub(super) fn report(
        &self,
        work: &PolicyWork,
        is_shown: &dyn Fn(&ScopeId) -> bool,
        times: (Duration, Timestamp),
    ) -> Report {
        Report {
            basis: (!self.is_stale).then(|| self.basis(work, is_shown)),
            figures: self.figures(work, is_shown, times),
            stored: Some(StoredImages::of(work, is_shown)),
            version: Some(VERSION.to_owned()),
        }
    }
}

/// The sites that a round polls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Asked {
    Within(Reach),
    /// The unmetered online sites that send no reports, if their last answer is out of date, or is this old and not final.
    Outdated(Duration),
}

/// A site's reports, or the reason there are none.
type Answer = Result<BTreeMap<PolicyKey, Report>, State>;

impl Placement {
    /// The policies with this name and project, each with the name of its project.
    pub(crate) fn policies_named(
        &self,
        name: Option<&str>,
        project: Option<&str>,
    ) -> Vec<(PolicyKey, Option<String>, PlacementRule)> {
        self.model.read(|snapshot| {
            let all =
                snapshot.placement_rules().all().filter(|(_, rule)| name.is_none_or(|it| it == rule.policy().name));
            let found = all.filter_map(|(scope, rule)| {
                let of = scope.and_then(|scope| snapshot.project_of(&scope)).map(|project| project.name.to_string());
                let is_meant = scope.is_some() == of.is_some() && (project.is_none() || project == of.as_deref());
                is_meant.then(|| ((scope, rule.policy().id), of, rule.clone()))
            });
            found.collect()
        })
    }

    /// Returns the progress of the sites; `None` if the query names a policy that does not exist. `turn` is held until
    /// all have responded.
    pub async fn replication_status(
        &self,
        _permit: &FleetPermit,
        query: StatusQuery<'_>,
        turn: WorkSlot,
    ) -> Option<ReplicationStatus> {
        let policies = self.policies_named(query.policy, query.project);
        if query.policy.is_some() && policies.is_empty() {
            return None;
        }
        Some(self.ask_sites(policies, None, Asked::Within(query.reach), Some(turn)).await)
    }

    /// Starts a policy now: at all its responding sites if this site is an authority, else only here. `None`: no such
    /// policy.
    pub async fn run_policy(
        &self,
        permit: &AdminPermit,
        (name, project): (&str, Option<&str>),
        request: &Arc<str>,
        turn: WorkSlot,
    ) -> Option<ReplicationStatus> {
        let mut policies = self.policies_named(Some(name), project);
        policies.retain(|(_, of, _)| of.as_deref() == project);
        policies.first()?;
        let event = AuditEvent::done(Operation::Update, AuditResource::Configuration, "job/replicate".to_owned());
        let details = json!({ "action": "run", "parameters": { "policy": name, "project": project } });
        self.audit.record(permit.actor(), request, AuditEvent { after: Some(details), ..event });
        Some(self.ask_sites(policies, Some(self.clock.now()), Asked::Within(Reach::All), Some(turn)).await)
    }

    #[base::boxed]
    pub(crate) async fn ask_sites(
        &self,
        mut policies: Vec<(PolicyKey, Option<String>, PlacementRule)>,
        start: Option<Timestamp>,
        asked: Asked,
        turn: Option<WorkSlot>,
    ) -> ReplicationStatus {
        policies.sort_by(|one, other| (&one.1, &one.2.policy().name).cmp(&(&other.1, &other.2.policy().name)));
        let (view, roster) = (self.content.placement_view().await, self.site.records().present());
        let (me, is_background) = (*view.me(), matches!(asked, Asked::Outdated(_)));
        let may_hold = |site: &NodeKey, scope: &ScopeId| *site == me || roster.may_hold(site, scope);
        let selects = |site: &PlacedSite, (scope, _): &PolicyKey, rule: &PlacementRule| {
            rule.selects_site(site) && scope.is_none_or(|scope| may_hold(&site.key, &scope))
        };
        let (mut answers, mut questions) = (BTreeMap::<NodeKey, Answer>::new(), VecDeque::new());
        let shown = self.site.shown().await.sites;
        let shown: BTreeMap<NodeKey, _> =
            shown.iter().filter_map(|site| Some((site.node.parse().ok()?, site))).collect();
        let (began, is_caught_up) = (self.clock.now(), self.catch_up().await);
        let received = self.received_reports();
        let is_reporting = |site: &NodeKey| received.get(site).is_some_and(|it| it.is_reporting());
        for site in view.sites() {
            let own = policies.iter().filter(|(key, _, rule)| selects(site, key, rule));
            let question = Question { policies: own.map(|(key, _, it)| (*key, it.policy().updated)).collect(), start };
            match shown.get(&site.key) {
                _ if question.policies.is_empty() || is_background && is_reporting(&site.key) => {}
                _ if site.key == me => {
                    self.start_as_asked(&question).await;
                    let reports = self.reports(&question, is_caught_up, &|_| true);
                    answers.insert(me, Ok(question.policies.iter().map(|(key, _)| *key).zip(reports).collect()));
                }
                Some(seen) if !seen.may_answer() => drop(answers.insert(site.key, Err(State::Away))),
                Some(seen)
                    if seen.metered && !matches!(asked, Asked::Within(Reach::All | Reach::Unreported))
                        || !seen.is_online() && is_background =>
                {
                    answers.insert(site.key, Err(State::NotAsked));
                }
                Some(_) | None => questions.push_back((site.key, question)),
            }
        }
        let sites = Vec::from_iter(questions.iter().map(|(site, _)| *site).chain(answers.keys().copied()));
        let (bases, mut last) = (self.bases(&policies, &sites, &may_hold), self.last_reports(sites).await);
        questions.retain(|(site, question)| {
            let is_reported = is_caught_up && is_reporting(site) && shown.get(site).is_some_and(|it| it.is_online());
            let is_known = |(key, _): &(_, _)| {
                let report = last.get(site, key).filter(|it| Some(&it.basis) == bases.get(&(*site, *key)));
                report.is_some_and(|report| match asked {
                    Asked::Outdated(again) => report.is_recent(began, again),
                    Asked::Within(Reach::All) => false,
                    Asked::Within(_) => is_reported && !is_moving(report.figures.state),
                })
            };
            !question.policies.iter().all(is_known) || answers.insert(*site, Err(State::NotAsked)).is_some()
        });
        answers.extend(self.ask_all(questions, turn).await);
        for (site, answer) in answers.iter().filter(|(site, _)| **site != me && is_caught_up) {
            for (key, _, rule) in &policies {
                let report = answer.as_ref().ok().and_then(|all| LastReport::new(rule.policy(), began, all.get(key)?));
                if let Some(report) = report.filter(|report| bases.get(&(*site, *key)) == Some(&report.basis)) {
                    last.insert(*site, *key, report);
                }
            }
        }
        self.save_reports(&view, &last).await;
        let current = |site: &NodeKey, key: &PolicyKey| {
            last.get(site, key).filter(|it| is_caught_up && bases.get(&(*site, *key)) == Some(&it.basis))
        };
        let is_silent = |site: &&PlacedSite| match answers.get(&site.key) {
            Some(Err(State::Away | State::Silent)) => true,
            Some(Err(State::NotAsked)) => {
                policies.iter().any(|(key, _, rule)| selects(site, key, rule) && current(&site.key, key).is_none())
            }
            Some(_) => false,
            None => policies.iter().any(|(key, _, rule)| selects(site, key, rule)),
        };
        let lost = |site: &PlacedSite| (site.key, shown.get(&site.key).and_then(|it| it.absence.as_ref()?.since));
        let silent = view.sites().iter().filter(|_| !is_background).filter(is_silent).map(lost).collect();
        let last_known = self.last_known_figures(&view, &policies, &silent, &last).await;
        let status = |(key, project, rule): (PolicyKey, Option<String>, PlacementRule)| {
            let named = self.projects_named_by(&key, &rule);
            let is_left_out = |site: &PlacedSite| {
                !named.is_empty() && rule.selects_site(site) && !named.iter().any(|scope| may_hold(&site.key, scope))
            };
            let row = |site: &PlacedSite| {
                let known = || last_known.get(&(site.key, key)).cloned().unwrap_or_default();
                let figures = match answers.get(&site.key).map(|answer| answer.as_ref().map(|all| all.get(&key))) {
                    _ if is_left_out(site) => PolicyAtSite {
                        state: State::Failing,
                        last_error: Some("it was not invited for the project".into()),
                        ..PolicyAtSite::default()
                    },
                    Some(Ok(Some(Report { basis, figures, .. }))) => {
                        let agrees = site.key == me || basis.as_ref() == bases.get(&(site.key, key));
                        let current = is_caught_up && basis.is_some() && agrees;
                        let is_doubtful = !current && matches!(figures.state, State::Complete | State::Refused);
                        let state = if is_doubtful { State::CatchingUp } else { figures.state };
                        PolicyAtSite { current, state, as_of: None, ..figures.clone() }
                    }
                    Some(Err(State::NotAsked))
                        if is_reporting(&site.key) && shown.get(&site.key).is_some_and(|it| it.is_online()) =>
                    {
                        match (current(&site.key, &key), last.on(&site.key, &key, &rule), known()) {
                            (Some(it), ..) => PolicyAtSite { current: true, ..it.figures_at(began) },
                            // Pushes that the policy does not select leave a metered site's report as it is.
                            (None, Some(it), now) if (now.wanted, now.held) == (it.figures.wanted, it.figures.held) => {
                                it.figures_at(began)
                            }
                            (None, _, now) => PolicyAtSite { state: State::CatchingUp, ..now },
                        }
                    }
                    Some(Err(state)) => PolicyAtSite { state: *state, ..known() },
                    Some(Ok(None)) | None => known(),
                };
                PolicyAtSite { site: site.name.clone(), region: site.region().to_owned(), ..figures }
            };
            let (policy, sites) =
                (rule.policy(), view.sites().iter().filter(|site| selects(site, &key, &rule) || is_left_out(site)));
            let monthly_bytes = Some(policy.monthly_bytes).filter(|bytes| *bytes > 0);
            PolicyStatus {
                id: policy.id,
                name: policy.name.clone(),
                project,
                monthly_bytes,
                sites: sites.map(row).collect(),
            }
        };
        ReplicationStatus { policies: policies.into_iter().map(status).collect() }
    }

    /// The projects that a rule names for each of the sites that it names. A rule for all projects, or for all sites, means
    /// at each site only what that may hold.
    pub(crate) fn projects_named_by(&self, (scope, _): &PolicyKey, rule: &PlacementRule) -> Vec<ScopeId> {
        let policy = rule.policy();
        if policy.sites.is_empty() || policy.min_copies > 0 || !rule.is_active() {
            return Vec::new();
        } else if scope.is_some() || policy.projects.is_empty() {
            return Vec::from_iter(*scope);
        }
        self.model.read(|snapshot| {
            snapshot.projects().filter(|it| rule.covers_project(it.name.as_str())).map(|it| it.scope).collect()
        })
    }

    /// Returns the fingerprints that the polled sites have if they are in sync with this one. Sites with the same
    /// scopes share them.
    pub(super) fn bases(
        &self,
        policies: &[(PolicyKey, Option<String>, PlacementRule)],
        sites: &[NodeKey],
        may_hold: &dyn Fn(&NodeKey, &ScopeId) -> bool,
    ) -> BTreeMap<(NodeKey, PolicyKey), u64> {
        let (work_queue, mut bases) = (self.work_queue(), BTreeMap::new());
        for (key, work) in policies.iter().filter_map(|(key, ..)| work_queue.policies.get_key_value(key)) {
            let scopes: BTreeSet<ScopeId> = work.shares.values().map(|share| share.scope).collect();
            let mut known = BTreeMap::<BTreeSet<ScopeId>, u64>::new();
            for site in sites {
                let shared = known.entry(scopes.iter().copied().filter(|scope| may_hold(site, scope)).collect());
                let basis = shared.or_insert_with_key(|shared| work_queue.basis(work, &|scope| shared.contains(scope)));
                bases.insert((*site, *key), *basis);
            }
        }
        bases
    }

    async fn ask_all(
        &self,
        questions: VecDeque<(NodeKey, Question)>,
        turn: Option<WorkSlot>,
    ) -> Vec<(NodeKey, Answer)> {
        let this = self.clone();
        let round = self.scope.run("status of replication", async move {
            let (_turn, sites) = (turn, questions.iter().map(|(site, _)| *site).collect());
            let mut questions = BTreeMap::from_iter(questions);
            ROUND
                .call_many(&*this.clock, sites, |site| {
                    Box::pin(this.ask_site(site, questions.remove(&site).unwrap_or_default()))
                })
                .await
        });
        let answer = |(site, response)| match response {
            Ok(reports) => Some((site, Ok(reports))),
            Err(CallError::NotAsked) if self.site.member().is_some() => None,
            Err(_) => Some((site, Err(State::Silent))),
        };
        round.await.unwrap_or_default().into_iter().filter_map(answer).collect()
    }

    async fn ask_site(&self, site: NodeKey, question: Question) -> Result<BTreeMap<PolicyKey, Report>, CallError> {
        let mut reports = BTreeMap::new();
        for policies in question.policies.chunks(MAX_POLICIES) {
            let request = Question { policies: policies.to_vec(), start: question.start };
            let mut call = self.site.call_stream(&PLACEMENT, site, &request).await?;
            for (key, _) in policies {
                reports.insert(*key, call.reply().await?.bounded());
            }
        }
        Ok(reports)
    }

    async fn start_as_asked(&self, question: &Question) {
        let Some(at) = question.start else { return };
        let knows = |(key, version): &(PolicyKey, Timestamp)| {
            self.work_queue().policies.get(key).is_some_and(|work| work.policy().updated >= *version)
        };
        for _ in 0..LOOKS {
            if question.policies.iter().all(knows) {
                break;
            }
            self.sync.wake.notify_one();
            self.clock.sleep(LOOK).await;
        }
        for (key, _) in &question.policies {
            self.start_policy(key, at).await;
        }
    }

    /// A policy in a scope hidden from the requester is reported like an unknown one.
    fn reports(&self, question: &Question, is_caught_up: bool, is_shown: &dyn Fn(&ScopeId) -> bool) -> Vec<Report> {
        let (work_queue, times) = (self.work_queue(), (self.clock.monotonic(), self.clock.now()));
        let report = |(key, _): &(PolicyKey, Timestamp)| match work_queue
            .policies
            .get(key)
            .filter(|_| key.0.as_ref().is_none_or(is_shown))
        {
            Some(work) => {
                let report = work_queue.report(work, is_shown, times);
                Report { basis: report.basis.filter(|_| is_caught_up), ..report }
            }
            None => {
                let figures = PolicyAtSite { state: State::CatchingUp, ..Default::default() };
                Report { basis: None, figures, stored: None, version: Some(VERSION.to_owned()) }
            }
        };
        question.policies.iter().map(report).collect()
    }

    pub(crate) fn register_policy_status(self: &Arc<Self>, protocols: &mut PeerProtocols) {
        protocols.add_streaming(&PLACEMENT, self, Self::answer_site);
    }

    async fn answer_site(
        self: Arc<Self>,
        peer: NodeKey,
        question: Question,
        responder: Responder<Report>,
    ) -> io::Result<()> {
        let roster = self.site.records().present();
        let is_shown = |scope: &ScopeId| roster.may_hold(&peer, scope);
        if roster.administers(&peer) {
            let own = question.policies.iter().filter(|(key, _)| key.0.as_ref().is_none_or(is_shown));
            self.start_as_asked(&Question { policies: own.copied().collect(), start: question.start }).await;
        }
        let is_caught_up = self.catch_up().await;
        let reports = self.reports(&question, is_caught_up, &is_shown);
        responder.finish(reports).await
    }
}
