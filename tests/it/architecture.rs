//! Architecture tests: imports point one way, and `protocol` stays pure.
//!
//! They read the sources and manifests, so that the picture in `docs/internals/architecture.md` can't drift from the code.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Every crate that `protocol` may be built from, so that adding one is deliberate.
const PROTOCOL_TREE: [&str; 47] = [
    "allocator-api2",
    "arrayvec",
    "blake3",
    "block-buffer",
    "cc",
    "cfg-if",
    "cobs",
    "const-oid",
    "constant_time_eq",
    "cpufeatures",
    "crypto-common",
    "curve25519-dalek",
    "curve25519-dalek-derive",
    "digest",
    "ed25519",
    "ed25519-zebra",
    "equivalent",
    "find-msvc-tools",
    "foldhash",
    "hashbrown",
    "hybrid-array",
    "itoa",
    "memchr",
    "pin-project-lite",
    "postcard",
    "proc-macro2",
    "protocol",
    "quote",
    "rand_core",
    "rustc_version",
    "semver",
    "serde",
    "serde_core",
    "serde_derive",
    "serde_json",
    "sha2",
    "shlex",
    "signature",
    "subtle",
    "syn",
    "thiserror",
    "thiserror-impl",
    "typenum",
    "unicode-ident",
    "zeroize",
    "zeroize_derive",
    "zmij",
];

pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("tests/ stands in the workspace").to_owned()
}

pub(crate) fn sources(dir: &Path, into: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(dir).expect("a source folder") {
        let path = entry.expect("an entry").path();
        if path.is_dir() && !path.ends_with("node/ui") {
            sources(&path, into);
        } else if path.extension().is_some_and(|e| e == "rs") {
            into.push(path);
        }
    }
}

/// Returns the row of each crate in the table of `docs/internals/architecture.md`.
fn rows() -> BTreeMap<String, usize> {
    let page = fs::read_to_string(root().join("docs/internals/architecture.md")).expect("the page");
    let table = page.lines().skip_while(|line| !line.starts_with("| crates")).take_while(|line| line.starts_with('|'));
    let cells = table.filter_map(|line| line.split('|').nth(1)).enumerate();
    cells.flat_map(|(row, cell)| cell.split('`').skip(1).step_by(2).map(move |name| (name.to_owned(), row))).collect()
}

/// Returns each crate of the workspace with its dependencies, those of its tests left out.
fn dependencies() -> BTreeMap<String, Vec<String>> {
    let read = |folder: &str| -> toml::Table {
        fs::read_to_string(root().join(folder).join("Cargo.toml")).expect("a manifest").parse().expect("TOML")
    };
    let workspace = read("");
    let listed = workspace["workspace"]["dependencies"].as_table().expect("a table").iter();
    let ours = listed.filter_map(|(name, entry)| Some((name.as_str(), entry.get("path")?.as_str()?)));
    let names = |folder| read(folder)["dependencies"].as_table().expect("a table").keys().cloned().collect();
    ours.chain([("tests", "tests")]).map(|(name, folder)| (name.to_owned(), names(folder))).collect()
}

#[test]
fn a_crate_imports_only_the_rows_above_it() {
    let (rows, crates) = (rows(), dependencies());
    assert!(rows.keys().eq(crates.keys()), "the table has {:?}, the workspace {:?}", rows.keys(), crates.keys());
    for (name, dependencies) in &crates {
        for other in dependencies.iter().filter(|other| rows.contains_key(*other)) {
            assert!(rows[other] < rows[name], "{name} must not depend on {other}");
        }
    }
}

#[test]
fn some_dependencies_are_for_certain_crates_only() {
    let crates = dependencies();
    let users = |library: &str| -> Vec<&str> {
        crates.iter().filter(|(_, names)| names.iter().any(|name| name == library)).map(|(name, _)| &**name).collect()
    };
    assert_eq!(users("redb"), ["storage"]);
    assert!(["time", "chrono"].iter().all(|library| users(library).is_empty()), "the library for dates is jiff");
    assert_eq!(users("axum"), ["rest", "server"]);
    assert_eq!(users("clap"), ["cli", "simulations"]);
    assert!(!users("content").iter().any(|name| ["server", "rest"].contains(name)), "handlers could bypass the gates");
}

