//! The check for sites that are at or near a limit on their records.

use api_types::overview::rules;
use api_types::sites::SiteOverview;

use super::checks::Check;

/// A finding about one site, if there is any.
pub(super) fn check(site: &SiteOverview) -> Option<Check> {
    let limit = site.record_limit.as_ref()?;
    Some(Check::evaluated("record limit", format!("{} {}", site.site, limit.problem), rules::record_limit(site)))
}
