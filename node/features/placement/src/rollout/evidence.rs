//! Decides the state of an image at one site from all that is known of it. No I/O.
//!
//! An image counts as stored only on the site's own word: its answer, or else its last report. A refused image
//! does not count at all.

use api_types::fleet::{RolloutSite, RolloutState as State};
use api_types::replication_status::ReplicationState;
use api_types::sites::{SiteOverview, SiteState};
use gates::{Refusal, RefusalKind};

use crate::sync::last_known::{ImageReport, is_moving};

/// A site's answer to the question for the parts of an image.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Answer {
    #[default]
    NotAsked,
    TimedOut,
    Stored,
    /// With the missing bytes, if they are known.
    Incomplete(Option<u64>),
}

/// The facts about one image at one site.
#[derive(Clone, Debug, Default)]
pub(super) struct Evidence {
    pub(super) answer: Answer,
    pub(super) report: Option<ImageReport>,
    /// Whether the site sends a report when its progress changes.
    pub(super) is_reporting: bool,
    /// Whether a policy sends the image there.
    pub(super) is_wanted: bool,
    /// The reason why it can never arrive.
    pub(super) obstacle: Option<String>,
    pub(super) refusal: Option<Refusal>,
    pub(super) size: Option<u64>,
}

impl Evidence {
    pub(super) fn is_stored(&self) -> bool {
        match self.answer {
            _ if self.refusal.is_some() => false,
            Answer::Stored => true,
            Answer::Incomplete(_) => false,
            Answer::NotAsked | Answer::TimedOut => self.report.as_ref().is_some_and(|it| it.is_stored == Some(true)),
        }
    }

    /// Whether the site's report tells that it stores the image, or why it does not.
    pub(super) fn has_reported(&self) -> bool {
        self.is_reporting && self.report.as_ref().is_some_and(|it| it.is_stored == Some(true) || it.activity.is_some())
    }

    pub(super) fn is_changing(&self) -> bool {
        self.report.as_ref().and_then(|it| it.activity).is_some_and(is_moving)
    }

    /// Whether the site's last report is known to lack the image.
    fn is_new(&self) -> bool {
        self.report.as_ref().is_some_and(|it| it.is_stored == Some(false))
    }

    /// The state of an image that is not known to be stored, with the reason.
    fn shortfall(&self, site: &SiteOverview) -> (State, &str) {
        let has_answered = matches!(self.answer, Answer::Incomplete(_));
        let activity = self.report.as_ref().and_then(|report| Some((report.activity?, report.error.as_deref())));
        let has_news = self.is_reporting || activity.is_some() && self.report.as_ref().is_some_and(|it| it.is_current);
        if let Some(obstacle) = &self.obstacle {
            return (State::Failing, obstacle);
        } else if let Some(Refusal { kind, reason }) = &self.refusal {
            return (if *kind == RefusalKind::Unchecked { State::Unknown } else { State::Failing }, reason);
        }
        match activity {
            _ if !has_answered && site.state() == SiteState::Expired => (State::Offline, "its admission has expired"),
            _ if !has_answered && !site.may_answer() => {
                let was_stopped = site.absence.as_ref().is_some_and(|absence| absence.shut_down);
                (State::Offline, if was_stopped { "its node was shut down" } else { "it can't be reached" })
            }
            _ if self.answer == Answer::TimedOut => (State::Unknown, "it did not answer"),
            _ if !has_answered && site.metered && !has_news => (State::Unknown, "it is metered, and was not asked"),
            Some((state, error)) if state.is_failure() => (State::Failing, error.unwrap_or(state.words())),
            Some((ReplicationState::Copying, error)) => (State::Copying, error.unwrap_or("downloading")),
            Some((state, _)) => (State::Waiting, state.words()),
            None if !has_answered && self.is_reporting && self.is_wanted && self.is_new() => {
                (State::Waiting, "it has not reported its progress yet")
            }
            None if !has_answered => (State::Unknown, "it has not reported on this image"),
            None if self.is_wanted => (State::Waiting, "it has not reported its progress yet"),
            None => (State::Waiting, "no policy sends it there; a pull fetches it"),
        }
    }

