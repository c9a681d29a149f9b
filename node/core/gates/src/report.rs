//! Gate reports for one image, and dry runs for a whole project.

use api_types::security::{DryRunImage, GateDryRun, ImageAdmission, PullObjection, PullOutcome};
use auth::policy::{LIST_ARTIFACTS, Permit, ProjectPermit, PullRight, Visibility};
use content::{ArtifactError, ManifestError};
use protocol::record::governed::GateMode;
use protocol::{Digest, Reference, RepositoryName};
use storage::error::InternalError;
use storage::meta::{Page, Pager};

use crate::admit::EVIDENCE_WAIT;
use crate::content::ContentClass;
use crate::evaluate::{Objection, Question};
use crate::facts::{GuardedRepository, ManifestFacts};
use crate::{Gates, format};

/// The most images that one request of a dry run evaluates.
const IMAGES_AT_ONCE: usize = 200;

/// The most objections reported for one image.
pub(super) const MAX_TOLD: usize = 10;

/// The filters and paging of a dry run.
#[derive(Clone, Copy, Debug, Default)]
pub struct DryRunQuery<'a> {
    /// Only the gates of this name.
    pub gate: Option<&'a str>,
    /// The `next` of the previous response.
    pub after: Option<&'a str>,
    /// Only images whose manifests this site has stored. Otherwise the others are fetched.
    pub only_here: bool,
}

fn outcome(objections: &[PullObjection]) -> PullOutcome {
    objections.iter().map(|objection| objection.outcome).max().unwrap_or_default()
}

/// An image that a repository lists.
struct ListedImage {
    digest: Digest,
    /// Its tags; `None`: they are in the store.
    tags: Option<Vec<String>>,
    pulled: Option<protocol::Timestamp>,
}

impl Gates {
    fn told(&self, at: &GuardedRepository, facts: &ManifestFacts, objections: &[Objection]) -> Vec<PullObjection> {
        objections.iter().take(MAX_TOLD).map(|it| format::objection(at, facts, it, self.clock.now())).collect()
    }

    /// The facts of an image with all its signatures, and the objections to any of its platforms.
    pub(super) async fn examine(
        &self,
        at: &GuardedRepository,
        permit: &Permit<PullRight>,
        reference: &Reference,
    ) -> Result<(ManifestFacts, Vec<Objection>), ManifestError> {
        let stored = self.content.manifest_uncounted(permit, reference).await?;
        let read = || self.read_facts(at, &stored.digest, Some(&stored), true);
        let facts = read().await?.ok_or(ManifestError::Unknown)?;
        self.try_evidence(at, &facts, EVIDENCE_WAIT).await;
        self.content.fetch_for_page(&at.repository, &facts.children).await?;
        let facts = read().await?.ok_or(ManifestError::Unknown)?;
        let objections = self.evaluate(at, &facts, Question::Whole).await?;
        Ok((facts, objections))
    }

    /// The objections that an image would have besides `objections`, but for exceptions.
    pub(super) async fn excepted(
        &self,
        at: &GuardedRepository,
        facts: &ManifestFacts,
        objections: &[Objection],
    ) -> Result<Vec<PullObjection>, ManifestError> {
        if facts.exceptions.is_empty() {
            return Ok(Vec::new());
        }
        let mut lifted = self.evaluate(at, facts, Question::Unexcepted).await?;
        lifted.retain(|one| !objections.iter().any(|other| one.is_like(other)));
        let allowed = |told| PullObjection { outcome: PullOutcome::Allowed, advice: String::new(), ..told };
        Ok(self.told(at, facts, &lifted).into_iter().map(allowed).collect())
    }

    /// Whether this site serves an image, with all its platforms, to an account that may only pull.
    pub async fn admission(
        &self,
        permit: &Permit<PullRight>,
        reference: &Reference,
    ) -> Result<ImageAdmission, ManifestError> {
        let rules =
            permit.project().and_then(|scope| self.rules_if(scope, |_, _| true)).ok_or(ManifestError::Unknown)?;
        let at = GuardedRepository::new(rules, permit.repository(), self.content.proxied_uncounted(permit));
        let (facts, objections) = self.examine(&at, permit, reference).await?;
        let excepted = self.excepted(&at, &facts, &objections).await?;
        let objections = self.told(&at, &facts, &objections);
        let gates =
            facts.gates.iter().map(|gate| &at.rules.gates[*gate].gate).filter(|gate| gate.mode != GateMode::Off);
        Ok(ImageAdmission {
            digest: facts.digests[0].to_string(),
            outcome: outcome(&objections),
            gates: gates.map(|gate| gate.name.clone()).collect(),
            objections,
            excepted,
            signatures: format::signatures(&at.rules, &facts.attachments, self.clock.now()),
        })
    }

