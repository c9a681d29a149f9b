//! The subject "policies": each site's progress on them.
//!
//! A site reports only on scopes that the requesting site may hold. With each policy it sends a fingerprint of its
//! state, so that a response which predates a push or an edit is recognised.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use api_types::replication_status::{PolicyAtSite, ReplicationState as State};
use base::workers::slots::WorkSlot;
use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::placement::PlacementRule;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;
use serde::{Deserialize, Serialize};
use site::rpc::{CallError, Callers, FanOut, Message, PeerProtocol, PeerProtocols, Responder, Route};

use crate::known::{Fit, Stored};
use crate::progress::{LastReport, is_moving};
use crate::{Known, MAX_LAGGING, PolicyKey, Progress, Reach, SiteStates, StoredImages, Survey};

const PLACEMENT: PeerProtocol<Request, PolicyReport> = PeerProtocol {
    head: "placement/1",
    callers: Callers::Members,
    request: Message::json(240 * 1024).checked(Request::is_bounded),
    reply: Message::json(16 * 1024).streamed(17 << 20),
    route: Route::Routine,
    timeout: Duration::from_secs(6),
};

const ROUND: FanOut = FanOut { concurrency: 32, round: Duration::from_secs(10) };

/// The most policies in one request.
const MAX_POLICIES: usize = 1024;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Request {
    /// Each with the time of its version.
    policies: Vec<(PolicyKey, Timestamp)>,
    /// If set, starts the policies for the images pushed up to this time.
    start: Option<Timestamp>,
}

impl Request {
    fn is_bounded(&self) -> bool {
        let keys: BTreeSet<_> = self.policies.iter().map(|(key, _)| key).collect();
        keys.len() == self.policies.len() && keys.len() <= MAX_POLICIES
    }
}

/// A site's own account of one policy. A response has one for each requested policy, in the same order.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PolicyReport {
    /// `None` if the site does not know the policy, or has not evaluated its latest changes.
    pub basis: Option<u64>,
    /// Its progress.
    pub figures: PolicyAtSite,
    /// Its newest stored images.
    pub stored: Option<StoredImages>,
    /// The version of the site. An authority of 0.6.0 reads it from a site whose reports are overdue.
    version: Option<String>,
}

impl PolicyReport {
    /// A report of this site.
    pub fn new(basis: Option<u64>, figures: PolicyAtSite, stored: Option<StoredImages>) -> Self {
        Self { basis, figures, stored, version: Some(env!("CARGO_PKG_VERSION").to_owned()) }
    }

    /// Another site's report, within the limits that an honest one keeps.
    pub(crate) fn bounded(mut self) -> Self {
        self.figures.lagging.truncate(MAX_LAGGING);
        self.figures.held = self.figures.held.min(self.figures.wanted);
        self
    }
}

/// The policies that one site is surveyed for.
#[derive(Debug)]
pub struct PolicyQuery<'a> {
    /// The site.
    pub site: NodeKey,
    /// Policies of projects that it may hold.
    pub policies: Vec<(PolicyKey, &'a PlacementRule)>,
}

impl Survey<'_> {
    /// The progress of sites on policies. With `start`, the sites that are asked also start them, if this one is an
    /// authority. `turn` is held until all have responded, even if the caller disconnects.
    #[base::boxed]
    pub async fn policies(
        &self,
        queries: &[PolicyQuery<'_>],
        reach: Reach,
        start: Option<Timestamp>,
        turn: Option<WorkSlot>,
    ) -> BTreeMap<(NodeKey, PolicyKey), Known<Progress>> {
        let last = self.last_reports().await;
        let mut all = BTreeMap::new();
        let mut requests = BTreeMap::new();
        for PolicyQuery { site, policies } in queries {
            let mut is_asked = false;
            for (key, rule) in policies {
                let stored = last.get(site, key, rule).map(|value| {
                    let is_settled = value.is_current && !is_moving(value.report.figures.state);
                    Stored { at: value.report.at, fit: if is_settled { Fit::Settled } else { Fit::Open }, value }
                });
                let (known, needs_answer) = self.recall(site, reach, stored);
                is_asked |= needs_answer;
                all.insert((*site, *key), known);
            }
            if is_asked {
                let policies = policies.iter().map(|(key, rule)| (*key, rule.policy().updated)).collect();
                requests.insert(*site, Request { policies, start });
            }
        }
        let own = requests.remove(self.view.me());
        if let Some((request, at)) = own.as_ref().zip(start) {
            self.states.local.start_policies(&request.policies, at).await;
        }
        let own = own.map(|request| self.states.own_progress(&request, last.is_caught_up, &|_| true));
        let mut responses = self.states.ask_for_progress(requests, turn).await;
        responses.extend(own.map(|reports| (*self.view.me(), Some(reports))));

        let mut news = BTreeMap::<_, Vec<_>>::new();
        for PolicyQuery { site, policies } in queries {
            let Some(reports) = responses.remove(site) else { continue };
            let is_own = site == self.view.me();
            let mut reports = reports.into_iter().flatten();
            for (key, rule) in policies {
                let progress = reports.next().map(|report| {
                    let is_current = is_own && report.basis.is_some() || last.is_current(site, key, report.basis);
                    let report = LastReport::new(rule.policy(), last.at, report);
                    if is_current && !is_own && last.is_news(site, key, &report) {
                        news.entry(*site).or_default().push((*key, report.clone()));
                    }
                    Progress { report: Arc::new(report), is_current, is_for_rule: true }
                });
                all.entry((*site, *key)).and_modify(|known| known.answer(progress));
            }
        }
        self.states.save_progress(news).await;
        all
    }
}

