//! Administration requests as the Terraform provider, harbor-cli and generated clients send them.

use serde_json::{Value, json};
use tests::node::{ADMIN, PASSWORD, TestNode};
use tests::{process, push, tools};

use super::kit::{api, create, each, read, robot};

fn user(name: &str) -> Value {
    json!({"username": name, "realname": name, "email": format!("{name}@shop.example"), "password": PASSWORD})
}

#[test]
fn head_over_http2_has_no_body() {
    tools::need(&["curl"]);
    let node = TestNode::plain();
    for (path, status) in [("/v2/", 401), ("/readyz", 200), ("/nowhere", 404), ("/api/version", 200)] {
        let url = format!("{}{path}", node.registry().address());
        let arguments = ["-sSI", "--noproxy", "*", "--http2-prior-knowledge", &url].map(str::to_owned);
        let finished = process::run(&tools::require("curl"), &arguments, &[], None);
        let said = finished.everything();
        assert!(finished.succeeded() && said.contains(&format!("HTTP/2 {status}")), "{path}: {said}");
    }
}

#[test]
fn other_spellings_get_the_same_answer() {
    let node = TestNode::plain();
    let admin = node.admin();
    push::image(&admin, "shop/till", "1", "till");
    for (usual, other) in [
        ("/projects?public=false", "/projects?public=False"),
        ("/projects?public=true", "/projects?public=TRUE&with_detail=True"),
        ("/projects/shop/artifacts?with_tag=false", "/projects/shop/artifacts?with_tag=False"),
        ("/projects", "/projects/"),
        ("/quotas?page=1", "/quotas/?page=1"),
        ("/users/current/permissions?scope=/project/1", "/users/current/permissions?scope=/project/1/repository"),
        (
            "/users/current/permissions?scope=/project/1&relative=true",
            "/users/current/permissions?scope=/project/1/&relative=True",
        ),
    ] {
        let expected = read(&admin, usual);
        assert_ne!(expected, json!([]), "{usual}");
        assert_eq!(read(&admin, other), expected, "{other}");
    }
    let own = each(&read(&admin, "/users/current/permissions?scope=/project/1/artifact&relative=true"), "resource");
    assert!(!own.is_empty() && own.iter().all(|resource| resource == "."), "{own:?}");
    api(&node.web(), "GET", "/users/", &Value::Null).expect(401);
    // The request of a script whose variable is empty.
    api(&admin, "DELETE", "/projects/shop/repositories/till/artifacts/", &Value::Null).expect(405);
    for switch in [true, false] {
        api(&admin, "PUT", "/configurations/", &json!({"read_only": switch})).expect(200);
    }
}

#[test]
fn a_setting_that_nothing_obeys_is_refused() {
    let node = TestNode::plain();
    let admin = node.admin();
    for (name, value) in [
        ("scan_all_policy", json!({"type": "daily", "parameter": {"daily_time": 3600}})),
        ("auth_mode", json!("uaa_auth")),
        ("uaa_client_secret", json!("secret")),
        ("uaa_endpoint", json!("https://uaa.example")),
    ] {
        assert!(api(&admin, "PUT", "/configurations", &json!({name: value})).expect(400).text().contains(name));
    }
}

#[test]
fn terraform_sets_its_defaults_and_reads_them_back() {
    let node = TestNode::plain();
    let admin = node.admin();
    let system = json!({"notification_enable": true, "token_expiration": 30, "scanner_skip_update_pulltime": true,
        "skip_audit_log_database": false, "banner_message": "", "project_creation_restriction": "adminonly"});
    for body in [
        &system,
        &json!({"scan_all_policy": {"parameter": {}}, "ldap_scope": 0, "oidc_verify_cert": false}),
        &json!({"scan_all_policy": {"type": "None"}, "ldap_search_password": ""}),
        &json!({"ldap_url": null, "token_expiration": null, "oidc_client_secret": null}),
    ] {
        api(&admin, "PUT", "/configurations", body).expect(200);
    }
    let shown = read(&admin, "/configurations");
    for (name, value) in system.as_object().unwrap() {
        assert_eq!(&shown[name]["value"], value, "{name}");
    }
    for (minutes, seconds) in [(2, 120), (30, 300)] {
        api(&admin, "PUT", "/configurations", &json!({"token_expiration": minutes})).expect(200);
        assert_eq!(admin.get("/service/token?service=portolan").json()["expires_in"], seconds);
    }
}

