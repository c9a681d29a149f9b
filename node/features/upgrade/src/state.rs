//! The programs that a node may run, and the rules for changing between them. Pure.
//!
//! **The format is frozen**: an installed launcher reads it for years. Add fields only to [`State`], which keeps unknown ones.

use std::cmp::Ordering;
use std::time::Duration;

use protocol::{Digest, Timestamp};
use serde::{Deserialize, Serialize};

const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = HOUR.saturating_mul(24);

/// The time for which the previous version can be ordered back.
const WAY_BACK: Duration = DAY.saturating_mul(7);

/// The most trials of one image, which are a day apart, and the most of all images in an hour.
const TRIALS_OF_IMAGE: usize = 3;
const TRIALS_IN_HOUR: usize = 4;

/// The starts that a trial gets. A power cut uses one up.
const STARTS: u32 = 2;

const MAX_FAILURES: usize = 16;

/// A program in the data directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Program {
    /// The signed index or manifest.
    pub(crate) image: Digest,
    pub(crate) version: String,
    /// The BLAKE3 hash of its file.
    pub(crate) hash: String,
}

/// A program that is not confirmed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Trial {
    pub(crate) program: Program,
    /// The time after a start at which the launcher takes it back.
    pub(crate) seconds: u64,
    pub(crate) starts: u32,
    /// The level of records that its predecessor reads.
    pub(crate) level: u32,
    /// Whether its predecessor was connected to another site.
    pub(crate) needs_peer: bool,
    /// Its own reason for not confirming.
    pub(crate) obstacle: Option<String>,
}

/// A program that was taken back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Failure {
    pub(crate) image: Digest,
    pub(crate) at: Timestamp,
    pub(crate) cause: String,
    pub(crate) last_lines: Vec<String>,
}

/// The file `programs/state`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct State {
    pub(crate) trial: Option<Trial>,
    /// `None` stands for the installed program.
    pub(crate) current: Option<Program>,
    pub(crate) previous: Option<Program>,
    /// The one older version that may be ordered, and the time at which it was replaced.
    way_back: Option<(String, Timestamp)>,
    /// The beginnings of the last trials.
    trials: Vec<Timestamp>,
    failures: Vec<Failure>,
    #[serde(flatten)]
    unknown: serde_json::Map<String, serde_json::Value>,
}

/// The answer to an order to run a signed version.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict<'a> {
    Runs,
    /// Another image of that version runs.
    Rebuilt,
    Try,
    TooOld,
    TooOften,
    /// With whether it gets another trial.
    Failed(&'a Failure, bool),
}

/// Compares semantic versions. Any other text is the oldest.
fn compare(one: &str, other: &str) -> Ordering {
    let parse =
        |text: &str| semver::Version::parse(text).ok().map(|it| semver::Version { build: <_>::default(), ..it });
    parse(one).cmp(&parse(other))
}

impl State {
    /// The programs in the order in which the launcher tries them. The installed one comes last.
    pub(crate) fn programs(&self) -> impl Iterator<Item = &Program> {
        self.trial.iter().map(|it| &it.program).chain(&self.current).chain(&self.previous)
    }

    pub(crate) fn version<'a>(&'a self, installed: &'a str) -> &'a str {
        self.current.as_ref().map_or(installed, |it| &it.version)
    }

    pub(crate) fn trial_of(&mut self, image: Digest) -> Option<&mut Trial> {
        self.trial.as_mut().filter(|it| it.program.image == image)
    }

    /// Forgets the programs that are older than the installed one.
    pub(crate) fn prefer_installed(&mut self, installed: &str) {
        let is_older = |it: &Program| compare(&it.version, installed).is_lt();
        self.trial.take_if(|it| is_older(&it.program));
        self.current.take_if(|it| is_older(it));
        self.previous.take_if(|it| is_older(it) || self.current.is_none());
    }

