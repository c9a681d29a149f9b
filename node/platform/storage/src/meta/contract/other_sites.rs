//! Records from other sites: an engine must interpret them as `protocol` does, in any order of arrival.
//!
//! The other sites are real `protocol` ledgers: an operator, who holds the node's own key in a separate incarnation and
//! admits and revokes sites, and two sites that write freely.

mod random;

use std::sync::Arc;

use protocol::identity::{NodeKey, NodeSecret};
use protocol::ledger::{Identity, Ledger, Say};
use protocol::record::value::{ProjectLife, TagMode, Value};
use protocol::record::{
    GrantAction, HybridTime, Incarnation, Position, RecordId, RecordKey, RecordKind, RecordLookup as _, ScopeId,
    StoredRecord, UnverifiedRecord, ValueHash, ValueRef,
};
use protocol::trust::{
    Compromise, EndorsementLists, Grant, GrantRight, IdBlock, Revocation, RevocationVerdict, RightExtent, Target,
    list_digest,
};
use protocol::view::Topic;
use protocol::{Digest, Reference, Timestamp, canonical};

use super::{Site, act, at, blob, checks, manifest, repository, tag};
use crate::meta::check::rows_follow_records;
use crate::meta::redate::redate;
use crate::meta::{
    Author, ChooseHead, ChooseHeadOutcome, DecideTag, DecideTagOutcome, DeletedManifest, DeletedTag, EventDetail,
    Ingested, LinkOf, MetaStore, PublishManifest, PublishOutcome, tests_author,
};

checks! {
    a_site_nobody_let_in_is_not_listened_to
    sites_that_say_the_same_are_in_no_conflict
    two_sites_push_one_tag_and_someone_chooses
    a_manifest_goes_with_the_last_that_names_it
    what_a_compromised_site_said_is_taken_back
    tags_of_a_project_with_a_home_are_written_there
    a_project_closed_elsewhere_is_gone_and_comes_back_with_its_tags
    a_value_that_was_missing_comes_later
    a_record_counts_when_its_grant_arrives
    a_renewal_does_not_read_the_records_of_its_site
    two_machines_under_one_key_part_ways
    a_later_record_of_its_own_begins_a_new_incarnation
    unknown_kinds_and_formats_are_stored_and_sent_unchanged
    what_a_clock_that_was_ahead_wrote_is_said_again
    older_pushes_of_a_fast_clock_do_not_return_when_their_time_comes
    records_a_few_minutes_ahead_are_not_written_again
    settings_that_contradict_each_other_are_settled_by_a_choice
}

/// The operator and two sites.
#[derive(Clone)]
pub(super) struct Others {
    pub(super) operator: Ledger,
    pub(super) sites: Vec<Ledger>,
}

fn secret(n: u8) -> NodeSecret {
    NodeSecret::from_seed([n; 32])
}

fn grant_of(n: u8, actions: &[GrantAction]) -> Grant {
    Grant {
        node: secret(n).key(),
        site: format!("site {n}"),
        labels: [].into(),
        rights: actions.iter().map(|action| GrantRight { action: *action, over: RightExtent::Everything }).collect(),
        ids: IdBlock::default(),
        not_before: Timestamp(0),
        not_after: Timestamp(u64::MAX),
        serial: 1,
        epoch: 0,
        any_rank: false,
    }
}

impl Others {
    fn new() -> Self {
        let root = tests_author().key();
        // The seed of the test author.
        let identity = Identity { secret: secret(7), root, grant: RecordId::NONE };
        assert_eq!(identity.secret.key(), root);
        let mut operator = Ledger::open(identity, [], Incarnation(1000));
        let mut let_in = |n: u8| {
            let grant =
                grant_of(n, &[GrantAction::Push, GrantAction::Tag, GrantAction::Delete, GrantAction::Administer]);
            let grant = operator.grant(&grant, "operator", at(1)).unwrap();
            Identity { secret: secret(n), root, grant }
        };
        let identities = [let_in(8), let_in(9)];
        let sites = (1..).zip(identities).map(|(life, identity)| Ledger::open(identity, [], Incarnation(life)));
        let mut sites: Vec<Ledger> = sites.collect();
        for site in &mut sites {
            emit(&operator, site);
        }
        Self { operator, sites }
    }

