//! Whether containerd's main file and its imports let Kubernetes use the `hosts.toml` files. They are read, and never changed.

use std::fs;
use std::path::{Path, PathBuf};

use super::service_flags::{flags_in, running_flags, values_of};
use super::{CONTAINERD_HOSTS, MAX_SETTINGS, Runtime};
use crate::failure::{Code, Failure};

const MAIN_FILE: &str = "etc/containerd/config.toml";

/// The files that give the service its flags.
const SERVICE_FILES: [&str; 4] = [
    "lib/systemd/system/containerd.service",
    "usr/lib/systemd/system/containerd.service",
    "usr/local/lib/systemd/system/containerd.service",
    "etc/systemd/system/containerd.service",
];

/// The most files that are read. Imports may name each other.
const MAX_FILES: usize = 256;

/// The names of the plug-in that pulls for Kubernetes, in the three versions of the file.
const PLUGINS: [&str; 3] = ["io.containerd.cri.v1.images", "io.containerd.grpc.v1.cri", "cri"];

/// Returns the instruction to follow after the files are written. Refuses a machine on which they can have no effect.
pub(super) fn next_step(root: &Path) -> Result<&'static str, Failure> {
    let files = with_imports(root, main_file(root));
    let mut step = Runtime::Containerd.then();
    let mut is_decided = false;
    // The last file that names the plug-in decides `config_path`: before version 2, its table replaces the earlier ones.
    for (path, settings) in files.iter().rev() {
        let refused =
            |(cause, advice)| Failure::new(Code::Conflict, format!("{} {cause}", path.display())).next(advice);
        let plugins = plugins_in(settings).map_err(refused)?;
        let registries = Vec::from_iter(plugins.iter().filter_map(|plugin| plugin.get("registry")));
        check_older_settings(&registries).map_err(refused)?;
        let folders =
            registries.iter().find_map(|registry| registry.get("config_path")?.as_str().filter(|it| !it.is_empty()));
        if let Some(folders) = folders.filter(|_| !is_decided) {
            step = step_for(folders).map_err(refused)?;
        }
        is_decided |= !plugins.is_empty();
    }
    Ok(step)
}

/// The file that the running process or the service names, or else the usual one.
fn main_file(root: &Path) -> PathBuf {
    let named_in = |flags: &[(String, String)]| {
        // `-c` may also be the flag of a shell in the unit.
        let short = values_of(flags, "-c").into_iter().rfind(|path| path.contains(".toml"));
        values_of(flags, "--config").pop().or(short)
    };
    // Docker may run a containerd of its own, which serves no Kubernetes.
    let is_for_docker = |flags: &Vec<String>| flags.iter().any(|flag| flag.contains("/docker/"));
    let running = (root == Path::new("/")).then(|| running_flags("containerd").find(|flags| !is_for_docker(flags)));
    let named = match running.flatten() {
        Some(flags) => named_in(&Vec::from_iter(flags.into_iter().map(|flag| (flag, String::new())))),
        None => named_in(&flags_in(&SERVICE_FILES.map(|file| root.join(file)))),
    };
    root.join(named.as_deref().map_or(MAIN_FILE, |path| path.trim_start_matches('/')))
}

/// The settings of a file and of all that it imports, in containerd's order.
fn with_imports(root: &Path, main: PathBuf) -> Vec<(PathBuf, toml::Table)> {
    let mut paths = vec![main];
    let mut files = Vec::new();
    while let Some(path) = paths.get(files.len()).filter(|_| files.len() < MAX_FILES).cloned() {
        let text = base::config::text::read(&path, MAX_SETTINGS).unwrap_or_default();
        let settings: toml::Table = text.parse().unwrap_or_default();
        let imports = settings.get("imports").and_then(toml::Value::as_array).into_iter().flatten();
        for import in imports.filter_map(toml::Value::as_str) {
            let pattern =
                import.strip_prefix('/').map_or_else(|| path.with_file_name(import), |below| root.join(below));
            let found = Vec::from_iter(matching_files(&pattern).into_iter().filter(|file| !paths.contains(file)));
            paths.extend(found);
        }
        files.push((path, settings));
    }
    files
}

/// The files of a path whose last part may have `*`, by name.
fn matching_files(pattern: &Path) -> Vec<PathBuf> {
    let name = |path: &Path| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let entries = pattern.parent().and_then(|folder| fs::read_dir(folder).ok()).into_iter().flatten().flatten();
    let mut files = Vec::from_iter(entries.map(|entry| entry.path()));
    files.retain(|file| auth::policy::rights::matches(&name(pattern), &name(file)));
    files.sort();
    files
}

