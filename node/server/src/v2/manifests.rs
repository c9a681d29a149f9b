//! `…/manifests/<reference>`: resolve, publish, delete.

use auth::RepositoryAction;
use auth::policy::{DeleteRight, Permit, PullRight, PushRight};
use bytes::Bytes;
use cache::CachedManifest;
use client::SourceTime;
use http::header::{CACHE_CONTROL, CONTENT_LENGTH, CONTENT_TYPE, LOCATION, USER_AGENT, WARNING};
use http::{HeaderName, HeaderValue, StatusCode};
use protocol::manifest::MAX_BYTES;
use protocol::{Digest, MediaType, Reference, RepositoryName, Tag};
use registry::{CopiesError, ManifestError, PushedManifest};
use transfer::FetchError;

use super::push_check::{self, Intent};
use super::{bare, location, matches_if_none_match, not_modified, prepared, push_guards, set, set_digest};
use crate::body::{Body, Receiving};
use crate::context::RequestContext;
use crate::error::Error;
use crate::{Response, budget, list_queries};

const OCI_SUBJECT: HeaderName = HeaderName::from_static("oci-subject");
const OCI_TAG: HeaderName = HeaderName::from_static("oci-tag");

/// A tag may move at any time. A digest can't, but access to it may change.
const CACHE: &str = "no-cache";

/// A manifest of this size takes milliseconds to parse and store, so that is done off the threads that serve pulls.
const LARGE: usize = 256 << 10;

/// Ignores `Accept`: a manifest has only one representation, and rejecting the request would not help the client.
pub(super) async fn get(
    call: &RequestContext,
    name: &RepositoryName,
    reference: &Reference,
) -> Result<Response, Error> {
    let permit = call.permit::<PullRight>(name)?.for_manifest(is_signer(call), is_engine(call), call.is_head());
    let intent = push_check::intent(call, &permit, reference);
    if intent != Intent::Pull
        && let Some(response) = Box::pin(head_before_push(call, &permit, reference, intent)).await?
    {
        return Ok(response);
    }
    let reserve = |bytes: u64| match bytes {
        0..=budget::SMALL => Some(None),
        // One copy is held for the response, and one waits to be parsed.
        _ => call.app.unread.take(list_queries::tenant(call), 2 * bytes).map(Some),
    };
    let served =
        call.registry().pull_manifest(&permit, (reference, call.is_head()), &call.id, reserve).await.transpose();
    let served = served.ok_or_else(|| Error::too_many(1, "too many large manifests wait for the gates: try again"))?;
    if let Err(ManifestError::Refused(why)) = &served {
        push_check::refuse(call, &permit, reference, why)?;
    }
    if let (Err(ManifestError::Unknown), Reference::Tag(tag)) = (&served, reference)
        && call.registry().is_tag_held(&permit, tag)
    {
        return Err(tag_is_pending());
    }
    let served = served.map_err(|error| refusal(call, error))?;
    let warnings = [&served.warning, &served.objection].map(|text| text.as_deref().and_then(warning));
    if served.objection.is_some() {
        call.app.metrics().pulls_warned.inc();
    }
    let decision = call.generation.and_then(|_| call.registry().decision_on_manifest(&permit, reference, &served));
    let manifest = match served.found {
        CachedManifest::Here(manifest) => manifest,
        CachedManifest::Described { digest, media_type, size } => return Ok(described(&digest, &media_type, size)),
    };
    if push_check::checks_copies(call, &permit) {
        Box::pin(push_check::check_copies(call, &permit, reference, manifest.digest)).await?;
    }
    if matches_if_none_match(call, &manifest.digest) {
        let mut response = not_modified(&manifest.digest, CACHE);
        response.headers_mut().extend(warnings.into_iter().flatten().map(|warning| (WARNING, warning)));
        return Ok(response);
    }
    count(call, &permit, (reference, &manifest.digest), served.objection.as_deref());
    let length = manifest.bytes.len() as u64;
    let mut response = Response::new(if call.is_head() { Body::empty() } else { Body::full(manifest.bytes.clone()) });
    response.headers_mut().reserve(8);
    set_digest(&mut response, &manifest.digest);
    let headers = response.headers_mut();
    headers.insert(CONTENT_LENGTH, HeaderValue::from(length));
    if let Ok(kind) = HeaderValue::from_str(manifest.media_type.as_str()) {
        headers.insert(CONTENT_TYPE, kind);
    }
    headers.insert(CACHE_CONTROL, const { HeaderValue::from_static(CACHE) });
    for warning in warnings.into_iter().flatten() {
        headers.append(WARNING, warning);
    }
    if let Some(decision) = decision {
        prepared::keep(call, decision, &response, manifest.bytes);
    }
    Ok(response)
}

pub(super) fn tag_is_pending() -> Error {
    let message =
        "this tag was pushed, and waits until its image passes the project's gates: see `portolan tag pending`";
    Error::absent("MANIFEST_UNKNOWN", message)
}

