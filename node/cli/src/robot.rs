//! `portolan robot`.

use std::collections::{BTreeMap, BTreeSet};

use api_types::project::Project;
use api_types::users::{
    Access, Robot as RobotAccount, RobotCreate, RobotCreated, RobotPermission, RobotReq, RobotSec, RobotSecReq,
};
use api_types::{Received, read_answer, request_body};
use auth::policy::roles::{PROJECT_VOCABULARY, ROLES, role_name, role_permissions};
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::Session;
use super::changes::Changes;
use super::connection::{Connection, SHORT};
use super::exit::Exit;
use super::failure::{Code, Failure};
use super::plain::line;
use super::readable::expiry;
use super::role::pair;
use super::transport::{API, number};
use super::typed::{Field, or_empty, when, yes_no};

const NO_PULL: &str = "most clients can't push without repository:pull, because they first check which layers exist. \
    --permission push gives both rights";

const COLUMNS: [Field<RobotAccount>; 6] = [
    ("NAME", |robot| robot.name.clone()),
    ("LEVEL", |robot| robot.level.clone()),
    ("ID", |robot| robot.id.to_string()),
    ("DISABLED", |robot| yes_no(robot.disable)),
    ("EXPIRES", |robot| expiry(robot.expires_at)),
    ("DESCRIPTION", |robot| robot.description.clone()),
];

const ROBOT: [Field<RobotAccount>; 9] = [
    COLUMNS[0],
    COLUMNS[5],
    ("PERMISSIONS", rights_text),
    COLUMNS[1],
    COLUMNS[3],
    ("PULLS IGNORED", |robot| yes_no(robot.ignore_pulls)),
    ("CREATED", |robot| when(robot.creation_time)),
    COLUMNS[4],
    COLUMNS[2],
];

#[derive(Debug, Args)]
pub(super) struct Which {
    /// Robot name as listed, or its ID.
    name: String,
    /// The robot's project. NAME is then the name that the robot was created with.
    #[arg(long, value_name = "PROJECT")]
    project: Option<String>,
}

impl Which {
    /// The name to look for.
    fn name(&self) -> String {
        let Some(project) = &self.project else { return self.name.clone() };
        let (bare, prefix) = (self.name.rsplit('$').next().unwrap_or_default(), format!("{project}+"));
        format!("{prefix}{}", bare.strip_prefix(prefix.as_str()).unwrap_or(bare))
    }
}

#[derive(Debug, Subcommand)]
pub(super) enum Robot {
    /// List the system robots, or the robots of a project.
    List {
        /// List the robots of this project.
        #[arg(long, value_name = "PROJECT")]
        project: Option<String>,
    },
    /// Show a robot and its permissions.
    Show {
        #[command(flatten)]
        which: Which,
    },
    /// Create a robot. Its secret is printed once, as the only output on stdout.
    Create {
        /// Robot name, without the prefix.
        name: String,
        /// Create a robot that belongs to this project.
        #[arg(long, value_name = "PROJECT", conflicts_with = "on")]
        project: Option<String>,
        /// Permissions: pull, push (which includes pull), any RESOURCE:ACTION, or a built-in role such as developer for all
        /// of its permissions that a robot can have. Default: push.
        #[arg(long, value_name = "RESOURCE:ACTION", value_delimiter = ',', num_args = 1..)]
        permission: Vec<String>,
        /// The scope of a system robot's permissions: a project, * for all projects, or system.
        #[arg(long, value_name = "PROJECT|*|system")]
        on: Vec<String>,
        /// Lifetime in whole days, such as 90d or 1y. Default: never.
        #[arg(long, value_name = "DURATION", value_parser = lifetime)]
        expires_in: Option<u32>,
        /// A description of the robot.
        #[arg(long, value_name = "TEXT", default_value = "")]
        description: String,
        /// Do not count its pulls as a use of the image, as for a scanner or a tool that looks for updates.
        #[arg(long)]
        ignore_pulls: bool,
    },
    /// Change a robot.
    Edit {
        #[command(flatten)]
        which: Which,
        /// New permissions. They replace the robot's current permissions in each of its projects, and its system
        /// permissions if it has any.
        #[arg(long, value_name = "RESOURCE:ACTION", value_delimiter = ',', num_args = 1..)]
        permission: Vec<String>,
        /// Lifetime from the robot's creation, such as 90d or 1y; or never.
        #[arg(long, value_name = "DURATION", value_parser = lifetime)]
        expires_in: Option<u32>,
        /// A description of the robot.
        #[arg(long, value_name = "TEXT")]
        description: Option<String>,
        /// Do not count its pulls as a use of the image, as for a scanner or a tool that looks for updates.
        #[arg(long, value_name = "true|false", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        ignore_pulls: Option<bool>,
    },
    /// Replace a robot's secret. The new secret is printed once, as the only output on stdout.
    Refresh {
        #[command(flatten)]
        which: Which,
    },
    /// Prevent a robot from logging in.
    Disable {
        #[command(flatten)]
        which: Which,
    },
    /// Allow a disabled robot to log in again.
    Enable {
        #[command(flatten)]
        which: Which,
    },
    /// Delete a robot.
    Delete {
        #[command(flatten)]
        which: Which,
    },
}

