//! Replaces, reads, lists and deletes sets. A robot reaches only those that it has reported.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api_types::in_use::{ImageSet, ImageSetReq, ImageSets, InUseFigures, InUseState, MAX_IMAGE_NAME, MAX_IMAGES};
use auth::PrincipalKind;
use auth::policy::SystemPermit;
use base::workers::report;
use content::MAX_PLATFORMS;
use model::ModelError;
use protocol::{Digest, Timestamp};
use serde::{Deserialize, Serialize};
use storage::audit::{AuditEvent, AuditResource};
use storage::layout::IN_USE;
use storage::local_table;
use storage::meta::{MetaError, Operation};

use super::review::ReviewedSet;
use super::{KeptVersion, Sets};
use crate::Placement;

local_table!(SETS: StoredSet = "image-set ", JSON, Assume(StoredSet::damaged()));

/// One share: the most sets of a robot, or of the administrators, and the most entries in all of them.
const MAX_SETS: usize = 256;
const MAX_ENTRIES: usize = 4 * MAX_IMAGES;

/// The shares of all robots together.
const ROBOT_SHARES: usize = 3;

const MAX_HOSTS: usize = 16;

/// The most images that a list names for each set.
const MAX_LISTED: usize = 100;

/// A set is stale after this many intervals without a report.
const MISSED_REPORTS: u64 = 3;

/// A report that changes nothing is written after this time.
const SAVE_EVERY: Duration = Duration::from_secs(600);

/// A set as it is stored.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct StoredSet {
    /// The robot whose rights apply; `None` for an administrator's.
    pub(super) robot: Option<u32>,
    reporter: String,
    reported: Timestamp,
    pub(super) report: ImageSetReq,
    pub(super) kept: Vec<KeptVersion>,
    /// The version that was last pulled here, for each tag that is reported without a digest.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) last_pulled: BTreeMap<String, Digest>,
    /// The time of the report on the disk; `None` if the set has changed since.
    #[serde(skip)]
    pub(super) saved: Option<Timestamp>,
    #[serde(skip)]
    pub(super) is_damaged: bool,
}

impl StoredSet {
    /// Stands in for an unreadable set. It is stale, and holds back every remover until a report replaces it or an
    /// administrator deletes it.
    fn damaged() -> Self {
        Self { reporter: "unknown (the stored report can't be read)".into(), is_damaged: true, ..Self::default() }
    }

    pub(super) fn rights(&self) -> PrincipalKind {
        self.robot.map_or(PrincipalKind::Operator, PrincipalKind::Robot)
    }

    pub(super) fn is_stale(&self, now: Timestamp) -> bool {
        // A clock that was set back must not keep a set fresh.
        let age = now.0.abs_diff(self.reported.0) / 1000;
        self.is_damaged
            || self.report.interval_seconds.is_some_and(|interval| age >= MISSED_REPORTS * u64::from(interval))
    }

    fn is_open_to(&self, permit: &SystemPermit) -> bool {
        robot_of(permit).is_none_or(|robot| self.robot == Some(robot))
    }
}

/// Only robots and administrators have rights over the system.
const fn robot_of(permit: &SystemPermit) -> Option<u32> {
    if let PrincipalKind::Robot(id) = permit.holder() { Some(id) } else { None }
}

fn is_word(text: &str, most: usize, punctuation: &str) -> bool {
    (1..=most).contains(&text.len()) && text.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
}

