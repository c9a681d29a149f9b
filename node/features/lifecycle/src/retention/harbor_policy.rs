//! Harbor's retention policy and its immutability rules, as views on the governed kinds.
//!
//! A policy is all retention rules of a project with the project's schedule. Its id is the id of the project, so it can
//! never be that of another one (CVE-2022-31670).

use std::collections::BTreeSet;
use std::sync::Arc;

use api_types::retention::{HarborTagRule, RetentionPolicy, RetentionScope, RetentionTrigger};
use auth::policy::{ProjectPermit, Resource, Verb, check_may_delete, recheck_permit};
use jobs::JobTiming;
use model::{ModelError, ModelTransaction, ProjectChange, ProjectEntry, StoredItem as _};
use projects::metadata::add_change;
use projects::{ImmutableRuleKind, RETENTION_SCHEDULE};
use protocol::record::governed::{ImmutableRule, RetentionRule};
use resources::{GovernedResource as _, check_below_project, check_total};
use serde_json::{Value, json};

use super::harbor_form::{read_immutable, read_retention, show_immutable, show_retention};
use super::schedule::cron_in;
use super::{follows_defaults, has_policy, own_rules, permitted};
use crate::Lifecycle;
use crate::retention_rule_kind::RetentionRuleKind;

const ABSENT: ModelError = ModelError::Absent("retention policy");

/// Picks an unused name, because Harbor's rules have none.
fn free_name(taken: &mut BTreeSet<String>) -> String {
    let name = (1..=taken.len() + 1).map(|number| format!("rule-{number}")).find(|name| !taken.contains(name));
    taken.extend(name.clone());
    name.unwrap_or_default()
}

/// The rules and the cron text of a policy that a client sent.
fn read_policy(sent: &RetentionPolicy, project: &ProjectEntry) -> Result<(Vec<RetentionRule>, String), ModelError> {
    let is_other = |text: Option<&String>, only: &str| text.is_some_and(|text| !text.is_empty() && text != only);
    let (scope, trigger) = (sent.scope.clone().unwrap_or_default(), sent.trigger.clone().unwrap_or_default());
    let (rules, limit) = (sent.rules.as_deref().unwrap_or_default(), RetentionRuleKind::SPEC.limit);
    let cron = trigger.settings.as_ref().and_then(|settings| settings.get("cron")).unwrap_or(&Value::Null);
    let wrong = if is_other(sent.algorithm.as_ref(), "or") {
        "algorithm must be or".to_owned()
    } else if is_other(scope.level.as_ref(), "project")
        || scope.project.is_some_and(|id| id != i64::from(project.settings.id))
    {
        "scope must have the level project, and the id of the policy's project as its ref".to_owned()
    } else if is_other(trigger.kind.as_ref(), "Schedule") || !(cron.is_string() || cron.is_null()) {
        "trigger must have the kind Schedule, and a text as settings.cron".to_owned()
    } else if rules.len() > limit {
        format!("a project may have {limit} retention rules")
    } else {
        let rules = rules.iter().map(read_retention).collect::<Result<_, _>>()?;
        return Ok((rules, cron.as_str().unwrap_or_default().to_owned()));
    };
    Err(ModelError::Invalid(wrong))
}

/// Replaces the rules of a project with `wanted`. A rule whose Harbor form equals the one sent is left unchanged,
/// including the fields that form can't express. A changed rule keeps its name if it was sent with its id.
fn replace_rules(
    draft: &mut ModelTransaction<'_>,
    project: &ProjectEntry,
    wanted: &[(Option<i64>, RetentionRule)],
) -> Result<(), ModelError> {
    let (scope, mut unused) = (Some(project.scope), own_rules(draft.snapshot, project));
    let mut names = unused.iter().map(|rule| rule.name.clone()).collect();
    let mut take = |is_it: &dyn Fn(&RetentionRule) -> bool| unused.iter().position(is_it).map(|at| unused.remove(at));
    let is_shown_as =
        |old: &RetentionRule, new: &RetentionRule| read_retention(&show_retention(old)).is_ok_and(|it| it == *new);
    let same: Vec<_> = wanted.iter().map(|(_, new)| take(&|old| is_shown_as(old, new))).collect();
    // The rules replace each other, so their total is checked here, and not against those that are stored.
    let (mut selections, mut is_changed) = (Vec::new(), false);
    for (((id, new), same), position) in wanted.iter().zip(same).zip(1..) {
        let old = same.clone().or_else(|| take(&|old| Some(old.id.into()) == *id));
        let rule = match (same, &old) {
            (Some(same), _) => same,
            (None, Some(old)) => {
                RetentionRule { id: old.id, name: old.name.clone(), created: old.created, ..new.clone() }
            }
            (None, None) => RetentionRule { name: free_name(&mut names), ..new.clone() },
        };
        let rule = RetentionRule { position, unclear: false, ..rule };
        let before = old.as_ref().map(|old| &old.selection);
        check_below_project((draft.snapshot, scope), before, &rule.selection)?;
        is_changed |= before != Some(&rule.selection);
        selections.push(rule.selection.clone());
        if old.as_ref() != Some(&rule) {
            draft.save_item(scope, old.as_ref(), rule)?;
        }
    }
    unused.iter().for_each(|rule| draft.remove_item(scope, rule));
    selections.pop().filter(|_| is_changed).map_or(Ok(()), |last| check_total(selections.into_iter(), &last))
}

impl Lifecycle {
    /// Whether the project of a permit has a retention policy.
    #[must_use]
    pub fn has_retention_policy(&self, permit: &ProjectPermit) -> bool {
        self.model.read(|snapshot| has_policy(snapshot, permit.project()))
    }

