//! Rules that make tags of a project immutable. The store enforces them: see `protocol::view::ImmutableTags`.

use std::collections::BTreeSet;

use api_types::{Ignored, JsonSchema, Time};
use auth::policy::Resource;
use model::{ModelError, ModelSnapshot};
use protocol::record::RecordKind;
use protocol::record::governed::{ImmutableRule, TagSelection};
use resources::{
    GovernedResource, ItemContext, ItemProperty, KindAccess, KindCommands, KindRoutes, KindSpec, SecretRules, assign,
    assign_set, check_short_name,
};
use serde::{Deserialize, Serialize};

use crate::Projects;

/// Immutability rules.
#[derive(Debug)]
pub struct ImmutableRuleKind;

/// Creates or changes an immutability rule. An absent field stays as it is.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ImmutableRuleReq {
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
    disabled: Option<bool>,
    id: Option<Ignored>,
    creation_time: Option<Ignored>,
    update_time: Option<Ignored>,
}

/// An immutability rule. Its fields are described in `ImmutableRuleReq`.
#[derive(Debug, Serialize, JsonSchema)]
pub struct ImmutableRuleInfo {
    id: u32,
    name: String,
    repositories: BTreeSet<String>,
    except_repositories: BTreeSet<String>,
    tags: BTreeSet<String>,
    except_tags: BTreeSet<String>,
    versions: String,
    disabled: bool,
    creation_time: Time,
    update_time: Time,
}

impl GovernedResource for ImmutableRuleKind {
    const SPEC: &'static KindSpec = &KindSpec {
        record: RecordKind::IMMUTABLE_RULE,
        noun: "immutability rule",
        access: KindAccess::Project(Resource::ImmutableTag),
        limit: 50,
        routes: KindRoutes {
            path: "/projects/{project_name_or_id}/immutable-rules/{immutable_rule_id}",
            tag: "immutable",
            filters: &["name"],
            list: ("listImmutableRules", "List the rules that make tags immutable."),
            create: Some(("createImmutableRule", "Make tags immutable, also those that exist.")),
            get: ("getImmutableRule", "Show an immutability rule."),
            update: ("updateImmutableRule", "Change an immutability rule."),
            delete: Some(("deleteImmutableRule", "Delete an immutability rule.")),
        },
        commands: Some(KindCommands {
            word: "immutable",
            section: "immutable",
            about: "Manage the rules for tags that can't be moved or deleted",
            columns: &[
                ("NAME", "/name"),
                ("REPOSITORIES", "/repositories"),
                ("TAGS", "/tags"),
                ("EXCEPT", "/except_tags"),
                ("VERSIONS", "/versions"),
                ("DISABLED", "/disabled"),
            ],
            fields: &[
                resources::REPOSITORIES,
                resources::EXCEPT_REPOSITORIES,
                resources::TAGS,
                resources::EXCEPT_TAGS,
                resources::VERSIONS,
                resources::DISABLED,
            ],
            sends_whole: false,
            presets: None,
            ping: None,
        }),
        example: r#"{"name": "example-immutable", "tags": ["example-release-*"]}"#,
    };
    const REACHES_ALL_PROJECTS: bool = false;
    const SECRET: Option<SecretRules<Self>> = None;

    type Service = Projects;
    type Item = ImmutableRule;
    type Create = ImmutableRuleReq;
    type Update = ImmutableRuleReq;
    type Change = ImmutableRuleReq;
    type Answer = ImmutableRuleInfo;

    fn apply(change: &ImmutableRuleReq, rule: &mut ImmutableRule) -> Result<(), ModelError> {
        assign(&mut rule.name, &change.name);
        assign(&mut rule.disabled, &change.disabled);
        assign_set(&mut rule.selection.repositories, &change.repositories);
        assign_set(&mut rule.selection.except_repositories, &change.except_repositories);
        assign_set(&mut rule.selection.tags, &change.tags);
        assign_set(&mut rule.selection.except_tags, &change.except_tags);
        assign(&mut rule.selection.versions, &change.versions);
        check_short_name("a rule's name", &rule.name)?;
        resources::check(&rule.selection)
    }

    fn check(context: &ItemContext<'_>, old: Option<&ImmutableRule>, new: &ImmutableRule) -> Result<(), ModelError> {
        let all = <ImmutableRule as model::StoredItem>::all(context.snapshot, context.scope).into_iter();
        let others = all.filter(|rule| old.is_none_or(|old| old.id != rule.id));
        // The rule would end the override without a word.
        let (rule, snapshot) = (protocol::view::ImmutableTags::new(vec![new.clone()]), context.snapshot);
        for (scope, it) in snapshot.tag_overrides().all().filter(|(scope, _)| Some(**scope) == context.scope) {
            let name = snapshot
                .project_of(scope)
                .and_then(|project| format!("{}/{}", project.name, it.repository).parse().ok());
            if let Some(name) = name.filter(|name| rule.rule_for(name, &it.tag).is_some()) {
                return Err(ModelError::InUse(format!("{name}:{} differs by site: end its overrides first", it.tag)));
            }
        }
        resources::check_total(others.map(|rule| rule.selection), &new.selection)?;
        resources::check_below_project((context.snapshot, context.scope), old.map(|old| &old.selection), &new.selection)
    }

    fn in_use(_: &ModelSnapshot, _: &ImmutableRule) -> Option<String> {
        None
    }

    fn property<'a>(rule: &'a ImmutableRule, key: &str) -> Option<ItemProperty<'a>> {
        Some(match key {
            "disabled" => ItemProperty::Flag(rule.disabled),
            "creation_time" => ItemProperty::Time(rule.created),
            "update_time" => ItemProperty::Time(rule.updated),
            _ => return None,
        })
    }

    async fn show(_: &Projects, rule: &ImmutableRule, _: Option<u32>) -> Result<ImmutableRuleInfo, ModelError> {
        let TagSelection { repositories, except_repositories, tags, except_tags, versions } = rule.selection.clone();
        Ok(ImmutableRuleInfo {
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
        })
    }
}
