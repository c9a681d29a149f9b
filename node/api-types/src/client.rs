//! Rules for clients that read answers and write requests, so that they work with older and newer nodes.
//!
//! The server reads requests strictly. A client reads the same types through [`Received`], which skips unknown fields and takes
//! absent or null fields as empty. That does not reach into `#[serde(flatten)]` or untagged enums: avoid them in answers.

use std::ops::Deref;

use serde::de::value::{MapAccessDeserializer, MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Error as _, IntoDeserializer, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer, forward_to_deserialize_any};
use serde_json::{Error, Map, Value, json};

/// An answer from a node. It dereferences to `T`, and serializes as the JSON that the node sent, with every field.
#[derive(Clone, Debug, PartialEq)]
pub struct Received<T> {
    pub typed: T,
    pub json: Value,
}

impl<T> Deref for Received<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.typed
    }
}

impl<T: Default + Serialize> Default for Received<T> {
    fn default() -> Self {
        Self { typed: T::default(), json: json!(T::default()) }
    }
}

impl<T> Serialize for Received<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.json.serialize(serializer)
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Received<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let json = Value::deserialize(deserializer)?;
        Ok(Self { typed: read_answer(&json).map_err(D::Error::custom)?, json })
    }
}

/// Reads an answer as `T`, skipping unknown fields and taking absent ones as empty.
///
/// # Errors
/// A field has the wrong type, or an absent field has no empty value (a digest, an enum).
pub fn read_answer<T: DeserializeOwned>(json: &Value) -> Result<T, Error> {
    T::deserialize(Tolerant(json))
}

/// The JSON of a request without its unset fields, which an older node might refuse as unknown.
pub fn request_body(request: &impl Serialize) -> Value {
    let mut body = json!(request);
    remove_nulls(&mut body);
    body
}

fn remove_nulls(value: &mut Value) {
    if let Value::Object(fields) = value {
        fields.retain(|_, field| !field.is_null());
        fields.values_mut().for_each(remove_nulls);
    } else if let Value::Array(items) = value {
        items.iter_mut().for_each(remove_nulls);
    }
}

/// JSON in which a struct has exactly the expected fields, and null is the empty value of the expected type.
struct Tolerant<'a>(&'a Value);

impl<'de> IntoDeserializer<'de, Error> for Tolerant<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

fn entries(fields: &Map<String, Value>) -> impl Iterator<Item = (&str, Tolerant<'_>)> {
    fields.iter().map(|(name, value)| (name.as_str(), Tolerant(value)))
}

macro_rules! null_is {
    ($empty:expr, $($method:ident)+) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            if self.0.is_null() { $empty.$method(visitor) } else { self.deserialize_any(visitor) }
        }
    )+};
}

impl<'de> Deserializer<'de> for Tolerant<'de> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            Value::Array(items) => visitor.visit_seq(SeqDeserializer::new(items.iter().map(Tolerant))),
            Value::Object(fields) => visitor.visit_map(MapDeserializer::new(entries(fields))),
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => self.0.deserialize_any(visitor),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let json = self.0;
        if !json.is_object() && !json.is_null() {
            return json.deserialize_map(visitor);
        }
        visitor.visit_map(MapDeserializer::new(fields.iter().map(|name| (*name, Tolerant(&json[name])))))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.0.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self.0.as_object() {
            Some(variant) => visitor.visit_enum(MapAccessDeserializer::new(MapDeserializer::new(entries(variant)))),
            None => self.0.deserialize_enum(name, variants, visitor),
        }
    }

    null_is!(json!(false), deserialize_bool);
    null_is!(json!(0), deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_f32);
    null_is!(json!(0), deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_f64);
    null_is!(json!(""), deserialize_str deserialize_string);
    null_is!(json!([]), deserialize_seq);
    null_is!(json!({}), deserialize_map);

    forward_to_deserialize_any!(char bytes byte_buf unit unit_struct tuple tuple_struct identifier ignored_any);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::{GcReport, NodeStatus};
    use crate::project::{MemberUser, Project, ProjectMember, ProjectReq};

    #[test]
    fn absent_and_null_fields_are_empty_at_every_depth() {
        assert_eq!(read_answer::<NodeStatus>(&json!({ "listen": null })).unwrap(), NodeStatus::default());
        let status: NodeStatus = read_answer(&json!({ "gc": { "outcome": { "Ok": { "freed": 2 } } } })).unwrap();
        assert_eq!(status.gc.unwrap().outcome, Ok(GcReport { freed: 2, ..GcReport::default() }));
    }

    #[test]
    fn a_client_keeps_unknown_fields_that_the_server_refuses() {
        let sent = json!({ "name": "shop", "metadata": { "public": "true", "newer": "x" } });
        let project = Received::<Project>::deserialize(&sent).unwrap();
        assert_eq!(project.metadata.as_ref().unwrap().public.as_deref(), Some("true"));
        assert_eq!(json!(project), sent);
        assert!(ProjectReq::deserialize(&sent).is_err());
    }

    #[test]
    fn a_wrong_type_is_an_error() {
        for wrong in [json!([]), json!("text"), json!({ "uploads": "2" }), json!({ "disk": 1 })] {
            assert!(read_answer::<NodeStatus>(&wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn unset_fields_are_not_sent() {
        let member_user = Some(MemberUser { user_id: Some(3), username: None });
        let body = request_body(&ProjectMember { member_user, ..ProjectMember::default() });
        assert_eq!(body, json!({ "member_user": { "user_id": 3 } }));
    }
}
