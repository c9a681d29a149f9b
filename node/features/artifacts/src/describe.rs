//! Extracts an artifact's kind, children and display details from its manifest and config. The input is pushed content
//! and is untrusted.
//!
//! The parts of an image's config that are shown are passed on as JSON and not interpreted. The types of `oci-spec`
//! 0.10 would change them: `Config` drops `Healthcheck`, `Platform` drops `os.version`, `Arch` reads `armbe` as
//! `arm64be`, `History` drops unknown members, and `ImageConfiguration` refuses a config without `rootfs` or with one
//! mistyped member.

use std::borrow::Cow;
use std::collections::BTreeMap;

use content::COSIGN_SIGNATURE;
use protocol::{Digest, media_type};
use serde::Deserialize;
use serde_json::{Map, Value};
use storage::meta::StoredManifest;

/// The bytes of manifests and configs read for one response.
const MAX_READ: u64 = 8 << 20;

/// Memory that they may take once parsed, by [`parsed_size`]. The largest manifest fits.
const MAX_PARSED: u64 = 48 << 20;

/// The children of indexes looked up for one response.
const MAX_CHILDREN: usize = 2000;

/// The most tags in one response, and the number that each artifact may show regardless of the others.
const MAX_TAGS: (usize, usize) = (10_000, 100);

/// The remaining read budget of a response.
#[derive(Debug)]
pub(super) struct ReadBudget {
    bytes: u64,
    parsed: u64,
    children: usize,
    tags: usize,
    /// The immutability rules of the last project, so that its artifacts share them.
    pub(super) immutable: Option<(protocol::ProjectName, protocol::view::ImmutableTags)>,
}

impl Default for ReadBudget {
    fn default() -> Self {
        Self { bytes: MAX_READ, parsed: MAX_PARSED, children: MAX_CHILDREN, tags: MAX_TAGS.0, immutable: None }
    }
}

/// Estimates the memory that JSON takes as a tree. Many small objects take a hundred times their text.
fn parsed_size(json: &[u8]) -> u64 {
    let (mut size, mut in_string, mut is_escaped) = (json.len() as u64, false, false);
    for byte in json {
        match byte {
            b'"' if !is_escaped => in_string = !in_string,
            b'{' if !in_string => size += 640,
            b'[' if !in_string => size += 128,
            b',' | b':' if !in_string => size += 40,
            _ => {}
        }
        is_escaped = *byte == b'\\' && !is_escaped;
    }
    size
}

impl ReadBudget {
    /// Whether this manifest or config, which was read, may also be parsed.
    pub(super) fn takes_parsed(&mut self, json: &[u8]) -> bool {
        self.parsed.checked_sub(parsed_size(json)).map(|left| self.parsed = left).is_some()
    }

    pub(super) const fn takes(&mut self, size: u64) -> bool {
        let fits = size <= self.bytes;
        if fits {
            self.bytes -= size;
        }
        fits
    }

    /// Most tags of the next artifact.
    pub(super) fn tags(&self) -> usize {
        self.tags.max(MAX_TAGS.1)
    }

    pub(super) const fn has_tags(&mut self, count: usize) {
        self.tags = self.tags.saturating_sub(count);
    }

    pub(super) const fn takes_child(&mut self) -> bool {
        let fits = self.children > 0;
        if fits {
            self.children -= 1;
        }
        fits
    }
}

/// The details extracted from a manifest.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Described {
    /// `IMAGE`, `CHART` and the like, as Harbor calls them.
    pub kind: String,
    /// The media type of its config; its own when it has none.
    pub media_type: String,
    /// Its declared artifact type.
    pub artifact_type: Option<String>,
    /// Its annotations.
    pub annotations: BTreeMap<String, String>,
    /// Its config's digest and size.
    pub config: Option<(Digest, u64)>,
    /// The children of an index.
    pub children: Vec<Child>,
    /// The displayed fields of its config.
    pub extra: Map<String, Value>,
    /// The additions that it has by the paths of its layers: `readme.md`, `license`, `files`. Empty for an image.
    pub file_additions: Vec<&'static str>,
}

/// A child of an index.
#[derive(Clone, Debug, PartialEq, Deserialize)]
pub struct Child {
    /// Its digest.
    pub digest: Digest,
    /// Its id; 0 if it is absent or there are too many children.
    #[serde(skip)]
    pub id: u32,
    /// Its platform.
    #[serde(default)]
    pub platform: Option<Platform>,
    /// Its annotations in the index.
    #[serde(default)]
    pub annotations: Option<BTreeMap<String, String>>,
    /// Its alternative download URLs.
    #[serde(default)]
    pub urls: Option<Vec<String>>,
}

