//! Explanations of access decisions: each relevant fact, in the order in which [`super::rights`] checks them. Decides
//! nothing; tests check that the result matches [`rights::allows`].

use model::permission::{Permission, Resource, Verb};
use model::{ModelSnapshot, ProjectEntry, UserEntry};
use protocol::record::governed::{Entity, ExternalAccount, Member, MemberKey};
use protocol::{ProjectName, RepositoryName, Timestamp};

use super::rights::Because;
use super::roles::role_name;
use super::{AccessTarget, rights};
use crate::external::refusal_words;
use crate::{Principal, PrincipalKind, RepositoryAction, TokenScope, full_name};

/// One fact.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// The rule that was checked.
    pub rule: &'static str,
    /// The result of the check.
    pub outcome: String,
}

/// An access decision with its facts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// Whether it may be done.
    pub allowed: bool,
    /// The facts; the last one decides, or says what to do.
    pub steps: Vec<Step>,
    /// The account that it is about, if there is one.
    pub account: Option<PrincipalKind>,
}

impl Explanation {
    /// The account as the caller of a rehearsed request. Like a token, it is limited to one action in one repository.
    #[must_use]
    pub fn stand_in(&self, name: &str, action: RepositoryAction, repository: &RepositoryName) -> Option<Principal> {
        let scope = TokenScope::Repository { name: repository.clone(), actions: vec![action] };
        let scopes = Some([scope].into());
        Some(Principal { kind: self.account?, name: name.into(), scopes, interactive: true, ..Principal::anonymous() })
    }

    /// Turns it into a refusal by something other than the account's rights.
    pub fn refuse(&mut self, reason: &str) {
        self.allowed = false;
        self.steps.iter_mut().filter(|step| step.rule == "allowed").for_each(|step| step.rule = "rights");
        if self.steps.iter().all(|step| step.rule != "refused") {
            self.steps.push(Step { rule: "refused", outcome: reason.to_owned() });
        }
    }

    /// Adapts the explanation for a user who may not log in at the queried site: access is denied, whatever their
    /// rights.
    #[must_use]
    pub fn elsewhere(self, name: &str) -> Self {
        let step = |rule, outcome| Step { rule, outcome };
        let decides = |step: &Step| matches!(step.rule, "account" | "allowed" | "denied" | "advice");
        let mut steps = vec![step("account", format!("{name} may not log in at this site"))];
        steps.extend(self.steps.into_iter().filter(|step| !decides(step)));
        steps.push(step("denied", "even the correct password is refused here".into()));
        steps.push(step("advice", format!("at an authority: portolan user login-at {name} SITE")));
        Self { allowed: false, steps, account: None }
    }
}

/// The most memberships that an explanation lists.
const MAX_TOLD: usize = 50;

/// Looks up an account by name. `anonymous` is a client without credentials.
#[must_use]
pub fn account(snapshot: &ModelSnapshot, name: &str) -> Option<PrincipalKind> {
    if name == "anonymous" {
        return Some(PrincipalKind::Anonymous);
    }
    let robot = snapshot.robot_called(name);
    let robot = robot.map(|robot| PrincipalKind::Robot(robot.is.is.id));
    robot.or_else(|| snapshot.user_called(name).map(|user| PrincipalKind::User(user.is.id)))
}

/// The audience of an explanation, which limits what it may reveal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExplanationAudience {
    /// The account itself. A project that it may not see is reported as absent.
    Oneself,
    /// A manager of the project in question. Nothing outside it is revealed.
    OfProject,
    /// A caller who may know everything.
    OfSystem,
}

/// As [`account`], for a manager of one project: unrelated robots are treated as absent.
#[must_use]
pub fn account_in(snapshot: &ModelSnapshot, name: &str, project: &ProjectName) -> Option<PrincipalKind> {
    account(snapshot, name).filter(|who| match who {
        PrincipalKind::Robot(id) => {
            snapshot.robot_by_id(*id).is_some_and(|robot| rights::is_given_in(snapshot, robot, project))
        }
        PrincipalKind::Anonymous | PrincipalKind::User(_) | PrincipalKind::Operator => true,
    })
}

