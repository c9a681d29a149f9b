//! Search over the names, descriptions, tags, labels and annotations that a caller may see. It ends when its
//! page is full.
//!
//! Only visible content is read and counted, so that the limits reveal nothing else. No other site is queried.

mod by_tag;
mod exact;
pub(crate) mod fingerprint;
mod saved;
pub(crate) mod terms;

use std::collections::BTreeMap;
use std::time::Duration;

use api_types::search::{FoundArtifact, FoundRepository, SearchMatches};
use auth::policy::{LIST_ARTIFACTS, Visibility};
use base::workers::yield_now;
use content::{ArtifactError, MAX_LOOKED};
use protocol::identity::NodeKey;
use protocol::{Digest, ProjectName, Reference, RepositoryName, Tag, Timestamp};
use serde_json::Value;
use storage::meta::{ListingRange, Pager, RepositoryView, TaggedArtifact};

use self::fingerprint::Fingerprint;
use self::terms::{SearchTerm, is_pair};
use crate::Artifacts;
use crate::describe::Described;
use crate::description::typed_description;
use crate::pasted::tag_of_version;
use crate::repositories::{LIST_REPOSITORIES, RepositoryQuery, SURVEYED_AT_ONCE, start_of};
use terms::SearchTerms;

/// Most repositories, and most artifacts, in one response.
const MAX_FOUND: usize = 100;

/// Artifacts that are read at once, and repositories at first.
const AT_ONCE: usize = 128;

/// Most tags shown for an artifact, and the longest explanation of a match.
const MAX_TAGS: usize = 10;
const MAX_REASON: usize = 200;

/// Most platforms of an index whose labels and annotations are read.
const MAX_PLATFORMS: usize = 32;

/// The timeout after which a search returns partial results.
const LONGEST: Duration = Duration::from_secs(10);

/// A term, with the fingerprint of the text that a manifest or a configuration needs to meet it.
type Sought<'t> = (&'t SearchTerm, Fingerprint);

fn sought(term: &SearchTerm) -> Sought<'_> {
    let fingerprint = match term {
        SearchTerm::Word(text) | SearchTerm::Tag(text) | SearchTerm::Type(text) => Fingerprint::of([text]),
        SearchTerm::Digest(_) => Fingerprint::of([""]),
        SearchTerm::Label(pair) | SearchTerm::Annotation(pair) => Fingerprint::of(pair.splitn(2, '=')),
    };
    (term, fingerprint)
}

/// A search under way.
struct Progress {
    found: SearchMatches,
    /// The number of artifacts that it may still examine.
    left: usize,
    /// The number of repositories in which it may still look for an exact tag, once its list is full.
    lookups: usize,
    deadline: Duration,
}

impl Progress {
    /// Whether it examines another artifact. Notes it if a limit is the reason not to.
    fn goes_on(&mut self, now: Duration) -> bool {
        let (has_room, is_spent) = (self.found.artifacts.len() <= MAX_FOUND, self.left == 0 || now > self.deadline);
        self.found.partial |= has_room && is_spent;
        has_room && !is_spent
    }
}

/// The searchable data of an artifact. The manifest and the configuration are read only if the rest does not decide.
#[derive(Default)]
struct Facts {
    digest: Option<Digest>,
    tags: Vec<Tag>,
    labels: Vec<String>,
    kind: String,
    /// An index has those of its platforms too, so a key may repeat.
    annotations: Vec<(String, String)>,
    /// The labels in the configuration of an image, or of each platform of an index.
    built_in: Vec<(String, String)>,
}

impl Facts {
    /// Describes the match of a term for users; empty if it needs no explanation.
    fn meets(&self, term: &SearchTerm) -> Option<String> {
        let has = |text: &str, part: &str| text.to_lowercase().contains(part);
        let tag = |part: &str| self.tags.iter().find(|tag| has(tag.as_str(), part)).map(|tag| format!("tag {tag}"));
        let has_digest = || term.short_digest().zip(self.digest).is_some_and(|(short, digest)| short.begins(&digest));
        let label = |is: &dyn Fn(&str) -> bool| self.labels.iter().find(|it| is(it)).map(|it| format!("label {it}"));
        let pair = |pairs: &[(String, String)], is: &dyn Fn(&str, &str) -> bool| {
            let found =
                pairs.iter().find(|(key, value)| is(key, value)).map(|(key, value)| format!("{key}={value}"))?;
            Some(found[..found.floor_char_boundary(MAX_REASON)].to_owned())
        };
        match term {
            SearchTerm::Tag(part) => tag(part),
            SearchTerm::Digest(start) => (has_digest()
                || self.digest.is_some_and(|it| it.to_string().starts_with(start)))
            .then(|| "digest".into()),
            SearchTerm::Type(kind) => {
                (self.kind.eq_ignore_ascii_case(kind) || (kind == "model" && self.kind == "CNAI")).then(String::new)
            }
            SearchTerm::Label(wanted) => label(&|name| name.to_lowercase() == *wanted)
                .or_else(|| pair(&self.built_in, &|key, value| is_pair(wanted, key, value))),
            SearchTerm::Annotation(wanted) => pair(&self.annotations, &|key, value| is_pair(wanted, key, value)),
            SearchTerm::Word(word) => tag(word)
                .or_else(|| word.contains('+').then(|| tag(&tag_of_version(word))).flatten())
                .or_else(|| has_digest().then(|| "digest".into()))
                .or_else(|| label(&|name| has(name, word)))
                .or_else(|| pair(&self.annotations, &|_, value| has(value, word)))
                .or_else(|| pair(&self.built_in, &|_, value| has(value, word))),
        }
    }

