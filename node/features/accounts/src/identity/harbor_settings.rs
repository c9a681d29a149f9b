//! Harbor's `ldap_*` settings. They are a view of the directory called `harbor`, which `auth_mode` switches on and off.

use std::collections::BTreeMap;

use api_types::identity::{LdapConf, LdapDirectoryReq, LdapPingResult};
use auth::ldap::{LdapFailure, LdapServer};
use auth::policy::SystemPermit;
use auth::{Authenticator, ClientSecret};
use model::{ModelError, ModelSnapshot, ModelTransaction, TextRules};
use protocol::record::governed::{LdapDirectory, LdapScope};
use resources::{GovernedResource, invalid};
use serde_json::{Value, json};

use crate::Accounts;
use crate::ldap_directory_kind::LdapDirectoryKind;

/// The name of the directory that the settings map to.
const NAME: &str = "harbor";
/// The setting that is never shown.
pub const SEARCH_PASSWORD: &str = "ldap_search_password";
const MODE: &str = "auth_mode";
const LDAP_MODE: &str = "ldap_auth";

/// The scopes in the order of Harbor's numbers.
const SCOPES: [(LdapScope, &str); 3] =
    [(LdapScope::Base, "base"), (LdapScope::One, "one"), (LdapScope::Subtree, "subtree")];

fn harbor_directory(snapshot: &ModelSnapshot) -> Option<&LdapDirectory> {
    snapshot.ldap_directories().find(|directory| directory.name.eq_ignore_ascii_case(NAME))
}

/// The value of one of the settings; `None` while there is no such directory.
pub(crate) fn shown(snapshot: &ModelSnapshot, name: &str) -> Option<Value> {
    let it = harbor_directory(snapshot)?;
    let scope = |scope| json!(SCOPES.iter().position(|(known, _)| *known == scope));
    Some(match name {
        "ldap_url" => json!(it.servers.iter().cloned().collect::<Vec<_>>().join(" ")),
        "ldap_base_dn" => json!(it.base_dn),
        "ldap_filter" => json!(it.filter),
        "ldap_group_admin_dn" => json!(it.admin_groups.first().cloned().unwrap_or_default()),
        "ldap_group_attribute_name" => json!(it.group_name_attribute),
        "ldap_group_base_dn" => json!(it.group_base_dn),
        "ldap_group_membership_attribute" => json!(it.membership_attribute),
        "ldap_group_search_filter" => json!(it.group_filter),
        "ldap_group_search_scope" => scope(it.group_scope),
        "ldap_scope" => scope(it.scope),
        "ldap_search_dn" => json!(it.bind_dn),
        "ldap_timeout" => json!(Authenticator::directory_patience(it).as_secs()),
        "ldap_uid" => json!(it.name_attribute),
        "ldap_verify_cert" => json!(!it.insecure),
        _ => return None,
    })
}

/// Adds one setting to a request. Returns whether it is one of the directory's.
fn translate(name: &str, value: &Value, to: &mut LdapDirectoryReq) -> Result<bool, ModelError> {
    let wrong = |what: &str| invalid(format!("{name}: it must be {what}"));
    let text = || value.as_str().map(str::to_owned).ok_or_else(|| wrong("text"));
    let scope = || {
        let known = value.as_u64().and_then(|number| SCOPES.get(usize::try_from(number).ok()?));
        known.map(|(_, word)| (*word).to_owned()).ok_or_else(|| wrong("0 (base), 1 (one level) or 2 (subtree)"))
    };
    match name {
        "ldap_url" => {
            let servers: Vec<_> = text()?.split([' ', ',']).map(str::to_owned).collect();
            // Harbor has no StartTLS: there, ldap:// means no encryption.
            to.plain = Some(servers.iter().any(|url| url.parse::<LdapServer>().is_ok_and(|server| !server.ldaps)));
            to.servers = Some(servers.into_iter().collect());
        }
        "ldap_base_dn" => to.base_dn = Some(text()?),
        "ldap_filter" => to.filter = Some(text()?),
        "ldap_group_admin_dn" => to.admin_groups = Some([text()?].into()),
        "ldap_group_attribute_name" => to.group_name_attribute = Some(text()?),
        "ldap_group_base_dn" => to.group_base_dn = Some(text()?),
        "ldap_group_membership_attribute" => to.membership_attribute = Some(text()?),
        "ldap_group_search_filter" => to.group_filter = Some(text()?),
        "ldap_group_search_scope" => to.group_scope = Some(scope()?),
        "ldap_scope" => to.scope = Some(scope()?),
        "ldap_search_dn" => to.bind_dn = Some(text()?),
        "ldap_timeout" => {
            to.timeout = Some(format!("{}s", value.as_u64().ok_or_else(|| wrong("a number of seconds"))?))
        }
        "ldap_uid" => to.name_attribute = Some(text()?),
        "ldap_verify_cert" => to.insecure = Some(!value.as_bool().ok_or_else(|| wrong("true or false"))?),
        _ => return Ok(false),
    }
    Ok(true)
}

