//! Additions to Trivy's SBOM, so that `trivy sbom` finds later what `trivy image` would.
//!
//! CycloneDX does not say which packages are from third parties, which release's advisories apply, or what Trivy
//! skipped. So the SBOM gets properties that say it, and they are applied before each match.

use std::collections::BTreeSet;

use protocol::Digest;
use serde::Deserialize as _;
use serde_json::{Value, json};

use crate::ReportError;
use crate::gaps::{Distribution, LoggedFacts, Omissions};

/// The media type of the SBOM.
pub const CYCLONEDX_MEDIA_TYPE: &str = "application/vnd.cyclonedx+json";

/// The prefix of the added properties.
const OWN: &str = "portolan:";
const CLASS: &str = "portolan:repository-class";
const THIRD_PARTY: &str = "third-party";
const RELEASE: &str = "portolan:advisory-release";
const SKIPPED: &str = "portolan:skipped-java-archives";
const UNKNOWN_DISTRIBUTION: &str = "portolan:unknown-distribution";

/// Facts about an image that its CycloneDX form lacks.
#[derive(Debug, Default)]
pub(crate) struct ImageExtras {
    /// The package URLs of packages from third parties.
    third_parties: BTreeSet<String>,
    /// The release whose advisories apply, if that is not the image's own.
    release: Option<String>,
}

fn items(list: Option<&mut Value>) -> impl Iterator<Item = &mut Value> {
    list.and_then(Value::as_array_mut).into_iter().flatten()
}

fn property<'a>(component: &'a Value, name: &str) -> Option<&'a str> {
    component["properties"].as_array()?.iter().find(|property| property["name"] == name)?["value"].as_str()
}

fn add_property(component: &mut Value, name: &str, value: &str) {
    let all = component.as_object_mut().map(|fields| fields.entry("properties").or_insert_with(|| json!([])));
    if let Some(all) = all.and_then(Value::as_array_mut) {
        all.push(json!({ "name": name, "value": value }));
    }
}

/// Reads the extras from the report of `trivy image`. Returns the report too, named after the image and without its packages.
pub(crate) fn take_extras(
    report: &[u8],
    image: &str,
    logged: &LoggedFacts,
) -> Result<(ImageExtras, Vec<u8>), ReportError> {
    let mut report: Value = serde_json::from_slice(report)?;
    let release = Distribution::deserialize(&report["Metadata"]["OS"]).unwrap_or_default().advisory_release(logged);
    let mut third_parties = BTreeSet::new();
    for target in items(report.get_mut("Results")).filter_map(Value::as_object_mut) {
        let mut packages = target.remove("Packages");
        let foreign = items(packages.as_mut()).filter(|package| package["Repository"]["Class"] == THIRD_PARTY);
        third_parties.extend(foreign.filter_map(|package| package["Identifier"]["PURL"].as_str().map(str::to_owned)));
    }
    if let Some(name) = report.get_mut("ArtifactName") {
        *name = image.into();
    }
    Ok((ImageExtras { third_parties, release }, serde_json::to_vec(&report)?))
}

/// Names the image in the SBOM and adds the extras. `archives` are the Java archives that no index was asked about.
/// `has_os_release` is called only if Trivy found no distribution.
pub(crate) fn complete(
    sbom: &[u8],
    image: &str,
    extras: &ImageExtras,
    mut archives: BTreeSet<String>,
    has_os_release: impl FnOnce() -> bool,
) -> Result<(Vec<u8>, Omissions), ReportError> {
    let mut sbom: Value = serde_json::from_slice(sbom)?;
    let has_distribution = items(sbom.get_mut("components")).any(|component| component["type"] == "operating-system");
    let has_unknown_distribution = !has_distribution && has_os_release();
    for component in items(sbom.get_mut("components")) {
        if let Some(file) = property(component, "aquasecurity:trivy:FilePath").and_then(|it| it.rsplit('/').next()) {
            archives.remove(file);
        }
        if component["purl"].as_str().is_some_and(|purl| extras.third_parties.contains(purl)) {
            add_property(component, CLASS, THIRD_PARTY);
        }
        if let Some(release) = extras.release.as_ref().filter(|_| component["type"] == "operating-system") {
            add_property(component, RELEASE, release);
        }
        // Alpine's packages get no URL if only `/etc/apk/repositories` names the release, and `trivy sbom` then skips them.
        if component["purl"].is_null() && property(component, "aquasecurity:trivy:PkgType") == Some("alpine") {
            let [name, version] = ["name", "version"].map(|field| component[field].as_str().unwrap_or_default());
            component["purl"] = format!("pkg:apk/alpine/{name}@{version}").into();
        }
    }
    let root = sbom.pointer_mut("/metadata/component").filter(|root| root.is_object());
    let root = root.ok_or_else(|| ReportError("the SBOM describes no image".into()))?;
    root["name"] = image.into();
    if !archives.is_empty() {
        add_property(root, SKIPPED, &archives.len().to_string());
    }
    if has_unknown_distribution {
        add_property(root, UNKNOWN_DISTRIBUTION, "true");
    }
    Ok((serde_json::to_vec(&sbom)?, Omissions { archives: archives.len(), has_unknown_distribution }))
}

/// Applies the added properties. Returns the SBOM to match, and its omissions.
pub(crate) fn for_matching(sbom: Vec<u8>) -> Result<(Vec<u8>, Omissions), ReportError> {
    if !std::str::from_utf8(&sbom).is_ok_and(|text| text.contains(OWN)) {
        return Ok((sbom, Omissions::default()));
    }
    let mut sbom: Value = serde_json::from_slice(&sbom)?;
    let root = &sbom["metadata"]["component"];
    let omitted = Omissions {
        archives: property(root, SKIPPED).and_then(|count| count.parse().ok()).unwrap_or(0),
        has_unknown_distribution: property(root, UNKNOWN_DISTRIBUTION).is_some(),
    };
    if let Some(components) = sbom.get_mut("components").and_then(Value::as_array_mut) {
        components.retain(|component| property(component, CLASS) != Some(THIRD_PARTY));
        for component in components {
            if let Some(release) = property(component, RELEASE).map(str::to_owned) {
                component["version"] = release.into();
            }
        }
    }
    Ok((serde_json::to_vec(&sbom)?, omitted))
}

/// A digest of the package URLs and the added properties in an SBOM, CycloneDX or SPDX. Two SBOMs of one image differ in
/// their dates and ids; this says whether they differ in more.
#[must_use]
pub fn packages_digest(sbom: &[u8]) -> Digest {
    let texts = sbom.split(|byte| *byte == b'"');
    let packages: BTreeSet<_> =
        texts.filter(|text| text.starts_with(b"pkg:") || text.starts_with(OWN.as_bytes())).collect();
    Digest::sha256(&Vec::from_iter(packages).join(&b'\n'))
}
