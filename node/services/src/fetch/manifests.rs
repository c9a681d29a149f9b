//! Manifests of other sites: their records come by themselves, their bytes are fetched here, when somebody asks and
//! otherwise as they are heard of. With each come its small parts, so that configurations and signatures are here when the
//! uplink is not.
//!
//! State: [`Tries`] remembers what did not come, while it is followed. A crash loses nothing: the store knows what is
//! absent.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use protocol::manifest::MAX_BYTES;
use protocol::tree::GROUP;
use protocol::{Digest, Manifest, Reference, RepositoryName};
use tokio::sync::mpsc;

use super::source::{ContentSource, ContentStream, SourceError, WantedContent};
use super::{Fetch, FetchBasis, FetchError};
use storage::meta::PublishManifest;
use storage::store::StoreError;

/// Manifests fetched at the same time while they are followed.
const AT_ONCE: usize = 8;

/// Absent manifests looked at in one go.
const PAGE: usize = 1024;

/// Between two looks when nothing is written here.
const LOOK: Duration = Duration::from_secs(20);

/// Wait after the first try that failed; doubled with each, up to [`LONGEST`].
const FIRST: Duration = Duration::from_secs(5);
const LONGEST: Duration = Duration::from_secs(600);

/// Most that are remembered for having failed.
const MAX_TRIES: usize = 100_000;

type Item = (RepositoryName, Digest);

/// What did not come: how often it was tried, and when it may be again.
type Tries = BTreeMap<Item, (u32, Duration)>;

impl Fetch {
    /// Brings the bytes of a manifest that is alive by its records; `false` when no site has it or nothing keeps it.
    ///
    /// # Errors
    /// [`FetchError`].
    pub async fn manifest(&self, repository: &RepositoryName, digest: &Digest) -> Result<bool, FetchError> {
        // Who waited finds it here.
        let _turn = self.0.turns.lock(digest).await;
        let reference = Reference::Digest(*digest);
        let meta = self.0.parts.store.meta();
        if meta.absent_manifest(repository, &reference).await.map_err(StoreError::from)?.is_none() {
            return Ok(meta.manifest(repository, &reference).await.map_err(StoreError::from)?.is_some());
        }
        let (Some(scope), Some(peers)) = (self.scope_of(repository), self.peers()) else { return Ok(false) };
        let said = self.said(scope, repository, digest).await?;
        if !said.has_record {
            return Ok(false);
        }
        let wanted = WantedContent {
            repository: repository.clone(),
            project: Some(scope),
            digest: *digest,
            size: said.size,
            root: said.root,
            image: Some(*digest),
            ground: FetchBasis::Project(scope),
        };
        let bytes = match whole(&*peers, &wanted).await {
            Ok(bytes) => bytes,
            Err(SourceError::Absent(_)) => return Err(FetchError::Absent),
            Err(SourceError::Unreachable(why) | SourceError::Broken(why)) => return Err(FetchError::Unreachable(why)),
        };
        let actual = Digest::of(digest.algorithm(), &bytes);
        if actual != *digest {
            peers.misled(&wanted);
            return Err(FetchError::Wrong(format!("its digest is {actual}")));
        }
        let parsed = Manifest::parse(&bytes, said.media_type.as_ref())
            .map_err(|why| FetchError::Wrong(format!("the manifest can't be read: {why}")))?;
        let store = &self.0.parts.store;
        let receive = PublishManifest::of(repository, *digest, &parsed, bytes, store.due(), self.0.act());
        let taken = store.receive(PublishManifest { project: Some(scope), sparse: true, ..receive }).await?;
        if taken {
            self.small_parts(repository, &parsed).await;
            self.touch(repository, digest);
        }
        Ok(taken)
    }

