//! Tags of projects that have a home. A push at another site is stored completely there, and acknowledged once the home
//! has committed its tags. State: each site's slots and rate at the home.

use std::collections::HashMap;
use std::time::Duration;

use base::cost::Mutex;
use base::workers::slots::{Tenant, WorkLimits, WorkSlot, WorkSlots};
use protocol::delete_hold::ForwardingSite;
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::record::value::TagMode;
use protocol::{Manifest, ProjectName, Reference};
use site::forward::ForwardError;
use site::home::{Home, HomeReply, HomeReplyFuture, HomeTagRequest};
use storage::error::InternalError;
use storage::meta::{ActorOrigin, AuditContext, Credential, MetaError, PublishManifest};
use storage::store::StoreError;

use crate::Content;
use crate::manifests::ManifestError;

/// The time the home may need to learn of the manifest to tag, and to fetch it.
const COMING: Duration = Duration::from_secs(30);

/// The interval between attempts.
const AGAIN: Duration = Duration::from_millis(200);

/// The time to wait for tags committed at the home to arrive here, so that the pusher sees them.
const HEARD: Duration = Duration::from_secs(5);

/// The limits for one site's requests. Each occupies an exchange of the link while layers arrive, so none is queued:
/// the site retries.
const FROM_SITE: WorkLimits = WorkLimits { slots: 12, slots_each: 8, waiting: 0, waiting_each: 0 };

/// The home signs these records, so the asking site's record limits do not count them. This is their default rate.
const EACH_RECORD: Duration = Duration::from_millis(100);
const RECORDS_AT_ONCE: u32 = 200_000;

/// Most bytes of a request's id and actor together. Both go into the audit log.
const MAX_NAMES: usize = 1024;

/// Ends the request id of a rollback. The message has no room for a field, and older homes only log the id.
const ROLLBACK: &str = "+rollback";

/// The refusal of a request without tags. Rehearsals compare it, so its words are frozen.
const NO_TAGS: &str = "the request has no tags, or its id or actor is too long";

/// Returns the response for a request that must not be executed. The store checks that the home is this site.
fn objection(mode: Option<&TagMode>, tagging: &HomeTagRequest) -> Option<HomeReply> {
    if tagging.tags.is_empty() || tagging.request.len() + tagging.actor.len() > MAX_NAMES {
        return Some(HomeReply::Refused(NO_TAGS.into()));
    }
    // Without a home each site signs its own tags, so that a revocation undoes them. The setting may be on its way here.
    (!matches!(mode, Some(TagMode::Home(_)))).then_some(HomeReply::NotYet)
}

/// Each project's share of the tags that a site hands to this one.
#[derive(Debug, Default)]
pub(super) struct HomeShares {
    places: Mutex<HashMap<NodeKey, WorkSlots>>,
    /// The monotonic time up to which each site has used its rate.
    used_until: Mutex<HashMap<NodeKey, Duration>>,
}

impl HomeShares {
    fn is_over_rate(&self, peer: NodeKey, now: Duration) -> bool {
        let used = self.used_until.lock();
        used.get(&peer).is_some_and(|until| *until > now + EACH_RECORD * RECORDS_AT_ONCE)
    }

    fn count(&self, peer: NodeKey, records: usize, now: Duration) {
        let mut used = self.used_until.lock();
        let until = used.entry(peer).or_default();
        *until = now.max(*until) + EACH_RECORD * u32::try_from(records).unwrap_or(RECORDS_AT_ONCE);
    }

    async fn take(&self, peer: NodeKey, tenant: Tenant) -> Option<WorkSlot> {
        let places = {
            let mut by_site = self.places.lock();
            by_site.entry(peer).or_insert_with(|| WorkSlots::new(FROM_SITE)).clone()
        };
        places.take(tenant).await.ok()
    }
}