/// Counts a manifest that a pull got, and audits it unless only its name was requested.
pub(super) fn count(
    call: &RequestContext,
    permit: &Permit<PullRight>,
    (reference, digest): (&Reference, &Digest),
    objection: Option<&str>,
) {
    if !call.is_head() {
        call.registry().count_pull(permit, reference, digest);
        call.audit().log_pull(permit, (reference, digest), objection, &call.id);
    } else if is_runtime(call) {
        call.registry().note_check(permit, reference, digest);
    }
    call.app.metrics().manifests_served.inc();
}

/// Whether a client checks a name in order to use the image. Tools that only watch tags would keep every image for ever.
/// Podman and CRI-O fetch the manifest each time.
fn is_runtime(call: &RequestContext) -> bool {
    super::blobs::is_docker(call) || push_check::is_resolving(call.headers(), false)
}

/// Answers a `HEAD` that may precede a push; `None` if the answer to a pull is right for both.
async fn head_before_push(
    call: &RequestContext,
    permit: &Permit<PullRight>,
    reference: &Reference,
    intent: Intent,
) -> Result<Option<Response>, Error> {
    if intent == Intent::Undeclared {
        let is_same = call.registry().is_manifest_same_for_all(permit, reference).await?;
        return if is_same {
            Ok(None)
        } else {
            Err(push_check::challenge(permit.repository(), RepositoryAction::Pull))
        };
    }
    push_guards::check_imported_tags(call, permit.repository(), reference, &[])?;
    let manifest = push_check::skippable(call, permit, reference).await?;
    if matches_if_none_match(call, &manifest.digest) {
        return Ok(Some(not_modified(&manifest.digest, CACHE)));
    }
    call.app.metrics().manifests_served.inc();
    Ok(Some(described(&manifest.digest, &manifest.media_type, manifest.bytes.len() as u64)))
}

/// Returns true for the clients that Harbor's switches let read a refused manifest, if their account may push.
fn is_signer(call: &RequestContext) -> bool {
    call.header(USER_AGENT).is_some_and(|agent| agent.contains("cosign") || agent.contains("notation"))
}

/// Whether the client is containerd, Docker, CRI-O or podman. Their names guard against a mistake and not against an
/// attack, since an account that may push can read the manifest with any other tool.
fn is_engine(call: &RequestContext) -> bool {
    const ENGINES: [&str; 5] = ["containerd/", "docker/", "cri-o/", "containers/", "libpod/"];
    call.header(USER_AGENT).is_some_and(|agent| ENGINES.iter().any(|name| agent.starts_with(name)))
}

/// Docker hides the text of a 503, and prints that of an error with the code `UNSUPPORTED`.
fn refusal(call: &RequestContext, error: ManifestError) -> Error {
    if super::blobs::is_docker(call) && matches!(error, ManifestError::Fetch(FetchError::Unreachable(_))) {
        let message = "this image is only at sites that can't be reached now: see `portolan why pull IMAGE`";
        return Error::new(StatusCode::FAILED_DEPENDENCY, "UNSUPPORTED", message).cause(error);
    }
    error.into()
}

/// Builds a headers-only response from the description of a manifest.
fn described(digest: &Digest, media_type: &MediaType, size: u64) -> Response {
    let mut response = bare(StatusCode::OK);
    set_digest(&mut response, digest);
    set(&mut response, CONTENT_TYPE, media_type.as_str().to_owned());
    let headers = response.headers_mut();
    headers.insert(CONTENT_LENGTH, HeaderValue::from(size));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static(CACHE));
    response
}

/// Builds a `Warning` value as the distribution specification defines it. Drops characters that are invalid in a
/// header.
fn warning(text: &str) -> Option<HeaderValue> {
    let plain = text.chars().filter(|c| (' '..='~').contains(c) && !matches!(c, '"' | '\\'));
    HeaderValue::try_from(format!("299 - \"{}\"", plain.collect::<String>())).ok()
}

pub(super) async fn put(
    call: &RequestContext,
    name: &RepositoryName,
    reference: &Reference,
    body: &mut Receiving,
) -> Result<Response, Error> {
    call.permit::<PushRight>(name)?;
    call.projects().check_region(name)?;
    push_guards::check_short_name(call, name, push_guards::tag_of(reference))?;
    call.check_membership().await?;
    let tags = call.query()?.all("tag").map(str::parse).collect::<Result<Vec<Tag>, _>>()?;
    let (media_type, source_time) = (content_type(call)?, source_time(call)?);
    let length = call.content_length().map_or(MAX_BYTES, |length| usize::try_from(length).unwrap_or(usize::MAX));
    if length > MAX_BYTES {
        return Err(Error::too_large(MAX_BYTES as u64, "a manifest"));
    }
    let tenant = list_queries::tenant(call);
    body.mark_authorised();
    let body = body.collect(length, "a manifest", (&call.app.collected, tenant)).await?;
    let push = registry::ManifestPush {
        reference: reference.clone(),
        tags,
        media_type,
        body,
        source_time,
        is_partial: is_partial(call),
        refuses_blocked: true,
    };
    let pushed = publish_in_turn(call, name, push).await?;
    call.check_not_frozen()?;
    let copied = call.registry().await_copies(name, &pushed, registry::PUSH_WAITS).await;
    copied.map_err(|error| too_few_copies(call, &error))?;
    Ok(created(name, &pushed))
}

