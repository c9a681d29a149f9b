//! A hub and a shop whose uplink can be cut, with images and pulls.

pub mod deployments;
pub mod in_use;
pub mod releases;
pub mod together;

use serde_json::{Value, json};

use crate::image::digest_of;
use crate::mesh::prune::{in_step, run, stores};
use crate::mesh::sync::metric;
use crate::mesh::{SOON, invite, setup, until_administered};
use crate::node::{Setup, TestNode};
use crate::push::{self, PushedImage};
use crate::wait;
use crate::web::{Answer, Web};

/// Too large to come with a manifest.
pub const LAYER: usize = 100_000;

/// A hub and a shop. The shop's project `cache` is a proxy cache of the hub, so stopping the hub cuts both uplinks.
#[derive(Debug)]
pub struct Sites {
    /// The first site.
    pub hub: TestNode,
    /// The site that it invited.
    pub shop: TestNode,
}

impl Sites {
    /// With a shop that is an authority.
    pub fn start() -> Self {
        let sites = Self::with(&["--authority"]);
        until_administered(&sites.shop);
        sites
    }

    /// With these flags for the shop's invitation.
    pub fn with(flags: &[&str]) -> Self {
        Self::configured(flags, "")
    }

    /// With further lines in the section `[gc]`.
    pub fn configured(flags: &[&str], gc: &str) -> Self {
        let brief = |mut setup: Setup| {
            setup.config.push_str("[gc]\nexists_lease = \"1ms\"\n");
            setup.config.push_str(gc);
            setup
        };
        let hub = TestNode::with(brief(setup(None)));
        let upstream = json!({
            "name": "hub", "type": "docker-registry", "url": hub.registry().address(), "private_address": true, "public": true,
        });
        hub.admin().post_json("/api/v2.0/registries", &upstream).expect(201);
        run(&hub, "project create cache --public --upstream hub");
        let mut shop = TestNode::with(brief(setup(Some(invite(&hub, "shop", flags)))));
        shop.setup_mut().environment.clear();
        wait::until("the records", SOON, || (shop.web().get("/readyz").status == 200).then_some(()));
        Self { hub, shop }
    }

    /// Waits until the shop has the hub's records, and the other way round.
    pub fn sync(&self) {
        in_step(&self.hub, &self.shop);
    }

    /// Stops the hub, once both have the same records.
    pub fn cut(&mut self) {
        self.sync();
        self.hub.stop();
    }

    /// Waits until the shop has no pulled image to complete.
    pub fn until_complete(&self) {
        wait::until("pulled images to be whole", SOON, || (metric(&self.shop, "incomplete_images") == 0).then_some(()));
        self.shop.await_kept();
    }
}

/// The last cut of a node's history.
pub fn last_cut(node: &TestNode) -> Value {
    node.admin().get("/api/v2.0/mesh/node/status").json()["history"]["last_cut"].take()
}

/// Leaves enough dead records for a cut of the history, and waits for it.
pub fn cause_cut(hq: &TestNode, seed: &str) {
    let (before, churn) = (last_cut(hq), push::image(&hq.admin(), "library/churn", "0", seed));
    for batch in 0..2 {
        let tags = Vec::from_iter((0..90).map(|number| format!("tag=t{batch}-{number}"))).join("&");
        push::manifest(&hq.admin(), "library/churn", &format!("{}?{tags}", churn.digest), &churn.manifest).expect(201);
    }
    run(hq, &format!("artifact delete library/churn@{}", churn.digest));
    wait::until("a cut", SOON, || (last_cut(hq) != before).then_some(()));
}

/// A layer of [`LAYER`] bytes that follow from `seed`.
pub fn layer(seed: &str) -> Vec<u8> {
    digest_of(seed.as_bytes()).bytes().cycle().take(LAYER).collect()
}