/// The platform of a child.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Platform {
    /// The processor.
    pub architecture: String,
    /// The operating system.
    pub os: String,
    /// Its version.
    #[serde(rename = "os.version")]
    pub os_version: String,
    /// The required features of the operating system.
    #[serde(rename = "os.features")]
    pub os_features: Vec<String>,
    /// The processor's variant.
    pub variant: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Body {
    artifact_type: Option<String>,
    config: Option<Config>,
    // Parsed one by one, so that a malformed entry does not affect the others.
    manifests: Vec<Value>,
    annotations: Option<BTreeMap<String, String>>,
}

/// The fields of a manifest that determine its kind. The rest, which may be long, is skipped.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Types<'a> {
    #[serde(borrow)]
    artifact_type: Option<Cow<'a, str>>,
    #[serde(borrow)]
    config: Option<ConfigType<'a>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ConfigType<'a> {
    #[serde(borrow)]
    media_type: Cow<'a, str>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Config {
    media_type: String,
    digest: Digest,
    size: u64,
}

impl Described {
    /// Parses a manifest, ignoring the parts that can't be read.
    #[must_use]
    pub fn read(stored: &StoredManifest) -> Self {
        let own = stored.media_type.as_str();
        let body: Body = serde_json::from_slice(&stored.bytes).unwrap_or_default();
        let config = body.config;
        let of_config = config.as_ref().map(|config| config.media_type.as_str());
        let (media_type, kind) = media_type_and_kind(own, of_config, body.artifact_type.as_deref());
        let children = body.manifests.into_iter().filter_map(|child| serde_json::from_value(child).ok());
        Self {
            file_additions: if kind == "IMAGE" { Vec::new() } else { crate::files::additions(&stored.bytes) },
            kind,
            children: children.collect(),
            media_type,
            artifact_type: body.artifact_type,
            annotations: body.annotations.unwrap_or_default(),
            config: config.map(|config| (config.digest, config.size)),
            extra: Map::new(),
        }
    }

    /// Whether it is a single image rather than an index.
    #[must_use]
    pub fn is_image(&self) -> bool {
        self.kind == "IMAGE" && self.config.is_some()
    }

    /// Whether it is a chart.
    #[must_use]
    pub fn is_chart(&self) -> bool {
        self.kind == "CHART" && self.config.is_some()
    }

    /// Whether any of its config is displayed.
    pub(super) fn shows_config(&self) -> bool {
        self.is_image() || matches!(self.kind.as_str(), "CHART" | "WASM" | "CNAI" | "MODEL")
    }
}

/// Returns a manifest's media type and kind like [`Described::read`], but cheaply enough for thousands.
pub(super) fn types(stored: &StoredManifest) -> (String, String) {
    let Types { artifact_type, config } = serde_json::from_slice(&stored.bytes).unwrap_or_default();
    let of_config = config.as_ref().map(|config| &*config.media_type);
    media_type_and_kind(stored.media_type.as_str(), of_config, artifact_type.as_deref())
}

fn media_type_and_kind(own: &str, of_config: Option<&str>, artifact_type: Option<&str>) -> (String, String) {
    let media_type = of_config.unwrap_or(own);
    // The empty config does not identify the kind, and a model's config is less specific than its artifact type.
    let said = artifact_type
        .filter(|said| media_type == media_type::OCI_EMPTY || (MODELS.contains(said) && kind(media_type) == "MODEL"));
    let is_index = matches!(own, media_type::OCI_INDEX | media_type::DOCKER_LIST);
    (media_type.to_owned(), if is_index { "IMAGE".to_owned() } else { kind(said.unwrap_or(media_type)) })
}

/// The artifact types of models, by the CNCF's specification and by its earlier name.
const MODELS: [&str; 2] =
    ["application/vnd.cncf.model.manifest.v1+json", "application/vnd.cnai.model.manifest.v1+json"];

