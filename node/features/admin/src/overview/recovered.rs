//! The problems of a site whose recovery could not keep all that was ended. Pure.

use std::time::Duration;

use api_types::overview::ProblemKind;
use api_types::overview::ProblemSeverity::{Error, Warning};
use protocol::Timestamp;

use super::problem::Problem;

/// The time for which a gap in the journal is listed.
const LISTED: Duration = Duration::from_secs(30 * 86_400);

/// The problem of an authority that recovered at the time `gap` without a complete journal.
pub(super) fn lost_access_changes(site: &str, gap: Timestamp, now: Timestamp) -> Option<Problem> {
    let summary = format!("{site} lost its metadata, and may have lost changes of access with it.");
    let advice = "Deleted accounts, old passwords and blocked images may work again. Repeat the last changes before \
                  the loss, then acknowledge this problem.";
    let problem = Problem::new(ProblemKind::Damage, Error, summary, advice)
        .at(site)
        .keyed(format!("journal/{}", gap.0))
        .since(gap)
        .because(["its journal did not have all changes since the snapshot"])
        .command("portolan audit list");
    (now.since(gap) < LISTED).then_some(problem)
}

/// The problem of a site that serves deleted images again.
pub(super) fn undone_deletes(site: &str, images: &[String]) -> Option<Problem> {
    if images.is_empty() {
        return None;
    }
    let summary = format!("{site} lost its metadata, and serves deleted images again.");
    let problem =
        Problem::new(ProblemKind::Damage, Warning, summary, "Delete them again, or acknowledge this problem.");
    Some(problem.at(site).keyed("undone-deletes").because([site::some(images.iter().map(String::as_str))]))
}
