//! Accounts in a mesh: users and robots log in at their sites, also when the site that knows them is down, and a site
//! forwards the changes that it may not make itself.

use std::path::Path;

use serde_json::json;
use tests::mesh::accounts::{PILOT, appoint, enrol, knows_password, lets_in, made, put, robot, until_let_in};
use tests::mesh::{SOON, has_project, invite, said, setup, site};
use tests::node::TestNode;
use tests::web::Web;
use tests::{push, wait};

fn until_shut_out(node: &TestNode, name: &str, password: &str) {
    let refused = || (node.web().signed_in(name, password).get("/v2/").status == 401).then_some(());
    wait::until(&format!("{name} to be shut out"), SOON, refused);
}

#[virtual_fleet::test]
fn who_belongs_to_a_site_logs_in_there_also_when_it_is_alone() {
    let mut first = TestNode::with(setup(None));
    let admin = first.admin();
    made(&admin, "/projects", &json!({ "project_name": "team" }));
    let ann = enrol(&admin, "ann");
    let ben = enrol(&admin, "ben");
    appoint(&admin, "team", "ann", 2);
    appoint(&admin, "team", "ben", 2);
    let (till, secret) = robot(&admin, "team");
    let mut second = TestNode::with(setup(Some(invite(&first, "shop", &["--project", "team"]))));
    let mut third = TestNode::with(setup(Some(invite(&first, "plant", &["--project", "press"]))));
    until_let_in(&second, "ann", PILOT);
    until_let_in(&second, "ben", PILOT);
    until_let_in(&second, &till, &secret);
    wait::until("the accounts at the third", SOON, || {
        said(&third, &["user", "list"]).to_string().contains("ann").then_some(())
    });

    // The new password works everywhere, and the old one nowhere.
    let new = "An0ther-of-the-pilot";
    put(&admin, &format!("/users/{ann}/password"), &json!({ "new_password": new })).expect(200);
    until_shut_out(&second, "ann", PILOT);
    until_let_in(&second, "ann", new);

    // Alone, and with nothing left in memory.
    first.kill9();
    second.kill9();
    second.setup_mut().environment.clear();
    second.restart();
    assert!(lets_in(&second, "ann", new) && lets_in(&second, "ben", PILOT) && lets_in(&second, &till, &secret));
    assert!(!lets_in(&second, "ann", PILOT) && !lets_in(&second, "admin", tests::node::PASSWORD));

    // A disabled user is rejected at every site that has received the change.
    first.restart();
    put(&first.admin(), &format!("/mesh/users/{ben}/disabled"), &json!({ "disabled": true })).expect(200);
    until_shut_out(&second, "ben", PILOT);
    assert!(lets_in(&second, "ann", new));

    // A site without the project never received the credentials of its users.
    second.stop();
    third.stop();
    assert!(knows_password(&second.data(), "ann") && !knows_password(&second.data(), "admin"));
    assert!(!knows_password(&third.data(), "ann") && !knows_password(&third.data(), "ben"));
}