    pub(super) fn ledger(&mut self, n: usize) -> &mut Ledger {
        match n {
            0 => &mut self.operator,
            n => &mut self.sites[n - 1],
        }
    }
}

/// Sends all records of one ledger to another.
fn emit(from: &Ledger, to: &mut Ledger) {
    for held in from.set().iter() {
        to.take(held.record.clone(), held.value.clone(), at(100_000));
    }
    to.wake(at(100_000));
}

fn all_of(meta: &MetaStore) -> Vec<StoredRecord> {
    meta.records(None, 100_000).unwrap().items
}

/// Exchanges all records between the engine and a ledger.
pub(super) async fn meet(meta: &MetaStore, ledger: &mut Ledger) -> Ingested {
    let taken = hear(meta, ledger.set().iter().cloned().collect()).await;
    for held in all_of(meta) {
        ledger.take(held.record, held.value, at(100_000));
    }
    ledger.wake(at(100_000));
    taken
}

async fn hear(meta: &MetaStore, received: Vec<StoredRecord>) -> Ingested {
    meta.ingest(received, at(500)).await.unwrap()
}

fn scope_of(ledger: &Ledger, project: &str) -> Option<ScopeId> {
    ledger.view().named(&project.parse().unwrap()).meant()
}

impl Site {
    /// Creates a project with the manifests `m` and `n` and the tag `t` at `m`, and other sites that know it.
    pub(super) async fn among_others(&self) -> (Others, ScopeId) {
        let mut others = Others::new();
        self.project("p").await;
        for name in ["m", "n"] {
            let mut push = manifest("p/a", name);
            push.tags = if name == "m" { vec![tag("t")] } else { vec![] };
            self.published(push).await;
        }
        for n in 0..3 {
            meet(&self.meta, others.ledger(n)).await;
        }
        let scope = scope_of(&others.operator, "p").unwrap();
        (others, scope)
    }

    fn names(&self, name: &str) -> Option<Digest> {
        let found = self.meta.manifest(&repository("p/a"), &Reference::Tag(tag(name))).unwrap();
        found.map(|manifest| manifest.digest)
    }

    fn serves(&self, name: &str) -> bool {
        self.meta.manifest(&repository("p/a"), &Reference::Digest(blob(name))).unwrap().is_some()
    }

    pub(super) async fn sound(&self) {
        assert_eq!(rows_follow_records(&self.meta).await.unwrap().differences, [""; 0]);
        super::indexed_reads::agree_with_scans(&self.meta);
    }
}

async fn a_site_nobody_let_in_is_not_listened_to(site: Site) {
    let (mut others, scope) = site.among_others().await;
    let identity = Identity { secret: secret(50), root: tests_author().key(), grant: RecordId::NONE };
    let mut stranger = Ledger::open(identity, [], Incarnation(5));
    emit(&others.operator, &mut stranger);
    // A ledger refuses to write a void record, so sign it directly, as a malicious site would.
    let value = crate::meta::author::tagged(Some(blob("n")), 0);
    let act = act(50);
    let author = Author::root(secret(50), Arc::new(base::os::RealEntropy));
    let mut author_state = author.take_up(Default::default());
    let topic = Topic::tag(scope, &repository("p/a"), &tag("t"));
    let record = author.write(&mut author_state, topic, Some(&value), &[], &act).unwrap();
    let received = vec![StoredRecord { record: record.clone(), value: Some(value.into()) }];
    assert_eq!(hear(&site.meta, received.clone()).await.strangers, [record.id()]);
    assert_eq!((site.names("t"), all_of(&site.meta).len()), (Some(blob("m")), 6));
    // With a grant in the same batch the record is stored. It was not written under that grant, so it is still void.
    let grant = grant_of(50, &[]);
    others.operator.grant(&grant, "operator", at(60)).unwrap();
    let received = received.into_iter().chain(others.operator.set().iter().cloned()).collect();
    let taken = hear(&site.meta, received).await;
    assert!(taken.taken.contains(&record.id()) && taken.strangers.is_empty());
    assert_eq!(site.names("t"), Some(blob("m")), "void");
    site.sound().await;
}

