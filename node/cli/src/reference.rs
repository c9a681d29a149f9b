//! `docs/cli.md`, from the commands themselves. A test keeps it current.

use std::fmt::Write;

use clap::CommandFactory;

use super::Cli;
use super::exit::Exit;
use super::failure::Code;

const WIDTH: usize = 100;

const PREFACE: &str = "# Command line

<!-- Made from the code: PORTOLAN_REWRITE_DOCS=1 cargo test --workspace --lib -->

A command acts on the node of this machine, as its operator, through the socket in its data directory
(`--data DIR`, or `storage.data` of the configuration), or on the node at `--server HOST:PORT`. By default it uses the node in
`./portolan-data`, then the service's in `/var/lib/portolan`, then the node saved by `portolan login`. Passwords come
from `--password-file` (`-`: stdin) or the variable `PORTOLAN_PASSWORD`, never from a flag.

Data goes to stdout: tables for people, `--output json` for programs. Progress, warnings and errors go to stderr.
At a terminal, tables fit its width, and `status`, `doctor`, `mesh sites` and `replication policy status` leave out what is
healthy or rarely needed. A pipe and `--wide` get everything.
`NO_COLOR` is respected. An error has a stable code, its cause in one line, and a suggested next step; with
`--output json` it is `{\"error\":{\"code\",\"cause\",\"next\"}}`.

## Spellings
| idea | spelling |
|---|---|
| an object in a project | `portolan NOUN VERB NAME --project shop` |
| filters | `--repository`, `--tag`, `--except-tag` |
| switching on and off | the verbs `enable` and `disable` |
| preview | `--dry-run` |
| bandwidth, size | `--rate 20Mbit/s` or `5MB/s`; `1.5GiB`, `500MB` |
| duration | `90s`, `1h30m`, `30d`, `2w`, `6mo`; a lifetime is `--expires-in 30d` |
| schedule | `--schedule '0 3 * * *'`, or `hourly`, `daily`, `weekly` |

`create` and `edit` describe the change on stderr. If stdout is not a terminal, they print the object's name there.
The commands and flags on this page keep working in the next version. [Upgrading](upgrading.md) maps former spellings to them.
";

/// `docs/cli.md`.
#[must_use]
pub fn markdown() -> String {
    let mut out = PREFACE.to_owned();
    out.push_str("\n## Exit codes\n| code | meaning |\n|---|---|\n");
    for exit in Exit::ALL {
        let _ = writeln!(out, "| {} | {} |", exit.number(), exit.meaning());
    }
    out.push_str("\n## Error codes\n| code | meaning | exit code |\n|---|---|---|\n");
    for code in Code::ALL {
        let _ = writeln!(out, "| {} | {} | {} |", code.number(), code.meaning(), code.exit().number());
    }
    out.push_str("\n## Commands\n");
    let mut root = crate::help::long(crate::examples::added(Cli::command())).term_width(WIDTH);
    root.build();
    write_command(&mut out, &mut root, "portolan", true);
    out
}

/// Writes a command, then its subcommands. Global flags and the ways to help appear only at the root.
fn write_command(out: &mut String, command: &mut clap::Command, name: &str, root: bool) {
    let mut shown = command.clone();
    if !root {
        shown = shown.mut_args(|arg| if arg.is_global_set() { arg.hide(true) } else { arg });
    }
    let help = shown.render_help().to_string();
    let is_shown = |line: &&str| root || !["  -h, --help ", "  help  "].iter().any(|it| line.starts_with(it));
    let help = Vec::from_iter(help.lines().map(str::trim_end).filter(is_shown)).join("\n");
    let _ = write!(out, "\n### `{name}`\n```text\n{}\n```\n", help.trim_end().trim_end_matches("\n\nOptions:"));
    for sub in command.get_subcommands_mut().filter(|sub| sub.get_name() != "help" && !sub.is_hide_set()) {
        let full = format!("{name} {}", sub.get_name());
        write_command(out, sub, &full, false);
    }
}

#[cfg(test)]
mod tests {

    use base::config::reference::assert_written;

    use super::*;

    #[test]
    fn the_reference_is_what_the_code_says() {
        assert_written("docs/cli.md", &markdown());
    }
}
