//! Evaluation of a run that deletes images: the rules' verdict on each, and the guards that keep it. Retention and the
//! deletion of untagged images share it. State: the inputs of one run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api_types::retention::{RetentionPreview, RetentionTotals, RetentionVerdict};
use auth::policy::{ProjectPermit, Resource, Verb};
use base::workers::yield_now;
use content::{ArtifactError, KeepReason, PlacementView, Remover};
use model::{ModelSnapshot, ProjectEntry, StoredItem as _};
use placement::{MANUAL, bare_image};
use protocol::placement::PlacedImage;
use protocol::record::RecordKind;
use protocol::record::governed::{Label, PlacementPolicy};
use protocol::release::ReleaseKind;
use protocol::retention::{IN_USE, KeptBecause, LastPulls, RetentionRules};
use protocol::view::ImmutableTags;
use protocol::{Digest, RepositoryName, Timestamp};
use resources::show_date;
use storage::error::InternalError;
use storage::meta::{ListingRange, TagVersion};

use super::confirmation::Deletions;
use super::needed::NeededImages;
use super::site_pulls::SitePulls;
use super::{RetentionError, permitted, rules_of};
use crate::Lifecycle;

/// The age at which a run queries the sites for their pulls again.
const PULLS_STALE: Duration = Duration::from_secs(60);

/// The most indexes of one manifest that its pull counts for.
const MAX_PARENTS: usize = 10_000;

/// The most conflicts that a dry run reads.
const MAX_CONFLICTS: usize = 10_000;

/// The most sites or tags that a warning names.
const NAMED: usize = 10;

/// The filters and paging of a dry run's image list.
#[derive(Clone, Copy, Debug)]
pub struct PreviewQuery<'a> {
    /// Only those of this repository, named with its project. The totals are then of this one too.
    pub repository: Option<&'a str>,
    /// Only those that would be deleted.
    pub only_deleted: bool,
    /// The range of the list to return.
    pub slice: ListingRange,
}

/// The inputs of one run.
#[derive(Debug)]
pub(crate) struct RetentionSurvey {
    lifecycle: Lifecycle,
    pub(super) project: Arc<ProjectEntry>,
    pub(super) began: Timestamp,
    pub(super) totals: RetentionTotals,
    rules: Arc<RetentionRules>,
    fingerprint: [u8; 32],
    pulls: SitePulls,
    needed: NeededImages,
    /// The time of the last query to the sites, on the monotonic clock.
    asked: Option<Duration>,
    /// In a dry run, the images that tags in conflict name.
    disputed: BTreeMap<RepositoryName, BTreeSet<Digest>>,
    /// For each guard, the number of images that only it keeps.
    guarded: BTreeMap<String, u64>,
    /// The tags of images to be deleted that look like versions but do not count as one, each with its repository.
    overlooked: Vec<String>,
    /// For each child of an index in the repository that was evaluated last, the number of its indexes.
    pub(super) index_counts: BTreeMap<Digest, usize>,
}

/// The outcome for one repository.
#[derive(Default)]
struct RepositoryVerdicts {
    verdicts: Vec<RetentionVerdict>,
    /// As in [`RetentionSurvey`].
    guarded: BTreeMap<String, u64>,
    overlooked: Vec<String>,
}

fn listed(sites: &[String]) -> String {
    let mut names: Vec<_> = sites.iter().map(String::as_str).collect();
    names.sort_unstable();
    let rest = names.split_off(names.len().min(NAMED)).len();
    if rest == 0 { names.join(", ") } else { format!("{} and {rest} more", names.join(", ")) }
}

fn words(why: KeptBecause<'_>) -> String {
    match why {
        KeptBecause::Rule(rule) => format!("rule {}", rule.name),
        KeptBecause::UnclearRule(rule) => format!("the rule {} is in conflict or needs a newer version", rule.name),
        KeptBecause::Pulled(_) => "needed at a site or pulled in the last 30 days".to_owned(),
        KeptBecause::Copied => "copied here in the last 7 days".to_owned(),
        KeptBecause::Attachment => "signature or attachment of an image that is not here".to_owned(),
        KeptBecause::PushedMeanwhile => "pushed after the run began".to_owned(),
    }
}

