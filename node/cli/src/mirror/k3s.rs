//! Edits k3s's `registries.yaml`, which has the `mirrors` of all registries. Pure.
//!
//! Existing content, including passwords, is preserved verbatim, because k3s parses some of it differently than we do.

use serde_json::{Map, Value, json};

use super::registries::Mirrored;
use super::{Node, without_fallback};

const MIRRORS: &str = "mirrors";

/// Adds the nodes as mirrors of these registries and as registries of their own. The error is a message for the user.
pub(super) fn with_nodes(
    text: &str,
    nodes: &[Node],
    mirrored: &[Mirrored],
    notes: &mut Vec<String>,
) -> Result<String, String> {
    let before = Value::Object(read(text)?);
    let urls: Vec<Value> = nodes.iter().map(|node| json!(node.url)).collect();
    let has_nodes = |endpoints: &Vec<Value>| urls.iter().all(|url| endpoints.contains(url));
    let (mut text, endpoints) = (text.to_owned(), json!(urls));
    // A registry's own entry hides the entry "*".
    let wildcard = &before[MIRRORS]["*"];
    let rewrites = wildcard["rewrite"].as_object().is_some_and(|rules| !rules.is_empty());
    let earlier =
        Vec::from_iter(wildcard["endpoint"].as_array().into_iter().flatten().filter(|url| !urls.contains(url)));
    let mut with_earlier = |first: &[Value], registry: &str, falls_back: bool| -> Value {
        if earlier.is_empty() || (falls_back && !rewrites) {
            return first.iter().chain(earlier.iter().copied()).cloned().collect();
        }
        notes.push(if rewrites {
            format!("the mirror \"*\" is no longer asked for {registry}: its rewrite would apply to the node too")
        } else {
            without_fallback(registry, "the entry \"*\"")
        });
        json!(first)
    };
    for Mirrored { registry, falls_back, .. } in mirrored {
        match before[MIRRORS].get(registry) {
            None => {
                text = with_value(&text, &[MIRRORS, registry, "endpoint"], &with_earlier(&urls, registry, *falls_back))?
            }
            Some(mirror) if mirror["endpoint"].as_array().is_some_and(has_nodes) => {}
            Some(_) => {
                return Err(format!("the file already has a mirror of {registry}: add {endpoints} to it by hand"));
            }
        }
    }
    for node in nodes {
        let host = node.host();
        // k3s speaks plain HTTP only to what an endpoint names.
        if node.is_plain() && before[MIRRORS].get(host).is_none() {
            text = with_value(&text, &[MIRRORS, host, "endpoint"], &with_earlier(&[json!(node.url)], host, true))?;
        }
        if let Some(ca) = &node.ca {
            text = with_value(&text, &["configs", host, "tls", "ca_file"], &json!(ca.path.display().to_string()))?;
        }
    }
    Ok(text)
}

/// The text with one more value. The result is parsed again: it has to differ by that value alone.
fn with_value(text: &str, path: &[&str], value: &Value) -> Result<String, String> {
    let by_hand = format!("set {} to {value} by hand", path.join(" > "));
    let mut wanted = Value::Object(read(text)?);
    let mut place = &mut wanted;
    for key in path {
        if !place.is_null() && !place.is_object() {
            return Err(format!("there is no mapping for {key}: {by_hand}"));
        }
        place = &mut place[*key];
    }
    if *place == *value {
        return Ok(text.to_owned());
    }
    if !place.is_null() {
        return Err(format!("the file already sets {place}: {by_hand}"));
    }
    place.clone_from(value);
    let added = added(text, path, value);
    if read(&added).is_ok_and(|now| Some(&now) == wanted.as_object()) {
        return Ok(added);
    }
    Err(format!("the file uses uncommon YAML syntax: {by_hand}"))
}

fn says_something(line: &str) -> bool {
    !matches!(line.trim_start().chars().next(), None | Some('#'))
}

pub(super) fn read(text: &str) -> Result<Map<String, Value>, String> {
    if !text.lines().any(says_something) {
        return Ok(Map::new());
    }
    serde_saphyr::from_str(text).map_err(|error| error.to_string())
}

