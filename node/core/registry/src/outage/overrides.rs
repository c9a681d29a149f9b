//! Tags that differ by site: the version that this site serves under an override. Pulls and `availability` both ask
//! [`Registry::overridden_version`].
//!
//! State: a [`Changeover`] for each such tag, which `placement` has reviewed after every change.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use auth::policy::{Permit, PullRight};
use base::workers::report;
use cache::Served;
use content::{ArtifactError, ManifestError, Purpose};
use protocol::placement::override_at;
use protocol::record::ScopeId;
use protocol::record::governed::TagOverride;
use protocol::{Digest, Reference, RepositoryName, Tag, Timestamp};
use serde::{Deserialize, Serialize};
use storage::error::InternalError;
use storage::local_table;
use storage::meta::MetaError;
use storage::meta::local_table::LocalRow;

use super::availability::PullObstacle;
use crate::Registry;

// The next review makes a lost row again.
local_table!(CHANGEOVERS: Changeover = "tag-changeover ", JSON, Discard);

/// The time for which the versions of an ended override stay.
const KEPT_FOR: Duration = Duration::from_secs(7 * 24 * 3600);

/// The versions of an overridden tag at this site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changeover {
    /// The project.
    pub scope: ScopeId,
    /// The repository.
    pub repository: RepositoryName,
    /// The tag.
    pub tag: Tag,
    /// The version to fetch, until it can be pulled without the uplink.
    pub awaited: Option<Digest>,
    /// The version that pulls get, or got until the end.
    pub served: Option<Digest>,
    /// The one that they got before.
    pub before: Option<Digest>,
    /// The version that replaces a withdrawn one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replacement: Option<Digest>,
    /// The time at which the override ceased to apply here.
    pub ended: Option<Timestamp>,
}

fn key(scope: ScopeId, name: &RepositoryName, tag: &Tag) -> String {
    format!("{scope} {name}:{tag}")
}

fn changed_row(key: &str, last: Option<&Changeover>, next: Option<&Changeover>) -> Option<LocalRow> {
    (last != next).then(|| next.map_or_else(|| CHANGEOVERS.removal(key), |it| CHANGEOVERS.row(key, it)))
}

impl Registry {
    pub(super) fn overrides_in<T>(&self, name: &RepositoryName, read: impl FnOnce(&[TagOverride]) -> T) -> T {
        self.model.read(|snapshot| {
            let project = snapshot.project_of_repository(name).filter(|it| it.proxied.is_none());
            read(project.map_or(&[][..], |it| snapshot.tag_overrides().of(&it.scope, name.path())))
        })
    }

    /// The overrides of a tag, lapsed ones included. An immutable tag has one version everywhere.
    fn recorded_overrides(&self, name: &RepositoryName, tag: &Tag) -> Vec<TagOverride> {
        let all: Vec<_> =
            self.overrides_in(name, |all| all.iter().filter(|it| it.tag == tag.as_str()).cloned().collect());
        if all.is_empty() || self.projects.immutable_tags(name).rule_for(name, tag.as_str()).is_some() {
            Vec::new()
        } else {
            all
        }
    }

    /// The overrides of a tag that are in force.
    pub fn overrides_of(&self, name: &RepositoryName, tag: &Tag) -> Result<Vec<TagOverride>, MetaError> {
        self.without_lapsed(name, self.recorded_overrides(name, tag))
    }

    /// Whether [`content::KeepReason::TagOverride`] applies to an image with these tags.
    #[must_use]
    pub fn is_kept_by_override(&self, name: &RepositoryName, digest: &Digest, tags: &[String]) -> bool {
        self.overrides_in(name, |all| all.iter().any(|it| it.digest == Some(*digest) || tags.contains(&it.tag)))
    }

    /// The override that applies to a tag at this site. Pulls ask it, so the canaries of other sites cost no read.
    pub fn override_here(&self, name: &RepositoryName, tag: &Tag) -> Result<Option<TagOverride>, MetaError> {
        let Some(mut all) = Some(self.recorded_overrides(name, tag)).filter(|all| !all.is_empty()) else {
            return Ok(None);
        };
        let site = self.content.own_site();
        all.retain(|it| override_at(std::slice::from_ref(it), &site).is_some());
        Ok(override_at(&self.without_lapsed(name, all)?, &site).cloned())
    }

    /// The reason why this site's machines can't pull an image, or one that it needs, without the uplink.
    pub async fn obstacle_here(
        &self,
        name: &RepositoryName,
        digest: Digest,
    ) -> Result<Option<PullObstacle>, ArtifactError> {
        let pull = self.availability(name, &Reference::Digest(digest), &self.platforms_here(name).await?).await?;
        let need = pull.unmet_need().cloned();
        Ok(PullObstacle::with_need(pull.offline.err(), need))
    }

