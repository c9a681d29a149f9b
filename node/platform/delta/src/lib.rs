//! Layer deltas. [`encode`] describes a layer by its differences from *bases*, and [`decode`] rebuilds the very bytes from
//! the bases and that *recipe*, so digests and signatures stay valid. A layer is any blob. [`Sketch`]es choose the bases.
//!
//! Both ends unpack the bases into pages (`base`). The layer then passes in segments of 4 MiB:
//!
//! 1. `gzip` splits it into content, LZ77 matches and framing. Changed deflate streams inside the content become *inner*
//!    segments, which take the same steps.
//! 2. `similar` finds the pages with the old versions of that content: the segment's *reference*.
//! 3. `tar` takes the times out of the file headers. Long runs that the reference has too (`align`) become `copies`, and so
//!    do `approximate` runs with their corrections. zstd compresses the changes between them.
//! 4. `plan` codes the matches, most of which follow from the content and from the matches of the reference.
//!
//! [`tokens`] is a second codec. It takes a fraction of the time and no scratch file, and its recipes are longer. It alone
//! takes zstd layers apart: to the steps above they are plain bytes.
//!
//! The crate opens nothing and reads no clock. Memory does not grow with the layer. A recipe is untrusted: [`Limits`]
//! bound the work, and a reader or writer can cancel it by an error. The caller checks the digest of the result.

mod align;
mod approximate;
mod base;
mod buffer;
mod copies;
mod gzip;
mod plan;
mod recipe;
mod segment;
mod similar;
mod sketch;
mod tar;
pub mod tokens;
mod zstd;

use std::io::{self, Read, Seek, Write};

use crate::base::Base;
use crate::gzip::{Packer, Unpacker};
use crate::recipe::{RecipeReader, RecipeWriter};
use crate::segment::Segment;
use crate::similar::Sampler;
pub use crate::sketch::{Cover, Sketch, is_compressible};

/// The version of a recipe. It changes with anything that both ends compute: segments, inner streams, pages, `align` and
/// all of `plan`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Format {
    /// Read by 0.4.0: one base, only tar and gzip, exact runs, no inner streams.
    V1,
    /// Read by 0.5.0.
    V2,
    /// A recipe of [`tokens`] from the first base, if that takes at most this percentage of the layer, or else as `V2`.
    /// [`encode`] and [`decode`] handle only the latter.
    V3(u8),
    /// As `V3`, and the recipe of [`tokens`] may be one of a zstd layer. Version 0.6.0 does not read it.
    V4(u8),
}

impl Format {
    /// The percentage of a layer with this compression up to which it gets a recipe of [`tokens`], if it can get one.
    #[must_use]
    pub const fn token_percent(self, compression: Compression) -> Option<u8> {
        match (self, compression) {
            (Self::V3(percent), Compression::Gzip) | (Self::V4(percent), _) => Some(percent),
            (Self::V1 | Self::V2, _) | (Self::V3(_), Compression::Zstd) => None,
        }
    }

    const fn magic(self) -> [u8; 4] {
        match self {
            Self::V1 => *b"PLD1",
            Self::V2 | Self::V3(_) | Self::V4(_) => *b"PLD2",
        }
    }
}

/// A compression that [`tokens`] takes apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    /// RFC 1952.
    Gzip,
    /// RFC 8878.
    Zstd,
}

impl Compression {
    /// The compression of a blob that begins with these bytes, of which four are enough.
    #[must_use]
    pub fn of(head: &[u8]) -> Option<Self> {
        if head.starts_with(&gzip::GZIP_MAGIC) {
            Some(Self::Gzip)
        } else {
            zstd::begins_frame(head).then_some(Self::Zstd)
        }
    }
}

/// An empty temporary file, which takes the unpacked bases.
pub trait Scratch: Read + Write + Seek {}

impl<T: Read + Write + Seek> Scratch for T {}

/// Bounds of one call.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Size of the scratch file. A usual base takes 1.5 times its unpacked size.
    pub scratch_bytes: u64,
    /// Unpacked size of each layer.
    pub unpacked_bytes: u64,
    /// Size of the recipe for [`encode`], and of the layer for [`decode`].
    pub output_bytes: u64,
}

/// A reason to move the whole layer instead.
#[derive(Debug, thiserror::Error)]
pub enum DeltaError {
    /// A format that the codec can't reproduce.
    #[error("unsupported format: {0}")]
    Unsupported(&'static str),
    /// A malformed layer or recipe.
    #[error("corrupt input: {0}")]
    Corrupt(&'static str),
    /// One of the [`Limits`] was reached.
    #[error("limit exceeded: {0}")]
    Limit(&'static str),
    /// A reader or writer failed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

type Result<T> = std::result::Result<T, DeltaError>;

/// Writes the recipe that turns `bases` into `layer`, a segment at a time. The same layers give the same recipe.
pub fn encode(
    format: Format,
    bases: Vec<Box<dyn Read + '_>>,
    layer: &mut dyn Read,
    scratch: &mut dyn Scratch,
    recipe: &mut dyn Write,
    limits: Limits,
) -> Result<()> {
    let mut layer = Unpacker::new(layer, format)?;
    let mut sampler = Sampler::default();
    let mut base = Base::unpack(format, bases, scratch, limits, &mut |page| sampler.add_page(page))?;
    let index = sampler.into_index();

    let mut output = Output { writer: recipe, remaining: limits.output_bytes };
    output.write(&format.magic())?;
    let mut writer = RecipeWriter::new(format, index);
    let mut segment = Segment::default();
    loop {
        layer.fill(&mut segment)?;
        segment.check_size(limits)?;
        output.write(&writer.encode(&segment, &mut base)?)?;
        if !segment.advance() {
            return Ok(());
        }
    }
}

/// Rebuilds a layer, a segment at a time. A wrong base or recipe gives an error or wrong bytes.
pub fn decode(
    format: Format,
    bases: Vec<Box<dyn Read + '_>>,
    recipe: &mut dyn Read,
    scratch: &mut dyn Scratch,
    layer: &mut dyn Write,
    limits: Limits,
) -> Result<()> {
    // First, so that the sender can unpack its copy meanwhile.
    let mut base = Base::unpack(format, bases, scratch, limits, &mut |_| ())?;
    let mut magic = [0; 4];
    recipe.read_exact(&mut magic)?;
    if magic != format.magic() {
        return Err(DeltaError::Unsupported("unknown version of the recipe"));
    }

    let mut output = Output { writer: layer, remaining: limits.output_bytes };
    let mut packer = Packer::default();
    let mut reader = RecipeReader::new(format);
    let mut segment = Segment::default();
    loop {
        reader.decode(recipe, &mut segment, &mut base)?;
        segment.check_size(limits)?;
        output.write(&packer.pack(&segment)?)?;
        if !segment.advance() {
            return Ok(());
        }
    }
}

/// A writer that refuses to exceed [`Limits::output_bytes`].
struct Output<'a> {
    writer: &'a mut dyn Write,
    remaining: u64,
}

impl Output<'_> {
    fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.remaining = self.remaining.checked_sub(bytes.len() as u64).ok_or(DeltaError::Limit("output size"))?;
        Ok(self.writer.write_all(bytes)?)
    }
}
