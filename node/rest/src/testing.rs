//! Helpers for the tests in `tests/api`.

use base::workers::slots::WorkSlots;

use crate::RestApi;
use crate::route::Route;

/// The path, the media type and the compressed bytes of each file of the console.
pub const BUILT: &[(&str, &str, &[u8])] = crate::console::BUILT;

/// The route of a request.
#[must_use]
pub fn find(method: &http::Method, path: &str) -> Option<&'static Route> {
    crate::paths::find(method, path).ok().map(|matched| matched.route)
}

/// Whether a route ignores unknown fields by default.
#[must_use]
pub fn is_lenient(route: &Route) -> bool {
    crate::unknown_fields::are_ignored(route, &http::HeaderMap::new())
}

/// The slots of changes, and of changes of artifacts.
#[must_use]
pub fn change_slots(api: &RestApi) -> (&WorkSlots, &WorkSlots) {
    (&api.changes.turns, &api.changes.artifacts)
}

/// The slots of anonymous event streams.
#[must_use]
pub fn visitor_slots(api: &RestApi) -> &WorkSlots {
    &api.streams.visitors
}
