//! Copies one blob, unless the destination has it or can mount it. An interrupted transfer resumes where it stopped, as
//! far as the other registry allows. State: the addresses of unfinished uploads, in the ledger.

use std::sync::Arc;

use auth::policy::{Permit, PushRight};
use bytes::Bytes;
use client::{RemoteName, RemoteUpload, UploadSource};
use content::{BlobError, ReadableBlob};
use protocol::{Descriptor, Digest, RepositoryName};
use registry::UploadError;
use storage::error::InternalError;
use storage::meta::MountBlob;
use storage::uploads::{NewUpload, StagingError};

use crate::concurrency::Locked;
use crate::error::TransferError;
use crate::ledger::{StoredUpload, UPLOADS};
use crate::transfer::{Attempt, Transfer};

/// Bytes read from the disk at once. A blob up to this size is uploaded in one request.
const PIECE: u64 = 256 * 1024;

/// The size of a chunk, for rules that upload in chunks. It is Harbor's.
pub(super) const CHUNK: u64 = 10 << 20;

/// The chunk size after a rejection, which is GHCR's limit. After a second rejection blobs are sent whole.
const SMALL_CHUNK: u64 = 4 << 20;

/// Bytes of a download that a crash can lose.
const SAVED_EVERY: u64 = 1 << 20;

/// The number of a blob's repositories considered for a mount, and the number tried at the other registry.
const HOLDERS: usize = 256;
const MOUNTS_TRIED: usize = 8;

/// A local blob that is being uploaded.
struct Outbound<'a> {
    of: &'a Transfer<'a>,
    blob: ReadableBlob,
}

impl UploadSource for Outbound<'_> {
    type Error = TransferError;

    async fn piece(&mut self, offset: u64, most: u64) -> Result<Bytes, TransferError> {
        let run = self.of.run;
        let (file, end) = match &mut self.blob {
            ReadableBlob::Local(open) | ReadableBlob::Cached(open) => (Some(Arc::clone(&open.file)), open.size),
            ReadableBlob::Downloading(reader) => {
                let end = reader.beyond(offset).await?;
                (reader.file().cloned(), end)
            }
        };
        // At a low speed the pieces are small, so that the other side never waits long.
        let paced = u64::try_from(run.rule.speed).ok().filter(|speed| *speed > 0).map_or(PIECE, |speed| speed * 256);
        let length = end.saturating_sub(offset).min(most).min(paced).min(PIECE);
        let read = move || {
            let mut bytes = vec![0; usize::try_from(length).unwrap_or_default()];
            let filled = file.map_or(Ok(0), |file| file.read_full_at(&mut bytes, offset))?;
            if filled == 0 || filled < bytes.len() { Err(std::io::ErrorKind::UnexpectedEof.into()) } else { Ok(bytes) }
        };
        let bytes: std::io::Result<Vec<u8>> =
            run.replication.scope.run_blocking("read a blob for a rule", read).await.map_err(InternalError::from)?;
        let bytes = bytes.map_err(|error| TransferError::Lasting(format!("a blob can't be read: {error}")))?;
        run.keep_speed(length).await;
        self.of.task.lock().bytes += length;
        Ok(bytes.into())
    }
}