/// Whether a policy is a preheat that does not run automatically. Only automatic ones affect retention; in Harbor none
/// does.
fn is_idle_preheat(policy: &PlacementPolicy) -> bool {
    policy.preheat && !policy.unreadable && (policy.disabled || policy.schedule == MANUAL)
}

/// Names an enabled rule that asks for a label which does not exist. It would keep nothing.
fn missing_label(snapshot: &ModelSnapshot, project: &ProjectEntry) -> Option<String> {
    let labels = [None, Some(project.scope)].into_iter().flat_map(|scope| Label::all(snapshot, scope));
    let known: BTreeSet<String> = labels.map(|label| label.name).collect();
    rules_of(snapshot, project).iter().filter(|rule| !rule.disabled).find_map(|rule| {
        let label = rule.labels.difference(&known).next()?;
        Some(format!("the rule {} names the label {label}, which does not exist", rule.name))
    })
}

impl RetentionSurvey {
    pub(crate) fn new(lifecycle: &Lifecycle, project: Arc<ProjectEntry>, began: Timestamp) -> Self {
        let fingerprint = lifecycle.retention_fingerprint(&project);
        let rules = Arc::new(RetentionRules::new(lifecycle.model.read(|snapshot| rules_of(snapshot, &project))));
        let mut survey = Self {
            lifecycle: lifecycle.clone(),
            project,
            began,
            totals: RetentionTotals::default(),
            rules,
            fingerprint,
            pulls: SitePulls::default(),
            needed: NeededImages::default(),
            asked: None,
            disputed: BTreeMap::new(),
            guarded: BTreeMap::new(),
            overlooked: Vec::new(),
            index_counts: BTreeMap::new(),
        };
        if survey.rules.is_empty() {
            survey.warn("the project has no enabled retention rule, so nothing is deleted".to_owned());
        } else if survey.project.proxied.is_some() {
            survey.warn("retention does not apply to a proxy cache: limit it with proxy_cache_bytes".to_owned());
        }
        survey
    }

    pub(super) fn warn(&mut self, warning: String) {
        if !self.totals.warnings.contains(&warning) && self.totals.warnings.len() < NAMED {
            self.totals.warnings.push(warning);
        }
    }

    /// Counts images that no rule keeps, and that a guard does.
    pub(super) fn count_guarded(&mut self, guard: String, images: u64) {
        *self.guarded.entry(guard).or_default() += images;
    }

    /// Adds the warnings about the run as a whole.
    pub(super) fn finish(&mut self, dry_run: bool) {
        if self.totals.deleted_images == 0 && !self.guarded.is_empty() {
            let guards: Vec<_> = self.guarded.iter().map(|(guard, images)| format!("{guard}: {images}")).collect();
            self.warn(format!(
                "nothing is deleted, because guards protect the images that no rule keeps ({})",
                listed(&guards)
            ));
        }
        if dry_run && !self.overlooked.is_empty() {
            let tags = listed(&self.overlooked);
            self.warn(format!(
                "these tags look like versions but do not count as one, so they would be deleted: {tags}. To keep \
                 them, add a rule with a pattern of tags"
            ));
        }
    }

    /// Whether the rules are still those with which the run began.
    pub(crate) fn is_current(&self) -> bool {
        self.lifecycle.retention_fingerprint(&self.project) == self.fingerprint
    }

    /// Whether all sites answered. If not, an image may come back by a tag that is not known here yet.
    pub(super) const fn received_all(&self) -> bool {
        self.pulls.passed_over.is_empty()
    }

