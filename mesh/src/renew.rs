//! Grant renewal: one bounded exchange with an authority.
//!
//! It uses any link between the two: a service link while the old grant is valid, or the renewal-only link of a site
//! whose grant has expired. The site names its current grant; TLS has proven its identity. It receives a grant chain
//! and verifies it as a newcomer does.

use bytes::Bytes;
use protocol::canonical;
use protocol::identity::NodeKey;
use protocol::record::{RecordId, StoredRecord};

use crate::join::{Admission, MAX_ANSWER, MeshJoinError, believe};
use crate::link::{Exchange, Link, StreamError};

/// The head of the exchange.
pub const HEAD: &[u8] = b"renew/1";

/// The reason a renewal failed.
#[derive(Debug, thiserror::Error)]
pub enum RenewalError {
    /// The link broke.
    #[error("the connection broke: {0}")]
    Broken(#[from] StreamError),
    /// The peer refused: it is not an authority, or has no authority over this site.
    #[error("the other site refuses to renew this site's grant")]
    Refused,
    /// The response is malformed, or does not admit this node.
    #[error(transparent)]
    Malformed(MeshJoinError),
}

/// Requests a successor to the current grant. `me` is this node's own key.
pub async fn ask(
    link: &Link,
    root: NodeKey,
    me: NodeKey,
    present: RecordId,
) -> Result<Vec<StoredRecord>, RenewalError> {
    let (mut send, mut recv) = link.open(HEAD).await?;
    recv.allow(2 * MAX_ANSWER as u64);
    send.send(Bytes::copy_from_slice(&present.0)).await?;
    send.finish().await?;
    let malformed = |what| RenewalError::Malformed(MeshJoinError::Malformed(what));
    let frame = recv.next_within(MAX_ANSWER).await?.ok_or(malformed("it is empty"))?;
    let answer: Option<Admission> = canonical::decode(&frame).map_err(|_| malformed("it can't be read"))?;
    believe(answer.ok_or(RenewalError::Refused)?, root, me).map_err(RenewalError::Malformed)
}

/// Reads the ID of the grant to renew.
pub async fn hear(exchange: &mut Exchange) -> Result<RecordId, RenewalError> {
    exchange.recv.allow(256);
    let frame = exchange.recv.next_within(32).await?.unwrap_or_default();
    let grant = <[u8; 32]>::try_from(&*frame);
    grant.map(RecordId).map_err(|_| RenewalError::Malformed(MeshJoinError::Malformed("it names no grant")))
}

/// Sends the response; `None` refuses the renewal.
pub async fn answer(exchange: Exchange, admission: Option<Admission>) -> Result<(), StreamError> {
    let Exchange { mut send, .. } = exchange;
    send.send(canonical::encode(&admission).into()).await?;
    send.finish().await
}

#[cfg(test)]
mod tests {

    use protocol::broadcast::EncodedRecord;

    use super::*;
    use crate::link::memory::Wire;
    use crate::link::{Lane, LinkLimits};
    use crate::test_support::{ManualClock, MeshOf, secret, soon};

    async fn renewed(admission: Option<Admission>) -> Result<Vec<StoredRecord>, RenewalError> {
        let wire = Wire::new(ManualClock::new().seam());
        let (ours, theirs) = wire.link(secret(2).key(), secret(1).key(), Lane::Control, LinkLimits::default());
        let site = ask(&ours, MeshOf::root(9).key(), secret(2).key(), RecordId([4; 32]));
        let authority = async {
            let mut exchange = theirs.accept().await.unwrap();
            assert_eq!(exchange.head, HEAD);
            assert_eq!(hear(&mut exchange).await.unwrap(), RecordId([4; 32]));
            answer(exchange, admission).await.unwrap();
        };
        soon(Box::pin(async { tokio::join!(site, authority).0 })).await
    }

    #[tokio::test]
    async fn a_site_believes_what_the_root_proves_and_nothing_else() {
        let root = MeshOf::root(9);
        let sheets = |chain: &[StoredRecord]| chain.iter().map(EncodedRecord::of).collect();
        let chain = root.chain_under(1, 2);
        let got = renewed(Some(Admission { root: root.key(), chain: sheets(&chain) })).await.unwrap();
        assert_eq!(got.last().unwrap().record.id(), chain.last().unwrap().record.id());
        assert!(matches!(renewed(None).await, Err(RenewalError::Refused)));
        for wrong in [root.chain(3), MeshOf::root(8).chain(2), Vec::new()] {
            let outcome = renewed(Some(Admission { root: root.key(), chain: sheets(&wrong) })).await;
            assert!(matches!(outcome, Err(RenewalError::Malformed(_))), "{outcome:?}");
        }
    }
}
