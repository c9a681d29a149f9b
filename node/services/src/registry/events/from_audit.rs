//! Events local to this site: writing them to its audit log, and reading them back.

use std::sync::Arc;

use protocol::{Digest, ProjectName, RepositoryName, Tag};
use serde_json::{Value, json};
use storage::audit::{AuditDraft, AuditEntry, AuditEvent, AuditOutcome, AuditResource};
use storage::meta::{Act, ActorOrigin, Operation, actor_name};
use wire::webhooks::{RegistryEvent, RegistryEventType};

use crate::registry::{ManifestError, Registry};

/// From this share of its quota on, each tagged push to a project causes a warning, as in Harbor.
const WARNING_PERCENT: u128 = 85;

/// An event that no record and no other audit entry describes.
#[derive(Debug)]
pub(in crate::registry) struct NotedEvent {
    pub(in crate::registry) kind: RegistryEventType,
    pub(in crate::registry) project: ProjectName,
    pub(in crate::registry) image: Option<(RepositoryName, Digest)>,
    pub(in crate::registry) tags: Vec<String>,
    /// A JSON object. Its `message` is shown to users.
    pub(in crate::registry) details: Value,
}

impl NotedEvent {
    /// An event about an image.
    pub(in crate::registry) fn of_image(
        kind: RegistryEventType,
        (repository, digest): (&RepositoryName, Digest),
        details: Value,
    ) -> Self {
        Self { kind, project: repository.project(), image: Some((repository.clone(), digest)), tags: vec![], details }
    }
}

impl Registry {
    /// Logs an event on behalf of `by` or of the node. Never blocks.
    pub(in crate::registry) fn note_event(&self, event: NotedEvent, by: Option<&str>) {
        let NotedEvent { kind, project, image, tags, details } = event;
        let Some(scope) = self.directory.read(|book| book.project(&project).map(|found| found.scope)) else { return };
        let name = image.as_ref().map_or_else(|| project.to_string(), |(name, digest)| format!("{name}:{digest}"));
        let (repository, digest) = image.unzip();
        let after =
            json!({ "type": kind, "repository": repository, "digest": digest, "tags": tags, "details": details });
        let told = AuditEvent::done(Operation::Create, AuditResource::Event, name).within(project, Some(scope));
        let actor = Arc::from(by.unwrap_or("portolan"));
        let act = Act { actor, at: self.now(), request: "event".into(), via: ActorOrigin::default() };
        self.audit_sink().note(AuditDraft { act, told: AuditEvent { after: Some(after), ..told } });
    }

    /// Logs that a push was rejected by the project's quota, or has nearly exhausted it.
    pub(in crate::registry) async fn note_quota(
        &self,
        image: (&RepositoryName, Digest),
        (tags, by): (&[Tag], &str),
        limit: u64,
        refusal: Option<&ManifestError>,
    ) {
        let (kind, message) = match refusal {
            Some(error @ ManifestError::OverQuota { .. }) => (RegistryEventType::QuotaExceed, error.to_string()),
            None if !tags.is_empty() => {
                let used = self.store.meta().project_bytes(&image.0.project()).await.unwrap_or_default();
                let percent = u128::from(used) * 100 / u128::from(limit.max(1));
                if percent < WARNING_PERCENT {
                    return;
                }
                (RegistryEventType::QuotaWarning, format!("the project uses {percent}% of its quota of {limit} bytes"))
            }
            Some(_) | None => return,
        };
        let event = NotedEvent::of_image(kind, image, json!({ "message": message }));
        self.note_event(NotedEvent { tags: tags.iter().map(ToString::to_string).collect(), ..event }, Some(by));
    }
}

/// Converts an audit entry to an event.
pub(super) fn event_of(entry: &AuditEntry, site: &str) -> Option<RegistryEvent> {
    let told = &entry.told;
    let after = told.after.as_ref().filter(|_| told.outcome == AuditOutcome::Done)?;
    let text = |key: &str| after[key].as_str().unwrap_or_default().to_owned();
    let (kind, repository, tags, details) = match (told.operation, told.kind) {
        (Operation::Pull, AuditResource::Artifact) => {
            let (repository, reference) = told.resource.split_once(':')?;
            let tags = (!reference.contains(':')).then(|| reference.to_owned()).into_iter().collect();
            let summary = ["count", "since"].map(|key| Some((key.to_owned(), after.get(key)?.clone())));
            (RegistryEventType::PullArtifact, repository.to_owned(), tags, summary.into_iter().flatten().collect())
        }
        (Operation::Create, AuditResource::Event) => (
            serde_json::from_value(after["type"].clone()).ok()?,
            text("repository"),
            serde_json::from_value(after["tags"].clone()).unwrap_or_default(),
            after["details"].as_object().cloned().unwrap_or_default(),
        ),
        (_, _) => return None,
    };
    Some(RegistryEvent {
        id: super::reader::event_id(&entry.chain.to_string()),
        kind,
        time: wire::time(entry.act.at),
        project: told.project.as_ref()?.to_string(),
        repository,
        digest: text("digest"),
        tags,
        operator: actor_name(&entry.act.actor).to_owned(),
        site: site.to_owned(),
        details,
        cursor: String::new(),
    })
}
