//! Sketches: a few KiB from which the sender estimates how much of a layer another blob has, without reading either.

use std::collections::BTreeSet;
use std::io::Read;

use serde::{Deserialize, Serialize};

use crate::base::read_pages;
use crate::similar::sample_hashes;
use crate::zstd::Decompressor;
use crate::{DeltaError, Format, Limits, Result};

/// A layer of a hundredth of its base still has ten samples to compare.
const SAMPLES: usize = 1024;
/// The fewest samples from which a share is estimated.
const MIN_SAMPLES: usize = 3;
/// A further base must supply this share of its own size, which pays for unpacking it, and this share of the layer.
const MIN_YIELD: f64 = 0.04;
const MIN_SHARE: f64 = 0.005;

/// The lowest hashes among the samples of a blob's unpacked content.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sketch(BTreeSet<u32>);

/// A choice of bases.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Cover {
    /// Their positions among the candidates, the most useful first.
    pub bases: Vec<usize>,
    /// The estimated share of the layer that they have.
    pub share: f64,
}

impl Sketch {
    /// Reads a blob, or as much of it as the limit allows.
    pub fn of(blob: &mut dyn Read, limits: Limits) -> Result<Self> {
        let mut sketch = Self::default();
        let read = read_pages(Format::V2, blob, limits, &mut |page, _, _| {
            let horizon = sketch.horizon();
            sketch.0.extend(sample_hashes(page, 0).into_iter().take_while(|hash| *hash < horizon));
            while sketch.0.len() > SAMPLES {
                sketch.0.pop_last();
            }
            Ok(())
        });
        match read {
            Ok(()) | Err(DeltaError::Limit(_)) => Ok(sketch),
            Err(error) => Err(error),
        }
    }

    /// Reads the content of a zstd blob, which [`Self::of`] takes for plain bytes, as a content recipe does. The sketch of
    /// any other blob is empty, since it has no tokens for a zstd layer.
    pub fn of_zstd(blob: &mut dyn Read, limits: Limits) -> Result<Self> {
        Self::of(&mut Decompressor::new(blob), limits)
    }

    /// Whether it has no samples, and so resembles nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The hash up to which it has all samples.
    fn horizon(&self) -> u32 {
        self.0.last().copied().filter(|_| self.0.len() >= SAMPLES).unwrap_or(u32::MAX)
    }

    /// Takes the candidate that adds most, while one pays. Each comes with its size as a multiple of this layer's.
    #[must_use]
    pub fn cover(&self, candidates: &[(Self, f64)], most: usize) -> Cover {
        let (mut cover, mut missing, mut horizon) = (Cover::default(), self.0.clone(), u32::MAX);
        while cover.bases.len() < most {
            let gains = candidates.iter().enumerate().filter_map(|(at, (other, size))| {
                let known = ..=horizon.min(other.horizon());
                let found = missing.range(known).filter(|hash| other.0.contains(hash)).count();
                let share = found as f64 / self.0.range(known).count() as f64;
                let pays = cover.bases.is_empty() || share >= MIN_SHARE.max(size * MIN_YIELD);
                (found >= MIN_SAMPLES && pays).then_some((at, share, share - size.max(1.0).log2() * MIN_YIELD))
            });
            let Some((at, share, _)) = gains.min_by(|one, other| other.2.total_cmp(&one.2)) else { break };
            missing.retain(|hash| !candidates[at].0.0.contains(hash));
            horizon = horizon.min(candidates[at].0.horizon());
            cover.bases.push(at);
            cover.share += share;
        }
        cover
    }
}

/// Whether a recipe without a base would shrink a blob of which these are samples.
#[must_use]
pub fn is_compressible(samples: &[u8]) -> bool {
    zstd_safe::compress(&mut vec![0; samples.len() / 20 * 17][..], samples, 1).is_ok()
}
