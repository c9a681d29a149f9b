//! `portolan import harbor`: imports governance first and then content, so that each image arrives in a project with
//! its original settings.

use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use api_types::Time;
use clap::Args;
use client::UpstreamClient;
use model::publishing::{Audience, WayIn};
use protocol::{Digest, Tag};
use serde::Deserialize;
use serde_json::{Value, json};

use super::How;
use super::access::Access;
use super::copy::Copier;
use super::directory::DirectoryImport;
use super::job::JobReporter;
use super::names::{PushTimes, Which};
use super::registry::repository;
use super::safeguards::Safeguards;
use super::schedules::ScheduleImport;
use super::source::{Registry, Source};
use super::tag_rules::ImportedTagRules;
use super::tally::{Tally, Trouble};
use super::target::{AGAIN, Target};
use super::webhooks::MissingWebhooks;
use crate::apply::{Taken, Takeover};
use crate::connection::Connection;
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::login::Login;
use crate::plain::line;
use crate::{Global, Session, transport};

/// A Harbor, and what of it.
#[derive(Debug, Args)]
pub(crate) struct FromHarbor {
    /// The source Harbor: https://HOST:PORT.
    #[arg(value_name = "URL")]
    url: String,
    /// Only matching projects: team, team-*. Default: all projects and all accounts.
    #[arg(long, value_name = "PATTERN")]
    project: Vec<String>,
    /// Write the secrets of new robots to this new file, which only you can read, and not to stdout.
    #[arg(long, value_name = "FILE")]
    secrets: Option<PathBuf>,
    /// Do not copy images.
    #[arg(long)]
    no_content: bool,
    #[command(flatten)]
    access: Access,
    #[command(flatten)]
    safeguards: Safeguards,
    #[command(flatten)]
    how: How,
}

/// A repository as Harbor lists it.
#[derive(Debug, PartialEq, Eq, Deserialize)]
struct Listed {
    name: String,
}

/// An image as Harbor lists it, with a tag or without.
#[derive(Debug, PartialEq, Eq, Deserialize)]
struct Artifact {
    digest: Digest,
    tags: Option<Vec<Named>>,
    #[serde(default)]
    push_time: Time,
    /// Only a Portolan has it.
    source_push_time: Option<Time>,
}

#[derive(Debug, PartialEq, Eq, Deserialize)]
struct Named {
    name: Tag,
    #[serde(default)]
    push_time: Time,
}

