//! Parsing and validation of manifests.
//!
//! A [`Manifest`] exists only if the body is one of the four kinds a registry stores (OCI image manifest and index,
//! Docker schema 2 manifest and list), declares that kind, and cannot be read as another (CVE-2021-41190). The caller
//! keeps the exact bytes: nothing here is ever serialized again.
//!
//! The types of `oci-spec` parse the content. This file selects the type, and narrows its digests and media types to
//! ours.

mod lenient;

use std::collections::BTreeMap;

use oci_spec::image::{self as oci, ImageIndex, ImageManifest};
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};

use crate::descriptor::Descriptor;
use crate::json::{self, JsonError};
use crate::media_type::{self, MediaType};

/// Largest manifest, in bytes. The specification asks that 4 MiB be accepted.
pub const MAX_BYTES: usize = 4 * 1024 * 1024;

/// Most layers or children that [`Manifest::parse`] accepts. A pushed index must also fit into its record, which lists
/// at most [`MAX_CHILDREN`](crate::record::value::MAX_CHILDREN), 1,024, and fewer with SHA-512. Layers have no such limit.
pub const MAX_DESCRIPTORS: usize = 20_000;

const JSON_LIMITS: json::JsonLimits = json::JsonLimits { depth: 32, values: 400_000 };

/// The member names that clients read in a manifest and its descriptors.
const NAMES: json::JsonMemberNames = json::JsonMemberNames {
    known: &[
        "schemaVersion",
        "mediaType",
        "artifactType",
        "config",
        "layers",
        "manifests",
        "subject",
        "annotations",
        "digest",
        "size",
        "urls",
        "data",
        "platform",
        "fsLayers",
        "signatures",
    ],
    inside: &["config", "layers", "manifests", "subject"],
};

/// The kind of a stored manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ManifestKind {
    /// OCI image manifest.
    Image,
    /// OCI image index.
    Index,
    /// Docker schema 2 image manifest.
    DockerImage,
    /// Docker manifest list.
    DockerList,
}

impl ManifestKind {
    fn from_media_type(media_type: &str) -> Option<Self> {
        match media_type {
            media_type::OCI_MANIFEST => Some(Self::Image),
            media_type::OCI_INDEX => Some(Self::Index),
            media_type::DOCKER_MANIFEST => Some(Self::DockerImage),
            media_type::DOCKER_LIST => Some(Self::DockerList),
            _ => None,
        }
    }

    /// The media type under which manifests of this kind are served.
    #[must_use]
    pub fn media_type(self) -> MediaType {
        MediaType::known(match self {
            Self::Image => media_type::OCI_MANIFEST,
            Self::Index => media_type::OCI_INDEX,
            Self::DockerImage => media_type::DOCKER_MANIFEST,
            Self::DockerList => media_type::DOCKER_LIST,
        })
    }

    /// Whether it names other manifests rather than blobs.
    #[must_use]
    pub const fn is_index(self) -> bool {
        matches!(self, Self::Index | Self::DockerList)
    }
}

/// The reason a body was rejected as a manifest.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ManifestParseError {
    /// Larger than [`MAX_BYTES`].
    #[error("a manifest may have at most {MAX_BYTES} bytes, this one has {found}")]
    TooLarge {
        /// The number of bytes found.
        found: usize,
    },
    /// Not acceptable JSON.
    #[error("the manifest is not acceptable JSON: {0}")]
    Json(JsonError),
    /// JSON, but not of the shape the specification gives.
    #[error("the manifest does not follow the specification: {0}")]
    Shape(String),
    /// Docker schema 1.
    #[error("Docker image manifest schema 1 is not supported: push with a client newer than Docker 1.10")]
    Schema1,
    /// A media type that a registry does not store.
    #[error("{0} is not a manifest type this registry stores: use an OCI image manifest or index, or Docker schema 2")]
    UnknownType(MediaType),
    /// `Content-Type` and the body's `mediaType` differ, or there is neither.
    #[error("Content-Type says {header} and the body says {body}: they must agree")]
    TypeMismatch {
        /// The media type in the header.
        header: MediaType,
        /// The media type in the body.
        body: MediaType,
    },
    /// Neither the header nor the body declares a media type.
    #[error("neither Content-Type nor mediaType says what this manifest is")]
    NoType,
    /// Has the members of an image manifest and of an index.
    #[error("the body can be read as an image manifest and as an index: remove one of the two")]
    Ambiguous,
    /// Too many descriptors.
    #[error("a manifest names at most {MAX_DESCRIPTORS} other pieces of content, this one names {found}")]
    TooManyDescriptors {
        /// The number found.
        found: usize,
    },
}

