//! The manifest, configuration, layers and documents of an image. They are read as for a pull, but do not count as one.
//!
//! Fetching from other machines and processing the result are separate methods, because only the second needs a list
//! query slot.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use api_types::inspect::{
    ContentOrigin, ImageConfig, ImageContents, ImageLayer, OriginKind, TransferKind, TransferOutcome,
};
use auth::PrincipalKind;
use auth::policy::{PULL, Permit, PullRight, Visibility, VisibleRepositories};
use base::workers::yield_now;
use bytes::Bytes;
use content::{BlobError, ManifestError, ReadableBlob};
use protocol::{Descriptor, Digest, Manifest, Reference, RepositoryName};
use serde::de::IgnoredAny;
use storage::error::InternalError;
use storage::meta::StoredManifest;

use crate::Artifacts;

/// The largest layer that is served as a document.
pub const MAX_DOCUMENT: u64 = 16 << 20;

/// The largest configuration that is shown.
const MAX_CONFIG: u64 = 1 << 20;

/// Longest wait for a configuration that is not stored here. The download goes on afterwards.
const CONFIG_WAIT: Duration = Duration::from_secs(8);

/// A manifest under inspection.
#[derive(Debug)]
pub struct InspectedImage {
    stored: StoredManifest,
    parsed: Manifest,
}

impl InspectedImage {
    /// Its configuration.
    #[must_use]
    pub fn config(&self) -> Option<&Descriptor> {
        self.parsed.blobs().next().filter(|_| !self.parsed.kind().is_index())
    }

    /// Its layers.
    pub fn layers(&self) -> impl Iterator<Item = &Descriptor> {
        self.parsed.blobs().skip(usize::from(self.config().is_some()))
    }
}

/// Tools attach JSON under any media type, even that of a tar archive, so only compression rules a blob out unread.
fn may_be_json(blob: &Descriptor, most: u64) -> bool {
    blob.size <= most && !["gzip", "zstd"].iter().any(|packed| blob.media_type.as_str().ends_with(packed))
}

impl Artifacts {
    /// Parses that manifest. A large one waits for its turn, so the caller must have counted its memory.
    pub async fn inspect(
        &self,
        permit: &Permit<PullRight>,
        stored: StoredManifest,
    ) -> Result<InspectedImage, ManifestError> {
        let kind = stored.media_type.clone();
        let parse = move |bytes: &Bytes| Manifest::parse(bytes, Some(&kind));
        let parsed = self.transfers.parse_in_turn(permit.repository(), stored.bytes.clone(), parse).await??;
        Ok(InspectedImage { stored, parsed })
    }

    /// Fetches a layer to this site. Returns `false` without fetching if it can't be a document.
    pub async fn fetch_document(&self, permit: &Permit<PullRight>, layer: &Descriptor) -> Result<bool, BlobError> {
        self.gates.admit_blob(permit, &layer.digest).await?;
        self.fetch_json(permit, layer, MAX_DOCUMENT).await
    }

    /// Tries to fetch an image's configuration to this site, with a timeout.
    pub async fn fetch_config(&self, permit: &Permit<PullRight>, image: &InspectedImage) {
        let Some(config) = image.config() else { return };
        if let Some(Err(why)) = self.clock.within(CONFIG_WAIT, self.fetch_json(permit, config, MAX_CONFIG)).await {
            tracing::debug!(digest = %config.digest, %why, "the configuration of an image can't be shown");
        }
    }

    async fn fetch_json(&self, permit: &Permit<PullRight>, blob: &Descriptor, most: u64) -> Result<bool, BlobError> {
        if !may_be_json(blob, most) {
            return Ok(false);
        }
        if let ReadableBlob::Downloading(download) =
            self.content.read_blob_in(permit, self.content.proxied_uncounted(permit), &blob.digest).await?
        {
            download.whole().await?;
        }
        Ok(true)
    }

    /// Reads a layer that [`Artifacts::fetch_document`] fetched; `None` if it is not JSON.
    pub async fn document(&self, permit: &Permit<PullRight>, layer: &Descriptor) -> Result<Option<String>, BlobError> {
        self.stored_json(permit.repository(), layer, MAX_DOCUMENT).await
    }

    async fn stored_json(
        &self,
        name: &RepositoryName,
        blob: &Descriptor,
        most: u64,
    ) -> Result<Option<String>, BlobError> {
        if !may_be_json(blob, most) {
            return Ok(None);
        }
        self.content.check_patterns(name, &blob.digest)?;
        if !self.content.is_stored(&self.content.names_of(name), &blob.digest)? {
            return Err(BlobError::Unknown);
        }
        let bytes = self.store.read_whole(&blob.digest, blob.size, &self.scope).await?;
        let text = bytes.and_then(|bytes| String::from_utf8(bytes.into()).ok());
        Ok(text.filter(|text| serde_json::from_str::<IgnoredAny>(text).is_ok()))
    }

