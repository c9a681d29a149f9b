//! A node's way into its cluster: it begins the log with its own rows, or copies the checkpoint into an empty directory.
//!
//! A directory is never overwritten by a log that it has not followed before.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base::workers::TaskScope;
use storage::Health;
use storage::layout::METADATA;
use storage::meta::redb::{LogPosition, MetadataCopy, NewestMark, OpenMetaStore};
use storage::meta::{Author, MetaStore};

use crate::connection::{Connection, LONG, SHORT};
use crate::lease::{LogRow, SiteRow};
use crate::{ClusterError, LEASE, Node, position, random_id};

/// The lease of a node that is about to create a new site's data directory.
const FOUNDING: Duration = Duration::from_secs(30);

/// Page cache size while a checkpoint is copied.
const CACHE: usize = 16 << 20;

/// The state of a data directory after [`crate::Cluster::prepare`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Prepared {
    /// It had metadata.
    Existing,
    /// It has a copy of the site's metadata and identity now.
    Copied,
    /// It is empty, and so is the database: this node creates the site.
    Founding,
}

impl Node {
    pub(crate) fn newest_mark(&self) -> NewestMark {
        NewestMark::at(&self.files.fs, &self.files.data)
    }

    /// Checks the database's settings, creates missing tables, and reads the site's row.
    async fn open_site(&self, connection: &mut Connection) -> Result<SiteRow, ClusterError> {
        let statement = "select current_setting('fsync')::bool, to_regclass('portolan_site') is not null";
        let row = connection.query_one(SHORT, statement, &[]).await?;
        if !row.try_get::<_, bool>(0)? {
            let why = "the database runs with fsync = off, so a power cut would lose acknowledged pushes: turn it on";
            return Err(ClusterError::Refused(why.into()));
        }
        let created = if row.try_get::<_, bool>(1)? { Ok(()) } else { connection.create_tables().await };
        // Another node may have created them first.
        self.read_site(connection).await.map_err(|error| created.err().unwrap_or(error))
    }

    /// Checks that this node can read a log.
    fn check_readable(&self, log: &LogRow) -> Result<(), ClusterError> {
        let (key, format) = (self.secret.key().to_string(), u64::from(MetadataCopy::NEWEST_FORMAT));
        if log.site_key != key {
            return Err(ClusterError::Refused(format!(
                "the database belongs to the site with the key {}, and this node has {key}: set storage.key to a copy \
                 of that site's identity/node.key, or use another database",
                log.site_key
            )));
        }
        if log.format != format {
            return Err(ClusterError::Refused(format!(
                "the cluster's metadata has format {}, and this version writes {format}: run the version of the other \
                 nodes",
                log.format
            )));
        }
        Ok(())
    }

    /// Checks that a replica's position is one in this log, and returns it.
    pub(crate) fn check_log(&self, log: &LogRow, own: Option<LogPosition>) -> Result<LogPosition, ClusterError> {
        self.check_readable(log)?;
        own.filter(|own| own.log == log.head.log).ok_or_else(|| {
            ClusterError::Refused(
                "the database holds a log that this data directory has not followed. To keep the directory's data, use \
                 an empty database; to keep the database's, use an empty directory"
                    .into(),
            )
        })
    }

    /// Tries once to fill an empty directory, or to win the right to create the site.
    pub(crate) async fn prepare(
        self: &Arc<Self>,
        connection: &mut Connection,
        may_found: bool,
    ) -> Result<Prepared, ClusterError> {
        let Some(log) = self.open_site(connection).await?.log else {
            let founds = may_found && self.acquire(connection, None, FOUNDING).await?.is_some();
            return if founds { Ok(Prepared::Founding) } else { Err(ClusterError::NoLog) };
        };
        self.check_readable(&log)?;
        let (fs, data, scope) = (&self.files.fs, &self.files.data, TaskScope::new());
        let part = data.join(format!("{METADATA}.part"));
        let meta = self.download(&log, &part, &scope).await?;
        self.sync_files(&meta).await?;
        scope.stop(LONG).await;
        drop(meta);
        fs.rename(&part, &data.join(METADATA))?;
        fs.sync_dir(data)?;
        Ok(Prepared::Copied)
    }

    /// Copies the checkpoint into a new file. Its writer runs in `scope`.
    pub(crate) async fn download(
        self: &Arc<Self>,
        log: &LogRow,
        path: &Path,
        scope: &TaskScope,
    ) -> Result<MetaStore, ClusterError> {
        let fs = &self.files.fs;
        if fs.file_len(path)?.is_some() {
            fs.remove_file(path)?;
        }
        let options = OpenMetaStore {
            fs: Arc::clone(fs),
            path: path.to_owned(),
            cache: CACHE,
            sync: true,
            health: Health::new(),
            // The membership comes with the rows, and this author signs nothing.
            author: Author::root(self.secret.clone(), Arc::clone(&self.files.entropy)),
            scope: scope.clone(),
        };
        let meta = MetaStore::open_replica(options, 0)?;
        self.install_checkpoint(&meta, log.checkpoint, None).await?;
        Ok(meta)
    }

    /// Tries once to join the log with an open store, and begins the log if there is none.
    pub(crate) async fn join(
        self: &Arc<Self>,
        connection: &mut Connection,
        meta: &MetaStore,
    ) -> Result<(), ClusterError> {
        match self.open_site(connection).await?.log {
            Some(log) => self.check_log(&log, position(meta)).map(drop)?,
            None => self.begin_log(connection, meta).await?,
        }
        Ok(self.newest_mark().clear()?)
    }

    async fn begin_log(self: &Arc<Self>, connection: &mut Connection, meta: &MetaStore) -> Result<(), ClusterError> {
        if position(meta).is_some() && !self.newest_mark().is_set()? {
            return Err(ClusterError::Refused(format!(
                "the database is empty, but this directory is one of a cluster's, and may lack writes that other nodes \
                 took. Check cluster.database. {}",
                NewestMark::ADVICE
            )));
        }
        if meta.has_blobs_outside_bucket().await? {
            return Err(ClusterError::Refused(
                "some blobs are only on this node's disk, where other nodes can't read them: run the node with \
                 storage.bucket and without cluster.database until the job move-to-bucket has ended"
                    .into(),
            ));
        }
        let term = self.acquire(connection, None, LEASE).await?.ok_or(ClusterError::NoLog)?;
        tracing::info!("the database is empty: beginning the cluster's log with this node's metadata");
        let upload = async {
            let begun = self.blocking("begin the log", meta, |node, meta| {
                // The mark lets a node that fails from here on try again.
                node.newest_mark().set()?;
                let first = LogPosition { log: random_id(&node.files), seq: 0, entry: random_id(&node.files) };
                Ok(meta.begin_log(first, &node.changed_files(meta)?, &node.files.data.join("audit"))?)
            });
            begun.await?;
            self.write_checkpoint(meta, term, false).await
        };
        self.with_lease(connection, term, upload).await
    }
}
