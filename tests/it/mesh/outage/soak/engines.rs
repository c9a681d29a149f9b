//! A site with a real bucket and database, and their faults. Their start takes too long for a single round.

use tests::engines::{Database, Fault, ObjectStore};

use super::*;

const REPOSITORY: &str = "open/depot";

pub(super) struct Depot {
    node: TestNode,
    bucket: ObjectStore,
    database: Database,
    /// The tags and digests of its pushes.
    pushed: Vec<(String, String)>,
    _key: tempfile::NamedTempFile,
}

/// Each takes a push on its way.
const FAULTS: [fn(&mut Depot, &TestNode); 4] = [
    |depot, _| {
        let mut older = depot.database.standby();
        older.crash();
        depot.push();
        depot.database.fail_over(older);
    },
    |depot, _| {
        let before = depot.bucket.objects("site/blobs");
        depot.push();
        let new = depot.bucket.objects("site/blobs").into_iter().find(|name| !before.contains(name));
        depot.bucket.delete(&new.unwrap());
        depot.node.cli(&["scrub"]);
    },
    |depot, hq| {
        depot.push();
        // A node does not sync what the database has. With both gone, only another site has the record.
        wait::until("the record at the head office", SOON, || {
            (tags(hq, REPOSITORY).len() == depot.pushed.len()).then_some(())
        });
        depot.node.kill9();
        depot.database.sql("drop owned by portolan");
        assert!(!depot.node.try_launch() && depot.node.log().contains("meta.newest"));
        std::fs::write(depot.node.data().join("meta.newest"), "").unwrap();
        depot.node.restart();
    },
    |depot, _| {
        depot.push();
        depot.database.crash();
        depot.bucket.proxy.set(Fault::Away);
        depot.check(&depot.node);
        depot.bucket.proxy.set(Fault::None);
        depot.database.restart();
    },
];

impl Depot {
    fn start(fleet: &mut Soak) -> Self {
        let (host, key) = (fleet.add_host(Shape::delayed(2)), tempfile::NamedTempFile::new().unwrap());
        let (bucket, database) = (ObjectStore::start(host.space()), Database::start(host.space()));
        std::fs::write(&key, "5e".repeat(32)).unwrap();
        let mut setup = bucket.setup("site");
        setup.config =
            format!("[mesh]\nlisten = \"{}:7420\"\n[gc]\nhistory = \"2s\"\n[scan]\ntrivy = \"off\"\n", host.address());
        setup.set("PORTOLAN__STORAGE__KEY", &key.path().to_string_lossy());
        setup.set("PORTOLAN__CLUSTER__DATABASE", &database.url());
        setup.set("PORTOLAN__CLUSTER__LISTEN", "127.0.0.1:5100");
        run(fleet.hq(), "user login-at admin tier=hub tier=shop tier=depot");
        setup.set("PORTOLAN__MESH__JOIN", &invite(fleet.hq(), "depot", &["--label", "tier=depot"]));
        let node = TestNode::with(setup);
        until_administered(&node);
        Self { node, bucket, database, pushed: Vec::new(), _key: key }
    }

    fn push(&mut self) {
        let (tag, probe) = (format!("d{}", self.pushed.len()), format!("/v2/{REPOSITORY}/blobs/uploads/?digest="));
        let upload = || {
            self.node.admin().try_send("POST", &format!("{probe}{}", digest_of(tag.as_bytes())), &[], tag.as_bytes())
        };
        wait::within(SOON, || upload().filter(|it| it.status == 201)).unwrap_or_else(|| panic!("{}", self.node.log()));
        let digest = image(&self.node, REPOSITORY, &tag, &[&tag]).digest;
        self.pushed.push((tag, digest));
    }

    fn check(&self, at: &TestNode) {
        for (tag, digest) in &self.pushed {
            let answer = wait::until(tag, SOON, || pull_as(&at.web(), REPOSITORY, tag, "amd64").ok());
            assert_eq!(answer.header("Docker-Content-Digest"), digest);
        }
    }
}

/// After the next fault the site takes pushes again, and it and the head office serve all earlier ones.
pub(super) fn engine_fault(fleet: &mut Soak) {
    let mut depot = fleet.depot.take().unwrap_or_else(|| Depot::start(fleet));
    FAULTS[depot.pushed.len() / 2 % FAULTS.len()](&mut depot, fleet.hq());
    depot.push();
    depot.check(&depot.node);
    depot.check(fleet.hq());
    fleet.depot = Some(depot);
}

#[test]
#[ignore = "a bucket and a database beside the fleet: tests/long soak"]
fn each_engine_fault_loses_no_push() {
    let mut fleet = Soak::start(1);
    for _ in FAULTS {
        println!("{:.1?}", wait::timed(|| engine_fault(&mut fleet)));
    }
}
