//! Harbor's routes for purges of the audit log: a view on the jobs of the kind `audit-purge`.

use std::collections::BTreeMap;

use api_types::Time;
use api_types::jobs::{JobInfo, JobLog, JobParameters, JobState, JobTrigger};
use api_types::system::{ExecHistory, ScheduleReq, ScheduleTime, ScheduleTimeReq};
use jobs::{JobTiming, StoredSchedule};
use protocol::Timestamp;
use serde_json::Value;
use server::Response;
use storage::audit::{LONGEST_RETENTION, PurgeParameters};

use super::shown;
use crate::error;
use crate::error::Error;
use crate::request::ApiRequest;

/// Harbor's name for this job type.
const JOB: &str = "PURGE_AUDIT_LOG";

/// Longest list of types or operations, in bytes. All existing ones fit several times.
const MAX_WORDS: usize = 4096;

/// Harbor accepts a schedule without a type and changes nothing.
const UNCHANGED: &str = "schedule.type is missing: nothing was changed";

const HERE: &str = "/api/v2.0/system/purgeaudit";

pub(crate) fn get_purge_history(req: &ApiRequest<'_>) -> Result<Response, Error> {
    crate::gc::list_runs(req, req.call.services().lifecycle.purges(req.system()?).iter().map(job))
}

pub(crate) fn get_purge_job(req: &ApiRequest<'_>) -> Result<Response, Error> {
    ApiRequest::json(&job(&run(req)?.0))
}

pub(crate) fn get_purge_job_log(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (run, log) = run(req)?;
    let head = format!("{} purge {} of {}\n", api_types::time(Timestamp(run.created)), run.number, run.started_by);
    let lines = log.lines.iter().map(|line| format!("{} {}\n", api_types::time(Timestamp(line.at)), line.text));
    Ok(ApiRequest::text(std::iter::once(head).chain(lines).collect::<String>()))
}

pub(crate) async fn stop_purge(req: &ApiRequest<'_>) -> Result<Response, Error> {
    if req.call.services().lifecycle.stop_purge(req.system()?, id(req)?).await {
        return Ok(ApiRequest::done());
    }
    Err(error::not_found("purge"))
}

pub(crate) fn get_purge_schedule(req: &ApiRequest<'_>) -> Result<Response, Error> {
    match req.call.services().lifecycle.purge_schedule(req.system()?) {
        Some((schedule, next)) => ApiRequest::json(&planned(schedule, next)),
        None => ApiRequest::json(&BTreeMap::<String, Value>::new()),
    }
}

pub(crate) async fn create_purge_schedule(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked = req.read().await?;
    let id = schedule(req, asked).await?;
    Ok(req.created(&format!("{HERE}/{id}")))
}

pub(crate) async fn update_purge_schedule(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: ScheduleReq = req.read().await?;
    if asked.schedule.as_ref().is_some_and(|when| when.kind.as_deref().is_none_or(str::is_empty)) {
        return Ok(ApiRequest::warning(ApiRequest::done(), Some(UNCHANGED)));
    }
    schedule(req, asked).await?;
    Ok(ApiRequest::done())
}

fn id(req: &ApiRequest<'_>) -> Result<u64, Error> {
    u64::try_from(req.matched.id("purge_id")?).map_err(Error::internal)
}

fn run(req: &ApiRequest<'_>) -> Result<(JobInfo, JobLog), Error> {
    req.call.services().lifecycle.purge(req.system()?, id(req)?).ok_or_else(|| error::not_found("purge"))
}

/// A client's request to run or schedule a purge.
enum Wish {
    Now(PurgeParameters),
    Schedule { label: String, when: JobTiming, parameters: Option<PurgeParameters> },
}

/// Starts a purge or sets the schedule. Returns the number of the purge, or 0.
async fn schedule(req: &ApiRequest<'_>, asked: ScheduleReq) -> Result<u64, Error> {
    let (services, permit, request) = (req.call.services(), req.system()?, &req.call.id);
    match read(asked)? {
        Wish::Now(parameters) => Ok(services.lifecycle.begin_purge(permit, parameters, request).await?.number),
        Wish::Schedule { label, when, parameters } => {
            services.lifecycle.set_purge_schedule(permit, label, when, parameters, request).await?;
            Ok(0)
        }
    }
}

