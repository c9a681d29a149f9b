//! The gates' answer to a pull that nobody has made yet, by an account that may only pull.

use content::ManifestError;
use protocol::record::ScopeId;
use protocol::{Digest, RepositoryName};

use crate::admit::EVIDENCE_WAIT;
use crate::evaluate::Question;
use crate::facts::GuardedRepository;
use crate::{Gates, format};

impl Gates {
    /// The reason for refusing a stored manifest, by the signatures and scan results that are here. Nothing is fetched.
    pub async fn refusal_here(
        &self,
        scope: ScopeId,
        repository: &RepositoryName,
        manifest: &Digest,
    ) -> Result<Option<String>, ManifestError> {
        let Some(rules) = self.guarding_rules(scope) else { return Ok(None) };
        let at = GuardedRepository::new(rules, repository, self.cache.proxied(repository));
        let facts = self.facts(&at, manifest, None).await?.ok_or(ManifestError::Unknown)?;
        let objections = self.evaluate(&at, &facts, Question::Pull).await?;
        let refusing = objections.iter().find(|objection| objection.refuses);
        Ok(refusing.map(|objection| content::sentence(&format::objection(&at, &facts, objection, self.clock.now()))))
    }

    /// Fetches the signatures and requests the scans that a pull of a stored manifest would wait for.
    pub async fn prepare_pull(
        &self,
        scope: ScopeId,
        repository: &RepositoryName,
        manifest: &Digest,
    ) -> Result<(), ManifestError> {
        let Some(rules) = self.guarding_rules(scope) else { return Ok(()) };
        let at = GuardedRepository::new(rules, repository, self.cache.proxied(repository));
        let facts = self.facts(&at, manifest, None).await?.ok_or(ManifestError::Unknown)?;
        let objections = self.evaluate(&at, &facts, Question::Pull).await?;
        if facts.denied.is_none() && !objections.is_empty() {
            self.try_evidence(&at, &facts, EVIDENCE_WAIT).await;
            self.ask_for_verdicts(&at, &objections);
        }
        Ok(())
    }
}
