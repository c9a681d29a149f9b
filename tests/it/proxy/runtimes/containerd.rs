//! containerd with `hosts.toml`: pulls by the kubelet's interface, and by its own command line.

use tests::clients::Client;
use tests::containerd::{Containerd, PROGRAMS};

use super::site::said;
use super::{Runtime, Site, outcome, story};

/// The line that the how-to puts into containerd's configuration.
const LOOKS_THERE: &str = "config_path = \"/etc/containerd/certs.d\"";

struct Kubelet {
    engine: Containerd,
    ctr: Client,
}

impl Runtime for Kubelet {
    fn pull(&self, image: &str) -> Result<(), String> {
        self.engine.pull_for_pods(image, None)
    }

    fn describe(&self, image: &str) -> String {
        self.ctr.ok(&["--namespace", "k8s.io", "images", "ls", &format!("name=={image}")])
    }

    fn delete(&self, image: &str) {
        self.engine.remove_for_pods(image);
    }
}

#[test]
fn real_client_over_a_cache_of_docker_hub() {
    let had = ("etc/containerd/certs.d/docker.io/hosts.toml", "server = \"https://registry-1.docker.io\"\n");
    let mut site = Site::new(&[PROGRAMS[0], PROGRAMS[1], "curl"], &[had]);
    site.set_up("containerd");
    let hosts = site.path("etc/containerd/certs.d").display().to_string();
    let there = said(LOOKS_THERE).replace("/etc/containerd/certs.d", &hosts);
    let settings = format!("{}\n{there}\n", said("[plugins.\"io.containerd.cri.v1.images\".registry]"));
    let registry = site.node.registry();
    let engine = Containerd::for_pods(&settings, registry.space.as_ref());
    let kubelet = Kubelet { ctr: engine.client(&registry), engine };
    story(&mut site, &kubelet);
    // Without these flags, ctr also requests the manifest of the other platform, which is not cached.
    let by_hand = ["images", "pull", "--local", "--skip-metadata", "--hosts-dir", &hosts, "docker.io/library/boat:1"];
    outcome(kubelet.ctr.run(&by_hand)).unwrap();
    site.take_back("containerd");
}
