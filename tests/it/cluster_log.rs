//! The log of a site with several nodes, in a real PostgreSQL: truncation, lost and forged entries, the state that a new
//! leader needs, and the starts that a node refuses.

use std::fs;
use std::time::Duration;

use tests::engines::{Cluster, DATABASE_PASSWORD, Fault};
use tests::node::TestNode;
use tests::tls::Authority;
use tests::{process, push, wait};

const PATIENCE: Duration = Duration::from_secs(90);
const DATABASE: &str = "PORTOLAN__CLUSTER__DATABASE";
const REPOSITORY: &str = "library/confidential";

fn push_tag(site: &Cluster, tag: &str) {
    push::image(&site.nodes[site.leader()].admin(), REPOSITORY, tag, tag);
}

fn has_tag(node: &TestNode, tag: &str) -> bool {
    node.admin().get(&format!("/v2/{REPOSITORY}/manifests/{tag}")).status == 200
}

fn await_log(node: &TestNode, text: &str) {
    let found = wait::within(PATIENCE, || node.log().contains(text).then_some(()));
    assert!(found.is_some(), "no {text:?} in:\n{}", node.log());
}

fn await_sql(site: &Cluster, condition: &str) {
    wait::until(condition, PATIENCE, || (site.database.sql(&format!("select {condition}")) == "t").then_some(()));
}

#[track_caller]
fn assert_refuses(node: &mut TestNode, why: &str) {
    assert!(!node.try_launch(), "it starts, in spite of {why:?}");
    let log = node.log();
    assert!(log.lines().rev().take(3).any(|line| line.contains(why)) && !log.contains(DATABASE_PASSWORD), "{log}");
}

#[track_caller]
fn assert_whole(node: &TestNode, tags: &[&str]) {
    for tag in tags {
        assert!(has_tag(node, tag), "{tag} is lost");
        wait::until("the push in the audit log", PATIENCE, || {
            node.admin()
                .get("/api/v2.0/audit-logs?page_size=100&q=operation%3Dcreate")
                .text()
                .contains(tag)
                .then_some(())
        });
    }
    node.cli(&["audit", "verify"]).expect_success();
}

#[test]
fn a_site_stays_whole_through_truncation_a_new_leader_and_a_new_log() {
    let mut site = Cluster::start(2);
    let tags = ["tag-one", "tag-two", "tag-three"];
    push_tag(&site, tags[0]);
    let readable = "select count(*) from portolan_log where position('confidential' in body) > 0";
    assert_eq!(site.database.sql(readable), "0");

    // Two checkpoints truncate the entries that a stopped follower needs.
    site.nodes[1].stop();
    for tag in &tags[1..] {
        push_tag(&site, tag);
        site.database.sql("update portolan_site set log_bytes = 1e12");
        await_sql(&site, "log_bytes < 1e12 from portolan_site");
    }
    assert_eq!(site.database.sql("select count(*) from portolan_log where seq = 1"), "0");
    let url = site.database.url();
    site.nodes[1].setup_mut().unset(DATABASE);
    assert_refuses(&mut site.nodes[1], "may lack writes");
    site.nodes[1].setup_mut().set(DATABASE, &url);
    site.nodes[1].restart();
    site.nodes[0].stop();
    assert_eq!(site.leader(), 1);
    assert_whole(&site.nodes[1], &tags);
    for (file, is_shared) in [("mesh", true), ("ca", true), ("root.key", false)] {
        let [first, second] = [0, 1].map(|node| fs::read(site.nodes[node].data().join("identity").join(file)).ok());
        assert!(first.is_some() && second == first.filter(|_| is_shared), "{file}");
    }

    // A node that stopped last can't leave once another has led.
    site.nodes[1].stop();
    site.nodes[0].restart();
    assert_eq!(site.leader(), 0);
    site.nodes[1].setup_mut().unset(DATABASE);
    assert_refuses(&mut site.nodes[1], "another node has led");
    site.nodes[1].setup_mut().set(DATABASE, &url);
    site.nodes[1].restart();
    site.nodes[0].stop();
    assert_eq!(site.leader(), 1);

    // It leaves only by closing the log, which no node can then resume.
    site.nodes[1].stop();
    site.nodes[1].setup_mut().unset(DATABASE);
    site.database.proxy.set(Fault::Away);
    assert_refuses(&mut site.nodes[1], "must close");
    site.database.proxy.set(Fault::None);
    site.nodes[1].restart();
    assert_whole(&site.nodes[1], &tags);
    assert_refuses(&mut site.nodes[0], "gone back to one node");
    site.nodes[1].stop();
    site.nodes[1].setup_mut().set(DATABASE, &url);

    site.database.sql("drop owned by portolan");
    assert_refuses(&mut site.nodes[0], "the database is empty");
    site.nodes[1].restart();
    assert_refuses(&mut site.nodes[0], "has not followed");
    fs::remove_dir_all(site.nodes[0].data()).unwrap();
    site.nodes[0].restart();
    site.nodes[1].stop();
    assert_eq!(site.leader(), 0);
    assert_whole(&site.nodes[0], &tags);
}

