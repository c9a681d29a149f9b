//! Each explanation is compared with the real request, in every state of a table.
//!
//! No row names the expected answer of a request. So a new refusal is compared as soon as any state causes it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use serde_json::json;
use tests::image::digest_of;
use tests::mesh::accounts::{PILOT, appoint, enrol, until_let_in};
use tests::mesh::cli;
use tests::mesh::outage::{Sites, image, index, pull_as};
use tests::mesh::publishing::add_upstream;
use tests::mesh::sync::run;
use tests::server::{Request, Server};
use tests::web::{Answer, Web};

use super::*;

const INDEX: &str = "application/vnd.oci.image.index.v1+json";

/// The request that an explanation is about. A pull goes on to the image's blobs, and a push begins an upload.
fn request(web: &Web, action: &str, repository: &str, reference: &str, seed: &str) -> Answer {
    let manifest = format!("/v2/{repository}/manifests/{reference}");
    match action {
        "pull" => {
            let answer = web.get(&manifest);
            if answer.status != 200 {
                return answer;
            }
            let image = answer.json();
            let blobs = image["layers"].as_array().into_iter().flatten().chain([&image["config"]]);
            let digests = blobs.filter_map(|blob| blob["digest"].as_str());
            let mut answers = digests.map(|digest| web.get(&format!("/v2/{repository}/blobs/{digest}")));
            answers.find(|blob| blob.status != 200).unwrap_or(answer)
        }
        "push" => {
            let upload = web.send("POST", &format!("/v2/{repository}/blobs/uploads/"), &[], b"");
            if upload.status != 202 {
                return upload;
            }
            web.send("DELETE", upload.header("Location"), &[], b"");
            let image =
                json!({ "schemaVersion": 2, "mediaType": INDEX, "manifests": [], "annotations": { "seed": seed } });
            push::manifest(web, repository, reference, image.to_string().as_bytes())
        }
        _ => web.send("DELETE", &manifest, &[], b""),
    }
}

/// Compares `why denied` with the requests of these accounts. Returns the messages of the refusals.
fn compare(node: &TestNode, accounts: &[&str], repository: &str, digest: &str) -> String {
    let mut refusals = String::new();
    let requests =
        [("pull", "v1"), ("pull", digest), ("pull", "none"), ("push", "v1"), ("delete", digest), ("delete", "v1")];
    for (action, reference) in requests {
        for account in accounts {
            let image = format!("{repository}{}{reference}", if reference == digest { '@' } else { ':' });
            let state = || node.admin().get("/api/v2.0/mesh/node/status").json()["counts"].take();
            let before = (action != "pull" && *account == "dev").then(state);
            let route = format!("/api/v2.0/mesh/why?action={action}&image={image}&principal={account}");
            let why = node.admin().get(&route).expect(200).json();
            assert!(before.is_none_or(|before| before == state()), "{route} has changed the store");
            let web = if *account == "admin" { node.admin() } else { node.web().signed_in(account, PILOT) };
            let real = request(&web, action, repository, reference, &route);
            let context = format!("{account} {action} {image} gets {} {}, but {why}", real.status, real.text());
            if why["allowed"] == true {
                let is_absent = why["steps"].to_string().contains("no such image");
                assert!(if is_absent { real.status == 404 } else { real.status < 300 }, "{context}");
            } else if why["refusal"].is_null() {
                assert!([401, 403].contains(&real.status), "{context}");
            } else {
                assert_eq!(why["refusal"]["status"], real.status, "{context}");
                assert_eq!(why["refusal"]["code"], push::error_code(&real), "{context}");
                refusals += &format!("{action}: {}\n", why["refusal"]["message"]);
            }
        }
    }
    refusals
}

/// Creates a project with members and the image `app:v1`, and runs commands in which `P` and `D` stand for its name and digest.
fn project(node: &TestNode, name: &str, members: &[(&str, u64)], commands: &[&str]) -> String {
    push::project(&node.admin(), name, false);
    members.iter().for_each(|(account, role)| appoint(&node.admin(), name, account, *role));
    // The layer is too large to travel with its manifest.
    let digest = image(node, &format!("{name}/app"), "v1", &[name]).digest;
    for command in commands {
        run(node, &command.replace('P', name).replace('D', &digest));
    }
    digest
}

