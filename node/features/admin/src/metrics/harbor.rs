//! The metrics of Harbor's exporter, under its names and labels.

use std::collections::BTreeMap;

use api_types::jobs::JobState;
use base::telemetry::Scrape;
use base::workers::yield_now;
use protocol::{ProjectName, Timestamp};
use storage::meta::MetaError;

use crate::Admin;

#[derive(Debug, Default)]
struct ProjectFigures {
    public: &'static str,
    members: u64,
    quota: Option<u64>,
    bytes: u64,
    repositories: u64,
    artifacts: u64,
    pulls: u64,
}

const fn word(flag: bool) -> &'static str {
    if flag { "true" } else { "false" }
}

impl Admin {
    pub(super) async fn collect_as_harbor(&self, out: &mut Scrape) -> Result<(), MetaError> {
        self.harbor_system(out);
        self.harbor_tasks(out);
        let bytes = self.store.meta().counts()?.bytes;
        out.gauge("harbor_statistics_total_storage_consumption", "Bytes stored", bytes);
        let projects = self.project_figures().await?;
        let rows = projects.values().map(|it| ([it.public], 1)).chain([(["true"], 0), (["false"], 0)]);
        out.gauges("harbor_project_total", "Projects", ["public"], rows);
        let (by, each) = (["project_name"], || projects.iter().map(|(name, figures)| (name.as_str(), figures)));
        out.gauges("harbor_project_member_total", "Members", by, each().map(|(name, it)| ([name], it.members)));
        out.gauges("harbor_project_quota_usage_byte", "Quota usage", by, each().map(|(name, it)| ([name], it.bytes)));
        let rows = each().filter_map(|(name, it)| Some(([name], it.quota?)));
        out.gauges("harbor_project_quota_byte", "Quota; absent if unlimited", by, rows);
        let rows = each().map(|(name, it)| ([name, it.public], it.repositories));
        out.gauges("harbor_project_repo_total", "Repositories", ["project_name", "public"], rows);
        out.gauges("harbor_artifact_pulled", "Pulls at this site", by, each().map(|(name, it)| ([name], it.pulls)));
        let rows = each().map(|(name, it)| ([name, it.public], it.artifacts));
        out.gauges("harbor_project_artifact_total", "Artifacts of all types", ["project_name", "public"], rows);
        Ok(())
    }

    fn harbor_system(&self, out: &mut Scrape) {
        let [metadata, uploads, audit] = self.condition().map(|fault| fault.is_none());
        let parts = [("core", audit), ("database", metadata), ("registry", uploads)];
        let help = "1 while audit log (core), metadata (database) and uploads (registry) can be written";
        out.gauges("harbor_up", help, ["component"], parts.map(|(name, is_up)| ([name], is_up.into())));
        out.gauge("harbor_health", "1 while all components are up", u64::from(parts.iter().all(|part| part.1)));
        let [mode, registration] = ["auth_mode", "self_registration"].map(|it| self.configured(it).unwrap_or_default());
        let values =
            [mode.as_str().unwrap_or_default(), env!("CARGO_PKG_VERSION"), word(registration.as_bool() == Some(true))];
        let labels = ["auth_mode", "harbor_version", "self_registration"];
        out.gauges("harbor_system_info", "Always 1; the version is Portolan's", labels, [(values, 1)]);
        let in_flight = self.metrics.in_flight.get().unsigned_abs();
        out.gauge("harbor_core_http_inflight_requests", "Requests being answered", in_flight);
    }

    fn harbor_tasks(&self, out: &mut Scrape) {
        let (jobs, now) = (self.jobs.list(None).unwrap_or_default(), self.clock.now());
        let of =
            |kind: &'static str, state: JobState| jobs.iter().filter(move |job| job.kind == kind && job.state == state);
        let counts = |state| self.jobs.kinds().map(move |kind| ([kind.name], of(kind.name, state).count() as u64));
        out.gauges("harbor_task_queue_size", "Waiting jobs", ["type"], counts(JobState::Waiting));
        out.gauges("harbor_task_concurrency", "Running jobs", ["type"], counts(JobState::Running));
        let age = |kind| of(kind, JobState::Waiting).map(|job| now.since(Timestamp(job.created)).as_secs()).max();
        let rows = self.jobs.kinds().map(|kind| ([kind.name], age(kind.name).unwrap_or(0)));
        out.gauges("harbor_task_queue_latency", "Age of the oldest waiting job in seconds", ["type"], rows);
        let scheduled = self.jobs.schedules().iter().filter(|schedule| schedule.next_run.is_some()).count();
        out.gauge("harbor_task_scheduled_total", "Kinds of jobs with a schedule", scheduled as u64);
    }

    async fn project_figures(&self) -> Result<BTreeMap<ProjectName, ProjectFigures>, MetaError> {
        let mut projects = BTreeMap::new();
        self.model.read(|snapshot| {
            for project in snapshot.projects() {
                let figures = ProjectFigures {
                    public: word(project.settings.public),
                    members: snapshot.members(&project.scope).count() as u64,
                    quota: snapshot.quota(&project.scope).and_then(|quota| quota.bytes),
                    ..ProjectFigures::default()
                };
                projects.insert(project.name.clone(), figures);
            }
        });
        for (name, figures) in &mut projects {
            let totals = self.store.meta().project_totals(name)?;
            (figures.bytes, figures.repositories) = (totals.bytes, totals.repositories);
            let listed = self.store.meta().list_totals(Some(name))?;
            (figures.artifacts, figures.pulls) = (listed.artifacts, listed.pulls);
            yield_now().await;
        }
        Ok(projects)
    }
}
