//! Data that a released version stored opens whole, in place and by way of a back-up.
//!
//! Each folder of `tests/released` has a data directory that the version of its name wrote, and the answers it gave.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tests::image::digest_of;
use tests::node::{Setup, TestNode};
use tests::{process, push};

/// Whether today's answer has all that the recorded one had; it may have more fields.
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
fn every_released_version_s_data_gives_the_answers_it_gave() {
    let versions = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("released")).unwrap();
    for version in versions.map(|entry| entry.unwrap().path()) {
        let recorded: Value = serde_json::from_slice(&std::fs::read(version.join("answers.json")).unwrap()).unwrap();
        let (folder, packed) = (tempfile::tempdir().unwrap(), version.join("data.tar.xz"));
        process::output("tar", &["-xf", packed.to_str().unwrap(), "-C", folder.path().to_str().unwrap()]);
        let (data, restored) = (folder.path().join("data"), folder.path().join("restored"));
        let told = crate::backup::move_by_pipe(&data, &restored).expect_success().stdout();
        assert!(told.contains(&format!("{} and later can serve", version.file_name().unwrap().display())), "{told}");
        answers_as_recorded(data, &recorded);
        answers_as_recorded(restored, &recorded);
    }
}
