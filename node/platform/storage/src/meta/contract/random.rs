//! Random histories over a small data set. Rows must follow the records, and a restart must change no read.

use std::fmt::Debug;

use proptest::prelude::*;
use protocol::Reference;

use super::{act, at, blob, manifest, needed, repository, tag};
use crate::meta::redb::memory_disk::MemoryDisk;
use crate::meta::{
    ArtifactOrder, FindRepositories, LinkBlob, LinkOf, ListingRange, ManifestPulls, MetaError, MetaStore, MountBlob,
    Page, PublishManifest, RepositoryOrder, StoredProject, check, delete_in_steps,
};

const PROJECTS: [&str; 2] = ["p", "q"];
const REPOSITORIES: [&str; 4] = ["p/a", "p/b", "p/a/b", "q/a"];
/// Contents pushed as blobs. `mb` is also pushed as a manifest.
const BLOBS: [&str; 4] = ["x", "yy", "zzz", "mb"];
/// Contents pushed as manifests. As with real ones, the content determines the references.
const MANIFESTS: [&str; 5] = ["ma", "mb", "mc", "index", "signature"];
const TAGS: [&str; 3] = ["t", "T", "u"];
const SETTINGS: [&str; 2] = ["one", "two"];

/// One intent. The numbers index the constants above.
#[derive(Clone, Debug)]
enum Step {
    Setting(usize, u8),
    Project(usize),
    Link {
        repo: usize,
        blob: usize,
        lease: u64,
        quota: Option<u64>,
    },
    Mount {
        from: usize,
        to: usize,
        blob: usize,
        lease: u64,
        quota: Option<u64>,
    },
    Publish {
        repo: usize,
        manifest: usize,
        tags: Vec<usize>,
        sparse: bool,
        lie: bool,
        quota: Option<u64>,
    },
    DeleteTag {
        repo: usize,
        tag: usize,
    },
    DeleteManifest {
        repo: usize,
        manifest: usize,
        due: u64,
    },
    Unlink {
        repo: usize,
        blob: usize,
        due: u64,
    },
    Hold {
        repo: usize,
        blob: usize,
        until: u64,
        more: u64,
    },
    /// The n-th candidate due at that time, or a made-up one.
    Collect {
        now: u64,
        nth: usize,
    },
    CollectAny {
        now: u64,
        repo: Option<usize>,
        blob: usize,
        due: u64,
    },
    EndKeep {
        blob: usize,
        until: u64,
    },
    DeleteUntagged {
        repo: usize,
        manifest: usize,
        pushed: u64,
        due: u64,
    },
    Quarantine(usize),
    Acknowledge(u64),
    Describe(usize),
    DeleteRepository {
        repo: usize,
        due: u64,
    },
    Pulls {
        repo: usize,
        manifest: usize,
        tag: Option<usize>,
        last: u64,
    },
}

