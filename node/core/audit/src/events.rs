//! Events of this site that no record describes. They go to the audit log, where webhooks read them.


use protocol::record::governed::ScanVerdict;
use protocol::record::governed::Severity;
use protocol::trust::Judge as _;
use crate::registry::Registry;
use protocol::Digest;
use protocol::ProjectName;
use protocol::RepositoryName;
use serde_json::Value;
use serde_json::json;
use std::sync::Arc;
use storage::audit::AuditDraft;
use storage::audit::AuditEvent;
use storage::audit::AuditResource;
use storage::meta::Act;
use storage::meta::ActorOrigin;
use storage::meta::Operation;
use wire::webhooks::RegistryEventType;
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
        self.sink().note(AuditDraft { act, told: AuditEvent { after: Some(after), ..told } });
    }

/// The details of a completed scan, as Harbor summarises a report.
    pub(in crate::registry) fn scan_details(verdict: &ScanVerdict) -> serde_json::Value {
        let word = |severity: Severity| severity.as_str()[..1].to_uppercase() + &severity.as_str()[1..];
        let counts = verdict.counts();
        let (total, fixable) = counts
            .values()
            .fold((0_u64, 0_u64), |sum, (all, with_fix)| (sum.0 + u64::from(*all), sum.1 + u64::from(*with_fix)));
        let worst = verdict.severity().map_or_else(|| "None".to_owned(), word);
        let each: serde_json::Map<_, _> = counts.iter().map(|(of, (all, _))| (word(*of), json!(all))).collect();
        json!({
            "message": format!("findings: {total}, with a fix: {fixable}, highest severity: {worst}"),
            "severity": worst,
            "summary": { "total": total, "fixable": fixable, "summary": each },
            "scanner": { "name": verdict.scanner, "version": verdict.scanner_version },
        })
    }
}

