//! `portolan audit list`, `verify` and `export`: reading the audit log and checking its integrity.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use api_types::Received;
use api_types::audit::{AuditLines, FieldChange, FleetAuditEntry, LackingSite};
use api_types::node::AuditVerification;
use api_types::sites::SiteOverview;
use api_types::system::AuditLogExt;
use clap::{Args, Subcommand};
use protocol::{ProjectName, Timestamp};
use serde_json::{Value, json};
use storage::audit::verify::verify_now;
use storage::audit::{AuditError, EventType, export};

use super::Session;
use super::concurrent::{self, CONCURRENCY};
use super::connection::{Connection, LONG, SHORT};
use super::exit::Exit;
use super::failure::{Code, Failure};
use super::format::{count, table};
use super::terminal::Format;
use super::transport::segment;

/// The maximum number of entries in one response.
const PAGE: usize = 100;
/// The largest page of `/mesh/audit`.
const FLEET_PAGE: usize = 1000;

type Entry = Received<FleetAuditEntry>;

/// An [`api_types::audit::FleetAuditPage`] whose entries keep all their fields.
#[derive(serde::Deserialize)]
struct Page {
    entries: Vec<Entry>,
    next: Option<String>,
    lacking: Option<Vec<LackingSite>>,
}

#[derive(Debug, Subcommand)]
pub(super) enum Audit {
    /// List audit entries, newest first.
    ///
    /// An authority also lists the changes at all other sites, and names the sites that it lacks. Pulls, log-ins and
    /// refusals stay at their site: --site reads the logs there.
    ///
    /// Repeats of a pull are one entry, which is written up to a minute later and has the time of the last of them.
    List(List),
    /// Check the audit log against its hash chain. Also works while the node is stopped. Exits with 8 if the log was
    /// changed.
    Verify,
    /// Print a site's audit log as it is stored, one JSON object per line.
    Export {
        /// Print the changes at all sites instead, newest first and with the fields of `audit list`. Exits with 7 if a site is lacking.
        #[arg(long)]
        all_sites: bool,
        /// Earliest time, in UTC: `2026-01-31` or `2026-01-31T12:00:00Z`.
        #[arg(long, value_name = "TIME")]
        since: Option<String>,
        /// Latest time, in UTC.
        #[arg(long, value_name = "TIME")]
        until: Option<String>,
    },
}

#[derive(Debug, Default, Args)]
pub(super) struct List {
    /// Only entries of this account. (--user sets the account that you log in with.)
    #[arg(long, value_name = "NAME")]
    by: Option<String>,
    /// Only this operation: `create`, `update`, `delete`, `pull`, `login`, …
    #[arg(long, value_name = "WORD")]
    operation: Option<String>,
    /// Only resources whose name contains this text. An image has the names REPOSITORY:TAG and REPOSITORY@DIGEST.
    #[arg(long, value_name = "TEXT")]
    resource: Option<String>,
    /// Only this event type, such as `create_artifact`.
    #[arg(long = "type", value_name = "TYPE", conflicts_with = "operation")]
    of_type: Option<String>,
    /// Earliest time, in UTC: `2026-01-31` or `2026-01-31T12:00:00Z`.
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Latest time, in UTC.
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
    /// Only entries of this project. It may have been deleted.
    #[arg(long, value_name = "PROJECT")]
    project: Option<String>,
    /// Only entries of this site, or of a selector. It may be offline or removed.
    #[arg(long, value_name = "SITES")]
    at: Option<String>,
    /// Only changes: no pulls, log-ins or refusals.
    #[arg(long, conflicts_with = "refused")]
    changes: bool,
    /// Only refused requests.
    #[arg(long)]
    refused: bool,
    /// Maximum number of entries.
    #[arg(long, value_name = "NUMBER", default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    limit: u32,
}

fn usage(cause: String) -> Failure {
    Failure::new(Code::Usage, cause)
}

/// Parses a user-supplied time into milliseconds since 1970.
fn moment(text: &str) -> Result<Timestamp, Failure> {
    api_types::utc::parse_day_or_time(text)
        .ok_or_else(|| usage(format!("{text:?} is not a valid time")).next("2026-01-31 or 2026-01-31T12:00:00Z"))
}

fn times(since: Option<&str>, until: Option<&str>) -> Result<(Option<Timestamp>, Option<Timestamp>), Failure> {
    Ok((since.map(moment).transpose()?, until.map(moment).transpose()?))
}

/// Formats a time for the node: UTC, in whole seconds.
fn written(at: Timestamp) -> String {
    api_types::utc::format(at).trim_end_matches('Z').to_owned()
}

