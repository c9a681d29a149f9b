//! Samples the node's figures into its history, and keeps that in a file. State: the history and the last sample.
//!
//! The file is written a quarter of an hour after clients or transfers were counted, and when the node stops. So a quiet
//! node writes nothing, and a crash loses the steps since the last write.

use std::sync::{MutexGuard, OnceLock};
use std::time::Duration;

use api_types::live::{ChangeTopic, NodeSeries};
use api_types::traffic::{TrafficDirection, TrafficLink};
use auth::policy::FleetPermit;
use base::cost::Mutex;
use base::telemetry::Metrics;
use storage::state_file::StateFile;

use super::history::{Figures, History, LEVELS, STEP, SeriesRange};
use crate::Admin;

const SAVED_AFTER: Duration = Duration::from_secs(15 * 60);

/// A sample that is at most this late still belongs to the step that has just ended.
const LATE: u64 = 2;

/// Most steps that are filled in when a busy machine has skipped samples.
const SKIPPED: u64 = 60;

#[derive(Debug, Default)]
pub(super) struct Recorder {
    samples: Mutex<Samples>,
    file: OnceLock<StateFile>,
}

#[derive(Debug, Default)]
struct Samples {
    history: History,
    /// The counters as of the last sample.
    counted: Figures,
    /// Its step and its monotonic time.
    last: Option<(u64, Duration)>,
    /// The time since which there are amounts not yet in the file.
    unsaved: Option<Duration>,
}

impl Recorder {
    fn samples(&self) -> MutexGuard<'_, Samples> {
        self.samples.lock()
    }
}

impl Samples {
    /// Takes the counters and levels at the end of a step.
    fn take(&mut self, now: Figures, step: u64, monotonic: Duration) {
        let mut figures = now;
        let amounts = || (0..now.len()).filter(|at| !LEVELS.contains(at));
        amounts().for_each(|at| figures[at] = 0);
        if let Some((last, at)) = self.last {
            // The wall clock may have jumped instead: then the monotonic one has not moved as far.
            let passed = monotonic.saturating_sub(at).as_secs() / STEP.as_secs() + 1;
            if step.saturating_sub(last) <= passed.min(SKIPPED) {
                (last + 1..step).for_each(|skipped| self.history.add(skipped, &figures));
            }
        }
        for at in amounts() {
            figures[at] = now[at].saturating_sub(self.counted[at]);
        }
        if amounts().any(|at| figures[at] > 0) {
            self.unsaved.get_or_insert(monotonic);
        }
        self.history.add(step, &figures);
        (self.counted, self.last) = (now, Some((step, monotonic)));
    }
}

impl Admin {
    /// The history of this node's figures; with `is_fleet`, plus the amounts that other sites have reported.
    pub fn series(&self, _permit: &FleetPermit, range: SeriesRange, is_fleet: bool) -> NodeSeries {
        let reporting = || self.placement.states().nodes().values().filter(|it| it.present().is_some()).count() as u64;
        let sites = is_fleet.then(|| reporting() + 1);
        let all_sites = sites.map(|sites| sites.max(self.site.records().present().keys().len() as u64));
        NodeSeries { sites, all_sites, ..self.live.series.samples().history.series(range, self.clock.now(), is_fleet) }
    }

    /// Loads the history from its file, before the first sample. If the file is unreadable, the node starts without
    /// history.
    pub async fn open_series(&self, file: StateFile) {
        let file = self.live.series.file.get_or_init(|| file).clone();
        let read = move || file.read().map(|bytes| bytes.and_then(|bytes| History::decode(&bytes)));
        match self.scope.run_blocking("read the series", read).await {
            Ok(Ok(Some(history))) => self.live.series.samples().history = history,
            Ok(Err(error)) => tracing::warn!(%error, "the history of this node's figures can't be read"),
            Ok(Ok(None)) | Err(_) => {}
        }
    }

