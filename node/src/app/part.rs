//! This node's part in its mesh, from the first start of its endpoint to its farewell.
//!
//! Owns the endpoint and the member. While another program has the port, the node serves its clients all the same, and tries
//! again: a site must not lose its registry because of others.

use std::net::SocketAddr;
use std::sync::OnceLock;

use mesh::beacon::Beacon;
use mesh::endpoint::{Endpoint, EndpointError, PeerAddress};
use mesh::exchange::BlobServer;
use mesh::member::{MemberParts, MeshMember};
use mesh::ports::RecordStore as _;
use protocol::presence;

use super::sites::MeshStart;
use super::*;
use crate::config::{DiscoveryMode, USUAL_MESH_LISTEN};
use crate::http::PeerAcceptor;
use crate::mesh::blobs::SiteBlobs;
use crate::mesh::damage::DamageChecks;
use crate::mesh::door::SiteDoor;
use crate::mesh::services::SiteServices;
use crate::mesh::site::leaving::has_left;
use crate::mesh::site::names;

/// How soon a port is tried again that was taken.
const TRY_AGAIN: Duration = Duration::from_secs(10);

/// What it takes to take part.
#[derive(Clone)]
pub(super) struct Means {
    pub(super) config: Arc<Config>,
    pub(super) world: World,
    pub(super) site: Arc<Site>,
    pub(super) secret: NodeSecret,
    pub(super) upkeep: Arc<Upkeep>,
    pub(super) store: Arc<Store>,
    pub(super) directory: Arc<Directory>,
    /// Where what it does for others runs.
    pub(super) scope: TaskScope,
}

/// A node that takes part, or tries to.
pub(super) struct Part {
    taken: Arc<OnceLock<Taken>>,
    tries: TaskScope,
}

struct Taken {
    endpoint: Arc<Endpoint>,
    member: Arc<MeshMember>,
}

impl Part {
    /// Takes part, if the configuration has an address for it: at once, or as soon as its port can be had.
    pub(super) async fn take(mut means: Means) -> Result<Self, MeshStart> {
        let (taken, tries) = (Arc::new(OnceLock::new()), TaskScope::new());
        if means.config.mesh.listen.is_none() && is_to_take_part(&means.store).await? {
            tracing::info!(
                listen = USUAL_MESH_LISTEN,
                "this node has joined a mesh and mesh.listen is not set: using the default port"
            );
            Arc::make_mut(&mut means.config).mesh.listen = Some(USUAL_MESH_LISTEN.into());
        }
        let part = Self { taken: Arc::clone(&taken), tries: tries.clone() };
        let Some(Ok(listen)) = means.config.mesh.listen.as_ref().map(|text| text.parse::<SocketAddr>()) else {
            return Ok(part);
        };
        match Taken::take(&means, listen).await {
            Ok(now) => drop(taken.set(now)),
            Err(error) if is_in_use(&error) => {
                tracing::error!(%error,
                    "this node can't connect to its mesh until that port is free; it still serves clients");
                means
                    .site
                    .is_kept_out(Some(format!("{error}: stop the program that uses the port, or change mesh.listen")));
                part.tries.spawn("part in the mesh", async move {
                    tokio::select! {
                        () = until_taken(means, listen, &taken) => {}
                        () = tries.stopping() => {}
                    }
                });
            }
            Err(error) => return Err(error),
        }
        Ok(part)
    }

    /// Takes connections over that came to the HTTPS listener and are of other sites.
    pub(super) fn peers(&self) -> PeerAcceptor {
        let taken = Arc::clone(&self.taken);
        Arc::new(move |begun| {
            if let Some(taken) = taken.get() {
                taken.endpoint.take_over(begun);
            }
        })
    }

    /// Leaves: nothing is taken from others any more.
    pub(super) async fn leave(&self) {
        self.tries.stop(WORKERS_END).await;
        if let Some(taken) = self.taken.get() {
            taken.member.stop().await;
            taken.endpoint.shut().await;
        }
    }
}

/// Whether a node is in a mesh that others began, and did not leave it.
pub(super) async fn is_to_take_part(store: &Store) -> Result<bool, MeshStart> {
    if store.meta().membership().is_founder() {
        return Ok(false);
    }
    Ok(!has_left(store.meta()).await.map_err(io::Error::other)?)
}

fn is_in_use(error: &MeshStart) -> bool {
    matches!(error, MeshStart::Endpoint(EndpointError::Socket(_, cause)) if cause.kind() == io::ErrorKind::AddrInUse)
}

async fn until_taken(means: Means, listen: SocketAddr, taken: &OnceLock<Taken>) {
    loop {
        means.world.clock.sleep(TRY_AGAIN).await;
        match Taken::take(&means, listen).await {
            Ok(now) => {
                means.site.is_kept_out(None);
                return drop(taken.set(now));
            }
            Err(error) if is_in_use(&error) => {}
            Err(error) => {
                tracing::error!(%error, "this node is not connected to its mesh");
                means.site.is_kept_out(Some(error.to_string()));
            }
        }
    }
}

