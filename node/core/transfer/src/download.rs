//! One download: from a source into an upload session, then a blob. Owns the session while it runs.
//!
//! If a source fails, the next continues from the offset reached. While a client waits, the download waits for a broken
//! link. The session is saved as it grows, so a later download of the digest resumes it, even after a crash.

use std::sync::Arc;
use std::time::Duration;

use api_types::inspect::TransferKind;
use base::workers::slots::Tenant;
use bytes::Bytes;
use protocol::Digest;
use protocol::io::File;
use protocol::tree::GROUP;
use storage::blobs::OpenBlob;
use storage::meta::{ActorOrigin, AuditContext};
use storage::store::StoreError;
use storage::uploads::{NewUpload, StagedBlob, StagingError, Writer};
use tokio::sync::{mpsc, watch};

use crate::rate_limited::CurrentPace;
use crate::sharing::Sharing;
use crate::source::{ContentSource, ContentStream, Pieces, Proof, SourceError, WantedContent};
use crate::{FetchBasis, FetchError, Inner, TransferSubject, TransferTrail};

/// Most bytes fetched again after the process was killed.
const SAVED_EVERY: u64 = 1 << 20;

/// The session is also saved after this time: on a slow link each byte is expensive, and a save is cheap.
const SAVED_AFTER: Duration = Duration::from_millis(200);

/// The chunks buffered between source and disk.
const PIPE: usize = 4;

/// Most bytes taken from the pipe before they are written.
const GULP: usize = 256 * 1024;

/// The most consecutive attempts without progress, each at another site.
const ATTEMPTS: usize = 32;

/// The time for which a download waits for a broken link while a client waits, and the pause between two attempts.
const PATIENCE: Duration = Duration::from_secs(120);
const RETRY: Duration = Duration::from_millis(250);

/// A site that has asked within this time counts as a waiting client.
const STILL_ASKING: Duration = Duration::from_secs(5);

/// The sender of a download's progress to its readers.
pub(super) struct Progress {
    pub(super) state: watch::Sender<State>,
    pub(super) sharing: Arc<Sharing>,
}

/// The progress of a download.
#[derive(Clone, Debug)]
pub(super) enum State {
    /// No source has answered.
    Waiting,
    /// Data is arriving.
    Coming {
        /// The file and its final length.
        blob: OpenBlob,
        /// The bytes written so far.
        to: u64,
    },
    /// The blob is complete and matches its digest. A crash may still lose it.
    Verified(OpenBlob),
    /// The same, and it is durable.
    Here(OpenBlob),
    /// The same, but it could not be stored. Current readers still get it.
    Unkept(OpenBlob, FetchError),
    /// The download has failed.
    Failed(FetchError),
}

impl State {
    /// The blob's file, once it can be read.
    pub(super) const fn blob(&self) -> Option<&OpenBlob> {
        match self {
            Self::Waiting | Self::Failed(_) => None,
            Self::Coming { blob, .. } | Self::Verified(blob) | Self::Here(blob) | Self::Unkept(blob, _) => Some(blob),
        }
    }
}

/// The writer of a download, and the file from which its bytes can be read.
struct DownloadSink {
    writer: Writer,
    file: Arc<dyn File>,
}

impl Inner {
    /// Runs a download to its end, and notifies its readers.
    pub(super) async fn download(
        &self,
        wanted: &WantedContent,
        sources: &[Arc<dyn ContentSource>],
        progress: &Progress,
        mut pace: watch::Receiver<CurrentPace>,
    ) {
        let tell = &progress.state;
        let trail = self.transfers.begin(TransferSubject::of(wanted, TransferKind::Blob));
        sources.iter().for_each(|source| source.announce(&trail));
        let outcome = self.fetch(wanted, sources, progress, &mut pace, &trail).await;
        let state = match trail.ended(outcome) {
            Ok(blob) => State::Here(blob),
            Err(why) => {
                // Replication reports its own failures, and a pause is not a failure.
                if pace.borrow().is_none() {
                    tracing::warn!(digest = %wanted.digest, repository = %wanted.repository, %why,
                        "a blob could not be fetched");
                }
                self.gives_up(wanted, tell, None);
                match &*tell.borrow() {
                    State::Verified(blob) => State::Unkept(blob.clone(), why),
                    State::Waiting | State::Coming { .. } | State::Here(_) | State::Unkept(..) | State::Failed(_) => {
                        State::Failed(why)
                    }
                }
            }
        };
        tell.send_replace(state);
    }

