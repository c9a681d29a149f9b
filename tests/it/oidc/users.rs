//! Users log in at one node, in a browser and on the command line, while their provider changes and fails.

use std::fs;

use serde_json::{Value, json};
use tests::mesh::accounts::enrol;
use tests::mesh::{SOON, said};
use tests::node::{self, TestNode};
use tests::oidc::{Browser, CLIENT_SECRET, TestProvider};
use tests::process::{self, Daemon, Signal};
use tests::wait;

use super::{address, connect, current, logged_in, new_key, open_team, pulls, pulls_with, put, token};

/// A node with the provider `corp`, at which `u1` is ada of the group `devs`; and the provider's path.
fn start() -> (TestNode, TestProvider, String) {
    let node = TestNode::plain();
    let mut provider = TestProvider::start(&[address(&node)]);
    provider.user("u1", "ada", &["devs"]);
    open_team(&node);
    let path = connect(&node, &provider);
    (node, provider, path)
}

/// Returns the page after a log-in of ada that fails with this status and leaves no session.
#[track_caller]
fn refusal(node: &TestNode, provider: &TestProvider, status: u16) -> String {
    let mut browser = Browser::new(&provider.root(), "u1", "any");
    let page = browser.log_in(&address(node), "corp").expect(status).text();
    current(&mut browser, node).expect(401);
    page
}

#[test]
fn groups_and_a_refusal_follow_the_provider_without_a_log_in() {
    let (mut node, mut provider, _) = start();
    let offered = node.web().get("/api/v2.0/identity/login-providers").expect(200).json();
    assert_eq!(offered, json!([{ "name": "corp", "label": "corp", "login_url": "/c/oidc/login?provider=corp" }]));
    let (mut browser, ada) = logged_in(&node, &provider, "u1");
    assert_eq!(
        (&ada["username"], &ada["email"], &ada["sysadmin_flag"]),
        (&json!("ada"), &json!("u1@example.org"), &json!(false))
    );
    let key = new_key(&mut browser, &node, "laptop");
    assert!(pulls(&node, "ada", &key) && !pulls(&node, "ada", "any") && !pulls(&node, "ada", ""));
    let test = said(&node, &["identity", "test", "ada"]);
    assert_eq!((&test["passed"], &test["groups"][0]["gives"]), (&json!(true), &json!(["developer in team"])), "{test}");

    // The refresh token outlives a restart, and each of its rotations.
    node.stop();
    node.restart();
    let is_administrator =
        || node.admin().get(&format!("/api/v2.0/users/{}", ada["user_id"])).json()["admin_role_in_auth"] == true;
    provider.user("u1", "ada", &[]);
    wait::until("the loss of the group", SOON, || (!pulls(&node, "ada", &key)).then_some(()));
    provider.user("u1", "ada", &["root"]);
    wait::until("the admin group", SOON, || is_administrator().then_some(()));
    provider.user("u1", "ada", &["devs"]);
    wait::until("the loss of the admin group", SOON, || (!is_administrator()).then_some(()));

    let (mut browser, _) = logged_in(&node, &provider, "u1");
    let issued = token(&node, ("ada", &key), "team/app").unwrap();
    assert!(pulls_with(&node, &issued));
    provider.disable("u1");
    wait::until("the refusal", SOON, || token(&node, ("ada", &key), "team/app").is_none().then_some(()));
    assert!(!pulls_with(&node, &issued));
    current(&mut browser, &node).expect(401);

    // The id identifies the user: after a rename she keeps her account and keys, and her old name gives a stranger
    // nothing.
    provider.user("u2", "ada", &[]);
    provider.user("u1", "lovelace", &["devs"]);
    assert_ne!(logged_in(&node, &provider, "u2").1["user_id"], ada["user_id"]);
    assert!(!pulls(&node, "ada", &key));
    assert_eq!(logged_in(&node, &provider, "u1").1["user_id"], ada["user_id"]);
    assert!(pulls(&node, "ada", &key));
    enrol(&node.admin(), "ben");
    provider.user("u3", "ben", &[]);
    assert_eq!(logged_in(&node, &provider, "u3").1["username"], "ben@corp");

    // A log-out ends the session here, and leads to the provider's own.
    let (mut browser, _) = logged_in(&node, &provider, "u1");
    let onward = browser.get(&format!("{}/c/oidc/logout", address(&node))).expect(302).header("location").to_owned();
    assert!(onward.starts_with(&format!("{}/session/end?", provider.issuer())) && onward.contains("id_token_hint="));
    browser.get(&onward).expect(200);
    current(&mut browser, &node).expect(401);
    for secret in [CLIENT_SECRET, &key] {
        assert!(!node.log().contains(secret) && !said(&node, &["audit", "list"]).to_string().contains(secret));
    }
}

