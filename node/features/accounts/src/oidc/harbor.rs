//! Harbor's `oidc_*` settings. They are a view of the provider called `harbor`, which `auth_mode` switches on and off.

use std::collections::BTreeMap;
use std::sync::Arc;

use api_types::oidc::OidcProviderReq;
use auth::policy::ProjectPermit;
use model::{HARBOR_PROVIDER, ModelError, ModelSnapshot, ModelTransaction, OIDC_GROUP, TextRules, group_key};
use protocol::record::governed::OidcProvider;
use resources::{GovernedResource, invalid};
use serde_json::{Value, json};

use crate::Accounts;
use crate::members::{MemberSelector, check_role, onboarded_group_name};
use crate::oidc_provider_kind::OidcProviderKind;

/// The setting that is never shown.
pub const CLIENT_SECRET: &str = "oidc_client_secret";
const MODE: &str = "auth_mode";
const OIDC_MODE: &str = "oidc_auth";

/// Returns a provider's label on the log-in page. Harbor's `oidc_name` is free text, so it is stored as the
/// description.
pub(super) fn label_of<'p>(snapshot: &ModelSnapshot, provider: &'p OidcProvider) -> &'p str {
    let has_label =
        snapshot.harbor_provider().is_some_and(|it| it.id == provider.id) && !provider.description.is_empty();
    if has_label { &provider.description } else { &provider.name }
}

/// The value of one of the settings; `None` while there is no such provider.
pub(crate) fn shown(snapshot: &ModelSnapshot, name: &str) -> Option<Value> {
    let it = snapshot.harbor_provider()?;
    Some(match name {
        "oidc_admin_group" => json!(it.admin_groups.first().cloned().unwrap_or_default()),
        "oidc_client_id" => json!(it.client_id),
        "oidc_endpoint" => json!(it.issuer),
        "oidc_extra_redirect_parms" => {
            let pairs: BTreeMap<_, _> = it.parameters.iter().filter_map(|one| one.split_once('=')).collect();
            json!(json!(pairs).to_string())
        }
        "oidc_group_filter" => json!(it.group_filter),
        "oidc_groups_claim" => json!(it.groups_claim),
        "oidc_logout" => json!(it.logout),
        "oidc_name" => json!(it.description),
        "oidc_scope" => json!(it.scopes),
        "oidc_user_claim" => json!(it.user_claim),
        "oidc_verify_cert" => json!(!it.insecure),
        _ => return None,
    })
}

/// Adds one setting to a request. Returns whether it is one of the provider's.
fn translate(name: &str, value: &Value, to: &mut OidcProviderReq) -> Result<bool, ModelError> {
    let wrong = |what: &str| invalid(format!("{name}: it must be {what}"));
    let text = || value.as_str().map(str::to_owned).ok_or_else(|| wrong("text"));
    let flag = || value.as_bool().ok_or_else(|| wrong("true or false"));
    match name {
        "oidc_admin_group" => to.admin_groups = Some(Some(text()?).into_iter().filter(|it| !it.is_empty()).collect()),
        "oidc_client_id" => to.client_id = Some(text()?),
        "oidc_endpoint" => to.issuer = Some(text()?),
        "oidc_extra_redirect_parms" => {
            let text = Some(text()?).filter(|text| !text.trim().is_empty());
            let pairs = text.map(|text| serde_json::from_str::<BTreeMap<String, String>>(&text)).transpose();
            let pairs = pairs.map_err(|_| wrong("a JSON object of texts"))?.unwrap_or_default();
            to.parameters = Some(pairs.iter().map(|(name, value)| format!("{name}={value}")).collect());
        }
        "oidc_group_filter" => to.group_filter = Some(text()?),
        "oidc_groups_claim" => to.groups_claim = Some(text()?),
        "oidc_logout" => to.logout = Some(flag()?),
        "oidc_name" => to.description = Some(text()?),
        "oidc_scope" => to.scopes = Some(text()?),
        "oidc_user_claim" => to.user_claim = Some(text()?),
        "oidc_verify_cert" => to.insecure = Some(!flag()?),
        _ => return Ok(false),
    }
    Ok(true)
}