    async fn fetch(
        &self,
        wanted: &WantedContent,
        sources: &[Arc<dyn ContentSource>],
        progress: &Progress,
        pace: &mut watch::Receiver<CurrentPace>,
        trail: &TransferTrail,
    ) -> Result<OpenBlob, FetchError> {
        // Replication has many small downloads at once, and must not use up the share of a project's pulls.
        let (tell, project) = (&progress.state, wanted.project.filter(|_| pace.borrow().is_none()));
        let tenant = sources.iter().find_map(|source| source.tenant()).or(project.map(Tenant::Project));
        let slot = self.places(wanted).take(tenant.unwrap_or(Tenant::Operator)).await;
        let _slot = slot.map_err(|full| FetchError::Unreachable(full.to_string()))?;
        progress.sharing.get().has_slot = true;
        if let Some(blob) = self.ended(wanted).await? {
            trail.forget();
            self.hand_round(wanted).await?;
            return Ok(blob);
        }
        // A cache makes room from its own content, and replication has asked for the whole image.
        if project.is_some() && !matches!(wanted.basis, FetchBasis::Upstream(_)) {
            self.parts.store.request_room(wanted.size.unwrap_or(0));
        }
        let mut sink = self.sink(wanted).await?;
        trail.resumes_at(sink.writer.info().offset);
        let reading = matches!(wanted.basis, FetchBasis::Upstream(_)).then(|| self.upstream_reading());
        while let Err(why) = self.fill(&mut sink, wanted, sources, progress, pace, trail).await {
            if !self.gives_up(wanted, tell, Some(pace)) {
                continue;
            }
            let id = sink.writer.info().id.clone();
            drop(sink);
            if let Err(error) = self.parts.store.uploads().cancel_empty(&id).await {
                tracing::debug!(%error, "the session of a download that failed stays until it expires");
            }
            return Err(why);
        }
        reading.into_iter().for_each(|reading| self.measure_upstreams(reading));
        if sink.writer.agrees(&wanted.digest).await? {
            // Clients do not have to wait for this node's disk.
            let blob = OpenBlob { file: Arc::clone(&sink.file), size: sink.writer.info().offset };
            tell.send_replace(State::Verified(blob));
        }
        let DownloadSink { writer, file } = sink;
        let id = writer.info().id.clone();
        match writer.finish(&wanted.digest).await {
            Ok(staged) => {
                let blob = OpenBlob { file, size: staged.size() };
                self.keep(wanted, staged).await?;
                Ok(blob)
            }
            Err(StagingError::DigestMismatch { actual, .. }) => {
                sources.iter().for_each(|source| source.misled(wanted));
                // Of no use to a later download.
                self.parts.store.uploads().cancel(&id).await?;
                Err(FetchError::Wrong(format!("its digest is {actual}")))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the blob if the previous download finished between the caller's cache miss and the start of this one.
    async fn ended(&self, wanted: &WantedContent) -> Result<Option<OpenBlob>, FetchError> {
        let store = &self.parts.store;
        let named = store.meta().scope(&wanted.repository.project()).map_err(StoreError::from)?;
        if wanted.project.is_some() && wanted.project != named {
            return Err(FetchError::Absent);
        }
        let row = store.meta().blob(&wanted.repository, &wanted.digest).map_err(StoreError::from)?;
        let Some(row) = row.filter(|row| row.quarantined.is_none()) else { return Ok(None) };
        Ok(store.load(&wanted.digest).await?.filter(|open| open.size == row.size))
    }

    /// Resumes the session that an earlier download left, or starts a new one.
    async fn sink(&self, wanted: &WantedContent) -> Result<DownloadSink, FetchError> {
        let uploads = self.parts.store.uploads();
        loop {
            let mut writer = uploads.take_up(begin(wanted)).await?.saved_every(SAVED_EVERY);
            let had = writer.info().offset;
            match writer.share().await {
                Ok(file) => return Ok(DownloadSink { writer, file }),
                // A crash left the session incomplete. It is gone now, and the next attempt starts a new one.
                Err(StagingError::Unknown) if had > 0 => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Reads from the sources, one after the other, until the blob is complete.
    async fn fill(
        &self,
        sink: &mut DownloadSink,
        wanted: &WantedContent,
        sources: &[Arc<dyn ContentSource>],
        progress: &Progress,
        pace: &watch::Receiver<CurrentPace>,
        trail: &TransferTrail,
    ) -> Result<(), FetchError> {
        let (clock, mut why) = (&self.parts.clock, FetchError::Absent);
        let (mut advanced, mut attempts) = ((clock.monotonic(), sink.writer.info().offset), 0);
        loop {
            for source in sources {
                loop {
                    if wanted.size == Some(sink.writer.info().offset) {
                        // An earlier download had all of it.
                        return Ok(());
                    }
                    let error = match source.open(wanted, sink.writer.info().offset, trail).await {
                        Ok(opened) => match self.take(sink, wanted, opened, progress, trail).await? {
                            Ok(()) => return Ok(()),
                            Err(error) => trail.broke_off(error),
                        },
                        Err(error) => error,
                    };
                    (why, attempts) = (worse(why, error), attempts + 1);
                    if attempts >= ATTEMPTS || !source.has_another_source() {
                        break;
                    }
                }
            }
            let (now, offset) = (clock.monotonic(), sink.writer.info().offset);
            if offset >= advanced.1 + GROUP as u64 {
                (advanced, attempts) = ((now, offset), 0);
                continue;
            }
            // The table of downloads has a receiver too.
            let is_awaited = progress.state.receiver_count() > 1
                || progress.sharing.get().asked.is_some_and(|at| now < at + STILL_ASKING);
            // An upstream would be asked again with each attempt.
            let may_wait = pace.borrow().is_none() && !matches!(wanted.basis, FetchBasis::Upstream(_));
            let is_worth_waiting = is_awaited && may_wait && sources.iter().any(|it| it.awaits_link());
            if !is_worth_waiting || now > advanced.0 + PATIENCE {
                return Err(why);
            }
            attempts = 0;
            clock.sleep(RETRY).await;
        }
    }

    /// Writes the data from one source. The outer error is local, the inner one the source's.
    async fn take(
        &self,
        sink: &mut DownloadSink,
        wanted: &WantedContent,
        opened: ContentStream,
        progress: &Progress,
        trail: &TransferTrail,
    ) -> Result<Result<(), SourceError>, FetchError> {
        let (ContentStream { size, at, pieces }, tell) = (opened, &progress.state);
        let from = sink.writer.info().offset;
        let known = wanted.size.or_else(|| match &*tell.borrow() {
            State::Coming { blob, .. } => Some(blob.size),
            State::Waiting | State::Verified(_) | State::Here(_) | State::Unkept(..) | State::Failed(_) => None,
        });
        if at > from || from > size || known.is_some_and(|known| known != size) {
            let why = format!("a source sends {size} bytes from offset {at}; expected {known:?} from {from}");
            return Ok(Err(SourceError::Broken(why)));
        }
        let coming = |to| State::Coming { blob: OpenBlob { file: Arc::clone(&sink.file), size }, to };
        progress.sharing.get().resumes(pieces.proof(), from);
        tell.send_replace(coming(from));
        trail.identify(wanted.digest, size);
        let (mut pipe, mut skip, mut at) = (self.pump(pieces), from - at, from);
        let mut saved = self.parts.clock.monotonic();
        let ended = loop {
            let Some(piece) = pipe.recv().await else { break Ok(()) };
            let (mut next, mut gulped) = (Some(piece), 0);
            let (mut outcome, mut last_proof) = (Ok(()), None);
            while let Some(piece) = next.take() {
                match piece {
                    Ok((mut bytes, proof)) => {
                        let over = usize::try_from(skip).unwrap_or(usize::MAX).min(bytes.len());
                        bytes = bytes.slice(over..);
                        skip -= over as u64;
                        if at + bytes.len() as u64 > size {
                            outcome = Err(SourceError::Broken(format!("a source sent more than {size} bytes")));
                            break;
                        }
                        at += bytes.len() as u64;
                        gulped += bytes.len();
                        sink.writer.append(bytes).await?;
                        last_proof = Some(proof);
                    }
                    Err(error) => outcome = Err(error),
                }
                if gulped < GULP && outcome.is_ok() {
                    next = pipe.try_recv().ok();
                }
            }
            let written = sink.writer.flush().await?;
            if let Some(proof) = last_proof {
                let mut shared = progress.sharing.get();
                (shared.proof, shared.tree) = (proof.map(Arc::new), sink.writer.shared_tree());
            }
            tell.send_replace(coming(written));
            if written < size && self.parts.clock.monotonic() > saved + SAVED_AFTER {
                sink.writer.save().await?;
                saved = self.parts.clock.monotonic();
            }
            if outcome.is_err() {
                break outcome;
            }
        };
        // Errors after the last byte are ignored: the digest decides.
        Ok(match ended {
            _ if at == size => Ok(()),
            Ok(()) => Err(SourceError::Broken(format!("a source ended at {at} of {size} bytes"))),
            Err(error) => Err(error),
        })
    }

    /// Reads a source ahead of the disk.
    fn pump(&self, mut pieces: Box<dyn Pieces>) -> mpsc::Receiver<Result<(Bytes, Option<Proof>), SourceError>> {
        let (pipe, out) = mpsc::channel(PIPE);
        self.parts.scope.spawn("bytes of a fetch", async move {
            loop {
                let piece = tokio::select! {
                    piece = pieces.next() => piece.transpose(),
                    () = pipe.closed() => return,
                };
                let Some(piece) = piece.map(|piece| piece.map(|bytes| (bytes, pieces.proof()))) else { return };
                let is_last = piece.is_err();
                if pipe.send(piece).await.is_err() || is_last {
                    return;
                }
            }
        });
        out
    }

    /// Commits the blob to every repository that requested it.
    async fn keep(&self, wanted: &WantedContent, staged: StagedBlob) -> Result<(), FetchError> {
        self.parts.store.commit_fetched(staged, (&wanted.repository, wanted.project), self.act()).await?;
        self.hand_round(wanted).await
    }

    /// Links a blob from one repository into the others that requested it, and ends the download.
    async fn hand_round(&self, wanted: &WantedContent) -> Result<(), FetchError> {
        let key = (wanted.basis.clone(), wanted.digest);
        let mut done = (wanted.repository.clone(), wanted.project);
        loop {
            let next = {
                let mut downloads = self.downloads();
                let left = downloads.get_mut(&key).and_then(|running| {
                    running.repositories.remove(&done);
                    running.repositories.first().cloned()
                });
                // Later callers find the blob in the store.
                if left.is_none() {
                    downloads.remove(&key);
                }
                left
            };
            let Some((repository, project)) = next else { return Ok(()) };
            self.parts.store.link_held((&repository, project), &wanted.digest, self.act()).await?;
            done = (repository, project);
        }
    }

    pub(super) fn act(&self) -> AuditContext {
        AuditContext {
            actor: "portolan".into(),
            at: self.parts.clock.now(),
            request: "fetch".into(),
            via: ActorOrigin::default(),
        }
    }
}

/// Each download has its own principal; no real name contains NUL.
fn begin(wanted: &WantedContent) -> NewUpload {
    let WantedContent { repository, digest, basis, .. } = wanted;
    NewUpload { principal: owner(basis, digest).into(), repository: repository.clone(), algorithm: digest.algorithm() }
}

fn owner(basis: &FetchBasis, digest: &Digest) -> String {
    match basis {
        FetchBasis::Project(scope) => format!("\0fetch of {digest} for project {}", blake3::Hash::from_bytes(scope.0)),
        FetchBasis::Repository(scope, name) => format!("\0fetch of {digest} for {name} of project {scope}"),
        FetchBasis::Upstream(name) => format!("\0fetch of {digest} from {name}"),
    }
}

/// Merges two errors, preferring unreachable over absent: an unreachable source may have the blob.
fn worse(known: FetchError, error: SourceError) -> FetchError {
    match error {
        SourceError::Absent(_) => known,
        SourceError::Unreachable(why) | SourceError::Broken(why) => FetchError::Unreachable(why),
    }
}
