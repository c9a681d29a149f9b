//! Pull probes, by which `portolan mirror setup --check` learns that a runtime's request arrived here.
//!
//! A probe is a manifest whose digest has a prefix that no content has, and a random rest. Only its sender knows it, so
//! the answer needs no log-in. A repository of that name in the project for probes counts only with credentials.

use std::collections::VecDeque;

use api_types::system::{PROBE_PREFIX, PROBE_PROJECT, PROBE_STATUS};
use base::cost::Mutex;
use http::{Method, StatusCode};
use protocol::{Digest, RepositoryName};

use crate::Response;
use crate::challenge::Challenge;
use crate::context::RequestContext;
use crate::error::Error;

/// The number of probes that are remembered. Their senders ask ten times a second.
const CAPACITY: usize = 256;

/// The newest probes.
#[derive(Debug, Default)]
pub(crate) struct PullProbes(Mutex<VecDeque<Digest>>);

/// Answers a probe, or the query for its status. `None` for any other request.
pub(super) fn answer(call: &RequestContext) -> Option<Response> {
    let (path, reference) = call.path().rsplit_once('/').filter(|(_, it)| it.starts_with(PROBE_PREFIX))?;
    let is_read = matches!(*call.method(), Method::GET | Method::HEAD) && path.ends_with("/manifests");
    let digest = reference.parse::<Digest>().ok().filter(|_| is_read)?;
    if call.head.uri.query() == Some(PROBE_STATUS) {
        let is_seen = call.app.probes.0.lock().contains(&digest);
        return Some(super::bare(if is_seen { StatusCode::NO_CONTENT } else { StatusCode::ACCEPTED }));
    }
    call.app.probes.add(digest);
    Some(super::bare(StatusCode::NOT_FOUND))
}

/// Answers the probe of a private pull or of a push, after the check of its credentials. `None` for any other request.
pub(super) fn answer_logged_in(
    call: &RequestContext,
    name: &RepositoryName,
    help: impl FnOnce() -> Challenge,
) -> Option<Error> {
    let hex = name.as_str().strip_prefix(PROBE_PROJECT)?.strip_prefix('/')?;
    let digest = Some(format!("sha256:{hex}")).filter(|it| it.starts_with(PROBE_PREFIX))?.parse().ok()?;
    if !call.has_credentials {
        return Some(Error::unauthorized(help(), "this probe needs a log-in or a token"));
    }
    call.app.probes.add(digest);
    Some(Error::new(StatusCode::FORBIDDEN, "DENIED", "this is a probe, and it has arrived"))
}

impl PullProbes {
    fn add(&self, probe: Digest) {
        let mut seen = self.0.lock();
        seen.truncate(CAPACITY - 1);
        seen.push_front(probe);
    }
}
