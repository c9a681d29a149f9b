//! The problems of images in use. Pure.

use api_types::in_use::{ImageSet, InUseFigures, InUseState};
use api_types::overview::ProblemKind;
use api_types::overview::ProblemSeverity::Warning;

use super::problem::Problem;

/// The problems of one site. Only a site itself has its `sets`.
pub(super) fn problems(site: &str, figures: InUseFigures, sets: &[ImageSet]) -> Vec<Problem> {
    let (mut found, place) = (Vec::new(), if site.is_empty() { "this site" } else { site });
    if figures.unavailable() > 0 {
        let images = sets.iter().flat_map(|set| &set.images).filter(|image| image.state == InUseState::Unavailable);
        let names = site::some(images.map(|image| image.image.as_str()));
        let advice =
            "In an outage, the others start only on machines that have them. The site's status gives the reasons.";
        let problem = Problem::new(ProblemKind::ImagesInUse, Warning, format!("At {place}, {figures}."), advice);
        found.push(problem.because((!names.is_empty()).then(|| format!("Not available: {names}"))));
    }
    if figures.stale {
        let stale = || sets.iter().filter(|set| set.figures.stale);
        let names = site::some(stale().map(|set| set.name.as_str()));
        let summary = format!("The reports of the images in use at {place} have stopped.");
        let advice =
            "The last reported images stay, but newer ones are not kept. Check the reporter, or delete its set.";
        found.push(
            Problem::new(ProblemKind::StaleImageSet, Warning, summary, advice)
                .since(stale().map(|set| set.reported).min())
                .because((!names.is_empty()).then(|| format!("Stale sets: {names}"))),
        );
    }
    let finish = |problem: Problem| {
        if sets.is_empty() {
            problem.command_for("portolan status --site", site)
        } else {
            problem.command("portolan status")
        }
    };
    found.into_iter().map(|problem| finish(problem.at(site))).collect()
}