    /// Finds the images of tags in conflict. Only a dry run needs this walk over all topics: the store spares them in a run.
    pub(super) async fn read_conflicts(&mut self) -> Result<(), InternalError> {
        let store = Arc::clone(&self.lifecycle.store);
        let read = move || store.meta().conflicts(MAX_CONFLICTS);
        let conflicts = self.lifecycle.scope.run_blocking("list the tags in conflict", read).await??;
        for conflict in conflicts {
            let is_tag_here = conflict.topic.scope == self.project.scope && conflict.topic.kind == RecordKind::TAG;
            let Some((name, _)) = conflict.topic.key.as_tag().filter(|_| is_tag_here) else { continue };
            let named = conflict.heads.iter().filter_map(|head| TagVersion::read(head).ok()?.digest);
            self.disputed.entry(name).or_default().extend(named);
        }
        Ok(())
    }

    /// The repositories that the rules cover, by name.
    pub(super) async fn repositories(&self) -> Result<Vec<RepositoryName>, InternalError> {
        let mut names =
            self.lifecycle.store.meta().walk_repositories(Some(&self.project.name)).collect(usize::MAX).await?;
        names.retain(|name| self.rules.cover(name.path()));
        Ok(names)
    }

    async fn refresh_pulls(&mut self) -> Result<(), InternalError> {
        if self.asked.is_some_and(|at| self.lifecycle.clock.monotonic() < at + PULLS_STALE) {
            return Ok(());
        }
        self.pulls = self.lifecycle.pulls_at_all_sites(&self.project, self.rules.pull_horizon()).await?;
        self.asked = Some(self.lifecycle.clock.monotonic());
        if !self.pulls.awaited.is_empty() {
            let sites = listed(&self.pulls.awaited);
            self.warn(format!(
                "no answer from {sites}: nothing is deleted, because any image may be in use there. To go on without a \
                 site, name it in the project's retention_without_sites"
            ));
        }
        if !self.pulls.passed_over.is_empty() {
            let sites = listed(&self.pulls.passed_over);
            self.warn(format!("no answer from {sites} (retention_without_sites): pulls there do not count"));
        }
        if !self.pulls.disagreeing.is_empty() {
            let sites = listed(&self.pulls.disagreeing);
            self.warn(format!("the rules differ at {sites}: nothing is deleted until the change has arrived"));
        }
        Ok(())
    }

    /// The images of a repository. Records lack the artifact type, so manifests are fetched if a rule counts by it.
    async fn images(&self, view: &PlacementView, name: &RepositoryName) -> Result<Vec<PlacedImage>, ArtifactError> {
        let found = self.lifecycle.placement.inventory(view.rules(), name).await?;
        let untyped: Vec<Digest> = found.images.iter().flat_map(|image| &image.release.unread).copied().collect();
        if untyped.is_empty() || !self.rules.count_in(name.path()) {
            return Ok(found.images);
        }
        self.lifecycle.content.fetch_for_page(name, &untyped).await?;
        Ok(self.lifecycle.placement.inventory(view.rules(), name).await?.images)
    }

    /// The verdicts on the images of a repository, newest first.
    pub(super) async fn evaluate(&mut self, name: &RepositoryName) -> Result<Vec<RetentionVerdict>, RetentionError> {
        self.refresh_pulls().await?;
        let (judging, images) = self.gather(name, Remover::Retention).await?;
        let evaluated =
            self.lifecycle.scope.drive("judge the images of a repository", move || judging.evaluate(images));
        let RepositoryVerdicts { verdicts, guarded, overlooked } = evaluated.await??;
        for (guard, images) in guarded {
            self.count_guarded(guard, images);
        }
        self.overlooked.extend(overlooked);
        Ok(verdicts)
    }

