//! Tests of downloads from scripted sources, which deliver fully, partly, wrongly, or not at all.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};

use base::os::faulty::Call;
use bytes::Bytes;
use protocol::record::ScopeId;
use protocol::tree::GROUP;
use storage::uploads::testing::content;
use tokio::sync::Notify;

use crate::testing::place;
use crate::*;

/// A step in a source's scripted response.
#[derive(Clone, Debug)]
enum Step {
    Give(Bytes),
    /// Waits until the test says so.
    Wait(Arc<Notify>),
    /// Sends this from the requested offset on.
    Rest(Bytes),
    Break,
}

#[derive(Debug)]
struct Scripted {
    size: u64,
    scripts: Mutex<VecDeque<Vec<Step>>>,
    asked: Mutex<Vec<u64>>,
    blamed: AtomicUsize,
}

struct Playing(VecDeque<Step>);

impl Pieces for Playing {
    fn next(&mut self) -> SourceFuture<'_, Option<Bytes>> {
        Box::pin(async move {
            loop {
                match self.0.front().cloned() {
                    None => return Ok(None),
                    Some(Step::Wait(go)) => go.notified().await,
                    Some(Step::Give(bytes)) => {
                        self.0.pop_front();
                        return Ok(Some(bytes));
                    }
                    Some(Step::Rest(bytes)) => {
                        self.0.pop_front();
                        return Ok(Some(bytes));
                    }
                    Some(Step::Break) => return Err(SourceError::Broken("reset".into())),
                }
                self.0.pop_front();
            }
        })
    }
}

impl Scripted {
    fn new(size: usize, scripts: impl IntoIterator<Item = Vec<Step>>) -> Arc<Self> {
        let scripts = Mutex::new(scripts.into_iter().collect());
        Arc::new(Self { size: size as u64, scripts, asked: Mutex::default(), blamed: AtomicUsize::default() })
    }
}

impl ContentSource for Scripted {
    fn open<'a>(&'a self, _: &'a WantedContent, from: u64, _: &'a TransferTrail) -> SourceFuture<'a, ContentStream> {
        self.asked.lock().push(from);
        let script = self.scripts.lock().pop_front();
        Box::pin(async move {
            let mut script = script.ok_or_else(|| SourceError::Absent("the script".into()))?;
            for step in &mut script {
                if let Step::Rest(bytes) = step {
                    *bytes = bytes.slice(from as usize..);
                }
            }
            Ok(ContentStream { size: self.size, at: from, pieces: Box::new(Playing(script.into())) })
        })
    }

    fn misled(&self, _: &WantedContent) {
        self.blamed.fetch_add(1, Ordering::SeqCst);
    }
}

fn wanted(repository: &str, bytes: &[u8], basis: u8) -> WantedContent {
    WantedContent {
        repository: repository.parse().unwrap(),
        project: None,
        digest: Digest::sha256(bytes),
        size: Some(bytes.len() as u64),
        root: None,
        image: None,
        basis: FetchBasis::Project(ScopeId([basis; 32])),
    }
}

fn give(bytes: &[u8]) -> Step {
    Step::Give(Bytes::copy_from_slice(bytes))
}

fn sources(of: &[&Arc<Scripted>]) -> Vec<Arc<dyn ContentSource>> {
    of.iter().map(|source| Arc::clone(source) as Arc<dyn ContentSource>).collect()
}

/// Reads a whole blob, and waits until it is stored.
async fn read(follower: DownloadReader) -> Result<Vec<u8>, FetchError> {
    let all = follow(follower.clone()).await?;
    follower.whole().await.map(|_| all)
}

/// Reads a whole blob.
async fn follow(mut follower: DownloadReader) -> Result<Vec<u8>, FetchError> {
    let mut all = vec![0; follower.size() as usize];
    let mut at = 0;
    while at < follower.size() {
        let to = follower.beyond(at).await?;
        follower.file().unwrap().read_full_at(&mut all[at as usize..to as usize], at).unwrap();
        at = to;
    }
    Ok(all)
}

#[tokio::test]
async fn many_read_one_download_while_it_comes() {
    let place = place().await;
    let (bytes, go) = (content(5 * GROUP + 100), Arc::new(Notify::new()));
    let (first, rest) = bytes.split_at(3 * GROUP);
    let source = Scripted::new(bytes.len(), [vec![give(first), Step::Wait(Arc::clone(&go)), give(rest)]]);
    let begin = || place.fetch.blob(wanted("a/x", &bytes, 1), sources(&[&source]));
    let mut early = begin().await.unwrap();
    assert_eq!(early.beyond(0).await.unwrap(), 3 * GROUP as u64, "what is there can be read");
    let others: Vec<DownloadReader> = vec![begin().await.unwrap(), begin().await.unwrap()];
    let elsewhere = place.fetch.blob(wanted("b/y", &bytes, 1), sources(&[&source])).await.unwrap();
    go.notify_one();
    for follower in others.into_iter().chain([early, elsewhere]) {
        assert_eq!(read(follower).await.unwrap(), bytes);
    }
    assert_eq!(*source.asked.lock(), [0], "it came once");
    let digest = Digest::sha256(&bytes);
    for repository in ["a/x", "b/y"] {
        let linked = place.store.meta().blob(&repository.parse().unwrap(), &digest).unwrap();
        assert_eq!(linked.map(|row| row.size), Some(bytes.len() as u64), "{repository}");
    }
    assert_eq!(place.fetch.running(), 0);
}

