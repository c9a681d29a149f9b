//! Pages of repositories, artifacts and tags, read in the orders of [`super::list_index`].

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::{Digest, ProjectName, Reference, RepositoryName, Tag, Timestamp};

use super::failure::Failure;
use super::list_index::{SITE, ShelfRow, by_update, newest_first, time_and_id, totals_key};
use super::listing::{artifact, repository_name, shown, tag_name, tag_view};
use super::tables::{self, StoredRepository, View};
use crate::meta::rows::{self, RepositoryRow, UsageRow};
use crate::meta::{
    ArtifactOrder, ArtifactView, CountedPage, FindRepositories, ListTotals, Listing, ListingRange, ManifestLocation,
    RepositoryKey, RepositoryView, TagKey, TagView, TaggedArtifact,
};

impl ListingRange {
    fn start(self) -> usize {
        usize::try_from(self.offset).unwrap_or(usize::MAX)
    }

    fn end(self) -> usize {
        self.start().saturating_add(self.limit)
    }
}

/// Whether a value of the shelf is listed by itself. An unreadable one is, so that it is reported.
fn stands_alone(value: &[u8]) -> bool {
    !ShelfRow::read(value).is_ok_and(|row| row.is_accessory)
}

impl View {
    fn repository_row(&self, name: &RepositoryName) -> Result<Option<(StoredRepository, RepositoryRow)>, Failure> {
        let Some(at) = self.named(name)? else { return Ok(None) };
        Ok(self.repositories()?.get(&at.key())?.map(|row| (at, row)))
    }

    pub(super) fn list_totals(&self, project: Option<&ProjectName>) -> Result<ListTotals, Failure> {
        let group = project.map_or(Ok(Some(SITE)), |name| self.project_named(name))?;
        let Some(group) = group else { return Ok(ListTotals::default()) };
        Ok(self.repository_times()?.get(&totals_key(group))?.unwrap_or_default())
    }

    pub(super) fn find_repositories(&self, find: &FindRepositories) -> Result<CountedPage<RepositoryView>, Failure> {
        if let Some(only) = find.wanted.as_ref().and_then(|wanted| wanted.only()) {
            let is_searched =
                |it: &RepositoryName| find.projects.as_ref().is_none_or(|all| all.contains(&it.project()));
            let name =
                only.parse::<RepositoryName>().ok().filter(|name| is_searched(name) && find.takes(name.as_str()));
            let found = name.map_or(Ok(None), |name| self.repository(&name))?;
            let total = u64::from(found.is_some());
            let items = found.into_iter().take(find.slice.end()).skip(find.slice.start()).collect();
            return Ok(CountedPage { items, total });
        }
        let CountedPage { items, total } = self.find_names(find)?;
        let (named, rows) = (self.named_repositories()?, self.repositories()?);
        let view = |name: Vec<u8>| {
            let project = named.raw(&name)?.ok_or_else(|| named.damaged(&name, "the row is gone"))?;
            let row = rows.promised(&tables::join(&[&project, &name]))?;
            Ok(shown(repository_name(&name).map_err(|why| named.damaged(&name, &why))?, row))
        };
        Ok(CountedPage { items: items.into_iter().map(view).collect::<Result<_, Failure>>()?, total })
    }

    /// Returns the key prefix of each searched project, or of the site, and the number of their repositories.
    fn searched_prefixes(&self, find: &FindRepositories) -> Result<(Vec<Vec<u8>>, u64), Failure> {
        let Some(projects) = &find.projects else {
            let prefix = if find.by == RepositoryKey::Updated { by_update(SITE) } else { Vec::new() };
            return Ok((vec![prefix], self.named_repositories()?.count()?));
        };
        let (named, usage, mut prefixes, mut count) = (self.named_projects()?, self.usage()?, Vec::new(), 0);
        for name in projects.iter().map(|name| name.as_str().as_bytes()) {
            let Some(project) = named.number(name)?.map(tables::ProjectNumber) else { continue };
            count += usage.get::<UsageRow>(&project.key())?.unwrap_or_default().repositories;
            prefixes.push(match find.by {
                RepositoryKey::Name => tables::join(&[name, b"/"]),
                RepositoryKey::Created => project.key().to_vec(),
                RepositoryKey::Updated => by_update(project),
            });
        }
        Ok((prefixes, count))
    }

