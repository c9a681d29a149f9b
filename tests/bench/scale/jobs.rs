//! The tables of plans and jobs. Each entry works on the state that those before it leave.

use std::path::Path;
use std::process::Command;
use std::{fs, io};

use ::tests::port;
use ::tests::scanning::DATABASE;
use serde_json::{Value, json};

use super::node::{Node, Outcome, expect};
use super::{DEEP, Site, pushes};
use crate::server::PASSWORD;

pub(super) const RETENTION: &str = "retention, one repository";

/// One measurement.
pub(super) struct Work {
    /// Begins with the kind of its job, if it has one.
    pub(super) name: &'static str,
    /// Whether a second run does the same.
    pub(super) repeats: bool,
    /// Runs first, and is not measured.
    pub(super) prepare: fn(&mut Site<'_>) -> io::Result<()>,
    pub(super) run: fn(&Site<'_>) -> Outcome,
}

const fn once(name: &'static str, run: fn(&Site<'_>) -> Outcome) -> Work {
    Work { name, repeats: false, prepare: |_| Ok(()), run }
}

const fn repeated(name: &'static str, run: fn(&Site<'_>) -> Outcome) -> Work {
    Work { repeats: true, ..once(name, run) }
}

impl Work {
    const fn after(self, prepare: fn(&mut Site<'_>) -> io::Result<()>) -> Self {
        Self { prepare, ..self }
    }
}

/// Work that needs only the node.
pub(super) const LOCAL: &[Work] = &[
    repeated("plan, one repository", |at| expect(&at.node.plan(&["deep"])?, "images", at.tenths(1))),
    repeated("plan, many repositories", |at| expect(&at.node.plan(&["p0", "p1"])?, "images", at.tenths(1))),
    repeated("retention, dry run, one repository", |at| retention(at, "deep", true, at.tenths(1) - 10)),
    repeated("retention, dry run, many repositories", |at| {
        retention(at, "wide", true, at.tenths(4) - at.tenths(4).div_ceil(100) * 10)
    }),
    repeated("delete-untagged", |at| at.node.job("delete-untagged", &json!({ "older_than": "1d" })).map(|_| None)),
    repeated("confirm-clock", |at| at.node.job("confirm-clock", &json!({})).map(|_| None)),
    repeated("scrub", |at| expect(&at.node.job("scrub", &json!({}))?, "blobs", at.manifests)),
    repeated("snapshot, the first", first_snapshot),
    repeated("back-up into a file", back_up),
    once(RETENTION, |at| retention(at, "deep", false, at.tenths(1) - 10)),
    once("gc, after it", |at| expect(&at.node.job("gc", &json!({ "now": true }))?, "freed", at.tenths(1) - 10)),
];

/// Work with a backup, and the purge of what it has saved.
pub(super) const BACKUPS: &[Work] = &[
    once("restore from a file", |at| at.node.command("restore node.backup --data from-file"))
        .after(|at| back_up(at).map(drop)),
    once("backup, the first", |at| expect(&at.node.job("backup", &json!({}))?, "new_blobs", at.manifests))
        .after(|at| fs::write(at.node.home().join("node.backup"), [])),
    repeated("backup, the next", |at| expect(&at.node.job("backup", &json!({}))?, "blobs", at.manifests)),
    once("restore from a folder", |at| at.node.command("restore backups/ --data from-folder")),
    once("audit-purge", |at| {
        let parameters = json!({ "audit_retention_hour": 11, "include_event_types": "push" });
        expect(&at.node.job("audit-purge", &parameters)?, "purged", at.tenths(5))
    }),
];

/// Work with a scanner, an outside registry or a second site.
pub(super) const CONNECTED: &[Work] = &[
    once("scan-all", |at| {
        let job = at.node.start_job("scan-all", &json!({}))?;
        at.node.sample(&job, None)
    })
    .after(|at| {
        push_database(&at.node, "database")?;
        at.node.command(&format!("settings set scanner_database={DATABASE}")).map(drop)
    }),
    once("rematch", rematch),
    once("replication", |at| {
        at.node.command("replication rule run out")?;
        at.node.sample(&at.node.current_job("replication")?, Some(at.other()?))
    })
    .after(add_outside_registry),
    once("records for a new site", |at| {
        let (shop, all) = (at.other()?, at.node.manifests()?);
        Node::poll(|| Ok((shop.is_ready()? && shop.manifests()? >= all).then_some(None)))
    })
    .after(add_second_site),
    once("prefetch", |at| expect(&at.other()?.job("prefetch", &json!({ "image": "wide/app-0:v1" }))?, "blobs", 1)),
    once("replicate", |at| {
        at.node.command("replication policy create all --project deep --to shop")?;
        let shop = at.other()?;
        expect(&shop.result(&shop.current_job("replicate")?)?, "images", at.tenths(1))
    }),
    once("rebuild", |at| expect(&at.other()?.job("rebuild", &json!({}))?, "images", at.tenths(1))),
    once("relocate", |at| at.node.job("relocate", &json!({})).map(|_| None)),
    once("import", import).after(first_import),
    once("hand-over", |at| {
        expect(&at.node.job("hand-over", &json!({ "site": "shop" }))?, "handed_over", at.manifests / 500)
    })
    .after(|at| pushes::push(at.other()?, 0..at.manifests / 500, |_| DEEP.to_owned()).map(drop)),
];

/// Work that takes apart what [`CONNECTED`] has built.
pub(super) const MOVES: &[Work] = &[
    once("prune", |at| {
        at.node.command("replication policy edit all --project deep --tag none --prune-copies --yes")?;
        let shop = at.other()?;
        expect(&shop.result(&shop.current_job("prune")?)?, "pruned", 1)
    }),
    once("move-to-bucket", |at| at.node.sample(&at.node.current_job("move-to-bucket")?, None)).after(|at| {
        at.other = None;
        at.node.restart(&at.bucket)
    }),
    once("move-to-disk", |at| at.node.sample(&at.node.start_job("move-to-disk", &json!({}))?, None)),
];

fn retention(at: &Site<'_>, project: &str, dry_run: bool, deleted: usize) -> Outcome {
    expect(&at.node.job("retention", &json!({ "project": project, "dry_run": dry_run }))?, "deleted_images", deleted)
}

fn first_snapshot(at: &Site<'_>) -> Outcome {
    for file in fs::read_dir(at.node.server.data.join("snapshots"))? {
        fs::remove_file(file?.path())?;
    }
    at.node.job("snapshot", &json!({})).map(|_| None)
}

fn back_up(at: &Site<'_>) -> Outcome {
    at.node.command("backup node.backup --yes")
}

fn push_database(node: &Node<'_>, which: &str) -> io::Result<()> {
    let mut push = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("scanning/push"));
    node.execute(push.args([&node.url(), which, DATABASE]).env("LOGIN", format!("admin:{PASSWORD}"))).map(drop)
}

