//! Handlers for robots and their permissions.

pub(crate) mod why;

use std::collections::BTreeMap;
use std::sync::Arc;

use accounts::{NewRobot, RequestedPermission, RobotUpdate, UserError, creator, permissions_of};
use api_types::time;
use api_types::users::{
    Access, OwnedRobot, PermissionPair, Permissions, Robot, RobotCreate, RobotCreated, RobotPermission, RobotReq,
    RobotSec, RobotSecReq, RobotsLeft,
};
use auth::policy::rights::{EVERYWHERE, SYSTEM};
use auth::policy::roles::{PROJECT_VOCABULARY, SYSTEM_VOCABULARY};
use auth::policy::{AccessDenial, Permission, RobotPermit, Verb, VisibleModel};
use auth::{ClientSecret, PrincipalKind, may_be_robot_secret};
use http::StatusCode;
use model::RobotEntry;
use server::Response;
use webhooks::EndedAccess;

use crate::error::Error;
use crate::q::{Field, ListQuery, Pattern};
use crate::request::ApiRequest;
use crate::route::ProjectKey;
use crate::users::id;
use crate::{error, forwarding, request, sorted};

pub(super) fn get_robot(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (_, robot) = existing(req, Verb::Read)?;
    ApiRequest::json(&req.visible(|model| shown(model, &robot)))
}

pub(super) async fn delete_robot(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (permit, robot) = existing(req, Verb::Delete)?;
    let robots = req.call.services().accounts.robots_made_by(
        &req.visibility(),
        PrincipalKind::Robot(robot.is.is.id),
        forwarding::tells(req.call),
    );
    let ended = EndedAccess::Account(PrincipalKind::Robot(robot.is.is.id));
    let at_risk = req.call.services().webhooks.at_risk(ended, permit.holder(), forwarding::tells(req.call));
    req.call.services().accounts.delete_robot(&permit, robot.is.is.id, &req.call.id).await?;
    let warning = req.call.services().webhooks.left_behind(&at_risk);
    Ok(ApiRequest::warning(ApiRequest::json(&RobotsLeft { robots })?, warning.as_deref()))
}

/// A permit over the robots of a project, or of the system.
fn permit(req: &ApiRequest<'_>, action: Verb, project: Option<&ProjectKey>) -> Result<RobotPermit, Error> {
    let permit = req.call.authorizer().permit_robots(req.principal(), action, project);
    permit.map_err(|denied| match project {
        Some(_) => request::refused(req.call, denied),
        None => request::refused_by_system(req.call, denied),
    })
}

/// The robot in the path, if the caller may perform this action on it; otherwise it is not found.
fn existing(req: &ApiRequest<'_>, action: Verb) -> Result<(RobotPermit, RobotEntry), Error> {
    req.logged_in()?;
    req.call.authorizer().permit_robot(req.principal(), action, id(req, "robot_id")?).map_err(|denied| match denied {
        AccessDenial::Absent => error::not_found("robot"),
        AccessDenial::Challenge | AccessDenial::Forbidden => request::refused(req.call, denied),
    })
}

fn expires_at(robot: &RobotEntry) -> i64 {
    robot.is.is.expires.map_or(-1, |at| i64::try_from(at.as_secs()).unwrap_or(i64::MAX))
}

fn level(robot: &RobotEntry) -> &'static str {
    if robot.scope.is_some() { "project" } else { "system" }
}

fn shown(model: VisibleModel<'_>, robot: &RobotEntry) -> Robot {
    let mut places: BTreeMap<String, Vec<Access>> = BTreeMap::new();
    for RequestedPermission { namespace, permission } in permissions_of(robot) {
        let word = |text: &str| Some(text.to_owned());
        let (resource, action) = (word(permission.resource.as_str()), word(permission.action.as_str()));
        places.entry(namespace).or_default().push(Access { resource, action, effect: word("allow") });
    }
    let permission = |(namespace, access): (String, Vec<Access>)| {
        let kind = if namespace == SYSTEM { "system" } else { "project" };
        RobotPermission { kind: Some(kind.to_owned()), namespace: Some(namespace), access: Some(access) }
    };
    let (creator_type, creator_ref) = match creator(robot) {
        Some(PrincipalKind::Robot(id)) => ("robot", id.into()),
        Some(PrincipalKind::User(id)) => ("local", id.into()),
        Some(PrincipalKind::Anonymous | PrincipalKind::Operator) | None => ("local", 0),
    };
    Robot {
        id: robot.is.is.id.into(),
        name: model.robot_name(robot),
        description: robot.is.is.description.clone(),
        level: level(robot).to_owned(),
        duration: Some(robot.is.is.days.map_or(-1, i64::from)),
        editable: true,
        disable: robot.is.is.disabled,
        ignore_pulls: robot.is.is.ignore_pulls,
        expires_at: expires_at(robot),
        permissions: places.into_iter().map(permission).collect(),
        creator_type: creator_type.to_owned(),
        creator_ref,
        creation_time: time(robot.is.is.created),
        update_time: time(robot.is.is.updated),
    }
}

