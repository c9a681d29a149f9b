//! The starts of preheat policies, which Harbor's clients track as executions. State: the latest ones requested at this
//! site, in one local value.

use auth::policy::AdminPermit;
use protocol::Timestamp;
use protocol::record::governed::PlacementPolicy;
use serde::{Deserialize, Serialize};
use storage::error::InternalError;
use storage::local_table;

use crate::Placement;

local_table!(STARTS: Vec<PreheatStart> = "preheat.starts", JSON, Discard);

/// The most starts that are kept, of all policies together.
const KEPT: usize = 500;

/// One start of a policy.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct PreheatStart {
    /// Its id. Ids grow at each site, and differ from that of the policy.
    pub id: u32,
    /// The time it was requested.
    pub at: Timestamp,
    /// The id of the policy, and the time of its creation.
    policy: (u32, Timestamp),
}

impl Placement {
    fn stored_starts(&self) -> Result<Vec<PreheatStart>, InternalError> {
        Ok(STARTS.get(self.store.meta(), "")?.unwrap_or_default())
    }

    /// The starts of a policy, the newest first.
    pub fn preheat_starts(
        &self,
        _permit: &AdminPermit,
        policy: &PlacementPolicy,
    ) -> Result<Vec<PreheatStart>, InternalError> {
        Ok(self.stored_starts()?.into_iter().filter(|start| start.policy == (policy.id, policy.created)).collect())
    }

    /// Stores a start of a policy, and returns its id.
    pub async fn add_preheat_start(
        &self,
        _permit: &AdminPermit,
        policy: &PlacementPolicy,
    ) -> Result<u32, InternalError> {
        let _turn = self.sync.starting.lock().await;
        let mut all = self.stored_starts()?;
        let id = all.first().map_or(0, |last| last.id).max(policy.id).saturating_add(1);
        all.insert(0, PreheatStart { id, at: self.clock.now(), policy: (policy.id, policy.created) });
        all.truncate(KEPT);
        STARTS.put(self.store.meta(), "", &all).await?;
        Ok(id)
    }
}
