//! The sender's choice of bases, by content. State: the sketch of each blob that was ever compared, while it is stored.

use std::io::{self, Read};

use delta::{Compression, DeltaError, Format, Limits, Sketch};
use protocol::Digest;
use protocol::tree::GROUP;
use storage::local_table;
use storage::meta::MetaError;
use tokio::runtime::Handle;

use super::bases::Base;
use super::choice::{METERED, MIN_SHARED, NoDelta, Sender, TOKEN_PERCENTS, choose, search_budget};
use super::codec::{Cursor, compression_of};
use super::recipes::Target;
use crate::Transfers;

// By the digest's hexadecimal digits, and a suffix for the kind.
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
const SAMPLED_UNPACKED: u64 = 768 << 20;
const SAMPLED_PLAIN: u64 = 4 << 30;

/// The places at which a blob is tried for compression.
const PROBES: u64 = 16;

/// The bytes that a sketch samples, which are those that a kind of recipe can copy.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SketchKind {
    /// The content of gzip, and any other blob as it is stored.
    Content,
    /// The content of zstd, which only a token recipe reaches.
    Zstd,
}

impl SketchKind {
    fn key(self, digest: &Digest) -> String {
        format!("{:.64}{}", digest.hex(), if self == Self::Zstd { " zstd" } else { "" })
    }

    fn sketch(self, blob: &mut dyn Read, limits: Limits) -> Result<Sketch, DeltaError> {
        match self {
            Self::Content => Sketch::of(blob, limits),
            Self::Zstd => Sketch::of_zstd(blob, limits),
        }
    }

