//! Tests of upload limits: session counts, expiry and admission.

use super::*;

#[tokio::test]
async fn limits_hold() {
    let test_disk = TestDisk::new();
    let mut held = Vec::new();
    for _ in 0..5 {
        held.push(test_disk.uploads.begin(begin(SHA256)).await.unwrap().id);
    }
    assert!(matches!(test_disk.uploads.begin_once(begin(SHA256)).await, Err(StagingError::TooMany { limit: 5 })));
    let of = |name: &str| NewUpload { principal: name.into(), ..begin(SHA256) };
    let mut once = Vec::new();
    for n in 0..5 {
        once.push(test_disk.uploads.begin_once(of(&format!("user-{n}"))).await.unwrap());
    }
    assert!(matches!(test_disk.uploads.begin(of("bob")).await, Err(StagingError::TooMany { limit: 10 })));
    once.pop();
    test_disk.uploads.begin(of("bob")).await.unwrap();
    let mut writer = test_disk.uploads.open(&held[0]).await.unwrap();
    let mut taken = 0;
    let error = loop {
        match writer.append(Bytes::from(vec![0; 30 << 20])).await {
            Ok(()) => taken += 30 << 20,
            Err(error) => break error,
        }
    };
    assert!(matches!(error, StagingError::TooLarge { limit } if limit == 100 << 20), "{error}");
    assert_eq!(taken, 90 << 20);
}

/// A node on which one principal may have two sessions for a day.
fn two_each() -> TestDisk {
    let day = Duration::from_secs(24 * 3600);
    TestDisk::with(UploadLimits { max_blob: 100 << 20, sessions: 10, per_principal: 2, idle: day, age: day })
}

const MINUTE: Duration = Duration::from_secs(60);

async fn fresh(test_disk: &TestDisk) -> Result<UploadId, StagingError> {
    test_disk.uploads.begin(begin(SHA256)).await.map(|info| info.id)
}

#[tokio::test]
async fn at_the_limit_the_longest_forgotten_empty_session_makes_place() {
    let mut test_disk = two_each();
    let first = fresh(&test_disk).await.unwrap();
    test_disk.clock.step(MINUTE);
    let second = fresh(&test_disk).await.unwrap();
    let of_another = test_disk.uploads.begin(NewUpload { principal: "bob".into(), ..begin(SHA256) }).await.unwrap().id;
    test_disk.clock.step(10 * MINUTE);
    let third = fresh(&test_disk).await.unwrap();
    assert!(matches!(test_disk.uploads.info(&first).await, Err(StagingError::Unknown)));
    let sidecars = |ids: &[&UploadId]| ids.iter().map(|id| format!("{id}.session")).collect::<BTreeSet<_>>();
    assert_eq!(test_disk.files(), sidecars(&[&second, &third, &of_another]), "nothing of it is left");
    let writer = test_disk.uploads.begin_once(begin(SHA256)).await.unwrap();
    assert_eq!(test_disk.files(), sidecars(&[&third, &of_another]), "an upload of one request gets in as well");
    drop(writer);
    test_disk.restart();
    assert_eq!(test_disk.uploads.count(), 2);
}

#[tokio::test]
async fn a_young_session_is_never_given_up() {
    let mut test_disk = two_each();
    let (used, unused) = (fresh(&test_disk).await.unwrap(), fresh(&test_disk).await.unwrap());
    test_disk.clock.step(4 * MINUTE);
    assert!(matches!(fresh(&test_disk).await, Err(StagingError::TooMany { limit: 2 })));
    test_disk.patch(&used, b"").await.unwrap();
    // A start counts as a use: its clients could not reach the node.
    test_disk.restart();
    test_disk.clock.step(4 * MINUTE);
    assert!(matches!(fresh(&test_disk).await, Err(StagingError::TooMany { limit: 2 })));
    test_disk.patch(&used, b"").await.unwrap();
    test_disk.clock.step(2 * MINUTE);
    let third = fresh(&test_disk).await.unwrap();
    assert!(matches!(test_disk.uploads.info(&unused).await, Err(StagingError::Unknown)), "idle for six minutes");
    assert!(matches!(fresh(&test_disk).await, Err(StagingError::TooMany { limit: 2 })));
    assert_eq!(test_disk.uploads.info(&used).await.unwrap().offset, 0, "used two minutes ago");
    assert_eq!(test_disk.uploads.info(&third).await.unwrap().offset, 0);
}