/// Reads Harbor's schedule: its type, and its times unless it asks for a run now.
pub(crate) fn timing(schedule: Option<ScheduleTimeReq>) -> Result<(String, Option<JobTiming>), Error> {
    let schedule = schedule.ok_or_else(|| error::bad_request("schedule is missing"))?;
    let label = schedule.kind.unwrap_or_default();
    let usual = match label.as_str() {
        "Hourly" => "0 0 * * * *",
        "Daily" => "0 0 0 * * *",
        "Weekly" => "0 0 0 * * 0",
        "Custom" => "",
        "Manual" => return Ok((label, None)),
        "None" => return Ok((label, Some(JobTiming::Off))),
        _ => return Err(error::bad_request("schedule.type must be Hourly, Daily, Weekly, Custom, Manual or None")),
    };
    let cron = schedule.cron.as_deref().filter(|cron| !cron.is_empty()).unwrap_or(usual);
    let when = JobTiming::cron(cron).map_err(|error| error::bad_request(format!("schedule.cron: {error}")))?;
    Ok((label, Some(when)))
}

fn read(asked: ScheduleReq) -> Result<Wish, Error> {
    let given = asked.parameters.unwrap_or_default();
    Ok(match timing(asked.schedule)? {
        (_, None) => Wish::Now(parameters(&given)?),
        (label, Some(JobTiming::Off)) => Wish::Schedule { label, when: JobTiming::Off, parameters: None },
        (label, Some(when)) => Wish::Schedule { label, when, parameters: Some(parameters(&given)?) },
    })
}

fn parameters(given: &BTreeMap<String, Value>) -> Result<PurgeParameters, Error> {
    let text = |name: &str| match given.get(name) {
        None | Some(Value::Null) => Ok(String::new()),
        // Every run in the history keeps it.
        Some(Value::String(text)) if text.len() <= MAX_WORDS => Ok(text.clone()),
        Some(_) => Err(error::bad_request(format!(
            "parameters.{name} must be a comma-separated string of at most {MAX_WORDS} bytes"
        ))),
    };
    let hours = given.get("audit_retention_hour").and_then(Value::as_u64).and_then(|hours| u32::try_from(hours).ok());
    let hours = hours.filter(|hours| *hours <= LONGEST_RETENTION).ok_or_else(|| {
        error::bad_request(format!(
            "parameters.audit_retention_hour must be a number of hours, at most {LONGEST_RETENTION}"
        ))
    })?;
    let dry_run = match given.get("dry_run") {
        None | Some(Value::Null) => false,
        Some(Value::Bool(flag)) => *flag,
        Some(_) => return Err(error::bad_request("parameters.dry_run must be true or false")),
    };
    let (include_event_types, include_operations) = (text("include_event_types")?, text("include_operations")?);
    let parameters = PurgeParameters { audit_retention_hour: hours, include_event_types, include_operations, dry_run };
    parameters.check().map_err(|wrong| error::bad_request(format!("parameters.{wrong}")))?;
    Ok(parameters)
}

/// Clients get the parameters as a text, so the fields keep a fixed order.
fn job_parameters(parameters: JobParameters) -> String {
    let typed = serde_json::from_value::<PurgeParameters>(parameters.into());
    typed.and_then(|typed| serde_json::to_string(&typed)).unwrap_or_default()
}

fn job(run: &JobInfo) -> ExecHistory {
    let kind = if run.trigger == JobTrigger::Manual { "Manual" } else { "Schedule" };
    ExecHistory {
        id: api_types::number(run.number),
        job_name: JOB.into(),
        job_kind: kind.to_uppercase(),
        job_parameters: job_parameters(run.parameters.clone()),
        schedule: Some(ScheduleTime { kind: kind.into(), cron: String::new(), next_scheduled_time: Time::NEVER }),
        job_status: match run.state {
            JobState::Waiting | JobState::Running => "Running",
            JobState::Succeeded => "Success",
            JobState::Stopped => "Stopped",
            JobState::Failed => "Error",
        }
        .into(),
        deleted: false,
        creation_time: shown(Timestamp(run.created)),
        update_time: shown(Timestamp(run.ended.unwrap_or(run.created))),
    }
}

