//! Searches the findings of many images.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use api_types::findings::VulnerabilityItem;
use artifacts::LIST_TAGS;
use auth::policy::{
    FleetPermit, Permission, ProjectPermit, Resource, SystemPermit, Verb, Visibility, VisibleRepositories,
};
use base::workers::yield_now;
use content::ArtifactError;
use model::ProjectEntry;
use protocol::record::governed::Severity;
use protocol::{Digest, Reference, RepositoryName, Tag, Timestamp};
use scanners::ScanReport;
use storage::error::InternalError;
use storage::meta::CountedPage;

use super::follow::MAX_PARENTS;
use super::index::{FindingIndex, FindingRow, ImagePlace, IndexedImage, IndexedVerdict, TextId, Texts};
use crate::Scanning;

/// The permission to read the findings of a repository's images. Harbor requires the same for one image's report.
pub const READ_FINDINGS: Permission = Permission::new(Resource::ArtifactAddition, Verb::Read);

/// The most tags that are read of one manifest.
const MAX_TAGS: usize = 100;

/// A predicate on a text.
pub type TextTest<'a> = Box<dyn Fn(&str) -> bool + Send + Sync + 'a>;

/// The images whose findings a caller may see.
#[derive(Clone, Debug)]
pub struct FindingScope {
    pub(super) projects: Vec<Arc<ProjectEntry>>,
    pub(super) repositories: VisibleRepositories,
    /// Those whose tags may be seen too.
    tags: VisibleRepositories,
}

/// A filter on the images in scope.
#[derive(Default)]
pub struct ImageChoice<'a> {
    /// The id of their project.
    pub project: Option<u32>,
    /// The full name of their repository.
    pub repository: Option<TextTest<'a>>,
    /// Tags or digests that must all name the image, or an index above it.
    pub references: Vec<Reference>,
}

/// A sort key for findings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each is named as what it is")]
pub enum FindingKey {
    Severity,
    Score,
    Id,
    Package,
    Repository,
    FirstSeen,
}

/// A filter and sort order for findings.
#[derive(Default)]
pub struct FindingQuery<'a> {
    /// Their images.
    pub images: ImageChoice<'a>,
    /// The id of the vulnerability.
    pub id: Option<TextTest<'a>>,
    /// The name of the package.
    pub package: Option<TextTest<'a>>,
    /// Their severities.
    pub severities: Option<Vec<Severity>>,
    /// The lowest and the highest score, in tenths.
    pub score: Option<(u8, u8)>,
    /// Whether they have a fix.
    pub fixable: Option<bool>,
    /// Sort keys, each with whether it is descending. Ties are sorted worst first.
    pub order: Vec<(FindingKey, bool)>,
}

/// A live image with a verdict.
#[derive(Clone, Debug)]
pub(super) struct JudgedImage {
    pub(super) project: Arc<ProjectEntry>,
    pub(super) repository: Arc<RepositoryName>,
    pub(super) digest: Digest,
    pub(super) place: ImagePlace,
    pub(super) verdict: Arc<IndexedVerdict>,
}

/// A finding, with the position of its image and its own among all matches.
#[derive(Clone, Copy)]
pub(super) struct Match<'a> {
    pub(super) image: u32,
    position: u32,
    pub(super) row: &'a FindingRow,
}

impl FindingScope {
    /// Whether the caller may see no repository.
    #[must_use]
    pub const fn is_nothing(&self) -> bool {
        self.repositories.is_nothing()
    }
}

/// Memoizes a predicate, so that it runs once per text.
fn remembered<'a>(test: Option<&'a TextTest<'_>>, texts: &'a Texts) -> impl FnMut(TextId) -> bool + 'a {
    let mut known = vec![None; if test.is_some() { texts.len() } else { 0 }];
    move |id| match (test, known.get_mut(id.0 as usize)) {
        (Some(test), Some(known)) => *known.get_or_insert_with(|| test(texts.get(id))),
        (_, _) => true,
    }
}

/// Returns the findings of these images that match a query, image by image.
pub(super) fn matches<'a>(images: &'a [JudgedImage], texts: &Texts, query: &FindingQuery<'_>) -> Vec<Match<'a>> {
    let (mut id, mut package) = (remembered(query.id.as_ref(), texts), remembered(query.package.as_ref(), texts));
    let severities = Severity::ALL.map(|one| query.severities.as_ref().is_none_or(|wanted| wanted.contains(&one)));
    let (lowest, highest) = query.score.unwrap_or((0, u8::MAX));
    let mut found = Vec::new();
    for (image, evaluated) in (0..).zip(images) {
        for row in &evaluated.verdict.rows {
            if severities[row.severity as usize]
                && (lowest..=highest).contains(&row.score)
                && query.fixable.is_none_or(|wanted| wanted == row.is_fixable)
                && id(row.id)
                && package(row.package)
            {
                found.push(Match { image, position: found.len() as u32, row });
            }
        }
    }
    found
}

