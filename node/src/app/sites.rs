//! Joining a mesh by invitation, with or without the node's existing data.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use base::backoff::Backoff;
use mesh::certificate::ExpectedPeer;
use mesh::endpoint::{Endpoint, EndpointError, PeerAddress};
use mesh::hello::{Admission, HELLO_TIME, HandshakeResult, HelloError};
use mesh::join::{self, FallbackSites, JoinRefusal, MeshJoinError};
use mesh::link::CloseCode;
use mesh::ports::PortFuture;
use protocol::identity::{NodeKey, NodeSecret};
use protocol::record::{MeshId, StoredRecord};
use site::enrolment::fingerprint;
use site::invitation::{InvitationToken, InvitationTokenError};
use site::membership::leaving::has_left;
use storage::meta::MeshMembership;

use super::*;

/// The delays of a machine that waits to join. With jitter, the longest is five minutes.
const BACKOFF: Backoff = Backoff::seconds(4, 200);

/// The timeout for sending a newcomer's close message, which is all that the inviter waits for.
const LAST_WORDS: Duration = Duration::from_millis(200);

/// The condition for repeating a request to join, unless it was refused for good.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Retry {
    /// For a node with data, whose registry must not stay down.
    Never,
    /// For a typed command: from the response that the machine needs an approval.
    ForApproval,
    /// For an empty node, which has nothing else to do.
    Always,
}

impl Retry {
    fn applies_to(self, error: &MeshStart) -> bool {
        let MeshStart::NotJoined(MeshJoinError::Refused(refusal)) = error else { return self == Self::Always };
        match refusal {
            JoinRefusal::NotInvited | JoinRefusal::Ended | JoinRefusal::TooOld(_) => false,
            JoinRefusal::Waits => self != Self::Never,
            JoinRefusal::NotNow => self == Self::Always,
        }
    }
}