#[virtual_fleet::test]
fn a_password_is_known_where_it_is_said_that_its_person_logs_in() {
    let first = TestNode::with(setup(None));
    let admin = first.admin();
    made(&admin, "/projects", &json!({ "project_name": "team" }));
    for name in ["ann", "ben"] {
        enrol(&admin, name);
    }
    said(&first, &["user", "login-at", "ann", "region=shore"]);
    for name in ["ann", "ben"] {
        appoint(&admin, "team", name, 2);
    }
    let shop = TestNode::with(setup(Some(invite(&first, "shop", &["--label", "region=shore"]))));
    let mut ship = TestNode::with(setup(Some(invite(&first, "ship", &["--label", "region=sea"]))));
    until_let_in(&shop, "ann", PILOT);
    until_let_in(&shop, "ben", PILOT);

    // The ship holds the project, too, and knows everybody by name.
    until_let_in(&ship, "ben", PILOT);
    assert_eq!(said(&ship, &["user", "show", "ann"])["login_at"], json!(["region=shore"]));
    assert!(!lets_in(&ship, "ann", PILOT));
    ship.stop();
    assert!(knows_password(&ship.data(), "ben") && !knows_password(&ship.data(), "ann"));
    ship.setup_mut().environment.clear();
    ship.restart();

    // A site that is removed from a user's login sites forgets the credentials.
    said(&first, &["user", "login-at", "ben", "shop"]);
    until_shut_out(&ship, "ben", PILOT);
    until_let_in(&shop, "ben", PILOT);

    // More sites, by a label that a site gets later. Also an administrator, who otherwise can't log in at such a site.
    assert!(!lets_in(&ship, "admin", tests::node::PASSWORD));
    said(&first, &["mesh", "label", "ship", "region=shore"]);
    said(&first, &["user", "login-at", "admin", "ship"]);
    until_let_in(&ship, "ann", PILOT);
    until_let_in(&ship, "admin", tests::node::PASSWORD);

    // A ship that leaves the mesh keeps its users.
    assert!(ship.cli(&["mesh", "leave", "--yes"]).succeeded());
    wait::until("the farewell", SOON, || (site(&first, "ship")?["standing"] == "ended").then_some(()));
    assert!(lets_in(&ship, "ann", PILOT) && !lets_in(&ship, "ben", PILOT));
}

/// Whether a node's audit log holds an entry with all of these words.
fn log_has(node: &TestNode, words: &[&str]) -> bool {
    let entries = node.cli(&["audit", "export"]).stdout();
    entries.lines().any(|text| words.iter().all(|word| text.contains(word)))
}

fn is_written_in(data: &Path, word: &[u8]) -> bool {
    let entries = std::fs::read_dir(data).unwrap().map(|entry| entry.unwrap().path());
    entries.into_iter().any(|path| match path.is_dir() {
        true => is_written_in(&path, word),
        false => std::fs::read(&path).is_ok_and(|bytes| bytes.windows(word.len()).any(|some| some == word)),
    })
}

#[virtual_fleet::test]
fn a_site_does_not_hear_the_name_of_a_private_project_it_is_not_for() {
    let first = TestNode::with(setup(None));
    for project in ["team", "zeppelin"] {
        made(&first.admin(), "/projects", &json!({ "project_name": project }));
    }
    let mut shop = TestNode::with(setup(Some(invite(&first, "shop", &["--project", "team"]))));
    let mut hangar = TestNode::with(setup(Some(invite(&first, "hangar", &["--project", "zeppelin"]))));
    push::image(&first.admin(), "zeppelin/engine", "1", "secret");
    wait::until("the project where it belongs", SOON, || has_project(&hangar, "zeppelin").then_some(()));
    // The grant that lists the other site's projects has arrived here too.
    wait::until("word of the other site", SOON, || site(&shop, "hangar"));
    wait::until("the project of this one", SOON, || has_project(&shop, "team").then_some(()));
    shop.stop();
    hangar.stop();
    assert!(is_written_in(&hangar.data(), b"zeppelin") && is_written_in(&shop.data(), b"hangar"));
    assert!(!is_written_in(&shop.data(), b"zeppelin"));
}

