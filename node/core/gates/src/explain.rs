//! The part of `why denied` and `why pull` that covers gates and denials.

use auth::policy::{Permit, PullRight, Step};
use content::ManifestError;
use protocol::record::ScopeId;
use protocol::{Reference, RepositoryName};

use crate::admit::Part;
use crate::evaluate::Objection;
use crate::facts::GuardedRepository;
use crate::report::MAX_TOLD;
use crate::{Gates, format};

impl Gates {
    /// Whether an enforced gate applies to a repository.
    #[must_use]
    pub fn has_enforced_gate(&self, scope: ScopeId, repository: &RepositoryName) -> bool {
        let at =
            self.guarding_rules(scope).map(|it| GuardedRepository::new(it, repository, self.cache.proxied(repository)));
        at.is_some_and(|at| at.is_enforced())
    }

    /// Adds the objections to any platform of an image to `steps`, and fails if one binds the permit's holder.
    pub async fn rehearse_pull(
        &self,
        permit: &Permit<PullRight>,
        reference: &Reference,
        steps: &mut Vec<Step>,
    ) -> Result<(), ManifestError> {
        let Some(at) = self.guarded(permit) else { return Ok(()) };
        let mut step = |rule, outcome| steps.push(Step { rule, outcome });
        let (facts, mut objections) = self.examine(&at, permit, reference).await?;
        let exemption = self.standing(&at, permit.exempt_as());
        // A runtime requests the manifest, and then the layers.
        let is_bound = |objection: &Objection| {
            [Part::ManifestToRun, Part::Layers].into_iter().any(|part| exemption.is_bound(&at, objection, part))
        };
        for objection in objections.iter().take(MAX_TOLD) {
            let told = format::objection(&at, &facts, objection, self.clock.now());
            if is_bound(objection) {
                step("refused", content::sentence(&told));
                step("advice", told.advice);
            } else if objection.refuses {
                step("exempt", content::sentence(&told));
                step(
                    "advice",
                    "this account may push or scan here; one that may only pull is refused (try --as)".into(),
                );
            } else {
                step("warning", content::sentence(&told));
            }
        }
        let excepted = self.excepted(&at, &facts, &objections).await?;
        for lifted in &excepted {
            step("exception", format!("the gate {} lets it pass although {}", lifted.gate, lifted.message));
        }
        if objections.is_empty() && excepted.is_empty() {
            step("gates", "the image passes".into());
        }
        objections.retain(is_bound);
        if objections.is_empty() { Ok(()) } else { Err(self.refusal(&at, &facts, &objections).into()) }
    }
}
