//! Back-ups of the real storage on a simulated disk: beside garbage collection, damaged, and restored through power cuts.

mod incremental;

use std::cell::Cell;

use protocol::{Digest, RepositoryName, Timestamp};
use simulations::SimDisk;
use storage::backup::{self, BackupError, BackupReport, BackupSource};
use storage::blobs::files::blob_path;
use storage::meta::{AuditContext, StoredProject};
use storage::store::GcMode;
use tokio::runtime::Runtime;

use super::*;

const DATA: &str = "/data";

/// The storage of a running node.
struct Original {
    disk: SimDisk,
    clock: Stepped,
    opened: OpenedStorage,
    scope: TaskScope,
    runtime: Runtime,
}

fn act() -> AuditContext {
    AuditContext { actor: "ann".into(), at: Timestamp(1), request: "r".into(), via: Default::default() }
}

fn repository() -> RepositoryName {
    "shop/app".parse().unwrap()
}

fn path_of(bytes: &[u8]) -> PathBuf {
    blob_path(&Path::new(DATA).join("blobs"), &Digest::sha256(bytes))
}

impl Original {
    fn with(blobs: &[&[u8]]) -> Self {
        let (disk, clock, runtime) = (SimDisk::new(), Stepped::default(), Runtime::new().unwrap());
        let mut config = Config::default();
        (config.storage.data, config.storage.ballast.0) = (DATA.into(), 0);
        let env = Environment { fs: disk.file_system(), clock: Arc::new(clock.clone()), ..Environment::real() };
        let (opened, scope) = runtime.block_on(async {
            let scope = TaskScope::new();
            let opened = OpenedStorage::open(&config, &env, &scope).unwrap();
            let project =
                StoredProject { name: repository().project(), public: false, sparse: false, created: Timestamp(0) };
            opened.store.meta().create_project(project, act()).await.unwrap();
            (opened, scope)
        });
        let original = Self { disk, clock, opened, scope, runtime };
        blobs.iter().for_each(|bytes| original.push(bytes));
        original
    }

    fn push(&self, bytes: &[u8]) {
        self.runtime.block_on(async {
            let store = &self.opened.store;
            let staged = store.uploads().stage(bytes.to_vec().into(), &Digest::sha256(bytes)).await.unwrap();
            assert!(store.commit_blob(staged, (&repository(), None), act()).await.unwrap());
        });
    }

    /// Collects all blobs, which no manifest references.
    fn collect_everything(&self) {
        self.clock.step(Duration::from_secs(7 * 86_400));
        assert!(self.runtime.block_on(self.opened.store.collect_garbage(GcMode::Now, || false)).unwrap().freed > 0);
    }

    /// Makes a back-up. `meanwhile` runs between each snapshot and the copying, with the snapshot's number.
    fn back_up(&self, meanwhile: impl Fn(u32)) -> Result<(Vec<u8>, BackupReport), BackupError> {
        let (round, fs, mut out) = (Cell::new(0), self.disk.file_system(), Vec::new());
        let snapshot = || {
            self.runtime.block_on(self.opened.snapshots.take(self.clock.now())).unwrap();
            meanwhile(round.replace(round.get() + 1));
            Ok(())
        };
        let source = BackupSource { fs: &*fs, data: Path::new(DATA), snapshot: &snapshot, bucket: None };
        backup::take(&source, Timestamp(1), &mut out, &mut |_| ()).map(|report| (out, report))
    }
}

impl Drop for Original {
    fn drop(&mut self) {
        self.runtime.block_on(async {
            self.scope.stop(WORKERS_END).await;
            self.opened.engines.stop(WORKERS_END).await;
        });
    }
}

fn restore(disk: &SimDisk, mut file: &[u8]) -> Result<BackupReport, BackupError> {
    backup::restore(&*disk.file_system(), Path::new(DATA), &mut file, &mut |_| ())
}

