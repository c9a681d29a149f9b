//! The single enforcement point of gates and denials: reads of manifests call `admit_manifest`, `read_blob` and mounts
//! call `admit_blob`, and copies call `admit_copy`.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use api_types::security::{PullObjection, PullOutcome};
use auth::PrincipalKind;
use auth::policy::{AccessTarget, Permission, Permit, PullRight, Resource, Verb, rights};
use cache::{CachedManifest, Served};
use content::{BlobError, ManifestError, PullRefusal, ReadableBlob};
use protocol::pull_gate::GateObjection;
use protocol::record::ScopeId;
use protocol::record::governed::{GateMode, PullGate};
use protocol::{Digest, RepositoryName};
use storage::meta::StoredManifest;
use transfer::FetchError;

use crate::content::{ContentClass, is_archive, is_document};
use crate::evaluate::{Cause, Objection, Question};
use crate::facts::{GuardedRepository, ManifestFacts};
use crate::memo::Memo;
use crate::{Gates, format};

/// The most manifests naming a blob that are evaluated for one request.
const MAX_REFERENCES: usize = 256;

/// The longest that a pull waits for remote signatures.
pub(super) const EVIDENCE_WAIT: Duration = Duration::from_secs(20);

/// The longest wait if the signatures could only avoid a warning.
const WARNING_WAIT: Duration = Duration::from_secs(1);

/// Caches that speed up admission. A lost or wrong hint changes no decision.
#[derive(Debug, Default)]
pub(super) struct AdmissionHints {
    hasher: BuildHasherDefault<DefaultHasher>,
    /// By a hash of repository and blob: a manifest that named the blob and passed.
    witnesses: Memo<u64, Digest, 32_768>,
    /// By a hash of repository and image: when a pull first waited for its verdict.
    waited: Memo<u64, Duration, 8192>,
}

/// The content that a caller reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    /// A manifest, to sign or push it.
    Manifest,
    /// A manifest, for any other purpose. A runtime that has the layers needs no more to start the image.
    ManifestToRun,
    /// A manifest for a client that is known to be such a runtime.
    ManifestForEngine,
    Layers,
}

/// The extent to which gates apply to a caller. A denial applies to everybody.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GateExemption {
    Puller,
    /// It must read a manifest to sign it, and could push anything else there anyway.
    Pusher,
    Scanner,
}

impl GateExemption {
    pub(super) fn is_bound(self, at: &GuardedRepository, objection: &Objection, part: Part) -> bool {
        objection.refuses
            && objection.gate(&at.rules).is_none_or(|applied| match self {
                Self::Puller => true,
                Self::Pusher => match part {
                    Part::Manifest => false,
                    Part::ManifestToRun => applied.is_switch(),
                    Part::ManifestForEngine => applied.is_switch() || applied.gate.bind_pushers,
                    Part::Layers => applied.gate.bind_pushers,
                },
                Self::Scanner => false,
            })
    }
}

impl Gates {
    pub(super) fn guarded(&self, permit: &Permit<PullRight>) -> Option<GuardedRepository> {
        let rules = self.guarding_rules(permit.project()?)?;
        Some(GuardedRepository::new(rules, permit.repository(), self.content.proxied_for(permit)))
    }

    pub(super) fn standing(&self, at: &GuardedRepository, holder: PrincipalKind) -> GateExemption {
        const PUSH: Permission = Permission::new(Resource::Repository, Verb::Push);
        let may_push = |snapshot: &_| rights::allows(snapshot, holder, PUSH, AccessTarget::Repository(&at.repository));
        match holder {
            PrincipalKind::Operator => GateExemption::Scanner,
            // Nobody can push to a proxy cache.
            _ if at.proxy.is_none() && self.model.read(may_push) => GateExemption::Pusher,
            PrincipalKind::Anonymous | PrincipalKind::User(_) | PrincipalKind::Robot(_) => GateExemption::Puller,
        }
    }

    /// Whether a gate needs the bytes of a manifest, even for a `HEAD`.
    pub fn is_gated(&self, permit: &Permit<PullRight>) -> bool {
        self.guarded(permit).is_some_and(|at| at.gates().any(|gate| at.rules.gates[gate].gate.mode != GateMode::Off))
    }

    /// Whether a gate or a denial can apply in the permit's project.
    pub fn is_guarded(&self, permit: &Permit<PullRight>) -> bool {
        self.guarded(permit).is_some()
    }

