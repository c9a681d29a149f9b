//! The bytes of a value: a frozen base, then numbered fields. No state.
//!
//! ```text
//! value = base · field*            in ascending order of their numbers; a field at its default is left out
//! field = tag · length · content   tag = 2 × number, plus 1 if the field is critical
//! ```
//!
//! Whether bytes are a value depends on the base and on this frame, never on a field's content. So versions that know
//! different fields agree on which records count. Content that can't be read is treated like an unknown field.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::canonical::{self, NotCanonical};

/// The level of kinds, fields and rules that a version understands. A release that adds any raises
/// [`FormatLevel::CURRENT`] by one, except for an optional field that no view reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FormatLevel(pub u32);

impl FormatLevel {
    /// Values without numbered fields. A site that states no level reads this one.
    pub const FIRST: Self = Self(1);
    /// Values may have numbered fields.
    pub const NUMBERED_FIELDS: Self = Self(2);
    /// Cuts remove records from the set.
    pub const CUTS: Self = Self(3);
    /// Replication rules select by versions, age and platforms.
    pub const RULE_SELECTION: Self = Self(4);
    /// Renewals replace most grants, rank matters only among authorities, and a directory confirms its people at once.
    pub const RENEWALS: Self = Self(5);
    /// The lowest level of a mesh. Records of lower levels are still read, but no site that reads less is a peer.
    pub const FLOOR: Self = Self::RENEWALS;
    /// The level this version reads.
    pub const CURRENT: Self = Self::RENEWALS;
}

impl fmt::Display for FormatLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A field's number, and whether the field is critical.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FieldTag(u32);

impl FieldTag {
    /// A field that an older site may ignore.
    #[must_use]
    pub const fn optional(number: u16) -> Self {
        Self(2 * number as u32)
    }

    /// A field that restricts access. A site that does not know it takes the strictest reading of the value.
    #[must_use]
    pub const fn critical(number: u16) -> Self {
        Self(2 * number as u32 + 1)
    }

    /// Whether the field is critical.
    #[must_use]
    pub const fn is_critical(self) -> bool {
        self.0 % 2 == 1
    }
}

/// The numbered fields a type declares, each with the level from which it may be written.
pub type DeclaredFields = &'static [(FieldTag, FormatLevel)];

/// Whether the numbers ascend from 1 and every level has numbered fields and is read by this version.
pub(crate) const fn are_sound(mut fields: DeclaredFields) -> bool {
    let mut last = 0;
    while let [(tag, level), rest @ ..] = fields {
        if tag.0 / 2 <= last || level.0 < FormatLevel::NUMBERED_FIELDS.0 || level.0 > FormatLevel::CURRENT.0 {
            return false;
        }
        (last, fields) = (tag.0 / 2, rest);
    }
    true
}

/// Numbered fields with their encoded content.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NumberedFields(pub(super) BTreeMap<FieldTag, Vec<u8>>);

impl NumberedFields {
    /// Reads the bytes after a base.
    pub(crate) fn read(mut bytes: &[u8]) -> Result<Self, NotCanonical> {
        let mut fields = BTreeMap::new();
        while !bytes.is_empty() {
            let ((tag, content), rest): ((FieldTag, Vec<u8>), _) = canonical::take(bytes)?;
            if tag < FieldTag::optional(1) || fields.last_key_value().is_some_and(|(last, _)| *last >= tag) {
                return Err(NotCanonical("numbered fields"));
            }
            fields.insert(tag, content);
            bytes = rest;
        }
        Ok(Self(fields))
    }

    /// Appends the fields to a base.
    pub(crate) fn after(&self, mut base: Vec<u8>) -> Vec<u8> {
        base.extend(self.0.iter().flat_map(|field| canonical::encode(&field)));
        base
    }

    /// Adds a field, unless it has its default.
    #[must_use]
    pub fn with<T: Serialize + Default + PartialEq>(mut self, tag: FieldTag, content: &T) -> Self {
        if *content != T::default() {
            self.0.insert(tag, canonical::encode(content));
        }
        self
    }