impl Attempt<'_> {
    pub(super) async fn copy_blob(&self, blob: &Descriptor) -> Result<(), TransferError> {
        let (of, digest) = (self.of, &blob.digest);
        let _alone = self.lock(Locked::Content, *digest).await;
        let _turn = of.run.blob_turns.acquire().await.map_err(TransferError::lasting)?;
        if of.run.order.dry_run {
            let is_there = self.destination_has_blob(*digest).await?;
            if !is_there && of.counted.lock().insert(*digest) {
                let mut task = of.task.lock();
                task.bytes = task.bytes.saturating_add(blob.size);
            }
            return Ok(());
        }
        if of.run.rule.pulls { self.pull_blob(blob).await } else { self.push_blob(blob).await }
    }

    async fn push_blob(&self, blob: &Descriptor) -> Result<(), TransferError> {
        let (of, digest, size) = (self.of, &blob.digest, blob.size);
        if self.client.has_blob(&of.there, digest).await? {
            return Ok(());
        }
        let (note, mut holder) = (upload_note(of, digest), None);
        // It may have been begun for another repository. Then it is finished there, and mounted.
        if size > PIECE
            && let Some(stored) = UPLOADS.get(of.run.replication.store.meta(), &note)?
            && let Ok(there) = stored.repository.parse::<RemoteName>()
            && let Some(upload) = self.client.resume_upload(&there, &stored.address).await?
            && upload.offset <= size
        {
            of.record(&format!("{digest}: going on at byte {} of {size}", upload.offset));
            self.upload(blob, &there, upload).await?;
            if there == of.there {
                return Ok(());
            }
            holder = Some(there);
        }
        match self.mount_or_begin(digest, holder).await? {
            Some(upload) => self.upload(blob, &of.there, upload).await,
            None => Ok(()),
        }
    }

    async fn upload(
        &self,
        Descriptor { digest, size, .. }: &Descriptor,
        there: &RemoteName,
        mut upload: RemoteUpload,
    ) -> Result<(), TransferError> {
        let (of, replication, note) = (self.of, self.of.run.replication, upload_note(self.of, digest));
        let is_resumed = upload.offset > 0;
        let mut source = Outbound { of, blob: replication.registry.read_blob(&of.permit(&of.here), digest).await? };
        if *size <= PIECE {
            let mut whole = Vec::new();
            while (whole.len() as u64) < *size {
                whole.extend_from_slice(&source.piece(whole.len() as u64, *size - whole.len() as u64).await?);
            }
            return Ok(self.client.finish_upload(upload, digest, whole.into()).await?);
        }
        // A registry keeps only whole chunks, and only a chunked upload can resume.
        let chunk = if of.run.rule.in_chunks || is_resumed { *of.run.chunk.lock() } else { u64::MAX };
        let outcome = match self.send_rest(&mut upload, (*size, chunk), &mut source, (&note, there)).await {
            Ok(()) => self.client.finish_upload(upload, digest, Bytes::new()).await.map_err(TransferError::from),
            // After the first chunk, 416 means that the upload is lost.
            Err(TransferError::Declined(status @ (400 | 405 | 413 | 416), why))
                if chunk != u64::MAX && !is_resumed && (status != 416 || upload.offset == 0) =>
            {
                let (next, how) =
                    if chunk == CHUNK { (SMALL_CHUNK, "in chunks of 4 MiB") } else { (u64::MAX, "without chunks") };
                *of.run.chunk.lock() = next;
                UPLOADS.remove(replication.store.meta(), note).await?;
                return Err(TransferError::Passing(format!("{why}; trying again {how}")));
            }
            Err(error) => Err(error),
        };
        if !outcome.as_ref().is_err_and(TransferError::is_passing) {
            UPLOADS.remove(replication.store.meta(), note).await?;
        }
        match outcome {
            // The upload is lost, or its token has expired on the way. The next try begins a new one.
            Err(TransferError::Declined(status, why)) if is_resumed || matches!(status, 401 | 404 | 416) => {
                Err(TransferError::Passing(why))
            }
            outcome => outcome,
        }
    }

    async fn send_rest(
        &self,
        upload: &mut RemoteUpload,
        (size, chunk): (u64, u64),
        source: &mut Outbound<'_>,
        (note, there): (&str, &RemoteName),
    ) -> Result<(), TransferError> {
        let (run, mut noted) = (self.of.run, String::new());
        let most = chunk.max(upload.least_chunk);
        loop {
            if noted != upload.address() {
                noted = upload.address();
                let stored = StoredUpload {
                    repository: there.to_string(),
                    address: noted.clone(),
                    at: run.replication.clock.now(),
                };
                UPLOADS.put(run.replication.store.meta(), note, &stored).await?;
            }
            let length = (size - upload.offset).min(most);
            if length == 0 {
                return Ok(());
            }
            self.client.send_part(upload, (length, length == size), source).await?;
        }
    }

    /// Mounts the blob from another repository that the rule writes (`None`), or begins an upload.
    async fn mount_or_begin(
        &self,
        digest: &Digest,
        holder: Option<RemoteName>,
    ) -> Result<Option<RemoteUpload>, TransferError> {
        let (of, selection) = (self.of, &self.of.run.selection);
        let holders = of.run.replication.store.meta().blob_repositories(digest, HOLDERS)?;
        let others = holders.iter().filter(|name| **name != of.here && selection.takes_repository(name.as_str()));
        let mut others: Vec<RemoteName> =
            others.filter_map(|name| selection.destination(name.as_str()).parse().ok()).collect();
        // Tasks run in the order of names, so the first ones are the likeliest to have it.
        others.truncate(MOUNTS_TRIED);
        for from in holder.iter().chain(&others) {
            if self.client.has_blob(from, digest).await.unwrap_or(false) {
                match self.client.begin_upload(&of.there, Some((digest, from))).await.map_err(TransferError::from) {
                    Err(error) if !error.is_passing() => break,
                    outcome => return outcome,
                }
            }
        }
        Ok(self.client.begin_upload(&of.there, None).await?)
    }

    async fn pull_blob(&self, Descriptor { digest, size, .. }: &Descriptor) -> Result<(), TransferError> {
        let (of, replication) = (self.of, self.of.run.replication);
        let permit = of.permit::<PushRight>(&of.here);
        match replication.registry.blob_for_push(&permit, digest).await {
            Ok(_) => return Ok(()),
            Err(BlobError::Unknown | BlobError::Damaged) => {}
            Err(error) => return Err(error.into()),
        }
        if self.mount_here(&permit, digest).await? {
            return Ok(());
        }
        // No account can have this name, so no client can write to the session.
        let principal: Arc<str> = format!("replication:{}:{digest}", origin_key(of)).into();
        let begin = NewUpload { principal, repository: of.here.clone(), algorithm: digest.algorithm() };
        let uploads = replication.store.uploads();
        let mut writer = uploads.take_up(begin).await?.saved_every(SAVED_EVERY);
        let (id, mut at) = (writer.info().id.clone(), writer.info().offset);
        if at > 0 {
            of.record(&format!("{digest}: going on at byte {at} of {size}"));
        }
        let filled: Result<(), TransferError> = async {
            if at >= *size {
                return Ok(());
            }
            let stream = self.client.blob(&of.there, digest, Some(*size), at).await?;
            let mut stream =
                stream.ok_or_else(|| TransferError::Lasting(format!("the source lacks the blob {digest}")))?;
            if stream.size() != *size {
                return Err(TransferError::Lasting(format!("{digest} has {} bytes, not {size}", stream.size())));
            }
            let (mut position, quota) = (stream.offset(), replication.registry.upload_quota(&of.here));
            while let Some(mut bytes) = stream.next().await? {
                let length = bytes.len() as u64;
                of.task.lock().bytes += length;
                // A registry without range support resends the bytes already received.
                let known = usize::try_from(at.saturating_sub(position).min(length)).unwrap_or_default();
                position += length;
                at = at.max(position);
                let bytes = bytes.split_off(known);
                match replication.registry.charge_upload(writer.info(), bytes.len() as u64, quota).await {
                    Err(storage::store::StoreError::Uploads(busy)) => {
                        return Err(TransferError::Passing(busy.to_string()));
                    }
                    charged => charged.map_err(UploadError::from)?,
                }
                match writer.append(bytes).await {
                    Err(StagingError::Unknown) => {
                        return Err(TransferError::Passing("a partial download was lost".into()));
                    }
                    appended => appended?,
                }
                of.run.keep_speed(length).await;
            }
            Ok(())
        }
        .await;
        if let Err(error) = filled {
            let is_worth_keeping = writer.checkpoint().await.is_ok_and(|session| session.offset > 0);
            if !(is_worth_keeping && error.is_passing()) {
                let _ = uploads.cancel(&id).await;
            }
            return Err(error);
        }
        let finished = replication.registry.finish_upload(&permit, writer, *digest, &of.request()).await;
        if matches!(finished, Err(UploadError::Staging(StagingError::DigestMismatch { .. }))) {
            let _ = uploads.cancel(&id).await;
        }
        Ok(finished.map(drop)?)
    }

    /// Only from repositories of the same project that this execution writes too: a manifest from outside must not gain a
    /// blob of any other repository by naming its digest.
    async fn mount_here(&self, permit: &Permit<PushRight>, digest: &Digest) -> Result<bool, TransferError> {
        let (of, replication) = (self.of, self.of.run.replication);
        let holders = replication.store.meta().blob_repositories(digest, HOLDERS)?;
        let is_sibling = |name: &RepositoryName| {
            *name != of.here
                && name.project_str() == of.here.project_str()
                && of.run.destinations.contains(name.as_str())
                && replication.projects.check_copy_regions((permit.project(), name), &of.here).is_ok()
        };
        let Some(from) = holders.into_iter().find(is_sibling) else { return Ok(false) };
        let mount = MountBlob {
            from,
            from_project: permit.project(),
            to: of.here.clone(),
            to_project: permit.project(),
            digest: *digest,
            lease: replication.store.lease_end(),
            act: replication.audit.act(permit.actor(), &of.request()),
            quota: replication.projects.quota_of(&of.here.project()),
        };
        Ok(replication.store.meta().mount_blob(mount).await?.is_some())
    }
}

fn upload_note(of: &Transfer<'_>, digest: &Digest) -> String {
    format!("{}.{digest}", origin_key(of))
}

/// Identifies the other registry by its address, so that no unfinished transfer resumes at a different one.
fn origin_key(of: &Transfer<'_>) -> String {
    registry::of_upstream(&of.run.upstream)
}
