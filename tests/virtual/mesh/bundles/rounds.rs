//! Exchanges over many rounds, in any order, and over long times.

use serde_json::json;
use tests::mesh::{tags, until_administered};

use super::*;

const APP: &str = "library/app";
const BASE: usize = 300_000;
const DAY: i64 = 24 * 60 * 60;

fn fingerprint(node: &TestNode) -> Value {
    said(node, &["mesh", "status"])["fingerprint"].clone()
}

#[virtual_fleet::test]
fn a_partitioned_site_follows_by_bundles_for_ten_rounds_with_conflicts() {
    let (mut hq, folder) = (TestNode::with(setup(None)), tempfile::tempdir().unwrap());
    let mut ship = joined(&hq, "ship", &["--authority"]);
    until_administered(&ship);
    cut(&mut [&mut hq, &mut ship]);
    said(&hq, &["replication", "policy", "create", "all", "--untagged"]);
    let (hq_name, base, folder) = (name_of(&hq), noise("base", BASE), folder.path());
    let (mut images, mut late, mut largest) = (Vec::new(), Vec::<(bool, String)>::new(), 0);
    for round in 1..=10 {
        for (node, side) in [(&hq, "hq"), (&ship, "ship")] {
            let image = layered(node, APP, &format!("{side}-{round}"), &base, &format!("{side} {round}"));
            // Both sites move one tag, without knowing of each other.
            push::manifest(&node.admin(), APP, &format!("both-{round}"), &image.manifest).expect(201);
            images.push((format!("{side}-{round}"), image));
        }
        if round == 6 {
            ship.admin().send("DELETE", &format!("/v2/{APP}/manifests/hq-3"), &[], &[]).expect(202);
        }
        assert!(!tags(&ship, APP).contains(&format!("hq-{round}")), "the sites are apart");
        let out = export(&hq, folder, &format!("out-{round}"), &["--since", "ship"]);
        let back = export(&ship, folder, &format!("back-{round}"), &["--since", &hq_name]);
        assert_eq!(out.1["sequence"], round);
        if round > 3 {
            largest = largest.max(out.1["bytes"].as_u64().unwrap()).max(back.1["bytes"].as_u64().unwrap());
        }
        // The bundles of some rounds arrive after those of the next.
        late.extend([(true, out.0), (false, back.0)]);
        if ![1, 4, 7, 8].contains(&round) {
            for (is_out, file) in late.drain(..).rev() {
                import_partly(if is_out { &ship } else { &hq }, &file);
            }
        }
    }
    println!("the largest bundle after round 3 has {largest} bytes");
    assert!(largest < 40_000, "later bundles repeat neither the base layer nor the history: {largest}");
    wait::until("the same records", SOON, || (fingerprint(&hq) == fingerprint(&ship)).then_some(()));
    assert_eq!(tags(&hq, APP), tags(&ship, APP));
    assert_eq!(tags(&hq, APP).len(), 29);
    for node in [&hq, &ship] {
        images.iter().for_each(|(tag, it)| serves(node, APP, if tag == "hq-3" { &it.digest } else { tag }, it));
        assert_eq!(said(node, &["conflicts", "list"]).as_array().unwrap().len(), 10);
        // The later push is live.
        serves(node, APP, "both-10", &images[19].1);
    }
    let nothing = said(&hq, &["bundle", "export", "--dry-run", "--since", "ship"]);
    assert_eq!((&nothing["images"], &nothing["contents"]["blobs"]), (&json!(0), &json!(0)), "{nothing}");

    // A lost bundle: the next answer shows the gap, and its content is sent again.
    let lost = layered(&hq, APP, "lost", &base, "lost");
    export(&hq, folder, "lost", &["--since", "ship"]);
    let next = said(&ship, &["bundle", "import", &export(&hq, folder, "next", &["--since", "ship"]).0]);
    assert!(next["notes"].to_string().contains("bundle 11 has not been imported"), "{next}");
    said(&hq, &["bundle", "import", &export(&ship, folder, "answer", &["--since", &hq_name]).0]);
    let (again, report) = export(&hq, folder, "again", &["--since", "ship"]);
    assert_eq!(report["images"], 1, "{report}");
    said(&ship, &["bundle", "import", &again]);
    serves(&ship, APP, "lost", &lost);
    assert_eq!(said(&hq, &["bundle", "export", "--dry-run", "--since", "ship", "--full"])["images"], 21);

    // A site that joins behind the ship gets what bundles bring, and its grant travels in its own first bundle.
    let boat = joined(&ship, "boat", &[]);
    let relayed = layered(&hq, APP, "relayed", &base, "relayed");
    said(&ship, &["bundle", "import", &export(&hq, folder, "relay", &["--since", "ship"]).0]);
    wait::until("the tag at a neighbour", SOON, || tags(&boat, APP).contains(&"relayed".into()).then_some(()));
    serves(&boat, APP, "relayed", &relayed);
    assert!(site(&hq, "boat").is_none());
    said(&hq, &["bundle", "import", &export(&boat, folder, "boat", &["--images", "library/app:relayed"]).0]);
    assert!(site(&hq, "boat").is_some());
}

#[virtual_fleet::test]
fn bundles_keep_a_grant_alive_and_bring_back_one_that_has_lapsed() {
    let (mut hq, folder) = (TestNode::with(setup(None)), tempfile::tempdir().unwrap());
    let mut ship = joined(&hq, "ship", &[]);
    let (hq_name, folder) = (name_of(&hq), folder.path());
    // Within the last 70 days of the first grant, and then long after the end of the second.
    for day in [120, 400] {
        hq.setup_mut().skew = day * DAY;
        ship.setup_mut().skew = day * DAY;
        cut(&mut [&mut hq, &mut ship]);
        said(&hq, &["job", "run", "confirm-clock", "--wait"]);
        wait::until("the authority's own grant", SOON, || site(&hq, &hq_name).filter(|it| it["standing"] == "in"));
        let (tag, before) = (day.to_string(), site(&ship, "ship").unwrap());
        assert_eq!(before["standing"], if day == 400 { "lapsed" } else { "in" });
        let image = push::image(&hq.admin(), APP, &tag, &tag);
        let (file, _) = export(&hq, folder, &tag, &["--since", "ship", "--images", APP]);
        said(&ship, &["bundle", "import", &file]);
        serves(&ship, APP, &tag, &image);
        let after = site(&ship, "ship").unwrap();
        assert!(after["standing"] == "in" && after["grant_ends"] != before["grant_ends"], "{before} {after}");
        said(&hq, &["bundle", "import", &export(&ship, folder, &format!("back-{tag}"), &["--since", &hq_name]).0]);
    }
}
