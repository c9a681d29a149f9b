//! [`Cluster`]: one site of several nodes with its bucket, its database and a balancer.

use std::fs;

use tempfile::TempDir;

use super::{Database, FaultProxy, ObjectStore, READY, balancer};
use crate::net::Space;
use crate::node::{ADMIN, PASSWORD, Registry, Setup, TestNode};
use crate::process::Daemon;
use crate::wait;
use crate::web::Web;

/// The port at which the first node listens for the others. The next nodes count on.
const FIRST_PORT: usize = 5100;

/// A running site.
#[derive(Debug)]
pub struct Cluster {
    /// The nodes. The first one leads at the start.
    pub nodes: Vec<TestNode>,
    /// Each node's own way to the database's proxy.
    pub links: Vec<FaultProxy>,
    /// The object storage. The site's prefix is `site`.
    pub store: ObjectStore,
    /// The database.
    pub database: Database,
    /// The network of all these.
    pub space: Space,
    balancer: Option<Daemon>,
    folder: TempDir,
}

impl Cluster {
    /// Starts a site.
    pub fn start(nodes: usize) -> Self {
        Self::with(nodes, |_, _| {})
    }

    /// The same, with changes to the setup of each node.
    pub fn with(nodes: usize, mut change: impl FnMut(usize, &mut Setup)) -> Self {
        let space = super::space();
        let folder = tempfile::tempdir().expect("a temporary directory");
        fs::write(folder.path().join("key"), "5e".repeat(32)).expect("the site's key is written");
        let (store, database) = (ObjectStore::start(&space), Database::start(&space));
        let mut site = Self { nodes: Vec::new(), links: Vec::new(), store, database, space, balancer: None, folder };
        for index in 0..nodes {
            site.add(|setup| change(index, setup));
            site.leader();
        }
        site
    }

    /// Starts a further node on an empty directory, restarts the balancer, and returns the node's index.
    pub fn add(&mut self, change: impl FnOnce(&mut Setup)) -> usize {
        let index = self.nodes.len();
        let link = FaultProxy::start(&self.space, self.database.proxy.port());
        let mut setup = self.store.setup("site");
        setup.set("PORTOLAN__STORAGE__KEY", &self.folder.path().join("key").to_string_lossy());
        setup.set("PORTOLAN__CLUSTER__DATABASE", &self.database.url_at(link.port()));
        setup.set("PORTOLAN__CLUSTER__LISTEN", &format!("127.0.0.1:{}", FIRST_PORT + index));
        change(&mut setup);
        self.links.push(link);
        self.nodes.push(TestNode::with(setup));
        self.balancer = None;
        self.balancer = Some(balancer::start(&self.space, self.folder.path(), &self.nodes));
        index
    }

    /// Waits until the holder of the lease serves as the leader, and returns its index.
    pub fn leader(&self) -> usize {
        wait::until("a leader", READY, || {
            let index = self.with_role("leader")?;
            let address = self.database.sql("select address from portolan_site where until > now()");
            address.ends_with(&format!(":{}", FIRST_PORT + index)).then_some(index)
        })
    }

    /// Waits for a leader and a follower, and returns the follower's index.
    pub fn follower(&self) -> usize {
        self.leader();
        wait::until("a follower", READY, || self.with_role("follower"))
    }

    fn with_role(&self, role: &str) -> Option<usize> {
        self.nodes.iter().position(|node| {
            let ready = || node.telemetry().try_send("GET", "/readyz", &[], &[]);
            !node.is_paused() && ready().is_some_and(|answer| answer.header("portolan-role") == role)
        })
    }

    /// Drops all packets between the nodes, or lets them pass again.
    pub fn cut_nodes(&self, is_cut: bool) {
        let ports = format!("{FIRST_PORT}-{}", FIRST_PORT + self.nodes.len());
        self.space.rules("add table ip cut; delete table ip cut");
        if is_cut {
            self.space.rules(&format!(
                "table ip cut {{ chain input {{ type filter hook input priority 0; tcp dport {ports} drop; tcp sport {ports} drop; }}; }}"
            ));
        }
    }

    /// The balancer, for registry clients.
    pub fn registry(&self) -> Registry {
        Registry { host: balancer::HOST.to_owned(), root: None, cert_dir: None, space: Some(self.space.clone()) }
    }

    /// An HTTP client of the balancer, without credentials.
    pub fn web(&self) -> Web {
        Web::new(&self.registry().address(), None).within(Some(&self.space))
    }

    /// The same, signed in as the administrator.
    pub fn admin(&self) -> Web {
        self.web().signed_in(ADMIN, PASSWORD)
    }
}
