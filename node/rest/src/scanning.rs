//! The routes of scans: of one artifact, and of all.

use api_types::scanning::{ImageScan, ScanAllMetrics, ScanRequest, ScanType, VerdictKey};
use api_types::system::{Schedule, ScheduleReq, ScheduleTime};
use api_types::{Time, time};
use auth::policy::{ProjectPermit, Resource, Verb};
use http::StatusCode;
use protocol::{Reference, RepositoryName, Timestamp};
use scanning::ScanRefusal;
use server::Response;

use crate::audit::purge::timing;
use crate::content::{reference, repository};
use crate::error;
use crate::error::Error;
use crate::request::ApiRequest;
use crate::route::Need::{Handler, LoggedIn};
use crate::route::{NO_PROJECT, Route, get, of, on_project, on_system, post, put, routes};
use crate::rules::Effect;

/// The longest body of a request to start or stop a scan.
const MAX_REQUEST: usize = 1024;

pub(super) const ROUTES: &[Route] = routes! { |req|
    "scanArtifact" => scan(req).await,
        post(Effect::Change, "/projects/{project_name}/repositories/{repository_name}/artifacts/{reference}/scan", "scan", Handler, "Scans an image, or each image of an index. Needs `scan:create`, or `sbom:create` for an SBOM.")
            .takes(of::<ScanRequest>, NO_PROJECT).accepts().audited();
    "stopScanArtifact" => stop(req).await,
        post(Effect::Stop, "/projects/{project_name}/repositories/{repository_name}/artifacts/{reference}/scan/stop", "scan", Handler, "Stops the scans of an artifact at this site. Needs `scan:stop`, or `sbom:stop` for an SBOM.")
            .takes(of::<ScanRequest>, NO_PROJECT).accepts().audited();
    "getReportLog" => log(req).await,
        get("/projects/{project_name}/repositories/{repository_name}/artifacts/{reference}/scan/{report_id}/log", "scan", on_project(Resource::Scan, Verb::Read), "The log of an image's latest scan at this site.")
            .text().list_queries();
    "listImageScans" => ApiRequest::json(&req.call.services().scanning.scans_of_artifact(req.project()?, &repository(req)?, &reference(req)?).await?),
        get("/mesh/projects/{project_name}/repositories/{repository_name}/artifacts/{reference}/scans", "mesh", on_project(Resource::Scan, Verb::Read), "The state of the scan and the verdict of an image, or of each image of an index.")
            .gives(of::<Vec<ImageScan>>).list_queries();
    "getVerdictKey" => ApiRequest::json(&req.call.services().scanning.verdict_key().await?),
        get("/mesh/verdict-key", "mesh", LoggedIn, "The public key of the verdicts that this site publishes as signed statements.")
            .gives(of::<VerdictKey>);
    "getScanAllSchedule" => get_schedule(req),
        get("/system/scanAll/schedule", "scanAll", on_system(Resource::ScanAll, Verb::Read), "This site's schedule for scanning all images.")
            .gives(of::<Schedule>);
    "createScanAllSchedule" => { schedule(req, true).await?; Ok(req.created("/api/v2.0/system/scanAll/schedule")) },
        post(Effect::Change, "/system/scanAll/schedule", "scanAll", on_system(Resource::ScanAll, Verb::Create), "Schedules scans of all images, or starts one now.")
            .takes(of::<ScheduleReq>, NO_PROJECT).creates();
    "updateScanAllSchedule" => { schedule(req, false).await?; Ok(ApiRequest::done()) },
        put(Effect::Change, "/system/scanAll/schedule", "scanAll", on_system(Resource::ScanAll, Verb::Update), "Changes the schedule for scanning all images.")
            .takes(of::<ScheduleReq>, NO_PROJECT);
    "stopScanAll" => stop_all(req).await,
        post(Effect::Stop, "/system/scanAll/stop", "scanAll", on_system(Resource::ScanAll, Verb::Stop), "Stops the scan of all images.")
            .accepts();
    "getLatestScanAllMetrics" => ApiRequest::json(&req.call.services().scanning.scan_all_metrics(req.system()?, false)),
        get("/scans/all/metrics", "scanAll", on_system(Resource::ScanAll, Verb::Read), "The progress of the latest scan of all images.")
            .gives(of::<ScanAllMetrics>);
    "getLatestScheduledScanAllMetrics" => ApiRequest::json(&req.call.services().scanning.scan_all_metrics(req.system()?, true)),
        get("/scans/schedule/metrics", "scanAll", on_system(Resource::ScanAll, Verb::Read), "The progress of the latest scheduled scan of all images.")
            .gives(of::<ScanAllMetrics>);
};

