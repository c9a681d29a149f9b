//! YAML, JSON and TOML as one tree, in which each node knows its line and column.
//!
//! A scalar keeps its text as written, so the tag `1.10` and the mode `off` stay text until their field gives them a type.

use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_saphyr::{Location, NonFiniteFloatPolicy, Options, Spanned, UserMessageFormatter};
use toml::de::{DeTable, DeValue};

/// A line and a column, both from 1.
pub(super) type Position = (u64, u64);

/// A value in a file.
#[derive(Debug)]
pub(super) struct Node {
    pub(super) at: Position,
    pub(super) content: Content,
}

/// The content of a [`Node`].
#[derive(Debug)]
pub(super) enum Content {
    Null,
    Text(String),
    /// A number or a boolean, as it was written.
    Literal(String),
    List(Vec<Node>),
    /// Each key with its position and its value.
    Map(Vec<(String, Position, Node)>),
}

/// Parses the documents of a YAML file. JSON is YAML too.
pub(super) fn yaml(text: &str) -> Result<Vec<Node>, String> {
    let mut options = Options::default();
    // A short commit hash such as 12e4567 looks like a huge number.
    options.non_finite_float_policy = NonFiniteFloatPolicy::PassThrough;
    options.with_snippet = false;
    // The budget of nodes bounds what aliases expand to.
    if let Some(budget) = &mut options.budget {
        budget.enforce_alias_anchor_ratio = false;
    }
    let documents: Vec<Spanned<Yaml>> = serde_saphyr::from_str_multiple_with_options(text, options)
        .map_err(|error| error.render_with_formatter(&UserMessageFormatter))?;
    documents.into_iter().map(|document| of_yaml(document, text)).collect()
}

enum Yaml {
    Null,
    Text(String),
    Literal,
    List(Vec<Spanned<Self>>),
    Map(Vec<(Spanned<String>, Spanned<Self>)>),
}

fn of_yaml(Spanned { value, defined, .. }: Spanned<Yaml>, text: &str) -> Result<Node, String> {
    let position = |at: Location| (at.line(), at.column());
    let written = || {
        let start = usize::try_from(defined.span().byte_offset()?).ok()?;
        text.get(start..)?.get(..usize::try_from(defined.span().byte_len()?).ok()?)
    };
    let entry = |(key, value): (Spanned<String>, _)| Ok((key.value, position(key.defined), of_yaml(value, text)?));
    let content = match value {
        Yaml::Null => Content::Null,
        Yaml::Text(text) => Content::Text(text),
        Yaml::Literal => Content::Literal(
            written().ok_or_else(|| format!("put the value at line {} in quotes", defined.line()))?.to_owned(),
        ),
        Yaml::List(items) => {
            Content::List(items.into_iter().map(|item| of_yaml(item, text)).collect::<Result<_, _>>()?)
        }
        Yaml::Map(entries) => Content::Map(entries.into_iter().map(entry).collect::<Result<_, String>>()?),
    };
    Ok(Node { at: position(defined), content })
}

impl<'de> Deserialize<'de> for Yaml {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(YamlVisitor)
    }
}

struct YamlVisitor;

macro_rules! literals {
    ($($method:ident($type:ty)),+) => {$(
        fn $method<E>(self, _: $type) -> Result<Yaml, E> {
            Ok(Yaml::Literal)
        }
    )+};
}

impl<'de> Visitor<'de> for YamlVisitor {
    type Value = Yaml;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    literals!(visit_bool(bool), visit_i64(i64), visit_u64(u64), visit_i128(i128), visit_u128(u128), visit_f64(f64));

    fn visit_unit<E>(self) -> Result<Yaml, E> {
        Ok(Yaml::Null)
    }

    fn visit_none<E>(self) -> Result<Yaml, E> {
        Ok(Yaml::Null)
    }

    fn visit_str<E>(self, text: &str) -> Result<Yaml, E> {
        Ok(Yaml::Text(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Yaml, A::Error> {
        std::iter::from_fn(|| list.next_element().transpose()).collect::<Result<_, _>>().map(Yaml::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Yaml, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect::<Result<_, _>>().map(Yaml::Map)
    }
}

/// Parses a TOML file.
pub(super) fn toml(text: &str) -> Result<Vec<Node>, String> {
    let starts: Vec<_> = std::iter::once(0).chain(text.match_indices('\n').map(|(at, _)| at + 1)).collect();
    let position = |offset: usize| {
        let line = starts.partition_point(|start| *start <= offset);
        (line as u64, text.get(starts[line - 1]..offset).unwrap_or_default().chars().count() as u64 + 1)
    };
    let table = DeTable::parse(text).map_err(|error| {
        let (line, column) = position(error.span().map_or(0, |span| span.start));
        format!("{} at line {line}, column {column}", error.message())
    })?;
    Ok(vec![of_toml(&DeValue::Table(table.into_inner()), 0, &position)])
}

fn of_toml(value: &DeValue<'_>, offset: usize, position: &dyn Fn(usize) -> Position) -> Node {
    let child = |value: &toml::Spanned<DeValue<'_>>| of_toml(value.get_ref(), value.span().start, position);
    let content = match value {
        DeValue::String(text) => Content::Text(text.to_string()),
        DeValue::Datetime(date) => Content::Text(date.to_string()),
        DeValue::Integer(number) => Content::Literal(number.to_string()),
        DeValue::Float(number) => Content::Literal(number.to_string()),
        DeValue::Boolean(flag) => Content::Literal(flag.to_string()),
        DeValue::Array(items) => Content::List(items.iter().map(child).collect()),
        DeValue::Table(table) => Content::Map(
            table
                .iter()
                .map(|(key, value)| (key.get_ref().to_string(), position(key.span().start), child(value)))
                .collect(),
        ),
    };
    Node { at: position(offset), content }
}
