//! The plan for saved or proposed policies: the placement of images, the transfers needed, and the data that would be
//! pruned. A request computes a short one, and the job `plan` finishes a long one.

mod computation;
mod planner;
mod tally;

use std::collections::VecDeque;
use std::time::Duration;

use api_types::fingerprint::Fingerprint;
use api_types::placement::{PolicyPlan, PolicyPlanReq, PolicyReq};
use auth::policy::AdminPermit;
use base::cost::Mutex;
use content::ArtifactError;
use jobs::words::{counted, size};
use jobs::{JobField, JobHandle, JobInput, JobKind, JobRules, Removes};
use model::{ModelError, StoredItem};
use protocol::record::governed::PlacementPolicy;
use protocol::record::{RecordKind, ScopeId};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use storage::meta::{AuditContext, MetaError};

use self::computation::Computation;
pub(super) use self::computation::PausedPlans;
use crate::Placement;
use crate::policy_kind::PolicyKind;

/// The time of a plan in a request, and that before a job takes over.
const IN_REQUEST: Duration = Duration::from_secs(15);
const BEFORE_JOB: Duration = Duration::from_secs(3);

/// The plans of the last jobs, by their ids. They are larger than the result of a job may be.
pub(super) type FinishedPlans = Mutex<VecDeque<(String, PolicyPlan)>>;

/// The subject of a plan: one policy with its scope, or all saved ones.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct PlanJob {
    scope: Option<ScopeId>,
    policy: Option<PlacementPolicy>,
    offline: bool,
    /// Whether only the fingerprint is needed.
    #[serde(skip)]
    only_pruning: bool,
}

impl JobKind for PlanJob {
    type Service = Placement;
    type Output = Value;
    type Error = ArtifactError;

    const RULES: JobRules = JobRules {
        queue: 8,
        keep: 8,
        attempts: 1,
        cancel_safe: true,
        runs_unstored: true,
        ..JobRules::new("plan", "Work out the images, sites and bytes of replication policies", Removes::Nothing)
    };

    async fn run(&self, placement: &Placement, job: &JobHandle) -> Result<Value, ArtifactError> {
        let id = job.info().id;
        let mut computation =
            placement.take_paused_plan(&id).await.unwrap_or_else(|| Computation::new(placement, self));
        let progress = |images: u64| job.progress(images, None, "images");
        let plan = computation.run(Duration::MAX, &progress).await?;
        progress(plan.images);
        plan.warnings.iter().for_each(|warning| job.log(warning));
        let totals = json!({ "repositories": plan.repositories, "images": plan.images, "bytes": plan.bytes });
        let mut plans = placement.plans.lock();
        plans.push_front((id, plan));
        plans.truncate(Self::RULES.keep);
        Ok(totals)
    }

    fn fields() -> Vec<JobField> {
        vec![JobField::new(
            "offline",
            JobInput::Switch,
            "Do not ask other sites",
            "The plan then does not tell how much each site still lacks.",
        )]
    }

    fn describe_result(&self, totals: &Value) -> String {
        let number = |field: &str| totals[field].as_u64().unwrap_or_default();
        format!(
            "The plan covers {} ({}). Nothing was changed.",
            counted(number("images"), "image"),
            size(number("bytes"))
        )
    }

    fn check(&self) -> Result<(), String> {
        self.policy.as_ref().map_or(Ok(()), crate::check_policy).map_err(|error| error.to_string())
    }
}

impl Placement {
    /// Returns a future that computes a plan. It may take long, so the caller chooses where it runs. With
    /// `background`, a long plan starts a job.
    ///
    /// # Errors
    /// [`ModelError`]: there is no such policy, or the policy of a dry run is invalid.
    pub fn plan_policies(
        &self,
        permit: &AdminPermit,
        request: &PolicyPlanReq,
        background: Option<AuditContext>,
    ) -> Result<impl Future<Output = Result<PolicyPlan, ArtifactError>> + Send + use<>, ModelError> {
        let (this, (scope, policy)) = (self.clone(), self.policy_to_plan(permit, request)?.unzip());
        let job = PlanJob { scope: scope.flatten(), policy, offline: request.offline, only_pruning: false };
        Ok(async move {
            let mut computation = Computation::new(&this, &job);
            let limit = if background.is_some() { BEFORE_JOB } else { IN_REQUEST };
            let mut plan = computation.run(limit, &drop).await?;
            if let Some(act) = background.filter(|_| plan.truncated) {
                match this.continue_in_job(&job, computation, act).await {
                    Ok(id) => plan.job = Some(id),
                    Err((mut computation, error)) => {
                        plan = computation.run(IN_REQUEST, &drop).await?;
                        plan.warnings.extend(plan.truncated.then(|| format!("no job could finish the plan: {error}")));
                    }
                }
            }
            Ok(plan)
        })
    }

    /// The fingerprint that the plan of a policy has now. No site is asked.
    pub(crate) async fn plan_fingerprint(
        &self,
        scope: Option<ScopeId>,
        policy: PlacementPolicy,
    ) -> Result<Option<Fingerprint>, ModelError> {
        crate::check_policy(&policy)?;
        let job = PlanJob { scope, policy: Some(policy), offline: true, only_pruning: true };
        let mut computation = Computation::new(self, &job);
        let compute = move || async move { computation.run(Duration::MAX, &drop).await };
        let plan = self.scope.drive("compare a plan", compute).await;
        let plan = plan.map_err(|error| MetaError::Engine(error.to_string()))?;
        Ok(plan.map_err(|error| MetaError::Engine(error.to_string()))?.fingerprint)
    }

    /// The plan of one of the last jobs since this node started.
    pub fn plan_of_job(&self, _permit: &AdminPermit, job: &str) -> Result<PolicyPlan, ModelError> {
        let plans = self.plans.lock();
        plans.iter().find(|(id, _)| id == job).map(|(_, plan)| plan.clone()).ok_or(ModelError::Absent("plan"))
    }

    /// The one policy that a request is about, with its scope.
    fn policy_to_plan(
        &self,
        permit: &AdminPermit,
        request: &PolicyPlanReq,
    ) -> Result<Option<(Option<ScopeId>, PlacementPolicy)>, ModelError> {
        let absent = || ModelError::Absent("policy");
        let scope = match (request.id, &request.policy) {
            (None, None) => return Ok(None),
            (Some(id), _) => self
                .model
                .read(|snapshot| snapshot.items().scopes_of(RecordKind::PLACEMENT, id).next())
                .ok_or_else(absent)?,
            (None, Some(PolicyReq { scope, project_id, .. })) => match scope.as_deref() {
                Some("g") => None,
                Some("p") => {
                    let id = project_id.and_then(|id| u32::try_from(id).ok());
                    let scope = self.model.read(|snapshot| Some(snapshot.project_by_id(id?)?.scope));
                    Some(scope.ok_or(ModelError::Absent("project"))?)
                }
                _ => return Err(ModelError::Invalid("scope must be g for the mesh or p for a project".into())),
            },
        };
        let policy = match &request.policy {
            Some(change) => self.resources.try_item::<PolicyKind>(permit, scope, request.id, &change.clone().into())?,
            None => {
                self.model.read(|snapshot| PlacementPolicy::get(snapshot, scope, request.id?)).ok_or_else(absent)?
            }
        };
        Ok(Some((scope, policy)))
    }
}
