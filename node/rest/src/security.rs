//! Handlers for gate results, denied digests and held tags.

use api_types::security::{DenialReq, DeniedDigest, GateDryRun, HeldTagInfo, ImageAdmission};
use auth::policy::Verb::{Delete, List, Pull, Read};
use auth::policy::{PullRight, Resource};
use gates::DryRunQuery;
use protocol::{Digest, Tag};
use registry::ArtifactError;
use server::Response;

use crate::content::{flag, reference, repository};
use crate::error;
use crate::error::Error;
use crate::paged::Page;
use crate::request::ApiRequest;
use crate::route::Need::Administrator;
use crate::route::{NO_PROJECT, Names, Param, Route, delete, get, of, on_project, put, routes};
use crate::rules::{Effect, Quotes};

pub(super) const ROUTES: &[Route] = routes! { |req|
    "getAdmission" => admission(req).await,
        get("/mesh/projects/{project_name}/repositories/{repository_name}/artifacts/{reference}/admission", "gate", on_project(Resource::Repository, Pull), "Whether this site serves an artifact to an account that may only pull, and its checked signatures.")
            .gives(of::<ImageAdmission>).list_queries().predicts();
    "dryRunGates" => dry_run(req).await,
        get("/mesh/projects/{project_name}/dry-run", "gate", on_project(Resource::Metadata, Read), "What this site would refuse if the project's gates were enforced now. Repeat with `after` while the answer has `next`.")
            .with(&[Param::text("gate", Names::Nothing), Param::text("after", Names::Nothing), Param::flag("only_here")]).gives(of::<GateDryRun>).list_queries().quoting(Quotes::Project).predicts();
    "listHeldTags" => held_tags(req).await,
        get("/mesh/projects/{project_name}/held-tags", "gate", on_project(Resource::Artifact, List), "Pushed tags that wait until their images pass the gates. With `tag`, only those of that name.")
            .pages(of::<HeldTagInfo>).with(&[Param::text("tag", Names::Nothing)]).quoting(Quotes::Project);
    "dropHeldTag" => drop_held_tag(req).await,
        delete(Effect::Change, "/mesh/projects/{project_name}/repositories/{repository_name}/held-tags/{tag_name}", "gate", on_project(Resource::Tag, Delete), "End the wait of a tag without setting it.");
    "listDenials" => denials(req),
        get("/mesh/denials", "gate", Administrator, "The digests that no site serves.")
            .pages(of::<DeniedDigest>).with(&[Param::flag("with_images")]);
    "denyDigest" => deny(req).await,
        put(Effect::Change, "/mesh/denials/{denied_digest}", "gate", Administrator, "Stop an image or a layer at all sites, in all projects and caches.")
            .takes(of::<DenialReq>, NO_PROJECT).of_all_sites();
    "liftDenial" => set_denial(req, None).await,
        delete(Effect::Change, "/mesh/denials/{denied_digest}", "gate", Administrator, "Serve a denied digest again.")
            .of_all_sites();
};

async fn admission(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let permit = req.call.permit::<PullRight>(&repository(req)?)?;
    ApiRequest::json(
        &req.call.services().gates.admission(&permit, &reference(req)?).await.map_err(ArtifactError::from)?,
    )
}

async fn dry_run(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let query = req.call.query()?;
    let given = |name| Ok::<_, Error>(query.one(name)?.filter(|text| !text.is_empty()));
    let only_here = flag(req, "only_here", false)?;
    let query = DryRunQuery { gate: given("gate")?, after: given("after")?, only_here };
    ApiRequest::json(&req.call.services().gates.dry_run(req.project()?, &req.visibility(), query).await?)
}

fn denials(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let permit = req.administrator()?;
    let gates = &req.call.services().gates;
    let query = req.call.query()?;
    let mut page = Page::read(&query)?.of(gates.denied_digests(permit));
    if crate::node::flag(&query, "with_images")? {
        for denied in &mut page.items {
            gates.name_denied(permit, denied)?;
        }
    }
    page.respond(&req.call.head.uri)
}

async fn held_tags(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (permit, services) = (req.project()?, req.call.services());
    let query = req.call.query()?;
    let mut all = services.gates.held_tags(permit, &req.visibility());
    if let Some(tag) = query.one("tag")?.filter(|tag| !tag.is_empty()) {
        all.retain(|held| held.tag == tag);
    }
    let mut page = Page::read(&query)?.of(all);
    for held in &mut page.items {
        services.gates.explain_held(permit, held).await.map_err(ArtifactError::from)?;
    }
    page.respond(&req.call.head.uri)
}

async fn drop_held_tag(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let tag: Tag = req.matched.param("tag_name").unwrap_or_default().parse().map_err(|_| error::not_found("tag"))?;
    req.call.services().gates.drop_held_tag(req.project()?, (&repository(req)?, &tag), &req.call.id).await?;
    Ok(ApiRequest::done())
}

async fn deny(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let DenialReq { reason } = req.read().await?;
    set_denial(req, Some(&reason)).await
}

async fn set_denial(req: &ApiRequest<'_>, reason: Option<&str>) -> Result<Response, Error> {
    let digest = req.matched.param("denied_digest").unwrap_or_default().parse::<Digest>();
    let digest = digest.map_err(|why| error::bad_request(format!("digest: {why}")))?;
    req.call.services().gates.deny_digest(req.administrator()?, &digest, reason, &req.call.id).await?;
    Ok(ApiRequest::done())
}
