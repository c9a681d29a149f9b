//! podman, by `registries.conf.d`, which buildah, skopeo and CRI-O read too.

use std::fs;
use std::os::unix::fs::symlink;

use tests::clients::podman;

use super::{Docker, Site, story};

#[test]
fn real_client_over_a_cache_of_docker_hub() {
    let mut site = Site::new(&[podman::PROGRAM], &[]);
    site.set_up("podman");
    let client = podman::client(&site.node.registry());
    // Besides the machine's own folder it reads one in the home, but does not follow it when it is a link.
    let home = client.file(".config/containers/registries.conf.d");
    fs::create_dir_all(&home).expect("a folder in the home");
    let written = site.path("etc/containers/registries.conf.d/50-portolan.conf");
    symlink(written, home.join("50-portolan.conf")).expect("the file is linked");
    story(&mut site, &Docker(client));
    site.take_back("podman");
}
