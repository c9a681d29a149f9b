//! Tests of uploads on a real disk with fault injection.

mod limits;

use std::collections::BTreeSet;
use std::future::Future;
use std::io;
use std::task::{Context, Waker};

use base::os::faulty::Call;
use bytes::Bytes;
use protocol::Algorithm;
use protocol::io::Space;
use protocol::tree::{outboard_len, root_of};

use super::testing::{TestDisk, begin, content};
use super::*;

impl TestDisk {
    /// Simulates kill -9 and a restart: nothing shuts down cleanly, and the disk stays as it is.
    fn restart(&mut self) {
        self.health = Health::new();
        self.uploads = Self::recover(&self.disk, &self.dir, &self.clock, &self.scope, &self.health, self.limits);
    }

    fn files(&self) -> BTreeSet<String> {
        self.disk.list(&self.dir.path("uploads")).unwrap().into_iter().map(|entry| entry.name).collect()
    }

    async fn patch(&self, id: &UploadId, bytes: &[u8]) -> Result<SessionInfo, StagingError> {
        let mut writer = self.uploads.open(id).await?;
        writer.append(Bytes::copy_from_slice(bytes)).await?;
        writer.checkpoint().await
    }

    async fn put(&self, id: &UploadId, bytes: &[u8], digest: &Digest) -> Result<StagedBlob, StagingError> {
        let mut writer = self.uploads.open(id).await?;
        writer.append(Bytes::copy_from_slice(bytes)).await?;
        writer.finish(digest).await
    }
}

const SHA256: Algorithm = Algorithm::Sha256;

fn check(staged: &StagedBlob, bytes: &[u8]) {
    assert_eq!(std::fs::read(staged.path()).unwrap(), bytes);
    assert_eq!((staged.size(), staged.root()), (bytes.len() as u64, root_of(bytes)));
    assert_eq!(*staged.digest(), Digest::of(staged.digest().algorithm(), bytes));
    let tree = staged.tree().map_or(0, |path| std::fs::metadata(path).unwrap().len());
    assert_eq!(tree, outboard_len(bytes.len() as u64));
    let mut hasher = protocol::tree::TreeHasher::new();
    let mut nodes = Vec::new();
    hasher.update(bytes, &mut nodes);
    let _ = hasher.finish(&mut nodes);
    if let Some(path) = staged.tree() {
        assert_eq!(std::fs::read(path).unwrap(), nodes);
    }
}

fn cause(error: &StagingError) -> String {
    format!("{error:?}")
}

#[tokio::test]
async fn a_blob_of_any_size_is_staged_in_one_request() {
    let test_disk = TestDisk::new();
    for algorithm in Algorithm::ALL {
        for len in [0, 1, 65_536, 65_537, 262_144, 262_145, 1_000_000] {
            let bytes = content(len);
            let mut writer = test_disk.uploads.begin_once(begin(algorithm)).await.unwrap();
            for piece in bytes.chunks(10_007) {
                writer.append(Bytes::copy_from_slice(piece)).await.unwrap();
            }
            assert_eq!(writer.info().offset, len as u64);
            let staged = writer.finish(&Digest::of(algorithm, &bytes)).await.unwrap();
            check(&staged, &bytes);
            drop(staged);
            assert_eq!((test_disk.files(), test_disk.uploads.count()), (BTreeSet::new(), 0), "{len}");
        }
    }
}

#[tokio::test]
async fn chunks_of_any_size_add_up_also_over_a_restart() {
    for restart in [false, true] {
        let mut test_disk = TestDisk::new();
        let bytes = content(900_000);
        let id = test_disk.uploads.begin(begin(SHA256)).await.unwrap().id;
        let mut at = 0;
        // In the middle of a group, at its end, one beyond, and within the last.
        for end in [1, 100_000, 131_072, 131_073, 600_000, 600_001] {
            let info = test_disk.patch(&id, &bytes[at..end]).await.unwrap();
            assert_eq!(info.offset, end as u64);
            at = end;
            if restart {
                test_disk.restart();
                assert_eq!(test_disk.uploads.info(&id).await.unwrap(), info);
            }
        }
        let staged = test_disk.put(&id, &bytes[at..], &Digest::sha256(&bytes)).await.unwrap();
        check(&staged, &bytes);
        staged.discard();
        assert_eq!((test_disk.files(), test_disk.uploads.count()), (BTreeSet::new(), 0));
    }
}

