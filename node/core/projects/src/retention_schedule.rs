//! The text form of a project's retention schedule.


use crate::directory::DirectoryError;
use crate::jobs::timing::JobTiming;
use crate::jobs::timing::with_seconds;
use crate::registry::metadata::RETENTION_SCHEDULE;
use protocol::Timestamp;
use protocol::roster::Roster as _;
const OFF: &str = "off";

/// The schedule keywords, with Harbor's cron fields for them.
const WORDS: [(&str, &str); 4] =
    [(OFF, ""), ("hourly", "0 0 * * * *"), ("daily", "0 0 0 * * *"), ("weekly", "0 0 0 * * 0")];

/// Normalizes a schedule for storage: a lowercase keyword, or five or six cron fields.
pub(in crate::registry) fn normal_schedule(typed: &str) -> Result<String, DirectoryError> {
    let text = typed.trim().to_ascii_lowercase();
    if matches!(text.as_str(), "" | "none" | OFF) {
        return Ok(OFF.to_owned());
    }
    let text = if WORDS.iter().any(|(word, _)| *word == text) { text } else { typed.trim().to_owned() };
    let is_good = JobTiming::cron(&cron_of(&text)).is_ok_and(|timing| !timing.never_matches(Timestamp(0)));
    is_good.then_some(text).ok_or_else(|| {
        DirectoryError::Invalid(format!(
            "{RETENTION_SCHEDULE} must be off, hourly, daily, weekly, or cron fields in UTC such as \"0 30 2 * * *\", not \
             {typed:?}"
        ))
    })
}

fn cron_of(schedule: &str) -> String {
    WORDS
        .iter()
        .find(|(word, _)| *word == schedule)
        .map_or_else(|| with_seconds(schedule), |(_, cron)| (*cron).to_owned())
}

