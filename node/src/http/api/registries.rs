//! Registries that content is taken from: Harbor's `/registries`, and what its clients ask before they describe one. No
//! state.

use std::sync::Arc;

use protocol::record::governed::{Upstream, UpstreamLimits};

use super::ask::Ask;
use super::error;
use super::model::registry::{
    Registry, RegistryCredential, RegistryCredentialReq, RegistryEndpoint, RegistryInfo, RegistryOurs, RegistryPing,
    RegistryProviderEndpointPattern, RegistryProviderInfo, RegistryProviderInfos, RegistryReq, RegistryUpdate,
};
use super::model::time;
use super::paged::Paged;
use super::q::Field;
use super::sorted;
use crate::auth::Secret;
use crate::directory::{KINDS, NewUpstream, PRESETS, UpstreamEntry};
use crate::http::Response;
use crate::http::error::Error;
use crate::registry::{LoginWish, UpstreamLogin};

/// What is shown in place of a secret, and means "as it is" when it is sent back.
const HIDDEN: &str = "*****";

pub(super) fn list_registry_provider_types() -> Result<Response, Error> {
    Ask::json(&KINDS.map(|(kind, _)| kind))
}

pub(super) fn list_registry_provider_infos() -> Result<Response, Error> {
    Ask::json(&providers())
}

fn id(ask: &Ask<'_>) -> Result<u32, Error> {
    u32::try_from(ask.matched.id("id")?).map_err(|_| error::not_found("registry"))
}

fn field<'a>(registry: &'a UpstreamEntry, name: &str) -> Option<Field<'a>> {
    match name {
        "id" | "ID" => Some(Field::Number(registry.id.into())),
        "name" | "Name" => Some(Field::Text(&registry.name)),
        "type" | "Type" => Some(Field::Text(&registry.kind)),
        "url" | "URL" => Some(Field::Text(&registry.url)),
        "description" | "Description" => Some(Field::Text(&registry.description)),
        "insecure" | "Insecure" => Some(Field::Flag(registry.insecure)),
        "creation_time" | "CreationTime" => Some(Field::at(registry.created)),
        "update_time" | "UpdateTime" => Some(Field::at(registry.updated)),
        _ => None,
    }
}

fn ours(is: &Upstream) -> RegistryOurs {
    RegistryOurs {
        realms: (!is.realms.is_empty()).then(|| is.realms.iter().cloned().collect()),
        private_address: is.private.then_some(true),
        public: is.open.then_some(true),
        max_connections: is.limits.connections,
        requests_per_minute: is.limits.requests,
        bytes_per_second: is.limits.bytes,
    }
}

async fn show(ask: &Ask<'_>, is: &Upstream) -> Result<Registry, Error> {
    let user = ask.call.registry().upstream_user(ask.system()?, is).await?;
    let standing = ask.call.registry().mirror().standings().into_iter().find(|(known, _)| known.id == is.id);
    let credential = |access_key| RegistryCredential { kind: "basic".into(), access_key, access_secret: HIDDEN.into() };
    Ok(Registry {
        id: is.id.into(),
        name: is.name.clone(),
        kind: is.kind.clone(),
        url: is.url.clone(),
        description: is.description.clone(),
        credential: user.map(credential),
        insecure: is.insecure,
        ca_certificate: (!is.certificates.is_empty()).then(|| is.certificates.clone()),
        status: standing.map(|(_, how)| if how.resting { "unhealthy" } else { "healthy" }.to_owned()),
        creation_time: time(is.created),
        update_time: time(is.updated),
        ours: ours(is),
    })
}

pub(super) async fn list(ask: &Ask<'_>) -> Result<Response, Error> {
    let (asked, query) = (ask.list()?, ask.call.query()?);
    let part = query.one("name")?.unwrap_or_default().to_lowercase();
    let all = ask.call.registry().upstreams(ask.system()?);
    let wanted = all.into_iter().filter(|registry| registry.name.to_lowercase().contains(&part));
    let page = sorted::page(&asked, wanted, field);
    let mut shown = Vec::with_capacity(page.items.len());
    for registry in &page.items {
        shown.push(show(ask, registry).await?);
    }
    Paged { items: shown, total: page.total, page: page.page }.respond(&ask.call.head.uri)
}

/// Only names and passwords are known here; what a client calls them in other places is the same.
fn kind_of_login(kind: Option<&str>) -> Result<(), Error> {
    match kind {
        None | Some("" | "basic" | "secret") => Ok(()),
        Some(other) => {
            Err(error::bad_request(format!("the type of credentials is basic, not {}", other.escape_default())))
        }
    }
}

/// The login in a change or a ping: in fields of its own, or in the `credential` of a whole registry that is sent back.
fn login_wish(flat: RegistryCredentialReq, nested: Option<RegistryCredentialReq>) -> Result<LoginWish, Error> {
    let nested = nested.unwrap_or_default();
    kind_of_login(flat.kind.or(nested.kind).as_deref())?;
    let secret = flat.access_secret.or(nested.access_secret).filter(|secret| secret.reveal() != HIDDEN);
    Ok(LoginWish {
        user: flat.access_key.or(nested.access_key),
        password: secret.map(|secret| Secret::new(secret.reveal())),
    })
}

/// Clients of Harbor can't send `private_address`: sets it when a request does not mention it and gives a place that needs it.
async fn find_network(
    ask: &Ask<'_>,
    known: Option<u32>,
    url: Option<&str>,
    insecure: Option<bool>,
    ours: &mut RegistryOurs,
) -> Result<(), Error> {
    if ours.private_address.is_none()
        && ask.call.registry().moves_to_private_network(ask.system()?, known, url, insecure).await?
    {
        ours.private_address = Some(true);
    }
    Ok(())
}