#[tokio::test]
async fn another_algorithm_at_the_end_is_a_second_pass() {
    let test_disk = TestDisk::new();
    let bytes = content(300_000);
    let id = test_disk.uploads.begin(begin(SHA256)).await.unwrap().id;
    let staged = test_disk.put(&id, &bytes, &Digest::of(Algorithm::Sha512, &bytes)).await.unwrap();
    check(&staged, &bytes);
}

#[tokio::test]
async fn a_wrong_digest_leaves_the_session_as_it_was() {
    let test_disk = TestDisk::new();
    let bytes = content(200_000);
    let right = Digest::sha256(&bytes);
    let id = test_disk.uploads.begin(begin(SHA256)).await.unwrap().id;
    let before = test_disk.patch(&id, &bytes[..70_000]).await.unwrap();
    let error = test_disk.put(&id, &bytes[70_000..], &Digest::sha256(b"x")).await.unwrap_err();
    assert!(
        matches!(error, StagingError::DigestMismatch { actual, expected } if actual == right && expected != right),
        "{error}"
    );
    assert_eq!(test_disk.uploads.info(&id).await.unwrap(), before);
    check(&test_disk.put(&id, &bytes[70_000..], &right).await.unwrap(), &bytes);
}

#[tokio::test]
async fn staged_bytes_that_are_not_committed_leave_the_session() {
    let test_disk = TestDisk::new();
    let bytes = content(100_000);
    let id = test_disk.uploads.begin(begin(SHA256)).await.unwrap().id;
    let before = test_disk.patch(&id, &bytes[..10]).await.unwrap();
    let staged = test_disk.put(&id, &bytes[10..], &Digest::sha256(&bytes)).await.unwrap();
    assert!(matches!(test_disk.uploads.open(&id).await, Err(StagingError::Busy)));
    drop(staged);
    assert_eq!(test_disk.uploads.info(&id).await.unwrap(), before);
    check(&test_disk.put(&id, &bytes[10..], &Digest::sha256(&bytes)).await.unwrap(), &bytes);
}

#[tokio::test]
async fn a_session_has_one_writer() {
    let test_disk = TestDisk::new();
    let id = test_disk.uploads.begin(begin(SHA256)).await.unwrap().id;
    let writer = test_disk.uploads.open(&id).await.unwrap();
    assert!(matches!(test_disk.uploads.open(&id).await, Err(StagingError::Busy)));
    assert!(matches!(test_disk.uploads.cancel(&id).await, Err(StagingError::Busy)));
    drop(writer);
    test_disk.uploads.cancel(&id).await.unwrap();
    assert!(matches!(test_disk.uploads.info(&id).await, Err(StagingError::Unknown)));
    assert!(matches!(test_disk.uploads.open(&id).await, Err(StagingError::Unknown)));
    assert_eq!((test_disk.files(), test_disk.uploads.count()), (BTreeSet::new(), 0));
}

#[tokio::test]
async fn a_writer_dropped_in_the_middle_lets_go_at_its_checkpoint() {
    let test_disk = TestDisk::new();
    let bytes = content(700_000);
    let id = test_disk.uploads.begin(begin(SHA256)).await.unwrap().id;
    test_disk.patch(&id, &bytes[..5]).await.unwrap();
    let mut writer = test_disk.uploads.open(&id).await.unwrap();
    writer.append(Bytes::from(vec![9; 600_000])).await.unwrap();
    drop(writer);
    // Waits for the batch that is still being written, and then goes on where the PATCH ended.
    check(&test_disk.put(&id, &bytes[5..], &Digest::sha256(&bytes)).await.unwrap(), &bytes);
}

#[tokio::test]
async fn an_upload_of_one_request_leaves_nothing_when_it_is_dropped() {
    let test_disk = TestDisk::new();
    let mut writer = test_disk.uploads.begin_once(begin(SHA256)).await.unwrap();
    assert!(matches!(test_disk.uploads.info(&writer.info().id).await, Err(StagingError::Unknown)));
    writer.append(Bytes::from(content(600_000))).await.unwrap();
    drop(writer);
    assert_eq!(test_disk.scope.stop(Duration::from_secs(20)).await, 0);
    assert_eq!((test_disk.files(), test_disk.uploads.count()), (BTreeSet::new(), 0));
}

