//! Robots: who may give them what.
//!
//! What is given to a robot is the giver's own to give, so that nobody reaches by a robot what they have no right to
//! themselves (CVE-2019-16919); that holds for a secret too, which is all that its robot may do.

use std::sync::Arc;

use protocol::ProjectName;
use protocol::record::ScopeId;

use super::Registry;
use super::projects::still;
use crate::auth::{Authenticator, ClientSecret, PrincipalKind, full_name};
use crate::directory::{self, DirectoryError, DirectorySnapshot, RobotChange, RobotEntry};
use crate::policy::rights::{AccessTarget, EVERYWHERE, SYSTEM, allows, may_hand_on, robot_permission};
use crate::policy::roles::{PROJECT_VOCABULARY, SYSTEM_VOCABULARY};
use crate::policy::{Permission, Resource, RobotPermit, Sight, Verb};

/// Something a robot shall be able to do, at a place of its record: `/`, `*`, or a project's name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestedPermission {
    /// The place.
    pub namespace: String,
    /// What.
    pub permission: Permission,
}

/// A robot someone wants.
#[derive(Clone, Debug)]
pub struct NewRobot {
    /// Its name, without prefix and project.
    pub name: String,
    /// What it shall be able to do.
    pub gifts: Vec<RequestedPermission>,
    /// How many days it lives; `None`: for ever.
    pub days: Option<u32>,
    /// Free text.
    pub description: String,
    /// Whether it is shut out at first.
    pub disabled: bool,
    /// Whether its pulls do not count as a use of the image.
    pub ignore_pulls: bool,
}

/// What is to be different about a robot.
#[derive(Clone, Debug, Default)]
pub struct RobotWish {
    /// What it shall be able to do; `None`: as before.
    pub gifts: Option<Vec<RequestedPermission>>,
    /// How many days it lives.
    pub days: Option<Option<u32>>,
    /// Free text.
    pub description: Option<String>,
    /// Whether it is shut out.
    pub disabled: Option<bool>,
    /// Whether its pulls do not count as a use of the image.
    pub ignore_pulls: Option<bool>,
}

/// How a record names the account that made a robot: by its id, which is nobody else's ever.
fn creator_word(kind: PrincipalKind) -> String {
    match kind {
        PrincipalKind::User(id) => format!("u{id}"),
        PrincipalKind::Robot(id) => format!("r{id}"),
        // The operator acts for the administrator; nobody who did not log in makes robots.
        PrincipalKind::Operator | PrincipalKind::Anonymous => format!("u{}", directory::USER_ADMIN),
    }
}

/// The account that made a robot, by a letter for its kind and its id.
#[must_use]
pub fn creator(robot: &RobotEntry) -> Option<PrincipalKind> {
    let (kind, id) = robot.is.is.creator.split_at_checked(1)?;
    let id = id.parse().ok()?;
    match kind {
        "u" => Some(PrincipalKind::User(id)),
        "r" => Some(PrincipalKind::Robot(id)),
        _ => None,
    }
}

/// Whether a robot of `project`, or of the system, can be given this.
fn check_gifts(project: Option<&ProjectName>, gifts: &[RequestedPermission]) -> Result<(), DirectoryError> {
    let invalid = |text: String| Err(DirectoryError::Invalid(text));
    for RequestedPermission { namespace, permission } in gifts {
        let vocabulary = if namespace == SYSTEM { SYSTEM_VOCABULARY } else { PROJECT_VOCABULARY };
        if !vocabulary.contains(permission) {
            return invalid(format!(
                "a robot can't be given {permission} at that level: GET /api/v2.0/permissions lists what it can"
            ));
        }
        if project.is_some_and(|own| own.as_str() != namespace) {
            return invalid("a project robot can have permissions only in its own project".into());
        }
    }
    Ok(())
}

