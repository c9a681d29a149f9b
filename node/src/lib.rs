//! What a Portolan node serves.
//!
//! Rooms, from the top; imports only go down this list, and a test keeps it so:
//! 1. edges: [`http`], [`cli`]
//! 2. what the product does: [`registry`]
//! 3. gates: [`policy`], and under it [`auth`]
//! 4. what is not here and is to be: [`fetch`]
//! 5. registries outside the mesh: [`proxy`]
//! 6. this node in its mesh: [`mesh`]
//! 7. who and what is governed: [`directory`]; the certificate that clients see: [`https`]
//! 8. ground: [`storage`], [`workers`]
//! 9. [`telemetry`], and under it [`config`] and [`world`]
//!
//! [`app`] is the only file that sees everything: it wires the rooms together.

pub mod app;
pub mod auth;
pub mod cli;
pub mod config;
pub mod directory;
pub mod fetch;
pub mod http;
pub mod https;
pub mod mesh;
pub mod policy;
pub mod proxy;
pub mod registry;
pub mod storage;
pub mod telemetry;
pub mod workers;
pub mod world;
