//! Chooses the children of an index by their platforms. No state.

use std::collections::BTreeSet;

use protocol::Digest;
use serde::Deserialize;

#[derive(Deserialize)]
struct Index {
    #[serde(default)]
    manifests: Vec<IndexChild>,
}

#[derive(Deserialize)]
struct IndexChild {
    digest: Digest,
    platform: Option<ChildPlatform>,
    annotations: Option<ChildAnnotations>,
}

#[derive(Deserialize)]
struct ChildPlatform {
    #[serde(default)]
    os: String,
    #[serde(default)]
    architecture: String,
    variant: Option<String>,
}

#[derive(Deserialize)]
struct ChildAnnotations {
    /// The child about which BuildKit's attestation manifest speaks.
    #[serde(rename = "vnd.docker.reference.digest")]
    attests: Option<String>,
}

impl IndexChild {
    /// Whether it is for `OS/ARCHITECTURE[/VARIANT]`. Without a variant, every variant fits.
    fn is_for(&self, wanted: &str) -> bool {
        let Some(ChildPlatform { os, architecture, variant }) = &self.platform else { return false };
        let implied = match architecture.as_str() {
            "arm64" => "v8",
            "arm" => "v7",
            "amd64" => "v1",
            _ => "",
        };
        let has = [os.as_str(), architecture.as_str(), variant.as_deref().unwrap_or(implied)];
        wanted.split('/').zip(has).all(|(wanted, has)| wanted.eq_ignore_ascii_case(has))
    }
}

/// The children of an index for these platforms; all if none is named.
pub(super) fn children_for(index: &[u8], platforms: &[String]) -> Vec<Digest> {
    let Ok(index) = serde_json::from_slice::<Index>(index) else { return Vec::new() };
    let fits = |child: &&IndexChild| platforms.is_empty() || platforms.iter().any(|wanted| child.is_for(wanted));
    index.manifests.iter().filter(fits).map(|child| child.digest).collect()
}

/// The children that a replication policy places: those for these platforms with their attestations, and those that
/// name no platform. `None` if the platforms can't be read.
pub(super) fn children_to_place(index: &[u8], platforms: &BTreeSet<String>) -> Option<Vec<Digest>> {
    let children = serde_json::from_slice::<Index>(index).ok()?.manifests;
    let fits = |child: &&IndexChild| child.platform.is_none() || platforms.iter().any(|wanted| child.is_for(wanted));
    let chosen: BTreeSet<Digest> = children.iter().filter(fits).map(|child| child.digest).collect();
    let attested = |child: &IndexChild| child.annotations.as_ref()?.attests.as_ref()?.parse::<Digest>().ok();
    let is_placed = |child: &&IndexChild| chosen.contains(&attested(child).unwrap_or(child.digest)) || fits(child);
    Some(children.iter().filter(is_placed).map(|child| child.digest).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn platforms_choose_children_and_a_policy_adds_their_attestations() {
        let [amd, arm, arm64, attested, plain] = [1, 2, 3, 4, 5].map(|n| Digest::sha256(&[n]));
        let index = json!({ "manifests": [
            { "digest": amd, "platform": { "os": "linux", "architecture": "amd64" } },
            { "digest": arm, "platform": { "os": "linux", "architecture": "arm", "variant": "v7" } },
            { "digest": arm64, "platform": { "os": "linux", "architecture": "arm64" } },
            { "digest": attested, "platform": { "os": "unknown", "architecture": "unknown" },
              "annotations": { "vnd.docker.reference.digest": amd } },
            { "digest": plain },
        ] })
        .to_string();
        let words = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        let of = |platforms| children_for(index.as_bytes(), &words(platforms));
        assert_eq!(of(""), [amd, arm, arm64, attested, plain]);
        assert_eq!(of("linux/amd64"), [amd]);
        assert_eq!(of("linux/arm/v7 linux/arm64/v8"), [arm, arm64]);
        assert_eq!((of("linux/arm"), of("linux/arm/v6")), (vec![arm], vec![]));
        let placed = |platforms| children_to_place(index.as_bytes(), &words(platforms).into_iter().collect()).unwrap();
        assert_eq!(placed("Linux/AMD64"), [amd, attested, plain]);
        assert_eq!(placed("linux/arm64"), [arm64, plain]);
    }
}