/// Appends a query value. Special characters are escaped twice, because the value is decoded twice.
fn value(out: &mut String, text: &str) -> Result<(), Failure> {
    if text.contains(',') {
        return Err(usage(format!("{text:?}: a filter can't contain a comma")));
    }
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._".contains(&byte) {
            out.push(char::from(byte));
        } else {
            out.push_str(&format!("%25{byte:02X}"));
        }
    }
    Ok(())
}

impl List {
    /// Returns the request path, without pagination.
    fn path(&self) -> Result<String, Failure> {
        let mut q = Vec::new();
        let mut ask = |key: &str, sign: &str, text: &str| {
            let mut term = format!("{key}%3D{sign}");
            value(&mut term, text)?;
            q.push(term);
            Ok::<_, Failure>(())
        };
        if let Some(name) = &self.by {
            ask("username", "", name)?;
        }
        if let Some(word) = &self.operation {
            ask("operation", "", word)?;
        }
        if let Some(part) = &self.resource {
            ask("resource", "~", part)?;
        }
        if let Some(name) = &self.of_type {
            let of = EventType::parse(name).ok_or_else(|| usage(format!("there is no event type {name:?}")))?;
            ask("operation", "", of.operation.name())?;
            ask("resource_type", "", of.kind.name())?;
        }
        if self.refused {
            ask("operation_result", "", "false")?;
        }
        let (since, until) = times(self.since.as_deref(), self.until.as_deref())?;
        if since.is_some() || until.is_some() {
            let bound = |at: Option<Timestamp>| at.map(written).unwrap_or_default().replace(':', "%3A");
            q.push(format!("op_time%3D%5B{}~{}%5D", bound(since), bound(until)));
        }
        let base = match &self.project {
            None => "/api/v2.0/auditlog-exts".to_owned(),
            Some(name) => {
                let name: ProjectName = name.parse().map_err(|error| usage(format!("{name:?}: {error}")))?;
                format!("/api/v2.0/projects/{name}/auditlog-exts")
            }
        };
        Ok(format!("{base}?q={}", q.join("%2C")))
    }

    /// Passes on pages of up to `most` entries in all, and returns the lacking sites.
    fn pages(
        &self,
        node: &Connection,
        sites: Option<&str>,
        mut most: usize,
        mut take: impl FnMut(Vec<Entry>) -> Result<(), Failure>,
    ) -> Result<Vec<LackingSite>, Failure> {
        let (path, [project, sites]) =
            (self.path()?, [self.project.as_deref(), sites].map(|it| segment(it.unwrap_or_default())));
        let q = path.split_once('?').unwrap_or_default().1;
        let path = format!("/api/v2.0/mesh/audit?{q}&project={project}&sites={sites}&changes={}", self.changes);
        let (mut cursor, mut lacking) = (Some(String::new()), Vec::new());
        while let Some(from) = cursor.filter(|_| most > 0) {
            let page: Page = node.get(&format!("{path}&limit={}&cursor={}", most.min(FLEET_PAGE), segment(&from)))?;
            (most, cursor) = (most.saturating_sub(page.entries.len()), page.next.filter(|next| *next != from));
            lacking.extend(page.lacking.unwrap_or_default());
            take(page.entries)?;
        }
        Ok(lacking)
    }

    /// Reads the node's list, or the own log of the named site.
    fn read(&self, node: &Connection, site: Option<&str>) -> Result<(Vec<Entry>, Vec<LackingSite>), Failure> {
        let node = node.clone().at(site);
        let mut entries = Vec::new();
        let outcome = self.pages(&node, self.at.as_deref().or(site), self.limit as usize, |page| {
            entries.extend(page);
            Ok(())
        });
        let lacking = match outcome {
            // A site with only some projects may not forward the route.
            Err(failure) if failure.code == Code::Denied && site.is_some() && self.at.is_none() && !self.changes => {
                entries = self.ask(&node.clone().reporting_reads())?;
                Vec::new()
            }
            outcome => outcome?,
        };
        // A site speaks only for itself.
        if let Some(site) = site.filter(|_| self.at.is_none()) {
            entries.iter_mut().for_each(|entry| entry.typed.site = site.into());
        }
        Ok((entries, lacking))
    }

    fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let selector = session.global.site.as_deref().filter(|text| site::SiteFilter::is_selector(text));
        let (mut entries, mut lacking) = (Vec::new(), Vec::new());
        if let Some(selector) = selector {
            self.path()?;
            let node = session.connection()?.at(None);
            let read = |site: &SiteOverview| site.may_answer().then(|| self.read(&node, Some(&site.site)));
            for sites in crate::each_site::selected(&node, selector)?.chunks(CONCURRENCY) {
                for (site, outcome) in sites.iter().zip(concurrent::map(sites, CONCURRENCY, read)) {
                    let site = site.site.clone();
                    match outcome {
                        Some(Ok((more, _))) => entries.extend(more),
                        Some(Err(failure)) => lacking.push(LackingSite { site, reason: failure.cause }),
                        None => lacking.push(LackingSite { site, reason: "it is offline".into() }),
                    }
                }
                entries.sort_by_key(|it: &Entry| std::cmp::Reverse(it.entry.op_time));
                entries.truncate(self.limit as usize);
            }
        } else {
            (entries, lacking) = self.read(&session.connection()?, session.global.site.as_deref())?;
        }
        session.terminal.answer(&rows(&entries), &entries)?;
        let exit = warn_of(session, &lacking);
        Ok(if selector.is_some() { exit } else { Exit::Ok })
    }

    /// Reads one site's log by Harbor's route.
    fn ask(&self, connection: &Connection) -> Result<Vec<Entry>, Failure> {
        let (path, most) = (self.path()?, self.limit as usize);
        let mut all: Vec<Entry> = Vec::new();
        for page in 1.. {
            let size = PAGE.min(most);
            let mut found: Vec<Entry> = connection.get(&format!("{path}&page={page}&page_size={size}"))?;
            let last = found.len() < size;
            // New entries shift the others to later pages.
            let seen = all.last().map_or(i64::MAX, |act| act.entry.id);
            found.retain(|act| act.entry.id < seen);
            all.append(&mut found);
            if last || all.len() >= most {
                break;
            }
        }
        all.truncate(most);
        Ok(all)
    }
}

fn warn_of(session: &mut Session<'_>, lacking: &[LackingSite]) -> Exit {
    let mut by_reason = BTreeMap::<&str, Vec<&str>>::new();
    lacking.iter().for_each(|it| by_reason.entry(&it.reason).or_default().push(&it.site));
    for (reason, sites) in by_reason {
        session
            .terminal
            .warn(&crate::plain::line(&format!("entries of {} may be missing: {reason}", sites.join(", "))));
    }
    if lacking.is_empty() { Exit::Ok } else { Exit::Degraded }
}

/// An old and a new value. Long ones are cut to the part in which they begin to differ.
fn difference(values: [&Value; 2]) -> String {
    let [old, new] = values.map(|value| match value {
        Value::Null => "none".into(),
        Value::String(text) => text.clone(),
        Value::Array(items) if items.len() == 1 && items[0].is_string() => items[0].as_str().unwrap_or_default().into(),
        Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => value.to_string(),
    });
    let common = old.chars().zip(new.chars()).take_while(|(old, new)| old == new).count();
    let is_long = old.chars().count().max(new.chars().count()) > 40;
    let skipped = if is_long && common > 20 { common - 12 } else { 0 };
    let short = |text: String| {
        let most = if text.starts_with("sha256:") { 19 } else { 40 };
        let rest: String = text.chars().skip(skipped).collect();
        let [start, end] = [skipped > 0, rest.chars().count() > most].map(|is_cut| if is_cut { "…" } else { "" });
        format!("{start}{rest:.most$}{end}")
    };
    [old, new].map(short).join(" -> ")
}

/// The first changed values, shortened. The fields of a new or deleted item are left to the JSON output, apart from a role.
fn changed(act: &FleetAuditEntry) -> String {
    let is_shown = |it: &&FieldChange| {
        act.entry.operation == "update" || it.field == "roles" || !(it.old.is_null() || it.new.is_null())
    };
    let mut all = Vec::from_iter(
        act.changes.iter().filter(is_shown).map(|it| format!("{}: {}", it.field, difference([&it.old, &it.new]))),
    );
    if all.len() > 4 {
        let more = all.drain(3..).count();
        all.push(format!("and {more} more"));
    }
    all.join(", ")
}

