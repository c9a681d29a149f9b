//! Rules that select the images a project keeps. `crate::retention` runs them.

use std::collections::BTreeSet;

use api_types::{Ignored, JsonSchema, Time};
use auth::policy::Resource;
use model::{MAX_ON_ONE, ModelError, ModelSnapshot, TextRules};
use protocol::record::RecordKind;
use protocol::record::governed::{KeepLimit, RetentionRule, TagSelection};
use resources::FieldInput::{Count, RetentionPeriod, Set, Switch};
use resources::{
    FieldSpec, GovernedResource, ItemContext, ItemProperty, KindAccess, KindCommands, KindRoutes, KindSpec,
    SecretRules, assign, assign_set, check_short_name, invalid, read_retention_period, show_period, spell_period,
};
use serde::{Deserialize, Serialize};

use crate::Lifecycle;

/// Retention rules.
#[derive(Debug)]
pub struct RetentionRuleKind;

/// Creates or changes a retention rule. An absent field stays as it is. A rule has at most one of the limits `newest`,
/// `last_pulled`, `pushed_within`, `pulled_within` and `nothing`; a new one replaces the old, and 0 removes it.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct RetentionRuleReq {
    /// Required.
    name: Option<String>,
    /// Patterns of repositories, without the project. None: all.
    repositories: Option<Vec<String>>,
    except_repositories: Option<Vec<String>>,
    /// Patterns of tags. None: all.
    tags: Option<Vec<String>>,
    except_tags: Option<Vec<String>>,
    /// A range of semantic versions in which the tag must lie.
    versions: Option<String>,
    /// Whether images without a tag are selected too.
    untagged: Option<bool>,
    /// Names of labels, all of which the image must have.
    labels: Option<Vec<String>>,
    /// Keep so many images of each repository, the last pushed first.
    newest: Option<u32>,
    /// Keep so many images of each repository, the last pulled first.
    last_pulled: Option<u32>,
    /// Keep what was pushed within a period such as `90d`, `2w` or `6mo`. Minutes are `min`: `3m` is refused as ambiguous,
    /// unless it repeats what the rule has.
    pushed_within: Option<String>,
    /// Keep what any site pulled within a period. A push counts as the first pull.
    pulled_within: Option<String>,
    /// Keep nothing: the rule only puts its repositories under retention.
    nothing: Option<bool>,
    keeps: Option<Ignored>,
    disabled: Option<bool>,
    id: Option<Ignored>,
    creation_time: Option<Ignored>,
    update_time: Option<Ignored>,
}

/// A retention rule. Its fields are described in `RetentionRuleReq`.
#[derive(Debug, Serialize, JsonSchema)]
pub struct RetentionRuleInfo {
    id: u32,
    name: String,
    repositories: BTreeSet<String>,
    except_repositories: BTreeSet<String>,
    tags: BTreeSet<String>,
    except_tags: BTreeSet<String>,
    versions: String,
    untagged: bool,
    labels: BTreeSet<String>,
    newest: u32,
    last_pulled: u32,
    pushed_within: String,
    pulled_within: String,
    nothing: bool,
    /// The limit in words.
    keeps: String,
    disabled: bool,
    creation_time: Time,
    update_time: Time,
}

const fn keeps_nothing(limit: KeepLimit) -> bool {
    use protocol::record::governed::KeepLimit::{LastPulled, Newest, PulledWithin, PushedWithin};
    matches!(limit, Newest(0) | LastPulled(0) | PushedWithin(0) | PulledWithin(0))
}

