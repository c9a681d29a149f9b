//! Opens a store in the first release's format, produced by reversing the upgrade.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base::workers::TaskScope;
use protocol::{Reference, RepositoryName};

use super::super::memory_disk::MemoryDisk;
use super::super::tables::{FORMAT_SETTING, View};
use super::super::{MetaStore, OpenMetaStore};
use super::*;
use crate::Health;
use crate::meta::contract::{Site, act, at, blob, manifest, needed, repository, tag};
use crate::meta::{AmendOutcome, Amendment, Write, check, tests_author};

const PATH: &str = "/data/meta.redb";

fn open(disk: &MemoryDisk) -> (Site, MetaStore, TaskScope) {
    let scope = TaskScope::new();
    let options = OpenMetaStore {
        fs: Arc::new(disk.clone()),
        path: PATH.into(),
        cache: 1 << 20,
        sync: true,
        health: Health::new(),
        author: tests_author(),
        scope: scope.clone(),
    };
    let meta = MetaStore::open(options).unwrap();
    (Site { meta: Arc::new(meta.clone()) }, meta, scope)
}

impl OldKey {
    /// Converts a key to the old format.
    fn aged(self, name: impl Fn(&[u8]) -> Vec<u8>, key: &[u8]) -> Vec<u8> {
        match self {
            Self::Repository => key[8..].to_vec(),
            Self::Project if key.len() == 8 => name(key),
            Self::Project => tables::join(&[&name(&key[..8]), b"\0", &key[8..]]),
            Self::Absent => key[..key.len() - 8].to_vec(),
            Self::Holder => key[..key.len() - 9].to_vec(),
            Self::Candidate if tables::split_digest(&key[8..]).unwrap().1.is_empty() => key.to_vec(),
            Self::Candidate => key[..key.len() - 9].to_vec(),
        }
    }
}

/// Writes everything as the first released program did, where projects of one name shared their rows.
fn age(meta: &MetaStore) {
    let transaction = meta.shared.begin_write().unwrap();
    let mut writing = Writing::begin(&transaction, &meta.shared.author, meta.shared.trust()).unwrap();
    let names: BTreeMap<Vec<u8>, Vec<u8>> = {
        let scopes = View(meta.shared.begin_read().unwrap()).scopes().unwrap();
        let number = |scope| writing.tables.project_number(scope).unwrap().unwrap().key().to_vec();
        scopes.iter().map(|(name, scope)| (number(scope), name.as_str().into())).collect()
    };
    for (name, into, old) in MOVES {
        let table: Definition = TableDefinition::new(name);
        let mut to = transaction.open_table(table).unwrap();
        let rows = into(&mut writing.tables);
        let all = rows.page(&[], None, usize::MAX, |key, value| Ok(Some((key.to_vec(), value.to_vec())))).unwrap();
        for (key, value) in all.items {
            let aged = old.aged(|number| names[number].clone(), &key);
            to.insert(&*aged, &*value).unwrap();
        }
        rows.remove_below(&[]).unwrap();
    }
    let tables = &mut writing.tables;
    for added in [&mut tables.named_projects, &mut tables.named_repositories, &mut tables.numbered_scopes] {
        added.remove_below(&[]).unwrap();
    }
    for added in [&mut tables.claims, &mut tables.claimants, &mut tables.wanted] {
        added.remove_below(&[]).unwrap();
    }
    tables.settings.put_raw(FORMAT_SETTING.as_bytes(), b"7").unwrap();
    drop(writing);
    transaction.commit().unwrap();
}

