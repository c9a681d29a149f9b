//! Random histories across other sites. Rows must match the records, and the
//! embedded engine's stored view must equal the view computed from all records.

use proptest::prelude::*;
use protocol::ledger::Ledger;
use protocol::record::governed::Member;
use protocol::record::value::{ManifestValue, ProjectSettings, TagMode, Value};
use protocol::record::{RecordKey, RecordKind, ScopeId, StoredRecord};
use protocol::trust::{Compromise, EndorsementLists, Revocation, RevocationVerdict, Target, list_digest};
use protocol::{Reference, RepositoryName};

use super::super::{StoredProject, act, all, at, blob, manifest, repository, root, tag};
use super::{Others, emit, hear, meet, scope_of};
use crate::meta::check::rows_follow_records;
use crate::meta::redb::memory_disk::MemoryDisk;
use crate::meta::{
    Amendment, ArtifactOrder, ListingRange, MetaStore, RepositoryView, TagView, Topic, TopicEntry, Write,
    delete_in_steps,
};

const NAMES: [&str; 4] = ["m", "n", "index", "o"];
const REPOSITORIES: [&str; 3] = ["p/a", "p/b", "q/a"];

fn pushed(name: &str) -> ManifestValue {
    let children = if name == "index" { vec![blob("m"), blob("n")] } else { Vec::new() };
    ManifestValue {
        withdrawn: false,
        source_pushed: None,
        restored: None,
        media_type: "application/vnd.oci.image.manifest.v1+json".parse().unwrap(),
        size: name.len() as u64,
        root: root(name.as_bytes()),
        children,
        subject: None,
        blobs: Vec::new(),
    }
}

/// One step of a history.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// A step at the other sites.
    There(There),
    /// A step at the engine.
    Here(Here),
    /// The engine and a ledger exchange all records.
    Meet(usize),
    /// The engine receives a shuffled subset of a ledger's records.
    Part(usize, u64),
}

/// A step at the other sites.
#[derive(Clone, Copy, Debug)]
enum There {
    /// Two ledgers exchange records.
    Gossip(usize, usize),
    Tag(usize, usize, Option<usize>),
    Push(usize, usize, usize),
    Delete(usize, usize, usize),
    Project(usize, bool),
    Close(usize),
    Member(usize, Option<u32>),
    Reopen(usize),
    Mode(usize, bool),
    Judge(usize, u8),
}

/// An operation on the engine.
#[derive(Clone, Copy, Debug)]
enum Here {
    Push(usize, usize, bool),
    Delete(usize, usize),
    Project(bool),
    DeleteTag(usize),
    Member(Option<u32>),
    Close,
    Reopen,
    DeleteRepository(usize),
}

fn there() -> impl Strategy<Value = There> {
    let (who, repo, what) = (0..3_usize, 0..REPOSITORIES.len(), 0..NAMES.len());
    prop_oneof![
        2 => (who.clone(), who.clone()).prop_map(|(one, other)| There::Gossip(one, other)),
        6 => (who.clone(), repo.clone(), prop::option::weighted(0.8, what.clone()))
            .prop_map(|(who, repo, what)| There::Tag(who, repo, what)),
        5 => (who.clone(), repo.clone(), what.clone()).prop_map(|(who, repo, what)| There::Push(who, repo, what)),
        4 => (who.clone(), repo, what).prop_map(|(who, repo, what)| There::Delete(who, repo, what)),
        2 => (who.clone(), any::<bool>()).prop_map(|(who, q)| There::Project(who, q)),
        1 => who.clone().prop_map(There::Close),
        2 => (who.clone(), prop::option::of(1..4_u32)).prop_map(|(who, role)| There::Member(who, role)),
        1 => who.clone().prop_map(There::Reopen),
        1 => (who, any::<bool>()).prop_map(|(who, home)| There::Mode(who, home)),
        1 => (1..3_usize, 0..3_u8).prop_map(|(whom, how)| There::Judge(whom, how)),
    ]
}

