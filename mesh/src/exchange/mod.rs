//! Blobs between sites, on the lane for them: one exchange for each request.
//!
//! A request names a blob, a scope, a root and a range. The answer is a verdict, and then a slice ([`protocol::slice`]):
//! each piece proves itself, so the receiver passes on nothing unchecked, and the sender checks nothing. A peer without
//! the right hears what it would hear if the blob were not there, after the same work. [`serve()`] answers, and [`ask`] and
//! [`have`] request.

mod fetch;
#[cfg(test)]
mod hostile;
mod message;
mod serve;
mod uploads;

pub use fetch::{ANSWER_TIME, PeerBlobAnswer, PeerBlobError, PeerBlobRequest, PeerBlobStream, Piece, ask, have};
pub use message::{BlobOffer, FetchOrder, MAX_ASKED, MAX_HOPS, MAX_RANGE, SWARM_VERSION, Supply, SwarmTerms, VERSION};
pub use serve::{AT_ONCE, BlobServer, LinkBlobServer, PIECE_TIME, QUESTIONS, is_about_blobs, serve};
