//! Handlers for an image's contents and the origin of its bytes, and for the usage of upstreams and projects.

use api_types::history::HistoryEntry;
use api_types::inspect::{DiskUsage, ImageContents, RepositoryTag, TransferList, UpstreamUsage};
use api_types::traffic::SiteTraffic;
use artifacts::{InspectedImage, MAX_DOCUMENT, TransferFilter};
use auth::policy::Verb::{List, Pull};
use auth::policy::{Permit, PullRight, Resource};
use http::HeaderValue;
use http::header::{CONTENT_DISPOSITION, CONTENT_SECURITY_POLICY, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use protocol::Digest;
use registry::ArtifactError;
use server::body::Body;
use server::budget::MemoryShare;
use server::{Response, list_queries};
use transfer::MAX_TRANSFERS;

use crate::content::{reference, repository, tags};
use crate::context::list_query;
use crate::error;
use crate::error::Error;
use crate::node::count;
use crate::paged::Paged;
use crate::request::ApiRequest;
use crate::route::Need::Administrator;
use crate::route::{Names, Param, Route, get, of, on_project, on_system_or_fleet, routes};
use crate::rules::Quotes;

const LIMIT: Param = Param::number("limit", Names::Nothing);

pub(super) const ROUTES: &[Route] = routes! { |req|
    "getContents" => contents(req).await,
        get("/mesh/projects/{project_name}/repositories/{repository_name}/artifacts/{reference}/contents", "mesh", on_project(Resource::Repository, Pull), "The manifest, configuration and layers of an artifact. Does not count as a pull.")
            .gives(of::<ImageContents>);
    "getDocument" => document(req).await,
        get("/mesh/projects/{project_name}/repositories/{repository_name}/artifacts/{reference}/documents/{layer_digest}", "mesh", on_project(Resource::Repository, Pull), "A layer that is a JSON document of at most 16 MiB, such as an SBOM. Sent as application/json.")
            .file();
    "listRepositoryTags" => list_tags(req).await,
        get("/mesh/projects/{project_name}/repositories/{repository_name}/tags", "mesh", on_project(Resource::Tag, List), "The tags of a repository, with their artifacts.")
            .lists(of::<RepositoryTag>).with(&[Param::flag("with_status")]).shows_state();
    "getRepositoryTagHistory" => tag_history(req).await,
        get("/mesh/projects/{project_name}/repositories/{repository_name}/tags/{tag_name}/history", "mesh", on_project(Resource::Tag, List), "The versions of a tag, newest first. Actors and deleted tags are for callers who may list the members; sites are for accounts.")
            .with(&[LIMIT]).gives(of::<Vec<HistoryEntry>>).list_queries().quoting(Quotes::Nothing);
    "listTransfers" => transfers(req).await,
        get("/mesh/node/transfers", "mesh", Administrator, "This node's recent downloads, and why each came from where it did.")
            .with(&[Param::text("repository", Names::Image), Param::text("digest", Names::Nothing), LIMIT]).gives(of::<TransferList>).list_queries();
    "getTraffic" => ApiRequest::json(&req.call.services().artifacts.traffic(req.administrator()?)),
        get("/mesh/node/traffic", "mesh", Administrator, "The bytes that this node has received and sent, by peer, link and class.")
            .gives(of::<SiteTraffic>);
    "listUpstreamUsage" => ApiRequest::json(&req.call.services().artifacts.upstream_usage(req.system()?, &req.visibility())),
        get("/mesh/upstreams", "mesh", on_system_or_fleet(Resource::Registry, List), "The health and use of each upstream at this node.")
            .gives(of::<Vec<UpstreamUsage>>).list_queries().shows_state();
    "getDiskUsage" => ApiRequest::json(&req.call.services().artifacts.disk_usage(req.administrator()?).await?),
        get("/mesh/node/usage", "mesh", Administrator, "What takes room on this node's disk, by project and by kind.")
            .gives(of::<DiskUsage>).list_queries();
};

/// The manifest of the path, and the caller's share of memory for it.
async fn inspect(req: &ApiRequest<'_>) -> Result<(Permit<PullRight>, InspectedImage, MemoryShare), Error> {
    let (services, permit) = (req.call.services(), req.call.permit::<PullRight>(&repository(req)?)?);
    let stored =
        services.artifacts.manifest_to_inspect(&permit, &reference(req)?).await.map_err(ArtifactError::from)?;
    // As bytes, and parsed: short annotations take several times their text.
    let share = reserve(req, 8 * stored.bytes.len() as u64)?;
    let image = services.artifacts.inspect(&permit, stored).await.map_err(ArtifactError::from)?;
    Ok((permit, image, share))
}

/// Reserves memory for building a response. The finished response takes its own share.
fn reserve(req: &ApiRequest<'_>, bytes: u64) -> Result<MemoryShare, Error> {
    let share = req.call.app.unread.take(list_queries::tenant(req.call), bytes);
    share.ok_or_else(|| Error::too_many(1, "too many large answers are under way: read them, then ask again"))
}

async fn contents(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let ((permit, image, share), visibility) = (inspect(req).await?, req.visibility());
    req.call.services().artifacts.fetch_config(&permit, &image).await;
    // A forwarding site that holds only some projects reads the answer, also if an authority relays it to here.
    let may_be_relayed = req.call.through().is_some() && !req.call.services().site.administers();
    let alone = may_be_relayed || !crate::forwarding::tells(req.call)(None);
    list_query(req.call, move |call| async move {
        let _share = share;
        ApiRequest::json(&call.services().artifacts.contents(&permit, (&visibility, alone), &image).await?)
    })
    .await
}

async fn document(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let digest: Option<Digest> = req.matched.param("layer_digest").and_then(|text| text.parse().ok());
    // The share stays while the layer is fetched: its descriptor can be nearly as large as the manifest.
    let (permit, image, _share) = inspect(req).await?;
    let layer = image.layers().find(|layer| Some(layer.digest) == digest).cloned();
    drop(image);
    let layer = layer.ok_or_else(|| error::not_found("layer"))?;
    let no_document = || {
        let most = MAX_DOCUMENT >> 20;
        error::bad_request(format!("this layer is not a JSON document of at most {most} MiB: pull it with a client"))
    };
    if !req.call.services().artifacts.fetch_document(&permit, &layer).await? {
        return Err(no_document());
    }
    let share = reserve(req, layer.size)?;
    let text = list_query(req.call, move |call| async move {
        let _share = share;
        Ok(call.services().artifacts.document(&permit, &layer).await?)
    });
    let mut response = Response::new(Body::full(text.await?.ok_or_else(no_document)?));
    // Whoever may push wrote these bytes, so a browser must neither show nor run them.
    let headers = [
        (CONTENT_TYPE, "application/json; charset=utf-8"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (CONTENT_SECURITY_POLICY, "sandbox; default-src 'none'"),
        (CONTENT_DISPOSITION, "attachment"),
    ];
    response.headers_mut().extend(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
    Ok(response)
}

async fn list_tags(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (list, permit, name, services) = (req.list()?, req.project()?, repository(req)?, req.call.services());
    let Paged { items, total, page } = tags::page_of_repository(req, &list).await?;
    let mut items = services.artifacts.tag_details(permit, &name, items).await?;
    if crate::node::flag(&req.call.query()?, "with_status")?
        && let Ok(permit) = req.permit_repository(artifacts::READ_ARTIFACT, &name)
    {
        let admin = req.call.authorizer().permit_administration(req.principal()).ok();
        services.placement.add_tag_status((&permit, admin.as_ref()), &name, &mut items).await?;
        services.scanning.add_tag_scans(&permit, &name, &mut items).await?;
    }
    Paged { items, total, page }.respond(&req.call.head.uri)
}

async fn tag_history(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let tag = req.matched.param("tag_name").unwrap_or_default().parse().map_err(|_| error::not_found("tag"))?;
    let (name, limit) = (repository(req)?, count(&req.call.query()?, "limit", 100, 1000)?);
    ApiRequest::json(
        &req.call
            .services()
            .artifacts
            .visible_tag_history((req.project()?, &req.visibility()), &name, &tag, limit)
            .await?,
    )
}

async fn transfers(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let query = req.call.query()?;
    let given = |name| Ok::<_, Error>(query.one(name)?.filter(|text| !text.is_empty()));
    let repository = given("repository")?.map(str::parse).transpose();
    let digest = given("digest")?.map(str::parse).transpose();
    let filter = TransferFilter {
        repository: repository.map_err(|error| error::bad_request(format!("repository: {error}")))?,
        digest: digest.map_err(|error| error::bad_request(format!("digest: {error}")))?,
        limit: count(&query, "limit", 200, MAX_TRANSFERS)?,
    };
    ApiRequest::json(&req.call.services().artifacts.transfers(req.administrator()?, &filter).await?)
}
