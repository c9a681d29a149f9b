//! The problems of a hub that has its maximum of leaves, and of a site that it refuses. Pure.

use api_types::overview::ProblemKind::HubFull;
use api_types::overview::ProblemSeverity::Error;
use protocol::overlay::MAX_LEAVES;

use super::problem::{Problem, counted};

/// `refused` counts the sites that this one has refused lately, and `full_hubs` have refused this one.
pub(super) fn problems(site: &str, refused: usize, full_hubs: &[String]) -> impl Iterator<Item = Problem> + use<> {
    let as_hub = (refused > 0)
        .then(|| ("hub", format!("{site} is full, and has refused {}.", counted(refused, "site", "sites"))));
    let as_leaf = (!full_hubs.is_empty()).then(|| {
        (
            "leaf",
            format!(
                "{site} has found no hub with room: it was refused by {}.",
                site::some(full_hubs.iter().map(String::as_str))
            ),
        )
    });
    as_hub.into_iter().chain(as_leaf).map(|(key, summary)| {
        let advice =
            "Add a site that others can dial. Refused sites keep trying, and get no changes until a hub has room.";
        Problem::new(HubFull, Error, summary, advice)
            .keyed(key)
            .because([format!("A hub serves at most {MAX_LEAVES} sites that are metered or can't be dialled")])
            .command("portolan mesh invite NAME")
    })
}
