//! Tests of the limits on an author's records, and that declined records are not resent. They use the fixture of
//! [`super::scenario_tests`].

use std::time::Duration;

use protocol::broadcast::EncodedRecord;
use protocol::record::{RecordId, ScopeId};
use protocol::record_rate::{DEFAULT_LIMIT, RECORD_WEIGHT, RecordAllowance};
use protocol::site::{AuthorAccount, OmittedRecords};

use super::RecordLimitState;
use super::RecordLimitState::{Full, Near, ScopesFull, Slowed, TrustFull};
use super::record_index::IndexedRecords;
use super::scenario_tests::{Scene, alone, give, key, open};
use super::usage::AuthorUsage;
use crate::guard::Guards;
use crate::ports::{RecordInfo, RecordStore as _};
use crate::test_support::settled;

const HOUR: Duration = Duration::from_secs(3600);

impl Scene {
    fn allow(&mut self, author: usize, allowance: RecordAllowance) {
        self.change_rights(|rights| rights.allowances.extend([(key(author), allowance)]));
    }

    /// Puts new records of an author into the store of a site.
    fn plant(&mut self, author: usize, at: usize, count: usize, ahead: Duration) -> Vec<RecordId> {
        let one = |_| {
            let held = self.record(author, open(), b"value", ahead);
            self.stores[at].put(held.clone());
            held.record.id()
        };
        (0..count).map(one).collect()
    }

    /// Advances 130 s, in which each site starts at least two reconciliations. Returns the number of records sent.
    async fn meetings(&self) -> usize {
        let sent = || self.stores.iter().map(|store| store.sent()).sum::<usize>();
        let before = sent();
        for _ in 0..130 {
            self.clock.advance(Duration::from_secs(1));
            settled().await;
        }
        sent() - before
    }

    async fn state(&self, at: usize, author: usize) -> Option<RecordLimitState> {
        self.members[at].as_ref().unwrap().picture().await.unwrap().limited.get(&key(author)).copied()
    }

    fn misses_cuts(&self, at: usize) -> bool {
        self.members[at].as_ref().unwrap().misses_cuts()
    }

    fn held(&self, at: usize) -> usize {
        self.stores[at].ids().len()
    }
}

fn usual() -> RecordAllowance {
    RecordAllowance::with_limit(DEFAULT_LIMIT)
}

#[tokio::test]
async fn each_limit_holds_against_a_peer_that_ignores_it_and_other_authors_pass() {
    type Scope = fn(&Scene, u8) -> ScopeId;
    let [project, trust, scattered]: [Scope; 3] =
        [|_, _| open(), |scene, _| ScopeId::trust(&scene.mesh), |_, n| ScopeId([n; 32])];
    let slow = RecordAllowance { burst: 5 * RECORD_WEIGHT, per_second: 1, ..usual() };
    // Site 1 sends 12 records: the allowance, their author, scope and size; how many are stored, and the state.
    let table = [
        (RecordAllowance::with_limit(14), 1, project, 10, 12, Some(Near)),
        (RecordAllowance::with_limit(8), 1, project, 10, 8, Some(Full)),
        (RecordAllowance::with_limit(8), 2, project, 10, 8, Some(Full)),
        (RecordAllowance::with_limit(8), 1, project, 4096, 2, Some(Full)),
        (RecordAllowance::with_limit(8), 1, trust, 10, 12, None),
        (usual(), 1, trust, 10_240, 10, Some(TrustFull)),
        (RecordAllowance { scopes: 3, ..usual() }, 1, scattered, 10, 3, Some(ScopesFull)),
        (slow, 1, project, 10, 5, Some(Slowed)),
        (slow, 2, project, 10, 12, None),
    ];
    for (row, (allowance, author, scope, size, stored, state)) in table.into_iter().enumerate() {
        let mut scene = alone(None).await;
        scene.allow(author, allowance);
        let mut records: Vec<_> =
            (0..12).map(|n| scene.record(author, scope(&scene, n), &vec![0; size], Duration::ZERO)).collect();
        records.push(scene.record(3 - author, scope(&scene, 0), b"of another", Duration::ZERO));
        give(&scene, records.iter().map(EncodedRecord::of).collect()).await;
        scene.pass(Duration::from_secs(1)).await;
        assert_eq!((scene.held(0), scene.state(0, author).await), (stored + 1, state), "row {row}");
        assert!(scene.stores[0].ids().contains(&records[12].record.id()), "row {row}");
        assert_eq!((scene.blamed(0, 1).await, scene.state(0, 3 - author).await), (None, None), "row {row}");
    }
}

#[tokio::test]
async fn copies_of_a_record_count_once_and_totals_survive_a_restart() {
    let mut scene = alone(None).await;
    scene.allow(2, RecordAllowance::with_limit(3));
    let sheets: Vec<_> = (0..5).map(|_| EncodedRecord::of(&scene.record(2, open(), b"v", Duration::ZERO))).collect();
    give(&scene, vec![sheets[0].clone(); 20]).await;
    give(&scene, sheets[1..2].to_vec()).await;
    assert_eq!(scene.held(0), 2);
    scene.stop(0).await;
    scene.start(0, Guards::default()).await;
    give(&scene, sheets[2..].to_vec()).await;
    assert_eq!(scene.held(0), 3);
}

