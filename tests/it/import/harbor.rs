//! Imports from Harbor: from another Portolan, which has its API, and from Harbor's own responses over a real registry.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use serde_json::{Value, json};
use tests::image::digest_of;
use tests::node::{ADMIN, PASSWORD, TestNode};
use tests::push;
use tests::server::Request;

use super::there::{Answer, There};
use super::{about, assert_whole, import, secret};
use tests::upstream::Upstream;

const GOVERNED: &str = r##"
users:
  - { name: eve, email: eve@example.org, realname: Eve }
  - { name: adam, email: adam@example.org, realname: Adam, admin: true }
groups:
  - { name: deck }
labels:
  - { name: stable, color: "#00AA00", description: keeps }
projects:
  - name: shop
    public: true
    quota: 1GiB
    members: [{ user: eve, role: developer }, { group: deck, role: guest }]
    labels: [{ name: tested, color: "#0000AA" }]
    robots: [{ name: ci, days: 30, permissions: ["repository:pull", "repository:push"] }]
  - name: till
robots:
  - { name: watcher, rights: [{ on: "*", permissions: ["repository:pull"] }] }
"##;

/// Returns the steps of a plan that change something, as `ACT KIND NAME`.
fn steps(plan: &Value) -> Vec<String> {
    let word = |step: &Value, field: &str| step[field].as_str().unwrap_or_default().to_owned();
    let all = plan.as_array().unwrap().iter().filter(|step| step["act"] != "leave");
    all.map(|step| format!("{} {} {}", word(step, "act"), word(step, "kind"), word(step, "name"))).collect()
}

#[test]
fn a_portolan_comes_over_with_all_that_governs_it() {
    let (far, near) = (TestNode::plain(), TestNode::plain());
    let file = far.data().join("../governed.yaml").display().to_string();
    fs::write(&file, GOVERNED).unwrap();
    far.cli(&["apply", "-f", &file, "--yes"]).expect_success();
    let there = far.admin();
    let one = push::image(&there, "shop/app/web", "v1", "one");
    let untagged = push::image(&there, "shop/app/web", "v2", "two");
    there.send("DELETE", "/v2/shop/app/web/manifests/v2", &[], &[]).expect(202);
    let sbom = about(&there, "shop/app/web", &one.manifest, "application/vnd.example.sbom");

    let password = secret(&near, PASSWORD);
    let kept = near.data().join("../robots");
    let url = far.registry().address();
    let from = ["harbor", &url, "--login", ADMIN, "--secret-file", &password, "--secrets", kept.to_str().unwrap()];
    let here = near.admin();
    let (exit, planned) = import(&near, &[&from[..], &["--dry-run"]].concat());
    assert_eq!((exit, &planned["content"]["images"]), (Some(0), &json!(2)), "{planned}");
    here.get("/api/v2.0/projects/shop").expect(404);
    assert!(!kept.exists());

    let (exit, done) = import(&near, &from);
    assert_eq!(
        (exit, &done["governed"]["failed"], &done["content"]["failed"]),
        (Some(0), &json!([]), &json!(0)),
        "{done}"
    );
    assert_eq!(done["governed"]["plan"], planned["governed"]["plan"]);
    // The file that configured the source finds nothing to change at the target.
    let left = near.cli(&["apply", "-f", &file, "--dry-run", "--output", "json"]).expect_success().stdout();
    let left: Value = serde_json::from_str(&left).unwrap();
    assert_eq!(steps(&left["plan"]), [""; 0], "{left}");
    assert_eq!(done["governed"]["disabled_accounts"], json!(["adam", "eve"]), "nobody knows their passwords");
    assert_whole(&here, "shop/app/web", "v1", &one.manifest);
    assert_whole(&here, "shop/app/web", &untagged.digest, &untagged.manifest);
    assert_whole(&here, "shop/app/web", &digest_of(&sbom), &sbom);

    // The new secrets are in the requested file, readable only by its owner, and they work.
    assert_eq!((&done["shown_once"], fs::metadata(&kept).unwrap().permissions().mode() & 0o777), (&json!([]), 0o600));
    let lines = fs::read_to_string(&kept).unwrap();
    let robot = lines.lines().find_map(|line| line.strip_prefix("robot$shop+ci:")).expect("the robot's secret");
    near.web().signed_in("robot$shop+ci", robot).get("/v2/shop/app/web/manifests/v1").expect(200);
    assert_eq!(lines.lines().count(), 2);

    // A user who was enabled meanwhile is not disabled again.
    near.cli(&["user", "enable", "eve"]).expect_success();
    let (exit, again) = import(&near, &from);
    assert_eq!(
        (exit, steps(&again["governed"]["plan"]), &again["content"]["bytes"]),
        (Some(0), vec![], &json!(0)),
        "{again}"
    );
    let eve = here.get("/api/v2.0/users?username=eve").expect(200).json();
    assert_eq!(eve[0]["disabled"], false);
}

