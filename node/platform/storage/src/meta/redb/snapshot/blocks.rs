//! A compressed stream: blocks of zstd, each after its length (u32).

use std::io::{self, Cursor, Read, Write};

/// The most bytes in one block, before compression.
pub(super) const BLOCK: usize = 256 << 10;

const LEVEL: i32 = 1;

/// Writes a block for each call, so it belongs behind a buffer.
pub(super) struct BlockWriter<W>(pub(super) W);

impl<W: Write> Write for BlockWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let bytes = &bytes[..bytes.len().min(BLOCK)];
        let mut packed = Vec::<u8>::with_capacity(zstd_safe::compress_bound(bytes.len()));
        let len = zstd_safe::compress(&mut packed, bytes, LEVEL).map_err(failed)?;
        self.0.write_all(&u32::try_from(len).map_err(io::Error::other)?.to_be_bytes())?;
        self.0.write_all(&packed)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Reads blocks up to the limit of its input.
pub(super) struct BlockReader<R> {
    input: io::Take<R>,
    block: Cursor<Vec<u8>>,
}

impl<R> BlockReader<R> {
    pub(super) fn new(input: io::Take<R>) -> Self {
        Self { input, block: Cursor::new(Vec::with_capacity(BLOCK)) }
    }
}

impl<R: Read> Read for BlockReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.block.position() == self.block.get_ref().len() as u64 && self.input.limit() > 0 {
            let mut len = [0; size_of::<u32>()];
            self.input.read_exact(&mut len)?;
            let mut packed = vec![0; (u32::from_be_bytes(len) as usize).min(zstd_safe::compress_bound(BLOCK))];
            self.input.read_exact(&mut packed)?;
            zstd_safe::decompress(self.block.get_mut(), &packed).map_err(failed)?;
            self.block.set_position(0);
        }
        self.block.read(buffer)
    }
}

fn failed(code: usize) -> io::Error {
    io::Error::other(zstd_safe::get_error_name(code))
}
