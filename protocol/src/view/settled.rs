//! The versions of one topic that a cut may take.
//!
//! The choice relies on old records alone, because a revocation may still void the young ones. Among those, a version is
//! *settled* if a valid one reaches it by named predecessors, or if it is a valid delete.

use std::collections::{BTreeMap, BTreeSet};

use super::evaluation::{Circumstances, Judged};
use super::topic::{edges, named_edges, states};
use super::withdrawal::reached;
use super::{ProjectFacts, Topic, VersionState, cover};
use crate::record::{Record, RecordId, RecordLookup, StoredRecord};
use crate::trust::{Judge, MeshTrust};

/// The fewest versions that are tried as a chain. Most topics have a push, and perhaps its delete.
const MIN_CHAIN: usize = 3;

/// The effect of the next cut on a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    /// It is settled, and so is all that it follows.
    Drop,
    /// It is settled, but follows a version that is missing or stays.
    Anchor,
    /// It stays, because it is not old.
    Young,
    /// It stays as a valid version that names something.
    Current,
    /// It stays as a void version, a delete or an anchor.
    Inert,
}

/// Returns the versions of a topic with their fates, each after those it follows. In a project that `is_let_go`, every old
/// version is settled.
pub(crate) fn fates<'a, R: RecordLookup>(
    records: &'a R,
    trust: &MeshTrust,
    facts: &ProjectFacts,
    topic: &Topic,
    is_let_go: bool,
    is_old: &dyn Fn(&Record) -> bool,
) -> Box<dyn Iterator<Item = (StoredRecord, Fate)> + 'a> {
    let by = Circumstances { mesh: trust.mesh(), records, evaluate: trust, facts };
    let ids = records.versions(&topic.scope, topic.kind, &topic.key);
    let chain = if is_let_go || ids.len() < MIN_CHAIN { None } else { fates_in_chain(&by, topic, &ids, is_old) };
    match chain {
        Some(chain) => Box::new(chain.into_iter().filter_map(move |(id, fate)| Some((records.get(&id)?, fate)))),
        None => Box::new(fates_in_graph(&by, topic, &ids, is_let_go, is_old).into_iter()),
    }
}

/// The result of [`fates_in_graph`] if each version is valid, is no delete, and overwrites just the one before. It holds
/// one record at a time: a tag that moves with every build has 100,000 versions in a window.
pub(super) fn fates_in_chain<R: RecordLookup, J: Judge>(
    by: &Circumstances<'_, R, J>,
    topic: &Topic,
    ids: &[RecordId],
    is_old: &dyn Fn(&Record) -> bool,
) -> Option<Vec<(RecordId, Fate)>> {
    let records = by.records;
    let mut by_time = ids.iter().map(|id| Some((records.get(id)?.record.time(), *id))).collect::<Option<Vec<_>>>()?;
    by_time.sort_unstable();
    let mut chain: Vec<(RecordId, Fate)> = Vec::with_capacity(ids.len());
    let (mut last_of_line, mut guard) = (BTreeMap::new(), 0);
    for (_, id) in by_time {
        let held = records.get(&id)?;
        let (body, version) = (held.record.body()?, by.evaluate(topic, &held, None));
        let epochs = version.epochs().filter(|epochs| epochs.own >= guard && !version.standing.deletes)?;
        let earlier = last_of_line.insert((held.record.author(), body.position.incarnation), body.position.seq);
        let fate = if is_old(&held.record) { Fate::Current } else { Fate::Young };
        let follows = match chain.last() {
            Some((before, its_fate)) => body.prev == [*before] && (fate == Fate::Young || *its_fate == Fate::Current),
            None => body.prev.iter().all(|id| records.get(id).is_none() && records.is_dropped(&topic.scope, id)),
        };
        if !follows || earlier >= Some(body.position.seq) || records.is_anchor(&held.record) {
            return None;
        }
        if let Some((_, overwritten)) = chain.last_mut().filter(|_| fate == Fate::Current) {
            *overwritten = Fate::Drop;
        }
        chain.push((id, fate));
        guard = epochs.guard;
    }
    Some(chain)
}

