//! The journal beside the real engine on a simulated disk: replays, gaps and trimming.

use std::path::Path;
use std::sync::Arc;

use base::workers::TaskScope;
use protocol::io::{Access, FileSystem};
use simulations::SimDisk;

use super::*;
use crate::Health;
use crate::meta::redb::{OpenMetaStore, SnapshotFolder, mark_as_copy};
use crate::meta::{AuditContext, StoredProject, tests_author};

const METADATA: &str = "/data/meta.redb";
const JOURNAL: &str = "/data/meta.journal";
const SNAPSHOTS: &str = "/data/snapshots";
const NOW: Timestamp = Timestamp(1000);
const KEPT: usize = 2;

struct Site {
    fs: Arc<dyn FileSystem>,
    meta: MetaStore,
    author: crate::meta::Author,
}

impl Site {
    async fn new() -> Self {
        let fs = SimDisk::new().file_system();
        fs.create_dir_all(Path::new(SNAPSHOTS)).unwrap();
        let site = Self::open(fs, tests_author());
        assert!(!site.meta.resume_journal(NOW).await.unwrap(), "a new node has missed nothing");
        site
    }

    fn open(fs: Arc<dyn FileSystem>, author: crate::meta::Author) -> Self {
        let options = OpenMetaStore {
            fs: Arc::clone(&fs),
            path: METADATA.into(),
            cache: 1 << 20,
            sync: true,
            health: Health::new(),
            author: author.clone(),
            scope: TaskScope::new(),
        };
        Self { meta: MetaStore::open(options).unwrap(), fs, author }
    }

    async fn create(&self, name: &str) {
        let project = StoredProject { name: name.parse().unwrap(), public: false, sparse: false, created: NOW };
        let act = AuditContext { actor: "test".into(), at: NOW, request: "r".into(), via: Default::default() };
        assert!(self.meta.create_project(project, act).await.unwrap());
    }

    fn has(&self, name: &str) -> bool {
        self.meta.project(&name.parse().unwrap()).unwrap().is_some()
    }

    fn snapshot(&self) {
        self.meta.snapshot(Path::new(SNAPSHOTS), NOW, KEPT).unwrap();
    }

    /// Goes back to the newest snapshot, and returns whether the replay was complete.
    async fn recover(self) -> (Self, bool) {
        let Self { fs, author, .. } = self;
        fs.remove_file(Path::new(METADATA)).unwrap();
        if let Some(snapshot) = SnapshotFolder::read(&*fs, Path::new(SNAPSHOTS)).unwrap().newest_intact() {
            let file = fs.open(Path::new(METADATA), Access::Create).unwrap();
            snapshot.write_database(&file).unwrap();
            mark_as_copy(file).unwrap();
        }
        let site = Self::open(fs, author);
        let is_complete = site.meta.replay_journal(NOW, NOW).await.unwrap();
        assert_eq!(site.meta.journal_gap().unwrap().is_none(), is_complete);
        (site, is_complete)
    }
}

#[tokio::test]
async fn changes_after_the_snapshot_return_after_each_loss() {
    let site = Site::new().await;
    site.create("early").await;
    site.snapshot();
    site.create("late").await;
    let (site, is_complete) = site.recover().await;
    assert!(is_complete && site.has("early") && site.has("late"));

    site.create("later").await;
    let (site, is_complete) = site.recover().await;
    assert!(is_complete && site.has("late") && site.has("later"));
}

#[tokio::test]
async fn a_commit_stays_until_every_kept_snapshot_holds_it() {
    let site = Site::new().await;
    for name in ["one", "two", "three"] {
        site.create(name).await;
        site.snapshot();
        assert_eq!(site.meta.shared.journaled_commits(), KEPT - 1, "{name}");
    }
    let newest = site.fs.list(Path::new(SNAPSHOTS)).unwrap().into_iter().map(|entry| entry.name).max().unwrap();
    site.fs.remove_file(&Path::new(SNAPSHOTS).join(newest)).unwrap();
    let (site, is_complete) = site.recover().await;
    assert!(is_complete && site.has("three"));

    for entry in site.fs.list(Path::new(SNAPSHOTS)).unwrap() {
        site.fs.remove_file(&Path::new(SNAPSHOTS).join(entry.name)).unwrap();
    }
    let (site, is_complete) = site.recover().await;
    assert!(!is_complete && !site.has("one") && site.has("three"));
}

#[tokio::test]
async fn a_missing_or_damaged_journal_is_a_gap_at_each_recovery() {
    let damages: [fn(&dyn FileSystem, &Path); 3] = [
        |fs, path| fs.remove_file(path).unwrap(),
        |fs, path| fs.open(path, Access::Write).unwrap().set_len(0).unwrap(),
        |fs, path| {
            let file = fs.open(path, Access::Write).unwrap();
            file.set_len(file.len().unwrap() - 1).unwrap();
        },
    ];
    for damage in damages {
        let site = Site::new().await;
        site.snapshot();
        site.create("late").await;
        damage(&*site.fs, Path::new(JOURNAL));
        let (site, is_complete) = site.recover().await;
        assert!(!is_complete && !site.has("late"));
        assert!(!site.recover().await.1);
    }
}

#[tokio::test]
async fn changes_by_a_program_without_a_journal_are_a_gap() {
    let site = Site::new().await;
    site.snapshot();
    *site.meta.shared.journal.lock() = None;
    site.create("unseen").await;
    assert!(site.meta.resume_journal(NOW).await.unwrap());
    site.create("seen").await;
    let (site, is_complete) = site.recover().await;
    assert!(!is_complete && !site.has("unseen") && site.has("seen"));
}

#[tokio::test]
async fn a_failed_append_fails_no_commit_and_is_a_gap() {
    let site = Site::new().await;
    site.snapshot();
    site.fs.remove_file(Path::new(JOURNAL)).unwrap();
    site.create("unseen").await;
    site.create("seen").await;
    let (site, is_complete) = site.recover().await;
    assert!(!is_complete && site.has("seen"));
}

#[test]
fn every_kind_whose_absence_could_give_access_is_journaled() {
    for kind in RecordKind::ALL.iter().filter(|kind| !kind.ends() && **kind != RecordKind::CUT) {
        assert!(is_journaled(*kind), "{kind}");
    }
}