fn shape(error: impl ToString) -> ManifestParseError {
    ManifestParseError::Shape(error.to_string())
}

/// The declared type of a body and the members it has, in the order of `lenient::MANIFEST`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Outline {
    schema_version: Option<u64>,
    media_type: Option<MediaType>,
    artifact_type: Option<MediaType>,
    config: Option<IgnoredAny>,
    layers: Option<Vec<IgnoredAny>>,
    #[serde(default)]
    manifests: Children,
    #[serde(rename = "subject")]
    _subject: Option<IgnoredAny>,
    #[serde(rename = "annotations")]
    _annotations: Option<IgnoredAny>,
    // Present in schema 1 only.
    fs_layers: Option<IgnoredAny>,
    signatures: Option<IgnoredAny>,
}

/// The value of `manifests`. Go writes `null` for an empty list, and reads it as one.
#[derive(Default)]
enum Children {
    #[default]
    Absent,
    Null,
    Listed(Vec<IgnoredAny>),
}

impl<'de> Deserialize<'de> for Children {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Option::deserialize(deserializer).map(|listed| listed.map_or(Self::Null, Self::Listed))
    }
}

/// The parts of a manifest that a registry needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    kind: ManifestKind,
    artifact_type: Option<MediaType>,
    config: Option<Descriptor>,
    layers: Vec<Descriptor>,
    manifests: Vec<Descriptor>,
    subject: Option<Descriptor>,
    annotations: BTreeMap<String, String>,
}

impl Manifest {
    /// Parses `body`, sent with `content_type`.
    ///
    /// # Errors
    /// [`ManifestParseError`], whose message is meant for the client.
    pub fn parse(body: &[u8], content_type: Option<&MediaType>) -> Result<Self, ManifestParseError> {
        if body.len() > MAX_BYTES {
            return Err(ManifestParseError::TooLarge { found: body.len() });
        }
        json::check_names(body, JSON_LIMITS, NAMES).map_err(ManifestParseError::Json)?;
        let outline: Outline = serde_json::from_slice(body).map_err(shape)?;
        let kind = Self::kind_of(&outline, content_type)?;
        Self::check_shape(&outline, kind)?;
        let found = match outline.manifests {
            Children::Listed(listed) => listed.len(),
            Children::Absent | Children::Null => outline.layers.map_or(0, |layers| layers.len()),
        };
        if found > MAX_DESCRIPTORS {
            return Err(ManifestParseError::TooManyDescriptors { found });
        }
        Self::read(body, kind, outline.artifact_type)
    }

    fn read(body: &[u8], kind: ManifestKind, artifact_type: Option<MediaType>) -> Result<Self, ManifestParseError> {
        let (index, image): (ImageIndex, ImageManifest);
        let (config, listed, subject, annotations) = if kind.is_index() {
            index = lenient::read(body).map_err(shape)?;
            (None, index.manifests(), index.subject(), index.annotations())
        } else {
            image = lenient::read(body).map_err(shape)?;
            (Some(image.config()), image.layers(), image.subject(), image.annotations())
        };
        let narrow = |named: &oci::Descriptor| Descriptor::narrow(named).map_err(ManifestParseError::Shape);
        let listed: Vec<Descriptor> = listed.iter().map(narrow).collect::<Result<_, _>>()?;
        // BuildKit keeps its cache as an index of layers, and of a config of its own type.
        let is_child =
            |named: &Descriptor| kind.is_index() && ManifestKind::from_media_type(named.media_type.as_str()).is_some();
        let (manifests, layers) = listed.into_iter().partition(is_child);
        Ok(Self {
            kind,
            artifact_type,
            config: config.map(narrow).transpose()?,
            layers,
            manifests,
            subject: subject.as_ref().map(narrow).transpose()?,
            annotations: annotations.clone().into_iter().flatten().collect(),
        })
    }

