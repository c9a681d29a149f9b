//! The rows of a site of several nodes: warm pulls at a follower, and the time after the leader is killed.

use std::time::Duration;
use std::{fs, io};

use tests::engines::{Cluster, Database, ObjectStore};
use tests::image::digest_of;
use tests::net::Space;
use tests::{push, wait};

use crate::bucket::{variant, with_store};
use crate::client::Client;
use crate::contest::{Field, Spread, ratio};
use crate::data::{Image, Source};
use crate::load::{Sample, now};
use crate::plan::{Plan, Row};
use crate::pull::{MANIFEST_CLIENTS, SMALL_BLOBS, SMALL_CLIENTS, ends_in, fill_manifests, repeat_until, tag};
use crate::push::fill;
use crate::report::{Bar, Report, Unit};
use crate::server::Contestant::{Follower, Portolan};
use crate::server::{Ground, Server};

const APP: &str = "library/app";

type Pull<'a> = &'a (dyn Fn(&mut Client<'_>, usize) -> io::Result<u64> + Sync);

/// Measures the rows that the plan wants.
pub(crate) fn run(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    with_store(ground, plan, Row::Follower, |space, store| warm_pulls(ground, plan, space, store, report))?;
    if plan.wants(Row::Failover) {
        plan.announce(Row::Failover);
        failover(ground, plan, report)?;
    }
    Ok(())
}

fn warm_pulls(ground: &Ground, plan: &Plan, space: &Space, store: &ObjectStore, report: &mut Report) -> io::Result<()> {
    let (database, key) = (Database::start(space), ground.dir.join("site.key"));
    fs::write(&key, "5e".repeat(32))?;
    let variant = variant(
        store,
        &[
            ("PORTOLAN__CLUSTER__DATABASE", &database.url_at(database.port())),
            ("PORTOLAN__CLUSTER__LISTEN", "127.0.0.1:0"),
            ("PORTOLAN__STORAGE__KEY", &key.to_string_lossy()),
        ],
    );
    let leader = Server::start_as(ground, "site", Portolan, &variant)?;
    let mut field = Field::start(ground, "lone", &[Portolan]);
    field.add(Server::start_as(ground, "site", Follower, &variant)?);
    let image = Image::over(Source::new(23, plan.small).blobs(SMALL_BLOBS));
    let tags: Vec<String> = (0..plan.manifests / 10).map(tag).collect();
    let digest = image.digest().to_string();
    field.prepare(|server| {
        fill(server, &image.blobs)?;
        Client::connect(server)?.push_manifest(&image.manifest, "image", &[])?;
        fill_manifests(server, tags.len())
    });
    let by_tag: Pull<'_> = &|client, number| client.pull_manifest(&tags[number % tags.len()]);
    let rows: [(&str, usize, f64, Pull<'_>); 4] = [
        ("blob by digest", SMALL_CLIENTS, 0.95, &|client, number| {
            client.pull_blob(&image.blobs[number % SMALL_BLOBS], None)
        }),
        ("manifest by digest", MANIFEST_CLIENTS, 0.95, &|client, _| client.pull_manifest(&digest)),
        ("manifest by tag", MANIFEST_CLIENTS, 0.7, by_tag),
        ("manifest by tag", SMALL_CLIENTS, 0.7, by_tag),
    ];
    for (name, clients, bar, pull) in rows {
        field.prepare(|server| {
            let mut client = Client::connect(server)?;
            (0..tags.len().max(SMALL_BLOBS)).try_for_each(|number| pull(&mut client, number).map(drop))
        });
        let series = field.rounds(
            plan.rounds,
            |_| true,
            |_, server| repeat_until(server, clients, &ends_in(plan.seconds / 2), pull),
        );
        let what = format!("GET {name} at a follower, {clients} connections");
        report.bar(
            &what,
            "rate / a lone node",
            Bar::AtLeast(bar),
            " ×",
            ratio(&series, Follower, Portolan, Sample::per_second),
        );
        report.figures(&what, Unit::Requests, &series);
    }
    field.remove().and(leader.remove())
}

fn failover(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    let site = Cluster::with(3, |_, setup| setup.program = Some(ground.portolan.clone()));
    let mut site = site.ok_or_else(|| io::Error::other("this row needs root and tests/setup"))?;
    let (mut pauses, mut pulls, mut failed, mut slowest) = (Vec::new(), 0, 0, Duration::ZERO);
    for round in 0..plan.rounds {
        let (leader, balancer) = (site.leader(), site.admin());
        let image = push::image(&balancer, APP, "1", &round.to_string());
        let paths = [format!("/v2/{APP}/manifests/1"), format!("/v2/{APP}/blobs/{}", digest_of(&image.layers[0]))];
        let others = [1, 2].map(|step| site.nodes[(leader + step) % 3].web());
        let killed = now();
        site.nodes[leader].kill9();
        std::thread::scope(|scope| {
            let pushing = scope.spawn(|| {
                let push =
                    || (push::manifest(&balancer, APP, "2", &image.manifest).status == 201).then(|| killed.elapsed());
                pauses.push(wait::until("a push", Duration::from_secs(60), push).as_secs_f64());
            });
            while !pushing.is_finished() {
                let start = now();
                let answer = others[pulls % 2].try_send("GET", &paths[pulls / 2 % 2], &[], &[]);
                failed += u32::from(answer.is_none_or(|answer| answer.status != 200));
                (pulls, slowest) = (pulls + 1, slowest.max(start.elapsed()));
                std::thread::sleep(Duration::from_millis(2));
            }
        });
        site.nodes[leader].restart();
    }
    let what = "the leader of three nodes is killed";
    report.bar(what, "time without pushes", Bar::AtMost(10.0), " s", Spread::of(pauses.into_iter()));
    report.bar(what, "failed pulls at the others", Bar::AtMost(0.0), "", Spread::of([f64::from(failed)].into_iter()));
    report.note(format!("{what}: {pulls} pulls meanwhile, the slowest in {slowest:.0?}"));
    Ok(())
}
