//! The delete hold, tested through a store: retained content, release and restore.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use protocol::io::Space;
use protocol::record::ScopeId;
use protocol::{Digest, Manifest, Reference};
use serde_json::{Value, json};

use super::other_sites::{Others, meet};
use super::{Site, act, all, at, blob, checks, repository, tag};
use crate::Store;
use crate::audit::AuditEvent;
use crate::blobs::memory::MemoryBlobs;
use crate::meta::{
    ActorOrigin, AmendOutcome, Amendment, AuditContext, Credential, PublishManifest, PublishOutcome, Write,
};
use crate::store::{GcMode, GcReport};
use crate::uploads::testing::TestDisk;

checks! {
    held_content_is_out_of_service_and_returns_whole_with_one_undelete
    a_hold_ends_by_who_deleted_and_why
    a_full_disk_ends_the_oldest_holds_last_and_says_so
    a_full_disk_takes_from_the_largest_bin_first
    hold_outlasts_a_full_disk_while_a_restart_spares_its_layers
    a_full_disk_ends_a_hold_only_where_that_helps
    an_operator_releases_the_holds_of_one_project
    retention_spares_the_signature_of_an_image_that_may_return
}

/// The free space below which a disk of 1 TiB is nearly full.
const TIGHT_BELOW: u64 = 2 << 30;
const DAY: u64 = 86_400;
const IMAGE: &str = "application/vnd.oci.image.manifest.v1+json";

struct World {
    site: Site,
    test_disk: TestDisk,
    store: Arc<Store>,
    others: Others,
    scope: ScopeId,
}

fn by(credential: Credential) -> AuditContext {
    AuditContext { via: ActorOrigin { credential, ..ActorOrigin::default() }, ..act(20) }
}

fn descriptor(content: &str) -> Value {
    json!({ "mediaType": IMAGE, "digest": blob(content), "size": content.len() })
}

fn image(layer: &str) -> Value {
    json!({ "schemaVersion": 2, "mediaType": IMAGE, "config": descriptor("shared"), "layers": [descriptor(layer)] })
}

fn index(layer: &str) -> Value {
    let manifests = [descriptor(&image(layer).to_string())];
    json!({ "schemaVersion": 2, "mediaType": "application/vnd.oci.image.index.v1+json", "manifests": manifests })
}

impl World {
    async fn new(site: Site) -> Self {
        let (test_disk, (others, scope)) = (TestDisk::new(), site.among_others().await);
        let store =
            test_disk.store(Arc::clone(&site.meta), Arc::new(MemoryBlobs::new(Arc::new(test_disk.clock.clone()))));
        Self { site, test_disk, store, others, scope }
    }

    /// Pushes a manifest and a layer to `p/b`; with `tagged`, under the layer's name.
    async fn push(&mut self, manifest: Value, layer: &'static str, tagged: bool) -> Digest {
        let (name, body) = (repository("p/b"), Bytes::from(manifest.to_string()));
        let (digest, parsed) = (Digest::sha256(&body), Manifest::parse(&body, None).unwrap());
        for content in ["shared", layer].into_iter().filter(|_| parsed.children().is_empty()) {
            assert!(self.store.cache((&name, self.scope), &blob(content), content.into(), act(10)).await.unwrap());
        }
        let publish = PublishManifest::of(&name, digest, &parsed, body, self.store.due(), act(10));
        let tags = tagged.then(|| tag(layer)).into_iter().collect();
        let outcome = self.store.publish(PublishManifest { tags, ..publish }).await.unwrap();
        assert!(matches!(outcome, PublishOutcome::Done { .. }), "{outcome:?}");
        for other in &mut self.others.sites {
            meet(&self.site.meta, other).await;
        }
        digest
    }

    async fn hear(&self) {
        let records = self.others.sites.iter().flat_map(|site| site.set().iter().cloned()).collect();
        self.site.meta.ingest(records, self.store.due()).await.unwrap();
    }

