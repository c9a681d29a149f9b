//! A deployment's images are parts of it, and its tag waits for them.

use tests::mesh::accounts::{PILOT, enrol};
use tests::mesh::bundles::{cut, export, joined};
use tests::mesh::outage::deployments::{deploy, send};
use tests::mesh::prune::prune;
use tests::mesh::{cli, retention};

use super::*;

const DEPLOY: &str = "library/deploy";
const API: &str = "library/api";
const WEB: &str = "library/web";

/// A deployment with its two images, which share a layer across their repositories.
struct Release {
    digest: String,
    api: PushedImage,
    web: PushedImage,
}

fn release(node: &TestNode, tag: &str, version: &str) -> Release {
    let shared = format!("base {version}");
    let api = image(node, API, version, &[&shared, &format!("api {version}")]);
    let web = image(node, WEB, version, &[&shared, &format!("web {version}")]);
    let digest = deploy(node, DEPLOY, tag, &[(API, &api.digest), (WEB, &web.digest)]);
    Release { digest, api, web }
}

/// The digest that a site serves for the deployment's tag, with its file.
fn served(node: &TestNode) -> String {
    pull(node, DEPLOY).unwrap()
}

fn until_served(node: &TestNode, release: &Release) {
    wait::until("the deployment", SOON, || (pull(node, DEPLOY).as_ref() == Ok(&release.digest)).then_some(()));
}

#[track_caller]
fn assert_serves_images(node: &TestNode, release: &Release) {
    for (repository, image) in [(API, &release.api), (WEB, &release.web)] {
        pull_as(&node.web(), repository, &image.digest, "amd64").unwrap();
    }
}

fn row_of_shop(view: &Value) -> Value {
    view["sites"].as_array().unwrap().iter().find(|row| row["site"] == "shop").unwrap().clone()
}

/// Two sites, of which the shop has the first release by a policy that covers only the deployments.
fn with_first_release() -> (Sites, Release) {
    let sites = Sites::start();
    run(&sites.hub, "replication policy create apps --project library --repository deploy --tag latest --to shop");
    let first = release(&sites.hub, "latest", "1");
    run(&sites.hub, "rollout library/deploy:latest --wait");
    (sites, first)
}

#[virtual_fleet::test]
fn a_policy_brings_the_images_and_the_tag_waits_for_them_while_the_site_is_online() {
    let (mut sites, first) = with_first_release();
    let Sites { hub, shop } = &sites;
    run(hub, &format!("replication policy edit apps --project library --window {}", closed_window(hub)));
    sites.sync();
    let second = release(hub, "latest", "2");
    sites.sync();

    let head = pull_as(&shop.web(), DEPLOY, "latest", "amd64").unwrap();
    assert_eq!(head.header("Docker-Content-Digest"), first.digest);
    assert!(head.header("Warning").contains("waits for its images"), "{head:?}");
    assert_eq!(served(hub), second.digest);
    let missing = format!("its image {API}@{} is not stored", second.api.digest);
    let row = row_of_shop(&run(hub, "tag sites library/deploy:latest"));
    assert!(row["served"] == first.digest && row["reason"].as_str().unwrap().contains(&missing), "{row}");
    let why = run(shop, "why pull library/deploy:latest");
    assert!(why["online"]["digest"] == first.digest && why["then"].as_str().unwrap().contains(&missing), "{why}");
    assert_eq!(run(hub, "rollout library/deploy:latest --site shop")["stored"], 0);

    // One of two images is not enough.
    pull_as(&shop.web(), API, "2", "amd64").unwrap();
    assert_eq!(served(shop), first.digest);

    hub.cli(&["replication", "policy", "edit", "apps", "--project", "library", "--window", "", "--yes"])
        .expect_success();
    run(hub, "rollout library/deploy:latest --wait");
    sites.cut();
    assert_eq!(served(&sites.shop), second.digest);
    assert_serves_images(&sites.shop, &second);
}

#[virtual_fleet::test]
fn without_a_policy_the_first_version_is_served_on_demand_and_a_pull_brings_the_images() {
    let mut sites = Sites::with(&[]);
    let first = release(&sites.hub, "latest", "1");
    sites.sync();
    assert_eq!(served(&sites.shop), first.digest);
    [&first.api, &first.web].into_iter().for_each(|image| until_stored(&sites.shop, image));
    sites.until_complete();

    run(&sites.hub, "project edit library --set complete_pulls=false");
    let second = release(&sites.hub, "latest", "2");
    sites.sync();
    assert_eq!(served(&sites.shop), first.digest);
    until_served(&sites.shop, &second);
    sites.cut();
    assert_serves_images(&sites.shop, &second);
}

