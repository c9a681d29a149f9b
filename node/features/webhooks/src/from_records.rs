//! Events derived from records: pushes, deletes and verdicts of any site.

use std::collections::BTreeSet;

use api_types::webhooks::{RegistryEvent, RegistryEventType as Type};
use protocol::record::value::Value;
use protocol::record::{GrantAction, RecordKind, StoredRecord};
use protocol::trust::Judge as _;
use protocol::{Digest, RepositoryName, Tag};
use serde_json::json;
use storage::meta::{MetaError, actor_name};

use crate::Webhooks;

/// The most tags that the event of a deleted manifest names.
const MAX_TAGS: usize = 32;

/// The range of sequence numbers before a deleted manifest that is searched for its tags. The sequence has gaps, since
/// a record takes several numbers.
const TAGS_WITHIN: u64 = 256;

/// The change that a record describes, before it becomes an event.
struct Change {
    kind: Type,
    repository: RepositoryName,
    digest: Option<Digest>,
    tags: Vec<String>,
    details: serde_json::Value,
}

fn value_of(held: &StoredRecord) -> Option<Value> {
    Value::read(held.record.body()?.kind, held.value.as_deref()?).ok()
}

/// Returns a record's tag and its new digest. The inner `None` means a delete.
fn tag_of(held: &StoredRecord) -> Option<(RepositoryName, Tag, Option<Digest>)> {
    let (repository, tag) = held.record.body().filter(|body| body.kind == RecordKind::TAG)?.key.as_tag()?;
    let Value::Tagged(tagged) = value_of(held)? else { return None };
    Some((repository, tag, tagged.digest.filter(|_| !tagged.withdrawn)))
}

/// The manifests to which these records set a tag.
pub(super) fn tagged_in(records: &[(u64, StoredRecord)]) -> BTreeSet<(RepositoryName, Digest)> {
    let named = |(repository, _, digest): (_, Tag, Option<Digest>)| Some((repository, digest?));
    records.iter().filter_map(|(_, held)| named(tag_of(held)?)).collect()
}

impl Webhooks {
    /// Converts the record at this sequence number to an event. `tagged` comes from [`tagged_in`] for the records
    /// around it.
    pub(super) fn event_of_record(
        &self,
        (place, held): &(u64, StoredRecord),
        tagged: &BTreeSet<(RepositoryName, Digest)>,
    ) -> Result<Option<RegistryEvent>, MetaError> {
        let record = &held.record;
        let project = self.model.read(|snapshot| snapshot.project_of(&record.scope()).map(|found| found.name.clone()));
        let (Some(body), Some(project)) = (record.body(), project) else { return Ok(None) };
        let change = match body.kind {
            RecordKind::MANIFEST if body.actor == storage::meta::redb::HistoryStep::ACTOR => None,
            RecordKind::TAG => self.tag_change(held)?,
            RecordKind::MANIFEST => self.manifest_change(*place, held, tagged)?,
            RecordKind::VERDICT => verdict_change(held),
            _ => None,
        };
        let Some(Change { kind, repository, digest, tags, details }) = change else { return Ok(None) };
        // A record of a revoked or unauthorized site must not start a deployment.
        let (meta, trust) = (self.store.meta(), self.store.meta().trust());
        let may = |action| trust.evaluate(record, action, Some(&project)).is_ok();
        let deletes = matches!(kind, Type::DeleteArtifact | Type::DeleteTag);
        let counts = may(body.kind.action()) || (deletes && may(Some(GrantAction::Delete)));
        if repository.project() != project || !(counts || record.author() == meta.author()) {
            return Ok(None);
        }
        Ok(Some(RegistryEvent {
            id: crate::reader::event_id(&record.id().to_string()),
            kind,
            time: api_types::time(record.time().moment()),
            project: project.to_string(),
            repository: repository.to_string(),
            digest: digest.map(|digest| digest.to_string()).unwrap_or_default(),
            tags,
            operator: actor_name(&body.actor).to_owned(),
            site: self.site.name_of(&record.author()),
            details: details.as_object().cloned().unwrap_or_default(),
            cursor: String::new(),
        }))
    }

    fn tag_change(&self, held: &StoredRecord) -> Result<Option<Change>, MetaError> {
        let Some((repository, tag, digest)) = tag_of(held) else { return Ok(None) };
        let (kind, digest) = match digest {
            Some(digest) => (Type::PushArtifact, Some(digest)),
            None => (Type::DeleteTag, self.named_before(held)?),
        };
        Ok(Some(Change { kind, repository, digest, tags: vec![tag.to_string()], details: json!({}) }))
    }

    /// Returns the digest that a tag pointed to before this record.
    fn named_before(&self, held: &StoredRecord) -> Result<Option<Digest>, MetaError> {
        let earlier = held.record.body().map(|body| body.prev.clone()).unwrap_or_default();
        Ok(self.store.meta().held_records(earlier)?.iter().find_map(|held| tag_of(held)?.2))
    }

    fn manifest_change(
        &self,
        place: u64,
        held: &StoredRecord,
        tagged: &BTreeSet<(RepositoryName, Digest)>,
    ) -> Result<Option<Change>, MetaError> {
        let Some(image) = held.record.body().and_then(|body| body.key.as_manifest()) else { return Ok(None) };
        let pushed = if let Some(Value::Pushed(pushed)) = value_of(held) { Some(pushed) } else { None };
        let (kind, tags) = if held.record.value().is_none() || pushed.as_ref().is_some_and(|it| it.withdrawn) {
            (Type::DeleteArtifact, self.tags_deleted_with(place, &image)?)
        } else if pushed.is_some_and(|it| it.subject.is_some())
            // For a tagged push, the tag's record produces the event.
            || tagged.contains(&image)
            || !self.store.meta().tags_of(&image.0, &image.1, 1)?.is_empty()
        {
            return Ok(None);
        } else {
            (Type::PushArtifact, Vec::new())
        };
        Ok(Some(Change { kind, repository: image.0, digest: Some(image.1), tags, details: json!({}) }))
    }

    /// The tags of a deleted manifest: their records come right before its own.
    fn tags_deleted_with(&self, place: u64, image: &(RepositoryName, Digest)) -> Result<Vec<String>, MetaError> {
        let (mut tags, meta) = (Vec::new(), self.store.meta());
        for before in (place.saturating_sub(TAGS_WITHIN).max(1)..place).rev() {
            let next = meta.feed(before - 1).peek()?;
            let Some((_, held)) = next.filter(|(at, _)| *at == before) else { continue };
            let Some((repository, tag, None)) = tag_of(&held) else { break };
            if tags.len() == MAX_TAGS || repository != image.0 || self.named_before(&held)? != Some(image.1) {
                break;
            }
            tags.insert(0, tag.to_string());
        }
        Ok(tags)
    }
}

fn verdict_change(held: &StoredRecord) -> Option<Change> {
    held.record.value()?;
    let (repository, digest) = held.record.body()?.key.as_manifest()?;
    // A large value may arrive after its record. The event then has no counts.
    let details =
        if let Some(Value::Verdict(it)) = value_of(held) { audit::AuditTrail::scan_details(&it) } else { json!({}) };
    Some(Change { kind: Type::ScanningCompleted, repository, digest: Some(digest), tags: Vec::new(), details })
}
