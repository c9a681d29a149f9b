//! Descriptors, the references between pieces of content (image-spec `descriptor.md`).

use std::collections::BTreeMap;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize};

use crate::digest::Digest;
use crate::media_type::MediaType;

/// A reference to content: its media type, size and digest.
///
/// Only the fields a registry acts on are kept. The manifest's exact bytes hold the rest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Descriptor {
    /// The media type of the content.
    pub media_type: MediaType,
    /// Its content address.
    pub digest: Digest,
    /// Its length in bytes.
    pub size: u64,
    /// The kind of artifact, when the content is a manifest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub artifact_type: Option<MediaType>,
    /// Free text by key.
    #[serde(default, deserialize_with = "or_none", skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

impl Descriptor {
    /// Narrows a descriptor of `oci-spec`, which takes any text as a media type and any algorithm in a digest.
    pub(crate) fn narrow(wide: &oci_spec::image::Descriptor) -> Result<Self, String> {
        Ok(Self {
            media_type: parsed(wide.media_type())?,
            digest: parsed(wide.digest())?,
            size: wide.size(),
            artifact_type: wide.artifact_type().as_ref().map(parsed).transpose()?,
            annotations: wide.annotations().clone().into_iter().flatten().collect(),
        })
    }
}

fn parsed<T: FromStr<Err: ToString>>(text: impl AsRef<str>) -> Result<T, String> {
    text.as_ref().parse().map_err(|error: T::Err| error.to_string())
}

/// Accepts `null`, which Go encoders write for an empty map.
fn or_none<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeMap<String, String>, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}
