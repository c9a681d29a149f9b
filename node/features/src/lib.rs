//! The list of a node's services and governed kinds. A new feature is a crate in this folder, and its lines here.

use std::sync::Arc;

use accounts::Accounts;
use admin::{Admin, AdminParts, Migration};
use artifacts::Artifacts;
use audit::AuditTrail;
use auth::Authenticator;
use bundles::Bundles;
use cache::ProxyCache;
use gates::Gates;
use lifecycle::Lifecycle;
use model::Model;
use placement::Placement;
use projects::Projects;
use protocol::identity::NodeSecret;
use protocol::io::Clock;
use registry::{Core, Registry};
use replication::Replication;
use resources::{GovernedResource, KindSpec, Resources};
use scanning::Scanning;
use site::Site;
use storage::snapshots::Snapshots;
use upgrade::{Programs, Upgrade};
use webhooks::Webhooks;
use wiring::{Handles, Registrations};

/// The services that request handlers call. The store and `content` are not among them.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "each type says what it is")]
pub struct Services {
    pub model: Arc<Model>,
    pub site: Arc<Site>,
    pub clock: Arc<dyn Clock>,
    pub cache: ProxyCache,
    pub audit: Arc<AuditTrail>,
    pub resources: Arc<Resources>,
    pub projects: Arc<Projects>,
    pub gates: Arc<Gates>,
    pub registry: Arc<Registry>,
    pub artifacts: Arc<Artifacts>,
    pub accounts: Arc<Accounts>,
    pub scanning: Arc<Scanning>,
    pub placement: Arc<Placement>,
    pub bundles: Arc<Bundles>,
    pub webhooks: Arc<Webhooks>,
    pub replication: Arc<Replication>,
    pub lifecycle: Arc<Lifecycle>,
    pub admin: Arc<Admin>,
    pub upgrade: Arc<Upgrade>,
    /// The owner of two sources of metrics. Open connections keep the metrics, which must not keep a former term alive.
    _sources: Arc<dyn std::fmt::Debug + Send + Sync>,
}

/// The parts of a node that only single features need.
#[derive(Debug)]
pub struct FeatureParts<'a> {
    /// Knows the state of directories, and the keys of workload issuers that it lacks.
    pub authenticator: &'a Arc<Authenticator>,
    /// The metadata snapshots.
    pub snapshots: Snapshots,
    /// The migration of this node's pre-join data, while it is unfinished.
    pub migration: Option<Arc<Migration>>,
    /// The node's key.
    pub secret: NodeSecret,
    /// The programs that the node has downloaded for itself.
    pub programs: Programs,
}

impl Services {
    /// Creates all services, and adds their jobs, workers and peer protocols to `registrations`.
    pub fn new(node: &Handles, parts: FeatureParts<'_>, registrations: &mut Registrations) -> Self {
        let FeatureParts { authenticator, snapshots, migration, secret, programs } = parts;
        registrations.metrics(&node.site);
        registrations.metrics(&node.jobs);
        let sources = (Arc::new(node.transfers.clone()), Arc::new(node.cache.clone()));
        registrations.metrics(&sources.0);
        registrations.metrics(&sources.1);
        let (core, unscanned) = Core::new(node, registrations);
        let artifacts = Artifacts::new(node, &core);
        let accounts = Accounts::new(node, authenticator);
        accounts.register(registrations);
        let scanning = Scanning::new(node, &core, &artifacts);
        scanning.register(registrations, unscanned);
        let placement = Placement::new(node, &core);
        placement.register(registrations);
        let upgrade = Upgrade::new(node, &core, &placement, programs);
        upgrade.register(registrations);
        let bundles = Bundles::new(node, &core, &placement);
        let webhooks = Webhooks::new(node, &core);
        webhooks.register(registrations);
        let replication = Replication::new(node, &core, &placement);
        replication.register(registrations);
        let lifecycle = Lifecycle::new(node, &core, &artifacts, &placement, &webhooks, snapshots.clone());
        lifecycle.register(registrations);
        let parts = AdminParts {
            artifacts: Arc::clone(&artifacts),
            accounts: Arc::clone(&accounts),
            scanning: Arc::clone(&scanning),
            placement: Arc::clone(&placement),
            webhooks: Arc::clone(&webhooks),
            lifecycle: Arc::clone(&lifecycle),
            snapshots,
            migration,
            secret,
        };
        let admin = Admin::new(node, &core, parts);
        admin.register(registrations);
        wiring::service! {
            ..node { model, site, clock, cache, audit, resources },
            projects: core.projects,
            gates: core.gates,
            registry: core.registry,
            artifacts,
            accounts,
            scanning,
            bundles,
            placement,
            webhooks,
            replication,
            lifecycle,
            admin,
            upgrade,
            _sources: Arc::new(sources),
        }
    }
}

/// A governed kind that is in the list.
pub trait ListedKind: GovernedResource {
    /// The service that owns the kind.
    fn service(services: &Services) -> &Self::Service;
}

/// A visitor that is called with the type of each kind.
pub trait KindVisitor {
    /// Called once for each kind.
    fn visit<K: ListedKind>(&mut self);
}

macro_rules! kinds {
    ($($service:ident::$kind:ident,)+) => {
        $(impl ListedKind for $service::$kind {
            fn service(services: &Services) -> &Self::Service {
                &services.$service
            }
        })+

        /// The descriptions of all governed kinds.
        pub const GOVERNED_KINDS: &[&KindSpec] = &[$($service::$kind::SPEC,)+];

        /// Calls the visitor with the type of every governed kind.
        pub fn visit_kinds(visitor: &mut impl KindVisitor) {
            $(visitor.visit::<$service::$kind>();)+
        }
    };
}

kinds! {
    projects::QuotaKind,
    artifacts::LabelKind,
    cache::UpstreamKind,
    accounts::RoleKind,
    gates::TrustEntryKind,
    webhooks::WebhookKind,
    gates::GateKind,
    gates::ExceptionKind,
    placement::PolicyKind,
    placement::TagOverrideKind,
    lifecycle::RetentionRuleKind,
    lifecycle::DefaultRetentionKind,
    projects::ImmutableRuleKind,
    scanning::ScannerKind,
    accounts::OidcProviderKind,
    accounts::WorkloadTrustKind,
    replication::ReplicationRuleKind,
    accounts::LdapDirectoryKind,
}
