//! Guarantees specific to the embedded engine: durability, group commit, and behaviour on disk failures.

mod deferred;
mod levels;
mod size;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::workers::TaskScope;
use protocol::identity::NodeSecret;
use protocol::io::{Access, FileSystem};
use protocol::record::value::{self, ProjectLife, ProjectSettings, Value};
use protocol::record::{HybridTime, Incarnation, ScopeId, StoredRecord};
use protocol::view::Topic;
use protocol::{ContentRoot, Digest, ProjectName, RepositoryName, Timestamp};

use super::memory_disk::MemoryDisk;
use super::records::NumberRow;
use super::{MetaStore, OpenMetaStore, SnapshotFolder, records};
use crate::Health;
use crate::meta::{AuditContext, Author, LinkBlob, MetaError, PublishOutcome, StoredProject};

const PATH: &str = "/data/meta.redb";
const SNAPSHOTS: &str = "/data/snapshots";

/// Returns the test author, with fresh randomness at each start.
fn author() -> Author {
    Author::root(NodeSecret::from_seed([7; 32]), Arc::new(base::os::RealEntropy))
}

struct Node {
    meta: MetaStore,
    health: Health,
    scope: TaskScope,
}

impl Node {
    fn open(disk: &MemoryDisk) -> Self {
        Self::try_open(disk, PATH).unwrap()
    }

    fn try_open(disk: &MemoryDisk, path: &str) -> Result<Self, MetaError> {
        let (health, scope) = (Health::new(), TaskScope::new());
        let options = OpenMetaStore {
            fs: Arc::new(disk.clone()),
            path: path.into(),
            cache: 1 << 20,
            sync: true,
            health: health.clone(),
            author: author(),
            scope: scope.clone(),
        };
        Ok(Self { meta: MetaStore::open(options)?, health, scope })
    }

    /// Opens a node and creates the project that [`link`] uses.
    async fn with_project(disk: &MemoryDisk) -> Self {
        let node = Self::open(disk);
        let name = ProjectName::library();
        let project = StoredProject { name, public: true, sparse: false, created: act().at };
        node.meta.create_project(project, act()).await.unwrap();
        node
    }

    async fn close(self) {
        let Self { meta, scope, .. } = self;
        drop(meta);
        assert_eq!(scope.stop(Duration::from_secs(10)).await, 0, "the writer ended");
    }

    fn has(&self, n: usize) -> bool {
        self.meta.blob(&repository(), &blob(n)).unwrap().is_some()
    }

    /// Links many blobs concurrently, each in its own task, and returns the results in order.
    async fn link_many(&self, numbers: std::ops::Range<usize>) -> Vec<Result<bool, MetaError>> {
        let tasks: Vec<_> = numbers
            .map(|n| {
                let (meta, scope) = (self.meta.clone(), self.scope.clone());
                async move { scope.run("test", async move { meta.link_blob(link(n)).await }).await.unwrap() }
            })
            .collect();
        join_all(tasks).await
    }
}

/// Waits for all of them at the same time.
async fn join_all<T>(futures: Vec<impl Future<Output = T>>) -> Vec<T> {
    let mut waiting: Vec<_> = futures.into_iter().map(|future| (Box::pin(future), None)).collect();
    std::future::poll_fn(|context| {
        for (future, answer) in &mut waiting {
            if answer.is_none()
                && let std::task::Poll::Ready(value) = future.as_mut().poll(context)
            {
                *answer = Some(value);
            }
        }
        if waiting.iter().all(|(_, answer)| answer.is_some()) {
            return std::task::Poll::Ready(());
        }
        std::task::Poll::Pending
    })
    .await;
    waiting.into_iter().filter_map(|(_, answer)| answer).collect()
}

fn act() -> AuditContext {
    AuditContext { actor: "tester".into(), at: Timestamp(1), request: "r".into(), via: Default::default() }
}

fn repository() -> RepositoryName {
    "library/a".parse().unwrap()
}

fn blob(n: usize) -> Digest {
    Digest::sha256(&n.to_be_bytes())
}

