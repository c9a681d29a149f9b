//! `portolan keep` with files and with a cluster.

use std::fs;

use serde_json::{Value, json};
use tests::mesh::SOON;
use tests::node::{self, TestNode};
use tests::process::{self, Signal};
use tests::{push, wait};

use super::{ApiServer, cli, follower, words};

#[test]
fn a_list_is_read_as_editors_save_it_and_an_empty_one_replaces_nothing() {
    let (node, file) = (TestNode::plain(), tempfile::NamedTempFile::new().unwrap());
    let path = file.path().to_str().unwrap();
    push::image(&node.admin(), "library/till", "1", "till");
    let text = "\u{feff}# tills\r\n\r\n own.example/library/till:1 # new\r\nown.example/library/till:1";
    for bytes in [text.as_bytes().to_vec(), text.encode_utf16().flat_map(u16::to_le_bytes).collect()] {
        fs::write(path, bytes).unwrap();
        assert!(cli(&node, &format!("keep tills --from {path} --host own.example --wait 1m")).contains("1 of 1"));
    }
    fs::write(path, "# nothing\n").unwrap();
    assert!(node.cli(&["keep", "tills", "--from", path]).expect_failure().contains("names no image"));
    assert!(cli(&node, "keep").contains("1 of 1"));
    assert_eq!(node.cli(&["keep", "tills", "--image", "other.example/app", "--wait", "1s"]).code(), Some(7));
    cli(&node, "keep tills --delete --yes");
    assert_eq!(node.cli(&["keep", "tills"]).code(), Some(3));
}

#[test]
fn a_cluster_is_reported_whole_or_not_at_all() {
    let cluster = ApiServer::start();
    let lists = |name: &str, items: Value| cluster.answers(name, 200, &json!({ "metadata": {}, "items": items }));
    let pod = |image: &str| json!({ "spec": { "containers": [{ "name": "c", "image": image }] } });
    let workload = |image: &str| json!({ "spec": { "template": pod(image) } });
    let digest = tests::image::digest_of(b"running");
    let running = json!({
        "spec": {
            "containers": [{ "name": "a", "image": "app" }, { "image": "local", "imagePullPolicy": "Never" }],
            "initContainers": [{ "name": "i", "image": "init" }],
            "ephemeralContainers": [{ "name": "e", "image": "debug" }],
            "volumes": [{ "image": { "reference": "volume" } }, { "emptyDir": {} }],
        },
        "status": {
            "containerStatuses": [{ "name": "a", "imageID": format!("docker.io/library/app@{digest}") }],
            "initContainerStatuses": [{ "name": "i", "imageID": format!("other.example/init@{digest}") }],
            "ephemeralContainerStatuses": [{ "name": "e", "imageID": digest }],
        },
    });
    cluster.answers("pods", 200, &json!({ "metadata": { "continue": "+2" }, "items": [running] }));
    let (mut ended, mut revision) = (pod("ended"), workload("revision"));
    ended["status"] = json!({ "phase": "Succeeded" });
    revision["metadata"] = json!({ "ownerReferences": [{ "kind": "Deployment" }] });
    lists("pods+2", json!([pod("paged"), ended]));
    for kind in ["deployments", "statefulsets", "daemonsets", "jobs"] {
        lists(kind, json!([workload(kind)]));
    }
    lists("replicasets", json!([workload("bare"), revision]));
    lists("cronjobs", json!([{ "spec": { "jobTemplate": workload("cron") } }]));
    let info = json!({ "operatingSystem": "linux", "architecture": "arm64" });
    lists("nodes", json!([{ "status": { "nodeInfo": info, "images": [{ "names": ["k8s/pause:3", "old:1"] }] } }]));

    let arguments = words("keep cluster --kubernetes --dry-run -o json");
    let report = process::run(&node::binary(), &arguments, &cluster.environment(), None).expect_success().stdout();
    let report: Value = serde_json::from_str(&report).unwrap();
    let names = "app bare cron daemonsets debug deployments init jobs k8s/pause:3 paged statefulsets volume";
    let images = names.split(' ').map(|name| json!({ "image": name, "digest": (name == "app").then_some(&digest) }));
    assert_eq!(report["images"], images.collect::<Value>());
    assert_eq!(report["platforms"], json!(["linux/arm64"]));

    let (node, log) = (TestNode::plain(), tempfile::NamedTempFile::new().unwrap());
    let line = format!("keep cluster --kubernetes --data {}", node.data().display());
    let mut reporter = follower(&line, &cluster, log.path());
    let prints = |text: &str| wait::until(text, SOON, || reporter.log().contains(text).then_some(()));
    prints("of 12 images");
    cluster.answers("pods+2", 410, &json!({ "message": "the list has expired" }));
    prints("the list has expired");
    assert!(cli(&node, "keep cluster").contains("of 12 images"));
    cluster.write("token", "second");
    lists("pods+2", json!([]));
    prints("of 11 images");
    reporter.signal(Signal::Term);
    assert!(reporter.await_end(SOON).success());
}
