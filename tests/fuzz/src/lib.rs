//! Fuzz targets for the parsers. Each takes any bytes, and panics if its parser breaks a guarantee. libFuzzer calls
//! them through `fuzz_targets/`, and `replay.rs` calls them with every file of `corpus/` on machines without libFuzzer.
//!
//! "No panic" alone proves little, so each target also checks its parser against an independently written grammar, a
//! round trip, or both.

#![allow(clippy::panic, reason = "a target's one way to say that a promise is broken is to panic with the evidence")]

use std::str;

mod administration;
mod deltas;
mod documents;
mod edges;
mod neighbours;
mod peers;
mod records;
mod words;

pub use administration::{api_route, q};
pub use deltas::{layer, recipe};
pub use documents::{json, manifest};
pub use edges::{config, credentials, query, route};
pub use neighbours::neighbour;
pub use peers::reconcile;
pub use records::{record, value};
pub use words::{digest, media_type, name, range, reference, scope, upload_id};

/// A function that checks a parser on any bytes.
pub type Target = fn(&[u8]);

/// Every target by its name, which is also that of its binary and of its folder in `corpus/`.
pub const TARGETS: &[(&str, Target)] = &[
    ("api_route", api_route),
    ("config", config),
    ("credentials", credentials),
    ("digest", digest),
    ("json", json),
    ("layer", layer),
    ("manifest", manifest),
    ("media_type", media_type),
    ("name", name),
    ("neighbour", neighbour),
    ("q", q),
    ("query", query),
    ("range", range),
    ("recipe", recipe),
    ("record", record),
    ("reconcile", reconcile),
    ("reference", reference),
    ("route", route),
    ("scope", scope),
    ("upload_id", upload_id),
    ("value", value),
];

/// The parsers take text: other bytes never reach them.
fn text(data: &[u8]) -> Option<&str> {
    str::from_utf8(data).ok()
}