/// The response to a change that is stored, but not yet at as many sites as its project demands.
pub fn too_few_copies(call: &RequestContext, error: &CopiesError) -> Error {
    match error {
        // Docker hides the text of a 503, and does not repeat the request.
        CopiesError::TooFew { .. } if super::blobs::is_docker(call) => {
            Error::new(StatusCode::FAILED_DEPENDENCY, "UNAVAILABLE", error.to_string())
        }
        CopiesError::TooFew { .. } => Error::unavailable(5, error.to_string()),
        CopiesError::Unlisted(_) | CopiesError::Internal(_) => Error::internal(error),
    }
}

async fn publish_in_turn(
    call: &RequestContext,
    name: &RepositoryName,
    push: registry::ManifestPush,
) -> Result<PushedManifest, Error> {
    if push.body.len() < LARGE {
        return publish(call, name, push).await;
    }
    let tenant = list_queries::tenant(call);
    let turn = call.app.large_pushes.take(tenant).await.map_err(|full| Error::too_many(2, full.to_string()))?;
    let (own, name) = (call.clone(), name.clone());
    let work = move || async move {
        let _turn = turn;
        publish(&own, &name, push).await
    };
    call.app.parts.scope.drive("push of a large manifest", work).await.map_err(Error::internal)?
}

async fn publish(
    call: &RequestContext,
    name: &RepositoryName,
    push: registry::ManifestPush,
) -> Result<PushedManifest, Error> {
    let permit = call.registry().replicated(call.permit_after_body(name)?, origin(call))?;
    push_guards::check_owner(call, &permit)?;
    push_guards::check_imported_tags(call, name, &push.reference, &push.tags)?;
    let permit = push_guards::mark_import(call, permit);
    Ok(call.registry().push_manifest(&permit, push, &call.id).await?)
}

fn created(name: &RepositoryName, pushed: &PushedManifest) -> Response {
    let mut response = bare(StatusCode::CREATED);
    set(&mut response, LOCATION, location::manifest(name, &pushed.digest));
    set_digest(&mut response, &pushed.digest);
    if let Some(subject) = &pushed.subject {
        set(&mut response, OCI_SUBJECT, subject.to_string());
    }
    if pushed.is_held {
        let text = format!(
            "the tag moves when {name}@{} has passed the project's gates: see portolan tag pending",
            pushed.digest
        );
        response.headers_mut().extend(warning(&text).map(|warning| (WARNING, warning)));
    }
    for tag in &pushed.tags {
        if let Ok(tag) = HeaderValue::from_str(tag.as_str()) {
            response.headers_mut().append(OCI_TAG, tag);
        }
    }
    response
}

/// Returns the origin of the change, if another registry's replication rule sent it.
fn origin(call: &RequestContext) -> Option<&str> {
    call.headers().get(client::REPLICATED_FROM)?.to_str().ok()
}

/// Whether the client says that an index comes without some of its children.
fn is_partial(call: &RequestContext) -> bool {
    call.headers().get("portolan-partial-index").is_some_and(|value| value == "true")
}

/// The age of the image, if a replication rule or an import sends it.
fn source_time(call: &RequestContext) -> Result<Option<SourceTime>, Error> {
    let wrong = || {
        Error::bad("MANIFEST_INVALID", "Portolan-Source-Time must be pushed=N or copied=N, in milliseconds since 1970")
    };
    call.headers().get(SourceTime::HEADER).map(|value| SourceTime::parse(value).ok_or_else(wrong)).transpose()
}

fn content_type(call: &RequestContext) -> Result<Option<MediaType>, Error> {
    let Some(header) = call.headers().get(CONTENT_TYPE) else { return Ok(None) };
    let parsed = header.to_str().ok().map(MediaType::from_header);
    match parsed {
        Some(Ok(media_type)) => Ok(Some(media_type)),
        Some(Err(_)) | None => Err(Error::bad("MANIFEST_INVALID", "Content-Type is not a valid media type")),
    }
}

pub(super) async fn delete(
    call: &RequestContext,
    name: &RepositoryName,
    reference: &Reference,
) -> Result<Response, Error> {
    let permit = call.registry().replicated(call.permit::<DeleteRight>(name)?, origin(call))?;
    let mut response = bare(StatusCode::ACCEPTED);
    match reference {
        Reference::Tag(tag) => call.registry().delete_tag(&permit, tag, &call.id).await?,
        Reference::Digest(digest) => {
            let deleted = call.registry().delete_manifest(&permit, digest, &call.id).await?;
            if let Some(warning) = deleted.kept_by.and_then(still_served) {
                response.headers_mut().insert(WARNING, warning);
            }
        }
    }
    Ok(response)
}

/// Builds the `Warning` that a deleted child of an index is served until the index is deleted, in the format of the
/// distribution specification.
fn still_served(index: Digest) -> Option<HeaderValue> {
    let text = format!("299 - \"deleted, but still served until the index {index} is deleted too\"");
    HeaderValue::from_maybe_shared(Bytes::from(text)).ok()
}
