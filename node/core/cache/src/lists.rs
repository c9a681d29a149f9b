//! Tag and referrer lists of upstreams. Like a tag, a list is asked for briefly, and then the last answer is served.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use base::cost::Mutex;
use bytes::Bytes;
use protocol::descriptor::Descriptor;
use protocol::manifest::{MAX_BYTES, ManifestKind};
use protocol::media_type::OCI_INDEX;
use protocol::{Digest, Reference, Tag};
use serde_json::json;
use storage::meta::{Listing, Page, Referrer};

use crate::signatures::list_tag;
use crate::site_lookup::{Query, Reply};
use crate::{CacheError, Inner, Key, ProxiedRepository, ProxyCache, SingleFlight};

/// The most tags of one list that are held for a client's further pages, and of all lists.
const MAX_AHEAD: usize = 100_000;
const MAX_HELD: usize = 200_000;
const HELD_FOR: Duration = Duration::from_secs(60);

/// The upstreams' tags after one, in order.
#[derive(Debug)]
struct TagWindow {
    key: Key,
    tags: Vec<Tag>,
    more: bool,
    until: Duration,
}

/// List requests in flight, and the tags that were read ahead.
#[derive(Debug, Default)]
pub(super) struct ListRequests {
    tags: SingleFlight<(Key, usize), Result<Arc<TagWindow>, CacheError>>,
    referrers: SingleFlight<Key, Result<Vec<Descriptor>, CacheError>>,
    held: Mutex<VecDeque<Arc<TagWindow>>>,
}

fn following<'a>(tags: &'a [Tag], after: &str, limit: usize) -> &'a [Tag] {
    let rest = &tags[tags.partition_point(|tag| tag.as_str() <= after)..];
    &rest[..rest.len().min(limit)]
}

pub(super) fn index_of(referrers: &[Descriptor]) -> Vec<u8> {
    json!({ "schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": referrers }).to_string().into_bytes()
}

impl ProxyCache {
    /// Lists the tags of all upstreams and of the cache, by name. `None`: the repository is unknown everywhere.
    ///
    /// # Errors
    /// [`CacheError`] if no upstream responds and no tags are known.
    pub async fn tags(&self, proxied: &ProxiedRepository, page: &Page) -> Result<Option<Listing<Tag>>, CacheError> {
        proxied.check_included()?;
        let (inner, after, enough) = (&self.0, page.after.as_deref().unwrap_or_default(), page.limit.saturating_add(1));
        let here = |after: &str, limit: usize| -> BTreeSet<Tag> {
            proxied.repositories().flat_map(|name| inner.index().tags((proxied.scope, name), after, limit)).collect()
        };
        let is_known = !here("", 1).is_empty() || !inner.index().list(proxied.whose()).is_empty();
        let request = Box::pin(inner.tag_window(proxied, after, page.limit));
        // A long list must not be cut to the cached tags while its pages are arriving.
        let answer = if is_known { inner.while_answering(proxied, request).await } else { Some(request.await) };
        let (mut all, mut end) = (here(after, enough), None);
        match answer {
            Some(Ok(window)) => {
                all.extend(following(&window.tags, after, enough).iter().cloned());
                end = window.tags.last().filter(|_| window.more).cloned();
            }
            Some(Err(CacheError::Absent(_))) if here("", 1).is_empty() => return Ok(None),
            Some(Err(error)) if !is_known => return Err(error),
            Some(Err(_)) | None => {
                all.extend(following(inner.index().list(proxied.whose()), after, enough).iter().cloned())
            }
        }
        let mut items = Vec::from_iter(all.into_iter().take_while(|tag| end.as_ref().is_none_or(|end| tag <= end)));
        let more = end.is_some() || items.len() > page.limit;
        items.truncate(page.limit);
        Ok(Some(Listing { items, more }))
    }

    /// Lists a manifest's referrers. They are cached as an index under the specification's referrers tag.
    #[base::boxed]
    pub async fn referrers(&self, proxied: &ProxiedRepository, subject: &Digest) -> Result<Vec<Referrer>, CacheError> {
        let referrer = |Descriptor { media_type, digest, size, artifact_type, annotations }| Referrer {
            digest,
            media_type,
            size,
            artifact_type,
            annotations,
        };
        Ok(self.referrer_descriptors(proxied, subject, true).await?.into_iter().map(referrer).collect())
    }

