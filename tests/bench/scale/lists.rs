//! The first page of every GET route in the node's OpenAPI document, and of `requests.txt`, at each size.

use std::io;
use std::time::Duration;

use super::{API, MAX_BODY, Site, authorization};
use crate::contest::Spread;
use crate::http::Connection;
use crate::load::now;
use crate::plan::Plan;
use crate::report::{Bar, Report, short};

const BAR: Bar = Bar::AtMost(2.0);
const FIGURE: &str = "time at ten times the size, the worse step";

/// A sample is the median of this many requests, or of those that fit into this time.
const SAMPLE: (usize, Duration) = (15, Duration::from_millis(20));

/// The ends of paths that are left out: streams, probes of the network, and plans.
const OTHERS: [&str; 6] = ["/mesh/events", "/stream", "/mesh/ping", "/reachability", "/retention-preview", "/dry-run"];

/// Each request with its kind: `route`, or that of its line.
fn requests(site: &Site<'_>) -> io::Result<Vec<(&'static str, String)>> {
    let document = site.node.get("/mesh/openapi.json")?;
    let paths = document["paths"].as_object().into_iter().flatten();
    let reads = paths.filter(|(path, item)| item.get("get").is_some() && !OTHERS.iter().any(|end| path.ends_with(end)));
    let routes = reads.map(|(path, _)| {
        let segments = path.split('/').map(|segment| match segment {
            "{project_name}" | "{project_name_or_id}" if path.contains("{repository_name}") => "deep",
            "{project_name}" | "{project_name_or_id}" => "wide",
            "{repository_name}" => "app",
            "{reference}" | "{tag_name}" => "v1",
            variable if variable.starts_with('{') => "1",
            word => word,
        });
        ("route", Vec::from_iter(segments).join("/"))
    });
    let lines = include_str!("requests.txt").lines().filter(|line| !line.starts_with('#'));
    let lines = lines.filter_map(|line| line.split_once(' ')).map(|(kind, path)| (kind, path.to_owned()));
    Ok(routes.chain(lines).collect())
}

/// The time of a request at one size.
pub(super) struct Timing {
    pub(super) millis: f64,
    /// The way in which the answer falls short, if it does.
    pub(super) flaw: Option<String>,
}

fn time(site: &Site<'_>, kind: &str, path: &str, most: usize) -> io::Result<Timing> {
    let target = if path.starts_with("/v2/") { path.to_owned() } else { format!("{API}{path}") };
    let (mut connection, login) = (Connection::open(site.node.server.addr)?, authorization());
    let headers = Vec::from_iter((kind != "public").then_some(("Authorization", login.as_str())));
    let (began, mut times) = (now(), Vec::new());
    loop {
        let start = now();
        let head = connection.request("GET", &target, &headers, &[])?;
        let body = connection.body(&head, MAX_BODY)?;
        times.push(start.elapsed());
        if head.status != 200 || times.len() == most || began.elapsed() > SAMPLE.1 {
            let is_partial = String::from_utf8_lossy(&body).contains(r#""partial":true"#);
            let flaw = (head.status != 200).then(|| format!("status {}", head.status));
            times.sort_unstable();
            let millis = times[times.len() / 2].as_secs_f64() * 1e3;
            return Ok(Timing { millis, flaw: flaw.or_else(|| is_partial.then(|| "partial".to_owned())) });
        }
    }
}

fn shown(timings: &[Timing]) -> String {
    let one = |it: &Timing| short(it.millis) + &it.flaw.as_ref().map(|flaw| format!(" ({flaw})")).unwrap_or_default();
    Vec::from_iter(timings.iter().map(one)).join(", ") + " ms"
}

/// Reports each request that misses the bar, and the worst of the others. A refused or partial answer misses it.
#[derive(Default)]
pub(super) struct Verdicts {
    met: Vec<Spread>,
}

impl Verdicts {
    pub(super) fn add(&mut self, report: &mut Report, path: &str, first: &[Timing], rounds: &[Vec<Timing>]) {
        let steps =
            (1..first.len()).filter_map(|at| Spread::of(rounds.iter().map(|it| it[at].millis / it[at - 1].millis)));
        let Some((worse, last)) = steps.max_by(|a, b| a.median.total_cmp(&b.median)).zip(rounds.last()) else { return };
        let times = format!("`{path}`: {}; the first call {}", shown(last), shown(first));
        eprintln!("{:.2} × {times}", worse.median);
        let (is_whole, is_fast) = (last.iter().all(|timing| timing.flaw.is_none()), BAR.is_met_by(worse.median));
        if is_whole && is_fast {
            self.met.push(worse);
        } else {
            report.bar(&format!("GET `{path}`"), FIGURE, BAR, " ×", (!is_fast).then_some(worse));
        }
        if !(is_whole && is_fast) || first.iter().any(|timing| timing.millis > 1000.0) {
            report.note(times);
        }
    }

    pub(super) fn finish(self, report: &mut Report, things: &str) {
        let what = format!("the worst of the {} other {things}", self.met.len());
        report.bar(&what, FIGURE, BAR, " ×", self.met.into_iter().max_by(|a, b| a.median.total_cmp(&b.median)));
    }
}

pub(super) fn measure(sites: &[Site<'_>], plan: &Plan, report: &mut Report) -> io::Result<()> {
    let Some(smallest) = sites.first().filter(|_| plan.wants_case("lists")) else { return Ok(()) };
    sites.iter().try_for_each(|site| site.node.wait_until_idle())?;
    let (mut verdicts, mut unanswered) = (Verdicts::default(), 0);
    for (kind, path) in requests(smallest)? {
        let round = |most| sites.iter().map(|site| time(site, kind, &path, most)).collect::<io::Result<Vec<_>>>();
        let first = round(1)?;
        if kind == "route" && first.iter().all(|timing| timing.flaw.is_some()) {
            unanswered += 1;
            continue;
        }
        let rounds = (0..plan.rounds).map(|_| round(SAMPLE.0)).collect::<io::Result<Vec<_>>>()?;
        verdicts.add(report, &path, &first, &rounds);
    }
    verdicts.finish(report, "lists, searches and reads");
    report.note(format!("{unanswered} GET routes need a parameter, or an item that these nodes lack"));
    Ok(())
}
