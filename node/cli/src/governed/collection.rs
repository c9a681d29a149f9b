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
        let path = format!("{API}{}", spec.routes.collection_in(&segment(project.unwrap_or_default())));
        Ok(Self { node, spec, project, path, scope })
    }

    pub(crate) fn labels(node: &'a Connection, project: Option<&'a str>) -> Result<Self, Failure> {
        Self::open(node, LabelKind::SPEC, project)
    }

    /// The items of the same kind in a project.
    pub(crate) fn in_project<'b>(&'b self, project: &'b str) -> Result<Collection<'b>, Failure> {
        Collection::open(self.node, self.spec, Some(project))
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
            Some((scope, Some(id))) => format!("{}?scope={scope}&project_id={id}", self.path),
            Some((scope, None)) => format!("{}?scope={scope}", self.path),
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
