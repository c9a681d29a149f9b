//! The site's memory of `PORTOLAN_ADMIN_PASSWORD`, by which a start tells a new value from one that it has seen.

use protocol::record::{RecordKey, RecordKind};
use protocol::view::Topic;
use storage::meta::MetaError;

use crate::{Model, ModelTransaction, UserEntry};

// The verifier of the variable's last value. It is empty if no start has had the variable.
storage::local_table!(LAST_VALUE: Vec<u8> = "admin-variable", RAW, Fail);

impl Model {
    /// The verifier of the variable's last value, which is empty if there was none. `None` if no start has recorded it.
    pub fn admin_variable(&self) -> Result<Option<Vec<u8>>, MetaError> {
        LAST_VALUE.get(self.store.meta(), "")
    }

    /// Whether the last change of an account was the node's own, and not a person's.
    pub fn was_last_changed_by_node(&self, user: &UserEntry) -> Result<bool, MetaError> {
        let scope = self.read(crate::ModelSnapshot::mesh_wide);
        let topic = Topic { scope, kind: RecordKind::USER, key: RecordKey::named(&user.name) };
        let heads = self.store.meta().heads(&topic)?;
        let own_actor = self.own_context("start").actor;
        Ok(heads.iter().all(|head| head.record.body().is_some_and(|body| *body.actor == *own_actor)))
    }
}

impl ModelTransaction<'_> {
    /// Records the verifier of the variable's value, or an empty one.
    pub fn remember_admin_variable(&mut self, verifier: &Vec<u8>) {
        self.keep(LAST_VALUE.row("", verifier));
    }
}
