//! The settings and rules of a project, for `portolan project show` and `project edit`.

use std::collections::{BTreeMap, BTreeSet};

use protocol::record::RecordKind;
use serde_json::Value;

use crate::changes::Changes;
use crate::connection::Connection;
use crate::failure::Code;
use crate::governed::{self, Collection};
use crate::plain::line;
use crate::read_ahead::Read;
use crate::readable::readable;
use crate::transport::{raw, rows};

/// The kinds whose mesh-wide items also apply to a project.
const MESH_WIDE: [RecordKind; 3] = [RecordKind::GATE, RecordKind::PLACEMENT, RecordKind::RETENTION_RULE];

/// The settings in a project's answer, by key.
pub(crate) fn settings(project: &Value) -> BTreeMap<String, String> {
    let keys = project["metadata"].as_object().into_iter().flat_map(|all| all.keys());
    let all = keys.map(|key| (key.clone(), readable(project, &format!("/metadata/{key}"))));
    let all = all.chain([("upstreams".to_owned(), raw(project, "/registries"))]);
    all.filter(|(key, value)| key != "retention_id" && !value.is_empty()).collect()
}

/// The settings that differ between two answers.
pub(crate) fn changes(before: &Value, after: &Value) -> Changes {
    let (mut before, mut changes) = (settings(before), Changes::default());
    for (key, new) in settings(after) {
        changes.compare(&key, &before.remove(&key).unwrap_or_default(), &new);
    }
    before.iter().for_each(|(key, old)| changes.compare(key, old, ""));
    changes
}

/// A table for each kind of rule that a project has. Kinds that can't be read are named, so that they do not look empty.
pub(crate) fn rules(node: &Connection, project: &str, answer: &Value) -> String {
    let own = governed::kinds(true).map(|kind| (kind, Some(project)));
    let shared = governed::kinds(false).filter(|(spec, _)| MESH_WIDE.contains(&spec.record)).map(|kind| (kind, None));
    let (mut text, mut denied) = (String::new(), Vec::new());
    let has_policy = !raw(answer, "/metadata/retention_id").is_empty();
    let kinds: Vec<_> = own.chain(shared).collect();
    let id = raw(answer, "/project_id");
    let paths = kinds.iter().flat_map(|((spec, _), project)| Collection::reads(spec, project.zip(Some(&*id))));
    let reads: Vec<_> = BTreeSet::from_iter(paths).into_iter().map(Read::of).collect();
    let node = &node.read_ahead(&reads).unwrap_or_else(|_| node.clone());
    for ((spec, commands), project) in kinds {
        // The project's own policy replaces the default rules.
        if has_policy && project.is_none() && spec.record == RecordKind::RETENTION_RULE {
            continue;
        }
        let plural = format!("{}s", governed::noun(spec)).replace("policys", "policies");
        let heading = if project.is_some() { plural } else { format!("mesh-wide {plural}") };
        match Collection::open(node, spec, project).and_then(|items| items.list()) {
            Ok(items) if items.is_empty() => {}
            Ok(items) => {
                text += &format!("\n{heading}:\n");
                text.extend(rows(commands.columns, &items).lines().map(|row| format!("  {row}\n")));
            }
            Err(failure) if failure.code == Code::Denied => denied.push(heading),
            Err(failure) => text += &format!("\n{heading}: unknown ({})\n", line(&failure.cause)),
        }
    }
    if !denied.is_empty() {
        text += &format!("\nno permission to list: {}\n", denied.join(", "));
    }
    if text.is_empty() { "\nno rules\n".to_owned() } else { text }
}