    /// Describes an image from local data only. With `alone`, no other project counts for shared layers.
    pub async fn contents(
        &self,
        permit: &Permit<PullRight>,
        (visibility, alone): (&Visibility, bool),
        image: &InspectedImage,
    ) -> Result<ImageContents, InternalError> {
        let (name, digest) = (permit.repository(), image.stored.digest);
        let (names, project) = (self.content.names_of(name), alone.then(|| name.project()));
        let seen = self.model.read(|snapshot| visibility.repositories(snapshot, PULL, project.as_ref()));
        let mut downloads = self.downloaded_blobs(permit, &names);
        if visibility.holder() == PrincipalKind::Anonymous {
            let of_sites = downloads.values_mut().filter(|(origin, _)| origin.kind == OriginKind::Site);
            of_sites.for_each(|(origin, _)| origin.name = None);
        }
        let pushed = self.transfers.was_pushed_here(name, &digest)?.then(|| ContentOrigin {
            kind: OriginKind::Push,
            name: None,
            reason: "The image was pushed to this site.".into(),
        });
        // A manifest may name one blob 20,000 times.
        let (mut layers, mut sharing) = (Vec::new(), BTreeMap::new());
        for layer in image.layers() {
            let shared = match sharing.entry(layer.digest) {
                Entry::Occupied(known) => *known.get(),
                Entry::Vacant(new) => *new.insert(self.is_shared((&names, &digest), &layer.digest, &seen).await?),
            };
            let here = self.content.is_stored(&names, &layer.digest)?;
            let download = downloads.get(&layer.digest).filter(|(_, is_running)| here || *is_running);
            layers.push(ImageLayer {
                digest: layer.digest,
                media_type: layer.media_type.to_string(),
                size: layer.size,
                annotations: layer.annotations.clone(),
                here,
                shared,
                origin: download.map(|(origin, _)| origin).or(pushed.as_ref().filter(|_| here)).cloned(),
            });
            yield_now().await;
        }
        let mut config = None;
        if let Some(blob) = image.config() {
            let text = match self.stored_json(name, blob, MAX_CONFIG).await {
                Err(BlobError::Internal(fault)) => return Err(fault),
                text => text.ok().flatten(),
            };
            config = Some(ImageConfig {
                digest: blob.digest,
                media_type: blob.media_type.to_string(),
                size: blob.size,
                text,
            });
        }
        Ok(ImageContents {
            digest,
            media_type: image.stored.media_type.to_string(),
            manifest: String::from_utf8_lossy(&image.stored.bytes).into_owned(),
            config,
            layers,
            subject: image.parsed.subject().map(|subject| subject.digest),
        })
    }

    /// The origin of each blob that was downloaded recently, and whether it is still arriving. Downloads for other
    /// repositories are left out: the caller may not know of those.
    fn downloaded_blobs(
        &self,
        permit: &Permit<PullRight>,
        names: &[RepositoryName],
    ) -> BTreeMap<Digest, (ContentOrigin, bool)> {
        let (downloads, _) = self.transfers.transfers(|it| {
            it.kind == TransferKind::Blob && it.project == permit.project() && names.contains(&it.repository)
        });
        let oldest_first = downloads.iter().rev().filter(|it| it.outcome() != TransferOutcome::Failed);
        oldest_first
            .filter_map(|it| Some((it.subject.digest?, (it.origin(), it.outcome() == TransferOutcome::Running))))
            .collect()
    }

    /// Whether another manifest of the repository names a blob, or any manifest of another visible one.
    async fn is_shared(
        &self,
        (names, image): (&[RepositoryName], &Digest),
        blob: &Digest,
        seen: &VisibleRepositories,
    ) -> Result<bool, InternalError> {
        for name in names {
            if self.manifests_naming(name, blob)?.iter().any(|other| other != image) {
                return Ok(true);
            }
        }
        // A limit would count hidden repositories too, and so reveal them.
        let others = self.store.meta().blob_repositories(blob, usize::MAX)?;
        for other in others.iter().filter(|other| !names.contains(other) && seen.has(other)) {
            if !self.manifests_naming(other, blob)?.is_empty() {
                return Ok(true);
            }
            yield_now().await;
        }
        Ok(false)
    }

    /// Some manifests of a repository that name a blob and can be pulled: stored, remote or cached.
    fn manifests_naming(&self, name: &RepositoryName, blob: &Digest) -> Result<Vec<Digest>, InternalError> {
        let meta = self.store.meta();
        let mut found = meta.pins_of(name, blob, 2)?;
        found.extend(meta.recorded_blob(name, blob)?.and_then(|recorded| recorded.manifest));
        if let Some(proxied) = self.cache.proxied(name).filter(|proxied| proxied.check_included().is_ok()) {
            found.extend(self.cache.naming(&proxied, blob, 2));
        }
        Ok(found)
    }
}

impl Artifacts {
    /// The manifest that a pull would get.
    pub async fn manifest_to_inspect(
        &self,
        permit: &Permit<PullRight>,
        reference: &Reference,
    ) -> Result<StoredManifest, ManifestError> {
        self.content.manifest_uncounted(permit, reference).await
    }
}
