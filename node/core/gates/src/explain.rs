//! The part of `why denied` and `why pull` that covers gates and denials.

use auth::policy::{Explanation, Permit, PullRight, Step};
use content::ManifestError;
use protocol::record::ScopeId;
use protocol::{Reference, RepositoryName};
use storage::error::InternalError;

use crate::admit::Part;
use crate::facts::GuardedRepository;
use crate::{Gates, format};

impl Gates {
    /// Whether an enforced gate applies to a repository.
    #[must_use]
    pub fn has_enforced_gate(&self, scope: ScopeId, repository: &RepositoryName) -> bool {
        let at =
            self.guarding_rules(scope).map(|it| GuardedRepository::new(it, repository, self.cache.proxied(repository)));
        at.is_some_and(|at| at.is_enforced())
    }

    /// Adds the results of gates and denials to the explanation of a pull that the account's rights allow.
    pub async fn explain_gates(
        &self,
        permit: &Permit<PullRight>,
        reference: &Reference,
        why: &mut Explanation,
    ) -> Result<(), InternalError> {
        let Some((at, account)) = self.guarded(permit).zip(why.account).filter(|_| why.allowed) else { return Ok(()) };
        let mut step = |rule, outcome| why.steps.push(Step { rule, outcome });
        let (facts, objections) = match self.examine(&at, permit, reference).await {
            Ok(found) => found,
            Err(ManifestError::Internal(fault)) => return Err(fault),
            Err(other) => {
                step("gates", format!("not checked: {}", other.summary()));
                return Ok(());
            }
        };
        let (standing, mut is_refused) = (self.standing(&at, account), false);
        for objection in objections.iter().take(10) {
            let told = format::objection(&at, &facts, objection, self.clock.now());
            let (rule, is_bound) = (
                if objection.refuses { "refused" } else { "warning" },
                standing.is_bound(&at, objection, Part::Layers),
            );
            step(if objection.refuses && !is_bound { "exempt" } else { rule }, content::sentence(&told));
            if is_bound {
                step("advice", told.advice);
            } else if objection.refuses {
                step(
                    "advice",
                    "this account may push or scan here; one that may only pull is refused (try --as)".into(),
                );
            }
            is_refused |= is_bound;
        }
        if objections.is_empty() {
            step("gates", "the image passes".into());
        }
        if is_refused {
            why.allowed = false;
            why.steps.iter_mut().filter(|step| step.rule == "allowed").for_each(|step| step.rule = "rights");
        }
        Ok(())
    }
}
