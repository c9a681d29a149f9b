//! Each pushing client, in a public and a private project, by each state of the site. A push leaves the image whole there,
//! or is refused in a response with a body.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use tests::node::{ADMIN, PASSWORD};

use super::*;

/// The way in which a client decides what to upload.
struct Client {
    name: &'static str,
    agent: &'static str,
    accept: &'static str,
    /// Whether it sends a token only after a challenge.
    is_lazy: bool,
    /// Whether it checks for the manifest by its tag or else by its digest.
    checks_tag: bool,
    /// Whether a manifest that exists spares it the checks of the blobs.
    skips_blobs: bool,
    /// Whether it sends its password in place of a token, as Docker does after a `Basic` challenge.
    sends_password: bool,
}

const ONE_TYPE: &str = "application/vnd.oci.image.manifest.v1+json, */*";
const ALL_TYPES: &str = "application/vnd.docker.distribution.manifest.v2+json, application/vnd.oci.image.manifest.v1+json, \
                         application/vnd.oci.image.index.v1+json";

const CTR: Client = Client {
    name: "ctr",
    agent: "containerd/v2.1.4",
    accept: ONE_TYPE,
    is_lazy: true,
    checks_tag: true,
    skips_blobs: false,
    sends_password: false,
};

const CLIENTS: [Client; 7] = [
    CTR,
    Client { name: "docker", agent: "docker/29.1.0 containerd-client/2.2.0", ..CTR },
    Client { name: "docker-basic", agent: "docker/28.5.2 containerd-client/2.1.4", sends_password: true, ..CTR },
    Client { name: "buildx", agent: "buildkit/v0.25", ..CTR },
    Client { name: "oras", agent: "oras/1.3.0", accept: ALL_TYPES, checks_tag: false, skips_blobs: true, ..CTR },
    Client { name: "crane", agent: "crane/0.22", accept: ALL_TYPES, is_lazy: false, skips_blobs: true, ..CTR },
    Client { name: "skopeo", agent: "skopeo/1.22", is_lazy: false, ..CTR },
];

/// One client and its repository at the shop, with a token for pushes.
struct Row {
    client: &'static Client,
    repository: String,
    web: Web,
    token: String,
    /// The image that the state applies to.
    image: PushedImage,
}

impl Row {
    /// Sends a request like the first of a push: real clients send many at once.
    fn send(&self, method: &str, path: &str, body: &[u8]) -> Answer {
        let Client { agent, accept, is_lazy, .. } = *self.client;
        let headers = [
            ("Authorization", &*self.token),
            ("User-Agent", agent),
            ("Accept", accept),
            ("Content-Type", push::MANIFEST),
        ];
        let send = |headers| self.web.send(method, &format!("/v2/{}/{path}", self.repository), headers, body);
        let anonymous = (is_lazy && method == "HEAD").then(|| send(&headers[1..]));
        anonymous.filter(|answer| answer.status != 401).unwrap_or_else(|| send(&headers))
    }

    fn exists(&self, path: &str, digest: &str) -> bool {
        let answer = self.send("HEAD", path, &[]);
        assert!([200, 404].contains(&answer.status), "{}: HEAD {path} gets {}", self.repository, answer.status);
        answer.status == 200 && answer.header("Docker-Content-Digest") == digest
    }

    /// Pushes an image as `latest`. Returns the number of uploaded layers, or the text of the refusal.
    fn push(&self, image: &PushedImage) -> Result<usize, String> {
        let reference = if self.client.checks_tag { "latest" } else { &image.digest };
        let has_manifest = || self.exists(&format!("manifests/{reference}"), &image.digest);
        let (is_skipped, mut uploaded) = (self.client.skips_blobs && has_manifest(), 0);
        for blob in image.layers.iter().chain([&image.config]).filter(|_| !is_skipped) {
            let digest = digest_of(blob);
            if !self.exists(&format!("blobs/{digest}"), &digest) {
                self.send("POST", &format!("blobs/uploads/?digest={digest}"), blob).expect(201);
                uploaded += usize::from(blob.len() == LAYER);
            }
        }
        if self.client.checks_tag && (is_skipped || has_manifest()) {
            return Ok(uploaded);
        }
        let answer = self.send("PUT", "manifests/latest", &image.manifest);
        if answer.status == 201 { Ok(uploaded) } else { Err(answer.text()) }
    }

    /// Another version on the same base layer.
    fn next_version(&self) -> PushedImage {
        let (config, layers) =
            (self.image.config.clone(), vec![self.image.layers[0].clone(), layer(&self.image.digest)]);
        let manifest = push::image_manifest(&config, &[&layers[0], &layers[1]]).to_string().into_bytes();
        PushedImage { digest: digest_of(&manifest), manifest, config, layers }
    }
}

