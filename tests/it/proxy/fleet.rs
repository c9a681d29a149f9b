//! A fleet behind firewalls: shops get cached images through their hub, and keep serving them.

use std::fs;
use std::net::TcpListener;

use tests::clients::cosign::{self, Attachment, Cosign};
use tests::clients::crane::{self, Crane};
use tests::clients::helm::{self, Helm};
use tests::clients::{Client, podman};
use tests::containerd::{self, Containerd};
use tests::dockerd::{self, Dockerd};
use tests::image::{digest_of, images};
use tests::mesh::prune::run;
use tests::mesh::{SOON, invite, setup};
use tests::net::{Host, Network, Shape};
use tests::node::Registry;
use tests::server::{Request, Server};
use tests::uplink::{Line, Uplink};
use tests::{push, tools, wait};

use super::*;

const APP: &str = "hub/library/app";

impl Edge {
    /// A hub that alone has the upstream's login, and fetches for all.
    fn fetching(upstream: &Upstream) -> Self {
        let hub = Self::with(setup(None), &upstream.url(), Some(LOGIN), &[]);
        let name = run(&hub.node, "mesh status")["site"].take();
        assert!(
            hub.node
                .cli(&["upstream", "edit", "there", "--fetched-by", "typo"])
                .expect_failure()
                .contains("names no site")
        );
        hub.cli(&["upstream", "edit", "there", "--fetched-by", name.as_str().unwrap()]);
        hub
    }

    fn shop(&self, name: &str) -> Self {
        Self { node: TestNode::with(setup(Some(invite(&self.node, name, &[])))) }
    }

    fn status(&self, path: &str) -> u16 {
        self.web().get(&format!("/v2/{APP}/{path}")).status
    }

    fn restart(&mut self) {
        self.node.stop();
        self.node.restart();
    }
}

/// `PORTOLAN_SHOPS` sets the number of shops.
#[test]
fn shops_cost_the_upstream_one_get_for_each_part() {
    let upstream = Upstream::start(true);
    let image = push::image(&upstream.web(), "library/app", "v1", "one");
    let hub = Edge::fetching(&upstream);
    let count = std::env::var("PORTOLAN_SHOPS").map_or(2, |text| text.parse().unwrap());
    let shops = Vec::from_iter((0..count).map(|number| hub.shop(&format!("shop-{number}"))));
    let before = upstream.log().len();
    std::thread::scope(|threads| {
        for shop in &shops {
            threads.spawn(|| assert_eq!(shop.pull(APP, "v1"), image.digest));
        }
    });
    for blob in image.layers.iter().chain([&image.config]) {
        upstream.has_given(&format!("/v2/library/app/blobs/{}", digest_of(blob)), 1);
    }
    let gets = ["v1", &image.digest].map(|it| upstream.gave("GET", &format!("/v2/library/app/manifests/{it}")));
    assert_eq!(gets, [1, 0]);
    println!("{count} shops: {} requests of all kinds", upstream.log()[before..].matches(" HTTP/1.1\" ").count());
    assert!(shops[0].cli(&["why", "pull", &format!("{APP}:v1")]).contains("is reached through"));
    assert_eq!(shops[0].status("manifests/v2"), 404);
}

#[test]
fn only_a_trusted_site_is_believed_about_a_tag() {
    let mut upstream = Upstream::start(false);
    let [of_hub, of_shop] = ["hub", "shop"].map(|tag| push::image(&upstream.web(), "library/app", tag, tag));
    let mut hub = Edge::with(setup(None), &upstream.url(), None, &[]);
    let [holder, other] = ["holder", "other"].map(|name| hub.shop(name));
    hub.pull(APP, "hub");
    holder.pull(APP, "hub");
    holder.pull(APP, "shop");
    upstream.go_away();
    let records = |site: &Edge| run(&site.node, "mesh status")["fingerprint"].take();
    wait::until("the same records", SOON, || {
        [&hub, &holder].map(records).iter().all(|it| *it == records(&other)).then_some(())
    });
    assert!(other.status("manifests/shop") >= 500);
    assert_eq!(other.pull(APP, &of_shop.digest), of_shop.digest);
    assert!(other.status("manifests/shop") >= 500);

    hub.node.stop();
    let get = || Some(other.web().get(&format!("/v2/{APP}/manifests/hub"))).filter(|it| it.status == 200);
    assert!(wait::until("the hub's tag from a shop", SOON, get).header("Warning").contains("last known version"));
    assert_eq!(other.pull(APP, "hub"), of_hub.digest);
}

