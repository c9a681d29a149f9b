//! The rules for changing users, groups and memberships. Decision logic only.

use std::collections::BTreeSet;

use protocol::ProjectName;
use protocol::record::RecordKind;
use protocol::record::governed::{Entity, Group, Member, MemberKey, SourceId, User, commitment};
use protocol::record::value::Value;
use storage::local_table;
use storage::meta::GovernedKind;

use crate::draft::{IdOf, ModelTransaction, Told};
use crate::entry::{NamedValue, ProjectEntry, UserEntry};
use crate::snapshot::ModelSnapshot;
use crate::{ModelError, names};

/// The id of the administrator that every node has.
pub const USER_ADMIN: u32 = 1;

/// The maximum length in bytes of a user's name or profile field, as in Harbor.
pub(super) const MAX_TEXT: usize = 255;
/// The most groups, members of a group, and users that this node keeps in memory.
const MAX_PEOPLE: usize = 200_000;

/// The names that stand for actors without an account, in the audit log and as owners of uploads.
const RESERVED: [&str; 3] = ["anonymous", "operator", "portolan"];

/// `:` would end the name in basic authentication, `$` and `+` make robots' names.
pub(super) const FORBIDDEN_IN_NAMES: &str = ",~#\"'%\\/:*?<>|$+ ";

/// A user's profile.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Profile {
    /// The mail address.
    pub email: String,
    /// The full name.
    pub real_name: String,
    /// Free text.
    pub comment: String,
}

local_table!(pub(super) VERIFIERS: Vec<u8> = "verifier.", RAW, Fail);

/// Returns the local key of a user's password verifier. It uses the creation time and name, which identify a user
/// permanently: an id may turn out to be shared, and a deleted user's name can be reused.
pub(super) fn verifier_name(name: &str, user: &User) -> String {
    format!("{}.{name}", user.created.0)
}

/// A user's state before and after a change, for the audit log.
pub(super) fn told<'a>(name: &'a str, before: Option<&'a User>, after: Option<&'a User>) -> Told<'a, User> {
    Told { kind: GovernedKind::User, name, project: None, before, after }
}

fn check_user_name(name: &str) -> Result<(), ModelError> {
    let forbidden = |c: char| c.is_control() || FORBIDDEN_IN_NAMES.contains(c);
    if name.is_empty() || name.len() > MAX_TEXT || name.contains(forbidden) {
        return Err(ModelError::Invalid(format!(
            "a user name must have 1 to {MAX_TEXT} characters, no spaces and none of ,~#\"'%\\/:*?<>|$+"
        )));
    }
    if let Some(hidden) = names::hidden(name) {
        let shown = names::shown(hidden);
        return Err(ModelError::Invalid(format!(
            "a user name must not contain {shown}: it is invisible or looks like another character"
        )));
    }
    if let Some(foreign) = names::foreign(name) {
        let shown = names::shown(foreign);
        let why = format!(
            "{foreign} ({shown}) can't be mixed with the letters before it: they belong to different scripts \
             that look alike"
        );
        return Err(ModelError::Invalid(why));
    }
    if RESERVED.iter().any(|own| name.eq_ignore_ascii_case(own)) {
        return Err(ModelError::Invalid(format!("{name} is a reserved name")));
    }
    Ok(())
}

/// Whether this is a valid user name. Any other name can only be a robot's.
#[must_use]
pub fn may_name_a_user(name: &str) -> bool {
    check_user_name(name).is_ok()
}

pub(super) fn is_email(text: &str) -> bool {
    let is_host = |host: &str| host.contains('.') && !host.starts_with('.') && !host.ends_with('.');
    text.split_once('@').is_some_and(|(user, host)| !user.is_empty() && is_host(host))
        && text.len() <= MAX_TEXT
        && !text.contains(|c: char| c.is_whitespace() || c.is_control() || "<>,;\"".contains(c))
        && text.matches('@').count() == 1
}

