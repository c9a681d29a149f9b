//! The crate against signatures that real tools made. `tests/signing/run` makes them anew.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "helpers of tests")]

mod cases;
mod entries;
mod forged;
mod layers;
mod mutations;
mod vex;