    /// Reads each prefix up to the end of the page, and merges the results.
    fn find_names(&self, find: &FindRepositories) -> Result<CountedPage<Vec<u8>>, Failure> {
        let (table, backwards) = match (find.by, &find.projects) {
            (RepositoryKey::Name, _) => (self.named_repositories()?, find.descending),
            (RepositoryKey::Created, None) => (self.repository_ids()?, !find.descending),
            (RepositoryKey::Created, Some(_)) => (self.project_repositories()?, !find.descending),
            (RepositoryKey::Updated, _) => (self.repository_times()?, !find.descending),
        };
        let (prefixes, all) = self.searched_prefixes(find)?;
        let is_filtered = !find.contains.is_empty() || find.wanted.is_some();
        let kept = (if prefixes.len() == 1 { find.slice.start() } else { 0 })..find.slice.end();
        let (mut found, mut matches) = (Vec::new(), 0);
        for prefix in prefixes {
            let (mut position, mut key) = (0, prefix.clone());
            table.walk(&prefix, backwards, |rest, value| {
                key.truncate(prefix.len());
                key.extend_from_slice(rest);
                let (rank, name) = if find.by == RepositoryKey::Name { (&rest[..0], &key[..]) } else { (rest, value) };
                if !is_filtered || tables::text(name).is_some_and(|name| find.takes(name)) {
                    found.extend(kept.contains(&position).then(|| (rank.to_vec(), name.to_vec())));
                    position += 1;
                }
                Ok(position < kept.end || (is_filtered && find.counted))
            })?;
            matches += position as u64;
        }
        found.sort_unstable();
        if backwards {
            found.reverse();
        }
        let page = found.into_iter().skip(find.slice.start() - kept.start).take(find.slice.limit);
        Ok(CountedPage { items: page.map(|(_, name)| name).collect(), total: if is_filtered { matches } else { all } })
    }

    /// The rows of manifests that are known to be listed.
    fn artifact_views<'a>(
        &self,
        items: impl Iterator<Item = (&'a StoredRepository, Digest)>,
    ) -> Result<Vec<ArtifactView>, Failure> {
        let (manifests, absent, mut views) = (self.manifests()?, self.absent()?, Vec::new());
        for (at, digest) in items {
            let stored = || manifests.promised(&tables::item(at, &digest));
            views.push(artifact(digest, absent.remote(at, &digest)?.map_or_else(stored, Ok)?));
        }
        Ok(views)
    }

    pub(super) fn artifacts(
        &self,
        repository: &RepositoryName,
        order: ArtifactOrder,
        slice: ListingRange,
    ) -> Result<Option<CountedPage<ArtifactView>>, Failure> {
        let Some((at, row)) = self.repository_row(repository)? else { return Ok(None) };
        let (backwards, total) = match order {
            ArtifactOrder::Newest => (false, row.artifacts),
            ArtifactOrder::Listed { oldest_first } => (oldest_first, row.artifacts.saturating_sub(row.accessories)),
            ArtifactOrder::Digest => {
                let all = self.listed_page(&at, &ManifestLocation::BOTH, (None, slice.end()), |_, _| Ok(true))?.items;
                let items = all.into_iter().skip(slice.start()).map(|(digest, row)| artifact(digest, row)).collect();
                return Ok(Some(CountedPage { items, total: row.manifests }));
            }
        };
        let (prefix, counts) =
            (tables::repository(&at), |row: &[u8]| order == ArtifactOrder::Newest || stands_alone(row));
        let page = self.shelf()?.slice((&prefix, backwards), slice, counts, |_, row| ShelfRow::read(row))?;
        Ok(Some(CountedPage { items: self.artifact_views(page.iter().map(|row| (&at, row.digest)))?, total }))
    }

    pub(super) fn listed_artifact(
        &self,
        repository: &RepositoryName,
        reference: &Reference,
        with_accessories: bool,
    ) -> Result<Option<ArtifactView>, Failure> {
        let Some((at, view)) = self.named(repository)?.zip(self.artifact(repository, reference)?) else {
            return Ok(None);
        };
        let row = self.shelf()?.raw(&tables::shelved(&at, view.pushed, view.id))?;
        Ok(row.is_some_and(|row| with_accessories || stands_alone(&row)).then_some(view))
    }

    /// Visits the repositories by last update, until one is older than all that the page needs.
    pub(super) fn project_artifacts(
        &self,
        name: &ProjectName,
        slice: ListingRange,
    ) -> Result<CountedPage<(RepositoryName, ArtifactView)>, Failure> {
        let Some(project) = self.project_named(name)? else { return Ok(CountedPage { items: Vec::new(), total: 0 }) };
        let (times, shelf) = (self.repository_times()?, self.shelf()?);
        let mut newest: BTreeMap<(Timestamp, u32), (Arc<StoredRepository>, Digest)> = BTreeMap::new();
        // The newest artifact that is known to come after the page.
        let mut floor: Option<(Timestamp, u32)> = None;
        times.scan(&by_update(project), None, |key, name| {
            let (updated, _) = time_and_id(key).map_err(|why| times.damaged(key, &why))?;
            if floor > Some((updated, u32::MAX)) {
                return Ok(false);
            }
            let name = repository_name(name).map_err(|why| times.damaged(key, &why))?;
            let at = Arc::new(StoredRepository { project, name });
            shelf.scan(&tables::repository(&at), None, |key, row| {
                let rank = time_and_id(key).map_err(|why| shelf.damaged(key, &why))?;
                let row = ShelfRow::read(row).map_err(|why| shelf.damaged(key, &why))?;
                newest.extend((!row.is_accessory).then(|| (rank, (Arc::clone(&at), row.digest))));
                if newest.len() > slice.end() {
                    floor = floor.max(newest.pop_first().map(|(rank, _)| rank));
                }
                Ok(floor < Some(rank))
            })?;
            Ok(true)
        })?;
        let page = || newest.values().rev().skip(slice.start());
        let views = self.artifact_views(page().map(|(at, digest)| (&**at, *digest)))?;
        let ListTotals { artifacts, accessories, .. } = self.list_totals(Some(name))?;
        let items = page().map(|(at, _)| at.name.clone()).zip(views).collect();
        Ok(CountedPage { items, total: artifacts.saturating_sub(accessories) })
    }

