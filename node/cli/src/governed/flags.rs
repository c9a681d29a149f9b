//! The subcommands and flags of a governed kind, and their conversion to JSON.

use std::path::{Path, PathBuf};

use clap::builder::{NonEmptyStringValueParser, PossibleValuesParser};
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use protocol::record::RecordKind;
use resources::{FieldInput, FieldSpec, KindCommands, KindSpec, OperationSpec, read_rate};
use serde_json::{Value, json};

use super::uniform;
use crate::connection::file_or_stdin;
use crate::failure::Failure;
use crate::{quota, role, secret};

pub(super) const NAME: &str = "name";
pub(super) const PRESET: &str = "preset";
pub(super) const PROJECT: &str = "project";
pub(super) const RENAME: &str = "rename";
const SECRET_FILE: &str = "secret-file";

/// The largest file that a flag may name.
const MAX_TEXT: u64 = 1 << 20;

/// The command of a kind, with its subcommands.
pub(super) fn command(spec: &KindSpec, commands: &KindCommands) -> Command {
    let (word, noun, routes) = (super::place(spec).1, super::noun(spec), &spec.routes);
    let name = || Arg::new(NAME).value_name("NAME").required(true).help(format!("Name of the {noun}"));
    let verb =
        |verb: &'static str, (_, summary): OperationSpec| Command::new(verb).about(summary.trim_end_matches('.'));
    let rename = option(RENAME, "NAME").help("New name");
    let editable = commands.fields.iter().filter(|field| field.fixed.is_none()).flat_map(|field| flags(field, false));
    let switch = |verb, about: &str| {
        uniform::switch(commands, true).map(|_| Command::new(verb).about(format!("{about} the {noun}")).arg(name()))
    };
    let verbs = [
        Some(verb("list", routes.list)),
        Some(verb("show", routes.get).arg(name())),
        commands.presets.map(|_| Command::new("presets").about("List the presets for create --preset")),
        routes.create.map(|create| with_create_flags(verb("create", create).arg(name()), commands)),
        Some(verb("edit", routes.update).arg(name()).arg(rename).args(editable)),
        switch(uniform::ENABLE, if spec.record == RecordKind::GATE { "Enforce" } else { "Enable" }),
        switch(uniform::DISABLE, "Disable"),
        commands.ping.map(|help| Command::new("ping").about(help).arg(name())),
        routes.delete.map(|delete| verb("delete", delete).arg(name())),
        (spec.record == RecordKind::WORKLOAD_TRUST).then(crate::workload::test_command),
    ];
    let command = Command::new(word).about(commands.about).subcommands(verbs.into_iter().flatten());
    let executions = (spec.record == RecordKind::REPLICATION_RULE).then(crate::replication::ExecutionCommand::commands);
    let command = command.subcommands(executions.into_iter().flatten());
    let command = if spec.record == RecordKind::PLACEMENT {
        crate::policy::extend(command).subcommands(crate::policy_status::commands())
    } else {
        command
    };
    let runs = (spec.record == RecordKind::RETENTION_RULE && spec.access.lives(true)).then(crate::retention::commands);
    let command = command.subcommands(runs.into_iter().flatten());
    let is_webhook = spec.record == RecordKind::WEBHOOK;
    let command = if is_webhook { command.subcommands(crate::webhook::commands(&name())) } else { command };
    let command = uniform::with_dry_run(command, spec).subcommand_required(true).arg_required_else_help(true);
    if spec.access.lives(true) { command.mut_subcommands(|verb| with_project(verb, spec)) } else { command }
}

fn with_project(verb: Command, spec: &KindSpec) -> Command {
    let project = option(PROJECT, "PROJECT").value_parser(NonEmptyStringValueParser::new()).display_order(0);
    // A dry run without a name covers all projects.
    let needs_name = spec.record == RecordKind::PLACEMENT && verb.get_name() == "run";
    let project = if needs_name { project.requires(NAME) } else { project };
    verb.arg(if spec.access.lives(false) {
        project.help("The project. Default: mesh-wide")
    } else {
        project.required(true).help("The project")
    })
}

/// Parses the value of `--rate` into bytes per second.
pub(crate) fn rate(text: &str) -> Result<u64, &'static str> {
    read_rate(text).ok_or("write a rate such as 5MB/s or 20Mbit/s")
}

fn with_create_flags(mut create: Command, commands: &KindCommands) -> Command {
    let has_presets = commands.presets.is_some();
    let require = |flag: Arg| {
        if has_presets { flag.required(false).required_unless_present(PRESET) } else { flag.required(true) }
    };
    if has_presets {
        let replaced = commands.fields.iter().filter(|field| is_set_by_presets(field)).map(|field| field.flag);
        let help =
            format!("Start from a preset, which also gives the default name (portolan {} presets)", commands.word);
        create = create.mut_arg(NAME, require).arg(option(PRESET, "NAME").conflicts_with_all(replaced).help(help));
    }
    for field in commands.fields {
        let flags = flags(field, true).into_iter().map(|flag| flag.default_value(field.fixed));
        create = create.args(flags.map(|flag| if field.required { require(flag) } else { flag }));
    }
    create
}

