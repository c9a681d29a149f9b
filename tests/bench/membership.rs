//! The cost of a fleet's size and age. Two authorities and the measured shops are real nodes. The other sites only join
//! and renew, over QUIC from this process.

use std::error::Error;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use base::os::{RealClock, RealEntropy};
use mesh::certificate::ExpectedPeer;
use mesh::endpoint::{Endpoint, EndpointConfig};
use mesh::hello::{Admission, HandshakeResult};
use mesh::join;
use mesh::link::{CloseCode, Lane, Link};
use mesh::ports::PortFuture;
use protocol::canonical;
use protocol::identity::{NodeKey, NodeSecret};
use protocol::record::{MeshId, RecordId, StoredRecord};
use serde_json::Value;
use site::invitation::InvitationToken;
use tests::fleet::Site;
use tests::net::{Network, Shape, Way};
use tests::node::{Setup, TestNode};
use tests::wait;

use crate::contest::Spread;
use crate::load::now;
use crate::plan::{Plan, Row};
use crate::process;
use crate::report::{Bar, Report};
use crate::server::Ground;

const BATCH: usize = 100;
const TIMEOUT: Duration = Duration::from_secs(600);
/// The changes over which a shop's CPU is averaged, and the time that it gets for each.
const CHANGES: (u32, Duration) = (10, Duration::from_millis(1500));

/// A site that has joined, and does not run.
#[derive(Clone, Debug)]
pub(crate) struct Member {
    address: Ipv4Addr,
    secret: NodeSecret,
    root: NodeKey,
    chain: Vec<StoredRecord>,
}

impl Admission for Member {
    fn mesh(&self) -> MeshId {
        MeshId::of(&self.root)
    }

    fn chain(&self) -> Vec<StoredRecord> {
        self.chain.clone()
    }

    fn evaluate(&self, _: NodeKey, _: Vec<StoredRecord>) -> PortFuture<'_, HandshakeResult> {
        Box::pin(async { Ok(HandshakeResult::Full(RecordId::NONE)) })
    }
}

impl Member {
    pub(crate) fn endpoint(&self) -> Result<Endpoint, Box<dyn Error>> {
        let (config, clock) = (EndpointConfig::new((self.address, 0).into()), Arc::new(RealClock::new()));
        Ok(Endpoint::open(config, &self.secret, Arc::new(self.clone()), clock, &RealEntropy)?)
    }

    async fn join(token: &str) -> Result<Self, Box<dyn Error>> {
        Self::join_from(token, Ipv4Addr::UNSPECIFIED).await
    }

    pub(crate) async fn join_from(token: &str, address: Ipv4Addr) -> Result<Self, Box<dyn Error>> {
        let (secret, token) =
            (NodeSecret::from_seed(blake3::hash(token.as_bytes()).into()), token.parse::<InvitationToken>()?);
        let mut member = Self { address, secret, root: token.root, chain: Vec::new() };
        // A real node repeats its dial too.
        let mut attempts = 1..30;
        let (_endpoint, link) = loop {
            let endpoint = member.endpoint()?;
            match endpoint.dial_to_join(ExpectedPeer::Node(token.inviter), &token.addresses).await {
                Err(why) if attempts.next().is_some() => {
                    eprintln!("a dial is repeated: {why}");
                    protocol::io::Clock::sleep(&RealClock::new(), Duration::from_secs(1)).await;
                }
                link => break (endpoint, link?),
            }
        };
        member.chain = join::ask(&link, token.secret, token.root, member.secret.key(), None).await?.0;
        link.close(CloseCode::DONE);
        Ok(member)
    }

    /// Asks for its renewal as a hub does, and checks that it got one.
    async fn renew(&mut self, link: &Link) -> Result<(), Box<dyn Error>> {
        let ids = |member: &Self| Vec::from_iter(member.chain.iter().map(|held| held.record.id()));
        let (before, (mut send, mut recv)) = (ids(self), link.open(b"renew-for/1").await?);
        recv.allow(join::MAX_ANSWER as u64);
        send.send(canonical::encode(&(self.secret.key(), before[before.len() - 1].0)).into()).await?;
        send.finish().await?;
        let reply: Option<join::Admission> =
            canonical::decode(&recv.next_within(join::MAX_ANSWER).await?.ok_or("no reply")?)?;
        self.chain = join::believe(reply.ok_or("a renewal was refused")?, self.root, self.secret.key())?;
        if ids(self) == before { Err("a site was not renewed".into()) } else { Ok(()) }
    }
}

