//! Bulk synthetic data for listing benchmarks: rows only, without the records they would derive from.
//!
//! A store filled this way is only for reading, and fails [`crate::meta::check`].

use bytes::Bytes;
use protocol::{ContentRoot, Digest, ProjectName, RepositoryName, Tag, Timestamp};

use super::failure::Failure;
use super::tables::{Kind, StoredRepository};
use super::writing::Writing;
use super::{AuditContext, MetaError, MetaStore, tables};
use crate::meta::rows::{HeldRow, ManifestRow, PartsRow, RepositoryRow, TagRow};
use crate::meta::{BlobRow, StoredProject};

/// Projects written in one intent.
const BATCH: u32 = 50;

/// The amount of data to generate.
#[derive(Clone, Copy, Debug)]
pub struct Fill {
    /// Projects, called `p` and five digits or more.
    pub projects: u32,
    /// Repositories of each, called `team/app-` and two digits or more.
    pub repositories: u32,
    /// Artifacts of each of these, with one tag each, called `v` and a number.
    pub artifacts: u32,
}

impl Fill {
    /// Returns the name of project `n`, counted from 0.
    ///
    /// # Errors
    /// [`MetaError::Engine`] if the name is invalid.
    pub fn project(n: u32) -> Result<ProjectName, MetaError> {
        named(&format!("p{n:05}"))
    }

    /// Returns the name of a project's repository `n`, counted from 0.
    ///
    /// # Errors
    /// [`MetaError::Engine`] if the name is invalid.
    pub fn repository(project: u32, n: u32) -> Result<RepositoryName, MetaError> {
        named(&format!("p{project:05}/team/app-{n:02}"))
    }
}

fn named<T: std::str::FromStr>(name: &str) -> Result<T, MetaError> {
    name.parse().map_err(|_| MetaError::Engine(format!("{name} is not a valid name")))
}

impl MetaStore {
    /// Fills a new store. Not crash-safe: discard a partly filled store.
    ///
    /// # Errors
    /// [`MetaError`] when it can't be written.
    pub async fn fill(&self, fill: Fill, act: &AuditContext) -> Result<(), MetaError> {
        let mut from = 0;
        while from < fill.projects {
            let to = fill.projects.min(from + BATCH);
            let act = act.clone();
            self.write(move |writing| (from..to).try_for_each(|n| writing.fill_project(n, fill, &act))).await?;
            from = to;
        }
        Ok(())
    }
}

fn told(error: MetaError) -> Failure {
    Failure::Damaged(error.to_string())
}

impl Writing<'_> {
    fn fill_project(&mut self, n: u32, fill: Fill, act: &AuditContext) -> Result<(), Failure> {
        let name = Fill::project(n).map_err(told)?;
        let project = StoredProject { name, public: true, sparse: false, created: act.at };
        self.create_project(&project, act)?;
        for r in 0..fill.repositories {
            let name = Fill::repository(n, r).map_err(told)?;
            let Some((_, at)) = self.tables.named(&name)? else { continue };
            self.make_repository(&at, act.at)?;
            let (mut bytes, key) = (0, at.key());
            for a in 0..fill.artifacts {
                bytes += self.fill_artifact(&at, a, act)?;
            }
            let row: RepositoryRow = self.tables.repositories.promised(&key)?;
            let count = u64::from(fill.artifacts);
            let row = RepositoryRow { artifacts: count, manifests: count, tags: count, ..row };
            self.tables.repositories.put(&key, &row)?;
            self.totals.bytes += bytes;
            self.change_usage(at.project, |usage| usage.bytes += bytes)?;
        }
        Ok(())
    }

    /// Writes the rows of one artifact and returns its length.
    fn fill_artifact(&mut self, at: &StoredRepository, a: u32, act: &AuditContext) -> Result<u64, Failure> {
        let name = &at.name;
        let bytes = Bytes::from(format!(
            r#"{{"schemaVersion":2,"mediaType":"application/vnd.oci.image.index.v1+json","manifests":[],"annotations":{{"name":"{name}:{a}"}}}}"#
        ));
        let (digest, size) = (Digest::sha256(&bytes), bytes.len() as u64);
        let (key, digest_key) = (tables::item(at, &digest), digest.to_key());
        let pushed = Timestamp(act.at.0 + u64::from(a));
        let row = ManifestRow {
            media_type: protocol::manifest::ManifestKind::Index.media_type(),
            size,
            subject: None,
            id: self.next_id()?,
            pushed,
            pulled: None,
            artifact_type: None,
            total: size,
        };
        self.tables.manifests.put(&key, &row)?;
        self.tables.parts.put(&key, &PartsRow::default())?;
        self.tables.manifest_bytes.put_raw(&digest_key, &bytes)?;
        let blob = BlobRow { size, root: ContentRoot([0; 32]), committed: pushed, quarantined: None };
        self.tables.held.put(&digest_key, &HeldRow { blob, keep: Timestamp(0) })?;
        self.tables.holders.mark(&tables::holder(&digest, Kind::Manifest, at))?;
        self.tables.counted.put_raw(&tables::counted(at.project, &digest), &1_u64.to_be_bytes())?;
        self.tables.shelf.put_raw(&tables::shelved(at, pushed, row.id), &digest_key)?;
        let tag: Tag = named(&format!("v{a}")).map_err(told)?;
        let row = TagRow { digest, id: self.next_id()?, pushed, pulled: None };
        self.tables.tags.put(&tables::tag(at, &tag), &row)?;
        self.tables.tags_of.mark(&tables::tag_of(at, &digest, &tag))?;
        Ok(size)
    }
}
