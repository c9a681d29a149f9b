//! Chooses the manifests and blobs of a bundle.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base::workers::yield_now;
use cache::ProxiedRepository;
use content::{ArtifactError, FetchObstacle, ImageFetch, ImagePart, ImageParts, PartRole, PlacementView, Purpose};
use model::ProjectEntry;
use model::TypedImage;
use protocol::pattern::matches;
use protocol::placement::{PlacedImage, PlacementRule};
use protocol::record::{RecordKey, ScopeId};
use protocol::{Digest, Reference, RepositoryName};
use serde_json::{Value, json};
use storage::meta::ManifestLocation;
use transfer::FetchError;

use super::BundleError;
use super::export::Order;
use super::format::{CachedPart, MAX_PARTS, ManifestPart};
use super::inventory::manifest_mark;
use crate::Bundles;

/// Most tags of one manifest that the layout's index names.
const MAX_TAGS: usize = 10_000;

/// The export stops trying after this many consecutive fetches that reached no site.
const MAX_UNREACHABLE: u32 = 8;

/// The images to export from one repository, each with its platforms; none means all.
type Wanted = BTreeMap<Digest, BTreeSet<String>>;

/// A manifest that the layout's index may name, and the parts that the bundle must hold for that.
#[derive(Debug)]
struct Listed {
    descriptors: Vec<Value>,
    parts: Vec<Digest>,
}

/// The content of a bundle.
#[derive(Debug, Default)]
pub(super) struct Content {
    pub(super) manifests: BTreeMap<Digest, ManifestPart>,
    pub(super) blobs: BTreeMap<Digest, u64>,
    /// For each blob, one of its repositories, and the blobs that the receiver has stated to hold in all of them.
    pub(super) bases: BTreeMap<Digest, (RepositoryName, Arc<BTreeSet<Digest>>)>,
    pub(super) images: u64,
    /// Children before their index.
    pub(super) cached: Vec<CachedPart>,
    /// The projects of those images.
    pub(super) scopes: BTreeSet<ScopeId>,
    /// The keys of the records that describe them: manifests, verdicts and tags.
    pub(super) keys: BTreeSet<(ScopeId, RecordKey)>,
    /// Manifest marks: of those in the bundle, and of the live and the completely stored ones in the receiver's
    /// projects.
    pub(super) sent: BTreeSet<u64>,
    pub(super) alive: BTreeSet<u64>,
    pub(super) whole: BTreeSet<u64>,
    /// Images that were selected, whether or not the receiver has them.
    pub(super) selected: u64,
    pub(super) problems: Vec<String>,
    pub(super) notes: BTreeSet<String>,
    listed: Vec<Listed>,
    unreachable: u32,
}

impl Content {
    fn add_blob(&mut self, part: &ImagePart, image: &Image<'_>) {
        let stated = &image.has_there.stated;
        self.blobs.insert(part.digest, part.size);
        let (first, held) = self.bases.entry(part.digest).or_insert_with(|| (image.name.clone(), Arc::clone(stated)));
        if first != image.name {
            *held = Arc::new(&**held & &**stated);
        }
    }

    pub(super) fn has(&self, digest: &Digest) -> bool {
        self.manifests.contains_key(digest) || self.blobs.contains_key(digest)
    }

    /// The layout's `index.json`. It names only images that are complete in this bundle, since other tools fail on the
    /// rest.
    pub(super) fn index(&self) -> Vec<u8> {
        let whole = self.listed.iter().filter(|listed| listed.parts.iter().all(|digest| self.has(digest)));
        let mut seen = BTreeSet::new();
        let manifests: Vec<_> =
            whole.flat_map(|listed| &listed.descriptors).filter(|one| seen.insert(one.to_string())).collect();
        let index = json!({ "schemaVersion": 2, "mediaType": protocol::media_type::OCI_INDEX, "manifests": manifests });
        index.to_string().into_bytes()
    }
}