    /// Whether the tags and labels meet a term, or else the unread manifest and configuration may.
    fn may_meet(&self, (term, needed): &Sought<'_>, known: Option<&Fingerprint>) -> bool {
        let may_be_inside = !matches!(term, SearchTerm::Tag(_) | SearchTerm::Digest(_))
            && known.is_none_or(|known| known.may_contain(needed));
        may_be_inside || self.meets(term).is_some()
    }

    fn lacks(&self, terms: &[Sought<'_>], is_kind: fn(&SearchTerm) -> bool) -> bool {
        terms.iter().any(|(term, _)| is_kind(term) && self.meets(term).is_none())
    }

    /// The fingerprint of all that the manifest and the configuration contribute.
    fn fingerprint(&self) -> Fingerprint {
        let pairs =
            self.annotations.iter().chain(&self.built_in).flat_map(|(key, value)| [key.as_str(), value.as_str()]);
        Fingerprint::of(pairs.chain([self.kind.as_str()]).chain((self.kind == "CNAI").then_some("model")))
    }
}

/// Returns the terms that a repository's name and description do not match, which its artifacts must match.
fn open_terms<'t>(terms: &[Sought<'t>], repository: &RepositoryView) -> Vec<Sought<'t>> {
    let text = format!("{}\n{}", repository.name, typed_description(&repository.description).to_lowercase());
    terms.iter().filter(|(term, _)| !matches!(term, SearchTerm::Word(word) if text.contains(word))).copied().collect()
}

fn built_in_labels(config: &[u8]) -> Vec<(String, String)> {
    #[derive(serde::Deserialize)]
    struct Image {
        config: Settings,
    }
    #[derive(serde::Deserialize)]
    struct Settings {
        #[serde(rename = "Labels")]
        labels: BTreeMap<String, Value>,
    }
    let labels = serde_json::from_slice(config).map(|image: Image| image.config.labels).unwrap_or_default();
    labels.into_iter().filter_map(|(key, value)| Some((key, value.as_str()?.to_owned()))).collect()
}

impl Artifacts {
    /// Whether a search may quote manifests that residency keeps out of a site's region.
    #[must_use]
    pub fn search_is_confined(&self, visibility: &Visibility, search: &SearchTerms, site: &NodeKey) -> bool {
        let searched: Vec<_> = self.model.read(|snapshot| {
            let named = snapshot.projects().filter(|it| search.project.as_ref().is_none_or(|only| *only == it.name));
            named
                .filter(|it| !visibility.repositories(snapshot, LIST_ARTIFACTS, Some(&it.name)).is_nothing())
                .cloned()
                .collect()
        });
        searched.iter().any(|project| self.projects.confines_any(site, project))
    }

    /// Whether residency keeps content of any project from a site.
    #[must_use]
    pub fn confines_anything(&self, site: &NodeKey) -> bool {
        let all: Vec<_> = self.model.read(|snapshot| snapshot.projects().cloned().collect());
        all.iter().any(|project| self.projects.confines_any(site, project))
    }

    /// Finds the repositories and artifacts that match all terms, or else the image that a term names.
    #[base::boxed]
    pub async fn search(&self, visibility: &Visibility, search: &SearchTerms) -> Result<SearchMatches, ArtifactError> {
        let found = self.search_terms(visibility, search).await?;
        match search.with_image_names().filter(|_| found.repositories.is_empty() && found.artifacts.is_empty()) {
            Some(images) => {
                let named = self.search_terms(visibility, &images).await?;
                Ok(if named.repositories.is_empty() && named.artifacts.is_empty() { found } else { named })
            }
            None => Ok(found),
        }
    }

