//! The client for Harbor's scanner adapter API, version 1.2.
//!
//! An adapter is not trusted: each response is bounded in size and time, and no redirect is followed.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use api_types::content::Scanner;
use api_types::scanners::{ScannerAdapterMetadata, ScannerCapability};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use cache::ProxyCache;
use client::{RemoteOrigin, Trust, UpstreamClient, UpstreamError, UpstreamViolation};
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderName, HeaderValue, Method, Request, Response, StatusCode};
use protocol::record::governed::ScannerAdapter;
use protocol::url::UrlParts;
use serde::Deserialize;
use serde_json::Value;

const METADATA: &str = "application/vnd.scanner.adapter.metadata+json; version=1.0";
const SCAN_REQUEST: &str = "application/vnd.scanner.adapter.scan.request+json; version=1.0";
const SCAN_RESPONSE: &str = "application/vnd.scanner.adapter.scan.response+json; version=1.0";
const API_KEY: HeaderName = HeaderName::from_static("x-scanneradapter-api-key");

/// The most bytes of a report, and of any other response.
const MAX_REPORT: u64 = 32 << 20;
const MAX_ANSWER: u64 = 64 << 10;
/// The most characters quoted from an adapter's message.
const MAX_QUOTED: usize = 500;
/// The most bytes of a URL, and of a scan's id.
const MAX_TEXT: usize = 512;
/// The bounds of the pause that an adapter asks for.
const PAUSES: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(30));

/// A failed request to an adapter.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AdapterError {
    /// The adapter is unreachable. The text names its host, which is hidden from project members.
    #[error("{}", unreachable_text(.0))]
    Unreachable(#[from] UpstreamError),
    /// The response was invalid.
    #[error("{0}")]
    Unusable(String),
}

fn unreachable_text(error: &UpstreamError) -> String {
    if let UpstreamError::Hostile { fault: UpstreamViolation::Address(address), .. } = error {
        return format!("{address} is neither a public address nor one of a private network");
    }
    std::error::Error::source(error).map_or_else(|| error.to_string(), |cause| format!("{error}: {cause}"))
}

pub(super) fn unusable(why: impl Into<String>) -> AdapterError {
    AdapterError::Unusable(why.into())
}

/// The address of an adapter.
#[derive(Debug)]
pub(crate) struct AdapterAddress {
    origin: RemoteOrigin,
    /// The prefix before `/api/v1`: empty, or a path without a trailing slash.
    prefix: String,
}

impl AdapterAddress {
    pub(crate) fn parse(url: &str) -> Result<Self, &'static str> {
        const RULE: &str = "a scanner's url must be http://HOST or https://HOST, with an optional port and path, \
                            and without a login or a query";
        let parts = UrlParts::of(url);
        let origin = parts.origin().filter(|_| url.len() <= MAX_TEXT).ok_or(RULE)?;
        let prefix = parts.target.trim_end_matches('/');
        if prefix.starts_with('?') || !prefix.split('/').skip(1).all(is_segment) {
            return Err(RULE);
        }
        Ok(Self { origin: origin.parse().map_err(|_| RULE)?, prefix: prefix.to_owned() })
    }
}

impl fmt::Display for AdapterAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.origin, self.prefix)
    }
}

/// Whether a text is safe as a single path segment.
fn is_segment(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~:=+@,".contains(&byte);
    !matches!(text, "" | "." | "..") && text.len() <= MAX_TEXT && text.bytes().all(is_plain)
}

/// The scheme with which the secret is sent.
#[derive(Clone, Copy, Debug)]
pub(crate) enum AdapterAuth {
    Basic,
    Bearer,
    ApiKey,
}

impl AdapterAuth {
    /// Parses a scheme. Harbor's documentation and its code spell the API key scheme differently.
    pub(crate) fn parse(word: &str) -> Result<Option<Self>, &'static str> {
        match word {
            "" => Ok(None),
            "Basic" => Ok(Some(Self::Basic)),
            "Bearer" => Ok(Some(Self::Bearer)),
            "APIKey" | "X-ScannerAdapter-API-Key" => Ok(Some(Self::ApiKey)),
            _ => Err("auth must be Basic, Bearer, APIKey or empty"),
        }
    }
}

/// The state of a scan at the adapter.
pub(super) enum ReportState {
    Ready(Bytes),
    /// Not ready: retry after this time, if the adapter names one.
    Running(Option<Duration>),
}

