//! The repositories that policies cover and their images, as the inputs of [`protocol::placement`].
//!
//! All of it comes from records, so sites that have the same records have the same inventory, whatever they store.
//! The images of a proxy cache are those that its policies name.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base::workers::yield_now;
use content::{ArtifactError, ManifestPushes, PlacementView, indexes_of};
use model::{PlacementRules, ProjectEntry};
use protocol::identity::NodeKey;
use protocol::placement::{ImageMismatch, PlacedImage, PlacementRule};
use protocol::record::ScopeId;
use protocol::release::{self, IndexContent};
use protocol::view::Topic;
use protocol::{Digest, Reference, RepositoryName, Tag, Timestamp};
use storage::Store;
use storage::error::InternalError;
use storage::meta::{ArtifactOrder, ArtifactView, ListingRange, MetaError, MetaStore, Page, TagView};

use crate::Placement;
use crate::sync::cached::bare_image;

/// Most images, and most tags, of one repository.
const MAX_IMAGES: usize = 500_000;

/// Most images behind a policy's newest whose kind a site finds out. The newest chart may be among them.
const LOOK_BACK: usize = 64;

/// Most rounds of fetches for that in one inventory.
const KIND_ROUNDS: usize = 4;

/// A repository with more images and tags is read on the blocking pool.
const SMALL: u64 = 256;

/// Repositories scanned for one page, and images read in one transaction.
const PAGE: usize = 256;

/// One page of the repositories that any rule covers.
#[derive(Clone, Debug, Default)]
pub struct CoveredRepositories {
    /// The repositories with their projects, by name. It may be empty before the walk has ended.
    pub items: Vec<(Arc<ProjectEntry>, RepositoryName)>,
    /// The cursor of the next page; `None` after the last.
    pub next: Option<RepositoryName>,
}

/// The images of one repository, newest first by the time at which this site listed them.
#[derive(Clone, Debug, Default)]
pub struct RepositoryInventory {
    /// The images in the form that rules evaluate.
    pub images: Vec<PlacedImage>,
    /// One for each image. Empty in a proxy cache.
    pub details: Vec<ImageDetails>,
    /// The images that count as refused only because their gates can't be checked now.
    pub unchecked: BTreeSet<Digest>,
    /// The listed manifests that were read, attachments included, each with the number of its tags.
    pub(crate) listed: Vec<(Digest, u64)>,
    /// The number of tags that were read.
    pub(crate) tags: u64,
    pub(crate) indexes: BTreeMap<Digest, IndexContent>,
    /// Whether a manifest could not be fetched whose type a rule depends on.
    pub(crate) lacks_types: bool,
}

/// The facts about an image that rules don't evaluate.
#[derive(Clone, Copy, Debug)]
pub struct ImageDetails {
    /// Its size with all platforms.
    pub total: u64,
    /// Its last pull at this site.
    pub pulled: Option<Timestamp>,
    /// Whether its artifact type is known.
    pub is_typed: bool,
}

/// The manifest to which a tag attaches something: by cosign's convention, or as the referrers' fallback tag.
pub(super) fn attached_to(tag: &Tag) -> Option<Digest> {
    protocol::selection::attachment_subject(tag.as_str())
}

impl Placement {
    /// Returns the next repositories that a rule of the view covers, disabled rules included.
    pub async fn covered_repositories(
        &self,
        view: &PlacementView,
        after: Option<&RepositoryName>,
    ) -> Result<CoveredRepositories, InternalError> {
        if view.is_empty() {
            return Ok(CoveredRepositories::default());
        }
        yield_now().await;
        let page = self.store.meta().repositories(Page { after: after.map(ToString::to_string), limit: PAGE })?;
        let next = page.items.last().filter(|_| page.more).cloned();
        let cached = self.all_cached_tags(view.rules()).into_iter().map(|((name, _), _)| name);
        let cached = cached.filter(|name| Some(name) > after && next.as_ref().is_none_or(|last| name <= last));
        let names: BTreeSet<_> = page.items.into_iter().chain(cached).collect();
        let covered = |name: RepositoryName| {
            let project = self.model.read(|snapshot| snapshot.project(&name.project()).cloned())?;
            let is_covered = view.rules().of_project(&project).iter().any(|rule| rule.covers_repository(name.path()));
            is_covered.then_some((project, name))
        };
        Ok(CoveredRepositories { items: names.into_iter().filter_map(covered).collect(), next })
    }

