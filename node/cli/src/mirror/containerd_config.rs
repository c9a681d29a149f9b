//! Whether containerd's main file lets Kubernetes use the `hosts.toml` files. It is read, and never changed.

use std::path::Path;

use super::{CONTAINERD_HOSTS, MAX_SETTINGS, Runtime};
use crate::failure::{Code, Failure};

const MAIN_FILE: &str = "etc/containerd/config.toml";

/// The names of the plug-in that pulls for Kubernetes, in the three versions of the file.
const PLUGINS: [&str; 3] = ["io.containerd.cri.v1.images", "io.containerd.grpc.v1.cri", "cri"];

/// Returns the instruction to follow after the files are written. Refuses a machine on which they can have no effect.
pub(super) fn next_step(root: &Path) -> Result<&'static str, Failure> {
    let path = root.join(MAIN_FILE);
    let text = base::config::text::read(&path, MAX_SETTINGS).unwrap_or_default();
    judge(&text)
        .map_err(|(cause, advice)| Failure::new(Code::Conflict, format!("{} {cause}", path.display())).next(advice))
}

fn judge(text: &str) -> Result<&'static str, (String, &'static str)> {
    let settings: toml::Table = text.parse().unwrap_or_default();
    let registries =
        Vec::from_iter(PLUGINS.iter().filter_map(|name| settings.get("plugins")?.get(name)?.get("registry")));
    let tables = |key: &'static str| registries.iter().filter_map(move |registry| registry.get(key)?.as_table());
    let has_tls = tables("configs").flat_map(toml::Table::values).any(|host| host.get("tls").is_some());
    let older = if tables("mirrors").any(|mirrors| !mirrors.is_empty()) {
        Some("mirrors")
    } else {
        has_tls.then_some("configs.*.tls")
    };
    if let Some(older) = older {
        let cause =
            format!("has registry.{older}, beside which `config_path` would stop containerd's service for Kubernetes");
        return Err((
            cause,
            "move those settings into hosts.toml files below /etc/containerd/certs.d, and set config_path to that",
        ));
    }
    let folders =
        registries.iter().find_map(|registry| registry.get("config_path")?.as_str().filter(|it| !it.is_empty()));
    let is_ours = |folder: &str| Path::new(folder) == Path::new("/").join(CONTAINERD_HOSTS);
    match folders {
        Some(folder) if is_ours(folder) => Ok("containerd reads this at the next pull"),
        Some(folders) if !folders.split(':').any(is_ours) => Err((
            format!("has config_path = {folders:?}"),
            "set it to /etc/containerd/certs.d, and move the files there",
        )),
        Some(_) | None => Ok(Runtime::Containerd.then()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_exclude_our_files_are_named() {
        for (settings, expected) in [
            ("config_path = '/etc/containerd/certs.d/'", "Ok(\"containerd reads this at the next pull\")"),
            ("config_path = '/etc/containerd/certs.d:/etc/docker/certs.d'", "without a colon"),
            ("config_path = ''\nmirrors = {}", "if `config_path`"),
            ("config_path = '/opt/hosts'", "Err((\"has config_path"),
            ("mirrors.'docker.io'.endpoint = ['http://old']", "Err((\"has registry.mirrors"),
            ("configs.'a.test'.tls.ca_file = 'ca.crt'", "Err((\"has registry.configs"),
            ("configs.'a.test'.auth.username = 'ann'", "if `config_path`"),
        ] {
            for plugin in PLUGINS {
                let outcome = format!("{:?}", judge(&format!("[plugins.'{plugin}'.registry]\n{settings}")));
                assert!(outcome.contains(expected), "{settings}: {outcome}");
            }
        }
    }
}
