//! Cache maintenance: saves the index, renews the store's leases on cached content, and evicts when space runs out.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use auth::policy::rights::matches;
use model::{ProjectSet, ProxySettings};
use protocol::record::ScopeId;
use protocol::{Digest, RepositoryName, Tag, Timestamp};
use storage::store::StoreError;

use crate::index::{Lapsing, Victim};
use crate::{Inner, ProxyCache};

/// The lease on cached content in the store. It is longer than a machine stays switched off.
const KEPT: Duration = Duration::from_secs(365 * 24 * 60 * 60);
/// A lease is renewed when less than this is left.
const AGAIN: Duration = Duration::from_secs(180 * 24 * 60 * 60);
/// The seconds between two writes of the index.
const WRITTEN_EVERY: u64 = 30;
/// The most eviction rounds in one pass while the disk stays short of space.
const ROUNDS: usize = 8;
/// The most leases renewed in one pass.
const TURN: usize = 1000;

impl ProxyCache {
    /// Runs one maintenance pass; call it periodically. `last`: the store closes after it.
    pub async fn maintain(&self, last: bool) {
        let inner = &self.0;
        let now = inner.parts.clock.monotonic().as_secs();
        let is_due = last || now >= inner.write_at.load(Ordering::Relaxed);
        if is_due && inner.changes.load(Ordering::Relaxed) > 0 {
            inner.write_at.store(now + WRITTEN_EVERY, Ordering::Relaxed);
            let changes = inner.changes.swap(0, Ordering::Relaxed);
            if inner.write().await {
                // Only after the write: content missing from the saved index is unknown after a crash, and should not
                // stay long.
                if let Err(error) = inner.extend().await {
                    tracing::warn!(%error, "the leases of cached content can't be extended");
                }
            } else {
                inner.changes.fetch_add(changes, Ordering::Relaxed);
            }
        }
        inner.probe_upstreams();
        inner.repeat_failed_tests();
        if !last {
            inner.review_audiences_if_due();
        }
        inner.make_room().await;
        inner.settle_logins().await;
    }

    /// Renews the leases of an idle cache, or of one that was on a shelf. Call it before jobs start; it looks once a day.
    pub async fn renew_lapsed(&self) {
        let day = self.0.parts.clock.now().as_secs() / 86_400;
        if self.0.lease_day.swap(day, Ordering::Relaxed) != day && self.0.next_lapsing().is_some() {
            self.0.renew_leases().await;
        }
    }

    /// Links the files of these caches again, after the metadata has gone back to a snapshot.
    pub async fn adopt_files(&self, projects: &ProjectSet) -> Result<(), StoreError> {
        let (inner, store) = (&self.0, &self.0.parts.store);
        let items = inner.index().lapsing(Timestamp(u64::MAX), usize::MAX);
        for Lapsing { project, digest, repositories, had_lease } in items {
            // An item is listed when its download begins, which gives no right to another project's bytes.
            let is_own =
                had_lease || store.meta().held(&digest)?.is_none() || store.meta().is_in_project(&digest, &project)?;
            for name in repositories.iter().filter(|it| is_own && projects.covers(&project, &it.project())) {
                if let Err(error) = store.adopt_file((name, project), digest, inner.act(), &inner.parts.scope).await {
                    tracing::warn!(%digest, %error, "cached content can't be adopted");
                }
                inner.record(|index, _| index.kept(&project, &digest, Timestamp(0)));
            }
            base::workers::yield_now().await;
        }
        inner.renew_leases().await;
        Ok(())
    }

    /// Evicts while the disk is `short` of some bytes, regardless of the caches' limits.
    pub async fn relieve(&self, short: &(dyn Fn() -> u64 + Sync)) {
        self.0.relieve(short).await;
    }
}

