//! Words that other tools taught people: `ls`, `rm -f`, `repo`, `projects`. They are understood, and shown nowhere.
//!
//! They belong to names, so that a new command called so has them by itself.

use clap::{Arg, ArgAction, ArgMatches, Command};

/// What deletes without a question.
const FORCE: &str = "force";

/// Other names of commands, whatever they belong to.
const OTHERS: [(&str, &[&str]); 18] = [
    ("list", &["ls"]),
    ("delete", &["rm", "remove"]),
    ("remove", &["rm"]),
    ("show", &["view"]),
    ("sites", &["ls", "list"]),
    ("artifact", &["artifacts", "image", "images"]),
    ("grant", &["grants"]),
    ("group", &["groups"]),
    ("label", &["labels"]),
    ("member", &["members"]),
    ("project", &["projects"]),
    ("quota", &["quotas"]),
    ("repository", &["repo", "repos", "repositories"]),
    ("robot", &["robots"]),
    ("role", &["roles"]),
    ("tag", &["tags"]),
    ("upstream", &["upstreams"]),
    ("user", &["users"]),
];

/// The commands with their other names.
pub(super) fn known(command: Command) -> Command {
    command.mut_subcommands(|one| {
        let others = OTHERS.iter().find(|(name, _)| *name == one.get_name()).map_or(&[][..], |(_, others)| *others);
        let one = if one.get_name() == "delete" { one.arg(force()) } else { one };
        known(one.aliases(others.iter().copied()))
    })
}

fn force() -> Arg {
    Arg::new(FORCE).short('f').long(FORCE).hide(true).action(ArgAction::SetTrue)
}

/// Whether a question was answered beforehand in that way.
pub(super) fn is_forced(said: &ArgMatches) -> bool {
    let here = said.try_get_one::<bool>(FORCE).ok().flatten().is_some_and(|forced| *forced);
    here || said.subcommand().is_some_and(|(_, said)| is_forced(said))
}
