//! One node and one directory: log-ins, groups, refusals, certificates and the test of a source.

use serde_json::json;
use tests::slapd::{PEOPLE, READER, READER_PASSWORD, SUFFIX, Slapd, group, user};
use tests::tls::Authority;

use super::*;

#[test]
fn a_person_logs_in_and_gets_the_roles_of_nested_groups() {
    let ldap = directory();
    ldap.add_user("bob", "bob-password");
    ldap.add_group("admins", &[user("bob")]);
    // Groups may contain each other.
    ldap.modify(&group("devs"), "add", "member", &group("staff"));
    let posix = "objectClass: posixGroup\ngidNumber: 7\nmemberUid: ada";
    ldap.change(&format!("dn: {}\n{posix}\n", group("unix")));
    let node = node();
    let file = node.data().join("../identity.yaml");
    let root = std::fs::read_to_string(ldap.authority.root()).unwrap();
    let document = json!({
        "directories": [{
            "name": "corp", "servers": [ldap.url()], "certificates": root, "base_dn": PEOPLE, "bind_dn": READER,
            "admin_groups": [group("ADMINS")], "refresh": "60m",
        }],
        "users": [],
        "groups": [
            { "name": "everybody", "source": "corp", "source_group": "CN=Staff, ou=groups, dc=example, dc=org" },
            { "name": "unix", "source": "ldap/corp", "source_group": group("unix") },
            { "name": "devs" },
        ],
        "projects": [
            { "name": "team", "members": [{ "group": "everybody", "role": "developer" }] },
            { "name": "vault", "members": [{ "group": "devs", "role": "developer" }] },
        ],
    });
    std::fs::write(&file, document.to_string()).unwrap();
    run(&node, &format!("apply -f {} --yes", file.display()));
    let (code, text) = refused(&node, "identity test corp");
    assert!(code == 7 && text.contains("--bind-password-file"), "{text}");
    run(&node, &format!("identity directory edit corp --bind-password-file {}", ldap.password_file()));

    let test = run(&node, "identity test ada");
    assert!(test["steps"][0]["outcome"].as_str().unwrap().contains("with StartTLS"), "{test}");
    let staff =
        json!({ "source_group": group("staff"), "nested": true, "group": "everybody", "gives": ["developer in team"] });
    assert_eq!((&test["groups"][0], test["groups"].as_array().unwrap().len()), (&staff, 3), "{test}");
    assert_eq!(run(&node, "user list").as_array().unwrap().len(), 1, "a test creates nobody");

    for (name, password) in
        [("ada", "wrong"), ("ada", ""), ("a*", ADA), ("ada)(uid=*", ADA), (" ada", ADA), ("eve", ADA)]
    {
        assert_eq!(account(&node, name, password), None, "{name:?} {password:?}");
    }
    assert_eq!(binds(&ldap, "ada"), 1, "only the wrong password was tried");
    assert_eq!(logs_in(&node, "ADA", ADA), "ada");
    let shown = run(&node, "user show ada");
    assert_eq!((&shown["email"], &shown["realname"]), (&json!("ada@example.org"), &json!("ada of LDAP")));
    assert_eq!((&shown["identity"]["groups"], &shown["sysadmin_flag"]), (&json!(["everybody", "unix"]), &json!(false)));
    assert!(Client::new(&node, "ada", ADA).may_push());
    let form = [("Content-Type", "application/x-www-form-urlencoded")];
    node.web().send("POST", "/c/login", &form, format!("principal=ada&password={ADA}").as_bytes()).expect(200);
    let why = run(&node, "why denied team/app --as ada --action push").to_string();
    assert!(why.contains("group everybody (ldap/corp)") && why.contains("ada of ldap/corp: confirmed"), "{why}");
    assert_eq!(refused(&node, "why denied vault/app --as ada").0, 4, "the local group devs is not the directory's");

    assert_eq!(logs_in(&node, "bob", "bob-password"), "bob");
    assert_eq!(run(&node, "user show bob")["admin_role_in_auth"], true);
    node.web().signed_in("bob", "bob-password").get("/api/v2.0/identity/sources").expect(200);
    node.web().signed_in("ada", ADA).get("/api/v2.0/identity/directories").expect(403);

    // A second run changes nothing, and pruning spares the users of a source.
    let plan = run(&node, &format!("apply -f {} --prune --dry-run", file.display())).to_string();
    assert!(!plan.contains("\"change\"") && !plan.contains("\"create\"") && !plan.contains("ada"), "{plan}");
    let audit = || node.cli(&["audit", "export"]).expect_success().stdout();
    let has_entry = |words: &[&str]| audit().lines().any(|entry| words.iter().all(|word| entry.contains(word)));
    until("the audit log to name source and group", || has_entry(&["ldap/corp", "create", "ada", "everybody"]));
    until("the audit log to name the credential", || has_entry(&["login", "ada", "\"directory\""]));
    let told = audit() + &node.log() + &run(&node, "identity directory show corp").to_string();
    assert!(!told.contains(READER_PASSWORD) && !told.contains(ADA));
}

