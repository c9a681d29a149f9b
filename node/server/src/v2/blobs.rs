//! `…/blobs/<digest>`: download, check, delete.

use std::io;
use std::sync::Arc;

use auth::RepositoryAction;
use auth::policy::{DeleteRight, PullRight, PushRight};
use http::StatusCode;
use http::header::{CACHE_CONTROL, IF_RANGE, LOCATION, RANGE, USER_AGENT};
use protocol::tree::GROUP;
use protocol::{Digest, Reference, RepositoryName};
use registry::{BlobError, ReadableBlob};
use storage::blobs::OpenBlob;
use storage::error::InternalError;
use storage::meta::MetaError;
use storage::store::StoreError;

use super::push_check::{self, Intent};
use super::{bare, location, matches_if_none_match, not_modified, prepared, ranges, set, set_digest};
use crate::Response;
use crate::body::{Body, Chunk, read_whole};
use crate::buffer_pool::{Block, SMALL};
use crate::challenge::Challenge;
use crate::context::RequestContext;
use crate::error::Error;
use crate::sendfile::CachedPart;

pub(super) async fn get(call: &RequestContext, name: &RepositoryName, digest: &Digest) -> Result<Response, Error> {
    let permit = call.permit::<PullRight>(name)?;
    // A refusal is answered and logged below.
    if call.registry().redirects()
        && !matches_if_none_match(call, digest)
        && let Ok(Some(url)) = call.registry().blob_url(&permit, digest).await
    {
        return Ok(redirect(call, digest, url));
    }
    let mut found = call.registry().read_blob(&permit, digest).await;
    if matches!(&found, Ok(ReadableBlob::Local(open) | ReadableBlob::Cached(open)) if open.size > GROUP as u64)
        && call.header(RANGE).is_none()
        && call.client.address.is_some_and(|client| call.registry().is_repeated_download(client, digest))
        && call.registry().is_found_damaged(*digest).await
    {
        found = Box::pin(call.registry().read_blob(&permit, digest)).await;
    }
    if matches!(found, Err(BlobError::Unknown)) {
        if call.principal.has_token_of_other_site() {
            call.registry().note_shared_name();
        }
        if call.registry().await_blob_of_other_authority(&permit, *digest).await {
            found = Box::pin(call.registry().read_blob(&permit, digest)).await;
        }
    }
    if let Err(BlobError::Refused(why)) = &found {
        push_check::refuse(call, &permit, &Reference::Digest(*digest), why)?;
    }
    let found = found.map_err(|error| refusal(call, error))?;
    if matches_if_none_match(call, digest) {
        return Ok(not_modified(digest, ranges::CACHE));
    }
    let size = match &found {
        ReadableBlob::Local(open) | ReadableBlob::Cached(open) => open.size,
        ReadableBlob::Downloading(follower) => follower.size(),
    };
    let plan = ranges::plan(digest, size, call.header(RANGE), call.header(IF_RANGE), || boundary(call))?;
    if matches!(found, ReadableBlob::Cached(_)) {
        call.app.metrics().cache_saved.inc_by(plan.pieces.iter().map(Chunk::len).sum());
    }
    let is_repeatable =
        matches!(found, ReadableBlob::Local(_)) && size <= prepared::MAX_CONTENT && !call.registry().redirects();
    let body = match (found, plan.pieces.as_slice()) {
        (ReadableBlob::Local(open) | ReadableBlob::Cached(open), _) => body(call, open, plan.pieces).await?,
        (ReadableBlob::Downloading(follower), []) => {
            body(call, Box::pin(follower.whole()).await.map_err(BlobError::from)?, plan.pieces).await?
        }
        (ReadableBlob::Downloading(follower), _) => {
            Body::following(follower, plan.pieces, &call.app.blocks, &call.app.parts.scope)
        }
    };
    let mut response = Response::new(body);
    *response.status_mut() = plan.status;
    *response.headers_mut() = plan.headers;
    set_digest(&mut response, digest);
    if is_repeatable && let Some(decision) = call.registry().decision_on_blob(&permit, *digest) {
        prepared::keep(call, decision, &response, bytes::Bytes::new());
    }
    if needs_location(call) {
        set(&mut response, LOCATION, location::blob(name, digest));
    }
    call.app.metrics().blobs_served.inc();
    Ok(response)
}

fn redirect(call: &RequestContext, digest: &Digest, url: String) -> Response {
    let mut response = bare(StatusCode::TEMPORARY_REDIRECT);
    set(&mut response, LOCATION, url);
    // The URL is a credential.
    set(&mut response, CACHE_CONTROL, "no-store".to_owned());
    set_digest(&mut response, digest);
    call.app.metrics().blobs_served.inc();
    response
}

/// Ollama reads its ranges from `Location`, and fails without one.
pub(super) fn needs_location(call: &RequestContext) -> bool {
    call.header(USER_AGENT).is_some_and(|agent| agent.starts_with("ollama/"))
}

pub(super) fn is_docker(call: &RequestContext) -> bool {
    call.header(USER_AGENT).is_some_and(|agent| agent.starts_with("docker/"))
}

