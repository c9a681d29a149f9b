//! The referrers that scans leave beside an image: its SBOM, the full report and the signed statement.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use protocol::identity::NodeKey;
use protocol::manifest::ManifestKind;
use protocol::record::ScopeId;
use protocol::record::governed::ScanVerdict;
use protocol::{Digest, Manifest, Reference, RepositoryName};
use scanners::{MAX_DOCUMENT, REPORT_MEDIA_TYPE, ScanReport};
use serde_json::{Value, json};
use signatures::{BUNDLE_MEDIA_TYPE, StatementKey, VULN_PREDICATE};
use storage::error::InternalError;
use storage::local_table;
use storage::meta::{MetaError, Page, PublishManifest, Referrer, StoredManifest};

use crate::content::manifest_topic;
use crate::engine::ScanFailure;
use crate::{ScanTarget, Scanning, failure};

/// The annotation with the scanner's name and version. It marks the referrers of this module.
const SCANNER: &str = "dev.portolan.scanner";

/// The annotation of an SBOM with the digest of its list of packages.
pub(super) const PACKAGES: &str = "dev.portolan.packages";

/// The most referrers of an image that are searched.
const MAX_REFERRERS: usize = 1000;

// The sealed seed of the key that signs statements.
local_table!(KEY_SEED: Vec<u8> = "verdict-key", RAW, Fail);

/// The kind of a scan's referrer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EvidenceKind {
    Sbom,
    Report,
    Statement,
}

impl EvidenceKind {
    fn of(referrer: &Referrer) -> Option<Self> {
        referrer.annotations.contains_key(SCANNER).then_some(match referrer.artifact_type.as_ref()?.as_str() {
            REPORT_MEDIA_TYPE => Self::Report,
            BUNDLE_MEDIA_TYPE => Self::Statement,
            _ => Self::Sbom,
        })
    }
}

/// A referrer that is to be stored.
#[derive(Debug)]
pub(super) struct NewEvidence {
    pub(super) media_type: &'static str,
    pub(super) document: Bytes,
    pub(super) annotations: BTreeMap<&'static str, String>,
}

impl Scanning {
    /// The referrers that scans have left, as far as their manifests are at this site.
    pub(super) fn evidence_of(&self, image: &ScanTarget) -> Result<Vec<(EvidenceKind, Referrer)>, MetaError> {
        let page = Page { after: None, limit: MAX_REFERRERS };
        let all = self.store.meta().referrers(&image.repository, &image.digest, None, page)?.items;
        Ok(all.into_iter().filter_map(|referrer| Some((EvidenceKind::of(&referrer)?, referrer))).collect())
    }

    /// Fetches the manifests of an image's referrers from other sites, if available.
    pub(super) async fn fetch_evidence(&self, image: &ScanTarget) {
        let page = Page { after: None, limit: MAX_REFERRERS };
        if let Ok(all) = self.store.meta().referring(&image.repository, &image.digest, page) {
            let _ = self.content.fetch_for_page(&image.repository, &all.items).await;
        }
    }

    /// Stores a referrer and returns the digest of its manifest.
    pub(super) async fn add_evidence(
        &self,
        image: &ScanTarget,
        (subject, scanner): (&StoredManifest, &str),
        NewEvidence { media_type, document, mut annotations }: NewEvidence,
    ) -> Result<Digest, ScanFailure> {
        if !self.model.may_state(&manifest_topic(image, &image.digest)) {
            return Err(failure("this site may not push to the project"));
        }
        let place = (&image.repository, Some(image.scope));
        let mut parts = Vec::new();
        for (media_type, bytes) in
            [("application/vnd.oci.empty.v1+json", Bytes::from_static(b"{}")), (media_type, document)]
        {
            let hashed = self.scope.run_blocking("hash", move || (Digest::sha256(&bytes), bytes));
            let (digest, bytes) = hashed.await.map_err(failure)?;
            parts.push(json!({ "mediaType": media_type, "digest": digest, "size": bytes.len() }));
            let staged = self.store.uploads().stage(bytes, &digest).await.map_err(failure)?;
            self.store.commit_blob(staged, place, self.scan_context()).await.map_err(failure)?;
        }
        annotations.insert(SCANNER, scanner.to_owned());
        annotations.insert("org.opencontainers.image.created", scanners::write_time(self.clock.now()));
        let kind = ManifestKind::Image.media_type();
        let manifest = json!({
            "schemaVersion": 2,
            "mediaType": kind.as_str(),
            "artifactType": media_type,
            "config": parts.first(),
            "layers": parts.get(1..),
            "subject": { "mediaType": subject.media_type.as_str(), "digest": image.digest, "size": subject.bytes.len() },
            "annotations": annotations,
        });
        let bytes = Bytes::from(manifest.to_string());
        let (digest, parsed) = (Digest::sha256(&bytes), Manifest::parse(&bytes, Some(&kind)).map_err(failure)?);
        let publish =
            PublishManifest::of(&image.repository, digest, &parsed, bytes, self.store.due(), self.scan_context());
        let quota = self.projects.quota_of(&image.repository.project());
        self.content
            .publish_here(PublishManifest { project: Some(image.scope), quota, ..publish })
            .await
            .map_err(failure)?;
        self.registry.owe_copies(&image.repository, digest, &[]).await.map_err(failure)?;
        Ok(digest)
    }