/// Returns a range of the matches in the query's order. Only that range is sorted.
fn ordered<'m, 'a>(
    found: &'m mut [Match<'a>],
    (images, texts): (&[JudgedImage], &Texts),
    order: &[(FindingKey, bool)],
    (offset, limit): (usize, usize),
) -> &'m [Match<'a>] {
    let compare = |a: &Match<'_>, b: &Match<'_>| {
        for (key, descending) in order {
            let by_key = match key {
                FindingKey::Severity => a.row.severity.cmp(&b.row.severity),
                FindingKey::Score => a.row.score.cmp(&b.row.score),
                FindingKey::Id => texts.get(a.row.id).cmp(texts.get(b.row.id)),
                FindingKey::Package => texts.get(a.row.package).cmp(texts.get(b.row.package)),
                FindingKey::Repository => images[a.image as usize].repository.cmp(&images[b.image as usize].repository),
                FindingKey::FirstSeen => a.row.first_seen.cmp(&b.row.first_seen),
            };
            if by_key != Ordering::Equal {
                return if *descending { by_key.reverse() } else { by_key };
            }
        }
        (b.row.severity, b.row.score, a.position).cmp(&(a.row.severity, a.row.score, b.position))
    };
    let end = offset.saturating_add(limit).min(found.len());
    if offset >= end {
        return &[];
    }
    found.select_nth_unstable_by(end - 1, compare);
    found[..end].select_nth_unstable_by(offset, compare);
    found[offset..end].sort_unstable_by(compare);
    &found[offset..end]
}

pub(super) fn item(image: &JudgedImage, row: &FindingRow, texts: &Texts) -> VulnerabilityItem {
    VulnerabilityItem {
        project_id: image.project.settings.id.into(),
        repository_name: image.repository.to_string(),
        digest: image.digest.to_string(),
        cve_id: texts.get(row.id).into(),
        severity: ScanReport::harbor_severity(Some(row.severity)).into(),
        status: if row.is_fixable { "fixed" } else { "affected" }.into(),
        cvss_v3_score: f64::from(row.score) / 10.0,
        package: texts.get(row.package).into(),
        version: texts.get(row.version).into(),
        fixed_version: texts.get(row.fixed).into(),
        first_seen: api_types::time(Timestamp(u64::from(row.first_seen) * 1000)),
        ..VulnerabilityItem::default()
    }
}

/// For each repository, the images that each reference resolves to.
pub(super) type NamedImages = HashMap<RepositoryName, Vec<HashSet<Digest>>>;

type IndexedRepository<'a> = (&'a Arc<ProjectEntry>, &'a RepositoryName, &'a BTreeMap<Digest, IndexedImage>);

/// Returns the repositories with verdicts that are visible to the caller and match the filter.
fn chosen_repositories<'a>(
    index: &'a FindingIndex,
    scope: &'a FindingScope,
    choice: &ImageChoice<'_>,
) -> Vec<IndexedRepository<'a>> {
    let mut chosen = Vec::new();
    for project in scope.projects.iter().filter(|one| choice.project.is_none_or(|id| id == one.settings.id)) {
        for (name, images) in index.projects.get(&project.scope).into_iter().flatten() {
            // A site of one project could write any name into a key.
            let is_seen = name.project_str() == project.name.as_str() && scope.repositories.has(name);
            if is_seen && choice.repository.as_ref().is_none_or(|test| test(name.as_str())) {
                chosen.push((project, name, images));
            }
        }
    }
    chosen
}

impl Scanning {
    /// All images, for those with a permission for the security hub.
    #[must_use]
    pub fn all_findings(&self, permit: &SystemPermit) -> FindingScope {
        let is_hub = permit.permission().resource == Resource::SecurityHub || permit.fleet().is_some();
        let repositories = if is_hub { VisibleRepositories::Everything } else { VisibleRepositories::Nothing };
        let projects = self.model.read(|snapshot| snapshot.projects().cloned().collect());
        FindingScope { projects, tags: repositories.clone(), repositories }
    }

    /// All images, for those who may view the fleet.
    #[must_use]
    pub fn fleet_findings(&self, _permit: &FleetPermit) -> FindingScope {
        let projects = self.model.read(|snapshot| snapshot.projects().cloned().collect());
        FindingScope { projects, tags: VisibleRepositories::Everything, repositories: VisibleRepositories::Everything }
    }

    /// The images of a project in whose repositories the caller has [`READ_FINDINGS`].
    #[must_use]
    pub fn project_findings(&self, permit: &ProjectPermit, visibility: &Visibility) -> FindingScope {
        let [repositories, tags] = self.model.read(|snapshot| {
            [READ_FINDINGS, LIST_TAGS]
                .map(|permission| visibility.repositories(snapshot, permission, Some(permit.name())))
        });
        FindingScope { projects: vec![Arc::clone(permit.project())], repositories, tags }
    }

    /// All images of a project, for an export.
    pub(super) fn exported_findings(permit: &ProjectPermit) -> FindingScope {
        let all = VisibleRepositories::Everything;
        FindingScope { projects: vec![Arc::clone(permit.project())], repositories: all.clone(), tags: all }
    }

