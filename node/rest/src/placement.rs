//! The results of replication policies: plans, the matrix of images and sites, explanations, and history. All of it
//! names sites and private projects, so it is for system administrators.

use std::str::FromStr;

use api_types::placement::{PlacementMatrix, PolicyPlan, PolicyPlanReq, PolicyVersion, WhyHeld};
use placement::MatrixQuery;
use server::Response;

use crate::context::list_query;
use crate::error::Error;
use crate::paged::Page;
use crate::request::ApiRequest;
use crate::route::Need::Administrator;
use crate::route::{NO_PROJECT, Names, Param, Route, get, of, post, routes};
use crate::rules::Effect;
use crate::{content, error};

pub(super) const ROUTES: &[Route] = routes! { |req|
    "planPolicies" => plan(req).await,
        post(Effect::Query, "/mesh/placement/plan", "placement", Administrator, "The images, sites and bytes of all policies, of one, or of one that is not saved. Changes nothing. It is `truncated` after 15 s; with `background`, a job takes over after 3 s.")
            .with(&[Param::flag("background")]).takes(of::<PolicyPlanReq>, NO_PROJECT).gives(of::<PolicyPlan>).predicts();
    "getPlacementMatrix" => matrix(req).await,
        get("/mesh/placement/matrix", "placement", Administrator, "Which image is wanted and held at which site: at most 100 images and 50 sites. `site` is a selector, `repository` a part of a name, `policy` an id.")
            .with(&[Param::text("project", Names::Project), Param::text("repository", Names::Image), Param::number("policy", Names::Nothing), Param::text("site", Names::Nothing), Param::number("site_offset", Names::Nothing), Param::text("after", Names::Nothing), Param::number("limit", Names::Nothing)])
            .gives(of::<PlacementMatrix>).list_queries().shows_state();
    "whyHeld" => why_held(req).await,
        get("/mesh/placement/why", "placement", Administrator, "What each policy says of an image at each site, and whether the site holds it.")
            .with(&[Param::needed("image", Names::Image), Param::text("site", Names::Nothing)]).gives(of::<WhyHeld>).list_queries().shows_state();
    "listPolicyVersions" => history(req).await,
        get("/mesh/placement/history", "placement", Administrator, "The versions of a policy of a project or of the mesh, also of a deleted one, the newest first.")
            .with(&[Param::needed("policy_name", Names::Nothing), Param::text("project", Names::Project)]).pages(of::<PolicyVersion>);
};

async fn plan(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let request: PolicyPlanReq = req.read().await?;
    let (placement, permit) = (&req.call.services().placement, req.administrator()?);
    if let Some(job) = &request.job {
        return ApiRequest::json(&placement.plan_of_job(permit, job)?);
    }
    let background = crate::node::flag(&req.call.query()?, "background")?
        .then(|| req.call.audit().act(permit.actor(), &req.call.id));
    let plan = Box::pin(placement.plan_policies(permit, &request, background)?);
    ApiRequest::json(&list_query(req.call, |_| async { Ok(plan.await?) }).await?)
}

pub(super) fn number<T: FromStr>(name: &str, text: Option<&str>) -> Result<Option<T>, Error> {
    text.map(str::parse).transpose().map_err(|_| error::unprocessable(format!("{name} in query must be a number")))
}

async fn matrix(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let query = req.call.query()?;
    let given = |name| Ok::<_, Error>(query.one(name)?.filter(|text| !text.is_empty()));
    let query = MatrixQuery {
        project: given("project")?,
        repository: given("repository")?,
        policy: number("policy", given("policy")?)?,
        site: given("site")?,
        site_offset: number("site_offset", given("site_offset")?)?.unwrap_or(0),
        after: given("after")?,
        limit: number("limit", given("limit")?)?,
    };
    ApiRequest::json(&req.call.services().placement.placement_matrix(req.administrator()?, query).await?)
}

async fn why_held(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (query, (name, reference)) = (req.call.query()?, content::mirrored::image_in_query(req)?);
    let site = query.one("site")?.filter(|site| !site.is_empty());
    let permit = req.administrator()?;
    let reference = content::pasted_reference(req, &name, &reference)?;
    ApiRequest::json(&req.call.services().placement.why_held(permit, (&name, &reference), site).await?)
}

async fn history(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let query = req.call.query()?;
    let (project, name) = (query.one("project")?.filter(|name| !name.is_empty()), query.one("policy_name")?);
    let versions =
        req.call.services().placement.policy_history(req.administrator()?, project, name.unwrap_or_default()).await?;
    Page::read(&query)?.of(versions).respond(&req.call.head.uri)
}
