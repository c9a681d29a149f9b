//! The tasks that run as long as the node does, and its short periodic tasks. Long work is a job: see `services::jobs`.

use std::sync::Arc;
use std::time::Duration;

use protocol::seam::Clock;

use super::Node;
use crate::config::Config;
use crate::directory::Directory;
use crate::registry::Registry;
use crate::registry::maintenance::Upkeep;
use crate::workers::{LostTask, TaskScope};
use crate::world::RealNetwork;
use storage::audit::Audit;
use storage::store::Store;

/// The interval for starting due jobs.
const JOBS_PERIOD: Duration = Duration::from_secs(1);

/// The interval for checking whether a provider or a workload issuer has to be queried.
const ISSUERS_PERIOD: Duration = Duration::from_secs(1);
/// The interval for moving events to the audit log.
const AUDIT_PERIOD: Duration = Duration::from_secs(1);

/// The interval for storing the pull counts from memory. A crash loses at most this much.
const PULLS_PERIOD: Duration = Duration::from_secs(5);

/// The interval for computing the mesh metrics.
const MESH_PERIOD: Duration = Duration::from_secs(5);

/// The interval for saving the proxy cache index and evicting content.
const CACHES_PERIOD: Duration = Duration::from_secs(3);

/// The interval for removing expired sessions and maintaining the ballast.
const HOUSEKEEPING_PERIOD: Duration = Duration::from_secs(30);

/// The timeout for draining events to the audit log; the rest wait for the next round.
const AUDIT_LIMIT: Duration = Duration::from_secs(60);

impl Node {
    /// Runs a task until the node stops; it is then dropped where it waits.
    pub(super) fn until_stopped(&self, name: &'static str, work: impl Future<Output = ()> + Send + 'static) {
        let scope = self.workers.clone();
        self.workers.spawn(name, async move {
            tokio::select! {
                () = work => {}
                () = scope.stopping() => {}
            }
        });
    }

    pub(super) async fn start_workers(&self, config: &Config) {
        self.follow_the_mesh(config);
        // Events that a crash left unwritten reach the audit log before the node serves.
        drain_audit(self.workers.clone(), Arc::clone(&self.audit), Drain::Always).await;
        self.start_chores();
    }

    fn follow_the_mesh(&self, config: &Config) {
        let records = Arc::clone(self.site.records());
        self.until_stopped("roster", async move { records.follow().await });
        let (fetch, kept) = (self.fetch.clone(), config.mesh.manifests);
        self.until_stopped("manifests of other sites", async move { fetch.follow(kept).await });
        let fetch = self.fetch.clone();
        self.until_stopped("images told to other sites", async move { fetch.tell_holdings().await });
        if let Some(migration) = &self.migration {
            self.until_stopped("what was before this node joined", Arc::clone(migration).follow());
        }
        self.until_stopped("projects that were made twice", Arc::clone(&self.twins).follow());
        let registry = self.registry.clone();
        self.until_stopped("changes requested by stolen sites", async move { registry.follow_thefts().await });
        let registry = self.registry.clone();
        self.until_stopped("signatures", async move { registry.follow_signatures().await });
        let registry = self.registry.clone();
        self.until_stopped("held tags", async move { registry.follow_held_tags().await });
        let registry = self.registry.clone();
        self.until_stopped("replication policies", async move { registry.follow_placement().await });
        let registry = self.registry.clone();
        self.until_stopped("pulled images", async move { registry.keep_images_whole().await });
        let (site, directory) = (Arc::clone(&self.site), Arc::clone(self.registry.directory()));
        self.until_stopped("first reconciliation", async move { site.follow_catch_up(&directory).await });
        let registry = self.registry.clone();
        self.until_stopped("reports of sites", async move { registry.collect_site_reports().await });
        let registry = self.registry.clone();
        self.until_stopped("repair of blobs", async move { registry.repair_blobs().await });
        let registry = self.registry.clone();
        self.until_stopped("copies of images", async move { registry.follow_copies().await });
        let (site, names) = (Arc::clone(&self.site), config.mesh.names());
        self.until_stopped("names of sites", async move { site.follow_names(&RealNetwork, &names).await });
        let site = Arc::clone(&self.site);
        self.until_stopped("arrival of records", async move { site.mark_arrivals().await });
        let site = Arc::clone(&self.site);
        self.until_stopped("grant", async move { site.keep_grant().await });
        let site = Arc::clone(&self.site);
        self.until_stopped("right to HTTPS certificates", async move { site.keep_certified().await });
        let site = Arc::clone(&self.site);
        self.until_stopped("time of other sites", async move { site.keep_time().await });
    }

