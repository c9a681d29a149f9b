//! The `HEAD` before an upload. It asks one thing: may the upload be skipped?
//!
//! A pusher gets 200 for content that is whole and sound here, and otherwise 404. Any refusal comes with the upload, whose
//! response has a body for the client to print.

use auth::RepositoryAction;
use auth::policy::{Permit, PullRight, PushRight};
use http::HeaderMap;
use http::header::{ACCEPT, AUTHORIZATION, USER_AGENT};
use protocol::{Digest, Reference, RepositoryName};
use registry::{ManifestError, PullRefusal};
use storage::meta::StoredManifest;

use super::push_guards::IMPORT;
use crate::Surface;
use crate::challenge::Challenge;
use crate::context::RequestContext;
use crate::error::Error;

/// Clients built on containerd or ORAS, by a part of their `User-Agent`. They log in only after a challenge.
const LAZY_CLIENTS: [&str; 6] = ["containerd", "buildkit", "buildx", "oras", "notation", "Helm"];

/// The purpose of a request, as far as the client shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Intent {
    Pull,
    Push,
    /// A pull or a push in a public project. The token that the client fetches after a challenge tells which.
    Undeclared,
}

fn is_lazy(headers: &HeaderMap) -> bool {
    let agent = headers.get(USER_AGENT).and_then(|agent| agent.to_str().ok());
    agent.is_some_and(|agent| LAZY_CLIENTS.iter().any(|name| agent.contains(name)))
}

/// The number of types in `Accept`, and whether the last is `*/*`.
fn accepted_types(headers: &HeaderMap) -> (usize, bool) {
    let types = headers.get_all(ACCEPT).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
    types.fold((0, false), |(count, _), kind| (count + 1, kind.ends_with(b"*/*")))
}

/// Whether a lazy client only resolves a name, whatever its token. containerd then lists all manifest types before `*/*`,
/// and in a push only that of its content. ORAS always lists all, and checks before a push only by digest.
pub(super) fn is_resolving(headers: &HeaderMap, is_tag: bool) -> bool {
    let (count, has_wildcard) = accepted_types(headers);
    count > 2 && (has_wildcard || is_tag) && is_lazy(headers)
}

/// Whether a request is containerd's check before an upload, with a password. Only its `Accept` then tells it from a pull.
pub(crate) fn is_check_by_password(call: &RequestContext) -> bool {
    call.is_head()
        && call.header(AUTHORIZATION).is_some_and(|value| value.starts_with("Basic "))
        && accepted_types(call.headers()) == (2, true)
        && is_lazy(call.headers())
}

/// Whether a request comes from a runtime that uses this node as a mirror. It may be unable to answer a challenge.
fn is_for_mirror(call: &RequestContext) -> bool {
    // containerd also names the registry when it pushes through a `hosts.toml`.
    let is_push = || call.is_head() && accepted_types(call.headers()) == (2, true);
    matches!(call.origin.surface, Surface::Mirror(_)) || (call.head.uri.query().is_some() && !is_push())
}

/// Whether a challenge may reveal an account that can push.
fn may_log_in(call: &RequestContext, name: &RepositoryName) -> bool {
    !call.has_credentials && is_lazy(call.headers()) && !is_for_mirror(call) && !call.registry().is_proxied(name)
}

pub(super) fn intent(call: &RequestContext, permit: &Permit<PullRight>, reference: &Reference) -> Intent {
    let name = permit.repository();
    if !call.is_head() || is_resolving(call.headers(), false) {
        Intent::Pull
    } else if is_resolving(call.headers(), matches!(reference, Reference::Tag(_))) {
        // ORAS may attach to the tag, and must not get an override's version then.
        if permit.has_overrides() && may_log_in(call, name) { Intent::Undeclared } else { Intent::Pull }
    } else if permit.is_for_push()
        && is_lazy(call.headers())
        && !call.principal.is_interactive()
        && call.principal.scope_allows(RepositoryAction::Delete, name)
    {
        // `oras manifest delete` would take 404 for success.
        Intent::Pull
    } else if permit.is_for_push() || (call.headers().contains_key(IMPORT) && call.may::<PushRight>(name).is_some()) {
        Intent::Push
    } else if may_log_in(call, name) {
        Intent::Undeclared
    } else {
        Intent::Pull
    }
}

