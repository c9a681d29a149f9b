//! The routes of jobs and their schedules. All are for administrators: parameters and logs name private things.

use api_types::jobs::{JobInfo, JobLog, JobParameters, JobReport, JobRequest, JobSchedule, JobScheduleRequest};
use jobs::{JobError, JobWaitError, Jobs};
use server::Response;

use crate::error;
use crate::error::Error;
use crate::request::ApiRequest;
use crate::route::Need::Administrator;
use crate::route::{NO_PROJECT, Names, Param, Route, delete, get, of, post, put, routes};
use crate::rules::Effect;

pub(super) const ROUTES: &[Route] = routes! { |req|
    "listNodeJobs" => list(req),
        get("/mesh/jobs", "mesh", Administrator, "The jobs of this site, the newest first.")
            .pages(of::<JobInfo>).with(&[Param::text("kind", Names::Nothing)]);
    "startNodeJob" => start(req).await,
        post(Effect::Change, "/mesh/jobs", "mesh", Administrator, "Starts a job without waiting for it. Read-only mode allows only `backup`, `scrub`, `snapshot`, and a `gc` that deletes no untagged images.")
            .takes(of::<JobRequest>, NO_PROJECT).gives(of::<JobInfo>).despite_read_only();
    "getNodeJob" => ApiRequest::json(&jobs(req)?.get(id(req))?),
        get("/mesh/jobs/{job}", "mesh", Administrator, "The state, progress and result of a job.")
            .gives(of::<JobInfo>);
    "getNodeJobLog" => ApiRequest::json(&jobs(req)?.log(id(req))?),
        get("/mesh/jobs/{job}/log", "mesh", Administrator, "The newest lines of a job's log.")
            .gives(of::<JobLog>);
    "stopNodeJob" => ApiRequest::json(&req.call.services().admin.stop_job(req.administrator()?, id(req), &req.call.id).await?),
        post(Effect::Stop, "/mesh/jobs/{job}/stop", "mesh", Administrator, "Asks a job to stop.")
            .gives(of::<JobInfo>);
    "retryNodeJob" => retry(req).await,
        post(Effect::Change, "/mesh/jobs/{job}/retry", "mesh", Administrator, "Starts a new job like one that failed or was stopped. Read-only mode allows the same kinds as for a start.")
            .gives(of::<JobInfo>).despite_read_only();
    "reportNodeJob" => report(req).await,
        post(Effect::Maintenance, "/mesh/jobs/{job}/report", "mesh", Administrator, "Reports on a job whose work the client does, such as an import.")
            .takes(of::<JobReport>, NO_PROJECT).gives(of::<JobInfo>);
    "listJobSchedules" => ApiRequest::json(&jobs(req)?.schedules()),
        get("/mesh/job-schedules", "mesh", Administrator, "The kinds of jobs and their schedules at this site.")
            .gives(of::<Vec<JobSchedule>>).batched();
    "getJobSchedule" => ApiRequest::json(&jobs(req)?.schedule(kind(req))?),
        get("/mesh/job-schedules/{job_kind}", "mesh", Administrator, "The schedule of a kind of job.")
            .gives(of::<JobSchedule>).dry_run();
    "setJobSchedule" => { let wanted = req.read().await?; schedule(req, Some(wanted)).await },
        put(Effect::Change, "/mesh/job-schedules/{job_kind}", "mesh", Administrator, "Sets the schedule of a kind of job at this site.")
            .takes(of::<JobScheduleRequest>, NO_PROJECT).gives(of::<JobSchedule>).dry_run();
    "resetJobSchedule" => schedule(req, None).await,
        delete(Effect::Change, "/mesh/job-schedules/{job_kind}", "mesh", Administrator, "Returns to the configured schedule.")
            .gives(of::<JobSchedule>).dry_run();
};

fn jobs<'a>(req: &'a ApiRequest<'_>) -> Result<&'a Jobs, Error> {
    Ok(req.call.services().admin.jobs(req.administrator()?))
}

fn id<'a>(req: &'a ApiRequest<'_>) -> &'a str {
    req.matched.param("job").unwrap_or_default()
}

fn kind<'a>(req: &'a ApiRequest<'_>) -> &'a str {
    req.matched.param("job_kind").unwrap_or_default()
}

fn list(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let found = jobs(req)?.list(req.call.query()?.one("kind")?)?;
    req.list()?.page.of(found).respond(&req.call.head.uri)
}

/// Applies read-only mode. The table of routes can't, because the answer depends on the job.
fn check_read_only(req: &ApiRequest<'_>, kind: &str, parameters: &JobParameters) -> Result<(), Error> {
    let is_maintenance = jobs(req)?.is_maintenance(kind, parameters)?;
    server::read_only::refusal_of_change(req.call, is_maintenance).map_or(Ok(()), |refusal| Err(refusal.into()))
}

async fn retry(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let earlier = jobs(req)?.get(id(req))?;
    check_read_only(req, &earlier.kind, &earlier.parameters)?;
    ApiRequest::json(&req.call.services().admin.retry_job(req.administrator()?, id(req), &req.call.id).await?)
}

async fn start(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let request: JobRequest = req.read().await?;
    check_read_only(req, &request.kind, &request.parameters)?;
    ApiRequest::json(&req.call.services().admin.start_job(req.administrator()?, request, &req.call.id).await?)
}

async fn report(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let report = req.read().await?;
    ApiRequest::json(&jobs(req)?.report(id(req), report).await?)
}

async fn schedule(req: &ApiRequest<'_>, wanted: Option<JobScheduleRequest>) -> Result<Response, Error> {
    ApiRequest::json(
        &req.call.services().admin.schedule_job(req.administrator()?, kind(req), wanted, &req.call.id).await?,
    )
}

impl From<JobError> for Error {
    fn from(refusal: JobError) -> Self {
        match refusal {
            JobError::Unknown(text) => Self::absent("NOT_FOUND", text),
            JobError::Invalid(text) => error::bad_request(text),
            JobError::Denied(text) => error::denied(text),
            JobError::Conflict(text) => error::conflict(text),
            JobError::Busy(_) => Self::too_many(60, refusal.to_string()),
            JobError::ShuttingDown => Self::unavailable(10, refusal.to_string()),
            JobError::Meta(error) => error.into(),
            JobError::Lost(lost) => Self::internal(lost),
        }
    }
}

impl<E: Into<Self>> From<JobWaitError<E>> for Error {
    fn from(error: JobWaitError<E>) -> Self {
        match error {
            JobWaitError::Failed(error) => error.into(),
            JobWaitError::Job(error) => error.into(),
        }
    }
}