    /// Whether a gate objects to a stored manifest, by the signatures and verdicts that are here now.
    #[base::boxed]
    pub async fn objects_to(&self, permit: &Permit<PullRight>, digest: &Digest) -> Result<bool, ManifestError> {
        let Some(at) = self.guarded(permit) else { return Ok(false) };
        let Some(facts) = self.facts(&at, digest, None).await? else { return Ok(false) };
        Ok(!self.evaluate(&at, &facts, Question::Pull).await?.is_empty())
    }

    /// Refuses a blocked digest, of which this site need not have the bytes.
    pub fn admit_digest(&self, permit: &Permit<PullRight>, digest: &Digest) -> Result<(), ManifestError> {
        Ok(self.guarded(permit).map_or(Ok(()), |at| Self::check_denial(&at, digest))?)
    }

    /// Refuses the push of a manifest that a block would keep from every pull: its own, that of an index above it, or that
    /// of one of its blobs. Gates do not bind a push.
    pub async fn admit_push(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        blobs: &[Digest],
    ) -> Result<(), ManifestError> {
        let rules = self.guarded_scope(name).and_then(|scope| self.guarding_rules(scope));
        let Some(rules) = rules.filter(|rules| !rules.denied.is_empty()) else { return Ok(()) };
        let at = GuardedRepository::new(rules, name, None);
        for blob in blobs.iter().filter(|blob| at.rules.denied.contains_key(blob)) {
            // Naming a digest must not reveal its block to a caller who lacks the bytes.
            if self.content.blob_size(name, blob)?.is_some() {
                Self::check_denial(&at, blob)?;
            }
        }
        let (_, indexes) = self.indexes_above(&at, digest, false).await?;
        Ok(indexes.iter().try_for_each(|digest| Self::check_denial(&at, digest))?)
    }

    /// Admits a manifest for the permit's holder, with a warning if an objecting gate does not bind the holder. Returns
    /// false if `reserve` grants no memory for evaluating it.
    pub async fn admit_manifest<Share>(
        &self,
        permit: &Permit<PullRight>,
        served: &mut Served,
        reserve: impl FnOnce(u64) -> Option<Share>,
    ) -> Result<bool, ManifestError> {
        let Some(at) = self.guarded(permit) else { return Ok(true) };
        let stored = match &served.found {
            CachedManifest::Here(stored) => stored,
            CachedManifest::Described { digest, .. } => return Ok(Self::check_denial(&at, digest).map(|()| true)?),
        };
        let Some(_share) = reserve(stored.bytes.len() as u64) else { return Ok(false) };
        let facts = self.facts(&at, &stored.digest, Some(stored)).await?.ok_or(ManifestError::Unknown)?;
        let objections = self.evaluate(&at, &facts, Question::Pull).await?;
        if objections.is_empty() {
            self.record_witness(&at, &facts);
            return Ok(true);
        }
        let part = if permit.is_to_run() {
            Part::ManifestForEngine
        } else if permit.may_be_to_run() {
            Part::ManifestToRun
        } else {
            Part::Manifest
        };
        let caller = (self.standing(&at, permit.exempt_as()), part);
        served.objection = self.decide(&at, stored, caller, (facts, objections)).await?;
        Ok(true)
    }

    /// Refuses to copy a manifest whose layers the holder could not pull.
    pub async fn admit_copy(
        &self,
        (holder, scope): (PrincipalKind, ScopeId),
        repository: &RepositoryName,
        stored: &StoredManifest,
    ) -> Result<(), ManifestError> {
        let Some(rules) = self.guarding_rules(scope) else { return Ok(()) };
        let at = GuardedRepository::new(rules, repository, self.cache.proxied(repository));
        let facts = self.facts(&at, &stored.digest, Some(stored)).await?.ok_or(ManifestError::Unknown)?;
        let objections = self.evaluate(&at, &facts, Question::Pull).await?;
        let standing = self.standing(&at, holder);
        if facts.class == ContentClass::Evidence || (facts.class == ContentClass::Artifact && facts.is_runnable) {
            // It needs no verdict, so its blobs are evaluated as at a pull.
            for blob in &facts.blobs {
                self.evaluate_blob(&at, standing, blob).await?;
            }
        }
        self.decide(&at, stored, (standing, Part::Layers), (facts, objections)).await.map(drop)
    }

