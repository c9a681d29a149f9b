//! `portolan status`: one screen.

use api_types::Received;
use api_types::images::{IncompleteImage, OutageStatus};
use api_types::in_use::{ImageSets, InUseState};
use api_types::node::{ContentUsage, GcReport, LastRun, NodeStatus, WorkerStatus};
use api_types::sites::MeshOverview;
use api_types::uplink::{AllowanceState, UplinkUsage};
use protocol::Timestamp;
use serde_json::json;

use super::connection::Connection;
use super::deleted::held_text;
use super::doctor::checks::{Check, State};
use super::exit::Exit;
use super::failure::Failure;
use super::format::{ago, bytes, columns, commands_at, count, day_of, period};
use super::maintenance::{coming_text, gc_text, scrub_text};
use super::mesh::overview;
use super::terminal::{Terminal, Tone};
use super::{Session, certificate};

/// Fetches the node's status.
pub(super) fn ask(connection: &Connection) -> Result<Received<NodeStatus>, Failure> {
    connection.get("/api/v2.0/mesh/node/status")
}

/// `portolan status`.
pub(super) fn run(session: &mut Session<'_>) -> Result<Exit, Failure> {
    let (connection, now) = (session.connection()?, session.host.clock.now());
    let status = ask(&connection)?;
    let site = overview(&connection)?;
    let https = site.https.as_ref().map(|https| certificate::check(https, now));
    let mut wrong = degraded(&status);
    if https.as_ref().is_some_and(|check| check.state == State::Fail) {
        wrong.push("has no valid HTTPS certificate".into());
    } else if site.https.as_ref().is_some_and(|https| https.problem.is_some()) {
        wrong.push("can't renew its HTTPS certificate".into());
    }
    let listed = super::problem::ask(&connection);
    let groups = listed.iter().flat_map(|all| &all.typed.groups);
    let (all, acknowledged) = groups.fold((0, 0), |sum, it| (sum.0 + it.count, sum.1 + it.acknowledged));
    let problems = if all > 0 {
        Some(format!("{} open, {acknowledged} acknowledged: portolan problem list", all - acknowledged))
    } else if status.cluster.as_ref().is_some_and(|cluster| cluster.leader.is_none()) {
        Some("unknown without a leader".into())
    } else {
        listed.is_err().then(|| "unknown: portolan problem list".into())
    };
    let text = screen(&status, https.as_ref(), (&wrong, &site.typed, problems), now, &session.terminal);
    let text = commands_at(&text, session.global.site.as_deref());
    let (https, since) = (&site.json["https"], site.cut_off_since);
    session
        .terminal
        .answer(&text, &json!({ "degraded": wrong, "node": status, "https": https, "cut_off_since": since }))?;
    Ok(if wrong.is_empty() { Exit::Ok } else { Exit::Degraded })
}

/// Returns all faults; empty if the node is healthy.
#[must_use]
pub(super) fn degraded(status: &NodeStatus) -> Vec<String> {
    status.faults().iter().map(ToString::to_string).collect()
}

