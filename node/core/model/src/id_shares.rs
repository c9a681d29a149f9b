//! Each tenant's daily quota of this site's ids, which are never reused. State: the number that each tenant has taken
//! today.

use std::collections::HashMap;

use base::cost::Mutex;
use base::workers::slots::{Tenant, client_network};
use protocol::Timestamp;
use storage::meta::AuditContext;

use crate::{Model, ModelError, ModelSnapshot, ProjectEntry};

/// The default prefix of robot names.
pub const ROBOT_PREFIX: &str = "robot$";

/// The ids that one tenant may take in a day: a project full of members, and a hundredth of a site's ids of one kind.
pub(super) const IDS_A_DAY: u32 = 10_000;
const DAY_MILLIS: u64 = 24 * 60 * 60 * 1000;

/// A day, and the number of ids that each tenant took on it.
#[derive(Debug, Default)]
pub(super) struct IdShares(Mutex<(u64, HashMap<Tenant, u32>)>);

impl ModelSnapshot {
    /// The prefix of robot names.
    #[must_use]
    pub fn robot_prefix(&self) -> String {
        self.configured_text("robot_name_prefix").filter(|text| !text.is_empty()).unwrap_or_else(|| ROBOT_PREFIX.into())
    }

    /// The robot that logs in with this name.
    #[must_use]
    pub fn robot_called(&self, name: &str) -> Option<&crate::RobotEntry> {
        self.robot_of(name.strip_prefix(&self.robot_prefix())?)
    }

    /// The tenant that a project's robots and webhooks are charged to.
    #[must_use]
    pub fn tenant_of_project(&self, project: &ProjectEntry) -> Tenant {
        let owner = self.owner_of(project).filter(|owner| !owner.is.administrator);
        owner.map_or(Tenant::Project(project.scope), |owner| Tenant::RobotsOf(owner.is.id))
    }

    /// Returns the tenant charged for an action's ids. The node and administrators have no limit, nor do system robots,
    /// which provision whole companies.
    pub(super) fn tenant_of_act(&self, act: &AuditContext) -> Option<Tenant> {
        if &*act.actor == "anonymous" {
            return act.via.address.map(client_network).map(Tenant::Address);
        }
        // Users come first: under some prefixes a user can have the name of a system robot.
        if let Some(user) = self.user(&act.actor) {
            return (!user.is.administrator).then_some(Tenant::User(user.is.id));
        }
        Some(self.tenant_of_project(self.project_of(self.robot_called(&act.actor)?.scope.as_ref()?)?))
    }
}

impl Model {
    /// Charges ids against a tenant's daily quota.
    ///
    /// # Errors
    /// [`ModelError::IdShareUsed`]; then nothing is charged.
    pub fn charge_ids(&self, tenant: Tenant, now: Timestamp, ids: u32) -> Result<(), ModelError> {
        let (mut today, day) = (self.id_shares.0.lock(), now.0 / DAY_MILLIS);
        if today.0 < day || today.0 > day + 1 {
            *today = (day, HashMap::new());
        }
        let taken = today.1.entry(tenant).or_default();
        *taken = taken.checked_add(ids).filter(|sum| *sum <= IDS_A_DAY).ok_or(ModelError::IdShareUsed)?;
        Ok(())
    }
}
