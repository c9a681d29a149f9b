//! Expiry and revocation of grants: whole nodes in one process, over loopback, with a calendar moved by hand.

mod ageing;
mod approvals;
mod levels;
mod limits;

use std::collections::BTreeMap;
use std::net::UdpSocket;
use std::sync::atomic::AtomicU64;

use protocol::io::Sleep;
use protocol::record::value::TagValue;
use protocol::record::{RecordId, RecordKey, RecordKind};
use protocol::trust::{Grant, GrantRight, Handshake, IdBlock, Judge as _, VoidReason};
use protocol::view::Topic;
use protocol::{Timestamp, canonical};
use site::membership::renewal::OwnGrant;
use site::{MeshError, RootAct, SiteEndReason, SiteToInvite};
use storage::meta::{ActorOrigin, AuditContext};

use super::*;

const DAY: u64 = 24 * 60 * 60 * 1000;

/// The real clock with an adjustable offset, and a function that may shorten its sleeps.
#[derive(Clone, Debug)]
pub(super) struct Calendar(RealClock, Arc<AtomicU64>, fn(Duration) -> Duration);

impl Calendar {
    pub(super) fn new() -> Self {
        Self::with_sleeps(|time| time)
    }

    pub(super) fn with_sleeps(shortened: fn(Duration) -> Duration) -> Self {
        Self(RealClock::new(), Arc::default(), shortened)
    }

    fn turn(&self, days: u64) {
        self.1.fetch_add(days * DAY, Ordering::SeqCst);
    }
}

impl Clock for Calendar {
    fn now(&self) -> Timestamp {
        Timestamp(self.0.now().0 + self.1.load(Ordering::SeqCst))
    }

    fn monotonic(&self) -> Duration {
        self.0.monotonic()
    }

    fn sleep(&self, time: Duration) -> Sleep {
        self.0.sleep(self.2(time))
    }
}

/// A running site.
pub(super) struct Running {
    dir: Scratch,
    config: Config,
    pub(super) env: Environment,
    pub(super) node: Node,
    part: MeshRuntime,
}

fn env(calendar: &Calendar) -> Environment {
    Environment { clock: Arc::new(calendar.clone()), ..Environment::real() }
}

/// Returns a directory and a configuration for a site.
pub(super) fn place() -> (Scratch, Config) {
    let dir = Scratch::new();
    let mut config = config(&dir);
    // Below the ports that the system hands out, so that no connection takes it while the site restarts.
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let next = || {
        format!(
            "127.0.0.1:{}",
            12_000 + (u64::from(std::process::id()) * 97 + NEXT.fetch_add(1, Ordering::SeqCst)) % 7000
        )
    };
    let is_free = |at: &String| UdpSocket::bind(at).is_ok() && std::net::TcpListener::bind(at).is_ok();
    config.mesh.listen = std::iter::repeat_with(next).find(is_free);
    (dir, config)
}

impl Running {
    pub(super) async fn start(calendar: &Calendar, invited: Option<String>) -> Self {
        let ((dir, config), env) = (place(), env(calendar));
        if let Some(token) = invited {
            sites::take_up(&config, &env, &token, &mut |_| {}).await.unwrap();
        }
        Self::open(dir, config, env).await
    }

    pub(super) async fn open(dir: Scratch, config: Config, env: Environment) -> Self {
        let node = Node::open(&config, &env, &mut None).await.unwrap();
        node.start_workers().await;
        let part = MeshRuntime::take(node.runtime_config(&config)).await.unwrap();
        Self { dir, config, env, node, part }
    }

    pub(super) async fn stop(self) -> (Scratch, Config, Environment) {
        let Self { dir, config, env, node, part } = self;
        node.stop(&config, &part).await.unwrap();
        (dir, config, env)
    }

    async fn restart(self) -> Self {
        let (dir, config, env) = self.stop().await;
        Self::open(dir, config, env).await
    }

    pub(super) async fn invite(&self, site: &str, authority: bool) -> String {
        let (labels, projects, addresses) = (BTreeMap::new(), Vec::new(), Vec::new());
        let good_for = Duration::from_secs(3600);
        let invite =
            SiteToInvite { site: site.into(), labels, projects, authority, may_delete: false, good_for, addresses };
        self.node.handles.site.invite(invite).await.unwrap().to_string()
    }

    fn key(&self) -> protocol::identity::NodeKey {
        self.node.storage.secret.key()
    }

