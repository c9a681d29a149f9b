//! The signatures and other attachments of cached manifests, in both forms: cosign's tags, and referrers.

use std::time::Duration;

use client::UpstreamError;
use protocol::selection::SUFFIXES;
use protocol::{Digest, Tag};

use crate::CacheError;
use crate::{ProxiedRepository, ProxyCache};

/// The most referrers of one manifest that are fetched with it.
const MAX_REFERRERS: usize = 32;
/// The time after its arrival in which an image may still get its signature.
const SIGNED_WITHIN: Duration = Duration::from_secs(3600);

/// The tag under which a manifest's referrers are listed, by the specification.
pub(crate) fn list_tag(subject: &Digest) -> Option<Tag> {
    format!("{}-{:.64}", subject.algorithm(), subject.hex()).parse().ok()
}

pub(crate) fn is_list_tag(tag: &Tag) -> bool {
    subject_of(tag).is_some() && !tag.as_str().contains('.')
}

/// That tag, and then cosign's.
pub(crate) fn tags_about(subject: &Digest) -> impl Iterator<Item = Tag> + use<> {
    let stem = subject.to_string().replace(':', "-");
    list_tag(subject)
        .into_iter()
        .chain(SUFFIXES.into_iter().filter_map(move |suffix| format!("{stem}{suffix}").parse().ok()))
}

/// The manifest that one of [`tags_about`] is about.
pub(crate) fn subject_of(tag: &Tag) -> Option<Digest> {
    let hex = tag.as_str().strip_prefix("sha256-")?;
    protocol::selection::subject_of(tag).or_else(|| format!("sha256:{hex}").parse().ok())
}

impl ProxyCache {
    /// Whether each request for a manifest's attachments has an answer without the upstream.
    #[must_use]
    pub fn knows_attachments(&self, proxied: &ProxiedRepository, subject: &Digest) -> bool {
        let (index, whose) = (self.0.index(), proxied.whose());
        let is_known = |tag: Tag| {
            index.is_tag_deleted(whose, &tag)
                || index.last_answer(whose, &tag).is_some_and(|it| index.lists(whose, &it.digest))
        };
        !proxied.settings.referrers
            || proxied.only_prefetched
            || !index.lists(whose, subject)
            || tags_about(subject).all(is_known)
    }

    /// A manifest's referrers by the last answer; `None` if a request for them needs the upstream.
    pub async fn known_referrers(&self, proxied: &ProxiedRepository, subject: &Digest) -> Option<Vec<Digest>> {
        if !proxied.settings.referrers {
            return Some(Vec::new());
        }
        let listed = self.0.last_referrers(&proxied.clone().uncounted(), subject).await?;
        Some(listed.iter().take(MAX_REFERRERS).map(|it| it.digest).collect())
    }

    /// The manifests that are attached to a manifest. Asks the upstream if `refreshes`, or if it has never answered.
    pub async fn attachments(&self, proxied: &ProxiedRepository, subject: &Digest, refreshes: bool) -> Vec<Digest> {
        let age = self.0.index().cached_at(&proxied.scope, subject).map(|at| self.0.parts.clock.now().since(at));
        let may_be_signed_since = age.is_some_and(|age| (crate::ABSENT..SIGNED_WITHIN).contains(&age));
        let refreshes = refreshes || may_be_signed_since && self.known_attachments(proxied, subject).await.is_empty();
        let is_silence = |error| {
            matches!(error, CacheError::Upstream(UpstreamError::Unreachable { .. } | UpstreamError::Late { .. }))
        };
        let asks = proxied.settings.referrers
            && !proxied.only_prefetched
            && (refreshes || !self.knows_attachments(proxied, subject));
        // After one silence the others would wait as long.
        if asks && !self.referrers(proxied, subject).await.is_err_and(is_silence) {
            let is_known = self.knows_attachments(proxied, subject);
            for tag in tags_about(subject).skip(1) {
                let request = Box::pin(self.revalidate(proxied, &tag));
                drop(if is_known { self.0.briefly(proxied, request).await } else { Some(request.await) });
            }
        }
        self.known_attachments(proxied, subject).await
    }

    /// The same by the last answers.
    pub async fn known_attachments(&self, proxied: &ProxiedRepository, subject: &Digest) -> Vec<Digest> {
        let listed = self.0.last_referrers(proxied, subject).await.unwrap_or_default();
        let mut found = Vec::from_iter(listed.iter().take(MAX_REFERRERS).map(|it| it.digest));
        for tag in tags_about(subject).skip(1) {
            let last = self.0.index().last_answer(proxied.whose(), &tag);
            found.extend(last.filter(|_| !self.0.is_tag_deleted(proxied, &tag)).map(|it| it.digest));
        }
        found
    }
}
