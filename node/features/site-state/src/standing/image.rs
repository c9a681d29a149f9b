//! The standing of a site with an image.
//!
//! An image counts as stored only on the site's own word: its answer, or else its last report. A refused image
//! does not count at all, nor does one under whose tag the site serves a withdrawn version.

use api_types::fleet::{RolloutSite, RolloutState as State};
use api_types::replication_status::ReplicationState;
use api_types::sites::{SiteOverview, SiteState};
use gates::{Refusal, RefusalKind};
use protocol::Timestamp;

use super::TagFault;
use crate::{ImageReport, ImageState, Known, Reason};

/// The facts about one image at one site, apart from the site's own word.
#[derive(Clone, Debug, Default)]
pub struct ImageFacts<'a> {
    /// Whether a policy sends the image there.
    pub is_wanted: bool,
    /// The time at which the tag that counts was set. An earlier report does not show that the site knows it.
    pub tagged: Option<Timestamp>,
    /// The reason why it can never arrive.
    pub obstacle: Option<&'a str>,
    /// The block or gate that refuses it.
    pub refusal: Option<Refusal>,
    /// `None` if this site lacks a manifest, so that the query left parts out.
    pub size: Option<u64>,
    /// For an answer that lacks parts or a platform: the bytes of the missing parts.
    pub lacking: Option<u64>,
    /// A tag of the image under which the site serves a withdrawn version.
    pub withdrawn: Option<&'a TagFault>,
    /// Whether the caller may see the texts of errors.
    pub shows_details: bool,
}

/// Decides on a site for one image. `known` is `None` for a site that may not hold it.
pub fn with_image(
    facts: ImageFacts<'_>,
    known: Option<&Known<ImageState>>,
    site: &SiteOverview,
    region: &str,
) -> RolloutSite {
    let doubt = known.map_or(Some(Reason::NotAsked), Known::doubt);
    let answer = match (known, facts.lacking) {
        (Some(Known::Live(_)), Some(bytes)) => Answer::Incomplete(facts.size.map(|_| bytes)),
        (Some(Known::Live(_)), None) if facts.size.is_some() => Answer::Stored,
        _ if doubt == Some(Reason::NoAnswer) => Answer::TimedOut,
        _ => Answer::NotAsked,
    };
    let mut report = known.and_then(Known::last).and_then(|it| it.report.clone());
    if let Some(report) = report.as_mut().filter(|it| it.is_refused || !it.is_current && Some(it.at) < facts.tagged) {
        report.is_stored = report.is_stored.filter(|is_stored| !is_stored);
    }
    if let Some(report) = report.as_mut().filter(|_| !facts.shows_details) {
        report.error = None;
        report.pending_bytes = None;
    }
    let evidence = Evidence {
        answer,
        report,
        is_reporting: matches!(doubt, None | Some(Reason::Unreported)),
        is_withheld: doubt == Some(Reason::Withheld),
        is_wanted: facts.is_wanted,
        obstacle: facts.obstacle.map(str::to_owned),
        refusal: facts.refusal,
        size: facts.size,
    };
    let mut row = evidence.row(site, region);
    if let Some(fault) = facts.withdrawn {
        row.withdrawn = true;
        if matches!(row.state, State::Stored | State::Offline | State::Unknown) {
            if row.state == State::Stored {
                row.state = if site.may_answer() { State::Waiting } else { State::Offline };
            }
            row.reason = Some(fault.to_string());
        } else {
            row.reason = row.reason.map(|reason| format!("{reason}; {fault}"));
        }
    }
    row
}

/// A site's answer to the question for the parts of an image.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Answer {
    #[default]
    NotAsked,
    TimedOut,
    Stored,
    /// With the missing bytes, if they are known.
    Incomplete(Option<u64>),
}

/// The facts about one image at one site.
#[derive(Clone, Debug, Default)]
struct Evidence {
    answer: Answer,
    report: Option<ImageReport>,
    /// Whether the site sends a report when its progress changes.
    is_reporting: bool,
    /// Whether residency keeps its answer from this site.
    is_withheld: bool,
    /// Whether a policy sends the image there.
    is_wanted: bool,
    /// The reason why it can never arrive.
    obstacle: Option<String>,
    refusal: Option<Refusal>,
    size: Option<u64>,
}

impl Evidence {
    fn is_stored(&self) -> bool {
        match self.answer {
            _ if self.refusal.is_some() => false,
            Answer::Stored => true,
            Answer::Incomplete(_) => false,
            Answer::NotAsked | Answer::TimedOut => self.report.as_ref().is_some_and(|it| it.is_stored == Some(true)),
        }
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
            None if self.is_withheld => (State::Unknown, "residency keeps its answer from this site"),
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

    fn row(&self, site: &SiteOverview, region: &str) -> RolloutSite {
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
            withdrawn: false,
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
