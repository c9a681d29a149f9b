//! Hints of changes as server-sent events. State: the slots of open streams. Each stream has one task, which keeps no
//! password.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use api_types::live::{ChangeHints, ChangeTopic};
use auth::policy::Visibility;
use auth::{CheckedCaller, PrincipalKind};
use base::workers::slots::{Tenant, WorkLimits, WorkSlot, WorkSlots};
use bytes::Bytes;
use http::header::{ACCEPT, CONTENT_TYPE};
use http::{HeaderValue, StatusCode};
use http_body::Frame;
use server::body::Body;
use server::{AppState, Response, list_queries};
use tokio::sync::mpsc;
use tokio::time::{Instant, Interval, MissedTickBehavior};

use super::hints_since;
use crate::context::ApiContext;
use crate::error::Error;
use crate::request::ApiRequest;
use crate::{RestApi, error};

const MEDIA_TYPE: &str = "text/event-stream";

/// Changes within this time become one event.
pub(crate) const TICK: Duration = Duration::from_millis(250);

/// The heartbeat interval. It is independent of changes, so that the timing reveals nothing.
pub(crate) const HEARTBEAT: Duration = Duration::from_secs(8);

/// The reconnection delay for browsers, in milliseconds.
pub(crate) const RETRY: u32 = 1000;

const STREAMS: WorkLimits = WorkLimits { slots: 128, slots_each: 16, waiting: 0, waiting_each: 0 };

/// The slots for streams. Anonymous clients have their own, so they can't use up those of accounts.
#[derive(Debug)]
pub(crate) struct StreamSlots {
    pub(crate) visitors: WorkSlots,
    pub(crate) accounts: WorkSlots,
}

impl StreamSlots {
    pub(crate) fn new() -> Self {
        Self { visitors: WorkSlots::new(STREAMS), accounts: WorkSlots::new(STREAMS) }
    }
}

/// The error for a forwarded stream: sites exchange complete responses, and a stream has no end.
pub(crate) fn not_forwarded() -> Error {
    error::bad_request("events can't be streamed through another site: connect to that site, or poll /mesh/changes")
}

/// Takes the slot for one more stream, if the request may have one.
pub(crate) async fn take_slot(call: &ApiContext, visibility: Visibility) -> Result<WorkSlot, Error> {
    if call.through().is_some() {
        return Err(not_forwarded());
    }
    if !call.accepts(ACCEPT, MEDIA_TYPE) {
        let why = "this answer has no end: send Accept: text/event-stream, or poll /mesh/changes or /mesh/event-log";
        return Err(Error::new(StatusCode::NOT_ACCEPTABLE, "UNSUPPORTED", why));
    }
    let places = &call.api.streams;
    let places = if visibility.holder() == PrincipalKind::Anonymous { &places.visitors } else { &places.accounts };
    let full = |_| Error::too_many(30, "too many event streams are open: close one, or poll /mesh/changes");
    places.take(list_queries::tenant(call)).await.map_err(full)
}

pub(super) async fn stream(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (call, visibility) = (req.call, req.visibility());
    let (slot, tenant) = (take_slot(call, visibility).await?, list_queries::tenant(call));
    let query = call.query()?;
    // A browser that connects again repeats the URL, and adds the header.
    let after = call.deciding_header("last-event-id")?.or(query.one("after")?).filter(|id| !id.is_empty());
    call.services().admin.poll_changes(&visibility).await?;
    let first = hints_since((&call.app, &call.api), tenant, visibility, after).await?.hints;
    let caller = CheckedCaller::new(&call.principal, call.credentials().ok().as_ref());
    let (sender, receiver) = mpsc::channel(1);
    let stream =
        EventStream { app: Arc::clone(&call.app), api: Arc::clone(&call.api), caller, tenant, visibility, sender };
    call.app.parts.scope.spawn("events", async move {
        let _slot = slot;
        tokio::select! {
            _ = stream.run(first) => {}
            () = stream.sender.closed() => {}
            () = stream.app.parts.scope.stopping() => {}
        }
        stream.announce_move().await;
    });
    Ok(response(receiver))
}

/// Builds the response that streams this channel.
pub(crate) fn response(receiver: mpsc::Receiver<Bytes>) -> Response {
    let mut response = Response::new(Body::routed(axum::body::Body::new(EventBody(receiver))));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
    // Otherwise nginx holds events back until its buffer is full.
    response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    response
}

struct EventStream {
    app: Arc<AppState>,
    api: Arc<RestApi>,
    caller: CheckedCaller,
    tenant: Tenant,
    visibility: Visibility,
    sender: mpsc::Sender<Bytes>,
}

impl EventStream {
    /// Sends events until the caller's session ends, its rights change, or it stops reading.
    async fn run(&self, first: ChangeHints) -> Option<()> {
        let parts = &self.app.parts;
        self.send(&format!("retry: {RETRY}\n"), &first).await?;
        let (mut after, mut ticks, mut heartbeats) = (first.id, every(TICK), every(HEARTBEAT));
        let mut answered = None;
        loop {
            let look = async {
                ticks.tick().await;
                self.api.services.admin.poll_changes(&self.visibility).await
            };
            let is_heartbeat = tokio::select! {
                biased;
                _ = heartbeats.tick() => true,
                looked = look => looked.map(|()| false).ok()?,
            };
            let mark = Some(self.api.services.audit.change_mark());
            let since = if is_heartbeat || mark != answered {
                // On a busy node the next tick tries again.
                hints_since((&self.app, &self.api), self.tenant, self.visibility, Some(&after)).await.ok()
            } else {
                None
            };
            if !parts.authenticator.still_holds(&self.caller) {
                // The old id: a new one would show the rights that the account has now.
                return self
                    .send("", &ChangeHints { id: after, topics: vec![ChangeTopic::All], projects: vec![] })
                    .await;
            }
            let Some(since) = since else { continue };
            answered = mark;
            if is_heartbeat || !since.hints.topics.is_empty() {
                self.send("", &since.hints).await?;
            }
            if since.rights_changed {
                return Some(());
            }
            after = since.hints.id;
        }
    }

    /// Sends the node's next address. An open console can't ask for it once the present one is gone.
    async fn announce_move(&self) {
        if let Some(url) = self.api.services.admin.next_url() {
            let event = format!("event: moved\ndata: {}\n\n", serde_json::json!({ "url": url }));
            // A client that does not read must not delay the restart.
            drop(self.sender.send_timeout(event.into(), TICK).await);
        }
    }

    async fn send(&self, fields: &str, hints: &ChangeHints) -> Option<()> {
        let event = format!("{fields}id: {}\ndata: {}\n\n", hints.id, serde_json::to_string(hints).ok()?);
        self.sender.send_timeout(event.into(), self.app.parts.settings.idle).await.ok()
    }
}

pub(crate) fn every(period: Duration) -> Interval {
    let mut interval = tokio::time::interval_at(Instant::now() + period, period);
    interval.set_missed_tick_behavior(MissedTickBehavior::Skip);
    interval
}

struct EventBody(mpsc::Receiver<Bytes>);

impl http_body::Body for EventBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.0.poll_recv(cx).map(|event| event.map(|bytes| Ok(Frame::data(bytes))))
    }
}
