//! containerd's `hosts.toml` of one registry: the node comes first, and what was set up before goes on working.

use std::path::Path;

/// Returns the certificate settings of a new file for the certificates in its folder, which containerd discovers only
/// while there is no such file. `also` is one more CA to trust.
pub(super) fn certificates_in(folder: &Path, also: Option<&Path>) -> String {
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
pub(super) fn with_first_host(text: &str, url: &str, settings: &str) -> String {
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
