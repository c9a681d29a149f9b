//! The console at a shop: a session that makes changes through an authority, hints about changes at other sites, and
//! metrics that survive a restart.

use serde_json::{Value, json};
use tests::mesh::accounts::{PILOT, appoint, enrol, until_let_in};
use tests::mesh::{SOON, invite, said, setup, tags};
use tests::node::{PASSWORD, TestNode};
use tests::web::{Answer, Web};
use tests::{push, wait};

/// A browser that has logged in.
struct Browser {
    web: Web,
    cookie: String,
    token: String,
}

impl Browser {
    fn at(node: &TestNode, name: &str, password: &str) -> Self {
        let (web, form) = (node.web(), format!("principal={name}&password={password}"));
        let kind = [("Content-Type", "application/x-www-form-urlencoded")];
        let answer = web.send("POST", "/c/login", &kind, form.as_bytes()).expect(200);
        let cookie = answer.header("set-cookie").split(';').next().unwrap().to_owned();
        Self { web, cookie, token: answer.header("x-harbor-csrf-token").to_owned() }
    }

    fn send(&self, method: &str, path: &str, more: &[(&str, &str)], body: &Value) -> Answer {
        let headers = [&[("Cookie", &*self.cookie), ("X-Harbor-CSRF-Token", &self.token)], more].concat();
        self.web.send(method, &format!("/api/v2.0{path}"), &headers, body.to_string().as_bytes())
    }

    fn get(&self, path: &str) -> Value {
        self.send("GET", path, &[], &Value::Null).expect(200).json()
    }

    /// Runs `of`, and waits for a hint with this topic or project.
    fn receives(&self, word: &str, of: impl FnOnce()) {
        let id = self.get("/mesh/changes")["id"].take();
        of();
        wait::until(&format!("a hint of {word}"), SOON, || {
            let hints = self.get(&format!("/mesh/changes?after={}", id.as_str().unwrap()));
            ["topics", "projects"]
                .iter()
                .any(|list| hints[list].as_array().unwrap().contains(&json!(word)))
                .then_some(())
        });
    }
}

fn hub_and_shop() -> (TestNode, TestNode) {
    let hub = TestNode::with(setup(None));
    enrol(&hub.admin(), "ann");
    appoint(&hub.admin(), "library", "ann", 1);
    let shop = TestNode::with(setup(Some(invite(&hub, "shop", &[]))));
    said(&hub, &["user", "login-at", "admin", "shop"]);
    until_let_in(&shop, "ann", PILOT);
    until_let_in(&shop, "admin", PASSWORD);
    // Her account can arrive before her role, and a listener whose rights change is only told to reload everything.
    let members = || shop.web().signed_in("ann", PILOT).get("/api/v2.0/projects/library/members");
    wait::until("Ann's role", SOON, || (members().status == 200).then_some(()));
    (hub, shop)
}

#[virtual_fleet::test]
fn a_session_at_a_shop_changes_things_through_an_authority() {
    let (mut hub, shop) = hub_and_shop();
    wait::until("level 2", SOON, || (said(&shop, &["mesh", "status"])["level"] != 1).then_some(()));
    let (ann, admin) = (Browser::at(&shop, "ann", PILOT), Browser::at(&shop, "admin", PASSWORD));
    let session = ann.get("/mesh/session");
    assert_eq!(json!([session["user"]["name"], session["site"], session["authority"]]), json!(["ann", "shop", false]));
    let at_hub = Browser::at(&hub, "admin", PASSWORD);
    assert!(!at_hub.cookie.contains('~'), "an authority needs no password");

    // Changes, deletes and requests for another site, each with the rights of its own user.
    ann.send("POST", "/projects", &[], &json!({ "project_name": "team" })).expect(201);
    assert_eq!(at_hub.get("/projects/team")["owner_name"], "ann");
    push::image(&hub.admin(), "library/app", "1", "app");
    wait::until("the image", SOON, || (tags(&shop, "library/app") == ["1"]).then_some(()));
    ann.send("DELETE", "/projects/library/repositories/app/artifacts/1", &[], &Value::Null).expect(200);
    hub.web().get("/v2/library/app/manifests/1").expect(404);
    let name = at_hub.get("/mesh/session")["site"].take();
    let there = [("Portolan-Site", name.as_str().unwrap())];
    for path in ["/mesh/node/series", "/mesh/node/configuration"] {
        admin.send("GET", path, &there, &Value::Null).expect(200);
        ann.send("GET", path, &there, &Value::Null).expect(403);
    }
    assert_eq!(admin.send("GET", "/systeminfo", &there, &Value::Null).expect(200).json()["external_url"], Value::Null);
    assert_eq!(admin.send("GET", "/mesh/session", &there, &Value::Null).json()["site"], name);

    // The sealed password is needed, opens only with its own session, and ends with it.
    let (session, sealed) = (ann.cookie.split_once('~').unwrap().0, admin.cookie.split_once('~').unwrap().1);
    let project = json!({ "project_name": "other" });
    for cookie in [session.to_owned(), format!("{session}~{sealed}")] {
        let forged = Browser { cookie, token: ann.token.clone(), web: shop.web() };
        assert_eq!(forged.send("POST", "/projects", &[], &project).expect(401).header("www-authenticate"), "");
    }
    shop.web().send("GET", "/c/log_out", &[("Cookie", &ann.cookie)], &[]).expect(200);
    ann.send("POST", "/projects", &[], &project).expect(401);
    hub.admin().get("/api/v2.0/projects/other").expect(404);
    assert!(!shop.log().contains(PILOT) && !shop.log().contains(sealed));

    hub.stop();
    admin.send("POST", "/projects", &[], &project).expect(503);
}

