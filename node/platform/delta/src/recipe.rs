//! The format of a recipe: the magic of its [`Format`], then the sections of each segment. A section follows its length (32 bits,
//! little-endian), and all but the plan are zstd frames.
//!
//! | section | bytes | version |
//! |---|---|---|
//! | holes | [`Holes`] in postcard. The inner segments follow, each with the sections below | 2 |
//! | outline | an [`Outline`] in postcard | |
//! | runs, gaps, differences | the approximate copies among the changes, and their [`Corrections`] | 2 |
//! | changes | the content that is not copied; the frame's prefix is the reference that is not copied | |
//! | plan | the matches, range-coded; empty if there are none | |

use std::io::Read;
use std::ops::Range;

use serde::{Deserialize, Serialize};
use zstd_safe::{CCtx, CParameter, DCtx};

use crate::align::{Run, align};
use crate::approximate::{Corrections, find_runs};
use crate::base::{Base, PAGE_BYTES, Reference};
use crate::copies::Copies;
use crate::gzip::{InnerStreams, MAX_INNER_SEGMENTS, Packer};
use crate::plan::{Hints, Model};
use crate::segment::{FRAMING_BYTES, MAX_CONTENT_BYTES, SEGMENT_BYTES, Segment, WINDOW};
use crate::similar::PageIndex;
use crate::{DeltaError, Format, Result, buffer, tar};

pub(crate) const MAX_REFERENCE_PAGES: usize = 2 * SEGMENT_BYTES / PAGE_BYTES;
const MAX_SECTION_BYTES: usize = 2 * SEGMENT_BYTES;
const MAX_OUTLINE_BYTES: usize = 4 * FRAMING_BYTES;
/// The shortest exact and approximate runs that are copied. Shorter ones are left to zstd.
const MIN_EXACT_BYTES: usize = 1024;
const MIN_APPROXIMATE_BYTES: usize = 32;

const INVALID_OUTLINE: DeltaError = DeltaError::Corrupt("invalid outline of a segment");

#[derive(Serialize, Deserialize)]
struct Outline<'a> {
    /// Pages of the reference, each as its difference from the one before.
    page_steps: Vec<u32>,
    copies: Copies,
    stamps: &'a [u8],
    framing: &'a [u8],
}

/// The parts of a segment that are coded as zeros, and filled by packing inner segments.
#[derive(Serialize, Deserialize)]
struct Holes {
    segments: usize,
    /// The bytes before each hole, and its own.
    gaps: Vec<u32>,
    lens: Vec<u32>,
}

/// The model that passes from segment to segment, and buffers that are reused.
struct SegmentCodec {
    format: Format,
    model: Model,
    reference: Reference,
}

/// A segment's content, aligned with its reference.
struct Aligned {
    content: Vec<u8>,
    stamps: Vec<u8>,
    runs: Vec<Run>,
}

pub(crate) struct RecipeWriter {
    index: PageIndex,
    outer: SegmentCodec,
    inner: SegmentCodec,
    streams: InnerStreams,
}

impl RecipeWriter {
    pub(crate) fn new(format: Format, index: PageIndex) -> Self {
        Self {
            index,
            outer: SegmentCodec::new(format),
            inner: SegmentCodec::new(format),
            streams: InnerStreams::default(),
        }
    }

    pub(crate) fn encode(&mut self, segment: &Segment, base: &mut Base<'_>) -> Result<Vec<u8>> {
        let pages = self.outer.load(segment, &self.index, base)?;
        let (mut aligned, mut encoded) = (self.outer.align(segment, &[]), Vec::new());
        if self.outer.format > Format::V1 {
            let holes = self.encode_streams(segment, &aligned.runs, base, &mut encoded)?;
            if !holes.is_empty() {
                aligned = self.outer.align(segment, &holes);
            }
        }
        self.outer.encode(segment, &pages, aligned, &mut encoded)?;
        Ok(encoded)
    }

    /// Codes the inner streams that have changed, if that is shorter than their changed bytes. Returns the holes.
    fn encode_streams(
        &mut self,
        segment: &Segment,
        runs: &[Run],
        base: &mut Base<'_>,
        out: &mut Vec<u8>,
    ) -> Result<Vec<Range<usize>>> {
        let changed_bytes = |range: Range<usize>| {
            let Range { start, end } = in_content(segment, &range);
            let overlapping =
                runs[runs.partition_point(|run| run.end <= start)..].iter().take_while(|run| run.start < end);
            (start..end).len() - overlapping.map(|run| (run.start.max(start)..run.end.min(end)).len()).sum::<usize>()
        };
        let (skipped, mut encoded, mut segments) = ((self.streams.skipped(), self.inner.model.clone()), Vec::new(), 0);
        let mut holes = self.streams.unpack(segment, &|range| changed_bytes(range) == 0, &mut |inner| {
            segments += 1;
            inner.check_inner_size(base.limits)?;
            let pages = self.inner.load(inner, &self.index, base)?;
            self.inner.encode(inner, &pages, self.inner.align(inner, &[]), &mut encoded)
        })?;
        // The allowance keeps a long stream that has only just begun.
        if encoded.len() > holes.iter().cloned().map(changed_bytes).sum::<usize>() + MIN_EXACT_BYTES {
            (self.streams, self.inner.model) = skipped;
            (holes, encoded, segments) = Default::default();
        }
        let steps = holes
            .iter()
            .scan(0, |end, hole| Some(((hole.start - std::mem::replace(end, hole.end)) as u32, hole.len() as u32)));
        let (gaps, lens) = steps.unzip();
        write_value(&Holes { segments, gaps, lens }, out)?;
        out.extend(encoded);
        Ok(holes)
    }
}

