//! `portolan artifact vulnerabilities`: the vulnerabilities of an image, of a project, or of all images.

use api_types::Received;
use api_types::content::{Artifact, NativeReportSummary};
use api_types::findings::{SecuritySummary, VulnerabilityItem};
use clap::Args;
use protocol::record::governed::Severity;

use super::Session;
use super::connection::Connection;
use super::exit::Exit;
use super::failure::{Code, Failure};
use super::format::count;
use super::plain::line;
use super::read_ahead::PAGE;
use super::security::usage;
use super::transport::{API, artifact, image, segment};
use super::typed::Field;

const COLUMNS: [Field<VulnerabilityItem>; 7] = [
    ("SEVERITY", |item| item.severity.to_lowercase()),
    ("SCORE", |item| if item.cvss_v3_score > 0.0 { format!("{:.1}", item.cvss_v3_score) } else { String::new() }),
    ("ID", |item| item.cve_id.clone()),
    ("PACKAGE", |item| item.package.clone()),
    ("VERSION", |item| item.version.clone()),
    ("FIXED IN", |item| item.fixed_version.clone()),
    ("IMAGE", |item| {
        let tag = item.tags.first().map(|tag| format!(":{tag}")).unwrap_or_default();
        format!("{}{tag}@{}", item.repository_name, item.digest.get(..19).unwrap_or(&item.digest))
    }),
];

#[derive(Debug, Args)]
pub(super) struct Findings {
    /// PROJECT/REPOSITORY:TAG or PROJECT/REPOSITORY@DIGEST. Without it and --project: all images, for administrators
    /// and fleet viewers.
    image: Option<String>,
    /// Search the images of this project.
    #[arg(long, value_name = "PROJECT", conflicts_with = "image")]
    project: Option<String>,
    /// Only this vulnerability, such as CVE-2023-2650.
    #[arg(long, value_name = "ID", value_parser = term)]
    cve: Option<String>,
    /// Only this severity and worse: unknown, negligible, low, medium, high or critical.
    #[arg(long, value_name = "SEVERITY", value_parser = severity)]
    severity: Option<Severity>,
    /// Only findings that a newer version fixes.
    #[arg(long)]
    fixable: bool,
    /// Only packages whose name contains this text.
    #[arg(long, value_name = "NAME", value_parser = term)]
    package: Option<String>,
    /// Maximum number of findings, the worst first.
    #[arg(long, value_name = "NUMBER", default_value_t = 500, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    limit: u32,
}

fn severity(word: &str) -> Result<Severity, &'static str> {
    Severity::from_word(word).ok_or("not a severity")
}

/// Validates a value for use in `q`.
fn term(text: &str) -> Result<String, &'static str> {
    if text.is_empty() || text.contains([',', '%']) {
        Err("it must not be empty, or contain , or %")
    } else {
        Ok(text.into())
    }
}

impl Findings {
    /// The search of all images for a vulnerability, if `text` is its id.
    pub(super) fn of_id(text: &str) -> Option<Self> {
        let (kind, rest) = text.split_once('-')?;
        let (kind, is_plain) = (kind.to_uppercase(), rest.chars().all(|c| c.is_ascii_alphanumeric() || c == '-'));
        let is_id = matches!((&*kind, rest.split('-').count()), ("CVE", 2) | ("GHSA", 3)) && is_plain;
        let cve = Some(format!("{kind}-{rest}"));
        is_id.then_some(Self {
            image: None,
            project: None,
            cve,
            severity: None,
            fixable: false,
            package: None,
            limit: 500,
        })
    }

    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let node = session.connection()?;
        let (mut terms, mut project, mut has_gaps) = (Vec::new(), self.project.as_deref(), false);
        if let Some(name) = &self.image {
            let (repository, digest, scan) = scanned(&node, name)?;
            let percent = scan.complete_percent;
            if percent < 100 && scan.scan_status == "Success" {
                session.terminal.warn(&format!("only {percent}% of the images in this index are scanned"));
            }
            for reason in &scan.not_judged {
                session.terminal.warn(&format!("not fully judged: {}", line(reason)));
            }
            has_gaps = !scan.not_judged.is_empty();
            terms = vec![format!("repository_name={repository}"), format!("digest={digest}")];
            project = image(name)?.0.split('/').next();
        }
        let (search, summary) = match project.map(|name| format!("{API}/mesh/projects/{}/findings", segment(name))) {
            Some(search) => (search.clone(), format!("{search}/summary")),
            None => (format!("{API}/security/vul"), format!("{API}/security/summary")),
        };
        let summary: Received<SecuritySummary> = node.read(&format!("{summary}?q={}", segment(&terms.join(","))))?;
        terms.extend(self.terms());
        let (q, limit) = (segment(&terms.join(",")), self.limit as usize);
        let path = format!("{search}?q={q}&with_tag=true");
        let (mut items, _) = node.pages::<Received<VulnerabilityItem>>(&path, limit / PAGE + 1)?;
        if items.len() > limit {
            items.truncate(limit);
            session.terminal.warn(&format!("only the worst {limit} findings are shown: raise --limit"));
        }
        let (scanned, total, unlisted) = (summary.scanned_cnt, summary.total_artifact, summary.unlisted_cnt);
        if scanned < total {
            session
                .terminal
                .warn(&format!("{scanned} of {total} artifacts are scanned: nothing is known of the others"));
        }
        if unlisted > 0 {
            session.terminal.warn(&format!("{unlisted} more findings were not searched: only full reports list them"));
        }
        if summary.not_judged_cnt > 0 && !has_gaps {
            let images = count(summary.not_judged_cnt.unsigned_abs(), "image", "images");
            session.terminal.warn(&format!(
                "{images} could not be fully judged: `portolan artifact vulnerabilities IMAGE` says why"
            ));
            has_gaps = true;
        }
        let none = if has_gaps { "no findings in what could be judged\n" } else { "no findings\n" };
        if items.is_empty() {
            return session.print(none, &items);
        }
        let in_use = usage::ask(session, &node, project);
        usage::print_list(session, in_use, &COLUMNS, &items, |item| &item.digest)
    }

    fn terms(&self) -> impl Iterator<Item = String> {
        let from = |least| Severity::ALL.into_iter().filter(move |one| *one >= least).map(Severity::as_str);
        let terms = [
            self.cve.as_ref().map(|id| format!("cve_id=\\{id}")),
            self.package.as_ref().map(|name| format!("package=~{name}")),
            self.severity.map(|least| format!("severity={{{}}}", from(least).collect::<Vec<_>>().join(" "))),
            self.fixable.then(|| "status=fixed".to_owned()),
        ];
        terms.into_iter().flatten()
    }
}

/// The repository, digest and scan of an image. An empty list must not pass for clean.
fn scanned(node: &Connection, name: &str) -> Result<(String, String, NativeReportSummary), Failure> {
    let found: Received<Artifact> = node.read(&format!("{}?with_scan_overview=true", artifact(name)?))?;
    let overview = found.scan_overview.iter().flat_map(|all| all.values()).next();
    match overview {
        Some(scan) if scan.summary.is_some() => Ok((found.repository_name.clone(), found.digest.clone(), scan.clone())),
        Some(scan) => {
            let reasons: String = scan.not_judged.iter().map(|reason| format!("; {}", line(reason))).collect();
            let message = format!("{name} has no scan result: its scan is in the state {}{reasons}", scan.scan_status);
            Err(Failure::new(Code::Refused, message))
        }
        None => {
            Err(Failure::new(Code::Refused, format!("{name} has not been scanned"))
                .next(format!("portolan scan {name}")))
        }
    }
}