#[tokio::test]
async fn a_long_request_is_checkpointed_on_its_way() {
    let mut test_disk = TestDisk::new();
    let piece = Bytes::from(content(1 << 20));
    let id = test_disk.uploads.begin(begin(SHA256)).await.unwrap().id;
    let mut writer = test_disk.uploads.open(&id).await.unwrap();
    for _ in 0..70 {
        writer.append(piece.clone()).await.unwrap();
    }
    drop(writer);
    test_disk.scope.stop(Duration::from_secs(60)).await;
    test_disk.scope = TaskScope::new();
    test_disk.restart();
    assert_eq!(test_disk.uploads.info(&id).await.unwrap().offset, 64 << 20);
    let whole: Vec<u8> = (0..66).flat_map(|_| piece.iter().copied()).collect();
    check(&test_disk.put(&id, &whole[64 << 20..], &Digest::sha256(&whole)).await.unwrap(), &whole);
}

#[tokio::test]
async fn a_request_that_counts_whole_leaves_nothing_when_it_breaks_off() {
    let test_disk = TestDisk::new();
    let id = test_disk.uploads.begin(begin(SHA256)).await.unwrap().id;
    test_disk.patch(&id, b"before").await.unwrap();
    let piece = Bytes::from(content(70 << 20));
    let mut writer = test_disk.uploads.open(&id).await.unwrap().without_checkpoints();
    writer.append(piece.clone()).await.unwrap();
    drop(writer);
    // The next writer waits until the interrupted one releases the session.
    let mut writer = test_disk.uploads.open(&id).await.unwrap().without_checkpoints();
    assert_eq!(writer.info().offset, 6);
    writer.append(piece.clone()).await.unwrap();
    let whole = [&b"before"[..], &piece].concat();
    check(&writer.finish(&Digest::sha256(&whole)).await.unwrap(), &whole);
}

#[tokio::test]
async fn what_a_broken_request_leaves_behind_the_checkpoint_takes_no_room() {
    let test_disk = TestDisk::new();
    let len = |id: &UploadId| test_disk.disk.file_len(&test_disk.dir.path("uploads").join(id.as_str())).unwrap();
    let [cut, refused] = [test_disk.uploads.begin(begin(SHA256)), test_disk.uploads.begin(begin(SHA256))];
    let (cut, refused) = (cut.await.unwrap().id, refused.await.unwrap().id);
    test_disk.patch(&cut, b"before").await.unwrap();
    let mut writer = test_disk.uploads.open(&cut).await.unwrap().without_checkpoints();
    writer.append(Bytes::from(content(3 << 20))).await.unwrap();
    drop(writer);
    test_disk.patch(&refused, b"before").await.unwrap();
    test_disk.disk.fail(Call::Rename, refused.as_str(), 0, io::ErrorKind::StorageFull);
    let outcome = test_disk.patch(&refused, &content(1 << 20)).await;
    assert!(matches!(outcome, Err(StagingError::Full(_))), "{outcome:?}");
    assert_eq!(test_disk.scope.stop(Duration::from_secs(20)).await, 0);
    assert_eq!((len(&cut), len(&refused)), (Some(6), Some(6)));
}

#[tokio::test]
async fn no_room_for_another_file_is_no_room() {
    let test_disk = TestDisk::new();
    test_disk.disk.fail(Call::Open(Access::CreateNew), ".session", 0, io::ErrorKind::StorageFull);
    let outcome = test_disk.uploads.begin(begin(SHA256)).await;
    assert!(matches!(outcome, Err(StagingError::Full(_))), "{outcome:?}");
    assert_eq!((test_disk.files(), test_disk.uploads.count()), (BTreeSet::new(), 0));
}

#[tokio::test]
async fn a_session_taken_over_by_a_request_that_breaks_off_keeps_its_tree() {
    let mut test_disk = TestDisk::new();
    let bytes = content(1_000_000);
    let id = test_disk.uploads.begin(begin(SHA256)).await.unwrap().id;
    test_disk.patch(&id, &bytes[..400_000]).await.unwrap();
    test_disk.restart();
    let mut writer = test_disk.uploads.open(&id).await.unwrap();
    writer.append(Bytes::copy_from_slice(&bytes[400_000..700_000])).await.unwrap();
    drop(writer);
    check(&test_disk.put(&id, &bytes[400_000..], &Digest::sha256(&bytes)).await.unwrap(), &bytes);
}

