//! The programs that a node may run, and the rules for changing between them. Pure.
//!
//! **The format is frozen**: an installed launcher reads it for years. Add fields only to [`State`], which keeps unknown ones.

use std::cmp::Ordering;
use std::time::Duration;

use protocol::{Digest, Timestamp};
use serde::{Deserialize, Serialize};

use crate::doubt::{Contact, Doubt};

const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = HOUR.saturating_mul(24);

/// The most trials of one image, which are a day apart unless it is ordered anew, and the most of all images in an hour.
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
    /// Whether it is confirmed only once it has reached another site.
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
    /// The oldest version that may be ordered, and the time at which it was replaced.
    way_back: Option<(String, Timestamp)>,
    /// The beginnings of the last trials.
    trials: Vec<Timestamp>,
    pub(crate) failures: Vec<Failure>,
    /// The times of the failures that the node has dated. A launcher knows only the machine's clock.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    dated: Vec<Timestamp>,
    /// The order that was in force at the last failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    failed_order: Option<String>,
    /// The image that was confirmed without reaching another site, and has reached none since.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) unproven: Option<Digest>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) doubt: Option<Doubt>,
    #[serde(flatten)]
    unknown: serde_json::Map<String, serde_json::Value>,
}

/// An order to run a signed version.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Order<'a> {
    pub(crate) image: Digest,
    pub(crate) version: &'a str,
    /// It differs for each move of the tag, and for each override.
    pub(crate) id: &'a str,
}

