//! Handlers for upstream images: prefetch, and the explanation of a pull.

use api_types::images::{PullExplanation, PullUpstream};
use auth::policy::{Permission, ProjectPermit, Resource, Verb};
use placement::Purpose;
use protocol::{Reference, RepositoryName};
use registry::{ManifestError, WhyPull};
use server::{Response, list_queries};

use crate::context::list_query;
use crate::error;
use crate::error::Error;
use crate::request::ApiRequest;

/// The image a query names, in the project of the path.
fn image(req: &ApiRequest<'_>, permit: &ProjectPermit) -> Result<(RepositoryName, Reference), Error> {
    let (repository, reference) = image_in_query(req)?;
    if repository.project() != *permit.name() {
        return Err(wrong("it is in another project"));
    }
    let reference = super::pasted_reference(req, &repository, &reference)?;
    Ok((repository, reference))
}

fn wrong(what: &str) -> Error {
    error::bad_request(format!("image must be PROJECT/REPOSITORY:TAG or PROJECT/REPOSITORY@DIGEST: {what}"))
}

/// The image that the parameter `image` names, in any project. Its tag or digest is for `pasted_reference`.
pub(crate) fn image_in_query(req: &ApiRequest<'_>) -> Result<(RepositoryName, String), Error> {
    let query = req.call.query()?;
    let text = query.one("image")?.unwrap_or_default();
    let image = model::TypedImage::parse(text);
    let (name, reference) = (image.name, image.reference().unwrap_or("latest"));
    let repository: RepositoryName = name.parse().map_err(|_| wrong("the name is invalid"))?;
    if !super::is_reference(reference) {
        return Err(wrong("the tag or digest is invalid"));
    }
    Ok((repository, reference.to_owned()))
}

pub(crate) async fn prefetch(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let permit = req.project()?;
    let (repository, reference) = image(req, permit)?;
    let fetched =
        req.call.services().placement.prefetch(permit, list_queries::tenant(req.call), &repository, reference).await?;
    ApiRequest::json(&fetched.ok_or(ManifestError::Unknown)?)
}

/// Appends the upstreams whose last request failed. The cause names hosts, so only callers who may list registries see
/// it.
fn with_failures(req: &ApiRequest<'_>, then: &str, why: &WhyPull) -> String {
    const LIST: Permission = Permission::new(Resource::Registry, Verb::List);
    let may_know = req.call.authorizer().permit_system(req.principal(), LIST).is_ok();
    let mut parts = vec![then.to_owned()];
    for (name, health) in &why.upstreams {
        let Some(error) = health.problem() else { continue };
        let (failed, detail) = match health.used_up_limit() {
            Some(limit) => (format!("the pull limit of {name} is used up"), format!("0 of {limit} pulls are left")),
            None => (format!("the last request to {name} failed"), error.to_string()),
        };
        parts.push(if may_know { format!("{failed}: {detail}") } else { failed });
    }
    parts.join("; ")
}

/// The cause and the remedy, if upstreams refuse a name to a site that has no login for them.
fn missing_logins(why: &WhyPull) -> String {
    let sentence = |name| {
        format!(
            "; this site has no login for {name}, and logins are not shared between sites: if the image is private, \
             run `portolan upstream edit {name} --login USER` here, or name a site that has one with --fetched-by"
        )
    };
    why.without_login.iter().map(sentence).collect()
}

/// Explains why a cache lacks an image. Any other error stays as it is.
pub(crate) async fn not_cached(
    req: &ApiRequest<'_>,
    permit: &ProjectPermit,
    (name, reference): (&RepositoryName, &Reference),
    absent: Error,
) -> Error {
    let (http::StatusCode::NOT_FOUND, Reference::Tag(tag)) = (absent.status(), reference) else { return absent };
    let why = req.call.services().registry.why_pull(permit, name, tag).await;
    let Some(why) = why.ok().filter(|why| why.plan.is_some()) else { return absent };
    let has_failed = why.upstreams.iter().any(|(_, health)| health.problem().is_some());
    let state = if has_failed { "could not be fetched" } else { "has not been fetched from its upstream yet" };
    let message = with_failures(req, &format!("{name}:{tag} {state}"), &why);
    error::with_hint(Error::absent("NOT_FOUND", message), &format!("portolan prefetch {name}:{tag}"))
}

pub(crate) async fn why(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let permit = req.project()?;
    let outage = req.call.services().admin.outage(permit, req.logged_in().is_ok()).await;
    Box::pin(explain(req, outage.clone())).await.map_err(|Error(error)| Error(error.absent_because(outage)))
}

