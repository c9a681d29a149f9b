//! The hello is no way around the limit on records about trust.

use ::mesh::hello::HandshakeResult;
use mesh::hello::Admission as _;
use protocol::record::{HybridTime, Incarnation, Position, RecordDraft, ScopeId, StoredRecord, ValueLayout as _};
use site::admission::SiteAdmission;

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_grant_shown_in_a_hello_is_stored_only_if_an_authority_signed_it() {
    let calendar = Calendar::new();
    let first = Running::start(&calendar, None).await;
    let shop = Running::start(&calendar, Some(first.invite("shop", false).await)).await;
    let (store, site) = (Arc::clone(&first.node.handles.store), Arc::downgrade(&first.node.handles.site));
    let admission = SiteAdmission { store, site, clock: Arc::clone(&first.env.clock) };
    let guest = NodeSecret::from_seed([7; 32]).key();
    let value = Grant::of_first_site(guest, "guest".into(), calendar.now()).to_bytes();
    for (signer, counts) in [(&shop, false), (&first, true)] {
        let draft = RecordDraft {
            scope: ScopeId::trust(&admission.mesh()),
            time: HybridTime::at(calendar.now()),
            kind: RecordKind::GRANT,
            key: RecordKey::hash(&guest.0),
            value: Some(&value),
            position: Position { incarnation: Incarnation(7), seq: 1 },
            grant: signer.grant(),
            actor: "test",
            prev: Vec::new(),
        };
        let record = draft.sign(&signer.node.storage.secret).unwrap();
        let (id, mut chain) = (record.id(), signer.node.handles.store.meta().membership().chain.clone());
        chain.push(StoredRecord { record, value: Some(value.as_slice().into()) });
        assert_eq!(matches!(admission.evaluate(guest, chain).await.unwrap(), HandshakeResult::Full(_)), counts);
        assert_eq!(admission.store.meta().held_records(vec![id]).unwrap().len(), usize::from(counts));
    }
    drop(admission);
    shop.stop().await;
    first.stop().await;
}