#[tokio::test]
async fn a_session_with_bytes_or_in_use_is_never_given_up() {
    let test_disk = two_each();
    let (bytes, open) = (fresh(&test_disk).await.unwrap(), fresh(&test_disk).await.unwrap());
    test_disk.patch(&bytes, b"x").await.unwrap();
    let mut writer = test_disk.uploads.open(&open).await.unwrap();
    test_disk.clock.step(60 * MINUTE);
    assert!(matches!(fresh(&test_disk).await, Err(StagingError::TooMany { limit: 2 })));
    assert!(matches!(test_disk.uploads.begin_once(begin(SHA256)).await, Err(StagingError::TooMany { limit: 2 })));
    writer.append(Bytes::from_static(b"abc")).await.unwrap();
    check(&writer.finish(&Digest::sha256(b"abc")).await.unwrap(), b"abc");
    assert_eq!(test_disk.uploads.info(&bytes).await.unwrap().offset, 1);
}

#[tokio::test]
async fn downloads_of_the_node_keep_nobody_out_who_pushes() {
    let test_disk = two_each();
    let fetch = |number: u32| NewUpload { principal: format!("\0fetch of {number}").into(), ..begin(SHA256) };
    let first = test_disk.uploads.begin(fetch(0)).await.unwrap().id;
    for number in 1..30 {
        test_disk.clock.step(Duration::from_secs(1));
        test_disk.uploads.begin(fetch(number)).await.unwrap();
    }
    assert_eq!(test_disk.uploads.count(), 10, "as many as clients may have, and the newest of them");
    assert!(matches!(test_disk.uploads.info(&first).await, Err(StagingError::Unknown)));
    for name in ["ann", "ben", "cem", "dan", "eva"] {
        for _ in 0..2 {
            test_disk.uploads.begin(NewUpload { principal: name.into(), ..begin(SHA256) }).await.unwrap();
        }
    }
    let another = test_disk.uploads.begin(NewUpload { principal: "fay".into(), ..begin(SHA256) }).await;
    assert!(matches!(another, Err(StagingError::TooMany { limit: 10 })));
    test_disk.uploads.begin(fetch(31)).await.unwrap();
    assert_eq!(test_disk.uploads.count(), 20);
}

#[tokio::test]
async fn the_limit_of_all_lets_one_in_for_one_given_up() {
    let day = Duration::from_secs(24 * 3600);
    let test_disk =
        TestDisk::with(UploadLimits { max_blob: 1 << 20, sessions: 2, per_principal: 2, idle: day, age: day });
    let first = fresh(&test_disk).await.unwrap();
    fresh(&test_disk).await.unwrap();
    test_disk.clock.step(10 * MINUTE);
    let another = NewUpload { principal: "bob".into(), ..begin(SHA256) };
    assert!(
        matches!(test_disk.uploads.begin(another).await, Err(StagingError::TooMany { limit: 2 })),
        "not for another's"
    );
    assert_eq!(test_disk.uploads.info(&first).await.unwrap().offset, 0);
    fresh(&test_disk).await.unwrap();
    assert_eq!(test_disk.uploads.count(), 2);
}

#[tokio::test]
async fn the_gate_closes_before_and_within_an_upload() {
    let test_disk = TestDisk::new();
    let mut writer = test_disk.uploads.begin_once(begin(SHA256)).await.unwrap();
    test_disk.disk.set_space(Some(Space { total: 1 << 40, available: 0 }));
    test_disk.clock.step(Duration::from_secs(1));
    assert!(matches!(test_disk.uploads.begin(begin(SHA256)).await, Err(StagingError::Full(_))));
    let mut outcome = writer.append(Bytes::from(vec![0; 9 << 20])).await;
    if outcome.is_ok() {
        outcome = writer.finish(&Digest::sha256(b"")).await.map(|_| ());
    }
    assert!(matches!(outcome, Err(StagingError::Full(_))), "{outcome:?}");
}

#[tokio::test]
async fn sessions_expire_when_idle_and_in_the_end_anyway() {
    let test_disk = TestDisk::new();
    let idle = test_disk.uploads.begin(begin(SHA256)).await.unwrap();
    let busy = test_disk.uploads.begin(begin(SHA256)).await.unwrap().id;
    assert_eq!(idle.expires, idle.created.plus(Duration::from_secs(60)));
    for step in 0..13 {
        test_disk.clock.step(Duration::from_secs(45));
        let info = test_disk.patch(&busy, b"x").await.unwrap();
        assert!(info.expires <= info.created.plus(Duration::from_secs(600)));
        assert_eq!(test_disk.uploads.expire().await.unwrap(), u64::from(step == 1));
    }
    assert!(matches!(test_disk.uploads.info(&idle.id).await, Err(StagingError::Unknown)));
    let writer = test_disk.uploads.open(&busy).await.unwrap();
    test_disk.clock.step(Duration::from_secs(45));
    assert_eq!(test_disk.uploads.expire().await.unwrap(), 0, "someone writes to it");
    drop(writer);
    assert!(matches!(test_disk.uploads.open(&busy).await, Err(StagingError::Unknown)), "over, though not removed");
    assert_eq!(test_disk.uploads.expire().await.unwrap(), 1);
    assert_eq!((test_disk.files(), test_disk.uploads.count()), (BTreeSet::new(), 0));
}

