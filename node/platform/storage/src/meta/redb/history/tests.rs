//! Cuts between real stores, on simulated disks. The root is a ledger, which also says what the set must be.

use std::path::Path;
use std::sync::Arc;

use base::workers::TaskScope;
use protocol::cut::{Cut, RecordName};
use protocol::identity::NodeSecret;
use protocol::ledger::{Identity, Ledger};
use protocol::record::governed::{LabelAssignment, LabelAssignmentKey};
use protocol::record::{GrantAction, RecordKey, RecordKind, RecordLookup as _, ValueLayout as _};
use protocol::trust::{
    Compromise, EndorsementLists, Grant, GrantRight, IdBlock, Revocation, RevocationVerdict, RightExtent, Target,
    list_digest,
};
use protocol::view::Topic;
use protocol::{Digest, Reference};
use simulations::{Rng, SimDisk, SimEntropy};

use super::*;
use crate::Health;
use crate::meta::check::rows_follow_records;
use crate::meta::contract::{Site, act, all, at, blob, image, manifest, repository, tag};
use crate::meta::redb::OpenMetaStore;
use crate::meta::{AmendOutcome, Amendment, Author, MeshMembership, PublishManifest, Write};

const PATH: &str = "/meta.redb";

struct Node {
    site: Site,
    disk: SimDisk,
    author: Author,
}

impl std::ops::Deref for Node {
    type Target = MetaStore;

    fn deref(&self) -> &MetaStore {
        &self.site.meta
    }
}

impl Node {
    fn open(disk: SimDisk, author: &Author) -> Self {
        let (fs, path, health, scope) = (disk.file_system(), PATH.into(), Health::new(), TaskScope::new());
        let meta = MetaStore::open(OpenMetaStore {
            fs,
            path,
            cache: 1 << 24,
            sync: true,
            health,
            author: author.clone(),
            scope,
        });
        Self { site: Site { meta: Arc::new(meta.unwrap()) }, disk, author: author.clone() }
    }

    fn scope_id(&self) -> ScopeId {
        self.scopes().unwrap()[0].1
    }

    fn everything(&self) -> Vec<StoredRecord> {
        self.records(None, usize::MAX).unwrap().items
    }

    fn ids(&self) -> BTreeSet<RecordId> {
        self.everything().iter().map(|held| held.record.id()).collect()
    }

    async fn hear(&self, other: &Self) {
        self.ingest(other.everything().into_iter().rev().collect(), at(90)).await.unwrap();
    }

    async fn push(&self, name: &str, tags: &[&str], time: u64) {
        let tags = tags.iter().map(|name| tag(name)).collect();
        self.site.published(PublishManifest { tags, act: act(time), ..manifest("p/a", name) }).await;
    }

    async fn delete(&self, name: &str, time: u64) {
        self.delete_manifest(&repository("p/a"), &blob(name), at(90), act(time)).await.unwrap();
    }

    /// Pushes and deletes images, five records each, and leaves `latest` on the image `name`.
    async fn churn(&self, name: &'static str, images: u64) {
        let work = self.write(move |writing| {
            let names = || (0..images).map(|number| format!("{name}{number}"));
            for (name, time) in names().zip(100..) {
                let tags = vec![tag(&name), tag("latest")];
                writing.publish_manifest(&PublishManifest { tags, act: act(time), ..manifest("p/a", &name) })?;
            }
            writing.publish_manifest(&PublishManifest { tags: vec![tag("latest")], ..manifest("p/a", name) })?;
            names().try_for_each(|name| {
                writing.delete_manifest(&repository("p/a"), &blob(&name), at(90), &act(5000)).map(drop)
            })
        });
        work.await.unwrap();
    }

    fn counted(&self) -> HistoryCounts {
        self.history_counts().unwrap()
    }

    fn plan(&self, through: u64) -> CutPlan {
        let old = OldRecords { through, ..OldRecords::default() };
        self.plan_cuts((self.scope_id(), self.trust()), &old, at(6000), &|| false).unwrap().unwrap()
    }

