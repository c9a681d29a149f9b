//! Base64, PEM and dates as the tools write them and as people save them.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use protocol::Timestamp;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

pub(crate) fn to_base64(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

/// Decodes either alphabet, with or without padding, as DSSE and protobuf's JSON allow.
pub(crate) fn from_base64(text: &str) -> Result<Vec<u8>, base64::DecodeError> {
    let text = text.trim().trim_end_matches('=');
    STANDARD_NO_PAD.decode(text).or_else(|_| URL_SAFE_NO_PAD.decode(text))
}

/// One block of a PEM file.
pub(crate) struct Pem<'a> {
    pub(crate) label: &'a str,
    /// The text after the label, up to the next block.
    rest: &'a str,
}

impl Pem<'_> {
    /// The content; `None` if the block is truncated or is not base64.
    pub(crate) fn der(&self) -> Option<Vec<u8>> {
        let (body, _) = self.rest.split_once("-----END ")?;
        // A key copied out of JSON or an environment variable has its line ends spelled out.
        let body = body.replace("\\r", "").replace("\\n", "");
        from_base64(&body.split_whitespace().collect::<String>()).ok()
    }
}

/// Returns the blocks in `text`, ignoring surrounding text and the style of line endings.
pub(crate) fn pem_blocks(text: &str) -> impl Iterator<Item = Pem<'_>> {
    text.split("-----BEGIN ").skip(1).map(|block| {
        let (label, rest) = block.split_once("-----").unwrap_or_default();
        Pem { label, rest }
    })
}

/// Converts seconds since 1970 to a timestamp, clamping earlier times to 1970.
pub(crate) fn from_seconds(seconds: i128) -> Timestamp {
    Timestamp(u64::try_from(seconds.max(0).saturating_mul(1000)).unwrap_or(u64::MAX))
}

pub(crate) fn from_rfc3339(text: &str) -> Option<Timestamp> {
    let millis = OffsetDateTime::parse(text, &Rfc3339).ok()?.unix_timestamp_nanos() / 1_000_000;
    Some(Timestamp(u64::try_from(millis).unwrap_or(0)))
}

pub(crate) fn to_rfc3339(moment: Timestamp) -> String {
    let date = i64::try_from(moment.as_secs()).ok().and_then(|secs| OffsetDateTime::from_unix_timestamp(secs).ok());
    date.and_then(|date| date.format(&Rfc3339).ok()).unwrap_or_else(|| moment.to_string())
}