    /// Returns the findings that match a query. `part` is the offset and the limit.
    pub async fn findings(
        &self,
        scope: &FindingScope,
        query: &FindingQuery<'_>,
        part: (usize, usize),
        with_tags: bool,
    ) -> Result<CountedPage<VulnerabilityItem>, ArtifactError> {
        let named = self.images_named_by(scope, &query.images).await?;
        let index = self.finding_index().await?;
        let images = self.evaluated_images(&index, (scope, &query.images), named.as_ref()).await;
        let mut found = matches(&images, &index.texts, query);
        let total = found.len() as u64;
        let shown = ordered(&mut found, (&images, &index.texts), &query.order, part).iter().map(|found| {
            let image = &images[found.image as usize];
            (image, item(image, found.row, &index.texts))
        });
        let mut shown: Vec<_> = shown.collect();
        drop(index);
        for (image, item) in &mut shown {
            if with_tags && scope.tags.has(&image.repository) {
                item.tags = self.tags_above(image)?.iter().map(ToString::to_string).collect();
            }
        }
        self.describe_findings(&mut shown).await;
        Ok(CountedPage { items: shown.into_iter().map(|(_, item)| item).collect(), total })
    }

    /// Resolves a filter's references to images; `None` if it has none. This parses manifests, so it runs without
    /// holding the index, which every search needs.
    pub(super) async fn images_named_by(
        &self,
        scope: &FindingScope,
        choice: &ImageChoice<'_>,
    ) -> Result<Option<NamedImages>, ArtifactError> {
        if choice.references.is_empty() {
            return Ok(None);
        }
        let index = self.finding_index().await?;
        let names: Vec<_> =
            chosen_repositories(&index, scope, choice).into_iter().map(|(_, name, _)| name.clone()).collect();
        drop(index);
        let mut named = NamedImages::new();
        for name in names {
            yield_now().await;
            if let Some(images) = self.named_images(&name, scope, &choice.references).await? {
                named.insert(name, images);
            }
        }
        Ok(Some(named))
    }

    /// Returns the live images with a verdict that are visible to the caller and match the filter.
    pub(super) async fn evaluated_images(
        &self,
        index: &FindingIndex,
        (scope, choice): (&FindingScope, &ImageChoice<'_>),
        named: Option<&NamedImages>,
    ) -> Vec<JudgedImage> {
        let mut evaluated = Vec::new();
        for (project, name, images) in chosen_repositories(index, scope, choice) {
            let Some(named) = named.map_or(Some(&[][..]), |named| named.get(name).map(Vec::as_slice)) else { continue };
            let (repository, proxied, cached) =
                (Arc::new(name.clone()), self.cache.proxied(name), self.artifacts.images(name));
            let cached: HashMap<_, _> = cached.iter().map(|one| (one.digest, one.is_listed)).collect();
            for (digest, image) in images.iter().filter(|(digest, _)| named.iter().all(|all| all.contains(*digest))) {
                let in_cache = || {
                    let stands_alone = *cached.get(digest)?;
                    Some(ImagePlace {
                        parents: self.cache.naming(proxied.as_ref()?, digest, MAX_PARENTS),
                        stands_alone,
                    })
                };
                if let Some(verdict) = image.verdict.clone()
                    && let Some(place) = image.place.clone().or_else(in_cache)
                {
                    let (project, repository) = (Arc::clone(project), Arc::clone(&repository));
                    evaluated.push(JudgedImage { project, repository, digest: *digest, place, verdict });
                }
            }
            yield_now().await;
        }
        evaluated
    }

    /// Resolves each reference to its images in a repository; `None` if one of them names nothing.
    async fn named_images(
        &self,
        name: &RepositoryName,
        scope: &FindingScope,
        references: &[Reference],
    ) -> Result<Option<Vec<HashSet<Digest>>>, ArtifactError> {
        let mut named = Vec::new();
        for reference in references {
            if matches!(reference, Reference::Tag(_)) && !scope.tags.has(name) {
                return Ok(None);
            }
            match self.artifacts.look_up(name, reference).await {
                Ok(view) => named.push(self.leaves(name, &view.digest).await?.into_iter().collect()),
                Err(ArtifactError::UnknownArtifact) => return Ok(None),
                Err(error) => return Err(error),
            }
        }
        Ok(Some(named))
    }

    /// The tags of an image and of the indexes that name it.
    pub(super) fn tags_above(&self, image: &JudgedImage) -> Result<BTreeSet<Tag>, InternalError> {
        let (mut tags, cached) = (BTreeSet::new(), self.artifacts.images(&image.repository));
        for digest in image.place.parents.iter().chain([&image.digest]) {
            let pushed = self.store.meta().tags_of(&image.repository, digest, MAX_TAGS)?;
            tags.extend(pushed.into_iter().map(|tag| tag.name));
            tags.extend(cached.iter().filter(|one| one.digest == *digest).flat_map(|one| one.tags.iter().cloned()));
        }
        Ok(tags)
    }
}