#[virtual_fleet::test]
fn a_version_that_was_served_goes_back_only_in_an_outage() {
    let mut sites = Sites::with(&[]);
    run(&sites.hub, "project edit library --set complete_pulls=false");
    let [first, second] = ["1", "2"].map(|version| {
        let release = release(&sites.hub, "latest", version);
        sites.sync();
        assert_eq!(served(&sites.shop), release.digest);
        release
    });
    // The earlier version becomes whole only now.
    assert_serves_images(&sites.shop, &first);
    sites.shop.stop();
    sites.shop.restart();
    sites.sync();
    until_served(&sites.shop, &second);
    assert!(!run(&sites.shop, "why pull library/deploy:latest")["then"].to_string().contains("until that image"));
    sites.cut();
    assert_eq!(served(&sites.shop), first.digest);
}

#[virtual_fleet::test]
fn a_site_waits_only_for_the_platforms_of_its_policy() {
    let mut sites = Sites::with(&[]);
    let policy = "apps --project library --repository deploy --tag latest --to shop --platform linux/arm64";
    run(&sites.hub, &format!("replication policy create {policy}"));
    let mut last = String::new();
    for seed in ["1", "2"] {
        let (digest, children) = index(&sites.hub, API, seed, seed, &["amd64", "arm64"]);
        last = deploy(&sites.hub, DEPLOY, "latest", &[(API, &digest)]);
        run(&sites.hub, "rollout library/deploy:latest --wait");
        assert_eq!(served(&sites.shop), last);
        sites.until_complete();
        assert_eq!([0, 1].map(|child| stores(&sites.shop, &children[child].layers[0])), [false, true]);
    }
    let (unfit, _) = index(&sites.hub, API, "3", "3", &["amd64"]);
    deploy(&sites.hub, DEPLOY, "latest", &[(API, &unfit)]);
    wait::until("the failure", SOON, || {
        let row = row_of_shop(&run(&sites.hub, "rollout library/deploy:latest --site shop"));
        (row["state"] == "failing" && row["reason"].as_str()?.contains("for none of")).then_some(())
    });
    assert_eq!(served(&sites.shop), last);
    sites.cut();
    assert_eq!(served(&sites.shop), last);
}

#[virtual_fleet::test]
fn a_canary_and_a_rollback_move_the_whole_application() {
    let (mut sites, first) = with_first_release();
    let second = release(&sites.hub, "next", "2");
    run(&sites.hub, "tag move library/deploy:latest --to next --at shop --wait");
    sites.cut();
    assert_eq!(served(&sites.shop), second.digest);
    assert_serves_images(&sites.shop, &second);

    sites.hub.restart();
    run(&sites.hub, "tag move library/deploy:latest --to next --wait");
    run(&sites.hub, "tag rollback library/deploy:latest --wait");
    sites.cut();
    assert_eq!(served(&sites.shop), first.digest);
    assert_serves_images(&sites.shop, &first);
}

#[virtual_fleet::test]
fn the_block_of_an_image_ends_the_canary_of_its_deployment() {
    let (sites, first) = with_first_release();
    let second = release(&sites.hub, "next", "2");
    run(&sites.hub, "tag move library/deploy:latest --to next --at shop --wait");
    run(&sites.hub, &format!("artifact block {} --reason miner", second.web.digest));
    until_served(&sites.shop, &first);
}

#[virtual_fleet::test]
fn a_deployment_with_a_blocked_or_deleted_image_is_not_served_and_fails_its_rollout() {
    for (command, cause) in [("block --reason miner", "is refused by a block or a gate"), ("delete", "is deleted")] {
        let (sites, first) = with_first_release();
        let Sites { hub, shop } = &sites;
        let second = release(hub, "next", "2");
        run(hub, "tag move library/deploy:latest --to next --wait");
        run(hub, "rollout library/deploy:latest --wait");
        assert_eq!(served(shop), second.digest);
        run(hub, &format!("artifact {command} {WEB}@{}", second.web.digest));
        sites.sync();
        assert_eq!(served(shop), first.digest);
        for flags in ["", " --site shop"] {
            wait::until("the failure", SOON, || {
                let row = row_of_shop(&run(hub, &format!("rollout library/deploy:latest{flags}")));
                (row["state"] == "failing" && row["reason"].as_str()?.contains(cause)).then_some(())
            });
        }
        run(hub, "tag rollback library/deploy:latest");
        let refusal = cli(hub, "tag move library/deploy:latest --to next --yes").everything();
        assert!(refusal.contains(cause), "{refusal}");
    }
}

