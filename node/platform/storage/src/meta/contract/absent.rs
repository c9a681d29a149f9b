//! Manifests that other sites published: known from their records, and absent until their bytes arrive.

use protocol::Reference;
use protocol::record::ScopeId;
use protocol::record::value::{BlobClaim, ManifestValue};

use super::other_sites::{Others, meet};
use super::{Site, act, at, blob, checks, manifest, needed, repository, root, tag};
use crate::meta::{ArtifactOrder, LinkBlob, ListingRange, PublishManifest, PublishOutcome};

checks! {
    a_quota_counts_content_at_other_sites_once_wherever_its_bytes_are
    remote_manifests_are_listed_and_deleted_like_stored_ones
    what_belongs_to_a_stored_manifest_is_wanted_whichever_came_first
    every_change_of_a_stored_image_is_reported_and_nothing_else
    a_manifest_of_another_site_is_absent_until_its_bytes_come
    a_blob_that_is_here_is_linked_where_its_root_is_claimed_and_not_by_its_digest_alone
}

fn pushed(publish: &PublishManifest, claims: &[(&str, bool)]) -> ManifestValue {
    let claim = |(name, knows): &(&str, bool)| BlobClaim {
        digest: blob(name),
        size: name.len() as u64,
        root: Some(if *knows { root(name.as_bytes()) } else { root(b"a guess") }),
    };
    ManifestValue {
        withdrawn: false,
        source_pushed: None,
        restored: None,
        media_type: publish.media_type.clone(),
        size: publish.bytes.len() as u64,
        root: publish.root,
        children: publish.children.clone(),
        subject: publish.subject,
        blobs: claims.iter().map(claim).collect(),
    }
}

fn absent(site: &Site) -> Vec<String> {
    let listing = site.meta.absent_manifests(None, 100).unwrap();
    assert!(!listing.more);
    listing.items.iter().map(|(repository, digest)| format!("{repository} {digest}")).collect()
}

async fn a_manifest_of_another_site_is_absent_until_its_bytes_come(site: Site) {
    let (mut others, scope) = site.among_others().await;
    assert!(absent(&site).is_empty(), "all that was published here is here");
    let (a, t) = (repository("p/a"), tag("new"));
    let theirs = manifest("p/a", "theirs");
    let digest = theirs.digest;
    others.sites[0].push(scope, &a, &digest, &pushed(&theirs, &[]), "one", at(50)).unwrap();
    others.sites[0].tag(scope, &a, &t, Some(digest), "one", at(51)).unwrap();
    meet(&site.meta, others.ledger(1)).await;
    assert_eq!(absent(&site), [format!("p/a {digest}")]);
    let named = site.meta.absent_manifest(&a, &Reference::Tag(t.clone())).unwrap();
    assert_eq!(named, Some(digest));
    assert!(site.meta.manifest(&a, &Reference::Tag(t.clone())).unwrap().is_none());
    let events = site.events().len();
    assert!(site.meta.receive_manifest(theirs.clone()).await.unwrap());
    assert!(site.meta.receive_manifest(theirs.clone()).await.unwrap(), "again is no harm");
    assert!(absent(&site).is_empty());
    assert_eq!(site.events().len(), events, "nobody did anything here");
    let found = site.meta.manifest(&a, &Reference::Tag(t)).unwrap().unwrap();
    assert_eq!((found.digest, found.bytes), (digest, theirs.bytes.clone()));
    assert!(site.meta.is_in_project(&digest, &scope).unwrap());
    assert!(!site.meta.is_in_project(&digest, &ScopeId([0; 32])).unwrap());
    site.sound().await;
    // A manifest that is not alive is rejected, and one deleted before it arrives is no longer wanted.
    assert!(!site.meta.receive_manifest(manifest("p/a", "nobody's")).await.unwrap());
    let gone = manifest("p/a", "gone");
    others.sites[0].push(scope, &a, &gone.digest, &pushed(&gone, &[]), "one", at(60)).unwrap();
    meet(&site.meta, others.ledger(1)).await;
    assert_eq!(absent(&site).len(), 1);
    others.sites[0].delete_manifest(scope, &a, &gone.digest, "one", at(61)).unwrap();
    meet(&site.meta, others.ledger(1)).await;
    assert!(absent(&site).is_empty() && !site.meta.receive_manifest(gone).await.unwrap());
    site.sound().await;
}

