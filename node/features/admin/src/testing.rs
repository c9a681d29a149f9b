//! For tests: the status of a healthy node, and chart archives.
#![allow(missing_docs, clippy::unwrap_used, clippy::new_without_default, reason = "for tests only")]

use crate::registry::chart_testing::packed;
use flate2::Compression;
use flate2::write::GzEncoder;
use protocol::Timestamp;
use storage::meta::Counts;

use super::maintenance::{DiskStatus, Status};

pub fn healthy() -> Status {
    Status {
        version: "0.1.0".into(),
        started: Timestamp(0),
        uptime_seconds: 7200,
        listen: vec!["127.0.0.1:5000".into()],
        data: "portolan-data".into(),
        read_only: None,
        counts: Counts::default(),
        disk: DiskStatus { total: 10 << 30, available: 5 << 30, refusing_uploads: None, ballast: true, coming: None },
        uploads: 2,
        gc: None,
        scrub: None,
        damaged_blobs: Some(0),
        snapshot: Some(Timestamp(3_600_000)),
        out_of_mesh: None,
        other_sites: Vec::new(),
        contested_ids: vec![],
        made_twice: vec![],
        held: Default::default(),
        deleted_unseen: Vec::new(),
        unscanned: 0,
        scanning: wire::scanning::ScanningStatus::default(),
        replication: Vec::new(),
        copies: None,
        silent_proxy: None,
        outbound_proxy: None,
        catching_up: false,
        outage: Default::default(),
    }
}


