//! The snapshot's denied digests, pending tags and scanning sites. Copies share unchanged data.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use protocol::record::governed::{HeldTag, ScanEpoch};
use protocol::record::value::{Denial, Value};
use protocol::record::{RecordKey, RecordKind, ScopeId};
use protocol::{Digest, RepositoryName, Tag};
use storage::meta::GovernedKind;

use crate::draft::{ModelTransaction, Told};
use crate::{ModelError, TextRules};

/// The most denied digests.
const MAX_DENIED: usize = 10_000;

type HeldTags = BTreeMap<(RepositoryName, Tag), HeldTag>;

/// Denied digests, pending tags and scanning sites.
#[derive(Clone, Debug, Default)]
pub struct SecurityEntries {
    denied: Arc<HashMap<Digest, Arc<str>>>,
    held: BTreeMap<ScopeId, Arc<HeldTags>>,
    epochs: BTreeMap<ScopeId, Arc<BTreeMap<String, ScanEpoch>>>,
}

/// Sets or removes one value of a project.
fn assign<K: Ord + Clone, V: Clone>(
    all: &mut BTreeMap<ScopeId, Arc<BTreeMap<K, V>>>,
    scope: ScopeId,
    key: K,
    value: Option<V>,
) {
    let of_project = Arc::make_mut(all.entry(scope).or_default());
    match value {
        Some(value) => drop(of_project.insert(key, value)),
        None => drop(of_project.remove(&key)),
    }
    if of_project.is_empty() {
        all.remove(&scope);
    }
}

impl SecurityEntries {
    /// Applies the current value of a topic. `project` is `None` for the whole mesh.
    pub(super) fn take(&mut self, kind: RecordKind, project: Option<ScopeId>, key: &RecordKey, value: Option<Value>) {
        let text = std::str::from_utf8(key.as_bytes()).unwrap_or_default();
        match (kind, project) {
            (RecordKind::DENIAL, None) => {
                let Ok(digest) = text.parse() else { return };
                let denied = Arc::make_mut(&mut self.denied);
                match value {
                    Some(Value::Denial(denial)) if denial.denied => drop(denied.insert(digest, denial.reason.into())),
                    _ => drop(denied.remove(&digest)),
                }
            }
            (RecordKind::HELD_TAG, Some(scope)) => {
                let Some(tag) = key.as_tag() else { return };
                assign(
                    &mut self.held,
                    scope,
                    tag,
                    if let Some(Value::HeldTag(held)) = value { Some(held) } else { None },
                );
            }
            (RecordKind::SCAN_EPOCH, Some(scope)) => {
                let epoch = if let Some(Value::ScanEpoch(epoch)) = value { Some(epoch) } else { None };
                assign(&mut self.epochs, scope, text.to_owned(), epoch);
            }
            _ => {}
        }
    }

    /// The denied digests, each with its reason.
    #[must_use]
    pub const fn denied(&self) -> &Arc<HashMap<Digest, Arc<str>>> {
        &self.denied
    }

    /// The tags of a project that wait for its gates.
    pub fn held_tags<'a>(
        &'a self,
        project: &ScopeId,
    ) -> impl Iterator<Item = (&'a (RepositoryName, Tag), &'a HeldTag)> + use<'a> {
        self.held.get(project).into_iter().flat_map(|held| held.iter())
    }

    /// One pending tag.
    #[must_use]
    pub fn held_tag(&self, project: &ScopeId, repository: &RepositoryName, tag: &Tag) -> Option<&HeldTag> {
        self.held.get(project)?.get(&(repository.clone(), tag.clone()))
    }

    /// The projects that have pending tags.
    pub fn projects_with_held_tags(&self) -> impl Iterator<Item = ScopeId> {
        self.held.keys().copied()
    }

    /// The sites that scan for a project, by the text of their node's key. Any site of the project could have written
    /// any of them: good for sharing work, not for a gate.
    pub fn scan_epochs(&self, project: &ScopeId) -> impl Iterator<Item = (&String, &ScanEpoch)> {
        self.epochs.get(project).into_iter().flat_map(|epochs| epochs.iter())
    }
}

impl ModelTransaction<'_> {
    /// Denies a digest in the whole mesh, or without a reason lifts the denial.
    ///
    /// # Errors
    /// [`ModelError::Absent`] for lifting a denial that does not exist; an invalid reason; the limit.
    pub fn deny(&mut self, digest: &Digest, reason: Option<&str>) -> Result<(), ModelError> {
        let (denied, name) = (self.snapshot.security().denied(), digest.to_string());
        let before = denied.get(digest).map(|reason| &**reason);
        match reason {
            None if before.is_none() => return Err(ModelError::Absent("denial")),
            Some(_) if before.is_none() && denied.len() >= MAX_DENIED => {
                return Err(ModelError::Refused(format!("{MAX_DENIED} digests are blocked: unblock one first")));
            }
            Some(reason) => TextRules::name("the reason", 512).check(reason)?,
            None => {}
        }
        let kind = GovernedKind::of(RecordKind::DENIAL);
        self.tell(&Told { kind, name: &name, project: None, before: before.as_ref(), after: reason.as_ref() });
        let denial = Denial { denied: reason.is_some(), reason: reason.unwrap_or_default().to_owned() };
        self.put(self.mesh_wide(RecordKind::DENIAL, &name), &Value::Denial(denial));
        Ok(())
    }
}
