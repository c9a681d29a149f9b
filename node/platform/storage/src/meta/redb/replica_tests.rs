//! Tests of replicas, over a log in memory.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use base::cost::Mutex;
use base::os::scratch::Scratch;
use base::os::{RealDisk, RealEntropy};
use base::workers::TaskScope;
use protocol::Timestamp;
use protocol::identity::NodeSecret;
use protocol::io::{Access, FileSystem};
use protocol::record::Incarnation;
use protocol::trust::Grant;

use super::memory_disk::MemoryDisk;
use super::{ClusterLog, LogPosition, MetaStore, NewestMark, OpenMetaStore, mark_as_copy};
use crate::Health;
use crate::audit::handle::anchor;
use crate::audit::verify::verify_now;
use crate::audit::{AuditDraft, AuditEvent, AuditLog, AuditResource, EventType, PurgeRules};
use crate::meta::{AuditContext, Author, MetaError, Operation};

const PATH: &str = "/data/meta.redb";

/// A log that takes an entry only at its end. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(in crate::meta) struct MemoryLog {
    entries: Arc<Mutex<Vec<Vec<u8>>>>,
    loses_answer: Arc<Mutex<bool>>,
}

impl ClusterLog for MemoryLog {
    fn append(&self, after: LogPosition, changes: &[u8]) -> Result<LogPosition, String> {
        self.confirm(after)?;
        self.entries.lock().push(changes.to_vec());
        if std::mem::take(&mut *self.loses_answer.lock()) { Err("no answer".into()) } else { Ok(self.head()) }
    }

    fn confirm(&self, position: LogPosition) -> Result<(), String> {
        if position == self.head() { Ok(()) } else { Err("deposed".into()) }
    }
}

impl MemoryLog {
    /// A log with its leader, whose file is on `disk`, and a follower.
    pub(in crate::meta) fn with_replicas(disk: &MemoryDisk) -> (Self, MetaStore, MetaStore) {
        let (log, leader, follower) = (Self::default(), replica(disk), replica(&MemoryDisk::default()));
        leader.begin_log(log.head(), &[], "/data/audit".as_ref()).unwrap();
        let mut chunks = rows(&leader).into_iter();
        follower.install(None, || Ok(chunks.next())).unwrap();
        log.promote(&leader);
        (log, leader, follower)
    }

    fn head(&self) -> LogPosition {
        LogPosition { seq: self.entries.lock().len() as u64, ..LogPosition::default() }
    }

    pub(in crate::meta) fn catch_up(&self, meta: &MetaStore) {
        let (own, head) = (meta.replica_state().borrow().position.unwrap(), self.head());
        meta.apply(own, &self.entries.lock()[own.seq as usize..], head).unwrap();
    }

    pub(in crate::meta) fn promote(&self, meta: &MetaStore) {
        self.catch_up(meta);
        meta.promote(self.head().seq, Box::new(self.clone())).unwrap();
    }
}

/// All rows of a replica.
pub(in crate::meta) fn rows(meta: &MetaStore) -> Vec<Vec<u8>> {
    let mut chunks = Vec::new();
    let keep = |chunk| {
        chunks.push(chunk);
        Ok(())
    };
    meta.checkpoint().unwrap().export(keep).unwrap();
    chunks
}

fn options(disk: &MemoryDisk) -> OpenMetaStore {
    let (fs, health, scope) = (Arc::new(disk.clone()), Health::new(), TaskScope::new());
    let author = Author::root(NodeSecret::from_seed([7; 32]), Arc::new(RealEntropy));
    OpenMetaStore { fs, path: PATH.into(), cache: 1 << 20, sync: true, health, author, scope }
}

fn replica(disk: &MemoryDisk) -> MetaStore {
    MetaStore::open_replica(options(disk), 0).unwrap()
}

/// The disk as a killed process leaves it.
fn after_kill(disk: &MemoryDisk) -> MemoryDisk {
    let copy = MemoryDisk::default();
    copy.put(PATH.as_ref(), disk.bytes(PATH.as_ref()));
    copy
}

