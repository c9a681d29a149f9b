//! The keys of `[backup]`.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{BucketUrl, Period};

/// Scheduled, incremental back-ups.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[serde(rename = "Backup")]
pub struct BackupConfig {
    /// The folder or bucket (`s3://`, `gs://` or `az://NAME/PREFIX`) for this site's back-ups. Unset: no scheduled back-ups.
    #[schemars(example = "/mnt/backups/portolan")]
    pub to: Option<String>,
    /// The interval between back-ups. Zero: only on request.
    pub every: Period,
    /// The number of back-ups that are kept.
    pub keep: u32,
}

impl Default for BackupConfig {
    fn default() -> Self {
        Self { to: None, every: Period(Duration::from_secs(24 * 3600)), keep: 7 }
    }
}

impl BackupConfig {
    /// Parses `backup.to`.
    ///
    /// # Errors
    /// A description of the mistake, which a checked configuration does not have.
    pub fn location(&self) -> Result<Option<BackupLocation>, String> {
        self.to.as_deref().filter(|to| !to.is_empty()).map(str::parse).transpose()
    }
}

/// The location of incremental back-ups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupLocation {
    /// A folder of this machine.
    Folder(PathBuf),
    /// A prefix in a bucket.
    Bucket(BucketUrl),
}

impl BackupLocation {
    /// Whether the text is meant as a bucket. A mistyped address must not become a folder of this machine.
    #[must_use]
    pub fn names_bucket(text: &str) -> bool {
        let text = text.to_ascii_lowercase();
        text.contains(":/") || ["s3:", "gs:", "az:", "s3//", "gs//", "az//"].iter().any(|start| text.starts_with(start))
    }
}

impl FromStr for BackupLocation {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if Self::names_bucket(text) { text.parse().map(Self::Bucket) } else { Ok(Self::Folder(text.into())) }
    }
}

impl fmt::Display for BackupLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Folder(path) => write!(f, "{}", path.display()),
            Self::Bucket(url) => write!(f, "{url}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistyped_bucket_is_no_folder() {
        for text in ["s3:/images/hq", "s3:images/hq", "S3:images", "gs//images/hq", "https://example.org/images"] {
            assert!(text.parse::<BackupLocation>().is_err(), "{text}");
        }
        for text in ["s3/hq", "/mnt/12:30/"] {
            assert_eq!(text.parse(), Ok(BackupLocation::Folder(text.into())));
        }
    }
}