// Adapters written in Go send `null` for empty values.
#[derive(Deserialize)]
struct SentMetadata {
    scanner: scanners::ScannerName,
    capabilities: Vec<SentCapability>,
    properties: Option<BTreeMap<String, String>>,
}

#[derive(Deserialize)]
struct SentCapability {
    #[serde(rename = "type")]
    kind: Option<String>,
    consumes_mime_types: Option<Vec<String>>,
    produces_mime_types: Option<Vec<String>>,
    additional_attributes: Option<Value>,
}

/// The metadata and capabilities that an adapter reports.
#[derive(Clone, Debug)]
pub(crate) struct AdapterAbilities {
    pub(super) metadata: ScannerAdapterMetadata,
    /// The formats of SBOMs that it names.
    pub(super) sbom_types: Vec<String>,
}

/// The client of one adapter.
pub(super) struct AdapterClient {
    http: UpstreamClient,
    prefix: String,
    login: Option<(HeaderName, HeaderValue)>,
    /// Texts that are redacted from the adapter's messages.
    secrets: Vec<String>,
}

impl AdapterClient {
    pub(super) fn open(
        cache: &ProxyCache,
        scanner: &ScannerAdapter,
        secret: Option<Vec<u8>>,
    ) -> Result<Self, AdapterError> {
        let AdapterAddress { origin, prefix } = AdapterAddress::parse(&scanner.url).map_err(unusable)?;
        let (mut login, mut secrets) = (None, Vec::new());
        if let Some(auth) = AdapterAuth::parse(&scanner.auth).map_err(unusable)? {
            let missing = "this site has no secret for the scanner: portolan scanner edit NAME --credential-file FILE";
            let secret = secret.and_then(|bytes| String::from_utf8(bytes).ok()).ok_or_else(|| unusable(missing))?;
            let encoded = STANDARD.encode(&secret);
            let (name, value) = match auth {
                AdapterAuth::Basic => (AUTHORIZATION, format!("Basic {encoded}")),
                AdapterAuth::Bearer => (AUTHORIZATION, format!("Bearer {secret}")),
                AdapterAuth::ApiKey => (API_KEY, secret.clone()),
            };
            let mut value = HeaderValue::try_from(value).map_err(|_| unusable("its secret does not fit a header"))?;
            value.set_sensitive(true);
            login = Some((name, value));
            let password = secret.split_once(':').map(|(_, password)| password.to_owned());
            secrets.extend([encoded, secret].into_iter().chain(password.filter(|password| !password.is_empty())));
        }
        let http =
            cache.service_client(origin, Trust { insecure: scanner.skip_certificate_check, ..Trust::default() })?;
        Ok(Self { http, prefix, login, secrets })
    }

    /// Adds a text to redact from errors.
    pub(super) fn conceal(&mut self, secret: String) {
        self.secrets.push(secret);
    }

    pub(super) async fn abilities(&self) -> Result<AdapterAbilities, AdapterError> {
        let answer = self.send("/metadata", METADATA, None, MAX_ANSWER).await?;
        let body = self.body_of(answer, StatusCode::OK)?;
        let sent: SentMetadata = serde_json::from_slice(&body)
            .map_err(|_| unusable("it is no scanner adapter: /api/v1/metadata does not describe a scanner"))?;
        let attributes = sent.capabilities.iter().filter_map(|one| one.additional_attributes.as_ref());
        let sbom_types = attributes.filter_map(|all| all["sbom_media_types"].as_array()).flatten();
        let sbom_types = sbom_types.filter_map(Value::as_str).map(str::to_owned).collect();
        let capability = |sent: SentCapability| ScannerCapability {
            // Version 1.0 has no types.
            kind: sent.kind.filter(|kind| !kind.is_empty()).unwrap_or_else(|| "vulnerability".into()),
            consumes_mime_types: sent.consumes_mime_types.unwrap_or_default(),
            produces_mime_types: sent.produces_mime_types.unwrap_or_default(),
        };
        let scanners::ScannerName { name, vendor, version } = sent.scanner;
        let [name, vendor, version] = [name, vendor, version].map(|text| self.quoted(&text, 100));
        if name.is_empty() || sent.capabilities.is_empty() {
            return Err(unusable("its metadata lacks the scanner's name or its capabilities"));
        }
        let metadata = ScannerAdapterMetadata {
            scanner: Scanner { name, vendor, version },
            capabilities: sent.capabilities.into_iter().map(capability).collect(),
            properties: sent.properties.unwrap_or_default(),
        };
        Ok(AdapterAbilities { metadata, sbom_types })
    }

