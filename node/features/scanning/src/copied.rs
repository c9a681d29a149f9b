//! The scan results of an image follow it into another repository, where that project would have accepted the scan.

use auth::policy::ProjectPermit;
use gates::{SiteVerdict, verdict_topic};
use model::ProjectEntry;
use protocol::record::RecordKind;
use protocol::record::governed::ScanVerdict;
use protocol::record::value::Value;
use protocol::{Digest, RepositoryName};

use crate::engine::ScanFailure;
use crate::settings::ScanSettings;
use crate::{Scanning, failure};

impl Scanning {
    /// Records the verdicts of copied manifests for their new repository. An image that gets none is scanned as usual.
    pub async fn follow_copy(
        &self,
        (source, from): (&ProjectPermit, &RepositoryName),
        (target, to): (&ProjectPermit, &RepositoryName),
        manifests: &[Digest],
    ) {
        let Some(scanner) = self.common_scanner(source.project(), target.project()) else { return };
        let Some(settings) = self.scan_settings(&target.project().scope) else { return };
        // The record is signed here, so the target's gates must count this site too.
        if !settings.counts(&self.site.name()) {
            return;
        }
        for digest in manifests {
            let outcome = self
                .copy_verdict((source.project(), from), (target.project(), to), (&settings, &scanner), digest)
                .await;
            if let Err(ScanFailure(cause)) = outcome {
                tracing::info!(cause, %to, %digest, "a scan result did not follow the copy of its image");
            }
        }
        self.gates.promote_held_tags(Some(to)).await;
    }

    async fn copy_verdict(
        &self,
        (source, from): (&ProjectEntry, &RepositoryName),
        (target, to): (&ProjectEntry, &RepositoryName),
        (settings, scanner): (&ScanSettings, &str),
        digest: &Digest,
    ) -> Result<(), ScanFailure> {
        let verdicts = self.gates.verdicts_of(source.scope, from, digest).map_err(failure)?;
        // The source may have had another scanner at the time.
        let mut of_scanner = verdicts.iter().filter(|one| one.verdict.scanner == scanner);
        let accepted = of_scanner.find(|one| settings.counts(&one.site) && self.may_scan_for(one, target));
        let Some(accepted) = accepted else { return Ok(()) };
        let _writing = self.state.writing.lock().await;
        if !self.gates.verdicts_of(target.scope, to, digest).map_err(failure)?.is_empty() {
            return Ok(());
        }
        let verdict = ScanVerdict { database: accepted.database, ..ScanVerdict::clone(&accepted.verdict) };
        let image = self.scan_target(target.scope, to, digest);
        self.except_from_epoch(&image, &verdict).await?;
        Ok(self
            .record_scan(verdict_topic(target.scope, &image.repository, digest), Some(Value::Verdict(verdict)))
            .await?)
    }

    /// Whether the author of a verdict could have recorded it in a project itself.
    fn may_scan_for(&self, verdict: &SiteVerdict, project: &ProjectEntry) -> bool {
        let trust = self.store.meta().trust();
        let right = trust.lasting(&verdict.author).zip(RecordKind::VERDICT.action());
        verdict.author == self.store.meta().author()
            || right.is_some_and(|(grant, action)| trust.allows(&grant, action, &project.scope, Some(&project.name)))
    }
}