    /// Takes a sample at the end of each step, for as long as it is polled.
    pub async fn keep_series(&self, metrics: &Metrics) {
        const MILLIS: u64 = STEP.as_secs() * 1000;
        loop {
            self.clock.sleep(Duration::from_millis(MILLIS - self.clock.now().0 % MILLIS)).await;
            self.sample_series(metrics).await;
            let unsaved = self.live.series.samples().unsaved;
            if unsaved.is_some_and(|since| self.clock.monotonic().saturating_sub(since) >= SAVED_AFTER) {
                let admin = self.clone();
                let _ = self.scope.run_blocking("write the series", move || admin.save_series()).await;
            }
        }
    }

    /// Adds the counts since the last sample to the history.
    pub async fn sample_series(&self, metrics: &Metrics) {
        let step = self.clock.now().as_secs().saturating_sub(LATE) / STEP.as_secs();
        let Ok(counts) = self.store.meta().counts() else { return };
        let sites = self.site.watched_states().await.sites;
        let lags = sites.iter().filter_map(|site| site.lag);
        let (clients, caches) = (metrics.client_totals(), self.cache.totals());
        let traffic = self.transfers.site_traffic();
        let sent = traffic
            .counts
            .iter()
            .filter(|it| it.direction == TrafficDirection::Sent && it.link != TrafficLink::Upstream);
        let figures = [
            clients.pulls,
            clients.pushes,
            clients.errors,
            clients.served_bytes,
            clients.received_bytes,
            caches.fetched,
            self.transfers.received_from_sites(),
            caches.hits,
            caches.misses,
            clients.cache_saved_bytes,
            counts.bytes,
            self.disk.status().map_or(0, |disk| disk.available),
            lags.max().unwrap_or(0),
            sites.iter().filter(|site| site.is_offline()).count() as u64,
            sent.map(|it| it.bytes).sum(),
            traffic.saved_on_uplink + traffic.saved_by_deltas,
        ];
        self.live.series.samples().take(figures, step, self.clock.monotonic());
        let counters = figures.iter().enumerate().map(|(at, value)| if LEVELS.contains(&at) { 0 } else { *value });
        for (amounts, time) in self.placement.states().exchange_amounts(counters.collect()) {
            let mut samples = self.live.series.samples();
            samples.history.add_reported(step, time.as_secs() / STEP.as_secs(), &amounts);
            samples.unsaved.get_or_insert(self.clock.monotonic());
        }
        self.audit.announce(ChangeTopic::Node);
        if sites.len() > 1 {
            self.audit.announce(ChangeTopic::Mesh);
        }
    }

    /// Writes the history to its file, unless the disk is full or has failed. Blocks on the disk.
    pub fn save_series(&self) {
        self.live.series.samples().unsaved = None;
        let Some(file) = self.live.series.file.get() else { return };
        if self.store.health().read_only().is_some() || self.disk.is_refusing_uploads() {
            return;
        }
        let bytes = self.live.series.samples().history.encode();
        if let Err(error) = bytes.map_err(std::io::Error::other).and_then(|bytes| file.write(&bytes)) {
            tracing::warn!(%error, "the history of this node's figures can't be written");
        }
    }
}

#[cfg(test)]
mod tests {

    use protocol::Timestamp;

    use super::*;

    #[test]
    fn skipped_samples_are_no_downtime_but_a_jump_of_the_clock_is_a_gap() {
        let mut samples = Samples::default();
        let mut take = |pulls, step: u64, seconds| {
            let mut figures = Figures::default();
            (figures[0], figures[LEVELS.start]) = (pulls, seconds);
            samples.take(figures, 1000 + step, Duration::from_secs(seconds));
            samples.unsaved.map(|since| since.as_secs())
        };
        assert_eq!(take(0, 0, 10), None, "a level alone is no reason to write");
        assert_eq!([take(5, 2, 30), take(6, 5, 40)], [Some(30); 2]);
        let pulls = samples.history.series(SeriesRange::Hour, Timestamp(10_060_000), false).series.pulls;
        assert_eq!(pulls[354..], [Some(0), Some(0), Some(5), None, None, Some(1)]);
    }
}