    /// Waits for missing signatures and verdicts, then refuses or returns a warning.
    #[base::boxed]
    async fn decide(
        &self,
        at: &GuardedRepository,
        stored: &StoredManifest,
        (standing, part): (GateExemption, Part),
        (mut facts, mut objections): (Arc<ManifestFacts>, Vec<Objection>),
    ) -> Result<Option<String>, ManifestError> {
        let (mut commits, mut has_fetched) = (self.store.meta().commits(), false);
        while facts.denied.is_none() && !objections.is_empty() {
            // A request for a layer never waits, so a pusher who would be refused the layers waits here.
            let wants_layers = matches!(part, Part::ManifestToRun | Part::ManifestForEngine);
            let is_bound = |objection| wants_layers && standing.is_bound(at, objection, Part::Layers);
            let waits = standing == GateExemption::Puller || objections.iter().any(is_bound);
            if !std::mem::replace(&mut has_fetched, true) {
                // Only a pull fetches the signatures of an upstream; those of other sites arrive in the background.
                let wait = if at.is_enforced() || at.proxy.is_some() { EVIDENCE_WAIT } else { WARNING_WAIT };
                self.try_evidence(at, &facts, wait).await;
            } else if let Some(left) = self.ask_for_verdicts(at, &objections).filter(|_| waits) {
                tokio::select! {
                    _ = commits.changed() => {}
                    () = self.clock.sleep(left) => {}
                    () = self.scope.stopping() => break,
                }
            } else {
                break;
            }
            facts = self.facts(at, &stored.digest, Some(stored)).await?.ok_or(ManifestError::Unknown)?;
            objections = self.evaluate(at, &facts, Question::Pull).await?;
        }
        if objections.iter().any(|objection| standing.is_bound(at, objection, part)) {
            objections.retain(|objection| standing.is_bound(at, objection, part));
            return Err(self.refusal(at, &facts, &objections).into());
        }
        if objections.iter().all(|objection| !objection.refuses) {
            self.record_witness(at, &facts);
        }
        Ok(objections.first().map(|first| {
            let sentence = content::sentence(&format::objection(at, &facts, first, self.clock.now()));
            if first.refuses {
                format!("served only because this account may push or scan here: {sentence}")
            } else {
                sentence
            }
        }))
    }

    /// Fetches the signatures that are not here yet. Usually they arrived before the pull.
    pub(super) async fn try_evidence(&self, at: &GuardedRepository, facts: &ManifestFacts, wait: Duration) {
        let fetch = async {
            if let Some(place) = &at.proxy {
                for subject in &facts.digests {
                    self.fetch_from_upstream(at, place, subject).await;
                }
            }
            if let Err(why) = self.fetch_from_sites(at, &facts.attachments).await {
                tracing::debug!(repository = %at.repository, %why, "signatures could not be fetched");
            }
        };
        let is_missing = facts.attachments.iter().any(|attachment| attachment.checked.is_none());
        if is_missing || (at.proxy.is_some() && at.rules.reads_signatures()) {
            let bounded = async {
                self.clock.within(wait, Box::pin(fetch)).await;
            };
            // If too many requests are waiting, the signatures stay missing.
            let _ = base::workers::slot_pools::without_slot(Box::pin(bounded)).await;
        }
    }

    /// Requests the missing scans. Returns how long a pull may still wait for them: only the first pulls of an image
    /// wait, and none that is refused for another reason.
    pub(super) fn ask_for_verdicts(&self, at: &GuardedRepository, objections: &[Objection]) -> Option<Duration> {
        let is_unscanned = |objection: &Objection| matches!(objection.cause, Cause::Gate(_, GateObjection::Unscanned));
        let (hints, now, mut longest) = (&self.state.hints, self.clock.monotonic(), Duration::ZERO);
        for objection in objections.iter().filter(|objection| is_unscanned(objection)) {
            // With a full queue the request is lost, and the next pull repeats it.
            let _ = self.scan_requests.try_send((at.repository.clone(), objection.image));
            let gate = &objection.gate(&at.rules)?.gate;
            if gate.mode == GateMode::Enforce {
                let key = hints.hasher.hash_one((&at.repository, objection.image));
                let since = hints.waited.get(&key).unwrap_or(now);
                hints.waited.put(key, since, 1);
                longest = longest.max(Duration::from_secs(gate.wait).saturating_sub(now.saturating_sub(since)));
            }
        }
        let is_hopeless = objections.iter().any(|objection| objection.refuses && !is_unscanned(objection));
        Some(longest).filter(|left| !left.is_zero() && !is_hopeless)
    }

