//! Scenario tests on a group of sites.

use proptest::prelude::*;

use super::group::*;
use super::*;
use crate::early::MAX_WAIT;

/// Builds two regions joined by two links. Each site has content in both scopes, where permitted.
fn settled(loss: usize, guard: bool) -> Group {
    let mut group = Group::new(10, 8);
    group.loss = loss;
    group.link(0, 10);
    group.link(1, 11);
    for site in 0..18 {
        group.sites[site].says_anything = !guard;
        group.sites[site].hold(ALL, image(site), Some(HoldingState::Complete));
        group.sites[site].blobs(ALL, &[image(site), image(site + 100)]);
        if site % 2 == 0 {
            group.sites[site].hold(EVEN, image(site), Some(HoldingState::InProgress));
            group.sites[site].blobs(EVEN, &[image(site + 200)]);
        }
    }
    group.run(secs(1200));
    group
}

#[test]
fn all_of_a_region_agree_and_each_change_goes_over_a_link_once() {
    let mut group = settled(0, true);
    group.deltas.clear();
    group.bytes = 0;
    group.sites[3].hold(ALL, image(500), Some(HoldingState::InProgress));
    group.run(secs(20));
    group.sites[3].hold(ALL, image(500), Some(HoldingState::Complete));
    group.sites[3].hold(ALL, image(3), None);
    group.run(secs(20));
    assert!(group.all_know(0..10, 3, ALL, &[(image(500), HoldingState::Complete)].into()));
    assert!(group.deltas.len() >= 18 && group.deltas.values().all(|count| *count == 1), "{:?}", group.deltas);
    assert_eq!((group.leaks, group.faults.len()), (0, 0));
    println!("two changes to nine neighbours of a region: {} bytes in all", group.bytes);
}

#[test]
fn nothing_is_said_of_a_scope_to_one_that_may_not_hold_it() {
    let group = settled(100, true);
    assert_eq!(group.leaks, 0);
    assert!(group.all_know(0..10, 4, EVEN, &[(image(4), HoldingState::InProgress)].into()));
    for site in (1..18).step_by(2) {
        assert!(group.sites[site].candidates(EVEN, &[image(4)], group.now, &group.roster(site), &|_| true).is_empty());
    }
    // Leaks are detected when the scope check is disabled.
    assert!(settled(100, false).leaks > 100);
}

#[test]
fn what_is_said_of_a_scope_that_was_taken_away_is_dropped_and_forgotten() {
    let mut group = settled(0, true);
    let taken = group.keys[4];
    std::sync::Arc::make_mut(group.members.may.as_mut().unwrap()).remove(&(taken, EVEN));
    assert_eq!(group.candidates(2, EVEN, image(4)), Vec::<usize>::new());
    group.sites[4].hold(EVEN, image(777), Some(HoldingState::Complete));
    group.run(2 * REMIND);
    assert!(group.sites[2].images(EVEN, taken).is_none());
    assert_eq!(group.leaks, 0);
}

#[test]
fn announcements_that_overtake_a_grant_wait_for_it() {
    // Site 2 sends a delta, the version of a set that is too large for one, or a filter from another region.
    for (near, images) in [(3, 1), (3, MAX_CHANGES + 1), (2, 1)] {
        for wait in [secs(10), 2 * MAX_WAIT] {
            let mut group = Group::new(near, 3 - near);
            group.link(0, 2);
            group.run(secs(10));
            let granted = group.members.clone();
            std::sync::Arc::make_mut(group.members.may.as_mut().unwrap()).remove(&(group.keys[2], EVEN));
            for number in 0..images {
                group.sites[2].hold(EVEN, image(number), Some(HoldingState::Complete));
            }
            group.sites[2].blobs(EVEN, &[image(0)]);
            group.run(wait);
            assert_eq!(group.sites[0].roster_changed(group.now, &group.members), []);
            assert_eq!(group.sites[0].remembered().0, 0);

            group.members = granted;
            let effects = group.sites[0].roster_changed(group.now, &group.members);
            group.carry_out(0, effects);
            group.run(secs(5));
            assert_eq!(group.candidates(0, EVEN, image(0)) == [2], wait < MAX_WAIT, "{near} {images} {wait:?}");
            assert_eq!((group.leaks, group.faults.len()), (0, 0));
        }
    }
}

#[test]
fn candidates_come_in_order_of_nearness_and_certainty() {
    let mut group = settled(0, true);
    let wanted = image(900);
    group.sites[1].hold(ALL, wanted, Some(HoldingState::Complete));
    group.sites[5].hold(ALL, wanted, Some(HoldingState::Complete));
    group.sites[6].hold(ALL, wanted, Some(HoldingState::InProgress));
    group.sites[10].blobs(ALL, &[wanted, image(10)]);
    group.run(secs(700));
    assert_eq!(group.candidates(0, ALL, wanted), [1, 5, 6, 10], "the first shares the uplink");
    // The filter was forwarded within the region, and no further.
    assert_eq!(group.candidates(7, ALL, wanted)[2..], [6, 10]);
    let fresh = |key: &NodeKey| *key != group.keys[5];
    let named = group.sites[0].candidates(ALL, &[wanted], group.now, &group.roster(0), &fresh);
    assert!(!named.contains(&group.keys[5]) && named.len() == 3);
}

