//! `portolan mirror`: files that follow the node, private caches, and printed settings.

use std::fs;

use serde_json::json;
use tests::containerd::{Containerd, PROGRAMS};
use tests::mesh::SOON;
use tests::node::{ADMIN, PASSWORD, Setup, TestNode};
use tests::process::{self, Signal};
use tests::{port, push, tools, wait};

use super::{ApiServer, cli, follower};

/// A node with the alias `own.example`, and the public cache `hub` of the registry at `url`.
fn site(url: &str) -> TestNode {
    let environment = vec![("PORTOLAN__HTTP__ALIASES".to_owned(), "own.example".to_owned())];
    let node = TestNode::with(Setup { environment, ..Setup::default() });
    cli(&node, &format!("upstream create up --url {url} --public --private-address"));
    cli(&node, "project create hub --public --upstream up");
    node
}

fn unused_url() -> String {
    format!("http://127.0.0.1:{}", port::free())
}

#[test]
fn files_follow_the_node_until_the_daemon_set_is_deleted() {
    let (upstream, cluster, machine) = (TestNode::plain(), ApiServer::start(), tempfile::tempdir().unwrap());
    push::project(&upstream.admin(), "base", true);
    push::image(&upstream.admin(), "base/pause", "1", "pause");
    let (far, offline) = (upstream.registry().address(), unused_url());
    let mut node = site(&far);
    let (url, registry, root) = (node.registry().address(), far.replace("http://", ""), machine.path().display());
    let hosts = machine.path().join("etc/containerd/certs.d");
    let file = |host: &str| hosts.join(host).join("hosts.toml");
    let read = |host: &str| fs::read_to_string(file(host)).unwrap_or_default();
    let until = |what: &str, holds: &dyn Fn() -> bool| wait::until(what, SOON, || holds().then_some(()));
    let theirs = "server = \"https://theirs.example\"\n";
    for host in ["own.example", "theirs.example"] {
        fs::create_dir_all(hosts.join(host)).unwrap();
        fs::write(file(host), theirs).unwrap();
    }
    let ready = machine.path().join("ready");
    let make_ca =
        format!("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=ca -keyout {root}/key -out {root}/ca.crt");
    process::output("sh", &["-c", &make_ca]);
    let line = format!(
        "mirror setup containerd --root {root} --node {offline} --node {url} --essential {registry}/base/pause:1 \
         --ready-file {root}/ready --daemon-set mirrors --ca {root}/ca.crt"
    );
    let start = || follower(&line, &cluster, &machine.path().join("log"));
    let mut running = start();
    until("readiness", &|| ready.exists());
    cli(&node, &format!("mirror ready {root}/ready"));
    let alias = read("own.example");
    assert!(alias.starts_with(theirs) && alias.find(&url).unwrap() < alias.find(&offline).unwrap(), "{alias}");
    assert!(alias.contains(&format!("ca = \"{root}/ca.crt\"")), "{alias}");
    assert_eq!(fs::read_dir(hosts.parent().unwrap()).unwrap().count(), 1, "a pod can write only the folder of hosts");

    let falls_back = || read(&registry).contains(&format!("://{registry}\""));
    assert!(falls_back());
    let key = format!("openssl ecparam -name prime256v1 -genkey | openssl ec -pubout -out {root}/ci.pub");
    process::output("sh", &["-c", &key]);
    cli(&node, &format!("signer create ci --file {root}/ci.pub"));
    cli(&node, "gate create apps --project hub --mode enforce --signed ci --repository apps/**");
    until("the gate to end the fallback", &|| !falls_back());
    node.stop();
    until("a fallback for the pause image", &falls_back);
    assert!(ready.exists() && read("own.example") == alias);
    node.restart();
    until("the node to serve the pause image", &|| !falls_back());
    cli(&node, "gate create all --project hub --mode enforce --signed ci");
    until("a fallback for the refused pause image", &falls_back);

    fs::write(file("own.example"), "# edited\n").unwrap();
    cli(&node, "project edit hub --public false");
    until("the cache's file to go", &|| !file(&registry).exists() && !ready.exists());
    assert_eq!(read("own.example"), "# edited\n");
    fs::remove_file(file("own.example")).unwrap();

    for (status, remains) in [(200, alias.as_str()), (500, alias.as_str()), (404, theirs)] {
        cluster.answers("mirrors", status, &json!({ "metadata": {} }));
        if !running.is_running() {
            running = start();
        }
        until("readiness", &|| ready.exists());
        running.signal(Signal::Term);
        running.await_end(SOON);
        assert_eq!(read("own.example"), remains, "{status}");
        fs::remove_file(&ready).unwrap();
    }
    assert_eq!((fs::read_dir(&hosts).unwrap().count(), read("theirs.example").as_str()), (2, theirs));
}

