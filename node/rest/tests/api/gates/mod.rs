//! Gates and denials at one node. The project `shop` is private: `till` may pull there, and push to `own`; `dev` may push.

mod caches;
mod findings;
mod pending_tags;
mod repeated_pulls;
mod signed;
mod unjudged;
mod ways;

use gates::verdict_topic;
use protocol::record::governed::{Finding, ScanGap, ScanVerdict, Severity};
use protocol::record::value::Value as RecordValue;
use protocol::{Digest, RepositoryName, Timestamp};
use serde_json::{Value, json};
use signatures::testing::TestKey;
use storage::meta::AuditContext;

use super::requests::{PILOT, basic_of, number};
use super::{Answer, Edge};

const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const INDEX: &str = "application/vnd.oci.image.index.v1+json";
const LAYER: &str = "application/vnd.oci.image.layer.v1.tar+gzip";
const DAY: u64 = 86_400_000;

/// A pushed manifest.
#[derive(Clone)]
struct Pushed {
    digest: Digest,
    descriptor: Value,
    body: Value,
}

impl Pushed {
    fn layer(&self) -> &str {
        self.body["layers"][0]["digest"].as_str().unwrap()
    }
}

fn till() -> String {
    basic_of("till", PILOT)
}

fn dev() -> String {
    basic_of("dev", PILOT)
}

fn message(answer: &Answer) -> String {
    answer.json()["errors"][0]["message"].as_str().unwrap().to_owned()
}

async fn shop() -> Edge {
    with_shop(Edge::start().await).await
}

async fn with_shop(edge: Edge) -> Edge {
    for name in ["till", "dev", "boss"] {
        edge.enrol(name).await;
    }
    for project in ["shop", "own"] {
        edge.open_project(project).await;
    }
    for (project, name, role) in [("shop", "till", 3), ("own", "till", 2), ("shop", "dev", 2), ("shop", "boss", 1)] {
        edge.appoint(project, json!({ "username": name }), role).await;
    }
    edge
}

impl Edge {
    async fn descriptor(&self, repository: &str, kind: &str, bytes: &[u8]) -> Value {
        json!({ "mediaType": kind, "digest": self.push_blob(repository, bytes).await, "size": bytes.len() })
    }

    async fn publish_json(&self, repository: &str, tag: Option<&str>, body: Value) -> (Pushed, Answer) {
        let (bytes, kind) = (body.to_string(), body["mediaType"].as_str().unwrap());
        let digest = Digest::sha256(bytes.as_bytes());
        let target = format!("/v2/{repository}/manifests/{}", tag.map_or_else(|| digest.to_string(), str::to_owned));
        let answer = self.admin("PUT", &target, &format!("Content-Type: {kind}\r\n"), bytes.as_bytes()).await;
        assert_eq!(answer.status, 201, "{answer:?}");
        (
            Pushed { digest, descriptor: json!({ "mediaType": kind, "digest": digest, "size": bytes.len() }), body },
            answer,
        )
    }

    /// An image with a layer of its own, which is JSON, on a base layer that all share.
    async fn runnable(&self, repository: &str, tag: Option<&str>, content: &str) -> Pushed {
        let config = json!({ "architecture": "amd64", "os": "linux", "author": content }).to_string();
        let config = self.descriptor(repository, "application/vnd.oci.image.config.v1+json", config.as_bytes()).await;
        let own = self.descriptor(repository, LAYER, json!([content]).to_string().as_bytes()).await;
        let layers = [own, self.descriptor(repository, LAYER, b"base").await];
        let body = json!({ "schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": layers });
        self.publish_json(repository, tag, body).await.0
    }

    async fn index_over(&self, repository: &str, tag: &str, images: &[&Pushed]) -> Pushed {
        let manifests: Vec<_> = images.iter().map(|image| &image.descriptor).collect();
        self.publish_json(
            repository,
            Some(tag),
            json!({ "schemaVersion": 2, "mediaType": INDEX, "manifests": manifests }),
        )
        .await
        .0
    }

