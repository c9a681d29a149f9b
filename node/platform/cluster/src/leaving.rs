//! A node's way out of its cluster: before it starts alone, it closes the log, so that no other node can resume it.
//!
//! Its configuration no longer names the database then. So the last node to stop writes its last entry's id and the
//! sealed URL into its [`storage::meta::redb::NewestMark`]. An operator's empty mark closes nothing.

use std::io;
use std::path::Path;
use std::sync::Arc;

use protocol::io::Clock;
use storage::identity::{IdentityFiles, site_key};
use storage::meta::MetaStore;
use storage::sealed::Sealer;
use tokio_postgres::types::Type;

use crate::connection::SHORT;
use crate::files::{read, replace};
use crate::lease::IS_FREE;
use crate::{Cluster, ClusterError, Node, OpenCluster, position};

const MARK: &str = "meta.newest";

/// The purpose under which the URL is sealed.
pub(crate) const URL: &str = "cluster.database";

impl Node {
    /// Marks the directory as that of the last node to stop.
    pub(crate) fn mark_as_last(&self, meta: &MetaStore) -> io::Result<()> {
        let entry = position(meta).unwrap_or_default().entry;
        replace(&*self.files.fs, &self.files.data.join(MARK), &[&entry[..], &self.sealed_url[..]].concat())
    }
}

/// Closes the log of the cluster that a data directory was the last node of, if any. `key` is `storage.key`.
pub async fn leave(key: Option<&Path>, files: IdentityFiles, clock: Arc<dyn Clock>) -> Result<(), ClusterError> {
    let path = files.data.join(MARK);
    // An unusable directory is reported when it is opened.
    if !matches!(files.fs.file_len(&path), Ok(Some(1..))) {
        return Ok(());
    }
    match close_log(key, files, clock).await {
        Ok(true) | Err(ClusterError::NoLog) => Ok(()),
        Ok(false) => Err(ClusterError::Refused(
            "cluster.database is not set, but another node has led the site since this one stopped: start this node \
             with the database again, and stop it last"
                .into(),
        )),
        Err(error) => Err(ClusterError::Refused(format!(
            "this node must close its cluster's log before it starts alone, but {error}. If the database is gone for \
             good, empty the file {}",
            path.display()
        ))),
    }
}

/// Returns `false` if the log has gone on without this node. Idempotent.
async fn close_log(key: Option<&Path>, files: IdentityFiles, clock: Arc<dyn Clock>) -> Result<bool, ClusterError> {
    let damaged = || ClusterError::Disk(format!("{MARK} is damaged"));
    let mark = read(&*files.fs, &files.data.join(MARK))?.unwrap_or_default();
    let (entry, sealed) = mark.split_first_chunk::<16>().ok_or_else(damaged)?;
    let secret = site_key(key, &files).map_err(io::Error::other)?;
    let url = Sealer::of(&secret).open(URL, sealed);
    let database = url.and_then(|url| String::from_utf8(url).ok()).ok_or_else(damaged)?;
    let options = OpenCluster { database, name: String::new(), address: String::new(), secret, files, clock };
    let mut connection = Cluster::new(options)?.node.database.connection();
    let statement = format!(
        "update portolan_site set closed = true, holder = null where entry = $1 and {IS_FREE} \
         returning set_config('synchronous_commit', 'on', true)"
    );
    let rows = connection.query(SHORT, &statement, &[(&entry.as_slice(), Type::BYTEA)]).await?;
    Ok(!rows.is_empty())
}
