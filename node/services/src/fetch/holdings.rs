//! What this site tells others of the images it has, so that they know whom to ask. A hint: the answer to a question
//! decides.
//!
//! State: [`Touched`] holds the images to look at again; what was told is with the mesh. A start looks at all of them.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use protocol::holdings::HoldingState;
use protocol::record::ScopeId;
use protocol::{Digest, Reference, RepositoryName};

use super::Fetch;
use storage::meta::{ArtifactOrder, Listing, ListingRange, MetaError, Page};

/// Between two looks at what was touched.
const GATHER: Duration = Duration::from_secs(2);

/// Looks at what was touched between two at everything.
const ALL_AFTER: u32 = 300;

/// Repositories, or images of one, read at once.
const PAGE: usize = 256;

/// Most images that wait to be looked at; those above are found with everything.
const MAX_TOUCHED: usize = 16 * 1024;

/// Images to look at again.
#[derive(Debug, Default)]
pub(super) struct Touched(Mutex<BTreeSet<(RepositoryName, Digest)>>);

impl Fetch {
    /// Something of an image came or went here.
    pub fn touch(&self, repository: &RepositoryName, image: &Digest) {
        let mut touched = self.0.touched.0.lock().unwrap_or_else(PoisonError::into_inner);
        if touched.len() < MAX_TOUCHED {
            touched.insert((repository.clone(), *image));
        }
    }

    /// Tells others what is here, as long as it is polled.
    pub async fn tell_holdings(&self) {
        let (mut told, mut round) = (BTreeSet::new(), 0);
        loop {
            if self.0.parts.site.member().is_some() {
                if round == 0
                    && let Err(error) = self.tell_all(&mut told).await
                {
                    tracing::warn!(%error, "the list of local images can't be read");
                }
                round = (round + 1) % ALL_AFTER;
                self.tell_touched(&mut told).await;
            }
            self.0.parts.clock.sleep(GATHER).await;
        }
    }

    async fn tell_touched(&self, told: &mut BTreeSet<(ScopeId, Digest)>) {
        let touched = std::mem::take(&mut *self.0.touched.0.lock().unwrap_or_else(PoisonError::into_inner));
        for (repository, image) in touched {
            if let Err(error) = self.tell(&repository, image, told).await {
                tracing::debug!(%repository, %image, %error, "whether an image is here can't be read");
            }
        }
    }

    /// Looks at every image, and takes back what was told of those that are gone.
    async fn tell_all(&self, told: &mut BTreeSet<(ScopeId, Digest)>) -> Result<(), MetaError> {
        let before = std::mem::take(told);
        let meta = self.0.parts.store.meta();
        let mut page = Page { after: None, limit: PAGE };
        loop {
            let Listing { items, more } = meta.repositories(page).await?;
            for repository in &items {
                let mut slice = ListingRange { offset: 0, limit: PAGE };
                while let Some(shown) = meta.artifacts(repository, ArtifactOrder::Digest, slice).await? {
                    for artifact in &shown.items {
                        self.tell(repository, artifact.digest, told).await?;
                    }
                    if shown.items.len() < PAGE {
                        break;
                    }
                    slice.offset += PAGE as u64;
                }
            }
            if !more {
                break;
            }
            page = Page { after: items.last().map(ToString::to_string), limit: PAGE };
        }
        let Some(member) = self.0.parts.site.member() else { return Ok(()) };
        for (scope, image) in before.difference(told) {
            member.hold(*scope, *image, None).await;
        }
        Ok(())
    }

    async fn tell(
        &self,
        repository: &RepositoryName,
        image: Digest,
        told: &mut BTreeSet<(ScopeId, Digest)>,
    ) -> Result<(), MetaError> {
        let (Some(member), Some(scope)) = (self.0.parts.site.member(), self.scope_of(repository)) else {
            return Ok(());
        };
        let holding = self.holding(repository, image).await?;
        member.hold(scope, image, holding).await;
        if holding.is_some() {
            told.insert((scope, image));
        } else {
            told.remove(&(scope, image));
        }
        Ok(())
    }

    /// How an image is here; one of which only the manifest is, is no better than none.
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