async fn sites_that_say_the_same_are_in_no_conflict(site: Site) {
    let (mut others, scope) = site.among_others().await;
    let (a, t) = (repository("p/a"), tag("both"));
    for n in [1, 2] {
        others.ledger(n).tag(scope, &a, &t, Some(blob("n")), "somebody", at(50 + n as u64)).unwrap();
    }
    for n in [2, 1] {
        meet(&site.meta, others.ledger(n)).await;
    }
    assert_eq!(site.meta.heads(&Topic::tag(scope, &a, &t)).unwrap().len(), 2);
    assert!(site.meta.conflicts(9).unwrap().is_empty(), "there is nothing to choose");
    site.sound().await;
}

async fn two_sites_push_one_tag_and_someone_chooses(site: Site) {
    let (mut others, scope) = site.among_others().await;
    let (a, t) = (repository("p/a"), tag("t"));
    others.sites[0].tag(scope, &a, &t, Some(blob("n")), "one", at(50)).unwrap();
    others.sites[1].tag(scope, &a, &t, Some(blob("absent")), "two", at(60)).unwrap();
    for n in [2, 1] {
        meet(&site.meta, others.ledger(n)).await;
    }
    let conflicts = site.meta.conflicts(9).unwrap();
    assert_eq!(conflicts.iter().map(|conflict| (conflict.count, conflict.heads.len())).collect::<Vec<_>>(), [(2, 2)]);
    assert_eq!(conflicts[0].topic, Topic::tag(scope, &a, &t));
    assert_eq!(site.names("t"), None, "the greater names what is not here");
    assert_eq!(site.meta.tags(&a, super::all()).unwrap().unwrap().items, std::slice::from_ref(&t), "the tag is known");
    // The loser is pinned, though nothing else keeps it.
    let gone = site.meta.delete_manifest(&a, &blob("n"), at(90), act(70)).await.unwrap();
    assert_eq!(gone, DeletedManifest::Done { tags: vec![], kept_by: None });
    assert!(site.serves("n"));
    let decide = |name| {
        let (repository, tag, digest) = (a.clone(), t.clone(), blob(name));
        site.meta.decide_tag(DecideTag { repository, tag, digest, due: at(90), act: act(80) })
    };
    assert_eq!(decide("m").await.unwrap(), DecideTagOutcome::NoHead);
    assert_eq!(decide("absent").await.unwrap(), DecideTagOutcome::ManifestGone(blob("absent")));
    assert_eq!(decide("n").await.unwrap(), DecideTagOutcome::Done(blob("n")));
    assert!(site.meta.conflicts(9).unwrap().is_empty());
    assert_eq!(site.names("t"), Some(blob("n")));
    assert_eq!(site.meta.delete_tag(&a, &t, at(90), act(85)).await.unwrap(), DeletedTag::Done(blob("n")));
    assert!(!site.serves("n"), "nothing keeps it any more");
    // Every site sees the same.
    for n in 0..3 {
        let ledger = others.ledger(n);
        meet(&site.meta, ledger).await;
        assert_eq!(ledger.tagged(scope, &a, &t), None);
    }
    site.sound().await;
}

/// Returns the position of the test author's last record.
fn last_place(site: &Site) -> Position {
    let own = all_of(&site.meta).into_iter().filter(|held| held.record.author() == tests_author().key());
    own.max_by_key(|held| held.record.time()).unwrap().record.body().unwrap().position
}

async fn two_machines_under_one_key_part_ways(site: Site) {
    let (_others, scope) = site.among_others().await;
    let place = last_place(&site);
    site.published(manifest("p/a", "here")).await;
    let said = last_place(&site);
    assert_eq!(said.incarnation, place.incarnation);
    // A copy of its disk kept running elsewhere, and wrote as many records.
    let author = tests_author();
    let mut author_state = author.take_up(Default::default());
    (author_state.incarnation, author_state.seq) = (place.incarnation, place.seq);
    let value = crate::meta::author::tagged(Some(blob("n")), 0);
    let topic = Topic::tag(scope, &repository("p/a"), &tag("there"));
    let record = author.write(&mut author_state, topic, Some(&value), &[], &act(50)).unwrap();
    assert!(author_state.seq <= said.seq, "not ahead of what is here: it is told by the place alone");
    hear(&site.meta, vec![StoredRecord { record, value: Some(value.into()) }]).await;
    assert_eq!(site.names("there"), Some(blob("n")), "what it said counts as any other word");
    site.published(manifest("p/a", "later")).await;
    assert_ne!(last_place(&site).incarnation, place.incarnation);
    assert!(site.serves("here") && site.serves("later"));
    site.sound().await;
}

