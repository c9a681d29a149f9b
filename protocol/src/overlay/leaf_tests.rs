//! Tests of hubs and leaves, for each way in which a site can depend on a hub.

use super::message::{LeafOffer, Message, Why};
use super::test_network::*;
use super::*;
use crate::roster::SitePlacement;

const MINUTE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shops {
    BehindNats,
    Metered,
    /// Three behind each NAT.
    OnLans,
    /// Hubs can dial them, but they can't reach each other.
    Firewalled,
    /// All sites are metered, and can dial each other.
    PrivateApn,
}

const ALL: [Shops; 5] = [Shops::PrivateApn, Shops::BehindNats, Shops::Metered, Shops::OnLans, Shops::Firewalled];

/// Hubs and 60 shops, after a minute. All have joined through hub 0, the only authority.
fn fleet(hubs: usize, shops: Shops) -> TestNetwork {
    let placement = |n: usize| SitePlacement {
        is_authority: n == 0,
        is_metered: n >= hubs && shops == Shops::Metered || shops == Shops::PrivateApn,
        uplink: (n >= hubs && shops == Shops::OnLans).then(|| (n / 3).to_string().into()),
        ..place(if n < hubs { "centre" } else { "shops" })
    };
    let mut network = TestNetwork::new((0..hubs + 60).map(placement).collect(), 1);
    match shops {
        Shops::Firewalled => network.apart.extend(hubs..hubs + 60),
        Shops::BehindNats | Shops::Metered | Shops::OnLans => network.hidden.extend(hubs..hubs + 60),
        Shops::PrivateApn => {}
    }
    let inviter = network.book.keys[0];
    for site in 1..hubs + 60 {
        network.with(site, |overlay, now, roster| {
            overlay.located(inviter, false, now, roster);
            Vec::new()
        });
    }
    network.run(MINUTE);
    network
}

fn assert_connected(network: &TestNetwork, shops: Shops) {
    assert_eq!((parts(network, &network.honest()), &network.faults[..]), (1, &[][..]), "{shops:?}");
}

#[test]
fn shops_are_back_within_half_a_minute_of_any_outage() {
    for shops in ALL {
        let mut network = fleet(1, shops);
        for minutes in [0, 1, 7, 45] {
            assert_connected(&network, shops);
            network.cut.insert("shops".into());
            network.run(MINUTE * minutes + SECOND);
            network.cut.clear();
            network.run(30 * SECOND);
        }
        assert_connected(&network, shops);
    }
}

#[test]
fn leaves_change_to_another_hub() {
    for shops in [Shops::BehindNats, Shops::Metered, Shops::OnLans] {
        let mut network = fleet(4, shops);
        for dead in 0..3 {
            let wanted = if shops == Shops::Metered { 1 } else { 2 };
            let uplinks: Vec<_> = (0..64)
                .filter(|site| network.is_up(*site))
                .map(|site| network.overlay(site).uplinks().count())
                .collect();
            assert!(uplinks.ends_with(&[wanted; 60]), "{shops:?} {dead}: {uplinks:?}");
            network.fall(dead);
            network.run(30 * SECOND);
            assert_connected(&network, shops);
            network.run(30 * SECOND);
        }
    }
}

#[test]
fn leaves_return_to_the_hub_of_their_region() {
    let regions = ["eu", "us", "ap"];
    let authorities = regions.map(|region| SitePlacement { is_authority: true, ..place(region) });
    let mut network =
        TestNetwork::new(authorities.into_iter().chain((0..12).map(|n| place(regions[n % 3]))).collect(), 1);
    network.hidden.extend(3..15);
    let inviter = network.book.keys[0];
    for site in 1..15 {
        network.with(site, |overlay, now, roster| {
            overlay.located(inviter, false, now, roster);
            Vec::new()
        });
    }
    network.run(2 * MINUTE);
    for away in 0..3 {
        network.fall(away);
        network.run(2 * MINUTE);
        network.rise(away);
        let other = network.book.keys[(away + 1) % 3];
        network.with(away, |overlay, now, roster| {
            overlay.located(other, false, now, roster);
            Vec::new()
        });
        network.run(5 * MINUTE);
        for leaf in 3..15 {
            let hubs = Vec::from_iter(network.overlay(leaf).uplinks().map(|(hub, _)| *hub));
            assert!(hubs.len() == 2 && hubs.contains(&network.book.keys[leaf % 3]), "{leaf} after {away} was away");
        }
    }
}