#[virtual_fleet::test]
fn a_fleet_viewer_reads_all_sites_and_changes_and_pulls_nothing() {
    let first = TestNode::with(setup(None));
    made(&first.admin(), "/projects", &json!({ "project_name": "zeppelin" }));
    push::image(&first.admin(), "zeppelin/engine", "1", "secret");
    enrol(&first.admin(), "ann");
    said(&first, &["group", "create", "desk"]);
    said(&first, &["group", "members", "add", "desk", "ann"]);
    said(&first, &["group", "fleet-viewer", "desk", "on"]);
    let mut shop = TestNode::with(setup(Some(invite(&first, "shop", &["--project", "team"]))));
    let ann = first.web().signed_in("ann", PILOT);
    let at_shop =
        |method, path: &str| ann.send(method, &format!("/api/v2.0{path}"), &[("Portolan-Site", "shop")], &[]).status;
    wait::until("the role at the shop", SOON, || (at_shop("GET", "/mesh/node/status") == 200).then_some(()));
    assert_eq!((at_shop("GET", "/mesh/node/log"), at_shop("POST", "/mesh/node/gc")), (403, 403));
    assert_eq!(at_shop("GET", "/mesh/projects/zeppelin/rollout?image=zeppelin/engine:1"), 404);
    assert!([401, 403].contains(&ann.get("/v2/zeppelin/engine/manifests/1").status));

    let password = first.data().with_extension("password");
    std::fs::write(&password, PILOT).unwrap();
    let run = |line: &str| {
        let login = ["--user", "ann", "--password-file", password.to_str().unwrap()];
        first.cli(&Vec::from_iter(line.split(' ').chain(login)))
    };
    let reads = "mesh sites,mesh status,problem list,status --site shop,rollout,rollout zeppelin/engine:1,\
                 replication policy status,artifact vulnerabilities,keep";
    for line in reads.split(',') {
        let outcome = run(line);
        // 7 says that something is degraded.
        assert!(matches!(outcome.code(), Some(0 | 7)), "{line}: {outcome:?}");
    }
    assert_eq!(run("mesh pending").code(), Some(4));

    said(&first, &["group", "fleet-viewer", "desk", "off"]);
    assert_eq!(at_shop("GET", "/mesh/node/status"), 403);
    said(&first, &["user", "fleet-viewer", "ann", "on"]);
    assert_eq!(said(&first, &["user", "show", "ann"])["fleet_viewer"], true);
    assert_eq!(ann.get("/api/v2.0/mesh/problems").status, 200);
    shop.stop();
    assert!(!is_written_in(&shop.data(), b"zeppelin"));
}

