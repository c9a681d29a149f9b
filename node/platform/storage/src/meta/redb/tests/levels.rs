//! Opening a store that another version wrote.

use protocol::record::{FieldTag, FormatLevel, NumberedFields, RecordKey, RecordKind, ValueLayout as _};
use protocol::trust::{LevelRefusal, LevelStatement};

use super::super::PROGRAM_SETTING;
use super::super::writing::Writing;
use super::*;
use crate::meta::entry;
use crate::meta::rows::EntryRow;

#[tokio::test]
async fn values_with_numbered_fields_are_read_again_by_another_version() {
    let disk = MemoryDisk::default();
    let node = Node::open(&disk);
    let topic =
        Topic { scope: ScopeId::mesh_wide(&author().mesh()), kind: RecordKind::LABEL, key: RecordKey::named("1") };
    let label = Value::Label(Default::default());
    let bytes = label.encode_with(NumberedFields::default().with(FieldTag::optional(900), &true));
    node.meta.write_trust_record(topic.clone(), Some(bytes), Timestamp(0), act(), None).await.unwrap();
    let read_differently = move |writing: &mut Writing<'_>| {
        let row: EntryRow = writing.tables.entries.promised(&entry::key(&topic))?;
        writing.tables.entries.put(&entry::key(&topic), &EntryRow { value: None, ..row })
    };
    node.meta.write(read_differently).await.unwrap();
    node.meta.put_setting(PROGRAM_SETTING, env!("CARGO_PKG_VERSION").into()).await.unwrap();
    node.close().await;
    let node = Node::open(&disk);
    assert_eq!(node.meta.entries(0, 10).unwrap()[0].value, Some(label));
    node.close().await;
}

#[tokio::test]
async fn a_downgrade_is_refused_once_the_newer_level_was_written() {
    let reads = FormatLevel(FormatLevel::CURRENT.0 + 1);
    let disk = MemoryDisk::default();
    for (serial, wrote) in [(1, FormatLevel::CURRENT), (2, reads)] {
        let node = Node::open(&disk);
        let topic = Topic {
            scope: ScopeId::trust(&author().mesh()),
            kind: RecordKind::LEVEL,
            key: RecordKey::hash(&author().key().0),
        };
        let statement = LevelStatement { serial, reads, wrote }.to_bytes();
        node.meta.write_trust_record(topic, Some(statement), Timestamp(0), act(), None).await.unwrap();
        node.close().await;
    }
    assert!(
        matches!(Node::try_open(&disk, PATH), Err(MetaError::Level(LevelRefusal::TooOld(level))) if level == reads)
    );
}
