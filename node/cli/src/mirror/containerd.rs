//! containerd's `hosts.toml` of one registry: the node comes first, and what was set up before goes on working.

use std::ops::Range;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use api_types::system::{LOGIN_HEADER, NODE_URL_HEADER};
use toml::de::{DeTable, DeValue};

use super::backups::{Written, standing_without_ours};
use super::registries::{Mirrored, Source};
use super::{MAX_SETTINGS, Node, OURS, without_fallback, wrong};
use crate::connection::unreadable;
use crate::failure::Failure;

/// The capabilities of a mirror, and of a node under its own name.
const PULL: &str = r#"["pull", "resolve"]"#;
const PUSH: &str = r#"["pull", "resolve", "push"]"#;

/// The file of a registry. For a host with a port, containerd prefers the folder `HOST_PORT_` if it exists.
pub(super) fn path(hosts: &Path, registry: &str) -> PathBuf {
    let preferred = registry.rsplit_once(':').map(|(host, port)| hosts.join(format!("{host}_{port}_")));
    preferred.filter(|folder| folder.exists()).unwrap_or_else(|| hosts.join(registry)).join("hosts.toml")
}

/// The files of the mirrored registries, and then those of the nodes' own names.
pub(super) fn files(hosts: &Path, nodes: &[Node], all: &[Mirrored]) -> Vec<Result<Written, Failure>> {
    let own = nodes.iter().map(|node| {
        // After a 404 containerd asks `server` too. Without the CA it would report a bad certificate, not the missing image.
        let path = path(hosts, node.host());
        let before = original(&path, &node.url, node.ca.as_ref())?;
        checked(path, with_first_host(&before, &node.url, &settings(node, PUSH, false, "  ")))
    });
    all.iter().map(|one| mirror(hosts, nodes, one)).chain(own).collect()
}

/// The file of a mirrored registry. containerd tries its hosts in order, also after a refusal, and `server` last.
pub(super) fn mirror(hosts: &Path, nodes: &[Node], one: &Mirrored) -> Result<Written, Failure> {
    let path = path(hosts, &one.registry);
    let logs_in = one.source == Source::PrivateCache;
    let of_host = |node: &Node| settings(node, PULL, logs_in, "  ");
    if let Some((last, others)) = nodes.split_last().filter(|_| !one.falls_back) {
        // Without the table `host`, versions such as 1.6 ignore the whole file.
        let mut text = format!("{OURS}\nserver = {:?}\n{}\n[host]\n", last.url, settings(last, PULL, logs_in, ""));
        text.extend(others.iter().map(|node| format!("\n[host.{:?}]\n{}", node.url, of_host(node))));
        return checked(path, text);
    }
    // An alias names another site, whose certificate may have the same CA.
    let ca = nodes.iter().find_map(|node| node.ca.as_ref()).filter(|_| one.source == Source::Alias);
    let before = original(&path, &one.server, ca)?;
    checked(path, nodes.iter().rfold(before, |text, node| with_first_host(&text, &node.url, &of_host(node))))
}

/// Whether a file from [`mirror`] leads to the registry itself.
pub(super) fn falls_back(text: &str) -> bool {
    !(text.starts_with(OURS) && text.contains("\n[host]\n"))
}

/// The file without our changes, or else a new one for `server` with the defaults that it hides.
fn original(path: &Path, server: &str, ca: Option<&Written>) -> Result<String, Failure> {
    let before = standing_without_ours(path).map_err(|error| unreadable(path, &error))?;
    if let Some(before) = before {
        return Ok(before);
    }
    let own =
        format!("server = {server:?}\n{}", certificates_in(path.parent().unwrap_or(path), ca.map(|ca| &*ca.path)));
    let Some((text, set)) = default_for(path).and_then(|default| moved(&default)) else {
        return Ok(format!("{OURS}\n{own}"));
    };
    let is_unset = |line: &&str| line.split_once(' ').is_some_and(|(key, _)| !set.contains_key(key));
    let own: String = own.split_inclusive('\n').filter(is_unset).collect();
    // The first line differs from that of a file without a fallback.
    Ok(format!("# Includes the settings of ../_default/hosts.toml.\n{OURS}\n{own}{text}"))
}

/// The file of `_default`, which applies to a registry without a directory of its own.
fn default_for(path: &Path) -> Option<PathBuf> {
    let folder = path.parent()?;
    let mut entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let is_new = entries.all(|entry| entry.file_name().to_string_lossy().starts_with("hosts.toml"));
    Some(folder.with_file_name("_default").join("hosts.toml")).filter(|default| is_new && default.exists())
}

/// The text of the defaults for another directory, and their settings. Text keeps the order of hosts.
fn moved(default: &Path) -> Option<(String, toml::Table)> {
    // A copy is readable for everyone, and a header may hold a password.
    let is_public = std::fs::metadata(default).ok()?.permissions().mode() & 0o004 != 0;
    let mut text =
        base::config::text::read(default, MAX_SETTINGS).ok().filter(|it| is_public || !it.contains("header"))?;
    let (settings, mut paths) = (text.parse().ok()?, Vec::new());
    relative_paths(&DeValue::Table(DeTable::parse(&text).ok()?.into_inner()), 0..0, false, &mut paths);
    paths.sort_by_key(|(span, _)| span.start);
    for (span, path) in paths.into_iter().rev() {
        text.replace_range(span, &toml::Value::from(format!("../_default/{path}")).to_string());
    }
    Some((text, settings))
}