#[virtual_fleet::test]
fn what_a_site_may_not_change_an_authority_changes_for_who_may() {
    let mut first = TestNode::with(setup(None));
    let admin = first.admin();
    enrol(&admin, "ann");
    enrol(&admin, "ben");
    for project in ["team", "press"] {
        made(&admin, "/projects", &json!({ "project_name": project }));
        appoint(&admin, project, "ann", 1);
    }
    let second = TestNode::with(setup(Some(invite(&first, "shop", &["--project", "team*"]))));
    until_let_in(&second, "ann", PILOT);

    // A project's administrator can work from any site, and sees the result there.
    let ann = second.web().signed_in("ann", PILOT);
    appoint(&ann, "team", "ben", 2);
    wait::until("the new member", SOON, || {
        ann.get("/api/v2.0/projects/team/members").expect(200).text().contains("ben").then_some(())
    });
    made(&ann, "/projects", &json!({ "project_name": "team-two" }));
    wait::until("the new project", SOON, || has_project(&second, "team-two").then_some(()));
    until_let_in(&second, "ben", PILOT);
    for node in [&first, &second] {
        wait::until("the log", SOON, || log_has(node, &["ann", "/projects/team/members"]).then_some(()));
    }

    // The site that makes the change checks the rights.
    let ben = second.web().signed_in("ben", PILOT);
    let member = json!({ "role_id": 1, "member_user": { "username": "ben" } });
    ben.post_json("/api/v2.0/projects/team/members", &member).expect(403);

    // This does not reveal a project's existence to a site without it.
    let sites = said(&first, &["mesh", "sites"]);
    let main = sites.as_array().unwrap().iter().find(|site| site["here"] == true).unwrap()["site"].clone();
    let main = main.as_str().unwrap().to_owned();
    for name in ["press", "no-such"] {
        ann.post_json("/api/v2.0/projects", &json!({ "project_name": name })).expect(403);
        let answer = ann.send("GET", &format!("/api/v2.0/projects/{name}"), &[("Portolan-Site", &main)], &[]);
        assert_eq!(answer.status, 404, "{name}");
    }

    // Nor does an authority tell it of another project or of a password. A refused change is not logged as done.
    let sites = said(&second, &["mesh", "sites"]);
    let edge = sites.as_array().unwrap().iter().find(|site| site["here"] == true).unwrap()["site"].as_str().unwrap();
    let at_edge = |method, path: &str| first.admin().send(method, path, &[("Portolan-Site", edge)], &[]).status;
    assert_eq!(at_edge("DELETE", "/api/v2.0/projects/press"), 404);
    assert_eq!(at_edge("PUT", "/api/v2.0/users/1/password"), 403);
    let to_edge = [("Portolan-Site", edge), ("Content-Type", "application/json")];
    let refused = first.admin().send("POST", "/api/v2.0/identity/workload-test", &to_edge, br#"{"token":"a.b.c"}"#);
    assert!(refused.expect(403).text().contains("token is not sent"));
    let crowded = [vec![("Accept", "*/*"); 16], vec![("X-Is-Resource-Name", "true"), ("Portolan-Site", edge)]].concat();
    first.admin().send("GET", "/api/v2.0/projects/team", &crowded, &[]).expect(400);
    assert_eq!(at_edge("DELETE", "/api/v2.0/projects/no-such"), 404);
    for node in [&first, &second] {
        wait::until("the refusal", SOON, || log_has(node, &["/projects/no-such", "refused"]).then_some(()));
    }
    assert!(!log_has(&second, &["/projects/press"]) && !log_has(&second, &["/users/1/password"]));

    // The site's identity alone is not enough: its local operator has no account elsewhere.
    let refused = second.cli(&["project", "create", "team-three"]);
    assert!(!refused.succeeded() && refused.everything().contains("at an authority"), "{refused:?}");

    // Without a reachable site that could make the change, the request fails and changes nothing.
    first.kill9();
    let answer = ann.post_json("/api/v2.0/projects", &json!({ "project_name": "team-four" })).expect(503);
    assert!(answer.text().contains("administers the mesh") && !answer.header("retry-after").is_empty());
}

#[virtual_fleet::test]
fn a_limited_site_forwards_hidden_and_absent_names_alike() {
    let hub = TestNode::with(setup(None));
    let id = made(&hub.admin(), "/projects", &json!({ "project_name": "vault" }));
    robot(&hub.admin(), "vault");
    let robots = hub.admin().get(&format!("/api/v2.0/robots?q=Level%3Dproject%2CProjectID%3D{id}")).json();
    enrol(&hub.admin(), "ann");
    appoint(&hub.admin(), "library", "ann", 1);
    let edge = TestNode::with(setup(Some(invite(&hub, "edge", &["--project", "library", "--project", "vault"]))));
    until_let_in(&edge, "ann", PILOT);
    let sites = said(&hub, &["mesh", "sites"]);
    let main = sites.as_array().unwrap().iter().find(|site| site["here"] == true).unwrap()["site"].as_str().unwrap();
    let ann = edge.web().signed_in("ann", PILOT);
    for (method, path, hidden, absent, status) in [
        ("POST", "mesh/projects/X/merge", "vault".to_owned(), "no-such", 403),
        ("DELETE", "mesh/projects/X", "vault".to_owned(), "no-such", 404),
        ("GET", "projects/X/artifacts?page=x", id.to_string(), "999", 404),
        ("DELETE", "robots/X", robots[0]["id"].to_string(), "999", 403),
    ] {
        for name in [hidden.as_str(), absent] {
            let target = format!("/api/v2.0/{}", path.replace('X', name));
            assert_eq!(ann.send(method, &target, &[("Portolan-Site", main)], &[]).status, status, "{target}");
        }
    }
}

#[virtual_fleet::test]
fn an_upstream_login_stays_at_the_site_where_it_is_entered() {
    const SECRET: &str = "s3cret-of-the-upstream";
    let first = TestNode::with(setup(None));
    let credential = json!({ "access_key": "office", "access_secret": SECRET });
    let upstream = |name: &str| json!({ "name": name, "type": "harbor", "url": "https://registry.example", "credential": credential });
    let path = format!("/registries/{}", made(&first.admin(), "/registries", &upstream("hub")));
    let url = format!("/api/v2.0{path}");
    let shop = TestNode::with(setup(Some(invite(&first, "shop", &[]))));
    wait::until("the site", SOON, || site(&first, "shop").filter(|site| site["fresh"] == true));
    said(&first, &["user", "login-at", "admin", "shop"]);
    until_let_in(&shop, "admin", tests::node::PASSWORD);
    let at_shop = shop.web().signed_in("admin", tests::node::PASSWORD);
    wait::until("the upstream", SOON, || (at_shop.get(&url).status == 200).then_some(()));
    let user = |web: &Web| web.get(&url).expect(200).json()["credential"]["access_key"].clone();
    let users = || json!([user(&first.admin()), user(&at_shop)]);

    // By the API, by the command at the site, and by the command at the authority.
    put(&at_shop, &path, &json!({ "access_key": "ann", "access_secret": SECRET })).expect(200);
    assert_eq!(users(), json!(["office", "ann"]));
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), SECRET).unwrap();
    let secret_file = file.path().to_str().unwrap();
    said(&shop, &["upstream", "edit", "hub", "--login", "ben", "--secret-file", secret_file]);
    assert_eq!(users(), json!(["office", "ben"]));
    said(&first, &["--site", "shop", "upstream", "edit", "hub", "--login", "eve", "--secret-file", secret_file]);
    assert_eq!(users(), json!(["office", "eve"]));
    wait::until("the audit event", SOON, || is_written_in(&shop.data().join("audit"), b"secret_change").then_some(()));
    assert!(!is_written_in(&shop.data().join("audit"), SECRET.as_bytes()));

    // A change of the record is forwarded only without a login.
    for (name, password) in [("ann", SECRET), ("eve", "*****"), ("", "")] {
        let both = json!({ "description": "new", "access_key": name, "access_secret": password });
        assert!(put(&at_shop, &path, &both).expect(403).text().contains("send only the credentials"), "{name}");
    }
    at_shop.post_json("/api/v2.0/registries", &upstream("other")).expect(403);
    put(&at_shop, &path, &json!({ "description": "new" })).expect(200);
    assert_eq!(first.admin().get(&url).json()["description"], "new");
    assert_eq!(users(), json!(["office", "eve"]));

    put(&at_shop, &path, &json!({ "access_key": "" })).expect(200);
    assert_eq!(users(), json!(["office", null]));
}

