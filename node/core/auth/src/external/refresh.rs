//! Periodic refresh of each directory's users by the authorities, so that changed groups, disabled accounts and changed
//! passwords take effect without a log-in. State: each directory's due time, in the refresh task.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::{ExternalUser, ModelError, UserEntry};
use protocol::record::governed::{ExternalAccount, LdapDirectory, SourceId, SourceRefusal};
use tokio::sync::mpsc;

use super::LoginFailure;
use crate::Authenticator;
use crate::ldap::{GroupParents, LdapFailure, LdapSession};

/// The interval between checks for due directories.
const TICK: Duration = Duration::from_secs(1);
/// The longest wait after a refresh that failed.
const RETRY: Duration = Duration::from_secs(30);
/// The number of consecutive unreadable users that fails a refresh.
const FAILURES_IN_A_ROW: usize = 3;

/// The result of a refresh.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RefreshOutcome {
    /// The accounts that were read.
    pub read: u64,
    /// Those that changed.
    pub changed: u64,
    /// Those that the directory refuses.
    pub refused: u64,
    /// Those that could not be read or written, and stay as they were.
    pub failed: u64,
}

/// An account's current status in a directory.
type AccountStatus = Result<ExternalUser, SourceRefusal>;

async fn read(
    session: &mut LdapSession,
    of: &ExternalAccount,
    parents: &mut GroupParents,
) -> Result<AccountStatus, LdapFailure> {
    let user = if of.subject.is_empty() {
        session.user_called(&of.login).await?
    } else {
        session.user_with_id(&of.subject, &of.login).await?
    };
    let Some(user) = user else { return Ok(Err(SourceRefusal::Gone)) };
    if let Some(why) = user.refused {
        return Ok(Err(why));
    }
    let groups = session.groups_of(&user, parents).await?;
    Ok(Ok(user.described(session.model(), &groups)))
}

/// Reads each user, and returns how many could not be read.
async fn read_all(
    mut session: LdapSession,
    users: Vec<UserEntry>,
    found: mpsc::Sender<(UserEntry, AccountStatus)>,
) -> Result<u64, LdapFailure> {
    // A search account that has lost its rights finds nobody, which must not look as if everybody had left.
    let base = session.model().base_dn.clone();
    session.check_base(&base).await?;
    let (mut parents, mut failed, mut in_a_row, mut lasting) = (GroupParents::default(), 0, 0, None);
    for user in users {
        let Some(external) = &user.is.outside else { continue };
        match read(&mut session, external, &mut parents).await {
            Ok(standing) => {
                in_a_row = 0;
                drop(found.send((user, standing)).await);
            }
            Err(failure) if in_a_row + 1 == FAILURES_IN_A_ROW => {
                // While users can be read, those who have left must be detected, even if no group can be read.
                session.check_base(&base).await?;
                lasting = Some(failure);
            }
            Err(failure) => {
                tracing::warn!(user = %user.name, why = %failure, "a person could not be read from their directory");
                (failed, in_a_row) = (failed + 1, in_a_row + 1);
            }
        }
    }
    lasting.map_or(Ok(failed), Err)
}

impl Authenticator {
    /// The default time between two refreshes of a directory.
    pub const DEFAULT_REFRESH: Duration = Duration::from_secs(300);

    /// The time between two refreshes of a directory.
    #[must_use]
    pub const fn refresh_period(directory: &LdapDirectory) -> Duration {
        if directory.refresh == 0 { Self::DEFAULT_REFRESH } else { Duration::from_secs(directory.refresh) }
    }

    /// Refreshes each directory when it is due or its settings have changed, for as long as it is polled.
    pub async fn follow_directories(&self) {
        let clock = &self.parts.clock;
        let mut due: BTreeMap<u32, (LdapDirectory, Duration)> = BTreeMap::new();
        let mut changes = self.parts.model.changes();
        loop {
            while self.parts.model.read(|snapshot| snapshot.ldap_directories().next().is_none()) {
                due.clear();
                if changes.changed().await.is_err() {
                    return;
                }
            }
            clock.sleep(TICK).await;
            let now = clock.monotonic();
            let next = self.parts.model.read(|snapshot| {
                due.retain(|id, (seen, _)| snapshot.ldap_directory(*id) == Some(seen));
                let open = snapshot.ldap_directories().filter(|directory| !directory.disabled);
                let times =
                    open.map(|directory| (due.get(&directory.id).map_or(Duration::ZERO, |(_, at)| *at), directory));
                times.filter(|(at, _)| *at <= now).min_by_key(|(at, _)| *at).map(|(_, directory)| directory.clone())
            });
            let Some(directory) = next else { continue };
            let period = Self::refresh_period(&directory);
            let wait = match self.refresh_directory(&directory).await {
                Ok(_) => period,
                Err(why) => {
                    tracing::debug!(directory = directory.name, %why, "a directory was not refreshed");
                    period.min(RETRY)
                }
            };
            due.insert(directory.id, (directory, clock.monotonic() + wait));
        }
    }

