//! Builds problems, and orders and bounds their list. Pure.

use std::collections::BTreeMap;

use api_types::overview::rules::Finding;
use api_types::overview::{MeshProblem, MeshProblems, ProblemKind, ProblemSeverity};
use protocol::Timestamp;

/// The most problems of one kind in a response, so that no kind crowds out another.
pub(super) const MAX_OF_KIND: usize = 20;

/// Most characters of a cause. Parts of it come from other sites and from upstreams.
const MAX_CAUSE: usize = 1000;

/// A problem that is being described.
#[derive(Clone, Debug)]
pub(super) struct Problem(MeshProblem);

impl Problem {
    pub(super) fn new(
        kind: ProblemKind,
        severity: ProblemSeverity,
        summary: impl Into<String>,
        advice: impl Into<String>,
    ) -> Self {
        let (summary, advice) = (summary.into(), advice.into());
        Self(MeshProblem {
            kind,
            severity,
            site: None,
            subject: None,
            since: None,
            summary,
            cause: None,
            advice,
            command: None,
        })
    }

    /// A problem that a shared rule found. Its advice starts with the effect.
    pub(super) fn found(kind: ProblemKind, finding: &Finding, summary: impl Into<String>, advice: &str) -> Self {
        Self::new(kind, finding.severity, summary, format!("{} {}", sentence(finding.effect), sentence(advice)))
    }

    pub(super) fn at(self, site: &str) -> Self {
        Self(MeshProblem { site: Some(site.into()), ..self.0 })
    }

    pub(super) fn about(self, subject: &str) -> Self {
        Self(MeshProblem { subject: Some(subject.into()), ..self.0 })
    }

    pub(super) fn since(self, since: impl Into<Option<Timestamp>>) -> Self {
        Self(MeshProblem { since: since.into(), ..self.0 })
    }

    /// Adds each text to the cause as a sentence.
    pub(super) fn because<T: AsRef<str>>(self, texts: impl IntoIterator<Item = T>) -> Self {
        let sentences = texts.into_iter().map(|text| sentence(text.as_ref()));
        let cause = self.0.cause.clone().into_iter().chain(sentences).collect::<Vec<_>>().join(" ");
        Self(MeshProblem { cause: (!cause.is_empty()).then(|| cause.chars().take(MAX_CAUSE).collect()), ..self.0 })
    }

    pub(super) fn command(self, command: &str) -> Self {
        Self(MeshProblem { command: Some(command.into()), ..self.0 })
    }

    /// Sets a command that ends with a name. Users paste it into a shell, so it is omitted if the name is not a plain
    /// word.
    pub(super) fn command_for(self, start: &str, name: &str) -> Self {
        let is_plain = name.starts_with(|c: char| c.is_ascii_alphanumeric())
            && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
        if is_plain { self.command(&format!("{start} {name}")) } else { self }
    }
}

/// A text with a full stop, and with a capital unless it starts with a name such as a host's.
pub(super) fn sentence(text: &str) -> String {
    let mut text = text.trim().to_owned();
    let is_word = text.split([' ', ':', ',']).next().is_some_and(|word| word.chars().all(|c| c.is_ascii_lowercase()));
    if let Some(first) = text.get_mut(..1).filter(|_| is_word) {
        first.make_ascii_uppercase();
    }
    if !text.ends_with(['.', '?']) {
        text.push('.');
    }
    text
}

/// A number with its noun.
pub(super) fn counted(count: usize, one: &str, many: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { many })
}

/// Sorts the most serious first. Within a kind, problems of several sites come first, then the newest.
pub(super) fn ranked(problems: Vec<Problem>) -> MeshProblems {
    let mut problems: Vec<MeshProblem> = problems.into_iter().map(|problem| problem.0).collect();
    // Some times are known only to the second, and must not reorder the list on each request.
    let minute = |problem: &MeshProblem| std::cmp::Reverse(problem.since.map(|since| since.as_secs() / 60));
    problems.sort_by_key(|problem| (problem.severity, problem.kind, problem.site.is_some(), minute(problem)));
    let (all, mut of_kind) = (problems.len(), BTreeMap::<ProblemKind, usize>::new());
    problems.retain(|problem| {
        let count = of_kind.entry(problem.kind).or_default();
        *count += 1;
        *count <= MAX_OF_KIND
    });
    MeshProblems { more: (all - problems.len()) as u64, problems }
}
