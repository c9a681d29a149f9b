//! A fleet: thousands of sites in virtual time, each running the real state machines that spread records.
//!
//! A fleet measures how soon a record is everywhere, how often it is sent twice, how much an idle site sends, and which
//! sites learn of what. Its sites run the node's [`SiteMachine`](protocol::site::SiteMachine) and exchange the bytes
//! that it produces. To fit on one machine, they store only indices into one [`Archive`](archive::Archive).
//!
//! A link models a QUIC connection: ordered, lossless until it is cut, delayed, and limited by the sender's uplink.
//! Byte counts include the overhead of packets and acknowledgements ([`network::wire`]).

pub mod archive;
pub mod capture;
pub mod connections;
pub mod genesis;
pub mod idle;
pub mod leaves;
mod liars;
pub mod network;
pub mod scenarios;
pub mod site;
pub mod watch;
pub mod world;

pub use world::Fleet;
