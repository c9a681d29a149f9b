//! The hello: the first exchange of a link, by which two sites find out whether they may speak.
//!
//! Who dialled says which versions it speaks, of which mesh and node it is, whom it means, and its chain of grants. Who
//! was dialled judges that, and answers with the same of itself and the version; or closes with a [`CloseCode`] and
//! says nothing else. Then the dialler judges the answer. Until its own judgement each reads nothing more than this one
//! exchange. `protocol` decodes and [`Door`] judges; there is no state between two hellos.

mod chain;
#[cfg(test)]
mod hostile;

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use protocol::canonical;
use protocol::identity::NodeKey;
use protocol::record::{MeshId, RecordId, StoredRecord};
use protocol::seam::Sleep;
use serde::{Deserialize, Serialize};

use crate::guard::{Guard, Guards};
use crate::link::{CloseCode, Lane, Link, LinkEnd, LinkLimits, Recv, Send, StreamError};
use crate::ports::PortFuture;
use chain::Shown;
pub use chain::{BadChain, MAX_CHAIN};

/// The head of the first stream.
pub const HEAD: &[u8] = b"hello";

/// Most bytes of a hello. A chain that is longer can't be shown.
pub const MAX_HELLO: usize = 64 * 1024;

/// How long it may take until a peer is let in, from its first datagram on.
pub const HELLO_TIME: Duration = Duration::from_secs(10);

/// Versions of what is spoken on a link after the hello: all from one to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Versions {
    /// The first.
    pub oldest: u16,
    /// The last.
    pub newest: u16,
}

impl Versions {
    /// What this build speaks.
    pub const OURS: Self = Self { oldest: 1, newest: 2 };

    /// The greatest that both speak.
    #[must_use]
    pub fn common(self, other: Self) -> Option<u16> {
        let newest = self.newest.min(other.newest);
        (newest >= self.oldest.max(other.oldest)).then_some(newest)
    }
}

/// What a site says of itself.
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
    Welcome { by: Introduction, version: u16, received: PeerReception },
}

/// As what a site was received by the one it dialled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerReception {
    /// As a peer.
    Full,
    /// To get a new grant and to hand over what it wrote.
    RenewOnly,
}

/// As what this site receives a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HelloVerdict {
    /// As a peer, under this grant.
    Full(RecordId),
    /// To get a new grant and to hand over what it wrote.
    RenewOnly,
    /// Not at all. Why is for the log of this site; the peer is not told.
    Refused(&'static str),
}

/// The port of the node that says who may come in.
pub trait Door: Debug + std::marker::Send + Sync + 'static {
    /// The mesh this site is of.
    fn mesh(&self) -> MeshId;

    /// The grants of this site with their values, the root's first, its own last; at most [`MAX_CHAIN`].
    fn chain(&self) -> Vec<StoredRecord>;

    /// The last word on a peer whose key TLS has proven and whose chain holds in itself: each grant is signed and issued
    /// under the one before it. What this site knows of revocations, times and flags is to be weighed in.
    ///
    /// # Errors
    /// The site could not find out; the peer is refused.
    fn judge(&self, peer: NodeKey, chain: Vec<StoredRecord>) -> PortFuture<'_, HelloVerdict>;
}

/// A peer that was let in, and let us in.
#[derive(Debug)]
pub struct AdmittedPeer {
    /// The way to it.
    pub link: Link,
    /// The grant it is received under; `None`: to renew only.
    pub grant: Option<RecordId>,
    /// As what it received this site; `None` where it dialled, and does not say.
    pub received: Option<PeerReception>,
    /// The version to speak.
    pub version: u16,
    /// The chain it showed. It may be news.
    pub chain: Vec<StoredRecord>,
}

/// Why two sites did not meet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HelloError {
    /// Nobody answers at any of the addresses.
    #[error("nobody answers")]
    NotReached,
    /// Who answers is not whom we wanted, or does not believe our certificate.
    #[error("the TLS handshake failed")]
    NotProven,
    /// The peer closed: [`CloseCode`] is all it says.
    #[error("refused by the peer: {0:?}")]
    RefusedByPeer(CloseCode),
    /// The link broke.
    #[error(transparent)]
    Broken(StreamError),
    /// What was said is no hello.
    #[error("malformed hello: {0}")]
    Malformed(&'static str),
    /// Said by, or meant for, another node than TLS has proven.
    #[error("the hello's sender or recipient does not match the TLS identity")]
    Misbound,
    /// Of another mesh.
    #[error("the peer belongs to another mesh")]
    Foreign,
    /// No version in common, or not the greatest.
    #[error("no common protocol version, or the highest one was not chosen")]
    Version,
    /// The chain of grants does not hold.
    #[error(transparent)]
    Chain(BadChain),
    /// The door says no.
    #[error("not admitted: {0}")]
    NotAdmitted(&'static str),
    /// It took longer than [`HELLO_TIME`].
    #[error("the hello took too long")]
    TooSlow,
    /// This site has no chain that can be shown.
    #[error("this site has no usable chain of grants")]
    OwnChain,
    /// Too many are dialled already, or the endpoint is shut.
    #[error("this node is dialling too many peers, or is stopping")]
    Busy,
}

impl HelloError {
    /// Whether that is a peer's doing, and not that of the way or of this site.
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
            | Self::RefusedByPeer(_)
            | Self::Broken(_)
            | Self::TooSlow
            | Self::OwnChain
            | Self::Busy => false,
        }
    }

    /// What the peer is told.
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
            Self::NotReached | Self::NotProven | Self::RefusedByPeer(_) | Self::OwnChain | Self::Busy => {
                CloseCode::DONE
            }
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

