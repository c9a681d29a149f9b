//! The spellings that all governed kinds share, whatever their fields in the API: `enable`, `disable`, `--disabled`,
//! `--dry-run`, `--rate` and `--schedule`.

use clap::{Arg, ArgAction, ArgMatches, Command};
use resources::{FieldInput, KindCommands};
use serde_json::{Value, json};

use super::flags::{NAME, rate, text};
use crate::vocabulary::FORMER_PREVIEWS;

pub(super) const ENABLE: &str = "enable";
pub(super) const DISABLE: &str = "disable";
const DISABLED: &str = "disabled";
const ENABLED: &str = "enabled";
const DRY_RUN: &str = "dry-run";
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

fn has(verb: &Command, id: &str) -> bool {
    verb.get_arguments().any(|flag| flag.get_id() == id)
}

fn is_set(arguments: &ArgMatches, id: &str) -> bool {
    arguments.try_get_one::<bool>(id).ok().flatten() == Some(&true)
}

/// Adds the shared flags to `create` or `edit`, and hides those that they replace.
pub(super) fn with_flags(mut verb: Command) -> Command {
    if has(&verb, ENABLED) {
        let disabled = Arg::new(DISABLED).long(DISABLED).action(ArgAction::SetTrue).conflicts_with(ENABLED);
        verb = verb.arg(disabled.help("Create it disabled"));
    }
    if has(&verb, SPEED) {
        let help = "Bandwidth limit of one execution, such as 20Mbit/s or 5MB/s; 0 for none";
        verb =
            verb.arg(Arg::new(RATE).long(RATE).value_name("RATE").value_parser(rate).conflicts_with(SPEED).help(help));
    }
    let hidden: &[&str] = if verb.get_name() == "edit" { &[ENABLED, SPEED, DISABLED] } else { &[ENABLED, SPEED] };
    verb.mut_args(|flag| if hidden.contains(&flag.get_id().as_str()) { flag.hide(true) } else { flag })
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

/// Hides the verb of a kind's preview, and gives its flags and `--dry-run` to the verb that it previews.
pub(super) fn with_dry_run(command: Command) -> Command {
    let row = FORMER_PREVIEWS.iter().find(|(of, ..)| *of == command.get_name());
    let found = row.and_then(|(_, former, first)| Some((command.find_subcommand(former)?.clone(), *first)));
    let Some((preview, first)) = found else { return command };
    command.mut_subcommands(|verb| match verb.get_name() {
        name if name == preview.get_name() => verb.hide(true),
        name if name == first => {
            let own = verb.get_arguments().filter(|flag| !flag.is_positional()).map(|flag| flag.get_id().clone());
            let dry_run = Arg::new(DRY_RUN).long(DRY_RUN).action(ArgAction::SetTrue).conflicts_with_all(own);
            let flags = preview.get_arguments().filter(|flag| !flag.is_positional());
            let optional = |name: Arg| name.required(false).required_unless_present(DRY_RUN);
            verb.mut_args(|argument| if argument.get_id() == NAME { optional(argument) } else { argument })
                .arg(dry_run.help(preview.get_about().cloned().unwrap_or_default()))
                .args(flags.map(|flag| flag.clone().requires(DRY_RUN)))
        }
        _ => verb,
    })
}

/// The verb to run: the preview, if `--dry-run` asks for it.
pub(super) fn verb<'a>(command: &str, typed: &'a str, arguments: &ArgMatches) -> &'a str {
    let row = FORMER_PREVIEWS.iter().find(|(of, _, first)| (*of, *first) == (command, typed));
    row.filter(|_| is_set(arguments, DRY_RUN)).map_or(typed, |(_, preview, _)| preview)
}