/// Docker hides the text of a 503 and retries for minutes. It prints an error with the code `UNSUPPORTED`, and stops.
fn refusal(call: &RequestContext, error: BlobError) -> Error {
    if is_docker(call) && matches!(error, BlobError::SiteOffline(_)) {
        let message = "a layer of this image is only at sites that can't be reached now: see `portolan why pull IMAGE`";
        return Error::new(StatusCode::FAILED_DEPENDENCY, "UNSUPPORTED", message).cause(error);
    }
    error.into()
}

/// Builds the response body. A small part is loaded before the headers are sent, so a failure can still become an error
/// response, and it costs one read.
pub(super) async fn body(call: &RequestContext, open: OpenBlob, pieces: Vec<Chunk>) -> Result<Body, Error> {
    match pieces.as_slice() {
        [] => Ok(Body::empty()),
        [Chunk::Part(part)] if part.len() <= SMALL as u64 => {
            let len = usize::try_from(part.len()).map_err(Error::internal)?;
            if let Some(queue) = call.part_queue()
                && let Some(cached) = CachedPart::probe(&open.file, part.start, len)
            {
                return Ok(Body::cached(cached, queue));
            }
            let mut block = call.app.blocks.take(len);
            match open.file.read_cached_at(block.space(), part.start) {
                Ok(read) if read == len => Ok(Body::full(block.into_bytes())),
                // Not fully cached, so wait for the disk.
                Ok(_) => Box::pin(wait_for(call, open, block, part.start)).await,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    Box::pin(wait_for(call, open, block, part.start)).await
                }
                Err(error) => Err(Error::internal(error)),
            }
        }
        _ => Ok(Body::file(open.file, pieces, &call.app.blocks, &call.app.parts.scope).through(call.part_queue())),
    }
}

async fn wait_for(call: &RequestContext, open: OpenBlob, mut block: Block, at: u64) -> Result<Body, Error> {
    let file = Arc::clone(&open.file);
    let read = call.app.parts.scope.run_blocking("read small blob", move || {
        read_whole(&*file, block.space(), at)?;
        io::Result::Ok(block)
    });
    Ok(Body::full(read.await.map_err(Error::internal)?.map_err(Error::internal)?.into_bytes()))
}

/// Returns an unpredictable multipart boundary, so that no blob can be crafted to contain it.
fn boundary(call: &RequestContext) -> String {
    let mut bytes = [0; 16];
    call.app.parts.entropy.fill(&mut bytes);
    format!("{:032x}", u128::from_be_bytes(bytes))
}

/// Handles HEAD. A caller with push rights relies on the response, so the blob is then retained for a while.
pub(super) async fn head(call: &RequestContext, name: &RepositoryName, digest: &Digest) -> Result<Response, Error> {
    let permit = call.permit_or::<PullRight>(name, || {
        // oras-py uploads with the token of its first challenge.
        let may_be_push = !call.has_credentials && !push_check::is_resolving(call.headers(), false);
        Challenge::repository(name, if may_be_push { RepositoryAction::Push } else { RepositoryAction::Pull })
    })?;
    let intent = push_check::intent(call, &permit, &Reference::Digest(*digest));
    if intent == Intent::Undeclared && !Box::pin(call.registry().is_blob_same_for_all(&permit, digest)).await {
        return Err(push_check::challenge(name, RepositoryAction::Push));
    }
    let blob = match call.may::<PushRight>(name) {
        Some(push) => match call.registry().blob_for_push(&push, digest).await {
            Err(error) if is_read_only(&error) => call.registry().blob(&permit, digest).await,
            Err(BlobError::Unknown) if intent == Intent::Push => {
                if call.principal.has_token_of_other_site() {
                    call.registry().note_shared_name();
                }
                call.registry().blob_at_other_authority(&push, *digest).await.ok_or(BlobError::Unknown)
            }
            answered => answered,
        },
        None => call.registry().blob(&permit, digest).await,
    }
    .map_err(|error| {
        let is_refusal = intent == Intent::Push && !matches!(error, BlobError::Internal(_));
        if is_refusal { BlobError::Unknown } else { error }
    })?;
    if matches_if_none_match(call, digest) {
        return Ok(not_modified(digest, ranges::CACHE));
    }
    let mut response = Response::new(Body::empty());
    ranges::describe(response.headers_mut(), blob.size);
    set_digest(&mut response, digest);
    Ok(response)
}

/// A read-only store can't retain a blob for a push, which would fail anyway. Reads continue.
const fn is_read_only(error: &BlobError) -> bool {
    matches!(
        error,
        BlobError::Internal(InternalError::Store(StoreError::Meta(MetaError::ReadOnly(_) | MetaError::Unavailable(_))))
    )
}

pub(super) async fn delete(call: &RequestContext, name: &RepositoryName, digest: &Digest) -> Result<Response, Error> {
    let permit = call.permit::<DeleteRight>(name)?;
    call.registry().delete_blob(&permit, digest, &call.id).await?;
    Ok(bare(StatusCode::ACCEPTED))
}
