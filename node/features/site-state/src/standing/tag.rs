//! The standing of a site with a tag.

use api_types::release::TagSiteState as State;
use protocol::{Digest, RepositoryName, Tag};

use crate::{Reason, ServedTag};

/// The records' word on a tag at one site.
#[derive(Clone, Copy, Debug, Default)]
pub struct TagFacts<'a> {
    /// The version that the site is meant to serve.
    pub expected: Option<Digest>,
    /// Whether that comes from an override.
    pub is_overridden: bool,
    /// Whether it is the program's own tag.
    pub is_program: bool,
    /// The versions that rollbacks have withdrawn.
    pub withdrawn: &'a [Digest],
}

/// The verdict on a site for one tag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TagStanding {
    /// Whether it serves the expected version.
    pub state: State,
    /// The reason why it does not, or not without its uplink.
    pub reason: Option<String>,
    /// The withdrawn version that it serves, by its last word.
    pub withdrawn: Option<Digest>,
}

/// A tag that a site does not serve as it is meant to: it fails there, or a pull gets a withdrawn version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TagFault {
    /// The repository.
    pub name: RepositoryName,
    /// The tag.
    pub tag: Tag,
    /// The verdict.
    pub standing: TagStanding,
}

impl TagFault {
    pub(super) fn fails(&self) -> bool {
        self.standing.state == State::Failing
    }
}

impl std::fmt::Display for TagFault {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "{}:{}: {}", self.name, self.tag, self.standing.reason.as_deref().unwrap_or("it is not served"))
    }
}

/// Decides on a site by its `last` word, and the `doubt` about that.
pub fn with_tag(facts: TagFacts<'_>, last: Option<&ServedTag>, doubt: Option<Reason>) -> TagStanding {
    if facts.is_program && last.is_some_and(|it| !it.upgrades) {
        return TagStanding {
            state: State::Unmanaged,
            reason: Some("it does not upgrade itself".into()),
            withdrawn: None,
        };
    }
    let served = last.and_then(|it| it.served);
    let withdrawn = served.filter(|it| served != facts.expected && facts.withdrawn.contains(it));
    let (state, reason) = match (last, doubt) {
        (Some(answer), None) => by_its_word(facts, answer),
        (_, Some(Reason::Offline)) if withdrawn.is_some() => (State::Offline, Some("it can't be reached".into())),
        (_, Some(Reason::Offline)) => {
            (State::Offline, Some("it can't be reached, and may serve an earlier version".into()))
        }
        (_, Some(Reason::NoAnswer)) => (State::Unknown, Some("it did not answer".into())),
        (_, Some(Reason::Withheld)) => (State::Unknown, Some("residency keeps its answer from this site".into())),
        (_, Some(Reason::Metered | Reason::NotAsked | Reason::Unreported) | None) => {
            (State::Unknown, Some("it has not reported on this tag".into()))
        }
    };
    let warning = withdrawn.map(|digest| format!("it serves the withdrawn version {:.19}", digest.to_string()));
    let reason = warning.into_iter().chain(reason).reduce(|warning, reason| format!("{warning}; {reason}"));
    TagStanding { state, reason, withdrawn }
}

fn by_its_word(facts: TagFacts<'_>, answer: &ServedTag) -> (State, Option<String>) {
    let must_be_stored = facts.is_overridden || answer.upgrades;
    match answer.obstacle.clone() {
        _ if answer.expected != facts.expected => (State::Changing, Some("the change has not reached it yet".into())),
        obstacle if answer.fails => (State::Failing, obstacle),
        obstacle if answer.served != facts.expected || must_be_stored && !answer.stored => (State::Changing, obstacle),
        obstacle => (State::Serving, obstacle.map(|why| format!("{why}: a pull needs the uplink"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_withdrawn_version_is_named_in_every_state_unless_a_hold_wants_it() {
        let [good, bad] = [b"1", b"2"].map(|bytes| Digest::sha256(bytes));
        let facts = TagFacts { expected: Some(good), withdrawn: &[bad], ..TagFacts::default() };
        let held = TagFacts { expected: Some(bad), is_overridden: true, ..facts };
        let serving = |it| ServedTag { expected: Some(it), served: Some(it), stored: true, ..ServedTag::default() };
        let failing = ServedTag { served: None, fails: true, ..serving(good) };
        for (facts, last, doubt, expected) in [
            (facts, Some(serving(good)), None, (State::Serving, None)),
            (facts, Some(serving(good)), Some(Reason::Offline), (State::Offline, None)),
            (facts, Some(serving(bad)), None, (State::Changing, Some(bad))),
            (facts, Some(serving(bad)), Some(Reason::Offline), (State::Offline, Some(bad))),
            (facts, Some(serving(bad)), Some(Reason::NoAnswer), (State::Unknown, Some(bad))),
            (held, Some(serving(bad)), None, (State::Serving, None)),
            (facts, Some(failing), None, (State::Failing, None)),
            (facts, None, Some(Reason::Withheld), (State::Unknown, None)),
        ] {
            let standing = with_tag(facts, last.as_ref(), doubt);
            assert_eq!((standing.state, standing.withdrawn), expected, "{last:?}, {doubt:?}");
            assert_eq!(standing.reason.is_some_and(|it| it.contains("withdrawn")), expected.1.is_some());
        }
    }
}