    pub(super) fn refusal(
        &self,
        at: &GuardedRepository,
        facts: &ManifestFacts,
        objections: &[Objection],
    ) -> Box<PullRefusal> {
        let objections = objections.iter().map(|objection| format::objection(at, facts, objection, self.clock.now()));
        Box::new(PullRefusal { digest: facts.digests[0], objections: objections.collect() })
    }

    fn bare_refusal(digest: &Digest, rule: &str, message: String, advice: String) -> Box<PullRefusal> {
        let objection = PullObjection {
            rule: rule.into(),
            outcome: PullOutcome::Refused,
            message,
            advice,
            ..PullObjection::default()
        };
        Box::new(PullRefusal { digest: *digest, objections: vec![objection] })
    }

    fn check_denial(at: &GuardedRepository, digest: &Digest) -> Result<(), Box<PullRefusal>> {
        let Some((message, advice)) = format::denial(&at.rules, digest) else { return Ok(()) };
        Err(Self::bare_refusal(digest, "denied", message, advice))
    }

    fn record_witness(&self, at: &GuardedRepository, facts: &ManifestFacts) {
        if at.opens_any_blob(facts.class) && !facts.is_noted.swap(true, Ordering::Relaxed) {
            let hints = &self.state.hints;
            for blob in facts.blobs.iter().take(MAX_REFERENCES) {
                hints.witnesses.put(hints.hasher.hash_one((&at.repository, blob)), facts.digests[0], 1);
            }
        }
    }

    /// Admits a blob for the permit's holder if an image that names it is admitted.
    pub async fn admit_blob(&self, permit: &Permit<PullRight>, blob: &Digest) -> Result<(), BlobError> {
        self.projects.check_region(permit.repository())?;
        let Some(at) = self.guarded(permit) else { return Ok(()) };
        let hints = &self.state.hints;
        if !at.rules.denied.contains_key(blob)
            && let Some(witness) = hints.witnesses.get(&hints.hasher.hash_one((&at.repository, blob)))
            && let Some(facts) = self.facts(&at, &witness, None).await.map_err(of_blob)?
            && facts.blobs.contains(blob)
            && at.opens_any_blob(facts.class)
            && facts.objections(&at.rules, Question::Pull, self.clock.now()).iter().all(|it| !it.refuses)
        {
            return Ok(());
        }
        let refusal = match self.evaluate_blob(&at, self.standing(&at, permit.exempt_as()), blob).await {
            Err(ManifestError::Refused(refusal)) => refusal,
            outcome => return outcome.map_err(of_blob),
        };
        // A missing blob is reported as absent, as without a gate. An upstream is not queried for a blob that would be
        // refused.
        if at.proxy.is_none() {
            Box::pin(self.content.blob_by_name(permit, blob)).await?;
        }
        Err(refusal.into())
    }

