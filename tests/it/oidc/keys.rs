//! An access key grants only its stated rights, and ends when it expires, when it is deleted, or with its user.

use serde_json::{Value, json};
use tests::mesh::accounts::{PILOT, appoint, enrol, made};
use tests::mesh::{SOON, said};
use tests::node::TestNode;
use tests::{push, wait};

use super::{MANIFEST, open_team, pulls, pulls_with, put, token};

#[test]
fn a_key_is_named_narrowed_expiring_and_ends_with_its_person() {
    let node = TestNode::plain();
    let admin = node.admin();
    open_team(&node);
    let (id, other) = (enrol(&admin, "ann"), enrol(&admin, "ben"));
    for project in ["press", "vault"] {
        made(&admin, "/projects", &json!({ "project_name": project }));
    }
    appoint(&admin, "team", "ann", 1);
    appoint(&admin, "press", "ann", 1);
    let (ann, keys) = (node.web().signed_in("ann", PILOT), format!("/api/v2.0/mesh/users/{id}/keys"));
    let create = |body: Value| ann.post_json(&keys, &body).expect(201).json()["secret"].as_str().unwrap().to_owned();
    let with = |key: &str| node.web().signed_in("ann", key);
    // By the key itself, and by a token for it.
    let may_push = |key: &str, repository: &str| {
        let (path, token) =
            (format!("/v2/{repository}/blobs/uploads/"), token(&node, ("ann", key), repository).unwrap());
        [with(key).send("POST", &path, &[], &[]), node.web().send("POST", &path, &[("Authorization", &token)], &[])]
            .map(|answer| answer.status == 202)
    };

    let reading = create(json!({ "name": "reading", "access": "pull" }));
    let press = create(json!({ "name": "press", "projects": ["press"] }));
    let usual = create(json!({ "name": "usual" }));
    assert!(pulls(&node, "ann", &reading) && pulls(&node, "ANN", &usual));
    assert!(!pulls(&node, "ann", &press) && !pulls(&node, "ben", &usual) && !pulls(&node, "ann", &usual[..50]));
    assert_eq!(may_push(&reading, "team/app"), [false; 2]);
    assert_eq!([may_push(&press, "press/app"), may_push(&press, "team/app")], [[true; 2], [false; 2]]);
    assert_eq!([may_push(&usual, "team/app"), may_push(&usual, "vault/app")], [[true; 2], [false; 2]]);
    let layer = push::blob(&admin, "team/app", b"a layer of team");
    with(&press)
        .send("POST", &format!("/v2/press/app/blobs/uploads/?mount={layer}&from=team/app"), &[], &[])
        .expect(202);
    with(&press).get("/v2/_catalog").expect(403);
    with(&usual).send("DELETE", MANIFEST, &[], &[]).expect(403);
    assert!(with(&usual).get("/api/v2.0/projects/team").expect(401).text().contains("for registry clients"));
    assert!(!with(&usual).get("/api/v2.0/search?q=team").text().contains("team/app"));

    // A key can't create a key, a session or a password, and nobody can create another user's key.
    let api = create(json!({ "name": "api", "access": "api" }));
    with(&api).get("/api/v2.0/projects/team").expect(200);
    for stranger in [with(&api), admin.clone(), node.web().signed_in("ben", PILOT)] {
        stranger.post_json(&keys, &json!({ "name": "more" })).expect(403);
    }
    let form = [("Content-Type", "application/x-www-form-urlencoded")];
    node.web().send("POST", "/c/login", &form, format!("principal=ann&password={api}").as_bytes()).expect(401);
    let change = json!({ "old_password": api, "new_password": "An0ther-of-the-pilot" });
    assert!(put(&with(&api), &format!("/users/{id}/password"), &change).text().contains("old password is wrong"));
    ann.get(&format!("/api/v2.0/mesh/users/{other}/keys")).expect(403);
    for (body, status) in [
        (json!({ "name": "usual" }), 409),
        (json!({ "name": "a b" }), 400),
        (json!({ "name": "x", "access": "session" }), 400),
        (json!({ "name": "x", "expires_in": "0" }), 400),
        (json!({ "name": "x", "expires_in": "400d" }), 400),
        (json!({ "name": "x", "projects": ["vault"] }), 400),
        (json!({ "name": "x", "projects": ["team"], "access": "api" }), 400),
    ] {
        assert_eq!(ann.post_json(&keys, &body).status, status, "{body}");
    }

    let issued = token(&node, ("ann", &reading), "team/app").unwrap();
    said(&node, &["key", "delete", "reading", "--of", "ann", "--yes"]);
    assert!(!pulls(&node, "ann", &reading) && !pulls_with(&node, &issued));
    let short = create(json!({ "name": "short", "expires_in": "1s" }));
    wait::until("the key to expire", SOON, || (!pulls(&node, "ann", &short)).then_some(()));
    let listed = said(&node, &["key", "list", "--of", "ann"]);
    assert_eq!((&listed[0]["projects"], &listed[3]["expired"]), (&json!(["press"]), &json!(true)), "{listed}");
    for (disabled, works) in [(true, false), (false, true)] {
        put(&admin, &format!("/mesh/users/{id}/disabled"), &json!({ "disabled": disabled })).expect(200);
        assert_eq!(pulls(&node, "ann", &usual), works);
    }
    put(&admin, &format!("/users/{id}/password"), &json!({ "new_password": "An0ther-of-the-pilot" })).expect(200);
    assert!(!pulls(&node, "ann", &usual));
    wait::until("the audit log", SOON, || {
        said(&node, &["audit", "list"]).to_string().contains("ann/usual").then_some(())
    });
}
