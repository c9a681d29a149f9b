//! Projects with their settings, members, quotas and labels. No state.

pub(super) mod labels;
pub(super) mod members;
pub(super) mod metadata;
pub(super) mod project;
pub(super) mod quotas;

use super::ask::Ask;
use super::model::{number, time};
use super::{error, q};
use crate::http::error::Error;

pub(super) use labels::show as show_label;
pub(super) use project::show as shown_project;

/// The id in the segment `{name}`. One that is too large for any is nobody's.
fn id(ask: &Ask<'_>, name: &str, what: &str) -> Result<u32, Error> {
    u32::try_from(ask.matched.id(name)?).map_err(|_| error::not_found(what))
}

/// A limit of bytes as clients say it: -1 is none.
///
/// # Errors
/// 400 for anything but -1 and what is above 0.
fn limit(bytes: i64) -> Result<Option<u64>, Error> {
    match (bytes, u64::try_from(bytes)) {
        (-1, _) => Ok(None),
        (1.., Ok(bytes)) => Ok(Some(bytes)),
        (_, _) => Err(error::bad_request("a limit of storage is a number of bytes above 0, or -1 for none")),
    }
}

/// A limit of bytes on the wire.
fn shown_limit(bytes: Option<u64>) -> i64 {
    bytes.map_or(-1, number)
}

/// A header that is a truth value.
fn header_flag(ask: &Ask<'_>, name: &'static str) -> Result<bool, Error> {
    match ask.call.header(name) {
        None | Some("") => Ok(false),
        Some(text) => q::flag(text).ok_or_else(|| error::unprocessable(format!("{name} is true or false"))),
    }
}
