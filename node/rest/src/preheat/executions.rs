//! The progress of a replication policy as Harbor's executions and tasks. Each manual start is an execution, and an
//! automatic policy has one more, which never ends. All show the present state, with one task for each site. The sites
//! are queried for each request.

use api_types::preheat::{PreheatExecution, PreheatMetrics, PreheatTask};
use api_types::replication_status::{PolicyAtSite, ReplicationState as State};
use base::workers::slot_pools::without_slot;
use placement::StatusQuery;
use protocol::Timestamp;
use protocol::record::governed::PlacementPolicy;
use serde_json::json;
use server::Response;

use super::{named_policy, translate};
use crate::error::Error;
use crate::q::Field;
use crate::request::ApiRequest;
use crate::{error, forwarding, sorted};

/// Harbor's states. An execution has the first that one of its tasks has.
const STATUSES: [&str; 6] = ["Running", "Error", "Pending", "Scheduled", "Stopped", "Success"];

const fn status(state: State) -> &'static str {
    match state {
        State::Complete | State::Refused => "Success",
        State::Copying | State::CatchingUp => "Running",
        State::WaitingForWindow | State::WaitingForSchedule => "Scheduled",
        State::Stopped | State::Disabled => "Stopped",
        State::DiskFull
        | State::NoSource
        | State::NoPlatform
        | State::Failing
        | State::Unreadable
        | State::OldVersion => "Error",
        State::Queued | State::WaitingForRegion | State::BudgetUsed | State::Away | State::NotAsked | State::Silent => {
            "Pending"
        }
    }
}

