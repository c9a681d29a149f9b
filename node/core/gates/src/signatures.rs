//! Checks the envelopes of one manifest against a project's signers, once. The outcome is kept in memory and, for pushed
//! content, on disk, until the signers change.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use base::workers::slots::{Tenant, WorkLimits, WorkSlots};
use content::ManifestError;
use protocol::record::ScopeId;
use protocol::record::governed::{ScanVerdict, TrustEntry};
use protocol::{Descriptor, Digest, Manifest, RepositoryName, Timestamp};
use serde::{Deserialize, Serialize};
use signatures::{Claim, Envelope, Rejection, RejectionKind, SignatureFormat, Signer, Verified, VexDismissal};
use storage::local_table;
use transfer::FetchError;

use crate::Gates;
use crate::facts::GuardedRepository;
use crate::memo::Memo;
use crate::rules::{ProjectRules, TrustedSigner, format_of_kind};

/// The most envelopes of one manifest that are read. cosign appends, so these are the last ones.
const MAX_ENVELOPES: usize = 64;

/// Larger envelopes are attestations.
const MAX_SIGNATURE: u64 = 64 << 10;

/// The most bytes of scan results and VEX statements kept for one manifest; later ones are ignored.
const MAX_STATED: usize = 512 << 10;

/// Larger outcomes stay in memory only: a small manifest can name large envelopes that its project has already paid for.
const MAX_STORED: usize = 128 << 10;

/// The cache lifetime of a rejection based on a date, because the clock may have been wrong.
const DATE_REJECTION: Duration = Duration::from_secs(600);

/// The statement of a valid envelope.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Statement {
    Signature,
    Verdict(Arc<ScanVerdict>),
    /// In the order of their vulnerabilities, which are in upper case.
    Vex(Vec<VexDismissal>),
    /// An attestation with this type of predicate.
    Other(String),
}

