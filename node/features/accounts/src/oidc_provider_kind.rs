//! `OpenID` Connect providers. Only administrators see or change them. The client secret is used only with the issuer, the
//! client and the certificate check that it was given for.

use std::collections::BTreeSet;

use api_types::Hidden;
use api_types::oidc::{OidcProviderInfo, OidcProviderReq};
use auth::policy::Resource;
use model::{ModelError, ModelSnapshot, ModelTransaction, TextRules};
use protocol::record::RecordKind;
use protocol::record::governed::{OidcProvider, SourceId};
use resources::FieldInput::{Period, Secret, Set, Switch, Text, TextFile};
use resources::{
    FieldDefault, FieldSpec, GovernedResource, ItemContext, ItemProperty, KindAccess, KindCommands, KindRoutes,
    KindSpec, SECRET_MASK, SecretChange, SecretRules, assign, check_short_name, invalid, read_period, secret_of,
    show_period,
};

use crate::Accounts;
use crate::oidc::claims::{group_filter, groups_claim};
use crate::oidc::issuer::{check_certificates, check_issuer_url};
use crate::oidc::refresh::{EVERY, period as refresh_period};

/// The most administrator groups, and the most further parameters.
const MAX_LISTED: usize = 32;
/// The parameters of an authorization request that its security depends on, or that another field sets.
const OWN_PARAMETERS: [&str; 11] = [
    "client_id",
    "code_challenge",
    "code_challenge_method",
    "nonce",
    "redirect_uri",
    "request",
    "request_uri",
    "response_mode",
    "response_type",
    "scope",
    "state",
];

/// `OpenID` Connect providers.
#[derive(Debug)]
pub struct OidcProviderKind;

const FIELDS: &[FieldSpec] = &[
    FieldSpec::new("issuer", Text("URL"), "URL of the issuer. Changing it removes the secret").required(),
    FieldSpec::new("client_id", Text("ID"), "Portolan's client id at the provider").flag("client-id").required(),
    FieldSpec::new("client_secret", Secret, "File with the client secret, kept on this node only")
        .flag("client-secret-file"),
    FieldSpec::new("public_client", Switch, "The client has no secret").flag("public-client"),
    FieldSpec::new("certificates", TextFile, "PEM file with further certificates to trust"),
    FieldSpec::new("insecure", Switch, "Do not verify the provider's certificate, and allow http://"),
    FieldSpec::new(
        "scopes",
        Text("LIST"),
        "Scopes, with commas. Default: openid, and profile, email, groups and offline_access if they are offered",
    ),
    FieldSpec::new("user_claim", Text("CLAIM"), "Claim with the user name. Default: preferred_username, email or name")
        .flag("user-claim"),
    FieldSpec::new("groups_claim", Text("CLAIM"), "Claim with the groups. Default: groups").flag("groups-claim"),
    FieldSpec::new("group_filter", Text("REGEX"), "Use only groups that contain a match").flag("group-filter"),
    FieldSpec::new("admin_groups", Set("GROUP"), "Group whose members administer the system").flag("admin-group"),
    FieldSpec::new("parameters", Set("NAME=VALUE"), "Further parameter of the authorization request").flag("parameter"),
    FieldSpec::new("logout", Switch, "A log-out also ends the session at the provider"),
    FieldSpec::new(
        "own_redirect_uri",
        Switch,
        "Its redirect URI is /c/oidc/callback/NAME. Default: true if another provider has /c/oidc/callback",
    )
    .by_default(FieldDefault::Computed)
    .flag("own-redirect-uri"),
    FieldSpec::new("refresh", Period, "How often the provider is asked about each user")
        .by_default(FieldDefault::Period(EVERY)),
    FieldSpec::new("description", Text("TEXT"), "Description"),
    FieldSpec::new("disabled", Switch, "Deny log-ins of its users"),
];

