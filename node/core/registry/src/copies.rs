//! Pushes that wait for copies, by the project settings `push_copies` and `push_regions`. Other sites take the image by
//! a hand-over. Whatever publishes a manifest or a tag owes the copies, also if it does not wait for them.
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
use content::{ArtifactError, ImageFetch, ImageParts, Purpose};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use projects::CopyDemand;
use protocol::identity::NodeKey;
use protocol::overlay::Role;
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
pub const PUSH_WAITS: Duration = Duration::from_secs(25);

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

/// The labels by which an administrator spares a site's line.
const LIMITS: [&str; 3] = ["monthly-bytes", "rate", "window"];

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
    #[error("the image is stored at {stored} that the project's {setting} requires ({cause}). {advice}")]
    TooFew {
        /// The sites or regions that have it, out of those that must.
        stored: String,
        /// The project's setting that is not met.
        setting: &'static str,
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
    demand: CopyDemand,
    /// The sites that have confirmed a whole copy, which may include this one.
    holders: Vec<NodeKey>,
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
    /// Records that a published manifest and its tags must reach other sites. The worker sees to that unless the caller
    /// waits for them.
    pub async fn owe_copies(&self, repository: &RepositoryName, image: Digest, tags: &[Tag]) -> Result<(), MetaError> {
        if let Some(copying) = self.copying(repository, image, tags) {
            self.store.meta().put_locals(copying.rows(Some(Vec::new()))).await?;
            self.owed.is_used.store(true, Ordering::Relaxed);
            self.owed.added.notify_one();
        }
        Ok(())
    }

    /// Waits until a published manifest is at as many sites as its project requires.
    #[base::boxed]
    pub async fn await_copies(
        &self,
        repository: &RepositoryName,
        pushed: &PushedManifest,
        limit: Duration,
    ) -> Result<(), CopiesError> {
        let Some(mut copying) = self.copying(repository, pushed.digest, &pushed.tags) else { return Ok(()) };
        let mode = self.model.read(|snapshot| Some(snapshot.project_of(&copying.scope)?.settings.mode.clone()));
        if let Some(TagMode::Home(home)) = mode {
            copying.awaited_home = Some(home).filter(|home| !pushed.is_held && *home != self.site.name());
        }
        copying.within(limit).await?;
        Ok(self.store.meta().put_locals(copying.rows(None)).await?)
    }

    /// Fails if too few sites could confirm a push now. Returns the project's demand, if that is more than one site.
    pub async fn rehearse_copies(&self, permit: &Permit<PushRight>) -> Result<Option<CopyDemand>, CopiesError> {
        let Some(copying) = self.copying(permit.repository(), Digest::sha256(&[]), &[]) else { return Ok(None) };
        let mut sites = copying.receivers().await;
        copying.check_receivers(&sites)?;
        let online = copying.online_sites().await;
        sites.retain(|site| online.contains_key(site));
        sites.push(self.store.meta().author());
        if copying.shortfall(&sites) > 0 {
            let cause = format!("only {} can be reached", copying.extent(&sites));
            return Err(copying.too_few(cause, "Push when more sites are online"));
        }
        Ok(Some(copying.demand))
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

    /// The sites that take the copies of pushes to a repository, the likeliest first; none if its project demands no copy.
    pub async fn copy_receivers(&self, repository: &RepositoryName) -> Vec<NodeKey> {
        match self.copying(repository, Digest::sha256(&[]), &[]) {
            Some(copying) => copying.receivers().await,
            None => Vec::new(),
        }
    }

    /// The scope and the setting of a project that requires more than one copy.
    pub(crate) fn copies_needed(&self, repository: &RepositoryName) -> Option<(ScopeId, CopyDemand)> {
        self.model.read(|snapshot| {
            let project = snapshot.project(&repository.project())?;
            let demand = CopyDemand::of(&project.settings);
            (demand.sites > 1).then_some((project.scope, demand))
        })
    }

    fn copying<'a>(&'a self, repository: &'a RepositoryName, image: Digest, tags: &'a [Tag]) -> Option<Copying<'a>> {
        let (scope, demand) = self.copies_needed(repository)?;
        let holders = vec![self.store.meta().author()];
        let states = BTreeMap::new();
        Some(Copying { registry: self, scope, repository, image, tags, awaited_home: None, demand, holders, states })
    }
}

