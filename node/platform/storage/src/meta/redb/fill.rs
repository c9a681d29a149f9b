//! Bulk synthetic data for benchmarks.

use bytes::Bytes;
use protocol::{ContentRoot, Digest, ProjectName, RepositoryName, Tag, Timestamp};

use super::failure::Failure;
use super::tables::{Kind, StoredRepository};
use super::writing::Writing;
use super::{MetaError, MetaStore, tables};
use crate::meta::AuditContext;
use crate::meta::rows::{HeldRow, ManifestRow, PartsRow, TagRow};
use crate::meta::{BlobRow, PublishManifest, PublishOutcome, StoredProject};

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
    /// Publishes images as pushes do, in one transaction and without events. Missing projects are created as public
    /// ones, and missing repositories with links to `blobs`. The caller writes the files.
    ///
    /// # Errors
    /// [`MetaError`] when an image is refused or can't be written.
    pub async fn fill_images(&self, images: Vec<PublishManifest>, blobs: Vec<Bytes>) -> Result<(), MetaError> {
        self.write(move |writing| images.iter().try_for_each(|image| writing.fill_image(image, &blobs))).await
    }

    /// Fills a new store with the rows of lists, without the records that they would derive from. The store is then
    /// only for reading, and fails [`crate::meta::check`].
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
    fn fill_image(&mut self, image: &PublishManifest, blobs: &[Bytes]) -> Result<(), Failure> {
        let (name, now, event) = (&image.repository, image.act.at, self.totals.next_event);
        if self.tables.meant(name.project_str())?.is_none() {
            let project = StoredProject { name: name.project(), public: true, sparse: false, created: now };
            self.create_project(&project, &image.act)?;
        }
        if let Some((_, at)) = self.tables.named(name)?
            && !self.tables.repositories.has(&at.key())?
        {
            for blob in blobs {
                let root = protocol::tree::root_of(blob);
                let row = BlobRow { size: blob.len() as u64, root, committed: now, quarantined: None };
                self.link(&at, &Digest::sha256(blob), row, now, now)?;
            }
        }
        let outcome = self.publish_manifest(image)?;
        if !matches!(outcome, PublishOutcome::Done { .. }) {
            return Err(Failure::Damaged(format!("{name} refused an image: {outcome:?}")));
        }
        for seq in event..std::mem::replace(&mut self.totals.next_event, event) {
            self.tables.outbox.remove(&tables::position(seq))?;
        }
        Ok(())
    }

    fn fill_project(&mut self, n: u32, fill: Fill, act: &AuditContext) -> Result<(), Failure> {
        let name = Fill::project(n).map_err(told)?;
        let project = StoredProject { name, public: true, sparse: false, created: act.at };
        self.create_project(&project, act)?;
        for r in 0..fill.repositories {
            let name = Fill::repository(n, r).map_err(told)?;
            let Some((_, at)) = self.tables.named(&name)? else { continue };
            self.make_repository(&at, act.at)?;
            let mut bytes = 0;
            for a in 0..fill.artifacts {
                bytes += self.fill_artifact(&at, a, act)?;
            }
            let count = u64::from(fill.artifacts);
            self.change_repository(&at, |row| {
                (row.artifacts, row.manifests, row.updated) = (count, count, Timestamp(act.at.0 + count));
            })?;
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
        self.move_tag(at, &tag, None, Some((pushed, row.id)))?;
        self.tables.tags_of.mark(&tables::tag_of(at, &digest, &tag))?;
        Ok(size)
    }
}
