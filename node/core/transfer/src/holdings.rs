//! Announces to other sites which images are stored here, as a hint for choosing sources.
//!
//! State: [`Announced`], in memory. Stored images are read at the start until each project's set is full, and then only
//! those that the store reports as changed.

use std::collections::BTreeMap;
use std::time::Duration;

use base::workers::report;
use base::workers::yield_now;
use mesh::member::MeshMember;
use protocol::holdings::{HoldingState, MAX_ITEMS};
use protocol::record::ScopeId;
use protocol::{Digest, RepositoryName};
use storage::meta::{LinkOf, ManifestLocation, MetaError};

use crate::Transfers;

/// Changes are gathered for this long.
const GATHER: Duration = Duration::from_secs(2);

/// Wait after the store could not be read.
const RETRY: Duration = Duration::from_secs(600);

/// The announced images. A project has at most [`MAX_ITEMS`]; other sites find the rest by asking.
#[derive(Debug, Default)]
struct Announced {
    /// The repositories that hold each image.
    places: BTreeMap<Digest, Vec<(RepositoryName, ScopeId, HoldingState)>>,
    counts: BTreeMap<ScopeId, usize>,
}

impl Announced {
    fn is_full(&self, scope: &ScopeId) -> bool {
        self.counts.get(scope).is_some_and(|count| *count >= MAX_ITEMS)
    }

    /// The best state of an image in a project.
    fn state(&self, scope: ScopeId, image: &Digest) -> Option<HoldingState> {
        self.places.get(image)?.iter().filter(|place| place.1 == scope).map(|place| place.2).max()
    }

    /// Returns the project under which the image was announced for this repository.
    fn remove(&mut self, repository: &RepositoryName, image: &Digest) -> Option<ScopeId> {
        let places = self.places.get_mut(image)?;
        let (_, scope, _) = places.swap_remove(places.iter().position(|place| place.0 == *repository)?);
        if places.is_empty() {
            self.places.remove(image);
        }
        if self.state(scope, image).is_none() {
            self.counts.entry(scope).and_modify(|count| *count -= 1);
        }
        Some(scope)
    }

    /// Returns whether the project's set had room.
    fn insert(&mut self, repository: RepositoryName, image: Digest, scope: ScopeId, state: HoldingState) -> bool {
        if self.state(scope, &image).is_none() {
            if self.is_full(&scope) {
                return false;
            }
            *self.counts.entry(scope).or_default() += 1;
        }
        self.places.entry(image).or_insert_with(|| Vec::with_capacity(1)).push((repository, scope, state));
        true
    }
}

impl Transfers {
    /// Announces the stored images, as long as it is polled.
    pub async fn announce_holdings(&self) {
        let (mut announced, mut is_current) = (Announced::default(), false);
        let mut commits = self.0.parts.store.meta().commits();
        loop {
            let changes = self.0.parts.store.meta().take_image_changes();
            if let Some(member) = self.0.parts.site.member() {
                let outcome = if is_current && !changes.everything {
                    self.announce(member, changes.images.into_iter().collect(), &mut announced).await
                } else {
                    self.report_all(member, &mut announced).await
                };
                is_current = outcome.is_ok();
                if report("the list of local images can't be read", outcome).is_none() {
                    self.0.parts.clock.sleep(RETRY).await;
                }
            }
            self.0.parts.clock.sleep(GATHER).await;
            if is_current {
                let _ = commits.changed().await;
            }
        }
    }

    /// Checks every announced image, and adds stored ones.
    async fn report_all(&self, member: &MeshMember, announced: &mut Announced) -> Result<(), MetaError> {
        let mut earlier = Vec::new();
        for (image, places) in &announced.places {
            earlier.extend(places.iter().map(|(name, ..)| (name.clone(), *image)));
        }
        self.announce(member, earlier, announced).await?;
        let meta = self.0.parts.store.meta();
        let mut repositories = meta.walk_repositories(None);
        while let Some(repository) = repositories.next().await? {
            let Some(scope) = meta.scope(&repository.project())? else { continue };
            let mut stored = meta.walk_manifests(&repository, ManifestLocation::Stored);
            while !announced.is_full(&scope)
                && let Some(page) = stored.next_page().await?
            {
                let images = page.into_iter().map(|image| (repository.clone(), image)).collect();
                self.announce(member, images, announced).await?;
            }
        }
        Ok(())
    }

    async fn announce(
        &self,
        member: &MeshMember,
        images: Vec<(RepositoryName, Digest)>,
        announced: &mut Announced,
    ) -> Result<(), MetaError> {
        for (repository, image) in images {
            let scope = self.0.parts.store.meta().scope(&repository.project())?;
            let now = scope.zip(scope.map_or(Ok(None), |scope| self.holding(scope, &repository, image))?);
            let before = announced.remove(&repository, &image);
            let after =
                now.and_then(|(scope, state)| announced.insert(repository, image, scope, state).then_some(scope));
            for scope in before.into_iter().chain(after) {
                member.hold(scope, image, announced.state(scope, &image)).await;
            }
            yield_now().await;
        }
        Ok(())
    }

    /// Returns how much of an image is stored. A manifest alone counts as nothing.
    fn holding(
        &self,
        project: ScopeId,
        repository: &RepositoryName,
        image: Digest,
    ) -> Result<Option<HoldingState>, MetaError> {
        let meta = self.0.parts.store.meta();
        // Reading each manifest would fill the cache of pulls.
        if !meta.holds_manifest(&LinkOf { repository: repository.clone(), project }, &image)? {
            return Ok(None);
        }
        let (mut here, mut absent) = (0, 0);
        for blob in meta.pinned_blobs(repository, &image)? {
            match meta.blob(repository, &blob)? {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_project_announces_a_bounded_number_of_images() {
        let (mut announced, scope, state) = (Announced::default(), ScopeId([1; 32]), HoldingState::Complete);
        let [one, other] = ["p/one", "p/other"].map(|name| name.parse::<RepositoryName>().unwrap());
        let image = |number: usize| Digest::sha256(&number.to_be_bytes());
        for number in 0..=MAX_ITEMS {
            assert_eq!(announced.insert(one.clone(), image(number), scope, state), number < MAX_ITEMS);
        }
        assert_eq!(announced.places.len(), MAX_ITEMS);
        assert!(!announced.is_full(&ScopeId([2; 32])));
        // An image takes one place, until its last repository has lost it.
        assert!(announced.insert(other.clone(), image(0), scope, state));
        for (repository, stays) in [(one, true), (other, false)] {
            assert_eq!(announced.remove(&repository, &image(0)), Some(scope));
            assert_eq!((announced.state(scope, &image(0)).is_some(), announced.is_full(&scope)), (stays, stays));
        }
    }
}
