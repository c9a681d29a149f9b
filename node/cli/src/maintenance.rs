//! `portolan gc`, `scrub`, `snapshot` and `rebuild-index`.

use std::fmt::Display;

use base::config::Period;
use clap::Args;
use protocol::{ProjectName, Timestamp};
use serde::Deserialize;
use serde_json::json;
use storage::scrub::ScrubReport;
use storage::store::{Coming, GcReport};

use super::Session;
use super::connection::{Connection, LONG, SHORT};
use super::deleted::held_text;
use super::exit::Exit;
use super::failure::{Code, Failure};
use super::format::{bytes, commands_at, count, moment};

/// Collect garbage now.
#[derive(Debug, Args)]
pub(super) struct Gc {
    /// Show what would be removed, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Free the space of content that was deleted at this site at once. It can't be restored here afterwards. With --site, the recycle bin stays.
    #[arg(long, conflicts_with = "dry_run")]
    now: bool,
    /// First delete the manifests that no tag or index refers to, except those that retention would keep by a rule or a guard.
    #[arg(long)]
    untagged: bool,
    /// Only manifests that were pushed and last tagged at least this long ago: `30d`.
    #[arg(long, value_name = "DURATION", requires = "untagged")]
    older_than: Option<Period>,
    /// Only manifests in this project.
    #[arg(long, value_name = "PROJECT", requires = "untagged")]
    project: Option<ProjectName>,
}

impl Gc {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let connection = session.connection()?;
        if self.untagged && !self.dry_run {
            session.terminal.confirm(&self.question(), session.global.yes)?;
        }
        session.terminal.progress("collecting garbage");
        let report = self.collect(&connection)?;
        let why = "they were used recently, and a push may still need them";
        let coming = if self.now { coming_lines(&report.coming, why) } else { coming_text(&report.coming) };
        let mut text = gc_text(&report, self.dry_run) + &spared_text(&report) + &coming + &held_text(&report.held);
        if report.held.manifests > 0 && session.global.site.is_some() {
            text += "a recycle bin can't be emptied over the mesh; it gives way by itself when the disk runs short\n";
        }
        session.terminal.answer(&commands_at(&text, session.global.site.as_deref()), &report)?;
        Ok(Exit::Ok)
    }

    fn question(&self) -> String {
        untagged_question(self.project.as_ref(), self.older_than)
    }

    fn collect(&self, connection: &Connection) -> Result<GcReport, Failure> {
        let mut path = format!("/api/v2.0/mesh/node/gc?dry_run={}", self.dry_run);
        for (name, is_on) in [("now", self.now), ("untagged", self.untagged)] {
            if is_on {
                path += &format!("&{name}=true");
            }
        }
        path += &self.older_than.map_or_else(String::new, |age| format!("&older_than={age}"));
        path += &self.project.as_ref().map_or_else(String::new, |project| format!("&project={project}"));
        connection.post(&path, LONG)
    }
}

/// The question before untagged manifests are deleted.
pub(super) fn untagged_question(project: Option<impl Display>, age: Option<impl Display>) -> String {
    let place = project.map_or_else(|| "all projects".into(), |project| format!("project {project}"));
    let age = age.map_or_else(String::new, |age| format!(" for {age}"));
    format!("Delete the manifests in {place} that no tag and no index has named{age}, at all sites?")
}

fn blobs(number: u64) -> String {
    count(number, "blob", "blobs")
}

/// Summarizes a run in one line.
pub(super) fn gc_text(report: &GcReport, dry_run: bool) -> String {
    let verb = |done, planned| if dry_run { planned } else { done };
    let untagged = count(report.untagged, "untagged manifest", "untagged manifests");
    let (released, freed) = (count(report.released, "image", "images"), blobs(report.freed));
    let text = sentences([
        (report.untagged, format!("{} {untagged}.", verb("Deleted", "Would delete"))),
        (report.released, format!("{} {released} from the recycle bin.", verb("Removed", "Would remove"))),
        (
            report.freed,
            format!("{} {freed} ({}) to the trash.", verb("Moved", "Would move"), bytes(report.freed_bytes)),
        ),
        (report.trash_removed, format!("{} {}.", verb("Freed", "Would free"), bytes(report.trash_bytes))),
    ]);
    format!("{}\n", text.as_deref().unwrap_or(verb("Nothing was freed.", "Nothing would be freed.")))
}

