//! Reads, each in its own transaction on the calling thread, concurrent with writes.
//!
//! The reads of pulls are in `pull_reads`. A read opens only the tables it needs: opening one costs as much as a
//! lookup.

use protocol::record::{RecordId, ScopeId, StoredRecord};
use protocol::view::{Topic, TopicView};
use protocol::{Digest, MediaType, ProjectName, Reference, RepositoryName, Tag, Timestamp};

use super::failure::Failure;
use super::records::Library;
use super::tables::{Kind, StoredCandidate, StoredRepository, TOTALS, View};
use super::{records, tables};
use crate::meta::rows::{HeldRow, LinkRow, PartsRow, ProjectRow, TagRow, Totals};
use crate::meta::{
    BlobRow, Candidate, Conflict, Counts, Event, GcDecision, LinkOf, Listing, MAX_HEADS, Page, RecordAt, Referrer,
    StoredProject, TagVersion, TextRoom, pushed_as, rows,
};

/// The result of the read phase of [`crate::meta::MetaStore::hold_blob`].
#[derive(Debug)]
pub(super) enum Hold {
    /// No write is needed, and this is the result.
    Known(Option<BlobRow>),
    /// The lease must be extended first.
    Extend,
}

impl View {
    pub(super) fn setting(&self, name: &str) -> Result<Option<Vec<u8>>, Failure> {
        Ok(self.settings()?.raw(name.as_bytes())?.map(Vec::from))
    }

    pub(super) fn project(&self, name: &ProjectName) -> Result<Option<StoredProject>, Failure> {
        Ok(self.projects()?.get::<ProjectRow>(name.as_str().as_bytes())?.map(|row| row.project))
    }

    pub(super) fn project_page(&self, page: &Page) -> Result<Listing<StoredProject>, Failure> {
        self.projects()?.page(&[], after(page), page.limit, |_, value| {
            rows::decode::<ProjectRow>(value).map(|row| Some(row.project))
        })
    }

    pub(super) fn project_bytes(&self, name: &ProjectName) -> Result<u64, Failure> {
        let Some(project) = self.project_named(name)? else { return Ok(0) };
        Ok(self.usage()?.get::<rows::UsageRow>(&project.key())?.unwrap_or_default().bytes)
    }

    /// The digest a reference names.
    pub(super) fn referred(&self, at: &StoredRepository, reference: &Reference) -> Result<Option<Digest>, Failure> {
        match reference {
            Reference::Digest(digest) => Ok(Some(*digest)),
            Reference::Tag(tag) => Ok(self.tags()?.get::<TagRow>(&tables::tag(at, tag))?.map(|row| row.digest)),
        }
    }

    /// Whether a manifest's bytes are stored for a project, even if it has lost its name.
    pub(super) fn holds_manifest(&self, link: &LinkOf, digest: &Digest) -> Result<bool, Failure> {
        let Some(project) = self.project_number(&link.project)? else { return Ok(false) };
        let at = StoredRepository { project, name: link.repository.clone() };
        self.manifests()?.has(&tables::item(&at, digest))
    }

    pub(super) fn absent_page(
        &self,
        after: Option<&(RepositoryName, Digest)>,
        limit: usize,
    ) -> Result<Listing<(RepositoryName, Digest)>, Failure> {
        self.page_by_name(&self.absent()?, after, limit)
    }

    /// A page of a table with the keys of [`tables::absent`], of the projects that have their names.
    pub(super) fn page_by_name(
        &self,
        table: &tables::Rows<tables::Reading>,
        after: Option<&(RepositoryName, Digest)>,
        limit: usize,
    ) -> Result<Listing<(RepositoryName, Digest)>, Failure> {
        // Start after this key in all projects of that name.
        let after = after.map(|(name, digest)| tables::join(&[&tables::absent_by_name(name, digest), &[u8::MAX; 9]]));
        let named = self.named_projects()?;
        let mut listing = Listing { items: Vec::new(), more: false };
        table.scan(&[], after.as_deref(), |key, _| {
            let read = tables::read_absent(key).ok_or_else(|| table.damaged(key, "the manifest can't be read"))?;
            let (StoredRepository { project, name }, digest) = read;
            if named.number(name.project_str().as_bytes())? != Some(project.0) {
                return Ok(true);
            }
            listing.more = listing.items.len() == limit;
            if !listing.more {
                listing.items.push((name, digest));
            }
            Ok(!listing.more)
        })?;
        Ok(listing)
    }

