//! Import of the governance of another installation (Harbor or Portolan). Missing items are created, and existing ones
//! stay unchanged. Both sides are read through their common API and compared as in `apply`.

use std::collections::BTreeSet;

use auth::policy::rights::matches;
use serde_json::{Value, json};

use super::node::Shown;
use super::plan::{Act, Desired, Fields, Key, Kind, State, Step};
use super::{diff, node, plan};
use crate::connection::Connection;
use crate::failure::{Code, Failure};
use crate::plain::line;
use crate::role::pair;
use crate::transport::{API, raw};
use crate::{member, robot};

/// An import plan: the items to create, and those that cannot be imported.
#[derive(Debug, Default)]
pub(crate) struct Takeover {
    /// The projects whose content is imported.
    pub(crate) projects: Vec<String>,
    /// The items that are not imported, each with the reason.
    pub(crate) left: Vec<String>,
    steps: Vec<Step>,
    /// Replication rules, as the other installation returns them.
    rules: Vec<Value>,
}

/// The result of an import.
#[derive(Debug, Default)]
pub(crate) struct Taken {
    /// The login names of the robots, with their secrets.
    pub(crate) robots: Vec<(String, crate::login::Secret)>,
    /// The created accounts, which are disabled.
    pub(crate) accounts: Vec<String>,
    /// The items that could not be created, with the errors.
    pub(crate) failed: Vec<(String, Failure)>,
}

/// The caller's read access at the source.
struct Sight {
    administers: bool,
    all: bool,
}

impl Takeover {
    /// Compares both installations without changing either.
    pub(crate) fn plan(theirs: &Connection, here: &Connection, projects: &[String]) -> Result<Self, Failure> {
        let mut takeover = Self::default();
        let mut asked = Desired::default();
        let who = theirs.get::<Value>(&format!("{API}/users/current")).unwrap_or_default();
        let administers = who["sysadmin_flag"] == true || who["admin_role_in_auth"] == true;
        let visibility = Sight { administers, all: projects.is_empty() };
        for project in theirs.list(&format!("{API}/projects"))? {
            let name = raw(&project, "/name");
            if visibility.all || projects.iter().any(|pattern| matches(pattern, &name)) {
                takeover.look_at(theirs, &project, &name, &mut asked, &visibility);
            }
        }
        if takeover.projects.is_empty() && takeover.left.is_empty() {
            let cause = format!("{} has no such project, or does not show it", theirs.name());
            return Err(Failure::new(Code::NotFound, cause).next("--login NAME of an administrator there"));
        }
        if visibility.all {
            asked.covers.insert((Kind::LABEL, None));
            if administers {
                asked.covers.extend([(Kind::User, None), (Kind::Robot, None)]);
                takeover.rules = super::import_rules::missing(theirs, here)?;
            }
        }
        if !administers {
            takeover
                .left
                .push("accounts, quotas and robots of the system: only an administrator there sees them".into());
        }
        let state = node::current(theirs, &asked)?;
        let wanted = Desired { things: takeover.taken_over(state), ..Desired::default() };
        takeover.left.extend(node::check_owners(here, &wanted, &[])?);
        let missing = |step: &Step| matches!(step.act, Act::Create(_));
        takeover.steps =
            plan::plan(&node::current(here, &wanted)?, &wanted, false).into_iter().filter(missing).collect();
        Ok(takeover)
    }

    /// Determines which sections of a project to read.
    fn look_at(&mut self, theirs: &Connection, project: &Value, name: &str, asked: &mut Desired, visibility: &Sight) {
        let registries = project["registries"].as_array().is_some_and(|all| !all.is_empty());
        if registries || project["registry_id"].as_i64().is_some_and(|id| id > 0) {
            self.left
                .push(format!("project {name}: it stands for another registry (portolan project create --upstream)"));
            return;
        }
        self.projects.push(name.to_owned());
        let fields = if visibility.administers { Fields::from([("quota".into(), Value::Null)]) } else { Fields::new() };
        asked.things.insert(Key { kind: Kind::Project, project: None, name: name.to_owned() }, fields);
        asked.covers.insert((Kind::PROJECT_LABEL, Some(name.to_owned())));
        // A caller that can see a project may be unable to list its members.
        for (kind, what, seen) in [
            (Kind::Member, "members", member::list(theirs, name).is_ok()),
            (Kind::Robot, "robots", robot::of_project(theirs, name).is_ok()),
        ] {
            if seen {
                asked.covers.insert((kind, Some(name.to_owned())));
            } else {
                self.left.push(format!("project {name}: its {what}, which are not shown to this login"));
            }
        }
    }

