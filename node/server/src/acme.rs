//! The listener `http.acme.http_listen`. It answers HTTP-01 challenges and nothing else, because it has no TLS.

use http::header::CONTENT_TYPE;
use http::{HeaderValue, Method};

use crate::Response;
use crate::body::Body;
use crate::context::RequestContext;
use crate::error::Error;

pub(super) fn answer(call: &RequestContext) -> Result<Response, Error> {
    let text = call.app.challenges().and_then(|open| open.http(call.path())).ok_or_else(Error::no_route)?;
    if !matches!(*call.method(), Method::GET | Method::HEAD) {
        return Err(Error::method("GET, HEAD"));
    }
    let mut response = Response::new(Body::full(text));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    Ok(response)
}
