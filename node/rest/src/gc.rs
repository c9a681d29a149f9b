//! Harbor's routes for garbage collection: a view on the jobs of the kind `gc`.

use std::collections::BTreeMap;

use api_types::jobs::{JobInfo, JobLog, JobParameters, JobState, JobTrigger};
use api_types::system::{ExecHistory, ScheduleReq, ScheduleTime, ScheduleTimeReq};
use api_types::{Time, time};
use auth::policy::Resource::GarbageCollection as Gc;
use auth::policy::Verb::{Create, List, Read, Stop, Update};
use jobs::JobTiming;
use lifecycle::GcOptions;
use protocol::Timestamp;
use serde_json::{Value, json};
use server::Response;

use crate::audit::purge;
use crate::error::Error;
use crate::q::Field;
use crate::request::ApiRequest;
use crate::route::{NO_PROJECT, Route, get, of, on_system, post, put, routes};
use crate::rules::Effect;
use crate::{error, sorted};

/// Harbor's name for this job type.
const JOB: &str = "GARBAGE_COLLECTION";

const ONE_WORKER: &str = "parameters.workers is kept, but garbage is collected by one worker";

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = routes! { |req|
    "getGCHistory" => history(req),
        get("/system/gc", "gc", on_system(Gc, List), "Past and running garbage collections at this site.")
            .lists(of::<ExecHistory>);
    "getGCSchedule" => schedule(req),
        get("/system/gc/schedule", "gc", on_system(Gc, Read), "The schedule of garbage collection at this site.")
            .gives(of::<ExecHistory>);
    "createGCSchedule" => order(req, true).await,
        post(Effect::Change, "/system/gc/schedule", "gc", on_system(Gc, Create), "Schedules garbage collection, or starts one now.")
            .takes(of::<ScheduleReq>, NO_PROJECT).creates();
    "updateGCSchedule" => order(req, false).await,
        put(Effect::Change, "/system/gc/schedule", "gc", on_system(Gc, Update), "Changes the schedule of garbage collection.")
            .takes(of::<ScheduleReq>, NO_PROJECT);
    "getGC" => ApiRequest::json(&shown(&run(req)?.0)),
        get("/system/gc/{gc_id}", "gc", on_system(Gc, Read), "One garbage collection.")
            .gives(of::<ExecHistory>);
    "stopGC" => { req.call.services().admin.stop_gc(req.system()?, number(req)?, &req.call.id).await?; Ok(ApiRequest::done()) },
        put(Effect::Stop, "/system/gc/{gc_id}", "gc", on_system(Gc, Stop), "Stops a garbage collection.");
    "getGCLog" => Ok(crate::job_service::log_text(&run(req)?.1)),
        get("/system/gc/{gc_id}/log", "gc", on_system(Gc, Read), "The log of one garbage collection.")
            .text();
};

fn number(req: &ApiRequest<'_>) -> Result<u64, Error> {
    u64::try_from(req.matched.id("gc_id")?).map_err(Error::internal)
}

fn run(req: &ApiRequest<'_>) -> Result<(JobInfo, JobLog), Error> {
    Ok(req.call.services().lifecycle.gc_run(req.system()?, number(req)?)?)
}

fn history(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let runs = req.call.services().lifecycle.gc_runs(req.system()?);
    list_runs(req, runs.iter().map(shown))
}

/// Answers with the page of runs that the request asks for.
pub(super) fn list_runs(req: &ApiRequest<'_>, runs: impl Iterator<Item = ExecHistory>) -> Result<Response, Error> {
    let page = sorted::page(&req.list()?, runs, |run, key| match key {
        "id" => Some(Field::Number(run.id)),
        "status" | "job_status" => Some(Field::Text(&run.job_status)),
        "trigger" | "job_kind" => Some(Field::Text(&run.job_kind)),
        "creation_time" | "start_time" => run.creation_time.timestamp().map(Field::at),
        "update_time" | "end_time" => run.update_time.timestamp().map(Field::at),
        _ => None,
    });
    page.respond(&req.call.head.uri)
}

/// Harbor's parameters of a job, with its result. The project is left out: the caller may not know of it.
fn job_parameters(parameters: &JobParameters, result: Option<&Value>) -> String {
    let mut shown = json!({
        "delete_untagged": parameters.contains_key("untagged_after"),
        "dry_run": parameters.contains_key("dry_run"),
        "workers": parameters.get("workers").unwrap_or(&json!(1)),
    });
    if let Some(result) = result {
        for (theirs, ours) in
            [("freed_space", "freed_bytes"), ("purged_blobs", "freed"), ("purged_manifests", "untagged")]
        {
            shown[theirs] = result[ours].clone();
        }
        let kept = [&result["coming"]["waiting"]["bytes"], &result["held"]["bytes"]];
        shown["kept_space"] = json!(kept.into_iter().filter_map(Value::as_u64).sum::<u64>());
    }
    shown.to_string()
}