/// Explains whether an account, as [`account`] found it, may do something at `now`.
#[must_use]
pub fn explain(
    snapshot: &ModelSnapshot,
    now: Timestamp,
    (name, who): (&str, Option<PrincipalKind>),
    asked: (Permission, AccessTarget<'_>),
    listener: ExplanationAudience,
) -> Explanation {
    let mut told = Vec::new();
    let mut tell = |rule, outcome: String| told.push(Step { rule, outcome });
    let Some(who) = who else {
        tell("account", format!("there is no account {name}"));
        tell(
            "advice",
            "check the name; a robot's name begins with the robot prefix, followed by PROJECT+ for a project robot"
                .into(),
        );
        return Explanation { allowed: false, steps: told, account: None };
    };
    let (permission, on) = asked;
    let is_in = report_account(snapshot, now, who, listener, &mut tell);
    let because = rights::because_of_any_name(snapshot, who, permission, on).filter(|_| is_in);
    let allowed = because.is_some();
    let project = on.project();
    let entry = project.as_ref().and_then(|name| snapshot.project(name));
    let sees = |entry: &ProjectEntry| {
        let see = Permission::new(Resource::Project, Verb::Read);
        listener != ExplanationAudience::Oneself
            || allowed
            || rights::allows(snapshot, who, see, AccessTarget::Project(&entry.name))
    };
    match (&project, entry.filter(|entry| sees(entry))) {
        (Some(name), None) => {
            tell("project", format!("there is no project {name}, or this account may not see it"));
        }
        (Some(name), Some(entry)) => {
            report_project(snapshot, who, name, entry, asked, &mut tell);
            if !allowed && listener != ExplanationAudience::Oneself {
                report_missed_groups(snapshot, who, entry, asked, &mut tell);
            }
        }
        (None, _) => {}
    }
    if is_in && matches!(who, PrincipalKind::Robot(_)) {
        report_robot(snapshot, who, asked, listener, &mut tell);
    }
    let outcome = match because {
        Some(because) => reason(snapshot, entry, &because),
        None => format!("nothing allows {permission}"),
    };
    tell(if allowed { "allowed" } else { "denied" }, outcome);
    if !allowed {
        let user = if let PrincipalKind::User(id) = who { snapshot.user_by_id(id) } else { None };
        let by_source = user.filter(|user| !is_in && !user.is.disabled);
        let test =
            by_source.map(|user| format!("an administrator sees more with `portolan identity test {}`", user.name));
        tell("advice", test.unwrap_or_else(|| advice(who, is_in, permission, project.as_ref())));
    }
    Explanation { allowed, steps: told, account: None }
}

/// Whether the account can log in at all.
fn report_account(
    snapshot: &ModelSnapshot,
    now: Timestamp,
    who: PrincipalKind,
    listener: ExplanationAudience,
    tell: &mut impl FnMut(&'static str, String),
) -> bool {
    match who {
        PrincipalKind::Anonymous => {
            tell("account", "anonymous (not logged in)".into());
            true
        }
        PrincipalKind::Operator => {
            tell("account", "the operator of this machine".into());
            true
        }
        PrincipalKind::User(id) => {
            let Some(user) = snapshot.user_by_id(id) else { return false };
            let is_in = !snapshot.is_shut_out(&user.is);
            let state = match (user.is.disabled, is_in) {
                (true, _) => "is disabled",
                (false, false) => "can't log in",
                (false, true) => "can log in",
            };
            let power = if user.is.administrator { ", and administers the system" } else { "" };
            tell("account", format!("{} {state}{power}", user.name));
            if let Some(external) = &user.is.outside {
                // Anybody can own a project, and the login and state at a source need `user:read`.
                let state = match listener {
                    ExplanationAudience::OfProject => format!("a person of {}", snapshot.source_label(external.source)),
                    ExplanationAudience::Oneself | ExplanationAudience::OfSystem => {
                        source_state(snapshot, now, user, external)
                    }
                };
                tell("source", state);
            }
            is_in
        }
        PrincipalKind::Robot(id) => {
            let Some(robot) = snapshot.robot_by_id(id) else { return false };
            let is_over = robot.is.is.expires.is_some_and(|until| until <= now);
            let state = match (robot.is.is.disabled, is_over) {
                (true, _) => "is disabled",
                (false, true) => "has expired",
                (false, false) => "can log in",
            };
            tell("account", format!("{} {state}", full_name(snapshot, robot)));
            !robot.is.is.disabled && !is_over
        }
    }
}

/// Describes a user's status at their source.
fn source_state(snapshot: &ModelSnapshot, now: Timestamp, user: &UserEntry, external: &ExternalAccount) -> String {
    let state = match external.refused {
        _ if !snapshot.is_source_open(external.source) => "the source is disabled or deleted".to_owned(),
        Some(why) => format!("the person {} there", refusal_words(why)),
        None if !snapshot.is_confirmed(user, now) => {
            "not confirmed within the offline period, so a log-in needs the source".into()
        }
        None if external.administrator => "confirmed, and in a group of administrators there".into(),
        None => "confirmed".into(),
    };
    format!("{} of {}: {state}", external.login, snapshot.source_label(external.source))
}

/// A group, with its source if it has one.
fn group_words(snapshot: &ModelSnapshot, id: u32) -> String {
    let Some(group) = snapshot.group_by_id(id) else { return "(deleted)".into() };
    match group.is.outside {
        Some(external) => format!("{} ({})", group.name, snapshot.source_label(external.source)),
        None => group.name.to_string(),
    }
}

fn report_project(
    snapshot: &ModelSnapshot,
    who: PrincipalKind,
    name: &ProjectName,
    entry: &ProjectEntry,
    (permission, on): (Permission, AccessTarget<'_>),
    tell: &mut impl FnMut(&'static str, String),
) {
    let public = if !entry.settings.public {
        "private"
    } else if matches!(on, AccessTarget::Repository(repository) if !snapshot.is_public_in(entry, repository)) {
        "a public cache, but its upstream is not known to give this repository without a login"
    } else if snapshot.is_partly_public(entry) {
        "a public cache: everyone may read what its upstream gives without a login"
    } else {
        "public: everyone may read it"
    };
    tell("project", format!("{name} is {public}"));
    let PrincipalKind::User(id) = who else { return };
    let mut memberships = snapshot.memberships(&entry.scope, id).peekable();
    if memberships.peek().is_none() {
        tell("membership", format!("neither the account nor any of its groups is a member of {name}"));
    }
    for (key, member) in memberships.take(MAX_TOLD) {
        let gives = match (rights::covers(key, permission, on), rights::permits(snapshot, member, permission)) {
            (true, true) => "allows it",
            (true, false) => "does not allow it",
            (false, _) => "does not apply to this repository or action",
        };
        tell("membership", format!("{}: {} {gives}", membership(snapshot, key), roles(snapshot, member)));
    }
}

/// Lists the groups of a user's source that would allow it.
fn report_missed_groups(
    snapshot: &ModelSnapshot,
    who: PrincipalKind,
    entry: &ProjectEntry,
    (permission, on): (Permission, AccessTarget<'_>),
    tell: &mut impl FnMut(&'static str, String),
) {
    let PrincipalKind::User(id) = who else { return };
    let Some(external) = snapshot.user_by_id(id).and_then(|user| user.is.outside.as_ref()) else { return };
    let missed = snapshot.members(&entry.scope).filter_map(|(key, member)| {
        let Entity::Group(group) = key.entity else { return None };
        let mapped = snapshot.group_by_id(group)?.is.outside?;
        let would_allow = rights::covers(key, permission, on) && rights::permits(snapshot, member, permission);
        (would_allow && mapped.source == external.source && !external.groups.contains(&mapped.key)).then_some(group)
    });
    for group in missed.take(MAX_TOLD) {
        tell(
            "group",
            format!("{} would allow it, but the source does not list the person in it", group_words(snapshot, group)),
        );
    }
}

fn report_robot(
    snapshot: &ModelSnapshot,
    who: PrincipalKind,
    (permission, on): (Permission, AccessTarget<'_>),
    listener: ExplanationAudience,
    tell: &mut impl FnMut(&'static str, String),
) {
    let PrincipalKind::Robot(id) = who else { return };
    let Some(robot) = snapshot.robot_by_id(id) else { return };
    let wanted = permission.to_string();
    let mut of_it = robot.is.is.permissions.iter().filter_map(|held| held.split_once(' '));
    let is_given = of_it.any(|(_, held)| held == wanted);
    // A project robot's permissions for other projects have no effect.
    let outcome = match (is_given, rights::own(snapshot, who, permission, on).is_some()) {
        (_, true) => format!("the robot has {permission} here"),
        (_, false) if listener == ExplanationAudience::OfProject => {
            format!("the robot does not have {permission} here")
        }
        (false, false) => format!("{permission} is not among the robot's permissions"),
        (true, false) => format!("the robot has {permission} elsewhere, not here"),
    };
    tell("robot", outcome);
}

fn membership(snapshot: &ModelSnapshot, key: &MemberKey) -> String {
    let who = match key.entity {
        Entity::User(_) => "own membership".to_owned(),
        Entity::Group(id) => {
            format!("membership of group {}", group_words(snapshot, id))
        }
    };
    match &key.repositories {
        Some(pattern) => format!("{who} for repositories {pattern}"),
        None => who,
    }
}

fn roles(snapshot: &ModelSnapshot, member: &Member) -> String {
    let name = |role: &u32| match (role_name(*role), snapshot.role_by_id(*role)) {
        (Some(name), _) => name.to_owned(),
        (None, Some(role)) => role.name.to_string(),
        (None, None) => "(deleted)".to_owned(),
    };
    let names: Vec<_> = member.roles.iter().map(name).collect();
    format!("role {}", names.join(" and "))
}

fn reason(snapshot: &ModelSnapshot, entry: Option<&std::sync::Arc<ProjectEntry>>, because: &Because) -> String {
    match because {
        Because::Operator => "the operator of this machine may do everything".into(),
        Because::Administrator => "an administrator of the system may do everything".into(),
        Because::Public => "the project is public".into(),
        Because::Robot(permission) => format!("the robot was given {permission}"),
        Because::Member(key) => {
            let member = entry.and_then(|entry| snapshot.member(&entry.scope, key));
            let by = member.map_or_else(String::new, |member| format!(", {}", roles(snapshot, member)));
            format!("by the {}{by}", membership(snapshot, key))
        }
    }
}

fn advice(who: PrincipalKind, is_in: bool, permission: Permission, project: Option<&ProjectName>) -> String {
    let place = project.map_or_else(|| "the system".to_owned(), |name| format!("project {name}"));
    match who {
        PrincipalKind::Anonymous => "log in with an account that has this permission".into(),
        PrincipalKind::User(_) if !is_in => "ask an administrator of the system to enable this account".into(),
        PrincipalKind::Robot(_) if !is_in => "enable the robot, or extend its duration".into(),
        PrincipalKind::Robot(_) => format!("give the robot {permission} in {place}, or use another robot"),
        PrincipalKind::User(_) | PrincipalKind::Operator if project.is_some() => {
            format!("ask an administrator of {place} for a role that has {permission}")
        }
        PrincipalKind::User(_) | PrincipalKind::Operator => "only administrators of the system may do this".into(),
    }
}

#[cfg(test)]
#[path = "why_tests.rs"]
mod tests;
