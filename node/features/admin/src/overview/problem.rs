//! Builds problems, and orders and bounds their list. Pure.

use std::collections::{BTreeMap, BTreeSet};

use api_types::overview::rules::Finding;
use api_types::overview::{MeshProblem, MeshProblems, ProblemGroup, ProblemKind, ProblemSeverity};
use protocol::Timestamp;

/// The most problems of one kind in a response, so that no kind crowds out another.
pub(super) const MAX_OF_KIND: usize = 20;

/// Most characters of a cause. Parts of it come from other sites and from upstreams.
const MAX_CAUSE: usize = 1000;

/// The hex digits of the hash in an ID.
const HASH: usize = 8;

/// A problem that is being described, and the key that tells it from others of its kind and site.
#[derive(Clone, Debug)]
pub(super) struct Problem(MeshProblem, String);

impl Problem {
    pub(super) fn new(
        kind: ProblemKind,
        severity: ProblemSeverity,
        summary: impl Into<String>,
        advice: impl Into<String>,
    ) -> Self {
        let (summary, advice) = (summary.into(), advice.into());
        Self(
            MeshProblem {
                id: String::new(),
                acknowledged: None,
                kind,
                severity,
                site: None,
                subject: None,
                since: None,
                summary,
                cause: None,
                advice,
                command: None,
                node: None,
            },
            String::new(),
        )
    }

    /// A problem that a shared rule found. Its advice starts with the effect.
    pub(super) fn found(kind: ProblemKind, finding: &Finding, summary: impl Into<String>, advice: &str) -> Self {
        Self::new(kind, finding.severity, summary, format!("{} {}", sentence(finding.effect), sentence(advice)))
    }

    pub(super) fn at(self, site: &str) -> Self {
        Self(MeshProblem { site: Some(site.into()), ..self.0 }, self.1)
    }

    pub(super) fn about(self, subject: &str) -> Self {
        Self(MeshProblem { subject: Some(subject.into()), ..self.0 }, subject.into())
    }

    /// Sets a key other than the subject.
    pub(super) fn keyed(self, key: impl Into<String>) -> Self {
        Self(self.0, key.into())
    }

    /// Gives the problem its ID, `KIND[@SITE][/HASH]`. Acknowledged IDs reach every site, so a key, which may be a private
    /// name, is hashed with a secret. The keys of copies, credentials and ailments have no names, and all
    /// authorities must agree on them.
    pub(super) fn identified(self, salt: &[u8; 32]) -> MeshProblem {
        let Self(problem, key) = self;
        let is_public =
            matches!(problem.kind, ProblemKind::Copies | ProblemKind::CredentialExpiry | ProblemKind::Ailment);
        let salt = if is_public { &[0; 32] } else { salt };
        let site = problem.site.as_ref().map(|site| format!("@{site}"));
        let hash =
            (!key.is_empty()).then(|| format!("/{}", &blake3::keyed_hash(salt, key.as_bytes()).to_hex()[..HASH]));
        MeshProblem { id: [problem.kind.name().to_owned()].into_iter().chain(site).chain(hash).collect(), ..problem }
    }

    pub(super) fn since(self, since: impl Into<Option<Timestamp>>) -> Self {
        Self(MeshProblem { since: since.into(), ..self.0 }, self.1)
    }

    /// Adds each text to the cause as a sentence.
    pub(super) fn because<T: AsRef<str>>(self, texts: impl IntoIterator<Item = T>) -> Self {
        let sentences = texts.into_iter().map(|text| sentence(text.as_ref()));
        let cause = self.0.cause.clone().into_iter().chain(sentences).collect::<Vec<_>>().join(" ");
        Self(
            MeshProblem { cause: (!cause.is_empty()).then(|| cause.chars().take(MAX_CAUSE).collect()), ..self.0 },
            self.1,
        )
    }

    pub(super) fn command(self, command: &str) -> Self {
        Self(MeshProblem { command: Some(command.into()), ..self.0 }, self.1)
    }

    /// Sets a command that ends with a name. Users paste it into a shell, so it is omitted if the name is not a plain
    /// word.
    pub(super) fn command_for(self, start: &str, name: &str) -> Self {
        if is_plain(name) { self.command(&format!("{start} {name}")) } else { self }
    }
}

/// Whether a shell takes a name as one word, and a command not as a flag.
pub(super) fn is_plain(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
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

/// The kind and the site of an ID.
pub(super) fn parse_id(id: &str) -> Option<(ProblemKind, Option<&str>)> {
    let is_hash = |text: &str| text.len() == HASH && text.bytes().all(|digit| digit.is_ascii_hexdigit());
    let start = id.rsplit_once('/').filter(|(_, hash)| is_hash(hash)).map_or(id, |(start, _)| start);
    let (name, site) = start.split_once('@').map_or((start, None), |(name, site)| (name, Some(site)));
    Some((*ProblemKind::ALL.iter().find(|kind| kind.name() == name)?, site))
}

/// Groups sorted problems, in the order of each kind's first.
fn groups(problems: &[MeshProblem]) -> Vec<ProblemGroup> {
    let mut seen = BTreeSet::new();
    let group = |first: &MeshProblem| {
        let members = || problems.iter().filter(|problem| problem.kind == first.kind);
        let sites: BTreeSet<String> = members().filter_map(|problem| problem.site.clone()).collect();
        ProblemGroup {
            kind: first.kind,
            severity: first.severity,
            title: first.kind.title().into(),
            count: members().count() as u64,
            acknowledged: members().filter(|problem| problem.acknowledged.is_some()).count() as u64,
            sites: sites.into_iter().collect(),
        }
    };
    problems.iter().filter(|problem| seen.insert(problem.kind)).map(group).collect()
}

/// Sorts the open and most serious first. Within a kind, problems of several sites come first, then the newest.
pub(super) fn ranked(mut problems: Vec<MeshProblem>) -> MeshProblems {
    // Some times are known only to the second, and must not reorder the list on each request.
    let minute = |problem: &MeshProblem| std::cmp::Reverse(problem.since.map(|since| since.as_secs() / 60));
    problems.sort_by_key(|it| (it.acknowledged.is_some(), it.severity, it.kind, it.site.is_some(), minute(it)));
    let groups = groups(&problems);
    let (all, mut of_kind) = (problems.len(), BTreeMap::<ProblemKind, usize>::new());
    problems.retain(|problem| {
        let count = of_kind.entry(problem.kind).or_default();
        *count += 1;
        *count <= MAX_OF_KIND
    });
    MeshProblems {
        more: (all - problems.len()) as u64,
        problems,
        groups,
        closed_sites: Vec::new(),
        expiries: Vec::new(),
    }
}
