//! Projects with their settings and members.

pub(super) mod members;
pub(super) mod metadata;
pub(super) mod project;

use super::ask::Ask;
use super::model::{number, time};
use super::{error, q};
use crate::http::error::Error;

pub(super) use project::show as shown_project;

/// The id in the segment `{name}`. One that is out of range is not found.
fn id(ask: &Ask<'_>, name: &str, what: &str) -> Result<u32, Error> {
    u32::try_from(ask.matched.id(name)?).map_err(|_| error::not_found(what))
}

/// Reads a boolean header.
fn header_flag(ask: &Ask<'_>, name: &'static str) -> Result<bool, Error> {
    match ask.call.deciding_header(name)? {
        None | Some("") => Ok(false),
        Some(text) => q::flag(text).ok_or_else(|| error::unprocessable(format!("{name} must be true or false"))),
    }
}