impl GovernedResource for OidcProviderKind {
    const SPEC: &'static KindSpec = &KindSpec {
        record: RecordKind::OIDC_PROVIDER,
        noun: "provider",
        access: KindAccess::System(Resource::Configuration),
        limit: 100,
        routes: KindRoutes {
            path: "/identity/providers/{provider_id}",
            tag: "identity",
            filters: &[],
            list: ("listOidcProviders", "List OpenID Connect providers."),
            create: Some(("createOidcProvider", "Add an OpenID Connect provider.")),
            get: ("getOidcProvider", "Show a provider."),
            update: ("updateOidcProvider", "Change a provider. Settings that are not given stay unchanged."),
            delete: Some(("deleteOidcProvider", "Delete a provider. One with users must be disabled first.")),
        },
        commands: Some(KindCommands {
            word: "provider",
            section: "providers",
            about: "Manage the OpenID Connect providers at which users log in",
            columns: &[
                ("NAME", "/name"),
                ("ISSUER", "/issuer"),
                ("CLIENT", "/client_id"),
                ("USERS", "/people"),
                ("DISABLED", "/disabled"),
            ],
            fields: FIELDS,
            sends_whole: false,
            presets: None,
            ping: None,
        }),
        example: r#"{"name": "example-provider", "issuer": "https://login.example", "client_id": "portolan",
            "client_secret": "example-secret", "disabled": true}"#,
    };
    const REACHES_ALL_PROJECTS: bool = false;
    const SECRET: Option<SecretRules<Self>> = Some(Self::SECRET_RULES);
    const WRITES_UNCHANGED: bool = false;

    type Service = Accounts;
    type Item = OidcProvider;
    type Create = OidcProviderReq;
    type Update = OidcProviderReq;
    type Change = OidcProviderReq;
    type Answer = OidcProviderInfo;

    fn apply(change: &OidcProviderReq, provider: &mut OidcProvider) -> Result<(), ModelError> {
        assign(&mut provider.name, &change.name);
        assign(&mut provider.description, &change.description);
        assign(&mut provider.issuer, &change.issuer);
        assign(&mut provider.client_id, &change.client_id);
        assign(&mut provider.public_client, &change.public_client);
        assign(&mut provider.certificates, &change.certificates.as_deref().map(|pem| pem.trim().to_owned()));
        assign(&mut provider.insecure, &change.insecure);
        assign(&mut provider.scopes, &change.scopes);
        assign(&mut provider.user_claim, &change.user_claim);
        assign(&mut provider.groups_claim, &change.groups_claim);
        assign(&mut provider.group_filter, &change.group_filter);
        assign(&mut provider.admin_groups, &change.admin_groups);
        assign(&mut provider.parameters, &change.parameters);
        assign(&mut provider.logout, &change.logout);
        assign(&mut provider.own_redirect_uri, &change.own_redirect_uri);
        assign(&mut provider.disabled, &change.disabled);
        assign(&mut provider.refresh, &change.refresh.as_deref().map(|text| read_period("refresh", text)).transpose()?);
        check(provider)
    }

    fn check(context: &ItemContext<'_>, old: Option<&OidcProvider>, new: &OidcProvider) -> Result<(), ModelError> {
        // Unlike other secrets, a provider's is of use only at an authority.
        if !context.may_govern {
            return Err(ModelError::NotHere);
        }
        Self::check_issuer_stays(context.snapshot, old, new)
    }

    async fn before_save(accounts: &Accounts, old: Option<&OidcProvider>, change: &mut OidcProviderReq) {
        if old.is_none() {
            let is_taken =
                accounts.model.read(|snapshot| snapshot.oidc_providers().any(|other| !other.own_redirect_uri));
            change.own_redirect_uri.get_or_insert(is_taken);
        }
    }

    fn with_record(
        draft: &mut ModelTransaction<'_>,
        old: Option<&OidcProvider>,
        new: &OidcProvider,
    ) -> Result<(), ModelError> {
        let is_other_claim = old.is_some_and(|old| groups_claim(old) != groups_claim(new));
        let lost_group = old.is_some_and(|old| !old.admin_groups.is_subset(&new.admin_groups));
        let none = BTreeSet::new();
        let remaining = if is_other_claim { Some(&none) } else { lost_group.then_some(&new.admin_groups) };
        draft.follow_source(SourceId::Oidc(new.id), (&new.name, new.disabled), remaining)
    }

    fn in_use(snapshot: &ModelSnapshot, provider: &OidcProvider) -> Option<String> {
        snapshot.source_in_use(SourceId::Oidc(provider.id), provider.disabled)
    }

    async fn show(accounts: &Accounts, provider: &OidcProvider, _: Option<u32>) -> Result<Self::Answer, ModelError> {
        let has_secret = accounts.client_secret(provider)?.is_some();
        let (refresh, provider) = (show_period(refresh_period(provider).as_secs()), provider.clone());
        Ok(OidcProviderInfo {
            people: accounts.model.read(|snapshot| snapshot.users_of(SourceId::Oidc(provider.id)).count()) as u64,
            id: provider.id,
            name: provider.name,
            description: provider.description,
            issuer: provider.issuer,
            client_id: provider.client_id,
            client_secret: if has_secret { SECRET_MASK.into() } else { String::new() },
            public_client: provider.public_client,
            certificates: provider.certificates,
            insecure: provider.insecure,
            scopes: provider.scopes,
            user_claim: provider.user_claim,
            groups_claim: provider.groups_claim,
            group_filter: provider.group_filter,
            admin_groups: provider.admin_groups,
            parameters: provider.parameters,
            logout: provider.logout,
            own_redirect_uri: provider.own_redirect_uri,
            refresh,
            disabled: provider.disabled,
            creation_time: api_types::time(provider.created),
            update_time: api_types::time(provider.updated),
        })
    }

    fn property<'a>(provider: &'a OidcProvider, key: &str) -> Option<ItemProperty<'a>> {
        Some(match key {
            "issuer" => ItemProperty::Text(&provider.issuer),
            "disabled" => ItemProperty::Flag(provider.disabled),
            "creation_time" => ItemProperty::Time(provider.created),
            "update_time" => ItemProperty::Time(provider.updated),
            _ => return None,
        })
    }

    fn same_name(one: &str, other: &str) -> bool {
        one.eq_ignore_ascii_case(other)
    }
}