#[virtual_fleet::test]
fn any_site_is_administered_from_any_other() {
    let first = TestNode::with(setup(None));
    let second = TestNode::with(setup(Some(invite(&first, "shop", &[]))));
    let third = TestNode::with(setup(Some(invite(&first, "plant", &[]))));
    for name in ["shop", "plant"] {
        wait::until("the site", SOON, || site(&first, name).filter(|site| site["fresh"] == true));
    }
    let here = |node: &TestNode, arguments: &[&str]| {
        let sites = said(node, &[arguments, &["mesh", "sites"]].concat());
        let here = sites.as_array().unwrap().iter().find(|site| site["here"] == true).cloned();
        here.unwrap()["site"].as_str().unwrap().to_owned()
    };
    wait::until("the invitation", SOON, || log_has(&first, &["operator", "plant"]).then_some(()));
    let name = here(&first, &[]);
    assert_eq!(here(&first, &["--site", "shop"]), "shop");
    assert!(first.cli(&["--site", "shop", "gc"]).succeeded());
    wait::until("the log", SOON, || log_has(&second, &["operator", "/mesh/node/gc"]).then_some(()));

    // A site that administers nothing needs an account, and reaches other sites through an authority.
    let password = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(password.path(), PILOT).unwrap();
    let admin = first.admin();
    enrol(&admin, "ann");
    appoint(&admin, "library", "ann", 1);
    until_let_in(&second, "ann", PILOT);
    until_let_in(&third, "ann", PILOT);
    let file = password.path().display().to_string();
    let as_ann = ["--user", "ann", "--password-file", file.as_str()];
    for target in [name.as_str(), "plant"] {
        let shown = second.cli(&[&as_ann[..], &["--site", target, "project", "show", "library"]].concat());
        assert!(shown.succeeded(), "{target}: {shown:?}\n{}", second.log());
    }
    // A caller needs a right at the site, and only an administrator may use up its allowance.
    enrol(&admin, "ben");
    let [ann, ben] = ["ann", "ben"].map(|name| first.web().signed_in(name, PILOT));
    for (web, allowance, expected) in [
        (&ben, "", "no rights at plant"),
        (&ann, "1GB", "\"openapi\""),
        (&ann, "1MB", "a tenth of its monthly allowance"),
        (&admin, "1kB", "\"openapi\""),
    ] {
        if !allowance.is_empty() {
            said(&first, &["mesh", "label", "plant", &format!("monthly-bytes={allowance}")]);
        }
        let answer = || web.send("GET", "/api/v2.0/mesh/openapi.json", &[("Portolan-Site", "plant")], &[]);
        wait::until(expected, SOON, || answer().text().contains(expected).then_some(()));
    }
    let unknown = first.cli(&["--site", "nowhere", "status"]);
    assert!(!unknown.succeeded() && unknown.everything().contains("no site is called"), "{unknown:?}");
    let refused = second.cli(&["--site", "plant", "status"]);
    assert!(!refused.succeeded() && refused.everything().contains("is not an authority"), "{refused:?}");
    drop(third);
}

