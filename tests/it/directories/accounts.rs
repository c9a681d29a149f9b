//! The mapping of users to accounts: equal names in several sources, renamed users, and moves between sources.

use tests::mesh::accounts::{PILOT, appoint, enrol, robot};
use tests::node::PASSWORD;
use tests::slapd::{group, user};

use super::*;

#[test]
fn an_equal_name_never_gives_the_account_or_the_group_of_another() {
    let (ldap, partner) = (directory(), Slapd::start());
    ldap.add_user("admin", "not-the-local-one");
    ldap.add_user("lee", "lee-password");
    partner.add_user("ada", "partner-password");
    partner.add_group("devs", &[user("ada")]);
    let node = node();
    connect(&node, "corp", &ldap, "");
    connect(&node, "partner", &partner, "");
    map(&node, "devs", "team", "developer");

    assert_eq!(account(&node, "admin", "not-the-local-one"), None);
    assert_eq!(logs_in(&node, "admin", PASSWORD), "admin");
    let (till, secret) = robot(&node.admin(), "team");
    node.web().signed_in(&till, &secret).get("/v2/").expect(200);
    node.web().signed_in(&till, "wrong").get("/v2/").expect(401);
    assert!(binds(&ldap, "admin") == 0 && !ldap.log().contains("till"), "local passwords and robots stay here");
    assert_eq!(logs_in(&node, "admin@corp", "not-the-local-one"), "admin@corp");
    assert_eq!(run(&node, "user show admin@corp")["sysadmin_flag"], false);

    assert_eq!(logs_in(&node, "ada", ADA), "ada");
    assert_eq!(account(&node, "ada", "partner-password"), None);
    assert_eq!(logs_in(&node, "ada@partner", "partner-password"), "ada@partner");
    assert!(Client::new(&node, "ada", ADA).may_push());
    assert!(!Client::new(&node, "ada@partner", "partner-password").may_push(), "her devs has the same DN");
    assert!(refused(&node, "user create ada --email other@example.org --generate").1.contains("already exists"));

    // The stable id decides: a renamed user keeps the account, and the next holder of the name gets another.
    assert_eq!(logs_in(&node, "lee", "lee-password"), "lee");
    appoint(&node.admin(), "team", "lee", 2);
    ldap.change(&format!("dn: {}\nchangetype: modrdn\nnewrdn: uid=kim\ndeleteoldrdn: 1\n", user("lee")));
    ldap.add_user("lee", "newcomer-password");
    assert_eq!(logs_in(&node, "lee@corp", "newcomer-password"), "lee@corp");
    assert_eq!(logs_in(&node, "kim", "lee-password"), "lee");
    assert!(Client::new(&node, "kim", "lee-password").may_push());
    assert!(!Client::new(&node, "lee", "newcomer-password").may_push());
    run(&node, "project create shop");
    assert!(refused(&node, "member add lee --project shop --role guest").1.contains("kim@corp"));
    run(&node, "member add kim@corp --project shop --role guest");
    assert!(refused(&node, "user create kim --email kim@other.example --generate").1.contains("already exists"));

    // Nobody else can take a name that refers to a user of a source.
    assert!(refused(&node, "user create eve@Corp --email eve@example.org --generate").1.contains("ldap/corp"));
    partner.add_user("eve@corp", "eve-password");
    assert_eq!(logs_in(&node, "eve@corp@partner", "eve-password"), "eve@corp@partner");
    run(&node, "user create joe@third --email joe@example.org --generate");
    let third = format!("identity directory create third --url ldaps://127.0.0.1:1 --base-dn {}", slapd::PEOPLE);
    assert!(refused(&node, &third).1.contains("joe@third"));

    let client = Client::new(&node, "ada", ADA);
    assert!(refused(&node, "identity directory delete corp --yes").1.contains("portolan identity link"));
    run(&node, "identity directory disable corp");
    assert!(!client.is_logged_in() && account(&node, "ada", ADA).is_none());
    run(&node, "identity directory enable corp");
    assert!(!client.is_logged_in() && logs_in(&node, "ada", ADA) == "ada");
    run(&node, "identity directory disable corp");
    run(&node, "identity directory delete corp --yes");
    connect(&node, "corp", &ldap, "");
    assert_eq!(account(&node, "ada", ADA), None, "a new source of the same name inherits nobody");
    run(&node, "identity link ada --to corp");
    assert_eq!(logs_in(&node, "ada", ADA), "ada");
}

