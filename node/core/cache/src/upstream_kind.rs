//! Upstreams: registries outside the mesh that proxy projects pull from. Harbor's API calls them registries.
//!
//! The login is the secret of this kind. It is used only with the URL, token hosts and certificate settings it was given
//! for, so the right to edit an upstream does not reveal its password.

use std::sync::Arc;

use api_types::registry::{RegistryChange, RegistryCredential, RegistryOurs, RegistryReq, RegistryUpdate};
use auth::ClientSecret;
use auth::policy::{Resource, SystemPermit};
use client::{RemoteOrigin, UpstreamError, check_ecr_upstream};
use model::{
    KINDS, ModelError, ModelSnapshot, PRESETS, ProxySettings, PublicRegistry, StoredItem, TextRules, completed_url,
    origin,
};
use protocol::record::RecordKind;
use protocol::record::governed::{ReplicationRule, Upstream};
use resources::FieldInput::{Count, Login, Rate, RegistryUrl, Set, Switch, Text, TextFile};
use resources::{
    FieldDefault, FieldSpec, GovernedPermit, GovernedResource, ItemContext, ItemPreset, ItemProperty, KindAccess,
    KindCommands, KindRoutes, KindSpec, Resources, SECRET_MASK, SecretChange, SecretContext, SecretRules, assign,
    invalid, secret_of,
};
use serde_json::json;
use storage::Store;
use storage::meta::MetaError;

use crate::ProxyCache;
use crate::exposure::Exposure;

/// The most token hosts of an upstream.
const MAX_REALMS: usize = 16;
/// The most bytes of certificates, so that they fit into a record.
const MAX_CERTIFICATES: usize = 32 * 1024;
/// The most bytes of user name and password together. Tokens of cloud registries are long.
const MAX_LOGIN: usize = 16 * 1024;

/// Upstream registries.
#[derive(Debug)]
pub struct UpstreamKind;

const FIELDS: &[FieldSpec] = &[
    FieldSpec::new("url", RegistryUrl, "HOST, HOST:PORT or a URL (http:// for no TLS). Changing it removes the login")
        .required(),
    FieldSpec::new("type", Text("TYPE"), "Type of registry: docker-registry, harbor, aws-ecr, gitlab, …")
        .fixed("docker-registry"),
    FieldSpec::new("description", Text("TEXT"), "Description"),
    FieldSpec::new("credential", Login, "User name at the upstream, stored on this node only; \"\" removes the login")
        .flag("login"),
    FieldSpec::new("realms", Set("HOST"), "Another host that may issue tokens for the upstream").flag("realm"),
    FieldSpec::new("ca_certificate", TextFile, "PEM file with certificates to trust besides the system's")
        .flag("certificates"),
    FieldSpec::new("insecure", Switch, "Do not verify the upstream's certificate"),
    FieldSpec::new("private_address", Switch, "Allow an address in a private network")
        .by_default(FieldDefault::Computed)
        .flag("private-address"),
    FieldSpec::new(
        "public",
        Switch,
        "Serve as its mirror for runtimes that do not log in. The project must be public too",
    ),
    FieldSpec::new("publish_all", Switch, "Let visitors of a public project also pull what only the login opens")
        .flag("publish-all"),
    FieldSpec::new("mirror_of", Text("HOST"), "The registry whose images this one serves, such as docker.io")
        .flag("mirror-of"),
    FieldSpec::new("fetched_by", Set("SITE"), "A site, or KEY=VALUE of sites, that fetches for all others")
        .flag("fetched-by"),
    FieldSpec::new("max_connections", Count, "Maximum open connections; 0 for no limit").flag("max-connections"),
    FieldSpec::new("requests_per_minute", Count, "Maximum requests per minute; 0 for no limit")
        .flag("requests-per-minute"),
    FieldSpec::new("bytes_per_second", Rate, "Bandwidth limit, such as 20Mbit/s or 5MB/s; 0 for none").flag("rate"),
];