    /// Returns the next page of the images that this site would refuse if a project's gates were enforced now.
    pub async fn dry_run(
        &self,
        permit: &ProjectPermit,
        visibility: &Visibility,
        query: DryRunQuery<'_>,
    ) -> Result<GateDryRun, ArtifactError> {
        let mut run = GateDryRun { site: self.site.name(), ..GateDryRun::default() };
        let Some(rules) = self.guarding_rules(permit.project().scope) else { return Ok(run) };
        let question = Question::DryRun(query.gate);
        run.gates = rules
            .gates
            .iter()
            .filter(|applied| question.mode_of(applied) != GateMode::Off)
            .map(|applied| applied.gate.name.clone())
            .collect();
        if run.gates.is_empty() {
            return Ok(run);
        }
        let (first, last) = query.after.and_then(|after| after.rsplit_once('@')).unwrap_or_default();
        let visible =
            self.model.read(|snapshot| visibility.repositories(snapshot, LIST_ARTIFACTS, Some(permit.name())));
        let (mut left, mut looked) = (IMAGES_AT_ONCE, 0);
        let mut names = self.repositories_from(permit, first).await?;
        names.retain(|name| visible.has(name));
        for name in names {
            let last = if name.as_str() == first { last } else { "" };
            looked += 1;
            if left == 0 || looked > IMAGES_AT_ONCE {
                run.next = Some(format!("{name}@0"));
                break;
            }
            let at = GuardedRepository::new(std::sync::Arc::clone(&rules), &name, self.cache.proxied(&name));
            // A cursor may also count images, as all those of 0.3.0 do.
            let (mut after, mut skip) = (last.parse::<Digest>().ok(), last.parse::<usize>().unwrap_or(0));
            while skip > 0 {
                let page = self.listed_images(&at, after, skip.min(IMAGES_AT_ONCE))?;
                let Some(image) = page.last() else { break };
                (after, skip) = (Some(image.digest), skip - page.len());
                base::workers::yield_now().await;
            }
            let images = self.listed_images(&at, after, left)?;
            left -= images.len();
            let next = images.last().filter(|_| left == 0).map(|image| format!("{name}@{}", image.digest));
            self.try_images(&at, images, (question, query.only_here), &mut run).await?;
            if next.is_some() {
                run.next = next;
                break;
            }
        }
        Ok(run)
    }

    /// The pushed and cached repositories of a project, by name, starting at `first`.
    async fn repositories_from(
        &self,
        permit: &ProjectPermit,
        first: &str,
    ) -> Result<Vec<RepositoryName>, InternalError> {
        let (below, mut names) = (format!("{}/", permit.name()), self.cache.repositories(permit.name()));
        names.extend(first.parse().ok().filter(|_| first.starts_with(&below)));
        let stored = Pager::new(|last, limit| {
            let after = last.map_or(first.max(&below), RepositoryName::as_str).to_owned();
            self.store.meta().repositories(Page { after: Some(after), limit })
        });
        let stored = stored.take_while(|name| name.as_str().starts_with(&below)).collect(usize::MAX).await?;
        names.extend(stored.iter().map(|name| self.recorded_name(name)));
        let mut names: Vec<_> = names.into_iter().filter(|name| name.as_str() >= first).collect();
        names.sort_unstable_by(|one, other| one.as_str().cmp(other.as_str()));
        Ok(names)
    }

    /// The pushed and cached images of a repository, by digest.
    fn listed_images(
        &self,
        at: &GuardedRepository,
        after: Option<Digest>,
        limit: usize,
    ) -> Result<Vec<ListedImage>, InternalError> {
        let pushed = self.store.meta().last_pulls(&at.repository, after.as_ref(), limit)?;
        let mut images: Vec<_> =
            pushed.into_iter().map(|(digest, pulled)| ListedImage { digest, tags: None, pulled }).collect();
        if at.proxy.is_some() {
            let mut cached = self.cache.images(&at.repository);
            cached.retain(|image| image.is_listed && Some(image.digest) > after);
            images.extend(cached.into_iter().map(|image| ListedImage {
                digest: image.digest,
                tags: Some(image.tags.iter().take(MAX_TOLD).map(ToString::to_string).collect()),
                pulled: Some(image.used),
            }));
            images.sort_unstable_by_key(|image| image.digest);
            images.truncate(limit);
        }
        Ok(images)
    }

    /// Whether a pushed manifest is only a platform of an index, whose evaluation covers it.
    fn is_only_platform(&self, name: &RepositoryName, digest: &Digest) -> Result<bool, InternalError> {
        let meta = self.store.meta();
        Ok(!meta.parents_of(name, digest, 1)?.is_empty() && meta.tags_of(name, digest, 1)?.is_empty())
    }

    async fn try_images(
        &self,
        at: &GuardedRepository,
        images: Vec<ListedImage>,
        (question, only_here): (Question<'_>, bool),
        run: &mut GateDryRun,
    ) -> Result<(), ManifestError> {
        if !only_here {
            let digests: Vec<_> = images.iter().map(|image| image.digest).collect();
            self.content.fetch_for_page(&at.repository, &digests).await?;
        }
        for ListedImage { digest, tags, pulled } in images {
            base::workers::yield_now().await;
            if tags.is_none() && self.is_only_platform(&at.repository, &digest)? {
                continue;
            }
            let Some(facts) = self.facts(at, &digest, None).await? else {
                run.unavailable += u64::from(!only_here);
                continue;
            };
            if facts.class == ContentClass::Evidence {
                continue;
            }
            // Signatures of cached images are fetched only for a gate that is on, so this site may never have fetched
            // them.
            if !only_here || at.proxy.is_some() {
                self.content.fetch_for_page(&at.repository, &facts.children).await?;
                self.try_evidence(at, &facts, EVIDENCE_WAIT).await;
            }
            let Some(facts) = self.facts(at, &digest, None).await? else { continue };
            run.checked += 1;
            let objections = self.told(at, &facts, &self.evaluate(at, &facts, question).await?);
            if objections.is_empty() {
                continue;
            }
            let tags = match tags {
                Some(tags) => tags,
                None => {
                    let tags = self.store.meta().tags_of(&at.repository, &digest, MAX_TOLD);
                    tags?.iter().map(|tag| tag.name.to_string()).collect()
                }
            };
            let (repository, digest, pulled) =
                (at.repository.to_string(), digest.to_string(), pulled.map(api_types::time));
            run.images.push(DryRunImage {
                repository,
                digest,
                tags,
                outcome: outcome(&objections),
                objections,
                pulled,
            });
        }
        Ok(())
    }
}
