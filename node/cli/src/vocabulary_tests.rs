//! Tests that hold the whole command tree to the vocabulary. A new command enters them by itself.

use clap::error::ErrorKind;
use clap::{Command, CommandFactory};

use super::*;
use crate::Cli;

/// Spellings that no visible command, flag or value has, each with the first choice for its idea.
const REPLACED: [(&str, &str); 10] = [
    ("<project> --projects", "--project"),
    ("--repositories --repo --tags --except-tags", "--repository, --tag or --except-tag"),
    ("--enabled --enable --disable", "the verbs enable and disable"),
    ("dry-run plan preview --preview", "--dry-run"),
    ("--speed --bytes-per-second --bandwidth", "--rate"),
    ("--days --hours --minutes --seconds --ttl", "--expires-in DURATION"),
    ("--when --cron", "--schedule"),
    ("deny", "block (an image) or reject (a machine)"),
    ("undelete", "restore"),
    ("find", "search"),
];

/// Words that no visible help has.
const INNER_WORDS: &str = "away retire held verdict verdicts objection floor people person";

/// All visible commands, each with its words.
fn visible() -> Vec<(String, Command)> {
    let (mut all, mut open) = (Vec::new(), vec![("portolan".to_owned(), Cli::command())]);
    while let Some((path, command)) = open.pop() {
        let below = command.get_subcommands().filter(|one| !one.is_hide_set());
        open.extend(below.map(|one| (format!("{path} {}", one.get_name()), one.clone())));
        all.push((path, command));
    }
    all
}

fn read(line: &str) -> Result<Cli, clap::Error> {
    Cli::read(format!("portolan {line}").split(' '))
}

#[test]
fn the_help_fits_a_screen_and_has_every_command_in_one_group() {
    let [short, long] = ["--help", "help"].map(|line| read(line).unwrap_err().to_string());
    assert!(short.lines().count() < 24 && short.lines().all(|line| line.len() <= 80), "{short}");
    for command in Cli::command().get_subcommands().filter(|one| !one.is_hide_set()) {
        let name = command.get_name();
        let groups = GROUPS.iter().filter(|(_, names)| names.split(' ').any(|one| one == name));
        assert_eq!(groups.count(), 1, "{name} needs one place in GROUPS");
        assert!(short.contains(name) && long.contains(&format!("\n  {name} ")), "{name}");
    }
}

#[test]
fn each_idea_has_one_spelling_and_each_thing_one_word() {
    let mut faults = Vec::new();
    for (path, command) in visible() {
        let mut spellings = vec![command.get_name().to_owned()];
        let mut help = format!(
            "{} {}",
            command.get_name_and_visible_aliases().join(" "),
            command.get_about().cloned().unwrap_or_default()
        );
        for flag in command.get_arguments().filter(|flag| !flag.is_hide_set()) {
            spellings.push(flag.get_long().map_or_else(|| format!("<{}>", flag.get_id()), |long| format!("--{long}")));
            help += &format!(" {}", flag.get_help().cloned().unwrap_or_default());
        }
        for (replaced, first) in REPLACED {
            let used = spellings.iter().filter(|one| replaced.split(' ').any(|other| other == *one));
            faults.extend(used.map(|one| format!("{path}: {one} should be {first}")));
        }
        // Values in back-quotes are the API's.
        let words: Vec<_> = help.split(|c: char| !c.is_alphabetic() && c != '`').map(str::to_lowercase).collect();
        let inner = INNER_WORDS.split(' ').filter(|word| words.iter().any(|one| one == word));
        faults.extend(inner.map(|word| format!("{path}: the help says {word:?}")));
    }
    assert!(faults.is_empty(), "{faults:#?}");
}

/// The commands and flags that the help omits, each with its reason.
const HIDDEN: [(&str, &str); 5] = [
    ("portolan credential-provider", "the kubelet runs it"),
    ("portolan login --password", "Docker's flag, which is refused with advice"),
    ("portolan login --username", "Docker's flag"),
    ("portolan mesh image", "the manual names it"),
    ("portolan serve --check", "the launcher runs it"),
];

#[test]
fn nothing_is_hidden_without_a_reason() {
    let mut hidden = Vec::new();
    for (path, command) in visible() {
        let commands = command.get_subcommands().filter(|one| one.is_hide_set());
        hidden.extend(commands.map(|one| format!("{path} {}", one.get_name())));
        let flags = command.get_arguments().filter(|flag| flag.is_hide_set()).filter_map(|flag| flag.get_long());
        hidden.extend(flags.map(|flag| format!("{path} --{flag}")));
    }
    hidden.sort();
    assert_eq!(hidden, HIDDEN.map(|(spelling, _)| spelling));
}

#[test]
fn a_former_spelling_gets_the_ordinary_error() {
    for line in [
        "policy list",
        "project gate shop list",
        "project set shop public=true",
        "replication list",
        "replication policy plan",
        "replication policy edit a --prune",
        "replication rule edit a --speed 1",
        "gate --dry-run --project shop",
        "webhook edit a --project shop --disabled",
        "robot create ci --project shop --days 3",
    ] {
        let kind = read(line).unwrap_err().kind();
        assert!(matches!(kind, ErrorKind::InvalidSubcommand | ErrorKind::UnknownArgument), "{line}: {kind:?}");
    }
}

#[test]
fn a_forgotten_word_never_widens_a_command() {
    for line in [
        "replication policy run --dry-run --project shop",
        "gate delete a --project=",
        "gate enable",
        "gate enable a --here",
        "retention run --project shop --repository till",
    ] {
        assert_eq!(read(line).unwrap_err().exit_code(), 2, "{line}");
    }
}

#[test]
fn a_project_in_the_wrong_place_gets_a_tip() {
    for (line, has_tip) in [("gate list shop", true), ("retention shop list", true), ("user list shop", false)] {
        assert_eq!(read(line).unwrap_err().to_string().contains("'--project NAME'"), has_tip, "{line}");
    }
}
