//! The recent downloads of this node, each with the image that it belongs to.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use api_types::inspect::{TransferList, TriedSource};
use api_types::traffic::{DownloadSource, ImageDownloads, SiteTraffic, TrafficLink, WholeLayer};
use auth::policy::AdminPermit;
use base::workers::yield_now;
use content::ArtifactError;
use protocol::{Digest, Reference, RepositoryName, Tag};
use storage::error::InternalError;
use transfer::TransferSubject;

use crate::Artifacts;

/// A filter for downloads.
#[derive(Clone, Debug)]
pub struct TransferFilter {
    /// Those for one repository.
    pub repository: Option<RepositoryName>,
    /// Those of one blob or manifest, and of the parts of that manifest.
    pub digest: Option<Digest>,
    /// The most downloads in the response.
    pub limit: usize,
}

/// The user-facing name of a manifest.
#[derive(Clone, Debug, Default)]
struct Label {
    /// Its tag, or else that of its index.
    tag: Option<Tag>,
    /// An index that names it.
    index: Option<Digest>,
}

impl Artifacts {
    /// Recent downloads, newest first. Those of a deleted project are left out, also when another one has its name.
    ///
    /// # Errors
    /// `ArtifactError::UnknownRepository` when the filter names a project that does not exist.
    pub async fn transfers(
        &self,
        _permit: &AdminPermit,
        filter: &TransferFilter,
    ) -> Result<TransferList, ArtifactError> {
        let scope = |name: &RepositoryName| self.model.read(|snapshot| Some(snapshot.project(&name.project())?.scope));
        if filter.repository.as_ref().is_some_and(|name| scope(name).is_none()) {
            return Err(ArtifactError::UnknownRepository);
        }
        let names = filter.repository.as_ref().map(|name| self.content.names_of(name));
        let (found, since) =
            self.transfers.transfers(|it| names.as_ref().is_none_or(|names| names.contains(&it.repository)));
        let (mut labels, mut list) = (BTreeMap::new(), TransferList { transfers: Vec::new(), more: false, since });
        for record in found {
            let TransferSubject { project, repository, digest, image, .. } = &record.subject;
            if *project != scope(repository) {
                continue;
            }
            let (manifest, Label { tag, index }) = match image {
                None => (None, Label::default()),
                Some(Reference::Tag(tag)) => (None, Label { tag: Some(tag.clone()), index: None }),
                Some(Reference::Digest(manifest)) => match labels.entry((repository.clone(), *manifest)) {
                    Entry::Occupied(known) => (Some(*manifest), Label::clone(known.get())),
                    Entry::Vacant(new) => {
                        (Some(*manifest), new.insert(self.label(repository, manifest).await?).clone())
                    }
                },
            };
            if filter.digest.is_some() && ![*digest, manifest, index].contains(&filter.digest) {
                continue;
            }
            if list.transfers.len() == filter.limit {
                list.more = true;
                break;
            }
            let by_digest = || manifest.map(|manifest| format!("{repository}@{manifest}"));
            list.transfers.push(record.shown(tag.map(|tag| format!("{repository}:{tag}")).or_else(by_digest)));
        }
        Ok(list)
    }

    /// The sources of the recent downloads of the image that a tag names: a pushed one, or else the `cached` one.
    ///
    /// # Errors
    /// As [`Self::transfers`].
    pub async fn image_downloads(
        &self,
        permit: &AdminPermit,
        repository: &RepositoryName,
        tag: &Tag,
        cached: Option<Digest>,
    ) -> Result<ImageDownloads, ArtifactError> {
        let digest = self
            .store
            .meta()
            .artifact(repository, &Reference::Tag(tag.clone()))?
            .map(|artifact| artifact.digest)
            .or(cached);
        // Without a digest the filter would match the whole repository.
        let limit = if digest.is_some() { usize::MAX } else { 0 };
        let list =
            self.transfers(permit, &TransferFilter { repository: Some(repository.clone()), digest, limit }).await?;
        let saved_by_deltas = list.transfers.iter().map(|transfer| transfer.saved_by_deltas).sum();
        let whole_layers = Vec::from_iter(list.transfers.iter().filter(|it| it.error.is_none()).filter_map(|it| {
            Some(WholeLayer { digest: it.digest?.to_string(), size: it.size, reason: it.no_delta.clone()? })
        }));
        let sources = sum_by_source(list.transfers.into_iter().flat_map(|transfer| transfer.tried));
        let saved_on_uplink = sources.iter().filter(|it| it.link == TrafficLink::Lan).map(|it| it.bytes).sum();
        Ok(ImageDownloads { sources, saved_on_uplink, saved_by_deltas, whole_layers, since: list.since })
    }

    /// The bytes that this site has received, sent and relayed since the node started.
    #[must_use]
    pub fn traffic(&self, _permit: &AdminPermit) -> SiteTraffic {
        self.transfers.site_traffic()
    }

    async fn label(&self, name: &RepositoryName, manifest: &Digest) -> Result<Label, InternalError> {
        yield_now().await;
        let (meta, proxied) = (self.store.meta(), self.cache.proxied(name));
        let cached_index = || self.cache.naming(proxied.as_ref()?, manifest, 1).pop();
        let index = meta.named_by(name, manifest)?.or_else(cached_index);
        for digest in [Some(*manifest), index].into_iter().flatten() {
            let pushed = meta.tags_of(name, &digest, 1)?.pop().map(|tag| tag.name);
            if let Some(tag) = pushed.or_else(|| self.cache.tag_of(proxied.as_ref()?, &digest)) {
                return Ok(Label { tag: Some(tag), index });
            }
        }
        Ok(Label { tag: None, index })
    }
}

/// Sums bytes by source, link and class, the largest first. Sources that sent nothing are left out.
fn sum_by_source(tried: impl Iterator<Item = TriedSource>) -> Vec<DownloadSource> {
    let mut sums = BTreeMap::<_, u64>::new();
    for TriedSource { source, link, class, bytes, .. } in tried {
        if let Some(link) = link.filter(|_| bytes > 0) {
            *sums.entry((source, link, class)).or_default() += bytes;
        }
    }
    let mut sources: Vec<_> =
        sums.into_iter().map(|((source, link, class), bytes)| DownloadSource { source, link, class, bytes }).collect();
    sources.sort_by_key(|source| Reverse(source.bytes));
    sources
}
