//! Generates `docs/configuration.md` and `config/node.example.toml` from the keys.
//!
//! A test compares both with what is committed; `PORTOLAN_REWRITE_DOCS=1 cargo test --workspace --lib` writes them anew.

use std::fmt::Write;

use super::keys;
use super::keys::{Key, Kind, Section};
use super::load::env_name;

const PREFACE: &str = "# Configuration

<!-- Made from the code: PORTOLAN_REWRITE_DOCS=1 cargo test --workspace --lib -->

A node needs no configuration: without any it listens on the loopback address and keeps its data in `portolan-data`.

Values come from six places; the later one wins:
1. the default, as below, or for a few keys [a value that is set for sites](how-to/from-the-desk.md#configure-sites);
2. the file `setup` in the data directory, which `portolan init` and `portolan join` write. If you set `http.tls` or
   `http.acme`, the node uses that certificate, and still listens at this file's address. The node ignores all `http`
   keys of this file if you set `http.plain = true` or `http.trusted_proxies`. It also ignores them if you set
   `http.public_url` with neither `http.tls` nor `http.acme`. Set `http.listen` yourself in those cases;
3. one TOML file: `--config FILE`, or the variable `PORTOLAN_CONFIG`;
4. the files `FILE.d/*.toml`, in the order of their names;
5. environment variables: `PORTOLAN__SECTION__KEY`, two underscores for each dot. A value is read as TOML where it is
   TOML, else as text, so nothing needs quotes;
6. flags: `--data`, `--listen`.

`portolan config show --origin` prints each value and where it came from. `portolan config validate` names everything
that is wrong, with file, line and column. `portolan config schema` prints a JSON schema for editors. An unknown key is
an error. Secrets are not configuration. Changes of files take effect at the next start.

Sizes are a number with `B`, `KiB`, `MiB`, `GiB` or `TiB`; lengths of time a whole number with `ms`, `s`, `m`, `h` or `d`.
";

const EXAMPLE_PREFACE: &str = "# Every key of a node, with its default or an example. Uncomment what you change.
# Made from the code: PORTOLAN_REWRITE_DOCS=1 cargo test --workspace --lib
";

/// `docs/configuration.md`.
#[must_use]
pub fn markdown() -> String {
    let mut out = PREFACE.to_owned();
    for section in sections() {
        let _ = write!(out, "\n## `[{}]`\n{}\n", section.path, section.doc);
        if !section.required.is_empty() {
            let _ = writeln!(out, "Required with this table: `{}`.", section.required.join("`, `"));
        }
        out.push_str("\n| key | takes | default | meaning |\n|---|---|---|---|\n");
        for key in keys::all().keys_of(&section.path) {
            let default = key.default.as_ref().map_or_else(|| "unset".into(), |default| format!("`{default}`"));
            let _ = writeln!(out, "| `{}` | {} | {default} | {} |", key.path, key.kind.words(), meaning(key));
        }
    }
    out.push_str("\n## Variables\n| variable | key |\n|---|---|\n");
    for key in &keys::all().keys {
        let _ = writeln!(out, "| `{}` | `{}` |", env_name(&key.path), key.path);
    }
    out
}

/// `config/node.example.toml`: documents are `# text`, keys are `#key = value`.
#[must_use]
pub fn example() -> String {
    let mut out = EXAMPLE_PREFACE.to_owned();
    for section in sections() {
        // The header of a table that wants all its keys would be wrong without them.
        let mark = if section.required.is_empty() { "" } else { "#" };
        let _ = write!(out, "\n# {}\n{mark}[{}]\n", section.doc, section.path);
        for key in keys::all().keys_of(&section.path) {
            let value = key.default.as_ref().or(key.example.as_ref()).map_or("\"\"", String::as_str);
            let _ = write!(out, "# {}\n#{} = {value}\n", meaning(key), keys::leaf(&key.path));
        }
    }
    out
}

fn sections() -> impl Iterator<Item = &'static Section> {
    keys::all().sections.iter().filter(|section| !section.path.is_empty())
}

