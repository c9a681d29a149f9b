//! The assignment of labels to manifests, and the rules for changing it. Decision logic only; the snapshot owns the
//! [`Labelled`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::record::governed::{LabelAssignment, LabelAssignmentKey};
use protocol::record::value::Value;
use protocol::record::{RecordKind, ScopeId};
use protocol::view::Topic;
use protocol::{Digest, RepositoryName};
use storage::meta::GovernedKind;

use crate::ModelError;
use crate::draft::{ModelTransaction, Told};

/// Most labels on one manifest.
pub const MAX_ON_ONE: usize = 100;
/// The most label assignments in a project. They are held in memory, a few hundred bytes each.
pub const MAX_IN_PROJECT: usize = 100_000;

/// The labels assigned to manifests.
#[derive(Clone, Debug, Default)]
pub struct Labelled {
    on: BTreeMap<ScopeId, Arc<Labels>>,
}

#[derive(Clone, Debug, Default)]
struct Labels {
    count: usize,
    of: BTreeMap<RepositoryName, BTreeMap<Digest, BTreeSet<u32>>>,
}

impl Labelled {
    pub(super) fn take(&mut self, scope: ScopeId, key: LabelAssignmentKey, is_on: bool) {
        let LabelAssignmentKey { repository, digest, label } = key;
        let labels = Arc::make_mut(self.on.entry(scope).or_default());
        if is_on {
            let new = labels.of.entry(repository).or_default().entry(digest).or_default().insert(label);
            labels.count += usize::from(new);
        } else if let Some(digests) = labels.of.get_mut(&repository) {
            if let Some(ids) = digests.get_mut(&digest) {
                labels.count -= usize::from(ids.remove(&label));
                if ids.is_empty() {
                    digests.remove(&digest);
                }
            }
            if digests.is_empty() {
                labels.of.remove(&repository);
            }
        }
        if self.on.get(&scope).is_some_and(|labels| labels.count == 0) {
            self.on.remove(&scope);
        }
    }

    /// The ids of the labels on a manifest.
    pub fn on(&self, scope: ScopeId, repository: &RepositoryName, digest: &Digest) -> impl Iterator<Item = u32> {
        let ids = self.on.get(&scope).and_then(|labels| labels.of.get(repository)?.get(digest));
        ids.into_iter().flatten().copied()
    }

    /// Every manifest of a repository that has a label.
    pub fn manifests(&self, scope: &ScopeId, repository: &RepositoryName) -> impl Iterator<Item = &Digest> {
        self.on.get(scope).and_then(|labels| labels.of.get(repository)).into_iter().flat_map(BTreeMap::keys)
    }

    /// Every label on every manifest of a project, by id.
    pub(super) fn all(&self, scope: &ScopeId) -> impl Iterator<Item = (&RepositoryName, &Digest, u32)> {
        let of = self.on.get(scope).into_iter().flat_map(|labels| &labels.of);
        let of =
            of.flat_map(|(repository, digests)| digests.iter().map(move |(digest, ids)| (repository, digest, ids)));
        of.flat_map(|(repository, digest, ids)| ids.iter().map(move |id| (repository, digest, *id)))
    }

    /// Returns at most `most` assignments of a label in the scopes that are `open`.
    fn places(&self, label: u32, open: impl Fn(&ScopeId) -> bool, most: usize) -> Vec<(ScopeId, LabelAssignmentKey)> {
        let all = self
            .on
            .iter()
            .filter(|(scope, _)| open(scope))
            .flat_map(|(scope, labels)| labels.of.iter().map(move |of| (scope, of)));
        let all = all.flat_map(|(scope, (repository, digests))| {
            let with = digests.iter().filter(|(_, ids)| ids.contains(&label));
            with.map(|(digest, _)| {
                (*scope, LabelAssignmentKey { repository: repository.clone(), digest: *digest, label })
            })
        });
        all.take(most).collect()
    }
}