    /// Removes a field and returns its content. An absent field gives the default; so does an unreadable one, which stays.
    pub fn take<T: Serialize + DeserializeOwned + Default + PartialEq>(&mut self, tag: FieldTag) -> T {
        let content = self.0.get(&tag).and_then(|bytes| canonical::decode::<T>(bytes).ok());
        let Some(content) = content.filter(|content| *content != T::default()) else { return T::default() };
        self.0.remove(&tag);
        content
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether any is critical.
    #[must_use]
    pub fn has_critical(&self) -> bool {
        self.0.keys().any(|tag| tag.is_critical())
    }
}

/// The encoding of a type as a record value. The macro `layout!` implements it.
pub trait ValueLayout: Sized {
    /// Its numbered fields.
    const FIELDS: DeclaredFields;

    /// Its numbered fields that differ from their defaults, added to `others`.
    fn numbered(&self, others: NumberedFields) -> NumberedFields;

    /// Its bytes, including fields that this version does not know.
    fn encode_with(&self, unknown: NumberedFields) -> Vec<u8>;

    /// Decodes the value as written. Also returns the fields that this version cannot read.
    fn decode(bytes: &[u8]) -> Result<(Self, NumberedFields), NotCanonical>;

    /// Its bytes.
    fn to_bytes(&self) -> Vec<u8> {
        self.encode_with(NumberedFields::default())
    }
}

/// Lays a struct out. Every field of the struct has to be named, or it does not compile.
///
/// ```text
/// layout!(Label {
///     base: [id, name];                  // frozen; empty for a new kind
///     1 => icon, level 2, optional;
///     2 => locked, level 3, critical;
/// });
/// ```
macro_rules! layout {
    ($type:ty {
        base: [$($base:ident),*] $(then $hash:ident)?;
        $($number:literal => $field:ident, level $level:literal, $weight:ident;)*
    }) => {
        const _: () = {
            use $crate::canonical::{self, NotCanonical};
            use $crate::record::layout as format;

            assert!(
                format::are_sound(<$type as format::ValueLayout>::FIELDS),
                "field numbers must ascend from 1, and levels lie between 2 and FormatLevel::CURRENT"
            );

            impl format::ValueLayout for $type {
                const FIELDS: format::DeclaredFields =
                    &[$((format::FieldTag::$weight($number), format::FormatLevel($level))),*];

                fn numbered(&self, others: format::NumberedFields) -> format::NumberedFields {
                    others$(.with(format::FieldTag::$weight($number), &self.$field))*
                }

                fn encode_with(&self, unknown: format::NumberedFields) -> Vec<u8> {
                    let fields = self.numbered(unknown);
                    let base = canonical::encode(&($(&self.$base,)*));
                    $(let base = format::put_hash(base, self.$hash, &fields);)?
                    fields.after(base)
                }

                fn decode(bytes: &[u8]) -> Result<(Self, format::NumberedFields), NotCanonical> {
                    let (($($base,)*), rest) = canonical::take(bytes).map_err(|_| NotCanonical(stringify!($type)))?;
                    $(let ($hash, rest) = format::take_hash(rest)?;)?
                    #[allow(unused_mut, reason = "a type may have no numbered fields")]
                    let mut fields = format::NumberedFields::read(rest)?;
                    $(let $field = fields.take(format::FieldTag::$weight($number));)*
                    Ok((Self { $($base,)* $($hash,)? $($field,)* }, fields))
                }
            }
        };
    };
}
pub(crate) use layout;

type Hash = [u8; 32];

/// A user's base may end with a bare hash, which only the length reveals. Before numbered fields the 32 bytes are
/// therefore always written, followed by a byte that says whether they count.
pub(crate) fn put_hash(mut base: Vec<u8>, hash: Option<Hash>, fields: &NumberedFields) -> Vec<u8> {
    if fields.is_empty() {
        base.extend(hash.iter().flatten());
    } else {
        base.extend(hash.unwrap_or_default());
        base.push(hash.is_some().into());
    }
    base
}

/// Reads what [`put_hash`] wrote.
pub(crate) fn take_hash(bytes: &[u8]) -> Result<(Option<Hash>, &[u8]), NotCanonical> {
    match bytes.split_first_chunk::<32>() {
        None if bytes.is_empty() => Ok((None, bytes)),
        Some((hash, [])) => Ok((Some(*hash), &[])),
        Some((hash, [1, fields @ ..])) if !fields.is_empty() => Ok((Some(*hash), fields)),
        Some((hash, [0, fields @ ..])) if !fields.is_empty() && *hash == [0; 32] => Ok((None, fields)),
        Some(_) | None => Err(NotCanonical("a password's commitment")),
    }
}
