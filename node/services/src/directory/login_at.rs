//! At which sites a person logs in, where that does not follow from the roles they have. Decides only; the book owns
//! what is said.
//!
//! It stands beside the account, as a setting of the whole mesh: sites of earlier versions read accounts as they did,
//! and go by the default.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::Timestamp;
use protocol::record::RecordKind;
use protocol::record::governed::SettingValue;
use protocol::record::value::Value;
use protocol::view::Topic;
use serde::{Deserialize, Serialize};

use super::book::DirectorySnapshot;
use super::draft::{DirectoryDraft, Told};
use super::{DirectoryError, UserEntry};
use storage::meta::GovernedKind;

/// What the names of these settings begin with. There is a `/` in no other, and in the name of no user.
const PREFIX: &str = "login_at/";

/// Most sites and labels that are named of one person.
const MOST: usize = 32;

/// Longest name of a site, of a label, and of its value: as the mesh has them.
const MAX_WORD: usize = 63;

/// Some sites: by their names, and by labels they have, `NAME=VALUE`. A site is one of them when any of this is true of
/// it.
pub type SiteSelector = BTreeSet<String>;

/// What is said of a person.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct LoginAt {
    /// When the account was made: a name may have been another's before.
    created: Timestamp,
    sites: SiteSelector,
}

/// What is said of people, by their names; `None`: something that this version can't read.
#[derive(Clone, Debug, Default)]
pub(super) struct Logins(BTreeMap<Arc<str>, Option<LoginAt>>);

impl Logins {
    /// The person whom a setting of this name is about.
    pub(super) fn whose(setting: &str) -> Option<&str> {
        setting.strip_prefix(PREFIX)
    }

    /// Takes in what is in force of a person.
    pub(super) fn take(&mut self, name: &str, value: Option<Value>) {
        let Some(Value::Configured(SettingValue { value })) = value else {
            self.0.remove(name);
            return;
        };
        let said = serde_json::from_str(&value).ok().filter(|said: &LoginAt| said.sites.len() <= MOST);
        self.0.insert(name.into(), said);
    }
}

impl DirectorySnapshot {
    /// The sites at which a person logs in; `None`: nothing is said of it, so it follows from their roles.
    #[must_use]
    pub fn login_at(&self, user: &UserEntry) -> Option<&SiteSelector> {
        static NOWHERE: SiteSelector = SiteSelector::new();
        match self.logins.0.get(&user.name)? {
            Some(said) => Some(&said.sites).filter(|_| said.created == user.is.created),
            // The stricter, until this site has the version that knows.
            None => Some(&NOWHERE),
        }
    }

    /// The people of whom it is said where they log in.
    pub(super) fn told_where(&self) -> impl Iterator<Item = (&UserEntry, &SiteSelector)> {
        let users = self.logins.0.keys().filter_map(|name| self.user(name));
        users.filter_map(|user| Some((user, self.login_at(user)?)))
    }
}

impl DirectoryDraft<'_> {
    /// Says at which sites a person logs in, beside those that administer the mesh; with none, it follows from their
    /// roles again. Unless there are only more of them than before, all log-ins end: some may have been elsewhere.
    ///
    /// # Errors
    /// [`DirectoryError::Invalid`], [`DirectoryError::Absent`].
    pub fn set_login_at(&mut self, id: u32, sites: &SiteSelector) -> Result<(), DirectoryError> {
        #[derive(Serialize)]
        struct Shown<'a> {
            login_at: Option<&'a SiteSelector>,
        }
        check(sites)?;
        let user = self.book.user_by_id(id).ok_or(DirectoryError::Absent("user"))?;
        let (before, after) = (self.book.login_at(user), Some(sites).filter(|sites| !sites.is_empty()));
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

    /// Forgets where a person logged in whose account ends.
    pub(super) fn forget_login_at(&mut self, name: &str) {
        if self.book.logins.0.contains_key(name) {
            self.delete(self.login_topic(name));
        }
    }

    fn login_topic(&self, name: &str) -> Topic {
        self.mesh_wide(RecordKind::CONFIGURATION, &format!("{PREFIX}{name}"))
    }
}

fn check(sites: &SiteSelector) -> Result<(), DirectoryError> {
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
    Err(DirectoryError::Invalid(format!(
        "login_at takes at most {MOST} site names or NAME=VALUE labels, each of 1 to {MAX_WORD} letters, \
         digits and -_.:/"
    )))
}
