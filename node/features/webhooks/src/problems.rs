//! Events of problems. They belong to no project, and go to every webhook that a system administrator subscribed to them.

use std::collections::BTreeSet;

use api_types::overview::{MeshProblem, ProblemKind};
use api_types::webhooks::{RegistryEvent, RegistryEventType};
use protocol::record::governed::Webhook;
use serde::Deserialize as _;
use serde_json::{Value, json};
use storage::audit::{AuditDraft, AuditEvent, AuditResource};
use storage::meta::Operation;

use crate::{EACH_SITE, Webhooks};

/// Whether a webhook gets events of problems.
pub(crate) fn is_subscribed(hook: &Webhook) -> bool {
    RegistryEventType::any_of_problems(&hook.event_types)
}

/// The problem that an event is about.
pub(crate) fn problem_of(event: &RegistryEvent) -> Option<MeshProblem> {
    event.kind.is_of_problem().then(|| MeshProblem::deserialize(Value::Object(event.details.clone())).ok())?
}

impl Webhooks {
    /// If each site sends, a problem that many sites see is left to the one that created the webhook.
    pub(crate) fn reports(&self, hook: &Webhook, kind: ProblemKind) -> bool {
        hook.site != EACH_SITE || kind.is_local() || hook.origin == self.store.meta().author().to_string()
    }

    /// The kinds of problems that this site sends to any webhook.
    #[must_use]
    pub fn reported_problems(&self) -> BTreeSet<ProblemKind> {
        let queues: Vec<_> = self.state.queues.lock().values().cloned().collect();
        let hooks = queues.iter().filter_map(|queue| self.active_webhook(queue));
        let hooks: Vec<_> = hooks.filter(|hook| is_subscribed(hook) && self.sends(hook)).collect();
        ProblemKind::ALL.iter().copied().filter(|kind| hooks.iter().any(|hook| self.reports(hook, *kind))).collect()
    }

    /// Writes the event of a problem to the audit log, from where it is queued.
    pub fn log_problem(&self, kind: RegistryEventType, problem: &MeshProblem) {
        let told = AuditEvent::done(Operation::Create, AuditResource::Event, problem.id.clone());
        let told = AuditEvent { after: Some(json!({ "type": kind, "details": problem })), ..told };
        self.audit.sink().record(AuditDraft { act: self.model.own_context("event"), told });
    }
}
