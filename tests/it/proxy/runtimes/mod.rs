//! Real container runtimes pull from "Docker Hub" through a node, set up by the commands of the how-to, on good lines
//! and bad.
//!
//! `tests/run` selects these tests by name: they need engines, and run among the clients.

mod containerd;
mod docker;
mod image;
mod podman;
mod site;

use std::fs;
use std::thread;
use std::time::Duration;

use tests::clients::Client;
use tests::process::Finished;
use tests::uplink::Line;
use tests::{push, wait};

use image::{Image, other_platform};
use site::Site;

/// The timeout for half an image on a line of a few MiB a second, on two busy cores.
const SOON: Duration = Duration::from_secs(120);
const MIB: usize = 1 << 20;

/// A runtime on a machine in the site. Images have their usual names: `docker.io/library/boat:1`.
trait Runtime: Sync {
    /// Pulls an image. The error is the runtime's output.
    fn pull(&self, image: &str) -> Result<(), String>;

    /// Returns the runtime's description of an image, which contains its digest at the registry.
    fn describe(&self, image: &str) -> String;

    /// Deletes an image and all that came with it.
    fn delete(&self, image: &str);

    #[track_caller]
    fn pulls(&self, image: &Image) {
        self.pull(&image.name).unwrap_or_else(|said| panic!("{} does not come: {said}", image.name));
        let said = self.describe(&image.name);
        assert!(said.contains(&image.digest), "{} is not {}: {said}", image.name, image.digest);
    }

    #[track_caller]
    fn pulls_anew(&self, image: &Image) {
        self.delete(&image.name);
        self.pulls(image);
    }
}

/// A runtime with docker's commands, including podman.
struct Docker(Client);

impl Runtime for Docker {
    fn pull(&self, image: &str) -> Result<(), String> {
        outcome(self.0.run(&["pull", "-q", image]))
    }

    fn describe(&self, image: &str) -> String {
        self.0.ok(&["image", "inspect", "--format", "{{json .RepoDigests}}", image])
    }

    fn delete(&self, image: &str) {
        self.0.ok(&["image", "rm", "-f", image]);
    }
}

fn outcome(finished: Finished) -> Result<(), String> {
    if finished.succeeded() { Ok(()) } else { Err(finished.everything()) }
}

/// Runs all checks for a runtime that pulls through the node of its site.
fn story(site: &mut Site, runtime: &dyn Runtime) {
    let first = cold_and_warm(site, runtime);
    nothing_of_the_node_itself(site, runtime);
    asked_too_often(site, runtime);
    killed_in_the_middle(site, runtime);
    without_the_upstream(site, runtime, &first);
}

/// The first pull fetches this platform's content from upstream once. The second fetches nothing.
fn cold_and_warm(site: &Site, runtime: &dyn Runtime) -> Image {
    let image = site.has_at_hub("1", 4 * MIB);
    runtime.pulls(&image);
    assert_eq!(site.hub.gave("GET", &format!("/v2/library/boat/blobs/{}", image.largest)), 1);
    let other = format!("/v2/library/boat/manifests/{}", image.children[other_platform()]);
    assert_eq!(site.hub.gave("GET", &other), 0, "nobody wants the other platform");

    let (came, served) = (site.uplink.came_down(), site.served());
    runtime.pulls_anew(&image);
    assert_eq!(site.uplink.came_down(), came, "a warm pull takes nothing from upstream");
    assert!(site.served() >= served + 4 * MIB as u64, "the layers came from the node");
    image
}

/// A mirror of Docker Hub serves no local image, whatever its name.
fn nothing_of_the_node_itself(site: &Site, runtime: &dyn Runtime) {
    push::image(&site.node.admin(), "library/till", "1", "ours");
    runtime.pull("docker.io/library/till:1").unwrap_err();
}

/// The node waits and retries when the upstream limits its rate.
fn asked_too_often(site: &Site, runtime: &dyn Runtime) {
    let image = site.has_at_hub("2", MIB);
    site.uplink.becomes(Line::Limited(2));
    runtime.pulls(&image);
    assert_eq!(site.uplink.left_to_refuse(), 0, "it answered 429 twice");
}

/// On a slow line the node is killed when half a layer is here. That half is not fetched again.
fn killed_in_the_middle(site: &mut Site, runtime: &dyn Runtime) {
    let image = site.has_at_hub("3", 12 * MIB);
    site.uplink.becomes(Line::Slow(3 << 20));
    let uploads = site.node.data().join("uploads");
    thread::scope(|scope| {
        let pulling = scope.spawn(|| runtime.pull(&image.name));
        // More of it may be in flight.
        wait::until("half of the layer to be on the disk", SOON, || {
            let files = fs::read_dir(&uploads).ok()?;
            let longest = files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len())).max()?;
            (longest > 6 * MIB as u64).then_some(())
        });
        site.node.kill9();
        pulling.join().unwrap().unwrap_err();
    });
    site.node.restart();
    runtime.pulls(&image);
    let rest = format!("\"GET /v2/library/boat/blobs/{} HTTP/1.1\" 206 ", image.largest);
    let rest = wait::until("the registry to write down that it gave the rest", SOON, || {
        site.hub.log().split_once(&rest)?.1.split(' ').next()?.parse::<usize>().ok()
    });
    assert!(rest < 8 * MIB, "{rest} bytes came after the first 6 MiB of 12");
}

/// Cached content is served even if each tag must be checked upstream, and the upstream fails or does not respond.
fn without_the_upstream(site: &Site, runtime: &dyn Runtime, image: &Image) {
    site.printed("portolan project edit hub --set", &["proxy_cache_freshness=upstream-first"]);
    for line in [Line::Stalled, Line::Cut, Line::Limited(u32::MAX)] {
        site.uplink.becomes(line);
        runtime.pulls_anew(image);
    }
}
