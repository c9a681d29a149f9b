//! This node's mesh runtime, from the first start of its endpoint to its shutdown.
//!
//! Owns the endpoint and the member. While another program has the port, the node still serves its clients and retries,
//! so that a site does not lose its registry.

use std::net::SocketAddr;
use std::sync::OnceLock;

use base::config::{DiscoveryMode, USUAL_MESH_LISTEN};
use mesh::beacon::Beacon;
use mesh::endpoint::{Endpoint, EndpointError, PeerAddress};
use mesh::exchange::BlobServer;
use mesh::member::{MemberParts, MeshMember};
use mesh::ports::RecordStore as _;
use protocol::presence;
use server::PeerAcceptor;
use site::admission::SiteAdmission;
use site::blobs::SiteBlobs;
use site::membership::leaving::has_left;
use site::services::SiteServices;

use super::sites::MeshStart;
use super::*;

/// The retry interval for a port that is in use.
const TRY_AGAIN: Duration = Duration::from_secs(2);

/// The dependencies of the mesh runtime.
#[derive(Clone)]
pub(super) struct MeshRuntimeConfig {
    pub(super) config: Arc<Config>,
    pub(super) env: Environment,
    pub(super) site: Arc<Site>,
    pub(super) secret: NodeSecret,
    pub(super) admin: Arc<admin::Admin>,
    pub(super) store: Arc<Store>,
    pub(super) model: Arc<Model>,
    /// The scope of the work done for peers.
    pub(super) scope: TaskScope,
}

/// The mesh runtime, running or waiting for its port.
pub(super) struct MeshRuntime {
    taken: Arc<OnceLock<Running>>,
    tries: TaskScope,
}

struct Running {
    endpoint: Arc<Endpoint>,
    member: Arc<MeshMember>,
}

impl MeshRuntime {
    /// Starts the mesh runtime if the configuration has an address for it: at once, or as soon as its port is free.
    pub(super) async fn take(mut runtime_config: MeshRuntimeConfig) -> Result<Self, MeshStart> {
        let (taken, tries) = (Arc::new(OnceLock::new()), TaskScope::new());
        if runtime_config.config.mesh.listen.is_none() && is_to_take_part(&runtime_config.store)? {
            tracing::info!(
                listen = USUAL_MESH_LISTEN,
                "this node has joined a mesh and mesh.listen is not set: using the default port"
            );
            Arc::make_mut(&mut runtime_config.config).mesh.listen = Some(USUAL_MESH_LISTEN.into());
        }
        let part = Self { taken: Arc::clone(&taken), tries: tries.clone() };
        let Some(Ok(listen)) = runtime_config.config.mesh.listen.as_ref().map(|text| text.parse::<SocketAddr>()) else {
            return Ok(part);
        };
        match Running::take(&runtime_config, listen).await {
            Ok(now) => drop(taken.set(now)),
            Err(error) if is_in_use(&error) => {
                tracing::error!(%error,
                    "this node can't connect to its mesh until that port is free; it still serves clients");
                runtime_config
                    .site
                    .is_kept_out(Some(format!("{error}: stop the program that uses the port, or change mesh.listen")));
                part.tries.spawn("part in the mesh", async move {
                    tokio::select! {
                        () = until_taken(runtime_config, listen, &taken) => {}
                        () = tries.stopping() => {}
                    }
                });
            }
            Err(error) => return Err(error),
        }
        Ok(part)
    }

    /// Returns the acceptor for peer connections that arrive at the HTTPS listener.
    pub(super) fn peers(&self) -> PeerAcceptor {
        let taken = Arc::clone(&self.taken);
        Arc::new(move |begun| {
            if let Some(taken) = taken.get() {
                taken.endpoint.take_over(begun);
            }
        })
    }

    /// Stops the mesh runtime. Nothing is accepted from peers afterwards.
    pub(super) async fn leave(&self) {
        if self.tries.is_stopping() {
            return;
        }
        self.tries.stop(WORKERS_END).await;
        if let Some(taken) = self.taken.get() {
            taken.member.stop().await;
            taken.endpoint.shut().await;
        }
    }
}

/// Whether a node has joined a mesh that it did not found, and has not left it.
pub(super) fn is_to_take_part(store: &Store) -> Result<bool, MeshStart> {
    if store.meta().membership().is_founder() {
        return Ok(false);
    }
    Ok(!has_left(store.meta()).map_err(io::Error::other)?)
}

fn is_in_use(error: &MeshStart) -> bool {
    matches!(error, MeshStart::Endpoint(EndpointError::Socket(_, cause)) if cause.kind() == io::ErrorKind::AddrInUse)
}

async fn until_taken(runtime_config: MeshRuntimeConfig, listen: SocketAddr, taken: &OnceLock<Running>) {
    loop {
        runtime_config.env.clock.sleep(TRY_AGAIN).await;
        match Running::take(&runtime_config, listen).await {
            Ok(now) => {
                runtime_config.site.is_kept_out(None);
                return drop(taken.set(now));
            }
            Err(error) if is_in_use(&error) => {}
            Err(error) => {
                tracing::error!(%error, "this node is not connected to its mesh");
                runtime_config.site.is_kept_out(Some(error.to_string()));
            }
        }
    }
}

