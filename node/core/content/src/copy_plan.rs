//! The plan of a copy into a repository, validated as a whole before its first part is written.
//!
//! A copy takes many transactions, and each part can be pulled as soon as it is written, often by more users than
//! before. So every check that can reject a copy runs first. If it still fails later, the error names the parts already
//! written. They are not rolled back, because a concurrent push may have been promised the same ones.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use protocol::record::value::TagMode;
use protocol::{Digest, Manifest, Reference, RepositoryName};
use storage::meta::MetaError;

use crate::Content;
use crate::manifests::ManifestError;

/// The timeout for connecting to the home of the tags.
const REACH: Duration = Duration::from_secs(30);

/// Most digests that an error names.
const NAMED: usize = 16;

/// The failure of a copy.
#[derive(Debug, thiserror::Error)]
pub enum CopyError<E> {
    /// It was refused or failed, and nothing new is in the repository.
    #[error(transparent)]
    Refused(E),
    /// The home of the project's tags can't be reached.
    #[error("tags of this project are committed at {0}, which can't be reached at the moment: nothing was copied")]
    HomeOffline(String),
    /// It failed after some parts were written.
    #[error("{0}; {1}")]
    Partly(E, CopiedParts),
}

/// The parts that a failed copy has added to a repository.
#[derive(Debug)]
pub struct CopiedParts {
    repository: RepositoryName,
    manifests: Vec<Digest>,
    blobs: Vec<Digest>,
}

impl fmt::Display for CopiedParts {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "some parts were already copied to {}, where they can be pulled by digest:", self.repository)?;
        let manifests = self.manifests.iter().map(|digest| ("manifest", digest));
        for (kind, digest) in manifests.chain(self.blobs.iter().map(|digest| ("blob", digest))).take(NAMED) {
            write!(out, " {kind} {digest},")?;
        }
        let count = self.manifests.len() + self.blobs.len();
        write!(out, " {count} in all. Repeat the copy, or delete the manifests; garbage collection removes the blobs")
    }
}

/// The manifests of one copy, and the parts that its destination does not have yet.
#[derive(Debug)]
pub struct CopyPlan {
    to: RepositoryName,
    sparse: bool,
    manifests: BTreeSet<Digest>,
    sizes: BTreeMap<Digest, u64>,
    new_manifests: BTreeSet<Digest>,
    new_blobs: BTreeSet<Digest>,
}

impl CopyPlan {
    /// An empty plan. `sparse`: whether manifests may lack parts.
    pub fn new(to: &RepositoryName, sparse: bool) -> Self {
        let (manifests, new_manifests, new_blobs) = Default::default();
        Self { to: to.clone(), sparse, manifests, sizes: BTreeMap::new(), new_manifests, new_blobs }
    }

    /// Whether the plan includes a manifest.
    pub fn has(&self, manifest: &Digest) -> bool {
        self.manifests.contains(manifest)
    }
}

impl Content {
    /// Adds a manifest of `size` bytes to a plan, after its children. `offered` has the sizes of those of its blobs
    /// that the source can provide. A rejection leaves the plan unchanged.
    pub async fn plan_manifest(
        &self,
        plan: &mut CopyPlan,
        (digest, size): (Digest, u64),
        manifest: &Manifest,
        offered: &BTreeMap<Digest, u64>,
    ) -> Result<(), ManifestError> {
        let (mut blobs, mut children, mut new_blobs) = (Vec::new(), Vec::new(), Vec::new());
        for needed in manifest.required_blobs() {
            let (digest, claimed) = (needed.digest, needed.size);
            match offered.get(&digest) {
                Some(&actual) if actual != claimed => return Err(ManifestError::WrongSize { digest, claimed, actual }),
                Some(_) => {}
                None if plan.sparse || plan.sizes.contains_key(&digest) => {}
                None if self.blob_size(&plan.to, &digest)?.is_some() => {}
                None if self.transfers.wanted(&plan.to, &digest).await?.is_some() => {}
                None => blobs.push(digest),
            }
        }
        for child in manifest.children().iter().filter(|child| !plan.sparse && !plan.has(&child.digest)) {
            if !self.lists(&plan.to, &Reference::Digest(child.digest))? {
                children.push(child.digest);
            }
        }
        if !blobs.is_empty() || !children.is_empty() {
            return Err(ManifestError::Missing { blobs, children });
        }
        for blob in offered.keys() {
            if self.blob_size(&plan.to, blob)?.is_none() {
                new_blobs.push(*blob);
            }
        }
        if !self.lists(&plan.to, &Reference::Digest(digest))? {
            plan.new_manifests.insert(digest);
        }
        plan.new_blobs.extend(new_blobs);
        plan.manifests.insert(digest);
        plan.sizes.extend(offered);
        plan.sizes.insert(digest, size);
        Ok(())
    }

