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
async fn an_old_site_is_named_and_a_numbered_field_survives_edits() {
    let calendar = Calendar::new();
    let first = Running::start(&calendar, None).await;
    first.make_project("app").await;
    // A site of this version that never ran is not named. A site of the first level has only its grant.
    let ((dir, config), env) = (place(), env(&calendar));
    sites::take_up(&config, &env, &first.invite("shop", false).await, &mut |_| {}).await.unwrap();
    assert_eq!(first.node.handles.site.shown().await.level_held_back_by, [""; 0]);
    first.admit_at_first_level("kiosk").await;
    assert_eq!(first.node.handles.site.shown().await.level_held_back_by, ["kiosk"]);
    assert_eq!(first.required(), FormatLevel::FLOOR);

    let shop = Running::open(dir, config, env).await;
    let fields = first.edit_app(Some(FieldTag::optional(900))).await.unwrap();
    assert!(!fields.is_empty());
    assert_eq!(first.edit_app(None).await.unwrap(), fields);

    first.edit_app(Some(FieldTag::critical(901))).await.unwrap();
    let app = || shop.node.handles.model.read(|snapshot| snapshot.project(&"app".parse().unwrap()).cloned());
    eventually("the project is private", async || app().is_some_and(|app| !app.settings.public)).await;
    assert!(matches!(first.edit_app(None).await, Err(MetaError::Level(LevelRefusal::NewerValue(RecordKind::PROJECT)))));
    shop.stop().await;
    first.stop().await;
}
