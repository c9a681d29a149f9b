//! The API client for the items of one governed kind, in the system or in one project.

use api_types::registry::RegistryPingResp;
use artifacts::LabelKind;
use resources::{GovernedResource, KindAccess, KindSpec};
use serde_json::{Value, json};

use crate::connection::{Connection, SHORT};
use crate::failure::{Code, Failure};
use crate::transport::{API, Column, number, project as project_path, segment};

/// The items of one kind in one project, or in the system.
pub(crate) struct Collection<'a> {
    node: &'a Connection,
    spec: &'static KindSpec,
    project: Option<&'a str>,
    path: String,
    /// `scope` and `project_id`, for kinds whose path does not name the project.
    scope: Option<(&'static str, Option<i64>)>,
}

fn collection_path(spec: &KindSpec, project: Option<&str>) -> String {
    format!("{API}{}", spec.routes.collection_in(&segment(project.unwrap_or_default())))
}

fn scoped(path: &str, scope: &str, project_id: Option<&str>) -> String {
    let project = project_id.map(|id| format!("&project_id={id}")).unwrap_or_default();
    format!("{path}?scope={scope}{project}")
}

impl<'a> Collection<'a> {
    pub(crate) fn open(
        node: &'a Connection,
        spec: &'static KindSpec,
        project: Option<&'a str>,
    ) -> Result<Self, Failure> {
        let scope = match (spec.access, project) {
            (KindAccess::SystemOrProject(_), None) => Some(("g", None)),
            (KindAccess::SystemOrProject(_), Some(name)) => {
                Some(("p", Some(number(&node.get::<Value>(&project_path(name))?, "/project_id")?)))
            }
            (KindAccess::Administrator | KindAccess::System(_) | KindAccess::Project(_), _) => None,
        };
        Ok(Self { node, spec, project, path: collection_path(spec, project), scope })
    }

    /// The paths that [`Collection::open`] and [`Collection::list`] read, for the name and the id of a project.
    pub(crate) fn reads(spec: &KindSpec, project: Option<(&str, &str)>) -> Vec<String> {
        let path = collection_path(spec, project.map(|(name, _)| name));
        match (spec.access, project) {
            (KindAccess::SystemOrProject(_), None) => vec![scoped(&path, "g", None)],
            (KindAccess::SystemOrProject(_), Some((name, id))) => {
                vec![project_path(name), scoped(&path, "p", Some(id))]
            }
            (KindAccess::Administrator | KindAccess::System(_) | KindAccess::Project(_), _) => vec![path],
        }
    }

    pub(crate) fn labels(node: &'a Connection, project: Option<&'a str>) -> Result<Self, Failure> {
        Self::open(node, LabelKind::SPEC, project)
    }

    pub(crate) const fn spec(&self) -> &'static KindSpec {
        self.spec
    }

    pub(crate) fn columns(&self) -> &'static [Column] {
        self.spec.commands.as_ref().map_or(&[], |commands| commands.columns)
    }

    /// A command line for these items, to suggest after an error.
    pub(crate) fn command(&self, rest: &str) -> String {
        let project = self.project.map(|project| format!(" --project {project}")).unwrap_or_default();
        format!("portolan {} {rest}{project}", super::words(self.spec))
    }

    pub(crate) fn list(&self) -> Result<Vec<Value>, Failure> {
        self.node.list(&match self.scope {
            Some((scope, id)) => scoped(&self.path, scope, id.map(|id| id.to_string()).as_deref()),
            None => self.path.clone(),
        })
    }

    pub(crate) fn find(&self, name: &str) -> Result<Value, Failure> {
        self.list()?.into_iter().find(|item| item["name"] == name).ok_or_else(|| {
            let (noun, mut next) = (super::noun(self.spec), self.command("list"));
            if matches!(self.scope, Some((_, None))) {
                next = format!("{next}; for a project's own, add --project PROJECT");
            }
            Failure::new(Code::NotFound, format!("there is no {noun} {name:?}")).next(next)
        })
    }

    pub(crate) fn id(&self, name: &str) -> Result<i64, Failure> {
        number(&self.find(name)?, "/id")
    }

    pub(crate) fn create(&self, name: &str, body: Value) -> Result<(), Failure> {
        self.node.send(&self.path, &self.new_item(name, body))
    }

    /// The request that creates an item here with these fields.
    pub(crate) fn new_item(&self, name: &str, mut body: Value) -> Value {
        body["name"] = json!(name);
        if let Some((scope, project)) = self.scope {
            body["scope"] = json!(scope);
            if let Some(id) = project {
                body["project_id"] = json!(id);
            }
        }
        body
    }

    /// Changes the given fields and leaves the others.
    pub(crate) fn update(&self, name: &str, changes: &Value) -> Result<(), Failure> {
        self.update_item(self.find(name)?, changes)
    }

    pub(super) fn update_item(&self, item: Value, changes: &Value) -> Result<(), Failure> {
        let path = format!("{}/{}", self.path, number(&item, "/id")?);
        let sends_whole = self.spec.commands.as_ref().is_some_and(|commands| commands.sends_whole);
        let mut body = if sends_whole { item } else { json!({}) };
        for (key, value) in changes.as_object().into_iter().flatten() {
            body[key] = value.clone();
        }
        self.node.put(&path, &body)
    }

    pub(crate) fn path_of(&self, id: i64) -> String {
        format!("{}/{id}", self.path)
    }

    pub(crate) fn delete(&self, id: i64) -> Result<(), Failure> {
        self.node.delete(&self.path_of(id))
    }

    /// Returns the HTTP proxy that the node used, if its answer names one.
    pub(super) fn ping(&self, name: &str) -> Result<Option<String>, Failure> {
        let body = json!({ "id": self.id(name)? }).to_string();
        let answer = self.node.ask(http::Method::POST, &format!("{}/ping", self.path), body.into(), SHORT)?;
        if !answer.status.is_success() {
            return Err(self.node.refusal(&answer));
        }
        Ok(serde_json::from_slice::<RegistryPingResp>(&answer.body).unwrap_or_default().proxy)
    }
}