    async fn search_terms(
        &self,
        visibility: &Visibility,
        search: &SearchTerms,
    ) -> Result<SearchMatches, ArtifactError> {
        let deadline = self.clock.monotonic() + LONGEST;
        let lookups = exact::lookups(&search.terms);
        let mut progress = Progress { found: SearchMatches::default(), left: MAX_LOOKED, lookups, deadline };
        if !self.search_by_tag(visibility, search, &mut progress).await? {
            self.search_repositories(visibility, search.project.as_ref(), &search.terms, &mut progress).await?;
        }
        // The store's lists lack what is only cached.
        let caches = if search.project.is_none() { self.visible_caches(visibility) } else { Vec::new() };
        for cache in &caches {
            self.search_repositories(visibility, Some(cache), &search.terms, &mut progress).await?;
        }
        let mut found = progress.found;
        exact::sort(&mut found, &search.terms);
        found.more = found.repositories.len().max(found.artifacts.len()) > MAX_FOUND;
        found.repositories.truncate(MAX_FOUND);
        found.artifacts.truncate(MAX_FOUND);
        Ok(found)
    }

    fn visible_caches(&self, visibility: &Visibility) -> Vec<ProjectName> {
        self.model.read(|snapshot| {
            let caches = snapshot.projects().map(|it| &it.name).filter(|name| snapshot.is_proxy_project(name));
            let is_visible = |name| !visibility.repositories(snapshot, LIST_REPOSITORIES, Some(name)).is_nothing();
            caches.filter(|name| is_visible(*name)).cloned().collect()
        })
    }

    /// Searches one project, or all but the proxy projects.
    async fn search_repositories(
        &self,
        visibility: &Visibility,
        project: Option<&ProjectName>,
        terms: &[SearchTerm],
        progress: &mut Progress,
    ) -> Result<(), ArtifactError> {
        let finds_repositories = terms.iter().all(|term| matches!(term, SearchTerm::Word(_)));
        let terms = Vec::from_iter(terms.iter().map(sought));
        let seen = self.model.read(|snapshot| visibility.repositories(snapshot, LIST_ARTIFACTS, project));
        let (mut slice, mut last) = (ListingRange { offset: 0, limit: AT_ONCE }, String::new());
        while slice.offset < MAX_LOOKED as u64 && self.clock.monotonic() <= progress.deadline {
            let all = RepositoryQuery::containing(String::new(), 0);
            let page = self.some_repositories(visibility, project, all, slice).await?.items;
            let is_last = page.len() < slice.limit;
            for view in page {
                // A repository that is created meanwhile shifts others into the next page.
                if view.name.as_str() <= last.as_str() {
                    continue;
                }
                view.name.as_str().clone_into(&mut last);
                if project.is_none() && self.content.is_proxy_project(&view.name.project()) {
                    continue;
                }
                let open = open_terms(&terms, &view);
                if open.is_empty() {
                    let (description, artifact_count) =
                        (start_of(&typed_description(&view.description)), view.artifacts);
                    progress.found.repositories.push(FoundRepository { name: view.name, description, artifact_count });
                    if progress.found.repositories.len() > MAX_FOUND {
                        return Ok(());
                    }
                } else if seen.has(&view.name) {
                    if progress.goes_on(self.clock.monotonic()) {
                        self.search_repository(&view.name, &open, progress).await?;
                    } else if !finds_repositories && !progress.seeks_exact() {
                        return Ok(());
                    }
                    self.search_exact(&view.name, &open, progress).await?;
                }
            }
            if is_last {
                return Ok(());
            }
            slice = ListingRange { offset: slice.offset + slice.limit as u64, limit: SURVEYED_AT_ONCE };
            yield_now().await;
        }
        progress.found.partial = true;
        Ok(())
    }