/// Whether every preset sets this field, so that its flag can't be combined with `--preset`.
pub(super) const fn is_set_by_presets(field: &FieldSpec) -> bool {
    field.required || field.fixed.is_some()
}

fn option(flag: &'static str, placeholder: &'static str) -> Arg {
    Arg::new(flag).long(flag).value_name(placeholder)
}

fn flags(field: &FieldSpec, creates: bool) -> Vec<Arg> {
    if let Some(shared) = uniform::flags(field, creates) {
        return shared;
    }
    let flag = |placeholder| option(field.flag, placeholder).help(field.help());
    let flag = match field.input {
        FieldInput::Text(placeholder) => flag(placeholder),
        FieldInput::Word(words) => flag("WORD").value_parser(PossibleValuesParser::new(words)).ignore_case(true),
        FieldInput::Period | FieldInput::RetentionPeriod => flag("DURATION"),
        FieldInput::Date => flag("DURATION|DATE"),
        FieldInput::Set(placeholder) => flag(placeholder).action(ArgAction::Append),
        FieldInput::TextFile | FieldInput::Secret => flag("FILE").value_parser(value_parser!(PathBuf)),
        FieldInput::Switch => flag("BOOL")
            .value_parser(value_parser!(bool))
            .num_args(0..=1)
            .default_missing_value("true")
            .hide_possible_values(true),
        FieldInput::Count => flag("NUMBER").value_parser(value_parser!(u32)),
        FieldInput::Bytes => {
            flag("SIZE").value_parser(|text: &str| quota::size(text).ok_or("write a size such as 10M or 512KiB"))
        }
        FieldInput::Rate => flag("RATE").value_parser(rate),
        FieldInput::RegistryUrl => flag("URL"),
        FieldInput::Permissions => flag("RESOURCE:ACTION").action(ArgAction::Append).num_args(1..),
        FieldInput::Login => {
            let help = format!("File with the password for --{}, or - for stdin. Default: ask for it", field.flag);
            let file = option(SECRET_FILE, "FILE").value_parser(value_parser!(PathBuf)).requires(field.flag);
            return vec![flag("NAME"), file.help(help)];
        }
    };
    vec![flag]
}

/// The text of an argument; `None` also if this command has no such argument.
pub(super) fn text<'a>(arguments: &'a ArgMatches, id: &str) -> Option<&'a str> {
    arguments.try_get_one::<String>(id).ok().flatten().map(String::as_str)
}

/// Puts the value of a field's flag into a request body, if the flag was given.
pub(super) fn read(field: &FieldSpec, arguments: &ArgMatches, creates: bool, body: &mut Value) -> Result<(), Failure> {
    let id = field.flag;
    if !arguments.try_contains_id(id).unwrap_or(false) {
        return Ok(());
    }
    let texts = || arguments.get_many::<String>(id).into_iter().flatten().cloned().collect::<Vec<_>>();
    let file = |id| arguments.get_one::<PathBuf>(id).map(PathBuf::as_path);
    body[field.key] = match field.input {
        FieldInput::Text(_)
        | FieldInput::Word(_)
        | FieldInput::Period
        | FieldInput::RetentionPeriod
        | FieldInput::Date => json!(text(arguments, id)),
        FieldInput::Set(_) => json!(texts()),
        FieldInput::TextFile => json!(file(id).map(file_text).transpose()?),
        FieldInput::Switch => json!(arguments.get_one::<bool>(id)),
        FieldInput::Count => json!(arguments.get_one::<u32>(id)),
        FieldInput::Bytes | FieldInput::Rate => json!(arguments.get_one::<u64>(id)),
        FieldInput::RegistryUrl => json!(text(arguments, id).map(model::completed_url)),
        FieldInput::Permissions => role::pairs(&texts())?,
        FieldInput::Secret => json!(secret::given(file(id), field.key)?),
        FieldInput::Login => {
            let user = text(arguments, id).unwrap_or_default();
            let password = (!user.is_empty()).then(|| secret::given(file(SECRET_FILE), user)).transpose()?;
            if !creates {
                // Harbor's update takes the login at the top level.
                (body["access_key"], body["access_secret"]) = (json!(user), json!(password));
                return Ok(());
            }
            json!({ "type": "basic", "access_key": user, "access_secret": password })
        }
    };
    Ok(())
}

fn file_text(path: &Path) -> Result<String, Failure> {
    file_or_stdin(path, MAX_TEXT)
}
