//! Finds runtimes of this machine that go to the public registry when the node refuses an image.

use std::path::Path;

use super::{CONTAINERD_HOSTS, DAEMON, K3S, REGISTRIES, backups};

/// The runtimes below `root` that `mirror setup` left with a way around the node, for any of these registries.
pub(crate) fn runtimes_that_fall_back(root: &Path, registries: &[String]) -> Vec<&'static str> {
    let says = |path: &Path, words: &str| {
        backups::was_written(path) && std::fs::read_to_string(path).is_ok_and(|text| text.contains(words))
    };
    let falls_back = |runtime: &str, registry: &str| match runtime {
        "containerd" => says(&root.join(CONTAINERD_HOSTS).join(registry).join("hosts.toml"), "[host."),
        "podman" => says(&root.join(REGISTRIES), &format!("location = {registry:?}\n\n[[registry.mirror]]")),
        "k3s" => says(&root.join(K3S), registry),
        _ => registry == "docker.io" && says(&root.join(DAEMON), "registry-mirrors"),
    };
    let all = ["containerd", "podman", "k3s", "docker"].into_iter();
    all.filter(|runtime| registries.iter().any(|registry| falls_back(runtime, registry))).collect()
}
