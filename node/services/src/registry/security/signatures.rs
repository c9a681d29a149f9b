//! Checks the envelopes of one manifest against a project's signers, once. The outcome is kept in memory and, for pushed
//! content, on disk, until the signers change.

use std::sync::Arc;
use std::time::Duration;

use protocol::record::ScopeId;
use protocol::record::governed::{ScanVerdict, TrustEntry};
use protocol::{Descriptor, Digest, Manifest, Timestamp};
use serde::{Deserialize, Serialize};
use signatures::{Claim, Envelope, Rejection, RejectionKind, SignatureFormat, Signer, VexDismissal};

use super::facts::GuardedRepository;
use super::memo::Memo;
use super::rules::{ProjectRules, TrustedSigner, format_of_kind};
use crate::registry::{InternalFault, ManifestError, Registry};

/// The most envelopes of one manifest that are read. cosign appends, so these are the last ones.
const MAX_ENVELOPES: usize = 64;

/// Larger envelopes are attestations.
const MAX_SIGNATURE: u64 = 64 << 10;

/// How long a rejection for a date is believed: the clock may have been wrong.
const DATE_REJECTION: Duration = Duration::from_secs(600);

/// What a valid envelope states.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Statement {
    Signature,
    Verdict(Arc<ScanVerdict>),
    Vex(Vec<VexDismissal>),
    /// An attestation with this type of predicate.
    Other(String),
}

/// What one signer's entry makes of one envelope.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Check {
    Valid { statement: Statement, signed_by: String, until: Option<Timestamp> },
    Rejected(Rejection),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct CheckedEnvelope {
    pub(super) format: SignatureFormat,
    /// By the position of the signer in the rules: the valid checks, or else the most telling rejection.
    pub(super) checks: Vec<(usize, Check)>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct CheckedManifest {
    signers_hash: [u8; 32],
    checked: Timestamp,
    pub(super) envelopes: Vec<CheckedEnvelope>,
}

impl CheckedManifest {
    fn holds(&self, rules: &ProjectRules, now: Timestamp) -> bool {
        let is_dated = |(_, check): &(usize, Check)| matches!(check, Check::Rejected(why) if matches!(why.kind, RejectionKind::Expired | RejectionKind::NotYetValid));
        let is_recent = (self.checked..self.checked.plus(DATE_REJECTION)).contains(&now);
        self.signers_hash == rules.signers_hash
            && (is_recent || !self.envelopes.iter().flat_map(|envelope| &envelope.checks).any(is_dated))
    }
}

#[derive(Debug)]
pub(super) struct SignatureMemos {
    /// By project, manifest and subject.
    checked: Memo<(ScopeId, Digest, Digest), Arc<CheckedManifest>, { 8 << 20 }>,
    /// By fingerprint. `None`: the entry can't be read.
    signers: Memo<[u8; 32], Option<Arc<Signer>>, 256>,
    /// One envelope at a time.
    turn: Arc<tokio::sync::Semaphore>,
}

impl Default for SignatureMemos {
    fn default() -> Self {
        Self { checked: Memo::default(), signers: Memo::default(), turn: Arc::new(tokio::sync::Semaphore::new(1)) }
    }
}

/// The beginning of the names under which the outcomes of a manifest are stored; the subject follows.
pub(super) fn stored_name(scope: ScopeId, manifest: &Digest) -> String {
    format!("signature.{scope}.{manifest}.")
}

/// The layers of a manifest that are envelopes, each with its format and whether it is read.
fn envelopes_of<'m>(manifest: &'m Manifest, rules: &ProjectRules) -> Vec<(&'m Descriptor, SignatureFormat, bool)> {
    let most = if rules.reads_attestations() { signatures::MAX_ENVELOPE } else { MAX_SIGNATURE };
    let envelopes = manifest.layers().iter().rev().filter_map(move |layer| {
        let format = signatures::format_of(layer.media_type.as_str())?;
        let has_signer = rules.signers.iter().any(|signer| format_of_kind(signer.entry.kind) == format);
        Some((layer, format, has_signer && layer.size <= most))
    });
    envelopes.take(MAX_ENVELOPES).collect()
}

/// The envelopes that are read.
pub(super) fn envelopes_to_read<'m>(manifest: &'m Manifest, rules: &ProjectRules) -> Vec<&'m Descriptor> {
    envelopes_of(manifest, rules).into_iter().filter_map(|(layer, _, is_read)| is_read.then_some(layer)).collect()
}

fn statement(claim: Claim, subject: &Digest) -> Statement {
    let Claim::Attestation { predicate_type, predicate } = claim else { return Statement::Signature };
    if signatures::is_vex_predicate(&predicate_type) {
        return Statement::Vex(signatures::vex_dismissals(&predicate, subject));
    }
    let report = signatures::is_verdict_predicate(&predicate_type).then(|| scanners::attested_findings(&predicate));
    let Some(report) = report.flatten() else { return Statement::Other(predicate_type.chars().take(200).collect()) };
    let verdict = ScanVerdict {
        scanner: report.scanner.name.clone(),
        database: if report.database == Timestamp(0) { report.generated } else { report.database },
        scanned: report.generated,
        ..ScanVerdict::default()
    };
    // A statement does not say since when a finding is known, and each new one must not start a grace anew.
    Statement::Verdict(Arc::new(verdict.with_findings(report.verdict_findings(Timestamp(0)), None)))
}

