//! The form in which a site has to write a tag or a delete so that it takes effect everywhere.

use super::effective::value_of;
use super::evaluation::{Circumstances, Judged};
use super::topic::versions;
use super::withdrawal::{Ownership, undeleted};
use super::{Topic, View, ViewStore};
use crate::identity::NodeKey;
use crate::record::KindValue;
use crate::record::value::{ManifestValue, TagValue, Value};
use crate::record::{GrantAction, MAX_PREV, RecordId, RecordKind, RecordLookup, ValueLayout as _};
use crate::trust::MeshTrust;
use crate::trust::Renewal;

/// The reason a site rejects a tag or a delete whose record would have no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ContentRefusal {
    /// The site has no right to delete, and another site wrote the tag or manifest.
    #[error("this site may not delete what another site pushed")]
    OthersContent,
    /// Concurrent edits of the project put an earlier tag mode back in force.
    #[error("this tag was set by a home site that the project's settings no longer name: set the tag mode again")]
    EpochOver,
}

impl ContentRefusal {
    /// Whether an authority could make the change.
    #[must_use]
    pub const fn is_for_authority(self) -> bool {
        matches!(self, Self::OthersContent)
    }
}

impl<K: ViewStore> View<K> {
    /// Returns the value that `author` must write under `grant` in place of `value`, or `None` if it needs no change.
    /// The home guards its tags, a site without the right to delete withdraws, and a renewal repeats the earlier ones.
    pub fn fit(
        &self,
        records: &impl RecordLookup,
        trust: &MeshTrust,
        author: NodeKey,
        grant: &RecordId,
        topic: &Topic,
        value: Option<&[u8]>,
    ) -> Result<Option<Vec<u8>>, ContentRefusal> {
        let must_withdraw = || {
            let name = self.facts(&topic.scope).name;
            trust.grant(grant).is_some() && !trust.allows(grant, GrantAction::Delete, &topic.scope, name.as_ref())
        };
        let fitted = match (topic.kind, value) {
            (RecordKind::TAG, Some(bytes)) => {
                let Ok((tag, _)) = TagValue::decode(bytes) else { return Ok(None) };
                if self.is_guarded_against(records, topic, tag.epoch) {
                    return Err(ContentRefusal::EpochOver);
                }
                // A lone node has nobody to guard against.
                let guarded = tag.home && trust.nodes().any(|node| node != author);
                let withdrawn = tag.digest.is_none() && must_withdraw();
                if !guarded && !withdrawn {
                    return Ok(None);
                }
                Value::Tagged(TagValue { guarded, withdrawn, ..tag })
            }
            (RecordKind::MANIFEST, None) if must_withdraw() => {
                let last = self.topic(topic).said.and_then(|rank| value_of(records, topic.kind, &rank.id));
                let Some(Value::Pushed(last)) = last else { return Err(ContentRefusal::OthersContent) };
                Value::Pushed(ManifestValue { children: Vec::new(), blobs: Vec::new(), withdrawn: true, ..last })
            }
            (RecordKind::RENEWAL, Some(bytes)) => {
                let renewal = topic.key.as_bytes().try_into().ok().zip(Renewal::from_bytes(bytes).ok());
                return Ok(renewal.map(|(node, renewal)| trust.completed(&NodeKey(node), renewal).to_bytes()));
            }
            _ => return Ok(None),
        };
        match Ownership::of(author, &fitted) {
            Some(own) if !self.owns(records, trust, topic, own) => Err(ContentRefusal::OthersContent),
            Some(_) | None => Ok(Some(fitted.encode())),
        }
    }

    /// Whether a version in this epoch would lose to a head that it can't cover.
    fn is_guarded_against(&self, records: &impl RecordLookup, topic: &Topic, epoch: u32) -> bool {
        let mut later = self.kept.heads(topic, false, MAX_PREV).into_iter().filter(|rank| rank.epoch > epoch);
        later.any(|rank| matches!(value_of(records, topic.kind, &rank.id), Some(Value::Tagged(tag)) if tag.guarded))
    }

    /// Whether a withdrawal may remove all undeleted versions of a topic.
    fn owns(&self, records: &impl RecordLookup, evaluate: &MeshTrust, topic: &Topic, own: Ownership) -> bool {
        let (held, facts) = (versions(records, topic), self.facts(&topic.scope));
        let by = Circumstances { mesh: &self.mesh, records, evaluate, facts: &facts };
        let evaluated: Vec<Judged> =
            held.iter().map(|held| by.evaluate(topic, held, self.kept.version(&held.record.id()).as_ref())).collect();
        undeleted(&held, &evaluated).into_iter().all(|at| own.includes(&held[at], &evaluated[at]))
    }
}