fn meaning(key: &Key) -> String {
    let mut text = key.doc.clone();
    if let Kind::Choice(choices) = &key.kind {
        for (name, doc) in choices {
            let _ = write!(text, " `{name}`: {doc}");
        }
    }
    text
}

/// Fails when the file at `path` (from the repository's root) is not `expected`; rewrites it when asked to.
#[cfg(any(test, feature = "testing"))]
#[allow(clippy::unwrap_used, reason = "for tests only")]
pub fn assert_written(path: &str, expected: &str) {
    let file = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").join(path);
    if std::env::var_os("PORTOLAN_REWRITE_DOCS").is_some() {
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(&file, expected).unwrap();
    }
    let found = std::fs::read_to_string(&file).unwrap_or_default();
    assert!(
        found == expected,
        "{path} is stale: run PORTOLAN_REWRITE_DOCS=1 cargo test --workspace --lib, and commit it"
    );
}

#[cfg(test)]
mod tests {
    use super::super::load::parse_text;
    use super::super::{Config, TlsConfig};
    use super::*;

    #[test]
    fn the_reference_is_what_the_code_says() {
        assert_written("docs/configuration.md", &markdown());
        assert_written("config/node.example.toml", &example());
    }

    #[test]
    fn the_example_as_it_stands_is_the_defaults() {
        assert_eq!(parse_text(&example()).unwrap().config, Config::default());
    }

    #[test]
    fn the_example_uncommented_sets_every_key_to_its_default() {
        let uncommented: String = example()
            .lines()
            .map(|line| match line.strip_prefix('#') {
                Some(rest) if !rest.starts_with(' ') => format!("{rest}\n"),
                Some(_) | None => format!("{line}\n"),
            })
            .collect();
        // A cluster excludes `mesh.peers`.
        let (cluster, others): (Vec<&str>, Vec<&str>) =
            uncommented.lines().partition(|line| line.starts_with("database = "));
        let cluster = parse_text(&format!("[storage]\nbucket = 's3://a'\n[cluster]\n{}", cluster.concat())).unwrap();
        let uncommented = others.join("\n");
        // A certificate has one source: ACME, the mesh or files.
        let (acme, others): (Vec<&str>, Vec<&str>) =
            uncommented.split("\n\n").partition(|table| table.contains("[http.acme]"));
        let (acme, uncommented) = (parse_text(&acme.concat()).unwrap(), others.join("\n\n"));
        let (own, files): (Vec<&str>, Vec<&str>) = uncommented.lines().partition(|line| line.starts_with("names = "));
        assert!(parse_text(&format!("[http]\n{}", own.join("\n"))).unwrap().config.http.names.is_some());
        let loaded = parse_text(&files.join("\n")).unwrap();
        let is_set = |path: &String| {
            [&loaded, &acme, &cluster]
                .iter()
                .filter_map(|one| one.origins.get(path))
                .any(|origin| origin.place().is_some())
        };
        assert!(keys::all().keys.iter().all(|key| is_set(&key.path) != (key.path == "http.names")));
        let mut config = loaded.config;
        assert!(matches!(config.http.tls.take(), Some(TlsConfig { .. })));
        assert!(config.storage.key.take().is_some() && config.storage.bucket.take().is_some());
        assert!(config.cluster.advertise.take().is_some() && config.backup.to.take().is_some());
        assert!(config.http.public_url.take().is_some() && config.http.telemetry_listen.take().is_some());
        assert!(config.http.trusted_proxies.take().is_some() && config.http.aliases.take().is_some());
        let mesh = std::mem::take(&mut config.mesh);
        assert!(mesh.listen.is_some() && mesh.advertise.is_some() && mesh.join.is_some());
        assert!(mesh.https.is_some() && mesh.discover.is_some());
        let (mirror, proxy) = (std::mem::take(&mut config.mirror), std::mem::take(&mut config.proxy));
        assert!(mirror.listen.is_some() && config.upgrade.keys.take().is_some());
        assert!(proxy.credentials.is_some() && proxy.direct.is_some() && proxy.through.is_some());
        assert_eq!(config, Config::default());
    }

    #[test]
    fn the_configuration_for_developers_loads() {
        parse_text(include_str!("../../../../../config/node.dev.toml")).unwrap();
    }
}
