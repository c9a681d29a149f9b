//! One fault after the other on a site of three nodes. During each, every node serves what its disk has, and a push at a
//! follower succeeds or gets 503 with the cause. After each, the site recovers by itself.

use std::time::Duration;

use tests::engines::{Cluster, DATABASE_PASSWORD, Fault, FaultProxy, SECRET_KEY};
use tests::wait;
use tests::web::Web;

use super::history::History;
use super::{RECOVERY, beside};

const TAG: &str = "faults";
const APPEND: &str = "portolan_append";
const SLOW: Fault = Fault::Slow(Duration::from_millis(200));

/// PostgreSQL's error for a full disk, at each append.
const FULL: &str = "create function no_room() returns trigger language plpgsql as
        $$ begin raise disk_full using message = 'could not extend file: No space left on device'; end $$;
    create trigger no_room before insert on portolan_log execute function no_room()";

#[derive(Clone, Copy, Debug)]
enum Trouble {
    Bucket(Fault),
    Database(Fault),
    /// Between the database and the leader alone.
    LeaderLink(Fault),
    /// Between the database and one follower.
    FollowerLink(Fault),
    DatabaseCrash,
    DatabaseFull,
    /// The state into which hosted databases go when they are full.
    DatabaseReadOnly,
    CutBetweenNodes,
    PausedLeader,
}