/// The project whose robots are asked for; `None`: those of the system.
fn asked_project(asked: &ListQuery) -> Result<Option<ProjectKey>, Error> {
    let exact = |names: [&str; 2]| names.into_iter().find_map(|name| asked.filter.get(name));
    match exact(["Level", "level"]) {
        None => Ok(None),
        Some(Pattern::Exact(level)) if level == "system" => Ok(None),
        Some(Pattern::Exact(level)) if level == "project" => match exact(["ProjectID", "project_id"]) {
            Some(Pattern::Exact(id)) => {
                let id = id.parse().map_err(|_| error::bad_request("ProjectID in q must be a number"))?;
                Ok(Some(ProjectKey::Id(id)))
            }
            Some(_) | None => Err(error::bad_request("q needs ProjectID=… with Level=project")),
        },
        Some(_) => Err(error::bad_request("Level in q must be system or project")),
    }
}

/// A robot, and the names that match it in `q`.
struct Row {
    robot: RobotEntry,
    full: String,
    stored: String,
}

pub(super) fn list(req: &ApiRequest<'_>) -> Result<Response, Error> {
    req.logged_in()?;
    let asked = req.list()?;
    let permit = permit(req, Verb::List, asked_project(&asked)?.as_ref())?;
    let page = req.visible(|model| {
        let prefix = model.robot_prefix();
        let mut robots: Vec<_> = model.robots(&permit).collect();
        // The newest first, as Harbor has them.
        robots.sort_unstable_by_key(|robot| std::cmp::Reverse(robot.is.is.id));
        let rows = robots.into_iter().map(|robot| {
            let full = model.robot_name(robot);
            let stored = full.strip_prefix(&prefix).unwrap_or(&full).to_owned();
            Row { robot: Arc::clone(robot), full, stored }
        });
        // A name matches in any of its spellings.
        let name = asked.filter.get("name").or_else(|| asked.filter.get("Name"));
        let spellings = |row: &Row, wanted: &Pattern| {
            [&*row.full, &*row.stored, &*row.robot.is.name].into_iter().any(|name| wanted.accepts(Field::Text(name)))
        };
        let rows = rows.filter(|row| name.is_none_or(|wanted| spellings(row, wanted)));
        sorted::page(&asked, rows, |row, key| field(&row.robot, key)).map(|row| shown(model, &row.robot))
    });
    page.respond(&req.call.head.uri)
}

/// A robot in the list of all robots.
struct OwnedRow {
    robot: RobotEntry,
    name: String,
    project: Option<String>,
}

pub(super) fn list_all(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (asked, permit) = (req.list()?, req.administrator()?);
    let page = req.visible(|model| {
        let rows = model.all_robots(permit).map(|(robot, project)| OwnedRow {
            robot: Arc::clone(robot),
            name: model.robot_name(robot),
            project: project.map(ToString::to_string),
        });
        let page = sorted::page(&asked, rows, owned_field);
        page.map(|row| OwnedRobot { robot: shown(model, &row.robot), project: row.project })
    });
    page.respond(&req.call.head.uri)
}

fn owned_field<'r>(row: &'r OwnedRow, key: &str) -> Option<Field<'r>> {
    match key {
        "name" => Some(Field::Text(&row.name)),
        "project" => Some(Field::Text(row.project.as_deref().unwrap_or_default())),
        "level" => Some(Field::Text(level(&row.robot))),
        "expires" => Some(Field::Number(row.robot.is.is.expires.map_or(i64::MAX, |_| expires_at(&row.robot)))),
        _ => field(&row.robot, key),
    }
}

fn field<'r>(entry: &'r RobotEntry, key: &str) -> Option<Field<'r>> {
    let robot = &entry.is.is;
    Some(match key {
        "id" | "ID" => Field::Number(robot.id.into()),
        "description" | "Description" => Field::Text(&robot.description),
        "disable" | "disabled" | "Disabled" => Field::Flag(robot.disabled),
        "expires_at" | "expiresat" | "ExpiresAt" => Field::Number(expires_at(entry)),
        "duration" | "Duration" => Field::Number(robot.days.map_or(-1, i64::from)),
        "creation_time" | "CreationTime" => Field::at(robot.created),
        "update_time" | "UpdateTime" => Field::at(robot.updated),
        _ => return None,
    })
}

