//! Fetches and checks signatures when their records arrive, so that a site has them when its uplink is down. State: the
//! cursor in the records, and the images whose signatures could not be fetched yet.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use base::workers::report;
use content::ManifestError;
use model::ModelSnapshot;
use protocol::record::value::Value;
use protocol::record::{RecordKind, ScopeId, StoredRecord};
use protocol::selection::subject_of;
use protocol::{Digest, RepositoryName};
use storage::error::InternalError;

use crate::Gates;
use crate::facts::GuardedRepository;
use crate::rules::needs_signatures;
use crate::signatures::CHECKS;
use crate::signatures::stored_name;

/// The minimum interval between rounds, and the maximum while work is left.
const PAUSE: Duration = Duration::from_millis(100);
const RETRY: Duration = Duration::from_secs(5);

/// The most images queued for a retry. Beyond that, all records are read again.
const MAX_WAITING: usize = 10_000;

type SignedImage = (ScopeId, RepositoryName, Digest);

#[derive(Default)]
struct Progress {
    /// The model version, and hashes of the mesh's and the project's signers for each project whose signatures are
    /// checked.
    signers: (u64, BTreeMap<ScopeId, (u64, u64)>),
    /// The last record that was read, in the order of arrival.
    place: u64,
    waiting: BTreeSet<SignedImage>,
    has_overflowed: bool,
    retried: Duration,
    /// Failed attempts, which lengthen the pause.
    failures: u32,
}

/// A hash that changes with the trust entries of a scope. It copies nothing, because it runs for every project at each
/// change.
fn versions_of_signers(snapshot: &ModelSnapshot, scope: Option<ScopeId>) -> u64 {
    let mut hasher = DefaultHasher::new();
    for id in snapshot.items().ids(RecordKind::TRUST_ENTRY, scope) {
        if let Some(Value::TrustEntry(entry)) = snapshot.items().get(RecordKind::TRUST_ENTRY, scope, id) {
            (id, entry.updated).hash(&mut hasher);
        }
    }
    hasher.finish()
}

/// The effect of a record on signatures.
enum News {
    Attached(RepositoryName, Digest),
    Deleted(Digest),
}

fn news_of(held: &StoredRecord) -> Option<News> {
    let body = held.record.body()?;
    if body.kind == RecordKind::TAG {
        let (repository, tag) = body.key.as_tag()?;
        return Some(News::Attached(repository, subject_of(&tag)?));
    }
    let (repository, digest) = body.key.as_manifest().filter(|_| body.kind == RecordKind::MANIFEST)?;
    if held.record.value().is_none() {
        return Some(News::Deleted(digest));
    }
    let Ok(Value::Pushed(pushed)) = Value::read(body.kind, held.value.as_deref()?) else { return None };
    if pushed.withdrawn { Some(News::Deleted(digest)) } else { Some(News::Attached(repository, pushed.subject?)) }
}

impl Gates {
    /// Checks the signatures that arrive, for as long as the node runs. It reads nothing while no signer is trusted.
    pub async fn follow_signatures(&self) {
        let (mut commits, mut progress) = (self.store.meta().commits(), Progress::default());
        loop {
            commits.mark_unchanged();
            let checked = self.check_new_signatures(&mut progress).await;
            let checked = report("signatures could not be checked; this is tried again", checked);
            let has_work = checked.is_none() || !progress.waiting.is_empty() || progress.has_overflowed;
            self.next_round(&mut commits, has_work).await;
        }
    }

    /// Sets held tags when their images pass, for as long as the node runs.
    pub async fn follow_held_tags(&self) {
        let mut commits = self.store.meta().commits();
        loop {
            commits.mark_unchanged();
            let started = self.clock.monotonic();
            let waits = report("pending tags can't be read", self.model.refresh()).is_none()
                || self.promote_held_tags(None).await;
            // Many waiting tags take a tenth of one core at most.
            self.clock.sleep((self.clock.monotonic().saturating_sub(started) * 9).min(RETRY)).await;
            self.next_round(&mut commits, waits).await;
        }
    }

    async fn next_round(&self, commits: &mut tokio::sync::watch::Receiver<u64>, has_work: bool) {
        self.clock.sleep(PAUSE).await;
        tokio::select! {
            Ok(()) = commits.changed() => {}
            () = self.clock.sleep(RETRY), if has_work => {}
            else => std::future::pending().await,
        }
    }

