//! Publishing a manifest in the in-memory engine: validation, quota and state changes.

use std::collections::{BTreeMap, BTreeSet};

use protocol::record::value::BlobClaim;
use protocol::view::Topic;
use protocol::{Digest, ProjectName, Tag};

use super::{Manifest, State};
use crate::meta::{
    Act, BlobRow, BringOver, EventDetail, LinkOf, MetaError, PublishManifest, PublishOutcome, Referrer, StoredManifest,
    author,
};

impl State {
    fn refuse(&self, publish: &PublishManifest) -> Option<PublishOutcome> {
        let is_meant = |at: &LinkOf| publish.project.is_none_or(|project| project == at.project);
        if !self.named(&publish.repository).as_ref().is_some_and(is_meant) {
            return Some(PublishOutcome::NoProject);
        }
        let present = |digest: &Digest| self.blob(&publish.repository, digest).filter(|row| row.quarantined.is_none());
        let here = |digest: &Digest| {
            publish.sparse || self.repository(&publish.repository).is_some_and(|r| r.manifests.contains_key(digest))
        };
        let (mut blobs, mut children) = (Vec::new(), Vec::new());
        for digest in publish.blobs.iter().map(|needed| needed.digest) {
            if !publish.sparse && present(&digest).is_none() && !blobs.contains(&digest) {
                blobs.push(digest);
            }
        }
        for digest in &publish.children {
            if !here(digest) && !children.contains(digest) {
                children.push(*digest);
            }
        }
        if !blobs.is_empty() || !children.is_empty() {
            return Some(PublishOutcome::Missing { blobs, children });
        }
        publish.blobs.iter().find_map(|needed| {
            let actual = present(&needed.digest)?.size;
            let (digest, claimed) = (needed.digest, needed.size);
            (actual != claimed).then_some(PublishOutcome::WrongSize { digest, claimed, actual })
        })
    }

    /// Returns the digests published in a project, with their lengths.
    pub(super) fn published(&self, project: &ProjectName) -> BTreeMap<Digest, u64> {
        let (mut published, scope) = (BTreeMap::new(), self.scope(project));
        for (_, content) in self.repositories.iter().filter(|(at, _)| Some(at.project) == scope) {
            let pinned = content.manifests.values().flat_map(|manifest| &manifest.pins);
            let blobs = pinned.filter(|blob| content.links.contains_key(blob));
            for digest in content.manifests.keys().chain(blobs) {
                published.insert(*digest, self.held.get(digest).map_or(0, |held| held.row.size));
            }
        }
        published
    }

    fn over_quota(&self, publish: &PublishManifest) -> Option<PublishOutcome> {
        let (limit, before) = (publish.quota?, self.charged(&publish.repository.project()));
        let mut after = before.clone();
        after.insert(publish.digest, publish.bytes.len() as u64);
        for blob in publish.blobs.iter().map(|needed| &needed.digest).chain(&publish.optional_blobs) {
            after.extend(self.blob(&publish.repository, blob).map(|row| (*blob, row.size)));
        }
        let (used, sum): (u64, u64) = (before.values().sum(), after.values().sum());
        (sum > used && sum > limit).then_some(PublishOutcome::OverQuota { used, adds: sum - used, limit })
    }

    pub(super) fn check_late_blob(
        &self,
        repository: &protocol::RepositoryName,
        (digest, size): (Digest, u64),
        quota: Option<u64>,
    ) -> Result<(), MetaError> {
        let is_pinned = self.repository(repository).is_some_and(|content| content.pinned_by(&digest).is_some());
        let Some(limit) = quota.filter(|_| is_pinned) else { return Ok(()) };
        let charged = self.charged(&repository.project());
        let (used, adds) = (charged.values().sum(), size.saturating_sub(*charged.get(&digest).unwrap_or(&0)));
        if adds > 0 && used + adds > limit { Err(MetaError::OverQuota { used, adds, limit }) } else { Ok(()) }
    }

    fn claims(&self, publish: &PublishManifest) -> Vec<BlobClaim> {
        let present = |digest: &Digest| self.blob(&publish.repository, digest).filter(|row| row.quarantined.is_none());
        let root = |digest: &Digest, size| present(digest).filter(|row| row.size == size).map(|row| row.root);
        let claim = |digest, size| BlobClaim { digest, size, root: root(&digest, size) };
        publish.blobs.iter().map(|needed| claim(needed.digest, needed.size)).collect()
    }

    pub(super) fn publish(&mut self, publish: PublishManifest) -> Result<PublishOutcome, MetaError> {
        if let Some(refused) = self.refuse(&publish) {
            return Ok(refused);
        }
        let Some(value) = author::pushed(&publish, self.claims(&publish)) else {
            return Ok(PublishOutcome::TooManyChildren);
        };
        let (name, digest, act) = (publish.repository.clone(), publish.digest, publish.act.clone());
        let (due, topic) = (publish.due, |scope| Topic::manifest(scope, &name, &digest));
        let Some(at) = self.named(&name) else { return Ok(PublishOutcome::NoProject) };
        let scope = at.project;
        let era = match self.tagging(scope) {
            Err(site) if !publish.tags.is_empty() => return Ok(PublishOutcome::NotHome(site)),
            era => era.unwrap_or_default(),
        };
        let mut taken = publish.tags.iter().filter(|tag| publish.tags_are_new && self.tag(&name, tag).is_some());
        if let Some(taken) = taken.next() {
            return Ok(PublishOutcome::TagExists(taken.clone()));
        }
        if let Some(over) = self.over_quota(&publish) {
            return Ok(over);
        }
        self.note_repository(&at, act.at);
        self.remote.pushing = Some(digest);
        let said = self.say(topic(scope), Some(&value), due, &act);
        self.remote.pushing = None;
        said?;
        self.touch(&at, act.at);
        let created = self.keep(&at, &publish);
        let mut tags: Vec<Tag> = Vec::new();
        for tag in publish.tags {
            if !tags.contains(&tag) {
                tags.push(tag);
            }
        }
        for tag in &tags {
            self.say(Topic::tag(scope, &name, tag), Some(&author::tagged(Some(digest), era)), due, &act)?;
        }
        self.tell(&act, EventDetail::ManifestPushed { repository: name, digest, tags });
        Ok(PublishOutcome::Done { created })
    }

