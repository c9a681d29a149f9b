//! The kit for end-to-end tests: the node itself, real images, real clients and engines.
//!
//! Everything here starts real programs and talks to them over sockets, without using `node`'s internals. Dropping a
//! value kills its processes and removes its directories. Only the cache of built images is kept between runs (see
//! [`image`]). The tests in virtual time use the same kit, with a [`simulator`] in place of the operating system.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "the kit's way to fail a story is to panic with the whole evidence; there is no caller to recover"
)]

pub mod clients;
pub mod containerd;
mod cri;
pub mod disk;
pub mod dockerd;
pub mod engines;
pub mod fleet;
pub mod image;
pub mod mesh;
pub mod net;
pub mod node;
pub mod oidc;
pub mod oracles;
pub mod pebble;
pub mod port;
pub mod process;
pub mod push;
pub mod replay;
pub mod scanning;
pub mod server;
pub mod simulator;
pub mod slapd;
pub mod tls;
pub mod tools;
pub mod traces;
pub mod upgrade;
pub mod uplink;
pub mod upstream;
pub mod wait;
pub mod web;
pub mod webhooks;
