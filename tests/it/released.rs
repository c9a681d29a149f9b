//! Data that a released version stored opens completely, in place and through a back-up, and as a mesh.
//!
//! Each folder of `tests/released` has a data directory that the version of its name wrote, and that version's
//! responses.

use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use protocol::record::FormatLevel;
use serde_json::{Value, json};
use tests::image::digest_of;
use tests::mesh::{SOON, said, site, tags};
use tests::net::Network;
use tests::node::{Setup, TestNode};
use tests::{process, push, wait};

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

fn versions() -> Vec<PathBuf> {
    let entries = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("released")).unwrap();
    entries.map(|entry| entry.unwrap().path()).filter(|path| path.is_dir()).collect()
}

fn recorded_by(version: &Path) -> Value {
    serde_json::from_slice(&std::fs::read(version.join("answers.json")).unwrap()).unwrap()
}

fn unpack(version: &Path) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let packed = version.join("data.tar.xz");
    process::output("tar", &["-xf", packed.to_str().unwrap(), "-C", folder.path().to_str().unwrap()]);
    folder
}

fn opens_whole(version: &Path) {
    let recorded = recorded_by(version);
    let folder = unpack(version);
    let (data, restored) = (folder.path().join("data"), folder.path().join("restored"));
    let told = crate::backup::move_by_pipe(&data, &restored).expect_success().stdout();
    let reader = recorded["oldest_reader"].as_str().unwrap();
    assert!(told.contains(&format!("{reader} and later can serve")), "{told}");
    answers_as_recorded(data, &recorded);
    answers_as_recorded(restored, &recorded);
}

/// The skew that sets a clock to an hour after a file was written, when the grants in the data had not expired.
#[expect(clippy::disallowed_methods, reason = "a real node goes by the real time")]
fn skew_to_an_hour_after(file: &Path) -> i64 {
    let seconds = |time: SystemTime| time.duration_since(UNIX_EPOCH).unwrap().as_secs().cast_signed();
    seconds(file.metadata().unwrap().modified().unwrap()) + 3600 - seconds(SystemTime::now())
}

/// Starts both sites of a version's mesh with this program, as after an upgrade while they were stopped.
fn opens_as_a_mesh(version: &Path) {
    let recorded = recorded_by(version);
    let folder = unpack(version);
    let skew = skew_to_an_hour_after(&folder.path().join("data/meta.redb"));
    // The data names the ports at which the sites know each other, so they get a loopback of their own.
    let network = Network::new(33);
    let host = network.backbone_host();
    let start = |data: &str, port: u16| {
        TestNode::with(Setup {
            data: Some(folder.path().join(data)),
            config: format!("[mesh]\nlisten = \"127.0.0.1:{port}\"\ndiscover = \"off\"\n"),
            space: Some(host.space().clone()),
            made_up_password: true,
            skew,
            ..Setup::default()
        })
    };
    let advice_on_versions = |node: &TestNode| {
        let listed: Value = serde_json::from_str(&node.cli(&["problem", "list", "--output", "json"]).stdout()).unwrap();
        let problem = listed["problems"].as_array().unwrap().iter().find(|problem| problem["kind"] == "old_version");
        problem.map(|problem| problem["advice"].as_str().unwrap().to_owned())
    };

    let hub = start("data", 27420);
    assert_eq!(said(&hub, &["mesh", "status"])["level"], FormatLevel::FLOOR.0);
    let advice = advice_on_versions(&hub);
    if version.ends_with("0.6.0") {
        assert_eq!(advice, None);
    } else {
        assert!(advice.as_ref().is_some_and(|advice| advice.contains("Upgrade and start shop")), "{advice:?}");
    }
    // Only level 5 has the record that carries a label.
    said(&hub, &["mesh", "label", "shop", "upgraded=yes"]);

    let shop = start("shop", 27421);
    wait::until("the label", SOON, || (site(&shop, "shop")?["labels"]["upgraded"] == "yes").then_some(()));
    for node in [&hub, &shop] {
        wait::until("no site to count as old", SOON, || advice_on_versions(node).is_none().then_some(()));
    }
    let ben = |node: &TestNode| node.web().signed_in("ben", recorded["passwords"]["ben"].as_str().unwrap());
    for (from, to, tag) in [(&hub, &shop, "new-at-hub"), (&shop, &hub, "new-at-shop")] {
        let image = push::image(&ben(from), "team/app", tag, tag);
        let get = |path: String| ben(to).get(&format!("/v2/team/app/{path}")).body;
        wait::until("the new image", SOON, || (get(format!("manifests/{tag}")) == image.manifest).then_some(()));
        assert_eq!(get(format!("blobs/{}", digest_of(&image.layers[0]))), image.layers[0]);
    }
    for node in [&hub, &shop] {
        for tag in ["v2", "from-shop"] {
            let path = format!("/v2/team/app/manifests/{tag}");
            ben(node).get(&path).expect(200);
            node.web().get(&path).expect(401);
        }
    }
}

#[test]
fn a_mesh_of_the_oldest_version_works_after_an_upgrade_of_its_stopped_sites() {
    opens_as_a_mesh(versions().iter().min().unwrap());
}

#[test]
#[ignore = "long: tests/long released"]
fn stored_data_of_every_version_opens_as_a_mesh() {
    versions().iter().for_each(|version| opens_as_a_mesh(version));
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
