//! The knowledge of one site on one subject, and the rule for when the site is asked. Pure.

use protocol::Timestamp;

/// The sites that a view may ask.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reach {
    /// None but this one.
    Here,
    /// The unmetered ones whose report does not settle the question.
    #[default]
    Unmetered,
    /// All whose report does not settle it.
    Unreported,
    /// All.
    All,
}

/// The reason why a site's present state is not known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// It can't be reached.
    Offline,
    /// It was asked in vain.
    NoAnswer,
    /// It sends no reports to this site, and was spared because it is metered.
    Metered,
    /// It sends no reports to this site, and was not asked.
    NotAsked,
    /// It sends reports, but they leave the subject out.
    Unreported,
    /// Residency keeps the subject from this site.
    Withheld,
}

/// The state of a site on one subject.
#[derive(Clone, Debug)]
pub enum Known<T> {
    /// The site has just answered.
    Live(T),
    /// The site's last report.
    Reported {
        /// Its content.
        value: T,
        /// Its time.
        at: Timestamp,
        /// `None` if the site is online, and would have reported a change.
        doubt: Option<Reason>,
    },
    /// There is no value.
    Unknown(Reason),
}

impl<T> Known<T> {
    /// The last value, however old.
    pub const fn last(&self) -> Option<&T> {
        match self {
            Self::Live(value) | Self::Reported { value, .. } => Some(value),
            Self::Unknown(_) => None,
        }
    }

    /// The value, if it holds now.
    pub fn present(&self) -> Option<&T> {
        self.last().filter(|_| self.doubt().is_none())
    }

    /// The reason why no value is known to hold now.
    pub const fn doubt(&self) -> Option<Reason> {
        match self {
            Self::Live(_) => None,
            Self::Reported { doubt, .. } => *doubt,
            Self::Unknown(reason) => Some(*reason),
        }
    }

    /// The time of the report that stands in for an answer.
    pub const fn as_of(&self) -> Option<Timestamp> {
        match self {
            Self::Reported { at, .. } => Some(*at),
            Self::Live(_) | Self::Unknown(_) => None,
        }
    }

    /// Enters the outcome of a request.
    pub(crate) fn answer(&mut self, response: Option<T>) {
        match response {
            Some(value) => *self = Self::Live(value),
            None => self.cast_doubt(Reason::NoAnswer),
        }
    }

    pub(crate) fn cast_doubt(&mut self, reason: Reason) {
        match self {
            Self::Live(_) => {}
            Self::Reported { doubt, .. } => *doubt = Some(reason),
            Self::Unknown(earlier) => *earlier = reason,
        }
    }
}

/// The extent to which a report answers a question.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fit {
    /// An answer would add nothing.
    Settled,
    /// It is the site's last word, but shows or awaits a change, or lacks a detail.
    Open,
    /// A part of it has not arrived, or was left out.
    Partial,
}

/// The part of a stored report that concerns a question.
pub(crate) struct Stored<T> {
    pub(crate) value: T,
    pub(crate) at: Timestamp,
    pub(crate) fit: Fit,
}

/// This site's contact with another.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Contact {
    pub(crate) may_answer: bool,
    /// Whether it is online, and sends each change to this site.
    pub(crate) is_reporting: bool,
    pub(crate) is_metered: bool,
}

impl Contact {
    /// The knowledge without a request, and whether the site is asked.
    pub(crate) fn recall<T>(self, reach: Reach, stored: Option<Stored<T>>) -> (Known<T>, bool) {
        let fit = stored.as_ref().map(|it| it.fit);
        let is_settled = self.is_reporting && fit == Some(Fit::Settled);
        let is_asked = self.may_answer
            && match reach {
                Reach::Here => false,
                Reach::Unmetered => !is_settled && !self.is_metered,
                Reach::Unreported => !is_settled,
                Reach::All => true,
            };
        let reason = match self {
            Self { may_answer: false, .. } => Reason::Offline,
            Self { is_reporting: true, .. } => Reason::Unreported,
            Self { is_metered: true, .. } => Reason::Metered,
            Self { .. } => Reason::NotAsked,
        };
        let doubt = (!self.is_reporting || fit == Some(Fit::Partial)).then_some(reason);
        let known = stored.map_or(Known::Unknown(reason), |it| Known::Reported { value: it.value, at: it.at, doubt });
        (known, is_asked)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_site_is_asked_only_within_reach_and_a_report_holds_only_while_the_site_reports() {
        let silent = Contact { may_answer: true, ..Contact::default() };
        let reporting = Contact { is_reporting: true, ..silent };
        let metered = Contact { is_metered: true, ..reporting };
        // The marks say whether the site is asked, for each reach from `Here` to `All`.
        for (contact, fit, marks, doubt) in [
            (Contact::default(), Some(Fit::Settled), "----", Some(Reason::Offline)),
            (silent, Some(Fit::Settled), "-xxx", Some(Reason::NotAsked)),
            (reporting, Some(Fit::Settled), "---x", None),
            (reporting, Some(Fit::Open), "-xxx", None),
            (reporting, Some(Fit::Partial), "-xxx", Some(Reason::Unreported)),
            (reporting, None, "-xxx", Some(Reason::Unreported)),
            (metered, Some(Fit::Open), "--xx", None),
            (Contact { is_reporting: false, ..metered }, None, "--xx", Some(Reason::Metered)),
        ] {
            let reaches = [Reach::Here, Reach::Unmetered, Reach::Unreported, Reach::All];
            for (reach, mark) in reaches.into_iter().zip(marks.chars()) {
                let (mut known, is_asked) =
                    contact.recall(reach, fit.map(|fit| Stored { value: (), at: Timestamp(1), fit }));
                assert_eq!((is_asked, known.doubt()), (mark == 'x', doubt), "{contact:?}, {fit:?}, {reach:?}");
                known.answer(None);
                assert_eq!((known.present(), known.last().is_some()), (None, fit.is_some()));
            }
        }
    }
}
