//! Moving accounts and groups between sources, and creating groups that belong to one.

use std::sync::Arc;

use api_types::identity::{GroupLinkReq, UserLinkReq};
use api_types::users::UserGroupReq;
use auth::policy::{AdminPermit, SystemPermit, recheck_admin_permit};
use auth::{Authenticator, ClientSecret, check_rules};
use model::{AccountLink, LDAP_GROUP, ModelError};
use protocol::record::governed::SourceId;
use resources::invalid;

use super::SourceRequestError;
use super::lookup::ask;
use crate::Accounts;
use crate::users::{RequestOrigin, UserError};

fn filled(text: Option<&String>) -> Option<&str> {
    text.map(|text| text.trim()).filter(|text| !text.is_empty())
}

impl Accounts {
    /// Moves an account to a source, or makes it local. Whoever logs in there gets its roles, so only administrators may.
    pub async fn link_user(
        &self,
        permit: &AdminPermit,
        id: u32,
        wanted: &UserLinkReq,
        asker: RequestOrigin<'_>,
    ) -> Result<(), UserError> {
        if !self.model.may_govern() {
            return Err(ModelError::NotHere.into());
        }
        let user = self.model.read(|snapshot| snapshot.user_by_id(id).cloned()).ok_or(ModelError::Absent("user"))?;
        let act = self.audit.act(permit.actor(), asker.request);
        let Some(source) = self.model.read(|snapshot| snapshot.source_or_local(&wanted.source))? else {
            let password = wanted.password.as_ref().ok_or_else(|| invalid("a local account needs a password"))?;
            let password = ClientSecret::new(password.reveal());
            check_rules(&password)?;
            let verifier = asker.auth.new_verifier(&password, asker.tenant).await?;
            let unlink = self.model.change(&act, |draft| {
                recheck_admin_permit(draft.snapshot, permit)?;
                draft.unlink_user(id, verifier.clone())
            });
            return Ok(unlink.await?);
        };
        if wanted.password.is_some() {
            return Err(invalid("only a local account takes a password").into());
        }
        let present = user.is.outside.as_ref().map_or(&*user.name, |external| &external.login);
        let login = filled(wanted.name.as_ref()).unwrap_or(present).to_owned();
        let mut link =
            AccountLink { source, subject: filled(wanted.id.as_ref()).unwrap_or_default().to_owned(), login };
        let model = self.directory_of(source).filter(|model| !model.disabled);
        if let Some(model) = model.as_ref().filter(|_| link.subject.is_empty()) {
            let login = link.login.clone();
            match ask(asker.auth, model, |mut session| async move { session.user_called(&login).await }).await {
                Ok(Some(person)) => (link.subject, link.login) = (person.subject, person.login),
                Ok(None) => {
                    let why = format!("ldap/{} has nobody called {}: give their name there", model.name, link.login);
                    return Err(invalid(why).into());
                }
                // The next refresh or log-in finds the id.
                Err(why) => tracing::info!(%why, "an account is linked by name, because its directory can't be asked"),
            }
        }
        let change = self.model.change(&act, |draft| {
            recheck_admin_permit(draft.snapshot, permit)?;
            draft.link_user(id, &link)
        });
        change.await?;
        if let Some(model) = model.filter(|_| !link.subject.is_empty()) {
            let linked = self.model.read(|snapshot| snapshot.user_by_id(id).cloned()).into_iter().collect();
            // Fetch the groups. If this fails, the next refresh or log-in fetches them.
            drop(asker.auth.refresh_users(&model, linked).await);
        }
        Ok(())
    }

    /// Maps a group to a group of a source, or makes it local.
    pub async fn link_group(
        &self,
        permit: &AdminPermit,
        auth: &Authenticator,
        (id, wanted): (u32, &GroupLinkReq),
        request: &Arc<str>,
    ) -> Result<(), SourceRequestError> {
        if !self.model.may_govern() {
            return Err(ModelError::NotHere.into());
        }
        let group = self.model.read(|snapshot| snapshot.group_by_id(id).cloned()).ok_or(ModelError::Absent("group"))?;
        let to = match self.model.read(|snapshot| snapshot.source_or_local(&wanted.source))? {
            Some(source) => {
                let has_dn = matches!(source, SourceId::Ldap(_)) && group.is.origin == LDAP_GROUP;
                let own = if has_dn { group.is.dn.as_str() } else { &*group.name };
                Some((
                    source,
                    self.full_group_name(auth, source, filled(wanted.source_group.as_ref()).unwrap_or(own)).await?,
                ))
            }
            None => None,
        };
        let act = self.audit.act(permit.actor(), request);
        let change = self.model.change(&act, |draft| {
            recheck_admin_permit(draft.snapshot, permit)?;
            draft.link_group(id, to.as_ref().map(|(source, name)| (*source, name.as_str())))
        });
        Ok(change.await?)
    }

    /// Creates a group, of a source if the request names or implies one. Returns its id.
    #[base::boxed]
    pub async fn create_any_group(
        &self,
        permit: &SystemPermit,
        auth: &Authenticator,
        wanted: &UserGroupReq,
        request: &Arc<str>,
    ) -> Result<u32, SourceRequestError> {
        if !self.model.may_govern() {
            return Err(ModelError::NotHere.into());
        }
        let (name, dn) = (wanted.group_name.as_deref().unwrap_or_default(), filled(wanted.ldap_group_dn.as_ref()));
        // An invalid group type is rejected as such.
        let origin = wanted.group_type.and_then(|kind| u8::try_from(kind).ok()).unwrap_or_default();
        let theirs = filled(wanted.source_group.as_ref()).or(dn).unwrap_or(name);
        let source = self.model.read(|snapshot| match filled(wanted.source.as_ref()) {
            Some(source) => snapshot.source_or_local(source),
            None => snapshot.implied_source(origin, theirs),
        })?;
        let Some(source) = source else {
            if filled(wanted.source_group.as_ref()).is_some() {
                return Err(invalid("source_group needs a source").into());
            }
            return Ok(self.create_group(permit, name, (origin, dn.unwrap_or_default()), request).await?);
        };
        let theirs = self.full_group_name(auth, source, theirs).await?;
        // Harbor's clients may give only the distinguished name.
        let name = if name.is_empty() { &theirs } else { name };
        let act = self.audit.act(permit.actor(), request);
        Ok(self.model.change(&act, |draft| draft.create_external_group(name, source, &theirs)).await?)
    }

    /// Returns a group's full name at its source. A short name is resolved to a distinguished name in the directory.
    async fn full_group_name(
        &self,
        auth: &Authenticator,
        source: SourceId,
        name: &str,
    ) -> Result<String, SourceRequestError> {
        let is_short = !name.is_empty() && !name.contains('=');
        let Some(model) = self.directory_of(source).filter(|_| is_short) else { return Ok(name.to_owned()) };
        let short = name.to_owned();
        let found = ask(auth, &model, |mut session| async move { session.groups_called(&short, true, 2).await }).await;
        let found = found.map_err(|why| {
            SourceRequestError::Unavailable(format!(
                "the group {name} can't be looked up, so give its distinguished name: {why}"
            ))
        })?;
        match &found[..] {
            [group] => Ok(group.dn.clone()),
            [] => Err(invalid(format!("ldap/{} has no group called {name}", model.name)).into()),
            [one, other, ..] => {
                Err(invalid(format!("{name} means both {} and {}: give the distinguished name", one.dn, other.dn))
                    .into())
            }
        }
    }
}