impl RetentionRuleReq {
    /// The limit of a rule after this request.
    fn limit(&self, old: KeepLimit) -> Result<KeepLimit, ModelError> {
        // Responses show minutes as `90m`, and a client may send a response back.
        let period = |field, text: &Option<String>, limit: fn(u64) -> KeepLimit| match (text.as_deref(), old) {
            (None, _) => Ok(None),
            (Some(text), KeepLimit::PushedWithin(stored) | KeepLimit::PulledWithin(stored))
                if limit(stored) == old && text == show_period(stored) =>
            {
                Ok(Some(old))
            }
            (Some(text), _) => read_retention_period(field, text).map(|seconds| Some(limit(seconds))),
        };
        let given = [
            self.newest.map(KeepLimit::Newest),
            self.last_pulled.map(KeepLimit::LastPulled),
            period("pushed_within", &self.pushed_within, KeepLimit::PushedWithin)?,
            period("pulled_within", &self.pulled_within, KeepLimit::PulledWithin)?,
        ];
        let (removed, mut set): (Vec<_>, Vec<_>) = given.into_iter().flatten().partition(|it| keeps_nothing(*it));
        set.extend((self.nothing == Some(true)).then_some(if keeps_nothing(old) { old } else { KeepLimit::Newest(0) }));
        let is_removed = if keeps_nothing(old) {
            self.nothing == Some(false)
        } else {
            removed.iter().any(|it| std::mem::discriminant(it) == std::mem::discriminant(&old))
        };
        match set[..] {
            [] => Ok(if is_removed { KeepLimit::All } else { old }),
            [limit] => Ok(limit),
            _ => Err(invalid(
                "a rule has one of newest, last_pulled, pushed_within, pulled_within and nothing: write a rule for each",
            )),
        }
    }
}

impl RetentionRuleKind {
    /// Checks all but the name.
    pub(crate) fn check_filters(rule: &RetentionRule) -> Result<(), ModelError> {
        if rule.labels.len() > MAX_ON_ONE {
            return Err(invalid(format!("a rule may name {MAX_ON_ONE} labels, because no image has more")));
        }
        rule.labels.iter().try_for_each(|label| TextRules::name("a label's name", 128).check(label))?;
        resources::check(&rule.selection)
    }
}

