//! Replication by policy on real nodes, with faults, windows and budgets.

mod fleet;

use tests::mesh::APP;
use tests::mesh::sync::run;

use super::*;
