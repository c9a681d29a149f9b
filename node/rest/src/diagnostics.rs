//! The node's machine, log, metrics and checks, and the configuration of sites, by routes that other sites can forward.

use api_types::diagnostics::{NodeChecks, NodeDiagnostics, NodeLog};
use api_types::settings::{ConfigureSitesReq, ConfiguredSites};
use base::telemetry::Audience;
use server::Response;

use crate::error::Error;
use crate::node::{count, flag};
use crate::request::ApiRequest;
use crate::route::Need::Administrator;
use crate::route::{NO_PROJECT, Names, Param, Route, get, of, post, routes};
use crate::rules::Effect;

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = routes! { |req|
    "getNodeDiagnostics" => diagnostics(req).await,
        get("/mesh/node/diagnostics", "mesh", Administrator, "This node's machine, recent log and metrics, for a support bundle.")
            .gives(of::<NodeDiagnostics>);
    "getNodeLog" => log(req),
        get("/mesh/node/log", "mesh", Administrator, "The newest `lines` (100) of this node's log since its start. With `warnings`, only warnings and errors.")
            .with(&[Param::number("lines", Names::Nothing), Param::flag("warnings")]).gives(of::<NodeLog>);
    "getNodeChecks" => ApiRequest::json(&req.call.services().admin.checks(req.administrator()?).await.map_err(Error::internal)?),
        get("/mesh/node/checks", "mesh", Administrator, "The checks of `portolan doctor`, run by this node on its machine.")
            .gives(of::<NodeChecks>);
    "configureSites" => configure_sites(req).await,
        post(Effect::Maintenance, "/mesh/site-configuration", "mesh", Administrator, "Set or remove configuration keys for a selector of sites. They apply without a restart.")
            .takes(of::<ConfigureSitesReq>, NO_PROJECT).gives(of::<ConfiguredSites>);
};

async fn diagnostics(req: &ApiRequest<'_>) -> Result<Response, Error> {
    req.administrator()?;
    ApiRequest::json(&NodeDiagnostics {
        site: req.call.site().name(),
        machine: base::os::describe_machine(),
        log: base::telemetry::logs::recent(),
        metrics: req.call.app.metrics().scrape(Audience::Operators).await.render(),
    })
}

fn log(req: &ApiRequest<'_>) -> Result<Response, Error> {
    req.administrator()?;
    let query = req.call.query()?;
    let lines = base::telemetry::logs::newest(count(&query, "lines", 100, 10_000)?, flag(&query, "warnings")?);
    ApiRequest::json(&NodeLog { lines })
}

async fn configure_sites(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: ConfigureSitesReq = req.read().await?;
    ApiRequest::json(&req.call.services().admin.configure_sites(req.administrator()?, asked, &req.call.id).await?)
}
