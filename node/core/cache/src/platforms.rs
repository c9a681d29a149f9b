//! Chooses the children of an index by their platforms, as containerd and Docker do.
//!
//! A platform is written `OS/ARCHITECTURE[/VARIANT]`. Windows adds its build: `windows(10.0.17763)/amd64`.
//!
//! Several children can suit a platform equally. containerd and Docker take the first, and Podman and CRI-O the one in
//! zstd. A site remembers such clients by a fourth part of the platform's name: see [`zstd_platform`].

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use protocol::Digest;
use serde::Deserialize;

/// The longest name of a platform. Names come from indexes, whose authors can write anything.
const MAX_NAME: usize = 64;

/// The distance from a 64-bit machine to the best 32-bit image: more than to any image of its own architecture.
const OTHER_ARCHITECTURE: u32 = 10_000;

#[derive(Deserialize)]
struct Index {
    #[serde(default)]
    manifests: Vec<IndexChild>,
}

#[derive(Deserialize)]
struct IndexChild {
    digest: Digest,
    #[serde(default, rename = "mediaType")]
    media_type: String,
    platform: Option<Platform>,
    annotations: Option<ChildAnnotations>,
}

#[derive(Deserialize)]
struct ChildAnnotations {
    /// The subject of BuildKit's attestation manifest.
    #[serde(rename = "vnd.docker.reference.digest")]
    attests: Option<String>,
    #[serde(rename = "io.github.containers.compression.zstd")]
    zstd: Option<String>,
}

#[derive(Clone, Deserialize)]
struct Platform {
    #[serde(default)]
    os: String,
    #[serde(rename = "os.version")]
    os_version: Option<String>,
    #[serde(default)]
    architecture: String,
    variant: Option<String>,
}

impl Platform {
    fn parse(text: &str) -> Self {
        let mut parts = text.split('/').map(str::to_owned);
        let os = parts.next().unwrap_or_default();
        let (os, os_version) = match os.strip_suffix(')').and_then(|os| os.split_once('(')) {
            Some((os, version)) => (os.to_owned(), Some(version.to_owned())),
            None => (os, None),
        };
        Self { os, os_version, architecture: parts.next().unwrap_or_default(), variant: parts.next() }.normalized()
    }

    /// The same platform in the spelling of the OCI specification.
    fn normalized(&self) -> Self {
        let variant = self.variant.as_deref().filter(|it| !it.is_empty()).map(str::to_ascii_lowercase);
        let variant =
            variant.map(|it| if it.starts_with(|c: char| c.is_ascii_digit()) { format!("v{it}") } else { it });
        let (architecture, variant) = match self.architecture.to_ascii_lowercase().as_str() {
            "i386" => ("386".into(), variant),
            "x86_64" | "x86-64" => ("amd64".into(), variant),
            "aarch64" => ("arm64".into(), variant),
            "armhf" => ("arm".into(), Some("v7".into())),
            "armel" => ("arm".into(), Some("v6".into())),
            other => (other.to_owned(), variant),
        };
        let os = self.os.to_ascii_lowercase();
        // The fourth number is a patch level, which does not decide whether an image runs.
        let build = |version: &String| version.split('.').take(3).collect::<Vec<_>>().join(".");
        let os_version = self.os_version.as_ref().filter(|_| os == "windows").map(build);
        Self { os, os_version, architecture, variant }
    }

