//! This site's membership in the mesh: inviting and admitting other sites, and managing their rights.
//!
//! Owns the handle of the running member, once there is one. Grants and revocations are records, written through the
//! store like everything else. The submodules cover invitations (`inviting`), admission (`welcome`), id blocks (`ids`),
//! machines that ask to join ([`enrolment`], `approvals`), grant renewal ([`renewal`]), revocation and departure ([`revocation`],
//! [`leaving`]), root statements ([`root_statements`]), the status of all sites ([`overview`], [`ping`], [`links`]), clock
//! correction ([`time`]), and a site's CA certificate ([`certify`]).

mod absence;
mod approvals;
mod arrivals;
mod authored;
mod catch_up;
pub mod certify;
pub mod conflicts;
mod delete_right;
pub mod editing;
pub mod enrolment;
pub mod founders;
mod freeze;
pub mod history;
mod ids;
mod inviting;
pub mod leaving;
mod level;
mod limits;
pub(crate) mod line;
pub mod links;
mod merging;
pub mod named_projects;
pub mod names;
pub mod overview;
pub mod ping;
pub mod positions;
pub mod projects;
mod reachability;
pub mod renewal;
mod replacing;
pub mod revocation;
mod revocation_preview;
pub mod root_statements;
pub mod time;
mod uplink;
mod welcome;

pub use catch_up::set_catching_up;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, Weak};

use base::cost::Mutex;
use base::os::CorrectedClock;
use mesh::endpoint::PeerAddress;
use mesh::member::MeshMember;
use protocol::identity::NodeKey;
use protocol::io::{Clock, Entropy};
use protocol::record::{GrantAction, RecordId, RecordKey, RecordKind, ScopeId, ValueLayout as _};
use protocol::trust::Renewal;
use protocol::trust::{Grant, MeshTrust};
use protocol::view::Topic;
use serde_json::{Value, json};
use storage::Store;
use storage::identity::{IdentityError, IdentityFiles};
use storage::meta::{ActorOrigin, AuditContext, EventDetail, GovernedChange, GovernedKind, MetaError, Operation};
use tokio::sync::Notify;

use crate::attempt_limit::Tries;
use crate::certificates::Certificates;
use crate::records::SiteRecords;
use crate::rpc::PeerProtocols;
use inviting::MAX_INVITATIONS;

pub use inviting::{SiteToInvite, is_word};

/// The shortest key prefix that selects a site.
const MIN_KEY: usize = 8;

