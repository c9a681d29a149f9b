//! The framework of the administration API (`/api/v2.0`): routes and their authorization, list queries, body formats,
//! and the OpenAPI document.
//!
//! [`dispatch`] authenticates the caller and obtains the permit that the route table requires, then calls the handler
//! with that permit. Nothing here keeps state.

mod access_keys;
pub(super) mod ask;
mod audit;
mod bundle;
pub(in crate::http) mod changes;
mod content;
pub(in crate::http) mod deletes;
pub(in crate::http) mod dispatch;
mod elsewhere;
pub(crate) mod error;
mod event_log;
mod findings;
mod gc;
mod governed;
#[cfg(test)]
mod harbor_operations;
mod icons;
mod identity;
mod inspect;
mod job_service;
mod jobs;
pub(in crate::http) mod live;
mod mesh;
mod oidc;
mod overview;
use wire as model;
mod node;
pub(crate) mod openapi;
pub(crate) mod paged;
pub(crate) mod paths;
mod people;
mod placement;
mod preheat;
mod projects;
pub(crate) mod q;
mod registries;
mod replication;
mod replication_status;
mod residency;
mod retention;
#[cfg(test)]
mod rights;
mod robots;
pub(crate) mod route;
mod scanners;
mod scanning;
mod searches;
mod security;
mod sorted;
mod system;
pub(crate) mod table;
mod webhooks;

/// Resolves a path below `/api/v2.0` to its template and the decoded value of each variable segment; `None` if no route
/// matches. For fuzzing the path parser: handlers get this, and a route's permit, from `dispatch`.
#[must_use]
pub fn path_of(method: &str, path: &str) -> Option<(&'static str, Vec<(&'static str, String)>)> {
    let matched = paths::find(&method.parse().ok()?, path).ok()?;
    let held = |name| (name, matched.param(name).unwrap_or_default().to_owned());
    Some((matched.route.path, matched.route.variables().map(held).collect()))
}

/// A term of a `q`: the key, the kind of the value (one of `=~[{(`), and its parts.
pub type Term = (String, char, Vec<Option<String>>);

/// Parses a `q` into its terms as text; `None` if it is invalid. For fuzzing the parser.
#[must_use]
pub fn terms_of(text: &str) -> Option<Vec<Term>> {
    let some = |values: &[String]| values.iter().cloned().map(Some).collect();
    let term = |(key, pattern): (&str, &q::Pattern)| {
        let (kind, values) = match pattern {
            q::Pattern::Exact(value) => ('=', vec![Some(value.clone())]),
            q::Pattern::Fuzzy(value) => ('~', vec![Some(value.clone())]),
            q::Pattern::Range(from, to) => ('[', vec![from.clone(), to.clone()]),
            q::Pattern::Any(values) => ('{', some(values)),
            q::Pattern::All(values) => ('(', some(values)),
        };
        (key.to_owned(), kind, values)
    };
    Some(q::Filter::parse(text).ok()?.terms().map(term).collect())
}