/// A failure to join a mesh, or to start the mesh runtime.
#[derive(Debug, thiserror::Error)]
pub enum MeshStart {
    /// The invitation can't be read.
    #[error(transparent)]
    Token(#[from] InvitationTokenError),
    /// The configured invitation is for a peer group, and has no part for this node.
    #[error("mesh.join invites {0} sites: this node must be among the first {0} of mesh.peers")]
    NoPosition(usize),
    /// The configured invitation was refused.
    #[error(
        "the invitation is not valid: it is wrong, expired, or used by another machine. If this site has lost its data, \
         set mesh.join to the token of `portolan mesh replace SITE`"
    )]
    Spent,
    /// The secret of the peer group.
    #[error("mesh.secret_file {0} can't be used: {1}")]
    Secret(String, String),
    /// The node has data, and nobody asked to migrate it.
    #[error(
        "{0} already holds images, projects, accounts or settings: add --with-data to migrate its content, or join \
         with an empty directory (--data DIR)"
    )]
    Used(String),
    /// The node is in a mesh with other sites.
    #[error(
        "this node is in a mesh with other sites: run `portolan mesh leave` while it runs, then join. That is needed \
         also if the site was removed"
    )]
    WithOthers,
    /// The node has not left the mesh that removed it.
    #[error("this site was removed. Start it if it is stopped, run `portolan mesh leave`, then join")]
    Removed,
    /// The node joined before, and has not finished importing its data into that mesh.
    #[error(
        "this node is still migrating its data into its current mesh: finish that first (`portolan mesh migration`)"
    )]
    Migrating,
    /// The key, or the files of the mesh.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The endpoint can't be opened.
    #[error("the mesh endpoint: {0}")]
    Endpoint(#[from] EndpointError),
    /// The inviting site was not reached.
    #[error(
"the inviting site was not reached: {0}. {advice}", advice = join_advice(.0)
    )]
    NotMet(#[from] HelloError),
    /// The inviting site did not admit this node.
    #[error(transparent)]
    NotJoined(#[from] MeshJoinError),
    /// The store.
    #[error("the records of this node can't be read: {0}")]
    Records(#[from] io::Error),
}

/// Admission that rejects every peer: a newcomer has none yet.
#[derive(Debug)]
pub(super) struct Shut(pub(super) MeshId);

impl Admission for Shut {
    fn mesh(&self) -> MeshId {
        self.0
    }

    fn chain(&self) -> Vec<StoredRecord> {
        Vec::new()
    }

    fn evaluate(&self, _: NodeKey, _: Vec<StoredRecord>) -> PortFuture<'_, HandshakeResult> {
        Box::pin(async { Ok(HandshakeResult::Refused("a joining node accepts no peers")) })
    }
}

/// Accepts an invitation while no node runs, and returns the site's name. `with_data`: the node's data is imported.
/// `tell` receives instructions for the user meanwhile.
pub fn join_mesh(
    config: &Config,
    env: &Environment,
    token: &str,
    with_data: bool,
    tell: &mut dyn FnMut(&str),
) -> Result<String, ServeError> {
    let runtime = runtime()?;
    let joined = runtime.block_on(async {
        if knows_something(config, env)? {
            take_up_with_data(config, env, token, with_data, Retry::ForApproval, tell).await
        } else {
            take_up(config, env, token, tell).await
        }
    });
    runtime.shutdown_timeout(Duration::from_secs(1));
    joined
}

/// Whether the data directory has metadata.
pub(super) fn knows_something(config: &Config, env: &Environment) -> Result<bool, ServeError> {
    let data = &config.storage.data;
    let len = env.fs.file_len(&data.join(METADATA));
    Ok(len.map_err(|error| ServeError::Data(data.display().to_string(), error))?.is_some())
}

/// See [`join_mesh`].
pub(super) async fn take_up(
    config: &Config,
    env: &Environment,
    token: &str,
    tell: &mut dyn FnMut(&str),
) -> Result<String, ServeError> {
    take_up_empty(config, env, token, Retry::ForApproval, tell).await
}

/// Accepts an invitation for a node without data.
pub(super) async fn take_up_empty(
    config: &Config,
    env: &Environment,
    token: &str,
    retry: Retry,
    tell: &mut dyn FnMut(&str),
) -> Result<String, ServeError> {
    let data = &config.storage.data;
    data_directory::make(&*env.fs, data)?;
    let _lock = opened_storage::lock(&*env.fs, data)?;
    let token: InvitationToken = token.parse().map_err(MeshStart::from)?;
    if knows_something(config, env)? {
        return Err(MeshStart::Used(data.display().to_string()).into());
    }
    let secret = identity::newcomer(config.storage.key.as_deref(), &*env.fs, data, &env.entropy)?;
    let (membership, others) = admitted(&secret, &token, config, env, retry, tell).await?;
    identity::join(&*env.fs, data, &env.entropy, &membership, &seeds::text(&token, &others))?;
    Ok(membership.site().unwrap_or_default())
}

/// Accepts an invitation for a node with existing data. Its identity and metadata move aside, to be imported into the
/// mesh when it runs. It keeps its key, unless that mesh has revoked it. Nothing has changed when this fails.
pub(super) async fn take_up_with_data(
    config: &Config,
    env: &Environment,
    token: &str,
    with_data: bool,
    retry: Retry,
    tell: &mut dyn FnMut(&str),
) -> Result<String, ServeError> {
    let token: InvitationToken = token.parse().map_err(MeshStart::from)?;
    let data = &config.storage.data;
    // Held until the join commits, so that no node starts meanwhile.
    let scope = TaskScope::new();
    let mut opened = OpenedStorage::open(config, env, &scope)?;
    let joined = async {
        let model = Model::open(Arc::clone(&opened.store), scope.clone())?;
        check_may_join(config, env, opened.store.meta(), &model, with_data)?;
        // Earlier events are logged under the node's old identity.
        opened.audit.drain(opened.store.meta()).await?;
        let membership = decide_join(config, env, &opened.secret, &token, retry, tell).await?;
        let marked = pre_join::mark_unused(config, env, || !with_data);
        base::workers::report("this node's unused data will be migrated", marked);
        Ok(membership.site().unwrap_or_default())
    };
    let joined: Result<String, ServeError> = joined.await;
    scope.stop(WORKERS_END).await;
    opened.engines.stop(WORKERS_END).await;
    drop(opened);
    let site = joined?;
    // The next start would also do the rest, but this way the user sees a failure now.
    let _lock = opened_storage::lock(&*env.fs, data)?;
    pre_join::complete(config, env)?;
    Ok(site)
}

/// Gets a node with metadata admitted, and stores its new identity for the next start.
pub(super) async fn decide_join(
    config: &Config,
    env: &Environment,
    secret: &NodeSecret,
    token: &InvitationToken,
    retry: Retry,
    tell: &mut dyn FnMut(&str),
) -> Result<MeshMembership, ServeError> {
    let (data, mut another_key) = (&config.storage.data, false);
    let (membership, others) = match admitted(secret, token, config, env, retry, tell).await {
        // It returns to a mesh that it left, where its key is permanently revoked.
        Err(MeshStart::NotJoined(MeshJoinError::Refused(JoinRefusal::Ended))) if config.storage.key.is_none() => {
            another_key = true;
            admitted(&identity::another_key(&*env.fs, data, &env.entropy)?, token, config, env, retry, tell).await?
        }
        outcome => outcome?,
    };
    identity::decide(&*env.fs, data, &env.entropy, &membership, &seeds::text(token, &others), another_key)?;
    Ok(membership)
}

/// The one check before a node with metadata joins, whether by `join`, by `mesh join` or by `mesh.join`.
pub(super) fn check_may_join(
    config: &Config,
    env: &Environment,
    meta: &MetaStore,
    model: &Model,
    with_data: bool,
) -> Result<(), ServeError> {
    let data = &config.storage.data;
    let refusal = if is_with_others(meta)? && site::was_removed(meta) {
        MeshStart::Removed
    } else if is_with_others(meta)? {
        MeshStart::WithOthers
    } else if pre_join::is_there(&*env.fs, data).map_err(|error| ServeError::Data(data.display().to_string(), error))? {
        MeshStart::Migrating
    } else if !with_data && !is_unused(meta, model) {
        MeshStart::Used(data.display().to_string())
    } else {
        return Ok(());
    };
    Err(refusal.into())
}

/// Whether a node has only what its first start has created.
pub(super) fn is_unused(meta: &MetaStore, model: &Model) -> bool {
    let has_defaults = model.read(|snapshot| {
        snapshot.projects().all(|project| project.name.as_str() == "library")
            && snapshot.users().count() <= 1
            && snapshot.robots().count() + snapshot.groups().count() == 0
            && !snapshot.has_settings()
    });
    has_defaults && meta.counts().is_ok_and(|it| it.repositories + it.manifests + it.blobs == 0)
}

/// Whether the node belongs to a mesh in which others have grants, too.
fn is_with_others(meta: &MetaStore) -> Result<bool, ServeError> {
    let me = meta.author();
    let trust = meta.trust();
    let is_in = |node: &NodeKey| trust.sound_grants(node).next().is_some();
    let is_alone = !is_in(&me) || !trust.nodes().any(|node| node != me && is_in(&node));
    Ok(!is_alone && !has_left(meta)?)
}

/// Requests admission, and trusts the response only as far as the token's root proves it.
async fn admitted(
    secret: &NodeSecret,
    token: &InvitationToken,
    config: &Config,
    env: &Environment,
    mut retry: Retry,
    tell: &mut dyn FnMut(&str),
) -> Result<(MeshMembership, FallbackSites), MeshStart> {
    let (marker, mut marked) = (config.storage.data.join(cli::WAITING), None);
    let mut failures = 0_u32;
    // The inviting site judges the token's expiry: the clock of a new machine may be wrong.
    let outcome = loop {
        let error = match ask(secret, token, config, env, tell).await {
            Err(error) if retry.applies_to(&error) => error,
            outcome => break outcome,
        };
        (retry, failures) = (Retry::Always, failures.saturating_add(1));
        let delay = BACKOFF.jittered(failures, secret.key().0[1]);
        if !matches!(error, MeshStart::NotJoined(MeshJoinError::Refused(JoinRefusal::Waits))) {
            tell(&format!("{error}. The next attempt is in {} s", delay.as_secs()));
        } else if marked.is_none() {
            let fingerprint = fingerprint(&secret.key());
            // For `status` and `doctor`. Joining works without it.
            let written = write_address(&*env.fs, &marker, Some(&fingerprint));
            marked = Some(written.ok().and_then(|()| env.fs.lock(&marker).ok()));
            tell(&format!(
                "this machine is {fingerprint}: it waits for `portolan mesh approve {fingerprint}` at the inviting site"
            ));
        }
        env.clock.sleep(delay).await;
    };
    if marked.is_some() {
        let _ = env.fs.remove_file(&marker);
    }
    let (chain, others) = outcome?;
    let membership = MeshMembership::by(token.root, chain);
    Ok((membership.ok_or(MeshStart::NotJoined(MeshJoinError::Malformed("no grant")))?, others))
}

/// Makes one attempt. It has its own endpoint, because the addresses may have changed their family since the last.
async fn ask(
    secret: &NodeSecret,
    token: &InvitationToken,
    config: &Config,
    env: &Environment,
    tell: &mut dyn FnMut(&str),
) -> Result<(Vec<StoredRecord>, FallbackSites), MeshStart> {
    let addresses = current_addresses(token, env).await;
    let any: IpAddr = if addresses.iter().all(|address| socket(address).is_ipv6()) {
        Ipv6Addr::UNSPECIFIED.into()
    } else {
        Ipv4Addr::UNSPECIFIED.into()
    };
    let at = mesh::endpoint::EndpointConfig::new(SocketAddr::new(any, 0));
    let admission = Arc::new(Shut(MeshId::of(&token.root)));
    let endpoint = Endpoint::open(at, secret, admission, Arc::clone(&env.clock), &*env.entropy)?;
    let tunnels = tunnels::ProxyTunnels::install(&endpoint, config, &env.clock);
    let machine = machine_name(config, env).inspect_err(|cause| tell(cause)).unwrap_or_default();
    let outcome = ask_once(&endpoint, secret.key(), machine.as_deref(), token, &addresses, env).await;
    if let (Err(MeshStart::NotMet(_)), Some(failure)) = (&outcome, tunnels.and_then(|tunnels| tunnels.last_failure())) {
        tell(&failure);
    }
    // Nobody reuses its port, so there is no need to wait for the last packet; only the close message has to be sent.
    env.clock.within(LAST_WORDS, endpoint.shut()).await;
    outcome
}

/// The name by which this machine may be approved in advance. Without one, it waits for approval by its fingerprint.
fn machine_name(config: &Config, env: &Environment) -> Result<Option<String>, String> {
    let Some(path) = &config.mesh.machine_file else {
        return Ok(Some(env.process.host_name()).filter(|name| join::is_machine_name(name)));
    };
    let unusable = |cause: String| format!("mesh.machine_file {} can't be used: {cause}", path.display());
    let mut bytes = vec![0; join::MAX_ASK];
    let read = env.fs.open(path, Access::Read).and_then(|file| file.read_full_at(&mut bytes, 0));
    bytes.truncate(read.map_err(|error| unusable(error.to_string()))?);
    // A device tree ends its serial number with a zero.
    let name = config::text::decode_lossy(&bytes).trim_end_matches('\0').trim().to_owned();
    if !join::is_machine_name(&name) {
        return Err(unusable(format!("it must hold 1 to {} printable ASCII characters", join::MAX_MACHINE_NAME)));
    }
    Ok(Some(name))
}

/// The addresses of the token, in turn with those to which its names have moved: only the first few are dialled.
async fn current_addresses(token: &InvitationToken, env: &Environment) -> Vec<PeerAddress> {
    let resolved = site::membership::names::resolve_names(&RealNetwork, &*env.clock, &token.names).await;
    let mut all = token.addresses.clone();
    for (number, address) in resolved.into_iter().filter(|at| !token.addresses.contains(at)).enumerate() {
        all.insert(all.len().min(2 * number), address);
    }
    all
}

fn join_advice(error: &HelloError) -> &'static str {
    if *error == HelloError::ForeignCertificate {
        "Check the site's address, and exempt it from TLS inspection"
    } else {
        "Check the UDP or TCP route to it, and that the invitation has not expired"
    }
}

