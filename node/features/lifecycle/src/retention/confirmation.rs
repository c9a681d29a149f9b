//! Holds a run to the preview that was confirmed. The request compares them, and so does the job, which may have waited.

use std::collections::BTreeSet;

use api_types::fingerprint::Fingerprint;
use api_types::retention::RetentionVerdict;
use model::ModelError;

use super::RetentionError;
use super::evaluation::RetentionSurvey;

/// The images that a run would delete, each with its tags.
#[derive(Debug, Default)]
pub(super) struct Deletions(BTreeSet<Fingerprint>);

fn entry(verdict: &RetentionVerdict) -> Fingerprint {
    Fingerprint::of(&(&verdict.repository, verdict.digest, BTreeSet::from_iter(&verdict.tags)))
}

impl Deletions {
    /// Evaluates all repositories, and refuses unless the outcome is the confirmed one.
    pub(super) async fn confirm(mut survey: RetentionSurvey, confirmed: &Fingerprint) -> Result<Self, RetentionError> {
        let mut deletions = Self::default();
        survey.read_conflicts().await?;
        for name in survey.repositories().await? {
            deletions.add(&survey.evaluate(&name).await?);
        }
        deletions.fingerprint(&survey).check(Some(confirmed)).map_err(ModelError::from)?;
        Ok(deletions)
    }

    pub(super) fn add(&mut self, verdicts: &[RetentionVerdict]) {
        self.0.extend(verdicts.iter().filter(|verdict| !verdict.kept).map(entry));
    }

    pub(super) fn fingerprint(&self, survey: &RetentionSurvey) -> Fingerprint {
        Fingerprint::of(&("retention", survey.project.scope, &self.0))
    }

    /// Keeps the images that have become due since the comparison.
    pub(super) fn spare_others(&self, verdicts: &mut [RetentionVerdict]) {
        for verdict in verdicts.iter_mut().filter(|verdict| !verdict.kept && !self.0.contains(&entry(verdict))) {
            verdict.kept = true;
            verdict.reason = "the confirmed preview did not delete it".to_owned();
        }
    }
}