    fn implied_variant(&self) -> Option<&'static str> {
        match self.architecture.as_str() {
            "arm64" => Some("v8"),
            "arm" => Some("v7"),
            "amd64" => Some("v1"),
            _ => None,
        }
    }

    /// The variant as a number, where a machine also runs images of lower variants: `v8.2` is 802.
    fn level(&self) -> Option<u32> {
        let implied = self.implied_variant()?;
        let number = self.variant.as_deref().unwrap_or(implied).strip_prefix('v')?;
        let (major, minor) = number.split_once('.').unwrap_or((number, "0"));
        Some(u32::from(major.parse::<u8>().ok()?) * 100 + u32::from(minor.parse::<u8>().ok()?))
    }

    fn has_os_of(&self, image: &Self) -> bool {
        self.os == image.os && self.os_version.as_ref().zip(image.os_version.as_ref()).is_none_or(|(a, b)| a == b)
    }

    /// Returns an image's distance from the best fit for this machine; `None` if it does not run there.
    fn distance_to(&self, image: &Self) -> Option<u32> {
        if !self.has_os_of(image) {
            return None;
        }
        match (self.architecture.as_str(), image.architecture.as_str()) {
            ("amd64", "386") => Some(OTHER_ARCHITECTURE),
            ("arm64", "arm") => Some(OTHER_ARCHITECTURE + 800_u32.checked_sub(image.level()?)?),
            (own, other) if own != other => None,
            _ => match self.level().zip(image.level()) {
                Some((own, other)) => own.checked_sub(other),
                None => (self.variant == image.variant).then_some(0),
            },
        }
    }

    /// Whether an image has this architecture, where no variant was named.
    fn includes(&self, image: &Self) -> bool {
        self.variant.is_none() && self.has_os_of(image) && self.architecture == image.architecture
    }
}

impl fmt::Display for Platform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.os)?;
        if let Some(version) = &self.os_version {
            write!(f, "({version})")?;
        }
        write!(f, "/{}", self.architecture)?;
        let is_usual = |variant: &str| self.architecture != "arm" && Some(variant) == self.implied_variant();
        match self.variant.as_deref().or(self.implied_variant()).filter(|variant| !is_usual(variant)) {
            Some(variant) => write!(f, "/{variant}"),
            None => Ok(()),
        }
    }
}

impl IndexChild {
    fn attested(&self) -> Option<Digest> {
        self.annotations.as_ref()?.attests.as_ref()?.parse().ok()
    }

    fn is_zstd(&self) -> bool {
        self.annotations.as_ref().is_some_and(|it| it.zstd.as_deref() == Some("true"))
    }
}

/// The name for the clients of a platform that prefer zstd: `linux/amd64//zstd`. Version 0.6.0 reads only three parts.
#[must_use]
pub fn zstd_platform(platform: &str) -> String {
    let platform = plain_platform(platform);
    let empty_variant = if platform.matches('/').count() < 2 { "/" } else { "" };
    format!("{platform}{empty_variant}/zstd")
}

/// The platform of a name, whatever its clients prefer.
#[must_use]
pub fn plain_platform(name: &str) -> &str {
    name.strip_suffix("/zstd").filter(|it| it.matches('/').count() == 2).map_or(name, |it| it.trim_end_matches('/'))
}

/// Whether a media type is that of OCI's index or of Docker's manifest list.
pub(super) fn is_index(media_type: &str) -> bool {
    media_type.ends_with(".index.v1+json") || media_type.ends_with(".list.v2+json")
}

/// The children of an index, with normalized platforms.
fn children(index: &[u8]) -> Option<Vec<IndexChild>> {
    let mut children = serde_json::from_slice::<Index>(index).ok()?.manifests;
    children.iter_mut().for_each(|child| child.platform = child.platform.as_ref().map(Platform::normalized));
    Some(children)
}

/// The children of an index for some platforms.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ChildSelection {
    /// The image that a runtime of each platform pulls. A platform without one is left out.
    pub matched: Vec<(String, Digest)>,
    /// The matched images and the nested indexes that a runtime descends into, in index order.
    pub pulled: Vec<Digest>,
    /// The images that suit a platform best. Other clients of that platform may take any of them.
    pub equals: BTreeSet<Digest>,
    /// All these, plus all variants where none was named, children without a platform, and attestations.
    pub placed: Vec<Digest>,
    /// All of the index's attestations, each with the child that it describes.
    pub attestations: BTreeMap<Digest, Digest>,
}

