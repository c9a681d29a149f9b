//! The hello: the first exchange of a link, in which two sites admit each other.
//!
//! The dialler sends its versions, mesh, node key, the key it expects, and its grant chain. The responder validates
//! these and replies with its own and the chosen version, or closes with a [`CloseCode`] and nothing else. The dialler
//! then validates the reply. Neither side reads any other exchange before it has decided. `protocol` decodes and
//! [`Admission`] decides; no state is kept between hellos.

mod chain;
#[cfg(test)]
mod hostile;

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use protocol::canonical;
use protocol::identity::NodeKey;
use protocol::io::Sleep;
use protocol::record::{MeshId, RecordId, StoredRecord};
use serde::{Deserialize, Serialize};

use crate::guard::{Guard, Guards};
use crate::link::{CloseCode, Lane, Link, LinkEnd, LinkLimits, Recv, Send, StreamError};
use crate::ports::PortFuture;
use chain::Shown;

pub use chain::{BadChain, MAX_CHAIN};

/// The head of the first stream.
pub const HEAD: &[u8] = b"hello";

/// The maximum size of a hello in bytes. A longer chain cannot be presented.
pub const MAX_HELLO: usize = 64 * 1024;

/// The timeout for admitting a peer, counted from its first datagram.
pub const HELLO_TIME: Duration = protocol::liveness::DIAL_TIMEOUT;

/// The DNS names of some sites, each as `quic:NAME:PORT` or `tcp:NAME:PORT`. They are unchecked hints.
pub type SiteNames = Vec<(NodeKey, Vec<String>)>;

/// An inclusive range of versions of the protocol that follows the hello.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Versions {
    /// The oldest supported version.
    pub oldest: u16,
    /// The newest supported version.
    pub newest: u16,
}

impl Versions {
    /// The versions that this build supports. Portolan 0.6.0 was the first to speak version 4.
    pub const OURS: Self = Self { oldest: 4, newest: 4 };

    /// Returns the highest version that both support.
    #[must_use]
    pub fn common(self, other: Self) -> Option<u16> {
        let newest = self.newest.min(other.newest);
        (newest >= self.oldest.max(other.oldest)).then_some(newest)
    }
}

/// A site's description of itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Introduction {
    versions: Versions,
    mesh: MeshId,
    from: NodeKey,
    to: NodeKey,
    chain: Vec<Shown>,
}

/// The two frames of a hello.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Message {
    Hello(Introduction),
    Welcome {
        by: Introduction,
        version: u16,
        received: PeerReception,
    },
    /// The welcome for a fully admitted peer on the control lane.
    NamedWelcome {
        by: Introduction,
        version: u16,
        names: SiteNames,
    },
}

/// The access that a dialled peer granted to this site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerReception {
    /// Full access as a peer.
    Full,
    /// Only to renew its grant and upload its own records.
    RenewOnly,
}

/// This site's admission decision on a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HandshakeResult {
    /// Admitted as a peer under this grant.
    Full(RecordId),
    /// Admitted only to renew its grant and upload its own records.
    RenewOnly,
    /// Rejected. The reason goes to this site's log, not to the peer.
    Refused(&'static str),
}

/// The node's admission policy.
pub trait Admission: Debug + std::marker::Send + Sync + 'static {
    /// The mesh of this site.
    fn mesh(&self) -> MeshId;

    /// The records of this site's [`protocol::trust::MeshTrust::proof`], with their values.
    fn chain(&self) -> Vec<StoredRecord>;

    /// Makes the final decision on a peer whose key TLS has proven and whose chain is valid by itself: each grant is
    /// signed and issued under the previous one. Must take this site's knowledge of revocations, times and flags into
    /// account.
    ///
    /// # Errors
    /// The site could not decide; the peer is rejected.
    fn evaluate(&self, peer: NodeKey, chain: Vec<StoredRecord>) -> PortFuture<'_, HandshakeResult>;

    /// The names that a dialling peer is told, so that it finds its way back when addresses change.
    fn names(&self) -> SiteNames {
        Vec::new()
    }

    /// Reports a new link with a fully admitted peer, and the names that the peer sent.
    fn linked(&self, _link: &Link, _names: SiteNames) {}
}

