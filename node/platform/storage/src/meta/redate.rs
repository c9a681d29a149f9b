//! Rewrites records that were written while the local clock was ahead, once the clock is correct.
//!
//! Other sites reject or defer future-dated records, so until then only this site would know their content. Each
//! rewrite has the same value and the current time, and follows the old record, which is therefore already superseded
//! when its time comes.

use std::collections::BTreeSet;

use protocol::Timestamp;
use protocol::record::{HybridTime, MAX_PREV, RecordId, RecordKind, ScopeId, StoredRecord, ValueLayout as _};
use protocol::trust::Grant;
use protocol::view::Topic;

use super::author::AHEAD;
use super::{AuditContext, MetaError, MetaStore, RecordAt};

/// Switches to the corrected clock, once peers confirm it, and rewrites this node's future-dated records that are still
/// heads. Returns their number.
pub async fn redate(meta: &MetaStore, now: Timestamp, due: Timestamp) -> Result<usize, MetaError> {
    meta.set_back(now).await?;
    let mesh = *meta.trust().mesh();
    let projects = meta.scopes()?.into_iter().map(|(_, scope)| scope);
    let of_mesh = [ScopeId::trust(&mesh), ScopeId::mesh_wide(&mesh), ScopeId::personal(&mesh)];
    let scopes: Vec<ScopeId> = of_mesh.into_iter().chain(projects).collect();
    let mut again = 0;
    for scope in scopes {
        let start = RecordAt { scope, time: HybridTime::at(now.plus(AHEAD)), id: RecordId([255; 32]) };
        let mut records = meta.walk_records(Some(start));
        while let Some(held) = &records.next().await? {
            if held.record.author() == meta.author() {
                again += usize::from(say_again(meta, held, now, due).await?);
            }
        }
    }
    Ok(again)
}

async fn say_again(meta: &MetaStore, held: &StoredRecord, now: Timestamp, due: Timestamp) -> Result<bool, MetaError> {
    let Some(body) = held.record.body() else { return Ok(false) };
    let topic = Topic { scope: held.record.scope(), kind: body.kind, key: body.key.clone() };
    let is_head = meta.heads(&topic)?.iter().any(|head| head.record.id() == held.record.id());
    // Verdicts reference endorsements by id, so a rewritten one would not count. An upstream's response is fetched
    // again.
    if !is_head || matches!(body.kind, RecordKind::ENDORSEMENT | RecordKind::FAREWELL | RecordKind::UPSTREAM_TAG) {
        return Ok(false);
    }
    let mut value = held.value.as_deref().map(<[u8]>::to_vec);
    if let (RecordKind::GRANT, Some(Ok((grant, unknown)))) = (body.kind, value.as_deref().map(Grant::decode)) {
        // Raise the serial: of two equal grants a site keeps the one it has.
        let (serial, not_before) = (grant.serial.saturating_add(1), grant.not_before.min(now));
        value = Some(Grant { serial, not_before, ..grant }.encode_with(unknown));
    }
    let act = AuditContext {
        actor: (&*body.actor).into(),
        at: now,
        request: "clock".into(),
        via: super::ActorOrigin::default(),
    };
    let (mut head, mut earlier) = (held.record.id(), followed(meta, held, now)?.into_iter());
    loop {
        let prev = std::iter::once(head).chain(earlier.by_ref().take(MAX_PREV - 1)).collect();
        match meta.rewrite_record(topic.clone(), value.clone(), prev, due, act.clone()).await? {
            Some(again) if earlier.len() > 0 => head = again,
            last => return Ok(last.is_some()),
        }
    }
}

/// Returns the predecessors of a future-dated record, following other future-dated ones: first those that other sites
/// have, then the future-dated ones. These reach other sites one by one as their times come, and each would be live
/// until the next unless the rewrite names it.
fn followed(meta: &MetaStore, held: &StoredRecord, now: Timestamp) -> Result<Vec<RecordId>, MetaError> {
    let (mut seen, mut there, mut open) = (BTreeSet::new(), Vec::new(), vec![held.clone()]);
    let mut future = Vec::new();
    while let Some(held) = open.pop() {
        let prev = held.record.body().map(|body| body.prev.clone()).unwrap_or_default();
        let prev = prev.into_iter().filter(|id| seen.insert(*id)).collect();
        for before in meta.held_records(prev)? {
            if before.record.time().moment() > now.plus(AHEAD) {
                future.push(before.record.id());
                open.push(before);
            } else {
                there.push(before.record.id());
            }
        }
    }
    there.extend(future);
    Ok(there)
}
