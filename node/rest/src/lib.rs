//! The REST API (`/api/v2.0`), browser sessions and the console.
//!
//! `table` lists the routes with the permit and the `rules` of each. `dispatch` authenticates the caller, obtains that permit, and
//! calls the handler with it. The OpenAPI document and the reference pages are made from the table.

// Proving the future of a forwarded request `Send` descends through every handler.
#![recursion_limit = "256"]

mod access_keys;
mod audit;
mod batch;
mod bundle;
mod changes;
mod console;
mod content;
mod context;
mod deletes;
mod diagnostics;
mod dispatch;
mod dry_runs;
mod error;
mod event_log;
mod findings;
mod fleet;
mod forward_limits;
pub mod forwarded_api;
mod forwarding;
mod gc;
mod governed;
#[cfg(test)]
mod harbor_operations;
mod icons;
mod identity;
mod in_use;
mod inspect;
mod job_service;
mod jobs;
mod live;
mod mesh;
mod near_misses;
mod node;
mod oidc;
mod oidc_login;
#[cfg(test)]
mod openapi;
mod overview;
mod paged;
mod paths;
mod placement;
mod preheat;
mod projects;
mod q;
mod registries;
mod release;
mod replication;
mod replication_status;
mod request;
mod residency;
mod retention;
#[cfg(test)]
mod rights;
mod robots;
pub mod route;
mod router;
mod rules;
mod scanners;
mod scanning;
mod searches;
mod security;
mod session;
mod sorted;
mod system;
pub mod table;
#[cfg(feature = "testing")]
pub mod testing;
mod unknown_fields;
mod users;
mod webhooks;

pub use context::RestApi;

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