/// The answer to an [`Order`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Runs,
    /// Another image of that version runs.
    Rebuilt,
    /// The program is on the machine and has run there, so it needs no trial. `None` is the installed one.
    Start(Option<Program>),
    Try {
        needs_peer: bool,
    },
    TooOld,
    TooOften,
    /// With whether it gets another trial.
    Failed(Failure, bool),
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

    /// The programs besides the current one that have run here, and whose files are kept.
    pub(crate) fn spare_programs(&self) -> impl Iterator<Item = &Program> {
        self.previous.iter().chain(self.doubt.iter().flat_map(|doubt| &doubt.program))
    }

    pub(crate) fn judge(&self, order: Order<'_>, installed: &str, contact: Contact, now: Timestamp) -> Verdict {
        let Order { image, version, .. } = order;
        match compare(version, self.version(installed)) {
            Ordering::Equal if self.current.as_ref().is_some_and(|it| it.image != image) => return Verdict::Rebuilt,
            Ordering::Equal => return Verdict::Runs,
            Ordering::Less => {
                let floor = self.way_back.as_ref().map(|(floor, _)| floor.as_str());
                let Some(floor) =
                    floor.filter(|floor| [floor, installed].iter().all(|it| compare(version, it).is_ge()))
                else {
                    return Verdict::TooOld;
                };
                if let Some(previous) = self.previous.as_ref().filter(|it| it.image == image) {
                    return Verdict::Start(Some(previous.clone()));
                } else if version == installed && floor == installed {
                    return Verdict::Start(None);
                }
            }
            Ordering::Greater => {}
        }
        // With a link, a trial decides the doubt.
        let excused = self.doubt.as_ref().filter(|it| it.image == image && it.is_outside && contact != Contact::Linked);
        if let Some(program) = excused.and_then(|doubt| doubt.program.clone()) {
            return Verdict::Start(Some(program));
        }
        let is_within = |at: &Timestamp, time: Duration| now.since(*at).max(at.since(now)) < time;
        let failures = Vec::from_iter(self.failures.iter().filter(|it| it.image == image));
        let is_ordered_anew = self.failed_order.as_deref().is_some_and(|failed| failed != order.id);
        match failures.last().filter(|_| !is_ordered_anew) {
            Some(&last) if failures.len() >= TRIALS_OF_IMAGE => Verdict::Failed(last.clone(), false),
            Some(&last) if is_within(&last.at, DAY) => Verdict::Failed(last.clone(), true),
            _ if self.trials.iter().filter(|at| is_within(at, HOUR)).count() >= TRIALS_IN_HOUR => Verdict::TooOften,
            _ => Verdict::Try { needs_peer: contact != Contact::Unusual && excused.is_none() },
        }
    }

    /// Dates the new failures by the mesh's clock, and notes the order under which they happened.
    pub(crate) fn date_failures(&mut self, order: &str, now: Timestamp) {
        for failure in self.failures.iter_mut().filter(|it| !self.dated.contains(&it.at)) {
            failure.at = now;
            self.failed_order = Some(order.to_owned());
            // A version that fails although it needed no other site has a fault of its own.
            self.doubt.take_if(|doubt| doubt.image == failure.image && doubt.is_outside);
        }
        self.dated = self.failures.iter().map(|it| it.at).collect();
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

    /// Ends the trial well. `is_unproven`: the program has reached no other site, although this site usually does.
    pub(crate) fn confirm(&mut self, installed: &str, is_unproven: bool, now: Timestamp) {
        let Some(Trial { program, .. }) = self.trial.take() else { return };
        let image = program.image;
        self.failures.retain(|it| it.image != image);
        self.switch_to(Some(program), installed, now);
        self.unproven = Some(image);
        if !is_unproven {
            self.prove();
        }
    }

    /// Changes to a program that has run here, without a trial. `None` is the installed one.
    pub(crate) fn start(&mut self, program: Option<Program>, installed: &str, contact: Contact, now: Timestamp) {
        let image = program.as_ref().map(|it| it.image);
        self.switch_to(program, installed, now);
        // The mesh may have changed since it last ran.
        if contact != Contact::Unusual && self.previous.is_some() {
            self.unproven = image;
        }
    }

    /// Makes a program the current one, and keeps the last proven one as its fallback.
    fn switch_to(&mut self, program: Option<Program>, installed: &str, now: Timestamp) {
        let before = self.version(installed).to_owned();
        let replaced = std::mem::replace(&mut self.current, program);
        let version = self.version(installed).to_owned();
        let was_proven = replaced.as_ref().is_none_or(|it| Some(it.image) != self.unproven);
        let is_upgrade = compare(&before, &version).is_lt();
        let has_older = self.previous.as_ref().is_some_and(|it| compare(&it.version, &version).is_lt());
        if was_proven && is_upgrade {
            self.way_back = Some((before, now));
        }
        if was_proven && (is_upgrade || !has_older) {
            self.previous = replaced;
        }
        // The launcher would start any other program before the installed one.
        self.previous.take_if(|previous| self.current.as_ref().is_none_or(|it| it == previous));
        self.doubt = None;
    }

    /// Notes that the current version works. A withdrawn one is no fallback any more.
    pub(crate) fn prove(&mut self) {
        self.unproven = None;
        let version = self.current.as_ref().map(|it| it.version.as_str()).unwrap_or_default();
        self.previous.take_if(|it| compare(&it.version, version).is_ge());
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
        // 1.0.0 is installed. Steps: `+V` is confirmed, `~V` too but reaches no site, `!V` fails, `?V` begins a trial, `<V`
        // starts at once, `=V` is installed, `#` is a new order, a number of hours passes, and `-N` sets the clock back.
        for (steps, version, expected) in [
            ("", "1.0.0", "Runs"),
            ("", "1.0.0+rebuilt", "Runs"),
            ("+1.1.0", "1.1.0", "Runs"),
            ("+1.1.0", "1.1.0+rebuilt", "Rebuilt"),
            ("", "1.10.0", "Try"),
            ("", "0.9.0", "TooOld"),
            ("", "1.0.0-rc.1", "TooOld"),
            ("+1.1.0", "1.0.0", "Start"),
            ("+1.1.0 9999 -9999", "1.0.0", "Start"),
            ("+1.1.0 +1.2.0", "1.1.0", "Start"),
            ("+1.2.0", "1.1.0", "Try"),
            ("+1.2.0 +1.1.0", "1.0.0", "Start"),
            ("+1.1.0 +1.2.0", "1.0.0", "TooOld"),
            ("+1.1.0 +1.2.0 <1.1.0", "1.0.0", "TooOld"),
            ("+1.1.0 +1.2.0 <1.1.0", "1.2.0", "Try"),
            ("+1.1.0 ~1.2.0 ~1.3.0", "1.1.0", "Start"),
            ("+1.1.0 +1.2.0 =1.1.5", "1.1.0", "TooOld"),
            ("+1.1.0 +1.2.0 =1.1.5", "1.1.5", "Try"),
            ("+1.1.0 =1.2.0", "1.1.0", "TooOld"),
            ("+1.1.0 =1.2.0", "1.2.0", "Runs"),
            ("!1.1.0 23", "1.1.0", "Later"),
            ("!1.1.0 24", "1.1.0", "Try"),
            ("!1.1.0 #", "1.1.0", "Try"),
            ("!1.1.0 # !1.1.0", "1.1.0", "Later"),
            ("!1.1.0", "1.1.1", "Try"),
            ("!1.1.0 24 !1.1.0 24 !1.2.0 !1.1.0 999", "1.1.0", "Never"),
            ("!1.1.0 24 !1.1.0 24 !1.1.0 #", "1.1.0", "Try"),
            ("!1.1.0 # !1.1.0 # !1.1.0 # !1.1.0 #", "1.1.0", "TooOften"),
            ("?1.1.0 ?1.2.0 ?1.1.0 ?1.2.0", "1.1.0", "TooOften"),
            ("?1.1.0 ?1.2.0 ?1.1.0 ?1.2.0 1", "1.1.0", "Try"),
        ] {
            let mut state = State::default();
            let mut installed = "1.0.0";
            let mut now = Timestamp(1 << 40);
            let mut order = String::new();
            for step in steps.split_whitespace() {
                let (verb, version) = step.split_at(1);
                if ["+", "~", "!", "?"].contains(&verb) {
                    state.begin(trial(version), now);
                }
                let program = trial(version).program;
                match verb {
                    "+" | "~" => state.confirm(installed, verb == "~", now),
                    // The launcher's clock is years behind.
                    "!" => state.fail(Failure {
                        image: program.image,
                        at: Timestamp(7),
                        cause: String::new(),
                        last_lines: Vec::new(),
                    }),
                    "?" => state.trial = None,
                    "<" => state.start(Some(program), installed, Contact::Linked, now),
                    "=" => installed = version,
                    "#" => order.push('#'),
                    _ => now = Timestamp(now.0.saturating_add_signed(step.parse::<i64>().unwrap() * 3_600_000)),
                }
                state.prefer_installed(installed);
                state.date_failures(&order, now);
            }
            let order = Order { image: trial(version).program.image, version, id: &order };
            let verdict = match state.judge(order, installed, Contact::Linked, now) {
                Verdict::Failed(_, true) => "Later",
                Verdict::Failed(_, false) => "Never",
                Verdict::Runs => "Runs",
                Verdict::Rebuilt => "Rebuilt",
                Verdict::Start(_) => "Start",
                Verdict::Try { .. } => "Try",
                Verdict::TooOld => "TooOld",
                Verdict::TooOften => "TooOften",
            };
            assert_eq!(verdict, expected, "{version} after {steps}");
        }
    }

    #[test]
    fn a_withdrawn_version_stays_a_fallback_until_its_predecessor_has_reached_a_site() {
        let mut state = State::default();
        for version in ["1.1.0", "1.2.0"] {
            state.begin(trial(version), Timestamp(0));
            state.confirm("1.0.0", false, Timestamp(0));
        }
        let versions = |state: &State| Vec::from_iter(state.programs().map(|it| it.version.clone()));
        state.start(state.previous.clone(), "1.0.0", Contact::Linked, Timestamp(0));
        assert!(state.is_unproven());
        assert_eq!(versions(&state), ["1.1.0", "1.2.0"]);
        state.prove();
        assert_eq!(versions(&state), ["1.1.0"]);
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
