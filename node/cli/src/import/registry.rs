//! `portolan import registry`, and one repository of any registry with its tags.

use std::collections::BTreeSet;

use clap::Args;
use client::{ContentSample, RemoteName};
use model::publishing::{Audience, WayIn};
use protocol::{Digest, RepositoryName, Tag};

use super::access::Access;
use super::copy::{Copier, RepositoryCopy};
use super::job::JobReporter;
use super::names::{PushTimes, Roots, Which};
use super::safeguards::Safeguards;
use super::source::{Registry, Source};
use super::tally::Trouble;
use super::target::Target;
use super::{How, finish};
use crate::Session;
use crate::connection::Connection;
use crate::exit::Exit;
use crate::failure::{Code, Failure};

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
    safeguards: Safeguards,
    #[command(flatten)]
    how: How,
}

impl FromRegistry {
    pub(super) fn run(&self, session: &mut Session<'_>, node: &Connection) -> Result<Exit, Failure> {
        let login = self.access.login()?;
        let upstream = self.access.upstream(&self.url, login.as_ref(), session, node)?;
        let clock = &*session.host.clock;
        let registry = Registry { upstream: &upstream, clock };
        let target = Target::new(node, clock, self.safeguards.overrides);
        let job = JobReporter::begin(node, &session.host.clock, &mut session.terminal, &self.url, self.how.dry_run);
        let copy = Copier::new(Source::Registry(registry), target, &mut session.terminal, &job, self.how.parts());
        let ended = self.copy(node, &copy, registry);
        let tally = copy.tally.into_inner();
        job.end(&tally, 0, &ended);
        finish(session, &tally, ended)
    }

    fn copy(&self, node: &Connection, copy: &Copier<'_>, registry: Registry<'_>) -> Result<(), Failure> {
        let mut places = Vec::new();
        copy.run(async {
            copy.greet().await?;
            registry.greet().await?;
            places = self.places(copy, registry).await?;
            Ok(())
        })?;
        let is_named = self.which.names_project();
        for warning in self.safeguards.check_owners(node, places.iter().map(|(_, to)| to).filter(|_| !is_named))? {
            copy.print_line(&warning);
        }
        copy.run(async {
            for (from, to) in &places {
                if self.safeguards.admit(copy, WayIn::RegistryImport, to, is_named, audience(registry, from)).await? {
                    repository(copy, registry, (from, to), &self.which, Roots::new(), PushTimes::new()).await?;
                }
            }
            Ok(())
        })
    }

    /// Returns the selected repositories, each with its name at the node.
    async fn places(
        &self,
        copy: &Copier<'_>,
        registry: Registry<'_>,
    ) -> Result<Vec<(RemoteName, RepositoryName)>, Failure> {
        let names = match self.which.named()? {
            Some(names) => names,
            None => self.listed(copy, registry).await?,
        };
        let mut places = Vec::new();
        for from in names {
            match self.which.here(&from) {
                Ok(to) => places.push((from, to)),
                Err(cause) => copy.missed(from.to_string(), Trouble::One(cause))?,
            }
        }
        Ok(places)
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

/// The audience of a repository at the source. Without a login the import gets only what everybody does.
async fn audience(registry: Registry<'_>, from: &RemoteName) -> Result<Audience, Trouble> {
    if !registry.upstream.has_login() {
        return Ok(Audience::Public);
    }
    // A registry may list tags to everybody and still refuse their images.
    let first = registry.patiently(|upstream| upstream.tags(from, None, 1)).await?;
    let sample = first.and_then(|page| page.tags.into_iter().next()).map_or(ContentSample::TagList, ContentSample::Tag);
    Ok(Audience::public_if(registry.patiently(|upstream| upstream.is_public(from, &sample)).await?))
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
