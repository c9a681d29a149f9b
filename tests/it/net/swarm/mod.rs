//! Blob transfers among real sites: faults, one copy per uplink, rights and limits at each hop, and repair.
//!
//! No test asserts a speed. A link is slowed to a trickle while a test needs a transfer to stay where it is.

mod deltas;
mod faults;
mod hubs;
mod kit;
mod outages;
mod platforms;
mod queue;
mod repair;
mod routes;
mod uplink;
mod versions;
