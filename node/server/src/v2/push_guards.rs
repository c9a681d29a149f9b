//! The refusals of pushes that would succeed with a meaning that their sender hardly intends.

use auth::policy::{Permit, PushRight};
use http::StatusCode;
use protocol::{Digest, Reference, RepositoryName, Tag};

use crate::context::RequestContext;
use crate::error::Error;

/// Sent by `portolan import`, which has no token to show its intent.
pub(super) const IMPORT: &str = "portolan-import";
/// Sent by an import that must not move a pushed tag. It has the digest that the tag would get.
const IMPORT_DIGEST: &str = "portolan-import-digest";

/// Refuses a name without a project that would become a new public repository.
pub(super) fn check_short_name(call: &RequestContext, name: &RepositoryName, tag: Option<&Tag>) -> Result<(), Error> {
    let spelled = call.path().strip_prefix("/v2/").and_then(|path| path.strip_prefix(name.as_str()));
    if spelled.is_some_and(|rest| rest.starts_with('/')) {
        return Ok(());
    }
    check_name_without_project(call, name, tag)
}

/// The same for a name that is known to have been given without a project.
pub(super) fn check_name_without_project(
    call: &RequestContext,
    name: &RepositoryName,
    tag: Option<&Tag>,
) -> Result<(), Error> {
    let Err(why) = call.registry().check_short_name(name)? else { return Ok(()) };
    let host = call.host().unwrap_or("HOST");
    let tag = tag.map_or("TAG", Tag::as_str);
    let path = name.path();
    let message = format!(
        "{why}. Name a project: `docker push {host}/PROJECT/{path}:{tag}`, or publish it: `docker push {host}/{name}:{tag}`"
    );
    Err(Error::new(StatusCode::FORBIDDEN, "DENIED", message))
}

/// Refuses an administrator's new repository in a project whose name a stranger may have taken. An import has checked
/// the owners of its projects itself.
pub(super) fn check_owner(call: &RequestContext, permit: &Permit<PushRight>) -> Result<(), Error> {
    if call.headers().contains_key(IMPORT) {
        return Ok(());
    }
    match call.registry().objection_to_owner(permit)? {
        Some(why) => Err(Error::new(StatusCode::FORBIDDEN, "DENIED", why)),
        None => Ok(()),
    }
}

/// Refuses an import's request for tags that somebody has pushed with another image.
pub(super) fn check_imported_tags(
    call: &RequestContext,
    name: &RepositoryName,
    reference: &Reference,
    further: &[Tag],
) -> Result<(), Error> {
    let Some(digest) = call.header(IMPORT_DIGEST) else { return Ok(()) };
    let digest: Digest = digest.parse()?;
    for tag in tag_of(reference).into_iter().chain(further) {
        if call.registry().import_would_undo(name, tag, &digest)? {
            let message = format!("the tag {tag} was pushed here, so an import moves it only with --override");
            return Err(Error::new(StatusCode::CONFLICT, "DENIED", message));
        }
    }
    Ok(())
}

/// Marks the permit of an import's push, so that a later import may move its tags.
pub(super) fn mark_import(call: &RequestContext, permit: Permit<PushRight>) -> Permit<PushRight> {
    if call.headers().contains_key(IMPORT) { registry::as_import(permit) } else { permit }
}

pub(super) const fn tag_of(reference: &Reference) -> Option<&Tag> {
    if let Reference::Tag(tag) = reference { Some(tag) } else { None }
}