/// The result of checking one envelope against one signer's entry.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Check {
    Valid { signed_by: String, until: Option<Timestamp> },
    Rejected(Rejection),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct CheckedEnvelope {
    pub(super) format: SignatureFormat,
    /// Its statement, if a check is valid. An unverified attestation has an empty [`Statement::Other`].
    pub(super) statement: Option<Statement>,
    /// By the position of the signer in the rules: the valid checks, or else the most informative rejection.
    pub(super) checks: Vec<(usize, Check)>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct CheckedManifest {
    signers_hash: [u8; 32],
    checked: Timestamp,
    pub(super) envelopes: Vec<CheckedEnvelope>,
    /// Its approximate size in memory, in bytes.
    #[serde(skip)]
    pub(super) weight: usize,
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
    /// By project, manifest and hash of the signers: the envelopes to read, with their sizes. A manifest whose
    /// envelopes are missing is looked up at every pull.
    needed: Memo<(ScopeId, Digest, [u8; 32]), NeededEnvelopes, { 2 << 20 }>,
    /// Verification slots, by project.
    turns: WorkSlots,
}

type NeededEnvelopes = Arc<[(Digest, u64)]>;

impl Default for SignatureMemos {
    fn default() -> Self {
        let turns = WorkSlots::new(WorkLimits::for_pulls(2, 1));
        Self { checked: Memo::default(), signers: Memo::default(), needed: Memo::default(), turns }
    }
}

local_table!(pub(super) CHECKS: CheckedManifest = "signature.", POSTCARD, Discard);

/// The prefix of the names under which the outcomes of a manifest are stored; the subject follows.
pub(super) fn stored_name(scope: ScopeId, manifest: &Digest) -> String {
    format!("{scope}.{manifest}.")
}

/// Whether an envelope is an attestation; `None` if only its payload can tell.
fn is_attestation_unread(manifest: &Manifest, layer: &Descriptor) -> Option<bool> {
    let (kind, is_large) = (layer.media_type.as_str(), layer.size > MAX_SIGNATURE);
    let is_declared = signatures::is_attestation(kind, manifest.annotations());
    if signatures::is_bundle(kind) { (is_declared || is_large).then_some(true) } else { Some(is_declared) }
}

/// The layers of a manifest that are envelopes, each with its format and whether it is read.
fn envelopes_of<'m>(manifest: &'m Manifest, rules: &ProjectRules) -> Vec<(&'m Descriptor, SignatureFormat, bool)> {
    let most = if rules.reads_attestations() { signatures::MAX_ENVELOPE } else { MAX_SIGNATURE };
    let envelopes = manifest.layers().iter().rev().filter_map(move |layer| {
        let format = signatures::format_of(layer.media_type.as_str())?;
        let has_signer = rules.signers.iter().any(|signer| format_of_kind(signer.entry.kind) == format);
        Some((layer, format, has_signer && layer.size <= most || is_attestation_unread(manifest, layer).is_none()))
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
        let mut dismissals = signatures::vex_dismissals(&predicate, subject);
        dismissals.iter_mut().for_each(|one| one.vulnerability.make_ascii_uppercase());
        dismissals.sort_unstable_by(|one, other| one.vulnerability.cmp(&other.vulnerability));
        return Statement::Vex(dismissals);
    }
    let report = signatures::is_verdict_predicate(&predicate_type).then(|| scanners::attested_findings(&predicate));
    let Some(report) = report.flatten() else { return Statement::Other(predicate_type.chars().take(200).collect()) };
    let verdict = ScanVerdict {
        scanner: report.scanner.name.clone(),
        database: if report.database == Timestamp(0) { report.generated } else { report.database },
        scanned: report.generated,
        gaps: report.gaps.clone(),
        ..ScanVerdict::default()
    };
    // A statement does not say since when a finding is known, and each new one must not restart the grace period.
    Statement::Verdict(Arc::new(verdict.with_findings(report.verdict_findings(Timestamp(0)), None)))
}

impl CheckedEnvelope {
    pub(super) const fn is_attestation(&self) -> bool {
        !matches!(self.statement, None | Some(Statement::Signature))
    }

    /// Adds the outcome for the signer at a position in the rules.
    fn add(&mut self, signer: usize, outcome: Result<Verified, Rejection>, subject: &Digest) {
        match outcome {
            Ok(Verified { claim, signed_by, valid_until }) => {
                if self.statement.is_none() {
                    self.statement = Some(statement(claim, subject));
                    self.checks.clear();
                }
                self.checks.push((signer, Check::Valid { signed_by, until: valid_until }));
            }
            Err(why) => {
                let is_closer =
                    |(_, check): &(usize, Check)| matches!(check, Check::Rejected(it) if it.kind < why.kind);
                if self.checks.iter().all(is_closer) {
                    self.checks = vec![(signer, Check::Rejected(why))];
                }
            }
        }
    }
}

impl Gates {
    fn parsed_signer(&self, signer: &TrustedSigner) -> Option<Arc<Signer>> {
        let parse = |entry: &TrustEntry| {
            let parsed = Signer::parse(entry);
            parsed.inspect_err(|why| tracing::warn!(entry = entry.name, %why, "a signer can't be used")).ok()
        };
        let memo = &self.state.signatures.signers;
        memo.get(&signer.fingerprint).unwrap_or_else(|| {
            let parsed = parse(&signer.entry).map(Arc::new);
            memo.put(signer.fingerprint, parsed.clone(), 1);
            parsed
        })
    }

    /// Checks the envelopes of a manifest for `subject`; `None` while some content is not at this site.
    pub(super) async fn checked_manifest(
        &self,
        at: &GuardedRepository,
        digest: &Digest,
        subject: &Digest,
    ) -> Result<Option<Arc<CheckedManifest>>, ManifestError> {
        let (rules, memo, now) = (&at.rules, &self.state.signatures.checked, self.clock.now());
        let key = (rules.scope, *digest, *subject);
        if let Some(known) = memo.get(&key).filter(|known| known.holds(rules, now)) {
            return Ok(Some(known));
        }
        let (meta, name) = (self.store.meta(), format!("{}{subject}", stored_name(rules.scope, digest)));
        let size = |checked: &CheckedManifest| (CHECKS.codec.encode)(checked).len();
        let mut checked = match CHECKS.get(meta, &name)? {
            Some(checked) if checked.holds(rules, now) => checked,
            Some(_) | None => {
                let Some(envelopes) = self.check_envelopes(at, digest, subject).await? else { return Ok(None) };
                let checked = CheckedManifest { signers_hash: rules.signers_hash, checked: now, envelopes, weight: 0 };
                // No record signals that a cached signature is gone, so nothing would remove its row.
                if at.proxy.is_none()
                    && size(&checked) <= MAX_STORED
                    && checked.envelopes.iter().any(|envelope| !envelope.checks.is_empty())
                    && let Err(why) = CHECKS.put(meta, name, &checked).await
                {
                    tracing::debug!(%why, "the check of a signature is kept in memory only");
                }
                checked
            }
        };
        checked.weight = 256 + 4 * size(&checked);
        let checked = Arc::new(checked);
        memo.put(key, Arc::clone(&checked), checked.weight);
        Ok(Some(checked))
    }

    /// The envelopes of a manifest that are read, with their sizes; `None` if it is not at this site.
    pub(super) async fn needed_envelopes(
        &self,
        at: &GuardedRepository,
        digest: &Digest,
    ) -> Result<Option<NeededEnvelopes>, ManifestError> {
        let (memo, key) = (&self.state.signatures.needed, (at.rules.scope, *digest, at.rules.signers_hash));
        if let Some(known) = memo.get(&key) {
            return Ok(Some(known));
        }
        let Some(manifest) = self.manifest_here(&at.repository, digest).await? else { return Ok(None) };
        let read = envelopes_to_read(&manifest, &at.rules);
        let needed: NeededEnvelopes = read.iter().map(|layer| (layer.digest, layer.size)).collect();
        memo.put(key, Arc::clone(&needed), 256 + size_of_val(&*needed));
        Ok(Some(needed))
    }

    async fn check_envelopes(
        &self,
        at: &GuardedRepository,
        digest: &Digest,
        subject: &Digest,
    ) -> Result<Option<Vec<CheckedEnvelope>>, ManifestError> {
        let Some(needed) = self.needed_envelopes(at, digest).await? else { return Ok(None) };
        let names = self.content.names_of(&at.repository);
        for (envelope, _) in needed.iter() {
            if !self.content.is_stored(&names, envelope)? {
                return Ok(None);
            }
        }
        let Some(manifest) = self.manifest_here(&at.repository, digest).await? else { return Ok(None) };
        let (mut envelopes, mut attestations, mut stated) = (Vec::new(), BTreeSet::new(), 0);
        for (layer, format, is_read) in envelopes_of(&manifest, &at.rules) {
            // cosign's signatures of one payload differ only in their annotations.
            if layer.size > MAX_SIGNATURE && !attestations.insert(layer.digest) {
                continue;
            }
            let signers = at.rules.signers.iter().enumerate();
            let signers = signers.filter(|(_, it)| is_read && format_of_kind(it.entry.kind) == format);
            let signers: Vec<_> = signers.map(|(at, _)| at).collect();
            let mut checked = CheckedEnvelope { format, statement: None, checks: Vec::new() };
            // Each key hashes a large envelope anew, so other projects get a turn after each signer.
            for some in signers.chunks(if layer.size > MAX_SIGNATURE { 1 } else { 8 }) {
                let Some(more) = self.check_in_turn(at, layer, *subject, some.to_vec(), checked).await? else {
                    return Ok(None);
                };
                checked = more;
            }
            if let Some(large @ (Statement::Verdict(_) | Statement::Vex(_))) = &mut checked.statement {
                stated += postcard::to_stdvec(large).map_or(0, |bytes| bytes.len());
                if stated > MAX_STATED {
                    *large = Statement::Other("one too many for its manifest".into());
                }
            }
            if checked.statement.is_none() {
                let Some(attests) = self.is_attestation(&at.repository, &manifest, layer).await? else {
                    return Ok(None);
                };
                checked.statement = attests.then(|| Statement::Other(String::new()));
            }
            envelopes.push(checked);
        }
        Ok(Some(envelopes))
    }

    /// Whether a layer is an attestation, before any key is tried; `None` if that takes bytes which are not here.
    pub async fn is_attestation(
        &self,
        name: &RepositoryName,
        manifest: &Manifest,
        layer: &Descriptor,
    ) -> Result<Option<bool>, ManifestError> {
        let unread = is_attestation_unread(manifest, layer);
        if unread.is_some() || !self.content.is_stored(&self.content.names_of(name), &layer.digest)? {
            return Ok(unread);
        }
        Ok(self
            .store
            .read_whole(&layer.digest, layer.size, &self.scope)
            .await?
            .map(|it| signatures::bundle_attests(&it)))
    }

    /// Adds the checks of some signers; `None` if the envelope is gone.
    async fn check_in_turn(
        &self,
        at: &GuardedRepository,
        layer: &Descriptor,
        subject: Digest,
        signers: Vec<usize>,
        mut checked: CheckedEnvelope,
    ) -> Result<Option<CheckedEnvelope>, ManifestError> {
        let turn = self.state.signatures.turns.take(Tenant::Project(at.rules.scope)).await;
        let turn = turn.map_err(|full| FetchError::Unreachable(full.to_string()))?;
        let Some(bytes) = self.store.read_whole(&layer.digest, layer.size, &self.scope).await? else { return Ok(None) };
        let (gates, rules, layer) = (self.clone(), Arc::clone(&at.rules), layer.clone());
        let work = move || {
            let (_turn, media_type) = (turn, layer.media_type.as_str());
            let envelope = Envelope { media_type, annotations: &layer.annotations, bytes: &bytes };
            for at in signers {
                if let Some(signer) = rules.signers.get(at).and_then(|signer| gates.parsed_signer(signer)) {
                    checked.add(at, signatures::verify(&envelope, &subject, &signer, gates.clock.now()), &subject);
                }
            }
            checked
        };
        Ok(Some(self.scope.run_blocking("verify a signature", work).await?))
    }
}
