//! Compatibility tests between versions that know more and fewer fields.

use proptest::prelude::*;

use super::golden::{bytes, rows};
use super::governed::{Quota, User};
use super::kind_value::{NeedsNewerVersion, carry_over, level};
use super::layout::layout;
use super::value::Value;
use super::{FieldTag, FormatLevel, KindValue, MAX_VALUE, NumberedFields, RecordKind, ValueLayout};
use crate::Timestamp;

/// A quota as a later version might have it.
#[derive(Clone, Debug, Default, PartialEq)]
struct LaterQuota {
    bytes: Option<u64>,
    updated: Timestamp,
    note: String,
    most_tags: u32,
}

layout!(LaterQuota {
    base: [bytes, updated];
    900 => note, level 2, optional;
    901 => most_tags, level 2, critical;
});

impl KindValue for LaterQuota {
    const SINCE: FormatLevel = FormatLevel::FIRST;
    const TRIMMABLE: bool = true;
    const DELETE_WINS: bool = false;
    const EDITED: bool = true;

    fn stricter(_: Self, later: Self) -> Self {
        later
    }

    fn strictest(self) -> Self {
        Self { bytes: Some(0), ..self }
    }
}

fn later(limit: u64, note: &str, most_tags: u32) -> LaterQuota {
    LaterQuota { bytes: Some(limit), updated: Timestamp(0), note: note.into(), most_tags }
}

fn field(tag: FieldTag) -> NumberedFields {
    NumberedFields::default().with(tag, &true)
}

#[test]
fn numbered_fields_follow_the_base_and_need_their_level_only_when_set() {
    for (value, words, needed) in [
        (later(9, "", 0), "01 09 00", 1),
        (later(9, "n", 0), "01 09 00  88 0e 02 'n", 2),
        (later(9, "n", 7), "01 09 00  88 0e 02 'n  8b 0e 01 07", 2),
    ] {
        assert_eq!(value.to_bytes(), bytes(words));
        assert_eq!(LaterQuota::from_bytes(&bytes(words)), Ok(value));
        assert_eq!(level::<LaterQuota>(Some(&bytes(words))), FormatLevel(needed));
    }
    for (verifier, words) in [(None, "00*9 00*32 00 88 0e 01 01"), (Some([3; 32]), "00*9 03*32 01 88 0e 01 01")] {
        assert_eq!(User { verifier, ..User::default() }.encode_with(field(FieldTag::optional(900))), bytes(words));
    }
}

#[test]
fn a_new_kind_needs_no_base() {
    #[derive(Debug, PartialEq)]
    struct Hook {
        url: String,
    }
    layout!(Hook { base: []; 1 => url, level 2, optional; });
    for (url, words) in [("", ""), ("u", "02 02 'u")] {
        let hook = Hook { url: url.into() };
        assert_eq!(hook.to_bytes(), bytes(words));
        assert_eq!(Hook::decode(&bytes(words)).unwrap().0, hook);
    }
}

#[test]
fn both_versions_agree_on_which_bytes_are_a_value() {
    for (tail, limit, what) in [
        ("00 00", None, "number 0"),
        ("04 00 02 00", None, "descending"),
        ("02 00 02 00", None, "twice"),
        ("82 00 00", None, "a padded tag"),
        ("02 05 00", None, "cut short"),
        ("88 0e 01 ff", Some(9), "unreadable content"),
        ("88 0e 01 00", Some(9), "a default written out"),
        ("8b 0e 01 ff", Some(0), "unreadable critical content"),
    ] {
        let bytes = bytes(&format!("01 09 00 {tail}"));
        assert_eq!(Quota::from_bytes(&bytes).ok().and_then(|quota| quota.bytes), limit, "{what}");
        assert_eq!(LaterQuota::from_bytes(&bytes).ok().and_then(|quota| quota.bytes), limit, "{what}");
    }
}

#[test]
fn every_kind_ignores_an_unknown_optional_field_of_any_length() {
    for (kind, value, _) in rows() {
        for length in 1..40 {
            let unknown = NumberedFields::default().with(FieldTag::optional(900), &"x".repeat(length));
            let bytes = value.encode_with(unknown.clone());
            assert_eq!(Value::read(kind, &bytes).as_ref(), Ok(&value));
            assert_eq!(Value::decode(kind, &bytes), Ok((value.clone(), unknown)));
        }
    }
}

