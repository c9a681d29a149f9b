//! The flags for the fields that a node's message names.
//!
//! The node names a field by its key in the request: as the subject of the message, in backquotes, or anywhere if the key
//! has an underscore. `node/ui/src/frame/fields.ts` reads messages by the same rule.

use clap::{ArgMatches, Command};

use crate::failure::{Code, Failure};

/// The beginnings of what follows a key that is the subject. `project shop already exists` has no such subject.
const PREDICATES: [&str; 9] =
    [":", " must ", " may ", " takes ", " needs ", " names ", " holds ", " can't ", " is missing"];

/// The keys and the long flags of the subcommand that was typed. The common options are no fields.
pub(crate) fn of_command(command: &Command, matches: &ArgMatches) -> Vec<(String, String)> {
    if let Some((name, below)) = matches.subcommand() {
        return command.find_subcommand(name).map(|command| of_command(command, below)).unwrap_or_default();
    }
    let flags = command.get_arguments().filter(|it| !it.is_global_set()).filter_map(|it| it.get_long());
    flags.map(|flag| (flag.replace('-', "_"), flag.to_owned())).collect()
}

/// Writes flags in place of the keys in a node's refusal.
pub(crate) fn named_in(failure: Failure, flags: &[(String, String)]) -> Failure {
    if !matches!(failure.code, Code::Refused | Code::Conflict) {
        return failure;
    }
    let cause = flags.iter().fold(failure.cause.clone(), |text, (key, flag)| with_flag(&text, key, flag));
    Failure { cause, ..failure }
}

fn with_flag(message: &str, key: &str, flag: &str) -> String {
    let message = message.replace(&format!("`{key}`"), &format!("--{flag}"));
    let (mut out, mut copied) = (String::new(), 0);
    for (at, _) in message.match_indices(key) {
        let (before, after) = (&message[..at], &message[at + key.len()..]);
        let is_subject = at == 0 && PREDICATES.iter().any(|it| after.starts_with(it));
        let is_word =
            (at == 0 || before.ends_with(' ')) && (after.is_empty() || after.starts_with([' ', ',', ':', ';']));
        // Quoted text is what the user typed.
        let is_quoted = before.matches('"').count() % 2 == 1;
        if is_subject || (key.contains('_') && is_word && !is_quoted) {
            out.extend([&message[copied..at], "--", flag]);
            copied = at + key.len();
        }
    }
    out + &message[copied..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_become_flags_and_other_words_stay() {
        let flags = [("project", "project"), ("max_age", "max-age"), ("ca_certificate", "certificates")];
        let flags = flags.map(|(key, flag)| (key.to_owned(), flag.to_owned()));
        for (message, expected) in [
            ("max_age must be a number, not \"a max_age b\"", "--max-age must be a number, not \"a max_age b\""),
            ("give ca_certificate, or `project`", "give --certificates, or --project"),
            ("project: it is unknown", "--project: it is unknown"),
            ("project max_age_2 already exists", "project max_age_2 already exists"),
        ] {
            assert_eq!(named_in(Failure::new(Code::Refused, message), &flags).cause, expected);
        }
    }
}