#[test]
fn accounts_and_groups_move_between_sources_with_their_roles() {
    let ldap = directory();
    let node = node();
    let admin = node.admin();
    run(&node, "project create team");
    let id = enrol(&admin, "ann");
    enrol(&admin, "ben");
    appoint(&admin, "team", "ann", 2);
    let before = Client::new(&node, "ann", PILOT);
    connect(&node, "corp", &ldap, "");
    assert!(refused(&node, "identity link ann --to corp").1.contains("has nobody called ann"));
    assert!(refused(&node, "identity link admin --to corp --as ada").1.contains("stays local"));

    run(&node, "identity link ann --to corp --as ada");
    assert!(!before.is_logged_in() && account(&node, "ann", PILOT).is_none());
    assert_eq!([logs_in(&node, "ada", ADA), logs_in(&node, "ann", ADA)], ["ann", "ann"]);
    assert!(Client::new(&node, "ada", ADA).may_push());
    assert!(refused(&node, "identity link ben --to corp --as ada").1.contains("called ann"));
    let (json, body) = ([("Content-Type", "application/json")], r#"{"new_password": "Planted-4711"}"#);
    let planted = admin.send("PUT", &format!("/api/v2.0/users/{id}/password"), &json, body.as_bytes());
    assert!(planted.expect(403).text().contains("change the password there"));

    run(&node, "project create vault");
    run(&node, "group create crew");
    run(&node, "member add crew --project vault --group --role guest");
    assert_eq!(refused(&node, "why denied vault/app --as ann").0, 4);
    assert_eq!(run(&node, "identity link-group crew --to corp --source-group staff")["source_group"], group("staff"));
    run(&node, "why denied vault/app --as ann");
    assert_eq!(run(&node, "group show crew")["members_from_source"][0], "ann");

    let moved = run(&node, "identity link --all-from ldap/corp --to local --yes");
    let password = moved[0]["password"].as_str().unwrap();
    assert!(Client::new(&node, "ann", password).may_push() && account(&node, "ann", ADA).is_none());
    assert_eq!(refused(&node, "why denied vault/app --as ann").0, 4, "the source's groups stay behind");
}

#[test]
fn who_has_a_project_learns_nothing_of_other_entries_or_of_the_servers() {
    let mut ldap = directory();
    ldap.add_user("bob", "bob-password");
    let node = node();
    enrol(&node.admin(), "ann");
    run(&node, "project create team");
    appoint(&node.admin(), "team", "ann", 1);
    connect(&node, "corp", &ldap, "");
    let ann = node.web().signed_in("ann", PILOT);
    let add = |dn: String| {
        let member = serde_json::json!({ "role_id": 2, "member_group": { "ldap_group_dn": dn, "group_type": 1 } });
        ann.post_json("/api/v2.0/projects/team/members", &member)
    };
    add(user("bob")).expect(404);
    let refused_role = serde_json::json!({ "role_id": 999, "member_group": { "ldap_group_dn": group("staff") } });
    ann.post_json("/api/v2.0/projects/team/members", &refused_role).expect(400);
    add(group("devs")).expect(201);
    let groups = node.admin().get("/api/v2.0/usergroups").json();
    assert_eq!(
        (&groups[0]["group_name"], groups.get(1)),
        (&"devs@corp".into(), None),
        "a bare name could get roles later"
    );
    ldap.stop();
    assert!(!add(group("staff")).expect(503).text().contains("127.0.0.1"));
}

#[test]
fn only_an_administrator_learns_that_a_new_member_is_disabled_in_the_directory() {
    let ldap = directory();
    ldap.set_disabled("ada", true);
    let node = node();
    run(&node, "project create team");
    enrol(&node.admin(), "owner");
    appoint(&node.admin(), "team", "owner", 1);
    connect(&node, "corp", &ldap, "");
    let add = |web: &Web, name: &str| {
        let body = serde_json::json!({ "role_id": 3, "member_user": { "username": name } }).to_string();
        web.send("POST", "/api/v2.0/projects/team/members", &[], body.as_bytes())
    };
    let owner = node.web().signed_in("owner", PILOT);
    for name in ["ada", "nobody"] {
        assert!(!add(&owner, name).expect(404).text().contains("disabled"), "{name}");
    }
    assert!(add(&node.admin(), "ada").expect(400).text().contains("is disabled in the directory"));
}
