//! `GET /v2/`: confirms that this is a registry and that the credentials are valid.
//!
//! A request without credentials gets a challenge, because clients discover the token service, and `docker login`
//! checks a password, through this response. Anonymous pulls continue with an anonymous token.

use http::{HeaderValue, StatusCode};

use super::{DOCKER_API, json};
use crate::challenge::Challenge;
use crate::context::RequestContext;
use crate::error::Error;
use crate::{Response, Surface};

pub(super) fn get(call: &RequestContext) -> Result<Response, Error> {
    let version = HeaderValue::from_static("registry/2.0");
    // The mirror listener ignores credentials, so it sends no challenge.
    if !call.has_credentials && !matches!(call.origin.surface, Surface::Mirror(_)) {
        let error =
            Error::unauthorized(Challenge::default(), "log in, or ask the token service for an anonymous token");
        return Err(error.header(DOCKER_API, version));
    }
    let mut response = json("application/json", b"{}".to_vec());
    *response.status_mut() = StatusCode::OK;
    response.headers_mut().insert(DOCKER_API, version);
    Ok(response)
}
