//! Sites upgrade their own program. A version is a signed image whose program is a script around this build.

mod fleet;

use std::fs;
use std::time::Duration;

use serde_json::{Value, json};
use signatures::testing::TestKey;
use tests::disk::SmallDisk;
use tests::image::digest_of;
use tests::mesh::{SOON, invite, said, setup, site};
use tests::node::{Setup, TestNode};
use tests::web::Web;
use tests::{process, push, wait};

const REPOSITORY: &str = "system/portolan";
const STABLE: &str = "system/portolan:stable";
const INSTALLED: &str = env!("CARGO_PKG_VERSION");

/// The seeds of the release key, and of another.
const RELEASE: u8 = 1;
const THIEF: u8 = 2;

fn with_key(setup: &mut Setup) {
    setup.set("PORTOLAN__UPGRADE__KEYS", &TestKey::from_seed(RELEASE).public_pem());
    setup.set("PORTOLAN__UPGRADE__TRIAL", "2s");
}

/// A program that passes the check before the restart, and then runs `commands` and this build.
fn script(commands: &str) -> Vec<u8> {
    let run = format!("exec '{}' \"$@\"", tests::node::binary().display());
    format!("#!/bin/sh\ncase \"$*\" in *--check*) {run};; esac\n{commands}\n{run}\n").into_bytes()
}

fn layer(program: &[u8]) -> Vec<u8> {
    let (mut archive, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_gnu());
    header.set_size(program.len() as u64);
    archive.append_data(&mut header, "usr/bin/portolan", program).unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, archive.into_inner().unwrap()).unwrap();
    std::process::Command::new("gzip").arg("-nc").arg(file.path()).output().unwrap().stdout
}

/// Pushes an index of one image under its version, and returns its digest.
fn publish_for(web: &Web, architecture: &str, version: &str, layer: &[u8]) -> String {
    let labels = json!({ "org.opencontainers.image.version": version });
    let config = json!({ "architecture": architecture, "os": "linux", "config": { "Labels": labels } }).to_string();
    let mut manifest = push::image_manifest(config.as_bytes(), &[layer]);
    manifest["layers"][0]["mediaType"] = format!("{}+gzip", push::LAYER).into();
    let manifest = manifest.to_string().into_bytes();
    let mut index = push::index(&[&manifest]);
    index["manifests"][0]["platform"] = json!({ "architecture": architecture, "os": "linux" });
    let index = index.to_string().into_bytes();
    [config.as_bytes(), layer].into_iter().for_each(|blob| drop(push::blob(web, REPOSITORY, blob)));
    push::manifest(web, REPOSITORY, &digest_of(&manifest), &manifest).expect(201);
    push::manifest(web, REPOSITORY, version, &index).expect(201);
    digest_of(&index)
}

/// Attaches a sigstore bundle, as cosign 3 does.
fn attach(web: &Web, image: &str, bundle: &[u8]) {
    let subject = web.get(&format!("/v2/{REPOSITORY}/manifests/{image}")).expect(200).text();
    let manifest = json!({
        "schemaVersion": 2, "mediaType": push::MANIFEST, "artifactType": signatures::BUNDLE_MEDIA_TYPE,
        "config": push::descriptor("application/vnd.oci.empty.v1+json", b"{}"),
        "layers": [push::descriptor(signatures::BUNDLE_MEDIA_TYPE, bundle)],
        "subject": push::descriptor(push::INDEX, subject.as_bytes()),
    });
    [b"{}", bundle].into_iter().for_each(|blob| drop(push::blob(web, REPOSITORY, blob)));
    let manifest = manifest.to_string().into_bytes();
    push::manifest(web, REPOSITORY, &digest_of(&manifest), &manifest).expect(201);
}

fn sign(web: &Web, image: &str, key: u8) {
    attach(web, image, &TestKey::from_seed(key).sign_bundle(&image.parse().unwrap()));
}

/// Signs as cosign 2 does.
fn sign_with_tag(web: &Web, image: &str) {
    let (payload, annotations) = TestKey::from_seed(RELEASE).sign_simple(&image.parse().unwrap());
    let mut manifest = push::image_manifest(b"{}", &[&payload]);
    manifest["layers"][0]["mediaType"] = "application/vnd.dev.cosign.simplesigning.v1+json".into();
    manifest["layers"][0]["annotations"] = json!(annotations);
    [b"{}", &payload[..]].into_iter().for_each(|blob| drop(push::blob(web, REPOSITORY, blob)));
    push::manifest(web, REPOSITORY, &format!("{}.sig", image.replace(':', "-")), manifest.to_string().as_bytes())
        .expect(201);
}