impl Robot {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let node = session.connection()?;
        match self {
            Self::List { project } => {
                let robots = list(&node, project.as_deref())?;
                if project.is_none() {
                    session
                        .terminal
                        .progress("System robots only. For a project's robots: portolan robot list --project PROJECT");
                }
                session.print_list(&COLUMNS, &robots)
            }
            Self::Show { which } => session.print_item(&ROBOT, &find(&node, &which.name())?),
            Self::Create { name, project, permission, on, expires_in, description, ignore_pulls } => {
                let places: Vec<&str> = match project {
                    Some(project) => vec![project],
                    None if on.is_empty() => {
                        let cause = "the robot needs a project or scope for its permissions";
                        return Err(
                            Failure::new(Code::Usage, cause).next("--project PROJECT, or --on PROJECT|*|system")
                        );
                    }
                    None => on.iter().map(String::as_str).collect(),
                };
                let rights = if permission.is_empty() { spelled(&["push".into()]) } else { spelled(permission) };
                let request = RobotCreate {
                    description: Some(description.clone()),
                    disable: Some(false),
                    ignore_pulls: Some(*ignore_pulls),
                    duration: expires_in.map(duration),
                    permissions: Some(places.iter().map(|place| permit(place, &rights)).collect::<Result<_, _>>()?),
                    ..RobotCreate::default()
                };
                let made = create(&node, (project.is_some(), name), request)?;
                if pushes_without_pull(&rights) {
                    session.terminal.warn(NO_PULL);
                }
                let (name, may, on) = (line(&made.name), rights.join(" "), places.join(", "));
                session.terminal.progress(&format!("{name} may {may} on {on}. Its secret is shown only once."));
                session.done(&made.secret, &made.json)
            }
            Self::Edit { which, permission, expires_in, description, ignore_pulls } => {
                let robot = find(&node, &which.name())?;
                let mut changes = RobotReq {
                    duration: expires_in.map(duration),
                    description: description.clone(),
                    ignore_pulls: *ignore_pulls,
                    ..RobotReq::default()
                };
                if !permission.is_empty() {
                    let rights = spelled(permission);
                    if pushes_without_pull(&rights) {
                        session.terminal.warn(NO_PULL);
                    }
                    let permissions = robot.permissions.iter().map(|old| permit(&place_of(old), &rights));
                    changes.permissions = Some(permissions.collect::<Result<_, _>>()?);
                }
                change(&node, &robot.json, &changes)?;
                let object = format!("robot {}", robot.name);
                let sentence = match find(&node, &which.name()) {
                    Ok(after) => Changes::between(&ROBOT, &robot.typed, &after.typed).edited(&object),
                    Err(_) => format!("changed {object}"),
                };
                session.changed(&sentence, &robot.name, &json!({ "name": robot.name }))
            }
            Self::Refresh { which } => {
                let robot = find(&node, &which.name())?;
                let made: Received<RobotSec> =
                    node.patch_for(&path(robot.id), &request_body(&RobotSecReq::default()))?;
                let data = json!({ "name": robot.name, "secret": made.secret });
                session.done(&made.secret, &data)
            }
            Self::Disable { which } => switch(session, &node, &which.name(), true),
            Self::Enable { which } => switch(session, &node, &which.name(), false),
            Self::Delete { which } => {
                let robot = find(&node, &which.name())?;
                let name = line(&robot.name);
                session.sure(&format!("Delete the robot {name}?"))?;
                node.delete(&path(robot.id))?;
                session.done(&format!("{name} is deleted"), &json!({ "deleted": name }))
            }
        }
    }
}

fn switch(session: &mut Session<'_>, node: &Connection, name: &str, disable: bool) -> Result<Exit, Failure> {
    let robot = find(node, name)?;
    change(node, &robot.json, &RobotReq { disable: Some(disable), ..RobotReq::default() })?;
    let sentence = format!("{} robot {}", if disable { "disabled" } else { "enabled" }, robot.name);
    session.changed(&sentence, &robot.name, &json!({ "name": robot.name, "disabled": disable }))
}

