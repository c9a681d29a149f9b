//! The images that operators start: names in arguments, variables, config maps and fields of custom resources.
//!
//! No schema says which text is an image, so a word is judged by its form and by the key or flag before it.

use api_types::in_use::MAX_IMAGES;
use serde_json::Value;

use super::file::is_name;
use super::{Inventory, LeftOut};

/// The kinds that hold passwords or examples, and the fields that describe the past.
const SKIPPED_KINDS: [&str; 2] = ["Secret", "CustomResourceDefinition"];
const SKIPPED_FIELDS: [&str; 2] = ["status", "kubectl.kubernetes.io/last-applied-configuration"];
/// The longest name of an image, or key, that is looked at.
const LONGEST: usize = 512;

/// Searches all text in the value of `key`. The parser limits the depth.
pub(super) fn add(value: &Value, key: &str, found: &mut Inventory) {
    if let Some(text) = value.as_str() {
        add_words(text, key, found);
    } else if let Some(items) = value.as_array() {
        let mut flag = None;
        for item in items {
            add(item, flag.unwrap_or(key), found);
            flag = item.as_str().filter(|it| it.starts_with('-') && !it.contains('='));
        }
    } else if let Some(fields) = value.as_object().filter(|_| !SKIPPED_KINDS.iter().any(|it| value["kind"] == *it)) {
        for (key, field) in fields.iter().filter(|(key, _)| !SKIPPED_FIELDS.contains(&key.as_str())) {
            match key.as_str() {
                "image" if value["imagePullPolicy"] == "Never" || field["pullPolicy"] == "Never" => {}
                "value" => add(field, value["name"].as_str().unwrap_or(key), found),
                _ => add(field, key, found),
            }
        }
    }
}

/// Notes every word that begins with one of the hosts as a doubt, whatever its key. So a new field of a format is no gap.
pub(super) fn add_words_of_hosts(value: &Value, hosts: &[String], doubts: &mut LeftOut) {
    let is_host =
        |first: &str| hosts.iter().filter_map(|it| it.split('=').next()).any(|it| it.eq_ignore_ascii_case(first));
    for word in value.as_str().into_iter().flat_map(|text| text.split(separates)) {
        let word = word.trim_start_matches(['{', '[']).trim_end_matches([']', '\\']);
        let has_host = word.split_once('/').is_some_and(|(first, path)| is_host(first) && !path.is_empty());
        if has_host && word.len() <= LONGEST && doubts.len() < MAX_IMAGES {
            doubts.insert(word.to_owned());
        }
    }
    value.as_array().into_iter().flatten().for_each(|item| add_words_of_hosts(item, hosts, doubts));
    let is_never_pulled =
        value["imagePullPolicy"] == "Never" || matches!(value["pull_policy"].as_str(), Some("never" | "build"));
    for (key, field) in
        value.as_object().filter(|_| !SKIPPED_KINDS.iter().any(|it| value["kind"] == *it)).into_iter().flatten()
    {
        if !(SKIPPED_FIELDS.contains(&key.as_str()) || key == "image" && is_never_pulled) {
            add_words_of_hosts(field, hosts, doubts);
        }
    }
}

fn separates(c: char) -> bool {
    c.is_whitespace() || matches!(c, '=' | ',' | ';' | '"' | '\'')
}

/// The text may be a command line or a whole file, with keys of its own.
fn add_words<'a>(text: &'a str, mut key: &'a str, found: &mut Inventory) {
    let mut is_kept = false;
    for piece in text.split_inclusive(separates) {
        let word = piece.trim_end_matches(separates).trim_start_matches(['{', '[']).trim_end_matches(['}', ']', '\\']);
        if matches!(word, "" | ":" | "-") {
            continue;
        }
        // A key holds for a list of names, which a plain word ends.
        is_kept = (!is_kept || word.contains(['/', ':'])) && add_word(word, key, found);
        if !is_kept {
            let is_key = word.starts_with('-') || word.ends_with(':') || piece.ends_with(['=', '"']);
            key = if is_key { word.trim_end_matches(':') } else { "" };
        }
    }
}