#[virtual_fleet::test]
fn images_stay_with_their_deployment_and_go_after_it() {
    let (sites, first) = with_first_release();
    let Sites { hub, shop } = &sites;
    // No record has the list, and only the shop has this manifest.
    let only_at_shop = image(hub, API, "at-shop", &["at shop"]);
    sites.sync();
    deploy(shop, "library/other", "latest", &[(API, &only_at_shop.digest)]);
    let unneeded = image(hub, API, "unneeded", &["unneeded"]);
    run(hub, "retention create none --project library --repository api --tag none");
    run(hub, "replication policy create lean --project library --repository api --to shop --tag none --prune-copies");
    sites.sync();
    let exists = |image: &PushedImage| hub.cli(&["artifact", "show", &format!("{API}@{}", image.digest)]).succeeded();
    let verdicts = run(hub, "retention run --project library --dry-run").to_string();
    assert!(verdicts.contains(&format!("needed by the deployment {DEPLOY}@{}", first.digest)), "{verdicts}");
    retention::run(hub);
    prune(shop);
    assert_eq!([&first.api, &only_at_shop, &unneeded].map(exists), [true, true, false]);
    assert!(stores(shop, &first.api.layers[1]));

    run(hub, "replication policy delete apps --project library");
    run(hub, &format!("artifact delete {DEPLOY}@{}", first.digest));
    sites.sync();
    retention::run(hub);
    assert_eq!([&first.api, &only_at_shop].map(exists), [false, true]);
}

#[virtual_fleet::test]
fn a_bundle_has_the_images_of_a_deployment() {
    let mut hq = TestNode::with(setup(None));
    let mut ship = joined(&hq, "ship", &[]);
    cut(&mut [&mut hq, &mut ship]);
    let first = release(&hq, "latest", "1");
    // A chart that another deployment names brings its images too.
    deploy(&hq, "library/umbrella", "latest", &[(DEPLOY, &first.digest)]);
    let folder = tempfile::tempdir().unwrap();
    let (file, _) = export(&hq, folder.path(), "release", &["--for", "ship", "--image", "library/umbrella:latest"]);
    said(&ship, &["bundle", "import", &file]);
    assert_eq!(served(&ship), first.digest);
    assert_serves_images(&ship, &first);
}

#[virtual_fleet::test]
fn a_list_opens_no_image_and_does_not_tell_whether_one_exists() {
    let node = TestNode::with(setup(None));
    for project in ["shop", "vault"] {
        push::project(&node.admin(), project, false);
    }
    let [own, closed, foreign] =
        ["shop/deploy", "shop/secret", "vault/app"].map(|name| image(&node, name, "1", &[name]));
    enrol(&node.admin(), "eve");
    run(&node, "grant add eve deploy developer --project shop");
    let eve = node.web().signed_in("eve", PILOT);
    let refusal = |web: &Web, repository: &str, digest: &str| {
        let response = send(web, "shop/deploy", "latest", &format!("{repository}@{digest}")).expect(400);
        response.text().replace(digest, "DIGEST")
    };
    let absent = digest_of(b"absent");
    assert_eq!(refusal(&eve, "shop/secret", &closed.digest), refusal(&eve, "shop/secret", &absent));
    assert_eq!(refusal(&eve, "vault/app", &foreign.digest), refusal(&eve, "vault/app", &absent));
    assert!(refusal(&node.admin(), "vault/app", &foreign.digest).contains("outside the project shop"));
    send(&eve, "shop/deploy", "latest", &format!("shop/deploy@{}", own.digest)).expect(201);

    // A message names only the deployment's own entries, since its reader may have no right to what those name.
    let chart = deploy(&node, "shop/chart", "1", &[("shop/secret", &closed.digest)]);
    deploy(&node, "shop/deploy", "umbrella", &[("shop/chart", &chart)]);
    run(&node, &format!("artifact block {} --reason miner", closed.digest));
    let why = node.admin().get("/api/v2.0/mesh/projects/shop/why-pull?image=shop/deploy:umbrella").expect(200).text();
    assert!(why.contains("an image of its entry shop/chart@") && !why.contains("secret"), "{why}");

    let copy = cli(&node, "artifact copy shop/deploy:latest vault/deploy:latest").everything();
    assert!(copy.contains("outside the project vault"), "{copy}");
}

#[virtual_fleet::test]
fn the_command_prints_the_list_of_a_file_or_names_what_is_unclear() {
    let node = TestNode::with(setup(None));
    let Release { api, web, .. } = release(&node, "latest", "1");
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("compose.yaml");
    let services = json!({ "services": {
        "api": { "image": "sites.test/library/api:1" },
        "web": { "image": format!("sites.test/library/web:1@{}", web.digest) },
        "db": { "image": "postgres:16" },
    } });
    std::fs::write(&file, services.to_string()).unwrap();
    let print = |flags: &str| cli(&node, &format!("artifact annotation --from {} {flags}", file.display()));

    let unclear = print("--host sites.test");
    assert!(unclear.code() == Some(2) && unclear.everything().contains("postgres:16"), "{unclear:?}");
    let printed = print("--host sites.test --except-image postgres:*").expect_success().stdout();
    assert_eq!(printed, format!("dev.portolan.images={API}@{};{WEB}@{}\n", api.digest, web.digest));
    send(&node.admin(), DEPLOY, "printed", printed.trim().split_once('=').unwrap().1).expect(201);
}