#[virtual_fleet::test]
fn a_limited_site_does_not_learn_that_another_project_shares_a_layer() {
    let hub = TestNode::with(setup(None));
    for repository in ["library/app", "secret/app"] {
        push::image(&hub.admin(), repository, "1", "the same");
    }
    let shop = TestNode::with(setup(Some(invite(&hub, "shop", &["--project", "library"]))));
    said(&hub, &["user", "login-at", "admin", "shop"]);
    until_let_in(&shop, "admin", PASSWORD);
    let (at_hub, at_shop) = (Browser::at(&hub, "admin", PASSWORD), Browser::at(&shop, "admin", PASSWORD));
    assert_eq!(at_hub.get("/mesh/site-projects?site=shop"), json!({ "all": false, "projects": ["library"] }));
    assert_eq!(at_hub.get("/mesh/site-projects")["all"], true);

    let (path, name) = ("/mesh/projects/library/repositories/app/artifacts/1/contents", at_hub.get("/mesh/session"));
    let forwarded = at_shop.send("GET", path, &[("Portolan-Site", name["site"].as_str().unwrap())], &Value::Null);
    assert_eq!(at_hub.get(path)["layers"][0]["shared"], true);
    assert_eq!(forwarded.expect(200).json()["layers"][0]["shared"], false);
}

#[virtual_fleet::test]
fn a_page_at_a_shop_hears_of_other_sites_and_keeps_its_figures() {
    let (mut hub, mut shop) = hub_and_shop();
    let (ann, admin) = (Browser::at(&shop, "ann", PILOT), Browser::at(&shop, "admin", PASSWORD));
    ann.receives("library", || drop(push::image(&hub.admin(), "library/app", "1", "app")));
    admin.receives("audit", || drop(Browser::at(&shop, "ann", PILOT)));
    // The hint may be that of the manifest's record, or of the project's log.
    wait::until("the tag", SOON, || (tags(&shop, "library/app") == ["1"]).then_some(()));
    let manifest = shop.web().get("/v2/library/app/manifests/1").expect(200).json();
    let layer = &manifest["layers"][0];
    shop.web().get(&format!("/v2/library/app/blobs/{}", layer["digest"].as_str().unwrap())).expect(200);

    let cut_off = || ann.get("/mesh/session")["cut_off_seconds"].as_u64();
    assert_eq!(cut_off(), None);
    ann.receives("session", || hub.stop());
    wait::until("the shop to be cut off", SOON, cut_off);
    assert_eq!(shop.web().get("/api/v2.0/mesh/session").json()["cut_off_seconds"], Value::Null);
    wait::until("a sample with the hub away", SOON, || {
        admin.get("/mesh/node/series")["series"]["sites_away"].as_array()?.contains(&json!(1)).then_some(())
    });

    let totals = |shop: &TestNode| Browser::at(shop, "admin", PASSWORD).get("/mesh/node/series")["totals"].take();
    shop.stop();
    shop.setup_mut().environment.clear();
    shop.restart();
    let kept = totals(&shop);
    assert!(kept["pulls"] == 1 && kept["peer_bytes"].as_u64() >= layer["size"].as_u64(), "{kept}");
    shop.stop();
    std::fs::write(shop.data().join("series"), [1; 100]).unwrap();
    shop.restart();
    assert_eq!(totals(&shop)["pulls"], 0);
}

#[virtual_fleet::test]
fn a_promotion_does_not_make_a_session_at_a_shop_an_administrators() {
    let (hub, shop) = hub_and_shop();
    let (at_hub, at_shop) = (Browser::at(&hub, "ann", PILOT), Browser::at(&shop, "ann", PILOT));
    let by_password = || shop.web().signed_in("ann", PILOT).get("/api/v2.0/users/current").status;
    let token = shop.web().signed_in("ann", PILOT).get("/service/token?scope=registry:catalog:*").expect(200).json();
    let bearer = format!("Bearer {}", token["token"].as_str().unwrap());
    let by_token = || shop.web().send("GET", "/v2/_catalog", &[("Authorization", &bearer)], &[]).status;
    assert_eq!([by_password(), by_token()], [200, 200]);
    let path = format!("/users/{}/sysadmin", at_hub.get("/users/current")["user_id"]);
    Browser::at(&hub, "admin", PASSWORD).send("PUT", &path, &[], &json!({ "sysadmin_flag": true })).expect(200);
    let has_ended = || (at_shop.send("GET", "/users/current", &[], &Value::Null).status == 401).then_some(());
    wait::until("the end of the session", SOON, has_ended);
    assert_eq!([by_password(), by_token()], [401, 401], "both were right a moment ago");
    assert_eq!(at_hub.get("/users/current")["sysadmin_flag"], true);
}

#[virtual_fleet::test]
fn a_shop_does_not_offer_the_registration_that_it_would_refuse() {
    let (hub, shop) = hub_and_shop();
    let settings = json!({ "self_registration": true, "banner_message": "open" });
    Browser::at(&hub, "admin", PASSWORD).send("PUT", "/configurations", &[], &settings).expect(200);
    let user = json!({ "username": "zoe", "email": "zoe@example.org", "realname": "Zoe", "password": PILOT });
    for (site, is_offered, status) in [(&shop, false, 403), (&hub, true, 201)] {
        let info = || Some(site.web().get("/api/v2.0/systeminfo").json()).filter(|it| it["banner_message"] == "open");
        assert_eq!(wait::until("the settings", SOON, info)["self_registration"], is_offered);
        let headers = [("Content-Type", "application/json")];
        site.web().send("POST", "/api/v2.0/users", &headers, user.to_string().as_bytes()).expect(status);
    }
}
