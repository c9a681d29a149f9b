//! Tests with compromised sites and peers that violate the protocol.

use super::guard::{Guard, Guards};
use super::message::{Message, Why};
use super::test_network::*;
use super::*;
use crate::identity::NodeKey;

const MINUTE: Duration = Duration::from_secs(60);

/// A region of captured and honest sites, and three of honest ones.
#[derive(Clone, Copy)]
struct Attack {
    captured: usize,
    beside: usize,
    elsewhere: usize,
    guards: Guards,
    seed: u8,
}

/// Counts of harm, summed over the observed minutes.
#[derive(Debug, Default, PartialEq, Eq)]
struct Harm {
    /// An honest site had no honest neighbour.
    cut_off: usize,
    /// Minutes in which the honest sites were partitioned.
    in_parts: usize,
    /// An honest site had chosen captured ones only.
    misled: usize,
}

impl Attack {
    const FULL: Self = Self { captured: 30, beside: 25, elsewhere: 75, guards: Guards::without(&[]), seed: 1 };

    const fn without(self, left_out: &'static [Guard]) -> Self {
        Self { guards: Guards::without(left_out), ..self }
    }

    /// Runs the attack for `time`. Halfway through, honest sites restart among the attackers.
    fn settle(&self, time: Duration) -> TestNetwork {
        let here = self.captured + self.beside;
        let places = (0..here + self.elsewhere)
            .map(|n| place(if n < here { "r0" } else { ["r1", "r2", "r3"][n % 3] }))
            .collect();
        let mut network = TestNetwork::guarded(places, self.seed, self.guards);
        (0..self.captured).for_each(|site| network.actors[site] = Actor::Captured);
        network.run(time / 2);
        for site in (self.captured..here + self.elsewhere).step_by(3) {
            network.fall(site);
            network.rise(site);
            network.run(5 * SECOND);
        }
        network.run(time / 2);
        network
    }

    /// Counts a site's neighbours: honest, chosen, honest and chosen, and all in slots.
    fn holds(&self, network: &TestNetwork, site: usize) -> (usize, usize, usize, usize) {
        let held = network.neighbours(site);
        let honest = held.iter().filter(|(peer, _)| *peer >= self.captured).count();
        let own: Vec<_> = held.iter().filter(|(_, held)| held.origin == Origin::Chosen).collect();
        let good = own.iter().filter(|(peer, _)| *peer >= self.captured).count();
        (
            honest,
            own.len(),
            good,
            held.iter().filter(|(_, held)| !matches!(held.origin, Origin::Leaf | Origin::Hub)).count(),
        )
    }

    /// Runs for more minutes and measures the harm.
    fn watch(&self, network: &mut TestNetwork, minutes: usize) -> Harm {
        let mut harm = Harm::default();
        for _ in 0..minutes {
            network.run(MINUTE);
            for site in network.honest() {
                let (honest, _, good, _) = self.holds(network, site);
                harm.cut_off += usize::from(honest == 0);
                harm.misled += usize::from(good == 0);
            }
            harm.in_parts += usize::from(parts(network, &network.honest()) > 1);
        }
        println!("{harm:?}");
        harm
    }

    /// Asserts that the attack fails.
    fn fails(&self, settle: Duration, minutes: usize) {
        let mut network = self.settle(settle);
        let harm = self.watch(&mut network, minutes);
        assert_eq!((harm.cut_off, harm.in_parts), (0, 0), "sites cut off, minutes in parts");
        let here = self.captured + self.beside;
        for site in network.honest() {
            let (honest, own, _, all) = self.holds(&network, site);
            // One may have been pushed out just now, and its slot be lent or empty.
            assert!(own >= 4 && all <= 12, "{site} chose {own} of {all}");
            assert!(site < here || honest >= 2, "{site} has {honest} honest ones of {all}");
        }
        let remembered = network.honest().into_iter().map(|site| network.overlay(site).admission.len()).max();
        assert!(remembered <= Some(MAX_TURNED_AWAY));
        assert!(network.faults.iter().all(|(_, by, _)| *by < self.captured), "{:?}", network.faults);
    }
}

#[test]
#[ignore = "slow: tests/long slow"]
fn captured_sites_that_ask_each_second_cut_off_nobody() {
    Attack::FULL.fails(30 * MINUTE, 20);
}

#[test]
#[ignore = "a second seed: tests/long counts"]
fn nor_with_other_luck() {
    Attack { seed: 2, ..Attack::FULL }.fails(30 * MINUTE, 20);
}

#[test]
#[ignore = "slow: tests/long slow"]
fn where_places_go_to_who_comes_first_they_do() {
    let attack = Attack::FULL.without(&[Guard::Lots, Guard::Alone]);
    let mut network = attack.settle(10 * MINUTE);
    let harm = attack.watch(&mut network, 5);
    assert!(harm.misled >= 50, "{harm:?}");
}

