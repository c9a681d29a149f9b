//! The routes behind the console's Home and its grid of releases, at an authority with the reports of a large fleet.

use std::error::Error;
use std::net::Ipv4Addr;
use std::{fs, io};

use mesh::link::{CloseCode, Lane, Link};
use serde_json::{Value, json};
use site::invitation::InvitationToken;
use tests::node::{Setup, TestNode};
use tests::{port, push};

use crate::contest::Spread;
use crate::load::now;
use crate::membership::Member;
use crate::plan::{Plan, Row};
use crate::report::{Bar, Report};
use crate::server::Ground;

const ROUTES: [&str; 5] =
    ["problems", "site-list", "rollouts?limit=20", "critical-images-in-use", "node/series?range=hour&fleet=true"];

async fn call(link: &Link, head: &str, request: &Value) -> Result<Value, Box<dyn Error>> {
    let (mut send, mut recv) = link.open(head.as_bytes()).await?;
    recv.allow(1 << 17);
    if head == "report/1" {
        recv.next_within(1).await?;
    }
    send.send(request.to_string().into_bytes().into()).await?;
    send.finish().await?;
    Ok(serde_json::from_slice(&recv.next_within(1 << 16).await?.ok_or("no reply")?)?)
}

pub(crate) fn run(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    plan.announce(Row::Dashboard);
    measure(ground, plan, report).map_err(|why| io::Error::other(why.to_string()))
}

fn measure(ground: &Ground, plan: &Plan, report: &mut Report) -> Result<(), Box<dyn Error>> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let config = format!("[mesh]\nlisten = \"127.0.0.1:{}\"\n", port::free());
    let node = TestNode::with(Setup { program: Some(ground.portolan.clone()), config, ..Setup::default() });
    let run = |command: &str| {
        let outcome = node.cli(&Vec::from_iter(command.split(' ').chain(["-o", "json"])));
        serde_json::from_str::<Value>(&outcome.stdout()).map_err(|_| format!("{command}: {outcome:?}"))
    };
    let (list, mut members, mut images) = (ground.dir.join("sites.csv"), Vec::new(), Vec::new());
    while members.len() < if plan.quick { 200 } else { 5000 } {
        let rows = (members.len()..).take(100).map(|number| format!("store-{number},region-{}\n", number % 8));
        fs::write(&list, format!("site,region\n{}", String::from_iter(rows)))?;
        let invited = run(&format!("mesh invite --from {}", list.display()))?.to_string();
        for token in invited.split('"').filter(|word| word.starts_with("portolan-join")) {
            // Handshakes from one address are limited.
            let address = Ipv4Addr::from_bits(0x7f01_0001 + members.len() as u32);
            members.push((runtime.block_on(Member::join_from(token, address))?, token.parse::<InvitationToken>()?));
        }
    }
    run("replication policy create all")?;
    let policy = run("replication policy show all")?["id"].as_u64().ok_or("the policy has no id")?;
    for number in 0..20 {
        let repository = format!("library/app-{}", number % 5);
        images.push(push::image(&node.admin(), &repository, &format!("v{number}"), &number.to_string()).digest);
    }
    eprintln!("{} sites have joined", members.len());
    let mut progress = Value::Null;
    for (member, place) in &members {
        runtime.block_on(async {
            let endpoint = member.endpoint()?;
            let link = endpoint.dial(place.inviter, &place.addresses, Lane::Blob).await?.link;
            // Each site reports the authority's own progress, which is complete.
            while progress["basis"].is_null() || progress["figures"]["held"] != images.len() {
                progress = call(&link, "placement/1", &json!({ "policies": [[[null, policy], 0]] })).await?;
            }
            let sets = json!({ "total": 5, "pullable": 5, "fetching": 0, "stale": false });
            let request = json!({
                "node": { "version": "0.6.0", "sets": sets, "health": { "disk_used": 1, "disk_total": 9 } },
                "counters": { "uptime": { "secs": 0, "nanos": 0 }, "values": [] },
                "policy_hashes": [1],
                "policies": [[1, [null, policy], progress]],
                "section_hashes": [2],
                "sections": [[2, { "InUse": [null, images[15..]] }]],
            });
            let lacking = call(&link, "report/1", &request).await?;
            link.close(CloseCode::DONE);
            if lacking == json!([]) { Ok(()) } else { Err::<_, Box<dyn Error>>(format!("{request}: {lacking}").into()) }
        })?;
    }
    eprintln!("their reports are stored in {}", node.data().display());
    let web = node.admin();
    let get = |route: &str| web.get(&format!("/api/v2.0/mesh/{route}")).expect(200);
    let stored = get("rollouts").json()["rollouts"][0]["stored"].as_u64().unwrap_or_default();
    if stored < members.len() as u64 {
        return Err(format!("the newest image counts as stored at only {stored} sites").into());
    }
    for route in ROUTES {
        let seconds = Vec::from_iter((0..plan.rounds).map(|_| {
            let began = now();
            get(route);
            began.elapsed().as_secs_f64()
        }));
        let sites = format!("{} reports", members.len());
        report.bar(&format!("GET /mesh/{route}"), &sites, Bar::AtMost(1.0), " s", Spread::of(seconds.into_iter()));
    }
    Ok(())
}
