//! Events of this site that no record describes. They go to the audit log, where webhooks read them.

use std::sync::Arc;

use api_types::webhooks::RegistryEventType;
use protocol::record::governed::{ScanVerdict, Severity};
use protocol::{Digest, ProjectName, RepositoryName};
use serde_json::{Value, json};
use storage::audit::{AuditDraft, AuditEvent, AuditResource};
use storage::meta::{ActorOrigin, AuditContext, Operation};

use crate::AuditTrail;

/// An event that no record and no other audit entry describes.
#[derive(Debug)]
pub struct SiteEvent {
    /// Its type.
    pub kind: RegistryEventType,
    /// Its project.
    pub project: ProjectName,
    /// The image that it concerns.
    pub image: Option<(RepositoryName, Digest)>,
    /// The tags that it concerns.
    pub tags: Vec<String>,
    /// A JSON object. Its `message` is shown to users.
    pub details: Value,
}

impl SiteEvent {
    /// An event about an image.
    pub fn of_image(kind: RegistryEventType, (repository, digest): (&RepositoryName, Digest), details: Value) -> Self {
        Self { kind, project: repository.project(), image: Some((repository.clone(), digest)), tags: vec![], details }
    }
}

impl AuditTrail {
    /// Logs an event on behalf of `by` or of the node. Never blocks.
    pub fn log_event(&self, event: SiteEvent, by: Option<&str>) {
        let SiteEvent { kind, project, image, tags, details } = event;
        let Some(scope) = self.model.read(|snapshot| snapshot.project(&project).map(|found| found.scope)) else {
            return;
        };
        let name = image.as_ref().map_or_else(|| project.to_string(), |(name, digest)| format!("{name}:{digest}"));
        let (repository, digest) = image.unzip();
        let after =
            json!({ "type": kind, "repository": repository, "digest": digest, "tags": tags, "details": details });
        let told = AuditEvent::done(Operation::Create, AuditResource::Event, name).within(project, Some(scope));
        let actor = Arc::from(by.unwrap_or("portolan"));
        let act = AuditContext { actor, at: self.clock.now(), request: "event".into(), via: ActorOrigin::default() };
        self.sink().record(AuditDraft { act, told: AuditEvent { after: Some(after), ..told } });
    }

    /// The details of a completed scan, as Harbor summarises a report.
    pub fn scan_details(verdict: &ScanVerdict) -> Value {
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
