//! The registry's business logic, without HTTP.
//!
//! Every method takes a permit of [`crate::policy`] that proves the caller may perform that action. It returns a value
//! or an error enum defined in the same file; the HTTP server turns them into status codes.

pub mod chart_testing;
pub mod repair;
pub mod project_details;
pub mod stored;
pub mod errors;
pub mod delete;
pub mod push;
pub mod pull;
mod access_keys;
mod artifact_changes;
mod artifacts;
mod attached;
mod audit;
mod blobs;
use storage::error::InternalFault;
pub mod bringing;
pub mod bundle;
mod cached;
mod callers;
pub mod chart;
mod configuration;
mod conflict_words;
mod copies;
mod copy;
mod copy_plan;
mod damage;
mod deleted;
mod describe;
pub mod events;
mod files;
pub mod findings;
mod for_sites;
mod forwarded_changes;
pub mod governed;
mod holders;
mod home;
pub mod identity;
mod immutable;
pub mod inspect;
mod jobs;
mod labels;
mod late_records;
pub mod live;
pub mod maintenance;
mod manifests;
mod members;
mod mesh;
pub mod metadata;
pub mod migration;
pub mod mirror;
pub mod oidc;
mod on_hold;
mod outage;
pub mod outside;
pub mod overview;
mod people;
pub mod placement;
mod platforms;
mod projects;
mod proxied;
mod prune;
mod pulls;
mod rebuild;
mod records;
mod referrers;
mod remote;
mod repeated;
mod residency;
pub mod retention;
mod robots;
pub mod scanning;
pub mod search;
pub mod security;
mod shelf;
mod statistics;
mod summaries;
mod tags;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod twins;
mod undelete;
mod undelete_copy;
pub mod untagged;
mod uploads;
mod workloads;

use std::sync::Arc;

use protocol::ProjectName;
use protocol::seam::{Clock, Entropy};

use crate::auth::Actor;
use crate::directory::{Directory, DirectoryError};
use crate::fetch::Fetch;
use crate::mesh::Site;
use ground::config::ProjectCreation;
use ground::workers::{LostTask, TaskScope};
use storage::Store;
use storage::meta::{Act, MetaError, StoredProject};
use storage::store::StoreError;

use self::migration::Migration;
use self::mirror::Mirror;
use self::pulls::PullLog;
use self::twins::TwinProjects;

pub use artifacts::{Artifact, ArtifactExtras, Candidate, LIST_ARTIFACTS, MAX_LOOKED, READ_ARTIFACT, Survey};
pub use audit::{AuditQuery, RefusedRequest};
pub use blobs::{Blob, BlobError, ReadableBlob};
pub use chart::ChartPart;
pub use configuration::{ConfigurationError, Configured, configuration_items};
pub use copy::{CopySource, PULL};
pub use copy_plan::{CopiedParts, CopyError};
pub use describe::{Child, Described, Platform, accessory_kind};
pub use files::ArtifactText;
pub use jobs::GcOptions;
pub use maintenance::Upkeep;
pub use manifests::{ManifestError, ManifestPush, PushedManifest};
pub use members::{MemberSelector, ProjectMembership};
pub use outage::LocalImage;
pub use people::{NewPassword, NewPerson, PeopleError, RequestOrigin};
pub use projects::{NewProject, ProjectDetails};
pub use proxied::{MirrorProject, WhyPull};
pub use records::RecordsError;
pub use referrers::Referrers;
pub use robots::{NewRobot, RequestedPermission, RobotWish, creator, gifts_of};
pub use shelf::{LIST_REPOSITORIES, MAX_DESCRIPTION, RepositoryQuery, ShelfError};
pub use statistics::Statistics;
pub use tags::TagError;
pub use undelete::Undeleted;
pub use uploads::{MountOutcome, ReceivedBlob, UploadError};

pub use storage::blobs::OpenBlob;
pub use storage::meta::{Listing, Page, Referrer, StoredManifest};
pub use storage::uploads::{SessionInfo, UploadId, Writer};












pub struct Registry;
