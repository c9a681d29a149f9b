//! Request IDs, which tie a response to its log lines.
//!
//! A client may supply one (`X-Request-Id`) if it is short and plain. Otherwise one is generated from eight random
//! per-process characters and a counter, which needs no system call.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use protocol::io::Entropy;

/// Longest id accepted from a client.
pub const MAX: usize = 64;

/// The ID generator of one process.
#[derive(Debug)]
pub struct RequestIds {
    prefix: u32,
    next: AtomicU64,
}

impl RequestIds {
    /// Ids whose first part comes from `entropy`.
    #[must_use]
    pub fn new(entropy: &dyn Entropy) -> Self {
        let mut prefix = [0; 4];
        entropy.fill(&mut prefix);
        Self { prefix: u32::from_be_bytes(prefix), next: AtomicU64::new(1) }
    }

    /// Returns the client's ID if it is safe to echo, or else a new one.
    #[must_use]
    pub fn take(&self, fetched: Option<&str>) -> Arc<str> {
        match fetched {
            Some(id) if is_sane(id) => id.into(),
            Some(_) | None => self.generate(),
        }
    }

    fn generate(&self) -> Arc<str> {
        let (number, mut text) = (self.next.fetch_add(1, Ordering::Relaxed), [b'-'; 25]);
        let end = 10 + (number | 1).ilog2() as usize / 4;
        write_hex(&mut text[..8], self.prefix.into());
        write_hex(&mut text[9..end], number);
        str::from_utf8(&text[..end]).unwrap_or_default().into()
    }
}

fn write_hex(digits: &mut [u8], number: u64) {
    for (place, digit) in digits.iter_mut().rev().enumerate() {
        *digit = b"0123456789abcdef"[(number >> (4 * place)) as usize % 16];
    }
}

fn is_sane(id: &str) -> bool {
    (1..=MAX).contains(&id.len()) && id.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug)]
    struct Zeros;
    impl Entropy for Zeros {
        fn fill(&self, out: &mut [u8]) {
            out.fill(0);
        }
    }

    #[test]
    fn a_plain_id_is_kept_and_anything_else_replaced() {
        let ids = RequestIds::new(&Zeros);
        assert_eq!(&*ids.take(Some("abc-DEF_1")), "abc-DEF_1");
        assert_eq!(&*ids.take(Some("a b")), "00000000-1");
        assert_eq!(&*ids.take(Some("")), "00000000-2");
        assert_eq!(&*ids.take(Some(&"a".repeat(65))), "00000000-3");
        assert_eq!(&*ids.take(None), "00000000-4");
        for number in [0, 15, 16, 0xabc, u64::MAX] {
            let ids = RequestIds { prefix: 0x0123_abcd, next: number.into() };
            assert_eq!(*ids.take(None), format!("0123abcd-{number:x}"));
        }
    }
}