impl Inner {
    /// Writes the index to its file, and its filled part to the metadata. Returns whether that succeeded.
    pub(super) async fn write(self: &Arc<Self>) -> bool {
        let (this, mut saved, meta) = (Arc::clone(self), self.saved_fills.lock().await, self.parts.store.meta());
        let written = self.parts.scope.run_blocking("write what the caches hold", move || {
            let text = this.index().to_bytes();
            this.parts.note.write(&text).map(|()| this.index().filled_part().to_bytes())
        });
        match written.await {
            Ok(Ok(filled)) if filled == *saved || meta.is_follower() => true,
            Ok(Ok(filled)) => {
                meta.put_setting(crate::fill::SETTING, filled.clone()).await.map(|()| *saved = filled).is_ok()
            }
            Ok(Err(error)) => {
                tracing::warn!(%error, "the cache index can't be saved");
                false
            }
            Err(_) => false,
        }
    }

    fn next_lapsing(&self) -> Option<Digest> {
        self.index().lapsing(self.parts.clock.now().plus(AGAIN), 1).pop().map(|it| it.digest)
    }

    /// Writes the index, and renews all leases that are due. Returns whether that succeeded.
    pub(super) async fn renew_leases(self: &Arc<Self>) -> bool {
        let (mut is_saved, mut first) = (self.write().await, None);
        while is_saved && let Some(next) = self.next_lapsing().filter(|next| first != Some(*next)) {
            (is_saved, first) = (self.extend().await.is_ok(), Some(next));
        }
        is_saved
    }

    async fn extend(&self) -> Result<(), StoreError> {
        let now = self.parts.clock.now();
        let until = now.plus(KEPT);
        let lapsing = self.index().lapsing(now.plus(AGAIN), TURN);
        // The content of a deleted project is dropped by the eviction.
        for lapsing in lapsing.into_iter().filter(|lapsing| self.proxied(&lapsing.project).is_some()) {
            let (mut is_here, was_arriving) = (false, self.is_arriving(&lapsing.digest));
            for repository in &lapsing.repositories {
                let whose = (repository, lapsing.project);
                is_here |= self.parts.store.keep_cached(whose, &lapsing.digest, until, self.act()).await?;
            }
            if is_here {
                self.index().kept(&lapsing.project, &lapsing.digest, until);
            } else if was_arriving
                || self.is_arriving(&lapsing.digest)
                || lapsing.repositories.iter().any(|name| self.parts.model.is_behind_on(name))
            {
                // The next pass extends its lease, even if nothing else changes.
                self.changes.fetch_add(1, Ordering::Relaxed);
            } else {
                // It never arrived, or was removed.
                self.index().gone(&lapsing.project, &lapsing.digest);
            }
        }
        Ok(())
    }

    /// Returns a proxy project's settings.
    fn proxied(&self, project: &ScopeId) -> Option<Arc<ProxySettings>> {
        let project = self.parts.model.read(|snapshot| snapshot.project_of(project).cloned())?;
        self.with_policy_pins(&project)
    }

