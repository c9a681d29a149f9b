//! The commands of all governed kinds, built from their descriptions: `portolan KIND VERB [--project PROJECT]`.

mod changes;
mod collection;
mod flags;
#[cfg(test)]
mod tests;
mod uniform;
mod upstream_usage;

use clap::{ArgMatches, Command, FromArgMatches, Subcommand};
use features::GOVERNED_KINDS;
use protocol::record::RecordKind;
use resources::{FieldInput, FieldSpec, ItemPreset, KindCommands, KindSpec};
use serde_json::{Value, json};

use crate::Session;
use crate::connection::Connection;
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::policy::PolicyCommand;
use crate::replication::ExecutionCommand;
use crate::security::dry_run;
use flags::{NAME, PRESET, PROJECT, RENAME, text};

pub(crate) use collection::Collection;
pub(crate) use flags::rate;
pub(crate) use uniform::{DRY_RUN, Preview};

/// The kinds with commands whose items live in projects, or in the system.
pub(crate) fn kinds(in_project: bool) -> impl Iterator<Item = (&'static KindSpec, &'static KindCommands)> {
    let here = GOVERNED_KINDS.iter().filter(move |spec| spec.access.lives(in_project));
    here.filter_map(|spec| Some((*spec, spec.commands.as_ref()?)))
}

/// Whether the commands of a kind are subcommands of `portolan identity`.
pub(crate) fn is_of_identity(spec: &KindSpec) -> bool {
    spec.routes.path.starts_with("/identity/")
}

/// A preset by its name.
pub(crate) fn preset(commands: &KindCommands, name: &str) -> Result<ItemPreset, Failure> {
    presets(commands).find(|preset| preset.name == name).ok_or_else(|| {
        Failure::new(Code::Usage, format!("there is no preset {name:?}"))
            .next(format!("portolan {} presets", commands.word))
    })
}

fn presets(commands: &KindCommands) -> impl Iterator<Item = ItemPreset> {
    commands.presets.into_iter().flat_map(|presets| presets())
}

/// The commands that have kinds below them. The first is `portolan` itself.
const PARENTS: [&str; 3] = ["", "identity", "replication"];
/// A command directly below `portolan`.
pub(crate) type TopLevelCommand = KindCommand<0>;
/// A command below `portolan identity`.
pub(crate) type IdentityCommand = KindCommand<1>;
/// A command below `portolan replication`.
pub(crate) type ReplicationCommand = KindCommand<2>;

/// The parent and the name of a kind's command. The kind's own word is part of the output of `apply`, so it may differ.
fn place(spec: &KindSpec) -> (&'static str, &'static str) {
    match spec.record {
        RecordKind::PLACEMENT => ("replication", "policy"),
        RecordKind::REPLICATION_RULE => ("replication", "rule"),
        RecordKind::TRUST_ENTRY => ("", "signer"),
        _ if is_of_identity(spec) => ("identity", spec.word()),
        _ => ("", spec.word()),
    }
}

/// The words of a kind's command.
fn words(spec: &KindSpec) -> String {
    let (parent, name) = place(spec);
    format!("{parent} {name}").trim_start().to_owned()
}

/// The noun for an item. "Retention rule" says more than its command, but an upstream is a "registry" only in the API.
pub(crate) fn noun(spec: &KindSpec) -> String {
    if spec.noun.contains(' ') || is_of_identity(spec) { spec.noun.to_owned() } else { words(spec) }
}

/// A parsed command of a governed kind.
#[derive(Debug)]
pub(crate) struct KindCommand<const PARENT: usize> {
    spec: &'static KindSpec,
    commands: &'static KindCommands,
    project: Option<String>,
    verb: String,
    arguments: ArgMatches,
    execution: Option<ExecutionCommand>,
}

impl<const PARENT: usize> Subcommand for KindCommand<PARENT> {
    fn augment_subcommands(parent: Command) -> Command {
        parent.subcommands(Self::kinds().map(|(spec, commands)| flags::command(spec, commands)))
    }

    fn augment_subcommands_for_update(parent: Command) -> Command {
        Self::augment_subcommands(parent)
    }