fn rematch(at: &Site<'_>) -> Outcome {
    push_database(&at.node, "second-database")?;
    // The node may have started one by itself.
    at.node.start_job("rematch", &json!({}))?;
    at.node.sample(&at.node.current_job("rematch")?, None)
}

fn add_outside_registry(at: &mut Site<'_>) -> io::Result<()> {
    let url = at.add_other("outside", &[])?.url();
    fs::write(at.node.home().join("password"), PASSWORD)?;
    at.node
        .command(&format!("upstream create out --url {url} --private-address --login admin --secret-file password"))?;
    at.node.command("replication rule create out --to out --repository deep/** --namespace library").map(drop)
}

fn add_second_site(at: &mut Site<'_>) -> io::Result<()> {
    let invitation: Value = at.node.api("POST", "/mesh/invitations", &json!({ "site": "shop" }))?;
    at.node.command("user login-at admin shop")?;
    let (token, address) = (invitation["token"].as_str().unwrap_or_default(), format!("127.0.0.1:{}", port::free()));
    at.add_other("shop", &[("MESH__JOIN", token), ("MESH__LISTEN", &address)]).map(drop)
}

/// A site's first import raises the format level that it states. On that change of trust every site compares all its
/// images with the policies once, which a short sample would count as the cost of each image.
fn first_import(at: &mut Site<'_>) -> io::Result<()> {
    let shop = at.other()?;
    shop.command(&format!("import registry {} --repository wide/app-0 --to p1", at.node.url()))?;
    shop.wait_until_idle()?;
    at.node.wait_until_idle()
}

fn import(at: &Site<'_>) -> Outcome {
    let (shop, line) = (at.other()?, format!("import registry {} --repository deep/app --to p0", at.node.url()));
    std::thread::scope(|threads| {
        // It fails when its job is stopped.
        threads.spawn(|| shop.command(&line));
        Node::poll(|| Ok(shop.get("/mesh/jobs?kind=import")?.get(1).map(drop)))?;
        shop.sample(&shop.current_job("import")?, Some(shop))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_job_in_the_manual_is_measured() {
        let rows = include_str!("../../../docs/how-to/jobs.md").lines().skip_while(|line| !line.starts_with("| `"));
        let cells = rows.map_while(|row| row.split('|').nth(1));
        let kinds = Vec::from_iter(cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)));
        assert!(kinds.contains(&"scrub"), "{kinds:?}");
        for kind in kinds {
            let mut all = [LOCAL, BACKUPS, CONNECTED, MOVES].into_iter().flatten();
            assert!(all.any(|work| work.name.split(',').next() == Some(kind)), "{kind} has no entry");
        }
    }
}