/// The id, trigger and start of an execution.
type Origin = (u32, &'static str, Timestamp);

/// The executions of a policy, the newest first.
fn origins(req: &ApiRequest<'_>, policy: &PlacementPolicy) -> Result<Vec<Origin>, Error> {
    let starts = req.call.services().placement.preheat_starts(req.administrator()?, policy)?;
    let standing = match translate::trigger(policy).0 {
        "manual" => None,
        "scheduled" => Some((policy.id, "SCHEDULE", policy.updated)),
        _ => Some((policy.id, "EVENT", policy.updated)),
    };
    Ok(starts.iter().map(|start| (start.id, "MANUAL", start.at)).chain(standing).collect())
}

/// The policy and the execution that the path names.
async fn named_execution(req: &ApiRequest<'_>) -> Result<(PlacementPolicy, Origin), Error> {
    let (policy, id) = (named_policy(req).await?, req.matched.id("execution_id")?);
    let origin = origins(req, &policy)?.into_iter().find(|origin| i64::from(origin.0) == id);
    Ok((policy, origin.ok_or_else(|| error::not_found("execution"))?))
}

async fn progress(req: &ApiRequest<'_>, policy: &PlacementPolicy) -> Result<Vec<PolicyAtSite>, Error> {
    let permit = req.administrator()?;
    let query = StatusQuery {
        policy: Some(&policy.name),
        project: req.matched.param("project_name"),
        reach: placement::Reach::Unmetered,
    };
    let asking = Box::pin(async {
        let turn = forwarding::turn_to_ask_all(req.call).await?;
        Ok::<_, Error>(req.call.services().placement.replication_status(permit, query, turn).await)
    });
    let busy = |_| Error::too_many(2, "too many requests wait for other sites: try again in a moment");
    let found = without_slot(asking).await.map_err(busy)??.into_iter().flat_map(|status| status.policies);
    Ok(found.filter(|status| status.id == policy.id).flat_map(|status| status.sites).collect())
}

fn execution(policy: &PlacementPolicy, (id, trigger, start): Origin, sites: &[PolicyAtSite]) -> PreheatExecution {
    let count = |wanted: &str| sites.iter().filter(|site| status(site.state) == wanted).count();
    PreheatExecution {
        id,
        vendor_type: "P2P_PREHEAT".into(),
        vendor_id: policy.id,
        status: STATUSES.into_iter().find(|status| count(status) > 0).unwrap_or("Success").into(),
        status_message: format!("complete at {} of {} sites", count("Success"), sites.len()),
        metrics: PreheatMetrics {
            task_count: sites.len(),
            success_task_count: count("Success"),
            error_task_count: count("Error"),
            pending_task_count: count("Pending"),
            running_task_count: count("Running"),
            scheduled_task_count: count("Scheduled"),
            stopped_task_count: count("Stopped"),
        },
        trigger: trigger.into(),
        start_time: api_types::time(start),
    }
}

/// A positive number that stays the same when other sites come and go.
fn task_id(site: &PolicyAtSite) -> u32 {
    let mut sum = flate2::Crc::new();
    sum.update(site.site.as_bytes());
    (sum.sum() >> 1).max(1)
}

fn summary(site: &PolicyAtSite) -> String {
    format!("{}: {}; it holds {} of {} images", site.site, site.state.words(), site.held, site.wanted)
}

pub(super) async fn start(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let policy = named_policy(req).await?;
    if policy.disabled {
        return Err(error::bad_request("the policy is disabled: enable it first"));
    }
    let (named, turn) =
        ((&*policy.name, req.matched.param("project_name")), forwarding::turn_to_ask_all(req.call).await?);
    let started = req.call.services().placement.run_policy(req.administrator()?, named, &req.call.id, turn).await;
    started.ok_or_else(|| error::not_found("policy"))?;
    let id = req.call.services().placement.add_preheat_start(req.administrator()?, &policy).await?;
    Ok(req.created(&format!("{}/executions/{id}", req.call.path().trim_end_matches('/'))))
}

pub(super) async fn stop(req: &ApiRequest<'_>) -> Result<Response, Error> {
    named_execution(req).await?;
    Err(error::bad_request("each site follows a policy by itself, so there is no run to stop: disable the policy"))
}

pub(super) async fn list(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (list, policy) = (req.list()?, named_policy(req).await?);
    let (origins, sites) = (origins(req, &policy)?, progress(req, &policy).await?);
    let executions = origins.into_iter().map(|origin| execution(&policy, origin, &sites));
    let page = sorted::page(&list, executions, |execution, key| match key {
        "start_time" => execution.start_time.timestamp().map(Field::at),
        "id" => Some(Field::Number(execution.id.into())),
        "status" => Some(Field::Text(&execution.status)),
        "trigger" => Some(Field::Text(&execution.trigger)),
        _ => None,
    });
    page.respond(&req.call.head.uri)
}

pub(super) async fn get(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (policy, origin) = named_execution(req).await?;
    ApiRequest::json(&execution(&policy, origin, &progress(req, &policy).await?))
}

pub(super) async fn tasks(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (list, (policy, (execution_id, ..))) = (req.list()?, named_execution(req).await?);
    let sites = progress(req, &policy).await?;
    let task = |site: &PolicyAtSite| PreheatTask {
        id: task_id(site),
        execution_id,
        status: status(site.state).into(),
        status_message: summary(site),
        extra_attrs: [
            ("site".into(), json!(site.site)),
            ("wanted".into(), json!(site.wanted)),
            ("held".into(), json!(site.held)),
            ("pending_bytes".into(), json!(site.pending_bytes)),
        ]
        .into(),
    };
    let page = sorted::page(&list, sites.iter().map(task), |task, key| match key {
        "id" => Some(Field::Number(task.id.into())),
        "status" => Some(Field::Text(&task.status)),
        _ => None,
    });
    page.respond(&req.call.head.uri)
}

pub(super) async fn log(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (id, (policy, _)) = (req.matched.id("task_id")?, named_execution(req).await?);
    let sites = progress(req, &policy).await?;
    let site = sites.iter().find(|site| i64::from(task_id(site)) == id).ok_or_else(|| error::not_found("task"))?;
    let missing = site.lagging.iter().map(|image| {
        let error = image.error.as_ref().map(|error| format!(": {error}")).unwrap_or_default();
        format!("{}@{} is missing for {} s{error}", image.repository, image.digest, image.lag_seconds)
    });
    let lines = [summary(site)].into_iter().chain(site.last_error.clone()).chain(missing);
    Ok(ApiRequest::text(lines.map(|line| line + "\n").collect::<String>()))
}