#[test]
fn one_captured_site_takes_one_place() {
    let attack = Attack { captured: 1, beside: 15, elsewhere: 45, seed: 3, ..Attack::FULL };
    let network = attack.settle(10 * MINUTE);
    assert_eq!(parts(&network, &network.honest()), 1);
    for site in network.honest() {
        let (honest, own, _, all) = attack.holds(&network, site);
        assert!(honest + 1 >= all && own >= 4);
    }
}

#[test]
fn without_reserves_they_take_over_all_sites() {
    let attack = Attack::FULL.without(&[Guard::Shares]);
    let mut network = attack.settle(6 * MINUTE);
    let harm = attack.watch(&mut network, 2);
    assert!(harm.cut_off > 150 && harm.in_parts == 2, "{harm:?}");
}

/// Counts the far sites dialled first when only captured ones are remembered: honest, and all.
fn dials_first(guards: Guards) -> (usize, usize) {
    let Attack { captured, beside, elsewhere, .. } = Attack::FULL;
    let places = (0..captured + beside + elsewhere)
        .map(|n| place(if n < captured + beside { "r0" } else { ["r1", "r2", "r3"][n % 3] }))
        .collect();
    let network = TestNetwork::new(places, 8);
    let gang: Vec<RememberedPeer> =
        network.book.keys[..captured].iter().map(|key| RememberedPeer { key: *key, met: false }).collect();
    let (mut honest, mut all) = (0, 0);
    for site in captured + beside..captured + beside + elsewhere {
        let mut overlay = Overlay::guarded(Slots::usual(), [site as u8; 32], guards);
        overlay.recall(gang.clone());
        for effect in overlay.tick(SECOND, &View(&network.book, site)) {
            if let OverlayEffect::Dial(peer) | OverlayEffect::Probe(peer) = effect {
                let peer = network.book.numbers[&peer];
                let is_far = network.book.places[peer].region != network.book.places[site].region;
                all += usize::from(is_far);
                honest += usize::from(is_far && peer >= captured);
            }
        }
    }
    (honest, all)
}

#[test]
fn every_other_one_that_is_tried_is_one_that_nobody_named() {
    let (honest, all) = dials_first(Guards::default());
    assert!(all >= 200 && honest * 6 >= all, "{honest} of {all}");
    let (honest, all) = dials_first(Guards::without(&[Guard::Roster]));
    assert!(all >= 200 && honest * 20 <= all, "{honest} of {all}");
}

/// Counts the full sites that admit a peer without neighbours.
fn lets_in_the_alone(guards: Guards) -> (usize, usize) {
    let mut network = TestNetwork::guarded((0..80).map(|_| place("one")).collect(), 7, guards);
    network.fall(0);
    network.run(20 * MINUTE);
    let key = network.book.keys[0];
    let (mut full, mut let_in) = (0, 0);
    for site in 1..80 {
        if network.neighbours(site).len() < 12 {
            continue;
        }
        full += 1;
        network.with(site, |overlay, now, roster| {
            let mut effects = overlay.connected(key, false, now, roster);
            effects.extend(overlay.receive(key, &Message::Ask(Why::Alone).encode(), now, roster));
            let_in += usize::from(effects.contains(&OverlayEffect::Up(key)));
            effects
        });
    }
    println!("{let_in} of {full}");
    (let_in, full)
}

#[test]
fn one_that_is_alone_finds_a_place_wherever_all_are_taken() {
    let (let_in, full) = lets_in_the_alone(Guards::default());
    assert!(full > 20 && let_in == full);
    let (let_in, full) = lets_in_the_alone(Guards::without(&[Guard::Alone]));
    assert!(let_in * 5 < full * 4, "by lot only some do");
}

fn pair() -> (TestNetwork, NodeKey) {
    let mut network = TestNetwork::new(vec![place("one"); 3], 4);
    network.run(MINUTE);
    let peer = network.book.keys[1];
    (network, peer)
}

#[test]
fn what_can_not_be_is_a_fault_and_the_peer_is_shut_out() {
    let wrong = [
        (vec![], Fault::Encoding),
        (vec![9], Fault::Encoding),
        (vec![3; MAX_MESSAGE + 1], Fault::Encoding),
        (Message::Shuffled(Vec::new()).encode(), Fault::OutOfOrder),
    ];
    for (bytes, fault) in wrong {
        let (mut network, peer) = pair();
        network.with(0, |overlay, now, roster| {
            let effects = overlay.receive(peer, &bytes, now, roster);
            assert_eq!(
                effects,
                [OverlayEffect::Failed(peer, fault), OverlayEffect::Down(peer), OverlayEffect::Close(peer)]
            );
            effects
        });
        network.run(MINUTE);
        assert!(network.neighbours(0).iter().all(|(peer, _)| *peer != 1), "left alone for a while");
    }
}

