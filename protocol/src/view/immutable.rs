//! Immutable tags and the writes they reject.
//!
//! A site rejects a write before it signs. Records of other sites are never voided for this, because their clients have
//! seen 201. Two sites that create a tag while partitioned get an ordinary conflict.

use super::effective::value_of;
use super::{Topic, View, ViewStore};
use crate::record::governed::ImmutableRule;
use crate::record::value::{TagValue, Value};
use crate::record::{RecordKind, RecordLookup, ScopeId, ValueLayout as _};
use crate::selection::{TagSelector, attachment_subject};
use crate::{Digest, RepositoryName, Tag};

/// A write would move or delete an immutable tag.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{repository}:{tag} is immutable by the rule {rule} and stays at {digest}: use another tag, or ask a maintainer of \
     the project to disable the rule"
)]
pub struct ImmutableRefusal {
    /// The repository.
    pub repository: RepositoryName,
    /// The tag.
    pub tag: Tag,
    /// The tag's current target.
    pub digest: Digest,
    /// The name of the rule.
    pub rule: String,
}

/// The enabled immutability rules of one project, parsed. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct ImmutableTags(std::sync::Arc<[(String, TagSelector)]>);

impl ImmutableTags {
    /// A rule that can't be parsed protects all tags.
    #[must_use]
    pub fn new(rules: impl IntoIterator<Item = ImmutableRule>) -> Self {
        let enabled = rules.into_iter().filter(|rule| !rule.disabled);
        Self(enabled.map(|rule| (rule.name, TagSelector::parse(&rule.selection).unwrap_or_default())).collect())
    }

    /// Whether no rule is enabled.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The name of a rule that makes a tag immutable. Tags that attach signatures never are: each new one rewrites them.
    #[must_use]
    pub fn rule_for(&self, repository: &RepositoryName, tag: &str) -> Option<&str> {
        let mut rules = self.0.iter();
        let found = rules.find(|(_, rule)| rule.covers_repository(repository.path()) && rule.selects_tag(tag));
        found.filter(|_| attachment_subject(tag).is_none()).map(|(name, _)| name.as_str())
    }

    /// Checks that a tag may move from `old` to `new`. `None` is a delete.
    pub fn check(
        &self,
        (repository, tag): (&RepositoryName, &Tag),
        old: Digest,
        new: Option<Digest>,
    ) -> Result<(), Box<ImmutableRefusal>> {
        let Some(rule) = self.rule_for(repository, tag.as_str()).filter(|_| new != Some(old)) else { return Ok(()) };
        let (repository, tag) = (repository.clone(), tag.clone());
        Err(Box::new(ImmutableRefusal { repository, tag, digest: old, rule: rule.to_owned() }))
    }
}

impl<K: ViewStore> View<K> {
    /// The immutability rules that are in force in a project.
    #[must_use]
    pub fn immutable_tags(&self, records: &impl RecordLookup, scope: &ScopeId) -> ImmutableTags {
        let kind = RecordKind::IMMUTABLE_RULE;
        ImmutableTags::new(records.keys(scope, kind).into_iter().filter_map(|key| {
            let Value::ImmutableRule(rule) = self.in_force(records, &Topic { scope: *scope, kind, key })? else {
                return None;
            };
            Some(rule)
        }))
    }

    /// Checks a value that this site is about to write.
    ///
    /// # Errors
    /// [`ImmutableRefusal`] if it moves or deletes an immutable tag.
    pub fn check_immutable(
        &self,
        records: &impl RecordLookup,
        topic: &Topic,
        value: Option<&[u8]>,
    ) -> Result<(), Box<ImmutableRefusal>> {
        let Some((repository, tag, old)) = self.live_tag(records, topic) else { return Ok(()) };
        let new = value.and_then(|bytes| TagValue::decode(bytes).ok()?.0.digest);
        self.immutable_tags(records, &topic.scope).check((&repository, &tag), old, new)
    }

    /// Checks that all tags of a project, or of one of its repositories, may be deleted.
    ///
    /// # Errors
    /// [`ImmutableRefusal`] for the first that may not.
    pub fn check_all_deletable(
        &self,
        records: &impl RecordLookup,
        scope: &ScopeId,
        only: Option<&RepositoryName>,
    ) -> Result<(), Box<ImmutableRefusal>> {
        let rules = self.immutable_tags(records, scope);
        if rules.is_empty() {
            return Ok(());
        }
        let mut keys = records.keys(scope, RecordKind::TAG);
        keys.retain(|key| key.as_tag().is_some_and(|(name, _)| only.is_none_or(|only| *only == name)));
        let live = |key| self.live_tag(records, &Topic { scope: *scope, kind: RecordKind::TAG, key });
        keys.into_iter().filter_map(live).try_for_each(|(name, tag, old)| rules.check((&name, &tag), old, None))
    }

    /// The tag that a topic is about, if it names something.
    fn live_tag(&self, records: &impl RecordLookup, topic: &Topic) -> Option<(RepositoryName, Tag, Digest)> {
        let (repository, tag) = (topic.kind == RecordKind::TAG).then(|| topic.key.as_tag())??;
        let Value::Tagged(tagged) = value_of(records, topic.kind, &self.topic(topic).live?)? else { return None };
        Some((repository, tag, tagged.digest?))
    }
}
