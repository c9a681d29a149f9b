//! This site's own state, from which its reports and answers are made.

use std::collections::{BTreeMap, BTreeSet};

use api_types::in_use::InUseFigures;
use content::ArtifactError;
use futures::future::BoxFuture;
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::{Digest, RepositoryName, Tag, Timestamp};
use storage::meta::MetaError;

use crate::{PolicyKey, PolicyReport, ServedTag};

/// The tags in this site's report.
#[derive(Debug, Default)]
pub struct LocalTags {
    /// Each with its project.
    pub tags: Vec<(ScopeId, RepositoryName, Tag, ServedTag)>,
    /// Whether any are left out.
    pub is_truncated: bool,
}

/// The images in use at this site.
#[derive(Debug)]
pub struct LocalUse {
    /// The manifests and the blocked layers, by project. `None` has those whose names lead to no project.
    pub digests: BTreeMap<Option<ScopeId>, BTreeSet<Digest>>,
    /// `None` if it has no sets.
    pub figures: Option<InUseFigures>,
    /// Whether an image is in use whose digest is not known.
    pub has_unknown: bool,
}

/// A version that this site protects from deletion.
#[derive(Clone, Copy, Debug)]
pub struct KeptDigest {
    /// Its project.
    pub scope: ScopeId,
    /// Its manifest or index.
    pub digest: Digest,
    /// Whether the project is a proxy cache.
    pub is_cached: bool,
}

/// The service that knows this site's state.
pub trait LocalState: std::fmt::Debug + Send + Sync {
    /// The version of the program, never one that is on trial.
    fn version(&self) -> String;

    /// Waits until the progress on policies reflects all earlier commits. Returns `false` on timeout.
    fn await_comparison(&self) -> BoxFuture<'_, bool>;

    /// The same without bringing the comparison forward, so that the reports of many sites share one.
    fn await_routine_comparison(&self) -> BoxFuture<'_, bool>;

    /// The fingerprint of each policy that each of these sites has if it is in sync with this one.
    fn bases(&self, sites: &[NodeKey]) -> BTreeMap<(NodeKey, PolicyKey), u64>;

    /// The progress on a policy within the projects that `is_shown` admits; `None` if the policy is not known.
    fn progress(&self, key: &PolicyKey, is_shown: &dyn Fn(&ScopeId) -> bool) -> Option<PolicyReport>;

    /// The progress on each policy for an authority. Each has a hash of the parts whose change is worth a request.
    fn progress_for(&self, authority: &NodeKey) -> Vec<(u64, PolicyKey, PolicyReport)>;

    /// Starts policies, each from the given version on, for the images that were pushed up to a time.
    fn start_policies<'a>(&'a self, policies: &'a [(PolicyKey, Timestamp)], at: Timestamp) -> BoxFuture<'a, ()>;

    /// The version of a tag that a pull gets.
    fn served_tag<'a>(
        &'a self,
        name: &'a RepositoryName,
        tag: &'a Tag,
    ) -> BoxFuture<'a, Result<ServedTag, ArtifactError>>;

    /// The same for the overridden and the newest wanted tags.
    fn served_tags(&self) -> BoxFuture<'_, LocalTags>;

    /// The images in use. The layers in `blocked` count as blocked, since their block may not have arrived.
    fn used_images<'a>(&'a self, blocked: &'a BTreeSet<Digest>) -> BoxFuture<'a, Result<LocalUse, MetaError>>;

    /// The figures of the sets; `None` if there are none.
    fn set_figures(&self) -> Option<InUseFigures>;

    /// The versions that sets, overrides and upgrades protect.
    fn kept_digests(&self) -> BoxFuture<'_, Result<Vec<KeptDigest>, MetaError>>;
}