    async fn cut(&self) -> usize {
        self.write_cuts(self.plan(u64::MAX), at(90), &act(6000)).await.unwrap().unwrap()
    }

    async fn forge(&self, drop: &[StoredRecord], anchors: &[StoredRecord]) {
        let names = |list: &[StoredRecord]| list.iter().map(|held| RecordName::of(&held.record)).collect();
        let value = Cut { written: at(6000), drop: names(drop), anchors: names(anchors) }.to_bytes();
        let scope = self.scope_id();
        self.write(move |writing| writing.write_cut(scope, &value, &[], at(90), &act(6000))).await.unwrap();
    }

    async fn step(&self) -> bool {
        self.step_history(HistoryStep { in_touch: true, due: at(90), act: act(7000) }).await.unwrap().is_some()
    }

    async fn settle(&self) {
        while self.step().await {}
        assert_eq!(rows_follow_records(self).await.unwrap().differences, [""; 0]);
        crate::meta::contract::indexed_reads::agree_with_scans(self);
    }

    async fn pass_window(&self) {
        self.settle().await;
        self.age_history(Vec::new(), self.counted().stamp).await.unwrap();
        self.settle().await;
    }

    /// The tags with their targets, the number of manifests, and that of conflicts.
    fn shown(&self) -> (Vec<(String, Option<Digest>)>, u64, usize) {
        let (name, mut tags) = (repository("p/a"), Vec::new());
        for tag in self.tags(&name, all()).unwrap().into_iter().flat_map(|page| page.items) {
            let target = self.artifact(&name, &Reference::Tag(tag.clone())).unwrap();
            tags.push((tag.to_string(), target.map(|found| found.digest)));
        }
        (tags, self.counts().unwrap().manifests, self.conflicts(1000).unwrap().len())
    }

    /// The number of rows in the tables that grow with records.
    fn rows(&self) -> u64 {
        let t = self.shared.view().unwrap().all().unwrap();
        let of_records = [t.numbers, t.records, t.topics, t.kept, t.followers, t.places, t.arrivals, t.moments];
        let others = [t.late_arrivals, t.cut_marks, t.aside, t.untagged_times, t.claims, t.absent];
        of_records.iter().chain(&others).map(|table| table.count().unwrap()).sum()
    }

    async fn change(&self, write: Write) {
        let last = self.entries(0, 1000).unwrap().pop().unwrap().at;
        let amend = Amendment { at: last, writes: vec![write], local: vec![], emit: vec![], due: at(90), act: act(50) };
        assert_eq!(self.amend(amend).await.unwrap(), AmendOutcome::Done);
    }
}

/// The root, and authorities that share the project `p`.
async fn mesh<const N: usize>() -> (Ledger, [Node; N]) {
    use GrantAction::{Administer, Delete, Issue, Push, Tag};
    let secret = NodeSecret::from_seed([99; 32]);
    let key = secret.key();
    let mut root = Ledger::open(Identity { secret, root: key, grant: RecordId::NONE }, [], Incarnation(1));
    let nodes: [Node; N] = std::array::from_fn(|number| {
        let secret = NodeSecret::from_seed([number as u8; 32]);
        let rights =
            [Push, Tag, Delete, Administer, Issue].map(|action| GrantRight { action, over: RightExtent::Everything });
        let grant = Grant {
            node: secret.key(),
            site: format!("site-{number}"),
            labels: [].into(),
            rights: rights.into_iter().collect(),
            ids: IdBlock::default(),
            not_before: at(0),
            not_after: at(u64::MAX),
            serial: 1,
            epoch: 0,
            any_rank: false,
        };
        let grant = root.grant(&grant, "root", at(1)).unwrap();
        let membership = MeshMembership::by(key, vec![root.set().get(&grant).unwrap()]).unwrap();
        let entropy = Arc::new(SimEntropy::new(Rng::from_seed(number as u64)));
        Node::open(SimDisk::new(), &Author::new(secret, membership, entropy))
    });
    nodes[0].site.project("p").await;
    for node in &nodes {
        node.ingest(root.set().iter().cloned().collect(), at(90)).await.unwrap();
        for (kind, value) in node.trust().levels(node.author.key()).due(&node.membership().grant) {
            let topic = Topic { scope: ScopeId::trust(root.mesh()), kind, key: RecordKey::hash(&node.author.key().0) };
            node.write_trust_record(topic, Some(value), at(90), act(2), None).await.unwrap();
        }
        nodes[0].hear(node).await;
    }
    for node in &nodes {
        node.hear(&nodes[0]).await;
    }
    (root, nodes)
}

