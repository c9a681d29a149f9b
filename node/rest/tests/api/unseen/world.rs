//! A fixture with private data, the callers who may not see it, and their ways of sending requests.

use std::sync::Arc;

use bytes::Bytes;
use http::Request;
use http_body_util::BodyExt;
use node_rest::forwarded_api::ForwardedApi;
use protocol::Digest;
use protocol::identity::NodeKey;
use resources::{KindAccess, KindSpec};
use serde_json::{Value, json};
use server::body::Source;
use server::traffic::Traffic;
use server::{Origin, Surface, respond};
use site::forward::{Administration, Caller, ForwardedIdentity, ForwardedRequest};

use super::super::governed::{collection, creatable, example};
use super::super::requests::{basic_of, number};
use super::super::{Edge, basic};

/// Texts in the private data that no request contains.
pub(super) const SAID: [&str; 6] = [
    "plans of the old owner",
    "label-of-the-vault",
    "robot-of-the-vault",
    "person-of-the-vault",
    "hidden.example",
    "item-of-the-vault",
];

/// The headers that vary between two identical requests.
const VARYING: [&str; 4] = ["date", "x-request-id", "location", "docker-upload-uuid"];

/// The way a caller sends requests.
#[derive(Clone, Debug)]
pub(super) enum By {
    /// With these headers.
    Headers(String),
    /// Through a site that holds no project, with the administrator's credentials.
    Site,
}

#[derive(Clone, Debug)]
pub(super) struct Outsider {
    pub(super) who: &'static str,
    pub(super) by: By,
}

/// A request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Asking {
    pub(super) method: &'static str,
    pub(super) target: String,
    pub(super) body: String,
}

/// A response: status, headers, body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Told(pub(super) u16, Vec<(String, String)>, pub(super) String);

