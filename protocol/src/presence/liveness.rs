//! The one rule for whether a site can be reached. It goes by the evidence that has arrived, and reads no label.

use std::time::Duration;

use super::known::Known;
use super::{Ills, Presence};
use crate::identity::NodeKey;

/// The maximum age of a report by other sites. Summaries are slow in a large mesh, but news of a loss overtakes them.
const MAX_REPORT_AGE: Duration = Duration::from_secs(3 * 3600);

/// The verdict on whether a site can be reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Liveness {
    /// It is this site or a neighbour, or there is recent proof that it runs.
    Online,
    /// It is online by the report of other sites, with these problems. A stored status of it is out of date.
    Reported(Ills),
    /// There is no recent evidence, and a report may still be on its way.
    Unknown,
    /// It was lost, or is overdue.
    Offline,
}

impl Liveness {
    /// Whether the site is known to run.
    #[must_use]
    pub const fn is_online(self) -> bool {
        matches!(self, Self::Online | Self::Reported(_))
    }
}

impl Presence {
    /// Returns the function that gives each site's liveness.
    pub fn liveness(&self, now: Duration) -> impl Fn(&NodeKey) -> Liveness {
        // Statuses arrive within seconds, but reports may take hours.
        let awaits_reports = self.links.values().any(|link| !link.takes_statuses())
            || self.known.values().any(|about| about.status().is_none() && about.is_known_by_report(now));
        let silent = if awaits_reports && !self.links.is_empty() { Liveness::Unknown } else { Liveness::Offline };
        move |site| match self.known.get(site) {
            _ if *site == self.me || self.links.contains_key(site) => Liveness::Online,
            Some(about) => self.by_evidence(site, about, now).unwrap_or(silent),
            None => silent,
        }
    }

    fn by_evidence(&self, site: &NodeKey, about: &Known, now: Duration) -> Option<Liveness> {
        if self.is_lost(site) {
            return Some(Liveness::Offline);
        }
        if self.is_fresh(site, now) {
            // The details of a status that nothing will follow may have ended at any time.
            let reported = about.correction().or_else(|| about.is_status_final.then(|| about.ills()));
            return Some(reported.map_or(Liveness::Online, Liveness::Reported));
        }
        // Its statuses have ceased, so an older report says nothing.
        let is_overdue = about.status().is_some() && !about.is_beyond && !about.is_known_by_report(now);
        if is_overdue && !about.hubs.iter().any(|hub| self.links.contains_key(hub)) {
            return Some(Liveness::Offline);
        }
        let report = about.seen(now).reported.filter(|report| report.ago <= MAX_REPORT_AGE && !self.links.is_empty());
        report.map(|report| Liveness::Reported(report.ills))
    }
}
