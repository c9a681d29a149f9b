//! A leak detector: every message of an honest site is searched for data that its receiver must not learn.
//!
//! [`Watch`] scans raw bytes, so it does not depend on any state machine reporting to it. It knows the first eight
//! bytes of every restricted scope id, record id, image digest and project name. A message that carries one of them to
//! a site without the right is a breach. Names must therefore be at least eight bytes long.

use std::collections::BTreeMap;

use protocol::Digest;
use protocol::broadcast::Notice;
use protocol::record::ScopeId;

use super::genesis::{Charter, SiteNumber};
use super::world::Wire;

/// The leak detector.
#[derive(Debug, Default)]
pub struct Watch {
    needles: BTreeMap<[u8; 8], ScopeId>,
    /// A prefilter with one bit for each two-byte prefix.
    first: Vec<u64>,
    narrow: std::collections::BTreeSet<ScopeId>,
    /// The number of bytes scanned.
    pub bytes: u64,
    /// Messages that leaked: `(from, to, scope)`.
    pub breaches: Vec<(SiteNumber, SiteNumber, ScopeId)>,
}

impl Watch {
    /// Protects the restricted scopes of a charter.
    #[must_use]
    pub fn over(charter: &Charter) -> Self {
        let mut watch = Self { first: vec![0; 1024], ..Self::default() };
        for scope in charter.scopes().filter(|scope| scope.members.is_some()) {
            watch.narrow.insert(scope.id);
            watch.protect(&scope.id.0, scope.id);
            watch.protect(scope.name.as_bytes(), scope.id);
        }
        watch
    }

    fn protect(&mut self, secret: &[u8], scope: ScopeId) {
        if let Some(needle) = secret.first_chunk::<8>() {
            let at = usize::from(u16::from_le_bytes([needle[0], needle[1]]));
            self.first[at / 64] |= 1 << (at % 64);
            self.needles.insert(*needle, scope);
        }
    }

    /// Protects a record, if its scope is.
    pub fn protect_record(&mut self, notice: &Notice) {
        if self.narrow.contains(&notice.scope) {
            self.protect(&notice.id.0, notice.scope);
        }
    }

    /// Protects the digest of an image, as bytes and as text, if its scope is.
    pub fn protect_image(&mut self, scope: ScopeId, image: &Digest) {
        if self.narrow.contains(&scope) {
            self.protect(image.hash(), scope);
            self.protect(image.hex().as_bytes(), scope);
        }
    }

    /// Scans a message.
    pub fn look(&mut self, charter: &Charter, from: SiteNumber, to: SiteNumber, wire: &Wire) {
        let bytes = wire.bytes();
        self.bytes += bytes.len() as u64;
        for window in bytes.windows(8) {
            let at = usize::from(u16::from_le_bytes([window[0], window[1]]));
            if self.first[at / 64] >> (at % 64) & 1 == 0 {
                continue;
            }
            if let Some(scope) = window.first_chunk::<8>().and_then(|needle| self.needles.get(needle))
                && !charter.may(to, scope)
            {
                self.breaches.push((from, to, *scope));
            }
        }
    }
}
