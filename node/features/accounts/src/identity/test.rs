//! `portolan identity test`: the steps of a log-in, each with its outcome. It writes nothing.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use api_types::identity::{IdentityTest, IdentityTestGroup, IdentityTestReq, IdentityTestStep};
use auth::external::{DIRECTORY_LIMIT, DIRECTORY_PATIENCE, refusal_words};
use auth::ldap::{GroupParents, LdapFailure, LdapGroup, LdapSession, PasswordVerdict, name_attribute};
use auth::policy::AdminPermit;
use auth::policy::roles::role_name;
use auth::{Authenticator, ClientSecret};
use base::cost::Mutex;
use model::dn::group_base;
use model::{ExternalUser, ModelError, ModelSnapshot, group_key};
use protocol::io::Clock;
use protocol::record::governed::{Entity, LdapDirectory, SourceId};
use resources::invalid;

use super::lookup::ask;
use crate::Accounts;

/// The most mapped groups whose existence is checked.
const MAX_CHECKED: usize = 200;

/// The steps so far. They outlive a session that fails.
#[derive(Clone, Debug, Default)]
struct TestSteps(Arc<Mutex<Vec<IdentityTestStep>>>);

impl TestSteps {
    fn add(&self, step: &str, passed: bool, outcome: impl Into<String>) {
        let step = IdentityTestStep { step: step.into(), passed, outcome: outcome.into() };
        self.0.lock().push(step);
    }

    fn all(&self) -> Vec<IdentityTestStep> {
        self.0.lock().clone()
    }
}

/// The queries that a test sends to a directory.
struct TestPlan {
    steps: TestSteps,
    /// The distinguished names of the mapped groups and of the administrators' groups.
    mapped: BTreeSet<String>,
    login: Option<String>,
    password: Option<ClientSecret>,
    clock: Arc<dyn Clock>,
    /// The monotonic time at which the test began to connect.
    begun: Duration,
}

/// Compares the duration of a log-in with its limits. Returns whether it is fast enough, and a description.
fn evaluate_time(time: Duration) -> (bool, String) {
    let (limit, patience) = (DIRECTORY_LIMIT.as_secs(), DIRECTORY_PATIENCE.as_secs());
    let effect = if time >= DIRECTORY_LIMIT {
        ": only kept passwords count. Use a nearer server, give it indexes, or switch --nested-groups off".into()
    } else if time >= DIRECTORY_PATIENCE {
        format!(". After {patience} s a kept password counts without the directory's answer")
    } else {
        String::new()
    };
    (
        time < DIRECTORY_LIMIT,
        format!("a log-in takes about {:.1} s, and may take {limit} s{effect}", time.as_secs_f32()),
    )
}

type FoundUser = Option<(ExternalUser, Vec<LdapGroup>)>;

impl TestPlan {
    async fn run(self, mut session: LdapSession) -> Result<FoundUser, LdapFailure> {
        self.connection(&session);
        let since = |earlier| self.clock.monotonic().saturating_sub(earlier);
        let connecting = since(self.begun);
        let found = async {
            let one_request = self.bases(&mut session).await?;
            let asked = self.clock.monotonic();
            let found = self.user(&mut session).await?;
            // A log-in finds the user, binds as them, binds as the search account again, and reads groups at least
            // twice.
            let left_out = if self.login.is_none() { 5 } else { 2 * u32::from(self.password.is_none()) };
            let (passed, outcome) = evaluate_time(connecting + since(asked) + one_request * left_out);
            self.steps.add("time", passed, outcome);
            Ok(found)
        };
        let found = found.await.unwrap_or_else(|(step, LdapFailure(why))| {
            self.steps.add(step, false, why);
            None
        });
        session.notes().iter().for_each(|note| self.steps.add("note", true, note));
        Ok(found)
    }

    fn connection(&self, session: &LdapSession) {
        let (directory, server) = (session.model(), session.server());
        let protection = match (server.ldaps, directory.plain, directory.insecure) {
            (false, true, _) => "WITHOUT encryption",
            (_, _, true) => "with TLS, but the certificate is NOT checked",
            (true, _, false) => "with TLS",
            (false, false, false) => "with StartTLS",
        };
        let kind = if session.is_active_directory() { "Active Directory" } else { "LDAP server" };
        self.steps.add("connect", true, format!("{server} ({kind}), {protection}"));
        let account = if directory.bind_dn.is_empty() { "anonymous" } else { &directory.bind_dn };
        self.steps.add("search account", true, account);
    }

