//! `/livez`, `/readyz` and `/metrics`, for monitoring, without log-in. The metrics of each upstream name it, so they
//! are only for the operator's own listener and for callers who may list registries. Those of each site are for that
//! listener and for administrators.
//!
//! A node whose store became read-only stays ready: it still serves pulls, which is what an edge is for, and says
//! `read-only` in the body and in the metrics. It is not ready before it has recovered, before the first reconciliation
//! after a join, and while it drains. `/readyz?connected` is for a balancer in front of several sites, and asks for more.

use auth::ClientCredentials;
use auth::policy::{Permission, Resource, Verb};
use base::telemetry::Audience;
use http::header::{ACCEPT, CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderValue, Method, StatusCode};
use site::balancing::Unfit;

use crate::body::Body;
use crate::challenge::Challenge;
use crate::context::RequestContext;
use crate::error::Error;
use crate::{Response, Surface};

/// A caller with missing or invalid credentials still gets the public metrics.
async fn audience(call: &mut RequestContext) -> Audience {
    const LIST: Permission = Permission::new(Resource::Registry, Verb::List);
    if call.origin.surface == Surface::Telemetry {
        return Audience::Operators;
    }
    let shows = !matches!(call.credentials(), Ok(ClientCredentials::None));
    let is_known = shows && call.identify(Challenge::default).await.is_ok();
    if is_known && call.authorizer().permit_administration(&call.principal).is_ok() {
        Audience::Operators
    } else if is_known && call.authorizer().permit_system(&call.principal, LIST).is_ok() {
        Audience::UpstreamReaders
    } else {
        Audience::Anybody
    }
}

pub(super) async fn answer(call: &mut RequestContext) -> Result<Response, Error> {
    if !matches!(*call.method(), Method::GET | Method::HEAD) {
        return Err(Error::method("GET, HEAD"));
    }
    Ok(match call.path() {
        "/metrics" => metrics(call).await,
        "/readyz" => with_role(call, ready(call).await),
        _ => text(StatusCode::OK, "alive\n"),
    })
}

async fn ready(call: &RequestContext) -> Response {
    if let Some(why) = call.app.readiness().not_ready() {
        return text(StatusCode::SERVICE_UNAVAILABLE, if why == "draining" { "draining\n" } else { "starting\n" });
    }
    if call.site().is_catching_up() {
        return text(StatusCode::SERVICE_UNAVAILABLE, "catching up\n");
    }
    if call.query().is_ok_and(|query| query.all("connected").next().is_some())
        && let Some(unfit) = call.site().unfit_for_clients().await
    {
        let words = match unfit {
            Unfit::Drained => "drained\n",
            Unfit::Removed => "not in the mesh\n",
            Unfit::CutOff => "cut off\n",
            Unfit::Follower => "follower\n",
        };
        return text(StatusCode::SERVICE_UNAVAILABLE, words);
    }
    let read_only = call.app.parts.health.read_only().is_some();
    text(StatusCode::OK, if read_only { "ready, read-only\n" } else { "ready\n" })
}

/// Names the role also while the node is not ready: `portolan backup` must never take a follower for a lone node.
fn with_role(call: &RequestContext, mut response: Response) -> Response {
    if let Some(router) = call.app.router.get() {
        let role = if router.leads() { "leader" } else { "follower" };
        response.headers_mut().insert("portolan-role", HeaderValue::from_static(role));
    }
    response
}

fn text(status: StatusCode, body: &'static str) -> Response {
    let mut response = Response::new(Body::full(body));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// Converts `OpenMetrics` to the older format of Prometheus, whose comments name a counter with its `_total`.
fn in_prometheus_text(numbers: &str) -> String {
    let counters: Vec<_> =
        numbers.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.strip_suffix(" counter")).collect();
    let converted = |line: &str| match line.splitn(4, ' ').collect::<Vec<_>>()[..] {
        ["#", word @ ("HELP" | "TYPE"), name, rest] if counters.contains(&name) => {
            format!("# {word} {name}_total {rest}")
        }
        _ => line.to_owned(),
    };
    numbers.split_inclusive('\n').map(converted).collect()
}

async fn metrics(call: &mut RequestContext) -> Response {
    if let Some(status) = call.app.certificate.get().map(|source| source.status()) {
        let expiry = status.validity.map_or(0, |dates| dates.not_after.as_secs());
        call.app.metrics().certificate(status.source, expiry, status.problem.is_some());
    }
    let reader = audience(call).await;
    let numbers = call.app.metrics().scrape(reader).await.render();
    let (numbers, kind) = if call.accepts(ACCEPT, "text/plain") && !call.accepts(ACCEPT, "application/openmetrics-text")
    {
        (in_prometheus_text(&numbers), "text/plain; version=0.0.4; charset=utf-8")
    } else {
        (numbers, "application/openmetrics-text; version=1.0.0; charset=utf-8")
    };
    let mut response = Response::new(Body::full(numbers));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}