#[test]
fn real_client_over_a_private_cache_with_one_site_offline() {
    tools::need(&PROGRAMS);
    let (upstream, machine) = (TestNode::plain(), tempfile::tempdir().unwrap());
    push::project(&upstream.admin(), "base", true);
    push::image(&upstream.admin(), "base/app", "1", "app");
    let far = upstream.registry().address();
    let (mut node, registry, root) = (site(&far), far.replace("http://", ""), machine.path().display());
    cli(&node, "project edit hub --public false");
    push::project(&node.admin(), "shop", false);
    push::image(&node.admin(), "shop/till", "1", "till");
    // The public URL leads to the site that is offline.
    let (url, offline) = (node.registry().address(), unused_url());
    node.stop();
    node.setup_mut().environment.push(("PORTOLAN__HTTP__PUBLIC_URL".into(), offline.clone()));
    node.restart();

    let [cached, unknown] = [registry.as_str(), "nobody.example"].map(|ns| {
        let path = format!("/v2/base/app/manifests/1?ns={ns}");
        node.web().get(&path).expect(404);
        let answer = node.web().send("GET", &path, &[("portolan-login", "true")], &[]).expect(401);
        (answer.header("WWW-Authenticate").to_owned(), answer.json()["errors"][0]["message"].clone())
    });
    assert_eq!(cached, unknown);

    let engine = Containerd::start();
    let (ctr, hosts) = (engine.client(&node.registry()), format!("{root}/etc/containerd/certs.d"));
    let fetch = |image: &str, password: &str| {
        ctr.run(&["content", "fetch", "--hosts-dir", &hosts, "--user", &format!("{ADMIN}:{password}"), image])
    };
    let (setup, image) = (format!("mirror setup containerd --root {root}"), format!("{registry}/base/app:1"));
    cli(&node, &format!("{setup} --private {registry} --node {offline} --node {url} --fallback=false"));
    fetch("own.example/shop/till:1", PASSWORD).expect_success();
    fetch(&image, PASSWORD).expect_success();
    cli(&node, &format!("{setup} --private {registry} --node {url} --node {offline}"));
    fetch(&image, PASSWORD).expect_success();
    fetch(&image, "wrong").expect_failure();
    assert!(!fs::read_to_string(format!("{hosts}/{registry}/hosts.toml")).unwrap().contains(&registry));
}

#[test]
fn settings_are_printed_for_systems_that_write_their_own_files() {
    let node = site(&unused_url());
    for (system, part) in [
        (
            "talos",
            "name: \"own.example\"\nendpoints:\n  - url: \"https://a\"\n  - url: \"https://b\"\nskipFallback: true",
        ),
        ("bottlerocket", "registry = \"own.example\"\nendpoint = [\"https://a\", \"https://b\"]"),
        ("openshift", "mirrors: [\"a/hub\", \"b/hub\"]\n      mirrorSourcePolicy: NeverContactSource"),
    ] {
        let text = cli(&node, &format!("mirror print {system} --node https://a --node https://b --fallback=false"));
        assert!(text.contains(part), "{text}");
    }
}
