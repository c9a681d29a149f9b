//! Problems end with their cause.

use serde_json::Value;

use super::{items, read};
use crate::web::Web;

/// Checks a site after all faults were mended: it lists no warning or error but those whose cause lasts.
pub fn check_problems(admin: &Web, has_lasting_cause: impl Fn(&Value) -> bool) -> Result<(), String> {
    let list = read(admin, "mesh/problems")?;
    let alarms = items(&list["problems"]).iter().filter(|problem| problem["severity"] != "notice");
    let describe = |problem: &Value| format!("{}: {} {}", problem["id"], problem["summary"], problem["cause"]);
    let false_alarms: Vec<String> = alarms.filter(|problem| !has_lasting_cause(problem)).map(describe).collect();
    if false_alarms.is_empty() { Ok(()) } else { Err(format!("false alarms: {}", false_alarms.join("; "))) }
}

/// Checks an authority after all faults were mended: it shows every site as online, with a current report.
pub fn check_sites_report(admin: &Web) -> Result<(), String> {
    let list = read(admin, "mesh/site-list")?;
    for site in items(&list["sites"]).iter().filter(|site| site["state"] != "removed") {
        let has_reported = site["here"] == true || site["report"]["overdue"] == false;
        if site["state"] != "online" || !has_reported {
            return Err(format!("{} is shown as {}, with the report {}", site["site"], site["state"], site["report"]));
        }
    }
    Ok(())
}
