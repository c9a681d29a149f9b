//! The job `retention`: one run of a project's rules. Deletes are records, so one site does it for the whole mesh.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use api_types::fingerprint::Fingerprint;
use api_types::retention::{RetentionTotals, RetentionVerdict};
use api_types::webhooks::RegistryEventType;
use audit::SiteEvent;
use jobs::words::{counted, if_any, sentences};
use jobs::{JobError, JobField, JobHandle, JobInput, JobKind, JobRules, Removes};
use model::{ModelError, ProjectEntry};
use protocol::{ProjectName, RepositoryName};
use serde::{Deserialize, Serialize};
use serde_json::json;
use storage::meta::{ExpireImages, ExpiredImage};

use super::RetentionError;
use super::confirmation::Deletions;
use super::evaluation::RetentionSurvey;
use super::executions::RunReport;
use crate::Lifecycle;

/// Images and tags that are deleted in one transaction. Pushes wait for at most one of these.
const BATCH: usize = 1000;

/// The most images that the event of one repository names. Each also has a delete event of its own.
const MAX_LISTED: usize = 50;

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RetentionJob {
    project: ProjectName,
    #[serde(default)]
    dry_run: bool,
    /// The project's scope, because its name can pass to another project. An administrator's job has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    scope: Option<String>,
    /// That of the preview which was confirmed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) fingerprint: Option<Fingerprint>,
}

impl RetentionJob {
    pub(super) fn of(project: &ProjectEntry, dry_run: bool) -> Self {
        Self { project: project.name.clone(), dry_run, scope: Some(project.scope.to_string()), fingerprint: None }
    }

    async fn run_all(
        &self,
        lifecycle: &Lifecycle,
        job: &JobHandle,
        survey: &mut RetentionSurvey,
        report: &mut RunReport,
    ) -> Result<(), RetentionError> {
        if self.dry_run {
            survey.read_conflicts().await?;
        }
        let mut confirmed = None;
        if let Some(fingerprint) = &self.fingerprint {
            let preview = RetentionSurvey::new(lifecycle, Arc::clone(&survey.project), lifecycle.clock.now());
            confirmed = Some(Deletions::confirm(preview, fingerprint).await?);
        }
        let repositories = survey.repositories().await?;
        for (done, name) in repositories.iter().enumerate() {
            if job.should_stop() {
                break;
            }
            job.progress(done as u64, Some(repositories.len() as u64), "repositories");
            let began = lifecycle.clock.now();
            let mut verdicts = survey.evaluate(name).await?;
            if let Some(confirmed) = &confirmed {
                confirmed.spare_others(&mut verdicts);
            }
            let outcome = if self.dry_run { Ok(()) } else { delete(lifecycle, job, survey, name, &mut verdicts).await };
            survey.count(&verdicts);
            report.add(name, (began, lifecycle.clock.now()), &verdicts, outcome.is_ok());
            if !self.dry_run {
                record_deleted(lifecycle, job, (&survey.project, name), &verdicts, outcome.is_ok());
            }
            outcome?;
            job.progress(done as u64 + 1, Some(repositories.len() as u64), "repositories");
        }
        Ok(())
    }
}

impl JobKind for RetentionJob {
    type Service = Lifecycle;
    type Output = RetentionTotals;
    type Error = RetentionError;

    const RULES: JobRules = JobRules {
        queue: 1024,
        keep: 1000,
        at_once: 2,
        deletes: true,
        ..JobRules::new(
            "retention",
            "Delete the images of a project that no retention rule keeps",
            Removes::ImagesByRule,
        )
    };

    async fn run(&self, lifecycle: &Lifecycle, job: &JobHandle) -> Result<RetentionTotals, RetentionError> {
        let project = lifecycle.jobs.project_of(job, &lifecycle.model, &self.project);
        let project = project.filter(|it| self.scope.as_ref().is_none_or(|scope| *scope == it.scope.to_string()));
        let project = project.ok_or(ModelError::Absent("project"))?;
        if let Some(why) = lifecycle.retention_obstacle(&project).filter(|_| !self.dry_run) {
            return Err(JobError::Conflict(why).into());
        }
        let mut survey = RetentionSurvey::new(lifecycle, project, job.created());
        let mut report = RunReport::new(job.info().number, self.dry_run);
        let outcome = self.run_all(lifecycle, job, &mut survey, &mut report).await;
        survey.finish(self.dry_run);
        let RetentionTotals { images, deleted_images, deleted_tags, warnings } = &survey.totals;
        warnings.iter().for_each(|warning| job.log(warning));
        let verb = if self.dry_run { "would delete" } else { "deleted" };
        job.log(format!("{verb} {deleted_images} of {images} images, with {deleted_tags} tags"));
        lifecycle.keep_report(&survey.project, report).await?;
        outcome.map(|()| survey.totals)
    }

    fn fields() -> Vec<JobField> {
        let warning = "This deletes the images that no retention rule keeps, at all sites.";
        let hint = "The project whose retention rules apply.";
        vec![
            JobField::new("project", JobInput::Project, "Project", hint).required().with_warning(warning),
            JobField::dry_run(),
        ]
    }