    async fn delete_elsewhere(&mut self, digest: Digest, actor: &str) {
        self.others.sites[0].delete_manifest(self.scope, &repository("p/b"), &digest, actor, at(50)).unwrap();
        self.hear().await;
    }

    async fn delete_here(&self, digest: Digest, credential: Credential) {
        self.site.meta.delete_manifest(&repository("p/b"), &digest, self.store.due(), by(credential)).await.unwrap();
    }

    async fn gc_after(&self, seconds: u64, mode: GcMode) -> GcReport {
        self.test_disk.clock.step(Duration::from_secs(seconds));
        self.store.collect_garbage(mode, || false).await.unwrap()
    }

    fn stores(&self, layer: &str) -> bool {
        self.store.open(&blob(layer)).unwrap().is_some()
    }
}

async fn held_content_is_out_of_service_and_returns_whole_with_one_undelete(site: Site) {
    let mut world = World::new(site).await;
    let (meta, name, empty) = (Arc::clone(&world.site.meta), repository("p/b"), world.site.bytes_of("p"));
    let deleted = world.push(image("deleted"), "deleted", true).await;
    world.delete_elsewhere(deleted, "thief").await;
    assert_eq!(world.site.bytes_of("p"), empty);
    let held = world.gc_after(2 * 3600, GcMode::None).await.held;
    assert_eq!((held.manifests, held.bytes), (1, image("deleted").to_string().len() as u64 + 13));
    assert!(world.stores("deleted") && !world.site.has_blob("p/b", "deleted"));
    assert_eq!(world.site.mount("p/b", "p/c", "deleted", 0).await, None);
    for digest in [deleted, blob("deleted")] {
        assert!(!meta.is_in_project(&digest, &world.scope).unwrap(), "no other site gets it");
    }

    let child = world.push(image("child"), "child", false).await;
    let parent = world.push(index("child"), "child", true).await;
    let mut signature = image("signature");
    signature["subject"] = descriptor(&index("child").to_string());
    let signature = world.push(signature, "signature", false).await;
    let used = world.site.bytes_of("p");
    for other in &mut world.others.sites {
        other.close_project(world.scope, "admin", at(60)).unwrap();
    }
    world.hear().await;
    assert_eq!(world.gc_after(29 * DAY, GcMode::Now).await.freed, 0);
    let closed = meta.closed_projects(9).unwrap();
    assert_eq!((closed.len(), closed[0].closings.len(), closed[0].unseen), (1, 2, false));

    let (at, due) = (meta.entries(0, 999).unwrap().last().unwrap().at, world.store.due());
    let writes = vec![Write::Reopen(name.project())];
    let undone = meta.amend(Amendment { at, writes, local: vec![], emit: vec![], due, act: act(70) }).await;
    assert_eq!(undone.unwrap(), AmendOutcome::Done);
    assert_eq!(world.gc_after(31 * DAY, GcMode::Now).await.held.manifests, 0);
    for (digest, is_served) in [(child, true), (parent, true), (signature, true), (deleted, false)] {
        assert_eq!(meta.manifest(&name, &Reference::Digest(digest)).unwrap().is_some(), is_served);
    }
    for layer in ["shared", "child", "signature"] {
        assert!(world.stores(layer) && world.site.has_blob("p/b", layer), "{layer}");
    }
    assert_eq!(meta.referring(&name, &parent, all()).unwrap().items, [signature]);
    // The two manifests in `p/a` can't be parsed, so they did not return.
    assert_eq!(world.site.bytes_of("p"), used - empty);
    world.site.sound().await;
}

