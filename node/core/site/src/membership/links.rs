//! The links of the whole mesh. Each site is polled for its own, and only on demand: an idle mesh sends nothing for
//! this. Owns the last report of each site.

mod report;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, MutexGuard, Weak};
use std::time::Duration;

use api_types::overview::{MeshLink, MeshLinks};
use api_types::sites::{MeshOverview, SiteOverview};
use base::cost::Mutex;
use base::workers::TaskScope;
use futures::FutureExt as _;
use protocol::identity::NodeKey;
use tokio::sync::watch;

use super::Site;
use crate::rpc::{Callers, FanOut, Message, PeerProtocol, Route};
use report::{LinkReport, MAX_REPORT, merged};

pub(super) const LINKS: PeerProtocol<(), Vec<u8>> = PeerProtocol {
    head: "links/1",
    callers: Callers::Members,
    request: Message::NONE,
    reply: Message::raw(MAX_REPORT),
    route: Route::Spare,
    timeout: Duration::from_secs(4),
};

/// The shortest polling interval for a connected site.
const CONNECTED: Duration = Duration::from_secs(5);

/// The polling interval for a site that must be dialled, or that did not respond.
const DIALLED: Duration = Duration::from_secs(60);

/// The interval at which a metered site polls its neighbours. It dials nobody for this.
const METERED: Duration = Duration::from_secs(600);

/// A report is dropped when a new one has been due for this long.
const OVERDUE: Duration = Duration::from_secs(120);

/// The next caller starts another round, for the sites that are left.
const ROUND: FanOut = FanOut { concurrency: 16, round: Duration::from_secs(5) };

/// The time that a caller waits for the round.
const WAIT: Duration = Duration::from_millis(1500);

/// The outcome of the last request to a site.
#[derive(Debug)]
struct Asked {
    at: Duration,
    report: Option<LinkReport>,
}

#[derive(Debug, Default)]
struct State {
    asked: BTreeMap<NodeKey, Asked>,
    /// Dropped at the end of the running round.
    round: Weak<watch::Sender<()>>,
}

/// The cached link reports of other sites.
#[derive(Debug, Default)]
pub(super) struct LinkReports(Mutex<State>);

impl LinkReports {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}

/// Returns a site's polling interval; `None`: never.
fn interval(site: &SiteOverview, is_metered_here: bool) -> Option<Duration> {
    if site.here || site.metered {
        return None;
    }
    match (site.path.is_some(), is_metered_here) {
        (true, false) => Some(CONNECTED),
        (false, false) => Some(DIALLED),
        (true, true) => Some(METERED),
        (false, true) => None,
    }
}

impl State {
    /// Drops what is too old, and returns the sites to ask: the connected ones first, then those that waited longest.
    fn due(&mut self, intervals: &BTreeMap<NodeKey, Duration>, now: Duration) -> VecDeque<NodeKey> {
        self.asked.retain(|site, asked| intervals.get(site).is_some_and(|every| now < asked.at + *every + OVERDUE));
        let mut due = Vec::new();
        for (site, every) in intervals {
            let last = self.asked.get(site);
            let next = |last: &Asked| last.at + if last.report.is_some() { *every } else { DIALLED.max(*every) };
            if last.is_none_or(|last| next(last) <= now) {
                due.push((*every, last.map(|last| last.at), *site));
            }
        }
        due.sort_unstable();
        due.into_iter().map(|(_, _, site)| site).collect()
    }
}

/// The members that may be running.
fn present(mesh: &MeshOverview) -> BTreeMap<NodeKey, &SiteOverview> {
    let sites = mesh.sites.iter().filter(|site| site.may_answer());
    sites.filter_map(|site| Some((site.node.parse().ok()?, site))).collect()
}

fn names<'a>(sites: &BTreeMap<NodeKey, &'a SiteOverview>) -> BTreeMap<NodeKey, &'a str> {
    sites.iter().map(|(key, site)| (*key, site.site.as_str())).collect()
}

