//! Resolves and caches the tags of upstreams, revalidating as the project specifies. This site's observations are
//! records, so that they survive a restart and reach other sites. The time of the last revalidation is kept in memory.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use auth::policy::rights::matches;
use base::workers::slots::Tenant;
use model::Freshness;
use protocol::record::governed::ObservedTag;
use protocol::record::value::Value;
use protocol::record::{RecordKey, RecordKind};
use protocol::selection::attachment_subject;
use protocol::view::Topic;
use protocol::{Digest, Reference, RepositoryName, Tag};
use storage::meta::StoredManifest;

use crate::freshness::Known;
use crate::manifests::Served;
use crate::{
    BACKGROUND, CacheError, Checked, Inner, MOST_KNOWN, ProxiedRepository, ProxyCache, freshness, mirrored_tags,
};

/// The most tag observations written for all sites in an hour. As many again are reserved for tenants below
/// [`TOLD_RESERVED`].
const TOLD_AN_HOUR: u32 = 1000;
const TOLD_RESERVED: u32 = 50;

/// An explanation for users of how a pull of a tag would be handled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// Its last known digest, and the time since an upstream confirmed it.
    pub known: Option<(Digest, Duration)>,
    /// Whether that manifest is cached.
    pub is_here: bool,
    /// Whether the upstream is asked before responding.
    pub asks_first: bool,
    /// A description of the result, if the image is complete or not cached at all.
    pub then: &'static str,
    /// The sites that are asked in place of the upstreams; `None` if the upstreams come first.
    pub detour: Option<Vec<String>>,
}

impl ProxyCache {
    pub(super) async fn by_tag(
        &self,
        proxied: &ProxiedRepository,
        tag: &Tag,
        head: bool,
    ) -> Result<Served, CacheError> {
        let inner = &self.0;
        let (known, here) = inner.known(proxied, tag).await?;
        let Some(copy) = here else {
            if freshness::plan(proxied.settings.freshness, known) == freshness::Plan::Nothing {
                return Err(CacheError::Pinned);
            }
            let reference = Reference::Tag(tag.clone());
            if inner.index().is_tag_deleted(proxied.whose(), tag) && attachment_subject(tag.as_str()).is_some() {
                // The last answer was that there is no such signature.
                return match inner.briefly(proxied, inner.fetch(proxied, &reference, None)).await {
                    Some(Ok(fetched)) => inner.served(proxied, fetched).await,
                    Some(Err(_)) | None => Err(CacheError::Absent(proxied.names())),
                };
            } else if head {
                return inner.described(proxied, &reference).await;
            }
            return inner.served(proxied, inner.fetch(proxied, &reference, None).await?).await;
        };
        // Only its tag ties such a signature to an image in use, and a crash may have left that out of the index.
        if attachment_subject(tag.as_str()).is_some() && !inner.index().is_tag_deleted(proxied.whose(), tag) {
            inner.record(|index, _| index.tag(proxied.whose(), tag, copy.digest));
        }
        match freshness::plan(proxied.settings.freshness, known) {
            freshness::Plan::Serve | freshness::Plan::Nothing => {}
            freshness::Plan::ServeAndAsk if !inner.is_due(proxied, tag) => {}
            freshness::Plan::ServeAndAsk => {
                let (cache, proxied, tag, digest) = (Arc::clone(inner), proxied.clone(), tag.clone(), copy.digest);
                let stop = inner.parts.scope.clone();
                // The next pull gets the result.
                inner.parts.scope.spawn("ask an upstream again", async move {
                    let reference = Reference::Tag(tag);
                    tokio::select! {
                        _ = cache.fetch(&proxied, &reference, Some(digest)) => {}
                        () = stop.stopping() => {}
                    }
                });
            }
            freshness::Plan::Ask => return self.confirmed(proxied, tag, copy).await,
        }
        inner.numbers.uses.hit(proxied, 0);
        Ok(copy.into())
    }

