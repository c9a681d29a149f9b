//! The in-memory engine's trait implementation. Each method runs under the one lock.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;

use protocol::identity::NodeKey;
use protocol::record::{RecordId, RecordKind, RecordLookup as _, ScopeId, StoredRecord};
use protocol::trust::MeshTrust;
use protocol::{Digest, MediaType, ProjectName, Reference, RepositoryName, Tag, Timestamp};
use tokio::sync::watch;

use super::super::{
    Act, AmendOutcome, Amendment, Answer, ArtifactOrder, ArtifactView, BlobRow, BringOver, Candidate, ChooseHead,
    ChooseHeadOutcome, Conflict, CountedPage, Counts, DecideTag, DecideTagOutcome, DeletedManifest, DeletedRepository,
    DeletedTag, DeletedTo, Event, EventDetail, FindRepositories, LinkBlob, LinkOf, Listing, ListingRange,
    ManifestPulls, MeshMembership, MetaStore, MountBlob, Page, ProjectTotals, PublishManifest, PublishOutcome,
    RecordAt, Referrer, RepositoryOrder, RepositoryView, StoredManifest, StoredProject, TagVersion, TagView, Taken,
    TextRoom, Topic, TopicEntry, UnlinkedBlob, Verdict, Waiting,
};
use super::{MemoryMeta, page, page_while, shelf};
use crate::sealed::Sealer;

impl MetaStore for MemoryMeta {
    fn setting(&self, name: &'static str) -> Answer<'_, Option<Vec<u8>>> {
        self.answer(|state| state.settings.get(name).cloned())
    }

    fn put_setting(&self, name: &'static str, value: Vec<u8>) -> Answer<'_, ()> {
        self.answer(|state| drop(state.settings.insert(name, value)))
    }

    fn project<'a>(&'a self, name: &'a ProjectName) -> Answer<'a, Option<StoredProject>> {
        self.answer(|state| state.project(name))
    }

    fn create_project(&self, project: StoredProject, act: Act) -> Answer<'_, bool> {
        self.try_answer(|state| state.create_project(&project, &act))
    }

    fn projects(&self, want: Page) -> Answer<'_, Listing<StoredProject>> {
        self.answer(|state| {
            let all =
                state.project_names().into_iter().filter_map(|name| Some((name.to_string(), state.project(&name)?)));
            page(all, &want)
        })
    }

    fn project_bytes<'a>(&'a self, name: &'a ProjectName) -> Answer<'a, u64> {
        self.answer(|state| state.published(name).values().sum())
    }

