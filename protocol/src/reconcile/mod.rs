//! Reconciliation of the records of a scope between two sites.
//!
//! The items of a scope are the times and ids of its records, ascending ([`Items`]). Two sites with equal sets detect
//! that with one hash ([`DayHashes`]). Otherwise they compare sums over ranges, split unequal ranges and list small
//! ones (Meyer, "Range-Based Set Reconciliation", 2023), until each knows which of its records the other lacks. It
//! sends those newest first. There is no horizon: a new site has empty ranges and receives them whole.
//!
//! - [`overview`] finds which of many scopes differ. [`Meetings`] limits concurrent exchanges.
//! - [`Session`] is the state machine of a connection. It reconciles scopes in order, one run each, and decides which
//!   messages and records to send.
//! - A run is keyed with nonces from both sides, so that nobody can craft records whose sums or short ids collide. The
//!   next run, with other nonces, finds chance collisions.
//! - Cuts ([`crate::cut`]) are the oldest items, so they are sent last, and only if nothing before them was left out. The
//!   side that lacks cuts sends second: by then it knows which of its records are dropped.
//! - All peer input is bounded: bytes per message, messages and ranges per turn, turns per run, runs per scope. A run
//!   leaves what it cannot cover to the next, and reports that ([`Tally::partial`]).
//!
//! A session draws its nonces from the seed it is given, and the caller must time out silent peers. All state lives in
//! [`Session`] and [`DayHashes`].

mod concurrency;
#[cfg(test)]
mod counts;
#[cfg(test)]
mod cut_tests;
mod days;
#[cfg(test)]
mod hostile;
mod index;
mod items;
mod message;
mod outbox;
pub mod overview;
#[cfg(test)]
mod properties;
mod run;
mod session;
#[cfg(test)]
mod test_harness;
mod wire;

pub use concurrency::{ExchangeInitiator, Meetings};
pub use days::{DayHashes, Root};
pub use items::{Edge, Item, Items, Span};
pub use message::{Entry, Nonce, NotAMessage, Open, ReconcileMessage, Short, Sum, Turn, What};
pub use run::{Fault, ReconcileSizes, Tally};
pub use session::{ReconcileEffect, ReconcileOutcome, Scopes, Session, agenda};

/// Most bytes of a message.
pub const MAX_MESSAGE: usize = 64 * 1024;

/// Most messages of a turn.
pub const MAX_TURN_MESSAGES: u32 = 8;

/// The most ranges in a turn.
pub const MAX_TURN_ENTRIES: usize = 16 * 1024;

/// Turns of both sides together after which a run ends with what it has found.
pub const MAX_TURNS: u32 = 64;

/// Most ranges found unequal that wait for this side's turn; the oldest beyond are left to a later run.
pub const MAX_OPEN: usize = 32 * 1024;

/// Most short ids in one list.
pub const MAX_LIST: usize = 256;

/// The most waiting ids listed in a run. With more, only the oldest are listed, and the others may be sent needlessly.
pub const MAX_WAITING: usize = 256;

/// Most single records remembered for sending in one run; the oldest beyond are left to a later run.
pub const MAX_SINGLES: usize = 64 * 1024;

/// The most repeats of a run that found nothing although the roots differ.
pub const MAX_REPEATS: u32 = 2;

/// Most scopes of a session.
pub const MAX_SCOPES: usize = 16 * 1024;