    /// Checks the bases and the mapped groups. Returns the time of one simple request.
    async fn bases(&self, session: &mut LdapSession) -> Result<Duration, (&'static str, LdapFailure)> {
        let (directory, asked) = (session.model().clone(), self.clock.monotonic());
        session.check_base(&directory.base_dn).await.map_err(|why| ("people", why))?;
        let one_request = self.clock.monotonic().saturating_sub(asked);
        if session.users_like("", 1).await.map_err(|why| ("people", why))?.is_empty() {
            let why = format!(
                "nobody below {} has {} and passes the filter: check --base-dn, --scope, --filter and --name-attribute",
                directory.base_dn,
                name_attribute(session)
            );
            return Err(("people", LdapFailure(why)));
        }
        self.steps.add("people", true, format!("below {}, by {}", directory.base_dn, name_attribute(session)));
        let base = group_base(&directory);
        session.check_base(&base).await.map_err(|why| ("groups", why))?;
        self.steps.add("groups", true, format!("below {base}; mapped: {}", self.mapped.len()));
        for dn in self.mapped.iter().take(MAX_CHECKED) {
            if session.group_at(dn).await.map_err(|why| ("groups", why))?.is_none() {
                self.steps.add(
                    "mapped group",
                    false,
                    format!("{dn} is not found, or --group-base-dn or --group-filter excludes it"),
                );
            }
        }
        Ok(one_request)
    }

    async fn user(&self, session: &mut LdapSession) -> Result<FoundUser, (&'static str, LdapFailure)> {
        let Some(login) = &self.login else { return Ok(None) };
        let Some(user) = session.user_called(login).await.map_err(|why| ("find", why))? else {
            let why = format!("nobody has {}={login} and passes the filter", name_attribute(session));
            return Err(("find", LdapFailure(why)));
        };
        self.steps.add("find", true, format!("{}, with the id {}", user.dn(), user.subject));
        let verdict = match &self.password {
            Some(password) => Some(session.check_password(&user, password).await.map_err(|why| ("password", why))?),
            None => user.refused.map(PasswordVerdict::Refused),
        };
        match verdict {
            None => self.steps.add("state", true, "active; no password was checked"),
            Some(PasswordVerdict::Right) => self.steps.add("password", true, "accepted"),
            Some(PasswordVerdict::Wrong(why)) => self.steps.add("password", false, why),
            Some(PasswordVerdict::Refused(why)) => {
                self.steps.add("state", false, format!("the account {} in the directory", refusal_words(why)));
            }
        }
        let groups = session.groups_of(&user, &mut GroupParents::default()).await.map_err(|why| ("member of", why))?;
        let nested = groups.iter().filter(|group| group.depth > 0).count();
        self.steps.add("member of", true, format!("groups: {}, through other groups: {nested}", groups.len()));
        Ok(Some((user.described(session.model(), &groups), groups)))
    }
}

/// A group of a source, with the group that is mapped to it and the roles of that one.
pub(crate) fn mapping(
    snapshot: &ModelSnapshot,
    source: SourceId,
    name: &str,
    makes_administrators: bool,
) -> IdentityTestGroup {
    let group = snapshot.groups_mapped_to(group_key(source, name)).next();
    let mut gives: Vec<String> =
        makes_administrators.then(|| "administrator of the system".into()).into_iter().collect();
    for project in group.iter().flat_map(|_| snapshot.projects()) {
        let is_its = |entity| group.is_some_and(|group| entity == Entity::Group(group.is.id));
        for (key, member) in snapshot.members(&project.scope).filter(|(key, _)| is_its(key.entity)) {
            let role = auth::policy::roles::weakest(member).unwrap_or_default();
            let role =
                role_name(role).or_else(|| snapshot.role_by_id(role).map(|role| &*role.name)).unwrap_or("(deleted)");
            let part = key.repositories.as_ref().map(|pattern| format!("/{pattern}")).unwrap_or_default();
            gives.push(format!("{role} in {}{part}", project.name));
        }
    }
    let group = group.map(|group| group.name.to_string()).unwrap_or_default();
    IdentityTestGroup { source_group: name.to_owned(), nested: false, group, gives }
}

impl Accounts {
    /// Tests a source, and a user there.
    ///
    /// # Errors
    /// `ModelError::Invalid` if the request does not identify exactly one source. A failed step is part of the
    /// response.
    pub async fn test_identity(
        &self,
        _permit: &AdminPermit,
        auth: &Authenticator,
        wanted: &IdentityTestReq,
    ) -> Result<IdentityTest, ModelError> {
        let typed = wanted.username.as_deref().filter(|name| !name.is_empty());
        let password = wanted.password.as_ref().map(|password| ClientSecret::new(password.reveal()));
        let (sources, login) = self.model.read(|snapshot| tested(snapshot, wanted.source.as_deref(), typed))?;
        let mut last = IdentityTest::default();
        for source in sources {
            last = match source {
                SourceId::Ldap(_) => {
                    let directory = self.directory_of(source).ok_or(ModelError::Absent("directory"))?;
                    Box::pin(self.test_directory(auth, &directory, login.clone(), password.clone())).await
                }
                SourceId::Oidc(id) => Box::pin(self.test_provider(id, login.as_deref())).await?,
            };
            // A log-in stops at the first directory that knows the name.
            if last.steps.iter().any(|step| step.step == "find" && step.passed) {
                break;
            }
        }
        Ok(last)
    }

