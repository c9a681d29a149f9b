//! The start of a node in a site with several: its listener for the others, its address, and its first copy of the metadata.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use base::config::DatabaseUrl;
use cluster::{Cluster, OpenCluster};
use server::nodes::NodeTls;
use tokio::net::{UdpSocket, lookup_host};

use super::*;

/// The pause between two questions to a bucket that does not answer.
const ASK_AGAIN: Duration = Duration::from_secs(2);

/// The timeout for resolving a name.
const LOOKUP: Duration = Duration::from_secs(3);

/// A node that has the site's metadata, or the right to create it.
pub(super) struct PreparedNode {
    pub(super) cluster: Cluster,
    pub(super) tls: NodeTls,
    /// The address at which the node reaches its own listener for nodes.
    pub(super) own_address: SocketAddr,
}

/// Binds `cluster.listen`, and fills an empty data directory. Only that waits for the database and the bucket.
pub(super) async fn prepare(
    config: &Config,
    database: &DatabaseUrl,
    env: &Environment,
    server: &mut Server,
) -> Result<PreparedNode, ServeError> {
    data_directory::make(&*env.fs, &config.storage.data)?;
    let (_lock, files) = (opened_storage::lock(&*env.fs, &config.storage.data)?, identity_files(config, env));
    let secret = identity::site_key(config.storage.key.as_deref(), &files)?;
    let tls = NodeTls::new(&secret, &*env.entropy).map_err(|error| ServeError::Process(io::Error::other(error)))?;
    let mut own_address = server.bind_nodes(&config.cluster.listen, tls.clone(), &config.limits).await?;
    let address = match config.cluster.advertised(own_address.port()) {
        Some(address) => address,
        None => routed_address(own_address, database).await.ok_or(ServeError::NoAddress)?.to_string(),
    };
    if own_address.ip().is_unspecified() {
        own_address.set_ip(if own_address.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() });
    }
    let may_found = !sites::knows_something(config, env)? && !has_snapshots(config, env, &secret).await?;
    let (database, clock) = (database.reveal().into(), Arc::clone(&env.clock));
    let cluster = Cluster::new(OpenCluster { database, name: host_name(), address, secret, files, clock })?;
    cluster.prepare(may_found).await?;
    Ok(PreparedNode { cluster, tls, own_address })
}

/// Whether the bucket shows that the site with this key exists already.
async fn has_snapshots(config: &Config, env: &Environment, secret: &NodeSecret) -> Result<bool, ServeError> {
    let scope = TaskScope::new();
    let Some(bucket) = opened_storage::open_bucket(config, env, &scope)? else { return Ok(false) };
    let snapshots = opened_storage::bucket_snapshots(bucket, secret, identity_files(config, env), &scope);
    loop {
        match snapshots.exists().await {
            Ok(exists) => return Ok(exists),
            Err(error) => tracing::warn!(%error, "this node is empty, and waits for its bucket"),
        }
        env.clock.sleep(ASK_AGAIN).await;
    }
}

/// Replaces a wildcard by this machine's address on its route to the database. If that is the loopback or unknown, the
/// default route counts, and then the machine's name.
async fn routed_address(bound: SocketAddr, database: &DatabaseUrl) -> Option<SocketAddr> {
    if !bound.ip().is_unspecified() {
        return Some(bound);
    }
    // The first two are reserved for documentation, so they take the default route.
    let others = ["203.0.113.1:9".to_owned(), "[2001:db8::1]:9".to_owned(), format!("{}:9", host_name())];
    let mut found = None;
    for target in database.servers().chain(others) {
        found = source_for(bound.ip(), &target).await.or(found);
        if found.is_some_and(|address| !address.is_loopback()) {
            break;
        }
    }
    Some(SocketAddr::new(found?, bound.port()))
}

/// Asks the routing table for the source address of packets to `target`. None is sent.
async fn source_for(wildcard: IpAddr, target: &str) -> Option<IpAddr> {
    let targets: Vec<_> = tokio::time::timeout(LOOKUP, lookup_host(target)).await.ok()?.ok()?.collect();
    let socket = UdpSocket::bind((wildcard, 0)).await.ok()?;
    socket.connect(&targets[..]).await.ok()?;
    Some(socket.local_addr().ok()?.ip().to_canonical())
}
