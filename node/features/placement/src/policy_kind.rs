//! Replication policies of a project, or of the whole mesh. `registry::placement` computes what follows from them.

pub(crate) mod checks;
mod fields;

use std::collections::BTreeSet;

use api_types::fingerprint::Fingerprint;
use api_types::placement::{PolicyInfo, PolicyReq, TypedAmount};
use auth::policy::Resource;
use model::{ModelError, ModelSnapshot};
use protocol::record::governed::{PlacementMode, PlacementPolicy};
use protocol::record::{RecordKind, ScopeId};
use resources::{
    GovernedResource, ItemContext, ItemProperty, KindAccess, KindCommands, KindRoutes, KindSpec, SecretRules, assign,
    assign_set, check_repositories, expand_patterns, from_word, invalid, read_period, read_rate, read_retention_period,
    read_size, show_period, show_size, word_of,
};

use crate::Placement;

/// Replication policies.
#[derive(Debug)]
pub struct PolicyKind;

/// A change of a policy, by either API.
#[derive(Debug)]
pub struct PolicyChange {
    /// The fields to set.
    pub request: PolicyReq,
    /// Whether it creates one of Harbor's preheat policies.
    pub creates_preheat: bool,
}

impl From<PolicyReq> for PolicyChange {
    fn from(request: PolicyReq) -> Self {
        Self { request, creates_preheat: false }
    }
}

fn read_amount(
    requested: Option<&TypedAmount>,
    read: fn(&str) -> Option<u64>,
    rule: &str,
) -> Result<Option<u64>, ModelError> {
    let amount = |amount: &TypedAmount| match amount {
        TypedAmount::Number(number) => Ok(*number),
        TypedAmount::Text(text) if text.trim().is_empty() => Ok(0),
        TypedAmount::Text(text) => {
            read(text).ok_or_else(|| invalid(format!("{rule}, or 0 for no limit, not {text:?}")))
        }
    };
    requested.map(amount).transpose()
}

/// Summarises a policy's selection, placement and transfer settings.
fn summary(policy: &PlacementPolicy) -> [String; 3] {
    let list = |set: &BTreeSet<String>| set.iter().map(String::as_str).collect::<Vec<_>>().join(",");
    let listed = |word: &str, set: &BTreeSet<String>| (!set.is_empty()).then(|| format!("{word}{}", list(set)));
    let period = |word: &str, seconds: u64| (seconds > 0).then(|| format!("{word} within {}", show_period(seconds)));
    let text = |word: &str, text: &str| (!text.is_empty()).then(|| format!("{word}{text}"));
    let join = |parts: &[Option<String>]| parts.iter().flatten().map(String::as_str).collect::<Vec<_>>().join("; ");
    let what = join(&[
        listed("projects ", &policy.projects),
        listed("repositories ", &policy.repositories),
        listed("tags ", &policy.tags),
        listed("not tags ", &policy.except_tags),
        text("versions ", &policy.versions),
        policy.untagged.then(|| "also untagged".to_owned()),
        listed("labels ", &policy.labels),
        listed("types ", &policy.media_types),
        listed("", &policy.platforms),
        period("pushed", policy.pushed_within),
        period("pulled", policy.pulled_within),
        (policy.newest > 0).then(|| format!("newest {}", policy.newest)),
    ]);
    let place = join(&[
        listed("", &policy.sites).or_else(|| (policy.min_copies == 0).then(|| "all sites".to_owned())),
        (policy.min_copies > 0).then(|| format!("{} per region", policy.min_copies)),
        listed("only in ", &policy.allowed_regions),
    ]);
    let how = join(&[
        policy.unreadable.then(|| "unreadable for this version".to_owned()),
        policy.disabled.then(|| "disabled".to_owned()),
        Some(word_of(&policy.mode)),
        text("", &policy.schedule),
        listed("", &policy.windows),
        text("", &policy.time_zone),
        (policy.rate > 0).then(|| format!("{}/s", show_size(policy.rate))),
        (policy.monthly_bytes > 0).then(|| format!("{} a month", show_size(policy.monthly_bytes))),
        (policy.priority != 0).then(|| format!("priority {}", policy.priority)),
        policy.prune.then(|| "prunes".to_owned()),
    ]);
    [if what.is_empty() { "all tagged images".to_owned() } else { what }, place, how]
}

