//! Rendezvous hashing, which ranks the sites of a region for an image.
//!
//! A score depends only on one site and one digest. So a joining site only takes over images, and a leaving site gives
//! up only its own. All versions in a mesh must rank identically: a change needs a format level.

use super::PlacedSite;
use crate::Digest;

/// A site's rank for one image among the selected sites of its region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyRank {
    /// Its position, from 1.
    pub position: usize,
    /// The number of sites.
    pub of: usize,
    /// The number of absent sites that rank before it.
    pub absent_before: usize,
}

impl CopyRank {
    /// Whether the site holds one of the `copies`, for itself or for an absent site.
    pub(super) const fn holds(self, copies: usize) -> bool {
        self.position - self.absent_before <= copies
    }
}

/// A site with the hash of its name.
#[derive(Clone, Copy, Debug)]
pub(super) struct RankedSite<'a> {
    pub(super) site: &'a PlacedSite,
    seed: u64,
}

fn first_word(bytes: &[u8]) -> u64 {
    bytes.first_chunk().map_or(0, |word| u64::from_le_bytes(*word))
}

impl<'a> RankedSite<'a> {
    pub(super) fn new(site: &'a PlacedSite) -> Self {
        Self { site, seed: first_word(&blake3::derive_key("portolan placement 1", site.name.as_bytes())) }
    }

    /// The finaliser of SplitMix64 over both hashes. The key orders two nodes of one name.
    fn score(&self, digest: &Digest) -> (bool, u64, &'a [u8; 32]) {
        let mut mixed = self.seed ^ first_word(digest.hash());
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (!self.site.ranks_last, mixed ^ (mixed >> 31), &self.site.key.0)
    }

    /// Its rank in a region that includes it.
    pub(super) fn rank_in(&self, region: &[Self], digest: &Digest) -> CopyRank {
        let (own, mut rank) = (self.score(digest), CopyRank { position: 1, of: region.len(), absent_before: 0 });
        for before in region.iter().filter(|other| other.score(digest) > own) {
            rank.position += 1;
            rank.absent_before += usize::from(before.site.absent);
        }
        rank
    }
}

/// Returns the sites of a region that hold the `copies` of an image, best first.
pub(super) fn holders<'a>(
    region: &[RankedSite<'a>],
    digest: &Digest,
    copies: usize,
) -> Vec<(&'a PlacedSite, CopyRank)> {
    let mut scored: Vec<_> = region.iter().map(|one| (std::cmp::Reverse(one.score(digest)), one.site)).collect();
    let most = copies + region.iter().filter(|one| one.site.absent).count();
    if most < scored.len() {
        scored.select_nth_unstable_by_key(most, |(score, _)| *score);
        scored.truncate(most);
    }
    scored.sort_unstable_by_key(|(score, _)| *score);
    let mut absent_before = 0;
    let ranked = scored.into_iter().zip(1..).map(|((_, site), position)| {
        let rank = CopyRank { position, of: region.len(), absent_before };
        absent_before += usize::from(site.absent);
        (site, rank)
    });
    ranked.take_while(|(_, rank)| rank.holds(copies)).collect()
}