impl Copying<'_> {
    fn rows(&self, value: Option<Vec<u8>>) -> Vec<(String, Option<Vec<u8>>)> {
        let tags = self.tags.iter().map(Tag::as_str).chain(self.tags.is_empty().then_some(""));
        tags.map(|tag| (OWED.name(rows_of(self.repository, &self.image) + tag), value.clone())).collect()
    }

    fn left_by(&self, sites: &[NodeKey]) -> CopyDemand {
        let regions = Vec::from_iter(sites.iter().map(|site| self.registry.site.region_of(site)));
        self.demand.left_by(regions.iter().map(String::as_str))
    }

    /// The number of further sites that must store the image besides these.
    fn shortfall(&self, sites: &[NodeKey]) -> usize {
        self.left_by(sites).sites
    }

    /// The number of these sites, with that of their regions if too few of those are the obstacle.
    fn extent(&self, sites: &[NodeKey]) -> String {
        match self.left_by(sites).regions {
            0 => sites.len().to_string(),
            lacking => format!("{}, in {} of the regions,", sites.len(), self.demand.regions - lacking),
        }
    }

    fn too_few(&self, cause: String, advice: &'static str) -> CopiesError {
        let CopyDemand { sites, regions } = self.demand;
        let (stored, setting) = match self.left_by(&self.holders).regions {
            0 => (format!("{} of the {sites} sites", self.holders.len()), projects::PUSH_COPIES),
            lacking => (format!("sites in {} of the {regions} regions", regions - lacking), projects::PUSH_REGIONS),
        };
        CopiesError::TooFew { stored, setting, cause, advice }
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
        let all = [sites, &[self.registry.store.meta().author()]].concat();
        if self.shortfall(&all) > 0 {
            let label = if self.demand.regions > 1 { " have the label region," } else { "" };
            let rule = format!("a site must hold the project,{label} lie in an allowed region and not be metered");
            let cause = format!("only {} may store it: {rule}", self.extent(&all));
            return Err(self.too_few(cause, "Add a site or lower the setting, and push again"));
        }
        Ok(())
    }

    /// The sites that are online, each with its role if it is a neighbour.
    async fn online_sites(&self) -> BTreeMap<NodeKey, Option<Role>> {
        let Some(member) = self.registry.site.member() else { return BTreeMap::new() };
        let seen = member.online().await.map(|picture| picture.sites).unwrap_or_default();
        seen.iter().filter(|it| it.link.is_some() || it.fresh).map(|it| (it.key, it.role)).collect()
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

    /// The other sites that may store the image, online ones first and those on thin lines last. Equals are ranked by
    /// repository, so that the platforms, signatures and versions of an image meet at one site.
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
            let is_limited = LIMITS.iter().any(|label| roster.label(key, label).is_some());
            let is_thin = is_limited || !place.is_authority && online.get(key) == Some(&Some(Role::Leaf));
            // A site that is no neighbour may be the leaf of another hub.
            let is_distant = online.get(key).is_none_or(Option::is_none);
            let is_abroad = place.region != here.region;
            let distance = (!online.contains_key(key), !is_beside, is_thin, !place.is_authority, is_abroad, is_distant);
            let rank = *blake3::keyed_hash(&key.0, self.repository.as_str().as_bytes()).as_bytes();
            may_store.then_some((distance, rank, *key))
        });
        let mut sites = Vec::new();
        let mut regions = BTreeSet::from([Arc::clone(&here.region)]);
        for (.., key) in BTreeSet::from_iter(ranked) {
            // The nearest sites may all be of one region.
            let is_new_region =
                regions.len() < MAX_ASKED && roster.place(&key).is_some_and(|it| regions.insert(it.region));
            if sites.len() < MAX_ASKED || is_new_region && self.demand.regions > 1 {
                sites.push(key);
            }
        }
        sites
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
        let me = self.registry.store.meta().author();
        self.holders = Vec::from_iter(parts.is_whole().then_some(me));
        self.hand_over(&request, sites).await;
        let with_me = [self.holders.as_slice(), &[me]].concat();
        if !parts.is_whole()
            && self.shortfall(&self.holders) > 0
            && self.shortfall(&with_me) == 0
            && self.fetch_here().await?
        {
            self.holders = with_me;
        }
        Ok(self.shortfall(&self.holders) == 0)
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
    async fn hand_over(&mut self, request: &HandOverRequest, mut sites: Vec<NodeKey>) {
        let Registry { site, clock, .. } = self.registry;
        let mut running = FuturesUnordered::new();
        let mut expected = BTreeMap::<NodeKey, Arc<AtomicU64>>::new();
        while self.shortfall(&self.holders) > 0 {
            while let Some(peer) = self.take_useful(&mut sites, expected.keys()) {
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
                self.holders.push(peer);
            }
        }
    }

    /// Removes and returns the first site whose copy would add to those that are stored or expected.
    fn take_useful<'a>(
        &self,
        sites: &mut Vec<NodeKey>,
        expected: impl Iterator<Item = &'a NodeKey>,
    ) -> Option<NodeKey> {
        let planned = Vec::from_iter(expected.copied().chain(self.holders.iter().copied()));
        let before = self.shortfall(&planned);
        let position =
            sites.iter().position(|site| self.shortfall(&[planned.as_slice(), &[*site]].concat()) < before)?;
        Some(sites.remove(position))
    }

    /// Makes the last copy at this site, which may have taken an index without the layers of its platforms.
    async fn fetch_here(&mut self) -> Result<bool, ArtifactError> {
        let Registry { site, content, .. } = self.registry;
        self.states.insert(site.name(), "receiving".into());
        let all = BTreeSet::new();
        let fetch = ImageFetch { purpose: Purpose::Push, ..ImageFetch::of(self.repository, self.image, &all) };
        let image = content.complete_image(fetch).await?;
        self.states.extend(image.obstacle.map(|obstacle| (site.name(), obstacle.summary())));
        Ok(self.parts().await?.is_whole())
    }
}
