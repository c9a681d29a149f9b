//! Several providers are told apart by their redirect URIs.

use std::fs;

use serde_json::json;
use tests::mesh::accounts::made;
use tests::node::TestNode;
use tests::oidc::{Browser, CLIENT_SECRET, TestProvider};

use super::{address, connect, logged_in, open_team, put};

#[test]
fn a_further_provider_has_its_own_redirect_uri_and_an_answer_counts_only_there() {
    let node = TestNode::plain();
    let (base, admin) = (address(&node), node.admin());
    let mut provider = TestProvider::start(std::slice::from_ref(&base));
    provider.user("u1", "ada", &["devs"]);
    open_team(&node);
    connect(&node, &provider);
    let body = json!({
        "name": "partner", "issuer": provider.issuer(), "client_id": "portolan", "client_secret": CLIENT_SECRET,
        "certificates": fs::read_to_string(provider.root()).unwrap(),
    });
    let partner = format!("/identity/providers/{}", made(&admin, "/identity/providers", &body));
    let mut browser = Browser::new(&provider.root(), "u1", "any");
    let mut arrive = |name: &str, path: &str, instead: &str| {
        let answer = browser.visit(&format!("{base}/c/oidc/login?provider={name}"), &format!("{base}{path}?"));
        browser.get(&answer.header("location").replace(path, instead))
    };
    let (plain, own) = ("/c/oidc/callback", "/c/oidc/callback/partner");
    for (name, path, other) in [("corp", plain, own), ("partner", own, plain)] {
        assert!(arrive(name, path, other).expect(403).text().contains("where the log-in began"));
        arrive(name, path, path).expect(302);
    }

    // Providers that were stored by 0.3.0 share the plain one. This provider names itself, so that is safe.
    put(&admin, &partner, &json!({ "own_redirect_uri": false })).expect(200);
    arrive("partner", plain, plain).expect(302);
    logged_in(&node, &provider, "u1");
    let test = || admin.post_json("/api/v2.0/identity/test", &json!({ "source": "oidc/partner" })).expect(200).json();
    assert_eq!(test()["passed"], true);
    provider.set("described", json!({ "authorization_response_iss_parameter_supported": false }));
    let test = test();
    assert!(test["passed"] == false && test.to_string().contains("--own-redirect-uri"), "{test}");
}
