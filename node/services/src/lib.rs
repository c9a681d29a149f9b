//! The services of a node, without its HTTP server and its command line. `docs/internals/architecture.md` gives the order of the
//! modules.

pub mod auth;
pub mod directory;
pub mod fetch;
pub mod https;
pub mod jobs;
pub mod mesh;
pub mod policy;
pub mod proxy;
pub mod registry;