fn is_called(rule: &PlacementRule, project: &ProjectEntry, name: &str) -> bool {
    let own = name.strip_prefix(project.name.as_str()).and_then(|rest| rest.strip_prefix('/'));
    [Some(name), own].into_iter().flatten().any(|name| name.eq_ignore_ascii_case(&rule.policy().name))
}

fn want(wanted: &mut Wanted, image: Digest, platforms: &BTreeSet<String>) {
    let known = wanted.entry(image).or_insert_with(|| platforms.clone());
    if platforms.is_empty() || known.is_empty() {
        known.clear();
    } else {
        known.extend(platforms.iter().cloned());
    }
}

impl Bundles {
    /// Scans all repositories for the images to export and for this site's inventory.
    pub(super) async fn choose_content(&self, order: &Order) -> Result<Content, BundleError> {
        let (view, mut content) = (self.content.placement_view().await, Content::default());
        self.check_policies(order, &view)?;
        let mut unmatched = order.request.images.iter().collect::<BTreeSet<_>>();
        let mut repositories = self.store.meta().walk_repositories(None);
        let mut all = Vec::new();
        while let Some(name) = repositories.next().await? {
            yield_now().await;
            let project = self.model.read(|snapshot| snapshot.project(&name.project()).cloned());
            all.extend(project.filter(|project| project.proxied.is_none()).map(|project| (project, name)));
        }
        for project in
            self.model.read(|snapshot| Vec::from_iter(snapshot.projects().filter(|it| it.proxied.is_some()).cloned()))
        {
            all.extend(self.cache.repositories(&project.name).into_iter().map(|name| (Arc::clone(&project), name)));
        }
        let mut wanted = BTreeMap::<RepositoryName, Wanted>::new();
        for (project, name) in &all {
            yield_now().await;
            let images = self.wanted_images(order, &view, (project, name), &mut unmatched).await?;
            self.add_with_needed_images(name, images, &mut wanted).await?;
        }
        for (project, name) in &all {
            yield_now().await;
            self.add_repository(order, (project, name), &wanted, &mut content).await?;
        }
        match unmatched.first() {
            Some(image) => Err(BundleError::Absent(format!(
                "no image matches {image:?}: name it as PROJECT/REPOSITORY:TAG, without the registry's host. An image \
                 of a proxy cache must be cached here: see `portolan prefetch`"
            ))),
            None => Ok(content),
        }
    }

    /// Adds images to `wanted`, and for the deployments among them the images that those need.
    async fn add_with_needed_images(
        &self,
        name: &RepositoryName,
        images: Wanted,
        wanted: &mut BTreeMap<RepositoryName, Wanted>,
    ) -> Result<(), ArtifactError> {
        self.content.fetch_for_page(name, &Vec::from_iter(images.keys().copied())).await?;
        for (digest, platforms) in images {
            want(wanted.entry(name.clone()).or_default(), digest, &platforms);
            if !self.content.images_named_by(name, digest)?.is_empty() {
                for needed in self.content.fetch_needed_manifests(name, digest).await? {
                    want(wanted.entry(needed.repository).or_default(), needed.digest, &platforms);
                }
            }
            tokio::task::coop::consume_budget().await;
        }
        Ok(())
    }

    async fn add_repository(
        &self,
        order: &Order,
        (project, name): (&ProjectEntry, &RepositoryName),
        all: &BTreeMap<RepositoryName, Wanted>,
        content: &mut Content,
    ) -> Result<(), BundleError> {
        let none = Wanted::new();
        let wanted = all.get(name).unwrap_or(&none);
        let has_there = self.take_inventory(order, (project, name), !wanted.is_empty(), content).await?;
        if wanted.is_empty() || !self.may_leave(order, (project, name), content) {
            return Ok(());
        }
        for (image, platforms) in wanted {
            content.selected += 1;
            let image = Image { scope: project.scope, name, digest: *image, platforms, has_there: &has_there };
            self.add_image(order, &image, content).await?;
            // The manifest of a deployment may have arrived only now.
            for needed in self.content.images_named_by(name, image.digest)? {
                let is_wanted = all.get(&needed.repository).is_some_and(|wanted| wanted.contains_key(&needed.digest));
                if !is_wanted || !self.content.lists(&needed.repository, &Reference::Digest(needed.digest))? {
                    let cause = "which is deleted or was not known in time";
                    content.problems.push(format!("{name}@{} goes without its image {needed}, {cause}", image.digest));
                }
            }
        }
        Ok(())
    }

