//! Evaluation of retention: the images of a repository that are kept and the reasons, as a function of the rules, the
//! images, their pulls and the time.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::placement::{PlacedImage, latest};
use crate::record::governed::{KeepLimit, RetentionRule};
use crate::selection::{TagSelector, attachment_subject};
use crate::{Digest, Timestamp};

/// An image that any site pulled within this time stays, whatever the rules say.
pub const IN_USE: Duration = Duration::from_secs(30 * 86_400);

/// A copy that came with an older age stays for this time, so that it can be put to use.
pub const COPY_GRACE: Duration = Duration::from_secs(7 * 86_400);

/// A copy that follows the push at its source within this time is like that push, and gets no [`COPY_GRACE`].
const COPY_LAG: Duration = Duration::from_secs(3600);

/// A push is a use for this long. Otherwise the next pulls of older images would displace a new one before its rollout.
const FIRST_USE: Duration = Duration::from_secs(86_400);

/// The last pull of each image at any site.
pub type LastPulls = BTreeMap<Digest, Timestamp>;

/// The reason an image is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeptBecause<'a> {
    /// This rule keeps it.
    Rule(&'a RetentionRule),
    /// This rule has conflicting versions or can't be read, so it might keep it.
    UnclearRule(&'a RetentionRule),
    /// A site pulled it at this time, within [`IN_USE`].
    Pulled(Timestamp),
    /// It was copied here within [`COPY_GRACE`].
    Copied,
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
    /// Parses the rules. If several keep an image, the first is reported.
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
        self.about(path).next().is_some()
    }

    /// Whether a rule counts the images of a repository. It then needs their artifact types.
    #[must_use]
    pub fn count_in(&self, path: &str) -> bool {
        self.counting(path).next().is_some()
    }

    /// The positions of the images that such rules keep.
    #[must_use]
    pub fn counted(&self, path: &str, images: &[PlacedImage], pulls: &LastPulls, now: Timestamp) -> Vec<usize> {
        self.counting(path).flat_map(|(rule, selector)| kept_by(rule, selector, images, pulls, now)).collect()
    }

    fn counting(&self, path: &str) -> impl Iterator<Item = &(RetentionRule, TagSelector)> {
        self.about(path).filter(|(rule, _)| matches!(rule.limit, KeepLimit::Newest(1..) | KeepLimit::LastPulled(1..)))
    }

    /// A tag of an image that looks like a version, and that a rule's range leaves out because it does not count as one.
    #[must_use]
    pub fn overlooked_tag<'a>(&self, path: &str, tags: &'a [String]) -> Option<&'a String> {
        tags.iter().find(|tag| self.about(path).any(|(_, selector)| selector.overlooks_tag(tag)))
    }

    fn about(&self, path: &str) -> impl Iterator<Item = &(RetentionRule, TagSelector)> {
        self.rules.iter().filter(move |(_, selector)| selector.covers_repository(path))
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

    /// Returns, for each image of a covered repository, the reason it is kept in a run that began at `now`. `None` if
    /// nothing here keeps it.
    #[must_use]
    pub fn evaluate(
        &self,
        path: &str,
        images: &[PlacedImage],
        pulls: &LastPulls,
        now: Timestamp,
    ) -> Vec<Option<KeptBecause<'_>>> {
        let mut verdicts = vec![None; images.len()];
        for (rule, selector) in self.about(path) {
            for at in kept_by(rule, selector, images, pulls, now) {
                verdicts[at].get_or_insert(KeptBecause::Rule(rule));
            }
        }
        for (image, verdict) in images.iter().zip(&mut verdicts).filter(|(_, verdict)| verdict.is_none()) {
            let pulled = pulls.get(&image.digest).filter(|at| now.since(**at) <= IN_USE);
            let is_fresh_copy =
                image.pushed.since(image.first_pushed) > COPY_LAG && now.since(image.pushed) < COPY_GRACE;
            *verdict = pulled
                .map(|at| KeptBecause::Pulled(*at))
                .or_else(|| is_attachment(image).then_some(KeptBecause::Attachment))
                .or_else(|| (image.pushed > now).then_some(KeptBecause::PushedMeanwhile))
                .or_else(|| is_fresh_copy.then_some(KeptBecause::Copied))
                .or_else(|| self.unclear.as_ref().map(KeptBecause::UnclearRule));
        }
        verdicts
    }
}

fn is_attachment(image: &PlacedImage) -> bool {
    !image.tags.is_empty() && image.tags.iter().all(|tag| attachment_subject(tag).is_some())
}

/// As [`latest`]. A manifest of unknown kind may be a build cache, so it takes no place from the others.
fn latest_of_each_kind(
    images: &[PlacedImage],
    selected: impl IntoIterator<Item = usize>,
    count: u32,
    time: impl Fn(&PlacedImage) -> Timestamp,
) -> Vec<usize> {
    let selected = Vec::from_iter(selected);
    let known = Vec::from_iter(selected.iter().copied().filter(|at| images[*at].release.unread.is_empty()));
    let known = (known.len() < selected.len()).then_some(known);
    known.into_iter().chain([selected]).flat_map(|among| latest(images, among, count, &time)).collect()
}

