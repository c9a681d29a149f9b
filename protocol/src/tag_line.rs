//! The line of a tag: the versions to which a rollback can go, and those that rollbacks have withdrawn.
//!
//! Each record that moves a tag carries the whole line, so it outlasts cuts and reaches sites that join later.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::release::belongs_to;
use crate::{Digest, Timestamp};

const MAX_GOOD: usize = 8;
const MAX_WITHDRAWN: usize = 16;

/// The recent versions of a tag, newest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TagLine {
    /// The current version and those before it.
    pub good: Vec<Digest>,
    /// The withdrawn versions, each with the time of its rollback.
    pub withdrawn: Vec<(Digest, Timestamp)>,
}

/// A record that sets a tag.
#[derive(Clone, Debug)]
pub struct TagStep {
    /// The new version.
    pub digest: Digest,
    /// Its manifests, if it is an index.
    pub children: Vec<Digest>,
    /// The time of the record.
    pub at: Timestamp,
    /// The recorded line. It is empty in a tag's first record, and in those of 0.5.0 and before.
    pub line: TagLine,
    /// Whether the record has no effect, as after a theft.
    pub is_void: bool,
    /// Whether no other record follows it.
    pub is_head: bool,
}

impl TagLine {
    /// Whether it has no version.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.good.is_empty()
    }

    /// The time at which a version was withdrawn.
    #[must_use]
    pub fn withdrawn_at(&self, digest: &Digest) -> Option<Timestamp> {
        self.withdrawn.iter().find(|(it, _)| it == digest).map(|(_, at)| *at)
    }

    /// Drops the oldest entries above the bounds.
    #[must_use]
    pub fn bounded(mut self) -> Self {
        self.good.truncate(MAX_GOOD);
        self.withdrawn.truncate(MAX_WITHDRAWN);
        self
    }

    /// Makes a version the current one. A rollback withdraws those after it, or the current one if it is not in the line.
    pub fn release(&mut self, digest: Digest, rollback: Option<Timestamp>) {
        if let Some(at) = rollback {
            let newer = self.good.iter().position(|it| *it == digest).unwrap_or(1).min(self.good.len());
            self.withdrawn.splice(..0, self.good.drain(..newer).map(|it| (it, at)));
        }
        self.withdrawn.retain(|(it, _)| *it != digest);
        self.good.retain(|it| *it != digest);
        self.good.insert(0, digest);
    }

    /// The line after these records: oldest first, the live one last. `next` has the children of the version to be set.
    #[must_use]
    pub fn replay(steps: &[TagStep], next: &[Digest]) -> Self {
        let (mut line, mut parts, mut is_trusted) = (Self::default(), BTreeSet::new(), true);
        for (position, step) in steps.iter().enumerate() {
            // Later records have copied what a thief wrote.
            is_trusted &= !step.is_void;
            let is_recorded = is_trusted && !step.line.is_empty();
            let later = steps[position + 1..].iter().filter(|it| !it.is_void).map(|it| it.children.as_slice());
            if step.is_void {
                continue;
            } else if later.chain([next]).any(|index| belongs_to(&step.digest, &step.children, index)) {
                // buildx before 0.22 pushes each child under the tag. They must not push releases off the line.
                parts.insert(step.digest);
                if is_recorded {
                    let mut older = std::mem::replace(&mut line, step.line.clone()).good;
                    older.retain(|it| !line.good.contains(it) && line.withdrawn_at(it).is_none());
                    line.good.extend(older);
                }
            } else if is_recorded {
                parts.remove(&step.digest);
                line = step.line.clone();
            } else {
                // Older sites record no intent, and take every return to a version for a rollback.
                let is_rollback = step.line.is_empty() && line.good.contains(&step.digest)
                    || line.good.first().is_some_and(|current| step.line.withdrawn_at(current).is_some());
                parts.remove(&step.digest);
                line.release(step.digest, is_rollback.then_some(step.at));
            }
            line.good.retain(|it| !parts.contains(it));
        }
        // A rollback holds although a concurrent push has won.
        for (digest, at) in steps.iter().filter(|it| it.is_head && is_trusted).flat_map(|it| &it.line.withdrawn) {
            if line.good.first() != Some(digest) && line.withdrawn_at(digest).is_none() {
                line.good.retain(|it| it != digest);
                line.withdrawn.insert(0, (*digest, *at));
            }
        }
        line.bounded()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plays a history. A digit is a push, a letter a child of the index 9, and `|` a cut. Prefixes: `<` a rollback,
    /// `~` a record of 0.5.0, `!` one that a revocation voids later, `&` one that is concurrent with the last.
    fn play(history: &str) -> TagLine {
        let (mut steps, mut stolen, at) = (Vec::<TagStep>::new(), Vec::new(), Timestamp(1));
        for word in history.split(' ') {
            if word == "|" {
                steps.retain(|it| it.is_head);
                continue;
            }
            let digest = digests(word).pop().unwrap();
            let children = digests(if word.ends_with('9') { "abcdefghij" } else { "" });
            let known = steps.len() - usize::from(word.starts_with('&'));
            let mut line = TagLine::default();
            if !word.starts_with('~') {
                line = TagLine::replay(&steps[..known], &children);
                line.release(digest, word.starts_with('<').then_some(at));
            }
            steps[..known].iter_mut().for_each(|it| it.is_head = false);
            stolen.extend(word.starts_with('!').then_some(steps.len()));
            steps.push(TagStep { digest, children, at, line: line.bounded(), is_void: false, is_head: true });
        }
        stolen.into_iter().for_each(|at| steps[at].is_void = true);
        TagLine::replay(&steps, &[])
    }

    fn digests(names: &str) -> Vec<Digest> {
        names.bytes().map(|name| Digest::sha256(&[name])).collect()
    }

    #[test]
    fn a_line_follows_releases_and_rollbacks() {
        for (history, good, withdrawn) in [
            ("1 2 3 <2 4 |", "421", "3"),
            ("1 2 3 | <1", "1", "32"),
            ("1 2 <1 <1", "1", "2"),
            ("1 2 <1 2", "21", ""),
            ("1 2 1", "12", ""),
            ("1 2 <5", "51", "2"),
            ("0 1 2 3 4 5 6 7 8", "87654321", ""),
            ("~1 ~2 ~3 ~2 4 |", "421", "3"),
            ("1 2 3 <2 | ~4 ~2", "21", "43"),
            ("1 2 <1 &3", "31", "2"),
            ("1 2 <1 &3 4 |", "431", "2"),
            ("1 2 <1 !2 !7 3", "31", "2"),
            ("1 !7 2 1 3 <5", "512", "3"),
            ("1 2 a b c d e f g h i j 9 |", "921", ""),
            ("~1 ~a ~b ~9", "91", ""),
        ] {
            let line = play(history);
            let found = Vec::from_iter(line.withdrawn.iter().map(|it| it.0));
            assert_eq!((line.good, found), (digests(good), digests(withdrawn)), "{history}");
        }
    }
}
