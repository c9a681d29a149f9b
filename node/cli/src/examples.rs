//! An example in the help of each of the most used commands.

use clap::Command;

/// Each command, and the arguments of its example.
const EXAMPLES: [(&str, &str); 20] = [
    ("init", "hq --address hq.example.org"),
    ("join", "portolan-join-1.…"),
    ("serve", "--data /srv/portolan"),
    ("status", "--site shop-1"),
    ("login", "hq.example.org --user ann"),
    ("search", "shop/till:v2"),
    ("rollout", "shop/till:v2 --wait"),
    ("backup", "node.backup"),
    ("mesh invite", "shop-1 --https shop-1.example.org --label tier=store"),
    ("mesh sites", "tier=store --state offline"),
    ("mirror setup", "containerd --own-images"),
    ("project create", "shop --public"),
    ("user create", "ann --email ann@example.org"),
    ("member add", "ann --project shop --role developer"),
    ("upstream create", "--preset dockerhub --public"),
    ("replication policy create", "releases --project shop --to tier=store"),
    ("tag list", "shop/till"),
    ("tag move", "shop/till:prod --to v2 --wait"),
    ("tag rollback", "shop/till:prod --wait"),
    ("why pull", "shop/till:prod --site shop-1"),
];

/// Adds the examples to the command tree.
pub(crate) fn added(root: Command) -> Command {
    below(root, "")
}

fn below(command: Command, path: &str) -> Command {
    command.mut_subcommands(|one| {
        let path = format!("{path} {}", one.get_name());
        match EXAMPLES.iter().find(|(of, _)| *of == path.trim_start()) {
            Some((_, arguments)) => one.after_help(format!("Example:\n  portolan{path} {arguments}")),
            None => below(one, &path),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Cli;

    #[test]
    fn every_example_parses_and_is_shown() {
        for (path, arguments) in EXAMPLES {
            let example = format!("portolan {path} {arguments}");
            Cli::read(example.split(' ')).unwrap_or_else(|error| panic!("{example}: {error}"));
            let help = Cli::read(format!("portolan {path} --help").split(' ')).unwrap_err().to_string();
            assert!(help.contains(&example), "{help}");
        }
    }
}
