//! Digests that no site serves. Each is a record that replicates ahead of all others.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use api_types::security::{DeniedDigest, DeniedImage};
use auth::policy::{AdminPermit, recheck_admin_permit};
use cache::read as read_untyped_manifest;
use content::ManifestError;
use model::{ModelError, ModelTransaction};
use protocol::manifest::MAX_BYTES;
use protocol::{Digest, Reference};
use storage::meta::MetaError;

use crate::Gates;
use crate::rules::{DenialReasons, ProjectRules};

/// The cache lifetime of the blobs of denied images, and the most that are cached.
const KEPT: Duration = Duration::from_secs(10);
const MAX_BLOBS: usize = 100_000;

/// The most repositories that are named for a denied digest, and the most tags in each.
const MAX_NAMES: usize = 10;

/// The blobs of the denied images whose manifests are on this disk, also deleted ones.
#[derive(Debug, Default)]
pub(super) struct DeniedBlobs {
    /// The denials that they were read for, and the time of the read.
    read: Option<(DenialReasons, Duration)>,
    images: HashMap<Digest, Digest>,
}

impl Gates {
    /// The denied image that names a blob, for a blob that no live image names. Deleting an image leaves its manifest on
    /// the disk as long as its layers.
    pub(super) async fn denied_image_of(
        &self,
        rules: &ProjectRules,
        blob: &Digest,
    ) -> Result<Option<Digest>, ManifestError> {
        if rules.denied.is_empty() {
            return Ok(None);
        }
        let (mut known, now) = (self.state.denied_blobs.lock().await, self.clock.monotonic());
        if known.read.as_ref().is_none_or(|(of, at)| !Arc::ptr_eq(of, &rules.denied) || now.saturating_sub(*at) > KEPT)
        {
            let (mut images, mut seen) = (HashMap::new(), HashSet::new());
            let mut left: Vec<_> = rules.denied.keys().map(|denied| (*denied, *denied)).collect();
            while let Some((digest, denied)) = left.pop() {
                if images.len() + seen.len() + left.len() > MAX_BLOBS || !seen.insert(digest) {
                    continue;
                }
                base::workers::yield_now().await;
                let Some(bytes) = self.store.read_whole(&digest, MAX_BYTES as u64, &self.scope).await? else {
                    continue;
                };
                let parse = move || read_untyped_manifest(&bytes);
                let parsed = self.scope.run_blocking("parse a denied manifest", parse).await;
                if let Some(manifest) = parsed? {
                    images.extend(manifest.blobs().map(|blob| (blob.digest, denied)));
                    left.extend(manifest.children().iter().map(|child| (child.digest, denied)));
                }
            }
            *known = DeniedBlobs { read: Some((Arc::clone(&rules.denied), self.clock.monotonic())), images };
        }
        Ok(known.images.get(blob).copied())
    }

    /// Whether a digest is denied.
    pub fn is_denied(&self, digest: &Digest) -> bool {
        self.model.read(|snapshot| snapshot.security().denied().contains_key(digest))
    }

    /// The denied digests, in their order.
    #[must_use]
    pub fn denied_digests(&self, _permit: &AdminPermit) -> Vec<DeniedDigest> {
        let denied = self.model.read(|snapshot| Arc::clone(snapshot.security().denied()));
        let show = |(digest, reason): (&Digest, &Arc<str>)| DeniedDigest {
            digest: digest.to_string(),
            reason: reason.to_string(),
            images: None,
        };
        let mut all: Vec<_> = denied.iter().map(show).collect();
        all.sort_unstable_by(|one, other| one.digest.cmp(&other.digest));
        all
    }

    /// Adds the names under which this site stores a denied digest.
    pub fn name_denied(&self, _permit: &AdminPermit, denied: &mut DeniedDigest) -> Result<(), MetaError> {
        let Ok(digest) = denied.digest.parse::<Digest>() else { return Ok(()) };
        let meta = self.store.meta();
        let mut repositories = BTreeSet::from_iter(meta.manifest_repositories(&digest, MAX_NAMES)?);
        repositories.extend(meta.blob_repositories(&digest, MAX_NAMES)?);
        let mut images = Vec::new();
        for repository in repositories.into_iter().take(MAX_NAMES) {
            let mut tags = BTreeSet::new();
            for tagged in meta.parents_of(&repository, &digest, MAX_NAMES)?.into_iter().chain([digest]) {
                tags.extend(meta.tags_of(&repository, &tagged, MAX_NAMES)?.into_iter().map(|tag| tag.name));
            }
            if self.content.is_proxy_project(&repository.project()) {
                let cached = self.cache.image(&repository, &Reference::Digest(digest));
                tags.extend(cached.into_iter().flat_map(|image| image.tags));
            }
            let tags = tags.iter().take(MAX_NAMES).map(ToString::to_string).collect();
            images.push(DeniedImage { repository: repository.to_string(), tags });
        }
        denied.images = Some(images);
        Ok(())
    }

    /// Denies a manifest or a blob in all projects; without a reason, lifts that.
    pub async fn deny_digest(
        &self,
        permit: &AdminPermit,
        digest: &Digest,
        reason: Option<&str>,
        request: &Arc<str>,
    ) -> Result<(), ModelError> {
        let decide = |draft: &mut ModelTransaction<'_>| {
            recheck_admin_permit(draft.snapshot, permit)?;
            draft.deny(digest, reason)
        };
        self.model.change(&self.audit.act(permit.actor(), request), decide).await
    }
}