impl Site {
    /// The links of the mesh, as far as they are known within a short wait. The requests run in `scope` and may outlast
    /// it.
    pub async fn links(self: &Arc<Self>, scope: &TaskScope) -> MeshLinks {
        let (mesh, me) = (self.shown().await, self.store.meta().author());
        let present = present(&mesh);
        let is_metered = present.get(&me).is_some_and(|site| site.metered);
        let intervals = present.iter().filter_map(|(key, site)| Some((*key, interval(site, is_metered)?))).collect();
        let mut round = self.join_round(&intervals, scope);
        self.clock.within(WAIT, round.changed()).await;
        let own = self.own_report().await;
        let state = self.link_reports.state();
        let reports = state.asked.iter().filter_map(|(site, asked)| Some((*site, asked.report.as_ref()?)));
        let reports: BTreeMap<_, _> = reports.chain([(me, &own)]).collect();
        let has_reported = |site: &SiteOverview| site.node.parse().is_ok_and(|key| reports.contains_key(&key));
        let silent = mesh.sites.iter().filter(|site| site.is_member() && !has_reported(site));
        MeshLinks {
            links: merged(me, &reports, &names(&present)),
            silent: silent.map(|site| site.site.clone()).collect(),
        }
    }

    /// The links of this site alone. Asks nobody.
    pub async fn own_links(&self, mesh: &MeshOverview) -> Vec<MeshLink> {
        let (me, own) = (self.store.meta().author(), self.own_report().await);
        merged(me, &BTreeMap::from([(me, &own)]), &names(&present(mesh)))
    }

    async fn own_report(&self) -> LinkReport {
        let figures = match self.member() {
            Some(member) => member.link_metrics().await,
            None => Arc::default(),
        };
        LinkReport::of(&figures, self.clock.now())
    }

    /// Starts a round unless one is running. The receiver is closed when it ends.
    fn join_round(self: &Arc<Self>, intervals: &BTreeMap<NodeKey, Duration>, scope: &TaskScope) -> watch::Receiver<()> {
        let (now, mut state) = (self.clock.monotonic(), self.link_reports.state());
        let due = state.due(intervals, now);
        if let Some(round) = state.round.upgrade() {
            return round.subscribe();
        }
        let (this, round) = (Arc::clone(self), Arc::new(watch::Sender::new(())));
        state.round = Arc::downgrade(&round);
        let ended = round.subscribe();
        scope.spawn("links of other sites", async move {
            ROUND.call_many(&*this.clock, due.into(), |site| Box::pin(this.poll_links(site).map(Ok))).await;
            drop(round);
        });
        ended
    }

    /// Stores a site's report at once, since callers do not wait for the end of the round.
    async fn poll_links(&self, site: NodeKey) {
        let reply = self.call(&LINKS, site, &()).await.ok();
        let report = reply.and_then(|reply| LinkReport::parse(&reply, self.clock.now()));
        self.link_reports.state().asked.insert(site, Asked { at: self.clock.monotonic(), report });
    }

    pub(super) async fn report_links(&self) -> Vec<u8> {
        self.own_report().await.encode()
    }
}

#[cfg(test)]
mod tests {
    use protocol::Timestamp;

    use super::*;

    #[test]
    fn metered_sites_are_not_asked_and_dial_nobody() {
        let site =
            |metered, path: Option<&str>| SiteOverview { metered, path: path.map(Into::into), ..Default::default() };
        assert_eq!(interval(&site(true, Some("quic")), false), None);
        assert_eq!(interval(&site(false, None), true), None);
        assert_eq!(interval(&site(false, Some("quic")), true), Some(METERED));
        assert_eq!(interval(&site(false, None), false), Some(DIALLED));
    }

    #[test]
    fn a_site_is_asked_again_only_after_its_interval() {
        let [far, near, mute, gone] = [1, 2, 3, 4].map(|number| NodeKey([number; 32]));
        let intervals = BTreeMap::from([(far, DIALLED), (near, CONNECTED), (mute, CONNECTED)]);
        let mut state = State::default();
        assert_eq!(state.due(&intervals, Duration::ZERO), [near, mute, far]);
        for site in [far, near, mute, gone] {
            let report = (site != mute).then(|| LinkReport::of(&[], Timestamp(0)));
            state.asked.insert(site, Asked { at: Duration::ZERO, report });
        }
        assert!(state.due(&intervals, CONNECTED / 2).is_empty());
        assert!(!state.asked.contains_key(&gone));
        assert_eq!(state.due(&intervals, CONNECTED), [near]);
        assert_eq!(state.due(&intervals, DIALLED), [near, mute, far]);
        state.due(&intervals, DIALLED + OVERDUE);
        assert!(state.asked.is_empty());
    }
}