pub(super) fn challenge(name: &RepositoryName, action: RepositoryAction) -> Error {
    Error::unauthorized(Challenge::repository(name, action), "a token is needed")
}

/// Records a refusal, or has a lazy client log in first, since gates exempt signers and builders.
pub(super) fn refuse(
    call: &RequestContext,
    permit: &Permit<PullRight>,
    reference: &Reference,
    why: &PullRefusal,
) -> Result<(), Error> {
    let name = permit.repository();
    let is_challenged = may_log_in(call, name);
    // A client that is asked for a password, and has none, does not come back.
    if !is_challenged || call.fetches_tokens_without_ca() {
        super::record_refusal(call, permit, reference, why);
    }
    if is_challenged {
        return Err(Error::unauthorized(Challenge::repository(name, RepositoryAction::Pull), why.to_string()));
    }
    Ok(())
}

/// The manifest whose push may be skipped.
pub(super) async fn skippable(
    call: &RequestContext,
    permit: &Permit<PullRight>,
    reference: &Reference,
) -> Result<StoredManifest, Error> {
    let (registry, push) = (call.registry(), call.permit::<PushRight>(permit.repository())?);
    // `oras attach` looks up its subject with the very request by which `oras cp` checks before a push.
    if let Reference::Digest(digest) = reference
        && is_resolving(call.headers(), true)
    {
        registry.try_to_complete(permit, *digest).await;
    }
    // An import checks each child of an index itself, and its file may lack some.
    match registry.whole_manifest(permit, reference, call.headers().contains_key(IMPORT)).await? {
        Some(manifest) if registry.has_copies(&push, reference, manifest.digest).await => Ok(manifest),
        Some(_) | None => Err(ManifestError::Unknown.into()),
    }
}

/// Whether the answer to a `HEAD` without a token depends on the image's copies at other sites.
pub(super) fn checks_copies(call: &RequestContext, permit: &Permit<PullRight>) -> bool {
    let has_no_token = !call.has_credentials || call.principal.is_interactive();
    call.is_head()
        && has_no_token
        && call.registry().may_lack_copies(permit)
        && !is_for_mirror(call)
        && !is_resolving(call.headers(), false)
}

/// Hides a push that was never acknowledged from any client that could take it as done.
pub(super) async fn check_copies(
    call: &RequestContext,
    permit: &Permit<PullRight>,
    reference: &Reference,
    digest: Digest,
) -> Result<(), Error> {
    let (registry, name) = (call.registry(), permit.repository());
    if !registry.owes_copies(permit, &digest).map_err(Error::internal)? {
        return Ok(());
    } else if !call.has_credentials {
        return Err(challenge(name, RepositoryAction::Pull));
    }
    let Some(permit) = call.may::<PushRight>(name) else { return Ok(()) };
    if registry.has_copies(&permit, reference, digest).await { Ok(()) } else { Err(ManifestError::Unknown.into()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolving_is_told_from_a_push_check_by_accept() {
        // Whether a `HEAD` resolves a tag, and a digest.
        for (agent, accept, expected) in [
            ("containerd/v2.1.4", "a, b, c, d, */*", [true, true]),
            ("containerd/v2.1.4", "a, */*", [false, false]),
            ("docker/29.1.0 containerd-client/2.2.0", "a, b, c, d, */*", [true, true]),
            ("Helm/3.14.0", "a, */*", [false, false]),
            ("oras/1.3.0", "a, b, c, d, e", [true, false]),
            ("crane/0.20 go-containerregistry/0.20", "a,b,c,d", [false, false]),
        ] {
            let headers = [(USER_AGENT, agent), (ACCEPT, accept)].map(|(name, value)| (name, value.parse().unwrap()));
            let headers = HeaderMap::from_iter(headers);
            assert_eq!([true, false].map(|is_tag| is_resolving(&headers, is_tag)), expected, "{agent}: {accept}");
        }
    }
}
