//! Repositories, artifacts and tags.

pub(crate) mod artifacts;
mod lists;
pub(crate) mod mirrored;
pub(crate) mod promotion;
pub(crate) mod repositories;
pub(crate) mod search;
mod show;
pub(crate) mod tags;

use ::artifacts::PastedReference;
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

/// The tag or digest of the path, for a handler that has the permit for its repository.
pub(super) fn reference(req: &ApiRequest<'_>) -> Result<Reference, Error> {
    let [project, path, text] =
        ["project_name", "repository_name", "reference"].map(|part| req.matched.param(part).unwrap_or_default());
    let name = format!("{project}/{path}").parse().map_err(|_| error::not_found("repository"))?;
    pasted_reference(req, &name, text)
}

/// A tag, a digest or a short digest in a repository for which the caller has a permit.
pub(super) fn pasted_reference(req: &ApiRequest<'_>, name: &RepositoryName, text: &str) -> Result<Reference, Error> {
    match req.call.services().artifacts.pasted_reference(name, text)? {
        PastedReference::One(reference) => Ok(reference),
        PastedReference::Several => {
            Err(error::bad_request("several digests begin with these digits: give more of them"))
        }
        PastedReference::Nothing => Err(error::not_found("artifact")),
    }
}

/// Whether a text has the form of a tag, a digest or a short digest.
pub(super) fn is_reference(text: &str) -> bool {
    text.replace('+', "_").parse::<Reference>().is_ok() || model::ShortDigest::parse(text).is_some()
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