#[test]
fn an_unknown_critical_field_withholds_access() {
    let strictest = |kind| {
        let (_, value, _) = rows().into_iter().find(|row| row.0 == kind).unwrap();
        (Value::read(kind, &value.encode_with(field(FieldTag::critical(900)))).unwrap(), value)
    };
    for (kind, words) in [
        (
            RecordKind::GRANT,
            "aa*32 'shop 01 'k 'v 08 00 01 'p 01 02 cc*32 02 00 03 00 04 00 05 00 06 00 07 00 01 02 05 00 03",
        ),
        (RecordKind::SUSPENSION, "aa*32 00 01 08 09"),
        (RecordKind::PROJECT, "'app 06*16 00 00 00 05 00 00 00 00 00 05 00"),
        (RecordKind::TAG, "00 02 01"),
        (RecordKind::DENIAL, "01 'why"),
        (RecordKind::USER, "07 02 00 01 'e 'r 'c 05 ac 02"),
        (RecordKind::GROUP, "07 02 00 00 05 ac 02"),
        (RecordKind::MEMBER, "07 01 00 05 ac 02"),
        (RecordKind::ROBOT, "07 02 00 01 01 09 01 08 03*32 'd 'c 05 ac 02"),
        (RecordKind::ROLE, "07 00 'd 05 ac 02"),
        (RecordKind::ROBOT_RIGHTS, "07 05 00"),
        (RecordKind::QUOTA, "01 00 ac 02"),
        (RecordKind::UPSTREAM, "07 'n 'k 'u 'd 00 'c 00 00 00 01 02 01 03 01 04 05 ac 02"),
    ] {
        assert_eq!(Ok(strictest(kind).0), Value::read(kind, &bytes(words)));
    }
    for kind in [RecordKind::MANIFEST, RecordKind::ENDORSEMENT, RecordKind::REVOCATION, RecordKind::FAREWELL] {
        let (read, written) = strictest(kind);
        assert_eq!(read, written, "no content may be lost");
    }
}

#[test]
fn an_edit_keeps_the_fields_that_its_author_does_not_know() {
    let edit = later(5, "", 0).to_bytes();
    let after = |heads: &[LaterQuota]| carry_over::<Quota>(&edit, heads.iter().map(LaterQuota::to_bytes));
    assert_eq!(after(&[later(9, "", 0)]), Ok(None));
    assert_eq!(after(&[later(9, "", 0), later(9, "a", 0), later(9, "b", 0)]), Ok(Some(later(5, "a", 0).to_bytes())));
    assert_eq!(after(&[later(9, "", 7)]), Err(NeedsNewerVersion));
    assert_eq!(after(&[later(9, &"x".repeat(MAX_VALUE), 0)]), Err(NeedsNewerVersion));
    let heads = [later(9, "a", 7).to_bytes()];
    assert_eq!(
        carry_over::<LaterQuota>(&edit, heads.iter()),
        Ok(None),
        "a version that knows the fields can clear them"
    );
}

#[test]
fn a_known_field_with_unreadable_content_blocks_an_edit_if_it_is_critical() {
    for (tail, expected) in [("88 0e 01 ff", Ok(None)), ("8b 0e 01 ff", Err(NeedsNewerVersion))] {
        let heads = [bytes(&format!("01 09 00 {tail}"))];
        for edit in [later(5, "", 0), later(5, "n", 7)] {
            assert_eq!(carry_over::<LaterQuota>(&edit.to_bytes(), heads.iter()), expected, "{tail}");
        }
    }
}

proptest! {
    #[test]
    fn any_tail_is_refused_or_written_back_unchanged(row in prop::sample::select(rows()), tail in prop::collection::vec(0..5_u8, 0..6)) {
        let bytes = [row.2, tail].concat();
        if let Ok((value, unknown)) = Value::decode(row.0, &bytes) {
            prop_assert_eq!(value.encode_with(unknown), bytes);
        }
    }
}
