//! Whole nodes in virtual time. A seed repeats a run exactly.
//!
//! A test with the attribute [`test`] runs on the operating system of `virtual_os`. It uses the ordinary kit of the
//! end-to-end tests. There, a `TestNode` and each of its commands is a simulated process that runs the program's own
//! `main`, with its listeners, QUIC and store. Sleeps and timeouts take no real time. No other program can be started.
//!
//! By default all nodes share one machine and its loopback, and have real folders. A [`Machine`] gives a node a line that
//! can be cut, a clock that can be wrong, and a disk that can lose power.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::print_stdout,
    reason = "the kit fails a test by a panic, and prints the evidence"
)]

mod disks;
mod machine;
mod processes;
mod simulation;
mod uniform_disk;

use std::time::Duration;

pub use machine::Machine;
pub use simulation::{Outcome, Simulation, seed, simulate};
pub use virtual_macros::test;
pub use virtual_os::{Line, elapsed, processor_time};

/// Lets time pass, and runs every timer. It costs processor time, so use it for seconds and minutes.
pub fn advance(time: Duration) {
    std::thread::sleep(time);
}

/// Lets time pass as if all machines were suspended, so that each timer fires once. Use it for hours and days.
pub fn skip(time: Duration) {
    virtual_os::skip(time);
}