/// A node that is cut off is not degraded: it serves what it holds.
fn screen(
    status: &NodeStatus,
    https: Option<&Check>,
    (wrong, mesh, problems): (&[String], &MeshOverview, Option<String>),
    now: Timestamp,
    terminal: &Terminal,
) -> String {
    let (tone, health) = match (wrong.is_empty(), mesh.cut_off().is_some()) {
        (true, false) => (Tone::Good, "ok"),
        (true, true) => (Tone::Doubtful, "running, but cut off from all other sites"),
        (false, _) => (Tone::Bad, "degraded"),
    };
    let mut rows = vec![row("node", health.into())];
    rows.extend(wrong.iter().map(|one| row("", one.clone())));
    rows.extend((!mesh.site.is_empty()).then(|| row("site", site(status, mesh))));
    rows.extend(status.cluster.iter().map(|cluster| row("name", format!("{} answers for the site", cluster.node))));
    rows.extend([
        row("version", format!("{}, up {}", status.version, up(status))),
        row("listen", status.listen.join(", ")),
        row("data", status.data.clone()),
        row("disk", disk(status)),
    ]);
    let coming = status.disk.coming.as_ref().map(coming_text).unwrap_or_default();
    rows.extend(coming.lines().map(|line| row("", line.into())));
    rows.push(row("content", content(status)));
    rows.extend(status.disk.content.iter().flat_map(|usage| by_reason(usage, now)));
    if !wrong.is_empty() || !crate::screen::is_brief() {
        rows.extend([
            row("uploads", format!("{} open", status.uploads)),
            row("gc", last_gc(status, now)),
            row("scrub", last(status.scrub.as_ref(), now, scrub_text)),
            row("snapshot", status.snapshot.map_or_else(|| "none yet".into(), |at| ago(now, at))),
        ]);
    }
    if let Some(upgrade) = &status.upgrade {
        let reason = upgrade.reason.as_deref().unwrap_or("it is the version of system/portolan:stable");
        rows.push(row("upgrade", format!("{} is confirmed; {reason}", upgrade.version)));
        rows.extend(upgrade.last_lines.iter().map(|line| row("", format!("> {line}"))));
    }
    rows.extend(status.workers.iter().filter_map(|status| worker(status, now)));
    rows.extend(status.uplink.iter().flat_map(uplink));
    rows.extend(super::doctor::storage::rows(status, mesh.has_other_sites(), now));
    rows.extend(held_text(&status.held).lines().map(|line| row("deleted", line.into())));
    for name in &status.deleted_unseen {
        rows.push(row("deleted", format!("project {name} was deleted with unseen pushes: portolan recycle-bin list")));
    }
    rows.extend(status.in_use.iter().flat_map(|sets| in_use(sets, now)));
    rows.extend(outage(&status.outage, now));
    if let Some(check) = https {
        rows.push(row(check.name, check.cause.clone()));
        rows.extend(check.fix.iter().map(|fix| row("", format!("fix: {fix}"))));
    }
    let others = |line: &String| row("mesh", line.clone());
    rows.extend(status.other_sites.iter().map(others));
    for check in super::doctor::copies::checks(status, now).into_iter().chain(super::scan::checks(status, now)) {
        rows.push(row(check.name, check.cause));
        rows.extend(check.fix.iter().map(|fix| row("", format!("fix: {fix}"))));
    }
    rows.extend(status.copies.iter().flat_map(super::doctor::copies::sole_holders).map(|text| row("only", text)));
    rows.extend(problems.map(|text| row("problems", text)));
    // Add colours last, because a cell would escape them.
    columns(&rows).replacen(health, &terminal.word(tone, health), 1)
}

/// The site's name, its connections, and its address for clients.
fn site(status: &NodeStatus, mesh: &MeshOverview) -> String {
    let linked = Vec::from_iter(mesh.sites.iter().filter(|it| !it.here && it.path.is_some()).map(|it| &*it.site));
    let connection = match (linked.is_empty(), mesh.has_other_sites()) {
        (false, _) => Some(format!("connected to {}", ::site::some(linked.into_iter()))),
        (true, has_others) => has_others.then(|| "not connected".into()),
    };
    Vec::from_iter([mesh.site.clone()].into_iter().chain(connection)).join(", ")
        + &status.client_url.as_ref().map(|url| format!("; serves {url}")).unwrap_or_default()
}

/// The stored bytes by their reason to stay, and the age of an old count.
fn by_reason(usage: &ContentUsage, now: Timestamp) -> Vec<Vec<String>> {
    let shares = usage.shares.iter().map(|share| {
        let reason = match share.reason.as_str() {
            "policy" => "wanted by replication policies",
            "pending_tag" => "awaited by pending tags",
            "tag_override" => "named by tag overrides",
            "in_use" => "in use",
            "deployment" => "needed by deployments",
            "fallback" => "fallbacks of tags",
            "unchecked" => "kept until gates can be checked",
            "pushed_here" => "pushed here",
            "recent_pull" => "pulled just now",
            "rollback" => "kept for rollbacks",
            "cache" => "proxy caches",
            "spare" => "other copies, which can go if another site keeps them",
            "unreferenced" => "deleted, or not part of an image yet",
            other => other,
        };
        format!("{reason}: {}", bytes(share.bytes))
    });
    let age = (now.since(usage.counted).as_secs() > 60).then(|| format!("counted {}", ago(now, usage.counted)));
    shares.chain(age).map(|text| row("", text)).collect()
}

