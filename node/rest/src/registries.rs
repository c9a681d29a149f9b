//! The routes about upstream registries that a governed kind does not have by itself: ping, info and types.

use api_types::registry::{
    FilterStyle, RegistryEndpoint, RegistryInfo, RegistryPing, RegistryPingResp, RegistryProviderEndpointPattern,
    RegistryProviderInfo, RegistryProviderInfos,
};
use auth::policy::Verb;
use cache::UpstreamKind;
use model::{KINDS, PRESETS};
use protocol::url::UrlParts;
use resources::GovernedResource;
use server::Response;

use crate::error;
use crate::error::Error;
use crate::governed::item_permit;
use crate::request::ApiRequest;

pub(super) fn list_registry_provider_types() -> Result<Response, Error> {
    ApiRequest::json(&KINDS.map(|(kind, _)| kind))
}

pub(super) fn list_registry_provider_infos() -> Result<Response, Error> {
    ApiRequest::json(&providers())
}

pub(super) async fn ping(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: RegistryPing = req.read().await?;
    let known = asked.id.map(|id| u32::try_from(id).map_err(|_| error::not_found("registry"))).transpose()?;
    let permit = req.permit_system(req.system()?.permission())?;
    let proxy =
        req.call.services().cache.ping_upstream(&req.call.services().resources, permit, known, asked.into()).await?;
    ApiRequest::json(&RegistryPingResp { proxy })
}

/// Returns the options of a rule that pulls from the registry. The id 0 is this registry, as the source of a push rule.
pub(super) fn info(req: &ApiRequest<'_>) -> Result<Response, Error> {
    if req.matched.param("id") == Some("0") {
        return ApiRequest::json(&source_info("harbor", "This registry", &["manual", "scheduled", "event_based"]));
    }
    let (id, permit) = item_permit(req, UpstreamKind::SPEC, Verb::Read)?;
    let services = req.call.services().resources.item::<UpstreamKind>(&permit, id)?;
    let about = KINDS.iter().find(|(kind, _)| *kind == services.kind).map_or("", |(_, about)| about);
    ApiRequest::json(&source_info(&services.kind, about, &["manual", "scheduled"]))
}

fn source_info(kind: &str, about: &str, triggers: &[&str]) -> RegistryInfo {
    let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>();
    let filter = |kind: &str, style: &str, values: &[&str]| FilterStyle {
        kind: kind.into(),
        style: style.into(),
        values: words(values),
    };
    let mut filters = vec![filter("name", "input", &[]), filter("tag", "input", &[])];
    filters.extend((kind == "harbor").then(|| filter("label", "list", &[])));
    filters.push(filter("resource", "radio", &["image", "artifact"]));
    RegistryInfo {
        kind: kind.into(),
        description: about.into(),
        supported_resource_filters: filters,
        supported_triggers: words(triggers),
        supported_copy_by_chunk: true,
    }
}

/// The public registries, by kind.
fn providers() -> RegistryProviderInfos {
    let mut providers = RegistryProviderInfos::new();
    for preset in PRESETS.iter().filter(|preset| preset.kind != "docker-registry") {
        let endpoint_type = "EndpointPatternTypeList".to_owned();
        let pattern = RegistryProviderEndpointPattern { endpoint_type, endpoints: Vec::new() };
        let provider = RegistryProviderInfo { endpoint_pattern: pattern };
        let provider = providers.entry(preset.kind.to_owned()).or_insert(provider);
        let key = UrlParts::of(preset.url).rest.to_owned();
        provider.endpoint_pattern.endpoints.push(RegistryEndpoint { key, value: preset.url.to_owned() });
    }
    providers
}
