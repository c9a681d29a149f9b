//! The error report of a failed command: a stable code, a one-line cause, and a suggested next step.

use base::config::origin::ConfigError;
use serde::Serialize;

use super::exit::Exit;

/// The kind of failure, with a stable number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Code {
    /// The configuration is wrong.
    Config,
    /// Flags conflict, or one is missing.
    Usage,
    /// The action was not confirmed.
    Unconfirmed,
    /// A file could not be read.
    Unreadable,
    /// The node can't be reached.
    Unreachable,
    /// The node did not answer in time.
    Late,
    /// The node's certificate is untrusted or missing.
    Tls,
    /// Not logged in, or not allowed.
    Denied,
    /// The named item does not exist.
    NotFound,
    /// The item already exists.
    Conflict,
    /// The node refused, or failed.
    Refused,
    /// The response does not look like a node's.
    Unexpected,
    /// The outcome differs from the preview that was confirmed.
    PreviewChanged,
    /// The node could not serve.
    Serve,
    /// The index could not be rebuilt.
    Rebuild,
    /// A back-up could not be taken or restored.
    Backup,
    /// The file is not a backup, or is damaged.
    BadBackup,
    /// The output could not be written.
    Output,
}

impl Code {
    /// All codes.
    pub const ALL: [Self; 18] = [
        Self::Config,
        Self::Usage,
        Self::Unconfirmed,
        Self::Unreadable,
        Self::Unreachable,
        Self::Late,
        Self::Tls,
        Self::Denied,
        Self::NotFound,
        Self::Conflict,
        Self::Refused,
        Self::Unexpected,
        Self::PreviewChanged,
        Self::Serve,
        Self::Rebuild,
        Self::Backup,
        Self::BadBackup,
        Self::Output,
    ];

    /// Returns the number, its meaning, and the exit code.
    const fn facts(self) -> (&'static str, &'static str, Exit) {
        match self {
            Self::Config => ("E1001", "the configuration is invalid", Exit::Usage),
            Self::Usage => ("E1002", "an argument is invalid, missing or in conflict with another", Exit::Usage),
            Self::Unconfirmed => ("E1003", "the action was not confirmed", Exit::Usage),
            Self::Unreadable => ("E1004", "a file can't be read", Exit::Failure),
            Self::Unreachable => ("E2001", "the node can't be reached", Exit::Unreachable),
            Self::Late => ("E2002", "the node did not answer in time", Exit::Unreachable),
            Self::Tls => {
                ("E2003", "the node's certificate is not trusted, or the node does not use TLS", Exit::Unreachable)
            }
            Self::Denied => ("E2004", "not logged in, or not allowed", Exit::Denied),
            Self::NotFound => ("E2005", "not found", Exit::NotFound),
            Self::Conflict => ("E2006", "conflict: the object already exists or was changed meanwhile", Exit::Conflict),
            Self::Refused => ("E2007", "the node refused the request, or failed", Exit::Failure),
            Self::Unexpected => ("E2008", "the server's answer is not that of a Portolan node", Exit::Failure),
            Self::PreviewChanged => ("E2009", "the outcome has changed since the preview", Exit::Conflict),
            Self::Serve => ("E3001", "the node could not serve", Exit::Failure),
            Self::Rebuild => ("E3002", "the index could not be rebuilt", Exit::Failure),
            Self::Backup => ("E3003", "a back-up could not be taken or restored", Exit::Failure),
            Self::BadBackup => ("E3004", "the file is not a back-up, or is damaged", Exit::Failure),
            Self::Output => ("E9001", "the output could not be written", Exit::Failure),
        }
    }

    /// The number: `E2001`.
    #[must_use]
    pub const fn number(self) -> &'static str {
        self.facts().0
    }

    /// The description for the reference.
    #[must_use]
    pub const fn meaning(self) -> &'static str {
        self.facts().1
    }

    /// The exit code.
    #[must_use]
    pub const fn exit(self) -> Exit {
        self.facts().2
    }
}

impl Serialize for Code {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.number())
    }
}

/// The error of a failed command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Failure {
    /// The kind of failure.
    pub code: Code,
    /// The cause, in one line.
    pub cause: String,
    /// Additional lines, if there are several errors.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub details: Vec<String>,
    /// The suggested next command.
    pub next: Option<String>,
}

impl Failure {
    /// A failure without advice.
    #[must_use]
    pub fn new(code: Code, cause: impl Into<String>) -> Self {
        Self { code, cause: cause.into(), details: Vec::new(), next: None }
    }

    /// Adds a suggested next command.
    #[must_use]
    pub fn next(mut self, next: impl Into<String>) -> Self {
        self.next = Some(next.into());
        self
    }

    /// Creates the failure for an invalid configuration.
    #[must_use]
    pub fn config(errors: &[ConfigError]) -> Self {
        let cause = match errors.len() {
            1 => "the configuration has 1 error".into(),
            count => format!("the configuration has {count} errors"),
        };
        let details = errors.iter().map(ToString::to_string).collect();
        Self { details, ..Self::new(Code::Config, cause) }.next("portolan config schema")
    }
}

/// An error and its causes in one line.
#[must_use]
pub fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let next = error.to_string();
        // Some errors repeat their source.
        if !text.contains(&next) {
            text = format!("{text}: {next}");
        }
        cause = error.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_has_a_number_of_its_own() {
        let mut numbers: Vec<_> = Code::ALL.into_iter().map(Code::number).collect();
        numbers.sort_unstable();
        numbers.dedup();
        assert_eq!(numbers.len(), Code::ALL.len());
        assert!(numbers.iter().all(|number| number.starts_with('E') && number.len() == 5));
    }

    #[test]
    fn codes_end_the_process_as_scripts_expect() {
        assert_eq!(Code::Config.exit(), Exit::Usage);
        assert_eq!(Code::NotFound.exit(), Exit::NotFound);
        assert_eq!(Code::Denied.exit(), Exit::Denied);
        assert_eq!(Code::Conflict.exit(), Exit::Conflict);
        assert_eq!(Code::Unreachable.exit(), Exit::Unreachable);
        assert_eq!(Code::Late.exit(), Exit::Unreachable);
    }
}