    fn has_subcommand(name: &str) -> bool {
        Self::kinds().any(|(spec, _)| place(spec).1 == name)
    }
}

impl<const PARENT: usize> FromArgMatches for KindCommand<PARENT> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let parsed = matches.subcommand().and_then(|(word, matches)| {
            let (spec, commands) = Self::kinds().find(|(spec, _)| place(spec).1 == word)?;
            let (verb, arguments) = matches.subcommand()?;
            let project = text(arguments, PROJECT).map(str::to_owned);
            let verb = uniform::verb(spec, verb, arguments);
            let has_executions = spec.record == RecordKind::REPLICATION_RULE;
            let execution = has_executions.then(|| ExecutionCommand::of(matches)).flatten();
            Some(Self { spec, commands, project, verb: verb.to_owned(), arguments: arguments.clone(), execution })
        });
        parsed.ok_or_else(|| clap::Error::new(clap::error::ErrorKind::MissingSubcommand))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|parsed| *self = parsed)
    }
}

impl<const PARENT: usize> KindCommand<PARENT> {
    fn kinds() -> impl Iterator<Item = (&'static KindSpec, &'static KindCommands)> {
        let here = GOVERNED_KINDS.iter().filter(|spec| place(spec).0 == PARENTS[PARENT]);
        here.filter_map(|spec| Some((*spec, spec.commands.as_ref()?)))
    }

