//! End-to-end tests of whole nodes with real clients, in one binary with a module per subject.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::print_stdout,
    reason = "a story fails by panicking with its evidence, in its steps as in its test function"
)]

mod access;
mod api;
mod apply;
mod architecture;
mod backup;
mod certificates;
mod clients;
mod cluster;
mod cluster_log;
mod conformance;
mod damage;
mod deploy;
mod directories;
mod ended_access;
mod events;
mod flaws;
mod garbage;
mod governance;
mod habits;
mod harbor;
mod import;
mod jobs;
mod layer_codec;
mod machines;
mod mesh;
mod mesh_accounts;
mod net;
mod node_roles;
mod object_storage;
mod oidc;
mod operation;
mod peers;
mod proxy;
mod publishing;
mod released;
mod replication;
mod requests;
mod restart;
mod scanning;
mod spellings;
mod support_bundle;
mod taken_names;
mod tracing;
mod upstream;