/// The rules for any topic, with all its versions in memory.
pub(super) fn fates_in_graph<R: RecordLookup, J: Judge>(
    by: &Circumstances<'_, R, J>,
    topic: &Topic,
    ids: &[RecordId],
    is_let_go: bool,
    is_old: &dyn Fn(&Record) -> bool,
) -> Vec<(StoredRecord, Fate)> {
    let records = by.records;
    let evaluate = |held: &StoredRecord| by.evaluate(topic, held, None);
    let mut held: Vec<StoredRecord> = ids.iter().filter_map(|id| records.get(id)).collect();
    held.sort_by_key(|held| (held.record.time(), held.record.id()));
    let old: Vec<usize> =
        (0..held.len()).filter(|&at| is_old(&held[at].record) || records.is_anchor(&held[at].record)).collect();
    let mut staying = vec![Fate::Young; held.len()];
    if old.is_empty() {
        return held.into_iter().zip(staying).collect();
    }
    let now = states(topic, &held, &mut held.iter().map(evaluate).collect::<Vec<_>>());
    for &at in &old {
        staying[at] = if now[at].void.is_some() || now[at].deletes { Fate::Inert } else { Fate::Current };
    }
    let settled = if is_let_go { old } else { settled(topic, &held, &now, &old, evaluate) };
    let mut fates = staying.clone();
    for (at, is_free) in settled.iter().zip(follow_only_settled(records, &held, &settled)) {
        if is_free {
            fates[*at] = Fate::Drop;
        } else if !records.is_anchor(&held[*at].record) {
            fates[*at] = Fate::Anchor;
        }
    }
    // The rules should never change what is live. Where lies or reused positions make them, the topic stays.
    if !is_let_go && fates != staying {
        let left = held.iter().zip(&fates).filter(|(_, fate)| **fate != Fate::Drop);
        let afterwards = |held, fate| if fate == Fate::Anchor { evaluate(held).anchored() } else { evaluate(held) };
        let (left, mut evaluated): (Vec<_>, Vec<_>) =
            left.map(|(held, fate)| (held.clone(), afterwards(held, *fate))).unzip();
        if live_heads(&states(topic, &left, &mut evaluated)).ne(live_heads(&now)) {
            fates = staying;
        }
    }
    let order = cover::circles(&edges(topic, &held)).into_iter().flatten();
    order.filter_map(|at| Some((held.get(at)?.clone(), fates[at]))).collect()
}

fn live_heads(states: &[VersionState]) -> impl Iterator<Item = RecordId> {
    states.iter().filter(|state| state.head && !state.deletes).map(|state| state.rank.id)
}

/// The settled ones among the `old` versions. It relies on those that are valid both with and without the young ones.
fn settled(
    topic: &Topic,
    held: &[StoredRecord],
    now: &[VersionState],
    old: &[usize],
    evaluate: impl Fn(&StoredRecord) -> Judged,
) -> Vec<usize> {
    let held: Vec<StoredRecord> = old.iter().map(|&at| held[at].clone()).collect();
    let mut evaluated: Vec<Judged> = held.iter().map(evaluate).collect();
    states(topic, &held, &mut evaluated);
    let valid = evaluated.iter().zip(old).map(|(version, &at)| version.epochs().filter(|_| now[at].void.is_none()));
    let (valid, named) = (valid.collect::<Vec<_>>(), named_edges(&held));
    let covered = cover::heads(&named, &valid);
    let is_reached = reached(&named, (0..held.len()).filter(|&n| valid[n].is_some()).collect());
    let is_settled = |&n: &usize| {
        // A delete that wins must still beat an edit that arrives late.
        let is_spent = evaluated[n].is_anchor || (evaluated[n].standing.deletes && !topic.kind.delete_wins());
        is_reached[n] && (!covered[n].head || is_spent)
    };
    (0..held.len()).filter(is_settled).map(|n| old[n]).collect()
}

/// For each settled version, whether its predecessors and its author's earlier versions are all settled or dropped.
fn follow_only_settled(records: &impl RecordLookup, held: &[StoredRecord], settled: &[usize]) -> Vec<bool> {
    let ids: BTreeSet<RecordId> = settled.iter().map(|&at| held[at].record.id()).collect();
    let mut first_unsettled = BTreeMap::new();
    for StoredRecord { record, .. } in held.iter().filter(|held| !ids.contains(&held.record.id())) {
        let Some(position) = record.body().map(|body| body.position) else { continue };
        let first = first_unsettled.entry((record.author(), position.incarnation)).or_insert(position.seq);
        *first = position.seq.min(*first);
    }
    let is_free = |record: &Record| {
        let is_gone =
            |id: &RecordId| ids.contains(id) || (records.get(id).is_none() && records.is_dropped(&record.scope(), id));
        record.body().is_some_and(|body| {
            let first = first_unsettled.get(&(record.author(), body.position.incarnation));
            body.prev.iter().all(is_gone) && first.is_none_or(|first| body.position.seq <= *first)
        })
    };
    settled.iter().map(|&at| is_free(&held[at].record)).collect()
}
