//! The canonical encoding of everything that is signed, hashed or sent between sites.
//!
//! The format is postcard (<https://postcard.jamesmunns.com/wire-format>). Postcard accepts more than it writes (a
//! number may be padded), so [`decode`] re-encodes and compares. A value must have exactly one encoding for its hash to
//! identify it.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// The error for bytes that are not a canonical encoding of the requested type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not the canonical encoding of {0}")]
pub struct NotCanonical(pub &'static str);

/// Encodes a value.
#[must_use]
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    // Fails only for types of unknown length, and this crate has none.
    postcard::to_stdvec(value).unwrap_or_default()
}

/// Decodes a canonical encoding. Trailing bytes are an error.
pub fn decode<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Result<T, NotCanonical> {
    let error = NotCanonical(std::any::type_name::<T>());
    let value = postcard::from_bytes(bytes).map_err(|_| error)?;
    if encode(&value) == bytes { Ok(value) } else { Err(error) }
}

/// Decodes a canonical encoding from the front of `bytes` and returns the remainder.
pub fn take<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Result<(T, &[u8]), NotCanonical> {
    let error = NotCanonical(std::any::type_name::<T>());
    let (value, rest) = postcard::take_from_bytes(bytes).map_err(|_| error)?;
    if encode(&value) == bytes[..bytes.len() - rest.len()] { Ok((value, rest)) } else { Err(error) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_padded_number_and_bytes_left_over_are_refused() {
        assert_eq!(decode::<u32>(&[5]), Ok(5));
        assert!(decode::<u32>(&[0x85, 0]).is_err(), "postcard alone would read 5");
        assert!(decode::<u32>(&[5, 0]).is_err());
        assert!(decode::<Vec<u8>>(&[0xff, 0xff, 0xff, 0xff, 0x0f]).is_err(), "a length is no reason to make room");
    }
}