impl PolicyKind {
    /// A policy as the API shows it. `project` is the id of its project.
    #[must_use]
    pub fn info(policy: &PlacementPolicy, project: Option<u32>) -> PolicyInfo {
        let [selects, places, moves] = summary(policy);
        let policy = policy.clone();
        PolicyInfo {
            id: policy.id,
            name: policy.name,
            description: policy.description,
            selects,
            places,
            moves,
            disabled: policy.disabled,
            projects: policy.projects,
            repositories: policy.repositories,
            tags: policy.tags,
            except_tags: policy.except_tags,
            versions: policy.versions,
            untagged: policy.untagged,
            labels: policy.labels,
            media_types: policy.media_types,
            platforms: policy.platforms,
            pushed_within: show_period(policy.pushed_within),
            pulled_within: show_period(policy.pulled_within),
            newest: policy.newest,
            sites: policy.sites,
            min_copies: policy.min_copies,
            allowed_regions: policy.allowed_regions,
            mode: word_of(&policy.mode),
            schedule: policy.schedule,
            windows: policy.windows,
            time_zone: policy.time_zone,
            priority: policy.priority,
            rate: policy.rate,
            monthly_bytes: policy.monthly_bytes,
            prune: policy.prune,
            scope: if project.is_some() { "p" } else { "g" }.to_owned(),
            project_id: project.unwrap_or(0),
            creation_time: api_types::time(policy.created),
            update_time: api_types::time(policy.updated),
        }
    }
}

