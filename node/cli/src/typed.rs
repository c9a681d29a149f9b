//! Calls to the node with the types of `wire`, and tables of its typed answers.
//!
//! Answers are [`Received`]: commands read typed fields, and `--output json` prints every field that the node sent.

use std::time::Duration;

use api_types::{Received, Time, request_body};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Session;
use super::connection::Connection;
use super::exit::Exit;
use super::failure::Failure;
use super::format::{columns, moment, table};
use super::plain::line;

/// A heading, and the text of an item under it.
pub(super) type Field<T> = (&'static str, fn(&T) -> String);

/// A table with one row for each item.
pub(super) fn listing<'a, T: 'a>(fields: &[Field<T>], items: impl IntoIterator<Item = &'a T>) -> String {
    let headings: Vec<&str> = fields.iter().map(|(heading, _)| *heading).collect();
    let cells = |item: &T| fields.iter().map(|(_, text)| line(&text(item)).into_owned()).collect();
    table(&headings, &items.into_iter().map(cells).collect::<Vec<_>>())
}

/// A time to the second, or "never".
pub(super) fn when(time: Time) -> String {
    time.timestamp().map_or_else(|| "never".into(), moment)
}

pub(super) fn yes_no(yes: bool) -> String {
    if yes { "yes" } else { "no" }.into()
}

/// An optional value; empty if it is absent.
pub(super) fn or_empty(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

impl Connection {
    /// Gets one answer.
    pub(super) fn read<T: DeserializeOwned>(&self, path: &str) -> Result<Received<T>, Failure> {
        self.get(path)
    }

    /// Gets all pages of a list.
    pub(super) fn read_all<T: DeserializeOwned + PartialEq>(&self, path: &str) -> Result<Vec<Received<T>>, Failure> {
        self.list_of(path)
    }

    /// Posts a request and reads the answer.
    pub(super) fn call<T: DeserializeOwned>(
        &self,
        path: &str,
        request: &impl Serialize,
        within: Duration,
    ) -> Result<Received<T>, Failure> {
        self.send_for(path, &request_body(request), within)
    }
}

impl Session<'_> {
    /// Ends a command by printing `text`, or `data` with `--output json`.
    pub(super) fn print(&mut self, text: &str, data: &impl Serialize) -> Result<Exit, Failure> {
        self.terminal.answer(text, data)?;
        Ok(Exit::Ok)
    }

    /// Prints a list as a table.
    pub(super) fn print_list<T>(&mut self, fields: &[Field<T>], items: &[Received<T>]) -> Result<Exit, Failure> {
        self.print(&listing(fields, items.iter().map(|item| &item.typed)), &items)
    }

    /// Prints one item, with a line for each field that is not empty.
    pub(super) fn print_item<T>(&mut self, fields: &[Field<T>], item: &Received<T>) -> Result<Exit, Failure> {
        let lines = fields.iter().map(|(heading, text)| vec![heading.to_lowercase(), text(item)]);
        self.print(&columns(&lines.filter(|line| !line[1].is_empty()).collect::<Vec<_>>()), item)
    }
}

/// A typed answer from the JSON of a test.
#[cfg(test)]
pub(super) fn answer_of<T: DeserializeOwned>(json: &serde_json::Value) -> T {
    api_types::read_answer(json).unwrap()
}