/// Checks a report and sorts it. A bad name of an image is no error, since any pod could otherwise stop all reports.
fn checked(name: &str, mut report: ImageSetReq) -> Result<ImageSetReq, String> {
    let is_platform = |text: &String| {
        (2..=3).contains(&text.split('/').count()) && text.split('/').all(|part| is_word(part, 32, "._-()"))
    };
    if !is_word(name, 63, "._-") || name != name.to_ascii_lowercase() {
        return Err("the name of a set has 1 to 63 lower-case letters, digits, dots, hyphens and underscores".into());
    } else if report.images.len() > MAX_IMAGES {
        return Err(format!("a set has at most {MAX_IMAGES} images"));
    } else if report.platforms.len() > MAX_PLATFORMS || !report.platforms.iter().all(is_platform) {
        return Err(format!("platforms: give at most {MAX_PLATFORMS}, each as OS/ARCHITECTURE[/VARIANT]"));
    } else if [&report.hosts, &report.private_registries]
        .iter()
        .any(|hosts| hosts.len() > MAX_HOSTS || !hosts.iter().all(|host| is_word(host, 260, "._-:[]")))
    {
        return Err(format!("hosts and private_registries: give at most {MAX_HOSTS}, each as HOST[:PORT]"));
    } else if report.interval_seconds == Some(0) {
        return Err("interval_seconds must be above 0".into());
    }
    for entry in report.images.iter_mut().filter(|entry| entry.image.len() > MAX_IMAGE_NAME) {
        entry.image = entry.image.chars().take(MAX_IMAGE_NAME / 4 - 1).chain(['…']).collect();
    }
    report.images.sort();
    report.images.dedup();
    Ok(report)
}

/// Counts each name once, in its worst state.
fn figures<'a>(sets: impl IntoIterator<Item = &'a Arc<ReviewedSet>>, now: Timestamp) -> InUseFigures {
    let (mut states, mut stale) = (BTreeMap::new(), false);
    for set in sets {
        stale |= set.stored.is_stale(now);
        for (name, image) in &set.images {
            let worst = states.entry(name).or_insert(image.state);
            *worst = image.state.min(*worst);
        }
    }
    let count = |state: InUseState| states.values().filter(|it| **it == state).count() as u64;
    let (pullable, fetching) = (count(InUseState::Pullable), count(InUseState::Fetching));
    InUseFigures { total: states.len() as u64, pullable, fetching, stale }
}

fn show(name: &str, set: &Arc<ReviewedSet>, now: Timestamp) -> ImageSet {
    let mut images: Vec<_> = set.images.values().cloned().collect();
    images.sort_by_key(|image| image.state);
    ImageSet {
        name: name.to_owned(),
        reporter: set.stored.reporter.clone(),
        reported: set.stored.reported,
        platforms: set.stored.report.platforms.clone(),
        figures: figures([set], now),
        kept_for_rollback: set.stored.kept.iter().filter(|version| version.left.is_some()).count() as u64,
        images,
    }
}

fn list(sets: &Sets, now: Timestamp) -> ImageSets {
    let mut shown: Vec<_> = sets.iter().map(|(name, set)| show(name, set, now)).collect();
    for set in &mut shown {
        set.images.retain(|image| image.state != InUseState::Pullable);
        set.images.truncate(MAX_LISTED);
    }
    ImageSets { figures: figures(sets.values(), now), sets: shown }
}

impl Placement {
    /// Replaces a set by a report. `host` is the name under which the reporter has reached this node.
    pub async fn replace_image_set(
        &self,
        permit: &SystemPermit,
        name: &str,
        (report, host): (ImageSetReq, Option<&str>),
        request: &Arc<str>,
    ) -> Result<ImageSet, ModelError> {
        let mut report = checked(name, report).map_err(ModelError::Invalid)?;
        report.hosts.extend(host.map(str::to_owned));
        self.loaded_sets().await?;
        let _turn = self.in_use.turn.lock().await;
        let (mut sets, robot, now) = (self.in_use.sets(), robot_of(permit), self.clock.now());
        let old = sets.remove(name);
        let old = old.as_ref().map(|set| &set.stored).filter(|set| !set.is_damaged);
        let exceeds = |shares: usize, counts: &(dyn Fn(Option<u32>) -> bool + Sync)| {
            let sizes = sets.values().filter(|set| counts(set.stored.robot)).map(|set| set.stored.report.images.len());
            sizes.clone().count() >= shares * MAX_SETS
                || sizes.sum::<usize>() + report.images.len() > shares * MAX_ENTRIES
        };
        if old.is_some_and(|old| !old.is_open_to(permit)) {
            return Err(ModelError::Exists(format!("another account's set {name}")));
        } else if exceeds(1, &|of| of == robot) || robot.is_some() && exceeds(ROBOT_SHARES, &|of| of.is_some()) {
            return Err(ModelError::Refused(format!(
                "a reporter has at most {MAX_SETS} sets, with {MAX_ENTRIES} images in all, and all robots together \
                 {ROBOT_SHARES} times as much: delete a set"
            )));
        }
        let saved = old.filter(|old| old.robot == robot && old.report == report).and_then(|old| old.saved);
        let saved = saved.filter(|at| now.since(*at) < SAVE_EVERY);
        let (kept, last_pulled) = old.map(|old| (old.kept.clone(), old.last_pulled.clone())).unwrap_or_default();
        let reporter = permit.actor().name.to_string();
        let stored = StoredSet { robot, reporter, reported: now, report, kept, last_pulled, saved, is_damaged: false };
        let mut set = self.review(stored).await;
        self.save_set(name, &mut set.stored).await?;
        if old.is_none_or(|old| old.robot != robot) {
            self.log_set(permit, Operation::Create, name, request);
        }
        let set = Arc::new(set);
        sets.insert(name.to_owned(), Arc::clone(&set));
        self.copy_sets(&sets).await;
        self.publish_sets(sets);
        Ok(show(name, &set, now))
    }

