//! Privilege escalation: two steps give no access or information that one step would not.

use auth::policy::Permission;
use auth::policy::roles::{PROJECT_VOCABULARY, ROLES, role_permissions};
use model::NewProjectEntry;
use serde_json::{Value, json};
use storage::meta::AuditContext;

use super::Edge;
use super::programs::{made, robot, within};
use super::requests::{PILOT, basic_of, number};

fn over_system(held: &[&str]) -> Value {
    let mut one = within("/", held);
    one["kind"] = "system".into();
    one
}

#[tokio::test]
async fn a_request_for_a_site_with_an_unreadable_name_is_not_done_here() {
    let edge = Edge::start().await;
    edge.open_project("beta").await;
    for site in ["Portolan-Site: zürich\r\n", "Portolan-Site: a\r\nPortolan-Site: b\r\n"] {
        let headers = format!("{}{site}", basic_of("admin", super::PASSWORD));
        assert_eq!(edge.ask(&headers, "DELETE", "/projects/beta", Value::Null).await.status, 400, "{site}");
    }
    assert_eq!(edge.order("GET", "/projects/beta", Value::Null).await.status, 200);
}

#[tokio::test]
async fn a_refused_layer_does_not_name_the_denied_image_of_another_project() {
    let edge = Edge::start().await;
    edge.open_project("beta").await;
    let image = edge.push_image("beta/secret", Some("v1"), "secret").await.to_string();
    let manifest = edge.admin("GET", "/v2/beta/secret/manifests/v1", "", b"").await.json();
    let blob = manifest["config"]["digest"].as_str().unwrap();
    let mount = format!("/v2/open/copy/blobs/uploads/?mount={blob}&from=beta/secret");
    assert_eq!(edge.admin("POST", &mount, "", b"").await.status, 201);
    assert_eq!(edge.order("PUT", &format!("/mesh/denials/{image}"), json!({ "reason": "A miner" })).await.status, 200);
    let refused = edge.send("GET", &format!("/v2/open/copy/blobs/{blob}"), "", b"").await;
    let said = String::from_utf8_lossy(&refused.body);
    assert!(refused.status == 403 && !said.contains(&image) && !said.contains("miner"), "{refused:?}");
}

#[tokio::test]
async fn rights_over_settings_do_not_start_or_stop_retention() {
    let edge = Edge::start().await;
    edge.open_project("beta").await;
    let settings = ["project:update", "metadata:create", "metadata:update", "metadata:delete"];
    let (_, _, weak) = made(&edge, robot("project", "weak", 1, &[within("beta", &settings)])).await;
    let both = within("beta", &["metadata:create", "tag-retention:update", "artifact:delete"]);
    let (_, _, strong) = made(&edge, robot("project", "strong", 1, &[both])).await;
    for (name, one, other) in
        [("retention_schedule", "0 0 1 * * *", "0 0 2 * * *"), ("retention_without_sites", "a", "b")]
    {
        let (all, own) = ("/projects/beta/metadatas/", format!("/projects/beta/metadatas/{name}"));
        assert_eq!(edge.ask(&weak, "POST", all, json!({ name: one })).await.status, 403, "{name}");
        assert_eq!(edge.ask(&strong, "POST", all, json!({ name: one })).await.status, 200, "{name}");
        for (method, path, body, status) in [
            ("PUT", &*own, json!({ name: other }), 403),
            ("PUT", "/projects/beta", json!({ "metadata": { name: other } }), 403),
            ("DELETE", &own, Value::Null, 403),
            ("PUT", "/projects/beta", json!({ "metadata": { name: one, "auto_scan": "false" } }), 200),
        ] {
            assert_eq!(edge.ask(&weak, method, path, body).await.status, status, "{method} {path}: {name}");
        }
    }
}

