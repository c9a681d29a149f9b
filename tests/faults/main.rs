//! Power cuts and `kill -9` at every write. These tests link the node; those of `tests/it` only run its binary.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::print_stdout,
    reason = "a test fails by panicking with its evidence"
)]

mod crash;
mod kill;
