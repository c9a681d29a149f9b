//! [`History`]: a fleet and a list of actions, and its text, which has one line of JSON for each.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::actions::Action;
use crate::names::Fleet;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct History {
    /// The seed of the simulation. It decides keys, lost packets, the order of threads, and what a power cut loses.
    pub(crate) seed: u64,
    pub(crate) fleet: Fleet,
    #[serde(skip)]
    pub(crate) actions: Vec<Action>,
}

impl History {
    /// Reads the text. Empty lines, and those that begin with `#`, do not count.
    pub(crate) fn parse(text: &str) -> Self {
        let mut lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        let head = serde_json::from_str(lines.next().expect("a history has a first line"))
            .expect("the first line has a seed and a fleet");
        let parse = |line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{line} is no action: {error}"));
        Self { actions: lines.map(parse).collect(), ..head }
    }
}

impl fmt::Display for History {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(formatter, "{}", serde_json::to_string(self).unwrap())?;
        self.actions.iter().try_for_each(|action| writeln!(formatter, "{action}"))
    }
}
