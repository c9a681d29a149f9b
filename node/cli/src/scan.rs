//! `portolan scan`: scans of images, and what `status` and `doctor` say about scanning.

use std::time::Duration;

use api_types::jobs::{JobInfo, JobRequest};
use api_types::node::NodeStatus;
use api_types::scanning::{ImageScan, ScanPhase, ScanRequest, ScanType, VerdictKey};
use base::config::Period;
use clap::{ArgGroup, Args};
use http::{Method, StatusCode};
use protocol::Timestamp;
use protocol::record::governed::Severity;
use serde_json::json;

use super::Session;
use super::connection::{Connection, SHORT};
use super::doctor::checks::Check;
use super::exit::Exit;
use super::failure::Failure;
use super::format::{ago, count, table};
use super::job::{JOBS, started};
use super::plain::{line, page};
use super::transport::{API, artifact, segment};
use super::typed::when;

/// The polling interval.
const AGAIN: Duration = Duration::from_millis(250);

/// Scan images for vulnerabilities, or show their scans.
///
/// The site that is asked scans. With --wait it exits with 1 if a scan fails and with 7 on timeout; findings do not
/// change the exit code.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("what").required(true).args(["image", "all", "key"])))]
#[command(group(ArgGroup::new("instead").args(["show", "stop", "log"]).conflicts_with_all(["all", "key"])))]
pub(super) struct Scan {
    /// The image. Of an index, every platform is scanned.
    #[arg(value_name = "REPOSITORY:TAG|REPOSITORY@DIGEST")]
    image: Option<String>,
    /// Scan all images again, as the job `scan-all`.
    #[arg(long)]
    all: bool,
    /// Print the public key of the scan results that this site publishes as signed statements.
    #[arg(long)]
    key: bool,
    /// Start no scan, and show the state. With --wait, wait for a result from any site.
    #[arg(long)]
    show: bool,
    /// Stop the scan.
    #[arg(long)]
    stop: bool,
    /// Print the log of the latest scan.
    #[arg(long)]
    log: bool,
    /// Only list the image's packages, as an SBOM beside it.
    #[arg(long, conflicts_with_all = ["all", "key", "show", "log"])]
    sbom: bool,
    /// Wait for the result.
    #[arg(long, conflicts_with_all = ["key", "stop", "log"])]
    wait: bool,
    /// Longest time to wait for one image.
    #[arg(long, value_name = "DURATION", default_value = "30m")]
    timeout: Period,
}

impl Scan {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let path = self.image.as_deref().map(artifact).transpose()?;
        let node = session.connection()?;
        if self.key {
            let key: VerdictKey = node.get(&format!("{API}/mesh/verdict-key"))?;
            return session.print(&page(&key.public_key), &key);
        }
        let Some(path) = path else {
            let request = JobRequest { kind: "scan-all".into(), parameters: Default::default(), external: false };
            let job: JobInfo = node.send_for(JOBS, &json!(request), SHORT)?;
            let path = format!("{JOBS}/{}", segment(&job.id));
            let exit = started(session, &node, job, self.wait)?;
            // The job succeeds also if some of its scans fail.
            let result = if self.wait { node.get::<JobInfo>(&path)?.result } else { None };
            return Ok(if result.is_some_and(|result| result["failed"] != 0) { Exit::Failure } else { exit });
        };
        let request = json!(ScanRequest { scan_type: self.sbom.then_some(ScanType::Sbom) });
        if self.stop {
            node.send(&format!("{path}/scan/stop"), &request)?;
        } else if !self.show && !self.log {
            node.send(&format!("{path}/scan"), &request)?;
        }
        let state = path.replacen("/projects/", "/mesh/projects/", 1) + "/scans";
        let (until, mut scans) = (session.host.clock.monotonic() + self.timeout.0, node.get::<Vec<ImageScan>>(&state)?);
        if self.log {
            let logs = logs(&node, &path, &scans)?;
            return session.print(&page(&logs), &json!({ "log": logs }));
        }
        let is_open =
            |scans: &[ImageScan]| scans.iter().any(|scan| scan.status.map_or(self.show, |it| !it.has_ended()));
        if self.wait && is_open(&scans) {
            session.terminal.progress("waiting for the scan");
        }
        while self.wait && is_open(&scans) && session.host.clock.monotonic() < until {
            node.pause(&*session.host.clock, AGAIN);
            scans = node.get(&state)?;
        }
        session.print(&scans_text(&scans), &scans)?;
        Ok(match self.wait {
            true if is_open(&scans) => Exit::Degraded,
            true if scans.iter().any(|scan| scan.status != Some(ScanPhase::Success)) => Exit::Failure,
            true | false => Exit::Ok,
        })
    }
}

