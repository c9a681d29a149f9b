//! The retention schedule and the choice of the site that runs it. State: for each project, the time up to which this
//! site has followed its schedule.

use std::collections::BTreeSet;

use jobs::{JobTiming, is_executor};
use model::ProjectEntry;
use projects::{RETENTION_SCHEDULE, RETENTION_WITHOUT_SITES, cron_of};
use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::record::RecordKind;
use protocol::record::value::TagMode;
use protocol::roster::Roster as _;
use site::roster::SiteRoster;
use storage::local_table;
use storage::meta::MetaError;

use super::job::RetentionJob;
use super::{follows_defaults, retention_setting, rules_of};
use crate::Lifecycle;

/// The six cron fields of a project's schedule; empty if it has none.
pub(super) fn cron_in(project: &ProjectEntry) -> String {
    project.settings.metadata.get(RETENTION_SCHEDULE).map(|schedule| cron_of(schedule)).unwrap_or_default()
}

// Each project's schedule, and the time up to which it was followed.
local_table!(FOLLOWED: (String, Timestamp) = "retention.followed.", JSON, Discard);

impl Lifecycle {
    /// The names and labels of the sites that a run does not wait for.
    pub(super) fn sites_done_without(&self, project: &ProjectEntry) -> BTreeSet<String> {
        let listed = self.model.read(|it| retention_setting(it, project, RETENTION_WITHOUT_SITES)).unwrap_or_default();
        listed.split(',').map(|site| site.trim().to_owned()).filter(|site| !site.is_empty()).collect()
    }

    /// Returns the reason why this site can't delete the images of a project; `None` if it can.
    pub(super) fn retention_obstacle(&self, project: &ProjectEntry) -> Option<String> {
        match &project.settings.mode {
            _ if self.model.read(|snapshot| snapshot.is_behind(project)) => {
                Some("this site has not caught up on the project, so its rules may be out of date".to_owned())
            }
            TagMode::Home(home) if *home != self.site.name() => {
                Some(format!("only {home} deletes tags of this project: run retention there (--site {home})"))
            }
            TagMode::Home(_) | TagMode::Converge => self.site.deletes_only_its_own().then(|| {
                "this site may not delete what other sites pushed: run retention at an authority (--site NAME)"
                    .to_owned()
            }),
        }
    }

    /// The home of the tags runs the schedule; without a home, one of the authorities that are present.
    async fn runs_schedule_of(&self, project: &ProjectEntry) -> bool {
        if let TagMode::Home(home) = &project.settings.mode {
            return *home == self.site.name();
        }
        let is_candidate = |roster: &SiteRoster, site: &NodeKey| {
            roster.administers(site) && roster.may_hold(site, &project.scope) && self.site.may_delete(site)
        };
        let key = format!("retention {}", project.scope);
        !self.has_had_peers() || is_executor(&self.site, self.store.meta().author(), &key, is_candidate).await
    }

    /// Starts the runs that are due. Runs that were missed while the node was down become one.
    pub(super) async fn start_due_retention(&self) -> Result<(), MetaError> {
        let projects: Vec<_> = self.model.read(|snapshot| {
            let scopes = snapshot.items().projects_with(RecordKind::RETENTION_RULE);
            let has_defaults = snapshot.items().ids(RecordKind::RETENTION_RULE, None).next().is_some();
            let others = snapshot.projects().take_while(|_| has_defaults).filter(|it| follows_defaults(snapshot, it));
            scopes.filter_map(|scope| snapshot.project_of(&scope)).chain(others).cloned().collect()
        });
        let (meta, now) = (self.store.meta(), self.clock.now());
        for project in projects {
            base::workers::yield_now().await;
            let schedule = self.model.read(|snapshot| retention_setting(snapshot, &project, RETENTION_SCHEDULE));
            let cron = schedule.as_deref().map(cron_of).unwrap_or_default();
            let Some(due) = JobTiming::cron(&cron).ok().and_then(|timing| timing.cron_up_to(now)) else { continue };
            let stored = FOLLOWED.get(meta, &project.scope.to_string())?;
            // A time in the future was read from a wrong clock.
            let followed = stored.filter(|(known, at)| *known == cron && *at <= now).map(|(_, at)| at);
            if followed.is_some_and(|at| due <= at) {
                continue;
            }
            FOLLOWED.put(meta, project.scope, &(cron, now)).await?;
            // A due time from before the schedule or a rule was set is skipped: more rules may be about to follow.
            let rules = self.model.read(|snapshot| rules_of(snapshot, &project));
            let is_own = project.settings.metadata.contains_key(RETENTION_SCHEDULE);
            let is_due = (followed.is_some() || is_own && due > project.settings.updated)
                && rules.iter().all(|it| due > it.updated);
            if is_due && !self.is_retention_busy(&project) && self.runs_schedule_of(&project).await {
                self.jobs.start_needed(&RetentionJob::of(&project, false)).await;
            }
        }
        Ok(())
    }
}