fn step() -> impl Strategy<Value = Step> {
    let (repo, blob, manifest) = (0..REPOSITORIES.len(), 0..BLOBS.len(), 0..MANIFESTS.len());
    let time = 0..40_u64;
    let quota = || prop::option::weighted(0.3, 0..20_u64);
    prop_oneof![
        1 => (0..SETTINGS.len(), any::<u8>()).prop_map(|(name, value)| Step::Setting(name, value)),
        2 => (0..PROJECTS.len()).prop_map(Step::Project),
        8 => (repo.clone(), blob.clone(), time.clone(), quota())
            .prop_map(|(repo, blob, lease, quota)| Step::Link { repo, blob, lease, quota }),
        3 => (repo.clone(), repo.clone(), blob.clone(), time.clone(), quota())
            .prop_map(|(from, to, blob, lease, quota)| Step::Mount { from, to, blob, lease, quota }),
        10 => (repo.clone(), manifest.clone(), prop::collection::vec(0..TAGS.len(), 0..3), any::<bool>(), 0..8, quota())
            .prop_map(|(repo, manifest, tags, sparse, lie, quota)| {
                Step::Publish { repo, manifest, tags, sparse, lie: lie == 0, quota }
            }),
        2 => (repo.clone(), 0..TAGS.len()).prop_map(|(repo, tag)| Step::DeleteTag { repo, tag }),
        1 => repo.clone().prop_map(Step::Describe),
        1 => (repo.clone(), time.clone()).prop_map(|(repo, due)| Step::DeleteRepository { repo, due }),
        2 => (repo.clone(), manifest.clone(), prop::option::of(0..TAGS.len()), time.clone())
            .prop_map(|(repo, manifest, tag, last)| Step::Pulls { repo, manifest, tag, last }),
        4 => (repo.clone(), manifest, time.clone())
            .prop_map(|(repo, manifest, due)| Step::DeleteManifest { repo, manifest, due }),
        3 => (repo.clone(), blob.clone(), time.clone()).prop_map(|(repo, blob, due)| Step::Unlink { repo, blob, due }),
        3 => (repo.clone(), blob.clone(), time.clone(), 0..10_u64)
            .prop_map(|(repo, blob, until, more)| Step::Hold { repo, blob, until, more }),
        8 => (time.clone(), 0..4_usize).prop_map(|(now, nth)| Step::Collect { now, nth }),
        2 => (time.clone(), prop::option::of(repo), blob, time)
            .prop_map(|(now, repo, blob, due)| Step::CollectAny { now, repo, blob, due }),
        2 => (0..BLOBS.len(), 0..40_u64).prop_map(|(blob, until)| Step::EndKeep { blob, until }),
        2 => (0..REPOSITORIES.len(), 0..MANIFESTS.len(), 0..80_u64, 0..40_u64)
            .prop_map(|(repo, manifest, pushed, due)| Step::DeleteUntagged { repo, manifest, pushed, due }),
        1 => (0..BLOBS.len() + MANIFESTS.len()).prop_map(Step::Quarantine),
        1 => (0..60_u64).prop_map(Step::Acknowledge),
    ]
}

/// Builds one of the test manifests.
fn publish(repo: usize, which: usize, tags: &[usize], sparse: bool, lie: bool, now: u64) -> PublishManifest {
    let mut publish = manifest(REPOSITORIES[repo], MANIFESTS[which]);
    publish.tags = tags.iter().map(|n| tag(TAGS[*n])).collect();
    (publish.sparse, publish.act) = (sparse, act(now));
    match MANIFESTS[which] {
        "ma" => publish.blobs = vec![needed("x"), needed("yy"), needed("x")],
        "mb" => (publish.blobs, publish.optional_blobs) = (vec![needed("yy")], vec![blob("zzz")]),
        "index" => publish.children = vec![blob("ma"), blob("mb"), blob("x")],
        "signature" => {
            (publish.subject, publish.blobs) = (Some(blob("ma")), vec![needed("zzz")]);
            publish.artifact_type = Some("a/sig".parse().unwrap());
        }
        _ => publish.subject = Some(blob("ma")),
    }
    if let Some(needed) = publish.blobs.first_mut().filter(|_| lie) {
        needed.size += 1;
    }
    publish
}

/// Formats a result as text for comparison.
fn told<T: Debug>(answer: Result<T, MetaError>) -> String {
    match answer {
        Err(refusal @ MetaError::OverQuota { .. }) => refusal.to_string(),
        answer => format!("{:?}", answer.unwrap()),
    }
}