    /// What keeps the untagged manifests of a repository. `complete` are those whose push is known to have ended.
    ///
    /// The sites are asked only once this site knows of no reason for one of the `candidates`. Each tag keeps one version
    /// for a rollback, and an hourly run must not query every site for it.
    pub(crate) async fn untagged_guards(
        &mut self,
        name: &RepositoryName,
        candidates: &[(Digest, Timestamp)],
        complete: &Arc<BTreeSet<Digest>>,
    ) -> Result<UntaggedGuards, ArtifactError> {
        loop {
            if self.asked.is_some() {
                self.refresh_pulls().await?;
            } else if self.pulls.last.is_empty() {
                self.pulls = self.lifecycle.pulls_at_this_site(&self.project, self.rules.pull_horizon()).await?;
            }
            let (mut judging, images) = self.gather(name, Remover::Untagged).await?;
            // A later round evaluates the repository again.
            self.pulls.last.insert(name.clone(), judging.pulls.clone());
            judging.complete = Arc::clone(complete);
            let guards = self.lifecycle.scope.drive("judge untagged images", move || judging.untagged_guards(images));
            let guards = guards.await??;
            if self.asked.is_some() || candidates.iter().all(|(digest, pushed)| guards.keeps(digest, *pushed)) {
                return Ok(guards);
            }
            self.refresh_pulls().await?;
        }
    }

    /// The images of a repository, and all that may keep them. Until the sites have been asked, it has only local facts.
    async fn gather(
        &mut self,
        name: &RepositoryName,
        remover: Remover,
    ) -> Result<(RepositoryJudging, Vec<PlacedImage>), ArtifactError> {
        let view = self.lifecycle.content.placement_view().await;
        let mut images = self.images(&view, name).await?;
        let (placement, pulls) = (&self.lifecycle.placement, self.pulls.last.remove(name).unwrap_or_default());
        let counted = |images: &[PlacedImage]| self.rules.counted(name.path(), images, &pulls, self.began);
        let unchecked = placement.mark_refused(name, &mut images, &counted).await?;
        let is_shared = self.asked.is_some() && view.sites_for(&self.project).nth(1).is_some();
        let fallbacks = if is_shared { placement.fallbacks_at_sites(name).await? } else { BTreeSet::new() };
        let mut previous = BTreeSet::new();
        for tag in images.iter().filter(|it| it.release.kind != ReleaseKind::BuildCache).flat_map(|image| &image.tags) {
            let Ok(tag) = tag.parse() else { continue };
            previous.extend(placement.previous_version(name, &tag).await?);
            tokio::task::coop::consume_budget().await;
        }

        self.needed.update(&self.lifecycle, &self.project).await?;
        self.needed.add(&self.lifecycle, std::mem::take(&mut self.pulls.needed), "a deployment at another site")?;

        let children = images.iter().filter(|image| !image.indexes.is_empty());
        self.index_counts = children.map(|image| (image.digest, image.indexes.len())).collect();
        let missing = self.lifecycle.model.read(|snapshot| missing_label(snapshot, &self.project));
        let missing = missing.filter(|_| self.rules.cover(name.path()));
        if let Some(why) = &missing {
            self.warn(format!(
                "{why}: nothing is deleted until you edit the rule, or create the label and put it on the images"
            ));
        }
        let doubt = match (&self.pulls.awaited[..], &self.pulls.disagreeing[..]) {
            ([], []) => missing.map(|why| format!("no rule keeps it, but {why}")),
            ([], sites) => Some(format!("no rule keeps it, but the rules differ at {}", listed(sites))),
            (sites, _) => Some(format!("no rule keeps it, but it may be in use at {}", listed(sites))),
        };
        let judging = RepositoryJudging {
            lifecycle: self.lifecycle.clone(),
            project: Arc::clone(&self.project),
            name: name.clone(),
            rules: Arc::clone(&self.rules),
            pulls,
            in_use: Arc::clone(&self.pulls.in_use),
            needed: self.needed.of(name).cloned().unwrap_or_default(),
            fallbacks,
            previous,
            unchecked,
            disputed: self.disputed.remove(name).unwrap_or_default(),
            began: self.began,
            view,
            doubt,
            remover,
            complete: Arc::default(),
        };
        Ok((judging, images))
    }

