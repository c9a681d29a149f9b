//! The encodings of peer messages, of local state, and of values in URLs.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use protocol::{Timestamp, canonical};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The encoding of one type.
#[derive(Debug)]
pub struct Codec<T> {
    /// Returns the bytes of a value.
    pub encode: fn(&T) -> Vec<u8>,
    /// Returns `None` for malformed bytes.
    pub decode: fn(&[u8]) -> Option<T>,
}

impl<T: Serialize + DeserializeOwned> Codec<T> {
    /// See [`canonical`].
    pub const CANONICAL: Self = Self { encode: canonical::encode, decode: |bytes| canonical::decode(bytes).ok() };

    /// The same bytes, read without the check that they are canonical.
    pub const POSTCARD: Self = Self { encode: canonical::encode, decode: |bytes| postcard::from_bytes(bytes).ok() };

    /// JSON, to which a later version can add fields. The keys of maps must be text or numbers.
    pub const JSON: Self = Self {
        encode: |value| serde_json::to_vec(value).unwrap_or_default(),
        decode: |bytes| serde_json::from_slice(bytes).ok(),
    };
}

impl Codec<Vec<u8>> {
    /// The bytes themselves.
    pub const RAW: Self = Self { encode: Vec::clone, decode: |bytes| Some(bytes.to_vec()) };
}

impl Codec<Timestamp> {
    /// Eight bytes, big-endian.
    pub const TIME: Self = Self {
        encode: |time| time.0.to_be_bytes().into(),
        decode: |bytes| Some(Timestamp(u64::from_be_bytes(bytes.try_into().ok()?))),
    };
}

/// Percent-encodes a path segment, or a value of a query or a form.
#[must_use]
pub fn url_encoded(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}