impl GovernedResource for UpstreamKind {
    const SPEC: &'static KindSpec = &KindSpec {
        record: RecordKind::UPSTREAM,
        noun: "registry",
        access: KindAccess::System(Resource::Registry),
        limit: 1000,
        routes: KindRoutes {
            path: "/registries/{id}",
            tag: "registry",
            filters: &["name"],
            list: ("listRegistries", "List upstream registries."),
            create: Some(("createRegistry", "Add an upstream registry.")),
            get: ("getRegistry", "Show an upstream registry."),
            update: ("updateRegistry", "Change an upstream registry. Settings that are not given stay unchanged."),
            delete: Some(("deleteRegistry", "Delete an upstream registry that no project or rule uses.")),
        },
        commands: Some(KindCommands {
            word: "upstream",
            section: "upstreams",
            about: "Manage upstreams: the registries that proxy projects and replication rules use",
            columns: &[
                ("NAME", "/name"),
                ("TYPE", "/type"),
                ("URL", "/url"),
                ("USER", "/credential/access_key"),
                ("PUBLIC", "/public"),
                ("DESCRIPTION", "/description"),
            ],
            fields: FIELDS,
            sends_whole: false,
            presets: Some(presets),
            ping: Some("Check that the node reaches an upstream and can log in"),
        }),
        example: r#"{"name": "example-upstream", "type": "harbor", "url": "https://registry.example",
            "credential": {"access_key": "deck", "access_secret": "example-secret"}}"#,
    };
    const REACHES_ALL_PROJECTS: bool = false;
    const SECRET: Option<SecretRules<Self>> = Some(SecretRules {
        purpose: "upstream-login",
        created: |upstream| upstream.created,
        bound_to: |upstream| format!("log in at {}", upstream.url),
        change: change_login,
    });
    const WRITES_UNCHANGED: bool = false;

    type Service = ProxyCache;
    type Item = Upstream;
    type Create = RegistryReq;
    type Update = RegistryUpdate;
    type Change = RegistryChange;
    type Answer = api_types::registry::Registry;

    fn apply(change: &RegistryChange, upstream: &mut Upstream) -> Result<(), ModelError> {
        merge(change, upstream)?;
        if upstream.id == 0 && change.ours.realms.is_none() {
            // Harbor's clients can't send realms, so those of public registries are filled in.
            let known = PRESETS.iter().filter(|preset| preset.url == upstream.url);
            upstream.realms = known.flat_map(|preset| preset.realms).map(|realm| (*realm).to_owned()).collect();
        }
        check_ecr_upstream(&upstream.url, "").map_err(invalid)?;
        check(upstream)
    }

    // Its address and its login decide who gets the images of a push rule, and whose images a pull rule stores.
    fn check(context: &ItemContext<'_>, old: Option<&Upstream>, new: &Upstream) -> Result<(), ModelError> {
        let (roster, sites) = (context.site.records().present(), &new.fetched_by);
        if !sites.is_empty()
            && old.is_none_or(|old| old.fetched_by != *sites)
            && !roster.keys().iter().any(|it| roster.is_one_of(it, sites))
        {
            return Err(ModelError::Invalid("fetched_by names no site: `portolan mesh sites` lists them".into()));
        }
        let is_used =
            |old: &Upstream| ReplicationRule::all(context.snapshot, None).iter().any(|it| it.upstream == old.id);
        if !context.reaches_all && old.is_some_and(is_used) {
            return Err(ModelError::Refused(
                "a replication rule uses this upstream, so this account also needs repository:pull and \
                 repository:push in all projects (*)"
                    .into(),
            ));
        }
        Ok(())
    }

    fn in_use(snapshot: &ModelSnapshot, upstream: &Upstream) -> Option<String> {
        let rules = ReplicationRule::all(snapshot, None).iter().filter(|rule| rule.upstream == upstream.id).count();
        if rules > 0 {
            return Some(format!("replication rules use {} ({rules}): change or delete them first", upstream.name));
        }
        // No names: the caller may not be allowed to see these projects.
        let count = snapshot
            .projects()
            .filter(|project| ProxySettings::upstreams_of(&project.settings).contains(&upstream.id))
            .count();
        let (noun, them) = if count == 1 { ("project", "it") } else { ("projects", "them") };
        let name = &upstream.name;
        (count > 0)
            .then(|| format!("{name} is used by {count} {noun}: delete {them}, or give {them} another registry first"))
    }

    async fn show(cache: &ProxyCache, upstream: &Upstream, _: Option<u32>) -> Result<Self::Answer, ModelError> {
        let credential = cache.upstream_login(upstream)?.map(|login| RegistryCredential {
            kind: "basic".into(),
            access_key: login.user,
            access_secret: SECRET_MASK.into(),
        });
        let is_healthy = cache.health(&Arc::new(upstream.clone())).is_healthy();
        Ok(api_types::registry::Registry {
            id: upstream.id.into(),
            name: upstream.name.clone(),
            kind: upstream.kind.clone(),
            url: upstream.url.clone(),
            description: upstream.description.clone(),
            credential,
            insecure: upstream.insecure,
            ca_certificate: (!upstream.certificates.is_empty()).then(|| upstream.certificates.clone()),
            status: is_healthy.map(|is_healthy| if is_healthy { "healthy" } else { "unhealthy" }.to_owned()),
            creation_time: api_types::time(upstream.created),
            update_time: api_types::time(upstream.updated),
            ours: RegistryOurs {
                realms: (!upstream.realms.is_empty()).then(|| upstream.realms.iter().cloned().collect()),
                private_address: upstream.private.then_some(true),
                public: upstream.open.then_some(true),
                max_connections: upstream.limits.connections,
                requests_per_minute: upstream.limits.requests,
                bytes_per_second: upstream.limits.bytes,
                fetched_by: (!upstream.fetched_by.is_empty()).then(|| upstream.fetched_by.iter().cloned().collect()),
                publish_all: upstream.publishes_all.then_some(true),
                mirror_of: (!upstream.mirror_of.is_empty()).then(|| upstream.mirror_of.clone()),
            },
        })
    }

    fn property<'a>(upstream: &'a Upstream, key: &str) -> Option<ItemProperty<'a>> {
        Some(match key {
            "id" | "ID" => ItemProperty::Number(upstream.id.into()),
            "name" | "Name" => ItemProperty::Text(&upstream.name),
            "type" | "Type" => ItemProperty::Text(&upstream.kind),
            "url" | "URL" => ItemProperty::Text(&upstream.url),
            "description" | "Description" => ItemProperty::Text(&upstream.description),
            "insecure" | "Insecure" => ItemProperty::Flag(upstream.insecure),
            "creation_time" | "CreationTime" => ItemProperty::Time(upstream.created),
            "update_time" | "UpdateTime" => ItemProperty::Time(upstream.updated),
            _ => return None,
        })
    }

    async fn before_save(cache: &ProxyCache, old: Option<&Upstream>, change: &mut RegistryChange) {
        // Harbor's clients can't send `private_address`.
        if change.ours.private_address.is_none() && moves_to_private_network(cache, old, change).await {
            change.ours.private_address = Some(true);
        }
        if let Some(old) = old.filter(|_| !model::is_dry_run()) {
            cache.settle_login(old).await;
        }
    }

    async fn before_delete(
        cache: &ProxyCache,
        _: &GovernedPermit,
        upstream: &Upstream,
        _: &Arc<str>,
    ) -> Result<(), ModelError> {
        cache.settle_login(upstream).await;
        Ok(())
    }

    fn after_change(cache: &ProxyCache, id: u32) {
        cache.close(id);
    }
}

