//! An adapter that lets the types of `oci-spec` parse what clients really push.
//!
//! Those types follow the specification strictly. This adapter sits between them and the JSON parser, builds no
//! document tree, and relaxes three rules:
//!
//! - A list that is `null`, or absent `layers`, is an empty list, as in Go.
//! - Members that a registry does not act on (`platform`, `urls`, `data`) are skipped, whatever they hold.
//! - An array may replace an object, with the members in order. Stored manifests may have that form.

use std::fmt;

use serde::de::value::SeqDeserializer;
use serde::de::{
    self, DeserializeOwned, DeserializeSeed, Deserializer, IgnoredAny, IntoDeserializer, MapAccess, SeqAccess, Visitor,
};

type MemberNames = &'static [&'static str];

/// The members read from a manifest or index.
const MANIFEST: MemberNames = &[
    "schemaVersion",
    "mediaType",
    "artifactType",
    "config",
    "layers",
    "manifests",
    "subject",
    "annotations",
    "fsLayers",
    "signatures",
];

/// The members read from a descriptor.
const DESCRIPTOR: MemberNames = &["mediaType", "digest", "size", "artifactType", "annotations"];

/// Reads a manifest or index from a body that is known to be one JSON document.
pub(super) fn read<T: DeserializeOwned>(body: &[u8]) -> serde_json::Result<T> {
    T::deserialize(Lenient(&mut serde_json::Deserializer::from_slice(body)))
}

/// Wraps each part of serde that leads to a nested value, so that the adapter reaches descriptors.
struct Lenient<T>(T);

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Lenient<D> {
    type Error = D::Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.0.deserialize_any(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.0.deserialize_option(Lenient(visitor))
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.0.deserialize_any(Lenient(visitor))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: MemberNames,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        let names = if fields.contains(&"digest") { DESCRIPTOR } else { MANIFEST };
        self.0.deserialize_any(ObjectVisitor { visitor, names })
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf unit unit_struct newtype_struct tuple
        tuple_struct map enum identifier ignored_any
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Lenient<S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<S::Value, D::Error> {
        self.0.deserialize(Lenient(from))
    }
}

impl<'de, A: SeqAccess<'de>> SeqAccess<'de> for Lenient<A> {
    type Error = A::Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, A::Error> {
        self.0.next_element_seed(Lenient(seed))
    }
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Lenient<V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.expecting(f)
    }

    fn visit_none<E: de::Error>(self) -> Result<V::Value, E> {
        self.0.visit_none()
    }

    fn visit_some<D: Deserializer<'de>>(self, from: D) -> Result<V::Value, D::Error> {
        self.0.visit_some(Lenient(from))
    }

    fn visit_unit<E: de::Error>(self) -> Result<V::Value, E> {
        self.0.visit_seq(SeqDeserializer::new(std::iter::empty::<()>()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<V::Value, A::Error> {
        self.0.visit_seq(Lenient(list))
    }
}

/// Visits a manifest, an index or a descriptor.
struct ObjectVisitor<V> {
    visitor: V,
    names: MemberNames,
}

impl<'de, V: Visitor<'de>> Visitor<'de> for ObjectVisitor<V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<V::Value, A::Error> {
        self.visitor.visit_map(ByName { map: Some(map), names: self.names, lacks_layers: self.names == MANIFEST })
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<V::Value, A::Error> {
        self.visitor.visit_map(ByPosition { list, names: self.names.iter() })
    }
}

/// The wanted members of an object, then `layers: null` if it had none.
struct ByName<A> {
    /// `None` after its last member.
    map: Option<A>,
    names: MemberNames,
    lacks_layers: bool,
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for ByName<A> {
    type Error = A::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, A::Error> {
        while let Some(map) = &mut self.map
            && let Some(name) = map.next_key::<String>()?
        {
            if self.names.contains(&name.as_str()) {
                self.lacks_layers &= name != "layers";
                return seed.deserialize(name.into_deserializer()).map(Some);
            }
            map.next_value::<IgnoredAny>()?;
        }
        self.map = None;
        std::mem::take(&mut self.lacks_layers).then(|| seed.deserialize("layers".into_deserializer())).transpose()
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        match &mut self.map {
            Some(map) => map.next_value_seed(Lenient(seed)),
            None => Lenient(seed).deserialize(().into_deserializer()),
        }
    }
}

/// The elements of an array as members. Members beyond its end are `null`.
struct ByPosition<A> {
    list: A,
    names: std::slice::Iter<'static, &'static str>,
}

impl<'de, A: SeqAccess<'de>> MapAccess<'de> for ByPosition<A> {
    type Error = A::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, A::Error> {
        self.names.next().map(|name| seed.deserialize((*name).into_deserializer())).transpose()
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        let mut seed = LentSeed(Some(Lenient(seed)));
        match self.list.next_element_seed(&mut seed)? {
            Some(value) => Ok(value),
            None => seed.deserialize(().into_deserializer()),
        }
    }
}

/// A seed that remains available if the list has already ended.
struct LentSeed<S>(Option<S>);

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for &mut LentSeed<S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<S::Value, D::Error> {
        self.0.take().ok_or_else(|| de::Error::custom("a member was read twice"))?.deserialize(from)
    }
}
