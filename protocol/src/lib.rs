//! Portolan's types and decision logic, without I/O.
//!
//! This crate holds the terms of the OCI distribution specification as validated types, and the pure state machines of
//! the mesh. It performs no I/O, reads no clock and draws no randomness: time, entropy, the disk and the network are
//! inputs, described as traits in [`io`] and implemented elsewhere. A test on this crate's dependency tree and the
//! lints in `protocol/.clippy.toml` enforce this.

pub mod broadcast;
pub mod byte_range;
pub mod canonical;
pub mod cut;
pub mod delete_hold;
pub mod deletion;
pub mod deployment;
pub mod descriptor;
pub mod digest;
pub mod doublestar;
mod early;
pub mod holdings;
pub mod identity;
pub mod io;
pub mod json;
#[cfg(any(test, feature = "testing"))]
pub mod ledger;
pub mod liveness;
pub mod manifest;
pub mod media_type;
pub mod name;
pub mod overlay;
pub mod pattern;
pub mod peer_time;
pub mod placement;
pub mod presence;
pub mod pull_gate;
pub mod reconcile;
pub mod record;
pub mod record_rate;
pub mod reference;
pub mod release;
pub mod retention;
pub mod rng;
pub mod roster;
pub mod selection;
pub mod sharded_map;
pub mod signed;
pub mod site;
pub mod slice;
pub mod tag_line;
pub mod time;
pub mod transfer;
pub mod tree;
pub mod trust;
pub mod url;
pub mod view;

pub use byte_range::{ByteRange, RangeSet};
pub use descriptor::Descriptor;
pub use digest::{Algorithm, Digest, Hasher};
pub use manifest::{Manifest, ManifestKind};
pub use media_type::MediaType;
pub use name::{ProjectName, RepositoryName};
pub use reference::{Reference, Tag};
pub use time::Timestamp;
pub use tree::ContentRoot;
