//! The files of podman and CRI-O: containers-registries.conf(5) and containers-registries.d(5).
//!
//! An entry of ours replaces the machine's entry for that registry, so it repeats those settings.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use base::config::text;
use serde::Deserialize;
use serde_json::{Value, json};

use super::backups::{Written, was_written};
use super::registries::Mirrored;
use super::{MAX_SETTINGS, Node, OURS, REGISTRIES, SIGNATURES, without_fallback};
use crate::connection::unreadable;
use crate::failure::Failure;

const MAIN: &str = "etc/containers/registries.conf";
const ATTACHMENTS: &str = "use-sigstore-attachments";

#[derive(Default, Deserialize)]
#[serde(default)]
struct Conf {
    registry: Vec<Entry>,
    /// The lists of the first format.
    registries: Value,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct Entry {
    prefix: String,
    location: String,
    insecure: bool,
    blocked: bool,
    mirror_by_digest_only: bool,
    mirror: Vec<toml::Table>,
}

/// The other files of the same type in the directory of ours, in the order in which they apply.
fn siblings(ours: &Path) -> Result<Vec<PathBuf>, Failure> {
    let folder = ours.parent().unwrap_or(ours);
    let mut paths = match fs::read_dir(folder) {
        Ok(entries) => entries.flatten().map(|entry| entry.path()).collect(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        Err(error) => return Err(unreadable(folder, &error)),
    };
    paths.retain(|path| path != ours && path.extension() == ours.extension());
    paths.sort();
    Ok(paths)
}

/// The settings of a file. One that can't be read has none, and is named.
fn read<T: Default>(path: &Path, parse: fn(&str) -> Option<T>, notes: &mut Vec<String>) -> T {
    let parsed = text::read(path, MAX_SETTINGS).ok().and_then(|text| parse(&text));
    if parsed.is_none() && path.is_file() {
        notes.push(format!("{} can't be read, so its settings are not carried over", path.display()));
    }
    parsed.unwrap_or_default()
}

/// The scopes that cover a whole registry, the closest first: `a.b.c`, `*.b.c`, `*.c`.
fn scopes_of(registry: &str) -> impl Iterator<Item = String> {
    let host = registry.split(':').next().unwrap_or(registry);
    let wildcards = host.match_indices('.').filter_map(|(at, _)| Some(format!("*{}", host.get(at..)?)));
    std::iter::once(registry.to_owned()).chain(wildcards)
}

/// The path of a scope within a registry, with its slash.
fn below<'a>(scope: &'a str, registry: &str) -> Option<&'a str> {
    scope.strip_prefix(registry).filter(|rest| rest.starts_with('/'))
}