/// Gives `tag-lost` only to the node that it returns, and `tag-later` only to the other and the database.
fn fork(site: &mut Cluster) -> usize {
    let (first, second) = (site.leader(), site.follower());
    site.nodes[second].stop();
    let mut standby = site.database.standby();
    standby.crash();
    push_tag(site, "tag-lost");
    site.nodes[first].stop();
    site.database.fail_over(standby);
    site.nodes[second].restart();
    push_tag(site, "tag-later");
    site.nodes[first].restart();
    first
}

#[test]
#[ignore = "waits for leases: tests/long"]
fn operator_keeps_the_side_of_a_node() {
    let mut site = Cluster::start(2);
    let kept = fork(&mut site);
    site.nodes[1 - kept].stop();
    site.nodes[kept].cli(&["recover", "--keep", "node", "--yes"]).expect_success();
    site.nodes[1 - kept].restart();
    assert!(site.nodes[1 - kept].cli(&["recover"]).stdout().contains(":tag-later"));
    site.nodes[1 - kept].cli(&["recover", "--keep", "database", "--yes"]).expect_success();
    push_tag(&site, "tag-next");
    assert!(site.nodes.iter().all(|node| has_tag(node, "tag-lost") && !has_tag(node, "tag-later")));
}

#[test]
fn all_connections_follow_a_switchover_behind_one_address() {
    let site = Cluster::start(2);
    let (old, new) = (&site.database, site.database.standby());
    old.sql("alter system set default_transaction_read_only = on");
    old.sql("select pg_reload_conf()");
    await_sql(&site, "current_setting('default_transaction_read_only')::bool");
    await_sql(&site, "replay_lsn = pg_current_wal_flush_lsn() from pg_stat_replication");
    new.sql("select pg_promote()");
    old.proxy.redirect(new.port());
    let write = format!("/v2/{REPOSITORY}/blobs/uploads/?digest={}", tests::image::digest_of(b"x"));
    let web = site.nodes[0].admin();
    wait::until("a write", PATIENCE, || (web.send("POST", &write, &[], b"x").status == 201).then_some(()));
    push::image(&web, REPOSITORY, "tag-after", "tag-after");
    for node in &site.nodes {
        wait::until("the pull", PATIENCE, || has_tag(node, "tag-after").then_some(()));
    }
}

#[test]
fn lost_and_changed_entries_are_noticed() {
    let mut site = Cluster::start(2);
    push_tag(&site, "tag-kept");
    let mut standby = site.database.standby();
    standby.crash();
    push_tag(&site, "tag-refilled");
    site.database.fail_over(standby);
    let write = format!("/v2/{REPOSITORY}/blobs/uploads/?digest={}", tests::image::digest_of(b"x"));
    wait::until("a write", PATIENCE, || {
        (site.nodes[site.leader()].admin().send("POST", &write, &[], b"x").status == 201).then_some(())
    });
    push_tag(&site, "tag-after");
    assert!(site.nodes.iter().all(|node| has_tag(node, "tag-refilled") && has_tag(node, "tag-after")));

    let follower = fork(&mut site);
    let compared = site.nodes[follower].cli(&["recover"]);
    let (own, database) = compared
        .stdout()
        .split_once("only the database")
        .map(|(a, b)| (a.to_owned(), b.to_owned()))
        .expect("two sides");
    assert!(compared.code() == Some(7) && own.contains(":tag-lost") && database.contains(":tag-later"), "{compared:?}");
    site.nodes[follower].cli(&["recover", "--keep", "database", "--yes"]).expect_success();
    assert_eq!(fs::read_dir(site.nodes[follower].data().join("snapshots.rewound")).unwrap().count(), 1);
    assert_whole(&site.nodes[site.leader()], &["tag-after", "tag-kept", "tag-later", "tag-refilled"]);

    // A body that the site has sealed, in the place of another.
    site.nodes[follower].stop();
    push_tag(&site, "tag-last");
    site.database.sql(
        "update portolan_log set body = (select body from portolan_log order by seq limit 1) \
         where seq = (select seq from portolan_site)",
    );
    site.nodes[follower].restart();
    await_log(&site.nodes[follower], "the log in the database is damaged");
    let metrics = site.nodes[follower].telemetry().get("/metrics").text();
    assert!(metrics.contains("portolan_cluster_rewinds_total 1"), "the loss is still reported after a restart");
    // A node is ready before it has found its leader, and with a damaged log it does not wait for one.
    wait::until("the link to the leader", PATIENCE, || {
        (site.nodes[follower].admin().get("/api/v2.0/projects").status == 200).then_some(())
    });
    assert!(has_tag(&site.nodes[follower], "tag-last"), "a follower that is behind asks the leader");
}