impl FromHarbor {
    pub(super) fn run(&self, session: &mut Session<'_>, node: &Connection) -> Result<Exit, Failure> {
        let login = self.access.login()?.ok_or_else(|| {
            let cause = "an import from Harbor needs a login at that Harbor";
            Failure::new(Code::Usage, cause).next("--login NAME --secret-file FILE")
        })?;
        let theirs = self.connection(session, &login)?;
        let mut takeover =
            Takeover::plan(&theirs, node, &self.project).map_err(|failure| self.said_there(&theirs, failure))?;
        let webhooks = MissingWebhooks::find((&theirs, node), &takeover.projects, &mut takeover.left)?;
        let mut directory = DirectoryImport::plan(&theirs, node, &mut takeover.left)?;
        let upkeep = if self.project.is_empty() {
            ScheduleImport::plan(&theirs, node, &mut takeover)
        } else {
            ScheduleImport::default()
        };
        let upstream = self.access.upstream(&self.url, Some(&login), session, node)?;
        let job = JobReporter::begin(node, &session.host.clock, &mut session.terminal, &self.url, self.how.dry_run);
        let (mut taken, mut made) = (Taken::default(), Ok(()));
        if !self.how.dry_run {
            let terminal = &mut session.terminal;
            made = takeover.carry_out(node, &mut taken, &mut |line| {
                terminal.progress(line);
                job.log(line);
                node.run(job.report_if_due(0));
            });
            self.keep_secrets(session, &mut taken);
            directory.carry_out(&theirs, node, &mut taken);
        }
        // No early return from here on, because the secrets cannot be retrieved again.
        let (tally, ended) = match made {
            Err(failure) => (Tally::default(), Err(failure.next(AGAIN))),
            Ok(()) if self.no_content => (Tally::default(), Ok(())),
            Ok(()) => self.content(session, node, (&theirs, &upstream), &takeover, &job),
        };
        let projects = if ended.is_ok() { &takeover.projects[..] } else { &[] };
        let mut tag_rules = ImportedTagRules::copy(&theirs, node, projects, self.how.dry_run);
        taken.failed.append(&mut tag_rules.failed);
        if !self.how.dry_run && ended.is_ok() {
            webhooks.create(node, &mut taken.failed);
        }
        // Last, so that no garbage collection deletes an image before its index or its tag has arrived.
        if !self.how.dry_run && ended.is_ok() {
            upkeep.carry_out(node, &mut taken);
        }
        for (what, failure) in &taken.failed {
            job.log(&format!("{what}: {}", failure.cause));
        }
        job.end(&tally, taken.failed.len() as u64, &ended);
        let governed =
            takeover.text() + &directory.text() + &tag_rules.text() + &webhooks.text() + &upkeep.text() + &told(&taken);
        let secrets: Vec<_> =
            taken.robots.iter().map(|(name, secret)| json!({ "of": name, "secret": secret })).collect();
        let failed: Vec<_> =
            taken.failed.iter().map(|(what, failure)| json!({ "what": what, "cause": failure.cause })).collect();
        let mut data = takeover.data();
        data["tag_rules"] = json!(tag_rules.notes);
        data["webhooks"] = webhooks.data();
        data["directory"] = directory.data();
        data["upkeep"] = upkeep.data();
        data["failed"] = json!(failed);
        data["disabled_accounts"] = json!(taken.accounts);
        let content = if self.no_content { Value::Null } else { json!(tally) };
        let text = if self.no_content { governed } else { governed + &tally.text() };
        session.terminal.answer(&text, &json!({ "governed": data, "shown_once": secrets, "content": content }))?;
        ended?;
        Ok(if taken.failed.is_empty() { tally.exit() } else { tally.exit().max(Exit::Degraded) })
    }

    fn connection(&self, session: &Session<'_>, login: &Login) -> Result<Connection, Failure> {
        // The other flags apply to the target node.
        let global = Global { allow_plain: session.global.allow_plain, ..Global::default() };
        Connection::logged_in(self.url.trim_end_matches('/'), &global, login)
    }

    /// Adjusts the advice for a failure that may come from the source instead of the node.
    fn said_there(&self, theirs: &Connection, failure: Failure) -> Failure {
        if failure.code == Code::Denied {
            let cause = format!("{} or the node here: {}", theirs.name(), failure.cause);
            return Failure::new(Code::Denied, cause)
                .next("--login NAME of an administrator there, --user NAME of one here");
        }
        // Only a server without this API answers 404 with no error message.
        if failure.code == Code::NotFound && failure.cause.starts_with("the node answered") {
            let cause = format!("{} is not a Harbor", theirs.name());
            return Failure::new(Code::NotFound, cause).next("portolan import registry URL");
        }
        let next = "--certificates FILE with the CA certificate of the source";
        if failure.code == Code::Tls { failure.next(next) } else { failure }
    }

    /// Writes the secrets to the requested file. If that fails, they are kept to be shown instead.
    fn keep_secrets(&self, session: &mut Session<'_>, taken: &mut Taken) {
        let Some(path) = self.secrets.as_deref().filter(|_| !taken.robots.is_empty()) else { return };
        match write(path, taken) {
            Ok(()) => taken.robots.clear(),
            Err(failure) => {
                session.terminal.warn(&format!("{}: the secrets of new robots are shown instead", failure.cause));
            }
        }
    }

