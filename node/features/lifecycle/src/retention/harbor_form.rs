//! Conversion of retention and immutability rules to and from Harbor's format.

use std::collections::{BTreeMap, BTreeSet};

use api_types::retention::{
    HarborSelector, HarborTagRule, RetentionTemplate, RetentionTemplates, SelectorTemplate, TemplateParameter,
};
use model::ModelError;
use protocol::record::governed::{ImmutableRule, KeepLimit, RetentionRule, TagSelection};
use serde_json::json;

use crate::retention_rule_kind::RetentionRuleKind;

const DAY: u64 = 86_400;
const ALWAYS: &str = "always";
const NEWEST: &str = "latestPushedK";
const LAST_PULLED: &str = "latestPulledN";
const PUSHED_WITHIN: &str = "nDaysSinceLastPush";
const PULLED_WITHIN: &str = "nDaysSinceLastPull";
const DOUBLESTAR: &str = "doublestar";
const REPOSITORY: &str = "repository";

/// The response to `GET /retentions/metadatas`.
#[must_use]
pub fn retention_templates() -> RetentionTemplates {
    let template = |rule_template, display_text, unit: Option<&'static str>| {
        let params = unit.into_iter().map(|unit| TemplateParameter { r#type: "int", unit, required: true }).collect();
        RetentionTemplate { rule_template, display_text, action: "retain", params }
    };
    let selector = |display_text, decorations| [SelectorTemplate { display_text, kind: DOUBLESTAR, decorations }];
    RetentionTemplates {
        templates: vec![
            template(NEWEST, "the most recently pushed # artifacts", Some("COUNT")),
            template(LAST_PULLED, "the most recently pulled # artifacts", Some("COUNT")),
            template(PUSHED_WITHIN, "pushed within the last # days", Some("DAYS")),
            template(PULLED_WITHIN, "pulled within the last # days", Some("DAYS")),
            template(ALWAYS, "always", None),
        ],
        scope_selectors: selector("Repositories", ["repoMatches", "repoExcludes"]),
        tag_selectors: selector("Tags", ["matches", "excludes"]),
    }
}

fn selector(kind: &str, decoration: &str, pattern: String) -> HarborSelector {
    HarborSelector {
        kind: Some(kind.into()),
        decoration: Some(decoration.into()),
        pattern: Some(pattern),
        extras: None,
    }
}

fn joined(texts: &BTreeSet<String>) -> String {
    texts.iter().map(String::as_str).collect::<Vec<_>>().join(",")
}

/// Returns at least one selector, because Harbor's clients read the first unchecked.
fn pattern_selectors(
    words: [&str; 2],
    included: &BTreeSet<String>,
    excluded: &BTreeSet<String>,
) -> Vec<HarborSelector> {
    let one = |(word, patterns): (&str, &BTreeSet<String>)| match patterns.len() {
        0 => None,
        1 => Some(selector(DOUBLESTAR, word, joined(patterns))),
        _ => Some(selector(DOUBLESTAR, word, format!("{{{}}}", joined(patterns)))),
    };
    let found: Vec<_> = words.into_iter().zip([included, excluded]).filter_map(one).collect();
    if found.is_empty() { vec![selector(DOUBLESTAR, words[0], "**".into())] } else { found }
}

/// `untagged` is `None` for a rule that is only about tags.
fn shown(selection: &TagSelection, untagged: Option<bool>, labels: &BTreeSet<String>) -> HarborTagRule {
    let mut tags = pattern_selectors(["matches", "excludes"], &selection.tags, &selection.except_tags);
    for one in &mut tags {
        // With `excludes`, the flag says that untagged images are excluded too.
        let excludes = one.decoration.as_deref() == Some("excludes");
        one.extras = untagged.map(|untagged| json!({ "untagged": untagged != excludes }).to_string());
    }
    tags.extend((!selection.versions.is_empty()).then(|| selector("semver", "matches", selection.versions.clone())));
    tags.extend((!labels.is_empty()).then(|| selector("label", "withLabels", joined(labels))));
    let repositories =
        pattern_selectors(["repoMatches", "repoExcludes"], &selection.repositories, &selection.except_repositories);
    let scope_selectors = Some([(REPOSITORY.to_owned(), repositories)].into());
    HarborTagRule { tag_selectors: Some(tags), scope_selectors, ..HarborTagRule::default() }
}

pub(super) fn show_retention(rule: &RetentionRule) -> HarborTagRule {
    let (template, number) = match rule.limit {
        KeepLimit::All => (ALWAYS, None),
        KeepLimit::Newest(count) => (NEWEST, Some(count.into())),
        KeepLimit::LastPulled(count) => (LAST_PULLED, Some(count.into())),
        KeepLimit::PushedWithin(seconds) => (PUSHED_WITHIN, Some(seconds.div_ceil(DAY))),
        KeepLimit::PulledWithin(seconds) => (PULLED_WITHIN, Some(seconds.div_ceil(DAY))),
    };
    HarborTagRule {
        id: Some(rule.id.into()),
        priority: Some(0),
        disabled: Some(rule.disabled),
        action: Some("retain".into()),
        template: Some(template.into()),
        params: Some(number.map(|number| (template.to_owned(), json!(number))).into_iter().collect()),
        ..shown(&rule.selection, Some(rule.untagged), &rule.labels)
    }
}

pub(super) fn show_immutable(rule: &ImmutableRule) -> HarborTagRule {
    HarborTagRule {
        id: Some(rule.id.into()),
        priority: Some(0),
        disabled: Some(rule.disabled),
        action: Some("immutable".into()),
        template: Some("immutable_template".into()),
        params: Some(BTreeMap::new()),
        ..shown(&rule.selection, None, &BTreeSet::new())
    }
}

fn invalid(why: impl Into<String>) -> ModelError {
    ModelError::Invalid(why.into())
}

/// Whether a selector's `extras` say that its pattern stands for untagged images too.
fn untagged_flag(one: &HarborSelector) -> Result<Option<bool>, ModelError> {
    let Some(extras) = one.extras.as_deref().filter(|text| !text.trim().is_empty()) else { return Ok(None) };
    let read = serde_json::from_str::<BTreeMap<String, bool>>(extras);
    let read = read.map_err(|_| invalid(format!("extras must be {{\"untagged\":true}} or false, not {extras:?}")))?;
    Ok(Some(read.get("untagged") == Some(&true)))
}

/// The selectors of a rule, in a retention rule that has nothing else set.
fn read_selectors(sent: &HarborTagRule) -> Result<RetentionRule, ModelError> {
    let mut rule = RetentionRule { untagged: true, ..RetentionRule::default() };
    let scopes = sent.scope_selectors.iter().flatten();
    if scopes.clone().any(|(key, _)| key != REPOSITORY) {
        return Err(invalid("scope_selectors has only the key repository"));
    }
    let mut seen = BTreeSet::new();
    for one in scopes.flat_map(|(_, all)| all).chain(sent.tag_selectors.iter().flatten()) {
        let text = |field: &Option<String>| field.as_deref().unwrap_or_default().trim().to_owned();
        let (kind, decoration, pattern) = (text(&one.kind), text(&one.decoration), text(&one.pattern));
        if pattern.is_empty() || !seen.insert((kind.clone(), decoration.clone())) {
            return Err(invalid(format!("a rule has at most one selector {decoration:?}, and it needs a pattern")));
        }
        let selection = &mut rule.selection;
        match (kind.as_str(), decoration.as_str()) {
            (DOUBLESTAR, "repoMatches") => selection.repositories.extend((pattern != "**").then_some(pattern)),
            (DOUBLESTAR, "repoExcludes") => selection.except_repositories.extend([pattern]),
            (DOUBLESTAR, "matches") => {
                rule.untagged &= untagged_flag(one)? != Some(false);
                selection.tags.extend((pattern != "**").then_some(pattern));
            }
            (DOUBLESTAR, "excludes") => {
                rule.untagged &= untagged_flag(one)? != Some(true);
                selection.except_tags.extend([pattern]);
            }
            ("semver", "matches") => selection.versions = pattern,
            ("label", "withLabels") => rule.labels = pattern.split(',').map(|name| name.trim().to_owned()).collect(),
            (_, _) => {
                return Err(invalid(format!(
                    "there is no selector {kind:?} with {decoration:?}: use doublestar with repoMatches, repoExcludes, \
                     matches or excludes, semver with matches, or label with withLabels"
                )));
            }
        }
    }
    if sent.tag_selectors.as_ref().is_none_or(Vec::is_empty)
        || sent.scope_selectors.iter().flatten().all(|(_, it)| it.is_empty())
    {
        return Err(invalid("a rule needs tag_selectors and scope_selectors.repository; the pattern ** selects all"));
    }
    Ok(RetentionRule { disabled: sent.disabled == Some(true), ..rule })
}

/// Parses and validates a rule, leaving id, name and position unset.
pub(super) fn read_retention(sent: &HarborTagRule) -> Result<RetentionRule, ModelError> {
    if sent.action.as_deref().is_some_and(|action| !["", "retain"].contains(&action)) {
        return Err(invalid("the action of a retention rule must be retain"));
    }
    let template = sent.template.as_deref().unwrap_or_default();
    let number = || {
        let given = sent.params.as_ref().and_then(|params| params.get(template));
        let number = given.and_then(|it| it.as_u64().or_else(|| it.as_str()?.parse().ok()));
        let number = number.and_then(|number| u32::try_from(number).ok());
        number.ok_or_else(|| invalid(format!("params.{template} must be a whole number, 0 or more")))
    };
    let limit = match template {
        ALWAYS => KeepLimit::All,
        NEWEST => KeepLimit::Newest(number()?),
        LAST_PULLED => KeepLimit::LastPulled(number()?),
        PUSHED_WITHIN => KeepLimit::PushedWithin(u64::from(number()?) * DAY),
        PULLED_WITHIN => KeepLimit::PulledWithin(u64::from(number()?) * DAY),
        other => {
            let known = [NEWEST, LAST_PULLED, PUSHED_WITHIN, PULLED_WITHIN, ALWAYS].join(", ");
            return Err(invalid(format!("template must be one of {known}, not {other:?}")));
        }
    };
    let rule = RetentionRule { limit, ..read_selectors(sent)? };
    RetentionRuleKind::check_filters(&rule).map(|()| rule)
}

/// Parses and validates a rule, leaving id and name unset.
pub(super) fn read_immutable(sent: &HarborTagRule) -> Result<ImmutableRule, ModelError> {
    let RetentionRule { selection, labels, disabled, .. } = read_selectors(sent)?;
    if !labels.is_empty() {
        return Err(invalid("an immutability rule can't select by labels"));
    }
    resources::check(&selection).map(|()| ImmutableRule { disabled, selection, ..ImmutableRule::default() })
}
