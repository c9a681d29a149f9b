//! The rules for changing projects, their quotas and their settings. Decision logic only.

use std::collections::BTreeMap;

use protocol::ProjectName;
use protocol::record::governed::{Entity, Member, MemberKey, Metadata, Quota};
use protocol::record::value::{ProjectLife, ProjectSettings, ProjectValue, TagMode, Value};
use protocol::record::{RecordKey, RecordKind, ScopeId};
use protocol::view::Topic;
use storage::meta::{GovernedKind, Write};

use crate::draft::{IdOf, ModelTransaction, Told};
use crate::entry::ProjectEntry;
use crate::{ModelError, proxied, reserved};

/// Harbor's id of the project administrator role.
const PROJECT_ADMIN: u32 = 1;

/// The most metadata entries of a project.
const MAX_METADATA: usize = 64;
/// The maximum length of a metadata value in bytes.
const MAX_METADATA_VALUE: usize = 4096;

/// Metadata key: whether content pushed to another project of the same name is shown in this one, regardless of who can
/// then see it. Only system administrators may set it, not those who create or change a project.
pub const MERGE: &str = "merge";

/// Metadata key that no request can change: a robot created the project. As in Harbor, its owner is then `admin`.
pub const MADE_BY_ROBOT: &str = "made_by_robot";
/// The metadata key that is set once a system administrator has saved the settings of an ordinary account's project.
/// No request can name it. A membership could not take its place, because the owner can make anybody a member.
pub const ACCEPTED: &str = "accepted_by_administrator";

/// The key that marks a project which may still have the indexes of a sparse one.
pub const WAS_SPARSE: &str = "was_sparse";

/// The parameters of a new project.
#[derive(Clone, Debug)]
pub struct NewProjectEntry {
    /// Its name.
    pub name: ProjectName,
    /// Whether anyone may pull.
    pub public: bool,
    /// Whether a manifest may name content that is not here.
    pub sparse: bool,
    /// Its metadata.
    pub metadata: Metadata,
    /// The user who owns it and becomes its administrator; `None`: the built-in administrator owns it.
    pub owner: Option<u32>,
    /// Its storage quota, if one is set at creation.
    pub quota: Option<Quota>,
    /// The random nonce that opens the binding of its name.
    pub nonce: [u8; 16],
}

/// An update to a project. `None` leaves a field unchanged.
#[derive(Clone, Debug, Default)]
pub struct ProjectChange {
    /// Whether anyone may pull.
    pub public: Option<bool>,
    /// Whether a manifest may name content that is not here.
    pub sparse: Option<bool>,
    /// The mode that determines who may write its tags.
    pub mode: Option<TagMode>,
    /// The metadata entries to set; `None` removes one.
    pub metadata: Vec<(String, Option<String>)>,
}

