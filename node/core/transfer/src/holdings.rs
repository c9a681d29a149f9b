//! Announces to other sites which images are stored here, as a hint for choosing sources.
//!
//! State: [`Told`], in memory. All stored images are read once at the start, and then only those that the store reports
//! as changed.

use std::collections::BTreeMap;
use std::time::Duration;

use base::workers::yield_now;
use mesh::member::MeshMember;
use protocol::holdings::HoldingState;
use protocol::record::ScopeId;
use protocol::{Digest, Reference, RepositoryName};
use storage::meta::{Listing, ManifestLocation, MetaError, Page};

use crate::Transfers;

/// Changes are gathered for this long.
const GATHER: Duration = Duration::from_secs(2);

/// Wait after the store could not be read.
const RETRY: Duration = Duration::from_secs(600);

/// Repositories, or images of one, read at once.
const PAGE: usize = 256;

/// For each announced image, the repositories that hold it. Other sites receive the best state in a project.
type Told = BTreeMap<Digest, Vec<(RepositoryName, ScopeId, HoldingState)>>;

impl Transfers {
    /// Announces the stored images, as long as it is polled.
    pub async fn announce_holdings(&self) {
        let (mut told, mut is_current) = (Told::new(), false);
        loop {
            let changes = self.0.parts.store.meta().take_image_changes();
            if let Some(member) = self.0.parts.site.member() {
                let outcome = if is_current && !changes.everything {
                    self.tell(member, changes.images.into_iter().collect(), &mut told).await
                } else {
                    self.report_all(member, &mut told).await
                };
                is_current = outcome.is_ok();
                if let Err(error) = outcome {
                    tracing::warn!(%error, "the list of local images can't be read");
                    self.0.parts.clock.sleep(RETRY).await;
                }
            }
            self.0.parts.clock.sleep(GATHER).await;
        }
    }

    /// Checks every image that was announced or is stored.
    async fn report_all(&self, member: &MeshMember, told: &mut Told) -> Result<(), MetaError> {
        let mut announced = Vec::new();
        for (image, places) in &*told {
            announced.extend(places.iter().map(|(name, ..)| (name.clone(), *image)));
        }
        self.tell(member, announced, told).await?;
        let meta = self.0.parts.store.meta();
        let mut page = Page { after: None, limit: PAGE };
        loop {
            let Listing { items, more } = meta.repositories(page).await?;
            for repository in &items {
                let mut after = None;
                loop {
                    let stored = meta.manifests_in(repository, ManifestLocation::Stored, after, PAGE).await?;
                    after = stored.items.last().copied();
                    let images = stored.items.into_iter().map(|image| (repository.clone(), image)).collect();
                    self.tell(member, images, told).await?;
                    if !stored.more {
                        break;
                    }
                }
            }
            if !more {
                return Ok(());
            }
            page = Page { after: items.last().map(ToString::to_string), limit: PAGE };
        }
    }

    async fn tell(
        &self,
        member: &MeshMember,
        images: Vec<(RepositoryName, Digest)>,
        told: &mut Told,
    ) -> Result<(), MetaError> {
        for (repository, image) in images {
            let scope = self.0.parts.store.meta().scope(&repository.project()).await?;
            let now = scope.zip(self.holding(&repository, image).await?);
            let mut places = told.remove(&image).unwrap_or_default();
            let before = places.iter().position(|place| place.0 == repository).map(|at| places.swap_remove(at).1);
            places.extend(now.map(|(scope, state)| (repository, scope, state)));
            for scope in [before, now.map(|now| now.0)].into_iter().flatten() {
                let best = places.iter().filter(|place| place.1 == scope).map(|place| place.2).max();
                member.hold(scope, image, best).await;
            }
            if !places.is_empty() {
                places.shrink_to_fit();
                told.insert(image, places);
            }
            yield_now().await;
        }
        Ok(())
    }

    /// Returns how much of an image is stored. A manifest alone counts as nothing.
    async fn holding(&self, repository: &RepositoryName, image: Digest) -> Result<Option<HoldingState>, MetaError> {
        let meta = self.0.parts.store.meta();
        if meta.manifest(repository, &Reference::Digest(image)).await?.is_none() {
            return Ok(None);
        }
        let (mut here, mut absent) = (0, 0);
        for blob in meta.pinned_blobs(repository, &image).await? {
            match meta.blob(repository, &blob).await? {
                Some(row) if row.quarantined.is_none() => here += 1,
                Some(_) | None => absent += 1,
            }
        }
        Ok(match (here, absent) {
            (_, 0) => Some(HoldingState::Complete),
            (0 | 1, _) => None,
            (_, _) => Some(HoldingState::InProgress),
        })
    }
}
