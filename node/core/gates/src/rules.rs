//! The pull rules of one project, read from the model: gates, Harbor's switches, exceptions, signers, denials.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use model::{ModelSnapshot, ProjectEntry, StoredItem};
use protocol::record::governed::{GateException, GateMode, PullGate, Severity, TrustEntry, TrustKind, TrustPurpose};
use protocol::record::{RecordKind, ScopeId};
use protocol::{Digest, ProjectName, Timestamp};
use serde::{Deserialize, Serialize};
use signatures::SignatureFormat;

use crate::Gates;
use crate::memo::Memo;

/// Harbor's switches that require a signature, each with its format.
pub(crate) const CONTENT_TRUST: [(&str, SignatureFormat); 2] =
    [("enable_content_trust_cosign", SignatureFormat::Cosign), ("enable_content_trust", SignatureFormat::Notation)];

/// Harbor's switch against vulnerable images.
const PREVENT_VULNERABLE: &str = "prevent_vul";

/// The name of Harbor's allowlist of the system among the settings of the mesh.
pub const SYSTEM_ALLOWLIST: &str = "system_cve_allowlist";

/// Seconds for which a pull waits for a verdict under Harbor's switch.
const SWITCH_WAIT: u64 = 10;

/// The stored allowlist of vulnerabilities that Harbor's switch ignores.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct KeptAllowlist {
    /// Their ids.
    pub items: Vec<String>,
    /// The expiry of the list, in seconds since 1970.
    pub expires_at: Option<i64>,
}

/// The origin of a gate.
#[derive(Debug)]
pub(super) enum GateOrigin {
    /// The whole mesh.
    Floor,
    /// The project.
    Project,
    /// One of Harbor's switches for signatures.
    ContentTrust(SignatureFormat),
    /// Harbor's switch against vulnerable images, with the allowed ids and their expiry.
    PreventVulnerable(BTreeSet<String>, Timestamp),
}

#[derive(Debug)]
pub(super) struct AppliedGate {
    pub(super) gate: PullGate,
    pub(super) origin: GateOrigin,
}

impl AppliedGate {
    pub(super) const fn is_floor(&self) -> bool {
        matches!(self.origin, GateOrigin::Floor)
    }

    /// Returns true for one of Harbor's switches.
    pub(super) const fn is_switch(&self) -> bool {
        matches!(self.origin, GateOrigin::ContentTrust(_) | GateOrigin::PreventVulnerable(..))
    }

    /// Whether this gate trusts a signer. A project can't add signers to the floor.
    pub(super) fn trusts(&self, signer: &TrustedSigner, purpose: TrustPurpose) -> bool {
        !signer.entry.revoked && signer.entry.purposes.contains(&purpose) && !(signer.in_project && self.is_floor())
    }
}

#[derive(Debug)]
pub(super) struct TrustedSigner {
    pub(super) entry: TrustEntry,
    pub(super) in_project: bool,
    /// A hash of everything in the entry that verification depends on.
    pub(super) fingerprint: [u8; 32],
}

/// The format of the signatures that a kind of trust entry verifies.
pub(crate) const fn format_of_kind(kind: TrustKind) -> SignatureFormat {
    match kind {
        TrustKind::Key | TrustKind::Sigstore => SignatureFormat::Cosign,
        TrustKind::X509 => SignatureFormat::Notation,
    }
}

/// The denied digests of the mesh.
pub(super) type DenialReasons = Arc<HashMap<Digest, Arc<str>>>;

/// The pull rules of one project.
#[derive(Debug)]
pub(super) struct ProjectRules {
    /// The model version that they were read from.
    pub(super) version: u64,
    pub(super) scope: ScopeId,
    pub(super) project: ProjectName,
    /// The gates, including those that are off.
    pub(super) gates: Vec<AppliedGate>,
    pub(super) exceptions: Vec<GateException>,
    pub(super) signers: Vec<TrustedSigner>,
    /// A hash of the signers' fingerprints, and of whether attestations are read.
    pub(super) signers_hash: [u8; 32],
    pub(super) denied: DenialReasons,
}

pub(super) type RulesMemo = Memo<ScopeId, Arc<ProjectRules>, { 8 << 20 }>;

fn is_on(project: &ProjectEntry, switch: &str) -> bool {
    project.settings.metadata.get(switch).is_some_and(|value| value == "true")
}

