//! The workloads of the world's nodes.
//!
//! They are small and real, and exercise the simulated disk and network. Each owns its state, and documents what a
//! crash of its node loses.

pub mod asking;
pub mod commits;
pub mod sites;
