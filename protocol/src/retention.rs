//! Which images of a repository stay, and why: a function of the rules, the images, their pulls and the time. No state.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use crate::placement::PlacedImage;
use crate::record::governed::{KeepLimit, RetentionRule};
use crate::selection::{TagSelector, attachment_subject};
use crate::{Digest, Timestamp};

/// An image that any site pulled within this time stays, whatever the rules say.
pub const IN_USE: Duration = Duration::from_secs(30 * 86_400);

/// The last pull of each image at any site.
pub type LastPulls = BTreeMap<Digest, Timestamp>;

/// Why an image stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeptBecause<'a> {
    /// This rule keeps it.
    Rule(&'a RetentionRule),
    /// This rule has conflicting versions or can't be read, so it might keep it.
    UnclearRule(&'a RetentionRule),
    /// A site pulled it at this time, within [`IN_USE`].
    Pulled(Timestamp),
    /// It is a signature or the like of an image that is in another repository, or gone.
    Attachment,
    /// It was pushed after the run began.
    PushedMeanwhile,
}

/// The enabled retention rules of one project, parsed.
#[derive(Clone, Debug, Default)]
pub struct RetentionRules {
    rules: Vec<(RetentionRule, TagSelector)>,
    unclear: Option<RetentionRule>,
}

impl RetentionRules {
    /// Of several rules that keep an image, the first is named.
    #[must_use]
    pub fn new(rules: impl IntoIterator<Item = RetentionRule>) -> Self {
        let mut parsed = Self::default();
        for rule in rules.into_iter().filter(|rule| rule.unclear || !rule.disabled) {
            let selector = TagSelector::parse(&rule.selection);
            if rule.unclear || selector.is_err() {
                parsed.unclear = Some(rule.clone());
            }
            parsed.rules.push((rule, selector.unwrap_or_default()));
        }
        parsed
    }

    /// Whether no rule is enabled.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// Whether a rule is about a repository, named without its project. Nothing is deleted in other repositories.
    #[must_use]
    pub fn cover(&self, path: &str) -> bool {
        self.rules.iter().any(|(_, selector)| selector.covers_repository(path))
    }

    /// The age of the oldest pull that can matter.
    #[must_use]
    pub fn pull_horizon(&self) -> Duration {
        let of = |(rule, _): &(RetentionRule, TagSelector)| match rule.limit {
            KeepLimit::LastPulled(_) => Duration::MAX,
            KeepLimit::PulledWithin(seconds) => Duration::from_secs(seconds),
            KeepLimit::All | KeepLimit::Newest(_) | KeepLimit::PushedWithin(_) => Duration::ZERO,
        };
        self.rules.iter().map(of).fold(IN_USE, Duration::max)
    }

    /// For each image of a covered repository, why it stays in a run that began at `now`; `None`: nothing here keeps it.
    #[must_use]
    pub fn judge(
        &self,
        path: &str,
        images: &[PlacedImage],
        pulls: &LastPulls,
        now: Timestamp,
    ) -> Vec<Option<KeptBecause<'_>>> {
        let mut verdicts = vec![None; images.len()];
        for (rule, selector) in self.rules.iter().filter(|(_, selector)| selector.covers_repository(path)) {
            for at in kept_by(rule, selector, images, pulls, now) {
                verdicts[at].get_or_insert(KeptBecause::Rule(rule));
            }
        }
        for (image, verdict) in images.iter().zip(&mut verdicts).filter(|(_, verdict)| verdict.is_none()) {
            let pulled = pulls.get(&image.digest).filter(|at| now.since(**at) <= IN_USE);
            *verdict = pulled
                .map(|at| KeptBecause::Pulled(*at))
                .or_else(|| is_attachment(image).then_some(KeptBecause::Attachment))
                .or_else(|| (image.pushed > now).then_some(KeptBecause::PushedMeanwhile))
                .or_else(|| self.unclear.as_ref().map(KeptBecause::UnclearRule));
        }
        verdicts
    }
}

fn is_attachment(image: &PlacedImage) -> bool {
    !image.tags.is_empty() && image.tags.iter().all(|tag| attachment_subject(tag).is_some())
}

