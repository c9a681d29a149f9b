//! What is added to Trivy's SBOM, and taken out of it before it is matched. No state.
//!
//! `trivy image` does not match packages of third-party repositories against their distribution's advisories. `trivy sbom`
//! does, because the SBOM does not say where a package is from. So the SBOM gets a property that says it.

use std::collections::BTreeSet;

use protocol::Digest;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::ReportError;

/// The media type of the SBOM.
pub const CYCLONEDX_MEDIA_TYPE: &str = "application/vnd.cyclonedx+json";

const CLASS: &str = "portolan:repository-class";
const THIRD_PARTY: &str = "third-party";

fn mentions(document: &[u8], text: &str) -> bool {
    std::str::from_utf8(document).is_ok_and(|document| document.contains(text))
}

/// Whether the SBOM has packages of the kinds whose repositories Trivy tells apart.
pub(crate) fn may_have_third_parties(sbom: &[u8]) -> bool {
    mentions(sbom, "\"pkg:deb/") || mentions(sbom, "\"pkg:rpm/")
}

/// The package URLs of the packages from third parties in Trivy's list of an image's packages.
pub(crate) fn third_parties(listing: &[u8]) -> Result<BTreeSet<String>, ReportError> {
    #[derive(Default, Deserialize)]
    #[serde(default, rename_all = "PascalCase")]
    struct Node {
        results: Vec<Node>,
        packages: Vec<Node>,
        identifier: Value,
        repository: Value,
    }
    let packages = serde_json::from_slice::<Node>(listing)?.results.into_iter().flat_map(|target| target.packages);
    let foreign = packages.filter(|package| package.repository["Class"] == THIRD_PARTY);
    Ok(foreign.filter_map(|package| package.identifier["PURL"].as_str().map(str::to_owned)).collect())
}

/// Names the image in the SBOM, and marks the packages from third parties.
pub(crate) fn complete(sbom: &[u8], image: &str, third_parties: &BTreeSet<String>) -> Result<Vec<u8>, ReportError> {
    let mut sbom: Value = serde_json::from_slice(sbom)?;
    let name = sbom.pointer_mut("/metadata/component/name");
    *name.ok_or_else(|| ReportError("the SBOM describes no image".into()))? = image.into();
    for component in sbom.get_mut("components").and_then(Value::as_array_mut).into_iter().flatten() {
        if component["purl"].as_str().is_some_and(|purl| third_parties.contains(purl))
            && let Some(properties) = component.get_mut("properties").and_then(Value::as_array_mut)
        {
            properties.push(json!({ "name": CLASS, "value": THIRD_PARTY }));
        }
    }
    Ok(serde_json::to_vec(&sbom)?)
}

/// The SBOM without the packages from third parties.
pub(crate) fn for_matching(sbom: Vec<u8>) -> Result<Vec<u8>, ReportError> {
    if !mentions(&sbom, CLASS) {
        return Ok(sbom);
    }
    let mut sbom: Value = serde_json::from_slice(&sbom)?;
    let is_mark = |property: &Value| property["name"] == CLASS && property["value"] == THIRD_PARTY;
    if let Some(components) = sbom.get_mut("components").and_then(Value::as_array_mut) {
        components.retain(|component| !component["properties"].as_array().is_some_and(|all| all.iter().any(is_mark)));
    }
    Ok(serde_json::to_vec(&sbom)?)
}

/// A digest of the package URLs in an SBOM, CycloneDX or SPDX. Two SBOMs of one image differ in their dates and ids; this
/// says whether they differ in more.
#[must_use]
pub fn packages_digest(sbom: &[u8]) -> Digest {
    let texts = sbom.split(|byte| *byte == b'"');
    let packages: BTreeSet<_> = texts.filter(|text| text.starts_with(b"pkg:")).collect();
    Digest::sha256(&Vec::from_iter(packages).join(&b'\n'))
}