/// Says why untagged manifests stay; empty if none does.
fn spared_text(report: &GcReport) -> String {
    let kept = "untagged manifests that a retention rule, a recent pull, a rollback or another guard keeps";
    let undecided =
        "untagged manifests that wait, because a site that may use them does not answer or the rules are unclear";
    let lines = [(kept, report.untagged_kept), (undecided, report.untagged_undecided)];
    let mut text = String::new();
    for (words, number) in lines.into_iter().filter(|(_, number)| *number > 0) {
        text += &format!("{words}: {number}\n");
    }
    if report.untagged_undecided > 0 {
        text += "to go on without a site: portolan project edit PROJECT --set retention_without_sites=SITE\n";
    }
    text
}

/// Joins the sentences whose number is not zero.
fn sentences(all: impl IntoIterator<Item = (u64, String)>) -> Option<String> {
    all.into_iter().filter(|(number, _)| *number > 0).map(|(_, text)| text).reduce(|all, next| format!("{all} {next}"))
}

/// Formats the space that will be freed later, one line per kind; empty if there is none.
pub(super) fn coming_text(coming: &Coming) -> String {
    coming_lines(coming, "to free the space of deleted content at once: portolan gc --now")
}

fn coming_lines(coming: &Coming, last_line: &str) -> String {
    let Coming { waiting, trash } = coming;
    let mut text = String::new();
    if let Some(until) = waiting.until {
        let least = if waiting.more { "at least " } else { "" };
        let (size, until) = (bytes(waiting.bytes), moment(until));
        text += &format!("{least}{size} can be freed after {until}\n");
    }
    if let Some(until) = trash.until {
        let (size, until) = (bytes(trash.bytes), moment(until));
        text += &format!("{size} in the trash will be freed after {until}\n");
    }
    if !text.is_empty() {
        text += &format!("{last_line}\n");
    }
    text
}

/// `portolan scrub`.
pub(super) fn scrub(session: &mut Session<'_>) -> Result<Exit, Failure> {
    let connection = session.connection()?;
    session.terminal.progress("reading every blob; Ctrl-C does not stop the scrub, `portolan job stop` does");
    let report: ScrubReport = connection.post("/api/v2.0/mesh/node/scrub", LONG)?;
    session.terminal.answer(&scrub_text(&report), &report)?;
    Ok(scrub_exit(&report))
}

/// The findings of a scrub, in one line.
pub(super) fn scrub_text(report: &ScrubReport) -> String {
    let ScrubReport { quarantined, missing, still_damaged, orphans, .. } = *report;
    let damage = sentences([
        (quarantined, format!("{quarantined} damaged, now in quarantine.")),
        (missing, format!("{missing} missing.")),
        (still_damaged, format!("{still_damaged} found damaged earlier and not yet replaced.")),
    ]);
    let text = sentences([
        (u64::from(!report.complete), "Stopped before the end.".to_owned()),
        (1, format!("Checked {} ({}).", blobs(report.blobs), bytes(report.bytes))),
        (1, damage.unwrap_or_else(|| "No damage found.".to_owned())),
        (orphans, format!("Moved {} to the trash.", count(orphans, "unknown file", "unknown files"))),
    ]);
    format!("{}\n", text.unwrap_or_default())
}

fn scrub_exit(report: &ScrubReport) -> Exit {
    if report.out_of_service() > 0 { Exit::VerificationFailed } else { Exit::Ok }
}

/// `portolan snapshot`.
pub(super) fn snapshot(session: &mut Session<'_>) -> Result<Exit, Failure> {
    #[derive(Deserialize)]
    struct Made {
        snapshot: Timestamp,
    }
    let made: Made = session.connection()?.post("/api/v2.0/mesh/node/snapshot", LONG)?;
    let text = format!("snapshot of {}\n", moment(made.snapshot));
    session.terminal.answer(&text, &json!({ "snapshot": made.snapshot }))?;
    Ok(Exit::Ok)
}