impl OidcProviderKind {
    pub(crate) const SECRET_RULES: SecretRules<Self> = SecretRules {
        purpose: "oidc-client",
        created: |provider| provider.created,
        bound_to: destination,
        change: |context| match context.change.client_secret.as_ref().map(Hidden::reveal) {
            None | Some(SECRET_MASK) => Ok(SecretChange::Keep),
            Some("") => Ok(SecretChange::Remove),
            Some(secret) => {
                TextRules::name("client_secret", 4096).check(secret).map(|()| SecretChange::Set(secret.into()))
            }
        },
    };

    fn check_issuer_stays(
        snapshot: &ModelSnapshot,
        old: Option<&OidcProvider>,
        new: &OidcProvider,
    ) -> Result<(), ModelError> {
        let moves = old.is_some_and(|old| old.issuer.trim_end_matches('/') != new.issuer.trim_end_matches('/'));
        if moves && snapshot.users_of(SourceId::Oidc(new.id)).next().is_some() {
            return Err(invalid(
                "the issuer can't change once people have logged in, because another issuer may give their ids to \
                 others: add a new provider, and move them with `portolan identity link`",
            ));
        }
        Ok(())
    }
}

impl Accounts {
    /// This node's client secret for a provider.
    pub(crate) fn client_secret(&self, provider: &OidcProvider) -> Result<Option<String>, ModelError> {
        Ok(secret_of::<OidcProviderKind>(&self.store, provider)?.and_then(|bytes| String::from_utf8(bytes).ok()))
    }
}

/// Describes the recipient that can read the secret.
fn destination(provider: &OidcProvider) -> String {
    let check = if provider.insecure { " unverified" } else { "" };
    format!("send to {} as {}{check}", provider.issuer.trim_end_matches('/'), provider.client_id)
}

fn check(provider: &OidcProvider) -> Result<(), ModelError> {
    let optional = |what, most| TextRules { may_be_empty: true, ..TextRules::name(what, most) };
    check_short_name("a provider's name", &provider.name)?;
    TextRules::text("description", 1024).check(&provider.description)?;
    // Harbor's settings arrive one by one, so a disabled provider may be incomplete.
    TextRules { may_be_empty: provider.disabled, ..TextRules::name("issuer", 512) }.check(&provider.issuer)?;
    TextRules { may_be_empty: provider.disabled, ..TextRules::name("client_id", 512) }.check(&provider.client_id)?;
    if !provider.issuer.is_empty() {
        check_issuer_url(&provider.issuer, provider.insecure).map_err(|why| invalid(why.to_string()))?;
    }
    check_certificates(&provider.certificates)?;
    optional("scopes", 1024).check(&provider.scopes)?;
    optional("user_claim", 255).check(&provider.user_claim)?;
    optional("groups_claim", 255).check(&provider.groups_claim)?;
    group_filter(provider).map_err(|why| invalid(format!("group_filter: {why}")))?;
    if provider.admin_groups.len().max(provider.parameters.len()) > MAX_LISTED {
        return Err(invalid(format!(
            "a provider may have at most {MAX_LISTED} admin_groups and {MAX_LISTED} parameters"
        )));
    }
    provider.admin_groups.iter().try_for_each(|group| TextRules::name("an admin group", 512).check(group))?;
    provider.parameters.iter().try_for_each(|parameter| {
        TextRules::name("a parameter", 512).check(parameter)?;
        match parameter.split_once('=') {
            None | Some(("", _)) => Err(invalid(format!("write a parameter as NAME=VALUE, not {parameter:?}"))),
            Some((name, _)) if OWN_PARAMETERS.contains(&name) => {
                Err(invalid(format!("Portolan sets the parameter {name} itself")))
            }
            Some(_) => Ok(()),
        }
    })
}
