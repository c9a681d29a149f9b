//! Search over the names, descriptions, tags, labels and annotations that a caller may see. There is no index.
//!
//! Only visible content is read and counted, so that the limits reveal nothing else. No other site is queried.

mod saved;
pub(crate) mod terms;

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use api_types::search::{FoundArtifact, FoundRepository, SearchMatches};
use auth::policy::{LIST_ARTIFACTS, Visibility};
use base::cost::Mutex;
use base::workers::yield_now;
use content::{ArtifactError, MAX_LOOKED};
use protocol::identity::NodeKey;
use protocol::{Reference, RepositoryName, Tag};
use serde_json::Value;
use storage::meta::{ArtifactView, ListingRange, RepositoryKey, RepositoryView};

use self::terms::{SearchTerm, is_pair};
use crate::Artifacts;
use crate::describe::Described;
use crate::repositories::RepositoryQuery;
use terms::SearchTerms;

/// Most repositories, and most artifacts, in one response.
const MAX_FOUND: usize = 100;

/// Most tags shown for an artifact, and the longest explanation of a match.
const MAX_TAGS: usize = 10;
const MAX_REASON: usize = 200;

/// The timeout after which a search returns partial results.
const LONGEST: Duration = Duration::from_secs(10);

/// The searchable data of an artifact. The manifest and the configuration are read only if the rest does not decide.
#[derive(Default)]
struct Facts {
    tags: Vec<Tag>,
    labels: Vec<String>,
    kind: String,
    annotations: BTreeMap<String, String>,
    /// The labels in the configuration of an image.
    built_in: BTreeMap<String, String>,
}

impl Facts {
    /// Describes the match of a term for users; empty if it needs no explanation.
    fn meets(&self, term: &SearchTerm) -> Option<String> {
        let has = |text: &str, part: &str| text.to_lowercase().contains(part);
        let tag = |part: &str| self.tags.iter().find(|tag| has(tag.as_str(), part)).map(|tag| format!("tag {tag}"));
        let label = |is: &dyn Fn(&str) -> bool| self.labels.iter().find(|it| is(it)).map(|it| format!("label {it}"));
        let pair = |pairs: &BTreeMap<String, String>, is: &dyn Fn(&str, &str) -> bool| {
            let found =
                pairs.iter().find(|(key, value)| is(key, value)).map(|(key, value)| format!("{key}={value}"))?;
            Some(found[..found.floor_char_boundary(MAX_REASON)].to_owned())
        };
        match term {
            SearchTerm::Tag(part) => tag(part),
            SearchTerm::Type(kind) => {
                (self.kind.eq_ignore_ascii_case(kind) || (kind == "model" && self.kind == "CNAI")).then(String::new)
            }
            SearchTerm::Label(wanted) => label(&|name| name.to_lowercase() == *wanted)
                .or_else(|| pair(&self.built_in, &|key, value| is_pair(wanted, key, value))),
            SearchTerm::Annotation(wanted) => pair(&self.annotations, &|key, value| is_pair(wanted, key, value)),
            SearchTerm::Word(word) => tag(word)
                .or_else(|| label(&|name| has(name, word)))
                .or_else(|| pair(&self.annotations, &|_, value| has(value, word)))
                .or_else(|| pair(&self.built_in, &|_, value| has(value, word))),
        }
    }

    fn lacks(&self, terms: &[&SearchTerm], is_kind: fn(&SearchTerm) -> bool) -> bool {
        terms.iter().any(|term| is_kind(term) && self.meets(term).is_none())
    }
}

/// Returns the terms that a repository's name and description do not match, which its artifacts must match.
fn open_terms<'t>(terms: &'t [SearchTerm], repository: &RepositoryView) -> Vec<&'t SearchTerm> {
    let text = format!("{}\n{}", repository.name, repository.description.to_lowercase());
    terms.iter().filter(|term| !matches!(term, SearchTerm::Word(word) if text.contains(word))).collect()
}

