//! Explicit lists of the sites at which a user may log in, overriding what follows from their roles. Decision logic
//! only; the snapshot owns the lists.
//!
//! A list is stored beside the account as a mesh-wide setting, so sites of earlier versions can still read accounts,
//! and apply the default.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::Timestamp;
use protocol::record::RecordKind;
use protocol::record::governed::SettingValue;
use protocol::record::value::Value;
use protocol::view::Topic;
use serde::{Deserialize, Serialize};
use storage::meta::GovernedKind;

use crate::draft::{ModelTransaction, Told};
use crate::snapshot::ModelSnapshot;
use crate::{ModelError, UserEntry};

/// The prefix of these settings' names. No other setting and no user name contains a `/`.
const PREFIX: &str = "login_at/";

/// The most sites and labels listed for one user.
const MOST: usize = 32;

/// The maximum length of a site name, a label and its value, as in the mesh.
const MAX_WORD: usize = 63;

/// A set of sites, selected by name or by label (`NAME=VALUE`). A site matches if any entry does.
pub type SiteSelector = BTreeSet<String>;

/// The setting of one user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct LoginAt {
    /// The account's creation time, because the name may have belonged to another account before.
    created: Timestamp,
    sites: SiteSelector,
}

/// The settings by user name; `None` for one that this version can't parse.
#[derive(Clone, Debug, Default)]
pub(super) struct Logins(BTreeMap<Arc<str>, Option<LoginAt>>);

impl Logins {
    /// Returns the user to whom a setting of this name applies.
    pub(super) fn whose(setting: &str) -> Option<&str> {
        setting.strip_prefix(PREFIX)
    }

    /// Applies the current setting of a user.
    pub(super) fn take(&mut self, name: &str, value: Option<Value>) {
        let Some(Value::Configured(SettingValue { value })) = value else {
            self.0.remove(name);
            return;
        };
        let said = serde_json::from_str(&value).ok().filter(|said: &LoginAt| said.sites.len() <= MOST);
        self.0.insert(name.into(), said);
    }
}

impl ModelSnapshot {
    /// The sites at which a user may log in; `None` if unset, so that it follows from their roles.
    #[must_use]
    pub fn login_at(&self, user: &UserEntry) -> Option<&SiteSelector> {
        static NOWHERE: SiteSelector = SiteSelector::new();
        match self.logins.0.get(&user.name)? {
            Some(said) => Some(&said.sites).filter(|_| said.created == user.is.created),
            // Use the stricter choice until this site runs a version that can parse it.
            None => Some(&NOWHERE),
        }
    }

    /// The users with an explicit list of sites.
    pub(super) fn told_where(&self) -> impl Iterator<Item = (&UserEntry, &SiteSelector)> {
        let users = self.logins.0.keys().filter_map(|name| self.user(name));
        users.filter_map(|user| Some((user, self.login_at(user)?)))
    }
}

impl ModelTransaction<'_> {
    /// Sets the sites at which a user may log in, besides those that administer the mesh. An empty set restores the
    /// default, which follows from their roles. Unless sites are only added, all log-ins end, because some may have
    /// been at other sites.
    ///
    /// # Errors
    /// [`ModelError::Invalid`], [`ModelError::Absent`].
    pub fn set_login_at(&mut self, id: u32, sites: &SiteSelector) -> Result<(), ModelError> {
        #[derive(Serialize)]
        struct Shown<'a> {
            login_at: Option<&'a SiteSelector>,
        }
        check(sites)?;
        let user = self.snapshot.user_by_id(id).ok_or(ModelError::Absent("user"))?;
        let (before, after) = (self.snapshot.login_at(user), Some(sites).filter(|sites| !sites.is_empty()));
        if before == after {
            return Ok(());
        }
        let (kind, name, [was, is]) =
            (GovernedKind::User, &*user.name, [before, after].map(|login_at| Shown { login_at }));
        self.tell(&Told { kind, name, project: None, before: Some(&was), after: Some(&is) });
        match after {
            Some(sites) => {
                let said = LoginAt { created: user.is.created, sites: sites.clone() };
                let value = serde_json::json!(said).to_string();
                self.put(self.login_topic(name), &Value::Configured(SettingValue { value }));
            }
            None => self.delete(self.login_topic(name)),
        }
        if before.zip(after).is_some_and(|(before, after)| before.is_subset(after)) {
            return Ok(());
        }
        self.end_log_ins(id)
    }

    /// Removes the setting of a deleted account.
    pub(super) fn forget_login_at(&mut self, name: &str) {
        if self.snapshot.logins.0.contains_key(name) {
            self.delete(self.login_topic(name));
        }
    }

    fn login_topic(&self, name: &str) -> Topic {
        self.mesh_wide(RecordKind::CONFIGURATION, &format!("{PREFIX}{name}"))
    }
}

fn check(sites: &SiteSelector) -> Result<(), ModelError> {
    let is_word = |text: &str| {
        (1..=MAX_WORD).contains(&text.len()) && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.:/".contains(c))
    };
    let is_one = |site: &String| match site.split_once('=') {
        Some((label, value)) => is_word(label) && is_word(value),
        None => is_word(site),
    };
    if sites.len() <= MOST && sites.iter().all(is_one) {
        return Ok(());
    }
    Err(ModelError::Invalid(format!(
        "login_at takes at most {MOST} site names or NAME=VALUE labels, each of 1 to {MAX_WORD} letters, \
         digits and -_.:/"
    )))
}
