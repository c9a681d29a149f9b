//! The syncs of a push, and power cuts while notes stand in for links and trees.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base::config::{ByteSize, Config};
use base::workers::TaskScope;
use bytes::Bytes;
use node::app::{Environment, OpenedStorage};
use protocol::io::FileSystem;
use protocol::tree::is_outboard_of;
use protocol::{Digest, Manifest, RepositoryName, Timestamp};
use simulations::disk::{Fault, Injection, OpKind};
use simulations::{Rng, SimClock, SimDisk};
use storage::Store;
use storage::meta::{AuditContext, PublishManifest, PublishOutcome, StoredProject, UnlinkedBlob};

/// The storage of a node on a simulated disk.
struct Site {
    disk: SimDisk,
    opened: OpenedStorage,
    scope: TaskScope,
}

fn act() -> AuditContext {
    AuditContext { actor: "ann".into(), at: Timestamp(1), request: "r".into(), via: Default::default() }
}

fn repository() -> RepositoryName {
    "team/app".parse().unwrap()
}

/// Returns a layer that is large enough to have a tree.
fn layer(seed: u64) -> Bytes {
    let mut bytes = vec![0; 140_000];
    Rng::from_seed(seed).fill(&mut bytes);
    bytes.into()
}

fn notes_on(disk: &SimDisk) -> Vec<PathBuf> {
    let is_note = |path: &PathBuf| path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("link-"));
    disk.files().into_iter().map(|(path, _)| path).filter(is_note).collect()
}

impl Site {
    fn open(disk: SimDisk) -> Self {
        let mut config = Config::default();
        config.storage.data = "/data".into();
        config.storage.ballast = ByteSize(0);
        let env = Environment { fs: disk.file_system(), clock: Arc::new(SimClock::new()), ..Environment::real() };
        let scope = TaskScope::new();
        let opened = OpenedStorage::open(&config, &env, &scope).unwrap();
        Self { disk, opened, scope }
    }

    /// Opens a disk as version 0.6.0 does, which reads no notes.
    fn open_as_predecessor(disk: SimDisk) -> Self {
        notes_on(&disk).iter().for_each(|note| disk.remove_file(note).unwrap());
        Self::open(disk)
    }

    /// Creates a site that has a project, and has had its first push.
    async fn new() -> Self {
        let site = Self::open(SimDisk::new());
        let project =
            StoredProject { name: repository().project(), public: false, sparse: false, created: Timestamp(0) };
        site.store().meta().create_project(project, act()).await.unwrap();
        site.push(Bytes::from_static(b"first")).await;
        site
    }

    fn store(&self) -> &Store {
        &self.opened.store
    }

    async fn push(&self, bytes: Bytes) -> Digest {
        let digest = Digest::sha256(&bytes);
        let staged = self.store().uploads().stage(bytes, &digest).await.unwrap();
        assert!(self.store().commit_blob(staged, (&repository(), None), act()).await.unwrap());
        digest
    }

    /// Pushes an image, one blob after another so that they share no sync. Returns the digests of its layers.
    async fn push_image(&self, layers: u64) -> Vec<Digest> {
        let descriptor = |kind: &str, digest: &Digest, size: usize| {
            let kind = format!("application/vnd.oci.image.{kind}");
            serde_json::json!({ "mediaType": kind, "digest": digest, "size": size })
        };
        let mut digests = Vec::new();
        for seed in 0..layers {
            digests.push(self.push(layer(seed)).await);
        }
        let config = self.push(Bytes::from_static(b"{}")).await;
        let manifest = serde_json::json!({
            "schemaVersion": 2,
            "mediaType": "application/vnd.oci.image.manifest.v1+json",
            "config": descriptor("config.v1+json", &config, 2),
            "layers": Vec::from_iter(digests.iter().map(|digest| descriptor("layer.v1.tar", digest, layer(0).len()))),
        });
        let bytes = Bytes::from(manifest.to_string());
        let parsed = Manifest::parse(&bytes, None).unwrap();
        let publish =
            PublishManifest::of(&repository(), Digest::sha256(&bytes), &parsed, bytes, self.store().due(), act());
        assert!(matches!(self.store().publish(publish).await.unwrap(), PublishOutcome::Done { .. }));
        digests
    }