    fn missing_bytes(&self, state: State) -> Option<u64> {
        let reported = self.report.as_ref().and_then(|report| report.pending_bytes);
        let bytes = match self.answer {
            _ if state == State::Stored || self.answer == Answer::Stored => return Some(0),
            // Only the report counts the part of a layer that has arrived.
            Answer::Incomplete(bytes) if state == State::Copying => bytes.into_iter().chain(reported).min(),
            Answer::Incomplete(bytes) => bytes,
            _ if state == State::Unknown => None,
            Answer::NotAsked | Answer::TimedOut | Answer::Stored => {
                self.report.as_ref().filter(|it| it.is_stored == Some(false)).and(reported.or(self.size))
            }
        };
        bytes.filter(|bytes| *bytes > 0)
    }

    pub(super) fn row(&self, site: &SiteOverview, region: &str) -> RolloutSite {
        let (state, reason) = (!self.is_stored()).then(|| self.shortfall(site)).unzip();
        let (state, report) = (state.unwrap_or(State::Stored), self.report.as_ref());
        let may_not_know = !site.may_answer() && self.refusal.as_ref().is_some_and(|it| it.kind == RefusalKind::Final);
        let doubt = if may_not_know { "; the site is offline, and may still serve it" } else { "" };
        RolloutSite {
            site: site.site.clone(),
            region: region.into(),
            state,
            site_state: site.state(),
            override_digest: None,
            reason: reason.map(|reason| format!("{reason}{doubt}")),
            last_contact: site.last_contact,
            missing_bytes: self.missing_bytes(state),
            bytes_per_second: report.filter(|_| state == State::Copying).and_then(|it| it.bytes_per_second),
            until: report.filter(|it| state == State::Waiting && it.activity.is_some()).and_then(|it| it.until),
            as_of: report.filter(|_| matches!(self.answer, Answer::NotAsked | Answer::TimedOut)).map(|it| it.at),
        }
    }
}

#[cfg(test)]
mod tests {
    use api_types::sites::{SiteAbsence, SiteHearsay};

    use super::*;

    #[test]
    fn only_the_word_of_a_site_counts_as_stored_or_as_zero_bytes() {
        let offline = SiteOverview { standing: "in".into(), ..SiteOverview::default() };
        let distant = SiteOverview { hearsay: Some(SiteHearsay::default()), ..offline.clone() };
        let absence = Some(SiteAbsence { unreported: true, ..SiteAbsence::default() });
        let unheard = SiteOverview { absence, ..offline.clone() };
        let metered = SiteOverview { metered: true, ..distant.clone() };
        let current = |report: Option<ImageReport>| report.map(|it| ImageReport { is_current: true, ..it });
        let report = |is_stored, activity| Some(ImageReport { is_stored, activity, ..ImageReport::default() });
        let lacks = |activity| report(Some(false), Some(activity));
        for (site, answer, report, expected) in [
            (&offline, Answer::NotAsked, None, (State::Offline, None)),
            (&offline, Answer::NotAsked, report(None, None), (State::Offline, None)),
            (&offline, Answer::NotAsked, lacks(ReplicationState::Copying), (State::Offline, Some(9))),
            (&offline, Answer::NotAsked, report(Some(true), None), (State::Stored, Some(0))),
            (&unheard, Answer::TimedOut, None, (State::Unknown, None)),
            (&distant, Answer::NotAsked, report(Some(false), None), (State::Unknown, None)),
            (&distant, Answer::TimedOut, lacks(ReplicationState::Copying), (State::Unknown, None)),
            (&distant, Answer::NotAsked, lacks(ReplicationState::DiskFull), (State::Failing, Some(9))),
            (&metered, Answer::NotAsked, lacks(ReplicationState::DiskFull), (State::Unknown, None)),
            (&metered, Answer::NotAsked, current(lacks(ReplicationState::DiskFull)), (State::Failing, Some(9))),
            (&distant, Answer::Incomplete(Some(4)), report(Some(true), None), (State::Waiting, Some(4))),
            (&distant, Answer::Incomplete(Some(0)), None, (State::Waiting, None)),
            (&distant, Answer::Stored, lacks(ReplicationState::Failing), (State::Stored, Some(0))),
        ] {
            let evidence = Evidence { answer, report, is_wanted: true, size: Some(9), ..Evidence::default() };
            let row = evidence.row(site, "");
            assert_eq!((row.state, row.missing_bytes), expected, "{evidence:?}");
            assert_eq!(row.reason.is_none(), row.state == State::Stored);
            for (kind, state) in [(RefusalKind::Unchecked, State::Unknown), (RefusalKind::Final, State::Failing)] {
                let refusal = Some(Refusal { kind, reason: String::new() });
                assert_eq!(Evidence { refusal, ..evidence.clone() }.row(site, "").state, state);
            }
        }
    }
}
