//! Computes the changes that make an installation match a file. Pure.

use std::collections::{BTreeMap, BTreeSet};

use artifacts::LabelKind;
use model::settings::READ_ONLY;
use protocol::record::RecordKind;
use resources::{GovernedResource, KindAccess, KindSpec};
use serde_json::Value;

use crate::governed::kinds;

/// A mark among the current fields of an item that a file may name, but that is never reset or deleted.
pub(super) const BUILT_IN: &str = "built_in";
/// A mark among the current fields of an item that has expired.
pub(super) const EXPIRED: &str = "ended";
/// The field of a site that is no label. No label can have this name.
pub(super) const SITE_PROJECTS: &str = "[projects]";

/// The kinds of managed items, in dependency order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// All settings, as one item that always exists.
    Settings,
    /// The labels and projects of a site.
    Site,
    /// An item of a governed kind that defines rights, such as a role.
    RightsItem(&'static KindSpec),
    /// An account.
    User,
    /// A group, with its members.
    Group,
    /// Any other item of a governed kind in the system.
    SystemItem(&'static KindSpec),
    /// A project, with its settings and quota.
    Project,
    /// An item of a governed kind in a project.
    ProjectItem(&'static KindSpec),
    /// A user or group in a project.
    Member,
    /// A permission on individual repositories.
    Grant,
    /// An account for a program.
    Robot,
    /// An item of a governed kind that may name a robot, or a label of a project.
    LateItem(&'static KindSpec),
    /// A job schedule that replaces the default one.
    Schedule,
}

/// The identity of a managed item.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    /// Its kind.
    pub(super) kind: Kind,
    /// Its project, if any.
    pub(super) project: Option<String>,
    /// Its name. For members and grants it includes the subject: `user:eve`, `group:ops app/**`.
    pub(super) name: String,
}

/// The fields of one item.
pub(super) type Fields = BTreeMap<String, Value>;
/// All items.
pub(super) type State = BTreeMap<Key, Fields>;
/// The items of one kind in one project, or in the system.
pub(super) type Section = (Kind, Option<String>);

/// The desired state.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Desired {
    /// The items. A field that is not named stays unchanged.
    pub(super) things: State,
    /// The sections that the file has. Their unlisted items may be pruned.
    pub(super) covers: BTreeSet<Section>,
    /// The place of each item, as `FILE:LINE:COLUMN`.
    pub(super) places: BTreeMap<Key, String>,
    /// Whether omitted fields count too.
    pub(super) is_whole: bool,
}

/// The fields of a JSON object.
pub(super) fn fields_in(object: &Value) -> Fields {
    object.as_object().cloned().into_iter().flatten().collect()
}

/// One field that changes.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Change {
    /// The field's name.
    pub(super) field: String,
    /// The current value.
    pub(super) from: Value,
    /// The desired value.
    pub(super) to: Value,
}

/// The action on one item.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Act {
    /// Create it.
    Create(Fields),
    /// Update it.
    Change(Vec<Change>),
    /// Leave it unchanged.
    Leave,
    /// Delete it.
    Delete,
}

/// One step of a plan.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Step {
    /// The item.
    pub(super) key: Key,
    /// The action.
    pub(super) act: Act,
}

/// Computes the plan: creations and updates in dependency order, then deletions in reverse order.
pub(super) fn plan(current: &State, desired: &Desired, prune: bool) -> Vec<Step> {
    let toward = desired.things.iter().map(|(key, wanted)| {
        let act = current.get(key).map_or_else(|| Act::Create(wanted.clone()), |now| changes(now, wanted));
        Step { key: key.clone(), act }
    });
    let gone = current.keys().rev().filter(|key| {
        let section = (key.kind, key.project.clone());
        prune
            && !matches!(key.kind, Kind::Settings | Kind::Site)
            && desired.covers.contains(&section)
            && !desired.things.contains_key(key)
    });
    let gone = gone.map(|key| Step { key: key.clone(), act: Act::Delete });
    toward.chain(gone).collect()
}

fn changes(now: &Fields, wanted: &Fields) -> Act {
    let differs = |(field, to): (&String, &Value)| {
        let from = now.get(field).unwrap_or(&Value::Null);
        (from != to && !(from.is_null() && to == "")).then(|| Change {
            field: field.clone(),
            from: from.clone(),
            to: to.clone(),
        })
    };
    let changes: Vec<_> = wanted.iter().filter_map(differs).collect();
    if changes.is_empty() { Act::Leave } else { Act::Change(changes) }
}