#[test]
fn a_log_in_survives_new_keys_and_wrong_clocks_but_no_wrong_token_or_certificate() {
    let (node, mut provider, path) = start();
    let (base, admin) = (address(&node), node.admin());
    put(&admin, &path, &json!({ "refresh": "1h" })).expect(200);
    let key = new_key(&mut logged_in(&node, &provider, "u1").0, &node, "laptop");
    provider.set("keys", json!(1));
    for skew in [300, -300, 0] {
        provider.set("skew", json!(skew));
        logged_in(&node, &provider, "u1");
    }
    for (claims, why) in [
        (json!({ "aud": "another-service" }), "its audience is"),
        (json!({ "aud": ["portolan", "another-service"], "azp": "another-service" }), "its audience is"),
        (json!({ "iss": "https://another.example" }), "its issuer is"),
        (json!({ "nonce": "of another log-in" }), "another log-in"),
        (json!({ "exp": 1_000_000 }), "it expired"),
        (json!({ "iat": 9_000_000_000_u64 }), "check the clocks"),
        (json!({ "sub": "u2" }), "different people"),
    ] {
        provider.set("id_token", claims);
        assert!(refusal(&node, &provider, 403).contains(why), "{why}");
    }

    // The provider's response is valid only in the requesting browser, only from that provider, and only once.
    provider.set("id_token", Value::Null);
    let [mut own, mut other] = ["u1", "u2"].map(|id| Browser::new(&provider.root(), id, "any"));
    let answer = |browser: &mut Browser| {
        browser
            .visit(&format!("{base}/c/oidc/login"), &format!("{base}/c/oidc/callback?"))
            .header("location")
            .to_owned()
    };
    let callback = answer(&mut own);
    other.get(&callback).expect(403);
    assert!(own.get(&callback.replace("iss=", "iss=x")).expect(403).text().contains("does not come from"));
    let callback = answer(&mut own);
    own.get(&callback).expect(302);
    own.get(&callback).expect(403);

    // Entra ID omits the groups when there are too many.
    provider.set("people", json!({ "u1": { "preferred_username": "ada" } }));
    provider.set("id_token", json!({ "_claim_names": { "groups": "src1" } }));
    assert!(own.log_in(&base, "corp").expect(200).text().contains("you are in too many"));
    assert!(!pulls(&node, "ada", &key));
    provider.user("u1", "ada", &["devs"]);
    provider.set("id_token", Value::Null);
    logged_in(&node, &provider, "u1");

    let failing_step = || {
        let test = admin.post_json("/api/v2.0/identity/test", &json!({ "source": "oidc/corp" })).expect(200).json();
        test["steps"].as_array().unwrap().iter().find(|step| step["passed"] == false).map(|step| step["step"].clone())
    };
    assert_eq!(failing_step(), None);
    put(&admin, &path, &json!({ "client_secret": "wrong" })).expect(200);
    assert_eq!(failing_step(), Some(json!("client")));
    assert!(refusal(&node, &provider, 503).contains("invalid_client"));
    let stranger = fs::read_to_string(tests::tls::Authority::new().root()).unwrap();
    put(&admin, &path, &json!({ "client_secret": CLIENT_SECRET, "certificates": stranger })).expect(200);
    assert_eq!(failing_step(), Some(json!("discovery")));
    assert!(refusal(&node, &provider, 503).contains("certificate"));
    put(&admin, &path, &json!({ "issuer": "https://another.example" })).expect(400);

    // While the provider is away nobody logs in, and keys work until the offline period is over.
    provider.set("away", json!(true));
    put(&admin, &path, &json!({ "certificates": fs::read_to_string(provider.root()).unwrap(), "refresh": "1s" }))
        .expect(200);
    assert!(refusal(&node, &provider, 503).contains("can't be used now"));
    wait::until("a refresh that fails", SOON, || node.log().contains("a person was not confirmed").then_some(()));
    assert!(pulls(&node, "ada", &key));
    put(&admin, "/configurations", &json!({ "login_offline_seconds": 4 })).expect(200);
    wait::until("the end of the offline period", SOON, || (!pulls(&node, "ada", &key)).then_some(()));
    provider.set("away", json!(false));
    wait::until("the next confirmation", SOON, || pulls(&node, "ada", &key).then_some(()));
    put(&admin, &path, &json!({ "disabled": true })).expect(200);
    assert!(!pulls(&node, "ada", &key));
    refusal(&node, &provider, 404);
}

