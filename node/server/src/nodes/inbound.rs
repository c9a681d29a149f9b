//! Requests from the site's other nodes: those of their clients, and their own.

use std::sync::Arc;

use http::header::{ETAG, IF_NONE_MATCH};
use http::{HeaderValue, Request, StatusCode};

use super::{CACHE_INDEX, ClientOrigin, ORIGIN, REPORT, STANDING, Standing};
use crate::body::{Body, Receiving, Source};
use crate::error::Error;
use crate::v2::bare;
use crate::{AppState, Origin, Response, respond};

/// The size limit of a follower's report.
const MAX_REPORT: usize = 32 << 20;

/// The mark of a request that a follower has forwarded.
#[derive(Clone, Copy, Debug)]
pub(super) struct Forwarded;

/// Answers a request on a connection whose peer has proved the site's key.
pub(crate) fn answer(
    app: Arc<AppState>,
    link: Arc<Origin>,
    request: Request<Source>,
) -> crate::ApiFuture<'static, Response> {
    Box::pin(dispatch(app, link, request))
}

async fn dispatch(app: Arc<AppState>, link: Arc<Origin>, mut request: Request<Source>) -> Response {
    let Some(origin) = request.headers_mut().remove(ORIGIN) else {
        let _exchange = link.traffic.begin(app.metrics(), &Arc::default());
        return answer_node(&app, request).await.unwrap_or_else(|error| bare(error.status()));
    };
    let Ok(ClientOrigin { surface, tls, local, peer }) = serde_json::from_slice(origin.as_bytes()) else {
        return bare(StatusCode::BAD_GATEWAY);
    };
    request.extensions_mut().insert(Forwarded);
    respond(app, Arc::new(Origin { surface, tls, local, peer, ..Origin::clone(&link) }), request).await
}

async fn answer_node(app: &AppState, request: Request<Source>) -> Result<Response, Error> {
    let (head, body) = request.into_parts();
    let body = Receiving::new(body, app.parts.settings.idle).collect_short(MAX_REPORT, "a report").await?;
    let router = app.router.get().ok_or_else(Error::no_route)?;
    if !router.leads() {
        return answer_with(router.leader.standing());
    }
    let registry = &app.parts.registry;
    match head.uri.path() {
        REPORT => {
            // An error would take the link down, and the same report would come again.
            match serde_json::from_slice(&body) {
                Ok(report) => registry.add_report(report),
                Err(error) => {
                    tracing::error!(%error, "a follower's pulls and audit entries can't be read, and are lost")
                }
            }
            answer_with(Standing::Leading)
        }
        CACHE_INDEX => {
            let index = registry.cache_index();
            let version = HeaderValue::from(index.version());
            if head.headers.get(IF_NONE_MATCH) == Some(&version) {
                return Ok(bare(StatusCode::NOT_MODIFIED));
            }
            let mut response = Response::new(Body::full(index.export().await.map_err(Error::internal)?));
            response.headers_mut().insert(ETAG, version);
            Ok(response)
        }
        _ => Err(Error::no_route()),
    }
}

fn answer_with(standing: Standing) -> Result<Response, Error> {
    let (mut response, text) =
        (bare(StatusCode::NO_CONTENT), serde_json::to_string(&standing).map_err(Error::internal)?);
    response.headers_mut().insert(STANDING, text.parse().map_err(Error::internal)?);
    Ok(response)
}
