//! Outages of the directory or headquarters: cached passwords stay valid for a time, and a rejection invalidates them
//! everywhere.

use std::time::Duration;

use tests::mesh::accounts::{knows_password, robot};
use tests::mesh::{invite, setup};
use tests::port;
use tests::process::Signal;
use tests::slapd::{group, user};

use super::*;
use crate::replication::line::Line;

fn site(join: Option<String>) -> TestNode {
    let setup = setup(join);
    TestNode::with(Setup { config: setup.config + NO_CACHE, ..setup })
}

/// The time of one log-in, which has to succeed.
#[track_caller]
fn time_of_log_in(node: &TestNode, name: &str, password: &str) -> Duration {
    wait::timed(|| assert!(account(node, name, password).is_some(), "{}", node.log()))
}

#[test]
fn a_distant_directory_is_waited_for_unless_the_password_is_the_kept_one() {
    let ldap = directory();
    let hq = site(None);
    let line = Line::delaying_requests(&ldap.url().replace("ldap://", ""), Duration::from_millis(350));
    let url = line.url().replace("http", "ldap");
    connect(&hq, "corp", &ldap, &format!("--url {url} --plain true --refresh 1h"));
    map(&hq, "devs", "team", "developer");
    let shop = site(Some(invite(&hq, "shop", &["--project", "team"])));
    until("the directory at the shop", || !run(&shop, "identity list")[0].is_null());
    assert_eq!(logs_in(&shop, "ada", ADA), "ada");
    ldap.modify(&user("ada"), "replace", "userPassword", "second-password");
    // The cached password works until the directory responds, which then invalidates it.
    until("the end of the old password", || account(&hq, "ada", ADA).is_none());
    assert_eq!(logs_in(&hq, "ada", "second-password"), "ada");
    let test = run(&hq, "identity test corp");
    assert!(test.to_string().contains("a kept password counts without"), "{test}");
}

#[test]
fn a_kept_password_counts_while_the_directory_is_away_and_no_longer_than_is_set() {
    let mut ldap = directory();
    ldap.add_user("bob", "bob-password");
    let node = node();
    // The first server is down.
    let down = format!("ldap://127.0.0.1:{}", port::free());
    connect(&node, "corp", &ldap, &format!("--url {down} --url {} --timeout 60s", ldap.secure_url()));
    map(&node, "devs", "team", "developer");
    let client = Client::new(&node, "ada", ADA);
    let (till, secret) = robot(&node.admin(), "team");
    assert!(account(&node, "ada", "a-guess").is_none() && client.is_logged_in(), "a guess ends nothing");

    ldap.signal(Signal::Stop);
    let (first, second) = (time_of_log_in(&node, "ada", ADA), time_of_log_in(&node, "ada", ADA));
    let by_robot = wait::timed(|| drop(node.web().signed_in(&till, &secret).get("/v2/").expect(200)));
    println!("with a silent directory: first log-in {first:?}, next {second:?}, a robot {by_robot:?}");
    // The rest is for hashing the password on a loaded machine.
    assert!(first < Duration::from_secs(2 + 6), "{first:?}");
    ldap.stop();
    assert!(Client::new(&node, "ada", ADA).may_push());
    assert_eq!(account(&node, "ada", "another-guess"), None);
    let stranger = node.web().signed_in("bob", "bob-password").get("/v2/").expect(401);
    assert!(stranger.text().contains("can't be reached"), "{}", stranger.text());

    run(&node, "settings set login_offline_seconds=1");
    until("the kept password to expire", || account(&node, "ada", ADA).is_none());
    run(&node, "settings set login_offline_seconds=3600");
    ldap.restart();
    ldap.modify(&user("ada"), "replace", "userPassword", "second-password");
    assert_eq!(logs_in(&node, "ada", "second-password"), "ada");
    assert!(!client.is_logged_in());
    ldap.stop();
    assert!(account(&node, "ada", ADA).is_none() && account(&node, "ada", "second-password").is_some());
}

