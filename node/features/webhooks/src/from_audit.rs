//! Events local to this site: writing them to its audit log, and reading them back.

use api_types::webhooks::{RegistryEvent, RegistryEventType};
use storage::audit::{AuditEntry, AuditOutcome, AuditResource};
use storage::meta::{Operation, actor_name};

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
        id: crate::reader::event_id(&entry.chain.to_string()),
        kind,
        time: api_types::time(entry.act.at),
        project: if kind.is_of_problem() { String::new() } else { told.project.as_ref()?.to_string() },
        repository,
        digest: text("digest"),
        tags,
        operator: actor_name(&entry.act.actor).to_owned(),
        site: site.to_owned(),
        details,
        cursor: String::new(),
    })
}