/// A state of the shop.
struct State {
    name: &'static str,
    /// Whether the first version was pushed at the shop, or else at the hub.
    is_here: bool,
    prepare: fn(&mut Sites, &[Row]),
    /// A part of the refusal of that version.
    refusal: Option<&'static str>,
    /// The status of a script's `HEAD` of its tag, anonymous in the public project and with a password in the private one.
    plain: [u16; 2],
    /// Whether the pusher gets the layers back.
    may_pull: bool,
}

const WHOLE: State =
    State { name: "whole", is_here: true, prepare: |_, _| (), refusal: None, plain: [200; 2], may_pull: true };

const STATES: [State; 6] = [
    WHOLE,
    State { name: "blocked", prepare: block, refusal: Some("is blocked: broken"), plain: [403; 2], ..WHOLE },
    State { name: "gated", prepare: gate, plain: [403, 200], may_pull: false, ..WHOLE },
    State { name: "damaged", prepare: damage, ..WHOLE },
    State { name: "elsewhere", is_here: false, ..WHOLE },
    State { name: "cut", is_here: false, prepare: cut, ..WHOLE },
];

fn block(sites: &mut Sites, rows: &[Row]) {
    for row in rows {
        run(&sites.shop, &format!("artifact block {}:latest --reason broken", row.repository));
    }
}

fn gate(sites: &mut Sites, _: &[Row]) {
    for project in ["library", "private"] {
        let gate = "gate create scanned --severity high --mode enforce --wait 0 --repository gated-*";
        run(&sites.shop, &format!("{gate} --project {project}"));
    }
}

fn damage(sites: &mut Sites, rows: &[Row]) {
    rows.iter().for_each(|row| failures::flip_a_byte(&sites.shop, &row.image.layers[0], 0));
    assert!(!sites.shop.cli(&["scrub"]).succeeded());
}

fn cut(sites: &mut Sites, rows: &[Row]) {
    for row in rows {
        sites.shop.admin().get(&format!("/v2/{}/manifests/latest", row.repository)).expect(200);
    }
    sites.cut();
}

#[virtual_fleet::test]
fn a_push_leaves_the_image_whole_or_is_refused_with_its_reason() {
    let mut sites = Sites::start();
    push::project(&sites.hub.admin(), "private", false);
    sites.sync();
    for state in &STATES {
        let row = |project: &str, client: &'static Client| {
            let (Sites { hub, shop }, repository) = (&sites, format!("{project}/{}-{}", state.name, client.name));
            let image = image(if state.is_here { shop } else { hub }, &repository, "latest", &[&repository]);
            let token = shop.admin().get(&format!("/service/token?scope=repository:{repository}:pull,push")).json();
            let token = if client.sends_password {
                format!("Basic {}", BASE64_STANDARD.encode(format!("{ADMIN}:{PASSWORD}")))
            } else {
                format!("Bearer {}", token["token"].as_str().unwrap())
            };
            Row { client, repository, web: shop.web(), token, image }
        };
        let rows = Vec::from_iter(CLIENTS.iter().flat_map(|client| ["library", "private"].map(|it| row(it, client))));
        sites.sync();
        (state.prepare)(&mut sites, &rows);
        let shop = &sites.shop;
        let plain = |web: Web, row: &Row| {
            web.send("HEAD", &format!("/v2/{}/manifests/latest", row.repository), &[], &[]).status
        };
        assert_eq!([plain(shop.web(), &rows[0]), plain(shop.admin(), &rows[1])], state.plain, "{}", state.name);
        for row in &rows {
            let (name, next) = (&row.repository, row.next_version());
            let assert_whole = |image: &PushedImage| {
                assert!(image.layers.iter().all(|layer| stores(shop, layer)), "{name}");
                let pulled = pull_as(&shop.admin(), name, "latest", "amd64");
                assert_eq!(pulled.is_ok(), state.may_pull, "{name}: {:?}", pulled.err());
                let manifest = shop.admin().get(&format!("/v2/{name}/manifests/latest")).expect(200);
                assert_eq!(manifest.header("Docker-Content-Digest"), image.digest, "{name}");
            };
            match (row.push(&row.image), state.refusal) {
                (Ok(_), None) => assert_whole(&row.image),
                (Err(text), Some(reason)) if text.contains(reason) => {}
                (outcome, _) => panic!("{name}: {outcome:?}"),
            }
            assert_eq!([row.push(&next), row.push(&next)], [Ok(1), Ok(0)], "{name}");
            assert_whole(&next);
        }
    }
}