/// A limit on the wire: 0 is none.
fn limit<T: Copy + PartialEq + Default>(said: Option<T>, now: Option<T>) -> Option<T> {
    said.map_or(now, |said| (said != T::default()).then_some(said))
}

/// Changes what Harbor has no names for, as far as it is said.
fn put_ours(said: &RegistryOurs, new: &mut NewUpstream) {
    if let Some(realms) = &said.realms {
        new.realms = realms.iter().cloned().collect();
    }
    new.private = said.private_address.unwrap_or(new.private);
    new.open = said.public.unwrap_or(new.open);
    new.limits = UpstreamLimits {
        connections: limit(said.max_connections, new.limits.connections),
        requests: limit(said.requests_per_minute, new.limits.requests),
        bytes: limit(said.bytes_per_second, new.limits.bytes),
    };
}

pub(super) async fn create(ask: &mut Ask<'_>) -> Result<Response, Error> {
    let asked: RegistryReq = ask.read().await?;
    let mut ours = asked.ours();
    find_network(ask, None, asked.url.as_deref(), asked.insecure, &mut ours).await?;
    let mut new = NewUpstream {
        name: asked.name.unwrap_or_default(),
        kind: asked.kind.unwrap_or_default(),
        url: asked.url.unwrap_or_default(),
        description: asked.description.unwrap_or_default(),
        insecure: asked.insecure.unwrap_or_default(),
        certificates: asked.ca_certificate.unwrap_or_default(),
        ..NewUpstream::default()
    };
    // Clients of Harbor know nothing of realms: what is known of a public registry they need not say.
    let known = PRESETS.iter().find(|preset| preset.url == new.url.trim_end_matches('/'));
    new.realms = known.iter().flat_map(|preset| preset.realms).map(|realm| (*realm).to_owned()).collect();
    put_ours(&ours, &mut new);
    let login = asked.credential.unwrap_or_default();
    kind_of_login(login.kind.as_deref())?;
    let (user, password) = (login.access_key.unwrap_or_default(), login.access_secret.unwrap_or_default());
    let login = UpstreamLogin { user, password: Secret::new(password.reveal()) };
    let login = (!login.user.is_empty() || !login.password.reveal().is_empty()).then_some(&login);
    let made = ask.call.registry().create_upstream(ask.system()?, &new, login, &ask.call.id).await?;
    Ok(ask.created(&format!("/api/v2.0/registries/{made}")))
}

pub(super) async fn get(ask: &Ask<'_>) -> Result<Response, Error> {
    let registry = ask.call.registry().upstream(ask.system()?, id(ask)?)?;
    Ask::json(&show(ask, &registry).await?)
}

pub(super) async fn update(ask: &mut Ask<'_>) -> Result<Response, Error> {
    let id = id(ask)?;
    let asked: RegistryUpdate = ask.read().await?;
    let mut ours = asked.ours();
    let flat = RegistryCredentialReq {
        kind: asked.credential_type,
        access_key: asked.access_key,
        access_secret: asked.access_secret,
    };
    let wish = login_wish(flat, asked.credential)?;
    find_network(ask, Some(id), asked.url.as_deref(), asked.insecure, &mut ours).await?;
    let change = |new: &mut NewUpstream| {
        let put = |said: &Option<String>, into: &mut String| {
            if let Some(said) = said {
                into.clone_from(said);
            }
        };
        put(&asked.name, &mut new.name);
        put(&asked.description, &mut new.description);
        put(&asked.url, &mut new.url);
        put(&asked.ca_certificate, &mut new.certificates);
        new.insecure = asked.insecure.unwrap_or(new.insecure);
        put_ours(&ours, new);
    };
    let (registry, request) = (ask.call.registry(), Arc::clone(&ask.call.id));
    registry.change_upstream(ask.system()?, id, change, wish, &request).await?;
    Ok(Ask::done())
}

pub(super) async fn ping(ask: &mut Ask<'_>) -> Result<Response, Error> {
    let asked: RegistryPing = ask.read().await?;
    let known = asked.id.map(|id| u32::try_from(id).map_err(|_| error::not_found("registry"))).transpose()?;
    let mut ours = asked.ours();
    let flat = RegistryCredentialReq {
        kind: asked.credential_type,
        access_key: asked.access_key,
        access_secret: asked.access_secret,
    };
    let LoginWish { user, password } = login_wish(flat, asked.credential)?;
    let wish = LoginWish {
        user: user.filter(|user| !user.is_empty()),
        password: password.filter(|secret| !secret.reveal().is_empty()),
    };
    find_network(ask, known, asked.url.as_deref(), asked.insecure, &mut ours).await?;
    let change = |new: &mut NewUpstream| {
        new.kind = asked.kind.clone().unwrap_or_else(|| new.kind.clone());
        new.url = asked.url.clone().unwrap_or_else(|| new.url.clone());
        new.certificates = asked.ca_certificate.clone().unwrap_or_else(|| new.certificates.clone());
        new.insecure = asked.insecure.unwrap_or(new.insecure);
        put_ours(&ours, new);
    };
    ask.call.registry().ping_upstream(ask.system()?, known, change, wish).await?;
    Ok(Ask::done())
}

pub(super) async fn delete(ask: &Ask<'_>) -> Result<Response, Error> {
    ask.call.registry().delete_upstream(ask.system()?, id(ask)?, &ask.call.id).await?;
    Ok(Ask::done())
}

/// Content is taken when it is asked for: there are no copies to narrow, and nothing that sets them off.
pub(super) fn info(ask: &Ask<'_>) -> Result<Response, Error> {
    let registry = ask.call.registry().upstream(ask.system()?, id(ask)?)?;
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
