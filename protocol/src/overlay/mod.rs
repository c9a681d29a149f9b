//! The overlay: selection of the peers that a site stays connected to.
//!
//! Adapted from HyParView (Leitão, Pereira, Rodrigues, "HyParView", 2007). Every site knows the whole roster from the
//! grants, so it learns only which peers are *up*, by trying them, and failures are never gossiped. [`Overlay`] is the
//! state machine of one site. It decides which peers to dial and drop, what to send, and which peers are neighbours.
//!
//! - Two connected peers become neighbours when one requests it and the other accepts. Slots are reserved for each
//!   [`Kind`] of peer, determined by its grant, and at least half of each kind's slots are for peers this site chose.
//!   So neither one compromised node nor many of one kind can take all slots of a site. Unfilled slots are lent to
//!   other kinds and reclaimed when they can be filled.
//! - Inbound slots go by lottery: each key has a secret rank at each site, and a better rank displaces a worse one. A
//!   rejected or displaced peer is blocked there for [`TURNED_AWAY`]. So honest sites get slots in proportion to their
//!   number, however often others request.
//! - A site that can't be dialled, is metered or finds no slot becomes a *leaf* of one or two *hubs*, outside their
//!   slots (`leaves`, `hubs`).
//! - Every second candidate is drawn from the roster, not from those that peers named. If a few draws find none of a
//!   rare kind, a named one is tried instead.
//! - In each narrow audience, a site links to its successor on the ring of members and to two members in total, so that
//!   member-only data reaches all members. Links that do not fit the ordinary slots take turns in extra ones.
//! - Candidates come from the passive view, which is bounded per kind and per reporting peer, and from walks over the
//!   roster. A site that does not respond is away: this site probes it with growing backoff and does nothing else.
//!
//! The transport must authenticate peers and keep one connection per peer. If both sides dialled, it keeps the one that
//! the lower key began. It calls [`Overlay::connected`] for each connection it keeps, also when one replaces another
//! (both sides then request again). It calls [`Overlay::closed`] for the last connection reported, but never for one
//! named by [`OverlayEffect::Close`]. It answers each [`OverlayEffect::Dial`] with `connected` or `dial_failed`.
//! Simultaneous requests make two sites neighbours without further messages.
//!
//! All state lives in [`Overlay`].

mod admission;
mod answer;
mod backoff;
mod fill;
mod guard;
#[cfg(test)]
mod hostile;
mod hubs;
#[cfg(test)]
mod leaf_tests;
mod leaves;
mod link;
mod machine;
mod message;
mod passive;
mod ring;
#[cfg(test)]
mod scenario_tests;
mod search;
mod slots;
#[cfg(test)]
mod test_network;

use std::time::Duration;

pub use link::{Neighbour, Origin, Role};
pub use machine::{Fault, Overlay, OverlayEffect};
pub use passive::RememberedPeer;
pub use slots::{Kind, Slots};

/// Most bytes of a message.
pub const MAX_MESSAGE: usize = 1024;

/// The most keys accepted in a shuffle. Half as many are sent.
pub const MAX_SHUFFLE: usize = 16;

/// Most keys that come with a refusal.
pub const MAX_OTHERS: usize = 6;

/// Most peers in the passive view.
pub const MAX_PASSIVE: usize = 60;

/// Most peers whose silence or refusal is remembered.
pub const MAX_AWAY: usize = 256;

/// Most connections of peers that have not asked yet, or were refused and are still there. All leaves may return at once.
pub const MAX_WAITING: usize = MAX_LEAVES;

/// The most leaves of one hub.
pub const MAX_LEAVES: usize = 1000;

/// An upper bound on the neighbours of a site: its leaves, its slots and the links of its audiences.
pub const MAX_NEIGHBOURS: usize = MAX_LEAVES + 256;

/// The most neighbours of a leaf outside its LAN: its hubs, and other leaves that it reaches through their NATs.
pub const MAX_LEAF_UPLINKS: usize = 5;

/// The most other hubs that a hub names to a leaf.
pub const MAX_OTHER_HUBS: usize = 3;

/// The longest interval between two probes of a site's last hub.
pub const PROBE_EVERY: Duration = Duration::from_secs(20);

/// The most pending outbound dials and requests.
pub const MAX_PENDING: usize = 6;

/// The number of roster entries examined in one tick.
pub const LOOKS_A_TICK: usize = 32;

/// The timeout for a response, and for a connected peer to send its request.
pub const ANSWER_WITHIN: Duration = Duration::from_secs(10);

/// The dial timeout.
pub const DIAL_WITHIN: Duration = Duration::from_secs(60);

/// The approximate interval between shuffles.
pub const SHUFFLE_EVERY: Duration = Duration::from_secs(10 * 60);

/// The approximate interval between replacements of a far or near neighbour. Each costs a handshake.
pub const IMPROVE_EVERY: Duration = Duration::from_secs(60 * 60);

/// The time for which a rejected or displaced peer is blocked. It does not request again before then.
pub const TURNED_AWAY: Duration = Duration::from_secs(10 * 60);

/// The most blocked peers tracked.
pub const MAX_TURNED_AWAY: usize = 256;

/// The length of a lottery epoch for inbound slots.
pub const LOTS_STAY: Duration = Duration::from_secs(60 * 60);

/// The time an audience link is kept before another audience gets its turn.
pub const AUDIENCE_STAY: Duration = Duration::from_secs(60);

/// The length of a visit to one member of an audience.
pub const AUDIENCE_VISIT: Duration = Duration::from_secs(30 * 60);

/// The interval between checks of audience links when nothing has changed.
pub const AUDIENCE_EVERY: Duration = Duration::from_secs(10);

/// The minimum interval between persisting changes of neighbours.
pub const REMEMBER_EVERY: Duration = Duration::from_secs(60);

/// The minimum interval between persisting changes of only the passive view. It changes constantly, and flash wears
/// out.
pub const REMEMBER_PASSIVE_EVERY: Duration = Duration::from_secs(10 * 60);

/// The retry delay for a silent peer at a site without neighbours, whose own uplink may have been down.
pub const ALONE_RETRY: Duration = Duration::from_secs(60);

/// The longest backoff for a failed peer. Jitter adds up to half.
pub const MAX_BACKOFF: Duration = Duration::from_secs(10 * 60);
