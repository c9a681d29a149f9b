//! Reads and writes the listing data of each repository: ids, the artifact listing and counts.
//!
//! An artifact is listed if it has no subject, and is either tagged or not referenced by a live manifest. Code that
//! changes one of these conditions updates the listing, so that a page and its total need no scan.

use std::collections::BTreeSet;

use protocol::record::{RecordKind, ScopeId};
use protocol::view::Topic;
use protocol::{Digest, ProjectName, Reference, RepositoryName, Tag, Timestamp};

use super::failure::Failure;
use super::tables::{ProjectNumber, Reading, Rows, StoredRepository, View};
use super::writing::Writing;
use super::{records, tables};
use crate::meta::rows::{ManifestRow, RepositoryRow, TagRow, UsageRow};
use crate::meta::{
    ArtifactOrder, ArtifactView, AuditContext, CountedPage, DeletedRepository, DeletedTo, EventDetail,
    FindRepositories, Listing, ListingRange, MAX_ID, ManifestLocation, ManifestPulls, ProjectTotals, RepositoryKey,
    RepositoryOrder, RepositoryView, TagView, author, rows,
};

impl Writing<'_> {
    /// Allocates the next id.
    pub(super) fn next_id(&mut self) -> Result<u32, Failure> {
        if self.totals.ids >= MAX_ID {
            return Err(Failure::Damaged(format!(
                "all {MAX_ID} numbers of repositories, artifacts and tags are used up"
            )));
        }
        self.totals.ids += 1;
        Ok(self.totals.ids)
    }

    /// Creates the rows of a new repository.
    pub(super) fn make_repository(&mut self, at: &StoredRepository, time: Timestamp) -> Result<(), Failure> {
        let id = self.next_id()?;
        let row = RepositoryRow {
            since: time,
            id,
            updated: time,
            description: String::new(),
            artifacts: 0,
            manifests: 0,
            tags: 0,
            pulls: 0,
            pulled: None,
        };
        self.put_repository(at, &row)
    }

    /// Writes the rows of a repository that has none.
    pub(super) fn put_repository(&mut self, at: &StoredRepository, row: &RepositoryRow) -> Result<(), Failure> {
        self.tables.repositories.put(&at.key(), row)?;
        let of_project = tables::project_repository(at.project, row.id);
        self.tables.project_repositories.put_raw(&of_project, at.name.as_str().as_bytes())?;
        if self.tables.named(&at.name)?.is_some_and(|(_, named)| named.project == at.project) {
            self.name_repository(at, row.id, true)?;
        }
        self.change_usage(at.project, |usage| usage.repositories += 1)
    }

    /// Removes the rows of a repository.
    fn forget_repository(&mut self, at: &StoredRepository, id: u32) -> Result<(), Failure> {
        self.tables.repositories.remove(&at.key())?;
        self.tables.project_repositories.remove(&tables::project_repository(at.project, id))?;
        self.name_repository(at, id, false)?;
        self.change_usage(at.project, |usage| usage.repositories = usage.repositories.saturating_sub(1))
    }

    /// Adds a project and all its repositories to the name index, or removes them.
    pub(super) fn name_project(
        &mut self,
        name: &ProjectName,
        project: ProjectNumber,
        is_meant: bool,
    ) -> Result<(), Failure> {
        if is_meant {
            self.tables.named_projects.put_raw(name.as_str().as_bytes(), &project.key())?;
        } else {
            self.tables.named_projects.remove(name.as_str().as_bytes())?;
        }
        let all = self.tables.project_repositories.page(&project.key(), None, usize::MAX, |id, name| {
            let id = id.try_into().map_err(|_| "the number can't be read")?;
            Ok(Some((u32::MAX - u32::from_be_bytes(id), repository_name(name)?)))
        })?;
        self.images.everything |= !all.items.is_empty();
        for (id, name) in all.items {
            self.name_repository(&StoredRepository { project, name }, id, is_meant)?;
        }
        Ok(())
    }

    fn name_repository(&mut self, at: &StoredRepository, id: u32, is_meant: bool) -> Result<(), Failure> {
        let (name, id) = (at.name.as_str().as_bytes(), tables::repository_id(id));
        if is_meant {
            self.tables.named_repositories.put_raw(name, &at.project.key())?;
            self.tables.repository_ids.put_raw(&id, name)?;
        } else if self.tables.named_repositories.number(name)? == Some(at.project.0) {
            self.tables.named_repositories.remove(name)?;
            self.tables.repository_ids.remove(&id)?;
        }
        Ok(())
    }

    /// Changes the row of a repository. Returns whether it has one.
    pub(super) fn change_repository(
        &mut self,
        at: &StoredRepository,
        change: impl FnOnce(&mut RepositoryRow),
    ) -> Result<bool, Failure> {
        let key = at.key();
        let Some(mut row) = self.tables.repositories.get(&key)? else { return Ok(false) };
        change(&mut row);
        self.tables.repositories.put(&key, &row)?;
        Ok(true)
    }

    /// Lists or unlists an artifact according to its references.
    pub(super) fn shelve(&mut self, at: &StoredRepository, digest: &Digest) -> Result<(), Failure> {
        let key = tables::item(at, digest);
        let Some(row) = self.tables.listed(at, digest)? else { return Ok(()) };
        self.want_if_related(at, digest)?;
        let stands = row.subject.is_none() && (self.tables.tags_of.any(&key)? || !self.tables.parents.any(&key)?);
        self.add_to_index(at, &row, digest, stands)
    }

    /// Adds an artifact to the listing, or removes it.
    pub(super) fn add_to_index(
        &mut self,
        at: &StoredRepository,
        row: &ManifestRow,
        digest: &Digest,
        stands: bool,
    ) -> Result<(), Failure> {
        let key = tables::shelved(at, row.pushed, row.id);
        if self.tables.shelf.has(&key)? == stands {
            return Ok(());
        }
        if stands {
            self.tables.shelf.put_raw(&key, &digest.to_key())?;
        } else {
            self.tables.shelf.remove(&key)?;
        }
        self.change_repository(at, |row| {
            row.artifacts = (row.artifacts + u64::from(stands)).saturating_sub(u64::from(!stands));
        })?;
        Ok(())
    }

    /// See [`crate::meta::MetaStore::describe_repository`].
    pub(super) fn describe_repository(
        &mut self,
        name: &RepositoryName,
        description: &str,
        act: &AuditContext,
    ) -> Result<bool, Failure> {
        let Some((_, at)) = self.tables.named(name)? else { return Ok(false) };
        let there = self.change_repository(&at, |row| {
            row.description = description.to_owned();
            row.updated = row.updated.max(act.at);
        })?;
        if there {
            self.emit(act, EventDetail::RepositoryDescribed { repository: name.clone() })?;
        }
        Ok(there)
    }

    /// See [`crate::meta::MetaStore::delete_repository`].
    pub(super) fn delete_repository(
        &mut self,
        name: &RepositoryName,
        (from, most): (&DeletedTo, usize),
        due: Timestamp,
        act: &AuditContext,
    ) -> Result<DeletedRepository, Failure> {
        let Some((scope, at)) = self.tables.named(name)? else { return Ok(DeletedRepository::Absent) };
        let row: Option<RepositoryRow> = self.tables.repositories.get(&at.key())?;
        let Some(RepositoryRow { id, manifests, tags, .. }) = row else {
            return Ok(DeletedRepository::Absent);
        };
        let era = match self.tagging(scope, tags > 0)? {
            Ok(era) => era,
            Err(site) => return Ok(DeletedRepository::NotHome(site)),
        };
        if *from == DeletedTo::Nothing {
            self.view(|view, set, _| view.check_all_deletable(set, &scope, Some(name)))??;
            self.emit(act, EventDetail::RepositoryDeleted { repository: name.clone(), manifests, tags })?;
        }
        let most = most.max(1);
        let (named, after) = match from {
            DeletedTo::Nothing => (self.tags_after(&at, None, most)?, None),
            DeletedTo::Tag(tag) => (self.tags_after(&at, Some(tag), most)?, None),
            DeletedTo::Manifest(digest) => (Listing { items: Vec::new(), more: false }, Some(digest)),
        };
        for tag in &named.items {
            self.write_record(Topic::tag(scope, name, tag), Some(&author::tagged(None, era)), due, act)?;
        }
        let left = most - named.items.len();
        if let Some(last) = named.items.last().filter(|_| named.more || left == 0) {
            return Ok(DeletedRepository::More(DeletedTo::Tag(last.clone())));
        }
        let said = self.manifests_said_after(scope, name, after, left)?;
        for digest in &said.items {
            let topic = Topic::manifest(scope, name, digest);
            if self.view(|view, _, _| view.topic(&topic).live.is_some())? {
                self.write_record(topic, None, due, act)?;
            }
        }
        if let Some(last) = said.items.last().filter(|_| said.more) {
            return Ok(DeletedRepository::More(DeletedTo::Manifest(*last)));
        }
        if self.tables.repositories.promised::<RepositoryRow>(&at.key())?.manifests == 0 {
            self.forget_repository(&at, id)?;
        }
        Ok(DeletedRepository::Done)
    }

    fn tags_after(&self, at: &StoredRepository, after: Option<&Tag>, most: usize) -> Result<Listing<Tag>, Failure> {
        let after = after.map(|tag| tag.as_str().as_bytes());
        self.tables.tags.page(&tables::repository(at), after, most, |tag, _| tag_name(tag).map(Some))
    }

    /// Lists the manifests of a repository that have records, alive or not.
    fn manifests_said_after(
        &self,
        scope: ScopeId,
        name: &RepositoryName,
        after: Option<&Digest>,
        most: usize,
    ) -> Result<Listing<Digest>, Failure> {
        let prefix = tables::join(&[&records::of_kind(&scope, RecordKind::MANIFEST), name.as_str().as_bytes(), b"\0"]);
        let after = after.map(|digest| records::topic(&Topic::manifest(scope, name, digest)));
        let after = after.as_ref().and_then(|key| key.strip_prefix(prefix.as_slice()));
        self.tables.topics.page(&prefix, after, most, |rest, _| {
            let topic = records::read_topic(&tables::join(&[&prefix, rest]));
            let manifest = topic.and_then(|topic| topic.key.as_manifest());
            manifest.map(|(_, digest)| Some(digest)).ok_or_else(|| "the topic can't be read".into())
        })
    }

    /// See [`crate::meta::MetaStore::record_pulls`].
    pub(super) fn record_pulls(&mut self, pulls: &[ManifestPulls]) -> Result<(), Failure> {
        for pulls in pulls.chunk_by(|one, next| one.repository == next.repository) {
            let Some((_, at)) = self.tables.named(&pulls[0].repository)? else { continue };
            let (mut sum, mut latest) = (0_u64, None);
            for ManifestPulls { digest, tag, count, last, .. } in pulls {
                let key = tables::item(&at, digest);
                let Some(mut row) = self.tables.manifests.get::<ManifestRow>(&key)? else { continue };
                row.pulled = row.pulled.max(Some(*last));
                self.tables.manifests.put_pull_time(&key, &row)?;
                (sum, latest) = (sum.saturating_add(*count), latest.max(Some(*last)));
                let Some(tag) = tag else { continue };
                let key = tables::tag(&at, tag);
                let Some(mut row) = self.tables.tags.get::<TagRow>(&key)? else { continue };
                row.pulled = row.pulled.max(Some(*last));
                self.tables.tags.put_pull_time(&key, &row)?;
            }
            if latest.is_some() {
                self.change_repository(&at, |row| {
                    row.pulls = row.pulls.saturating_add(sum);
                    row.pulled = row.pulled.max(latest);
                })?;
            }
        }
        Ok(())
    }
}

