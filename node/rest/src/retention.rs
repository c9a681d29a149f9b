//! Harbor's routes for retention and immutable tags, and the dry run. The rules themselves are governed kinds.

use api_types::retention::{
    HarborTagRule, RetentionExecution, RetentionPolicy, RetentionPreview, RetentionRunReq, RetentionStopReq,
    RetentionTask, RetentionTemplates,
};
use auth::policy::Resource::{ImmutableTag, TagRetention};
use auth::policy::Verb::{self, Create, Delete, List, Read, Update};
use auth::policy::{Permission, ProjectPermit};
use http::StatusCode;
use lifecycle::{DefaultRetention, PreviewQuery, RetentionError, retention_templates};
use projects::ImmutableRuleKind;
use resources::GovernedResource as _;
use server::Response;
use storage::meta::ListingRange;

use crate::error::Error;
use crate::governed::item_permit;
use crate::q::{Field, flag};
use crate::request::ApiRequest;
use crate::route::Need::{Handler, LoggedIn};
use crate::route::{
    NO_PROJECT, Names, PREFIX, Param, ProjectKey, Route, delete, get, of, on_project, patch, post, put, routes,
};
use crate::rules::Effect;
use crate::{error, sorted};

/// The default and the maximum number of images that a dry run lists.
const LISTED: (u64, u64) = (1000, 20_000);

const PREVIEW: &[Param] = &[
    Param::text("repository", Names::Image),
    Param::flag("only_deleted"),
    Param::number("offset", Names::Nothing),
    Param::number("limit", Names::Nothing),
];

pub(super) const ROUTES: &[Route] = routes! { |req|
    "getRentenitionMetadata" => ApiRequest::json(&retention_templates()),
        get("/retentions/metadatas", "Retention", LoggedIn, "The templates and selectors of retention rules.")
            .gives(of::<RetentionTemplates>).of_all_sites();
    "createRetention" => create(req).await,
        post(Effect::Change, "/retentions", "Retention", Handler, "Creates the retention policy of a project.")
            .takes(of::<RetentionPolicy>, &["scope/ref"]).of_named().creates();
    "getRetention" => ApiRequest::json(&req.call.services().lifecycle.retention_policy(&permit(req, Read)?)?),
        get("/retentions/{retention_id}", "Retention", Handler, "The retention rules of a project, and their schedule.")
            .gives(of::<RetentionPolicy>).of_named();
    "updateRetention" => update(req).await,
        put(Effect::Change, "/retentions/{retention_id}", "Retention", Handler, "Replaces the retention rules and their schedule.")
            .takes(of::<RetentionPolicy>, NO_PROJECT).of_named();
    "deleteRetention" => remove(req).await,
        delete(Effect::Change, "/retentions/{retention_id}", "Retention", Handler, "Deletes the retention rules and their schedule.")
            .of_named();
    "triggerRetentionExecution" => start(req).await,
        post(Effect::Change, "/retentions/{retention_id}/executions", "Retention", Handler, "Starts a run of retention at this site.")
            .takes(of::<RetentionRunReq>, NO_PROJECT).of_named().creates();
    "listRetentionExecutions" => executions(req),
        get("/retentions/{retention_id}/executions", "Retention", Handler, "The runs at this site, the newest first.")
            .pages(of::<RetentionExecution>).of_named();
    "operateRetentionExecution" => stop(req).await,
        patch(Effect::Stop, "/retentions/{retention_id}/executions/{eid}", "Retention", Handler, "Stops a run.")
            .takes(of::<RetentionStopReq>, NO_PROJECT).of_named();
    "listRetentionTasks" => tasks(req),
        get("/retentions/{retention_id}/executions/{eid}/tasks", "Retention", Handler, "What a run did in each repository.")
            .pages(of::<RetentionTask>).of_named();
    "getRetentionTaskLog" => log(req),
        get("/retentions/{retention_id}/executions/{eid}/tasks/{tid}", "Retention", Handler, "What a run did with each image of a repository, and why.")
            .text().of_named().batched();
    "previewRetention" => preview(req).await,
        get("/projects/{project_name_or_id}/retention-preview", "Retention", on_project(TagRetention, Read), "What a run would do with each image, and why.")
            .with(PREVIEW).gives(of::<RetentionPreview>).list_queries().predicts();
    "getDefaultRetention" => ApiRequest::json(&req.call.services().lifecycle.default_retention(req.project()?).await?),
        get("/projects/{project_name_or_id}/default-retention", "Retention", on_project(TagRetention, Read), "The default retention rules that apply to a project, and their schedule.")
            .gives(of::<DefaultRetention>);
    "ListImmuRules" => immutable_rules(req),
        get("/projects/{project_name_or_id}/immutabletagrules", "immutable", on_project(ImmutableTag, List), "The immutability rules, in Harbor's form.")
            .lists(of::<HarborTagRule>);
    "CreateImmuRule" => save_immutable(req, None).await,
        post(Effect::Change, "/projects/{project_name_or_id}/immutabletagrules", "immutable", on_project(ImmutableTag, Create), "Creates an immutability rule from Harbor's form.")
            .takes(of::<HarborTagRule>, NO_PROJECT).creates();
    "UpdateImmuRule" => { let (id, _) = item_permit(req, ImmutableRuleKind::SPEC, Update)?; save_immutable(req, Some(id)).await },
        put(Effect::Change, "/projects/{project_name_or_id}/immutabletagrules/{immutable_rule_id}", "immutable", on_project(ImmutableTag, Update), "Changes an immutability rule from Harbor's form.")
            .takes(of::<HarborTagRule>, NO_PROJECT);
    "DeleteImmuRule" => remove_immutable(req).await,
        delete(Effect::Change, "/projects/{project_name_or_id}/immutabletagrules/{immutable_rule_id}", "immutable", on_project(ImmutableTag, Delete), "Deletes an immutability rule.");
};

