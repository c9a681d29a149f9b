//! Snapshots of the real engine on a simulated disk: their content, their cost, power cuts and damage.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use base::workers::TaskScope;
use redb::{ReadableDatabase as _, TableDefinition, TableHandle as _};
use simulations::disk::{Fault, OpKind};
use simulations::{Rng, SimDisk};

use super::*;
use crate::Health;
use crate::meta::redb::OpenMetaStore;
use crate::meta::redb::backend::Frozen;
use crate::meta::tests_author;
use crate::snapshots::Snapshots;

const DIR: &str = "/snapshots";
const HOUR: u64 = 3_600_000;

type Content = BTreeMap<String, BTreeMap<Vec<u8>, Vec<u8>>>;

struct Site {
    disk: SimDisk,
    meta: MetaStore,
    scope: TaskScope,
}

impl Site {
    async fn with_rows(count: u64) -> Self {
        let (disk, scope) = (SimDisk::new(), TaskScope::new());
        let (fs, path, health, author) = (disk.file_system(), "/meta.redb".into(), Health::new(), tests_author());
        fs.create_dir_all(Path::new(DIR)).unwrap();
        let options = OpenMetaStore { fs, path, cache: 1 << 20, sync: true, health, author, scope: scope.clone() };
        let site = Self { disk, meta: MetaStore::open(options).unwrap(), scope };
        site.change((0..count).map(|key| (key, Some(key)))).await;
        site
    }

    /// Writes rows of 128 bytes that don't compress, or removes them. Odd and even keys go to different tables.
    async fn change(&self, rows: impl IntoIterator<Item = (u64, Option<u64>)>) {
        let rows: Vec<_> = rows.into_iter().collect();
        let written = self.meta.write(move |writing| {
            for (key, seed) in &rows {
                let table = if key % 2 == 0 { &mut writing.tables.manifest_bytes } else { &mut writing.tables.acts };
                let mut value = [0; 128];
                match seed {
                    Some(seed) => {
                        blake3::Hasher::new().update(&seed.to_be_bytes()).finalize_xof().fill(&mut value);
                        table.put_raw(&key.to_le_bytes(), &value)?;
                    }
                    None => drop(table.remove(&key.to_le_bytes())?),
                }
            }
            Ok(())
        });
        written.await.unwrap();
    }

    /// Takes a snapshot with a clock that stands still; returns the bytes written.
    fn snapshot(&self, keep: usize) -> Result<u64, MetaError> {
        let before = self.disk.op_count();
        self.meta.snapshot(Path::new(DIR), Timestamp(1), keep)?;
        Ok(self.disk.ops()[before..].iter().filter(|op| op.kind == OpKind::Write).map(|op| op.range.1).sum())
    }

    fn content(&self) -> Option<Content> {
        let mut content = content_of(&self.meta.shared.begin_read().unwrap());
        content.get_mut(tables::AUTHOR).unwrap().remove(tables::PEN).unwrap();
        Some(content)
    }

    fn files(&self) -> Vec<(PathBuf, u64)> {
        self.disk.files().into_iter().filter(|(path, _)| path.starts_with(DIR)).collect()
    }
}

fn content_of(state: &ReadTransaction) -> Content {
    let rows = |name: &str| {
        let table = state.open_table(TableDefinition::<&[u8], &[u8]>::new(name)).unwrap();
        table
            .iter()
            .unwrap()
            .map(Result::unwrap)
            .map(|(key, value)| (key.value().into(), value.value().into()))
            .collect()
    };
    state.list_tables().unwrap().map(|table| (table.name().to_owned(), rows(table.name()))).collect()
}

/// Returns the content that `rebuild-index` would start from.
fn recovered(disk: &SimDisk) -> Option<Content> {
    let snapshot = SnapshotFolder::read(&*disk.file_system(), Path::new(DIR)).unwrap().newest_intact()?;
    let file = SimDisk::new().file_system().open(Path::new("/copy"), Access::Create).unwrap();
    snapshot.write_database(&file).unwrap();
    let database = redb::Builder::new().create_with_backend(Frozen::new(file).unwrap()).unwrap();
    Some(content_of(&database.begin_read().unwrap()))
}