    fn grant(&self) -> RecordId {
        self.node.handles.store.meta().membership().grant
    }

    /// The record that gives this site its term: its renewal, or else its grant.
    fn term(&self) -> RecordId {
        let chain = &self.node.handles.store.meta().membership().chain;
        chain
            .iter()
            .find(|held| protocol::trust::is_renewal(&held.record))
            .map_or(self.grant(), |held| held.record.id())
    }

    /// Triggers renewal until the site has a new grant; its worker does so as well.
    async fn gets_another_than(&self, before: RecordId) {
        eventually("a new grant", async || {
            let _ = self.node.handles.site.see_to_grant().await;
            self.term() != before
        })
        .await;
    }

    /// Waits until this site sees another, connected.
    pub(super) async fn sees(&self, site: &str) {
        eventually(&format!("{site} is seen"), async || {
            let shown = self.node.handles.site.shown().await;
            shown.sites.iter().any(|other| other.site == site && other.standing == "in" && other.path.is_some())
        })
        .await;
    }

    pub(super) async fn make_project(&self, name: &str) {
        self.make_project_with(name, Default::default()).await;
    }

    async fn make_project_with(&self, name: &str, metadata: BTreeMap<String, String>) {
        let new = model::NewProjectEntry {
            name: name.parse().unwrap(),
            public: true,
            sparse: false,
            metadata,
            owner: None,
            quota: None,
            nonce: [name.len() as u8; 16],
        };
        let model = &self.node.services.model;
        model.change(&act(&self.env), |draft| draft.create_project(&new)).await.unwrap();
    }

    pub(super) async fn learns_of(&self, project: &str) {
        let name = project.parse().unwrap();
        let model = &self.node.services.model;
        eventually(project, async || model.read(|snapshot| snapshot.project(&name).is_some())).await;
    }
}

pub(super) fn act(env: &Environment) -> AuditContext {
    AuditContext { actor: "test".into(), at: env.clock.now(), request: "r".into(), via: ActorOrigin::default() }
}