fn here() -> impl Strategy<Value = Here> {
    let (repo, what) = (0..REPOSITORIES.len(), 0..NAMES.len());
    prop_oneof![
        6 => (repo.clone(), what.clone(), any::<bool>()).prop_map(|(repo, what, tags)| Here::Push(repo, what, tags)),
        3 => (repo.clone(), what).prop_map(|(repo, what)| Here::Delete(repo, what)),
        2 => any::<bool>().prop_map(Here::Project),
        1 => repo.clone().prop_map(Here::DeleteTag),
        1 => repo.prop_map(Here::DeleteRepository),
        2 => prop::option::of(1..4_u32).prop_map(Here::Member),
        1 => Just(Here::Close),
        1 => Just(Here::Reopen),
    ]
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (0..3_usize).prop_map(Step::Meet),
        4 => (0..3_usize, any::<u64>()).prop_map(|(who, seed)| Step::Part(who, seed)),
        23 => there().prop_map(Step::There),
        12 => here().prop_map(Step::Here),
    ]
}

/// Applies a step, or skips it if the ledger refuses to write a void record.
fn apply(others: &mut Others, step: There, now: u64) {
    let scope = |ledger: &Ledger, repo: usize| scope_of(ledger, repository(REPOSITORIES[repo]).project_str());
    match step {
        There::Gossip(one, other) => {
            let from = others.ledger(one).clone();
            emit(&from, others.ledger(other));
        }
        There::Tag(who, repo, what) => {
            let ledger = others.ledger(who);
            let Some(scope) = scope(ledger, repo) else { return };
            let digest = what.map(|what| blob(NAMES[what]));
            let _ = ledger.tag(scope, &repository(REPOSITORIES[repo]), &tag("t"), digest, "other", at(now));
        }
        There::Push(who, repo, what) => {
            let ledger = others.ledger(who);
            let (Some(scope), name) = (scope(ledger, repo), NAMES[what]) else { return };
            let _ = ledger.push(scope, &repository(REPOSITORIES[repo]), &blob(name), &pushed(name), "other", at(now));
        }
        There::Delete(who, repo, what) => {
            let ledger = others.ledger(who);
            let Some(scope) = scope(ledger, repo) else { return };
            let name = repository(REPOSITORIES[repo]);
            let _ = ledger.delete_manifest(scope, &name, &blob(NAMES[what]), "other", at(now));
        }
        There::Project(who, q) => {
            let name = if q { "q" } else { "p" }.parse().unwrap();
            let created = at(now);
            let settings = ProjectSettings::new(created, q, true);
            let nonce = [u8::try_from(now % 256).unwrap(); 16];
            let _ = others.ledger(who).create_project(&name, nonce, settings, "other", created);
        }
        There::Close(who) => {
            let ledger = others.ledger(who);
            let Some(scope) = scope(ledger, 0) else { return };
            let _ = ledger.close_project(scope, "other", at(now));
        }
        There::Reopen(who) => {
            let ledger = others.ledger(who);
            let Some(scope) = ledger.view().named(&"p".parse().unwrap()).closed.first().copied() else { return };
            let _ = ledger.reopen_project(scope, "other", at(now));
        }
        There::Member(who, role) => {
            let ledger = others.ledger(who);
            let Some(scope) = scope(ledger, 0) else { return };
            let _ = ledger.set_member(scope, "u1", role.map(member).as_ref(), "other", at(now));
        }
        There::Mode(who, home) => {
            let ledger = others.ledger(who);
            let Some(scope) = scope(ledger, 0) else { return };
            let mode = if home { TagMode::Home("site 8".into()) } else { TagMode::Converge };
            let _ = ledger.set_mode(scope, mode, "other", at(now));
        }
        There::Judge(whom, how) => evaluate(others, whom, how, now),
    }
}

fn evaluate(others: &mut Others, whom: usize, how: u8, now: u64) {
    let node = others.sites[whom - 1].key();
    let scopes: Vec<ScopeId> = others.operator.set().scopes().collect();
    let verdict = match how {
        0 => RevocationVerdict::Retired { farewell: None },
        1 => RevocationVerdict::Narrowed { last: vec![] },
        _ => {
            let by = others.operator.key();
            let lists = EndorsementLists { by, list: now, count: 0, digest: list_digest(&[]) };
            let scopes = scopes.into_iter().map(|scope| (scope, lists.clone())).collect();
            RevocationVerdict::Compromised(Compromise { since: at(0), scopes, endorsers: vec![] })
        }
    };
    let revocation = Revocation::new(Target::Node(node), verdict);
    others.operator.revoke(&revocation, "operator", at(now)).unwrap();
}

