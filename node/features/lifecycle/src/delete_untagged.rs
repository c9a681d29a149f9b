//! The job `delete-untagged`. Manifests are deleted by records, so one site can do it for the whole mesh.

use std::collections::BTreeSet;

use base::config::Period;
use jobs::words::counted;
use jobs::{JobField, JobHandle, JobInput, JobKind, JobRules, JobStorage, Removes, is_executor};
use protocol::ProjectName;
use serde::{Deserialize, Serialize};
use storage::error::InternalError;

use crate::Lifecycle;
use crate::untagged::{UntaggedFilter, UntaggedTally};

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DeleteUntaggedJob {
    older_than: Period,
    project: Option<ProjectName>,
    /// The sites that share this schedule: names or `LABEL=VALUE`, separated by commas. One of them runs the job.
    sites: Option<String>,
}

impl JobKind for DeleteUntaggedJob {
    type Service = Lifecycle;
    type Output = u64;
    type Error = InternalError;

    const RULES: JobRules = JobRules {
        storage: JobStorage::AtStartIfRequested,
        deletes: true,
        ..JobRules::new("delete-untagged", "Delete old manifests that have no tag", Removes::Images(|_| true))
    };

    async fn run(&self, lifecycle: &Lifecycle, job: &JobHandle) -> Result<u64, InternalError> {
        Ok(delete(lifecycle, job, self.older_than, self.project.clone()).await?.deleted)
    }

    fn fields() -> Vec<JobField> {
        let age = JobField::new(
            "older_than",
            JobInput::Period,
            "Untagged for",
            "Images that lost their last tag more recently stay.",
        );
        let sites =
            "Names or labels of the sites that have this schedule, with commas between them. One of them runs the job.";
        vec![
            age.required().with_warning("This deletes images without a tag, at all sites."),
            JobField::new("project", JobInput::Project, "Project", "Without one, the job deletes in all projects."),
            JobField::new("sites", JobInput::Text, "Sites that share the schedule", sites),
        ]
    }

    fn describe_result(&self, deleted: &u64) -> String {
        format!("Deleted {}.", counted(*deleted, "untagged manifest"))
    }

    fn check_names(&self, lifecycle: &Lifecycle) -> Result<(), String> {
        let roster = lifecycle.site.records().present();
        for name in self.sites.iter().flat_map(|sites| sites.split(',')).map(str::trim) {
            let selector = BTreeSet::from([name.to_owned()]);
            if !roster.keys().iter().any(|site| roster.is_one_of(site, &selector)) {
                return Err(format!("sites: no site has the name or label {name:?}"));
            }
        }
        check_project(lifecycle, self.project.as_ref())
    }

    fn was_idle(deleted: &u64) -> bool {
        *deleted == 0
    }

    async fn runs_here(&self, lifecycle: &Lifecycle) -> bool {
        let Some(sites) = &self.sites else { return true };
        let sites: BTreeSet<_> = sites.split(',').map(|site| site.trim().to_owned()).collect();
        let me = lifecycle.store.meta().author();
        let roster = lifecycle.site.records().present();
        // A site that deletes only its own manifests can't do the work of the others.
        if lifecycle.site.deletes_only_its_own() {
            return roster.is_one_of(&me, &sites);
        }
        is_executor(&lifecycle.site, me, Self::RULES.name, |roster, site| {
            roster.is_one_of(site, &sites) && lifecycle.site.may_delete(site)
        })
        .await
    }
}

/// Refuses a project that does not exist.
pub(super) fn check_project(lifecycle: &Lifecycle, project: Option<&ProjectName>) -> Result<(), String> {
    let unknown = project.filter(|name| lifecycle.model.read(|snapshot| snapshot.project(name).is_none()));
    unknown.map_or(Ok(()), |name| Err(format!("there is no project {name}")))
}

/// Deletes the untagged manifests that had reached `age` when the job was created.
pub(super) async fn delete(
    lifecycle: &Lifecycle,
    job: &JobHandle,
    age: Period,
    project: Option<ProjectName>,
) -> Result<UntaggedTally, InternalError> {
    if let Some(name) = project.as_ref().filter(|name| lifecycle.jobs.project_of(job, &lifecycle.model, name).is_none())
    {
        tracing::warn!(project = %name, "a job names a project that is gone: no untagged manifests are deleted");
        // Accounts that only collect garbage read this log, so it does not name the project.
        job.log("the job's project is gone, or newer than its schedule: no untagged manifests are deleted");
        return Ok(UntaggedTally::default());
    }
    let untagged =
        UntaggedFilter { older_than: age.0.saturating_add(lifecycle.clock.now().since(job.created())), project };
    let stop = || job.should_stop() || lifecycle.model.is_read_only();
    let tally = lifecycle.delete_untagged(&untagged, false, &job.act(), &stop).await?;
    if lifecycle.model.is_read_only() {
        job.log("the system is set read-only: untagged manifests stay");
    }
    job.log(format!("untagged manifests deleted: {}", tally.deleted));
    tally.remarks().for_each(|line| job.log(line));
    if lifecycle.site.deletes_only_its_own() {
        job.log("this site may not delete what other sites pushed: run the job at an authority too");
    }
    Ok(tally)
}
