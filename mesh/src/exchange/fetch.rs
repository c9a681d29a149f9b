//! Asking for blobs: one request, its verdict, and the pieces as they prove themselves. State is that of one exchange.

use std::time::Duration;

use bytes::{Buf, Bytes};
use protocol::record::ScopeId;
use protocol::slice::{BadPiece, SliceVerifier};
use protocol::tree::{GROUP, NODE};
use protocol::{ContentRoot, Digest, canonical};

use super::PIECE_TIME;
use super::message::{HAVE, MAX_ASKED, MAX_RANGE, MAX_VERDICT, Question, VERSION, Verdict, WANT, Want, head};
use crate::guard::Guard;
use crate::link::{Link, Recv, StreamError};

/// How long a peer may take until it answers.
pub const ANSWER_TIME: Duration = Duration::from_secs(30);

/// What is wanted of a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerBlobRequest {
    /// The scope it is wanted for.
    pub scope: ScopeId,
    /// The blob.
    pub digest: Digest,
    /// Its length, where it is known.
    pub size: Option<u64>,
    /// Its root, as somebody claims; `None`: whatever the peer says.
    pub root: Option<ContentRoot>,
    /// From which byte on, at the edge of a group.
    pub offset: u64,
    /// How many bytes, at most [`MAX_RANGE`]; the end of the blob comes before.
    pub length: u64,
}

