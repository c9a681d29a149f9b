//! Tags of projects that have a home: what is pushed elsewhere is kept whole there, and acknowledged when the home has
//! committed its tags. State: each site's places at the home.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use ground::workers::places::{Party, WorkLimits, WorkSlot, WorkSlots};
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::{Manifest, ProjectName, Reference};

use super::manifests::ManifestError;
use super::{InternalFault, Registry};
use crate::mesh::forward::ForwardError;
use crate::mesh::home::{Home, HomeTagRequest, HomeVerdict, HomeVerdictFuture};
use storage::meta::{Act, ActorOrigin, Credential, PublishManifest};

/// How long the home may need to hear of what it is to tag, and to get it.
const COMING: Duration = Duration::from_secs(30);

/// Between two tries.
const AGAIN: Duration = Duration::from_millis(200);

/// How long tags committed at the home are waited for here, so that who pushed them finds them.
const HEARD: Duration = Duration::from_secs(5);

/// For the requests of one site. Each keeps an exchange of the link while layers arrive, so none waits: the site asks again.
const FROM_SITE: WorkLimits = WorkLimits { places: 12, places_each: 8, waiting: 0, waiting_each: 0 };

/// Each project's share of the tags that a site hands to this one.
#[derive(Debug, Default)]
pub(super) struct HomeShares(Mutex<HashMap<NodeKey, WorkSlots>>);

impl HomeShares {
    async fn take(&self, peer: NodeKey, party: Party) -> Option<WorkSlot> {
        let places = {
            let mut by_site = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            by_site.entry(peer).or_insert_with(|| WorkSlots::new(FROM_SITE)).clone()
        };
        places.take(party).await.ok()
    }
}

impl Registry {
    /// Keeps a manifest here without its tags, and has the home of its project commit them.
    pub(super) async fn publish_at(&self, home: String, publish: PublishManifest) -> Result<(), ManifestError> {
        let tagging = HomeTagRequest {
            request: publish.act.request.to_string(),
            actor: publish.act.actor.to_string(),
            repository: publish.repository.clone(),
            digest: publish.digest,
            tags: publish.tags.clone(),
            are_new: publish.tags_are_new,
        };
        let tagging = match &publish.project {
            Some(project) => tagging.within(project),
            None => tagging,
        };
        self.publish_here(PublishManifest { tags: Vec::new(), tags_are_new: false, ..publish }).await?;
        let until = self.clock.monotonic() + COMING;
        loop {
            match self.mesh.tag_at(&home, &tagging).await {
                Ok(HomeVerdict::Done) => break,
                Ok(HomeVerdict::Exists(tag)) => return Err(ManifestError::TagExists(tag)),
                Ok(HomeVerdict::Refused(why)) => return Err(ManifestError::RefusedAtHome(home, why)),
                Ok(HomeVerdict::NotYet) if self.clock.monotonic() < until => self.clock.sleep(AGAIN).await,
                Ok(HomeVerdict::NotYet) => return Err(ManifestError::HomeAway(home)),
                Err(
                    ForwardError::Unreachable(_)
                    | ForwardError::Alone
                    | ForwardError::NoSite(_)
                    | ForwardError::Lost(_)
                    | ForwardError::TooLong,
                ) => return Err(ManifestError::HomeAway(home)),
            }
        }
        tokio::select! {
            heard = self.hears_of(&tagging) => heard,
            () = self.clock.sleep(HEARD) => Ok(()),
        }
    }

    /// Ready when the tags name here what they name at the home.
    async fn hears_of(&self, tagging: &HomeTagRequest) -> Result<(), ManifestError> {
        for tag in &tagging.tags {
            let reference = Reference::Tag(tag.clone());
            loop {
                let named =
                    self.store.meta().manifest(&tagging.repository, &reference).await.map_err(InternalFault::from)?;
                if named.is_some_and(|named| named.digest == tagging.digest) {
                    break;
                }
                self.clock.sleep(Duration::from_millis(20)).await;
            }
        }
        Ok(())
    }

