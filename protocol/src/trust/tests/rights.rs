//! Tests of the permissions of a grant along a chain.

use super::*;

#[test]
fn a_record_counts_by_the_grant_it_names_and_no_other() {
    let mut mesh = Mesh::new();
    let good = mesh.tag(3, scope(7));
    assert_eq!(mesh.evaluate(&good), Ok(()));
    assert_eq!(
        mesh.trust().evaluate(&good, Some(GrantAction::Tag), Some(&"other".parse().unwrap())),
        Err(VoidReason::NoRight)
    );
    assert_eq!(
        mesh.trust().evaluate(&good, Some(GrantAction::Administer), Some(&"app".parse().unwrap())),
        Err(VoidReason::NoRight)
    );
    assert_eq!(
        mesh.trust().evaluate(&good, Some(GrantAction::Tag), None),
        Err(VoidReason::NoRight),
        "the name is not known yet"
    );
    mesh.grants.insert(3, mesh.grants[&4]);
    let others = mesh.tag(3, scope(7));
    assert_eq!(mesh.evaluate(&others), Err(VoidReason::OthersGrant));
    mesh.grants.insert(3, RecordId([9; 32]));
    let unknown = mesh.tag(3, scope(7));
    assert_eq!(mesh.evaluate(&unknown), Err(VoidReason::NoGrant));
}

#[test]
fn a_scope_may_be_granted_without_its_name() {
    let mut mesh = Mesh::new();
    mesh.admit(1, 5, vec![GrantRight { action: GrantAction::Tag, over: RightExtent::Scope(scope(7)) }]);
    let (inside, external) = (mesh.tag(5, scope(7)), mesh.tag(5, scope(8)));
    assert_eq!(mesh.trust().evaluate(&inside, Some(GrantAction::Tag), None), Ok(()));
    assert_eq!(mesh.evaluate(&external), Err(VoidReason::NoRight));
}

#[test]
fn rights_only_narrow_down_a_chain() {
    let mut mesh = Mesh::new();
    mesh.admit(1, 5, vec![over(GrantAction::Issue, "app*"), over(GrantAction::Tag, "app*")]);
    mesh.admit(5, 6, everything());
    let tag = mesh.tag(6, scope(7));
    assert_eq!(mesh.evaluate(&tag), Ok(()), "what its issuer has itself");
    let trust = mesh.trust();
    assert_eq!(trust.evaluate(&tag, Some(GrantAction::Tag), Some(&"other".parse().unwrap())), Err(VoidReason::NoRight));
    assert_eq!(trust.evaluate(&tag, Some(GrantAction::Push), Some(&"app".parse().unwrap())), Err(VoidReason::NoRight));
    // Evaluated by its last grant alone, without the ancestors, it has rights that nobody could give it.
    let mut alone = trust;
    alone.grants.get_mut(&mesh.grants[&6]).unwrap().issuer = None;
    assert_eq!(alone.evaluate(&tag, Some(GrantAction::Tag), Some(&"other".parse().unwrap())), Ok(()));
    assert_eq!(alone.evaluate(&tag, Some(GrantAction::Push), Some(&"app".parse().unwrap())), Ok(()));
}

#[test]
fn id_blocks_lie_within_the_issuers() {
    let mut mesh = Mesh::new();
    let mut wide = grant(5, everything());
    wide.ids = IdBlock { first: 900, count: 1_000_000 };
    let id = mesh.act(1, RecordKind::GRANT, &wide);
    assert_eq!(mesh.trust().ids(&id), IdBlock { first: 900, count: 101 });
    assert_eq!(mesh.trust().ids(&RecordId([9; 32])), IdBlock::default());
}

#[test]
fn a_grant_of_one_who_may_not_issue_is_none() {
    let mut mesh = Mesh::new();
    mesh.admit(3, 5, site());
    let tag = mesh.tag(5, scope(7));
    assert_eq!(mesh.evaluate(&tag), Err(VoidReason::NoGrant));
    assert!(!mesh.trust().is_known(&key(5)), "or one site could write under any number of keys");
    assert!(!mesh.trust().is_known(&key(6)));
}

#[test]
fn lapsed_is_a_matter_of_handshakes_alone() {
    let mut mesh = Mesh::new();
    let tag = mesh.tag(3, scope(7));
    let later = Timestamp(NOW.0 + 5000);
    assert_eq!(mesh.trust().handshake(&key(3), later, false), Handshake::RenewOnly);
    assert_eq!(mesh.trust().handshake(&key(3), NOW, true), Handshake::RenewOnly, "it said two things at one place");
    assert_eq!(mesh.trust().handshake(&key(3), NOW, false), Handshake::Full(mesh.grants[&3]), "and nobody saw it");
    assert_eq!(mesh.trust().handshake(&key(9), NOW, false), Handshake::Refused);
    assert_eq!(mesh.evaluate(&tag), Ok(()));
}

#[test]
fn a_clock_that_is_behind_keeps_nobody_out_and_a_grant_for_later_is_none_yet() {
    let mut mesh = Mesh::new();
    let id = mesh.grants[&3];
    let trust = mesh.trust();
    assert_eq!(trust.handshake(&key(3), Timestamp(0), false), Handshake::Full(id), "it was written, so it has begun");
    assert_eq!(trust.passed(&id), Some(Timestamp(NOW.0 + 1)), "the latest of the chain");
    assert_eq!(trust.passed(&RecordId([9; 32])), None);
    let mut later = grant(5, site());
    later.not_before = Timestamp(NOW.0 + 500);
    let id = mesh.act(1, RecordKind::GRANT, &later);
    assert_eq!(mesh.trust().handshake(&key(5), Timestamp(NOW.0 + 499), false), Handshake::Refused);
    assert_eq!(mesh.trust().handshake(&key(5), Timestamp(NOW.0 + 500), false), Handshake::Full(id));
}