/// The reason that a mesh operation failed.
#[derive(Debug, thiserror::Error)]
pub enum MeshError {
    /// An argument is invalid.
    #[error("{0}")]
    Invalid(String),
    /// Some of several sites can't be invited, so none was.
    #[error("no site was invited: {0}")]
    Several(String),
    /// There is no such site.
    #[error("no site is called {0:?}: `portolan mesh sites` shows them")]
    NoSite(String),
    /// No machine with this fingerprint is asking to join.
    #[error("no machine {0:?} is waiting for approval, or several match: `portolan mesh pending` shows them")]
    NoMachine(String),
    /// No invitation or key has this name.
    #[error("no invitation and no enrolment key is called {0:?}: `portolan mesh pending` shows them")]
    NoInvitation(String),
    /// A site of that name exists or is invited.
    #[error(
        "a site called {0:?} already exists or is invited: choose another name, or cancel the invitation with `portolan mesh withdraw`"
    )]
    Taken(String),
    /// This node's grant does not allow it.
    #[error("this site is not an authority. Run this at an authority (`portolan mesh sites`)")]
    NotAllowed,
    /// Another authority suspended this one.
    #[error("this site is suspended by another authority: only the root key can lift the suspension")]
    Suspended,
    /// That site is not below this one. The text says who may change it.
    #[error("{0}")]
    NotBelow(String),
    /// Only authorities are suspended.
    #[error(
        "{0:?} is not an authority that this site may suspend: for a site below this one, use `portolan mesh revoke`"
    )]
    NotSuspended(String),
    /// All id blocks are allocated.
    #[error(
        "this site has no block of ids left for another authority: invite an ordinary site, and promote it with the \
         root key (`portolan mesh root request authority SITE`)"
    )]
    NoIds,
    /// Too many invitations are open.
    #[error("{MAX_INVITATIONS} invitations are open: wait until some are used or expire")]
    TooMany,
    /// The clock has jumped ahead by so many days.
    #[error(
        "the clock is {0} days past the last confirmed time: set it, or if it is right run `portolan job run confirm-clock`"
    )]
    ClockJump(u64),
    /// The node has no endpoint.
    #[error("this node is not connected to a mesh: run `portolan init`, or set mesh.listen and restart the node")]
    NoEndpoint,
    /// A site may have the last copy of an image.
    #[error("{0}")]
    LastCopies(String),
    /// The caller has confirmed another outcome.
    #[error(transparent)]
    PreviewChanged(#[from] api_types::fingerprint::PreviewChanged),
    /// Another site was not reached, or did not answer.
    #[error("{0}")]
    Unreached(String),
    /// The node's identity files can't be used.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The store failed.
    #[error(transparent)]
    Meta(#[from] MetaError),
}

/// The dependencies of a site.
#[derive(Debug)]
pub struct OpenSite {
    /// The store.
    pub store: Arc<Store>,
    /// The records as the mesh sees them, and the roster.
    pub records: Arc<SiteRecords>,
    /// The node's identity files.
    pub identity_files: IdentityFiles,
    /// The clock, which peers may correct.
    pub time: Arc<CorrectedClock>,
    /// Randomness.
    pub entropy: Arc<dyn Entropy>,
    /// The certificates that it presents to clients.
    pub certificates: Arc<Certificates>,
    /// The addresses that this node advertises.
    pub advertised: Vec<PeerAddress>,
}

/// This node's site in the mesh.
#[derive(Debug)]
pub struct Site {
    store: Arc<Store>,
    records: Arc<SiteRecords>,
    identity_files: IdentityFiles,
    clock: Arc<dyn Clock>,
    /// The same clock, for correcting it.
    time: Arc<CorrectedClock>,
    /// The peers' time reports while the machine's clock is ahead.
    ahead: time::Ahead,
    entropy: Arc<dyn Entropy>,
    certificates: Arc<Certificates>,
    advertised: Vec<PeerAddress>,
    names: Mutex<names::KnownNames>,
    uplink: uplink::Uplink,
    member: OnceLock<Arc<MeshMember>>,
    /// The peer group that founded the mesh, if this site belongs to it.
    founders: OnceLock<founders::Founders>,
    /// The source of the main listener's certificate, if it has TLS.
    https: OnceLock<Arc<dyn tls::CertificateSource>>,
    /// The reason that it has not joined the mesh, although it should.
    kept_out: Mutex<Option<String>>,
    /// The handlers for peers. The reference is weak because they hold this site.
    exchanges: OnceLock<Weak<PeerProtocols>>,
    /// One change of invitations and grants at a time.
    turn: tokio::sync::Mutex<()>,
    /// One renewal of this site's own grant at a time.
    renewing: tokio::sync::Mutex<()>,
    /// Held while a grant is adopted.
    adopting: Mutex<()>,
    /// Held while a departure is checked, which reads all records.
    checking_farewell: tokio::sync::Mutex<()>,
    /// Held while records are set aside or restored, and by a reader that must see each of them once.
    moving_records: tokio::sync::Mutex<()>,
    /// The last contact with each site since this node started. Presence forgets a site when it is removed.
    last_contacts: Mutex<BTreeMap<NodeKey, protocol::Timestamp>>,
    /// Triggers an immediate check of its own grant.
    look: Notify,
    /// The counts of invalid secrets, by address.
    tries: Mutex<Tries>,
    /// Whether it is about to leave.
    leaves: AtomicBool,
    /// The monotonic time until which it refuses pushes, because an authority is removing it.
    frozen_until: Mutex<Option<std::time::Duration>>,
    catching_up: AtomicBool,
    /// Other sites' reports about their links.
    link_reports: links::LinkReports,
    /// The last count of open conflicts.
    conflict_count: tokio::sync::Mutex<Option<conflicts::CountedConflicts>>,
    /// The progress of merging concurrent changes.
    merging: merging::Merging,
    /// The service that reserves the names of projects.
    name_reserver: OnceLock<Weak<dyn named_projects::NameReserver>>,
}

impl Site {
    /// The site of a store.
    #[must_use]
    pub fn new(parts: OpenSite) -> Arc<Self> {
        let OpenSite { store, records, identity_files, time, entropy, certificates, advertised } = parts;
        let clock = Arc::<CorrectedClock>::clone(&time);
        // A machine without a battery-backed clock starts in 1970, before its grants were written.
        if let Some(moment) = store.meta().trust().passed(&store.meta().membership().grant) {
            // Their author may have followed a fast clock.
            time.has_passed(protocol::record::HybridTime::at(moment).due());
        }
        Arc::new(Self {
            store,
            records,
            identity_files,
            clock,
            time,
            ahead: time::Ahead::default(),
            entropy,
            certificates,
            advertised,
            names: Mutex::default(),
            uplink: uplink::Uplink::default(),
            member: OnceLock::new(),
            founders: OnceLock::new(),
            https: OnceLock::new(),
            kept_out: Mutex::default(),
            exchanges: OnceLock::new(),
            turn: tokio::sync::Mutex::default(),
            renewing: tokio::sync::Mutex::default(),
            adopting: Mutex::default(),
            checking_farewell: tokio::sync::Mutex::default(),
            moving_records: tokio::sync::Mutex::default(),
            last_contacts: Mutex::default(),
            look: Notify::new(),
            tries: Mutex::default(),
            leaves: AtomicBool::default(),
            frozen_until: Mutex::default(),
            catching_up: AtomicBool::default(),
            link_reports: links::LinkReports::default(),
            conflict_count: tokio::sync::Mutex::default(),
            merging: merging::Merging::default(),
            name_reserver: OnceLock::new(),
        })
    }

    /// Adds the protocols of membership.
    pub fn register(self: &Arc<Self>, protocols: &mut PeerProtocols) {
        protocols.add(&renewal::RENEW, self, Self::renew_peer);
        protocols.add(&renewal::RENEW_FOR, self, async |site, _, (node, grant)| Ok(site.renew_here(node, grant).await));
        protocols.add_streaming(&ping::PING, self, |_, _, frame, responder| ping::echo(frame, responder));
        protocols.add(&positions::POSITIONS, self, async |site, _, ()| site.report_positions());
        protocols.add(&positions::WRITTEN, self, Self::report_written);
        protocols.add(&links::LINKS, self, async |site, _, ()| Ok(site.report_links().await));
        protocols.add(&certify::CERTIFY, self, async |site, peer, key| Ok(site.certify_peer(peer, &key)));
        protocols.add(&time::TIME, self, async |site, _, ()| Ok(site.own_time()));
        protocols.add(&freeze::FREEZE, self, async |site, _, is_frozen| site.set_frozen(is_frozen));
        protocols.add(&leaving::LEAVE, self, Self::take_leave);
        protocols.add(&projects::HANDED_OVER, self, Self::end_hand_over);
        protocols
            .add(&catch_up::CAUGHT_UP, self, async |site, peer, asked| Ok(site.report_caught_up(peer, asked).await));
    }

    /// Sets the handlers for peers. Called once, before the node joins the mesh.
    pub fn set_protocols(&self, exchanges: &Arc<PeerProtocols>) {
        drop(self.exchanges.set(Arc::downgrade(exchanges)));
    }

    /// The handlers for peers.
    pub(super) fn exchanges(&self) -> Option<Arc<PeerProtocols>> {
        self.exchanges.get()?.upgrade()
    }

    /// Sets the running mesh member.
    pub fn takes_part(&self, member: Arc<MeshMember>) {
        drop(self.member.set(member));
        // A grant that was due at the start could not be renewed until now.
        self.look.notify_one();
    }

    /// Records why the node is not in its mesh although it should be; `None` clears the reason.
    pub fn is_kept_out(&self, why: Option<String>) {
        *self.kept_out.lock() = why;
    }

    /// The reason that the node is not in its mesh although it should be.
    #[must_use]
    pub fn kept_out(&self) -> Option<String> {
        self.kept_out.lock().clone()
    }

    pub(crate) fn meta(&self) -> &storage::meta::MetaStore {
        self.store.meta()
    }

    /// Whether another node of the cluster acts for this site.
    pub(crate) fn is_follower(&self) -> bool {
        self.store.meta().is_follower()
    }

    /// The running member, if the node takes part.
    #[must_use]
    pub fn member(&self) -> Option<&Arc<MeshMember>> {
        self.member.get()
    }

    fn running(&self) -> Result<&Arc<MeshMember>, MeshError> {
        self.member.get().ok_or(MeshError::NoEndpoint)
    }

    /// The records of this site and the roster.
    #[must_use]
    pub const fn records(&self) -> &Arc<SiteRecords> {
        &self.records
    }

    /// The certificates that this site presents to clients when it uses the mesh's own CA.
    #[must_use]
    pub const fn certificates(&self) -> &Arc<Certificates> {
        &self.certificates
    }

    /// Names the source of the certificate that this site serves, for its status.
    pub fn serves_https(&self, source: Arc<dyn tls::CertificateSource>) {
        let _ = self.https.set(source);
    }

    /// The state of that certificate; `None` without TLS.
    pub fn https_status(&self) -> Option<tls::Status> {
        self.https.get().map(|source| source.status())
    }

    /// The site's clock.
    pub const fn clock(&self) -> &Arc<dyn Clock> {
        &self.clock
    }

    /// Whether this site's own grant lets it admit other sites.
    #[must_use]
    pub fn may_issue(&self) -> bool {
        self.issues().is_ok()
    }

    /// Returns the grant under which this site issues grants.
    fn issues(&self) -> Result<RecordId, MeshError> {
        let own = self.is_authority()?;
        let is_suspended = self.records.trust().is_suspended(&self.store.meta().author());
        if is_suspended { Err(MeshError::Suspended) } else { Ok(own) }
    }

    /// The same, even while another authority suspends this one: it may still suspend that one, and appeal to the root.
    fn is_authority(&self) -> Result<RecordId, MeshError> {
        let trust = self.records.trust();
        let own = self.store.meta().membership().grant;
        if trust.allows(&own, GrantAction::Issue, &ScopeId::trust(trust.mesh()), None) {
            Ok(own)
        } else {
            Err(MeshError::NotAllowed)
        }
    }

    /// The name of this site.
    #[must_use]
    pub fn name(&self) -> String {
        let trust = self.records.trust();
        trust.grant(&self.store.meta().membership().grant).map(|grant| grant.site.clone()).unwrap_or_default()
    }

    /// The key of the node of a site.
    #[must_use]
    pub fn key_of(&self, site: &str) -> Option<NodeKey> {
        self.node_of(&self.records.trust(), site).ok()
    }

    /// Returns the node of a site, by its name or a prefix of its key. Current members take precedence over former
    /// ones.
    pub fn node_of(&self, trust: &MeshTrust, site: &str) -> Result<NodeKey, MeshError> {
        let may_be_key = site.len() >= MIN_KEY && site.bytes().all(|digit| digit.is_ascii_hexdigit());
        let is_key = |node: &NodeKey| may_be_key && node.to_string().starts_with(site);
        let named = trust.nodes().filter(|node| newest(trust, node).is_some_and(|it| it.site == site) || is_key(node));
        let (mut there, gone): (Vec<NodeKey>, Vec<NodeKey>) = named.partition(|node| trust.lasting(node).is_some());
        if there.len() > 1 {
            return Err(MeshError::Invalid(format!(
                "{} sites are called {site:?}: choose one by a prefix of its key, from `portolan mesh sites \
                 --output json`",
                there.len()
            )));
        }
        there.pop().or_else(|| gone.into_iter().next()).ok_or_else(|| MeshError::NoSite(site.into()))
    }

    /// Writes a grant, or the renewal that has the same effect, and the audit event.
    async fn write_grant(
        &self,
        grant: &Grant,
        renewal: Option<Renewal>,
        operation: Operation,
    ) -> Result<RecordId, MeshError> {
        let request = if operation == Operation::Create { "join" } else { "renew" };
        let after = json!({ "node": grant.node.to_string(), "labels": grant.labels, "grant_ends": grant.not_after.0 });
        let told = told(operation, &grant.site, Some(after));
        self.write_terms(grant, renewal, self.own_context(request), told).await
    }

    async fn write_terms(
        &self,
        grant: &Grant,
        renewal: Option<Renewal>,
        act: AuditContext,
        event: EventDetail,
    ) -> Result<RecordId, MeshError> {
        self.check_clock()?;
        let (kind, value) =
            renewal.map_or_else(|| (RecordKind::GRANT, grant.to_bytes()), |it| (RecordKind::RENEWAL, it.to_bytes()));
        let topic = self.topic(kind, &grant.node);
        Ok(self.store.meta().write_trust_record(topic, Some(value), self.store.due(), act, Some(event)).await?)
    }

    /// The topic about a node in the trust scope.
    fn topic(&self, kind: RecordKind, node: &NodeKey) -> Topic {
        Topic { scope: ScopeId::trust(self.records.trust().mesh()), kind, key: RecordKey::hash(&node.0) }
    }

    fn own_context(&self, request: &str) -> AuditContext {
        AuditContext {
            actor: "portolan".into(),
            at: self.clock.now(),
            request: request.into(),
            via: ActorOrigin::default(),
        }
    }

    fn random(&self) -> u64 {
        let mut bytes = [0; 8];
        self.entropy.fill(&mut bytes);
        u64::from_le_bytes(bytes)
    }

    /// Whether content with this digest belongs to a scope here.
    pub fn is_in(&self, scope: &ScopeId, digest: &protocol::Digest) -> Result<bool, MetaError> {
        self.store.meta().is_in_project(digest, scope)
    }

    /// For each digest, whether its content is stored here whole.
    pub async fn has(&self, scope: &ScopeId, digests: &[protocol::Digest]) -> Result<Vec<bool>, MetaError> {
        let mut had = Vec::with_capacity(digests.len());
        for few in digests.chunks(64) {
            had.extend(self.store.meta().are_served(scope, few)?);
            base::workers::yield_now().await;
        }
        Ok(had)
    }
}

/// The site name of each node, by its newest grant.
pub fn names(trust: &MeshTrust) -> BTreeMap<NodeKey, String> {
    trust.nodes().filter_map(|node| Some((node, newest(trust, &node)?.site.clone()))).collect()
}

/// The names of current members. Other names are free again, so that a replacement can take a site's name.
fn taken(trust: &MeshTrust) -> BTreeSet<String> {
    names(trust).into_iter().filter(|(node, _)| trust.lasting(node).is_some()).map(|(_, name)| name).collect()
}

pub(super) fn newest<'a>(trust: &'a MeshTrust, node: &NodeKey) -> Option<&'a Grant> {
    trust.grants_of(node).filter_map(|id| trust.grant(&id)).max_by_key(|grant| (grant.not_after, grant.serial))
}

/// An event about a site.
fn told(operation: Operation, site: &str, after: Option<Value>) -> EventDetail {
    let (kind, name, after) = (GovernedKind::Site, site.to_owned(), after.map(|after| after.to_string()));
    EventDetail::Governed(Box::new(GovernedChange { kind, operation, name, project: None, before: None, after }))
}
