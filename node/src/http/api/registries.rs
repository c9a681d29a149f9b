//! The routes about upstream registries that a governed kind does not have by itself: ping, info and types. No state.

use super::ask::Ask;
use super::error;
use super::governed::item_permit;
use super::model::registry::{
    RegistryEndpoint, RegistryInfo, RegistryPing, RegistryProviderEndpointPattern, RegistryProviderInfo,
    RegistryProviderInfos,
};
use crate::directory::{KINDS, PRESETS};
use crate::http::Response;
use crate::http::error::Error;
use crate::policy::Verb;
use crate::registry::governed::{GovernedResource, UpstreamKind};

pub(super) fn list_registry_provider_types() -> Result<Response, Error> {
    Ask::json(&KINDS.map(|(kind, _)| kind))
}

pub(super) fn list_registry_provider_infos() -> Result<Response, Error> {
    Ask::json(&providers())
}

pub(super) async fn ping(ask: &mut Ask<'_>) -> Result<Response, Error> {
    let asked: RegistryPing = ask.read().await?;
    let known = asked.id.map(|id| u32::try_from(id).map_err(|_| error::not_found("registry"))).transpose()?;
    let permit = ask.permit_system(ask.system()?.permission())?;
    ask.call.registry().ping_upstream(permit, known, asked.into()).await?;
    Ok(Ask::done())
}

/// Content is pulled on demand, so there are no replication filters or triggers.
pub(super) fn info(ask: &Ask<'_>) -> Result<Response, Error> {
    let (id, permit) = item_permit(ask, UpstreamKind::SPEC, Verb::Read)?;
    let registry = ask.call.registry().item::<UpstreamKind>(&permit, id)?;
    let about = KINDS.iter().find(|(kind, _)| *kind == registry.kind).map_or("", |(_, about)| about);
    Ask::json(&RegistryInfo { kind: registry.kind.clone(), description: about.into(), ..RegistryInfo::default() })
}

/// The public registries, by the kind they are of.
fn providers() -> RegistryProviderInfos {
    let mut providers = RegistryProviderInfos::new();
    for preset in PRESETS.iter().filter(|preset| preset.kind != "docker-registry") {
        let endpoint_type = "EndpointPatternTypeList".to_owned();
        let pattern = RegistryProviderEndpointPattern { endpoint_type, endpoints: Vec::new() };
        let provider = RegistryProviderInfo { endpoint_pattern: pattern };
        let provider = providers.entry(preset.kind.to_owned()).or_insert(provider);
        let key = preset.url.trim_start_matches("https://").to_owned();
        provider.endpoint_pattern.endpoints.push(RegistryEndpoint { key, value: preset.url.to_owned() });
    }
    providers
}
