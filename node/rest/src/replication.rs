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
use crate::{error, sorted};

const fn text(name: &'static str) -> Param {
    Param::text(name, Names::Nothing)
}

pub(super) const ROUTES: &[Route] = routes! { |ask|
    "listReplicationExecutions" => list(ask).await,
        get("/replication/executions", "replication", system(Replication, List), "The executions of rules at this site, the newest first.")
            .pages(of::<ReplicationExecution>).with(&[text("sort"), Param::number("policy_id", Names::Nothing), text("status"), text("trigger")]);
    "startReplication" => start(ask).await,
        post("/replication/executions", "replication", system(Replication, Create), "Starts an execution of a rule that runs at this site.")
            .takes(of::<StartReplicationExecution>, NO_PROJECT).gives(of::<ReplicationExecution>).creates();
    "getReplicationExecution" => ApiRequest::json(&ask.call.services().replication.execution(ask.system()?, number(ask, "execution_id")?).await?),
        get("/replication/executions/{execution_id}", "replication", system(Replication, Read), "The state of an execution.")
            .gives(of::<ReplicationExecution>);
    "stopReplication" => stop(ask).await,
        put("/replication/executions/{execution_id}", "replication", system(Replication, Create), "Stops an execution.");
    "listReplicationTasks" => tasks(ask).await,
        get("/replication/executions/{execution_id}/tasks", "replication", system(Replication, List), "The tasks of an execution: one for each repository.")
            .pages(of::<ReplicationTask>).with(&[text("sort"), text("status"), text("resource_type")]).surveys();
    "getReplicationLog" => log(ask).await,
        get("/replication/executions/{execution_id}/tasks/{task_id}/log", "replication", system(Replication, Read), "The log of a task.")
            .text();
};

fn number(ask: &ApiRequest<'_>, name: &str) -> Result<u64, Error> {
    Ok(ask.matched.id(name)?.unsigned_abs())
}

/// The order and the page that a request asks for.
fn order(ask: &ApiRequest<'_>) -> Result<ListQuery, Error> {
    let query = ask.call.query()?;
    let sort = crate::q::sort(query.one("sort")?.unwrap_or_default())?;
    Ok(ListQuery { filter: crate::q::Filter::parse("")?, sort, page: crate::paged::Page::read(&query)? })
}

/// Keeps the items that have the value of a parameter, if it is given. Harbor's clients say `Succeeded` too.
fn narrow<T>(
    ask: &ApiRequest<'_>,
    name: &'static str,
    items: &mut Vec<T>,
    of: impl Fn(&T) -> String,
) -> Result<(), Error> {
    if let Some(wanted) = ask.call.query()?.one(name)?.filter(|wanted| !wanted.is_empty()) {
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

async fn list(ask: &ApiRequest<'_>) -> Result<Response, Error> {
    let mut all = ask.call.services().replication.executions(ask.system()?).await?;
    narrow(ask, "policy_id", &mut all, |one| one.policy_id.to_string())?;
    narrow(ask, "status", &mut all, |one| one.status.as_str().to_owned())?;
    narrow(ask, "trigger", &mut all, |one| one.trigger.clone())?;
    let page = sorted::page(&order(ask)?, all.into_iter(), |one, key| {
        sort_field(key, one.id, one.status.as_str(), [Some(one.start_time), one.end_time])
    });
    page.respond(&ask.call.head.uri)
}

async fn start(ask: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked = ask.read().await?;
    let (services, permit) = (ask.call.services(), ask.permit_system(ask.system()?.permission())?);
    let id = services.replication.start_execution(&permit, asked, &ask.call.id).await?;
    let mut response = ApiRequest::json(&services.replication.execution(&permit, id).await?)?;
    *response.status_mut() = StatusCode::CREATED;
    let created = ask.created(&format!("{PREFIX}/replication/executions/{id}"));
    response.headers_mut().extend(created.headers().get(LOCATION).map(|place| (LOCATION, place.clone())));
    Ok(response)
}

async fn stop(ask: &ApiRequest<'_>) -> Result<Response, Error> {
    ask.call.services().replication.stop_execution(ask.system()?, number(ask, "execution_id")?, &ask.call.id).await?;
    Ok(ApiRequest::done())
}

async fn tasks(ask: &ApiRequest<'_>) -> Result<Response, Error> {
    let mut all = ask.call.services().replication.execution_tasks(ask.system()?, number(ask, "execution_id")?).await?;
    narrow(ask, "status", &mut all, |one| one.status.as_str().to_owned())?;
    narrow(ask, "resource_type", &mut all, |one| one.resource_type.clone())?;
    let page = sorted::page(&order(ask)?, all.into_iter(), |one, key| {
        sort_field(key, one.id, one.status.as_str(), [one.start_time, one.end_time])
    });
    page.respond(&ask.call.head.uri)
}

async fn log(ask: &ApiRequest<'_>) -> Result<Response, Error> {
    Ok(ApiRequest::text(
        ask.call
            .services()
            .replication
            .task_log(ask.system()?, number(ask, "execution_id")?, number(ask, "task_id")?)
            .await?,
    ))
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
