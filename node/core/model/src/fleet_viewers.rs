//! The users and groups that may view the fleet. Decision logic only.
//!
//! The role is stored beside the account as a mesh-wide setting, which sites of earlier versions pass on and ignore.

use protocol::record::RecordKind;
use protocol::record::governed::{Entity, SettingValue};
use protocol::record::value::Value;
use storage::meta::GovernedKind;

use crate::ModelError;
use crate::draft::{ModelTransaction, Told};
use crate::snapshot::ModelSnapshot;

/// The name of an account's setting. Its value is the account's creation time, so that no other account with that id
/// inherits the role.
fn setting(entity: Entity) -> String {
    match entity {
        Entity::User(id) => format!("fleet_viewer/user/{id}"),
        Entity::Group(id) => format!("fleet_viewer/group/{id}"),
    }
}

impl ModelSnapshot {
    /// Whether this user or group was given the role itself.
    pub fn is_fleet_viewer(&self, entity: Entity) -> bool {
        let created = match entity {
            Entity::User(id) => self.user_by_id(id).map(|user| user.is.created),
            Entity::Group(id) => self.group_by_id(id).map(|group| group.is.created),
        };
        created.is_some_and(|created| self.configured(&setting(entity)) == Some(created.0.to_string().as_str()))
    }
}

impl ModelTransaction<'_> {
    /// Gives a user or group the role of fleet viewer, or takes it away.
    pub fn set_fleet_viewer(&mut self, entity: Entity, is_viewer: bool) -> Result<(), ModelError> {
        let (kind, name, created) = match entity {
            Entity::User(id) => {
                let user = self.snapshot.user_or(id)?;
                (GovernedKind::User, &*user.name, user.is.created)
            }
            Entity::Group(id) => {
                let group = self.snapshot.group_by_id(id).ok_or(ModelError::Absent("group"))?;
                (GovernedKind::Group, &*group.name, group.is.created)
            }
        };
        if self.snapshot.is_fleet_viewer(entity) == is_viewer {
            return Ok(());
        }
        let [before, after] = [!is_viewer, is_viewer].map(|flag| serde_json::json!({ "fleet_viewer": flag }));
        self.tell(&Told { kind, name, project: None, before: Some(&before), after: Some(&after) });
        if is_viewer {
            let value = Value::Configured(SettingValue { value: created.0.to_string() });
            self.put(self.mesh_wide(RecordKind::CONFIGURATION, &setting(entity)), &value);
        } else {
            self.forget_fleet_viewer(entity);
        }
        Ok(())
    }

    /// Removes an account's setting, if it has one.
    pub(super) fn forget_fleet_viewer(&mut self, entity: Entity) {
        if self.snapshot.configured(&setting(entity)).is_some() {
            self.delete(self.mesh_wide(RecordKind::CONFIGURATION, &setting(entity)));
        }
    }
}