/// Each way takes the image, named by its tag, from a hub to a shop.
type Way = fn(&Edge, &Edge, &str);
const WAYS: &[(&str, Way)] = &[
    ("policy", |hub, _, image| {
        run(&hub.node, "replication policy create app --project hub --repository library/app --tag policy --to shop");
        run(&hub.node, &format!("rollout {image} --wait --timeout 120s"));
    }),
    ("keep", |_, shop, image| {
        run(&shop.node, &format!("keep tills --image {} --wait 120s", shop.node.registry().reference(image)));
    }),
    ("prefetch", |_, shop, image| drop(shop.cli(&["prefetch", image]))),
    ("bundle", |hub, shop, image| {
        let file = hub.node.data().join("../bundle.tar").display().to_string();
        hub.cli(&["prefetch", image]);
        hub.cli(&["bundle", "export", &file, "--images", image]);
        shop.cli(&["bundle", "import", &file]);
    }),
];

#[test]
fn cached_images_travel_like_pushed_ones() {
    let upstream = Upstream::start(true);
    let mut hub = Edge::fetching(&upstream);
    let (mut shop, mut expected) = (hub.shop("shop"), Vec::new());
    let signed = |tag: &str| {
        let image = push::image(&upstream.web(), "library/app", tag, tag);
        let signature = format!("{}.sig", image.digest.replace(':', "-"));
        let digest = push::image(&upstream.web(), "library/app", &signature, &signature).digest;
        [(tag.to_owned(), image.digest), (signature, digest)]
    };
    for (tag, way) in WAYS {
        expected.extend(signed(tag));
        way(&hub, &shop, &format!("{APP}:{tag}"));
    }
    let copied = signed("copy");
    hub.cli(&["artifact", "copy", &format!("{APP}:copy"), "library/own"]);
    for (tag, digest) in copied {
        assert_eq!(hub.pull("library/own", &tag), digest);
    }
    hub.node.stop();
    shop.restart();
    for (tag, digest) in expected {
        assert_eq!(shop.pull(APP, &tag), digest);
    }
}

#[test]
fn last_answers_outlive_each_failure_of_the_upstream() {
    let mut upstream = Upstream::start(true);
    let image = push::image(&upstream.web(), "library/app", "v1", "one");
    push::image(&upstream.web(), "library/app", "v2", "two");
    let mut edge = Edge::with(Setup::default(), &upstream.url(), Some(LOGIN), &[]);
    edge.pull(APP, "v1");
    let signature = format!("manifests/{}.sig", image.digest.replace(':', "-"));
    let paths = ["manifests/v1", "tags/list", &format!("referrers/{}", image.digest), &signature];
    let answers = |edge: &Edge| {
        paths
            .map(|path| edge.web().get(&format!("/v2/{APP}/{path}")))
            .map(|it| if it.status == 200 { Ok(it.text()) } else { Err(it.status) })
    };
    let expected = answers(&edge);
    assert!(expected[..3].iter().all(Result::is_ok) && expected[3] == Err(404), "{expected:?}");
    upstream.go_away();
    // A gateway's pages, silence, and a login that has expired.
    for status in [Some(404), Some(403), Some(200), Some(503), None, Some(401)] {
        let listener =
            wait::until("the upstream's port", SOON, || TcpListener::bind(("127.0.0.1", upstream.port())).ok());
        let _gateway = Server::on(listener, move |stream| {
            let request = Request::read(&stream)?;
            let Some(status) = status else { return Request::read(&stream).map(drop) };
            request.respond(
                &stream,
                status,
                "Content-Type: text/html\r\nWWW-Authenticate: Basic realm=\"up\"\r\n",
                b"<html>",
            )
        });
        edge.restart();
        assert_eq!(answers(&edge), expected, "{status:?}");
    }
    assert!(edge.node.admin().get("/api/v2.0/mesh/problems").text().contains("rejects this site's login"));
}

