//! The metrics of scanning.

use api_types::scanning::ScanPhase;
use base::telemetry::{MetricSource, Scrape};
use protocol::Timestamp;
use scanners::DatabaseKind;

use crate::Scanning;

impl Scanning {
    /// The build time of the vulnerability database, if this site has one and projects to scan.
    #[must_use]
    pub fn database_in_use(&self) -> Option<Timestamp> {
        self.database(DatabaseKind::Vulnerabilities).filter(|_| !self.scan_duties().is_empty()).map(|it| it.made)
    }
}

impl MetricSource for Scanning {
    async fn collect(&self, out: &mut Scrape) {
        let made = self.database_in_use().map(Timestamp::as_secs);
        let help = "Build time of the vulnerability database; at sites that scan with one";
        out.gauge("portolan_scanner_database_timestamp_seconds", help, made);
        if out.is_for_operator() {
            let count = |phase| self.scan_queue().states().filter(|(_, state)| state.phase == phase).count() as u64;
            let phases =
                [("waiting", ScanPhase::Pending), ("running", ScanPhase::Running), ("failed", ScanPhase::Error)];
            let rows = phases.map(|(word, phase)| ([word], count(phase)));
            out.gauges("portolan_scans", "Images whose scan waits, runs or has failed", ["phase"], rows);
        }
    }
}