#[test]
fn a_registry_in_a_private_network_is_used_as_harbors_clients_describe_it() {
    let (node, plain, secure) = (TestNode::plain(), TestNode::plain(), TestNode::tls());
    let admin = node.admin();
    let by_name = |there: &TestNode| there.registry().address().replace("127.0.0.1", "localhost");
    let root = std::fs::read_to_string(secure.registry().root.unwrap()).unwrap();
    for there in [&plain, &secure] {
        push::image(&there.admin(), "shop/till", "1", "till");
    }
    for (name, mut registry, is_used, is_marked) in [
        ("address", json!({"url": plain.registry().address()}), true, false),
        ("proven", json!({"url": by_name(&secure), "ca_certificate": root}), true, false),
        ("plain", json!({"url": by_name(&plain)}), true, true),
        ("insecure", json!({"url": by_name(&secure), "insecure": true}), true, true),
        ("unproven", json!({"url": by_name(&secure)}), false, false),
        ("public-plain", json!({"url": by_name(&plain), "private_address": false}), false, false),
        ("public-insecure", json!({"url": by_name(&secure), "insecure": true, "private_address": false}), false, false),
    ] {
        (registry["name"], registry["type"]) = (json!(name), json!("harbor"));
        registry["credential"] = json!({"type": "basic", "access_key": ADMIN, "access_secret": PASSWORD});
        let pinged = api(&admin, "POST", "/registries/ping", &registry);
        assert_eq!(pinged.status, if is_used { 200 } else { 400 }, "{name}: {}", pinged.text());
        let path = create(&admin, "/registries", &registry);
        // Sent back whole, it keeps its login, and its name is not looked up again.
        api(&admin, "PUT", &path, &read(&admin, &path)).expect(200);
        let shown = read(&admin, &path);
        assert_eq!(shown["private_address"] == true, is_marked, "{name}");
        create(&admin, "/projects", &json!({"project_name": name, "registry_id": shown["id"]}));
        let pulled = admin.get(&format!("/v2/{name}/shop/till/manifests/1"));
        assert_eq!(pulled.status == 200, is_used, "{name}: {}", pulled.text());
    }
}

#[test]
fn an_object_is_read_changed_and_sent_back_whole() {
    let node = TestNode::plain();
    let admin = node.admin();
    let login = |name| json!({"type": "basic", "access_key": name, "access_secret": PASSWORD});
    let registry =
        json!({"name": "self", "type": "harbor", "url": node.registry().address(), "credential": login("ann")});
    let registry = create(&admin, "/registries", &registry);
    let user = create(&admin, "/users", &user("ann"));
    let member =
        create(&admin, "/projects/library/members", &json!({"role_id": 3, "member_user": {"username": "ann"}}));
    let label = create(&admin, "/labels", &json!({"name": "tested", "scope": "g"}));
    let quota = format!("/quotas/{}", read(&admin, "/quotas")[0]["id"]);
    for (path, field, value) in [
        (&registry, "/description", json!("changed")),
        (&registry, "/credential/access_key", json!(ADMIN)),
        (&user, "/comment", json!("changed")),
        (&member, "/role_id", json!(2)),
        (&label, "/description", json!("changed")),
        (&quota, "/hard/storage", json!(1 << 30)),
    ] {
        let mut object = read(&admin, path);
        *object.pointer_mut(field).unwrap() = value.clone();
        api(&admin, "PUT", path, &object).expect(200);
        assert_eq!(read(&admin, path).pointer(field), Some(&value), "{path}");
    }
    api(&admin, "POST", "/registries/ping", &read(&admin, &registry)).expect(200);
}

