//! The problems of a site that stores bytes outside their regions. Pure.

use api_types::overview::ProblemKind;
use api_types::overview::ProblemSeverity::Warning;
use base::typed_size::rounded_size;
use placement::ConfinedBytes;

use super::problem::Problem;

pub(super) fn problems(site: &str, confined: &ConfinedBytes) -> Vec<Problem> {
    let rows = [
        (confined.bytes, "images", "Move them to sites in those regions.", "portolan job run relocate --wait --site"),
        (confined.deleted_bytes, "deleted images", "Empty the site's recycle bin.", "portolan gc --now --site"),
    ];
    let rows = rows.into_iter().filter(|(bytes, ..)| *bytes > 0);
    let problem = |(bytes, what, advice, command): (u64, &str, &str, &str)| {
        let summary =
            format!("{site} stores {} of {what} that a policy confines to other regions.", rounded_size(bytes));
        Problem::new(ProblemKind::Residency, Warning, summary, advice)
            .keyed(what)
            .because([format!("this concerns {}", site::some(confined.repositories.iter().map(String::as_str)))])
            .command_for(command, site)
    };
    let unknown = confined.has_failed.then(|| {
        let summary = format!("It is not known whether {site} stores images that a policy confines to other regions.");
        Problem::new(ProblemKind::Residency, Warning, summary, "The count has failed: see the site's log.")
            .keyed("unknown")
    });
    rows.map(problem).chain(unknown).collect()
}
