//! A node's durable storage.
//!
//! Three backends, and one facade over them:
//! - [`meta`]: metadata (projects, manifests, tags, links, leases): [`meta::MetaStore`];
//! - [`blobs`]: the bytes, immutable, named by digest: [`blobs::BlobStore`];
//! - [`uploads`]: incoming bytes, always on the local disk.
//!
//! Beside them, [`identity`] holds the key that signs this node's records, and [`secrets`] holds sealed values that it
//! must read again.
//!
//! [`Store`] combines the backends and orders durability: bytes first, rows second. Code above this crate knows nothing
//! of redb, paths or file names; this crate knows nothing of HTTP or callers.
//!
//! A crash loses nothing that was acknowledged under the durability contract (`docs/concepts/durability.md`). Bytes without a
//! row may remain; rows without bytes may not.
//!
//! - A blob is durable before its 201: its file is synced and renamed, the directory synced, and its link committed, in
//!   that order.
//! - After `kill -9`, an upload session continues at the last checkpoint in its sidecar file: the end of the last request,
//!   or the last 64 MiB step of a `PATCH` without a range. Its bytes are hashed again, and a session that differs is dropped.
//! - Quotas and immutable tags are enforced in the transaction of the push. Only a user's decision on a conflict may move
//!   an immutable tag. A digest counts once for a project's quota, also while it is only at other sites.
//! - In a mesh, the transaction that drops a manifest pins its bytes, until garbage collection ends the hold.
//! - A back-up takes a metadata snapshot and copies the blobs it names. If one was collected meanwhile, it takes a newer one.

pub mod audit;
pub mod backup;
pub mod blobs;
#[cfg(test)]
mod crash_tests;
pub mod disk_space;
pub mod error;
pub mod footprint;
mod hasher;
pub mod health;
pub mod identity;
pub mod keep;
pub mod layout;
pub mod locks;
pub mod meta;
pub mod rebuild;
pub mod recheck;
pub mod recovery_requests;
pub mod scrub;
pub mod sealed;
pub mod secrets;
pub mod snapshots;
pub mod state_file;
pub mod store;
pub mod uploads;
mod verify;

pub use disk_space::{DiskLimits, DiskSpace, DiskUsage};
pub use health::{Health, ReadOnly};
pub use store::Store;
