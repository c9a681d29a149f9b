//! The sites' progress with replication policies, and manual starts.

use api_types::replication_status::ReplicationStatus;
use placement::StatusQuery;
use server::Response;

use crate::error::Error;
use crate::request::ApiRequest;
use crate::route::Need::Administrator;
use crate::route::{FLEET, Names, Param, Route, get, of, post, routes};
use crate::rules::Effect;
use crate::{error, forwarding};

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = routes! { |req|
    "getReplicationStatus" => status(req).await,
        get("/mesh/replication-status", "placement", FLEET, "The sites' progress with the replication policies. Unmetered sites are asked if their report is out of date. With `metered` every site is asked, or with `reported` too, every one whose report is out of date.")
            .with(&[Param::text("policy", Names::Nothing), Param::text("project", Names::Project), Param::flag("metered"), Param::flag("reported")]).gives(of::<ReplicationStatus>).shows_state();
    "runPolicy" => run(req).await,
        post(Effect::Change, "/mesh/replication-runs", "placement", Administrator, "Starts a replication policy now at the sites that answer. Its windows and its budget still apply.")
            .with(&[Param::needed("policy", Names::Nothing), Param::text("project", Names::Project)]).gives(of::<ReplicationStatus>).shows_state();
};

fn unknown() -> Error {
    Error::absent("NOT_FOUND", "there is no such policy")
}

async fn status(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (services, permit, query) = (req.call.services(), req.fleet()?, req.call.query()?);
    let query =
        StatusQuery { policy: query.one("policy")?, project: query.one("project")?, reach: crate::fleet::reach(req)? };
    let turn = forwarding::turn_to_ask_all(req.call).await?;
    ApiRequest::json(&services.placement.replication_status(permit, query, turn).await.ok_or_else(unknown)?)
}

async fn run(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (services, permit, query) = (req.call.services(), req.administrator()?, req.call.query()?);
    let policy = query.one("policy")?.ok_or_else(|| error::bad_request("the parameter policy is required"))?;
    let named = (policy, query.one("project")?);
    let turn = forwarding::turn_to_ask_all(req.call).await?;
    ApiRequest::json(&services.placement.run_policy(permit, named, &req.call.id, turn).await.ok_or_else(unknown)?)
}
