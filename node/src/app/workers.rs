//! The workers and peer protocols of the layers below the features, which register their own. Long work is a job.

use std::sync::Arc;
use std::time::Duration;

use base::config::Config;
use base::os::RealNetwork;
use base::workers::{TaskScope, report};
use model::Model;
use rest::forwarded_api::ForwardedApi;
use server::nodes::LeaderClient;
use server::v2::upload_relay;
use site::accounts::{self, VerifierExchange};
use site::blobs::SiteBlobs;
use site::damage::DamageChecks;
use site::forward;
use storage::audit::Audit;
use storage::{DiskSpace, Store};
use tls::acme::AcmeClient;
use wiring::{Handles, Registrations};

use super::Node;

/// The shortest interval for starting due jobs.
const JOBS_PERIOD: Duration = Duration::from_secs(1);

/// The shortest interval for moving events to the audit log.
const AUDIT_PERIOD: Duration = Duration::from_secs(1);

/// The interval for storing which sites are offline.
const MESH_PERIOD: Duration = Duration::from_secs(5);

/// The interval for saving the proxy cache index and evicting content.
const CACHES_PERIOD: Duration = Duration::from_secs(3);

/// The interval for removing expired sessions and maintaining the ballast.
const HOUSEKEEPING_PERIOD: Duration = Duration::from_secs(30);

/// The interval for syncing deferred commits, and so the pull counts that a crash can lose.
const DEFERRED_PERIOD: Duration = Duration::from_secs(300);

/// The interval for updating a follower's files of the audit log.
const AUDIT_COPY_PERIOD: Duration = Duration::from_secs(5);

/// The timeout for draining events to the audit log; the rest wait for the next round.
const AUDIT_LIMIT: Duration = Duration::from_secs(60);

impl Node {
    /// Adds the node's own workers and protocols to those of the features, and starts them all.
    pub(super) async fn start_workers(&self) {
        // Events that a crash left unwritten reach the audit log before the node serves.
        drain_audit(self.workers.clone(), Arc::clone(self.handles.audit.log()), Drain::Always).await;
        self.register();
        self.registrations.lock().start(&self.handles.supervisor, &self.handles.clock);
    }

    pub(super) fn register(&self) {
        let node = &mut self.registrations.lock();
        self.register_mesh(&self.handles.config, node);
        self.register_logins(node);
        self.register_periodic(node);
        self.handles.site.set_protocols(self.protocols.get_or_init(|| Arc::new(std::mem::take(&mut node.protocols))));
    }

    /// Starts the renewal of a certificate by ACME. The listeners must be serving.
    pub(super) fn keep_renewed(&self, acme: Option<Arc<AcmeClient>>) {
        if let Some(acme) = acme {
            let mut node = self.registrations.lock();
            node.worker("certificate by ACME", &acme, AcmeClient::keep_renewed);
            node.start(&self.handles.supervisor, &self.handles.clock);
        }
    }

    /// Starts the workers of a follower, in place of the registered ones. None of them writes metadata.
    pub(super) fn start_follower(&self, leader: &Arc<LeaderClient>) {
        let Handles { store, disk, site, audit, clock, metrics, .. } = &self.handles;
        let mut node = Registrations::new(self.workers.clone(), Arc::clone(metrics));
        let (registry, leader) = (&self.services.registry, Arc::clone(leader));
        node.worker("roster", site.records(), async |records| records.follow().await);
        node.worker("index of the proxy cache", &(Arc::clone(registry), leader), async |(registry, leader)| {
            leader.copy_cache_index(&registry).await
        });
        node.periodic("settings", AUDIT_PERIOD, &self.services, async |services| {
            services.admin.apply_settings();
            report("whether this site has its mesh's records can't be read", services.site.open_catch_up(false).await);
        });
        node.periodic(
            "audit",
            AUDIT_COPY_PERIOD,
            &(self.workers.clone(), Arc::clone(audit.log())),
            async |(scope, log)| {
                drain_audit(scope, log, Drain::Always).await;
            },
        );
        node.periodic("complete images", HOUSEKEEPING_PERIOD, registry, async |registry| registry.recheck_images());
        node.periodic("disk", HOUSEKEEPING_PERIOD, &(self.workers.clone(), disk.clone(), Arc::clone(store)), tidy_disk);
        node.start(&self.handles.supervisor, clock);
    }