#[test]
fn changes_in_the_directory_take_effect_without_a_log_in() {
    let ldap = directory();
    ldap.add_group("admins", &[]);
    let node = node();
    connect(&node, "corp", &ldap, &format!("--refresh 1s --admin-group {}", group("admins")));
    map(&node, "staff", "team", "developer");
    let client = Client::new(&node, "ada", ADA);
    let (tried, is_admin) = (binds(&ldap, "ada"), || run(&node, "user show ada")["admin_role_in_auth"] == true);

    ldap.modify(&group("devs"), "delete", "member", &user("ada"));
    until("the role to end", || !client.may_push());
    assert!(client.is_logged_in());
    assert!(refused(&node, "why denied team/app --as ada").1.contains("staff (ldap/corp) would allow it"));
    ldap.modify(&group("staff"), "add", "member", &user("ada"));
    ldap.modify(&group("admins"), "add", "member", &user("ada"));
    until("the roles to begin", || client.may_push() && is_admin());
    assert_eq!(run(&node, "user show ada")["sysadmin_flag"], false, "nobody has appointed her");
    ldap.modify(&group("admins"), "delete", "member", &user("ada"));
    until("the administrator to be none", || !is_admin());
    assert!(!client.is_logged_in(), "a lesser right ends the log-ins");
    assert_eq!(binds(&ldap, "ada"), tried);

    // A manual appointment outlasts the group, and a demotion that the group would undo is rejected.
    let flag = |flag: bool| {
        let path = format!("/api/v2.0/users/{}/sysadmin", run(&node, "user show ada")["user_id"]);
        node.admin().send("PUT", &path, &[], format!(r#"{{"sysadmin_flag": {flag}}}"#).as_bytes()).status
    };
    ldap.modify(&group("admins"), "add", "member", &user("ada"));
    until("the administrator", is_admin);
    assert_eq!([flag(true), flag(false)], [200, 403]);
    ldap.modify(&group("admins"), "delete", "member", &user("ada"));
    until("the end of the group", || {
        assert_eq!(run(&node, "user show ada")["sysadmin_flag"], true);
        flag(false) == 200
    });

    let client = Client::new(&node, "ada", ADA);
    ldap.set_disabled("ada", true);
    until("the disabled person to be logged out", || !client.is_logged_in());
    assert_eq!(account(&node, "ada", ADA), None);
    assert!(refused(&node, "why denied team/app --as ada").1.contains("the person is disabled there"));
    assert!(refused(&node, "identity test ada").1.contains("is disabled in the directory"));
    ldap.set_disabled("ada", false);
    until("the refusal to end", || run(&node, "user show ada")["identity"]["refused"] == "");
    assert!(!client.is_logged_in());

    let client = Client::new(&node, "ada", ADA);
    ldap.modify(&user("ada"), "replace", "userPassword", "second-password");
    until("the old password to be forgotten", || !client.is_logged_in());
    assert!(run(&node, "user show ada")["identity"]["password_kept_until"].is_null());

    // A mistake in the settings does not look as if everybody had left.
    let client = Client::new(&node, "ada", "second-password");
    run(&node, &format!("identity directory edit corp --base-dn ou=poeple,{SUFFIX}"));
    assert!(refused(&node, "identity refresh corp").1.contains("ou=poeple"));
    assert!(client.may_push());
    run(&node, &format!("identity directory edit corp --base-dn {PEOPLE}"));
    ldap.change(&format!("dn: {}\nchangetype: delete\n", user("ada")));
    until("the person who left to be logged out", || !client.is_logged_in());
    assert_eq!(run(&node, "user show ada")["identity"]["refused"], "gone");
}

#[test]
fn no_password_goes_to_a_server_that_is_not_proven() {
    let ldap = directory();
    let (node, other) = (node(), Authority::new());
    connect(&node, "corp", &ldap, "");
    let edit = |flags: &str| run(&node, &format!("identity directory edit corp {flags}"));
    let password = format!("--bind-password-file {}", ldap.password_file());
    let searches = || ldap.log().matches(&format!("BIND dn=\"{READER}\"")).count();
    for url in [ldap.secure_url(), ldap.url()] {
        edit(&format!("--url {url} --certificates {} {password}", other.root().display()));
        let (_, text) = refused(&node, "identity test corp");
        assert!(text.contains("invalid peer certificate") && text.contains("--certificates"), "{text}");
        assert_eq!(account(&node, "ada", ADA), None);
    }
    assert_eq!(run(&node, "identity list")[0]["has_problem"], true);
    assert!(node.cli(&["doctor"]).everything().contains("portolan identity test ldap/corp"));
    // Weaker encryption needs the search password again.
    edit("--insecure");
    assert!(refused(&node, "identity test corp").1.contains("no password for the search account"));
    assert_eq!((searches(), binds(&ldap, "ada")), (0, 0));
    edit(&password);
    assert!(run(&node, "identity test corp").to_string().contains("NOT checked"));

    for (flags, cause) in [
        ("--url https://ldap.example", "ldaps://HOST"),
        ("--filter (uid=%s)", "placeholder"),
        ("--filter (&(a=b)", "LDAP filter"),
        ("--admin-group admins", "distinguished name"),
        ("--name-attribute uid)(", "one attribute"),
    ] {
        let (_, text) = refused(&node, &format!("identity directory edit corp {flags}"));
        assert!(text.contains(cause), "{flags}: {text}");
    }
}

#[test]
fn filters_narrow_people_and_groups_and_referrals_lead_to_listed_servers_only() {
    let (ldap, north) = (directory(), Slapd::start());
    let branch = format!("ou=north,{PEOPLE}");
    north.change(&format!(
        "dn: {branch}\nobjectClass: organizationalUnit\n\n\
         dn: uid=nils,{branch}\nobjectClass: inetOrgPerson\ncn: Nils\nsn: N\nuserPassword: nils-password\n"
    ));
    ldap.change(&format!(
        "dn: {branch}\nobjectClass: referral\nobjectClass: extensibleObject\nref: {}/{branch}\n",
        north.url()
    ));
    let node = node();
    connect(&node, "corp", &ldap, &format!("--url {} --plain", ldap.url()));
    let edit = |flags: &str| run(&node, &format!("identity directory edit corp {flags}"));
    let (_, text) = refused(&node, "identity test nils");
    assert!(text.contains("are not followed") && !north.log().contains(&format!("BIND dn=\"{READER}\"")), "{text}");
    edit(&format!("--referral-server {} --bind-password-file {}", north.url(), ldap.password_file()));
    assert_eq!(logs_in(&node, "nils", "nils-password"), "nils");

    let groups = || {
        let test = run(&node, "identity test ada");
        test["groups"].as_array().unwrap().iter().map(|group| group["source_group"].to_string()).collect::<Vec<_>>()
    };
    edit("--group-filter cn=staff");
    assert_eq!(groups(), [json!(group("staff")).to_string()], "found through a group that does not count itself");
    edit("--group-filter (cn=*) --nested-groups false");
    assert_eq!(groups(), [json!(group("devs")).to_string()]);
    edit("--filter (mail=*)");
    assert_eq!(account(&node, "nils", "nils-password"), None);
    assert_eq!(run(&node, "user show nils")["identity"]["refused"], "gone");
    assert_eq!(logs_in(&node, "ada", ADA), "ada");
}

#[test]
fn groups_are_found_under_each_name_of_a_person_and_a_spelling_without_effect_is_reported() {
    let ldap = directory();
    ldap.modify(&user("ada"), "add", "uid", "lovelace");
    ldap.change(&format!("dn: {}\nobjectClass: posixGroup\ngidNumber: 7\nmemberUid: lovelace\n", group("unix")));
    let node = node();
    connect(&node, "corp", &ldap, "");
    assert!(run(&node, "identity test ada").to_string().contains(&group("unix")));
    run(&node, &format!("identity directory edit corp --admin-group commonName=devs,ou=groups,{SUFFIX}"));
    let (_, text) = refused(&node, "identity test corp");
    assert!(text.contains(&format!("as the directory does: {}", group("devs"))), "{text}");
}