#[tokio::test]
async fn each_snapshot_of_a_random_history_holds_exactly_the_rows_of_its_moment() {
    let (site, mut rng) = (Site::with_rows(60).await, Rng::from_seed(20));
    for round in 0..40 {
        let changes = 1 + rng.below(6);
        site.change((0..changes).map(|_| (rng.below(70), Some(rng.below(900)).filter(|seed| seed % 3 > 0)))).await;
        if round == 30 {
            site.change((0..70).map(|key| (key, None))).await;
        }
        site.snapshot(1 + round % 3).unwrap();
        assert!(recovered(&site.disk) == site.content(), "round {round}");
        assert_eq!(site.snapshot(3).unwrap(), 0, "round {round}: nothing changed");
    }
}

#[tokio::test]
async fn writes_and_room_follow_the_changes() {
    let site = Site::with_rows(1000).await;
    let (whole, mut written) = (site.snapshot(3).unwrap(), 0);
    for hour in 0..48 {
        site.change([(1000 + hour, Some(1000 + hour)), (hour, None)]).await;
        written += site.snapshot(3).unwrap();
        assert!(site.files().len() <= 12, "{:?}", site.files());
    }
    let room = || site.files().iter().map(|(_, len)| len).sum::<u64>();
    assert!(written < whole / 5, "two days wrote {written} bytes, and one copy has {whole}");
    assert!(room() < whole + whole / 8, "{} of {whole}", room());
    // Rows that are overwritten again and again do not pile up.
    for round in 2..8 {
        site.change((0..1000).map(|key| (key, Some(round * 1000 + key)))).await;
        site.snapshot(1).unwrap();
        assert!(room() < 4 * whole, "{} of {whole}", room());
    }
}

#[tokio::test]
async fn a_power_cut_leaves_the_previous_snapshot_or_the_new_one() {
    // The first file, a file of differences, and a merge that removes both.
    for (earlier, files) in [(0, 1), (1, 2), (2, 1)] {
        let site = Site::with_rows(1).await;
        for round in 0..earlier {
            site.snapshot(1).unwrap();
            site.change((0..20).map(|key| (key, Some(round * 20 + key)))).await;
        }
        let (before, after) = (recovered(&site.disk), site.content());
        site.disk.record();
        site.snapshot(1).unwrap();
        assert_eq!(site.files().len(), files);
        for state in site.disk.crash_states(4) {
            let found = recovered(&state.disk);
            assert!(found == after || found == before && state.after < site.disk.op_count(), "after {}", state.after);
        }
    }
}

#[tokio::test]
async fn damage_is_noticed_skipped_in_recovery_and_repaired_by_the_next_snapshot() {
    type Damage = fn(&SimDisk, &Path, u64) -> io::Result<()>;
    let damages: [Damage; 6] = [
        |disk, path, _| disk.flip_bit(path, 0, 0),
        |disk, path, len| disk.flip_bit(path, len / 2, 3),
        |disk, path, len| disk.flip_bit(path, len - 1, 7),
        |disk, path, len| disk.file_system().open(path, Access::Write)?.set_len(len - 1),
        |disk, path, _| disk.file_system().open(path, Access::Write)?.set_len(0),
        |disk, path, _| disk.file_system().remove_file(path),
    ];
    for (number, damage) in damages.iter().enumerate() {
        for file in 0..3 {
            let (site, mut states) = (Site::with_rows(10).await, vec![None]);
            for key in 10..13 {
                site.change([(key, Some(key))]).await;
                site.snapshot(3).unwrap();
                states.push(site.content());
            }
            let (path, len) = &site.files()[file];
            damage(&site.disk, path, *len).unwrap();
            assert!(recovered(&site.disk) == states[file], "damage {number} of file {file}");
            site.snapshot(3).unwrap();
            assert!(recovered(&site.disk) == site.content(), "damage {number} of file {file}");
        }
    }
}

#[tokio::test]
async fn a_failing_or_full_disk_costs_only_the_new_snapshot() {
    let site = Site::with_rows(200).await;
    site.snapshot(1).unwrap();
    for nth in 1.. {
        let before = site.content();
        site.change([(0, Some(nth))]).await;
        site.disk.fail_nth(nth, Fault::ShortWrite);
        let outcome = site.snapshot(1);
        site.disk.heal();
        assert!([before, site.content()].contains(&recovered(&site.disk)), "operation {nth}");
        site.snapshot(1).unwrap();
        assert!(recovered(&site.disk) == site.content(), "operation {nth}");
        if outcome.is_ok() {
            assert!(nth > 5);
            break;
        }
    }
    site.change((200..900).map(|key| (key, Some(key)))).await;
    let (files, space) = (site.files(), site.disk.file_system().space(Path::new(DIR)).unwrap());
    for free in [SNAPSHOT_LEAVES / 2, SNAPSHOT_LEAVES + 40_960] {
        site.disk.set_capacity(space.total - space.available + free);
        assert!(matches!(site.snapshot(1), Err(MetaError::Full)));
        assert_eq!(site.files(), files);
    }
    site.change([(0, None)]).await;
}

