//! The metrics of the store, of back-ups and of problems.

mod harbor;
mod storage;

use api_types::node::NodeStatus;
use api_types::overview::{MeshProblem, ProblemKind};
use base::telemetry::{MetricSource, Scrape};
use protocol::Timestamp;

use crate::Admin;

impl MetricSource for Admin {
    async fn collect(&self, out: &mut Scrape) {
        if let Ok(status) = self.local_status().await {
            store(&status, out);
            self.collect_storage(&status, out);
        }
        if let Ok(last) = self.last_backups() {
            let (at, help) = (last.succeeded.map_or(0, Timestamp::as_secs), "End of the last good back-up; 0 if none");
            out.gauge("portolan_backup_last_success_timestamp_seconds", help, at);
            out.gauge("portolan_backup_failing", "1 if the last back-up failed", u64::from(last.failed.is_some()));
        }
        if !out.is_for_operator() {
            return;
        }
        self.collect_problems(out).await;
        if self.has_harbor_metrics
            && let Err(error) = self.collect_as_harbor(out).await
        {
            tracing::warn!(%error, "Harbor's metrics are incomplete");
        }
    }
}

impl Admin {
    async fn collect_problems(&self, out: &mut Scrape) {
        let found = self.find_problems().await;
        let rows = found.as_ref().map_or(&[][..], |found| &found.problems);
        let (here, is_authority) = (self.site.name(), self.site.administers());
        // Otherwise a shop that loses a neighbour would raise an alert that the authorities raise already.
        let is_own = |problem: &MeshProblem| {
            problem.site.as_ref() == Some(&here)
                && ![ProblemKind::Twins, ProblemKind::DuplicateId].contains(&problem.kind)
        };
        let rows = rows.iter().filter(|problem| is_authority || is_own(problem)).map(|problem| {
            let state = if problem.acknowledged.is_some() { "acknowledged" } else { "open" };
            ([problem.site.as_deref().unwrap_or_default(), problem.kind.name(), problem.severity.name(), state], 1)
        });
        let unreadable = found.is_err().then_some(([here.as_str(), ProblemKind::Ailment.name(), "error", "open"], 1));
        let help = "Problems, open or acknowledged: all at an authority, and elsewhere the site's own";
        out.gauges("portolan_problems", help, ["site", "kind", "severity", "state"], rows.chain(unreadable));
        let closed = found.iter().flat_map(|found| &found.closed_sites);
        let rows = closed.map(|closed| ([closed.site.as_str()], closed.acknowledged.until.as_secs()));
        out.gauges("portolan_mesh_site_closed_until_timestamp_seconds", "End of a site's closure", ["site"], rows);
    }
}

fn store(status: &NodeStatus, out: &mut Scrape) {
    let NodeStatus { counts, disk, .. } = status;
    out.gauge("portolan_store_blobs", "Blobs and manifests stored", counts.blobs);
    out.gauge("portolan_store_bytes", "Bytes stored", counts.bytes);
    out.gauge("portolan_store_manifests", "Manifests, once for each repository", counts.manifests);
    out.gauge("portolan_store_tags", "Tags", counts.tags);
    out.gauge("portolan_store_repositories", "Repositories", counts.repositories);
    out.gauge("portolan_store_read_only", "1 while the store is read-only", u64::from(status.read_only.is_some()));
    out.gauge("portolan_gc_candidates", "Candidates waiting for garbage collection", counts.candidates);
    out.gauge("portolan_uploads_open", "Open upload sessions", status.uploads);
    out.gauge("portolan_disk_total_bytes", "Size of the file system", disk.total);
    out.gauge("portolan_disk_available_bytes", "Bytes left on the file system", disk.available);
}
