//! Pushes that wait for copies, by the project setting `push_copies`. Other sites take the image by a hand-over.
//!
//! Only a site's answer counts as a copy, and each request asks anew. So a retry is safe at any site, and after a restart.
//!
//! State: a local row for each push that still lacks copies. A worker finishes those whose client gave up.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use auth::policy::{Permit, PullRight, PushRight};
use base::backoff::Backoff;
use content::{ArtifactError, ImageFetch, ImageParts};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use protocol::identity::NodeKey;
use protocol::record::value::TagMode;
use protocol::record::{RecordId, RecordKey, RecordKind, ScopeId};
use protocol::roster::Roster as _;
use protocol::view::Topic;
use protocol::{Digest, Reference, RepositoryName, Tag};
use site::hand_over::HandOverRequest;
use storage::error::InternalError;
use storage::local_table;
use storage::meta::MetaError;
use tokio::sync::Notify;

use crate::{PushedManifest, Registry};

/// The longest wait of a push. Some clients give up after 30 seconds without a response.
const PUSH_WAITS: Duration = Duration::from_secs(25);

/// The longest wait of the `HEAD` before a push.
const HEAD_WAITS: Duration = Duration::from_secs(5);

/// The pause between the attempts of a waiting request.
const AGAIN: Duration = Duration::from_secs(1);

/// The first and the longest pause of the worker. It joins a long transfer before the push gives up.
const WORKER_PAUSE: Backoff = Backoff::seconds(10, 60);

/// The time without an answer after which the next site is asked too.
const HEDGE: Duration = Duration::from_secs(3);

/// The byte count of a site that has not answered yet.
const NO_ANSWER: u64 = u64::MAX;

/// Most sites that one attempt asks.
const MAX_ASKED: usize = 32;

/// Most sites that an error names.
const MAX_NAMED: usize = 4;

// The pushes that lack copies, as `REPOSITORY@DIGEST@TAG`. The tag may be empty.
local_table!(OWED: () = "owed-copies/", POSTCARD, Fail);

/// The link between pushes and the worker.
#[derive(Debug, Default)]
pub(crate) struct OwedCopies {
    /// Whether a row has existed since the start. Until then, pulls look for none.
    is_used: AtomicBool,
    added: Notify,
}

/// The reason that a stored manifest is not acknowledged.
#[derive(Debug, thiserror::Error)]
pub enum CopiesError {
    /// Too few sites have confirmed their copy.
    #[error(
        "the image is stored at {stored} of the {needed} sites that the project's push_copies requires ({cause}). \
         {advice}"
    )]
    TooFew {
        /// The sites that have it, including this one.
        stored: usize,
        /// The project's setting.
        needed: usize,
        /// The state of the other sites.
        cause: String,
        /// The next step for the user.
        advice: &'static str,
    },
    /// The parts of the image can't be listed.
    #[error(transparent)]
    Unlisted(#[from] ArtifactError),
    /// An internal error.
    #[error(transparent)]
    Internal(#[from] InternalError),
}

storage::wraps_internal!(CopiesError);

/// An image and its tags on their way to other sites.
struct Copying<'a> {
    registry: &'a Registry,
    scope: ScopeId,
    repository: &'a RepositoryName,
    image: Digest,
    tags: &'a [Tag],
    /// The project's home, until the tags that it committed have arrived here.
    awaited_home: Option<String>,
    needed: usize,
    stored: usize,
    /// The last known state of each site that was asked and has no copy.
    states: BTreeMap<String, String>,
}

fn rows_of(repository: &RepositoryName, image: &Digest) -> String {
    format!("{repository}@{image}@")
}

fn parse_row(row: &str) -> Option<(RepositoryName, Digest, Option<Tag>)> {
    let mut words = row.split('@');
    Some((words.next()?.parse().ok()?, words.next()?.parse().ok()?, words.next()?.parse().ok()))
}

