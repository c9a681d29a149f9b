//! The state of the mesh: problems, links, and what a site lacks.

use wire::overview::{MeshLinks, MeshProblems, MissingImages, SiteProjects};

use super::ask::Ask;
use super::elsewhere;
use super::route::Need::Administrator;
use super::route::{Names, Param, Route, get, of, routes};
use crate::http::error::Error;
use crate::http::{Response, surveys};

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = routes! { |ask|
    "listProblems" => list_problems(ask).await,
        get("/mesh/problems", "mesh", Administrator, "What is wrong at this site and at others, since when, why, and what to do.")
            .gives(of::<MeshProblems>).surveys();
    "listLinks" => list_links(ask).await,
        get("/mesh/links", "mesh", Administrator, "The connections between sites, with round trip, loss and rate.")
            .gives(of::<MeshLinks>);
    "listMissing" => list_missing(ask).await,
        get("/mesh/missing", "mesh", Administrator, "The newest tagged images that a site lacks, and why. The default is this site.")
            .with(&[Param::text("site", Names::Nothing)]).gives(of::<MissingImages>);
    "listSiteProjects" => list_site_projects(ask),
        get("/mesh/site-projects", "mesh", Administrator, "The projects that a site receives. The default is this site.")
            .with(&[Param::text("site", Names::Nothing)]).gives(of::<SiteProjects>);
};

fn list_site_projects(ask: &Ask<'_>) -> Result<Response, Error> {
    let (registry, permit) = (ask.call.registry(), ask.administrator()?);
    let site = registry.site_named(permit, ask.call.query()?.one("site")?)?;
    Ask::json(&registry.projects_at(permit, &site))
}

async fn list_problems(ask: &Ask<'_>) -> Result<Response, Error> {
    Ask::json(&Box::pin(ask.call.registry().problems(ask.administrator()?)).await?)
}

async fn list_links(ask: &Ask<'_>) -> Result<Response, Error> {
    Ask::json(&Box::pin(ask.call.registry().links(ask.administrator()?)).await)
}

async fn list_missing(ask: &Ask<'_>) -> Result<Response, Error> {
    let (registry, permit) = (ask.call.registry(), ask.administrator()?);
    let site = registry.site_named(permit, ask.call.query()?.one("site")?)?;
    let newest = registry.newest_images(permit);
    let newest = crate::context::list_query(ask.call, |_| async { Ok(newest.await?) }).await?;
    let _turn = elsewhere::turn_to_ask_all(ask.call).await?;
    Ask::json(&Box::pin(registry.missing_at(site, &newest)).await?)
}
