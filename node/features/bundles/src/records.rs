//! Chooses the records of a bundle.
//!
//! Bundles may be imported in any order, so each repeats the records needed to evaluate its content until the receiver
//! has stated that it has them: trust, projects, and the rules and descriptions of the bundle's images.

use protocol::record::{Record, RecordId, RecordKind, ScopeId, StoredRecord};

use super::BundleError;
use super::export::Order;
use super::format::MAX_RECORDS;
use super::images::Content;
use super::inventory::{Inventory, mark};
use crate::Bundles;

/// The kinds that decide whether and where an image may be served.
const RULES: [RecordKind; 7] = [
    RecordKind::TAG_OVERRIDE,
    RecordKind::GATE,
    RecordKind::TRUST_ENTRY,
    RecordKind::GATE_EXCEPTION,
    RecordKind::DENIAL,
    RecordKind::SCAN_EPOCH,
    RecordKind::PLACEMENT,
];

/// A record's purpose in a bundle. An importer stores records in this order, so no tag is visible before its gate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    Trust,
    Project,
    Rule,
    OfImage,
    Other,
    Cut,
}

/// The records of a bundle.
#[derive(Debug, Default)]
pub(super) struct ChosenRecords {
    pub(super) ids: Vec<RecordId>,
    /// Whether the receiver lacks more records than fit into a bundle.
    pub(super) has_more: bool,
    /// This site's records of the scopes that the receiver may hold.
    pub(super) inventory: Inventory,
}

/// A record's role, and whether the bundle's content depends on it.
fn role(record: &Record, order: &Order, content: &Content) -> (Role, bool) {
    if protocol::cut::is_cut(record) {
        return (Role::Cut, false);
    }
    let scope = record.scope();
    if scope == ScopeId::trust(&order.mesh) {
        return (Role::Trust, true);
    }
    let Some(body) = record.body() else { return (Role::Other, false) };
    let has_images =
        content.scopes.contains(&scope) || (scope == ScopeId::mesh_wide(&order.mesh) && content.images > 0);
    if [RecordKind::PROJECT, RecordKind::ENDORSEMENT].contains(&body.kind) {
        (Role::Project, has_images || order.receiver.is_some())
    } else if body.kind == RecordKind::DENIAL && order.receiver.is_none() {
        let digest = std::str::from_utf8(body.key.as_bytes()).ok().and_then(|text| text.parse().ok());
        (Role::Rule, has_images && digest.is_some_and(|digest| content.has(&digest)))
    } else if RULES.contains(&body.kind) {
        (Role::Rule, has_images)
    } else if has_images && content.keys.contains(&(scope, body.key.clone())) {
        (Role::OfImage, true)
    } else {
        (Role::Other, false)
    }
}

impl Bundles {
    /// Calls `each` with the records of one scope, or of all.
    pub(super) async fn each_record(
        &self,
        only: Option<ScopeId>,
        mut each: impl FnMut(StoredRecord),
    ) -> Result<(), BundleError> {
        let meta = self.store.meta();
        let mut records = only.map_or_else(|| meta.walk_records(None), |scope| meta.walk_scope(scope));
        while let Some(stored) = records.next().await? {
            each(stored);
        }
        Ok(())
    }

    pub(super) async fn choose_records(&self, order: &Order, content: &Content) -> Result<ChosenRecords, BundleError> {
        let (mut chosen, mut stated, mut listed) =
            (ChosenRecords::default(), order.ledger.stated.clone(), Inventory::default());
        if order.receiver.is_some() {
            let take_inventory = |StoredRecord { record, value }| {
                if !order.may_hold(&record.scope()) {
                    return;
                }
                // A record whose value is missing is not listed, so that a site with the value sends it.
                if record.value().is_some() == value.is_some() {
                    chosen.inventory.add(&record);
                }
                if stated.lists(&record) {
                    listed.add(&record);
                }
            };
            self.each_record(None, take_inventory).await?;
            stated.forget_forks(&listed);
        }
        let mut found = Vec::new();
        let choose = |StoredRecord { record, .. }| {
            let (role, is_needed) = role(&record, order, content);
            let is_chosen = if order.receiver.is_some() {
                order.may_hold(&record.scope())
                    && !stated.lists(&record)
                    && (is_needed || !order.ledger.was_sent(mark(&record.id().0)))
            } else {
                is_needed
            };
            if is_chosen && role >= Role::Other && found.len() >= MAX_RECORDS {
                chosen.has_more = true;
            } else if is_chosen {
                found.push((role, record.id()));
            }
        };
        self.each_record(None, choose).await?;
        found.sort_by_key(|(role, _)| *role);
        chosen.has_more |= found.len() > MAX_RECORDS;
        found.retain(|(role, _)| *role != Role::Cut || !chosen.has_more);
        chosen.ids = found.into_iter().take(MAX_RECORDS).map(|(_, id)| id).collect();
        Ok(chosen)
    }
}
