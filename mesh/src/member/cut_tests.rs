//! Tests of cuts between members: a hub that has cut, and a ship that returns.

use std::time::Duration;

use protocol::Timestamp;
use protocol::broadcast::{BroadcastMessage, EncodedRecord};
use protocol::cut::{CUT_TIME, Cut, NameList, RecordName};
use protocol::record::{
    Incarnation, Position, RecordDraft, RecordId, RecordKey, RecordKind, ScopeId, StoredRecord, ValueLayout as _,
};
use protocol::record_rate::RecordAllowance;

use super::scenario_tests::{Scene, key, open, site};
use super::{MeshMember, wire};
use crate::guard::Guards;
use crate::test_support::settled;

const HUB: usize = 0;
const SHIP: usize = 1;
const WHILE: Duration = Duration::from_secs(150);

fn cut_of(records: &[StoredRecord]) -> StoredRecord {
    let drop = records.iter().map(|held| RecordName::of(&held.record)).collect();
    let value = Cut { written: Timestamp(1), drop, anchors: NameList::default() }.to_bytes();
    let draft = RecordDraft {
        scope: open(),
        time: CUT_TIME,
        kind: RecordKind::CUT,
        key: RecordKey::single(),
        value: Some(&value),
        position: Position { incarnation: Incarnation(9), seq: 1 },
        grant: RecordId([1; 32]),
        actor: "portolan",
        prev: Vec::new(),
    };
    StoredRecord { record: draft.sign(&site(HUB)).unwrap(), value: Some(value.into()) }
}

fn member(scene: &Scene, n: usize) -> &MeshMember {
    scene.members[n].as_ref().unwrap()
}

/// Lets the time for several reconciliations pass.
async fn reconcile(scene: &Scene) {
    for _ in 0..WHILE.as_secs() / 2 {
        scene.clock.advance(Duration::from_secs(2));
        settled().await;
    }
}

/// A stopped ship with 300 records, which five cuts at the hub drop.
async fn absence() -> (Scene, Vec<StoredRecord>) {
    let mut scene = Scene::new(2, 1).await;
    scene.stop(SHIP).await;
    let old: Vec<_> = (0..300).map(|_| scene.record(HUB, open(), b"old", Duration::ZERO)).collect();
    old.iter().for_each(|held| scene.stores[SHIP].put(held.clone()));
    old.chunks(60).for_each(|some| scene.stores[HUB].put(cut_of(some)));
    (scene, old)
}

#[tokio::test]
async fn a_returning_site_sends_only_what_no_cut_drops() {
    let (mut scene, old) = absence().await;
    let (own, _) = (scene.write(SHIP, open()), scene.write(HUB, open()));
    scene.start(SHIP, Guards::default()).await;
    scene.within(WHILE, |scene| scene.stores[HUB].ids() == scene.stores[SHIP].ids()).await;
    reconcile(&scene).await;
    assert!(scene.stores[HUB].ids().contains(&own));
    assert_eq!(scene.stores[SHIP].sent(), 2, "its own record is read for the hub, and again for the index");
    let fingerprint = async |n| member(&scene, n).picture().await.unwrap().fingerprint;
    assert_eq!(fingerprint(HUB).await, fingerprint(SHIP).await);

    // The hub ignores a dropped record, and does not index it.
    scene.stores[SHIP].put(old[0].clone());
    reconcile(&scene).await;
    assert!(scene.stores[SHIP].sent() > 2 && !member(&scene, HUB).has(old[0].record.id()).await);
}

#[tokio::test]
async fn a_site_that_does_not_take_the_new_version_keeps_the_old() {
    for (why, ahead, limit) in
        [("its clock is a year behind", 365 * 24, 9), ("it waits", 1, 9), ("its author is full", 0, 1)]
    {
        let (mut scene, old) = absence().await;
        scene.change_rights(|rights| rights.allowances = [(key(2), RecordAllowance::with_limit(limit))].into());
        for _ in 0..3 {
            let new = scene.record(2, open(), b"new", Duration::from_secs(ahead * 3600));
            scene.stores[HUB].put(new);
        }
        let own = scene.write(SHIP, open());
        scene.start(SHIP, Guards::default()).await;
        reconcile(&scene).await;
        let kept = scene.stores[SHIP].ids();
        assert!(old.iter().all(|held| kept.contains(&held.record.id())), "{why}");
        assert!(scene.stores[HUB].ids().contains(&own), "{why}");

        scene.change_rights(|rights| rights.allowances.clear());
        scene.clock.advance(Duration::from_secs(ahead * 3600));
        scene.within(WHILE, |scene| scene.stores[HUB].ids() == scene.stores[SHIP].ids()).await;
    }
}

#[tokio::test]
async fn cuts_spread_by_reconciliation_alone_and_free_their_authors_limit() {
    let mut scene = Scene::new(2, 1).await;
    scene.change_rights(|rights| rights.allowances = [(key(2), RecordAllowance::with_limit(5))].into());
    let old: Vec<_> = (0..4).map(|_| scene.record(2, open(), b"old", Duration::ZERO)).collect();
    let link = scene.stranger(2, SHIP);
    let (mut send, _recv) = link.open(wire::CAST).await.unwrap();
    old.iter().for_each(|held| scene.stores[HUB].put(held.clone()));
    let sheets = vec![EncodedRecord::of(&cut_of(&old))];
    send.send(BroadcastMessage::Push { urgent: false, sheets }.encode().into()).await.unwrap();
    reconcile(&scene).await;
    assert_eq!((scene.stores[SHIP].ids().len(), member(&scene, SHIP).picture().await.unwrap().limited.len()), (4, 1));

    scene.stores[HUB].put(cut_of(&old));
    scene.within(Duration::from_secs(15), |scene| scene.stores[SHIP].ids().len() == 1).await;
    member(&scene, SHIP).refresh(old.iter().map(|held| held.record.id()).collect()).await;
    scene.pass(Duration::from_secs(3)).await;
    let picture = member(&scene, SHIP).picture().await.unwrap();
    assert_eq!((picture.records, picture.limited.len()), (1, 0));
}

#[tokio::test]
async fn sites_compare_their_trust_records() {
    let mut scene = Scene::new(2, 0).await;
    for (ahead, is_same) in [(0, true), (3600, false)] {
        let act = scene.record(HUB, ScopeId::trust(&scene.mesh), b"act", Duration::from_secs(ahead));
        scene.stores[HUB].put(act);
        reconcile(&scene).await;
        assert_eq!(member(&scene, SHIP).has_trust_of(key(HUB)).await, is_same);
    }
}