    /// Returns the upstream's manifest for a tag if it responds soon; otherwise the cached copy, with a warning.
    async fn confirmed(
        &self,
        proxied: &ProxiedRepository,
        tag: &Tag,
        copy: StoredManifest,
    ) -> Result<Served, CacheError> {
        let (inner, reference) = (&self.0, Reference::Tag(tag.clone()));
        let Some(said) = inner.briefly(proxied, inner.fetch(proxied, &reference, Some(copy.digest))).await else {
            return inner.stale(copy, "does not answer in time", proxied, tag);
        };
        let is_stale = said.as_ref().is_ok_and(|it| it.is_stale);
        let bindings = match said {
            Ok(fetched) => match inner.bindings(proxied, fetched, Some(&copy)).await {
                // The tag exists, and only the request for its digest has failed.
                Err(CacheError::Absent(_)) => return inner.stale(copy, "lacks the tag's manifest", proxied, tag),
                bindings => bindings,
            },
            Err(why) => Err(why),
        };
        match bindings {
            Ok(manifest) if is_stale => inner.stale(manifest, "has not confirmed it", proxied, tag),
            Ok(manifest) => {
                if manifest.digest == copy.digest {
                    inner.numbers.uses.hit(proxied, 0);
                }
                Ok(manifest.into())
            }
            Err(CacheError::Absent(_)) if inner.outlives_deletion(proxied, tag) => {
                inner.stale(copy, "has no such tag any more", proxied, tag)
            }
            Err(
                why @ (CacheError::Absent(_) | CacheError::NotPublic(_) | CacheError::NotTaken(_) | CacheError::Pinned),
            ) => Err(why),
            Err(CacheError::Upstream(error)) => inner.stale(copy, error.summary(), proxied, tag),
            Err(CacheError::Broken(error) | CacheError::Here(error)) => {
                tracing::info!(repository = %proxied.repository, %tag, error, "a tag could not be checked");
                inner.stale(copy, "was not asked", proxied, tag)
            }
        }
    }

    /// Explains how a pull of a tag would be handled.
    pub async fn plan(&self, proxied: &ProxiedRepository, tag: &Tag) -> Result<Plan, CacheError> {
        proxied.check_included()?;
        let (known, here) = self.0.known(proxied, tag).await?;
        let last = self.0.last(proxied, tag)?;
        let then = match freshness::plan(proxied.settings.freshness, known) {
            freshness::Plan::Serve => "the image is served from the cache without contacting the upstream",
            freshness::Plan::ServeAndAsk => {
                "the image is served from the cache at once, and the tag is refreshed for the next pull"
            }
            freshness::Plan::Ask if here.is_some() => {
                "the upstream is asked whether the tag has changed; if it does not answer within 2 s, the cached \
                 image is served"
            }
            freshness::Plan::Ask => "the image is not cached: it is fetched from the upstream and stored",
            freshness::Plan::Nothing => "the image is not cached, and this project serves only prefetched images",
        };
        let asks_first = freshness::plan(proxied.settings.freshness, known) == freshness::Plan::Ask;
        Ok(Plan {
            known: last.map(|last| (last.digest, known.age)),
            is_here: here.is_some(),
            asks_first,
            then,
            detour: self.detour(proxied).await,
        })
    }
}

impl Inner {
    pub(super) fn topic(proxied: &ProxiedRepository, repository: &RepositoryName, tag: &Tag) -> Topic {
        Topic { scope: proxied.scope, kind: RecordKind::UPSTREAM_TAG, key: RecordKey::tag(repository, tag) }
    }

    /// Returns a tag's cached state, and its last manifest if that is cached.
    pub(super) async fn known(
        &self,
        proxied: &ProxiedRepository,
        tag: &Tag,
    ) -> Result<(Known, Option<StoredManifest>), CacheError> {
        let last = self.last(proxied, tag)?;
        let here = match &last {
            Some(last) => self.local(proxied, &last.digest).await?,
            None => None,
        };
        let age = last.map_or(Duration::MAX, |last| self.parts.clock.now().since(last.at));
        let is_immutable = proxied.settings.immutable.iter().any(|pattern| matches(pattern, mirrored_tags::plain(tag)));
        Ok((Known { is_here: here.is_some(), age, is_immutable }, here))
    }

