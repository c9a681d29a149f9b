//! Compares the facts of an image with the rules of its project. No state: this runs at every pull.

use content::ManifestError;
use protocol::pull_gate::{GateObjection, ImageFacts, ScanKnowledge, objections};
use protocol::record::governed::{Finding, GateMode, TrustPurpose};
use protocol::{Digest, Timestamp};

use crate::Gates;
use crate::content::ContentClass;
use crate::facts::{GuardedRepository, ManifestFacts};
use crate::rules::{AppliedGate, GateOrigin, ProjectRules, TrustedSigner, format_of_kind};
use crate::signatures::{Check, Statement};

/// The most children of an index that are examined for a pull of the index, and for other questions.
const CHILDREN_AT_PULL: usize = 64;
const MAX_CHILDREN: usize = 1024;

/// The kind of evaluation of an image.
#[derive(Clone, Copy, Debug)]
pub(super) enum Question<'a> {
    /// Whether it may be pulled. An index may if any of its platforms may.
    Pull,
    /// Whether all of it may be pulled.
    Whole,
    /// Like `Whole`, as if there were no exceptions.
    Unexcepted,
    /// Like `Whole`, as if all gates were enforced, or only the one of this name.
    DryRun(Option<&'a str>),
}

impl Question<'_> {
    /// Returns a gate's effective mode.
    pub(super) fn mode_of(self, applied: &AppliedGate) -> GateMode {
        match self {
            Self::Pull | Self::Whole | Self::Unexcepted => applied.gate.mode,
            Self::DryRun(Some(only)) if only != applied.gate.name => GateMode::Off,
            Self::DryRun(_) => GateMode::Enforce,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// This digest is denied.
    Denied(Digest),
    /// The gate at this position objects.
    Gate(usize, GateObjection),
    /// Harbor's switch at this position found a signature, and no trust entry could verify it.
    Unverified(usize),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Objection {
    /// The manifest that it concerns.
    pub(super) image: Digest,
    pub(super) cause: Cause,
    /// Whether it refuses the pull. Otherwise it is a warning.
    pub(super) refuses: bool,
}

impl Objection {
    pub(super) fn gate<'r>(&self, rules: &'r ProjectRules) -> Option<&'r AppliedGate> {
        match self.cause {
            Cause::Denied(_) => None,
            Cause::Gate(at, _) | Cause::Unverified(at) => rules.gates.get(at),
        }
    }

    /// Whether a signature or a verdict that is yet to come can lift it.
    pub(super) const fn lacks_evidence(&self) -> bool {
        matches!(self.cause, Cause::Gate(_, GateObjection::Unsigned | GateObjection::Unscanned))
    }

    /// Whether both say that one gate's rule is broken, by whatever findings.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        match (&self.cause, &other.cause) {
            (Cause::Gate(gate, rule), Cause::Gate(other_gate, other_rule)) => {
                gate == other_gate && std::mem::discriminant(rule) == std::mem::discriminant(other_rule)
            }
            (one, other) => one == other,
        }
    }

    const fn is_of_scan(&self) -> bool {
        !matches!(
            self.cause,
            Cause::Gate(_, GateObjection::Unsigned | GateObjection::Unreadable) | Cause::Unverified(_)
        )
    }
}