#[test]
fn settled_fleet_dials_nobody() {
    for shops in [Shops::PrivateApn, Shops::BehindNats, Shops::Metered, Shops::OnLans] {
        let mut network = fleet(1, shops);
        network.audience(&(0..30).collect::<Vec<_>>());
        network.fall(60);
        network.run(10 * MINUTE);
        let before = (network.dials.clone(), network.probes.clone());
        network.run(60 * MINUTE);
        assert_eq!((network.dials, network.probes), before, "{shops:?}");
    }
}

/// With nine hubs, most leaves are not told of the one that is a member. They try metered members last, and the others
/// in turn.
#[test]
fn leaves_find_the_only_dialable_member_of_their_project() {
    let named = [Shops::BehindNats, Shops::Metered, Shops::OnLans].map(|shops| (shops, 4, 1));
    for (shops, hubs, minutes) in named.into_iter().chain([(Shops::Metered, 9, 1), (Shops::BehindNats, 9, 30)]) {
        let mut network = fleet(hubs, shops);
        let members = Vec::from_iter(hubs - 1..hubs + 30);
        network.audience(&members);
        network.run(minutes * MINUTE);
        assert_eq!(parts(&network, &members), 1, "{shops:?}, {hubs} hubs");
    }
}

#[test]
fn cut_off_metered_site_only_probes() {
    let mut network = fleet(4, Shops::Metered);
    network.cut.insert("shops".into());
    network.run(5 * MINUTE);
    let (dials, probes) = (network.dials[9], network.probes[9]);
    network.run(30 * MINUTE);
    assert_eq!(network.dials[9], dials);
    assert!((90..=210).contains(&(network.probes[9] - probes)), "{}", network.probes[9] - probes);
}

#[test]
fn leaves_reach_an_audience_that_their_hub_is_not_in() {
    for shops in [Shops::BehindNats, Shops::Metered] {
        let mut network = fleet(4, shops);
        let members = [3, 10, 11, 12, 13];
        network.audience(&members);
        network.run(5 * MINUTE);
        assert_eq!(parts(&network, &members), 1, "{shops:?}");
    }
}

#[test]
fn metered_label_takes_effect_while_the_site_runs() {
    let mut network = TestNetwork::new(regions(2, 12), 2);
    network.run(5 * MINUTE);
    for is_metered in [true, false] {
        network.book.places[7].is_metered = is_metered;
        (0..24).for_each(|site| network.with(site, |overlay, now, roster| overlay.roster_changed(now, roster)));
        network.run(2 * MINUTE);
        let (lan, others): (Vec<_>, Vec<_>) = network.neighbours(7).into_iter().partition(|it| it.1.kind == Kind::Lan);
        assert!(lan.len() == 2 && if is_metered { others.len() == 1 } else { others.len() > 3 }, "{lan:?} {others:?}");
    }
    assert_eq!(network.faults, []);
}

#[test]
fn full_hub_refuses_with_the_cause() {
    let placement = |n| SitePlacement { is_authority: n == 0, is_metered: n > 0, ..place("one") };
    let mut network = TestNetwork::new((0..MAX_LEAVES + 3).map(placement).collect(), 3);
    network.run(5 * SECOND);
    let hub = network.overlay(0);
    assert_eq!((hub.leaf_count(), hub.refused_leaves()), (MAX_LEAVES, 2));
    let told = network.honest().into_iter().flat_map(|site| network.overlay(site).full_hubs());
    assert_eq!(told.collect::<Vec<_>>(), [network.book.keys[0]; 2]);
}