async fn explain(req: &ApiRequest<'_>, outage: Option<String>) -> Result<Response, Error> {
    let permit = req.project()?;
    let (repository, reference) = image(req, permit)?;
    let Reference::Tag(tag) = reference else {
        return Err(error::bad_request("the content of a digest never changes: ask about a tag"));
    };
    let local = Box::pin(req.call.services().registry.local_image(permit, repository.clone(), tag.clone()));
    let local = list_query(req.call, |_| async { Ok(local.await?) }).await?;
    // The forecast may have asked the upstreams, so their health is read after it.
    let why = req.call.services().registry.why_pull(permit, &repository, &tag).await?;
    let (parts, missing) = local.parts;
    let cause = local.online.cause.as_deref().unwrap_or_default();
    let is_cache_failure =
        cause.starts_with("upstream_") || cause == "excluded" || cause == "absent" && !local.is_whole;
    let mut then = match &why.plan {
        Some(_) if is_cache_failure => {
            let mut then = format!("the pull fails: {}", local.online.reason.as_deref().unwrap_or_default());
            if cause == "upstream_refuses" {
                then.push_str(&missing_logins(&why));
            }
            with_failures(req, &then, &why)
        }
        Some(plan) if plan.is_here && missing > 0 => {
            let first = if plan.asks_first { "the upstream is asked whether the tag has changed; " } else { "" };
            let then = format!(
                "{first}the cache lacks {missing} of the image's {parts} parts: the upstream is asked for them"
            );
            with_failures(req, &then, &why)
        }
        Some(plan) => with_failures(req, plan.then, &why),
        None if missing == 0 && req.call.services().projects.check_region(&repository).is_ok() => {
            let what = if local.is_whole { "the complete image" } else { "all that exists of the image" };
            format!("{what} is here: no other site is asked")
        }
        None => {
            let (services, names_sites) = (req.call.services(), req.logged_in().is_ok());
            let pull = Permission::new(Resource::Repository, Verb::Pull);
            let overridden = services.registry.overridden_version(&repository, &tag).await?;
            let reference = overridden.map_or_else(|| Reference::Tag(tag.clone()), Reference::Digest);
            let image = services.placement.readable_image((permit, pull), repository.clone(), reference, Purpose::Pull);
            let image = list_query(req.call, |_| async { Ok(image.await?) }).await?;
            let turn = if names_sites { Some(crate::forwarding::turn_to_ask_all(req.call).await?) } else { None };
            services.placement.why_from_sites(&image, turn).await?
        }
    };
    match why.plan.as_ref().and_then(|plan| plan.detour.as_deref()) {
        None => {}
        Some([]) => then.push_str("; only other sites fetch from the upstream, and none of them is online"),
        Some(sites) if req.logged_in().is_ok() => {
            then.push_str(&format!("; the upstream is reached through {}", sites.join(", ")))
        }
        Some(_) => then.push_str("; the upstream is reached through another site"),
    }
    local.notes.iter().for_each(|note| then.push_str(&format!("; {note}")));
    if !local.platforms.is_empty() {
        then.push_str(&format!("; platforms that are complete here: {}", local.platforms));
    }
    if let Some(refusal) = &local.refusal {
        // Where its bytes are does not matter; a fallback does.
        let notes = String::from_iter(local.notes.iter().map(|note| format!("; {note}")));
        then = format!("the newest version is refused: {refusal}{notes}; see `portolan why denied {repository}:{tag}`");
    } else if req.call.services().gates.has_enforced_gate(permit.project().scope, &repository) {
        then.push_str(&format!("; a gate may refuse it: see `portolan why denied {repository}:{tag}`"));
    }
    let upstreams = why.upstreams.iter();
    let upstreams = upstreams.map(|(name, it)| PullUpstream { name: name.clone(), left_alone: it.pause.is_some() });
    let known = why.plan.as_ref().and_then(|plan| plan.known);
    let downloads = match req.call.authorizer().permit_administration(&req.call.principal) {
        Ok(admin) => {
            let (repository, tag, cached) = (repository.clone(), tag.clone(), known.map(|(digest, _)| digest));
            let sum = list_query(req.call, move |call| async move {
                Ok(call.services().artifacts.image_downloads(&admin, &repository, &tag, cached).await?)
            });
            Some(Box::pin(sum).await?)
        }
        Err(_) => None,
    };
    ApiRequest::json(&PullExplanation {
        image: format!("{repository}:{tag}"),
        upstreams: upstreams.collect(),
        digest: known.map(|(digest, _)| digest),
        asked_seconds_ago: known.map(|(_, age)| age.as_secs()),
        is_here: why.plan.as_ref().is_none_or(|plan| plan.is_here),
        is_whole: local.is_whole,
        fallback: local.fallback,
        online: Some(local.online),
        offline: Some(local.offline),
        platforms: local.by_platform,
        then,
        outage,
        downloads,
    })
}
