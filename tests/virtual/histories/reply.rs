//! [`Reply`]: what a user learns from a request or a command.

use std::fmt;

use serde_json::Value;
use tests::process::Finished;
use tests::web::Answer;

/// Any action may be refused: a history does not know what the sites will have heard by then.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    Done,
    /// Nothing has changed.
    Refused,
    /// The change may have been made, or may still be made.
    Unknown,
}

pub(crate) struct Reply {
    pub(crate) effect: Effect,
    /// The status of a response.
    pub(crate) status: Option<u16>,
    pub(crate) text: String,
}

impl Reply {
    pub(crate) fn done() -> Self {
        Self { effect: Effect::Done, status: None, text: String::new() }
    }

    /// The reply for an action that makes no sense in the present state.
    pub(crate) fn skipped(reason: &str) -> Self {
        Self { effect: Effect::Refused, status: None, text: reason.to_owned() }
    }

    pub(crate) fn of_response(response: Option<Answer>) -> Self {
        let status = response.as_ref().map(|response| response.status);
        let effect = match status {
            Some(200..300) => Effect::Done,
            Some(400..500) => Effect::Refused,
            _ => Effect::Unknown,
        };
        Self { effect, status, text: response.map(|response| response.text()).unwrap_or_default() }
    }

    /// A command makes several requests, so it may have changed something before it failed.
    pub(crate) fn of_command(command: &Finished) -> Self {
        assert_ne!(command.code(), Some(2), "the command is misspelt: {command:?}");
        let effect = if command.succeeded() { Effect::Done } else { Effect::Unknown };
        Self { effect, status: None, text: command.everything() }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.effect == Effect::Done
    }

    /// The body; null if it is no JSON.
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.text).unwrap_or_default()
    }

    #[track_caller]
    pub(crate) fn expect_done(self) -> Self {
        assert!(self.is_done(), "{self}");
        self
    }
}

impl fmt::Display for Reply {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:?}", self.effect)?;
        if let Some(status) = self.status {
            write!(formatter, " {status}")?;
        }
        if !self.is_done() {
            write!(formatter, " {:.300}", self.text.replace('\n', " "))?;
        }
        Ok(())
    }
}
