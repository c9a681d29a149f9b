//! The identity sources beside local accounts: their names, and whether they are in use.

use protocol::record::RecordKind;
use protocol::record::governed::{ExternalGroupKey, LdapDirectory, OidcProvider, SourceId};
use protocol::record::value::Value;

use crate::ModelError;
use crate::dn::{is_below, normal_dn};
use crate::snapshot::ModelSnapshot;

/// The source name that denotes local accounts.
pub const LOCAL_SOURCE: &str = "local";

/// The name of the provider that Harbor's `oidc_*` settings stand for.
pub const HARBOR_PROVIDER: &str = "harbor";

/// Harbor's `group_type` of a directory's group.
pub const LDAP_GROUP: u8 = 1;
/// Harbor's `group_type` that local groups get.
pub(super) const LOCAL_GROUP: u8 = 2;
/// Harbor's `group_type` of a provider's group.
pub const OIDC_GROUP: u8 = 3;

/// The word before the slash in the name of a source.
#[must_use]
pub const fn source_kind(source: SourceId) -> &'static str {
    match source {
        SourceId::Ldap(_) => "ldap",
        SourceId::Oidc(_) => "oidc",
    }
}

/// The key of a group as its source names it. Distinguished names are compared as a directory compares them.
#[must_use]
pub fn group_key(source: SourceId, name: &str) -> ExternalGroupKey {
    match source {
        SourceId::Ldap(_) => ExternalGroupKey::of(source, &normal_dn(name).unwrap_or_else(|| name.to_owned())),
        SourceId::Oidc(_) => ExternalGroupKey::of(source, name),
    }
}

impl ModelSnapshot {
    /// One directory.
    #[must_use]
    pub fn ldap_directory(&self, id: u32) -> Option<&LdapDirectory> {
        let Value::LdapDirectory(directory) = self.items().get(RecordKind::LDAP_DIRECTORY, None, id)? else {
            return None;
        };
        (directory.id == id).then_some(directory)
    }

    /// All directories, by id.
    pub fn ldap_directories(&self) -> impl Iterator<Item = &LdapDirectory> {
        self.items().ids(RecordKind::LDAP_DIRECTORY, None).filter_map(|id| self.ldap_directory(id))
    }

    /// One provider.
    #[must_use]
    pub fn oidc_provider(&self, id: u32) -> Option<&OidcProvider> {
        let Value::OidcProvider(provider) = self.items().get(RecordKind::OIDC_PROVIDER, None, id)? else { return None };
        (provider.id == id).then_some(provider)
    }

    /// All providers, by id.
    pub fn oidc_providers(&self) -> impl Iterator<Item = &OidcProvider> {
        self.items().ids(RecordKind::OIDC_PROVIDER, None).filter_map(|id| self.oidc_provider(id))
    }

    /// The provider that Harbor's settings stand for.
    #[must_use]
    pub fn harbor_provider(&self) -> Option<&OidcProvider> {
        self.oidc_providers().find(|provider| provider.name.eq_ignore_ascii_case(HARBOR_PROVIDER))
    }

    /// The provider that a client of Harbor means: that of its settings, or the only one.
    fn implied_provider(&self, group: &str) -> Result<Option<SourceId>, ModelError> {
        if self.harbor_provider().is_none() && self.oidc_providers().count() > 1 {
            return Err(ModelError::Invalid(format!(
                "there are several providers: create the group with a source, as in `portolan group create {group} \
                 --source oidc/PROVIDER`"
            )));
        }
        Ok(self.harbor_provider().or(self.oidc_providers().next()).map(|provider| SourceId::Oidc(provider.id)))
    }

    /// All sources.
    pub fn source_ids(&self) -> impl Iterator<Item = SourceId> {
        let directories = self.ldap_directories().map(|directory| SourceId::Ldap(directory.id));
        directories.chain(self.oidc_providers().map(|provider| SourceId::Oidc(provider.id)))
    }

    /// The name of a source, and whether it is disabled.
    #[must_use]
    pub fn source_state(&self, source: SourceId) -> Option<(&str, bool)> {
        match source {
            SourceId::Ldap(id) => self.ldap_directory(id).map(|directory| (&*directory.name, directory.disabled)),
            SourceId::Oidc(id) => self.oidc_provider(id).map(|provider| (&*provider.name, provider.disabled)),
        }
    }

    /// Whether a source exists and is enabled.
    #[must_use]
    pub fn is_source_open(&self, source: SourceId) -> bool {
        self.source_state(source).is_some_and(|(_, disabled)| !disabled)
    }

    /// A source's display name, such as `ldap/corp`.
    #[must_use]
    pub fn source_label(&self, source: SourceId) -> String {
        format!("{}/{}", source_kind(source), self.source_state(source).map_or("(deleted)", |(name, _)| name))
    }

    /// The source called `ldap/corp`, or `corp` if only one has that name.
    ///
    /// # Errors
    /// [`ModelError::Invalid`], with the names that exist.
    pub fn source_named(&self, text: &str) -> Result<SourceId, ModelError> {
        let is_meant = |source: &SourceId| {
            self.source_label(*source).eq_ignore_ascii_case(text)
                || self.source_state(*source).is_some_and(|(name, _)| name.eq_ignore_ascii_case(text))
        };
        if let [source] = self.source_ids().filter(is_meant).collect::<Vec<_>>()[..] {
            return Ok(source);
        }
        let all: Vec<_> = self.source_ids().map(|source| self.source_label(source)).collect();
        Err(ModelError::Invalid(if all.is_empty() {
            format!("there is no identity source {text:?}: add one with `portolan identity`")
        } else {
            format!("{text:?} does not name one identity source: choose from {}", all.join(", "))
        }))
    }

    /// The same, where `local` may be named too and gives `None`.
    ///
    /// # Errors
    /// As [`Self::source_named`].
    pub fn source_or_local(&self, text: &str) -> Result<Option<SourceId>, ModelError> {
        (!text.eq_ignore_ascii_case(LOCAL_SOURCE)).then(|| self.source_named(text)).transpose()
    }

    /// The source of a group that a client of Harbor describes by its type alone. `None`: it stays a local group.
    ///
    /// # Errors
    /// [`ModelError::Invalid`] when several directories could be meant.
    pub fn implied_source(&self, group_type: u8, name: &str) -> Result<Option<SourceId>, ModelError> {
        if group_type == OIDC_GROUP {
            return self.implied_provider(name);
        }
        if group_type != LDAP_GROUP {
            return Ok(None);
        }
        let mut directories: Vec<_> = self.ldap_directories().collect();
        if directories.len() > 1 {
            directories.retain(|directory| is_below(name, &crate::dn::group_base(directory)));
            if directories.len() != 1 {
                return Err(ModelError::Invalid(format!(
                    "{name} does not belong to exactly one of the directories: create the group with a source, as in \
                     `portolan group create NAME --source ldap/DIRECTORY --source-group DN`"
                )));
            }
        }
        Ok(directories.first().map(|directory| SourceId::Ldap(directory.id)))
    }

    /// Returns the reason that a source can't be deleted now. A disabled one can be: its users are already locked out.
    #[must_use]
    pub fn source_in_use(&self, source: SourceId, disabled: bool) -> Option<String> {
        let users = self.users_of(source).count();
        (users > 0 && !disabled).then(|| {
            format!(
                "{users} accounts log in through {}: move them with `portolan identity link`, or disable the source \
                 first",
                self.source_label(source)
            )
        })
    }
}