    /// A set with all its images, checked now.
    pub async fn image_set(&self, permit: &SystemPermit, name: &str) -> Result<ImageSet, ModelError> {
        let sets = self
            .review_sets(&|other, set| other == name && (permit.fleet().is_some() || set.is_open_to(permit)))
            .await?;
        sets.get(name).map(|set| show(name, set, self.clock.now())).ok_or(ModelError::Absent("set"))
    }

    /// The caller's sets, checked now.
    pub async fn image_sets(&self, permit: &SystemPermit) -> Result<ImageSets, MetaError> {
        let sets = self.review_sets(&|_, set| permit.fleet().is_some() || set.is_open_to(permit)).await?;
        Ok(list(&sets, self.clock.now()))
    }

    /// Deletes a set, which releases its images at once.
    pub async fn delete_image_set(
        &self,
        permit: &SystemPermit,
        name: &str,
        request: &Arc<str>,
    ) -> Result<(), ModelError> {
        self.loaded_sets().await?;
        let _turn = self.in_use.turn.lock().await;
        let mut sets = self.in_use.sets();
        sets.remove(name).filter(|set| set.stored.is_open_to(permit)).ok_or(ModelError::Absent("set"))?;
        SETS.remove(self.store.meta(), name).await?;
        self.log_set(permit, Operation::Delete, name, request);
        self.copy_sets(&sets).await;
        self.publish_sets(sets);
        Ok(())
    }

    /// Unpins the cached version that left its set first. Returns whether there was one.
    pub(crate) async fn release_cached_rollback(&self) -> bool {
        let _turn = self.in_use.turn.lock().await;
        let mut sets = self.in_use.sets();
        let cached = sets
            .values()
            .flat_map(|set| &set.stored.kept)
            .filter(|it| it.left.is_some() && self.cache.proxied(&it.repository).is_some());
        let Some(oldest) = cached.min_by_key(|version| version.left).cloned() else { return false };
        for set in sets.values_mut().filter(|set| set.stored.kept.contains(&oldest)) {
            let stored = &mut Arc::make_mut(set).stored;
            stored.kept.retain(|version| *version != oldest);
            stored.saved = None;
        }
        self.publish_sets(sets);
        true
    }

    /// Checks all sets against the disk now.
    pub async fn review_images_in_use(&self) -> Result<(), MetaError> {
        self.review_sets(&|_, _| true).await.map(drop)
    }

    /// All sets as of their last reviews, for administrators; `None` if there are none.
    pub async fn images_in_use(&self) -> Result<Option<ImageSets>, MetaError> {
        let sets = self.loaded_sets().await?;
        Ok((!sets.is_empty()).then(|| list(&sets, self.clock.now())))
    }

