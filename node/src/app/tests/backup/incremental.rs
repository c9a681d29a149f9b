//! Incremental back-ups into a folder of a second simulated disk.

use std::sync::atomic::AtomicUsize;

use base::os::intercepted::{Call, Intercepted, Interceptor};
use simulations::disk::{Fault, Injection, OpKind, Outcome};
use storage::backup::{BackupIo, BackupStore, Location, RestoreTarget, TakenBackup};

use super::*;

const FOLDER: &str = "/backups";

impl Original {
    fn backups(&self, disk: &SimDisk) -> BackupStore {
        self.backups_on(disk.file_system())
    }

    fn backups_on(&self, fs: Arc<dyn FileSystem>) -> BackupStore {
        let (entropy, runtime) = (Environment::real().entropy, self.runtime.handle().clone());
        let io = BackupIo { fs, entropy, runtime, should_stop: Arc::new(|| false) };
        BackupStore::new(Location::folder(FOLDER.into(), io), &self.opened.secret)
    }

    /// `meanwhile` runs after each new blob.
    fn add_backup(&self, disk: &SimDisk, meanwhile: impl Fn()) -> Result<TakenBackup, BackupError> {
        self.add_backup_to(&self.backups(disk), meanwhile)
    }

    fn add_backup_to(&self, backups: &BackupStore, meanwhile: impl Fn()) -> Result<TakenBackup, BackupError> {
        let fs = self.disk.file_system();
        let snapshot =
            || self.runtime.block_on(self.opened.snapshots.take(self.clock.now())).map_err(|e| e.to_string());
        let source = BackupSource { fs: &*fs, data: Path::new(DATA), snapshot: &snapshot, bucket: None };
        backups.take(&source, &self.clock, &mut |_| meanwhile())
    }

    /// The numbers of all back-ups, each of which must be intact.
    fn intact_backups(&self, disk: &SimDisk) -> Vec<u32> {
        let backups = self.backups(disk);
        let numbers: Vec<_> = backups.list().unwrap().iter().map(|backup| backup.number).collect();
        for number in &numbers {
            assert_eq!(backups.check(Some(*number), &mut |_| ()).unwrap().report.contents.damaged, []);
        }
        numbers
    }
}

fn files_in(disk: &SimDisk, folder: &str) -> Vec<PathBuf> {
    disk.files()
        .into_iter()
        .map(|(path, _)| path)
        .filter(|path| path.starts_with(Path::new(FOLDER).join(folder)))
        .collect()
}

#[test]
fn a_power_cut_during_a_back_up_or_a_removal_leaves_only_whole_back_ups() {
    let (node, disk) = (Original::with(&[b"old"]), SimDisk::new());
    node.add_backup(&disk, || ()).unwrap();
    node.collect_everything();
    node.push(b"new");
    disk.record();
    node.add_backup(&disk, || ()).unwrap();
    let acknowledged = disk.op_count();
    node.backups(&disk).prune(1, &node.clock).unwrap();
    assert_eq!(files_in(&disk, "content").len(), 1);
    let mut seen = std::collections::BTreeSet::new();
    for state in disk.crash_states(3) {
        let numbers = node.intact_backups(&state.disk);
        assert!(numbers.contains(if state.after < acknowledged { &1 } else { &2 }), "after {}", state.after);
        seen.insert(numbers);
    }
    assert_eq!(seen.len(), 3);
}

#[test]
fn back_ups_share_their_blobs_and_a_removal_spares_those_of_each_that_stays() {
    let (node, disk) = (Original::with(&[]), SimDisk::new());
    for (blobs, new) in [(0..12_u8, 12), (6..18, 6), (12..24, 6)] {
        blobs.for_each(|blob| node.push(&[blob]));
        assert_eq!(node.add_backup(&disk, || ()).unwrap().new_blobs, new);
        node.collect_everything();
    }
    node.backups(&disk).prune(2, &node.clock).unwrap();
    assert_eq!((node.intact_backups(&disk), files_in(&disk, "content").len()), (vec![2, 3], 18));
}

#[test]
fn a_removal_spares_a_running_back_up_or_else_that_one_fails() {
    let (node, disk) = (Original::with(&[b"first"]), SimDisk::new());
    let prune = || node.backups(&disk).prune(1, &node.clock).unwrap();
    node.add_backup(&disk, prune).unwrap();

    node.push(b"second");
    let outlived = node.add_backup(&disk, || {
        node.clock.step(Duration::from_secs(86_400));
        prune();
    });
    assert!(matches!(outlived, Err(BackupError::Damaged(_))));

    let marker = format!("{FOLDER}/markers/pruning-{}-killed", node.clock.now().0);
    disk.file_system().open(Path::new(&marker), Access::Create).unwrap();
    assert!(matches!(node.add_backup(&disk, || ()), Err(BackupError::Busy(_))));
    node.clock.step(Duration::from_secs(900));
    assert_eq!(node.add_backup(&disk, || ()).unwrap().new_blobs, 1);
    assert_eq!(node.intact_backups(&disk), [1, 2]);
    assert!(files_in(&disk, "markers").is_empty());
}