    /// Whether a blob is linked. A linked one must have its bytes.
    fn serves(&self, digest: &Digest) -> bool {
        let is_linked = self.store().meta().blob(&repository(), digest).unwrap().is_some();
        assert!(!is_linked || Digest::sha256(&self.read(digest, "")) == *digest, "{digest} has other bytes");
        is_linked
    }

    fn has_tree(&self, digest: &Digest) -> bool {
        let row = self.store().meta().held(digest).unwrap().unwrap();
        is_outboard_of(&self.read(digest, "tree"), row.size, row.root)
    }

    fn read(&self, digest: &Digest, extension: &str) -> Vec<u8> {
        let path = storage::blobs::files::blob_path(Path::new("/data/blobs"), digest).with_extension(extension);
        self.disk.contents().remove(&path).unwrap_or_default()
    }

    async fn stop(self) {
        let limit = Duration::from_secs(60);
        assert_eq!(self.scope.stop(limit).await + self.opened.engines.stop(limit).await, 0);
    }
}

#[tokio::test]
async fn push_of_twelve_layers_makes_thirty_syncs() {
    let site = Site::new().await;
    let before = site.disk.op_count();
    site.push_image(12).await;
    let ops = site.disk.ops();
    let syncs = Vec::from_iter(ops[before..].iter().filter(|op| matches!(op.kind, OpKind::Sync | OpKind::SyncDir)));
    // Each of 14 blobs syncs its bytes and its directory. The manifest's commit syncs twice, and again if the file grows.
    assert!((30..=31).contains(&syncs.len()), "{syncs:#?}");
    site.stop().await;
}

#[tokio::test]
async fn power_cut_keeps_noted_blobs_and_brings_back_no_removed_link() {
    let site = Site::new().await;
    site.disk.record();
    let removed = site.push(layer(1)).await;
    let unlinked = site.store().meta().unlink_blob(&repository(), &removed, Timestamp(0), act()).await.unwrap();
    assert_eq!(unlinked, UnlinkedBlob::Done);
    let removed_at = site.disk.op_count();
    let kept = site.push(layer(2)).await;
    let kept_at = site.disk.op_count();
    assert_eq!(notes_on(&site.disk).len(), 2);
    site.store().close_notes().await.unwrap();
    assert_eq!(notes_on(&site.disk), Vec::<PathBuf>::new());

    for state in site.disk.crash_states(3).filter(|state| state.after >= removed_at) {
        let restarted = Site::open(state.disk);
        let is_served = restarted.serves(&kept);
        assert!(is_served || state.after < kept_at, "lost after {}", state.after);
        assert!(!is_served || restarted.has_tree(&kept), "no tree after {}", state.after);
        assert!(!restarted.serves(&removed), "back after {}", state.after);
        restarted.store().close_notes().await.unwrap();
        assert_eq!(notes_on(&restarted.disk), Vec::<PathBuf>::new(), "after {}", state.after);
        restarted.stop().await;
    }
    site.stop().await;
}

#[tokio::test]
async fn noted_blob_is_served_after_a_failed_commit() {
    for fault in [Fault::Io, Fault::NoSpace] {
        let site = Site::new().await;
        let digest = site.push(layer(1)).await;
        site.disk.inject(Injection { kind: Some(OpKind::Write), nth: 1, fault });
        site.store().settle_notes().await.unwrap_err();
        assert!(site.serves(&digest), "{fault:?}");
        assert_eq!(notes_on(&site.disk).len(), 1);
        assert_eq!(site.store().settle_notes().await.is_ok(), fault == Fault::NoSpace);
        for state in site.disk.crash_states(2) {
            let restarted = Site::open(state.disk);
            assert!(restarted.serves(&digest), "{fault:?}");
            restarted.stop().await;
        }
        site.stop().await;
    }
}

#[tokio::test]
async fn predecessor_finds_each_image_after_a_power_cut_and_each_blob_of_a_trial() {
    let site = Site::new().await;
    let layers = site.push_image(2).await;
    for state in site.disk.crash_states(3) {
        let predecessor = Site::open_as_predecessor(state.disk);
        assert!(layers.iter().all(|digest| predecessor.serves(digest)));
        predecessor.stop().await;
    }
    site.store().meta().set_on_trial(true);
    let blob = site.push(layer(9)).await;
    for state in site.disk.crash_states(3) {
        let predecessor = Site::open_as_predecessor(state.disk);
        assert!(predecessor.serves(&blob) && predecessor.has_tree(&blob));
        predecessor.stop().await;
    }
    site.stop().await;
}