fn logs(node: &Connection, path: &str, scans: &[ImageScan]) -> Result<String, Failure> {
    let mut text = String::new();
    for scan in scans.iter().filter(|scan| scan.status.is_some()) {
        let path = format!("{path}/scan/{}/log", segment(&scan.report_id));
        let answer = node.ask(Method::GET, &path, bytes::Bytes::new(), SHORT)?;
        if answer.status != StatusCode::OK {
            return Err(node.refusal(&answer));
        }
        text += &format!("{}\n{}", scan.digest, String::from_utf8_lossy(&answer.body));
    }
    Ok(if text.is_empty() { "it has not been scanned\n".into() } else { text })
}

fn scans_text(scans: &[ImageScan]) -> String {
    let short = |scan: &ImageScan| scan.digest.chars().take(19).collect::<String>();
    let row = |scan: &ImageScan| {
        let state = scan.status.map_or("not scanned", ScanPhase::as_str).to_lowercase();
        let mut row = vec![short(scan), scan.platform.clone().unwrap_or_default(), state];
        if let Some(verdict) = &scan.verdict {
            let of = |severity: &Severity| {
                Some(format!("{} {}", verdict.findings.get(severity.as_str())?, severity.as_str()))
            };
            let found: Vec<_> = Severity::ALL.iter().rev().filter_map(of).collect();
            let found = if found.is_empty() {
                if verdict.not_judged.is_empty() { "none" } else { "unknown" }.into()
            } else {
                format!("{}; {} fixable", found.join(", "), verdict.fixable)
            };
            row.extend([found, verdict.site.clone(), when(verdict.database)]);
        }
        row.resize(6, String::new());
        row
    };
    let notes = scans.iter().flat_map(|scan| {
        let gaps = scan.verdict.iter().flat_map(|it| &it.not_judged).map(|why| format!("not fully judged: {why}"));
        scan.error.clone().into_iter().chain(gaps).map(move |note| format!("{}: {}\n", line(&short(scan)), line(&note)))
    });
    let rows: Vec<_> = scans.iter().map(row).collect();
    table(&["IMAGE", "PLATFORM", "SCAN", "FINDINGS", "SITE", "DATABASE"], &rows) + &notes.collect::<String>()
}

/// Returns the scanning checks for `doctor` and `status`; empty if nothing requires scans.
pub(super) fn checks(status: &NodeStatus, now: Timestamp) -> Vec<Check> {
    let (name, it, mut checks) = ("scans", &status.scanning, Vec::new());
    let obstacle = it.obstacle.clone().unwrap_or_default();
    let here = it
        .scanner
        .as_ref()
        .zip(it.database)
        .map(|(scanner, made)| format!("{scanner}, database built {}", ago(now, Timestamp(made))));
    let others = (!it.other_sites.is_empty()).then(|| format!("other sites that scan: {}", it.other_sites.join(", ")));
    if status.unscanned > 0 {
        let cause = format!(
            "{} for scans, and no site scans{}",
            count(status.unscanned, "project asks", "projects ask"),
            if obstacle.is_empty() { " yet".to_owned() } else { format!("; here: {obstacle}") }
        );
        let effect = "images get no scan result, and gates treat them as unknown";
        checks.push(Check::fail(
            name,
            cause,
            effect,
            "install Trivy and set scanner_database: see docs/concepts/scanning.md",
        ));
    } else if it.obstacle.is_some() && others.is_none() {
        checks.push(Check::warn(
            name,
            obstacle,
            "new vulnerabilities may go unnoticed",
            "portolan job run rematch --wait",
        ));
    } else if it.projects > 0 || here.is_some() {
        let work =
            Some(format!("{} running, {} waiting", it.running, it.waiting)).filter(|_| it.running + it.waiting > 0);
        let parts: Vec<_> = [here, work, others, it.obstacle.clone()].into_iter().flatten().collect();
        checks.push(Check::ok(name, if parts.is_empty() { "this site scans".into() } else { parts.join("; ") }));
    }
    if let Some(last) = &it.last_failure {
        let cause = format!("{} failed, the latest of {last}", count(it.failed, "scan", "scans"));
        checks.push(Check::warn(name, cause, "these images get no new scan result", "portolan scan IMAGE --log"));
    }
    checks
}
