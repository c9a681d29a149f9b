//! Repositories, artifacts and tags.

pub(crate) mod artifacts;
mod lists;
pub(crate) mod mirrored;
pub(crate) mod repositories;
pub(crate) mod search;
mod show;
pub(crate) mod tags;

use protocol::{Reference, RepositoryName};

use crate::error::Error;
use crate::request::ApiRequest;
use crate::{error, q};

/// The repository of the path. An invalid name is treated as not found.
pub(super) fn repository(ask: &ApiRequest<'_>) -> Result<RepositoryName, Error> {
    let project = ask.project()?.name();
    let path = ask.matched.param("repository_name").unwrap_or_default();
    format!("{project}/{path}").parse().map_err(|_| error::not_found("repository"))
}

/// The tag or digest of the path.
pub(super) fn reference(ask: &ApiRequest<'_>) -> Result<Reference, Error> {
    let text = ask.matched.param("reference").unwrap_or_default();
    text.parse().map_err(|_| error::not_found("artifact"))
}

/// Reads a boolean query parameter.
pub(super) fn flag(ask: &ApiRequest<'_>, name: &'static str, default: bool) -> Result<bool, Error> {
    match ask.call.query()?.one(name)? {
        None | Some("") => Ok(default),
        Some(text) => {
            q::flag(text).ok_or_else(|| error::unprocessable(format!("{name} in query must be of type boolean")))
        }
    }
}