    /// The images of a repository, for the saved policies.
    ///
    /// # Errors
    /// As [`Placement::inventory`].
    pub async fn placed_images(&self, name: &RepositoryName) -> Result<Vec<PlacedImage>, ArtifactError> {
        Ok(self.inventory(&self.model.placement_rules(), name).await?.images)
    }

    /// The images of a repository, also those that only other sites store; none if it does not exist. Records lack the
    /// artifact type, so a manifest is fetched if a rule's verdict depends on it. One that can't be fetched now has
    /// only its media type.
    ///
    /// # Errors
    /// `ArtifactError::TooMany`, and faults of the store.
    pub async fn inventory(
        &self,
        rules: &PlacementRules,
        name: &RepositoryName,
    ) -> Result<RepositoryInventory, ArtifactError> {
        self.inventory_of(rules, name, None, &[]).await
    }

    /// The same for a verdict of the saved policies on `only` some manifests. Others may be left out.
    pub(crate) async fn inventory_for(
        &self,
        rules: &PlacementRules,
        name: &RepositoryName,
        only: Option<&[Digest]>,
    ) -> Result<RepositoryInventory, ArtifactError> {
        let project = self.model.read(|snapshot| snapshot.project(&name.project()).cloned());
        let compares = |rule: &&PlacementRule| rule.covers_repository(name.path()) && rule.policy().newest > 0;
        match only {
            Some(only) if project.is_some_and(|it| rules.of_project(&it).iter().any(compares)) => {
                self.wanted_inventory(rules, name, only).await
            }
            only => self.inventory_of(rules, name, only, &[]).await,
        }
    }

    /// The same, as if the repository had `only` these manifests. Those that are `too_old` are not fetched for their kind.
    pub(crate) async fn inventory_of(
        &self,
        rules: &PlacementRules,
        name: &RepositoryName,
        only: Option<&[Digest]>,
        too_old: &[Digest],
    ) -> Result<RepositoryInventory, ArtifactError> {
        let Some(project) = self.model.read(|snapshot| snapshot.project(&name.project()).cloned()) else {
            return Ok(RepositoryInventory::default());
        };
        let mut covering = rules.of_project(&project);
        covering.retain(|rule| rule.covers_repository(name.path()));
        if let Some(proxied) = self.cache.proxied(name).filter(|_| !covering.is_empty()) {
            let images = self.cached_images(&proxied, &covering)?;
            return Ok(RepositoryInventory { images, ..RepositoryInventory::default() });
        }
        let mut found = self.read_inventory(project.scope, name, only).await?;
        let asks_for_type = |rule: &&PlacementRule| rule.is_active() && !rule.policy().media_types.is_empty();
        let mut untyped = BTreeSet::new();
        for rule in covering.iter().copied().filter(asks_for_type) {
            let mismatches = rule.mismatches(&found.images, self.clock.now());
            for ((image, details), mismatch) in found.images.iter().zip(&found.details).zip(mismatches) {
                if mismatch == Some(ImageMismatch::MediaType) && !details.is_typed {
                    untyped.insert(image.digest);
                }
            }
        }
        if !untyped.is_empty() {
            self.content.fetch_for_page(name, &Vec::from_iter(untyped.iter().copied())).await?;
            found = self.read_inventory(project.scope, name, only).await?;
        }
        let mut asked = BTreeSet::from_iter(too_old.iter().copied());
        for _ in 0..KIND_ROUNDS {
            let mut unread = self.unread_for_counts(&covering, &found.images).await;
            unread.retain(|digest| asked.insert(*digest));
            if unread.is_empty() {
                break;
            }
            self.content.fetch_for_page(name, &unread).await?;
            found = self.read_inventory(project.scope, name, only).await?;
        }
        found.lacks_types =
            self.unread_for_counts(&covering, &found.images).await.iter().any(|it| !too_old.contains(it))
                || found
                    .images
                    .iter()
                    .zip(&found.details)
                    .any(|(it, details)| !details.is_typed && untyped.contains(&it.digest));
        let counted = |images: &[PlacedImage]| {
            let counting = covering.iter().filter(|rule| rule.policy().newest > 0);
            let mismatches =
                counting.flat_map(|rule| rule.mismatches(images, self.clock.now()).into_iter().enumerate());
            mismatches.filter_map(|(at, mismatch)| mismatch.is_none().then_some(at)).collect()
        };
        found.unchecked = self.mark_refused(name, &mut found.images, &counted).await?;
        Ok(found)
    }