impl ModelTransaction<'_> {
    /// Puts a label on a manifest. The caller checks that the manifest exists.
    ///
    /// # Errors
    /// [`ModelError::Absent`]: the project, or the label, also when it is another project's;
    /// [`ModelError::Exists`]; [`ModelError::Refused`] for too many.
    pub fn put_label_on(&mut self, repository: &RepositoryName, digest: &Digest, label: u32) -> Result<(), ModelError> {
        let (topic, name) = self.labelling(repository, digest, label)?;
        let scope = topic.scope;
        let on: BTreeSet<u32> = self.snapshot.labelled().on(scope, repository, digest).collect();
        if on.contains(&label) {
            return Err(ModelError::Exists(format!("the label {name} of {repository}@{digest}")));
        }
        if on.len() >= MAX_ON_ONE {
            return Err(ModelError::Refused(format!("a manifest may have at most {MAX_ON_ONE} labels")));
        }
        if self.snapshot.labelled().on.get(&scope).is_some_and(|labels| labels.count >= MAX_IN_PROJECT) {
            return Err(ModelError::Refused(format!(
                "a project may have at most {MAX_IN_PROJECT} labels on manifests"
            )));
        }
        self.report_labelled(repository, digest, (None, Some(&name)));
        self.put(topic, &Value::Labelled(LabelAssignment { at: self.now }));
        Ok(())
    }

    /// Takes a label off a manifest.
    ///
    /// # Errors
    /// [`ModelError::Absent`].
    pub fn take_label_off(
        &mut self,
        repository: &RepositoryName,
        digest: &Digest,
        label: u32,
    ) -> Result<(), ModelError> {
        let (topic, name) = self.labelling(repository, digest, label)?;
        if !self.snapshot.labelled().on(topic.scope, repository, digest).any(|on| on == label) {
            return Err(ModelError::Absent("label on this artifact"));
        }
        self.report_labelled(repository, digest, (Some(&name), None));
        self.delete(topic);
        Ok(())
    }

    /// Removes at most `most` assignments of a label that is being deleted, and returns their number.
    pub fn forget_places_of(&mut self, label: u32, most: usize) -> usize {
        let places = {
            // Nothing is written in a closed project, so repeated calls would never exhaust its assignments.
            let open = |scope: &ScopeId| self.snapshot.project_of(scope).is_some();
            self.snapshot.labelled().places(label, open, most)
        };
        for (scope, key) in &places {
            self.delete(Topic { scope: *scope, kind: RecordKind::LABELLED, key: key.to_key() });
        }
        places.len()
    }

    fn labelling(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        label: u32,
    ) -> Result<(Topic, String), ModelError> {
        let project = self.snapshot.project(&repository.project()).ok_or(ModelError::Absent("project"))?;
        let found = self.snapshot.label(project.scope, label).ok_or(ModelError::Absent("label"))?;
        let key = LabelAssignmentKey { repository: repository.clone(), digest: *digest, label };
        Ok((Topic { scope: project.scope, kind: RecordKind::LABELLED, key: key.to_key() }, found.is.name.clone()))
    }

    fn report_labelled(
        &mut self,
        repository: &RepositoryName,
        digest: &Digest,
        (before, after): (Option<&String>, Option<&String>),
    ) {
        let (name, project) = (format!("{repository}@{digest}"), repository.project());
        let (kind, name) = (GovernedKind::Label, name.as_str());
        self.tell(&Told { kind, name, project: Some(&project), before, after });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_taken_off_leaves_nothing_behind() {
        let (scope, mut labelled) = (ScopeId([1; 32]), Labelled::default());
        let key = |label| LabelAssignmentKey {
            repository: "shop/till".parse().unwrap(),
            digest: Digest::sha256(b"x"),
            label,
        };
        for label in [1, 2, 2] {
            labelled.take(scope, key(label), true);
        }
        let LabelAssignmentKey { repository, digest, .. } = key(0);
        assert_eq!(labelled.on(scope, &repository, &digest).collect::<Vec<_>>(), [1, 2]);
        assert_eq!(
            (labelled.on[&scope].count, labelled.places(2, |_| true, 9).len(), labelled.places(2, |_| true, 0).len()),
            (2, 1, 0)
        );
        for label in [1, 1, 2, 3] {
            labelled.take(scope, key(label), false);
        }
        assert!(labelled.on.is_empty() && labelled.places(2, |_| true, 9).is_empty());
    }
}