fn check_profile(profile: &Profile, is_email_wanted: bool) -> Result<(), ModelError> {
    let Profile { email, real_name, comment } = profile;
    if !(is_email(email) || (email.is_empty() && !is_email_wanted)) {
        return Err(ModelError::Invalid("email must be an address like ann@example.com".into()));
    }
    for (what, text) in [("realname", real_name), ("comment", comment)] {
        if text.len() > MAX_TEXT || text.contains(char::is_control) {
            return Err(ModelError::Invalid(format!("{what} may have at most {MAX_TEXT} characters")));
        }
    }
    Ok(())
}

impl ModelSnapshot {
    pub(super) fn user_or(&self, id: u32) -> Result<&UserEntry, ModelError> {
        self.user_by_id(id).ok_or(ModelError::Absent("user"))
    }

    /// Rejects a change to `what` if the account's source manages it.
    ///
    /// # Errors
    /// [`ModelError::Refused`], [`ModelError::Absent`].
    pub fn check_is_local(&self, id: u32, what: &str) -> Result<(), ModelError> {
        let Some(external) = &self.user_or(id)?.is.outside else { return Ok(()) };
        let source = self.source_label(external.source);
        Err(ModelError::Refused(format!("this account logs in through {source}: change {what} there")))
    }

    /// Whether another user has this mail address.
    pub(super) fn is_taken(&self, email: &str, but: u32) -> bool {
        !email.is_empty() && self.users().any(|user| user.is.id != but && user.is.email.eq_ignore_ascii_case(email))
    }
}