/// Items that are public for the features, and skip the check of a caller or reach ungated content.
const UNCHECKED: &str = "by_provider( permit_of_rule .shown_as( VisibleModel::new Core::new node.store .model.read(
    .model().read( .audit.log() .audit.sink() .proxied( .shown( .let_go( .manifest_here( .manifest_for_addition(
    .publish_or_hold( .rehearsal() .delete_cached(";

#[test]
fn handlers_take_no_short_cuts() {
    let mut files = Vec::new();
    for folder in ["node/server/src", "node/rest/src"] {
        sources(&root().join(folder), &mut files);
    }
    for file in &files {
        let text: String = fs::read_to_string(file).expect("a source").split_whitespace().collect();
        for name in UNCHECKED.split_whitespace() {
            assert!(!text.contains(name), "{} uses {name}", file.display());
        }
    }
}

#[test]
fn protocol_is_built_from_pure_crates_only() {
    let listing = Command::new(env!("CARGO"))
        .args(["tree", "--offline", "--locked", "-p", "protocol", "-e", "normal,build", "--prefix", "none"])
        // Its types are plain data; most of its tree is derive macros.
        .args(["--prune", "oci-spec"])
        .current_dir(root())
        .output()
        .expect("cargo tree runs");
    assert!(listing.status.success(), "{}", String::from_utf8_lossy(&listing.stderr));
    let text = String::from_utf8_lossy(&listing.stdout).into_owned();
    for crate_name in text.lines().filter_map(|line| line.split_whitespace().next()) {
        assert!(
            PROTOCOL_TREE.contains(&crate_name),
            "protocol now builds {crate_name}: if it is pure, add it to PROTOCOL_TREE"
        );
    }
}

#[test]
fn protocol_names_nothing_that_touches_the_world() {
    let src = root().join("protocol/src");
    let mut files = Vec::new();
    sources(&src, &mut files);
    for file in files {
        let text = fs::read_to_string(&file).expect("a source");
        for word in
            ["std::fs", "std::net", "std::process", "std::env", "tokio", "thread::", "rand::", "HashMap", "HashSet"]
        {
            for line in text.lines().filter(|line| !line.trim_start().starts_with("//")) {
                assert!(!line.contains(word), "{}: {word} in {line:?}", file.display());
            }
        }
    }
}

#[test]
fn randomness_has_one_source() {
    let mut files = Vec::new();
    for package in ["node", "mesh/src"] {
        sources(&root().join(package), &mut files);
    }
    for file in files {
        let text = fs::read_to_string(&file).expect("a source");
        let is_the_source = file.ends_with("os/entropy.rs");
        for word in ["getrandom", "rand::", "fastrand", "thread_rng", "OsRng", "RandomState"] {
            assert!(is_the_source || !text.contains(word), "{} draws its own randomness: {word}", file.display());
        }
    }
}

/// The files of the node's crates, each with its code up to its tests.
fn product_code() -> Vec<(String, String)> {
    let mut files = Vec::new();
    sources(&root().join("node"), &mut files);
    let is_for_tests = |path: &str| ["tests", "/hostile", "/examples/", "build.rs"].iter().any(|it| path.contains(it));
    let mut found = Vec::new();
    for file in files {
        let path = file.strip_prefix(root()).expect("a path in the workspace").display().to_string();
        let text = fs::read_to_string(&file).expect("a source");
        let code = text.lines().take_while(|line| !line.ends_with("mod tests {")).collect();
        if !is_for_tests(&path) {
            found.push((path, code));
        }
    }
    found
}

#[test]
fn pem_has_one_parser() {
    for (path, code) in product_code() {
        for word in ["PemObject", "from_pem", "split(\"-----", "split_once(\"-----", "contains(\"-----"] {
            assert!(
                path == "node/platform/base/src/pem.rs" || !code.contains(word),
                "{path}: use base::pem, not {word}"
            );
        }
    }
}

/// The sources that read whole files which no person provides: the kernel or the program itself has written them.
const READ_OWN_FILES: [&str; 12] = [
    "node/cli/src/doctor/facts.rs",
    "node/cli/src/mirror/backups.rs",
    "node/cli/src/mirror/ca.rs",
    "node/cli/src/mirror/fallback.rs",
    "node/cli/src/mirror/follow.rs",
    "node/cli/src/service.rs",
    "node/platform/base/src/config/reference.rs",
    "node/platform/base/src/os/machine.rs",
    "node/platform/base/src/os/memory.rs",
    "node/platform/metering/src/lan.rs",
    "node/platform/scanners/src/",
    "node/src/app/data_directory.rs",
];

#[test]
fn files_that_people_provide_have_one_reader() {
    for (path, code) in product_code() {
        let reads_own_files = READ_OWN_FILES.iter().any(|start| path.starts_with(start));
        for word in ["fs::read(", "fs::read_to_string", "serde_json::from_reader"] {
            assert!(reads_own_files || !code.contains(word), "{path}: use base::config::text or base::pem, not {word}");
        }
    }
}

#[test]
fn middleware_compares_no_operation_names() {
    let mut files = Vec::new();
    sources(&root().join("node/rest/src"), &mut files);
    for file in files.iter().filter(|file| !file.to_string_lossy().ends_with("tests.rs")) {
        let text = fs::read_to_string(file).expect("a source");
        for line in text.lines().take_while(|line| *line != "mod tests {").filter(|it| it.contains("route.operation")) {
            assert!(line.contains("format!") || line.contains("\": route"), "{}: {line}", file.display());
        }
    }
}

#[test]
fn cargo_test_reuses_the_build_of_cargo_serve() {
    let packages = |arguments: &str| {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args("tree --offline --locked --prefix none --format {p}:{f}".split(' ')).args(arguments.split(' '));
        let listing = cargo.current_dir(root()).output().expect("cargo tree runs");
        assert!(listing.status.success(), "{}", String::from_utf8_lossy(&listing.stderr));
        String::from_utf8_lossy(&listing.stdout).replace(" (*)", "")
    };
    let tested = packages("-e normal,build,dev");
    for package in packages("-e normal,build --features portolan/testing").lines() {
        assert!(tested.lines().any(|it| it == package), "the tests build {package} again, with other features");
    }
    let installed = packages("-e normal,build -p portolan");
    assert!(!installed.lines().filter_map(|it| it.rsplit(':').next()).any(|features| features.contains("testing")));
}
