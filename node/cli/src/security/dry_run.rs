//! `portolan gate enable --dry-run`: what would be refused if the gates were enforced now, and at which sites.

use std::collections::{BTreeMap, BTreeSet};

use api_types::security::{DryRunImage, GateDryRun, PullOutcome};
use clap::{Arg, ArgAction, ArgMatches};
use serde::Serialize;
use serde_json::Value;

use crate::Session;
use crate::concurrent::{self, CONCURRENCY};
use crate::connection::Connection;
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::format::count;
use crate::governed::Preview;
use crate::plain::line;
use crate::read_ahead::{NAME, Read};
use crate::transport::{API, raw, segment};

const GATE: &str = "name";
const HERE: &str = "here";

/// The preview of `gate enable`.
pub(crate) fn preview() -> Preview {
    Preview {
        verb: "enable",
        help: "List what would be refused if the gates were enforced now, and at which sites. Changes nothing",
        flags: vec![Arg::new(HERE).long(HERE).action(ArgAction::SetTrue).help("Do not ask other sites")],
    }
}

/// An image, with the sites that reach the same result for it.
#[derive(Serialize)]
struct Row {
    #[serde(flatten)]
    image: DryRunImage,
    sites: Vec<String>,
    /// The sites among them where it has been pulled.
    pulled_at: Vec<String>,
}

#[derive(Default, Serialize)]
struct Report {
    gates: BTreeSet<String>,
    /// The number of images that each site evaluated.
    checked: BTreeMap<String, u64>,
    unavailable: u64,
    /// The sites that could not be asked, with the reason.
    not_asked: BTreeMap<String, String>,
    images: Vec<Row>,
    #[serde(skip)]
    rows: BTreeMap<(String, String, PullOutcome), usize>,
}

impl Report {
    fn add(&mut self, run: GateDryRun) {
        self.gates.extend(run.gates);
        *self.checked.entry(run.site.clone()).or_default() += run.checked;
        self.unavailable += run.unavailable;
        for image in run.images {
            let (key, is_pulled) =
                ((image.repository.clone(), image.digest.clone(), image.outcome), image.pulled.is_some());
            let at = *self.rows.entry(key).or_insert(self.images.len());
            if at == self.images.len() {
                self.images.push(Row { image, sites: Vec::new(), pulled_at: Vec::new() });
            }
            self.images[at].sites.push(run.site.clone());
            self.images[at].pulled_at.extend(is_pulled.then(|| run.site.clone()));
        }
    }

    fn text(&self) -> String {
        let mut text = String::new();
        for Row { image, sites, pulled_at } in &self.images {
            let name =
                if image.tags.is_empty() { format!("@{}", image.digest) } else { format!(":{}", image.tags.join(",")) };
            let outcome = if image.outcome == PullOutcome::Refused { "refused" } else { "served with a warning" };
            let pulled =
                if pulled_at.is_empty() { String::new() } else { format!("; pulled at {}", pulled_at.join(", ")) };
            text += &format!(
                "{}\n",
                line(&format!("{}{name}: {outcome} at {}{pulled}", image.repository, sites.join(", ")))
            );
            for objection in &image.objections {
                let gate = if objection.gate.is_empty() { String::new() } else { format!("{}: ", objection.gate) };
                text += &format!("  {}\n", line(&format!("{gate}{}", objection.message)));
            }
        }
        let refused = self.images.iter().filter(|row| row.image.outcome == PullOutcome::Refused);
        let refused: BTreeSet<_> = refused.map(|row| (&row.image.repository, &row.image.digest)).collect();
        let checked: Vec<_> = self.checked.iter().map(|(site, images)| format!("{images} at {}", line(site))).collect();
        text += &format!(
            "{} would be refused (checked: {})\n",
            count(refused.len() as u64, "image", "images"),
            checked.join(", ")
        );
        if self.unavailable > 0 {
            text += &format!("not checked: {} at offline sites\n", count(self.unavailable, "image", "images"));
        }
        for (site, why) in &self.not_asked {
            text += &format!("not asked: {}: {}\n", line(site), line(why));
        }
        text
    }
}

/// The path of the first part of a dry run, or of the part after an image.
fn part_path(path: &str, after: &str) -> String {
    format!("{path}&after={}", segment(after))
}

