//! The rule for content that enters a public project: somebody has named that project, or the content's source is public.
//!
//! Every way in describes itself as an [`Arrival`]. Copies of a project's own content, as between sites or from a back-up,
//! are no way in. The test `publishing` in `tests/it` has a row for each [`WayIn`].

use protocol::ProjectName;

macro_rules! ways {
    ($($(#[$doc:meta])* $way:ident,)+) => {
        /// A way by which content enters a project.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum WayIn {
            $($(#[$doc])* $way,)+
        }

        impl WayIn {
            /// All ways.
            pub const ALL: &'static [Self] = &[$(Self::$way),+];
        }
    };
}

ways! {
    /// A client's push.
    Push,
    /// A copy from another repository. Its request always names the project.
    Copy,
    /// A restore, or a copy out of a deleted project into the one that has its name now.
    Restore,
    /// An import from a registry.
    RegistryImport,
    /// An import from a Harbor.
    HarborImport,
    /// An import from a file.
    FileImport,
    /// A replication rule that pulls.
    PullRule,
    /// A proxy cache's download, or a file or bundle that fills it.
    Cache,
    /// The images that a node had before it joined a mesh.
    Join,
    /// The images of a project whose name an earlier project has too.
    Merge,
}

/// The readers of a project or of a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    /// Everybody, without a login.
    Public,
    /// Only some, or nobody knows who.
    Private,
}

impl Audience {
    /// The audience of something that is known to be public, or is not.
    #[must_use]
    pub const fn public_if(is_public: bool) -> Self {
        if is_public { Self::Public } else { Self::Private }
    }
}

/// Content on its way into a project.
#[derive(Clone, Debug)]
pub struct Arrival {
    /// The way.
    pub way: WayIn,
    /// The project.
    pub project: ProjectName,
    /// The readers of the project.
    pub target: Audience,
    /// Whether a person has named the project for this content. A name that the content brings along does not count.
    pub is_named: bool,
}

impl Arrival {
    /// Whether the outcome depends on the source, which can take a request to examine.
    #[must_use]
    pub fn depends_on_source(&self) -> bool {
        self.target == Audience::Public && !self.is_named
    }

    /// Checks that content from a source with these readers may enter.
    ///
    /// # Errors
    /// [`WouldPublish`], with the way to get what the user may have meant.
    pub fn check(&self, source: Audience) -> Result<(), WouldPublish> {
        if self.depends_on_source() && source == Audience::Private {
            return Err(WouldPublish { way: self.way, project: self.project.clone() });
        }
        Ok(())
    }
}

/// The refusal of content that would become public although nobody asked for that.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct WouldPublish {
    way: WayIn,
    project: ProjectName,
}

impl std::fmt::Display for WouldPublish {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let project = &self.project;
        let close = format!("`portolan project edit {project} --public false`");
        match self.way {
            WayIn::Push | WayIn::Copy => {
                write!(f, "the name has no project, so the image would go to {project}, from which anybody can pull")
            }
            WayIn::Restore => {
                write!(f, "the image was private when it was deleted, and {project} is public now: first run {close}")
            }
            WayIn::RegistryImport | WayIn::HarborImport => write!(
                f,
                "left out, as the source needs a login for it and {project} is public here. Keep it private with \
                 {close}, or publish it with --publish {project}"
            ),
            WayIn::FileImport => write!(
                f,
                "left out, as anybody can pull from {project}. Choose another place with --to PROJECT/REPOSITORY, or \
                 publish it with --publish {project}"
            ),
            WayIn::PullRule => write!(
                f,
                "the source needs a login for it, and {project} is public here. Keep it private with {close}, or name \
                 the project as the rule's namespace"
            ),
            WayIn::Cache => write!(
                f,
                "the upstream is not known to give this repository without a login, so only members of {project} may \
                 pull it. Check the name, or log in"
            ),
            WayIn::Join => write!(
                f,
                "it was private here and is public in the mesh. To share its images anyway: portolan project merge \
                 {project}"
            ),
            WayIn::Merge => f.write_str("the later project is private and the earlier one is public"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Audience::{Private, Public};
    use super::*;

    #[test]
    fn only_private_content_for_a_public_project_that_nobody_named_is_refused() {
        for (target, is_named, source, enters) in [
            (Public, false, Private, false),
            (Public, false, Public, true),
            (Public, true, Private, true),
            (Private, false, Private, true),
        ] {
            for way in WayIn::ALL {
                let arrival = Arrival { way: *way, project: ProjectName::library(), target, is_named };
                assert_eq!(arrival.check(source).is_ok(), enters, "{arrival:?} from {source:?}");
            }
        }
    }
}
