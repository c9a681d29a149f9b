//! The state of the cluster, the bucket and the history, in the types of the API. Sends no request.

use api_types::storage::{
    BucketStatus, ClusterNode, ClusterNodeState, ClusterStatus, DatabaseStatus, HistoryStatus, SuspectCut,
    UnsafeSetting,
};
use cluster::Role;
use storage::store::StoreError;
use storage::{DiskSpace, Store};

use crate::Admin;

/// The faults of a node's store, disk and bucket, in words that anybody may read.
#[must_use]
pub fn storage_faults(store: &Store, disk: &DiskSpace) -> [Option<&'static str>; 3] {
    [
        store.health().read_only().map(|_| "the store is read-only"),
        disk.is_refusing_uploads().then_some("there is no room for uploads"),
        store.bucket().and_then(|bucket| bucket.status().failure).map(|_| "the bucket is unavailable"),
    ]
}

impl Admin {
    pub(crate) fn cluster_status(&self) -> Option<ClusterStatus> {
        let status = self.cluster.as_ref()?.status();
        let is_known = status.problem.is_none();
        let leader = match status.role {
            Role::Leader { term } => Some((status.name.clone(), term)),
            Role::Follower { leader } => leader.map(|leader| (leader.name, leader.term)),
        };
        let (leader, term) = leader.filter(|_| is_known).unzip();
        let unsafe_settings = status.unsafe_settings.iter().map(|setting| UnsafeSetting {
            name: setting.name.into(),
            risk: setting.problem.into(),
            fix: setting.remedy.into(),
        });
        let database = DatabaseStatus {
            address: status.database,
            failure: status.problem,
            log_bytes: status.log_bytes,
            rewinds: status.rewinds,
            unsafe_settings: unsafe_settings.collect(),
        };
        let nodes = status.nodes.into_iter().map(|node| cluster_node(node, is_known)).collect();
        let cut_off = status.fault == Some(cluster::CUT_OFF);
        Some(ClusterStatus { node: status.name, leader, cut_off, term, nodes, database })
    }

    pub(crate) fn bucket_status(&self) -> Result<Option<BucketStatus>, StoreError> {
        let Some((bucket, usage)) = self.store.bucket().zip(self.store.bucket_usage()?) else { return Ok(None) };
        let status = bucket.status();
        Ok(Some(BucketStatus {
            url: bucket.url().to_string(),
            failure: status.failure.map(|(_, cause)| cause),
            last_success: status.last_success,
            plain_http: status.plain_http,
            objects: usage.objects,
            local_only_blobs: usage.only_on_disk,
            leaving: usage.is_leaving,
            local_bytes: usage.working_copy_bytes,
            local_limit: usage.working_copy_limit,
        }))
    }

    pub(crate) fn history_status(&self) -> Result<HistoryStatus, StoreError> {
        let status = self.site.history_status()?;
        Ok(HistoryStatus {
            window_seconds: self.history_window.as_secs(),
            delete_hold_seconds: self.delete_hold.as_secs(),
            held: status.held,
            set_aside: status.aside,
            erased: status.erased,
            last_cut: status.last_cut,
            older_sites: Vec::new(),
            awaited_authority: status.awaited,
            misses_cuts: status.misses_cuts,
            suspect_cut: status.suspect.map(|(site, removed)| SuspectCut { site, removed }),
        })
    }
}

fn cluster_node(node: cluster::NodeStatus, is_known: bool) -> ClusterNode {
    let state = if !is_known {
        ClusterNodeState::Unknown
    } else if node.silent > cluster::LEASE {
        ClusterNodeState::Offline
    } else if node.is_leader {
        ClusterNodeState::Leader
    } else {
        ClusterNodeState::Follower
    };
    let cluster::NodeStatus { name, address, version, lag, silent, fault, .. } = node;
    ClusterNode { name, address, version, state, lag, silent_seconds: silent.as_secs(), fault }
}
