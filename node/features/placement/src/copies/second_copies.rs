//! An authority fetches each image that has only one copy. That is no policy: retention deletes such an image as usual,
//! and a full disk may drop the copy again.
//!
//! New pushes are found in the records, and all other images by the count. The authorities that could take an image rank
//! themselves in the same way, and each waits a turn for every one before it.
//!
//! State: [`SecondCopies`], in memory. After a restart the count finds the images again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use base::cost::Mutex;
use base::workers::report;
use content::{ArtifactError, Purpose};
use model::ProjectEntry;
use protocol::identity::NodeKey;
use protocol::record::value::Value;
use protocol::record::{KindValue as _, RecordKind, ScopeId, StoredRecord};
use protocol::roster::Roster as _;
use protocol::{Digest, RepositoryName};
use site::rpc::{Callers, Message, PeerProtocol, Route};
use storage::meta::MetaError;
use tokio::sync::watch;

use super::survey::{CopySurvey, PartHolders};
use crate::Placement;
use crate::walk::{ImageBatch, ListedImage};

/// Asks a site whether it can spare its line for an upload of so many bytes now.
pub(crate) const SPARE_LINE: PeerProtocol<u64, bool> = PeerProtocol {
    head: "spare-line/1",
    callers: Callers::Authorities,
    request: Message::canonical(16),
    reply: Message::canonical(16),
    route: Route::Routine,
    timeout: Duration::from_secs(20),
};

/// The time after a push in which its index and its tags arrive.
const SETTLE: Duration = Duration::from_millis(2500);

/// The time in which a policy, or a push that waits for copies, may make the second copy itself.
const OTHERS_FIRST: Duration = Duration::from_secs(60);

/// The time that an authority leaves to each one before it, which may be full or have the setting off.
const TURN: Duration = Duration::from_secs(1800);

/// The age up to which a record is a new push. A site that catches up leaves its older ones to the count.
const NEW_FOR: Duration = Duration::from_secs(600);

/// The time after which a site that could not spare its line is asked again.
const ASK_AGAIN: Duration = Duration::from_secs(1200);

/// The least time between two readings of the records.
const PAUSE: Duration = Duration::from_millis(200);

/// The most images that wait. The count finds the others later.
const MAX_WAITING: usize = 10_000;

/// The images that are fetched at the same time.
const AT_ONCE: usize = 3;

/// The share of its monthly allowance, in percent, beyond which a site uploads nothing for a second copy.
const ALLOWANCE_SHARE: u64 = 70;

type Image = (RepositoryName, Digest);

#[derive(Clone, Copy, Debug)]
struct Waiting {
    /// Monotonic times.
    found: Duration,
    due: Duration,
    is_running: bool,
}

#[derive(Debug, Default)]
pub(crate) struct SecondCopies {
    /// The setting `storage.second_copy`.
    is_on: bool,
    waiting: Mutex<BTreeMap<Image, Waiting>>,
    added: watch::Sender<()>,
    /// The sites that could not spare their lines, each with the time at which it is asked again.
    refusing: Mutex<BTreeMap<NodeKey, Duration>>,
}

impl SecondCopies {
    pub(crate) fn new(is_on: bool) -> Self {
        Self { is_on, ..Self::default() }
    }

    fn add(&self, image: Image, now: Duration, turns: u32) {
        let due = now + SETTLE + TURN * turns;
        let mut waiting = self.waiting.lock();
        let has_room = waiting.len() < if turns == 0 { MAX_WAITING } else { MAX_WAITING / 2 };
        match waiting.get_mut(&image) {
            // The authority before this one may have gone offline.
            Some(earlier) => earlier.due = earlier.due.min(due),
            None if has_room => drop(waiting.insert(image, Waiting { found: now, due, is_running: false })),
            None => {}
        }
        self.added.send_replace(());
    }

    /// Takes the image that became due last, so that a new push passes a backlog. Otherwise returns the next due time.
    fn take(&self, now: Duration) -> Result<(Image, Duration), Option<Duration>> {
        let mut waiting = self.waiting.lock();
        let next = waiting.values().filter(|it| !it.is_running).map(|it| it.due).min();
        let due = waiting.iter_mut().filter(|(_, it)| !it.is_running && it.due <= now).max_by_key(|(_, it)| it.due);
        let (image, entry) = due.ok_or(next)?;
        entry.is_running = true;
        Ok((image.clone(), entry.found))
    }
}

/// The manifest of a record that is its first push.
fn first_push(stored: &StoredRecord) -> Option<(RepositoryName, Digest)> {
    let body = stored.record.body().filter(|body| body.kind == RecordKind::MANIFEST && body.prev.is_empty())?;
    let Ok(Value::Pushed(value)) = Value::read(body.kind, stored.value.as_deref()?) else { return None };
    body.key.as_manifest().filter(|_| !value.deletes())
}

