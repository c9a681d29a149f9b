//! The first start of a node whose peer group has a mesh of its own (`mesh.secret_file`).
//!
//! An empty node asks each peer to admit it, and meanwhile answers their requests with "wait". The first of the group founds
//! the mesh only when all others have given that answer. So a lost volume never leads to a second mesh.

use std::net::SocketAddr;

use mesh::certificate::ExpectedPeer;
use mesh::endpoint::{Arrival, Endpoint, EndpointConfig, JOIN_TIME};
use mesh::join::{self, JoinRefusal, MeshJoinError};
use mesh::link::CloseCode;
use protocol::identity::NodeKey;
use protocol::record::{Incarnation, StoredRecord};
use site::invitation::InvitationToken;
use site::membership::founders::Founders;
use storage::meta::MeshMembership;

use super::*;

/// The fewest and the most bytes of a secret. The public root key follows from it, so a short one could be guessed.
const SECRET_BYTES: (usize, usize) = (32, 4096);

/// The pause between two rounds of requests.
const AGAIN: Duration = Duration::from_millis(500);

/// The time that a peer has to accept a connection, or to send its request.
const PEER_TIME: Duration = Duration::from_secs(3);

/// The grants of this node, and the text of its seeds.
type Admitted = (Vec<StoredRecord>, String);

/// Reads the secret, without surrounding white space.
pub(super) fn read_secret(fs: &dyn FileSystem, path: &Path) -> Result<Vec<u8>, MeshStart> {
    let (fewest, most) = SECRET_BYTES;
    let unusable = |cause: String| MeshStart::Secret(path.display().to_string(), cause);
    let mut bytes = vec![0; most + 1];
    let read = fs.open(path, Access::Read).and_then(|file| file.read_full_at(&mut bytes, 0));
    bytes.truncate(read.map_err(|error| unusable(error.to_string()))?);
    if bytes.len() > most || bytes.trim_ascii().len() < fewest {
        return Err(unusable(format!("it must hold {fewest} to {most} random characters")));
    }
    Ok(bytes.trim_ascii().to_vec())
}

/// Makes an empty node a site of its group's mesh.
pub(super) async fn enter(config: &Config, env: &Environment, founders: &Founders) -> Result<(), ServeError> {
    let (fs, data, root) = (&*env.fs, &config.storage.data, founders.root.key());
    data_directory::make(fs, data)?;
    let _lock = opened_storage::lock(fs, data)?;
    let secret = identity::newcomer(config.storage.key.as_deref(), fs, data, &env.entropy)?;
    let listen = config.mesh.listen.as_deref().unwrap_or_default().parse::<SocketAddr>();
    let listen = listen.map_err(|error| ServeError::Process(io::Error::other(error)))?;
    let at = EndpointConfig { listen_tcp: Some(listen), newcomers: true, ..EndpointConfig::new(listen) };
    let admission = Arc::new(sites::Shut(MeshId::of(&root)));
    let endpoint = Endpoint::open(at, &secret, admission, Arc::clone(&env.clock), &*env.entropy);
    let node = EmptyNode { endpoint: endpoint.map_err(MeshStart::from)?, me: secret.key(), founders, env };
    let (chain, seeds) = tokio::select! {
        admitted = Box::pin(node.until_admitted()) => admitted?,
        () = Box::pin(node.answer_peers()) => return Err(ServeError::Aborted),
    };
    let membership = MeshMembership::by(root, chain);
    let membership = membership.ok_or(MeshStart::NotJoined(MeshJoinError::Malformed("no grant")))?;
    identity::join(fs, data, &env.entropy, &membership, &seeds)?;
    node.endpoint.shut().await;
    Ok(())
}

struct EmptyNode<'a> {
    endpoint: Endpoint,
    me: NodeKey,
    founders: &'a Founders,
    env: &'a Environment,
}