#[test]
fn the_next_log_in_works_at_a_site_that_is_cut_off_and_a_refusal_ends_it_everywhere() {
    let ldap = directory();
    ldap.add_user("bob", "bob-password");
    let mut hq = site(None);
    connect(&hq, "corp", &ldap, "--refresh 1h");
    map(&hq, "staff", "team", "developer");
    let shop = site(Some(invite(&hq, "shop", &["--project", "team"])));
    let mut ship = site(Some(invite(&hq, "ship", &["--project", "team"])));
    until("the directory at the shop", || !run(&shop, "identity list")[0].is_null());

    let at_shop = Client::new(&shop, "ada", ADA);
    assert!(at_shop.may_push());
    assert_eq!(account(&shop, "bob", "bob-password"), None, "he has no role in a project of the shop");
    assert_eq!(logs_in(&hq, "bob", "bob-password"), "bob");
    until("the verifier at the ship", || knows_password(&ship.data(), "ada"));
    assert!(!knows_password(&ship.data(), "bob") && !knows_password(&shop.data(), "bob"));

    // Headquarters falls silent, and the ship has never seen the password.
    hq.pause();
    let tried = binds(&ldap, "ada");
    let (first, second) = (time_of_log_in(&ship, "ada", ADA), time_of_log_in(&ship, "ada", ADA));
    println!("with a silent authority: first log-in {first:?}, next {second:?}");
    assert!(first < Duration::from_secs(2 + 6), "{first:?}");
    let at_ship = Client::new(&ship, "ada", ADA);
    assert!(at_ship.may_push() && binds(&ldap, "ada") == tried);
    hq.resume();

    let at_hq = Client::new(&hq, "ada", ADA);
    run(&hq, "user create marker --email marker@example.org --generate");
    until("the sites to be connected again", || {
        [&shop, &ship].iter().all(|it| it.cli(&["user", "show", "marker"]).succeeded())
    });
    ldap.set_disabled("ada", true);
    until("a log-in at the shop to be refused", || account(&shop, "ada", ADA).is_none());
    let took = wait::timed(|| {
        until("the end everywhere", || [&at_hq, &at_shop, &at_ship].iter().all(|it| !it.is_logged_in()))
    });
    println!("a refusal reached three sites in {took:?}");
    assert!(took < Duration::from_secs(5), "{took:?}");
    hq.kill9();
    ship.setup_mut().environment.clear();
    ship.kill9();
    ship.restart();
    assert_eq!(account(&ship, "ada", ADA), None, "the kept password has ended too");
}

#[test]
fn a_guesser_at_a_shop_keeps_nobody_from_a_first_log_in_at_another_address() {
    let ldap = directory();
    let hq = site(None);
    connect(&hq, "corp", &ldap, "");
    map(&hq, "staff", "team", "developer");
    let mut behind_proxy = setup(Some(invite(&hq, "shop", &["--project", "team"])));
    behind_proxy.environment.push(("PORTOLAN__HTTP__TRUSTED_PROXIES".into(), "127.0.0.1".into()));
    let shop = TestNode::with(behind_proxy);
    until("the directory at the shop", || !run(&shop, "identity list")[0].is_null());
    let status = |name: &str, password: &str, address: &str| {
        shop.web().signed_in(name, password).send("GET", "/v2/", &[("X-Forwarded-For", address)], &[]).status
    };
    // Use up the burst of attempts that one address is allowed.
    (0..20).for_each(|n| assert_eq!(status("ada", &format!("guess-{n}"), "192.0.2.1"), 401));
    assert_eq!(status("ada", ADA, "192.0.2.2"), 200, "{}", hq.log());
}

#[test]
fn a_shop_with_a_server_of_its_own_believes_it_but_gives_no_rights_by_it() {
    let ldap = directory();
    ldap.add_group("admins", &[]);
    let mut hq = site(None);
    connect(&hq, "corp", &ldap, &format!("--refresh 1h --admin-group {}", group("admins")));
    map(&hq, "devs", "team", "developer");
    let shop = site(Some(invite(&hq, "shop", &["--project", "team"])));
    let client = Client::new(&shop, "ada", ADA);
    run(&shop, &format!("identity directory edit corp --bind-password-file {}", ldap.password_file()));

    // A changed password that somebody still tries is forgotten at all sites.
    ldap.modify(&user("ada"), "replace", "userPassword", "second-password");
    until("the old password to end", || account(&shop, "ada", ADA).is_none() && !client.is_logged_in());
    assert!(run(&hq, "user show ada")["identity"]["password_kept_until"].is_null());

    hq.stop();
    ldap.modify(&group("admins"), "add", "member", &user("ada"));
    assert!(Client::new(&shop, "ada", "second-password").may_push());
    assert_eq!(run(&shop, "user show ada")["sysadmin_flag"], false);
    ldap.set_disabled("ada", true);
    assert_eq!(account(&shop, "ada", "second-password"), None);
}

#[test]
fn a_second_entry_of_a_name_is_no_outage() {
    let ldap = directory();
    let node = node();
    connect(&node, "corp", &ldap, "--refresh 1h");
    assert_eq!(logs_in(&node, "ada", ADA), "ada");
    ldap.change(&format!("dn: cn=twin,{}\nobjectClass: inetOrgPerson\nsn: twin\nuid: ada\n", slapd::PEOPLE));
    until("the kept password not to count", || account(&node, "ada", ADA).is_none());
}

#[test]
fn a_person_who_left_is_logged_out_while_groups_cannot_be_read() {
    let ldap = directory();
    let node = node();
    connect(&node, "corp", &ldap, "--refresh 1h --id-attribute uid");
    let stays = Client::new(&node, "ada", ADA);
    // Users are read in the order of their ids, so three fail before the last.
    for name in ["bob", "cy", "zed"] {
        ldap.add_user(name, "their-password");
        logs_in(&node, name, "their-password");
    }
    let leaves = Client::new(&node, "zed", "their-password");
    run(&node, &format!("identity directory edit corp --group-base-dn ou=nowhere,{}", slapd::SUFFIX));
    ldap.set_disabled("zed", true);
    assert!(refused(&node, "identity refresh corp").1.contains("ou=nowhere"));
    until("the disabled person to be logged out", || !leaves.is_logged_in());
    assert!(stays.is_logged_in());
}
