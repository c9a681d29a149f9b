//! `portolan import`: copies another registry's content, an image layout, or a whole Harbor to a node.
//!
//! It runs in this process: [`copy`] reads from a [`source`] and pushes to a [`target`]. For the reasons, see
//! `docs/internals/why/import.md`.

mod access;
mod archive;
mod copy;
mod directory;
mod formats;
mod harbor;
mod job;
mod layout;
mod names;
mod registry;
mod safeguards;
mod schedules;
mod source;
mod tag_rules;
mod tally;
mod target;
mod webhooks;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use model::publishing::{Audience, WayIn};
use protocol::RepositoryName;

use super::Session;
use super::connection::Connection;
use super::exit::Exit;
use super::failure::{Code, Failure};
use copy::{Copier, RepositoryCopy};
use job::JobReporter;
use layout::Layout;
use safeguards::Safeguards;
use source::Source;
use tally::{Tally, Trouble};
use target::Target;

/// Import content unchanged, with its tags, signatures and SBOMs.
///
/// Content that the node already has is skipped, so running the command again resumes or updates an import. Exits with 7 if
/// some content could not be imported, and with 8 if some was damaged.
#[derive(Debug, Subcommand)]
pub(super) enum Import {
    /// From a registry: Distribution, zot, Quay, or any other that speaks OCI's or Docker's API.
    Registry(registry::FromRegistry),
    /// From a file: an OCI image layout, or what Docker, Podman, ctr, Jib, crane, cosign, Hauler or Zarf saved.
    OciLayout(FromLayout),
    /// From Harbor or another Portolan: projects, accounts, members, labels, robots, and all content.
    ///
    /// Existing objects are not changed. Passwords can't be copied, so new accounts are disabled until you set one. Robots get
    /// new secrets, which are shown once. Needs an administrator's login at both ends.
    Harbor(harbor::FromHarbor),
}

/// The options of an import.
#[derive(Clone, Copy, Debug, Args)]
struct How {
    /// Show what would be imported, and change nothing. The count includes blobs that other repositories already have.
    #[arg(long)]
    dry_run: bool,
    /// The number of images, and of blobs, to copy at the same time.
    #[arg(long, value_name = "NUMBER", default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..=32))]
    parallel: u8,
}

impl How {
    fn parts(self) -> (usize, bool) {
        (self.parallel.into(), self.dry_run)
    }
}

/// An image layout, and where it goes.
#[derive(Debug, Args)]
pub(super) struct FromLayout {
    /// The directory, or the tar: plain, gzip or zstd. Use - for stdin.
    #[arg(value_name = "PATH")]
    path: PathBuf,
    /// The target repository. Add a tag if the layout holds one unnamed image. Default: each image's own name.
    #[arg(long, value_name = "PROJECT/REPOSITORY[:TAG]")]
    to: Option<String>,
    /// The repository for images that have no name in the file. Default: they are left out.
    #[arg(long, value_name = "PROJECT/REPOSITORY", conflicts_with = "to", value_parser = with_project)]
    unnamed_to: Option<RepositoryName>,
    /// Put each image into the proxy cache of its registry. Needs a system administrator.
    #[arg(long, conflicts_with = "to")]
    cache: bool,
    #[command(flatten)]
    safeguards: Safeguards,
    #[command(flatten)]
    how: How,
}

/// Parses a repository whose project is spelled out.
fn with_project(text: &str) -> Result<RepositoryName, String> {
    if !text.contains('/') {
        return Err("the name has no project: write PROJECT/REPOSITORY".into());
    }
    text.parse::<RepositoryName>().map_err(|error| error.to_string())
}

impl Import {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        if session.global.site.is_some() {
            let cause = "content is sent to the node itself, and the mesh brings it to other sites";
            return Err(Failure::new(Code::Usage, cause).next("the same command without --site"));
        }
        let node = session.connection()?;
        match self {
            Self::Registry(from) => from.run(session, &node),
            Self::OciLayout(from) => from.run(session, &node),
            Self::Harbor(from) => from.run(session, &node),
        }
    }
}

impl FromLayout {
    /// Whether a flag, and not a name in the file, has chosen a repository's project.
    fn names(&self, to: &RepositoryName) -> bool {
        let is_for_unnamed =
            |unnamed: &RepositoryName| to == unnamed || to.as_str().starts_with(&format!("{unnamed}/"));
        self.cache
            || self.to.as_ref().is_some_and(|typed| typed.contains('/'))
            || self.unnamed_to.as_ref().is_some_and(is_for_unnamed)
    }

    fn run(&self, session: &mut Session<'_>, node: &Connection) -> Result<Exit, Failure> {
        let mut layout = Layout::open(&self.path)?;
        let mut listed = layout.images()?;
        if self.cache {
            names::into_caches(&mut listed, &target::caches(node)?)?;
        }
        let (places, left_out) =
            names::places(&listed, self.to.as_deref(), self.unnamed_to.as_ref(), |it| layout.children(it))?;
        for warning in self.safeguards.check_owners(node, places.keys().filter(|to| !self.names(to)))? {
            session.terminal.warn(&warning);
        }
        let mut target = Target::new(node, &*session.host.clock, self.safeguards.overrides);
        target.may_fill = self.cache || self.to.is_some();
        let job = JobReporter::begin(
            node,
            &session.host.clock,
            &mut session.terminal,
            &self.path.display().to_string(),
            self.how.dry_run,
        );
        let copy = Copier::new(Source::Layout(&layout), target, &mut session.terminal, &job, self.how.parts());
        let ended = copy.run(async {
            copy.greet().await?;
            for one in left_out {
                let what = one.name.as_ref().map_or(one.digest.to_string(), |name| format!("{} ({name})", one.digest));
                let cause = "left out, as the file names no project for it (--unnamed-to PROJECT/REPOSITORY)";
                copy.missed(crate::plain::line(&what).to_string(), Trouble::One(cause.into()))?;
            }
            for (to, roots) in places {
                // Layouts have no repositories, so any source name works.
                let from = to.as_str().parse().map_err(|error| Failure::new(Code::Usage, format!("{to}: {error}")))?;
                // A file does not say who may read its images.
                let source = async { Ok(Audience::Private) };
                if !self.safeguards.admit(&copy, WayIn::FileImport, &to, self.names(&to), source).await? {
                    continue;
                }
                copy.tally.borrow_mut().repositories += 1;
                copy.images(&RepositoryCopy::new(&from, &to), roots).await?;
            }
            Ok(())
        });
        let tally = copy.tally.into_inner();
        job.end(&tally, 0, &ended);
        finish(session, &tally, ended)
    }
}

/// Prints the result, also after an interruption.
fn finish(session: &mut Session<'_>, tally: &Tally, ended: Result<(), Failure>) -> Result<Exit, Failure> {
    session.terminal.answer(&tally.text(), tally)?;
    ended.map(|()| tally.exit())
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use crate::Cli;

    #[test]
    fn the_commands_of_the_how_to_are_commands() {
        let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/how-to/moving-from-harbor.md");
        let text = std::fs::read_to_string(path).unwrap();
        let commands: Vec<_> = text.lines().filter(|line| line.starts_with("portolan ")).collect();
        assert!(commands.len() > 5);
        for command in commands {
            if let Err(error) = Cli::try_parse_from(command.split_whitespace()) {
                panic!("{command}: {error}");
            }
        }
    }
}
