//! The spellings that all governed kinds share, whatever their fields in the API: `enable`, `disable`, `--disabled`,
//! `--dry-run`, `--rate` and `--schedule`.

use clap::{Arg, ArgAction, ArgMatches, Command};
use protocol::record::RecordKind;
use resources::{FieldInput, FieldSpec, KindCommands, KindSpec};
use serde_json::{Value, json};

use super::flags::{NAME, rate, text};

pub(super) const ENABLE: &str = "enable";
pub(super) const DISABLE: &str = "disable";
const DISABLED: &str = "disabled";
const ENABLED: &str = "enabled";
/// The flag of a preview, and the verb under which the preview runs.
pub(crate) const DRY_RUN: &str = "dry-run";
const RATE: &str = "rate";
const SCHEDULE: &str = "schedule";
/// Harbor's field for a rate, in KiB per second.
const SPEED: &str = "speed";

const SCHEDULES: [(&str, &str); 3] = [("hourly", "0 0 * * * *"), ("daily", "0 0 0 * * *"), ("weekly", "0 0 0 * * 0")];

/// The change that switches an item on or off, if the kind has one.
pub(super) fn switch(commands: &KindCommands, on: bool) -> Option<Value> {
    commands.fields.iter().find_map(|field| match (field.key, field.input) {
        (DISABLED, _) => Some(json!({ DISABLED: !on })),
        (ENABLED, _) => Some(json!({ ENABLED: on })),
        (key, FieldInput::Word(["off", .., strictest])) => Some(json!({ key: if on { *strictest } else { "off" } })),
        (_, _) => None,
    })
}

fn is_set(arguments: &ArgMatches, id: &str) -> bool {
    arguments.try_get_one::<bool>(id).ok().flatten() == Some(&true)
}

/// The flags that stand for a field in `create` or `edit`; `None` if the field has its own.
pub(super) fn flags(field: &FieldSpec, creates: bool) -> Option<Vec<Arg>> {
    match field.flag {
        // The verbs `enable` and `disable` switch an item that exists.
        ENABLED | DISABLED if !creates => Some(Vec::new()),
        ENABLED => Some(vec![Arg::new(DISABLED).long(DISABLED).action(ArgAction::SetTrue).help("Create it disabled")]),
        SPEED => {
            let help = "Bandwidth limit of one execution, such as 20Mbit/s or 5MB/s; 0 for none";
            Some(vec![Arg::new(RATE).long(RATE).value_name("RATE").value_parser(rate).help(help)])
        }
        _ => None,
    }
}

/// Puts the shared flags into a request body, in the terms of the kind's fields.
pub(super) fn read(commands: &KindCommands, arguments: &ArgMatches, body: &mut Value) {
    for field in commands.fields {
        let value = match field.flag {
            ENABLED => is_set(arguments, DISABLED).then_some(Value::Bool(false)),
            SPEED => arguments.try_get_one::<u64>(RATE).ok().flatten().map(|rate| json!(rate.div_ceil(1024))),
            SCHEDULE => text(arguments, SCHEDULE).and_then(|typed| {
                let known = SCHEDULES.iter().find(|(word, _)| word.eq_ignore_ascii_case(typed.trim_start_matches('@')));
                known.map(|(_, cron)| json!(cron))
            }),
            _ => None,
        };
        if let Some(value) = value {
            body[field.key] = value;
        }
    }
}

/// A field as the flag and the value that users type, if they differ from the API's.
pub(super) fn as_typed(key: &str, value: &Value) -> Option<(&'static str, Value)> {
    (key == SPEED).then(|| (RATE, json!(value.as_u64().unwrap_or(0).saturating_mul(1024))))
}

/// The `--dry-run` of a verb that acts on images.
pub(crate) struct Preview {
    /// The verb that it previews.
    pub(crate) verb: &'static str,
    /// The help of `--dry-run`.
    pub(crate) help: &'static str,
    /// The flags that need `--dry-run`.
    pub(crate) flags: Vec<Arg>,
}

fn preview(spec: &KindSpec) -> Option<Preview> {
    match spec.record {
        RecordKind::GATE => Some(crate::security::dry_run::preview()),
        RecordKind::PLACEMENT => Some(crate::policy::preview()),
        RecordKind::RETENTION_RULE if spec.access.lives(true) => Some(crate::retention::run_preview()),
        _ => None,
    }
}

/// Adds a kind's preview to its verb, whose name is then optional.
pub(super) fn with_dry_run(command: Command, spec: &KindSpec) -> Command {
    let Some(preview) = preview(spec) else { return command };
    command.mut_subcommands(|verb| {
        if verb.get_name() != preview.verb {
            return verb;
        }
        let own = verb.get_arguments().filter(|flag| !flag.is_positional()).map(|flag| flag.get_id().clone());
        let dry_run = Arg::new(DRY_RUN).long(DRY_RUN).action(ArgAction::SetTrue).conflicts_with_all(own);
        let optional = |name: Arg| name.required(false).required_unless_present(DRY_RUN);
        verb.mut_args(|argument| if argument.get_id() == NAME { optional(argument) } else { argument })
            .arg(dry_run.help(preview.help))
            .args(preview.flags.iter().map(|flag| flag.clone().requires(DRY_RUN)))
    })
}

/// The verb to run: [`DRY_RUN`] if the kind's preview was asked for.
pub(super) fn verb<'a>(spec: &KindSpec, typed: &'a str, arguments: &ArgMatches) -> &'a str {
    let has_preview = preview(spec).is_some_and(|preview| preview.verb == typed);
    if has_preview && is_set(arguments, DRY_RUN) { DRY_RUN } else { typed }
}
