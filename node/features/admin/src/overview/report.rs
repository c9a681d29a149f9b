//! The problems that a site reports in its status, so that authorities see them behind a NAT. Every site can read a
//! status, so it carries only their kinds; the site's report has their texts. State: [`ProblemReport`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api_types::node::NodeStatus;
use api_types::overview::{MeshProblem, ProblemKind, ProblemSeverity};
use api_types::sites::{MeshOverview, SiteOverview};
use protocol::Timestamp;
use protocol::presence::{MAX_ERROR, OPEN_PROBLEMS};
use site_state::NodeHealth;
use storage::error::InternalError;

use super::acknowledgements::Acknowledgements;
use super::here;
use crate::Admin;

/// The interval between samples. A problem must last this long, because each change costs a status on the uplink.
pub(crate) const PERIOD: Duration = Duration::from_secs(10);

/// The most problems in a site's report, and the most characters of each.
const MAX_TEXTS: usize = 8;
const MAX_TEXT: usize = 300;

/// The kinds of this site's open warnings and errors.
#[derive(Debug, Default)]
pub(crate) struct ProblemReport {
    sampled: BTreeSet<ProblemKind>,
    /// The most serious first.
    lasting: Vec<ProblemKind>,
    /// By ID.
    texts: BTreeMap<String, String>,
}

impl ProblemReport {
    /// Takes a sample. `ailment` is the kind that the status describes in words; it also has the disk's figures.
    pub(super) fn sample(&mut self, mut problems: Vec<MeshProblem>, ailment: Option<ProblemKind>, now: Timestamp) {
        problems.retain(|it| it.acknowledged.is_none() && it.severity != ProblemSeverity::Notice);
        problems.sort_by_key(|it| (it.severity, it.kind));
        let earlier = std::mem::replace(&mut self.sampled, problems.iter().map(|it| it.kind).collect());
        problems.retain(|it| earlier.contains(&it.kind) || it.since.is_some_and(|since| now.since(since) >= PERIOD));
        let text = |it: &MeshProblem| format!("{} {}", it.summary, it.cause.as_deref().unwrap_or_default());
        self.texts =
            problems.iter().take(MAX_TEXTS).map(|it| (it.id.clone(), format!("{:.MAX_TEXT$}", text(it)))).collect();
        let mut listed = BTreeSet::from_iter(ailment.into_iter().chain([ProblemKind::Disk]));
        self.lasting = problems.iter().map(|it| it.kind).filter(|kind| listed.insert(*kind)).collect();
    }

    /// The ailment, and as many kinds as fit into a status.
    pub(super) fn text(&self, mut ailment: String) -> String {
        ailment.truncate(ailment.floor_char_boundary(MAX_ERROR));
        let names: Vec<_> = self.lasting.iter().map(|kind| kind.name()).collect();
        let separator = if ailment.is_empty() { "" } else { "; " };
        let with = |count| format!("{ailment}{separator}{OPEN_PROBLEMS}{}", names[..count].join(", "));
        (1..=names.len()).rev().map(with).find(|text| text.len() <= MAX_ERROR).unwrap_or(ailment)
    }
}

impl Admin {
    /// The last error in this site's status; empty if there is none.
    pub fn problem_for_others(&self, status: &NodeStatus) -> String {
        self.problem_report.lock().text(status.problem(self.clock.now()).map(|(_, text)| text).unwrap_or_default())
    }

    /// Samples this site's own problems. It reads nothing about other sites, so its cost does not grow with the mesh.
    pub async fn sample_problems(&self) -> Result<(), InternalError> {
        let (site, node, now) = (self.site.name(), self.store.meta().author().to_string(), self.clock.now());
        let status = NodeStatus { outage: self.registry.outage_status(), ..self.quick_status().await? };
        let sites = vec![SiteOverview { site: site.clone(), node, ..SiteOverview::default() }];
        let mesh = MeshOverview { site, sites, https: status.https.clone(), ..MeshOverview::default() };
        let mut found = here::problems(&status, &mesh, now);
        found.extend(self.service_problems(&mesh.site, &status).await?.into_iter().map(|it| it.at(&mesh.site)));
        let closed = self.model.read(Acknowledgements::read).closed_sites(&mesh, now);
        let problems = self.identify_problems(found, &closed);
        self.problem_report.lock().sample(problems, status.problem(now).map(|(kind, _)| kind), now);
        let (last_error, disk) = (self.problem_for_others(&status), &status.disk);
        let (disk_used, problems) =
            (disk.total.saturating_sub(disk.available), self.problem_report.lock().texts.clone());
        self.placement.states().report_health(NodeHealth {
            disk_used,
            disk_total: disk.total,
            last_error,
            problems,
            changed_ago: None,
        });
        Ok(())
    }
}