/// Waits until a condition holds, with a generous timeout.
pub(super) async fn eventually(what: &str, holds: impl AsyncFn() -> bool) {
    let waited = tokio::time::timeout(Duration::from_secs(120), async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    });
    waited.await.unwrap_or_else(|_| panic!("never: {what}"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_site_renews_in_time_and_one_that_lapsed_comes_back_without_a_restart() {
    let calendar = Calendar::new();
    let first = Running::start(&calendar, None).await;
    let second = Running::start(&calendar, Some(first.invite("shop", false).await)).await;
    second.sees(&first.node.handles.site.name()).await;
    let born = second.grant();
    assert_eq!(second.node.handles.site.see_to_grant().await.unwrap(), OwnGrant::Lasts);

    // With a third left.
    calendar.turn(125);
    // By the root key, which is here.
    first.gets_another_than(first.grant()).await;
    second.gets_another_than(born).await;
    let renewed = second.term();
    assert_eq!(second.node.handles.site.see_to_grant().await.unwrap(), OwnGrant::Lasts, "once is enough");
    let second = second.restart().await;
    assert_eq!(second.term(), renewed, "it is durable");
    second.sees(&first.node.handles.site.name()).await;

    // It was offline for half a year.
    let (dir, config, env) = second.stop().await;
    first.make_project("made-meanwhile").await;
    calendar.turn(200);
    let lapsed = first.grant();
    assert_eq!(first.node.handles.site.see_to_grant().await.unwrap(), OwnGrant::Lapsed, "no peer confirms the jump");
    first.node.handles.site.confirm_clock().await.unwrap();
    first.gets_another_than(lapsed).await;
    let trust = first.node.handles.store.meta().trust();
    let key = world_key(&config, &env);
    assert_eq!(trust.handshake(&key, calendar.now(), false), Handshake::RenewOnly);
    let second = Running::open(dir, config, env).await;
    assert_eq!(second.key(), key);
    second.gets_another_than(renewed).await;
    second.learns_of("made-meanwhile").await;
    first.sees("shop").await;
    let grants = first.node.handles.store.meta().trust().grants_of(&key).count();
    assert_eq!((grants, second.grant()), (1, born));
    second.stop().await;
    first.stop().await;
}

fn world_key(config: &Config, env: &Environment) -> protocol::identity::NodeKey {
    let signed = identity::open(&*env.fs, &config.storage.data, &env.entropy, env.clock.now(), true).unwrap();
    signed.key()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_box_whose_clock_stood_still_hears_what_was_said_meanwhile() {
    let (right, stopped) = (Calendar::new(), Calendar::new());
    let first = Running::start(&right, None).await;
    let shop = Running::start(&stopped, Some(first.invite("shop", false).await)).await;
    shop.sees(&first.node.handles.site.name()).await;
    assert_eq!(shop.node.handles.site.shown().await.clock_behind, 0);
    let (dir, config, env) = shop.stop().await;
    // Less than it takes for a new grant, which would prove the time.
    right.turn(50);
    first.make_project("made-meanwhile").await;
    let shop = Running::open(dir, config, env).await;
    shop.learns_of("made-meanwhile").await;
    first.sees("shop").await;
    let behind = shop.node.handles.site.shown().await.clock_behind;
    assert!((50 * 86_400 - 60..=50 * 86_400 + 60).contains(&behind), "{behind}");
    // It reports no time itself, so no peer uses it as a time source.
    first.node.handles.site.compare_clocks().await;
    assert_eq!(first.node.handles.site.shown().await.clock_behind, 0);
    // Its clock is set a day too far ahead. That is reported once it is certain, and nothing is turned back.
    stopped.turn(51);
    shop.node.handles.site.compare_clocks().await;
    shop.node.handles.site.compare_clocks().await;
    let behind = shop.node.handles.site.shown().await.clock_behind;
    assert!((-86_400 - 60..=-86_400 + 60).contains(&behind), "{behind}");
    shop.stop().await;
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_authority_renews_when_the_first_is_gone_and_nobody_can_lessen_a_site() {
    let calendar = Calendar::new();
    let first = Running::start(&calendar, None).await;
    let hub = Running::start(&calendar, Some(first.invite("hub", true).await)).await;
    let shop = Running::start(&calendar, Some(first.invite("shop", false).await)).await;
    shop.sees("hub").await;
    // The hub gives the shop an invalid grant that never expires.
    let grant = Grant {
        node: shop.key(),
        site: "shop".into(),
        labels: BTreeMap::new(),
        rights: Vec::<GrantRight>::new(),
        ids: IdBlock::default(),
        not_before: Timestamp(0),
        not_after: Timestamp(u64::MAX),
        serial: 9,
        epoch: 0,
        any_rank: false,
    };
    let meta = hub.node.handles.store.meta();
    let topic = Topic {
        scope: protocol::record::ScopeId::trust(meta.trust().mesh()),
        kind: RecordKind::GRANT,
        key: RecordKey::hash(&shop.key().0),
    };
    let poor = meta
        .write_trust_record(topic, Some(canonical::encode(&grant)), Timestamp(0), act(&hub.env), None)
        .await
        .unwrap();
    eventually("the poor grant", async || shop.node.handles.store.meta().trust().grant(&poor).is_some()).await;
    shop.node.handles.site.see_to_grant().await.unwrap();
    assert_ne!(shop.grant(), poor, "it goes on with what it had");
    // The founding site is lost; the hub issues the next grant, which is as good as the first.
    let born = shop.grant();
    first.stop().await;
    calendar.turn(125);
    shop.gets_another_than(born).await;
    let trust = shop.node.handles.store.meta().trust();
    assert_eq!(shop.grant(), born);
    assert_eq!(trust.handshake(&shop.key(), Timestamp(calendar.now().0 + 179 * DAY), false), Handshake::Full(born));
    shop.stop().await;
    hub.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_site_is_found_by_its_name_and_by_its_key() {
    let calendar = Calendar::new();
    let first = Running::start(&calendar, None).await;
    let shop = Running::start(&calendar, Some(first.invite("shop", false).await)).await;
    eventually("the new site", async || first.node.handles.site.node_let_in("shop") == Some(shop.key())).await;
    assert_eq!(first.node.handles.site.name_of(&shop.key()), "shop");
    assert_eq!(first.node.handles.site.node_let_in("sho"), None);
    shop.stop().await;
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_stolen_box_dates_back_counts_for_nothing() {
    let calendar = Calendar::new();
    let first = Running::start(&calendar, None).await;
    let shop = Running::start(&calendar, Some(first.invite("shop", false).await)).await;
    shop.sees(&first.node.handles.site.name()).await;
    first.make_project("app").await;
    shop.learns_of("app").await;
    let name = "app".parse().unwrap();
    let scopes = shop.node.handles.store.meta().scopes().unwrap();
    let scope = scopes.into_iter().find(|(project, _)| *project == name).unwrap().1;
    let born = shop.env.clock.now();
    let tags = async |digest: &[u8], at: Timestamp| {
        let topic = Topic::tag(scope, &"app/till".parse().unwrap(), &"1".parse().unwrap());
        let value = TagValue::new(Some(protocol::Digest::sha256(digest)), 0, false);
        let act = AuditContext { at, ..act(&shop.env) };
        // A thief can write with any timestamp.
        shop.node.handles.store.meta().set_back(at).await.unwrap();
        let said = shop.node.handles.store.meta().write_trust_record(
            topic,
            Some(protocol::record::ValueLayout::to_bytes(&value)),
            Timestamp(0),
            act,
            None,
        );
        let id = said.await.unwrap();
        let there = first.node.handles.store.meta();
        eventually("its word", async || !there.held_records(vec![id]).unwrap().is_empty()).await;
        // The record is processed a moment after it is stored.
        eventually("its place", async || {
            let picture = first.node.handles.site.member().unwrap().picture().await.unwrap();
            there.kept(picture.place, 1).unwrap().0.is_empty()
        })
        .await;
        there.held_records(vec![id]).unwrap().remove(0)
    };
    let (honest, mut quiet) = (tags(b"the shop's", born).await, None);
    // Until then it can't distinguish records that were merely late.
    eventually("agreement", async || {
        first.node.handles.site.member().unwrap().picture().await.unwrap().agreed.is_some()
    })
    .await;
    first.node.handles.site.mark_arrival(&mut quiet).await.unwrap();
    calendar.turn(10);
    let stolen = Timestamp(first.env.clock.now().0 - 5 * DAY);
    first.node.handles.site.mark_arrival(&mut quiet).await.unwrap();
    let dated_back = tags(b"the thief's", Timestamp(born.0 - DAY)).await;
    first.node.handles.site.mark_arrival(&mut quiet).await.unwrap();
    assert!(dated_back.record.time() < honest.record.time());
    first
        .node
        .handles
        .site
        .end("shop", SiteEndReason::Compromised { since: Some(stolen) }, None, act(&first.env))
        .await
        .unwrap();
    let trust = first.node.handles.store.meta().trust();
    assert_eq!(trust.evaluate(&honest.record, None, None), Ok(()));
    assert!(matches!(trust.evaluate(&dated_back.record, None, None), Err(VoidReason::NotEndorsed(_))));
    shop.stop().await;
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_suspension_that_claims_to_have_seen_nothing_shuts_no_site_out() {
    let calendar = Calendar::new();
    let first = Running::start(&calendar, None).await;
    let hub = Running::start(&calendar, Some(first.invite("hub", true).await)).await;
    let shop = Running::start(&calendar, Some(first.invite("shop", false).await)).await;
    let request = first.node.handles.site.request(RootAct::Authority, "hub", act(&first.env)).await.unwrap();
    let root = identity_files(&first.config, &first.env).root().unwrap().unwrap();
    hub.sees("shop").await;
    hub.node.handles.site.receive_root(request.sign(&root, &*first.env.entropy).unwrap()).await.unwrap();
    let (there, here) = (hub.node.handles.store.meta(), first.node.handles.store.meta());
    let scope = protocol::record::ScopeId::trust(here.trust().mesh());
    let receipts = Topic { scope, kind: RecordKind::RECEIPT, key: RecordKey::hash(&hub.key().0) };
    eventually("the hub's receipt", async || !here.heads(&receipts).unwrap().is_empty()).await;
    let lie = protocol::trust::Suspension { node: first.key(), lifted: false, last: Vec::new() };
    let topic = Topic { scope, kind: RecordKind::SUSPENSION, key: RecordKey::hash(&first.key().0) };
    there.write_trust_record(topic, Some(canonical::encode(&lie)), Timestamp(0), act(&hub.env), None).await.unwrap();
    eventually("the suspension", async || !first.node.handles.site.may_issue()).await;
    assert_eq!(here.trust().lasting(&shop.key()), Some(shop.grant()));
    shop.stop().await;
    hub.stop().await;
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_site_acts_on_a_grant_that_it_takes_up_without_a_further_record() {
    let calendar = Calendar::new();
    let first = Running::start(&calendar, None).await;
    let hub = Running::start(&calendar, Some(first.invite("hub", true).await)).await;
    let (there, here) = (hub.node.handles.store.meta(), first.node.handles.store.meta());
    let invited = there.membership();
    let request = first.node.handles.site.request(RootAct::Authority, "hub", act(&first.env)).await.unwrap();
    let root = identity_files(&first.config, &first.env).root().unwrap().unwrap();
    first.node.handles.site.receive_root(request.sign(&root, &*first.env.entropy).unwrap()).await.unwrap();
    let scope = protocol::record::ScopeId::trust(here.trust().mesh());
    let receipts = Topic { scope, kind: RecordKind::RECEIPT, key: RecordKey::hash(&hub.key().0) };
    eventually("the hub's receipt", async || !here.heads(&receipts).unwrap().is_empty()).await;
    first.stop().await;
    // No record comes any more, so only the change of the grant can wake the workers.
    let (promoted, commits) = (hub.grant(), there.commits());
    there.adopt((*invited).clone());
    assert!(commits.has_changed().unwrap());
    eventually("the better grant", async || hub.grant() == promoted).await;
    hub.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_may_say_what_of_whom() {
    let calendar = Calendar::new();
    let first = Running::start(&calendar, None).await;
    let founder = first.node.handles.site.name();
    let hub = Running::start(&calendar, Some(first.invite("hub", true).await)).await;
    hub.sees(&founder).await;
    let act = || act(&hub.env);
    // The hub is below the first site, and has no authority over it.
    let ended = hub.node.handles.site.end(&founder, SiteEndReason::Retired, None, act()).await;
    assert!(matches!(ended, Err(MeshError::NotBelow(_))), "{ended:?}");
    assert!(matches!(hub.node.handles.site.suspend(&founder, act()).await, Err(MeshError::NotSuspended(_))));
    // The root makes it a sibling of the first site.
    let request = first.node.handles.site.request(RootAct::Authority, "hub", act()).await.unwrap();
    let root = identity_files(&first.config, &first.env).root().unwrap().unwrap();
    let signed = request.sign(&root, &*first.env.entropy).unwrap();
    hub.node.handles.site.receive_root(signed).await.unwrap();
    assert_eq!(hub.node.handles.store.meta().membership().chain.len(), 1, "it writes by the root's grant at once");
    assert!(!hub.node.handles.store.meta().membership().is_founder());
    // Now each may suspend the other, and both stay suspended until the root decides. A suspended authority may still
    // suspend the other and ask the root about it; otherwise a thief who acts first could never be stopped.
    hub.node.handles.site.suspend(&founder, act()).await.unwrap();
    eventually("the suspension", async || !first.node.handles.site.may_issue()).await;
    let refused = first.node.handles.site.end("hub", SiteEndReason::Retired, None, act()).await;
    assert!(matches!(refused, Err(MeshError::Suspended)), "{refused:?}");
    first.node.handles.site.suspend("hub", act()).await.unwrap();
    first.node.handles.site.request(RootAct::Revoke { since: Some(Timestamp(0)) }, "hub", act()).await.unwrap();
    let request = hub.node.handles.site.request(RootAct::Reinstate, &founder, act()).await.unwrap();
    let signed = request.sign(&root, &*first.env.entropy).unwrap();
    hub.node.handles.site.receive_root(signed).await.unwrap();
    eventually("the root's word", async || first.node.handles.site.may_issue()).await;
    hub.stop().await;
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_site_that_becomes_an_authority_takes_others_in_without_a_restart() {
    let calendar = Calendar::new();
    let first = Running::start(&calendar, None).await;
    let shop = Running::start(&calendar, Some(first.invite("shop", false).await)).await;
    shop.sees(&first.node.handles.site.name()).await;
    let request = first.node.handles.site.request(RootAct::Authority, "shop", act(&first.env)).await.unwrap();
    let root = identity_files(&first.config, &first.env).root().unwrap().unwrap();
    shop.node.handles.site.receive_root(request.sign(&root, &*first.env.entropy).unwrap()).await.unwrap();
    assert!(shop.node.handles.site.may_issue());
    let token = shop.invite("kiosk", false).await;
    let ((dir, config), env) = (place(), env(&calendar));
    // It accepts new sites a moment after its rights have changed.
    eventually("the kiosk is taken in", async || sites::take_up(&config, &env, &token, &mut |_| {}).await.is_ok())
        .await;
    let kiosk = Running::open(dir, config, env).await;
    kiosk.sees("shop").await;
    kiosk.stop().await;
    shop.stop().await;
    first.stop().await;
}
