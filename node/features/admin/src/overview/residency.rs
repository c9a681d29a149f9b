//! The problems of a site that stores bytes outside their regions. Pure.

use api_types::overview::ProblemKind;
use api_types::overview::ProblemSeverity::Warning;
use base::typed_size::rounded_size;
use placement::ConfinedBytes;

use super::problem::Problem;

pub(super) fn problems(site: &str, confined: &ConfinedBytes) -> Vec<Problem> {
    let problem = |bytes: u64, what: &str, advice: &str| {
        let summary =
            format!("{site} stores {} of {what} that a policy confines to other regions.", rounded_size(bytes));
        Problem::new(ProblemKind::Residency, Warning, summary, advice)
            .keyed(what)
            .because([format!("this concerns {}", site::some(confined.repositories.iter().map(String::as_str)))])
    };
    let listed = (confined.bytes > 0).then(|| {
        problem(confined.bytes, "images", "Move them to sites in those regions.")
            .command_for("portolan job run relocate --wait --site", site)
    });
    let deleted = (confined.deleted_bytes > 0).then(|| {
        let advice = "Empty the recycle bin at that site itself, because an order with --site spares it.";
        problem(confined.deleted_bytes, "deleted images", advice).command("portolan gc --now")
    });
    let unknown = confined.has_failed.then(|| {
        let summary = format!("It is not known whether {site} stores images that a policy confines to other regions.");
        Problem::new(ProblemKind::Residency, Warning, summary, "The count has failed: see the site's log.")
            .keyed("unknown")
    });
    [listed, deleted, unknown].into_iter().flatten().collect()
}