/// Parses the requested permissions from their API form.
fn permissions(permissions: &[RobotPermission]) -> Result<Vec<RequestedPermission>, Error> {
    let mut gifts = Vec::new();
    for RobotPermission { kind, namespace, access } in permissions {
        let namespace = namespace.as_deref().unwrap_or_default();
        let namespace = match kind.as_deref() {
            Some("system") if matches!(namespace, "" | SYSTEM) => SYSTEM,
            Some("project") if !matches!(namespace, "" | SYSTEM) => namespace,
            Some("system" | "project") => {
                return Err(error::bad_request("a permission's namespace does not match its kind"));
            }
            Some(_) | None => return Err(error::bad_request("a permission's kind must be system or project")),
        };
        let access = access.as_deref().unwrap_or_default();
        if access.is_empty() {
            return Err(error::bad_request("a permission's access list must not be empty"));
        }
        for Access { resource, action, effect } in access {
            if !matches!(effect.as_deref(), None | Some("" | "allow")) {
                return Err(error::bad_request("effect must be allow: everything else is denied by default"));
            }
            let (resource, action) = (resource.as_deref().unwrap_or_default(), action.as_deref().unwrap_or_default());
            let permission = Permission::from_words(resource, action)
                .ok_or_else(|| error::bad_request(format!("there is no permission {resource}:{action}")))?;
            gifts.push(RequestedPermission { namespace: namespace.to_owned(), permission });
        }
    }
    if gifts.is_empty() {
        return Err(error::bad_request("permissions is missing or empty"));
    }
    Ok(gifts)
}

/// Parses a lifetime in days; -1 is unlimited.
fn days(duration: i64) -> Result<Option<u32>, Error> {
    match duration {
        -1 => Ok(None),
        days if (1..i64::from(i32::MAX)).contains(&days) => Ok(u32::try_from(days).ok()),
        _ => Err(error::bad_request("duration must be a number of days, at least 1, or -1 for no expiry")),
    }
}

/// The one project of a project's robot.
fn only_project(permissions: &[RobotPermission]) -> Result<ProjectKey, Error> {
    match permissions {
        [RobotPermission { kind: Some(kind), namespace: Some(name), .. }]
            if kind == "project" && name != EVERYWHERE =>
        {
            Ok(ProjectKey::Name(name.clone()))
        }
        _ => Err(error::bad_request(
            "a project robot must have exactly one permission, of kind project, for its own project",
        )),
    }
}

/// Maps the refusal to delegate a missing permission to Harbor's error code.
fn given(error: model::ModelError) -> Error {
    if let model::ModelError::Refused(why) = error {
        return error::denied(why);
    }
    error.into()
}

pub(super) async fn create(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    req.logged_in()?;
    let asked: RobotCreate = req.read().await?;
    let days = days(asked.duration.unwrap_or_default())?;
    let wanted = asked.permissions.unwrap_or_default();
    let permissions = permissions(&wanted)?;
    let project = match asked.level.as_deref() {
        Some("system") => None,
        Some("project") => Some(only_project(&wanted)?),
        Some(_) | None => return Err(error::bad_request("level must be system or project")),
    };
    let permit = permit(req, Verb::Create, project.as_ref())?;
    let name = asked.name.unwrap_or_default();
    let (description, disabled) = (asked.description.unwrap_or_default(), asked.disable.unwrap_or_default());
    let new = NewRobot {
        name,
        permissions,
        days,
        description,
        disabled,
        ignore_pulls: asked.ignore_pulls.unwrap_or_default(),
    };
    let services = req.call.services();
    let made = services.accounts.create_robot(&permit, req.call.authenticator(), new, &req.call.id).await;
    let (id, secret) = made.map_err(given)?;
    let made = req.visible(|model| {
        let robot = model.robot(&permit, id)?;
        Some(RobotCreated {
            id: id.into(),
            name: model.robot_name(robot),
            secret: secret.reveal().to_owned(),
            creation_time: time(robot.is.is.created),
            expires_at: expires_at(robot),
        })
    });
    let mut response = ApiRequest::json(&made.ok_or_else(|| error::not_found("robot"))?)?;
    *response.status_mut() = StatusCode::CREATED;
    response.headers_mut().extend(std::mem::take(req.created(&format!("/api/v2.0/robots/{id}")).headers_mut()));
    Ok(ApiRequest::ignoring(
        response,
        &[(
            asked.secret.is_some_and(|secret| !secret.reveal().is_empty()),
            "secret is ignored: set one with PATCH /robots/ID",
        )],
    ))
}

