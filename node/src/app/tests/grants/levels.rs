//! The level of a mesh of whole nodes, and a project with fields that only a later version knows.

use protocol::record::value::Value;
use protocol::record::{FieldTag, FormatLevel, NumberedFields};
use protocol::trust::LevelRefusal;
use storage::meta::{AmendOutcome, Amendment, MetaError, Write};

use super::*;

impl Running {
    /// Writes the project `app` as this site reads it, plus a field. Returns the unknown fields of the new record.
    async fn edit_app(&self, field: Option<FieldTag>) -> Result<NumberedFields, MetaError> {
        let meta = self.node.handles.store.meta();
        let fields = field.map(|tag| NumberedFields::default().with(tag, &true)).unwrap_or_default();
        loop {
            let entries = meta.entries(0, 1000)?;
            let app = entries
                .iter()
                .find(|entry| matches!(&entry.value, Some(Value::Project(is)) if is.name.as_str() == "app"))
                .unwrap();
            let writes = vec![Write::Put(app.topic.clone(), app.value.as_ref().unwrap().encode_with(fields.clone()))];
            let (at, act) = (entries.last().unwrap().at, act(&self.env));
            if meta.amend(Amendment { at, writes, local: Vec::new(), emit: Vec::new(), due: Timestamp(0), act }).await?
                == AmendOutcome::Done
            {
                let head = meta.heads(&app.topic)?.remove(0);
                return Ok(Value::decode(RecordKind::PROJECT, &head.value.unwrap()).unwrap().1);
            }
        }
    }

    /// Writes a grant like that of another site, and nothing about a level.
    async fn admit_at_first_level(&self, site: &str) {
        use protocol::record::{ScopeId, ValueLayout as _};
        let (meta, node) = (self.node.handles.store.meta(), protocol::identity::NodeKey([7; 32]));
        let trust = meta.trust();
        let other = trust.nodes().filter(|other| *other != self.key()).find_map(|other| trust.lasting(&other)).unwrap();
        let grant = Grant { node, site: site.into(), ..trust.grant(&other).unwrap().clone() };
        let (scope, key) = (ScopeId::trust(trust.mesh()), RecordKey::hash(&node.0));
        let topic = Topic { scope, kind: RecordKind::GRANT, key };
        meta.write_trust_record(topic, Some(grant.to_bytes()), Timestamp(0), act(&self.env), None).await.unwrap();
    }

    fn required(&self) -> FormatLevel {
        self.node.handles.store.meta().trust().levels(self.key()).required()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_numbered_field_waits_for_the_last_site_and_survives_edits() {
    let calendar = Calendar::new();
    let first = Running::start(&calendar, None).await;
    first.make_project("app").await;
    // A site of this version that never ran holds nothing back. A site of the first level has only its grant.
    let ((dir, config), env) = (place(), env(&calendar));
    sites::take_up(&config, &env, &first.invite("shop", false).await, &mut |_| {}).await.unwrap();
    assert_eq!(first.node.handles.site.shown().await.level, FormatLevel::CURRENT.0);
    first.admit_at_first_level("kiosk").await;
    assert_eq!(first.node.handles.site.shown().await.level_held_back_by, ["kiosk"]);
    let refusal = first.edit_app(Some(FieldTag::optional(900))).await.unwrap_err().to_string();
    assert!(refusal.contains("needs a newer version") && refusal.contains("kiosk"), "{refusal}");
    assert!(first.edit_app(None).await.unwrap().is_empty());

    let shop = Running::open(dir, config, env).await;
    first.node.handles.site.end("kiosk", SiteEndReason::Retired, act(&first.env)).await.unwrap();
    eventually("the level rises", async || first.node.handles.site.shown().await.level == FormatLevel::CURRENT.0).await;
    assert_eq!(first.required(), FormatLevel::FIRST);
    // On trial, a version writes nothing above its predecessor's level.
    first.node.handles.store.meta().limit_level(FormatLevel::FIRST);
    let refusal = first.edit_app(Some(FieldTag::optional(900))).await;
    assert!(matches!(refusal, Err(MetaError::Level(LevelRefusal::OnTrial(_)))), "{refusal:?}");
    first.node.handles.store.meta().limit_level(FormatLevel::CURRENT);
    let fields = first.edit_app(Some(FieldTag::optional(900))).await.unwrap();
    assert!(!fields.is_empty() && first.required() == FormatLevel(2));
    assert_eq!(first.edit_app(None).await.unwrap(), fields);

    // The level is pinned: this version still joins, and a newcomer holds nothing back any more.
    let (_dir, config) = place();
    sites::take_up(&config, &first.env, &first.invite("van", false).await, &mut |_| {}).await.unwrap();
    first.edit_app(Some(FieldTag::critical(901))).await.unwrap();
    let app = || shop.node.handles.model.read(|snapshot| snapshot.project(&"app".parse().unwrap()).cloned());
    eventually("the project is private", async || app().is_some_and(|app| !app.settings.public)).await;
    assert!(matches!(first.edit_app(None).await, Err(MetaError::Level(LevelRefusal::NewerValue(RecordKind::PROJECT)))));
    shop.stop().await;
    first.stop().await;
}
