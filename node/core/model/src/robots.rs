//! Robots: accounts for programs. Decision logic only; the caller checks that permissions exist and that the creator
//! may grant them.

use protocol::record::governed::Robot;
use protocol::record::value::Value;
use protocol::record::{RecordKind, ScopeId};
use protocol::view::Topic;
use protocol::{ProjectName, Timestamp};
use storage::meta::GovernedKind;

use crate::ModelError;
use crate::draft::{IdOf, ModelTransaction, Told};
use crate::entry::RobotEntry;
use crate::snapshot::ModelSnapshot;
use crate::text_rules::{TextRules, visible};

/// The most permissions of a robot, so that they fit in its record.
pub const MAX_PERMISSIONS: usize = 1000;
/// Most robots this node keeps in memory.
const MAX_ROBOTS: usize = 200_000;

const DAY: u64 = 24 * 60 * 60 * 1000;

/// The parameters of a new robot.
#[derive(Clone, Debug)]
pub struct NewRobotEntry {
    /// Its name, without prefix and project.
    pub name: String,
    /// The project it belongs to; `None`: the system.
    pub project: Option<ProjectName>,
    /// "namespace resource:action", each once.
    pub permissions: Vec<String>,
    /// Its lifetime in days; `None`: unlimited.
    pub days: Option<u32>,
    /// Free text.
    pub description: String,
    /// Whether it starts disabled.
    pub disabled: bool,
    /// Whether its pulls do not count as a use of the image.
    pub ignore_pulls: bool,
    /// Its creator.
    pub creator: String,
    /// The hash of its secret.
    pub secret: [u8; 32],
}

/// An update to a robot. `None` leaves a field unchanged.
#[derive(Clone, Debug, Default)]
pub struct RobotChange {
    /// Its permissions.
    pub permissions: Option<Vec<String>>,
    /// Its lifetime in days from its creation; `Some(None)`: unlimited.
    pub days: Option<Option<u32>>,
    /// Free text.
    pub description: Option<String>,
    /// Whether it is disabled.
    pub disabled: Option<bool>,
    /// Whether its pulls do not count as a use of the image.
    pub ignore_pulls: Option<bool>,
    /// The hash of a new secret.
    pub secret: Option<[u8; 32]>,
}

impl ModelSnapshot {
    fn robot_or(&self, id: u32) -> Result<&RobotEntry, ModelError> {
        self.robot_by_id(id).ok_or(ModelError::Absent("robot"))
    }
}

fn check_name(name: &str) -> Result<(), ModelError> {
    let good = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "._-".contains(c);
    let has = "lower-case letters, digits, . _ -";
    TextRules { good, has, ..TextRules::name("a robot's name", 255) }.check(name)?;
    if !name.starts_with(|c: char| c.is_ascii_alphanumeric()) {
        return Err(ModelError::Invalid("a robot's name must begin with a letter or digit".into()));
    }
    Ok(())
}

fn check_permissions(permissions: &[String]) -> Result<(), ModelError> {
    if permissions.is_empty() || permissions.len() > MAX_PERMISSIONS {
        return Err(ModelError::Invalid(format!("a robot must have 1 to {MAX_PERMISSIONS} permissions")));
    }
    Ok(())
}

fn check(days: Option<u32>, description: &str) -> Result<(), ModelError> {
    if days == Some(0) {
        return Err(ModelError::Invalid("duration must be a number of days, at least 1, or -1 for no expiry".into()));
    }
    let (good, has) = (|c: char| c == '\n' || visible(c), "no control characters but line breaks");
    TextRules { good, has, ..TextRules::text("a robot's description", 1024) }.check(description)
}

fn expires(created: Timestamp, days: Option<u32>) -> Option<Timestamp> {
    days.map(|days| Timestamp(created.0.saturating_add(u64::from(days).saturating_mul(DAY))))
}