    /// Adds the artifacts of a repository that match the terms: the pushed ones, then the cached ones.
    async fn search_repository(
        &self,
        name: &RepositoryName,
        terms: &[Sought<'_>],
        progress: &mut Progress,
    ) -> Result<(), ArtifactError> {
        let mut pushed = Pager::<TaggedArtifact>::new(|last, limit| {
            self.store.meta().tagged_artifacts(
                name,
                last.map(|it| (it.pushed, it.id)),
                (limit.min(AT_ONCE), MAX_LOOKED),
            )
        });
        while let Some(page) = pushed.next_page().await? {
            if !self.search_artifacts(name, page, terms, progress).await? {
                return Ok(());
            }
        }
        let cached = self.images(name).into_iter().filter(|image| image.is_listed);
        let cached = cached.map(|it| TaggedArtifact { id: 0, digest: it.digest, pushed: it.since, tags: it.tags });
        self.search_artifacts(name, cached.collect(), terms, progress).await.map(drop)
    }

    /// Adds those that match the terms. Returns whether all were examined.
    async fn search_artifacts(
        &self,
        name: &RepositoryName,
        artifacts: Vec<TaggedArtifact>,
        terms: &[Sought<'_>],
        progress: &mut Progress,
    ) -> Result<bool, ArtifactError> {
        let is_readable = self.projects.check_region(name).is_ok();
        for artifact in artifacts {
            if !progress.goes_on(self.clock.monotonic()) {
                return Ok(false);
            }
            progress.left -= 1;
            self.search_artifact((name, is_readable), artifact, terms, &mut progress.found).await?;
        }
        Ok(true)
    }

    /// Adds an artifact if it matches the terms. A repository is not readable if residency keeps it from this site.
    async fn search_artifact(
        &self,
        (name, is_readable): (&RepositoryName, bool),
        TaggedArtifact { digest, pushed, tags, .. }: TaggedArtifact,
        terms: &[Sought<'_>],
        found: &mut SearchMatches,
    ) -> Result<(), ArtifactError> {
        found.partial |= tags.len() >= MAX_LOOKED;
        let labels =
            self.model.read(|snapshot| snapshot.labels_on(name, &digest).map(|it| it.is.name.clone()).collect());
        let facts = Facts { digest: Some(digest), tags, labels, ..Facts::default() };
        let known = self.fingerprints.get(name, &digest).filter(|_| is_readable);
        if terms.iter().all(|term| facts.may_meet(term, known.as_ref())) {
            self.match_artifact(name, (digest, pushed), facts, terms, found).await?;
            yield_now().await;
        }
        Ok(())
    }

    /// Adds the annotations and labels of an image or an index to its facts, as far as the terms need them. Returns
    /// whether all were read.
    async fn read_facts(
        &self,
        name: &RepositoryName,
        described: Described,
        facts: &mut Facts,
        terms: &[Sought<'_>],
    ) -> Result<bool, ArtifactError> {
        let config = |it: &Described| it.config.filter(|(_, size)| it.is_image() && *size <= content::MAX_CONFIG);
        let mut configs = Vec::from_iter(config(&described));
        facts.kind = described.kind;
        facts.annotations.extend(described.annotations);
        let is_decided =
            |facts: &Facts| facts.lacks(terms, |it| matches!(it, SearchTerm::Type(_))) || !facts.lacks(terms, |_| true);
        let mut is_whole = true;
        for child in described.children.iter().take(MAX_PLATFORMS) {
            if is_decided(facts) {
                return Ok(false);
            }
            let stored = self.stored(name, &Reference::Digest(child.digest)).await?;
            is_whole &= stored.is_some();
            if let Some(platform) = stored.map(|it| Described::read(&it)) {
                configs.extend(config(&platform));
                facts.annotations.extend(platform.annotations);
            }
        }
        for (blob, _) in configs {
            if is_decided(facts) || facts.lacks(terms, |term| matches!(term, SearchTerm::Annotation(_))) {
                return Ok(false);
            }
            let bytes = self.content.config(name, &blob).await?;
            is_whole &= bytes.is_some();
            facts.built_in.extend(bytes.iter().flat_map(|bytes| built_in_labels(bytes)));
        }
        Ok(is_whole)
    }

    async fn match_artifact(
        &self,
        name: &RepositoryName,
        (digest, pushed): (Digest, Timestamp),
        mut facts: Facts,
        terms: &[Sought<'_>],
        found: &mut SearchMatches,
    ) -> Result<(), ArtifactError> {
        let stored = self.stored(name, &Reference::Digest(digest)).await?;
        let described = stored.map(|it| Described::read(&it));
        let is_unread = described.is_none();
        // An unread configuration may hold any text.
        if let Some(described) = described
            && self.read_facts(name, described, &mut facts, terms).await?
        {
            self.fingerprints.keep(name, &digest, facts.fingerprint());
        }
        exact::sort_tags(&mut facts.tags, terms);
        let Some(mut matches) = terms.iter().map(|(term, _)| facts.meets(term)).collect::<Option<Vec<_>>>() else {
            found.unread += u64::from(is_unread);
            return Ok(());
        };
        matches.retain(|reason| !reason.is_empty());
        matches.dedup();
        found.artifacts.push(FoundArtifact {
            repository: name.clone(),
            digest,
            tags: facts.tags.iter().take(MAX_TAGS).map(ToString::to_string).collect(),
            kind: facts.kind,
            push_time: api_types::time(pushed),
            matches,
        });
        Ok(())
    }
}
