//! The join protocol, which makes a newcomer a site: one bounded exchange on [`Lane::Join`](crate::link::Lane::Join).
//!
//! The newcomer presents its invitation secret to a node whose key the invitation names and TLS has proven. It receives
//! a grant chain and verifies it against the invitation's root key. It also receives a list of other sites
//! ([`FallbackSites`]), because the inviting site cannot be the neighbour of all of, say, forty newcomers. Records
//! follow once it is a peer.

use std::sync::Arc;

use bytes::Bytes;
use protocol::broadcast::EncodedRecord;
use protocol::canonical;
use protocol::identity::NodeKey;
use protocol::record::{FormatLevel, RecordId, StoredRecord, UnverifiedRecord};
use protocol::trust::MeshTrust;
use serde::{Deserialize, Serialize};

use crate::endpoint::PeerAddress;
use crate::link::{Exchange, Link, StreamError};

/// The head of the exchange.
pub const HEAD: &[u8] = b"join/1";

/// The maximum size of the request in bytes.
pub const MAX_ASK: usize = 256;

/// The maximum size of the response in bytes.
pub const MAX_ANSWER: usize = 64 * 1024;

/// The maximum number of fallback sites sent to a newcomer.
pub const MAX_OTHERS: usize = 16;

/// The maximum number of addresses per fallback site.
const MAX_ADDRESSES: usize = 8;

/// The maximum length of a machine name.
pub const MAX_MACHINE_NAME: usize = 63;

/// Whether a text can be a machine name, such as a serial number: printable ASCII, without spaces around it.
#[must_use]
pub fn is_machine_name(text: &str) -> bool {
    let is_printable = text.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic());
    is_printable && (1..=MAX_MACHINE_NAME).contains(&text.len()) && text.trim() == text
}

/// The secret that proves that a newcomer was invited.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct InvitationSecret(pub [u8; 32]);

impl std::fmt::Debug for InvitationSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret")
    }
}

impl InvitationSecret {
    /// Returns the hash that is stored. The secret is 32 random bytes, so it cannot be recovered from the hash.
    #[must_use]
    pub fn hash(&self) -> [u8; 32] {
        blake3::derive_key("portolan join secret 1", &self.0)
    }
}

/// The reason for a refusal, as far as the newcomer may know it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum JoinRefusal {
    /// The invitation is wrong, expired, used by another machine, or was tried too often.
    #[error("the invitation is not valid: it is wrong, expired, or used by another machine")]
    NotInvited,
    /// The site cannot admit anyone: it may not issue grants, or failed to write one.
    #[error("the inviting site can't admit new sites at the moment")]
    NotNow,
    /// An operator must approve this machine first; it may retry.
    #[error("an administrator has to approve this machine first")]
    Waits,
    /// This key was permanently removed from the mesh.
    #[error(
        "this node's key was permanently removed from that mesh: join with a new key, by using a data directory \
         without a key (or by setting storage.key)"
    )]
    Ended,
    /// The mesh has written records of this level, which the newcomer does not read.
    #[error(
        "the mesh has records of level {0}, which the joining node can't read: upgrade Portolan there and join again"
    )]
    TooOld(FormatLevel),
}

/// The credentials that admit a newcomer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Admission {
    /// The root key of the mesh.
    pub root: NodeKey,
    /// The grants, the root's first, the newcomer's own last.
    pub chain: Vec<EncodedRecord>,
}

/// Other sites that a newcomer can connect to if the inviting site has no free slot. They authenticate like any site,
/// so a wrong entry only costs a failed dial.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FallbackSites {
    /// Their grants, each after the one it was issued under.
    pub grants: Vec<EncodedRecord>,
    /// Their addresses, for at most [`MAX_OTHERS`] sites.
    pub sites: Vec<(NodeKey, Vec<PeerAddress>)>,
}

impl FallbackSites {
    /// Returns the grants that decode and are signed by their authors.
    #[must_use]
    pub fn held(&self) -> Vec<StoredRecord> {
        self.grants.iter().cloned().filter_map(read).collect()
    }

