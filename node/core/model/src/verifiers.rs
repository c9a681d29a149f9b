//! Distribution of password verifiers to other sites: which users may log in at a site, which verifiers are missing
//! here, and the ingest of verifiers from other sites. The store holds the rows.
//!
//! A user's record commits to exactly one verifier by its hash. So a site that passes it on can neither substitute
//! another nor restore an old one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::Timestamp;
use protocol::record::ScopeId;
use protocol::record::governed::{Entity, commitment};
use serde::{Deserialize, Serialize};
use storage::meta::MetaError;

use crate::users::{VERIFIERS, verifier_name};
use crate::{Model, ModelError, ModelSnapshot, SiteSelector, UserEntry};

/// The identifier of an account and its password in requests between sites.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Account {
    /// Its name.
    pub name: String,
    /// Its creation time, because the name may have belonged to another account before.
    pub created: Timestamp,
    /// The hash of the verifier, as in its record.
    pub said: [u8; 32],
}

impl Account {
    fn of(user: &UserEntry) -> Option<Self> {
        Some(Self { name: user.name.to_string(), created: user.is.created, said: user.is.verifier? })
    }

    /// Returns the user, if this is still their account and their password.
    fn find<'b>(&self, snapshot: &'b ModelSnapshot) -> Option<&'b UserEntry> {
        snapshot.user(&self.name).filter(|user| user.is.created == self.created && user.is.verifier == Some(self.said))
    }
}

/// The properties of a site that determine who may log in there.
pub trait VerifierHolder {
    /// Whether it is in the mesh at present.
    fn is_in(&self) -> bool;

    /// Whether it administers the mesh.
    fn administers(&self) -> bool;

    /// Whether it may hold a project's content.
    fn holds(&self, scope: &ScopeId) -> bool;

    /// Whether it matches the selector.
    fn is_one_of(&self, sites: &SiteSelector) -> bool;
}

impl ModelSnapshot {
    /// Returns the users who may log in at a site, by the keys of their verifiers. A site that administers the mesh
    /// gets everybody, because actions taken elsewhere are verified there. Any other site gets the users whose explicit
    /// list selects it and, of users without a list, those with a role in a project that it may hold, except system
    /// administrators.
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
        let mut users = self.logs_in_at(site);
        users.retain(|_, user| user.is.outside.is_none() || user.is.verifier.is_some());
        users
    }

    /// Whether a user may log in at a site.
    #[must_use]
    pub fn may_log_in_at(&self, site: &impl VerifierHolder, user: &UserEntry) -> bool {
        !site.is_in() || self.logs_in_at(site).contains_key(&verifier_name(&user.name, &user.is))
    }
}

impl Model {
    /// Returns the accounts that may log in here but whose verifiers are missing, and deletes the verifiers that this
    /// site no longer needs. A site outside the mesh lacks nothing and deletes nothing: it receives no accounts, and
    /// its users log in as before.
    pub async fn lacking(self: &Arc<Self>, here: &(impl VerifierHolder + Sync)) -> Result<Vec<Account>, ModelError> {
        if !here.is_in() {
            return Ok(Vec::new());
        }
        let kept = BTreeMap::from_iter(VERIFIERS.list(self.store.meta(), "")?);
        let wanted = self.read(|snapshot| snapshot.verifiers_at(here));
        if kept.keys().any(|name| !wanted.contains_key(name)) {
            let act = self.own_context("log-ins");
            let forget = self.settle(&act, |draft| {
                // Uses the current snapshot, which includes accounts created meanwhile.
                let wanted = draft.snapshot.verifiers_at(here);
                kept.keys()
                    .filter(|name| !wanted.contains_key(*name))
                    .for_each(|name| draft.keep(VERIFIERS.removal(name)));
                Ok::<_, ModelError>(())
            });
            forget.await?;
        }
        let is_here = |name: &String, user: &UserEntry| kept.get(name).is_some_and(|kept| user.is.is_checked_by(kept));
        let lacking = wanted.iter().filter(|(name, user)| !is_here(name, user));
        Ok(lacking.filter_map(|(_, user)| Account::of(user)).collect())
    }

    /// Returns the accounts in `asked` that may log in at a site.
    #[must_use]
    pub fn known_at(&self, site: &impl VerifierHolder, asked: &[Account]) -> BTreeSet<Account> {
        self.read(|snapshot| {
            let there = snapshot.logs_in_at(site);
            let is_there = |user: &UserEntry| there.contains_key(&verifier_name(&user.name, &user.is));
            asked.iter().filter(|account| account.find(snapshot).is_some_and(is_there)).cloned().collect()
        })
    }

    /// Returns the local verifiers of these accounts, in order, where present.
    pub fn verifiers(&self, asked: &[Account]) -> Result<Vec<Option<Vec<u8>>>, MetaError> {
        let mut found = Vec::with_capacity(asked.len());
        for account in asked {
            let user = self.read(|snapshot| account.find(snapshot).cloned());
            found.push(match user {
                Some(user) => self.verifier(&user)?,
                None => None,
            });
        }
        Ok(found)
    }

    /// Stores verifiers received from another site, except those that do not match the accounts' records. Returns the
    /// number stored.
    pub async fn take_verifiers(self: &Arc<Self>, received: &[(Account, Vec<u8>)]) -> Result<usize, ModelError> {
        let act = self.own_context("log-ins");
        let take = self.settle(&act, |draft| {
            let mut taken = 0;
            for (account, verifier) in
                received.iter().filter(|(account, verifier)| commitment(verifier) == account.said)
            {
                if let Some(user) = account.find(draft.snapshot) {
                    draft.keep(VERIFIERS.row(verifier_name(&user.name, &user.is), verifier));
                    taken += 1;
                }
            }
            Ok(taken)
        });
        take.await
    }
}