impl Taken {
    /// Opens the endpoint and starts the member.
    async fn take(means: &Means, listen: SocketAddr) -> Result<Self, MeshStart> {
        let Means { config, world, site, secret, upkeep, store, directory, scope } = means;
        let at = mesh::endpoint::EndpointConfig {
            listen_tcp: Some(listen),
            newcomers: site.may_issue(),
            ..mesh::endpoint::EndpointConfig::new(listen)
        };
        let door = Arc::new(SiteDoor {
            store: Arc::clone(store),
            records: Arc::clone(site.records()),
            clock: Arc::clone(&world.clock),
        });
        let endpoint = Arc::new(Endpoint::open(at, secret, door, Arc::clone(&world.clock), &*world.entropy)?);
        tunnels::ProxyTunnels::install(&endpoint, config, &world.clock);
        let names = config.mesh.names().into_iter().map(|name| names::said(&name));
        let addresses: Vec<String> =
            names.chain(advertised(config).iter().map(ToString::to_string)).take(presence::MAX_ADDRESSES).collect();
        let upkeep = Arc::clone(upkeep);
        let condition = Arc::new(move || fields(&upkeep, &addresses));
        let blobs = Arc::new(SiteBlobs {
            store: Arc::clone(store),
            site: Arc::clone(site),
            directory: Arc::clone(directory),
            scope: scope.clone(),
        });
        // Hints of where others are: whoever has none is found by them, or finds them by what it kept itself.
        let seeds = identity::seeds(&*world.fs, &config.storage.data, &world.entropy).unwrap_or_else(|error| {
            tracing::warn!(%error, "the peer addresses saved when this site joined can't be read");
            None
        });
        let seeds = seeds::read(&seeds.unwrap_or_default());
        let trust = site.records().trust();
        let news =
            seeds.held().into_iter().filter(|grant| trust.grant(&grant.record.id()).is_none()).collect::<Vec<_>>();
        if !news.is_empty()
            && let Err(error) = site.records().take_in(news).await
        {
            tracing::warn!(%error, "the invitation's grants can't be stored now; other sites will send them again");
        }
        let damage = DamageChecks::new(Arc::clone(&blobs), Arc::clone(&world.clock), config.scrub.rate.0);
        let member = MeshMember::start(MemberParts {
            secret: secret.clone(),
            mesh: MeshId::of(&store.meta().membership().root),
            network: Arc::<Endpoint>::clone(&endpoint),
            store: Arc::clone(site.records()) as Arc<dyn mesh::ports::RecordStore>,
            services: Arc::new(SiteServices { site: Arc::clone(site), condition, damage }),
            giver: Arc::new(BlobServer::new(Arc::clone(&blobs) as Arc<_>, blobs)),
            seeds: seeds.sites,
            beacon: beacon(config, endpoint.local_addr().unwrap_or(listen)),
            clock: Arc::clone(&world.clock),
            entropy: Arc::clone(&world.entropy),
        })
        .await?;
        if config.mesh.port_mapping {
            member.map_port();
        }
        site.takes_part(Arc::clone(&member));
        follow_rights(Arc::clone(&endpoint), Arc::clone(site), scope);
        tracing::info!(%listen, site = site.name(), "this node takes part in its mesh");
        Ok(Self { endpoint, member })
    }
}

/// Where others are told to find this node.
pub(super) fn advertised(config: &Config) -> Vec<PeerAddress> {
    let addresses = config.mesh.addresses().unwrap_or_default();
    let own = addresses.into_iter().flat_map(|at| [PeerAddress::Quic(at), PeerAddress::Tcp(at)]);
    let mut all: Vec<PeerAddress> = own.collect();
    if let Some(https) = config.mesh.https.as_ref().and_then(|text| text.parse().ok()) {
        // Second, since of many only the first are told: who needs it has no other way.
        all.insert(all.len().min(1), PeerAddress::Tcp(https));
    }
    all
}

/// Newcomers are let knock as long as this site may let somebody in: it may become an authority, or be suspended.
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

/// What this site tells of itself. The embedded engine answers reads at once; one that does not tells nothing.
fn fields(upkeep: &Upkeep, addresses: &[String]) -> presence::PresenceFields {
    use std::task::{Context, Poll, Waker};
    let mut fields = presence::PresenceFields { addresses: addresses.to_vec(), ..presence::PresenceFields::default() };
    let mut status = std::pin::pin!(upkeep.status());
    let Poll::Ready(Ok(status)) = status.as_mut().poll(&mut Context::from_waker(Waker::noop())) else {
        return fields;
    };
    let ailment = status.ailment().unwrap_or_default();
    fields.version = status.version;
    fields.disk_total = status.disk.total;
    fields.disk_used = status.disk.total.saturating_sub(status.disk.available);
    fields.counts = presence::PresenceCounts {
        records: 0,
        repositories: status.counts.repositories,
        manifests: status.counts.manifests,
        tags: status.counts.tags,
        blobs: status.counts.blobs,
    };
    fields.last_error = cut(ailment);
    fields
}

/// As much of a text as a status takes.
fn cut(mut text: String) -> String {
    while text.len() > presence::MAX_ERROR {
        text.pop();
    }
    text
}
