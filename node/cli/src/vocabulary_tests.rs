//! Tests that hold the whole command tree to the vocabulary. A new command enters them by itself.

use clap::{Command, CommandFactory};

use super::*;
use crate::{Cli, aliases};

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

#[test]
fn every_former_spelling_leads_to_a_visible_one() {
    let all = visible();
    for (former, first) in FORMER_COMMANDS.into_iter().chain(FORMER_PROJECT_COMMANDS) {
        assert!(all.iter().any(|(path, _)| *path == format!("portolan {first}")), "{former}");
    }
    let path = |name: &str| all.iter().find(|(_, one)| one.get_name() == name).unwrap().0.replace("portolan ", "");
    for (name, former, first) in FORMER_FLAGS {
        let accepts = |flag| {
            ["1", "true"].iter().any(|value| {
                ["", " --project p"]
                    .iter()
                    .any(|project| read(&format!("{} edit a --{flag}={value}{project}", path(name))).is_ok())
            })
        };
        assert!(accepts(former) && accepts(first), "{name} --{former}");
    }
    for (name, _, verb) in FORMER_PREVIEWS {
        assert!(read(&format!("{} {verb} --help", path(name))).unwrap_err().to_string().contains("--dry-run"));
    }
}

#[test]
fn former_commands_are_rewritten_wherever_the_options_stand() {
    let root = aliases::known(Cli::command());
    for (typed, first) in [
        ("project policy shop create a --to b", "replication policy create --project=shop a --to b"),
        ("project policy create shop a", "replication policy create --project=shop a"),
        ("project policy list --project shop", "replication policy list --project shop"),
        ("project webhook list test", "webhook list --project=test"),
        ("project gate enable list", "gate list --project=enable"),
        ("project gate shop --dry-run a", "gate --dry-run --project=shop a"),
        ("--data deny projects -qo json gates shop -ueve ls", "--data deny -qo json gate -ueve ls --project=shop"),
        ("project member add --group --role guest shop devs", "member add --project=shop --group --role guest devs"),
        ("held shop", "tag pending --project=shop"),
        ("held --drop a/b:c", "tag pending --drop a/b:c"),
        ("repo ls shop", "repository list --project=shop"),
        ("replication ls", "replication rule ls"),
        ("replication policy ls", "replication policy ls"),
        ("deleted release", "recycle-bin empty"),
        ("project create policy", "project create policy"),
    ] {
        let line = aliases::respell(&root, format!("portolan {typed}").split(' ').map(Into::into).collect());
        assert_eq!(line[1..], first.split(' ').collect::<Vec<_>>(), "{typed}");
        assert!(read(typed).is_ok(), "{typed}");
    }
}

#[test]
fn a_forgotten_word_never_widens_a_command() {
    for line in [
        "project gate list",
        "project gate delete a",
        "project gate shop x delete a",
        "project policy shop plan",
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