async fn a_hold_ends_by_who_deleted_and_why(site: Site) {
    let mut world = World::new(site).await;
    // Each layer, and the day after its delete on which `gc --now` first removes it.
    let cases = [
        ("own", 0),
        ("forwarded", 30),
        ("other", 30),
        ("old", 0),
        ("young", 23),
        ("lie", 30),
        ("part", 30),
        ("ours", 23),
    ];
    let (name, digest) = (repository("p/b"), |layer| blob(&image(layer).to_string()));
    for (layer, _) in cases {
        world.push(image(layer), layer, layer != "part").await;
    }
    let parent = world.push(index("part"), "part", true).await;
    for (layer, days) in [("old", 23), ("young", 0), ("ours", 7)] {
        world.site.meta.delete_tag(&name, &tag(layer), world.store.due(), act(20)).await.unwrap();
        world.gc_after(days * DAY, GcMode::None).await;
    }
    world.delete_here(digest("own"), Credential::Socket).await;
    world.delete_here(digest("forwarded"), Credential::Password).await;
    assert!(
        world
            .site
            .meta
            .delete_untagged(&name, &digest("ours"), at(u64::MAX), world.store.due(), act(30))
            .await
            .unwrap()
    );
    world.delete_elsewhere(digest("other"), "ann").await;
    for digest in [digest("old"), digest("young"), digest("lie"), parent, digest("part")] {
        world.delete_elsewhere(digest, "retention:portolan").await;
    }
    for day in 0..=30 {
        world.gc_after(if day == 0 { 3600 } else { DAY }, GcMode::Now).await;
        for (layer, gone_on) in cases.into_iter().chain([("shared", 30)]) {
            assert_eq!(world.stores(layer), day < gone_on, "{layer} on day {day}");
        }
    }
    assert_eq!(world.store.on_hold().unwrap(), Default::default());
}

async fn a_full_disk_ends_the_oldest_holds_last_and_says_so(site: Site) {
    let mut world = World::new(site).await;
    let layers = ["older", "newer", "own"];
    for layer in layers {
        let digest = world.push(image(layer), layer, true).await;
        match layer {
            "own" => world.delete_here(digest, Credential::Socket).await,
            _ => world.delete_elsewhere(digest, "thief").await,
        }
        world.gc_after(DAY, GcMode::None).await;
    }
    let leave = |available| world.test_disk.disk.set_space(Some(Space { total: 1 << 40, available }));
    leave(TIGHT_BELOW - 1);
    assert_eq!(world.gc_after(1, GcMode::None).await.held.ended_early, None);
    assert_eq!(layers.map(|layer| world.stores(layer)), [true, true, false]);
    world.test_disk.clock.step(Duration::from_secs(60));
    let one_is_enough = || {
        if !world.stores("older") {
            leave(1 << 39);
        }
        false
    };
    let report = world.store.collect_garbage(GcMode::None, one_is_enough).await.unwrap();
    assert_eq!(layers.map(|layer| world.stores(layer)), [false, true, false]);
    assert_eq!((report.held.ended_early.unwrap().manifests, report.coming.trash.blobs), (1, 0));
    assert!(world.gc_after(29 * DAY, GcMode::None).await.held.ended_early.is_some());
    assert!(world.gc_after(DAY, GcMode::None).await.held.ended_early.is_none());
}

async fn a_full_disk_takes_from_the_largest_bin_first(site: Site) {
    let mut world = World::new(site).await;
    let release = world.push(image("release"), "release", true).await;
    world.delete_here(release, Credential::Socket).await;
    world.gc_after(DAY, GcMode::None).await;

    world.site.project("junk").await;
    let name = repository("junk/app");
    let scope = world.site.meta.scope_of_repository(&name).unwrap().unwrap();
    let junk = "junk".repeat(1000);
    for content in ["shared", junk.as_str()] {
        let bytes = Bytes::copy_from_slice(content.as_bytes());
        assert!(world.store.cache((&name, scope), &blob(content), bytes, act(10)).await.unwrap());
    }
    let body = Bytes::from(image(&junk).to_string());
    let (digest, parsed) = (Digest::sha256(&body), Manifest::parse(&body, None).unwrap());
    world.store.publish(PublishManifest::of(&name, digest, &parsed, body, world.store.due(), act(10))).await.unwrap();
    world.site.meta.delete_manifest(&name, &digest, world.store.due(), by(Credential::Socket)).await.unwrap();
    assert_eq!(world.gc_after(DAY, GcMode::None).await.held.manifests, 2);

    let leave = |available| world.test_disk.disk.set_space(Some(Space { total: 1 << 40, available }));
    leave(TIGHT_BELOW - 1);
    let one_is_enough = || {
        if !world.stores("release") || !world.stores(&junk) {
            leave(1 << 39);
        }
        false
    };
    world.store.collect_garbage(GcMode::None, one_is_enough).await.unwrap();
    assert_eq!((world.stores("release"), world.stores(&junk)), (true, false));
}

