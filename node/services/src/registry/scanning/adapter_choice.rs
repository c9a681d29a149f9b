//! Which scanner adapter a project uses. None can be registered yet.

use protocol::record::governed::ScannerAdapter;
use protocol::{Digest, RepositoryName};

use super::{ScanFailure, ScanLog, ScanOutput, ScanWants};
use crate::directory::ProjectEntry;
use crate::registry::Registry;

impl Registry {
    pub(super) fn adapter_for(&self, _: &ProjectEntry) -> Option<ScannerAdapter> {
        None
    }

    pub(super) async fn scan_with_adapter(
        &self,
        _: &ScannerAdapter,
        _: &RepositoryName,
        _: &Digest,
        _: ScanWants,
        _: &ScanLog,
    ) -> Result<ScanOutput, ScanFailure> {
        Err(ScanFailure("no adapter can be registered".into()))
    }
}
