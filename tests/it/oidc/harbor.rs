//! A client of Harbor sets up the provider with `oidc_*`, and a user logs in with a CLI secret.

use serde_json::json;
use tests::mesh::accounts::made;
use tests::node::TestNode;
use tests::oidc::{Browser, CLIENT_SECRET, TestProvider};

use super::{address, current, open_team, pulls, put};

#[test]
fn harbors_settings_groups_and_cli_secret_work_with_a_provider() {
    let node = TestNode::plain();
    let (admin, base) = (node.admin(), address(&node));
    let mut provider = TestProvider::start(std::slice::from_ref(&base));
    provider.user("u1", "ada", &["devs", "others"]);
    open_team(&node);
    let ping = |url: String, verify: bool| {
        admin.post_json("/api/v2.0/system/oidc/ping", &json!({ "url": url, "verify_cert": verify }))
    };
    ping(provider.issuer(), false).expect(200);
    assert!(ping(provider.issuer(), true).expect(400).text().contains("certificate"));
    ping(format!("{}/other", provider.issuer()), false).expect(400);

    // The settings that Terraform's `harbor_config_auth` sends must read back unchanged.
    let mut settings = json!({
        "auth_mode": "oidc_auth", "oidc_name": "Corp SSO", "oidc_endpoint": provider.issuer(), "oidc_client_id": "portolan",
        "oidc_scope": "openid,profile,email,groups", "oidc_verify_cert": false, "oidc_auto_onboard": true,
        "oidc_user_claim": "preferred_username", "oidc_groups_claim": "groups", "oidc_group_filter": "^dev",
        "oidc_admin_group": "root", "oidc_logout": true, "oidc_extra_redirect_parms": r#"{"prompt":"consent"}"#,
    });
    let sent = settings.clone();
    settings["oidc_client_secret"] = json!(CLIENT_SECRET);
    put(&admin, "/configurations", &settings).expect(200);
    let shown = admin.get("/api/v2.0/configurations").expect(200);
    assert!(!shown.text().contains("s3cret"));
    for (name, value) in sent.as_object().unwrap() {
        assert_eq!(shown.json()[name], json!({ "value": value, "editable": true }), "{name}");
    }
    assert_eq!(node.web().get("/api/v2.0/systeminfo").json()["oidc_provider_name"], "Corp SSO");
    assert_eq!(node.web().get("/api/v2.0/identity/login-providers").json()[0]["label"], "Corp SSO");
    put(&admin, "/configurations", &json!({ "oidc_endpoint": "no URL", "banner_message": "x" })).expect(400);
    assert_eq!(admin.get("/api/v2.0/configurations").json()["banner_message"]["value"], "");

    let member = json!({ "role_id": 2, "member_group": { "group_name": "devs", "group_type": 3 } });
    made(&admin, "/projects/team/members", &member);
    let mut browser = Browser::new(&provider.root(), "u1", "any");
    browser.visit(&format!("{base}/c/oidc/login"), "/ui/").expect(302);
    let account = current(&mut browser, &node).expect(200);
    let (csrf, ada) = (account.header("x-harbor-csrf-token"), account.json());
    assert_eq!(ada["oidc_user_meta"]["subiss"], format!("u1{}", provider.issuer()));
    let mut set = |secret: &str| {
        let (url, body) = (format!("{base}/api/v2.0/users/{}/cli_secret", ada["user_id"]), json!({ "secret": secret }));
        let headers = [("Content-Type", "application/json"), ("X-Harbor-CSRF-Token", csrf)];
        browser.send("PUT", &url, &headers, &body.to_string()).status
    };
    let [first, second] = ["Kq7", "Zr4"].map(|part| part.repeat(11));
    assert_eq!([set("Short-1234"), set(&first)], [400, 200]);
    assert!(pulls(&node, "ada", &first));
    assert_eq!(set(&second), 200);
    assert!(pulls(&node, "ada", &second) && !pulls(&node, "ada", &first));

    put(&admin, "/configurations", &json!({ "auth_mode": "db_auth" })).expect(200);
    assert!(!pulls(&node, "ada", &second));
}