    /// Starts over if a project's signers have changed.
    fn notice_signers(&self, progress: &mut Progress) {
        let changed = self.model.read(|snapshot| {
            let projects = snapshot.projects().filter(|project| needs_signatures(snapshot, project));
            let of_mesh = versions_of_signers(snapshot, None);
            let versions =
                projects.map(|project| (project.scope, (of_mesh, versions_of_signers(snapshot, Some(project.scope)))));
            (snapshot.last() != progress.signers.0).then(|| (snapshot.last(), versions.collect::<BTreeMap<_, _>>()))
        });
        let Some((version, now)) = changed else { return };
        let known: BTreeSet<_> = progress.signers.1.values().collect();
        // A new project with the signers of the mesh has no older records.
        let is_new = |(scope, hash): (&ScopeId, &(u64, u64))| {
            progress.signers.1.get(scope).map_or(!known.contains(hash), |it| it != hash)
        };
        if now.iter().any(is_new) {
            progress.place = 0;
        }
        progress.signers = (version, now);
    }

    async fn check_new_signatures(&self, progress: &mut Progress) -> Result<(), ManifestError> {
        let meta = self.store.meta();
        loop {
            let is_idle = progress.signers.1.is_empty();
            let mut feed = meta.feed(progress.place);
            let records = if is_idle { Vec::new() } else { feed.next_page().await?.unwrap_or_default() };
            // The model must know the projects of these records.
            self.model.refresh()?;
            let before = progress.place;
            self.notice_signers(progress);
            if progress.signers.1.is_empty() {
                *progress = Progress { signers: std::mem::take(&mut progress.signers), ..Progress::default() };
                return Ok(());
            } else if is_idle || progress.place != before {
                continue;
            } else if records.is_empty() {
                break;
            }
            let mut images = BTreeSet::new();
            for (_, held) in &records {
                match progress.signers.1.get(&held.record.scope()).and_then(|_| news_of(held)) {
                    Some(News::Attached(repository, subject)) => {
                        images.extend([(held.record.scope(), repository, subject)])
                    }
                    Some(News::Deleted(digest)) => self.forget_checks(held.record.scope(), &digest).await?,
                    None => {}
                }
            }
            self.check_images(images, progress).await;
            progress.place = feed.cursor();
            base::workers::yield_now().await;
        }
        let (now, pause) = (self.clock.monotonic(), RETRY * (1 + progress.failures.min(11)));
        if now.saturating_sub(progress.retried) >= pause {
            let waiting = std::mem::take(&mut progress.waiting);
            self.check_images(waiting, progress).await;
            progress.retried = self.clock.monotonic();
            progress.failures = if progress.waiting.is_empty() { 0 } else { progress.failures + 1 };
            if progress.waiting.len() < MAX_WAITING / 2 && std::mem::take(&mut progress.has_overflowed) {
                progress.place = 0;
            }
        }
        Ok(())
    }

    async fn check_images(&self, images: BTreeSet<SignedImage>, progress: &mut Progress) {
        for image in images {
            base::workers::yield_now().await;
            let checked = self.check_image(&image).await;
            if checked
                .inspect_err(|why| tracing::debug!(%why, "a signature could not be checked"))
                .is_ok_and(|done| done)
            {
                progress.waiting.remove(&image);
            } else if progress.waiting.len() < MAX_WAITING {
                progress.waiting.insert(image);
            } else {
                progress.has_overflowed = true;
            }
        }
    }

    /// Returns whether all signatures of the image are here.
    async fn check_image(&self, (scope, repository, subject): &SignedImage) -> Result<bool, ManifestError> {
        let rules = self.rules_if(*scope, needs_signatures);
        let Some(rules) = rules.filter(|rules| rules.project.as_str() == repository.project_str()) else {
            return Ok(true);
        };
        let at = GuardedRepository::new(rules, repository, None);
        let mut attachments = self.attachments(&at, subject).await?;
        if attachments.iter().any(|attachment| attachment.checked.is_none()) {
            self.fetch_from_sites(&at, &attachments).await?;
            attachments = self.attachments(&at, subject).await?;
        }
        Ok(attachments.iter().all(|attachment| attachment.checked.is_some()))
    }

    async fn forget_checks(&self, scope: ScopeId, manifest: &Digest) -> Result<(), InternalError> {
        let (meta, beginning) = (self.store.meta(), stored_name(scope, manifest));
        let rows = CHECKS.keys(meta, &beginning)?;
        if !rows.is_empty() {
            meta.put_locals(rows.into_iter().map(|subject| CHECKS.removal(format!("{beginning}{subject}"))).collect())
                .await?;
        }
        Ok(())
    }
}