    fn register_mesh(&self, config: &Config, node: &mut Registrations) {
        let Handles { site, transfers, store, model, clock, .. } = &self.handles;
        node.worker("roster", site.records(), async |records| records.follow().await);
        node.worker(
            "manifests of other sites",
            &(transfers.clone(), config.mesh.manifests),
            async |(transfers, kept)| transfers.site().after_adoption(Box::pin(transfers.follow(kept))).await,
        );
        node.worker("images told to other sites", transfers, async |transfers| transfers.announce_holdings().await);
        node.worker(
            "first reconciliation",
            &(Arc::clone(site), Arc::clone(&self.services.registry)),
            async |(site, registry)| site.follow_catch_up(|projects, is_last| registry.heal(projects, is_last)).await,
        );
        node.worker("recovery of files", &(Arc::clone(site), self.workers.clone()), async |(site, scope)| {
            site.follow_recovery(&scope).await
        });
        node.worker("names of sites", site, async |site| site.follow_names(&RealNetwork).await);
        if let Ok(Some(group)) = config.mesh.peer_group() {
            node.worker("peer group", &(Arc::clone(site), group.others), async |(site, others)| {
                site.follow_peers(&RealNetwork, &others).await
            });
        }
        node.worker("arrival of records", site, async |site| site.mark_arrivals().await);
        node.worker("grant", site, async |site| site.keep_grant().await);
        node.worker("right to HTTPS certificates", site, async |site| site.keep_certified().await);
        node.worker("time of other sites", site, async |site| site.keep_time().await);
        let api = Arc::new((ForwardedApi(Arc::clone(&self.app)), Arc::clone(site)));
        node.protocols.add_streaming(&forward::ADMINISTRATION, &api, async |api, peer, request, responder| {
            forward::serve(&api.0, api.1.caller(peer), request, responder).await
        });
        node.protocols.add_streaming(&upload_relay::UPLOAD, &self.app, upload_relay::serve);
        site.register(&mut node.protocols);
        self.handles.cache.register(&mut node.protocols);
        let blobs = SiteBlobs {
            store: Arc::clone(store),
            site: Arc::clone(site),
            model: Arc::clone(model),
            scope: self.requests.clone(),
        };
        DamageChecks::register(Arc::new(blobs), Arc::clone(clock), config.scrub.rate.0, &mut node.protocols);
    }

    fn register_logins(&self, node: &mut Registrations) {
        let Handles { site, model, clock, .. } = &self.handles;
        let verifiers = Arc::new(VerifierExchange::new(Arc::clone(site), Arc::clone(model), Arc::clone(clock)));
        node.worker("log-ins of other sites", &verifiers, async |verifiers| verifiers.follow().await);
        node.protocols.add(&accounts::VERIFIERS, &verifiers, async |this, peer, request| this.serve(peer, request));
        let auth = self.app.authenticator();
        auth.register(&mut node.protocols);
        node.worker("directories", &auth, async |auth| auth.follow_directories().await);
        node.worker("checks of kept passwords", &auth, async |auth| auth.run_late_checks().await);
        if self.handles.cluster.is_some() {
            node.periodic("sessions", HOUSEKEEPING_PERIOD, &auth, async |auth| {
                report("the browser sessions could not be stored for the next leader", auth.save_sessions().await);
            });
        }
    }