    async fn test_directory(
        &self,
        auth: &Authenticator,
        directory: &LdapDirectory,
        login: Option<String>,
        password: Option<ClientSecret>,
    ) -> IdentityTest {
        let (source, steps) = (SourceId::Ldap(directory.id), TestSteps::default());
        if directory.disabled {
            steps.add("source", false, "the directory is disabled, so nobody logs in through it");
        }
        let mut mapped = directory.admin_groups.clone();
        self.model.read(|snapshot| {
            let own = snapshot.groups().filter(|group| group.is.outside.is_some_and(|it| it.source == source));
            mapped.extend(own.map(|group| group.is.dn.clone()));
        });
        let (clock, begun) = (Arc::clone(&self.clock), self.clock.monotonic());
        let plan = TestPlan { steps: steps.clone(), mapped, login, password, clock, begun };
        let found = ask(auth, directory, |session| plan.run(session)).await.unwrap_or_else(|LdapFailure(why)| {
            steps.add("connect", false, why);
            None
        });
        let mut groups = Vec::new();
        if let Some((user, theirs)) = found {
            self.test_account(&steps, &user);
            for group in theirs {
                let makes_administrators = group.makes_administrators(directory);
                let shown = self.model.read(|snapshot| mapping(snapshot, source, &group.dn, makes_administrators));
                groups.push(IdentityTestGroup { nested: group.depth > 0, ..shown });
            }
            groups.sort_by_key(|group| (group.gives.is_empty(), group.group.is_empty(), group.source_group.clone()));
        }
        let steps = steps.all();
        let source = self.model.read(|snapshot| snapshot.source_label(source));
        IdentityTest { source, passed: steps.iter().all(|step| step.passed), steps, groups }
    }

    /// The account that a log-in would use or create.
    fn test_account(&self, steps: &TestSteps, person: &ExternalUser) {
        let known =
            self.model.read(|snapshot| snapshot.account_for(person.source, &person.subject, &person.login).cloned());
        match (known, self.model.consider(|draft| draft.confirm_user(person, None))) {
            (Some(user), _) if user.is.disabled => {
                steps.add("account", false, format!("{0} is disabled here: `portolan user enable {0}`", user.name));
            }
            (Some(user), _) => steps.add("account", true, user.name.to_string()),
            (None, Ok(name)) if name == person.login => {
                steps.add("account", true, format!("the first log-in creates {name}"))
            }
            (None, Ok(name)) => {
                let outcome = format!(
                    "the name {} is taken or not allowed, so this person logs in as {name}. If it is their own account, \
                     use `portolan identity link`",
                    person.login
                );
                steps.add("account", true, outcome);
            }
            (None, Err(error)) => steps.add("account", false, error.to_string()),
        }
    }
}

/// Returns the sources to try, and the name to look up. Without a source, the name is a source's, or else a user's.
fn tested(
    snapshot: &ModelSnapshot,
    source: Option<&str>,
    typed: Option<&str>,
) -> Result<(Vec<SourceId>, Option<String>), ModelError> {
    let typed = match (source.filter(|source| !source.is_empty()), typed) {
        (Some(source), _) => return Ok((vec![snapshot.source_named(source)?], typed.map(str::to_owned))),
        (None, None) => return Err(invalid("name a source or a person to test")),
        (None, Some(typed)) => typed,
    };
    if let Some(login) = snapshot.directory_login(typed) {
        let open = snapshot.ldap_directories().filter(|it| !it.disabled && login.model.is_none_or(|id| id == it.id));
        return Ok((open.map(|directory| SourceId::Ldap(directory.id)).collect(), Some(login.login)));
    }
    match snapshot.user_called(typed).map(|user| &user.is.outside) {
        Some(Some(external)) => Ok((vec![external.source], Some(external.login.clone()))),
        Some(None) => Err(invalid(format!(
            "{typed} is a local account, so no source is asked about it: to look the name up in one, name the source too"
        ))),
        None => Err(invalid(format!("there is no source or account {typed}, and no directory is enabled"))),
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn the_time_of_a_log_in_is_compared_with_its_limits() {
        for (millis, passes, end) in
            [(300, true, "may take 10 s"), (4200, true, "directory's answer"), (10_000, false, "--nested-groups off")]
        {
            let (passed, outcome) = evaluate_time(Duration::from_millis(millis));
            assert!(passed == passes && outcome.ends_with(end), "{outcome}");
        }
    }
}
