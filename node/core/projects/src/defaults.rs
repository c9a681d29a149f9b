//! The settings that a new project gets unless its creator names them.

use model::{ModelError, ModelSnapshot};
use protocol::record::governed::Metadata;

use crate::{COMPLETE_PULLS, PUSH_COPIES, PUSH_REGIONS, TAG_FALLBACK, normal};

/// The mesh's setting, such as `auto_scan=true,severity=high`.
pub const SETTING: &str = "project_defaults";

/// The project settings that can have a default. None of them shows or deletes an image.
pub const NAMES: [&str; 11] = [
    "auto_sbom_generation",
    "auto_scan",
    COMPLETE_PULLS,
    "enable_content_trust",
    "enable_content_trust_cosign",
    "prevent_vul",
    PUSH_COPIES,
    PUSH_REGIONS,
    "reuse_sys_cve_allowlist",
    "severity",
    TAG_FALLBACK,
];

/// Reads the value of [`SETTING`].
pub fn parse(text: &str) -> Result<Metadata, ModelError> {
    pairs(text).collect()
}

fn pairs(text: &str) -> impl Iterator<Item = Result<(String, String), ModelError>> {
    text.split(',').map(str::trim).filter(|pair| !pair.is_empty()).map(|pair| {
        let wrong = || ModelError::Invalid(format!("{pair:?} is not NAME=VALUE for one of {}", NAMES.join(", ")));
        let (name, value) = pair.split_once('=').filter(|(name, _)| NAMES.contains(name)).ok_or_else(wrong)?;
        Ok((name.to_owned(), normal(name, value)?))
    })
}

/// Adds the defaults to the settings of a new project. Those of a newer version are skipped.
pub(crate) fn complete(snapshot: &ModelSnapshot, own: Metadata) -> Metadata {
    pairs(&snapshot.configured_text(SETTING).unwrap_or_default()).flatten().chain(own).collect()
}
