//! The Docker daemon, by its `registry-mirrors`.

use std::time::Duration;

use tests::dockerd::{Dockerd, PROGRAMS};
use tests::wait;

use super::{Docker, Site, story};

#[test]
fn real_client_over_a_cache_of_docker_hub() {
    let settings = ("etc/docker/daemon.json", "{ \"log-level\": \"warn\", \"max-download-attempts\": 1 }");
    let mut site = Site::new(&PROGRAMS, &[settings]);
    let space = site.node.registry().space;
    let mut engine = Dockerd::configured(&site.path(settings.0), space.as_ref());
    let docker = engine.client();
    site.set_up("docker");
    engine.reload();
    wait::until("the daemon to know its mirror", Duration::from_secs(60), || {
        docker.ok(&["info", "--format", "{{json .RegistryConfig.Mirrors}}"]).contains("127.0.0.1:5005").then_some(())
    });
    story(&mut site, &Docker(docker));
    site.take_back("docker");
}