#[test]
fn a_new_life_replaces_the_old_even_when_the_clock_was_set_back() {
    let mut group = settled(0, true);
    group.unlink(3);
    group.sites[3] = Holdings::new(secret(3), life(5), [99; 32]);
    group.sites[3].hold(ALL, image(801), Some(HoldingState::Complete));
    group.sites[3].hold(ALL, image(800), Some(HoldingState::InProgress));
    group.run(secs(20));
    // The set changes while the site learns that peers ignore it: as many changes as images.
    group.sites[3].hold(ALL, image(800), None);
    group.sites[3].hold(ALL, image(801), Some(HoldingState::InProgress));
    group.sites[3].hold(ALL, image(802), Some(HoldingState::Complete));
    [1, 2, 4].into_iter().for_each(|other| group.link(3, other));
    group.run(secs(900));
    let images = [(image(801), HoldingState::InProgress), (image(802), HoldingState::Complete)].into();
    assert!(group.all_know(0..10, 3, ALL, &images));
    assert!(group.faults.is_empty());
}

#[test]
fn a_set_of_many_pages_reaches_a_newcomer() {
    let mut group = Group::new(5, 0);
    group.unlink(4);
    for n in 0..3000 {
        assert!(group.sites[0].hold(ALL, image(n), Some(HoldingState::Complete)));
    }
    group.run(secs(60));
    group.link(4, 2);
    group.run(secs(60));
    let images = (0..3000).map(|n| (image(n), HoldingState::Complete)).collect();
    assert!(group.all_know(0..5, 0, ALL, &images));
    assert!(group.faults.is_empty());
    assert!(
        (3000..MAX_ITEMS + 1)
            .all(|n| group.sites[0].hold(ALL, image(n), Some(HoldingState::Complete)) == (n < MAX_ITEMS))
    );
}

#[test]
fn a_question_is_answered_for_a_batch_and_only_within_a_scope_both_may_hold() {
    let mut group = settled(0, true);
    let digests: Vec<Digest> = (0..MAX_ASK).map(image).collect();
    let (now, roster, peer) = (group.now, group.roster(0), group.keys[2]);
    assert!(group.sites[0].ask(group.keys[1], EVEN, digests.clone(), now, &roster).is_none());
    assert!(group.sites[0].ask(peer, EVEN, vec![image(0); MAX_ASK + 1], now, &roster).is_none());
    let (id, effect) = group.sites[0].ask(peer, EVEN, digests.clone(), now, &roster).unwrap();
    group.carry_out(0, vec![effect]);
    group.run(secs(2));
    let Some((2, HoldingsEffect::Asked { peer: asker, id: asked, scope: EVEN, digests: read })) = group.told.pop()
    else {
        panic!("{:?}", group.told)
    };
    assert_eq!((asker, asked, &read), (group.keys[0], id, &digests));
    let had: Vec<bool> = (0..MAX_ASK).map(|n| n % 3 == 0).collect();
    let answer = group.sites[2].answer(asker, id, &had);
    group.carry_out(2, vec![answer]);
    group.run(secs(2));
    let expected = digests.into_iter().zip(had).collect();
    assert_eq!(group.told.pop(), Some((0, HoldingsEffect::Answered { peer, id, scope: EVEN, had: expected })));
    let (id, _) = group.sites[0].ask(peer, EVEN, vec![image(1)], group.now, &roster).unwrap();
    group.run(PATIENCE * 2);
    assert_eq!(group.told.pop(), Some((0, HoldingsEffect::Unanswered { peer, id })));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 12, ..ProptestConfig::default() })]

    #[test]
    fn whatever_is_lost_all_agree_in_the_end(
        acts in prop::collection::vec((0usize..8, 0usize..20, 0u8..3, 0u64..30), 1..60), loss in 0usize..400,
    ) {
        let mut group = Group::new(8, 0);
        group.loss = loss;
        let mut truth = vec![Images::new(); 8];
        for (site, number, how, pause) in acts {
            let holding = [None, Some(HoldingState::InProgress), Some(HoldingState::Complete)][usize::from(how)];
            group.sites[site].hold(ALL, image(number), holding);
            match holding {
                Some(holding) => truth[site].insert(image(number), holding),
                None => truth[site].remove(&image(number)),
            };
            group.run(secs(pause));
        }
        group.run(secs(60));
        // A repair takes three messages. At high loss, about one round of reminders in three repairs nothing.
        let end = group.now + 32 * REMIND;
        for (site, images) in truth.iter().enumerate() {
            while !images.is_empty() && !group.all_know(0..8, site, ALL, images) && group.now < end {
                group.run(REMIND);
            }
            prop_assert!(images.is_empty() || group.all_know(0..8, site, ALL, images), "of {site}");
        }
        prop_assert_eq!((group.leaks, group.faults.len()), (0, 0));
    }
}