/// Asks one site about one project, and passes on each part. Returns whether any gate applies there.
fn ask(node: &Connection, path: &str, mut take: impl FnMut(GateDryRun)) -> Result<bool, Failure> {
    let mut after = String::new();
    loop {
        let run: GateDryRun = node.get(&part_path(path, &after))?;
        let has_gates = !run.gates.is_empty();
        let next = run.next.clone();
        take(run);
        let Some(next) = next else { return Ok(has_gates) };
        after = next;
    }
}

/// Lists a site's projects, and reads the first part of each one's dry run ahead. `path` has a placeholder for the name.
fn all_projects(node: &Connection, path: &str) -> Result<(Connection, Vec<String>), Failure> {
    let node = node.read_ahead(&[Read::projects().for_each([part_path(path, "")])])?;
    let names = node.list(&format!("{API}/projects"))?.iter().map(|project| raw(project, "/name")).collect();
    Ok((node, names))
}

/// Asks another site about its own images in the gated projects.
fn ask_site(
    node: &Connection,
    gated: &[String],
    path: impl Fn(&str) -> String,
    runs: &mut Vec<GateDryRun>,
) -> Result<(), Failure> {
    let path = |project: &str| format!("{}&only_here=true", path(project));
    let (node, carried) =
        if gated.len() > 1 { all_projects(node, &path(NAME))? } else { (node.clone(), gated.to_vec()) };
    let carried = BTreeSet::from_iter(carried);
    for name in gated.iter().filter(|name| carried.contains(*name)) {
        match ask(&node, &path(name), |run| runs.push(run)) {
            // The site does not carry this project.
            Err(failure) if failure.code == Code::NotFound => {}
            Err(failure) => return Err(failure),
            Ok(_) => {}
        }
    }
    Ok(())
}

/// Runs for one project, or for all that the caller sees.
pub(crate) fn run(
    session: &mut Session<'_>,
    node: Connection,
    project: Option<&str>,
    arguments: &ArgMatches,
) -> Result<Exit, Failure> {
    let gate = arguments.get_one::<String>(GATE).map_or("", String::as_str);
    let path = |project: &str| format!("{API}/mesh/projects/{}/dry-run?gate={}", segment(project), segment(gate));
    let (here, projects) = match project {
        Some(project) => (node.clone(), vec![project.to_owned()]),
        None => all_projects(&node, &path(NAME))?,
    };
    let (mut report, mut gated) = (Report::default(), Vec::new());
    for name in projects {
        let take = |run: GateDryRun| {
            let has_more = run.next.is_some();
            report.add(run);
            if has_more {
                let images = count(report.checked.values().sum(), "image", "images");
                session.terminal.progress(&format!("{images} checked"));
            }
        };
        match ask(&here, &path(&name), take) {
            Ok(has_gates) => gated.extend(has_gates.then_some(name)),
            Err(failure) if failure.code == Code::Denied && project.is_none() => {}
            Err(failure) => return Err(failure),
        }
    }
    if gated.is_empty() {
        let cause =
            if gate.is_empty() { "there is no gate to try".to_owned() } else { format!("there is no gate {gate:?}") };
        return Err(Failure::new(Code::NotFound, cause).next("portolan gate list [--project PROJECT]"));
    }
    let asks_others = !arguments.get_flag(HERE) && session.global.site.is_none();
    // Only administrators may list the sites.
    let mesh = asks_others.then(|| node.get::<Value>(&format!("{API}/mesh/sites")).ok()).flatten().unwrap_or_default();
    let members = mesh["sites"].as_array().into_iter().flatten().filter(|site| site["standing"] == "in");
    let others: Vec<_> =
        members.map(|site| raw(site, "/site")).filter(|site| !report.checked.contains_key(site)).collect();
    for sites in others.chunks(CONCURRENCY) {
        let answers = concurrent::map(sites, CONCURRENCY, |site| {
            let mut runs = Vec::new();
            let outcome = ask_site(&node.clone().at(Some(site)), &gated, path, &mut runs);
            (site, runs, outcome)
        });
        for (site, runs, outcome) in answers {
            runs.into_iter().for_each(|run| report.add(run));
            report.not_asked.extend(outcome.err().map(|failure| (site.clone(), failure.cause)));
        }
        session.terminal.progress(&format!("{} checked", count(report.checked.values().sum(), "image", "images")));
    }
    report.images.sort_by(|one, other| {
        (other.image.outcome, &one.image.repository, &one.image.tags).cmp(&(
            one.image.outcome,
            &other.image.repository,
            &other.image.tags,
        ))
    });
    session.print(&report.text(), &report)
}
