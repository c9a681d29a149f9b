//! Labels of a project or of the system. Putting them on artifacts is in `labels.rs`.

use std::sync::Arc;

use api_types::content::LabelReq;
use auth::policy::Resource;
use model::replication_selection::rule_that_needs;
use model::{ModelError, ModelSnapshot, ModelTransaction, StoredItem as _, TextRules};
use protocol::record::governed::{Label, RetentionRule};
use protocol::record::{RecordKind, ScopeId};
use resources::FieldInput::Text;
use resources::{
    FieldSpec, GovernedPermit, GovernedResource, ItemContext, ItemProperty, KindAccess, KindCommands, KindRoutes,
    KindSpec, SecretRules, assign, invalid,
};

use crate::Artifacts;

/// The number of manifests from which a deleted label is removed in one transaction.
const BATCH: usize = 500;

/// Labels.
#[derive(Debug)]
pub struct LabelKind;

impl GovernedResource for LabelKind {
    const SPEC: &'static KindSpec = &KindSpec {
        record: RecordKind::LABEL,
        noun: "label",
        access: KindAccess::SystemOrProject(Resource::Label),
        limit: 1000,
        routes: KindRoutes {
            path: "/labels/{label_id}",
            tag: "label",
            filters: &["name"],
            list: ("ListLabels", "List labels."),
            create: Some(("CreateLabel", "Create a label.")),
            get: ("GetLabelByID", "Show a label."),
            update: ("UpdateLabel", "Change a label."),
            delete: Some(("DeleteLabel", "Delete a label and remove it from all artifacts.")),
        },
        commands: Some(KindCommands {
            word: "label",
            section: "labels",
            about: "Manage artifact labels",
            columns: &[("NAME", "/name"), ("COLOR", "/color"), ("ID", "/id"), ("DESCRIPTION", "/description")],
            fields: &[
                FieldSpec::new("color", Text("COLOR"), "Colour, as #RRGGBB"),
                FieldSpec::new("description", Text("TEXT"), "Description"),
            ],
            sends_whole: true,
            presets: None,
            ping: None,
        }),
        example: r##"{"name": "example-label", "color": "#FF0000", "description": "Handle with care"}"##,
    };
    const REACHES_ALL_PROJECTS: bool = false;
    const SECRET: Option<SecretRules<Self>> = None;

    type Service = Artifacts;
    type Item = Label;
    type Create = LabelReq;
    type Update = LabelReq;
    type Change = LabelReq;
    type Answer = api_types::content::Label;

    fn apply(change: &LabelReq, label: &mut Label) -> Result<(), ModelError> {
        label.name = change.name.clone().unwrap_or_default();
        assign(&mut label.description, &change.description);
        assign(&mut label.color, &change.color);
        TextRules::name("a label's name", 128).check(&label.name)?;
        TextRules::text("a label's description", 1024).check(&label.description)?;
        let is_hex = |hex: &str| matches!(hex.len(), 3 | 6) && hex.bytes().all(|b| b.is_ascii_hexdigit());
        // Harbor's Terraform provider sends "false" for a label without a colour, and expects to read it back.
        if !matches!(label.color.as_str(), "" | "false") && !label.color.strip_prefix('#').is_some_and(is_hex) {
            return Err(invalid(format!("color must be #RRGGBB, not {:?}", label.color)));
        }
        Ok(())
    }

    fn check(context: &ItemContext<'_>, old: Option<&Label>, new: &Label) -> Result<(), ModelError> {
        let needed =
            old.filter(|old| old.name != new.name).and_then(|old| why_needed(context.snapshot, context.scope, old));
        needed.map_or(Ok(()), |why| Err(ModelError::InUse(why)))
    }

    fn in_use(snapshot: &ModelSnapshot, label: &Label) -> Option<String> {
        why_needed(snapshot, snapshot.items().scopes_of(RecordKind::LABEL, label.id).next()?, label)
    }

    async fn show(_: &Artifacts, label: &Label, project: Option<u32>) -> Result<Self::Answer, ModelError> {
        Ok(Self::answer(label, project))
    }

    fn property<'a>(label: &'a Label, key: &str) -> Option<ItemProperty<'a>> {
        Some(match key {
            "id" | "ID" => ItemProperty::Number(label.id.into()),
            "name" | "Name" => ItemProperty::Text(&label.name),
            "description" | "Description" => ItemProperty::Text(&label.description),
            "color" | "Color" => ItemProperty::Text(&label.color),
            "creation_time" | "CreationTime" => ItemProperty::Time(label.created),
            "update_time" | "UpdateTime" => ItemProperty::Time(label.updated),
            _ => return None,
        })
    }

    fn requested_scope(change: &LabelReq) -> (Option<&str>, Option<i64>) {
        (change.scope.as_deref(), change.project_id)
    }

    async fn before_delete(
        artifacts: &Artifacts,
        permit: &GovernedPermit,
        label: &Label,
        request: &Arc<str>,
    ) -> Result<(), ModelError> {
        let act = artifacts.audit.act(permit.actor(), request);
        let batch = |draft: &mut ModelTransaction<'_>| {
            permit.recheck(draft.snapshot)?;
            Self::in_use(draft.snapshot, label).map_or(Ok(()), |why| Err(ModelError::InUse(why)))?;
            Ok::<_, ModelError>(draft.forget_places_of(label.id, BATCH))
        };
        while artifacts.model.change(&act, batch).await? > 0 {}
        Ok(())
    }
}

/// Returns the reason a label must keep its name. Rules select by name: without the label, or with another one under
/// that name, they would send, drop or delete the images that have it.
fn why_needed(snapshot: &ModelSnapshot, scope: Option<ScopeId>, label: &Label) -> Option<String> {
    let name = &label.name;
    let in_scope = |scope: Option<ScopeId>| {
        let retains = RetentionRule::all(snapshot, scope).iter().any(|rule| rule.labels.contains(name));
        let places = || snapshot.placement_rules().in_scope(scope).any(|rule| rule.policy().labels.contains(name));
        retains.then_some("retention rule").or_else(|| places().then_some("replication policy"))
    };
    if let Some(rule) = in_scope(scope) {
        return Some(format!("a {rule} selects images by the label {name}: change it first"));
    }
    let mut projects = snapshot.projects().filter(|_| scope.is_none());
    if let Some((project, rule)) = projects.find_map(|it| Some((&it.name, in_scope(Some(it.scope))?))) {
        // The caller may not know of the project.
        tracing::info!(%project, label = ?name, "a rule of a project keeps a label from being renamed or deleted");
        return Some(format!(
            "a {rule} selects images by the label {name}: change it first; the node's log names its project"
        ));
    }
    rule_that_needs(snapshot, scope, label)
}

impl LabelKind {
    /// A label as the API shows it, also within an artifact. `project` is the id of its project.
    #[must_use]
    pub fn answer(label: &Label, project: Option<u32>) -> api_types::content::Label {
        api_types::content::Label {
            id: label.id.into(),
            name: label.name.clone(),
            description: label.description.clone(),
            color: label.color.clone(),
            scope: if project.is_some() { "p" } else { "g" }.into(),
            project_id: project.map_or(0, i64::from),
            creation_time: api_types::time(label.created),
            update_time: api_types::time(label.updated),
        }
    }
}
