//! The records that intents write, and the consistency of rows with them.

use protocol::record::value::{ProjectLife, Value};
use protocol::record::{RecordId, RecordKind, ScopeId, StoredRecord, UnverifiedRecord};
use protocol::{Digest, ProjectName, Reference};

use super::{Site, act, at, blob, checks, manifest, needed, repository, tag};
use crate::meta::check::rows_follow_records;
use crate::meta::deletion::{FoundDelete, RestoreDeletions};
use crate::meta::{
    DecideTag, DecideTagOutcome, DeletedTag, EventDetail, PublishOutcome, RecordAt, Topic, tests_author,
};

checks! {
    each_intent_writes_the_records_that_justify_its_rows
    an_intent_without_effect_writes_no_record
    a_version_follows_all_heads_of_its_topic
    records_are_signed_by_the_node_and_paged_by_time
    an_index_with_too_many_children_is_refused_by_name
    a_deleted_tag_comes_back_when_someone_says_so
    records_are_told_in_the_order_in_which_they_came
    topics_of_a_kind_are_those_of_its_records
}

impl Site {
    fn records(&self) -> Vec<StoredRecord> {
        let all = self.meta.records(None, 10_000).unwrap();
        assert!(!all.more);
        all.items
    }

    /// Returns the kinds of the records after the first `before`, in write order.
    fn written_since(&self, before: usize) -> Vec<String> {
        let mut records = self.records();
        records.sort_by_key(|held| held.record.body().unwrap().position.seq);
        let told = |held: &StoredRecord| {
            let body = held.record.body().unwrap();
            let value = held.value.as_deref().map(|value| Value::read(body.kind, value).unwrap());
            let deletes = match &value {
                Some(Value::Tagged(tagged)) => tagged.digest.is_none(),
                Some(_) => false,
                None => true,
            };
            format!("{}{}", if deletes { "-" } else { "+" }, body.kind)
        };
        records[before..].iter().map(told).collect()
    }

    fn scope(&self, project: &str) -> ScopeId {
        let name: ProjectName = project.parse().unwrap();
        let of_it = |held: &&StoredRecord| {
            let value = held.value.as_deref().map(|value| Value::read(RecordKind::PROJECT, value));
            held.record.body().unwrap().kind == RecordKind::PROJECT
                && matches!(value, Some(Ok(Value::Project(project))) if project.name == name)
        };
        self.records().iter().find(of_it).unwrap().record.scope()
    }

    async fn check(&self) {
        assert_eq!(rows_follow_records(&self.meta).await.unwrap().differences, [""; 0]);
    }
}

async fn topics_of_a_kind_are_those_of_its_records(site: Site) {
    for (project, tags) in [("p", vec![tag("a"), tag("b"), tag("c")]), ("q", Vec::new()), ("r", vec![tag("a")])] {
        site.project(project).await;
        let mut push = manifest(&format!("{project}/a"), "manifest");
        push.tags = tags;
        site.published(push).await;
    }
    let all = Vec::from_iter(site.records().iter().filter_map(|held| Topic::of(&held.record)));
    for (kind, count) in [(RecordKind::TAG, 4), (RecordKind::MANIFEST, 3), (RecordKind::VERDICT, 0)] {
        let mut found = Vec::new();
        for _ in 0..3 {
            let page = site.meta.topics_of_kind(kind, found.last(), 2).unwrap();
            found.extend(page);
        }
        assert_eq!(found.len(), count, "{kind}");
        assert!(all.iter().all(|topic| found.contains(topic) == (topic.kind == kind)), "{kind}");
    }
}

async fn records_are_told_in_the_order_in_which_they_came(site: Site) {
    let mut commits = site.meta.commits();
    let (first, start) = site.meta.kept(0, 1000).unwrap();
    site.project("p").await;
    assert!(commits.has_changed().unwrap());
    commits.mark_unchanged();
    let mut push = manifest("p/a", "manifest");
    push.tags = vec![tag("t")];
    site.published(push.clone()).await;
    site.published(push).await;
    assert!(commits.has_changed().unwrap());
    let (told, last) = site.meta.kept(start, 1000).unwrap();
    let ids: Vec<RecordId> = told.iter().map(|held| held.record.id()).collect();
    let seqs: Vec<u64> = told.iter().map(|held| held.record.body().unwrap().position.seq).collect();
    assert!(seqs.len() == 5 && seqs.is_sorted(), "{seqs:?}");
    assert_eq!(site.records().len(), first.len() + told.len());
    let (more, end) = site.meta.kept(last, 1000).unwrap();
    assert!(more.is_empty() && end == last);
    // Again one by one.
    let (mut place, mut singly) = (start, Vec::new());
    loop {
        let (one, next) = site.meta.kept(place, 1).unwrap();
        let Some(held) = one.first() else { break };
        singly.push(held.record.id());
        place = next;
    }
    assert_eq!(singly, ids);
    let asked = vec![ids[3], RecordId([9; 32]), ids[0]];
    let found: Vec<RecordId> = site.meta.held_records(asked).unwrap().iter().map(|held| held.record.id()).collect();
    assert_eq!(found, [ids[3], ids[0]]);
    let scopes = site.meta.scopes().unwrap();
    assert!(scopes.contains(&("p".parse().unwrap(), site.scope("p"))), "{scopes:?}");
}

