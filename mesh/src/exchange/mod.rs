//! Blobs between sites, on the lane for them: one exchange for each request.
//!
//! Who wants bytes says of which blob, as part of which scope, under which root and from where to where. Who is asked
//! answers with a verdict, and then with a slice ([`protocol::slice`]): each piece proves itself, so the receiver hands
//! on nothing it did not check, and the sender checks nothing. A peer without the right hears what it would hear if the
//! blob were not there, after the same work. [`serve()`] gives, [`ask`] and [`have`] take; neither keeps anything between
//! two exchanges.

mod fetch;
#[cfg(test)]
mod hostile;
mod message;
mod serve;

pub use fetch::{ANSWER_TIME, PeerBlobAnswer, PeerBlobError, PeerBlobRequest, PeerBlobStream, Piece, ask, have};
pub use message::{MAX_ASKED, MAX_RANGE, VERSION};
pub use serve::{AT_ONCE, BlobServer, LinkBlobServer, PIECE_TIME, QUESTIONS, is_about_blobs, serve};