#[test]
#[ignore = "starts a node a dozen times"]
fn a_node_checks_its_database() {
    let mut site = Cluster::start(1);
    site.nodes[0].stop();
    for (change, undo, why) in [
        ("update portolan_site set format = format + 1", "update portolan_site set format = format - 1", "has format"),
        (
            "update portolan_site set site_key = reverse(site_key)",
            "update portolan_site set site_key = reverse(site_key)",
            "storage.key",
        ),
        ("alter system set fsync = off", "alter system reset fsync", "fsync = off"),
    ] {
        site.database.sql(change);
        site.database.restart();
        assert_refuses(&mut site.nodes[0], why);
        site.database.sql(undo);
    }

    let (authority, stranger) = (Authority::vouching_for(&[]), Authority::new());
    for file in [authority.certificate(), authority.key()] {
        process::output(
            "install",
            &["-o", "nobody", "-m", "600", &file.to_string_lossy(), &site.database.data().to_string_lossy()],
        );
    }
    site.database.sql("alter system set ssl = on");
    site.database.restart();
    let [ours, theirs] =
        [&authority, &stranger].map(|authority| format!("&sslrootcert={}", authority.root().display()));
    for (hosts, mode, roots, connects) in [
        ("127.0.0.1", "prefer", "", true),
        ("127.0.0.1:1,127.0.0.1", "verify-full", ours.as_str(), true),
        ("localhost", "verify-ca", ours.as_str(), true),
        ("localhost", "verify-full", ours.as_str(), false),
        ("127.0.0.1", "require", theirs.as_str(), false),
        ("127.0.0.1", "verify-full", "", false),
    ] {
        let url = format!("postgres://portolan@{hosts}:{}/postgres?sslmode={mode}{roots}", site.database.port());
        site.nodes[0].setup_mut().set(DATABASE, &url);
        site.nodes[0].setup_mut().set("PGPASSWORD", DATABASE_PASSWORD);
        site.nodes[0].restart();
        let upload = site.nodes[0].admin().send("POST", &format!("/v2/{REPOSITORY}/blobs/uploads/"), &[], &[]);
        if connects {
            upload.expect(202);
            await_sql(
                &site,
                "bool_and(ssl) from pg_stat_ssl join pg_stat_activity using (pid) where usename = 'portolan'",
            );
        } else {
            let told = upload.expect(503).text();
            assert!(told.contains("the database is unavailable") && !told.contains("certificate"), "{told}");
            assert!(site.nodes[0].cli(&["status"]).stdout().contains("invalid peer certificate"), "{url}");
        }
        site.nodes[0].stop();
    }
}

#[test]
#[ignore = "waits for several timeouts"]
fn locks_in_the_database_cost_neither_connections_nor_a_checkpoint() {
    let site = Cluster::start(2);
    let set_standby = |name: &str| {
        site.database.sql(&format!("alter system set synchronous_standby_names = '{name}'"));
        site.database.sql("select pg_reload_conf()");
    };
    set_standby("absent");
    await_sql(&site, "now() > until + interval '20 s' from portolan_site");
    let sessions = site.database.sql("select count(*) from pg_stat_activity where usename = 'portolan'");
    assert!(sessions.parse::<u32>().unwrap() <= 12, "{sessions} sessions");
    set_standby("");
    push_tag(&site, "tag-one");

    // The lock that `pg_dump` takes.
    let (database, leader) = (&site.database, &site.nodes[site.leader()]);
    std::thread::scope(|threads| {
        threads.spawn(|| database.sql("begin; lock portolan_log in access share mode; select pg_sleep(20); commit"));
        await_sql(&site, "count(*) = 1 from pg_stat_activity where wait_event = 'PgSleep'");
        database.sql("update portolan_site set log_bytes = 1e12");
        await_log(leader, "can't be truncated");
        push_tag(&site, "tag-two");
    });
    await_sql(&site, "log_bytes < 1e12 from portolan_site");
    assert!(!leader.log().contains("no checkpoint was written"));
}

#[test]
#[ignore = "tests/long nodes"]
fn reads_stay_current_when_a_pooler_loses_their_statement() {
    let site = Cluster::start(2);
    // Each query leaves its session as empty as the next one of a pooler would be.
    site.database.sql(
        "create function forget() returns bool language plpgsql as $$ begin execute 'deallocate all'; return true; end $$; \
         create policy forget on portolan_site using (forget()); \
         alter table portolan_site enable row level security, force row level security",
    );
    let follower = &site.nodes[site.follower()];
    for tag in ["one", "two", "three", "four"] {
        push_tag(&site, tag);
        assert!(has_tag(follower, tag), "{tag}");
    }
    await_log(follower, "keeps no prepared statements");
    assert_eq!(follower.log().matches("keeps no prepared statements").count(), 1);
}
