//! `portolan identity`: directories and providers, testing them, and moving users and groups between them.

pub(crate) mod link;
mod test;

use std::time::Duration;

use accounts::LdapDirectoryKind;
use api_types::identity::{DirectoryRefreshResp, IdentitySourceResp, LdapFailedImportUser};
use clap::Subcommand;
use http::{Method, StatusCode};
use resources::GovernedResource;
use serde_json::json;

use crate::Session;
use crate::connection::{Connection, decode};
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::governed::{Collection, IdentityCommand};
use crate::plain::line;
use crate::transport::API;
use crate::typed::{Field, listing, when};

/// The timeout for operations on all users of a directory.
const LONG: Duration = Duration::from_secs(1800);

const COLUMNS: [Field<IdentitySourceResp>; 5] = [
    ("SOURCE", |source| source.source.clone()),
    ("USERS", |source| source.people.to_string()),
    ("GROUPS", |source| source.groups.to_string()),
    ("REFRESHED", |source| source.refresh_time.map(when).unwrap_or_default()),
    ("STATE", |source| source.state.clone()),
];

#[derive(Debug, Subcommand)]
pub(crate) enum Identity {
    /// List all directories and providers, and whether this site reaches them.
    List,
    #[command(flatten)]
    Governed(IdentityCommand),
    /// Go through a log-in step by step, and show the roles that each group gives. Exits with 7 if a step fails.
    Test(test::IdentityTestArgs),
    /// Read all known users of a directory now: their groups, and whether they are disabled.
    Refresh {
        /// Name of the directory.
        directory: String,
    },
    /// Create the accounts of users in a directory before their first log-in.
    Import {
        /// Their log-in names, or NAME@DIRECTORY.
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
    },
    /// Move accounts to another source. They keep their roles, and their log-ins end.
    Link(link::LinkUsers),
    /// Map a group to a group of a source, or make it local. It keeps its roles.
    LinkGroup(link::LinkGroup),
}

fn sources(node: &Connection) -> Result<Vec<IdentitySourceResp>, Failure> {
    node.get(&format!("{API}/identity/sources"))
}

/// Whether a typed name means the source with this full name.
pub(crate) fn means_source(typed: &str, source: &str) -> bool {
    source.eq_ignore_ascii_case(typed)
        || source.split_once('/').is_some_and(|(_, name)| name.eq_ignore_ascii_case(typed))
}

impl Identity {
    pub(crate) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        match self {
            Self::List => {
                let sources = sources(&session.connection()?)?;
                session.print(&listing(&COLUMNS, &sources), &sources)
            }
            Self::Governed(command) => command.run(session),
            Self::Test(test) => test.run(session),
            Self::Refresh { directory } => refresh(session, directory),
            Self::Import { names } => import(session, names),
            Self::Link(link) => link.run(session),
            Self::LinkGroup(link) => link.run(session),
        }
    }
}

fn refresh(session: &mut Session<'_>, name: &str) -> Result<Exit, Failure> {
    let node = session.connection()?;
    let id = Collection::open(&node, LdapDirectoryKind::SPEC, None)?.id(name.strip_prefix("ldap/").unwrap_or(name))?;
    let outcome: DirectoryRefreshResp = node.post(&format!("{API}/identity/directories/{id}/refresh"), LONG)?;
    let DirectoryRefreshResp { read, changed, refused, failed } = outcome;
    let text = format!("read {read}, changed {changed}, refused by the directory {refused}, failed {failed}\n");
    session.print(&text, &outcome)?;
    Ok(if failed == 0 { Exit::Ok } else { Exit::Degraded })
}

fn import(session: &mut Session<'_>, names: &[String]) -> Result<Exit, Failure> {
    let (node, body) = (session.connection()?, json!({ "ldap_uid_list": names }));
    let answer = node.ask(Method::POST, &format!("{API}/ldap/users/import"), body.to_string().into(), LONG)?;
    if answer.status.is_success() {
        return session.done(&line(&names.join(", ")), &json!({ "imported": names }));
    }
    match decode::<Vec<LdapFailedImportUser>>(&answer.body).ok().filter(|_| answer.status == StatusCode::NOT_FOUND) {
        Some(failed) => Err(Failure {
            details: failed.iter().map(|one| format!("{}: {}", line(&one.uid), line(&one.error))).collect(),
            ..Failure::new(Code::NotFound, format!("{} of {} users got no account", failed.len(), names.len()))
        }),
        None => Err(node.refusal(&answer)),
    }
}