    fn check_policies(&self, order: &Order, view: &PlacementView) -> Result<(), BundleError> {
        for name in &order.request.policies {
            let active: Vec<bool> = self.model.read(|snapshot| {
                let rules =
                    snapshot.projects().flat_map(|it| view.rules().of_project(it).into_iter().map(move |r| (r, it)));
                rules.filter(|(rule, it)| is_called(rule, it, name)).map(|(rule, _)| rule.is_active()).collect()
            });
            if active.is_empty() {
                let why = format!(
                    "no project has a replication policy called {name:?}: see `portolan replication policy list`"
                );
                return Err(BundleError::Absent(why));
            }
            if !active.contains(&true) {
                return Err(BundleError::Invalid(format!("the policy {name:?} is disabled: enable it first")));
            }
        }
        Ok(())
    }

    async fn wanted_images(
        &self,
        order: &Order,
        view: &PlacementView,
        (project, name): (&ProjectEntry, &RepositoryName),
        unmatched: &mut BTreeSet<&String>,
    ) -> Result<Wanted, BundleError> {
        let (request, mut wanted) = (&order.request, Wanted::new());
        let is_asked = |rule: &PlacementRule| {
            if request.policies.is_empty() && request.images.is_empty() {
                // Only the receiver knows what was pulled there.
                return !rule.depends_on_pulls();
            }
            request.policies.iter().any(|policy| is_called(rule, project, policy))
        };
        let mut rules = view.rules().of_project(project);
        if let Some(cache) = self.cache.proxied(name) {
            let site = order.receiver.as_ref().map(|it| view.site(&it.key));
            rules.retain(|rule| {
                rule.is_active()
                    && is_asked(rule)
                    && site.is_none_or(|site| site.is_some_and(|it| rule.selects_site(it)))
            });
            return self.wanted_from_cache(order, &cache, rules, unmatched);
        }
        rules.retain(|rule| rule.is_active() && rule.covers_repository(name.path()) && is_asked(rule));
        let named: Vec<_> =
            request.images.iter().filter(|image| matches(TypedImage::parse(image).name, name.as_str())).collect();
        if rules.is_empty() && named.is_empty() {
            return Ok(wanted);
        }
        let images = self.placement.placed_images(name).await?;
        if let Some(receiver) = &order.receiver {
            let assigned = view.for_project(project).at_site(&receiver.key, name.path(), &images, self.clock.now());
            for one in assigned.iter().filter(|one| is_asked(one.rule)) {
                want(&mut wanted, images[one.image].digest, &one.rule.policy().platforms);
            }
        } else {
            for rule in rules {
                let selected =
                    images.iter().zip(rule.mismatches(&images, self.clock.now())).filter(|(_, not)| not.is_none());
                selected.for_each(|(image, _)| want(&mut wanted, image.digest, &rule.policy().platforms));
            }
        }
        for image in named {
            for digest in self.images_named(name, image, &images)? {
                unmatched.remove(image);
                want(&mut wanted, digest, &BTreeSet::new());
            }
        }
        Ok(wanted)
    }