#[tokio::test]
async fn a_deposed_leader_acknowledges_nothing() {
    for changes_rows in [true, false] {
        let (log, old, new) = MemoryLog::with_replicas(&MemoryDisk::default());
        assert!(matches!(new.put_setting("a", vec![1]).await, Err(MetaError::Unavailable(_))));
        log.promote(&new);
        let outcome = old.put_locals(vec![("a".into(), changes_rows.then(Vec::new))]).await;
        assert!(matches!(outcome, Err(MetaError::Unavailable(cause)) if cause == "deposed"));
        assert!(old.is_follower());
        log.catch_up(&old);
        assert!(rows(&old) == rows(&new));
    }
}

#[tokio::test]
async fn the_log_brings_back_what_a_lost_answer_or_a_kill_left_out() {
    let disk = MemoryDisk::default();
    let (log, leader, _) = MemoryLog::with_replicas(&disk);
    leader.put_setting("acknowledged", vec![1]).await.unwrap();
    *log.loses_answer.lock() = true;
    leader.put_setting("in doubt", vec![2]).await.unwrap_err();
    for meta in [replica(&after_kill(&disk)), leader] {
        assert_eq!(meta.setting("in doubt").unwrap(), None);
        log.catch_up(&meta);
        assert_eq!(meta.setting("acknowledged").unwrap(), Some(vec![1]));
        assert_eq!(meta.setting("in doubt").unwrap(), Some(vec![2]));
    }
}

#[tokio::test]
async fn a_leader_whose_disk_was_full_follows_again_from_its_last_sync() {
    let disk = MemoryDisk::default();
    let (log, leader, _) = MemoryLog::with_replicas(&disk);
    leader.put_setting("acknowledged", vec![1]).await.unwrap();
    let resets = leader.resets();
    disk.dials.full_write_in.store(1, Ordering::SeqCst);
    leader.sync_replica().unwrap_err();
    assert!(leader.is_follower() && resets.has_changed().unwrap());
    log.promote(&leader);
    assert_eq!(leader.setting("acknowledged").unwrap(), Some(vec![1]));
}

#[tokio::test]
async fn a_follower_learns_of_a_new_site() {
    let (log, leader, follower) = MemoryLog::with_replicas(&MemoryDisk::default());
    log.catch_up(&follower);
    let [root, site] = [7, 8].map(|seed| NodeSecret::from_seed([seed; 32]));
    let grant = Grant::of_first_site(site.key(), "shop".into(), Timestamp(1));
    let grant = grant.by_root(&root, Incarnation(1), Timestamp(1), Vec::new()).unwrap();
    leader.ingest(vec![grant], Timestamp(1)).await.unwrap();
    log.catch_up(&follower);
    assert_eq!(follower.trust().grants_of(&site.key()).count(), 1);
}

#[tokio::test]
async fn a_checkpoint_replaces_all_rows_or_none() {
    let (log, leader, follower) = MemoryLog::with_replicas(&MemoryDisk::default());
    leader.put_locals(vec![("old".into(), Some(vec![1]))]).await.unwrap();
    log.catch_up(&follower);
    leader.put_locals(vec![("old".into(), None), ("large".into(), Some(vec![2; 1 << 20]))]).await.unwrap();
    let (before, resets, chunks) = (rows(&follower), follower.resets(), rows(&leader));
    assert_eq!(chunks.len(), 2);
    let mut first = chunks.first().cloned();
    follower.install(None, || first.take().map(Some).ok_or(MetaError::Busy)).unwrap_err();
    assert!(rows(&follower) == before && !resets.has_changed().unwrap());
    let mut all = chunks.iter().cloned();
    follower.install(None, || Ok(all.next())).unwrap();
    assert!(rows(&follower) == chunks && resets.has_changed().unwrap());
}

#[test]
fn only_the_newest_replica_or_a_copy_starts_alone() {
    let disk = MemoryDisk::default();
    let _running = MemoryLog::with_replicas(&disk);
    let [stale, newest, copy] = [(); 3].map(|()| after_kill(&disk));
    let mark = NewestMark::at(&options(&newest).fs, "/data".as_ref());
    mark.set().unwrap();
    mark_as_copy(copy.open(PATH.as_ref(), Access::Write).unwrap()).unwrap();
    assert!(MetaStore::open(options(&stale)).unwrap_err().to_string().contains("cluster.database"));
    for disk in [newest, copy] {
        let _alone = MetaStore::open(options(&disk)).unwrap();
        assert_eq!(replica(&after_kill(&disk)).replica_state().borrow().position, None, "it has left the log");
    }
    assert!(!mark.is_set().unwrap());
}