/// The permit for the policy in the path. The policy of a hidden project is answered like an absent one.
fn permit(req: &ApiRequest<'_>, verb: Verb) -> Result<ProjectPermit, Error> {
    req.logged_in()?;
    let project = ProjectKey::Id(req.matched.id("retention_id")?);
    match req.permit_project(Permission::new(TagRetention, verb), &project) {
        Err(error) if error.status() != StatusCode::NOT_FOUND => Err(error),
        Ok(permit) if req.call.services().lifecycle.has_retention(&permit) => Ok(permit),
        Ok(_) | Err(_) => Err(error::not_found("retention policy")),
    }
}

fn number(req: &ApiRequest<'_>, variable: &str) -> Result<u64, Error> {
    req.matched.id(variable).map(i64::unsigned_abs)
}

async fn create(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    req.logged_in()?;
    let sent: RetentionPolicy = req.read().await?;
    let project = sent.scope.as_ref().and_then(|scope| scope.project).filter(|id| *id > 0);
    let project = project.ok_or_else(|| error::bad_request("scope.ref must be the id of a project"))?;
    let permit = req.permit_project(Permission::new(TagRetention, Create), &ProjectKey::Id(project))?;
    req.call.services().lifecycle.save_retention_policy(&permit, Create, Some(&sent), &req.call.id).await?;
    Ok(req.created(&format!("{PREFIX}/retentions/{project}")))
}

async fn update(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    // Checked before the body is read, and again after it: rights may change while it is uploaded.
    permit(req, Update)?;
    let sent: RetentionPolicy = req.read().await?;
    req.call
        .services()
        .lifecycle
        .save_retention_policy(&permit(req, Update)?, Update, Some(&sent), &req.call.id)
        .await?;
    Ok(ApiRequest::done())
}

async fn remove(req: &ApiRequest<'_>) -> Result<Response, Error> {
    req.call.services().lifecycle.save_retention_policy(&permit(req, Delete)?, Delete, None, &req.call.id).await?;
    Ok(ApiRequest::done())
}

