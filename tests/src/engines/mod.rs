//! Real object storage and a real database, a proxy that injects faults, and a site of several nodes on them.
//!
//! All of it runs in a network namespace without a route out, so no cloud library reaches a cloud or its metadata address.

mod balancer;
mod cluster;
mod database;
mod fault_proxy;
mod object_store;

use std::time::Duration;

pub use cluster::Cluster;
pub use database::{DATABASE_PASSWORD, Database};
pub use fault_proxy::{Fault, FaultProxy};
pub use object_store::{BUCKET, ObjectStore, SECRET_KEY};

use crate::net::Space;
use crate::tools;

/// The timeout for a start or an election on a busy machine.
const READY: Duration = Duration::from_secs(120);

/// Creates the namespace.
pub fn space() -> Space {
    tools::need(&["weed", "pg_ctlcluster", "nginx", "nft", "curl"]);
    Space::new().expect("a network namespace")
}

fn words(line: &str) -> Vec<String> {
    line.split_whitespace().map(String::from).collect()
}
