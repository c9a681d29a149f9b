//! The platforms for which a repository has to be whole at this site.
//!
//! State: one local value for each repository and platform, with the day of its last pull. Clients that took a child in
//! zstd count as a platform of their own, so that a fallback is whole for them.

use std::collections::BTreeSet;
use std::time::Duration;

use content::{ArtifactError, MAX_PLATFORMS};
use protocol::{Digest, RepositoryName, Timestamp};
use storage::local_table;
use storage::meta::MetaError;

use crate::Registry;

// The last pull of each platform of a repository.
local_table!(PULLED: Timestamp = "pulled-platform ", TIME, Discard);

const DAY: Duration = Duration::from_secs(24 * 3600);

/// A platform is in use until the repository has been pulled for this long without it.
const IN_USE: Duration = DAY.saturating_mul(30);

/// The values of a repository that nobody pulls are removed after this time.
const FORGOTTEN: Duration = DAY.saturating_mul(400);

/// Indexes of a manifest that are searched for its platform, and stored ones that are read. A rebuild without changes makes
/// a new index and attestation for the same image.
const MAX_PARENTS: usize = 64;
const MAX_STORED_PARENTS: usize = 8;

impl Registry {
    /// The platforms that clients pull here, and those that policies or the cache's settings name. None: not known.
    pub async fn platforms_here(&self, name: &RepositoryName) -> Result<BTreeSet<String>, ArtifactError> {
        let mut platforms = BTreeSet::new();
        if let Some(cache) = self.cache.proxied(name) {
            platforms.extend(cache.settings.platforms.iter().cloned());
        } else if !self.model.placement_rules().is_empty()
            && let Some(project) = self.model.read(|snapshot| snapshot.project(&name.project()).cloned())
        {
            let view = self.content.placement_view().await;
            let rules = view.rules_at(view.me(), &project, name.path());
            platforms.extend(rules.iter().flat_map(|rule| &rule.policy().platforms).cloned());
        }
        platforms.extend(self.platforms_in_use(name)?);
        Ok(platforms.into_iter().take(MAX_PLATFORMS).collect())
    }

    /// The platforms that clients pull here.
    pub(super) fn platforms_in_use(&self, name: &RepositoryName) -> Result<BTreeSet<String>, MetaError> {
        let pulled = self.pulled_platforms(name)?;
        let last = pulled.iter().map(|(_, at)| *at).max().unwrap_or_default();
        Ok(pulled.into_iter().filter(|(_, at)| last.since(*at) < IN_USE).map(|(platform, _)| platform).collect())
    }

    /// The stored indexes that name a manifest, each with the manifest's platform in it.
    pub(super) async fn indexes_of(
        &self,
        name: &RepositoryName,
        child: &Digest,
    ) -> Result<Vec<(Digest, String)>, ArtifactError> {
        let parents = match self.cache.proxied(name) {
            Some(cache) => self.cache.naming(&cache, child, MAX_PARENTS),
            None => self.store.meta().parents_of(name, child, MAX_PARENTS)?,
        };
        let (mut found, mut read) = (Vec::new(), 0);
        for parent in parents {
            let listed = self.content.pulled_platforms_in(name, &parent).await?;
            read += usize::from(!listed.is_empty());
            found.extend(listed.into_iter().find(|it| it.1 == *child).map(|(platform, _)| (parent, platform)));
            if read == MAX_STORED_PARENTS {
                break;
            }
        }
        Ok(found)
    }

    /// Records that a client pulled an image of this platform. It writes at most once a day.
    pub(super) fn record_platform(&self, name: &RepositoryName, platform: &str) -> Result<(), MetaError> {
        let Some(prefix) = self.platform_prefix(name) else { return Ok(()) };
        let (mut pulled, now) = (self.pulled_platforms(name)?, self.clock.now());
        if pulled.iter().any(|(known, at)| known == platform && now.since(*at) < DAY) {
            return Ok(());
        }
        pulled.retain(|(known, _)| known != platform);
        pulled.sort_by_key(|(_, at)| std::cmp::Reverse(*at));
        let surplus =
            pulled.into_iter().skip(MAX_PLATFORMS - 1).map(|(old, _)| PULLED.removal(format!("{prefix}{old}")));
        let values = surplus.chain([PULLED.row(format!("{prefix}{platform}"), &now)]).collect();
        let store = std::sync::Arc::clone(&self.store);
        self.scope.spawn("platform of a pull", async move {
            if let Err(error) = store.meta().put_locals(values).await {
                tracing::debug!(%error, "the platform of a pull could not be stored");
            }
        });
        Ok(())
    }

    pub(super) async fn forget_old_platforms(&self) -> Result<(), MetaError> {
        let (meta, now) = (self.store.meta(), self.clock.now());
        let old = PULLED.list(meta, "")?.into_iter().filter(|(_, at)| now.since(*at) > FORGOTTEN);
        let old: Vec<_> = old.map(|(rest, _)| PULLED.removal(rest)).collect();
        if old.is_empty() { Ok(()) } else { meta.put_locals(old).await }
    }

    fn pulled_platforms(&self, name: &RepositoryName) -> Result<Vec<(String, Timestamp)>, MetaError> {
        let Some(prefix) = self.platform_prefix(name) else { return Ok(Vec::new()) };
        PULLED.list(self.store.meta(), &prefix)
    }

    fn platform_prefix(&self, name: &RepositoryName) -> Option<String> {
        let scope = self.model.read(|snapshot| Some(snapshot.project(&name.project())?.scope))?;
        Some(format!("{scope} {} ", self.canonical_name(name)))
    }
}