impl Registry {
    /// Waits until a pushed manifest is at as many sites as its project requires.
    #[base::boxed]
    pub async fn await_copies(&self, permit: &Permit<PushRight>, pushed: &PushedManifest) -> Result<(), CopiesError> {
        let Some(mut copying) = self.copying(permit.repository(), pushed.digest, &pushed.tags) else {
            return Ok(());
        };
        let mode = self.model.read(|snapshot| Some(snapshot.project_of(&copying.scope)?.settings.mode.clone()));
        if let Some(TagMode::Home(home)) = mode {
            copying.awaited_home = Some(home).filter(|home| !pushed.is_held && *home != self.site.name());
        }
        self.store.meta().put_locals(copying.rows(Some(Vec::new()))).await?;
        self.owed.is_used.store(true, Ordering::Relaxed);
        self.owed.added.notify_one();
        copying.within(PUSH_WAITS).await?;
        Ok(self.store.meta().put_locals(copying.rows(None)).await?)
    }

    /// Fails if too few sites could confirm a push now. Returns the number that must, if that is more than one.
    pub async fn rehearse_copies(&self, permit: &Permit<PushRight>) -> Result<Option<usize>, CopiesError> {
        let Some(copying) = self.copying(permit.repository(), Digest::sha256(&[]), &[]) else { return Ok(None) };
        let sites = copying.receivers().await;
        copying.check_receivers(&sites)?;
        let online = copying.online_sites().await;
        let count = 1 + sites.iter().filter(|site| online.contains(site)).count();
        if count < copying.needed {
            return Err(copying.too_few(format!("only {count} can be reached"), "Push when more sites are online"));
        }
        Ok(Some(copying.needed))
    }

    /// Whether a `HEAD` with this permit may concern an image that lacks copies. Cheap enough for every pull.
    #[must_use]
    pub fn may_lack_copies(&self, permit: &Permit<PullRight>) -> bool {
        self.owed.is_used.load(Ordering::Relaxed) && self.copies_needed(permit.repository()).is_some()
    }

    /// Whether a `HEAD` of an image at a follower depends on its copies at other sites.
    pub(crate) fn copies_need_leader(&self, permit: &Permit<PullRight>, image: &Digest) -> bool {
        if self.copies_needed(permit.repository()).is_none() {
            return false;
        }
        // A follower runs no worker that would find the rows.
        self.owed.is_used.store(true, Ordering::Relaxed);
        permit.is_for_push() || self.owes_copies(permit, image).unwrap_or(true)
    }

    /// Whether an image was pushed to this site, and still lacks copies.
    pub fn owes_copies(&self, permit: &Permit<PullRight>, image: &Digest) -> Result<bool, CopiesError> {
        Ok(!OWED.keys(self.store.meta(), &rows_of(permit.repository(), image))?.is_empty())
    }

    /// Whether an image has its copies, or gets them in a moment, so that a client may skip its push.
    #[base::boxed]
    pub async fn has_copies(&self, permit: &Permit<PushRight>, reference: &Reference, image: Digest) -> bool {
        let tags: &[Tag] = match reference {
            Reference::Tag(tag) => std::slice::from_ref(tag),
            Reference::Digest(_) => &[],
        };
        let Some(mut copying) = self.copying(permit.repository(), image, tags) else { return true };
        copying.within(HEAD_WAITS).await.is_ok()
    }

    /// Finishes the copies of unacknowledged pushes, for as long as it is polled.
    pub(crate) async fn follow_owed_copies(&self) {
        let mut pause = WORKER_PAUSE.first;
        loop {
            if OWED.keys(self.store.meta(), "").is_ok_and(|rows| rows.is_empty()) {
                self.owed.added.notified().await;
                pause = WORKER_PAUSE.first;
            }
            self.owed.is_used.store(true, Ordering::Relaxed);
            self.clock.sleep(pause).await;
            pause = WORKER_PAUSE.after(pause);
            for row in
                base::workers::report("the pushes that lack copies can't be read", OWED.keys(self.store.meta(), ""))
                    .unwrap_or_default()
            {
                if let Err(error) = self.finish_owed(&row).await {
                    tracing::warn!(%error, push = row, "a push could not be copied to other sites");
                }
            }
        }
    }

    async fn finish_owed(&self, row: &str) -> Result<(), CopiesError> {
        if let Some((repository, image, tag)) = parse_row(row)
            && let Some(mut copying) = self.copying(&repository, image, tag.as_slice())
        {
            let sites = copying.receivers().await;
            if sites.is_empty() || !copying.attempt(sites).await? {
                return Ok(());
            }
        }
        Ok(OWED.remove(self.store.meta(), row).await?)
    }