/// The private resources, by the names that requests use.
pub(super) struct World {
    pub(super) edge: Edge,
    pub(super) outsiders: Vec<Outsider>,
    /// A member of part of the vault.
    pub(super) partner: Outsider,
    pub(super) digest: Digest,
    pub(super) blob: Digest,
    pub(super) upstream: String,
    _unasked: std::net::TcpListener,
    ids: Vec<(&'static str, u64)>,
    /// The id of one item of each governed kind that can be private.
    pub(super) examples: Vec<(&'static KindSpec, u64)>,
}

/// The denial of an image that was private.
fn denial() -> String {
    format!("/mesh/denials/{}", Digest::sha256(b"of the vault"))
}

impl World {
    pub(super) async fn new() -> Self {
        let edge = Edge::start().await;
        let closed = json!({ "project_creation_restriction": "adminonly" });
        assert_eq!(edge.order("PUT", "/configurations", closed).await.status, 200);
        for name in ["stranger", "partner"] {
            edge.enrol(name).await;
        }
        let hidden = json!({ "username": "insider", "email": "i@hidden.example", "realname": "person-of-the-vault",
            "password": super::super::requests::PILOT });
        let user = number(&edge.order("POST", "/users", hidden).await);
        let group = number(&edge.order("POST", "/usergroups", json!({ "group_name": "crew", "group_type": 2 })).await);
        for project in ["vault", "own"] {
            edge.open_project(project).await;
        }
        edge.push_image("own/app", Some("v1"), "own").await;
        edge.push_image("vault/seen/app", Some("v1"), "seen").await;
        let digest = edge.push_image("vault/plan", Some("v1"), "plan").await;
        let manifest = edge.admin("GET", "/v2/vault/plan/manifests/v1", "", b"").await.json();
        let blob = manifest["config"]["digest"].as_str().unwrap().parse().unwrap();
        let project = edge.order("GET", "/projects/vault", Value::Null).await.json()["project_id"].as_u64().unwrap();
        edge.verdict("vault/plan", &digest, Some(1)).await;
        let export =
            edge.order("POST", "/export/cve", json!({ "projects": [project] })).await.json()["id"].as_u64().unwrap();
        assert_eq!(edge.order("PUT", &denial(), json!({ "reason": SAID[0] })).await.status, 200);
        let about = json!({ "description": SAID[0] });
        assert_eq!(edge.order("PUT", "/projects/vault/repositories/plan", about).await.status, 200);
        let label = json!({ "name": SAID[1], "description": SAID[0], "scope": "p", "project_id": project });
        let label = number(&edge.order("POST", "/labels", label).await);
        let at = "/projects/vault/repositories/plan/artifacts/v1/labels";
        assert_eq!(edge.order("POST", at, json!({ "id": label })).await.status, 200);
        let member = edge.appoint("vault", json!({ "username": "insider" }), 2).await;
        edge.appoint("vault", json!({ "group_name": "crew" }), 2).await;
        let grant = |who: &str, repository: &str| json!({ "repository": repository, "entity_type": "u", "entity_name": who, "role_id": 2 });
        let grants = "/mesh/projects/vault/grants";
        assert_eq!(edge.order("POST", grants, grant("partner", "seen/**")).await.status, 201);
        let granted = number(&edge.order("POST", grants, grant("insider", "plan")).await);
        let (robot, _) = robot(&edge, "vault", SAID[2]).await;
        let worker = robot_of_another(&edge).await;
        // A port of our own, which nothing should connect to.
        let unasked = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let upstream = unasked.local_addr().unwrap().to_string();
        let services = json!({ "name": "hidden-hub", "type": "docker-registry", "url": format!("https://{upstream}"),
            "description": SAID[0], "public": true });
        let services = number(&edge.order("POST", "/registries", services).await);
        let stands = json!({ "project_name": "hidden-proxy", "registries": ["hidden-hub"] });
        assert_eq!(edge.order("POST", "/projects", stands).await.status, 201);
        let job = json!({ "kind": "import", "external": true, "parameters": { "source": SAID[0] } });
        assert_eq!(edge.order("POST", "/mesh/jobs", job).await.status, 200);
        let schedule = json!({ "when": "off", "parameters": { "image": "vault/plan:v1" } });
        assert_eq!(edge.order("PUT", "/mesh/job-schedules/prefetch", schedule).await.status, 200);
        let set = json!({ "images": [{ "image": "own.test/vault/plan:v1", "digest": digest }], "hosts": ["own.test"] });
        assert_eq!(edge.order("PUT", "/mesh/node/image-sets/vault", set).await.status, 200);
        let person = |who| basic_of(who, super::super::requests::PILOT);
        let outsiders = vec![
            Outsider { who: "nobody", by: By::Headers(String::new()) },
            Outsider { who: "a token that is none", by: By::Headers("Authorization: Bearer bad\r\n".into()) },
            Outsider { who: "a stranger", by: By::Headers(person("stranger")) },
            Outsider { who: "a robot of another project", by: By::Headers(worker) },
            Outsider { who: "a site without the right", by: By::Site },
        ];
        let partner = Outsider { who: "a member of a part", by: By::Headers(person("partner")) };
        let member = member.rsplit('/').next().unwrap().parse().unwrap();
        let ids = vec![
            ("user_id", user),
            ("group_id", group),
            ("project", project),
            ("label_id", label),
            ("mid", member),
            ("grant_id", granted),
            ("robot_id", robot),
            ("registry", services),
            ("execution_id", export),
        ];
        let mut examples = Vec::new();
        let of_system = creatable(false).filter(|spec| matches!(spec.access, KindAccess::System(_)));
        for spec in creatable(true).chain(of_system) {
            let project = spec.access.lives(true).then_some(project);
            let mut body = example(spec, project);
            body["name"] = json!(SAID[5]);
            if spec.record == protocol::record::RecordKind::REPLICATION_RULE {
                (body["to"], body["repositories"]) = (json!(SAID[5]), json!("vault/plan"));
            }
            examples.push((spec, number(&edge.order("POST", &collection(spec, project), body).await)));
        }
        plant_retention_run(&edge, project).await;
        Self { edge, outsiders, partner, digest, blob, upstream, _unasked: unasked, ids, examples }
    }

    pub(super) fn id(&self, name: &str) -> u64 {
        self.ids.iter().find(|(known, _)| *known == name).unwrap_or_else(|| panic!("no id is planted for {name}")).1
    }

    /// Deletes the data that a member of a part may not see.
    pub(super) async fn empty_the_vault(&self) {
        let paths = [
            "/mesh/node/image-sets/vault".to_owned(),
            "/projects/vault/repositories/plan".to_owned(),
            denial(),
            format!("/labels/{}", self.id("label_id")),
            format!("/robots/{}", self.id("robot_id")),
            format!("/projects/vault/members/{}", self.id("mid")),
            format!("/mesh/projects/vault/grants/{}", self.id("grant_id")),
        ];
        // The last first: a rule uses the upstream before it.
        let item = |(spec, id): &(&KindSpec, u64)| format!("{}/{id}", spec.routes.collection_in("vault"));
        for path in paths.into_iter().chain(self.examples.iter().rev().map(item)) {
            assert_eq!(self.edge.order("DELETE", &path, Value::Null).await.status, 200, "{path}");
        }
    }

    /// Deletes the rest.
    pub(super) async fn remove_the_vault(&self) {
        let ended = json!({ "outcome": { "failed": SAID[0] } });
        assert_eq!(self.edge.order("POST", "/mesh/jobs/import-1/report", ended).await.status, 200);
        let paths = [
            "/mesh/job-schedules/prefetch".to_owned(),
            "/mesh/projects/vault".to_owned(),
            "/mesh/projects/hidden-proxy".to_owned(),
            format!("/registries/{}", self.id("registry")),
            format!("/users/{}", self.id("user_id")),
            format!("/usergroups/{}", self.id("group_id")),
        ];
        for path in paths {
            assert_eq!(self.edge.order("DELETE", &path, Value::Null).await.status, 200, "{path}");
        }
    }

    pub(super) async fn ask(&self, outsider: &Outsider, asking: &Asking) -> Told {
        self.edge.app.parts.authenticator.forget_failures();
        match &outsider.by {
            By::Headers(headers) => self.ask_here(headers, asking).await,
            By::Site => self.ask_over_site(asking).await,
        }
    }

    /// As the administrator.
    pub(super) async fn order(&self, asking: &Asking) -> Told {
        self.ask_here(&basic(), asking).await
    }

    async fn ask_here(&self, headers: &str, asking: &Asking) -> Told {
        let mut request = Request::builder().method(asking.method).uri(&asking.target).header("host", "reg.example");
        for (name, value) in headers.lines().filter_map(|line| line.split_once(": ")) {
            request = request.header(name, value);
        }
        let request = request.body(Source::Memory(Bytes::from(asking.body.clone()))).unwrap();
        let origin = Origin {
            surface: Surface::Main,
            tls: true,
            local: None,
            peer: None,
            telemetry_elsewhere: true,
            traffic: Traffic::new(Arc::clone(self.edge.app.clock())),
            through: None,
        };
        let (head, body) = respond(Arc::clone(&self.edge.app), Arc::new(origin), request).await.into_parts();
        let headers = head.headers.iter().map(|(name, value)| (name.to_string(), format!("{value:?}")));
        told(head.status.as_u16(), headers, &body.collect().await.unwrap().to_bytes())
    }

    async fn ask_over_site(&self, asking: &Asking) -> Told {
        let caller = Caller { node: NodeKey([9; 32]), site: "shop-9".into(), administers: false };
        let shown = basic();
        let asked = ForwardedRequest {
            request: "r".into(),
            asker: ForwardedIdentity::Shown(shown.trim().strip_prefix("Authorization: ").unwrap().to_owned()),
            method: asking.method.into(),
            target: asking.target.clone(),
            headers: Vec::new(),
            body: asking.body.clone().into_bytes(),
        };
        let answered = ForwardedApi(Arc::clone(&self.edge.app)).answer(caller, asked).await;
        told(answered.status, answered.headers.into_iter(), &answered.body)
    }
}

/// A dry run with a task for `vault/plan`.
async fn plant_retention_run(edge: &Edge, project: u64) {
    let (rule, runs) =
        (json!({ "name": "all", "repositories": ["plan"] }), format!("/retentions/{project}/executions"));
    assert_eq!(edge.order("POST", "/projects/vault/retention-rules", rule).await.status, 201);
    assert_eq!(edge.order("POST", &runs, json!({ "dry_run": true })).await.status, 201);
    while edge.order("GET", &runs, Value::Null).await.json()[0]["status"] == "Running" {
        tokio::task::yield_now().await;
    }
}

fn told(status: u16, headers: impl Iterator<Item = (String, String)>, body: &Bytes) -> Told {
    let mut headers: Vec<_> = headers.filter(|(name, _)| !VARYING.contains(&name.as_str())).collect();
    headers.sort();
    let mut text = String::from_utf8_lossy(body).into_owned();
    if let Ok(Value::Object(mut body)) = serde_json::from_str(&text) {
        let varies = ["current_time", "token", "access_token", "issued_at"]
            .map(|key| body.remove(key))
            .iter()
            .any(Option::is_some);
        if varies {
            text = Value::Object(body).to_string();
            headers.retain(|(name, _)| name != "content-length");
        }
    }
    Told(status, headers, text)
}

/// Creates a robot of a project. Returns its id and `Authorization` header.
async fn robot(edge: &Edge, project: &str, name: &str) -> (u64, String) {
    let access = [("repository", "pull"), ("repository", "push"), ("repository", "list"), ("project", "read")];
    let access = access.map(|(resource, action)| json!({ "resource": resource, "action": action }));
    let permissions = json!([{ "kind": "project", "namespace": project, "access": access }]);
    let asked = json!({ "name": name, "level": "project", "duration": -1, "description": SAID[0],
        "permissions": permissions });
    let made = edge.order("POST", "/robots", asked).await;
    let (id, made) = (number(&made), made.json());
    (id, basic_of(made["name"].as_str().unwrap(), made["secret"].as_str().unwrap()))
}

async fn robot_of_another(edge: &Edge) -> String {
    robot(edge, "own", "worker").await.1
}