async fn hold_outlasts_a_full_disk_while_a_restart_spares_its_layers(site: Site) {
    let mut world = World::new(site).await;
    // The layer's time of commit precedes the start of the store.
    let digest = world.push(image("layer"), "layer", true).await;
    world.delete_elsewhere(digest, "ann").await;
    world.test_disk.disk.set_space(Some(Space { total: 1 << 40, available: TIGHT_BELOW - 1 }));
    for seconds in [1, 60] {
        assert_eq!(world.gc_after(seconds, GcMode::None).await.held.manifests, 1);
    }
    assert_eq!(world.gc_after(1, GcMode::NowExceptHolds).await.held.manifests, 0);
    assert!(!world.stores("layer"));
}

async fn a_full_disk_ends_a_hold_only_where_that_helps(site: Site) {
    let mut world = World::new(site).await;
    let mut twin = image("live");
    twin["annotations"] = json!({ "frees": "no layer" });
    world.push(image("live"), "live", true).await;
    let deleted = [world.push(twin, "live", false).await, world.push(image("layer"), "layer", true).await];
    for digest in deleted {
        world.delete_here(digest, Credential::Socket).await;
    }
    world.gc_after(DAY, GcMode::None).await;
    world.site.project("careless").await;
    let staged = world.test_disk.uploads.stage("unnamed".into(), &blob("unnamed")).await.unwrap();
    assert!(world.store.commit_blob(staged, (&repository("careless/app"), None), act(30)).await.unwrap());
    for (case, short, seconds, has_unnamed, holds) in [
        ("all holds are too small", 1 << 20, 1, true, 2),
        ("another project's running push takes the space", 7, 60, true, 2),
        ("that push is abandoned", 1 << 20, 600, false, 2),
        ("one hold helps", 7, 1, false, 1),
    ] {
        world.test_disk.disk.set_space(Some(Space { total: 1 << 40, available: TIGHT_BELOW - short }));
        let held = world.gc_after(seconds, GcMode::None).await.held;
        assert_eq!((world.stores("unnamed"), held.manifests), (has_unnamed, holds), "{case}");
    }
    world.gc_after(1, GcMode::Now).await;
    let entries = world.site.events().into_iter().map(|event| AuditEvent::of(&event.what));
    let purged = Vec::from_iter(entries.filter(|it| it.operation.name() == "purge").map(|it| it.resource));
    assert_eq!(purged, [1, 0].map(|at| format!("p/b:{}", deleted[at])));
}

async fn an_operator_releases_the_holds_of_one_project(site: Site) {
    let mut world = World::new(site).await;
    let digest = world.push(image("layer"), "layer", true).await;
    world.delete_elsewhere(digest, "ann").await;
    for (project, released) in [("q", 0), ("p", 1)] {
        assert_eq!(world.store.release_holds(Some(&project.parse().unwrap())).await.unwrap(), released);
        assert_eq!(world.gc_after(DAY, GcMode::None).await.freed, 3 * released);
    }
}

async fn retention_spares_the_signature_of_an_image_that_may_return(site: Site) {
    let mut world = World::new(site).await;
    for (actor, layer, untagged) in [("thief", "one", 0), ("retention:portolan", "two", 1)] {
        let digest = world.push(image(layer), layer, false).await;
        let mut signature = image("signature");
        signature["subject"] = descriptor(&image(layer).to_string());
        world.push(signature, "signature", false).await;
        world.delete_elsewhere(digest, actor).await;
        assert_eq!(world.site.meta.untagged(&repository("p/b"), None, 9).unwrap().items.len(), untagged);
    }
}