#[test]
fn damage_in_any_file_is_found_and_a_restore_leaves_out_only_a_damaged_blob() {
    let large = vec![7; 200_000];
    let (node, disk) = (Original::with(&[b"rotten", &large]), SimDisk::new());
    node.add_backup(&disk, || ()).unwrap();
    let backups = node.backups(&disk);
    for path in ["content", "chunks", "indexes"].iter().flat_map(|folder| files_in(&disk, folder)) {
        disk.flip_bit(&path, 3, 1).unwrap();
        assert!(
            !backups.check(None, &mut |_| ()).is_ok_and(|found| found.report.contents.damaged.is_empty()),
            "{path:?}"
        );
        drop(backups.prune(1, &node.clock));
        disk.flip_bit(&path, 3, 1).unwrap();
    }
    assert_eq!(node.intact_backups(&disk), [1]);

    let rotten = Digest::sha256(b"rotten");
    disk.flip_bit(&blob_path(&Path::new(FOLDER).join("content"), &rotten), 0, 1).unwrap();
    disk.record();
    let restored = backups.restore(None, RestoreTarget { data: Path::new(DATA), bucket: None, key: None }, &mut |_| ());
    assert_eq!(restored.unwrap().report.contents.damaged, [rotten]);
    let (files, tree) = (disk.contents(), path_of(&large).with_extension("tree"));
    assert!(files[&path_of(&large)] == large && files[&tree] == node.disk.contents()[&tree]);
    assert!(!files.contains_key(&path_of(b"rotten")));
    for state in disk.crash_states(2) {
        let starts = state.disk.file_system().file_len(&Path::new(DATA).join(METADATA)).unwrap().is_some();
        assert!(
            if starts { state.disk.contents() == files } else { state.after < disk.op_count() },
            "after {}",
            state.after
        );
    }
}

/// The number of calls that sync.
#[derive(Clone, Debug, Default)]
struct SyncCount(Arc<AtomicUsize>);

impl Interceptor for SyncCount {
    fn around<T>(&self, call: Call, _: &Path, run: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        self.0.fetch_add(matches!(call, Call::Sync | Call::SyncDir).into(), Ordering::SeqCst);
        run()
    }
}

#[test]
fn syncs_of_back_ups_and_restores_do_not_grow_with_the_blobs_and_cover_them_all() {
    let syncs_with = |blobs: u8| {
        let node = Original::with(&[&[7; 70_000]]);
        (0..blobs).for_each(|blob| node.push(&[blob]));
        let disk = SimDisk::new();
        let count = SyncCount::default();
        let fs = Arc::new(Intercepted(count.clone(), disk.file_system()));
        let syncs_since = || {
            assert!(disk.crash_states(2).all(|state| state.disk.contents() == disk.contents()));
            count.0.swap(0, Ordering::SeqCst)
        };
        let backups = node.backups_on(fs.clone());
        node.add_backup_to(&backups, || ()).unwrap();
        let of_backup = syncs_since();
        let target = RestoreTarget { data: Path::new("/from-folder"), bucket: None, key: None };
        backups.restore(None, target, &mut |_| ()).unwrap();
        let of_folder = syncs_since();
        let (file, _) = node.back_up(|_| ()).unwrap();
        backup::restore(&*fs, Path::new("/from-file"), &mut file.as_slice(), &mut |_| ()).unwrap();
        [of_backup, of_folder, syncs_since()]
    };
    let few = syncs_with(1);
    let many = syncs_with(30);
    // A larger database may grow once more.
    assert!(few.iter().zip(many).all(|(few, many)| many <= few + 2), "{few:?}, then {many:?}");
}

#[test]
fn back_up_after_a_power_cut_reuses_no_torn_file() {
    let node = Original::with(&[b"layer"]);
    let disk = SimDisk::new();
    disk.record();
    node.add_backup(&disk, || ()).unwrap();
    let mut named = 0;
    for state in disk.crash_states(4) {
        let files = state.disk.contents();
        if let Some((_, bytes)) = files.iter().find(|(path, _)| path.ends_with(Digest::sha256(b"layer").hex())) {
            assert_eq!(bytes, b"layer", "after {}", state.after);
            named += 1;
        }
    }
    assert!(named > 0);
}

#[test]
fn write_that_fails_in_the_shared_sync_fails_the_back_up_and_is_never_reused() {
    let node = Original::with(&[b"old"]);
    let disk = SimDisk::new();
    node.add_backup(&disk, || ()).unwrap();
    let content_before = files_in(&disk, "content");
    (0..3_u8).for_each(|blob| node.push(&[blob]));

    // The disk drops the bytes of the second new blob. Its cache still has them, and a later sync would succeed.
    let failed = node.add_backup(&disk, || {
        disk.heal();
        disk.inject(Injection { kind: Some(OpKind::Sync), nth: 2, fault: Fault::Io });
    });
    assert!(matches!(failed, Err(BackupError::File { .. })), "{failed:?}");
    let struck = disk.ops().into_iter().find(|op| op.outcome == Outcome::Failed).unwrap();
    assert!(struck.path.starts_with(Path::new(FOLDER).join("content")), "{struck}");
    assert_eq!(files_in(&disk, "content"), content_before);
    assert_eq!(node.intact_backups(&disk), [1]);

    assert_eq!(node.add_backup(&disk, || ()).unwrap().new_blobs, 3);
    disk.drop_caches();
    assert_eq!(node.intact_backups(&disk), [1, 2]);
}
