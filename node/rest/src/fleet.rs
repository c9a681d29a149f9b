//! The fleet: rollouts of images, the list of sites, and their names.

use api_types::fleet::{CarriedProjects, RecentRollouts, RenameSiteReq, Rollout, SiteList, SiteProjectsReq};
use api_types::sites::NamedSite;
use artifacts::READ_ARTIFACT;
use auth::policy::{Permission, Resource, Verb};
use base::workers::slot_pools::without_slot;
use placement::{Reach, RolloutOptions, RolloutQuery, RolloutView, SiteQuery};
use resources::from_word;
use serde::de::DeserializeOwned;
use server::Response;
use site::SiteFilter;

use crate::content::mirrored::image_in_query;
use crate::error::Error;
use crate::request::ApiRequest;
use crate::route::Need::{Administrator, Handler};
use crate::route::{FLEET, NO_PROJECT, Names, Param, Route, get, of, post, routes};
use crate::rules::Effect;
use crate::{error, forwarding};

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = routes! { |req|
    "getRollout" => rollout(req).await,
        get("/mesh/projects/{project_name}/rollout", "placement", Handler, "The sites that store an image, and why the others do not. For accounts that may pull or read it, or have `fleet:read`, which `site`, a selector, needs. Unmetered sites are asked if their report lacks the answer. With `metered` every site is asked, or with `reported` too, every one whose report lacks it. With `release`, a digest is counted for its leading tag, as in the list of rollouts. With `all_sites`, all sites of the project count, whatever the policies. With `override`, a digest, only the sites count to which an override of the tag gives that version.")
            .with(&[Param::needed("image", Names::Image), Param::text("site", Names::Nothing), Param::flag("metered"), Param::flag("reported"), Param::flag("release"), Param::flag("all_sites"), Param::text("override", Names::Nothing)]).gives(of::<Rollout>).list_queries().shows_state();
    "listRollouts" => recent(req).await,
        get("/mesh/rollouts", "placement", FLEET, "The newest images that replication policies send to sites: 5 by default, at most 50. Also the running canaries and holds. `repository` is a part of a name, `site` a selector.")
            .with(&[Param::text("project", Names::Project), Param::text("repository", Names::Image), Param::text("site", Names::Nothing), Param::number("limit", Names::Nothing)]).gives(of::<RecentRollouts>).list_queries().shows_state();
    "listSites" => sites(req).await,
        get("/mesh/site-list", "mesh", FLEET, "The sites with their versions and replication. `site` is a selector, and `version` a pattern, negated by a leading `!`. `sort` is name, state, version, last_contact, missing or disk, reversed by a leading `-`. With `condition`, each site has the verdict that the map shows.")
            .with(&[Param::text("site", Names::Nothing), Param::text("state", Names::Nothing), Param::text("version", Names::Nothing), Param::text("replication", Names::Nothing), Param::text("sort", Names::Nothing), Param::flag("condition")])
            .gives(of::<SiteList>).list_queries().shows_state();
    "renameSite" => rename(req).await,
        post(Effect::Membership, "/mesh/site-name", "mesh", Administrator, "Gives a site a new name.")
            .takes(of::<RenameSiteReq>, NO_PROJECT).gives(of::<NamedSite>);
    "setSiteProjects" => set_projects(req).await,
        post(Effect::Membership, "/mesh/site-projects", "mesh", Administrator, "Changes the projects that a site carries, also while it is offline.")
            .takes(of::<SiteProjectsReq>, NO_PROJECT).gives(of::<CarriedProjects>).dry_run();
};

/// A pipeline's robot has this permission, and seldom that to read artifacts.
pub(super) const PULL: Permission = Permission::new(Resource::Repository, Verb::Pull);

fn given(text: Option<&str>) -> Option<&str> {
    text.filter(|text| !text.is_empty())
}

pub(super) fn selector(text: Option<&str>) -> Result<Option<SiteFilter>, Error> {
    given(text).map(SiteFilter::parse).transpose().map_err(|why| error::bad_request(why.to_string()))
}

fn word<T: DeserializeOwned>(name: &str, text: Option<&str>, choices: &str) -> Result<Option<T>, Error> {
    Ok(given(text).map(|text| from_word(name, text, choices)).transpose()?)
}