/// The resource, with the other names of its image, and with its project unless the name shows that.
fn name(act: &AuditLogExt) -> String {
    const MAX_TAGS: usize = 5;
    let is_other = |name: &&String| act.resource.split_once([':', '@']).is_none_or(|(_, named)| named != *name);
    let mut others = Vec::from_iter(act.tags.iter().filter(is_other).cloned());
    if others.len() > MAX_TAGS {
        let more = others.drain(MAX_TAGS - 1..).count();
        others.push(format!("{more} more"));
    }
    let digest = act.digest.as_ref().filter(is_other);
    others.extend(digest.and_then(|digest| digest.get(.."sha256:".len() + 12)).map(str::to_owned));
    let is_shown = |project: &&String| {
        act.resource.starts_with(&format!("{project}/")) || act.resource_type == "project" && act.resource == **project
    };
    let project = act.project.as_ref().filter(|project| !is_shown(project));
    let others = if others.is_empty() { String::new() } else { format!(" ({})", others.join(", ")) };
    format!("{}{others}{}", act.resource, project.map(|project| format!(" in {project}")).unwrap_or_default())
}

fn rows(acts: &[Entry]) -> String {
    let row = |full: &Entry| {
        let (act, site) = (&full.entry, format!("{}{}", full.site, if full.suspect { " (stolen)" } else { "" }));
        let ended = if act.operation_result { "success" } else { "refused" };
        let times = act.count.filter(|count| *count > 1).map(|count| format!(", {count} times")).unwrap_or_default();
        let what = format!("{} {}{times}", act.operation, act.resource_type);
        let change = act.reason.clone().unwrap_or_else(|| changed(full));
        vec![act.op_time.to_string(), act.username.clone(), what, name(act), ended.to_owned(), site, change]
    };
    table(&["TIME", "USER", "EVENT", "NAME", "RESULT", "SITE", "CHANGE"], &acts.iter().map(row).collect::<Vec<_>>())
}

impl Audit {
    /// Whether it makes one table of a selector's sites. Other formats keep a result for each site.
    pub(super) fn merges_sites(&self, format: Format) -> bool {
        matches!(self, Self::List(list) if list.at.is_none()) && format == Format::Table
    }

    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        match self {
            Self::List(list) => list.run(session),
            Self::Verify => verify(session),
            Self::Export { since, until, all_sites: true } => {
                let list = List { since: since.clone(), until: until.clone(), changes: true, ..List::default() };
                let lacking = list.pages(&session.connection()?, None, usize::MAX, |page| {
                    page.iter().try_for_each(|entry| session.terminal.exact(&format!("{}\n", entry.json)))
                })?;
                Ok(warn_of(session, &lacking))
            }
            Self::Export { since, until, .. } if session.global.site.is_some() || session.global.server.is_some() => {
                let (node, (since, until)) = (session.connection()?, times(since.as_deref(), until.as_deref())?);
                let range = String::from_iter(
                    [("since", since), ("until", until)]
                        .iter()
                        .filter_map(|(name, at)| Some(format!("&{name}={}", at.as_ref()?.0))),
                );
                let mut next = Some(0);
                while let Some(after) = next {
                    let part: AuditLines =
                        node.get(&format!("/api/v2.0/mesh/node/audit/lines?after={after}{range}"))?;
                    part.lines.iter().try_for_each(|line| session.terminal.exact(line))?;
                    next = part.next.filter(|next| *next > after);
                }
                Ok(Exit::Ok)
            }
            Self::Export { since, until, .. } => {
                let times = times(since.as_deref(), until.as_deref())?;
                let (fs, dir) = (Arc::clone(&session.host.file_system), directory(session)?);
                let terminal = &mut session.terminal;
                export(&*fs, &dir, times, |line| terminal.exact(line).map_err(Stop::Output)).map_err(Failure::from)?;
                Ok(Exit::Ok)
            }
        }
    }
}

/// The reason an export ended early.
enum Stop {
    Audit(AuditError),
    Output(Failure),
}

impl From<AuditError> for Stop {
    fn from(error: AuditError) -> Self {
        Self::Audit(error)
    }
}

impl From<Stop> for Failure {
    fn from(stop: Stop) -> Self {
        match stop {
            Stop::Audit(error) => unreadable(&error),
            Stop::Output(failure) => failure,
        }
    }
}

fn unreadable(error: &AuditError) -> Failure {
    Failure::new(Code::Unreadable, error.to_string()).next("the same command as the user the node runs as")
}

fn directory(session: &Session<'_>) -> Result<PathBuf, Failure> {
    Ok(session.data_directory()?.join("audit"))
}