    fn kind_of(outline: &Outline, content_type: Option<&MediaType>) -> Result<ManifestKind, ManifestParseError> {
        let schema1 =
            |m: &MediaType| [media_type::DOCKER_SCHEMA1, media_type::DOCKER_SCHEMA1_SIGNED].contains(&m.as_str());
        if content_type.is_some_and(schema1)
            || outline.schema_version == Some(1)
            || outline.fs_layers.is_some()
            || outline.signatures.is_some()
        {
            return Err(ManifestParseError::Schema1);
        }
        // Some clients send a generic type such as `application/json`. The body then decides.
        let header = content_type.filter(|m| !matches!(m.as_str(), "application/json" | "application/octet-stream"));
        let named = match (header, &outline.media_type) {
            (Some(header), Some(body)) if header != body => {
                return Err(ManifestParseError::TypeMismatch { header: header.clone(), body: body.clone() });
            }
            (Some(one), _) => one,
            (None, Some(one)) => one,
            (None, None) => return Err(ManifestParseError::NoType),
        };
        ManifestKind::from_media_type(named.as_str()).ok_or_else(|| ManifestParseError::UnknownType(named.clone()))
    }

    fn check_shape(outline: &Outline, kind: ManifestKind) -> Result<(), ManifestParseError> {
        if outline.schema_version != Some(2) {
            return Err(ManifestParseError::Shape("schemaVersion must be 2".into()));
        }
        let is_of_image = outline.config.is_some() || outline.layers.is_some();
        if is_of_image && matches!(outline.manifests, Children::Listed(_)) {
            return Err(ManifestParseError::Ambiguous);
        }
        // The config distinguishes the two: only an image has one. So an absent or null list can count as empty without
        // ambiguity.
        if kind.is_index() {
            if is_of_image || matches!(outline.manifests, Children::Absent) {
                return Err(ManifestParseError::Shape(
                    "an index must have a manifests field, and neither config nor layers".into(),
                ));
            }
        } else if outline.config.is_none() {
            return Err(ManifestParseError::Shape("an image manifest must have a config field".into()));
        }
        if matches!(kind, ManifestKind::DockerImage | ManifestKind::DockerList) && outline.media_type.is_none() {
            return Err(ManifestParseError::Shape("a Docker schema 2 manifest must have a mediaType".into()));
        }
        Ok(())
    }

    /// The kind of the manifest.
    #[must_use]
    pub const fn kind(&self) -> ManifestKind {
        self.kind
    }

    /// The manifest that this one refers to.
    #[must_use]
    pub const fn subject(&self) -> Option<&Descriptor> {
        self.subject.as_ref()
    }

    /// Its annotations.
    #[must_use]
    pub const fn annotations(&self) -> &BTreeMap<String, String> {
        &self.annotations
    }

    /// The config and layers of an image manifest, and the entries of an index that are not manifests.
    pub fn blobs(&self) -> impl Iterator<Item = &Descriptor> {
        self.config.iter().chain(&self.layers)
    }

    /// The configuration of an image or artifact.
    #[must_use]
    pub const fn config(&self) -> Option<&Descriptor> {
        self.config.as_ref()
    }

    /// The layers of an image or artifact.
    #[must_use]
    pub fn layers(&self) -> &[Descriptor] {
        &self.layers
    }

    /// Blobs that must be in the registry before the manifest is accepted.
    pub fn required_blobs(&self) -> impl Iterator<Item = &Descriptor> {
        self.blobs().filter(|d| !d.media_type.is_non_distributable())
    }

    /// The manifests that an index names.
    #[must_use]
    pub fn children(&self) -> &[Descriptor] {
        &self.manifests
    }

