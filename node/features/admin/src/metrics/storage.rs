//! The metrics of the cluster, the bucket and the history. A part that the node lacks has no series.

use api_types::node::NodeStatus;
use api_types::storage::{BucketStatus, ClusterNodeState, ClusterStatus, HistoryStatus};
use base::telemetry::Scrape;
use protocol::Timestamp;

use crate::Admin;

impl Admin {
    pub(super) fn collect_storage(&self, status: &NodeStatus, out: &mut Scrape) {
        self.collect_cluster(status.cluster.as_ref(), out);
        bucket_state(status.bucket.as_ref(), out);
        self.collect_bucket_traffic(out);
        if let Some(status) = &status.history {
            history(status, out);
        }
    }

    fn collect_cluster(&self, status: Option<&ClusterStatus>, out: &mut Scrape) {
        let leads = status.map(|_| u64::from(!self.store.meta().is_follower()));
        out.gauge("portolan_cluster_leader", "1 while this node leads its site", leads);
        out.gauge("portolan_cluster_term", "Rises with each change of leader", status.and_then(|it| it.term));
        let own = self.cluster.as_ref().map(cluster::Cluster::status).filter(|own| own.problem.is_none());
        let lag = own.map(|own| own.head.saturating_sub(own.applied));
        out.gauge("portolan_cluster_lag", "Log entries that this node has not applied yet", lag);
        let rows = status.into_iter().flat_map(|status| {
            let count = |state| status.nodes.iter().filter(|node| node.state == state).count() as u64;
            ClusterNodeState::ALL.map(|state| ([state.name()], count(state)))
        });
        out.gauges(
            "portolan_cluster_nodes",
            "Nodes of the site: leader, follower, offline or unknown",
            ["state"],
            rows,
        );
        let database = status.map(|status| &status.database);
        let is_up = database.map(|it| u64::from(it.failure.is_none()));
        out.gauge("portolan_cluster_database_up", "1 while this node can use the database", is_up);
        let size = database.map(|it| it.log_bytes);
        out.gauge("portolan_cluster_log_bytes", "Size of the log since its last checkpoint", size);
        let rewinds = database.map(|it| it.rewinds);
        out.counter("portolan_cluster_rewinds", "Times the database lost committed log entries", rewinds);
    }

    fn collect_bucket_traffic(&self, out: &mut Scrape) {
        let usage = self.store.bucket_usage().ok().flatten();
        let (downloads, evictions) = usage.map(|usage| (usage.downloads, usage.evictions)).unzip();
        out.counter("portolan_bucket_downloads", "Blobs downloaded into the working copy", downloads);
        out.counter("portolan_bucket_evictions", "Blobs evicted from the working copy", evictions);
        let traffic = self.store.bucket().map(bucket::Bucket::status);
        let traffic = traffic.as_ref();
        let rows = traffic.into_iter().flat_map(|it| it.requests).map(|(operation, count)| ([operation], count));
        out.counters("portolan_bucket_requests", "Requests to the bucket, with retries", ["operation"], rows);
        let failed = traffic.map(|it| it.failed_requests);
        out.counter("portolan_bucket_failed_requests", "Requests to the bucket that failed", failed);
        let (sent, received) = traffic.map(|it| (it.bytes_sent, it.bytes_received)).unzip();
        out.counter("portolan_bucket_sent_bytes", "Bytes sent to the bucket", sent);
        out.counter("portolan_bucket_received_bytes", "Bytes received from the bucket", received);
        let (at, help) = (self.snapshots.published(), "Last time at which the bucket's metadata snapshot was current");
        out.gauge("portolan_bucket_snapshot_timestamp_seconds", help, traffic.and(at).map(Timestamp::as_secs));
    }
}

fn bucket_state(status: Option<&BucketStatus>, out: &mut Scrape) {
    let is_up = status.and_then(BucketStatus::is_up).map(u64::from);
    out.gauge("portolan_bucket_up", "1 while this node can use the bucket", is_up);
    let mut gauge = |name, help, value: fn(&BucketStatus) -> u64| out.gauge(name, help, status.map(value));
    gauge("portolan_bucket_objects", "Blobs and manifests in the bucket", |it| it.objects);
    gauge("portolan_bucket_local_only_blobs", "Blobs that are only on this node's disk", |it| it.local_only_blobs);
    gauge("portolan_bucket_working_copy_bytes", "Size of the working copy", |it| it.local_bytes);
    gauge("portolan_bucket_working_copy_limit_bytes", "Size above which blobs are evicted", |it| it.local_limit);
}

fn history(status: &HistoryStatus, out: &mut Scrape) {
    out.gauge("portolan_history_records_held", "Records in effect", status.held);
    out.gauge("portolan_history_records_set_aside", "Records that were cut, and can be restored", status.set_aside);
    out.counter("portolan_history_records_erased", "Records that were erased for good", status.erased);
    let at = status.last_cut.map_or(0, Timestamp::as_secs);
    out.gauge("portolan_history_last_cut_timestamp_seconds", "Time of the newest cut; 0 if none", at);
    let rows = status.awaited_authority.iter().map(|site| ([site.as_str(), "absent"], 1));
    let help = "1 for an absent authority that holds the next cut back";
    out.gauges("portolan_history_held_back", help, ["site", "reason"], rows);
}
