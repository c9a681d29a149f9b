//! The errors of the cluster. None contains a credential.

use std::io;

use storage::meta::MetaError;

/// A failure to join, follow or write a cluster's log.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ClusterError {
    /// The settings, the database and the data directory do not fit together. An operator has to act.
    #[error("{0}")]
    Refused(String),
    /// The database did not answer, or refused a statement.
    #[error("the database is unavailable: {0}")]
    Database(String),
    /// No node has begun the log.
    #[error("the database holds no log: waiting for the node with the site's data to begin it")]
    NoLog,
    /// This node has applied entries that the database lacks.
    #[error(
        "the database lacks acknowledged writes: this node has applied entry {own}, and its log ends at {head} without \
         it. If this lasts for a minute, `portolan recover` on its machine shows both sides, and lets you choose"
    )]
    Behind {
        /// The node's last entry.
        own: u64,
        /// The database's.
        head: u64,
    },
    /// A part of the log is missing, or was not sealed by this site.
    #[error("the log in the database is damaged: {0} can't be read")]
    Damaged(String),
    /// This node's term is over.
    #[error("the site is changing its leader; try again shortly")]
    Deposed,
    /// This node is stopping.
    #[error("this node is stopping; try again shortly")]
    Stopping,
    /// A file of the data directory.
    #[error("the data directory can't be used: {0}")]
    Disk(String),
    /// This node's metadata.
    #[error(transparent)]
    Meta(#[from] MetaError),
}

impl ClusterError {
    /// The cause as any client may see it: without the database's own words, which name users and addresses.
    pub(crate) fn for_clients(&self) -> String {
        match self {
            Self::Database(_) => "the database is unavailable; `portolan status` has the details".into(),
            Self::Refused(_) | Self::Damaged(_) | Self::Disk(_) | Self::Meta(_) => {
                "this node can't follow the log in the database; `portolan status` has the details".into()
            }
            Self::Behind { .. } => "the database lacks acknowledged writes; `portolan status` has the details".into(),
            Self::NoLog | Self::Deposed | Self::Stopping => self.to_string(),
        }
    }
}

impl From<io::Error> for ClusterError {
    fn from(error: io::Error) -> Self {
        Self::Disk(error.to_string())
    }
}

impl From<ClusterError> for MetaError {
    fn from(error: ClusterError) -> Self {
        Self::Unavailable(error.to_string())
    }
}