/// A part of a ledger's records, in an order that the seed decides. It includes a grant, because a node that knows of
/// no other site receives nothing, and the check would count a missing manifest as lost.
fn part(ledger: &Ledger, seed: u64) -> Vec<StoredRecord> {
    let rank =
        |held: &StoredRecord| blake3::keyed_hash(&[0; 32], &[&seed.to_be_bytes(), &held.record.id().0[..]].concat());
    let mut all: Vec<_> = ledger.set().iter().map(|held| (*rank(held).as_bytes(), held.clone())).collect();
    all.sort_by_key(|(rank, _)| *rank);
    let grant = all.iter().position(|(_, held)| held.record.body().is_some_and(|body| body.kind == RecordKind::GRANT));
    let keep = (all.len() / 2).max(grant.unwrap() + 1);
    all.into_iter().take(keep).map(|(_, held)| held).collect()
}

fn member(role: u32) -> Member {
    Member { roles: [role].into(), ..Member::default() }
}

/// Amends the current entries.
async fn amend(meta: &MetaStore, now: u64, write: impl FnOnce(Option<ScopeId>) -> Option<Write>) -> String {
    let entries = meta.entries(0, 9999).unwrap();
    let means_p =
        |entry: &&TopicEntry| matches!(&entry.value, Some(Value::Project(project)) if project.name.as_str() == "p");
    let scope = entries.iter().find(means_p).map(|entry| entry.topic.scope);
    let last = entries.last().map_or(0, |entry| entry.at);
    let Some(write) = write(scope) else { return String::new() };
    let (due, act) = (at(now + 30), act(now));
    format!(
        "{:?}",
        meta.amend(Amendment { at: last, writes: vec![write], local: vec![], emit: vec![], due, act }).await
    )
}

async fn ask(meta: &MetaStore, step: Here, now: u64) -> String {
    let told = match step {
        Here::Push(repo, what, tags) => {
            let mut push = manifest(REPOSITORIES[repo], NAMES[what]);
            push.children = pushed(NAMES[what]).children;
            (push.sparse, push.act, push.due) = (true, act(now), at(now + 30));
            push.tags = if tags { vec![tag("t")] } else { vec![] };
            format!("{:?}", meta.publish_manifest(push).await)
        }
        Here::Delete(repo, what) => {
            let (repo, digest) = (repository(REPOSITORIES[repo]), blob(NAMES[what]));
            format!("{:?}", meta.delete_manifest(&repo, &digest, at(now + 30), act(now)).await)
        }
        Here::DeleteTag(repo) => {
            let repo = repository(REPOSITORIES[repo]);
            format!("{:?}", meta.delete_tag(&repo, &tag("t"), at(now + 30), act(now)).await)
        }
        Here::Member(role) => {
            let topic = |scope| Topic { scope, kind: RecordKind::MEMBER, key: RecordKey::named("u1") };
            let write = |topic| match role {
                Some(role) => Write::Put(topic, Value::Member(member(role)).encode()),
                None => Write::Delete(topic),
            };
            amend(meta, now, |scope| scope.map(topic).map(write)).await
        }
        Here::Close => amend(meta, now, |_| Some(Write::Close { project: "p".parse().unwrap(), full: true })).await,
        Here::Reopen => amend(meta, now, |_| Some(Write::Reopen("p".parse().unwrap()))).await,
        Here::DeleteRepository(repo) => {
            let repo = repository(REPOSITORIES[repo]);
            format!("{:?}", delete_in_steps(meta, &repo, 2, at(now + 30), &act(now)).await)
        }
        Here::Project(q) => {
            let name = if q { "q" } else { "p" }.parse().unwrap();
            let project = StoredProject { name, public: false, sparse: true, created: at(now) };
            format!("{:?}", meta.create_project(project, act(now)).await)
        }
    };
    assert!(!told.contains("Err("), "{told}");
    told
}

/// Returns a repository's listings, without the ids and times that depend on the order in which an engine reads the
/// records of one batch.
fn shelf(meta: &MetaStore, name: &RepositoryName) -> Vec<String> {
    let whole = ListingRange { offset: 0, limit: 99 };
    let view = meta.repository(name).unwrap();
    let mut told =
        vec![format!("{:?}", view.map(|view| RepositoryView { id: 0, created: at(0), updated: at(0), ..view }))];
    for order in [ArtifactOrder::Newest, ArtifactOrder::Digest] {
        let shown = meta.artifacts(name, order, whole).unwrap();
        let shown = shown.map(|shown| {
            assert_eq!(shown.items.len() as u64, shown.total);
            shown.items.into_iter().map(|artifact| (artifact.digest, artifact.total)).collect()
        });
        let mut shown: Vec<_> = shown.unwrap_or_default();
        shown.sort_unstable();
        told.push(format!("{shown:?}"));
    }
    let tags = meta.shown_tags(name, whole).unwrap();
    let tag = |tag: TagView| (tag.name, tag.digest, tag.pushed);
    told.push(format!("{:?}", tags.map(|tags| (tags.items.into_iter().map(tag).collect::<Vec<_>>(), tags.total))));
    told.push(format!("{:?}", meta.project_totals(&name.project())));
    told
}

