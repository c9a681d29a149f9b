//! The format of a recipe: [`MAGIC`], then three sections for each segment. A section follows its length (32 bits, little-endian).
//!
//! | section | bytes |
//! |---|---|
//! | outline | an [`Outline`] in postcard, as a zstd frame |
//! | changes | the content that is not copied, as a zstd frame whose prefix is the reference that is not copied |
//! | plan | the matches, range-coded; empty if there are none |

use std::io::Read;

use serde::{Deserialize, Serialize};
use zstd_safe::{CCtx, CParameter, DCtx};

use crate::align::align;
use crate::base::{Base, PAGE_BYTES, Reference};
use crate::copies::Copies;
use crate::plan::{Hints, Model};
use crate::segment::{FRAMING_BYTES, MAX_CONTENT_BYTES, SEGMENT_BYTES, Segment};
use crate::{DeltaError, Result, tar};

/// The last byte is the version. It changes with anything that both ends compute: segments, pages and all of `plan`.
pub(crate) const MAGIC: [u8; 4] = *b"PLD1";
pub(crate) const MAX_REFERENCE_PAGES: usize = 2 * SEGMENT_BYTES / PAGE_BYTES;
const MAX_SECTION_BYTES: usize = 2 * SEGMENT_BYTES;
const MAX_OUTLINE_BYTES: usize = 4 * FRAMING_BYTES;

const INVALID_OUTLINE: DeltaError = DeltaError::Corrupt("invalid outline of a segment");

#[derive(Serialize, Deserialize)]
struct Outline<'a> {
    /// Pages of the reference, each as its difference from the one before.
    page_steps: Vec<u32>,
    copies: Copies,
    stamps: &'a [u8],
    framing: &'a [u8],
}

/// The model that passes from segment to segment, and buffers that are reused.
#[derive(Default)]
pub(crate) struct SegmentCodec {
    model: Model,
    reference: Reference,
}

impl SegmentCodec {
    pub(crate) fn encode(&mut self, segment: &Segment, pages: &[u32], base: &mut Base<'_>) -> Result<Vec<u8>> {
        base.load(pages, &mut self.reference)?;
        let mut content = segment.content().to_vec();
        let stamps = tar::take_stamps(&mut content, segment.offset);
        let runs = align(&content, &self.reference.content);
        let (copies, changes) = Copies::split(&content, &runs);
        let changes = compress(&changes, &copies.remainder(&self.reference.content)?)?;
        let outline = Outline {
            page_steps: pages.iter().scan(0, |last, &page| Some(page - std::mem::replace(last, page))).collect(),
            copies,
            stamps: &stamps,
            framing: &segment.framing,
        };
        let outline = postcard::to_stdvec(&outline).map_err(|_| INVALID_OUTLINE)?;
        let plan = if segment.matches.is_empty() {
            Vec::new()
        } else {
            self.model.encode(segment, Hints::new(runs, &self.reference.matches))?
        };

        let mut encoded = Vec::new();
        for section in [compress(&outline, &[])?, changes, plan] {
            encoded.extend((section.len() as u32).to_le_bytes());
            encoded.extend(section);
        }
        Ok(encoded)
    }

    pub(crate) fn decode(&mut self, recipe: &mut dyn Read, segment: &mut Segment, base: &mut Base<'_>) -> Result<()> {
        let outline = decompress(&read_section(recipe)?, &[], MAX_OUTLINE_BYTES)?;
        let Outline { page_steps: mut pages, copies, stamps, framing } =
            postcard::from_bytes(&outline).map_err(|_| INVALID_OUTLINE)?;
        if pages.len() > MAX_REFERENCE_PAGES {
            return Err(INVALID_OUTLINE);
        }
        for index in 1..pages.len() {
            pages[index] = pages[index].saturating_add(pages[index - 1]);
        }
        base.load(&pages, &mut self.reference)?;

        let Reference { content: reference, matches } = &self.reference;
        let changes = decompress(&read_section(recipe)?, &copies.remainder(reference)?, MAX_CONTENT_BYTES)?;
        let content = copies.join(&changes, reference)?;
        segment.data.extend_from_slice(&content);
        tar::restore_stamps(&mut segment.data[segment.start..], segment.offset, stamps);
        segment.framing.extend_from_slice(framing);

        let plan = read_section(recipe)?;
        if !plan.is_empty() {
            segment.matches = self.model.decode(&plan, segment, Hints::new(align(&content, reference), matches))?;
        }
        Ok(())
    }
}

fn read_section(recipe: &mut dyn Read) -> Result<Vec<u8>> {
    let mut len = [0; 4];
    recipe.read_exact(&mut len)?;
    let len @ ..=MAX_SECTION_BYTES = u32::from_le_bytes(len) as usize else {
        return Err(DeltaError::Corrupt("overlong section"));
    };
    let mut section = vec![0; len];
    recipe.read_exact(&mut section)?;
    Ok(section)
}

fn compress(bytes: &[u8], prefix: &[u8]) -> Result<Vec<u8>> {
    let mut context = CCtx::create();
    // Few changes wait for the encoder, and many for the link.
    let level = if bytes.len() > SEGMENT_BYTES / 2 { 9 } else { 6 };
    // The window covers reference and content.
    for parameter in
        [CParameter::CompressionLevel(level), CParameter::WindowLog(24), CParameter::EnableLongDistanceMatching(true)]
    {
        context.set_parameter(parameter).map_err(zstd_error)?;
    }
    context.ref_prefix(prefix).map_err(zstd_error)?;
    let mut frame = Vec::with_capacity(zstd_safe::compress_bound(bytes.len()));
    context.compress2(&mut frame, bytes).map_err(zstd_error)?;
    Ok(frame)
}

/// Decompresses in one pass, which allocates no window whatever the frame asks for.
fn decompress(frame: &[u8], prefix: &[u8], most: usize) -> Result<Vec<u8>> {
    let mut context = DCtx::create();
    context.ref_prefix(prefix).map_err(zstd_error)?;
    let mut bytes = Vec::with_capacity(most);
    context.decompress(&mut bytes, frame).map_err(zstd_error)?;
    Ok(bytes)
}

fn zstd_error(code: zstd_safe::ErrorCode) -> DeltaError {
    DeltaError::Corrupt(zstd_safe::get_error_name(code))
}
