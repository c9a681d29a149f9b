//! The events of projects after a cursor, as pages and as server-sent events. State: one task for each open stream, which
//! shares its bounds with the streams of `live::events`.

use std::fmt::Write as _;
use std::sync::Arc;

use api_types::webhooks::{RegistryEvent, RegistryEventPage, RegistryEventType};
use auth::CheckedCaller;
use auth::policy::Visibility;
use base::workers::slots::Tenant;
use bytes::Bytes;
use server::{AppState, Response, list_queries};
use tokio::sync::mpsc;
use webhooks::{EventError, EventQuery};

use crate::context::list_query_for;
use crate::error::Error;
use crate::live::events;
use crate::live::events::{HEARTBEAT, RETRY, TICK, every};
use crate::request::ApiRequest;
use crate::route::Need::LoggedIn;
use crate::route::{Names, Param, Route, get, of, routes};
use crate::{RestApi, error};

const FILTERS: &[Param] = &[
    Param::text("since", Names::Nothing),
    Param::text("project", Names::Project),
    Param::text("type", Names::Nothing),
];

pub(super) const ROUTES: &[Route] = routes! { |req|
    "listRegistryEvents" => list(req).await,
        get("/mesh/event-log", "mesh", LoggedIn, "Events of the projects whose log the caller may read, the oldest first. `since` is a cursor, `start` (the default) or `now`.")
            .with(FILTERS).gives(of::<RegistryEventPage>);
    "streamRegistryEvents" => stream(req).await,
        get("/mesh/event-log/stream", "mesh", LoggedIn, "The same as server-sent events, after `Last-Event-ID` or `since` (default `now`). Needs `Accept: text/event-stream`.")
            .with(FILTERS).streams(of::<RegistryEvent>);
};

fn query_of(req: &ApiRequest<'_>, default_since: &str) -> Result<EventQuery, Error> {
    let (query, is_set) = (req.call.query()?, |text: &&str| !text.is_empty());
    let since = req.call.deciding_header("last-event-id")?.filter(is_set).or(query.one("since")?.filter(is_set));
    Ok(EventQuery {
        since: since.unwrap_or(default_since).to_owned(),
        project: query.one("project")?.filter(is_set).map(str::to_owned),
        types: RegistryEventType::read_all(query.all("type")).map_err(error::bad_request)?,
    })
}

/// Reads a page as a survey: a cursor far back makes it long work.
async fn page(
    (app, api): (&AppState, &Arc<RestApi>),
    tenant: Tenant,
    visibility: Visibility,
    query: EventQuery,
) -> Result<RegistryEventPage, Error> {
    let own = Arc::clone(api);
    list_query_for(app, tenant, move || async move {
        own.services.webhooks.events(&visibility, &query).await.map_err(|why| match why {
            EventError::Cursor => error::bad_request(why.to_string()),
            EventError::Meta(_) => Error::internal(why),
        })
    })
    .await
}

async fn list(req: &ApiRequest<'_>) -> Result<Response, Error> {
    ApiRequest::json(
        &page(
            (&req.call.app, &req.call.api),
            list_queries::tenant(req.call),
            req.visibility(),
            query_of(req, "start")?,
        )
        .await?,
    )
}

async fn stream(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (call, visibility, query) = (req.call, req.visibility(), query_of(req, "now")?);
    let (slot, tenant) = (events::take_slot(call, visibility).await?, list_queries::tenant(call));
    let first = page((&call.app, &call.api), tenant, visibility, query.clone()).await?;
    let caller = CheckedCaller::new(&call.principal, call.credentials().ok().as_ref());
    let (sender, receiver) = mpsc::channel(1);
    let stream =
        LogStream { app: Arc::clone(&call.app), api: Arc::clone(&call.api), caller, tenant, visibility, sender };
    call.app.parts.scope.spawn("event log", async move {
        let _slot = slot;
        tokio::select! {
            _ = stream.run(query, first) => {}
            () = stream.sender.closed() => {}
            () = stream.app.parts.scope.stopping() => {}
        }
    });
    Ok(events::response(receiver))
}

struct LogStream {
    app: Arc<AppState>,
    api: Arc<RestApi>,
    caller: CheckedCaller,
    tenant: Tenant,
    visibility: Visibility,
    sender: mpsc::Sender<Bytes>,
}

impl LogStream {
    /// Sends events until the caller's login ends or it stops reading. Each page is filtered by the rights of that moment.
    async fn run(&self, mut query: EventQuery, first: RegistryEventPage) -> Option<()> {
        let parts = &self.app.parts;
        let (mut ticks, mut heartbeats, mut answered) = (every(TICK), every(HEARTBEAT), None);
        // The first id lets a client resume although no event has come.
        let id = if query.since == "now" && first.events.is_empty() { &first.cursor } else { &query.since };
        self.send(format!("retry: {RETRY}\nid: {id}\n\n")).await?;
        let mut next = Some(first);
        loop {
            parts.authenticator.still_holds(&self.caller).then_some(())?;
            let mut has_more = false;
            if let Some(page) = next.take() {
                self.send(text_of(&page)?).await?;
                (query.since, has_more) = (page.cursor, page.more);
            }
            if !has_more {
                tokio::select! {
                    biased;
                    _ = heartbeats.tick() => {
                        self.send(format!("id: {}\n\n", query.since)).await?;
                        answered = None;
                    }
                    _ = ticks.tick() => {}
                }
            }
            let mark = Some(self.api.services.webhooks.event_mark());
            if has_more || mark != answered {
                // On a busy node the next tick tries again.
                next = page((&self.app, &self.api), self.tenant, self.visibility, query.clone()).await.ok();
                answered = mark.filter(|_| next.is_some());
            }
        }
    }

    async fn send(&self, text: String) -> Option<()> {
        if text.is_empty() {
            return Some(());
        }
        self.sender.send_timeout(text.into(), self.app.parts.settings.idle).await.ok()
    }
}

fn text_of(page: &RegistryEventPage) -> Option<String> {
    let mut text = String::from(if page.purged { "event: purged\ndata: {}\n\n" } else { "" });
    for event in &page.events {
        write!(text, "id: {}\ndata: {}\n\n", event.cursor, serde_json::to_string(event).ok()?).ok()?;
    }
    Some(text)
}