impl ModelTransaction<'_> {
    /// Creates a user with the password verifier `verifier`, and returns the id.
    ///
    /// # Errors
    /// [`ModelError::Invalid`], [`ModelError::Exists`].
    pub fn create_user(
        &mut self,
        name: &str,
        profile: &Profile,
        administrator: bool,
        verifier: Vec<u8>,
    ) -> Result<u32, ModelError> {
        check_user_name(name)?;
        check_profile(profile, name != "admin")?;
        self.check_room_for_user()?;
        self.check_new_name(name, None)?;
        if self.snapshot.is_taken(&profile.email, 0) {
            return Err(ModelError::Exists(format!("a user with the address {}", profile.email)));
        }
        let Profile { email, real_name, comment } = profile.clone();
        let id = self.id(IdOf::User)?;
        let (created, updated) = (self.now, self.now);
        let said = Some(commitment(&verifier));
        let user = User {
            id,
            generation: 1,
            administrator,
            disabled: false,
            email,
            real_name,
            comment,
            created,
            updated,
            verifier: said,
            outside: None,
            ignore_pulls: false,
        };
        self.tell(&told(name, None, Some(&user)));
        self.keep(VERIFIERS.row(verifier_name(name, &user), &verifier));
        self.put(self.mesh_wide(RecordKind::USER, name), &Value::User(user));
        Ok(id)
    }

    pub(super) fn check_room_for_user(&self) -> Result<(), ModelError> {
        if self.snapshot.users().len() >= MAX_PEOPLE {
            return Err(ModelError::Refused(format!("this mesh has reached its limit of {MAX_PEOPLE} users")));
        }
        Ok(())
    }

    /// Refuses a name that a new account of this source may not have.
    pub(super) fn check_new_name(&self, name: &str, source: Option<SourceId>) -> Result<(), ModelError> {
        check_user_name(name)?;
        self.snapshot.check_source_suffix(name, source)?;
        self.snapshot.check_directory_logins(name, source)?;
        // Readers would take two names that differ only by case for one user.
        if self.snapshot.is_user_said(name) || self.snapshot.users().any(|user| user.name.eq_ignore_ascii_case(name)) {
            return Err(ModelError::Exists(format!("user {name}")));
        }
        let (looks, is_ascii) = (names::looks(name), name.is_ascii());
        let is_alike = |user: &&UserEntry| !(is_ascii && user.name.is_ascii()) && names::looks(&user.name) == looks;
        if let Some(other) = self.snapshot.users().find(is_alike) {
            return Err(ModelError::Exists(format!("user {}, whose name looks the same,", other.name)));
        }
        Ok(())
    }

    /// Changes a user's account. A change that ends rights or log-ins raises the generation.
    fn change_user(&mut self, id: u32, change: impl FnOnce(&mut User)) -> Result<(), ModelError> {
        let old = self.snapshot.user_or(id)?;
        let mut user = old.is.clone();
        change(&mut user);
        if user == old.is {
            return Ok(());
        }
        user.updated = self.now;
        self.tell(&told(&old.name, Some(&old.is), Some(&user)));
        self.put(self.mesh_wide(RecordKind::USER, &old.name), &Value::User(user));
        Ok(())
    }

    /// Updates a user's profile.
    ///
    /// # Errors
    /// [`ModelError::Invalid`], [`ModelError::Exists`], [`ModelError::Absent`].
    pub fn describe_user(&mut self, id: u32, profile: &Profile) -> Result<(), ModelError> {
        let old = &self.snapshot.user_or(id)?.is;
        check_profile(profile, id != USER_ADMIN && old.outside.is_none())?;
        if (&old.email, &old.real_name) != (&profile.email, &profile.real_name) {
            self.snapshot.check_is_local(id, "the name and the mail address")?;
        }
        if self.snapshot.is_taken(&profile.email, id) {
            return Err(ModelError::Exists(format!("a user with the address {}", profile.email)));
        }
        let Profile { email, real_name, comment } = profile.clone();
        self.change_user(id, |user| {
            (user.email, user.real_name, user.comment) = (email, real_name, comment);
        })
    }

    /// Sets whether a user's pulls do not count as a use of the image.
    ///
    /// # Errors
    /// [`ModelError::Absent`].
    pub fn set_ignore_pulls(&mut self, id: u32, ignore_pulls: bool) -> Result<(), ModelError> {
        self.change_user(id, |user| user.ignore_pulls = ignore_pulls)
    }

    /// Sets whether a user is a system administrator.
    ///
    /// # Errors
    /// [`ModelError::Refused`] for the built-in administrator, [`ModelError::Absent`].
    pub fn set_administrator(&mut self, id: u32, administrator: bool) -> Result<(), ModelError> {
        if id == USER_ADMIN && !administrator {
            return Err(ModelError::Refused("the built-in administrator must remain an administrator".into()));
        }
        let user = self.snapshot.user_or(id)?;
        if !user.is.administrator && !administrator {
            return Ok(());
        }
        // The source's next confirmation would undo the demotion.
        let by_group = user.is.outside.as_ref().filter(|it| it.administrator || self.snapshot.is_in_admin_group(it));
        if let Some(external) = by_group.filter(|_| !administrator) {
            return Err(ModelError::Refused(format!(
                "{} is an administrator through a group of {}: remove them from that group there first",
                user.name,
                self.snapshot.source_label(external.source)
            )));
        }
        self.change_user(id, |user| {
            user.generation += u64::from(!administrator);
            user.administrator = administrator;
            if let Some(external) = &mut user.outside {
                external.administrator = false;
            }
        })
    }

    /// Ends all log-ins of a user.
    pub(super) fn end_log_ins(&mut self, id: u32) -> Result<(), ModelError> {
        self.change_user(id, |user| user.generation += 1)
    }

    /// Disables or enables a user.
    ///
    /// # Errors
    /// [`ModelError::Refused`] for the built-in administrator, [`ModelError::Absent`].
    pub fn set_disabled(&mut self, id: u32, disabled: bool) -> Result<(), ModelError> {
        if id == USER_ADMIN && disabled {
            return Err(ModelError::Refused("the built-in administrator can't be disabled".into()));
        }
        self.change_user(id, |user| {
            user.generation += u64::from(disabled && !user.disabled);
            user.disabled = disabled;
        })
    }

    /// Stores the verifier of a new password, which ends all earlier log-ins.
    ///
    /// # Errors
    /// [`ModelError::Absent`].
    pub fn set_verifier(&mut self, id: u32, verifier: Vec<u8>) -> Result<(), ModelError> {
        self.snapshot.check_is_local(id, "the password")?;
        // Whoever knew the old password could have created keys.
        self.delete_access_keys(id)?;
        self.change_user(id, |user| {
            user.generation += 1;
            user.verifier = Some(commitment(&verifier));
        })?;
        let user = self.snapshot.user_or(id)?;
        self.keep(VERIFIERS.row(verifier_name(&user.name, &user.is), &verifier));
        Ok(())
    }

    /// Deletes a user and their memberships. The id is not reused.
    ///
    /// # Errors
    /// [`ModelError::Refused`] for the built-in administrator, [`ModelError::Absent`].
    pub fn delete_user(&mut self, id: u32) -> Result<(), ModelError> {
        if id == USER_ADMIN {
            return Err(ModelError::Refused("the built-in administrator can't be deleted".into()));
        }
        let user = self.snapshot.user_or(id)?;
        self.tell(&told(&user.name, Some(&user.is), None));
        self.delete(self.mesh_wide(RecordKind::USER, &user.name));
        self.keep(VERIFIERS.removal(verifier_name(&user.name, &user.is)));
        self.forget_login_at(&user.name);
        self.forget_confirmation(&user.name);
        self.delete_access_keys(id)?;
        self.end_memberships(Entity::User(id));
        let groups: Vec<_> = self.snapshot.groups_naming(id).collect();
        for group in groups {
            let mut members = group.is.members.clone();
            members.remove(&id);
            self.put_group(&group.name, Some(&group.is), Group { members, updated: self.now, ..group.is.clone() });
        }
        Ok(())
    }

    pub(super) fn end_memberships(&mut self, entity: Entity) {
        self.forget_fleet_viewer(entity);
        let projects: Vec<_> = self.snapshot.projects().collect();
        for project in projects {
            let theirs = self.snapshot.members(&project.scope).filter(|(key, _)| key.entity == entity);
            for (key, _) in theirs {
                self.delete(protocol::view::Topic {
                    scope: project.scope,
                    kind: RecordKind::MEMBER,
                    key: key.to_key(),
                });
            }
        }
    }

    /// Creates a group, and returns its id.
    ///
    /// # Errors
    /// [`ModelError::Invalid`], [`ModelError::Exists`].
    pub fn create_group(&mut self, name: &str, origin: u8, dn: &str) -> Result<u32, ModelError> {
        self.check_new_group(name, origin, dn)?;
        let id = self.id(IdOf::Group)?;
        let (created, updated) = (self.now, self.now);
        let group = Group { id, origin, dn: dn.to_owned(), members: BTreeSet::new(), created, updated, outside: None };
        self.put_group(name, None, group);
        Ok(id)
    }

    pub(super) fn check_new_group(&self, name: &str, origin: u8, dn: &str) -> Result<(), ModelError> {
        check_group(name, origin, dn)?;
        if self.snapshot.groups().len() >= MAX_PEOPLE {
            return Err(ModelError::Refused(format!("this mesh has reached its limit of {MAX_PEOPLE} groups")));
        }
        let same_dn = |group: &&crate::GroupEntry| !dn.is_empty() && group.is.dn.eq_ignore_ascii_case(dn);
        if self.snapshot.is_group_said(name) || self.snapshot.groups().any(|group| same_dn(&group)) {
            return Err(ModelError::Exists(format!("group {name}")));
        }
        Ok(())
    }

    pub(super) fn put_group(&mut self, name: &str, before: Option<&Group>, group: Group) {
        let shown = |group: &Group| {
            let mut shown = serde_json::json!(group);
            if let (Some(fields), Some(external)) = (shown.as_object_mut(), group.outside) {
                fields.insert("source".into(), self.snapshot.source_label(external.source).into());
            }
            shown
        };
        let (mut before, mut after) = (before.map(shown), shown(&group));
        if let (Some(before), Some(old)) = (&mut before, self.snapshot.group_by_id(group.id)) {
            (before["name"], after["name"]) = ((&*old.name).into(), name.into());
        }
        self.tell(&Told {
            kind: GovernedKind::Group,
            name,
            project: None,
            before: before.as_ref(),
            after: Some(&after),
        });
        self.put(self.mesh_wide(RecordKind::GROUP, name), &Value::Group(group));
    }

    /// Renames a group.
    ///
    /// # Errors
    /// [`ModelError::Invalid`], [`ModelError::Exists`], [`ModelError::Absent`].
    pub fn rename_group(&mut self, id: u32, name: &str) -> Result<(), ModelError> {
        let old = self.snapshot.group_by_id(id).ok_or(ModelError::Absent("group"))?;
        check_group(name, old.is.origin, &old.is.dn)?;
        if *old.name == *name {
            return Ok(());
        }
        if self.snapshot.is_group_said(name) {
            return Err(ModelError::Exists(format!("group {name}")));
        }
        self.delete(self.mesh_wide(RecordKind::GROUP, &old.name));
        self.put_group(name, Some(&old.is), Group { updated: self.now, ..old.is.clone() });
        Ok(())
    }

    /// Sets a group's local members.
    ///
    /// # Errors
    /// [`ModelError::Absent`]: the group, or a user.
    pub fn set_group_members(&mut self, id: u32, members: BTreeSet<u32>) -> Result<(), ModelError> {
        let old = self.snapshot.group_by_id(id).ok_or(ModelError::Absent("group"))?;
        if members.iter().any(|member| self.snapshot.user_by_id(*member).is_none()) {
            return Err(ModelError::Absent("user"));
        }
        if members.len() > MAX_GROUP {
            return Err(ModelError::Invalid(format!("a group may have at most {MAX_GROUP} local members")));
        }
        if old.is.members != members {
            self.put_group(&old.name, Some(&old.is), Group { members, updated: self.now, ..old.is.clone() });
        }
        Ok(())
    }

    /// Deletes a group, with its memberships.
    ///
    /// # Errors
    /// [`ModelError::Absent`].
    pub fn delete_group(&mut self, id: u32) -> Result<(), ModelError> {
        let group = self.snapshot.group_by_id(id).ok_or(ModelError::Absent("group"))?;
        let before = Some(&group.is);
        self.tell(&Told { kind: GovernedKind::Group, name: &group.name, project: None, before, after: None });
        self.delete(self.mesh_wide(RecordKind::GROUP, &group.name));
        self.end_memberships(Entity::Group(id));
        Ok(())
    }

    /// Adds a member to a project, or to the repositories that match a pattern, and returns the membership's id. The
    /// caller checks that the role exists.
    ///
    /// # Errors
    /// [`ModelError::Exists`], [`ModelError::Absent`], [`ModelError::Invalid`].
    pub fn add_member(&mut self, project: &ProjectName, key: &MemberKey, role: u32) -> Result<u32, ModelError> {
        let project = self.snapshot.project(project).ok_or(ModelError::Absent("project"))?;
        let name = self.name_of(&key.entity)?;
        if let Some(pattern) = &key.repositories {
            check_pattern(pattern)?;
            let theirs = self.snapshot.members(&project.scope).filter(|(other, _)| other.entity == key.entity);
            let patterns = theirs.filter_map(|(other, _)| other.repositories.as_ref()).chain([pattern]);
            if patterns.map(|pattern| protocol::pattern::wildcard_length(pattern)).sum::<usize>() > MAX_WILDCARDS {
                return Err(ModelError::Invalid(format!(
                    "the patterns of {name} in one project may total at most {MAX_WILDCARDS} characters, counted \
                     from the first * to the last: use fewer or simpler patterns"
                )));
            }
        }
        if self.snapshot.member(&project.scope, key).is_some() {
            return Err(ModelError::Exists(format!("this membership of {name}")));
        }
        if self.snapshot.members(&project.scope).count() >= MAX_MEMBERS {
            return Err(ModelError::Invalid(format!("a project may have at most {MAX_MEMBERS} memberships")));
        }
        let id = self.id(IdOf::Member)?;
        let member = Member { id, roles: [role].into(), created: self.now, updated: self.now };
        self.put_member(project, key, &name, (None, Some(member)));
        Ok(id)
    }

    /// Gives a membership another role.
    ///
    /// # Errors
    /// [`ModelError::Absent`].
    pub fn change_member(&mut self, project: &ProjectName, id: u32, role: u32) -> Result<(), ModelError> {
        let project = self.snapshot.project(project).ok_or(ModelError::Absent("project"))?;
        let (key, old) = self.snapshot.member_by_id(&project.scope, id).ok_or(ModelError::Absent("member"))?;
        let name = self.name_of(&key.entity).unwrap_or_default();
        let roles = [role].into();
        if old.roles != roles {
            let member = Member { roles, updated: self.now, ..(**old).clone() };
            self.put_member(project, key, &name, (Some(old), Some(member)));
        }
        Ok(())
    }

    /// Ends a membership.
    ///
    /// # Errors
    /// [`ModelError::Absent`].
    pub fn remove_member(&mut self, project: &ProjectName, id: u32) -> Result<(), ModelError> {
        let project = self.snapshot.project(project).ok_or(ModelError::Absent("project"))?;
        let (key, old) = self.snapshot.member_by_id(&project.scope, id).ok_or(ModelError::Absent("member"))?;
        let name = self.name_of(&key.entity).unwrap_or_default();
        self.put_member(project, key, &name, (Some(old), None));
        Ok(())
    }

    fn put_member(
        &mut self,
        project: &ProjectEntry,
        key: &MemberKey,
        name: &str,
        (before, after): (Option<&Member>, Option<Member>),
    ) {
        // The names are written now, since a role may be renamed or deleted later.
        let audited = |member: &Member| {
            let mut value = serde_json::json!(member);
            crate::roles::name_roles(self.snapshot, &mut value);
            value
        };
        let old = before.map(audited);
        let new = after.as_ref().map(audited);
        self.tell(&Told {
            kind: GovernedKind::Member,
            name,
            project: Some(&project.name),
            before: old.as_ref(),
            after: new.as_ref(),
        });
        let topic = protocol::view::Topic { scope: project.scope, kind: RecordKind::MEMBER, key: key.to_key() };
        match after {
            Some(member) => self.put(topic, &Value::Member(member)),
            None => self.delete(topic),
        }
    }

    fn name_of(&self, entity: &Entity) -> Result<String, ModelError> {
        let user = |id| self.snapshot.user_by_id(id).map(|user| &user.name).ok_or(ModelError::Absent("user"));
        let group = |id| self.snapshot.group_by_id(id).map(|group| &group.name).ok_or(ModelError::Absent("group"));
        let name = match entity {
            Entity::User(id) => user(*id)?,
            Entity::Group(id) => group(*id)?,
        };
        Ok(name.to_string())
    }
}