    pub(crate) fn judge(&self, (image, version): (Digest, &str), installed: &str, now: Timestamp) -> Verdict<'_> {
        let is_way_back = |(back, since): &(String, Timestamp)| {
            back == version && now.since(*since) < WAY_BACK && compare(version, installed).is_ge()
        };
        let failures = Vec::from_iter(self.failures.iter().filter(|it| it.image == image));
        let is_within = |at: &Timestamp, time: Duration| now.since(*at).max(at.since(now)) < time;
        match (compare(version, self.version(installed)), failures.last()) {
            (Ordering::Equal, _) if self.current.as_ref().is_some_and(|it| it.image != image) => Verdict::Rebuilt,
            (Ordering::Equal, _) => Verdict::Runs,
            (Ordering::Less, _) if !self.way_back.as_ref().is_some_and(is_way_back) => Verdict::TooOld,
            (_, Some(last)) if failures.len() >= TRIALS_OF_IMAGE => Verdict::Failed(last, false),
            (_, Some(last)) if is_within(&last.at, DAY) => Verdict::Failed(last, true),
            _ if self.trials.iter().filter(|at| is_within(at, HOUR)).count() >= TRIALS_IN_HOUR => Verdict::TooOften,
            _ => Verdict::Try,
        }
    }

    /// Ends the way back for good once its time is over, so that no clock that is set back opens it again.
    pub(crate) fn expire(&mut self, now: Timestamp) {
        self.way_back.take_if(|(_, since)| now.since(*since) >= WAY_BACK);
    }

    pub(crate) fn begin(&mut self, trial: Trial, now: Timestamp) {
        self.trial = Some(trial);
        self.trials.insert(0, now);
        self.trials.truncate(TRIALS_IN_HOUR);
    }

    /// Counts a start of this image. Returns the time that it has if it is on trial.
    pub(crate) fn count_start(&mut self, image: Digest) -> Result<Option<Duration>, &'static str> {
        let Some(trial) = self.trial_of(image) else { return Ok(None) };
        trial.starts += 1;
        if trial.starts > STARTS { Err("was interrupted twice") } else { Ok(Some(Duration::from_secs(trial.seconds))) }
    }

    pub(crate) fn confirm(&mut self, installed: &str, now: Timestamp) {
        let (Some(Trial { program, .. }), before) = (self.trial.take(), self.version(installed).to_owned()) else {
            return;
        };
        self.way_back = compare(&before, &program.version).is_lt().then_some((before, now));
        self.failures.retain(|it| it.image != program.image);
        // A withdrawn version is no fallback.
        self.previous = self.current.replace(program).filter(|_| self.way_back.is_some());
    }

    /// Records that a program was taken back, which ends its trial.
    pub(crate) fn fail(&mut self, failure: Failure) {
        self.trial.take_if(|it| it.program.image == failure.image);
        self.failures.push(failure);
        self.failures.drain(..self.failures.len().saturating_sub(MAX_FAILURES));
    }

    /// Makes the program that has opened the data the current one, unless it is on trial. `None` is the installed one.
    pub(crate) fn adopt(&mut self, running: Option<Digest>) {
        if running.is_some_and(|image| self.trial_of(image).is_some()) {
            return;
        }
        self.trial = None;
        if self.current.as_ref().map(|it| it.image) != running {
            (self.current, self.way_back) = (self.previous.take().filter(|it| Some(it.image) == running), None);
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn trial(version: &str) -> Trial {
        let program =
            Program { image: Digest::sha256(version.as_bytes()), version: version.into(), hash: String::new() };
        Trial { program, seconds: 60, starts: 0, level: 5, needs_peer: false, obstacle: None }
    }

    #[test]
    fn orders_are_judged_by_version_and_history() {
        // 1.0.0 is installed. Steps: `+V` is confirmed, `!V` fails, `?V` begins a trial, `=V` is installed, a number
        // of hours passes, and `-N` sets the clock back.
        for (steps, version, expected) in [
            ("", "1.0.0", "Runs"),
            ("", "1.0.0+rebuilt", "Runs"),
            ("+1.1.0", "1.1.0", "Runs"),
            ("+1.1.0", "1.1.0+rebuilt", "Rebuilt"),
            ("", "1.10.0", "Try"),
            ("", "0.9.0", "TooOld"),
            ("", "1.0.0-rc.1", "TooOld"),
            ("+1.1.0 167", "1.0.0", "Try"),
            ("+1.1.0 168", "1.0.0", "TooOld"),
            ("+1.1.0 168 -168", "1.0.0", "TooOld"),
            ("+1.2.0", "1.1.0", "TooOld"),
            ("+1.1.0 +1.2.0", "1.0.0", "TooOld"),
            ("+1.1.0 +1.2.0 +1.1.0", "1.0.0", "TooOld"),
            ("+1.1.0 +1.2.0 +1.1.0", "1.2.0", "Try"),
            ("+1.1.0 +1.2.0 =1.1.5", "1.1.0", "TooOld"),
            ("+1.1.0 =1.2.0", "1.1.0", "TooOld"),
            ("+1.1.0 =1.2.0", "1.2.0", "Runs"),
            ("!1.1.0 23", "1.1.0", "Later"),
            ("!1.1.0 24", "1.1.0", "Try"),
            ("!1.1.0", "1.1.1", "Try"),
            ("!1.1.0 24 !1.1.0 24 !1.2.0 !1.1.0 999", "1.1.0", "Never"),
            ("?1.1.0 ?1.2.0 ?1.1.0 ?1.2.0", "1.1.0", "TooOften"),
            ("?1.1.0 ?1.2.0 ?1.1.0 ?1.2.0 1", "1.1.0", "Try"),
        ] {
            let (mut state, mut installed, mut now) = (State::default(), "1.0.0", Timestamp(1 << 40));
            for step in steps.split_whitespace() {
                let (verb, version) = step.split_at(1);
                if ["+", "!", "?"].contains(&verb) {
                    state.begin(trial(version), now);
                }
                let image = trial(version).program.image;
                match verb {
                    "+" => state.confirm(installed, now),
                    "!" => state.fail(Failure { image, at: now, cause: String::new(), last_lines: Vec::new() }),
                    "?" => state.trial = None,
                    "=" => installed = version,
                    _ => now = Timestamp(now.0.saturating_add_signed(step.parse::<i64>().unwrap() * 3_600_000)),
                }
                state.prefer_installed(installed);
                state.expire(now);
            }
            let verdict = match state.judge((trial(version).program.image, version), installed, now) {
                Verdict::Failed(_, retries) => if retries { "Later" } else { "Never" }.into(),
                other @ (Verdict::Runs | Verdict::Rebuilt | Verdict::Try | Verdict::TooOld | Verdict::TooOften) => {
                    format!("{other:?}")
                }
            };
            assert_eq!(verdict, expected, "{version} after {steps}");
        }
    }

    #[test]
    fn the_frozen_format_is_read_and_unknown_fields_stay() {
        let program = serde_json::json!({ "image": Digest::sha256(b""), "version": "1.1.0", "hash": "ab" });
        let written = serde_json::json!({
            "trial": { "program": program, "seconds": 900, "starts": 1, "level": 5, "needs_peer": true, "obstacle": null },
            "current": program, "previous": null, "way_back": ["1.0.0", 7], "trials": [7], "newer": { "field": 1 },
            "failures": [{ "image": Digest::sha256(b""), "at": 7, "cause": "exited", "last_lines": ["line"] }],
        });
        assert_eq!(serde_json::json!(State::deserialize(&written).unwrap()), written);
    }
}
