//! Fuzz targets for records and their values.

use protocol::record::value::Value;
use protocol::record::{
    FORMAT, MAX_ACTOR, MAX_KEY, MAX_PREV, MAX_VALUE, Record, RecordDraft, RecordId, RecordKey, RecordKind,
    UnverifiedRecord,
};

/// A record survives a round trip, keeps its limits, and is never accepted without a valid signature.
pub fn record(data: &[u8]) {
    let Ok(parcel) = UnverifiedRecord::parse(data.to_vec()) else {
        assert!(Record::stored(data.to_vec()).is_none(), "what a peer may not send is not read from the disk either");
        return;
    };
    let id = parcel.id();
    assert_eq!(id, RecordId::of(&data[..data.len() - 64]), "the name is the hash of the header");
    let stored = Record::stored(data.to_vec()).unwrap_or_else(|| panic!("{id} can't be read back"));
    assert_eq!(stored.as_bytes(), data);
    assert_eq!(stored.id(), id);
    assert!(stored.value().is_none_or(|value| value.len as usize <= MAX_VALUE));
    if let Some(body) = stored.body() {
        assert!(body.key.as_bytes().len() <= MAX_KEY && body.actor.len() <= MAX_ACTOR && body.prev.len() <= MAX_PREV);
        assert!(body.prev.windows(2).all(|pair| pair[0] < pair[1]) && body.position.seq > 0);
        if let Some((repository, tag)) = body.key.as_tag() {
            assert_eq!(RecordKey::tag(&repository, &tag), body.key);
        }
        if let Some((repository, digest)) = body.key.as_manifest() {
            assert_eq!(RecordKey::manifest(&repository, &digest), body.key);
        }
        // Signed by us, the same fields make a valid record: parsing and writing agree about the limits.
        let secret = protocol::identity::NodeSecret::from_seed([1; 32]);
        let draft = RecordDraft {
            scope: stored.scope(),
            time: stored.time(),
            kind: body.kind,
            key: body.key.clone(),
            value: None,
            position: body.position,
            grant: body.grant,
            actor: &body.actor,
            prev: body.prev.clone(),
        };
        let own = draft.sign(&secret).unwrap_or_else(|error| panic!("{id} can't be written by us: {error}"));
        assert_eq!(own.body(), stored.body(), "format {FORMAT}");
        assert!(UnverifiedRecord::parse(own.as_bytes().to_vec()).and_then(UnverifiedRecord::open).is_ok());
    }
    if let Ok(record) = parcel.open() {
        let key = record.author();
        let signature = data.last_chunk().map(|bytes| protocol::identity::Signature(*bytes));
        assert!(signature.is_some_and(|signature| protocol::identity::verify(&key, &id.0, &signature)));
    }
}

/// A value survives a round trip. The first two bytes choose the kind.
pub fn value(data: &[u8]) {
    let Some((kind, bytes)) = data.split_first_chunk::<2>() else { return };
    let Ok((value, unknown)) = Value::decode(RecordKind(u16::from_le_bytes(*kind)), bytes) else { return };
    assert_eq!(value.encode_with(unknown), bytes, "{value:?}");
}
