//! Deletes of tags, manifests and repositories that this site may not make: an authority makes them, after it has
//! checked the caller's own password.

use auth::ClientCredentials;
use protocol::{Reference, RepositoryName};
use server::v2::route::Route;
use server::{Response, refusals};
use site::forward::{ForwardError, ForwardedIdentity};

use crate::context::ApiContext;
use crate::error::Error;
use crate::forwarded_api::repeated;
use crate::forwarding;
use crate::forwarding::CHANGE;
use crate::route::{Matched, ProjectKey};
use crate::rules::Deletes;

/// Whether a request is a delete of a tag or manifest by `/v2`, the only one there that sites forward.
pub(crate) fn is_of_client(method: &str, target: &str) -> bool {
    let path = target.split_once('?').map_or(target, |(path, _)| path);
    method == "DELETE" && matches!(Route::parse(path), Ok(Route::Manifest { .. }))
}

/// Answers a delete by `/v2`, at the site of the client and at the authority. `here` tries it at this site.
pub(crate) async fn of_client(
    call: &ApiContext,
    name: &RepositoryName,
    reference: &Reference,
    here: impl Future<Output = Result<Response, Error>>,
) -> Result<Response, Error> {
    let Some(through) = call.through() else {
        return match here.await {
            Err(refusal) if refusal.is_for_authority() => by_authority(call, name, Some(reference), &refusal).await,
            answer => answer,
        };
    };
    let _slot = forwarding::incoming_slot(call).await?;
    let project = ProjectKey::Name(name.project_str().to_owned());
    let is_its_project = call.services().projects.site_covers_project(&through.caller.node, &project);
    let answer = if is_its_project { here.await } else { Err(crate::error::not_found("project")) };
    let status = answer.as_ref().map_or_else(Error::status, Response::status);
    refusals::log_forwarded_from(call, &through.caller.site, status.as_u16());
    answer
}

/// The content that a request of the administration API deletes, if any.
pub(super) fn target(matched: &Matched) -> Option<(RepositoryName, Option<Reference>)> {
    let reference = match matched.route.rules.deletes? {
        Deletes::Repository => None,
        Deletes::Reference(segment) => Some(matched.param(segment)?.parse().ok()?),
    };
    let name = format!("{}/{}", matched.param("project_name")?, matched.param("repository_name")?);
    Some((name.parse().ok()?, reference))
}

/// Forwards a delete that the caller is allowed and this site is not.
pub(super) async fn by_authority(
    call: &ApiContext,
    name: &RepositoryName,
    reference: Option<&Reference>,
    refusal: &Error,
) -> Result<Response, Error> {
    let why = refusal.entries().first().map_or("", |entry| &entry.message);
    let shown = if let Ok(ClientCredentials::Bearer(token)) = call.credentials() {
        call.authenticator().carried(&token)
    } else {
        forwarding::password(call)?
    };
    let Some(shown) = shown else {
        return Err(crate::error::denied(format!(
            "{why}: log in with a user name and password (--user NAME), which an authority checks, or delete it at an \
             authority"
        )));
    };
    let asked = forwarding::request(call, ForwardedIdentity::Shown(shown), &[], false)?;
    let place = forwarding::place(call, None).await?;
    let answered = match call.services().site.ask_authority(&asked, CHANGE).await {
        Err(ForwardError::Unreachable(_)) => {
            return Err(Error(server::error::Error::no_authority(why)));
        }
        answered => answered?,
    };
    drop(place);
    refusals::log_forwarded_to(call, "an authority", &answered);
    if (200..300).contains(&answered.status) {
        call.services().projects.await_deleted(name, reference).await;
    }
    Ok(repeated(answered))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_the_registry_api_only_deletes_of_manifests_are_forwarded() {
        let blob = format!("/v2/a/b/blobs/sha256:{}", "0".repeat(64));
        for (method, target, expected) in [
            ("DELETE", "/v2/a/b/manifests/1", true),
            ("GET", "/v2/a/b/manifests/1", false),
            ("PUT", "/v2/a/b/manifests/1", false),
            ("DELETE", &blob, false),
            ("DELETE", &format!("{blob}?/manifests/1"), false),
            ("DELETE", &format!("{blob}#/manifests/1"), false),
            ("DELETE", "/service/token", false),
        ] {
            assert_eq!(is_of_client(method, target), expected, "{method} {target}");
        }
    }
}
