//! `portolan recycle-bin`: deleted projects, and the deleted images that a site holds.

use api_types::Received;
use api_types::deleted::{
    ChangeOrigin, DeletedContent, DeletedItems, DeletedProject, DeletedTag, HoldTotals, ImageOnHold,
};
use api_types::node::GcReport;
use clap::Subcommand;
use protocol::ProjectName;

use super::Session;
use super::connection::LONG;
use super::exit::Exit;
use super::failure::Failure;
use super::format::{bytes, count, moment, table};
use super::maintenance::coming_text;

const PATH: &str = "/api/v2.0/mesh/node/deleted";

#[derive(Debug, Subcommand)]
pub(super) enum Deleted {
    /// List deleted projects, and the images and tags in this site's recycle bin.
    List {
        /// Only projects of this name.
        #[arg(long, value_name = "PROJECT")]
        project: Option<ProjectName>,
        /// Maximum number of entries in each list.
        #[arg(long, value_name = "NUMBER", default_value_t = 100, value_parser = clap::value_parser!(u16).range(1..=10_000))]
        limit: u16,
    },
    Restore(super::restore::Restore),
    /// Empty this site's recycle bin. Garbage collection then frees the space. Does not work with --site.
    Empty {
        /// Only projects of this name.
        #[arg(long, value_name = "PROJECT")]
        project: Option<ProjectName>,
    },
}

impl Deleted {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        match self {
            Self::Restore(restore) => return restore.run(session),
            Self::List { project, limit } => {
                let only = project.as_ref().map_or_else(String::new, |project| format!("&project={project}"));
                let list: Received<DeletedContent> =
                    session.connection()?.get(&format!("{PATH}?limit={limit}{only}"))?;
                session.terminal.answer(&list_text(&list), &list)?;
            }
            Self::Empty { project } => {
                let node = session.connection()?;
                let place = project.as_ref().map_or_else(|| "all projects".into(), |name| format!("project {name}"));
                session.sure(&format!(
                    "Permanently remove the deleted images of {place}? This site may have their last copy."
                ))?;
                let only = project.as_ref().map_or_else(String::new, |project| format!("?project={project}"));
                let report: GcReport = node.post(&format!("{PATH}/release{only}"), LONG)?;
                let text = format!(
                    "{} removed from the recycle bin\n{}",
                    manifests(report.released),
                    coming_text(&report.coming)
                );
                session.terminal.answer(&text, &report)?;
            }
        }
        Ok(Exit::Ok)
    }
}

fn manifests(number: u64) -> String {
    count(number, "deleted manifest", "deleted manifests")
}

/// Summarizes the delete holds for `status` and `gc`; empty if there are none.
pub(super) fn held_text(held: &HoldTotals) -> String {
    let mut text = String::new();
    if let Some(next) = held.next_end {
        let (least, size, next) = (if held.more { "at least " } else { "" }, bytes(held.bytes), moment(next));
        text += &format!(
            "{} ({least}{size}) in the recycle bin, the first until {next}: portolan recycle-bin list\n",
            manifests(held.manifests)
        );
    }
    if let Some(early) = held.ended_early {
        let (lost, at) = (manifests(early.manifests), moment(early.at));
        text += &format!("the disk was nearly full: {lost} removed from the recycle bin early, last at {at}\n");
    }
    text
}

/// The site that wrote a change, and the site that asked for it.
pub(super) fn site_text(site: &str, via: Option<&str>) -> String {
    via.map_or_else(|| site.to_owned(), |via| format!("{site} for {via}"))
}

fn origin(by: &ChangeOrigin) -> String {
    format!("{} by {} at {}", moment(by.at), by.actor, site_text(&by.site, by.via.as_deref()))
}

fn project_row(project: &DeletedProject) -> Vec<String> {
    let notes = [(project.unseen, "unseen pushes"), (project.name_taken, "name taken")];
    let notes: Vec<_> = notes.iter().filter(|(applies, _)| *applies).map(|(_, note)| *note).collect();
    let deleted: Vec<_> = project.deleted.iter().map(origin).collect();
    vec![project.name.to_string(), project.id.clone(), deleted.join("; "), notes.join(", ")]
}

fn image_row(image: &ImageOnHold) -> Vec<String> {
    let deleted = match (&image.deleted, &image.deleted_project) {
        (Some(by), _) => origin(by),
        (None, Some(id)) => format!("with project {id}"),
        (None, None) => "its push is void, or its history was removed".into(),
    };
    let name = format!("{}@{}", image.repository, image.digest);
    let parts = DeletedItems { tags: Vec::new(), ..image.took.clone() };
    let (tags, parts) = (image.tags.join(","), super::restore::items_text(&parts).join(", "));
    vec![name, tags, parts, bytes(image.size), bytes(image.stored), deleted, moment(image.until)]
}

fn tag_row(tag: &DeletedTag) -> Vec<String> {
    vec![format!("{}:{}", tag.repository, tag.tag), tag.digest.to_string(), origin(&tag.deleted), moment(tag.until)]
}

fn list_text(list: &DeletedContent) -> String {
    let pushes = list.projects.iter().flat_map(|project| {
        project.pushes.iter().map(|push| vec![push.image.clone(), project.id.clone(), origin(&push.pushed)])
    });
    let repositories = list.repositories.iter().map(|it| vec![it.repository.to_string(), origin(&it.deleted)]);
    let tables: [(&[&str], Vec<Vec<String>>); 5] = [
        (&["PROJECT", "ID", "DELETED", "NOTE"], list.projects.iter().map(project_row).collect()),
        (&["POSSIBLY UNSEEN PUSH", "PROJECT ID", "PUSHED"], pushes.collect()),
        (&["REPOSITORY", "DELETED"], repositories.collect()),
        (
            &["IMAGE", "TAGS", "DELETED WITH", "SIZE", "STORED HERE", "DELETED", "KEPT UNTIL"],
            list.images.iter().map(image_row).collect(),
        ),
        (&["TAG", "DIGEST", "DELETED", "KEPT UNTIL"], list.tags.iter().map(tag_row).collect()),
    ];
    let mut parts: Vec<_> =
        tables.iter().filter(|(_, rows)| !rows.is_empty()).map(|(head, rows)| table(head, rows)).collect();
    if parts.is_empty() {
        return "the recycle bin is empty\n".into();
    }
    if list.more {
        parts.push("there is more: use --project or a higher --limit\n".into());
    }
    parts.join("\n")
}
