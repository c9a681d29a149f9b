//! Exit codes: part of the interface, for scripts.

/// The exit code of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Exit {
    /// Success.
    Ok = 0,
    /// A failure that no other code covers.
    Failure = 1,
    /// The command line or the configuration is wrong.
    Usage = 2,
    /// The named item does not exist.
    NotFound = 3,
    /// Not allowed, or not logged in.
    Denied = 4,
    /// The item already exists, or changed concurrently.
    Conflict = 5,
    /// The node can't be reached.
    Unreachable = 6,
    /// It works, but is degraded.
    Degraded = 7,
    /// Content does not match its digest.
    VerificationFailed = 8,
    /// The installation differs from its files.
    Drift = 9,
}

impl Exit {
    /// All codes, in numeric order.
    pub const ALL: [Self; 10] = [
        Self::Ok,
        Self::Failure,
        Self::Usage,
        Self::NotFound,
        Self::Denied,
        Self::Conflict,
        Self::Unreachable,
        Self::Degraded,
        Self::VerificationFailed,
        Self::Drift,
    ];

    /// The numeric exit code.
    #[must_use]
    pub const fn number(self) -> u8 {
        self as u8
    }

    /// The description for the reference.
    #[must_use]
    pub const fn meaning(self) -> &'static str {
        match self {
            Self::Ok => "success",
            Self::Failure => "other error",
            Self::Usage => "the command line or the configuration is invalid",
            Self::NotFound => "not found",
            Self::Denied => "not allowed, or not logged in",
            Self::Conflict => "conflict: the object already exists or was changed meanwhile",
            Self::Unreachable => "the node can't be reached",
            Self::Degraded => "degraded",
            Self::VerificationFailed => "verification failed: data is damaged, missing or altered",
            Self::Drift => "the installation differs from its files (apply --dry-run --exit-code)",
        }
    }
}

impl From<Exit> for std::process::ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.number())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_those_documented() {
        let numbers: Vec<u8> = Exit::ALL.into_iter().map(Exit::number).collect();
        assert_eq!(numbers, (0..=9).collect::<Vec<u8>>());
        assert_eq!((Exit::NotFound.number(), Exit::Unreachable.number(), Exit::VerificationFailed.number()), (3, 6, 8));
    }
}