/// The machine was set back to a snapshot, and a peer returns a record that it wrote after that snapshot.
async fn a_later_record_of_its_own_begins_a_new_incarnation(site: Site) {
    let (_others, scope) = site.among_others().await;
    let place = last_place(&site);
    let author = tests_author();
    let mut author_state = author.take_up(Default::default());
    author_state.incarnation = place.incarnation;
    // No stored record has this position, so only the counter shows that the node is behind.
    author_state.seq = place.seq + 10;
    let value = crate::meta::author::tagged(Some(blob("n")), 0);
    let topic = Topic::tag(scope, &repository("p/a"), &tag("forgotten"));
    let record = author.write(&mut author_state, topic, Some(&value), &[], &act(50)).unwrap();
    hear(&site.meta, vec![StoredRecord { record, value: Some(value.into()) }]).await;
    assert_eq!(site.names("forgotten"), Some(blob("n")));
    site.published(manifest("p/a", "later")).await;
    assert_ne!(last_place(&site).incarnation, place.incarnation);
    site.sound().await;
}

/// Signs a record of the first site in a format that no version has yet.
fn of_unknown_format(scope: ScopeId, value: &[u8]) -> StoredRecord {
    let named = ValueRef { hash: ValueHash::of(value), len: u32::try_from(value.len()).unwrap() };
    let header = (9_u16, scope, HybridTime::at(at(50)), secret(8).key(), Some(named), b"body".to_vec());
    let mut bytes = canonical::encode(&header);
    let signature = secret(8).sign(&RecordId::of(&bytes).0);
    bytes.extend_from_slice(&signature.0);
    let record = UnverifiedRecord::parse(bytes).and_then(UnverifiedRecord::open).unwrap();
    StoredRecord { record, value: Some(value.into()) }
}

async fn unknown_kinds_and_formats_are_stored_and_sent_unchanged(site: Site) {
    let (mut others, project) = site.among_others().await;
    let newer = &mut others.sites[0];
    let mut unknown = Vec::new();
    for scope in [project, ScopeId::trust(newer.mesh())] {
        let delete = Say::delete(scope, RecordKind(999), RecordKey::named("x"), "one");
        let id = newer.write(Say { value: Some(b"kind".to_vec()), ..delete }, at(50)).unwrap();
        unknown.extend([newer.set().get(&id).unwrap(), of_unknown_format(scope, b"format")]);
    }
    let (_, cursor) = site.meta.kept(0, 1000).unwrap();
    hear(&site.meta, unknown.clone()).await;
    let ids = |records: &[StoredRecord]| Vec::from_iter(records.iter().map(|held| held.record.id()));
    assert_eq!(ids(&site.meta.kept(cursor, 1000).unwrap().0), ids(&unknown));
    let bytes = |held: &StoredRecord| (held.record.as_bytes().to_vec(), held.value.clone());
    let sent = site.meta.records_to_send(ids(&unknown)).unwrap();
    assert_eq!(Vec::from_iter(sent.iter().map(bytes)), Vec::from_iter(unknown.iter().map(bytes)));
    assert_eq!(site.names("t"), Some(blob("m")));
    site.sound().await;
}