impl ManifestFacts {
    /// The statements about it, each with its subject and the signers for whom it is valid.
    fn statements<'a>(
        &'a self,
        rules: &'a ProjectRules,
        now: Timestamp,
    ) -> impl Iterator<Item = (impl Iterator<Item = &'a TrustedSigner>, &'a Statement, &'a Digest)> {
        self.attachments.iter().flat_map(move |attachment| {
            let envelopes = attachment.checked.iter().flat_map(|checked| &checked.envelopes);
            envelopes.filter_map(move |envelope| {
                let signers = envelope.checks.iter().filter_map(move |(signer, check)| match check {
                    Check::Valid { until, .. } if until.is_none_or(|until| now < until) => rules.signers.get(*signer),
                    Check::Valid { .. } | Check::Rejected(_) => None,
                });
                Some((signers, envelope.statement.as_ref()?, &attachment.subject))
            })
        })
    }

    /// Whether it is signed as a gate requires, and whether that rests on a signature that nothing could verify.
    fn is_signed(&self, rules: &ProjectRules, applied: &AppliedGate, now: Timestamp) -> (bool, bool) {
        let format = if let GateOrigin::ContentTrust(format) = applied.origin { Some(format) } else { None };
        let is_named = |signer: &TrustedSigner| match format {
            Some(format) => format_of_kind(signer.entry.kind) == format,
            None => applied.gate.signed.contains(&signer.entry.name),
        };
        // Harbor's meaning, until there is a trust entry: a signature is attached.
        if format.is_some() && !rules.signers.iter().any(is_named) {
            let checked = self.attachments.iter().flat_map(|attachment| &attachment.checked);
            let mut envelopes = checked.flat_map(|checked| &checked.envelopes);
            let is_attached = envelopes.any(|it| Some(it.format) == format && !it.is_attestation());
            return (is_attached, is_attached);
        }
        let is_signed = self.statements(rules, now).any(|(mut signers, statement, _)| {
            matches!(statement, Statement::Signature)
                && signers.any(|it| applied.trusts(it, TrustPurpose::Image) && is_named(it))
        });
        (is_signed, false)
    }

    /// The mesh's own verdict, or else the newest that a trusted signer attests.
    fn scan<'a>(&'a self, rules: &'a ProjectRules, applied: &AppliedGate, now: Timestamp) -> ScanKnowledge<'a> {
        if self.class != ContentClass::Image {
            return ScanKnowledge::NotScannable;
        }
        let sites = &applied.gate.scanned_at;
        if let Some(own) = self.verdicts.iter().find(|one| sites.is_empty() || sites.contains(&one.site)) {
            return ScanKnowledge::Known(&own.verdict, own.database);
        }
        let attested = self.statements(rules, now).filter_map(|(mut signers, statement, subject)| {
            let Statement::Verdict(verdict) = statement else { return None };
            // A scan of an index is that of one platform.
            (*subject == self.digests[0] && signers.any(|it| applied.trusts(it, TrustPurpose::Verdict)))
                .then_some(verdict)
        });
        let newest = attested.max_by_key(|verdict| verdict.scanned);
        let unknown = self.unscannable.map_or(ScanKnowledge::Unknown, ScanKnowledge::Unscannable);
        newest.map_or(unknown, |verdict| ScanKnowledge::Known(verdict, verdict.database))
    }

    fn is_dismissed(&self, rules: &ProjectRules, applied: &AppliedGate, finding: &Finding, now: Timestamp) -> bool {
        let id = finding.id.to_ascii_uppercase();
        if matches!(&applied.origin, GateOrigin::PreventVulnerable(ids, ends) if now < *ends && ids.contains(&id)) {
            return true;
        }
        self.statements(rules, now).any(|(mut signers, statement, _)| {
            let Statement::Vex(all) = statement else { return false };
            let first = all.partition_point(|it| it.vulnerability < id);
            let mut of_it = all.iter().skip(first).take_while(|it| it.vulnerability == id);
            of_it.any(|it| it.covers(&finding.package, &finding.version))
                && signers.any(|it| applied.trusts(it, TrustPurpose::Vex))
        })
    }

    /// The objections to this manifest alone.
    pub(super) fn objections(&self, rules: &ProjectRules, question: Question<'_>, now: Timestamp) -> Vec<Objection> {
        let image = self.digests[0];
        let denial = self.denied.map(|digest| Objection { image, cause: Cause::Denied(digest), refuses: true });
        let mut found: Vec<_> = denial.into_iter().collect();
        for (at, applied) in self.gates.iter().filter_map(|at| Some((*at, rules.gates.get(*at)?))) {
            let (gate, mode) = (&applied.gate, question.mode_of(applied));
            if mode == GateMode::Off {
                continue;
            }
            let (signed, is_unverified) =
                if gate.signed.is_empty() { (false, false) } else { self.is_signed(rules, applied, now) };
            let exceptions = self.exceptions.iter().filter_map(|at| rules.exceptions.get(*at));
            let exceptions: Vec<_> = exceptions.filter(|exception| exception.floor || !applied.is_floor()).collect();
            let facts = ImageFacts {
                digests: &self.digests,
                signed,
                scan: self.scan(rules, applied, now),
                exceptions: if matches!(question, Question::Unexcepted) { &[] } else { &exceptions },
                is_dismissed: &|finding| self.is_dismissed(rules, applied, finding, now),
            };
            // Harbor serves an image whose distribution its scanner does not know.
            let only_warns = |it: &GateObjection| applied.is_switch() && matches!(it, GateObjection::Unjudged(_));
            found.extend(objections(gate, &facts, now).into_iter().map(|objection| Objection {
                image,
                refuses: mode == GateMode::Enforce && objection.refuses(gate) && !only_warns(&objection),
                cause: Cause::Gate(at, objection),
            }));
            found.extend(is_unverified.then_some(Objection { image, cause: Cause::Unverified(at), refuses: false }));
        }
        found
    }
}

