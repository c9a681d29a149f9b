//! ACME against Pebble, with the configuration that `docs/how-to/acme.md` prints.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use serde_json::json;
use tests::mesh::{has_project, invite, said, setup};
use tests::node::Setup;
use tests::pebble::{self, Pebble};
use tests::{port, tools};

use super::*;

const PAGE: &str = include_str!("../../../docs/how-to/acme.md");
const NAME: &str = "registry.example.org";
const ASKING: &str = "asking for an HTTPS certificate";
const NEW_ACCOUNT: &str = "has a new ACME account";

/// The page's configuration for another CA, with the blocks under these headings. The environment replaces addresses and paths.
fn configured(ca: &Pebble, headings: &[&str]) -> Setup {
    let block = |heading: &&str| {
        let section = PAGE.split_once(&format!("## {heading}\n")).unwrap().1;
        section.split_once("```toml\n").unwrap().1.split_once("```").unwrap().0
    };
    let config = ["Let's Encrypt", "Another CA"].iter().chain(headings).map(block).collect();
    let mut setup = Setup { config, telemetry: Some(port::free()), ..Setup::default() };
    set(&mut setup, "http.acme.directory", ca.directory());
    set(&mut setup, "http.acme.roots", ca.roots().display());
    setup
}

fn set(setup: &mut Setup, key: &str, value: impl std::fmt::Display) {
    setup.environment.push((base::config::load::env_name(key), value.to_string()));
}

fn port_of(node: &TestNode) -> u16 {
    node.registry().host.rsplit(':').next().unwrap().parse().unwrap()
}

fn logged(node: &TestNode, text: &str) -> usize {
    node.log().matches(text).count()
}

#[test]
fn a_certificate_by_tls_alpn_outlasts_the_ca_and_follows_the_names() {
    tools::need(&[pebble::PROGRAM]);
    let mut ca = Pebble::stopped();
    let mut node = TestNode::with(configured(&ca, &[]));
    reports(&node, "can't be reached", "check the uplink");
    assert_eq!(metrics(&node.telemetry(), "acme"), [0, 1]);
    ca.start(json!({ "tlsPort": port_of(&node) }));
    let first = Connection::to(&node, NAME, &ca.issuer()).certificate();
    let expiry = said(&node, &["status"])["https"]["validity"]["not_after"].as_u64().unwrap();
    assert_eq!(metrics(&node.telemetry(), "acme"), [expiry / 1000, 0]);
    assert!(node.log().contains(&format!("docker login {NAME}:")));
    let file = node.data().join("identity/acme");
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);

    // A start needs no CA, and orders nothing.
    ca.stop();
    node.kill9();
    let asked = logged(&node, ASKING);
    node.restart();
    assert_eq!(Connection::now(&node, NAME, &ca.issuer()).unwrap().certificate(), first);
    assert!(node.cli(&["status"]).expect_success().stdout().contains("renewal in"));
    assert_eq!(logged(&node, ASKING), asked);

    // With another name the old certificate serves until the CA is back, which has forgotten the account.
    node.stop();
    set(node.setup_mut(), "http.acme.names", format!("{NAME},images.example.org"));
    node.restart();
    assert_eq!(Connection::now(&node, NAME, &ca.issuer()).unwrap().certificate(), first);
    ca.start(json!({ "tlsPort": port_of(&node) }));
    Connection::to(&node, "images.example.org", &ca.issuer());

    node.stop();
    fs::write(&file, "damaged").unwrap();
    node.restart();
    Connection::to(&node, NAME, &ca.issuer());
    assert_eq!(logged(&node, NEW_ACCOUNT), 3);
}

#[test]
fn a_bound_account_renews_by_http_during_a_push() {
    tools::need(&[pebble::PROGRAM]);
    let (mut ca, http, secret) = (Pebble::stopped(), port::free(), "k-_0".repeat(16));
    ca.start(json!({
        "httpPort": http,
        "certificateValidityPeriod": 10,
        "externalAccountBindingRequired": true,
        "externalAccountMACKeys": { "kid-1": secret },
    }));
    reports(&TestNode::with(configured(&ca, &[])), "externalAccountRequired", "set http.acme.eab_id");

    let key = tempfile::NamedTempFile::new().unwrap();
    fs::write(&key, format!("{secret}\n")).unwrap();
    let mut bound = configured(&ca, &["Validate on port 80", "External account binding"]);
    set(&mut bound, "http.acme.http_listen", format!("127.0.0.1:{http}"));
    set(&mut bound, "http.acme.eab_key_file", key.path().display());
    let mut node = TestNode::with(bound);
    let open = Connection::to(&node, NAME, &ca.issuer());
    let first = open.certificate();
    open.push_across(|| {
        wait::until("the renewal", SOON, || {
            Connection::now(&node, NAME, &ca.issuer()).filter(|new| new.certificate() != first)
        });
    });
    assert_eq!(logged(&node, NEW_ACCOUNT), 1);
    for path in ["/", "/v2/", "/metrics", "/api/v2.0/projects", "/.well-known/acme-challenge/unknown"] {
        Web::new(&format!("http://127.0.0.1:{http}"), None).get(path).expect(404);
    }

    node.stop();
    fs::write(&key, "not a key").unwrap();
    assert!(!node.try_launch() && node.log().contains("holds no key in base64"), "{}", node.log());
}

#[test]
fn a_failed_validation_is_explained_and_restarts_do_not_flood_the_ca() {
    tools::need(&[pebble::PROGRAM]);
    let mut ca = Pebble::stopped();
    let misled = configured(&ca, &[]);
    // The port at which the CA validates leads to the wrong listener.
    ca.start(json!({ "tlsPort": misled.telemetry }));
    let mut node = TestNode::with(misled);
    let cause = format!("could not validate {NAME}");
    reports(&node, &cause, "port 443 leads to http.listen");
    for attempt in 1..=4 {
        wait::until("the failure", SOON, || (logged(&node, &cause) == attempt).then_some(()));
        node.kill9();
        set(node.setup_mut(), "http.acme.email", format!("ops-{attempt}@example.org"));
        node.restart();
    }
    reports(&node, "within the CA's rate limits", "next attempt in");
    assert_eq!((logged(&node, ASKING), logged(&node, NEW_ACCOUNT)), (4, 1));
}

#[test]
fn sites_the_ca_and_clients_share_the_https_port() {
    tools::need(&[pebble::PROGRAM]);
    let mut ca = Pebble::stopped();
    let mut first = TestNode::with(configured(&ca, &[]));
    first.stop();
    let https = first.registry().host;
    let unused = || format!("127.0.0.1:{}", port::free());
    for (key, value) in [("mesh.listen", unused()), ("mesh.advertise", unused()), ("mesh.https", https.clone())] {
        set(first.setup_mut(), key, value);
    }
    first.restart();
    // A site joins before there is a certificate, and the HTTPS port is its only way in.
    let mut joins = setup(Some(invite(&first, "shop", &[])));
    set(&mut joins, "mesh.advertise", unused());
    let shop = TestNode::with(joins);
    ca.start(json!({ "tlsPort": port_of(&first) }));
    Connection::to(&first, NAME, &ca.issuer());
    first.cli(&["project", "create", "later"]).expect_success();
    wait::until("the project", SOON, || has_project(&shop, "later").then_some(()));
    let sites = said(&shop, &["mesh", "sites"]);
    assert!(sites.as_array().unwrap().iter().any(|site| site["remote"] == https), "{sites}");
}
