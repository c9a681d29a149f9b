//! Repositories, artifacts and tags.

pub(crate) mod artifacts;
mod lists;
pub(crate) mod mirrored;
pub(crate) mod promotion;
pub(crate) mod repositories;
pub(crate) mod search;
mod show;
pub(crate) mod tags;

use auth::policy::ProjectPermit;
use protocol::{Reference, RepositoryName};

use crate::error::Error;
use crate::request::ApiRequest;
use crate::{error, q};

/// The repository of the path. An invalid name is treated as not found.
pub(super) fn repository(req: &ApiRequest<'_>) -> Result<RepositoryName, Error> {
    repository_in(req, req.project()?)
}

/// The same for a handler that has obtained the permit itself.
pub(super) fn repository_in(req: &ApiRequest<'_>, permit: &ProjectPermit) -> Result<RepositoryName, Error> {
    let project = permit.name();
    let path = req.matched.param("repository_name").unwrap_or_default();
    format!("{project}/{path}").parse().map_err(|_| error::not_found("repository"))
}

/// The tag or digest of the path.
pub(super) fn reference(req: &ApiRequest<'_>) -> Result<Reference, Error> {
    let text = req.matched.param("reference").unwrap_or_default();
    text.parse().map_err(|_| error::not_found("artifact"))
}

/// Reads a boolean query parameter.
pub(super) fn flag(req: &ApiRequest<'_>, name: &'static str, default: bool) -> Result<bool, Error> {
    match req.call.query()?.one(name)? {
        None | Some("") => Ok(default),
        Some(text) => {
            q::flag(text).ok_or_else(|| error::unprocessable(format!("{name} in query must be of type boolean")))
        }
    }
}