/// Expands `pull`, `push` and roles into permissions. Clients check whether content exists before they push it.
pub(crate) fn spelled(permissions: &[String]) -> Vec<String> {
    let mut out = Vec::new();
    for one in permissions.iter().map(|one| one.trim()).filter(|one| !one.is_empty()) {
        if let Some(role) =
            ROLES.into_iter().find(|role| role_name(*role).is_some_and(|name| name.eq_ignore_ascii_case(one)))
        {
            out.extend(
                role_permissions(role).iter().filter(|it| PROJECT_VOCABULARY.contains(it)).map(ToString::to_string),
            );
            continue;
        }
        let rights: &[&str] = match one {
            "pull" => &["repository:pull"],
            "push" => &["repository:pull", "repository:push"],
            other => &[other],
        };
        out.extend(rights.iter().map(|right| (*right).to_owned()));
    }
    out.sort();
    out.dedup();
    out
}

fn pushes_without_pull(rights: &[String]) -> bool {
    let has = |right: &str| rights.iter().any(|one| one == right);
    has("repository:push") && !has("repository:pull")
}

/// Parses a lifetime into days; 0 is forever.
fn lifetime(text: &str) -> Result<u32, String> {
    let days = if text == "never" { 0 } else { super::settings::duration("a robot's lifetime", text, 86_400)? };
    u32::try_from(days).map_err(|error| error.to_string())
}

/// Converts days to the API's duration, in which -1 means forever.
pub(super) fn duration(days: u32) -> i64 {
    if days == 0 { -1 } else { i64::from(days) }
}

/// Builds a robot's permission for one project or the system.
///
/// # Errors
/// [`Code::Usage`].
pub(super) fn permit(place: &str, permissions: &[String]) -> Result<RobotPermission, Failure> {
    let one = |text: &String| {
        pair(text).map(|(of, to)| Access {
            resource: Some(of.as_str().into()),
            action: Some(to.as_str().into()),
            effect: None,
        })
    };
    let access = Some(permissions.iter().map(one).collect::<Result<_, _>>()?);
    let (kind, namespace) = if place == "system" { ("system", "/") } else { ("project", place) };
    Ok(RobotPermission { kind: Some(kind.into()), namespace: Some(namespace.into()), access })
}

/// The project that a permission applies to, or `system`.
fn place_of(permission: &RobotPermission) -> String {
    if permission.kind.as_deref() == Some("system") { "system".into() } else { or_empty(permission.namespace.as_ref()) }
}

/// A robot's permissions as sorted `RESOURCE:ACTION` words, by place.
fn rights(robot: &RobotAccount) -> BTreeMap<String, Vec<String>> {
    let word = |one: &Access| format!("{}:{}", or_empty(one.resource.as_ref()), or_empty(one.action.as_ref()));
    let words = |of: &RobotPermission| of.access.iter().flatten().map(word).collect::<BTreeSet<_>>();
    robot.permissions.iter().map(|one| (place_of(one), words(one).into_iter().collect())).collect()
}

/// The same from JSON, for `apply`.
pub(super) fn rights_of(robot: &Value) -> BTreeMap<String, Vec<String>> {
    rights(&read_answer(robot).unwrap_or_default())
}

fn rights_text(robot: &RobotAccount) -> String {
    rights(robot).iter().map(|(place, words)| format!("{place}: {}", words.join(" "))).collect::<Vec<_>>().join(" ")
}

/// The path of a robot.
pub(super) fn path(id: i64) -> String {
    format!("{API}/robots/{id}")
}

/// The path that lists the robots of the project with this id.
pub(super) fn path_of_project(id: impl std::fmt::Display) -> String {
    format!("{API}/robots?q=Level%3Dproject%2CProjectID%3D{id}")
}

/// The robots of a project.
pub(super) fn of_project(node: &Connection, project: &str) -> Result<Vec<Value>, Failure> {
    Ok(list(node, Some(project))?.into_iter().map(|robot| robot.json).collect())
}

/// The robots of a project, or the system robots.
fn list(node: &Connection, project: Option<&str>) -> Result<Vec<Received<RobotAccount>>, Failure> {
    let Some(project) = project else { return node.read_all(&format!("{API}/robots")) };
    let id = node.read::<Project>(&super::transport::project(project))?.project_id;
    node.read_all(&path_of_project(id))
}

