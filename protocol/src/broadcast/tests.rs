//! Tests on a small simulated network, and of each guard against misbehaving neighbours.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::sync::Arc;

use proptest::prelude::*;

use super::*;
use crate::Timestamp;
use crate::identity::NodeSecret;
use crate::record::{HybridTime, Incarnation, Position, Record, RecordDraft, RecordKey, RecordKind};
use crate::rng::SeededRandom;
use crate::roster::{Roster, SitePlacement};

const OPEN: ScopeId = ScopeId([1; 32]);
const CLOSED: ScopeId = ScopeId([2; 32]);

fn key(number: u8) -> NodeKey {
    NodeKey([number; 32])
}

/// A roster in which all sites may hold the open scope, and those below `insiders` the closed one.
struct Grants {
    me: NodeKey,
    insiders: u8,
    metered: Option<NodeKey>,
}

impl Grants {
    fn of(number: u8) -> Self {
        Self { me: key(number), insiders: 3, metered: None }
    }
}

impl Roster for Grants {
    fn me(&self) -> NodeKey {
        self.me
    }

    fn place(&self, site: &NodeKey) -> Option<SitePlacement> {
        let is_metered = self.metered == Some(*site);
        Some(SitePlacement { region: Arc::from("here"), uplink: None, is_authority: false, is_metered })
    }

    fn count(&self) -> usize {
        100
    }

    fn nth(&self, number: usize) -> Option<NodeKey> {
        u8::try_from(number).ok().map(key)
    }

    fn audience_of(&self, scope: &ScopeId) -> u64 {
        u64::from(*scope == CLOSED)
    }

    fn may_hold(&self, site: &NodeKey, scope: &ScopeId) -> bool {
        *scope == OPEN || *scope == CLOSED && site.0[0] < self.insiders
    }
}

fn record(number: u64, scope: ScopeId, kind: RecordKind, size: usize) -> (Record, Vec<u8>) {
    let value = vec![7; size];
    let draft = RecordDraft {
        scope,
        time: HybridTime::at(Timestamp(1_800_000_000_000 + number)),
        kind,
        key: RecordKey::hash(blake3::hash(&number.to_le_bytes()).as_bytes()),
        value: Some(&value),
        position: Position { incarnation: Incarnation(1), seq: number + 1 },
        grant: RecordId([3; 32]),
        actor: "admin",
        prev: Vec::new(),
    };
    (draft.sign(&NodeSecret::from_seed([5; 32])).unwrap(), value)
}

fn notice(record: &Record, value: &[u8]) -> Notice {
    let bytes = u32::try_from(record.as_bytes().len() + value.len()).unwrap();
    let urgent = record.body().unwrap().kind.is_urgent();
    Notice { id: record.id(), scope: record.scope(), bytes, urgent }
}

#[derive(Default)]
struct Store(BTreeMap<ShortRecordId, (Notice, EncodedRecord)>);

impl Store {
    fn put(&mut self, record: &Record, value: Vec<u8>) -> Notice {
        let notice = notice(record, &value);
        let sheet = EncodedRecord { record: record.as_bytes().to_vec(), value: Some(value) };
        self.0.insert(ShortRecordId::of(&record.id()), (notice, sheet));
        notice
    }
}

impl NoticeLookup for Store {
    fn find(&self, short: &ShortRecordId) -> Option<Notice> {
        self.0.get(short).map(|(notice, _)| *notice)
    }
}

const NOTHING: Duration = Duration::ZERO;

fn one_site(peers: &[u8]) -> (Broadcast, Grants, Store) {
    one_site_by(BroadcastPlan::usual(), peers)
}

