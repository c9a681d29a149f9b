//! Six sites in two regions, while sites are killed, join, are relabelled and are revoked.

use std::collections::BTreeMap;

use super::*;

const POLICY: &str = "twice";

/// Checks the status against the disks: in each region exactly two sites want each image, and at least two store it.
#[track_caller]
fn check(rows: &[Value], sites: &BTreeMap<&str, TestNode>, images: &[PushedImage]) {
    for region in ["eu", "us"] {
        let near: Vec<_> = rows.iter().filter(|row| row["region"] == region).collect();
        let sum = |field: &str| near.iter().map(|row| row[field].as_u64().unwrap()).sum::<u64>();
        assert_eq!([sum("wanted"), sum("held")], [2 * images.len() as u64; 2], "{rows:#?}");
        for image in images {
            let copies = near.iter().filter(|row| stores(&sites[row["site"].as_str().unwrap()], image)).count();
            assert!(copies >= 2, "{copies} copies in {region}: {rows:#?}");
        }
    }
}

#[virtual_fleet::test]
fn each_region_keeps_two_copies_through_changes_of_its_sites() {
    let hub = TestNode::with(setup(None));
    let member =
        |name: &'static str| (name, join(&hub, name, &["--authority", "--label", &format!("region={}", &name[..2])]));
    let mut sites = BTreeMap::from(["eu-1", "eu-2", "eu-3", "us-1", "us-2", "us-3"].map(member));
    until_administered(&sites["eu-1"]);
    let source = sites["eu-1"].admin();
    let mut images: Vec<_> = (0..6).map(|n| image(&source, APP, &format!("v{n}"), 200_000)).collect();
    wait::until("the tags", SOON, || (tags(&hub, APP).len() == 6).then_some(()));
    let timed = |what: &str, sites: &BTreeMap<&str, TestNode>, images: &[PushedImage]| {
        let took = wait::timed(|| check(&settled(&hub, POLICY), sites, images));
        println!("{what}: wanted = held after {took:?}");
    };
    run(
        &hub,
        "replication policy create twice --to region=* --min-copies 2 --window Mon-Sun --monthly-bytes 1GB \
         --rate 50MB/s",
    );
    timed("created", &sites, &images);
    for image in &images {
        let downloads = ["us-1", "us-2", "us-3"].into_iter().flat_map(|name| transfers(&sites[name], &image.layers[0]));
        let sources: Vec<_> = downloads.filter_map(|one| Some(one["origin"]["name"].as_str()?.to_owned())).collect();
        assert_eq!(sources.len(), 2, "{sources:?}");
    }
    // A slow site is skipped, so on a loaded machine some layers may cross twice.
    let from_near = |name: &str| {
        let mut all = images.iter().flat_map(|image| transfers(&sites[name], &image.layers[0]));
        all.any(|one| one["origin"]["name"].as_str().is_some_and(|source| source.starts_with("us-")))
    };
    assert!(["us-1", "us-2", "us-3"].into_iter().any(from_near), "every copy crossed the regions");

    // A site that was down fetches what it missed, without a trigger.
    sites.get_mut("us-1").unwrap().kill9();
    images.extend((6..9).map(|n| image(&source, APP, &format!("v{n}"), 200_000)));
    sites.get_mut("us-1").unwrap().restart();
    wait::until("the tags", SOON, || (tags(&hub, APP).len() == 9).then_some(()));
    until_state(&hub, POLICY, "us-1", "complete");
    timed("killed", &sites, &images);

    sites.extend([member("us-4")]);
    until_state(&hub, POLICY, "us-4", "complete");
    timed("joined", &sites, &images);

    run(&hub, "mesh label us-2 region=eu");
    until_row(&hub, POLICY, "us-2", |row| row["region"] == "eu");
    timed("relabelled", &sites, &images);

    run(&hub, "mesh revoke us-3 --yes");
    wait::until("the revocation", SOON, || settled(&hub, POLICY).iter().all(|row| row["site"] != "us-3").then_some(()));
    timed("revoked", &sites, &images);

    // The next sites in rank replace one that stays offline.
    run(&hub, "settings set replication_grace_seconds=1");
    let busiest = settled(&hub, POLICY).into_iter().filter(|row| row["region"] == "eu" && row["site"] != "eu-1");
    let gone = busiest.max_by_key(|row| row["wanted"].as_u64()).unwrap()["site"].as_str().unwrap().to_owned();
    sites.get_mut(&*gone).unwrap().stop();
    let rows = wait::until("the stand-ins", SOON, || {
        let status = run(&hub, "replication policy status twice --wait --min-sites 5 --timeout 2m");
        let mut rows = status["policies"][0]["sites"].as_array()?.clone();
        rows.retain(|row| row["state"] != "away");
        let held: u64 = rows.iter().filter_map(|row| row["held"].as_u64()).sum();
        (held == 4 * images.len() as u64 && rows.iter().all(|row| row["site"] != gone)).then_some(rows)
    });
    check(&rows, &sites, &images);
}