async fn what_a_clock_that_was_ahead_wrote_is_said_again(site: Site) {
    let (mut others, scope) = site.among_others().await;
    let (year, a) = (365 * 24 * 3_600_000, repository("p/a"));
    let mut push = PublishManifest { act: act(year), ..manifest("p/a", "ahead") };
    push.tags = vec![tag("ahead")];
    site.published(push).await;
    let deleted = site.meta.delete_tag(&a, &tag("t"), at(90), act(year + 1)).await.unwrap();
    assert_eq!(deleted, DeletedTag::Done(blob("m")));
    // The clock is correct again. Peers don't accept future-dated records.
    let emit = async |ledger: &mut Ledger| {
        for held in all_of(&site.meta) {
            ledger.take(held.record, held.value, at(1000));
        }
    };
    let sites = &mut others.sites;
    emit(&mut sites[0]).await;
    let named = |ledger: &Ledger, name: &str| ledger.tagged(scope, &a, &tag(name));
    assert_eq!((named(&sites[0], "ahead"), named(&sites[0], "t")), (None, Some(blob("m"))));
    // Meanwhile another site writes a tag without knowing this site's version.
    let a_tag = tag("both");
    let mut both = PublishManifest { act: act(year + 2), ..manifest("p/a", "ahead") };
    both.tags = vec![a_tag.clone()];
    site.published(both).await;
    sites[0].tag(scope, &a, &a_tag, Some(blob("n")), "one", at(900)).unwrap();
    meet(&site.meta, &mut sites[0]).await;
    let ahead = Topic::tag(scope, &a, &tag("ahead"));
    let old = site.meta.heads(&ahead).unwrap().iter().map(|head| head.record.id()).collect();
    assert!(redate(&site.meta, at(1000), at(2000)).await.unwrap() > 2);
    let late = site.meta.rewrite_record(ahead, None, old, at(2000), act(1000)).await.unwrap();
    assert_eq!(late, None, "whoever pushed meanwhile has followed it");
    let topic = Topic::tag(scope, &a, &a_tag);
    assert_eq!(site.meta.heads(&topic).unwrap().len(), 2, "nobody knew of the other: both stand");
    assert_eq!(redate(&site.meta, at(1000), at(2000)).await.unwrap(), 0, "once is enough");
    emit(&mut sites[0]).await;
    assert_eq!((named(&sites[0], "ahead"), named(&sites[0], "t")), (Some(blob("ahead")), None));
    assert_eq!((site.names("ahead"), site.names("t")), (Some(blob("ahead")), None));
    // New records carry the current time.
    site.published(manifest("p/a", "later")).await;
    emit(&mut sites[1]).await;
    let later = Topic::manifest(scope, &a, &blob("later"));
    assert_eq!(sites[1].view().topic(&later).heads, 1);
    site.sound().await;
}

async fn older_pushes_of_a_fast_clock_do_not_return_when_their_time_comes(site: Site) {
    let (mut others, scope) = site.among_others().await;
    let (day, other) = (24 * 3_600_000, &mut others.sites[0]);
    // More than one record can name.
    for n in 2..70 {
        let push = manifest("p/a", if n == 69 { "last" } else { "older" });
        site.published(PublishManifest { act: act(n * day), tags: vec![tag("t")], ..push }).await;
    }
    redate(&site.meta, at(1000), at(2000)).await.unwrap();
    let written = all_of(&site.meta);
    for now in [1000, 2 * day, 30 * day, 70 * day].map(at) {
        for held in written.iter().cloned() {
            other.take(held.record, held.value, now);
        }
        other.wake(now);
        assert_eq!(other.tagged(scope, &repository("p/a"), &tag("t")), Some(blob("last")), "at {now}");
    }
}

async fn records_a_few_minutes_ahead_are_not_written_again(site: Site) {
    site.among_others().await;
    site.published(PublishManifest { act: act(600_000), ..manifest("p/a", "ahead") }).await;
    assert!(!site.meta.set_back(at(1000)).await.unwrap());
    assert_eq!(redate(&site.meta, at(1000), at(2000)).await.unwrap(), 0);
}

async fn a_manifest_goes_with_the_last_that_names_it(site: Site) {
    let (mut others, scope) = site.among_others().await;
    let a = repository("p/a");
    let mut index = manifest("p/a", "index");
    index.children = vec![blob("m"), blob("n")];
    site.published(index).await;
    meet(&site.meta, others.ledger(1)).await;
    let kept_by = Some(blob("index"));
    assert_eq!(site.meta.named_by(&a, &blob("m")).unwrap(), kept_by);
    assert_eq!(site.meta.named_by(&a, &blob("index")).unwrap(), None);
    let gone = site.meta.delete_manifest(&a, &blob("m"), at(90), act(20)).await.unwrap();
    assert_eq!(gone, DeletedManifest::Done { tags: vec![tag("t")], kept_by });
    let again = site.meta.delete_manifest(&a, &blob("m"), at(90), act(21)).await.unwrap();
    assert_eq!(again, DeletedManifest::Done { tags: vec![], kept_by });
    assert!(site.serves("m"));
    assert_eq!(site.meta.deleted_manifest(&a, &blob("m")).unwrap(), Some(manifest("p/a", "m").media_type));
    site.sound().await;
    // Another site deletes the index, which removes the children that nothing else keeps alive.
    others.sites[0].delete_manifest(scope, &a, &blob("index"), "one", at(50)).unwrap();
    meet(&site.meta, others.ledger(1)).await;
    assert_eq!((site.serves("index"), site.serves("m"), site.serves("n")), (false, false, true));
    site.sound().await;
}

