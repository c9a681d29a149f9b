//! Reads of manifests and blobs for scans, from this site, another site or an upstream.

use base::workers::slot_pools::without_slot;
use cache::{CacheError, CachedManifest};
use content::{BlobError, ManifestError, ReadableBlob};
use gates::ContentClass;
use protocol::record::value::Value;
use protocol::record::{RecordKey, RecordKind};
use protocol::view::Topic;
use protocol::{Descriptor, Digest, Manifest, Reference, RepositoryName};
use serde::Deserialize;
use storage::blobs::OpenBlob;
use storage::meta::{MetaError, StoredManifest};
use transfer::FetchError;

use crate::engine::ScanFailure;
use crate::{ScanTarget, Scanning, failure};

/// The topic of a manifest's record.
pub(super) fn manifest_topic(image: &ScanTarget, digest: &Digest) -> Topic {
    Topic { scope: image.scope, kind: RecordKind::MANIFEST, key: RecordKey::manifest(&image.repository, digest) }
}

/// The children of an index, each with its platform, such as `linux/arm/v7`.
pub(super) fn platforms_of(index: &[u8]) -> Vec<(Digest, Option<String>)> {
    #[derive(Deserialize)]
    struct Index {
        manifests: Vec<Child>,
    }
    #[derive(Deserialize)]
    struct Child {
        digest: Digest,
        platform: Option<Platform>,
    }
    #[derive(Deserialize)]
    struct Platform {
        os: Option<String>,
        architecture: Option<String>,
        variant: Option<String>,
    }
    let name = |it: Platform| Vec::from_iter([it.os, it.architecture, it.variant].into_iter().flatten()).join("/");
    let children = serde_json::from_slice::<Index>(index).map(|index| index.manifests).unwrap_or_default();
    children.into_iter().map(|child| (child.digest, child.platform.map(name))).collect()
}

/// Logs an error and reduces it to a summary, because anyone who may read a scan sees its failure.
fn unread(error: ManifestError) -> ScanFailure {
    tracing::warn!(%error, "a manifest can't be read for a scan");
    failure(error.summary())
}

/// Waits for another site. A list that reads a report releases its slot meanwhile.
async fn aside<T>(wait: impl Future<Output = T>) -> Result<T, FetchError> {
    without_slot(wait).await.map_err(|full| FetchError::Unreachable(full.to_string()))
}

impl Scanning {
    /// Reads a manifest from any source. `None`: it does not exist.
    pub(super) async fn manifest_for_scan(
        &self,
        repository: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<(StoredManifest, Manifest)>, ScanFailure> {
        let mut found = self.content.pushed_manifest(repository, reference).await.map_err(unread)?;
        if let Some(proxied) = self.cache.proxied(repository).filter(|_| found.is_none()) {
            found = match self.cache.manifest(&proxied, reference, false).await.map(|served| served.found) {
                Ok(CachedManifest::Here(stored)) => Some(stored),
                Ok(CachedManifest::Described { .. }) | Err(CacheError::Absent(_)) => None,
                Err(error) => return Err(unread(error.into())),
            };
        }
        let Some(stored) = found else { return Ok(None) };
        let kind = stored.media_type.clone();
        let parsed =
            self.transfers.parse_in_turn(repository, stored.bytes.clone(), move |it| Manifest::parse(it, Some(&kind)));
        Ok(Some((stored, parsed.await.map_err(failure)?.map_err(failure)?)))
    }

    /// Opens a whole blob from any source.
    pub(super) async fn blob_for_scan(
        &self,
        repository: &RepositoryName,
        blob: &Descriptor,
    ) -> Result<OpenBlob, ScanFailure> {
        let open = self.whole_blob(repository, &blob.digest).await;
        let open = open.inspect_err(|error| tracing::warn!(%repository, %error, "a blob can't be read for a scan"));
        match open.map_err(|error| failure(format!("the blob {} can't be read: {}", blob.digest, error.summary())))? {
            // The bounds were checked against the size in the manifest.
            open if open.size == blob.size => Ok(open),
            _ => Err(failure(format!("the blob {} has another size than its manifest says", blob.digest))),
        }
    }

    async fn whole_blob(&self, repository: &RepositoryName, digest: &Digest) -> Result<OpenBlob, BlobError> {
        let found = match self.cache.proxied(repository) {
            Some(proxied) => self.content.cached_blob(&proxied, digest).await?,
            None => match self.content.open_blob_of(repository, digest).await {
                Err(why @ (BlobError::Unknown | BlobError::Damaged)) => {
                    let wanted = self.transfers.wanted(repository, digest).await?.ok_or(why)?;
                    ReadableBlob::Downloading(aside(Box::pin(self.transfers.from_sites(wanted))).await??)
                }
                open => ReadableBlob::Local(open?),
            },
        };
        match found {
            ReadableBlob::Local(open) | ReadableBlob::Cached(open) => Ok(open),
            ReadableBlob::Downloading(download) => Ok(aside(Box::pin(download.whole())).await??),
        }
    }

    /// Whether a manifest was pushed at any site and is not deleted.
    pub(super) fn is_pushed(&self, repository: &RepositoryName, digest: &Digest) -> Result<bool, MetaError> {
        Ok(self.store.meta().artifact(repository, &Reference::Digest(*digest))?.is_some())
    }

    /// Whether a manifest is an image. One that is only at other sites counts as an image if its record allows that, and is
    /// fetched only if it has a subject.
    pub(super) async fn seems_an_image(&self, image: &ScanTarget) -> Result<bool, ManifestError> {
        if let Some(manifest) = self.gates.manifest_here(&image.repository, &image.digest).await? {
            return Ok(ContentClass::of(&manifest) == ContentClass::Image);
        }
        let heads = self.store.meta().heads(&manifest_topic(image, &image.digest))?;
        let value = heads.first().and_then(|head| Value::read(RecordKind::MANIFEST, head.value.as_deref()?).ok());
        if matches!(&value, Some(Value::Pushed(it)) if it.subject.is_some()) {
            // Mostly a signature, but a subject does not keep an image from running.
            self.content.fetch_for_page(&image.repository, &[image.digest]).await?;
            let manifest = self.gates.manifest_here(&image.repository, &image.digest).await?;
            return Ok(manifest.is_some_and(|manifest| ContentClass::of(&manifest) == ContentClass::Image));
        }
        let may_be = matches!(value, Some(Value::Pushed(it)) if it.children.is_empty());
        Ok(may_be && self.is_pushed(&image.repository, &image.digest)?)
    }
}
