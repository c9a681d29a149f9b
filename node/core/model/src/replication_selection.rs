//! The content that a rule selects, and its names at the destination.

use std::collections::BTreeSet;

use protocol::doublestar::Doublestar;
use protocol::placement::{PlacedImage, PlacementRule};
use protocol::record::ScopeId;
use protocol::record::governed::{Label, PlacementPolicy, ReplicationRule, RuleFilterKind};
use protocol::{Tag, Timestamp};

use crate::snapshot::ModelSnapshot;
use crate::stored::StoredItem as _;

/// The parsed filters of a rule.
#[derive(Clone, Debug, Default)]
pub struct RuleSelection {
    names: Vec<Doublestar>,
    /// Each with whether it excludes.
    tags: Vec<(Doublestar, bool)>,
    labels: Vec<(Vec<String>, bool)>,
    /// The range of versions and the number of newest images, if the rule has either.
    policy: Option<PlacementRule>,
    /// Whether charts and other artifacts are left out.
    pub only_images: bool,
    namespace: String,
    replaced: i32,
}

impl RuleSelection {
    /// Reads the filters. An empty one selects everything. The error says what is wrong.
    pub fn of(rule: &ReplicationRule) -> Result<Self, String> {
        let mut read = Self { namespace: rule.namespace.clone(), replaced: rule.replaced, ..Self::default() };
        for filter in &rule.filters {
            let values: Vec<_> = filter.values.iter().filter(|value| !value.is_empty()).cloned().collect();
            let Some(first) = values.first() else { continue };
            let excludes = filter.excludes == Some(true);
            let pattern = |of| Doublestar::parse(first).map_err(|why| format!("the pattern of {of} is wrong: {why}"));
            match filter.kind {
                RuleFilterKind::Name if first.contains(|c: char| c.is_ascii_uppercase()) => {
                    return Err("the pattern of repositories is wrong: their names are in lower case".into());
                }
                RuleFilterKind::Name => read.names.push(pattern("repositories")?),
                RuleFilterKind::Tag => read.tags.push((pattern("tags")?, excludes)),
                RuleFilterKind::Label => read.labels.push((values, excludes)),
                RuleFilterKind::Resource => read.only_images |= first == "image",
            }
        }
        if !rule.versions.is_empty() || rule.newest > 0 {
            read.policy = Some(PlacementRule::parse(&as_policy(rule)).map_err(|why| why.to_string())?);
        }
        Ok(read)
    }

    /// Whether the rule selects a repository.
    pub fn takes_repository(&self, name: &str) -> bool {
        self.names.iter().all(|pattern| pattern.matches(name))
    }

    /// Whether the rule selects a tag.
    pub fn takes_tag(&self, tag: &Tag) -> bool {
        !is_attachment(tag)
            && self.tags.iter().all(|(pattern, excludes)| pattern.matches(tag.as_str()) != *excludes)
            && self.policy.as_ref().is_none_or(|policy| policy.counts(tag.as_str()))
    }

    /// The positions of the newest among images that pass the other filters.
    pub fn newest(&self, images: &[PlacedImage]) -> Vec<usize> {
        let mismatches = self.policy.as_ref().map(|policy| policy.mismatches(images, Timestamp::default()));
        (0..images.len()).filter(|at| mismatches.as_ref().is_none_or(|all| all[*at].is_none())).collect()
    }

    /// As in Harbor, a filter of labels matches an artifact that has all of them.
    pub fn takes_labels(&self, has: &[String]) -> bool {
        self.labels.iter().all(|(labels, excludes)| labels.iter().all(|label| has.contains(label)) != *excludes)
    }

    /// The labels by which it leaves artifacts out.
    pub(crate) fn excluding_labels(&self) -> impl Iterator<Item = &String> {
        self.labels.iter().filter(|(_, excludes)| *excludes).flat_map(|(labels, _)| labels)
    }

    /// Whether it may select repositories of this project.
    pub(crate) fn may_take_from(&self, project: &str) -> bool {
        self.exact_projects().is_none_or(|projects| projects.contains(&project))
    }

    /// Whether a filter has the name of this project, and not only a wildcard that covers it.
    pub fn spells_project(&self, project: &str) -> bool {
        self.names.iter().any(|pattern| pattern.spells_project(project))
    }

    /// Whether it filters by labels.
    pub fn needs_labels(&self) -> bool {
        !self.labels.is_empty()
    }

    /// Whether it takes every image of the repositories it selects.
    pub fn takes_whole_repositories(&self) -> bool {
        let is_any = |(pattern, excludes): &(Doublestar, bool)| !excludes && pattern.matches_any_tag();
        self.policy.is_none() && self.labels.is_empty() && self.tags.iter().all(is_any)
    }