/// The indexes of the images that one rule keeps. Equal times are ordered by digest, so all sites choose alike.
fn kept_by(
    rule: &RetentionRule,
    selector: &TagSelector,
    images: &[PlacedImage],
    pulls: &LastPulls,
    now: Timestamp,
) -> Vec<usize> {
    let is_selected = |image: &PlacedImage| {
        let by_tags =
            if image.tags.is_empty() { rule.untagged } else { image.tags.iter().any(|tag| selector.selects_tag(tag)) };
        by_tags && !is_attachment(image) && rule.labels.iter().all(|label| image.labels.contains(label))
    };
    let mut selected: Vec<usize> = (0..images.len()).filter(|at| is_selected(&images[*at])).collect();
    let pushed = |at: &usize| (images[*at].pushed, images[*at].digest);
    let pulled = |at: &usize| pulls.get(&images[*at].digest).copied();
    let is_within = |seconds, then| now.since(then) < Duration::from_secs(seconds);
    match rule.limit {
        KeepLimit::All => {}
        KeepLimit::Newest(count) => {
            selected.sort_unstable_by_key(|at| Reverse(pushed(at)));
            selected.truncate(count as usize);
        }
        KeepLimit::LastPulled(count) => {
            selected.sort_by_cached_key(|at| Reverse((pulled(at), pushed(at))));
            selected.truncate(count as usize);
        }
        KeepLimit::PushedWithin(seconds) => selected.retain(|at| is_within(seconds, images[*at].pushed)),
        KeepLimit::PulledWithin(seconds) => selected.retain(|at| pulled(at).is_some_and(|at| is_within(seconds, at))),
    }
    selected
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::KindValue as _;
    use crate::record::governed::TagSelection;

    const DAY: u64 = 86_400;

    fn days_ago(days: u64) -> Timestamp {
        Timestamp((1000 - days) * DAY * 1000)
    }

    /// The names of the images that stay, from images given as name, days since the push and days since the pull.
    fn kept(rules: Vec<RetentionRule>) -> String {
        let signature = format!("sha256-{}.sig", "a".repeat(64));
        let all = [
            ("v1.0", 90, Some(40)),
            ("v2.0", 80, Some(70)),
            ("used", 70, Some(29)),
            ("dev", 9, None),
            ("-", 5, None),
            (signature.as_str(), 1, None),
        ];
        let image = |(name, pushed, _): &(&str, u64, _)| PlacedImage {
            digest: Digest::sha256(name.as_bytes()),
            tags: [(*name).to_owned()].into_iter().filter(|name| name != "-").collect(),
            labels: ["good".to_owned()].into_iter().filter(|_| *name == "v2.0").collect(),
            types: Vec::new(),
            pushed: days_ago(*pushed),
        };
        let images: Vec<_> = all.iter().map(image).collect();
        let pulls = all.iter().zip(&images).filter_map(|(one, image)| Some((image.digest, days_ago(one.2?)))).collect();
        let rules = RetentionRules::new(rules);
        let verdicts = rules.judge("app", &images, &pulls, days_ago(0));
        assert_eq!(verdicts[5], Some(KeptBecause::Attachment));
        let names = all.iter().zip(verdicts).take(5).filter(|(_, verdict)| verdict.is_some());
        names.map(|(one, _)| one.0).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn each_rule_keeps_what_it_says_and_a_recent_pull_always_counts() {
        let limit = |limit| RetentionRule { limit, ..RetentionRule::default() };
        let select = |selection| RetentionRule { selection, ..RetentionRule::default() };
        let (set, any) = (|one: &str| [one.to_owned()].into(), TagSelection::default);
        for (rules, expected) in [
            (vec![limit(KeepLimit::All)], "v1.0 v2.0 used dev"),
            (vec![limit(KeepLimit::Newest(0))], "used"),
            (vec![limit(KeepLimit::Newest(1))], "used dev"),
            (vec![RetentionRule { untagged: true, ..limit(KeepLimit::Newest(1)) }], "used -"),
            (vec![limit(KeepLimit::LastPulled(2))], "v1.0 used"),
            (vec![limit(KeepLimit::PushedWithin(85 * DAY))], "v2.0 used dev"),
            (vec![limit(KeepLimit::PulledWithin(60 * DAY))], "v1.0 used"),
            (vec![select(TagSelection { tags: set("{v1*,dev}"), ..any() })], "v1.0 used dev"),
            (vec![select(TagSelection { except_tags: set("v*"), ..any() })], "used dev"),
            (vec![select(TagSelection { versions: ">=2".into(), ..any() })], "v2.0 used"),
            (
                vec![RetentionRule { labels: set("good"), ..select(any()) }, limit(KeepLimit::Newest(1))],
                "v2.0 used dev",
            ),
            (vec![RetentionRule { disabled: true, ..select(any()) }, limit(KeepLimit::Newest(0))], "used"),
            (
                vec![select(TagSelection { except_repositories: set("a*"), ..any() }), limit(KeepLimit::Newest(0))],
                "used",
            ),
            (vec![select(TagSelection { tags: set("{"), ..any() })], "v1.0 v2.0 used dev -"),
            (
                vec![RetentionRule::stricter(limit(KeepLimit::Newest(2)), limit(KeepLimit::Newest(1)))],
                "v1.0 v2.0 used dev -",
            ),
        ] {
            assert_eq!(kept(rules.clone()), expected, "{rules:?}");
        }
    }
}