    /// Whether a deployment names an image, also one that has been pushed since the repository was evaluated.
    pub(crate) async fn is_needed_now(
        &mut self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<bool, InternalError> {
        self.needed.update(&self.lifecycle, &self.project).await?;
        Ok(self.needed.of(name).is_some_and(|needed| needed.contains_key(digest)))
    }

    /// Adds verdicts to the totals.
    pub(super) fn count(&mut self, verdicts: &[RetentionVerdict]) {
        self.totals.images += verdicts.len() as u64;
        for verdict in verdicts.iter().filter(|verdict| !verdict.kept) {
            self.totals.deleted_images += 1;
            self.totals.deleted_tags += verdict.tags.len() as u64;
        }
    }
}

/// The inputs for one repository.
struct RepositoryJudging {
    lifecycle: Lifecycle,
    project: Arc<ProjectEntry>,
    name: RepositoryName,
    rules: Arc<RetentionRules>,
    pulls: LastPulls,
    in_use: Arc<BTreeSet<Digest>>,
    /// The images that deployments name, each with one of those.
    needed: BTreeMap<Digest, String>,
    fallbacks: BTreeSet<Digest>,
    previous: BTreeSet<Digest>,
    unchecked: BTreeSet<Digest>,
    disputed: BTreeSet<Digest>,
    began: Timestamp,
    view: PlacementView,
    /// The reason why no image may be deleted, if any.
    doubt: Option<String>,
    remover: Remover,
    /// The untagged manifests for which no index is expected.
    complete: Arc<BTreeSet<Digest>>,
}

/// The reasons to keep the untagged manifests of one repository.
pub(crate) struct UntaggedGuards {
    judging: RepositoryJudging,
    /// The images that had a reason when the repository was read.
    kept: BTreeSet<Digest>,
}

impl UntaggedGuards {
    /// Whether a manifest stays. A referrer is no image, and an override or a pending tag may be new, so the guards are
    /// asked again.
    pub(crate) fn keeps(&self, digest: &Digest, pushed: Timestamp) -> bool {
        self.kept.contains(digest) || self.judging.kept_by(&bare_image(*digest, pushed), None, None, None).is_some()
    }

    /// The reason why the other manifests may not be deleted either, if any.
    pub(crate) fn doubt(&self) -> Option<&str> {
        self.judging.doubt.as_deref()
    }
}

impl RepositoryJudging {
    /// A client that pulls one platform by its digest uses the index too.
    fn count_pulls_for_indexes(&mut self) -> Result<(), InternalError> {
        let mut open: Vec<(Digest, Timestamp)> = self.pulls.iter().map(|(digest, at)| (*digest, *at)).collect();
        while let Some((digest, at)) = open.pop() {
            for parent in self.lifecycle.store.meta().parents_of(&self.name, &digest, MAX_PARENTS)? {
                if self.pulls.get(&parent).is_none_or(|known| *known < at) {
                    self.pulls.insert(parent, at);
                    open.push((parent, at));
                }
            }
        }
        Ok(())
    }

    /// For each image, a replication policy that wants it at some site. Pausing a policy does not release its images,
    /// unless it is a preheat policy.
    fn wanting_policies(&self, images: &[PlacedImage]) -> Vec<Option<&str>> {
        let mut wanting = vec![None; images.len()];
        let rules = self.view.rules().of_project(&self.project).into_iter();
        let is_about = |rule: &&protocol::placement::PlacementRule| {
            rule.covers_project(self.project.name.as_str()) && rule.covers_repository(self.name.path())
        };
        for rule in rules.filter(is_about).filter(|rule| !is_idle_preheat(rule.policy())) {
            let policy = rule.policy();
            let has_site = self.view.sites_for(&self.project).any(|site| rule.selects_site(site));
            let last_of_repository = self.pulls.values().max().copied();
            for ((image, mismatch), found) in images.iter().zip(rule.mismatches(images, self.began)).zip(&mut wanting) {
                let suits = rule.suits_pulls(self.pulls.get(&image.digest).copied(), last_of_repository, self.began);
                if policy.unreadable || (has_site && mismatch.is_none() && suits) {
                    found.get_or_insert(policy.name.as_str());
                }
            }
        }
        wanting
    }

