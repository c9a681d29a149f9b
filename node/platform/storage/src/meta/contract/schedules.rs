//! Replay of simulated schedules: the store and a ledger receive the same records, and must keep the same set and heads.

use std::collections::BTreeSet;
use std::sync::Arc;

use base::workers::TaskScope;
use protocol::cut::WINDOW;
use protocol::ledger::Ledger;
use protocol::record::{Incarnation, RecordId, StoredRecord};
use protocol::view::{Topic, ViewStore as _};
use simulations::schedules::{ScheduleRun, authority};
use simulations::{Rng, SimDisk, SimEntropy};

use super::{Site, act, at};
use crate::Health;
use crate::meta::redb::{HistoryStep, OpenMetaStore};
use crate::meta::{Author, MeshMembership, MetaStore};

/// A time after the end of every schedule.
const END: u64 = 30_000 * 86_400_000;

fn ids<'a>(records: impl IntoIterator<Item = &'a StoredRecord>) -> BTreeSet<RecordId> {
    records.into_iter().map(|held| held.record.id()).collect()
}

async fn compare(meta: &MetaStore, ledger: &Ledger, context: &str) {
    while meta.step_history(HistoryStep { in_touch: true, due: at(END), act: act(END) }).await.unwrap().is_some() {}
    let stored = meta.records(None, usize::MAX).unwrap().items;
    assert_eq!(&ids(&stored) ^ &ids(ledger.set().iter()), [].into(), "{context}");
    assert_eq!(meta.history_counts().unwrap().aside, ledger.set().aside().count() as u64, "{context}");
    for topic in stored.iter().filter_map(|held| Topic::of(&held.record)).collect::<BTreeSet<_>>() {
        let heads: Vec<_> = meta.heads(&topic).unwrap().iter().map(|head| head.record.id()).collect();
        let ranks = [false, true].map(|deletes| ledger.view().kept().heads(&topic, deletes, usize::MAX));
        assert_eq!(heads, Vec::from_iter(ranks.iter().flatten().map(|rank| rank.id)), "{context}: {topic:?}");
    }
}

/// Returns the number of records that the store has erased.
async fn replay(seed: u64) -> u64 {
    let (identity, grant) = authority(100).unwrap();
    let membership = MeshMembership::by(identity.root, vec![grant.clone()]).unwrap();
    let author = Author::new(identity.secret.clone(), membership, Arc::new(SimEntropy::new(Rng::from_seed(seed))));
    let (fs, health, scope) = (SimDisk::new().file_system(), Health::new(), TaskScope::new());
    let open = OpenMetaStore { fs, path: "/meta.redb".into(), cache: 1 << 24, sync: false, health, author, scope };
    let (meta, mut ledger) = (Arc::new(MetaStore::open(open).unwrap()), Ledger::open(identity, [], Incarnation(0)));
    for (number, batch) in (1..).zip([vec![grant], ScheduleRun::of(seed, None).arrivals].concat().chunks(16)) {
        let context = format!("seed {seed}, batch {number}");
        meta.ingest(batch.to_vec(), at(END)).await.unwrap();
        for held in batch.iter().cloned() {
            ledger.take(held.record, held.value, at(END));
        }
        compare(&meta, &ledger, &context).await;
        if number % 4 == 0 {
            meta.age_history(Vec::new(), meta.history_counts().unwrap().stamp).await.unwrap();
            ledger.run_until(WINDOW * number);
            compare(&meta, &ledger, &context).await;
        }
    }
    Site { meta: Arc::clone(&meta) }.sound().await;
    meta.history_counts().unwrap().erased
}

#[tokio::test]
async fn store_and_ledger_agree_on_simulated_schedules() {
    let mut erased = 0;
    for seed in 0..std::env::var("PORTOLAN_REPLAYS").map_or(6, |count| count.parse().unwrap()) {
        erased += replay(seed).await;
    }
    assert!(erased > 0, "no cut became final");
}