impl EmptyNode<'_> {
    async fn until_admitted(&self) -> Result<Admitted, IdentityError> {
        let (group, mut logged) = (&self.founders.group, Vec::new());
        loop {
            let (mut unknown, mut met) = (Vec::new(), vec![self.me]);
            for peer in &group.others {
                match self.ask(peer, &mut met).await {
                    Ok(Some(admitted)) => {
                        tracing::info!(peer, "a peer has admitted this node to its mesh");
                        return Ok(admitted);
                    }
                    Ok(None) => {}
                    Err(cause) => unknown.push(format!("{peer}: {cause}")),
                }
            }
            if unknown.is_empty() && group.position == 0 {
                tracing::info!("all peers are empty: this node founds the mesh");
                return self.found();
            }
            if !unknown.is_empty() && unknown != logged {
                let peers = unknown.join("; ");
                tracing::warn!(peers, "this node is empty, and waits for peers that may have the mesh");
                logged = unknown;
            }
            self.env.clock.sleep(AGAIN).await;
        }
    }

    fn found(&self) -> Result<Admitted, IdentityError> {
        let (mut life, now) = ([0; 8], self.env.clock.now());
        self.env.entropy.fill(&mut life);
        let (grant, life) = (self.founders.grant(0, self.me, now), Incarnation(u64::from_le_bytes(life)));
        Ok((vec![grant.by_root(&self.founders.root, life, now, Vec::new())?], String::new()))
    }

    /// Asks a peer for admission. `None`: it is empty too. `met` collects the nodes of this round, because a stale name
    /// may lead to one of them.
    async fn ask(&self, peer: &str, met: &mut Vec<NodeKey>) -> Result<Option<Admitted>, String> {
        let (clock, root) = (&self.env.clock, self.founders.root.key());
        let addresses = site::membership::names::resolve(&RealNetwork, &**clock, peer).await;
        if addresses.is_empty() {
            return Err("the name has no address".into());
        }
        // The root's signature on the grant proves the peer.
        let link = clock.within(PEER_TIME, self.endpoint.dial_to_join(ExpectedPeer::Anyone, &addresses)).await;
        let link = link.ok_or("nobody answers")?.map_err(|why| why.to_string())?;
        let inviter = link.peer();
        if met.contains(&inviter) {
            link.close(CloseCode::DONE);
            return Err("the name leads to another node of the group".into());
        }
        met.push(inviter);
        let secret = self.founders.proof(self.founders.group.position, self.me, inviter);
        let answer = clock.within(JOIN_TIME, join::ask(&link, secret, root, self.me, None)).await;
        let answer = answer.unwrap_or(Err(MeshJoinError::Malformed("the request timed out")));
        link.close(CloseCode::DONE);
        match answer {
            Ok((chain, others)) => {
                let token =
                    InvitationToken { root, inviter, addresses, names: Vec::new(), secret, expires: clock.now() };
                Ok(Some((chain, seeds::text(&token, &others))))
            }
            Err(MeshJoinError::Refused(JoinRefusal::Waits)) => Ok(None),
            Err(MeshJoinError::Refused(JoinRefusal::NotInvited)) => {
                Err("it has another secret, or a mesh that was founded without this one".into())
            }
            Err(error) => Err(error.to_string()),
        }
    }

    /// Tells each peer that this node is empty.
    async fn answer_peers(&self) {
        while let Some(arrival) = self.endpoint.accept().await {
            let Arrival::Newcomer(link) = arrival else { continue };
            let answer = async {
                let (shown, reply) = join::hear(&link).await.ok()?;
                let is_peer = self.founders.proven(&shown, link.peer(), self.me).is_some();
                reply.refuse(if is_peer { JoinRefusal::Waits } else { JoinRefusal::NotInvited }).await.ok()?;
                // The peer ends the link when it has read the answer.
                Some(link.closed().await)
            };
            self.env.clock.within(PEER_TIME, answer).await;
            link.close(CloseCode::DONE);
        }
    }
}