impl ModelTransaction<'_> {
    fn project_or(&self, name: &ProjectName) -> Result<&std::sync::Arc<ProjectEntry>, ModelError> {
        self.snapshot.project(name).ok_or(ModelError::Absent("project"))
    }

    /// Creates a project, and returns its id.
    ///
    /// # Errors
    /// [`ModelError::Exists`], [`ModelError::Invalid`], and [`ModelError::Refused`] for a reserved name.
    pub fn create_project(&mut self, new: &NewProjectEntry) -> Result<u32, ModelError> {
        if self.snapshot.project(&new.name).is_some() {
            return Err(ModelError::Exists(format!("project {}", new.name)));
        }
        check_metadata(&new.metadata)?;
        proxied::check(self.snapshot, None, &new.metadata)?;
        let owner = new.owner.and_then(|id| self.snapshot.user_by_id(id));
        let is_by_administrator = new.owner.is_none() || owner.is_some_and(|owner| owner.is.administrator);
        if reserved::is_reserved(&new.name) && (!is_by_administrator || new.metadata.contains_key(MADE_BY_ROBOT)) {
            return Err(ModelError::Refused(format!(
                "Portolan itself uses the project {}, so only a system administrator may create it: choose another name",
                new.name
            )));
        }
        let id = self.id(IdOf::Project)?;
        let settings = ProjectSettings {
            id,
            owner: owner.map_or("admin", |owner| &owner.name).to_owned(),
            metadata: new.metadata.clone(),
            ..ProjectSettings::new(self.now, new.public, new.sparse)
        };
        let scope = ScopeId::project(self.snapshot.mesh(), &new.name, &new.nonce);
        let (name, project) = (new.name.as_str(), Some(&new.name));
        self.tell(&Told { kind: GovernedKind::Project, name, project, before: None, after: Some(&settings) });
        let value = ProjectValue { name: new.name.clone(), nonce: new.nonce, life: ProjectLife::Open(settings) };
        self.put(Topic::project(scope), &Value::Project(value));
        if let Some(owner) = owner {
            let key = MemberKey { entity: Entity::User(owner.is.id), repositories: None };
            let id = self.id(IdOf::Member)?;
            let member = Member { id, roles: [PROJECT_ADMIN].into(), created: self.now, updated: self.now };
            self.put(Topic { scope, kind: RecordKind::MEMBER, key: key.to_key() }, &Value::Member(member));
        }
        if let Some(bytes) = new.quota {
            self.put(quota_topic(scope), &Value::Quota(Quota { updated: self.now, ..bytes }));
        }
        Ok(id)
    }

    /// Changes a project's settings.
    ///
    /// # Errors
    /// [`ModelError::Absent`], [`ModelError::Invalid`].
    pub fn change_project(&mut self, name: &ProjectName, change: &ProjectChange) -> Result<(), ModelError> {
        let old = std::sync::Arc::clone(self.project_or(name)?);
        let mut settings = old.settings.clone();
        settings.public = change.public.unwrap_or(settings.public);
        settings.sparse = change.sparse.unwrap_or(settings.sparse);
        if old.settings.sparse && !settings.sparse {
            settings.metadata.insert(WAS_SPARSE.into(), "true".into());
        }
        if let Some(mode) = change.mode.as_ref().filter(|mode| **mode != settings.mode) {
            (settings.mode, settings.epoch) = (mode.clone(), settings.epoch + 1);
        }
        for (key, value) in &change.metadata {
            match value {
                Some(value) => drop(settings.metadata.insert(key.clone(), value.clone())),
                None => drop(settings.metadata.remove(key)),
            }
        }
        let was = &old.settings.metadata;
        if was.contains_key(proxied::UPSTREAMS) && !settings.metadata.contains_key(proxied::UPSTREAMS) {
            // Sites need a moment to drop what they have cached, and keep the names of its repositories.
            if settings.public && self.snapshot.is_partly_public(&old) {
                return Err(ModelError::Refused(
                    "without an upstream, this public project would show everybody what only its members may pull: \
                     make it private, or delete it and create it again"
                        .into(),
                ));
            }
            proxied::forget(&mut settings.metadata);
        }
        // A proxy cache has no residency, and the images that were pushed to the project would still be served.
        let becomes_cache = !was.contains_key(proxied::UPSTREAMS) && settings.metadata.contains_key(proxied::UPSTREAMS);
        let rules = self.snapshot.placement_rules().of_project(&old);
        if becomes_cache && rules.iter().any(|rule| !rule.policy().allowed_regions.is_empty()) {
            return Err(ModelError::Refused(
                "a replication policy keeps this project within some regions, which a proxy cache can't be: create \
                 another project for the cache"
                    .into(),
            ));
        }
        if settings == old.settings {
            return Ok(());
        }
        check_metadata(&settings.metadata)?;
        proxied::check(self.snapshot, Some(was), &settings.metadata)?;
        // A delete that it undid stays undone: every later version of an open project records that.
        settings.updated = self.now;
        let (before, after) = (Some(&old.settings), Some(&settings));
        self.tell(&Told { kind: GovernedKind::Project, name: name.as_str(), project: Some(name), before, after });
        let value = ProjectValue { name: name.clone(), nonce: old.nonce, life: ProjectLife::Open(settings) };
        self.put(Topic::project(old.scope), &Value::Project(value));
        Ok(())
    }

    /// Deletes a project. With `full`, also one that has repositories, with all its content.
    ///
    /// # Errors
    /// [`ModelError::Absent`]. The store checks for repositories.
    pub fn delete_project(&mut self, name: &ProjectName, full: bool) -> Result<(), ModelError> {
        let old = std::sync::Arc::clone(self.project_or(name)?);
        let before = Some(&old.settings);
        self.tell(&Told { kind: GovernedKind::Project, name: name.as_str(), project: Some(name), before, after: None });
        self.end_in_robots(name);
        self.write(Write::Close { project: name.clone(), full });
        Ok(())
    }

    /// Reopens the most recently deleted project of this name.
    ///
    /// # Errors
    /// [`ModelError::Exists`] when one of that name is open. The store checks that one was deleted.
    pub fn undelete_project(&mut self, name: &ProjectName) -> Result<(), ModelError> {
        self.reopen(name, Write::Reopen(name.clone()))
    }

    /// Reopens the deleted project with this name and scope.
    ///
    /// # Errors
    /// As [`ModelTransaction::undelete_project`].
    pub fn undelete_project_of(&mut self, name: &ProjectName, scope: ScopeId) -> Result<(), ModelError> {
        self.reopen(name, Write::ReopenScope(scope))
    }

    /// Deletes a deleted project once more, with the pushes that were unseen.
    pub fn discard_project(&mut self, name: &ProjectName, scope: ScopeId) {
        // The event belongs to no project: another one may have the name now.
        let (name, id) = (format!("{name} (unseen pushes)"), BTreeMap::from([("scope", scope.to_string())]));
        self.tell(&Told { kind: GovernedKind::Project, name: &name, project: None, before: Some(&id), after: None });
        self.write(Write::Discard(scope));
    }

    fn reopen(&mut self, name: &ProjectName, write: Write) -> Result<(), ModelError> {
        if self.snapshot.project(name).is_some() {
            return Err(ModelError::Exists(format!("project {name}")));
        }
        let after: Option<&ProjectSettings> = None;
        self.tell(&Told { kind: GovernedKind::Project, name: name.as_str(), project: Some(name), before: None, after });
        self.write(write);
        Ok(())
    }
}

pub(super) fn quota_topic(scope: ScopeId) -> Topic {
    Topic { scope, kind: RecordKind::QUOTA, key: RecordKey::single() }
}

fn check_metadata(metadata: &Metadata) -> Result<(), ModelError> {
    let good = |(key, value): (&String, &String)| {
        !key.is_empty() && key.len() <= 255 && value.len() <= MAX_METADATA_VALUE && !key.contains(char::is_control)
    };
    if metadata.len() > MAX_METADATA || !metadata.iter().all(good) {
        return Err(ModelError::Invalid(format!(
            "a project may have at most {MAX_METADATA} settings of at most {MAX_METADATA_VALUE} characters"
        )));
    }
    Ok(())
}
