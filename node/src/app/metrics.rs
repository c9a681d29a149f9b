//! The sources of the `/metrics` values that are read at scrape time.

use std::future::Future as _;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use admin::Admin;
use base::telemetry::{Gauges, ProxyMetrics, TrafficLabels, TrafficMetrics, UpstreamMetrics};
use base::workers::TaskScope;
use cache::ProxyCache;
use client::UpstreamStatistics;
use transfer::{TrafficCount, Transfers};
use wiring::Handles;

/// Makes the metrics read from the node's components.
pub(super) fn watch(node: &Handles, admin: &Arc<Admin>, scopes: [TaskScope; 3]) {
    let (counted, fetch, cache) = (node.transfers.clone(), node.transfers.clone(), node.cache.clone());
    node.metrics.watch_traffic(move || traffic_metrics(&counted));
    // Weak, because the service holds the metrics.
    let admin = Arc::downgrade(admin);
    node.metrics.watch(move || admin.upgrade().map(|admin| gauges(&admin, &fetch, &scopes)).unwrap_or_default());
    node.metrics.watch_proxy(move || proxy_metrics(&cache));
}

/// Reads the current gauges. The embedded engine answers reads at once; the values of one that does not are left out.
fn gauges(admin: &Admin, fetch: &Transfers, scopes: &[TaskScope]) -> Gauges {
    let (fetches, task_panics) = (fetch.running() as u64, scopes.iter().map(TaskScope::panics).sum());
    let others = Gauges { fetches, task_panics, ..Gauges::default() };
    let mut status = std::pin::pin!(admin.local_status());
    let Poll::Ready(Ok(status)) = status.as_mut().poll(&mut Context::from_waker(Waker::noop())) else {
        return others;
    };
    Gauges {
        blobs: status.counts.blobs,
        bytes: status.counts.bytes,
        manifests: status.counts.manifests,
        tags: status.counts.tags,
        repositories: status.counts.repositories,
        gc_candidates: status.counts.candidates,
        uploads_open: status.uploads,
        disk_total: status.disk.total,
        disk_available: status.disk.available,
        read_only: status.read_only.is_some(),
        ..others
    }
}

fn traffic_metrics(fetch: &Transfers) -> TrafficMetrics {
    let traffic = fetch.site_traffic();
    let labelled = |it: &TrafficCount| {
        (TrafficLabels::new(&it.peer, it.direction.name(), it.link.name(), it.class.name()), it.bytes)
    };
    let counts = traffic.counts.iter().map(labelled).collect();
    TrafficMetrics { counts, saved_on_uplink: traffic.saved_on_uplink, relayed: traffic.relayed }
}

fn proxy_metrics(cache: &ProxyCache) -> ProxyMetrics {
    let totals = cache.totals();
    ProxyMetrics {
        hits: totals.hits,
        misses: totals.misses,
        stale: totals.stale,
        served: totals.served,
        fetched: totals.fetched,
        requests: totals.requests,
        evicted: totals.evicted,
        held: totals.held,
        upstreams: totals.upstreams.into_iter().map(|(name, how)| (name, upstream_metrics(&how))).collect(),
    }
}

fn upstream_metrics(how: &UpstreamStatistics) -> UpstreamMetrics {
    UpstreamMetrics {
        remaining: how.allowance.map(|allowance| allowance.remaining),
        connections: how.connections,
        waits: how.waits,
        waited: how.waited.as_secs_f64(),
    }
}