#[tokio::test]
async fn nobody_deletes_through_retention_who_may_not_delete() {
    const RULES: &str = "/projects/beta/retention-rules";
    let edge = Edge::start().await;
    edge.open_project("beta").await;
    for (name, role) in [("developer", 2), ("maintainer", 4)] {
        edge.user(name).await;
        edge.member("beta", name, role).await;
    }
    let rule = format!("{RULES}/{}", number(&edge.order("POST", RULES, json!({ "name": "all" })).await));
    let id = edge.order("GET", "/projects/beta", Value::Null).await.json()["project_id"].clone();
    let policy = format!("/retentions/{id}");
    let runs = format!("{policy}/executions");
    let saved = edge.by("developer", "GET", &policy, &Value::Null).await.json();
    for (method, path, body) in [
        ("POST", RULES, json!({ "name": "few", "newest": 1 })),
        ("PUT", &*rule, json!({ "newest": 1 })),
        ("DELETE", &*rule, Value::Null),
        ("PUT", &*policy, saved),
        ("POST", &*runs, json!({ "dry_run": false })),
        ("DELETE", &*policy, Value::Null),
    ] {
        let refused = edge.by("developer", method, path, &body).await;
        let names_right = String::from_utf8_lossy(&refused.body).contains("artifact:delete");
        assert!(refused.status == 403 && names_right, "{method} {path}: {refused:?}");
    }
    assert_eq!(edge.by("maintainer", "PUT", &rule, &json!({ "newest": 1 })).await.status, 200);
    assert_eq!(edge.by("developer", "POST", &runs, &json!({ "dry_run": true })).await.status, 201);

    let rights = within("beta", &["metadata:create", "tag-retention:update"]);
    let (_, _, planner) = made(&edge, robot("project", "planner", 1, &[rights])).await;
    let schedule = json!({ "retention_schedule": "0 0 1 * * *" });
    assert_eq!(edge.ask(&planner, "POST", "/projects/beta/metadatas/", schedule).await.status, 403);
}

#[tokio::test]
async fn no_cache_may_keep_what_a_browser_was_told() {
    let edge = Edge::start().await;
    edge.open_project("beta").await;
    let cookie = edge.session("admin", super::PASSWORD).await;
    for (target, status) in [("/projects", 200), ("/projects/beta", 200), ("/projects/absent", 404)] {
        let answer = edge.ask(&cookie, "GET", target, Value::Null).await;
        assert_eq!((answer.status, answer.header("cache-control")), (status, Some("no-store")), "{target}");
    }
}

#[tokio::test]
async fn who_fills_a_group_could_have_given_its_roles() {
    let edge = Edge::start().await;
    edge.open_project("beta").await;
    let group = async |name: &str| {
        let made = edge.order("POST", "/usergroups", json!({ "group_name": name, "group_type": 3 })).await;
        format!("/mesh/usergroups/{}/members", number(&made))
    };
    let (crew, club) = (group("crew").await, group("club").await);
    edge.appoint("beta", json!({ "group_name": "crew" }), 1).await;
    let held = over_system(&["user:create", "user-group:update"]);
    let (_, _, clerk) = made(&edge, robot("system", "clerk", -1, &[held])).await;
    let mole = super::requests::user("mole");
    assert_eq!(edge.ask(&clerk, "POST", "/users", mole).await.status, 201);
    let join = json!({ "usernames": ["mole"] });
    assert_eq!(edge.ask(&clerk, "PUT", &crew, join.clone()).await.status, 403);
    assert_eq!(edge.order("DELETE", "/mesh/projects/beta", Value::Null).await.status, 200);
    assert_eq!(edge.ask(&clerk, "PUT", &crew, join.clone()).await.status, 403, "the project can come back");
    assert_eq!(edge.order("POST", "/mesh/projects/beta/undelete", Value::Null).await.status, 200);
    assert_eq!(edge.ask(&basic_of("mole", PILOT), "GET", "/projects/beta", Value::Null).await.status, 404);
    assert_eq!(edge.ask(&clerk, "PUT", &club, join.clone()).await.status, 200, "it has no role anywhere");
    assert_eq!(edge.order("PUT", &crew, join.clone()).await.status, 200);
    assert_eq!(edge.ask(&clerk, "PUT", &crew, join).await.status, 200, "nobody joins");
    assert_eq!(edge.ask(&clerk, "PUT", &crew, json!({ "usernames": [] })).await.status, 200, "who leaves gets nothing");
}

/// A robot with a role's permissions, as far as robots can have them, may assign that role and weaker ones.
#[tokio::test]
async fn a_robot_appoints_to_what_it_may_do_itself() {
    let edge = Edge::start().await;
    edge.enrol("ann").await;
    edge.open_project("shop").await;
    for (strength, role) in ROLES.into_iter().enumerate() {
        let known = role_permissions(role).iter().filter(|permission| PROJECT_VOCABULARY.contains(permission));
        let mut held: Vec<String> = known.map(Permission::to_string).collect();
        held.extend(["member:create".to_owned(), "member:delete".to_owned()]);
        held.sort();
        held.dedup();
        let held: Vec<&str> = held.iter().map(String::as_str).collect();
        let (_, _, shown) = made(&edge, robot("project", &format!("r{role}"), -1, &[within("shop", &held)])).await;
        for (weakness, given) in ROLES.into_iter().enumerate() {
            let member = json!({ "role_id": given, "member_user": { "username": "ann" } });
            let answer = edge.ask(&shown, "POST", "/projects/shop/members", member).await;
            let expected = if weakness >= strength { 201 } else { 403 };
            assert_eq!(answer.status, expected, "one with the rights of {role} appoints to {given}: {answer:?}");
            if answer.status == 201 {
                let path = format!("/projects/shop/members/{}", number(&answer));
                assert_eq!(edge.order("DELETE", &path, Value::Null).await.status, 200);
            }
        }
    }
}