fn check(
    envelope: &Envelope<'_>,
    subject: &Digest,
    signers: &[(usize, Arc<Signer>)],
    now: Timestamp,
) -> Vec<(usize, Check)> {
    let (mut valid, mut closest) = (Vec::new(), None::<(usize, Rejection)>);
    for (at, signer) in signers {
        match signatures::verify(envelope, subject, signer, now) {
            Ok(verified) => {
                let (statement, signed_by) = (statement(verified.claim, subject), verified.signed_by);
                valid.push((*at, Check::Valid { statement, signed_by, until: verified.valid_until }));
            }
            Err(why) if closest.as_ref().is_none_or(|(_, closest)| closest.kind < why.kind) => {
                closest = Some((*at, why))
            }
            Err(_) => {}
        }
    }
    if valid.is_empty() {
        valid.extend(closest.map(|(at, why)| (at, Check::Rejected(why))));
    }
    valid
}

impl Registry {
    fn parsed_signer(&self, signer: &TrustedSigner) -> Option<Arc<Signer>> {
        let parse = |entry: &TrustEntry| {
            let parsed = Signer::parse(entry);
            parsed.inspect_err(|why| tracing::warn!(entry = entry.name, %why, "a trust entry can't be used")).ok()
        };
        let memo = &self.security.signatures.signers;
        memo.get(&signer.fingerprint).unwrap_or_else(|| {
            let parsed = parse(&signer.entry).map(Arc::new);
            memo.put(signer.fingerprint, parsed.clone(), 1);
            parsed
        })
    }

    /// What the envelopes of a manifest say of `subject`; `None` while some of it is not at this site.
    pub(super) async fn checked_manifest(
        &self,
        at: &GuardedRepository,
        digest: &Digest,
        subject: &Digest,
    ) -> Result<Option<Arc<CheckedManifest>>, ManifestError> {
        let (rules, memo, now) = (&at.rules, &self.security.signatures.checked, self.clock.now());
        let key = (rules.scope, *digest, *subject);
        if let Some(known) = memo.get(&key).filter(|known| known.holds(rules, now)) {
            return Ok(Some(known));
        }
        let (meta, name) = (self.store.meta(), format!("{}{subject}", stored_name(rules.scope, digest)));
        let stored = meta.local(name.clone()).await.map_err(InternalFault::from)?.unwrap_or_default();
        let (checked, size) = match postcard::from_bytes::<CheckedManifest>(&stored) {
            Ok(checked) if checked.holds(rules, now) => (checked, stored.len()),
            Ok(_) | Err(_) => {
                let Some(envelopes) = self.check_envelopes(at, digest, subject).await? else { return Ok(None) };
                let checked = CheckedManifest { signers_hash: rules.signers_hash, checked: now, envelopes };
                let bytes = postcard::to_stdvec(&checked).unwrap_or_default();
                let size = bytes.len();
                // No record tells when a cached signature is gone, so nothing would remove its row.
                if at.proxy.is_none()
                    && checked.envelopes.iter().any(|envelope| !envelope.checks.is_empty())
                    && let Err(why) = meta.put_locals(vec![(name, Some(bytes))]).await
                {
                    tracing::debug!(%why, "the check of a signature is kept in memory only");
                }
                (checked, size)
            }
        };
        let checked = Arc::new(checked);
        memo.put(key, Arc::clone(&checked), 256 + 4 * size);
        Ok(Some(checked))
    }

    async fn check_envelopes(
        &self,
        at: &GuardedRepository,
        digest: &Digest,
        subject: &Digest,
    ) -> Result<Option<Vec<CheckedEnvelope>>, ManifestError> {
        let Some(manifest) = self.manifest_here(&at.repository, digest).await? else { return Ok(None) };
        let (names, mut envelopes) = (self.names_of(&at.repository), Vec::new());
        for layer in envelopes_to_read(&manifest, &at.rules) {
            if !self.is_stored(&names, &layer.digest).await? {
                return Ok(None);
            }
        }
        for (layer, format, is_read) in envelopes_of(&manifest, &at.rules) {
            let mut checks = Vec::new();
            if is_read {
                let turn = Arc::clone(&self.security.signatures.turn).acquire_owned().await.ok();
                let bytes = self.store.read_whole(&layer.digest, layer.size, &self.scope).await?;
                let Some(bytes) = bytes else { return Ok(None) };
                let (registry, rules, layer, subject) = (self.clone(), Arc::clone(&at.rules), layer.clone(), *subject);
                let work = move || {
                    let _turn = turn;
                    let signers =
                        rules.signers.iter().enumerate().filter(|(_, it)| format_of_kind(it.entry.kind) == format);
                    let signers: Vec<_> =
                        signers.filter_map(|(at, it)| Some((at, registry.parsed_signer(it)?))).collect();
                    let envelope = Envelope {
                        media_type: layer.media_type.as_str(),
                        annotations: &layer.annotations,
                        bytes: &bytes,
                    };
                    check(&envelope, &subject, &signers, registry.clock.now())
                };
                checks = self.scope.run_blocking("verify a signature", work).await.map_err(InternalFault::from)?;
            }
            envelopes.push(CheckedEnvelope { format, checks });
        }
        Ok(Some(envelopes))
    }
}
