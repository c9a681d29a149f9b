//! `…/blobs/uploads/`: blob uploads and mounts.
//!
//! The caller is authenticated and authorized before any of the body is read, whatever its length. A client that waits
//! for `100 Continue` has sent no body by then.

use auth::RepositoryAction;
use auth::policy::{Permit, PushRight};
use http::header::{CONTENT_RANGE, LOCATION, RANGE};
use http::{HeaderName, Method, StatusCode};
use protocol::byte_range::parse_chunk;
use protocol::{Algorithm, ByteRange, Digest, RepositoryName};
use registry::{MountOutcome, ReceivedBlob, UploadError};
use storage::uploads::{SessionInfo, UploadId, Writer};

use super::{bare, location, set, set_digest, upload_relay};
use crate::body::Receiving;
use crate::challenge::Challenge;
use crate::context::RequestContext;
use crate::error::Error;
use crate::query::Query;
use crate::{Response, list_queries};

/// The most bytes that are read and dropped after a quota has refused an upload.
const MAX_DISCARDED: u64 = 1 << 30;

const DOCKER_UPLOAD_UUID: HeaderName = HeaderName::from_static("docker-upload-uuid");

/// Starts a session, mounts a blob, or accepts a monolithic upload.
pub(super) async fn post(
    call: &RequestContext,
    name: &RepositoryName,
    body: &mut Receiving,
) -> Result<Response, Error> {
    let query = call.query()?;
    let from = query.one("from")?.and_then(|text| text.parse().ok());
    let permit = call.permit_or::<PushRight>(name, || {
        let help = Challenge::repository(name, RepositoryAction::Push);
        from.as_ref().map_or_else(|| help.clone(), |from| help.clone().and_pull(from))
    })?;
    super::push_guards::check_short_name(call, name, None)?;
    super::push_guards::check_owner(call, &permit)?;
    call.check_membership().await?;
    if let Some(text) = query.one("mount")? {
        let digest: Digest = text.parse()?;
        if query.one("from")?.is_none_or(str::is_empty) {
            let source = any_source(call, digest).await;
            // Rights may have changed while the request was queued.
            return mount(call, &call.permit::<PushRight>(name)?, &digest, source.as_ref()).await;
        }
        // An invalid source name is treated like an unreadable source: a session starts instead.
        return mount(call, &permit, &digest, from.as_ref()).await;
    }
    if let Some(text) = query.one("digest")? {
        return whole(call, &permit, text.parse()?, body).await;
    }
    let algorithm = query.one("digest-algorithm")?.map(str::parse).transpose()?.unwrap_or(Algorithm::Sha256);
    begin(call, &permit, algorithm).await
}

async fn begin(call: &RequestContext, permit: &Permit<PushRight>, algorithm: Algorithm) -> Result<Response, Error> {
    let begun = call.registry().begin_upload(permit, algorithm, &call.id).await;
    let session = begun.map_err(|error| Error::upload(error, permit.repository()))?;
    call.app.metrics().uploads_begun.inc();
    Ok(progress(StatusCode::ACCEPTED, &session))
}

/// Finds a repository from which the caller may mount a blob. If the search fails, the client uploads the blob.
async fn any_source(call: &RequestContext, digest: Digest) -> Option<RepositoryName> {
    let found = list_queries::answer(call, move |call| async move {
        Ok(call.registry().find_mount_source(call.authorizer(), &call.principal, &digest).await?)
    });
    found.await.ok().flatten()
}

async fn mount(
    call: &RequestContext,
    permit: &Permit<PushRight>,
    digest: &Digest,
    from: Option<&RepositoryName>,
) -> Result<Response, Error> {
    if let Some(from) = from {
        wider_token_helps(call, permit.repository(), from)?;
    }
    let outcome = call.registry().mount(permit, call.authorizer(), &call.principal, digest, from, &call.id).await;
    match outcome.map_err(|error| Error::upload(error, permit.repository()))? {
        MountOutcome::Done(received) => {
            call.app.metrics().mounts.inc();
            if call.principal.has_token_of_other_site() {
                Box::pin(call.registry().announce_shared_name(permit)).await;
            }
            Ok(created(permit.repository(), &received))
        }
        MountOutcome::Upload(session) => {
            call.app.metrics().uploads_begun.inc();
            Ok(progress(StatusCode::ACCEPTED, &session))
        }
    }
}

