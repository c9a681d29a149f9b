//! `portolan gate enable --dry-run`: what would be refused if the gates were enforced now, and at which sites.

use std::collections::{BTreeMap, BTreeSet};

use api_types::security::{DryRunImage, GateDryRun, PullOutcome};
use clap::{Arg, ArgAction, ArgMatches};
use serde::Serialize;
use serde_json::Value;

use crate::Session;
use crate::connection::Connection;
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::format::count;
use crate::governed::Preview;
use crate::plain::line;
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

    /// Asks one site about one project. Returns whether any gate applies there.
    fn ask(&mut self, session: &mut Session<'_>, node: &Connection, path: &str) -> Result<bool, Failure> {
        let mut after = String::new();
        loop {
            let run: GateDryRun = node.get(&format!("{path}&after={}", segment(&after)))?;
            let (has_gates, next) = (!run.gates.is_empty(), run.next.clone());
            self.add(run);
            let Some(next) = next else { return Ok(has_gates) };
            session.terminal.progress(&format!("{} checked", count(self.checked.values().sum(), "image", "images")));
            after = next;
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

/// Runs for one project, or for all that the caller sees.
pub(crate) fn run(
    session: &mut Session<'_>,
    mut node: Connection,
    project: Option<&str>,
    arguments: &ArgMatches,
) -> Result<Exit, Failure> {
    let gate = arguments.get_one::<String>(GATE).map_or("", String::as_str);
    let path = |project: &str| format!("{API}/mesh/projects/{}/dry-run?gate={}", segment(project), segment(gate));
    let projects = match project {
        Some(project) => vec![project.to_owned()],
        None => node.list(&format!("{API}/projects"))?.iter().map(|project| raw(project, "/name")).collect(),
    };
    let (mut report, mut gated) = (Report::default(), Vec::new());
    for name in projects {
        match report.ask(session, &node, &path(&name)) {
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
    for site in mesh["sites"]
        .as_array()
        .into_iter()
        .flatten()
        .filter(|site| site["standing"] == "in")
        .map(|site| raw(site, "/site"))
    {
        if report.checked.contains_key(&site) {
            continue;
        }
        node = node.at(Some(&site));
        for name in &gated {
            match report.ask(session, &node, &format!("{}&only_here=true", path(name))) {
                // It does not hold this project.
                Err(failure) if failure.code == Code::NotFound => {}
                Err(failure) => {
                    report.not_asked.insert(site.clone(), failure.cause);
                    break;
                }
                Ok(_) => {}
            }
        }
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
