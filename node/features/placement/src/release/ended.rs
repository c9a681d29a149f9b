//! The overrides that have ended, as their records tell, and the return of a canary with the restore of its version.

use std::collections::BTreeSet;

use model::{ModelError, ModelTransaction, StoredItem as _};
use protocol::record::governed::TagOverride;
use protocol::record::value::Value;
use protocol::record::{HybridTime, RecordKey, RecordKind, ScopeId};
use protocol::view::Topic;
use protocol::{Digest, RepositoryName};
use storage::meta::{MetaError, actor_name};

use crate::Placement;

/// The actor in whose name an authority removes a canary that has lapsed.
pub(super) const LAPSE_ACTOR: &str = "portolan";

/// The end of an override.
pub(crate) struct EndedOverride {
    /// The override, and the time of its last version. `None` after a cut of the history.
    pub(crate) last: Option<(TagOverride, HybridTime)>,
    pub(crate) at: HybridTime,
    /// Whether it ended by itself, and not by a person's command.
    has_lapsed: bool,
}

impl Placement {
    /// The overrides that ended last in a project. One that two authorities ended is listed twice.
    pub(crate) fn ended_overrides(&self, scope: ScopeId) -> Result<Vec<EndedOverride>, MetaError> {
        let meta = self.store.meta();
        let kind = RecordKind::TAG_OVERRIDE;
        let mut all = Vec::new();
        for id in self.model.read(|snapshot| snapshot.tag_overrides().ended(&scope)) {
            for end in meta.heads(&Topic { scope, kind, key: RecordKey::named(&id.to_string()) })? {
                let Some(body) = end.record.body() else { continue };
                let last = meta.held_records(body.prev.to_vec())?.into_iter().find_map(|version| {
                    let Value::TagOverride(item) = Value::read(kind, version.value.as_deref()?).ok()? else {
                        return None;
                    };
                    Some((item, version.record.time()))
                });
                let has_lapsed = end.value.is_none() && actor_name(&body.actor) == LAPSE_ACTOR;
                all.push(EndedOverride { last, at: end.record.time(), has_lapsed });
            }
        }
        Ok(all)
    }

    /// The canaries that ended because one of these manifests, which have been restored, was deleted.
    fn canaries_to_resume(
        &self,
        scope: ScopeId,
        name: &RepositoryName,
        restored: &BTreeSet<Digest>,
    ) -> Result<Vec<TagOverride>, MetaError> {
        let ended = self.ended_overrides(scope)?;
        let mut canaries = Vec::new();
        for EndedOverride { last, at, .. } in &ended {
            let Some((canary, written)) = last.as_ref().filter(|(it, _)| !it.hold && it.repository == name.path())
            else {
                continue;
            };
            let Some(digest) = canary.digest.filter(|digest| restored.contains(digest)) else { continue };
            let Some(deleted) = self.store.meta().last_deleted_at(name, &digest)? else { continue };
            let mut ends = ended.iter().filter(|it| it.last.as_ref().is_some_and(|(it, _)| it.id == canary.id));
            if (*written..=*at).contains(&deleted)
                && ends.all(|it| it.has_lapsed)
                && !canaries.contains(canary)
                && !self.registry.has_lapsed(name, canary)?
                && !self.is_superseded(scope, name, canary, deleted, &ended)?
            {
                canaries.push(canary.clone());
            }
        }
        Ok(canaries)
    }

    /// Whether the canary's tag has been moved since a time, at all sites or at some. The canary would undo that.
    fn is_superseded(
        &self,
        scope: ScopeId,
        name: &RepositoryName,
        canary: &TagOverride,
        since: HybridTime,
        ended: &[EndedOverride],
    ) -> Result<bool, MetaError> {
        let Ok(tag) = canary.tag.parse() else { return Ok(true) };
        let is_later = |other: &TagOverride| {
            other.repository == canary.repository && other.tag == canary.tag && other.updated > since.moment()
        };
        let has_later_override = self.model.read(|it| it.tag_overrides().of(&scope, name.path()).iter().any(is_later));
        let had_later_override = ended.iter().filter_map(|it| it.last.as_ref()).any(|(it, _)| is_later(it));
        let newest = self.store.meta().tag_history(name, &tag, 1)?.pop();
        let has_moved = newest.is_some_and(|it| it.digest.is_some() && it.restored.unwrap_or(it.at) > since.moment());
        Ok(has_later_override || had_later_override || has_moved)
    }

    /// The canaries that run because these manifests have just been restored, or will once an authority knows of that.
    pub fn canaries_after_restore(
        &self,
        name: &RepositoryName,
        restored: &BTreeSet<Digest>,
    ) -> Result<Vec<TagOverride>, MetaError> {
        let Some(scope) = self.store.meta().scope(&name.project())? else { return Ok(Vec::new()) };
        let mut canaries = self.canaries_to_resume(scope, name, restored)?;
        for other in self.model.read(|snapshot| snapshot.tag_overrides().of(&scope, name.path()).to_vec()) {
            let is_restored = !other.hold && other.digest.is_some_and(|digest| restored.contains(&digest));
            if is_restored && !canaries.contains(&other) && !self.registry.has_lapsed(name, &other)? {
                canaries.push(other);
            }
        }
        Ok(canaries)
    }

    /// Starts the canaries again that the delete of these manifests ended. Only an authority can.
    pub(crate) async fn resume_canaries(
        &self,
        name: &RepositoryName,
        restored: &BTreeSet<Digest>,
    ) -> Result<(), ModelError> {
        let scope = self.store.meta().scope(&name.project())?;
        let Some(scope) = scope.filter(|_| self.model.may_govern()) else { return Ok(()) };
        let canaries = self.canaries_to_resume(scope, name, restored)?;
        if canaries.is_empty() {
            return Ok(());
        }
        let decide = |draft: &mut ModelTransaction<'_>| {
            for canary in &canaries {
                if TagOverride::get(draft.snapshot, Some(scope), canary.id).is_none() {
                    draft.restore_item(Some(scope), canary);
                }
            }
            Ok::<_, ModelError>(())
        };
        self.model.change(&self.model.own_context("restore"), decide).await
    }
}
