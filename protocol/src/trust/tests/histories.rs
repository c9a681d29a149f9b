//! Property tests over random histories of trust records.

use proptest::prelude::*;

use super::*;

/// One step of a random history: an author, an action and a target.
#[derive(Clone, Debug)]
enum Deed {
    Admit { by: u8, node: u8, rights: u8 },
    Retire { by: u8, node: u8, any_rank: bool },
    Renew { by: u8, node: u8, days: u64 },
    Narrow { by: u8, node: u8 },
    Compromise { by: u8, node: u8, endorse: bool },
    Suspend { by: u8, node: u8 },
    Tag { by: u8 },
    AdmitSite { by: u8, node: u8 },
    Verdict { by: u8, node: u8, since: Option<u64> },
    Confirm { by: u8, node: u8 },
    Leave { by: u8, node: u8 },
    Lift { node: u8 },
}

fn deeds() -> impl Strategy<Value = Vec<Deed>> {
    let node = || 0u8..7;
    let deed = prop_oneof![
        (node(), 1u8..7, 0u8..4).prop_map(|(by, node, rights)| Deed::Admit { by, node, rights }),
        (node(), 1u8..7, any::<bool>()).prop_map(|(by, node, any_rank)| Deed::Retire { by, node, any_rank }),
        (0u8..4, 2u8..7, 0u64..3).prop_map(|(by, node, days)| Deed::Renew { by, node, days }),
        (node(), 1u8..7).prop_map(|(by, node)| Deed::Narrow { by, node }),
        (node(), 1u8..7, any::<bool>()).prop_map(|(by, node, endorse)| Deed::Compromise { by, node, endorse }),
        (node(), 1u8..7).prop_map(|(by, node)| Deed::Suspend { by, node }),
        node().prop_map(|by| Deed::Tag { by }),
        (node(), 1u8..7).prop_map(|(by, node)| Deed::AdmitSite { by, node }),
        (node(), 1u8..7, proptest::option::of(0u64..30)).prop_map(|(by, node, since)| Deed::Verdict {
            by,
            node,
            since
        }),
        (node(), 1u8..7).prop_map(|(by, node)| Deed::Confirm { by, node }),
        (node(), 1u8..5).prop_map(|(by, node)| Deed::Leave { by, node }),
        (1u8..7).prop_map(|node| Deed::Lift { node }),
    ];
    proptest::collection::vec(deed, 1..24)
}

fn history(deeds: Vec<Deed>) -> Mesh {
    let mut mesh = Mesh::new();
    for deed in deeds {
        let unknown = |node: &u8| !mesh.grants.contains_key(node);
        match deed {
            Deed::Admit { by, .. }
            | Deed::Retire { by, .. }
            | Deed::Renew { by, .. }
            | Deed::Narrow { by, .. }
            | Deed::Compromise { by, .. }
            | Deed::Suspend { by, .. }
            | Deed::AdmitSite { by, .. }
            | Deed::Verdict { by, .. }
            | Deed::Confirm { by, .. }
            | Deed::Leave { by, .. }
            | Deed::Tag { by }
                if unknown(&by) => {}
            Deed::Admit { by, node, rights } => {
                let rights = if rights == 0 { everything() } else { everything().split_off(usize::from(rights)) };
                mesh.admit(by, node, rights);
            }
            Deed::Retire { by, node, any_rank } => {
                mesh.say(by, &Revocation { any_rank, ..Revocation::new(Target::Node(key(node)), RETIRED) });
            }
            Deed::Renew { by, node, days } => {
                mesh.renew(&mesh.trust(), by, node, days, &[("wave", &"x".repeat(by.into()))]);
            }
            Deed::Narrow { by, node } => {
                let last = if mesh.seqs.contains_key(&node) { vec![mesh.position(node)] } else { Vec::new() };
                mesh.revoke(by, node, RevocationVerdict::Narrowed { last });
            }
            Deed::Compromise { by, node, endorse } => {
                let own = mesh.held.iter().map(|held| held.record.clone());
                let own: Vec<Record> = own.filter(|record| endorse && record.author() == key(node)).collect();
                let list = mesh.endorse(by, node, Mesh::trust_scope(), 1, &own.iter().collect::<Vec<_>>());
                let verdict = Mesh::compromise(by, &[(Mesh::trust_scope(), 1, &[list]), (scope(7), 1, &[])], &[]);
                mesh.revoke(by, node, verdict);
            }
            Deed::Suspend { by, node } => {
                let seen = Position { incarnation: Incarnation(u64::from(node)), seq: 1 };
                suspend(&mut mesh, by, node, seen);
            }
            Deed::AdmitSite { by, node } => {
                mesh.admit(by, node, site());
                mesh.reads(node, 2);
            }
            Deed::Verdict { by, node, since } => {
                mesh.declare(by, by.max(1), node, since);
            }
            Deed::Confirm { by, node } => {
                mesh.say(by, &ActsReceipt { seen: [(key(node), vec![mesh.position(node)])].into() });
            }
            Deed::Leave { by, node } => {
                let farewell = Some(mesh.say(node, &Departure { last: Vec::new() }));
                mesh.revoke(by, node, RevocationVerdict::Retired { farewell });
            }
            Deed::Lift { node } => {
                let prev = mesh.held.iter().rev().take(8).map(|held| held.record.id()).collect();
                let lift = Suspension { node: key(node), lifted: true, last: Vec::new() };
                mesh.write(0, Mesh::trust_scope(), RecordKind::SUSPENSION, &lift, prev);
            }
            Deed::Tag { by } => {
                mesh.tag(by, scope(7));
            }
        }
    }
    mesh
}