#[test]
fn the_newest_images_are_still_the_newest() {
    let (far, near) = (TestNode::plain(), TestNode::plain());
    let there = far.admin();
    for build in 1..=12 {
        let tag = format!("build-{build}");
        push::image(&there, "library/app", &tag, &tag);
    }
    let (url, password) = (far.registry().address(), secret(&near, PASSWORD));
    let (exit, done) = import(&near, &["harbor", &url, "--login", ADMIN, "--secret-file", &password]);
    assert_eq!(exit, Some(0), "{done}");

    near.cli(&["retention", "create", "last", "--project", "library", "--newest", "3"]).expect_success();
    let evaluated = near.cli(&["retention", "run", "--project", "library", "--dry-run"]).expect_success().stdout();
    let kept = evaluated.lines().filter(|line| line.ends_with("rule last"));
    let kept: Vec<_> = kept.filter_map(|line| line.split(' ').next()).collect();
    assert_eq!(kept, ["app:build-12", "app:build-11", "app:build-10"], "{evaluated}");
}

const BANNER: &str = r#"{"closable":true,"message":"We move on Friday","type":"warning"}"#;

/// Responds to an administrator as Harbor 2.13 does, with a project `harbourside` that holds `artifacts`.
fn harbor(asked: &Request, artifacts: &Value) -> Option<Answer> {
    let path = asked.target.strip_prefix("/api/v2.0")?;
    let time = "2025-11-02T09:21:37.000Z";
    let project = json!({
        "creation_time": time, "current_user_role_id": 1, "current_user_role_ids": [1], "cve_allowlist": {
            "creation_time": "0001-01-01T00:00:00.000Z", "id": 2, "items": [], "project_id": 2, "update_time": time,
        },
        "metadata": { "auto_scan": "true", "public": "true", "retention_id": "3", "severity": "high" },
        "name": "harbourside", "owner_id": 1, "owner_name": "admin", "project_id": 2, "repo_count": 1, "update_time": time,
    });
    let mut cache = project.clone();
    for (field, value) in [("name", json!("hub")), ("project_id", json!(3)), ("registry_id", json!(1))] {
        cache[field] = value;
    }
    let member = |id: u32, name: &str, kind: &str, role: &str| {
        json!({
            "entity_id": id, "entity_name": name, "entity_type": kind, "id": id, "project_id": 2, "role_id": 4, "role_name": role,
        })
    };
    let robot = |id: u32, name: &str, level: &str, namespace: &str| {
        let access = [("repository", "pull"), ("repository", "push"), ("new-thing", "read")];
        let access: Vec<_> = access.iter().map(|(on, to)| json!({ "action": to, "resource": on })).collect();
        json!({
            "creation_time": time, "creator_ref": 1, "creator_type": "local", "disable": false, "duration": -1, "editable": true,
            "expires_at": -1, "id": id, "level": level, "name": name, "update_time": time,
            "permissions": [{ "access": access, "kind": "project", "namespace": namespace }],
        })
    };
    let user = json!({
        "admin_role_in_auth": false, "creation_time": time, "email": "deck@example.org", "realname": "Deck Hand",
        "sysadmin_flag": false, "update_time": time, "user_id": 3, "username": "deck",
    });
    Some(Answer::json(&match path.split('?').next()? {
        "/users/current" => {
            json!({ "admin_role_in_auth": false, "sysadmin_flag": true, "user_id": 1, "username": "admin" })
        }
        "/users" => json!([user]),
        "/projects" => json!([project, cache]),
        "/projects/harbourside" => project,
        "/projects/harbourside/members" => json!([
            member(1, "admin", "u", "projectAdmin"),
            member(2, "deck", "u", "maintainer"),
            member(3, "cn=crew,dc=example,dc=org", "g", "limitedGuest"),
        ]),
        "/robots" if path.contains("ProjectID%3D2") => {
            json!([robot(5, "bot-harbourside+ci", "project", "harbourside")])
        }
        "/robots" => json!([robot(6, "bot-watcher", "system", "*")]),
        "/configurations" => json!({ "robot_name_prefix": { "editable": true, "value": "bot-" } }),
        "/labels" => json!([]),
        "/retentions/3" => json!({
            "algorithm": "or", "id": 3, "scope": { "level": "project", "ref": 2 },
            "trigger": { "kind": "Schedule", "settings": { "cron": "0 0 0 * * *", "next_scheduled_time": time } },
            "rules": [{
                "action": "retain", "params": { "latestPushedK": 5 }, "template": "latestPushedK",
                "scope_selectors": { "repository": [{ "decoration": "repoMatches", "kind": "doublestar", "pattern": "**" }] },
                "tag_selectors": [
                    { "decoration": "matches", "extras": "{\"untagged\":false}", "kind": "doublestar", "pattern": "{1,2}.*" },
                ],
            }],
        }),
        "/projects/harbourside/immutabletagrules" => json!([{
            "action": "immutable", "id": 4, "template": "immutable_template",
            "scope_selectors": { "repository": [{ "decoration": "repoMatches", "kind": "doublestar", "pattern": "till/**" }] },
            "tag_selectors": [{ "decoration": "excludes", "kind": "doublestar", "pattern": "latest" }],
        }]),
        "/systeminfo" => json!({ "auth_mode": "db_auth", "banner_message": BANNER }),
        "/system/gc/schedule" => json!({
            "job_name": "GARBAGE_COLLECTION", "schedule": { "cron": "0 0 0 * * 6", "type": "Weekly" },
            "job_parameters": r#"{"delete_untagged":true,"dry_run":false,"redis_url_reg":"redis://redis:6379/1","workers":2}"#,
        }),
        "/system/purgeaudit/schedule" => json!({
            "job_name": "PURGE_AUDIT_LOG", "schedule": { "cron": "0 0 3 * * *", "type": "Custom" },
            "job_parameters": r#"{"audit_retention_hour":720,"dry_run":false,"include_event_types":"pull_artifact"}"#,
        }),
        "/system/scanAll/schedule" => return Some(Answer::new(200, &[], "")),
        "/quotas" => json!([{
            "creation_time": time, "hard": { "storage": 10_737_418_240_i64 }, "id": 2, "update_time": time,
            "ref": { "id": 2, "name": "harbourside", "owner_name": "admin" }, "used": { "storage": 1234 },
        }]),
        "/projects/harbourside/repositories" => json!([{
            "artifact_count": 2, "creation_time": time, "id": 1, "name": "harbourside/till/app", "project_id": 2,
            "pull_count": 7, "update_time": time,
        }]),
        "/projects/harbourside/repositories/till%252Fapp/artifacts" => artifacts.clone(),
        _ => return Some(Answer::new(404, &[], r#"{"errors":[{"code":"NOT_FOUND","message":"not found"}]}"#)),
    }))
}

#[test]
fn a_harbor_comes_over_as_it_answers() {
    let content = Upstream::start(false);
    let web = content.web();
    let one = push::image(&web, "harbourside/till/app", "1.0", "one");
    let two = push::image(&web, "harbourside/till/app", "gone", "two");
    let artifacts = json!([
        { "digest": one.digest, "id": 1, "type": "IMAGE", "tags": [{ "id": 1, "name": "1.0", "immutable": false }] },
        { "digest": two.digest, "id": 2, "type": "IMAGE", "tags": null },
    ]);
    let there = There::new(move |asked| {
        harbor(asked, &artifacts).unwrap_or_else(|| {
            let accept = [("Accept", push::MANIFEST)];
            let answer = web.send(&asked.method, &asked.target, &accept, &[]);
            let mut headers = Vec::new();
            for name in ["Content-Type", "Docker-Content-Digest"] {
                headers.extend(answer.headers.get(name).map(|value| (name, value.to_str().unwrap())));
            }
            Answer::new(answer.status, &headers, answer.body.clone())
        })
    });
    let node = TestNode::plain();
    let password = secret(&node, "Harbor12345");
    let (exit, done) = import(&node, &["harbor", &there.url(), "--login", "admin", "--secret-file", &password]);
    assert_eq!(
        (exit, &done["governed"]["failed"], &done["content"]["failed"]),
        (Some(0), &json!([]), &json!(0)),
        "{done}"
    );
    assert_eq!(
        steps(&done["governed"]["plan"]),
        [
            "create user deck",
            "create group cn=crew,dc=example,dc=org",
            "create project harbourside",
            "create member group:cn=crew,dc=example,dc=org",
            "create member user:admin",
            "create member user:deck",
            "create robot watcher",
            "create robot ci",
        ]
    );
    let left = done["governed"]["left"].to_string();
    for what in ["project hub: it stands for another registry", "new-thing:read"] {
        assert!(left.contains(what), "{what}: {left}");
    }
    let here = node.admin();
    let project = here.get("/api/v2.0/projects/harbourside").expect(200).json();
    assert_eq!(project["metadata"]["public"], "true");
    let kept = &here.get("/api/v2.0/projects/harbourside/retention-rules").expect(200).json()[0];
    assert_eq!((&kept["newest"], &kept["tags"], &kept["untagged"]), (&json!(5), &json!(["{1,2}.*"]), &json!(false)));
    assert_eq!(project["metadata"]["retention_schedule"], "off");
    assert!(done["governed"]["tag_rules"].to_string().contains("retention schedule '0 0 0 * * *'"), "{done}");
    here.send("DELETE", "/v2/harbourside/till/app/manifests/1.0", &[], b"").expect(412);
    here.get("/api/v2.0/projects/hub").expect(404);
    let schedule = |kind: &str| here.get(&format!("/api/v2.0/mesh/job-schedules/{kind}")).expect(200).json();
    let (gc, purge) = (schedule("gc"), schedule("audit-purge"));
    assert_eq!((&gc["when"], &gc["parameters"]["untagged_after"]), (&json!("0 0 0 * * 6"), &json!("2h")));
    assert_eq!((&purge["when"], &purge["parameters"]["audit_retention_hour"]), (&json!("0 0 3 * * *"), &json!(720)));
    assert!(done["governed"]["upkeep"].to_string().contains("replaces the audit log's size limit"), "{done}");
    assert_eq!(here.get("/api/v2.0/systeminfo").json()["banner_message"], BANNER);
    // An administrator's local settings are kept.
    node.cli(&["job", "schedule", "gc", "off"]).expect_success();
    let (_, again) =
        import(&node, &["harbor", &there.url(), "--login", "admin", "--secret-file", &password, "--no-content"]);
    assert_eq!((&again["governed"]["upkeep"], &schedule("gc")["when"]), (&json!([]), &json!("off")));
    let robots = done["shown_once"].as_array().unwrap();
    let robot = robots.iter().find(|one| one["of"] == "robot$harbourside+ci").expect("its secret is shown");
    let robot = node.web().signed_in("robot$harbourside+ci", robot["secret"].as_str().unwrap());
    assert_whole(&robot, "harbourside/till/app", "1.0", &one.manifest);
    assert_whole(&robot, "harbourside/till/app", &two.digest, &two.manifest);
}

#[test]
fn the_people_and_groups_of_a_harbors_directory_come_over_linked() {
    let ldap = crate::directories::directory();
    ldap.add_user("deck", "deck-password");
    let (settings, devs) = (crate::directories::harbor::settings(&ldap), tests::slapd::group("devs"));
    let there = There::new(move |asked| {
        let items = settings.as_object().unwrap().iter();
        let group = |id, name, dn: &str| json!({ "id": id, "group_name": name, "group_type": 1, "ldap_group_dn": dn });
        let member =
            |name, kind| json!({ "entity_name": name, "entity_type": kind, "role_id": 2, "role_name": "developer" });
        Answer::json(&match asked.target.split('?').next().unwrap() {
            "/api/v2.0/configurations" => items.map(|(name, it)| (name.clone(), json!({ "value": it }))).collect(),
            "/api/v2.0/usergroups" => {
                json!([group(1, "devs", &devs), group(2, "ops", "cn=ops,o=a"), group(3, "ops", "cn=ops,o=b")])
            }
            "/api/v2.0/projects/harbourside/members" => {
                json!([member("deck", "u"), member("devs", "g"), member("ops", "g")])
            }
            _ => return harbor(asked, &json!([])).unwrap_or(Answer::new(404, &[], "")),
        })
    });
    let node = TestNode::plain();
    let from =
        ["harbor", &there.url(), "--login", "admin", "--secret-file", &secret(&node, "Harbor12345"), "--no-content"];
    for linked in [json!(["deck"]), json!([])] {
        let (exit, done) = import(&node, &from);
        let (governed, left) = (&done["governed"], done["governed"]["left"].to_string());
        assert_eq!((exit, &governed["directory"]["linked_accounts"]), (Some(0), &linked), "{done}");
        assert!(governed["disabled_accounts"] == json!([]) && left.contains("group ops: it is not mapped"), "{done}");
    }
    node.cli(&["identity", "directory", "edit", "harbor", "--bind-password-file", &ldap.password_file()])
        .expect_success();
    for (name, password) in [("deck", "deck-password"), ("ada", "ada-password")] {
        tests::mesh::accounts::until_let_in(&node, name, password);
        node.web().signed_in(name, password).send("POST", "/v2/harbourside/new/blobs/uploads/", &[], &[]).expect(202);
    }
}
