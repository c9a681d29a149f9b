//! The client side of blob exchanges: a request, its verdict, and the pieces, verified as they arrive. State is per
//! exchange.

use std::ops::Range;
use std::time::Duration;

use bytes::{Buf, Bytes};
use protocol::record::ScopeId;
use protocol::slice::{BadPiece, SliceVerifier, TreeNode};
use protocol::transfer::Referral;
use protocol::tree::{GROUP, NODE};
use protocol::{ContentRoot, Digest, canonical};

use super::PIECE_TIME;
use super::message::{
    BlobOffer, HAVE, MAX_ASKED, MAX_RANGE, MAX_VERDICT, Question, RANGE, Supply, SwarmTerms, VERSION, Verdict, Want,
    head,
};
use crate::guard::Guard;
use crate::link::{Link, Recv, StreamError};

/// The timeout for a peer's response.
pub const ANSWER_TIME: Duration = Duration::from_secs(30);

/// A request for a range of a blob.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerBlobRequest {
    /// The scope for which it is requested.
    pub scope: ScopeId,
    /// The blob.
    pub digest: Digest,
    /// Its length, where it is known.
    pub size: Option<u64>,
    /// Its claimed root; `None` accepts the peer's.
    pub root: Option<ContentRoot>,
    /// The first byte, on a group boundary.
    pub offset: u64,
    /// The number of bytes, at most [`MAX_RANGE`]; the blob may end earlier. 0 requests only the verdict.
    pub length: u64,
    /// Additional request parameters.
    pub terms: SwarmTerms,
}

