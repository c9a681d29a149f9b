//! For tests: the status of a healthy node, and chart archives.
#![allow(missing_docs, clippy::unwrap_used, clippy::new_without_default, reason = "for tests only")]

use api_types::node::{DiskStatus, NodeStatus as Status};
use protocol::Timestamp;
use storage::meta::Counts;

pub fn healthy() -> Status {
    Status {
        version: "0.1.0".into(),
        upgrade: None,
        started: Timestamp(0),
        uptime_seconds: 7200,
        listen: vec!["127.0.0.1:5000".into()],
        data: "portolan-data".into(),
        read_only: None,
        counts: Counts::default(),
        disk: DiskStatus {
            total: 10 << 30,
            available: 5 << 30,
            refusing_uploads: None,
            ballast: true,
            coming: None,
            content: None,
        },
        uploads: 2,
        gc: None,
        gc_with_effect: None,
        scrub: None,
        damaged_blobs: Some(0),
        snapshot: Some(Timestamp(3_600_000)),
        backup: None,
        out_of_mesh: None,
        other_sites: Vec::new(),
        contested_ids: vec![],
        made_twice: vec![],
        held: Default::default(),
        deleted_unseen: Vec::new(),
        unscanned: 0,
        scanning: api_types::scanning::ScanningStatus::default(),
        replication: Vec::new(),
        copies: None,
        silent_proxy: None,
        outbound_proxy: None,
        catching_up: false,
        recovering: false,
        clock_jump_days: None,
        client_url: None,
        https: None,
        workers: Vec::new(),
        in_use: None,
        outage: Default::default(),
        cluster: None,
        bucket: None,
        history: None,
        uplink: None,
    }
}

impl crate::Admin {
    pub fn migration_for_tests(&self) -> Option<std::sync::Arc<crate::Migration>> {
        self.migration.clone()
    }
}
