//! Proxy cache projects, against real upstreams: Debian's `docker-registry`, and another Portolan.

mod cold;
mod fleet;
mod origins;
mod outages;
mod pulls;
mod runtimes;
mod settings;
mod ways;

use serde_json::json;
use tests::node::{ADMIN, PASSWORD, Setup, TestNode};
use tests::web::Web;

use tests::upstream::{LOGIN, Upstream};

/// Returns incompressible bytes, the same for the same seed.
fn noise(len: usize, seed: u64) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let mut next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_le_bytes()
    };
    (0..len.div_ceil(8)).flat_map(|_| next()).take(len).collect()
}

/// A node with a public project `hub` that proxies the registry at `url`.
struct Edge {
    node: TestNode,
}

impl Edge {
    fn of(upstream: &Upstream, settings: &[&str]) -> Self {
        Self::with(Setup::default(), &upstream.url(), None, settings)
    }

    fn with(setup: Setup, url: &str, login: Option<(&str, &str)>, settings: &[&str]) -> Self {
        let edge = Self { node: TestNode::with(setup) };
        let mut registry = json!({
            "name": "there", "type": "docker-registry", "url": url, "private_address": true, "public": true,
        });
        if let Some((user, password)) = login {
            registry["credential"] = json!({ "type": "basic", "access_key": user, "access_secret": password });
            // These upstreams give nothing without the login.
            registry["publish_all"] = json!(true);
        }
        let admin = edge.node.admin();
        admin.post_json("/api/v2.0/registries", &registry).expect(201);
        let project = json!({ "project_name": "hub", "registries": ["there"], "metadata": { "public": "true" } });
        admin.post_json("/api/v2.0/projects", &project).expect(201);
        if !settings.is_empty() {
            let flags = settings.iter().flat_map(|setting| ["--set", *setting]);
            edge.cli(&Vec::from_iter(["project", "edit", "hub"].into_iter().chain(flags)));
        }
        edge
    }

    fn cli(&self, arguments: &[&str]) -> String {
        self.node.cli(arguments).expect_success().stdout()
    }

    /// An anonymous client.
    fn web(&self) -> Web {
        self.node.web()
    }

    /// Pulls like a client with an empty cache: the manifest, then all it names. Returns the manifest's digest.
    #[track_caller]
    fn pull(&self, repository: &str, reference: &str) -> String {
        let web = self.web();
        let manifest = web.get(&format!("/v2/{repository}/manifests/{reference}")).expect(200);
        let digest = manifest.header("Docker-Content-Digest").to_owned();
        assert_eq!(tests::image::digest_of(&manifest.body), digest);
        let parsed = manifest.json();
        let parts = parsed["layers"].as_array().into_iter().flatten().chain(parsed.get("config"));
        for part in parts {
            let part = part["digest"].as_str().unwrap();
            let blob = web.get(&format!("/v2/{repository}/blobs/{part}")).expect(200);
            assert_eq!(tests::image::digest_of(&blob.body), part);
        }
        // The client has the image before it is durable here.
        self.node.await_kept();
        digest
    }
}

#[test]
fn another_portolan_is_an_upstream_like_any_other() {
    let far = TestNode::plain();
    tests::push::project(&far.admin(), "shop", false);
    let image = tests::push::image(&far.admin(), "shop/till", "v1", "far");
    let edge = Edge::with(Setup::default(), &far.registry().address(), Some((ADMIN, PASSWORD)), &[]);
    assert_eq!(edge.pull("hub/shop/till", "v1"), image.digest);
    let tags = edge.web().get("/v2/hub/shop/till/tags/list").expect(200);
    assert_eq!(tags.json()["tags"], json!(["v1"]));
}

#[test]
fn a_registry_with_a_password_is_logged_in_at() {
    let upstream = Upstream::start(true);
    let image = tests::push::image(&upstream.web(), "library/app", "v1", "closed");
    let edge = Edge::with(Setup::default(), &upstream.url(), None, &[]);
    edge.web().get("/v2/hub/library/app/manifests/v1").expect(404);
    let password = edge.node.data().join("../login");
    std::fs::write(&password, LOGIN.1).unwrap();
    edge.cli(&["upstream", "edit", "there", "--login", LOGIN.0, "--secret-file", &password.display().to_string()]);
    edge.web().get("/v2/hub/library/app/manifests/v1").expect(401);
    edge.node.admin().get(&format!("/v2/hub/library/app/manifests/{}", image.digest)).expect(200);
    edge.cli(&["upstream", "edit", "there", "--publish-all"]);
    assert_eq!(edge.pull("hub/library/app", &image.digest), image.digest);
}