/// Returns Harbor's kind for an artifact whose config has this media type.
fn kind(media_type: &str) -> String {
    match media_type {
        "application/vnd.oci.image.config.v1+json" | "application/vnd.docker.container.image.v1+json" => "IMAGE".into(),
        "application/vnd.cncf.helm.config.v1+json" => "CHART".into(),
        "application/vnd.wasm.config.v1+json" | "application/vnd.wasm.config.v0+json" => "WASM".into(),
        "application/vnd.goharbor.harbor.sbom.v1" | "application/spdx+json" | "application/vnd.cyclonedx+json" => {
            "SBOM".into()
        }
        "application/vnd.docker.ai.model.config.v0.1+json" => "MODEL".into(),
        model if MODELS.contains(&model) => "CNAI".into(),
        other => {
            // application/vnd.{organisation}.{type}.config.{version}
            let rest = other.strip_prefix("application/vnd.").and_then(|rest| rest.split_once('.'));
            let parts = rest.and_then(|(_, rest)| rest.rsplit_once(".config."));
            let named = parts.filter(|(name, version)| !name.is_empty() && !version.contains('.'));
            named.map_or_else(|| "UNKNOWN".into(), |(name, _)| name.to_uppercase())
        }
    }
}

/// The UTF-16 unit of the `\uXXXX` that the text begins with.
fn escaped_unit(text: &[u8]) -> Option<u16> {
    let digits = text.strip_prefix(br"\u")?.get(..4)?;
    u16::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
}

/// The members of a config. Half a surrogate pair becomes the replacement character, as in Go.
fn members(config: &[u8]) -> Option<Map<String, Value>> {
    if let Ok(members) = serde_json::from_slice(config) {
        return Some(members);
    }
    let (mut text, mut at) = (config.to_vec(), 0_usize);
    while at < text.len() {
        at += match (escaped_unit(&text[at..]), text.get(at + 6..).and_then(escaped_unit)) {
            (Some(0xD800..=0xDBFF), Some(0xDC00..=0xDFFF)) => 12,
            (Some(0xD800..=0xDFFF), _) => {
                text[at + 2..at + 6].copy_from_slice(b"fffd");
                6
            }
            _ if text[at] == b'\\' => 2,
            _ => 1,
        };
    }
    serde_json::from_slice(&text).ok()
}

/// Returns the displayed fields of a config: for an image those that Harbor shows, for a chart all.
pub(super) fn extra(kind: &str, config: &[u8]) -> Map<String, Value> {
    let Some(mut config) = members(config) else { return Map::new() };
    if kind != "IMAGE" {
        return config;
    }
    let shown = ["architecture", "author", "config", "created", "os"];
    shown.iter().filter_map(|name| config.remove_entry(*name)).collect()
}

/// Returns an image's build steps; `None` if its config is invalid.
pub(super) fn history(config: &[u8]) -> Option<Value> {
    let mut config = members(config)?;
    Some(config.remove("history").filter(Value::is_array).unwrap_or_else(|| Value::Array(Vec::new())))
}

/// Returns Harbor's type name for an accessory.
#[must_use]
pub fn accessory_kind(artifact_type: Option<&str>) -> &'static str {
    match artifact_type {
        Some(COSIGN_SIGNATURE | "application/vnd.dev.sigstore.bundle.v0.3+json") => "signature.cosign",
        Some("application/vnd.cncf.notary.signature") => "signature.notation",
        Some("application/vnd.goharbor.harbor.sbom.v1") => "sbom.harbor",
        Some(_) | None => "subject.accessory",
    }
}

/// The annotation of an SBOM that a site made.
pub const MADE_BY: &str = "dev.portolan.scanner";

/// The formats of SBOMs, the preferred first.
pub const SBOM_TYPES: [&str; 2] = ["application/vnd.cyclonedx+json", "application/spdx+json"];

#[cfg(test)]
mod tests {

    use bytes::Bytes;
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn read(media_type: &str, body: &Value) -> Described {
        let bytes = Bytes::from(body.to_string());
        let digest = Digest::sha256(&bytes);
        Described::read(&StoredManifest { digest, media_type: media_type.parse().unwrap(), bytes })
    }

    #[test]
    fn kinds_are_called_as_harbor_calls_them() {
        for (config, expected) in [
            ("application/vnd.oci.image.config.v1+json", "IMAGE"),
            ("application/vnd.docker.container.image.v1+json", "IMAGE"),
            ("application/vnd.cncf.helm.config.v1+json", "CHART"),
            ("application/vnd.cncf.model.config.v1+json", "MODEL"),
            ("application/vnd.unknown.config.v1+json", "UNKNOWN"),
            ("text/plain", "UNKNOWN"),
        ] {
            assert_eq!(kind(config), expected, "{config}");
        }
    }