proptest! {

    #[test]
    fn the_order_of_arrival_does_not_matter(deeds in deeds(), seed: u64) {
        let mesh = history(deeds);
        let mut shuffled: Vec<(u64, &StoredRecord)> = mesh.held.iter().enumerate()
            .map(|(n, held)| (seed.wrapping_mul(n as u64 * 2 + 1).rotate_left(17), held)).collect();
        shuffled.sort_by_key(|(rank, _)| *rank);
        let other = MeshTrust::from_records(key(0), shuffled.into_iter().map(|(_, held)| held));
        prop_assert_eq!(other, mesh.trust());
    }

    #[test]
    fn trust_kept_up_by_change_equals_trust_evaluated_anew(deeds in deeds(), late: Vec<bool>, batch in 1usize..3) {
        let mut held: Vec<_> = history(deeds).held.into_iter().enumerate().collect();
        held.sort_by_key(|(n, _)| *n > 1 && late.get(*n) == Some(&true));
        let held: Vec<StoredRecord> = held.into_iter().map(|(_, held)| held).collect();
        let (mut trust, mut taken) = (MeshTrust::from_records(key(0), []), 0);
        for records in held.chunks(batch) {
            taken += records.len();
            let evaluated = MeshTrust::from_records(key(0), &held[..taken]);
            let stored = |id: &RecordId| held[..taken].iter().find(|held| held.record.id() == *id).cloned();
            if let Some(extended) = trust.extended(records, &stored) {
                prop_assert_eq!(&extended, &evaluated);
            }
            let ids = Vec::from_iter(held[..taken].iter().rev().map(|held| held.record.id()));
            prop_assert_eq!(&trust.reloaded(&ids, 0, |id| stored(id).ok_or(())).unwrap(), &evaluated);
            trust = evaluated;
        }
    }

    #[test]
    fn nobody_has_a_right_his_issuer_lacks(deeds in deeds()) {
        let trust = history(deeds).trust();
        let name = "app".parse().unwrap();
        for (id, counted) in trust.grants.iter() {
            let Some(issuer) = counted.issuer else { continue };
            for right in everything() {
                if trust.allows(id, right.action, &scope(7), Some(&name)) {
                    prop_assert!(trust.allows(&issuer, right.action, &scope(7), Some(&name)));
                }
            }
        }
    }

    #[test]
    fn an_act_changes_nobody_at_or_above_its_author(deeds in deeds(), by in 1u8..7, node in 1u8..7) {
        let mut mesh = history(deeds);
        prop_assume!(mesh.grants.contains_key(&by));
        let before = mesh.trust();
        mesh.revoke(by, node, RevocationVerdict::Narrowed { last: Vec::new() });
        let after = mesh.trust();
        let level = |trust: &MeshTrust, node| trust.nodes.get(&key(node)).map(|standing| standing.level);
        if level(&before, node) <= level(&before, by) {
            prop_assert!(!after.changed_since(&before).contains(&key(node)));
        }
    }
}
