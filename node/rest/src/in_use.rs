//! Images in use: the sets of this site, and the sites at which images run.

use api_types::in_use::{CriticalImagesInUse, ImageSet, ImageSetReq, ImageSets, ImageUsage};
use auth::PrincipalKind;
use auth::policy::{Resource, Verb};
use server::Response;

use crate::error::Error;
use crate::forwarding;
use crate::request::ApiRequest;
use crate::route::{
    FLEET, NO_PROJECT, Need, Route, delete, get, of, on_project, on_system, on_system_or_fleet, put, routes,
};
use crate::rules::Effect;

/// A set takes disk space at a site, so the right to pull is not enough. Harbor calls the target of a prefetch an instance.
const REPORTER: Need = on_system(Resource::PreheatInstance, Verb::Update);
const READER: Need = on_system_or_fleet(Resource::PreheatInstance, Verb::Update);

/// The most bytes of a report.
const MAX_REPORT: usize = 2 << 20;

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = routes! { |req|
    "listImageSets" => list(req).await,
        get("/mesh/node/image-sets", "mesh", READER, "The sets of images in use at this site. A robot without `fleet:read` sees only its own.")
            .gives(of::<ImageSets>).shows_state();
    "getImageSet" => read(req).await,
        get("/mesh/node/image-sets/{set_name}", "mesh", READER, "The images of a set, and whether each can be pulled without the uplink.")
            .gives(of::<ImageSet>).shows_state();
    "replaceImageSet" => replace(req).await,
        put(Effect::Maintenance, "/mesh/node/image-sets/{set_name}", "mesh", REPORTER, "Reports the images in use. The site fetches and keeps those that the caller may pull.")
            .takes(of::<ImageSetReq>, NO_PROJECT).gives(of::<ImageSet>);
    "deleteImageSet" => remove(req).await,
        delete(Effect::Maintenance, "/mesh/node/image-sets/{set_name}", "mesh", REPORTER, "Deletes a set, and ends the protection of its images.");
    "getImageUsage" => usage(req).await,
        get("/mesh/image-usage", "mesh", FLEET, "The sites at which images are in use.")
            .gives(of::<ImageUsage>).shows_state();
    "listCriticalImagesInUse" => critical(req).await,
        get("/mesh/critical-images-in-use", "mesh", FLEET, "The images in use that have critical findings, at most 20, by the sites' reports.")
            .gives(of::<CriticalImagesInUse>).list_queries().shows_state();
    "getProjectImageUsage" => project_usage(req).await,
        get("/mesh/projects/{project_name}/image-usage", "mesh", on_project(Resource::Log, Verb::List), "The sites at which the images of a project are in use.")
            .gives(of::<ImageUsage>).shows_state();
};

fn set_name<'a>(req: &'a ApiRequest<'_>) -> &'a str {
    req.matched.param("set_name").unwrap_or_default()
}

async fn list(req: &ApiRequest<'_>) -> Result<Response, Error> {
    ApiRequest::json(&req.call.services().placement.image_sets(req.system()?).await?)
}

async fn read(req: &ApiRequest<'_>) -> Result<Response, Error> {
    ApiRequest::json(&req.call.services().placement.image_set(req.system()?, set_name(req)).await?)
}

async fn replace(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let report: ImageSetReq = req.read_within(MAX_REPORT).await?;
    // Neither the local socket nor a forwarding site is an address that machines pull from.
    let is_direct = req.principal().kind() != PrincipalKind::Operator && req.call.through().is_none();
    let (placement, host) = (&req.call.services().placement, req.call.host().filter(|_| is_direct));
    ApiRequest::json(&placement.replace_image_set(req.system()?, set_name(req), (report, host), &req.call.id).await?)
}

async fn remove(req: &ApiRequest<'_>) -> Result<Response, Error> {
    req.call.services().placement.delete_image_set(req.system()?, set_name(req), &req.call.id).await?;
    Ok(ApiRequest::done())
}

async fn usage(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let _turn = forwarding::turn_to_ask_all(req.call).await?;
    ApiRequest::json(&req.call.services().placement.image_usage(req.fleet()?).await?)
}

async fn critical(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (services, permit) = (req.call.services(), req.fleet()?);
    let (scope, (usage, sites)) =
        (services.scanning.fleet_findings(permit), services.placement.reported_image_usage(permit).await?);
    ApiRequest::json(&services.scanning.critical_images_in_use(&scope, &usage, sites).await?)
}

async fn project_usage(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let _turn = forwarding::turn_to_ask_all(req.call).await?;
    ApiRequest::json(&req.call.services().placement.image_usage_in(req.project()?).await?)
}