    fn start_chores(&self) {
        let Self { app, audit, registry, site, store, upkeep, workers, .. } = self;
        self.every("jobs", JOBS_PERIOD, registry.clone(), |registry| async move { registry.start_due_jobs().await });
        self.every("mesh", MESH_PERIOD, (Arc::clone(site), Arc::clone(app)), |(site, app)| async move {
            app.metrics().mesh(&site.levels().await);
            site.save_contacts().await;
        });
        let parts = (workers.clone(), Arc::clone(audit), registry.clone());
        self.every("audit", AUDIT_PERIOD, parts, |(scope, audit, registry)| async move {
            // Other sites change settings, too.
            registry.obey_configuration();
            let entries = drain_audit(scope, audit, Drain::IfAnyWaits).await;
            registry.announce_audit(entries).await;
        });
        let (sampled, metrics) = (registry.clone(), Arc::clone(app.metrics()));
        self.until_stopped("series", async move { sampled.keep_series(&metrics).await });
        let (webhooks, syslog) = (registry.clone(), registry.clone());
        self.until_stopped("webhooks", async move { webhooks.follow_webhooks().await });
        self.until_stopped("audit by syslog", async move { syslog.forward_audit().await });
        let authenticator = app.authenticator();
        self.until_stopped("directories", async move { authenticator.follow_directories().await });
        let authenticator = app.authenticator();
        self.until_stopped("checks of kept passwords", async move { authenticator.run_late_checks().await });
        let scanning = registry.clone();
        self.until_stopped("scans", async move { scanning.follow_scans().await });
        let (asking, unknown, clock) =
            (registry.clone(), app.authenticator().unknown_issuer_keys(), Arc::clone(&self.world.clock));
        self.until_stopped("keys of issuers", async move {
            loop {
                clock.sleep(ISSUERS_PERIOD).await;
                Box::pin(asking.fetch_issuer_keys(&unknown)).await;
            }
        });
        self.every(
            "people of providers",
            ISSUERS_PERIOD,
            (registry.clone(), workers.clone()),
            |(registry, scope)| async move {
                Box::pin(registry.refresh_provider_people(&scope)).await;
            },
        );
        self.every("pulls", PULLS_PERIOD, registry.clone(), note_pulls);
        self.every("caches of other registries", CACHES_PERIOD, registry.mirror().clone(), |mirror| async move {
            mirror.look_after(false).await;
        });
        let parts = (workers.clone(), Arc::clone(upkeep), Arc::clone(store), Arc::clone(registry.directory()));
        self.every("housekeeping", HOUSEKEEPING_PERIOD, parts, housekeeping);
    }

    fn every<P, F>(&self, name: &'static str, period: Duration, parts: P, chore: fn(P) -> F)
    where
        P: Clone + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        repeat(&self.workers, Arc::clone(&self.world.clock), name, period, move || chore(parts.clone()));
    }
}

/// Runs `chore` after each pause of `period`, until `scope` stops. A panic ends only one round.
pub(super) fn repeat<F: Future<Output = ()> + Send + 'static>(
    scope: &TaskScope,
    clock: Arc<dyn Clock>,
    name: &'static str,
    period: Duration,
    chore: impl Fn() -> F + Send + 'static,
) {
    let turns = scope.clone();
    scope.spawn(name, async move {
        loop {
            tokio::select! {
                () = turns.stopping() => return,
                () = clock.sleep(period) => {}
            }
            if turns.run(name, Box::pin(chore())).await.is_err() {
                tracing::error!(task = name, "a periodic task failed; it will run again as planned");
            }
        }
    });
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
    if when == Drain::IfAnyWaits && audit.is_idle().await {
        return 0;
    }
    let runtime = tokio::runtime::Handle::current();
    let work = move || {
        let drained = async { audit.drain().await };
        runtime.block_on(async { tokio::time::timeout(AUDIT_LIMIT, drained).await })
    };
    match scope.run_blocking("audit", work).await {
        Ok(Ok(Ok(entries))) => return entries,
        Ok(Ok(Err(error))) => tracing::error!(%error, "events stay queued: they could not be written to the audit log"),
        Ok(Err(_)) => tracing::warn!("events stay queued: writing the audit log took too long"),
        // Already logged where it happened.
        Err(LostTask(_)) => {}
    }
    0
}

/// Stores the pull counts. Counts that can't be stored now are retried with the next batch.
pub(super) async fn note_pulls(registry: Registry) {
    if let Err(error) = registry.note_pulls().await {
        tracing::warn!(%error, "pull counts could not be stored yet");
    }
}

async fn housekeeping((scope, upkeep, store, directory): (TaskScope, Arc<Upkeep>, Arc<Store>, Arc<Directory>)) {
    if let Err(error) = store.uploads().expire().await {
        tracing::warn!(%error, "expired upload sessions could not be removed");
    }
    match directory.settle_ids().await {
        Ok(0) => {}
        Ok(settled) => tracing::warn!(settled, "duplicate ids were replaced by new ones"),
        Err(error) => tracing::warn!(%error, "duplicate ids could not be replaced"),
    }
    let _ = scope.run_blocking("ballast", move || upkeep.restore_ballast()).await;
}