/// The sites that have the only copy of a part which this site lacks, and the bytes of all that it lacks. Empty for an
/// image that no fetch can complete.
fn sole_sources(image: &ListedImage, holders: &PartHolders) -> (BTreeSet<NodeKey>, u64) {
    let mut sources = BTreeSet::new();
    let mut bytes = 0_u64;
    for part in image.parts.iter().filter(|part| !part.is_here) {
        match holders.get(&part.digest).map(Vec::as_slice) {
            None | Some([]) => return (BTreeSet::new(), 0),
            Some([site]) => drop(sources.insert(*site)),
            Some(_) => {}
        }
        bytes = bytes.saturating_add(part.size);
    }
    (sources, bytes)
}

impl Placement {
    fn makes_second_copies(&self) -> bool {
        self.copies.second.is_on && self.site.administers() && !self.site.is_metered_here()
    }

    /// The number of authorities that go before this one in copying from a site; `None` if this one may not.
    fn turns_before(
        &self,
        source: &NodeKey,
        (scope, name): (ScopeId, &RepositoryName),
        offline: &dyn Fn(&NodeKey) -> bool,
    ) -> Option<u32> {
        let roster = self.site.records().present();
        let region = self.site.region_of(source);
        let may_take = |site: &&NodeKey| {
            *site != source
                && (**site == roster.me() || !offline(site))
                && !self.site.is_metered(site)
                && roster.may_hold(site, &scope)
                && self.projects.check_region_of(site, name).is_ok()
        };
        let mut takers = Vec::from_iter(roster.authorities().iter().filter(may_take));
        takers.sort_by_cached_key(|site| {
            (self.site.region_of(site) == region, *blake3::keyed_hash(&site.0, name.as_str().as_bytes()).as_bytes())
        });
        takers.iter().zip(0..).find(|(site, _)| ***site == roster.me()).map(|(_, turns)| turns)
    }

    /// Queues those images of a count that have a part with one copy.
    pub(super) fn queue_single_copies(&self, survey: &CopySurvey<'_>, batch: &ImageBatch, holders: &PartHolders) {
        for image in batch.images.iter().filter(|_| self.makes_second_copies()) {
            let place = (batch.scope, &batch.repository);
            let turns = |source| self.turns_before(source, place, &|site| survey.offline.contains(site));
            if let Some(turns) = sole_sources(image, holders).0.iter().filter_map(turns).min() {
                self.copies.second.add((batch.repository.clone(), image.digest), self.clock.monotonic(), turns);
            }
        }
    }

    /// Makes second copies for as long as it is polled.
    pub(crate) async fn follow_single_copies(&self) {
        if self.copies.second.is_on {
            let fetchers = futures::future::join_all((0..AT_ONCE).map(|_| Box::pin(self.fetch_single_copies())));
            tokio::join!(self.follow_new_pushes(), fetchers);
        }
    }

    async fn follow_new_pushes(&self) {
        let mut commits = self.store.meta().commits();
        let mut cursor = self.store.meta().last_cursor().unwrap_or_default();
        while commits.changed().await.is_ok() {
            if self.makes_second_copies() && self.site.records().present().keys().len() > 1 {
                report("new pushes can't be followed", self.queue_new_pushes(&mut cursor).await);
            } else {
                cursor = self.store.meta().last_cursor().unwrap_or(cursor);
            }
            self.clock.sleep(PAUSE).await;
        }
    }

    async fn queue_new_pushes(&self, cursor: &mut u64) -> Result<(), MetaError> {
        let mut feed = self.store.meta().feed(*cursor);
        while let Some(page) = feed.next_page().await? {
            let is_new = |it: &&StoredRecord| {
                it.record.author() != self.store.meta().author()
                    && self.clock.now().since(it.record.time().moment()) < NEW_FOR
            };
            let pushes = page.iter().map(|(_, stored)| stored).filter(is_new);
            let pushes =
                Vec::from_iter(pushes.filter_map(|it| Some((it.record.author(), it.record.scope(), first_push(it)?))));
            let online = if pushes.is_empty() { Vec::new() } else { self.site.fellow_authorities().await };
            for (author, scope, (name, digest)) in pushes {
                if self.turns_before(&author, (scope, &name), &|site| !online.contains(site)) == Some(0) {
                    self.copies.second.add((name, digest), self.clock.monotonic(), 0);
                }
            }
            *cursor = feed.cursor();
        }
        Ok(())
    }