#[virtual_fleet::test]
fn why_denied_agrees_with_the_request_at_one_site() {
    const GATE: &str = "gate create g --project P --severity high --mode enforce --wait 0";
    let node = TestNode::with(setup(None));
    let members = [("guest", 3), ("dev", 4)];
    for (account, _) in members {
        enrol(&node.admin(), account);
    }
    let exception =
        "exception create e --project P --repository app --rule unscanned --digest D --expires-in 1d --reason r";
    let states: [(&str, &[&str], &str); 9] = [
        ("plain", &[], ""),
        ("quota", &["project edit P --quota 1KiB"], "push: \"the project uses"),
        ("immutable", &["immutable create all --project P --tag v*"], "immutable by the rule all"),
        ("gated", &[GATE], "pull: \"blocked by the gate g"),
        ("excepted", &[GATE, exception], ""),
        ("pending", &[&format!("{GATE} --pending-tags")], "blocked by the gate g"),
        ("blocked", &["artifact block D --reason crashes --yes"], "is blocked: crashes"),
        ("copies", &["project edit P --set push_copies=2"], "only 1 may store it"),
        ("frozen", &["settings set read_only=true"], "delete: \"the system is set read-only"),
    ];
    for (name, commands, expected) in states {
        let digest = project(&node, name, &members, commands);
        if name == "excepted" {
            let route = "/api/v2.0/mesh/projects/excepted/repositories/app/artifacts/v1/admission";
            assert_eq!(node.admin().get(route).json()["excepted"][0]["rule"], "unscanned");
            assert!(cli(&node, "why denied excepted/app:v1 --as guest").everything().contains("lets it pass although"));
        }
        let whole = node.admin().get(&format!("/api/v2.0/mesh/why?action=delete&image={name}/app")).json();
        assert_eq!(whole["allowed"], !["immutable", "frozen"].contains(&name), "{name}: {whole}");
        let refusals = compare(&node, &["guest", "dev"], &format!("{name}/app"), &digest);
        assert!(refusals.contains(expected) && refusals.is_empty() == expected.is_empty(), "{name}: {refusals}");
    }
    for (action, image) in [("push", "plain"), ("tag:create", "plain/app")] {
        let why = node.admin().get(&format!("/api/v2.0/mesh/why?action={action}&image={image}")).json();
        assert_eq!(why["refusal"]["status"], 403, "{why}");
    }
    assert_eq!(cli(&node, "why denied plain/app:v1 --action push").code(), Some(4));
}

#[virtual_fleet::test]
fn why_denied_agrees_with_the_request_in_a_mesh() {
    let mut sites = Sites::start();
    enrol(&sites.hub.admin(), "dev");
    until_let_in(&sites.shop, "dev", PILOT);
    let members = [("dev", 4)];
    let residency = "replication policy create eu --project P --to shop --tag none --allowed-region eu";
    let states: [(&str, &[&str], &str); 3] = [
        ("home", &["project edit P --set tag_home=HUB"], "can only be written at"),
        ("held", &["tag move P/app:v1 --to D --at shop --hold"], "a hold makes some sites serve"),
        ("confined", &[residency], "pull: "),
    ];
    let hub = sites.hub.admin().get("/api/v2.0/mesh/projects/library/dry-run").json()["site"].take();
    let prepare = |name: &str, commands: &[&str]| {
        let commands = Vec::from_iter(commands.iter().map(|it| it.replace("HUB", hub.as_str().unwrap())));
        let digest = project(&sites.hub, name, &members, &Vec::from_iter(commands.iter().map(String::as_str)));
        sites.sync();
        digest
    };
    for (name, commands, expected) in states {
        let digest = prepare(name, commands);
        let refusals = compare(&sites.shop, &["dev"], &format!("{name}/app"), &digest);
        assert!(refusals.contains(expected), "{name}: {refusals}");
    }
    let digest = prepare("away", states[0].1);
    sites.cut();
    wait::until("the absence", SOON, || cli(&sites.shop, "status").everything().contains("cut off").then_some(()));
    let refusals = compare(&sites.shop, &["dev"], "away/app", &digest);
    assert!(refusals.contains("pull: \"this content is at another site"), "{refusals}");
    assert!(refusals.contains("push: \"tags of this project are committed at"), "{refusals}");
}

/// A registry with the tag `v1` in every repository. The repository's name says how it answers.
fn upstream(is_down: Arc<AtomicBool>) -> Server {
    let manifest = push::image_manifest(b"{}", &[]).to_string().into_bytes();
    Server::start(move |stream| {
        let request = Request::read(&stream)?;
        let api = "Docker-Distribution-Api-Version: registry/2.0\r\n";
        let is_pull = request.method == "GET" && request.of("manifests").is_some();
        let (digest, kind) = (digest_of(&manifest), "application/vnd.oci.image.manifest.v1+json");
        let found = format!("{api}Docker-Content-Digest: {digest}\r\nContent-Type: {kind}\r\n");
        let used_up = "RateLimit-Limit: 100;w=21600\r\nRateLimit-Remaining: 0;w=21600\r\n";
        match request.path.split('/').nth(3).unwrap_or_default() {
            _ if is_down.load(SeqCst) => request.respond(&stream, 502, "", b""),
            "private" => request.respond(&stream, 401, api, b""),
            "broken" => request.respond(&stream, 500, api, b""),
            "limited" if is_pull => request.respond(&stream, 429, used_up, b""),
            _ if request.of("manifests") == Some("none") => request.respond(&stream, 404, api, b""),
            _ if request.of("manifests").is_some() => request.respond(&stream, 200, &found, &manifest),
            _ => request.respond(&stream, 200, api, b"{}"),
        }
    })
}