impl View {
    /// Resolves a repository, existing or not, in the project that now has its name. Returns `None` if there is no such
    /// project.
    pub(super) fn named(&self, name: &RepositoryName) -> Result<Option<StoredRepository>, Failure> {
        let project = self.named_projects()?.number(name.project_str().as_bytes())?;
        Ok(project.map(|project| StoredRepository { project: ProjectNumber(project), name: name.clone() }))
    }

    /// The number of the project that has a name now.
    pub(super) fn project_named(&self, name: &ProjectName) -> Result<Option<ProjectNumber>, Failure> {
        Ok(self.named_projects()?.number(name.as_str().as_bytes())?.map(ProjectNumber))
    }

    /// Returns the number of a project, or `None` if it has no records.
    pub(super) fn project_number(&self, scope: &ScopeId) -> Result<Option<ProjectNumber>, Failure> {
        Ok(self.topics()?.number(&records::topic(&Topic::project(*scope)))?.map(ProjectNumber))
    }

    pub(super) fn repository(&self, name: &RepositoryName) -> Result<Option<RepositoryView>, Failure> {
        let Some(at) = self.named(name)? else { return Ok(None) };
        let row = self.repositories()?.get(&at.key())?;
        Ok(row.map(|row| shown(at.name, row)))
    }

