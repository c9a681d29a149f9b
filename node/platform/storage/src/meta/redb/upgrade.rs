//! Upgrades the tables of the first release (format 7).
//!
//! That format keyed repository rows by project name. A name may have belonged to several projects, some deleted,
//! contested or void. The records then decide which manifest belongs to which project, and the rest is released. The
//! upgrade runs in the transaction that opens the store, so a crash or a full disk leaves the old tables intact.

use std::collections::{BTreeMap, BTreeSet};

use protocol::record::ScopeId;
use protocol::{Digest, ProjectName, Timestamp};
use redb::{ReadableTable, TableDefinition, WriteTransaction};

use super::derived::Touched;
use super::failure::Failure;
use super::set::next;
use super::tables;
use super::tables::{Definition, Kind, ProjectNumber, Rows, StoredRepository, Tables, Writable};
use super::writing::Writing;
use crate::meta::AuditContext;
use crate::meta::rows::{LinkRow, ProjectRow, RepositoryRow};

/// The time in milliseconds for which unreferenced content is retained after the upgrade: as long as a push was
/// promised.
const KEPT: u64 = 24 * 60 * 60 * 1000;

/// Rows between two progress lines in the log.
const TOLD: u64 = 1_000_000;

/// The project number for the rows of each project name.
#[derive(Debug, Default)]
struct Numbers {
    /// Names that only ever belonged to one project.
    alone: BTreeMap<Vec<u8>, ProjectNumber>,
    /// Names of several projects. Each gets a temporary number, from which each project takes what its records keep
    /// alive.
    shared: BTreeMap<Vec<u8>, ProjectNumber>,
}

impl Numbers {
    fn of(&self, project: &[u8]) -> Option<ProjectNumber> {
        self.alone.get(project).or_else(|| self.shared.get(project)).copied()
    }

    /// The number for a key that begins with a repository's name.
    fn of_repository(&self, key: &[u8]) -> Option<ProjectNumber> {
        self.of(key.split(|byte| *byte == b'/').next()?)
    }
}

/// The layout of a format 7 key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OldKey {
    /// The name of a repository, and more.
    Repository,
    /// The name of a project, and perhaps a NUL and more.
    Project,
    /// The name of a repository, a NUL and a digest.
    Absent,
    /// A digest, a letter and the name of a repository.
    Holder,
    /// A time, a digest and perhaps the name of a repository.
    Candidate,
}

impl OldKey {
    /// Converts a key to the current format. Returns `None` to drop a row that belongs to no project, or to several
    /// whose shares are recomputed.
    fn renewed(self, numbers: &Numbers, key: &[u8]) -> Option<Vec<u8>> {
        Some(match self {
            Self::Repository => tables::join(&[&numbers.of_repository(key)?.key(), key]),
            Self::Project => {
                let end = key.iter().position(|byte| *byte == 0).unwrap_or(key.len());
                let rest = key.get(end + 1..).unwrap_or_default();
                tables::join(&[&numbers.of(&key[..end])?.key(), rest])
            }
            Self::Absent => tables::join(&[key, &numbers.of_repository(key)?.key()]),
            Self::Holder => {
                let (_, rest) = tables::split_digest(key)?;
                tables::join(&[key, b"\0", &numbers.of_repository(rest.get(1..)?)?.key()])
            }
            Self::Candidate => {
                let (_, name) = tables::split_digest(key.get(8..)?)?;
                if name.is_empty() {
                    return Some(key.to_vec());
                }
                let project = numbers.alone.get(name.split(|byte| *byte == b'/').next()?)?;
                tables::join(&[key, b"\0", &project.key()])
            }
        })
    }
}

/// A selector for a current table.
type Into = for<'a, 't> fn(&'a mut Tables<Writable<'t>>) -> &'a mut Rows<Writable<'t>>;

/// The old tables, each with its current table and its key layout.
const MOVES: [(&str, Into, OldKey); 19] = [
    ("project_usage_1", |tables| &mut tables.usage, OldKey::Project),
    ("project_counted_1", |tables| &mut tables.counted, OldKey::Project),
    ("repositories_1", |tables| &mut tables.repositories, OldKey::Repository),
    ("project_repositories_1", |tables| &mut tables.project_repositories, OldKey::Project),
    ("artifact_shelf_1", |tables| &mut tables.shelf, OldKey::Repository),
    ("tags_1", |tables| &mut tables.tags, OldKey::Repository),
    ("tags_by_digest_1", |tables| &mut tables.tags_of, OldKey::Repository),
    ("manifests_1", |tables| &mut tables.manifests, OldKey::Repository),
    ("manifests_absent_1", |tables| &mut tables.absent, OldKey::Absent),
    ("manifest_parts_1", |tables| &mut tables.parts, OldKey::Repository),
    ("pins_1", |tables| &mut tables.pins, OldKey::Repository),
    ("manifest_parents_1", |tables| &mut tables.parents, OldKey::Repository),
    ("manifest_children_1", |tables| &mut tables.children, OldKey::Repository),
    ("tag_losers_1", |tables| &mut tables.losers, OldKey::Repository),
    ("tag_losers_by_digest_1", |tables| &mut tables.losers_of, OldKey::Repository),
    ("links_1", |tables| &mut tables.links, OldKey::Repository),
    ("holders_1", |tables| &mut tables.holders, OldKey::Holder),
    ("referrers_1", |tables| &mut tables.referrers, OldKey::Repository),
    ("candidates_1", |tables| &mut tables.candidates, OldKey::Candidate),
];

