//! Reads that use an index give the answers of a scan.

use std::collections::{BTreeMap, BTreeSet};

use protocol::record::Record;

use super::{Site, act, all, blob, checks, manifest, needed, repository};
use crate::meta::{ManifestLocation, MetaStore, PublishManifest};

checks! {
    one_missing_or_damaged_blob_ends_full_storage
    a_walk_over_a_project_stays_inside_it
}

/// Holds in any state of a store.
pub(in crate::meta) fn agree_with_scans(meta: &MetaStore) {
    let (mut by_author, position) =
        (BTreeMap::<_, BTreeSet<_>>::new(), |record: &Record| Some(record.body()?.position));
    for held in meta.kept(0, usize::MAX).unwrap().0 {
        let entry = position(&held.record).map(|at| (at.incarnation, at.seq, held.record.id()));
        by_author.entry(held.record.author()).or_default().extend(entry);
    }
    for (author, scanned) in by_author {
        let mut listed = Vec::new();
        loop {
            let page = meta.records_by(author, listed.last().and_then(position), 1).unwrap();
            if page.is_empty() {
                break;
            }
            listed.extend(page);
        }
        assert_eq!(listed.len(), scanned.len());
        assert_eq!(
            BTreeSet::from_iter(listed.iter().map(Record::id)),
            BTreeSet::from_iter(scanned.iter().map(|it| it.2))
        );
        let last = meta.last_stored(author).unwrap().into_iter().map(|at| (at.incarnation, at.seq));
        assert_eq!(BTreeMap::from_iter(last), BTreeMap::from_iter(scanned.iter().map(|it| (it.0, it.1))));
    }
    let mut by_project = BTreeMap::<_, Vec<_>>::new();
    for name in meta.repositories(all()).unwrap().items {
        let mut digests = BTreeSet::new();
        for location in ManifestLocation::BOTH {
            digests.extend(meta.manifests_in(&name, location, None, 100_000).unwrap().items);
        }
        by_project.entry(name.project()).or_default().extend(digests.into_iter().map(|it| (name.clone(), it)));
        if !meta.is_fully_stored(&name).unwrap() {
            continue;
        }
        assert!(meta.manifests_in(&name, ManifestLocation::Remote, None, 1).unwrap().items.is_empty());
        for manifest in meta.manifests_in(&name, ManifestLocation::Stored, None, 1000).unwrap().items {
            for blob in meta.pinned_blobs(&name, &manifest).unwrap() {
                assert!(meta.blob(&name, &blob).unwrap().is_some_and(|row| row.quarantined.is_none()));
            }
        }
    }
    for (name, scanned) in by_project {
        let Some(scope) = meta.scope(&name).unwrap() else { continue };
        let mut walked = Vec::new();
        loop {
            let page = meta.project_manifests((scope, &name), walked.last(), 2).unwrap();
            if page.is_empty() {
                break;
            }
            walked.extend(page);
        }
        assert_eq!(walked, scanned);
    }
}

async fn a_walk_over_a_project_stays_inside_it(site: Site) {
    for project in ["p", "p-2", "q"] {
        site.project(project).await;
        for (path, images) in [("a", 3), ("a/b", 1), ("b", 4)] {
            for image in 0..images {
                site.published(manifest(&format!("{project}/{path}"), &format!("image {image}"))).await;
            }
        }
        site.link(&format!("{project}/a-empty"), "blob", 50).await;
    }
    agree_with_scans(&site.meta);
    let (p, q) = ("p".parse().unwrap(), "q".parse().unwrap());
    let scope = site.meta.scope(&p).unwrap().unwrap();
    for (name, limit, count) in [(&p, 99, 8), (&p, 5, 5), (&q, 99, 0)] {
        assert_eq!(site.meta.project_manifests((scope, name), None, limit).unwrap().len(), count);
    }
}

async fn one_missing_or_damaged_blob_ends_full_storage(site: Site) {
    site.project("p").await;
    let blobs = ["a", "b", "c"];
    for late in blobs {
        let name = format!("p/{late}");
        for blob in blobs.iter().filter(|blob| **blob != late) {
            site.link(&name, blob, 50).await;
        }
        for image in ["one", "two"] {
            site.published(PublishManifest { blobs: blobs.map(needed).into(), sparse: true, ..manifest(&name, image) })
                .await;
        }
        assert!(!site.meta.is_fully_stored(&repository(&name)).unwrap(), "without {late}");
        site.link(&name, late, 50).await;
        assert!(site.meta.is_fully_stored(&repository(&name)).unwrap(), "with {late}");
    }
    site.meta.quarantine(&blob("b"), act(20)).await.unwrap();
    assert!(!site.meta.is_fully_stored(&repository("p/a")).unwrap());
}