    #[base::boxed]
    async fn evaluate_blob(
        &self,
        at: &GuardedRepository,
        standing: GateExemption,
        blob: &Digest,
    ) -> Result<(), ManifestError> {
        Self::check_denial(at, blob)?;
        let binds = |gate: &PullGate| {
            standing == GateExemption::Puller || (standing == GateExemption::Pusher && gate.bind_pushers)
        };
        let is_bound =
            at.gates().map(|gate| &at.rules.gates[gate].gate).any(|gate| gate.mode == GateMode::Enforce && binds(gate));
        // Signatures share the empty configuration with artifacts.
        if (!is_bound && at.rules.denied.is_empty()) || *blob == Digest::sha256(b"{}") {
            return Ok(());
        }
        let manifests = self.manifests_needing(at, blob).await?;
        // A truncated list may hide a runnable manifest.
        let (mut refusal, mut is_evidence, mut could_run) = (None, false, manifests.len() >= MAX_REFERENCES);
        let (mut is_of_artifact, mut is_of_refused_image) = (false, false);
        for manifest in manifests {
            base::workers::yield_now().await;
            let Some(facts) = self.facts(at, &manifest, None).await? else {
                refusal = refusal.or(Self::check_denial(at, &manifest).err());
                continue;
            };
            let mut objections = facts.objections(&at.rules, Question::Pull, self.clock.now());
            if objections.iter().all(|objection| !objection.refuses) {
                self.record_witness(at, &facts);
            }
            objections.retain(|objection| standing.is_bound(at, objection, Part::Layers));
            match (objections.is_empty(), facts.class) {
                // A manifest can label any blob a signature, so it admits only blobs that no refused image names.
                (true, ContentClass::Evidence) => {
                    is_evidence = true;
                    could_run |= facts.is_runnable;
                }
                (true, class) if at.opens_any_blob(class) => return Ok(()),
                (true, _) => {
                    is_of_artifact = true;
                    could_run |= facts.is_runnable;
                }
                (false, class) => {
                    is_of_refused_image |= class == ContentClass::Image;
                    refusal = refusal.or_else(|| Some(self.refusal(at, &facts, &objections)));
                }
            }
        }
        if is_of_artifact && !is_of_refused_image {
            // podman would run an image whose layers are merely called parts of a model.
            if is_bound && could_run && is_archive(&self.start_of_blob(at, blob).await?) {
                let message = "this blob is an archive that no scanner has read: its manifest calls it otherwise";
                let advice = "push the image with the media type of a file system for this layer";
                return Err(Self::bare_refusal(blob, "unscanned", message.into(), advice.into()).into());
            }
            return Ok(());
        }
        if refusal.is_none() && self.denied_image_of(&at.rules, blob).await?.is_some() {
            // The image may be another project's, so neither it nor the reason is named.
            let message =
                "this blob belongs to a blocked image, and to no image that this repository serves".to_owned();
            return Err(Self::bare_refusal(blob, "denied", message, "pull an image that needs it".to_owned()).into());
        }
        // podman would run an image whose layers are merely called signatures.
        if is_bound && could_run && refusal.is_none() {
            is_evidence = is_document(&self.start_of_blob(at, blob).await?);
        }
        let unnamed = || {
            let message = "this blob belongs to no image that has passed the project's gates at this site".to_owned();
            Self::bare_refusal(blob, "unnamed", message, "pull the manifest of its image first".to_owned())
        };
        refusal.or_else(|| (is_bound && !is_evidence).then(unnamed)).map_or(Ok(()), |refusal| Err(refusal.into()))
    }

    /// Returns the first 512 bytes of a blob, after fetching all of it.
    async fn start_of_blob(&self, at: &GuardedRepository, blob: &Digest) -> Result<Vec<u8>, ManifestError> {
        let open = async {
            let Some(place) = &at.proxy else {
                self.transfers.whole_blob(&at.repository, blob).await?;
                return self.content.open_blob_of(&at.repository, blob).await;
            };
            match self.content.cached_blob(place, blob).await? {
                ReadableBlob::Local(open) | ReadableBlob::Cached(open) => Ok(open),
                ReadableBlob::Downloading(download) => Ok(download.whole().await?),
            }
        };
        let unread = |why: String| ManifestError::from(FetchError::Unreachable(why));
        let file = open.await.map_err(|why| unread(why.to_string()))?.file;
        let read = move || {
            let mut start = [0; 512];
            file.read_full_at(&mut start, 0).map(|length| start[..length].to_vec())
        };
        let read = self.scope.run_blocking("read the start of a blob", read).await?;
        read.map_err(|why| unread(why.to_string()))
    }

    /// The manifests that name a blob. If only a record does, its manifest is fetched.
    async fn manifests_needing(&self, at: &GuardedRepository, blob: &Digest) -> Result<Vec<Digest>, ManifestError> {
        let (meta, mut found) = (self.store.meta(), Vec::new());
        for name in at.names().collect::<Vec<_>>() {
            found.extend(meta.pins_of(name, blob, MAX_REFERENCES)?);
        }
        found.extend(at.proxy.iter().flat_map(|place| self.cache.naming(place, blob, MAX_REFERENCES)));
        if found.is_empty() {
            let recorded = meta.recorded_blob(&at.repository, blob)?;
            found.extend(recorded.and_then(|recorded| recorded.manifest));
            self.content.fetch_for_page(&at.repository, &found).await?;
        }
        Ok(found)
    }
}

/// Converts a manifest error for a blob request.
fn of_blob(error: ManifestError) -> BlobError {
    if let ManifestError::Internal(fault) = error {
        return fault.into();
    }
    FetchError::Unreachable(format!("the gates of this image could not be checked: {error}")).into()
}