    /// Starts a scan and returns its id.
    pub(super) async fn submit(&self, request: &Value) -> Result<String, AdapterError> {
        let answer = self.send("/scan", SCAN_RESPONSE, Some(request.to_string().into()), MAX_ANSWER).await?;
        let sent: Value = serde_json::from_slice(&self.body_of(answer, StatusCode::ACCEPTED)?).unwrap_or_default();
        let id = sent["id"].as_str().filter(|id| is_segment(id));
        id.map(str::to_owned).ok_or_else(|| unusable("it accepted the scan without a usable id"))
    }

    /// Polls once for the report of a scan. `query` is empty or begins with `?`.
    pub(super) async fn report(&self, id: &str, media_type: &str, query: &str) -> Result<ReportState, AdapterError> {
        let answer = self.send(&format!("/scan/{id}/report{query}"), media_type, None, MAX_REPORT).await?;
        if answer.status() != StatusCode::FOUND {
            return self.body_of(answer, StatusCode::OK).map(ReportState::Ready);
        }
        let seconds = answer.headers().get("refresh-after").and_then(|value| value.to_str().ok()?.trim().parse().ok());
        Ok(ReportState::Running(seconds.map(|seconds| Duration::from_secs(seconds).clamp(PAUSES.0, PAUSES.1))))
    }

    async fn send(
        &self,
        path: &str,
        accept: &str,
        body: Option<Bytes>,
        most: u64,
    ) -> Result<Response<Bytes>, AdapterError> {
        let mut request = Request::builder().uri(format!("{}/api/v1{path}", self.prefix)).header(ACCEPT, accept);
        if body.is_some() {
            request = request.method(Method::POST).header(CONTENT_TYPE, SCAN_REQUEST);
        }
        if let Some((name, value)) = &self.login {
            request = request.header(name, value);
        }
        let request = request.body(body.unwrap_or_default()).map_err(|error| unusable(error.to_string()))?;
        match self.http.exchange(request, most).await {
            Err(UpstreamError::Hostile { fault: fault @ UpstreamViolation::TooLarge(_), .. }) => {
                Err(unusable(fault.to_string()))
            }
            answer => Ok(answer?),
        }
    }

    fn body_of(&self, answer: Response<Bytes>, expected: StatusCode) -> Result<Bytes, AdapterError> {
        let (status, body) = (answer.status(), answer.into_body());
        if status == expected {
            return Ok(body);
        }
        let is_short = body.len() as u64 <= MAX_ANSWER;
        let sent: Value = is_short.then(|| serde_json::from_slice(&body).ok()).flatten().unwrap_or_default();
        let said = match (sent["error"]["message"].as_str(), status.as_u16()) {
            (Some(message), _) => format!(": {}", self.quoted(message, MAX_QUOTED)),
            (None, 300..=399) => ": redirects are not followed".into(),
            (None, 401 | 403) => ": check its auth and secret".into(),
            (None, _) => String::new(),
        };
        Err(unusable(format!("it answered {status}{said}")))
    }

    /// Returns an adapter's message on one line, with secrets redacted.
    pub(super) fn quoted(&self, text: &str, most: usize) -> String {
        let text = self.secrets.iter().fold(text.to_owned(), |text, secret| text.replace(secret, "*****"));
        text.chars().take(most).map(|one| if one.is_control() { ' ' } else { one }).collect()
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn a_url_is_kept_in_one_spelling_and_holds_no_login() {
        for (sent, kept) in
            [("http://Trivy:8080/", "http://trivy:8080"), ("https://a.test:443/x/y/", "https://a.test/x/y")]
        {
            assert_eq!(AdapterAddress::parse(sent).unwrap().to_string(), kept);
        }
        for bad in
            ["", "a.test", "ftp://a", "http://u:p@a", "http://a?key=1", "http://a/x?key=1", "http://a/../x", "http://"]
        {
            assert!(AdapterAddress::parse(bad).is_err(), "{bad}");
        }
    }
}
