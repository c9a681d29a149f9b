//! Checks a file's tree against its [`Shape`], and gives each value its type and the spelling that a node returns.

use std::collections::BTreeSet;

use model::{ModelError, completed_url, origin};
use resources::{
    FieldInput, read_date, read_period, read_rate, read_retention_period, read_size, show_date, show_period,
    show_retention_period,
};
use serde_json::{Map, Value, json};

use super::shape::{Property, Shape};
use super::tree::{Content, Node, Position};
use crate::role::{nearest, pair};
use crate::transport::raw;

/// The key under which each object gets its place, as `FILE:LINE:COLUMN`.
pub(super) const PLACE: &str = "@";

/// The reader of one file. It goes on after an error, so that all are reported at once.
pub(super) struct Reader<'a> {
    pub(super) file: &'a str,
    pub(super) errors: &'a mut Vec<String>,
}

impl Reader<'_> {
    fn place(&self, (line, column): Position) -> String {
        format!("{}:{line}:{column}", self.file)
    }

    fn error(&mut self, at: Position, message: &str) -> Value {
        self.errors.push(format!("{}: {message}", self.place(at)));
        Value::Null
    }

    /// The value of `key`; null after an error.
    pub(super) fn read(&mut self, key: &str, node: &Node, shape: &Shape) -> Value {
        let outcome = match (shape, &node.content) {
            (Shape::Object(known), Content::Map(entries)) => Ok(self.object(node.at, entries, known)),
            (Shape::Map(inner), Content::Map(entries)) => Ok(self.map(entries, inner)),
            (Shape::Any, Content::Map(entries)) => Ok(self.map(entries, shape)),
            (Shape::Object(_) | Shape::Map(_), _) => Err(format!("{key}: expected keys with values")),
            (Shape::List(inner), Content::List(items)) => Ok(self.list(key, items, inner)),
            (Shape::Any, Content::List(items)) => Ok(self.list(key, items, shape)),
            (Shape::Field(input @ (FieldInput::Set(_) | FieldInput::Permissions)), Content::List(items)) => {
                Ok(self.set(key, items, *input))
            }
            (Shape::List(_) | Shape::Field(FieldInput::Set(_) | FieldInput::Permissions), _) => {
                Err(format!("{key} must be a list, such as [a, b]"))
            }
            (Shape::Any, Content::Null) => Ok(Value::Null),
            (Shape::Any, Content::Text(text)) => Ok(json!(text)),
            (Shape::Any, Content::Literal(text)) => Ok(serde_json::from_str(text).unwrap_or_else(|_| json!(text))),
            (Shape::OptionalFlag, Content::Text(text)) if text.is_empty() => Ok(json!("")),
            (Shape::OptionalFlag, _) => Ok(self.read(key, node, &Shape::Field(FieldInput::Switch))),
            (Shape::Integer, _) => text_of(key, node).and_then(|text| whole::<i64>(key, text)),
            (Shape::Field(input), _) => text_of(key, node).and_then(|text| scalar(key, *input, text)),
        };
        outcome.unwrap_or_else(|message| self.error(node.at, &message))
    }

    fn list(&mut self, key: &str, items: &[Node], shape: &Shape) -> Value {
        items.iter().map(|item| self.read(key, item, shape)).collect()
    }

    fn set(&mut self, key: &str, items: &[Node], input: FieldInput) -> Value {
        let one = |item: &Node| {
            let value = text_of(key, item).and_then(|text| scalar(key, input, text));
            raw(&value.unwrap_or_else(|message| self.error(item.at, &message)), "")
        };
        json!(items.iter().map(one).collect::<BTreeSet<_>>())
    }

    fn map(&mut self, entries: &[(String, Position, Node)], shape: &Shape) -> Value {
        entries.iter().map(|(key, _, value)| (key.clone(), self.read(key, value, shape))).collect()
    }

    fn object(&mut self, at: Position, entries: &[(String, Position, Node)], known: &[Property]) -> Value {
        let mut object = Map::from_iter([(PLACE.to_owned(), json!(self.place(at)))]);
        for (key, at, value) in entries {
            match known.iter().find(|property| property.key == key) {
                // A key without a value counts as omitted, so `users:` alone prunes nobody.
                Some(_) if matches!(value.content, Content::Null) => {}
                Some(property) => drop(object.insert(key.clone(), self.read(key, value, &property.shape))),
                None => drop(self.error(*at, &unknown(key, known))),
            }
        }
        for missing in known.iter().filter(|one| one.is_required && !object.contains_key(one.key)) {
            self.error(at, &format!("{} is missing", missing.key));
        }
        object.into()
    }
}

