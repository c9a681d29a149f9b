//! This node as a site: implements the ports of the mesh on top of the store and the model.
//!
//! - [`roster`]: the sites, and the scopes that each may hold;
//! - [`records`]: reading records for peers, and storing theirs;
//! - [`blobs`]: serving blobs to authorised peers;
//! - [`admission`]: admitting or refusing a peer's connection;
//! - [`invitation`], [`enrolment`] and [`membership`]: adding and removing sites, and their status;
//! - [`ca`] and [`certificates`]: HTTPS by the mesh's own CA;
//! - [`accounts`]: sending password verifiers to the sites where a user may log in;
//! - [`forward`]: forwarding administration requests to another site;
//! - [`logins`]: having an authority check a log-in with an identity source;
//! - [`home`]: tags of projects that have a home;
//! - [`residency`]: the regions in which the bytes of a repository may be;
//! - [`keep`]: promises to keep what another site prunes;
//! - [`hand_over`]: having another site fetch a push, or the last copies of a departing site;
//! - [`root`]: requests that the root key must sign;
//! - [`rpc`]: typed requests between sites;
//! - [`services`]: what this node does for peers beyond records.

pub mod accounts;
pub mod admission;
mod attempt_limit;
pub mod blobs;
pub mod ca;
mod ca_escrow;
pub mod certificates;
pub mod damage;
pub mod enrolment;
mod filter;
pub mod forward;
pub mod hand_over;
pub mod home;
mod host_name;
pub mod invitation;
pub mod keep;
pub mod logins;
pub mod membership;
mod metrics;
pub mod records;
pub mod residency;
pub mod root;
pub mod roster;
pub mod rpc;
mod saved_peers;
pub mod services;

pub use filter::SiteFilter;
pub use host_name::HostName;
pub use membership::conflicts::ConflictSummary;
pub use membership::editing::{BUILT_IN_LABELS, SiteEdit};
pub use membership::enrolment::NewEnrolmentKey;
pub use membership::history::HistoryStatus;
pub use membership::overview::{before, period, some, taken_out, was_removed};
pub use membership::projects::simplified_projects;
pub use membership::renewal::Labels;
pub use membership::revocation::{LIKELY_SECONDS, SiteEndReason, VerdictSigner};
pub use membership::root_statements::RootAct;
pub use membership::{MeshError, OpenSite, Site, SiteToInvite, is_word};
