//! Creating, listing and deleting access keys.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use api_types::access_keys::{AccessKeyCreated, AccessKeyInfo, AccessKeyReq};
use auth::policy::{KeyPermit, UserPermit, rights};
use auth::{ClientSecret, PrincipalKind, SHORTEST_KEY, new_access_key, robot_secret_kept};
use model::{ModelError, ModelSnapshot, ModelTransaction, UserEntry};
use protocol::record::ScopeId;
use protocol::record::governed::{AccessKey, KeyAccess, SourceId};
use resources::{invalid, read_period};

use crate::Accounts;

pub(super) const DAY: Duration = Duration::from_secs(86_400);
const DEFAULT_DAYS: u32 = 90;
const MOST_DAYS: u32 = 366;
/// The most projects that one key names.
const MAX_PROJECTS: usize = 100;
/// The name of the key that is Harbor's CLI secret.
const CLI_SECRET: &str = "cli-secret";

const WORDS: [(KeyAccess, &str); 5] = [
    (KeyAccess::Pull, "pull"),
    (KeyAccess::Push, "push"),
    (KeyAccess::Delete, "delete"),
    (KeyAccess::Api, "api"),
    (KeyAccess::Session, "session"),
];

/// Whether a response may name the project with this scope.
type MayName<'a> = &'a (dyn Fn(Option<&ScopeId>) -> bool + Sync);

fn account(snapshot: &ModelSnapshot, user: u32) -> Result<&UserEntry, ModelError> {
    snapshot.user_by_id(user).ok_or(ModelError::Absent("user"))
}

fn read_access(word: Option<&str>) -> Result<KeyAccess, ModelError> {
    let Some(word) = word else { return Ok(KeyAccess::Push) };
    let found = WORDS.iter().find(|(access, known)| *access < KeyAccess::Session && known.eq_ignore_ascii_case(word));
    found
        .map(|(access, _)| *access)
        .ok_or_else(|| invalid(format!("access must be pull, push, delete or api, not {word:?}")))
}

fn read_life(text: Option<&str>) -> Result<Duration, ModelError> {
    let Some(text) = text else { return Ok(DAY * DEFAULT_DAYS) };
    let life = Duration::from_secs(read_period("expires_in", text)?);
    if life.is_zero() || life > DAY * MOST_DAYS {
        return Err(invalid(format!("every key expires: expires_in must be from 1s to {MOST_DAYS}d")));
    }
    Ok(life)
}

/// Resolves project names to scopes. A project hidden from the owner is rejected like a missing one.
fn read_projects(
    snapshot: &ModelSnapshot,
    owner: u32,
    names: &[String],
    may_name: MayName<'_>,
) -> Result<BTreeSet<ScopeId>, ModelError> {
    if names.len() > MAX_PROJECTS {
        return Err(invalid(format!("a key may name at most {MAX_PROJECTS} projects: name none for all")));
    }
    let scope = |name: &String| {
        let project = name.parse().ok().and_then(|name| snapshot.project(&name));
        let known = project
            .filter(|it| rights::knows_of(snapshot, PrincipalKind::User(owner), it) && may_name(Some(&it.scope)));
        known
            .map(|it| it.scope)
            .ok_or_else(|| invalid(format!("there is no project {name:?} that this account can see")))
    };
    names.iter().map(scope).collect()
}

/// A key before it is stored.
#[derive(Debug)]
pub(super) struct NewKey {
    pub(super) name: String,
    pub(super) access: KeyAccess,
    pub(super) life: Duration,
    pub(super) secret: ClientSecret,
}

impl NewKey {
    pub(super) fn store(
        &self,
        draft: &mut ModelTransaction<'_>,
        owner: u32,
        (projects, replaces): (BTreeSet<ScopeId>, bool),
    ) -> Result<AccessKeyCreated, ModelError> {
        let (user, name, expires) = (account(draft.snapshot, owner)?, self.name.clone(), draft.now.plus(self.life));
        let (secret, access) = (robot_secret_kept(&self.secret), self.access);
        let key = AccessKey { name: name.clone(), secret, access, projects, expires, ..AccessKey::default() };
        let id = draft.create_access_key(user, key, replaces)?;
        let (username, secret) = (user.name.to_string(), self.secret.reveal().to_owned());
        Ok(AccessKeyCreated { id, name, username, secret, expires_at: api_types::time(expires) })
    }
}

