//! The steps that build a segment's tokens: some new ones, and then a run that is copied from the reference.

use super::Token;
use super::columns::{put, put_signed, take, take_signed};
use super::matcher::Run;

/// Foresees the distances of copied matches. Both ends show it all tokens of the layer, in their order.
pub(super) trait Predictor<T> {
    fn pass_new(&mut self, tokens: &[T]);

    /// Adjusts the tokens that were copied from this position of the reference.
    fn predict(&mut self, from: usize, copied: &mut [T]);
}

/// The columns that all formats have.
#[derive(Default)]
pub(super) struct Steps {
    /// For each step: the new tokens, the copied ones after them, and the distance from the last copy in the reference.
    pub(super) inserted: Vec<u8>,
    pub(super) copied: Vec<u8>,
    pub(super) skipped: Vec<u8>,
    /// For each copied match with another distance than foreseen: the copied tokens since the last such, and the difference.
    pub(super) unshifted: Vec<u8>,
    pub(super) shifts: Vec<u8>,
}

impl Steps {
    /// Describes a segment by its runs in the reference. `put_new` gets the tokens before, between and after them.
    pub(super) fn describe<T: Token>(
        &mut self,
        tokens: &[T],
        runs: &[Run],
        reference: &[T],
        predictor: &mut impl Predictor<T>,
        mut put_new: impl FnMut(&[T]),
    ) {
        let mut done = 0;
        let mut source = 0;
        let mut unshifted = 0;
        let mut foreseen = Vec::new();
        for run in runs.iter().map(Some).chain([None]) {
            let new = &tokens[done..run.map_or(tokens.len(), |run| run.at)];
            put(&mut self.inserted, new.len() as u64);
            put_new(new);
            predictor.pass_new(new);
            let Some(run) = run else { break };

            put(&mut self.copied, run.len as u64);
            put_signed(&mut self.skipped, run.from as i64 - source as i64);
            done = run.at + run.len;
            source = run.from + run.len;
            reference[run.from..source].clone_into(&mut foreseen);
            predictor.predict(run.from, &mut foreseen);
            for (token, foreseen) in tokens[run.at..done].iter().zip(&foreseen) {
                if token == foreseen {
                    unshifted += 1;
                } else {
                    put(&mut self.unshifted, std::mem::take(&mut unshifted));
                    put_signed(&mut self.shifts, i64::from(token.distance()) - i64::from(foreseen.distance()));
                }
            }
        }
    }

    /// The inverse of [`Self::describe`]: `take_new` appends so many new tokens. `None` for columns that don't fit each other.
    pub(super) fn apply<T: Token>(
        &self,
        reference: &[T],
        predictor: &mut impl Predictor<T>,
        mut take_new: impl FnMut(usize, &mut Vec<T>) -> Option<()>,
        tokens: &mut Vec<T>,
    ) -> Option<()> {
        let mut inserted = &self.inserted[..];
        let mut copied = &self.copied[..];
        let mut skipped = &self.skipped[..];
        let mut unshifted = &self.unshifted[..];
        let mut shifts = &self.shifts[..];
        let mut source = 0_usize;
        let mut next_shift = take(&mut unshifted);
        let room = |count: u64, used: usize| usize::try_from(count).ok().filter(|it| *it <= T::MAX_IN_SEGMENT - used);
        loop {
            let start = tokens.len();
            take_new(room(take(&mut inserted)?, start)?, tokens)?;
            predictor.pass_new(&tokens[start..]);
            let Some(len) = take(&mut copied) else { return Some(()) };

            let mut at = tokens.len();
            let len = room(len, at)?;
            let from = source.checked_add_signed(take_signed(&mut skipped)?.try_into().ok()?)?;
            tokens.extend_from_slice(reference.get(from..)?.get(..len)?);
            source = from + len;
            predictor.predict(from, &mut tokens[at..]);
            while let Some(gap) = next_shift.filter(|gap| *gap < (tokens.len() - at) as u64) {
                let token = &mut tokens[at + gap as usize];
                *token = token.with_distance(token.distance().wrapping_add(take_signed(&mut shifts)? as u32));
                at += gap as usize + 1;
                next_shift = take(&mut unshifted);
            }
            next_shift = next_shift.map(|gap| gap - (tokens.len() - at) as u64);
        }
    }
}
