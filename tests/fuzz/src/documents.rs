//! Fuzz targets for untrusted JSON and manifests.

use std::collections::BTreeSet;

use protocol::json::{JsonLimits, check};
use protocol::manifest::{MAX_DESCRIPTORS, Manifest};
use protocol::{MediaType, media_type};
use serde_json::Value;

/// Small, so that inputs of some hundred bytes stand on both sides of every bound.
const LIMITS: JsonLimits = JsonLimits { depth: 6, values: 60 };

/// JSON is accepted exactly when it is well formed, within bounds, and no object names a key twice.
pub fn json(data: &[u8]) {
    let verdict = check(data, LIMITS);
    let Ok(_) = serde_json::from_slice::<Value>(data) else {
        assert!(verdict.is_err(), "let in, and not JSON");
        return;
    };
    let seen = Seen::of(data);
    let good = !seen.twice && seen.depth <= LIMITS.depth && seen.values <= LIMITS.values;
    assert_eq!(verdict.is_ok(), good, "{verdict:?}, and {seen:?}");
}

/// The findings of an independent reader in well-formed JSON.
#[derive(Debug, Default)]
struct Seen {
    twice: bool,
    depth: usize,
    values: usize,
}

impl Seen {
    /// Scans characters without parsing. The character after a string decides whether it is a key.
    fn of(data: &[u8]) -> Self {
        let mut seen = Self::default();
        let mut open: Vec<BTreeSet<String>> = Vec::new();
        let mut at = 0;
        while at < data.len() {
            let start = at;
            at += 1;
            match data[start] {
                b'{' | b'[' => {
                    open.push(BTreeSet::new());
                    seen.depth = seen.depth.max(open.len());
                    seen.values += 1;
                }
                b'}' | b']' => drop(open.pop()),
                b'"' => {
                    while at < data.len() && data[at] != b'"' {
                        at += if data[at] == b'\\' { 2 } else { 1 };
                    }
                    at += 1;
                    seen.values += 1;
                    let after = data[at..].iter().find(|b| !b.is_ascii_whitespace());
                    if let (Some(b':'), Some(keys)) = (after, open.last_mut()) {
                        let key: Result<String, _> = serde_json::from_slice(&data[start..at]);
                        seen.twice |= key.is_ok_and(|key| !keys.insert(key));
                    }
                }
                b' ' | b'\t' | b'\r' | b'\n' | b',' | b':' => {}
                _ => {
                    while at < data.len() && !b" \t\r\n,:]}".contains(&data[at]) {
                        at += 1;
                    }
                    seen.values += 1;
                }
            }
        }
        seen
    }
}

/// Types that a client may claim: the stored ones, the rejected ones, and those that defer to the body.
const CLAIMS: [&str; 10] = [
    "",
    media_type::OCI_MANIFEST,
    media_type::OCI_INDEX,
    media_type::DOCKER_MANIFEST,
    media_type::DOCKER_LIST,
    media_type::DOCKER_SCHEMA1,
    media_type::DOCKER_SCHEMA1_SIGNED,
    "application/json",
    "application/octet-stream",
    "application/vnd.cncf.helm.config.v1+json",
];

