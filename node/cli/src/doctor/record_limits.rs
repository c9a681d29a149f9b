//! The check for sites that are at or near a limit on their records.

use wire::sites::SiteOverview;

use super::checks::Check;

/// A finding about one site, if there is any. It fails only at a site whose own records are refused.
pub(super) fn check(site: &SiteOverview) -> Option<Check> {
    let limit = site.record_limit.as_ref()?;
    let (cause, fix) = (format!("{} {}", site.site, limit.problem), format!("at an authority: {}", limit.fix));
    let effect = "pushes beyond the limit stay at that site until other sites accept them";
    let finding = if site.here && limit.state == "full" { Check::fail } else { Check::warn };
    Some(finding("record limit", cause, effect, fix))
}
