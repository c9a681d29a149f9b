//! Architecture tests: imports point one way, and `protocol` stays pure.
//!
//! They read the sources and manifests, so that the picture in `docs/internals/architecture.md` can't drift from the code.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The modules of `node`, by layer. An import goes to a lower layer, or stays in its module.
const FLOORS: &[&[&str]] = &[
    &["http", "cli"],
    &["registry"],
    &["policy"],
    &["auth"],
    &["fetch", "jobs"],
    &["proxy"],
    &["mesh"],
    &["directory", "https"],
    &["storage", "signatures", "scanners"],
    &["workers"],
    &["telemetry"],
    &["config", "world", "wire"],
    &["cost", "egress"],
];

/// The workspace packages that each package may depend on.
const PACKAGES: &[(&str, &[&str])] = &[
    ("protocol", &[]),
    ("mesh", &["protocol"]),
    ("node/wire", &["protocol"]),
    ("node/ground", &["protocol"]),
    ("node/storage", &["protocol", "wire", "ground"]),
    ("node/signatures", &["protocol"]),
    ("node/scanners", &["protocol", "ground"]),
    ("node/services", &["protocol", "mesh", "wire", "ground", "storage", "signatures", "scanners"]),
    ("node/cli", &["protocol", "mesh", "wire", "ground", "storage", "services"]),
    ("node", &["protocol", "mesh", "wire", "ground", "storage", "signatures", "services", "cli"]),
    ("simulations", &["protocol"]),
    ("tests", &["protocol", "mesh", "node", "signatures", "simulations"]),
];

/// Every crate that `protocol` may be built from, so that adding one is deliberate.
const PROTOCOL_TREE: [&str; 46] = [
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

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("tests/ stands in the workspace").to_owned()
}

fn sources(dir: &Path, into: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(dir).expect("a source folder") {
        let path = entry.expect("an entry").path();
        // The console is not Rust, and the build script is in no module.
        if path.ends_with("node/ui") || path.ends_with("node/build.rs") {
            continue;
        }
        if path.is_dir() {
            sources(&path, into);
        } else if path.extension().is_some_and(|e| e == "rs") {
            into.push(path);
        }
    }
}

/// Returns every source file of the node with its top-level module. Every crate but `ground`, `services` and `node`
/// counts as one module.
fn node_sources() -> Vec<(String, PathBuf)> {
    let (node, mut files) = (root().join("node"), Vec::new());
    sources(&node, &mut files);
    let room_of = |file: &Path| {
        let mut parts = file.strip_prefix(&node).expect("under node").iter().map(|part| part.to_string_lossy());
        let room = parts.find(|part| !["ground", "services", "src"].contains(&&**part)).expect("a room");
        room.trim_end_matches(".rs").to_owned()
    };
    files.into_iter().map(|file| (room_of(&file), file)).collect()
}

fn floor_of(room: &str) -> Option<usize> {
    FLOORS.iter().position(|rooms| rooms.contains(&room))
}

/// Returns the top-level modules that a source names by `crate::`, ignoring comments.
fn rooms_named(text: &str) -> BTreeSet<String> {
    let mut named = BTreeSet::new();
    for line in text.lines().filter(|line| !line.trim_start().starts_with("//")) {
        for piece in line.split("crate::").skip(1) {
            let first: String = piece.chars().take_while(|c| c.is_ascii_lowercase() || *c == '_').collect();
            if first.is_empty() {
                // `use crate::{a, b::c}`
                let inner = piece.trim_start_matches('{');
                for part in inner.split(',') {
                    let name: String =
                        part.trim().chars().take_while(|c| c.is_ascii_lowercase() || *c == '_').collect();
                    named.insert(name);
                }
            } else {
                named.insert(first);
            }
        }
    }
    named
}

