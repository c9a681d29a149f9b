//! Changes to mesh-wide settings. Decision logic only.

use std::collections::BTreeMap;

use protocol::record::RecordKind;
use protocol::record::governed::{Quota, SettingValue};
use protocol::record::value::Value;
use storage::meta::GovernedKind;

use crate::draft::{ModelTransaction, Told};
use crate::projects::quota_topic;
use crate::{Model, ModelError, ModelSnapshot, PlacementRules};

/// Most bytes of a setting.
const MAX_SETTING: usize = 16 * 1024;

/// The setting with the quota of new projects, in bytes. It is -1 for no limit.
const DEFAULT_QUOTA: &str = "storage_per_project";

impl ModelSnapshot {
    /// The storage limit that a new project gets, in bytes. `None` is unlimited.
    #[must_use]
    pub fn default_quota(&self) -> Option<u64> {
        self.configured_number(DEFAULT_QUOTA).and_then(|bytes| u64::try_from(bytes).ok())
    }
}

impl ModelTransaction<'_> {
    /// Writes mesh-wide settings as JSON. The caller validates the values.
    ///
    /// # Errors
    /// [`ModelError::Invalid`] if one is too long.
    pub fn configure(&mut self, settings: &BTreeMap<String, String>) -> Result<(), ModelError> {
        for (name, value) in settings {
            if value.len() > MAX_SETTING {
                return Err(ModelError::Invalid(format!("{name} may have at most {MAX_SETTING} characters")));
            }
            let before = self.snapshot.configured(name);
            if before == Some(value) {
                continue;
            }
            if name == DEFAULT_QUOTA {
                self.keep_inherited_quotas();
            }
            let (kind, before) = (GovernedKind::Configuration, Some(before.unwrap_or_default()));
            self.tell(&Told { kind, name, project: None, before: before.as_ref(), after: Some(&value.as_str()) });
            self.put(
                self.mesh_wide(RecordKind::CONFIGURATION, name),
                &Value::Configured(SettingValue { value: value.clone() }),
            );
        }
        Ok(())
    }

    /// Gives each project without a stored quota the limit that it has now. Such a project follows the default, so a
    /// lower default would otherwise make it full at once.
    fn keep_inherited_quotas(&mut self) {
        let snapshot = self.snapshot;
        let bytes = snapshot.default_quota();
        for project in snapshot.projects().filter(|project| snapshot.quota(&project.scope).is_none()) {
            let quota = Quota { bytes, updated: project.settings.created };
            self.put(quota_topic(project.scope), &Value::Quota(quota));
        }
    }

    /// Removes a mesh-wide setting. Returns whether it was set.
    pub fn unconfigure(&mut self, name: &str) -> bool {
        let Some(before) = self.snapshot.configured(name) else { return false };
        self.tell(&Told {
            kind: GovernedKind::Configuration,
            name,
            project: None,
            before: Some(&before),
            after: Some(&""),
        });
        self.delete(self.mesh_wide(RecordKind::CONFIGURATION, name));
        true
    }
}

/// The default time in seconds that a site may be offline before other sites replace its copies.
pub const REPLICATION_GRACE: i64 = 24 * 3600;

/// Reads `REPOSITORY:TAG`.
pub fn tagged_artifact(text: &str) -> Option<(protocol::RepositoryName, protocol::Tag)> {
    let (repository, tag) = text.rsplit_once(':')?;
    Some((repository.parse().ok()?, tag.parse().ok()?))
}

/// The setting that makes everything read-only.
pub const READ_ONLY: &str = "read_only";

impl Model {
    /// Whether read-only mode is switched on.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        self.read(|snapshot| snapshot.configured_flag(READ_ONLY)) == Some(true)
    }

    /// The saved replication policies. Cheap.
    #[must_use]
    pub fn placement_rules(&self) -> PlacementRules {
        self.read(|snapshot| snapshot.placement_rules().clone())
    }
}