    pub(super) fn repository_by_id(&self, id: u32) -> Result<Option<RepositoryView>, Failure> {
        let (table, key) = (self.repository_ids()?, tables::repository_id(id));
        let Some(name) = table.raw(&key)? else { return Ok(None) };
        let name = repository_name(&name).map_err(|why| table.damaged(&key, &why))?;
        self.repository(&name)
    }

    pub(super) fn shown_repositories(
        &self,
        project: Option<&ProjectName>,
        order: RepositoryOrder,
        slice: ListingRange,
    ) -> Result<CountedPage<RepositoryView>, Failure> {
        let (named, rows) = (self.named_repositories()?, self.repositories()?);
        let total = match project {
            Some(project) => self.project_totals(project)?.repositories,
            None => named.count()?,
        };
        let name = |_: &[u8], name: &[u8]| repository_name(name);
        let names = match (order, project) {
            (RepositoryOrder::Name, _) => {
                let prefix = project.map_or_else(Vec::new, below);
                named.slice(&prefix, slice, |rest, _| repository_name(&tables::join(&[&prefix, rest])))?
            }
            (RepositoryOrder::Newest, None) => self.repository_ids()?.slice(&[], slice, name)?,
            (RepositoryOrder::Newest, Some(project)) => match self.project_named(project)? {
                Some(project) => self.project_repositories()?.slice(&project.key(), slice, name)?,
                None => Vec::new(),
            },
        };
        let items = names.into_iter().map(|name| Named { table: &named, rows: &rows }.view(name));
        Ok(CountedPage { items: items.collect::<Result<_, _>>()?, total })
    }

