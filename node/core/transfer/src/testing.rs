//! Test support: a site without a mesh, with its store and transfers.
#![allow(missing_docs, clippy::unwrap_used, reason = "for tests only")]

use std::sync::Arc;

use base::os::{RealClock, RealDisk, RealEntropy};
use model::Model;
use protocol::Timestamp;
use protocol::io::{Clock, Entropy};
use site::certificates::Certificates;
use site::records::SiteRecords;
use site::{OpenSite, Site};
use storage::Store;
use storage::blobs::memory::MemoryBlobs;
use storage::identity::IdentityFiles;
use storage::meta::{AuditContext, MetaStore, StoredProject};
use storage::uploads::testing::TestDisk;

use crate::{OpenTransfers, Transfers};

/// A standalone site with a fetch service.
pub struct TestSite {
    pub fetch: Transfers,
    pub store: Arc<Store>,
    pub model: Arc<Model>,
    pub test_disk: TestDisk,
}

pub async fn place() -> TestSite {
    let test_disk = TestDisk::new();
    let blobs = MemoryBlobs::new(Arc::new(RealClock::new()));
    let store = test_disk.store(Arc::new(MetaStore::in_memory()), Arc::new(blobs));
    place_over(test_disk, store).await
}

/// The same over a store without projects.
pub async fn place_over(test_disk: TestDisk, store: Arc<Store>) -> TestSite {
    let clock: Arc<dyn Clock> = Arc::new(RealClock::new());
    let act = AuditContext { actor: "test".into(), at: Timestamp(1), request: "r".into(), via: Default::default() };
    for name in ["a", "b"] {
        let project = StoredProject { name: name.parse().unwrap(), public: true, sparse: true, created: Timestamp(1) };
        assert!(store.meta().create_project(project, act.clone()).await.unwrap());
    }
    let model = Model::open(Arc::clone(&store), test_disk.scope.clone()).unwrap();
    let records = SiteRecords::open(Arc::clone(&store), Arc::clone(&model), Arc::clone(&clock)).unwrap();
    let entropy: Arc<dyn Entropy> = Arc::new(RealEntropy);
    let identity_files =
        IdentityFiles { fs: Arc::new(RealDisk), data: test_disk.dir.root().into(), entropy: Arc::clone(&entropy) };
    let (time, kept) = (Arc::new(base::os::CorrectedClock::new(Arc::clone(&clock))), Arc::clone(&store));
    let certificates =
        Certificates::open(identity_files.clone(), Vec::new(), None, Arc::clone(&time), Arc::clone(&entropy)).unwrap();
    let advertised = Vec::new();
    let site = Site::new(OpenSite { store: kept, records, identity_files, time, entropy, certificates, advertised });
    let (scope, parts) = (test_disk.scope.clone(), Arc::clone(&store));
    let (snapshot, model) = (Arc::clone(&model), model);
    let fetch = Transfers::new(OpenTransfers { store: parts, model: snapshot, site, scope, clock });
    TestSite { fetch, store, model, test_disk }
}
