//! The default retention rules, as the members of a project that follows them see them.

use api_types::{JsonSchema, Time};
use auth::policy::{ProjectPermit, Resource, Verb};
use jobs::JobTiming;
use model::ModelError;
use projects::{RETENTION_SCHEDULE, cron_of};
use resources::GovernedResource as _;
use serde::Serialize;

use super::{follows_defaults, permitted, retention_setting, rules_of};
use crate::Lifecycle;
use crate::retention_rule_kind::{RetentionRuleInfo, RetentionRuleKind};

/// The default retention rules that apply to a project, and their schedule.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct DefaultRetention {
    /// Empty if the project has a rule or a schedule of its own, or is a proxy cache.
    rules: Vec<RetentionRuleInfo>,
    /// `off`, `hourly`, `daily`, `weekly`, or cron fields in UTC. Null if no rules apply.
    schedule: Option<String>,
    next_run: Option<Time>,
}

impl Lifecycle {
    /// The default rules that a project follows.
    pub async fn default_retention(&self, permit: &ProjectPermit) -> Result<DefaultRetention, ModelError> {
        let project = permitted(permit, Resource::TagRetention, Verb::Read)?;
        let followed = self.model.read(|snapshot| {
            follows_defaults(snapshot, project)
                .then(|| (rules_of(snapshot, project), retention_setting(snapshot, project, RETENTION_SCHEDULE)))
        });
        let Some((stored, schedule)) = followed else { return Ok(DefaultRetention::default()) };
        let mut rules = Vec::new();
        for rule in &stored {
            rules.push(RetentionRuleKind::show(self, rule, None).await?);
        }
        let schedule = schedule.unwrap_or_else(|| "off".into());
        let next_run = JobTiming::cron(&cron_of(&schedule)).ok().and_then(|timing| timing.cron_after(self.clock.now()));
        Ok(DefaultRetention { rules, schedule: Some(schedule), next_run: next_run.map(api_types::time) })
    }
}
