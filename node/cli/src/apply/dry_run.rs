//! Checks a plan by executing it in a dry run of the node, which answers as it would in the real run.

use std::collections::BTreeSet;

use base::os::RealEntropy;
use protocol::io::Entropy;
use protocol::record::RecordKind;
use serde_json::{Value, json};

use super::plan::{Act, Desired, Kind, State, Step, in_order};
use super::{items, node, rejected};
use crate::connection::Connection;
use crate::failure::{Code, Failure};
use crate::transport::API;
use crate::warnings::NodeWarnings;

/// The check of one plan.
pub(super) struct Check<'a> {
    pub(super) desired: &'a Desired,
    pub(super) current: &'a State,
    /// The place where the connection collects the node's warnings.
    pub(super) warnings: &'a NodeWarnings,
}

impl Check<'_> {
    /// Returns the node's warnings, or `None` if it offers no dry run. A change that turns out to be only another
    /// spelling becomes [`Act::Leave`].
    ///
    /// # Errors
    /// All steps that the node refuses, each with its place in the file.
    pub(super) fn run(&self, node: &mut Connection, steps: &mut [Step]) -> Result<Option<Vec<String>>, Failure> {
        let mut id = [0; 4];
        RealEntropy.fill(&mut id);
        let id = u32::from_le_bytes(id);
        match node.send(&format!("{API}/mesh/dry-runs"), &json!({ "id": id })) {
            Err(failure) if failure.code == Code::Denied => return Ok(None),
            started => started?,
        }
        node.dry_run = Some(id);
        let outcome = self.try_all(node, steps);
        node.dry_run = None;
        // If this fails, the dry run expires.
        let _ = node.send(&format!("{API}/mesh/dry-runs/end"), &json!({ "id": id }));
        outcome.map(Some)
    }

    fn try_all(&self, node: &Connection, steps: &mut [Step]) -> Result<Vec<String>, Failure> {
        let (mut errors, mut code, mut warnings) = (Vec::new(), None, Vec::new());
        let (mut failed_projects, mut unchanged) = (BTreeSet::new(), BTreeSet::new());
        let guards_caller = self.desired.is_whole && is_administrator(node)?;
        for step in in_order(steps) {
            let key = &step.key;
            if key.project.as_ref().is_some_and(|project| failed_projects.contains(project)) {
                continue;
            }
            let place = self.desired.places.get(key).map(|place| format!("{place}: ")).unwrap_or_default();
            match node::carry_out(node, &step, &mut Vec::new()) {
                Ok(()) if self.had_no_effect(node, &step) => drop(unchanged.insert(key.clone())),
                Ok(()) => {}
                Err(failure) if matches!(failure.code, Code::Unreachable | Code::Late | Code::Tls) => {
                    return Err(failure);
                }
                Err(failure) => {
                    code.get_or_insert(failure.code);
                    let action = if step.act == Act::Delete { " is not in the file, and can't be deleted" } else { "" };
                    errors.push(format!("{place}{key}{action}: {}", without_code(&failure.cause)));
                    if key.kind == Kind::Project && matches!(step.act, Act::Create(_)) {
                        failed_projects.insert(key.name.clone());
                    }
                }
            }
            // The copy lacks the file's site labels, so `advice` checks the selectors of policies instead.
            let reported = self.warnings.take().into_iter().filter(|_| !key.kind.is(RecordKind::PLACEMENT));
            warnings.extend(reported.map(|warning| format!("{key}: {warning}")));
            if guards_caller && key.project.is_none() && !is_administrator(node)? {
                errors.push(format!("{place}{key}: this would end your own administrator rights"));
                return Err(rejected(Code::Denied, errors));
            }
        }
        steps.iter_mut().filter(|step| unchanged.contains(&step.key)).for_each(|step| step.act = Act::Leave);
        code.map_or(Ok(warnings), |code| Err(rejected(code, errors)))
    }

    fn had_no_effect(&self, node: &Connection, Step { key, act }: &Step) -> bool {
        let (Some(spec), Act::Change(_)) = (key.kind.spec(), act) else { return false };
        items::read(node, spec, key).is_ok_and(|after| self.current.get(key) == Some(&after))
    }
}

fn is_administrator(node: &Connection) -> Result<bool, Failure> {
    match node.get::<Value>(&format!("{API}/users/current")) {
        Ok(user) => Ok(user["sysadmin_flag"] == true || user["admin_role_in_auth"] == true),
        // A robot has no user, and a user who is locked out gets no answer.
        Err(failure) if matches!(failure.code, Code::Denied | Code::NotFound | Code::Refused) => Ok(false),
        Err(failure) => Err(failure),
    }
}

/// A node's message without the API's code at its end, such as `(BAD_REQUEST)`.
fn without_code(message: &str) -> &str {
    let is_code = |code: &str| code.chars().all(|c| c.is_ascii_uppercase() || "_)".contains(c));
    message.rsplit_once(" (").filter(|(_, code)| is_code(code)).map_or(message, |(text, _)| text)
}
