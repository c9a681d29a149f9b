//! Handlers for system information, configuration and the OpenAPI document.

use std::collections::BTreeMap;
use std::io;

use admin::ConfigurationError;
use api_types::settings::{InternalConfig, Item};
use api_types::system::{ComponentHealthStatus, GeneralInfo, OverallHealthStatus, Statistic, Storage, SystemInfo};
use api_types::{number, time};
use flate2::read::GzDecoder;
use http::HeaderValue;
use http::header::CONTENT_TYPE;
use protocol::url::UrlParts;
use serde_json::Value;
use server::Response;
use server::challenge::Challenge;

use crate::context::ApiContext;
use crate::error;
use crate::error::Error;
use crate::request::ApiRequest;

/// The version of this program.
const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The version of Harbor's API that is implemented, with a product suffix. Clients read the first part.
const FOLLOWS: &str = "v2.15.0-portolan";

pub(super) fn get_ping() -> Result<Response, Error> {
    Ok(ApiRequest::text("Pong"))
}

pub(super) fn get_cert(call: &ApiContext) -> Result<Response, Error> {
    let mut response = ApiRequest::text(own_root(call).ok_or_else(|| error::not_found("CA certificate"))?);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    Ok(response)
}

pub(super) fn own_root(call: &ApiContext) -> Option<String> {
    call.app.certificate.get()?.own_root()
}

/// Harbor offers this to its own services, which prove themselves by a secret. A node has no such services.
pub(super) fn get_internalconfig() -> Result<Response, Error> {
    Err(Error::unauthorized(Challenge::administration(), "this route is reserved for internal services"))
}

pub(super) fn get_openapi() -> Result<Response, Error> {
    let compressed = include_bytes!(concat!(env!("OUT_DIR"), "/openapi.json.gz"));
    let mut response = ApiRequest::text(io::read_to_string(GzDecoder::new(&compressed[..])).map_err(Error::internal)?);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json; charset=utf-8"));
    Ok(response)
}

/// Reports whether each component is healthy, without revealing more to anonymous callers.
pub(super) fn health(call: &ApiContext) -> Result<Response, Error> {
    let [metadata, uploads, audit] = call.services().admin.condition();
    let component = |name: &str, wrong: Option<&str>| ComponentHealthStatus {
        name: name.into(),
        status: if wrong.is_some() { "unhealthy".into() } else { "healthy".into() },
        error: wrong.map(Into::into),
    };
    let components = vec![
        component("core", call.app.readiness().not_ready()),
        component("database", metadata),
        component("registry", uploads),
        component("audit", audit),
    ];
    let well = components.iter().all(|component| component.error.is_none());
    ApiRequest::json(&OverallHealthStatus { status: if well { "healthy" } else { "unhealthy" }.into(), components })
}

pub(super) fn info(call: &ApiContext) -> Result<Response, Error> {
    let text = |name| call.services().admin.configured(name).and_then(|value| value.as_str().map(ToOwned::to_owned));
    let flag = |name| call.services().admin.configured(name).and_then(|value| value.as_bool());
    let mut info = GeneralInfo {
        auth_mode: text("auth_mode"),
        primary_auth_mode: flag("primary_auth_mode"),
        // An anonymous caller has no password with which another site could forward the request.
        self_registration: flag("self_registration").map(|is_on| is_on && call.services().site.administers()),
        banner_message: text("banner_message"),
        oidc_provider_name: text("oidc_name"),
        aliases: call.app.parts.settings.config.http.alias_hosts().map(str::to_owned).collect(),
        ..GeneralInfo::default()
    };
    if !call.principal.is_anonymous() && call.principal.scope_allows_administration() {
        let base = call.known_base();
        info.current_time = Some(time(call.app.clock().now()));
        info.registry_url = base.as_deref().map(|base| UrlParts::of(base).rest.to_owned());
        info.external_url = base;
        info.project_creation_restriction = text("project_creation_restriction");
        info.has_ca_root = Some(own_root(call).is_some());
        info.harbor_version = Some(format!("{FOLLOWS}-{VERSION}"));
        info.registry_storage_provider_name = Some("filesystem".into());
        info.read_only = Some(call.services().model.is_read_only() || call.app.parts.health.read_only().is_some());
        info.notification_enable = flag("notification_enable");
    }
    ApiRequest::json(&info)
}

pub(super) async fn volumes(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let disk = req.call.services().admin.volumes(req.system()?).await?;
    ApiRequest::json(&SystemInfo { storage: vec![Storage { total: disk.total, free: disk.available }] })
}

pub(super) async fn statistics(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let found = req.call.services().admin.statistics(&req.visibility()).await?;
    ApiRequest::json(&Statistic {
        private_project_count: number(found.private_projects),
        private_repo_count: number(found.private_repositories),
        public_project_count: number(found.public_projects),
        public_repo_count: number(found.public_repositories),
        total_project_count: number(found.private_projects + found.public_projects),
        total_repo_count: number(found.private_repositories + found.public_repositories),
        total_storage_consumption: number(found.bytes),
    })
}

/// The lifetime of this node's tokens in minutes, rounded up.
fn token_minutes(call: &ApiContext) -> i64 {
    i64::try_from(call.authenticator().token_ttl().as_secs().div_ceil(60)).unwrap_or(i64::MAX)
}

pub(super) fn configurations(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let items = req.call.services().admin.configuration(req.system()?, token_minutes(req.call));
    let items = items.into_iter().map(|one| (one.name.to_owned(), Item { value: one.value, editable: one.editable }));
    ApiRequest::json(&items.collect::<InternalConfig>())
}

pub(super) async fn configure(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let mut wanted: BTreeMap<String, Value> = req.read().await?;
    wanted.retain(|name, value| value.is_null() || !req.ignore(name, admin::accepted_settings()));
    let services = req.call.services();
    services.admin.configure(req.system()?, token_minutes(req.call), &wanted, &req.call.id).await.map_err(|error| {
        match error {
            ConfigurationError::Unknown(_) | ConfigurationError::Invalid { .. } => {
                error::bad_request(error.to_string())
            }
            ConfigurationError::Directory(error) => error.into(),
        }
    })?;
    Ok(ApiRequest::done())
}

#[cfg(test)]
mod tests {

    use api_types::settings::{Configurations, ConfigurationsResponse};

    #[test]
    fn the_document_names_the_items_there_are() {
        let shown = serde_json::to_value(ConfigurationsResponse::default()).unwrap();
        let named: Vec<_> = shown.as_object().unwrap().keys().cloned().collect();
        assert_eq!(named, admin::configuration_items().collect::<Vec<_>>());
        let schema = schemars::schema_for!(Configurations).to_value();
        let settable = schema["properties"].as_object().unwrap();
        assert!(
            settable
                .keys()
                .all(|name| named.contains(name)
                    || ["ldap_search_password", "oidc_client_secret"].contains(&name.as_str())),
            "{settable:?}"
        );
    }
}
