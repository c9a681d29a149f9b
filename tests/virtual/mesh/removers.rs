//! The automatic removers: each spares what [`Remover::respects`] says, and takes the rest.

use std::sync::{Arc, Mutex};

use serde_json::json;
use storage::keep::{KeepReason, Remover};
use tests::image::digest_of;
use tests::mesh::outage::deployments::deploy;
use tests::mesh::outage::in_use::{OWN, put, report_of};
use tests::mesh::outage::{Sites, image, pull_as};
use tests::mesh::prune::{run, stores};
use tests::mesh::retention::{self, hold_tags};
use tests::node::{ADMIN, PASSWORD};
use tests::push::PushedImage;
use tests::server::{Request, Server};

use super::*;

const HOUR: Duration = Duration::from_secs(3600);

fn untag(node: &TestNode, name: &str) {
    node.admin().send("DELETE", &format!("/v2/{name}/manifests/1"), &[], b"").expect(202);
}

/// Pushes an image that has only this reason to stay. `None`: the reason is shown by the tests of its feature.
fn image_with(sites: &Sites, reason: Option<KeepReason>, remover: Remover) -> Option<(String, PushedImage)> {
    let Sites { hub, shop } = sites;
    let path = reason.map_or("nothing", KeepReason::name).replace('_', "-");
    let name = format!("library/{path}");
    let pushed_at = |node: &TestNode| image(node, &name, "1", &[&path]);
    let untagged_at = |node: &TestNode| (pushed_at(node), untag(node, &name)).0;
    let report = |images: &[String]| drop(put(&shop.admin(), &path, &report_of(images)).expect(200));
    let pushed = match reason {
        None | Some(KeepReason::RecentPull) => untagged_at(hub),
        Some(KeepReason::PushedHere) => untagged_at(shop),
        Some(KeepReason::Rule) => {
            run(hub, "retention create all --project library --repository rule --untagged");
            untagged_at(hub)
        }
        Some(KeepReason::Immutable) => {
            run(hub, "immutable create all --project library --repository immutable");
            pushed_at(hub)
        }
        Some(KeepReason::Policy) => {
            run(hub, "replication policy create all --project library --repository policy --untagged --to shop");
            untagged_at(hub)
        }
        Some(KeepReason::PendingTag) => {
            hold_tags(hub, &path);
            pushed_at(hub)
        }
        Some(KeepReason::TagOverride) => {
            let pushed = pushed_at(hub);
            image(hub, &name, "latest", &["other"]);
            run(hub, &format!("tag move {name}:latest --to 1 --at shop"));
            untag(hub, &name);
            pushed
        }
        Some(KeepReason::InUse) => {
            let pushed = untagged_at(hub);
            sites.sync();
            report(&[format!("{OWN}/{path}@{}", pushed.digest)]);
            pushed
        }
        Some(KeepReason::Deployment) => {
            let pushed = untagged_at(hub);
            deploy(hub, "library/application", "1", &[(&name, &pushed.digest)]);
            run(hub, "replication policy create application --project library --repository application --to shop");
            run(hub, "rollout library/application:1 --wait");
            pushed
        }
        Some(KeepReason::Rollback) => {
            let pushed = pushed_at(hub);
            let next = image(hub, &name, "1", &["next"]);
            // Without its tag there is no rollback. The rule selects no untagged image.
            run(hub, "retention create tagged --project library --repository rollback");
            sites.sync();
            for version in [&pushed, &next].into_iter().filter(|_| remover == Remover::Prune) {
                report(&[format!("{OWN}/{path}:1 {}", version.digest)]);
            }
            pushed
        }
        // Its push is the last step before a run.
        Some(KeepReason::RunningPush) => return None,
        Some(
            KeepReason::Conflict
            | KeepReason::Pinned
            | KeepReason::Fallback
            | KeepReason::Unchecked
            | KeepReason::RecentFetch,
        ) => return None,
    };
    Some((name, pushed))
}