/// Any project owner can name groups of a provider, so half of the mesh's group limit is reserved for administrators.
const MAX_ONBOARDED: usize = 100_000;

impl Accounts {
    /// Returns the group mapped to a provider's group that a Harbor client adds to a project by name. As in Harbor, it
    /// is created if needed. Without a provider, the name is that of a local group.
    pub async fn onboard_provider_group(
        &self,
        permit: &ProjectPermit,
        (name, role): (String, u32),
        request: &Arc<str>,
    ) -> Result<MemberSelector, ModelError> {
        let Some(source) = self.model.read(|snapshot| snapshot.implied_source(OIDC_GROUP, &name))? else {
            return Ok(MemberSelector::GroupNamed(name));
        };
        let find_or_create = |draft: &mut ModelTransaction<'_>| {
            if let Some(group) = draft.snapshot.groups_mapped_to(group_key(source, &name)).next() {
                return Ok(group.is.id);
            }
            if draft.snapshot.groups().len() >= MAX_ONBOARDED {
                let why = format!("this mesh has {MAX_ONBOARDED} groups: an administrator has to create further ones");
                return Err(ModelError::Refused(why));
            }
            check_role(draft.snapshot, permit, role)?;
            draft.create_external_group(&onboarded_group_name(draft.snapshot, permit, &name, source), source, &name)
        };
        self.model.change(&self.audit.act(permit.actor(), request), find_or_create).await.map(MemberSelector::Group)
    }

    /// Applies a change of settings to the provider.
    pub fn configure_provider(
        &self,
        draft: &mut ModelTransaction<'_>,
        wanted: &BTreeMap<String, Value>,
    ) -> Result<(), ModelError> {
        let (snapshot, mut request, mut is_asked) = (draft.snapshot, OidcProviderReq::default(), false);
        let (old, unset) = (snapshot.harbor_provider(), [json!(""), json!("{}"), json!(false)]);
        // Skip values that are sent back unchanged, to preserve options that the settings can't express, such as a
        // second admin group.
        for (name, value) in
            wanted.iter().filter(|(name, value)| !value.is_null() && shown(snapshot, name).as_ref() != Some(value))
        {
            is_asked |= translate(name, value, &mut request)? && (old.is_some() || !unset.contains(value));
        }
        let secret = wanted.get(CLIENT_SECRET).filter(|value| !value.is_null() && **value != json!(""));
        let secret = secret
            .map(|it| it.as_str().ok_or_else(|| invalid(format!("{CLIENT_SECRET}: it must be text"))))
            .transpose()?;
        let was_on = snapshot.configured_text(MODE).as_deref() == Some(OIDC_MODE);
        let is_on = wanted.get(MODE).and_then(Value::as_str).map_or(was_on, |mode| mode == OIDC_MODE);
        if !is_asked && secret.is_none() && (is_on == was_on || (old.is_none() && !is_on)) {
            return Ok(());
        }
        if old.is_none() || is_on != was_on {
            request.disabled = Some(!is_on);
        }
        let fresh = || OidcProvider { name: HARBOR_PROVIDER.into(), ..OidcProvider::default() };
        let mut new = old.cloned().unwrap_or_else(fresh);
        OidcProviderKind::apply(&request, &mut new)?;
        if old != Some(&new) {
            new = self.resources.save_in_draft::<OidcProviderKind>(draft, None, old, new)?;
        }
        let slot = OidcProviderKind::SECRET_RULES.slot(&new);
        if let Some(secret) = secret {
            TextRules::name(CLIENT_SECRET, 4096).check(secret)?;
            let sealed = self.store.secrets().seal(&*self.entropy, &slot, secret.as_bytes());
            draft.write_secret(sealed.map_err(|error| invalid(error.to_string()))?);
            draft.audit_secret(None, &new, "set");
        } else if old.is_some_and(|old| OidcProviderKind::SECRET_RULES.slot(old) != slot) {
            draft.write_secret(slot.removal());
        }
        Ok(())
    }
}
