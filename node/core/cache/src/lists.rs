//! Tag and referrer lists of upstreams. If the upstream is unavailable, they come from the cache.

use std::collections::BTreeSet;

use bytes::Bytes;
use client::UpstreamError;
use protocol::manifest::{MAX_BYTES, ManifestKind};
use protocol::media_type::OCI_INDEX;
use protocol::{Descriptor, Digest, Tag};
use serde_json::json;
use storage::meta::{Listing, Page, Referrer};

use crate::{CacheError, Inner, ProxiedRepository, ProxyCache};

impl ProxyCache {
    /// Lists the tags of all upstreams and of the cache, by name. `None`: the repository is unknown everywhere.
    ///
    /// # Errors
    /// [`CacheError`] if no upstream responds and no tags are cached.
    pub async fn tags(&self, proxied: &ProxiedRepository, page: &Page) -> Result<Option<Listing<Tag>>, CacheError> {
        proxied.check_included()?;
        let last = page.after.as_deref();
        let after: Option<Tag> = last.and_then(|last| last.parse().ok());
        let here = |after: &str, limit: usize| -> BTreeSet<Tag> {
            proxied.repositories().flat_map(|name| self.0.index().tags((proxied.scope, name), after, limit)).collect()
        };
        let (mut known, mut more) = (!here("", 1).is_empty(), false);
        // The merged list is incomplete past the end of any page that has a next page.
        let mut whole_to: Option<Tag> = None;
        let mut all = here(last.unwrap_or_default(), page.limit.saturating_add(1));
        let mut why = None;
        for upstream in &proxied.upstreams {
            let listed = match self.client(upstream, proxied.tenant).await {
                Ok(client) => client.tags(&proxied.remote, after.as_ref(), page.limit).await,
                Err(error) => Err(error),
            };
            match listed {
                Ok(Some(listed)) => {
                    known = true;
                    if listed.more {
                        more = true;
                        let end = listed.tags.last().cloned();
                        whole_to = [whole_to, end].into_iter().flatten().min();
                    }
                    all.extend(listed.tags);
                }
                Ok(None) => {}
                Err(error) => why = Some(error),
            }
        }
        match why {
            Some(error) if !known => return Err(error.into()),
            Some(_) | None if !known => return Ok(None),
            Some(_) | None => {}
        }
        let mut items: Vec<Tag> =
            all.into_iter().take_while(|tag| whole_to.as_ref().is_none_or(|end| tag <= end)).collect();
        more |= items.len() > page.limit;
        items.truncate(page.limit);
        Ok(Some(Listing { items, more }))
    }

    /// Lists a manifest's referrers. They are cached as an index under the specification's referrers tag, so that
    /// signatures are found while the upstream is unreachable.
    pub async fn referrers(&self, proxied: &ProxiedRepository, subject: &Digest) -> Result<Vec<Referrer>, CacheError> {
        proxied.check_included()?;
        if !proxied.settings.referrers {
            return Ok(Vec::new());
        }
        // The list would be cached, and would make the manifests that it names fetchable.
        if proxied.only_prefetched && self.0.local(proxied, subject).await?.is_none() {
            return Err(CacheError::Pinned);
        }
        let hash: String = subject.hex().chars().take(64).collect();
        let tag: Option<Tag> = format!("{}-{hash}", subject.algorithm()).parse().ok();
        let Some(tag) = tag else { return Ok(Vec::new()) };
        let mut why = None;
        for upstream in &proxied.upstreams {
            let listed = match self.client(upstream, proxied.tenant).await {
                Ok(client) => client.referrers(&proxied.remote, subject, None).await,
                Err(error) => Err(error),
            };
            match listed {
                Ok(listed) if listed.is_empty() => {}
                Ok(listed) => {
                    let encode = move || {
                        let index = json!({ "schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": listed });
                        let bytes = Bytes::from(index.to_string());
                        (Digest::sha256(&bytes), bytes, listed)
                    };
                    let (digest, bytes, listed) = self.0.parts.scope.run_blocking("encode referrers", encode).await?;
                    self.0.remember(proxied, &tag, digest, bytes).await;
                    return Ok(listed.into_iter().map(referrer).collect());
                }
                Err(error) => why = Some(error),
            }
        }
        match why {
            None => Ok(Vec::new()),
            Some(error) => self.0.remembered(proxied, &tag, error).await,
        }
    }
}

impl Inner {
    /// Caches a list. A record of it is not enough: another site may have written that, or the list was evicted since.
    pub(super) async fn remember(&self, proxied: &ProxiedRepository, tag: &Tag, digest: Digest, bytes: Bytes) {
        let is_recorded = self.last(proxied, tag).await.ok().flatten().is_some_and(|last| last.digest == digest);
        let is_cached = self.index().lists(proxied.whose(), &digest);
        if bytes.len() > MAX_BYTES || (is_recorded && is_cached) {
            return;
        }
        self.cache(proxied, &digest, &bytes, &ManifestKind::Index.media_type()).await;
        self.checked(proxied, tag, digest);
        if !is_recorded {
            self.observe(proxied, tag, digest).await;
        }
    }

    async fn remembered(
        &self,
        proxied: &ProxiedRepository,
        tag: &Tag,
        error: UpstreamError,
    ) -> Result<Vec<Referrer>, CacheError> {
        let last = self.last(proxied, tag).await?;
        let here = match &last {
            Some(last) => self.local(proxied, &last.digest).await?,
            None => None,
        };
        let Some(here) = here else { return Err(error.into()) };
        self.record(|index, _| index.tag(proxied.whose(), tag, here.digest));
        let index = self.parse(here.bytes, here.media_type).await.ok_or(CacheError::Upstream(error))?;
        Ok(index.children().iter().cloned().map(referrer).collect())
    }
}

fn referrer(said: Descriptor) -> Referrer {
    let Descriptor { media_type, digest, size, artifact_type, annotations } = said;
    Referrer { digest, media_type, size, artifact_type, annotations }
}