    /// Whether it has a policy or follows the default rules, and so can have runs.
    #[must_use]
    pub fn has_retention(&self, permit: &ProjectPermit) -> bool {
        self.has_retention_policy(permit) || self.model.read(|snapshot| follows_defaults(snapshot, permit.project()))
    }

    /// The policy of a project.
    ///
    /// # Errors
    /// `ModelError::Absent`.
    pub fn retention_policy(&self, permit: &ProjectPermit) -> Result<RetentionPolicy, ModelError> {
        let project = permitted(permit, Resource::TagRetention, Verb::Read)?;
        let rules = self.model.read(|snapshot| has_policy(snapshot, project).then(|| own_rules(snapshot, project)));
        let (id, cron) = (Some(project.settings.id.into()), cron_in(project));
        let next = JobTiming::cron(&cron).ok().and_then(|timing| timing.cron_after(self.clock.now()));
        let next = next.map(|at| ("next_scheduled_time".to_owned(), json!(api_types::time(at))));
        let settings = Some(next.into_iter().chain([("cron".to_owned(), json!(cron))]).collect());
        Ok(RetentionPolicy {
            id,
            algorithm: Some("or".into()),
            rules: Some(rules.ok_or(ABSENT)?.iter().map(show_retention).collect()),
            trigger: Some(RetentionTrigger { kind: Some("Schedule".into()), settings, references: None }),
            scope: Some(RetentionScope { level: Some("project".into()), project: id }),
        })
    }

    /// Creates, replaces or (without `sent`) deletes the policy of a project, in one transaction.
    pub async fn save_retention_policy(
        &self,
        permit: &ProjectPermit,
        verb: Verb,
        sent: Option<&RetentionPolicy>,
        request: &Arc<str>,
    ) -> Result<(), ModelError> {
        let project = permitted(permit, Resource::TagRetention, verb)?;
        let (rules, cron) = sent.map(|sent| read_policy(sent, project)).transpose()?.unzip();
        let ids = sent.into_iter().flat_map(|sent| sent.rules.iter().flatten().map(|rule| rule.id));
        let wanted: Vec<_> = ids.zip(rules.unwrap_or_default()).collect();
        let mut change = ProjectChange::default();
        add_change(&mut change, RETENTION_SCHEDULE, cron.as_deref())?;
        let decide = |draft: &mut ModelTransaction<'_>| {
            recheck_permit(draft.snapshot, permit)?;
            check_may_delete(draft.snapshot, permit)?;
            let project = Arc::clone(draft.snapshot.project_of(&project.scope).ok_or(ModelError::Absent("project"))?);
            match (has_policy(draft.snapshot, &project), verb == Verb::Create) {
                (true, true) => {
                    let id = project.settings.id;
                    return Err(ModelError::Invalid(format!(
                        "the project already has the retention policy {id}: update that"
                    )));
                }
                (false, false) => return Err(ABSENT),
                (true, false) | (false, true) => {}
            }
            replace_rules(draft, &project, &wanted)?;
            // An unchanged schedule keeps its original spelling.
            let is_same = cron.as_ref().is_some_and(|cron| !cron.is_empty() && *cron == cron_in(&project));
            if is_same { Ok(()) } else { draft.change_project(&project.name, &change) }
        };
        self.model.change(&self.audit.act(permit.actor(), request), decide).await
    }

    /// The immutability rules of a project.
    ///
    /// # Errors
    /// [`ModelError`] for another permit.
    pub fn harbor_immutable_rules(&self, permit: &ProjectPermit) -> Result<Vec<HarborTagRule>, ModelError> {
        let scope = Some(permitted(permit, Resource::ImmutableTag, Verb::List)?.scope);
        Ok(self.model.read(|snapshot| ImmutableRule::all(snapshot, scope)).iter().map(show_immutable).collect())
    }

    /// Updates the immutability rule with this id, or creates one. Returns its id.
    pub async fn save_harbor_immutable_rule(
        &self,
        permit: &ProjectPermit,
        id: Option<u32>,
        sent: &HarborTagRule,
        request: &Arc<str>,
    ) -> Result<u32, ModelError> {
        let verb = if id.is_some() { Verb::Update } else { Verb::Create };
        let scope = Some(permitted(permit, Resource::ImmutableTag, verb)?.scope);
        let (noun, limit) = (ImmutableRuleKind::SPEC.noun, ImmutableRuleKind::SPEC.limit);
        let decide = |draft: &mut ModelTransaction<'_>| {
            recheck_permit(draft.snapshot, permit)?;
            let all = ImmutableRule::all(draft.snapshot, scope);
            let old = id.map(|id| all.iter().find(|rule| rule.id == id).ok_or(ModelError::Absent(noun))).transpose()?;
            let only_switches = sent.tag_selectors.is_none() && sent.scope_selectors.is_none();
            let rule = match old {
                Some(old) if only_switches => ImmutableRule { disabled: sent.disabled == Some(true), ..old.clone() },
                Some(old) => {
                    ImmutableRule { id: old.id, name: old.name.clone(), created: old.created, ..read_immutable(sent)? }
                }
                None if all.len() >= limit => {
                    return Err(ModelError::Refused(format!(
                        "the limit of {limit} is reached: delete another {noun} first"
                    )));
                }
                None => {
                    let name = free_name(&mut all.iter().map(|rule| rule.name.clone()).collect());
                    ImmutableRule { name, ..read_immutable(sent)? }
                }
            };
            if old.is_none() && all.iter().any(|other| other.selection == rule.selection) {
                return Err(ModelError::Exists(format!("an {noun} for these tags")));
            }
            Ok(self.resources.save_in_draft::<ImmutableRuleKind>(draft, scope, old, rule)?.id)
        };
        self.model.change(&self.audit.act(permit.actor(), request), decide).await
    }
}