    pub(super) fn find_repositories(&self, find: &FindRepositories) -> Result<CountedPage<RepositoryView>, Failure> {
        let slice = find.slice;
        if find.by == RepositoryKey::Name && !find.descending {
            return self.find_by_name(find);
        }
        let mut found = self.found(find)?;
        let total = found.len() as u64;
        let start = usize::try_from(slice.offset).unwrap_or(usize::MAX).min(found.len());
        let end = start.saturating_add(slice.limit).min(found.len());
        let order = |a: &Found, b: &Found| if find.descending { b.cmp(a) } else { a.cmp(b) };
        // Sort only the requested page.
        if start > 0 && start < found.len() {
            found.select_nth_unstable_by(start, order);
        }
        if end > start && end < found.len() {
            found[start..].select_nth_unstable_by(end - start, order);
        }
        let shown_part = &mut found[start..end];
        shown_part.sort_unstable_by(order);
        let (named, rows) = (self.named_repositories()?, self.repositories()?);
        let view = |found: &Found| {
            let name = repository_name(&found.2).map_err(|why| named.damaged(&found.2, &why))?;
            Named { table: &named, rows: &rows }.view(name)
        };
        let items = shown_part.iter().map(view).collect::<Result<_, Failure>>()?;
        Ok(CountedPage { items, total })
    }

