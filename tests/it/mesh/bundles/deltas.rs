//! Layers that travel as recipes.

use tests::upgrade;

use super::*;

const APP: &str = "library/app";

#[test]
fn a_site_that_has_stated_its_images_gets_deltas() {
    let (mut hq, folder) = (TestNode::with(setup(None)), tempfile::tempdir().unwrap());
    let mut ship = joined(&hq, "ship", &[]);
    cut(&mut [&mut hq, &mut ship]);
    said(&hq, &["replication", "policy", "create", "all"]);
    let release = |version: u64| {
        let tag = version.to_string();
        let image = layered(&hq, APP, &tag, &upgrade::layer("app", version), &tag);
        let (file, report) = export(&hq, folder.path(), &tag, &["--since", "ship"]);
        (image, file, report)
    };
    // A site that has not answered may lack the base, or run 0.3.0.
    let bases = [1, 2].map(|version| {
        let (image, file, report) = release(version);
        assert!(report["saved_by_deltas"] == 0 && contains(&file, br#"{"format":1,"#), "{report}");
        said(&ship, &["bundle", "import", &file]);
        digest_of(&image.layers[0])
    });
    said(&hq, &["bundle", "import", &export(&ship, folder.path(), "back", &["--since", &name_of(&hq)]).0]);

    // The later bundle does not rely on the earlier one.
    for (tag, (image, file, report)) in [("3", release(3)), ("4", release(4))].into_iter().rev() {
        assert!(report["bytes"].as_u64().unwrap() < 300_000, "{report}");
        assert!(ship.cli(&["bundle", "show", &file]).stdout().contains("; deltas saved "));
        assert_eq!(said(&ship, &["bundle", "import", &file])["new"]["blobs"], 3);
        serves(&ship, APP, tag, &image);
    }

    for hex in bases.iter().map(|digest| digest.trim_start_matches("sha256:")) {
        std::fs::write(ship.data().join("blobs/sha256").join(&hex[..2]).join(hex), upgrade::layer("other", 1)).unwrap();
    }
    let (image, file, _) = release(5);
    let problems = import_partly(&ship, &file)["problems"].to_string();
    assert!(problems.contains("can't be rebuilt") && problems.contains("--full"), "{problems}");
    said(&ship, &["bundle", "import", &export(&hq, folder.path(), "full", &["--since", "ship", "--full"]).0]);
    serves(&ship, APP, "5", &image);
}