/// Returns the engine's observable state.
fn state(meta: &MetaStore) -> Vec<String> {
    let mut told = Vec::new();
    for name in REPOSITORIES.map(repository) {
        told.push(format!("{:?}", meta.project(&name.project())));
        told.push(format!("{:?}", meta.tags(&name, all())));
        told.extend(shelf(meta, &name));
        for digest in NAMES.map(blob) {
            told.push(format!("{:?}", meta.manifest(&name, &Reference::Digest(digest))));
            told.push(format!("{:?}", meta.deleted_manifest(&name, &digest)));
        }
    }
    let conflicts = meta.conflicts(99).unwrap();
    let ids = |heads: &[StoredRecord]| heads.iter().map(|held| held.record.id()).collect::<Vec<_>>();
    told.extend(conflicts.iter().map(|one| format!("{:?} {} {:?}", one.topic, one.count, ids(&one.heads))));
    let entries = meta.entries(0, 9999).unwrap();
    let mut entries: Vec<String> =
        entries.iter().filter_map(|entry| Some(format!("{:?} {:?}", entry.topic, entry.value.as_ref()?))).collect();
    entries.sort_unstable();
    told.extend(entries);
    // Candidates with the same repository name, digest and time come in an engine-specific order.
    let mut candidates = meta.candidates(at(10_000), None, 999).unwrap();
    candidates.sort_unstable();
    told.push(format!("{candidates:?}"));
    told
}

/// The number of histories: `PROPTEST_CASES`, or enough for a few seconds.
fn cases() -> u32 {
    std::env::var("PROPTEST_CASES").ok().and_then(|cases| cases.parse().ok()).unwrap_or(48)
}

/// Runs a history. After each step the rows must agree with the records, and in the end with those after a restart.
async fn check_history(steps: &[Step]) {
    let (disk, mut others) = (MemoryDisk::default(), Others::new());
    let meta = &MetaStore::on(disk.clone());
    for (now, step) in (2..).zip(steps) {
        match *step {
            Step::There(step) => apply(&mut others, step, now),
            Step::Here(step) => drop(ask(meta, step, now).await),
            Step::Meet(who) => drop(meet(meta, others.ledger(who)).await),
            Step::Part(who, seed) => drop(hear(meta, part(others.ledger(who), seed)).await),
        }
        let report = rows_follow_records(meta).await.unwrap();
        crate::meta::contract::indexed_reads::agree_with_scans(meta);
        assert_eq!(report.differences, [""; 0], "after {step:?}");
        meta.kept_is_from_scratch();
    }
    meta.assert_list_index().await;
    assert_eq!(state(meta), state(&MetaStore::copy_of(&disk)));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: cases(), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn rows_follow_the_records_of_all(steps in prop::collection::vec(step(), 1..60)) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(check_history(&steps));
    }
}

#[tokio::test]
async fn a_project_that_is_opened_again_is_as_the_records_say() {
    check_history(&[Here::Project(false), Here::Push(0, 0, false), Here::Close, Here::Reopen].map(Step::Here)).await;
}

/// The child sorts before its index in digest order.
#[tokio::test]
async fn a_manifest_that_another_names_from_now_on_stays_though_it_is_deleted() {
    let steps = [
        Step::Here(Here::Project(false)),
        Step::Here(Here::Push(0, 1, false)),
        Step::Meet(0),
        Step::There(There::Push(0, 0, 2)),
        Step::There(There::Delete(0, 0, 1)),
        Step::Meet(0),
    ];
    check_history(&steps).await;
}

#[tokio::test]
async fn a_tag_may_arrive_before_its_manifest_at_a_node_without_records() {
    let steps = [
        Step::There(There::Gossip(0, 0)),
        Step::There(There::Project(0, true)),
        Step::There(There::Tag(0, 2, Some(3))),
        Step::Part(0, 15_632_702_541_223_402_097),
    ];
    check_history(&steps).await;
}
