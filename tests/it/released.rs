//! Data that a released version stored opens completely, in place and through a back-up.
//!
//! Each folder of `tests/released` has a data directory that the version of its name wrote, and that version's
//! responses.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tests::image::digest_of;
use tests::node::{Setup, TestNode};
use tests::{process, push, wait};

use crate::mesh::{SOON, invite, setup, tags};

pub(crate) fn previous() -> PathBuf {
    std::env::var_os("PORTOLAN_PREVIOUS").expect("PORTOLAN_PREVIOUS names a binary").into()
}

/// Whether today's response includes all of the recorded one. It may have more fields.
fn includes(today: &Value, recorded: &Value) -> bool {
    match (today, recorded) {
        (Value::Object(today), Value::Object(recorded)) => {
            recorded.iter().all(|(name, value)| today.get(name).is_some_and(|found| includes(found, value)))
        }
        (Value::Array(today), Value::Array(recorded)) => {
            today.len() == recorded.len() && today.iter().zip(recorded).all(|(found, value)| includes(found, value))
        }
        _ => today == recorded,
    }
}

fn answers_as_recorded(data: PathBuf, recorded: &Value) {
    let config = format!("[mesh]\nlisten = \"127.0.0.1:{}\"\ndiscover = \"off\"\n", tests::port::free());
    // No password is given: the stored ones count.
    let node = TestNode::with(Setup { data: Some(data), made_up_password: true, config, ..Setup::default() });
    let client = |user: Option<&str>| match user {
        Some(user) => node.web().signed_in(user, recorded["passwords"][user].as_str().unwrap()),
        None => node.web(),
    };
    for user in recorded["passwords"].as_object().unwrap().keys() {
        client(Some(user)).get("/v2/").expect(200);
    }
    for row in recorded["answers"].as_array().unwrap() {
        let answer = client(row["user"].as_str()).get(row["path"].as_str().unwrap());
        let body: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        let today = json!({"status": answer.status, "digest": digest_of(&answer.body), "body": body});
        assert!(includes(&today, &row["answer"]), "recorded: {row}\ntoday: {today}");
    }
    push::image(&client(Some("admin")), "team/app", "upgraded", "upgraded");
    node.cli(&["scrub"]).expect_success();
    node.cli(&["audit", "verify"]).expect_success();
}

#[test]
#[ignore = "wants the binary of the version before in PORTOLAN_PREVIOUS: tests/long builds it"]
fn snapshots_of_the_version_before_serve_for_a_rebuild_and_for_the_way_back() {
    let mut node = TestNode::with(Setup { program: Some(previous()), ..Setup::default() });
    push::image(&node.admin(), "library/app", "1", "one");
    // The back-up has the running node take a snapshot.
    let way_back = tempfile::tempdir().unwrap();
    crate::backup::move_by_pipe(&node.data(), way_back.path()).expect_success();
    node.setup_mut().program = None;
    for expected in [&["1"][..], &["1", "2"]] {
        node.stop();
        std::fs::write(node.data().join("meta.redb"), "damaged").unwrap();
        let said = node.cli(&["rebuild-index", "--yes"]).expect_success().everything();
        assert!(said.contains("differs in 0 places"), "{said}");
        node.restart();
        assert_eq!(tags(&node, "library/app"), expected);
        node.cli(&["snapshot"]).expect_success();
        push::image(&node.admin(), "library/app", "2", "two");
        node.cli(&["snapshot"]).expect_success();
    }
    let node =
        TestNode::with(Setup { program: Some(previous()), data: Some(way_back.path().into()), ..Setup::default() });
    node.admin().get("/v2/library/app/manifests/1").expect(200);
}

#[test]
#[ignore = "wants the binary of the version before in PORTOLAN_PREVIOUS: tests/long builds it"]
fn a_site_of_the_version_before_lists_the_images_of_others_after_its_upgrade() {
    let hub = TestNode::with(setup(None));
    let mut edge = TestNode::with(Setup { program: Some(previous()), ..setup(Some(invite(&hub, "edge", &[]))) });
    push::project(&hub.admin(), "app", true);
    // The old version fetches the second manifest, but can't get the first.
    edge.stop();
    let absent = push::image(&hub.admin(), "app/ci", "1", "absent");
    let hex = absent.digest.trim_start_matches("sha256:");
    std::fs::remove_file(hub.data().join("blobs/sha256").join(&hex[..2]).join(hex)).unwrap();
    push::image(&hub.admin(), "app/ci", "2", "stored");
    edge.restart();
    let listed = |node: &TestNode| node.web().get("/api/v2.0/projects/app/repositories/ci/artifacts").json();
    wait::until("the second manifest", SOON, || (edge.web().get("/v2/app/ci/manifests/2").status == 200).then_some(()));
    wait::until("both tags", SOON, || (tags(&edge, "app/ci").len() == 2).then_some(()));
    edge.stop();
    edge.setup_mut().program = None;
    edge.restart();
    assert_eq!(listed(&edge).as_array().unwrap().len(), 2);
    edge.cli(&["snapshot"]).expect_success();
    edge.stop();
    std::fs::remove_file(edge.data().join("meta.redb")).unwrap();
    let said = edge.cli(&["rebuild-index", "--yes"]).expect_success().everything();
    assert!(said.contains("differs in 0 places"), "{said}");
}

fn versions() -> Vec<PathBuf> {
    let entries = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("released")).unwrap();
    entries.map(|entry| entry.unwrap().path()).filter(|path| path.is_dir()).collect()
}

fn opens_whole(version: &Path) {
    let recorded: Value = serde_json::from_slice(&std::fs::read(version.join("answers.json")).unwrap()).unwrap();
    let (folder, packed) = (tempfile::tempdir().unwrap(), version.join("data.tar.xz"));
    process::output("tar", &["-xf", packed.to_str().unwrap(), "-C", folder.path().to_str().unwrap()]);
    let (data, restored) = (folder.path().join("data"), folder.path().join("restored"));
    let told = crate::backup::move_by_pipe(&data, &restored).expect_success().stdout();
    let reader = recorded["oldest_reader"].as_str().unwrap();
    assert!(told.contains(&format!("{reader} and later can serve")), "{told}");
    answers_as_recorded(data, &recorded);
    answers_as_recorded(restored, &recorded);
}

#[test]
fn stored_data_of_the_oldest_version_opens_whole() {
    opens_whole(versions().iter().min().unwrap());
}

#[test]
#[ignore = "long: tests/long released"]
fn stored_data_of_every_version_opens_whole() {
    versions().iter().for_each(|version| opens_whole(version));
}
