//! Writes YAML for people to edit: keys in the order of their [`Shape`], short lists in one line, keys and certificates
//! as blocks. Any doubtful text is written as in JSON.

use serde_json::Value;

use super::shape::Shape;

/// The longest list that is written in one line.
const WIDTH: usize = 80;

pub(super) fn document(value: &Value, shape: &Shape) -> String {
    object(value, shape).into_iter().map(|line| line + "\n").collect()
}

fn object(value: &Value, shape: &Shape) -> Vec<String> {
    if let Shape::Object(known) = shape {
        return known.iter().filter_map(|it| Some(entry(it.key, value.get(it.key)?, &it.shape))).flatten().collect();
    }
    value.as_object().into_iter().flatten().flat_map(|(key, value)| entry(key, value, &Shape::Any)).collect()
}

/// The lines of a key with its value.
pub(super) fn entry(key: &str, value: &Value, shape: &Shape) -> Vec<String> {
    let (key, short) = (text(key), inline(value));
    let (head, body) = match value {
        Value::Object(fields) if !fields.is_empty() => (format!("{key}:"), object(value, shape)),
        Value::Array(items) if short.len() > WIDTH || items.iter().any(Value::is_object) => {
            let shape = if let Shape::List(inner) = shape { &**inner } else { shape };
            (format!("{key}:"), items.iter().flat_map(|one| item(one, shape)).collect())
        }
        Value::String(text) if is_block(text) => (format!("{key}: |-"), text.lines().map(str::to_owned).collect()),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Array(_) | Value::Object(_) => {
            (format!("{key}: {short}"), Vec::new())
        }
    };
    std::iter::once(head).chain(body.iter().map(|line| format!("  {line}"))).collect()
}

fn item(value: &Value, shape: &Shape) -> Vec<String> {
    let mut lines = object(value, shape).into_iter();
    let first = lines.next().unwrap_or_else(|| inline(value));
    std::iter::once(format!("- {first}")).chain(lines.map(|line| format!("  {line}"))).collect()
}

fn is_block(text: &str) -> bool {
    text.contains('\n') && text.trim() == text && text.chars().all(|c| matches!(c, ' '..='~' | '\n'))
}

fn inline(value: &Value) -> String {
    match value {
        Value::String(string) => text(string),
        Value::Array(items) => format!("[{}]", items.iter().map(inline).collect::<Vec<_>>().join(", ")),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Object(_) => value.to_string(),
    }
}

/// A text, in quotes unless every version of YAML reads it as this text.
fn text(text: &str) -> String {
    const RESERVED: [&str; 9] = ["true", "false", "yes", "no", "y", "n", "on", "off", "null"];
    let is_plain = text.starts_with(|c: char| c.is_ascii_alphabetic())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || " -_./=@*+:".contains(c))
        && !text.ends_with([' ', ':'])
        && !text.contains(": ")
        && !text.contains(" -")
        && !RESERVED.iter().any(|word| word.eq_ignore_ascii_case(text));
    if is_plain {
        text.to_owned()
    } else {
        crate::plain::data(&Value::from(text).to_string()).replace('\u{fffe}', "\\ufffe").replace('\u{ffff}', "\\uffff")
    }
}
