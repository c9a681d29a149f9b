//! Replication rules against real registries: Debian's `docker-registry` with a token service, and another Portolan; and against
//! imitations of hosted ones.

mod distribution;
mod events;
mod hosted;
mod imitation;
pub(crate) mod line;
mod rules;
mod selection;
mod transfers;
mod vendors;

use serde_json::{Value, json};
use tests::image::digest_of;
use tests::mesh::{SOON, said};
use tests::node::{ADMIN, PASSWORD, TestNode};
use tests::web::Web;
use tests::{push, wait};

use crate::harbor::kit::{attach, attaching, create, named, read};
use crate::import::{about, assert_whole};

/// Runs `portolan replication rule` with words that have no spaces.
#[track_caller]
fn replication(node: &TestNode, line: &str) -> Value {
    said(node, &["replication", "rule"].into_iter().chain(line.split(' ')).collect::<Vec<_>>())
}

fn add_upstream(node: &TestNode, name: &str, (kind, url): (&str, &str), login: (&str, &str), realms: &[&str]) {
    let credential = json!({"access_key": login.0, "access_secret": login.1});
    let body = json!({"name": name, "type": kind, "url": url, "credential": credential, "realms": realms});
    create(&node.admin(), "/registries", &body);
}

fn add_portolan(node: &TestNode, name: &str, url: &str) {
    add_upstream(node, name, ("harbor", url), (ADMIN, PASSWORD), &[]);
}

/// Bytes that follow from a seed.
fn layer(seed: &str, size: usize) -> Vec<u8> {
    let mut bytes = digest_of(seed.as_bytes()).repeat(size / 71 + 1).into_bytes();
    bytes.truncate(size);
    bytes
}

/// An index of two images that share a layer, with a referrer, a referrer of that, one of a child, and a cosign tag.
struct Release {
    index: Vec<u8>,
    /// Each with its subject.
    referrers: Vec<(Vec<u8>, String)>,
    signature: String,
}

impl Release {
    fn push(web: &Web, repository: &str, tag: &str, shared: &[u8]) -> Self {
        push::blob(web, repository, shared);
        let child = |platform: &str| {
            let config = json!({"architecture": platform, "os": "linux", "tag": tag}).to_string().into_bytes();
            push::blob(web, repository, &config);
            let manifest = push::image_manifest(&config, &[shared]).to_string().into_bytes();
            push::manifest(web, repository, &digest_of(&manifest), &manifest).expect(201);
            manifest
        };
        let children = ["amd64", "arm64"].map(child);
        let index = push::index(&[&children[0], &children[1]]).to_string().into_bytes();
        push::manifest(web, repository, tag, &index).expect(201);
        let report = about(web, repository, &index, "application/vnd.example.report");
        let referrers = vec![
            (about(web, repository, &report, "application/vnd.example.signature"), digest_of(&report)),
            (about(web, repository, &children[1], "application/spdx+json"), digest_of(&children[1])),
            (about(web, repository, &index, "application/vnd.example.signature"), digest_of(&index)),
            (report, digest_of(&index)),
        ];
        Self { signature: attach(web, repository, &digest_of(&index), "sig"), index, referrers }
    }

    /// Fails unless a Portolan has all of it, byte by byte.
    #[track_caller]
    fn assert_at(&self, web: &Web, repository: &str, tag: &str) {
        assert_whole(web, repository, tag, &self.index);
        for (referrer, subject) in &self.referrers {
            assert_whole(web, repository, &digest_of(referrer), referrer);
            let listed = web.get(&format!("/v2/{repository}/referrers/{subject}")).expect(200).text();
            assert!(listed.contains(&digest_of(referrer)), "{listed}");
        }
        assert_eq!(named(web, repository, &attaching(&digest_of(&self.index), "sig")).as_ref(), Some(&self.signature));
    }
}

/// Waits for the end of an execution, which must have this status. Returns it and the logs of its tasks.
#[track_caller]
fn ends(node: &TestNode, id: &Value, status: &str) -> (Value, String) {
    let (admin, path) = (node.admin(), format!("/replication/executions/{id}"));
    let ended = wait::until("the end of an execution", SOON, || {
        Some(read(&admin, &path)).filter(|execution| execution["status"] != "InProgress")
    });
    let log = replication(node, &format!("log {id}"))["log"].as_str().unwrap().to_owned();
    assert_eq!(ended["status"], status, "{ended}\n{log}");
    (ended, log)
}

#[track_caller]
fn run(node: &TestNode, rule: &str, status: &str) -> (Value, String) {
    ends(node, &replication(node, &format!("run {rule}"))["id"], status)
}