fn unknown(key: &str, known: &[Property]) -> String {
    let known: Vec<_> = known.iter().map(|property| property.key).collect();
    let advice = if ["password", "secret", "credential", "auth_header"].iter().any(|word| key.contains(word)) {
        "A file holds no secrets: enter them by command".to_owned()
    } else if let Some(meant) = nearest(&key.to_lowercase(), known.iter().copied()) {
        format!("Did you mean {meant:?}?")
    } else {
        format!("The keys here are {}", known.join(", "))
    };
    format!("unknown key {key:?}. {advice}")
}

fn text_of<'a>(key: &str, node: &'a Node) -> Result<&'a str, String> {
    match &node.content {
        Content::Text(text) | Content::Literal(text) => Ok(text),
        Content::Null => Err(format!("{key}: a value is missing")),
        Content::List(_) | Content::Map(_) => Err(format!("{key}: expected a single value")),
    }
}

fn whole<T: std::str::FromStr + Into<Value>>(key: &str, text: &str) -> Result<Value, String> {
    let number = text.strip_suffix(".0").unwrap_or(text).replace('_', "").parse::<T>();
    number.map(Into::into).map_err(|_| format!("{key} must be a whole number, not {text:?}"))
}

/// Reads a single value, or one member of a set.
fn scalar(key: &str, input: FieldInput, text: &str) -> Result<Value, String> {
    let must_be = |what: &str| format!("{key} must be {what}, not {text:?}");
    let checked = |text: Result<String, ModelError>| text.map(Value::from).map_err(|error| error.to_string());
    let amount = |read: fn(&str) -> Option<u64>| read(&text.replace('_', "")).map(Value::from);
    let lower = text.to_ascii_lowercase();
    match input {
        FieldInput::Switch => match lower.as_str() {
            "true" | "yes" | "y" | "on" => Ok(json!(true)),
            "false" | "no" | "n" | "off" => Ok(json!(false)),
            _ => Err(must_be("true or false")),
        },
        FieldInput::Count if text.starts_with('-') => Err(must_be("0 or more")),
        FieldInput::Count => whole::<u32>(key, text),
        FieldInput::Bytes => amount(read_size).ok_or_else(|| must_be("a size such as 50GB")),
        FieldInput::Rate => amount(read_rate).ok_or_else(|| must_be("a rate such as 5MB/s or 20Mbit/s")),
        FieldInput::Word(words) if words.contains(&lower.as_str()) => Ok(json!(lower)),
        FieldInput::Word(words) => Err(must_be(&format!("one of {}", words.join(", ")))),
        FieldInput::TextFile if text.contains("PRIVATE KEY-----") => {
            Err(format!("{key} holds a private key: give the public one"))
        }
        FieldInput::TextFile => Ok(json!(text.trim())),
        FieldInput::RegistryUrl => checked(origin(&completed_url(text))),
        FieldInput::Period => checked(read_period(key, text).map(show_period)),
        FieldInput::RetentionPeriod => checked(read_retention_period(key, text).map(show_retention_period)),
        FieldInput::Date if !text.is_empty() => checked(read_date(key, text).map(show_date)),
        FieldInput::Permissions => pair(text).map(|_| json!(text)).map_err(super::with_advice),
        FieldInput::Date | FieldInput::Text(_) | FieldInput::Set(_) | FieldInput::Login | FieldInput::Secret => {
            Ok(json!(text))
        }
    }
}