async fn apply(meta: &MetaStore, step: &Step, now: u64) -> String {
    let repo = |n: usize| repository(REPOSITORIES[n]);
    match step {
        Step::Setting(name, value) => told(meta.put_setting(SETTINGS[*name], vec![*value]).await),
        Step::Project(n) => {
            let name = PROJECTS[*n].parse().unwrap();
            let project = StoredProject { name, public: now.is_multiple_of(2), sparse: false, created: at(now) };
            told(meta.create_project(project, act(now)).await)
        }
        Step::Link { repo: r, blob: b, lease, quota } => {
            let (size, root) = (BLOBS[*b].len() as u64, super::root(BLOBS[*b].as_bytes()));
            let (repository, digest, lease) = (repo(*r), blob(BLOBS[*b]), at(*lease));
            told(
                meta.link_blob(LinkBlob {
                    repository,
                    project: None,
                    digest,
                    size,
                    root,
                    lease,
                    act: act(now),
                    quota: *quota,
                })
                .await,
            )
        }
        Step::Mount { from, to, blob: b, lease, quota } => {
            let (from, to, digest) = (repo(*from), repo(*to), blob(BLOBS[*b]));
            told(
                meta.mount_blob(MountBlob {
                    from,
                    from_project: None,
                    to,
                    to_project: None,
                    digest,
                    lease: at(*lease),
                    act: act(now),
                    quota: *quota,
                })
                .await,
            )
        }
        Step::Publish { repo: r, manifest, tags, sparse, lie, quota } => {
            let intent = PublishManifest { quota: *quota, ..publish(*r, *manifest, tags, *sparse, *lie, now) };
            told(meta.publish_manifest(intent).await)
        }
        Step::DeleteTag { repo: r, tag: t } => told(meta.delete_tag(&repo(*r), &tag(TAGS[*t]), at(90), act(now)).await),
        Step::DeleteManifest { repo: r, manifest, due } => {
            told(meta.delete_manifest(&repo(*r), &blob(MANIFESTS[*manifest]), at(*due), act(now)).await)
        }
        Step::Unlink { repo: r, blob: b, due } => {
            told(meta.unlink_blob(&repo(*r), &blob(BLOBS[*b]), at(*due), act(now)).await)
        }
        Step::Hold { repo: r, blob: b, until, more } => {
            told(meta.hold_blob(&repo(*r), &blob(BLOBS[*b]), at(*until), at(*until + *more)).await)
        }
        Step::Collect { now, nth } => match meta.candidates(at(*now), None, 9).unwrap().get(*nth) {
            Some(candidate) => collect(meta, candidate, *now).await,
            None => String::new(),
        },
        Step::CollectAny { now, repo: r, blob: b, due } => {
            let (due, digest, mut link) = (at(*due), blob(BLOBS[*b]), None);
            if let Some(repository) = r.map(repo) {
                let project = meta.scope(&repository.project()).unwrap();
                let Some(project) = project else { return String::new() };
                link = Some(LinkOf { repository, project });
            }
            collect(meta, &super::Candidate { due, digest, link }, *now).await
        }
        Step::EndKeep { blob: b, until } => told(meta.end_keep(&blob(BLOBS[*b]), at(*until)).await),
        Step::DeleteUntagged { repo: r, manifest, pushed, due } => {
            let digest = blob(MANIFESTS[*manifest]);
            told(meta.delete_untagged(&repo(*r), &digest, at(*pushed), at(*due), act(now)).await)
        }
        Step::Quarantine(n) => {
            let name = BLOBS.iter().chain(&MANIFESTS).nth(*n).unwrap();
            told(meta.quarantine(&blob(name), act(now)).await)
        }
        Step::Acknowledge(seq) => told(meta.acknowledge(*seq).await),
        Step::Describe(r) => told(meta.describe_repository(&repo(*r), format!("by {now}"), act(now)).await),
        Step::DeleteRepository { repo: r, due } => {
            format!("{:?}", delete_in_steps(meta, &repo(*r), 2, at(*due), &act(now)).await.unwrap())
        }
        Step::Pulls { repo: r, manifest, tag: t, last } => {
            let (repository, digest) = (repo(*r), blob(MANIFESTS[*manifest]));
            let pulled =
                ManifestPulls { repository, digest, tag: t.map(|n| tag(TAGS[n])), count: *last, last: at(*last) };
            told(meta.record_pulls(vec![pulled]).await)
        }
    }
}

async fn collect(meta: &MetaStore, candidate: &super::Candidate, now: u64) -> String {
    let evaluated = told(meta.evaluate(candidate, at(now)));
    let done = told(meta.collect(candidate, at(now)).await);
    assert_eq!(evaluated, done);
    format!("{candidate:?} {done}")
}

/// Returns the engine's observable state.
fn state(meta: &MetaStore) -> Vec<String> {
    let (whole, small) = (|| Page { after: None, limit: 99 }, || Page { after: Some("p/a".into()), limit: 1 });
    let mut told_all = vec![
        told(meta.counts()),
        told(meta.outbox(999)),
        told(meta.candidates(at(20), None, 99)),
        told(meta.candidates(at(99), None, 2)),
        told(meta.waiting(at(20), 99)),
        told(meta.waiting(at(20), 2)),
        told(meta.projects(whole())),
        told(meta.projects(small())),
        told(meta.repositories(whole())),
        told(meta.repositories(small())),
        told(meta.all_held(None, 99)),
        told(meta.all_held(Some(blob("x")), 2)),
    ];
    for slice in [WHOLE, PART] {
        told_all.push(told(meta.shown_repositories(None, RepositoryOrder::Newest, slice)));
        let find = FindRepositories::containing("/a".into(), slice);
        told_all.push(told(meta.find_repositories(find)));
    }
    for name in SETTINGS {
        told_all.push(told(meta.setting(name)));
    }
    for name in PROJECTS {
        let name = name.parse().unwrap();
        told_all.push(told(meta.project(&name)));
        told_all.push(told(meta.project_totals(&name)));
        told_all.push(told(meta.shown_repositories(Some(&name), RepositoryOrder::Newest, WHOLE)));
        told_all.push(told(meta.shown_repositories(Some(&name), RepositoryOrder::Name, PART)));
    }
    for name in BLOBS.iter().chain(&MANIFESTS) {
        told_all.push(told(meta.held(&blob(name))));
        told_all.push(told(meta.blob_repositories(&blob(name), 2)));
    }
    for name in REPOSITORIES {
        repository_state(meta, name, &mut told_all);
    }
    told_all
}