fn told(meta: &MetaStore, name: &str) -> Vec<String> {
    let (name, whole) = (repository(name), crate::meta::ListingRange { offset: 0, limit: 99 });
    vec![
        format!("{:?}", meta.repository(&name).unwrap()),
        format!("{:?}", meta.shown_tags(&name, whole).unwrap()),
        format!("{:?}", meta.artifacts(&name, crate::meta::ArtifactOrder::Newest, whole).unwrap()),
        format!("{:?}", meta.manifest(&name, &Reference::Tag(tag("t"))).unwrap()),
        format!("{:?}", meta.referrers(&name, &blob("image"), None, crate::meta::contract::all()).unwrap()),
        format!("{:?}", meta.blob(&name, &blob("layer")).unwrap()),
        format!("{:?}", meta.project_totals(&name.project()).unwrap()),
        format!("{:?}", meta.counts().unwrap()),
        format!("{:?}", meta.candidates(at(u64::MAX), None, 99).unwrap()),
    ]
}

async fn push(site: &Site, name: &str) {
    site.link(name, "layer", 50).await;
    let mut image = manifest(name, "image");
    (image.tags, image.blobs) = (vec![tag("t")], vec![needed("layer")]);
    site.published(image).await;
    let mut signature = manifest(name, "signature");
    signature.subject = Some(blob("image"));
    site.published(signature).await;
    site.meta.describe_repository(&repository(name), format!("of {name}"), act(12)).await.unwrap();
}

#[tokio::test]
async fn what_the_first_released_program_wrote_opens_whole() {
    let disk = MemoryDisk::default();
    let (site, meta, scope) = open(&disk);
    for project in ["shop", "shop-2"] {
        site.project(project).await;
        push(&site, &format!("{project}/till")).await;
    }
    site.link("shop/till", "loose", 700).await;
    let before = [told(&meta, "shop/till"), told(&meta, "shop-2/till")];
    age(&meta);
    drop((site, meta));
    assert_eq!(scope.stop(Duration::from_secs(10)).await, 0);
    let old = disk.bytes(Path::new(PATH));
    // An interrupted upgrade is repeated.
    for _ in 0..2 {
        disk.put(Path::new(PATH), old.clone());
        let (site, meta, scope) = open(&disk);
        assert_eq!([told(&meta, "shop/till"), told(&meta, "shop-2/till")], before);
        assert_eq!(check::rows_follow_records(&meta).await.unwrap().differences, [""; 0]);
        crate::meta::contract::indexed_reads::agree_with_scans(&meta);
        push(&site, "shop/new").await;
        drop((site, meta));
        assert_eq!(scope.stop(Duration::from_secs(10)).await, 0);
    }
}

#[tokio::test]
async fn a_store_of_this_format_without_rows_for_remote_manifests_gets_them() {
    let disk = MemoryDisk::default();
    let (site, meta, scope) = open(&disk);
    site.project("shop").await;
    let (name, image) = (repository("shop/till"), manifest("shop/till", "elsewhere"));
    let project = meta.scope(&name.project()).unwrap().unwrap();
    let topic = protocol::view::Topic::manifest(project, &name, &image.digest);
    meta.write_trust_record(topic, crate::meta::author::pushed(&image, Vec::new()), at(400), act(20), None)
        .await
        .unwrap();
    {
        let transaction = meta.shared.begin_write().unwrap();
        let mut writing = Writing::begin(&transaction, &meta.shared.author, meta.shared.trust()).unwrap();
        let key = tables::absent(&writing.tables.stored(&project, &name).unwrap(), &image.digest);
        writing.tables.absent.put_raw(&key, &[]).unwrap();
        writing.tables.totals.remove(b"remote manifests").unwrap();
        drop(writing);
        assert!(transaction.delete_table(Definition::new("content_claims_1")).unwrap());
        transaction.commit().unwrap();
    }
    drop((site, meta));
    assert_eq!(scope.stop(Duration::from_secs(10)).await, 0);
    let (site, meta, scope) = open(&disk);
    View(meta.shared.begin_read().unwrap()).claims().unwrap();
    assert!(meta.artifact(&name, &Reference::Digest(image.digest)).unwrap().is_some());
    drop((site, meta));
    assert_eq!(scope.stop(Duration::from_secs(10)).await, 0);
}