#[tokio::test]
async fn who_comes_when_it_has_just_ended_gets_what_is_here() {
    let place = place().await;
    let bytes = content(2 * GROUP);
    let source = Scripted::new(bytes.len(), [vec![give(&bytes)]]);
    for _ in 0..2 {
        // The second one looked for it before the first download ended.
        let follower = place.fetch.blob(wanted("a/x", &bytes, 1), sources(&[&source])).await.unwrap();
        assert_eq!(read(follower).await.unwrap(), bytes);
        assert_eq!(place.fetch.running(), 0);
    }
    assert_eq!(*source.asked.lock(), [0], "nobody was asked twice");
}

#[tokio::test]
async fn the_last_group_waits_for_the_digest_and_a_wrong_blob_is_never_whole() {
    let place = place().await;
    let bytes = content(3 * GROUP);
    let mut wrong = bytes.clone();
    *wrong.last_mut().unwrap() ^= 1;
    for (given, size) in [(wrong, 3 * GROUP), (content(10), 10)] {
        let right = if size == 10 { b"0123456789".to_vec() } else { bytes.clone() };
        let source = Scripted::new(size, [vec![give(&given)]]);
        let mut at = 0;
        let why = match place.fetch.blob(wanted("a/x", &right, 1), sources(&[&source])).await {
            Ok(mut follower) => loop {
                match follower.beyond(at).await {
                    Ok(to) => at = to,
                    Err(why) => break why,
                }
            },
            // The download failed before the reader checked.
            Err(why) => why,
        };
        assert!(matches!(why, FetchError::Wrong(_)), "{why}");
        assert!(at <= (size - size.min(GROUP)) as u64, "{at}");
        assert_eq!(source.blamed.load(Ordering::SeqCst), 1);
        let digest = Digest::sha256(&right);
        assert!(place.store.meta().held(&digest).unwrap().is_none() && place.store.open(&digest).unwrap().is_none());
        assert_eq!(place.store.uploads().count(), 0, "nothing is left of it");
        // Another source still delivers it.
        let source = Scripted::new(size, [vec![give(&right)]]);
        let follower = place.fetch.blob(wanted("a/x", &right, 1), sources(&[&source])).await.unwrap();
        assert_eq!(read(follower).await.unwrap(), right);
    }
}

#[tokio::test]
async fn nobody_who_pulls_waits_for_the_disk_or_fails_with_it() {
    let place = place().await;
    place.test_disk.disk.fail(Call::Sync, "uploads", 0, std::io::ErrorKind::StorageFull);
    let bytes = content(3 * GROUP);
    let source = Scripted::new(bytes.len(), [vec![give(&bytes)]]);
    let follower = place.fetch.blob(wanted("a/x", &bytes, 1), sources(&[&source])).await.unwrap();
    assert_eq!(follow(follower.clone()).await.unwrap(), bytes);
    assert!(follower.whole().await.is_err(), "it is not kept");
}

#[tokio::test]
async fn who_breaks_off_is_followed_by_the_next_from_that_byte_and_later_from_the_last_mebibyte() {
    let place = place().await;
    let bytes = content((2 << 20) + 5 * GROUP);
    let most = (2 << 20) + GROUP;
    let one = Scripted::new(bytes.len(), [vec![give(&bytes[..GROUP]), Step::Break]]);
    let two = Scripted::new(bytes.len(), [vec![give(&bytes[GROUP..most]), Step::Break]]);
    let follower = place.fetch.blob(wanted("a/x", &bytes, 1), sources(&[&one, &two])).await.unwrap();
    let why = read(follower).await.unwrap_err();
    assert!(matches!(why, FetchError::Unreachable(_)), "{why}");
    assert_eq!(two.asked.lock()[0], GROUP as u64);
    let three = Scripted::new(bytes.len(), [vec![Step::Rest(Bytes::copy_from_slice(&bytes))]]);
    let follower = place.fetch.blob(wanted("a/x", &bytes, 1), sources(&[&three])).await.unwrap();
    assert_eq!(read(follower).await.unwrap(), bytes);
    assert_eq!(place.store.uploads().count(), 0);
    let asked = three.asked.lock()[0] as usize;
    assert!(most - asked <= 1 << 20, "no more than the last MiB is fetched again: {asked} of {most}");
}