#[test]
fn inbound_peer_can_not_appoint_itself_by_an_offer() {
    let network = TestNetwork::new(vec![place("one"); 40], 5);
    let (mut site, roster) = (Overlay::new(Slots::usual(), [1; 32]), View(&network.book, 0));
    for (number, key) in network.book.keys.iter().enumerate().skip(1) {
        site.connected(*key, false, SECOND, &roster);
        site.test_reach(*key);
        site.dialled_back(*key, number % 2 == 0, SECOND, &roster);
        for message in [Message::Ask(Why::Alone), Message::Leaf(LeafOffer { is_permanent: true, hubs: Vec::new() })] {
            site.receive(*key, &message.encode(), SECOND, &roster);
        }
    }
    assert!(site.neighbours().all(|(_, link)| matches!(link.origin, Origin::Asked | Origin::Leaf)));
    assert_eq!(site.peers().count(), 12);
}

#[test]
fn hub_named_before_its_grant_arrives_is_located_afterwards() {
    for is_metered in [true, false] {
        let hub = SitePlacement { is_authority: true, ..place("one") };
        let mut book = TestNetwork::new(vec![SitePlacement { is_metered, ..place("one") }, hub, place("one")], 5).book;
        let (mut leaf, first, second) = (Overlay::new(Slots::usual(), [1; 32]), book.keys[1], book.keys[2]);
        book.revoked.insert(2);
        leaf.roster_changed(SECOND, &View(&book, 0));
        leaf.connected(first, false, SECOND, &View(&book, 0));
        for message in [Message::Ask(Why::Alone), Message::Leaf(LeafOffer { is_permanent: true, hubs: vec![second] })] {
            leaf.receive(first, &message.encode(), SECOND, &View(&book, 0));
        }
        let mut locates = |seconds: u32, book: &Book| {
            leaf.roster_changed(seconds * SECOND, &View(book, 0));
            leaf.tick(seconds * SECOND, &View(book, 0)).contains(&OverlayEffect::Locate(second))
        };
        assert!(!locates(2, &book));
        book.revoked.clear();
        assert_eq!([locates(3, &book), locates(4, &book)], [true, false], "metered: {is_metered}");
    }
}

#[test]
fn leaf_that_joins_hubs_keeps_them_all_and_seeks_a_lost_one() {
    let mut network = TestNetwork::new(vec![place("one"); 5], 6);
    network.hidden.insert(0);
    network.apart.extend(1..5);
    network.run(MINUTE);
    network.fall(4);
    network.run(30 * MINUTE);
    network.rise(4);
    network.with(0, |overlay, now, roster| overlay.seek_missing(&|_| true, now, roster));
    network.run(MINUTE);
    assert_eq!(network.neighbours(0).len(), 4);
}

#[test]
fn leaf_becomes_a_peer_when_a_later_dial_back_reaches_it() {
    let mut network = TestNetwork::new(vec![SitePlacement { is_authority: true, ..place("one") }, place("one")], 7);
    let (hub, leaf) = (network.book.keys[0], network.book.keys[1]);
    let roles = |network: &TestNetwork| [network.overlay(0).role(&leaf), network.overlay(1).role(&hub)];
    network.hidden.insert(1);
    network.run(MINUTE);
    assert_eq!(roles(&network), [Some(Role::Leaf), Some(Role::Hub)]);
    network.hidden.clear();
    network.with(0, |overlay, now, roster| overlay.dialled_back(leaf, true, now, roster));
    network.run(MINUTE);
    assert_eq!(roles(&network), [Some(Role::Peer); 2]);
    assert!(!network.overlay(1).hubs.is_leaf && network.faults.is_empty());
}