    /// The artifact type a referrers listing shows: the manifest's own or, for an image manifest without one, its
    /// config's media type (distribution-spec, "Listing Referrers").
    #[must_use]
    pub fn artifact_type(&self) -> Option<&MediaType> {
        self.artifact_type.as_ref().or(match self.kind {
            ManifestKind::Image | ManifestKind::DockerImage => self.config.as_ref().map(|c| &c.media_type),
            ManifestKind::Index | ManifestKind::DockerList => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const DIGEST: &str = "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

    fn oci(kind: &str) -> MediaType {
        kind.parse().unwrap()
    }

    fn image(extra: &str) -> String {
        format!(
            r#"{{"schemaVersion":2,"config":{{"mediaType":"application/vnd.oci.image.config.v1+json","digest":"{DIGEST}","size":0}},"layers":[]{extra}}}"#
        )
    }

    #[test]
    fn an_image_manifest_is_read() {
        let m = Manifest::parse(image("").as_bytes(), Some(&oci(media_type::OCI_MANIFEST))).unwrap();
        assert_eq!(m.kind(), ManifestKind::Image);
        assert_eq!(m.artifact_type().unwrap().as_str(), "application/vnd.oci.image.config.v1+json");
        assert_eq!(m.required_blobs().count(), 1);
    }

    #[test]
    fn what_an_index_names_that_is_no_manifest_is_a_blob() {
        let named = |kind: &str| format!(r#"{{"mediaType":"{kind}","digest":"{DIGEST}","size":0}}"#);
        let all = [media_type::OCI_MANIFEST, "application/vnd.oci.image.layer.v1.tar+gzip", media_type::DOCKER_LIST];
        let index = format!(r#"{{"schemaVersion":2,"manifests":[{}]}}"#, all.map(named).join(","));
        let m = Manifest::parse(index.as_bytes(), Some(&oci(media_type::OCI_INDEX))).unwrap();
        assert_eq!((m.children().len(), m.required_blobs().count()), (2, 1));
    }

    #[test]
    fn a_body_with_two_readings_is_refused() {
        let both = image(r#","manifests":[]"#);
        for content_type in [media_type::OCI_MANIFEST, media_type::OCI_INDEX] {
            assert_eq!(Manifest::parse(both.as_bytes(), Some(&oci(content_type))), Err(ManifestParseError::Ambiguous));
        }
        let twice = image(r#","layers":[]"#);
        assert!(matches!(
            Manifest::parse(twice.as_bytes(), Some(&oci(media_type::OCI_MANIFEST))),
            Err(ManifestParseError::Json(_))
        ));
    }

    #[test]
    fn a_list_that_is_not_there_is_an_empty_one_and_makes_no_second_reading() {
        let config =
            format!(r#"{{"mediaType":"application/vnd.oci.image.config.v1+json","digest":"{DIGEST}","size":0}}"#);
        let empty = [None, Some("null"), Some("[]")];
        let member =
            |name: &str, value: Option<&str>| value.map(|value| format!(r#","{name}":{value}"#)).unwrap_or_default();
        for config in [None, Some("null"), Some(config.as_str())] {
            for (layers, manifests) in empty.iter().flat_map(|layers| empty.map(|manifests| (*layers, manifests))) {
                let members = [("config", config), ("layers", layers), ("manifests", manifests)];
                let members: String = members.into_iter().map(|(name, value)| member(name, value)).collect();
                let body = format!(r#"{{"schemaVersion":2{members}}}"#);
                let has_config = config.is_some_and(|config| config != "null");
                let is = |kind: &str| Manifest::parse(body.as_bytes(), Some(&oci(kind))).is_ok();
                assert_eq!(is(media_type::OCI_MANIFEST), has_config && manifests != Some("[]"), "{body}");
                assert_eq!(
                    is(media_type::OCI_INDEX),
                    !has_config && layers != Some("[]") && manifests.is_some(),
                    "{body}"
                );
            }
        }
        let null = image("").replace(r#""size":0"#, r#""size":0,"annotations":null"#);
        assert!(Manifest::parse(null.as_bytes(), Some(&oci(media_type::OCI_MANIFEST))).is_ok());
    }

    #[test]
    fn a_body_that_reads_otherwise_without_case_is_refused() {
        let oci_image = oci(media_type::OCI_MANIFEST);
        for extra in [r#","Layers":[]"#, r#","Manifests":[]"#, r#","manifest\u017f":[]"#, r#","FSLayers":[]"#] {
            let refused = Manifest::parse(image(extra).as_bytes(), Some(&oci_image));
            assert!(matches!(refused, Err(ManifestParseError::Json(_))), "{extra}: {refused:?}");
        }
        let config = image("").replace(r#""size":0"#, &format!(r#""size":0,"Digest":"{DIGEST}""#));
        assert!(matches!(Manifest::parse(config.as_bytes(), Some(&oci_image)), Err(ManifestParseError::Json(_))));
        // Annotation keys are not checked for case.
        let annotated = image(r#","annotations":{"Digest":"a","digest":"b"},"x-own":{"Size":1}"#);
        assert!(Manifest::parse(annotated.as_bytes(), Some(&oci_image)).is_ok());
    }

    #[test]
    fn header_and_body_must_agree() {
        let says_index = image(&format!(r#","mediaType":"{}""#, media_type::OCI_INDEX));
        assert!(matches!(
            Manifest::parse(says_index.as_bytes(), Some(&oci(media_type::OCI_MANIFEST))),
            Err(ManifestParseError::TypeMismatch { .. })
        ));
        assert_eq!(Manifest::parse(image("").as_bytes(), None), Err(ManifestParseError::NoType));
        assert!(matches!(
            Manifest::parse(image("").as_bytes(), Some(&oci("application/vnd.cncf.helm.config.v1+json"))),
            Err(ManifestParseError::UnknownType(_))
        ));
    }

    #[test]
    fn schema_1_is_refused_by_name() {
        let body = br#"{"schemaVersion":1,"name":"a","fsLayers":[]}"#;
        assert_eq!(
            Manifest::parse(body, Some(&oci(media_type::DOCKER_SCHEMA1_SIGNED))),
            Err(ManifestParseError::Schema1)
        );
        assert_eq!(Manifest::parse(body, None), Err(ManifestParseError::Schema1));
    }

    #[test]
    fn layers_that_need_not_be_here_are_not_asked_for() {
        let layer = format!(
            r#"{{"mediaType":"application/vnd.oci.image.layer.nondistributable.v1.tar+gzip","digest":"{DIGEST}","size":1,"urls":["http://169.254.169.254/"]}}"#
        );
        let body = image("").replace(r#""layers":[]"#, &format!(r#""layers":[{layer}]"#));
        let m = Manifest::parse(body.as_bytes(), Some(&oci(media_type::OCI_MANIFEST))).unwrap();
        assert_eq!(m.blobs().count(), 2);
        assert_eq!(m.required_blobs().count(), 1);
    }

    #[test]
    fn a_descriptor_is_judged_by_the_members_a_registry_acts_on() {
        use serde_json::{Value, json};
        let values = json!([null, 7, -1, 1.5, true, "", "a/b", [], [1], {}, { "os": "os2" }, { "a": null }, DIGEST]);
        let digests = [("sha512", "a", 128), ("sha384", "a", 96), ("sha256", "A", 64), ("md5", "a", 32)];
        let digests = digests.map(|(name, digit, count)| json!(format!("{name}:{}", digit.repeat(count))));
        let good = json!({ "mediaType": "a/b", "digest": DIGEST, "size": 1 });
        let listed = [json!("a/b"), json!(DIGEST), json!(1), json!("c/d"), json!({ "a": "b" }), json!(0)];
        let mut cases: Vec<Value> = (0..=listed.len()).map(|count| json!(listed[..count])).collect();
        for name in ["mediaType", "digest", "size", "artifactType", "annotations", "urls", "platform", "data", "layers"]
        {
            for value in values.as_array().unwrap().iter().chain(&digests).map(Some).chain([None]) {
                let mut case = good.as_object().unwrap().clone();
                case.remove(name);
                case.extend(value.map(|value| (name.to_owned(), value.clone())));
                cases.push(case.into());
            }
        }
        for case in cases {
            let expected = serde_json::from_value::<Descriptor>(case.clone()).ok();
            for (kind, body) in [
                (media_type::OCI_MANIFEST, json!({ "schemaVersion": 2, "config": case })),
                (media_type::OCI_MANIFEST, json!({ "schemaVersion": 2, "config": good, "layers": [case] })),
                (media_type::OCI_MANIFEST, json!([2, null, null, good, [case], null, null, null, null, null])),
                (media_type::OCI_INDEX, json!({ "schemaVersion": 2, "manifests": [case] })),
                (media_type::OCI_INDEX, json!({ "schemaVersion": 2, "manifests": null, "subject": case })),
            ] {
                let read = Manifest::parse(body.to_string().as_bytes(), Some(&oci(kind))).ok();
                assert_eq!(
                    read.map(|read| read.blobs().chain(read.subject()).last().unwrap().clone()),
                    expected,
                    "{body}"
                );
            }
        }
    }

    proptest! {
        #[test]
        fn any_bytes_parse_or_are_refused(body in proptest::collection::vec(any::<u8>(), 0..400)) {
            let _ = Manifest::parse(&body, Some(&oci(media_type::OCI_MANIFEST)));
        }
    }
}