/// Turns a range of a segment's data into one of its content.
fn in_content(segment: &Segment, range: &Range<usize>) -> Range<usize> {
    range.start.saturating_sub(segment.start)..range.end.saturating_sub(segment.start)
}

pub(crate) struct RecipeReader {
    outer: SegmentCodec,
    inner: SegmentCodec,
    inner_segment: Segment,
    packer: Packer,
}

impl RecipeReader {
    pub(crate) fn new(format: Format) -> Self {
        let (inner_segment, packer) = Default::default();
        Self { outer: SegmentCodec::new(format), inner: SegmentCodec::new(format), inner_segment, packer }
    }

    pub(crate) fn decode(&mut self, recipe: &mut dyn Read, segment: &mut Segment, base: &mut Base<'_>) -> Result<()> {
        if self.outer.format == Format::V1 {
            return self.outer.decode(recipe, segment, base, &|_| Some(()));
        }
        let Holes { segments: segments @ ..=MAX_INNER_SEGMENTS, gaps, lens } = read_value(recipe, &mut Vec::new())?
        else {
            return Err(INVALID_OUTLINE);
        };
        let mut packed = buffer::empty();
        for _ in 0..segments {
            self.inner.decode(recipe, &mut self.inner_segment, base, &|_| Some(()))?;
            self.inner_segment.check_inner_size(base.limits)?;
            packed.extend(self.packer.pack(&self.inner_segment)?);
            self.inner_segment.advance();
            if packed.len() > WINDOW + MAX_CONTENT_BYTES {
                return Err(INVALID_OUTLINE);
            }
        }
        self.outer.decode(recipe, segment, base, &|mut data| {
            let mut packed = &packed[..];
            for (&gap, &len) in gaps.iter().zip(&lens) {
                data.split_off_mut(..gap as usize)?;
                data.split_off_mut(..len as usize)?.copy_from_slice(packed.split_off(..len as usize)?);
            }
            packed.is_empty().then_some(())
        })
    }
}

impl SegmentCodec {
    fn new(format: Format) -> Self {
        Self {
            format,
            model: Model::default(),
            reference: Reference { content: buffer::empty(), matches: buffer::empty() },
        }
    }

    /// Loads the reference of a segment, and returns its pages.
    fn load(&mut self, segment: &Segment, index: &PageIndex, base: &mut Base<'_>) -> Result<Vec<u32>> {
        let pages = index.pages_like(segment, self.format);
        base.load(&pages, &mut self.reference).map(|()| pages)
    }

    fn align(&self, segment: &Segment, holes: &[Range<usize>]) -> Aligned {
        let mut content = buffer::copied(segment.content());
        holes.iter().for_each(|hole| content[in_content(segment, hole)].fill(0));
        let stamps = tar::take_stamps(&mut content, segment.offset);
        Aligned { runs: align(&content, &self.reference.content, self.format), content, stamps }
    }

    fn encode(&mut self, segment: &Segment, pages: &[u32], aligned: Aligned, out: &mut Vec<u8>) -> Result<()> {
        let Aligned { content, stamps, runs } = aligned;
        let (copies, mut changes) = Copies::split(&content, &runs, MIN_EXACT_BYTES);
        let mut remainder = copies.remainder(&self.reference.content)?;
        drop(content);
        let page_steps = pages.iter().scan(0, |last, &page| Some(page - std::mem::replace(last, page))).collect();
        write_value(&Outline { page_steps, copies, stamps: &stamps, framing: &segment.framing }, out)?;
        if self.format > Format::V1 {
            let (copies, rest) = Copies::split(&changes, &find_runs(&changes, &remainder), MIN_APPROXIMATE_BYTES);
            let Corrections { gaps, differences } = Corrections::between(copies.join(&rest, &remainder)?, &changes);
            (changes, remainder) = (rest, copies.remainder(&remainder)?);
            write_value(&copies.into_columns(), out)?;
            write_section(&compress(&gaps, &[])?, out);
            write_section(&compress(&differences, &[])?, out);
        }
        write_section(&compress(&changes, &remainder)?, out);
        let hints = Hints::new(runs, &self.reference.matches);
        write_section(
            &if segment.matches.is_empty() { Vec::new() } else { self.model.encode(segment, hints, self.format)? },
            out,
        );
        Ok(())
    }