#[tokio::test]
async fn conflicts_in_an_earlier_format_are_listed() {
    let disk = MemoryDisk::default();
    let (site, meta, scope) = open(&disk);
    site.project("shop").await;
    push(&site, "shop/till").await;
    let name = repository("shop/till");
    let topic = protocol::view::Topic::tag(meta.scope(&name.project()).unwrap().unwrap(), &name, &tag("t"));
    let disputed = topic.clone();
    let written = meta.write(move |writing| {
        // Another incarnation, which has not seen the first version.
        writing.author_state = writing.author.take_up(writing.author_state.last);
        let value = crate::meta::author::tagged(Some(blob("other")), writing.tagging(disputed.scope, true)?.unwrap());
        writing.write_trust_record(disputed.clone(), Some(value), Some(&[]), at(400), &act(20))?;
        writing.tables.conflicting.remove_below(&[])
    });
    written.await.unwrap();
    age(&meta);
    drop((site, meta));
    assert_eq!(scope.stop(Duration::from_secs(10)).await, 0);
    let (site, meta, scope) = open(&disk);
    assert_eq!(Vec::from_iter(meta.conflicts(9).unwrap().into_iter().map(|conflict| conflict.topic)), [topic]);
    drop((site, meta));
    assert_eq!(scope.stop(Duration::from_secs(10)).await, 0);
}

#[tokio::test]
async fn projects_that_shared_their_rows_get_what_their_records_keep() {
    let disk = MemoryDisk::default();
    let (site, meta, scope) = open(&disk);
    site.project("app").await;
    push(&site, "app/plans").await;
    let last = meta.entries(0, 99).unwrap().last().unwrap().at;
    let writes = vec![Write::Close { project: "app".parse().unwrap(), full: true }];
    let close = Amendment { at: last, writes, local: vec![], emit: vec![], due: at(400), act: act(20) };
    assert_eq!(meta.amend(close).await.unwrap(), AmendOutcome::Done);
    let project =
        crate::meta::StoredProject { name: "app".parse().unwrap(), public: true, sparse: false, created: at(30) };
    assert!(meta.create_project(project, act(30)).await.unwrap());
    site.link_at("app/web", "pushed", 900, 40).await;
    let image = crate::meta::contract::image("app/web");
    for part in ["config", "layer"] {
        site.link_at("app/web", part, 900, 40).await;
    }
    let image = site.published(image).await;
    age(&meta);
    drop((site, meta));
    assert_eq!(scope.stop(Duration::from_secs(10)).await, 0);
    let (site, meta, scope) = open(&disk);
    let plans: RepositoryName = repository("app/plans");
    assert_eq!(meta.repository(&plans).unwrap(), None);
    assert_eq!(meta.blob(&plans, &blob("layer")).unwrap(), None);
    let web = repository("app/web");
    assert!(meta.manifest(&web, &Reference::Digest(image)).unwrap().is_some());
    for part in ["config", "layer", "pushed"] {
        assert!(meta.blob(&web, &blob(part)).unwrap().is_some(), "{part}");
    }
    assert_eq!(check::rows_follow_records(&meta).await.unwrap().differences, [""; 0]);
    crate::meta::contract::indexed_reads::agree_with_scans(&meta);
    // Unreferenced content can be collected, and nothing waits forever.
    for (hold, _) in meta.holds(None, 99).unwrap() {
        meta.release_hold(hold, None).await.unwrap();
    }
    for candidate in meta.candidates(at(u64::MAX), None, 99).unwrap() {
        meta.collect(&candidate, at(u64::MAX)).await.unwrap();
    }
    assert_eq!(meta.candidates(at(u64::MAX), None, 99).unwrap(), []);
    assert!(meta.held(&blob("signature")).unwrap().is_none());
    drop((site, meta));
    assert_eq!(scope.stop(Duration::from_secs(10)).await, 0);
}