/// Voids all that a thief wrote in the project, and tells one site.
async fn revoke(root: &mut Ledger, thief: &Node, told: &Node) {
    let lists = EndorsementLists { by: root.key(), list: 1, count: 0, digest: list_digest(&[]) };
    let verdict = Compromise { since: at(40), scopes: [(told.scope_id(), lists)].into(), endorsers: vec![] };
    let revocation = Revocation::new(Target::Node(thief.author.key()), RevocationVerdict::Compromised(verdict));
    let id = root.revoke(&revocation, "root", at(8000)).unwrap();
    told.ingest(vec![root.set().get(&id).unwrap()], at(90)).await.unwrap();
}

#[tokio::test]
async fn no_step_of_a_cut_shows_and_only_the_cut_is_left() {
    let (_, [hub, edge]) = mesh().await;
    let mut rows = Vec::new();
    for (round, name) in ["one", "two"].into_iter().enumerate() {
        let young = hub.counted().stamp;
        hub.churn(name, 60).await;
        hub.delete("one", 5500).await;
        hub.push("kept", &["latest"], 5600).await;
        assert_eq!(hub.write_cuts(hub.plan(young), at(90), &act(6000)).await.unwrap(), Some(0));
        edge.hear(&hub).await;
        let (before, old, names) = (hub.shown(), hub.everything(), hub.cut().await);
        let sent = hub.records_to_send(old.iter().map(|held| held.record.id()).collect()).unwrap();
        assert!(names > 2 * steps::STEP && sent.len() + names == old.len(), "{names}");
        edge.hear(&hub).await;
        for node in [&hub, &edge] {
            while node.step().await {
                assert_eq!(node.shown(), before);
            }
            assert_eq!(node.counted().aside, names as u64);
            node.pass_window().await;
            let (again, counts) = (node.ingest(old.clone(), at(90)).await.unwrap(), node.counted());
            assert_eq!((again.taken.len(), again.dropped.len()), (0, names));
            assert_eq!((counts.aside, counts.cuts, counts.suspect), (0, round as u64 + 1, None));
            rows.push(node.rows());
        }
    }
    assert!(rows[2] < rows[0] + 30 && rows[3] < rows[1] + 30, "{rows:?}");
}

#[tokio::test]
async fn a_revocation_undoes_a_forged_cut_with_the_bytes_and_the_order_of_arrival() {
    let (mut root, [hub, thief]) = mesh().await;
    hub.churn("one", 60).await;
    hub.site.link("p/a", "config", 50).await;
    hub.site.link("p/a", "layer", 50).await;
    let stored = Reference::Digest(hub.site.published(image("p/a")).await);
    let arrivals = async || hub.kept(0, 1000).unwrap().0.iter().map(|held| held.record.id()).collect::<Vec<_>>();
    let (before, order) = (hub.shown(), arrivals().await);
    thief.forge(&hub.everything(), &[]).await;
    hub.hear(&thief).await;
    hub.settle().await;
    assert_eq!(hub.shown(), (vec![], 0, 0));
    assert_eq!(hub.counted().suspect, Some(SuspectCuts { author: thief.author.key(), removed: 3 }));
    revoke(&mut root, &thief, &hub).await;
    hub.age_history(Vec::new(), hub.counted().stamp).await.unwrap();
    while hub.step().await {
        let (tags, manifests, conflicts) = hub.shown();
        assert!(tags.len() <= 1 && manifests <= 2 && conflicts == 0, "a deleted image is back: {tags:?}");
    }
    hub.settle().await;
    assert_eq!((hub.shown(), hub.counted().suspect), (before, None));
    assert!(arrivals().await.starts_with(&order));
    assert!(hub.manifest(&repository("p/a"), &stored).unwrap().is_some());
}

