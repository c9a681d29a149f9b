//! A plan as a diff, with the keys and values of a file.

use protocol::record::RecordKind;
use serde_json::Value;

use super::export::in_file;
use super::plan::{Act, Change, Key, Kind, Step};
use super::shape::Shape;
use super::yaml;
use crate::plain::line;
use crate::terminal::Tone;

/// The steps without the path of a webhook's present URL, which may be a secret that no file has.
pub(super) fn masked(steps: &[Step]) -> Vec<Step> {
    let mut steps = steps.to_vec();
    for step in steps.iter_mut().filter(|step| step.key.kind.is(RecordKind::WEBHOOK)) {
        let Act::Change(changes) = &mut step.act else { continue };
        for change in changes.iter_mut().filter(|change| change.field == "url") {
            change.from = base::redact::redact(change.from.as_str().unwrap_or_default()).into();
        }
    }
    steps
}

/// The lines for the items that change. `paint` colours a line.
pub(super) fn text(steps: &[Step], paint: &dyn Fn(Tone, &str) -> String) -> String {
    let mut lines = Vec::new();
    for Step { key, act } in steps {
        let head = |verb: &str| format!("{verb:6}  {}", line(&key.to_string()));
        let side = |tone: Tone, sign: char, field: &str, value: &Value| -> Vec<String> {
            field_lines(key, field, value).iter().map(|text| paint(tone, &format!("  {sign} {text}"))).collect()
        };
        match act {
            Act::Create(fields) => {
                lines.push(head("create"));
                lines.extend(fields.iter().flat_map(|(field, value)| side(Tone::Good, '+', field, value)));
            }
            Act::Change(changes) => {
                lines.push(head("change"));
                for Change { field, from, to } in changes {
                    lines.extend(side(Tone::Bad, '-', field, from));
                    lines.extend(side(Tone::Good, '+', field, to));
                }
            }
            Act::Delete if key.kind == Kind::Schedule => lines.push(head("delete") + " (its default applies again)"),
            Act::Delete => lines.push(paint(Tone::Bad, &head("delete"))),
            Act::Leave => {}
        }
    }
    lines.into_iter().map(|line| line + "\n").collect()
}

fn field_lines(key: &Key, field: &str, value: &Value) -> Vec<String> {
    if value.is_null() || value == "" {
        return Vec::new();
    }
    let (field, value) = in_file(key, field, value);
    yaml::entry(&field, &value, &Shape::Any)
}

/// The line with the number of items for each action, before or after the run.
pub(super) fn summary(steps: &[Step], is_done: bool) -> String {
    let count = |is: fn(&Act) -> bool| steps.iter().filter(|step| is(&step.act)).count();
    let (create, change) = (count(|act| matches!(act, Act::Create(_))), count(|act| matches!(act, Act::Change(_))));
    let (delete, unchanged) = (count(|act| *act == Act::Delete), count(|act| *act == Act::Leave));
    if unchanged == steps.len() {
        "No changes.\n".to_owned()
    } else if is_done {
        format!("{create} created, {change} changed, {delete} deleted, {unchanged} unchanged.\n")
    } else {
        format!("{create} to create, {change} to change, {delete} to delete, {unchanged} unchanged.\n")
    }
}