#[derive(Clone, Copy, Debug)]
enum Pushes {
    Succeed,
    /// They succeed after an election.
    Resume,
    /// They get 503, with this word in the cause.
    Refused(&'static str),
}

#[test]
fn short_faults_lose_nothing() {
    run(
        [0; 3],
        &[
            (Trouble::Database(Fault::DropRequest(APPEND)), Pushes::Succeed),
            (Trouble::Database(Fault::DropResponse(APPEND)), Pushes::Succeed),
            (Trouble::Bucket(Fault::DropResponse("PUT /registry/site/blobs")), Pushes::Succeed),
            (Trouble::Bucket(Fault::Status(503)), Pushes::Refused("bucket")),
            (Trouble::FollowerLink(Fault::Away), Pushes::Succeed),
            (Trouble::DatabaseCrash, Pushes::Refused("database")),
        ],
    );
}

#[test]
#[ignore = "waits for timeouts: tests/long"]
fn faults_of_the_bucket_lose_nothing() {
    run(
        [0; 3],
        &[
            (Trouble::Bucket(SLOW), Pushes::Succeed),
            (Trouble::Bucket(Fault::Away), Pushes::Refused("bucket")),
            (Trouble::Bucket(Fault::Status(500)), Pushes::Refused("bucket")),
            (Trouble::Bucket(Fault::Status(403)), Pushes::Refused("bucket")),
            (Trouble::Bucket(Fault::Full), Pushes::Refused("bucket")),
            (Trouble::Bucket(Fault::Stalled), Pushes::Refused("bucket")),
        ],
    );
}

#[test]
#[ignore = "waits for timeouts: tests/long"]
fn faults_of_the_database_lose_nothing() {
    run(
        [0; 3],
        &[
            (Trouble::Database(SLOW), Pushes::Succeed),
            (Trouble::Database(Fault::HoldRequest(APPEND)), Pushes::Succeed),
            (Trouble::Database(Fault::Away), Pushes::Refused("database")),
            (Trouble::Database(Fault::Stalled), Pushes::Refused("database")),
            (Trouble::DatabaseReadOnly, Pushes::Refused("database")),
            (Trouble::DatabaseFull, Pushes::Refused("database")),
        ],
    );
}

#[test]
#[ignore = "waits for timeouts: tests/long"]
fn cuts_and_pauses_lose_nothing() {
    run(
        [0; 3],
        &[
            (Trouble::PausedLeader, Pushes::Resume),
            (Trouble::CutBetweenNodes, Pushes::Refused("leader")),
            (Trouble::FollowerLink(Fault::Stalled), Pushes::Succeed),
            (Trouble::LeaderLink(Fault::Away), Pushes::Resume),
            (Trouble::LeaderLink(Fault::Stalled), Pushes::Resume),
        ],
    );
}

#[test]
#[ignore = "waits for timeouts: tests/long"]
fn wrong_clocks_lose_nothing() {
    // A bucket refuses signatures that are 15 minutes off.
    run([600, -600, 0], &[(Trouble::PausedLeader, Pushes::Resume); 3]);
}

fn run(skews: [i64; 3], cases: &[(Trouble, Pushes)]) {
    let mut site = Cluster::with(3, |index, setup| setup.skew = skews[index]);
    let history = History::default();
    for &(trouble, pushes) in cases {
        let (leader, follower) = recover(&site, &history);
        let (writer, reader) = (site.nodes[follower].admin(), site.nodes[follower].web());
        let took = wait::timed(|| {
            trouble.switch(&mut site, (leader, follower), true);
            beside(vec![Box::new(|| _ = history.pull(&reader, TAG).unwrap())], || pushes.check(&history, &writer));
            for node in site.nodes.iter().filter(|node| !node.is_paused()) {
                history.pull(&node.web(), TAG).unwrap();
            }
            if matches!(trouble, Trouble::CutBetweenNodes) {
                [leader, follower].into_iter().for_each(|asked| await_faults(&site, asked, "reach the leader", 2));
                assert!(site.nodes[follower].cli(&["status"]).everything().contains("can't reach its leader"));
            }
            trouble.switch(&mut site, (leader, follower), false);
        });
        println!("{trouble:?}: {took:?}");
        history.pull_everywhere(&site, TAG);
        assert_eq!(history.stale_pull(), None, "{trouble:?}");
    }
    recover(&site, &history);
    history.check(&site);
    await_faults(&site, 0, "its clock", skews.iter().filter(|skew| **skew != 0).count());
    await_faults(&site, 0, "reach the leader", 0);
    site.nodes.iter().for_each(|node| assert_no_secret(&node.log()));
}

/// Waits until one node's status names so many nodes with a fault.
fn await_faults(site: &Cluster, asked: usize, fault: &str, nodes: usize) {
    wait::until(fault, RECOVERY, || {
        let status = site.nodes[asked].admin().get("/api/v2.0/mesh/node/status").json();
        let listed = &status["cluster"]["nodes"];
        (listed.is_array() && listed.to_string().matches(fault).count() == nodes).then_some(())
    });
}

/// Waits until a follower takes a push, and brings that to each disk. Returns the leader and the follower.
fn recover(site: &Cluster, history: &History) -> (usize, usize) {
    wait::until("a stable leader", RECOVERY, || {
        let leader = site.leader();
        let follower = (leader + 1) % site.nodes.len();
        history.insist(&site.nodes[follower].admin(), TAG);
        history.pull_everywhere(site, TAG);
        (site.leader() == leader).then_some((leader, follower))
    })
}

fn assert_no_secret(text: &str) {
    assert!(!text.contains(DATABASE_PASSWORD) && !text.contains(SECRET_KEY), "{text}");
}

impl Pushes {
    fn check(self, history: &History, writer: &Web) {
        match self {
            Self::Succeed => _ = history.push(writer, TAG).unwrap(),
            Self::Resume => history.insist(writer, TAG),
            // The first push meets the fault, and the second a site that knows of it.
            Self::Refused(cause) => {
                for _ in 0..2 {
                    let refusal = history.push(writer, TAG).unwrap_err();
                    println!("{refusal}");
                    assert!(refusal.starts_with("503") && refusal.contains(cause), "{refusal}");
                    assert_no_secret(&refusal);
                }
            }
        }
    }
}

impl Trouble {
    fn switch(self, site: &mut Cluster, (leader, follower): (usize, usize), is_on: bool) {
        let set = |proxy: &FaultProxy, fault| {
            assert!(is_on || proxy.hits() > 0, "{self:?} never struck");
            proxy.set(if is_on { fault } else { Fault::None });
        };
        match self {
            Self::Bucket(fault) => set(&site.store.proxy, fault),
            Self::Database(fault) => set(&site.database.proxy, fault),
            Self::LeaderLink(fault) => set(&site.links[leader], fault),
            Self::FollowerLink(fault) => set(&site.links[follower], fault),
            Self::DatabaseCrash if is_on => site.database.crash(),
            Self::DatabaseCrash => site.database.restart(),
            Self::DatabaseFull => _ = site.database.sql(if is_on { FULL } else { "drop function no_room cascade" }),
            Self::DatabaseReadOnly => {
                site.database.sql(&format!("alter system set default_transaction_read_only = {is_on}"));
                site.database.sql("select pg_reload_conf()");
                let is_applied = || (site.database.sql("show default_transaction_read_only") == "on") == is_on;
                wait::until("the new setting", RECOVERY, || is_applied().then_some(()));
            }
            Self::CutBetweenNodes => site.cut_nodes(is_on),
            Self::PausedLeader if is_on => site.nodes[leader].pause(),
            Self::PausedLeader => site.nodes[leader].resume(),
        }
    }
}

#[test]
fn each_node_gives_its_own_log_also_without_the_database() {
    let mut site = Cluster::start(2);
    site.leader();
    let check = |site: &Cluster| {
        for node in &site.nodes {
            let log = node.cli(&["logs"]).expect_success().stdout();
            assert!(node.log().contains(log.split(' ').next().unwrap()) && !log.is_empty(), "{log}");
            let folder = tempfile::tempdir().unwrap();
            let report = tests::mesh::said(node, &["support-bundle", &folder.path().join("b").to_string_lossy()]);
            for part in ["node/log.txt", "node/metrics.txt", "node/configuration.json"] {
                assert!(report["parts"].to_string().contains(part), "{report}");
            }
        }
    };
    check(&site);
    site.database.crash();
    check(&site);
}
