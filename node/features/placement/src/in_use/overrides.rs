//! Fetches and keeps the versions of this site's tag overrides and rollbacks, in the same way as images in use.

use std::collections::{BTreeMap, BTreeSet};

use base::workers::report;
use content::ArtifactError;
use protocol::record::RecordKind;
use protocol::{Digest, RepositoryName};
use site_state::fingerprint;
use storage::meta::deletion::restored_by;
use storage::meta::{MetaError, TagVersion};

use super::names::Version;
use super::review::Target;
use super::{KeptVersion, PAUSE, REVIEW};
use crate::Placement;

/// The records that are read again after a start, since the node may have stopped before it had acted on them.
const LOOK_BACK: u64 = 1024;

impl Placement {
    pub(super) async fn follow_overrides(&self) {
        let (mut model, mut commits, mut last) = (self.model.changes(), self.store.meta().commits(), None);
        let mut cursor = self.store.meta().last_cursor().unwrap_or_default().saturating_sub(LOOK_BACK);
        loop {
            let began = self.clock.monotonic();
            report("rollbacks and restores can't be followed", self.follow_records(&mut cursor).await);
            self.remove_lapsed_canaries().await;
            report("tag overrides can't be followed", self.review_overrides(&mut last).await);
            self.clock.sleep(PAUSE.max(self.clock.monotonic().saturating_sub(began) * 20).min(REVIEW)).await;
            tokio::select! {
                Ok(()) = model.changed() => {}
                // Tags, layers, signatures and a site's labels do not change the model.
                Ok(()) = commits.changed() => {}
                () = self.clock.sleep(REVIEW) => {}
            }
        }
    }

    async fn follow_records(&self, cursor: &mut u64) -> Result<(), MetaError> {
        let mut feed = self.store.meta().feed(*cursor);
        while let Some(page) = feed.next_page().await? {
            let tags = BTreeSet::from_iter(page.iter().filter_map(|(_, stored)| {
                let body = stored.record.body().filter(|body| body.kind == RecordKind::TAG)?;
                TagVersion::read(stored).ok()?.line.withdrawn.first().and_then(|_| body.key.as_tag())
            }));
            for (name, tag) in tags {
                report("a withdrawn version can't be replaced", self.registry.replace_withdrawn(&name, &tag).await);
            }
            let mut restored = BTreeMap::<_, BTreeSet<_>>::new();
            for (name, digest) in page.iter().filter_map(|(_, stored)| restored_by(stored)) {
                restored.entry(name).or_default().insert(digest);
            }
            for (name, digests) in restored {
                report(
                    "the canary of a restored version can't be resumed",
                    self.resume_canaries(&name, &digests).await,
                );
            }
            *cursor = feed.cursor();
        }
        Ok(())
    }

    /// `last` has the fingerprint of the last review's outcome.
    async fn review_overrides(&self, last: &mut Option<u64>) -> Result<(), ArtifactError> {
        let reviewed = self.registry.review_changeovers().await;
        let changeovers = self.registry.changeovers()?;
        // The state of an overridden tag is in the site's report.
        let outcome = Some(fingerprint(&(&changeovers, reviewed.as_ref().ok())));
        if std::mem::replace(last, outcome) != outcome {
            self.reports.signal_change();
        }
        let mut targets = BTreeSet::new();
        for it in changeovers {
            if let Some(version) = it.awaited.map(Version::Digest) {
                let platforms = self.registry.platforms_here(&it.repository).await?;
                targets.insert(Target { scope: it.scope, repository: it.repository, version, platforms });
            }
        }
        if *self.in_use.awaited.lock() != targets {
            let _turn = self.in_use.turn.lock().await;
            *self.in_use.awaited.lock() = targets;
            self.in_use.fill_queue(&self.in_use.sets());
        }
        reviewed.map(drop)
    }

    pub(super) fn kept_for_overrides(&self) -> Result<Vec<KeptVersion>, MetaError> {
        let kept = self.registry.changeovers()?.into_iter().flat_map(|it| {
            let versions = [it.served, it.before, it.replacement].into_iter().flatten();
            versions.map(move |digest| KeptVersion {
                scope: it.scope,
                repository: it.repository.clone(),
                digest,
                left: it.ended,
            })
        });
        Ok(kept.collect())
    }

    /// The obstacle of the last attempt to fetch an override's version.
    pub(crate) fn override_failure(&self, name: &RepositoryName, digest: Digest) -> Option<String> {
        let is_meant = |it: &&Target| it.repository == *name && it.version == Version::Digest(digest);
        let target = self.in_use.awaited.lock().iter().find(is_meant).cloned()?;
        self.in_use.fetches.lock().outcome(&target)?.err()
    }

    /// The versions of a repository that this site's machines report, and whether reports have stopped.
    pub(crate) fn running_versions(&self, name: &RepositoryName) -> Option<(BTreeSet<Digest>, bool)> {
        let (sets, mut running) = (self.in_use.sets(), BTreeSet::new());
        for set in sets.values() {
            let runs = |it: &KeptVersion| {
                set.used.get(&Some(it.scope)).is_some_and(|used| used.manifests.contains(&it.digest))
            };
            let kept = set.stored.kept.iter().filter(|it| it.repository == *name && it.left.is_none() && runs(it));
            running.extend(kept.map(|it| it.digest));
        }
        (!sets.is_empty()).then(|| (running, sets.values().any(|set| set.stored.is_stale(self.clock.now()))))
    }
}