    fn describe_result(&self, totals: &RetentionTotals) -> String {
        let verb = if self.dry_run { "A run would delete" } else { "Deleted" };
        let images = counted(totals.images, "image");
        let tags = counted(totals.deleted_tags, "tag");
        sentences([
            Some(format!("{verb} {} of {images}, with {tags}.", totals.deleted_images)),
            if_any(totals.warnings.len() as u64, "warning", "The log has {}."),
        ])
    }

    fn check_names(&self, lifecycle: &Lifecycle) -> Result<(), String> {
        let exists = lifecycle.model.read(|snapshot| snapshot.project(&self.project).is_some());
        if exists { Ok(()) } else { Err(format!("there is no project {}", self.project)) }
    }

    fn is_temporary(error: &RetentionError) -> bool {
        matches!(error, RetentionError::Shelf(_))
    }

    /// Several projects may be due at once, so their jobs are started here.
    async fn needed(lifecycle: &Lifecycle) -> Option<Self> {
        if let Err(error) = lifecycle.start_due_retention().await {
            tracing::warn!(%error, "scheduled retention did not start");
        }
        None
    }
}

/// Sends the webhook event, with Harbor's fields, for a repository in which images were deleted.
fn record_deleted(
    lifecycle: &Lifecycle,
    job: &JobHandle,
    (project, name): (&ProjectEntry, &RepositoryName),
    verdicts: &[RetentionVerdict],
    succeeded: bool,
) {
    let deleted = || verdicts.iter().filter(|verdict| !verdict.kept);
    let count = deleted().count();
    if count == 0 {
        return;
    }
    let listed = deleted().take(MAX_LISTED).map(|verdict| {
        let reference = verdict.tags.first().map_or_else(|| format!("@{}", verdict.digest), |tag| format!(":{tag}"));
        json!({ "type": "image", "status": "SUCCESS", "name_tag": format!("{}{reference}", name.path()) })
    });
    let details = json!({
        "message": format!("deleted {count} of {} images in {name}", verdicts.len()),
        "total": verdicts.len(),
        "retained": verdicts.len() - count,
        "retention_policy_id": project.settings.id,
        "result": if succeeded { "SUCCESS" } else { "ERROR" },
        "deleted_artifact": listed.collect::<Vec<_>>(),
    });
    let kind = RegistryEventType::TagRetention;
    let event = SiteEvent { kind, project: project.name.clone(), image: None, tags: Vec::new(), details };
    lifecycle.audit.log_event(event, Some(&job.act().actor));
}

/// Deletes the images that are not kept. Afterwards, even after an error, `verdicts` reflect the outcome.
async fn delete(
    lifecycle: &Lifecycle,
    job: &JobHandle,
    survey: &mut RetentionSurvey,
    name: &RepositoryName,
    verdicts: &mut [RetentionVerdict],
) -> Result<(), RetentionError> {
    let mut doomed: Vec<&mut RetentionVerdict> = verdicts.iter_mut().filter(|verdict| !verdict.kept).collect();
    // The store spares a child for as long as an index names it, so indexes go first. Most tables are ordered by digest,
    // so that order halves the pages written.
    doomed.sort_unstable_by_key(|verdict| Reverse((survey.index_counts.get(&verdict.digest).copied(), verdict.digest)));
    let mut outcome = Ok(());
    while !doomed.is_empty() && outcome.is_ok() && !job.should_stop() {
        if lifecycle.model.is_read_only() {
            survey.warn("the system is set read-only, so the run deleted nothing more".to_owned());
            break;
        }
        if !survey.is_current() {
            survey.warn("the rules were changed during the run, which then deleted nothing more".to_owned());
            break;
        }
        let (mut batch, mut size) = (Vec::new(), 0);
        while let Some(verdict) = doomed.pop_if(|_| size < BATCH) {
            if survey.is_needed_now(name, &verdict.digest).await.unwrap_or(true) {
                (verdict.kept, verdict.reason) =
                    (true, "needed by a deployment that was pushed during the run".to_owned());
                continue;
            }
            size += 1 + verdict.tags.len();
            batch.push(verdict);
        }
        let images = batch.iter().map(|it| ExpiredImage { digest: it.digest, tags: it.tags.clone() }).collect();
        let expire = ExpireImages {
            repository: name.clone(),
            project: survey.project.scope,
            images,
            began: survey.began,
            with_attachments: survey.received_all(),
            due: lifecycle.store.due(),
            act: job.act(),
        };
        match delete_batch(lifecycle, expire).await {
            Ok(deleted) => {
                for verdict in batch.into_iter().filter(|verdict| !deleted.contains(&verdict.digest)) {
                    (verdict.kept, verdict.reason) =
                        (true, "changed or used during the run, or in conflict".to_owned());
                    survey.count_guarded(verdict.reason.clone(), 1);
                }
            }
            Err(error) => {
                doomed.extend(batch);
                outcome = Err(error);
            }
        }
    }
    for verdict in doomed {
        (verdict.kept, verdict.reason) = (true, "the run ended before its turn".to_owned());
    }
    outcome
}

async fn delete_batch(
    lifecycle: &Lifecycle,
    expire: ExpireImages,
) -> Result<BTreeSet<protocol::Digest>, RetentionError> {
    // The store spares images pulled since the run began.
    lifecycle.placement.record_pulls().await?;
    lifecycle.store.make_room();
    let deleted = lifecycle.store.meta().expire_images(expire).await?;
    lifecycle.registry.refresh_labels();
    Ok(deleted.into_iter().collect())
}