    /// The manifests that this site lacks, and whose kind may change which images are the newest.
    async fn unread_for_counts(&self, rules: &[&PlacementRule], images: &[PlacedImage]) -> Vec<Digest> {
        let mut unread = Vec::new();
        if rules.iter().all(|it| it.policy().newest == 0) || images.iter().all(|it| it.release.unread.is_empty()) {
            return unread;
        }
        let view = self.content.placement_view().await;
        for rule in rules.iter().filter(|rule| rule.is_active()) {
            let verdicts = rule.mismatches(images, self.clock.now());
            if verdicts.contains(&Some(ImageMismatch::NotNewest)) {
                let with = |one: Option<ImageMismatch>| images.iter().zip(&verdicts).filter(move |(_, it)| **it == one);
                let is_target = view.site(view.me()).is_some_and(|here| rule.selects_site(here));
                let older = with(Some(ImageMismatch::NotNewest)).take(if is_target { LOOK_BACK } else { 0 });
                unread.extend(with(None).chain(older).flat_map(|(image, _)| image.release.unread.iter().copied()));
            }
        }
        unread
    }

    /// The sites at which clients pushed a manifest.
    pub(super) fn pushed_by(
        &self,
        (scope, name): (ScopeId, &RepositoryName),
        digest: &Digest,
    ) -> Result<BTreeSet<NodeKey>, InternalError> {
        let heads = self.store.meta().heads(&Topic::manifest(scope, name, digest))?;
        Ok(heads.iter().filter(|head| head.value.is_some()).map(|head| head.record.author()).collect())
    }

    pub(crate) async fn read_inventory(
        &self,
        scope: ScopeId,
        name: &RepositoryName,
        only: Option<&[Digest]>,
    ) -> Result<RepositoryInventory, ArtifactError> {
        let repository = self.store.meta().repository(name)?;
        let Some(repository) = repository else { return Ok(RepositoryInventory::default()) };
        if repository.artifacts.max(repository.tags) > MAX_IMAGES as u64 {
            return Err(ArtifactError::TooMany { what: "images or tags in one repository", most: MAX_IMAGES });
        }
        let (store, own, only) = (Arc::clone(&self.store), name.clone(), only.map(<[Digest]>::to_vec));
        let read = move || read_images(&store, scope, &own, only);
        let found = if repository.artifacts + repository.tags <= SMALL {
            read()
        } else {
            self.scope.run_blocking("list the images of a repository", read).await?
        };
        let mut found = found?;
        self.model.read(|snapshot| {
            let labelled: BTreeSet<_> = snapshot.labelled().manifests(&scope, name).collect();
            for image in found.images.iter_mut().filter(|image| labelled.contains(&image.digest)) {
                image.labels = snapshot.labels_on(name, &image.digest).map(|label| label.is.name.clone()).collect();
            }
        });
        Ok(found)
    }
}

