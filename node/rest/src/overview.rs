//! The state of the mesh: problems, links, and what a site lacks.

use admin::AcknowledgeError;
use api_types::overview::acknowledgements::{
    AcknowledgeReq, AcknowledgementChanges, CloseSitesReq, ReopenSitesReq, UnacknowledgeReq,
};
use api_types::overview::history::ProblemHistory;
use api_types::overview::{BackupOutcome, MeshLinks, MeshProblems, MeshSummary, MissingImages, SiteProjects};
use server::Response;

use crate::context::list_query;
use crate::error::Error;
use crate::forwarding;
use crate::request::ApiRequest;
use crate::route::Need::Administrator;
use crate::route::{FLEET, NO_PROJECT, Names, Param, Route, get, of, post, routes};
use crate::rules::Effect;

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = routes! { |req|
    "listProblems" => list_problems(req).await,
        get("/mesh/problems", "mesh", FLEET, "What is wrong at this site and at others, since when, why, and what to do.")
            .gives(of::<MeshProblems>).list_queries().shows_state();
    "getProblemHistory" => history(req).await,
        get("/mesh/problem-history", "mesh", FLEET, "The problems that have ended in the last 30 days: 100 by default, at most 1,000. `site`, a selector, limits them to some sites, and adds their availability. Only authorities keep a history.")
            .with(&[Param::text("site", Names::Nothing), Param::number("limit", Names::Nothing)]).gives(of::<ProblemHistory>).list_queries().shows_state();
    "acknowledgeProblems" => acknowledge(req).await,
        post(Effect::Change, "/mesh/problems/acknowledge", "mesh", Administrator, "Acknowledge problems. They stay listed, but raise no alert and no event.")
            .takes(of::<AcknowledgeReq>, NO_PROJECT).gives(of::<AcknowledgementChanges>);
    "unacknowledgeProblems" => unacknowledge(req).await,
        post(Effect::Change, "/mesh/problems/unacknowledge", "mesh", Administrator, "Withdraw acknowledgements.")
            .takes(of::<UnacknowledgeReq>, NO_PROJECT).gives(of::<AcknowledgementChanges>);
    "closeSites" => close_sites(req).await,
        post(Effect::Change, "/mesh/closed-sites/close", "mesh", Administrator, "Mark sites as closed until a time, which acknowledges the problems of being offline.")
            .takes(of::<CloseSitesReq>, NO_PROJECT).gives(of::<AcknowledgementChanges>);
    "reopenSites" => reopen_sites(req).await,
        post(Effect::Change, "/mesh/closed-sites/reopen", "mesh", Administrator, "End the closure of sites early.")
            .takes(of::<ReopenSitesReq>, NO_PROJECT).gives(of::<AcknowledgementChanges>);
    "getMeshSummary" => ApiRequest::json(&req.call.services().admin.summary(req.fleet()?)?),
        get("/mesh/summary", "mesh", FLEET, "The number of images, without signatures and reports.")
            .gives(of::<MeshSummary>).list_queries();
    "reportBackup" => report_backup(req).await,
        post(Effect::Maintenance, "/mesh/node/backup-outcome", "mesh", Administrator, "Record that a back-up of this node has ended, for monitoring.")
            .takes(of::<BackupOutcome>, NO_PROJECT);
    "listLinks" => list_links(req).await,
        get("/mesh/links", "mesh", FLEET, "The connections between sites, with round trip, loss and rate.")
            .gives(of::<MeshLinks>).shows_state();
    "listMissing" => list_missing(req).await,
        get("/mesh/missing", "mesh", FLEET, "The newest tagged images that a site lacks, and why. The default is this site.")
            .with(&[Param::text("site", Names::Nothing)]).gives(of::<MissingImages>).shows_state();
    "listSiteProjects" => list_site_projects(req),
        get("/mesh/site-projects", "mesh", FLEET, "The projects that a site receives. The default is this site.")
            .with(&[Param::text("site", Names::Nothing)]).gives(of::<SiteProjects>).shows_state();
};

fn changes(outcome: Result<Vec<String>, AcknowledgeError>) -> Result<Response, Error> {
    let mut changed = outcome.map_err(|error| match error {
        AcknowledgeError::Unknown(name) => crate::error::not_found(&name),
        AcknowledgeError::Model(error) => error.into(),
        AcknowledgeError::Internal(error) => error.into(),
    })?;
    changed.sort();
    ApiRequest::json(&AcknowledgementChanges { changed })
}

async fn acknowledge(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: AcknowledgeReq = req.read().await?;
    changes(req.call.services().admin.acknowledge(req.administrator()?, asked, &req.call.id).await)
}

async fn unacknowledge(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: UnacknowledgeReq = req.read().await?;
    changes(req.call.services().admin.unacknowledge(req.administrator()?, &asked.problems, &req.call.id).await)
}

async fn close_sites(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: CloseSitesReq = req.read().await?;
    changes(req.call.services().admin.close_sites(req.administrator()?, asked, &req.call.id).await)
}

async fn reopen_sites(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: ReopenSitesReq = req.read().await?;
    changes(req.call.services().admin.reopen_sites(req.administrator()?, &asked.sites, &req.call.id).await)
}

async fn report_backup(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let BackupOutcome { error } = req.read().await?;
    req.call.services().admin.record_backup(req.administrator()?, error.as_deref(), &req.call.id).await?;
    Ok(ApiRequest::done())
}

fn list_site_projects(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (services, permit) = (req.call.services(), req.fleet()?);
    let site = services.admin.site_named(permit, req.call.query()?.one("site")?)?;
    ApiRequest::json(&services.admin.projects_at(permit, &site))
}

async fn list_problems(req: &ApiRequest<'_>) -> Result<Response, Error> {
    ApiRequest::json(&req.call.services().admin.problems(req.fleet()?).await?)
}

async fn history(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let query = req.call.query()?;
    let limit =
        crate::placement::number("limit", query.one("limit")?.filter(|it| !it.is_empty()))?.unwrap_or(100).min(1000);
    let sites = crate::fleet::selector(query.one("site")?)?;
    ApiRequest::json(&req.call.services().admin.problem_history(req.fleet()?, sites, limit).await?)
}

async fn list_links(req: &ApiRequest<'_>) -> Result<Response, Error> {
    ApiRequest::json(&req.call.services().admin.links(req.fleet()?).await)
}

async fn list_missing(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (services, permit) = (req.call.services(), req.fleet()?);
    let site = services.admin.site_named(permit, req.call.query()?.one("site")?)?;
    let newest = Box::pin(services.admin.newest_images(permit));
    let newest = list_query(req.call, |_| async { Ok(newest.await?) }).await?;
    let _turn = forwarding::turn_to_ask_all(req.call).await?;
    ApiRequest::json(&services.admin.missing_at(site, &newest).await?)
}
