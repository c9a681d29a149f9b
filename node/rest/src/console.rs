//! The web console's files, which are part of the program. State: each file's hash, and its decompressed bytes once a
//! client without gzip has asked for them.
//!
//! The console is one page that routes in the browser, so every path below `/ui` gives that page, except the assets.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::sync::{LazyLock, OnceLock};

use axum::Router;
use axum::response::{IntoResponse as _, Redirect};
use axum::routing::get;
use bytes::Bytes;
use flate2::read::GzDecoder;
use http::header::{
    ACCEPT, ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG,
    REFERRER_POLICY, VARY, X_CONTENT_TYPE_OPTIONS,
};
use http::{HeaderValue, StatusCode};
use protocol::Digest;
use server::Response;
use server::body::Body;

use crate::context::ApiContext;
use crate::error::Error;
use crate::router::{CurrentRequest, RoutedResponse};

/// The path below `/ui/`, the media type and the compressed bytes of each file, as `build.rs` found them.
pub(crate) const BUILT: &[(&str, &str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/console_files.rs"));

const PAGE: &str = "index.html";

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'self'; frame-ancestors 'none'";

/// An asset's name has the hash of its content.
const FOR_EVER: &str = "public, max-age=31536000, immutable";

struct ConsoleFile {
    media_type: &'static str,
    compressed: &'static [u8],
    digest: Digest,
    plain: OnceLock<Option<Bytes>>,
}

static FILES: LazyLock<BTreeMap<&str, ConsoleFile>> = LazyLock::new(|| {
    let files = BUILT.iter().map(|&(path, media_type, compressed)| {
        (path, ConsoleFile { media_type, compressed, digest: Digest::sha256(compressed), plain: OnceLock::new() })
    });
    files.collect()
});

impl ConsoleFile {
    fn plain(&self) -> Result<Bytes, Error> {
        let decompress = || {
            let mut bytes = Vec::new();
            GzDecoder::new(self.compressed).read_to_end(&mut bytes).ok()?;
            Some(bytes.into_boxed_slice().into())
        };
        self.plain.get_or_init(decompress).clone().ok_or_else(|| Error::internal("a file of the console is not gzip"))
    }
}

pub(super) fn router() -> Router {
    let file = get(async |current: CurrentRequest| file(&current.call));
    Router::new()
        .route("/", get(async |current: CurrentRequest| front_door(&current.call)))
        .route("/ui", file.clone())
        .route("/ui/", file.clone())
        .route("/ui/{*path}", file)
        .method_not_allowed_fallback(async || Error::method("GET, HEAD"))
}

/// Sends browsers to the console, and tells programs what this is.
fn front_door(call: &ApiContext) -> RoutedResponse {
    let vary = [(VARY, "Accept")];
    if call.app.parts.settings.config.http.console && call.accepts(ACCEPT, "text/html") {
        (vary, Redirect::temporary("/ui/")).into_response()
    } else {
        (vary, "a Portolan registry\n").into_response()
    }
}

fn file(call: &ApiContext) -> Result<Response, Error> {
    if !call.app.parts.settings.config.http.console {
        return Err(Error::absent("UNSUPPORTED", "the web console is switched off at this node (http.console)"));
    }
    let asset = call.path().strip_prefix("/ui/").filter(|path| path.starts_with("assets/"));
    let file = FILES.get(asset.unwrap_or(PAGE)).ok_or_else(Error::no_route)?;
    let is_compressed = call.accepts(ACCEPT_ENCODING, "gzip");
    let etag = format!("\"{}{}\"", file.digest, if is_compressed { "-gzip" } else { "" });
    let mut response = Response::new(Body::empty());
    if call.has_cached(&etag) {
        *response.status_mut() = StatusCode::NOT_MODIFIED;
    } else {
        *response.body_mut() =
            Body::full(if is_compressed { Bytes::from_static(file.compressed) } else { file.plain()? });
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(file.media_type));
        response.headers_mut().extend(is_compressed.then(|| (CONTENT_ENCODING, HeaderValue::from_static("gzip"))));
    }
    let headers = response.headers_mut();
    headers.insert(ETAG, HeaderValue::try_from(etag).map_err(Error::internal)?);
    for (name, value) in [
        (CACHE_CONTROL, if asset.is_some() { FOR_EVER } else { "no-cache" }),
        (VARY, "Accept-Encoding"),
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (REFERRER_POLICY, "same-origin"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
    Ok(response)
}