    /// Stores the manifest itself. Returns whether it is new to the repository.
    pub(super) fn keep(&mut self, place: &LinkOf, publish: &PublishManifest) -> bool {
        let (digest, at) = (publish.digest, publish.act.at);
        let size = publish.bytes.len() as u64;
        self.hold(&digest, BlobRow { size, root: publish.root, committed: at, quarantined: None });
        let there = self.repositories.get(place).is_some_and(|content| content.manifests.contains_key(&digest));
        let remote = self.remote.listed.remove(&(place.clone(), digest));
        let (id, at) = match remote {
            Some((id, pushed, _)) => (id, pushed.min(at)),
            None => (if there { 0 } else { self.next_id() }, at),
        };
        let needed: BTreeMap<Digest, u64> = publish.blobs.iter().map(|needed| (needed.digest, needed.size)).collect();
        let children: BTreeSet<&Digest> = publish.children.iter().collect();
        let children = children.into_iter().filter_map(|child| Some(self.listed(&place.repository, child)?.total));
        let total = size + needed.values().sum::<u64>() + children.sum::<u64>();
        if !there && remote.is_none() {
            self.resize_parents(place, &digest, |sum| sum.saturating_add(total));
        }
        let repository = self.repositories.entry(place.clone()).or_default();
        let mut pins: BTreeSet<Digest> = publish.blobs.iter().map(|needed| needed.digest).collect();
        pins.extend(&publish.optional_blobs);
        let referrer = Referrer {
            digest,
            media_type: publish.media_type.clone(),
            size,
            artifact_type: publish.artifact_type.clone(),
            annotations: publish.annotations.clone(),
        };
        let stored = StoredManifest { digest, media_type: publish.media_type.clone(), bytes: publish.bytes.clone() };
        let old = repository.manifests.remove(&digest);
        pins.extend(old.iter().flat_map(|old| &old.pins));
        let (id, pushed, pulled) = old.as_ref().map_or((id, at, None), |old| (old.id, old.pushed, old.pulled));
        let named = pins.clone();
        let manifest = Manifest { stored, subject: publish.subject, referrer, pins, id, pushed, pulled, total };
        repository.manifests.insert(digest, manifest);
        self.end_leases(place, &named);
        old.is_none()
    }

    pub(super) fn receive(&mut self, publish: &PublishManifest) -> bool {
        let (name, digest) = (&publish.repository, publish.digest);
        if !self.absent().contains(&(name.clone(), digest)) {
            return self.repository(name).is_some_and(|content| content.manifests.contains_key(&digest));
        }
        let is_meant = |at: &LinkOf| publish.project.is_none_or(|project| project == at.project);
        let Some(at) = self.named(name).filter(is_meant) else { return false };
        self.note_repository(&at, publish.act.at);
        self.keep(&at, publish);
        for claim in self.claims_of(name, &digest) {
            let is_named = publish.blobs.iter().any(|needed| needed.digest == claim.digest);
            if !is_named || self.blob(name, &claim.digest).is_some() {
                continue;
            }
            let Some(row) = self.held.get(&claim.digest).map(|held| held.row.clone()) else { continue };
            if row.quarantined.is_none() && row.size == claim.size && Some(row.root) == claim.root {
                self.hold(&claim.digest, row);
                self.lease(&at, &claim.digest, publish.due);
            }
        }
        true
    }

    pub(super) fn bring_over(&mut self, bring: &BringOver) -> bool {
        let BringOver { repository, digest, from, due, act } = bring;
        let there = LinkOf { repository: repository.clone(), project: *from };
        let Some(at) = self.named(repository).filter(|at| *at != there) else { return false };
        let found = self.repositories.get(&there).and_then(|content| content.manifests.get(digest));
        let Some((stored, pins, pushed)) = found.map(|m| (m.stored.clone(), m.pins.clone(), m.pushed)) else {
            return false;
        };
        let Ok(parsed) = protocol::Manifest::parse(&stored.bytes, Some(&stored.media_type)) else { return false };
        let act = Act { at: pushed, ..act.clone() };
        let publish = PublishManifest::of(repository, *digest, &parsed, stored.bytes, *due, act);
        if !self.receive(&PublishManifest { sparse: true, ..publish }) {
            return false;
        }
        for blob in &pins {
            let is_there = self.repositories.get(&there).is_some_and(|content| content.links.contains_key(blob));
            let row = self.held.get(blob).map(|held| held.row.clone()).filter(|row| row.quarantined.is_none());
            if let (true, None, Some(row)) = (is_there, self.blob(repository, blob), row) {
                self.hold(blob, row);
                self.lease(&at, blob, *due);
            }
        }
        true
    }
}