#[tokio::test]
async fn busy_honest_sites_stay_within_the_default_limits() {
    let mut scene = alone(None).await;
    scene.allow(1, usual());
    let roster = scene.stores[0].roster();
    // One record stands for 1,000 pushes, each a manifest of 1,200 bytes and a tag.
    let mut pushes = RecordInfo::of(&scene.record(1, open(), b"", Duration::ZERO));
    pushes.notice.bytes = 1000 * (1200 + 1024);
    // The sender, the days, and the thousands of pushes that arrive at once each day.
    for (what, from, days, thousands) in
        [("CI", 1, 4 * 365, 5), ("import", 1, 1, 90), ("back after 400 days", 2, 1, 2000)]
    {
        let usage = AuthorUsage::new(ScopeId::trust(&scene.mesh));
        for now in (0..days).map(|day| HOUR * 24 * day) {
            let fits = usage.admit(std::iter::repeat_n((key(from), pushes), thousands), &*roster, now);
            (0..thousands).for_each(|_| usage.count(&pushes, from == 1));
            assert!(!fits.contains(&false) && usage.limited(&*roster, now).states.is_empty(), "{what} at {now:?}");
        }
    }
}

#[tokio::test]
async fn sites_with_different_parts_of_a_flood_exchange_only_what_counts() {
    let mut scene = Scene::new(2, 1).await;
    scene.allow(2, RecordAllowance::with_limit(40));
    let mut parts = Vec::new();
    for site in 0..2 {
        scene.stop(site).await;
        parts.push(scene.plant(2, site, 40, Duration::ZERO));
        scene.plant(site, site, 1, Duration::ZERO);
    }
    for site in 0..2 {
        scene.start(site, Guards::default()).await;
    }
    scene.meetings().await;
    assert_eq!((scene.meetings().await, scene.held(0), scene.held(1)), (0, 42, 42));
    assert!(scene.misses_cuts(0));
    scene.change_rights(|rights| rights.endorsed.extend(&parts[0][..7]));
    assert_eq!((scene.meetings().await, scene.held(0), scene.held(1)), (7, 42, 49));
    scene.allow(2, RecordAllowance::with_limit(200));
    scene.meetings().await;
    assert_eq!((scene.held(0), scene.held(1), scene.state(0, 2).await), (82, 82, None));
    assert!(!scene.misses_cuts(0));
}

#[tokio::test]
async fn a_newcomer_gets_the_records_of_a_full_author() {
    for (old, new) in [(0, 1), (1, 0)] {
        let mut scene = Scene::new(2, 1).await;
        scene.allow(2, RecordAllowance::with_limit(10));
        scene.stop(old).await;
        scene.plant(2, old, 10, Duration::ZERO);
        scene.start(old, Guards::default()).await;
        scene.meetings().await;
        assert_eq!((scene.held(new), scene.state(new, 2).await), (10, Some(Full)));
    }
}

#[tokio::test]
async fn a_slowed_author_is_named_and_sends_what_its_neighbour_accepts_until_all_has_arrived() {
    let mut scene = Scene::new(2, 0).await;
    scene.allow(1, RecordAllowance { burst: 400 * RECORD_WEIGHT, per_second: RECORD_WEIGHT / 4, ..usual() });
    scene.plant(1, 1, 500, Duration::ZERO);
    scene.meetings().await;
    let before = scene.held(0);
    assert!((400..=433).contains(&before), "{before}");
    assert_eq!((scene.state(0, 1).await, scene.state(1, 1).await), (Some(Slowed), Some(Slowed)));
    let mut sent = 0;
    for _ in 0..4 {
        sent += scene.meetings().await;
    }
    assert_eq!((scene.held(0), sent), (500, 500 - before));
}

#[tokio::test]
async fn records_far_ahead_are_not_sent_again_until_their_time_comes() {
    // More than a reconciliation can name as waiting; and too far ahead to wait.
    for (ahead, count) in [(2 * HOUR, 300), (72 * HOUR, 10)] {
        let mut scene = Scene::new(2, 0).await;
        scene.plant(1, 1, count, ahead);
        scene.plant(1, 1, 1, Duration::from_secs(9 * 60));
        scene.meetings().await;
        assert_eq!((scene.meetings().await, scene.held(0), scene.misses_cuts(0)), (0, 1, true), "{ahead:?}");
        scene.clock.advance(ahead);
        scene.meetings().await;
        assert_eq!((scene.held(0), scene.misses_cuts(0)), (count + 1, false), "{ahead:?}");
    }
}

#[tokio::test]
async fn omitted_records_leave_the_roots_as_if_they_were_not_there() {
    let mut scene = alone(None).await;
    let (trust, roster) = (ScopeId::trust(&scene.mesh), scene.stores[0].roster());
    let after = Some(scene.record(1, open(), b"", 5 * HOUR).record.time());
    let omitted = OmittedRecords { after, accounts: [AuthorAccount { author: key(2), bears_on_trust: false }].into() };
    let (mut all, mut rest) = (IndexedRecords::new(trust), IndexedRecords::new(trust));
    for (author, scope, hours, stays) in [
        (2, open(), 3, false),
        (1, open(), 6, false),
        (1, open(), 5, true),
        (1, open(), 1, true),
        (2, open(), 0, false),
        (2, trust, 0, true),
    ] {
        let record = RecordInfo::of(&scene.record(author, scope, b"", hours * HOUR));
        all.insert(&record);
        if stays {
            rest.insert(&record);
        }
        assert_eq!(all.without(&omitted, &*roster).roots(|_| true), rest.roots(|_| true));
    }
}