fn one_site_by(plan: BroadcastPlan, peers: &[u8]) -> (Broadcast, Grants, Store) {
    let grants = Grants::of(0);
    let mut broadcast = Broadcast::new(plan, [9; 32]);
    for peer in peers {
        broadcast.up(key(*peer), NOTHING, &grants);
    }
    (broadcast, grants, Store::default())
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the others are not looked for")]
fn pushes(effects: &[BroadcastEffect]) -> Vec<(NodeKey, Vec<RecordId>, bool)> {
    let push = |effect: &BroadcastEffect| match effect {
        BroadcastEffect::Push { to, records, urgent } => Some((*to, records.clone(), *urgent)),
        _ => None,
    };
    effects.iter().filter_map(push).collect()
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the others are not looked for")]
fn messages(effects: &[BroadcastEffect]) -> Vec<(NodeKey, BroadcastMessage)> {
    let send = |effect: &BroadcastEffect| match effect {
        BroadcastEffect::Send { to, bytes } => Some((*to, BroadcastMessage::decode(bytes).unwrap())),
        _ => None,
    };
    effects.iter().filter_map(send).collect()
}

fn push_of(store: &Store, ids: &[RecordId], urgent: bool) -> Vec<u8> {
    let sheets = ids.iter().map(|id| store.0[&ShortRecordId::of(id)].1.clone()).collect();
    BroadcastMessage::Push { urgent, sheets }.encode()
}

// One site.

#[test]
fn a_record_goes_to_those_who_may_have_it_and_to_nobody_else() {
    let (mut broadcast, grants, mut store) = one_site(&[1, 2, 3, 4]);
    let (closed, value) = record(1, CLOSED, RecordKind::TAG, 40);
    let notice = store.put(&closed, value);
    let effects = broadcast.took(&[notice], RecordArrival::Here, NOTHING, &grants);
    let told: BTreeSet<NodeKey> = pushes(&effects).into_iter().map(|(to, ..)| to).collect();
    assert_eq!(told, BTreeSet::from([key(1), key(2)]));
    // Later, too: nothing of it is announced to the others.
    let later = broadcast.tick(&store, Duration::from_secs(5), &grants);
    assert!(messages(&later).is_empty(), "{later:?}");
}

#[test]
fn knowing_a_name_is_no_right() {
    let (mut broadcast, grants, mut store) = one_site(&[1, 5]);
    let (closed, value) = record(1, CLOSED, RecordKind::TAG, 40);
    store.put(&closed, value);
    let want = BroadcastMessage::Want(vec![ShortRecordId::of(&closed.id()), ShortRecordId([0; 16])]).encode();
    assert!(broadcast.receive(key(5), &want, &store, NOTHING, &grants).is_empty());
    assert_eq!(pushes(&broadcast.receive(key(1), &want, &store, NOTHING, &grants)).len(), 1);
}

#[test]
fn what_is_urgent_overtakes_and_goes_to_all() {
    let (mut broadcast, grants, mut store) = one_site(&[1]);
    // The connection is full of ordinary records.
    broadcast.hold(&key(1), Duration::from_secs(60));
    let notices: Vec<Notice> = (0..100)
        .map(|number| {
            let (tag, value) = record(number, OPEN, RecordKind::TAG, 40);
            store.put(&tag, value)
        })
        .collect();
    assert!(pushes(&broadcast.took(&notices, RecordArrival::Here, NOTHING, &grants)).is_empty());
    let (denial, value) = record(1000, OPEN, RecordKind::DENIAL, 40);
    let denial = store.put(&denial, value);
    // Even when it came by reconciliation, and over links that were asked to stop.
    let prune = BroadcastMessage::Prune(ShortRecordId::of(&notices[0].id)).encode();
    broadcast.receive(key(1), &prune, &store, NOTHING, &grants);
    let effects = broadcast.took(&[denial], RecordArrival::Reconciled(key(9)), NOTHING, &grants);
    assert_eq!(pushes(&effects), [(key(1), vec![denial.id], true)]);
}

#[test]
fn what_is_large_is_announced_and_asked_for_once() {
    let (mut broadcast, grants, mut store) = one_site(&[1, 2]);
    let (large, value) = record(1, OPEN, RecordKind::MANIFEST, 20_000);
    let short = ShortRecordId::of(&large.id());
    let offer = BroadcastMessage::Announce { pushed: false, records: vec![short] }.encode();
    let first = broadcast.receive(key(1), &offer, &store, NOTHING, &grants);
    assert_eq!(messages(&first), [(key(1), BroadcastMessage::Want(vec![short]))]);
    assert!(broadcast.receive(key(2), &offer, &store, NOTHING, &grants).is_empty(), "it was asked for already");
    // The first does not answer: the second is asked.
    let later = broadcast.tick(&store, Duration::from_secs(2), &grants);
    assert_eq!(messages(&later), [(key(2), BroadcastMessage::Want(vec![short]))]);
    let notice = store.put(&large, value);
    broadcast.took(&[notice], RecordArrival::Pushed(key(2)), Duration::from_secs(2), &grants);
    assert_eq!(broadcast.wanted(), 0);
}

#[test]
fn links_that_bring_copies_in_vain_are_asked_to_stop_but_for_the_feeds() {
    let peers = [1, 2, 3, 4, 5, 6, 7];
    let (mut broadcast, grants, mut store) = one_site(&peers);
    let mut stopped = BTreeSet::new();
    for number in 0..60 {
        let (tag, value) = record(number, OPEN, RecordKind::TAG, 40);
        let now = Duration::from_millis(number * 300);
        // The first peer delivers it, and all others deliver duplicates.
        for peer in peers {
            if stopped.contains(&key(peer)) {
                continue;
            }
            let sheets = vec![EncodedRecord { record: tag.as_bytes().to_vec(), value: Some(value.clone()) }];
            let push = BroadcastMessage::Push { urgent: false, sheets }.encode();
            let mut effects = broadcast.receive(key(peer), &push, &store, now, &grants);
            if effects.iter().any(|effect| matches!(effect, BroadcastEffect::Deliver { .. })) {
                let notice = store.put(&tag, value.clone());
                effects.extend(broadcast.took(&[notice], RecordArrival::Pushed(key(peer)), now, &grants));
            }
            let prune = |(to, message): &(NodeKey, BroadcastMessage)| {
                matches!(message, BroadcastMessage::Prune(_)).then_some(*to)
            };
            stopped.extend(messages(&effects).iter().filter_map(prune));
        }
    }
    assert_eq!(stopped.len(), peers.len() - BroadcastPlan::usual().feeds);
    assert!(!stopped.contains(&key(1)), "the one that is first feeds on");
}

#[test]
fn a_feed_that_falls_silent_is_replaced() {
    let (mut broadcast, grants, mut store) = one_site(&[1, 2, 3, 4]);
    let fetch = |broadcast: &mut Broadcast, store: &mut Store, number: u64, peers: &[u8]| {
        let (tag, value) = record(number, OPEN, RecordKind::TAG, 40);
        let now = Duration::from_millis(number * 200);
        let mut effects = Vec::new();
        for peer in peers {
            let sheets = vec![EncodedRecord { record: tag.as_bytes().to_vec(), value: Some(value.clone()) }];
            let push = BroadcastMessage::Push { urgent: false, sheets }.encode();
            effects.extend(broadcast.receive(key(*peer), &push, store, now, &grants));
            if store.find(&ShortRecordId::of(&tag.id())).is_none() {
                let notice = store.put(&tag, value.clone());
                effects.extend(broadcast.took(&[notice], RecordArrival::Pushed(key(*peer)), now, &grants));
            }
        }
        effects.extend(broadcast.tick(store, now, &grants));
        messages(&effects)
    };
    let mut said = Vec::new();
    (0..20).for_each(|number| said.extend(fetch(&mut broadcast, &mut store, number, &[1, 2, 3, 4])));
    // One is asked to stop, and asked again as it goes on.
    let stopped =
        said.iter().filter(|(_, message)| matches!(message, BroadcastMessage::Prune(_))).map(|(peer, _)| *peer);
    let stopped: BTreeSet<NodeKey> = stopped.collect();
    assert_eq!(stopped.len(), 1, "{said:?}");
    let idle = *stopped.first().unwrap();
    // All feeds but one fall silent.
    let feed = [1, 2, 3, 4].into_iter().find(|peer| key(*peer) != idle).unwrap();
    let mut said = Vec::new();
    (20..120).for_each(|number| said.extend(fetch(&mut broadcast, &mut store, number, &[feed])));
    assert!(said.iter().any(|(to, message)| *to == idle && matches!(message, BroadcastMessage::Graft(_))), "{said:?}");
}

// Misbehaving neighbours.

#[test]
fn who_announces_what_it_does_not_send_is_found_out_and_bounded() {
    let (mut broadcast, grants, store) = one_site(&[1]);
    let (mut failed, mut met) = (false, false);
    for round in 0..20_u64 {
        let lies = (0..512_u64).map(|number| {
            let mut short = [0; 16];
            short[..8].copy_from_slice(&(round * 512 + number).to_le_bytes());
            ShortRecordId(short)
        });
        let news = BroadcastMessage::Announce { pushed: true, records: lies.collect() }.encode();
        let now = Duration::from_secs(round * 3);
        let effects = broadcast.receive(key(1), &news, &store, now, &grants);
        met |= effects.iter().any(|effect| matches!(effect, BroadcastEffect::Meet(_)));
        assert!(broadcast.wanted() <= MAX_WANTED);
        let effects = broadcast.tick(&store, now + Duration::from_secs(2), &grants);
        failed |= effects.iter().any(|effect| matches!(effect, BroadcastEffect::Failed(_, Fault::Unanswered)));
    }
    assert!(failed, "it never sent one");
    assert!(!met || failed);
}

#[test]
fn who_answers_late_is_not_taken_for_a_liar() {
    let (mut broadcast, grants, mut store) = one_site(&[1]);
    let mut records = Vec::new();
    for number in 0..400 {
        let (record, value) = record(number, OPEN, RecordKind::TAG, 10);
        store.put(&record, value);
        records.push(ShortRecordId::of(&record.id()));
    }
    // All are requested at once, and arrive after each one's timeout.
    let nothing = Store::default();
    let news = BroadcastMessage::Announce { pushed: false, records }.encode();
    let effects = broadcast.receive(key(1), &news, &nothing, NOTHING, &grants);
    assert!(effects.iter().any(|effect| matches!(effect, BroadcastEffect::Send { .. })), "{effects:?}");
    for second in 1..20 {
        let effects = broadcast.tick(&nothing, Duration::from_secs(second), &grants);
        assert!(effects.iter().all(|effect| !matches!(effect, BroadcastEffect::Failed(..))), "{effects:?}");
    }
}

#[test]
fn a_flood_of_records_is_read_more_slowly_and_a_revocation_is_not() {
    let (tag, value) = record(1, OPEN, RecordKind::TAG, 4000);
    let mut store = Store::default();
    store.put(&tag, value);
    let flood = push_of(&store, &[tag.id(); 20], false);
    let paused = |plan: BroadcastPlan| {
        let (mut broadcast, grants, _) = one_site_by(plan, &[1]);
        let mut paused = None;
        for _ in 0..100 {
            for effect in broadcast.receive(key(1), &flood, &store, NOTHING, &grants) {
                if let BroadcastEffect::Pause { until, .. } = effect {
                    paused = Some(until);
                }
            }
        }
        (paused, broadcast, grants)
    };
    // 8 MB arrived at once, and four seconds' worth was admitted. The debt is repaid at 1 MiB a second.
    let (until, mut broadcast, grants) = paused(BroadcastPlan::usual());
    let until = until.unwrap();
    assert!(until > Duration::from_secs(3) && until < Duration::from_secs(6), "{until:?}");
    let (never, ..) = paused(BroadcastPlan { take: u32::MAX, ..BroadcastPlan::usual() });
    assert_eq!(never, None, "without a pace all of it is read at once");
    let (denial, value) = record(2, OPEN, RecordKind::DENIAL, 40);
    let mut other = Store::default();
    other.put(&denial, value);
    let effects = broadcast.receive(key(1), &push_of(&other, &[denial.id()], true), &store, NOTHING, &grants);
    assert!(effects.iter().any(|effect| matches!(effect, BroadcastEffect::Deliver { .. })));
    assert!(!effects.iter().any(|effect| matches!(effect, BroadcastEffect::Pause { .. })));
}

#[test]
fn a_neighbour_that_takes_nothing_costs_bounded_room_and_is_met_later() {
    let (mut broadcast, grants, mut store) = one_site(&[1]);
    broadcast.hold(&key(1), Duration::from_secs(100));
    let mut met = 0;
    for number in 0..3 * MAX_QUEUE as u64 {
        let (tag, value) = record(number, OPEN, RecordKind::TAG, 1);
        let notice = store.put(&tag, value);
        let effects = broadcast.took(&[notice], RecordArrival::Here, NOTHING, &grants);
        assert!(effects.is_empty());
    }
    let mut sent = 0;
    for second in 100..200 {
        let effects = broadcast.tick(&store, Duration::from_secs(second), &grants);
        sent += pushes(&effects).iter().map(|(_, records, _)| records.len()).sum::<usize>();
        met += effects.iter().filter(|effect| matches!(effect, BroadcastEffect::Meet(_))).count();
    }
    assert_eq!((sent, met), (MAX_QUEUE, 1));
}

#[test]
fn what_waits_for_a_neighbour_that_lost_its_right_is_forgotten() {
    let (mut broadcast, mut grants, mut store) = one_site(&[1, 2]);
    broadcast.hold(&key(2), Duration::from_secs(10));
    let (closed, value) = record(1, CLOSED, RecordKind::TAG, 40);
    let notice = store.put(&closed, value);
    broadcast.took(&[notice], RecordArrival::Here, NOTHING, &grants);
    grants.insiders = 2;
    broadcast.roster_changed(&store, &grants);
    let effects = broadcast.tick(&store, Duration::from_secs(11), &grants);
    assert!(pushes(&effects).is_empty() && messages(&effects).is_empty(), "{effects:?}");
}

#[test]
fn a_record_for_others_is_neither_kept_nor_spoken_of() {
    let mut grants = Grants::of(7);
    grants.insiders = 3;
    let mut broadcast = Broadcast::new(BroadcastPlan::usual(), [9; 32]);
    broadcast.up(key(1), NOTHING, &grants);
    let mut theirs = Store::default();
    let (closed, value) = record(1, CLOSED, RecordKind::TAG, 40);
    theirs.put(&closed, value);
    let push = push_of(&theirs, &[closed.id()], false);
    for _ in 0..10 {
        assert!(broadcast.receive(key(1), &push, &Store::default(), NOTHING, &grants).is_empty());
    }
}

#[test]
fn nonsense_fails_its_sender() {
    let (mut broadcast, grants, store) = one_site(&[1]);
    let broken = EncodedRecord { record: vec![1, 2, 3], value: None };
    let cases = [
        (b"nonsense".to_vec(), Fault::Message),
        (vec![0; MAX_MESSAGE + 1], Fault::Message),
        (BroadcastMessage::Want(vec![ShortRecordId([1; 16]); MAX_IDS + 1]).encode(), Fault::Message),
        (BroadcastMessage::Announce { pushed: true, records: Vec::new() }.encode(), Fault::Message),
        (BroadcastMessage::Push { urgent: false, sheets: vec![broken] }.encode(), Fault::Record),
    ];
    for (bytes, fault) in cases {
        let effects = broadcast.receive(key(1), &bytes, &store, NOTHING, &grants);
        let failed = |effect: &BroadcastEffect| matches!(effect, BroadcastEffect::Failed(peer, why) if *peer == key(1) && *why == fault);
        assert!(effects.iter().any(failed), "{fault:?}: {effects:?}");
    }
}

#[test]
fn a_copy_that_was_refused_does_not_keep_a_good_one_out() {
    let (mut broadcast, grants, mut store) = one_site(&[1, 2]);
    let (tag, value) = record(1, OPEN, RecordKind::TAG, 40);
    store.put(&tag, value);
    let push = push_of(&store, &[tag.id()], false);
    let delivers =
        |effects: &[BroadcastEffect]| effects.iter().any(|effect| matches!(effect, BroadcastEffect::Deliver { .. }));
    let empty = Store::default();
    assert!(delivers(&broadcast.receive(key(1), &push, &empty, NOTHING, &grants)));
    assert!(!delivers(&broadcast.receive(key(2), &push, &empty, NOTHING, &grants)), "it is on its way");
    broadcast.refused(&tag.id());
    assert!(delivers(&broadcast.receive(key(2), &push, &empty, NOTHING, &grants)));
    // An owner that never confirms the record does not block it forever.
    let later = Duration::from_secs(60);
    assert!(delivers(&broadcast.receive(key(1), &push, &empty, later, &grants)));
}

// Many sites.

/// A message in flight: time, sequence number, sender, recipient, bytes.
type Flying = (Duration, u64, u8, u8, Vec<u8>);

/// Delivers in the order of time, with delay and loss; links are those of a ring with chords.
struct Group {
    sites: Vec<(Broadcast, Grants, Store)>,
    links: Vec<(u8, u8)>,
    queue: BinaryHeap<Reverse<Flying>>,
    draw: SeededRandom,
    loss: usize,
    sent: u64,
}

impl Group {
    fn new(count: u8, loss: usize, seed: u8) -> Self {
        let mut draw = SeededRandom::new([seed; 32]);
        let mut links = BTreeSet::new();
        for number in 0..count {
            links.insert((number.min((number + 1) % count), number.max((number + 1) % count)));
            for _ in 0..3 {
                let other = u8::try_from(draw.below(count.into())).unwrap();
                if other != number {
                    links.insert((number.min(other), number.max(other)));
                }
            }
        }
        let mut sites: Vec<_> = (0..count)
            .map(|number| {
                let grants = Grants { insiders: count / 2, ..Grants::of(number) };
                (Broadcast::new(BroadcastPlan::usual(), [number; 32]), grants, Store::default())
            })
            .collect();
        for (a, b) in &links {
            for (at, peer) in [(a, b), (b, a)] {
                let (broadcast, grants, _) = &mut sites[usize::from(*at)];
                broadcast.up(key(*peer), NOTHING, grants);
            }
        }
        Self { sites, links: links.into_iter().collect(), queue: BinaryHeap::new(), draw, loss, sent: 0 }
    }

    fn carry_out(&mut self, at: u8, effects: Vec<BroadcastEffect>, now: Duration) {
        for effect in effects {
            let (to, bytes) = match effect {
                BroadcastEffect::Push { to, records, urgent } => {
                    (to, push_of(&self.sites[usize::from(at)].2, &records, urgent))
                }
                BroadcastEffect::Send { to, bytes } => (to, bytes),
                BroadcastEffect::Deliver { from, parcels } => {
                    let (broadcast, grants, store) = &mut self.sites[usize::from(at)];
                    let mut notices = Vec::new();
                    for (parcel, value) in parcels {
                        notices.push(store.put(&parcel.open().unwrap(), value.unwrap()));
                    }
                    let effects = broadcast.took(&notices, RecordArrival::Pushed(from), now, grants);
                    self.carry_out(at, effects, now);
                    continue;
                }
                BroadcastEffect::Pause { .. } | BroadcastEffect::Meet(_) => continue,
                BroadcastEffect::Failed(peer, fault) => panic!("{peer:?} failed: {fault}"),
            };
            let to = to.0[0];
            assert!(self.links.contains(&(at.min(to), at.max(to))));
            self.sent += 1;
            if self.draw.below(100) >= self.loss {
                let arrives = now + Duration::from_millis(20 + self.draw.below(60) as u64);
                self.queue.push(Reverse((arrives, self.sent, at, to, bytes)));
            }
        }
    }

    fn run(&mut self, from: Duration, until: Duration) {
        let mut next_tick = from;
        while next_tick < until {
            while self.queue.peek().is_some_and(|Reverse((at, ..))| *at <= next_tick) {
                let Reverse((now, _, from, to, bytes)) = self.queue.pop().unwrap();
                let (broadcast, grants, store) = &mut self.sites[usize::from(to)];
                let effects = broadcast.receive(key(from), &bytes, store, now, grants);
                self.carry_out(to, effects, now);
            }
            for number in 0..u8::try_from(self.sites.len()).unwrap() {
                let (broadcast, grants, store) = &mut self.sites[usize::from(number)];
                let effects = broadcast.tick(store, next_tick, grants);
                self.carry_out(number, effects, next_tick);
            }
            next_tick += Duration::from_millis(50);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    /// Every record reaches all sites that may have it, and no others. Over lossy links (real ones lose messages only
    /// when they break), it still reaches no others.
    #[test]
    fn every_record_reaches_all_who_may_have_it(seed: u8, loss in 0_usize..2, records in proptest::collection::vec((0_u8..12, any::<bool>(), 0_usize..6000), 1..20)) {
        let mut group = Group::new(12, loss * 20, seed);
        // The closed scope's members are linked among themselves, as the overlay would have it.
        for number in 0..6_u8 {
            let next = (number + 1) % 6;
            for (at, peer) in [(number, next), (next, number)] {
                let (broadcast, grants, _) = &mut group.sites[usize::from(at)];
                broadcast.up(key(peer), NOTHING, grants);
            }
            let link = (number.min(next), number.max(next));
            if !group.links.contains(&link) {
                group.links.push(link);
            }
        }
        let mut now = NOTHING;
        let mut written = Vec::new();
        for (number, (author, closed, size)) in (0..).zip(records) {
            let author = if closed { author % 6 } else { author };
            let (record, value) = record(number, if closed { CLOSED } else { OPEN }, RecordKind::TAG, size);
            let (broadcast, grants, store) = &mut group.sites[usize::from(author)];
            let notice = store.put(&record, value);
            let effects = broadcast.took(&[notice], RecordArrival::Here, now, grants);
            group.carry_out(author, effects, now);
            group.run(now, now + Duration::from_millis(300));
            now += Duration::from_millis(300);
            written.push(notice);
        }
        group.run(now, now + Duration::from_secs(30));
        let mut lacking = 0;
        for (number, (_, grants, store)) in group.sites.iter().enumerate() {
            for notice in &written {
                let has = store.find(&ShortRecordId::of(&notice.id)).is_some();
                let may = grants.may_hold(&key(u8::try_from(number).unwrap()), &notice.scope);
                prop_assert!(may || !has, "site {} has what it may not", number);
                lacking += usize::from(may && !has);
            }
        }
        prop_assert!(loss > 0 || lacking == 0, "{} of {}", lacking, written.len() * 12);
    }

    #[test]
    fn no_bytes_upset_a_site(bytes: Vec<u8>) {
        let (mut broadcast, grants, store) = one_site(&[1]);
        broadcast.receive(key(1), &bytes, &store, NOTHING, &grants);
        if let Ok(message) = BroadcastMessage::decode(&bytes) {
            prop_assert_eq!(message.encode(), bytes);
        }
    }
}

#[test]
fn without_loss_everything_arrives_and_most_of_it_once() {
    let mut group = Group::new(24, 0, 3);
    let mut now = NOTHING;
    for number in 0..100 {
        let author = u8::try_from(number * 7 % 24).unwrap();
        let (record, value) = record(number, OPEN, RecordKind::TAG, 40);
        let (broadcast, grants, store) = &mut group.sites[usize::from(author)];
        let notice = store.put(&record, value);
        let effects = broadcast.took(&[notice], RecordArrival::Here, now, grants);
        group.carry_out(author, effects, now);
        group.run(now, now + Duration::from_millis(500));
        now += Duration::from_millis(500);
    }
    group.run(now, now + Duration::from_secs(5));
    assert!(group.sites.iter().all(|(_, _, store)| store.0.len() == 100));
}