    pub(super) async fn referrer_descriptors(
        &self,
        proxied: &ProxiedRepository,
        subject: &Digest,
        may_be_stale: bool,
    ) -> Result<Vec<Descriptor>, CacheError> {
        proxied.check_included()?;
        let inner = &self.0;
        if !proxied.settings.referrers {
            return Ok(Vec::new());
        }
        // The list would be cached, and would make the manifests that it names fetchable.
        if proxied.only_prefetched && inner.local(proxied, subject).await?.is_none() {
            return Err(CacheError::Pinned);
        }
        let fetch = || Arc::clone(inner).fetch_referrers(proxied.clone(), *subject);
        let request =
            Box::pin(inner.lists.referrers.ask(&inner.parts.scope, proxied.key(&Reference::Digest(*subject)), fetch));
        match inner.last_referrers(proxied, subject).await.filter(|_| may_be_stale) {
            Some(last) => {
                Ok(inner.briefly(proxied, request).await.and_then(|answer| answer.ok()?.ok()).unwrap_or(last))
            }
            None => request.await?,
        }
    }
}

impl Inner {
    /// Like [`Inner::briefly`], but waits on while the upstreams deliver.
    async fn while_answering<T: Send>(
        &self,
        proxied: &ProxiedRepository,
        mut request: crate::route::Request<'_, T>,
    ) -> Option<T> {
        let requests = || self.clients.totals(|id| proxied.settings.upstreams.contains(&id)).1;
        loop {
            let before = requests();
            let answer = self.briefly(proxied, Box::pin(&mut request)).await;
            if answer.is_some() || requests() <= before + 1 {
                return answer;
            }
        }
    }

    async fn tag_window(
        self: &Arc<Self>,
        proxied: &ProxiedRepository,
        after: &str,
        limit: usize,
    ) -> Result<Arc<TagWindow>, CacheError> {
        let (key, now) = ((proxied.scope, proxied.repository.clone(), after.to_owned()), self.parts.clock.monotonic());
        // A first page is always read anew.
        let covers = |it: &&Arc<TagWindow>| {
            (it.key.0, &it.key.1) == (key.0, &key.1)
                && it.key.2 < key.2
                && now < it.until
                && (!it.more || following(&it.tags, after, limit).len() == limit)
        };
        if let Some(held) = self.lists.held.lock().iter().rev().find(covers) {
            return Ok(Arc::clone(held));
        }
        let fetch = || Arc::clone(self).fetch_tags(proxied.clone(), key.clone(), limit);
        self.lists.tags.ask(&self.parts.scope, (key.clone(), limit), fetch).await?
    }

    async fn fetch_tags(
        self: Arc<Self>,
        proxied: ProxiedRepository,
        key: Key,
        limit: usize,
    ) -> Result<Arc<TagWindow>, CacheError> {
        let after: Option<Tag> = key.2.parse().ok();
        let sites = async {
            match self.ask_sites(&proxied, Query::Tags(after.clone(), limit)).await? {
                Ok(Reply::Tags(tags, more)) => tags.is_sorted().then_some(Ok((tags, more))),
                other => other.err().map(Err),
            }
        };
        let listed =
            self.route(&proxied, Box::pin(self.upstream_tags(&proxied, after.as_ref(), limit)), Box::pin(sites)).await;
        if listed.is_ok() {
            self.confirm_tag_list(&proxied).await;
        }
        match &listed {
            Ok((tags, more)) => self.record(|index, _| index.set_list(proxied.whose(), &key.2, tags, *more)),
            Err(CacheError::Absent(_)) => self.record(|index, _| index.set_list(proxied.whose(), "", &[], false)),
            Err(_) => {}
        }
        let ((tags, more), now, mut held) = (listed?, self.parts.clock.monotonic(), self.lists.held.lock());
        let window = Arc::new(TagWindow { key, tags, more, until: now + HELD_FOR });
        held.retain(|it| now < it.until && it.key != window.key);
        held.extend((window.tags.len() > limit.saturating_add(1)).then(|| Arc::clone(&window)));
        while held.len() > 64 || held.iter().map(|it| it.tags.len()).sum::<usize>() > MAX_HELD {
            held.pop_front();
        }
        Ok(window)
    }

    async fn upstream_tags(
        &self,
        proxied: &ProxiedRepository,
        after: Option<&Tag>,
        limit: usize,
    ) -> Result<(Vec<Tag>, bool), CacheError> {
        let (mut all, mut end, mut why) = (None::<BTreeSet<Tag>>, None::<Tag>, CacheError::Absent(proxied.names()));
        for upstream in &proxied.upstreams {
            match async {
                self.direct_client(upstream, proxied).await?.tags_ahead(&proxied.remote, after, limit, MAX_AHEAD).await
            }
            .await
            {
                Ok(Some(listed)) => {
                    // The merged list is incomplete past the end of any page that has a next page.
                    end = end.into_iter().chain(listed.tags.last().filter(|_| listed.more).cloned()).min();
                    all.get_or_insert_default().extend(listed.tags);
                }
                Ok(None) => {}
                Err(error) => why = error.into(),
            }
        }
        Ok((
            all.ok_or(why)?.into_iter().take_while(|tag| end.as_ref().is_none_or(|end| tag <= end)).collect(),
            end.is_some(),
        ))
    }