async fn what_a_compromised_site_said_is_taken_back(site: Site) {
    let (mut others, scope) = site.among_others().await;
    let (a, t) = (repository("p/a"), tag("t"));
    others.sites[0].tag(scope, &a, &t, Some(blob("n")), "thief", at(50)).unwrap();
    others.sites[0].delete_manifest(scope, &a, &blob("m"), "thief", at(51)).unwrap();
    meet(&site.meta, others.ledger(1)).await;
    assert_eq!((site.names("t"), site.serves("m")), (Some(blob("n")), false));
    meet(&site.meta, others.ledger(0)).await;
    let thief: NodeKey = secret(8).key();
    let lists = EndorsementLists { by: tests_author().key(), list: 1, count: 0, digest: list_digest(&[]) };
    let verdict = Compromise { since: at(40), scopes: [(scope, lists)].into(), endorsers: vec![] };
    let revocation = Revocation::new(Target::Node(thief), RevocationVerdict::Compromised(verdict));
    others.operator.revoke(&revocation, "operator", at(60)).unwrap();
    meet(&site.meta, others.ledger(0)).await;
    let kept = site.meta.tag_history(&a, &t, 9).unwrap();
    assert_eq!(kept.len(), 2, "what it said is kept and shown");
    site.sound().await;
    // The name is back. The bytes were removed by the delete and must be pushed again.
    assert_eq!(site.names("t"), None);
    site.published(manifest("p/a", "m")).await;
    assert_eq!(site.names("t"), Some(blob("m")));
    site.sound().await;
}

async fn tags_of_a_project_with_a_home_are_written_there(site: Site) {
    let (mut others, scope) = site.among_others().await;
    let (a, t) = (repository("p/a"), tag("t"));
    others.operator.set_mode(scope, TagMode::Home("site 8".into()), "operator", at(50)).unwrap();
    meet(&site.meta, others.ledger(0)).await;
    let mut push = manifest("p/a", "n");
    push.tags = vec![t.clone()];
    let home = "site 8".to_owned();
    assert_eq!(site.publish(push.clone()).await, PublishOutcome::NotHome(home.clone()));
    let deleted = site.meta.delete_tag(&a, &t, at(90), act(60)).await.unwrap();
    assert_eq!(deleted, DeletedTag::NotHome(home.clone()));
    let deleted = site.meta.delete_manifest(&a, &blob("m"), at(90), act(60)).await.unwrap();
    assert_eq!(deleted, DeletedManifest::NotHome(home));
    push.tags.clear();
    site.published(push.clone()).await;
    meet(&site.meta, others.ledger(1)).await;
    others.sites[0].tag(scope, &a, &t, Some(blob("n")), "home", at(70)).unwrap();
    meet(&site.meta, others.ledger(1)).await;
    assert_eq!(site.names("t"), Some(blob("n")));
    // All sites may write again, in a later epoch, so a push here is live.
    others.operator.set_mode(scope, TagMode::Converge, "operator", at(80)).unwrap();
    meet(&site.meta, others.ledger(0)).await;
    let mut push = manifest("p/a", "m");
    (push.tags, push.act) = (vec![t], act(90));
    site.published(push).await;
    assert_eq!(site.names("t"), Some(blob("m")));
    site.sound().await;
}

