//! Looks up the token that the base has for the same content.

use super::Token;
use crate::align::Run;
use crate::segment::Match;

/// The base's choice at a position.
#[derive(Clone, Copy)]
pub(super) enum Hint {
    /// The content is new.
    None,
    /// A token starts here.
    Start(Token),
    /// The rest of a match that started earlier.
    Rest(Token),
}

pub(crate) struct Hints<'a> {
    /// Runs that have not ended, the next one last.
    runs: Vec<Run>,
    matches: &'a [Match],
    /// The first match that has not ended, once the current run was entered.
    cursor: Option<usize>,
}

impl<'a> Hints<'a> {
    pub(crate) fn new(mut runs: Vec<Run>, matches: &'a [Match]) -> Self {
        runs.reverse();
        Self { runs, matches, cursor: None }
    }

    /// Returns the hint for a position of the content, and the length of its run so far. Positions must ascend.
    #[inline]
    pub(super) fn at(&mut self, at: usize) -> (Hint, usize) {
        while self.runs.pop_if(|run| run.end <= at).is_some() {
            self.cursor = None;
        }
        let Some(run) = self.runs.last().filter(|run| run.start <= at) else { return (Hint::None, 0) };
        let source = run.source + (at - run.start);
        let cursor = self
            .cursor
            .get_or_insert_with(|| self.matches.partition_point(|found| found.start() <= source).saturating_sub(1));
        while self.matches.get(*cursor).is_some_and(|found| found.end() <= source) {
            *cursor += 1;
        }
        let hint = match self.matches.get(*cursor) {
            Some(&found) if found.start() == source => Hint::Start(found.into()),
            Some(&found) if found.start() < source => Hint::Rest(Token { len: found.end() - source, ..found.into() }),
            Some(_) | None => Hint::Start(Token::LITERAL),
        };
        (hint, at - run.start)
    }

    /// Returns the base's next `count` matches at their positions in the content, if the run of the last hint has them all.
    pub(super) fn stretch(&self, at: usize, count: usize) -> Option<impl Iterator<Item = Match> + Clone> {
        let (run, next) = (self.runs.last()?, self.matches.get(self.cursor?..)?.get(..count)?);
        let source = |at: usize| run.source + (at - run.start);
        let moved = |found: &Match| Match { at: (found.start() - run.source + run.start) as u32, ..*found };
        let is_within = next.first()?.start() >= source(at) && next.last()?.end() <= source(run.end);
        // A match may reach into the next page of the base, which need not be the next one of the reference.
        (is_within && next.is_sorted_by(|one, other| one.end() <= other.start())).then(|| next.iter().map(moved))
    }
}