async fn each_intent_writes_the_records_that_justify_its_rows(site: Site) {
    site.project("p").await;
    assert_eq!(site.written_since(0), ["+project"]);
    site.link("p/a", "x", 50).await;
    assert_eq!(site.records().len(), 1, "what a site holds is no record");
    let mut push = manifest("p/a", "m");
    (push.tags, push.blobs) = (vec![tag("t"), tag("u")], vec![needed("x")]);
    site.published(push.clone()).await;
    assert_eq!(site.written_since(1), ["+manifest", "+tag", "+tag"]);
    site.check().await;
    push.tags.truncate(1);
    site.published(push.clone()).await;
    assert_eq!(site.written_since(4), ["+manifest", "+tag"], "also when nothing changes");
    site.meta.delete_tag(&repository("p/a"), &tag("u"), at(90), act(20)).await.unwrap();
    assert_eq!(site.written_since(6), ["-tag"]);
    site.check().await;
    site.meta.delete_manifest(&repository("p/a"), &push.digest, at(90), act(30)).await.unwrap();
    assert_eq!(site.written_since(7), ["-tag", "-manifest"]);
    site.check().await;
    site.published(push).await;
    site.check().await;
    assert_eq!(rows_follow_records(&site.meta).await.unwrap().records, 11);
}

async fn an_intent_without_effect_writes_no_record(site: Site) {
    site.project("p").await;
    site.project("p").await;
    let mut push = manifest("p/a", "m");
    (push.tags, push.blobs) = (vec![tag("t")], vec![needed("x")]);
    assert!(matches!(site.publish(push).await, PublishOutcome::Missing { .. }));
    let a = repository("p/a");
    assert_eq!(site.meta.delete_tag(&a, &tag("t"), at(90), act(20)).await.unwrap(), DeletedTag::Absent);
    site.meta.delete_manifest(&a, &blob("m"), at(90), act(20)).await.unwrap();
    assert_eq!(site.records().len(), 1);
    site.check().await;
}

async fn a_version_follows_all_heads_of_its_topic(site: Site) {
    site.project("p").await;
    for (name, now) in [("m", 10), ("n", 20)] {
        let mut push = manifest("p/a", name);
        (push.tags, push.act) = (vec![tag("t")], act(now));
        site.published(push).await;
    }
    site.meta.delete_tag(&repository("p/a"), &tag("t"), at(90), act(30)).await.unwrap();
    let topic = Topic::tag(site.scope("p"), &repository("p/a"), &tag("t"));
    let history = site.meta.tag_history(&repository("p/a"), &tag("t"), 9).unwrap();
    let ids: Vec<RecordId> = history.iter().map(|version| version.record).collect();
    let heads = site.meta.heads(&topic).unwrap();
    assert_eq!(heads.iter().map(|head| head.record.id()).collect::<Vec<_>>(), ids[..1]);
    let records = site.records();
    let prev = |id: &RecordId| {
        records.iter().find(|held| held.record.id() == *id).unwrap().record.body().unwrap().prev.clone()
    };
    assert_eq!((prev(&ids[0]), prev(&ids[1]), prev(&ids[2])), (vec![ids[1]], vec![ids[2]], vec![]));
    let elsewhere = Topic::tag(ScopeId([1; 32]), &repository("p/a"), &tag("t"));
    assert!(site.meta.heads(&elsewhere).unwrap().is_empty());
}