    /// The figures of this site; `None` if it has no sets, or has not read them yet.
    pub(crate) fn in_use_figures(&self) -> Option<InUseFigures> {
        let sets = self.in_use.sets();
        (!sets.is_empty()).then(|| figures(sets.values(), self.clock.now()))
    }

    /// The sets as of their last reviews. The first call reads them.
    pub(super) async fn loaded_sets(&self) -> Result<Sets, MetaError> {
        let is_loaded = || self.in_use.sets.lock().is_some();
        if !is_loaded() {
            let _turn = self.in_use.turn.lock().await;
            if !is_loaded() {
                self.publish_sets(self.read_sets().await?);
            }
        }
        Ok(self.in_use.sets())
    }

    async fn read_sets(&self) -> Result<Sets, MetaError> {
        let (mut stored, mut sets) = (BTreeMap::from_iter(SETS.list(self.store.meta(), "")?), Sets::new());
        stored.values_mut().for_each(|set| set.saved = Some(set.reported));
        if self.store.recovery()?.is_some() {
            let file = self.disk.state_file(IN_USE);
            let copy =
                self.scope.run_blocking("read the copy of the sets", move || file.read().ok()?).await.ok().flatten();
            let mut copy: BTreeMap<String, StoredSet> =
                copy.and_then(|it| serde_json::from_slice(&it).ok()).unwrap_or_default();
            copy.retain(|name, set| stored.get(name).is_none_or(|known| known.reported < set.reported));
            stored.extend(copy);
        }
        for (name, set) in stored {
            sets.insert(name, Arc::new(self.review(set).await));
        }
        Ok(sets)
    }

    /// Writes the copy, if more than the time of a report has changed. No other site could give the sets back.
    async fn copy_sets(&self, sets: &Sets) {
        let stored =
            BTreeMap::from_iter(sets.iter().map(|(name, set)| (name, &set.stored)).filter(|(_, set)| !set.is_damaged));
        let content = Vec::from_iter(stored.iter().map(|(name, set)| (name, set.robot, &set.report, &set.kept)));
        let hash = serde_json::to_vec(&content).ok().map(|bytes| Digest::sha256(&bytes));
        if *self.in_use.copied.lock() != hash {
            let (file, bytes) = (self.disk.state_file(IN_USE), serde_json::to_vec(&stored));
            let write = move || report("the sets of images in use have no copy", file.write(&bytes.ok()?));
            let written = self.scope.run_blocking("copy the sets", write).await;
            *self.in_use.copied.lock() = written.ok().flatten().and(hash);
        }
    }

    /// Reviews the chosen sets, and returns them.
    pub(super) async fn review_sets(
        &self,
        is_chosen: &(dyn Fn(&str, &StoredSet) -> bool + Sync),
    ) -> Result<Sets, MetaError> {
        self.loaded_sets().await?;
        let _turn = self.in_use.turn.lock().await;
        let (mut sets, mut chosen) = (self.in_use.sets(), Sets::new());
        for (name, set) in &mut sets {
            if is_chosen(name, &set.stored) {
                let mut reviewed = self.review(set.stored.clone()).await;
                if let Err(error) = self.save_set(name, &mut reviewed.stored).await {
                    tracing::debug!(%name, %error, "the versions of a set are stored at its next review");
                }
                *set = Arc::new(reviewed);
                chosen.insert(name.clone(), Arc::clone(set));
            }
        }
        if !chosen.is_empty() {
            self.copy_sets(&sets).await;
            self.publish_sets(sets);
        }
        Ok(chosen)
    }

    async fn save_set(&self, name: &str, set: &mut StoredSet) -> Result<(), MetaError> {
        if set.saved.is_none() && !set.is_damaged {
            SETS.put(self.store.meta(), name, set).await?;
            set.saved = Some(set.reported);
        }
        Ok(())
    }

    fn log_set(&self, permit: &SystemPermit, operation: Operation, name: &str, request: &Arc<str>) {
        let event = AuditEvent::done(operation, AuditResource::Configuration, format!("image-set/{name}"));
        self.audit.record(permit.actor(), request, event);
    }
}