/// The positions of the images that one rule keeps.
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
    let selected = (0..images.len()).filter(|at| is_selected(&images[*at]));
    let pulled = |image: &PlacedImage| pulls.get(&image.digest).copied();
    let is_within = |seconds, then| now.since(then) < Duration::from_secs(seconds);
    match rule.limit {
        KeepLimit::All => selected.collect(),
        KeepLimit::Newest(count) => latest_of_each_kind(images, selected, count, |image| image.first_pushed),
        // A push is the first use. The second count keeps a run of unused builds from displacing what was pulled.
        KeepLimit::LastPulled(count) => {
            let last_pull = |image: &PlacedImage| pulled(image).unwrap_or_default();
            let ever_pulled = selected.clone().filter(|at| pulled(&images[*at]).is_some());
            let last_use = |image: &PlacedImage| last_pull(image).max(image.first_pushed.plus(FIRST_USE));
            let mut kept = latest_of_each_kind(images, selected, count, last_use);
            kept.extend(latest_of_each_kind(images, ever_pulled, count, last_pull));
            kept
        }
        KeepLimit::PushedWithin(seconds) => {
            selected.filter(|at| is_within(seconds, images[*at].first_pushed)).collect()
        }
        KeepLimit::PulledWithin(seconds) => {
            let last_use = |image: &PlacedImage| pulled(image).unwrap_or_default().max(image.pushed);
            selected.filter(|at| is_within(seconds, last_use(&images[*at]))).collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::media_type::{OCI_INDEX, OCI_MANIFEST};
    use crate::placement::one_count;
    use crate::record::KindValue as _;
    use crate::record::governed::TagSelection;
    use crate::release::{IndexContent, ReleaseRole, group, stated_type};
    use crate::rng::SeededRandom;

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
            first_pushed: days_ago(*pushed),
            indexes: Vec::new(),
            release: ReleaseRole::default(),
            is_refused: false,
        };
        let images: Vec<_> = all.iter().map(image).collect();
        let pulls = all.iter().zip(&images).filter_map(|(one, image)| Some((image.digest, days_ago(one.2?)))).collect();
        let rules = RetentionRules::new(rules);
        let verdicts = rules.evaluate("app", &images, &pulls, days_ago(0));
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
            (vec![limit(KeepLimit::LastPulled(2))], "v1.0 used dev"),
            (vec![limit(KeepLimit::PushedWithin(85 * DAY))], "v2.0 used dev"),
            (vec![limit(KeepLimit::PulledWithin(60 * DAY))], "v1.0 used dev"),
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

    /// Images from words `NAME:AGE`, with the age in days. `NAME:AGE/ARRIVAL` is a copy, and `NAME<A<B` a child of A and B.
    /// A name that ends with `!` is refused. `NAME=ab` is an index of the untagged manifests a and b.
    fn images_of(words: &str) -> Vec<PlacedImage> {
        let mut indexes = BTreeMap::new();
        let image = |word: &str| {
            let (names, days) = word.split_once(':').unwrap();
            let (age, arrival) = days.split_once('/').unwrap_or((days, days));
            let mut names = names.split('<');
            let name = names.next().unwrap();
            let (name, children) = name.split_once('=').map_or((name, None), |(name, all)| (name, Some(all)));
            let kind = match name.get(..5) {
                Some("chart") => Some("application/chart"),
                Some("cache") => Some("application/vnd.buildkit.cacheconfig.v0"),
                Some("vague") => None,
                _ => Some("application/vnd.oci.image.config.v1+json"),
            };
            let types = Vec::from_iter([OCI_MANIFEST].into_iter().chain(kind).map(str::to_owned));
            if let Some(children) = children.filter(|all| !all.is_empty()) {
                let children = children.bytes().map(|child| Digest::sha256(&[child])).collect();
                indexes.insert(Digest::sha256(name.as_bytes()), IndexContent { children, types: types.clone() });
            }
            PlacedImage {
                digest: Digest::sha256(name.as_bytes()),
                tags: vec![name.to_owned()],
                labels: Vec::new(),
                types: if children.is_some() { vec![OCI_INDEX.to_owned()] } else { types },
                release: ReleaseRole::default(),
                pushed: days_ago(arrival.parse().unwrap()),
                first_pushed: days_ago(age.parse().unwrap()),
                is_refused: name.ends_with('!'),
                indexes: names.map(|index| Digest::sha256(index.as_bytes())).collect(),
            }
        };
        let mut images = Vec::from_iter(words.split(' ').map(image));
        group(&mut images, &indexes);
        images
    }

    /// Up to 0.5.0, policies had one count of manifests, and retention one for each stated type.
    #[test]
    fn counting_releases_keeps_all_that_counting_manifests_kept() {
        let (mut random, time) = (SeededRandom::new([88; 32]), |it: &PlacedImage| it.first_pushed);
        for count in (1..4).cycle().take(1500) {
            let (mut names, mut words) = (Vec::<String>::new(), Vec::new());
            for at in 0..10 {
                let kind = random.one(&["v", "v", "v", "chart", "cache", "vague"]).unwrap();
                let name = format!("{kind}{at}{}", random.one(&["", "", "", "!"]).unwrap());
                let children = random.one(&["", "", "", "=", "=a", "=b", "=ab", "=bc", "=abc"]).unwrap();
                let parents =
                    names.iter().filter(|_| random.below(6) == 0).fold(String::new(), |all, it| all + "<" + it);
                words.push(format!("{name}{children}{parents}:{}", random.below(9)));
                names.push(name);
            }
            let (images, selected) =
                (images_of(&words.join(" ")), Vec::from_iter((0..10).filter(|_| random.below(5) > 0)));
            let placed = latest(&images, selected.clone(), count, time);
            let retained = latest_of_each_kind(&images, selected.clone(), count, time);
            for at in &selected {
                let was_kept = |among| one_count(&images, among, count, time, |it| &it.indexes).contains(at);
                let mut alike = selected.clone();
                alike.retain(|other| stated_type(&images[*other].types) == stated_type(&images[*at].types));
                assert!(placed.contains(at) || !was_kept(selected.clone()), "{at} is pruned: {count} of {words:?}");
                assert!(retained.contains(at) || !was_kept(alike), "{at} is deleted: {count} of {words:?}");
            }
        }
    }

    #[test]
    fn counts_go_by_age_and_release_and_a_second_run_deletes_nothing() {
        use KeepLimit::{LastPulled, Newest, PulledWithin, PushedWithin};
        let releases = "1a<1:10 1b<1:10 1:9 2a<2:8 2b<2:8 2:7 3a<3:6 3b<3:6 3:5";
        for (limit, pattern, images, expected) in [
            (Newest(2), "*", "a:90/10 b:20/12 c:30/11", "b c"),
            (Newest(2), "*", "1.8.0:9 1.9.0:9 1.10.0:9 1.11.0:9", "1.10.0 1.11.0"),
            (Newest(1), "*", "promoted:90/6 forgotten:90/7 old:2 new:1", "promoted new"),
            (PushedWithin(30 * DAY), "*", "old:90/10 new:20/10", "new"),
            (PulledWithin(30 * DAY), "*", "old:31 new:29 copy:90/10", "new copy"),
            (LastPulled(1), "*", "old:2 new:1", "new"),
            (Newest(2), "*", releases, "2a 2b 2 3a 3b 3"),
            (LastPulled(2), "*", releases, "2a 2b 2 3a 3b 3"),
            (Newest(2), "*a", releases, "2a 3a"),
            (Newest(2), "*", "1:9 1a<1:8 2:7 2a<2:6 3:5 3a<3:4", "2 2a 3 3a"),
            (Newest(2), "*", "shared<1<2<3:1 1:9 2:7 3:5", "shared 2 3"),
            (Newest(1), "*", "stable<1:1 1:9 2:7 3:5", "stable 1 3"),
            (Newest(1), "*", "1:9 2:8 chart1:3 chart2:2", "2 chart2"),
            (Newest(2), "*", "1:9 2:8 3:7 4!:6 5!:5 6!:4", "2 3 5! 6!"),
            (Newest(1), "*", "1!:9 2:8", "2"),
            (Newest(1), "*", "1:9 2:8 cache1=:3 cache2=:2", "2 cache2"),
            (Newest(1), "*", "1=a:9 2=b:8 chart=c:3 cache:2", "2 chart cache"),
            (Newest(1), "*", "1:9 2:8 vague:2", "2 vague"),
            (Newest(2), "*", "1x=a:9 1=ab:8 2x=c:7 2=cd:6 3x=e:5 3y=f:5 3=ef:4", "2x 2 3x 3y 3"),
            (Newest(1), "*", "1=ab:9 2=ac:8 3=ca:7", "3"),
            (Newest(1), "*", "1:9 2a<2!:8 2!:7", "1 2a 2!"),
        ] {
            let selection = TagSelection { tags: [pattern.to_owned()].into(), ..TagSelection::default() };
            let rules = RetentionRules::new([RetentionRule { limit, selection, ..RetentionRule::default() }]);
            let mut left = images_of(images);
            for run in 1..=2 {
                let verdicts = rules.evaluate("app", &left, &LastPulls::new(), days_ago(0));
                left = left.into_iter().zip(verdicts).filter_map(|(image, kept)| kept.and(Some(image))).collect();
                let names: Vec<_> = left.iter().map(|image| image.tags[0].as_str()).collect();
                assert_eq!(names.join(" "), expected, "run {run} of {limit:?} over {images}");
            }
        }
    }
}