#[test]
fn a_blob_collected_after_the_snapshot_leads_to_a_newer_snapshot() {
    let node = Original::with(&[b"old"]);
    let (file, report) = node
        .back_up(|round| {
            if round == 0 {
                node.collect_everything();
                node.push(b"new");
            }
        })
        .unwrap();
    assert_eq!((report.contents.blobs, report.contents.damaged.len()), (1, 0));
    let disk = SimDisk::new();
    assert_eq!(restore(&disk, &file).unwrap(), report);
    assert_eq!(disk.contents()[&path_of(b"new")], b"new");

    let endless = node.back_up(|round| {
        node.collect_everything();
        node.push(&round.to_be_bytes());
    });
    assert!(matches!(endless, Err(BackupError::TooManyChanges(_))));
}

#[test]
fn damage_at_the_node_is_named_and_not_restored() {
    let node = Original::with(&[b"whole", b"rotten", b"lost"]);
    node.disk.flip_bit(&path_of(b"rotten"), 0, 1).unwrap();
    node.disk.file_system().remove_file(&path_of(b"lost")).unwrap();
    let (file, report) = node.back_up(|_| ()).unwrap();
    let mut damaged = [Digest::sha256(b"rotten"), Digest::sha256(b"lost")];
    damaged.sort();
    assert_eq!(report.contents.damaged, damaged);
    let disk = SimDisk::new();
    restore(&disk, &file).unwrap();
    let files = disk.contents();
    assert!(files.contains_key(&path_of(b"whole")) && !files.contains_key(&path_of(b"rotten")));
}

#[test]
fn a_change_or_a_cut_in_any_file_of_a_back_up_is_refused() {
    let (file, _) = Original::with(&[b"small", &[7; 200_000]]).back_up(|_| ()).unwrap();
    let disk = SimDisk::new();
    for entry in tar::Archive::new(&file[..]).entries().unwrap().map(Result::unwrap) {
        for at in [entry.raw_header_position(), entry.raw_file_position() + entry.size() / 2].map(|at| at as usize) {
            let mut changed = file.clone();
            changed[at] ^= 1;
            for bad in [&changed[..], &file[..at]] {
                assert!(backup::check(&mut &*bad, &mut |_| ()).is_err(), "{:?} at {at}", entry.path());
                assert!(restore(&disk, bad).is_err());
                assert!(disk.files().iter().all(|(_, len)| *len == 0), "nothing of it stays");
                let starts = data_directory::recognise(&*disk.file_system(), Path::new(DATA)).is_ok();
                assert_eq!(starts, at == 0, "a node starts there only when the file was no back-up at all");
            }
        }
    }
    restore(&disk, &file).unwrap();
    let before = disk.contents();
    assert!(matches!(restore(&disk, &file), Err(BackupError::NotEmpty(_))));
    assert!(disk.contents() == before);
}

#[test]
fn names_outside_the_directory_and_later_formats_are_refused() {
    let (file, _) = Original::with(&[]).back_up(|_| ()).unwrap();
    let header = &file[..1024];
    for name in ["../x", "/x", "blobs/../../x", "lock", "meta.redb/x", "unfinished-restore"] {
        let mut head = tar::Header::new_gnu();
        head.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        head.set_size(0);
        head.set_cksum();
        let refused = restore(&SimDisk::new(), &[header, head.as_bytes()].concat()).unwrap_err();
        assert!(refused.to_string().contains("not a Portolan file"), "{name}: {refused}");
    }
    let later = String::from_utf8_lossy(header).replace("\"format\": 1", "\"format\": 2");
    assert!(matches!(restore(&SimDisk::new(), later.as_bytes()), Err(BackupError::TooNew(_))));
}

#[test]
fn a_power_cut_leaves_a_whole_restore_or_one_that_can_be_repeated() {
    let (file, _) = Original::with(&[b"layer"]).back_up(|_| ()).unwrap();
    let disk = SimDisk::new();
    disk.record();
    restore(&disk, &file).unwrap();
    let (metadata, mut whole, mut repeated) = (Path::new(DATA).join(METADATA), 0, 0);
    for state in disk.crash_states(3) {
        if state.disk.file_system().file_len(&metadata).unwrap().is_some() {
            assert!(state.disk.contents() == disk.contents(), "after {}", state.after);
            whole += 1;
        } else {
            assert!(state.after < disk.op_count(), "a restore that ended is durable");
            restore(&state.disk, &file).unwrap();
            repeated += 1;
        }
    }
    assert!(whole > 0 && repeated > 0);
}
