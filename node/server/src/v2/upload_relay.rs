//! Requests for an upload session that another authority has begun. They are passed on to it, since a client's
//! connections may reach any authority behind one host name.
//!
//! The first frame names the session, and each authority replies whether it has it. The one that does then gets the
//! request's head and body, and checks the client's credentials itself.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use http::{HeaderName, HeaderValue, Request, StatusCode};
use http_body_util::{BodyExt as _, Limited};
use protocol::identity::NodeKey;
use serde::{Deserialize, Serialize};
use site::rpc::{Call, CallError, Callers, Message, PeerProtocol, Responder, Route};
use storage::uploads::UploadId;
use tokio::sync::mpsc;

use super::route;
use crate::body::{Body, Receiving, Source};
use crate::context::RequestContext;
use crate::error::Error;
use crate::through::Through;
use crate::{AppState, Origin, Response, respond};

/// The timeout is for the reply to the first frame.
pub const UPLOAD: PeerProtocol<Vec<u8>, Vec<u8>> = PeerProtocol {
    head: "upload/1",
    callers: Callers::Authorities,
    request: Message::raw(PIECE).streamed(1 << 62),
    reply: Message::raw(PIECE).streamed(2 * PIECE as u64),
    route: Route::Separate,
    timeout: Duration::from_secs(5),
};

/// The most bytes of a frame.
const PIECE: usize = 128 * 1024;

/// The most bytes of a response's body, which is an error's text.
const MAX_BODY: usize = 16 * 1024;

/// The timeout for sending a piece, and for the response. The last request of an upload syncs all of it.
const STEP: Duration = Duration::from_secs(300);

const HAS_SESSION: &[u8] = &[1];
const LACKS_SESSION: &[u8] = &[0];

const REQUEST_HEADERS: [&str; 5] = ["authorization", "content-length", "content-range", "user-agent", "x-request-id"];

/// A challenge is left out: it would name the other site's token service.
const RESPONSE_HEADERS: [&str; 6] =
    ["content-type", "docker-content-digest", "docker-upload-uuid", "location", "range", "retry-after"];

#[derive(Serialize, Deserialize)]
struct RelayedRequest {
    method: String,
    target: String,
    headers: Vec<(String, String)>,
}

#[derive(Serialize, Deserialize)]
struct RelayedResponse {
    status: u16,
    headers: Vec<(String, String)>,
    body: String,
}

type UploadCall = Call<Vec<u8>, Vec<u8>>;

fn chosen(headers: &http::HeaderMap, names: &[&str]) -> Vec<(String, String)> {
    names.iter().filter_map(|name| Some(((*name).to_owned(), headers.get(*name)?.to_str().ok()?.to_owned()))).collect()
}

/// Has the authority with the session answer the request; `None` if no authority has it. The caller may push.
pub(super) async fn relay(
    call: &RequestContext,
    id: &UploadId,
    body: &mut Receiving,
) -> Option<Result<Response, Error>> {
    if call.through().is_some() {
        return None;
    }
    let ask = async |site: NodeKey| {
        let mut upload = call.site().open_call(&UPLOAD, site).await?;
        upload.send(&id.as_str().as_bytes().to_vec(), false).await?;
        Ok::<_, CallError>((upload.reply().await? == HAS_SESSION).then_some(upload))
    };
    let mut answers = FuturesUnordered::from_iter(call.site().fellow_authorities().await.into_iter().map(ask));
    let mut silence = None;
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(Some(upload)) => {
                drop(answers);
                call.registry().note_shared_name();
                return Some(pass_on(call, upload, body).await);
            }
            Ok(None) | Err(CallError::Dropped) => {}
            Err(error) => silence = Some(error),
        }
    }
    silence.map(|error| Err(lost(&error)))
}

/// BuildKit uploads a layer again after this response, but not after a 404.
fn lost(cause: &dyn std::fmt::Display) -> Error {
    Error::unavailable(1, "the site that has this upload does not answer: start the upload again").cause(cause)
}

