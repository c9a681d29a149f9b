//! The files that a configuration names. Some are first read long after the start, when nobody can correct them.

use std::io::ErrorKind;
use std::path::Path;

use base::config::Config;

/// The folder of the files that systemd unseals, which only the service sees.
const OF_SERVICE: &str = "/run/credentials";

fn named(config: &Config) -> [(&'static str, Option<&Path>); 8] {
    let tls = config.http.tls.as_ref();
    let acme = config.http.acme.as_ref();
    [
        ("http.acme.eab_key_file", acme.and_then(|acme| acme.eab_key_file.as_deref())),
        ("http.acme.roots", acme.and_then(|acme| acme.roots.as_deref())),
        ("http.tls.cert", tls.map(|tls| tls.cert.as_path())),
        ("http.tls.key", tls.map(|tls| tls.key.as_path())),
        ("mesh.machine_file", config.mesh.machine_file.as_deref()),
        ("mesh.secret_file", config.mesh.secret_file.as_deref()),
        ("proxy.credentials", config.proxy.credentials.as_deref()),
        ("storage.key", config.storage.key.as_deref().filter(|key| !key.starts_with(OF_SERVICE))),
    ]
}

/// A sentence for each file that can't be used. Only the node itself can tell whether it has the right to read one.
pub(crate) fn errors(config: &Config, is_node: bool) -> Vec<String> {
    let unopened = |(key, path): (&str, Option<&Path>)| {
        let error =
            std::fs::File::open(path?).err().filter(|it| is_node || it.kind() != ErrorKind::PermissionDenied)?;
        Some(format!("{key}: {} can't be opened: {error}", path?.display()))
    };
    let release_keys = config.upgrade.keys.as_deref().and_then(|keys| upgrade::release_keys(keys).err());
    let release_keys = release_keys.map(|cause| format!("upgrade.keys: {cause}"));
    named(config).into_iter().filter_map(unopened).chain(release_keys).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_for_a_file_is_opened() {
        let known = named(&Config::default()).map(|(key, _)| key);
        for key in &base::config::keys::all().keys {
            let is_file = ["A file", "A PEM file", "A directory with"].iter().any(|start| key.doc.starts_with(start));
            assert!(!is_file || known.contains(&key.path.as_str()) || key.path == "upgrade.keys", "{}", key.path);
        }
    }

    #[test]
    fn a_missing_file_is_named_with_its_key() {
        let mut config = Config::default();
        assert_eq!(errors(&config, false), [""; 0]);
        config.mesh.secret_file = Some("/nowhere/secret".into());
        config.upgrade.keys = Some("/nowhere/release.pub".into());
        let found = errors(&config, false);
        assert!(
            found[0].starts_with("mesh.secret_file: /nowhere/secret") && found[1].starts_with("upgrade.keys"),
            "{found:?}"
        );
    }
}
