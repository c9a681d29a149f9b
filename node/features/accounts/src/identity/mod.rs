//! The administration of identity sources: listing and testing them, looking up users, and moving accounts and groups
//! between them. Log-ins are in `auth::outside`.

pub mod harbor_settings;
mod linking;
mod lookup;
pub(crate) mod test;

use std::time::Duration;

use api_types::identity::{DirectoryRefreshResp, IdentitySourceResp};
use auth::Authenticator;
use auth::external::{LoginFailure, RefreshOutcome};
use auth::ldap::LdapFailure;
use auth::policy::AdminPermit;
use model::{ModelError, ModelSnapshot, source_kind};
use protocol::record::governed::{LdapDirectory, SourceId};

use crate::Accounts;

/// The failure of a request about a source.
#[derive(Debug, thiserror::Error)]
pub enum SourceRequestError {
    /// The source gave no usable response.
    #[error("{0}")]
    Unavailable(String),
    /// The request is wrong or not allowed.
    #[error(transparent)]
    Directory(#[from] ModelError),
}

impl From<LdapFailure> for SourceRequestError {
    fn from(failure: LdapFailure) -> Self {
        Self::Unavailable(failure.0)
    }
}

/// Returns the advice for a site that can't query a directory.
fn lacks_password(directory: &LdapDirectory) -> String {
    if directory.bind_dn.is_empty() {
        return format!("only authorities ask ldap/{}, because it has no search account: use --site", directory.name);
    }
    format!(
        "this site has no password for the search account: `portolan identity directory edit {} --bind-password-file \
         FILE`, or use --site with an authority that has it",
        directory.name
    )
}

/// The state of a source that answered the last request.
pub(crate) const ANSWERS: &str = "answers";

impl Accounts {
    /// Lists all sources, with their reachability from this site.
    pub fn identity_sources(&self, _permit: &AdminPermit) -> Vec<IdentitySourceResp> {
        self.source_states()
    }

    /// The same list, for the node's own monitoring.
    pub fn source_states(&self) -> Vec<IdentitySourceResp> {
        let auth = &self.authenticator;
        let listed = |snapshot: &ModelSnapshot, source: SourceId| {
            let (name, disabled) = snapshot.source_state(source).unwrap_or_default();
            let (SourceId::Ldap(id) | SourceId::Oidc(id)) = source;
            IdentitySourceResp {
                source: snapshot.source_label(source),
                kind: source_kind(source).into(),
                id: id.into(),
                name: name.into(),
                disabled,
                people: snapshot.users_of(source).count() as u64,
                groups: snapshot.groups().filter(|group| group.is.outside.is_some_and(|it| it.source == source)).count()
                    as u64,
                state: if disabled { "disabled" } else { "enabled" }.into(),
                has_problem: false,
                refresh_time: None,
            }
        };
        let all: Vec<_> =
            self.model.read(|snapshot| snapshot.source_ids().map(|it| (it, listed(snapshot, it))).collect());
        let mut sources = Vec::new();
        for (source, mut shown) in all {
            if let Some(directory) = self.directory_of(source).filter(|directory| !directory.disabled) {
                let contact = auth.directory_contact(directory.id);
                shown.refresh_time = contact.refreshed.map(|at| api_types::Time::at(Duration::from_millis(at.0)));
                (shown.has_problem, shown.state) =
                    match (auth.search_password(&directory), contact.failure.or(contact.refresh_failure)) {
                        (None, _) if self.model.may_govern() => (true, lacks_password(&directory)),
                        (None, _) => (false, "asked through an authority".into()),
                        (Some(_), Some(why)) => (true, why),
                        (Some(_), None) if contact.tried.is_some() => (false, ANSWERS.into()),
                        (Some(_), None) => (false, "not asked yet".into()),
                    };
            }
            if let (SourceId::Oidc(id), false) = (source, shown.disabled) {
                (shown.has_problem, shown.state) = self.provider_state(id);
            }
            sources.push(shown);
        }
        sources
    }

    fn directory_of(&self, source: SourceId) -> Option<LdapDirectory> {
        let SourceId::Ldap(id) = source else { return None };
        self.model.read(|snapshot| snapshot.ldap_directory(id).cloned())
    }

    /// Reads all users of a directory now.
    pub async fn refresh_directory(
        &self,
        _permit: &AdminPermit,
        auth: &Authenticator,
        id: u32,
    ) -> Result<DirectoryRefreshResp, SourceRequestError> {
        let directory = self.directory_of(SourceId::Ldap(id)).ok_or(ModelError::Absent("directory"))?;
        if !self.model.may_govern() {
            return Err(ModelError::NotHere.into());
        }
        if directory.disabled {
            return Err(ModelError::Invalid(format!("ldap/{} is disabled", directory.name)).into());
        }
        match auth.refresh_directory(&directory).await {
            Ok(RefreshOutcome { read, changed, refused, failed }) => {
                Ok(DirectoryRefreshResp { read, changed, refused, failed })
            }
            Err(LoginFailure::Refused(why) | LoginFailure::Unavailable(why)) => {
                Err(SourceRequestError::Unavailable(why))
            }
        }
    }
}