fn presets() -> Vec<ItemPreset> {
    let item = |PublicRegistry { name, kind, url, realms, about }| ItemPreset {
        name,
        about,
        fields: json!({ "type": kind, "url": url, "realms": realms }),
    };
    PRESETS.map(item).into()
}

/// Sets the requested fields, in the spelling in which they are stored.
fn merge(change: &RegistryChange, upstream: &mut Upstream) -> Result<(), ModelError> {
    let RegistryChange { name, kind, url, description, insecure, ca_certificate, credential, ours } = change;
    let RegistryOurs {
        realms,
        private_address,
        public,
        max_connections,
        requests_per_minute,
        bytes_per_second,
        fetched_by,
        publish_all,
        mirror_of,
    } = ours;
    assign(&mut upstream.publishes_all, publish_all);
    assign(&mut upstream.mirror_of, &mirror_of.as_deref().map(mirrored_registry).transpose()?);
    assign(
        &mut upstream.fetched_by,
        &fetched_by.as_ref().map(|sites| sites.iter().filter(|it| !it.is_empty()).cloned().collect()),
    );
    if let Some(other) = credential.kind.as_deref().filter(|kind| !matches!(*kind, "" | "basic" | "secret")) {
        return Err(invalid(format!("the type of credentials must be basic, not {}", other.escape_default())));
    }
    upstream.url = origin(&completed_url(url.as_ref().unwrap_or(&upstream.url)))?;
    assign(&mut upstream.name, name);
    assign(&mut upstream.kind, kind);
    assign(&mut upstream.description, description);
    assign(&mut upstream.insecure, insecure);
    assign(&mut upstream.certificates, &ca_certificate.as_ref().map(|pem| pem.trim().to_owned()));
    assign(&mut upstream.private, private_address);
    assign(&mut upstream.open, public);
    if let Some(realms) = realms {
        upstream.realms = realms.iter().map(|realm| realm.to_ascii_lowercase()).collect();
    }
    let limits = &mut upstream.limits;
    limits.connections = max_connections.or(limits.connections).filter(|limit| *limit > 0);
    limits.requests = requests_per_minute.or(limits.requests).filter(|limit| *limit > 0);
    limits.bytes = bytes_per_second.or(limits.bytes).filter(|limit| *limit > 0);
    Ok(())
}