#[tokio::test]
async fn a_mount_does_not_count_hidden_repositories() {
    let edge = Edge::start().await;
    let digest = edge.push_blob("own/source", b"layer").await;
    for n in 0..40 {
        edge.push_blob(&format!("hidden/r{n}"), b"layer").await;
    }
    let token = edge.token(&super::basic(), "repository:own/app:pull,push&scope=repository:own/source:pull").await;
    let target = format!("/v2/own/app/blobs/uploads/?mount={digest}");
    assert_eq!(edge.send("POST", &target, &token, b"").await.status, 201);
}

#[tokio::test]
async fn a_mount_takes_from_what_the_token_opens() {
    let edge = Edge::start().await;
    let digest = edge.push_blob("beta/app", b"layer").await;
    edge.push_blob("pub/app", b"another").await;
    let scope = "repository:pub/app:pull,push";
    let narrow = edge.token(&super::basic(), scope).await;
    let wide = edge.token(&super::basic(), &format!("{scope}&scope=repository:beta/app:pull")).await;
    for (shown, status) in [(&narrow, 202), (&wide, 201)] {
        let target = format!("/v2/pub/app/blobs/uploads/?mount={digest}");
        assert_eq!(edge.send("POST", &target, shown, b"").await.status, status);
    }
}

#[tokio::test]
async fn what_one_may_not_know_of_is_told_of_as_what_is_not_there() {
    let edge = Edge::start().await;
    for name in ["alpha", "beta"] {
        edge.open_project(name).await;
    }
    edge.enrol("ann").await;
    edge.appoint("alpha", json!({ "username": "ann" }), 1).await;
    made(&edge, robot("project", "ci", -1, &[within("beta", &["repository:pull"])])).await;
    let hub = json!({ "name": "hub", "type": "docker-hub", "url": "https://hub.docker.com" });
    assert_eq!(edge.order("POST", "/registries", hub).await.status, 201);
    let ann = basic_of("ann", PILOT);
    let why = async |robot: &str| {
        let target = format!("/mesh/why?action=pull&image=alpha/app&principal=robot%24beta%2B{robot}");
        let answer = edge.ask(&ann, "GET", &target, Value::Null).await;
        (answer.status, String::from_utf8(answer.body).unwrap().replace(&format!("+{robot}"), "+ROBOT"))
    };
    assert_eq!(why("ci").await, why("zz").await);
    let stands = async |services: &str| {
        let answer =
            edge.ask(&ann, "POST", "/projects", json!({ "project_name": "x", "registries": [services] })).await;
        (answer.status, answer.body)
    };
    let (there, gone) = (stands("hub").await, stands("nosuch").await);
    assert_eq!((there.0, &there), (403, &gone));
}

#[tokio::test]
async fn a_person_has_so_many_projects_and_robots_outlive_who_made_them() {
    let edge = Edge::start().await;
    let ann = edge.enrol("ann").await;
    let (shown, owner) = (basic_of("ann", PILOT), u32::try_from(ann).unwrap());
    let at = edge.app.parts.clock.now();
    let act = AuditContext { actor: "test".into(), at, request: "r".into(), via: Default::default() };
    let model = &edge.services.model;
    for hundred in 0..10_u8 {
        let make = |draft: &mut model::ModelTransaction<'_>| {
            (0..100_u8).try_for_each(|one| {
                let name = format!("p{hundred}-{one}").parse().unwrap();
                let (metadata, quota, nonce) = (Default::default(), None, [one; 16]);
                let owner = Some(owner);
                draft
                    .create_project(&NewProjectEntry {
                        name,
                        public: false,
                        sparse: false,
                        metadata,
                        owner,
                        quota,
                        nonce,
                    })
                    .map(drop)
            })
        };
        model.change(&act, make).await.unwrap();
    }
    let one_more = json!({ "project_name": "one-more" });
    assert_eq!(edge.ask(&shown, "POST", "/projects", one_more.clone()).await.status, 403);
    assert_eq!(edge.ask(&shown, "DELETE", "/projects/p0-0", Value::Null).await.status, 200);
    assert_eq!(edge.ask(&shown, "POST", "/projects", one_more).await.status, 201);

    let ci = robot("project", "ci", -1, &[within("one-more", &["repository:pull"])]);
    assert_eq!(edge.ask(&shown, "POST", "/robots", ci).await.status, 201);
    let gone = edge.order("DELETE", &format!("/users/{ann}"), Value::Null).await;
    assert_eq!((gone.status, gone.json()), (200, json!({ "robots": ["robot$one-more+ci"] })));
}

