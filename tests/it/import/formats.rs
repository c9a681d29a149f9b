//! Files in the forms that other programs write.

use serde_json::{Value, json};
use tests::image::digest_of;
use tests::mesh::{SOON, invite, setup};
use tests::node::TestNode;
use tests::{push, wait};

use super::{assert_whole, import};

const NAME: &str = "io.containerd.image.name";
type Files = Vec<(String, Vec<u8>)>;

fn image(config: &str) -> Vec<u8> {
    push::image_manifest(config.as_bytes(), &[b"layer"]).to_string().into_bytes()
}

/// A layout under `root`, with annotated entries and more blobs.
fn layout(root: &str, entries: &[(&[u8], Value)], more: &[&[u8]]) -> Files {
    let manifests: Vec<_> = entries.iter().map(|(bytes, _)| *bytes).collect();
    let mut index = push::index(&manifests);
    for (at, (_, annotations)) in entries.iter().enumerate() {
        index["manifests"][at]["annotations"] = annotations.clone();
    }
    let blobs = [&manifests[..], more, &[b"layer"]].concat().into_iter();
    let blobs = blobs.map(|bytes| (format!("{root}blobs/{}", digest_of(bytes).replace(':', "/")), bytes.to_vec()));
    blobs.chain([(format!("{root}index.json"), index.to_string().into_bytes())]).collect()
}

/// The path of a new archive. Content that begins with `../` becomes a link.
fn archive(node: &TestNode, files: &Files) -> String {
    let path = node.data().join("../saved.tar");
    let mut tar = tar::Builder::new(std::fs::File::create(&path).unwrap());
    for (name, bytes) in files {
        let mut header = tar::Header::new_gnu();
        if bytes.starts_with(b"../") {
            header.set_size(0);
            header.set_entry_type(tar::EntryType::Symlink);
            tar.append_link(&mut header, name, str::from_utf8(bytes).unwrap()).unwrap();
        } else {
            header.set_size(bytes.len() as u64);
            tar.append_data(&mut header, name, &bytes[..]).unwrap();
        }
    }
    tar.finish().unwrap();
    path.display().to_string()
}

#[test]
fn each_format_arrives_with_its_names_and_signatures() {
    let (node, app, signature) = (TestNode::plain(), image("{}"), image("{ }"));
    let mut bundle = push::image_manifest(b"{}", &[b"layer"]);
    bundle["subject"] = push::descriptor(push::MANIFEST, &app);
    let bundle = bundle.to_string().into_bytes();
    let signed = |one, other| layout("", &[(&signature, other), (&app, one)], &[b"{}", b"{ }", &bundle]);
    let saved = |name: &str, layer: &[u8]| {
        let config = json!({ "rootfs": { "diff_ids": [digest_of(b"layer")] } }).to_string();
        let list = json!([{ "Config": "config.json", "RepoTags": [name], "Layers": ["a/layer.tar"] }]).to_string();
        let files = [("a/layer.tar", &b"../b/layer.tar"[..]), ("b/layer.tar", layer)].into_iter();
        let files = files.chain([("config.json", config.as_bytes()), ("manifest.json", list.as_bytes())]);
        files.map(|(name, bytes)| (name.to_owned(), bytes.to_vec())).collect::<Files>()
    };
    let sig = format!("{}.sig", digest_of(&app).replace(':', "-"));
    let cosign = |kind| json!({ "kind": format!("dev.cosignproject.cosign/{kind}") });
    let hauler = |kind| json!({ "kind": format!("dev.hauler/{kind}"), NAME: "r.test/a/hauler:1" });
    let newer = |tag| json!({ "org.opencontainers.image.ref.name": format!("a/new:{tag}"), NAME: "r.test/a/new:1" });
    let zarf = json!({ "org.opencontainers.image.base.name": "r.test/a/zarf:1" });
    for (name, files, flags, tags) in [
        ("a/docker", saved("a/docker:1", b"layer"), &[][..], &["1"][..]),
        ("a/crane", saved("r.test/a/crane:1", b"\x1f\x8b packed"), &[], &["1"]),
        (
            "a/cosign",
            signed(cosign("image"), cosign("sigs")),
            &["--to", "a/cosign:1"],
            &["1", &sig, &digest_of(&bundle)],
        ),
        ("a/hauler", signed(hauler("image"), hauler("sigs")), &[], &["1", &sig]),
        ("a/new", signed(newer("1"), newer(&sig)), &[], &["1", &sig]),
        ("a/zarf", layout("images/", &[(&app, zarf)], &[b"{}"]), &[], &["1"]),
    ] {
        let (exit, done) = import(&node, &[&["oci-layout", &archive(&node, &files)], flags].concat());
        assert_eq!(exit, Some(0), "{name}: {done}");
        for tag in tags {
            let manifest = node.admin().get(&format!("/v2/{name}/manifests/{tag}")).expect(200).body;
            assert_eq!(manifest == signature, *tag == sig, "{name}:{tag}");
            assert_whole(&node.admin(), name, tag, &manifest);
        }
    }
}