async fn pass_on(call: &RequestContext, mut upload: UploadCall, body: &mut Receiving) -> Result<Response, Error> {
    let target = call.head.uri.path_and_query().map(ToString::to_string).unwrap_or_default();
    let head =
        RelayedRequest { method: call.method().to_string(), target, headers: chosen(call.headers(), &REQUEST_HEADERS) };
    body.mark_authorised();
    upload.set_timeout(STEP);
    let mut sent = upload.send(&serde_json::to_vec(&head).map_err(Error::internal)?, false).await;
    // A refusal may come before the body has been read. It ends the stream, and is read below.
    while sent.is_ok()
        && let Some(bytes) = body.next().await?
    {
        for piece in bytes.chunks(PIECE) {
            upload.set_timeout(STEP);
            if sent.is_ok() {
                sent = upload.send(&piece.to_vec(), false).await;
            }
        }
    }
    upload.set_timeout(STEP);
    if sent.is_ok() {
        drop(upload.send(&Vec::new(), true).await);
    }
    let reply = upload.reply().await.map_err(|error| lost(&error))?;
    let relayed: RelayedResponse = serde_json::from_slice(&reply).map_err(|error| lost(&error))?;
    let status = StatusCode::from_u16(relayed.status).ok().filter(|it| !it.is_redirection() && !it.is_informational());
    if status == Some(StatusCode::UNAUTHORIZED) {
        return Err(lost(&"it does not accept the client's credentials"));
    }
    let mut response = Response::new(Body::full(relayed.body));
    *response.status_mut() = status.unwrap_or(StatusCode::BAD_GATEWAY);
    for (name, value) in relayed.headers {
        // The client follows a location with its credentials, so it must lead back to this host.
        let is_known = RESPONSE_HEADERS.contains(&name.as_str()) && (name != "location" || value.starts_with("/v2/"));
        if let (true, Ok(name), Ok(value)) = (is_known, HeaderName::try_from(name), HeaderValue::try_from(value)) {
            response.headers_mut().insert(name, value);
        }
    }
    Ok(response)
}

/// Serves a request that another authority passes on.
///
/// # Errors
/// A failure of the link, or a request for anything but this session.
pub async fn serve(
    app: Arc<AppState>,
    peer: NodeKey,
    session: Vec<u8>,
    mut responder: Responder<Vec<u8>>,
) -> io::Result<()> {
    let id: UploadId = str::from_utf8(&session).map_err(io::Error::other)?.parse().map_err(io::Error::other)?;
    if !app.parts.site.is_fellow_authority(&peer) || !app.parts.registry.has_upload(&id).await {
        return responder.finish(vec![LACKS_SESSION.to_vec()]).await;
    }
    app.parts.registry.note_shared_name();
    responder.send(&HAS_SESSION.to_vec()).await?;
    let head = app.clock().within(STEP, Box::pin(responder.receive(PIECE))).await.ok_or(io::ErrorKind::TimedOut)??;
    let head: RelayedRequest = serde_json::from_slice(&head.ok_or(io::ErrorKind::UnexpectedEof)?)?;
    let mut request = Request::builder().method(head.method.as_str()).uri(head.target);
    for (name, value) in head.headers.iter().filter(|(name, _)| REQUEST_HEADERS.contains(&name.as_str())) {
        request = request.header(name, value);
    }
    let (pieces, received) = mpsc::channel(2);
    let request = request.body(Source::Relayed(received)).map_err(io::Error::other)?;
    let path = request.uri().path();
    if !path.starts_with("/v2/")
        || !matches!(route::Route::parse(path), Ok(route::Route::Upload { id: it, .. }) if it == id)
    {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    let through = Through { caller: app.parts.site.caller(peer), credentials: None };
    let origin = Origin::through_site(through, app.clock());
    let pump = async {
        while let Some(piece) = responder.receive(PIECE).await.transpose() {
            let is_broken = piece.is_err();
            if pieces.send(piece).await.is_err() || is_broken {
                break;
            }
        }
        drop(pieces);
        std::future::pending().await
    };
    let response = tokio::select! {
        response = Box::pin(respond(Arc::clone(&app), Arc::new(origin), request)) => response,
        never = pump => never,
    };
    let (head, body) = response.into_parts();
    let body = Limited::new(body, MAX_BODY).collect().await.map_err(io::Error::other)?.to_bytes();
    let relayed = RelayedResponse {
        status: head.status.as_u16(),
        headers: chosen(&head.headers, &RESPONSE_HEADERS),
        body: String::from_utf8_lossy(&body).into_owned(),
    };
    responder.finish(vec![serde_json::to_vec(&relayed)?]).await
}