impl Writing<'_> {
    /// Brings the tables of format 7 up to date.
    pub(super) fn upgrade(&mut self, transaction: &WriteTransaction) -> Result<(), Failure> {
        tracing::info!("the metadata is from an earlier version: the node starts after upgrading it");
        let (numbers, shared) = self.number_projects()?;
        let mut count = 0;
        for (name, into, old) in MOVES {
            let table: Definition = TableDefinition::new(name);
            let from = transaction.open_table(table)?;
            for row in from.range::<&[u8]>(..)? {
                let (key, value) = row?;
                if let Some(key) = old.renewed(&numbers, key.value()) {
                    into(&mut self.tables).put_raw(&key, value.value())?;
                }
                count += 1;
                if count % TOLD == 0 {
                    tracing::info!(rows = count, "upgrading the metadata");
                }
            }
            drop(from);
            transaction.delete_table(table)?;
        }
        self.name_all()?;
        for (name, scopes) in shared {
            self.divide(&name, &scopes, &numbers)?;
        }
        self.index_remote_manifests()?;
        tracing::info!(rows = count, "the metadata is up to date");
        Ok(())
    }

    /// Assigns a number to each project, and a temporary one to each shared name.
    fn number_projects(&mut self) -> Result<(Numbers, BTreeMap<ProjectName, Vec<ScopeId>>), Failure> {
        let all = self.tables.names.page(&[], None, usize::MAX, |key, _| {
            let (name, scope) = key.split_last_chunk::<32>().ok_or("the scope can't be read")?;
            let name = name.strip_suffix(b"\0").and_then(tables::text).ok_or("the name can't be read")?;
            Ok(Some((name.parse::<ProjectName>().map_err(|_| "the name is invalid")?, ScopeId(*scope))))
        })?;
        let mut scopes: BTreeMap<ProjectName, Vec<ScopeId>> = BTreeMap::new();
        let mut numbers = Numbers::default();
        for (name, scope) in all.items {
            let number = self.number_project(&scope)?;
            numbers.alone.insert(name.as_str().into(), number);
            scopes.entry(name).or_default().push(scope);
        }
        scopes.retain(|_, scopes| scopes.len() > 1);
        for name in scopes.keys() {
            numbers.alone.remove(name.as_str().as_bytes());
            numbers.shared.insert(name.as_str().into(), ProjectNumber(next(&mut self.totals.numbers)));
        }
        Ok((numbers, scopes))
    }

    /// Indexes by name the repositories of the projects that have their names.
    fn name_all(&mut self) -> Result<(), Failure> {
        let ids = self.tables.repository_ids.page(&[], None, usize::MAX, |id, _| Ok(Some(id.to_vec())))?;
        for id in ids.items {
            self.tables.repository_ids.remove(&id)?;
        }
        let meant = self
            .tables
            .projects
            .page(&[], None, usize::MAX, |_, row| crate::meta::rows::decode::<ProjectRow>(row).map(Some))?;
        for ProjectRow { project, scope } in meant.items {
            let number = self.number_project(&scope)?;
            self.name_project(&project.name, number, true)?;
        }
        Ok(())
    }

    /// Gives each project of a shared name the content that its records keep alive, and releases the rest.
    fn divide(&mut self, name: &ProjectName, scopes: &[ScopeId], numbers: &Numbers) -> Result<(), Failure> {
        let Some(shared) = numbers.of(name.as_str().as_bytes()) else { return Ok(()) };
        let now = self.author_state.last.moment();
        let due = Timestamp(now.0.saturating_add(KEPT));
        let act =
            AuditContext { actor: "portolan".into(), at: now, request: "upgrade".into(), via: Default::default() };
        for scope in scopes {
            let is_held = self.tables.held_scopes.has(&tables::named(name, scope))?;
            let project = Touched { name: name.clone(), number: self.number_project(scope)?, is_held };
            self.follow_all(*scope, project, due)?;
            for (at, digest) in self.absent_of(name, scope)? {
                let there = StoredRepository { project: shared, name: at.name.clone() };
                self.fetch_from(&there, (scope, &at), &digest, due, &act)?;
            }
        }
        let row: Option<ProjectRow> = self.tables.projects.get(name.as_str().as_bytes())?;
        if let Some(ProjectRow { project, scope }) = row {
            self.take_what_came_since(shared, &scope, project.created)?;
        }
        self.empty(shared, due)
    }

    /// Lists a project's absent manifests, images before the indexes that reference them.
    fn absent_of(&self, name: &ProjectName, scope: &ScopeId) -> Result<Vec<(StoredRepository, Digest)>, Failure> {
        let number = self.tables.project_number(scope)?;
        let below = tables::join(&[name.as_str().as_bytes(), b"/"]);
        let mut absent = Vec::new();
        self.tables.absent.scan(&below, None, |rest, _| {
            let key = tables::join(&[&below, rest]);
            let read = tables::read_absent(&key);
            absent.extend(read.filter(|(at, _)| Some(at.project) == number));
            Ok(true)
        })?;
        let mut ordered = Vec::new();
        for (at, digest) in absent {
            ordered.push((self.tables.children.any(&tables::item(&at, &digest))?, at, digest));
        }
        ordered.sort_unstable();
        Ok(ordered.into_iter().map(|(_, at, digest)| (at, digest)).collect())
    }

    /// Gives the project that has the name the repository descriptions and pending pushes that are newer than the
    /// project.
    fn take_what_came_since(
        &mut self,
        shared: ProjectNumber,
        scope: &ScopeId,
        created: Timestamp,
    ) -> Result<(), Failure> {
        for (name, row) in self.repositories_of(shared)? {
            let (there, at) =
                (StoredRepository { project: shared, name: name.clone() }, self.tables.stored(scope, &name)?);
            if row.since >= created {
                self.record_repository(&at, row.since)?;
                self.change_repository(&at, |new| {
                    new.since = row.since;
                    new.description.clone_from(&row.description);
                    (new.pulls, new.pulled) = (row.pulls, row.pulled);
                })?;
            }
            for (digest, link) in self.links_of(&there)? {
                let Some((_, blob)) = self.tables.linked(&there, &digest)? else { continue };
                if blob.committed >= created && self.tables.pinned_by(&there, &digest)?.is_none() {
                    self.link(&at, &digest, blob, link.lease, row.since)?;
                }
            }
        }
        Ok(())
    }

    fn repositories_of(
        &self,
        project: ProjectNumber,
    ) -> Result<Vec<(protocol::RepositoryName, RepositoryRow)>, Failure> {
        let page = self.tables.repositories.page(&project.key(), None, usize::MAX, |name, row| {
            let name = tables::text(name).and_then(|name| name.parse().ok()).ok_or("the repository can't be read")?;
            Ok(Some((name, crate::meta::rows::decode(row)?)))
        })?;
        Ok(page.items)
    }

    fn links_of(&self, at: &StoredRepository) -> Result<Vec<(Digest, LinkRow)>, Failure> {
        let page = self.tables.links.page(&tables::repository(at), None, usize::MAX, |digest, row| {
            let digest = Digest::from_key(digest).ok_or("the digest can't be read")?;
            Ok(Some((digest, crate::meta::rows::decode(row)?)))
        })?;
        Ok(page.items)
    }

    /// Removes all rows under a temporary number. Bytes that are then unreferenced stay until `due`.
    fn empty(&mut self, shared: ProjectNumber, due: Timestamp) -> Result<(), Failure> {
        for (name, _) in self.repositories_of(shared)? {
            let at = StoredRepository { project: shared, name };
            let prefix = tables::repository(&at);
            let manifests: BTreeSet<Digest> = self.tables.manifests.digests(&prefix)?;
            let links = self.links_of(&at)?.into_iter().map(|(digest, _)| (digest, Kind::Blob));
            for (digest, kind) in links.chain(manifests.into_iter().map(|digest| (digest, Kind::Manifest))) {
                self.tables.holders.remove(&tables::holder(&digest, kind, &at))?;
                if !self.tables.is_held(&digest)? {
                    self.orphan(&digest, due)?;
                }
                if !self.tables.holders.any(&tables::holders(&digest, Kind::Manifest))? {
                    self.tables.manifest_bytes.remove(&digest.to_key())?;
                }
            }
            let absent =
                self.tables.absent.page(&tables::join(&[at.name.as_str().as_bytes(), b"\0"]), None, usize::MAX, {
                    let project = shared.key();
                    move |key, _| Ok(key.ends_with(&project).then(|| key.to_vec()))
                })?;
            for key in absent.items {
                self.tables.absent.remove(&tables::join(&[at.name.as_str().as_bytes(), b"\0", &key]))?;
            }
        }
        let tables = &mut self.tables;
        let of_project = [
            &mut tables.usage,
            &mut tables.counted,
            &mut tables.repositories,
            &mut tables.project_repositories,
            &mut tables.shelf,
            &mut tables.tags,
            &mut tables.tags_of,
            &mut tables.manifests,
            &mut tables.parts,
            &mut tables.pins,
            &mut tables.parents,
            &mut tables.children,
            &mut tables.losers,
            &mut tables.losers_of,
            &mut tables.links,
            &mut tables.referrers,
        ];
        of_project.into_iter().try_for_each(|table| table.remove_below(&shared.key()))
    }
}

#[cfg(test)]
#[path = "upgrade_tests.rs"]
mod tests;
