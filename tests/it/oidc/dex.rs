//! The same log-ins against Dex, a second implementation. `tests/long dex` builds it and runs this.

use std::fs;

use serde_json::json;
use tests::mesh::accounts::made;
use tests::mesh::{SOON, said};
use tests::node::TestNode;
use tests::oidc::Browser;
use tests::process::{Daemon, Signal};
use tests::tls::Authority;
use tests::web::Web;
use tests::{port, tools, wait};

use super::users::log_in_by_device;
use super::{address, current, map_developers, new_key, open_team, pulls, put, token};

/// The bcrypt hash of `password`, from Dex's example configuration.
const HASH: &str = "$2a$10$2b2cU8CPhOTaGrs1HRQuAueS7JTT5ZHsHSzYiFPm1leZck7Mc8T4W";

#[test]
#[ignore = "Dex takes minutes to build: tests/long dex"]
fn people_log_in_at_dex_and_end_when_it_forgets_them() {
    let (node, authority, folder) = (TestNode::plain(), Authority::new(), tempfile::tempdir().unwrap());
    let (base, listen) = (address(&node), format!("127.0.0.1:{}", port::free()));
    let (issuer, file) = (format!("https://{listen}/dex"), folder.path().join("dex.json"));
    let config = json!({
        "issuer": issuer, "storage": { "type": "memory" }, "oauth2": { "skipApprovalScreen": true }, "enablePasswordDB": true,
        // With its store in memory, this Dex deadlocks in a refresh, unless the token may be used again.
        "expiry": { "refreshTokens": { "reuseInterval": "1h" } },
        "web": { "https": listen, "tlsCert": authority.certificate(), "tlsKey": authority.key() },
        "staticClients": [{
            "id": "portolan", "secret": "s3cret", "name": "Portolan",
            "redirectURIs": [format!("{base}/c/oidc/callback"), "/dex/device/callback", "/device/callback"],
        }],
        "staticPasswords": [{ "email": "ada@example.org", "hash": HASH, "username": "ada", "preferredUsername": "ada", "userID": "1", "groups": ["devs"] }],
    });
    fs::write(&file, config.to_string()).unwrap();
    let start = || {
        let arguments = ["serve".to_owned(), file.display().to_string()];
        let mut dex =
            Daemon::start("dex", &tools::require("dex"), &arguments, &[], &folder.path().join("log"), Signal::Kill);
        dex.await_ready(SOON, || Web::new(&issuer, Some(&authority.root())).try_send("GET", "/keys", &[], &[]));
        dex
    };
    let dex = start();
    open_team(&node);
    let body = json!({
        "name": "corp", "issuer": issuer, "client_id": "portolan", "client_secret": "s3cret",
        "certificates": fs::read_to_string(authority.root()).unwrap(),
    });
    let path = format!("/identity/providers/{}", made(&node.admin(), "/identity/providers", &body));
    map_developers(&node);
    let browser = || Browser::new(&authority.root(), "ada@example.org", "password");
    let mut own = browser();
    own.log_in(&base, "corp").expect(302);
    let key = new_key(&mut own, &node, "laptop");
    assert!(pulls(&node, "ada", &key));
    log_in_by_device(&node, &mut browser())("repository list --project team").expect_success();
    assert_eq!(said(&node, &["identity", "test", "ada"])["passed"], true);

    // A refresh renews the confirmation.
    put(&node.admin(), "/configurations", &json!({ "login_offline_seconds": 60 })).expect(200);
    let mut confirmed = || current(&mut own, &node).expect(200).json()["identity"]["confirmation_time"].clone();
    let first = confirmed();
    put(&node.admin(), &path, &json!({ "refresh": "1s" })).expect(200);
    wait::until("a refresh", SOON, || (confirmed() != first).then_some(()));
    put(&node.admin(), "/configurations", &json!({ "login_offline_seconds": 3600 })).expect(200);

    // A new Dex has other keys, and knows no refresh token.
    drop(dex);
    assert!(pulls(&node, "ada", &key));
    let _dex = start();
    wait::until("the refusal", SOON, || token(&node, ("ada", &key), "team/app").is_none().then_some(()));
    browser().log_in(&base, "corp").expect(302);
    assert!(pulls(&node, "ada", &key));
}
