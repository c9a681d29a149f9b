//! `portolan robot`.

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::Session;
use super::connection::{Connection, SHORT};
use super::exit::Exit;
use super::failure::{Code, Failure};
use super::role::{pair, words_of};
use super::transport::{API, Column, number, raw, word};

const NO_PULL: &str = "most clients can't push without repository:pull, because they first check which layers exist. \
    --permission push gives both rights";

const COLUMNS: [Column; 6] = [
    ("NAME", "/name"),
    ("LEVEL", "/level"),
    ("ID", "/id"),
    ("DISABLED", "/disable"),
    ("EXPIRES", "/expires_at"),
    ("DESCRIPTION", "/description"),
];

const ROBOT: [Column; 8] = [
    COLUMNS[0],
    COLUMNS[5],
    ("MAY", "/may"),
    COLUMNS[1],
    COLUMNS[3],
    ("MADE", "/creation_time"),
    COLUMNS[4],
    COLUMNS[2],
];

#[derive(Debug, Args)]
pub(super) struct Which {
    /// Its name as listed, or its number.
    name: String,
    /// It is a robot of this project, and NAME is the name it was created with.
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
    /// The robots of the system, or of a project.
    List {
        /// Those of this project.
        #[arg(long, value_name = "PROJECT")]
        project: Option<String>,
    },
    /// A robot with what it may do.
    Show {
        #[command(flatten)]
        which: Which,
    },
    /// Make a robot; its secret is shown this once, alone on stdout.
    Create {
        /// Its name, without the prefix.
        name: String,
        /// A robot of this project alone.
        #[arg(long, value_name = "PROJECT", conflicts_with = "on")]
        project: Option<String>,
        /// What it may do: pull, push (which includes pull), or any RESOURCE:ACTION. Without it: push.
        #[arg(long, value_name = "RESOURCE:ACTION", value_delimiter = ',', num_args = 1..)]
        permission: Vec<String>,
        /// Where it may do all of that: a project, * for every project, or system.
        #[arg(long, value_name = "PROJECT|*|system")]
        on: Vec<String>,
        /// Days it lives; without it, for ever.
        #[arg(long, value_name = "NUMBER")]
        days: Option<u32>,
        /// Free text.
        #[arg(long, value_name = "TEXT", default_value = "")]
        description: String,
    },
    /// Change a robot.
    Edit {
        #[command(flatten)]
        which: Which,
        /// What it may do from now on, everywhere it may do something now.
        #[arg(long, value_name = "RESOURCE:ACTION", value_delimiter = ',', num_args = 1..)]
        permission: Vec<String>,
        /// Days it lives, from when it was made; 0 for ever.
        #[arg(long, value_name = "NUMBER")]
        days: Option<u32>,
        /// Free text.
        #[arg(long, value_name = "TEXT")]
        description: Option<String>,
    },
    /// Give a robot a new secret, shown this once, alone on stdout. The old one ends.
    Refresh {
        #[command(flatten)]
        which: Which,
    },
    /// Keep a robot from logging in.
    Disable {
        #[command(flatten)]
        which: Which,
    },
    /// Let a robot log in again.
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
                let robots = match project {
                    Some(project) => of_project(&node, project)?,
                    None => node.list(&format!("{API}/robots"))?,
                };
                if project.is_none() {
                    session
                        .terminal
                        .progress("System robots only. For a project's robots: portolan robot list --project PROJECT");
                }
                session.show_list(&COLUMNS, &robots)
            }
            Self::Show { which } => {
                let robot = find(&node, &which.name())?;
                let mut shown = robot.clone();
                let rights = rights_of(&robot);
                shown["may"] =
                    rights.iter().map(|(place, rights)| format!("{}: {}", place, rights.join(" "))).collect();
                session.show_as(&ROBOT, &shown, &robot)
            }
            Self::Create { name, project, permission, on, days, description } => {
                let places: Vec<&str> = match project {
                    Some(project) => vec![project],
                    None if on.is_empty() => {
                        let cause = "where may the robot do that?";
                        return Err(
                            Failure::new(Code::Usage, cause).next("--project PROJECT, or --on PROJECT|*|system")
                        );
                    }
                    None => on.iter().map(String::as_str).collect(),
                };
                let rights = if permission.is_empty() { spelled(&["push".into()]) } else { spelled(permission) };
                let permissions = places.iter().map(|place| at(place, &rights)).collect::<Result<Vec<_>, _>>()?;
                let document = json!({
                    "name": name,
                    "level": if project.is_some() { "project" } else { "system" },
                    "description": description,
                    "disable": false,
                    "duration": duration(days.unwrap_or_default()),
                    "permissions": permissions,
                });
                let made = create(&node, &document)?;
                if pushes_without_pull(&rights) {
                    session.terminal.warn(NO_PULL);
                }
                let (name, may, on) = (word(&made, "/name"), rights.join(" "), places.join(", "));
                session.terminal.progress(&format!("{name} may {may} on {on}. Its secret is shown this once."));
                session.done(&raw(&made, "/secret"), &made)
            }
            Self::Edit { which, permission, days, description } => {
                let robot = find(&node, &which.name())?;
                let mut changes = json!({});
                if !permission.is_empty() {
                    let rights = spelled(permission);
                    if pushes_without_pull(&rights) {
                        session.terminal.warn(NO_PULL);
                    }
                    changes["permissions"] =
                        places_of(&robot).iter().map(|place| at(place, &rights)).collect::<Result<_, _>>()?;
                }
                if let Some(days) = days {
                    changes["duration"] = json!(duration(*days));
                }
                if let Some(description) = description {
                    changes["description"] = json!(description);
                }
                change(&node, &robot, &changes)?;
                session.done(&word(&robot, "/name"), &json!({ "name": robot["name"] }))
            }
            Self::Refresh { which } => {
                let robot = find(&node, &which.name())?;
                let made: Value = node.patch_for(&path(number(&robot, "/id")?), &json!({}))?;
                let data = json!({ "name": robot["name"], "secret": made["secret"] });
                session.done(&raw(&made, "/secret"), &data)
            }
            Self::Disable { which } => switch(session, &node, &which.name(), true),
            Self::Enable { which } => switch(session, &node, &which.name(), false),
            Self::Delete { which } => {
                let robot = find(&node, &which.name())?;
                let name = word(&robot, "/name");
                session.sure(&format!("Delete the robot {name}?"))?;
                node.delete(&path(number(&robot, "/id")?))?;
                session.done(&format!("{name} is deleted"), &json!({ "deleted": name }))
            }
        }
    }
}