/// Keeps a clear name, and notes a doubtful one as left out. Returns whether it was kept.
fn add_word(word: &str, key: &str, found: &mut Inventory) -> bool {
    if word.len().max(key.len()) > LONGEST {
        return false;
    }
    let key = key.to_ascii_lowercase();
    // A URL may also name a chart, or the target of a copy.
    let url = ["docker://", "oci://"].iter().find_map(|scheme| word.strip_prefix(scheme));
    let word = url.unwrap_or(word);
    let (first, rest) = word.split_once('/').unwrap_or(("", word));
    let (has_path, tag) = (!first.is_empty(), rest.split_once(':').map(|(_, tag)| tag));
    let is_announced = if has_path {
        key.contains("image") || key == "repository"
    } else {
        // It could be HOST:PORT or USER:PASSWORD, so the key has to be clearer.
        (key.trim_end_matches("name").trim_end_matches(['_', '-', 's']).ends_with("image")
            || key.starts_with("related_image"))
            && !matches!(word, "true" | "false" | "null")
    };
    // Unlike a port, and most passwords.
    let is_dotted =
        |tag: &str| tag.contains('.') && tag.trim_start_matches('v').split('.').all(|it| it.parse::<u16>().is_ok());
    let has_form = tag.is_some_and(is_dotted) && word.starts_with(char::is_lowercase)
        || url.is_some()
        || word.contains("@sha256:")
        || has_path && tag.is_some();
    if !(is_announced || has_form) || first.ends_with("kubernetes.io") || !is_name(word) {
        return false;
    }
    let is_version = |tag: &str| {
        word.contains('@') || tag == "latest" || tag.trim_start_matches('v').starts_with(|c: char| c.is_ascii_digit())
    };
    let is_clear =
        url.is_none() && tag.is_some_and(|tag| is_announced || first.contains(['.', ':']) && is_version(tag));
    if is_clear {
        found.add(word, &[]);
    } else if found.left_out.len() < MAX_IMAGES {
        found.left_out.insert(word.into());
    }
    is_clear
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clear_names_are_kept_and_doubtful_ones_are_listed() {
        let pinned = format!("a@{}", protocol::Digest::sha256(b""));
        for (yaml, kept, left_out) in [
            ("args: ['--reloader=r.test/a:v1', '--listen=0.0.0.0:80', 'http://r.test/b:1']", "r.test/a:v1", ""),
            ("command: [run, --engine-image, 'a/b:edge', --other, 'a/c:1']", "a/b:edge", "a/c:1"),
            ("env: [{name: IMAGES, value: 'a/b:1,a/c:1'}, {name: IMAGE_LOGIN, value: 'me:pw'}]", "a/b:1 a/c:1", ""),
            ("{imageName: 'db:16', RELATED_IMAGE_A: 'a:1', pullImage: 'true'}", "a:1 db:16", ""),
            ("pod.yaml: |\n  # the image is small\n  - image: busybox\n    name: a", "", "busybox"),
            (r#"a.json: '{"image":"a:1","host":"db:5432"}'"#, "a:1", ""),
            (r#"a.json: '"{\"image\":\"a:1\"}"'"#, "a:1", ""),
            ("{images: ['a:1'], args: ['--extra-images=b:1,c:1']}", "a:1 b:1 c:1", ""),
            (
                "[{url: 'docker://r.test/a:1'}, {url: 'oci://r.test/b'}, 'oci://me:pw@r.test/c']",
                "",
                "r.test/a:1 r.test/b",
            ),
            ("{name: HELPER, value: 'busybox:1.36'}", "", "busybox:1.36"),
            (&format!("helper: {pinned}"), "", &pinned),
            ("image: {repository: r.test/a, tag: v1}", "", "r.test/a"),
            ("['kubernetes.io/os:linux', 'r.test/a:v1*', 'r.test/a:1-${B}', 'r.test/c:edge']", "", "r.test/c:edge"),
            ("[{kind: Secret, image: 'a:1'}, {image: 'a:1', imagePullPolicy: Never}, {status: {image: a}}]", "", ""),
        ] {
            let mut found = Inventory::default();
            add(&serde_saphyr::from_str(yaml).unwrap(), "", &mut found);
            assert_eq!(Vec::from_iter(found.images.into_iter().map(|it| it.image)).join(" "), kept, "{yaml}");
            assert_eq!(Vec::from_iter(found.left_out).join(" "), left_out, "{yaml}");
        }
    }
}