#[tokio::test]
async fn downloads_that_bring_nothing_leave_nothing() {
    let place = place().await;
    for number in 0..20 {
        let bytes = content(2 * GROUP + number);
        let silent = Scripted::new(bytes.len(), []);
        let torn = Scripted::new(bytes.len(), [vec![give(&bytes[..GROUP]), Step::Break]]);
        let follower = place.fetch.blob(wanted("a/x", &bytes, 1), sources(&[&silent, &torn])).await;
        if let Ok(follower) = follower {
            assert!(read(follower).await.is_err());
        }
        let none = Scripted::new(bytes.len(), []);
        assert!(place.fetch.blob(wanted("a/x", &bytes, 1), sources(&[&none])).await.is_err());
    }
    assert_eq!(place.store.uploads().count(), 0, "each would keep a place from whoever pushes");
}

#[tokio::test]
async fn a_source_that_gives_another_length_or_more_than_it_said_is_not_taken() {
    let place = place().await;
    let bytes = content(2 * GROUP);
    let other = Scripted::new(bytes.len() + 1, [vec![give(&bytes)]]);
    let more = Scripted::new(bytes.len(), [vec![give(&bytes), give(b"more")]]);
    let right = Scripted::new(bytes.len(), [vec![give(&bytes)]]);
    let follower = place.fetch.blob(wanted("a/x", &bytes, 1), sources(&[&other, &more, &right])).await.unwrap();
    assert_eq!(read(follower).await.unwrap(), bytes);
}

#[tokio::test]
async fn a_digest_that_somebody_only_knows_brings_nobody_the_bytes_of_others() {
    let place = place().await;
    let (bytes, go) = (content(3 * GROUP), Arc::new(Notify::new()));
    let source =
        Scripted::new(bytes.len(), [vec![give(&bytes[..GROUP]), Step::Wait(Arc::clone(&go)), give(&bytes[GROUP..])]]);
    let own = place.fetch.blob(wanted("a/x", &bytes, 1), sources(&[&source])).await.unwrap();
    let none = Scripted::new(bytes.len(), []);
    let other = place.fetch.blob(wanted("b/y", &bytes, 2), sources(&[&none])).await;
    assert!(matches!(other, Err(FetchError::Absent)), "{other:?}");
    go.notify_one();
    assert_eq!(read(own).await.unwrap(), bytes);
    assert!(place.store.meta().blob(&"b/y".parse().unwrap(), &Digest::sha256(&bytes)).unwrap().is_none());
}

#[tokio::test]
async fn a_refusal_for_one_repository_does_not_fail_another() {
    let (place, bytes) = (place().await, content(2 * GROUP));
    let of = |name: &str| WantedContent { basis: FetchBasis::Upstream("1".into()), ..wanted(name, &bytes, 1) };
    let (none, right) = (Scripted::new(bytes.len(), []), Scripted::new(bytes.len(), [vec![give(&bytes)]]));
    let _first = place.fetch.join(of("a/x"), sources(&[&none]), watch::Sender::new(None));
    let follower = place.fetch.blob(of("a/y"), sources(&[&right])).await.unwrap();
    assert_eq!(read(follower).await.unwrap(), bytes);
}

#[tokio::test]
async fn a_queued_layer_gets_its_reader_and_a_small_blob_passes_it() {
    let (place, mut ahead) = (place().await, Vec::new());
    for _ in 0..DOWNLOADS.slots_each {
        ahead.push(place.fetch.0.places.take(base::workers::slots::Tenant::Operator).await.unwrap());
    }
    let begin = async |bytes: &[u8]| {
        let source = Scripted::new(bytes.len(), [vec![give(bytes)]]);
        place.fetch.blob(wanted("a/x", bytes, 1), sources(&[&source])).await.unwrap()
    };
    let (layer, config) = (content(3 * GROUP), content(500));
    let queued = begin(&layer).await;
    assert!(queued.file().is_none());
    assert_eq!(read(begin(&config).await).await.unwrap(), config);
    drop(ahead);
    assert_eq!(read(queued).await.unwrap(), layer);
}

#[tokio::test]
async fn who_knows_the_length_can_follow_before_there_is_anything() {
    let place = place().await;
    let bytes = content(3 * GROUP);
    let source = Scripted::new(bytes.len(), [vec![give(&bytes)]]);
    let download = place.fetch.join(wanted("a/x", &bytes, 1), sources(&[&source]), watch::Sender::new(None));
    let follower = DownloadReader::early(download, bytes.len() as u64);
    assert!(follower.file().is_none());
    assert_eq!(read(follower).await.unwrap(), bytes);
}
