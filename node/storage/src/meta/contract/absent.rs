//! Manifests that others published: known by their records, absent until their bytes come.

use protocol::Reference;
use protocol::record::ScopeId;
use protocol::record::value::{BlobClaim, ManifestValue};

use super::others::{Others, meet};
use super::{Site, act, at, blob, checks, manifest, needed, repository, root, tag};
use crate::meta::{LinkBlob, PublishManifest};

checks! {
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
        media_type: publish.media_type.clone(),
        size: publish.bytes.len() as u64,
        root: publish.root,
        children: publish.children.clone(),
        subject: None,
        blobs: claims.iter().map(claim).collect(),
    }
}

async fn absent(site: &Site) -> Vec<String> {
    let listing = site.meta.absent_manifests(None, 100).await.unwrap();
    assert!(!listing.more);
    listing.items.iter().map(|(repository, digest)| format!("{repository} {digest}")).collect()
}

async fn a_manifest_of_another_site_is_absent_until_its_bytes_come(site: Site) {
    let (mut others, scope) = site.among_others().await;
    assert!(absent(&site).await.is_empty(), "all that was published here is here");
    let (a, t) = (repository("p/a"), tag("new"));
    let theirs = manifest("p/a", "theirs");
    let digest = theirs.digest;
    others.sites[0].push(scope, &a, &digest, &pushed(&theirs, &[]), "one", at(50)).unwrap();
    others.sites[0].tag(scope, &a, &t, Some(digest), "one", at(51)).unwrap();
    meet(&*site.meta, others.ledger(1)).await;
    assert_eq!(absent(&site).await, [format!("p/a {digest}")]);
    let named = site.meta.absent_manifest(&a, &Reference::Tag(t.clone())).await.unwrap();
    assert_eq!(named, Some(digest));
    assert!(site.meta.manifest(&a, &Reference::Tag(t.clone())).await.unwrap().is_none());
    let events = site.events().await.len();
    assert!(site.meta.receive_manifest(theirs.clone()).await.unwrap());
    assert!(site.meta.receive_manifest(theirs.clone()).await.unwrap(), "again is no harm");
    assert!(absent(&site).await.is_empty());
    assert_eq!(site.events().await.len(), events, "nobody did anything here");
    let found = site.meta.manifest(&a, &Reference::Tag(t)).await.unwrap().unwrap();
    assert_eq!((found.digest, found.bytes), (digest, theirs.bytes.clone()));
    assert!(site.meta.is_in_project(&digest, &scope).await.unwrap());
    assert!(!site.meta.is_in_project(&digest, &ScopeId([0; 32])).await.unwrap());
    site.sound().await;
    // What nobody keeps is not taken in, and what goes before it came is wanted no more.
    assert!(!site.meta.receive_manifest(manifest("p/a", "nobody's")).await.unwrap());
    let gone = manifest("p/a", "gone");
    others.sites[0].push(scope, &a, &gone.digest, &pushed(&gone, &[]), "one", at(60)).unwrap();
    meet(&*site.meta, others.ledger(1)).await;
    assert_eq!(absent(&site).await.len(), 1);
    others.sites[0].delete_manifest(scope, &a, &gone.digest, "one", at(61)).unwrap();
    meet(&*site.meta, others.ledger(1)).await;
    assert!(absent(&site).await.is_empty() && !site.meta.receive_manifest(gone).await.unwrap());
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
        };
        assert!(site.meta.link_blob(link).await.unwrap());
    }
    let a = repository("p/a");
    let mut theirs = manifest("p/a", "theirs");
    theirs.blobs = vec![needed("had"), needed("heard of")];
    let said = pushed(&theirs, &[("had", true), ("heard of", false)]);
    others.sites[0].push(scope, &a, &theirs.digest, &said, "one", at(50)).unwrap();
    meet(&*site.meta, others.ledger(1)).await;
    assert!(site.meta.receive_manifest(PublishManifest { sparse: true, ..theirs.clone() }).await.unwrap());
    assert!(site.meta.blob(&a, &blob("had")).await.unwrap().is_some());
    assert!(site.meta.blob(&a, &blob("heard of")).await.unwrap().is_none(), "who only knows a digest gets nothing");
    assert_eq!(site.meta.pinned_by(&a, &blob("heard of")).await.unwrap(), Some(theirs.digest), "it is wanted");
    site.sound().await;
}