#[test]
fn kept_tag_outlives_its_deletion_and_raises_a_problem() {
    let upstream = Upstream::start(false);
    let image = push::image(&upstream.web(), "library/app", "v1", "one");
    let edge = Edge::of(&upstream, &[]);
    edge.cli(&["keep", "tills", "--image", &edge.node.registry().reference(&format!("{APP}:v1")), "--wait", "120s"]);
    upstream.web().send("DELETE", &format!("/v2/library/app/manifests/{}", image.digest), &[], &[]).expect(202);
    assert_eq!(edge.pull(APP, "v1"), image.digest);
    let problems = || edge.node.admin().get("/api/v2.0/mesh/problems").text();
    wait::until("the problem", SOON, || problems().contains("the upstream has deleted the tag").then_some(()));
}

/// Podman, which pulls sigstore attachments with every image. Debian's build can't verify them.
fn podman_with_attachments(registry: &Registry) -> Client {
    let client = podman::client(registry);
    let folder = client.file(".config/containers/registries.d");
    fs::create_dir_all(&folder).unwrap();
    fs::write(folder.join("all.yaml"), "default-docker:\n  use-sigstore-attachments: true\n").unwrap();
    client
}

#[test]
fn real_client_over_a_leaf_that_reaches_only_its_hub() {
    tools::need(
        &[
            &dockerd::PROGRAMS[..],
            &containerd::PROGRAMS,
            &[podman::PROGRAM, cosign::PROGRAM, crane::PROGRAM, helm::PROGRAM],
        ]
        .concat(),
    );
    let (upstream, image) = (Upstream::start(false), &images().single);
    let public = Registry { host: format!("127.0.0.1:{}", upstream.port()), root: None, cert_dir: None, space: None };
    let (crane, signer, helm) = (Crane::at(&public), Cosign::at(&public), Helm::at(&public));
    for name in ["library/signed:1", "library/plain:1"] {
        crane.push(&image.layout, name);
    }
    let forms = [Attachment::Tag, Attachment::Referrer];
    for form in forms {
        signer.sign(&format!("library/signed@{}", image.digest), form);
    }
    helm.push(&helm.package("harbour", "1.2.0"), "charts");

    let network = Network::new(1);
    let (office, shop) = (network.host(Shape::delayed(2)), network.host_behind_symmetric_nat(Shape::delayed(2)));
    let at =
        |host: &Host, config| TestNode::with(Setup { config, space: Some(host.space().clone()), ..Setup::default() });
    let uplink = Uplink::new(office.space(), upstream.port(), &["registry-1.docker.io"]);
    let mut hub = at(
        &office,
        format!("[mesh]\nlisten = \"{}:7420\"\n[proxy]\nthrough = \"{}\"\n", office.address(), uplink.url()),
    );
    run(&hub, &format!("upstream create --preset dockerhub --public --certificates {}", uplink.root().display()));
    run(&hub, "project create hub --public --upstream dockerhub");
    let mut leaf = at(&shop, format!("[mesh]\njoin = \"{}\"\n", invite(&hub, "shop", &[])));

    // Each client begins with an empty store.
    let pull_all = |registry: &Registry| {
        Dockerd::start(registry, None).docker(registry).pull("hub/library/plain:1").expect_success();
        Containerd::at(registry).ctr(registry).pull("hub/library/signed:1", None).expect_success();
        let podman = podman_with_attachments(registry);
        for name in ["hub/library/signed:1", "hub/library/plain:1"] {
            podman.ok(&["pull", "-q", "--tls-verify=false", &registry.reference(name)]);
        }
        let verifier = Cosign::at(registry);
        fs::copy(signer.public_key(), verifier.public_key()).unwrap();
        for form in forms {
            verifier.verify("hub/library/signed:1", form).expect_success();
        }
        Helm::at(registry).pull("hub/charts/harbour", "^1.0", "pulled").expect_success();
    };
    pull_all(&leaf.registry());
    assert!(upstream.log().contains("library/plain/manifests/sha256-"), "Podman asks for no signature");
    uplink.becomes(Line::Stalled);
    pull_all(&leaf.registry());
    hub.kill9();
    leaf.stop();
    leaf.restart();
    pull_all(&leaf.registry());
}
