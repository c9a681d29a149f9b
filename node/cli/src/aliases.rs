//! Habits from other tools (`ls`, `rm -f`, `repo`) as hidden aliases, and a tip for a project in the wrong place.

use std::ffi::OsString;
use std::io::IsTerminal as _;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgAction, ArgMatches, Command};

use crate::vocabulary::HABITS;

/// The flag that deletes without confirmation.
const FORCE: &str = "force";

fn habits(name: &str) -> &'static [&'static str] {
    HABITS.iter().find(|(of, _)| *of == name).map_or(&[], |(_, others)| others)
}

/// Adds the aliases to all subcommands.
pub(super) fn known(command: Command) -> Command {
    command.mut_subcommands(|one| {
        let others = habits(one.get_name());
        let one = if one.get_name() == "delete" { one.arg(force()) } else { one };
        known(one.aliases(others.iter().copied()))
    })
}

fn force() -> Arg {
    Arg::new(FORCE).short('f').long(FORCE).hide(true).action(ArgAction::SetTrue)
}

/// Whether the force flag stands for `--yes`. That of `mesh remove` and `mesh leave` does so only in a script: a person
/// has to see the loss that it accepts.
pub(super) fn is_forced(said: &ArgMatches) -> bool {
    let Some((name, said)) = said.subcommand() else { return false };
    let is_given = said.try_get_one::<bool>(FORCE).ok().flatten().is_some_and(|forced| *forced);
    is_given && (name == "delete" || !std::io::stdin().is_terminal()) || is_forced(said)
}

/// Adds a tip to the error for a stray word, if the command takes `--project`.
pub(super) fn with_project_tip(mut error: clap::Error, root: &Command, arguments: Vec<OsString>) -> clap::Error {
    let (line, mut command, mut from) = (Line { root, arguments }, root, 1);
    while let Some(at) = line.next_word(command, from)
        && let Some(below) = command.find_subcommand(&line.arguments[at])
    {
        (command, from) = (below, at + 1);
    }
    let leaf = command.find_subcommand("list").unwrap_or(command);
    let is_stray = matches!(error.kind(), ErrorKind::UnknownArgument | ErrorKind::InvalidSubcommand)
        && error.get(ContextKind::InvalidArg).is_none_or(|word| !word.to_string().starts_with('-'));
    if is_stray && !line.has_project() && leaf.get_arguments().any(|flag| flag.get_long() == Some("project")) {
        let tip = "to name a project, write '--project NAME' after the verb";
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

/// A command line with the program's name first.
struct Line<'a> {
    root: &'a Command,
    arguments: Vec<OsString>,
}

impl Line<'_> {
    /// The position of the next argument of `command` that is neither an option nor an option's value.
    fn next_word(&self, command: &Command, from: usize) -> Option<usize> {
        let mut is_value = false;
        for (at, argument) in self.arguments.iter().enumerate().skip(from) {
            let text = argument.to_string_lossy();
            let is_option = text.starts_with('-');
            if !is_option && !is_value {
                return Some(at);
            }
            is_value = is_option && self.awaits_value(command, &text);
        }
        None
    }

    fn awaits_value(&self, command: &Command, option: &str) -> bool {
        let all = || self.root.get_arguments().chain(command.get_arguments());
        let with_value = || all().filter(|flag| flag.get_action().takes_values());
        match option.strip_prefix("--") {
            Some(long) => with_value().any(|flag| {
                flag.get_long() == Some(long) || flag.get_all_aliases().is_some_and(|all| all.contains(&long))
            }),
            // In `-qojson` the value is attached.
            None => option.find(|c| with_value().any(|flag| flag.get_short() == Some(c))) == Some(option.len() - 1),
        }
    }

    fn has_project(&self) -> bool {
        self.arguments.iter().any(|argument| argument.to_string_lossy().split('=').next() == Some("--project"))
    }
}