fn token(invitation: &Value) -> &str {
    invitation["token"].as_str().unwrap_or_default()
}

fn sync(one: &Site, other: &Site) {
    let records = |site: &Site| site.run("mesh status")["fingerprint"].take();
    wait::until("the same records", TIMEOUT, || (records(one) == records(other)).then_some(()));
}

fn cpu_ms(site: &Site) -> f64 {
    process::cpu(&[site.node.id()]).as_secs_f64() * 1000.0
}

/// The CPU that a shop spends on each of some changes, without what it spends in the same time at rest.
fn cost_at(shop: &Site, mut change: impl FnMut(u32)) -> f64 {
    let (began, before) = (now(), cpu_ms(shop));
    for number in 0..CHANGES.0 {
        change(number);
        std::thread::sleep(CHANGES.1);
    }
    let after = cpu_ms(shop);
    std::thread::sleep(began.elapsed());
    (after - before - (cpu_ms(shop) - after)) / f64::from(CHANGES.0)
}

pub(crate) fn run(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    plan.announce(Row::Membership);
    if !tests::net::is_possible() {
        report.note("Not measured: network namespaces need root.".into());
        return Ok(());
    }
    let network = Network::new(1);
    let clients = network.backbone_host();
    clients.space().inside(|| measure(&network, ground, plan, report).map_err(|why| io::Error::other(why.to_string())))
}