impl SiteStates {
    /// A site that gave no answer has `None`.
    async fn ask_for_progress(
        &self,
        mut requests: BTreeMap<NodeKey, Request>,
        turn: Option<WorkSlot>,
    ) -> BTreeMap<NodeKey, Option<Vec<PolicyReport>>> {
        if requests.is_empty() {
            return BTreeMap::new();
        }
        let sites = Vec::from_iter(requests.keys().copied());
        let asked = sites.clone();
        let this = self.clone();
        let round = self.scope.run("status of replication", async move {
            let _turn = turn;
            ROUND
                .call_many(&*this.clock, asked, |site| {
                    Box::pin(this.ask_site(site, requests.remove(&site).unwrap_or_default()))
                })
                .await
        });
        let mut responses = round.await.unwrap_or_default();
        sites.into_iter().map(|site| (site, responses.remove(&site).and_then(Result::ok))).collect()
    }

    async fn ask_site(&self, site: NodeKey, request: Request) -> Result<Vec<PolicyReport>, CallError> {
        self.requests.inc();
        let mut reports = Vec::new();
        for policies in request.policies.chunks(MAX_POLICIES) {
            let part = Request { policies: policies.to_vec(), start: request.start };
            let mut call = self.site.call_stream(&PLACEMENT, site, &part).await?;
            for _ in policies {
                reports.push(call.reply().await?.bounded());
            }
        }
        Ok(reports)
    }

    /// A policy in a scope hidden from the requester is reported like an unknown one.
    fn own_progress(
        &self,
        request: &Request,
        is_caught_up: bool,
        is_shown: &dyn Fn(&ScopeId) -> bool,
    ) -> Vec<PolicyReport> {
        let report = |(key, _): &(PolicyKey, Timestamp)| match key
            .0
            .as_ref()
            .is_none_or(is_shown)
            .then(|| self.local.progress(key, is_shown))
            .flatten()
        {
            Some(report) => PolicyReport { basis: report.basis.filter(|_| is_caught_up), ..report },
            None => PolicyReport::new(None, PolicyAtSite { state: State::CatchingUp, ..Default::default() }, None),
        };
        request.policies.iter().map(report).collect()
    }

    pub(crate) fn register_policy_status(self: &Arc<Self>, protocols: &mut PeerProtocols) {
        protocols.add_streaming(&PLACEMENT, self, Self::answer_with_progress);
    }

    async fn answer_with_progress(
        self: Arc<Self>,
        peer: NodeKey,
        request: Request,
        responder: Responder<PolicyReport>,
    ) -> io::Result<()> {
        let roster = self.site.records().present();
        let is_shown = |scope: &ScopeId| roster.may_hold(&peer, scope);
        if let Some(at) = request.start.filter(|_| roster.administers(&peer)) {
            let mut shown = request.policies.clone();
            shown.retain(|(key, _)| key.0.as_ref().is_none_or(is_shown));
            self.local.start_policies(&shown, at).await;
        }
        let is_caught_up = self.local.await_comparison().await;
        let reports = self.own_progress(&request, is_caught_up, &is_shown);
        responder.finish(reports).await
    }
}
