//! Test fixtures: a few authors that write arbitrary records, and a configurable judge.

mod by_definition;
mod chains;
mod costs;
mod fitting;
mod newer;
mod overreach;
mod property;
mod rules;
mod scenarios;
mod settings;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{MemoryViewStore, StaleJudgements, Topic, TopicView, VersionState, View, ViewChanges};
use crate::identity::{NodeKey, NodeSecret};
use crate::record::value::{BlobClaim, ManifestValue, ProjectLife, ProjectSettings, ProjectValue, TagMode, TagValue};
use crate::record::{
    GrantAction, HybridTime, Incarnation, MeshId, Position, Record, RecordDraft, RecordId, RecordKey, RecordKind,
    RecordSet, ScopeId, ValueLayout,
};
use crate::trust::{Judge, VoidReason};
use crate::{ContentRoot, Digest, ProjectName, RepositoryName, Timestamp, canonical};

const MESH: MeshId = MeshId([7; 32]);
const NONCE: [u8; 16] = [5; 16];

fn library() -> ProjectName {
    "library".parse().unwrap()
}

fn scope() -> ScopeId {
    ScopeId::project(&MESH, &library(), &NONCE)
}

fn repository() -> RepositoryName {
    "library/app".parse().unwrap()
}

fn digest(n: u64) -> Digest {
    Digest::sha256(&n.to_be_bytes())
}

fn tag(name: &str) -> Topic {
    Topic { scope: scope(), kind: RecordKind::TAG, key: RecordKey::tag(&repository(), &name.parse().unwrap()) }
}

fn manifest(n: u64) -> Topic {
    Topic { scope: scope(), kind: RecordKind::MANIFEST, key: RecordKey::manifest(&repository(), &digest(n)) }
}

fn named(kind: RecordKind, name: &str) -> Topic {
    Topic { scope: scope(), kind, key: RecordKey::named(name) }
}

fn node(n: usize) -> NodeSecret {
    NodeSecret::from_seed([n as u8 + 1; 32])
}

/// Each node has one grant and stands for one site.
fn grant(n: usize) -> RecordId {
    RecordId([0xf0 + n as u8; 32])
}

fn site(n: usize) -> String {
    format!("site-{n}")
}

/// A judge that accepts every author unless configured otherwise.
#[derive(Clone, Debug, Default)]
struct Fake {
    sites: BTreeMap<RecordId, String>,
    /// Compromised, with the records endorsed.
    compromised: BTreeMap<NodeKey, BTreeSet<RecordId>>,
    /// Without this right.
    denied: BTreeSet<(NodeKey, GrantAction)>,
    /// With rights over the project `library` alone.
    by_name: BTreeSet<NodeKey>,
}

impl Fake {
    fn new() -> Self {
        Self { sites: (0..8).map(|n| (grant(n), site(n))).collect(), ..Self::default() }
    }
}

impl Judge for Fake {
    fn evaluate(
        &self,
        record: &Record,
        action: Option<GrantAction>,
        project: Option<&ProjectName>,
    ) -> Result<(), VoidReason> {
        let author = record.author();
        if self.compromised.get(&author).is_some_and(|endorsed| !endorsed.contains(&record.id())) {
            return Err(VoidReason::NotEndorsed(RecordId([0xee; 32])));
        }
        let is_denied = action.is_some_and(|action| self.denied.contains(&(author, action)));
        if is_denied || (self.by_name.contains(&author) && project != Some(&library())) {
            return Err(VoidReason::NoRight);
        }
        Ok(())
    }

    fn site(&self, grant: &RecordId) -> Option<&str> {
        self.sites.get(grant).map(String::as_str)
    }

    fn is_evaluated(&self, _: &ScopeId) -> bool {
        true
    }
}

fn open(mode: TagMode, epoch: u32) -> ProjectSettings {
    ProjectSettings { mode, epoch, ..ProjectSettings::new(Timestamp(1), true, false) }
}

fn project_of(name: ProjectName, nonce: [u8; 16], life: ProjectLife) -> Vec<u8> {
    canonical::encode(&ProjectValue { name, nonce, life })
}

fn project(settings: ProjectSettings) -> Vec<u8> {
    project_of(library(), NONCE, ProjectLife::Open(settings))
}

