//! Import of a Harbor's schedules and banner. Each is imported unless an administrator has set it here.

use api_types::jobs::JobSchedule;
use serde_json::{Value, json};

use crate::apply::{Taken, Takeover};
use crate::connection::{Connection, SHORT};
use crate::failure::{Code, Failure};
use crate::plain::line;
use crate::transport::{API, raw};

/// The kind of job here, and Harbor's path of its schedule.
const SCHEDULES: [(&str, &str); 3] = [
    ("gc", "/system/gc/schedule"),
    ("audit-purge", "/system/purgeaudit/schedule"),
    ("scan-all", "/system/scanAll/schedule"),
];

/// One request that sets something here.
#[derive(Debug)]
struct Setting {
    what: String,
    path: &'static str,
    body: Value,
}

/// The settings to apply.
#[derive(Debug, Default)]
pub(super) struct ScheduleImport(Vec<Setting>);

/// A document of the source; null for the empty answer by which Harbor says that there is no schedule.
fn read(theirs: &Connection, path: &str) -> Result<Value, Failure> {
    let answer = theirs.ask(http::Method::GET, &format!("{API}{path}"), bytes::Bytes::new(), SHORT)?;
    if !answer.status.is_success() {
        return Err(theirs.refusal(&answer));
    }
    Ok(serde_json::from_slice(&answer.body).unwrap_or_default())
}

fn schedule(
    theirs: &Connection,
    here: &Connection,
    (kind, path): (&str, &'static str),
) -> Result<Option<Setting>, Failure> {
    let found = read(theirs, path)?;
    let cron = raw(&found, "/schedule/cron");
    // An interval is the default of another Portolan, which nobody chose.
    if cron.is_empty() || cron.starts_with("@every") {
        return Ok(None);
    }
    if !here.get::<JobSchedule>(&format!("{API}/mesh/job-schedules/{kind}"))?.is_default {
        return Ok(None);
    }
    let parameters: Value = serde_json::from_str(&raw(&found, "/job_parameters")).unwrap_or_default();
    let effect = match kind {
        "audit-purge" => ", which replaces the audit log's size limit: entries that it does not select stay for ever",
        _ if parameters["delete_untagged"] == true => ", which deletes untagged images",
        _ => "",
    };
    Ok(Some(Setting {
        what: format!("schedule of {kind}: {cron}{effect}"),
        path,
        body: json!({ "schedule": { "type": found["schedule"]["type"], "cron": cron }, "parameters": parameters }),
    }))
}

fn banner(theirs: &Connection, here: &Connection) -> Result<Option<Setting>, Failure> {
    let of = |node| read(node, "/systeminfo").map(|info| raw(&info, "/banner_message"));
    let banner = of(theirs)?;
    let is_wanted = !banner.is_empty() && of(here)?.is_empty();
    Ok(is_wanted.then(|| Setting {
        what: "banner".into(),
        path: "/configurations",
        body: json!({ "banner_message": banner }),
    }))
}

impl ScheduleImport {
    /// Compares both sides without changing either. Anything unreadable is recorded in `takeover`.
    pub(super) fn plan(theirs: &Connection, here: &Connection, takeover: &mut Takeover) -> Self {
        let schedules = SCHEDULES.map(|one| (format!("the schedule of {}", one.0), schedule(theirs, here, one)));
        let mut settings = Vec::new();
        for (what, found) in schedules.into_iter().chain([("the banner".to_owned(), banner(theirs, here))]) {
            match found {
                Ok(setting) => settings.extend(setting),
                Err(failure) if failure.code == Code::NotFound => {}
                Err(failure) => takeover.left.push(format!("{what}: {}", failure.cause)),
            }
        }
        Self(settings)
    }

    /// Applies the settings. A failure does not stop the rest.
    pub(super) fn carry_out(&self, here: &Connection, taken: &mut Taken) {
        for Setting { what, path, body } in &self.0 {
            if let Err(failure) = here.put(&format!("{API}{path}"), body) {
                taken.failed.push((what.clone(), failure));
            }
        }
    }

    pub(super) fn text(&self) -> String {
        self.0.iter().map(|setting| format!("set     {}\n", line(&setting.what))).collect()
    }

    pub(super) fn data(&self) -> Value {
        self.0.iter().map(|setting| setting.what.as_str()).collect()
    }
}
