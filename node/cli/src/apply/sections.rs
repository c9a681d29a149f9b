//! Reads the sections of governed kinds out of a file for `apply`. Their keys come from the list of kinds, so no derive
//! can name them; and `#[serde(flatten)]` would lose the line of an error and accept unknown keys.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::marker::PhantomData;

use api_types::placement::TypedAmount;
use resources::{FieldInput, KindCommands, KindSpec, read_rate, read_size};
use serde::de::{DeserializeSeed, Error, IntoDeserializer, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};

use super::plan::Fields;
use crate::governed::kinds;

/// The items of each section, as written.
pub(super) type Sections = BTreeMap<&'static KindSpec, Option<Vec<Fields>>>;

/// A map with the keys of `T`, and the sections of the kinds that live in a project or in the system.
#[derive(Debug)]
pub(super) struct WithSections<T, const IN_PROJECT: bool>(pub(super) T, pub(super) Sections);

impl<'de, T: Deserialize<'de>, const IN_PROJECT: bool> Deserialize<'de> for WithSections<T, IN_PROJECT> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(OuterMap::<T, IN_PROJECT>(PhantomData))
    }
}

struct OuterMap<T, const IN_PROJECT: bool>(PhantomData<T>);

impl<'de, T: Deserialize<'de>, const IN_PROJECT: bool> Visitor<'de> for OuterMap<T, IN_PROJECT> {
    type Value = WithSections<T, IN_PROJECT>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
        let mut splitter = Splitter { map, in_project: IN_PROJECT, keys: Vec::new(), sections: Sections::new() };
        Ok(WithSections(T::deserialize(&mut splitter)?, splitter.sections))
    }
}

/// Forwards a map to a derived struct, and extracts the sections.
struct Splitter<A> {
    map: A,
    in_project: bool,
    keys: Vec<&'static str>,
    sections: Sections,
}

impl<'de, A: MapAccess<'de>> Deserializer<'de> for &mut Splitter<A> {
    type Error = A::Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, A::Error> {
        visitor.visit_map(self)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, A::Error> {
        self.keys = fields.iter().copied().chain(kinds(self.in_project).map(|(_, kind)| kind.section)).collect();
        visitor.visit_map(self)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct newtype_struct
        seq tuple tuple_struct map enum identifier ignored_any
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Splitter<A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, A::Error> {
        while let Some(key) = self.map.next_key_seed(KnownKey(&self.keys))? {
            let Some((spec, commands)) = kinds(self.in_project).find(|(_, kind)| kind.section == key) else {
                return seed.deserialize(key.into_deserializer()).map(Some);
            };
            if self.sections.insert(spec, self.map.next_value_seed(SectionOf(commands))?).is_some() {
                return Err(Error::duplicate_field(key));
            }
        }
        Ok(None)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.map.next_value_seed(seed)
    }
}

/// Makes a visitor its own seed.
macro_rules! seed {
    ($visitor:ty, $method:ident) => {
        impl<'de> DeserializeSeed<'de> for $visitor {
            type Value = <Self as Visitor<'de>>::Value;

            fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
                deserializer.$method(self)
            }
        }
    };
}

struct KnownKey<'a>(&'a [&'static str]);
seed!(KnownKey<'_>, deserialize_identifier);

impl Visitor<'_> for KnownKey<'_> {
    type Value = &'static str;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a key")
    }

    fn visit_str<E: Error>(self, key: &str) -> Result<&'static str, E> {
        // serde wants a static list. The command ends with this error, so the list is leaked once.
        self.0.iter().copied().find(|known| *known == key).ok_or_else(|| E::unknown_field(key, self.0.to_vec().leak()))
    }
}

struct SectionOf(&'static KindCommands);
seed!(SectionOf, deserialize_option);

impl<'de> Visitor<'de> for SectionOf {
    type Value = Option<Vec<Fields>>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a list of {}", self.0.section)
    }

    fn visit_none<E: Error>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_seq(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| list.next_element_seed(ItemOf(self.0)).transpose()).collect::<Result<_, _>>().map(Some)
    }
}

struct ItemOf(&'static KindCommands);
seed!(ItemOf, deserialize_map);

impl<'de> Visitor<'de> for ItemOf {
    type Value = Fields;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the fields of one {}", self.0.word)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Fields, A::Error> {
        let fields = || self.0.fields.iter().filter(|field| !field.input.is_secret());
        let mut keys = vec!["name"];
        keys.extend(self.0.presets.map(|_| "preset").into_iter().chain(fields().map(|field| field.key)));
        let mut item = Fields::new();
        while let Some(key) = map.next_key_seed(KnownKey(&keys))? {
            let input = fields().find(|field| field.key == key).map_or(FieldInput::Text(""), |field| field.input);
            if item.insert(key.to_owned(), value(input, &mut map)?).is_some() {
                return Err(Error::duplicate_field(key));
            }
        }
        item.retain(|_, value| !value.is_null());
        // Where an update may be partial, so may a file.
        let required = fields().filter(|field| field.required && self.0.sends_whole).map(|field| field.key);
        let missing = std::iter::once("name").chain(required).find(|key| !item.contains_key(*key));
        missing.map_or(Ok(item), |key| Err(Error::missing_field(key)))
    }
}

/// A number of bytes, written as a number or with a unit.
fn amount<'de, A: MapAccess<'de>>(map: &mut A, read: fn(&str) -> Option<u64>, form: &str) -> Result<Value, A::Error> {
    let number = |amount| match amount {
        TypedAmount::Number(number) => Ok(number),
        TypedAmount::Text(text) => read(&text).ok_or_else(|| Error::custom(format!("{text:?} is not {form}"))),
    };
    Ok(json!(map.next_value::<Option<TypedAmount>>()?.map(number).transpose()?))
}

fn value<'de, A: MapAccess<'de>>(input: FieldInput, map: &mut A) -> Result<Value, A::Error> {
    Ok(match input {
        FieldInput::Set(_) | FieldInput::Permissions => json!(map.next_value::<Option<BTreeSet<String>>>()?),
        FieldInput::Switch => json!(map.next_value::<Option<bool>>()?),
        FieldInput::Count => json!(map.next_value::<Option<u32>>()?),
        FieldInput::Bytes => amount(map, read_size, "a size such as 50GB")?,
        FieldInput::Rate => amount(map, read_rate, "a rate such as 5MB/s or 20Mbit/s")?,
        // TOML hands a date without quotes over as a map of one text, and a period of 0 may be a number.
        FieldInput::Period | FieldInput::RetentionPeriod | FieldInput::Date => match map.next_value()? {
            Value::Object(date) if date.len() == 1 => date.into_iter().next().map_or(Value::Null, |(_, text)| text),
            text @ (Value::String(_) | Value::Null) => text,
            other @ (Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_)) => {
                other.to_string().into()
            }
        },
        FieldInput::Text(_)
        | FieldInput::Word(_)
        | FieldInput::TextFile
        | FieldInput::RegistryUrl
        | FieldInput::Login
        | FieldInput::Secret => {
            json!(map.next_value::<Option<String>>()?)
        }
    })
}