fn names(n: Option<u64>, epoch: u32, home: bool) -> Vec<u8> {
    TagValue::new(n.map(digest), epoch, home).to_bytes()
}

fn pushed(children: &[u64], blobs: u64) -> Vec<u8> {
    ManifestValue {
        media_type: "application/vnd.oci.image.index.v1+json".parse().unwrap(),
        size: 100,
        root: ContentRoot([1; 32]),
        children: children.iter().copied().map(digest).collect(),
        subject: None,
        blobs: (0..blobs).map(|n| BlobClaim { digest: digest(1000 + n), size: 10, root: None }).collect(),
        withdrawn: false,
        source_pushed: None,
        restored: None,
    }
    .to_bytes()
}

fn withdrawn_manifest() -> Vec<u8> {
    ManifestValue { withdrawn: true, ..ManifestValue::decode(&pushed(&[], 0)).unwrap().0 }.to_bytes()
}

/// A site, and authors that write to it.
struct World {
    set: RecordSet,
    evaluate: Fake,
    view: View<MemoryViewStore>,
    clock: u64,
    places: BTreeMap<usize, u64>,
}

impl World {
    fn new() -> Self {
        let (set, evaluate, view) = (RecordSet::default(), Fake::new(), View::new(MESH, MemoryViewStore::default()));
        Self { set, evaluate, view, clock: 1_000_000, places: BTreeMap::new() }
    }

    /// With a project `library` of this tag mode, made by node 0.
    fn with_project(mode: TagMode) -> (Self, RecordId) {
        let mut world = Self::new();
        let id = world.write(0, &Topic::project(scope()), Some(&project(open(mode, 0))), &[]);
        (world, id)
    }

    fn write(&mut self, n: usize, topic: &Topic, value: Option<&[u8]>, prev: &[RecordId]) -> RecordId {
        let seq = self.places.get(&n).map_or(1, |last| last + 1);
        self.write_at(n, seq, topic, value, prev)
    }

    fn write_at(&mut self, n: usize, seq: u64, topic: &Topic, value: Option<&[u8]>, prev: &[RecordId]) -> RecordId {
        self.places.entry(n).and_modify(|last| *last = seq.max(*last)).or_insert(seq);
        self.clock += 1;
        let record = sign(n, Position { incarnation: Incarnation(1), seq }, self.clock, topic, value, prev);
        self.take(&record, value);
        record.id()
    }

    fn take(&mut self, record: &Record, value: Option<&[u8]>) -> ViewChanges {
        self.set.insert(record.clone(), value.map(Arc::from)).unwrap();
        let changed = self.view.insert(&self.set, &self.evaluate, &record.id());
        self.check();
        changed
    }

    fn compromise(&mut self, n: usize, endorsed: &[RecordId]) {
        self.evaluate.compromised.insert(node(n).key(), endorsed.iter().copied().collect());
        let stale = StaleJudgements { authors: [node(n).key()].into(), ..StaleJudgements::default() };
        self.view.rejudge(&self.set, &self.evaluate, &stale);
        self.check();
    }

    fn check(&self) {
        assert_eq!(self.view.kept(), View::from_scratch(MESH, &self.set, &self.evaluate).kept());
    }

    fn of(&self, topic: &Topic) -> TopicView {
        self.view.topic(topic)
    }

    fn live(&self, topic: &Topic) -> Option<RecordId> {
        self.of(topic).live
    }

    fn standing(&self, id: &RecordId) -> VersionState {
        super::ViewStore::version(self.view.kept(), id).unwrap()
    }

    fn void(&self, id: &RecordId) -> Option<VoidReason> {
        self.standing(id).void
    }
}

fn sign(n: usize, position: Position, time: u64, topic: &Topic, value: Option<&[u8]>, prev: &[RecordId]) -> Record {
    let draft = RecordDraft {
        scope: topic.scope,
        time: HybridTime::at(Timestamp(time)),
        kind: topic.kind,
        key: topic.key.clone(),
        value,
        position,
        grant: grant(n),
        actor: "ci",
        prev: prev.to_vec(),
    };
    draft.sign(&node(n)).unwrap()
}