/// Whether a plan changes nothing.
pub(super) fn is_empty(steps: &[Step]) -> bool {
    steps.iter().all(|step| step.act == Act::Leave)
}

/// The steps that change something, in the order of execution. Two settings come later than the others: `auth_mode`
/// needs its directory or provider, and read-only mode refuses all further changes.
pub(super) fn in_order(steps: &[Step]) -> Vec<Step> {
    let mut all: Vec<_> = steps.iter().filter(|step| step.act != Act::Leave).cloned().collect();
    let mut split_off = |is_late: fn(&Change) -> bool| {
        let Step { key, act: Act::Change(changes) } = all.first_mut()? else { return None };
        let at = changes.iter().position(is_late).filter(|_| key.kind == Kind::Settings)?;
        Some(Step { key: key.clone(), act: Act::Change(vec![changes.remove(at)]) })
    };
    let read_only = split_off(|change| change.field == READ_ONLY && change.to == true);
    if let Some(mode) = split_off(|change| change.field == "auth_mode") {
        all.insert(all.partition_point(|step| step.key.kind < Kind::User && step.act != Act::Delete), mode);
    }
    // A grant, which every site reads, hides the name of a private project only if the project exists.
    let is_late =
        |step: &mut Step| matches!(&step.act, Act::Change(all) if all.iter().any(|it| it.field == SITE_PROJECTS));
    let sites: Vec<_> = all.extract_if(.., is_late).collect();
    let at = all.partition_point(|step| step.key.kind <= Kind::Project && step.act != Act::Delete);
    all.splice(at..at, sites);
    all.extend(read_only);
    all
}

/// Splits ordered steps into stages, and each stage into lanes that may run side by side.
///
/// A lane has the steps of one kind in one project, which depend on no other project. Every other step is a stage.
pub(super) fn stages(steps: &[Step]) -> impl Iterator<Item = Vec<&[Step]>> {
    let shares_stage = |one: &Step, other: &Step| {
        let are_of_projects = one.key.own_project().is_some() && other.key.own_project().is_some();
        are_of_projects && one.key.kind == other.key.kind && (one.act == Act::Delete) == (other.act == Act::Delete)
    };
    let shares_lane = |one: &Step, other: &Step| one.key.own_project() == other.key.own_project();
    steps.chunk_by(shares_stage).map(move |stage| stage.chunk_by(shares_lane).collect())
}

impl Step {
    /// Whether it switches read-only mode on.
    pub(super) fn sets_read_only(&self) -> bool {
        let Act::Change(changes) = &self.act else { return false };
        self.key.kind == Kind::Settings && changes.iter().any(|change| change.field == READ_ONLY && change.to == true)
    }
}

impl Key {
    pub(super) fn new(kind: Kind, project: Option<&str>, name: &str) -> Self {
        Self { kind, project: project.map(str::to_owned), name: name.to_owned() }
    }

    pub(super) fn settings() -> Self {
        Self::new(Kind::Settings, None, "settings")
    }

    /// The project that it is, or belongs to.
    fn own_project(&self) -> Option<&String> {
        if self.kind == Kind::Project { Some(&self.name) } else { self.project.as_ref() }
    }

    /// Whether it is one of these projects or belongs to one. No projects mean everything.
    pub(super) fn is_within(&self, projects: &[String]) -> bool {
        projects.is_empty() || self.own_project().is_some_and(|own| projects.contains(own))
    }
}

impl Desired {
    /// Takes the file as complete: every section that it omits is empty.
    pub(super) fn make_whole(&mut self) {
        self.is_whole = true;
        self.things.entry(Key::settings()).or_default();
        self.covers.extend(Kind::all(false).map(|kind| (kind, None)));
        for project in self.things.keys().filter(|key| key.kind == Kind::Project) {
            self.covers.extend(Kind::all(true).map(|kind| (kind, Some(project.name.clone()))));
        }
    }