/// The relative paths of certificates, each with its place in the text.
fn relative_paths(value: &DeValue<'_>, span: Range<usize>, is_path: bool, found: &mut Vec<(Range<usize>, String)>) {
    let path = value.as_str().filter(|path| is_path && !path.is_empty() && !path.starts_with('/'));
    found.extend(path.map(|path| (span, path.to_owned())));
    for item in value.as_array().into_iter().flatten() {
        relative_paths(item.get_ref(), item.span(), is_path, found);
    }
    for (key, item) in value.as_table().into_iter().flatten().filter(|(key, _)| key.get_ref() != "header") {
        relative_paths(item.get_ref(), item.span(), matches!(&**key.get_ref(), "ca" | "client"), found);
    }
}

/// A note for each registry whose earlier mirrors are not carried over.
pub(super) fn left_out(hosts: &Path, all: &[Mirrored]) -> Vec<String> {
    let note = |one: &Mirrored| {
        let registry = &one.registry;
        let own = path(hosts, registry);
        let has_own = standing_without_ours(&own).ok()?.is_some();
        let file = if has_own { own } else { default_for(&own)? };
        if !one.falls_back {
            return Some(without_fallback(registry, file.display()));
        }
        let why = "it is unreadable or has private headers";
        (!has_own && moved(&file).is_none())
            .then(|| format!("{} no longer applies to {registry}: {why}", file.display()))
    };
    all.iter().filter_map(note).collect()
}

/// Refuses a text that containerd would ignore.
fn checked(path: PathBuf, text: String) -> Result<Written, Failure> {
    match text.parse::<toml::Table>() {
        Ok(_) => Ok(Written { path, text }),
        Err(error) => Err(wrong(&path, &format!("the result is not valid TOML: {}", error.message()))),
    }
}

/// The lines about one node.
fn settings(node: &Node, capabilities: &str, logs_in: bool, indent: &str) -> String {
    let mut text = format!("{indent}capabilities = {capabilities}\n");
    text.extend(node.ca.iter().map(|ca| format!("{indent}ca = {:?}\n", ca.path.display().to_string())));
    let mut headers = Vec::new();
    if node.is_direct {
        // Versions before 2.1 ignore the timeout.
        text += &format!("{indent}dial_timeout = \"2s\"\n");
        headers.push(format!("{NODE_URL_HEADER} = {:?}", node.url.trim_end_matches('/')));
    }
    if logs_in {
        headers.push(format!("{LOGIN_HEADER} = \"true\""));
    }
    if !headers.is_empty() {
        text += &format!("{indent}header = {{ {} }}\n", headers.join(", "));
    }
    text
}

/// Returns the certificate settings of a new file for the certificates in its folder, which containerd discovers only
/// while there is no such file. `also` is one more CA to trust.
fn certificates_in(folder: &Path, also: Option<&Path>) -> String {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let mut names: Vec<String> = entries.filter_map(|entry| entry.file_name().into_string().ok()).collect();
    names.sort_unstable();
    let pair = |name: &String| {
        let key = format!("{}.key", name.strip_suffix(".cert")?);
        Some(toml::Value::from(vec![name.clone(), if names.contains(&key) { key } else { name.clone() }]))
    };
    let authorities = names.iter().filter(|name| name.ends_with(".crt")).map(|name| name.as_str().into());
    let authorities = authorities.chain(also.map(|path| path.display().to_string().into()));
    let lists: [(_, Vec<_>); 2] = [("ca", authorities.collect()), ("client", names.iter().filter_map(pair).collect())];
    let lists = lists.into_iter().filter(|(_, list)| !list.is_empty());
    lists.map(|(key, list)| format!("{key} = {}\n", toml::Value::Array(list))).collect()
}

/// The file with a table for `url` before all others, in place of the one it had for `url`.
fn with_first_host(text: &str, url: &str, settings: &str) -> String {
    let (mut head, mut others, mut table) = (String::new(), String::new(), None);
    for line in text.lines() {
        // The heading of a table is a document by itself; a line of a list is not.
        if line.trim_start().starts_with('[')
            && let Ok(heading) = line.parse::<toml::Table>()
            && (heading.contains_key("host") || heading.contains_key("header"))
        {
            let host = heading.get("host").and_then(|hosts| hosts.get(url)).and_then(toml::Value::as_table);
            table = Some(host.is_some_and(toml::Table::is_empty));
        }
        match table {
            None => head += &format!("{line}\n"),
            Some(false) => others += &format!("{line}\n"),
            Some(true) => {}
        }
    }
    format!("{head}\n[host.{url:?}]\n{settings}{others}")
}

#[cfg(test)]
mod tests {

    use base::os::scratch::Scratch;

    use super::*;

    #[test]
    fn other_mirrors_and_certificates_stay() {
        let before = "ca = 'a.crt'\n[host.'https://old']\nskip_verify = true\n[host.'http://node']\nca = 'stale'\n";
        let after = "ca = 'a.crt'\n\n[host.\"http://node\"]\nca = 'new'\n[host.'https://old']\nskip_verify = true\n";
        assert_eq!(with_first_host(before, "http://node", "ca = 'new'\n"), after);
        let dir = Scratch::new();
        assert_eq!(certificates_in(dir.root(), None), "");
        ["ca.crt", "me.cert", "me.key"].iter().for_each(|name| std::fs::write(dir.path(name), "").unwrap());
        assert_eq!(certificates_in(dir.root(), None), "ca = [\"ca.crt\"]\nclient = [[\"me.cert\", \"me.key\"]]\n");
    }
}