/// The row of a worker that has panicked, or whose last round failed.
fn worker(worker: &WorkerStatus, now: Timestamp) -> Option<Vec<String>> {
    let failed = worker.last_error_time.filter(|at| worker.panics > 0 || Some(*at) > worker.last_success)?;
    let success = worker.last_success.map(|at| format!(", last success {}", ago(now, at))).unwrap_or_default();
    Some(row(
        "worker",
        format!("{}: failed {}{success}: {}", worker.name, ago(now, failed), worker.last_error.as_ref()?),
    ))
}

/// The month's bytes, the allowance, and the classes that have any bytes.
fn uplink(usage: &UplinkUsage) -> Vec<Vec<String>> {
    let expected = |projected: Option<u64>| {
        projected.map(|all| format!(", about {} by the end of the month", bytes(all))).unwrap_or_default()
    };
    let of = usage.allowance.map(|all| format!(" of {}", bytes(all))).unwrap_or_default();
    let total = format!("{}{of} since {}{}", bytes(usage.bytes), day_of(usage.since.0), expected(usage.projected));
    let mut rows = vec![row("uplink", total)];
    rows.extend(usage.count_lost.then(|| row("", "the earlier count of this month was lost".into())));
    rows.extend(usage.state.and_then(AllowanceState::problem).map(|problem| row("", format!("the site {problem}"))));
    for class in usage.classes.iter().filter(|class| class.bytes > 0) {
        let rest = if class.class == "lan" { ", not in the total".into() } else { expected(class.projected) };
        rows.push(row("", format!("{}: {}{rest}", class.class, bytes(class.bytes))));
    }
    rows
}

/// The figure of the images in use, the stale sets, and the first few images that need the uplink.
fn in_use(ImageSets { figures, sets }: &ImageSets, now: Timestamp) -> Vec<Vec<String>> {
    const SHOWN: usize = 10;
    let mut rows = vec![row("in use", figures.to_string())];
    for set in sets.iter().filter(|set| set.figures.stale) {
        rows.push(row("", format!("the set {} was last reported {}", set.name, ago(now, set.reported))));
    }
    let mut images: Vec<_> = sets.iter().flat_map(|set| &set.images).collect();
    images.sort_by_key(|image| (image.state, image.image.clone()));
    images.dedup_by(|one, other| one.image == other.image);
    for image in images.iter().take(SHOWN) {
        let reason = image.reason.as_deref().filter(|_| image.state != InUseState::Fetching);
        rows.push(row("", format!("{}: {}", image.image, reason.unwrap_or("being fetched"))));
    }
    let more = figures.total.saturating_sub(figures.pullable).saturating_sub(SHOWN as u64);
    rows.extend((more > 0).then(|| row("", format!("and {more} more: portolan keep"))));
    rows
}

/// Stale tags and incomplete images: a count of each, and the first few.
fn outage(status: &OutageStatus, now: Timestamp) -> Vec<Vec<String>> {
    let mut rows = Vec::new();
    if status.stale_tags > 0 {
        let tags = count(status.stale_tags, "tag is", "tags are");
        rows.push(row("stale", format!("{tags} served at an earlier version: see portolan why pull IMAGE")));
        rows.extend(status.stale.iter().map(|tag| row("", format!("{}, first {}", tag.image, ago(now, tag.since)))));
    }
    if status.incomplete_images > 0 {
        let images = count(status.incomplete_images, "pulled image lacks", "pulled images lack");
        rows.push(row("partial", format!("{images} layers, which are fetched in the background")));
        let line =
            |image: &IncompleteImage| format!("{}: {}", image.image, image.obstacle.as_deref().unwrap_or("queued"));
        rows.extend(status.incomplete.iter().map(|image| row("", line(image))));
        let more = status.incomplete_images.saturating_sub(status.incomplete.len() as u64);
        rows.extend((more > 0).then(|| row("", format!("and {more} more"))));
    }
    rows
}

fn row(name: &str, text: String) -> Vec<String> {
    vec![name.into(), text]
}

fn up(status: &NodeStatus) -> String {
    period(std::time::Duration::from_secs(status.uptime_seconds))
}