fn architecture() -> &'static str {
    if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" }
}

fn release(web: &Web, version: &str, program: &[u8]) -> String {
    let image = publish_for(web, architecture(), version, &layer(program));
    sign(web, &image, RELEASE);
    image
}

/// Creates the project, with the installed version as the stable one.
fn prepare(hub: &TestNode) {
    said(hub, &["project", "create", "system"]);
    release(&hub.admin(), INSTALLED, &script(""));
    said(hub, &["tag", "add", &format!("{REPOSITORY}:{INSTALLED}"), "stable"]);
}

/// A hub without a release key, and a shop with one.
fn hub_and_shop(data: Option<std::path::PathBuf>) -> (TestNode, TestNode) {
    let hub = TestNode::with(setup(None));
    prepare(&hub);
    said(&hub, &["user", "login-at", "admin", "tier=shop"]);
    let mut shop = Setup { data, ..setup(Some(invite(&hub, "shop", &["--label", "tier=shop"]))) };
    with_key(&mut shop);
    (hub, TestNode::with(shop))
}

fn move_to(hub: &TestNode, version: &str) {
    said(hub, &["tag", "move", STABLE, "--to", version]);
}

/// Waits until a node's upgrade has these words in its status, which it returns.
#[track_caller]
fn until_status(node: &TestNode, words: &[&str]) -> Value {
    let mut status = Value::Null;
    let found = wait::within(SOON, || {
        let all: Value = serde_json::from_str(&node.cli(&["status", "-o", "json"]).stdout()).ok()?;
        status = all["node"]["upgrade"].clone();
        words.iter().all(|word| status.to_string().contains(word)).then_some(())
    });
    assert!(found.is_some(), "{words:?} are not in {status}");
    status
}

fn until_listed(hub: &TestNode, name: &str, version: &str) {
    wait::until("the version in the list of sites", SOON, || (site(hub, name)?["version"] == version).then_some(()));
}

#[test]
fn a_shop_upgrades_goes_back_from_a_broken_version_and_follows_a_rollback() {
    let (hub, mut shop) = hub_and_shop(None);
    let (web, process) = (hub.admin(), shop.id());
    until_status(&shop, &["current", INSTALLED]);
    assert!(!shop.data().join("programs").exists(), "the installed version is not downloaded");

    sign_with_tag(&web, &publish_for(&web, architecture(), "9.1.0", &layer(&script(""))));
    let waited = hub.cli(&["tag", "move", STABLE, "--to", "9.1.0", "--wait"]).expect_success().everything();
    assert!(waited.contains("Confirmed at 1 of 1 site") && waited.contains("not counted"), "{waited}");
    until_listed(&hub, "shop", "9.1.0");
    let grid = web.get("/api/v2.0/mesh/rollouts").json()["rollouts"][0].take();
    assert_eq!((&grid["tag"], &grid["total"]), (&json!("stable"), &json!(1)), "{grid}");

    release(&web, "9.2.0", &script("echo no such table: payroll >&2; exit 3"));
    let waited = hub.cli(&["tag", "move", STABLE, "--to", "9.2.0", "--wait"]);
    assert!(waited.code() == Some(7) && waited.everything().contains("9.2.0 exited with 3"), "{waited:?}");
    assert!(!hub.cli(&["tag", "sites", STABLE]).everything().contains("payroll"), "whoever may pull reads that");
    until_status(&shop, &["failed", "9.1.0", "no such table"]);
    wait::until("the problem", SOON, || {
        hub.cli(&["problem", "list", "-o", "json"]).stdout().contains("exited with 3").then_some(())
    });

    shop.stop();
    shop.restart();
    until_status(&shop, &["failed", "9.1.0"]);
    assert_ne!(shop.id(), process);

    said(&hub, &["artifact", "block", &format!("{REPOSITORY}:9.1.0"), "--reason", "flawed", "--yes"]);
    wait::until("the problem of the block", SOON, || {
        shop.cli(&["problem", "list"]).stdout().contains("runs 9.1.0, whose image is blocked").then_some(())
    });
    // The installed program runs the commands, and does not know the keys of the downloaded one.
    let file = shop.data().with_file_name("newer.toml");
    fs::write(&file, "[storage]\ndata_checks = true\n[newer]\nkey = 1\n").unwrap();
    let status = ["status", "--config", file.to_str().unwrap()];
    assert!(shop.cli(&status).stdout().contains("9.1.0 is confirmed"));
    assert!(hub.cli(&status).expect_failure().contains("newer"));

    // The way back keeps to no window, and has no trial.
    said(&hub, &["mesh", "label", "shop", "upgrade-window=02:00-02:01", "time-zone=UTC"]);
    hub.cli(&["tag", "rollback", STABLE, "--to", INSTALLED, "--wait"]).expect_success();
    until_listed(&hub, "shop", INSTALLED);
    assert!(shop.log().contains("restarting for a version that has run here"));
}

