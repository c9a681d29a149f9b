//! A Portolan node: the HTTP server ([`http`]) and the wiring of all parts ([`app`]).
//!
//! The other modules live in the crates below this folder, so that they compile in parallel and a change rebuilds only
//! its dependents. They are re-exported here. `docs/internals/architecture.md` gives their order.

pub mod app;
pub mod http;

pub use cli;
pub use ground::{config, telemetry, workers, world};
pub use services::{auth, directory, fetch, https, mesh, policy, proxy, registry};
pub use storage;
