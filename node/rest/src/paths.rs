//! Mounts the table of routes on axum's router, and decodes the variable segments of a path.
//!
//! Each resource has one path. Variable segments are percent-decoded once, the repository's twice because Harbor's
//! clients encode its slashes twice. Any other spelling of the same thing (`..`, `//`, an encoded slash or letter, a
//! second slash at the end) is not found, so no two parts of the node can judge one path differently.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, Waker};

use axum::extract::{FromRequestParts, Request};
use axum::routing::{MethodRouter, any};
use axum::{Extension, Router};
use http::{Method, request};
use tower::ServiceExt as _;

use crate::error::Error;
use crate::route::{Matched, PREFIX, Route, variable};
use crate::{error, table};

/// Longest accepted path, in bytes: a repository name encoded twice fits.
const MAX_PATH: usize = 4096;

/// The segment that may hold slashes.
const REPOSITORY: &str = "repository_name";

/// The routes that share one path.
#[derive(Clone, Debug)]
struct RoutesOfPath(Arc<[&'static Route]>);

/// A router that sends every path of the table to `handler`, which can extract [`Matched`].
///
/// Methods are matched by that extractor: axum would answer HEAD with the handler of GET, and Harbor does not.
pub(super) fn mount(handler: &MethodRouter) -> Router {
    let mut by_path: BTreeMap<&str, Vec<&'static Route>> = BTreeMap::new();
    for route in table::all() {
        by_path.entry(route.path.trim_end_matches('/')).or_default().push(route);
    }
    by_path.into_iter().fold(Router::new(), |router, (path, routes)| {
        let handler = handler.clone().layer(Extension(RoutesOfPath(routes.into())));
        router.route(&format!("{PREFIX}{path}"), handler.clone()).route(&format!("{PREFIX}{path}/"), handler)
    })
}

impl<S: Sync> FromRequestParts<S> for Matched {
    type Rejection = Error;

    /// Fails with 404 for a second spelling of a path, and with 405 for a method that the path does not take.
    async fn from_request_parts(head: &mut request::Parts, _: &S) -> Result<Self, Error> {
        let below = head.uri.path().strip_prefix(PREFIX).filter(|path| path.len() <= MAX_PATH && !path.contains("//"));
        let (Some(below), Some(RoutesOfPath(routes))) = (below, head.extensions.get()) else {
            return Err(error::no_route());
        };
        let segments = routes[0].path.split('/').zip(below.split('/'));
        let params = segments
            .filter_map(|(template, text)| Some((variable(template)?, text)))
            .map(|(name, text)| Some((name, if name == REPOSITORY { repository(text) } else { segment(text) }?)))
            .collect::<Option<_>>()
            .ok_or_else(|| error::not_found("resource"))?;
        let Some(route) = routes.iter().find(|route| route.method == head.method) else {
            let allow: Vec<_> = routes.iter().map(|route| route.method).collect();
            return Err(error::method(&allow.join(", ")));
        };
        Ok(Self { route, params })
    }
}

/// The route that the router would choose, without calling its handler. For dry runs, tests and fuzzing.
pub(crate) fn find(method: &Method, path: &str) -> Result<Matched, Error> {
    static PROBE: LazyLock<Router> = LazyLock::new(|| mount(&any(async |matched: Matched| Extension(matched))));
    let request = Request::builder().method(method).uri(path).body(axum::body::Body::empty());
    let request = request.ok().filter(|request| request.uri().path() == path).ok_or_else(error::no_route)?;
    let answer = std::pin::pin!(PROBE.clone().oneshot(request));
    let Poll::Ready(Ok(response)) = answer.poll(&mut Context::from_waker(Waker::noop())) else {
        return Err(Error::internal("matching a path had to wait"));
    };
    crate::router::outcome(response)?.extensions_mut().remove().ok_or_else(error::no_route)
}

fn segment(text: &str) -> Option<String> {
    let decoded = decode(text)?;
    (is_segment(&decoded) && !decoded.contains('/')).then_some(decoded)
}

/// Decodes a repository's name. It has no `%`, so a text that still has one was encoded twice.
fn repository(text: &str) -> Option<String> {
    let once = decode(text)?;
    let name = if once.contains('%') { decode(&once)? } else { once };
    (!name.contains('%') && name.split('/').all(is_segment)).then_some(name)
}

fn is_segment(text: &str) -> bool {
    !matches!(text, "" | "." | "..") && !text.chars().any(|c| c.is_control() || c == '\\')
}

/// Decodes once. A character that needs no encoding must have none.
fn decode(text: &str) -> Option<String> {
    let mut out = Vec::with_capacity(text.len());
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        if byte != b'%' {
            out.push(byte);
            continue;
        }
        let digit = |byte: Option<u8>| char::from(byte?).to_digit(16).and_then(|digit| u8::try_from(digit).ok());
        let (high, low) = (digit(bytes.next())?, digit(bytes.next())?);
        let decoded = high << 4 | low;
        if decoded.is_ascii_alphanumeric() || b"-._~".contains(&decoded) {
            return None;
        }
        out.push(decoded);
    }
    String::from_utf8(out).ok()
}
