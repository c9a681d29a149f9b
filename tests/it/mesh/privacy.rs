//! Privacy between sites: projects that share a name, and digests that a client merely knows.

use tests::image::digest_of;
use tests::mesh::SOON;
use tests::mesh::privacy::two_authorities;
use tests::{push, wait};

#[test]
fn a_digest_in_a_manifest_brings_nothing_from_another_repository() {
    const FOREIGN: &str = "application/vnd.oci.image.layer.nondistributable.v1.tar";
    let (first, second) = two_authorities();
    first.cli(&["project", "create", "vault", "--sparse"]).expect_success();
    let secret = push::image(&first.admin(), "vault/plan", "1", "plan");
    let layer = &secret.layers[0];
    for (n, media_type) in [FOREIGN, push::LAYER].into_iter().enumerate() {
        for (repository, has_layer) in [(format!("vault/borrowed{n}"), false), (format!("vault/honest{n}"), true)] {
            let mut manifest = push::image_manifest(b"{}", &[layer]);
            manifest["layers"][0]["mediaType"] = media_type.into();
            push::blob(&first.admin(), &repository, b"{}");
            push::manifest(&first.admin(), &repository, "1", manifest.to_string().as_bytes()).expect(201);
            if has_layer {
                push::blob(&first.admin(), &repository, layer);
            }
            let status = |end: &str| second.admin().get(&format!("/v2/{repository}/{end}")).status;
            wait::until("the manifest", SOON, || (status("manifests/1") == 200).then_some(()));
            let blob = format!("blobs/{}", digest_of(layer));
            let expected = if has_layer { 200 } else { 404 };
            wait::until(&format!("{expected} at {repository}"), SOON, || (status(&blob) == expected).then_some(()));
        }
    }
    let (web, index) = (second.admin(), push::index(&[&secret.manifest]).to_string());
    push::manifest(&web, "vault/index", "1", index.as_bytes()).expect(201);
    let child = format!("/v2/vault/index/manifests/{}", secret.digest);
    web.get(&child).expect(404);
    // A delete would be a record of it in this repository.
    web.send("DELETE", &child, &[], &[]);
    web.get(&child).expect(404);
}