fn has_content_trust(project: &ProjectEntry) -> bool {
    CONTENT_TRUST.iter().any(|(switch, _)| is_on(project, switch))
}

fn has_items(snapshot: &ModelSnapshot, kind: RecordKind, project: &ProjectEntry) -> bool {
    [None, Some(project.scope)].into_iter().any(|scope| snapshot.items().ids(kind, scope).next().is_some())
}

/// Whether a gate or Harbor's switch asks for the images of a project to be scanned.
#[must_use]
pub fn needs_verdicts(snapshot: &ModelSnapshot, project: &ProjectEntry) -> bool {
    let mut gates = [None, Some(project.scope)].into_iter().flat_map(|scope| PullGate::all(snapshot, scope));
    is_on(project, PREVENT_VULNERABLE) || gates.any(|gate| gate.mode != GateMode::Off && gate.severity.is_some())
}

/// Whether a gate or one of Harbor's switches may refuse an image of a project.
pub fn enforces_gates(snapshot: &ModelSnapshot, project: &ProjectEntry) -> bool {
    let mut gates = [None, Some(project.scope)].into_iter().flat_map(|scope| PullGate::all(snapshot, scope));
    has_content_trust(project) || is_on(project, PREVENT_VULNERABLE) || gates.any(|gate| gate.mode == GateMode::Enforce)
}

/// Whether signatures in a project are checked.
pub(super) fn needs_signatures(snapshot: &ModelSnapshot, project: &ProjectEntry) -> bool {
    has_content_trust(project) || has_items(snapshot, RecordKind::TRUST_ENTRY, project)
}

/// Whether anything could stop a pull in a project. It runs at every pull, and allocates nothing.
fn is_guarded(snapshot: &ModelSnapshot, project: &ProjectEntry) -> bool {
    has_items(snapshot, RecordKind::GATE, project)
        || !snapshot.security().denied().is_empty()
        || has_content_trust(project)
        || is_on(project, PREVENT_VULNERABLE)
}

/// Returns true if images of a project can expect a verdict. A database counts before any site has announced its epoch.
fn has_scanner(snapshot: &ModelSnapshot, project: &ProjectEntry) -> bool {
    snapshot.configured_text("scanner_database").is_some_and(|database| !database.is_empty())
        || snapshot.security().scan_epochs(&project.scope).next().is_some()
        || snapshot.items().ids(RecordKind::SCANNER, None).next().is_some()
}

/// The end of the allowlist of vulnerabilities that is in force in a project, if it has one.
#[must_use]
pub fn allowlist_expiry(snapshot: &ModelSnapshot, project: &ProjectEntry) -> Option<Timestamp> {
    let GateOrigin::PreventVulnerable(allowed, ends) = switches(snapshot, project).pop()?.origin else { return None };
    (!allowed.is_empty() && ends.0 < u64::MAX).then_some(ends)
}

/// Harbor's switches, as gates. Like Harbor they are enforced for everybody, but a signer can read the manifest.
fn switches(snapshot: &ModelSnapshot, project: &ProjectEntry) -> Vec<AppliedGate> {
    let named =
        |name: &str| PullGate { name: name.into(), mode: GateMode::Enforce, bind_pushers: true, ..PullGate::default() };
    let on = CONTENT_TRUST.into_iter().filter(|(switch, _)| is_on(project, switch));
    let mut gates: Vec<_> = on
        .map(|(switch, format)| AppliedGate {
            gate: PullGate { signed: [switch.to_owned()].into(), ..named(switch) },
            origin: GateOrigin::ContentTrust(format),
        })
        .collect();
    if is_on(project, PREVENT_VULNERABLE) {
        let setting = |name| project.settings.metadata.get(name).map(String::as_str);
        let is_own = setting("reuse_sys_cve_allowlist") == Some("false");
        let list = if is_own { setting(projects::ALLOWLIST) } else { snapshot.configured(SYSTEM_ALLOWLIST) };
        let list: KeptAllowlist = list.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
        // Clients send 0 for "never".
        let ends = list.expires_at.and_then(|at| u64::try_from(at).ok()).filter(|at| *at > 0);
        // Harbor serves images for which it has no scanner.
        let has_scanner = has_scanner(snapshot, project);
        let gate = PullGate {
            severity: Some(setting("severity").and_then(Severity::from_word).unwrap_or(Severity::Unknown)),
            allow_unknown: !has_scanner,
            wait: if has_scanner { SWITCH_WAIT } else { 0 },
            ..named(PREVENT_VULNERABLE)
        };
        let ends = Timestamp(ends.map_or(u64::MAX, |seconds| seconds.saturating_mul(1000)));
        gates.push(AppliedGate {
            gate,
            origin: GateOrigin::PreventVulnerable(list.items.iter().map(|id| id.to_ascii_uppercase()).collect(), ends),
        });
    }
    gates
}

