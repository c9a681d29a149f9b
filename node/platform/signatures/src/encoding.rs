//! Base64 and dates as the signing tools write them.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use protocol::Timestamp;

pub(crate) fn to_base64(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

/// Decodes either alphabet, with or without padding, as DSSE and protobuf's JSON allow.
pub(crate) fn from_base64(text: &str) -> Result<Vec<u8>, base64::DecodeError> {
    let text = text.trim().trim_end_matches('=');
    STANDARD_NO_PAD.decode(text).or_else(|_| URL_SAFE_NO_PAD.decode(text))
}

/// Converts seconds since 1970 to a timestamp, clamping earlier times to 1970.
pub(crate) fn from_seconds(seconds: i128) -> Timestamp {
    Timestamp(u64::try_from(seconds.max(0).saturating_mul(1000)).unwrap_or(u64::MAX))
}

pub(crate) fn from_rfc3339(text: &str) -> Option<Timestamp> {
    let millis = api_types::utc::parse_millis(text)?;
    Some(Timestamp(u64::try_from(millis).unwrap_or(0)))
}