fn verify(session: &mut Session<'_>) -> Result<Exit, Failure> {
    let connection = session.connection()?;
    let runs = session.names_node() || connection.ask(http::Method::GET, "/livez", bytes::Bytes::new(), SHORT).is_ok();
    let found: Received<AuditVerification> = if runs {
        session.terminal.progress("reading the whole log");
        connection.post("/api/v2.0/mesh/node/audit/verify", LONG)?
    } else {
        session.terminal.warn("the node is not running, so entries removed from the end of the log can't be detected");
        let found = verify_now(&session.host.file_system, &directory(session)?, None);
        let typed = AuditVerification::from(found.map_err(|error| unreadable(&error))?);
        Received { json: json!(typed), typed }
    };
    session.terminal.answer(&verified(&found), &found)?;
    Ok(if found.broken.is_some() { Exit::VerificationFailed } else { Exit::Ok })
}

/// Formats the result of a verification in one or two lines.
fn verified(found: &AuditVerification) -> String {
    let AuditVerification { files, entries, purged, head, .. } = found;
    let (entries, files) = (count(*entries, "entry", "entries"), count(*files, "file", "files"));
    let all = format!("{entries} in {files}, {purged} purged; it ends with entry {}", head.seq);
    match &found.broken {
        None => format!("the log is intact: {all}\n"),
        Some(broken) => format!(
            "the log was changed: {} line {}, where entry {} should be: {}\nbefore that: {all}\n",
            broken.file, broken.line, broken.seq, broken.why
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::super::connection::tests::canned;
    use super::*;

    fn acts(ids: impl Iterator<Item = i64>) -> String {
        let act = |id| {
            json!({ "id": id, "username": "eve", "resource": "p/a:1", "resource_type": "artifact", "operation": "pull",
                    "operation_description": "", "operation_result": id % 2 == 0, "op_time": "2026-01-01T00:00:00.000Z" })
        };
        serde_json::to_string(&ids.map(act).collect::<Vec<_>>()).unwrap()
    }

    #[test]
    fn pages_are_asked_for_until_there_are_enough_and_none_is_shown_twice() {
        // An entry was added in between, so the second page starts with the last entry of the first.
        let (connection, client) = canned(&[(200, &acts((101..=200).rev())), (200, &acts((2..=101).rev()))]);
        let found = List { limit: 150, ..List::default() }.ask(&connection).unwrap();
        assert_eq!((found.len(), found[149].entry.id), (150, 51));
        let asked = client.asked.lock().clone();
        assert_eq!(asked[1], "GET /api/v2.0/auditlog-exts?q=&page=2&page_size=100");
        assert!(rows(&found[..2]).contains("pull artifact  p/a:1  success"), "{}", rows(&found[..2]));
    }

    #[test]
    fn what_is_asked_for_reaches_the_node_as_it_was_typed() {
        let list = List {
            by: Some("robot$p+ci".into()),
            of_type: Some("create_artifact".into()),
            since: Some("2026-01-31".into()),
            project: Some("p".into()),
            ..List::default()
        };
        let path = list.path().unwrap();
        assert_eq!(
            path,
            "/api/v2.0/projects/p/auditlog-exts?q=username%3Drobot%2524p%252Bci%2Coperation%3Dcreate\
             %2Cresource_type%3Dartifact%2Cop_time%3D%5B2026-01-31T00%3A00%3A00~%5D"
        );
        for bad in [
            List { by: Some("a,b".into()), ..List::default() },
            List { of_type: Some("fly_artifact".into()), ..List::default() },
            List { until: Some("yesterday".into()), ..List::default() },
            List { project: Some("A/b".into()), ..List::default() },
        ] {
            assert_eq!(bad.path().unwrap_err().code, Code::Usage, "{bad:?}");
        }
    }

    #[test]
    fn a_log_that_was_changed_is_told_with_the_place() {
        let broken = json!({ "file": "1.jsonl", "line": 3, "seq": 3, "why": "the line was changed" });
        let mut found = AuditVerification::default();
        assert!(verified(&found).starts_with("the log is intact: 0 entries"));
        found.broken = serde_json::from_value(broken).unwrap();
        assert!(verified(&found).contains("1.jsonl line 3, where entry 3 should be: the line was changed"));
    }

    #[test]
    fn shortened_values_show_their_difference() {
        let long = |end: &str| json!(format!("{} cache={end}", "é".repeat(50)));
        for (old, new, shown) in [
            (json!(null), json!(true), "none -> true"),
            (long("1GiB"), long("2GiB"), "…ééééé cache=1GiB -> …ééééé cache=2GiB"),
            (json!(format!("sha256:{}", "a".repeat(64))), json!(null), "sha256:aaaaaaaaaaaa… -> none"),
        ] {
            assert_eq!(difference([&old, &new]), shown);
        }
    }
}