impl GovernedResource for PolicyKind {
    const SPEC: &'static KindSpec = &KindSpec {
        record: RecordKind::PLACEMENT,
        noun: "policy",
        access: KindAccess::SystemOrProject(Resource::Metadata),
        limit: 256,
        routes: KindRoutes {
            path: "/mesh/policies/{policy_id}",
            tag: "placement",
            filters: &["name"],
            list: ("listPolicies", "List replication policies."),
            create: Some(("createPolicy", "Create a replication policy: which images belong at which sites.")),
            get: ("getPolicy", "Show a replication policy."),
            update: ("updatePolicy", "Change a replication policy."),
            delete: Some(("deletePolicy", "Delete a replication policy. Sites keep the images that it brought.")),
        },
        commands: Some(KindCommands {
            word: "policy",
            section: "policies",
            about: "Manage replication policies, which copy images between sites",
            columns: &[("NAME", "/name"), ("IMAGES", "/selects"), ("SITES", "/places"), ("TRANSFER", "/moves")],
            fields: fields::FIELDS,
            sends_whole: false,
            presets: None,
            ping: None,
        }),
        example: r#"{"name": "example-policy", "description": "For releases", "disabled": true, "tags": ["v*"], "newest": 3}"#,
    };
    const REACHES_ALL_PROJECTS: bool = false;
    const SECRET: Option<SecretRules<Self>> = None;
    const WRITES_UNCHANGED: bool = false;
    const ADMINISTRATORS_ONLY: Option<&'static str> = Some("it spends the disks and lines of other sites");

    type Service = Placement;
    type Item = PlacementPolicy;
    type Create = PolicyReq;
    type Update = PolicyReq;
    type Change = PolicyChange;
    type Answer = PolicyInfo;

    fn confirmed(change: &PolicyChange) -> Option<&Fingerprint> {
        change.request.fingerprint.as_ref()
    }

    async fn fingerprint(
        placement: &Placement,
        scope: Option<ScopeId>,
        policy: PlacementPolicy,
    ) -> Result<Option<Fingerprint>, ModelError> {
        placement.plan_fingerprint(scope, policy).await
    }

    fn apply(
        PolicyChange { request: change, creates_preheat }: &PolicyChange,
        policy: &mut PlacementPolicy,
    ) -> Result<(), ModelError> {
        if policy.unreadable {
            return Err(invalid("a newer version of Portolan wrote this policy: change it at a site that runs it"));
        }
        policy.preheat |= *creates_preheat;
        assign(&mut policy.name, &change.name);
        assign(&mut policy.description, &change.description);
        assign(&mut policy.disabled, &change.disabled);
        assign(&mut policy.untagged, &change.untagged);
        assign(&mut policy.prune, &change.prune);
        assign(&mut policy.newest, &change.newest);
        assign(&mut policy.min_copies, &change.min_copies);
        assign(&mut policy.priority, &change.priority);
        assign(&mut policy.versions, &change.versions);
        assign(&mut policy.schedule, &change.schedule);
        assign(&mut policy.time_zone, &change.time_zone);
        for (field, set, requested) in [
            ("projects", &mut policy.projects, &change.projects),
            ("repositories", &mut policy.repositories, &change.repositories),
            ("tags", &mut policy.tags, &change.tags),
            ("except_tags", &mut policy.except_tags, &change.except_tags),
            ("labels", &mut policy.labels, &change.labels),
            ("media_types", &mut policy.media_types, &change.media_types),
            ("platforms", &mut policy.platforms, &change.platforms),
            ("sites", &mut policy.sites, &change.sites),
            ("allowed_regions", &mut policy.allowed_regions, &change.allowed_regions),
            ("windows", &mut policy.windows, &change.windows),
        ] {
            assign_set(set, &requested.as_ref().map(|texts| expand_patterns(field, texts)).transpose()?);
        }
        for (field, seconds, text) in [
            ("pushed_within", &mut policy.pushed_within, &change.pushed_within),
            ("pulled_within", &mut policy.pulled_within, &change.pulled_within),
        ] {
            // The stored value can be sent back as it is shown.
            let deletes = policy.prune && text.as_ref().is_some_and(|text| *text != show_period(*seconds));
            let read = if deletes { read_retention_period } else { read_period };
            assign(seconds, &text.as_deref().map(|text| read(field, text)).transpose()?);
        }
        let rate = read_amount(change.rate.as_ref(), read_rate, "rate must be like 5MB/s or 20Mbit/s")?;
        let budget = read_amount(change.monthly_bytes.as_ref(), read_size, "monthly_bytes must be like 50GB or 2TiB")?;
        assign(&mut policy.rate, &rate);
        assign(&mut policy.monthly_bytes, &budget);
        match (&change.mode, &change.schedule) {
            (Some(mode), _) => policy.mode = from_word("mode", mode, "eager, on-pull or scheduled")?,
            (None, Some(schedule)) if !schedule.is_empty() && policy.mode == PlacementMode::Eager => {
                policy.mode = PlacementMode::Scheduled;
            }
            (None, _) => {}
        }
        if policy.mode != PlacementMode::Scheduled && change.schedule.is_none() {
            policy.schedule.clear();
        }
        checks::check_policy(policy)
    }

    fn check(
        context: &ItemContext<'_>,
        old: Option<&PlacementPolicy>,
        new: &PlacementPolicy,
    ) -> Result<(), ModelError> {
        new.repositories.iter().try_for_each(|pattern| check_repositories(context, pattern))?;
        checks::check_place(context, old, new)
    }

    async fn warning(placement: &Placement, project: Option<ScopeId>, id: u32) -> Option<String> {
        let view = placement.content.placement_view().await;
        let rule = view.rules().in_scope(project).find(|rule| rule.policy().id == id)?;
        let uninvited = |scope| {
            let named = placement.model.read(|snapshot| snapshot.project_of(&scope).cloned())?;
            crate::warnings::uninvited_sites(&view, rule, &named)
        };
        let warning = crate::warnings::unmatched_selectors(view.sites(), rule.policy())
            .or_else(|| placement.policy_sites(&view, project, rule).named_projects().find_map(uninvited))?;
        Some(format!("{}: {warning}", rule.policy().name))
    }

    fn in_use(_: &ModelSnapshot, _: &PlacementPolicy) -> Option<String> {
        None
    }

    async fn show(_: &Placement, policy: &PlacementPolicy, project: Option<u32>) -> Result<PolicyInfo, ModelError> {
        Ok(Self::info(policy, project))
    }

    fn property<'a>(policy: &'a PlacementPolicy, key: &str) -> Option<ItemProperty<'a>> {
        Some(match key {
            "priority" => ItemProperty::Number(policy.priority.into()),
            "disabled" => ItemProperty::Flag(policy.disabled),
            "creation_time" => ItemProperty::Time(policy.created),
            _ => return None,
        })
    }

    fn requested_scope(change: &PolicyChange) -> (Option<&str>, Option<i64>) {
        (change.request.scope.as_deref(), change.request.project_id)
    }
}