    /// Copies all images of the projects.
    fn content(
        &self,
        session: &mut Session<'_>,
        node: &Connection,
        (theirs, upstream): (&Connection, &UpstreamClient),
        takeover: &Takeover,
        job: &JobReporter<'_>,
    ) -> (Tally, Result<(), Failure>) {
        let clock = &*session.host.clock;
        let registry = Registry { upstream, clock };
        let target = Target::new(node, clock, self.safeguards.overrides);
        let copy = Copier::new(Source::Registry(registry), target, &mut session.terminal, job, self.how.parts());
        let mut projects = takeover.projects.iter();
        let ended = copy.run(copy.greet()).and_then(|()| {
            projects.try_for_each(|project| copy_project(theirs, &copy, registry, &self.safeguards, project))
        });
        (copy.tally.into_inner(), ended)
    }
}

/// Copies all images of one project.
fn copy_project(
    theirs: &Connection,
    copy: &Copier<'_>,
    registry: Registry<'_>,
    safeguards: &Safeguards,
    project: &str,
) -> Result<(), Failure> {
    let source = match theirs.get::<Value>(&transport::project(project)) {
        Ok(found) => Audience::public_if(found["metadata"]["public"] == "true"),
        Err(failure) => return copy.missed(project.to_owned(), one(failure)),
    };
    let repositories: Vec<Listed> = match theirs.list_of(&format!("{}/repositories", transport::project(project))) {
        Ok(repositories) => repositories,
        Err(failure) => return copy.missed(project.to_owned(), one(failure)),
    };
    for Listed { name } in repositories {
        let (Ok(from), Ok(to)) = (name.parse(), name.parse()) else {
            copy.missed(name, Trouble::One("not a valid repository name".into()))?;
            continue;
        };
        // Untagged images are pulled by digest, and only this list has them.
        let listed =
            transport::repository(&name).and_then(|path| theirs.list_of::<Artifact>(&format!("{path}/artifacts")));
        let artifacts = match listed {
            Ok(artifacts) => artifacts,
            Err(failure) => {
                copy.missed(name, one(failure))?;
                Vec::new()
            }
        };
        let pushed: PushTimes = artifacts.iter().map(|artifact| (artifact.digest, artifact.pushed())).collect();
        let roots = artifacts.into_iter().map(Artifact::root).collect();
        copy.run(async {
            if safeguards.admit(copy, WayIn::HarborImport, &to, false, async { Ok(source) }).await? {
                repository(copy, registry, (&from, &to), &Which::default(), roots, pushed).await?;
            }
            Ok(())
        })?;
    }
    Ok(())
}

impl Artifact {
    /// A new tag counts as a push.
    fn pushed(&self) -> Time {
        let pushed = self.tags.iter().flatten().map(|tag| tag.push_time).fold(self.push_time, Ord::max);
        self.source_push_time.unwrap_or(pushed)
    }

    fn root(self) -> (Digest, Vec<Tag>) {
        (self.digest, self.tags.into_iter().flatten().map(|tag| tag.name).collect())
    }
}

/// Classifies a failure of the source's API as fatal or as affecting one item.
fn one(failure: Failure) -> Trouble {
    let gone = matches!(failure.code, Code::Unreachable | Code::Late | Code::Tls);
    if gone { Trouble::All(failure.next(AGAIN)) } else { Trouble::One(failure.cause) }
}

/// Formats the created items as text.
fn told(taken: &Taken) -> String {
    let mut out: String = taken
        .failed
        .iter()
        .map(|(what, failure)| format!("failed  {}: {}\n", line(what), line(&failure.cause)))
        .collect();
    if !taken.accounts.is_empty() {
        out.push_str(&format!(
            "disabled until they get a password (portolan user passwd NAME, then enable NAME): {}\n",
            line(&taken.accounts.join(", "))
        ));
    }
    out.extend(taken.robots.iter().map(|(name, secret)| format!("{}: {}\n", line(name), secret.reveal())));
    out
}

/// Writes the secrets to a new file, one `NAME:SECRET` per line.
fn write(path: &Path, taken: &Taken) -> Result<(), Failure> {
    let lines: String = taken.robots.iter().map(|(name, secret)| format!("{name}:{}\n", secret.reveal())).collect();
    let made = std::fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    let written = made.and_then(|mut file| file.write_all(lines.as_bytes()).and_then(|()| file.sync_all()));
    written.map_err(|error| Failure::new(Code::Output, format!("{}: {error}", path.display())))
}