async fn start(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    permit(req, Update)?;
    let RetentionRunReq { dry_run, fingerprint } = req.read().await?;
    let permit = permit(req, Update)?;
    let run = req
        .call
        .services()
        .lifecycle
        .start_retention(&permit, dry_run == Some(true), fingerprint, &req.call.id)
        .await?;
    Ok(req.created(&format!("{PREFIX}/retentions/{}/executions/{run}", permit.project().settings.id)))
}

async fn stop(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    permit(req, Update)?;
    if req.read::<RetentionStopReq>().await?.action != "stop" {
        return Err(error::bad_request("action must be stop"));
    }
    req.call.services().lifecycle.stop_retention(&permit(req, Update)?, number(req, "eid")?, &req.call.id).await?;
    Ok(ApiRequest::done())
}

fn executions(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let found = req.call.services().lifecycle.retention_executions(&permit(req, List)?)?;
    req.list()?.page.of(found).respond(&req.call.head.uri)
}

fn tasks(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let found = req.call.services().lifecycle.retention_tasks(&permit(req, List)?, number(req, "eid")?)?;
    req.list()?.page.of(found).respond(&req.call.head.uri)
}

fn log(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let permit = permit(req, Read)?;
    Ok(ApiRequest::text(req.call.services().lifecycle.retention_log(
        &permit,
        number(req, "eid")?,
        number(req, "tid")?,
    )?))
}

async fn preview(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let query = req.call.query()?;
    let count = |name: &'static str| -> Result<Option<u64>, Error> {
        let read = query.one(name)?.map(str::parse).transpose();
        read.map_err(|_| error::unprocessable(format!("{name} in query must be a number, 0 or more")))
    };
    let limit = usize::try_from(count("limit")?.unwrap_or(LISTED.0).min(LISTED.1)).unwrap_or_default();
    let only_deleted = flag(query.one("only_deleted")?.unwrap_or("false"));
    let asked = PreviewQuery {
        repository: query.one("repository")?.filter(|name| !name.is_empty()),
        only_deleted: only_deleted.ok_or_else(|| error::unprocessable("only_deleted must be true or false"))?,
        slice: ListingRange { offset: count("offset")?.unwrap_or_default(), limit },
    };
    ApiRequest::json(&req.call.services().lifecycle.preview_retention(req.project()?, asked).await?)
}

fn immutable_field<'a>(rule: &'a HarborTagRule, key: &str) -> Option<Field<'a>> {
    match key {
        "id" | "ID" => rule.id.map(Field::Number),
        "disabled" | "Disabled" => rule.disabled.map(Field::Flag),
        _ => None,
    }
}

fn immutable_rules(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let rules = req.call.services().lifecycle.harbor_immutable_rules(req.project()?)?;
    sorted::page(&req.list()?, rules.into_iter(), immutable_field).respond(&req.call.head.uri)
}

async fn save_immutable(req: &mut ApiRequest<'_>, id: Option<u32>) -> Result<Response, Error> {
    let sent: HarborTagRule = req.read().await?;
    let saved =
        req.call.services().lifecycle.save_harbor_immutable_rule(req.project()?, id, &sent, &req.call.id).await?;
    let project = req.project()?.project().settings.id;
    Ok(id.map_or_else(
        || req.created(&format!("{PREFIX}/projects/{project}/immutabletagrules/{saved}")),
        |_| ApiRequest::done(),
    ))
}

async fn remove_immutable(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (id, permit) = item_permit(req, ImmutableRuleKind::SPEC, Delete)?;
    req.call
        .services()
        .resources
        .delete_item::<ImmutableRuleKind>(&req.call.services().projects, &permit, id, &req.call.id)
        .await?;
    Ok(ApiRequest::done())
}

impl From<RetentionError> for Error {
    fn from(error: RetentionError) -> Self {
        match error {
            RetentionError::Directory(error) => error.into(),
            RetentionError::Job(error) => error.into(),
            RetentionError::Shelf(error) => error.into(),
        }
    }
}