impl Content {
    /// Stores a manifest here without its tags, and has its project's home commit them.
    pub(super) async fn publish_at(&self, home: String, publish: PublishManifest) -> Result<(), ManifestError> {
        let tagging = HomeTagRequest {
            request: publish.act.request.to_string() + if publish.is_rollback { ROLLBACK } else { "" },
            actor: publish.act.actor.to_string(),
            repository: publish.repository.clone(),
            digest: publish.digest,
            tags: publish.tags.clone(),
            are_new: publish.tags_are_new,
        };
        let scope = publish.project.or_else(|| Home::scope(self, &publish.repository.project()));
        let tagging = match &publish.project {
            Some(project) => tagging.within(project),
            None => tagging,
        };
        self.publish_here(PublishManifest { tags: Vec::new(), tags_are_new: false, ..publish }).await?;
        let until = self.clock.monotonic() + COMING;
        loop {
            match self.site.tag_at(&home, scope.as_ref(), &tagging).await {
                Ok(HomeReply::Done) => break,
                Ok(HomeReply::Exists(tag)) => return Err(ManifestError::TagExists(tag)),
                Ok(HomeReply::Refused(why)) => return Err(ManifestError::RefusedAtHome(home, why)),
                Ok(HomeReply::NotYet) if self.clock.monotonic() < until => self.clock.sleep(AGAIN).await,
                Ok(HomeReply::NotYet) => return Err(ManifestError::HomeOffline(home)),
                Err(
                    ForwardError::Unreachable(_)
                    | ForwardError::Alone
                    | ForwardError::NoSite(_)
                    | ForwardError::Lost(_)
                    | ForwardError::TooLong,
                ) => return Err(ManifestError::HomeOffline(home)),
            }
        }
        self.clock.within(HEARD, self.learns_of(&tagging)).await.unwrap_or(Ok(()))
    }

    /// Fails if a home can't be reached, or refuses this site. The request has no tags, so the home commits nothing.
    pub(super) async fn check_home(&self, home: &str, publish: &PublishManifest) -> Result<(), ManifestError> {
        let tagging = HomeTagRequest {
            request: publish.act.request.to_string(),
            actor: publish.act.actor.to_string(),
            repository: publish.repository.clone(),
            digest: publish.digest,
            tags: Vec::new(),
            are_new: false,
        };
        let reply = self.clock.within(HEARD, self.site.tag_at(home, publish.project.as_ref(), &tagging)).await;
        match reply {
            Some(Ok(HomeReply::Refused(why))) if why == NO_TAGS => Ok(()),
            Some(Ok(HomeReply::Refused(why))) => Err(ManifestError::RefusedAtHome(home.to_owned(), why)),
            Some(_) | None => Err(ManifestError::HomeOffline(home.to_owned())),
        }
    }

    /// Waits until the tags here point to the same digest as at the home.
    async fn learns_of(&self, tagging: &HomeTagRequest) -> Result<(), ManifestError> {
        for tag in &tagging.tags {
            let reference = Reference::Tag(tag.clone());
            loop {
                let named = self.store.meta().manifest(&tagging.repository, &reference)?;
                if named.is_some_and(|named| named.digest == tagging.digest) {
                    break;
                }
                self.clock.sleep(Duration::from_millis(20)).await;
            }
        }
        Ok(())
    }

    async fn tag_here(
        &self,
        peer: NodeKey,
        scope: ScopeId,
        tagging: HomeTagRequest,
    ) -> Result<HomeReply, ManifestError> {
        let HomeTagRequest { request, actor, repository, digest, tags, are_new } = tagging;
        let (is_rollback, request) = (request.ends_with(ROLLBACK), request.trim_end_matches(ROLLBACK));
        if !self.transfers.manifest(&repository, &digest).await? {
            return Ok(HomeReply::NotYet);
        }
        let found = self.store.meta().manifest(&repository, &Reference::Digest(digest))?;
        let Some(found) = found else { return Ok(HomeReply::NotYet) };
        let (bytes, kind) = (found.bytes.clone(), found.media_type);
        let parsed =
            self.transfers.parse_in_turn(&repository, bytes, move |it| Manifest::parse(it, Some(&kind))).await??;
        let project = self.store.meta().project(&repository.project())?.ok_or(ManifestError::NoProject)?;
        let forwarded_by = Some(ForwardingSite::of(&peer));
        let via = ActorOrigin { credential: Credential::Site, forwarded_by, ..ActorOrigin::default() };
        let act = AuditContext { actor: actor.into(), at: self.clock.now(), request: request.into(), via };
        let publish = PublishManifest::of(&repository, digest, &parsed, found.bytes, self.store.due(), act);
        let (sparse, quota) = (project.sparse, self.projects.quota_of(&project.name));
        let source_pushed = self.source_pushed_at(peer, &repository, &digest)?;
        let publish = PublishManifest {
            project: Some(scope),
            tags,
            tags_are_new: are_new,
            is_rollback,
            sparse,
            quota,
            source_pushed,
            ..publish
        };
        // The manifest's record counts by its size: about a KiB for every twelve parts.
        let records = publish.tags.len() + 1 + (publish.blobs.len() + publish.children.len()) / 12;
        let mut published = self.publish_here(publish.clone()).await;
        if let Err(ManifestError::Missing { blobs, children }) = &published
            && self.fetch(&repository, blobs, children).await?
        {
            published = self.publish_here(publish).await;
        }
        match published {
            Ok(()) => {
                self.home_tags.count(peer, records, self.clock.monotonic());
                Ok(HomeReply::Done)
            }
            Err(ManifestError::Missing { .. }) => Ok(HomeReply::NotYet),
            Err(ManifestError::TagExists(tag)) => Ok(HomeReply::Exists(tag)),
            Err(error) => Err(error),
        }
    }
}