#[virtual_fleet::test]
fn tags_of_a_project_with_a_home_are_committed_there() {
    let mut first = TestNode::with(setup(None));
    let admin = first.admin();
    enrol(&admin, "ann");
    made(&admin, "/projects", &json!({ "project_name": "team" }));
    appoint(&admin, "team", "ann", 1);
    let second = TestNode::with(setup(Some(invite(&first, "shop", &[]))));
    until_let_in(&second, "ann", PILOT);
    let sites = said(&first, &["mesh", "sites"]);
    let main = sites.as_array().unwrap().iter().find(|site| site["here"] == true).unwrap()["site"].clone();
    let home = format!("tag_home={}", main.as_str().unwrap());
    assert!(first.cli(&["project", "edit", "team", "--set", &home]).succeeded());
    assert!(!first.cli(&["project", "edit", "team", "--set", "tag_home=nowhere"]).succeeded());
    let ann = second.web().signed_in("ann", PILOT);
    let knows_home = || (ann.get("/api/v2.0/projects/team").json()["metadata"]["tag_home"] == main).then_some(());
    wait::until("the home at the other site", SOON, knows_home);

    // The home has the bytes, and the other site has the requested tag.
    push::image(&admin, "team/app", "1", "app");
    push::image(&ann, "team/app", "2", "app");
    for web in [&ann, &admin] {
        let tags = web.get("/v2/team/app/tags/list").expect(200).json()["tags"].clone();
        assert_eq!(tags, json!(["1", "2"]), "committed before it was acknowledged");
    }
    wait::until("the log", SOON, || log_has(&first, &["ann", "team/app:2"]).then_some(()));
    let conflicts = said(&first, &["conflicts", "list"]);
    assert_eq!(conflicts, json!([]));

    // Without the home nothing is acknowledged, and nothing has to be sent again but the manifest.
    first.kill9();
    let config = json!({"seed": "three"}).to_string().into_bytes();
    let blob = push::blob(&ann, "team/app", &config);
    let body = push::image_manifest(&config, &[]).to_string().into_bytes();
    let answer = push::manifest(&ann, "team/app", "3", &body).expect(503);
    assert!(!answer.header("retry-after").is_empty() && answer.text().contains("kept here"), "{}", answer.text());
    ann.send("HEAD", &format!("/v2/team/app/blobs/{blob}"), &[], &[]).expect(200);
    ann.get("/v2/team/app/manifests/3").expect(404);
}

#[virtual_fleet::test]
fn one_waits_until_enough_sites_hold_an_image() {
    let first = TestNode::with(setup(None));
    push::image(&first.admin(), "library/app", "1", "app");
    let one = first.cli(&["artifact", "wait", "library/app:1", "--sites", "1"]);
    assert!(one.succeeded(), "{one:?}");
    let nine = first.cli(&["artifact", "wait", "library/app:1", "--sites", "9", "--timeout", "1s"]);
    assert!(nine.everything().contains("1 of 9 sites store"), "{nine:?}");
    assert!(!nine.succeeded());
}