    /// The scope and the setting of a project that requires more than one copy.
    fn copies_needed(&self, repository: &RepositoryName) -> Option<(ScopeId, usize)> {
        self.model.read(|snapshot| {
            let project = snapshot.project(&repository.project())?;
            let needed = projects::push_copies(&project.settings);
            (needed > 1).then_some((project.scope, needed))
        })
    }

    fn copying<'a>(&'a self, repository: &'a RepositoryName, image: Digest, tags: &'a [Tag]) -> Option<Copying<'a>> {
        let ((scope, needed), states) = (self.copies_needed(repository)?, BTreeMap::new());
        Some(Copying { registry: self, scope, repository, image, tags, awaited_home: None, needed, stored: 1, states })
    }
}

impl Copying<'_> {
    fn rows(&self, value: Option<Vec<u8>>) -> Vec<(String, Option<Vec<u8>>)> {
        let tags = self.tags.iter().map(Tag::as_str).chain(self.tags.is_empty().then_some(""));
        tags.map(|tag| (OWED.name(rows_of(self.repository, &self.image) + tag), value.clone())).collect()
    }

    fn too_few(&self, cause: String, advice: &'static str) -> CopiesError {
        CopiesError::TooFew { stored: self.stored, needed: self.needed, cause, advice }
    }

    async fn within(&mut self, limit: Duration) -> Result<(), CopiesError> {
        let late = self.registry.clock.sleep(limit);
        tokio::select! {
            outcome = self.until_stored() => return outcome,
            () = late => {}
        }
        let states = self.states.iter().take(MAX_NAMED).map(|(site, state)| format!("{site}: {state}"));
        Err(self.too_few(Vec::from_iter(states).join("; "), "Copying goes on: push again to finish"))
    }

    fn check_receivers(&self, sites: &[NodeKey]) -> Result<(), CopiesError> {
        if sites.len() + 1 < self.needed {
            let rule = "a site must hold the project, lie in an allowed region and not be metered";
            let cause = format!("only {} may store it: {rule}", sites.len() + 1);
            return Err(self.too_few(cause, "Add a site or lower the setting, and push again"));
        }
        Ok(())
    }

    async fn online_sites(&self) -> BTreeSet<NodeKey> {
        let Some(member) = self.registry.site.member() else { return BTreeSet::new() };
        let seen = member.online().await.map(|picture| picture.sites).unwrap_or_default();
        seen.iter().filter(|it| it.link.is_some() || it.fresh).map(|it| it.key).collect()
    }

    async fn until_stored(&mut self) -> Result<(), CopiesError> {
        loop {
            let sites = self.receivers().await;
            self.check_receivers(&sites)?;
            if self.has_tags()? && self.attempt(sites).await? {
                return Ok(());
            }
            self.registry.clock.sleep(AGAIN).await;
        }
    }

    /// Whether the records of the tags are here.
    fn has_tags(&mut self) -> Result<bool, MetaError> {
        let Some(home) = self.awaited_home.take() else { return Ok(true) };
        for tag in self.tags {
            let tagged = self.registry.store.meta().artifact(self.repository, &Reference::Tag(tag.clone()))?;
            if tagged.is_none_or(|tagged| tagged.digest != self.image) {
                self.states.insert(home.clone(), format!("its record of the tag {tag} has not arrived"));
                self.awaited_home = Some(home);
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The other sites that may store the image, online and near ones first. Equals are ranked by repository, so that the
    /// platforms, signatures and versions of an image meet at one site.
    async fn receivers(&self) -> Vec<NodeKey> {
        let Registry { site, projects, .. } = self.registry;
        let roster = site.records().present();
        let (Some(_), Some(here)) = (site.member(), roster.place(&roster.me())) else { return Vec::new() };
        let online = self.online_sites().await;
        let ranked = roster.keys().iter().filter_map(|key| {
            let (place, is_beside) = (roster.place(key)?, roster.shares_uplink(key));
            let may_store = *key != roster.me()
                && (is_beside || !place.is_metered)
                && roster.may_hold(key, &self.scope)
                && projects.check_region_of(key, self.repository).is_ok();
            let distance = (!online.contains(key), !is_beside, place.region != here.region, !place.is_authority);
            let rank = *blake3::keyed_hash(&key.0, self.repository.as_str().as_bytes()).as_bytes();
            may_store.then_some((distance, rank, *key))
        });
        BTreeSet::from_iter(ranked).into_iter().take(MAX_ASKED).map(|(.., key)| key).collect()
    }

    async fn parts(&self) -> Result<ImageParts, ArtifactError> {
        self.registry.content.pushed_parts(self.repository, self.image).await
    }

    /// Asks each site at most once. Returns whether the image has its copies, or has been deleted.
    async fn attempt(&mut self, sites: Vec<NodeKey>) -> Result<bool, CopiesError> {
        let parts = self.parts().await?;
        if parts.parts.is_empty() {
            return Ok(true);
        }
        let request = HandOverRequest {
            scope: self.scope,
            repository: self.repository.clone(),
            image: self.image,
            source: Some(self.registry.store.meta().author()),
            records: self.records(&parts).await?,
        };
        self.stored = usize::from(parts.is_whole());
        self.hand_over(&request, sites).await;
        if !parts.is_whole() && self.stored + 1 == self.needed {
            let is_whole = self.fetch_here().await?;
            self.stored += usize::from(is_whole);
        }
        Ok(self.stored >= self.needed)
    }

    /// The records in force of the image's manifests and of its tags, pending ones included.
    async fn records(&self, parts: &ImageParts) -> Result<Vec<RecordId>, MetaError> {
        let mut keys = Vec::new();
        for part in parts.parts.iter().filter(|part| part.is_manifest) {
            keys.push((RecordKind::MANIFEST, RecordKey::manifest(self.repository, &part.digest)));
        }
        for tag in self.tags {
            keys.extend([RecordKind::TAG, RecordKind::HELD_TAG].map(|it| (it, RecordKey::tag(self.repository, tag))));
        }
        let mut records = Vec::new();
        for (kind, key) in keys {
            let heads = self.registry.store.meta().heads(&Topic { scope: self.scope, kind, key })?;
            records.extend(heads.first().map(|head| head.record.id()));
            tokio::task::coop::consume_budget().await;
        }
        Ok(records)
    }

    /// Has as many sites fetch at a time as copies are missing. The next site steps in for one that refuses or does not
    /// answer.
    async fn hand_over(&mut self, request: &HandOverRequest, sites: Vec<NodeKey>) {
        let Registry { site, clock, .. } = self.registry;
        let (mut sites, mut running) = (sites.into_iter(), FuturesUnordered::new());
        let mut expected = BTreeMap::<NodeKey, Arc<AtomicU64>>::new();
        while self.stored < self.needed {
            for peer in sites.by_ref().take((self.needed - self.stored).saturating_sub(expected.len())) {
                let received = Arc::new(AtomicU64::new(NO_ANSWER));
                expected.insert(peer, Arc::clone(&received));
                self.states.entry(site.name_of(&peer)).or_insert_with(|| "no answer".into());
                running.push(async move { (peer, site.ask_to_take(peer, request, &received).await) });
            }
            let Some(ended) = clock.within(HEDGE, running.next()).await else {
                expected.retain(|_, received| received.load(Ordering::Relaxed) != NO_ANSWER);
                for (peer, received) in &expected {
                    let mib = received.load(Ordering::Relaxed) >> 20;
                    self.states.insert(site.name_of(peer), format!("receiving, {mib} MiB so far"));
                }
                continue;
            };
            let Some((peer, outcome)) = ended else { return };
            expected.remove(&peer);
            if let Err(reason) = outcome.unwrap_or_else(|| Err("offline".into())) {
                self.states.insert(site.name_of(&peer), reason);
            } else {
                self.states.remove(&site.name_of(&peer));
                self.stored += 1;
            }
        }
    }

    /// Makes the last copy at this site, which may have taken an index without the layers of its platforms.
    async fn fetch_here(&mut self) -> Result<bool, ArtifactError> {
        let Registry { site, content, .. } = self.registry;
        self.states.insert(site.name(), "receiving".into());
        let image = content.complete_image(ImageFetch::of(self.repository, self.image, &BTreeSet::new())).await?;
        self.states.extend(image.obstacle.map(|obstacle| (site.name(), obstacle.summary())));
        Ok(self.parts().await?.is_whole())
    }
}
