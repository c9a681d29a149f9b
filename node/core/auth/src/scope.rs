//! The scopes of a token, as the Docker token specification writes them: `repository:NAME:pull,push`.

use std::fmt;
use std::str::FromStr;

use protocol::RepositoryName;

use crate::{RepositoryAction, TokenScope};

/// The maximum length of a scope: a name, a type and actions.
pub(super) const MAX_SCOPE: usize = 512;

/// An unknown scope. Clients may request such scopes; they are left out of the token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown scope: write repository:NAME:pull,push,delete or registry:catalog:*")]
pub struct ScopeError;

impl FromStr for TokenScope {
    type Err = ScopeError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.len() > MAX_SCOPE {
            return Err(ScopeError);
        }
        let (kind, rest) = text.split_once(':').ok_or(ScopeError)?;
        let (name, actions) = rest.rsplit_once(':').ok_or(ScopeError)?;
        match kind {
            "registry" if name == "catalog" => Ok(Self::Catalog),
            // `repository(class)` is an old form some clients still send.
            "repository" | "repository(plugin)" => {
                let name: RepositoryName = name.parse().map_err(|_| ScopeError)?;
                let mut known: Vec<RepositoryAction> = Vec::new();
                for word in actions.split(',') {
                    let asked: &[RepositoryAction] = match word {
                        "*" => &[RepositoryAction::Pull, RepositoryAction::Push, RepositoryAction::Delete],
                        one => match RepositoryAction::from_word(one) {
                            Some(RepositoryAction::Pull) => &[RepositoryAction::Pull],
                            Some(RepositoryAction::Push) => &[RepositoryAction::Push],
                            Some(RepositoryAction::Delete) => &[RepositoryAction::Delete],
                            None => &[],
                        },
                    };
                    known.extend(asked);
                }
                known.sort_unstable();
                known.dedup();
                Ok(Self::Repository { name, actions: known })
            }
            _ => Err(ScopeError),
        }
    }
}

impl fmt::Display for TokenScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Catalog => f.write_str("registry:catalog:*"),
            Self::Repository { name, actions } => {
                write!(f, "repository:{name}:")?;
                for (at, action) in actions.iter().enumerate() {
                    let comma = if at == 0 { "" } else { "," };
                    write!(f, "{comma}{}", action.as_str())?;
                }
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scopes_are_read_and_written() {
        for (asked, read) in [
            ("repository:a/b:pull", "repository:a/b:pull"),
            ("repository:nginx:push,pull", "repository:library/nginx:pull,push"),
            ("repository:a/b:*", "repository:a/b:pull,push,delete"),
            ("repository:a/b:pull,fly", "repository:a/b:pull"),
            ("registry:catalog:*", "registry:catalog:*"),
        ] {
            assert_eq!(asked.parse::<TokenScope>().unwrap().to_string(), read);
        }
        for bad in ["", "repository", "repository:a/b", "repository:A:pull", "registry:other:*", "x:y:z"] {
            assert!(bad.parse::<TokenScope>().is_err(), "{bad}");
        }
        assert!(format!("repository:{}:pull", "a".repeat(600)).parse::<TokenScope>().is_err());
    }
}
