//! Harbor's routes for preheating. The mesh is the one provider, and a project's policies are its replication policies.

mod executions;
mod translate;

use api_types::preheat::{
    PreheatExecution, PreheatInstance, PreheatInstanceReq, PreheatPolicy, PreheatPolicyReq, PreheatProvider,
    PreheatTask, ProviderUnderProject,
};
use auth::policy::Resource::{self, PreheatInstance as Instance, PreheatPolicy as Policy};
use auth::policy::Verb::{self, Create, Delete, List, Read, Update};
use placement::{PolicyChange, PolicyKind};
use protocol::record::governed::PlacementPolicy;
use resources::{GovernedPermit, KindAccess, ListFilters};
use server::Response;

use crate::error::Error;
use crate::q::Field;
use crate::request::ApiRequest;
use crate::route::Need::Administrator;
use crate::route::{NO_PROJECT, PREFIX, Route, delete, get, of, on_project, on_system, patch, post, put, routes};
use crate::rules::Effect;
use crate::{error, sorted};

/// The id, name and vendor of the one instance.
const MESH_ID: i64 = 1;
const MESH: &str = "mesh";
const VENDOR: &str = "portolan";

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = routes! { |req|
    "ListProviders" => ApiRequest::json(&[PreheatProvider { id: VENDOR.into(), name: "Portolan".into(), version: env!("CARGO_PKG_VERSION").into() }]),
        get("/p2p/preheat/providers", "preheat", on_system(Instance, List), "The one kind of provider: the mesh.")
            .gives(of::<Vec<PreheatProvider>>);
    "PingInstances" => ping(req).await,
        post(Effect::Query, "/p2p/preheat/instances/ping", "preheat", on_system(Instance, Read), "Succeeds for the instance `mesh`, and refuses any other.")
            .takes(of::<PreheatInstanceReq>, NO_PROJECT);
    "ListInstances" => instances(req),
        get("/p2p/preheat/instances", "preheat", on_system(Instance, List), "The one instance: the mesh.")
            .lists(of::<PreheatInstance>);
    "CreateInstance" => Err(no_other_provider()),
        post(Effect::Change, "/p2p/preheat/instances", "preheat", on_system(Instance, Create), "Always refused: the mesh is the only instance.")
            .takes(of::<PreheatInstanceReq>, NO_PROJECT).creates();
    "GetInstance" => ApiRequest::json(&named_instance(req)?),
        get("/p2p/preheat/instances/{preheat_instance_name}", "preheat", on_system(Instance, Read), "The instance `mesh`.")
            .gives(of::<PreheatInstance>);
    "UpdateInstance" => named_instance(req).and_then(|_| Err(built_in())),
        put(Effect::Change, "/p2p/preheat/instances/{preheat_instance_name}", "preheat", on_system(Instance, Update), "Always refused: the instance `mesh` is built in.")
            .takes(of::<PreheatInstanceReq>, NO_PROJECT);
    "DeleteInstance" => named_instance(req).and_then(|_| Err(built_in())),
        delete(Effect::Change, "/p2p/preheat/instances/{preheat_instance_name}", "preheat", on_system(Instance, Delete), "Always refused: the instance `mesh` is built in.");
    "ListProvidersUnderProject" => ApiRequest::json(&[ProviderUnderProject { id: MESH_ID, provider: format!("{VENDOR} {MESH}"), enabled: true, default: true }]),
        get("/projects/{project_name}/preheat/providers", "preheat", on_project(Policy, List), "The one instance that a project can use.")
            .gives(of::<Vec<ProviderUnderProject>>);
    "ListPolicies" => list(req).await,
        get("/projects/{project_name}/preheat/policies", "preheat", on_project(Policy, List), "The replication policies of a project.")
            .lists(of::<PreheatPolicy>);
    "CreatePolicy" => save(req, Create).await,
        post(Effect::Change, "/projects/{project_name}/preheat/policies", "preheat", Administrator, "Creates a replication policy in a project.")
            .takes(of::<PreheatPolicyReq>, NO_PROJECT).creates();
    "GetPolicy" => ApiRequest::json(&translate::shown(&named_policy(req).await?, req.project()?.project().settings.id)),
        get("/projects/{project_name}/preheat/policies/{preheat_policy_name}", "preheat", on_project(Policy, Read), "A replication policy of a project.")
            .gives(of::<PreheatPolicy>);
    "UpdatePolicy" => save(req, Update).await,
        put(Effect::Change, "/projects/{project_name}/preheat/policies/{preheat_policy_name}", "preheat", Administrator, "Changes a replication policy. Fields that Harbor does not have stay.")
            .takes(of::<PreheatPolicyReq>, NO_PROJECT);
    "ManualPreheat" => executions::start(req).await,
        post(Effect::Change, "/projects/{project_name}/preheat/policies/{preheat_policy_name}", "preheat", Administrator, "Starts a replication policy now at the sites that answer.")
            .creates();
    "DeletePolicy" => remove(req).await,
        delete(Effect::Change, "/projects/{project_name}/preheat/policies/{preheat_policy_name}", "preheat", Administrator, "Deletes a replication policy.");
    "ListExecutions" => executions::list(req).await,
        get("/projects/{project_name}/preheat/policies/{preheat_policy_name}/executions", "preheat", Administrator, "The starts of a policy that were ordered at this site, and one execution for its trigger unless that is manual.")
            .pages(of::<PreheatExecution>);
    "GetExecution" => executions::get(req).await,
        get("/projects/{project_name}/preheat/policies/{preheat_policy_name}/executions/{execution_id}", "preheat", Administrator, "How far the sites of a policy are now.")
            .gives(of::<PreheatExecution>);
    "StopExecution" => executions::stop(req).await,
        patch(Effect::Stop, "/projects/{project_name}/preheat/policies/{preheat_policy_name}/executions/{execution_id}", "preheat", Administrator, "Always refused: disable the policy instead.");
    "ListTasks" => executions::tasks(req).await,
        get("/projects/{project_name}/preheat/policies/{preheat_policy_name}/executions/{execution_id}/tasks", "preheat", Administrator, "One task for each site of a policy.")
            .pages(of::<PreheatTask>);
    "GetPreheatLog" => executions::log(req).await,
        get("/projects/{project_name}/preheat/policies/{preheat_policy_name}/executions/{execution_id}/tasks/{task_id}/logs", "preheat", Administrator, "The state of one site, and the images that it lacks longest.")
            .text();
};