    #[test]
    fn types_are_the_same_whether_all_is_read_or_they_alone() {
        let config = |of: &str| json!({ "mediaType": of, "digest": Digest::sha256(b"c"), "size": 1 });
        let empty = config(media_type::OCI_EMPTY);
        for body in [
            json!({}),
            json!({ "config": config("application/vnd.oci.image.config.v1+json"), "annotations": { "a": "b" } }),
            json!({ "config": empty, "artifactType": "application/vnd.cncf.helm.config.v1+json" }),
            json!({ "config": empty }),
            json!({ "config": empty, "artifactType": "a \"quoted\" word" }),
        ] {
            for own in [media_type::OCI_MANIFEST, media_type::OCI_INDEX] {
                let bytes = Bytes::from(body.to_string());
                let digest = Digest::sha256(&bytes);
                let stored = StoredManifest { digest, media_type: own.parse().unwrap(), bytes };
                let all = Described::read(&stored);
                assert_eq!(types(&stored), (all.media_type, all.kind), "{own}: {body}");
            }
        }
    }

    #[test]
    fn an_index_tells_what_its_children_run_on() {
        let child = Digest::sha256(b"child");
        let body = json!({ "manifests": [
            { "digest": child, "platform": { "os": "linux", "architecture": "arm64", "os.version": "1" } },
            { "digest": "nonsense" },
        ] });
        let described = read(media_type::OCI_INDEX, &body);
        assert_eq!((described.kind.as_str(), described.media_type.as_str()), ("IMAGE", media_type::OCI_INDEX));
        assert!(!described.is_image());
        let [only] = &described.children[..] else { panic!("{described:?}") };
        assert_eq!((only.digest, only.platform.as_ref().unwrap().os_version.as_str()), (child, "1"));
    }

    #[test]
    fn of_an_image_config_only_what_is_harmless_is_shown() {
        let config =
            json!({ "os": "linux", "architecture": "amd64", "history": [{ "created_by": "x" }], "rootfs": {} });
        let shown = extra("IMAGE", config.to_string().as_bytes());
        assert_eq!(Value::Object(shown), json!({ "os": "linux", "architecture": "amd64" }));
        assert_eq!(history(config.to_string().as_bytes()).unwrap()[0]["created_by"], "x");
        assert_eq!(history(b"{\"history\":7}"), Some(json!([])));
        assert_eq!((history(b"no"), extra("IMAGE", b"[]").len()), (None, 0));
    }

    #[test]
    fn what_the_image_specification_does_not_name_is_shown_as_pushed() {
        let config = json!({ "architecture": "armbe", "config": { "Healthcheck": { "Test": ["NONE"] } } });
        assert_eq!(Value::Object(extra("IMAGE", config.to_string().as_bytes())), config);
        let steps = json!([{ "created_by": "x", "throwaway": true }, { "created": 0 }]);
        assert_eq!(history(json!({ "history": steps }).to_string().as_bytes()), Some(steps));
    }

    #[test]
    fn half_a_surrogate_pair_costs_one_character() {
        for (written, read) in [
            (r"a\ud83d", "a\u{fffd}"),
            (r"\ude00\ud83d\ude00", "\u{fffd}\u{1f600}"),
            (r"\\ud83d\ud83d", "\\ud83d\u{fffd}"),
        ] {
            let shown = extra("IMAGE", format!(r#"{{"os":"linux","author":"{written}"}}"#).as_bytes());
            assert_eq!(Value::Object(shown), json!({ "os": "linux", "author": read }));
        }
    }

    #[test]
    fn an_answer_reads_no_more_than_it_has_room_for() {
        let mut budget = ReadBudget::default();
        assert!(budget.takes(MAX_READ) && !budget.takes(1) && budget.takes(0));
        budget.has_tags(MAX_TAGS.0 - 1);
        assert_eq!(budget.tags(), MAX_TAGS.1);
        assert_eq!((0..MAX_CHILDREN + 5).filter(|_| budget.takes_child()).count(), MAX_CHILDREN);
    }

    proptest! {
        #[test]
        fn any_config_is_read_or_says_nothing(bytes in "[\\[\\]{}\":,a-z0-9]{0,60}", media_type in "[a-z./+-]{0,60}") {
            let _ = (extra("IMAGE", bytes.as_bytes()), history(bytes.as_bytes()), kind(&media_type));
        }
    }
}
