//! The metrics of garbage collection and scrubs.

use base::telemetry::{Counter, MetricSource, Scrape};

use crate::Lifecycle;

#[derive(Debug, Default)]
pub(crate) struct LifecycleMetrics {
    gc_runs: Counter,
    gc_freed_blobs: Counter,
    gc_freed_bytes: Counter,
    scrub_blobs: Counter,
    scrub_bytes: Counter,
    scrub_damaged: Counter,
}

impl LifecycleMetrics {
    /// Counts a garbage collection that ended.
    pub(crate) fn garbage_collected(&self, blobs: u64, bytes: u64) {
        self.gc_runs.inc();
        self.gc_freed_blobs.inc_by(blobs);
        self.gc_freed_bytes.inc_by(bytes);
    }

    /// Counts the blobs that a scrub has read since the last call.
    pub(crate) fn scrubbed(&self, blobs: u64, bytes: u64, damaged: u64) {
        self.scrub_blobs.inc_by(blobs);
        self.scrub_bytes.inc_by(bytes);
        self.scrub_damaged.inc_by(damaged);
    }
}

impl MetricSource for Lifecycle {
    async fn collect(&self, out: &mut Scrape) {
        out.counter("portolan_gc_runs", "Garbage collections finished", self.metrics.gc_runs.get());
        out.counter("portolan_gc_freed_blobs", "Blobs freed by garbage collection", self.metrics.gc_freed_blobs.get());
        out.counter("portolan_gc_freed_bytes", "Bytes freed by garbage collection", self.metrics.gc_freed_bytes.get());
        out.counter("portolan_scrub_blobs", "Blobs read by scrubs", self.metrics.scrub_blobs.get());
        out.counter("portolan_scrub_bytes", "Bytes read by scrubs", self.metrics.scrub_bytes.get());
        out.counter("portolan_scrub_damaged", "Blobs found damaged by scrubs", self.metrics.scrub_damaged.get());
    }
}