/// A conflict, and the advice for it.
type Conflict = (String, &'static str);

/// The tables of the plug-in that containerd reads in a file of this version.
fn plugins_in(settings: &toml::Table) -> Result<Vec<&toml::Value>, Conflict> {
    let table = |name: &&str| settings.get("plugins")?.get(*name);
    let is_newest = settings.get("version").and_then(toml::Value::as_integer).is_some_and(|version| version >= 3);
    let (read, ignored) = PLUGINS.split_at(if is_newest { 1 } else { PLUGINS.len() });
    let plugins = Vec::from_iter(read.iter().filter_map(table));
    let has_registry = |plugin: &toml::Value| plugin.get("registry").is_some();
    if ignored.iter().filter_map(table).any(has_registry) && !plugins.iter().copied().any(has_registry) {
        let cause = "has its registry settings in a table that a file of version 3 ignores".to_owned();
        return Err((cause, "move them to [plugins.\"io.containerd.cri.v1.images\".registry]"));
    }
    Ok(plugins)
}

fn check_older_settings(registries: &[&toml::Value]) -> Result<(), Conflict> {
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
    Ok(())
}

/// The instruction for a value of `config_path`.
fn step_for(folders: &str) -> Result<&'static str, Conflict> {
    let is_ours = |folder: &str| Path::new(folder) == Path::new("/").join(CONTAINERD_HOSTS);
    if is_ours(folders) {
        Ok("containerd reads this at the next pull")
    } else if folders.split(':').any(is_ours) {
        Ok(Runtime::Containerd.then())
    } else {
        Err((format!("has config_path = {folders:?}"), "set it to /etc/containerd/certs.d, and move the files there"))
    }
}

#[cfg(test)]
mod tests {
    use base::os::scratch::Scratch;

    use super::*;

    /// The instruction or the refusal for a machine with these files.
    fn outcome(files: &[(&str, &str)]) -> String {
        let machine = Scratch::new();
        for (file, text) in files {
            fs::create_dir_all(machine.path(file).parent().unwrap()).unwrap();
            fs::write(machine.path(file), text).unwrap();
        }
        next_step(machine.root()).map_or_else(|failure| format!("refused: {}", failure.cause), str::to_owned)
    }

    #[test]
    fn settings_that_exclude_our_files_are_named_wherever_containerd_finds_them() {
        let unit = "etc/systemd/system/containerd.service.d/10-own.conf";
        for (settings, expected) in [
            ("config_path = '/etc/containerd/certs.d/'", "containerd reads this at the next pull"),
            ("config_path = '/etc/containerd/certs.d:/etc/docker/certs.d'", "without a colon"),
            ("config_path = ''\nmirrors = {}", "without a colon"),
            ("config_path = '/opt/hosts'", "has config_path = \"/opt/hosts\""),
            ("mirrors.'docker.io'.endpoint = ['http://old']", "containerd's service for Kubernetes"),
            ("configs.'a.test'.tls.ca_file = 'ca.crt'", "containerd's service for Kubernetes"),
            ("configs.'a.test'.auth.username = 'ann'", "without a colon"),
        ] {
            for plugin in PLUGINS {
                let text = format!("[plugins.'{plugin}'.registry]\n{settings}");
                for files in [
                    &[(MAIN_FILE, text.as_str())][..],
                    &[
                        (MAIN_FILE, "imports = ['/etc/containerd/conf.d/*.toml']"),
                        ("etc/containerd/conf.d/a.toml", &text),
                    ],
                    &[(MAIN_FILE, "imports = ['config.toml', 'more.toml']"), ("etc/containerd/more.toml", &text)],
                    &[(unit, "ExecStart=/usr/bin/containerd --config /opt/own.toml"), ("opt/own.toml", &text)],
                ] {
                    let outcome = outcome(files);
                    assert!(outcome.ends_with(expected), "{files:?}: {outcome}");
                }
            }
        }
    }

    #[test]
    fn a_file_of_version_3_has_its_own_name_for_the_table() {
        for (plugin, expected) in [(PLUGINS[0], "at the next pull"), (PLUGINS[1], "a file of version 3 ignores")] {
            let text = format!("version = 3\n[plugins.'{plugin}'.registry]\nconfig_path = '/etc/containerd/certs.d'");
            assert!(outcome(&[(MAIN_FILE, &text)]).ends_with(expected), "{plugin}");
        }
    }

    #[test]
    fn an_import_overrides_the_folder_of_the_main_file() {
        let ours = "registry.config_path = '/etc/containerd/certs.d'";
        for (of_main, of_import, expected) in [
            ("registry.config_path = '/opt/hosts'", ours, "containerd reads this at the next pull"),
            (ours, "containerd.default_runtime_name = 'nvidia'", Runtime::Containerd.then()),
        ] {
            let main = format!("imports = ['more.toml']\n[plugins.cri]\n{of_main}");
            let more = format!("[plugins.cri]\n{of_import}");
            assert_eq!(outcome(&[(MAIN_FILE, &main), ("etc/containerd/more.toml", &more)]), expected);
        }
    }
}
