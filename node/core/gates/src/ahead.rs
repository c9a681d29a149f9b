//! The gates' answer to a pull that nobody has made yet, by an account that may only pull.

use content::{ImageParts, ManifestError, PartRole};
use protocol::record::ScopeId;
use protocol::{Digest, RepositoryName};

use crate::admit::EVIDENCE_WAIT;
use crate::evaluate::Question;
use crate::facts::GuardedRepository;
use crate::{Gates, format};

/// The permanence of a refusal, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RefusalKind {
    /// A manifest or a signature is not at this site, so the image may pass elsewhere.
    Unchecked,
    /// It only lacks a signature or a verdict.
    LacksEvidence,
    /// It is blocked, or has failed its scan.
    Final,
}

/// The gravest refusal of an image.
#[derive(Clone, Debug)]
pub struct Refusal {
    /// Its permanence.
    pub kind: RefusalKind,
    /// The sentence that a client gets.
    pub reason: String,
}

/// The signatures that count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvidenceSource {
    /// Those that are here.
    Local,
    /// Also those that other sites or the upstream deliver in time.
    Remote,
}

impl Gates {
    /// The scope of a repository's project, if a gate or a block can apply there.
    #[must_use]
    pub fn guarded_scope(&self, name: &RepositoryName) -> Option<ScopeId> {
        let scope = self.model.read(|snapshot| Some(snapshot.project(&name.project())?.scope))?;
        self.guarding_rules(scope).map(|_| scope)
    }

    /// The refusal of any of the parts that a pull requests.
    #[base::boxed]
    pub async fn refusal_of(
        &self,
        name: &RepositoryName,
        image: &ImageParts,
        source: EvidenceSource,
    ) -> Result<Option<Refusal>, ManifestError> {
        let Some(rules) = self.guarded_scope(name).and_then(|scope| self.guarding_rules(scope)) else {
            return Ok(None);
        };
        let (at, mut all) = (GuardedRepository::new(rules, name, self.cache.proxied(name)), Vec::new());
        for part in image.parts.iter().filter(|part| part.is_judged()) {
            if let Some((reason, _)) = format::denial(&at.rules, &part.digest) {
                return Ok(Some(Refusal { kind: RefusalKind::Final, reason }));
            } else if part.is_manifest && (part.is_here || part.role == PartRole::Runtime) {
                all.extend(self.refusal_of_manifest(&at, &part.digest, source).await?);
            }
        }
        Ok(all.into_iter().rev().max_by_key(|refusal| refusal.kind))
    }

    async fn refusal_of_manifest(
        &self,
        at: &GuardedRepository,
        digest: &Digest,
        mut source: EvidenceSource,
    ) -> Result<Option<Refusal>, ManifestError> {
        while let Some(facts) = self.facts(at, digest, None).await? {
            let objections = self.evaluate(at, &facts, Question::Pull).await?;
            let refusing = objections.iter().rev().filter(|objection| objection.refuses);
            let Some(gravest) = refusing.max_by_key(|objection| !objection.lacks_evidence()) else { return Ok(None) };
            let kind = if !gravest.lacks_evidence() {
                RefusalKind::Final
            } else if std::mem::replace(&mut source, EvidenceSource::Local) == EvidenceSource::Remote {
                self.try_evidence(at, &facts, EVIDENCE_WAIT).await;
                continue;
            } else if facts.attachments.iter().any(|attachment| attachment.checked.is_none()) {
                RefusalKind::Unchecked
            } else {
                RefusalKind::LacksEvidence
            };
            return Ok(Some(Refusal {
                kind,
                reason: content::sentence(&format::objection(at, &facts, gravest, self.clock.now())),
            }));
        }
        let reason = "its gates can't be checked, because this site lacks one of its manifests".to_owned();
        Ok(at.is_enforced().then_some(Refusal { kind: RefusalKind::Unchecked, reason }))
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
