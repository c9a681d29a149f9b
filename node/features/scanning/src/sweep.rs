//! Finds the images that lack the scan results their project requires.

use std::time::Duration;

use api_types::scanning::ScanPhase;
use protocol::record::value::Value;
use protocol::record::{RecordKind, ScopeId, StoredRecord};
use protocol::{RepositoryName, Timestamp};
use storage::meta::MetaError;

use crate::content::manifest_topic;
use crate::engine::{ScanFailure, ScanWants};
use crate::evidence::EvidenceKind;
use crate::settings::ScanSettings;
use crate::walk::ManifestWalk;
use crate::work_queue::{Queued, ScanOrder, Urgency};
use crate::{ScanTarget, Scanning, failure};

/// The period during which a tag that another site pulled through a proxy cache triggers a scan.
const OBSERVED_FOR: Duration = Duration::from_secs(7 * 24 * 3600);

impl Scanning {
    /// Returns the scan results that an image lacks; `None` if it has all.
    pub(super) fn missing_of(
        &self,
        scan_settings: &ScanSettings,
        image: &ScanTarget,
    ) -> Result<Option<ScanWants>, MetaError> {
        let verdicts = self.gates.verdicts_of(image.scope, &image.repository, &image.digest)?;
        let verdict = verdicts.iter().find(|one| scan_settings.counts(&one.site));
        let is_to_state =
            scan_settings.publishes && verdict.is_some_and(|one| one.author == self.store.meta().author());
        let is_to_list = scan_settings.wants.sbom && verdict.is_none_or(|one| one.verdict.sbom.is_none());
        let evidence = if is_to_state || is_to_list { self.evidence_of(image)? } else { Vec::new() };
        let lacks = |wanted| evidence.iter().all(|(kind, _)| *kind != wanted);
        let report =
            (scan_settings.wants.report && verdict.is_none()) || (is_to_state && lacks(EvidenceKind::Statement));
        let sbom = is_to_list && lacks(EvidenceKind::Sbom);
        Ok((report || sbom).then_some(ScanWants { report, sbom }))
    }

    /// Queues a scan of a manifest if it is an image that lacks something, and withdraws one that is no longer needed.
    pub(super) async fn consider_scan(
        &self,
        scan_settings: &ScanSettings,
        image: &ScanTarget,
        urgency: Urgency,
    ) -> Result<Queued, ScanFailure> {
        let missing = self.missing_of(scan_settings, image).map_err(failure)?;
        let Some(wants) = missing.filter(|_| self.projects.check_region(&image.repository).is_ok()) else {
            if self.scan_queue().withdraw(image) {
                self.scan_changed(image);
            }
            return Ok(Queued::Known);
        };
        // Results that the last scan could not store are retried by the next sweep, not in reaction to that scan's own
        // records.
        let has_succeeded = self.scan_queue().state(image).is_some_and(|state| state.phase == ScanPhase::Success);
        if (has_succeeded && urgency != Urgency::Background) || !self.seems_an_image(image).await.map_err(failure)? {
            return Ok(Queued::Known);
        }
        let pusher = if scan_settings.is_cache {
            Some(self.store.meta().author())
        } else {
            let heads = self.store.meta().heads(&manifest_topic(image, &image.digest)).map_err(failure)?;
            heads.first().map(|head| head.record.author())
        };
        Ok(self.queue_scan(
            image,
            ScanOrder::automatic(wants, urgency),
            self.wait_for_turn(scan_settings, image, pusher),
        ))
    }

    /// Queues a scan of an image that a site without a scanner has pulled by tag through a proxy cache.
    pub(super) fn consider_observed(
        &self,
        scan_settings: &ScanSettings,
        held: &StoredRecord,
    ) -> Result<(), ScanFailure> {
        let (author, key) = (held.record.author(), held.record.body().and_then(|body| body.key.as_tag()));
        let value = held.value.as_deref().and_then(|bytes| Value::read(RecordKind::UPSTREAM_TAG, bytes).ok());
        let (Some((repository, _)), Some(Value::Observed(seen))) = (key, value) else { return Ok(()) };
        if author == self.store.meta().author() || self.other_scanners(scan_settings).contains_key(&author) {
            return Ok(());
        }
        let image = self.scan_target(scan_settings.scope, &repository, &seen.digest);
        if let Some(wants) = self.missing_of(scan_settings, &image).map_err(failure)? {
            self.queue_scan(
                &image,
                ScanOrder::automatic(wants, Urgency::Pushed),
                self.wait_for_turn(scan_settings, &image, None),
            );
        }
        Ok(())
    }

    /// The manifests in this site's cache of a project.
    pub(super) fn cached_manifests(&self, scope: ScopeId) -> Vec<ScanTarget> {
        let Some(name) = self.model.read(|snapshot| snapshot.project_of(&scope).map(|it| it.name.clone())) else {
            return Vec::new();
        };
        let of = |repository: RepositoryName| {
            let images = self.cache.images(&repository).into_iter();
            images.map(move |image| ScanTarget { scope, repository: repository.clone(), digest: image.digest })
        };
        self.cache.repositories(&name).into_iter().flat_map(of).collect()
    }

    /// Considers all images of a project, until the queue is full.
    pub(super) async fn sweep(&self, scan_settings: &ScanSettings) -> Result<(), ScanFailure> {
        let mut manifests = ManifestWalk::new(self, scan_settings.scope);
        while let Some(image) = manifests.next().await.map_err(failure)? {
            if self.consider_scan(scan_settings, &image, Urgency::Background).await? == Queued::Full {
                return Ok(());
            }
        }
        if scan_settings.is_cache {
            let since = Timestamp(self.clock.now().0.saturating_sub(OBSERVED_FOR.as_secs() * 1000));
            for topic in
                self.topics_since(scan_settings.scope, RecordKind::UPSTREAM_TAG, since).await.map_err(failure)?
            {
                for head in self.store.meta().heads(&topic).map_err(failure)? {
                    self.consider_observed(scan_settings, &head)?;
                }
            }
        }
        Ok(())
    }
}
