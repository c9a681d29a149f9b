//! Releases: moving a tag, taking it back, and the version that each site serves.

use api_types::release::{Promotion, TagChange, TagMoveReq, TagRollbackReq, TagSites};
use auth::policy::Resource::Repository;
use auth::policy::Verb::Push;
use model::permission::RELEASE;
use placement::TagCommand;
use protocol::Tag;
use server::Response;

use crate::content::{is_reference, pasted_reference, repository, repository_in};
use crate::error::Error;
use crate::request::ApiRequest;
use crate::route::Need::Handler;
use crate::route::{NO_PROJECT, Names, Param, Route, get, of, on_project, post, routes};
use crate::rules::Effect;
use crate::{error, fleet, forwarding};

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = routes! { |req|
    "moveTag" => move_tag(req).await,
        post(Effect::Change, "/mesh/projects/{project_name}/repositories/{repository_name}/tags/{tag_name}/move", "artifact", on_project(Repository, Push), "Moves a tag to another version, at all sites or at some.")
            .takes(of::<TagMoveReq>, NO_PROJECT).gives(of::<TagChange>).predicts();
    "rollBackTag" => roll_back(req).await,
        post(Effect::Change, "/mesh/projects/{project_name}/repositories/{repository_name}/tags/{tag_name}/rollback", "artifact", on_project(Repository, Push), "Moves a tag to its previous version, or ends one of its overrides.")
            .takes(of::<TagRollbackReq>, NO_PROJECT).gives(of::<TagChange>).predicts();
    "copyToTag" => copy_to_tag(req).await,
        post(Effect::Change, "/mesh/projects/{project_name}/repositories/{repository_name}/tags/{tag_name}/copy", "artifact", on_project(Repository, Push), "Copies an artifact from another repository, which the caller must be allowed to pull, and gives it this tag alone. Answers once the project's `push_copies` and `push_regions` are met.")
            .with(&[Param::needed("from", Names::Image)]).gives(of::<Promotion>);
    "getTagSites" => sites(req).await,
        get("/mesh/projects/{project_name}/repositories/{repository_name}/tags/{tag_name}/sites", "placement", Handler, "The version of a tag that each site serves, and those in use. For accounts that may pull it; `site`, a selector, needs `release:create`. Unmetered sites are asked if their report lacks the answer. With `metered` every site is asked, or with `reported` too, every one whose report lacks it.")
            .with(&[Param::text("site", Names::Nothing), Param::flag("metered"), Param::flag("reported")]).gives(of::<TagSites>).shows_state();
};

fn tag(req: &ApiRequest<'_>) -> Result<Tag, Error> {
    req.matched.param("tag_name").unwrap_or_default().parse().map_err(|why| error::bad_request(format!("tag: {why}")))
}

async fn move_tag(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let TagMoveReq { to, at, hold, dry_run, fingerprint } = req.read().await?;
    if hold == Some(true) && at.is_none() {
        return Err(error::bad_request("a hold needs the selector `at`"));
    }
    change(req, TagRollbackReq { to: Some(to), at, dry_run, fingerprint }, false, hold).await
}

async fn roll_back(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let options: TagRollbackReq = req.read().await?;
    if options.to.is_some() && options.at.is_some() {
        return Err(error::bad_request("`at` ends an override, and takes no version"));
    }
    change(req, options, true, None).await
}

async fn copy_to_tag(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let tag = tag(req)?;
    let (_, copied) = crate::content::promotion::copy_from_query(req, Some(&tag)).await?;
    let pending = req.call.services().gates.would_hold(&repository(req)?, &copied.digest).await?;
    ApiRequest::json(&Promotion { digest: copied.digest, pending })
}

async fn change(
    req: &ApiRequest<'_>,
    options: TagRollbackReq,
    is_rollback: bool,
    hold: Option<bool>,
) -> Result<Response, Error> {
    let (services, admin) = (req.call.services(), req.call.authorizer().permit_administration(req.principal()).ok());
    if options.to.as_deref().is_some_and(|to| !is_reference(to)) {
        return Err(error::bad_request("to must be a tag or a digest, without the repository"));
    }
    let name = repository(req)?;
    let to = options.to.map(|to| pasted_reference(req, &name, &to)).transpose()?;
    let (at, dry_run, release) = (options.at, options.dry_run == Some(true), req.permit_of_path(RELEASE).ok());
    let confirmed = options.fingerprint;
    let command = TagCommand { name, tag: tag(req)?, to, is_rollback, hold, at, dry_run, confirmed, release, admin };
    ApiRequest::json(&services.placement.change_tag(&services.artifacts, req.project()?, &command, &req.call.id).await?)
}

async fn sites(req: &ApiRequest<'_>) -> Result<Response, Error> {
    req.logged_in()?;
    let release = req.permit_of_path(RELEASE).ok();
    let (permit, query) = (req.permit_of_path(fleet::PULL)?, req.call.query()?);
    let (filter, reach) = (fleet::selector(query.one("site")?)?, fleet::reach(req)?);
    if filter.is_some() && release.is_none() {
        return Err(error::denied("selecting sites needs the permission release:create"));
    }
    let fleet = req.call.authorizer().permit_fleet(req.principal());
    let (name, tag, _turn) = (repository_in(req, &permit)?, tag(req)?, forwarding::turn_to_ask_all(req.call).await?);
    ApiRequest::json(
        &req.call
            .services()
            .placement
            .tag_sites((&permit, release.as_ref(), fleet.as_ref()), (&name, &tag), reach, filter.as_ref())
            .await?,
    )
}