fn shown(run: &JobInfo) -> ExecHistory {
    let kind = if run.trigger == JobTrigger::Manual { "Manual" } else { "Schedule" };
    let status = match run.state {
        JobState::Waiting => "Pending",
        JobState::Running => "Running",
        JobState::Succeeded => "Success",
        JobState::Stopped => "Stopped",
        JobState::Failed => "Error",
    };
    ExecHistory {
        id: api_types::number(run.number),
        job_name: JOB.into(),
        job_kind: kind.to_uppercase(),
        job_parameters: job_parameters(&run.parameters, run.result.as_ref()),
        schedule: Some(ScheduleTime { kind: kind.into(), ..ScheduleTime::default() }),
        job_status: status.into(),
        deleted: false,
        creation_time: time(Timestamp(run.created)),
        update_time: time(Timestamp(run.ended.unwrap_or(run.created))),
    }
}

fn schedule(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let Some((schedule, next)) = req.call.services().lifecycle.gc_schedule(req.system()?) else {
        return ApiRequest::json(&json!({}));
    };
    let (kind, cron) = schedule.as_harbor();
    ApiRequest::json(&ExecHistory {
        job_name: JOB.into(),
        job_kind: cron.clone(),
        job_parameters: job_parameters(&schedule.parameters.unwrap_or_default(), None),
        schedule: Some(ScheduleTime { kind, cron, next_scheduled_time: next.map_or(Time::NEVER, time) }),
        creation_time: time(schedule.created),
        update_time: time(schedule.updated),
        ..ExecHistory::default()
    })
}

/// Parses the GC options. Other parameters are ignored, because clients also send those of other job kinds.
fn options(given: &BTreeMap<String, Value>) -> Result<GcOptions, Error> {
    let value = |name: &str| given.get(name).filter(|value| !value.is_null());
    let flag = |name: &str| match value(name) {
        None => Ok(false),
        Some(flag) => {
            flag.as_bool().ok_or_else(|| error::bad_request(format!("parameters.{name} must be true or false")))
        }
    };
    let workers = value("workers").filter(|count| **count != 0).map(|count| {
        let count = count.as_u64().and_then(|count| u8::try_from(count).ok()).filter(|count| *count <= 10);
        count.ok_or_else(|| error::bad_request("parameters.workers must be a number from 1 to 10"))
    });
    Ok(GcOptions {
        delete_untagged: flag("delete_untagged")?,
        dry_run: flag("dry_run")?,
        workers: workers.transpose()?,
    })
}

/// Also reads an interval, as the default schedule is shown.
fn timing(schedule: Option<ScheduleTimeReq>) -> Result<(String, Option<JobTiming>), Error> {
    let custom = schedule.as_ref().filter(|schedule| schedule.kind.as_deref() == Some("Custom"));
    match custom.and_then(|schedule| schedule.cron.as_deref()?.strip_prefix("@every ")) {
        Some(interval) => Ok(("Custom".into(), Some(JobTiming::try_from(interval.to_owned())?))),
        None => purge::timing(schedule),
    }
}

async fn order(req: &mut ApiRequest<'_>, creates: bool) -> Result<Response, Error> {
    let asked: ScheduleReq = req.read().await?;
    let (services, permit, request) = (req.call.services(), req.system()?, &req.call.id);
    let options = options(&asked.parameters.unwrap_or_default())?;
    let (place, kept) = match timing(asked.schedule)? {
        (_, None) => {
            let kept = services.lifecycle.gc_delay(permit).await;
            (services.lifecycle.begin_gc(permit, options, request).await?.number.to_string(), kept)
        }
        (label, Some(when)) => {
            services.lifecycle.set_gc_schedule(permit, (label, when), options, request).await?;
            ("schedule".to_owned(), None)
        }
    };
    let response = if creates { req.created(&format!("/api/v2.0/system/gc/{place}")) } else { ApiRequest::done() };
    Ok(ApiRequest::ignoring(ApiRequest::warning(response, kept.as_deref()), &[(options.workers > Some(1), ONE_WORKER)]))
}
