//! Requests that another site forwards. They are handled like any other, but reach only the administration API and
//! deletes of manifests.

use std::sync::Arc;

use auth::ClientCredentials;
use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_SECURITY_POLICY};
use http::{HeaderName, HeaderValue, Request, StatusCode};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use server::body::Source;
use server::through::Through;
use server::{AppState, Origin, respond};
use site::forward::{
    Administration, Caller, ForwardFuture, ForwardedIdentity, ForwardedRequest, ForwardedResponse, MAX_ANSWER,
};

use crate::error::Error;
use crate::route::PREFIX;

/// The request's id, the same at both sites.
const X_REQUEST_ID: &str = "x-request-id";

/// Names the site a request is for.
pub(super) const PORTOLAN_SITE: &str = "portolan-site";

/// The other request headers that are forwarded.
pub(super) const TOLD: [&str; 9] = [
    "last-event-id",
    "content-type",
    "accept",
    "prefer",
    "x-scan-data-type",
    "x-is-resource-name",
    "x-resource-name-in-location",
    "x-accept-vulnerabilities",
    "portolan-replicated-from",
];

/// The response headers that are passed back to the client.
const REPEATED: [&str; 8] =
    ["content-type", "content-disposition", "warning", "location", "link", "x-total-count", "retry-after", "allow"];

/// The administration interface of this node, for other sites.
#[derive(Debug)]
pub struct ForwardedApi(pub Arc<AppState>);

impl Administration for ForwardedApi {
    fn answer(&self, caller: Caller, asked: ForwardedRequest) -> ForwardFuture<'_> {
        Box::pin(async move {
            let id = asked.request.clone();
            tracing::info!(request = id, site = caller.site, method = asked.method, "a site forwarded a request");
            match self.request(caller, asked) {
                Ok((origin, request)) => answered(respond(Arc::clone(&self.0), origin, request).await, &id).await,
                Err(error) => refusal(&error, &id),
            }
        })
    }
}

impl ForwardedApi {
    fn request(&self, caller: Caller, asked: ForwardedRequest) -> Result<(Arc<Origin>, Request<Source>), Error> {
        let ForwardedRequest { request, asker, method, target, headers, body } = asked;
        let malformed = |error: http::Error| Error::bad("BAD_REQUEST", error.to_string());
        let is_api = target.strip_prefix(PREFIX).is_some_and(|rest| rest.starts_with('/'));
        if !is_api && !crate::deletes::is_of_client(&method, &target) {
            return Err(Error::no_route());
        }
        let mut made = Request::builder().method(&*method).uri(target).header(X_REQUEST_ID, request);
        for (name, value) in headers.iter().filter(|(name, _)| name == PORTOLAN_SITE || TOLD.contains(&name.as_str())) {
            made = made.header(name, value);
        }
        let credentials = match asker {
            ForwardedIdentity::Shown(shown) => {
                let mut shown = HeaderValue::try_from(shown).map_err(|error| malformed(error.into()))?;
                shown.set_sensitive(true);
                made = made.header(AUTHORIZATION, shown);
                None
            }
            ForwardedIdentity::Said(said) if caller.administers => Some(ClientCredentials::Vouched(said)),
            ForwardedIdentity::Said(_) => {
                let why = "the forwarding site is not an authority and can't vouch for a user: give a password";
                return Err(Error::new(StatusCode::FORBIDDEN, "FORBIDDEN", why));
            }
        };
        let request = made.body(Source::Memory(Bytes::from(body))).map_err(malformed)?;
        let origin = Origin::through_site(Through { caller, credentials }, self.0.clock());
        Ok((Arc::new(origin), request))
    }
}

async fn answered(response: server::Response, request: &str) -> ForwardedResponse {
    let (head, body) = response.into_parts();
    let text = |name: &str| Some((name.to_owned(), head.headers.get(name)?.to_str().ok()?.to_owned()));
    let headers = REPEATED.iter().filter_map(|name| text(name)).collect();
    match Limited::new(body, MAX_ANSWER).collect().await {
        Ok(body) => ForwardedResponse { status: head.status.as_u16(), headers, body: body.to_bytes() },
        Err(error) if error.is::<LengthLimitError>() => {
            let why =
                format!("an answer above {} MiB can't be forwarded: connect to that site directly", MAX_ANSWER >> 20);
            refusal(&Error::new(StatusCode::BAD_GATEWAY, "BAD_GATEWAY", why), request)
        }
        Err(error) => refusal(&Error::internal(error), request),
    }
}

fn refusal(error: &Error, request: &str) -> ForwardedResponse {
    let kind = (http::header::CONTENT_TYPE.to_string(), "application/json".to_owned());
    ForwardedResponse { status: error.status().as_u16(), headers: vec![kind], body: error.body(request).into() }
}

/// Whether a header points outside this node's API. Clients follow these with their credentials.
fn leads_away(name: &str, value: &str) -> bool {
    let is_own = |url: &str| url.strip_prefix(PREFIX).is_some_and(|rest| rest.starts_with('/'));
    match name {
        "location" => !is_own(value),
        "link" => !value.starts_with('<') || !value.split('<').skip(1).all(is_own),
        _ => false,
    }
}

/// Converts another site's response into this site's.
pub(super) fn repeated(answered: ForwardedResponse) -> server::Response {
    let mut response = server::Response::new(server::body::Body::full(answered.body));
    // The API never redirects. A client would follow with its credentials and body to a place that the other site chose.
    let status = StatusCode::from_u16(answered.status).ok();
    let status = status.filter(|status| !status.is_redirection() && !status.is_informational());
    *response.status_mut() = status.unwrap_or(StatusCode::BAD_GATEWAY);
    for (name, value) in answered.headers.into_iter().filter(|(name, value)| !leads_away(name, value)) {
        // Another site must not control this one's connections and cookies.
        let known = REPEATED.contains(&name.as_str()).then(|| HeaderName::try_from(name).ok()).flatten();
        if let (Some(name), Ok(value)) = (known, HeaderValue::try_from(value)) {
            response.headers_mut().insert(name, value);
        }
    }
    // Whatever type the other site names, a browser must not run its answer as a page of this one.
    response.headers_mut().insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox; default-src 'none'"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_site_cannot_link_to_another_host() {
        for (name, value, is_kept) in [
            ("location", "/api/v2.0/projects/7", true),
            ("location", "//other.example/api/v2.0/projects/7", false),
            ("link", "</api/v2.0/users?page=1>; rel=prev , </api/v2.0/users?page=3>; rel=next", true),
            ("link", "</api/v2.0/users?page=1>; rel=prev , <https://other.example/>; rel=next", false),
        ] {
            let headers = vec![(name.into(), value.into())];
            let answer = repeated(ForwardedResponse { status: 200, headers, body: Bytes::new() });
            assert_eq!(answer.headers().contains_key(name), is_kept, "{value}");
            assert!(answer.headers()[CONTENT_SECURITY_POLICY].as_bytes().starts_with(b"sandbox"));
        }
    }

    #[test]
    fn another_site_cannot_redirect_a_client() {
        for (status, shown) in [(201, 201), (404, 404), (101, 502), (302, 502), (307, 502), (0, 502)] {
            let headers = vec![("location".into(), "/v2/a/b/manifests/1".into())];
            assert_eq!(repeated(ForwardedResponse { status, headers, body: Bytes::new() }).status(), shown);
        }
    }
}