    pub(super) fn absent_manifest(
        &self,
        repository: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<Digest>, Failure> {
        let Some(at) = self.named(repository)? else { return Ok(None) };
        let Some(digest) = self.referred(&at, reference)? else { return Ok(None) };
        Ok(self.absent()?.has(&tables::absent(&at, &digest))?.then_some(digest))
    }

    pub(super) fn pinned_by(&self, repository: &RepositoryName, blob: &Digest) -> Result<Option<Digest>, Failure> {
        let Some(at) = self.named(repository)? else { return Ok(None) };
        let (pins, prefix) = (self.pins()?, tables::item(&at, blob));
        let Some(by) = pins.first(&prefix)? else { return Ok(None) };
        Digest::from_key(&by).map(Some).ok_or_else(|| pins.damaged(&prefix, "the pinning digest can't be read"))
    }

    pub(super) fn pins_of(
        &self,
        repository: &RepositoryName,
        blob: &Digest,
        limit: usize,
    ) -> Result<Vec<Digest>, Failure> {
        let Some(at) = self.named(repository)?.filter(|_| limit > 0) else { return Ok(Vec::new()) };
        let (pins, prefix, mut found) = (self.pins()?, tables::item(&at, blob), Vec::new());
        pins.scan(&prefix, None, |by, _| {
            found.push(Digest::from_key(by).ok_or_else(|| pins.damaged(&prefix, "the pinning digest can't be read"))?);
            Ok(found.len() < limit)
        })?;
        Ok(found)
    }

    pub(super) fn pinned_blobs(&self, repository: &RepositoryName, manifest: &Digest) -> Result<Vec<Digest>, Failure> {
        let Some(at) = self.named(repository)? else { return Ok(Vec::new()) };
        Ok(self.parts()?.get::<PartsRow>(&tables::item(&at, manifest))?.unwrap_or_default().blobs)
    }

    pub(super) fn named_by(&self, repository: &RepositoryName, digest: &Digest) -> Result<Option<Digest>, Failure> {
        let Some(at) = self.named(repository)? else { return Ok(None) };
        let (parents, key) = (self.parents()?, tables::item(&at, digest));
        let Some(parent) = parents.first(&key)? else { return Ok(None) };
        Digest::from_key(&parent).map(Some).ok_or_else(|| parents.damaged(&key, "the digest can't be read"))
    }

    pub(super) fn parents_of(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        limit: usize,
    ) -> Result<Vec<Digest>, Failure> {
        let Some(at) = self.named(repository)?.filter(|_| limit > 0) else { return Ok(Vec::new()) };
        let (parents, prefix, mut found) = (self.parents()?, tables::item(&at, digest), Vec::new());
        parents.scan(&prefix, None, |by, _| {
            found.push(Digest::from_key(by).ok_or_else(|| parents.damaged(&prefix, "the digest can't be read"))?);
            Ok(found.len() < limit)
        })?;
        Ok(found)
    }

    pub(super) fn blobs_around(
        &self,
        repository: &RepositoryName,
        limit: usize,
    ) -> Result<Vec<(RepositoryName, Digest, BlobRow)>, Failure> {
        let Some(at) = self.named(repository)? else { return Ok(Vec::new()) };
        let (held, links, mut found) = (self.held()?, self.links()?, Vec::new());
        let read = |name: Option<RepositoryName>, key: &[u8]| {
            Ok::<_, Failure>(held.get::<HeldRow>(key)?.and_then(|row| Some((name?, Digest::from_key(key)?, row.blob))))
        };
        links.scan(&tables::repository(&at), None, |key, _| {
            found.extend(read(Some(repository.clone()), key)?);
            Ok(found.len() < limit)
        })?;
        links.scan(&at.project.key(), None, |key, _| {
            let mut parts = key.splitn(2, |byte| *byte == 0);
            if let Some(name) = parts.next().and_then(tables::text).filter(|name| *name != repository.as_str()) {
                found.extend(read(name.parse().ok(), parts.next().unwrap_or_default())?);
            }
            Ok(found.len() < limit)
        })?;
        Ok(found)
    }

    pub(super) fn held_row(&self, digest: &Digest) -> Result<Option<BlobRow>, Failure> {
        Ok(self.held()?.get::<HeldRow>(&digest.to_key())?.map(|row| row.blob))
    }

    pub(super) fn all_held(&self, after: Option<&Digest>, limit: usize) -> Result<Listing<(Digest, BlobRow)>, Failure> {
        let after = after.map(Digest::to_key);
        self.held()?.page(&[], after.as_deref(), limit, |key, value| {
            let digest = Digest::from_key(key).ok_or("the key is not a digest")?;
            Ok(Some((digest, rows::decode::<HeldRow>(value)?.blob)))
        })
    }

    pub(super) fn repositories_with(
        &self,
        digest: &Digest,
        kind: Kind,
        limit: usize,
    ) -> Result<Vec<RepositoryName>, Failure> {
        let (holders, named) = (self.holders()?, self.named_projects()?);
        let mut found = Vec::new();
        holders.scan(&tables::holders(digest, kind), None, |key, _| {
            let at = tables::read_by_name(key).ok_or_else(|| holders.damaged(key, "the repository can't be read"))?;
            if named.number(at.name.project_str().as_bytes())? == Some(at.project.0) {
                found.push(at.name);
            }
            Ok(found.len() < limit)
        })?;
        Ok(found)
    }

    pub(super) fn holders_in(
        &self,
        scope: &ScopeId,
        digest: &Digest,
    ) -> Result<std::collections::BTreeSet<RepositoryName>, Failure> {
        let (holders, mut found) = (self.holders()?, std::collections::BTreeSet::new());
        let Some(project) = self.project_number(scope)? else { return Ok(found) };
        for kind in [Kind::Blob, Kind::Manifest] {
            holders.scan(&tables::holders(digest, kind), None, |key, _| {
                if key.ends_with(&project.key()) {
                    found.extend(tables::read_by_name(key).map(|at| at.name));
                }
                Ok(true)
            })?;
        }
        Ok(found)
    }

    pub(super) fn tag_page(&self, repository: &RepositoryName, page: &Page) -> Result<Option<Listing<Tag>>, Failure> {
        let Some(at) = self.named(repository)? else { return Ok(None) };
        if !self.repositories()?.has(&at.key())? {
            return Ok(None);
        }
        let prefix = tables::repository(&at);
        let listing = self.tags()?.page(&prefix, after(page), page.limit, |tag, _| {
            let tag = tables::text(tag).and_then(|tag| tag.parse().ok());
            tag.map(Some).ok_or_else(|| "the tag can't be read".into())
        })?;
        Ok(Some(listing))
    }

    pub(super) fn tag_history(
        &self,
        repository: &RepositoryName,
        tag: &Tag,
        limit: usize,
    ) -> Result<Vec<TagVersion>, Failure> {
        let project = self.projects()?.get::<ProjectRow>(repository.project_str().as_bytes())?;
        let Some(ProjectRow { scope, .. }) = project else { return Ok(Vec::new()) };
        let Some(number) = self.topic(&Topic::tag(scope, repository, tag))? else { return Ok(Vec::new()) };
        let (numbers, records) = (self.numbers()?, self.records()?);
        let library = Library { numbers: &numbers, records: &records };
        let mut versions = self.kept()?.versions_of(number)?;
        versions.sort_unstable_by_key(|(row, number)| std::cmp::Reverse((row.time, *number)));
        let read = versions.iter().take(limit).map(|(row, number)| {
            let held = library.promised(*number)?;
            let version = TagVersion::read(&held).map_err(|why| records.damaged(&number.to_be_bytes(), why))?;
            Ok(TagVersion { is_void: row.standing(version.record).is_none_or(|it| it.void.is_some()), ..version })
        });
        read.collect()
    }

    pub(super) fn deleted_manifest(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<MediaType>, Failure> {
        let project = self.projects()?.get::<ProjectRow>(repository.project_str().as_bytes())?;
        let Some(ProjectRow { scope, .. }) = project else { return Ok(None) };
        let Some(number) = self.topic(&Topic::manifest(scope, repository, digest))? else { return Ok(None) };
        let view = self.kept()?.view_of(number)?.unwrap_or_default();
        let Some(said) = view.said.filter(|_| view.is_deleted()) else { return Ok(None) };
        let (numbers, records) = (self.numbers()?, self.records()?);
        Ok(pushed_as(&Library { numbers: &numbers, records: &records }.promised_id(&said.id)?))
    }

    /// The number of a topic.
    pub(super) fn topic(&self, topic: &Topic) -> Result<Option<u64>, Failure> {
        self.topics()?.number(&records::topic(topic))
    }

    pub(super) fn record_page(&self, after: Option<&RecordAt>, limit: usize) -> Result<Listing<StoredRecord>, Failure> {
        let after = after.map(|at| records::moment(&at.scope, at.time, &at.id));
        let (numbers, records) = (self.numbers()?, self.records()?);
        let library = Library { numbers: &numbers, records: &records };
        let ids = self.moments()?.page(&[], after.as_deref(), limit, |key, _| {
            records::read_moment(key).map(Some).ok_or_else(|| "the time can't be read".into())
        })?;
        let cuts = self.cut_values()?;
        let items = ids.items.iter().map(|id| cuts.with_names(library.promised_id(id)?)).collect::<Result<_, _>>()?;
        Ok(Listing { items, more: ids.more })
    }

    pub(super) fn arrived(&self, after: u64, limit: usize) -> Result<Vec<(u64, StoredRecord)>, Failure> {
        let (numbers, records) = (self.numbers()?, self.records()?);
        let library = Library { numbers: &numbers, records: &records };
        let page = self.arrivals()?.page(&[], Some(&after.to_be_bytes()), limit, |seq, number| {
            let read = |bytes| records::read_number(bytes).ok_or("the number can't be read");
            Ok(Some((read(seq)?, read(number)?)))
        })?;
        page.items.iter().map(|(cursor, number)| Ok((*cursor, library.promised(*number)?))).collect()
    }

    pub(super) fn held_records(&self, ids: &[RecordId]) -> Result<Vec<StoredRecord>, Failure> {
        let (numbers, records) = (self.numbers()?, self.records()?);
        let library = Library { numbers: &numbers, records: &records };
        let cuts = self.cut_values()?;
        ids.iter().filter_map(|id| library.get(id).transpose()).map(|held| cuts.with_names(held?)).collect()
    }

    pub(super) fn scopes(&self) -> Result<Vec<(ProjectName, ScopeId)>, Failure> {
        let page = self.names()?.page(&[], None, usize::MAX, |key, _| {
            let (name, scope) = key.split_last_chunk::<32>().ok_or("the scope can't be read")?;
            let name = name.strip_suffix(b"\0").and_then(tables::text).ok_or("the name can't be read")?;
            Ok(Some((name.parse().map_err(|_| "the name is invalid")?, ScopeId(*scope))))
        })?;
        Ok(page.items)
    }

    pub(super) fn heads(&self, topic: &Topic) -> Result<Vec<StoredRecord>, Failure> {
        let Some(number) = self.topic(topic)? else { return Ok(Vec::new()) };
        let kept = self.kept()?;
        let mut heads = kept.heads_of(number, false, usize::MAX)?;
        heads.extend(kept.heads_of(number, true, usize::MAX)?);
        let (numbers, records) = (self.numbers()?, self.records()?);
        let library = Library { numbers: &numbers, records: &records };
        heads.iter().map(|head| library.promised_id(&head.id)).collect()
    }

    pub(super) fn conflicts(&self, limit: usize) -> Result<Vec<Conflict>, Failure> {
        let (numbers, records, kept, topics) = (self.numbers()?, self.records()?, self.kept()?, self.conflicting()?);
        let library = Library { numbers: &numbers, records: &records };
        let mut conflicts = Vec::new();
        topics.scan(&[], None, |key, number| {
            let Some(number) = records::read_number(number) else {
                return Err(topics.damaged(key, "its number can't be read"));
            };
            let Some(view) = kept.view_of(number)?.filter(TopicView::is_conflict) else { return Ok(true) };
            let topic = records::read_topic(key).ok_or_else(|| topics.damaged(key, "the topic can't be read"))?;
            let shown = kept.heads_of(number, false, MAX_HEADS)?;
            let heads = shown.iter().map(|head| library.promised_id(&head.id)).collect::<Result<_, _>>()?;
            conflicts.extend(Some(Conflict { topic, heads, count: view.heads }).filter(Conflict::is_disputed));
            Ok(conflicts.len() < limit)
        })?;
        Ok(conflicts)
    }

    pub(super) fn repository_page(&self, page: &Page) -> Result<Listing<RepositoryName>, Failure> {
        self.named_repositories()?.page(&[], after(page), page.limit, |name, _| repository_name(name))
    }

    pub(super) fn referrer_page(
        &self,
        repository: &RepositoryName,
        subject: &Digest,
        artifact_type: Option<&MediaType>,
        page: &Page,
    ) -> Result<Listing<Referrer>, Failure> {
        let Some(at) = self.named(repository)? else { return Ok(Listing { items: Vec::new(), more: false }) };
        let prefix = tables::referrers(&at, subject);
        let mut room = TextRoom::default();
        self.referrers()?.page_while(
            &prefix,
            after(page),
            page.limit,
            |entry| room.takes(entry),
            |_, value| {
                let row: Referrer = rows::decode(value)?;
                Ok((artifact_type.is_none() || row.artifact_type.as_ref() == artifact_type).then_some(row))
            },
        )
    }

    pub(super) fn hold(&self, repository: &RepositoryName, digest: &Digest, until: Timestamp) -> Result<Hold, Failure> {
        let Some(at) = self.named(repository)? else { return Ok(Hold::Known(None)) };
        let key = tables::item(&at, digest);
        let Some(link) = self.links()?.get::<LinkRow>(&key)? else { return Ok(Hold::Known(None)) };
        let blob = self.held()?.promised::<HeldRow>(&digest.to_key())?.blob;
        // A damaged blob needs no lease: it must be pushed again, and that creates one.
        if blob.quarantined.is_some() || link.lease >= until || self.pins()?.any(&key)? {
            return Ok(Hold::Known(Some(blob)));
        }
        Ok(Hold::Extend)
    }

    pub(super) fn due(
        &self,
        now: Timestamp,
        after: Option<&Candidate>,
        limit: usize,
    ) -> Result<Vec<Candidate>, Failure> {
        let tables = self.all()?;
        let after = after.map_or(Ok(None), |after| tables.candidate(after))?.map(|after| after.key());
        let mut due = Vec::new();
        tables.candidates.scan(&[], after.as_deref(), |key, _| {
            let found = StoredCandidate::read(key);
            let found = found.ok_or_else(|| tables.candidates.damaged(key, "the candidate can't be read"))?;
            if found.due > now || due.len() == limit {
                return Ok(false);
            }
            let link = found.link.map(|at| {
                let scope = tables.numbered_scopes.raw(&at.project.key())?;
                let scope = scope.and_then(|scope| Some(ScopeId(scope.as_ref().try_into().ok()?)));
                let project = scope.ok_or_else(|| tables.candidates.damaged(key, "its project has no scope"))?;
                Ok::<_, Failure>(LinkOf { repository: at.name, project })
            });
            due.push(Candidate { due: found.due, digest: found.digest, link: link.transpose()? });
            Ok(true)
        })?;
        Ok(due)
    }

    pub(super) fn verdict(&self, candidate: &Candidate, now: Timestamp) -> Result<GcDecision, Failure> {
        let tables = self.all()?;
        match tables.candidate(candidate)? {
            Some(candidate) => tables.evaluate(&candidate, now),
            None => Ok(GcDecision::Needed),
        }
    }

    pub(super) fn events(&self, limit: usize) -> Result<Vec<Event>, Failure> {
        Ok(self.outbox()?.page(&[], None, limit, |_, value| rows::decode(value).map(Some))?.items)
    }

    pub(super) fn counts(&self) -> Result<Counts, Failure> {
        let totals: Totals = self.totals()?.get(TOTALS)?.unwrap_or_default();
        Ok(Counts {
            projects: self.projects()?.count()?,
            repositories: self.named_repositories()?.count()?,
            manifests: self.manifests()?.count()? + self.remote_count()?,
            tags: self.tags()?.count()?,
            blobs: self.held()?.count()?,
            bytes: totals.bytes,
            candidates: self.candidates()?.count()?,
            outbox: self.outbox()?.count()?,
        })
    }
}

fn after(page: &Page) -> Option<&[u8]> {
    page.after.as_deref().map(str::as_bytes)
}

fn repository_name(name: &[u8]) -> Result<Option<RepositoryName>, String> {
    let name = tables::text(name).and_then(|name| name.parse().ok());
    name.map(Some).ok_or_else(|| "the repository can't be read".into())
}
