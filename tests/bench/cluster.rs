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
use crate::generator::{Load, wrk};
use crate::load::{Sample, now};
use crate::plan::{Plan, Row};
use crate::pull::{MANIFEST_CLIENTS, SMALL_BLOBS, SMALL_CLIENTS, fill_manifests, tag};
use crate::push::fill;
use crate::report::{Bar, Report, Unit};
use crate::server::Contestant::{Follower, Portolan};
use crate::server::{Ground, Server};

const APP: &str = "library/app";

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
    let blobs = Source::new(23, plan.small).blobs(SMALL_BLOBS);
    let image = Image::over(blobs[..4].to_vec());
    let tags: Vec<String> = (0..plan.manifests / 10).map(tag).collect();
    field.prepare(|server| {
        fill(server, &blobs)?;
        fill(server, &image.blobs)?;
        fill_manifests(server, tags.len())?;
        let mut client = Client::connect(server)?;
        client.push_manifest(&image.manifest, "image", &[])?;
        blobs.iter().try_for_each(|blob| client.pull_blob(blob, None).map(drop))?;
        tags.iter().try_for_each(|tag| client.pull_manifest(tag).map(drop))
    });
    let blobs: Vec<_> = blobs.iter().map(|blob| leader.blob_target(&blob.digest)).collect();
    let by_digest = vec![leader.manifest_target(&image.digest().to_string())];
    let by_tag: Vec<_> = tags.iter().map(|tag| leader.manifest_target(tag)).collect();
    for (name, paths, body, connections, bar) in [
        ("blob by digest", &blobs, plan.small, SMALL_CLIENTS, 0.95),
        ("manifest by digest", &by_digest, image.manifest.len(), MANIFEST_CLIENTS, 0.95),
        ("manifest by tag", &by_tag, image.manifest.len(), MANIFEST_CLIENTS, 0.7),
        ("manifest by tag", &by_tag, image.manifest.len(), SMALL_CLIENTS, 0.7),
    ] {
        let what = format!("GET {name} at a follower, {connections} connections");
        if !plan.wants_case(&what) {
            continue;
        }
        let load = Load { paths, connections, time: plan.seconds / 2, body };
        let series = field.rounds(plan.rounds, |_| true, |_, server| wrk(server, &load));
        let rate = ratio(&series, Follower, Portolan, Sample::per_second);
        report.bar(&what, "rate / a lone node", Bar::AtLeast(bar), " ×", rate);
        report.figures(&what, Unit::Requests, &series);
    }
    field.remove().and(leader.remove())
}

fn failover(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    let mut site = Cluster::with(3, |_, setup| setup.program = Some(ground.portolan.clone()));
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
