//! The routes about providers and workloads that their governed kinds do not have.

use api_types::oidc::{LoginProvider, OidcPingReq};
use api_types::workloads::{WorkloadTest, WorkloadTestReq};
use server::Response;

use crate::error;
use crate::error::Error;
use crate::request::ApiRequest;
use crate::route::Need::{Administrator, Nothing};
use crate::route::{NO_PROJECT, Route, get, of, post, routes};
use crate::rules::Effect;

pub(super) const ROUTES: &[Route] = routes! { |req|
    "listLoginProviders" => ApiRequest::json(&req.call.services().accounts.login_providers()),
        get("/identity/login-providers", "identity", Nothing, "The providers that a log-in page offers. To log out there too, send the browser to `/c/oidc/logout`.")
            .gives(of::<Vec<LoginProvider>>);
    "testWorkloadToken" => test_token(req).await,
        post(Effect::Query, "/identity/workload-test", "identity", Administrator, "Explains what each workload trust says to a token at this site.")
            .takes(of::<WorkloadTestReq>, NO_PROJECT).gives(of::<WorkloadTest>);
    "pingOIDC" => ping(req).await,
        post(Effect::Query, "/system/oidc/ping", "oidc", Administrator, "Tests whether a URL is that of an OpenID Connect issuer.")
            .takes(of::<OidcPingReq>, NO_PROJECT);
};

async fn test_token(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: WorkloadTestReq = req.read().await?;
    ApiRequest::json(&req.call.services().accounts.test_workload(req.administrator()?, asked.token.reveal())?)
}

async fn ping(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: OidcPingReq = req.read().await?;
    req.call.services().accounts.ping_issuer(req.administrator()?, &asked).await.map_err(error::bad_request)?;
    Ok(ApiRequest::done())
}