/// Chooses the children for these platforms; `None` if the index can't be read.
pub fn select_children(index: &[u8], platforms: &BTreeSet<String>) -> Option<ChildSelection> {
    let (children, mut matched) = (children(index)?, Vec::new());
    let neutral = || children.iter().filter(|child| child.platform.is_none());
    let (mut pulled, mut placed) = (BTreeSet::new(), BTreeSet::from_iter(neutral().map(|child| child.digest)));
    let mut equals = BTreeSet::new();
    for name in platforms {
        let machine = Platform::parse(name);
        let distance = |child: &IndexChild| {
            let image = child.platform.as_ref()?;
            machine.distance_to(image).or(machine.includes(image).then_some(OTHER_ARCHITECTURE - 1))
        };
        let best = children.iter().filter_map(distance).min();
        let is_best = |child: &&IndexChild| best.is_some() && distance(child) == best;
        let is_variant = |child: &&IndexChild| child.platform.as_ref().is_some_and(|image| machine.includes(image));
        placed.extend(children.iter().filter(|child| is_best(child) || is_variant(child)).map(|child| child.digest));
        let best = || children.iter().filter(is_best);
        equals.extend(best().map(|child| child.digest));
        let prefers_zstd = plain_platform(name) != name;
        let taken = best().find(|child| prefers_zstd && child.is_zstd()).or_else(|| best().next());
        match taken.or_else(|| neutral().find(|child| !is_index(&child.media_type))) {
            Some(child) => {
                pulled.insert(child.digest);
                matched.push((name.clone(), child.digest));
            }
            None => pulled.extend(neutral().map(|child| child.digest)),
        }
    }
    let is_placed =
        |child: &&IndexChild| placed.contains(&child.digest) || child.attested().is_some_and(|it| placed.contains(&it));
    Some(ChildSelection {
        matched,
        equals,
        attestations: children.iter().filter_map(|child| Some((child.digest, child.attested()?))).collect(),
        pulled: children.iter().map(|child| child.digest).filter(|digest| pulled.contains(digest)).collect(),
        placed: children.iter().filter(is_placed).map(|child| child.digest).collect(),
    })
}

/// The runnable children of an index, each with the name of its platform.
pub fn listed_platforms(index: &[u8]) -> Vec<(String, Digest)> {
    runnable(index).map(|(name, child)| (name, child.digest)).collect()
}

/// The same, each with the name for which [`select_children`] chooses it as its clients do.
pub fn pulled_platforms(index: &[u8]) -> Vec<(String, Digest)> {
    runnable(index)
        .map(|(name, child)| (if child.is_zstd() { zstd_platform(&name) } else { name }, child.digest))
        .collect()
}

fn runnable(index: &[u8]) -> impl Iterator<Item = (String, IndexChild)> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-()".contains(c);
    let named = move |child: IndexChild| {
        let name = child.platform.as_ref().filter(|it| it.os != "unknown" && child.attested().is_none())?.to_string();
        (name.len() <= MAX_NAME && name.chars().all(is_plain)).then_some((name, child))
    };
    children(index).unwrap_or_default().into_iter().filter_map(named)
}

#[cfg(test)]
mod tests {

    use serde_json::{Value, json};

    use super::*;

    fn digest(name: &str) -> Digest {
        Digest::sha256(name.as_bytes())
    }

    fn child(name: &str) -> Value {
        let parts: Vec<_> = name.split('/').collect();
        let (os, version) = parts[0].split_once(':').map_or((parts[0], None), |(os, version)| (os, Some(version)));
        let platform = json!({ "os": os, "os.version": version, "architecture": parts[1], "variant": parts.get(2) });
        json!({ "digest": digest(name), "platform": platform })
    }

    fn select(children: &[Value], platform: &str) -> ChildSelection {
        select_children(json!({ "manifests": children }).to_string().as_bytes(), &[platform.to_owned()].into()).unwrap()
    }

