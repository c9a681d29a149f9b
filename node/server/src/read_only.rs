//! Read-only mode: the one place that decides which requests are refused while the mesh is set read-only.
//!
//! Every request other than a read is refused, unless its route declares otherwise. Records from other sites are still
//! accepted: a site that has not received the setting yet may have answered 201.

use http::{Method, StatusCode};

use crate::context::RequestContext;
use crate::error::Error;

/// The retry delay in seconds at a site that is about to leave.
const LEAVING: u32 = 10;

/// Refuses a change while the mesh is read-only or this site is leaving. `is_exempt` applies only to the former.
pub fn refusal(call: &RequestContext, is_exempt: bool) -> Option<Error> {
    if matches!(*call.method(), Method::GET | Method::HEAD | Method::OPTIONS) {
        return None;
    }
    refusal_of_change(call, is_exempt)
}

/// The same for a change that a request only asks about.
pub fn refusal_of_change(call: &RequestContext, is_exempt: bool) -> Option<Error> {
    if call.site().is_leaving() {
        let message = "this site is about to leave its mesh and accepts no changes: try again in a minute";
        return Some(Error::unavailable(LEAVING, message));
    }
    if is_exempt || !call.model().is_read_only() {
        return None;
    }
    let message = "the system is set read-only: nothing can be changed until an administrator turns read-only mode off";
    Some(Error::new(StatusCode::FORBIDDEN, "DENIED", message))
}
