//! Pull probes, by which `portolan mirror setup --check` learns that a runtime's request arrived here.
//!
//! A probe is a manifest whose digest has a prefix that no content has, and a random rest. Only its sender knows it, so
//! the answer needs no log-in.

use std::collections::VecDeque;

use api_types::system::{PROBE_PREFIX, PROBE_STATUS};
use base::cost::Mutex;
use http::{Method, StatusCode};
use protocol::Digest;

use crate::Response;
use crate::context::RequestContext;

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
    let mut seen = call.app.probes.0.lock();
    if call.head.uri.query() == Some(PROBE_STATUS) {
        return Some(super::bare(if seen.contains(&digest) { StatusCode::NO_CONTENT } else { StatusCode::ACCEPTED }));
    }
    seen.truncate(CAPACITY - 1);
    seen.push_front(digest);
    Some(super::bare(StatusCode::NOT_FOUND))
}
