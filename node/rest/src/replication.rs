//! The routes of the executions of replication rules. The rules themselves are a governed kind.

use api_types::replication::{ReplicationExecution, ReplicationTask, StartReplicationExecution};
use auth::policy::Resource::Replication;
use auth::policy::Verb::{Create, List, Read};
use http::StatusCode;
use http::header::LOCATION;
use replication::ExecutionError;
use server::Response;

use crate::error::Error;
use crate::q::{Field, ListQuery};
use crate::request::ApiRequest;
use crate::route::{NO_PROJECT, Names, PREFIX, Param, Route, get, of, on_system as system, post, put, routes};
use crate::rules::Effect;
use crate::{error, sorted};

const fn text(name: &'static str) -> Param {
    Param::text(name, Names::Nothing)
}

pub(super) const ROUTES: &[Route] = routes! { |req|
    "listReplicationExecutions" => list(req),
        get("/replication/executions", "replication", system(Replication, List), "The executions of rules at this site, the newest first.")
            .pages(of::<ReplicationExecution>).with(&[text("sort"), Param::number("policy_id", Names::Nothing), text("status"), text("trigger")]);
    "startReplication" => start(req).await,
        post(Effect::Change, "/replication/executions", "replication", system(Replication, Create), "Starts an execution of a rule that runs at this site.")
            .takes(of::<StartReplicationExecution>, NO_PROJECT).gives(of::<ReplicationExecution>).creates();
    "getReplicationExecution" => ApiRequest::json(&req.call.services().replication.execution(req.system()?, number(req, "execution_id")?)?),
        get("/replication/executions/{execution_id}", "replication", system(Replication, Read), "The state of an execution.")
            .gives(of::<ReplicationExecution>);
    "stopReplication" => stop(req).await,
        put(Effect::Stop, "/replication/executions/{execution_id}", "replication", system(Replication, Create), "Stops an execution.");
    "listReplicationTasks" => tasks(req),
        get("/replication/executions/{execution_id}/tasks", "replication", system(Replication, List), "The tasks of an execution: one for each repository.")
            .pages(of::<ReplicationTask>).with(&[text("sort"), text("status"), text("resource_type")]).list_queries();
    "getReplicationLog" => log(req),
        get("/replication/executions/{execution_id}/tasks/{task_id}/log", "replication", system(Replication, Read), "The log of a task.")
            .text().batched();
};

fn number(req: &ApiRequest<'_>, name: &str) -> Result<u64, Error> {
    Ok(req.matched.id(name)?.unsigned_abs())
}

/// The order and the page that a request asks for.
fn order(req: &ApiRequest<'_>) -> Result<ListQuery, Error> {
    let query = req.call.query()?;
    let sort = crate::q::sort(query.one("sort")?.unwrap_or_default())?;
    Ok(ListQuery { filter: crate::q::Filter::parse("")?, sort, page: crate::paged::Page::read(&query)? })
}

/// Keeps the items that have the value of a parameter, if it is given. Harbor's clients say `Succeeded` too.
fn narrow<T>(
    req: &ApiRequest<'_>,
    name: &'static str,
    items: &mut Vec<T>,
    of: impl Fn(&T) -> String,
) -> Result<(), Error> {
    if let Some(wanted) = req.call.query()?.one(name)?.filter(|wanted| !wanted.is_empty()) {
        let wanted = if wanted.eq_ignore_ascii_case("succeeded") { "succeed" } else { wanted };
        items.retain(|item| of(item).eq_ignore_ascii_case(wanted));
    }
    Ok(())
}

fn sort_field(key: &str, id: u64, status: &'static str, times: [Option<api_types::Time>; 2]) -> Option<Field<'static>> {
    let at = |time: Option<api_types::Time>| Field::at(time.and_then(api_types::Time::timestamp).unwrap_or_default());
    Some(match key {
        "id" | "ID" => Field::Number(i64::try_from(id).ok()?),
        "status" | "Status" => Field::Text(status),
        "start_time" | "StartTime" => at(times[0]),
        "end_time" | "EndTime" => at(times[1]),
        _ => return None,
    })
}

fn list(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let mut all = req.call.services().replication.executions(req.system()?)?;
    narrow(req, "policy_id", &mut all, |one| one.policy_id.to_string())?;
    narrow(req, "status", &mut all, |one| one.status.as_str().to_owned())?;
    narrow(req, "trigger", &mut all, |one| one.trigger.clone())?;
    let page = sorted::page(&order(req)?, all.into_iter(), |one, key| {
        sort_field(key, one.id, one.status.as_str(), [Some(one.start_time), one.end_time])
    });
    page.respond(&req.call.head.uri)
}

async fn start(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked = req.read().await?;
    let (services, permit) = (req.call.services(), req.permit_system(req.system()?.permission())?);
    let id = services.replication.start_execution(&permit, asked, &req.call.id).await?;
    let mut response = ApiRequest::json(&services.replication.execution(&permit, id)?)?;
    *response.status_mut() = StatusCode::CREATED;
    let created = req.created(&format!("{PREFIX}/replication/executions/{id}"));
    response.headers_mut().extend(created.headers().get(LOCATION).map(|place| (LOCATION, place.clone())));
    Ok(response)
}

async fn stop(req: &ApiRequest<'_>) -> Result<Response, Error> {
    req.call.services().replication.stop_execution(req.system()?, number(req, "execution_id")?, &req.call.id).await?;
    Ok(ApiRequest::done())
}

fn tasks(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let mut all = req.call.services().replication.execution_tasks(req.system()?, number(req, "execution_id")?)?;
    narrow(req, "status", &mut all, |one| one.status.as_str().to_owned())?;
    narrow(req, "resource_type", &mut all, |one| one.resource_type.clone())?;
    let page = sorted::page(&order(req)?, all.into_iter(), |one, key| {
        sort_field(key, one.id, one.status.as_str(), [one.start_time, one.end_time])
    });
    page.respond(&req.call.head.uri)
}

fn log(req: &ApiRequest<'_>) -> Result<Response, Error> {
    Ok(ApiRequest::text(req.call.services().replication.task_log(
        req.system()?,
        number(req, "execution_id")?,
        number(req, "task_id")?,
    )?))
}

impl From<ExecutionError> for Error {
    fn from(refusal: ExecutionError) -> Self {
        match refusal {
            ExecutionError::Absent(what) => error::not_found(what),
            ExecutionError::Refused(why) => error::precondition(why),
            ExecutionError::Denied => error::denied(refusal.to_string()),
            ExecutionError::Job(error) => error.into(),
            ExecutionError::Meta(error) => error.into(),
        }
    }
}