#[test]
fn an_authority_runs_nothing_that_the_key_of_the_shop_has_not_signed() {
    let (hub, shop) = hub_and_shop(None);
    let (web, folder) = (hub.admin(), tempfile::tempdir().unwrap());
    let (key, trace) = (folder.path().join("thief.pub"), folder.path().join("ran"));
    fs::write(&key, TestKey::from_seed(THIEF).public_pem()).unwrap();
    said(&hub, &["signer", "create", "thief", "--file", key.to_str().unwrap()]);
    let order = format!("upgrade.keys={}", key.display());
    assert!(!hub.cli(&["config", "set", &order, "--at", "shop"]).succeeded());

    let program = layer(format!("#!/bin/sh\ntouch '{}'\n", trace.display()).as_bytes());
    let (own, other_image) = (TestKey::from_seed(RELEASE), release(&web, "8.0.0", &script("")));
    let signed = |image: &str| sign(&web, image, RELEASE);
    let attested = |image: &str| {
        attach(&web, image, &own.attest(&image.parse().unwrap(), "https://slsa.dev/provenance/v1", &json!({})))
    };
    type Case<'a> = (&'a str, &'a str, &'a dyn Fn(&str), &'a str);
    let cases: [Case<'_>; 7] = [
        ("9.0.1", architecture(), &|_| {}, "not signed"),
        ("9.0.2", architecture(), &|image| sign(&web, image, THIEF), "not signed"),
        (
            "9.0.3",
            architecture(),
            &|image| attach(&web, image, &own.sign_bundle(&other_image.parse().unwrap())),
            "not signed",
        ),
        ("9.0.4", architecture(), &attested, "not signed"),
        ("9.0.5", "s390x", &signed, "the image is not for"),
        ("0.1.0", architecture(), &signed, "is older"),
        ("newest", architecture(), &signed, "is no version"),
    ];
    said(&hub, &["mesh", "label", "shop", "upgrade-window=02:00-02:01", "time-zone=UTC"]);
    for (version, architecture, prepare, reason) in cases {
        let image = publish_for(&web, architecture, version, &program);
        move_to(&hub, version);
        prepare(&image);
        until_status(&shop, &[&image, reason]);
    }
    assert!(!trace.exists());
    // A signature without the tag orders nothing.
    assert_eq!(until_status(&shop, &[])["version"], INSTALLED);
    let flawed = release(&web, "9.0.6", &script("# flawed"));
    move_to(&hub, "9.0.6");
    until_status(&shop, &["9.0.6 waits for the upgrade-window"]);
    said(&hub, &["artifact", "block", &format!("{REPOSITORY}@{flawed}"), "--reason", "flawed", "--yes"]);
    until_status(&shop, &[&flawed, "blocked"]);
    move_to(&hub, "8.0.0");
    until_status(&shop, &["8.0.0 waits for the upgrade-window"]);
    said(&hub, &["mesh", "label", "shop", "upgrade-window="]);
    until_status(&shop, &["current", "8.0.0"]);
}