#[tokio::test]
async fn a_wrong_digest_after_a_checkpoint_goes_back_before_it() {
    let test_disk = TestDisk::new();
    let id = test_disk.uploads.begin(begin(SHA256)).await.unwrap().id;
    let piece = vec![1; 65 << 20];
    let error = test_disk.put(&id, &piece, &Digest::sha256(b"x")).await.unwrap_err();
    assert!(matches!(error, StagingError::DigestMismatch { .. }), "{error}");
    assert_eq!(test_disk.uploads.info(&id).await.unwrap().offset, 0);
    check(&test_disk.put(&id, b"abc", &Digest::sha256(b"abc")).await.unwrap(), b"abc");
}

#[tokio::test]
async fn a_restart_keeps_whole_sessions_and_nothing_else() {
    let mut test_disk = TestDisk::new();
    let kept = test_disk.uploads.begin(begin(SHA256)).await.unwrap().id;
    test_disk.patch(&kept, &content(70_000)).await.unwrap();
    let torn = test_disk.uploads.begin(begin(SHA256)).await.unwrap().id;
    let short = test_disk.uploads.begin(begin(SHA256)).await.unwrap().id;
    test_disk.patch(&short, b"0123456789").await.unwrap();
    let dir = test_disk.dir.path("uploads");
    let sidecar = dir.join(format!("{torn}.session"));
    let half = std::fs::read(&sidecar).unwrap();
    std::fs::write(&sidecar, &half[..half.len() / 2]).unwrap();
    std::fs::write(dir.join(short.as_str()), b"0").unwrap();
    std::fs::write(dir.join("0123456789abcdef0123456789abcdef"), b"no sidecar").unwrap();
    std::fs::write(dir.join(format!("{kept}.session-new")), b"not renamed").unwrap();
    std::fs::write(dir.join("note"), b"someone else's").unwrap();
    test_disk.restart();
    assert_eq!(test_disk.files(), BTreeSet::from([kept.to_string(), format!("{kept}.session"), "note".into()]));
    assert_eq!(test_disk.uploads.count(), 1);
    assert_eq!(test_disk.uploads.info(&kept).await.unwrap().offset, 70_000);
}

#[tokio::test]
async fn bytes_lost_in_a_crash_end_the_session_and_never_become_a_blob() {
    let mut test_disk = TestDisk::new();
    let bytes = content(100_000);
    let id = test_disk.uploads.begin(begin(SHA256)).await.unwrap().id;
    test_disk.patch(&id, &bytes).await.unwrap();
    let mut lost = bytes.clone();
    lost[50_000..60_000].fill(0);
    std::fs::write(test_disk.dir.path("uploads").join(id.as_str()), &lost).unwrap();
    test_disk.restart();
    assert!(matches!(test_disk.put(&id, b"", &Digest::sha256(&bytes)).await, Err(StagingError::Unknown)));
    assert_eq!((test_disk.files(), test_disk.uploads.count()), (BTreeSet::new(), 0));
}

#[tokio::test]
async fn a_second_name_of_a_committed_blob_is_never_written_through() {
    let mut test_disk = TestDisk::new();
    let id = test_disk.uploads.begin(begin(SHA256)).await.unwrap().id;
    test_disk.patch(&id, b"committed").await.unwrap();
    let blob = test_disk.dir.path("blob");
    std::fs::hard_link(test_disk.dir.path("uploads").join(id.as_str()), &blob).unwrap();
    test_disk.restart();
    check(
        &test_disk.put(&id, b" and more", &Digest::sha256(b"committed and more")).await.unwrap(),
        b"committed and more",
    );
    assert_eq!(std::fs::read(&blob).unwrap(), b"committed");
}

#[tokio::test]
async fn a_full_disk_fails_one_upload_and_no_other() {
    let test_disk = TestDisk::new();
    let bytes = content(600_000);
    let (a, b) = (
        test_disk.uploads.begin(begin(SHA256)).await.unwrap().id,
        test_disk.uploads.begin(begin(SHA256)).await.unwrap().id,
    );
    let before = test_disk.patch(&a, &bytes[..1000]).await.unwrap();
    test_disk.disk.fail(Call::Write, a.as_str(), 1, io::ErrorKind::StorageFull);
    let mut writer = test_disk.uploads.open(&a).await.unwrap();
    let mut outcome = writer.append(Bytes::copy_from_slice(&bytes[1000..])).await;
    if outcome.is_ok() {
        outcome = writer.finish(&Digest::sha256(&bytes)).await.map(|_| ());
    }
    assert!(matches!(outcome, Err(StagingError::Full(_))), "{outcome:?}");
    assert!(test_disk.health.read_only().is_none());
    check(&test_disk.put(&b, &bytes, &Digest::sha256(&bytes)).await.unwrap(), &bytes);
    test_disk.disk.heal();
    assert_eq!(test_disk.uploads.info(&a).await.unwrap(), before);
    check(&test_disk.put(&a, &bytes[1000..], &Digest::sha256(&bytes)).await.unwrap(), &bytes);
}