    /// A token recipe has one base.
    fn max_bases(self) -> usize {
        if self == Self::Zstd { 1 } else { MAX_BASES }
    }
}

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
        let (compression, is_compressible) = self.probe(&target.digest).await.ok_or(NoDelta::Unreadable)?;
        let mut cause = if candidates.is_empty() { NoDelta::NoBase } else { NoDelta::Unrelated };
        let is_gzip = compression == Some(Compression::Gzip);
        let token_percent = compression.and_then(|compression| format.token_percent(compression));
        let takes_tokens = token_percent.is_some();
        let kind = if takes_tokens && !is_gzip { SketchKind::Zstd } else { SketchKind::Content };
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
        let is_hasty = cause == NoDelta::TooSlow || token_percent != Some(TOKEN_PERCENTS[0]) && rate != METERED;
        let predecessor =
            if takes_tokens && is_hasty { self.predecessor(target, kind, &affordable).await } else { None };
        // Sketches read whole layers, as a content recipe does.
        affordable.retain(|base| best(base) == Some(TOKEN_PERCENTS[0]));
        let (bases, share) = match predecessor {
            Some(found) => found,
            None if kind == SketchKind::Zstd => self.cover_zstd(target, &affordable, rate).await,
            None => self.cover(target, kind, &affordable, rate).await,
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
    async fn predecessor(&self, target: &Target, kind: SketchKind, candidates: &[&Base]) -> Option<(Vec<Base>, f64)> {
        let is_likely =
            |it: &&&Base| it.repository == target.repository && it.size.abs_diff(target.size) <= target.size / 20;
        let (base, layer) =
            ((*candidates.iter().find(is_likely).filter(|_| target.size > BEGINNING)?).clone(), target.digest);
        let compare = move |this: &Self, runtime: &Handle| {
            let beginning = |digest| {
                let (blob, limits) =
                    (this.open_stored(digest, runtime)?, Limits { unpacked_bytes: BEGINNING, ..this.limits(0) });
                kind.sketch(&mut Cursor::new(&*blob.file, this.deadline(0)), limits).map_err(io::Error::other)
            };
            let share = beginning(&layer)?.cover(&[(beginning(&base.digest)?, 1.0)], 1).share;
            Ok((share >= ALIKE).then(|| (vec![base], share)))
        };
        self.0.deltas.sketcher.run(self, compare).await.ok()?
    }

    /// The one base of a token recipe, unless others have more of the layer's stored bytes. Several can, if the layer has a
    /// frame for each file as in zstd:chunked.
    async fn cover_zstd(&self, target: &Target, candidates: &[&Base], rate: u64) -> (Vec<Base>, f64) {
        let by_tokens = self.cover(target, SketchKind::Zstd, candidates, rate).await;
        if by_tokens.1 >= COVERED {
            return by_tokens;
        }
        let by_bytes = self.cover(target, SketchKind::Content, candidates, rate).await;
        if by_bytes.1 > by_tokens.1 { by_bytes } else { by_tokens }
    }

    /// Compares the candidates that have a sketch, and reads the others until too many bytes were read in vain.
    async fn cover(&self, target: &Target, kind: SketchKind, candidates: &[&Base], rate: u64) -> (Vec<Base>, f64) {
        let layer = if candidates.is_empty() { None } else { self.sketch(kind, target.digest).await };
        let Some(layer) = layer else { return Default::default() };
        let (mut compared, mut sketches, mut unread) = (Vec::new(), Vec::new(), Vec::new());
        let weighed = |sketch, base: &Base| (sketch, base.size as f64 / target.size as f64);
        for &base in candidates {
            if let Some(sketch) = self.stored_sketch(kind, &base.digest) {
                sketches.push(weighed(sketch, base));
                compared.push(base);
            } else {
                unread.push(base);
            }
        }
        let mut cover = layer.cover(&sketches, kind.max_bases());
        let mut wasted = 0;
        for base in unread {
            if cover.share >= COVERED || wasted >= search_budget(target.size, rate) {
                break;
            }
            let sketch = self.sketch(kind, base.digest).await;
            // A blob that is no zstd was not read, and so takes nothing of the budget.
            if kind == SketchKind::Zstd && sketch.as_ref().is_some_and(Sketch::is_empty) {
                continue;
            }
            sketches.push(weighed(sketch.unwrap_or_default(), base));
            compared.push(base);
            let before = std::mem::replace(&mut cover, layer.cover(&sketches, kind.max_bases()));
            wasted += if cover.bases == before.bases { base.size } else { 0 };
        }
        (cover.bases.iter().map(|at| compared[*at].clone()).collect(), cover.share)
    }

    /// The compression of a blob, and whether it is not compressed at all.
    async fn probe(&self, digest: &Digest) -> Option<(Option<Compression>, bool)> {
        let blob = self.0.parts.store.load_and_keep(digest).await.ok()??;
        let probe = move || {
            let mut samples = vec![0; GROUP];
            for (sample, number) in samples.chunks_mut(GROUP / PROBES as usize).zip(0..) {
                blob.file.read_full_at(sample, blob.size / PROBES * number).ok()?;
            }
            Some((Compression::of(&samples), delta::is_compressible(&samples)))
        };
        self.0.parts.scope.run_blocking("probe a layer", probe).await.ok()?
    }

    fn stored_sketch(&self, kind: SketchKind, digest: &Digest) -> Option<Sketch> {
        Some(SKETCHES.get(self.0.parts.store.meta(), &kind.key(digest)).ok()??.1)
    }

    async fn sketch(&self, kind: SketchKind, digest: Digest) -> Option<Sketch> {
        if let Some(sketch) = self.stored_sketch(kind, &digest) {
            return Some(sketch);
        }
        self.0.deltas.sketcher.run(self, move |this, runtime| this.make_sketch(kind, digest, runtime)).await.ok()
    }

    /// A blob that the codec refuses gets an empty sketch, which resembles nothing.
    fn make_sketch(&self, kind: SketchKind, digest: Digest, runtime: &Handle) -> io::Result<Sketch> {
        if let Some(sketch) = self.stored_sketch(kind, &digest) {
            return Ok(sketch);
        }
        let blob = self.open_stored(&digest, runtime)?;
        let is_unpacked = kind == SketchKind::Zstd || compression_of(&blob)? == Some(Compression::Gzip);
        let limits =
            Limits { unpacked_bytes: if is_unpacked { SAMPLED_UNPACKED } else { SAMPLED_PLAIN }, ..self.limits(0) };
        let sketch = match kind.sketch(&mut Cursor::new(&*blob.file, self.deadline(blob.size)), limits) {
            Err(DeltaError::Io(error)) if error.kind() != io::ErrorKind::TimedOut => return Err(error),
            made => made.unwrap_or_default(),
        };
        let row = (digest, sketch);
        // On a full disk it is made again.
        drop(runtime.block_on(async { SKETCHES.put(self.0.parts.store.meta(), kind.key(&digest), &row).await }));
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