#[tokio::test]
async fn any_cut_leaves_the_set_that_a_ledger_has_and_can_be_undone() {
    for seed in 0..6 {
        let ((mut root, [hub, edge, thief]), mut rng) = (mesh().await, Rng::from_seed(seed));
        for time in 100..140 {
            let ((one, other), name) = ([(&hub, &edge), (&edge, &hub)][rng.index(2)], format!("m{}", rng.index(4)));
            match rng.index(5) {
                0 => one.hear(other).await,
                1 => one.delete(&name, time).await,
                _ => one.push(&name, &[["a", "b"][rng.index(2)]], time).await,
            }
        }
        hub.hear(&edge).await;
        let (before, records) = (hub.shown(), hub.everything());
        for _ in 0..2 {
            let mut some = |share| records.iter().filter(|_| rng.chance(share)).cloned().collect::<Vec<_>>();
            thief.forge(&some(0.3), &some(0.1)).await;
        }
        hub.hear(&thief).await;
        hub.settle().await;
        for held in records.iter().cloned().chain(hub.everything()).cycle().take(4 * records.len()) {
            root.take(held.record, held.value, at(100_000));
        }
        assert_eq!(hub.ids(), root.set().iter().map(|held| held.record.id()).collect(), "seed {seed}");
        revoke(&mut root, &thief, &hub).await;
        hub.settle().await;
        assert_eq!((hub.shown(), hub.counted().aside), (before, 0), "seed {seed}");
    }
}

#[tokio::test]
async fn an_image_that_a_revoked_cut_took_outlives_its_tag() {
    let (mut root, [hub, thief]) = mesh().await;
    hub.push("old", &["latest"], 20).await;
    let mut pushes = hub.everything();
    pushes.retain(|held| held.record.body().is_some_and(|body| body.kind == RecordKind::MANIFEST));
    thief.forge(&pushes, &[]).await;
    hub.hear(&thief).await;
    hub.settle().await;
    revoke(&mut root, &thief, &hub).await;
    hub.settle().await;
    hub.push("new", &["latest"], 9000).await;
    assert!(hub.artifact(&repository("p/a"), &Reference::Digest(blob("old"))).unwrap().is_some());
}

#[tokio::test]
async fn no_power_cut_in_a_cut_or_a_compaction_changes_what_is_shown() {
    let (_, [hub]) = mesh().await;
    hub.churn("one", 400).await;
    let (before, mut rng, mut halfway) = (hub.shown(), Rng::from_seed(1), 0);
    hub.acknowledge(u64::MAX).await.unwrap();
    let run = async |stop: Option<usize>| {
        let node = Node::open(hub.disk.kill(), &hub.author);
        let first = node.disk.op_count();
        stop.inspect(|after| node.disk.stop_after(first + after));
        let step = HistoryStep { in_touch: false, due: at(90), act: act(7000) };
        let _ = node.write_cuts(node.plan(u64::MAX), at(90), &act(6000)).await;
        let _ = node.age_history(Vec::new(), u64::MAX).await;
        while let Ok(Some(_)) = node.step_history(step.clone()).await {}
        (node.disk.op_count() - first, node)
    };
    let (operations, whole) = run(None).await;
    for part in 1..5 {
        let node = Node::open(run(Some(operations * part / 5)).await.1.disk.crash(&mut rng), &hub.author);
        halfway += u32::from(node.counted().aside > 0);
        assert_eq!(node.shown(), before);
        node.settle().await;
        assert_eq!((node.shown(), node.counted().erased), (before.clone(), 2000));
    }
    assert!(halfway >= 3);

    let length = |disk: &SimDisk| disk.file_system().file_len(Path::new(PATH)).unwrap().unwrap();
    // It stays open, so that only the operations of the start are counted.
    let started = Node::open(whole.disk.kill(), &hub.author);
    let compacted = started.disk.clone();
    assert!(length(&compacted) < length(&hub.disk) / 2, "{} of {}", length(&compacted), length(&hub.disk));
    for part in 1..12 {
        let disk = whole.disk.kill();
        disk.stop_after(compacted.op_count() * part / 12);
        let (fs, health, author, scope) = (disk.file_system(), Health::new(), hub.author.clone(), TaskScope::new());
        MetaStore::open(OpenMetaStore { fs, path: PATH.into(), cache: 1 << 24, sync: true, health, author, scope })
            .unwrap_err();
        assert_eq!(Node::open(disk.crash(&mut rng), &hub.author).shown(), before);
    }
}

