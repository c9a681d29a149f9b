//! Prepared answers to pulls of manifests and small blobs, by path. All belong to one [`PullGeneration`].
//!
//! A hit still needs the caller's permit, and is counted and audited like any pull.

use std::sync::Arc;

use auth::policy::PullRight;
use base::FastMap;
use base::cost::RwLock;
use bytes::Bytes;
use http::header::{IF_NONE_MATCH, RANGE};
use http::{HeaderMap, Method, Version};
use registry::{PullDecision, PullGeneration};

use super::push_check::{self, Intent};
use super::route::Route;
use super::{blobs, manifests, ranges};
use crate::Response;
use crate::body::Body;
use crate::context::RequestContext;

/// The largest content with a prepared answer. A repeated download of a larger blob is checked for damage.
pub(super) const MAX_CONTENT: u64 = protocol::tree::GROUP as u64;

/// The memory of all answers, and that of each beside its body.
const MAX_BYTES: usize = 16 << 20;
const OVERHEAD: usize = 2048;

#[derive(Debug)]
pub(super) struct PreparedAnswer {
    pub(super) route: Route,
    generation: PullGeneration,
    decision: PullDecision,
    headers: HeaderMap,
    size: u64,
    /// Empty for a blob, which is read from its file.
    manifest: Bytes,
}

#[derive(Debug, Default)]
pub(crate) struct PreparedAnswers(RwLock<Table>);

#[derive(Debug, Default)]
struct Table {
    generation: PullGeneration,
    answers: FastMap<Box<str>, Arc<PreparedAnswer>>,
    bytes: usize,
}

/// Whether a request for this site's own content may use and fill the table.
pub(super) fn is_eligible(call: &RequestContext) -> bool {
    matches!(*call.method(), Method::GET | Method::HEAD)
        && call.headers().keys().all(|name| name != RANGE && name != IF_NONE_MATCH)
        && !blobs::needs_location(call)
        && call.app.router.get().is_none()
}

/// The last answer to the request's path. It may be outdated.
pub(super) fn find(call: &RequestContext) -> Option<Arc<PreparedAnswer>> {
    call.app.prepared.0.read().answers.get(call.path()).cloned()
}

/// Keeps a response, unless the generation of its decision has ended.
pub(super) fn keep(call: &RequestContext, decision: PullDecision, response: &Response, manifest: Bytes) {
    let (size, weight) = (response.body().len().max(manifest.len() as u64), OVERHEAD + manifest.len());
    let Some(generation) = call.generation.filter(|it| size <= MAX_CONTENT && *it == call.registry().pull_generation())
    else {
        return;
    };
    let Ok(route) = Route::parse(call.path()) else { return };
    let answer = PreparedAnswer { route, generation, decision, headers: response.headers().clone(), size, manifest };
    let mut table = call.app.prepared.0.write();
    let ended = (table.generation < generation)
        .then(|| std::mem::replace(&mut *table, Table { generation, ..Table::default() }));
    if table.generation == generation && table.bytes < MAX_BYTES {
        let is_new = table.answers.insert(call.path().into(), Arc::new(answer)).is_none();
        table.bytes += if is_new { weight } else { 0 };
    }
    drop((table, ended));
}

impl PreparedAnswer {
    /// The response for an identified caller; `None` if the request has to be decided anew.
    pub(super) async fn repeat(&self, call: &RequestContext) -> Option<Response> {
        call.generation.filter(|current| *current == self.generation)?;
        let (registry, permit) = (call.registry(), call.permit::<PullRight>(self.route.repository()?).ok()?);
        let body = if let Route::Manifest { reference, .. } = &self.route {
            if push_check::intent(call, &permit, reference) != Intent::Pull
                || push_check::checks_copies(call, &permit)
                || !registry.repeats_manifest(&permit, &self.decision).await
            {
                return None;
            }
            manifests::count(call, &permit, (reference, &self.decision.digest), None);
            Body::full(self.manifest.clone())
        } else if call.is_head() {
            return None;
        } else {
            let open = registry.repeat_blob(&permit, &self.decision).await.filter(|open| open.size == self.size)?;
            let body = blobs::body(call, open, ranges::whole(self.size)).await.ok()?;
            call.app.metrics().blobs_served.inc();
            body
        };
        let mut response = Response::new(body);
        // The request id is added later, and over HTTP/2 the date. They would make a clone grow.
        let headers = response.headers_mut();
        headers.reserve(self.headers.len() + 1 + usize::from(call.head.version == Version::HTTP_2));
        for (name, value) in &self.headers {
            headers.insert(name, value.clone());
        }
        Some(response)
    }
}