/// A body is a manifest of at most one kind, whatever its sender claims, and every reader interprets it as we do
/// (CVE-2021-41190).
pub fn manifest(data: &[u8]) {
    let mut kinds = BTreeSet::new();
    for claim in CLAIMS {
        let content_type = MediaType::from_header(claim).ok();
        let Ok(manifest) = Manifest::parse(data, content_type.as_ref()) else { continue };
        kinds.insert(manifest.kind());
        let Ok(Value::Object(body)) = serde_json::from_slice(data) else { panic!("accepted, and no JSON object") };
        let has = |member: &str| body.get(member).is_some_and(|value| !value.is_null());
        let list = |member: &str| body.get(member).and_then(Value::as_array).map_or(0, Vec::len);

        assert!(!Seen::of(data).twice, "accepted with a key that stands twice");
        assert!(body.keys().all(|key| !reads_as_another(key)), "a reader that ignores case sees more");
        assert!(!(has("manifests") && (has("layers") || has("config"))), "accepted with two readings");
        assert!(!has("fsLayers") && !has("signatures"), "schema 1 was accepted");
        assert_eq!(body.get("schemaVersion").and_then(Value::as_u64), Some(2));
        let served = manifest.kind().media_type();
        assert!(content_type.is_none_or(|claimed| claimed == served || CLAIMS[7..9].contains(&claimed.as_str())));
        assert!(!has("mediaType") || body.get("mediaType").and_then(Value::as_str) == Some(served.as_str()));

        let named = usize::from(has("config")) + list("layers") + list("manifests");
        assert_eq!(manifest.children().len() + manifest.blobs().count(), named);
        assert!(manifest.children().iter().all(|child| is_manifest(child.media_type.as_str())));
        assert!(manifest.children().len() + manifest.blobs().count() <= MAX_DESCRIPTORS + 1);
        assert!(manifest.required_blobs().count() <= manifest.blobs().count());
        // A null list counts as empty, so `config`, which every image has, tells the two kinds apart.
        assert_eq!(manifest.kind().is_index(), !has("config"));
        assert!(!manifest.kind().is_index() || (body.contains_key("manifests") && !has("layers")));
        assert!(manifest.kind().is_index() || manifest.children().is_empty());
        assert!(!manifest.kind().is_index() || !manifest.blobs().any(|blob| is_manifest(blob.media_type.as_str())));
        assert_eq!(manifest.subject().is_some(), has("subject"));
        same_pointers(&body, &manifest);
    }
    assert!(kinds.len() <= 1, "one body is {kinds:?}");
}

/// Whether a reader that ignores case takes `key` for a member that decides what the body is. Most clients are written in
/// Go, whose JSON reader does.
fn reads_as_another(key: &str) -> bool {
    // The capitals of the long s and of the Kelvin sign are those of s and k.
    let upper = |text: &str| text.to_uppercase().replace('\u{212a}', "K");
    ["schemaVersion", "mediaType", "config", "layers", "manifests", "subject", "digest", "size"]
        .iter()
        .any(|name| key != *name && upper(key) == upper(name))
}

/// Whether this media type in an index denotes a manifest. BuildKit's indexes list layers too.
fn is_manifest(kind: &str) -> bool {
    [media_type::OCI_MANIFEST, media_type::OCI_INDEX, media_type::DOCKER_MANIFEST, media_type::DOCKER_LIST]
        .contains(&kind)
}

/// Asserts that our descriptors match those of a plain JSON reader, in order. In an index, those that are not manifests
/// come first.
fn same_pointers(body: &serde_json::Map<String, Value>, manifest: &Manifest) {
    let many = |member: &str| body.get(member).and_then(Value::as_array).into_iter().flatten();
    let one = |member: &str| body.get(member).filter(|value| !value.is_null()).into_iter();
    let names_one = |plain: &&Value| plain.get("mediaType").and_then(Value::as_str).is_some_and(is_manifest);
    let (manifests, others): (Vec<_>, Vec<_>) = many("manifests").partition(names_one);
    let plain = one("config").chain(many("layers")).chain(others).chain(manifests).chain(one("subject"));
    let ours = manifest.blobs().chain(manifest.children()).chain(manifest.subject());
    let mut count = 0;
    for (plain, ours) in plain.zip(ours) {
        let text = |member: &str| plain.get(member).and_then(Value::as_str).unwrap_or_default();
        assert!(plain.as_object().is_some_and(|plain| plain.keys().all(|key| !reads_as_another(key))));
        assert_eq!(text("digest"), ours.digest.to_string());
        assert_eq!(text("mediaType"), ours.media_type.as_str());
        assert_eq!(plain.get("size").and_then(Value::as_u64), Some(ours.size));
        count += 1;
    }
    assert_eq!(count, manifest.blobs().chain(manifest.children()).chain(manifest.subject()).count());
}