    /// Whether a tag is due for a background revalidation, which runs once for all concurrent pulls.
    fn is_due(&self, proxied: &ProxiedRepository, tag: &Tag) -> bool {
        let now = self.parts.clock.monotonic();
        let rest = match proxied.settings.freshness {
            Freshness::Ttl(ttl) => ttl.min(BACKGROUND),
            Freshness::UpstreamFirst | Freshness::LocalFirst | Freshness::Pinned => BACKGROUND,
        };
        let mut background = self.background.lock();
        let key = proxied.tag_key(tag);
        if background.get(&key).is_some_and(|until| *until > now) {
            return false;
        }
        if background.len() >= MOST_KNOWN {
            // Each dropped entry costs one request.
            background.clear();
        }
        background.insert(key, now + rest);
        true
    }

    /// Returns a tag's last known digest, from memory, the index or the records.
    pub(super) fn last(&self, proxied: &ProxiedRepository, tag: &Tag) -> Result<Option<Checked>, CacheError> {
        let key = proxied.tag_key(tag);
        if let Some(known) = self.asked.lock().get(&key) {
            return Ok(Some(*known));
        }
        let recorded = self.observed(proxied, tag)?.map(|ObservedTag { digest, at }| Checked { digest, at });
        let index = self.index();
        let own = proxied.repositories().find_map(|name| index.last_answer((proxied.scope, name), tag));
        Ok(own.into_iter().chain(recorded).max_by_key(|it| it.at))
    }

    /// Records that an upstream reported a tag's digest at a time.
    pub(super) fn checked(&self, proxied: &ProxiedRepository, tag: &Tag, digest: Digest, at: protocol::Timestamp) {
        let mut asked = self.asked.lock();
        if asked.len() >= MOST_KNOWN {
            // The records keep the digests. Only the revalidation times are lost, which costs one request each.
            asked.clear();
        }
        asked.insert(proxied.tag_key(tag), Checked { digest, at });
        drop(asked);
        self.record(|index, _| index.answer(proxied.whose(), tag, Checked { digest, at }));
    }

    /// Writes a tag's digest as a record, for later and for other sites. Without it a restart costs one request.
    pub(super) async fn observe(&self, proxied: &ProxiedRepository, tag: &Tag, digest: Digest) {
        if !self.may_tell(proxied.tenant) {
            return;
        }
        let value = Value::Observed(ObservedTag { digest, at: self.parts.clock.now() });
        if let Err(error) =
            self.parts.model.observe(Self::topic(proxied, &proxied.repository, tag), Some(&value), self.act()).await
        {
            tracing::warn!(repository = %proxied.repository, %tag, %error,
                "the digest of an upstream's tag can't be saved");
        }
    }

    /// Limits the rate of observation records: every site keeps them forever, and any puller can make this site resolve
    /// every tag there is. Observations beyond the limit stay local.
    pub(super) fn may_tell(&self, tenant: Tenant) -> bool {
        let hour = self.parts.clock.monotonic().as_secs() / 3600;
        let mut told = self.told.lock();
        if told.0 != hour {
            told.0 = hour;
            told.1.clear();
        }
        let (all, own) = (told.1.values().sum::<u32>(), told.1.get(&tenant).copied().unwrap_or_default());
        let may = all < TOLD_AN_HOUR || (own < TOLD_RESERVED && all < 2 * TOLD_AN_HOUR);
        if may {
            told.1.insert(tenant, own + 1);
        }
        may
    }

    /// Serves a copy that the upstream did not confirm. An outage does not bring back a tag that the upstream has deleted.
    fn stale(
        &self,
        copy: StoredManifest,
        why: &str,
        proxied: &ProxiedRepository,
        tag: &Tag,
    ) -> Result<Served, CacheError> {
        if self.is_tag_deleted(proxied, tag) {
            return Err(CacheError::Absent(proxied.names()));
        }
        Ok(Served { warning: Some(self.stale_warning(proxied, why)), ..copy.into() })
    }

    pub(super) fn stale_warning(&self, proxied: &ProxiedRepository, why: &str) -> String {
        self.numbers.stale.fetch_add(1, Ordering::Relaxed);
        format!("{} {why}: serving the last known version of the tag", proxied.names())
    }
}
