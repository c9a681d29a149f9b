//! Harbor's settings and routes for LDAP.

use serde_json::json;
use tests::slapd::{PEOPLE, READER, READER_PASSWORD, SUFFIX, group};

use super::*;

/// The settings that Harbor's Terraform provider sends, without the password.
pub(crate) fn settings(ldap: &Slapd) -> Value {
    json!({
        "auth_mode": "ldap_auth", "ldap_url": ldap.url(), "ldap_search_dn": READER, "ldap_base_dn": PEOPLE,
        "ldap_uid": "uid", "ldap_scope": 2, "ldap_filter": "objectClass=person", "ldap_verify_cert": false,
        "ldap_group_base_dn": format!("ou=groups,{SUFFIX}"), "ldap_group_search_filter": "objectclass=groupOfNames",
        "ldap_group_attribute_name": "cn", "ldap_group_admin_dn": group("admins"), "ldap_group_search_scope": 1,
        "ldap_group_membership_attribute": "memberof", "ldap_timeout": 30, "ldap_group_attach_parallel": true,
    })
}

#[test]
fn clients_of_harbor_connect_a_directory_and_give_its_people_and_groups_roles() {
    let ldap = directory();
    ldap.add_user("bob", "bob-password");
    ldap.add_user("cid", "cid-password");
    let node = node();
    let admin = node.admin();
    let configure = |body: &Value| {
        admin.send(
            "PUT",
            "/api/v2.0/configurations",
            &[("Content-Type", "application/json")],
            body.to_string().as_bytes(),
        )
    };
    let (get, post) = (
        |path: &str| admin.get(&format!("/api/v2.0{path}")),
        |path: &str, body| admin.post_json(&format!("/api/v2.0{path}"), &body),
    );
    assert!(configure(&json!({ "auth_mode": "ldap_auth" })).expect(400).text().contains("ldap_url"));
    let trial = |password: &str| json!({ "ldap_url": ldap.url(), "ldap_search_dn": READER, "ldap_base_dn": PEOPLE, "ldap_search_password": password });
    assert_eq!(post("/ldap/ping", trial(READER_PASSWORD)).json()["success"], true);
    assert!(
        post("/ldap/ping", trial("wrong")).json()["message"].as_str().unwrap().contains("refuses the search account")
    );

    let mut wanted = settings(&ldap);
    wanted["ldap_search_password"] = json!(READER_PASSWORD);
    configure(&wanted).expect(200);
    configure(&settings(&ldap)).expect(200);
    let shown = get("/configurations").json();
    for (name, value) in settings(&ldap).as_object().unwrap() {
        assert_eq!(shown[name], json!({ "value": value, "editable": true }), "{name}");
    }
    assert!(!shown.to_string().contains(READER_PASSWORD));
    assert_eq!(get("/systeminfo").json()["auth_mode"], "ldap_auth");
    assert_eq!(post("/ldap/ping", json!({})).json()["success"], true);
    post("/ldap/ping", json!({ "ldap_url": ldap.secure_url() })).expect(400);

    let ada = json!([{ "username": "ada", "realname": "ada of LDAP", "email": "ada@example.org" }]);
    assert_eq!(get("/ldap/users/search?username=ad").json(), ada);
    assert_eq!(get("/ldap/groups/search?groupname=sta").json()[0]["ldap_group_dn"], group("staff"));
    assert_eq!(get(&format!("/ldap/groups/search?groupdn={}", group("devs"))).json()[0]["group_name"], "devs");
    get("/ldap/groups/search?groupname=absent").expect(404);
    assert_eq!(
        post("/ldap/users/import", json!({ "ldap_uid_list": ["bob", "eve"] })).expect(404).json()[0]["uid"],
        "eve"
    );
    assert_eq!(run(&node, "user show bob")["identity"]["source"], "ldap/harbor");
    assert!(refused(&node, "identity import bob eve").1.contains("eve: no directory has"));

    run(&node, "project create team");
    post("/usergroups", json!({ "group_name": "all", "group_type": 1, "ldap_group_dn": group("staff") })).expect(201);
    post("/usergroups", json!({ "group_name": "twin", "group_type": 1, "ldap_group_dn": group("STAFF") })).expect(409);
    let member = |who: &str, what: Value| post("/projects/team/members", json!({ "role_id": 2, who: what }));
    member("member_group", json!({ "ldap_group_dn": group("devs"), "group_type": 1 })).expect(201);
    member("member_group", json!({ "ldap_group_dn": group("absent"), "group_type": 1 })).expect(404);
    member("member_user", json!({ "username": "cid" })).expect(201);
    member("member_user", json!({ "username": "eve" })).expect(404);
    let client = Client::new(&node, "ada", ADA);
    assert!(client.may_push() && Client::new(&node, "cid", "cid-password").may_push());
    assert_eq!(run(&node, "user show ada")["identity"]["groups"], json!(["all", "devs"]));

    configure(&json!({ "auth_mode": "db_auth" })).expect(200);
    assert!(!client.is_logged_in() && account(&node, "ada", ADA).is_none());
}