#[tokio::test]
async fn manifests_are_staged_when_they_are_what_they_are_said_to_be() {
    let test_disk = TestDisk::new();
    let bytes = Bytes::from(content(100_000));
    let wrong = test_disk.uploads.stage(bytes.clone(), &Digest::sha256(b"")).await;
    assert!(matches!(wrong, Err(StagingError::DigestMismatch { .. })));
    assert_eq!(test_disk.files(), BTreeSet::new());
    let staged = test_disk.uploads.stage(bytes.clone(), &Digest::of(Algorithm::Sha512, &bytes)).await.unwrap();
    check(&staged, &bytes);
    assert_eq!(test_disk.uploads.count(), 0);
    drop(staged);
    assert_eq!(test_disk.files(), BTreeSet::new());
}

#[tokio::test]
async fn a_request_given_up_while_it_ends_holds_nobody_up() {
    let test_disk = TestDisk::new();
    let bytes = content(100_000);
    let id = test_disk.uploads.begin(begin(SHA256)).await.unwrap().id;
    let mut writer = test_disk.uploads.open(&id).await.unwrap();
    writer.append(Bytes::copy_from_slice(&bytes)).await.unwrap();
    let mut ending = Box::pin(writer.checkpoint());
    // Its work is on the blocking pool now, and the caller goes away.
    let _ = ending.as_mut().poll(&mut Context::from_waker(Waker::noop()));
    drop(ending);
    let writer = test_disk.uploads.open(&id).await.unwrap();
    assert_eq!(writer.info().offset, 100_000);
}

#[tokio::test]
async fn a_project_that_fills_the_table_gives_places_to_others() {
    let test_disk = two_each();
    let push = async |project: &str, robot: u32| {
        let (principal, repository) = (format!("{project}{robot}").into(), format!("{project}/app").parse().unwrap());
        test_disk.uploads.begin(NewUpload { principal, repository, ..begin(SHA256) }).await.is_ok()
    };
    for (project, share) in [("flood", 10), ("shop", 5)] {
        for robot in 0..=share {
            assert_eq!(push(project, robot).await, robot < share, "{project} {robot}");
        }
    }
    assert!(!push("flood", 99).await && test_disk.uploads.count() == 10);
}

#[tokio::test]
async fn stalled_uploads_share_one_bound_of_buffers_and_stop_no_other() {
    use crate::uploads::buffers::{MAX_SHORT, SHORT};

    let test_disk = TestDisk::new();
    let buffers = &test_disk.uploads.0.buffers;
    let mut stalled = Vec::new();
    for _ in 0..2 * MAX_SHORT {
        let mut writer = test_disk.uploads.begin_unlisted(SHA256).unwrap();
        writer.append(Bytes::from_static(b"a start")).await.unwrap();
        stalled.push(writer);
    }
    assert_eq!(buffers.allocated(), MAX_SHORT * SHORT);

    // The upload begins without a buffer, and gets one in the middle of a batch.
    let bytes = content(700_000);
    let mut writer = test_disk.uploads.begin_unlisted(SHA256).unwrap();
    writer.append(Bytes::copy_from_slice(&bytes[..300_000])).await.unwrap();
    assert_eq!(buffers.allocated(), MAX_SHORT * SHORT);
    stalled.remove(0);
    writer.append(Bytes::copy_from_slice(&bytes[300_000..])).await.unwrap();
    check(&writer.finish(&Digest::sha256(&bytes)).await.unwrap(), &bytes);

    drop(stalled);
    assert_eq!(buffers.allocated(), 2 * SHORT, "an idle node gives the memory back");
}

#[test]
fn fast_uploads_get_at_most_eighteen_mebibytes_of_buffers() {
    let buffers = buffers::Buffers::new();
    let _lent = Vec::from_iter(std::iter::from_fn(|| buffers.lend(true)).take(1000));
    assert_eq!(buffers.allocated(), 18 << 20);
}

#[tokio::test]
async fn batch_waits_for_a_turn_and_a_stalled_upload_holds_none() {
    use crate::uploads::buffers::{MAX_WRITES, SHORT};

    let test_disk = TestDisk::new();
    let batch = Bytes::from(content(SHORT));
    let mut writer = test_disk.uploads.begin_unlisted(SHA256).unwrap();
    writer.append(batch.clone()).await.unwrap();
    writer.append(batch.clone()).await.unwrap();
    // Nothing polls the writer meanwhile, as when its client stalls.
    let mut turns = Vec::new();
    for _ in 0..MAX_WRITES {
        turns.push(test_disk.uploads.0.buffers.turn().await);
    }
    writer.flush().await.unwrap();
    let mut append = Box::pin(writer.append(batch));
    assert!(append.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    drop(turns);
    append.await.unwrap();
}