    /// Policies and requests may use either name of an image of Docker Hub.
    fn wanted_from_cache(
        &self,
        order: &Order,
        cache: &ProxiedRepository,
        rules: Vec<&PlacementRule>,
        unmatched: &mut BTreeSet<&String>,
    ) -> Result<Wanted, BundleError> {
        let (mut wanted, platforms) = (Wanted::new(), cache.settings.platforms.iter().cloned().collect());
        if cache.check_included().is_err() {
            return Ok(wanted);
        }
        for rule in
            rules.into_iter().filter(|rule| cache.repositories().any(|name| rule.covers_repository(name.path())))
        {
            self.placement
                .cached_images(cache, &[rule])?
                .iter()
                .for_each(|it| want(&mut wanted, it.digest, &rule.policy().platforms));
        }
        for text in order
            .request
            .images
            .iter()
            .filter(|it| cache.repositories().any(|name| matches(TypedImage::parse(it).name, name.as_str())))
        {
            for (found, _) in self.cache.manifests(cache) {
                let mut tags = self
                    .cache
                    .tags_of(cache, &found)
                    .into_iter()
                    .filter(|(tag, _)| !tag.as_str().starts_with(protocol::selection::PREFIX));
                let TypedImage { tag: pattern, digest, .. } = TypedImage::parse(text);
                if digest.map_or_else(
                    || tags.any(|(tag, _)| pattern.is_none_or(|it| matches(it, tag.as_str()))),
                    |it| it == found.to_string(),
                ) {
                    unmatched.remove(text);
                    want(&mut wanted, found, &platforms);
                }
            }
        }
        Ok(wanted)
    }

    fn images_named(
        &self,
        name: &RepositoryName,
        image: &str,
        images: &[PlacedImage],
    ) -> Result<Vec<Digest>, BundleError> {
        let TypedImage { tag, digest, .. } = TypedImage::parse(image);
        if let Some(digest) = digest {
            let digest = digest.parse().map_err(|why| BundleError::Invalid(format!("{image:?}: {why}")))?;
            let found = self.store.meta().artifact(name, &Reference::Digest(digest))?;
            return Ok(found.into_iter().map(|view| view.digest).collect());
        }
        let is_meant = |it: &&PlacedImage| tag.is_none_or(|pattern| it.tags.iter().any(|tag| matches(pattern, tag)));
        Ok(images.iter().filter(is_meant).map(|it| it.digest).collect())
    }

    /// Returns whether a repository's bytes may go into this bundle. If not, adds the reason to the report.
    fn may_leave(&self, order: &Order, (project, name): (&ProjectEntry, &RepositoryName), into: &mut Content) -> bool {
        let Some(receiver) = &order.receiver else {
            if self.projects.residency_of(name).is_some() {
                into.notes.insert(format!("a policy restricts {name} to some regions: keep this file within them"));
            }
            return true;
        };
        let why = if order.may_hold(&project.scope) {
            self.projects.check_region_of(&receiver.key, name).err().map(|refusal| refusal.to_string())
        } else {
            Some(format!("the grant of {} does not include its project", receiver.site))
        };
        into.problems.extend(why.iter().map(|why| format!("{name} is left out: {why}")));
        why.is_none()
    }

    /// Records a repository's manifests that the receiver may hold. If `with_blobs`, returns the blobs that the
    /// receiver has there.
    async fn take_inventory(
        &self,
        order: &Order,
        (project, name): (&ProjectEntry, &RepositoryName),
        with_blobs: bool,
        into: &mut Content,
    ) -> Result<BlobsThere, BundleError> {
        let (meta, mut has_there) = (self.store.meta(), BlobsThere::default());
        if !order.may_hold(&project.scope) {
            return Ok(has_there);
        }
        for (digest, parts) in self.cache.proxied(name).map(|it| self.cache.manifests(&it)).unwrap_or_default() {
            let mark = manifest_mark(&project.scope, name, &digest);
            into.alive.insert(mark);
            if with_blobs && order.ledger.has_manifest(mark) {
                if order.ledger.stated.manifests.contains(&mark) {
                    Arc::make_mut(&mut has_there.stated).extend(&parts);
                }
                has_there.expected.extend(parts);
            }
            into.whole
                .extend(self.content.pull_parts(name, digest, &BTreeSet::new()).await?.is_whole().then_some(mark));
        }
        for location in [ManifestLocation::Stored, ManifestLocation::Remote] {
            let mut manifests = meta.walk_manifests(name, location);
            while let Some(digest) = &manifests.next().await? {
                let mark = manifest_mark(&project.scope, name, digest);
                into.alive.insert(mark);
                if with_blobs && order.ledger.has_manifest(mark) {
                    let blobs = self.content.parts_named(name, digest)?.0;
                    if order.ledger.stated.manifests.contains(&mark) {
                        Arc::make_mut(&mut has_there.stated).extend(&blobs);
                    }
                    has_there.expected.extend(blobs);
                }
                if location == ManifestLocation::Stored && self.has_all_blobs(name, digest)? {
                    into.whole.insert(mark);
                }
            }
        }
        Ok(has_there)
    }

