//! The routes about providers and workloads that their governed kinds do not have.

use wire::oidc::{LoginProvider, OidcPingReq};
use wire::workloads::{WorkloadTest, WorkloadTestReq};

use super::ask::Ask;
use super::error;
use super::route::Need::{Administrator, Nothing};
use super::route::{NO_PROJECT, Route, get, of, post, routes};
use crate::http::Response;
use crate::http::error::Error;

pub(super) const ROUTES: &[Route] = routes! { |ask|
    "listLoginProviders" => Ask::json(&ask.call.registry().login_providers()),
        get("/identity/login-providers", "identity", Nothing, "The providers that a log-in page offers. To log out there too, send the browser to `/c/oidc/logout`.")
            .gives(of::<Vec<LoginProvider>>);
    "testWorkloadToken" => test_token(ask).await,
        post("/identity/workload-test", "identity", Administrator, "Explains what each workload trust says to a token at this site.")
            .takes(of::<WorkloadTestReq>, NO_PROJECT).gives(of::<WorkloadTest>);
    "pingOIDC" => Box::pin(ping(ask)).await,
        post("/system/oidc/ping", "oidc", Administrator, "Tests whether a URL is that of an OpenID Connect issuer.")
            .takes(of::<OidcPingReq>, NO_PROJECT);
};

async fn test_token(ask: &mut Ask<'_>) -> Result<Response, Error> {
    let asked: WorkloadTestReq = ask.read().await?;
    Ask::json(&ask.call.registry().test_workload(ask.administrator()?, asked.token.reveal())?)
}

async fn ping(ask: &mut Ask<'_>) -> Result<Response, Error> {
    let asked: OidcPingReq = ask.read().await?;
    ask.call.registry().ping_issuer(ask.administrator()?, &asked).await.map_err(error::bad_request)?;
    Ok(Ask::done())
}