#[tokio::test]
async fn no_room_found_at_the_sync_is_that_uploads_problem() {
    let test_disk = TestDisk::new();
    let id = test_disk.uploads.begin(begin(SHA256)).await.unwrap().id;
    test_disk.disk.fail(Call::Sync, id.as_str(), 0, io::ErrorKind::StorageFull);
    let error = test_disk.put(&id, b"abc", &Digest::sha256(b"abc")).await.unwrap_err();
    assert!(matches!(error, StagingError::Full(_)), "{error}");
    assert!(test_disk.health.read_only().is_none());
    assert!(matches!(test_disk.uploads.info(&id).await, Err(StagingError::Unknown)), "never synced again");
}

#[tokio::test]
async fn a_failed_sync_turns_the_store_read_only() {
    let test_disk = TestDisk::new();
    let id = test_disk.uploads.begin(begin(SHA256)).await.unwrap().id;
    let mut running = test_disk.uploads.begin_once(begin(SHA256)).await.unwrap();
    test_disk.disk.fail(Call::Sync, id.as_str(), 0, io::ErrorKind::Other);
    let error = test_disk.put(&id, b"abc", &Digest::sha256(b"abc")).await.unwrap_err();
    assert!(matches!(error, StagingError::ReadOnly(_)), "{error}");
    assert!(test_disk.health.read_only().is_some());
    test_disk.disk.heal();
    let refused = |error: StagingError| assert!(matches!(error, StagingError::ReadOnly(_)), "{}", cause(&error));
    refused(test_disk.uploads.begin(begin(SHA256)).await.unwrap_err());
    refused(test_disk.uploads.stage(Bytes::from_static(b"m"), &Digest::sha256(b"m")).await.unwrap_err());
    refused(running.append(Bytes::from_static(b"x")).await.unwrap_err());
    refused(running.finish(&Digest::sha256(b"")).await.unwrap_err());
    let syncs = test_disk.disk.syncs();
    refused(test_disk.put(&id, b"abc", &Digest::sha256(b"abc")).await.unwrap_err());
    assert_eq!(test_disk.disk.syncs(), syncs, "no sync after a failed one");
}

#[tokio::test]
async fn a_long_upload_is_synced_on_its_way_and_ends_when_that_fails() {
    let (test_disk, part) = (TestDisk::new(), vec![1; 10 << 20]);
    let id = test_disk.uploads.begin(begin(SHA256)).await.unwrap().id;
    let before = test_disk.disk.syncs();
    for _ in 0..3 {
        test_disk.patch(&id, &part).await.unwrap();
    }
    assert_eq!(test_disk.disk.syncs() - before, 1);
    test_disk.disk.fail(Call::Sync, id.as_str(), 0, io::ErrorKind::StorageFull);
    assert!(matches!(test_disk.patch(&id, &part).await, Err(StagingError::Full(_))));
    assert!(matches!(test_disk.uploads.info(&id).await, Err(StagingError::Unknown)), "never synced again");
}

#[tokio::test]
async fn a_sync_that_fails_behind_a_request_fails_the_next_one() {
    let part = Bytes::from(vec![1; 50 << 20]);
    let digest = Digest::sha256(&part);
    for (kind, expected) in [(io::ErrorKind::StorageFull, "Full"), (io::ErrorKind::Other, "ReadOnly")] {
        let test_disk = TestDisk::new();
        let id = test_disk.uploads.begin(begin(SHA256)).await.unwrap().id;
        // The first sync shows that the disk is fast, so the request does not wait for the second.
        test_disk.disk.fail(Call::Sync, id.as_str(), 1, kind);
        assert!(matches!(test_disk.patch(&id, &part).await, Ok(_) | Err(StagingError::ReadOnly(_))));
        assert_eq!(test_disk.scope.stop(Duration::from_secs(60)).await, 0);
        assert_eq!(test_disk.health.read_only().is_some(), expected == "ReadOnly");
        test_disk.disk.heal();
        let error = test_disk.put(&id, b"", &digest).await.unwrap_err();
        assert!(cause(&error).starts_with(expected), "{error}");
        assert!(test_disk.put(&id, b"", &digest).await.is_err(), "never synced again");
    }
}
