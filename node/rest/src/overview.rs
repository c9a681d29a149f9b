//! The state of the mesh: problems, links, and what a site lacks.

use api_types::overview::{MeshLinks, MeshProblems, MissingImages, SiteProjects};
use server::Response;

use crate::context::list_query;
use crate::error::Error;
use crate::forwarding;
use crate::request::ApiRequest;
use crate::route::Need::Administrator;
use crate::route::{Names, Param, Route, get, of, routes};

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = routes! { |req|
    "listProblems" => list_problems(req).await,
        get("/mesh/problems", "mesh", Administrator, "What is wrong at this site and at others, since when, why, and what to do.")
            .gives(of::<MeshProblems>).list_queries();
    "listLinks" => list_links(req).await,
        get("/mesh/links", "mesh", Administrator, "The connections between sites, with round trip, loss and rate.")
            .gives(of::<MeshLinks>);
    "listMissing" => list_missing(req).await,
        get("/mesh/missing", "mesh", Administrator, "The newest tagged images that a site lacks, and why. The default is this site.")
            .with(&[Param::text("site", Names::Nothing)]).gives(of::<MissingImages>);
    "listSiteProjects" => list_site_projects(req),
        get("/mesh/site-projects", "mesh", Administrator, "The projects that a site receives. The default is this site.")
            .with(&[Param::text("site", Names::Nothing)]).gives(of::<SiteProjects>);
};

fn list_site_projects(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (services, permit) = (req.call.services(), req.administrator()?);
    let site = services.admin.site_named(permit, req.call.query()?.one("site")?)?;
    ApiRequest::json(&services.admin.projects_at(permit, &site))
}

async fn list_problems(req: &ApiRequest<'_>) -> Result<Response, Error> {
    ApiRequest::json(&Box::pin(req.call.services().admin.problems(req.administrator()?)).await?)
}

async fn list_links(req: &ApiRequest<'_>) -> Result<Response, Error> {
    ApiRequest::json(&Box::pin(req.call.services().admin.links(req.administrator()?)).await)
}

async fn list_missing(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (services, permit) = (req.call.services(), req.administrator()?);
    let site = services.admin.site_named(permit, req.call.query()?.one("site")?)?;
    let newest = Box::pin(services.admin.newest_images(permit));
    let newest = list_query(req.call, |_| async { Ok(newest.await?) }).await?;
    let _turn = forwarding::turn_to_ask_all(req.call).await?;
    ApiRequest::json(&Box::pin(services.admin.missing_at(site, &newest)).await?)
}
