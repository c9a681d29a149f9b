//! Properties of every governed kind, tested with the example in its description. The permission matrix and the privacy
//! tests create their items with the helpers here.

use features::{GOVERNED_KINDS, KindVisitor, visit_kinds};
use node_rest::route::Route;
use protocol::record::RecordKind;
use resources::{GovernedResource, KindAccess, KindSpec};
use schemars::{JsonSchema, schema_for};
use serde_json::{Value, json};
use storage::audit::{AuditResource, EventType};
use storage::meta::{GovernedKind, is_governed};

use super::Edge;
use super::requests::number;

const SECRET: &str = "example-secret";

/// The kind that a route belongs to.
pub(super) fn kind_of(route: &Route) -> Option<&'static KindSpec> {
    let owns = |spec: &&KindSpec| route.path == spec.routes.collection() || route.path.starts_with(spec.routes.path);
    GOVERNED_KINDS.iter().copied().find(owns)
}

/// The kinds whose items can be created in a project, or in the system.
pub(super) fn creatable(in_project: bool) -> impl Iterator<Item = &'static KindSpec> {
    GOVERNED_KINDS.iter().copied().filter(move |spec| spec.routes.create.is_some() && spec.access.lives(in_project))
}

/// The example of a kind as a body, for the project with this id or for the system.
pub(super) fn example(spec: &KindSpec, project: Option<u64>) -> Value {
    let mut body: Value = serde_json::from_str(spec.example).unwrap();
    if matches!(spec.access, KindAccess::SystemOrProject(_)) {
        (body["scope"], body["project_id"]) = (json!(project.map_or("g", |_| "p")), json!(project));
    }
    body
}

pub(super) fn collection(spec: &KindSpec, project: Option<u64>) -> String {
    spec.routes.collection_in(&project.unwrap_or_default().to_string())
}

impl Edge {
    async fn items(&self, path: &str, project: Option<u64>) -> Vec<Value> {
        let scope = project.map_or_else(|| "g".to_owned(), |id| format!("p&project_id={id}"));
        let list = self.order("GET", &format!("{path}?scope={scope}"), Value::Null).await;
        assert_eq!(list.status, 200, "{path}: {list:?}");
        serde_json::from_value(list.json()).unwrap()
    }

    /// Creates the example of a kind unless it exists, and returns its id.
    pub(super) async fn plant(&self, spec: &KindSpec, project: Option<u64>) -> u64 {
        self.plant_at(&collection(spec, project), spec, project).await
    }

    /// The same, with the path of the list given.
    pub(super) async fn plant_at(&self, path: &str, spec: &KindSpec, project: Option<u64>) -> u64 {
        let body = example(spec, project);
        if spec.record == RecordKind::REPLICATION_RULE {
            // Its own upstream, so that the example of that kind can still be deleted.
            let upstream = json!({ "name": body["to"], "type": "harbor", "url": "https://target.example" });
            self.order("POST", "/registries", upstream).await;
        }
        match self.items(path, project).await.iter().find(|item| item["name"] == body["name"]) {
            Some(item) => item["id"].as_u64().unwrap(),
            None => number(&self.order("POST", path, body).await),
        }
    }
}

/// Each kind with the purpose of its secret, and the properties of its create request and of its answer.
struct Described(Vec<(&'static KindSpec, Option<&'static str>, Value, Value)>);

impl KindVisitor for Described {
    fn visit<K: GovernedResource>(&mut self) {
        fn properties<T: JsonSchema>() -> Value {
            schema_for!(T).to_value()["properties"].take()
        }
        let purpose = K::SECRET.map(|rules| rules.purpose);
        self.0.push((K::SPEC, purpose, properties::<K::Create>(), properties::<K::Answer>()));
    }
}

fn described() -> Described {
    let mut all = Described(Vec::new());
    visit_kinds(&mut all);
    all
}