    /// The repositories, if a filter names them without wildcards.
    pub fn exact_repositories(&self) -> Option<Vec<&str>> {
        self.names.iter().find_map(Doublestar::exact)
    }

    /// Their projects, if a filter names those without wildcards.
    pub fn exact_projects(&self) -> Option<Vec<&str>> {
        self.names.iter().find_map(Doublestar::exact_projects)
    }

    /// The tags, if a filter names them without wildcards.
    pub fn exact_tags(&self) -> Option<Vec<&str>> {
        self.tags.iter().filter(|(_, excludes)| !excludes).find_map(|(pattern, _)| pattern.exact())
    }

    /// The name of a repository at the destination. Its last component is never replaced.
    pub fn destination(&self, source: &str) -> String {
        if self.namespace.is_empty() {
            return source.to_owned();
        }
        let replaced = usize::try_from(self.replaced).unwrap_or(usize::MAX);
        let kept = source.splitn(replaced.saturating_add(1), '/').last().unwrap_or(source);
        format!("{}/{kept}", self.namespace)
    }
}

/// A policy with the conditions that rules share with policies.
pub fn as_policy(rule: &ReplicationRule) -> PlacementPolicy {
    let (versions, platforms) = (rule.versions.clone(), rule.platforms.clone());
    PlacementPolicy { name: "rule".into(), versions, newest: rule.newest, platforms, ..PlacementPolicy::default() }
}

/// Whether a tag only attaches something to a digest: cosign's tags, and the fallback tag of the referrers API. Their
/// manifests are copied with the subject.
pub fn is_attachment(tag: &Tag) -> bool {
    let is_hash = |hex: &str| hex.len() == 64 && hex.bytes().all(|byte| byte.is_ascii_hexdigit());
    let hash = tag.as_str().strip_prefix("sha256-").or_else(|| tag.as_str().strip_prefix("sha512-"));
    hash.is_some_and(is_hash) || protocol::selection::subject_of(tag).is_some()
}

/// The labels of this registry by which a rule keeps images from being sent.
pub fn excluding_labels(rule: &ReplicationRule) -> BTreeSet<String> {
    let selection = RuleSelection::of(rule).ok().filter(|_| !rule.pulls);
    selection.iter().flat_map(RuleSelection::excluding_labels).cloned().collect()
}

/// Returns the reason a label can't lose its name now: a rule would then send the images that it excludes.
pub fn rule_that_needs(snapshot: &ModelSnapshot, scope: Option<ScopeId>, label: &Label) -> Option<String> {
    let project = scope.and_then(|scope| snapshot.project_of(&scope));
    let needs = |rule: &ReplicationRule| {
        excluding_labels(rule).contains(&label.name)
            && project.is_none_or(|it| RuleSelection::of(rule).is_ok_and(|rule| rule.may_take_from(it.name.as_str())))
    };
    ReplicationRule::all(snapshot, None).iter().any(needs).then(|| {
        format!(
            "a replication rule leaves out images with the label {}: an administrator has to change it first",
            label.name
        )
    })
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn versions_and_newest_narrow_the_deletes_that_are_copied() {
        for (versions, newest, of_tag, of_manifests) in
            [("", 0, true, true), ("1.x", 0, false, false), ("", 1, true, false)]
        {
            let rule = ReplicationRule { versions: versions.into(), newest, ..Default::default() };
            let selection = RuleSelection::of(&rule).unwrap();
            assert_eq!(selection.takes_tag(&"2.0".parse().unwrap()), of_tag);
            assert_eq!(selection.takes_whole_repositories(), of_manifests);
        }
    }

    #[test]
    fn an_empty_label_does_not_switch_its_filter_off() {
        let values = vec![String::new(), "internal".into()];
        let filter =
            protocol::record::governed::RuleFilter { kind: RuleFilterKind::Label, values, excludes: Some(true) };
        let selection = RuleSelection::of(&ReplicationRule { filters: vec![filter], ..Default::default() }).unwrap();
        assert!(!selection.takes_labels(&["internal".into()]) && selection.takes_labels(&[]));
    }

    #[test]
    fn a_namespace_replaces_leading_components() {
        for (namespace, replaced, expected) in
            [("", 1, "a/b/c"), ("n", 0, "n/a/b/c"), ("n/m", 1, "n/m/b/c"), ("n", -1, "n/c"), ("n", 3, "n/c")]
        {
            let selection = RuleSelection { namespace: namespace.into(), replaced, ..RuleSelection::default() };
            assert_eq!(selection.destination("a/b/c"), expected);
        }
    }
}