fn upward_edges(room: &str, text: &str) -> Vec<String> {
    let Some(own) = floor_of(room) else { return Vec::new() };
    rooms_named(text)
        .into_iter()
        .filter(|other| other != room)
        .filter(|other| floor_of(other).is_some_and(|floor| floor <= own) || other == "app")
        .collect()
}

#[test]
fn imports_within_the_node_go_down_only() {
    let mut wrong = Vec::new();
    for (room, file) in node_sources() {
        // Tests may use higher layers. In a crate that counts as one module, `crate::` stays within it.
        if file.to_string_lossy().ends_with("_tests.rs")
            || ["storage", "wire", "cli", "signatures", "scanners"].contains(&room.as_str())
        {
            continue;
        }
        for other in upward_edges(&room, &fs::read_to_string(&file).expect("a source")) {
            wrong.push(format!("{} imports {other}", file.display()));
        }
    }
    assert!(wrong.is_empty(), "imports that do not go down:\n{}", wrong.join("\n"));
}

#[test]
fn an_upward_import_would_be_seen() {
    assert_eq!(upward_edges("storage", "use crate::registry::Registry;"), ["registry"]);
    assert_eq!(upward_edges("storage", "use crate::{config, http::v2};"), ["http"]);
    assert_eq!(upward_edges("config", "fn f() { crate::app::serve() }"), ["app"]);
    assert!(upward_edges("registry", "use crate::storage::Store; // crate::http").len() <= 1);
    assert!(upward_edges("registry", "use crate::storage::Store;").is_empty());
}

#[test]
fn every_room_of_the_node_has_a_floor() {
    for (name, _) in node_sources() {
        if !["lib", "main", "app"].contains(&name.as_str()) {
            assert!(floor_of(&name).is_some(), "the room {name} stands on no floor: add it to FLOORS");
        }
    }
}

#[test]
fn only_one_room_knows_each_engine() {
    let files = node_sources();
    for (library, room) in
        [("redb::", "storage"), ("hyper_util::server", "http"), ("axum::", "http"), ("clap::", "cli")]
    {
        for (own_room, file) in &files {
            let text = fs::read_to_string(file).expect("a source");
            let uses = text.lines().any(|line| {
                let line = line.trim_start();
                line.starts_with(&format!("use {library}")) || line.contains(&format!(" ::{library}"))
            });
            let own = own_room == room;
            assert!(!uses || own, "{} uses {library}: only {room} may", file.display());
        }
    }
}

fn manifest(package: &str) -> toml::Table {
    let path = root().join(package).join("Cargo.toml");
    fs::read_to_string(path).expect("a manifest").parse().expect("TOML")
}

#[test]
fn packages_depend_one_way() {
    let all: BTreeSet<&str> = PACKAGES.iter().map(|(name, _)| name.trim_start_matches("node/")).collect();
    let allowed: BTreeMap<&str, &[&str]> = PACKAGES.iter().copied().collect();
    for (package, allowed) in allowed {
        let manifest = manifest(package);
        for table in ["dependencies", "dev-dependencies", "build-dependencies"] {
            let Some(dependencies) = manifest.get(table).and_then(toml::Value::as_table) else { continue };
            for name in dependencies.keys().filter(|name| all.contains(name.as_str())) {
                // The node's own tests may depend on the simulations.
                let for_tests = table == "dev-dependencies" && name == "simulations";
                assert!(allowed.contains(&name.as_str()) || for_tests, "{package} must not depend on {name}");
            }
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
fn randomness_comes_through_the_seam_alone() {
    let mut files = Vec::new();
    for package in ["node", "mesh/src"] {
        sources(&root().join(package), &mut files);
    }
    for file in files {
        let text = fs::read_to_string(&file).expect("a source");
        let the_seam = file.ends_with("world/entropy.rs");
        for word in ["getrandom", "rand::", "fastrand", "thread_rng", "OsRng", "RandomState"] {
            assert!(the_seam || !text.contains(word), "{} draws its own randomness: {word}", file.display());
        }
    }
}