#[test]
fn a_version_that_cannot_start_causes_no_restart() {
    let disk = SmallDisk::mount("64m");
    let (hub, shop) = hub_and_shop(Some(disk.path().join("data")));
    let started = said(&shop, &["status"])["node"]["started"].take();
    let wrong_key =
        format!("#!/bin/sh\nPORTOLAN__HTTP__DRAIN=soon exec '{}' \"$@\"\n", tests::node::binary().display());
    for (version, program, mount, reason) in [
        ("9.1.0", wrong_key.into_bytes(), "exec", "http.drain"),
        ("9.2.0", vec![0; 80 << 20], "exec", "no room for its 80 MiB"),
        ("9.3.0", script(""), "noexec", "mounted noexec"),
    ] {
        process::output("mount", &["-o", &format!("remount,{mount}"), disk.path().to_str().unwrap()]);
        let image = release(&hub.admin(), version, &program);
        move_to(&hub, version);
        until_status(&shop, &[&image, "failed", reason]);
    }
    assert!(shop.cli(&["problem", "list"]).stdout().contains(&format!("shop stays at {INSTALLED}")));
    assert_eq!(said(&shop, &["status"])["node"]["started"], started);

    for (variable, value, reason) in [
        ("PORTOLAN_IN_CONTAINER", "1", "a container does not upgrade itself"),
        ("PORTOLAN__CLUSTER__DATABASE", "postgres://a@127.0.0.1/b", "needs a lone node"),
    ] {
        let variables = [(variable.into(), value.into()), ("PORTOLAN__UPGRADE__KEYS".into(), "release.pub".into())];
        let refusal = process::run(&tests::node::binary(), &["serve".into()], &variables, Some(disk.path()));
        assert!(refusal.expect_failure().contains(reason), "{reason}");
    }
}

#[test]
fn a_trial_ends_with_two_power_cuts_a_moved_tag_or_a_failed_pull() {
    let (hub, mut shop) = hub_and_shop(None);
    let web = hub.admin();
    let long_trial = script("export PORTOLAN__UPGRADE__TRIAL=1h");
    release(&web, "9.1.0", &long_trial);
    move_to(&hub, "9.1.0");
    let mut pushed = Vec::new();
    for cut in ["first", "second"] {
        until_status(&shop, &["9.1.0 is on trial"]);
        assert_eq!(site(&hub, "shop").unwrap()["version"], INSTALLED);
        pushed.push(push::image(&shop.admin(), "library/app", cut, cut).digest);
        shop.kill9();
        let lock = fs::File::open(shop.data().join("lock")).unwrap();
        wait::until("the end of the child", SOON, || lock.try_lock().ok());
        drop(lock);
        shop.restart();
    }
    until_status(&shop, &["failed", "interrupted twice"]);
    pushed.iter().for_each(|digest| drop(shop.web().get(&format!("/v2/library/app/manifests/{digest}")).expect(200)));

    release(&web, "9.2.0", &long_trial);
    move_to(&hub, "9.2.0");
    until_status(&shop, &["9.2.0 is on trial"]);
    move_to(&hub, INSTALLED);
    until_status(&shop, &["current", INSTALLED]);

    let folder = begin_and_pause(&hub, "9.3.0");
    said(&hub, &["artifact", "block", &format!("{REPOSITORY}:9.3.0"), "--reason", "flawed", "--yes"]);
    fs::write(folder.path().join(GOES_ON), "").unwrap();
    until_status(&shop, &["failed", "9.3.0", "it answers /v2/system/portolan"]);
}

/// The file for which a version of [`begin_and_pause`] waits.
const GOES_ON: &str = "goes-on";

/// Orders a version that waits in its script, so that a fault can begin first. Returns the folder for [`GOES_ON`].
fn begin_and_pause(hub: &TestNode, version: &str) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let waits = format!("cd '{}'; touch began; until [ -e {GOES_ON} ]; do sleep 0.1; done", folder.path().display());
    release(&hub.admin(), version, &script(&format!("({waits})")));
    move_to(hub, version);
    wait::until("the restart", SOON, || folder.path().join("began").exists().then_some(()));
    folder
}

#[test]
fn a_dead_line_counts_against_no_version_and_confirmation_is_not_the_last_chance() {
    let (mut hub, shop) = hub_and_shop(None);
    let folder = begin_and_pause(&hub, "9.4.0");
    hub.stop();
    fs::write(folder.path().join(GOES_ON), "").unwrap();
    until_status(&shop, &["waiting", "has not reached another site, so this one tries"]);
    // The installed version reaches no site either, so the line is to blame.
    until_status(&shop, &["current", "9.4.0"]);
    // The new version is unproven, and gives way in each round until it has reached a site.
    wait::until("the next round", SOON * 2, || shop.log().contains("restarting to see whether").then_some(()));
    until_status(&shop, &[INSTALLED, "so this one tries"]);
    until_status(&shop, &["current", "9.4.0", "has not reached another site yet"]);
    hub.restart();
    until_status(&shop, &["current", "9.4.0", r#""reason":null"#]);
}