fn switch(session: &mut Session<'_>, node: &Connection, name: &str, disable: bool) -> Result<Exit, Failure> {
    let robot = find(node, name)?;
    change(node, &robot, &json!({ "disable": disable }))?;
    session.done(&word(&robot, "/name"), &json!({ "name": robot["name"], "disabled": disable }))
}

/// Permissions with `pull` and `push` spelled out. Clients look whether something is there before they push it.
fn spelled(permissions: &[String]) -> Vec<String> {
    let mut out = Vec::new();
    for one in permissions.iter().map(|one| one.trim()).filter(|one| !one.is_empty()) {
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

/// Days as the interface counts them: -1 is for ever.
pub(super) fn duration(days: u32) -> i64 {
    if days == 0 { -1 } else { i64::from(days) }
}

/// What a robot may do in one place.
///
/// # Errors
/// [`Code::Usage`].
pub(super) fn at(place: &str, permissions: &[String]) -> Result<Value, Failure> {
    let one = |text: &String| pair(text).map(|(of, to)| json!({ "resource": of.as_str(), "action": to.as_str() }));
    let access = permissions.iter().map(one).collect::<Result<Vec<_>, _>>()?;
    Ok(match place {
        "system" => json!({ "kind": "system", "namespace": "/", "access": access }),
        project => json!({ "kind": "project", "namespace": project, "access": access }),
    })
}

/// Where a robot may do something.
pub(super) fn places_of(robot: &Value) -> Vec<String> {
    let permissions = robot["permissions"].as_array().map(Vec::as_slice).unwrap_or_default();
    permissions.iter().map(place_of).collect()
}

/// Where a permission holds.
pub(super) fn place_of(permission: &Value) -> String {
    if permission["kind"] == "system" { "system".into() } else { raw(permission, "/namespace") }
}

/// What a robot may do, by place.
pub(super) fn rights_of(robot: &Value) -> std::collections::BTreeMap<String, Vec<String>> {
    let permissions = robot["permissions"].as_array().map(Vec::as_slice).unwrap_or_default();
    permissions.iter().map(|permission| (place_of(permission), words_of(&permission["access"]))).collect()
}

/// The path of a robot.
pub(super) fn path(id: i64) -> String {
    format!("{API}/robots/{id}")
}

/// The robots of a project.
///
/// # Errors
/// [`Failure`].
pub(super) fn of_project(node: &Connection, project: &str) -> Result<Vec<Value>, Failure> {
    let found: Value = node.get(&super::transport::project(project))?;
    let id = number(&found, "/project_id")?;
    node.list(&format!("{API}/robots?q=Level%3Dproject%2CProjectID%3D{id}"))
}

/// A robot by its name as listed, or by its number. `robot$team+ci` is one of the project `team`.
///
/// # Errors
/// [`Code::NotFound`].
pub(super) fn find(node: &Connection, name: &str) -> Result<Value, Failure> {
    if let Ok(id) = name.parse::<u32>() {
        return node.get(&path(i64::from(id)));
    }
    let project = name.split_once('+').map(|(before, _)| before.rsplit('$').next().unwrap_or(before));
    let robots = match project {
        Some(project) => of_project(node, project)?,
        None => node.list(&format!("{API}/robots"))?,
    };
    // With or without the prefix, which an installation chooses.
    let is = |robot: &Value| {
        let full = raw(robot, "/name");
        full == name || full.strip_suffix(name).is_some_and(|prefix| prefix.ends_with('$'))
    };
    robots.into_iter().find(is).ok_or_else(|| {
        Failure::new(Code::NotFound, format!("there is no robot {name:?}"))
            .next("portolan robot list [--project PROJECT]")
    })
}

/// Makes a robot; answers with its secret.
///
/// # Errors
/// [`Failure`].
pub(super) fn create(node: &Connection, document: &Value) -> Result<Value, Failure> {
    node.send_for(&format!("{API}/robots"), document, SHORT)
}

/// Changes a robot. The interface wants it whole.
///
/// # Errors
/// [`Failure`].
pub(super) fn change(node: &Connection, robot: &Value, changes: &Value) -> Result<(), Failure> {
    let mut document = robot.clone();
    if let Some(changes) = changes.as_object() {
        for (key, value) in changes {
            document[key] = value.clone();
        }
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
            assert_eq!(number(&find(&node, name).unwrap(), "/id").unwrap(), 7, "{name}");
            let asked = client.asked.lock().unwrap().clone();
            assert_eq!(asked[0], "GET /api/v2.0/projects/team");
            assert!(asked[1].starts_with("GET /api/v2.0/robots?q=Level%3Dproject%2CProjectID%3D4&page=1"));
        }
    }

    #[test]
    fn a_change_sends_the_whole_robot_back() {
        let (node, client) = canned(&[(200, "")]);
        change(&node, &json!({ "id": 7, "name": "robot$ci", "disable": false }), &json!({ "disable": true })).unwrap();
        assert_eq!(
            client.asked.lock().unwrap()[0],
            r#"PUT /api/v2.0/robots/7 {"disable":true,"id":7,"name":"robot$ci"}"#
        );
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
        let system = at("system", &["user:list".into()]).unwrap();
        assert_eq!((system["kind"].as_str(), system["namespace"].as_str()), (Some("system"), Some("/")));
        let robot = json!({ "permissions": [system, at("*", &["repository:pull".into()]).unwrap()] });
        assert_eq!(places_of(&robot), ["system", "*"]);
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
