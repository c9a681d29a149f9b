//! A Portolan node: [`app`] builds the services of the crates below this folder, and starts them.
//! `docs/internals/architecture.md` gives their order.

pub mod app;