fn no_other_provider() -> Error {
    error::bad_request(format!(
        "Portolan does not drive Dragonfly or Kraken: its sites fetch images themselves. Use the built-in instance \
         {MESH}, with the id {MESH_ID}"
    ))
}

fn built_in() -> Error {
    error::denied(format!(
        "the instance {MESH} is built in and can't be changed or deleted: disable its policies instead"
    ))
}

fn instance(req: &ApiRequest<'_>) -> PreheatInstance {
    PreheatInstance {
        id: MESH_ID,
        name: MESH.into(),
        description: "The sites of this mesh".into(),
        vendor: VENDOR.into(),
        endpoint: req.call.known_base().unwrap_or_default(),
        auth_mode: "NONE".into(),
        status: "Healthy".into(),
        enabled: true,
        default: true,
        insecure: false,
    }
}

fn named_instance(req: &ApiRequest<'_>) -> Result<PreheatInstance, Error> {
    let is_mesh = req.matched.param("preheat_instance_name") == Some(MESH);
    is_mesh.then(|| instance(req)).ok_or_else(|| error::not_found("instance"))
}

fn instances(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let page = sorted::page(&req.list()?, [instance(req)].into_iter(), |instance, key| match key {
        "id" => Some(Field::Number(instance.id)),
        "name" => Some(Field::Text(&instance.name)),
        "vendor" => Some(Field::Text(&instance.vendor)),
        _ => None,
    });
    page.respond(&req.call.head.uri)
}

async fn ping(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let PreheatInstanceReq { id, name, vendor, .. } = req.read().await?;
    let is_mesh = id == Some(MESH_ID) || name.as_deref() == Some(MESH);
    if is_mesh && vendor.is_none_or(|vendor| vendor == VENDOR) {
        Ok(ApiRequest::done())
    } else {
        Err(no_other_provider())
    }
}

/// The permit that replication policies need, beside that of the route.
fn permit(req: &ApiRequest<'_>, verb: Verb) -> Result<GovernedPermit, Error> {
    req.permit_of_path(KindAccess::permission(Resource::Metadata, verb)).map(GovernedPermit::Project)
}

async fn policies(req: &ApiRequest<'_>) -> Result<Vec<PlacementPolicy>, Error> {
    Ok(req
        .call
        .services()
        .resources
        .items::<PolicyKind>(&req.call.services().placement, &permit(req, List)?, &ListFilters::new())
        .await?)
}

async fn named_policy(req: &ApiRequest<'_>) -> Result<PlacementPolicy, Error> {
    let name = req.matched.param("preheat_policy_name");
    policies(req)
        .await?
        .into_iter()
        .find(|policy| Some(&*policy.name) == name)
        .ok_or_else(|| error::not_found("policy"))
}

async fn list(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (project, policies) = (req.project()?.project().settings.id, policies(req).await?);
    let shown = policies.iter().map(|policy| translate::shown(policy, project));
    let page = sorted::page(&req.list()?, shown, |policy, key| match key {
        "id" => Some(Field::Number(policy.id.into())),
        "name" => Some(Field::Text(&policy.name)),
        "description" => Some(Field::Text(&policy.description)),
        "enabled" => Some(Field::Flag(policy.enabled)),
        "creation_time" => policy.creation_time.timestamp().map(Field::at),
        _ => None,
    });
    page.respond(&req.call.head.uri)
}

async fn save(req: &mut ApiRequest<'_>, verb: Verb) -> Result<Response, Error> {
    let asked: PreheatPolicyReq = req.read().await?;
    if asked.provider_id.is_some_and(|id| id != 0 && id != MESH_ID) {
        return Err(no_other_provider());
    }
    let old = if verb == Create { None } else { Some(named_policy(req).await?) };
    let change = translate::change(asked, old.as_ref()).map_err(error::bad_request)?;
    let (permit, name) = (permit(req, verb)?, change.name.clone().unwrap_or_default());
    let change = PolicyChange { request: change, creates_preheat: old.is_none() };
    req.call
        .services()
        .resources
        .save_item::<PolicyKind>(
            &req.call.services().placement,
            &permit,
            old.as_ref().map(|old| old.id),
            change,
            &req.call.id,
        )
        .await?;
    let project = req.matched.param("project_name").unwrap_or_default();
    Ok(if old.is_some() {
        ApiRequest::done()
    } else {
        req.created(&format!("{PREFIX}/projects/{project}/preheat/policies/{name}"))
    })
}

async fn remove(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (id, permit) = (named_policy(req).await?.id, permit(req, Delete)?);
    req.call
        .services()
        .resources
        .delete_item::<PolicyKind>(&req.call.services().placement, &permit, id, &req.call.id)
        .await?;
    Ok(ApiRequest::done())
}
