//! Time and memory of plans, dry runs and jobs at each size. Each gets a freshly started node.

use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use std::{fs, io};

use rustix::process::Signal;
use serde_json::{Value, json};
use tests::wait;

use super::Site;
use crate::contest::Spread;
use crate::plan::Plan;
use crate::process;
use crate::report::{Bar, Report, short};
use crate::server::Ground;

/// Work is not repeated at one size once it has taken this many seconds.
const ENOUGH: f64 = 4.0;

/// The interval between two samples of the memory.
const POLL: Duration = Duration::from_millis(10);

/// The most manifests for work that syncs a file for each.
const MAX_SYNCED: usize = 100_000;

const WHOLE_PLAN: &str = "plan of a policy for all images";
const RETENTION: &str = "retention, one repository";

/// One measurement.
struct Work {
    name: &'static str,
    /// Whether a second run does the same.
    repeats: bool,
    max_manifests: usize,
    run: fn(&Target<'_>) -> io::Result<()>,
}

const fn repeated(name: &'static str, run: fn(&Target<'_>) -> io::Result<()>) -> Work {
    Work { name, repeats: true, max_manifests: usize::MAX, run }
}

const fn once(name: &'static str, run: fn(&Target<'_>) -> io::Result<()>) -> Work {
    Work { repeats: false, ..repeated(name, run) }
}

/// Work that deletes comes last.
const ALL: &[Work] = &[
    repeated("plan of a policy, one repository", |at| expect(&at.plan(&["deep"])?, "images", at.tenths(1))),
    repeated("plan of a policy, many repositories", |at| expect(&at.plan(&["p0", "p1"])?, "images", at.tenths(1))),
    repeated("dry run of retention, one repository", |at| at.retention("deep", true, at.tenths(1) - 10)),
    repeated("dry run of retention, many repositories", |at| {
        at.retention("wide", true, at.tenths(4) - at.tenths(4).div_ceil(100) * 10)
    }),
    repeated("search for untagged manifests", |at| at.job("delete-untagged", &json!({"older_than": "1d"})).map(drop)),
    repeated("scrub", |at| expect(&at.job("scrub", &json!({}))?, "blobs", at.site.manifests)),
    repeated("first snapshot", |at| at.first_snapshot()),
    repeated("full back-up", |at| at.command("backup /dev/null")),
    Work { max_manifests: MAX_SYNCED, ..once("first back-up into a folder", |at| at.command("backup backups/")) },
    Work { max_manifests: MAX_SYNCED, ..repeated("next back-up there", |at| at.command("backup backups/ --keep 1")) },
    once(RETENTION, |at| at.retention("deep", false, at.tenths(1) - 10)),
    once("collection after it", |at| expect(&at.job("gc", &json!({"now": true}))?, "freed", at.tenths(1) - 10)),
];

/// The median time of some work, and the peak of anonymous memory in node and command.
struct Cost {
    manifests: usize,
    seconds: f64,
    mib: f64,
}

pub(super) fn measure(ground: &Ground, sites: &mut Vec<Site>, plan: &Plan, report: &mut Report) -> io::Result<()> {
    let mut sizes = Vec::new();
    for site in &*sites {
        let status = site.api("GET", "/mesh/node/status", &Value::Null)?;
        sizes.push(status["counts"]["manifests"].as_f64().ok_or_else(|| io::Error::other("the status has no counts"))?);
        for project in ["deep", "wide"] {
            Target::new(ground, site).command(&format!("project retention {project} create last --newest 10"))?;
        }
    }
    if let Some(site) = sites.last().filter(|_| plan.wants_case(WHOLE_PLAN)) {
        // A plan ends at its limits, and says so.
        let images =
            Target::new(ground, site).plan(&["*"]).map_err(|error| report.failure(&format!("{WHOLE_PLAN}: {error}")));
        let images = images.ok().and_then(|plan| plan["images"].as_f64());
        report.bar(
            WHOLE_PLAN,
            "images covered",
            Bar::AtLeast(site.manifests as f64),
            "",
            Spread::of(images.into_iter()),
        );
    }
    for work in ALL.iter().filter(|work| plan.wants_case(work.name)) {
        let mut costs = Vec::new();
        for mut site in std::mem::take(sites) {
            if site.manifests <= work.max_manifests {
                site.server = site.server.restart(ground, Signal::TERM)?;
                // The first request hashes the password, which takes time and memory.
                site.api("GET", "/mesh/jobs", &Value::Null)?;
                site.wait_until_idle()?;
                let cost = Target::new(ground, &site).cost(work, if work.repeats { plan.rounds } else { 1 });
                let cost = cost
                    .map_err(|error| report.failure(&format!("{}, {} manifests: {error}", work.name, site.manifests)));
                costs.push(cost.ok());
            }
            sites.push(site);
        }
        add_rows(report, work.name, sites, &sizes, &costs);
    }
    Ok(())
}