/// Whether a value equals a setting's placeholder while there is no directory.
fn is_unset(value: &Value) -> bool {
    [json!(""), json!(0), json!(false)].contains(value)
}

impl Accounts {
    /// Applies a change of settings to the directory.
    pub fn configure_directory(
        &self,
        draft: &mut ModelTransaction<'_>,
        wanted: &BTreeMap<String, Value>,
    ) -> Result<(), ModelError> {
        let (snapshot, mut request, mut is_asked) = (draft.snapshot, LdapDirectoryReq::default(), false);
        let old = harbor_directory(snapshot);
        // Skip values that are sent back unchanged, to preserve options that the settings can't express, such as
        // StartTLS.
        for (name, value) in
            wanted.iter().filter(|(name, value)| !value.is_null() && shown(snapshot, name).as_ref() != Some(value))
        {
            is_asked |= translate(name, value, &mut request)? && (old.is_some() || !is_unset(value));
        }
        let password = wanted.get(SEARCH_PASSWORD).filter(|value| !value.is_null() && **value != json!(""));
        let password =
            password.map(|it| it.as_str().ok_or_else(|| invalid(format!("{SEARCH_PASSWORD}: it must be text"))));
        let password = password.transpose()?;
        let (was_on, mode) =
            (snapshot.configured_text(MODE).as_deref() == Some(LDAP_MODE), wanted.get(MODE).and_then(Value::as_str));
        let is_on = mode.map_or(was_on, |mode| mode == LDAP_MODE);
        if !is_asked && password.is_none() && (is_on == was_on || (old.is_none() && !is_on)) {
            return Ok(());
        }
        if old.is_none() || is_on != was_on {
            request.disabled = Some(!is_on);
        }
        let mut new = old.cloned().unwrap_or_else(|| LdapDirectory { name: NAME.into(), ..LdapDirectory::default() });
        LdapDirectoryKind::apply(&request, &mut new)?;
        if old != Some(&new) {
            new = self.resources.save_in_draft::<LdapDirectoryKind>(draft, None, old, new)?;
        }
        let slot = Authenticator::search_password_slot(&new);
        if let Some(password) = password {
            TextRules::text(SEARCH_PASSWORD, 1024).check(password)?;
            let sealed = self.store.secrets().seal(&*self.entropy, &slot, password.as_bytes());
            draft.write_secret(sealed.map_err(|error| invalid(error.to_string()))?);
            draft.audit_secret(None, &new, "set");
        } else if old.is_some_and(|old| Authenticator::search_password_slot(old) != slot) {
            draft.write_secret(slot.removal());
        }
        Ok(())
    }

    /// Tests Harbor's settings without saving them. The stored password is used only with the servers it was given for.
    ///
    /// # Errors
    /// `ModelError::Invalid` for invalid settings.
    pub async fn ping_directory(
        &self,
        _permit: &SystemPermit,
        auth: &Authenticator,
        settings: &LdapConf,
    ) -> Result<LdapPingResult, ModelError> {
        let mut request = LdapDirectoryReq { disabled: Some(false), ..LdapDirectoryReq::default() };
        let saved = self.model.read(|snapshot| {
            let given = json!(LdapConf { ldap_search_password: None, ..settings.clone() });
            let has_url = settings.ldap_url.as_ref().is_some_and(|url| !url.is_empty());
            for (name, value) in
                given.as_object().into_iter().flatten().filter(|(_, value)| has_url && !value.is_null())
            {
                let name = if name == "ldap_connection_timeout" { "ldap_timeout" } else { name };
                if shown(snapshot, name).as_ref() != Some(value) {
                    translate(name, value, &mut request)?;
                }
            }
            Ok::<_, ModelError>(
                harbor_directory(snapshot).or(snapshot.ldap_directories().next().filter(|_| !has_url)).cloned(),
            )
        })?;
        let mut trial = saved.unwrap_or_else(|| LdapDirectory { name: NAME.into(), ..LdapDirectory::default() });
        LdapDirectoryKind::apply(&request, &mut trial)?;
        let given = settings.ldap_search_password.as_ref().map(api_types::Hidden::reveal).filter(|it| !it.is_empty());
        let password = match given.filter(|_| !trial.bind_dn.is_empty()) {
            Some(password) => Some(ClientSecret::new(password)),
            None => auth.search_password(&trial),
        };
        let password =
            password.ok_or_else(|| invalid("ldap_search_password is needed: none is stored for these settings"))?;
        let (base, trial) = (trial.base_dn.clone(), LdapDirectory { id: 0, ..trial });
        let check = auth.with_directory(
            (&trial, password),
            Authenticator::directory_patience(&trial),
            |mut session| async move { session.check_base(&base).await },
        );
        Ok(match Box::pin(check).await {
            Ok(()) => LdapPingResult { success: true, message: String::new() },
            Err(LdapFailure(message)) => LdapPingResult { success: false, message },
        })
    }
}
