//! Checks a plan by executing it in a dry run of the node, which answers as it would in the real run.

use std::collections::BTreeSet;

use base::os::RealEntropy;
use protocol::io::Entropy;
use protocol::record::RecordKind;
use serde_json::{Value, json};

use super::plan::{Act, Desired, Kind, State, Step, in_order, stages};
use super::{items, node, rejected};
use crate::concurrent::{self, CONCURRENCY};
use crate::connection::Connection;
use crate::failure::{Code, Failure};
use crate::transport::API;
use crate::warnings::NodeWarnings;

/// The check of one plan.
pub(super) struct Check<'a> {
    pub(super) desired: &'a Desired,
    pub(super) current: &'a State,
}

/// The outcome of one step in the dry run.
struct Trial<'a> {
    step: &'a Step,
    /// Whether the step changed anything, or the node's refusal.
    outcome: Result<bool, Failure>,
    warnings: Vec<String>,
    /// Whether the caller is no administrator afterwards.
    ends_rights: bool,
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
        let mut failed_projects = BTreeSet::<String>::new();
        let mut unchanged = BTreeSet::new();
        let guards_caller = self.desired.is_whole && is_administrator(node)?;
        let ordered = in_order(steps);
        for mut lanes in stages(&ordered) {
            lanes.retain(|lane| lane[0].key.project.as_ref().is_none_or(|name| !failed_projects.contains(name)));
            let tried = concurrent::map_until(&lanes, CONCURRENCY, Result::is_err, |lane| {
                lane.iter().map(|step| self.try_step(node, step, guards_caller)).collect::<Result<Vec<_>, _>>()
            });
            for trial in tried.into_iter().collect::<Result<Vec<_>, _>>()?.into_iter().flatten() {
                let Step { key, act } = trial.step;
                let place = self.desired.places.get(key).map(|place| format!("{place}: ")).unwrap_or_default();
                match trial.outcome {
                    Ok(true) => {}
                    Ok(false) => drop(unchanged.insert(key.clone())),
                    Err(failure) => {
                        code.get_or_insert(failure.code);
                        let action = if *act == Act::Delete { " is not in the file, and can't be deleted" } else { "" };
                        errors.push(format!("{place}{key}{action}: {}", without_code(&failure.cause)));
                        if key.kind == Kind::Project && matches!(act, Act::Create(_)) {
                            failed_projects.insert(key.name.clone());
                        }
                    }
                }
                // The copy lacks the file's site labels, so `advice` checks the selectors of policies instead.
                let reported = trial.warnings.into_iter().filter(|_| !key.kind.is(RecordKind::PLACEMENT));
                warnings.extend(reported.map(|warning| format!("{key}: {warning}")));
                if trial.ends_rights {
                    errors.push(format!("{place}{key}: this would end your own administrator rights"));
                    return Err(rejected(Code::Denied, errors));
                }
            }
        }
        steps.iter_mut().filter(|step| unchanged.contains(&step.key)).for_each(|step| step.act = Act::Leave);
        code.map_or(Ok(warnings), |code| Err(rejected(code, errors)))
    }

    /// Fails only if the node can't be asked.
    fn try_step<'s>(&self, node: &Connection, step: &'s Step, guards_caller: bool) -> Result<Trial<'s>, Failure> {
        let warnings = NodeWarnings::default();
        let node = &node.clone().reporting_to(&warnings);
        let outcome = match node::carry_out(node, step, &mut Vec::new()) {
            Err(failure) if matches!(failure.code, Code::Unreachable | Code::Late | Code::Tls) => return Err(failure),
            outcome => outcome.map(|()| !self.had_no_effect(node, step)),
        };
        let ends_rights = guards_caller && step.key.project.is_none() && !is_administrator(node)?;
        Ok(Trial { step, outcome, warnings: warnings.take(), ends_rights })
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
