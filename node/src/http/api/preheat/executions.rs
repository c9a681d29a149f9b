//! The progress of a replication policy as Harbor's execution and tasks. A policy never ends, so it has one execution, with
//! one task for each site. The sites are asked for each answer. No state.

use ground::workers::aside::wait_aside;
use protocol::record::governed::PlacementPolicy;
use serde_json::json;
use wire::preheat::{PreheatExecution, PreheatMetrics, PreheatTask};
use wire::replication_status::{PolicyAtSite, ReplicationState as State};

use super::super::ask::Ask;
use super::super::q::Field;
use super::super::{elsewhere, error, sorted};
use super::{named_policy, translate};
use crate::http::Response;
use crate::http::error::Error;
use crate::registry::bringing::StatusQuery;

/// Harbor's states. An execution has the first that one of its tasks has.
const STATUSES: [&str; 6] = ["Running", "Error", "Pending", "Scheduled", "Stopped", "Success"];

const fn status(state: State) -> &'static str {
    match state {
        State::Complete => "Success",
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

/// The policy of the path, if the execution in the path is its own.
async fn policy_of_path(ask: &Ask<'_>) -> Result<PlacementPolicy, Error> {
    let policy = named_policy(ask).await?;
    if ask.matched.param("execution_id").is_some() && ask.matched.id("execution_id")? != i64::from(policy.id) {
        return Err(error::not_found("execution"));
    }
    Ok(policy)
}

async fn progress(ask: &Ask<'_>) -> Result<(PlacementPolicy, Vec<PolicyAtSite>), Error> {
    let (policy, permit) = (policy_of_path(ask).await?, ask.administrator()?);
    let query = StatusQuery { policy: Some(&policy.name), project: ask.matched.param("project_name"), metered: false };
    let asking = Box::pin(async {
        let turn = elsewhere::turn_to_ask_all(ask.call).await?;
        Ok::<_, Error>(ask.call.registry().replication_status(permit, query, turn).await)
    });
    let busy = |_| Error::too_many(2, "too many requests wait for other sites: try again in a moment");
    let found = wait_aside(asking).await.map_err(busy)??.into_iter().flat_map(|status| status.policies);
    let sites = found.filter(|status| status.id == policy.id).flat_map(|status| status.sites).collect();
    Ok((policy, sites))
}

fn execution(policy: &PlacementPolicy, sites: &[PolicyAtSite]) -> PreheatExecution {
    let count = |wanted: &str| sites.iter().filter(|site| status(site.state) == wanted).count();
    let trigger = match translate::trigger(policy).0 {
        "manual" => "MANUAL",
        "scheduled" => "SCHEDULE",
        _ => "EVENT",
    };
    PreheatExecution {
        id: policy.id,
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
        start_time: wire::time(policy.updated),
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

pub(super) async fn start(ask: &Ask<'_>) -> Result<Response, Error> {
    let policy = named_policy(ask).await?;
    if policy.disabled {
        return Err(error::bad_request("the policy is disabled: enable it first"));
    }
    let (named, turn) =
        ((&*policy.name, ask.matched.param("project_name")), elsewhere::turn_to_ask_all(ask.call).await?);
    let started = ask.call.registry().run_policy(ask.administrator()?, named, &ask.call.id, turn).await;
    started.ok_or_else(|| error::not_found("policy"))?;
    Ok(ask.created(&format!("{}/executions/{}", ask.call.path().trim_end_matches('/'), policy.id)))
}

pub(super) async fn stop(ask: &Ask<'_>) -> Result<Response, Error> {
    policy_of_path(ask).await?;
    Err(error::bad_request("each site follows a policy by itself, so there is no run to stop: disable the policy"))
}

pub(super) async fn list(ask: &Ask<'_>) -> Result<Response, Error> {
    let (list, (policy, sites)) = (ask.list()?, progress(ask).await?);
    let page = sorted::page(&list, [execution(&policy, &sites)].into_iter(), |execution, key| match key {
        "id" => Some(Field::Number(execution.id.into())),
        "status" => Some(Field::Text(&execution.status)),
        "trigger" => Some(Field::Text(&execution.trigger)),
        _ => None,
    });
    page.respond(&ask.call.head.uri)
}

pub(super) async fn get(ask: &Ask<'_>) -> Result<Response, Error> {
    let (policy, sites) = progress(ask).await?;
    Ask::json(&execution(&policy, &sites))
}

pub(super) async fn tasks(ask: &Ask<'_>) -> Result<Response, Error> {
    let (list, (policy, sites)) = (ask.list()?, progress(ask).await?);
    let task = |site: &PolicyAtSite| PreheatTask {
        id: task_id(site),
        execution_id: policy.id,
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
    page.respond(&ask.call.head.uri)
}

pub(super) async fn log(ask: &Ask<'_>) -> Result<Response, Error> {
    let (id, (_, sites)) = (ask.matched.id("task_id")?, progress(ask).await?);
    let site = sites.iter().find(|site| i64::from(task_id(site)) == id).ok_or_else(|| error::not_found("task"))?;
    let missing = site.lagging.iter().map(|image| {
        let error = image.error.as_ref().map(|error| format!(": {error}")).unwrap_or_default();
        format!("{}@{} is missing for {} s{error}", image.repository, image.digest, image.lag_seconds)
    });
    let lines = [summary(site)].into_iter().chain(site.last_error.clone()).chain(missing);
    Ok(Ask::text(lines.map(|line| line + "\n").collect::<String>()))
}
