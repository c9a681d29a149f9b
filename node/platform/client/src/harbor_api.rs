//! Operations that only Harbor's own API offers: listing repositories, labels and push times, and creating projects.

use std::collections::{BTreeMap, BTreeSet};

use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderValue, Method};
use protocol::{Digest, Timestamp};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::UpstreamClient;
use crate::dial::hostile;
use crate::error::{UpstreamError, UpstreamViolation};
use crate::name::RemoteName;
use crate::pool::{Answer, Question};
use crate::target::RemoteUrl;
use crate::writing::{UpstreamWriteError, bare, refusal};

/// Items of a page, which is the most that Harbor gives; and the most pages and bytes of a page.
const PAGE: usize = 100;
const MAX_PAGES: usize = 2_000;
const MAX_PAGE: u64 = 16 << 20;

#[derive(Deserialize)]
struct Named {
    name: String,
}

#[derive(Deserialize)]
struct Labelled {
    digest: Digest,
    labels: Option<Vec<Named>>,
}

#[derive(Debug, Deserialize)]
struct TagTime {
    #[serde(default)]
    push_time: api_types::Time,
}

/// The times in an artifact of Harbor's API.
#[derive(Debug, Deserialize)]
struct ArtifactTimes {
    #[serde(default)]
    push_time: api_types::Time,
    /// Only a Portolan has it.
    source_push_time: Option<api_types::Time>,
    tags: Option<Vec<TagTime>>,
}

impl ArtifactTimes {
    /// The time that gives the artifact's age there. A new tag counts as a push.
    fn first_pushed(&self) -> Option<Timestamp> {
        let pushed = self.tags.iter().flatten().map(|tag| tag.push_time).fold(self.push_time, Ord::max);
        self.source_push_time.unwrap_or(pushed).timestamp()
    }
}

/// The path of a repository's artifacts; `None` for a name without a project.
fn artifacts_of(repository: &RemoteName) -> Option<String> {
    let (project, below) = repository.as_str().split_once('/')?;
    Some(format!("/projects/{project}/repositories/{}/artifacts", below.replace('/', "%252F")))
}

impl UpstreamClient {
    /// The API takes the login itself, not a token. No redirect is followed.
    async fn ask_harbor(&self, path: &str, mut question: Question) -> Result<Answer, UpstreamError> {
        let inner = &*self.0;
        inner.may_ask(self.1)?;
        inner.keep_pace(self.1).await?;
        question.headers.extend(inner.tokens.password().await?.map(|shown| (AUTHORIZATION, shown)));
        question.headers.insert("x-is-resource-name", HeaderValue::from_static("true"));
        let place = RemoteUrl::new(inner.terms.origin.clone(), format!("/api/v2.0{path}"));
        let answer = inner.pool.ask(&place, &question).await.and_then(|answer| self.unless_failing(answer));
        self.record_outcome(answer.as_ref().err());
        answer
    }

    /// All pages of a list. `path` ends with `?` or `&`.
    async fn harbor_list<T: DeserializeOwned>(&self, path: &str) -> Result<Vec<T>, UpstreamWriteError> {
        let (origin, mut all) = (&self.0.terms.origin, Vec::new());
        for page in 1..=MAX_PAGES {
            let answer = self.ask_harbor(&format!("{path}page={page}&page_size={PAGE}"), bare(Method::GET)).await?;
            if answer.status() != 200 {
                return Err(refusal(answer).await);
            }
            let items = serde_json::from_slice::<Option<Vec<T>>>(&answer.whole(MAX_PAGE).await?);
            let items = items.map_err(|_| hostile(origin, UpstreamViolation::Unreadable("list")))?.unwrap_or_default();
            let is_last = items.len() < PAGE;
            all.extend(items);
            if is_last {
                return Ok(all);
            }
        }
        Err(hostile(origin, UpstreamViolation::Pages).into())
    }

    /// The names of the projects that the login sees.
    pub async fn harbor_projects(&self) -> Result<BTreeSet<RemoteName>, UpstreamWriteError> {
        self.harbor_names("/projects?with_detail=false&").await
    }

    /// The repositories of a project, with the project in their names.
    pub async fn harbor_repositories(&self, project: &RemoteName) -> Result<BTreeSet<RemoteName>, UpstreamWriteError> {
        self.harbor_names(&format!("/projects/{project}/repositories?")).await
    }

    async fn harbor_names(&self, path: &str) -> Result<BTreeSet<RemoteName>, UpstreamWriteError> {
        Ok(self.harbor_list::<Named>(path).await?.into_iter().filter_map(|item| item.name.parse().ok()).collect())
    }

    /// The labels of the artifacts of a repository.
    pub async fn harbor_labels(
        &self,
        repository: &RemoteName,
    ) -> Result<BTreeMap<Digest, Vec<String>>, UpstreamWriteError> {
        let Some(artifacts) = artifacts_of(repository) else { return Ok(BTreeMap::new()) };
        let path = format!("{artifacts}?with_label=true&with_tag=false&");
        let names = |one: Labelled| (one.digest, one.labels.into_iter().flatten().map(|label| label.name).collect());
        Ok(self.harbor_list::<Labelled>(&path).await?.into_iter().map(names).collect())
    }

    /// The time that gives the age of an artifact; `None` if the API does not tell this login.
    pub async fn harbor_first_pushed(
        &self,
        repository: &RemoteName,
        digest: &Digest,
    ) -> Result<Option<Timestamp>, UpstreamError> {
        let Some(artifacts) = artifacts_of(repository) else { return Ok(None) };
        let answer = self.ask_harbor(&format!("{artifacts}/{digest}?with_tag=true"), bare(Method::GET)).await?;
        if answer.status() != 200 {
            answer.leave().await;
            return Ok(None);
        }
        let times = serde_json::from_slice::<ArtifactTimes>(&answer.whole(MAX_PAGE).await?);
        Ok(times.ok().and_then(|times| times.first_pushed()))
    }

    /// Creates the project of a repository as a private one, if it is missing. Returns whether it did. A refusal is no
    /// error: a login may push to a project that it can't see.
    pub async fn ensure_harbor_project(&self, repository: &RemoteName) -> Result<bool, UpstreamError> {
        let Some((project, _)) = repository.as_str().split_once('/') else { return Ok(false) };
        let answer = self.ask_harbor(&format!("/projects?project_name={project}"), bare(Method::HEAD)).await?;
        let is_missing = answer.status() == 404;
        answer.leave().await;
        if !is_missing {
            return Ok(false);
        }
        let body = serde_json::json!({ "project_name": project, "metadata": { "public": "false" } });
        let mut question = Question { body: body.to_string().into(), ..bare(Method::POST) };
        question.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        let answer = self.ask_harbor("/projects", question).await?;
        let is_made = answer.status() == 201;
        answer.leave().await;
        if is_made {
            self.0.tokens.forget();
        }
        Ok(is_made)
    }
}