#[test]
fn the_fields_of_commands_are_those_of_requests_and_answers() {
    for (spec, purpose, request, answer) in described().0 {
        assert_eq!(purpose.is_some(), spec.example.contains(SECRET), "{}: the secret of the example", spec.noun);
        let Some(commands) = &spec.commands else { continue };
        let mut fields: Vec<_> = commands.fields.iter().map(|field| field.key).collect();
        assert!(fields.iter().all(|key| answer.get(key).is_some()), "{}: a field is in no answer", spec.noun);
        let obeyed =
            request.as_object().unwrap().iter().filter(|(_, schema)| !schema.to_string().contains("deprecated"));
        let mut keys: Vec<_> = obeyed.map(|(key, _)| key.as_str()).collect();
        // `targets` is Harbor's form of other fields of a webhook.
        keys.retain(|key| !["id", "name", "project_id", "targets", "fingerprint"].contains(key));
        // Only a directory's `scope` is a setting. Elsewhere it says where an item lives.
        keys.retain(|key| *key != "scope" || spec.record == RecordKind::LDAP_DIRECTORY);
        if spec.record == RecordKind::REPLICATION_RULE {
            // Harbor's forms of what the short fields say.
            let long =
                ["src_registry", "dest_registry", "filters", "trigger", "dest_namespace_replace_count", "deletion"];
            keys.retain(|key| !long.contains(key));
        }
        fields.sort_unstable();
        keys.sort_unstable();
        assert_eq!(fields, keys, "{}", spec.noun);
        assert_eq!(purpose.is_some(), commands.fields.iter().any(|field| field.input.is_secret()), "{}", spec.noun);
    }
}

#[test]
fn every_record_kind_without_code_of_its_own_is_in_the_list() {
    for kind in RecordKind::ALL.iter().copied() {
        let is_listed = GOVERNED_KINDS.iter().any(|spec| spec.record == kind);
        let has_own_code = GovernedKind::of(kind) != GovernedKind::Item(kind)
            || [RecordKind::ACCESS_KEY, RecordKind::CONFIRMATION].contains(&kind);
        assert_eq!(is_governed(kind), is_listed || has_own_code, "{kind}");
    }
}

#[tokio::test]
async fn an_item_is_created_changed_deleted_and_audited_and_its_secret_shows_nowhere() {
    let edge = Edge::start().await;
    edge.open_project("team").await;
    let team = edge.order("GET", "/projects/team", Value::Null).await.json()["project_id"].as_u64();
    let store = edge.services.model.store();
    for (spec, purpose, ..) in described().0.into_iter().filter(|(spec, ..)| spec.routes.create.is_some()) {
        let (noun, project) = (spec.noun, team.filter(|_| spec.access.lives(true)));
        let (all, body) = (collection(spec, project), example(spec, project));
        let path = format!("{all}/{}", edge.plant(spec, project).await);
        assert_eq!(edge.order("POST", &all, body.clone()).await.status, 409, "{noun}");
        for (key, value) in [("name", ""), ("name", "a\nb"), ("dry-run", "x")] {
            let mut bad = body.clone();
            bad[key] = json!(value);
            assert_eq!(edge.order("POST", &all, bad).await.status, 400, "{noun}: {key}");
        }
        // Clients send back what they were shown.
        let shown = edge.order("GET", &path, Value::Null).await.json();
        assert!(edge.items(&all, project).await.contains(&shown) && !shown.to_string().contains(SECRET), "{shown}");
        assert_eq!(edge.order("PUT", &path, shown).await.status, 200, "{noun}");
        let secrets = async || store.secrets().names(purpose.unwrap_or("none")).unwrap().len();
        assert_eq!(secrets().await, usize::from(purpose.is_some()), "{noun}");
        for (method, status) in [("DELETE", 200), ("GET", 404), ("DELETE", 404)] {
            assert_eq!(edge.order(method, &path, Value::Null).await.status, status, "{method} {path}");
        }
        assert_eq!(secrets().await, 0, "{noun}");
        assert_ne!(format!("{all}/{}", edge.plant(spec, project).await), path, "an id is used once");
        edge.drain().await;
        let word = AuditResource::from(GovernedKind::of(spec.record)).name();
        let log = edge.order("GET", &format!("/auditlog-exts?q=resource_type%3D{word}"), Value::Null).await.json();
        for operation in ["create", "delete"] {
            let is_it = |line: &Value| line["operation"] == operation && line["resource"] == body["name"];
            assert!(log.as_array().unwrap().iter().any(is_it), "{operation} {noun}: {log}");
            assert!(EventType::parse(&format!("{operation}_{word}")).is_some(), "{word}");
        }
    }
    let audit = std::fs::read_dir(edge.dir.path("audit")).unwrap().map(|entry| entry.unwrap().path());
    for files in [audit.filter(|path| path.is_file()).collect(), vec![edge.dir.path("meta.redb")]] {
        let text: String =
            files.iter().map(|file| String::from_utf8_lossy(&std::fs::read(file).unwrap()).into_owned()).collect();
        assert!(text.contains("example-upstream") && !text.contains(SECRET), "{files:?}");
    }
}