/// A robot by its name as listed, or by its number. `robot$team+ci` is one of the project `team`.
///
/// # Errors
/// [`Code::NotFound`].
pub(super) fn find(node: &Connection, name: &str) -> Result<Received<RobotAccount>, Failure> {
    if let Ok(id) = name.parse::<u32>() {
        return node.get(&path(i64::from(id)));
    }
    let project = name.split_once('+').map(|(before, _)| before.rsplit('$').next().unwrap_or(before));
    let robots = list(node, project)?;
    // With or without the prefix, which an installation chooses.
    let is = |robot: &Received<RobotAccount>| {
        let full = &robot.name;
        full == name || full.strip_suffix(name).is_some_and(|prefix| prefix.ends_with('$'))
    };
    robots.into_iter().find(is).ok_or_else(|| {
        Failure::new(Code::NotFound, format!("there is no robot {name:?}"))
            .next("portolan robot list [--project PROJECT]")
    })
}

/// Creates a robot. The response has its secret.
pub(super) fn create(
    node: &Connection,
    (in_project, name): (bool, &str),
    mut request: RobotCreate,
) -> Result<Received<RobotCreated>, Failure> {
    (request.name, request.level) = (Some(name.into()), Some(if in_project { "project" } else { "system" }.into()));
    request.duration.get_or_insert(duration(0));
    node.call(&format!("{API}/robots"), &request, SHORT)
}

/// Updates a robot. The API requires the whole object.
pub(super) fn change(node: &Connection, robot: &Value, changes: &RobotReq) -> Result<(), Failure> {
    let mut document = robot.clone();
    for (key, value) in request_body(changes).as_object().into_iter().flatten() {
        document[key] = value.clone();
    }
    node.put(&path(number(robot, "/id")?), &document)
}

#[cfg(test)]
mod tests {
    use super::super::connection::tests::canned;
    use super::*;

    #[test]
    fn a_robot_of_a_project_is_found_there_with_or_without_its_prefix() {
        let robots = r#"[{"id":7,"name":"robot$team+ci","permissions":[]}]"#;
        for name in ["robot$team+ci", "team+ci"] {
            let (node, client) = canned(&[(200, r#"{"project_id":4}"#), (200, robots)]);
            assert_eq!(find(&node, name).unwrap().id, 7, "{name}");
            let asked = client.asked.lock().clone();
            assert_eq!(asked[0], "GET /api/v2.0/projects/team");
            assert!(asked[1].starts_with("GET /api/v2.0/robots?q=Level%3Dproject%2CProjectID%3D4&page=1"));
        }
    }

    #[test]
    fn a_change_sends_the_whole_robot_back() {
        let (node, client) = canned(&[(200, "")]);
        change(
            &node,
            &json!({ "id": 7, "name": "robot$ci", "disable": false }),
            &RobotReq { disable: Some(true), ..RobotReq::default() },
        )
        .unwrap();
        assert_eq!(client.asked.lock()[0], r#"PUT /api/v2.0/robots/7 {"disable":true,"id":7,"name":"robot$ci"}"#);
    }

    #[test]
    fn pull_and_push_are_enough_to_say() {
        let said = |words: &[&str]| spelled(&words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>());
        assert_eq!(said(&["push"]), ["repository:pull", "repository:push"]);
        assert_eq!(said(&["pull", " tag:list", ""]), ["repository:pull", "tag:list"]);
        assert_eq!(said(&["repository:push"]), ["repository:push"], "what is written out is meant");
    }

    #[test]
    fn places_are_projects_or_the_system() {
        let system = request_body(&permit("system", &["user:list".into()]).unwrap());
        assert_eq!((system["kind"].as_str(), system["namespace"].as_str()), (Some("system"), Some("/")));
        let robot =
            json!({ "permissions": [system, request_body(&permit("*", &["repository:pull".into()]).unwrap())] });
        assert_eq!(rights_of(&robot)["system"], ["user:list"]);
        assert_eq!(rights_of(&robot)["*"], ["repository:pull"]);
    }

    #[test]
    fn push_without_pull_is_noticed() {
        for (right, warns) in [("repository:push", true), ("push", false), ("tag:list", false)] {
            assert_eq!(pushes_without_pull(&spelled(&[right.to_owned()])), warns, "{right}");
        }
    }

    #[test]
    fn a_robot_is_named_within_its_project() {
        for name in ["ci", "team+ci", "robot$team+ci"] {
            assert_eq!(Which { name: name.into(), project: Some("team".into()) }.name(), "team+ci");
        }
    }
}