    /// Keeps only these projects, if any are given. The error is one that is not there.
    pub(super) fn narrow<'a>(&mut self, projects: &'a [String]) -> Result<(), &'a str> {
        self.things.retain(|key, _| key.is_within(projects));
        self.covers
            .retain(|(_, project)| projects.is_empty() || project.as_ref().is_some_and(|it| projects.contains(it)));
        let absent = projects.iter().find(|name| !self.things.contains_key(&Key::new(Kind::Project, None, name)));
        absent.map_or(Ok(()), |name| Err(name.as_str()))
    }

    /// Whether this field of any project counts.
    pub(super) fn wants_of_projects(&self, field: &str) -> bool {
        self.things
            .iter()
            .any(|(key, fields)| key.kind == Kind::Project && (self.is_whole || fields.contains_key(field)))
    }

    /// Whether the file has a section or an item of this kind in a project, or in the system.
    pub(super) fn mentions(&self, kind: Kind, project: Option<&str>) -> bool {
        let first = self.things.range(Key::new(kind, project, "")..).next();
        self.covers.contains(&(kind, project.map(str::to_owned)))
            || first.is_some_and(|(key, _)| key.kind == kind && key.project.as_deref() == project)
    }
}

impl Kind {
    #[cfg(test)]
    const ROLE: Self = Self::of(accounts::RoleKind::SPEC, false);
    pub(super) const LABEL: Self = Self::of(LabelKind::SPEC, false);
    pub(super) const PROJECT_LABEL: Self = Self::of(LabelKind::SPEC, true);

    /// Returns the position of a governed kind in the order of a plan.
    pub(super) const fn of(spec: &'static KindSpec, in_project: bool) -> Self {
        match (in_project, spec.access) {
            (true, _) => Self::ProjectItem(spec),
            (false, KindAccess::Administrator) => Self::RightsItem(spec),
            // Groups name their sources.
            (false, _) if matches!(spec.record, RecordKind::LDAP_DIRECTORY | RecordKind::OIDC_PROVIDER) => {
                Self::RightsItem(spec)
            }
            (false, _) if matches!(spec.record, RecordKind::WORKLOAD_TRUST | RecordKind::REPLICATION_RULE) => {
                Self::LateItem(spec)
            }
            (false, _) => Self::SystemItem(spec),
        }
    }

    /// The kinds that have a list in a project, or at the top of a file.
    pub(super) fn all(in_project: bool) -> impl Iterator<Item = Self> {
        let own: &[Self] = if in_project {
            &[Self::Member, Self::Grant, Self::Robot]
        } else {
            &[Self::Site, Self::Schedule, Self::User, Self::Group, Self::Robot, Self::Project]
        };
        own.iter().copied().chain(kinds(in_project).map(move |(spec, _)| Self::of(spec, in_project)))
    }

    /// The description of a governed kind.
    pub(super) const fn spec(self) -> Option<&'static KindSpec> {
        if let Self::RightsItem(spec) | Self::SystemItem(spec) | Self::LateItem(spec) | Self::ProjectItem(spec) = self {
            Some(spec)
        } else {
            None
        }
    }

    /// Whether it is the governed kind with these records.
    pub(super) fn is(self, record: RecordKind) -> bool {
        self.spec().is_some_and(|spec| spec.record == record)
    }

    /// The key of its section in a file.
    pub(super) fn section(self) -> &'static str {
        match self {
            Self::Settings => "settings",
            Self::Site => "sites",
            Self::Schedule => "schedules",
            Self::User => "users",
            Self::Group => "groups",
            Self::Project => "projects",
            Self::Member => "members",
            Self::Grant => "grants",
            Self::Robot => "robots",
            Self::RightsItem(spec) | Self::SystemItem(spec) | Self::LateItem(spec) | Self::ProjectItem(spec) => {
                spec.commands.as_ref().map_or("", |commands| commands.section)
            }
        }
    }

    /// The kind's display name.
    pub(super) const fn word(self) -> &'static str {
        match self {
            Self::Settings => "settings",
            Self::Site => "site",
            Self::Schedule => "schedule",
            Self::User => "user",
            Self::Group => "group",
            Self::RightsItem(spec) | Self::SystemItem(spec) | Self::LateItem(spec) | Self::ProjectItem(spec) => {
                spec.word()
            }
            Self::Project => "project",
            Self::Member => "member",
            Self::Grant => "grant",
            Self::Robot => "robot",
        }
    }
}

impl std::fmt::Display for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // An upstream is a "registry" only in Harbor's API.
        let spec = self.kind.spec().filter(|spec| spec.record != RecordKind::UPSTREAM);
        let noun = spec.map_or(self.kind.word(), |spec| spec.noun);
        match (&self.project, self.kind) {
            (_, Kind::Settings) => f.write_str(noun),
            (Some(project), _) => write!(f, "{noun} {} of {project}", self.name),
            (None, _) => write!(f, "{noun} {}", self.name),
        }
    }
}