/// Follows the keys of `path` through the lines and adds those that are missing, indented like their siblings and after them.
fn added(text: &str, path: &[&str], value: &Value) -> String {
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    let depth_of = |line: &str| line.len() - line.trim_start_matches(' ').len();
    // The line of the current key, the lines of its content, and the indentation of that content.
    let (mut at, mut content, mut depth) = (0, 0..lines.len(), 0);
    for key in path {
        depth = lines[content.clone()].iter().find(|line| says_something(line)).map_or(depth, |line| depth_of(line));
        let found = content.clone().find(|line| depth_of(&lines[*line]) == depth && opens(&lines[*line], key));
        at = found.unwrap_or(content.end);
        if found.is_none() {
            let is_word = key.chars().all(|letter| letter.is_ascii_lowercase() || letter == '_');
            let key = if is_word { (*key).to_owned() } else { format!("{key:?}") };
            lines.insert(at, format!("{}{key}:", " ".repeat(depth)));
        }
        let next = (at + 1..lines.len()).find(|line| says_something(&lines[*line]) && depth_of(&lines[*line]) <= depth);
        content = at + 1..next.unwrap_or(lines.len());
        depth += 2;
    }
    let written = match value.as_array() {
        Some(items) => items.iter().map(|item| format!("\n{}- {item}", " ".repeat(depth))).collect(),
        None => format!(" {value}"),
    };
    lines[at].push_str(&written);
    lines.join("\n") + "\n"
}

/// Whether the line has this key, bare or quoted, and no value.
fn opens(line: &str, key: &str) -> bool {
    ["", "\"", "'"].iter().any(|quote| {
        line.trim_start().strip_prefix(&format!("{quote}{key}{quote}:")).is_some_and(|rest| !says_something(rest))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: &str = "http://127.0.0.1:5000";

    fn with_nodes(text: &str, nodes: &[Node], registries: &[&str]) -> Result<String, String> {
        let mirrored: Vec<_> = registries.iter().map(|name| Mirrored::named(name).unwrap()).collect();
        super::with_nodes(text, nodes, &mirrored, &mut Vec::new())
    }

    fn with_mirrors(text: &str, url: &str, registries: &[&str]) -> Result<String, String> {
        with_nodes(text, &[Node { url: url.into(), ca: None, is_direct: false }], registries)
    }

    #[test]
    fn the_ca_is_added_beside_what_the_file_says_about_the_node() {
        let node = super::super::tests::secure_node();
        for own in [
            "",
            "---\nconfigs:\n  other.example:\n    tls:\n      ca_file: /other.crt\nmirrors:\n",
            "configs:\n    reg.example:5000: # ours\n        auth: {username: deck, password: 0123}\n    b: {}\n",
            "configs:\n  'reg.example:5000':\n    tls:\n      cert_file: /client.crt\n\n# end\n",
            "configs:\n  \"reg.example:5000\": {tls: {ca_file: /etc/portolan/ca.crt}}\n",
        ] {
            let text = with_nodes(own, &node, &["docker.io"]).unwrap();
            assert_eq!(read(&text).unwrap()["configs"]["reg.example:5000"]["tls"]["ca_file"], "/etc/portolan/ca.crt");
            let mut lines = text.lines();
            assert!(own.lines().all(|own| lines.any(|line| line == own)), "{text}");
        }
        for (own, why) in [
            ("configs:\n  reg.example:5000:\n    tls: {ca_file: /other.crt}\n", "/other.crt"),
            ("configs: {other.example: {}}\n", "uncommon"),
        ] {
            let refused = with_nodes(own, &node, &[]).unwrap_err();
            assert!(refused.contains(why) && refused.contains("ca_file"), "{refused}");
        }
    }

    #[test]
    fn what_stands_there_stays_letter_for_letter() {
        let own = "# ours\nmirrors: # all of them\n    quay.io:\n        endpoint: [https://other.example]\n\
                   configs:\n  other.example:\n    auth: {username: deck, password: 0123}\n";
        let text = with_mirrors(own, NODE, &["docker.io", "ghcr.io"]).unwrap();
        let kept: String =
            text.lines().filter(|line| own.lines().any(|own| own == *line)).map(|line| format!("{line}\n")).collect();
        assert_eq!(kept, own);
        assert!(
            text.contains("\n    \"docker.io\":\n      endpoint:\n        - \"http://127.0.0.1:5000\"\n"),
            "{text}"
        );
        assert_eq!(read(&text).unwrap()[MIRRORS].as_object().unwrap().len(), 4);
    }

    #[test]
    fn what_cant_be_added_to_is_refused() {
        for (text, why) in [
            ("mirrors:\n  docker.io:\n    endpoint: [https://other.example]\n", "has a mirror of docker.io"),
            ("mirrors: {quay.io: {endpoint: [https://other.example]}}\n", "uncommon"),
            ("mirrors: [docker.io]\n", "no mapping"),
            ("- a list\n", "map"),
        ] {
            let refused = with_mirrors(text, NODE, &["docker.io"]).unwrap_err();
            assert!(refused.contains(why), "{refused}");
        }
        for text in ["", "# nothing\n", "configs: {}", "mirrors:\n", "mirrors:\nconfigs: {}\n"] {
            let told = with_mirrors(text, NODE, &["docker.io"]).unwrap();
            assert_eq!(read(&told).unwrap()[MIRRORS]["docker.io"]["endpoint"], json!([NODE]), "{told}");
        }
    }
}
