//! Human-readable formatting of API fields: dates for times, units for sizes, and words for yes, never and no limit.
//!
//! A field's name determines its format. JSON output gets the object unchanged.

use api_types::utc;
use protocol::Timestamp;
use serde_json::Value;

use super::format::{count, moment};
use super::quota;
use super::transport::raw;

/// Fields that hold a number of bytes; a negative value means no limit.
const SIZES: [&str; 6] = [
    "size",
    "storage",
    "storage_limit",
    "storage_per_project",
    "private_storage_consumption",
    "total_storage_consumption",
];

/// A field of an object, named by its pointer; empty when there is none.
pub(super) fn readable(object: &Value, pointer: &str) -> String {
    let name = pointer.rsplit('/').next().unwrap_or_default();
    let Some(value) = object.pointer(pointer) else { return String::new() };
    match value {
        Value::Bool(yes) => yes_or_no(*yes).into(),
        Value::Number(number) => {
            number.as_i64().and_then(|number| of_number(name, number)).unwrap_or_else(|| number.to_string())
        }
        // Project metadata values are always strings.
        Value::String(text) if pointer.contains("metadata/") && (text == "true" || text == "false") => {
            yes_or_no(text == "true").into()
        }
        Value::String(text) if name == "entity_type" => entity_kind(text),
        Value::String(text) if name.ends_with("_time") => time_of(text),
        Value::Null | Value::String(_) | Value::Array(_) | Value::Object(_) => raw(value, ""),
    }
}

const fn yes_or_no(yes: bool) -> &'static str {
    if yes { "yes" } else { "no" }
}

/// An expiry time in seconds since 1970; zero and below mean "never".
pub(super) fn expiry(seconds: i64) -> String {
    match u64::try_from(seconds) {
        Ok(seconds @ 1..) => moment(Timestamp(seconds.saturating_mul(1000))),
        Ok(0) | Err(_) => "never".into(),
    }
}

/// The kind of a project member, from its letter in the API.
pub(super) fn entity_kind(letter: &str) -> String {
    match letter {
        "u" => "user",
        "g" => "group",
        other => other,
    }
    .into()
}

fn of_number(name: &str, number: i64) -> Option<String> {
    match name {
        "expires_at" => Some(expiry(number)),
        "duration" => Some(if number > 0 { count(number.unsigned_abs(), "day", "days") } else { "forever".into() }),
        name if SIZES.contains(&name) => Some(quota::shown(number)),
        _ => None,
    }
}

/// Formats a time without fractional seconds. Year 1 means never.
fn time_of(text: &str) -> String {
    if text.starts_with("0001-") && utc::parse_millis(text).is_some() {
        return "never".into();
    }
    utc::parse(text).map_or_else(|| text.to_owned(), moment)
}

/// Formats an object with a line for each non-empty field, and for each item of a list.
pub(super) fn lines(object: &Value) -> Vec<Vec<String>> {
    let mut out = Vec::new();
    add(object, "", "", &mut out);
    out
}

fn add(whole: &Value, pointer: &str, label: &str, out: &mut Vec<Vec<String>>) {
    let within = |name: &str| {
        let name = name.replace('_', " ");
        if label.is_empty() { name } else { format!("{label} {name}") }
    };
    match whole.pointer(pointer) {
        Some(Value::Object(fields)) => {
            for name in fields.keys() {
                let escaped = name.replace('~', "~0").replace('/', "~1");
                add(whole, &format!("{pointer}/{escaped}"), &within(name), out);
            }
        }
        Some(Value::Array(items)) if items.iter().any(Value::is_object) => {
            out.extend(items.iter().map(|item| vec![label.to_owned(), in_a_line(item)]));
        }
        Some(_) | None => {
            let text = readable(whole, pointer);
            if !text.is_empty() {
                out.push(vec![label.to_owned(), text]);
            }
        }
    }
}

/// Formats a list item by its name if it has one, or else with all its fields.
pub(super) fn in_a_line(item: &Value) -> String {
    let (resource, action) = (raw(item, "/resource"), raw(item, "/action"));
    if !resource.is_empty() && !action.is_empty() {
        return format!("{resource}:{action}");
    }
    if let Some(Value::String(name)) = item.get("name") {
        return name.clone();
    }
    let Value::Object(fields) = item else { return raw(item, "") };
    let part = |name: &String| match &item[name.as_str()] {
        Value::Array(items) => items.iter().map(in_a_line).collect::<Vec<_>>().join(" "),
        Value::Object(_) => in_a_line(&item[name.as_str()]),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => readable(item, &format!("/{name}")),
    };
    fields.keys().map(part).filter(|part| !part.is_empty()).collect::<Vec<_>>().join("  ")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn fields_are_in_words_by_what_they_are() {
        let cases = [
            (json!({ "expires_at": -1 }), "never"),
            (json!({ "expires_at": 1_700_000_000 }), "2023-11-14T22:13:20Z"),
            (json!({ "duration": -1 }), "forever"),
            (json!({ "storage": -1 }), "no limit"),
            (json!({ "size": 2048 }), "2.0 KiB"),
            (json!({ "pull_time": "0001-01-01T00:00:00.000Z" }), "never"),
            (json!({ "push_time": "2023-11-14T22:13:20.123Z" }), "2023-11-14T22:13:20Z"),
            (json!({ "entity_type": "u" }), "user"),
            (json!({ "disabled": true }), "yes"),
            (json!({ "name": "true" }), "true"),
            (json!({ "id": 7 }), "7"),
        ];
        for (object, text) in cases {
            let name = object.as_object().unwrap().keys().next().unwrap().clone();
            assert_eq!(readable(&object, &format!("/{name}")), text, "{name}");
        }
        assert_eq!(readable(&json!({ "metadata": { "public": "false" } }), "/metadata/public"), "no");
        assert_eq!(readable(&json!({}), "/x"), "");
    }

    #[test]
    fn an_object_has_a_line_for_what_it_says() {
        let robot = json!({
            "name": "ci", "creation_time": null, "description": "", "labels": [],
            "permissions": [
                { "kind": "project", "namespace": "team", "access": [
                    { "resource": "repository", "action": "pull" }, { "resource": "repository", "action": "push" },
                ] },
            ],
        });
        let expected = [["name", "ci"], ["permissions", "repository:pull repository:push  project  team"]];
        assert_eq!(lines(&robot), expected);
    }
}
