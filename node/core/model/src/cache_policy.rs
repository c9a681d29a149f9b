//! The form of a replication policy in a proxy cache. Nobody lists an upstream, so the policy names its images exactly.

use protocol::record::governed::{PlacementMode, PlacementPolicy};

/// Most images of one policy.
const MAX_IMAGES: usize = 64;

/// The repositories and tags of a policy, in every combination.
pub fn images(policy: &PlacementPolicy) -> impl Iterator<Item = (&str, &str)> {
    policy.repositories.iter().flat_map(|path| policy.tags.iter().map(move |tag| (path.as_str(), tag.as_str())))
}

/// Checks that a policy can apply to a proxy cache.
pub fn check(policy: &PlacementPolicy) -> Result<(), String> {
    let unsupported = [
        ("except_tags", !policy.except_tags.is_empty()),
        ("versions", !policy.versions.is_empty()),
        ("untagged", policy.untagged),
        ("labels", !policy.labels.is_empty()),
        ("media_types", !policy.media_types.is_empty()),
        ("pushed_within", policy.pushed_within > 0),
        ("pulled_within", policy.pulled_within > 0),
        ("newest", policy.newest > 0),
        ("min_copies", policy.min_copies > 0),
        ("allowed_regions", !policy.allowed_regions.is_empty()),
        ("prune", policy.prune),
        ("the mode on-pull", policy.mode == PlacementMode::OnPull),
        ("monthly_bytes", policy.monthly_bytes > 0),
        ("a rate: limit the project with proxy_speed_kb", policy.rate > 0),
    ];
    let count = policy.repositories.len() * policy.tags.len();
    if count == 0 || policy.repositories.iter().chain(&policy.tags).any(|text| text.contains('*')) {
        Err("a policy of a proxy cache needs a repository and a tag without wildcards, such as library/nginx and 1.27"
            .into())
    } else if count > MAX_IMAGES {
        Err(format!("a policy of a proxy cache may name {MAX_IMAGES} images, not {count}: split it"))
    } else if let Some((field, _)) = unsupported.into_iter().find(|(_, is_set)| *is_set) {
        Err(format!("a policy of a proxy cache can't have {field}"))
    } else {
        Ok(())
    }
}
