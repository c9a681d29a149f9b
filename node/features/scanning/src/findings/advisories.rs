//! The descriptions and links of vulnerabilities, which verdicts do not hold. State: those that were last read from reports.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use api_types::findings::VulnerabilityItem;
use protocol::record::ScopeId;
use scanners::{ReportedFinding, ScanReport};

use super::search::JudgedImage;
use crate::Scanning;

/// The most advisories that are kept, and the most bytes of a description and of a link.
const MAX_KEPT: usize = 8192;
const MAX_DESCRIPTION: usize = 1024;
const MAX_LINK: usize = 256;
/// The most links of an advisory.
const MAX_LINKS: usize = 3;
/// The most reports read for one response, and the time to wait for them.
const MAX_REPORTS: usize = 8;
const PATIENCE: Duration = Duration::from_secs(3);

/// Descriptions and links by project and id, so that a site of one project can't affect what another shows.
#[derive(Debug, Default)]
pub(super) struct Advisories(HashMap<(ScopeId, String), (String, Vec<String>)>);

impl Advisories {
    fn keep(&mut self, scope: ScopeId, finding: &ReportedFinding) {
        let text = if finding.description.is_empty() { &finding.title } else { &finding.description };
        let links = finding.links.iter().filter(|link| link.len() <= MAX_LINK).take(MAX_LINKS).cloned().collect();
        self.0.insert((scope, finding.id.clone()), (text[..text.floor_char_boundary(MAX_DESCRIPTION)].into(), links));
    }

    /// Caches a report's advisories: the wanted ones always, and the others while there is space.
    fn learn(&mut self, scope: ScopeId, report: &ScanReport, wanted: &HashSet<String>) {
        if self.0.len() >= MAX_KEPT {
            self.0.clear();
        }
        for finding in &report.findings {
            if wanted.contains(&finding.id) || (self.0.len() < MAX_KEPT / 2 && finding.id.len() <= MAX_LINK) {
                self.keep(scope, finding);
            }
        }
    }
}

impl Scanning {
    /// Adds descriptions and links to findings whose images' reports can be fetched quickly.
    pub(super) async fn describe_findings(&self, items: &mut [(&JudgedImage, VulnerabilityItem)]) {
        let advisories = || self.findings.advisories.lock();
        let wanted: HashSet<String> = items.iter().map(|(_, item)| item.cve_id.clone()).collect();
        let (deadline, mut read) = (self.clock.monotonic() + PATIENCE, HashSet::new());
        for (image, item) in items {
            let key = (image.project.scope, item.cve_id.clone());
            let is_known = advisories().0.contains_key(&key);
            if !is_known
                && read.len() < MAX_REPORTS
                && read.insert(image.digest)
                && let Some(report) = self.report_of(image, deadline).await
            {
                advisories().learn(key.0, &report, &wanted);
            }
            if let Some(known) = advisories().0.get(&key) {
                (item.desc, item.links) = known.clone();
            }
        }
    }

    /// Returns an image's full report, if it is available before the deadline.
    pub(super) async fn report_of(&self, image: &JudgedImage, deadline: Duration) -> Option<ScanReport> {
        let scope = image.project.scope;
        let verdicts = self.gates.verdicts_of(scope, &image.repository, &image.digest).ok()?;
        self.report_until((scope, &image.repository), &verdicts.first()?.verdict, deadline).await
    }
}
