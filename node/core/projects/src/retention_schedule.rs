//! The text form of a project's retention schedule.

use jobs::timing::{JobTiming, with_seconds};
use model::ModelError;
use protocol::Timestamp;

use crate::metadata::RETENTION_SCHEDULE;

const OFF: &str = "off";

/// The schedule keywords, with Harbor's cron fields for them.
const WORDS: [(&str, &str); 4] =
    [(OFF, ""), ("hourly", "0 0 * * * *"), ("daily", "0 0 0 * * *"), ("weekly", "0 0 0 * * 0")];

/// Normalizes a schedule for storage: a lowercase keyword, or five or six cron fields.
pub fn normal_schedule(typed: &str) -> Result<String, ModelError> {
    let text = typed.trim().to_ascii_lowercase();
    if matches!(text.as_str(), "" | "none" | OFF) {
        return Ok(OFF.to_owned());
    }
    let text = if WORDS.iter().any(|(word, _)| *word == text) { text } else { typed.trim().to_owned() };
    let is_good = JobTiming::cron(&cron_of(&text)).is_ok_and(|timing| !timing.never_matches(Timestamp(0)));
    is_good.then_some(text).ok_or_else(|| {
        ModelError::Invalid(format!(
            "{RETENTION_SCHEDULE} must be off, hourly, daily, weekly, or cron fields in UTC such as \"0 30 2 * * *\", not \
             {typed:?}"
        ))
    })
}

/// The six cron fields of a stored schedule; empty for `off`.
pub fn cron_of(schedule: &str) -> String {
    WORDS
        .iter()
        .find(|(word, _)| *word == schedule)
        .map_or_else(|| with_seconds(schedule), |(_, cron)| (*cron).to_owned())
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn schedules_are_words_or_cron_fields() {
        for (typed, cron) in
            [("", ""), ("Daily", "0 0 0 * * *"), ("30 2 * * *", "0 30 2 * * *"), ("1 2 3 * * MON", "1 2 3 * * MON")]
        {
            assert_eq!(cron_of(&normal_schedule(typed).unwrap()), cron);
        }
        assert!(["1d", "0 0 0 31 2 *", "* *"].iter().all(|bad| normal_schedule(bad).is_err()));
    }
}
