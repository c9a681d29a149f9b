//! `portolan tag history` and `conflicts`: reading a tag's records, and resolving them.

use api_types::Received;
use api_types::history::{ChosenManifest, ChosenRecord, HistoryEntry, OpenConflict, VersionReq};
use clap::Subcommand;
use model::TypedImage;
use protocol::{Digest, RepositoryName, Tag};
use serde_json::json;

use super::Session;
use super::connection::{Connection, SHORT};
use super::content::{add_tag, delete_tag, list_tags};
use super::exit::Exit;
use super::failure::{Code, Failure};
use super::format::{moment, table};

/// A repository and tag, as users write them.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Named {
    repository: RepositoryName,
    tag: Tag,
}

#[derive(Debug, Subcommand)]
pub(super) enum Tags {
    /// List the tags of a repository.
    List {
        /// The repository: `library/app`.
        #[arg(value_name = "REPOSITORY")]
        name: String,
    },
    /// Add a tag to an artifact.
    Add {
        /// The artifact: `library/app:v1`, `library/app@sha256:…`.
        #[arg(value_name = "REPOSITORY:TAG|REPOSITORY@DIGEST")]
        name: String,
        /// The new tag.
        tag: String,
    },
    /// Delete a tag. The artifact stays, and `portolan recycle-bin restore` restores the tag.
    Delete {
        /// The tag: `library/app:latest`.
        #[arg(value_name = "REPOSITORY:TAG")]
        name: String,
    },
    #[command(flatten)]
    Release(crate::release::Release),
    Pending(crate::security::Pending),
    /// Show the history of a tag, newest first: digest, time and account.
    History {
        /// The tag: `library/app:latest`.
        #[arg(value_name = "REPOSITORY:TAG")]
        name: String,
        /// Maximum number of versions.
        #[arg(long, value_name = "NUMBER", default_value_t = 100, value_parser = clap::value_parser!(u16).range(1..=1000))]
        limit: u16,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum Conflicts {
    /// List unresolved conflicts.
    List,
    /// Resolve a conflict by choosing a tag's digest, or the record to keep.
    Resolve {
        /// The tag: `library/app:latest`.
        #[arg(value_name = "REPOSITORY:TAG", required_unless_present = "record", requires = "digest")]
        name: Option<String>,
        /// The digest to keep, from `portolan conflicts list`.
        digest: Option<String>,
        /// For a conflict that is not about a tag: the record to keep, from `portolan conflicts list`.
        #[arg(long, value_name = "RECORD", conflicts_with = "name")]
        record: Option<String>,
    },
}

fn usage(cause: String) -> Failure {
    Failure::new(Code::Usage, cause)
}

impl Named {
    fn parse(text: &str) -> Result<Self, Failure> {
        let TypedImage { name: repository, tag: Some(tag), digest: None } = TypedImage::parse(text) else {
            return Err(usage(format!("{text:?} does not include a tag")).next("REPOSITORY:TAG"));
        };
        let tag: Tag = tag.parse().map_err(|error| usage(format!("{tag:?} is not a valid tag: {error}")))?;
        Ok(Self { repository: parse_repository(repository)?, tag })
    }
}

pub(super) fn parse_repository(name: &str) -> Result<RepositoryName, Failure> {
    name.parse().map_err(|error| usage(format!("{name:?} is not a valid repository name: {error}")))
}

impl Tags {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let (name, limit) = match self {
            Self::List { name } => return list_tags(session, name),
            Self::Add { name, tag } => return add_tag(session, name, tag),
            Self::Delete { name } => return delete_tag(session, name),
            Self::Release(release) => return release.run(session),
            Self::Pending(pending) => return pending.run(session),
            Self::History { name, limit } => (name, limit),
        };
        let versions = history(&session.connection()?, &Named::parse(name)?, *limit)?;
        session.terminal.answer(&rows(&versions), &versions)?;
        Ok(Exit::Ok)
    }
}

impl Conflicts {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        match self {
            Self::List => {
                let all: Received<Vec<OpenConflict>> = session.connection()?.get("/api/v2.0/mesh/node/conflicts")?;
                session.terminal.answer(&contested(&all), &all)?;
            }
            Self::Resolve { record: Some(record), .. } => {
                let kept = choose(&session.connection()?, record)?;
                let text = format!("kept record {}\n", kept.record);
                session.terminal.answer(&text, &kept)?;
            }
            Self::Resolve { name, digest, record: None } => {
                let named = Named::parse(name.as_deref().unwrap_or_default())?;
                let digest = digest.as_deref().unwrap_or_default();
                let digest: Digest = digest.parse().map_err(|error| usage(format!("{digest:?}: {error}")))?;
                let settled = settle(&session.connection()?, &named, digest)?;
                answer(session, &named, &settled)?;
            }
        }
        Ok(Exit::Ok)
    }
}

fn answer(session: &mut Session<'_>, named: &Named, settled: &ChosenManifest) -> Result<(), Failure> {
    let Named { repository, tag } = named;
    let data = json!({ "repository": repository, "tag": tag, "digest": settled.digest });
    session.terminal.answer(&format!("{repository}:{tag} points to {}\n", settled.digest), &data)
}

fn history(connection: &Connection, named: &Named, limit: u16) -> Result<Received<Vec<HistoryEntry>>, Failure> {
    // Neither name has a character that means something in a query.
    let Named { repository, tag } = named;
    connection.get(&format!("/api/v2.0/mesh/node/history?repository={repository}&tag={tag}&limit={limit}"))
}

