//! The confirmation of `create` and `edit` for a governed kind.

use resources::{FieldInput, FieldSpec, KindCommands, show_size};
use serde_json::Value;

use super::uniform;
use crate::changes::Changes;
use crate::readable::{in_a_line, readable};

/// The fields that a request has set, as the node stored them. `before` is `None` for a new item.
pub(super) fn of(commands: &KindCommands, request: &Value, before: Option<&Value>, after: &Value) -> Changes {
    let mut changes = Changes::default();
    if let Some((old, new)) = before.and_then(|item| item["name"].as_str()).zip(request["name"].as_str()) {
        changes.compare("name", old, new);
    }
    for field in commands.fields {
        let login = request.get("access_key").filter(|_| field.input == FieldInput::Login);
        let sent = request.get(field.key).or(login);
        if field.input.is_secret() || field.input == FieldInput::TextFile {
            if sent.is_some() {
                changes.set(field.flag, "(not shown)");
            }
            continue;
        }
        let Some(value) = after.get(field.key).or(sent) else { continue };
        let (flag, new) = shown(field, value);
        match before {
            Some(item) => changes.compare(flag, &shown(field, &item[field.key]).1, &new),
            None if sent.is_some() => changes.set(flag, &new),
            None => {}
        }
    }
    changes
}

fn shown(field: &FieldSpec, value: &Value) -> (&'static str, String) {
    let (flag, value) = uniform::as_typed(field.key, value).unwrap_or_else(|| (field.flag, value.clone()));
    let text = match (value.as_u64().filter(|bytes| *bytes > 0), value.as_array()) {
        (Some(bytes), _) if flag == "rate" => format!("{}/s", show_size(bytes)),
        (Some(bytes), _) if field.input == FieldInput::Bytes => show_size(bytes),
        (_, Some(items)) => items.iter().map(in_a_line).collect::<Vec<_>>().join(" "),
        (_, None) => readable(&value, ""),
    };
    (flag, text)
}