#[tokio::test]
async fn a_late_index_keeps_its_child_and_a_late_tag_leaves_no_anchor() {
    let (_, [hub, ship]) = mesh().await;
    hub.push("child", &["latest"], 20).await;
    ship.hear(&hub).await;
    let (children, tags) = (vec![blob("child")], vec![tag("index"), tag("latest")]);
    ship.site.published(PublishManifest { children, tags, sparse: true, ..manifest("p/a", "index") }).await;
    hub.delete("child", 30).await;
    hub.churn("one", 60).await;
    hub.cut().await;
    hub.pass_window().await;
    for (one, other) in [(&ship, &hub), (&hub, &ship)] {
        one.hear(other).await;
        one.settle().await;
        assert!(one.artifact(&repository("p/a"), &Reference::Digest(blob("child"))).unwrap().is_some());
    }
    assert_eq!(hub.ids(), ship.ids());
    hub.churn("two", 60).await;
    hub.cut().await;
    hub.settle().await;
    assert_eq!(hub.tag_history(&repository("p/a"), &tag("latest"), 9).unwrap().len(), 1);
}

#[tokio::test]
async fn sites_that_reach_one_version_by_different_lines_are_in_no_conflict() {
    let (_, [hub, edge]) = mesh().await;
    hub.push("old", &["latest"], 20).await;
    hub.push("new", &["latest"], 30).await;
    edge.push("new", &["latest"], 40).await;
    hub.hear(&edge).await;
    assert!(hub.conflicts(9).unwrap().is_empty());
}

#[tokio::test]
async fn an_untagged_image_keeps_its_age_and_a_deleted_one_loses_its_labels() {
    let (_, [hub]) = mesh().await;
    for (name, time) in [("untagged", 20), ("deleted", 40)] {
        hub.push(name, &["moved"], time).await;
    }
    // A delete takes the labels that it knows. Those of another site can arrive after it.
    hub.delete("deleted", 60).await;
    let scope = hub.scope_id();
    for (name, label) in [("deleted", 1), ("deleted", 2), ("untagged", 1)] {
        let key = LabelAssignmentKey { repository: repository("p/a"), digest: blob(name), label }.to_key();
        hub.change(Write::Put(
            Topic { scope, kind: RecordKind::LABELLED, key },
            LabelAssignment { at: at(50) }.to_bytes(),
        ))
        .await;
    }
    // Of the deleted entries, the latest stays.
    for (name, deleted) in [("one", 2), ("two", 1)] {
        hub.churn(name, 60).await;
        hub.cut().await;
        hub.pass_window().await;
        let labels = hub.entries(1, 1000).unwrap();
        assert_eq!((labels.len(), labels.iter().filter(|entry| entry.value.is_some()).count()), (1 + deleted, 1));
    }
    assert!(hub.untagged(&repository("p/a"), None, 9).unwrap().items.contains(&(blob("untagged"), at(40))));
}

