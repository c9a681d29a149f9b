//! A reader of the Kubernetes API, for commands that run in a pod.

use std::path::PathBuf;
use std::time::Duration;

use base::config::text;
use base::os::outbound::{Destination, HttpClient, TrustedRoots};
use bytes::Bytes;
use http::{HeaderValue, Method, StatusCode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::connection::{Answer, Connection, SHORT, unreadable};
use crate::failure::{Code, Failure};
use crate::transport::{segment, word};

/// The directory with a pod's `token`, `ca.crt` and `namespace`, and the variable that names another.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const ACCOUNT_VARIABLE: &str = "KUBERNETES_SERVICE_ACCOUNT_DIR";
const MAX_FILE: u64 = 1 << 20;

const PAGE: usize = 100;
const MAX_PAGES: usize = 10_000;

/// The timeout of a request in a pod's grace period.
const HURRIED: Duration = Duration::from_secs(8);

/// A connection to the API server. The kubelet replaces the token, so make a new one for each round.
pub(crate) struct Cluster(Connection);

#[derive(Deserialize)]
struct Page<T> {
    metadata: PageMetadata,
    items: Vec<T>,
}

#[derive(Deserialize)]
struct PageMetadata {
    #[serde(default, rename = "continue")]
    next: String,
}

fn account_file(name: &str) -> Result<String, Failure> {
    let path = std::env::var_os(ACCOUNT_VARIABLE).map_or_else(|| ACCOUNT.into(), PathBuf::from).join(name);
    text::read(&path, MAX_FILE).map_err(|error| unreadable(&path, &error).next("mount the pod's service account token"))
}

impl Cluster {
    /// Connects as the pod's service account, never through a proxy.
    pub(crate) fn of_this_pod() -> Result<Self, Failure> {
        let host = std::env::var("KUBERNETES_SERVICE_HOST").ok().filter(|host| !host.is_empty());
        let port = std::env::var("KUBERNETES_SERVICE_PORT").ok().and_then(|port| port.parse().ok());
        let (host, port) = host.zip(port).ok_or_else(|| {
            Failure::new(Code::Usage, "this is not a pod: KUBERNETES_SERVICE_HOST or KUBERNETES_SERVICE_PORT is unset")
        })?;
        let mut token = HeaderValue::try_from(format!("Bearer {}", account_file("token")?.trim()))
            .map_err(|_| Failure::new(Code::Unreadable, "the service account's token is not one line of text"))?;
        token.set_sensitive(true);
        let http = HttpClient::new(TrustedRoots::Only(account_file("ca.crt")?.into_bytes()));
        Connection::with(Box::new(http), Destination::Tls { host, port }, Some(token)).map(Self)
    }

    /// Visits each object of a list such as `/api/v1/pods`. After a failure, some objects have not been visited.
    pub(crate) fn list<T: DeserializeOwned>(&self, path: &str, mut visit: impl FnMut(T)) -> Result<(), Failure> {
        let mut next = String::new();
        for _ in 0..MAX_PAGES {
            let answer = self.get(&format!("{path}?limit={PAGE}&continue={}", segment(&next)), SHORT)?;
            let page: Page<T> = decode(path, &answer)?;
            page.items.into_iter().for_each(&mut visit);
            next = page.metadata.next;
            if next.is_empty() {
                return Ok(());
            }
        }
        Err(Failure::new(Code::Refused, format!("Kubernetes: {path} has more than {MAX_PAGES} pages")))
    }

    /// Whether a daemon set of this pod's namespace is deleted. A denial counts, since its role and account go with it.
    pub(crate) fn is_daemon_set_deleted(&self, name: &str) -> Result<bool, Failure> {
        let namespace = segment(account_file("namespace")?.trim());
        let path = format!("/apis/apps/v1/namespaces/{namespace}/daemonsets/{}", segment(name));
        let answer = self.get(&path, HURRIED)?;
        if matches!(answer.status, StatusCode::NOT_FOUND | StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
            return Ok(true);
        }
        Ok(decode::<Value>(&path, &answer)?["metadata"]["deletionTimestamp"].is_string())
    }

    fn get(&self, path: &str, within: Duration) -> Result<Answer, Failure> {
        let answer = self.0.ask(Method::GET, path, Bytes::new(), within);
        answer.map_err(|failure| Failure::new(failure.code, format!("Kubernetes: {}", failure.cause)))
    }
}

fn decode<T: DeserializeOwned>(path: &str, answer: &Answer) -> Result<T, Failure> {
    let failure = |cause: String| Failure::new(Code::Refused, format!("Kubernetes: {path}: {cause}"));
    if answer.status != StatusCode::OK {
        let status: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        return Err(failure(format!("{} {}", answer.status, word(&status, "/message"))));
    }
    serde_json::from_slice(&answer.body).map_err(|error| failure(format!("unreadable answer: {error}")))
}