const WHOLE: ListingRange = ListingRange { offset: 0, limit: 99 };
const PART: ListingRange = ListingRange { offset: 1, limit: 1 };

fn repository_state(meta: &MetaStore, name: &str, told_all: &mut Vec<String>) {
    let name = repository(name);
    told_all.push(told(meta.tags(&name, Page { after: None, limit: 99 })));
    told_all.push(told(meta.tags(&name, Page { after: Some("a".into()), limit: 1 })));
    for t in TAGS {
        let history = meta.tag_history(&name, &tag(t), 3).unwrap();
        let history: Vec<_> = history.iter().map(|version| (version.digest, &*version.actor, version.at)).collect();
        told_all.push(format!("{history:?}"));
        told_all.push(told(meta.manifest(&name, &Reference::Tag(tag(t)))));
    }
    for content in BLOBS.iter().chain(&MANIFESTS) {
        told_all.push(told(meta.blob(&name, &blob(content))));
        told_all.push(told(meta.manifest(&name, &Reference::Digest(blob(content)))));
    }
    told_all.push(told(meta.untagged(&name, None, 99)));
    told_all.push(told(meta.untagged(&name, Some(blob("ma")), 1)));
    told_all.push(told(meta.repository(&name)));
    for slice in [WHOLE, PART] {
        told_all.push(told(meta.artifacts(&name, ArtifactOrder::Newest, slice)));
        told_all.push(told(meta.artifacts(&name, ArtifactOrder::Digest, slice)));
        told_all.push(told(meta.shown_tags(&name, slice)));
    }
    for content in MANIFESTS {
        told_all.push(told(meta.tags_of(&name, &blob(content), 2)));
    }
    let kind = "a/sig".parse().unwrap();
    for (kind, limit) in [(None, 99), (Some(&kind), 99), (None, 1)] {
        told_all.push(told(meta.referrers(&name, &blob("ma"), kind, Page { after: None, limit })));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 12, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn replicas_have_the_same_rows_and_answers_whichever_leads(steps in prop::collection::vec(step(), 1..80)) {
        use crate::meta::redb::replica_tests::{MemoryLog, rows};
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(async {
            let (log, mut leader, mut follower) = MemoryLog::with_replicas(&MemoryDisk::default());
            apply(&leader, &Step::Project(0), 0).await;
            for (now, step) in (1..).zip(&steps) {
                apply(&leader, step, now).await;
                if now % 4 == 0 {
                    log.catch_up(&follower);
                    assert!(rows(&leader) == rows(&follower), "after {step:?}");
                    assert_eq!(state(&leader), state(&follower));
                }
                if now % 10 == 0 {
                    leader.demote(String::new());
                    log.promote(&follower);
                    std::mem::swap(&mut leader, &mut follower);
                }
            }
            assert_eq!(check::rows_follow_records(&leader).await.unwrap().differences, [""; 0]);
        });
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn rows_follow_the_records_and_survive_a_restart(steps in prop::collection::vec(step(), 1..80)) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(async {
            let disk = MemoryDisk::default();
            let meta = MetaStore::on(disk.clone());
            apply(&meta, &Step::Project(0), 0).await;
            for (now, step) in (1..).zip(&steps) {
                apply(&meta, step, now).await;
                let report = check::rows_follow_records(&meta).await.unwrap();
                assert_eq!(report.differences, [""; 0], "after {step:?}");
            }
            assert_eq!(state(&meta), state(&MetaStore::copy_of(&disk)));
        });
    }
}