    /// Whether they can, counting only the parts for a purpose.
    async fn runs_here(&self, name: &RepositoryName, digest: Digest, purpose: Purpose) -> Result<bool, ArtifactError> {
        let platforms = self.platforms_here(name).await?;
        let image = self.content.parts_for(name, digest, &platforms, purpose).await?;
        Ok(self.projects.check_region(name).is_ok() && self.obstacle(name, &image, platforms.len()).await?.is_none())
    }

    /// The version that this site would serve without an override and without the uplink, if it has any.
    async fn ordinary_version(&self, name: &RepositoryName, tag: &Tag) -> Result<Option<Digest>, ArtifactError> {
        let Some(newest) = self.newest_version(name, tag)? else { return Ok(None) };
        Ok(Some(self.fallback_for(name, tag, newest).await?.map_or(newest, |it| it.digest)))
    }

    /// The version that a pull gets because of an override; `None` if the tag is served as usual.
    #[base::boxed]
    pub async fn overridden_version(&self, name: &RepositoryName, tag: &Tag) -> Result<Option<Digest>, ArtifactError> {
        let Some(TagOverride { digest: Some(wanted), hold, .. }) = self.override_here(name, tag)? else {
            return Ok(None);
        };
        let scope = self.model.read(|snapshot| snapshot.project_of_repository(name).map(|it| it.scope));
        let key = key(scope.ok_or(ArtifactError::UnknownRepository)?, name, tag);
        let last = CHANGEOVERS.get(self.store.meta(), &key)?;
        let last = last.filter(|it| it.ended.is_none()).and_then(|it| it.served);
        if last == Some(wanted) || self.runs_here(name, wanted, Purpose::Attested).await? {
            return Ok(Some(wanted));
        }
        let line = self.store.meta().tag_line(name, tag)?;
        let kept = last.filter(|it| line.withdrawn_at(it).is_none());
        let current = if kept.is_some() { kept } else { self.ordinary_version(name, tag).await? };
        Ok(match current {
            Some(current) if self.runs_here(name, current, Purpose::Run).await? => Some(current),
            // Every version needs the uplink. A site that has left the tag's course does not return to it.
            Some(_) | None => (hold || last.is_some()).then_some(wanted),
        })
    }

    /// The result of a pull by a tag that is overridden here; `None` if it is not.
    pub(crate) async fn pull_overridden<Share>(
        &self,
        permit: &Permit<PullRight>,
        (tag, head): (&Tag, bool),
        reserve: impl FnOnce(u64) -> Option<Share>,
    ) -> Result<Option<Option<Served>>, ManifestError> {
        let version = self.overridden_version(permit.repository(), tag).await;
        let version = version.map_err(|error| InternalError::from(MetaError::Engine(error.to_string())))?;
        let Some(digest) = version else { return Ok(None) };
        self.gates.admit_digest(permit, &digest)?;
        let mut served = self.content.read_manifest(permit, None, &Reference::Digest(digest), head).await?;
        Ok(Some(self.gates.admit_manifest(permit, &mut served, reserve).await?.then_some(served)))
    }

    /// Has the tag's version fetched if the last one stored here is withdrawn, and returns whether it is. To this site
    /// that is the same as the end of an override.
    #[base::boxed]
    pub async fn replace_withdrawn(&self, name: &RepositoryName, tag: &Tag) -> Result<bool, ArtifactError> {
        let scope = self.model.read(|snapshot| snapshot.project_of_repository(name).map(|it| it.scope));
        let (Some(scope), None) = (scope, self.override_here(name, tag)?) else { return Ok(false) };
        if !self.lacks_replacement(name, tag).await? {
            return Ok(false);
        }
        let _turn = self.outage.changeovers.lock().await;
        let (meta, key, awaited) = (self.store.meta(), key(scope, name, tag), self.newest_version(name, tag)?);
        let last = CHANGEOVERS.get(meta, &key)?;
        if last.as_ref().is_none_or(|it| it.awaited != awaited) {
            let (served, before) = last.map(|it| (it.served, it.before)).unwrap_or_default();
            let (repository, tag, ended) = (name.clone(), tag.clone(), Some(self.clock.now()));
            let next = Changeover { scope, repository, tag, awaited, served, before, replacement: awaited, ended };
            report("a rollback's version can't be queued", CHANGEOVERS.put(meta, &key, &next).await);
        }
        Ok(true)
    }