/// Reads a request about a scan. The body, which may be empty, says which permit it needs.
async fn order(
    req: &mut ApiRequest<'_>,
    verb: Verb,
) -> Result<(ProjectPermit, RepositoryName, Reference, ScanType), Error> {
    req.logged_in()?;
    let body = req.call.short_body(req.body, MAX_REQUEST).await?;
    let request = if body.is_empty() { Ok(None) } else { req.parse::<Option<ScanRequest>>(&body) };
    let kind = request.as_ref().ok().and_then(|request| request.as_ref()?.scan_type).unwrap_or_default();
    let permit = req.permit_of_path(scanning::Scanning::scan_permission(kind, verb))?;
    request?;
    let name = format!("{}/{}", permit.name(), req.matched.param("repository_name").unwrap_or_default());
    Ok((permit, name.parse().map_err(|_| error::not_found("repository"))?, reference(req)?, kind))
}

async fn scan(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let (permit, name, reference, kind) = order(req, Verb::Create).await?;
    req.call.services().scanning.begin_scan(&permit, &name, &reference, kind).await?;
    Ok(ApiRequest::status(StatusCode::ACCEPTED))
}

async fn stop(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let (permit, name, reference, kind) = order(req, Verb::Stop).await?;
    req.call.services().scanning.stop_scan(&permit, &name, &reference, kind).await?;
    Ok(ApiRequest::status(StatusCode::ACCEPTED))
}

async fn log(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (name, reference, report) =
        (repository(req)?, reference(req)?, req.matched.param("report_id").unwrap_or_default());
    let lines = req.call.services().scanning.scan_log(req.project()?, &name, &reference, report).await?;
    let lines = lines.ok_or_else(|| error::not_found("report"))?;
    let lines = lines.iter().map(|line| format!("{} {}\n", time(Timestamp(line.at)), line.text));
    Ok(ApiRequest::text(lines.collect::<String>()))
}

fn get_schedule(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let Some((schedule, next)) = req.call.services().scanning.scan_all_schedule(req.system()?) else {
        return ApiRequest::json(&Schedule::default());
    };
    let (kind, cron) = schedule.as_harbor();
    ApiRequest::json(&Schedule {
        creation_time: time(schedule.created),
        update_time: time(schedule.updated),
        schedule: Some(ScheduleTime { kind, cron, next_scheduled_time: next.map_or(Time::NEVER, time) }),
        ..Schedule::default()
    })
}

async fn schedule(req: &mut ApiRequest<'_>, may_start: bool) -> Result<(), Error> {
    let asked: ScheduleReq = req.read().await?;
    let (services, permit, request) = (req.call.services(), req.system()?, &req.call.id);
    match timing(asked.schedule)? {
        (label, Some(when)) => Ok(services.scanning.schedule_scan_all(permit, label, when, request).await?),
        (_, None) if may_start => Ok(services.scanning.begin_scan_all(permit, request).await?),
        (_, None) => Err(error::bad_request("schedule.type Manual starts a scan: send it with POST")),
    }
}

async fn stop_all(req: &ApiRequest<'_>) -> Result<Response, Error> {
    if req.call.services().scanning.stop_scan_all(req.system()?, &req.call.id).await {
        return Ok(ApiRequest::status(StatusCode::ACCEPTED));
    }
    Err(error::bad_request("no scan of all images is running at this site"))
}

impl From<ScanRefusal> for Error {
    fn from(refusal: ScanRefusal) -> Self {
        match refusal {
            ScanRefusal::NoImage | ScanRefusal::NotRunning | ScanRefusal::SbomInCache => {
                error::bad_request(refusal.to_string())
            }
            ScanRefusal::Full => Self::too_many(60, refusal.to_string()),
            ScanRefusal::Obstacle(obstacle) => error::precondition(obstacle.to_string()),
            ScanRefusal::Shelf(error) => error.into(),
            ScanRefusal::Job(error) => error.into(),
        }
    }
}