    pub(crate) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        // Presets need no node.
        if self.verb == "presets" {
            return self.list_presets(session);
        }
        let has_user = session.global.user.is_some();
        let outcome = session.connection().and_then(|node| self.run_at(session, node));
        // Some flags differ from their keys by more than the dashes.
        let is_saving = |field: &FieldSpec| self.verb == "create" || (self.verb == "edit" && field.fixed.is_none());
        let fields = self.commands.fields.iter().filter(|field| is_saving(field));
        let flags = Vec::from_iter(fields.map(|field| (field.key.to_owned(), field.flag.to_owned())));
        let outcome = outcome.map_err(|failure| crate::field_flags::named_in(failure, &flags));
        outcome.map_err(|failure| if has_user { self.explain_user(failure) } else { failure })
    }

    fn run_at(&self, session: &mut Session<'_>, node: Connection) -> Result<Exit, Failure> {
        if self.spec.record == RecordKind::RETENTION_RULE && crate::retention::has(&self.verb) {
            let project = self.project.as_deref().unwrap_or_default();
            return crate::retention::run(session, &node, (&self.verb, project), &self.arguments);
        }
        if self.spec.record == RecordKind::WORKLOAD_TRUST && self.verb == crate::workload::TEST {
            return crate::workload::test(session, &node, &self.arguments);
        }
        if self.spec.record == RecordKind::GATE && self.verb == DRY_RUN {
            return dry_run::run(session, node, self.project.as_deref(), &self.arguments);
        }
        if let Some(command) = &self.execution {
            return command.run(session, node);
        }
        if crate::policy_status::has(&self.verb) {
            return crate::policy_status::run(session, &node, (&self.verb, self.project.as_deref()), &self.arguments);
        }
        let items = Collection::open(&node, self.spec, self.project.as_deref())?;
        if self.spec.record == RecordKind::PLACEMENT {
            let (project, arguments) = (self.project.as_deref(), &self.arguments);
            let command = PolicyCommand { node: &node, policies: &items, project, arguments };
            if let Some(exit) = command.run(session, &self.verb, || self.body())? {
                return Ok(exit);
            }
        }
        let name = text(&self.arguments, NAME).or(text(&self.arguments, PRESET)).unwrap_or_default();
        if self.spec.record == RecordKind::WEBHOOK
            && let Some(exit) = crate::webhook::run(session, (&node, &items), &self.verb, name)?
        {
            return Ok(exit);
        }
        match self.verb.as_str() {
            "list" => session.show_list(self.commands.columns, &items.list()?),
            "show" if self.commands.word == "upstream" => upstream_usage::show(session, items.find(name)?),
            "show" => session.show(&items.find(name)?),
            "presets" => self.list_presets(session),
            "create" => {
                let (body, mut answer) = (self.body()?, json!({ "name": name }));
                // The answer shows how an address was completed.
                for field in self.commands.fields.iter().filter(|field| field.input == FieldInput::RegistryUrl) {
                    answer[field.key] = body[field.key].clone();
                }
                items.create(name, body.clone())?;
                let changes = changes::of(self.commands, &body, None, &items.find(name).unwrap_or_default());
                session.changed(&changes.created(&self.object(name)), name, &answer)
            }
            "edit" | uniform::ENABLE | uniform::DISABLE => {
                let body = self.body()?;
                if body == json!({}) && !self.commands.sends_whole {
                    return Err(Failure::new(Code::Usage, "nothing to change").next(items.command("edit --help")));
                }
                let before = items.find(name)?;
                items.update_item(before.clone(), &body)?;
                let name = text(&self.arguments, RENAME).unwrap_or(name);
                let changes = changes::of(self.commands, &body, Some(&before), &items.find(name).unwrap_or_default());
                session.changed(&changes.edited(&self.object(name)), name, &json!({ "name": name }))
            }
            "ping" => match items.ping(name)? {
                None => session.done(&format!("{name} answers"), &json!({ "name": name, "answers": true })),
                Some(proxy) => session.done(
                    &format!("{name} answers through the proxy {}", crate::plain::line(&proxy)),
                    &json!({ "name": name, "answers": true, "proxy": proxy }),
                ),
            },
            "delete" => {
                let id = items.id(name)?;
                session.sure(&format!("Delete the {}?", self.object(name)))?;
                items.delete(id)?;
                session.done(&format!("{name} is deleted"), &json!({ "deleted": name }))
            }
            other => Err(Failure::new(Code::Usage, format!("there is no command {other}"))),
        }
    }

    /// An item with its kind and its scope, for messages.
    fn object(&self, name: &str) -> String {
        let noun = noun(self.spec);
        match &self.project {
            Some(project) => format!("{noun} {name} in {project}"),
            None if self.spec.access.lives(true) => format!("mesh-wide {noun} {name}"),
            None => format!("{noun} {name}"),
        }
    }

    /// The request body for the given flags, on top of the preset if one is named.
    fn body(&self) -> Result<Value, Failure> {
        if matches!(self.verb.as_str(), uniform::ENABLE | uniform::DISABLE) {
            return Ok(uniform::switch(self.commands, self.verb == uniform::ENABLE).unwrap_or_default());
        }
        let preset = text(&self.arguments, PRESET).map(|name| preset(self.commands, name)).transpose()?;
        let has_preset = preset.is_some();
        let mut body = preset.map_or_else(|| json!({}), |preset| preset.fields);
        for field in self.commands.fields.iter().filter(|field| !(has_preset && flags::is_set_by_presets(field))) {
            flags::read(field, &self.arguments, self.verb == "create", &mut body)?;
        }
        uniform::read(self.commands, &self.arguments, &mut body);
        if let Some(name) = text(&self.arguments, RENAME) {
            body["name"] = json!(name);
        }
        Ok(body)
    }

    fn list_presets(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let row = |preset: ItemPreset| {
            let mut row = json!({ "name": preset.name, "description": preset.about });
            for field in self.commands.fields.iter().filter(|field| flags::is_set_by_presets(field)) {
                row[field.key] = preset.fields[field.key].clone();
            }
            row
        };
        let rows: Vec<Value> = presets(self.commands).map(row).collect();
        let mut columns = self.commands.columns.to_vec();
        columns.retain(|(_, pointer)| rows.iter().any(|row| row.pointer(pointer).is_some()));
        session.show_list(&columns, &rows)
    }

    /// A refused `--user` was probably meant as the login of the item.
    fn explain_user(&self, failure: Failure) -> Failure {
        let login = self.commands.fields.iter().find(|field| field.input == FieldInput::Login);
        let Some(flag) = login.map(|field| field.flag) else { return failure };
        let takes_login = matches!(self.verb.as_str(), "create" | "edit");
        if failure.code != Code::Denied || !takes_login || text(&self.arguments, flag).is_some() {
            return failure;
        }
        let word = self.commands.word;
        failure.next(format!("--{flag} NAME --secret-file FILE for the {word}'s account; --user is for this node"))
    }
}