/// Whether `giver` may give all this, and each project is there.
fn check_giver<'g>(
    book: &DirectorySnapshot,
    giver: PrincipalKind,
    gifts: impl IntoIterator<Item = &'g RequestedPermission>,
) -> Result<(), DirectoryError> {
    // A body can repeat one permission a thousand times, and all other changes wait for this check.
    let mut seen = std::collections::BTreeSet::new();
    for RequestedPermission { namespace, permission } in gifts.into_iter().filter(|gift| seen.insert(*gift)) {
        if !may_hand_on(book, giver, *permission, namespace) {
            return Err(DirectoryError::Refused(format!(
                "this account can't grant {permission} in {namespace}, because it does not hold that permission itself"
            )));
        }
        if namespace != SYSTEM && namespace != EVERYWHERE {
            let name = namespace.parse::<ProjectName>().ok();
            name.and_then(|name| book.project(&name)).ok_or(DirectoryError::Absent("project"))?;
        }
    }
    Ok(())
}

/// What a robot was given, from its record. What can't be read is no permission to anyone.
#[must_use]
pub fn gifts_of(robot: &RobotEntry) -> Vec<RequestedPermission> {
    let read = |text: &String| {
        let (namespace, permission) = text.split_once(' ')?;
        let (resource, action) = permission.split_once(':')?;
        let permission = Permission::from_words(resource, action)?;
        Some(RequestedPermission { namespace: namespace.to_owned(), permission })
    };
    robot.is.is.permissions.iter().filter_map(read).collect()
}

fn record(gifts: &[RequestedPermission]) -> Vec<String> {
    gifts.iter().map(|gift| robot_permission(&gift.namespace, gift.permission)).collect()
}

/// The robot of an id, if the permit is about where it belongs.
fn robot_of<'b>(book: &'b DirectorySnapshot, permit: &RobotPermit, id: u32) -> Result<&'b RobotEntry, DirectoryError> {
    permit.within().map_or(Ok(()), |within| still(book, within))?;
    let scope = permit.project().map(|project| project.scope);
    book.robot_by_id(id).filter(|robot| robot.scope == scope).ok_or(DirectoryError::Absent("robot"))
}

/// Whether someone may see a robot in a list.
fn is_listed(book: &DirectorySnapshot, sight: &Sight, robot: &RobotEntry) -> bool {
    const LIST: Permission = Permission::new(Resource::Robot, Verb::List);
    match robot.scope {
        None => allows(book, sight.holder(), LIST, AccessTarget::System),
        Some(scope) => book.project_of(&scope).is_some_and(|project| sight.has(book, LIST, &project.name)),
    }
}

impl Registry {
    /// The robots that go on working when an account is gone, of one project or of all: those it made and those that these
    /// made, by their full names, as far as they may be seen. `wants`: those of this scope.
    #[must_use]
    pub fn robots_made_by(
        &self,
        sight: &Sight,
        maker: PrincipalKind,
        wants: impl Fn(Option<&ScopeId>) -> bool,
    ) -> Vec<String> {
        self.directory.read(|book| {
            let (mut robots, mut by_maker) = (Vec::new(), std::collections::BTreeMap::<u32, Vec<_>>::new());
            for robot in book.robots() {
                match creator(robot) {
                    Some(by) if by == maker => robots.push(robot),
                    Some(PrincipalKind::Robot(id)) => by_maker.entry(id).or_default().push(robot),
                    _ => {}
                }
            }
            // Each site has its own block of ids, so a robot's id may be below its maker's.
            let mut next = 0;
            while let Some(id) = robots.get(next).map(|robot| robot.is.is.id) {
                robots.extend(by_maker.remove(&id).unwrap_or_default());
                next += 1;
            }
            robots.sort_unstable_by_key(|robot| robot.is.is.id);
            let left = robots.into_iter().filter(|robot| wants(robot.scope.as_ref()) && is_listed(book, sight, robot));
            left.map(|robot| full_name(book, robot)).collect()
        })
    }