fn link(n: usize) -> LinkBlob {
    let (repository, digest, root) = (repository(), blob(n), ContentRoot([0; 32]));
    LinkBlob { repository, project: None, digest, size: 8, root, lease: Timestamp(100), act: act(), quota: None }
}

#[tokio::test]
async fn what_was_answered_survives_a_reopen() {
    let disk = MemoryDisk::default();
    let node = Node::with_project(&disk).await;
    assert!(node.meta.link_blob(link(1)).await.unwrap());
    let counts = node.meta.counts().unwrap();
    // Copy the file as a crash leaves it, without closing.
    let crashed = disk.bytes(Path::new(PATH));
    node.close().await;
    for bytes in [disk.bytes(Path::new(PATH)), crashed] {
        disk.put(Path::new(PATH), bytes);
        let node = Node::open(&disk);
        assert!(node.has(1));
        assert_eq!(node.meta.counts().unwrap(), counts);
        node.close().await;
    }
}

#[tokio::test]
async fn a_database_left_half_made_is_made_again() {
    let disk = MemoryDisk::default();
    let new = format!("{PATH}.new");
    for half in [Vec::new(), vec![0; 5000]] {
        disk.put(Path::new(&new), half);
        let node = Node::with_project(&disk).await;
        node.close().await;
        assert!(disk.file_len(Path::new(&new)).unwrap().is_none());
        disk.remove_file(Path::new(PATH)).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_waiting_intents_share_a_commit() {
    let disk = MemoryDisk::default();
    let node = Node::with_project(&disk).await;
    disk.dials.sync_takes.store(5, Ordering::SeqCst);
    let before = disk.dials.syncs.load(Ordering::SeqCst);
    let answers = node.link_many(0..200).await;
    assert!(answers.iter().all(|answer| matches!(answer, Ok(true))));
    // Two syncs make one commit.
    let commits = (disk.dials.syncs.load(Ordering::SeqCst) - before) / 2;
    assert!((1..50).contains(&commits), "{commits} commits for 200 intents");
    assert_eq!(node.meta.counts().unwrap().blobs, 200);
    node.close().await;
}

#[tokio::test]
async fn an_intent_that_writes_nothing_costs_no_sync() {
    let disk = MemoryDisk::default();
    let node = Node::with_project(&disk).await;
    node.meta.link_blob(link(1)).await.unwrap();
    let before = disk.dials.syncs.load(Ordering::SeqCst);
    let absent = LinkBlob { repository: "nowhere/a".parse().unwrap(), ..link(2) };
    assert!(!node.meta.link_blob(absent).await.unwrap());
    assert!(node.meta.hold_blob(&repository(), &blob(1), Timestamp(50), Timestamp(90)).await.unwrap().is_some());
    assert_eq!(disk.dials.syncs.load(Ordering::SeqCst), before);
    node.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_intent_leaves_its_group_whole() {
    let disk = MemoryDisk::default();
    let node = Node::with_project(&disk).await;
    // Damage the row of one blob, in a transaction of its own.
    node.meta.link_blob(link(7)).await.unwrap();
    node.meta.queue.write(0, |writing| writing.tables.held.put_raw(&blob(7).to_key(), b"\x09")).await.unwrap();
    let before = node.meta.counts().unwrap();
    disk.dials.sync_takes.store(20, Ordering::SeqCst);
    let syncs = disk.dials.syncs.load(Ordering::SeqCst);
    let answers = node.link_many(0..20).await;
    for (n, answer) in answers.iter().enumerate() {
        match answer {
            Ok(true) => assert!(n != 7 && node.has(n)),
            Err(MetaError::Damaged(what)) => assert!(n == 7 && what.contains("held_1"), "{n}: {what}"),
            other => panic!("{n}: {other:?}"),
        }
    }
    assert!((disk.dials.syncs.load(Ordering::SeqCst) - syncs) / 2 < 19, "they shared commits");
    let after = node.meta.counts().unwrap();
    assert_eq!((after.blobs, after.bytes), (before.blobs + 19, before.bytes + 19 * 8));
    assert_eq!(after.candidates, before.candidates + 19);
    assert!(node.health.read_only().is_none(), "one row is damaged, not the disk");
    node.close().await;
}

#[tokio::test]
async fn an_intent_that_meets_damage_after_its_first_write_leaves_no_trace() {
    let disk = MemoryDisk::default();
    let node = Node::with_project(&disk).await;
    let half = node.meta.queue.write(0, |writing| -> Result<(), _> {
        writing.link_blob(&link(1))?;
        Err(super::failure::Failure::Damaged("for the test".into()))
    });
    let whole = node.meta.link_blob(link(2));
    let both = async { (half.await, whole.await) };
    assert!(matches!(both.await, (Err(MetaError::Damaged(_)), Ok(true))));
    assert!(!node.has(1) && node.has(2));
    assert_eq!(node.meta.counts().unwrap().bytes, 8);
    node.close().await;
}

#[tokio::test]
async fn a_failed_sync_turns_read_only_and_is_never_retried() {
    for failing in [1, 2] {
        let disk = MemoryDisk::default();
        let node = Node::with_project(&disk).await;
        node.meta.link_blob(link(1)).await.unwrap();
        disk.dials.fail_sync_in.store(failing, Ordering::SeqCst);
        assert!(matches!(node.meta.link_blob(link(2)).await, Err(MetaError::ReadOnly(_))));
        assert!(node.health.read_only().is_some());
        let (syncs, writes) = (disk.dials.syncs.load(Ordering::SeqCst), disk.dials.writes.load(Ordering::SeqCst));
        assert!(matches!(node.meta.link_blob(link(3)).await, Err(MetaError::ReadOnly(_))));
        assert!(node.has(1), "reads go on");
        assert_eq!(node.meta.counts().unwrap().projects, 1);
        node.close().await;
        assert_eq!(disk.dials.syncs.load(Ordering::SeqCst), syncs, "no sync after the failed one");
        assert_eq!(disk.dials.writes.load(Ordering::SeqCst), writes, "and nothing written");
        let node = Node::open(&disk);
        assert!(node.has(1) && !node.has(3), "a restart recovers");
        assert!(node.meta.link_blob(link(3)).await.unwrap());
        node.close().await;
    }
}

#[tokio::test]
async fn writes_are_refused_once_anything_failed() {
    let disk = MemoryDisk::default();
    let node = Node::with_project(&disk).await;
    node.health.fail("a blob could not be synced");
    match node.meta.link_blob(link(1)).await {
        Err(MetaError::ReadOnly(why)) => assert!(why.contains("a blob")),
        other => panic!("{other:?}"),
    }
    assert!(!node.has(1));
    node.close().await;
}

#[tokio::test]
async fn a_full_disk_is_told_before_the_engine_meets_it() {
    let disk = MemoryDisk::default();
    let node = Node::with_project(&disk).await;
    disk.dials.used.store((1 << 40) - 1000, Ordering::SeqCst);
    assert!(matches!(node.meta.link_blob(link(1)).await, Err(MetaError::Full)));
    assert!(node.health.read_only().is_none());
    disk.dials.used.store(0, Ordering::SeqCst);
    assert!(node.meta.link_blob(link(1)).await.unwrap(), "room was made");
    disk.dials.full.store(true, Ordering::SeqCst);
    assert!(matches!(node.meta.link_blob(link(2)).await, Err(MetaError::Full)), "met all the same");
    assert!(node.health.read_only().is_some(), "not even opened again: then the engine is done for");
    assert!(node.has(1) && !node.has(2));
    node.close().await;
}

#[tokio::test]
async fn a_write_without_room_fails_its_group_and_nothing_after_it() {
    let (mut met, mut nth) = (true, 0);
    while met {
        nth += 1;
        let disk = MemoryDisk::default();
        let node = Node::with_project(&disk).await;
        assert!(node.meta.link_blob(link(1)).await.unwrap());
        let old = node.meta.shared.begin_read().unwrap();
        disk.dials.full_write_in.store(nth, Ordering::SeqCst);
        let answer = node.meta.link_blob(link(2)).await;
        met = disk.dials.full_write_in.swap(0, Ordering::SeqCst) == 0;
        match answer {
            Err(MetaError::Full) => assert!(met),
            // A write the engine can do without.
            Ok(linked) => assert!(linked),
            Err(other) => panic!("{nth}: {other:?}"),
        }
        drop(old);
        assert_eq!(node.health.read_only(), None, "{nth}");
        assert!(node.has(1), "{nth}: reads go on");
        assert!(node.meta.link_blob(link(3)).await.unwrap(), "{nth}: and so do writes");
        let counts = node.meta.counts().unwrap();
        node.close().await;
        let node = Node::open(&disk);
        assert!(node.has(1) && node.has(3), "{nth}");
        assert_eq!(node.meta.counts().unwrap(), counts, "{nth}");
        node.close().await;
    }
    assert!(nth > 2, "{nth}: some writes were met");
}

#[tokio::test]
async fn a_group_without_room_goes_in_smaller_ones() {
    let disk = MemoryDisk::default();
    let node = Node::with_project(&disk).await;
    // The first write commits alone. The others queue during its sync and form a group.
    disk.dials.sync_takes.store(20, Ordering::SeqCst);
    disk.dials.used.store((1 << 40) - super::writer::room_for(3, 0), Ordering::SeqCst);
    for (n, answer) in node.link_many(0..40).await.into_iter().enumerate() {
        assert!(answer.unwrap(), "{n}");
    }
    disk.dials.used.store((1 << 40) - super::writer::room_for(1, 0) + 1, Ordering::SeqCst);
    assert!(node.link_many(40..50).await.iter().all(|answer| matches!(answer, Err(MetaError::Full))));
    assert!(node.health.read_only().is_none());
    node.close().await;
}

#[tokio::test]
async fn a_newer_format_is_refused() {
    let disk = MemoryDisk::default();
    let node = Node::with_project(&disk).await;
    node.meta.put_setting(super::FORMAT_SETTING, (super::FORMAT + 1).to_string().into_bytes()).await.unwrap();
    node.close().await;
    match Node::try_open(&disk, PATH).map(|_| ()) {
        Err(MetaError::Engine(why)) => {
            assert!(why.contains(&format!("format {}", super::FORMAT + 1)) && why.contains("newer"), "{why}")
        }
        other => panic!("{other:?}"),
    }
}

/// An older version stores and forwards, unread, a record in a newer format. After the upgrade the record takes effect
/// without being sent again.
#[tokio::test]
async fn what_an_older_version_carried_unread_counts_after_the_upgrade() {
    for has_place in [true, false] {
        let disk = MemoryDisk::default();
        let node = Node::with_project(&disk).await;
        let name: ProjectName = "later".parse().unwrap();
        let said = name.clone();
        let carry = move |writing: &mut super::writing::Writing<'_>| {
            let scope = ScopeId::project(writing.trust.mesh(), &said, &[1; 16]);
            let life = ProjectLife::Open(ProjectSettings::new(act().at, true, false));
            let value = Value::Project(value::ProjectValue { name: said.clone(), nonce: [1; 16], life }).encode();
            let record =
                writing.author.write(&mut writing.author_state, Topic::project(scope), Some(&value), &[], &act());
            let record = record.unwrap();
            writing.keep(&record, Some(&value))?;
            if !has_place {
                // With an unknown format, even the topic is unknown.
                let row: NumberRow = writing.tables.numbers.promised(&record.id().0)?;
                writing.tables.kept.remove(&records::version(&row.place.unwrap(), row.number))?;
                writing.tables.numbers.put(&record.id().0, &NumberRow { place: None, ..row })?;
            }
            Ok(())
        };
        node.meta.write(carry).await.unwrap();
        node.close().await;
        let node = Node::open(&disk);
        assert_eq!(node.meta.project(&name).unwrap(), None, "it is no news to the same version");
        node.meta.put_setting(super::PROGRAM_SETTING, b"0.0.1".into()).await.unwrap();
        node.close().await;
        let node = Node::open(&disk);
        assert!(node.meta.project(&name).unwrap().is_some(), "{has_place}");
        let report = crate::meta::check::rows_follow_records(&node.meta).await.unwrap();
        assert_eq!(report.differences, [""; 0]);
        node.close().await;
    }
}

#[tokio::test]
async fn what_was_written_before_the_first_release_is_refused() {
    for format in ["1", "2", "3", "4"] {
        let disk = MemoryDisk::default();
        let node = Node::with_project(&disk).await;
        node.meta.put_setting(super::FORMAT_SETTING, format.into()).await.unwrap();
        node.close().await;
        match Node::try_open(&disk, PATH).map(|_| ()) {
            Err(MetaError::Engine(why)) => {
                assert!(why.contains(&format!("format {format}")) && why.contains("rebuild-index"), "{why}");
            }
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test]
async fn after_stop_the_queue_is_emptied_and_closed() {
    let disk = MemoryDisk::default();
    let node = Node::with_project(&disk).await;
    disk.dials.sync_takes.store(10, Ordering::SeqCst);
    let (meta, stop) = (node.meta.clone(), node.scope.clone());
    let mut late = Box::pin(meta.link_blob(link(1)));
    // Queued, not answered.
    std::future::poll_fn(|context| std::task::Poll::Ready(late.as_mut().poll(context).is_ready())).await;
    assert_eq!(stop.stop(Duration::from_secs(10)).await, 0);
    assert!(late.await.unwrap(), "what was queued is done");
    assert!(matches!(node.meta.link_blob(link(2)).await, Err(MetaError::Engine(_))));
    assert!(node.has(1));
}

/// Returns the positions and times of the records, oldest first.
fn positions(node: &Node) -> Vec<(Incarnation, u64, HybridTime)> {
    let all = node.meta.records(None, 1000).unwrap().items;
    let place = |held: &StoredRecord| held.record.body().unwrap().position;
    let mut told: Vec<_> =
        all.iter().map(|held| (held.record.time(), place(held))).map(|(t, p)| (p.incarnation, p.seq, t)).collect();
    told.sort_by_key(|(_, _, time)| *time);
    told
}

async fn make(node: &Node, name: &str) {
    let project = StoredProject { name: name.parse().unwrap(), public: true, sparse: false, created: act().at };
    assert!(node.meta.create_project(project, act()).await.unwrap());
}

#[tokio::test]
async fn places_and_times_go_on_over_a_restart_and_anew_from_a_copy() {
    let disk = MemoryDisk::default();
    let node = Node::with_project(&disk).await;
    make(&node, "a").await;
    node.meta.snapshot(Path::new(SNAPSHOTS), Timestamp(1), 1).unwrap();
    let snapshot = SnapshotFolder::read(&disk, Path::new(SNAPSHOTS)).unwrap().newest_intact().unwrap();
    snapshot.write_database(&disk.open(Path::new("/data/copy"), Access::Create).unwrap()).unwrap();
    let crashed = disk.bytes(Path::new(PATH));
    node.close().await;
    disk.put(Path::new(PATH), crashed);
    let node = Node::open(&disk);
    make(&node, "b").await;
    let told = positions(&node);
    assert_eq!(told.iter().map(|(_, seq, _)| *seq).collect::<Vec<_>>(), [1, 2, 3]);
    assert!(told.windows(2).all(|pair| pair[0].0 == pair[1].0 && pair[0].2 < pair[1].2), "{told:?}");
    node.close().await;
    // The copy does not know of b, and must not reuse its position.
    let node = Node::try_open(&disk, "/data/copy").unwrap();
    make(&node, "c").await;
    let after = positions(&node);
    assert_eq!(after[..2], told[..2]);
    assert!(after[2].0 != told[2].0 && after[2].1 == 1 && after[2].2 > told[1].2, "{after:?}");
    node.close().await;
}

#[tokio::test]
async fn a_file_put_back_from_before_the_audit_log_begins_a_new_incarnation() {
    let disk = MemoryDisk::default();
    let node = Node::with_project(&disk).await;
    node.close().await;
    for (last_event, same) in [(1, true), (3, false), (4, true)] {
        let (health, scope) = (Health::new(), TaskScope::new());
        let options = OpenMetaStore {
            fs: Arc::new(disk.clone()),
            path: PATH.into(),
            cache: 1 << 20,
            sync: true,
            health: health.clone(),
            author: author(),
            scope: scope.clone(),
        };
        let node = Node { meta: MetaStore::open_after(options, last_event).unwrap(), health, scope };
        make(&node, &format!("p{last_event}{same}")).await;
        let told = positions(&node);
        let [.., before, last] = &told[..] else { panic!("{told:?}") };
        assert_eq!(before.0 == last.0, same, "{last_event}: {told:?}");
        // As if its events had been delivered.
        node.meta.acknowledge(99).await.unwrap();
        node.close().await;
    }
}

#[tokio::test]
async fn records_of_another_node_are_not_gone_on_with() {
    let disk = MemoryDisk::default();
    let node = Node::with_project(&disk).await;
    node.close().await;
    let secret = NodeSecret::from_seed([8; 32]);
    let options = OpenMetaStore {
        fs: Arc::new(disk.clone()),
        path: PATH.into(),
        cache: 1 << 20,
        sync: true,
        health: Health::new(),
        author: Author::root(secret, Arc::new(base::os::RealEntropy)),
        scope: TaskScope::new(),
    };
    match MetaStore::open(options).map(|_| ()) {
        Err(MetaError::Engine(why)) => assert!(why.contains("from the same node"), "{why}"),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_damaged_record_is_told_with_its_table() {
    let disk = MemoryDisk::default();
    let node = Node::with_project(&disk).await;
    let held = node.meta.records(None, 1).unwrap().items.remove(0);
    // The first thing that got a number.
    let number = 1_u64.to_be_bytes();
    let whole = node.meta.shared.view().unwrap().records().unwrap().raw(&number).unwrap().unwrap();
    for at in (0..whole.len()).step_by(7) {
        for cut in [false, true] {
            let mut row = whole.to_vec();
            row[at] ^= 1;
            row.truncate(if cut { at } else { row.len() });
            node.meta.queue.write(0, move |writing| writing.tables.records.put_raw(&number, &row)).await.unwrap();
            let told = node.meta.records(None, 1);
            // The signature is not checked again.
            let signature = (4 + held.record.as_bytes().len() - 64..4 + held.record.as_bytes().len()).contains(&at);
            match told {
                Err(MetaError::Damaged(what)) => assert!(what.contains("records_1"), "{what}"),
                other => assert!(signature && !cut, "{at} {cut}: {other:?}"),
            }
        }
    }
    node.close().await;
}

#[tokio::test]
async fn as_many_publications_at_once_succeed_as_the_quota_has_room_for() {
    let (disk, test_disk) = (MemoryDisk::default(), crate::uploads::testing::TestDisk::new());
    let node = Node::with_project(&disk).await;
    let blobs = Arc::new(crate::blobs::memory::MemoryBlobs::new(Arc::new(test_disk.clock.clone())));
    let store = test_disk.store(Arc::new(node.meta.clone()), blobs);
    // Each manifest adds ten bytes, and all share one ten-byte blob.
    let shared = LinkBlob { size: 10, ..link(0) };
    assert!(node.meta.link_blob(shared.clone()).await.unwrap());
    let publish = |n: usize| {
        let mut publish = crate::meta::contract::manifest("library/app", &format!("manifest{n:02}"));
        let needed = crate::meta::Needed { digest: shared.digest, size: 10 };
        (publish.repository, publish.blobs, publish.quota) = (shared.repository.clone(), vec![needed], Some(215));
        store.publish(publish)
    };
    let outcomes = join_all((0..64).map(publish).collect()).await;
    let outcomes: Vec<_> = outcomes.into_iter().map(Result::unwrap).collect();
    let done = outcomes.iter().filter(|outcome| matches!(outcome, PublishOutcome::Done { created: true })).count();
    let over = PublishOutcome::OverQuota { used: 210, adds: 10, limit: 215 };
    assert_eq!((done, outcomes.iter().filter(|outcome| **outcome == over).count()), (20, 44));
    assert_eq!(node.meta.project_bytes(&ProjectName::library()).unwrap(), 210);
    let report = crate::meta::check::rows_follow_records(&node.meta).await.unwrap();
    assert_eq!(report.differences, [""; 0]);
    node.close().await;
}
