//! `portolan import registry`, and one repository of any registry with its tags.

use std::collections::BTreeSet;

use clap::Args;
use client::RemoteName;
use protocol::{Digest, RepositoryName, Tag};

use super::access::Access;
use super::copy::{Copier, RepositoryCopy};
use super::job::JobReporter;
use super::names::{PushTimes, Roots, Which};
use super::source::{Registry, Source};
use super::tally::Trouble;
use super::target::Target;
use super::{How, finish};
use crate::Session;
use crate::connection::Connection;
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::transport::API;

/// The page size for tags.
const PAGE: usize = 10_000;
/// The maximum number of tags in a repository.
const MOST_TAGS: usize = 1_000_000;

/// A registry, and what of it.
#[derive(Debug, Args)]
pub(crate) struct FromRegistry {
    /// The source registry: https://HOST:PORT, or http:// for one without TLS.
    #[arg(value_name = "URL")]
    url: String,
    #[command(flatten)]
    which: Which,
    #[command(flatten)]
    access: Access,
    #[command(flatten)]
    how: How,
}

impl FromRegistry {
    pub(super) fn run(&self, session: &mut Session<'_>, node: &Connection) -> Result<Exit, Failure> {
        let login = self.access.login()?;
        let upstream = self.access.upstream(&self.url, login.as_ref(), session, node)?;
        let would_publish = login.is_some() && may_library_be_public(node);
        let clock = &*session.host.clock;
        let registry = Registry { upstream: &upstream, clock };
        let target = Target::new(node, clock);
        let job = JobReporter::begin(node, &session.host.clock, &mut session.terminal, &self.url, self.how.dry_run);
        let copy = Copier::new(Source::Registry(registry), target, &mut session.terminal, &job, self.how.parts());
        let ended = copy.run(async {
            copy.greet().await?;
            registry.greet().await?;
            self.copy(&copy, registry, would_publish).await
        });
        let tally = copy.tally.into_inner();
        job.end(&tally, 0, &ended);
        finish(session, &tally, ended)
    }

    async fn copy(&self, copy: &Copier<'_>, registry: Registry<'_>, would_publish: bool) -> Result<(), Failure> {
        let names = match self.which.named()? {
            Some(names) => names,
            None => self.listed(copy, registry).await?,
        };
        for from in names {
            match self.which.here(&from, would_publish) {
                Ok(to) => repository(copy, registry, (&from, &to), &self.which, Roots::new(), PushTimes::new()).await?,
                Err(cause) => copy.missed(from.to_string(), Trouble::One(cause))?,
            }
        }
        Ok(())
    }

    /// Returns the selected repositories from the registry's catalog.
    async fn listed(&self, copy: &Copier<'_>, registry: Registry<'_>) -> Result<Vec<RemoteName>, Failure> {
        let listed = match registry.patiently(|upstream| upstream.catalog()).await {
            Ok(Some(listed)) => listed,
            Ok(None) => {
                let cause = format!("{} does not list its repositories", self.url);
                return Err(Failure::new(Code::NotFound, cause).next("--repository NAME for each that you want"));
            }
            Err(Trouble::All(failure)) => return Err(failure),
            Err(Trouble::One(cause) | Trouble::Damaged(cause)) => {
                let cause = format!("the list of repositories can't be read: {cause}");
                return Err(Failure::new(Code::Refused, cause)
                    .next("--repository NAME for each that you want, or --login NAME"));
            }
        };
        for name in listed.refused {
            copy.missed(name, Trouble::One("the source lists an invalid repository name".into()))?;
        }
        Ok(listed.repositories.into_iter().filter(|name| self.which.has(name)).collect())
    }
}

/// Everybody may read a public project, so one that is hidden is not public.
pub(super) fn may_library_be_public(node: &Connection) -> bool {
    match node.get::<serde_json::Value>(&format!("{API}/projects/library")) {
        Ok(project) => project["metadata"]["public"] != "false",
        Err(failure) => failure.code != Code::NotFound,
    }
}

/// Copies one repository: the images of `roots`, those of all selected tags, and their cosign artifacts.
///
/// # Errors
/// [`Failure`] if the import cannot continue.
pub(super) async fn repository(
    copy: &Copier<'_>,
    registry: Registry<'_>,
    (from, to): (&RemoteName, &RepositoryName),
    which: &Which,
    mut roots: Roots,
    pushed: PushTimes,
) -> Result<(), Failure> {
    copy.tally.borrow_mut().repositories += 1;
    let all = match tags(registry, from).await {
        Ok(Some(all)) => all,
        // Some registries list repositories that are now empty.
        Ok(None) if !which.is_exact() => Vec::new(),
        Ok(None) => return copy.missed(to.to_string(), Trouble::One("the source has no such repository".into())),
        Err(trouble) => return copy.missed(to.to_string(), trouble),
    };
    let shelf = RepositoryCopy::new(from, to).in_order_of(pushed);
    let known: BTreeSet<Tag> = roots.values().flatten().cloned().collect();
    let (wanted, mut others): (Vec<_>, Vec<_>) =
        all.into_iter().filter(|tag| !known.contains(tag)).partition(|tag| which.has_tag(tag));
    copy.resolve(&shelf, wanted, &mut roots).await?;
    copy.images(&shelf, roots).await?;
    loop {
        let about = |tag: &Tag| subject(tag).is_some_and(|digest| shelf.has(&digest));
        let (wanted, rest): (Vec<_>, Vec<_>) = others.into_iter().partition(about);
        if wanted.is_empty() {
            return Ok(());
        }
        others = rest;
        let mut roots = Roots::new();
        copy.resolve(&shelf, wanted, &mut roots).await?;
        copy.images(&shelf, roots).await?;
    }
}

/// Returns the subject of a referrer tag: cosign's `sha256-….sig`, or the specification's `sha256-…`.
fn subject(tag: &Tag) -> Option<Digest> {
    let (algorithm, rest) = tag.as_str().split_once('-')?;
    format!("{algorithm}:{}", rest.split('.').next()?).parse().ok()
}

/// Lists all tags; `None` if the repository does not exist.
async fn tags(registry: Registry<'_>, from: &RemoteName) -> Result<Option<Vec<Tag>>, Trouble> {
    let mut all: Vec<Tag> = Vec::new();
    loop {
        let last = all.last().cloned();
        let page = registry.patiently(|upstream| upstream.tags(from, last.as_ref(), PAGE)).await?;
        let Some(page) = page else { return Ok(None) };
        all.extend(page.tags);
        if all.len() > MOST_TAGS {
            return Err(Trouble::One(format!("the source lists more than {MOST_TAGS} tags")));
        }
        if !page.more {
            return Ok(Some(all));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_say_what_they_are_about() {
        let digest = Digest::sha256(b"x");
        let tag = |end: &str| format!("sha256-{}{end}", digest.hex()).parse().unwrap();
        for end in ["", ".sig", ".att", ".sbom"] {
            assert_eq!(subject(&tag(end)), Some(digest));
        }
        for other in ["v1", "sha256-beef", "latest-1.2"] {
            assert_eq!(subject(&other.parse().unwrap()), None);
        }
    }
}