#[tokio::test]
async fn a_deleted_project_goes_whole_unless_it_is_restored_first() {
    let (_, [hub]) = mesh().await;
    hub.push("early", &["early"], 20).await;
    hub.churn("one", 60).await;
    let close = Write::Close { project: "p".parse().unwrap(), full: true };
    hub.change(close.clone()).await;
    let plan = hub.plan(u64::MAX);
    hub.change(Write::Reopen("p".parse().unwrap())).await;
    assert_eq!(hub.write_cuts(plan, at(90), &act(6000)).await.unwrap(), None);
    hub.change(close).await;
    assert_eq!(hub.cut().await, 304);
    while hub.step().await {
        assert!(!hub.closed_projects(1).unwrap()[0].unseen);
    }
    hub.settle().await;
}

#[tokio::test]
async fn records_that_format_8_received_newest_first_can_be_cut() {
    let (_, [hub, edge]) = mesh().await;
    hub.churn("one", 60).await;
    edge.hear(&hub).await;
    edge.write(|writing| writing.tables.late_arrivals.remove_below(&[])).await.unwrap();
    edge.put_setting(tables::FORMAT_SETTING, b"8".to_vec()).await.unwrap();
    let edge = Node::open(edge.disk.kill(), &edge.author);
    assert_eq!(edge.cut().await, 300);
    edge.settle().await;
    assert_eq!(edge.shown(), hub.shown());
}

#[tokio::test]
async fn delete_that_is_cut_before_a_follower_reads_it_stays_in_the_listing_changes() {
    let (_, [hub, edge]) = mesh().await;
    hub.push("gone", &["old"], 50).await;
    edge.hear(&hub).await;
    let cursor = edge.last_cursor().unwrap();
    edge.take_listing_changes();
    hub.delete("gone", 60).await;
    hub.churn("stays", 60).await;
    edge.hear(&hub).await;
    hub.cut().await;
    edge.hear(&hub).await;
    edge.settle().await;

    let gone = (repository("p/a"), blob("gone"));
    let is_about = |held: &StoredRecord| held.record.body().unwrap().key.as_manifest().as_ref() == Some(&gone);
    edge.feed(cursor).drain(&mut |_, held| assert!(!is_about(held), "the cut left the delete")).await.unwrap();
    assert!(edge.take_listing_changes().images.contains(&gone));
}

#[tokio::test]
async fn deferred_records_are_synced_before_anything_relies_on_them() {
    let (root, [hub, edge]) = mesh().await;
    // A site's first line comes with a statement of its level, which is never deferred.
    hub.push("first", &["new"], 20).await;
    hub.push("second", &["new"], 30).await;
    edge.hear(&hub).await;
    let survives = async || Node::open(edge.disk.kill(), &edge.author).ids() == edge.ids();
    let receive = async || {
        let (known, mut records) = (edge.ids(), hub.everything());
        records.retain(|held| !known.contains(&held.record.id()));
        assert!(!edge.ingest_deferred(records, at(90)).await.unwrap().taken.is_empty());
    };
    for (cause, time) in ["barrier", "idle intent", "stored image", "deleted tag", "other kind"].into_iter().zip(100..)
    {
        edge.push("here", &["prod"], 10 * time).await;
        hub.hear(&edge).await;
        hub.push(cause, &["new"], 10 * time + 1).await;
        receive().await;
        assert!(!survives().await, "{cause}");
        match cause {
            "barrier" => edge.sync_records().await.unwrap(),
            "idle intent" => edge.hear(&hub).await,
            "stored image" => {
                hub.push(cause, &["prod"], 10 * time + 2).await;
                receive().await;
            }
            "deleted tag" => {
                hub.delete(cause, 10 * time + 2).await;
                receive().await;
            }
            _ => drop(edge.ingest_deferred(root.set().iter().cloned().collect(), at(90)).await.unwrap()),
        }
        assert!(survives().await, "{cause}");
    }
}