    async fn fetch_single_copies(&self) {
        let state = &self.copies.second;
        let mut added = state.added.subscribe();
        loop {
            added.mark_unchanged();
            match state.take(self.clock.monotonic()) {
                Ok((image, found)) => {
                    let again =
                        report("an image can't be checked for a second copy", self.copy_if_single(&image, found).await);
                    let mut waiting = state.waiting.lock();
                    match again.flatten() {
                        Some(due) => waiting.insert(image, Waiting { found, due, is_running: false }),
                        None => waiting.remove(&image),
                    };
                }
                Err(Some(due)) => {
                    _ = self.clock.within(due.saturating_sub(self.clock.monotonic()), added.changed()).await
                }
                Err(None) => _ = added.changed().await,
            }
        }
    }

    /// Fetches an image if it still has a part with one copy. Returns the time at which to look again, if it is too early.
    #[base::boxed]
    async fn copy_if_single(&self, (name, digest): &Image, found: Duration) -> Result<Option<Duration>, ArtifactError> {
        let project = self.model.read(|snapshot| snapshot.project_of_repository(name).cloned());
        let Some(project) = project.filter(|_| self.makes_second_copies()) else { return Ok(None) };
        let parts = self.content.copied_parts(name, *digest).await?.parts;
        if parts.iter().all(|part| part.is_here) || self.would_drop(&project, name).await {
            return Ok(None);
        }
        let is_sent = self.is_sent_by_policy(&project, name, *digest).await?;
        if (is_sent || projects::push_copies(&project.settings) > 1) && self.clock.monotonic() < found + OTHERS_FIRST {
            return Ok(Some(found + OTHERS_FIRST));
        }
        let image = ListedImage { digest: *digest, name: String::new(), parts };
        let batch = ImageBatch { scope: project.scope, repository: name.clone(), images: vec![image] };
        let mut survey = CopySurvey::new(self, None).await;
        survey.follows_policies = is_sent;
        let holders = survey.copies_of(&batch).await;
        let (sources, bytes) = sole_sources(&batch.images[0], &holders);
        // A fetch that does not fit would ask for room, which other second copies would give up.
        if sources.is_empty() || bytes > self.disk.spare() / 2 {
            return Ok(None);
        }
        for source in sources {
            if !self.can_spare_line(source, bytes).await {
                return Ok(None);
            }
        }
        for manifest in batch.parts().filter(|part| part.is_manifest) {
            let all = BTreeSet::new();
            let received = AtomicU64::new(0);
            if let Err(why) =
                self.fetch_within_limits((name, manifest.digest), (&all, Purpose::Push), &received, false).await
            {
                tracing::debug!(why, %name, %digest, "an image has no second copy yet");
                break;
            }
        }
        Ok(None)
    }

    /// Whether residency or a policy that prunes would take a copy from this site again.
    async fn would_drop(&self, project: &ProjectEntry, name: &RepositoryName) -> bool {
        let view = self.content.placement_view().await;
        self.projects.check_region(name).is_err()
            || view.for_project(project).pruning_at(view.me(), name.path()).is_some()
    }

    /// Whether a site may upload so many bytes now. Only one with limits is asked, since it alone knows what it has used.
    async fn can_spare_line(&self, source: NodeKey, bytes: u64) -> bool {
        let roster = self.site.records().present();
        let has_allowance = roster.label(&source, "monthly-bytes").is_some();
        if roster.shares_uplink(&source) {
            return true;
        } else if !has_allowance && self.site.is_metered(&source) {
            return false;
        } else if !has_allowance && roster.label(&source, "window").is_none() {
            return true;
        }
        let refusing = &self.copies.second.refusing;
        if refusing.lock().get(&source).is_some_and(|until| self.clock.monotonic() < *until) {
            return false;
        }
        let can_spare = self.site.call(&SPARE_LINE, source, &bytes).await.unwrap_or(false);
        if !can_spare {
            refusing.lock().insert(source, self.clock.monotonic() + ASK_AGAIN);
        }
        can_spare
    }

    /// Answers [`SPARE_LINE`]. The bytes that it has granted in the last hour count as used, since they may be on their way.
    pub(crate) fn spare_line(&self, bytes: u64) -> bool {
        let now = self.clock.monotonic();
        let mut granted = self.copies.granted_uploads.lock();
        granted.retain(|(at, _)| now < *at + Duration::from_secs(3600));
        let planned = granted.iter().fold(bytes, |sum, (_, bytes)| sum.saturating_add(*bytes));
        let usage = self.site.uplink_usage();
        let fits = match usage.as_ref().and_then(|usage| Some((usage.bytes, usage.allowance?))) {
            Some((used, allowance)) => used.saturating_add(planned) <= allowance / 100 * ALLOWANCE_SHARE,
            None => !self.site.is_metered_here(),
        };
        let can_spare = fits && self.site.background_barrier().is_none() && granted.len() < MAX_WAITING;
        granted.extend(can_spare.then_some((now, bytes)));
        can_spare
    }
}
