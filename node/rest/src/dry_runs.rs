//! Dry runs of a series of API requests. State: the open dry runs.
//!
//! Each request passes its ordinary permit and handler, on a copy of the model ([`DryRun`]). It is sent inside a body
//! and not marked by a header, because an older node or a proxy that ignored the mark would make the change.

use std::sync::Arc;
use std::time::Duration;

use api_types::JsonSchema;
use auth::PrincipalKind;
use base::cost::Mutex;
use http::StatusCode;
use model::DryRun;
use serde::Deserialize;
use serde_json::Value;
use server::body::{Receiving, Source};
use server::challenge::Challenge;
use server::{Response, read_only};
use tokio::sync::oneshot;

use crate::context::{ApiContext, list_query};
use crate::error::Error;
use crate::request::ApiRequest;
use crate::route::Need::LoggedIn;
use crate::route::{Matched, NO_PROJECT, Route, of, post, routes};
use crate::rules::Effect;
use crate::{error, paths};

/// The time after which a dry run ends by itself.
const LIFETIME: Duration = Duration::from_secs(600);
/// The most open dry runs of all administrators, and of all other accounts.
const MAX_OPEN: usize = 12;

pub(super) const ROUTES: &[Route] = routes! { |req|
    "startDryRun" => start(req).await,
        post(Effect::Query, "/mesh/dry-runs", "mesh", LoggedIn, "Starts a dry run: a private copy of projects, accounts, rules and settings, for ten minutes. Only at an authority.")
            .takes(of::<DryRunId>, NO_PROJECT);
    "tryRequest" => try_request(req).await,
        post(Effect::Query, "/mesh/dry-runs/requests", "mesh", LoggedIn, "Runs a request in a dry run, with the caller's permissions. The answer or error is that of the request. Changes nothing.")
            .takes(of::<DryRunRequest>, NO_PROJECT).gives(of::<Value>).of_accounts().predicts();
    "endDryRun" => end(req).await,
        post(Effect::Query, "/mesh/dry-runs/end", "mesh", LoggedIn, "Ends a dry run.")
            .takes(of::<DryRunId>, NO_PROJECT);
};

/// A dry run of the caller.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct DryRunId {
    /// A number that the caller chooses.
    id: u32,
}

/// A request in a dry run.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct DryRunRequest {
    /// The id of the dry run.
    id: u32,
    /// The method, such as `PUT`.
    method: String,
    /// The path and query, such as `/api/v2.0/projects/shop`.
    path: String,
    /// The body, if the request has one.
    body: Option<Value>,
}

/// The key of a dry run. An administrator who is demoted no longer finds the copy in which they were one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Key {
    id: u32,
    account: PrincipalKind,
    is_administrator: bool,
}

impl Key {
    fn of(req: &ApiRequest<'_>, id: u32) -> Self {
        let is_administrator = req.call.authorizer().is_administrator(req.principal());
        Self { id, account: req.principal().kind(), is_administrator }
    }
}

#[derive(Debug)]
struct Open {
    key: Key,
    copy: Arc<DryRun>,
    /// The version of the real model at the start.
    version: u64,
    /// Stops the timer when it is dropped.
    _timer: oneshot::Sender<()>,
}

/// The open dry runs, oldest first.
#[derive(Debug)]
pub(crate) struct DryRuns(Mutex<Vec<Open>>);

impl DryRuns {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(Vec::new()))
    }

    /// Adds a dry run. If there is no room, the account with the most loses its oldest, which an interrupted command
    /// has probably left.
    fn add(&self, new: Open) -> Result<(), Error> {
        let mut all = self.0.lock();
        all.retain(|open| open.key != new.key);
        let peers: Vec<_> =
            all.iter().map(|open| open.key).filter(|key| key.is_administrator == new.key.is_administrator).collect();
        if peers.len() >= MAX_OPEN {
            let count = |of: &&Key| peers.iter().chain([&new.key]).filter(|key| key.account == of.account).count();
            let oldest = peers.iter().rev().max_by_key(count).filter(|key| count(key) > 1);
            let oldest = oldest.ok_or_else(|| Error::too_many(30, "too many dry runs are open: try again"))?;
            all.retain(|open| open.key != *oldest);
        }
        all.push(new);
        Ok(())
    }

    /// The caller's copy, unless real projects or rights may have changed and the caller is no administrator.
    fn get(&self, req: &ApiRequest<'_>, id: u32) -> Result<Arc<DryRun>, Error> {
        let key = Key::of(req, id);
        let version = req.call.services().model.configuration_version();
        let is_valid = |open: &&Open| open.key == key && (key.is_administrator || open.version == version);
        let copy = self.0.lock().iter().find(is_valid).map(|open| Arc::clone(&open.copy));
        copy.ok_or_else(|| error::precondition("this dry run has ended: start it again"))
    }

    fn remove(&self, key: Key) {
        self.0.lock().retain(|open| open.key != key);
    }
}

async fn start(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let DryRunId { id } = req.read().await?;
    if !req.call.services().model.may_govern() {
        return Err(error::denied("only an authority can check changes in advance"));
    }
    let version = req.call.services().model.configuration_version();
    let copy = list_query(req.call, |call| async move { Ok(DryRun::of(&call.services().model)) }).await?;
    let (key, api, (timer, ended)) = (Key::of(req, id), Arc::clone(&req.call.api), oneshot::channel());
    api.dry_runs.add(Open { key, copy, version, _timer: timer })?;
    let scope = req.call.app.parts.scope.clone();
    req.call.app.parts.scope.spawn("end a dry run", async move {
        tokio::select! {
            () = api.services.clock.sleep(LIFETIME) => api.dry_runs.remove(key),
            () = scope.stopping() => {}
            _ = ended => {}
        }
    });
    Ok(ApiRequest::done())
}

async fn end(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let DryRunId { id } = req.read().await?;
    req.call.api.dry_runs.remove(Key::of(req, id));
    Ok(ApiRequest::done())
}

async fn try_request(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let DryRunRequest { id, method, path, body } = req.read().await?;
    let copy = req.call.api.dry_runs.get(req, id)?;
    let mut call = req.call.clone();
    call.head.method = method.parse().map_err(|_| error::bad_request("method must be an HTTP method"))?;
    call.head.uri = path.parse().map_err(|_| error::bad_request("path must be a path of this API"))?;
    let matched = paths::find(call.method(), call.path())?;
    if !matched.route.rules.has_dry_run {
        return Err(error::bad_request(format!("{} has no dry run", matched.route.operation)));
    }
    let body = body.map(|body| body.to_string()).unwrap_or_default();
    let mut response = list_query(&call, move |call| copy.run(answer(call, matched, body))).await?;
    *response.status_mut() = StatusCode::OK;
    Ok(response)
}

async fn answer(call: ApiContext, matched: Matched, body: String) -> Result<Response, Error> {
    if let Some(refusal) = read_only::refusal(&call, matched.route.works_when_read_only()) {
        return Err(refusal.into());
    }
    call.confirm_caller(Challenge::administration)?;
    let mut body = Receiving::new(Source::Memory(body.into()), call.app.parts.settings.idle);
    ApiRequest::open(&call, matched, &mut body)?.handle().await
}
