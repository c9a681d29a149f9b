//! The problems of images that have too few copies. Pure.

use api_types::copies::{CopyCounts, CopyFinding};
use api_types::overview::ProblemKind;

use super::problem::{Problem, sentence};

pub(super) fn problems(counts: &CopyCounts) -> Vec<Problem> {
    let problem = |CopyFinding { summary, examples, finding }| {
        Problem::found(ProblemKind::Copies, &finding, sentence(&summary), &finding.fix)
            .keyed(finding.effect)
            .because([format!("This concerns {examples}")])
    };
    counts.findings().into_iter().map(problem).collect()
}
