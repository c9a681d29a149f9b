//! Projects, and the entries of governed state.

use std::collections::BTreeMap;

use protocol::record::ScopeId;
use protocol::{Digest, ProjectName};

use crate::meta::redb::tables::View;
use crate::meta::{
    AmendOutcome, Amendment, AuditContext, Listing, MetaError, MetaFuture, MetaStore, Page, ProjectTotals,
    StoredProject, TopicEntry,
};

impl MetaStore {
    /// A project.
    pub fn project(&self, name: &ProjectName) -> Result<Option<StoredProject>, MetaError> {
        self.read(|view| view.project(name))
    }

    /// Creates a project. Returns `false`, and changes nothing, if the name exists.
    pub fn create_project(&self, project: StoredProject, act: AuditContext) -> MetaFuture<'_, bool> {
        self.write(move |writing| writing.create_project(&project, &act))
    }

    /// Projects by name.
    pub fn projects(&self, page: Page) -> Result<Listing<StoredProject>, MetaError> {
        self.read(|view| view.project_page(&page))
    }

    /// The scope of the project that has a name.
    pub fn scope(&self, project: &ProjectName) -> Result<Option<ScopeId>, MetaError> {
        Ok(self.shared.read_for_pull(|rows| rows.scope(project.as_str()))?)
    }

    /// The scope of the project that a repository's name begins with.
    pub fn scope_of_repository(&self, repository: &protocol::RepositoryName) -> Result<Option<ScopeId>, MetaError> {
        Ok(self.shared.read_for_pull(|rows| rows.scope(repository.project_str()))?)
    }

    /// Every scope that is bound to a project's name, with the name; open, closed or void.
    pub fn scopes(&self) -> Result<Vec<(ProjectName, ScopeId)>, MetaError> {
        self.read(View::scopes)
    }

    /// The number of [`MetaStore::scopes`], without a scan.
    pub fn scope_count(&self) -> Result<usize, MetaError> {
        self.read(|view| Ok(view.names()?.count()? as usize))
    }

    /// Bytes a project stores here: of the manifests in its repositories and the blobs that are linked in one and pinned by a
    /// manifest of it, each digest once. What was uploaded and never published does not count.
    pub fn project_bytes(&self, name: &ProjectName) -> Result<u64, MetaError> {
        self.read(|view| view.project_bytes(name))
    }

    /// Returns the bytes that manifests and blobs of these sizes would add to [`ProjectTotals::bytes`] if the project
    /// published them.
    pub fn added_bytes(&self, name: &ProjectName, sizes: &BTreeMap<Digest, u64>) -> Result<u64, MetaError> {
        self.read(|view| view.added_bytes(name, sizes))
    }

    /// Returns a project's totals, without a scan.
    pub fn project_totals(&self, name: &ProjectName) -> Result<ProjectTotals, MetaError> {
        self.read(|view| view.project_totals(name))
    }

    /// Lists up to `limit` entries of governed state that changed after change `after`, each topic once, in the order
    /// of their last changes. With 0, lists all topics that ever had an entry.
    pub fn entries(&self, after: u64, limit: usize) -> Result<Vec<TopicEntry>, MetaError> {
        self.read(|view| view.entries_since(after, limit))
    }

    /// Applies an amendment, if no entry changed since its author read them.
    pub fn amend(&self, amend: Amendment) -> MetaFuture<'_, AmendOutcome> {
        self.write(move |writing| writing.amend(&amend))
    }
}
