//! The rows of repositories, and lookups of single repositories, artifacts and tags.

use protocol::record::{RecordKind, ScopeId};
use protocol::view::Topic;
use protocol::{Digest, ProjectName, Reference, RepositoryName, Tag, Timestamp};

use super::failure::Failure;
use super::list_index::{GroupEntry, SITE};
use super::tables::{ProjectNumber, StoredRepository, View};
use super::writing::{SyncMode, Writing};
use super::{records, tables};
use crate::meta::rows::{ManifestRow, RepositoryRow, TagRow, UsageRow};
use crate::meta::{
    ArtifactView, AuditContext, DeletedRepository, DeletedTo, EventDetail, GovernedKind, Listing, MAX_ID,
    ManifestPulls, ProjectTotals, RepositoryView, TagView, author,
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
            accessories: 0,
            attaching_tags: 0,
        };
        self.put_repository(at, &row)
    }

    /// Writes the rows of a repository that has none.
    pub(super) fn put_repository(&mut self, at: &StoredRepository, row: &RepositoryRow) -> Result<(), Failure> {
        self.tables.repositories.put(&at.key(), row)?;
        self.regroup(at.project, at, None, Some(GroupEntry::of(row)))?;
        let of_project = tables::project_repository(at.project, row.id);
        self.tables.project_repositories.put_raw(&of_project, at.name.as_str().as_bytes())?;
        if self.tables.named(&at.name)?.is_some_and(|(_, named)| named.project == at.project) {
            self.name_repository(at, row.id, true)?;
        }
        self.change_usage(at.project, |usage| usage.repositories += 1)
    }

    /// Removes the rows of a repository.
    fn forget_repository(&mut self, at: &StoredRepository, id: u32) -> Result<(), Failure> {
        self.name_repository(at, id, false)?;
        let entry = self.tables.repositories.get(&at.key())?.as_ref().map(GroupEntry::of);
        self.regroup(at.project, at, entry, None)?;
        self.tables.repositories.remove(&at.key())?;
        self.tables.project_repositories.remove(&tables::project_repository(at.project, id))?;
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
        let was_meant = self.tables.named_repositories.number(name)? == Some(at.project.0);
        let entry = self.tables.repositories.get(&at.key())?.as_ref().map(GroupEntry::of);
        self.regroup(SITE, at, entry.filter(|_| was_meant), entry.filter(|_| is_meant))?;
        if is_meant {
            self.tables.named_repositories.put_raw(name, &at.project.key())?;
            self.tables.repository_ids.put_raw(&id, name)?;
        } else if was_meant {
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
        let old = GroupEntry::of(&row);
        change(&mut row);
        for group in [at.project, SITE] {
            self.regroup(group, at, Some(old), Some(GroupEntry::of(&row)))?;
        }
        self.tables.repositories.put(&key, &row)?;
        Ok(true)
    }

    /// See [`crate::meta::MetaStore::describe_repository`].
    pub(super) fn describe_repository(
        &mut self,
        name: &RepositoryName,
        description: &str,
        act: &AuditContext,
    ) -> Result<bool, Failure> {
        let Some((_, at)) = self.tables.named(name)? else { return Ok(false) };
        let mut old = String::new();
        let there = self.change_repository(&at, |row| {
            old = std::mem::replace(&mut row.description, description.to_owned());
            row.updated = row.updated.max(act.at);
        })?;
        if there {
            let what = EventDetail::RepositoryDescribed { repository: name.clone() };
            self.emit(act, what.replacing(GovernedKind::Repository, "description", Some([old, description.into()])))?;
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
            let TagRow { digest, .. } = self.tables.tags.promised(&tables::tag(&at, tag))?;
            self.emit(act, EventDetail::TagDeleted { repository: name.clone(), tag: tag.clone(), digest })?;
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
                let what = EventDetail::ManifestDeleted { repository: name.clone(), digest: *digest, tags: Vec::new() };
                self.emit(act, what)?;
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
        let hour = |at: Timestamp| at.0 / 3_600_000;
        self.sync = SyncMode::Deferred;
        for pulls in pulls.chunk_by(|one, next| one.repository == next.repository) {
            let Some((_, at)) = self.tables.named(&pulls[0].repository)? else { continue };
            let (mut sum, mut latest) = (0_u64, None);
            for ManifestPulls { digest, tag, count, last, .. } in pulls {
                let key = tables::item(&at, digest);
                let Some(mut row) = self.tables.manifests.get::<ManifestRow>(&key)? else { continue };
                if row.pulled.map(hour) < Some(hour(*last)) {
                    self.sync = SyncMode::IfChanged;
                }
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

    pub(super) fn project_totals(&self, name: &ProjectName) -> Result<ProjectTotals, Failure> {
        let Some(project) = self.project_named(name)? else { return Ok(ProjectTotals::default()) };
        let UsageRow { bytes, repositories } = self.usage()?.get(&project.key())?.unwrap_or_default();
        Ok(ProjectTotals { bytes: bytes.saturating_add(self.claims()?.remote_bytes(project)?), repositories })
    }
}

pub(super) fn repository_name(name: &[u8]) -> Result<RepositoryName, String> {
    tables::text(name).and_then(|name| name.parse().ok()).ok_or_else(|| "the repository can't be read".into())
}

pub(super) fn tag_name(tag: &[u8]) -> Result<Tag, String> {
    tables::text(tag).and_then(|tag| tag.parse().ok()).ok_or_else(|| "the tag can't be read".into())
}

pub(super) fn shown(name: RepositoryName, row: RepositoryRow) -> RepositoryView {
    let RepositoryRow { since, id, updated, description, artifacts, manifests, tags, pulls, pulled, .. } = row;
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

pub(super) fn artifact(digest: Digest, row: ManifestRow) -> ArtifactView {
    let ManifestRow { media_type, size, subject, id, pushed, pulled, artifact_type, total } = row;
    ArtifactView { id, digest, media_type, artifact_type, subject, size, total, pushed, pulled }
}

pub(super) fn tag_view(name: Tag, row: TagRow) -> TagView {
    let TagRow { digest, id, pushed, pulled } = row;
    TagView { id, name, digest, pushed, pulled }
}
