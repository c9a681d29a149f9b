//! Verdicts compared with `trivy image` itself, after the scan and after a match of the SBOM.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::{Value, json};
use tests::image::digest_of;
use tests::node::{Setup, TestNode};
use tests::scanning::{self, DATABASE, with_database, with_trivy};
use tests::{process, push, tools};

use super::{ARTIFACTS, switch_on, until_scan};

type Files<'a> = &'a [(&'a str, &'a str)];

const OPENSSL: (&str, &str) = ("lib/apk/db/installed", "P:openssl\nV:3.1.4-r5\nA:x86_64\no:openssl\n\n");
const EDGE: (&str, &str) = ("etc/apk/repositories", "https://mirror.example.org/alpine/edge/main\n");
const BASH: (&str, &str) = (
    "var/lib/dpkg/status",
    "Package: bash\nStatus: install ok installed\nMaintainer: A <a@debian.org>\nVersion: 4.4\n\n\
     Package: nodejs\nStatus: install ok installed\nMaintainer: NodeSource <operations@nodesource.com>\nVersion: 20\n\n",
);
const UBUNTU: (&str, &str) = ("etc/lsb-release", "DISTRIB_ID=Ubuntu\nDISTRIB_RELEASE=18.04\n");
const ESM: (&str, &str) =
    ("var/lib/ubuntu-advantage/status.json", r#"{"services": [{"name": "esm-infra", "status": "enabled"}]}"#);
const LODASH: (&str, &str) = ("app/node_modules/lodash/package.json", r#"{"name": "lodash", "version": "3.10.1"}"#);
const EMPTY_JAR: (&str, &str) = ("app.jar", "PK\x05\x06\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0");

/// Tag, files, the number of findings, and words of the gap. Empty words: it has none. `None`: that depends on the date.
const IMAGES: [(&str, Files<'_>, usize, Option<&str>); 13] = [
    ("edge", &[OPENSSL, EDGE, ("etc/alpine-release", "3.99.0_alpha1")], 1, Some("")),
    ("no-release-file", &[OPENSSL, EDGE], 1, Some("")),
    ("extended-support", &[BASH, UBUNTU, ESM], 1, None),
    ("third-party", &[BASH, ("etc/debian_version", "12.5")], 1, None),
    ("ended", &[OPENSSL, ("etc/alpine-release", "3.16.9")], 1, Some("alpine 3.16.9 is past its end of life")),
    ("future", &[OPENSSL, ("etc/alpine-release", "3.99.1")], 0, Some("does not know alpine 3.99.1")),
    ("testing", &[BASH, ("etc/debian_version", "forky/sid")], 0, Some("no advisories for debian forky/sid")),
    ("fedora", &[("etc/os-release", "ID=fedora\nVERSION_ID=42\n")], 0, Some("no advisories for fedora 42")),
    ("unknown", &[BASH, LODASH], 1, Some("its distribution is unknown")),
    ("arch", &[("./usr/lib/os-release", "ID=arch\n")], 0, Some("its distribution is unknown")),
    ("scratch", &[LODASH], 1, Some("")),
    ("stripped", &[("etc/alpine-release", "edge")], 0, Some("has no list of packages")),
    ("archive", &[LODASH, EMPTY_JAR], 1, Some("1 Java archive was skipped")),
];

fn tar<'a>(files: impl IntoIterator<Item = (&'a str, &'a [u8])>) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    for (path, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o644);
        archive.append_data(&mut header, path, content).unwrap();
    }
    archive.into_inner().unwrap()
}

/// Four fields of each finding in a list.
fn findings(list: &Value, fields: [&str; 4]) -> BTreeSet<String> {
    let row = |item: &Value| fields.map(|field| item[field].as_str().unwrap_or_default()).join(" ");
    list.as_array().into_iter().flatten().map(row).collect()
}

/// The findings of `trivy image` with the database in `folder`.
fn found_by_trivy(folder: &Path, config: &[u8], layer: &[u8]) -> BTreeSet<String> {
    let listing = br#"[{"Config": "config.json", "Layers": ["layer.tar"]}]"#;
    let image = tar([("config.json", config), ("layer.tar", layer), ("manifest.json", &listing[..])]);
    std::fs::write(folder.join("image.tar"), image).unwrap();
    // Without an index, Trivy fails at a Java archive.
    let command = "image --input image.tar --cache-dir . --scanners vuln --format json --skip-files app.jar \
                   --offline-scan --skip-db-update --skip-java-db-update --skip-version-check --disable-telemetry";
    let arguments: Vec<_> = command.split(' ').map(str::to_owned).collect();
    let report = process::run(&tools::require("trivy"), &arguments, &[], Some(folder)).expect_success().stdout();
    let report: Value = serde_json::from_str(&report).unwrap();
    let fields = ["VulnerabilityID", "PkgName", "InstalledVersion", "FixedVersion"];
    report["Results"].as_array().into_iter().flatten().flat_map(|it| findings(&it["Vulnerabilities"], fields)).collect()
}

#[test]
fn a_verdict_has_the_findings_of_trivy_image_and_names_what_was_not_judged() {
    tools::need(&["trivy"]);
    let (node, folder) = (TestNode::with(with_trivy(Setup::default())), tempfile::tempdir().unwrap());
    let unpack = r#"mkdir "$1/db" && gzip -dc "$0" >"$1/db/trivy.db" && echo '{"Version":2}' >"$1/db/metadata.json""#;
    let database = concat!(env!("CARGO_MANIFEST_DIR"), "/scanning/databases/first.db.gz");
    process::output("sh", &["-c", unpack, database, &folder.path().display().to_string()]);
    with_database(&node);
    switch_on(&node, "library", "auto_scan");
    let web = node.admin();
    let expected = IMAGES.map(|(tag, files, count, _)| {
        let layer = tar(files.iter().map(|(path, content)| (*path, content.as_bytes())));
        let rootfs = json!({ "type": "layers", "diff_ids": [digest_of(&layer)] });
        let config = json!({ "architecture": "amd64", "os": "linux", "rootfs": rootfs }).to_string().into_bytes();
        for blob in [&config, &layer] {
            push::blob(&web, "library/app", blob);
        }
        let manifest = push::image_manifest(&config, &[&layer]).to_string();
        push::manifest(&web, "library/app", tag, manifest.as_bytes()).expect(201);
        let found = found_by_trivy(folder.path(), &config, &layer);
        assert_eq!(found.len(), count, "{tag}: {found:?}");
        found
    });

    // Checks each verdict once its database is newer than `before`, and returns the date of that database.
    let compare = |before: &str| {
        let mut made = String::new();
        for ((tag, _, _, words), expected) in IMAGES.iter().zip(&expected) {
            let is_newer = |scan: &Value| scan["verdict"]["database"].as_str() > Some(before);
            let verdict = until_scan(&node, &format!("library/app:{tag}"), is_newer)["verdict"].take();
            let reports = web.get(&format!("{ARTIFACTS}/{tag}/additions/vulnerabilities")).json();
            let report = reports.as_object().unwrap().values().next().unwrap();
            let found = findings(&report["vulnerabilities"], ["id", "package", "version", "fix_version"]);
            assert_eq!(&found, expected, "{tag} after {before:?}");
            let gap = verdict["not_judged"][0].as_str().unwrap_or_default();
            assert!(words.is_none_or(|it| gap.contains(it) && gap.is_empty() == it.is_empty()), "{tag}: {verdict}");
            assert_ne!(report["severity"], "None", "{tag}");
            verdict["database"].as_str().unwrap().clone_into(&mut made);
        }
        made
    };
    let first = compare("");
    // Its one new advisory is for a package that none of the images has.
    scanning::push(&node, "second-database", DATABASE);
    compare(&first);

    let told = node.cli(&["artifact", "vulnerabilities", "library/app:testing"]).expect_success().everything();
    assert!(told.contains("not fully judged: Trivy has no") && told.contains("in what could be judged"), "{told}");
    let told = node.cli(&["artifact", "vulnerabilities", "--project", "library"]).expect_success().everything();
    assert!(told.contains("images could not be fully judged"), "{told}");
}