/// `portolan rebuild-index`.
pub(super) fn rebuild_index(session: &mut Session<'_>) -> Result<Exit, Failure> {
    session.local_only()?;
    let config = session.configuration_of(crate::STORE_KEYS)?.config;
    let data = config.storage.data.clone();
    let node = Connection::local(&data)?;
    if node.ask(http::Method::GET, "/livez", bytes::Bytes::new(), SHORT).is_ok() {
        let cause = format!("a node is running on {}", data.display());
        return Err(Failure::new(Code::Conflict, cause).next("stop the node, then the same command"));
    }
    let question = format!("Rebuild the metadata in {} from its newest intact snapshot and the blobs?", data.display());
    session.terminal.confirm(&question, session.global.yes)?;
    session.terminal.progress("reading every blob");
    let found = (session.host.rebuild_index)(config)
        .map_err(|cause| Failure::new(Code::Rebuild, cause).next("portolan doctor"))?;
    session.terminal.answer(&format!("{found}\n"), &json!({ "rebuilt": found }))?;
    Ok(Exit::Ok)
}

#[cfg(test)]
mod tests {
    use super::super::connection::tests::canned;
    use super::*;
    use storage::meta::Waiting;
    use storage::store::InTrash;

    #[test]
    fn a_dry_run_says_would() {
        let report = GcReport { examined: 3, freed: 1, freed_bytes: 2048, ..GcReport::default() };
        assert!(gc_text(&report, true).contains("Would move 1 blob (2.0 KiB)"));
        assert!(gc_text(&report, false).contains("Moved 1 blob (2.0 KiB) to the trash"));
        assert_eq!(gc_text(&GcReport::default(), false), "Nothing was freed.\n");
    }

    #[test]
    fn what_comes_back_later_is_told_with_its_time() {
        assert_eq!(coming_text(&Coming::default()), "");
        let waiting = Waiting { blobs: 3, bytes: 19 << 20, until: Some(Timestamp(3_600_000)), more: false };
        let text = coming_text(&Coming { waiting, ..Coming::default() });
        assert!(text.starts_with("19.0 MiB can be freed after 1970-01-01T01:00:00Z\n"), "{text}");
        let trash = InTrash { blobs: 1, bytes: 2048, until: Some(Timestamp(0)) };
        let text = coming_text(&Coming { waiting: Waiting { more: true, ..waiting }, trash });
        assert!(
            text.starts_with("at least 19") && text.contains("\n2.0 KiB in the trash will be freed after "),
            "{text}"
        );
    }

    #[test]
    fn the_node_is_told_how_to_go_about_it() {
        let report = serde_json::to_string(&GcReport::default()).unwrap();
        let (connection, client) = canned(&[(200, &report), (200, &report)]);
        let usual = Gc { dry_run: false, now: false, untagged: false, older_than: None, project: None };
        usual.collect(&connection).unwrap();
        let (older_than, project) = (Some("30d".parse().unwrap()), Some("shop".parse().unwrap()));
        Gc { now: true, untagged: true, older_than, project, ..usual }.collect(&connection).unwrap();
        let asked = client.asked.lock().clone();
        let all = "dry_run=false&now=true&untagged=true&older_than=30d&project=shop";
        let expected = ["dry_run=false", all].map(|query| format!("POST /api/v2.0/mesh/node/gc?{query}"));
        assert_eq!(asked, expected);
    }

    #[test]
    fn a_stopped_scrub_says_so() {
        for complete in [true, false] {
            let text = scrub_text(&ScrubReport { complete, ..ScrubReport::default() });
            assert_eq!(text.starts_with("Stopped"), !complete, "{text}");
        }
    }

    #[test]
    fn damage_ends_a_scrub_with_its_own_code() {
        assert_eq!(scrub_exit(&ScrubReport { blobs: 3, orphans: 1, ..ScrubReport::default() }), Exit::Ok);
        assert_eq!(scrub_exit(&ScrubReport { quarantined: 1, ..ScrubReport::default() }), Exit::VerificationFailed);
        assert_eq!(scrub_exit(&ScrubReport { still_damaged: 1, ..ScrubReport::default() }), Exit::VerificationFailed);
        assert_eq!(scrub_exit(&ScrubReport { missing: 1, ..ScrubReport::default() }), Exit::VerificationFailed);
    }
}
