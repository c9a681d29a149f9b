//! Reads a layer that is compressed with zstd, in one frame or in many.

use std::io::{self, BufRead, Read};

use zstd_safe::{DCtx, InBuffer, OutBuffer};

/// The first bytes of a frame.
pub(crate) const MAGIC: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];

/// The unpacked bytes of a stream. The library refuses a window above 128 MiB, which bounds the memory.
pub(crate) struct ZstdDecoder<R> {
    packed: R,
    context: DCtx<'static>,
    is_in_frame: bool,
}

impl<R: BufRead> ZstdDecoder<R> {
    pub(crate) fn new(packed: R) -> Self {
        Self { packed, context: DCtx::create(), is_in_frame: false }
    }
}

impl<R: BufRead> Read for ZstdDecoder<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if buffer.is_empty() {
            return Ok(0);
        }
        loop {
            let mut input = InBuffer::around(self.packed.fill_buf()?);
            let mut output = OutBuffer::around(&mut *buffer);
            let left = self.context.decompress_stream(&mut output, &mut input);
            let left = left.map_err(|code| io::Error::other(zstd_safe::get_error_name(code)))?;
            let read = input.pos();
            let written = output.pos();
            self.packed.consume(read);
            if read + written == 0 {
                return if self.is_in_frame { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(0) };
            }
            self.is_in_frame = left != 0;
            if written > 0 {
                return Ok(written);
            }
        }
    }
}