#[tokio::test]
async fn whole_databases_are_recovered_from_and_removed_in_their_turn() {
    let site = Site::with_rows(10).await;
    site.snapshot(2).unwrap();
    let (fs, dir, first) = (site.disk.file_system(), Path::new(DIR), site.content());
    let snapshot = SnapshotFolder::read(&*fs, dir).unwrap().newest().unwrap().unwrap();
    fs.remove_file(&site.files()[0].0).unwrap();
    let create = |time: u64| fs.open(&dir.join(format!("meta-{time:020}.redb")), Access::Create).unwrap();
    snapshot.write_database(&create(5)).unwrap();
    snapshot.write_database(&create(6)).unwrap();
    create(6).set_len(8192).unwrap();
    assert!(recovered(&site.disk) == first);
    for left in [1, 0] {
        site.change([(left as u64, None)]).await;
        site.snapshot(2).unwrap();
        assert!(recovered(&site.disk) == site.content());
        assert_eq!(site.files().iter().filter(|(path, _)| path.extension().unwrap() == "redb").count(), left);
    }
}

#[tokio::test]
async fn a_snapshot_in_gzip_is_recovered_from_and_built_on() {
    use std::io::Read as _;

    let site = Site::with_rows(10).await;
    site.snapshot(2).unwrap();
    let (path, header) = (site.files()[0].0.clone(), "portolan snapshot 1\n".len() + size_of::<u32>());
    let new = site.disk.contents()[&path].clone();
    let (mut old, rows) = (new[..header].to_vec(), &new[header..]);
    let rows = blocks::BlockReader::new(io::Read::take(rows, (rows.len() - blake3::OUT_LEN) as u64));
    flate2::read::GzEncoder::new(rows, flate2::Compression::fast()).read_to_end(&mut old).unwrap();
    old.extend(*blake3::hash(&old).as_bytes());
    let file = site.disk.file_system().open(&path, Access::Write).unwrap();
    file.set_len(0).and_then(|()| file.write_all_at(&old, 0)).unwrap();
    assert!(recovered(&site.disk) == site.content());
    site.change([(0, None)]).await;
    assert!(site.snapshot(2).unwrap() < old.len() as u64 / 4);
    assert!(recovered(&site.disk) == site.content());
}

#[tokio::test]
async fn a_table_larger_than_one_transaction_is_recovered() {
    let site = Site::with_rows(10).await;
    site.meta.write(|writing| writing.tables.manifest_bytes.put_raw(&[3], &vec![7; restore::BATCH])).await.unwrap();
    site.snapshot(1).unwrap();
    assert!(recovered(&site.disk) == site.content());
}

#[tokio::test]
async fn without_commits_the_snapshot_counts_as_current_and_is_checked_once_a_day() {
    let site = Site::with_rows(10).await;
    let snapshots =
        Snapshots::new(Arc::new(site.meta.clone()), site.disk.file_system(), DIR.into(), 3, site.scope.clone());
    let is_intact_at = async |hour| {
        snapshots.take_if_needed(Timestamp(hour * HOUR)).await.unwrap();
        assert_eq!(snapshots.newest(), Some(Timestamp(hour * HOUR)));
        recovered(&site.disk) == site.content()
    };
    assert!(is_intact_at(1).await);
    site.disk.flip_bit(&site.files()[0].0, 50, 0).unwrap();
    assert!(!is_intact_at(24).await);
    assert!(is_intact_at(25).await);
    site.change([(0, None)]).await;
    assert!(is_intact_at(26).await);
    site.change([(1, None)]).await;
    assert!(is_intact_at(2).await, "the clock went back");
}

#[tokio::test]
async fn a_large_snapshot_is_synced_in_steps() {
    let site = Site::with_rows(2 * SYNC_STEP / 128).await;
    let before = site.disk.op_count();
    assert!(site.snapshot(1).unwrap() > 2 * SYNC_STEP);
    for step in site.disk.ops()[before..].split(|op| op.kind == OpKind::Sync) {
        let unsynced: u64 = step.iter().filter(|op| op.kind == OpKind::Write).map(|op| op.range.1).sum();
        assert!(unsynced <= SYNC_STEP + blocks::BLOCK as u64, "{unsynced}");
    }
}
