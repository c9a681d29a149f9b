//! Import of the retention policies and immutability rules of a Harbor's projects. A project's existing rules stay.

use serde_json::{Value, json};

use crate::connection::Connection;
use crate::failure::{Code, Failure};
use crate::plain::line;
use crate::transport::{self, API, number, raw, segment};

/// The result of importing the rules.
#[derive(Debug, Default)]
pub(super) struct ImportedTagRules {
    /// A line for each project whose rules were copied, or would be, and for each that hides them.
    pub(super) notes: Vec<String>,
    /// The rules that were not copied, with the errors.
    pub(super) failed: Vec<(String, Failure)>,
}

impl ImportedTagRules {
    /// Copies the rules of these projects.
    pub(super) fn copy(theirs: &Connection, node: &Connection, projects: &[String], dry_run: bool) -> Self {
        let mut done = Self::default();
        for name in projects {
            let copy = ProjectRules { theirs, node, path: transport::project(name), dry_run };
            for (what, outcome) in
                [("retention rules", copy.retention(name)), ("immutability rules", copy.immutability())]
            {
                match outcome {
                    Ok(None) => {}
                    Ok(Some(note)) => done.notes.push(format!("project {name}: {what}: {note}")),
                    Err(failure) => done.failed.push((format!("project {name}: {what}"), failure)),
                }
            }
        }
        done
    }

    pub(super) fn text(&self) -> String {
        self.notes.iter().map(|note| format!("{}\n", line(note))).collect()
    }
}

const HIDDEN: &str = "not copied, because they are not shown to this login";

struct ProjectRules<'a> {
    theirs: &'a Connection,
    node: &'a Connection,
    path: String,
    dry_run: bool,
}

/// A rule without the ids and fields of the other side.
fn rule_of(theirs: &Value) -> Value {
    let keys = ["disabled", "action", "template", "params", "tag_selectors", "scope_selectors"];
    keys.into_iter().map(|key| (key, theirs[key].clone())).collect()
}

impl ProjectRules<'_> {
    /// A dry run creates no projects, so one that is missing here counts as empty.
    fn here<T: Default>(&self, read: Result<T, Failure>) -> Result<T, Failure> {
        match read {
            Err(failure) if self.dry_run && failure.code == Code::NotFound => Ok(T::default()),
            read => read,
        }
    }

    fn counted(&self, rules: usize) -> String {
        format!("{rules} {}", if self.dry_run { "to copy" } else { "copied" })
    }

    /// Copies the retention policy with its schedule off. Imported images are pushed today and have never been pulled,
    /// so the rules would evaluate them differently than Harbor did.
    fn retention(&self, name: &str) -> Result<Option<String>, Failure> {
        let id = raw(&self.theirs.get::<Value>(&self.path)?, "/metadata/retention_id");
        if id.is_empty() {
            return Ok(None);
        }
        let here = self.here(self.node.get::<Value>(&self.path))?;
        if !raw(&here, "/metadata/retention_id").is_empty() {
            return Ok(None);
        }
        let policy: Value = match self.theirs.get(&format!("{API}/retentions/{}", segment(&id))) {
            Err(failure) if failure.code == Code::Denied => return Ok(Some(HIDDEN.to_owned())),
            policy => policy?,
        };
        let rules: Vec<_> = policy["rules"].as_array().into_iter().flatten().map(rule_of).collect();
        if !self.dry_run {
            let scope = json!({ "level": "project", "ref": number(&here, "/project_id")? });
            self.node.send(&format!("{API}/retentions"), &json!({ "rules": rules, "scope": scope }))?;
        }
        let (mut note, cron) = (self.counted(rules.len()), raw(&policy, "/trigger/settings/cron"));
        let mut selectors = rules.iter().filter_map(|rule| rule["tag_selectors"].as_array()).flatten();
        if selectors.any(|selector| selector["kind"] == "label") {
            note += "; a rule keeps images by their labels, which are not imported: add them before a run";
        }
        if !cron.is_empty() {
            note += &format!(
                "; the schedule is off, because times of pushes and pulls start anew. After a dry run: portolan retention \
                 schedule '{cron}' --project {name}"
            );
        }
        Ok(Some(note))
    }

    fn immutability(&self) -> Result<Option<String>, Failure> {
        let path = format!("{}/immutabletagrules", self.path);
        let rules = match self.theirs.list(&path) {
            Err(failure) if failure.code == Code::Denied => return Ok(Some(HIDDEN.to_owned())),
            rules => rules?,
        };
        if rules.is_empty() {
            return Ok(None);
        }
        let selected = |rule: &Value| {
            let all = [&rule["tag_selectors"], &rule["scope_selectors"]["repository"]].into_iter();
            let all = all.filter_map(Value::as_array).flatten();
            all.map(|one| (raw(one, "/decoration"), raw(one, "/pattern"))).collect::<Vec<_>>()
        };
        let here: Vec<_> = self.here(self.node.list(&path))?.iter().map(selected).collect();
        let missing: Vec<_> = rules.iter().filter(|rule| !here.contains(&selected(rule))).collect();
        if !self.dry_run {
            missing.iter().try_for_each(|rule| self.node.send(&path, &rule_of(rule)))?;
        }
        Ok((!missing.is_empty()).then(|| self.counted(missing.len())))
    }
}