    /// Runs `copy` if the project's quota has room for the whole plan, and if its tags can be written.
    pub async fn carry_out<E: From<ManifestError>>(
        &self,
        plan: CopyPlan,
        sets_tags: bool,
        copy: impl Future<Output = Result<(), E>>,
    ) -> Result<(), CopyError<E>> {
        if sets_tags && let Some(home) = self.home_out_of_reach(&plan.to).await {
            return Err(CopyError::HomeOffline(home));
        }
        self.check_quota(&plan).map_err(|refusal| CopyError::Refused(refusal.into()))?;
        let Err(cause) = copy.await else { return Ok(()) };
        let mut left = CopiedParts { repository: plan.to, manifests: Vec::new(), blobs: Vec::new() };
        // A part that can't be looked up may be there.
        for digest in plan.new_manifests {
            if self.lists(&left.repository, &Reference::Digest(digest)).unwrap_or(true) {
                left.manifests.push(digest);
            }
        }
        for digest in plan.new_blobs {
            if !matches!(self.blob_size(&left.repository, &digest), Ok(None)) {
                left.blobs.push(digest);
            }
        }
        if left.manifests.is_empty() && left.blobs.is_empty() {
            return Err(CopyError::Refused(cause));
        }
        tracing::warn!(%left, "a copy failed half-way");
        Err(CopyError::Partly(cause, left))
    }

    fn check_quota(&self, plan: &CopyPlan) -> Result<(), ManifestError> {
        let (meta, project) = (self.store.meta(), plan.to.project());
        let Some(limit) = self.projects.quota_of(&project) else { return Ok(()) };
        let adds = meta.added_bytes(&project, &plan.sizes)?;
        let used = meta.project_totals(&project)?.bytes;
        if adds > 0 && used.saturating_add(adds) > limit {
            return Err(ManifestError::OverQuota { used, adds, limit });
        }
        Ok(())
    }

    /// Returns the home of a repository's tags, if that is another site and connecting to it fails.
    async fn home_out_of_reach(&self, repository: &RepositoryName) -> Option<String> {
        let mode = self.model.read(|snapshot| Some(snapshot.project(&repository.project())?.settings.mode.clone()));
        let Some(TagMode::Home(home)) = mode else { return None };
        let reach = async { self.site.member()?.link(self.site.node_let_in(&home)?).await.ok() };
        let is_reached = home == self.site.name()
            || self.clock.within(REACH, Box::pin(reach)).await.is_some_and(|link| link.is_some());
        (!is_reached).then(|| home.clone())
    }

    /// Whether a repository has a manifest under this name, at this site or another.
    pub fn lists(&self, repository: &RepositoryName, name: &Reference) -> Result<bool, MetaError> {
        let meta = self.store.meta();
        Ok(meta.artifact(repository, name)?.is_some() || meta.absent_manifest(repository, name)?.is_some())
    }

    /// The size of a blob that a repository serves from this site's disk.
    pub fn blob_size(&self, repository: &RepositoryName, blob: &Digest) -> Result<Option<u64>, MetaError> {
        let row = self.store.meta().blob(repository, blob)?;
        Ok(row.filter(|row| row.quarantined.is_none()).map(|row| row.size))
    }
}
