//! The grouping of requests into pulls, for clients that send no `traceparent`.
//!
//! The protocol does not mark a pull. Here it is the reads of one repository from one address, until the client pauses
//! or starts over with a tag.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use base::cost::Mutex;
use base::workers::TaskScope;
use http::Method;
use protocol::io::Clock;
use protocol::{Reference, RepositoryName, Tag};
use spans::{Span, SpanKind, TraceContext};

use super::{TOKEN_PATH, describe_client};
use crate::context::RequestContext;
use crate::v2::route::Route;

/// The pause that ends a pull.
const IDLE_SECONDS: u32 = 10;
/// The most open pulls. Beyond it, each request is a pull of its own.
const MAX_OPEN: usize = 4096;
/// The most requests of a pull, so that a client that never pauses has no endless trace.
const MAX_REQUESTS: u32 = 500;

/// The part that a request has in a pull.
#[derive(Clone, Copy)]
enum Step<'r> {
    /// The manifest of a tag.
    Tag(&'r Tag),
    /// A token, or a manifest by digest.
    Lookup,
    /// The bytes of a blob.
    Blob,
    /// A read that starts no pull, since pushes and other work have it too.
    Aside,
}

/// The root span of a pull. It is exported once neither a request nor [`OpenPulls`] holds it.
#[derive(Debug)]
pub(super) struct Pull(Mutex<PullState>);

#[derive(Debug, Default)]
struct PullState {
    span: Span,
    tag: Option<Tag>,
    has_blobs: bool,
    has_failed: bool,
    requests: u32,
    idle_seconds: u32,
}

impl Pull {
    pub(super) fn context(&self) -> TraceContext {
        self.0.lock().span.context()
    }

    pub(super) fn fail(&self, kind: &str, cause: &str) {
        let mut state = self.0.lock();
        if !std::mem::replace(&mut state.has_failed, true) {
            state.span.fail(kind, cause);
        }
    }

    pub(super) fn request_ended(&self) {
        let mut state = self.0.lock();
        state.span.mark_end();
        state.idle_seconds = 0;
    }

    /// Adds a request, unless that belongs to the next pull.
    fn add(&self, step: Step<'_>) -> bool {
        let state = &mut *self.0.lock();
        match step {
            Step::Tag(tag) if state.has_blobs || state.tag.as_ref().is_some_and(|own| own != tag) => return false,
            Step::Tag(tag) if state.tag.is_none() => state.span.text("portolan.tag", state.tag.insert(tag.clone())),
            Step::Blob => state.has_blobs = true,
            Step::Tag(_) | Step::Lookup | Step::Aside => {}
        }
        state.requests = state.requests.saturating_add(1);
        state.requests <= MAX_REQUESTS
    }

    /// Counts a second, and returns whether the pull is still open.
    fn tick(self: &Arc<Self>) -> bool {
        let mut state = self.0.lock();
        state.idle_seconds += 1;
        state.idle_seconds <= IDLE_SECONDS || Arc::strong_count(self) > 1
    }
}

/// The pulls that may get further requests.
#[derive(Debug, Default)]
pub(crate) struct OpenPulls(Mutex<Table>);

#[derive(Debug, Default)]
struct Table {
    pulls: BTreeMap<(Option<IpAddr>, RepositoryName), Arc<Pull>>,
    is_stopping: bool,
}

impl OpenPulls {
    /// Finds or starts the pull of a request.
    pub(super) fn of(&self, call: &RequestContext, route: Option<&Route>) -> Option<Arc<Pull>> {
        let (repository, step) = step(call, route)?;
        let (key, mut table) = ((call.client.address, repository), self.0.lock());
        if let Some(pull) = table.pulls.get(&key).filter(|pull| pull.add(step)) {
            return Some(Arc::clone(pull));
        } else if matches!(step, Step::Aside) {
            return None;
        }
        let mut span = Span::start(&TraceContext::default(), SpanKind::Internal, "pull");
        span.text("portolan.repository", &key.1);
        describe_client(&mut span, call);
        let pull = Arc::new(Pull(Mutex::new(PullState { span, ..PullState::default() })));
        pull.add(step);
        table.pulls.remove(&key);
        if table.pulls.len() < MAX_OPEN && !table.is_stopping {
            table.pulls.insert(key, Arc::clone(&pull));
        }
        Some(pull)
    }

    /// Ends the pulls that pause, and all of them when the scope stops.
    pub(crate) async fn end_idle(&self, clock: &dyn Clock, scope: &TaskScope) {
        loop {
            tokio::select! {
                () = clock.sleep(Duration::from_secs(1)) => self.0.lock().pulls.retain(|_, pull| pull.tick()),
                () = scope.stopping() => break,
            }
        }
        *self.0.lock() = Table { is_stopping: true, ..Table::default() };
    }
}

fn step<'r>(call: &RequestContext, route: Option<&'r Route>) -> Option<(RepositoryName, Step<'r>)> {
    if !matches!(*call.method(), Method::GET | Method::HEAD) {
        return None;
    } else if call.path() == TOKEN_PATH {
        let query = call.query().ok()?;
        let name = query.one("scope").ok()??.strip_prefix("repository:")?.strip_suffix(":pull")?;
        return Some((name.parse().ok()?, Step::Lookup));
    }
    let step = match route? {
        Route::Manifest { reference: Reference::Tag(tag), .. } => {
            // Signatures have tags that are named after a digest.
            if tag.as_str().starts_with(protocol::selection::PREFIX) { Step::Aside } else { Step::Tag(tag) }
        }
        Route::Manifest { .. } => Step::Lookup,
        Route::Blob { .. } if !call.is_head() => Step::Blob,
        Route::Blob { .. } | Route::Referrers { .. } => Step::Aside,
        Route::Base | Route::Catalog | Route::Tags { .. } | Route::Uploads { .. } | Route::Upload { .. } => {
            return None;
        }
    };
    Some((route?.repository()?.clone(), step))
}