/// Formats the plan as JSON.
pub(super) fn data(steps: &[Step]) -> Value {
    let one = |Step { key, act }: &Step| {
        let (word, fields) = match act {
            Act::Create(fields) => ("create", serde_json::json!(fields)),
            Act::Change(changes) => {
                let changes = changes
                    .iter()
                    .map(|Change { field, from, to }| (field.clone(), serde_json::json!({ "from": from, "to": to })));
                ("change", changes.collect::<serde_json::Map<_, _>>().into())
            }
            Act::Leave => ("leave", serde_json::json!({})),
            Act::Delete => ("delete", serde_json::json!({})),
        };
        serde_json::json!({
            "act": word, "kind": key.kind.word(), "project": key.project, "name": key.name, "fields": fields,
        })
    };
    steps.iter().map(one).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::apply::advice::missing_secret;

    fn key(kind: Kind, project: Option<&str>, name: &str) -> Key {
        Key { kind, project: project.map(str::to_owned), name: name.into() }
    }

    fn fields(pairs: &[(&str, Value)]) -> Fields {
        pairs.iter().map(|(field, value)| ((*field).to_owned(), value.clone())).collect()
    }

    /// Returns the state of a node after executing a plan.
    fn carried_out(mut state: State, steps: &[Step]) -> State {
        for Step { key, act } in steps {
            match act {
                Act::Create(fields) => {
                    assert!(key.project.as_ref().is_none_or(|of| state.contains_key(&self::key(
                        Kind::Project,
                        None,
                        of
                    ))));
                    assert!(state.insert(key.clone(), fields.clone()).is_none(), "{key} was there");
                }
                Act::Change(changes) => {
                    let thing = state.get_mut(key).unwrap();
                    for Change { field, from, to } in changes {
                        let was = thing.insert(field.clone(), to.clone()).unwrap_or(Value::Null);
                        assert_eq!(&was, from);
                    }
                }
                Act::Leave => assert!(state.contains_key(key)),
                Act::Delete => {
                    assert!(state.remove(key).is_some(), "{key} was not there");
                    if key.kind == Kind::Project {
                        state.retain(|other, _| other.project.as_ref() != Some(&key.name));
                    }
                }
            }
        }
        state
    }

    #[test]
    fn a_plan_says_what_changes_field_by_field() {
        let current = State::from([
            (key(Kind::Project, None, "team"), fields(&[("public", json!("false")), ("sparse", json!("true"))])),
            (key(Kind::Member, Some("team"), "user:adam"), fields(&[("role", json!("guest"))])),
        ]);
        let mut desired = Desired::default();
        desired.things.insert(key(Kind::Project, None, "team"), fields(&[("public", json!("true"))]));
        desired.things.insert(key(Kind::Member, Some("team"), "user:eve"), fields(&[("role", json!("guest"))]));
        desired.covers.insert((Kind::Member, Some("team".into())));
        assert_eq!(
            crate::apply::diff::text(&plan(&current, &desired, true), &|_, text| text.to_owned()),
            "change  project team\n  - public: false\n  + public: true\n\
             create  member user:eve of team\n  + role: guest\n\
             delete  member user:adam of team\n"
        );
        let kept = plan(&current, &desired, false);
        assert!(kept.iter().all(|step| step.act != Act::Delete), "nothing goes without --prune");
        assert_eq!(data(&kept)[0]["fields"]["public"]["to"], "true");
    }

    #[test]
    fn a_source_that_is_left_without_its_secret_is_named() {
        use accounts::{LdapDirectoryKind, OidcProviderKind};
        let said = |spec, act| missing_secret(&Step { key: key(Kind::of(spec, false), None, "corp"), act });
        let change = |field: &str, from: &str, to: &str| {
            Act::Change(vec![Change { field: field.into(), from: json!(from), to: json!(to) }])
        };
        let (directory, provider) = (LdapDirectoryKind::SPEC, OidcProviderKind::SPEC);
        let new = said(directory, Act::Create(fields(&[("bind_dn", json!("cn=reader"))]))).unwrap();
        assert!(new.ends_with("portolan identity directory edit corp --bind-password-file FILE"), "{new}");
        assert_eq!(said(directory, Act::Create(Fields::new())), None);
        assert!(said(directory, change("bind_dn", "cn=a", "cn=b")).is_some());
        assert_eq!(said(directory, change("base_dn", "dc=a", "dc=b")), None);
        assert!(said(provider, Act::Create(Fields::new())).is_some());
        assert!(said(provider, change("issuer", "https://a", "https://b")).is_some());
        assert_eq!(said(provider, change("issuer", "https://a/", "https://a")), None);
    }

    #[test]
    fn only_steps_of_one_kind_in_different_projects_run_side_by_side() {
        let create = |kind, project, name| Step { key: key(kind, project, name), act: Act::Create(Fields::new()) };
        let steps = [
            create(Kind::User, None, "ann"),
            create(Kind::User, None, "eve"),
            create(Kind::Project, None, "a"),
            create(Kind::Project, None, "b"),
            create(Kind::Robot, None, "all"),
            create(Kind::Robot, Some("a"), "ci"),
            create(Kind::Robot, Some("a"), "cd"),
            create(Kind::Robot, Some("b"), "ci"),
            Step { key: key(Kind::Robot, Some("c"), "old"), act: Act::Delete },
        ];
        let lengths: Vec<Vec<_>> = stages(&steps).map(|lanes| lanes.iter().map(|lane| lane.len()).collect()).collect();
        assert_eq!(lengths, [vec![1], vec![1], vec![1, 1], vec![1], vec![2, 1], vec![1]]);
    }

    #[test]
    fn sections_the_file_does_not_speak_of_are_not_pruned() {
        let current = State::from([(key(Kind::User, None, "eve"), Fields::new())]);
        let mut desired = Desired::default();
        desired.covers.insert((Kind::Project, None));
        assert_eq!(plan(&current, &desired, true), []);
        desired.covers.insert((Kind::User, None));
        assert_eq!(plan(&current, &desired, true).len(), 1);
    }

    fn some_fields() -> impl Strategy<Value = Fields> {
        prop::collection::btree_map("[ab]", (0..3_u8).prop_map(Value::from), 0..3)
    }

    /// Generates a state in which the project of every project-scoped item exists.
    fn some_state() -> impl Strategy<Value = State> {
        let kinds =
            prop_oneof![Just(Kind::ROLE), Just(Kind::User), Just(Kind::Group), Just(Kind::LABEL), Just(Kind::Project)];
        let inner = prop_oneof![Just(Kind::PROJECT_LABEL), Just(Kind::Member), Just(Kind::Grant), Just(Kind::Robot)];
        let top = prop::collection::btree_map((kinds, "[xyz]"), some_fields(), 0..8);
        let within = prop::collection::btree_map((inner, "[xyz]", "[mn]"), some_fields(), 0..8);
        (top, within).prop_map(|(top, within)| {
            let mut state: State =
                top.into_iter().map(|((kind, name), fields)| (key(kind, None, &name), fields)).collect();
            for ((kind, project, name), fields) in within {
                state.entry(key(Kind::Project, None, &project)).or_default();
                state.insert(key(kind, Some(&project), &name), fields);
            }
            state
        })
    }

    /// Returns all sections of the desired state, so that everything else may be pruned.
    fn all_of(things: &State) -> BTreeSet<Section> {
        let mut covers: BTreeSet<Section> =
            [Kind::ROLE, Kind::User, Kind::Group, Kind::LABEL, Kind::Project].map(|kind| (kind, None)).into();
        for project in things.keys().filter(|key| key.kind == Kind::Project) {
            for kind in [Kind::PROJECT_LABEL, Kind::Member, Kind::Grant, Kind::Robot] {
                covers.insert((kind, Some(project.name.clone())));
            }
        }
        covers
    }

    proptest! {
        #[test]
        fn a_plan_leads_to_what_is_wanted_and_then_there_is_nothing_left_to_do(
            current in some_state(), things in some_state(), prune in any::<bool>(), whole in any::<bool>(),
        ) {
            let covers = if whole { all_of(&things) } else { BTreeSet::new() };
            let desired = Desired { things, covers, ..Desired::default() };
            let after = carried_out(current.clone(), &plan(&current, &desired, prune));
            for (key, wanted) in &desired.things {
                let now = after.get(key).expect("it is there");
                prop_assert!(wanted.iter().all(|(field, value)| now.get(field) == Some(value)), "{}", key);
            }
            if prune && whole {
                prop_assert!(after.keys().eq(desired.things.keys()));
            } else {
                prop_assert!(current.keys().all(|key| after.contains_key(key)));
            }
            prop_assert!(is_empty(&plan(&after, &desired, prune)));
        }
    }
}