/// Challenges the client to get a wider token if its token was not requested for the source but its account may read
/// the source. This reveals the account's own right and nothing about the source. All other clients get a session, so a
/// client that was denied the source is not challenged in a loop.
fn wider_token_helps(call: &RequestContext, name: &RepositoryName, from: &RepositoryName) -> Result<(), Error> {
    let asked = call.principal.scope_names(from);
    if asked || !call.authorizer().allows(&call.principal, RepositoryAction::Pull, from) {
        return Ok(());
    }
    let help = Challenge::repository(name, RepositoryAction::Push).and_pull(from).insufficient();
    let help = help.because(format!("the token does not allow pulling {from}, the source of the mount"));
    Err(Error::unauthorized(help, "this token does not allow reading the source of the mount: get one that does"))
}

/// A single POST with the whole blob.
async fn whole(
    call: &RequestContext,
    permit: &Permit<PushRight>,
    digest: Digest,
    body: &mut Receiving,
) -> Result<Response, Error> {
    let name = permit.repository();
    let begun = call.registry().begin_upload_once(permit, digest.algorithm(), &call.id).await;
    let mut writer = begun.map_err(|error| Error::upload(error, name))?;
    call.registry().expect_blob(&mut writer, digest, call.content_length()).await?;
    let writer = append(call, writer, body, None).await?;
    finish(call, permit.repository(), writer, digest).await
}

/// Answers a request in a session, here or at the authority that has begun it.
pub(super) async fn in_session(
    call: &RequestContext,
    name: &RepositoryName,
    id: &UploadId,
    body: &mut Receiving,
) -> Result<Response, Error> {
    call.permit::<PushRight>(name)?;
    if call.site().is_one_of_several_authorities() && !call.registry().has_upload(id).await {
        // The bytes would pass through this site.
        call.projects().check_region(name)?;
        if let Some(answer) = Box::pin(upload_relay::relay(call, id, body)).await {
            return answer;
        }
    }
    match *call.method() {
        Method::PATCH => patch(call, name, id, body).await,
        Method::PUT => put(call, name, id, body).await,
        Method::DELETE => delete(call, name, id).await,
        _ => get(call, name, id).await,
    }
}

/// Returns the progress of a session.
async fn get(call: &RequestContext, name: &RepositoryName, id: &UploadId) -> Result<Response, Error> {
    let permit = call.permit::<PushRight>(name)?;
    let session = call.registry().upload(&permit, id).await.map_err(|error| Error::upload(error, name))?;
    Ok(progress(StatusCode::NO_CONTENT, &session))
}

/// Appends the next chunk, or a streamed body.
async fn patch(
    call: &RequestContext,
    name: &RepositoryName,
    id: &UploadId,
    body: &mut Receiving,
) -> Result<Response, Error> {
    let permit = call.permit::<PushRight>(name)?;
    let chunk = chunk(call)?;
    let opened = call.registry().open_upload(&permit, id).await;
    let mut writer = opened.map_err(|error| Error::upload(error, name))?;
    if chunk.is_some() {
        // A chunk carries its offset, so the client resends it from there.
        writer = writer.without_checkpoints();
    }
    in_order(&writer, chunk, name)?;
    let writer = append(call, writer, body, chunk).await?;
    let session = writer.checkpoint().await?;
    Ok(progress(StatusCode::ACCEPTED, &session))
}

/// Appends the last chunk, if any, and completes the session.
async fn put(
    call: &RequestContext,
    name: &RepositoryName,
    id: &UploadId,
    body: &mut Receiving,
) -> Result<Response, Error> {
    let permit = call.permit::<PushRight>(name)?;
    let digest = named_digest(&call.query()?)?;
    let chunk = chunk(call)?;
    let opened = call.registry().open_upload(&permit, id).await;
    // The client resends the whole request if it is interrupted.
    let mut writer = opened.map_err(|error| Error::upload(error, name))?.without_checkpoints();
    in_order(&writer, chunk, name)?;
    call.registry().expect_blob(&mut writer, digest, call.content_length()).await?;
    let writer = append(call, writer, body, chunk).await?;
    finish(call, name, writer, digest).await
}

