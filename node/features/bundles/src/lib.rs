//! Bundles: signed files that carry records and images to sites without a connection.
//!
//! `format` and `reader` define the file. An export chooses `images` and `records`, leaving out what the `ledger` says
//! the receiver has. An `import` stages and verifies the whole file, and only then does `apply` store it. `deltas` puts
//! recipes in the place of layers, and back.
//!
//! State: `BundleState`, and one ledger for each other site in the local values of the store.

mod apply;
mod deltas;
mod export;
mod format;
mod images;
mod import;
mod inventory;
mod ledger;
mod reader;
mod records;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::sync::Arc;

use api_types::bundle::BundleReport;
use audit::AuditTrail;
use auth::Actor;
use base::workers::TaskScope;
use bytes::Bytes;
use cache::ProxyCache;
use content::{ArtifactError, Content};
use model::Model;
use placement::Placement;
use projects::Projects;
use protocol::io::Clock;
use registry::Core;
use serde_json::json;
use site::{MeshError, Site};
use storage::audit::{AuditEvent, AuditResource};
use storage::blobs::OpenBlob;
use storage::error::InternalError;
use storage::meta::Operation;
use storage::store::{Store, StoreError};
use storage::uploads::{StagedBlob, StagingError};
use transfer::Transfers;
use wiring::Handles;

pub use format::BundleRefusal;
pub use reader::BundleCheck;

/// Most problems that a report lists one by one.
const MAX_PROBLEMS: usize = 100;

/// Exports and imports bundles.
#[derive(Clone, Debug)]
pub struct Bundles {
    store: Arc<Store>,
    model: Arc<Model>,
    site: Arc<Site>,
    transfers: Transfers,
    cache: ProxyCache,
    audit: Arc<AuditTrail>,
    projects: Arc<Projects>,
    content: Arc<Content>,
    clock: Arc<dyn Clock>,
    scope: TaskScope,
    placement: Arc<Placement>,
    state: Arc<BundleState>,
}

#[derive(Debug, Default)]
struct BundleState {
    /// Exports whose file has not been confirmed yet, oldest first. The lock also guards changes of ledgers.
    unconfirmed: tokio::sync::Mutex<VecDeque<export::Unconfirmed>>,
    /// Held while a verified bundle is stored.
    applying: tokio::sync::Mutex<()>,
}

/// A failure to export or import a bundle.
#[derive(Debug, thiserror::Error)]
pub enum BundleError {
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// Something that the request names does not exist.
    #[error("{0}")]
    Absent(String),
    /// The file is refused.
    #[error("{0}. Nothing was imported")]
    Refused(#[from] BundleRefusal),
    /// An error concerning the site or its grant.
    #[error(transparent)]
    Mesh(#[from] MeshError),
    /// Listing the images failed.
    #[error(transparent)]
    Shelf(#[from] ArtifactError),
    /// An internal error.
    #[error(transparent)]
    Internal(#[from] InternalError),
}

storage::wraps_internal!(BundleError);

impl From<StagingError> for BundleError {
    fn from(error: StagingError) -> Self {
        StoreError::Uploads(error).into()
    }
}

impl From<std::io::Error> for BundleError {
    fn from(error: std::io::Error) -> Self {
        StagingError::Io(error).into()
    }
}

/// Truncates a list of problems to its limit, and appends the number omitted.
fn bounded(mut problems: Vec<String>) -> Vec<String> {
    if problems.len() > MAX_PROBLEMS {
        let more = problems.split_off(MAX_PROBLEMS).len();
        problems.push(format!("and {more} more"));
    }
    problems
}

fn open_staged(staged: &StagedBlob) -> Result<OpenBlob, BundleError> {
    Ok(OpenBlob { file: staged.open()?, size: staged.size() })
}

impl Bundles {
    /// Creates the service.
    #[must_use]
    pub fn new(node: &Handles, core: &Core, placement: &Arc<Placement>) -> Arc<Self> {
        Arc::new(wiring::service! {
            ..node { store, model, site, transfers, cache, audit, clock, scope },
            ..core { projects, content },
            placement: Arc::clone(placement),
            state: Arc::default(),
        })
    }

    /// Reads at most `most` bytes of a file from `at`, on the blocking pool.
    async fn read_piece(&self, blob: OpenBlob, at: u64, most: u64) -> Result<Bytes, BundleError> {
        let read = self.scope.run_blocking("read a part of a bundle", move || {
            let mut piece = vec![0; usize::try_from(blob.size.saturating_sub(at).min(most)).unwrap_or_default()];
            if blob.file.read_full_at(&mut piece, at)? < piece.len() {
                return Err(std::io::Error::from(std::io::ErrorKind::UnexpectedEof));
            }
            Ok(piece)
        });
        Ok(read.await??.into())
    }

    /// Writes an export (`Create`) or an import (`Update`) to the audit log.
    fn record_bundle(&self, (actor, request): (&Actor, &Arc<str>), operation: Operation, report: &BundleReport) {
        let BundleReport { id, exporter, receiver, sequence, bytes, images, contents, new, .. } = report;
        let name = format!("bundle {sequence} from {exporter} for {}", receiver.as_deref().unwrap_or("any site"));
        let after = json!({ "id": id, "bytes": bytes, "images": images, "contents": contents, "new": new });
        let told = AuditEvent { after: Some(after), ..AuditEvent::done(operation, AuditResource::Site, name) };
        self.audit.record(actor, request, told);
    }
}