/// Covers Python's spelling of booleans, and another Harbor's check for a blob before it sends it.
#[tokio::test]
async fn clients_of_harbor_are_understood() {
    let edge = Edge::start().await;
    edge.push_image("shop/app", Some("v1"), "one").await;
    edge.push_image("shop/other", Some("v1"), "another").await;
    let manifest = edge.admin("GET", "/v2/shop/app/manifests/v1", "", b"").await.json();
    let digest: protocol::Digest = manifest["config"]["digest"].as_str().unwrap().parse().unwrap();
    for target in ["/projects?public=False", "/users/current/permissions?scope=/project/1&relative=True"] {
        assert_eq!(edge.order("GET", target, Value::Null).await.status, 200, "{target}");
    }
    let by_name = edge.admin("GET", "/api/v2.0/projects/shop", "X-Is-Resource-Name: True\r\n", b"").await;
    assert_eq!(by_name.status, 200);
    for (blob, names) in [(digest, json!(["shop/app"])), (protocol::Digest::sha256(b"nowhere"), json!([]))] {
        let found = edge.order("GET", &format!("/repositories?q=blob_digest%3D{blob}"), Value::Null).await.json();
        let found: Vec<_> = found.as_array().unwrap().iter().map(|one| one["name"].clone()).collect();
        assert_eq!(Value::from(found), names);
    }
}

#[tokio::test]
async fn nobody_brings_back_an_account_that_may_do_more() {
    let edge = Edge::start().await;
    edge.open_project("shop").await;
    let boss = number(&edge.order("POST", "/users", super::requests::user("boss")).await);
    assert_eq!(
        edge.order("PUT", &format!("/users/{boss}/sysadmin"), json!({ "sysadmin_flag": true })).await.status,
        200
    );
    let (puller, ..) = made(&edge, robot("project", "puller", 1, &[within("shop", &["repository:pull"])])).await;
    let (.., clerk) = made(&edge, robot("system", "clerk", -1, &[over_system(&["user:update"])])).await;
    let role = json!({ "name": "keeper", "permissions": within("shop", &["robot:read", "robot:update"])["access"] });
    let role = number(&edge.order("POST", "/mesh/roles", role).await);
    edge.enrol("ann").await;
    edge.appoint("shop", json!({ "username": "ann" }), role).await;
    let (ann, boss) = (basic_of("ann", PILOT), format!("/mesh/users/{boss}/disabled"));
    assert_eq!(edge.order("PUT", &boss, json!({ "disabled": true })).await.status, 200);
    for (who, path, change, status) in [
        (&clerk, &boss, json!({ "disabled": false }), 403),
        (&ann, &puller, json!({ "duration": -1 }), 403),
        (&ann, &puller, json!({ "disable": true }), 200),
        (&ann, &puller, json!({ "disable": false }), 403),
    ] {
        assert_eq!(edge.ask(who, "PUT", path, change.clone()).await.status, status, "{path} {change}");
    }
}

#[tokio::test]
async fn rights_in_a_whole_project_do_not_depend_on_grants() {
    let edge = Edge::start().await;
    edge.open_project("shop").await;
    edge.enrol("ann").await;
    let grant = json!({ "repository": "app", "entity_type": "u", "entity_name": "ann", "role_id": 2 });
    assert_eq!(edge.order("POST", "/mesh/projects/shop/grants", grant).await.status, 201);
    let ann = basic_of("ann", PILOT);
    let repeated = robot("project", "ci", -1, &[within("shop", &["metadata:list"; 500])]);
    assert_eq!(edge.ask(&ann, "GET", "/projects/shop", Value::Null).await.status, 200);
    assert_eq!(edge.ask(&ann, "POST", "/robots", repeated.clone()).await.status, 403);
    edge.appoint("shop", json!({ "username": "ann" }), 1).await;
    assert_eq!(edge.ask(&ann, "POST", "/robots", repeated).await.status, 201);
}

#[tokio::test]
async fn patterns_that_are_costly_to_compare_are_bounded() {
    let edge = Edge::start().await;
    edge.open_project("shop").await;
    edge.enrol("ann").await;
    for n in 0..6 {
        let grant =
            json!({ "repository": format!("*{n:0200}*"), "entity_type": "u", "entity_name": "ann", "role_id": 2 });
        assert_eq!(edge.order("POST", "/mesh/projects/shop/grants", grant).await.status, if n < 5 { 201 } else { 400 });
    }
}