impl Running {
    /// Opens the endpoint and starts the member.
    async fn take(runtime_config: &MeshRuntimeConfig, listen: SocketAddr) -> Result<Self, MeshStart> {
        let MeshRuntimeConfig { config, env, site, secret, admin, store, model, scope } = runtime_config;
        let at = mesh::endpoint::EndpointConfig {
            listen_tcp: Some(listen),
            newcomers: site.may_issue(),
            ..mesh::endpoint::EndpointConfig::new(listen)
        };
        // Peer addresses are only hints: a node without any is found by its peers, or finds them from its own stored
        // data.
        let seeds = identity::seeds(&*env.fs, &config.storage.data, &env.entropy).unwrap_or_else(|error| {
            tracing::warn!(%error, "the peer addresses saved when this site joined can't be read");
            None
        });
        let (seeds, names) = (seeds.unwrap_or_default(), HostName::configured(&config.mesh));
        site.open_names(names.clone(), seeds::names(&seeds));
        let seeds = seeds::read(&seeds);
        let admission = Arc::new(SiteAdmission {
            store: Arc::clone(store),
            site: Arc::downgrade(site),
            clock: Arc::clone(&env.clock),
        });
        let endpoint = Arc::new(Endpoint::open(at, secret, admission, Arc::clone(&env.clock), &*env.entropy)?);
        tunnels::ProxyTunnels::install(&endpoint, config, &env.clock);
        let names = names.iter().map(ToString::to_string);
        let addresses: Vec<String> =
            names.chain(advertised(config).iter().map(ToString::to_string)).take(presence::MAX_ADDRESSES).collect();
        // The first status must have the stored problems. Their first reading waits for the disk, which `fields` can't.
        drop(admin.sample_problems().await);
        let admin = Arc::clone(admin);
        let condition = Arc::new(move || fields(&admin, &addresses));
        let blobs = Arc::new(SiteBlobs {
            store: Arc::clone(store),
            site: Arc::clone(site),
            model: Arc::clone(model),
            scope: scope.clone(),
        });
        let trust = site.records().trust();
        let news = seeds.held().into_iter().filter(|grant| !trust.includes(grant)).collect::<Vec<_>>();
        if !news.is_empty()
            && let Err(error) = site.records().ingest(news).await
        {
            tracing::warn!(%error, "the invitation's grants can't be stored now; other sites will send them again");
        }
        // The member reads all records, and is told of removals only once the site knows it.
        let paused = site.pause_history().await;
        let member = MeshMember::start(MemberParts {
            secret: secret.clone(),
            mesh: MeshId::of(&store.meta().membership().root),
            network: Arc::<Endpoint>::clone(&endpoint),
            store: Arc::clone(site.records()) as Arc<dyn mesh::ports::RecordStore>,
            services: Arc::new(SiteServices { site: Arc::clone(site), condition }),
            giver: Arc::new(BlobServer::new(Arc::clone(&blobs) as Arc<_>, blobs)),
            seeds: seeds.sites,
            beacon: beacon(config, endpoint.local_addr().unwrap_or(listen)),
            clock: Arc::clone(&env.clock),
            entropy: Arc::clone(&env.entropy),
        })
        .await?;
        if config.mesh.port_mapping {
            member.map_port();
        }
        site.takes_part(Arc::clone(&member));
        drop(paused);
        follow_rights(Arc::clone(&endpoint), Arc::clone(site), scope);
        tracing::info!(%listen, site = site.name(), "this node takes part in its mesh");
        Ok(Self { endpoint, member })
    }
}

/// The addresses that this node advertises to peers.
pub(super) fn advertised(config: &Config) -> Vec<PeerAddress> {
    let addresses = config.mesh.addresses().unwrap_or_default();
    let own = addresses.into_iter().flat_map(|at| [PeerAddress::Quic(at), PeerAddress::Tcp(at)]);
    let mut all: Vec<PeerAddress> = own.collect();
    if let Some(https) = config.mesh.https.as_ref().and_then(|text| text.parse().ok()) {
        // Second in the list, because only the first few are advertised, and a peer that needs this one has no other
        // route.
        all.insert(all.len().min(1), PeerAddress::Tcp(https));
    }
    all
}

/// Accepts connections from new sites for as long as this site may admit them: it may become an authority, or be
/// suspended.
fn follow_rights(endpoint: Arc<Endpoint>, site: Arc<Site>, scope: &TaskScope) {
    let (mut changes, stop) = (site.records().changes(), scope.clone());
    scope.spawn("door for newcomers", async move {
        loop {
            if let Err(error) = endpoint.take_newcomers(site.may_issue()) {
                tracing::error!(%error, "the admission of new sites can't be switched on or off");
            }
            tokio::select! {
                changed = changes.changed() => if changed.is_err() {
                    return;
                },
                () = stop.stopping() => return,
            }
        }
    });
}

fn beacon(config: &Config, endpoint: SocketAddr) -> Option<Beacon> {
    match config.mesh.discovers().unwrap_or(DiscoveryMode::Off) {
        DiscoveryMode::Off => None,
        DiscoveryMode::Anywhere => Some(Beacon::new(None, endpoint)),
        DiscoveryMode::On(lan) => Some(Beacon::new(Some(lan), endpoint)),
    }
}

/// The status that this site reports to peers. The embedded engine answers reads at once; one that does not contributes
/// nothing.
fn fields(admin: &admin::Admin, addresses: &[String]) -> presence::PresenceFields {
    use std::task::{Context, Poll, Waker};
    let mut fields = presence::PresenceFields { addresses: addresses.to_vec(), ..presence::PresenceFields::default() };
    let mut status = std::pin::pin!(admin.quick_status());
    let Poll::Ready(Ok(status)) = status.as_mut().poll(&mut Context::from_waker(Waker::noop())) else {
        return fields;
    };
    fields.last_error = admin.problem_for_others(&status);
    fields.version = status.upgrade.map_or(status.version, |it| it.version);
    fields.disk_total = status.disk.total;
    fields.disk_used = status.disk.total.saturating_sub(status.disk.available);
    fields.counts = presence::PresenceCounts {
        records: 0,
        repositories: status.counts.repositories,
        manifests: status.counts.manifests,
        tags: status.counts.tags,
        blobs: status.counts.blobs,
    };
    fields
}