/// Why nothing (more) came of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerBlobError {
    /// The link or the stream ended.
    #[error(transparent)]
    Broken(#[from] StreamError),
    /// It took too long.
    #[error("the peer is too slow")]
    Slow,
    /// The stream ended before all was there.
    #[error("the answer ends early")]
    Truncated,
    /// What came is no answer to what was asked.
    #[error("{0}")]
    Malformed(&'static str),
    /// A blob of another length than it has.
    #[error("the peer says the blob has {said} bytes, it has {expected}")]
    Size {
        /// What it has.
        expected: u64,
        /// What the peer says.
        said: u64,
    },
    /// A piece that its root does not vouch for.
    #[error(transparent)]
    Piece(#[from] BadPiece),
    /// The request is none that may be made.
    #[error("the request is invalid")]
    Unaskable,
}

impl PeerBlobError {
    /// Whether the peer said what is not so, and not just too little of what is.
    #[must_use]
    pub const fn is_lie(&self) -> bool {
        match self {
            Self::Malformed(_) | Self::Size { .. } | Self::Piece(_) | Self::Broken(StreamError::Frame(_)) => true,
            Self::Broken(_) | Self::Slow | Self::Truncated | Self::Unaskable => false,
        }
    }
}

/// What a peer answers.
#[derive(Debug)]
pub enum PeerBlobAnswer {
    /// It has the blob, and gives it.
    Here(Box<PeerBlobStream>),
    /// It has none of it for us.
    NotHere,
    /// It has it under another root than the one asked for.
    OtherRoot,
}

/// A verified piece.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    /// Where it lies in the blob.
    pub at: u64,
    /// Its bytes.
    pub bytes: Bytes,
}

/// A part of a blob on its way in. Dropped, the peer sends no more.
#[derive(Debug)]
pub struct PeerBlobStream {
    link: Link,
    recv: Recv,
    size: u64,
    root: ContentRoot,
    slice: SliceVerifier,
}

/// Asks for a part of a blob.
///
/// # Errors
/// [`PeerBlobError`].
pub async fn ask(link: &Link, request: &PeerBlobRequest) -> Result<PeerBlobAnswer, PeerBlobError> {
    let PeerBlobRequest { scope, digest, size, root, offset, length } = *request;
    let want = Want { version: VERSION, scope, digest, root, offset, length };
    if !want.is_sound() {
        return Err(PeerBlobError::Unaskable);
    }
    let (recv, first) = within(link, ANSWER_TIME, async {
        let (send, mut recv) = link.open(&head(WANT, &want)).await?;
        send.finish().await?;
        // Nodes: less than groups within the range, and what leads to its two ends.
        let groups = length.min(MAX_RANGE).div_ceil(GROUP as u64);
        recv.allow(groups * (GROUP + NODE + 8) as u64 + 128 * NODE as u64 + MAX_VERDICT as u64 + 16);
        let first = recv.next_within(MAX_VERDICT).await?;
        Ok((recv, first))
    })
    .await?;
    let verdict = canonical::decode::<Verdict>(&first.ok_or(PeerBlobError::Truncated)?);
    let (said, root_said) =
        match verdict.map_err(|_| PeerBlobError::Malformed("the response header can't be decoded"))? {
            Verdict::NotHere => return Ok(PeerBlobAnswer::NotHere),
            Verdict::OtherRoot if root.is_some() => return Ok(PeerBlobAnswer::OtherRoot),
            Verdict::OtherRoot => {
                return Err(PeerBlobError::Malformed("a root mismatch was reported, but the request named no root"));
            }
            Verdict::Here { size, root } => (size, root),
        };
    if link.guards().has(Guard::Claim) {
        match (size, root) {
            (Some(expected), _) if expected != said => return Err(PeerBlobError::Size { expected, said }),
            (_, Some(wanted)) if wanted != root_said => {
                return Err(PeerBlobError::Malformed("the content root is not the requested one"));
            }
            _ => {}
        }
    }
    let slice = SliceVerifier::new(root_said, said, &(offset..offset + length));
    let slice = slice.ok_or(PeerBlobError::Malformed("no blob has this size and this root"))?;
    Ok(PeerBlobAnswer::Here(Box::new(PeerBlobStream { link: link.clone(), recv, size: said, root: root_said, slice })))
}

impl PeerBlobStream {
    /// The length of the whole blob, as the peer says; it is what was asked for, if anything was.
    #[must_use]
    pub const fn size(&self) -> u64 {
        self.size
    }

    /// The root the pieces are held against.
    #[must_use]
    pub const fn root(&self) -> ContentRoot {
        self.root
    }

    /// The next piece, verified; `None` when all are there. After an error no more is to be asked.
    ///
    /// # Errors
    /// [`PeerBlobError`].
    pub async fn next(&mut self) -> Result<Option<Piece>, PeerBlobError> {
        let Self { link, recv, slice, .. } = self;
        let due = slice.due();
        let most = due.map_or(1, |(nodes, group)| nodes + group);
        let came = within(link, PIECE_TIME, async { Ok(recv.next_within(most).await?) }).await?;
        match (came, due) {
            (None, None) => Ok(None),
            (None, Some(_)) => Err(PeerBlobError::Truncated),
            (Some(_), None) => Err(BadPiece::Surplus.into()),
            (Some(mut bytes), Some((nodes, _))) => {
                let (at, begin) = match slice.take(&bytes) {
                    Err(BadPiece::Bytes(at)) if !link.guards().has(Guard::Piece) => (at, nodes),
                    taken => taken?,
                };
                bytes.advance(begin);
                Ok(Some(Piece { at, bytes }))
            }
        }
    }
}

/// Which of these blobs a peer has whole for a scope, in their order.
///
/// # Errors
/// [`PeerBlobError`].
pub async fn have(link: &Link, scope: &ScopeId, digests: &[Digest]) -> Result<Vec<bool>, PeerBlobError> {
    if digests.is_empty() || digests.len() > MAX_ASKED {
        return Err(PeerBlobError::Unaskable);
    }
    let len = digests.len().div_ceil(8);
    let answer = within(link, ANSWER_TIME, async {
        let (mut send, mut recv) = link.open(&head(HAVE, &Question { version: VERSION, scope: *scope })).await?;
        send.send(canonical::encode(&digests.to_vec()).into()).await?;
        send.finish().await?;
        recv.allow(len as u64 + 64);
        recv.next_within(len + 8).await?.ok_or(PeerBlobError::Truncated)
    })
    .await?;
    let here: Vec<u8> =
        canonical::decode(&answer).map_err(|_| PeerBlobError::Malformed("the response can't be decoded"))?;
    if here.len() != len {
        return Err(PeerBlobError::Malformed("the response is about other digests"));
    }
    Ok((0..digests.len()).map(|at| here.get(at / 8).is_some_and(|byte| byte >> (at % 8) & 1 == 1)).collect())
}

async fn within<T>(
    link: &Link,
    time: Duration,
    what: impl Future<Output = Result<T, PeerBlobError>>,
) -> Result<T, PeerBlobError> {
    let late = link.clock().sleep(time);
    tokio::select! {
        biased;
        done = what => done,
        () = late, if link.guards().has(Guard::PieceTime) => Err(PeerBlobError::Slow),
    }
}