    /// Makes a robot; gives back its id and its secret, which is told this once.
    pub async fn create_robot(
        &self,
        permit: &RobotPermit,
        auth: &Authenticator,
        new: NewRobot,
        request: &Arc<str>,
    ) -> Result<(u32, ClientSecret), DirectoryError> {
        let project = permit.project().map(|project| project.name.clone());
        let NewRobot { name, gifts, days, description, disabled, ignore_pulls } = new;
        check_gifts(project.as_ref(), &gifts)?;
        let (secret, kept) = auth.new_robot_secret();
        let permissions = record(&gifts);
        let creator = creator_word(permit.holder());
        let asked = directory::NewRobotEntry {
            name,
            project,
            permissions,
            days,
            description,
            disabled,
            ignore_pulls,
            creator,
            secret: kept,
        };
        let act = self.act(permit.actor(), request);
        let make = self.directory.change(&act, |draft| {
            permit.within().map_or(Ok(()), |within| still(draft.book, within))?;
            check_giver(draft.book, permit.holder(), &gifts)?;
            draft.create_robot(&asked)
        });
        Ok((make.await?, secret))
    }

    /// Changes a robot. What is new among its permissions is the holder's to give.
    pub async fn change_robot(
        &self,
        permit: &RobotPermit,
        id: u32,
        wish: &RobotWish,
        request: &Arc<str>,
    ) -> Result<(), DirectoryError> {
        let project = permit.project().map(|project| &project.name);
        let gifts = wish.gifts.as_deref();
        gifts.map_or(Ok(()), |gifts| check_gifts(project, gifts))?;
        let RobotWish { days, description, disabled, ignore_pulls, .. } = wish.clone();
        let change =
            RobotChange { permissions: gifts.map(record), days, description, disabled, ignore_pulls, secret: None };
        let act = self.act(permit.actor(), request);
        let change = self.directory.change(&act, |draft| {
            let robot = robot_of(draft.book, permit, id)?;
            let (held, was) = (gifts_of(robot), &robot.is.is);
            // To enable a robot or lengthen its life is to give it all its permissions again.
            let lives_longer = days.is_some_and(|days| days.unwrap_or(u32::MAX) > was.days.unwrap_or(u32::MAX));
            let is_revived = lives_longer || (was.disabled && disabled == Some(false));
            let new = gifts.unwrap_or(&held).iter().filter(|gift| is_revived || !held.contains(gift));
            check_giver(draft.book, permit.holder(), new)?;
            draft.change_robot(id, &change)
        });
        change.await
    }

    /// Gives a robot another secret: a chosen one, as [`Authenticator::keep_robot_secret`] keeps it, or one that is made and
    /// given back.
    ///
    /// # Errors
    /// [`DirectoryError`]; [`DirectoryError::Refused`] for one who has less than the robot.
    pub async fn refresh_robot(
        &self,
        permit: &RobotPermit,
        auth: &Authenticator,
        (id, chosen): (u32, Option<[u8; 32]>),
        request: &Arc<str>,
    ) -> Result<Option<ClientSecret>, DirectoryError> {
        let (made, kept) = match chosen {
            Some(kept) => (None, kept),
            None => {
                let (secret, kept) = auth.new_robot_secret();
                (Some(secret), kept)
            }
        };
        let change = RobotChange { secret: Some(kept), ..RobotChange::default() };
        let act = self.act(permit.actor(), request);
        let refresh = self.directory.change(&act, |draft| {
            let robot = robot_of(draft.book, permit, id)?;
            // Who has its secret is the robot.
            let gifts = gifts_of(robot);
            gifts.iter().try_for_each(|RequestedPermission { namespace, permission }| {
                let may = may_hand_on(draft.book, permit.holder(), *permission, namespace);
                let why = || DirectoryError::Refused("this robot has permissions that this account lacks".into());
                if may { Ok(()) } else { Err(why()) }
            })?;
            draft.change_robot(id, &change)
        });
        refresh.await?;
        Ok(made)
    }

    /// Deletes a robot.
    pub async fn delete_robot(&self, permit: &RobotPermit, id: u32, request: &Arc<str>) -> Result<(), DirectoryError> {
        let act = self.act(permit.actor(), request);
        let delete = self.directory.change(&act, |draft| {
            robot_of(draft.book, permit, id)?;
            draft.delete_robot(id)
        });
        delete.await
    }
}
