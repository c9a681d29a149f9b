//! Finds the runs of tokens that a layer shares with its base. Tokens match by their shapes.

use super::Token;
use super::pages::{MAX_PAGES, PAGE_TOKENS, PageCache, PagedBase, Reference};
use crate::Result;

/// The most entries of the index, which has 8 bytes for each.
const MAX_ENTRIES: u64 = 1 << 21;

/// One in this many positions is an anchor, unless the base is too large for that.
const MIN_SPACING: u64 = 8;

/// The shortest runs that are worth a step: where the last run would go on, near that place, and at an anchor.
const MIN_ALIGNED: usize = 3;
const MIN_NEAR: usize = 6;
const MIN_ANCHORED: usize = 24;

/// The new tokens after which only anchors are tried.
const MAX_ALIGNED_GAP: usize = 1024;

/// The most tokens of the base that are passed for a new one, which is as many as deflate's longest match can replace. A
/// match of zstd can replace 131,072 and its framing has no content, so the work for a token needs this bound.
const MAX_PASSED: usize = 258;

/// The pages that anchors may have loaded at the start of a segment. Two more follow for each page of the layer.
const SPARE_PAGES: usize = 32;

/// `len` tokens at `at` in the segment, and at `from` in the base or the reference.
pub(super) struct Run {
    pub(super) at: usize,
    pub(super) from: usize,
    pub(super) len: usize,
}

/// A hash of the last 16 shapes.
#[derive(Clone, Copy, Default)]
struct RollingHash(u64);

impl RollingHash {
    const ODD: u64 = 0x9e37_79b9_7f4a_7c15;

    fn push(&mut self, token: impl Token) {
        self.0 = (self.0 << 4).wrapping_add(u64::from(token.shape() + 1).wrapping_mul(Self::ODD));
    }

    const fn mixed(self) -> u64 {
        (self.0 ^ self.0 >> 32).wrapping_mul(Self::ODD)
    }
}

/// Anchors: positions in the base that are chosen, and found, by the hash of the tokens before them.
struct Index {
    /// A part of the hash, and the position.
    entries: Vec<(u32, u32)>,
    max_hash: u64,
    hash: RollingHash,
}

impl Index {
    /// For a base of this many bytes, which has between half as many tokens and as many.
    fn for_size(bytes: u64) -> Self {
        let entries = (bytes / MIN_SPACING).clamp(1, MAX_ENTRIES).next_power_of_two();
        let max_hash = u64::MAX / (bytes / entries).max(MIN_SPACING);
        Self { entries: vec![(0, 0); entries as usize], max_hash, hash: RollingHash::default() }
    }

    /// The slot and the check of an anchor.
    fn key(&self, hash: RollingHash) -> Option<(usize, u32)> {
        let mixed = hash.mixed();
        (mixed <= self.max_hash).then(|| ((mixed >> 24) as usize & (self.entries.len() - 1), (hash.0 >> 32) as u32))
    }

    fn add(&mut self, first: u32, tokens: &[impl Token]) {
        for (token, after) in tokens.iter().zip(first + 1..) {
            self.hash.push(*token);
            if let Some((slot, check)) = self.key(self.hash) {
                self.entries[slot] = (check, after);
            }
        }
    }

    fn get(&self, hash: RollingHash) -> Option<usize> {
        let (slot, check) = self.key(hash)?;
        Some(self.entries[slot]).filter(|entry| entry.0 == check && entry.1 > 0).map(|entry| entry.1 as usize)
    }
}

pub(super) struct Matcher<B: PagedBase> {
    base: PageCache<B>,
    index: Index,
    /// The position in the base at which the last run would go on, if the new tokens since replace as much content.
    aligned: usize,
}

impl<B: PagedBase> Matcher<B> {
    /// Indexes a base of this many bytes.
    pub(super) fn new(base: B, bytes: u64) -> Result<Self> {
        let mut index = Index::for_size(bytes);
        let base = PageCache::scan(base, |position, page| index.add(position, page))?;
        Ok(Self { base, index, aligned: 0 })
    }

    /// Returns the runs of a segment, in its order, and the reference in which their sources lie.
    pub(super) fn compare(&mut self, tokens: &[B::Token]) -> Result<(Vec<Run>, Reference<B>)> {
        let mut runs = self.runs(tokens)?;
        let page_of = |position: usize| position / PAGE_TOKENS;
        let mut used = Vec::from_iter(runs.iter().flat_map(|run| page_of(run.from)..=page_of(run.from + run.len - 1)));
        used.sort_unstable();
        used.dedup();
        for run in &mut runs {
            run.from = used.partition_point(|page| *page < page_of(run.from)) * PAGE_TOKENS + run.from % PAGE_TOKENS;
        }
        let reference = self.base.reference(&used);
        self.base.clear();
        Ok((runs, reference))
    }

    /// The runs in the base. Their pages stay loaded.
    fn runs(&mut self, tokens: &[B::Token]) -> Result<Vec<Run>> {
        let base = &mut self.base;
        let (mut runs, mut done, mut at) = (Vec::new(), 0, 0);
        // The bytes of content by which the layer is ahead of `aligned`.
        let (mut lead, mut hash) = (0_isize, RollingHash::default());
        while let Some(&token) = tokens.get(at) {
            let mut found = None;
            if at - done < MAX_ALIGNED_GAP {
                let farthest = self.aligned + MAX_PASSED;
                while lead > 0
                    && self.aligned < farthest
                    && let Some(passed) = base.load(self.aligned, MAX_PAGES)?.first()
                {
                    (lead, self.aligned) = (lead - passed.content_len() as isize, self.aligned + 1);
                }
                let run = extend(&tokens[done..], at - done, self.aligned, base, MAX_PAGES)?;
                found = Some(run).filter(|run| run.len >= if lead == 0 { MIN_ALIGNED } else { MIN_NEAR });
            }
            if let Some(anchor) = self.index.get(hash).filter(|_| found.is_none()) {
                let run = extend(&tokens[done..], at - done, anchor, base, SPARE_PAGES + 2 * at / PAGE_TOKENS)?;
                found = Some(run).filter(|run| run.len >= MIN_ANCHORED);
            }
            if let Some(Run { at: gap, from, len }) = found {
                runs.push(Run { at: done + gap, from, len });
                done += gap + len;
                (at, self.aligned, lead, hash) = (done, from + len, 0, RollingHash::default());
            } else {
                hash.push(token);
                (at, lead) = (at + 1, lead + token.content_len() as isize);
            }
        }
        Ok(runs)
    }
}

/// The run around `at` in the tokens and `from` in the base. Its first page is loaded only within `budget`.
fn extend<B: PagedBase>(
    tokens: &[B::Token],
    at: usize,
    from: usize,
    base: &mut PageCache<B>,
    mut budget: usize,
) -> Result<Run> {
    let (mut before, mut after) = (0, 0);
    loop {
        let old = base.load(from + after, budget)?;
        let same = tokens[at + after..].iter().zip(old).take_while(|(new, old)| new.shape() == old.shape()).count();
        (after, budget) = (after + same, MAX_PAGES);
        if same == 0 || same < old.len() {
            break;
        }
    }
    while before < at.min(from)
        && base.loaded(from - before - 1).first().map(|old| old.shape()) == Some(tokens[at - before - 1].shape())
    {
        before += 1;
    }
    Ok(Run { at: at - before, from: from - before, len: before + after })
}
