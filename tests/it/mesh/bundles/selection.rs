//! The content that a bundle includes and withholds.

use serde_json::json;
use tests::clients::Client;
use tests::clients::cosign::{Attachment, Cosign};
use tests::image::images;
use tests::mesh::{has_project, tags};
use tests::node::{ADMIN, PASSWORD};
use tests::tools;

use super::*;

#[test]
fn a_bundle_keeps_back_other_projects_and_bytes_of_other_regions() {
    let (mut hq, folder) = (TestNode::with(setup(None)), tempfile::tempdir().unwrap());
    let mut shop = joined(&hq, "shop", &["--project", "library", "--project", "shop*", "--label", "region=south"]);
    drop(joined(&hq, "plant", &["--label", "region=north"]));
    cut(&mut [&mut hq, &mut shop]);
    let (folder, base) = (folder.path(), noise("base", 2000));
    let secret = layered(&hq, "vaultproject/plans", "secrettag", &noise("vault", 2000), "vault");
    let resident = layered(&hq, "library/resident", "1", &noise("resident", 2000), "resident");
    push::project(&hq.admin(), "shop-music", true);
    let first = layered(&hq, "shop-music/app", "1", &base, "one");
    said(&hq, &["replication", "policy", "create", "all"]);
    said(&hq, &["replication", "policy", "create", "north", "--repository", "resident", "--allowed-region", "north"]);
    let robot = said(&hq, &["robot", "create", "till", "--project", "shop-music", "--permission", "pull"]);

    let (one, report) = export(&hq, folder, "1", &["--since", "shop"]);
    assert_eq!(report["images"], 1, "{report}");
    let keeps_back = |file: &str| {
        let hidden =
            [&b"vaultproject"[..], b"secrettag", &secret.digest.as_bytes()[7..], &secret.layers[0], b"$argon2"];
        for bytes in hidden.into_iter().chain([&resident.manifest[..], &resident.layers[0]]) {
            assert!(!contains(file, bytes), "{}", String::from_utf8_lossy(bytes));
        }
    };
    keeps_back(&one);
    assert!(contains(&one, &base) && contains(&one, b"shop-music"));
    let named = folder.join("named").display().to_string();
    let asked = hq.cli(&["bundle", "export", &named, "--since", "shop", "--images", "vault*/*,library/resident:1"]);
    let words = asked.everything();
    assert!(asked.code() == Some(7) && words.contains("does not include") && words.contains("region"), "{asked:?}");
    keeps_back(&named);

    // The later bundle first: it brings its project along, and waits for the base layer.
    let second = layered(&hq, "shop-music/app", "2", &base, "two");
    let (two, _) = export(&hq, folder, "2", &["--since", "shop"]);
    assert!(!contains(&two, &base));
    assert!(import_partly(&shop, &two)["problems"].to_string().contains("an earlier bundle"));
    said(&shop, &["bundle", "import", &one]);
    serves(&shop, "shop-music/app", "1", &first);
    serves(&shop, "shop-music/app", "2", &second);
    assert_eq!(tags(&shop, "library/resident"), ["1"], "names travel");
    let till = shop.web().signed_in(robot["name"].as_str().unwrap(), robot["secret"].as_str().unwrap());
    till.get("/v2/").expect(200);

    // Without a receiver the file has all requested content, and the importer takes the part that it may hold.
    let (any, report) = export(&hq, folder, "any", &["--images", "vaultproject/plans", "library/resident"]);
    assert_eq!(report["receiver"], json!(null));
    assert!(contains(&any, b"vaultproject") && !contains(&any, b"shop-music") && !contains(&any, b"till"));
    let problems = import_partly(&shop, &any)["problems"].to_string();
    assert!(problems.contains("in the region north") && problems.contains("does not include"), "{problems}");
    assert!(!has_project(&shop, "vaultproject"));
    for layer in [&secret.layers[0], &resident.layers[0]] {
        let hex = &digest_of(layer)[7..];
        assert!(!shop.data().join(format!("blobs/sha256/{}/{hex}", &hex[..2])).exists());
    }
    let hex = &digest_of(&base)[7..];
    assert!(shop.data().join(format!("blobs/sha256/{}/{hex}", &hex[..2])).exists());
    assert_eq!(said(&hq, &["bundle", "export", "--dry-run", "--policy", "north"])["images"], 1);
    for (wrong, why) in [
        (["--images", "library/none:1"], "no image matches"),
        (["--policy", "none"], "replication policy list"),
        (["--since", "none"], "no site is called"),
    ] {
        assert!(hq.cli(&[&["bundle", "export", "--dry-run"][..], &wrong].concat()).expect_failure().contains(why));
    }
}

#[test]
fn other_tools_read_a_bundle_and_gates_hold_where_it_is_imported() {
    tools::need(&["skopeo", "oras", "cosign"]);
    let (mut hq, folder) = (TestNode::with(setup(None)), tempfile::tempdir().unwrap());
    let mut shop = joined(&hq, "shop", &[]);
    cut(&mut [&mut hq, &mut shop]);
    let (multi, skopeo) = (&images().multi, Client::new("skopeo").leading(&["--insecure-policy"]));
    let to = format!("docker://{}", hq.registry().reference("library/app:v1"));
    let login = format!("--dest-creds={ADMIN}:{PASSWORD}");
    skopeo.ok(&["copy", "--all", "--preserve-digests", "--dest-tls-verify=false", &login, &multi.oci(), &to]);
    let [tagged, denied, _] =
        ["tagged", "denied", "unsigned"].map(|tag| push::image(&hq.admin(), "library/app", tag, tag));
    let cosign = Cosign::at(&hq.registry());
    cosign.login(ADMIN, PASSWORD);
    cosign.sign(&format!("library/app@{}", digest_of(&multi.manifest())), Attachment::Referrer);
    cosign.sign(&format!("library/app@{}", tagged.digest), Attachment::Tag);
    said(&hq, &["signer", "create", "ci", "--file", cosign.public_key().to_str().unwrap()]);
    said(
        &hq,
        &["gate", "create", "release", "--project", "library", "--signed", "ci", "--wait", "0", "--mode", "enforce"],
    );
    said(&hq, &["artifact", "block", &format!("library/app@{}", denied.digest), "--reason", "Contains a miner"]);
    let (file, _) = export(&hq, folder.path(), "app.tar", &["--images", "library/app"]);

    let (from, copy) = (format!("oci-archive:{file}:library/app:v1"), skopeo.file("copy").display().to_string());
    skopeo.ok(&["copy", "--all", "--preserve-digests", &from, &format!("oci:{copy}:v1")]);
    assert_eq!(skopeo.ok(&["inspect", "--raw", &format!("oci:{copy}:v1")]).as_bytes(), multi.manifest());
    let found = Client::new("oras").ok(&["discover", "--oci-layout-path", &file, "library/app:v1"]);
    assert!(found.contains("sigstore"), "{found}");

    said(&shop, &["bundle", "import", &file]);
    let ask = |tag: &str| shop.web().get(&format!("/v2/library/app/manifests/{tag}"));
    for tag in ["v1", "tagged"] {
        wait::until("the signed image", SOON, || (ask(tag).status == 200).then_some(()));
    }
    ask("unsigned").expect(403);
    assert!(ask("denied").expect(403).text().contains("Contains a miner"));
}