/// The most local members of a group, so that they fit in its record.
const MAX_GROUP: usize = 10_000;
/// Most memberships of a project.
const MAX_MEMBERS: usize = 10_000;
/// The most characters from first to last `*`, over the patterns of one user or group in a project. Each request
/// compares them all.
const MAX_WILDCARDS: usize = 1024;

fn check_group(name: &str, origin: u8, dn: &str) -> Result<(), ModelError> {
    crate::text_rules::TextRules::name("a group's name", MAX_TEXT).check(name)?;
    if let Some(hidden) = names::hidden(name) {
        let shown = names::shown(hidden);
        return Err(ModelError::Invalid(format!(
            "a group name must not contain {shown}: it is invisible or looks like another character"
        )));
    }
    if !(1..=3).contains(&origin) {
        return Err(ModelError::Invalid("group_type must be 1 (LDAP), 2 (HTTP) or 3 (OIDC)".into()));
    }
    if dn.len() > 512 || dn.contains(char::is_control) || (origin == 1 && !dn.contains('=')) {
        return Err(ModelError::Invalid("ldap_group_dn must be a distinguished name".into()));
    }
    Ok(())
}

/// A pattern over repositories: `*` stands for any part of one path component, `**` for any number of them.
pub fn check_pattern(pattern: &str) -> Result<(), ModelError> {
    let good = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "._-/*".contains(c);
    if pattern.is_empty() || pattern.len() > 255 || !pattern.chars().all(good) || pattern.matches('*').count() > 8 {
        return Err(ModelError::Invalid(
            "repositories must be a pattern of at most 255 characters: lower-case letters, digits, . _ - /, and up \
             to 8 wildcards (*)"
                .into(),
        ));
    }
    Ok(())
}

impl NamedValue<User> {
    /// Whether this is the administrator every node has.
    #[must_use]
    pub const fn is_built_in(&self) -> bool {
        self.is.id == USER_ADMIN
    }
}
