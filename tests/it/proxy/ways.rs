//! The ways into the cache: by the project's name, by `ns`, and by the listener for mirrors. None reaches the node's
//! local content.

use tests::node::{self, PASSWORD, Setup};
use tests::web::Web;
use tests::{port, process, push};

use super::{Edge, Upstream};

#[test]
fn all_ways_share_one_cache_and_none_leads_to_local_projects() {
    let upstream = Upstream::start(false);
    let image = push::image(&upstream.web(), "library/app", "v1", "one");
    let ns = upstream.url().replace("http://", "");
    let port = port::free();
    let config = format!("[mirror]\nlisten = \"127.0.0.1:{port}\"\nupstream = \"{ns}\"\n");
    let edge = Edge::with(Setup { config, ..Setup::default() }, &upstream.url(), None, &[]);
    let mirror = Web::new(&format!("http://127.0.0.1:{port}"), None);
    mirror.get("/v2/").expect(200);
    let layer = tests::image::digest_of(&image.layers[0]);
    for (web, query) in [(edge.web(), format!("?ns={ns}")), (mirror.clone(), String::new())] {
        let manifest = web.get(&format!("/v2/library/app/manifests/v1{query}")).expect(200);
        assert_eq!((manifest.body.as_slice(), manifest.header("OCI-Namespace")), (&image.manifest[..], ns.as_str()));
        web.get(&format!("/v2/library/app/blobs/{layer}{query}")).expect(200);
    }
    edge.pull("hub/library/app", "v1");
    upstream.has_given(&format!("/v2/library/app/blobs/{layer}"), 1);
    // A local name neither shadows nor leaks.
    push::project(&edge.node.admin(), "shop", true);
    push::image(&edge.node.admin(), "shop/till", "v1", "ours");
    mirror.get("/v2/shop/till/manifests/v1").expect(404);
    edge.web().get(&format!("/v2/shop/till/manifests/v1?ns={ns}")).expect(404);
    edge.web().get("/v2/library/app/manifests/v1?ns=nobody.example").expect(404);
    for (method, path) in
        [("POST", "/v2/library/app/blobs/uploads/"), ("GET", "/api/v2.0/projects"), ("GET", "/v2/_catalog")]
    {
        let refused = mirror.send(method, path, &[], &[]);
        assert!(matches!(refused.status, 404 | 405), "{method} {path}: {refused:?}");
    }
}

#[test]
fn a_mirror_path_may_name_the_project() {
    let upstream = Upstream::start(false);
    let [nested, bare, owned] =
        ["library/app", "pause", "hub/pause"].map(|name| push::image(&upstream.web(), name, "v1", name).manifest);
    let (edge, ns) = (Edge::of(&upstream, &[]), upstream.url().replace("http://", ""));
    let get = |name: &str| edge.web().get(&format!("/v2/{name}/manifests/v1?ns={ns}"));
    assert_eq!(get("hub/pause").expect(200).body, owned, "the upstream has an owner who is called like the project");
    edge.cli(&["project", "edit", "hub", "--set", "proxy_cache_in_path=true"]);
    for (name, manifest) in [("hub/library/app", &nested), ("hub/pause", &bare), ("hub/hub/pause", &owned)] {
        assert_eq!(&get(name).expect(200).body, manifest, "{name}");
    }
    edge.cli(&["project", "edit", "hub", "--public", "false"]);
    get("hub/library/app").expect(401);
    get("library/app").expect(404);
    edge.node.admin().get(&format!("/v2/hub/library/app/manifests/v1?ns={ns}")).expect(200);
}

#[test]
fn ollama_is_told_where_to_read_the_ranges_of_a_blob() {
    let upstream = Upstream::start(false);
    let weights = push::image(&upstream.web(), "library/model", "v1", "weights").layers.remove(0);
    let edge = Edge::of(&upstream, &[]);
    let blob = format!("/v2/hub/library/model/blobs/{}", tests::image::digest_of(&weights));
    let answer = edge.web().send("GET", &blob, &[("User-Agent", "ollama/0.24.0 (amd64 linux)")], &[]).expect(200);
    let range = edge.web().send("GET", answer.header("Location"), &[("Range", "bytes=0-3")], &[]).expect(206);
    assert_eq!(range.body, weights[..4]);
}

#[test]
fn a_private_upstream_is_nobodys_mirror() {
    let upstream = Upstream::start(false);
    push::image(&upstream.web(), "library/app", "v1", "one");
    let edge = Edge::of(&upstream, &[]);
    edge.cli(&["upstream", "edit", "there", "--public", "false"]);
    let path = format!("/v2/library/app/manifests/v1?ns={}", upstream.url().replace("http://", ""));
    edge.web().get(&path).expect(404);
    edge.node.admin().get(&path).expect(200);
    let referrers = format!("/v2/library/app/referrers/{}", tests::image::digest_of(b"any"));
    for ns in [upstream.url().replace("http://", ""), "nobody.example".to_owned()] {
        let refused = edge.web().get(&format!("{referrers}?ns={ns}")).expect(404);
        assert_eq!(refused.json()["errors"][0]["code"], "NAME_UNKNOWN");
    }
}

#[test]
fn what_is_fetched_ahead_is_served_without_the_upstream() {
    let mut upstream = Upstream::start(false);
    let image = push::image(&upstream.web(), "library/app", "v1", "one");
    let edge = Edge::of(&upstream, &["proxy_cache_freshness=pinned"]);
    edge.web().get("/v2/hub/library/app/manifests/v1").expect(404);
    edge.cli(&["prefetch", "hub/library/app:v1"]);
    upstream.go_away();
    assert_eq!(edge.pull("hub/library/app", "v1"), image.digest);
    let why = edge.cli(&["why", "pull", "hub/library/app:v1"]);
    assert!(why.contains("served from the cache") && why.contains("there"), "{why}");
}

#[test]
fn a_machine_without_a_node_is_told_where_one_is() {
    let upstream = Upstream::start(false);
    let edge = Edge::of(&upstream, &[]);
    let machine = tempfile::tempdir().unwrap();
    let (root, server) = (machine.path().display().to_string(), edge.node.registry().address());
    let arguments =
        ["mirror", "setup", "k3s", "--server", &server, "--node", "http://till.example:5000", "--root", &root]
            .map(String::from);
    let password = ("PORTOLAN_PASSWORD".to_owned(), PASSWORD.to_owned());
    process::run(&node::binary(), &arguments, &[password], None).expect_success();
    let told = std::fs::read_to_string(machine.path().join("etc/rancher/k3s/registries.yaml")).unwrap();
    assert!(
        told.contains(&upstream.url().replace("http://", "")) && told.contains("http://till.example:5000"),
        "{told}"
    );
}