/// Pushes an image with a layer for each seed. An empty tag pushes it by its digest.
pub fn image(node: &TestNode, repository: &str, tag: &str, seeds: &[&str]) -> PushedImage {
    let (web, config) =
        (node.admin(), json!({ "os": "linux", "architecture": "amd64", "seeds": seeds }).to_string().into_bytes());
    let layers: Vec<_> = seeds.iter().map(|seed| layer(seed)).collect();
    layers.iter().chain([&config]).for_each(|blob| drop(push::blob(&web, repository, blob)));
    let manifest = push::image_manifest(&config, &Vec::from_iter(layers.iter().map(Vec::as_slice)));
    let manifest = manifest.to_string().into_bytes();
    let digest = digest_of(&manifest);
    push::manifest(&web, repository, if tag.is_empty() { &digest } else { tag }, &manifest).expect(201);
    PushedImage { digest, manifest, config, layers }
}

/// Pushes an index with one image for each `ARCHITECTURE[/VARIANT]`. Returns its digest and the images.
pub fn index(
    node: &TestNode,
    repository: &str,
    tag: &str,
    seed: &str,
    platforms: &[&str],
) -> (String, Vec<PushedImage>) {
    let children: Vec<_> = platforms.iter().map(|it| image(node, repository, "", &[&format!("{seed} {it}")])).collect();
    let mut index = push::index(&Vec::from_iter(children.iter().map(|child| child.manifest.as_slice())));
    for (at, platform) in platforms.iter().enumerate() {
        let (architecture, variant) = platform.split_once('/').unwrap_or((platform, ""));
        index["manifests"][at]["platform"] = json!({ "os": "linux", "architecture": architecture, "variant": variant });
    }
    push::manifest(&node.admin(), repository, tag, index.to_string().as_bytes()).expect(201);
    (digest_of(index.to_string().as_bytes()), children)
}

/// Pulls as containerd does on an empty machine of this architecture. Returns the answer to the tag's `HEAD`, or the
/// request that failed.
pub fn pull_as(web: &Web, repository: &str, tag: &str, architecture: &str) -> Result<Answer, String> {
    let ask = |method: &str, path: String| match web.try_send(method, &format!("/v2/{repository}/{path}"), &[], &[]) {
        Some(answer) if answer.status == 200 => Ok(answer),
        answer => Err(format!("{method} {path}: {:?}", answer.map(|answer| answer.status))),
    };
    let head = ask("HEAD", format!("manifests/{tag}"))?;
    let mut manifest = ask("GET", format!("manifests/{}", head.header("Docker-Content-Digest")))?.json();
    if let Some(children) = manifest["manifests"].as_array() {
        let child = children.iter().find(|child| child["platform"]["architecture"] == architecture).unwrap();
        manifest = ask("GET", format!("manifests/{}", child["digest"].as_str().unwrap()))?.json();
    }
    for blob in [&manifest["config"]].into_iter().chain(manifest["layers"].as_array().unwrap()) {
        let digest = blob["digest"].as_str().unwrap();
        assert_eq!(digest_of(&ask("GET", format!("blobs/{digest}"))?.body), digest);
    }
    Ok(head)
}

/// The digest that an empty machine gets for `latest`, with all its layers.
pub fn pull(node: &TestNode, repository: &str) -> Result<String, String> {
    Ok(pull_as(&node.web(), repository, "latest", "amd64")?.header("Docker-Content-Digest").to_owned())
}

/// Waits until a node stores all of an image.
pub fn until_stored(node: &TestNode, image: &PushedImage) {
    let blobs = || image.layers.iter().chain([&image.config]);
    wait::until("the image's blobs", SOON, || blobs().all(|blob| stores(node, blob)).then_some(()));
    node.await_kept();
}

/// A window of one hour that is at least four hours away.
pub fn closed_window(node: &TestNode) -> String {
    let hour = (run(node, "status")["node"]["started"].as_u64().unwrap() / 3_600_000 + 6) % 24;
    format!("{hour:02}:00-{hour:02}:59")
}