async fn a_blob_that_is_here_is_linked_where_its_root_is_claimed_and_not_by_its_digest_alone(site: Site) {
    let (mut others, scope): (Others, _) = site.among_others().await;
    assert!(site.project("private").await);
    for name in ["had", "heard of"] {
        let link = LinkBlob {
            project: None,
            repository: repository("private/x"),
            digest: blob(name),
            size: name.len() as u64,
            root: root(name.as_bytes()),
            lease: at(1000),
            act: act(20),
            quota: None,
        };
        assert!(site.meta.link_blob(link).await.unwrap());
    }
    let a = repository("p/a");
    let mut theirs = manifest("p/a", "theirs");
    theirs.blobs = vec![needed("had"), needed("heard of")];
    let said = pushed(&theirs, &[("had", true), ("heard of", false)]);
    others.sites[0].push(scope, &a, &theirs.digest, &said, "one", at(50)).unwrap();
    meet(&site.meta, others.ledger(1)).await;
    assert!(site.meta.receive_manifest(PublishManifest { sparse: true, ..theirs.clone() }).await.unwrap());
    assert!(site.meta.blob(&a, &blob("had")).unwrap().is_some());
    assert!(site.meta.blob(&a, &blob("heard of")).unwrap().is_none(), "who only knows a digest gets nothing");
    assert_eq!(site.meta.pinned_by(&a, &blob("heard of")).unwrap(), Some(theirs.digest), "it is wanted");
    assert_eq!(site.meta.pins_of(&a, &blob("heard of"), 9).unwrap(), [theirs.digest]);
    site.sound().await;
}

/// Another site pushes a manifest, and this one receives the record.
async fn hear(site: &Site, (others, scope): &mut (Others, ScopeId), publish: &PublishManifest, blobs: &[&str]) {
    let value = pushed(publish, &blobs.iter().map(|name| (*name, true)).collect::<Vec<_>>());
    others.sites[0].push(*scope, &publish.repository, &publish.digest, &value, "one", at(50)).unwrap();
    for tag in &publish.tags {
        others.sites[0].tag(*scope, &publish.repository, tag, Some(publish.digest), "one", at(50)).unwrap();
    }
    meet(&site.meta, others.ledger(1)).await;
}

async fn delete(site: &Site, publish: &PublishManifest) {
    site.meta.delete_manifest(&publish.repository, &publish.digest, at(1000), act(70)).await.unwrap();
}

async fn a_quota_counts_content_at_other_sites_once_wherever_its_bytes_are(site: Site) {
    let mut mesh = site.among_others().await;
    let used = async || site.meta.project_totals(&"p".parse().unwrap()).unwrap().bytes;
    let before = used().await;
    let [one, two] = [("p/a", "one"), ("p/b", "two")]
        .map(|(repository, name)| PublishManifest { blobs: vec![needed("layer")], ..manifest(repository, name) });
    hear(&site, &mut mesh, &one, &["layer"]).await;
    hear(&site, &mut mesh, &PublishManifest { tags: vec![tag("t")], ..two.clone() }, &["layer"]).await;
    assert_eq!(site.meta.repository(&two.repository).unwrap().unwrap().created, at(50));
    let full = before + 3 + 3 + 5;
    let refused = site.publish(PublishManifest { quota: Some(full), ..manifest("p/a", "more") }).await;
    assert_eq!(refused, PublishOutcome::OverQuota { used: full, adds: 4, limit: full });
    for (name, content, size) in [("p/b", "layer", Some(5)), ("p/c", "layer", None), ("p/b", "two", None)] {
        let recorded = site.meta.recorded_blob(&repository(name), &blob(content)).unwrap();
        assert_eq!(recorded.and_then(|recorded| recorded.size), size, "{content} in {name}");
    }
    assert!(site.meta.receive_manifest(one.clone()).await.unwrap());
    delete(&site, &two).await;
    assert_eq!(used().await, full - 3, "the layer of a stored manifest counts before it is here");
    assert!(site.link("p/a", "layer", 1000).await);
    assert_eq!(used().await, full - 3);

    // An absurd claim counts while its record does.
    let mut lie = pushed(&two, &[("x", true), ("y", true), ("layer", true)]);
    lie.blobs.iter_mut().for_each(|claim| claim.size = u64::MAX - 1);
    mesh.0.sites[0].push(mesh.1, &two.repository, &two.digest, &lie, "one", at(80)).unwrap();
    meet(&site.meta, mesh.0.ledger(1)).await;
    assert_eq!(used().await, u64::MAX);
    delete(&site, &one).await;
    delete(&site, &two).await;
    assert_eq!(used().await, before);
    site.sound().await;
}