async fn ask_once(
    endpoint: &Endpoint,
    me: NodeKey,
    machine: Option<&str>,
    token: &InvitationToken,
    addresses: &[PeerAddress],
    env: &Environment,
) -> Result<(Vec<StoredRecord>, FallbackSites), MeshStart> {
    let until = env.clock.monotonic() + HELLO_TIME;
    let link = loop {
        match endpoint.dial_to_join(ExpectedPeer::Node(token.inviter), addresses).await {
            // A site takes few strangers from one address at a time, and refuses the others at once. The key spreads them.
            Err(HelloError::NotReached) if env.clock.monotonic() < until => {
                env.clock.sleep(Duration::from_millis(500 + 4 * u64::from(me.0[0]))).await;
            }
            outcome => break outcome?,
        }
    };
    let late = env.clock.sleep(mesh::endpoint::JOIN_TIME);
    let outcome = tokio::select! {
        outcome = join::ask(&link, token.secret, token.root, me, machine) => outcome,
        () = late => Err(MeshJoinError::Malformed("the request timed out")),
    };
    link.close(CloseCode::DONE);
    Ok(outcome?)
}

const fn socket(address: &PeerAddress) -> SocketAddr {
    match address {
        PeerAddress::Quic(address) | PeerAddress::Tcp(address) => *address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_node_waits_through_everything_but_a_final_refusal() {
        let refused = |refusal| MeshStart::NotJoined(MeshJoinError::Refused(refusal));
        for (error, expected) in [
            (refused(JoinRefusal::Waits), [false, true, true]),
            (refused(JoinRefusal::NotNow), [false, false, true]),
            (HelloError::NotReached.into(), [false, false, true]),
            (MeshJoinError::Malformed("the request timed out").into(), [false, false, true]),
            (refused(JoinRefusal::NotInvited), [false; 3]),
            (refused(JoinRefusal::Ended), [false; 3]),
        ] {
            let retries = [Retry::Never, Retry::ForApproval, Retry::Always].map(|retry| retry.applies_to(&error));
            assert_eq!(retries, expected, "{error}");
        }
    }
}