/// The name that runtimes use for a registry that was typed as a host or a URL. An empty text stays empty.
fn mirrored_registry(typed: &str) -> Result<String, ModelError> {
    if typed.is_empty() {
        return Ok(String::new());
    }
    let url = origin(&completed_url(typed))
        .map_err(|_| invalid("mirror_of must be the host of a registry, such as docker.io"))?;
    Ok(model::namespace_of(&url).to_owned())
}

fn check(
    Upstream { name, description, kind, realms, certificates, fetched_by, .. }: &Upstream,
) -> Result<(), ModelError> {
    if fetched_by.len() > MAX_REALMS
        || !fetched_by.iter().all(|site| site.splitn(2, '=').all(site::membership::is_word))
    {
        return Err(invalid(format!("fetched_by must be at most {MAX_REALMS} sites, each a name or one KEY=VALUE")));
    }
    TextRules::name("a registry's name", 128).check(name)?;
    TextRules::text("a registry's description", 1024).check(description)?;
    if name.trim() != name {
        return Err(invalid("a registry's name must not begin or end with a space"));
    }
    if !KINDS.iter().any(|(known, _)| known == kind) {
        return Err(invalid(format!("a registry's type must be one of {}", KINDS.map(|(kind, _)| kind).join(", "))));
    }
    let is_host = |text: &String| !text.contains('/') && origin(&format!("https://{text}")).is_ok();
    if realms.len() > MAX_REALMS || !realms.iter().all(is_host) {
        return Err(invalid(format!("realms must be at most {MAX_REALMS} token hosts, each HOST or HOST:PORT")));
    }
    if certificates.len() > MAX_CERTIFICATES {
        return Err(invalid("ca_certificate may have at most 32 KiB"));
    }
    if !certificates.is_empty() {
        base::pem::certificates(certificates.as_bytes())
            .map_err(|error| invalid(format!("ca_certificate must be one or more PEM certificates: {error}")))?;
    }
    Ok(())
}

/// Whether the upstream gets a host name that has only private addresses and that no certificate proves. The name is
/// resolved only now, so the owner of a public name can't lead the node into a private network later.
async fn moves_to_private_network(cache: &ProxyCache, old: Option<&Upstream>, change: &RegistryChange) -> bool {
    let (old_url, was_insecure) = old.map_or(("", false), |old| (old.url.as_str(), old.insecure));
    let insecure = change.insecure.unwrap_or(was_insecure);
    let Ok(url) = origin(&completed_url(change.url.as_deref().unwrap_or(old_url))) else { return false };
    let Ok(place) = url.parse::<RemoteOrigin>() else { return false };
    let is_new = url != old_url || insecure != was_insecure;
    is_new && (insecure || !place.is_secure()) && cache.is_private_name(place.host()).await
}