    /// Returns an empty list if the limits are exceeded.
    fn checked(self) -> Self {
        let fits = self.sites.len() <= MAX_OTHERS && self.sites.iter().all(|(_, at)| at.len() <= MAX_ADDRESSES);
        if fits { self } else { Self::default() }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Answer {
    Admitted(Admission),
    Refused(JoinRefusal),
}

/// The reason a join failed.
#[derive(Debug, thiserror::Error)]
pub enum MeshJoinError {
    /// The link broke.
    #[error("the connection broke: {0}")]
    Broken(#[from] StreamError),
    /// The site refused.
    #[error(transparent)]
    Refused(JoinRefusal),
    /// The response is malformed, or does not admit this node.
    #[error("no valid admission was received: {0}")]
    Malformed(&'static str),
}

/// Requests admission. Trusts the returned chain and fallback sites only as far as the root key proves them. `me` is
/// the newcomer's own key, and `machine` its machine name.
pub async fn ask(
    link: &Link,
    secret: InvitationSecret,
    root: NodeKey,
    me: NodeKey,
    machine: Option<&str>,
) -> Result<(Vec<StoredRecord>, FallbackSites), MeshJoinError> {
    let (mut send, mut recv) = link.open(HEAD).await?;
    recv.allow(2 * MAX_ANSWER as u64);
    send.send(canonical::encode(&secret).into()).await?;
    send.send(canonical::encode(&FormatLevel::CURRENT).into()).await?;
    if let Some(machine) = machine {
        send.send(Bytes::copy_from_slice(machine.as_bytes())).await?;
    }
    // The site may stop reading after the last frame. A failure that matters fails the read too.
    let _ = send.finish().await;
    let frame = recv.next_within(MAX_ANSWER).await?.ok_or(MeshJoinError::Malformed("it is empty"))?;
    match canonical::decode(&frame).map_err(|_| MeshJoinError::Malformed("it can't be read"))? {
        Answer::Refused(refusal) => Err(MeshJoinError::Refused(refusal)),
        Answer::Admitted(admission) => {
            let chain = believe(admission, root, me)?;
            // The newcomer is admitted, even if the fallback sites are lost.
            let others = recv.next_within(MAX_ANSWER).await.ok().flatten();
            let others = others.and_then(|frame| canonical::decode::<FallbackSites>(&frame).ok()).unwrap_or_default();
            Ok((chain, others.checked()))
        }
    }
}

fn read(sheet: EncodedRecord) -> Option<StoredRecord> {
    let record = UnverifiedRecord::parse(sheet.record).ok()?.open().ok()?;
    record.check_value(sheet.value.as_deref()).ok()?;
    Some(StoredRecord { record, value: sheet.value.map(Arc::from) })
}

/// Returns the chain if it admits this node under that root.
pub fn believe(admission: Admission, root: NodeKey, me: NodeKey) -> Result<Vec<StoredRecord>, MeshJoinError> {
    if admission.root != root {
        return Err(MeshJoinError::Malformed("it belongs to another mesh"));
    }
    let chain: Option<Vec<StoredRecord>> = admission.chain.into_iter().map(read).collect();
    let chain = chain.ok_or(MeshJoinError::Malformed("a grant is not signed by its author"))?;
    let own: Option<RecordId> = chain.last().map(|held| held.record.id());
    let trust = MeshTrust::from_records(root, &chain);
    if let Some(own) = own.filter(|own| trust.grants_of(&me).any(|grant| grant == *own)) {
        // Any peer can offer a renewal, and the response is stored without checking record limits or dates.
        let path = trust.proof(&own);
        Ok(chain.into_iter().filter(|held| path.contains(&held.record.id())).collect())
    } else {
        Err(MeshJoinError::Malformed("its chain of grants does not end at this node"))
    }
}

/// Reads a newcomer's request and returns its secret and a reply handle. Handles one exchange; the link has its own
/// timeout.
///
/// # Errors
/// [`MeshJoinError`]; the caller must close the link.
pub async fn hear(link: &Link) -> Result<(InvitationSecret, Reply), MeshJoinError> {
    let Exchange { head, send, mut recv, .. } = link.accept().await?;
    if head != HEAD {
        return Err(MeshJoinError::Malformed("the stream header is wrong"));
    }
    recv.allow(2 * MAX_ASK as u64);
    let frame = recv.next_within(MAX_ASK).await?.ok_or(MeshJoinError::Malformed("it is empty"))?;
    let secret = canonical::decode(&frame).map_err(|_| MeshJoinError::Malformed("it can't be read"))?;
    let level = recv.next_within(MAX_ASK).await?.ok_or(MeshJoinError::Malformed("it states no level"))?;
    let machine = recv.next_within(MAX_ASK).await?;
    let machine = machine.and_then(|frame| String::from_utf8(frame.to_vec()).ok()).filter(|it| is_machine_name(it));
    let reads = canonical::decode(&level).map_err(|_| MeshJoinError::Malformed("its level can't be read"))?;
    Ok((secret, Reply { send, reads, machine }))
}

/// The handle for replying to a newcomer.
#[derive(Debug)]
pub struct Reply {
    send: crate::link::Send,
    reads: FormatLevel,
    machine: Option<String>,
}

impl Reply {
    /// The machine name that the newcomer claims, if it is a valid one.
    #[must_use]
    pub fn machine(&self) -> Option<&str> {
        self.machine.as_deref()
    }

    /// The level that the newcomer reads.
    #[must_use]
    pub const fn reads(&self) -> FormatLevel {
        self.reads
    }

    /// Checks that the newcomer reads the level that the mesh requires.
    ///
    /// # Errors
    /// [`JoinRefusal::TooOld`].
    pub fn check_level(&self, required: FormatLevel) -> Result<(), JoinRefusal> {
        if self.reads < required { Err(JoinRefusal::TooOld(required)) } else { Ok(()) }
    }

    /// Admits the newcomer, sends the fallback sites, and ends the exchange.
    ///
    /// # Errors
    /// [`StreamError`], also if the chain exceeds the response size limit.
    pub async fn admit(mut self, admission: Admission, others: &FallbackSites) -> Result<(), StreamError> {
        self.send.send(Bytes::from(canonical::encode(&Answer::Admitted(admission)))).await?;
        self.send.send(Bytes::from(canonical::encode(others))).await?;
        self.send.finish().await
    }

    /// Refuses the newcomer and ends the exchange.
    pub async fn refuse(mut self, refusal: JoinRefusal) -> Result<(), StreamError> {
        self.send.send(Bytes::from(canonical::encode(&Answer::Refused(refusal)))).await?;
        self.send.finish().await
    }
}

#[cfg(test)]
mod tests {

    use std::net::{IpAddr, Ipv4Addr, SocketAddr};

    use super::*;
    use crate::link::memory::Wire;
    use crate::link::{Lane, LinkLimits};
    use crate::test_support::{ManualClock, MeshOf, secret, soon};

    fn joined(
        answer: impl FnOnce(InvitationSecret) -> Result<(Admission, FallbackSites), JoinRefusal>,
    ) -> impl Future<Output = Result<(Vec<StoredRecord>, FallbackSites), MeshJoinError>> {
        let wire = Wire::new(ManualClock::new().seam());
        let (ours, theirs) = wire.link(secret(2).key(), secret(1).key(), Lane::Join, LinkLimits::default());
        let root = MeshOf::root(9);
        let newcomer = async move {
            let outcome = ask(&ours, InvitationSecret([5; 32]), root.key(), secret(2).key(), Some("SN 1")).await;
            drop(ours);
            outcome
        };
        let host = async move {
            let (shown, reply) = hear(&theirs).await.unwrap();
            assert_eq!(reply.machine(), Some("SN 1"));
            match answer(shown) {
                Ok((admission, others)) => reply.admit(admission, &others).await.unwrap(),
                Err(refusal) => reply.refuse(refusal).await.unwrap(),
            }
            theirs.closed().await;
        };
        soon(Box::pin(async { tokio::join!(newcomer, host).0 }))
    }

    const ADDRESS: PeerAddress = PeerAddress::Quic(SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 7420));

    fn ids(chain: &[StoredRecord]) -> Vec<RecordId> {
        chain.iter().map(|held| held.record.id()).collect()
    }

    fn sheets(chain: &[StoredRecord]) -> Vec<EncodedRecord> {
        chain.iter().map(EncodedRecord::of).collect()
    }

    #[test]
    fn a_site_believes_what_the_root_proves_and_nothing_else() {
        let root = MeshOf::root(9);
        for wrong in [root.chain(3), MeshOf::root(8).chain(2), Vec::new()] {
            assert!(
                believe(Admission { root: root.key(), chain: sheets(&wrong) }, root.key(), secret(2).key()).is_err()
            );
        }
    }

    #[test]
    fn records_beside_the_chain_are_dropped() {
        let root = MeshOf::root(9);
        let chain = root.chain_under(1, 2);
        let padded = [sheets(&MeshOf::root(3).chain(4)), sheets(&root.chain(3)), sheets(&chain)].concat();
        let kept = believe(Admission { root: root.key(), chain: padded }, root.key(), secret(2).key()).unwrap();
        assert_eq!(ids(&kept), ids(&chain));
    }

    #[tokio::test]
    async fn who_shows_the_secret_gets_its_grants() {
        let root = MeshOf::root(9);
        let chain = root.chain_under(1, 2);
        let others = FallbackSites { grants: sheets(&root.chain(3)), sites: vec![(secret(3).key(), vec![ADDRESS])] };
        let (got, told) = joined(|shown| {
            assert_eq!(shown, InvitationSecret([5; 32]));
            Ok((Admission { root: root.key(), chain: sheets(&chain) }, others.clone()))
        })
        .await
        .unwrap();
        assert_eq!((ids(&got), &told), (ids(&chain), &others));
        assert_eq!(ids(&told.held()), ids(&root.chain(3)));
    }

    #[tokio::test]
    async fn who_tells_of_too_many_others_tells_of_none_and_lets_in_all_the_same() {
        let root = MeshOf::root(9);
        let many = |sites| FallbackSites { grants: Vec::new(), sites };
        for others in [
            many(vec![(secret(3).key(), vec![ADDRESS]); MAX_OTHERS + 1]),
            many(vec![(secret(3).key(), vec![ADDRESS; MAX_ADDRESSES + 1])]),
        ] {
            let admission = Admission { root: root.key(), chain: sheets(&root.chain(2)) };
            let (chain, told) = joined(|_| Ok((admission, others))).await.unwrap();
            assert_eq!((ids(&chain), told), (ids(&root.chain(2)), FallbackSites::default()));
        }
    }

    #[tokio::test]
    async fn a_newcomer_below_the_required_level_is_told_to_upgrade() {
        let required = FormatLevel(5);
        for (level, expected) in [(4_u32, JoinRefusal::TooOld(required)), (5, JoinRefusal::Waits)] {
            let wire = Wire::new(ManualClock::new().seam());
            let (ours, theirs) = wire.link(secret(2).key(), secret(1).key(), Lane::Join, LinkLimits::default());
            let newcomer = async {
                let (mut send, mut recv) = ours.open(HEAD).await.unwrap();
                recv.allow(MAX_ANSWER as u64);
                send.send(vec![5; 32].into()).await.unwrap();
                send.send(canonical::encode(&level).into()).await.unwrap();
                send.finish().await.unwrap();
                recv.next_within(MAX_ANSWER).await.unwrap().unwrap()
            };
            let host = async {
                let (_, reply) = hear(&theirs).await.unwrap();
                let refusal = reply.check_level(required).err().unwrap_or(JoinRefusal::Waits);
                reply.refuse(refusal).await.unwrap();
            };
            let answer = soon(Box::pin(async { tokio::join!(newcomer, host).0 })).await;
            assert_eq!(canonical::decode(&answer), Ok(Answer::Refused(expected)));
        }
    }

    #[tokio::test]
    async fn a_refusal_is_told_and_a_wrong_answer_is_not_believed() {
        let refused = joined(|_| Err(JoinRefusal::NotInvited)).await;
        assert!(matches!(refused, Err(MeshJoinError::Refused(JoinRefusal::NotInvited))));
        let root = MeshOf::root(9);
        let foreign = MeshOf::root(8);
        for (root, chain) in [
            (foreign.key(), foreign.chain(2)),
            (root.key(), foreign.chain(2)),
            (root.key(), root.chain(3)),
            (root.key(), Vec::new()),
        ] {
            let outcome = joined(|_| Ok((Admission { root, chain: sheets(&chain) }, FallbackSites::default()))).await;
            assert!(matches!(outcome, Err(MeshJoinError::Malformed(_))), "{outcome:?}");
        }
        let mut forged = sheets(&root.chain(2));
        *forged[0].record.last_mut().unwrap() ^= 1;
        let outcome = joined(|_| Ok((Admission { root: root.key(), chain: forged }, FallbackSites::default()))).await;
        assert!(matches!(outcome, Err(MeshJoinError::Malformed("a grant is not signed by its author"))));
    }
}
