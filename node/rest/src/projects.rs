//! Projects with their settings and members.

pub(crate) mod members;
pub(crate) mod metadata;
pub(crate) mod project;

use api_types::{number, time};

use crate::error::Error;
use crate::request::ApiRequest;
use crate::{error, q};

pub(super) use project::show as shown_project;

/// The id in the segment `{name}`. One that is out of range is not found.
fn id(req: &ApiRequest<'_>, name: &str, what: &str) -> Result<u32, Error> {
    u32::try_from(req.matched.id(name)?).map_err(|_| error::not_found(what))
}

/// Reads a boolean header.
fn header_flag(req: &ApiRequest<'_>, name: &'static str) -> Result<bool, Error> {
    match req.call.deciding_header(name)? {
        None | Some("") => Ok(false),
        Some(text) => q::flag(text).ok_or_else(|| error::unprocessable(format!("{name} must be true or false"))),
    }
}