    /// Deletes the referrers that these sites' scans have left, except those that `is_kept` names. Those of other sites
    /// may belong to a verdict that has not arrived yet.
    pub(super) async fn remove_evidence(
        &self,
        image: &ScanTarget,
        authors: &BTreeSet<NodeKey>,
        is_kept: impl Fn(EvidenceKind, &Digest) -> bool,
    ) -> Result<(), MetaError> {
        let meta = self.store.meta();
        for (kind, Referrer { digest, .. }) in self.evidence_of(image)? {
            let heads = meta.heads(&manifest_topic(image, &digest))?;
            if !is_kept(kind, &digest) && heads.iter().all(|head| authors.contains(&head.record.author())) {
                // A site that may delete only its own manifests leaves the others.
                let deleted =
                    meta.delete_manifest(&image.repository, &digest, self.store.due(), self.scan_context()).await;
                drop(deleted.inspect_err(|error| tracing::debug!(%error, %image, "a replaced referrer stays")));
            }
        }
        Ok(())
    }

    /// The document of a referrer, if it has this type and is available.
    pub(super) async fn read_evidence(
        &self,
        repository: &RepositoryName,
        referrer: Digest,
        media_type: &str,
    ) -> Option<Vec<u8>> {
        // It is never fetched from an upstream.
        self.is_pushed(repository, &referrer).ok().filter(|is| *is)?;
        let (_, manifest) = self.manifest_for_scan(repository, &Reference::Digest(referrer)).await.ok()??;
        let layer =
            manifest.layers().first().filter(|it| it.media_type.as_str() == media_type && it.size <= MAX_DOCUMENT)?;
        let open = self.blob_for_scan(repository, layer).await.ok()?;
        let read = move || {
            let mut document = vec![0; usize::try_from(open.size).ok()?];
            (open.file.read_full_at(&mut document, 0).ok()? == document.len()).then_some(document)
        };
        self.scope.run_blocking("read a referrer", read).await.ok()?
    }

    /// The report behind a verdict, if available.
    pub async fn full_report(
        &self,
        scope: ScopeId,
        repository: &RepositoryName,
        verdict: &ScanVerdict,
    ) -> Option<ScanReport> {
        self.model.read(|snapshot| snapshot.project(&repository.project()).filter(|it| it.scope == scope).map(drop))?;
        let document = self.read_evidence(repository, verdict.report?, REPORT_MEDIA_TYPE).await?;
        self.scope.run_blocking("read a report", move || serde_json::from_slice(&document).ok()).await.ok()?
    }

    /// The key with which this site signs statements. It is made at its first use, and again if the node's key has changed.
    pub(super) async fn statement_key(&self) -> Result<StatementKey, InternalError> {
        let (meta, _keying) = (self.store.meta(), self.state.keying.lock().await);
        let no_key = || MetaError::Engine("the key for statements can't be made".into());
        let stored = KEY_SEED.get(meta, "")?;
        let kept = stored.as_ref().and_then(|sealed| meta.sealer().open(KEY_SEED.prefix, sealed));
        let mut seed = [0; 32];
        if let Some(kept) = kept.and_then(|kept| kept.try_into().ok()) {
            seed = kept;
        } else {
            if stored.is_some() {
                tracing::warn!("the key for scan statements can't be unsealed, and is replaced by a new one");
            }
            self.entropy.fill(&mut seed);
            let sealed = meta.sealer().seal(&*self.entropy, KEY_SEED.prefix, &seed).ok_or_else(no_key)?;
            KEY_SEED.put(meta, "", &sealed).await?;
        }
        Ok(StatementKey::from_seed(&seed).map_err(|_| no_key())?)
    }

    /// Signs a predicate about an image as cosign's vuln attestation.
    pub(super) async fn statement(
        &self,
        image: &ScanTarget,
        predicate: impl FnOnce() -> Value + Send + 'static,
    ) -> Result<NewEvidence, ScanFailure> {
        let (key, image) = (self.statement_key().await.map_err(failure)?, image.clone());
        let sign = move || key.attest(image.repository.as_str(), &image.digest, VULN_PREDICATE, &predicate());
        let document = self.scope.run_blocking("sign a verdict", sign).await.map_err(failure)?.into();
        let annotations = [
            ("dev.sigstore.bundle.content", "dsse-envelope"),
            // cosign reads the first, Trivy the second.
            ("dev.sigstore.bundle.predicateType", VULN_PREDICATE),
            ("in-toto.io/predicate-type", VULN_PREDICATE),
        ];
        let annotations = annotations.map(|(name, value)| (name, value.to_owned())).into();
        Ok(NewEvidence { media_type: BUNDLE_MEDIA_TYPE, document, annotations })
    }
}