fn check(remover: Remover) {
    let sites = Sites::configured(&["--authority"], "blob_lease = \"10m\"\n");
    let Sites { hub, shop } = &sites;
    until_administered(shop);
    let reasons = [None].into_iter().chain(KeepReason::ALL.iter().copied().map(Some));
    let mut rows = Vec::from_iter(reasons.filter_map(|it| Some((it, image_with(&sites, it, remover)?))));
    sites.sync();
    for (_, (name, pushed)) in rows.iter().filter(|_| remover == Remover::Prune) {
        for node in [hub, shop] {
            run(node, &format!("prefetch {name}@{}", pushed.digest));
        }
    }
    virtual_fleet::skip(HOUR);
    for (_, (name, pushed)) in rows.iter().filter(|(reason, _)| *reason == Some(KeepReason::RecentPull)) {
        wait::until("the pull", SOON, || pull_as(&shop.web(), name, &pushed.digest, "amd64").ok());
    }
    if remover != Remover::Prune {
        let name = "library/running-push".to_owned();
        rows.push((Some(KeepReason::RunningPush), (name.clone(), image(hub, &name, "", &["running"]))));
    }
    let remove = || match remover {
        Remover::Retention => drop(retention::run(hub)),
        Remover::Untagged => drop(run(hub, "gc --untagged")),
        Remover::Prune => drop(run(shop, "job run prune --set unused_for=30m --wait")),
        // These need a small disk, a cache or uploads, and have tests of their own.
        Remover::Pressure | Remover::Eviction | Remover::Quota => panic!("{remover:?} does not run here"),
    };
    match remover {
        Remover::Prune => drop(run(hub, "replication policy create lean --to shop --tag none --prune-copies")),
        Remover::Retention | Remover::Untagged | Remover::Pressure | Remover::Eviction | Remover::Quota => {
            drop(run(hub, "retention create none --project library --tag none"))
        }
    }
    let stays = |(name, pushed): &(String, PushedImage)| match remover {
        Remover::Prune => stores(shop, &pushed.layers[0]),
        Remover::Retention | Remover::Untagged | Remover::Pressure | Remover::Eviction | Remover::Quota => {
            hub.cli(&["artifact", "show", &format!("{name}@{}", pushed.digest)]).succeeded()
        }
    };
    sites.sync();
    wait::until("the removal of the image without a reason", SOON, || {
        remove();
        (!stays(&rows[0].1)).then_some(())
    });
    remove();
    let found = Vec::from_iter(rows.iter().map(|(reason, image)| (*reason, stays(image))));
    let expected = rows.iter().map(|(reason, _)| (*reason, reason.is_some_and(|it| remover.respects(it))));
    assert_eq!(found, Vec::from_iter(expected));
}

#[virtual_fleet::test]
fn retention_respects_its_reasons() {
    check(Remover::Retention);
}

#[virtual_fleet::test]
fn deletion_of_untagged_images_respects_its_reasons() {
    check(Remover::Untagged);
}

#[virtual_fleet::test]
fn pruning_respects_its_reasons() {
    check(Remover::Prune);
}

#[virtual_fleet::test]
fn untagged_images_wait_for_a_silent_site_and_the_command_says_so() {
    let mut sites = Sites::with(&[]);
    run(&sites.hub, "project edit library --set tag_fallback=false");
    for seed in ["oldest", "previous", "current"] {
        image(&sites.hub, "library/app", "latest", &[seed]);
    }
    sites.sync();
    sites.shop.stop();
    let counts = |report: Value| ["untagged", "untagged_kept", "untagged_undecided"].map(|it| report[it].clone());
    assert_eq!(counts(run(&sites.hub, "gc --untagged")), [0, 1, 1]);
    let text = sites.hub.cli(&["gc", "--untagged", "--dry-run"]).expect_success().stdout();
    assert!(text.contains("does not answer") && text.contains("retention_without_sites"), "{text}");
    run(&sites.hub, "project edit library --set retention_without_sites=shop");
    assert_eq!(counts(run(&sites.hub, "gc --untagged")), [1, 1, 0]);
}