fn measure(network: &Network, ground: &Ground, plan: &Plan, report: &mut Report) -> Result<(), Box<dyn Error>> {
    let (sites, terms) = if plan.quick { (2 * BATCH, 2) } else { (5000, 9) };
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let start = |name: &str, invitation: Option<Value>, skew| {
        let is_shop = name.starts_with("shop");
        let host = if is_shop { network.host_behind_nat(Shape::delayed(2)) } else { network.backbone_host() };
        let (program, space) = (Some(ground.portolan.clone()), Some(host.space().clone()));
        let mut setup = Setup { program, space, skew, ..Setup::default() };
        setup.set("PORTOLAN__MESH__LISTEN", &format!("{}:7420", host.own_address()));
        invitation.iter().for_each(|it| setup.set("PORTOLAN__MESH__JOIN", token(it)));
        let mut node = TestNode::with(setup);
        node.setup_mut().unset("PORTOLAN__MESH__JOIN");
        Site { name: name.into(), node, disk: None, host }
    };
    let new_shop = |name: &str, by: &Site, skew| {
        let shop = start(name, Some(by.run(&format!("mesh invite {name} --label metered=true"))), skew);
        // Polling the shop would count towards its memory.
        let received = || shop.host.link().counts(Way::Down).bytes as f64;
        wait::until("a quiet line", TIMEOUT, || {
            let before = received();
            std::thread::sleep(Duration::from_secs(10));
            (received() - before < 2000.0).then_some(())
        });
        let memory = process::anonymous(&[shop.node.id()]) as f64 / f64::from(1 << 20);
        sync(&shop, by);
        (received(), memory, shop)
    };
    let mut bar = |what: String, most, unit, figure: f64| {
        eprintln!("{what}: {figure:.2}{unit}");
        report.bar(&what, &format!("{sites} sites"), Bar::AtMost(most), unit, Spread::of(std::iter::once(figure)));
    };

    let mut first = start("first", None, 0);
    first.run("mesh rename first");
    first.run("replication policy create all --project library --to tier!=test");
    let mut second = start("second", Some(first.run("mesh invite second --authority")), 0);
    let (list, mut members, mut joins) = (ground.dir.join("sites.csv"), Vec::new(), Vec::new());
    let mut first_token = None;
    while members.len() < sites {
        let rows = (members.len()..).take(BATCH).map(|number| format!("store-{number},store,region-{}\n", number % 8));
        fs::write(&list, format!("site,tier,region\n{}", String::from_iter(rows)))?;
        let (before, invited) =
            (cpu_ms(&first), first.run(&format!("mesh invite --from {}", list.display())).to_string());
        for token in invited.split('"').filter(|word| word.starts_with("portolan-join")) {
            first_token.get_or_insert_with(|| token.to_owned());
            members.push(runtime.block_on(Member::join(token))?);
        }
        joins.push((cpu_ms(&first) - before) / BATCH as f64);
    }
    // A site that lost the response retries, long after its invitation was evicted.
    let grant = |member: &Member| member.chain.last().map(|held| held.record.id());
    if grant(&runtime.block_on(Member::join(&first_token.unwrap_or_default()))?) != grant(&members[0]) {
        return Err("a repeated join got another grant".into());
    }
    let (early, late) = (joins[0], joins[joins.len() - 1]);
    bar(
        format!("an authority's CPU for a join, last hundred ({late:.1} ms) to first ({early:.1} ms)"),
        2.0,
        " ×",
        late / early,
    );

    let (first_day, memory, shop) = new_shop("shop-1", &first, 0);
    bar("a new shop's anonymous memory".into(), 48.0, " MiB", memory);
    let mut joined = Vec::new();
    let join =
        |number| joined.push(runtime.block_on(Member::join(token(&first.run(&format!("mesh invite van-{number}"))))));
    bar("a shop's CPU for another's grant".into(), 20.0, " ms", cost_at(&shop, join));
    joined.into_iter().try_for_each(|member| member.map(drop))?;
    let remove = |number| drop(first.run(&format!("mesh remove van-{number} --force")));
    bar("a shop's CPU for another's removal".into(), 20.0, " ms", cost_at(&shop, remove));
    [&shop, &second].into_iter().for_each(|site| sync(&first, site));
    drop(shop);

    first.node.kill9();
    let by_root = format!("--root-key {}", first.node.data().join("identity/root.key").display());
    second.run(&format!("mesh root request remove first {by_root}"));
    let place: InvitationToken = token(&second.run("mesh invite nobody")).parse()?;
    // Cuts wait for running time, which the calendar does not move.
    second.node.setup_mut().set("PORTOLAN__GC__HISTORY", "10s");
    let records = |site: &Site| site.run("mesh status")["records"].as_u64().unwrap_or_default();
    let unrenewed = records(&second);
    for term in 1..=terms {
        second.node.stop();
        second.node.setup_mut().skew = term * 121 * 86_400;
        second.node.restart();
        second.run("job run confirm-clock --wait");
        second.run(&format!("mesh root request authority second {by_root}"));
        let began = now();
        runtime.block_on(async {
            let endpoint = members[0].endpoint()?;
            let link = endpoint.dial(place.inviter, &place.addresses, Lane::Blob).await?.link;
            for member in &mut members {
                member.renew(&link).await?;
            }
            Ok::<_, Box<dyn Error>>(())
        })?;
        eprintln!("term {term}: {sites} renewals in {:.0?}", began.elapsed());
    }
    // One renewal of each site stays. The authority may need minutes to cut the others.
    wait::within(TIMEOUT, || {
        std::thread::sleep(Duration::from_secs(15));
        let added = records(&second).saturating_sub(unrenewed);
        eprintln!("{added} records more than before the renewals");
        (added <= (sites + sites / 20 + BATCH) as u64).then_some(())
    });
    let (later, memory, _) = new_shop("shop-2", &second, terms * 121 * 86_400);
    let (what, [then, before]) =
        (format!("after {terms} renewals of each site"), [later, first_day].map(|bytes| bytes / 1e6));
    bar(
        format!("a new shop's download {what} ({then:.2} MB) to the first day's ({before:.2} MB)"),
        2.0,
        " ×",
        later / first_day,
    );
    bar(format!("a new shop's anonymous memory {what}"), 48.0, " MiB", memory);
    Ok(())
}