async fn records_are_signed_by_the_node_and_paged_by_time(site: Site) {
    for name in ["p", "q"] {
        site.project(name).await;
        let mut push = manifest(&format!("{name}/a"), "m");
        push.tags = vec![tag("t"), tag("u")];
        site.published(push).await;
    }
    let records = site.records();
    assert!(records.is_sorted_by_key(RecordAt::of) && records.len() == 8);
    let author = tests_author();
    for held in &records {
        let opened = UnverifiedRecord::parse(held.record.as_bytes().to_vec()).unwrap().open().unwrap();
        let body = opened.body().unwrap();
        assert_eq!((opened.author(), body.grant, &*body.actor), (author.key(), RecordId::NONE, "tester"));
        opened.check_value(held.value.as_deref()).unwrap();
        if let Some(Ok(Value::Project(project))) = held.value.as_deref().map(|value| Value::read(body.kind, value)) {
            assert_eq!(ScopeId::project(&author.mesh(), &project.name, &project.nonce), opened.scope());
            assert!(matches!(project.life, ProjectLife::Open(settings) if settings.epoch == 0));
        }
    }
    let (mut paged, mut after) = (Vec::new(), None);
    loop {
        let page = site.meta.records(after, 3).unwrap();
        after = page.items.last().map(RecordAt::of);
        paged.extend(page.items.iter().map(|held| held.record.id()));
        if !page.more {
            break;
        }
    }
    assert_eq!(paged, records.iter().map(|held| held.record.id()).collect::<Vec<_>>());
}

async fn an_index_with_too_many_children_is_refused_by_name(site: Site) {
    site.project("p").await;
    let mut index = manifest("p/a", "index");
    (index.sparse, index.tags) = (true, vec![tag("t")]);
    index.children = (0..1025_u64).map(|n| Digest::sha256(&n.to_be_bytes())).collect();
    assert_eq!(site.publish(index.clone()).await, PublishOutcome::TooManyChildren);
    assert_eq!(site.meta.tags(&repository("p/a"), super::all()).unwrap(), None, "nothing was written");
    index.children.pop();
    site.published(index).await;
    site.check().await;
}

async fn a_deleted_tag_comes_back_when_someone_says_so(site: Site) {
    site.project("p").await;
    let (a, t) = (repository("p/a"), tag("t"));
    let decide = |digest, ms| {
        let (repository, tag) = (a.clone(), t.clone());
        site.meta.decide_tag(DecideTag { repository, tag, digest, due: at(90), act: act(ms) })
    };
    let last_delete = || site.meta.last_delete(&a, &Reference::Tag(t.clone())).unwrap();
    assert!(matches!(last_delete(), FoundDelete::Unknown));
    assert_eq!(decide(blob("m"), 5).await.unwrap(), DecideTagOutcome::Unknown);
    for name in ["m", "n"] {
        let mut push = manifest("p/a", name);
        push.tags = vec![t.clone()];
        site.published(push).await;
    }
    assert!(matches!(last_delete(), FoundDelete::NotDeleted));
    assert_eq!(decide(blob("m"), 20).await.unwrap(), DecideTagOutcome::Settled, "there is no conflict");
    assert!(site.meta.conflicts(9).unwrap().is_empty());
    site.meta.delete_tag(&a, &t, at(90), act(30)).await.unwrap();
    let FoundDelete::Found(past) = last_delete() else { panic!("the delete is not found") };
    let project = site.meta.scope(&a.project()).unwrap().unwrap();
    let deletions = vec![past.deletion];
    let restore = RestoreDeletions { repository: a.clone(), project, deletions, due: at(90), act: act(40) };
    site.meta.restore(restore).await.unwrap();
    let found = site.meta.manifest(&a, &Reference::Tag(t.clone())).unwrap();
    assert_eq!(found.map(|manifest| manifest.digest), Some(blob("n")));
    let history = site.meta.tag_history(&a, &t, 2).unwrap();
    assert_eq!(history.iter().map(|version| version.digest).collect::<Vec<_>>(), [Some(blob("n")), None]);
    let told = site.events().pop().unwrap().what;
    assert_eq!(told, EventDetail::TagDecided { repository: a.clone(), tag: t.clone(), digest: blob("n") });
    let deleted = |name| {
        let (a, digest) = (a.clone(), blob(name));
        let meta = std::sync::Arc::clone(&site.meta);
        async move { meta.deleted_manifest(&a, &digest).unwrap() }
    };
    assert_eq!((deleted("n").await, deleted("never").await), (None, None));
    site.meta.delete_manifest(&a, &blob("n"), at(90), act(50)).await.unwrap();
    assert_eq!(deleted("n").await, Some(manifest("p/a", "n").media_type));
    assert!(matches!(last_delete(), FoundDelete::Found(past) if past.deletion.has(&blob("n"))));
    site.check().await;
}