impl GovernedResource for RetentionRuleKind {
    const SPEC: &'static KindSpec = &KindSpec {
        record: RecordKind::RETENTION_RULE,
        noun: "retention rule",
        access: KindAccess::Project(Resource::TagRetention),
        limit: 50,
        routes: KindRoutes {
            path: "/projects/{project_name_or_id}/retention-rules/{retention_rule_id}",
            tag: "Retention",
            filters: &["name"],
            list: ("listRetentionRules", "List the retention rules."),
            create: Some((
                "createRetentionRule",
                "Create a rule for which images to keep. In its repositories, a run deletes what no rule keeps.",
            )),
            get: ("getRetentionRule", "Show a retention rule."),
            update: ("updateRetentionRule", "Change a retention rule."),
            delete: Some(("deleteRetentionRule", "Delete a retention rule.")),
        },
        commands: Some(KindCommands {
            word: "retention",
            section: "retention",
            about: "Manage retention rules, which keep some images and delete the others",
            columns: &[
                ("NAME", "/name"),
                ("KEEPS", "/keeps"),
                ("REPOSITORIES", "/repositories"),
                ("TAGS", "/tags"),
                ("EXCEPT", "/except_tags"),
                ("VERSIONS", "/versions"),
                ("LABELS", "/labels"),
                ("DISABLED", "/disabled"),
            ],
            fields: &[
                resources::REPOSITORIES,
                resources::EXCEPT_REPOSITORIES,
                resources::TAGS,
                resources::EXCEPT_TAGS,
                resources::VERSIONS,
                FieldSpec::new("untagged", Switch, "Also select images without a tag"),
                FieldSpec::new("labels", Set("LABEL"), "Only images with all these labels").flag("label"),
                FieldSpec::new("newest", Count, "Keep only the last pushed images of each repository"),
                FieldSpec::new("last_pulled", Count, "Keep only the last pulled images of each repository")
                    .flag("last-pulled"),
                FieldSpec::new(
                    "pushed_within",
                    RetentionPeriod,
                    "Keep only what was pushed within this time, such as 90d, 2w or 6mo",
                )
                .flag("pushed-within"),
                FieldSpec::new(
                    "pulled_within",
                    RetentionPeriod,
                    "Keep only what any site pulled, or what was pushed, within this time",
                )
                .flag("pulled-within"),
                FieldSpec::new("nothing", Switch, "Keep nothing: only put the repositories under retention"),
                resources::DISABLED,
            ],
            sends_whole: false,
            presets: None,
            ping: None,
        }),
        example: r#"{"name": "example-retention", "repositories": ["example-builds"], "newest": 10}"#,
    };
    const REACHES_ALL_PROJECTS: bool = false;
    const DELETES_IMAGES: bool = true;
    const SECRET: Option<SecretRules<Self>> = None;

    type Service = Lifecycle;
    type Item = RetentionRule;
    type Create = RetentionRuleReq;
    type Update = RetentionRuleReq;
    type Change = RetentionRuleReq;
    type Answer = RetentionRuleInfo;

    fn apply(change: &RetentionRuleReq, rule: &mut RetentionRule) -> Result<(), ModelError> {
        assign(&mut rule.name, &change.name);
        assign(&mut rule.disabled, &change.disabled);
        assign_set(&mut rule.selection.repositories, &change.repositories);
        assign_set(&mut rule.selection.except_repositories, &change.except_repositories);
        assign_set(&mut rule.selection.tags, &change.tags);
        assign_set(&mut rule.selection.except_tags, &change.except_tags);
        assign(&mut rule.selection.versions, &change.versions);
        check_short_name("a rule's name", &rule.name)?;
        assign(&mut rule.untagged, &change.untagged);
        assign_set(&mut rule.labels, &change.labels);
        // An edit settles a conflict. The store refuses the edit of a rule that this version can't read.
        (rule.limit, rule.unclear) = (change.limit(rule.limit)?, false);
        Self::check_filters(rule)
    }

    fn check(context: &ItemContext<'_>, old: Option<&RetentionRule>, new: &RetentionRule) -> Result<(), ModelError> {
        let all = <RetentionRule as model::StoredItem>::all(context.snapshot, context.scope).into_iter();
        let others = all.filter(|rule| old.is_none_or(|old| old.id != rule.id));
        resources::check_total(others.map(|rule| rule.selection), &new.selection)?;
        resources::check_below_project((context.snapshot, context.scope), old.map(|old| &old.selection), &new.selection)
    }

    fn in_use(_: &ModelSnapshot, _: &RetentionRule) -> Option<String> {
        None
    }

    fn property<'a>(rule: &'a RetentionRule, key: &str) -> Option<ItemProperty<'a>> {
        Some(match key {
            "disabled" => ItemProperty::Flag(rule.disabled),
            "creation_time" => ItemProperty::Time(rule.created),
            "update_time" => ItemProperty::Time(rule.updated),
            _ => return None,
        })
    }

    async fn show(_: &Lifecycle, rule: &RetentionRule, _: Option<u32>) -> Result<RetentionRuleInfo, ModelError> {
        let TagSelection { repositories, except_repositories, tags, except_tags, versions } = rule.selection.clone();
        let ((newest, last_pulled), (pushed, pulled), keeps) = match rule.limit {
            KeepLimit::All => ((0, 0), (0, 0), "all".to_owned()),
            KeepLimit::Newest(count) => ((count, 0), (0, 0), format!("the newest {count}")),
            KeepLimit::LastPulled(count) => ((0, count), (0, 0), format!("the {count} last pulled")),
            KeepLimit::PushedWithin(time) => ((0, 0), (time, 0), format!("pushed within {}", spell_period(time))),
            KeepLimit::PulledWithin(time) => ((0, 0), (0, time), format!("pulled within {}", spell_period(time))),
        };
        let nothing = keeps_nothing(rule.limit);
        Ok(RetentionRuleInfo {
            id: rule.id,
            name: rule.name.clone(),
            repositories,
            except_repositories,
            tags,
            except_tags,
            versions,
            disabled: rule.disabled,
            creation_time: api_types::time(rule.created),
            update_time: api_types::time(rule.updated),
            untagged: rule.untagged,
            labels: rule.labels.clone(),
            newest,
            last_pulled,
            pushed_within: show_period(pushed),
            pulled_within: show_period(pulled),
            nothing,
            keeps: if nothing { "nothing".to_owned() } else { keeps },
        })
    }
}