fn planned(schedule: StoredSchedule, next: Option<Timestamp>) -> ExecHistory {
    let (kind, cron) = schedule.as_harbor();
    ExecHistory {
        id: 0,
        job_name: JOB.into(),
        job_kind: cron.clone(),
        job_parameters: job_parameters(schedule.parameters.unwrap_or_default()),
        schedule: Some(ScheduleTime { kind, cron, next_scheduled_time: next.map_or(Time::NEVER, shown) }),
        job_status: String::new(),
        deleted: false,
        creation_time: shown(schedule.created),
        update_time: shown(schedule.updated),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn asked(value: Value) -> Result<(String, PurgeParameters), u16> {
        let asked: ScheduleReq = serde_json::from_value(value).unwrap();
        Ok(match read(asked).map_err(|error| error.status().as_u16())? {
            Wish::Now(parameters) => ("now".into(), parameters),
            Wish::Schedule { when, parameters, .. } => (when.into(), parameters.unwrap_or_default()),
        })
    }

    fn plan(kind: &str, cron: &str) -> Value {
        let parameters =
            json!({ "audit_retention_hour": 240, "include_event_types": "create_artifact", "dry_run": true });
        json!({ "schedule": { "type": kind, "cron": cron }, "parameters": parameters })
    }

    #[test]
    fn a_schedule_has_the_usual_turns_unless_it_names_its_own() {
        for (kind, given, cron) in [
            ("Hourly", "", "0 0 * * * *"),
            ("Daily", "0 30 2 * * *", "0 30 2 * * *"),
            ("Weekly", "", "0 0 0 * * 0"),
            ("Custom", "0 0 3 * * *", "0 0 3 * * *"),
            ("None", "", "off"),
        ] {
            assert_eq!(asked(plan(kind, given)).unwrap().0, cron, "{kind}");
        }
        assert!(asked(plan("Manual", "")).unwrap().1.dry_run);
        for bad in [plan("Custom", ""), plan("Custom", "every so often"), plan("Schedule", "0 0 0 * * *"), plan("", "")]
        {
            assert_eq!(asked(bad), Err(400));
        }
        assert_eq!(asked(json!({ "parameters": {} })), Err(400));
    }

    #[test]
    fn what_would_purge_nothing_or_something_else_than_meant_is_refused() {
        for (name, value) in [
            ("audit_retention_hour", Value::Null),
            ("audit_retention_hour", json!(240_001)),
            ("audit_retention_hour", json!(-1)),
            ("audit_retention_hour", json!("240")),
            ("include_event_types", Value::Null),
            ("include_event_types", json!(" , ")),
            ("include_event_types", json!("create_artifact,fly_artifact")),
            ("include_event_types", json!(["create_artifact"])),
            ("dry_run", json!("yes")),
        ] {
            let mut bad = plan("Manual", "");
            bad["parameters"][name] = value.clone();
            assert_eq!(asked(bad), Err(400), "{name}: {value}");
        }
        assert!(
            asked(json!({ "schedule": { "type": "Manual" }, "parameters": {
            "audit_retention_hour": 0, "include_operations": "pull" } }))
            .is_ok()
        );
    }

    #[test]
    fn the_name_of_an_operation_purges_its_types() {
        for (words, purged) in [("push", "create_artifact"), ("Pull", "pull_artifact pull_tag pull_blob")] {
            let mut one = plan("Manual", "");
            one["parameters"]["include_event_types"] = json!(words);
            let types = asked(one).unwrap().1.rules(Timestamp(0)).types;
            assert_eq!(types.into_iter().map(|of| of.name()).collect::<Vec<_>>().join(" "), purged);
        }
    }

    proptest! {
        #[test]
        fn any_text_is_evaluated(kind in ".{0,12}", cron in ".{0,30}", types in ".{0,40}", hours: i64) {
            let mut one = plan(&kind, &cron);
            one["parameters"]["include_event_types"] = json!(types);
            one["parameters"]["audit_retention_hour"] = json!(hours);
            let _ = asked(one);
        }
    }
}