    #[test]
    fn a_machine_gets_the_child_that_its_runtime_would_pull() {
        for (machine, listed, chosen) in [
            ("linux/arm/v7", "linux/arm/v5 linux/arm/v6 linux/arm64", Some("linux/arm/v6")),
            ("linux/arm/v7", "linux/arm/v6 linux/arm", Some("linux/arm")),
            ("linux/arm/v6", "linux/arm/v7 linux/arm64", None),
            ("linux/arm/v7", "linux/amd64", None),
            ("linux/arm", "linux/arm/v8", Some("linux/arm/v8")),
            ("linux/arm64", "linux/arm/v7 linux/arm64/v8", Some("linux/arm64/v8")),
            ("linux/arm64", "linux/arm/v6 linux/arm/v7", Some("linux/arm/v7")),
            ("linux/arm64/v8.2", "linux/arm64/v9 linux/aarch64", Some("linux/aarch64")),
            ("Linux/x86_64", "linux/amd64/v3 linux/386 linux/amd64", Some("linux/amd64")),
            ("linux/amd64/v3", "linux/amd64 linux/amd64/v2 linux/amd64/v4", Some("linux/amd64/v2")),
            ("linux/amd64", "windows/amd64 linux/386", Some("linux/386")),
            ("linux/s390x", "linux/ppc64le linux/s390x", Some("linux/s390x")),
            ("windows(10.0.2)/amd64", "windows:10.0.1.5/amd64 windows:10.0.2.7/amd64", Some("windows:10.0.2.7/amd64")),
        ] {
            let found = select(&Vec::from_iter(listed.split(' ').map(child)), machine);
            assert_eq!(found.pulled, Vec::from_iter(chosen.map(digest)), "{machine} among {listed}");
            assert_eq!(found.matched.len(), found.pulled.len());
        }
    }

    #[test]
    fn equally_good_children_all_count_and_each_client_takes_its_own() {
        for platform in ["linux/amd64", "linux/arm/v7"] {
            let mut zstd = child(platform);
            zstd["digest"] = json!(digest("zstd"));
            zstd["annotations"] = json!({ "io.github.containers.compression.zstd": "true" });
            let index = [child(platform), zstd, child("linux/386")];
            let names = pulled_platforms(json!({ "manifests": index }).to_string().as_bytes());
            for (name, taken) in &names[..2] {
                let found = select(&index, name);
                assert_eq!((found.pulled, found.equals), (vec![*taken], [platform, "zstd"].map(digest).into()));
                assert_eq!(plain_platform(name), platform);
            }
            assert_eq!(select(&index[..1], &zstd_platform(platform)).pulled, [digest(platform)]);
        }
        let builds = ["windows:10.0.1.5/amd64", "windows:10.0.2.7/amd64"];
        assert_eq!(select(&builds.map(child), "windows/amd64").equals, builds.map(digest).into());
        assert_eq!(select(&builds.map(child), "windows(10.0.2)/amd64").equals, [digest(builds[1])].into());
    }

    #[test]
    fn a_policy_adds_variants_attestations_and_children_without_a_platform() {
        let mut attestation = child("unknown/unknown");
        attestation["annotations"] = json!({ "vnd.docker.reference.digest": digest("linux/amd64") });
        let plain = json!({ "digest": digest("plain") });
        let index = [child("linux/amd64"), child("linux/amd64/v3"), child("linux/arm/v7"), attestation, plain];
        let placed = ["linux/amd64", "linux/amd64/v3", "unknown/unknown", "plain"].map(digest);
        assert_eq!(select(&index, "linux/amd64").placed, placed);
        assert_eq!(select(&index, "linux/arm/v7").placed, ["linux/arm/v7", "plain"].map(digest));
        assert_eq!(select(&index, "linux/s390x").pulled, [digest("plain")]);
        let listed = listed_platforms(json!({ "manifests": index }).to_string().as_bytes());
        let names: Vec<_> = listed.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names, ["linux/amd64", "linux/amd64/v3", "linux/arm/v7"]);
    }
}
