//! The guarantees of the metadata store: one test for each, and random histories.
//!
//! The guarantees are documented at [`super::MetaStore`].

mod absent;
mod blobs;
mod duplicate_projects;
mod entries;
mod garbage;
mod holds;
pub(super) mod indexed_reads;
mod listing;
mod manifests;
mod other_sites;
mod prune;
mod random;
mod records;
mod schedules;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use protocol::{ContentRoot, Digest, Manifest, ProjectName, RepositoryName, Tag, Timestamp};

use super::redb::MetaStore;
use super::{
    AuditContext, Candidate, Event, EventDetail, LinkBlob, MountBlob, Needed, Page, PublishManifest, PublishOutcome,
    StoredProject,
};

/// One `#[tokio::test]` per check.
macro_rules! checks {
    ($($name:ident)+) => {
        mod each {
            $(#[tokio::test] async fn $name() { super::$name(crate::meta::contract::Site::new()).await; })+
        }
    };
}
use checks;

checks! {
    settings_are_kept_and_replaced
    a_project_is_made_once
    projects_and_repositories_are_paged_in_order
    events_come_in_order_and_are_forgotten_when_acknowledged
    positions_begin_at_one_and_are_only_raised
    counts_follow
}

/// A store under test, with shorthands for the intents.
pub(super) struct Site {
    pub(super) meta: Arc<MetaStore>,
}

pub(super) fn at(ms: u64) -> Timestamp {
    Timestamp(ms)
}

pub(super) fn act(ms: u64) -> AuditContext {
    AuditContext {
        actor: "tester".into(),
        at: at(ms),
        request: format!("request {ms}").into(),
        via: Default::default(),
    }
}

pub(super) fn repository(name: &str) -> RepositoryName {
    name.parse().unwrap()
}

pub(super) fn tag(name: &str) -> Tag {
    name.parse().unwrap()
}

pub(super) fn root(content: &[u8]) -> ContentRoot {
    protocol::tree::root_of(content)
}

pub(super) fn all() -> Page {
    Page { after: None, limit: 1000 }
}

pub(super) fn page(after: &str, limit: usize) -> Page {
    Page { after: Some(after.into()), limit }
}

/// Returns the digest of a test blob whose content is its name.
pub(super) fn blob(name: &str) -> Digest {
    Digest::sha256(name.as_bytes())
}

pub(super) fn needed(name: &str) -> Needed {
    Needed { digest: blob(name), size: name.len() as u64 }
}

/// Returns an empty test manifest, pushed at time 10.
pub(crate) fn manifest(repo: &str, name: &str) -> PublishManifest {
    let bytes = Bytes::copy_from_slice(name.as_bytes());
    PublishManifest {
        repository: repository(repo),
        project: None,
        digest: Digest::sha256(&bytes),
        root: root(&bytes),
        bytes,
        media_type: "application/vnd.oci.image.manifest.v1+json".parse().unwrap(),
        tags: Vec::new(),
        tags_are_new: false,
        is_rollback: false,
        source_pushed: None,
        blobs: Vec::new(),
        optional_blobs: Vec::new(),
        children: Vec::new(),
        sparse: false,
        subject: None,
        artifact_type: None,
        annotations: BTreeMap::new(),
        quota: None,
        due: at(90),
        act: act(10),
    }
}

/// Returns a valid manifest with the blobs `config` and `layer`.
pub(crate) fn image(repo: &str) -> PublishManifest {
    let descriptor = |kind: &str, name: &str| {
        let digest = blob(name);
        format!(r#"{{"mediaType":"application/vnd.oci.image.{kind}","digest":"{digest}","size":{}}}"#, name.len())
    };
    let (config, layer) = (descriptor("config.v1+json", "config"), descriptor("layer.v1.tar", "layer"));
    let kind = "application/vnd.oci.image.manifest.v1+json";
    let bytes =
        Bytes::from(format!(r#"{{"schemaVersion":2,"mediaType":"{kind}","config":{config},"layers":[{layer}]}}"#));
    let parsed = Manifest::parse(&bytes, None).unwrap();
    PublishManifest::of(&repository(repo), Digest::sha256(&bytes), &parsed, bytes, at(90), act(10))
}

impl Site {
    /// Deletes a manifest and takes it out of the recycle bin, for the checks of what happens to its bytes then.
    pub(super) async fn delete_for_good(&self, repo: &str, name: &str, due: u64, now: u64) {
        self.meta.delete_manifest(&repository(repo), &blob(name), at(due), act(now)).await.unwrap();
        for (hold, _) in self.meta.holds(None, 99).unwrap() {
            self.meta.release_hold(hold, None).await.unwrap();
        }
        for candidate in self.due(0) {
            self.meta.collect(&candidate, at(0)).await.unwrap();
        }
    }

    pub(super) fn new() -> Self {
        Self { meta: Arc::new(MetaStore::in_memory()) }
    }

    pub(super) async fn project(&self, name: &str) -> bool {
        let name: ProjectName = name.parse().unwrap();
        let project = StoredProject { name, public: false, sparse: false, created: at(1) };
        self.meta.create_project(project, act(1)).await.unwrap()
    }

    /// Links the blob named by its content, at 5, leased until `lease`.
    pub(super) async fn link(&self, repo: &str, name: &str, lease: u64) -> bool {
        self.link_at(repo, name, lease, 5).await
    }

    pub(super) async fn link_at(&self, repo: &str, name: &str, lease: u64, now: u64) -> bool {
        let link = LinkBlob {
            project: None,
            repository: repository(repo),
            digest: blob(name),
            size: name.len() as u64,
            root: root(name.as_bytes()),
            lease: at(lease),
            act: act(now),
            quota: None,
        };
        self.meta.link_blob(link).await.unwrap()
    }

    pub(super) async fn mount(&self, from: &str, to: &str, name: &str, lease: u64) -> Option<super::BlobRow> {
        let (from, to) = (repository(from), repository(to));
        let mount = MountBlob {
            from,
            from_project: None,
            to,
            to_project: None,
            digest: blob(name),
            lease: at(lease),
            act: act(6),
            quota: None,
        };
        self.meta.mount_blob(mount).await.unwrap()
    }

    pub(super) fn has_blob(&self, repo: &str, name: &str) -> bool {
        self.meta.blob(&repository(repo), &blob(name)).unwrap().is_some()
    }

    pub(super) async fn publish(&self, publish: PublishManifest) -> PublishOutcome {
        self.meta.publish_manifest(publish).await.unwrap()
    }

    pub(super) async fn published(&self, publish: PublishManifest) -> Digest {
        let digest = publish.digest;
        assert!(matches!(self.publish(publish).await, PublishOutcome::Done { .. }));
        digest
    }

    pub(super) fn due(&self, now: u64) -> Vec<Candidate> {
        self.meta.candidates(at(now), None, 1000).unwrap()
    }

    pub(super) fn events(&self) -> Vec<Event> {
        self.meta.outbox(1000).unwrap()
    }

    pub(super) fn bytes_of(&self, project: &str) -> u64 {
        self.meta.project_bytes(&project.parse().unwrap()).unwrap()
    }
}

async fn settings_are_kept_and_replaced(site: Site) {
    assert_eq!(site.meta.setting("a").unwrap(), None);
    site.meta.put_setting("a", b"1".to_vec()).await.unwrap();
    site.meta.put_setting("b", Vec::new()).await.unwrap();
    site.meta.put_setting("a", b"22".to_vec()).await.unwrap();
    assert_eq!(site.meta.setting("a").unwrap(), Some(b"22".to_vec()));
    assert_eq!(site.meta.setting("b").unwrap(), Some(Vec::new()));
}

async fn a_project_is_made_once(site: Site) {
    assert!(site.project("p").await);
    let other = StoredProject { name: "p".parse().unwrap(), public: true, sparse: true, created: at(9) };
    assert!(!site.meta.create_project(other, act(9)).await.unwrap());
    let kept = site.meta.project(&"p".parse().unwrap()).unwrap().unwrap();
    assert_eq!((kept.public, kept.sparse, kept.created), (false, false, at(1)), "the first stays");
    assert_eq!(site.meta.project(&"q".parse().unwrap()).unwrap(), None);
    let events = site.events();
    assert_eq!(events.len(), 1, "one project, one event");
    assert_eq!(events[0].what, EventDetail::ProjectCreated { project: "p".parse().unwrap(), public: false });
}

async fn projects_and_repositories_are_paged_in_order(site: Site) {
    for name in ["b", "a-b", "a", "ab", "a.b"] {
        assert!(site.project(name).await);
        assert!(site.link(&format!("{name}/r"), "x", 50).await);
    }
    let names = |listing: super::Listing<StoredProject>| {
        (listing.items.iter().map(|p| p.name.to_string()).collect::<Vec<_>>(), listing.more)
    };
    let projects = |want| async { names(site.meta.projects(want).unwrap()) };
    assert_eq!(projects(Page { after: None, limit: 2 }).await, (vec!["a".into(), "a-b".into()], true));
    assert_eq!(projects(page("a-b", 2)).await, (vec!["a.b".into(), "ab".into()], true));
    assert_eq!(projects(page("ab", 1)).await, (vec!["b".into()], false));
    assert_eq!(projects(page("a5", 9)).await, (vec!["ab".into(), "b".into()], false), "after need not exist");
    let repositories = site.meta.repositories(page("a-b/r", 2)).unwrap();
    let names: Vec<_> = repositories.items.iter().map(ToString::to_string).collect();
    assert_eq!((names, repositories.more), (vec!["a.b/r".into(), "a/r".into()], true), "in the order of bytes");
}

async fn events_come_in_order_and_are_forgotten_when_acknowledged(site: Site) {
    for name in ["a", "b", "c"] {
        site.project(name).await;
    }
    let events = site.events();
    assert!(events.windows(2).all(|pair| pair[1].seq == pair[0].seq + 1));
    assert_eq!(events[0].act, act(1), "who, when and under which request");
    assert_eq!(site.meta.outbox(2).unwrap(), events[..2], "the oldest first");
    site.meta.acknowledge(events[1].seq).await.unwrap();
    assert_eq!(site.events(), events[2..]);
    site.meta.acknowledge(events[2].seq).await.unwrap();
    site.meta.acknowledge(events[0].seq).await.unwrap();
    assert!(site.events().is_empty());
    site.project("d").await;
    assert_eq!(site.events()[0].seq, events[2].seq + 1, "a position is never reused");
}

async fn positions_begin_at_one_and_are_only_raised(site: Site) {
    site.project("a").await;
    site.meta.raise_events(7).await.unwrap();
    site.project("b").await;
    site.meta.raise_events(3).await.unwrap();
    site.project("c").await;
    let positions: Vec<u64> = site.events().iter().map(|event| event.seq).collect();
    assert_eq!(positions, [1, 7, 8]);
}

async fn counts_follow(site: Site) {
    site.project("p").await;
    site.link("p/a", "four", 100).await;
    site.link("p/b", "four", 100).await;
    let mut push = manifest("p/a", "manifest");
    (push.tags, push.blobs) = (vec![tag("t"), tag("u")], vec![needed("four")]);
    site.published(push).await;
    site.published(manifest("p/b", "manifest")).await;
    let counts = site.meta.counts().unwrap();
    let expected = super::Counts {
        projects: 1,
        repositories: 2,
        manifests: 2,
        tags: 2,
        blobs: 2,
        bytes: 12,
        candidates: 1,
        outbox: 3,
    };
    assert_eq!(counts, expected);
    for candidate in site.due(100) {
        site.meta.collect(&candidate, at(100)).await.unwrap();
    }
    let counts = site.meta.counts().unwrap();
    assert_eq!((counts.candidates, counts.blobs, counts.bytes), (0, 2, 12), "p/a needs it still");
}
