//! How passwords are checked beyond the site where they were set: who may log in where, what of that is missing here, and
//! the way in for what other sites say. The rows are the store's; no state of its own.
//!
//! A person's record names the one way in which the password is checked, by a hash. So whoever hands it on can neither put
//! another in its place nor bring an old one back.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::Timestamp;
use protocol::record::ScopeId;
use protocol::record::governed::{Entity, commitment};
use serde::{Deserialize, Serialize};

use super::people::{VERIFIER, verifier_name};
use super::{Directory, DirectoryError, DirectorySnapshot, SiteSelector, UserEntry};
use storage::meta::MetaError;

/// A person's account as sites speak of it when they speak of its password.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Account {
    /// Its name.
    pub name: String,
    /// When it was made: a name may have been another's before.
    pub created: Timestamp,
    /// What its record says of how the password is checked.
    pub said: [u8; 32],
}

impl Account {
    fn of(user: &UserEntry) -> Option<Self> {
        Some(Self { name: user.name.to_string(), created: user.is.created, said: user.is.verifier? })
    }

    /// The person, as long as this is their account and their password.
    fn find<'b>(&self, book: &'b DirectorySnapshot) -> Option<&'b UserEntry> {
        book.user(&self.name).filter(|user| user.is.created == self.created && user.is.verifier == Some(self.said))
    }
}

/// What a site is and may do, as far as it decides who logs in there.
pub trait VerifierHolder {
    /// Whether it is in the mesh at present.
    fn is_in(&self) -> bool;

    /// Whether it administers the mesh.
    fn administers(&self) -> bool;

    /// Whether it may hold what is in a project.
    fn holds(&self, scope: &ScopeId) -> bool;

    /// Whether it is one of these.
    fn is_one_of(&self, sites: &SiteSelector) -> bool;
}

impl DirectorySnapshot {
    /// The people who may log in at a site, by where their verifiers are kept: everybody at one that administers the mesh,
    /// for what people do elsewhere is proven there; at any other those who are to log in there, as far as that is said of
    /// them, and of all others those with a role in a project that it may hold, but nobody who administers the system.
    pub(super) fn logs_in_at(&self, site: &impl VerifierHolder) -> BTreeMap<String, UserEntry> {
        let named = |user: &UserEntry| (verifier_name(&user.name, &user.is), Arc::clone(user));
        if site.administers() {
            return self.users().map(named).collect();
        }
        let (mut people, mut groups) = (BTreeSet::new(), BTreeSet::new());
        for project in self.projects().filter(|project| site.holds(&project.scope)) {
            for (key, _) in self.members(&project.scope) {
                match key.entity {
                    Entity::User(id) => drop(people.insert(id)),
                    Entity::Group(id) => drop(groups.insert(id)),
                }
            }
        }
        people.extend(self.members_of_groups(&groups));
        let users = people.into_iter().filter_map(|id| self.user_by_id(id));
        let by_role = users.filter(|user| !user.is.administrator && self.login_at(user).is_none());
        let by_name = self.told_where().filter(|(_, sites)| site.is_one_of(sites)).map(|(user, _)| user);
        by_role.chain(by_name).map(named).collect()
    }

    /// Those of them who have a password.
    fn verifiers_at(&self, site: &impl VerifierHolder) -> BTreeMap<String, UserEntry> {
        let mut people = self.logs_in_at(site);
        people.retain(|_, user| user.is.outside.is_none() || user.is.verifier.is_some());
        people
    }

    /// Whether a person may log in at a site.
    #[must_use]
    pub fn may_log_in_at(&self, site: &impl VerifierHolder, user: &UserEntry) -> bool {
        !site.is_in() || self.logs_in_at(site).contains_key(&verifier_name(&user.name, &user.is))
    }
}

impl Directory {
    /// The accounts whose people may log in here and can't yet. Forgets how the passwords of others are checked, of whom
    /// this site had to know before. One that is not in the mesh (any more) lacks nothing and forgets nothing: it is told of
    /// nobody, and its people log in as before.
    pub async fn lacking(
        self: &Arc<Self>,
        here: &(impl VerifierHolder + Sync),
    ) -> Result<Vec<Account>, DirectoryError> {
        if !here.is_in() {
            return Ok(Vec::new());
        }
        let kept = self.store.meta().locals(VERIFIER.into()).await?;
        let kept: BTreeMap<String, Vec<u8>> =
            kept.into_iter().map(|(name, kept)| (format!("{VERIFIER}{name}"), kept)).collect();
        let wanted = self.read(|book| book.verifiers_at(here));
        if kept.keys().any(|name| !wanted.contains_key(name)) {
            let act = self.own_act("log-ins");
            let forget = self.settle(&act, |draft| {
                // As the book is then: an account that was made meanwhile is in it.
                let wanted = draft.book.verifiers_at(here);
                kept.keys().filter(|name| !wanted.contains_key(*name)).for_each(|name| draft.keep(name.clone(), None));
                Ok::<_, DirectoryError>(())
            });
            forget.await?;
        }
        let is_here = |name: &String, user: &UserEntry| kept.get(name).is_some_and(|kept| user.is.is_checked_by(kept));
        let lacking = wanted.iter().filter(|(name, user)| !is_here(name, user));
        Ok(lacking.filter_map(|(_, user)| Account::of(user)).collect())
    }

    /// Those of `asked` whose people may log in at a site.
    #[must_use]
    pub fn known_at(&self, site: &impl VerifierHolder, asked: &[Account]) -> BTreeSet<Account> {
        self.read(|book| {
            let there = book.logs_in_at(site);
            let is_there = |user: &UserEntry| there.contains_key(&verifier_name(&user.name, &user.is));
            asked.iter().filter(|account| account.find(book).is_some_and(is_there)).cloned().collect()
        })
    }

    /// How the passwords of these accounts are checked, as far as that is here, in their order.
    pub async fn verifiers(&self, asked: &[Account]) -> Result<Vec<Option<Vec<u8>>>, MetaError> {
        let mut found = Vec::with_capacity(asked.len());
        for account in asked {
            let user = self.read(|book| account.find(book).cloned());
            found.push(match user {
                Some(user) => self.verifier(&user).await?,
                None => None,
            });
        }
        Ok(found)
    }

    /// Takes in how passwords are checked, as another site says. What the records of the accounts do not name is left out:
    /// gives back how much of it was kept.
    pub async fn take_verifiers(self: &Arc<Self>, heard: &[(Account, Vec<u8>)]) -> Result<usize, DirectoryError> {
        let act = self.own_act("log-ins");
        let take = self.settle(&act, |draft| {
            let mut taken = 0;
            for (account, verifier) in heard.iter().filter(|(account, verifier)| commitment(verifier) == account.said) {
                if let Some(user) = account.find(draft.book) {
                    draft.keep(verifier_name(&user.name, &user.is), Some(verifier.clone()));
                    taken += 1;
                }
            }
            Ok(taken)
        });
        take.await
    }
}
