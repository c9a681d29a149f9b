//! The verdict on a site as a whole, which gives it its mark on the map and its colour in the list of sites.

use std::collections::BTreeSet;

use api_types::fleet::{ListedSite, SiteCondition, SiteMark, SiteReplicationState};
use api_types::overview::acknowledgements::Acknowledgement;
use api_types::overview::{MeshProblem, ProblemKind, ProblemSeverity};
use api_types::sites::SiteState;

/// The problems that a site's row tells by other means: by its state, and by its figure of images in use.
const TOLD_ELSEWHERE: [ProblemKind; 4] =
    [ProblemKind::SiteAway, ProblemKind::SiteUnknown, ProblemKind::ImagesInUse, ProblemKind::StaleImageSet];

/// Decides on a site, given the problems and the closure that have its name.
pub fn condition(site: &ListedSite, problems: &[&MeshProblem], closed: Option<&Acknowledgement>) -> SiteCondition {
    // The name of a removed site may have passed to another machine.
    if site.state == SiteState::Removed {
        return SiteCondition { mark: SiteMark::Unknown, troubles: Vec::new(), closed: None };
    }
    let serious = || problems.iter().filter(|problem| problem.severity != ProblemSeverity::Notice);
    let named = serious().filter(|problem| !TOLD_ELSEWHERE.contains(&problem.kind));
    let titles = BTreeSet::from_iter(named.map(|problem| (problem.severity, problem.kind.title())));
    let mut seen = BTreeSet::new();
    SiteCondition {
        mark: mark(site, serious().map(|problem| problem.severity).min(), closed.is_some()),
        troubles: titles.into_iter().filter(|(_, title)| seen.insert(*title)).map(|(_, title)| title.into()).collect(),
        closed: closed.cloned(),
    }
}

fn mark(site: &ListedSite, worst: Option<ProblemSeverity>, is_closed: bool) -> SiteMark {
    let replication = site.replication.state;
    let is_overdue = site.report.as_ref().is_some_and(|report| report.overdue);
    if site.state == SiteState::Offline {
        if is_closed { SiteMark::Closed } else { SiteMark::Offline }
    } else if site.state == SiteState::Expired
        || worst == Some(ProblemSeverity::Error)
        || replication == SiteReplicationState::Failing
    {
        SiteMark::Error
    } else if worst.is_some() {
        SiteMark::Warning
    } else if site.state != SiteState::Online || is_overdue {
        SiteMark::Unknown
    } else if site.replication.copying {
        SiteMark::Copying
    } else if replication == SiteReplicationState::Behind {
        SiteMark::Behind
    } else if replication == SiteReplicationState::Unknown {
        SiteMark::Unknown
    } else {
        SiteMark::Good
    }
}

#[cfg(test)]
mod tests {
    use api_types::fleet::LastSiteReport;
    use api_types::sites::SiteOverview;

    use super::*;

    #[test]
    fn only_an_online_site_with_a_present_report_and_no_shortfall_is_good() {
        use SiteReplicationState::{Behind, Complete, Failing, Unknown};
        let states = [SiteState::Online, SiteState::Offline, SiteState::Unknown, SiteState::Expired];
        let severities = [None, Some(ProblemSeverity::Warning), Some(ProblemSeverity::Error)];
        let mut site = ListedSite::from(SiteOverview::default());
        for (state, overdue) in states.into_iter().flat_map(|state| [(state, false), (state, true)]) {
            for replication in [Complete, Behind, Failing, Unknown] {
                site.state = state;
                site.replication.state = replication;
                site.report = Some(LastSiteReport { overdue, ..LastSiteReport::default() });
                for worst in severities {
                    let mark = mark(&site, worst, false);
                    let is_fine = state == SiteState::Online && !overdue && replication == Complete && worst.is_none();
                    assert_eq!(mark == SiteMark::Good, is_fine, "{state:?}, {overdue}, {replication:?}, {worst:?}");
                    assert!(replication != Failing || matches!(mark, SiteMark::Error | SiteMark::Offline));
                }
            }
        }
    }
}