impl ModelTransaction<'_> {
    /// Creates a robot, and returns its id.
    ///
    /// # Errors
    /// [`ModelError::Invalid`], [`ModelError::Exists`], [`ModelError::Absent`]: the project.
    pub fn create_robot(&mut self, new: &NewRobotEntry) -> Result<u32, ModelError> {
        check_name(&new.name)?;
        check_permissions(&new.permissions)?;
        check(new.days, &new.description)?;
        let scope = match &new.project {
            Some(name) => Some(self.snapshot.project(name).ok_or(ModelError::Absent("project"))?.scope),
            None => None,
        };
        if self.snapshot.is_robot_said(scope, &new.name) {
            return Err(ModelError::Exists(format!("robot {}", new.name)));
        }
        if self.snapshot.robots().count() >= MAX_ROBOTS {
            return Err(ModelError::Refused(format!("this mesh has reached its limit of {MAX_ROBOTS} robots")));
        }
        let mut permissions = new.permissions.clone();
        permissions.sort_unstable();
        permissions.dedup();
        let id = self.id(IdOf::Robot)?;
        let robot = Robot {
            id,
            generation: 1,
            permissions,
            disabled: new.disabled,
            expires: expires(self.now, new.days),
            days: new.days,
            secret: new.secret,
            description: new.description.clone(),
            creator: new.creator.clone(),
            created: self.now,
            updated: self.now,
            ignore_pulls: new.ignore_pulls,
        };
        self.put_robot(scope, &new.name, None, Some(robot));
        Ok(id)
    }

    pub(super) fn put_robot(
        &mut self,
        scope: Option<ScopeId>,
        name: &str,
        before: Option<&Robot>,
        after: Option<Robot>,
    ) {
        let project = scope.and_then(|scope| self.snapshot.project_of(&scope)).map(|project| project.name.clone());
        let (kind, after_told) = (GovernedKind::Robot, after.as_ref());
        self.tell(&Told { kind, name, project: project.as_ref(), before, after: after_told });
        let topic: Topic = Self::topic(scope.unwrap_or_else(|| self.snapshot.mesh_wide()), RecordKind::ROBOT, name);
        match after {
            Some(robot) => self.put(topic, &Value::Robot(robot)),
            None => self.delete(topic),
        }
    }

    /// Changes a robot. A loss of rights or a new secret ends its earlier log-ins.
    ///
    /// # Errors
    /// [`ModelError::Invalid`], [`ModelError::Absent`].
    pub fn change_robot(&mut self, id: u32, change: &RobotChange) -> Result<(), ModelError> {
        let old = std::sync::Arc::clone(self.snapshot.robot_or(id)?);
        let mut robot = old.is.is.clone();
        // A robot that lost all its permissions with a project can still be disabled.
        if let Some(permissions) = &change.permissions {
            check_permissions(permissions)?;
            robot.permissions.clone_from(permissions);
            robot.permissions.sort_unstable();
            robot.permissions.dedup();
        }
        if let Some(days) = change.days {
            (robot.days, robot.expires) = (days, expires(robot.created, days));
        }
        robot.description = change.description.clone().unwrap_or(robot.description);
        robot.disabled = change.disabled.unwrap_or(robot.disabled);
        robot.ignore_pulls = change.ignore_pulls.unwrap_or(robot.ignore_pulls);
        robot.secret = change.secret.unwrap_or(robot.secret);
        check(robot.days, &robot.description)?;
        if robot == old.is.is {
            return Ok(());
        }
        robot.updated = self.now;
        robot.generation += 1;
        self.put_robot(old.scope, &old.is.name, Some(&old.is.is), Some(robot));
        Ok(())
    }

    /// Ends the log-ins of system robots with rights in a project that is being deleted. Those rights are stored in the
    /// project and go with it; a later project of the same name is a different one. Call this before the project is
    /// closed.
    pub(super) fn end_in_robots(&mut self, project: &ProjectName) {
        let namespace = format!("{project} ");
        let speaks_of_it = |robot: &&RobotEntry| {
            robot.scope.is_none() && robot.is.is.permissions.iter().any(|held| held.starts_with(&namespace))
        };
        let robots: Vec<RobotEntry> = self.snapshot.robots().filter(speaks_of_it).cloned().collect();
        for robot in robots {
            let (name, before) = (&*robot.is.name, Some(&robot.is.is));
            let now = Robot { updated: self.now, generation: robot.is.is.generation + 1, ..robot.is.is.clone() };
            let mut left = now.clone();
            left.permissions.retain(|held| !held.starts_with(&namespace));
            self.tell(&Told { kind: GovernedKind::Robot, name, project: None, before, after: Some(&left) });
            self.put(self.mesh_wide(RecordKind::ROBOT, name), &Value::Robot(now));
        }
    }

    /// Deletes a robot, and disables its workload trusts. The id is not reused.
    ///
    /// # Errors
    /// [`ModelError::Absent`].
    pub fn delete_robot(&mut self, id: u32) -> Result<(), ModelError> {
        let old = std::sync::Arc::clone(self.snapshot.robot_or(id)?);
        self.put_robot(old.scope, &old.is.name, Some(&old.is.is), None);
        self.disable_trusts_of(id)
    }
}