pub(super) async fn update(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    existing(req, Verb::Update)?;
    let asked: RobotReq = req.read().await?;
    let (permit, robot) = existing(req, Verb::Update)?;
    let full = req.visible(|model| model.robot_name(&robot));
    if asked.name.is_some_and(|name| name != full) || asked.level.is_some_and(|said| said != level(&robot)) {
        return Err(error::bad_request("a robot's name and level can't be changed"));
    }
    let wish = RobotUpdate {
        permissions: asked.permissions.as_deref().map(permissions).transpose()?,
        days: asked.duration.map(days).transpose()?,
        description: asked.description,
        disabled: asked.disable,
        ignore_pulls: asked.ignore_pulls,
    };
    let change = req.call.services().accounts.change_robot(&permit, robot.is.is.id, &wish, &req.call.id);
    change.await.map_err(given)?;
    Ok(ApiRequest::done())
}

pub(super) async fn refresh(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    existing(req, Verb::Update)?;
    let asked: RobotSecReq = req.read().await?;
    let (services, auth) = (req.call.services(), req.call.authenticator());
    let chosen = match asked.secret.map(|secret| ClientSecret::new(secret.reveal())) {
        Some(secret) if may_be_robot_secret(&secret) => {
            Some(auth.keep_robot_secret(&secret, req.call.tenant()).await.map_err(UserError::from)?)
        }
        Some(secret) if !secret.reveal().is_empty() => {
            return Err(error::bad_request(
                "a secret must have 8 to 128 characters, with an upper-case letter, a lower-case letter and a \
                 digit; omit it to have one generated",
            ));
        }
        Some(_) | None => None,
    };
    let (permit, robot) = existing(req, Verb::Update)?;
    let made =
        services.accounts.refresh_robot(&permit, auth, (robot.is.is.id, chosen), &req.call.id).await.map_err(given)?;
    ApiRequest::json(&RobotSec { secret: made.map_or_else(String::new, |secret| secret.reveal().to_owned()) })
}

/// The permissions that robots can have: the full list for callers who may create system robots, and only project
/// permissions for callers who may create project robots.
pub(super) fn vocabulary(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (of_system, of_any) = req.call.authorizer().makes_robots(req.logged_in()?);
    if !of_any {
        return Err(error::forbidden());
    }
    // Scripts grant all that this route lists, so it keeps to Harbor's permissions.
    let own = [model::permission::RELEASE, model::permission::VIEW_FLEET];
    let pairs = |known: &[Permission]| known.iter().filter(|it| !own.contains(it)).map(pair).collect();
    let system = if of_system { pairs(SYSTEM_VOCABULARY) } else { Vec::new() };
    ApiRequest::json(&Permissions { system, project: pairs(PROJECT_VOCABULARY) })
}

fn pair(permission: &Permission) -> PermissionPair {
    let (resource, action) = (permission.resource.as_str().to_owned(), permission.action.as_str().to_owned());
    PermissionPair { resource, action }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(kind: &str, namespace: &str, access: &[(&str, &str)]) -> RobotPermission {
        let word = |text: &str| Some(text.to_owned());
        let one =
            |(resource, action): &(&str, &str)| Access { resource: word(resource), action: word(action), effect: None };
        RobotPermission { kind: word(kind), namespace: word(namespace), access: Some(access.iter().map(one).collect()) }
    }

    #[test]
    fn only_words_of_the_vocabulary_at_places_that_fit_are_gifts() {
        let pull = [("repository", "pull")];
        assert_eq!(
            permissions(&[asked("project", "*", &pull), asked("system", "/", &[("project", "list")])]).unwrap().len(),
            2
        );
        for bad in [
            vec![],
            vec![asked("project", "*", &[])],
            vec![asked("project", "/", &pull)],
            vec![asked("system", "shop", &pull)],
            vec![asked("galaxy", "*", &pull)],
            vec![asked("project", "*", &[("*", "pull")])],
            vec![asked("project", "*", &[("repository", "")])],
        ] {
            assert_eq!(permissions(&bad).unwrap_err().status(), 400, "{bad:?}");
        }
        let mut deny = asked("project", "*", &pull);
        deny.access.as_mut().unwrap()[0].effect = Some("deny".into());
        assert_eq!(permissions(&[deny]).unwrap_err().status(), 400);
    }

    #[test]
    fn a_robot_lives_for_days_or_for_ever() {
        assert_eq!((days(-1).unwrap(), days(30).unwrap()), (None, Some(30)));
        for bad in [0, -2, i64::from(i32::MAX), i64::MAX, i64::MIN] {
            assert_eq!(days(bad).unwrap_err().status(), 400, "{bad}");
        }
    }

    #[test]
    fn a_projects_robot_has_one_place() {
        let pull = [("repository", "pull")];
        let one = asked("project", "shop", &pull);
        assert_eq!(only_project(std::slice::from_ref(&one)).unwrap(), ProjectKey::Name("shop".into()));
        for bad in
            [vec![], vec![one.clone(), one], vec![asked("project", "*", &pull)], vec![asked("system", "/", &pull)]]
        {
            assert_eq!(only_project(&bad).unwrap_err().status(), 400);
        }
    }
}