    /// The reason why an image stays, apart from its indexes.
    fn kept_by(
        &self,
        image: &PlacedImage,
        by_rule: Option<KeptBecause<'_>>,
        policy: Option<&str>,
        immutable: Option<&ImmutableTags>,
    ) -> Option<String> {
        let (lifecycle, name) = (&self.lifecycle, &self.name);
        let among = |kept: &BTreeSet<Digest>, why: &str| kept.contains(&image.digest).then(|| why.to_owned());
        let found = self.remover.kept_by(|reason| match reason {
            KeepReason::Rule => by_rule.map(words),
            KeepReason::Immutable => image
                .tags
                .iter()
                .find_map(|tag| immutable?.rule_for(name, tag))
                .map(|rule| format!("immutable by the rule {rule}")),
            KeepReason::Conflict => among(&self.disputed, "a tag in conflict names it"),
            KeepReason::Policy => policy.map(|policy| format!("wanted by the replication policy {policy}")),
            KeepReason::PendingTag => {
                lifecycle.gates.is_awaited(name, &image.digest).then(|| "a pending tag waits for it".to_owned())
            }
            KeepReason::TagOverride => lifecycle
                .registry
                .is_kept_by_override(name, &image.digest, &image.tags)
                .then(|| "a tag override needs it".to_owned()),
            KeepReason::Rollback => among(&self.previous, "a rollback of its tag goes back to it"),
            KeepReason::InUse => among(&self.in_use, "in use at a site, by its last answer"),
            KeepReason::Deployment => self.needed.get(&image.digest).map(|it| format!("needed by {it}")),
            KeepReason::Fallback => {
                among(&self.fallbacks, "a site serves it while it can't get the tag's newest version")
            }
            KeepReason::Unchecked => {
                among(&self.unchecked, "may be among the newest that can be pulled: its gates can't be checked now")
            }
            KeepReason::RecentPull => {
                let pulled = self.pulls.get(&image.digest).filter(|at| self.began.since(**at) <= IN_USE);
                pulled.map(|at| words(KeptBecause::Pulled(*at)))
            }
            KeepReason::RunningPush => {
                let may_be_a_part = image.tags.is_empty()
                    && !self.complete.contains(&image.digest)
                    && !lifecycle.store.is_past_lease(image.pushed, self.began);
                may_be_a_part.then(|| "just pushed without a tag: an index may follow".to_owned())
            }
            // These reasons are about one site's copy, or about a cache.
            KeepReason::PushedHere | KeepReason::RecentFetch | KeepReason::Pinned => None,
        });
        found.map(|(_, why)| why)
    }

    async fn untagged_guards(mut self, images: Vec<PlacedImage>) -> Result<UntaggedGuards, InternalError> {
        self.count_pulls_for_indexes()?;
        let reasons = self.reasons(&images, &mut BTreeMap::new()).await;
        let kept = images.iter().zip(reasons).filter_map(|(image, reason)| reason.map(|_| image.digest)).collect();
        Ok(UntaggedGuards { judging: self, kept })
    }