    /// Returns the matching names with their sort keys.
    fn found(&self, find: &FindRepositories) -> Result<Vec<Found>, Failure> {
        let mut found = Vec::new();
        let wanted = |name: &[u8]| tables::text(name).is_some_and(|name| find.takes(name));
        if find.by == RepositoryKey::Created {
            // The key ends with the id, newest first.
            let mut take = |rest: &[u8], name: &[u8]| {
                if wanted(name)
                    && let Some(id) = rest.last_chunk::<4>()
                {
                    found.push(Found(Timestamp(0), u32::MAX - u32::from_be_bytes(*id), name.into()));
                }
                Ok(true)
            };
            match &find.projects {
                None => self.repository_ids()?.scan(&[], None, take)?,
                Some(projects) => {
                    let table = self.project_repositories()?;
                    for project in &**projects {
                        if let Some(project) = self.project_named(project)? {
                            table.scan(&project.key(), None, &mut take)?;
                        }
                    }
                }
            }
            return Ok(found);
        }
        let (table, rows) = (self.named_repositories()?, self.repositories()?);
        for prefix in prefixes(find.projects.as_deref()) {
            table.scan(&prefix, None, |rest, project| {
                let name = tables::join(&[&prefix, rest]);
                if wanted(&name) {
                    let (at, id) = if find.by == RepositoryKey::Updated {
                        let row: RepositoryRow = rows.promised(&tables::join(&[project, &name]))?;
                        (row.updated, row.id)
                    } else {
                        (Timestamp(0), 0)
                    };
                    found.push(Found(at, id, name.into()));
                }
                Ok(true)
            })?;
        }
        Ok(found)
    }

    fn find_by_name(&self, find: &FindRepositories) -> Result<CountedPage<RepositoryView>, Failure> {
        let FindRepositories { projects, slice, .. } = find;
        let (table, rows) = (self.named_repositories()?, self.repositories()?);
        let (mut items, mut total, mut name) = (Vec::new(), 0_u64, Vec::new());
        for prefix in prefixes(projects.as_deref()) {
            table.scan(&prefix, None, |rest, project| {
                name.clear();
                name.extend_from_slice(&prefix);
                name.extend_from_slice(rest);
                if tables::text(&name).is_some_and(|name| find.takes(name)) {
                    if total >= slice.offset && items.len() < slice.limit {
                        let row = rows.promised(&tables::join(&[project, &name]))?;
                        let name = repository_name(&name).map_err(|why| table.damaged(&name, &why))?;
                        items.push(shown(name, row));
                    }
                    total += 1;
                }
                Ok(true)
            })?;
        }
        Ok(CountedPage { items, total })
    }

    pub(super) fn artifacts(
        &self,
        repository: &RepositoryName,
        order: ArtifactOrder,
        slice: ListingRange,
    ) -> Result<Option<CountedPage<ArtifactView>>, Failure> {
        let Some(at) = self.named(repository)? else { return Ok(None) };
        let row: Option<RepositoryRow> = self.repositories()?.get(&at.key())?;
        let Some(row) = row else { return Ok(None) };
        let (prefix, manifests, absent) = (tables::repository(&at), self.manifests()?, self.absent()?);
        Ok(Some(match order {
            ArtifactOrder::Newest => {
                let digests = self.shelf()?.slice(&prefix, slice, |_, digest| {
                    Digest::from_key(digest).ok_or_else(|| "the digest can't be read".into())
                })?;
                let view = |digest: Digest| {
                    let stored = || manifests.promised(&tables::item(&at, &digest));
                    Ok(artifact(digest, absent.remote(&at, &digest)?.map_or_else(stored, Ok)?))
                };
                let items = digests.into_iter().map(view).collect::<Result<_, Failure>>()?;
                CountedPage { items, total: row.artifacts }
            }
            ArtifactOrder::Digest => {
                let skipped = usize::try_from(slice.offset).unwrap_or(usize::MAX);
                let first = (None, skipped.saturating_add(slice.limit));
                let all = self.listed_page(&at, &ManifestLocation::BOTH, first, |_, _| Ok(true))?.items;
                let items = all.into_iter().skip(skipped).map(|(digest, row)| artifact(digest, row)).collect();
                CountedPage { items, total: row.manifests }
            }
        }))
    }