async fn remote_manifests_are_listed_and_deleted_like_stored_ones(site: Site) {
    let (mut mesh, b) = (site.among_others().await, repository("p/b"));
    let child = manifest("p/b", "child");
    let index = PublishManifest { children: vec![child.digest], ..manifest("p/b", "index") };
    let signature = PublishManifest { subject: Some(index.digest), ..manifest("p/b", "signature") };
    for publish in [&index, &signature, &child] {
        hear(&site, &mut mesh, publish, &[]).await;
    }
    let all = ListingRange { offset: 0, limit: 9 };
    let list = async |order| site.meta.artifacts(&b, order, all).unwrap().unwrap();
    let (shelf, every) = (list(ArtifactOrder::Newest).await, list(ArtifactOrder::Digest).await);
    assert_eq!((shelf.total, shelf.items[0].digest, shelf.items[0].total), (1, index.digest, 10));
    assert_eq!((every.total, every.items.len()), (3, 3));
    assert!(site.meta.receive_manifest(PublishManifest { act: act(99), ..child }).await.unwrap());
    assert_eq!(list(ArtifactOrder::Digest).await, every, "a fetch changes neither numbers nor times");
    for expected in [1, 2, 0] {
        let untagged = site.meta.untagged(&b, None, 9).unwrap().items;
        assert_eq!(untagged.len(), expected);
        for (digest, pushed) in untagged {
            assert!(site.meta.delete_untagged(&b, &digest, pushed, at(1000), act(100)).await.unwrap());
        }
    }
    assert_eq!((list(ArtifactOrder::Newest).await.total, site.meta.remote_count().unwrap()), (0, 0));
    site.sound().await;
}

async fn what_belongs_to_a_stored_manifest_is_wanted_whichever_came_first(site: Site) {
    let mut mesh = site.among_others().await;
    let wanted = async || site.meta.wanted_manifests(None, 9).unwrap().items;
    hear(&site, &mut mesh, &manifest("p/a", "unrelated"), &[]).await;
    for is_stored_first in [true, false] {
        let named = |name: &str| manifest("p/a", &format!("{name} {is_stored_first}"));
        let image = PublishManifest { children: vec![named("child").digest], ..named("image") };
        let stem = image.digest.to_string().replace(':', "-");
        let related = [
            named("child"),
            PublishManifest { subject: Some(image.digest), ..named("referrer") },
            PublishManifest { tags: vec![tag("a"), tag(&format!("{stem}.sig"))], ..named("cosign") },
            PublishManifest { tags: vec![tag(&stem)], ..named("index of referrers") },
        ];
        hear(&site, &mut mesh, &image, &[]).await;
        if is_stored_first {
            assert!(site.meta.receive_manifest(image.clone()).await.unwrap());
        }
        for publish in &related {
            hear(&site, &mut mesh, publish, &[]).await;
        }
        assert_eq!(wanted().await.len(), if is_stored_first { 4 } else { 0 });
        assert!(site.meta.receive_manifest(image).await.unwrap());
        assert_eq!(wanted().await.len(), 4);
        for publish in related {
            assert!(site.meta.receive_manifest(publish).await.unwrap());
        }
        assert_eq!(wanted().await, []);
    }
}

async fn every_change_of_a_stored_image_is_reported_and_nothing_else(site: Site) {
    let mut mesh = site.among_others().await;
    let [one, two] =
        ["one", "two"].map(|name| PublishManifest { blobs: vec![needed("layer")], ..manifest("p/a", name) });
    site.meta.take_image_changes();
    let reports = |what: &str, images: &[&PublishManifest]| {
        let changes = site.meta.take_image_changes();
        let images = images.iter().map(|image| (image.repository.clone(), image.digest)).collect();
        assert_eq!((changes.images, changes.everything), (images, false), "{what}");
    };
    for image in [&one, &two] {
        hear(&site, &mut mesh, image, &["layer"]).await;
        reports("a record", &[]);
        assert!(site.meta.receive_manifest(image.clone()).await.unwrap());
        reports("a manifest", &[image]);
    }
    site.link("p/a", "layer", 1000).await;
    reports("a shared layer", &[&one, &two]);
    site.meta.quarantine(&blob("layer"), act(60)).await.unwrap();
    reports("damage", &[&one, &two]);
    site.link("p/b", "layer", 1000).await;
    reports("a repair through another repository", &[&one, &two]);
    mesh.0.sites[0].delete_manifest(mesh.1, &one.repository, &one.digest, "one", at(70)).unwrap();
    meet(&site.meta, mesh.0.ledger(1)).await;
    reports("a delete at another site", &[&one]);
}
