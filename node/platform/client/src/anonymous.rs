//! Finds out whether a repository of an upstream is public, by requests without the login.
//!
//! The requests are `HEAD` requests and tag lists, which registries do not count as pulls.

use std::sync::Arc;

use http::{HeaderMap, Method};
use protocol::{Digest, Reference, Tag};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use crate::pool::{Answer, Size};
use crate::request::UpstreamRequest;
use crate::tags::MAX_PAGE;
use crate::{Inner, RemoteName, UpstreamClient, UpstreamConfig, UpstreamCredentials, UpstreamError};

/// The content of a repository that is requested without the login. Sites send it to each other, so the order of the
/// variants is frozen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ContentSample {
    /// A manifest that the upstream is known to have, with the tag that named it. A 404 then hides a private image.
    Existing(Digest, Option<Tag>),
    /// A tag that may not exist. If it does not, the tag list decides.
    Tag(Tag),
    /// A manifest that may not exist. If it does not, the tag list decides.
    Manifest(Digest),
    /// A blob that may not exist. If it does not, the tag list decides.
    Blob(Digest),
    /// The tag list.
    TagList,
}

impl From<Reference> for ContentSample {
    fn from(reference: Reference) -> Self {
        match reference {
            Reference::Tag(tag) => Self::Tag(tag),
            Reference::Digest(digest) => Self::Manifest(digest),
        }
    }
}

/// The field that tells a tag list from the log-in page of a gateway.
#[derive(Deserialize)]
struct TagList {
    #[serde(rename = "tags")]
    _tags: IgnoredAny,
}

impl UpstreamClient {
    /// Whether its requests may carry a login.
    #[must_use]
    pub fn has_login(&self) -> bool {
        self.0.terms.credentials != UpstreamCredentials::Anonymous
    }

    /// Whether the upstream gives a sample of a repository to clients that do not log in.
    ///
    /// # Errors
    /// [`UpstreamError`] if the upstream gives no answer. A refusal is an answer.
    #[base::boxed]
    pub async fn is_public(&self, repository: &RemoteName, sample: &ContentSample) -> Result<bool, UpstreamError> {
        let anonymous = self.without_login();
        let is_known_to_exist = matches!(sample, ContentSample::Existing(..));
        let is_given = match anonymous.gives(repository, sample).await {
            Ok(false) if !is_known_to_exist => anonymous.lists_tags(repository).await,
            // The limit on pulls without a login, which the login is there to lift, does not cover tag lists.
            Err(limited @ UpstreamError::Limited { .. }) if self.has_login() => {
                match anonymous.lists_tags_despite_limit(repository).await {
                    Ok(false) => Err(limited),
                    listed => listed,
                }
            }
            given => given,
        };
        match is_given {
            Err(UpstreamError::Denied { .. }) => Ok(false),
            outcome => outcome,
        }
    }

    /// Whether the upstream lists a repository's tags for the login, and for nobody without it.
    ///
    /// # Errors
    /// As [`UpstreamClient::is_public`].
    pub async fn has_private(&self, repository: &RemoteName) -> Result<bool, UpstreamError> {
        match self.lists_tags(repository).await {
            Ok(true) => Ok(!self.is_public(repository, &ContentSample::TagList).await?),
            Ok(false) | Err(UpstreamError::Denied { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// The same upstream with tokens and a health of its own. Connections and the operator's limits are shared.
    fn without_login(&self) -> Self {
        if !self.has_login() {
            return self.clone();
        }
        let inner = &self.0;
        let anonymous = inner.anonymous.get_or_init(|| {
            let terms = UpstreamConfig { credentials: UpstreamCredentials::Anonymous, ..inner.terms.clone() };
            let separate = Inner::new(terms, inner.io.clone(), inner.guards, Arc::clone(&inner.pool));
            Arc::new(Inner { turns: Arc::clone(&inner.turns), requests: Arc::clone(&inner.requests), ..separate })
        });
        Self(Arc::clone(anonymous), self.1)
    }

    async fn gives(&self, repository: &RemoteName, sample: &ContentSample) -> Result<bool, UpstreamError> {
        let digest_of = |reference| self.digest_of(repository, reference);
        Ok(match sample {
            ContentSample::Existing(digest, Some(tag)) => {
                // The tag may have moved since the login resolved it.
                digest_of(Reference::Tag(tag.clone())).await? == Some(*digest)
                    || digest_of(Reference::Digest(*digest)).await?.is_some()
            }
            ContentSample::Existing(digest, None) | ContentSample::Manifest(digest) => {
                digest_of(Reference::Digest(*digest)).await?.is_some()
            }
            ContentSample::Tag(tag) => digest_of(Reference::Tag(tag.clone())).await?.is_some(),
            ContentSample::Blob(digest) => self.blob_size(repository, digest).await?.is_some(),
            ContentSample::TagList => false,
        })
    }

    async fn digest_of(&self, repository: &RemoteName, reference: Reference) -> Result<Option<Digest>, UpstreamError> {
        Ok(self.head(repository, &reference).await?.map(|found| found.digest))
    }

    async fn lists_tags(&self, repository: &RemoteName) -> Result<bool, UpstreamError> {
        let answer = self.0.ask(self.1, &first_tag(repository)).await?;
        self.is_tag_list(answer).await
    }

    async fn lists_tags_despite_limit(&self, repository: &RemoteName) -> Result<bool, UpstreamError> {
        let answer = self.0.once(self.1, &first_tag(repository)).await?;
        self.is_tag_list(answer).await
    }

    async fn is_tag_list(&self, answer: Answer) -> Result<bool, UpstreamError> {
        match answer.status().as_u16() {
            200 => Ok(serde_json::from_slice::<TagList>(&answer.whole(MAX_PAGE).await?).is_ok()),
            404 => self.0.confirm_absence(answer).await.map(|()| false),
            _ => {
                answer.leave().await;
                Ok(false)
            }
        }
    }
}

fn first_tag(repository: &RemoteName) -> UpstreamRequest<'_> {
    UpstreamRequest {
        repository: Some(repository),
        path: "tags/list?n=1",
        method: Method::GET,
        headers: HeaderMap::new(),
        size: Size::Small,
    }
}