/// The reason a blob request failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerBlobError {
    /// The link or the stream ended.
    #[error(transparent)]
    Broken(#[from] StreamError),
    /// The request timed out.
    #[error("the peer is too slow")]
    Slow,
    /// The stream ended before the range was complete.
    #[error("the answer ends early")]
    Truncated,
    /// The response is malformed or does not match the request.
    #[error("{0}")]
    Malformed(&'static str),
    /// The peer reported a wrong blob size.
    #[error("the peer says the blob has {said} bytes, it has {expected}")]
    Size {
        /// The known size.
        expected: u64,
        /// The size that the peer reported.
        said: u64,
    },
    /// A piece failed verification against the root.
    #[error(transparent)]
    Piece(#[from] BadPiece),
    /// The request is invalid.
    #[error("the request is invalid")]
    Unaskable,
}

impl PeerBlobError {
    /// Whether the peer sent false data, as opposed to incomplete data.
    #[must_use]
    pub const fn is_lie(&self) -> bool {
        match self {
            Self::Malformed(_) | Self::Size { .. } | Self::Piece(_) | Self::Broken(StreamError::Frame(_)) => true,
            Self::Broken(_) | Self::Slow | Self::Truncated | Self::Unaskable => false,
        }
    }
}

/// A peer's response to a blob request.
#[derive(Debug)]
pub enum PeerBlobAnswer {
    /// It has the blob and sends it.
    Here(Box<PeerBlobStream>),
    /// It does not have the blob, or we may not fetch it.
    NotHere,
    /// It has the blob under a different root than requested.
    OtherRoot,
    /// Its upload slots are full.
    Busy(BlobOffer, Referral),
    /// It has accepted an order to fetch, and has no source yet.
    Searching,
    /// It does not accept the order to fetch.
    Declined,
}

/// A piece of a blob, verified if the offer has a root.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    /// Its offset in the blob.
    pub at: u64,
    /// Its bytes.
    pub bytes: Bytes,
}

/// An incoming range of a blob. Dropping it stops the peer from sending.
#[derive(Debug)]
pub struct PeerBlobStream {
    link: Link,
    recv: Recv,
    offer: BlobOffer,
    /// The bytes that are still to come.
    due: Range<u64>,
    slice: Option<SliceVerifier>,
}

/// Requests a range of a blob.
pub async fn ask(link: &Link, request: &PeerBlobRequest) -> Result<PeerBlobAnswer, PeerBlobError> {
    let PeerBlobRequest { scope, digest, size, root, offset, length, ref terms } = *request;
    let want = Want { version: VERSION, scope, digest, root, offset, length };
    if !want.is_sound(terms) {
        return Err(PeerBlobError::Unaskable);
    }
    let head = head(RANGE, &(&want, terms));
    let (mut recv, first) = within(link, ANSWER_TIME, async {
        let (send, mut recv) = link.open(&head).await?;
        recv.span.text("portolan.digest", digest);
        recv.span.number("portolan.range.offset", request.offset);
        recv.span.number("portolan.range.length", request.length);
        // A failure that matters fails the read too.
        let _ = send.finish().await;
        // Tree nodes: fewer than the groups in the range, plus the paths to its two ends.
        let groups = length.min(MAX_RANGE).div_ceil(GROUP as u64);
        recv.allow(groups * (GROUP + NODE + 8) as u64 + 128 * NODE as u64 + MAX_VERDICT as u64 + 16);
        let first = recv.next_within(MAX_VERDICT).await?;
        Ok((recv, first))
    })
    .await?;
    let verdict = canonical::decode::<Verdict>(&first.ok_or(PeerBlobError::Truncated)?);
    recv.span.text("portolan.answer", verdict.as_ref().map_or("malformed", Verdict::word));
    let supply = &terms.supply;
    let (offer, referral) =
        match verdict.map_err(|_| PeerBlobError::Malformed("the response header can't be decoded"))? {
            Verdict::NotHere => return Ok(PeerBlobAnswer::NotHere),
            Verdict::OtherRoot if root.is_some() => return Ok(PeerBlobAnswer::OtherRoot),
            Verdict::Searching if matches!(supply, Supply::Fetch(_)) => return Ok(PeerBlobAnswer::Searching),
            Verdict::Declined if matches!(supply, Supply::Fetch(_)) => return Ok(PeerBlobAnswer::Declined),
            Verdict::Here { size, root } => (BlobOffer { size, root: Some(root), available: u64::MAX }, None),
            Verdict::Arriving(offer) if !offer.is_stored() => (offer, None),
            Verdict::Busy(offer, referral) if !terms.state.insists => (offer, Some(referral)),
            Verdict::OtherRoot | Verdict::Searching | Verdict::Declined | Verdict::Arriving(_) | Verdict::Busy(..) => {
                return Err(PeerBlobError::Malformed("the response does not fit the request"));
            }
        };
    if link.guards().has(Guard::Claim) {
        if let Some(expected) = size.filter(|expected| *expected != offer.size) {
            return Err(PeerBlobError::Size { expected, said: offer.size });
        } else if root.is_some() && root != offer.root {
            return Err(PeerBlobError::Malformed("the content root is not the requested one"));
        }
    }
    if if offer.is_stored() { offer.root.is_none() } else { *supply == Supply::Stored } {
        return Err(PeerBlobError::Malformed("the response does not fit the request"));
    } else if let Some(referral) = referral {
        return Ok(PeerBlobAnswer::Busy(offer, referral));
    }
    let due = offset..(offset + length).checked_next_multiple_of(GROUP as u64).unwrap_or(u64::MAX).min(offer.size);
    let slice = offer.root.map(|root| SliceVerifier::new(root, offer.size, &(offset..offset + length)));
    let slice =
        slice.map(|it| it.ok_or(PeerBlobError::Malformed("no blob has this size and this root"))).transpose()?;
    Ok(PeerBlobAnswer::Here(Box::new(PeerBlobStream { link: link.clone(), recv, offer, due, slice })))
}

impl PeerBlobStream {
    /// The peer's copy. Its size and root match the request, if that specified them.
    #[must_use]
    pub const fn offer(&self) -> BlobOffer {
        self.offer
    }

    /// The tree nodes that prove the last piece.
    #[must_use]
    pub fn path(&self) -> &[TreeNode] {
        self.slice.as_ref().map_or(&[], SliceVerifier::path)
    }

    /// Returns the next piece, or `None` at the end of the range or of the data that has reached the peer. Must not be
    /// called after an error. Cancel-safe.
    pub async fn next(&mut self) -> Result<Option<Piece>, PeerBlobError> {
        let Self { link, recv, slice, due, offer } = self;
        let group = usize::try_from(due.end.saturating_sub(due.start)).unwrap_or(GROUP).min(GROUP);
        let nodes = slice.as_ref().and_then(SliceVerifier::due).map_or(0, |(nodes, _)| nodes);
        let came = within(link, PIECE_TIME, async { Ok(recv.next_within((nodes + group).max(1)).await?) }).await?;
        let mut bytes = match came {
            None if group == 0 || !offer.is_stored() => return Ok(None),
            None => return Err(PeerBlobError::Truncated),
            Some(_) if group == 0 => return Err(BadPiece::Surplus.into()),
            Some(bytes) => bytes,
        };
        match slice.as_mut().map(|slice| slice.take(&bytes)) {
            Some(Err(BadPiece::Bytes(_))) if !link.guards().has(Guard::Piece) => {}
            Some(Err(bad)) => return Err(bad.into()),
            None if bytes.len() != group => return Err(BadPiece::Length { expected: group, found: bytes.len() }.into()),
            Some(Ok(_)) | None => {}
        }
        bytes.advance(nodes);
        let at = due.start;
        due.start += group as u64;
        Ok(Some(Piece { at, bytes }))
    }
}

/// Asks a peer which of these blobs it has complete for a scope. Results are in the same order.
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
    let late = async { link.clock().sleep(time).await };
    tokio::select! {
        biased;
        done = what => done,
        () = late, if link.guards().has(Guard::PieceTime) => Err(PeerBlobError::Slow),
    }
}