/// A peer after mutual admission.
#[derive(Debug)]
pub struct AdmittedPeer {
    /// The link to the peer.
    pub link: Link,
    /// The grant it was admitted under; `None` if it may only renew.
    pub grant: Option<RecordId>,
    /// The access it granted to this site; `None` if it dialled, because a dialler does not report that.
    pub received: Option<PeerReception>,
    /// The negotiated version.
    pub version: u16,
    /// The chain it presented, which may contain grants new to this site.
    pub chain: Vec<StoredRecord>,
}

/// The reason a dial or hello failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HelloError {
    /// No address answered.
    #[error("nobody answers")]
    NotReached,
    /// The wrong node answered, or it rejected our certificate.
    #[error("the TLS handshake failed")]
    NotProven,
    /// The certificate is not that of any node.
    #[error(
        "the TLS handshake failed: the certificate is not a site's, so a proxy inspects TLS or another server has the address"
    )]
    ForeignCertificate,
    /// The peer closed the link and gave only this [`CloseCode`].
    #[error("refused by the peer: {0:?}")]
    RefusedByPeer(CloseCode),
    /// The link broke.
    #[error(transparent)]
    Broken(StreamError),
    /// The message is not a valid hello.
    #[error("malformed hello: {0}")]
    Malformed(&'static str),
    /// The sender or recipient differs from the node proven by TLS.
    #[error("the hello's sender or recipient does not match the TLS identity")]
    Misbound,
    /// The peer belongs to another mesh.
    #[error("the peer belongs to another mesh")]
    Foreign,
    /// There is no common version, or the peer did not choose the highest.
    #[error("the two sites agree on no protocol version")]
    Version,
    /// The grant chain is invalid.
    #[error(transparent)]
    Chain(BadChain),
    /// The admission policy rejected the peer.
    #[error("not admitted: {0}")]
    NotAdmitted(&'static str),
    /// It took longer than [`HELLO_TIME`].
    #[error("the hello took too long")]
    TooSlow,
    /// This site has no chain that it can present.
    #[error("this site has no usable chain of grants")]
    OwnChain,
    /// Too many dials are in progress, or the endpoint is shut down.
    #[error("this node is dialling too many peers, or is stopping")]
    Busy,
}

impl HelloError {
    /// Whether something answered, and the TLS handshake with it failed.
    #[must_use]
    pub const fn is_handshake(&self) -> bool {
        matches!(self, Self::NotProven | Self::ForeignCertificate)
    }

    /// Whether either side refused the other's versions of the protocol.
    #[must_use]
    pub const fn is_version(&self) -> bool {
        matches!(self, Self::Version | Self::RefusedByPeer(CloseCode::VERSION))
    }

    /// Whether the peer is at fault, rather than the network or this site.
    #[must_use]
    pub const fn is_wrong(&self) -> bool {
        match self {
            Self::Malformed(_)
            | Self::Misbound
            | Self::Foreign
            | Self::Version
            | Self::Chain(_)
            | Self::NotAdmitted(_) => true,
            Self::NotReached
            | Self::NotProven
            | Self::ForeignCertificate
            | Self::RefusedByPeer(_)
            | Self::Broken(_)
            | Self::TooSlow
            | Self::OwnChain
            | Self::Busy => false,
        }
    }

    /// The close code sent to the peer.
    #[must_use]
    pub const fn code(&self) -> CloseCode {
        match self {
            Self::Malformed(_) => CloseCode::MALFORMED,
            Self::Misbound => CloseCode::MISBOUND,
            Self::Foreign => CloseCode::FOREIGN,
            Self::Version => CloseCode::VERSION,
            Self::Chain(_) | Self::NotAdmitted(_) => CloseCode::NOT_ADMITTED,
            Self::TooSlow => CloseCode::TOO_SLOW,
            Self::Broken(broken) => broken.code(),
            Self::NotReached
            | Self::NotProven
            | Self::ForeignCertificate
            | Self::RefusedByPeer(_)
            | Self::OwnChain
            | Self::Busy => CloseCode::DONE,
        }
    }
}

impl From<StreamError> for HelloError {
    fn from(broken: StreamError) -> Self {
        match broken {
            StreamError::Ended(LinkEnd::Theirs(code)) => Self::RefusedByPeer(code),
            StreamError::Ended(LinkEnd::Ours(_) | LinkEnd::Lost)
            | StreamError::Reset
            | StreamError::Stalled
            | StreamError::Frame(_)
            | StreamError::Unsendable => Self::Broken(broken),
        }
    }
}

/// This site's inputs to every hello.
#[derive(Clone, Debug)]
pub(crate) struct HelloContext {
    pub(crate) me: NodeKey,
    pub(crate) versions: Versions,
    pub(crate) limits: LinkLimits,
    pub(crate) admission: Arc<dyn Admission>,
    pub(crate) guards: Guards,
}

impl HelloContext {
    /// Runs the dialler's side. Closes the link on failure.
    pub(crate) async fn greet(&self, link: Link, late: Sleep) -> Result<AdmittedPeer, HelloError> {
        self.within(&link, late, self.dialler(&link)).await.map(|part| part.met(link))
    }

    /// Runs the responder's side. Closes the link on failure.
    pub(crate) async fn receive(&self, link: Link, late: Sleep) -> Result<AdmittedPeer, HelloError> {
        self.within(&link, late, self.dialled(&link)).await.map(|part| part.met(link))
    }

    async fn within(
        &self,
        link: &Link,
        late: Sleep,
        part: impl Future<Output = Result<Part, HelloError>>,
    ) -> Result<Part, HelloError> {
        let outcome = tokio::select! {
            biased;
            outcome = part => outcome,
            () = late, if self.guards.has(Guard::HelloTime) => Err(HelloError::TooSlow),
        };
        if let Err(why) = &outcome {
            link.close(why.code());
        }
        outcome
    }

    async fn dialler(&self, link: &Link) -> Result<Part, HelloError> {
        let (send, recv) = link.open(HEAD).await?;
        say(send, &Message::Hello(self.introduction(link.peer()))).await?;
        let (by, version, received, names) = match self.read_message(recv).await? {
            Message::Welcome { by, version, received } => (by, version, received, Vec::new()),
            Message::NamedWelcome { by, version, names } => (by, version, PeerReception::Full, names),
            Message::Hello(_) => return Err(HelloError::Malformed("expected a welcome, received a hello")),
        };
        let (grant, chain, common) = self.evaluate(link, by).await?;
        if version != common && self.guards.has(Guard::Version) {
            return Err(HelloError::Version);
        }
        self.admit(link, grant, names);
        Ok(Part { grant, received: Some(received), version, chain })
    }

    async fn dialled(&self, link: &Link) -> Result<Part, HelloError> {
        let exchange = link.accept().await?;
        if exchange.head != HEAD {
            return Err(HelloError::Malformed("another exchange before the hello"));
        }
        let Message::Hello(by) = self.read_message(exchange.recv).await? else {
            return Err(HelloError::Malformed("expected a hello, received a welcome"));
        };
        let (grant, chain, version) = self.evaluate(link, by).await?;
        self.admit(link, grant, Vec::new());
        let received = if grant.is_some() { PeerReception::Full } else { PeerReception::RenewOnly };
        let by = self.introduction(link.peer());
        let welcome = if grant.is_some() && link.lane() == Lane::Control {
            Message::NamedWelcome { by, version, names: self.admission.names() }
        } else {
            Message::Welcome { by, version, received }
        };
        say(exchange.send, &welcome).await?;
        Ok(Part { grant, received: None, version, chain })
    }

    fn introduction(&self, to: NodeKey) -> Introduction {
        let chain = self.admission.chain().iter().map(Shown::of).collect();
        Introduction { versions: self.versions, mesh: self.admission.mesh(), from: self.me, to, chain }
    }

    /// Reads the peer's single frame.
    async fn read_message(&self, mut recv: Recv) -> Result<Message, HelloError> {
        recv.allow(MAX_HELLO as u64 + 64);
        let frame = recv.next_within(MAX_HELLO).await?.ok_or(HelloError::Malformed("the peer sent nothing"))?;
        if recv.next_within(1).await?.is_some() && self.guards.has(Guard::Quiet) {
            return Err(HelloError::Malformed("extra data after the hello"));
        }
        canonical::decode(&frame).map_err(|_| HelloError::Malformed("the hello can't be decoded"))
    }

    async fn evaluate(
        &self,
        link: &Link,
        by: Introduction,
    ) -> Result<(Option<RecordId>, Vec<StoredRecord>, u16), HelloError> {
        let peer = link.peer();
        if (by.from != peer || by.to != self.me || peer == self.me) && self.guards.has(Guard::Identity) {
            return Err(HelloError::Misbound);
        }
        if by.mesh != self.admission.mesh() && self.guards.has(Guard::Mesh) {
            return Err(HelloError::Foreign);
        }
        let version = match self.versions.common(by.versions) {
            Some(version) => version,
            None if self.guards.has(Guard::Version) => return Err(HelloError::Version),
            None => by.versions.newest,
        };
        if !self.guards.has(Guard::Grant) {
            return Ok((Some(RecordId::NONE), Vec::new(), version));
        }
        let chain = chain::checked(by.chain, &by.mesh, &by.from).map_err(HelloError::Chain)?;
        let verdict = self.admission.evaluate(peer, chain.clone()).await;
        match verdict.unwrap_or(HandshakeResult::Refused("this site can't check the peer's grant")) {
            HandshakeResult::Full(grant) => Ok((Some(grant), chain, version)),
            HandshakeResult::RenewOnly if !self.guards.has(Guard::Lapse) => Ok((Some(RecordId::NONE), chain, version)),
            HandshakeResult::RenewOnly if link.lane() == Lane::Control => Ok((None, chain, version)),
            HandshakeResult::RenewOnly => Err(HelloError::NotAdmitted("the peer may only renew its grant")),
            HandshakeResult::Refused(why) => Err(HelloError::NotAdmitted(why)),
        }
    }

    fn admit(&self, link: &Link, grant: Option<RecordId>, names: SiteNames) {
        if grant.is_some() {
            self.admission.linked(link, names);
        }
        link.admit(&match grant {
            Some(_) if link.lane() == Lane::Blob && link.is_dialled() => self.limits.for_downloads(),
            Some(_) => self.limits,
            None => self.limits.renewing(),
        });
    }
}

/// The result of one side of the hello.
struct Part {
    grant: Option<RecordId>,
    received: Option<PeerReception>,
    version: u16,
    chain: Vec<StoredRecord>,
}

impl Part {
    fn met(self, link: Link) -> AdmittedPeer {
        let Self { grant, received, version, chain } = self;
        AdmittedPeer { link, grant, received, version, chain }
    }
}

async fn say(mut send: Send, message: &Message) -> Result<(), HelloError> {
    let bytes = canonical::encode(message);
    if bytes.len() > MAX_HELLO {
        return Err(HelloError::OwnChain);
    }
    send.send(Bytes::from(bytes)).await?;
    Ok(send.finish().await?)
}

/// Encodes a site's hello, for tests that send it by other means.
#[cfg(test)]
pub(crate) fn spoken(host: &HelloContext, to: NodeKey) -> Vec<u8> {
    canonical::encode(&Message::Hello(host.introduction(to)))
}
