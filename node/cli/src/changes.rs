//! The confirmation of a change: a sentence for users on stderr, and the bare name for scripts on stdout.

use serde_json::Value;

use crate::Session;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::plain::line;
use crate::typed::Field;

/// The fields that a command has changed.
#[derive(Debug, Default)]
pub(crate) struct Changes(Vec<String>);

fn or_unset(value: &str) -> &str {
    if value.is_empty() { "unset" } else { value }
}

impl Changes {
    /// The differences between two versions of an object.
    pub(crate) fn between<T>(fields: &[Field<T>], before: &T, after: &T) -> Self {
        let mut changes = Self::default();
        for (heading, text) in fields {
            changes.compare(&heading.to_lowercase(), &text(before), &text(after));
        }
        changes
    }

    /// Adds a field without an earlier value.
    pub(crate) fn set(&mut self, field: &str, value: &str) {
        self.0.push(format!("{field} {}", or_unset(value)));
    }

    /// Adds a field if its value has changed.
    pub(crate) fn compare(&mut self, field: &str, old: &str, new: &str) {
        if old != new {
            self.0.push(format!("{field} {} (was {})", or_unset(new), or_unset(old)));
        }
    }

    pub(crate) fn created(&self, object: &str) -> String {
        format!("created {object}{}{}", if self.0.is_empty() { "" } else { ": " }, self.0.join("; "))
    }

    pub(crate) fn edited(&self, object: &str) -> String {
        if self.0.is_empty() {
            format!("{object} is unchanged")
        } else {
            format!("changed {object}: {}", self.0.join("; "))
        }
    }
}

impl Session<'_> {
    /// Ends a command that has created or changed the object `name`.
    pub(crate) fn changed(&mut self, sentence: &str, name: &str, data: &Value) -> Result<Exit, Failure> {
        self.terminal.confirmation(&line(sentence), &line(name), data)?;
        Ok(Exit::Ok)
    }
}