    async fn fetch_referrers(
        self: Arc<Self>,
        proxied: ProxiedRepository,
        subject: Digest,
    ) -> Result<Vec<Descriptor>, CacheError> {
        let direct = async {
            let mut outcome = Ok(Vec::new());
            for upstream in &proxied.upstreams {
                match async {
                    self.direct_client(upstream, &proxied).await?.referrers(&proxied.remote, &subject, None).await
                }
                .await
                {
                    Ok(listed) if listed.is_empty() => {}
                    Ok(listed) => return Ok(listed),
                    Err(error) => outcome = Err(error.into()),
                }
            }
            outcome
        };
        let sites = async {
            let has_some = self.last_referrers(&proxied, &subject).await.is_some_and(|it| !it.is_empty());
            match self.ask_sites(&proxied, Query::Referrers(subject, has_some)).await? {
                Ok(Reply::Referrers(index)) => {
                    Some(Ok(self.parse(index.into(), ManifestKind::Index.media_type()).await?.children().to_vec()))
                }
                other => other.err().map(Err),
            }
        };
        let listed = self.route(&proxied, Box::pin(direct), Box::pin(sites)).await?;
        let is_first = self.last_referrers(&proxied, &subject).await.is_none();
        let is_needed = is_first && self.is_attestation(&proxied, &subject).await;
        self.remember_referrers(&proxied, &subject, &listed).await;
        // Docker's pull fails without this list, and only the index has an empty one.
        if is_needed {
            self.write().await;
        }
        // A kept image keeps its signatures.
        Ok(if listed.is_empty() { self.last_referrers(&proxied, &subject).await.unwrap_or(listed) } else { listed })
    }

    /// Whether a cached manifest is an attestation of BuildKit. Reading it enters it into the index, if a crash left it out.
    async fn is_attestation(&self, proxied: &ProxiedRepository, digest: &Digest) -> bool {
        let counted = ProxiedRepository { is_uncounted: false, ..proxied.clone() };
        let Ok(Some(stored)) = self.local(&counted, digest).await else { return false };
        let is_statement = |layer: &Descriptor| layer.media_type.as_str().starts_with("application/vnd.in-toto");
        self.parse(stored.bytes, stored.media_type).await.is_some_and(|it| it.layers().iter().any(is_statement))
    }

    pub(super) async fn remember_referrers(
        self: &Arc<Self>,
        proxied: &ProxiedRepository,
        subject: &Digest,
        listed: &[Descriptor],
    ) {
        let (Some(tag), listed) = (list_tag(subject), listed.to_vec()) else { return };
        if listed.is_empty() {
            return self.record(|index, _| index.tag_deleted(proxied.whose(), &tag));
        }
        let encode = move || {
            let bytes = Bytes::from(index_of(&listed));
            (Digest::sha256(&bytes), bytes)
        };
        if let Ok((digest, bytes)) = self.parts.scope.run_blocking("encode referrers", encode).await {
            self.remember(proxied, &tag, digest, bytes).await;
        }
    }

    /// Caches a list. A record of it is not enough: another site may have written that, or the list was evicted since.
    pub(super) async fn remember(&self, proxied: &ProxiedRepository, tag: &Tag, digest: Digest, bytes: Bytes) {
        let is_recorded = self.last(proxied, tag).ok().flatten().is_some_and(|last| last.digest == digest);
        let is_cached = self.index().lists(proxied.whose(), &digest);
        if bytes.len() > MAX_BYTES {
            return;
        }
        if !is_cached {
            self.cache(proxied, &digest, &bytes, &ManifestKind::Index.media_type()).await;
        }
        self.checked(proxied, tag, digest, self.parts.clock.now());
        if !is_recorded {
            self.observe(proxied, tag, digest).await;
        }
    }

    /// The last answer; `None` if there was none.
    pub(super) async fn last_referrers(
        &self,
        proxied: &ProxiedRepository,
        subject: &Digest,
    ) -> Option<Vec<Descriptor>> {
        let tag = list_tag(subject)?;
        let is_deleted = self.index().is_tag_deleted(proxied.whose(), &tag);
        let last = self.last(proxied, &tag).ok()?.filter(|_| !self.is_tag_deleted(proxied, &tag));
        let Some(last) = last else { return is_deleted.then(Vec::new) };
        let here = self.local(proxied, &last.digest).await.ok()??;
        if !is_deleted {
            self.record(|index, _| index.tag(proxied.whose(), &tag, here.digest));
        }
        Some(self.parse(here.bytes, here.media_type).await?.children().to_vec())
    }
}