    pub(super) fn artifact(
        &self,
        repository: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<ArtifactView>, Failure> {
        let Some(at) = self.named(repository)? else { return Ok(None) };
        let Some(digest) = self.referred(&at, reference)? else { return Ok(None) };
        let row = match self.manifests()?.get(&tables::item(&at, &digest))? {
            None => self.absent()?.remote(&at, &digest)?,
            stored => stored,
        };
        Ok(row.map(|row| artifact(digest, row)))
    }

    pub(super) fn tags_naming(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        limit: usize,
    ) -> Result<Vec<TagView>, Failure> {
        let Some(at) = self.named(repository)? else { return Ok(Vec::new()) };
        let names = self.tags_of()?.page(&tables::item(&at, digest), None, limit, |tag, _| tag_name(tag).map(Some))?;
        let tags = self.tags()?;
        let view = |name: Tag| {
            let row = tags.promised(&tables::tag(&at, &name))?;
            Ok(tag_view(name, row))
        };
        names.items.into_iter().map(view).collect()
    }

    pub(super) fn shown_tags(
        &self,
        repository: &RepositoryName,
        slice: ListingRange,
    ) -> Result<Option<CountedPage<TagView>>, Failure> {
        let Some(at) = self.named(repository)? else { return Ok(None) };
        let row: Option<RepositoryRow> = self.repositories()?.get(&at.key())?;
        let Some(row) = row else { return Ok(None) };
        let items = self
            .tags()?
            .slice(&tables::repository(&at), slice, |tag, row| Ok(tag_view(tag_name(tag)?, rows::decode(row)?)))?;
        Ok(Some(CountedPage { items, total: row.tags }))
    }

    pub(super) fn project_totals(&self, name: &ProjectName) -> Result<ProjectTotals, Failure> {
        let Some(project) = self.project_named(name)? else { return Ok(ProjectTotals::default()) };
        let UsageRow { bytes, repositories } = self.usage()?.get(&project.key())?.unwrap_or_default();
        Ok(ProjectTotals { bytes: bytes.saturating_add(self.claims()?.remote_bytes(project)?), repositories })
    }
}

/// The tables for looking up repositories by name.
struct Named<'a> {
    table: &'a Rows<Reading>,
    rows: &'a Rows<Reading>,
}

impl Named<'_> {
    fn view(&self, name: RepositoryName) -> Result<RepositoryView, Failure> {
        let key = name.as_str().as_bytes();
        let project = self.table.number(key)?.ok_or_else(|| self.table.damaged(key, "the row is gone"))?;
        let at = StoredRepository { project: ProjectNumber(project), name };
        let row = self.rows.promised(&at.key())?;
        Ok(shown(at.name, row))
    }
}

/// The name prefix of a project's repositories.
fn below(project: &ProjectName) -> Vec<u8> {
    tables::join(&[project.as_str().as_bytes(), b"/"])
}

/// Returns the name prefixes of these projects' repositories in row order, where a project name ends with a slash.
/// `None` means all projects.
fn prefixes(projects: Option<&BTreeSet<ProjectName>>) -> Vec<Vec<u8>> {
    let Some(projects) = projects else { return vec![Vec::new()] };
    let mut prefixes: Vec<Vec<u8>> = projects.iter().map(below).collect();
    prefixes.sort_unstable();
    prefixes
}

/// A search result: its sort time, its id if that is the sort key, and its name.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Found(Timestamp, u32, Box<[u8]>);

fn repository_name(name: &[u8]) -> Result<RepositoryName, String> {
    tables::text(name).and_then(|name| name.parse().ok()).ok_or_else(|| "the repository can't be read".into())
}

fn tag_name(tag: &[u8]) -> Result<Tag, String> {
    tables::text(tag).and_then(|tag| tag.parse().ok()).ok_or_else(|| "the tag can't be read".into())
}

fn shown(name: RepositoryName, row: RepositoryRow) -> RepositoryView {
    let RepositoryRow { since, id, updated, description, artifacts, manifests, tags, pulls, pulled } = row;
    RepositoryView {
        id,
        name,
        created: since,
        updated,
        description,
        artifacts,
        manifests,
        tags,
        pulls,
        last_pull: pulled,
    }
}

fn artifact(digest: Digest, row: ManifestRow) -> ArtifactView {
    let ManifestRow { media_type, size, subject, id, pushed, pulled, artifact_type, total } = row;
    ArtifactView { id, digest, media_type, artifact_type, subject, size, total, pushed, pulled }
}

fn tag_view(name: Tag, row: TagRow) -> TagView {
    let TagRow { digest, id, pushed, pulled } = row;
    TagView { id, name, digest, pushed, pulled }
}
