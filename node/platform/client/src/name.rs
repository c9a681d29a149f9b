//! Repository names at an upstream.
//!
//! The grammar is that of [`protocol::RepositoryName`], but the first component is not one of our projects, and one
//! component is enough: `pause` is a repository of registry.k8s.io. These names go into request paths, so nothing else
//! is accepted.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use protocol::name::NameError;
use protocol::{ProjectName, RepositoryName};

/// The name of a repository at a registry outside the mesh.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RemoteName(Arc<str>);

impl RemoteName {
    /// The name as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether it has one component, like the common names of Docker Hub's official images.
    #[must_use]
    pub fn is_short(&self) -> bool {
        !self.0.contains('/')
    }
}

impl FromStr for RemoteName {
    type Err = NameError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.len() > RepositoryName::MAX {
            return Err(NameError::TooLong { found: text.len() });
        }
        // A component follows the grammar exactly when it is the name of a project.
        text.split('/').try_for_each(|component| component.parse::<ProjectName>().map(drop))?;
        Ok(Self(text.into()))
    }
}

impl fmt::Display for RemoteName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for RemoteName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn one_component_is_enough_and_none_climbs() {
        for good in ["pause", "library/nginx", "a/b/c/d", "k8s-artifacts-prod/images/pause"] {
            assert_eq!(good.parse::<RemoteName>().unwrap().as_str(), good);
        }
        assert!("pause".parse::<RemoteName>().unwrap().is_short());
        let long = "a".repeat(256);
        for bad in ["", "/", "a/", "/a", "..", "a/../b", "a/.", "A", "a?x", "a%2fb", "a b", "a:1", "a//b", &long] {
            assert!(bad.parse::<RemoteName>().is_err(), "{bad:?}");
        }
    }

    proptest! {
        #[test]
        fn a_name_is_safe_in_a_path(text in ".{0,80}") {
            if let Ok(name) = text.parse::<RemoteName>() {
                prop_assert!(name.as_str().split('/').all(|part| !part.is_empty() && !part.starts_with('.')));
                prop_assert!(name.as_str().bytes().all(|b| b.is_ascii_alphanumeric() || b"-_./".contains(&b)));
            }
        }
    }
}