#[virtual_fleet::test]
fn why_pull_agrees_with_the_pull_through_a_cache() {
    let server = upstream(Arc::default());
    let node = TestNode::with(setup(None));
    for (name, flags, cause, words) in [
        ("plain", "", "not_stored", "it is fetched from the upstream"),
        ("private", "", "upstream_refuses", "this site has no login for private"),
        ("broken", "", "upstream_failing", "the last request to broken failed"),
        ("limited", "", "upstream_limited", "the pull limit of limited is used up: 0 of 100"),
        ("pinned", " --freshness pinned", "excluded", "serves only prefetched images"),
    ] {
        add_upstream(&node, name, &server.url(), "");
        run(&node, &format!("project create {name} --upstream {name}{flags}"));
        let repository = format!("{name}/team/{name}");
        if name == "limited" {
            // Only a download shows this limit, and a request that is free must not hide it again.
            node.admin().get(&format!("/v2/{repository}/manifests/other")).expect(429);
        }
        let why = run(&node, &format!("why pull {repository}:v1"));
        assert!(why["online"]["cause"] == cause && why["then"].as_str().unwrap().contains(words), "{why}");
        assert_eq!(run(&node, &format!("why pull {repository}:v1"))["digest"], Value::Null, "it has an effect");
        let denied = node.admin().get(&format!("/api/v2.0/mesh/why?action=pull&image={repository}:v1")).json();
        let real = request(&node.admin(), "pull", &repository, "v1", "").status;
        assert_eq!(denied["refusal"]["status"].as_u64().unwrap_or(200), u64::from(real), "{denied}");
        assert_eq!(real == 200, cause == "not_stored", "{name}");
    }
    let shown = cli(&node, "upstream show limited").stdout();
    assert!(shown.contains("0 of 100 pulls left") && shown.contains("unhealthy"), "{shown}");
    wait::until("the problem", SOON, || problems(&node).contains("upstream_limited").then_some(()));
    let refusals = compare(
        &node,
        &["admin"],
        "plain/team/plain",
        &digest_of(push::image_manifest(b"{}", &[]).to_string().as_bytes()),
    );
    assert!(refusals.contains("push: \"the project is a proxy cache"), "{refusals}");
}

fn problems(node: &TestNode) -> String {
    node.admin().get("/api/v2.0/mesh/problems").expect(200).json()["problems"].to_string()
}

#[virtual_fleet::test]
fn a_test_of_an_upstream_is_evidence_of_its_health() {
    let is_down = Arc::<AtomicBool>::default();
    let server = upstream(Arc::clone(&is_down));
    let node = TestNode::with(setup(None));
    add_upstream(&node, "hub", &server.url(), "");
    let health = || {
        let shown = run(&node, "upstream show hub");
        let is_healthy = shown["usage"]["healthy"].as_bool();
        assert_eq!(shown["status"].as_str(), is_healthy.map(|it| if it { "healthy" } else { "unhealthy" }));
        (is_healthy, shown["usage"]["checked_seconds_ago"].as_u64())
    };
    assert_eq!(health(), (None, None));
    run(&node, "upstream ping hub");
    virtual_fleet::skip(Duration::from_secs(3600));
    assert!(matches!(health(), (Some(true), Some(3600..3660))), "{:?}", health());

    is_down.store(true, SeqCst);
    // A trial of other settings says nothing about the saved ones.
    let id = run(&node, "upstream show hub")["id"].take();
    node.admin().post_json("/api/v2.0/registries/ping", &json!({ "id": id, "insecure": true })).expect(400);
    assert_eq!(health().0, Some(true));
    assert!(!cli(&node, "upstream ping hub").succeeded());
    assert_eq!(health().0, Some(false));
    wait::until("the problem", SOON, || problems(&node).contains("upstream_unhealthy").then_some(()));

    is_down.store(false, SeqCst);
    wait::until("its end", SOON, || (!problems(&node).contains("upstream_unhealthy")).then_some(()));
    assert_eq!(health().0, Some(true));
}

#[virtual_fleet::test]
fn why_pull_agrees_with_the_pull_of_each_platform() {
    let mut sites = Sites::start();
    index(&sites.hub, "library/app", "v1", "app", &["amd64", "arm64"]);
    run(&sites.hub, "gate create g --project library --severity high --mode off");
    assert_eq!(sites.hub.admin().get("/api/v2.0/mesh/projects/library/dry-run").json()["checked"], 1);
    let name = "cache/library/app";
    pull_as(&sites.shop.web(), name, "v1", "amd64").unwrap();
    sites.until_complete();
    sites.cut();
    let why = run(&sites.shop, &format!("why pull {name}:v1"));
    assert!(why["then"].as_str().unwrap().contains("a pull fails for linux/arm64"), "{why}");
    let platforms = why["platforms"].as_array().unwrap();
    assert_eq!(platforms.len(), 2);
    for platform in platforms {
        let architecture = platform["platform"].as_str().unwrap().trim_start_matches("linux/");
        let pulled = pull_as(&sites.shop.web(), name, "v1", architecture);
        let pulled = pulled.ok().map(|head| head.header("Docker-Content-Digest").to_owned());
        assert_eq!(platform["offline"]["digest"].as_str(), pulled.as_deref(), "{why}");
    }
}