    fn added_bytes<'a>(&'a self, name: &'a ProjectName, sizes: &'a BTreeMap<Digest, u64>) -> Answer<'a, u64> {
        self.answer(|state| {
            let charged = state.charged(name);
            let added = sizes.iter().map(|(digest, size)| size.saturating_sub(*charged.get(digest).unwrap_or(&0)));
            added.fold(0, u64::saturating_add)
        })
    }

    fn manifest<'a>(
        &'a self,
        repository: &'a RepositoryName,
        reference: &'a Reference,
    ) -> Answer<'a, Option<StoredManifest>> {
        self.answer(|state| {
            let digest = match reference {
                Reference::Tag(tag) => state.tag(repository, tag)?,
                Reference::Digest(digest) => *digest,
            };
            Some(state.repository(repository)?.manifests.get(&digest)?.stored.clone())
        })
    }

    fn pinned_blobs<'a>(&'a self, repository: &'a RepositoryName, manifest: &'a Digest) -> Answer<'a, Vec<Digest>> {
        self.answer(|state| {
            let found = state.repository(repository).and_then(|content| content.manifests.get(manifest));
            found.into_iter().flat_map(|manifest| manifest.pins.iter().copied()).collect()
        })
    }

    fn absent_manifests(
        &self,
        after: Option<(RepositoryName, Digest)>,
        limit: usize,
    ) -> Answer<'_, Listing<(RepositoryName, Digest)>> {
        self.answer(|state| {
            let mut items: Vec<_> = state.absent().into_iter().filter(|item| after.as_ref() < Some(item)).collect();
            let more = items.len() > limit;
            items.truncate(limit);
            Listing { items, more }
        })
    }

    fn absent_manifest<'a>(
        &'a self,
        repository: &'a RepositoryName,
        reference: &'a Reference,
    ) -> Answer<'a, Option<Digest>> {
        self.answer(|state| {
            let digest = match reference {
                Reference::Tag(tag) => state.tag(repository, tag)?,
                Reference::Digest(digest) => *digest,
            };
            state.absent().contains(&(repository.clone(), digest)).then_some(digest)
        })
    }

    fn receive_manifest(&self, publish: PublishManifest) -> Answer<'_, bool> {
        self.answer(|state| state.receive(&publish))
    }

    fn pinned_by<'a>(&'a self, repository: &'a RepositoryName, blob: &'a Digest) -> Answer<'a, Option<Digest>> {
        self.answer(|state| state.repository(repository)?.pinned_by(blob))
    }

    fn pins_of<'a>(
        &'a self,
        repository: &'a RepositoryName,
        blob: &'a Digest,
        limit: usize,
    ) -> Answer<'a, Vec<Digest>> {
        self.answer(move |state| {
            let manifests = state.repository(repository).into_iter().flat_map(|repository| &repository.manifests);
            manifests.filter(|(_, manifest)| manifest.pins.contains(blob)).map(|(by, _)| *by).take(limit).collect()
        })
    }

    fn named_by<'a>(&'a self, repository: &'a RepositoryName, digest: &'a Digest) -> Answer<'a, Option<Digest>> {
        self.answer(|state| state.named_by(repository, digest))
    }

    fn parents_of<'a>(
        &'a self,
        repository: &'a RepositoryName,
        digest: &'a Digest,
        limit: usize,
    ) -> Answer<'a, Vec<Digest>> {
        self.answer(move |state| state.parents_of(repository, digest).into_iter().take(limit).collect())
    }

    fn blob<'a>(&'a self, repository: &'a RepositoryName, digest: &'a Digest) -> Answer<'a, Option<BlobRow>> {
        self.answer(|state| state.blob(repository, digest))
    }

    fn held<'a>(&'a self, digest: &'a Digest) -> Answer<'a, Option<BlobRow>> {
        self.answer(|state| state.held.get(digest).map(|held| held.row.clone()))
    }

    fn all_held(&self, after: Option<Digest>, limit: usize) -> Answer<'_, Listing<(Digest, BlobRow)>> {
        let want = Page { after: after.map(|digest| digest.to_string()), limit };
        self.answer(|state| page(state.held.iter().map(|(d, held)| (d.to_string(), (*d, held.row.clone()))), &want))
    }

    fn blob_repositories<'a>(&'a self, digest: &'a Digest, limit: usize) -> Answer<'a, Vec<RepositoryName>> {
        self.answer(|state| {
            let is_named = |at: &LinkOf| state.scope(&at.repository.project()) == Some(at.project);
            let linking = state.repositories.iter().filter(|(_, content)| content.links.contains_key(digest));
            linking.filter(|(at, _)| is_named(at)).map(|(at, _)| at.repository.clone()).take(limit).collect()
        })
    }

    fn is_in_project<'a>(&'a self, digest: &'a Digest, project: &'a ScopeId) -> Answer<'a, bool> {
        self.answer(|state| {
            let mut of_project = state.repositories.iter().filter(|(at, _)| at.project == *project);
            of_project.any(|(_, content)| content.holds(digest))
        })
    }

    fn scope<'a>(&'a self, project: &'a ProjectName) -> Answer<'a, Option<ScopeId>> {
        self.answer(|state| state.scope(project))
    }

    fn holds_manifest<'a>(&'a self, at: &'a LinkOf, digest: &'a Digest) -> Answer<'a, bool> {
        self.answer(|state| state.repositories.get(at).is_some_and(|content| content.manifests.contains_key(digest)))
    }

    fn bring_over(&self, bring: BringOver) -> Answer<'_, bool> {
        self.answer(|state| state.bring_over(&bring))
    }

    fn tags<'a>(&'a self, repository: &'a RepositoryName, want: Page) -> Answer<'a, Option<Listing<Tag>>> {
        self.answer(|state| {
            state.known(repository)?;
            let tags = state.tags(repository);
            Some(page(tags.keys().map(|tag| (tag.to_string(), tag.clone())), &want))
        })
    }

    fn tag_history<'a>(
        &'a self,
        repository: &'a RepositoryName,
        tag: &'a Tag,
        limit: usize,
    ) -> Answer<'a, Vec<TagVersion>> {
        self.answer(|state| {
            let mut all = state.history(repository, tag);
            all.truncate(limit);
            all
        })
    }

    fn tags_ever<'a>(&'a self, repository: &'a RepositoryName, want: Page) -> Answer<'a, Listing<Tag>> {
        Box::pin(async move {
            let scope = self.scope(&repository.project()).await?;
            let all = self.records(None, usize::MAX - 1).await?.items;
            let bodies =
                all.iter().filter(|held| Some(held.record.scope()) == scope).filter_map(|held| held.record.body());
            let named = bodies.filter(|body| body.kind == RecordKind::TAG).filter_map(|body| body.key.as_tag());
            let tags = named.filter(|(of, _)| of == repository).map(|(_, tag)| (tag.to_string(), tag));
            Ok(page(tags.collect::<BTreeMap<_, _>>().into_iter(), &want))
        })
    }

    fn repositories(&self, want: Page) -> Answer<'_, Listing<RepositoryName>> {
        self.answer(|state| page(state.known_names().into_iter().map(|name| (name.to_string(), name)), &want))
    }

    fn referrers<'a>(
        &'a self,
        repository: &'a RepositoryName,
        subject: &'a Digest,
        artifact_type: Option<&'a MediaType>,
        want: Page,
    ) -> Answer<'a, Listing<Referrer>> {
        self.answer(|state| {
            let entry = |ArtifactView { digest, media_type, size, artifact_type, .. }| {
                let stored = state.repository(repository).and_then(|content| content.manifests.get(&digest));
                let annotations = stored.map(|manifest| manifest.referrer.annotations.clone()).unwrap_or_default();
                Referrer { digest, media_type, size, artifact_type, annotations }
            };
            let manifests = state.artifact_views(repository, ArtifactOrder::Digest).into_iter();
            let referring = manifests.filter(|manifest| manifest.subject.as_ref() == Some(subject));
            let entries = referring.map(entry).filter(|entry| {
                artifact_type.is_none_or(|artifact_type| entry.artifact_type.as_ref() == Some(artifact_type))
            });
            let mut room = TextRoom::default();
            let all = entries.map(|entry| (entry.digest.to_string(), entry));
            page_while(all, &want, |entry| room.takes(entry))
        })
    }

    fn link_blob(&self, link: LinkBlob) -> Answer<'_, bool> {
        if let Some(refusal) = self.state().refusals.pop() {
            return Box::pin(ready(Err(refusal)));
        }
        self.try_answer(|state| {
            let is_meant = |at: &LinkOf| link.project.is_none_or(|project| project == at.project);
            let Some(at) = state.named(&link.repository).filter(is_meant) else { return Ok(false) };
            state.check_late_blob(&link.repository, (link.digest, link.size), link.quota)?;
            let fresh = BlobRow { size: link.size, root: link.root, committed: link.act.at, quarantined: None };
            state.note_repository(&at, link.act.at);
            state.hold(&link.digest, fresh);
            state.lease(&at, &link.digest, link.lease);
            Ok(true)
        })
    }

    fn mount_blob(&self, mount: MountBlob) -> Answer<'_, Option<BlobRow>> {
        self.answer(|state| {
            let row = state.blob(&mount.from, &mount.digest).filter(|row| row.quarantined.is_none())?;
            state.named(&mount.from).filter(|at| mount.from_project.is_none_or(|project| project == at.project))?;
            let to =
                state.named(&mount.to).filter(|at| mount.to_project.is_none_or(|project| project == at.project))?;
            state.check_late_blob(&mount.to, (mount.digest, row.size), mount.quota).ok()?;
            state.note_repository(&to, mount.act.at);
            state.hold(&mount.digest, row.clone());
            state.lease(&to, &mount.digest, mount.lease);
            Some(row)
        })
    }

    fn publish_manifest(&self, publish: PublishManifest) -> Answer<'_, PublishOutcome> {
        self.try_answer(|state| state.publish(publish))
    }

    fn delete_tag<'a>(
        &'a self,
        repository: &'a RepositoryName,
        tag: &'a Tag,
        due: Timestamp,
        act: Act,
    ) -> Answer<'a, DeletedTag> {
        self.try_answer(|state| state.delete_tag(repository, tag, due, &act))
    }

    fn delete_manifest<'a>(
        &'a self,
        repository: &'a RepositoryName,
        digest: &'a Digest,
        due: Timestamp,
        act: Act,
    ) -> Answer<'a, DeletedManifest> {
        self.try_answer(|state| state.delete_manifest(repository, digest, due, &act))
    }

    fn unlink_blob<'a>(
        &'a self,
        repository: &'a RepositoryName,
        digest: &'a Digest,
        due: Timestamp,
        act: Act,
    ) -> Answer<'a, UnlinkedBlob> {
        self.answer(|state| state.unlink(repository, digest, due, &act))
    }

    fn hold_blob<'a>(
        &'a self,
        repository: &'a RepositoryName,
        digest: &'a Digest,
        until: Timestamp,
        extend: Timestamp,
    ) -> Answer<'a, Option<BlobRow>> {
        self.answer(|state| {
            let row = state.blob(repository, digest)?;
            let content = state.repository(repository)?;
            let leased = content.links.get(digest).is_some_and(|lease| *lease >= until);
            if row.quarantined.is_none() && !leased && content.pinned_by(digest).is_none() {
                let at = state.named(repository)?;
                state.lease(&at, digest, extend);
            }
            Some(row)
        })
    }

    fn candidates(&self, now: Timestamp, after: Option<Candidate>, limit: usize) -> Answer<'_, Vec<Candidate>> {
        self.answer(|state| {
            let rest =
                state.candidates.iter().filter(|candidate| after.as_ref().is_none_or(|after| *candidate > after));
            rest.filter(|candidate| candidate.due <= now).take(limit).cloned().collect()
        })
    }

    fn judge<'a>(&'a self, candidate: &'a Candidate, now: Timestamp) -> Answer<'a, Verdict> {
        self.answer(|state| state.judge(candidate, now))
    }

    fn collect<'a>(&'a self, candidate: &'a Candidate, now: Timestamp) -> Answer<'a, Verdict> {
        self.answer(|state| state.collect(candidate, now))
    }

    fn untagged<'a>(
        &'a self,
        repository: &'a RepositoryName,
        after: Option<Digest>,
        limit: usize,
    ) -> Answer<'a, Listing<(Digest, Timestamp)>> {
        self.answer(|state| {
            let mut items: Vec<_> = state.untagged(repository);
            items.retain(|(digest, _)| after.is_none_or(|after| *digest > after));
            let more = items.len() > limit;
            items.truncate(limit);
            Listing { items, more }
        })
    }

    fn delete_untagged<'a>(
        &'a self,
        repository: &'a RepositoryName,
        digest: &'a Digest,
        pushed: Timestamp,
        due: Timestamp,
        act: Act,
    ) -> Answer<'a, bool> {
        self.try_answer(|state| {
            let is_meant = |(found, last): &(Digest, Timestamp)| found == digest && *last <= pushed;
            let is_meant = state.untagged(repository).iter().any(is_meant);
            if is_meant {
                state.delete_by_retention(repository, digest, due, &act)?;
            }
            Ok(is_meant)
        })
    }

    fn expire_images(&self, _: crate::meta::ExpireImages) -> Answer<'_, Vec<Digest>> {
        self.try_answer(|_| Err(crate::meta::MetaError::Engine("retention is tested on the embedded engine".into())))
    }

    fn end_keep<'a>(&'a self, digest: &'a Digest, until: Timestamp) -> Answer<'a, bool> {
        self.answer(|state| state.end_keep(digest, until))
    }

    fn waiting(&self, now: Timestamp, limit: usize) -> Answer<'_, Waiting> {
        self.answer(|state| state.waiting(now, limit))
    }

    fn quarantine<'a>(&'a self, digest: &'a Digest, act: Act) -> Answer<'a, ()> {
        self.answer(|state| {
            let Some(held) = state.held.get_mut(digest).filter(|held| held.row.quarantined.is_none()) else { return };
            held.row.quarantined = Some(act.at);
            state.tell(&act, EventDetail::BlobQuarantined { digest: *digest });
        })
    }

    fn outbox(&self, limit: usize) -> Answer<'_, Vec<Event>> {
        self.answer(|state| state.outbox.values().take(limit).cloned().collect())
    }

    fn raise_events(&self, at_least: u64) -> Answer<'_, ()> {
        self.answer(|state| state.next_event = state.next_event.max(at_least))
    }

    fn acknowledge(&self, seq: u64) -> Answer<'_, ()> {
        self.answer(|state| state.outbox.retain(|at, _| *at > seq))
    }

    fn entries(&self, after: u64, limit: usize) -> Answer<'_, Vec<TopicEntry>> {
        self.answer(|state| state.entries.since(after, limit))
    }

    fn amend(&self, amend: Amendment) -> Answer<'_, AmendOutcome> {
        self.try_answer(|state| state.amend(amend))
    }

    fn local(&self, name: String) -> Answer<'_, Option<Vec<u8>>> {
        self.answer(|state| state.local.get(&name).cloned())
    }

    fn put_locals(&self, values: Vec<(String, Option<Vec<u8>>)>) -> Answer<'_, ()> {
        if let Some(refusal) = self.state().refusals.pop() {
            return Box::pin(ready(Err(refusal)));
        }
        self.answer(|state| state.put_locals(values))
    }

    fn locals(&self, beginning: String) -> Answer<'_, Vec<(String, Vec<u8>)>> {
        self.answer(|state| {
            let named =
                |(name, value): (&String, &Vec<u8>)| Some((name.strip_prefix(&beginning)?.into(), value.clone()));
            state.local.iter().filter_map(named).collect()
        })
    }

    fn take_in(&self, heard: Vec<StoredRecord>, due: Timestamp) -> Answer<'_, Taken> {
        self.try_answer(|state| state.take_in(heard, due))
    }

    fn conflicts(&self, limit: usize) -> Answer<'_, Vec<Conflict>> {
        self.answer(|state| state.conflicts().into_iter().take(limit).collect())
    }

    fn decide_tag(&self, decide: DecideTag) -> Answer<'_, DecideTagOutcome> {
        self.try_answer(|state| state.decide_tag(&decide))
    }

    fn choose_head(&self, choose: ChooseHead) -> Answer<'_, ChooseHeadOutcome> {
        self.try_answer(|state| state.choose_head(&choose))
    }

    fn deleted_manifest<'a>(
        &'a self,
        repository: &'a RepositoryName,
        digest: &'a Digest,
    ) -> Answer<'a, Option<MediaType>> {
        self.answer(|state| state.deleted_manifest(repository, digest))
    }

    fn membership(&self) -> Arc<MeshMembership> {
        self.state().author.membership()
    }

    fn adopt(&self, membership: MeshMembership) {
        self.state().author.adopt(membership);
        self.state().commits.send_modify(|commits| *commits += 1);
    }

    fn author(&self) -> NodeKey {
        self.state().author.key()
    }

    fn sign(&self, context: &'static str, statement: &[u8]) -> protocol::identity::Signature {
        self.state().author.secret().sign(&blake3::derive_key(context, statement))
    }

    fn sealer(&self) -> Sealer {
        Sealer::of(self.state().author.secret())
    }

    fn trust(&self) -> Arc<MeshTrust> {
        Arc::new(self.state().trust.clone())
    }

    fn testify(
        &self,
        topic: Topic,
        value: Option<Vec<u8>>,
        due: Timestamp,
        act: Act,
        tell: Option<EventDetail>,
    ) -> Answer<'_, RecordId> {
        self.try_answer(|state| {
            let id = state.testify(topic, value, None, due, &act)?;
            tell.into_iter().for_each(|what| state.tell(&act, what));
            Ok(id)
        })
    }

    fn restate(
        &self,
        topic: Topic,
        value: Option<Vec<u8>>,
        prev: Vec<RecordId>,
        due: Timestamp,
        act: Act,
    ) -> Answer<'_, Option<RecordId>> {
        self.try_answer(|state| {
            let heads = state.view.resolve(&topic);
            if !prev.first().is_some_and(|first| heads.contains(first)) {
                return Ok(None);
            }
            state.testify(topic, value, Some(&prev), due, &act).map(Some)
        })
    }

    fn set_back(&self, now: Timestamp) -> Answer<'_, bool> {
        self.answer(|state| state.author.set_back(&mut state.pen, now))
    }

    fn commits(&self) -> watch::Receiver<u64> {
        self.state().commits.subscribe()
    }

    fn kept(&self, after: u64, limit: usize) -> Answer<'_, (Vec<StoredRecord>, u64)> {
        self.answer(|state| {
            let at = usize::try_from(after).unwrap_or(usize::MAX);
            let ids: Vec<_> = state.arrived.iter().skip(at).take(limit).collect();
            let last = after + ids.len() as u64;
            (ids.into_iter().filter_map(|id| state.records.get(id)).collect(), last)
        })
    }

    fn held_records(&self, ids: Vec<RecordId>) -> Answer<'_, Vec<StoredRecord>> {
        self.answer(|state| ids.iter().filter_map(|id| state.records.get(id)).collect())
    }

    fn scopes(&self) -> Answer<'_, Vec<(ProjectName, ScopeId)>> {
        self.answer(|state| state.bound_scopes())
    }

    fn records(&self, after: Option<RecordAt>, limit: usize) -> Answer<'_, Listing<StoredRecord>> {
        self.answer(|state| {
            let mut all: Vec<StoredRecord> = state.records.iter().cloned().collect();
            all.sort_by_key(RecordAt::of);
            all.retain(|held| after.is_none_or(|after| RecordAt::of(held) > after));
            let more = all.len() > limit;
            all.truncate(limit);
            Listing { items: all, more }
        })
    }

    fn heads<'a>(&'a self, topic: &'a Topic) -> Answer<'a, Vec<StoredRecord>> {
        self.answer(|state| state.heads(topic))
    }

    fn repository<'a>(&'a self, name: &'a RepositoryName) -> Answer<'a, Option<RepositoryView>> {
        self.answer(|state| state.repository_view(name))
    }

    fn repository_by_id(&self, id: u32) -> Answer<'_, Option<RepositoryView>> {
        self.answer(|state| state.all_repositories().into_iter().find(|view| view.id == id))
    }

    fn describe_repository<'a>(&'a self, name: &'a RepositoryName, description: String, act: Act) -> Answer<'a, bool> {
        self.answer(|state| state.describe_repository(name, description, &act))
    }

    fn delete_repository<'a>(
        &'a self,
        name: &'a RepositoryName,
        step: (&'a DeletedTo, usize),
        due: Timestamp,
        act: Act,
    ) -> Answer<'a, DeletedRepository> {
        self.try_answer(|state| state.delete_repository(name, step, due, &act))
    }

    fn shown_repositories<'a>(
        &'a self,
        project: Option<&'a ProjectName>,
        order: RepositoryOrder,
        slice: ListingRange,
    ) -> Answer<'a, CountedPage<RepositoryView>> {
        self.answer(|state| state.shown_repositories(project, order, slice))
    }

    fn find_repositories(&self, find: FindRepositories) -> Answer<'_, CountedPage<RepositoryView>> {
        self.answer(|state| state.find_repositories(&find))
    }

    fn artifacts<'a>(
        &'a self,
        repository: &'a RepositoryName,
        order: ArtifactOrder,
        slice: ListingRange,
    ) -> Answer<'a, Option<CountedPage<ArtifactView>>> {
        self.answer(|state| state.artifacts(repository, order, slice))
    }

    fn artifact<'a>(
        &'a self,
        repository: &'a RepositoryName,
        reference: &'a Reference,
    ) -> Answer<'a, Option<ArtifactView>> {
        self.answer(|state| {
            let digest = match reference {
                Reference::Tag(tag) => state.tag(repository, tag)?,
                Reference::Digest(digest) => *digest,
            };
            state.listed(repository, &digest)
        })
    }

    fn tags_of<'a>(
        &'a self,
        repository: &'a RepositoryName,
        digest: &'a Digest,
        limit: usize,
    ) -> Answer<'a, Vec<TagView>> {
        self.answer(|state| {
            let tags = state.tag_views(repository).into_iter();
            tags.filter(|tag| tag.digest == *digest).take(limit).collect()
        })
    }

    fn shown_tags<'a>(
        &'a self,
        repository: &'a RepositoryName,
        slice: ListingRange,
    ) -> Answer<'a, Option<CountedPage<TagView>>> {
        self.answer(|state| state.shown_tags(repository, slice))
    }

    fn project_totals<'a>(&'a self, name: &'a ProjectName) -> Answer<'a, ProjectTotals> {
        self.answer(|state| {
            let repositories = state.known_names().iter().filter(|known| known.project() == *name).count() as u64;
            ProjectTotals { bytes: state.charged(name).into_values().fold(0, u64::saturating_add), repositories }
        })
    }

    fn note_pulls(&self, pulls: Vec<ManifestPulls>) -> Answer<'_, ()> {
        self.answer(|state| state.note_pulls(&pulls))
    }

    fn counts(&self) -> Answer<'_, Counts> {
        self.answer(|state| {
            let count = |n: usize| n as u64;
            Counts {
                projects: count(state.project_names().len()),
                repositories: count(state.known_names().len()),
                manifests: state.repositories.values().map(|content| count(content.manifests.len())).sum::<u64>()
                    + count(state.remote.listed.len()),
                tags: state.known.values().map(shelf::Known::tags).sum(),
                blobs: count(state.held.len()),
                bytes: state.held.values().map(|held| held.row.size).sum(),
                candidates: count(state.candidates.len()),
                outbox: count(state.outbox.len()),
            }
        })
    }
}