    pub(super) fn tagged_artifacts(
        &self,
        repository: &RepositoryName,
        after: Option<(Timestamp, u32)>,
        (rows, most_tags): (usize, usize),
    ) -> Result<Listing<TaggedArtifact>, Failure> {
        let mut page = Listing { items: Vec::new(), more: false };
        let Some(at) = self.named(repository)? else { return Ok(page) };
        let (shelf, tags_of, mut read) = (self.shelf()?, self.tags_of()?, 0);
        let after = after.map(|(pushed, id)| newest_first(pushed, id));
        shelf.scan(&tables::repository(&at), after.as_deref(), |key, row| {
            let (pushed, id) = time_and_id(key).map_err(|why| shelf.damaged(key, &why))?;
            let ShelfRow { digest, is_accessory } = ShelfRow::read(row).map_err(|why| shelf.damaged(key, &why))?;
            page.more = read >= rows;
            if !page.more && !is_accessory {
                let tags =
                    tags_of.page(&tables::item(&at, &digest), None, most_tags, |tag, _| tag_name(tag).map(Some))?;
                read += tags.items.len().max(1);
                page.items.push(TaggedArtifact { id, digest, pushed, tags: tags.items });
            }
            Ok(!page.more)
        })?;
        Ok(page)
    }

    pub(super) fn artifact_batch(
        &self,
        repository: &RepositoryName,
        all: bool,
        after: Option<&ArtifactView>,
        (rows, most_tags): (usize, usize),
    ) -> Result<Listing<(ArtifactView, Vec<Tag>)>, Failure> {
        let Some(at) = self.named(repository)? else { return Ok(Listing { items: Vec::new(), more: false }) };
        let (views, more): (Vec<_>, _) = if all {
            let range = (after.map(|view| &view.digest), rows);
            let page = self.listed_page(&at, &ManifestLocation::BOTH, range, |_, _| Ok(true))?;
            (page.items.into_iter().map(|(digest, row)| artifact(digest, row)).collect(), page.more)
        } else {
            let after = after.map(|view| newest_first(view.pushed, view.id));
            let page = self.shelf()?.page(&tables::repository(&at), after.as_deref(), rows, |_, row| {
                ShelfRow::read(row).map(|row| (!row.is_accessory).then_some(row.digest))
            })?;
            (self.artifact_views(page.items.into_iter().map(|digest| (&at, digest)))?, page.more)
        };
        let (tags_of, mut items, mut tags_read) = (self.tags_of()?, Vec::with_capacity(views.len()), 0);
        for view in views {
            if tags_read > most_tags {
                return Ok(Listing { items, more: true });
            }
            let read =
                || tags_of.page(&tables::item(&at, &view.digest), None, most_tags, |tag, _| tag_name(tag).map(Some));
            let tags = if most_tags > 0 { read()?.items } else { Vec::new() };
            tags_read += tags.len();
            items.push((view, tags));
        }
        Ok(Listing { items, more })
    }

    pub(super) fn tag_batch(
        &self,
        repository: &RepositoryName,
        after: Option<&Tag>,
        rows: usize,
    ) -> Result<Listing<TagView>, Failure> {
        let Some(at) = self.named(repository)? else { return Ok(Listing { items: Vec::new(), more: false }) };
        self.tags()?.page(&tables::repository(&at), after.map(|tag| tag.as_str().as_bytes()), rows, |tag, row| {
            Ok(Some(tag_view(tag_name(tag)?, rows::decode(row)?)))
        })
    }

    pub(super) fn ordered_tags(
        &self,
        repository: &RepositoryName,
        (by, descending): (TagKey, bool),
        slice: ListingRange,
    ) -> Result<Option<CountedPage<TagView>>, Failure> {
        let Some((at, row)) = self.repository_row(repository)? else { return Ok(None) };
        let (tags, prefix) = (self.tags()?, tables::repository(&at));
        let items = match by {
            TagKey::Name => tags.slice(
                (&prefix, descending),
                slice,
                |_| true,
                |tag, row| Ok(tag_view(tag_name(tag)?, rows::decode(row)?)),
            )?,
            TagKey::Pushed => {
                let names = self.tag_times()?.slice((&prefix, !descending), slice, |_| true, |_, tag| tag_name(tag))?;
                let views =
                    names.into_iter().map(|tag| tags.promised(&tables::tag(&at, &tag)).map(|row| tag_view(tag, row)));
                views.collect::<Result<_, _>>()?
            }
        };
        Ok(Some(CountedPage { items, total: row.tags }))
    }
}