    /// Brings the parts of one group at most. Those that do not come now are fetched when somebody asks.
    async fn small_parts(&self, repository: &RepositoryName, manifest: &Manifest) {
        let small: Vec<Digest> =
            manifest.blobs().filter(|blob| blob.size <= GROUP as u64).map(|blob| blob.digest).collect();
        for digest in small {
            let brought = async {
                if self.0.parts.store.meta().blob(repository, &digest).await.map_err(StoreError::from)?.is_some() {
                    return Ok(());
                }
                if let Some(wanted) = self.wanted(repository, &digest).await? {
                    self.from_sites(wanted).await?.whole().await?;
                }
                Ok::<(), FetchError>(())
            };
            if let Err(why) = brought.await {
                tracing::debug!(%digest, %repository, %why, "a small part of an image did not come yet");
            }
        }
    }

    /// Brings what is absent, as long as it is polled.
    pub async fn follow(&self) {
        let mut commits = self.0.parts.store.meta().commits();
        let mut tries = Tries::new();
        loop {
            if self.0.parts.site.member().is_some()
                && let Err(error) = self.bring_absent(&mut tries).await
            {
                tracing::warn!(%error, "the list of missing manifests can't be read");
            }
            tokio::select! {
                changed = commits.changed() => if changed.is_err() {
                    return;
                },
                () = self.0.parts.clock.sleep(LOOK) => {}
            }
        }
    }

    async fn bring_absent(&self, tries: &mut Tries) -> Result<(), StoreError> {
        let (tell, mut told) = mpsc::channel::<(Item, bool)>(AT_ONCE);
        let (mut after, mut running) = (None, 0);
        loop {
            let page = self.0.parts.store.meta().absent_manifests(after.take(), PAGE).await?;
            for item in &page.items {
                let now = self.0.parts.clock.monotonic();
                if tries.get(item).is_some_and(|(_, next)| *next > now) {
                    continue;
                }
                if running == AT_ONCE {
                    running -= 1;
                    self.note(tries, told.recv().await);
                }
                running += 1;
                self.begin(item.clone(), tell.clone());
            }
            if !page.more {
                break;
            }
            after = page.items.into_iter().last();
        }
        for _ in 0..running {
            self.note(tries, told.recv().await);
        }
        Ok(())
    }

    fn begin(&self, item: Item, tell: mpsc::Sender<(Item, bool)>) {
        let fetch = self.clone();
        self.0.parts.scope.spawn("manifest of another site", async move {
            let outcome = tokio::select! {
                outcome = fetch.manifest(&item.0, &item.1) => outcome,
                () = fetch.0.parts.scope.stopping() => return,
            };
            if let Err(why) = &outcome {
                tracing::debug!(repository = %item.0, digest = %item.1, %why, "a manifest did not come yet");
            }
            drop(tell.send((item, outcome.is_ok())).await);
        });
    }

    fn note(&self, tries: &mut Tries, outcome: Option<(Item, bool)>) {
        let Some((item, came)) = outcome else { return };
        if came {
            tries.remove(&item);
            return;
        }
        let now = self.0.parts.clock.monotonic();
        if tries.len() >= MAX_TRIES {
            tries.retain(|_, (_, next)| *next > now);
        }
        let tried = tries.get(&item).map_or(0, |(tried, _)| *tried);
        let wait = FIRST.saturating_mul(1 << tried.min(10)).min(LONGEST);
        if tries.len() < MAX_TRIES {
            tries.insert(item, (tried + 1, now + wait));
        }
    }
}

/// All of a manifest, in memory.
async fn whole(source: &dyn ContentSource, wanted: &WantedContent) -> Result<Bytes, SourceError> {
    let ContentStream { size, mut pieces, .. } = source.open(wanted, 0).await?;
    let size = usize::try_from(size).unwrap_or(usize::MAX);
    if size > MAX_BYTES {
        return Err(SourceError::Broken(format!("a manifest of {size} bytes is too large")));
    }
    let mut all = BytesMut::with_capacity(size);
    while let Some(piece) = pieces.next().await? {
        if all.len() + piece.len() > size {
            return Err(SourceError::Broken("more bytes than were announced".into()));
        }
        all.extend_from_slice(&piece);
    }
    Ok(all.freeze())
}