async fn a_project_closed_elsewhere_is_gone_and_comes_back_with_its_tags(site: Site) {
    let (mut others, scope) = site.among_others().await;
    let name = "p".parse().unwrap();
    others.sites[0].close_project(scope, "one", at(50)).unwrap();
    let mut unseen = manifest("p/a", "unseen");
    unseen.tags = vec![tag("u")];
    site.published(unseen).await;
    meet(&site.meta, others.ledger(1)).await;
    assert_eq!(site.meta.project(&name).unwrap(), None);
    assert_eq!(site.names("u"), None, "no tag of a project that is gone");
    assert!(!site.serves("unseen"), "nor what it named");
    let held = |name| {
        let at = LinkOf { repository: repository("p/a"), project: scope };
        let meta = Arc::clone(&site.meta);
        async move { meta.holds_manifest(&at, &blob(name)).unwrap() }
    };
    assert!(held("unseen").await, "nothing goes while pushes were unseen");
    assert_eq!(site.publish(manifest("p/a", "m")).await, PublishOutcome::NoProject);
    site.sound().await;
    others.sites[0].reopen_project(scope, "one", at(60)).unwrap();
    meet(&site.meta, others.ledger(1)).await;
    assert!(site.meta.project(&name).unwrap().is_some());
    assert_eq!((site.names("u"), site.names("t")), (Some(blob("unseen")), Some(blob("m"))));
    site.sound().await;
    // Closed by a site that saw all pushes, so now the content is removed.
    others.sites[0].close_project(scope, "one", at(70)).unwrap();
    meet(&site.meta, others.ledger(1)).await;
    assert!(!held("unseen").await && !held("m").await);
    site.sound().await;
    // A project recreated under the name inherits nothing from the old one.
    assert!(site.project("p").await);
    assert_eq!(site.meta.tags(&repository("p/a"), super::all()).unwrap(), None);
    site.sound().await;
}

async fn a_value_that_was_missing_comes_later(site: Site) {
    let (mut others, scope) = site.among_others().await;
    let (a, t) = (repository("p/a"), tag("t"));
    let id = others.sites[0].tag(scope, &a, &t, Some(blob("n")), "one", at(50)).unwrap();
    let said = others.sites[0].set().iter().find(|held| held.record.id() == id).cloned().unwrap();
    let bare = StoredRecord { value: None, ..said.clone() };
    let wrong = StoredRecord { value: Some(b"another".as_slice().into()), ..said.clone() };
    for held in [bare.clone(), wrong, bare] {
        hear(&site.meta, vec![held]).await;
        assert_eq!(site.names("t"), Some(blob("m")));
        site.sound().await;
    }
    assert_eq!(hear(&site.meta, vec![said.clone()]).await.taken, [id]);
    assert_eq!(site.names("t"), Some(blob("n")));
    assert_eq!(hear(&site.meta, vec![said]).await, Ingested::default(), "again is no harm");
    site.sound().await;
}

/// Gives the first site a new grant, and returns its record.
fn renew(others: &mut Others, serial: u64) -> StoredRecord {
    let grant = Grant { serial, ..grant_of(8, &[GrantAction::Tag]) };
    let id = others.operator.grant(&grant, "operator", at(50)).unwrap();
    emit(&others.operator, &mut others.sites[0]);
    others.sites[0].renew(id);
    others.operator.set().iter().find(|held| held.record.id() == id).cloned().unwrap()
}

async fn a_record_counts_when_its_grant_arrives(site: Site) {
    let (mut others, scope) = site.among_others().await;
    // Batches of the tag, the grant, and the grant's header without its value.
    for (serial, order) in (2..).zip(["t-g", "g-t", "tg", "gt", "t-h-g", "h-t-g", "t-upgrade-g"]) {
        let grant = renew(&mut others, serial);
        let id = others.sites[0].tag(scope, &repository("p/a"), &tag(order), Some(blob("n")), "one", at(50)).unwrap();
        let tagged = others.sites[0].set().iter().find(|held| held.record.id() == id).unwrap();
        for batch in order.split('-') {
            assert_eq!(site.names(order), None, "{order}");
            if batch == "upgrade" {
                site.meta.upgrade_without_awaited_grants().await;
                continue;
            }
            let records = batch.chars().map(|record| match record {
                't' => tagged.clone(),
                'g' => grant.clone(),
                _ => StoredRecord { value: None, ..grant.clone() },
            });
            hear(&site.meta, records.collect()).await;
            site.sound().await;
        }
        assert_eq!(site.names(order), Some(blob("n")), "{order}");
    }
}