    /// Whether a repository has all blobs of a manifest that it stores. Each foreign layer counts, since the sites of a
    /// bundle can't ask each other whether it was pushed.
    fn has_all_blobs(&self, name: &RepositoryName, manifest: &Digest) -> Result<bool, BundleError> {
        for blob in self.store.meta().pinned_blobs(name, manifest)? {
            if self.store.meta().blob(name, &blob)?.is_none_or(|row| row.quarantined.is_some()) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Adds the parts of an image that the receiver lacks: all of them, or none.
    async fn add_image(&self, order: &Order, image: &Image<'_>, into: &mut Content) -> Result<(), BundleError> {
        let (meta, Image { scope, name, .. }) = (self.store.meta(), *image);
        let Some(found) = self.gather(order, image, into).await? else { return Ok(()) };
        let cache = self.cache.proxied(name);
        let own = || found.parts.iter().filter(|part| part.role != PartRole::Sibling);
        if let Some(cache) = &cache {
            let manifests = own().rev().filter(|part| part.is_manifest);
            into.cached.extend(manifests.map(|it| CachedPart {
                repository: name.clone(),
                digest: it.digest,
                tags: self.cache.tags_of(cache, &it.digest),
                is_public: self.cache.is_found_public(cache),
            }));
        }
        if !own().any(|part| image.is_lacking(order, part)) {
            return Ok(());
        }
        let mut descriptors = Vec::new();
        for part in &found.parts {
            let (digest, size, is_lacking) = (part.digest, part.size, image.is_lacking(order, part));
            if !part.is_manifest {
                if is_lacking {
                    into.add_blob(part, image);
                }
                continue;
            }
            let (media_type, tags, is_referrer): (_, Vec<_>, _) = if let Some(cache) = &cache {
                let Some(stored) = self.content.stored_manifest(name, Some(cache), &digest).await? else { continue };
                (
                    stored.media_type,
                    self.cache.tags_of(cache, &digest).into_iter().map(|(tag, _)| tag).collect(),
                    part.is_accessory,
                )
            } else {
                let Some(view) = meta.artifact(name, &Reference::Digest(digest))? else { continue };
                (
                    view.media_type,
                    meta.tags_of(name, &digest, MAX_TAGS)?.into_iter().map(|it| it.name).collect(),
                    view.subject.is_some(),
                )
            };
            into.keys.insert((scope, RecordKey::manifest(name, &digest)));
            let (repositories, sibling_in) = Default::default();
            let new = ManifestPart { digest, size, media_type: media_type.clone(), repositories, sibling_in };
            // The ledger does not learn of a sibling, since it takes a manifest as proof of its layers.
            if part.role == PartRole::Sibling {
                if is_lacking {
                    into.manifests.entry(digest).or_insert(new).sibling_in.insert(name.clone());
                }
                continue;
            }
            into.keys.extend(tags.iter().map(|tag| (scope, RecordKey::tag(name, tag))));
            let plain = json!({ "mediaType": media_type, "digest": digest, "size": size });
            if tags.is_empty() && (digest == image.digest || is_referrer) {
                descriptors.push(plain.clone());
            }
            for tag in tags {
                let (mut named, whole) = (plain.clone(), format!("{name}:{tag}"));
                named["annotations"] =
                    json!({ "org.opencontainers.image.ref.name": whole, "io.containerd.image.name": whole });
                descriptors.push(named);
            }
            if is_lacking {
                into.manifests.entry(digest).or_insert(new).repositories.insert(name.clone());
                into.sent.insert(manifest_mark(&scope, name, &digest));
            }
        }
        into.listed.push(Listed { descriptors, parts: own().map(|part| part.digest).collect() });
        into.scopes.insert(scope);
        into.images += 1;
        if into.manifests.len() + into.blobs.len() > MAX_PARTS {
            let why = format!("a bundle holds at most {MAX_PARTS} manifests and blobs: export fewer images at a time");
            return Err(BundleError::Invalid(why));
        }
        Ok(())
    }

    /// The parts of an image, after fetching those that both the receiver and this site lack; `None` if that fails.
    /// A dry run fetches only manifests.
    async fn gather(
        &self,
        order: &Order,
        image: &Image<'_>,
        into: &mut Content,
    ) -> Result<Option<ImageParts>, BundleError> {
        let is_needed = |part: &ImagePart| {
            // Only an index's content shows which child is for which platform.
            (part.is_manifest && !image.platforms.is_empty())
                || (image.is_lacking(order, part) && (part.is_manifest || !order.is_dry_run))
        };
        let has_given_up = into.unreachable >= MAX_UNREACHABLE;
        let filter = &|part: &ImagePart| !has_given_up && is_needed(part);
        let cache = self.cache.proxied(image.name).map(ProxiedRepository::prefetching);
        let fetch = || ImageFetch {
            purpose: Purpose::Copy,
            filter,
            cache: cache.as_ref(),
            ..ImageFetch::of(image.name, image.digest, image.platforms)
        };
        let mut found = self.content.complete_image(fetch()).await?;
        for attachment in self.content.complete_attachments(fetch(), !order.is_dry_run).await {
            found
                .parts
                .parts
                .extend(attachment.parts.parts.into_iter().map(|part| ImagePart { is_accessory: true, ..part }));
        }
        if !found.fetched.is_empty() {
            into.unreachable = 0;
        }
        if !found.parts.missing().any(|part| part.role != PartRole::Sibling && is_needed(part)) {
            if found.parts.missing().any(is_needed) {
                let lack = "goes without the manifests of other platforms, which can't be fetched: export it with --full later";
                into.problems.push(format!("{}@{} {lack}", image.name, image.digest));
            }
            found.parts.parts.retain(|part| part.is_here || part.role != PartRole::Sibling);
            return Ok(Some(found.parts));
        }
        let why = found.obstacle.unwrap_or_else(|| FetchError::Unreachable("other sites do not answer".into()).into());
        into.unreachable += u32::from(matches!(why, FetchObstacle::Sites(FetchError::Unreachable(_))));
        into.problems.push(format!("{}@{} is left out: {why}", image.name, image.digest));
        Ok(None)
    }
}

/// The blobs of one repository at the receiver.
#[derive(Default)]
struct BlobsThere {
    /// By its last bundle.
    stated: Arc<BTreeSet<Digest>>,
    /// Once it has also imported all that was exported for it.
    expected: BTreeSet<Digest>,
}

/// An image to export.
#[derive(Clone, Copy)]
struct Image<'a> {
    scope: ScopeId,
    name: &'a RepositoryName,
    pub digest: Digest,
    platforms: &'a BTreeSet<String>,
    /// The blobs that the receiver has in this repository.
    has_there: &'a BlobsThere,
}

impl Image<'_> {
    fn is_lacking(&self, order: &Order, part: &ImagePart) -> bool {
        if part.is_manifest {
            !order.ledger.has_manifest(manifest_mark(&self.scope, self.name, &part.digest))
        } else {
            !self.has_there.expected.contains(&part.digest)
        }
    }
}
