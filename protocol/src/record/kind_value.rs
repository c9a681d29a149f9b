//! The rules that each kind of value defines, and the generic logic built on them.

use super::value::Value;
use super::{FormatLevel, MAX_VALUE, NumberedFields, RecordKind, ValueLayout};
use crate::canonical::NotCanonical;

/// Ties a type to its kind. Generated from the list of kinds.
pub trait OfKind: Sized {
    /// The kind whose records hold this type.
    const KIND: RecordKind;

    /// Wraps it.
    fn into_value(self) -> Value;

    /// Unwraps it; `None` for a value of another kind.
    fn from_value(value: Value) -> Option<Self>;
}

/// The rules of one kind of value. All sites must apply the same rules, so a released rule never changes.
pub trait KindValue: ValueLayout + Clone {
    /// The level of the mesh from which the kind may be written.
    const SINCE: FormatLevel;

    /// Whether a site may drop the large values of superseded versions.
    const TRIMMABLE: bool;

    /// Whether a delete beats a concurrent edit. True for every kind that grants access.
    const DELETE_WINS: bool;

    /// Whether a new version is an edit, which keeps the unknown fields of the versions it follows. Otherwise every
    /// version is a statement of its own, like a push.
    const EDITED: bool;

    /// Returns the value in force while two versions conflict.
    #[must_use]
    fn stricter(earlier: Self, later: Self) -> Self;

    /// Returns the value in force if it has a critical field that this version cannot read. The result withholds
    /// access, but must not void or delete manifests: an upgrade must be able to restore everything.
    #[must_use]
    fn strictest(self) -> Self;

    /// Whether the value stands for a delete. Only tags, manifests and projects have such values.
    fn deletes(&self) -> bool {
        false
    }

    /// Decodes the value as this version must act on it.
    fn from_bytes(bytes: &[u8]) -> Result<Self, NotCanonical> {
        let (value, unknown) = Self::decode(bytes)?;
        Ok(if unknown.has_critical() { value.strictest() } else { value })
    }
}

/// An edit would lose or distort fields that only a newer version knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NeedsNewerVersion;

/// Merges conflicting heads, given in ascending rank. `None` is a delete.
pub(super) fn settle<T: KindValue + OfKind>(heads: Vec<Option<Value>>) -> Option<Value> {
    let count = heads.len();
    let values: Vec<T> =
        heads.into_iter().flatten().filter_map(T::from_value).filter(|value| !value.deletes()).collect();
    if T::DELETE_WINS && values.len() < count {
        return None;
    }
    values.into_iter().reduce(T::stricter).map(T::into_value)
}

/// The level that a value needs, as far as this version can tell.
pub(super) fn level<T: KindValue>(bytes: Option<&[u8]>) -> FormatLevel {
    let Some(Ok((value, unknown))) = bytes.map(T::decode) else { return T::SINCE };
    let declared = |tag| T::FIELDS.iter().find(|(known, _)| *known == tag).map(|(_, level)| *level);
    let tags = value.numbered(unknown).0.into_keys();
    tags.map(|tag| declared(tag).unwrap_or(FormatLevel::NUMBERED_FIELDS)).fold(T::SINCE, Ord::max)
}

/// Returns an edit with the unknown fields of the heads it follows, given in descending rank. `None` if there are none
/// to add.
pub(super) fn carry_over<T: KindValue>(
    edit: &[u8],
    heads: impl Iterator<Item = impl AsRef<[u8]>>,
) -> Result<Option<Vec<u8>>, NeedsNewerVersion> {
    let Some(Ok((value, mut fields))) = T::EDITED.then(|| T::decode(edit)) else { return Ok(None) };
    let mut carried = NumberedFields::default();
    for (tag, content) in heads.filter_map(|head| T::decode(head.as_ref()).ok()).flat_map(|(_, unknown)| unknown.0) {
        if fields.0.contains_key(&tag) {
            continue;
        }
        // The edit was based on the strictest reading, even if the field is known and only its content is unreadable.
        // Writing it would replace the real value everywhere.
        if tag.is_critical() && !value.deletes() {
            return Err(NeedsNewerVersion);
        }
        if tag.is_critical() || T::FIELDS.iter().all(|(known, _)| *known != tag) {
            carried.0.entry(tag).or_insert(content);
        }
    }
    if carried.is_empty() {
        return Ok(None);
    }
    fields.0.append(&mut carried.0);
    let bytes = value.encode_with(fields);
    if bytes.len() > MAX_VALUE { Err(NeedsNewerVersion) } else { Ok(Some(bytes)) }
}