    async fn attach_bundle(&self, repository: &str, image: &Pushed, bundle: &[u8]) -> Pushed {
        let (kind, config) = (
            signatures::BUNDLE_MEDIA_TYPE,
            self.descriptor(repository, "application/vnd.oci.empty.v1+json", b"{}").await,
        );
        let layers = [self.descriptor(repository, kind, bundle).await];
        let body = json!({
            "schemaVersion": 2, "mediaType": MANIFEST, "artifactType": kind, "config": config, "layers": layers,
            "subject": image.descriptor,
        });
        self.publish_json(repository, None, body).await.0
    }

    async fn sign(&self, repository: &str, image: &Pushed, key: u8) -> Pushed {
        self.attach_bundle(repository, image, &TestKey::from_seed(key).sign_bundle(&image.digest)).await
    }

    /// Creates a gate or a trust entry in a project, or for the mesh. Returns its path.
    async fn govern(&self, kind: &str, project: Option<&str>, mut body: Value) -> String {
        body["scope"] = json!(if project.is_some() { "p" } else { "g" });
        if let Some(project) = project {
            body["project_id"] =
                self.order("GET", &format!("/projects/{project}"), Value::Null).await.json()["project_id"].clone();
        }
        format!("/mesh/{kind}/{}", number(&self.order("POST", &format!("/mesh/{kind}"), body).await))
    }

    async fn trust_key(&self, project: Option<&str>, name: &str, key: u8, purpose: &str) -> String {
        let material = TestKey::from_seed(key).public_pem();
        self.govern("trust-entries", project, json!({ "name": name, "material": material, "purposes": [purpose] }))
            .await
    }

    async fn amend(&self, path: &str, body: Value) {
        let answer = self.order("PUT", path, body).await;
        assert_eq!(answer.status, 200, "{path}: {answer:?}");
    }

    /// Writes a verdict as a scanning site does. With an age in days, the image has a critical finding of that age.
    pub(super) async fn verdict(&self, repository: &str, image: &Digest, age: Option<u64>) {
        self.verdict_with_gaps(repository, image, age, Vec::new()).await;
    }

    async fn verdict_with_gaps(&self, repository: &str, image: &Digest, age: Option<u64>, gaps: Vec<ScanGap>) {
        let (services, repository) = (&self.services, repository.parse::<RepositoryName>().unwrap());
        let scope = services.model.read(|snapshot| snapshot.project(&repository.project()).unwrap().scope);
        let now = services.clock.now();
        let finding = |age: u64| Finding {
            id: "CVE-2099-1".into(),
            package: "openssl".into(),
            version: "3.1.4".into(),
            fixed: "3.1.5".into(),
            severity: Severity::Critical,
            score: 98,
            first_seen: Timestamp(now.0 - age * DAY),
        };
        let verdict = ScanVerdict {
            scanner: "test".into(),
            database: Timestamp(now.0 - DAY),
            scanned: now,
            gaps,
            ..ScanVerdict::default()
        };
        let verdict = RecordValue::Verdict(verdict.with_findings(age.map(finding).into_iter().collect(), None));
        let act = AuditContext { actor: "test".into(), at: now, request: "r".into(), via: Default::default() };
        assert!(services.model.observe(verdict_topic(scope, &repository, image), Some(&verdict), act).await.unwrap());
    }

    async fn get_as(&self, who: &str, repository: &str, reference: impl std::fmt::Display) -> Answer {
        self.send("GET", &format!("/v2/{repository}/manifests/{reference}"), who, b"").await
    }

    /// The message with which `till` is refused a manifest of `shop/app`; empty if it is served.
    async fn refusal(&self, reference: impl std::fmt::Display) -> String {
        let answer = self.get_as(&till(), "shop/app", reference).await;
        match answer.status {
            200 => String::new(),
            403 => message(&answer),
            _ => panic!("{answer:?}"),
        }
    }
}