impl Accounts {
    /// Lists a user's keys.
    ///
    /// # Errors
    /// `ModelError::Absent`.
    pub fn access_keys(&self, permit: &UserPermit, may_name: MayName<'_>) -> Result<Vec<AccessKeyInfo>, ModelError> {
        self.model.read(|snapshot| {
            let project = |scope: &ScopeId| {
                let project = snapshot.project_of(scope).filter(|_| may_name(Some(scope)));
                project.map_or_else(|| "(unknown)".to_owned(), |project| project.name.to_string())
            };
            let keys = snapshot.access_keys_of(account(snapshot, permit.user())?).map(|(id, key)| AccessKeyInfo {
                id: id.number,
                name: key.name.clone(),
                access: WORDS.iter().filter(|(access, _)| *access == key.access).map(|(_, word)| *word).collect(),
                projects: key.projects.iter().map(project).collect(),
                expires_at: api_types::time(key.expires),
                expired: key.expires <= self.clock.now(),
                creation_time: api_types::time(key.created),
            });
            Ok(keys.collect())
        })
    }

    /// Creates a key.
    pub async fn create_access_key(
        &self,
        permit: &KeyPermit,
        asked: &AccessKeyReq,
        may_name: MayName<'_>,
        request: &Arc<str>,
    ) -> Result<AccessKeyCreated, ModelError> {
        let (access, life) = (read_access(asked.access.as_deref())?, read_life(asked.expires_in.as_deref())?);
        if access == KeyAccess::Api && !asked.projects.is_empty() {
            return Err(invalid("a key for the API can't be limited to projects: use a robot of the project for that"));
        }
        let key = NewKey { name: asked.name.clone(), access, life, secret: new_access_key(&*self.entropy) };
        let create = |draft: &mut ModelTransaction<'_>| {
            let owner = permit.owner(draft.snapshot)?;
            let projects = read_projects(draft.snapshot, owner, &asked.projects, may_name)?;
            key.store(draft, owner, (projects, false))
        };
        self.model.change(&self.audit.act(permit.actor(), request), create).await
    }

    /// Deletes a key, which also invalidates the registry tokens issued for it.
    pub async fn delete_access_key(&self, permit: &UserPermit, id: u32, request: &Arc<str>) -> Result<(), ModelError> {
        let delete =
            |draft: &mut ModelTransaction<'_>| draft.delete_access_key(account(draft.snapshot, permit.user())?, id);
        self.model.change(&self.audit.act(permit.actor(), request), delete).await
    }

    /// Whether an account can have a CLI secret. As in Harbor, only OIDC users can.
    #[must_use]
    pub fn has_cli_secret(&self, permit: &UserPermit) -> bool {
        let source = self.model.read(|snapshot| Some(snapshot.user_by_id(permit.user())?.is.outside.as_ref()?.source));
        matches!(source, Some(SourceId::Oidc(_)))
    }

    /// Replaces the key that is Harbor's CLI secret.
    pub async fn set_cli_secret(
        &self,
        permit: &KeyPermit,
        secret: ClientSecret,
        request: &Arc<str>,
    ) -> Result<(), ModelError> {
        let key = NewKey { name: CLI_SECRET.into(), access: KeyAccess::Delete, life: DAY * MOST_DAYS, secret };
        let replace = |draft: &mut ModelTransaction<'_>| {
            let owner = permit.owner(draft.snapshot)?;
            if !(SHORTEST_KEY..=128).contains(&key.secret.reveal().len()) || key.secret.is_jwt() {
                return Err(invalid(format!(
                    "a CLI secret must have {SHORTEST_KEY} to 128 random characters, because every site stores its hash"
                )));
            }
            key.store(draft, owner, (BTreeSet::new(), true)).map(drop)
        };
        self.model.change(&self.audit.act(permit.actor(), request), replace).await
    }
}