    fn decode(
        &mut self,
        recipe: &mut dyn Read,
        segment: &mut Segment,
        base: &mut Base<'_>,
        fill_holes: &dyn Fn(&mut [u8]) -> Option<()>,
    ) -> Result<()> {
        let mut outline = Vec::new();
        let Outline { page_steps: mut pages, copies, stamps, framing } = read_value(recipe, &mut outline)?;
        if pages.len() > MAX_REFERENCE_PAGES {
            return Err(INVALID_OUTLINE);
        }
        for index in 1..pages.len() {
            pages[index] = pages[index].saturating_add(pages[index - 1]);
        }
        base.load(&pages, &mut self.reference)?;

        let Reference { content: reference, matches } = &self.reference;
        let content = copies.join(&self.decode_changes(recipe, &copies.remainder(reference)?)?, reference)?;
        segment.data.extend_from_slice(&content);
        tar::restore_stamps(&mut segment.data[segment.start..], segment.offset, stamps);
        fill_holes(&mut segment.data).ok_or(INVALID_OUTLINE)?;
        segment.framing.extend_from_slice(framing);

        let plan = read_section(recipe)?;
        if !plan.is_empty() {
            let hints = Hints::new(align(&content, reference, self.format), matches);
            segment.matches = self.model.decode(&plan, segment, hints, self.format)?;
        }
        Ok(())
    }

    fn decode_changes(&self, recipe: &mut dyn Read, remainder: &[u8]) -> Result<Vec<u8>> {
        let frame =
            |recipe: &mut dyn Read, prefix: &[u8]| decompress(&read_section(recipe)?, prefix, MAX_CONTENT_BYTES);
        if self.format == Format::V1 {
            return frame(recipe, remainder);
        }
        let copies = Copies::from_columns(read_value(recipe, &mut Vec::new())?);
        let corrections = Corrections { gaps: frame(recipe, &[])?, differences: frame(recipe, &[])? };
        let mut changes = copies.join(&frame(recipe, &copies.remainder(remainder)?)?, remainder)?;
        corrections.apply(&mut changes).map(|()| changes)
    }
}

fn write_value(value: &impl Serialize, out: &mut Vec<u8>) -> Result<()> {
    write_section(&compress(&postcard::to_stdvec(value).map_err(|_| INVALID_OUTLINE)?, &[])?, out);
    Ok(())
}

fn read_value<'a, T: Deserialize<'a>>(recipe: &mut dyn Read, buffer: &'a mut Vec<u8>) -> Result<T> {
    *buffer = decompress(&read_section(recipe)?, &[], MAX_OUTLINE_BYTES)?;
    postcard::from_bytes(buffer).map_err(|_| INVALID_OUTLINE)
}

pub(crate) fn write_section(section: &[u8], out: &mut Vec<u8>) {
    out.extend((section.len() as u32).to_le_bytes());
    out.extend(section);
}

pub(crate) fn read_section(recipe: &mut dyn Read) -> Result<Vec<u8>> {
    let mut len = [0; 4];
    recipe.read_exact(&mut len)?;
    let len @ ..=MAX_SECTION_BYTES = u32::from_le_bytes(len) as usize else {
        return Err(DeltaError::Corrupt("overlong section"));
    };
    let mut section = vec![0; len];
    recipe.read_exact(&mut section)?;
    Ok(section)
}

pub(crate) fn compress(bytes: &[u8], prefix: &[u8]) -> Result<Vec<u8>> {
    let mut context = CCtx::create();
    // A high level pays for much new content, and for changes whose prefix is not far longer.
    let level = if bytes.len() > SEGMENT_BYTES / 2 || (1..16 * bytes.len()).contains(&prefix.len()) { 9 } else { 6 };
    // The window covers reference and content.
    for parameter in
        [CParameter::CompressionLevel(level), CParameter::WindowLog(24), CParameter::EnableLongDistanceMatching(true)]
    {
        context.set_parameter(parameter).map_err(zstd_error)?;
    }
    context.ref_prefix(prefix).map_err(zstd_error)?;
    let mut frame = buffer::empty();
    frame.reserve(zstd_safe::compress_bound(bytes.len()));
    context.compress2(&mut frame, bytes).map_err(zstd_error)?;
    Ok(frame)
}

/// Decompresses in one pass, which allocates no window whatever the frame asks for.
pub(crate) fn decompress(frame: &[u8], prefix: &[u8], most: usize) -> Result<Vec<u8>> {
    let mut context = DCtx::create();
    context.ref_prefix(prefix).map_err(zstd_error)?;
    let mut bytes = buffer::empty();
    bytes.reserve(most);
    context.decompress(&mut bytes, frame).map_err(zstd_error)?;
    if bytes.len() <= most { Ok(bytes) } else { Err(DeltaError::Corrupt("overlong section")) }
}

fn zstd_error(code: zstd_safe::ErrorCode) -> DeltaError {
    DeltaError::Corrupt(zstd_safe::get_error_name(code))
}