fn settle(connection: &Connection, named: &Named, digest: Digest) -> Result<Received<ChosenManifest>, Failure> {
    let Named { repository, tag } = named.clone();
    let request =
        VersionReq { repository: Some(repository), tag: Some(tag), digest: Some(digest), ..VersionReq::default() };
    connection.call("/api/v2.0/mesh/node/conflicts", &request, SHORT)
}

fn choose(connection: &Connection, record: &str) -> Result<Received<ChosenRecord>, Failure> {
    let request = VersionReq { record: Some(record.into()), ..VersionReq::default() };
    connection.call("/api/v2.0/mesh/node/conflicts", &request, SHORT)
}

fn cells(said: &HistoryEntry) -> Vec<String> {
    let named = said.digest.map_or_else(|| "deleted".to_owned(), |digest| digest.to_string());
    vec![moment(said.at), named, said.actor.clone()]
}

fn rows(versions: &[HistoryEntry]) -> String {
    let row = |version: &HistoryEntry| {
        let site = super::deleted::site_text(&version.site, version.via.as_deref());
        let note = if version.void { "void" } else { "" };
        [cells(version), vec![site, note.to_owned()]].concat()
    };
    let is_cut = versions.iter().any(|version| version.earlier_removed);
    table(&["TIME", "DIGEST", "USER", "SITE", "NOTE"], &versions.iter().map(row).collect::<Vec<_>>())
        + if is_cut { "earlier versions were removed\n" } else { "" }
}

fn contested(all: &[OpenConflict]) -> String {
    let side = |conflict: &OpenConflict, said: &HistoryEntry, at: usize| {
        let what = match at {
            0 => {
                let subject = if conflict.subject.is_empty() { &conflict.what } else { &conflict.subject };
                let project = conflict.project.as_ref().filter(|_| said.digest.is_none());
                let place = project.map(|project| format!(" in {project}")).unwrap_or_default();
                format!("{} {subject}{place}", conflict.kind)
            }
            1 if conflict.sides > conflict.heads.len() as u64 => format!("({} sides)", conflict.sides),
            _ => String::new(),
        };
        let mut cells = cells(said);
        if said.digest.is_none() {
            // Show the record ID, by which the user chooses.
            cells[1] = format!("record {}", said.record);
        }
        let differences = said.differences.iter().map(|field| format!("{}: {}", field.name, field.value));
        [vec![what], cells, vec![said.site.clone(), Vec::from_iter(differences).join("; ")]].concat()
    };
    let sides = |conflict: &OpenConflict| -> Vec<Vec<String>> {
        conflict.heads.iter().enumerate().map(|(at, said)| side(conflict, said, at)).collect()
    };
    table(
        &["CONFLICT", "TIME", "VERSION", "USER", "SITE", "DIFFERENCES"],
        &all.iter().flat_map(sides).collect::<Vec<_>>(),
    )
}

#[cfg(test)]
mod tests {
    use protocol::Timestamp;

    use super::super::connection::tests::canned;
    use super::*;

    fn said(digest: Option<Digest>) -> HistoryEntry {
        HistoryEntry {
            digest,
            actor: "admin".into(),
            at: Timestamp(1_800_000_000_000),
            record: "ab".into(),
            ..HistoryEntry::default()
        }
    }

    #[test]
    fn a_tag_is_named_as_clients_name_it() {
        let named = Named::parse("library/app:v1").unwrap();
        assert_eq!((named.repository.as_str(), named.tag.as_str()), ("library/app", "v1"));
        for bad in ["library/app", "library/app:", ":v1", "Library/app:v1", "library/app:v 1"] {
            assert_eq!(Named::parse(bad).unwrap_err().code, Code::Usage, "{bad}");
        }
    }

    #[test]
    fn the_node_is_asked_for_the_history_and_told_what_is_chosen() {
        let digest = Digest::sha256(b"x");
        let versions = serde_json::to_string(&[said(Some(digest)), said(None)]).unwrap();
        let done = format!(r#"{{"digest":"{digest}"}}"#);
        let kept = r#"{"record":"ab"}"#;
        let (connection, client) = canned(&[(200, &versions), (200, &done), (200, kept)]);
        let named = Named::parse("library/app:v1").unwrap();
        assert_eq!(history(&connection, &named, 7).unwrap().len(), 2);
        assert_eq!(settle(&connection, &named, digest).unwrap().digest, digest);
        assert_eq!(choose(&connection, "ab").unwrap().record, "ab");
        let asked = client.asked.lock().clone();
        assert_eq!(asked[0], "GET /api/v2.0/mesh/node/history?repository=library/app&tag=v1&limit=7");
        assert!(asked[1].starts_with("POST /api/v2.0/mesh/node/conflicts {") && asked[1].contains(&digest.to_string()));
        assert_eq!(asked[2], r#"POST /api/v2.0/mesh/node/conflicts {"record":"ab"}"#);
    }

    #[test]
    fn rows_say_what_was_deleted_and_which_side_is_in_force() {
        let digest = Digest::sha256(b"x");
        let shown = rows(&[said(None), said(Some(digest))]);
        assert!(shown.contains("deleted") && shown.contains(&digest.to_string()) && shown.contains("2027-01-15"));
        let heads = vec![said(Some(digest)), said(None)];
        let (kind, what) = ("tag".to_owned(), "library/app:v1".to_owned());
        let shown = contested(&[OpenConflict { kind, what, sides: 70, heads, ..OpenConflict::default() }]);
        assert_eq!(shown.matches("tag library/app:v1").count(), 1, "{shown}");
        assert!(shown.contains("(70 sides)") && shown.contains("record ab"), "{shown}");
    }
}