/// The images of a repository without their labels. Each list is one read, so a push can't make a page skip an image.
fn read_images(
    store: &Store,
    scope: ScopeId,
    name: &RepositoryName,
    only: Option<Vec<Digest>>,
) -> Result<RepositoryInventory, MetaError> {
    let (meta, all) = (store.meta(), ListingRange { offset: 0, limit: 2 * MAX_IMAGES });
    let (mut listed, mut all_tags) = ((Vec::<PlacedImage>::new(), Vec::<ImageDetails>::new()), Vec::<TagView>::new());
    if let Some(only) = only {
        for digest in only {
            listed.extend(meta.top_level_artifact(name, digest)?.map(untagged_image));
            all_tags.extend(meta.tags_of(name, &digest, all.limit)?);
        }
    } else {
        let views = meta.artifacts(name, ArtifactOrder::Newest, all)?.map(|page| page.items).unwrap_or_default();
        listed.extend(views.into_iter().map(untagged_image));
        all_tags = meta.shown_tags(name, all)?.map(|page| page.items).unwrap_or_default();
    }
    all_tags.sort_unstable_by(|one, other| (&one.digest, one.name.as_str()).cmp(&(&other.digest, other.name.as_str())));
    let ((mut images, mut details), mut attachments) = (listed, BTreeSet::new());
    let count =
        |digest| all_tags.partition_point(|it| it.digest <= digest) - all_tags.partition_point(|it| it.digest < digest);
    let (listed, mut indexes) =
        (images.iter().map(|it| (it.digest, count(it.digest) as u64)).collect(), BTreeMap::new());
    for page in images.chunks_mut(PAGE) {
        let digests: Vec<_> = page.iter().map(|image| image.digest).collect();
        for (image, (heads, is_child)) in page.iter_mut().zip(meta.manifest_heads((scope, name), &digests)?) {
            let Some(tags) = own_tags(meta, name, image.digest, &all_tags)? else {
                attachments.insert(image.digest);
                continue;
            };
            // The time in the image's row is that of the first record that reached this site, and differs between sites.
            let pushes = ManifestPushes::of(heads);
            image.pushed = tags.iter().map(|tag| tag.pushed).max().or_else(|| pushes.pushed()).unwrap_or(image.pushed);
            image.first_pushed = pushes.first_pushed(image.pushed);
            image.tags = tags.iter().map(|tag| tag.name.to_string()).collect();
            image.tags.shrink_to_fit();
            if let children @ [first, ..] = pushes.children() {
                let first = meta.artifact(name, &Reference::Digest(*first))?;
                let types = first.map(|view| untagged_image(view).0.types).unwrap_or_default();
                indexes.insert(image.digest, IndexContent { children: children.to_vec(), types });
            }
            if is_child {
                image.indexes = indexes_of(meta, name, image.digest)?;
            }
        }
    }
    let mut stays = images.iter().map(|image| !attachments.contains(&image.digest));
    details.retain(|_| stays.next() == Some(true));
    images.retain(|image| !attachments.contains(&image.digest));
    release::group(&mut images, &indexes);
    Ok(RepositoryInventory {
        images,
        details,
        unchecked: BTreeSet::new(),
        listed,
        tags: all_tags.len() as u64,
        indexes,
        lacks_types: false,
    })
}

/// Consumes the row, so that a large repository is not in memory twice.
fn untagged_image(view: ArtifactView) -> (PlacedImage, ImageDetails) {
    let details = ImageDetails { total: view.total, pulled: view.pulled, is_typed: view.artifact_type.is_some() };
    let types = [view.media_type].into_iter().chain(view.artifact_type).map(|it| it.as_str().to_owned()).collect();
    (PlacedImage { types, ..bare_image(view.digest, view.pushed) }, details)
}

/// The tags of a manifest among `all`, which are sorted by digest. `None` if they only attach it to another image.
fn own_tags<'a>(
    meta: &MetaStore,
    name: &RepositoryName,
    digest: Digest,
    all: &'a [TagView],
) -> Result<Option<Vec<&'a TagView>>, MetaError> {
    let (mut tags, mut is_attached) = (Vec::new(), false);
    let (start, end) =
        (all.partition_point(|tag| tag.digest < digest), all.partition_point(|tag| tag.digest <= digest));
    for tag in &all[start..end] {
        // A signature whose image is in another repository counts as an image of its own.
        match attached_to(&tag.name).filter(|subject| *subject != digest) {
            Some(subject) if meta.artifact(name, &Reference::Digest(subject))?.is_some() => is_attached = true,
            _ => tags.push(tag),
        }
    }
    Ok((!is_attached || !tags.is_empty()).then_some(tags))
}