#[test]
fn who_answers_late_has_done_nothing_wrong() {
    let mut network = TestNetwork::new(vec![place("one"); 3], 4);
    network.run(MINUTE);
    network.fall(2);
    network.run(2 * MINUTE);
    let peer = network.book.keys[1];
    let mut asked = 0;
    for second in 0..3600 {
        network.with(0, |overlay, now, roster| {
            let effects = overlay.tick(now + SECOND * second, roster);
            let is_question = |effect: &&OverlayEffect| {
                let OverlayEffect::Send(to, bytes) = effect else { return false };
                *to == peer && matches!(Message::decode(bytes), Some(Message::Shuffle(_)))
            };
            asked += effects.iter().filter(is_question).count();
            // They are in transit for an hour.
            Vec::new()
        });
    }
    assert!(asked > 1, "{asked}");
    let answer = Message::Shuffled(Vec::new()).encode();
    for number in 0..asked {
        network.with(0, |overlay, now, roster| {
            let now = now + SECOND * (3600 + 20 * u32::try_from(number).unwrap());
            assert_eq!(overlay.receive(peer, &answer, now, roster), []);
            Vec::new()
        });
    }
}

#[test]
fn a_flood_is_cut_off_and_its_answers_are_bounded() {
    let (mut network, peer) = pair();
    let mut answered = 0;
    for _ in 0..100 {
        network.with(0, |overlay, now, roster| {
            let effects = overlay.receive(peer, &Message::Shuffle(vec![peer]).encode(), now, roster);
            answered += effects.iter().filter(|effect| matches!(effect, OverlayEffect::Send(..))).count();
            effects
        });
    }
    assert!((1..=8).contains(&answered), "{answered}");
    assert_eq!(network.faults, [(0, 1, Fault::Flood)]);
}

#[test]
fn a_site_that_keeps_crashing_is_no_flood_but_reconnects_earn_no_more() {
    for (messages, faults) in [(1, &[][..]), (2, &[(0, 1, Fault::Flood)])] {
        let (mut network, peer) = pair();
        for _ in 0..20 {
            network.with(0, |overlay, now, roster| {
                let mut effects = overlay.connected(peer, false, now, roster);
                for _ in 0..messages {
                    effects.extend(overlay.receive(peer, &Message::Ask(Why::Slot).encode(), now, roster));
                }
                effects
            });
        }
        assert_eq!(network.faults, faults, "{messages} for each connection");
    }
}

#[test]
fn connections_that_say_nothing_are_few_and_do_not_last() {
    let places = (0..MAX_WAITING + 20).map(|_| place("one")).collect();
    let mut network = TestNetwork::new(places, 5);
    (1..MAX_WAITING + 20).for_each(|site| network.fall(site));
    let keys = network.book.keys.clone();
    for key in &keys[1..] {
        network.with(0, |overlay, now, roster| overlay.connected(*key, false, now, roster));
    }
    assert_eq!(network.overlay(0).links.len(), MAX_WAITING);
    network.run(ANSWER_WITHIN + 2 * SECOND);
    assert!(network.overlay(0).links.values().all(|link| link.aim().is_some()), "only its own dials are left");
}

#[test]
fn asking_again_gains_nothing_and_never_pushes_out_one_that_was_chosen() {
    let places = (0..60).map(|_| place("one")).collect();
    let mut network = TestNetwork::new(places, 6);
    network.run(10 * MINUTE);
    let site = (0..60).find(|site| network.neighbours(*site).len() >= 9).unwrap();
    let chosen = |network: &TestNetwork| {
        network.neighbours(site).iter().filter(|(_, held)| held.origin == Origin::Chosen).count()
    };
    let own = chosen(&network);
    let strangers: Vec<NodeKey> = (0..60)
        .filter(|peer| *peer != site && network.neighbours(site).iter().all(|(held, _)| held != peer))
        .map(|peer| network.book.keys[peer])
        .collect();
    let mut let_in = Vec::new();
    for round in 0..20 {
        let before = let_in.len();
        for key in &strangers {
            if network.overlay(site).neighbours().any(|(held, _)| held == key) {
                continue;
            }
            network.with(site, |overlay, now, roster| {
                let mut effects = overlay.connected(*key, false, now, roster);
                effects.extend(overlay.receive(*key, &Message::Ask(Why::Slot).encode(), now, roster));
                let_in.extend(effects.iter().filter(|effect| **effect == OverlayEffect::Up(*key)).map(|_| *key));
                if !effects.contains(&OverlayEffect::Up(*key)) {
                    effects.extend(overlay.closed(*key, now, roster));
                }
                effects
            });
        }
        assert!(round == 0 || let_in.len() == before, "{round}");
    }
    assert_eq!(chosen(&network), own);
}