/// Cancels a session.
async fn delete(call: &RequestContext, name: &RepositoryName, id: &UploadId) -> Result<Response, Error> {
    // Cancelling needs the right to push, not the right to delete content.
    let permit = call.permit::<PushRight>(name)?;
    call.registry().cancel_upload(&permit, id).await.map_err(|error| Error::upload(error, name))?;
    Ok(bare(StatusCode::NO_CONTENT))
}

fn named_digest(query: &Query<'_>) -> Result<Digest, Error> {
    let missing = || Error::bad("DIGEST_INVALID", "the blob's digest is missing: add ?digest=sha256:…");
    Ok(query.one("digest")?.ok_or_else(missing)?.parse()?)
}

/// Returns the chunk's range from `Content-Range`, if present. It must agree with `Content-Length`.
fn chunk(call: &RequestContext) -> Result<Option<ByteRange>, Error> {
    let Some(header) = call.headers().get(CONTENT_RANGE) else { return Ok(None) };
    let Some(range) = header.to_str().ok().and_then(parse_chunk) else {
        return Err(Error::bad("BLOB_UPLOAD_INVALID", "Content-Range of a chunk must be FIRST-LAST, both inclusive"));
    };
    match call.content_length() {
        Some(length) if length != range.len() => {
            let message = format!("Content-Range says {} bytes and Content-Length {length}", range.len());
            Err(Error::bad("SIZE_INVALID", message))
        }
        Some(_) | None => Ok(Some(range)),
    }
}

fn in_order(writer: &Writer, chunk: Option<ByteRange>, name: &RepositoryName) -> Result<(), Error> {
    let info = writer.info();
    match chunk {
        Some(chunk) if chunk.start != info.offset => {
            let error = UploadError::OutOfOrder { offset: info.offset, id: info.id.clone() };
            Err(Error::upload(error, name))
        }
        Some(_) | None => Ok(()),
    }
}

/// Appends the body. If the body fails or differs from its declared length, the writer is dropped and the session stays
/// at its last checkpoint.
async fn append(
    call: &RequestContext,
    mut writer: Writer,
    body: &mut Receiving,
    chunk: Option<ByteRange>,
) -> Result<Writer, Error> {
    let claimed = chunk.map(ByteRange::len);
    let quota = call.registry().upload_quota(&writer.info().repository);
    body.mark_authorised();
    while let Some(bytes) = body.next().await? {
        if let Some(claimed) = claimed.filter(|claimed| body.taken() > *claimed) {
            return Err(wrong_length(claimed, body.taken(), &writer));
        }
        if let Err(refusal) = call.registry().charge_upload(writer.info(), bytes.len() as u64, quota).await {
            drop(writer);
            // A client that is still sending would report a broken connection, and not the refusal.
            let end = body.taken() + MAX_DISCARDED;
            while body.taken() < end && matches!(body.next().await, Ok(Some(_))) {}
            return Err(refusal.into());
        }
        writer.append(bytes).await?;
    }
    match claimed {
        Some(claimed) if body.taken() != claimed => Err(wrong_length(claimed, body.taken(), &writer)),
        Some(_) | None => Ok(writer),
    }
}

fn wrong_length(claimed: u64, actual: u64, writer: &Writer) -> Error {
    Error::upload(UploadError::WrongLength { claimed, actual }, &writer.info().repository)
}

async fn finish(
    call: &RequestContext,
    name: &RepositoryName,
    writer: Writer,
    digest: Digest,
) -> Result<Response, Error> {
    let permit = call.permit_after_body(name)?;
    let finished = call.registry().finish_upload(&permit, writer, digest, &call.id).await;
    let received = finished.map_err(|error| Error::upload(error, permit.repository()))?;
    call.app.metrics().uploads_finished.inc();
    if call.principal.has_token_of_other_site() || call.through().is_some() {
        Box::pin(call.registry().announce_shared_name(&permit)).await;
    }
    Ok(created(permit.repository(), &received))
}

fn created(name: &RepositoryName, received: &ReceivedBlob) -> Response {
    let mut response = bare(StatusCode::CREATED);
    set(&mut response, LOCATION, location::blob(name, &received.digest));
    set_digest(&mut response, &received.digest);
    response
}

fn progress(status: StatusCode, session: &SessionInfo) -> Response {
    let mut response = bare(status);
    set(&mut response, LOCATION, location::upload(&session.repository, &session.id));
    set(&mut response, RANGE, location::progress(session.offset));
    set(&mut response, DOCKER_UPLOAD_UUID, session.id.to_string());
    response
}