async fn a_renewal_does_not_read_the_records_of_its_site(site: Site) {
    const TAGS: u64 = 500;
    let (mut others, scope) = site.among_others().await;
    for name in (0..TAGS).map(|number| tag(&number.to_string())) {
        others.sites[0].tag(scope, &repository("p/a"), &name, Some(blob("n")), "one", at(50)).unwrap();
    }
    meet(&site.meta, &mut others.sites[0]).await;
    let before = site.meta.rows_read_by_writer().await;
    assert_eq!(hear(&site.meta, vec![renew(&mut others, 2)]).await.taken.len(), 1);
    let read = site.meta.rows_read_by_writer().await - before;
    assert!((1..TAGS).contains(&read), "{read}");
}

async fn settings_that_contradict_each_other_are_settled_by_a_choice(site: Site) {
    let (mut others, scope) = site.among_others().await;
    let mut said = Vec::new();
    for (n, public) in [(0, false), (1, true)] {
        let ledger = &mut others.sites[n];
        let project = ledger.view().topic(&Topic::project(scope)).live.and_then(|id| ledger.read(&id));
        let Some(Value::Project(mut project)) = project else { panic!("{project:?}") };
        let ProjectLife::Open(settings) = &mut project.life else { panic!("it is open") };
        (settings.public, settings.sparse) = (public, true);
        let write_record = Say::value(scope, RecordKind::PROJECT, RecordKey::single(), &project, "other");
        said.push(ledger.write(write_record, at(50 + n as u64)).unwrap());
    }
    for n in [1, 2] {
        meet(&site.meta, others.ledger(n)).await;
    }
    let name = "p".parse().unwrap();
    let is_public = async || site.meta.project(&name).unwrap().unwrap().public;
    assert!(!is_public().await, "the stricter is in force");
    let choose = |record| site.meta.choose_head(ChooseHead { record, due: at(90), act: act(60) });
    let listed = site.meta.conflicts(9).unwrap();
    assert_eq!(listed.iter().map(|one| (&one.topic, one.count)).collect::<Vec<_>>(), [(&Topic::project(scope), 2)]);
    assert_eq!(choose(RecordId([1; 32])).await.unwrap(), ChooseHeadOutcome::Unknown);
    let t = Topic::tag(scope, &repository("p/a"), &tag("t"));
    let tagged = site.meta.heads(&t).unwrap()[0].record.id();
    assert_eq!(choose(tagged).await.unwrap(), ChooseHeadOutcome::Tag(repository("p/a"), tag("t")));
    assert_eq!(choose(said[1]).await.unwrap(), ChooseHeadOutcome::Done);
    assert!(is_public().await && site.meta.conflicts(9).unwrap().is_empty());
    assert_eq!(choose(said[1]).await.unwrap(), ChooseHeadOutcome::Settled);
    assert!(matches!(site.events().pop().unwrap().what, EventDetail::ConflictSettled { .. }));
    site.sound().await;
}

#[tokio::test]
async fn scopes_that_come_to_nothing_cost_pushes_nothing() {
    let redb = Arc::new(MetaStore::in_memory());
    let site = Site { meta: Arc::clone(&redb) };
    let (mut others, _) = site.among_others().await;
    // Admitted, but with no rights.
    others.operator.grant(&grant_of(50, &[]), "operator", at(60)).unwrap();
    meet(&site.meta, &mut others.operator).await;
    let author = Author::root(secret(50), Arc::new(base::os::RealEntropy));
    let mut author_state = author.take_up(Default::default());
    let mut received = Vec::new();
    let root = tests_author();
    for n in 0..50 {
        let project = super::StoredProject { name: "p".parse().unwrap(), public: true, sparse: true, created: at(0) };
        let (scope, value) = root.project(&project);
        let tagged = crate::meta::author::tagged(Some(blob("n")), 0);
        let tag = Topic::tag(scope, &repository("p/a"), &tag("t"));
        for (topic, value) in [(Topic::project(scope), value), (tag, tagged)] {
            let record = author.write(&mut author_state, topic, Some(&value), &[], &act(70 + n)).unwrap();
            received.push(StoredRecord { record, value: Some(value.into()) });
        }
    }
    assert_eq!(hear(&site.meta, received).await.taken.len(), 100);
    assert_eq!((redb.held_scopes("p"), site.names("t")), (1, Some(blob("m"))));
    site.sound().await;
}