    /// Converts the source's state into the desired state here.
    fn taken_over(&mut self, theirs: State) -> State {
        let mut wanted = State::new();
        for (key, mut fields) in theirs {
            // An empty field sets nothing.
            fields.retain(|_, value| *value != json!("") && *value != json!([]) && !value.is_null());
            match key.kind {
                Kind::Project if !self.projects.contains(&key.name) => continue,
                Kind::Project => {
                    fields.retain(|name, value| match &**name {
                        "public" | "sparse" => *value == json!("true"),
                        "quota" => value.as_i64().is_some_and(|limit| limit > 0),
                        _ => false,
                    });
                }
                Kind::User => fields = account(fields),
                Kind::Robot => {
                    if !self.rights(&key, &mut fields) {
                        continue;
                    }
                }
                Kind::Member => {
                    // A member must exist here. Its other details come from the list of accounts.
                    let (kind, name) = key.name.split_once(':').unwrap_or(("user", &key.name));
                    let (kind, fields) = match kind {
                        "group" => (Kind::Group, Fields::new()),
                        _ => (Kind::User, account(Fields::new())),
                    };
                    wanted.entry(Key { kind, project: None, name: name.to_owned() }).or_insert(fields);
                }
                Kind::Settings
                | Kind::Site
                | Kind::Schedule
                | Kind::RightsItem(_)
                | Kind::Group
                | Kind::SystemItem(_)
                | Kind::LateItem(_)
                | Kind::ProjectItem(_)
                | Kind::Grant => {}
            }
            wanted.insert(key, fields);
        }
        wanted
    }

    /// Keeps only those rights of a robot that exist here. Returns `false` if none remain.
    fn rights(&mut self, key: &Key, fields: &mut Fields) -> bool {
        let Some(places) = fields.get_mut("rights").and_then(Value::as_object_mut) else { return false };
        let (mut left, projects) = (BTreeSet::new(), &self.projects);
        places.retain(|place, words| {
            if !["system", "*"].contains(&&**place) && !projects.contains(place) {
                left.insert(format!("everything in {place}"));
                return false;
            }
            let Some(words) = words.as_array_mut() else { return false };
            words.retain(|text| {
                let known = text.as_str().is_some_and(|text| pair(text).is_ok());
                if !known {
                    left.insert(raw(text, ""));
                }
                known
            });
            !words.is_empty()
        });
        if !left.is_empty() {
            let left: Vec<_> = left.into_iter().collect();
            self.left.push(format!("{key}: its rights {}", left.join(", ")));
        }
        !places.is_empty()
    }

    /// Formats the plan as text.
    pub(crate) fn text(&self) -> String {
        let left: String = self.left.iter().map(|one| format!("left    {}\n", line(one))).collect();
        let rule = |name: &String| format!("create  replication rule {}: disabled, without a login\n", line(name));
        left + &self.rule_names().iter().map(rule).collect::<String>()
            + &diff::text(&self.steps, &|_, text| text.to_owned())
    }

    fn rule_names(&self) -> Vec<String> {
        self.rules.iter().map(|rule| raw(rule, "/name")).collect()
    }

    /// Formats the plan as JSON.
    pub(crate) fn data(&self) -> Value {
        json!({ "plan": plan::data(&self.steps), "left": self.left, "replication_rules": self.rule_names() })
    }

    /// Executes the import. A failed item does not stop the rest.
    ///
    /// # Errors
    /// [`Failure`] if the node is unreachable. The items created so far are in `taken`.
    pub(crate) fn carry_out(
        &self,
        here: &Connection,
        taken: &mut Taken,
        progress: &mut dyn FnMut(&str),
    ) -> Result<(), Failure> {
        let mut shown = Vec::new();
        let prefix =
            if self.steps.iter().any(|step| step.key.kind == Kind::Robot) { node::prefix(here) } else { String::new() };
        for step in &self.steps {
            progress(&step.key.to_string());
            let done = node::carry_out(here, step, &mut shown);
            for Shown { key, secret } in shown.drain(..) {
                if key.kind == Kind::Robot {
                    let project = key.project.map(|project| format!("{project}+")).unwrap_or_default();
                    taken.robots.push((format!("{prefix}{project}{}", key.name), secret));
                } else {
                    taken.accounts.push(key.name);
                }
            }
            match done {
                Ok(()) => {}
                Err(failure) if matches!(failure.code, Code::Unreachable | Code::Late | Code::Tls) => {
                    return Err(failure);
                }
                Err(failure) => taken.failed.push((step.key.to_string(), failure)),
            }
        }
        for (rule, name) in self.rules.iter().zip(self.rule_names()) {
            if let Err(failure) = super::import_rules::create(here, rule) {
                taken.failed.push((format!("replication rule {name}"), failure));
            }
        }
        Ok(())
    }
}

/// Returns the fields of an account that cannot log in until it gets a password, as passwords cannot be imported.
fn account(mut fields: Fields) -> Fields {
    fields.retain(|name, value| name != "admin" || *value == json!(true));
    fields.insert("disabled".into(), json!(true));
    fields
}