fn disk(status: &NodeStatus) -> String {
    let disk = &status.disk;
    let reserve = if disk.ballast { "" } else { ", no emergency reserve" };
    format!("{} of {} free{reserve}", bytes(disk.available), bytes(disk.total))
}

fn content(status: &NodeStatus) -> String {
    let counts = &status.counts;
    format!(
        "{}, {}, {}, {}, {} ({})",
        count(counts.projects, "project", "projects"),
        count(counts.repositories, "repository", "repositories"),
        count(counts.tags, "tag", "tags"),
        count(counts.manifests, "manifest", "manifests"),
        count(counts.blobs, "blob", "blobs"),
        bytes(counts.bytes)
    )
}

/// The last collection, and the last one with an effect if that is an earlier one.
fn last_gc(status: &NodeStatus, now: Timestamp) -> String {
    let text = |run: Option<&LastRun<GcReport>>| last(run, now, |report| gc_text(report, report.dry_run));
    let is_earlier = |run: &&LastRun<GcReport>| status.gc.as_ref().is_none_or(|last| last.outcome != run.outcome);
    match status.gc_with_effect.as_ref().filter(is_earlier) {
        Some(earlier) if status.gc.is_some() => format!("{} Before, {}", text(status.gc.as_ref()), text(Some(earlier))),
        earlier => text(earlier.or(status.gc.as_ref())),
    }
}

fn last<T>(run: Option<&LastRun<T>>, now: Timestamp, text: impl Fn(&T) -> String) -> String {
    let Some(run) = run else { return "not run since the node started".into() };
    let what = match &run.outcome {
        Ok(report) => text(report).trim_end().to_owned(),
        Err(error) => format!("failed: {error}"),
    };
    format!("{}: {what}", ago(now, run.ended))
}

#[cfg(test)]
mod tests {

    use admin::testing::healthy;

    use super::super::connection::tests::canned;
    use super::super::terminal::Format;
    use super::super::terminal::tests::captured;
    use super::*;

    #[test]
    fn the_node_is_asked_and_its_answer_read() {
        let status = serde_json::to_string(&healthy()).unwrap();
        let (connection, client) = canned(&[(200, &status)]);
        assert_eq!(ask(&connection).unwrap().typed, healthy());
        assert_eq!(client.asked.lock().concat(), "GET /api/v2.0/mesh/node/status");
    }

    #[test]
    fn each_thing_that_is_wrong_is_told() {
        assert!(degraded(&healthy()).is_empty());
        let mut status = healthy();
        status.read_only = Some("sync failed".into());
        status.disk.refusing_uploads = Some("97% used".into());
        status.out_of_mesh = Some("can't listen on 0.0.0.0:7420".into());
        status.damaged_blobs = Some(1);
        status.gc = Some(LastRun { ended: Timestamp(0), outcome: Err("no room".into()) });
        assert_eq!(degraded(&status).len(), 5);
    }

    #[test]
    fn one_screen_says_it_all() {
        let (terminal, ..) = captured(Format::Table, false);
        let mesh = MeshOverview::default();
        let shown = screen(&healthy(), None, (&[], &mesh, None), Timestamp(7_200_000), &terminal);
        let expected = "\
node      ok
version   0.1.0, up 2h
listen    127.0.0.1:5000
data      portolan-data
disk      5.0 GiB of 10.0 GiB free
content   0 projects, 0 repositories, 0 tags, 0 manifests, 0 blobs (0 B)
uploads   2 open
gc        not run since the node started
scrub     not run since the node started
snapshot  60m ago
";
        assert_eq!(shown, expected);
        let away = NodeStatus { other_sites: vec!["shop-2 is offline, last contact 4 min ago".into()], ..healthy() };
        let shown = screen(&away, None, (&degraded(&away), &mesh, None), Timestamp(0), &terminal);
        assert!(
            shown.starts_with("node      ok")
                && shown.ends_with("mesh      shop-2 is offline, last contact 4 min ago\n"),
            "{shown}"
        );
        let status = NodeStatus { unscanned: 2, ..healthy() };
        assert!(
            screen(&status, None, (&[], &mesh, None), Timestamp(0), &terminal)
                .contains("scans     2 projects ask for scans, and no site scans")
        );
    }
}
