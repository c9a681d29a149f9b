//! Finds runtimes of this machine that go to the public registry when the node refuses an image.

use std::path::Path;

use super::{CONTAINERD_HOSTS, DAEMON, DOCKER_HOSTS, K3S, REGISTRIES, RKE2, backups, containerd};

/// The runtimes below `root` that `mirror setup` left with a way around the node, for any of these registries.
pub(crate) fn runtimes_that_fall_back(root: &Path, registries: &[String]) -> Vec<&'static str> {
    let written = |path: &Path| std::fs::read_to_string(path).ok().filter(|_| backups::was_written(path));
    let says = |path: &Path, words: &str| written(path).is_some_and(|text| text.contains(words));
    let hosts_file = |hosts: &str, registry: &str| written(&containerd::path(&root.join(hosts), registry));
    let falls_back = |runtime: &str, registry: &str| match runtime {
        "containerd" => hosts_file(CONTAINERD_HOSTS, registry).is_some_and(|text| containerd::falls_back(&text)),
        "podman" => says(&root.join(REGISTRIES), &format!(" = {registry:?}\n\n[[registry.mirror]]")),
        "k3s" => says(&root.join(K3S), registry),
        "rke2" => says(&root.join(RKE2), registry),
        _ => {
            hosts_file(DOCKER_HOSTS, registry).is_some_and(|text| containerd::falls_back(&text))
                || registry == "docker.io" && says(&root.join(DAEMON), "registry-mirrors")
        }
    };
    let all = ["containerd", "podman", "k3s", "rke2", "docker"].into_iter();
    all.filter(|runtime| registries.iter().any(|registry| falls_back(runtime, registry))).collect()
}