    /// Starts an eviction; `None` until the projects and the images in use are known.
    async fn begin_eviction(&self) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        let turn = self.evicting.lock().await;
        self.has_new_pins.store(false, Ordering::SeqCst);
        (!self.awaits_in_use.load(Ordering::SeqCst) && !self.parts.fetch.site().is_catching_up()).then_some(turn)
    }

    async fn make_room(&self) {
        let Some(_turn) = self.begin_eviction().await else { return };
        let projects = self.index().projects();
        for project in &projects {
            let Some(proxied) = self.proxied(project) else {
                self.index().end_use(project);
                let all = self.index().over(project, 0, |_, _| false);
                self.let_go(all).await;
                self.index().forget(project);
                continue;
            };
            if let Some(most) = proxied.bytes {
                let victims = self.index().over(project, most, pinned(&proxied));
                self.let_go(victims).await;
            }
        }
        let max_bytes = *self.max_bytes.lock();
        if let Some(most) = max_bytes {
            self.shrink(most).await;
        }
        self.thin_out().await;
    }

    /// Evicts from the caches that take more than their share of memory, however few bytes they have.
    async fn thin_out(&self) {
        let share = self.index().share();
        let projects = self.index().projects();
        for project in &projects {
            let is_crowded = self.index().is_crowded(project, share);
            let Some(proxied) = self.proxied(project).filter(|_| is_crowded) else { continue };
            self.record(|index, _| index.forget_loose_tags(project));
            let victims = self.index().crowding(project, share, pinned(&proxied));
            self.let_go(victims).await;
            self.record(|index, _| index.forget_loose_tags(project));
        }
    }

    /// Evicts until all caches together hold at most `most` bytes. Each gives up its share of the excess.
    async fn shrink(&self, most: u64) {
        let held = self.index().all_bytes();
        if held <= most {
            return;
        }
        let projects = self.index().projects();
        for project in &projects {
            let Some(proxied) = self.proxied(project) else { continue };
            let share = u128::from(self.index().bytes(project)) * u128::from(most) / u128::from(held.max(1));
            let share = u64::try_from(share).unwrap_or(u64::MAX);
            let victims = self.index().over(project, share, pinned(&proxied));
            self.let_go(victims).await;
        }
    }

    async fn relieve(&self, short: &(dyn Fn() -> u64 + Sync)) {
        let Some(_turn) = self.begin_eviction().await else { return };
        // Evicting shared content frees nothing, and only the disk shows how much was freed.
        for _ in 0..ROUNDS {
            let (short, held) = (short(), self.index().all_bytes());
            if short == 0 || held == 0 {
                return;
            }
            let evicted = self.numbers.evicted.load(Ordering::Relaxed);
            self.shrink(held.saturating_sub(short)).await;
            let (left, evicted) = (self.index().all_bytes(), self.numbers.evicted.load(Ordering::Relaxed) - evicted);
            if left == held {
                // The rest is pinned.
                return;
            }
            tracing::warn!(short, evicted, left, "the disk is nearly full: evicting content from proxy caches");
        }
    }

    async fn let_go(&self, victims: Vec<Victim>) {
        for Victim { project, digest, repositories } in victims {
            let is_cache = || self.proxied(&project).is_some();
            if self.has_new_pins.load(Ordering::SeqCst) && is_cache() {
                return;
            } else if self.is_arriving(&digest) && is_cache() {
                continue;
            }
            for repository in &repositories {
                match self.parts.store.drop_cached((repository, project), &digest).await {
                    Ok(freed) => drop(self.numbers.evicted.fetch_add(freed, Ordering::Relaxed)),
                    Err(error) => {
                        tracing::warn!(%digest, %repository, %error, "cached content can't be evicted");
                        return;
                    }
                }
            }
            if !self.is_arriving(&digest) {
                self.record(|index, _| index.gone(&project, &digest));
            }
        }
    }

    /// Whether a blob has to stay in the index. It enters when its download begins, and reaches the store only at the end.
    pub(super) fn is_arriving(&self, digest: &Digest) -> bool {
        self.parts.fetch.is_downloading(digest)
    }
}

/// Returns a predicate for a project's pinned tags, from patterns of `repository:tag`.
pub(super) fn pinned(proxied: &ProxySettings) -> impl Fn(&RepositoryName, &Tag) -> bool + '_ {
    move |repository, tag| {
        let paths = std::iter::once(repository.path()).chain(model::short_hub_path(repository.path()));
        let mut names = paths.map(|path| format!("{path}:{}", crate::mirrored_tags::plain(tag)));
        names.any(|name| proxied.pins.iter().any(|pattern| matches(pattern, &name)))
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn a_pin_may_use_either_name_of_an_image_of_docker_hub() {
        let (repository, tag) = ("hub/library/nginx".parse().unwrap(), "1.27".parse().unwrap());
        for (pattern, is_pinned) in [("library/nginx:1.*", true), ("nginx:1.*", true), ("nginx:2.*", false)] {
            let proxied = ProxySettings { pins: vec![pattern.into()], ..ProxySettings::default() };
            assert_eq!(pinned(&proxied)(&repository, &tag), is_pinned, "{pattern}");
        }
    }
}