/// `sizes` include the pushes of earlier measurements, so ratios of time are scaled to a factor of exactly ten.
fn add_rows(report: &mut Report, name: &str, sites: &[Site], sizes: &[f64], costs: &[Option<Cost>]) {
    let one = |figure: Option<f64>| Spread::of(figure.into_iter());
    for (step, (sites, pair)) in sites.windows(2).zip(costs.windows(2)).enumerate() {
        let what = format!("{name}: {} against {} manifests", sites[1].manifests, sites[0].manifests);
        let pair = pair[0].as_ref().zip(pair[1].as_ref());
        report.bar(
            &what,
            "time",
            Bar::AtMost(12.0),
            " ×",
            one(pair.map(|(small, large)| large.seconds / small.seconds * 10.0 * sizes[step] / sizes[step + 1])),
        );
        // The smallest store does not fill the caches.
        if step + 2 == costs.len() {
            report.bar(&what, "memory", Bar::AtMost(1.5), " ×", one(pair.map(|(small, large)| large.mib / small.mib)));
        }
    }
    if let Some((site, cost)) = sites.last().zip(costs.last()).filter(|_| name == RETENTION) {
        let what = format!("retention over {} tags", site.manifests / 10);
        report.bar(&what, "seconds", Bar::AtMost(30.0), " s", one(cost.as_ref().map(|cost| cost.seconds)));
    }
    let shown = |cost: &Cost| format!("{} s and {} MiB at {}", short(cost.seconds), short(cost.mib), cost.manifests);
    let note = format!("{name}: {}", Vec::from_iter(costs.iter().flatten().map(shown)).join("; "));
    eprintln!("{note}");
    report.note(note);
}

/// Fails unless the work has covered at least this many things.
fn expect(result: &Value, field: &str, least: usize) -> io::Result<()> {
    let is_whole = result[field].as_u64() >= Some(least as u64);
    if is_whole { Ok(()) } else { Err(io::Error::other(format!("{field} is {} instead of {least}", result[field]))) }
}

/// A node under measurement.
struct Target<'a> {
    ground: &'a Ground,
    site: &'a Site,
    /// The process of the running command, or 0.
    command: AtomicU32,
}

impl<'a> Target<'a> {
    const fn new(ground: &'a Ground, site: &'a Site) -> Self {
        Self { ground, site, command: AtomicU32::new(0) }
    }

    const fn tenths(&self, tenths: usize) -> usize {
        self.site.manifests / 10 * tenths
    }

    /// Memory is that of the first round, because the sizes differ in their numbers of rounds.
    fn cost(&self, work: &Work, rounds: usize) -> io::Result<Cost> {
        let timed = || {
            let mut outcome = Ok(());
            let took = wait::timed(|| outcome = (work.run)(self));
            outcome.map(|()| took.as_secs_f64())
        };
        let mut peak = 0;
        let first = std::thread::scope(|threads| {
            let first = threads.spawn(timed);
            while peak == 0 || !first.is_finished() {
                let command = process::anonymous(&[self.command.load(Ordering::Relaxed)]);
                peak = (process::anonymous(&self.site.server.pids()) + command).max(peak).max(1);
                std::thread::sleep(POLL);
            }
            first.join().unwrap_or_else(|_| Err(io::Error::other("the work panicked")))
        });
        let mut times = vec![first?];
        while times.len() < rounds && times.iter().sum::<f64>() < ENOUGH {
            times.push(timed()?);
        }
        let seconds = Spread::of(times.into_iter()).map_or(f64::NAN, |spread| spread.median);
        Ok(Cost { manifests: self.site.manifests, seconds, mib: peak as f64 / f64::from(1 << 20) })
    }

    /// Runs a command in the folder above the data directory.
    fn command(&self, line: &str) -> io::Result<()> {
        let data = &self.site.server.data;
        let mut command = Command::new(&self.ground.portolan);
        command.arg("--data").arg(data).args(line.split(' ')).current_dir(data.join(".."));
        let child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
        self.command.store(child.id(), Ordering::Relaxed);
        let output = child.wait_with_output()?;
        self.command.store(0, Ordering::Relaxed);
        let failure = || io::Error::other(String::from_utf8_lossy(&output.stderr).into_owned());
        output.status.success().then_some(()).ok_or_else(failure)
    }

    /// Runs a job to its end, and returns its result.
    fn job(&self, kind: &str, parameters: &Value) -> io::Result<Value> {
        let mut job = self.site.api("POST", "/mesh/jobs", &json!({ "kind": kind, "parameters": parameters }))?;
        let path = format!("/mesh/jobs/{}", job["id"].as_str().unwrap_or_default());
        // The pause grows with the time so far, and so adds at most 2 % to a long job.
        let mut pause = Duration::from_millis(1);
        while job["state"] == "waiting" || job["state"] == "running" {
            if pause > Duration::from_secs(30) {
                return Err(io::Error::other("the job does not end"));
            }
            std::thread::sleep(pause);
            pause += pause / 50;
            job = self.site.api("GET", &path, &Value::Null)?;
        }
        if job["state"] == "succeeded" { Ok(job["result"].take()) } else { Err(io::Error::other(job.to_string())) }
    }

    fn plan(&self, projects: &[&str]) -> io::Result<Value> {
        let request = json!({ "policy": { "name": "all", "scope": "g", "projects": projects } });
        self.site.api("POST", "/mesh/placement/plan", &request)
    }

    fn retention(&self, project: &str, dry_run: bool, deleted: usize) -> io::Result<()> {
        expect(&self.job("retention", &json!({ "project": project, "dry_run": dry_run }))?, "deleted_images", deleted)
    }

    fn first_snapshot(&self) -> io::Result<()> {
        for file in fs::read_dir(self.site.server.data.join("snapshots"))? {
            fs::remove_file(file?.path())?;
        }
        self.job("snapshot", &json!({})).map(drop)
    }
}
