//! Hidden spellings: those of earlier versions, and those that users know from other tools (`ls`, `rm -f`, `repo`).
//!
//! Other names become aliases in the command tree. A command that has moved is rewritten before it is parsed.

use std::ffi::{OsStr, OsString};

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgAction, ArgMatches, Command};

use crate::vocabulary::{FORMER_COMMANDS, FORMER_FLAGS, FORMER_PROJECT_COMMANDS, HABITS};

/// The flag that deletes without confirmation.
const FORCE: &str = "force";

fn habits(name: &str) -> &'static [&'static str] {
    HABITS.iter().find(|(of, _)| *of == name).map_or(&[], |(_, others)| others)
}

/// Adds the aliases to all subcommands.
pub(super) fn known(command: Command) -> Command {
    let former: Vec<_> = FORMER_FLAGS.iter().filter(|(of, ..)| *of == command.get_name()).collect();
    let with_former = |flag: Arg| match former.iter().find(|(.., first)| flag.get_long() == Some(*first)) {
        Some((_, former, _)) => flag.alias(*former),
        None => flag,
    };
    command.mut_subcommands(|one| {
        let others = habits(one.get_name());
        let one = if one.get_name() == "delete" { one.arg(force()) } else { one };
        known(one.aliases(others.iter().copied()).mut_args(with_former))
    })
}

fn force() -> Arg {
    Arg::new(FORCE).short('f').long(FORCE).hide(true).action(ArgAction::SetTrue)
}

/// Whether the force flag was given.
pub(super) fn is_forced(said: &ArgMatches) -> bool {
    let here = said.try_get_one::<bool>(FORCE).ok().flatten().is_some_and(|forced| *forced);
    here || said.subcommand().is_some_and(|(_, said)| is_forced(said))
}

/// Rewrites a command line with a former command to the first choice. Any other line stays as it is.
pub(super) fn respell(root: &Command, arguments: Vec<OsString>) -> Vec<OsString> {
    let mut line = Line { root, arguments };
    let help = line.next_word(root, 1).filter(|at| line.arguments[*at] == "help");
    let start = help.map_or(1, |at| at + 1);
    for (former, first) in FORMER_PROJECT_COMMANDS {
        if let Some((command, end)) = line.replace(start, former, first) {
            if help.is_none() {
                line.move_project(command, end);
            }
            return line.arguments;
        }
    }
    for (former, first) in FORMER_COMMANDS {
        if line.replace(start, former, first).is_some() {
            break;
        }
    }
    line.arguments
}

/// Adds a tip to the error for a stray word, if the command takes `--project`.
pub(super) fn with_project_tip(mut error: clap::Error, root: &Command, arguments: Vec<OsString>) -> clap::Error {
    let (line, mut command, mut from) = (Line { root, arguments }, root, 1);
    while let Some(at) = line.next_word(command, from)
        && let Some(below) = verb(command, &line.arguments[at])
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

/// A subcommand by its name, an alias, or its flag.
fn verb<'a>(command: &'a Command, word: &OsStr) -> Option<&'a Command> {
    command.find_subcommand(word).or_else(|| {
        let flag = word.to_str()?.strip_prefix("--")?;
        command.get_subcommands().find(|verb| verb.get_long_flag() == Some(flag))
    })
}

/// A command line with the program's name first.
struct Line<'a> {
    root: &'a Command,
    arguments: Vec<OsString>,
}

impl<'a> Line<'a> {
    /// The position of the next argument of `command` that is neither an option nor an option's value.
    fn next_word(&self, command: &Command, from: usize) -> Option<usize> {
        let mut is_value = false;
        for (at, argument) in self.arguments.iter().enumerate().skip(from) {
            let text = argument.to_string_lossy();
            let is_option = text.starts_with('-') && verb(command, argument).is_none();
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

    /// Replaces the words of `former`, if the line starts with them. Returns the command and the position after it.
    fn replace(&mut self, start: usize, former: &str, first: &str) -> Option<(&'a Command, usize)> {
        let (mut places, mut end) = (Vec::new(), start);
        for name in former.split(' ') {
            let at = self.next_word(self.root, end)?;
            self.arguments[at].to_str().filter(|word| *word == name || habits(name).contains(word))?;
            places.push(at);
            end = at + 1;
        }
        let command = first.split(' ').try_fold(self.root, |parent, name| parent.find_subcommand(name))?;
        // A name that is still in use has its former meaning only before one of its former verbs.
        if self.root.find_subcommand(former).is_some() {
            verb(command, &self.arguments[self.next_word(command, end)?])?;
        }
        for at in places.into_iter().rev() {
            self.arguments.remove(at);
            end -= 1;
        }
        self.arguments.splice(end..end, first.split(' ').map(OsString::from));
        Some((command, end + first.split(' ').count()))
    }

    fn has_project(&self) -> bool {
        self.arguments.iter().any(|argument| argument.to_string_lossy().split('=').next() == Some("--project"))
    }

    /// Turns the word that names the project into `--project`.
    fn move_project(&mut self, command: &Command, end: usize) {
        if self.has_project() {
            return;
        }
        let Some(first) = self.next_word(command, end) else { return };
        if !command.has_subcommands() {
            return self.make_flag(first, end);
        }
        let second = self.next_word(command, first + 1).filter(|at| verb(command, &self.arguments[*at]).is_some());
        // A project may have the name of a verb that did not exist yet.
        let is_new = |verb: &&Command| second.is_some() && ["enable", "disable", "schedule"].contains(&verb.get_name());
        match (verb(command, &self.arguments[first]).filter(|verb| !is_new(verb)), second) {
            (Some(verb), _) => match self.next_word(verb, first + 1) {
                Some(project) => self.make_flag(project, first + 1),
                // The flag without a value is refused. Without the flag, the command would act on the whole mesh.
                None => self.arguments.push("--project".into()),
            },
            (None, Some(second)) => self.make_flag(first, second),
            // There is no verb, so the parser prints the help or an error.
            (None, None) if self.arguments[first] == "help" => {}
            (None, None) => drop(self.arguments.remove(first)),
        }
    }

    fn make_flag(&mut self, from: usize, to: usize) {
        let mut flag = OsString::from("--project=");
        flag.push(self.arguments.remove(from));
        self.arguments.insert(to, flag);
    }
}
