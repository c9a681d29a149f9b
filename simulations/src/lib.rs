//! Deterministic simulation of Portolan with fault injection.
//!
//! Every trait of `protocol::io` has a simulated implementation here: time ([`SimClock`]), randomness
//! ([`SimEntropy`]) and the disk ([`SimDisk`]). The tests of other crates run the node's code on them.
//!
//! Two simulators run the machines of `protocol`: [`schedules`] checks records and trust, and [`fleet`] checks delay
//! and traffic. [`placement`] and [`swarm`] measure plans and transfers. A seed determines a whole run.

pub mod clock;
pub mod disk;
pub mod fleet;
pub mod placement;
pub mod rng;
#[cfg(test)]
mod scenarios;
pub mod schedules;
mod site;
pub mod swarm;

pub use clock::SimClock;
pub use disk::SimDisk;
pub use rng::{Rng, SimEntropy};