/// This node's account at an upstream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpstreamLogin {
    /// The user name.
    pub user: String,
    /// The password or token.
    pub password: ClientSecret,
}

impl UpstreamLogin {
    /// The stored login, if it was given for the upstream's present settings.
    pub(crate) fn stored(store: &Store, upstream: &Upstream) -> Result<Option<Self>, MetaError> {
        Ok(secret_of::<UpstreamKind>(store, upstream)?.and_then(|bytes| Self::decode(&bytes, upstream)))
    }

    /// Refuses an AWS access key that would be sent as a password.
    pub(crate) fn check(&self, upstream: &Upstream) -> Result<(), String> {
        check_ecr_upstream(&upstream.url, &self.user)
    }

    /// User name and password, then the text of the [`Exposure`]. Logins stored by older versions lack that text.
    fn decode(bytes: &[u8], upstream: &Upstream) -> Option<Self> {
        let ((user, password), rest) = postcard::take_from_bytes::<(String, String)>(bytes).ok()?;
        // The upstream may have been changed at another site.
        let fits = rest.is_empty() || Exposure::of(upstream).beyond(postcard::from_bytes(rest).ok()?).is_empty();
        fits.then(|| Self { user, password: ClientSecret::new(password) })
    }

    fn encode(&self, upstream: &Upstream) -> Result<Vec<u8>, ModelError> {
        let (user, password) = (&self.user, self.password.reveal());
        self.check(upstream).map_err(invalid)?;
        if user.contains([':', '\n']) || user.len() + password.len() > MAX_LOGIN {
            return Err(invalid("access_key must have no colon, and be at most 16 KiB together with access_secret"));
        }
        postcard::to_stdvec(&(user, password, Exposure::of(upstream).text()))
            .map_err(|error| invalid(error.to_string()))
    }

    /// The requested login, with missing parts taken from the stored one. `None` if neither has a password.
    fn completed(user: Option<&str>, password: Option<&str>, stored: Option<Self>) -> Option<Self> {
        let (stored_user, stored_password) = stored.map(|login| (login.user, login.password)).unzip();
        let user = user.map(str::to_owned).or(stored_user).unwrap_or_default();
        Some(Self { user, password: password.map(ClientSecret::new).or(stored_password)? })
    }
}

/// Whether a login that was given for `old` may be used with `new`.
fn keeps_login(old: &Upstream, new: &Upstream) -> bool {
    new.url == old.url && Exposure::of(new).beyond(&Exposure::of(old).text()).is_empty()
}

/// The user name and the password in a request. With `mask_keeps`, the mask stands for the stored password.
fn requested_login(
    RegistryChange { credential, .. }: &RegistryChange,
    mask_keeps: bool,
) -> (Option<&str>, Option<&str>) {
    let password = credential.access_secret.as_ref().map(api_types::Hidden::reveal);
    (credential.access_key.as_deref(), password.filter(|password| !mask_keeps || *password != SECRET_MASK))
}

fn change_login(context: SecretContext<'_, UpstreamKind>) -> Result<SecretChange, ModelError> {
    let SecretContext { change, old, new, stored } = context;
    let login = match (old, requested_login(change, old.is_some())) {
        (Some(old), (None, None)) if keeps_login(old, new) => return Ok(SecretChange::Keep),
        (None, (None | Some(""), None | Some(""))) | (Some(_), (None, None) | (Some(""), _)) => {
            return Ok(SecretChange::Remove);
        }
        (None, (user, password)) => UpstreamLogin::completed(user, password.or(Some("")), None),
        (Some(old), (user, password)) => {
            let stored = stored.filter(|_| keeps_login(old, new)).and_then(|bytes| UpstreamLogin::decode(bytes, old));
            UpstreamLogin::completed(user, password, stored)
        }
    };
    let missing = || invalid("access_secret is required: no password is stored for this URL, realms and certificates");
    login.ok_or_else(missing)?.encode(new).map(SecretChange::Set)
}