    async fn tag_here(&self, scope: ScopeId, tagging: HomeTagRequest) -> Result<HomeVerdict, ManifestError> {
        let HomeTagRequest { request, actor, repository, digest, tags, are_new } = tagging;
        if !self.fetch.manifest(&repository, &digest).await? {
            return Ok(HomeVerdict::NotYet);
        }
        let found =
            self.store.meta().manifest(&repository, &Reference::Digest(digest)).await.map_err(InternalFault::from)?;
        let Some(found) = found else { return Ok(HomeVerdict::NotYet) };
        let parsed = Manifest::parse(&found.bytes, Some(&found.media_type))?;
        let project = self.store.meta().project(&repository.project()).await.map_err(InternalFault::from)?;
        let project = project.ok_or(ManifestError::NoProject)?;
        let via = ActorOrigin { credential: Credential::Site, ..ActorOrigin::default() };
        let act = Act { actor: actor.into(), at: self.clock.now(), request: request.into(), via };
        let publish = PublishManifest::of(&repository, digest, &parsed, found.bytes, self.store.due(), act);
        let (sparse, quota) = (project.sparse, self.quota_of(&project.name));
        let publish = PublishManifest { project: Some(scope), tags, tags_are_new: are_new, sparse, quota, ..publish };
        let mut published = self.publish_here(publish.clone()).await;
        if let Err(ManifestError::Missing { blobs, children }) = &published
            && self.bring(&repository, blobs, children).await?
        {
            published = self.publish_here(publish).await;
        }
        match published {
            Ok(()) => Ok(HomeVerdict::Done),
            Err(ManifestError::Missing { .. }) => Ok(HomeVerdict::NotYet),
            Err(ManifestError::TagExists(tag)) => Ok(HomeVerdict::Exists(tag)),
            Err(error) => Err(error),
        }
    }
}

impl Home for Registry {
    fn scope(&self, project: &ProjectName) -> Option<ScopeId> {
        self.directory.read(|book| book.project(project).map(|project| project.scope))
    }

    fn tag(&self, peer: NodeKey, project: ScopeId, tagging: HomeTagRequest) -> HomeVerdictFuture<'_> {
        Box::pin(async move {
            if self.is_leaving() {
                return HomeVerdict::NotYet;
            }
            let Some(_place) = self.upkeep.home_tags.take(peer, Party::Project(project)).await else {
                return HomeVerdict::NotYet;
            };
            self.tag_here(project, tagging).await.unwrap_or_else(|error| match error {
                // It is on its way, or will be.
                ManifestError::Fetch(why) => {
                    tracing::info!(%why, "the manifest that another site wants to tag has not arrived yet");
                    HomeVerdict::NotYet
                }
                // What happened is for this site's log.
                ManifestError::Fault(fault) => {
                    tracing::error!(error = %fault, "tags of another site could not be committed");
                    HomeVerdict::Refused("the home site's store failed".into())
                }
                ManifestError::Unknown
                | ManifestError::Invalid(_)
                | ManifestError::DigestMismatch { .. }
                | ManifestError::Missing { .. }
                | ManifestError::WrongSize { .. }
                | ManifestError::NoProject
                | ManifestError::NotHome(_)
                | ManifestError::Mirror(_)
                | ManifestError::HomeAway(_)
                | ManifestError::RefusedAtHome(..)
                | ManifestError::TagExists(_)
                | ManifestError::TooManyTags { .. }
                | ManifestError::TooManyChildren
                | ManifestError::OverQuota { .. } => HomeVerdict::Refused(error.to_string()),
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn one_party_cannot_fill_the_link_to_a_home() {
        let (shares, site, mut running) = (HomeShares::default(), NodeKey([1; 32]), Vec::new());
        for _ in 0..100 {
            running.extend(shares.take(site, Party::User(1)).await);
        }
        assert_eq!(running.len(), FROM_SITE.places_each);
        assert!(shares.take(site, Party::User(2)).await.is_some());
        assert!(shares.take(NodeKey([2; 32]), Party::User(1)).await.is_some());
    }
}
