//! Users of `OpenID` Connect providers, their access keys, and the tokens of workloads, against the real
//! `oidc-provider`.

mod dex;
mod harbor;
mod keys;
mod providers;
mod sites;
mod users;
mod workloads;

use std::fs;

use serde_json::{Value, json};
use tests::mesh::accounts::made;
use tests::mesh::said;
use tests::node::TestNode;
use tests::oidc::{Browser, CLIENT_SECRET, TestProvider};
use tests::push;
use tests::web::{Answer, Web};

const MANIFEST: &str = "/v2/team/app/manifests/1";
const AUDIENCE: &str = "registry.example";

fn address(node: &TestNode) -> String {
    node.registry().address()
}

fn put(web: &Web, target: &str, body: &Value) -> Answer {
    web.send("PUT", &format!("/api/v2.0{target}"), &[("Content-Type", "application/json")], body.to_string().as_bytes())
}

/// Creates the private project `team` with the image `app:1`.
fn open_team(node: &TestNode) {
    made(&node.admin(), "/projects", &json!({ "project_name": "team" }));
    push::image(&node.admin(), "team/app", "1", "app");
}

/// Adds the provider as `corp`, and makes its group `devs` developers of `team`. Returns the provider's path.
fn connect(node: &TestNode, provider: &TestProvider) -> String {
    let body = json!({
        "name": "corp", "issuer": provider.issuer(), "client_id": "portolan", "client_secret": CLIENT_SECRET,
        "certificates": fs::read_to_string(provider.root()).unwrap(), "parameters": ["prompt=consent"],
        "admin_groups": ["root"], "refresh": "1s", "logout": true,
    });
    let id = made(&node.admin(), "/identity/providers", &body);
    map_developers(node);
    format!("/identity/providers/{id}")
}

fn map_developers(node: &TestNode) {
    let group = made(&node.admin(), "/usergroups", &json!({ "group_name": "devs", "source": "oidc/corp" }));
    made(&node.admin(), "/projects/team/members", &json!({ "role_id": 2, "member_group": { "id": group } }));
}

/// Logs a user in at a node, and returns the browser and the account.
#[track_caller]
fn logged_in(node: &TestNode, provider: &TestProvider, id: &str) -> (Browser, Value) {
    let mut browser = Browser::new(&provider.root(), id, "any");
    assert_eq!(browser.log_in(&address(node), "corp").expect(302).header("location"), "/ui/keys");
    let account = current(&mut browser, node).expect(200).json();
    (browser, account)
}

fn current(browser: &mut Browser, node: &TestNode) -> Answer {
    browser.get(&format!("{}/api/v2.0/users/current", address(node)))
}

/// Creates a key in the console, and returns its secret.
#[track_caller]
fn new_key(browser: &mut Browser, node: &TestNode, name: &str) -> String {
    let id = current(browser, node).expect(200).json()["user_id"].clone();
    let created =
        browser.post_json(&format!("{}/api/v2.0/mesh/users/{id}/keys", address(node)), &json!({ "name": name }));
    created.expect(201).json()["secret"].as_str().unwrap().to_owned()
}

/// A registry token for everything in a repository, as the value of `Authorization`.
fn token(node: &TestNode, (name, secret): (&str, &str), repository: &str) -> Option<String> {
    let answer = node.web().signed_in(name, secret).get(&format!("/service/token?scope=repository:{repository}:*"));
    (answer.status == 200).then(|| format!("Bearer {}", answer.json()["token"].as_str().unwrap()))
}

fn pulls_with(node: &TestNode, token: &str) -> bool {
    node.web().send("GET", MANIFEST, &[("Authorization", token)], &[]).status == 200
}

/// Whether a registry client pulls `team/app:1` with a name and a secret.
fn pulls(node: &TestNode, name: &str, secret: &str) -> bool {
    token(node, (name, secret), "team/app").is_some_and(|token| pulls_with(node, &token))
}

/// The claims of a pod's token, as Kubernetes writes them.
fn pod_claims(account: &str) -> Value {
    json!({
        "aud": [AUDIENCE], "sub": format!("system:serviceaccount:shop:{account}"),
        "kubernetes.io": { "namespace": "shop", "serviceaccount": { "name": account } },
    })
}

/// Lets the service account `till` log in as a new robot of `team` that pulls, by the provider's present keys.
fn trust_cluster(node: &TestNode, provider: &TestProvider) {
    tests::mesh::accounts::robot(&node.admin(), "team");
    let keys = tempfile::NamedTempFile::new().unwrap();
    fs::write(keys.path(), provider.web().get("/jwks").body).unwrap();
    let flags = format!(
        "identity workload create cluster --issuer {} --audience {AUDIENCE} --robot team+till --keys-file {} --claim \
         kubernetes.io.namespace=shop --claim kubernetes.io.serviceaccount.name=till",
        provider.issuer(),
        keys.path().display()
    );
    said(node, &flags.split(' ').collect::<Vec<_>>());
}