#[test]
fn a_partial_index_is_partial_at_every_site_until_the_rest_comes() {
    let first = TestNode::with(setup(None));
    let second = TestNode::with(setup(Some(invite(&first, "other", &["--authority"]))));
    tests::mesh::until_administered(&second);
    let (one, other) = (image("{}"), image("{ }"));
    let index = push::index(&[&one, &other]).to_string().into_bytes();
    let bring = |more: &[&[u8]]| {
        let path = archive(&first, &layout("", &[(&index, json!({ NAME: "library/app:1" }))], more));
        first.cli(&["import", "oci-layout", &path, "--publish", "library"]).expect_success();
    };
    let status = |reference: &str| second.admin().get(&format!("/v2/library/app/manifests/{reference}")).status;
    let arrives = |reference: &str| wait::until(reference, SOON, || (status(reference) == 200).then_some(()));
    bring(&[&one, b"{}", &other]);
    arrives("1");
    arrives(&digest_of(&one));
    assert_eq!(status(&digest_of(&other)), 404);
    push::manifest(&first.admin(), "library/app", "2", &index).expect(201);
    let unmarked = push::index(&[&other, &one]).to_string();
    push::manifest(&first.admin(), "library/app", "3", unmarked.as_bytes()).expect(404);
    bring(&[&other, b"{ }"]);
    arrives(&digest_of(&other));
    assert_whole(&second.admin(), "library/app", "1", &index);
}

#[test]
fn a_file_fills_the_cache_of_its_registry() {
    let (mut node, far, app) = (TestNode::plain(), TestNode::plain(), image("{}"));
    let url = far.registry().address();
    let name = format!("{}/shop/app:1", url.rsplit('/').next().unwrap());
    let path = archive(&node, &layout("", &[(&app, json!({ NAME: name }))], &[b"{}"]));
    let fill = || node.cli(&["import", "oci-layout", &path, "--cache"]);
    assert!(fill().expect_failure().contains("no project is a proxy cache of"));
    let upstream = json!({ "name": "far", "type": "docker-registry", "url": url, "private_address": true });
    node.admin().post_json("/api/v2.0/registries", &upstream).expect(201);
    node.cli(&["project", "create", "hub", "--upstream", "far"]).expect_success();
    fill().expect_success();
    node.cli(&["project", "create", "open", "--public", "--upstream", "far"]).expect_success();
    assert!(fill().expect_failure().contains("several projects"));
    let unasked = archive(&node, &layout("", &[(&app, json!({ NAME: "x.example/open/shop/app:1" }))], &[b"{}"]));
    node.cli(&["import", "oci-layout", &unasked]).expect_failure();
    drop(far);
    node.kill9();
    std::fs::remove_file(node.data().join("caches")).unwrap();
    node.restart();
    assert_whole(&node.admin(), "hub/shop/app", "1", &app);
}
