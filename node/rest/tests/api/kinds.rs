//! Artifacts other than images: their types, icons, readmes, licences and files.

use artifacts::testing::packed;
use serde_json::{Value, json};

use super::Edge;

const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const TITLE: &str = "org.opencontainers.image.title";

impl Edge {
    /// Pushes `manifest` under the tag `1`, with a config and with layers: each its media type, annotations and bytes.
    pub(super) async fn push_kind(
        &self,
        name: &str,
        mut manifest: Value,
        config: (&str, Value),
        layers: &[(&str, Value, &[u8])],
    ) {
        let descriptor = async |kind: &str, bytes: &[u8]| json!({ "mediaType": kind, "digest": self.push_blob(name, bytes).await, "size": bytes.len() });
        manifest["config"] = descriptor(config.0, config.1.to_string().as_bytes()).await;
        let mut named = Vec::new();
        for (kind, annotations, bytes) in layers {
            let mut layer = descriptor(kind, bytes).await;
            layer["annotations"] = annotations.clone();
            named.push(layer);
        }
        (manifest["schemaVersion"], manifest["mediaType"], manifest["layers"]) =
            (json!(2), json!(MANIFEST), json!(named));
        let (path, kind) = (format!("/v2/{name}/manifests/1"), format!("Content-Type: {MANIFEST}\r\n"));
        let pushed = self.admin("PUT", &path, &kind, manifest.to_string().as_bytes()).await;
        assert_eq!(pushed.status, 201, "{pushed:?}");
    }
}

#[tokio::test]
async fn each_kind_of_artifact_has_its_type_icon_readme_and_files() {
    let edge = Edge::start().await;
    let (empty, tar) = ("application/vnd.oci.empty.v1+json", "application/vnd.oci.image.layer.v1.tar");
    let path = |path: &str| json!({ "org.cncf.model.filepath": path });
    let model = json!({ "artifactType": "application/vnd.cncf.model.manifest.v1+json" });
    let readme = packed(&[("README.md", b"# Model")]);
    let mut licence = Vec::new();
    std::io::copy(&mut flate2::read::GzDecoder::new(&packed(&[("LICENSE", b"MIT")])[..]), &mut licence).unwrap();
    let layers = [
        ("application/vnd.cncf.model.doc.v1.tar+gzip", path("README.md"), &readme[..]),
        ("application/vnd.cncf.model.doc.v1.tar", path("LICENSE"), &licence[..]),
        ("application/vnd.cncf.model.weight.v1.raw", path("weights/a.bin"), b"12345"),
    ];
    let config = ("application/vnd.cncf.model.config.v1+json", json!({ "config": { "format": "onnx" } }));
    edge.push_kind("open/model", model, config, &layers).await;
    let chart = packed(&[("c/README.md", b"# Chart"), ("c/LICENSE", b"BSD"), ("c/templates/a.yaml", b"a: 1")]);
    let layers = [("application/vnd.cncf.helm.chart.content.v1.tar+gzip", json!({}), &chart[..])];
    edge.push_kind("open/chart", json!({}), ("application/vnd.cncf.helm.config.v1+json", json!({})), &layers).await;
    let layers = [("application/wasm", json!({ TITLE: "a.wasm" }), &b"\0asm"[..])];
    edge.push_kind("open/wasm", json!({}), ("application/vnd.wasm.config.v0+json", json!({})), &layers).await;
    let layers = [(tar, json!({ TITLE: "Readme.md" }), &b"# Plain"[..])];
    edge.push_kind("open/sbom", json!({ "artifactType": "application/spdx+json" }), (empty, json!({})), &layers).await;
    edge.push_image("open/image", Some("1"), "image").await;

    let at = |name: &str| format!("/projects/open/repositories/{name}/artifacts/1");
    let image = edge.shown_at(&at("image")).await;
    assert_eq!([&image["type"], &image["icon"]], ["IMAGE", ""]);
    let mut icons = std::collections::BTreeSet::new();
    for (name, kind) in [("model", "CNAI"), ("chart", "CHART"), ("wasm", "WASM"), ("sbom", "SBOM")] {
        let artifact = edge.shown_at(&at(name)).await;
        assert_eq!(artifact["type"], kind);
        let icon = edge.shown_at(&format!("/icons/{}", artifact["icon"].as_str().unwrap())).await;
        assert!(icons.insert(icon["content"].to_string()), "{kind} has an icon of its own");
    }
    let addition =
        async |name: &str, what: &str| edge.order("GET", &format!("{}/additions/{what}", at(name)), Value::Null).await;
    for (name, what, text) in [
        ("model", "readme.md", "# Model"),
        ("model", "license", "MIT"),
        ("chart", "readme.md", "# Chart"),
        ("chart", "license", "BSD"),
        ("sbom", "readme.md", "# Plain"),
    ] {
        assert_eq!(String::from_utf8_lossy(&addition(name, what).await.body), text, "{name} {what}");
    }
    let folder = |name: &str, file: &str, size: u64| json!({ "name": name, "type": "directory", "children": [{ "name": file, "type": "file", "size": size }] });
    assert_eq!(addition("model", "files").await.json()[0], folder("weights", "a.bin", 5));
    assert_eq!(addition("chart", "files").await.json()[0], folder("templates", "a.yaml", 4));
    for (name, what, status) in [("wasm", "readme.md", 404), ("image", "files", 400), ("image", "license", 400)] {
        assert_eq!(addition(name, what).await.status, status, "{name} {what}");
    }
    let model = edge.shown_at(&at("model")).await;
    assert_eq!(model["extra_attrs"]["config"]["format"], "onnx");
    let links: Vec<_> = model["addition_links"].as_object().unwrap().keys().collect();
    assert_eq!(links, ["files", "license", "readme.md"]);
}

#[tokio::test]
async fn no_file_of_a_denied_artifact_or_layer_is_shown() {
    let edge = Edge::start().await;
    let layers = [("text/markdown", json!({ TITLE: "README.md" }), &b"# Leaked"[..])];
    let (kind, empty) = (json!({ "artifactType": "text/markdown" }), "application/vnd.oci.empty.v1+json");
    edge.push_kind("open/notes", kind, (empty, json!({})), &layers).await;
    let at = "/projects/open/repositories/notes/artifacts/1";
    let (readme, artifact) = (format!("{at}/additions/readme.md"), edge.shown_at(at).await);
    for digest in [artifact["digest"].as_str().unwrap().to_owned(), protocol::Digest::sha256(b"# Leaked").to_string()] {
        assert_eq!(edge.order("GET", &readme, Value::Null).await.status, 200);
        let denial = format!("/mesh/denials/{digest}");
        assert_eq!(edge.order("PUT", &denial, json!({ "reason": "a secret" })).await.status, 200);
        assert_eq!(edge.order("GET", &readme, Value::Null).await.status, 404);
        assert_eq!(edge.order("DELETE", &denial, Value::Null).await.status, 200);
    }
}
