//! The syncs of a restore. Nothing of a restore counts before its end, so their number should not grow with the blobs.

use std::{fs, io};

use tests::node::{Setup, TestNode};
use tests::push;

use crate::contest::Spread;
use crate::plan::{Plan, Row};
use crate::pull::tag;
use crate::report::{Bar, Report};
use crate::server::Ground;
use crate::syncs;

const REPOSITORY: &str = "library/app";

/// An image is stored as its layer, its configuration and its manifest.
const BLOBS_OF_AN_IMAGE: usize = 3;

/// The row `restore`.
pub(crate) fn run(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    plan.announce(Row::Restore);
    let path = |name: &str| ground.dir.join(name).display().to_string();
    fs::create_dir(path("original"))?;
    let original = start(ground, &path("original"));
    let admin = original.admin();
    let images = Vec::from_iter((0..plan.restored).map(tag).map(|tag| push::image(&admin, REPOSITORY, &tag, &tag)));
    let blobs = BLOBS_OF_AN_IMAGE * images.len();
    let program = ground.portolan.display().to_string();
    for (kind, backup) in [("file", path("node.backup")), ("folder", path("backups/"))] {
        original.cli(&["backup", &backup]).expect_success();
        let data = path(&format!("restored-{kind}"));
        let syncs = syncs::of_command(&[&program, "--data", &data, "restore", &backup])?;
        // A restore that leaves out blobs would have few syncs too.
        let restored = start(ground, &data);
        let web = restored.admin();
        for layer in images.iter().flat_map(|image| &image.layers) {
            let target = format!("/v2/{REPOSITORY}/blobs/{}", tests::image::digest_of(layer));
            assert_eq!(&web.get(&target).expect(200).body, layer);
        }
        let what = format!("restore {blobs} blobs from a {kind}");
        let share = Spread::of(std::iter::once(syncs as f64 / blobs as f64));
        report.bar(&what, "syncs / blobs", Bar::AtMost(0.05), "", share);
        report.figure(&what, "syncs", Spread::of(std::iter::once(syncs as f64)));
    }
    Ok(())
}

/// Starts a node that does not sync, because it only provides and checks the content.
fn start(ground: &Ground, data: &str) -> TestNode {
    let mut setup = Setup { program: Some(ground.portolan.clone()), data: Some(data.into()), ..Setup::default() };
    setup.set("PORTOLAN__STORAGE__SYNC", "off");
    setup.set("PORTOLAN__SCAN__TRIVY", "off");
    TestNode::with(setup)
}
