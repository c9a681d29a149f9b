//! Administration of users, groups, robots, members and access keys, and of the identity sources: LDAP directories,
//! OIDC providers and workload trusts.
//!
//! The crate `auth` checks credentials, and `model` holds the accounts. This one applies the permits and talks to providers.
//!
//! Only an authority with the client secret talks to an OIDC provider. Other sites hand each step of a log-in to one.

mod access_keys;
pub mod identity;
mod ldap_directory_kind;
pub mod members;
mod metrics;
pub mod oidc;
mod oidc_provider_kind;
mod robots;
mod role_kind;
mod users;
mod workload_trust_kind;
mod workloads;

use std::sync::Arc;
use std::time::Duration;

use audit::AuditTrail;
use auth::Authenticator;
use base::workers::TaskScope;
use cache::ProxyCache;
use model::Model;
use protocol::io::{Clock, Entropy};
use resources::Resources;
use site::Site;
use storage::Store;
use wiring::{Handles, Registrations};

pub use identity::SourceRequestError;
pub use identity::harbor_settings::SEARCH_PASSWORD;
pub use ldap_directory_kind::LdapDirectoryKind;
pub use members::{MemberSelector, ProjectMembership};
pub use oidc::OidcError;
pub use oidc::flow::{BrowserLogin, CALLBACK_PATH, ProviderAnswer, ProviderLogin};
pub use oidc::harbor::CLIENT_SECRET;
pub use oidc_provider_kind::OidcProviderKind;
pub use robots::{NewRobot, RequestedPermission, RobotUpdate, creator, permissions_of};
pub use role_kind::RoleKind;
pub use users::{NewPassword, NewUser, RequestOrigin, UserError};
pub use workload_trust_kind::WorkloadTrustKind;

/// The interval for checking whether a provider or a workload issuer has to be queried.
const PROVIDERS_PERIOD: Duration = Duration::from_secs(1);

/// Manages accounts and identity sources.
#[derive(Clone, Debug)]
pub struct Accounts {
    authenticator: Arc<Authenticator>,
    store: Arc<Store>,
    model: Arc<Model>,
    site: Arc<Site>,
    cache: ProxyCache,
    audit: Arc<AuditTrail>,
    resources: Arc<Resources>,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    scope: TaskScope,
    key_fetches: Arc<workloads::KeyFetches>,
    oidc: Arc<oidc::OidcState>,
}

impl Accounts {
    /// Creates the service.
    #[must_use]
    pub fn new(node: &Handles, authenticator: &Arc<Authenticator>) -> Arc<Self> {
        Arc::new(wiring::service! {
            ..node { store, model, site, cache, audit, resources, clock, entropy, scope },
            authenticator: Arc::clone(authenticator),
            key_fetches: Arc::default(),
            oidc: Arc::default(),
        })
    }

    /// Adds the service's background work and peer protocols to a node.
    pub fn register(self: &Arc<Self>, node: &mut Registrations) {
        node.metrics(self);
        self.register_relay(&mut node.protocols);
        let refresh = (Arc::clone(self), node.scope.clone());
        node.periodic("people of providers", PROVIDERS_PERIOD, &refresh, async |(this, scope)| {
            let mut changes = this.model.changes();
            this.refresh_provider_users(&scope).await;
            if !this.may_have_provider_users().await {
                scope.wait_for(changes.changed()).await;
            }
        });
        let unknown_keys = Arc::new(self.authenticator.unknown_issuer_keys());
        node.worker("keys of issuers", &(Arc::clone(self), unknown_keys), async |(this, unknown_keys)| {
            let mut changes = this.model.changes();
            loop {
                this.clock.sleep(PROVIDERS_PERIOD).await;
                changes.mark_unchanged();
                this.fetch_issuer_keys(&unknown_keys).await;
                if this.model.read(|snapshot| snapshot.workload_trusts().next().is_none()) {
                    let _ = changes.changed().await;
                }
            }
        });
    }
}

/// Returns one of Harbor's log-in settings, from the directory or provider that it maps to.
#[must_use]
pub fn harbor_login_setting(snapshot: &model::ModelSnapshot, name: &str) -> Option<serde_json::Value> {
    identity::harbor_settings::shown(snapshot, name).or_else(|| oidc::harbor::shown(snapshot, name))
}
