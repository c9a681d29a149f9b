//! The checks of the number of copies that images have.

use api_types::copies::{CopyCounts, SoleHolder, first_of};
use api_types::node::NodeStatus;
use protocol::Timestamp;

use super::checks::Check;
use crate::format::ago;
use crate::plain::line;

/// Returns a check for each finding, or one with the counts if all is well. Empty at a site that does not count copies.
pub(crate) fn checks(status: &NodeStatus, now: Timestamp) -> Vec<Check> {
    let Some(counts) = &status.copies else { return Vec::new() };
    let mut figures = format!(
        "images with no copy: {}, with one: {}, with more: {}",
        counts.no_copy, counts.one_copy, counts.several_copies
    );
    for (number, what) in [(counts.unknown, "unknown"), (counts.uncounted, "not counted here")] {
        if number > 0 {
            figures.push_str(&format!(", {what}: {number}"));
        }
    }
    let figures = format!("{figures} ({})", ago(now, counts.counted));
    let mut findings = counts.findings();
    let Some(last) = findings.last_mut() else { return vec![Check::ok("copies", figures)] };
    last.examples = format!("{}; {figures}", last.examples);
    let checks = findings.into_iter().map(|found| {
        Check::evaluated("copies", line(&format!("{}: {}", found.summary, found.examples)), Some(found.finding))
    });
    checks.collect()
}

/// A sentence for each site and region whose loss would cost images.
pub(crate) fn sole_holders(counts: &CopyCounts) -> Vec<String> {
    let sites = counts.only_at_sites.iter().map(|it| ("at the site", it));
    let regions = counts.only_in_regions.iter().map(|it| ("in the region", it));
    let sentence = |(place, SoleHolder { name, images, examples }): (_, &_)| {
        let are = if *images == 1 { "image is" } else { "images are" };
        line(&format!("{images} {are} only {place} {name}: {}", first_of(examples, *images))).into_owned()
    };
    sites.chain(regions).map(sentence).collect()
}
