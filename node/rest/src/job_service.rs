//! Harbor's routes of the job service and of schedules: views on the jobs of this site.

use api_types::job_service::{
    JobQueue, JobWorker, QueueAction, QueueActionReq, ScheduleTask, SchedulerStatus, WorkerPool,
};
use api_types::jobs::JobLog;
use auth::policy::Resource::JobserviceMonitor as Monitor;
use auth::policy::Verb::{List, Stop};
use protocol::Timestamp;
use server::Response;

use crate::error;
use crate::error::Error;
use crate::request::ApiRequest;
use crate::route::Need::Administrator;
use crate::route::{NO_PROJECT, Route, get, of, on_system, put, routes};
use crate::rules::Effect;

const NO_QUEUES: &str = "scans of single images and webhook deliveries go on, because they have no job queue; the \
    setting notification_enable switches webhooks off";

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = routes! { |req|
    "getWorkerPools" => ApiRequest::json(&[req.call.services().admin.worker_pool(req.system()?)]),
        get("/jobservice/pools", "jobservice", on_system(Monitor, List), "This site, as the one pool of workers.")
            .gives(of::<Vec<WorkerPool>>);
    "getWorkers" => workers(req),
        get("/jobservice/pools/{pool_id}/workers", "jobservice", on_system(Monitor, List), "The running jobs. The pool is the name of this site, or `all`.")
            .gives(of::<Vec<JobWorker>>);
    "stopRunningJob" => { req.call.services().admin.stop_running(req.system()?, named(req, "job_id"), &req.call.id).await?; Ok(ApiRequest::done()) },
        put(Effect::Stop, "/jobservice/jobs/{job_id}", "jobservice", on_system(Monitor, Stop), "Stops a job, or with `all` every running one.");
    "actionGetJobLog" => Ok(log_text(&req.call.services().admin.jobs(req.administrator()?).log(named(req, "job_id"))?)),
        get("/jobservice/jobs/{job_id}/log", "jobservice", Administrator, "The log of a job.")
            .text();
    "listJobQueues" => ApiRequest::json(&req.call.services().admin.job_queues(req.system()?)),
        get("/jobservice/queues", "jobservice", on_system(Monitor, List), "The waiting jobs of each kind.")
            .gives(of::<Vec<JobQueue>>);
    "actionPendingJobs" => steer(req).await,
        put(Effect::Stop, "/jobservice/queues/{job_type}", "jobservice", on_system(Monitor, Stop), "Stops the waiting jobs of a kind, or pauses or resumes it. The type can also be `all` or `SCHEDULER`.")
            .takes(of::<QueueActionReq>, NO_PROJECT);
    "listSchedules" => req.list()?.page.of(req.call.services().admin.schedule_tasks(req.system()?)).respond(&req.call.head.uri),
        get("/schedules", "schedule", on_system(Monitor, List), "The schedules of this site that are on.")
            .pages(of::<ScheduleTask>);
    "getSchedulePaused" => ApiRequest::json(&SchedulerStatus { paused: req.call.services().admin.is_schedule_paused(req.system()?, named(req, "job_type"))? }),
        get("/schedules/{job_type}/paused", "schedule", on_system(Monitor, List), "Whether the schedule of a kind is paused, or with `all` every one.")
            .gives(of::<SchedulerStatus>);
};

fn named<'a>(req: &'a ApiRequest<'_>, variable: &str) -> &'a str {
    req.matched.param(variable).unwrap_or_default()
}

/// A log as Harbor's clients get it.
pub(super) fn log_text(log: &JobLog) -> Response {
    let dropped = (log.dropped > 0).then(|| format!("({} earlier lines were dropped)\n", log.dropped));
    let lines = log.lines.iter().map(|line| format!("{} {}\n", api_types::time(Timestamp(line.at)), line.text));
    ApiRequest::text(dropped.into_iter().chain(lines).collect::<String>())
}

fn workers(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (services, permit, pool) = (req.call.services(), req.system()?, named(req, "pool_id"));
    if pool != "all" && pool != services.admin.worker_pool(permit).worker_pool_id {
        return Err(error::not_found("pool"));
    }
    ApiRequest::json(&services.admin.job_workers(permit))
}

async fn steer(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let QueueActionReq { action } = req.read().await?;
    let queue = named(req, "job_type");
    req.call.services().admin.steer_queue(req.system()?, queue, action, &req.call.id).await?;
    let is_partial = queue.eq_ignore_ascii_case("all") && action != QueueAction::Resume;
    Ok(ApiRequest::warning(ApiRequest::done(), is_partial.then_some(NO_QUEUES)))
}
