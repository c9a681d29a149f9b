//! An image of buildx that a site calls whole can be pulled there without the uplink, by Docker 29 and by `ctr`.

use tests::replay::{self, Build};

use super::*;

/// The name of a repository, whether the shop has it through the cache, and the way on which it arrives for amd64.
type Way = (&'static str, bool, fn(&Sites, &str));

const WAYS: [Way; 8] = [
    ("kept", false, keep),
    ("placed", false, place),
    ("pulled", false, |sites, name| drop(pull(&sites.shop, name).unwrap())),
    ("bundled", false, bundle),
    ("kept-cached", true, keep),
    ("placed-cached", true, place),
    ("prefetched-cached", true, |sites, name| drop(run(&sites.shop, &format!("prefetch {name}:latest")))),
    ("pulled-cached", true, |sites, name| drop(pull(&sites.shop, name).unwrap())),
];

fn keep(Sites { shop, .. }: &Sites, name: &str) {
    let image = shop.registry().reference(&format!("{name}:latest"));
    run(shop, &format!("keep {} --image {image} --platform linux/amd64 --wait 60s", name.replace('/', "-")));
}

fn place(Sites { hub, .. }: &Sites, name: &str) {
    let (project, path) = name.split_once('/').unwrap();
    run(
        hub,
        &format!(
            "replication policy create tills --project {project} --repository {path} --tag latest \
             --platform linux/amd64 --to shop"
        ),
    );
    run(hub, &format!("replication policy status tills --project {project} --wait --timeout 2m"));
}

/// Only exports it: the import follows the cut, since a connected site would fetch what the bundle lacks.
fn bundle(Sites { hub, .. }: &Sites, _: &str) {
    run(
        hub,
        &format!(
            "replication policy create ships --repository bundled --platform linux/amd64 --to shop --window {}",
            closed_window(hub)
        ),
    );
    run(hub, &format!("bundle export {} --policy ships", hub.data().with_file_name("bundle").display()));
}

fn children(build: &Build) -> Vec<String> {
    let index: Value = serde_json::from_slice(&build.index).unwrap();
    index["manifests"].as_array().unwrap().iter().map(|child| child["digest"].as_str().unwrap().to_owned()).collect()
}

/// Whether a manifest and its configuration are served, which is all that `ctr` requests of another platform.
fn is_described(node: &TestNode, name: &str, digest: &str) -> bool {
    let manifest = node.web().get(&format!("/v2/{name}/manifests/{digest}"));
    let config = || format!("/v2/{name}/blobs/{}", manifest.json()["config"]["digest"].as_str().unwrap());
    manifest.status == 200 && node.web().get(&config()).status == 200
}

/// Attaches an artifact to the attestation of amd64. Returns its digest.
fn sign_attestation(node: &TestNode, name: &str, build: &Build) -> String {
    let (web, signature) = (node.admin(), layer(&build.digest));
    let attestation = web.get(&format!("/v2/{name}/manifests/{}", children(build)[2])).body;
    [&signature[..], b"{}"].iter().for_each(|blob| drop(push::blob(&web, name, blob)));
    let mut manifest = push::image_manifest(b"{}", &[&signature]);
    manifest["subject"] = push::descriptor(push::MANIFEST, &attestation);
    let manifest = manifest.to_string().into_bytes();
    push::manifest(&web, name, &digest_of(&manifest), &manifest).expect(201);
    digest_of(&manifest)
}

/// Unlike an authority, this shop fetches only the manifests that it needs.
fn start() -> Sites {
    Sites::with(&[])
}

#[virtual_fleet::test]
fn each_way_brings_all_that_clients_request_and_no_layer_of_another_platform() {
    let mut sites = start();
    run(&sites.hub, "project edit cache --set proxy_cache_platforms=linux/amd64");
    let images = WAYS.map(|(way, is_cached, arrive)| {
        let origin = format!("library/{way}");
        let build = Build::push(&sites.hub.admin(), &origin, "latest", way);
        let signature = sign_attestation(&sites.hub, &origin, &build);
        let name = if is_cached { format!("cache/{origin}") } else { origin };
        sites.sync();
        arrive(&sites, &name);
        (name, build, signature)
    });
    sites.until_complete();
    sites.cut();
    run(&sites.shop, &format!("bundle import {}", sites.hub.data().with_file_name("bundle").display()));
    sites.shop.kill9();
    sites.shop.restart();
    let shop = &sites.shop;
    for (name, build, signature) in &images {
        let why = run(shop, &format!("why pull {name}:latest"));
        assert_eq!(replay::pull(&shop.web(), name, "latest", "amd64").as_ref(), Ok(&build.digest), "{name}");
        assert_eq!(replay::pull(&shop.web(), name, signature, "amd64").as_ref(), Ok(signature), "{name}");
        assert_eq!(
            Vec::from_iter(build.layers.iter().map(|it| stores(shop, it))),
            [true, false, true, false],
            "{name}"
        );
        // A pull spends no more of an upstream's limit than the platform needs.
        let suits_ctr = !name.ends_with("pulled-cached");
        assert_eq!(children(build).iter().all(|child| is_described(shop, name, child)), suits_ctr, "{name}");
        assert_eq!(why.to_string().contains("only `ctr` requests"), !suits_ctr, "{why}");
        assert!(suits_ctr || why["is_whole"] == false && why["offline"]["digest"] == build.digest, "{why}");
    }
}

#[virtual_fleet::test]
fn a_missing_attestation_neither_starts_nor_prevents_a_fallback() {
    let mut sites = start();
    run(&sites.hub, "project edit library --set complete_pulls=false");
    // The client that pulled each version of a tag, and the version that is served in an outage.
    let rows = [("attested", ["docker", "cri"], 1), ("runs", ["cri", "nobody"], 0)];
    let served = rows.map(|(path, clients, served)| {
        let (name, mut digests) = (format!("library/{path}"), Vec::new());
        for (version, client) in clients.into_iter().enumerate() {
            digests.push(Build::push(&sites.hub.admin(), &name, "latest", &format!("{path} {version}")).digest);
            sites.sync();
            match client {
                "docker" => drop(replay::pull(&sites.shop.web(), &name, "latest", "amd64").unwrap()),
                "cri" => drop(pull(&sites.shop, &name).unwrap()),
                _ => {}
            }
        }
        (name, digests.swap_remove(served))
    });
    sites.until_complete();
    // Each of them outlasts the deletion of untagged images.
    run(&sites.hub, "job run delete-untagged --set older_than=1ms --wait");
    sites.cut();
    for (name, digest) in served {
        assert_eq!(pull(&sites.shop, &name), Ok(digest), "{name}");
    }
}

#[virtual_fleet::test]
fn another_platform_that_is_blocked_or_absent_does_not_count_against_an_image() {
    let sites = start();
    let Sites { hub, .. } = &sites;
    let blocked = Build::push(&hub.admin(), "library/blocked", "latest", "blocked");
    run(hub, &format!("artifact block library/blocked@{} --reason broken", children(&blocked)[1]));
    let partial = Build::push_children(&hub.admin(), "library/partial", "partial");
    let index =
        String::from_utf8(partial.index.clone()).unwrap().replace(&children(&partial)[1], &digest_of(b"absent"));
    let headers = [("Content-Type", push::INDEX), ("Portolan-Partial-Index", "true")];
    hub.admin().send("PUT", "/v2/library/partial/manifests/latest", &headers, index.as_bytes()).expect(201);
    sites.sync();
    for name in ["library/blocked", "library/partial", "cache/library/blocked", "cache/library/partial"] {
        keep(&sites, name);
    }
    let set = run(&sites.shop, "keep library-partial");
    assert!(set["images"][0]["warning"].to_string().contains("only `ctr` requests"), "{set}");
}
