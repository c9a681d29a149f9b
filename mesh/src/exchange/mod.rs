//! Blob transfer between sites on the blob lane, with one exchange per request.
//!
//! A request names a blob, a scope, a root and a range. The response is a verdict followed by a slice
//! ([`protocol::slice`]). Each piece carries its proof, so the receiver passes on only verified data and the sender
//! verifies nothing. An unauthorized peer gets the same response as for a missing blob, after the same work.
//! [`serve()`] is the server; [`ask`] and [`have`] are the client.

mod fetch;
#[cfg(test)]
mod hostile;
mod message;
mod serve;
mod uploads;

pub use fetch::{ANSWER_TIME, PeerBlobAnswer, PeerBlobError, PeerBlobRequest, PeerBlobStream, Piece, ask, have};
pub use message::{BlobOffer, FetchOrder, MAX_ASKED, MAX_HOPS, MAX_RANGE, Supply, SwarmTerms, VERSION};
pub use serve::{AT_ONCE, BlobServer, LinkBlobServer, PIECE_TIME, QUESTIONS, is_about_blobs, serve};