/// Runs `portolan login` for a node, confirms its code in the browser, and returns a way to run commands with that log-in.
pub(super) fn log_in_by_device(node: &TestNode, browser: &mut Browser) -> impl Fn(&str) -> process::Finished + use<> {
    let (home, base) = (tempfile::tempdir().unwrap(), address(node));
    let environment = [("XDG_CONFIG_HOME", home.path().display().to_string()), ("PORTOLAN_SERVER", base.clone())];
    let environment = environment.map(|(name, value)| (name.to_owned(), value));
    let (arguments, log) = (["login".to_owned(), base], home.path().join("log"));
    let mut login = Daemon::start("login", &node::binary(), &arguments, &environment, &log, Signal::Kill);
    let shown = || Some(fs::read_to_string(&log).ok()?.split_once("Open ")?.1.split_once(' ')?.0.to_owned());
    browser.visit(&login.await_ready(SOON, shown), "no such page").expect(200);
    assert!(login.await_end(SOON).success(), "{}", login.log());
    move |line| {
        let arguments: Vec<_> = line.split(' ').map(str::to_owned).collect();
        process::run(&node::binary(), &arguments, &environment, Some(home.path()))
    }
}

#[test]
fn the_device_flow_and_refusals_work_as_keycloak_and_entra_id_have_them() {
    let (node, mut provider, _) = start();
    provider.set("dialect", json!("keycloak"));
    let ada = log_in_by_device(&node, &mut Browser::new(&provider.root(), "u1", "any"));
    let key = ada("key create laptop").expect_success().stdout();
    assert!(pulls(&node, "ada", key.trim()));
    provider.set("dialect", json!("entra"));
    provider.set("refusal", json!("interaction_required"));
    wait::until("the refusal", SOON, || token(&node, ("ada", key.trim()), "team/app").is_none().then_some(()));
}

#[test]
fn the_command_line_logs_in_by_a_code_and_its_log_out_deletes_the_key() {
    let (node, provider, _) = start();
    let ada = log_in_by_device(&node, &mut Browser::new(&provider.root(), "u1", "any"));
    assert!(ada("repository list --project team").expect_success().stdout().contains("app"));
    let keys = || said(&node, &["key", "list", "--of", "ada"]).as_array().unwrap().len();
    let key = ada("key create laptop --access pull --project team").expect_success().stdout();
    assert_eq!(keys(), 2);
    ada(&format!("logout {}", address(&node))).expect_success();
    assert_eq!(keys(), 1);
    assert!(pulls(&node, "ada", key.trim()));
}

#[test]
fn a_providers_administrator_ends_with_the_group_and_is_no_robots_to_change() {
    let (node, mut provider, path) = start();
    let admin = node.admin();
    provider.user("u1", "ada", &["root"]);
    provider.user("u2", "ben", &["root", "ops"]);
    provider.user("u3", "cid", &[]);
    let [ada, ben, cid] = ["u1", "u2", "u3"].map(|id| logged_in(&node, &provider, id).1["user_id"].clone());
    let administers = |id: &Value| admin.get(&format!("/api/v2.0/users/{id}")).json()["admin_role_in_auth"] == true;
    let access =
        json!([{ "kind": "system", "namespace": "/", "access": [{ "resource": "user", "action": "delete" }] }]);
    let clerk = json!({ "name": "clerk", "level": "system", "duration": -1, "permissions": access });
    let clerk = admin.post_json("/api/v2.0/robots", &clerk).expect(201).json();
    let clerk = node.web().signed_in(clerk["name"].as_str().unwrap(), clerk["secret"].as_str().unwrap());
    let delete = |id: &Value| clerk.send("DELETE", &format!("/api/v2.0/users/{id}"), &[], b"").status;

    provider.disable("u1");
    wait::until("the refusal", SOON, || (!administers(&ada)).then_some(()));
    put(&admin, &format!("/mesh/users/{cid}/disabled"), &json!({ "disabled": true })).expect(200);
    assert_eq!([delete(&ada), delete(&cid)], [403, 403], "either would come back with a new account");

    // The source decides these, so no answer may tell whether a guess is its password.
    let password = json!({ "new_password": "Guessed-1234" });
    put(&admin, &format!("/users/{ben}/password"), &password).expect(403);
    put(&admin, &format!("/users/{ben}"), &json!({ "email": "ben@other.example", "realname": "B" })).expect(403);

    put(&admin, &path, &json!({ "admin_groups": ["ops"], "refresh": "1h" })).expect(200);
    assert!(administers(&ben));
    put(&admin, &path, &json!({ "admin_groups": ["other"] })).expect(200);
    assert!(!administers(&ben));
}