    /// For each image, the rule or guard that keeps it, apart from its indexes. Counts the guards.
    async fn reasons(&self, images: &[PlacedImage], guarded: &mut BTreeMap<String, u64>) -> Vec<Option<String>> {
        let (lifecycle, name) = (&self.lifecycle, &self.name);
        let by_rules = self.rules.evaluate(name.path(), images, &self.pulls, self.began);
        let (wanting, immutable) = (self.wanting_policies(images), lifecycle.projects.immutable_tags(name));
        let mut reasons = Vec::with_capacity(images.len());
        for ((image, by_rule), policy) in images.iter().zip(by_rules).zip(wanting) {
            let reason = self.kept_by(image, by_rule, policy, Some(&immutable));
            if let Some(guard) = &reason
                && !matches!(by_rule, Some(KeptBecause::Rule(_) | KeptBecause::Attachment))
            {
                *guarded.entry(guard.clone()).or_default() += 1;
            }
            reasons.push(match (reason, by_rule) {
                (Some(reason), Some(KeptBecause::Pulled(at))) => Some(format!("{reason} ({})", show_date(at))),
                (reason, _) => reason,
            });
            if reasons.len().is_multiple_of(1024) {
                yield_now().await;
            }
        }
        reasons
    }

    async fn evaluate(mut self, mut images: Vec<PlacedImage>) -> Result<RepositoryVerdicts, InternalError> {
        self.count_pulls_for_indexes()?;
        images.sort_unstable_by(|a, b| b.cmp_age(a));
        let (mut found, path) = (RepositoryVerdicts::default(), self.name.path());
        let reasons = self.reasons(&images, &mut found.guarded).await;
        let named: BTreeSet<Digest> = images.iter().flat_map(|image| &image.indexes).copied().collect();
        let indexes = images.iter().zip(&reasons).filter(|(image, _)| named.contains(&image.digest));
        let stays: BTreeMap<Digest, bool> = indexes.map(|(index, why)| (index.digest, why.is_some())).collect();
        for (image, reason) in images.into_iter().zip(reasons) {
            // An index that is not an image, such as a list of referrers, is not evaluated and stays.
            let unjudged = image.indexes.first().filter(|_| !image.indexes.iter().any(|it| stays.contains_key(it)));
            let index = image.indexes.iter().find(|index| stays.get(*index) == Some(&true)).or(unjudged);
            let reason = reason
                .or_else(|| index.map(|index| format!("part of the index {index}")))
                .or_else(|| self.doubt.clone());
            let (kept, mut reason) = (reason.is_some(), reason.unwrap_or_else(|| "no rule keeps it".to_owned()));
            if !kept && let Some(tag) = self.rules.overlooked_tag(path, &image.tags) {
                reason = format!("{reason}: {tag} does not count as a version");
                found.overlooked.push(format!("{path}:{tag}"));
            }
            let (repository, pushed) = (path.to_owned(), api_types::time(image.first_pushed));
            found.verdicts.push(RetentionVerdict {
                repository,
                digest: image.digest,
                tags: image.tags,
                pushed,
                kept,
                reason,
            });
        }
        Ok(found)
    }
}

impl Lifecycle {
    /// Previews a run. It writes nothing, and works at every site.
    #[base::boxed]
    pub async fn preview_retention<'a>(
        &self,
        permit: &ProjectPermit,
        query: PreviewQuery<'a>,
    ) -> Result<RetentionPreview, RetentionError> {
        permitted(permit, Resource::TagRetention, Verb::Read)?;
        let mut survey = RetentionSurvey::new(self, Arc::clone(permit.project()), self.clock.now());
        survey.read_conflicts().await?;
        let (mut preview, mut skip) = (RetentionPreview::default(), query.slice.offset);
        let mut deletions = Deletions::default();
        for name in survey.repositories().await? {
            if query.repository.is_some_and(|only| only != name.as_str()) {
                continue;
            }
            let verdicts = survey.evaluate(&name).await?;
            survey.count(&verdicts);
            deletions.add(&verdicts);
            for verdict in verdicts.into_iter().filter(|verdict| !(query.only_deleted && verdict.kept)) {
                if skip > 0 {
                    skip -= 1;
                } else if preview.verdicts.len() < query.slice.limit {
                    preview.verdicts.push(verdict);
                } else {
                    preview.more = true;
                }
            }
        }
        survey.finish(true);
        preview.fingerprint = Some(deletions.fingerprint(&survey));
        Ok(RetentionPreview { totals: survey.totals, ..preview })
    }
}
