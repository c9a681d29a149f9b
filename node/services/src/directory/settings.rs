//! Changes to mesh-wide settings. Decision logic only.

use std::collections::BTreeMap;

use protocol::record::RecordKind;
use protocol::record::governed::SettingValue;
use protocol::record::value::Value;

use super::DirectoryError;
use super::draft::{DirectoryDraft, Told};
use storage::meta::GovernedKind;

/// Most bytes of a setting.
const MAX_SETTING: usize = 16 * 1024;

impl DirectoryDraft<'_> {
    /// Writes mesh-wide settings as JSON. The caller validates the values.
    ///
    /// # Errors
    /// [`DirectoryError::Invalid`] if one is too long.
    pub fn configure(&mut self, settings: &BTreeMap<String, String>) -> Result<(), DirectoryError> {
        for (name, value) in settings {
            if value.len() > MAX_SETTING {
                return Err(DirectoryError::Invalid(format!("{name} may have at most {MAX_SETTING} characters")));
            }
            let before = self.book.configured(name);
            if before == Some(value) {
                continue;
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
}