/// It requires a login, since it names sites and queries them.
/// The sites to ask, by the parameters `metered` and `reported`.
pub(crate) fn reach(req: &ApiRequest<'_>) -> Result<Reach, Error> {
    let query = req.call.query()?;
    Ok(match (crate::node::flag(&query, "metered")?, crate::node::flag(&query, "reported")?) {
        (false, _) => Reach::Unmetered,
        (true, true) => Reach::Unreported,
        (true, false) => Reach::All,
    })
}

async fn rollout(req: &ApiRequest<'_>) -> Result<Response, Error> {
    req.logged_in()?;
    let (query, (name, reference)) = (req.call.query()?, image_in_query(req)?);
    if req.matched.param("project_name").unwrap_or_default() != name.project().as_str() {
        return Err(error::bad_request("the image is in another project"));
    }
    let permit = req
        .permit_repository(PULL, &name)
        .or_else(|_| req.permit_repository(READ_ARTIFACT, &name))
        .or_else(|refusal| req.call.authorizer().permit_fleet_in(req.principal(), &name).ok_or(refusal))?;
    let reference = crate::content::pasted_reference(req, &name, &reference)?;
    let (permission, sites) = (permit.permission(), selector(query.one("site")?)?);
    let options = match req.call.authorizer().permit_fleet(req.principal()) {
        Some(permit) => Some(RolloutOptions { permit, sites }),
        None if sites.is_some() => {
            return Err(error::denied("only an administrator may select sites, or a fleet viewer"));
        }
        None => None,
    };
    let (placement, reach) = (&req.call.services().placement, reach(req)?);
    let is_release = crate::node::flag(&query, "release")?;
    let view = RolloutView { reach, is_release, at_all_sites: crate::node::flag(&query, "all_sites")? };
    let turn = without_slot(forwarding::turn_to_ask_all(req.call)).await;
    let _turn = turn.map_err(|_| Error::too_many(5, "too many requests are waiting: try again"))??;
    match placement.rollout((&permit, permission), (&name, &reference), view, options.as_ref()).await {
        Ok(rollout) => match given(query.one("override")?) {
            Some(version) => ApiRequest::json(&placement::under_override(rollout, version)),
            None => ApiRequest::json(&rollout),
        },
        Err(why) => Err(crate::content::mirrored::not_cached(req, &permit, (&name, &reference), why.into()).await),
    }
}

async fn recent(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let query = req.call.query()?;
    let sites = selector(query.one("site")?)?;
    let query = RolloutQuery {
        sites: sites.as_ref(),
        project: given(query.one("project")?),
        repository: given(query.one("repository")?),
        limit: crate::placement::number("limit", given(query.one("limit")?))?,
    };
    ApiRequest::json(&req.call.services().placement.recent_rollouts(req.fleet()?, query).await?)
}

async fn sites(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let query = req.call.query()?;
    let sort = query.one("sort")?;
    let with_condition = crate::node::flag(&query, "condition")?;
    let reversed = sort.and_then(|sort| sort.strip_prefix('-'));
    let query = SiteQuery {
        sites: selector(query.one("site")?)?,
        state: word("state", query.one("state")?, "online, offline, unknown, expired or removed")?,
        version: given(query.one("version")?),
        replication: word("replication", query.one("replication")?, "complete, behind, failing, unknown or none")?,
        order: word("sort", reversed.or(sort), "name, state, version, last_contact, missing or disk")?
            .unwrap_or_default(),
        descending: reversed.is_some(),
    };
    let mut list = req.call.services().placement.find_sites(req.fleet()?, &query).await;
    if with_condition {
        req.call.services().admin.add_conditions(req.fleet()?, &mut list.sites).await?;
    }
    ApiRequest::json(&list)
}

async fn rename(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let RenameSiteReq { site, name, force } = req.read().await?;
    let (admin, permit) = (&req.call.services().admin, req.administrator()?);
    if force != Some(true) {
        admin.check_new_name(permit, &site, &name)?;
    }
    admin.rename_site(permit, &site, &name, &req.call.id).await?;
    ApiRequest::json(&NamedSite { site: name })
}

async fn set_projects(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let change: SiteProjectsReq = req.read().await?;
    let (admin, permit) = (&req.call.services().admin, req.administrator()?);
    let response = ApiRequest::json(&admin.change_site_projects(permit, &change, &req.call.id).await?)?;
    Ok(ApiRequest::warning(response, admin.unknown_projects(permit, &change).as_deref()))
}
