//! The address of a bucket: `s3://NAME/PREFIX`.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Leaves room for the names of objects within the 1,024 bytes that the clouds allow.
const MAX_LEN: usize = 512;

/// The API of an object store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cloud {
    /// Amazon S3, or a compatible server.
    S3,
    /// Google Cloud Storage.
    Google,
    /// Azure Blob Storage.
    Azure,
}

impl Cloud {
    const fn scheme(self) -> &'static str {
        match self {
            Self::S3 => "s3://",
            Self::Google => "gs://",
            Self::Azure => "az://",
        }
    }
}

/// A bucket, and a prefix in it. It holds no credentials.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct BucketUrl {
    /// The API.
    pub cloud: Cloud,
    /// The name of the bucket; at Azure, of the container.
    pub name: String,
    /// The prefix of all objects, without a slash at either end. It may be empty.
    pub prefix: String,
}

impl FromStr for BucketUrl {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut clouds = [Cloud::S3, Cloud::Google, Cloud::Azure].into_iter();
        let (cloud, path) = clouds.find_map(|cloud| Some((cloud, text.strip_prefix(cloud.scheme())?))).ok_or(
            "write s3://NAME/PREFIX, gs://NAME/PREFIX or az://CONTAINER/PREFIX; a server's address goes into AWS_ENDPOINT_URL",
        )?;
        if path.contains(['@', '?', ':']) {
            return Err("credentials and the server's address go into variables, such as AWS_ENDPOINT_URL".into());
        }
        let path = path.trim_end_matches('/');
        let is_segment = |segment: &str| {
            !matches!(segment, "" | "." | "..")
                && segment.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
        };
        if path.len() > MAX_LEN || !path.split('/').all(is_segment) {
            return Err(format!(
                "name and prefix take letters, digits, `-`, `_` and `.` between slashes, at most {MAX_LEN}"
            ));
        }
        let (name, prefix) = path.split_once('/').unwrap_or((path, ""));
        Ok(Self { cloud, name: name.into(), prefix: prefix.into() })
    }
}

impl fmt::Display for BucketUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let slash = if self.prefix.is_empty() { "" } else { "/" };
        write!(f, "{}{}{slash}{}", self.cloud.scheme(), self.name, self.prefix)
    }
}

impl TryFrom<String> for BucketUrl {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<BucketUrl> for String {
    fn from(url: BucketUrl) -> Self {
        url.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_normalised_or_refused_without_repeating_it() {
        for (text, shown) in [("s3://a/", "s3://a"), ("gs://a.b/c/d/", "gs://a.b/c/d"), ("az://a/B_1", "az://a/B_1")] {
            assert_eq!(text.parse::<BucketUrl>().unwrap().to_string(), shown);
        }
        for text in
            ["", "a", "https://a/b", "s3://", "s3:///a", "s3://a//b", "s3://a/../b", "s3://a/é", "s3://k:pa55@a"]
        {
            assert!(!text.parse::<BucketUrl>().unwrap_err().contains("pa55"), "{text}");
        }
    }
}
