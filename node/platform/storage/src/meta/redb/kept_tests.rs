//! Checks, row by row, that the stored view equals the view computed from all records.

use protocol::record::{RecordLookup as _, RecordSet};
use protocol::trust::MeshTrust;
use protocol::view::{Topic, View, ViewStore as _};

use super::MetaStore;
use super::writing::Writing;

impl MetaStore {
    /// Compares every row of the stored view, and the trust state, with those computed from all records.
    pub(in crate::meta) fn kept_is_from_scratch(&self) {
        let mut all = RecordSet::default();
        for held in self.shared.view().unwrap().record_page(None, usize::MAX).unwrap().items {
            all.insert(held.record, held.value).unwrap();
        }
        let root = self.shared.author.key();
        let trust = MeshTrust::from_records(root, all.iter());
        assert_eq!(*self.shared.trust(), trust);
        let scratch = View::from_scratch(*trust.mesh(), &all, &trust);
        let transaction = self.shared.begin_write().unwrap();
        let mut writing = Writing::begin(&transaction, &self.shared.author, self.shared.trust()).unwrap();
        let compared = writing.view(|view, set, _| {
            for held in all.iter() {
                let (record, id) = (&held.record, held.record.id());
                assert_eq!(view.kept().version(&id), scratch.kept().version(&id), "{record:?}");
                assert_eq!(set.get(&id).unwrap().value, held.value);
                assert_eq!(sorted(set.followers(&id)), all.followers(&id));
                assert_eq!(set.written_by(&record.author()), all.written_by(&record.author()));
                let body = record.body().unwrap();
                assert_eq!(sorted(set.at(&record.author(), body.position)), all.at(&record.author(), body.position));
                let Some(topic) = Topic::of(record) else { continue };
                let (scope, kind) = (&topic.scope, topic.kind);
                assert_eq!(sorted(set.versions(scope, kind, &topic.key)), all.versions(scope, kind, &topic.key));
                assert_eq!(set.keys(scope, kind), all.keys(scope, kind));
                assert_eq!(view.topic(&topic), scratch.topic(&topic), "{topic:?}");
                for deletes in [false, true] {
                    let kept = view.kept().heads(&topic, deletes, usize::MAX);
                    assert_eq!(kept, scratch.kept().heads(&topic, deletes, usize::MAX));
                }
                assert_eq!(view.kept().topics(scope, kind, &[]), scratch.kept().topics(scope, kind, &[]));
                assert_eq!(view.facts(scope), scratch.facts(scope));
                if let Some(name) = view.facts(scope).name {
                    assert_eq!(view.kept().named(&name), scratch.kept().named(&name));
                }
                let line = protocol::view::AuthorLine {
                    topic,
                    author: record.author(),
                    incarnation: body.position.incarnation,
                };
                let seq = body.position.seq;
                assert_eq!(view.kept().place_below(&line, seq), scratch.kept().place_below(&line, seq));
                assert_eq!(view.kept().is_followed(&line, seq), scratch.kept().is_followed(&line, seq));
            }
        });
        compared.unwrap();
        drop(writing);
        transaction.abort().unwrap();
    }
}

impl MetaStore {
    /// Drops the index of records that lack their grant, and reads the records as an upgrade does.
    pub(in crate::meta) async fn upgrade_without_awaited_grants(&self) {
        self.write(|writing| writing.tables.awaiting_grant.remove_below(&[])).await.unwrap();
        self.write(|writing| writing.read_again()).await.unwrap();
    }

    /// Returns the number of rows that the writer's thread has read so far.
    pub(in crate::meta) async fn rows_read_by_writer(&self) -> u64 {
        self.write(|_| Ok(base::cost::spent(base::cost::CostUnit::StoreRow))).await.unwrap()
    }

    /// Returns the number of scopes that a push to a project must visit.
    pub(in crate::meta) fn held_scopes(&self, project: &str) -> usize {
        let transaction = self.shared.begin_read().unwrap();
        let table = super::tables::View(transaction).held_scopes().unwrap();
        let names = super::tables::names(&project.parse().unwrap());
        table.page(&names, None, usize::MAX, super::tables::read_named).unwrap().items.len()
    }
}

fn sorted<T: Ord>(mut all: Vec<T>) -> Vec<T> {
    all.sort_unstable();
    all
}