impl Gates {
    /// The objections to a manifest, and to its platforms if it is an index. Those that refuse come first.
    pub(super) async fn evaluate(
        &self,
        at: &GuardedRepository,
        facts: &ManifestFacts,
        question: Question<'_>,
    ) -> Result<Vec<Objection>, ManifestError> {
        let mut found = facts.objections(&at.rules, question, self.clock.now());
        if facts.class == ContentClass::Index {
            match question {
                Question::Pull => found.extend(self.objections_to_all_platforms(at, facts).await?),
                Question::Whole | Question::Unexcepted | Question::DryRun(_) => {
                    Box::pin(self.add_objections_to_any_platform(at, facts, question, &mut found)).await?;
                }
            }
        }
        found.sort_by_key(|objection| !objection.refuses);
        Ok(found)
    }

    /// A runtime that has the layers requests only the index. So an index is refused if each of its images is.
    async fn objections_to_all_platforms(
        &self,
        at: &GuardedRepository,
        index: &ManifestFacts,
    ) -> Result<Vec<Objection>, ManifestError> {
        let mut first = Vec::new();
        let scans = index.gates.iter().any(|gate| at.rules.gates[*gate].gate.severity.is_some());
        if index.children.len() > CHILDREN_AT_PULL || index.denied.is_some() || (!scans && at.rules.denied.is_empty()) {
            return Ok(first);
        }
        for child in &index.children {
            let Some(facts) = self.facts(at, child, None).await? else { return Ok(Vec::new()) };
            if facts.class == ContentClass::Evidence {
                continue;
            }
            let mut found = facts.objections(&at.rules, Question::Pull, self.clock.now());
            found.retain(|objection| objection.refuses && objection.is_of_scan());
            if found.is_empty() {
                return Ok(found);
            } else if first.is_empty() {
                first = found;
            }
        }
        Ok(first)
    }

    /// A child that is not here is left out: the caller fetches first.
    async fn add_objections_to_any_platform(
        &self,
        at: &GuardedRepository,
        index: &ManifestFacts,
        question: Question<'_>,
        found: &mut Vec<Objection>,
    ) -> Result<(), ManifestError> {
        let (mut all, mut next) = (index.children.clone(), 0);
        while let Some(child) = all.get(next).copied().filter(|_| next < MAX_CHILDREN) {
            next += 1;
            base::workers::yield_now().await;
            let Some(facts) = self.facts(at, &child, None).await? else { continue };
            all.extend(facts.children.iter().take(MAX_CHILDREN.saturating_sub(all.len())));
            for objection in facts.objections(&at.rules, question, self.clock.now()) {
                if found.iter().all(|known| known.cause != objection.cause) {
                    found.push(objection);
                }
            }
        }
        Ok(())
    }
}