fn act(at: u64) -> AuditContext {
    AuditContext { actor: "eve".into(), at: Timestamp(at), request: "r".into(), via: Default::default() }
}

fn log_in(audit: &AuditLog, times: std::ops::Range<u64>) {
    let told = AuditEvent::done(Operation::Login, AuditResource::User, "eve");
    times.for_each(|at| audit.sink().record(AuditDraft { act: act(at), told: told.clone() }));
}

#[tokio::test]
async fn the_audit_log_goes_on_at_the_next_leader_and_at_a_lone_node() {
    let (disk, dir, fs) = (MemoryDisk::default(), Scratch::new(), Arc::new(RealDisk) as Arc<dyn FileSystem>);
    let (log, old, new) = MemoryLog::with_replicas(&disk);
    let open = |name: &str| AuditLog::open(Arc::clone(&fs), dir.path(name), Health::new()).unwrap();
    let files = |name: &str| {
        let all = std::fs::read_dir(dir.path(name)).unwrap().map(Result::unwrap);
        all.map(|file| (file.file_name(), std::fs::read(file.path()).unwrap()))
            .collect::<std::collections::BTreeMap<_, _>>()
    };
    let (mut at_old, mut at_new) = (open("old"), open("new"));
    log_in(&at_old, 0..200);
    at_old.drain(&old).await.unwrap();
    log.promote(&new);
    // The deposed leader writes lines that the cluster never gets.
    log_in(&at_old, 900..1000);
    at_old.drain(&old).await.unwrap_err();
    log_in(&at_new, 200..300);
    at_new.drain(&new).await.unwrap();
    assert_eq!(at_new.head().seq, 300);
    // Nothing, then a part of a file, then a whole file is purged.
    for (before, purged) in [(0, 0), (150, 150), (300, 150)] {
        let types = [EventType { operation: Operation::Login, kind: AuditResource::User }].into();
        let rules = PurgeRules { before: Timestamp(before), types, ..PurgeRules::default() };
        assert_eq!(at_new.purge(&rules, act(1000), &new).await.unwrap().purged, purged);
        log.catch_up(&old);
        at_old.drain(&old).await.unwrap();
        assert!(files("old") == files("new") && at_old.head() == at_new.head(), "after purging up to {before}");
    }
    old.sync_replica().unwrap();
    let disk = after_kill(&disk);
    NewestMark::at(&options(&disk).fs, "/data".as_ref()).set().unwrap();
    let alone = MetaStore::open(options(&disk)).unwrap();
    open("alone").drain(&alone).await.unwrap();
    assert!(files("alone") == files("new") && !alone.has_audit_files().unwrap());
    let report = verify_now(&fs, &dir.path("alone"), anchor(&alone).unwrap()).unwrap();
    assert!(report.broken.is_none(), "{report:?}");
}

#[tokio::test]
async fn the_audit_log_goes_back_with_a_database_that_gives_the_same_term_again() {
    let (dir, (log, leader, _)) = (Scratch::new(), MemoryLog::with_replicas(&MemoryDisk::default()));
    let mut audit = AuditLog::open(Arc::new(RealDisk), dir.path("audit"), Health::new()).unwrap();
    log_in(&audit, 0..10);
    audit.drain(&leader).await.unwrap();
    let (mut chunks, entries) = (rows(&leader).into_iter(), log.entries.lock().len());
    log_in(&audit, 10..20);
    audit.drain(&leader).await.unwrap();
    let term = leader.replica_state().borrow().term.unwrap();
    leader.demote("the database has lost entries".into());
    log.entries.lock().truncate(entries);
    leader.install(None, || Ok(chunks.next())).unwrap();
    leader.promote(term, Box::new(log)).unwrap();
    audit.drain(&leader).await.unwrap();
    assert_eq!(audit.head().seq, 10);
}