fn built_in_labels(config: &[u8]) -> BTreeMap<String, String> {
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

    /// Finds the repositories and artifacts that match all terms.
    ///
    /// # Errors
    /// `ArtifactError::TooMany` if the caller sees too many repositories.
    pub async fn search(&self, visibility: &Visibility, search: &SearchTerms) -> Result<SearchMatches, ArtifactError> {
        let (end, project) = (self.clock.monotonic() + LONGEST, search.project.as_ref());
        let (by, descending) = (RepositoryKey::Name, false);
        let all =
            RepositoryQuery { contains: String::new(), wanted: None, blob: None, by, descending, page: 1, size: 1 };
        // A survey keeps only the start of each description, so they are searched as they pass.
        let open = Mutex::new(HashMap::new());
        let note = |view: &RepositoryView| {
            let terms = open_terms(&search.terms, view);
            open.lock().insert(view.name.clone(), terms);
            true
        };
        let repositories = self.survey_repositories(visibility, project, all, note).await?;
        let mut open = open.into_inner();
        let seen = self.model.read(|snapshot| visibility.repositories(snapshot, LIST_ARTIFACTS, project));
        let (mut found, mut left) = (SearchMatches::default(), MAX_LOOKED);
        for RepositoryView { name, description, artifacts: artifact_count, .. } in repositories {
            let terms = open.remove(&name).unwrap_or_default();
            if terms.is_empty() {
                found.repositories.push(FoundRepository { name, description, artifact_count });
            } else if seen.has(&name) && found.artifacts.len() <= MAX_FOUND {
                Box::pin(self.search_repository(&name, &terms, (&mut left, end), &mut found)).await?;
            }
        }
        found.more = found.repositories.len().max(found.artifacts.len()) > MAX_FOUND;
        found.repositories.truncate(MAX_FOUND);
        found.artifacts.truncate(MAX_FOUND);
        Ok(found)
    }

    /// Adds the artifacts of a repository that match the terms, until `left` artifacts are examined or `end` is
    /// reached.
    async fn search_repository(
        &self,
        name: &RepositoryName,
        terms: &[&SearchTerm],
        (left, end): (&mut usize, Duration),
        found: &mut SearchMatches,
    ) -> Result<(), ArtifactError> {
        if *left == 0 || self.clock.monotonic() > end {
            found.partial = true;
            return Ok(());
        }
        let listed = self.content.listed_artifacts(name, ListingRange { offset: 0, limit: *left }).await?;
        found.partial |= listed.as_ref().is_some_and(|listed| listed.total > *left as u64);
        let mut views = listed.map(|listed| listed.items).unwrap_or_default();
        views.extend(self.cached_artifacts(name, false).await?);
        *left = left.saturating_sub(views.len());
        let mut tags = match self.tags_by_digest(name).await {
            Err(ArtifactError::TooMany { .. }) => {
                found.partial = true;
                HashMap::new()
            }
            tags => tags?,
        };
        for view in views {
            if found.artifacts.len() > MAX_FOUND {
                break;
            }
            if self.clock.monotonic() > end {
                found.partial = true;
                break;
            }
            let labels = self
                .model
                .read(|snapshot| snapshot.labels_on(name, &view.digest).map(|it| it.is.name.clone()).collect());
            let facts = Facts { tags: tags.remove(&view.digest).unwrap_or_default(), labels, ..Facts::default() };
            self.match_artifact(name, &view, facts, terms, found).await?;
            yield_now().await;
        }
        Ok(())
    }

    async fn match_artifact(
        &self,
        name: &RepositoryName,
        view: &ArtifactView,
        mut facts: Facts,
        terms: &[&SearchTerm],
        found: &mut SearchMatches,
    ) -> Result<(), ArtifactError> {
        if facts.lacks(terms, |term| matches!(term, SearchTerm::Tag(_))) {
            return Ok(());
        }
        let stored = self.stored(name, &Reference::Digest(view.digest)).await?;
        let described = stored.map(|it| Described::read(&it));
        let is_unread = described.is_none();
        if let Some(described) = described {
            let config = described.config.filter(|(_, size)| described.is_image() && *size <= content::MAX_CONFIG);
            (facts.kind, facts.annotations) = (described.kind, described.annotations);
            if facts.lacks(terms, |term| matches!(term, SearchTerm::Type(_) | SearchTerm::Annotation(_))) {
                return Ok(());
            }
            if let Some((digest, _)) = config.filter(|_| facts.lacks(terms, |_| true)) {
                facts.built_in = built_in_labels(&self.content.config(name, &digest).await?.unwrap_or_default());
            }
        }
        let Some(mut matches) = terms.iter().map(|term| facts.meets(term)).collect::<Option<Vec<_>>>() else {
            found.unread += u64::from(is_unread);
            return Ok(());
        };
        matches.retain(|reason| !reason.is_empty());
        matches.dedup();
        found.artifacts.push(FoundArtifact {
            repository: name.clone(),
            digest: view.digest,
            tags: facts.tags.iter().take(MAX_TAGS).map(ToString::to_string).collect(),
            kind: facts.kind,
            push_time: api_types::time(view.pushed),
            matches,
        });
        Ok(())
    }
}
