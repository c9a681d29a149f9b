//! The sender's choice of bases, by content. State: the sketch of each blob that was ever compared, while it is stored.

use std::io;

use delta::{DeltaError, Format, Limits, Sketch};
use protocol::Digest;
use protocol::tree::GROUP;
use storage::local_table;
use storage::meta::MetaError;
use tokio::runtime::Handle;

use super::bases::Base;
use super::choice::{METERED, MIN_SHARED, NoDelta, Sender, TOKEN_PERCENTS, choose, search_budget};
use super::codec::Cursor;
use super::recipes::Target;
use crate::Transfers;

// By the digest's hexadecimal digits.
local_table!(SKETCHES: (Digest, Sketch) = "sketch ", POSTCARD, Discard);

/// Most bases of one recipe.
pub(super) const MAX_BASES: usize = 32;

/// The largest base, as a multiple of the layer. Its sketch has only a few samples of that.
const MAX_FACTOR: u64 = 200;

/// The share of a layer from which no further candidate is read.
const COVERED: f64 = 0.99;

/// The content by which a predecessor is recognised, and the share of it that has to be the same.
const BEGINNING: u64 = 4 << 20;
const ALIKE: f64 = 0.8;

/// The content of a blob that is sampled, since a pull waits meanwhile.
const SAMPLED_GZIP: u64 = 768 << 20;
const SAMPLED_PLAIN: u64 = 4 << 30;
pub(super) const GZIP: [u8; 2] = [0x1f, 0x8b];

/// The places at which a blob is tried for compression.
const PROBES: u64 = 16;

impl Transfers {
    /// The bases of a stored layer for a receiver at this rate; none if it only gains from compression. With them
    /// comes this site's result of [`choose`], unless the recipe is begun already.
    pub(super) async fn choose_bases(
        &self,
        target: &Target,
        format: Format,
        candidates: Vec<Base>,
        rate: u64,
    ) -> Result<(Vec<Base>, Option<u8>), NoDelta> {
        let (size, backlog, speed) = (target.size, self.0.deltas.recipes.backlog(target), self.codec_speed());
        let (is_gzip, is_compressible) = self.probe(&target.digest).await.ok_or(NoDelta::Unreadable)?;
        let mut cause = if candidates.is_empty() { NoDelta::NoBase } else { NoDelta::Unrelated };
        let takes_tokens = is_gzip && matches!(format, Format::V3(_));
        let choice = |bases: &[Base], share: f64, backlog| {
            let has_tokens = takes_tokens && bases.len() == 1 && share >= ALIKE;
            let bases = bases.iter().map(|base| base.size).sum();
            choose(size, rate, None, Some(Sender { speed, backlog, is_gzip, bases, share, has_tokens }))
        };
        let best = |base: &Base| choice(std::slice::from_ref(base), 1.0, 0).ok();
        let mut affordable = Vec::from_iter(candidates.iter().filter(|base| base.size / MAX_FACTOR <= size));
        if !affordable.is_empty() && affordable.iter().all(|base| best(base) != Some(TOKEN_PERCENTS[0])) {
            cause = NoDelta::TooSlow;
        }
        affordable.retain(|base| best(base).is_some());
        let is_hasty = cause == NoDelta::TooSlow || format != Format::V3(TOKEN_PERCENTS[0]) && rate != METERED;
        let predecessor = if takes_tokens && is_hasty { self.predecessor(target, &affordable).await } else { None };
        // Sketches read whole layers, as a content recipe does.
        affordable.retain(|base| best(base) == Some(TOKEN_PERCENTS[0]));
        let (bases, share) = match predecessor {
            Some(found) => found,
            None => self.cover(target, affordable, rate).await,
        };
        let options = [(share >= MIN_SHARED).then_some((bases, share)), is_compressible.then(Default::default)];
        for (bases, share) in options.into_iter().flatten() {
            let is_begun = self.recipes(target, format).iter().any(|(known, _)| *known == bases);
            match if is_begun { Ok(None) } else { choice(&bases, share, backlog).map(Some) } {
                Ok(percent) => return Ok((bases, percent)),
                Err(reason) => cause = reason,
            }
        }
        Err(cause)
    }

    /// The earlier version of a large layer: one of its repository and size that begins alike. Finding it reads only the
    /// beginnings, where sketches would read all of both before the first byte is sent.
    async fn predecessor(&self, target: &Target, candidates: &[&Base]) -> Option<(Vec<Base>, f64)> {
        let is_likely =
            |it: &&&Base| it.repository == target.repository && it.size.abs_diff(target.size) <= target.size / 20;
        let (base, layer) =
            ((*candidates.iter().find(is_likely).filter(|_| target.size > BEGINNING)?).clone(), target.digest);
        let compare = move |this: &Self, runtime: &Handle| {
            let beginning = |digest| {
                let (blob, limits) =
                    (this.open_stored(digest, runtime)?, Limits { unpacked_bytes: BEGINNING, ..this.limits(0) });
                Sketch::of(&mut Cursor::new(&*blob.file, this.deadline(0)), limits).map_err(io::Error::other)
            };
            let share = beginning(&layer)?.cover(&[(beginning(&base.digest)?, 1.0)], 1).share;
            Ok((share >= ALIKE).then(|| (vec![base], share)))
        };
        self.0.deltas.sketcher.run(self, compare).await.ok()?
    }