    fn register_periodic(&self, node: &mut Registrations) {
        let Handles { store, disk, model, site, cache, audit, jobs, .. } = &self.handles;
        node.periodic(
            "jobs",
            JOBS_PERIOD,
            &(
                self.workers.clone(),
                Arc::clone(jobs),
                Arc::clone(model),
                Arc::clone(site),
                Arc::clone(store),
                cache.clone(),
            ),
            async |(scope, jobs, model, site, store, cache)| {
                let mut updates = site.records().updates();
                cache.renew_lapsed().await;
                jobs.allow_deletions(site.knows_ages() && !store.is_recovering());
                jobs.set_read_only(model.is_read_only());
                jobs.tick().await;
                tokio::select! {
                    () = jobs.wait_for_due(JOBS_PERIOD) => {}
                    _ = updates.changed() => {}
                    () = scope.stopping() => {}
                }
            },
        );
        node.periodic("mesh", MESH_PERIOD, &(Arc::clone(site), self.workers.clone()), async |(site, scope)| {
            if let Some(member) = site.member() {
                scope.wait_for(member.wait_for_activity()).await;
            }
            // The links of a node that stops say nothing about the other sites.
            if !scope.is_stopping() {
                site.save_contacts().await;
            }
        });
        node.periodic("uplink", MESH_PERIOD, &(Arc::clone(site), self.workers.clone()), async |(site, scope)| {
            site.refresh_lan_sites();
            site.save_uplink(&scope, false).await;
        });
        let parts = (self.workers.clone(), Arc::clone(audit), Arc::clone(&self.services.admin), Arc::clone(site));
        node.periodic("audit", AUDIT_PERIOD, &parts, async |(scope, audit, admin, site)| {
            let mut updates = site.records().updates();
            // Other sites change settings, too.
            admin.apply_settings();
            let entries = drain_audit(scope.clone(), Arc::clone(audit.log()), Drain::IfAnyWaits).await;
            audit.announce_audit(entries).await;
            tokio::select! {
                () = audit.log().wait_for_events() => {}
                _ = updates.changed() => {}
                () = scope.stopping() => {}
            }
        });
        node.periodic("deferred commits", DEFERRED_PERIOD, store, sync_deferred);
        node.periodic("caches of other registries", CACHES_PERIOD, cache, async |cache| cache.maintain(false).await);
        let parts = (self.workers.clone(), disk.clone(), Arc::clone(store), Arc::clone(model));
        node.periodic("housekeeping", HOUSEKEEPING_PERIOD, &parts, housekeeping);
    }
}

/// The condition for draining events to the audit log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Drain {
    Always,
    IfAnyWaits,
}

/// Moves pending events into the audit log, on a thread that may block on the disk. Usually there are none. Returns the
/// number of new entries.
pub(super) async fn drain_audit(scope: TaskScope, audit: Arc<Audit>, when: Drain) -> u64 {
    if when == Drain::IfAnyWaits && audit.is_idle() {
        return 0;
    }
    let runtime = tokio::runtime::Handle::current();
    let work = move || {
        let drained = async { audit.drain().await };
        runtime.block_on(async { tokio::time::timeout(AUDIT_LIMIT, drained).await })
    };
    let drained = match scope.run_blocking("audit", work).await {
        Ok(Ok(drained)) => drained.map_err(|error| error.to_string()),
        Ok(Err(late)) => Err(late.to_string()),
        Err(lost) => Err(lost.to_string()),
    };
    report("events stay queued: they could not be written to the audit log", drained).unwrap_or(0)
}

pub(super) async fn sync_deferred(store: Arc<Store>) {
    report("deferred commits could not be synced yet", store.meta().sync_deferred().await);
}

async fn housekeeping((scope, disk, store, model): (TaskScope, DiskSpace, Arc<Store>, Arc<Model>)) {
    tidy_disk((scope, disk, store)).await;
    if let Some(settled @ 1..) = report("duplicate ids could not be replaced", model.settle_ids().await) {
        tracing::warn!(settled, "duplicate ids were replaced by new ones");
    }
}

async fn tidy_disk((scope, disk, store): (TaskScope, DiskSpace, Arc<Store>)) {
    report("expired upload sessions could not be removed", store.uploads().expire().await);
    if let Ok(Err(error)) = scope.run_blocking("ballast", move || disk.restore_ballast()).await {
        tracing::debug!(%error, "the ballast file is not in place");
    }
}
