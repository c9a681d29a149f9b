//! The processor time that a node takes to delete images and to restore them, at two sizes.

use std::io;

use serde_json::json;
use tests::node::{Setup, TestNode};
use tests::push;

use crate::contest::Spread;
use crate::plan::{Plan, Row};
use crate::process;
use crate::report::{Bar, Report};
use crate::server::Ground;

const REPOSITORY: &str = "library/app";
const ROUTE: &str = "/api/v2.0/projects/library/repositories/app";
const RESTORE: &str = "/api/v2.0/mesh/node/undelete";

/// Measures the row if the plan wants it.
pub(crate) fn run(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    if !plan.wants(Row::Undo) {
        return Ok(());
    }
    plan.announce(Row::Undo);
    let few = (plan.manifests / 10).max(1);
    let small = measure(ground, few)?;
    let large = measure(ground, 10 * few)?;
    for ((way, small), large) in ["one by one", "as a repository"].into_iter().zip(small).zip(large) {
        let what = format!("delete and restore {} images {way}", 10 * few);
        // The clock of a process has a tick of 10 ms.
        let ratio = Spread::of(std::iter::once(large / small.max(0.01)));
        report.bar(&what, &format!("CPU / that of {few}"), Bar::AtMost(12.0), " ×", ratio);
    }
    Ok(())
}

/// The seconds of processor time for so many images: one by one, and as a repository.
fn measure(ground: &Ground, count: usize) -> io::Result<[f64; 2]> {
    let data = ground.dir.join(format!("undo-{count}"));
    std::fs::create_dir_all(&data)?;
    let node = TestNode::with(Setup { program: Some(ground.portolan.clone()), data: Some(data), ..Setup::default() });
    let web = node.admin();
    let tags = Vec::from_iter((0..count).map(crate::pull::tag));
    push::blob(&web, REPOSITORY, b"{}");
    for tag in &tags {
        let mut manifest = push::image_manifest(b"{}", &[]);
        manifest["annotations"] = json!({ "build": tag });
        push::manifest(&web, REPOSITORY, tag, manifest.to_string().as_bytes()).expect(201);
    }
    let one_by_one = || {
        for tag in &tags {
            web.send("DELETE", &format!("{ROUTE}/artifacts/{tag}"), &[], &[]).expect(200);
        }
        for tag in &tags {
            web.post_json(RESTORE, &json!({ "repository": REPOSITORY, "tag": tag })).expect(200);
        }
    };
    let as_a_repository = || {
        web.send("DELETE", ROUTE, &[], &[]).expect(200);
        let restored = web.post_json(RESTORE, &json!({ "repository": REPOSITORY })).expect(200).json();
        assert_eq!(restored["images"], count);
    };
    Ok([&one_by_one as &dyn Fn(), &as_a_repository].map(|work| {
        let before = process::cpu(&[node.id()]);
        work();
        process::cpu(&[node.id()]).saturating_sub(before).as_secs_f64()
    }))
}