impl ProjectRules {
    fn read(snapshot: &ModelSnapshot, project: &ProjectEntry) -> Self {
        let (mut gates, mut signers) = (Vec::new(), Vec::new());
        for scope in [None, Some(project.scope)] {
            let origin = || if scope.is_some() { GateOrigin::Project } else { GateOrigin::Floor };
            gates.extend(PullGate::all(snapshot, scope).into_iter().map(|gate| AppliedGate { gate, origin: origin() }));
            signers.extend(TrustEntry::all(snapshot, scope).into_iter().map(|entry| {
                let parts = (entry.kind, &entry.material, &entry.identity, &entry.issuer);
                let fingerprint = blake3::hash(&protocol::canonical::encode(&parts)).into();
                TrustedSigner { entry, in_project: scope.is_some(), fingerprint }
            }));
        }
        gates.extend(switches(snapshot, project));
        let mut rules = Self {
            version: snapshot.last(),
            scope: project.scope,
            project: project.name.clone(),
            gates,
            exceptions: GateException::all(snapshot, Some(project.scope)),
            signers,
            signers_hash: [0; 32],
            denied: Arc::clone(snapshot.security().denied()),
        };
        let fingerprints: Vec<_> = rules.signers.iter().map(|signer| signer.fingerprint).collect();
        // The number is the layout of stored checks, so that those of another layout are made again.
        let hashed = (4_u8, fingerprints, rules.reads_attestations());
        rules.signers_hash = blake3::hash(&protocol::canonical::encode(&hashed)).into();
        rules
    }

    /// Whether some signer is trusted for verdicts or VEX. Only then are large envelopes fetched.
    pub(super) fn reads_attestations(&self) -> bool {
        self.signers.iter().flat_map(|signer| &signer.entry.purposes).any(|purpose| *purpose != TrustPurpose::Image)
    }

    /// Whether signatures can change a decision.
    pub(super) fn reads_signatures(&self) -> bool {
        self.gates.iter().any(|applied| {
            !applied.gate.signed.is_empty() || (applied.gate.severity.is_some() && self.reads_attestations())
        })
    }

    fn weight(&self) -> usize {
        let material = self.signers.iter().map(|signer| signer.entry.material.len()).sum::<usize>();
        material + 1024 * (1 + self.gates.len() + self.exceptions.len() + self.signers.len())
    }
}

impl Gates {
    /// A warning if a project has `prevent_vul` and nothing scans its images.
    #[must_use]
    pub fn switch_warning(&self, project: &ProjectName) -> Option<&'static str> {
        let is_idle = self.model.read(|snapshot| {
            snapshot
                .project(project)
                .is_some_and(|project| is_on(project, PREVENT_VULNERABLE) && !has_scanner(snapshot, project))
        });
        is_idle.then_some("prevent_vul refuses nothing yet: set scanner_database, or add a scanner")
    }

    /// The rules of a project, if `wanted` is true for it.
    pub(super) fn rules_if(
        &self,
        scope: ScopeId,
        wanted: fn(&ModelSnapshot, &ProjectEntry) -> bool,
    ) -> Option<Arc<ProjectRules>> {
        self.model.read(|snapshot| {
            let project = snapshot.project_of(&scope).filter(|project| wanted(snapshot, project))?;
            let known = self.state.rules.get(&scope).filter(|rules| rules.version == snapshot.last());
            Some(known.unwrap_or_else(|| {
                let rules = Arc::new(ProjectRules::read(snapshot, project));
                self.state.rules.put(scope, Arc::clone(&rules), rules.weight());
                rules
            }))
        })
    }

    /// The rules of a project; `None` if nothing could stop a pull there.
    pub(super) fn guarding_rules(&self, scope: ScopeId) -> Option<Arc<ProjectRules>> {
        self.rules_if(scope, is_guarded)
    }
}