    /// Compares the candidates that have a sketch, and reads the others until too many bytes were read in vain.
    async fn cover(&self, target: &Target, candidates: Vec<&Base>, rate: u64) -> (Vec<Base>, f64) {
        let layer = if candidates.is_empty() { None } else { self.sketch(target.digest).await };
        let Some(layer) = layer else { return Default::default() };
        let (mut compared, mut sketches, mut unread) = (Vec::new(), Vec::new(), Vec::new());
        let weighed = |sketch, base: &Base| (sketch, base.size as f64 / target.size as f64);
        for base in candidates {
            if let Some(sketch) = self.stored_sketch(&base.digest) {
                sketches.push(weighed(sketch, base));
                compared.push(base);
            } else {
                unread.push(base);
            }
        }
        let (mut cover, mut wasted) = (layer.cover(&sketches, MAX_BASES), 0);
        for base in unread {
            if cover.share >= COVERED || wasted >= search_budget(target.size, rate) {
                break;
            }
            sketches.push(weighed(self.sketch(base.digest).await.unwrap_or_default(), base));
            compared.push(base);
            let before = std::mem::replace(&mut cover, layer.cover(&sketches, MAX_BASES));
            wasted += if cover.bases == before.bases { base.size } else { 0 };
        }
        (cover.bases.iter().map(|at| compared[*at].clone()).collect(), cover.share)
    }

    /// Whether a blob is gzip, and whether it is not compressed at all.
    async fn probe(&self, digest: &Digest) -> Option<(bool, bool)> {
        let blob = self.0.parts.store.load_and_keep(digest).await.ok()??;
        let probe = move || {
            let mut samples = vec![0; GROUP];
            for (sample, number) in samples.chunks_mut(GROUP / PROBES as usize).zip(0..) {
                blob.file.read_full_at(sample, blob.size / PROBES * number).ok()?;
            }
            Some((samples.starts_with(&GZIP), delta::is_compressible(&samples)))
        };
        self.0.parts.scope.run_blocking("probe a layer", probe).await.ok()?
    }

    fn stored_sketch(&self, digest: &Digest) -> Option<Sketch> {
        Some(SKETCHES.get(self.0.parts.store.meta(), &format!("{:.64}", digest.hex())).ok()??.1)
    }

    async fn sketch(&self, digest: Digest) -> Option<Sketch> {
        if let Some(sketch) = self.stored_sketch(&digest) {
            return Some(sketch);
        }
        self.0.deltas.sketcher.run(self, move |this, runtime| this.make_sketch(digest, runtime)).await.ok()
    }

    /// A blob that the codec refuses gets an empty sketch, which resembles nothing.
    fn make_sketch(&self, digest: Digest, runtime: &Handle) -> io::Result<Sketch> {
        if let Some(sketch) = self.stored_sketch(&digest) {
            return Ok(sketch);
        }
        let blob = self.open_stored(&digest, runtime)?;
        let mut magic = [0; 2];
        blob.file.read_full_at(&mut magic, 0)?;
        let limits =
            Limits { unpacked_bytes: if magic == GZIP { SAMPLED_GZIP } else { SAMPLED_PLAIN }, ..self.limits(0) };
        let sketch = match Sketch::of(&mut Cursor::new(&*blob.file, self.deadline(blob.size)), limits) {
            Err(DeltaError::Io(error)) if error.kind() != io::ErrorKind::TimedOut => return Err(error),
            made => made.unwrap_or_default(),
        };
        let row = (digest, sketch);
        // On a full disk it is made again.
        drop(
            runtime.block_on(async {
                SKETCHES.put(self.0.parts.store.meta(), format!("{:.64}", digest.hex()), &row).await
            }),
        );
        Ok(row.1)
    }

    /// Removes the sketches of deleted blobs, in another of 256 parts each minute.
    pub(super) async fn expire_sketches(&self) -> Result<(), MetaError> {
        let (meta, part) = (self.0.parts.store.meta(), format!("{:02x}", self.0.parts.clock.now().0 / 60_000 % 256));
        let mut rows = Vec::new();
        for (rest, (digest, _)) in SKETCHES.list(meta, &part)? {
            if meta.held(&digest)?.is_none() {
                rows.push(SKETCHES.removal(format!("{part}{rest}")));
            }
        }
        if rows.is_empty() { Ok(()) } else { meta.put_locals(rows).await }
    }
}