/// The machine's entries by prefix, each with its file.
fn entries(root: &Path, notes: &mut Vec<String>) -> Result<BTreeMap<String, (PathBuf, Entry)>, Failure> {
    let mut all = BTreeMap::new();
    for path in [vec![root.join(MAIN)], siblings(&root.join(REGISTRIES))?].concat() {
        let Conf { registry, registries } = read(&path, |text| toml::from_str(text).ok(), notes);
        let list =
            |name: &str| registries[name]["registries"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let listed = list("insecure").chain(list("block")).map(|host| {
            let [insecure, blocked] = ["insecure", "block"].map(|name| list(name).any(|other| other == host));
            Entry { location: host.into(), insecure, blocked, ..Entry::default() }
        });
        for entry in listed.chain(registry) {
            let prefix = if entry.prefix.is_empty() { &entry.location } else { &entry.prefix };
            all.insert(prefix.trim_end_matches('/').to_owned(), (path.clone(), entry));
        }
    }
    Ok(all)
}

/// podman asks a registry's mirrors, and then its `location`.
pub(super) fn registries(
    root: &Path,
    nodes: &[Node],
    mirrored: &[Mirrored],
    notes: &mut Vec<String>,
) -> Result<Written, Failure> {
    let (path, earlier, mut text) = (root.join(REGISTRIES), entries(root, notes)?, format!("{OURS}\n"));
    for one in mirrored {
        let registry = &one.registry;
        for (prefix, (file, _)) in &earlier {
            if below(prefix, registry).is_some() || (prefix == registry && *file > path) {
                notes
                    .push(format!("the entry for {prefix} in {} takes precedence: add the node there", file.display()));
            }
        }
        let (file, mut old) = scopes_of(registry).find_map(|scope| earlier.get(&scope)).cloned().unwrap_or_default();
        old.mirror.retain(|mirror| nodes.iter().all(|node| mirror.get("location") != Some(&one.location(node).into())));
        let is_redirected = !old.location.is_empty() && old.location != *registry;
        let place = |node: &Node| format!("location = {:?}\ninsecure = {}\n", one.location(node), node.is_plain());
        let mirror = |lines: String| format!("\n[[registry.mirror]]\n{lines}");
        text += "\n[[registry]]\n";
        text.extend(old.blocked.then_some("blocked = true\n"));
        if let Some((last, others)) = nodes.split_last().filter(|_| !one.falls_back) {
            text += &format!("prefix = {registry:?}\n{}", place(last));
            text.extend(others.iter().map(place).map(mirror));
            notes.extend((is_redirected || !old.mirror.is_empty()).then(|| without_fallback(registry, file.display())));
            continue;
        }
        text.extend(old.insecure.then_some("insecure = true\n"));
        text += &if is_redirected {
            format!("location = {}\nprefix = {registry:?}\n", toml::Value::from(old.location))
        } else {
            format!("location = {registry:?}\n")
        };
        text.extend(nodes.iter().map(place).map(mirror));
        for mut other in old.mirror {
            // The switch of the whole entry would keep tags from the node too.
            other.extend(old.mirror_by_digest_only.then(|| ("pull-from-mirror".to_owned(), "digest-only".into())));
            text += &mirror(other.to_string());
        }
    }
    for host in nodes.iter().filter(|node| node.is_plain()).map(Node::host) {
        text += &format!("\n[[registry]]\nlocation = {host:?}\ninsecure = true\n");
        if let Some((file, _)) = earlier.get(host).filter(|(_, old)| old.blocked || !old.mirror.is_empty()) {
            notes.push(format!("the entry for {host} in {} is not carried over", file.display()));
        }
    }
    Ok(Written { path, text })
}

/// The machine's signature settings under the nodes' names, since podman looks them up by the mirror's name.
pub(super) fn signatures(
    root: &Path,
    nodes: &[Node],
    mirrored: &[Mirrored],
    notes: &mut Vec<String>,
) -> Result<Option<Written>, Failure> {
    let (path, mut earlier, mut ours) = (root.join(SIGNATURES), BTreeMap::new(), BTreeMap::new());
    let mut default = Value::Null;
    for file in siblings(&path)? {
        let mut settings = read(&file, |text| super::k3s::read(text).ok(), notes);
        default = settings.remove("default-docker").unwrap_or(default);
        if let Some(Value::Object(scopes)) = settings.remove("docker") {
            earlier.extend(scopes);
        }
    }
    for one in mirrored {
        let whole = scopes_of(&one.registry).filter_map(|scope| Some(("", earlier.get(&scope)?)));
        let parts = earlier.iter().filter_map(|(scope, section)| Some((below(scope, &one.registry)?, section)));
        let sections: Vec<_> = whole.chain(parts).collect();
        let has_lookaside = |section: &Value| section["lookaside"].is_string() || section["sigstore"].is_string();
        if has_lookaside(&default) || sections.iter().any(|(_, section)| has_lookaside(section)) {
            notes.push(format!(
                "the lookaside of {} in registries.d is not carried over, because images have other names at the node: a \
                 policy that needs those signatures rejects them",
                one.registry
            ));
        }
        for (rest, is_on) in sections.iter().filter_map(|(rest, section)| Some((rest, section[ATTACHMENTS].as_bool()?)))
        {
            for node in nodes {
                ours.entry(format!("{}{rest}", one.location(node))).or_insert(is_on);
            }
        }
    }
    let mut lines = String::new();
    for (scope, is_on) in ours {
        // A scope that two files have fails every pull.
        match earlier.get(&scope) {
            None => lines += &format!("  {}:\n    {ATTACHMENTS}: {is_on}\n", json!(scope)),
            Some(section) if section[ATTACHMENTS] == is_on => {}
            Some(_) => notes.push(format!("registries.d has {scope} already: set `{ATTACHMENTS}: {is_on}` there")),
        }
    }
    Ok((!lines.is_empty() || was_written(&path)).then(|| Written { path, text: format!("{OURS}\ndocker:\n{lines}") }))
}