#[test]
fn a_robot_logs_in_with_the_secret_it_brought_along() {
    let node = TestNode::plain();
    let admin = node.admin();
    let mut before = robot(&admin, "ci", &[("library", "repository:pull")]);
    let path = format!("/robots/{}", read(&admin, "/robots")[0]["id"]);
    let of_length = |length: usize| format!("Aa{}", "7".repeat(length - 2));
    for secret in [of_length(7), of_length(129), "no-capitals-1".into()] {
        api(&admin, "PATCH", &path, &json!({"secret": secret})).expect(400);
    }
    for secret in [of_length(128), of_length(32), of_length(31), format!("Aa7{}", "ü".repeat(20)), of_length(8)] {
        api(&admin, "PATCH", &path, &json!({"secret": secret})).expect(200);
        before.get("/v2/").expect(401);
        before = admin.signed_in("robot$ci", &secret);
        before.get("/service/token?service=portolan").expect(200);
    }
    // With this prefix a user and a robot have the same name.
    create(&admin, "/users", &user("bot-ci"));
    api(&admin, "PUT", "/configurations", &json!({"robot_name_prefix": "bot-"})).expect(200);
    for (secret, is_user) in [(PASSWORD, true), (&of_length(8), false)].repeat(2) {
        let web = admin.signed_in("bot-ci", secret);
        web.get("/v2/").expect(200);
        assert_eq!(web.get("/api/v2.0/users/current").status == 200, is_user);
    }
}

#[test]
fn a_purge_is_scheduled_in_the_words_of_terraform() {
    const SCHEDULE: &str = "/system/purgeaudit/schedule";
    let node = TestNode::plain();
    let admin = node.admin();
    let plan = |when: Value, types: &str| json!({"schedule": when, "parameters": {"audit_retention_hour": 48, "include_event_types": types}});
    let kept = || read(&admin, SCHEDULE)["job_parameters"].as_str().unwrap().to_owned();
    for types in ["create,push,pull,delete,other", "Login, pull_artifact"] {
        api(&admin, "PUT", SCHEDULE, &plan(json!({"type": "Daily"}), types)).expect(200);
        assert!(kept().contains(types));
    }
    let before = kept();
    for when in [json!({}), json!({"type": "", "cron": "0 0 * * * *"})] {
        let answer = api(&admin, "PUT", SCHEDULE, &plan(when, "other")).expect(200);
        assert!(answer.header("warning").contains("nothing was changed"));
    }
    api(&admin, "PUT", SCHEDULE, &plan(json!({"type": "Daily"}), "purge")).expect(400);
    assert_eq!(kept(), before);
}

#[test]
fn a_refusal_says_what_is_missing_and_whom_to_ask() {
    let node = TestNode::plain();
    let admin = node.admin();
    push::image(&admin, "shop/till", "1", "till");
    push::project(&admin, "bank", false);
    let puller = robot(&admin, "puller", &[("shop", "repository:pull")]);
    for (list, permission) in [("members", "member:list"), ("repositories/till/artifacts", "artifact:list")] {
        assert!(puller.get(&format!("/api/v2.0/projects/shop/{list}")).expect(403).text().contains(permission));
        puller.get(&format!("/api/v2.0/projects/bank/{list}")).expect(404);
    }
    create(&admin, "/users", &user("ann"));
    api(&admin, "PUT", "/configurations", &json!({"project_creation_restriction": "adminonly"})).expect(200);
    for web in [&admin.signed_in("ann", PASSWORD), &puller] {
        let said = api(web, "POST", "/projects", &json!({"project_name": "mine"})).expect(403).text();
        assert!(said.contains("administrator of the system"), "{said}");
    }
    for repository in ["shop/till", "bank/vault", "absent/vault"] {
        for (action, method, path) in [("push", "POST", "blobs/uploads/"), ("delete", "DELETE", "manifests/1")] {
            let token =
                puller.get(&format!("/service/token?service=portolan&scope=repository:{repository}:pull,{action}"));
            let bearer = format!("Bearer {}", token.json()["token"].as_str().unwrap());
            let answer =
                node.web().send(method, &format!("/v2/{repository}/{path}"), &[("Authorization", &bearer)], b"");
            let said = answer.expect(401).text();
            assert!(said.contains(&format!("no right to {action} in {repository}")), "{said}");
            let by_password = puller.send(method, &format!("/v2/{repository}/{path}"), &[], b"").text();
            let anonymous = node.web().send(method, &format!("/v2/{repository}/{path}"), &[], b"").text();
            for text in [said, by_password, anonymous] {
                assert!(text.contains("unauthorized to access repository: "), "{text}");
            }
        }
    }
}