    /// The changeovers as of their last review.
    pub fn changeovers(&self) -> Result<Vec<Changeover>, MetaError> {
        Ok(CHANGEOVERS.list(self.store.meta(), "")?.into_iter().map(|(_, row)| row).collect())
    }

    /// Brings the changeovers up to date, and returns the obstacle of each one's version. A failure with one tag does not
    /// hold back the others.
    pub async fn review_changeovers(&self) -> Result<Vec<Option<&'static str>>, ArtifactError> {
        let _turn = self.outage.changeovers.lock().await;
        let (meta, mut rows, mut outcome) = (self.store.meta(), Vec::new(), Ok(()));
        let known = BTreeMap::from_iter(CHANGEOVERS.list(meta, "")?);
        let mut tags: BTreeSet<(ScopeId, RepositoryName, Tag)> = self.model.read(|snapshot| {
            let named = snapshot.tag_overrides().all().filter_map(|(scope, it)| {
                let name = format!("{}/{}", snapshot.project_of(scope)?.name, it.repository);
                Some((*scope, name.parse().ok()?, it.tag.parse().ok()?))
            });
            named.collect()
        });
        tags.extend(known.values().map(|it| (it.scope, it.repository.clone(), it.tag.clone())));
        let mut obstacles = Vec::new();
        for (scope, name, tag) in tags {
            let key = key(scope, &name, &tag);
            match self.next_changeover((scope, &name, &tag), known.get(&key)).await {
                Ok((next, obstacle)) => {
                    obstacles.push(obstacle);
                    rows.extend(changed_row(&key, known.get(&key), next.as_ref()));
                }
                Err(error) => outcome = Err(error),
            }
            tokio::task::coop::consume_budget().await;
        }
        if !rows.is_empty() {
            meta.put_locals(rows).await?;
        }
        outcome.map(|()| obstacles)
    }

    /// Brings the changeover of one tag up to date.
    pub async fn review_changeover(&self, name: &RepositoryName, tag: &Tag) -> Result<(), ArtifactError> {
        let scope = self.model.read(|snapshot| snapshot.project_of_repository(name).map(|it| it.scope));
        let scope = scope.ok_or(ArtifactError::UnknownRepository)?;
        let _turn = self.outage.changeovers.lock().await;
        let key = key(scope, name, tag);
        let last = CHANGEOVERS.get(self.store.meta(), &key)?;
        let (next, _) = self.next_changeover((scope, name, tag), last.as_ref()).await?;
        if let Some(row) = changed_row(&key, last.as_ref(), next.as_ref()) {
            self.store.meta().put_locals(vec![row]).await?;
        }
        Ok(())
    }

    /// The changeover of a tag, and the name of the obstacle of the version that it is for.
    async fn next_changeover(
        &self,
        (scope, name, tag): (ScopeId, &RepositoryName, &Tag),
        last: Option<&Changeover>,
    ) -> Result<(Option<Changeover>, Option<&'static str>), ArtifactError> {
        let (now, active) = (self.clock.now(), last.filter(|it| it.ended.is_none()));
        let mut next = match (self.override_here(name, tag)?, last) {
            _ if self.model.read(|snapshot| snapshot.project_of(&scope).is_none()) => return Ok((None, None)),
            (Some(wanted), _) => {
                let served = self.overridden_version(name, tag).await?;
                let before = match active.filter(|it| it.served.is_some()) {
                    Some(last) if last.served == served => last.before,
                    Some(last) => last.served,
                    None => self.ordinary_version(name, tag).await?,
                };
                Changeover {
                    scope,
                    repository: name.clone(),
                    tag: tag.clone(),
                    awaited: wanted.digest,
                    served,
                    before,
                    replacement: None,
                    ended: None,
                }
            }
            (None, Some(last)) if active.is_some() => {
                Changeover { awaited: self.newest_version(name, tag)?, ended: Some(now), ..last.clone() }
            }
            (None, Some(last)) if last.ended.is_some_and(|at| now.since(at) < KEPT_FOR) => last.clone(),
            (None, _) => return Ok((None, None)),
        };
        let Some(digest) = next.awaited else { return Ok((Some(next), None)) };
        let obstacle = self.obstacle_here(name, digest).await?;
        next.awaited = obstacle.as_ref().is_some_and(PullObstacle::awaits_uplink).then_some(digest);
        Ok((Some(next), obstacle.map(|it| it.name())))
    }

    /// Whether the last pull of a tag got an earlier version, because the newest could not be fetched.
    #[must_use]
    pub fn is_stale(&self, name: &RepositoryName, tag: &Tag) -> bool {
        self.outage.stale.lock().contains_key(&(name.clone(), tag.clone()))
    }
}