/// What a site brings to every hello.
#[derive(Clone, Debug)]
pub(crate) struct HelloContext {
    pub(crate) me: NodeKey,
    pub(crate) versions: Versions,
    pub(crate) limits: LinkLimits,
    pub(crate) door: Arc<dyn Door>,
    pub(crate) guards: Guards,
}

impl HelloContext {
    /// The dialler's part. The link is closed when it fails.
    pub(crate) async fn greet(&self, link: Link, late: Sleep) -> Result<AdmittedPeer, HelloError> {
        self.within(&link, late, self.dialler(&link)).await.map(|part| part.met(link))
    }

    /// The part of the one that was dialled. The link is closed when it fails.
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
        let Message::Welcome { by, version, received } = self.hear(recv).await? else {
            return Err(HelloError::Malformed("expected a welcome, received a hello"));
        };
        let (grant, chain, common) = self.judge(link, by).await?;
        if version != common && self.guards.has(Guard::Version) {
            return Err(HelloError::Version);
        }
        self.admit(link, grant, version);
        Ok(Part { grant, received: Some(received), version, chain })
    }

    async fn dialled(&self, link: &Link) -> Result<Part, HelloError> {
        let exchange = link.accept().await?;
        if exchange.head != HEAD {
            return Err(HelloError::Malformed("another exchange before the hello"));
        }
        let Message::Hello(by) = self.hear(exchange.recv).await? else {
            return Err(HelloError::Malformed("expected a hello, received a welcome"));
        };
        let (grant, chain, version) = self.judge(link, by).await?;
        self.admit(link, grant, version);
        let received = if grant.is_some() { PeerReception::Full } else { PeerReception::RenewOnly };
        let welcome = Message::Welcome { by: self.introduction(link.peer()), version, received };
        say(exchange.send, &welcome).await?;
        Ok(Part { grant, received: None, version, chain })
    }

    fn introduction(&self, to: NodeKey) -> Introduction {
        let chain = self.door.chain().iter().map(Shown::of).collect();
        Introduction { versions: self.versions, mesh: self.door.mesh(), from: self.me, to, chain }
    }

    /// The one frame of the peer.
    async fn hear(&self, mut recv: Recv) -> Result<Message, HelloError> {
        recv.allow(MAX_HELLO as u64 + 64);
        let frame = recv.next_within(MAX_HELLO).await?.ok_or(HelloError::Malformed("the peer sent nothing"))?;
        if recv.next_within(1).await?.is_some() && self.guards.has(Guard::Quiet) {
            return Err(HelloError::Malformed("extra data after the hello"));
        }
        canonical::decode(&frame).map_err(|_| HelloError::Malformed("the hello can't be decoded"))
    }

    async fn judge(
        &self,
        link: &Link,
        by: Introduction,
    ) -> Result<(Option<RecordId>, Vec<StoredRecord>, u16), HelloError> {
        let peer = link.peer();
        if (by.from != peer || by.to != self.me || peer == self.me) && self.guards.has(Guard::Identity) {
            return Err(HelloError::Misbound);
        }
        if by.mesh != self.door.mesh() && self.guards.has(Guard::Mesh) {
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
        let verdict = self.door.judge(peer, chain.clone()).await;
        match verdict.unwrap_or(HelloVerdict::Refused("this site can't check the peer's grant")) {
            HelloVerdict::Full(grant) => Ok((Some(grant), chain, version)),
            HelloVerdict::RenewOnly if !self.guards.has(Guard::Lapse) => Ok((Some(RecordId::NONE), chain, version)),
            HelloVerdict::RenewOnly if link.lane() == Lane::Control => Ok((None, chain, version)),
            HelloVerdict::RenewOnly => Err(HelloError::NotAdmitted("the peer may only renew its grant")),
            HelloVerdict::Refused(why) => Err(HelloError::NotAdmitted(why)),
        }
    }

    fn admit(&self, link: &Link, grant: Option<RecordId>, version: u16) {
        link.set_version(version);
        link.admit(&match grant {
            Some(_) if link.lane() == Lane::Blob && link.is_dialled() => self.limits.for_downloads(),
            Some(_) => self.limits,
            None => self.limits.renewing(),
        });
    }
}

/// What came of one side's part.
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

/// What a host says first, for tests that say it by other means.
#[cfg(test)]
pub(crate) fn spoken(host: &HelloContext, to: NodeKey) -> Vec<u8> {
    canonical::encode(&Message::Hello(host.introduction(to)))
}