impl ProxyCache {
    /// This node's login at an upstream.
    ///
    /// # Errors
    /// `ModelError::Meta`.
    pub fn upstream_login(&self, upstream: &Upstream) -> Result<Option<UpstreamLogin>, ModelError> {
        Ok(UpstreamLogin::stored(&self.0.parts.store, upstream)?)
    }

    /// Checks that an upstream responds to this node: a stored one with trial changes, or one that the request
    /// describes. Without changes the result is evidence of its health. Returns the HTTP proxy used, if any.
    ///
    /// # Errors
    /// `ModelError::Invalid` with the reason, `ModelError::Absent`.
    pub async fn ping_upstream(
        &self,
        resources: &Resources,
        permit: SystemPermit,
        id: Option<u32>,
        mut change: RegistryChange,
    ) -> Result<Option<String>, ModelError> {
        let old = id.map(|id| resources.item::<UpstreamKind>(&GovernedPermit::System(permit), id)).transpose()?;
        UpstreamKind::before_save(self, old.as_ref(), &mut change).await;
        let mut trial = Upstream { id: 0, ..old.clone().unwrap_or_default() };
        merge(&change, &mut trial)?;
        let old = old.filter(|old| trial.name == old.name && keeps_login(old, &trial));
        let stored = match &old {
            Some(old) => self.upstream_login(old)?,
            None => None,
        };
        let (user, password) = requested_login(&change, true);
        let [user, password] = [user, password].map(|text| text.filter(|text| !text.is_empty()));
        let login = UpstreamLogin::completed(user, password, stored.clone());
        let is_same_login = login == stored;
        let answer = self.ping(&trial, login, old.is_some()).await;
        if let Some(saved) = old.filter(|old| is_same_login && *old == Upstream { id: old.id, ..trial.clone() }) {
            self.0.record_test(&Arc::new(saved), answer.clone()).await;
        }
        let proxy = self.proxy_for(&trial).await;
        let Err(error) = answer else { return Ok(proxy) };
        let route = match proxy {
            Some(proxy) if !error.to_string().contains(&proxy) => format!(" (through the proxy {proxy})"),
            None if matches!(error, UpstreamError::Unreachable { .. } | UpstreamError::Late { .. }) => {
                " (without a proxy; if this site needs one, see proxy.through)".into()
            }
            Some(_) | None => String::new(),
        };
        Err(invalid(format!("the registry can't be used: {error}{route}")))
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn the_mask_is_an_ordinary_password_of_a_new_upstream() {
        let body = json!({ "access_key": "u", "access_secret": SECRET_MASK });
        let change: RegistryChange = serde_json::from_value::<RegistryUpdate>(body).unwrap().into();
        let new = Upstream::default();
        let stored = UpstreamLogin { user: "u".into(), password: ClientSecret::new("pw") }.encode(&new).unwrap();
        for (old, password) in [(None, SECRET_MASK), (Some(&new), "pw")] {
            let context = SecretContext { change: &change, old, new: &new, stored: Some(stored.as_slice()) };
            let Ok(SecretChange::Set(bytes)) = change_login(context) else { panic!("no login is stored") };
            assert_eq!(UpstreamLogin::decode(&bytes, &new).unwrap().password.reveal(), password);
        }
    }

    #[test]
    fn logins_stored_by_released_versions_are_found_and_read() {
        let created = protocol::Timestamp(5);
        let upstream = Upstream { id: 7, created, url: "https://a.test".into(), insecure: true, ..Upstream::default() };
        let slot = storage::secrets::SecretSlot::new("upstream-login", "5.7").bound_to("log in at https://a.test");
        assert_eq!(UpstreamKind::SECRET.map(|rules| rules.slot(&upstream)), Some(slot));
        let login = UpstreamLogin { user: "u".into(), password: ClientSecret::new("pw") };
        assert_eq!(login.encode(&upstream).unwrap(), b"\x01u\x02pw\x08insecure");
        for (bytes, fits) in
            [(&b"\x01u\x02pw"[..], true), (b"\x01u\x02pw\x08insecure", true), (b"\x01u\x02pw\0", false)]
        {
            assert_eq!(UpstreamLogin::decode(bytes, &upstream), fits.then(|| login.clone()));
        }
    }
}