impl Home for Content {
    fn scope(&self, project: &ProjectName) -> Option<ScopeId> {
        self.model.read(|snapshot| snapshot.project(project).map(|project| project.scope))
    }

    fn tag(&self, peer: NodeKey, project: ScopeId, tagging: HomeTagRequest) -> HomeReplyFuture<'_> {
        Box::pin(async move {
            let mode = self.model.read(|snapshot| snapshot.project_of(&project).map(|it| it.settings.mode.clone()));
            if let Some(verdict) = objection(mode.as_ref(), &tagging) {
                return verdict;
            }
            // The home needs the bytes of what it tags.
            if let Err(refusal) = self.projects.check_region(&tagging.repository) {
                return HomeReply::Refused(format!("{refusal} as the project's tag_home"));
            }
            if self.site.is_leaving()
                || self.site.is_frozen()
                || self.home_tags.is_over_rate(peer, self.clock.monotonic())
            {
                return HomeReply::NotYet;
            }
            let Some(_slot) = self.home_tags.take(peer, Tenant::Project(project)).await else {
                return HomeReply::NotYet;
            };
            self.tag_here(peer, project, tagging).await.unwrap_or_else(|error| match error {
                // The manifest is in transit, or will be.
                ManifestError::Fetch(why) => {
                    tracing::info!(%why, "the manifest that another site wants to tag has not arrived yet");
                    HomeReply::NotYet
                }
                ManifestError::Internal(InternalError::Store(StoreError::Meta(refusal @ MetaError::Immutable(_)))) => {
                    HomeReply::Refused(refusal.to_string())
                }
                // The details go only to this site's log.
                ManifestError::Internal(fault) => {
                    tracing::error!(error = %fault, "tags of another site could not be committed");
                    HomeReply::Refused("the home site's store failed".into())
                }
                ManifestError::Unknown
                | ManifestError::Invalid(_)
                | ManifestError::DigestMismatch { .. }
                | ManifestError::Missing { .. }
                | ManifestError::WrongSize { .. }
                | ManifestError::NoProject
                | ManifestError::NotHome(_)
                | ManifestError::Upstream(_)
                | ManifestError::HomeOffline(_)
                | ManifestError::RefusedAtHome(..)
                | ManifestError::TagExists(_)
                | ManifestError::TooManyTags { .. }
                | ManifestError::TooManyChildren
                | ManifestError::Deployment(_)
                | ManifestError::Refused(_)
                | ManifestError::TooManyHeld
                | ManifestError::OverQuota { .. } => HomeReply::Refused(error.to_string()),
            })
        })
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn no_site_signs_for_another_in_a_project_without_a_home() {
        let tagging = HomeTagRequest {
            request: "r".into(),
            actor: "ann".into(),
            repository: "shop/app".parse().unwrap(),
            digest: protocol::Digest::sha256(b"image"),
            tags: vec!["1".parse().unwrap()],
            are_new: false,
        };
        let home = TagMode::Home("main".into());
        assert_eq!(objection(Some(&home), &tagging), None);
        assert_eq!(objection(Some(&TagMode::Converge), &tagging), Some(HomeReply::NotYet));
        assert!(objection(Some(&home), &HomeTagRequest { tags: Vec::new(), ..tagging.clone() }).is_some());
        assert!(objection(Some(&home), &HomeTagRequest { actor: "a".repeat(MAX_NAMES), ..tagging }).is_some());
    }

    #[test]
    fn a_home_writes_for_each_site_at_the_rate_of_records() {
        let (shares, site, now) = (HomeShares::default(), NodeKey([1; 32]), Duration::from_secs(7));
        shares.count(site, 200_010, now);
        assert!(shares.is_over_rate(site, now));
        assert!(!shares.is_over_rate(site, now + Duration::from_secs(1)));
        assert!(!shares.is_over_rate(NodeKey([2; 32]), now));
    }

    #[tokio::test]
    async fn one_party_cannot_fill_the_link_to_a_home() {
        let (shares, site, mut running) = (HomeShares::default(), NodeKey([1; 32]), Vec::new());
        for _ in 0..100 {
            running.extend(shares.take(site, Tenant::User(1)).await);
        }
        assert_eq!(running.len(), FROM_SITE.slots_each);
        assert!(shares.take(site, Tenant::User(2)).await.is_some());
        assert!(shares.take(NodeKey([2; 32]), Tenant::User(1)).await.is_some());
    }
}
