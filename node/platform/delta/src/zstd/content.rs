//! The content of a zstd file, from the library. Only sketches need it.

use std::io::{self, BufRead as _, BufReader, Read};

use zstd_safe::{DCtx, DParameter, InBuffer, OutBuffer};

/// The largest window, 128 MiB, is that of zstd's highest level. The usual levels take up to 8 MiB.
const MAX_WINDOW_LOG: u32 = 27;

/// A reader of the content. It ends at the first frame that is damaged or has a larger window.
pub(crate) struct Decompressor<'a> {
    source: BufReader<&'a mut dyn Read>,
    context: DCtx<'static>,
    has_failed: bool,
}

impl<'a> Decompressor<'a> {
    pub(crate) fn new(source: &'a mut dyn Read) -> Self {
        let mut context = DCtx::create();
        let has_failed = context.set_parameter(DParameter::WindowLogMax(MAX_WINDOW_LOG)).is_err();
        Self { source: BufReader::with_capacity(DCtx::in_size(), source), context, has_failed }
    }
}

impl Read for Decompressor<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while !self.has_failed && !buffer.is_empty() {
            let mut input = InBuffer::around(self.source.fill_buf()?);
            let mut output = OutBuffer::around(&mut *buffer);
            self.has_failed = self.context.decompress_stream(&mut output, &mut input).is_err();
            let is_at_end = input.src.is_empty();
            let consumed = input.pos();
            self.source.consume(consumed);
            if output.pos() > 0 || is_at_end {
                return Ok(output.pos());
            }
        }
        Ok(0)
    }
}