    /// Reads all users of a directory now.
    ///
    /// # Errors
    /// [`LoginFailure::Unavailable`] if this site can't query the directory, or is not an authority.
    #[base::boxed]
    pub async fn refresh_directory(&self, directory: &LdapDirectory) -> Result<RefreshOutcome, LoginFailure> {
        if !self.parts.model.may_govern() {
            return Err(ModelError::NotHere.into());
        }
        let users =
            self.parts.model.read(|snapshot| snapshot.users_of(SourceId::Ldap(directory.id)).cloned().collect());
        let outcome = self.refresh(directory, users, self.parts.model.confirms_jointly()).await;
        let mut contacts = self.reach()?.contacts.directories();
        let contact = contacts.entry(directory.id).or_default();
        match &outcome {
            // Without users the directory was not queried.
            Ok(outcome) if *outcome == RefreshOutcome::default() => {}
            Ok(_) => (contact.refreshed, contact.refresh_failure) = (Some(self.parts.clock.now()), None),
            Err(failure) => contact.refresh_failure = Some(format!("the last refresh failed: {failure}")),
        }
        outcome
    }

    /// Reads the given users from a directory now.
    pub async fn refresh_users(
        &self,
        directory: &LdapDirectory,
        users: Vec<UserEntry>,
    ) -> Result<RefreshOutcome, LoginFailure> {
        self.refresh(directory, users, false).await
    }

    /// `is_joint`: they are all its users, and one record confirms them.
    async fn refresh(
        &self,
        directory: &LdapDirectory,
        users: Vec<UserEntry>,
        is_joint: bool,
    ) -> Result<RefreshOutcome, LoginFailure> {
        let (mut outcome, mut accepted, began) = (RefreshOutcome::default(), BTreeSet::new(), self.parts.clock.now());
        if users.is_empty() {
            return Ok(outcome);
        }
        let no_password = || LoginFailure::Unavailable("this site has no search password for the directory".into());
        let access = (directory, self.search_password(directory).ok_or_else(no_password)?);
        let (found, mut standings) = mpsc::channel(1);
        let reading = self.with_directory(access, Self::directory_patience(directory), |it| read_all(it, users, found));
        let writing = async {
            while let Some((user, standing)) = standings.recv().await {
                outcome.read += 1;
                outcome.refused += u64::from(standing.is_err());
                match self.write_standing(directory, &user, &standing, is_joint).await {
                    Ok(is_changed) => {
                        outcome.changed += u64::from(is_changed);
                        accepted.extend(standing.is_ok().then_some(user.is.id));
                    }
                    Err(error) => {
                        tracing::warn!(user = %user.name, %error, "news from a directory could not be written");
                        outcome.failed += 1;
                    }
                }
            }
        };
        let (unread, ()) = tokio::join!(Box::pin(reading), Box::pin(writing));
        let confirm = |draft: &mut model::ModelTransaction<'_>| {
            if draft.snapshot.ldap_directory(directory.id) == Some(directory) {
                draft.confirm_jointly(directory.id, &accepted, began);
            }
            Ok::<_, ModelError>(())
        };
        if is_joint {
            self.parts.model.change(&self.source_act(SourceId::Ldap(directory.id)), confirm).await?;
        }
        Ok(RefreshOutcome { failed: outcome.failed + unread?, ..outcome })
    }

    /// Returns whether the account changed.
    async fn write_standing(
        &self,
        of: &LdapDirectory,
        seen: &UserEntry,
        standing: &AccountStatus,
        is_joint: bool,
    ) -> Result<bool, ModelError> {
        let (directory, act) = (&self.parts.model, self.source_act(SourceId::Ldap(of.id)));
        let write = directory.change(&act, |draft| {
            // After a concurrent log-in or change of settings, the data read may be stale.
            if draft.snapshot.user(&seen.name) != Some(seen) || draft.snapshot.ldap_directory(of.id) != Some(of) {
                return Ok(());
            }
            match standing {
                Ok(user) if is_joint => drop(draft.refresh_user(user)?),
                Ok(user) => drop(draft.confirm_user(user, None)?),
                Err(why) => draft.refuse_user(seen, *why),
            }
            Ok::<_, ModelError>(())
        });
        write.await?;
        Ok(directory.read(|snapshot| snapshot.user(&seen.name) != Some(seen)))
    }
}
