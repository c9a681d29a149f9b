//! Hidden aliases that users know from other tools: `ls`, `rm -f`, `repo`, `projects`.
//!
//! They are attached to command names, so a new command with such a name gets them automatically.

use clap::{Arg, ArgAction, ArgMatches, Command};

/// The flag that deletes without confirmation.
const FORCE: &str = "force";

/// The aliases of each command name, at any level.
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

/// Adds the aliases to all subcommands.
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

/// Whether the force flag was given.
pub(super) fn is_forced(said: &ArgMatches) -> bool {
    let here = said.try_get_one::<bool>(FORCE).ok().flatten().is_some_and(|forced| *forced);
    here || said.subcommand().is_some_and(|(_, said)| is_forced(said))
}