#[virtual_fleet::test]
fn reading_a_manifest_back_during_its_push_is_no_pull() {
    let node = TestNode::with(setup(None));
    for (actions, is_pull) in [("pull,push", false), ("pull", true)] {
        let pushed = push::image(&node.admin(), "library/chart", "1", actions);
        let scope = format!("/service/token?scope=repository:library/chart:{actions}");
        let token = node.web().signed_in(ADMIN, PASSWORD).get(&scope).expect(200).json();
        let bearer = format!("Bearer {}", token["token"].as_str().unwrap());
        let path = format!("/v2/library/chart/manifests/{}", pushed.digest);
        node.web().send("GET", &path, &[("Authorization", &bearer)], b"").expect(200);
        untag(&node, "library/chart");
        assert_eq!(run(&node, "gc --untagged")["untagged_kept"], u64::from(is_pull), "{actions}");
    }
}

#[virtual_fleet::test]
fn a_quota_refuses_the_upload_that_crosses_it_and_evicts_only_abandoned_ones() {
    const MIB: usize = 1 << 20;
    let node = TestNode::with(setup(None));
    let web = node.admin();
    run(&node, "project create app --quota 4MiB");
    let upload = |name: &str, bytes: &[u8]| {
        let to = push::with_query(&push::begin(&web, name), &format!("digest={}", digest_of(bytes)));
        web.send("PUT", &to, &[("Content-Type", "application/octet-stream")], bytes)
    };
    let small = vec![0; MIB / 2];
    push::blob(&web, "app/small", b"{}");
    push::blob(&web, "app/small", &small);
    let large = [1, 2, 3, 4, 5].map(|byte| vec![byte; MIB]);
    let answers = large.each_ref().map(|layer| upload("app/large", layer));
    assert_eq!(answers.each_ref().map(|answer| answer.status), [201, 201, 201, 403, 403]);
    let refusal = answers[3].text();
    assert!(refusal.contains("quota") && refusal.contains("unfinished pushes take 3.5 MiB more"), "{refusal}");
    let manifest = push::image_manifest(b"{}", &[&small]).to_string();
    push::manifest(&web, "app/small", "1", manifest.as_bytes()).expect(201);
    // A layer that the project has already takes no room.
    upload("app/other", &small).expect(201);

    virtual_fleet::skip(HOUR);
    upload("app/large", &large[3]).expect(201);
    assert_eq!(large.iter().filter(|layer| stores(&node, layer)).count(), 3);
}

#[virtual_fleet::test]
fn only_a_404_for_the_tag_deletes_a_cached_tag() {
    // The upstream's version of the tag, and the methods by which it serves that. It serves nothing by digest.
    let state = Arc::new(Mutex::new((1, "HEAD GET")));
    let manifest = |version: u8| push::image_manifest(&[version], &[]).to_string().into_bytes();
    let shared = Arc::clone(&state);
    let upstream = Server::start(move |stream| {
        let request = Request::read(&stream)?;
        let (version, methods) = *shared.lock().unwrap();
        let body = manifest(version);
        if request.path.ends_with("/manifests/latest") && methods.contains(&request.method) {
            let headers =
                format!("Content-Type: {}\r\nDocker-Content-Digest: {}\r\n", push::MANIFEST, digest_of(&body));
            return request.respond(&stream, 200, &headers, &body);
        }
        request.respond(&stream, if request.path == "/v2/" { 200 } else { 404 }, "", b"")
    });
    let node = TestNode::with(setup(None));
    let entry = json!({
        "name": "far", "type": "docker-registry", "url": upstream.url(), "private_address": true, "public": true,
    });
    node.admin().post_json("/api/v2.0/registries", &entry).expect(201);
    run(&node, "project create cache --public --upstream far");
    for (now, served) in
        [((1, "HEAD GET"), Some(1)), ((2, "HEAD GET"), Some(2)), ((3, "HEAD"), Some(2)), ((3, ""), None)]
    {
        *state.lock().unwrap() = now;
        let answer = node.web().get("/v2/cache/team/shell/manifests/latest");
        assert_eq!((answer.status == 200).then_some(answer.body), served.map(manifest), "{now:?}");
        let why = node.cli(&["why", "pull", "cache/team/shell:latest"]).everything();
        assert_eq!(why.contains("has deleted"), served.is_none(), "{now:?}: {why}");
    }
}
